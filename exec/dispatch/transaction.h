#ifndef EXEC_DISPATCH_TRANSACTION_H
#define EXEC_DISPATCH_TRANSACTION_H

#include "exec/call/plan.h"

/* MULTI, EXEC and WATCH. */

extern const struct command commands_transaction[];

/* The limit for the argument bytes of one command or transaction: what any settings allow, and what this node's do. */
enum { COMMAND_BYTES_SHORT = 64 << 20 };
size_t transaction_bytes_max(const struct node *node);

/* For dispatch(), while the client is in MULTI. PLAN_PASS: the command is not queued, and is routed as usual. */
struct plan transaction_plan(struct call *call);
/* Appends a copy of the call's command to its client's queue; false: no memory. */
bool transaction_queue(const struct call *call);
/* At the leader: appends the error reply of a refused command in that command's place; false: no memory. */
bool transaction_queue_refusal(struct op_client *client, struct bytes reply);
/* Leaves MULTI, and returns the queue for transaction_free_queue(). A queued command may reset or close its client, so
 * the queue is taken before it runs. */
struct queued_command *transaction_take_queue(struct op_client *client);
void transaction_free_queue(struct queued_command *queued);
/* Leaves MULTI: drops the queue and the watched keys. Also for clients that disconnect. */
void transaction_discard(struct op_client *client);
/* Runs a WATCH for which slices_wanted(), of keys that this node leads (exec/dispatch/watch_slices.c). Blocks the
 * client, or replies with an error. */
void watch_in_slices(struct call *call);
/* Called for each WATCH before it runs or is refused. Repeating a refused WATCH makes up for the refusal. */
void transaction_note_watch(struct op_client *client, uint32_t argc, const struct bytes *argv);
/* Keeps the commands after a refused one from running with another meaning. A refused EXEC ends its transaction, and
 * any other command inside MULTI makes it abort. A WATCH that Redis would have accepted makes the next EXEC fail. After
 * a temporary error, a SELECT leaves the client without a bucket. `command` may be NULL. */
void transaction_note_refusal(
    struct op_client *client, const struct command *command, enum answer_error error);
/* Returns whether any queued command has one of the flags. */
bool transaction_has(const struct op_client *client, uint32_t flags);
/* Returns the selected bucket after a queued command, which may be a SELECT, if it was `bucket` before. */
uint16_t transaction_bucket_behind(
    struct node *node, const struct queued_command *queued, uint16_t bucket);
/* Sets queued_command.bucket, which the functions below use. */
void transaction_resolve_buckets(struct op_client *client);
/* Finds the one range of all queued commands and watched keys, 0 if there are no keys; or returns a refusal. */
struct plan transaction_range(const struct op_client *client, uint16_t *range_out);
/* Returns the range of the first key that a queued script touches; 0: none does. Changes nothing. */
uint16_t transaction_probe(struct op_client *client);
/* Runs the commands in the open node transaction; their replies count from `mark`. Returns PLAN_RUN, or a refusal if
 * the transaction has to be aborted: no space, too many steps, replies that are too long. */
struct plan transaction_run(struct call *exec, const struct queued_command *queue, size_t mark);

static inline bool command_is_watch(const struct command *command)
{
    return command_has(command, COMMAND_IN_MULTI) && command_has(command, COMMAND_KEYS);
}

#endif
