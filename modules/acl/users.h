#ifndef MODULES_ACL_USERS_H
#define MODULES_ACL_USERS_H

#include "exec/call/host.h"
#include "modules/acl/denials.h"
#include "modules/acl/rules/acl.h"

/* This node's table of users, made from the records of range 0 (cluster/node/membership/users.h). It changes between
 * turns of the node only, never while a command runs. modules/acl/users_requests.h has the way to change a user. */

enum { USER_OWNER_SIZE = ACL_NAME_MAX + 18 };

/* A user for as long as it exists: it stays at its address while its rules change, and after it was deleted for as long
 * as a reference is held. A user that is created again under the same name is a different object. */
struct user {
    /* Never NULL. A change replaces it, so take a reference to keep it beyond the turn. For a deleted user, or if the
     * record cannot be read, it is off and allows nothing. */
    struct acl_user *acl;
    uint32_t holders; /* reference count, including clients and the table */
    bool deleted;
    bool unreadable;
    bool
        takes_node_password; /* only `default`: the node's own password, if it has one, is one of its passwords */
    /* Marks the user's jobs and stored replies: the name and, if the user has an id, a space and that in hex. */
    char owner[USER_OWNER_SIZE];
    /* modules/acl/user_limits.c's */
    uint32_t connections;
    uint64_t requests_paid_ns, refusals_paid_ns, rests_until_ns;
    uint64_t requests_refused, connections_refused;
    /* the table's */
    struct table_link by_name;
    struct list_link link;
    struct buffer record; /* that it was made from; empty: `default` without one */
    uint64_t seen; /* in this reading of all records */
    char name[];
};

struct users {
    struct list all; /* of struct user, by `link`, in no order; `default` is always there */
    struct table by_name;
    struct user *standard; /* `default` */
    struct acl_user *nobody;
    uint64_t
        version; /* of the records that it has: the same number on every node; 0: there never were any */
    uint64_t readings;
    bool whole; /* it has all records as of `version` */
    bool all_channels; /* users that are made through this node begin with them */
    bool heedless; /* the operator wants clients served even while this table may be stale */
    uint64_t patience_ns; /* until then clients wait while op_host.users_unsure */
    struct denials denials; /* ACL LOG */
    struct users_news *news; /* modules/acl/users_news.c's */
};

/* Adds the rows that are new in the command table to users_acl_table(). Call it after command_table_add(). */
void users_index_commands(void);
/* The command table as ACL rules see it. A command has the same command_place() in both. */
const struct acl_table *users_acl_table(void);
/* Whether the command is in the ACL category with this name, which is given without its @. */
bool command_is_in_category(const struct command *command, struct bytes name);

/* Makes host->users, with `default` alone. ERR_NOMEM. */
enum err users_open(struct op_host *host) MUST_CHECK;
void users_close(struct op_host *host);
/* Applies the changes of the records, and calls host->user_changed(). */
void users_refresh(struct op_host *host);

/* Whether this node may trust its table: modules/acl/users_news.h says when it may not. */
enum users_state { USERS_KNOWN, USERS_AWAITED, USERS_UNKNOWN };
enum users_state users_state(const struct op_host *host);
#define USERS_UNKNOWN_TEXT                                                                         \
    "this node does not know the users yet, and serves no clients until it has received them "     \
    "from other nodes"

/* NULL: there is none. Borrowed for the turn. */
struct user *users_find(struct op_host *host, struct bytes name);
static inline struct user *users_default(const struct op_host *host)
{
    return host->users->standard;
}
/* Whether a user record can store this name. */
bool user_name_is_legal(struct bytes name);
/* Whether any user record exists: a user was created, or `default` was changed. */
bool users_are_used(const struct op_host *host);
/* Whether the user logs in with any password or none: it has `nopass`, and the node's own password does not apply. */
bool user_needs_no_password(const struct op_host *host, const struct user *user);

/* Returns a user with all permissions that is not in the table. The caller holds the reference. NULL: no memory. */
struct user *user_new_almighty(struct bytes name);
/* Both take NULL. */
struct user *user_hold(struct user *user);
void user_release(struct user *user);

/* The client is this user from its next command on; NULL: unauthenticated. Sets `known`. */
void client_set_user(struct op_client *client, struct user *user);
/* The name of the client's user. An unauthenticated client counts as `default`, as in Redis. */
static inline const char *client_user_name(const struct op_client *client)
{
    return client->user != NULL ? client->user->name : ACL_DEFAULT_NAME;
}

#endif
