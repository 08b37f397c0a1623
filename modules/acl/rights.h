#ifndef MODULES_ACL_RIGHTS_H
#define MODULES_ACL_RIGHTS_H

#include "exec/call/hooks.h"
#include "modules/acl/sight.h"

/* All permission (*rights*) checks and their refusals are here.
 *
 * A command is checked by its row of the table, its arguments and the name of its bucket, never by stored data, so a
 * refusal reveals nothing about a key. The client's node checks before it does anything else. What a script does is
 * known only where it runs, so its user is sent with it. modules/acl/sight.h filters what a command does not name. */

/* If several selectors refuse, the one that got furthest in this order is reported. */
enum lack {
    LACKS_NOTHING,
    LACKS_DATABASE, /* a bucket, in a selector that is `by_database` */
    LACKS_COMMAND,
    LACKS_BUCKET,
    LACKS_KEY,
    LACKS_ALL_KEYS,
    LACKS_KEYS_OF_PATTERN, /* SORT with BY or GET, which is the object */
    LACKS_CHANNEL,
};

struct refusal {
    enum lack lack;
    const struct command *command;
    struct bytes object; /* borrowed: the name of what is lacking; "*" for all keys or buckets */
    uint32_t position; /* of the argument, if it is one */
    enum refusal_context { REFUSED_ALONE, REFUSED_IN_MULTI, REFUSED_IN_SCRIPT } context;
};

/* A command, with as many arguments as its row wants, in a bucket. */
struct attempt {
    const struct command *command;
    uint32_t argc;
    const struct bytes *argv;
    struct bytes bucket; /* as sight_bucket() has it */
    bool everywhere; /* its keys stand for all keys of all buckets */
};

/* Checks an attempt, without any side effect or log entry. False: *refusal_out says why. */
bool rights_judge(struct node *node, const struct acl_user *user, const struct attempt *attempt,
    struct refusal *refusal_out);
/* Appends the message of ACL DRYRUN, which names the object. */
void rights_explain(const struct refusal *refusal, struct buffer *out);
/* Reports a client's refusal to op_host.forbidden(), and returns the error for it. */
struct answer_failure rights_refuse(const struct op_client *client, const struct refusal *refusal);

/* ---- for the check_permissions() of a row; false: *check->refusal says what is missing ---- */

/* A command that is being checked against one selector of its user. */
struct permission_check {
    struct node *node;
    const struct acl_selector *selector;
    struct attempt attempt;
    struct refusal *refusal;
};

/* Checks the bucket, keys and channels that the specs of the row select. */
bool rights_check_specs(const struct permission_check *check);
/* Checks for a command that may read and write any key of any bucket. */
bool rights_check_everywhere(const struct permission_check *check);
/* Checks the bucket that the argument at `position` names. */
bool rights_check_bucket(const struct permission_check *check, uint32_t position);
/* Checks for an option that may read any key of the bucket. */
bool rights_check_any_key(
    const struct permission_check *check, const char *option, uint32_t position);

/* ---- on a command's path; all accept a client with any user, or with none ---- */

bool rights_judge_call(const struct call *call, struct refusal *refusal_out);
/* Checks the call in the bucket that it will run in. For EXEC, checks all queued commands and watched keys. */
static inline bool rights_allow(const struct call *call, struct refusal *refusal_out)
{
    return client_may_all(call->client) || rights_judge_call(call, refusal_out);
}
/* Like rights_allow(), for the dispatcher: exec_hooks.check_permission(). */
struct plan rights_check(const struct call *call, bool report);
/* Checks an action that is not submitted as its equivalent command. False: it is refused, with *failure_out. */
bool rights_demand(const struct op_client *client, const struct attempt *attempt,
    struct answer_failure *failure_out);
/* The user's rules have changed from `before`. Checks again everything that its clients wait for or listen to, and ends
 * what they may no longer do. Whatever outlasts its command is a waiter of its client, and so is covered here. */
void rights_review(struct op_host *host, const struct user *user, const struct acl_user *before);
/* Logs the client in as `user`, and checks its waiters in the same way. */
void rights_switch_user(struct op_client *client, struct user *user);

/* Returns the name that separates a client's resources from other users'; empty for `default`, and without a user. */
struct bytes rights_owner(const struct op_client *client);
/* As may_keep_waiting() and scope_id() of struct exec_hooks. */
bool rights_recheck(const struct call *call, struct answer_failure *failure_out);
bool rights_scope_id(const struct op_client *client, struct bytes id, uint8_t out[SCOPED_ID_SIZE]);

/* ---- to other nodes (modules/acl/rights_wire.c) ---- */

/* Begins the body of a request with FORWARD_AS_USER, unless the client is `default` and may do everything. */
void rights_put_user(struct buffer *body, const struct op_client *client);
/* Reads what follows that header, and gives the client that user, with the sender's version of its rules: this node's
 * table may be older or newer. The caller releases client->user. ERR_INVALID, ERR_NOMEM. */
enum err rights_get_user(struct codec_reader *reader, struct op_client *client,
    char address_out[CLIENT_PLACE_MAX]) MUST_CHECK;

#endif
