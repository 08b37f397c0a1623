#ifndef MODULES_ACL_USERS_REQUESTS_H
#define MODULES_ACL_USERS_REQUESTS_H

#include "exec/call/call.h"
#include "exec/wire/wire.h"
#include "modules/acl/users.h"

/* Changing users, through any node: docs/decisions/0066-users-are-records-of-range-0.md.
 *
 * The leader of range 0 applies the rules to the user as it is there, so concurrent changes all apply. Passwords are
 * hashed before they leave this node. A change is answered when every member that can be reached has applied it. */

/* Both block the client and answer it later, as ACL SETUSER and ACL DELUSER do: with OK, with how many there were, or
 * with an error. Among other commands of a transaction, or in a script, they answer an error. */
void users_set(struct call *call, const struct acl_change *change);
void users_delete(struct call *call, uint32_t count, const struct bytes *names);

/* For the rows of these two commands. A transaction of them is one change: all of them apply, or none. */
void users_run_set(struct call *call);
void users_run_delete(struct call *call);
extern const struct command_hooks users_hooks;

/* Users of a backup replace those with their names, all at once. `records`: text of name, text of record,
 * for each. done() comes later, never from within; failure NULL: success. NULL: no memory. */
struct users_change;
struct users_change *users_restore(struct op_host *host, struct bytes records,
    void (*done)(void *ctx, const struct answer_failure *failure), void *ctx);
/* The client waits for the answer to a change. */
bool users_are_changed_by(const struct op_client *client);
/* Also before done(), or within it. NULL is fine. */
void users_change_free(struct users_change *change);

#define USERS_NEED_LEVEL "users can be changed when all nodes run version 0.6.0 or later"

/* FORWARD_USERS is followed by a u8 of these, and:
 *
 *   SET      u8 a new user has all channels, arguments: name and rules    -> u8 result, u64 version
 *   DELETE   arguments: names                                             -> u8 result, u64 version, u32 how many
 *   RESTORE  text: the records                                            -> u8 result, u64 version
 *   SEAL     node_users_seal()                                            -> u8 result
 *   MANY     any number of SET and DELETE, each after its u8             -> u8 result, u64 version, u32 how many for
 *                                                                            each DELETE */
enum users_ask { USERS_SET, USERS_DELETE, USERS_RESTORE, USERS_SEAL, USERS_MANY };

/* Executes a FORWARD_USERS request of another node, like op_execute(). */
bool users_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution);

#endif
