#ifndef CLUSTER_OP_TRANSACTION_H
#define CLUSTER_OP_TRANSACTION_H

#include "cluster/call/call.h"
#include "cluster/collection/collection.h"

/* Of work on collections, in one EXEC or script. Nothing else runs meanwhile, not even heartbeats. */
enum { TRANSACTION_STEPS_MAX = 4 * WORK_STEPS_MAX };

/* MULTI, EXEC and WATCH. */

extern const struct command commands_transaction[];

/* Appends a copy to the client's queue and adds its size to queue_bytes; false: no memory. */
bool transaction_queue(struct op_client *client, const struct command *command, uint32_t argc,
    const struct bytes *argv);
/* Leaves MULTI: drops the queue and the watched keys. Also for clients that go. */
void transaction_discard(struct op_client *client);
/* Called for each WATCH before it runs or is refused. Repeating a refused WATCH makes up for the refusal. */
void transaction_note_watch(struct op_client *client, uint32_t argc, const struct bytes *argv);
/* Keeps the commands behind a refused one from running with another meaning. A refused EXEC ends its transaction, and
 * any other command inside MULTI spoils it. After a temporary error, which a client cannot foresee when it pipelines,
 * a WATCH makes the next EXEC fail, and a SELECT leaves the client without a bucket. `command` may be NULL. */
void transaction_note_refusal(
    struct op_client *client, const struct command *command, enum answer_error error);
/* One of the queued commands has one of the flags. */
bool transaction_has(const struct op_client *client, uint32_t flags);
/* A queued command that writes: one that may store, if there is such, else one that removes. NULL: all read. */
const struct command *transaction_writer(const struct op_client *client);
/* The bucket of what is queued behind the command, if it was `bucket` before: SELECT may be among them. */
uint16_t transaction_bucket_behind(
    struct node *node, const struct queued_command *queued, uint16_t bucket);
/* The client's transaction will run, and one of its commands is about keys of a bucket that `concerns` accepts. */
bool transaction_uses(
    const struct op_client *client, bool (*concerns)(const struct node *node, uint16_t bucket));
/* A transaction cannot begin again, so its large copies are begun before it runs. False: it must wait for the quota of
 * one of its buckets. */
bool transaction_prepare(struct op_client *client);
/* What keeps a transaction from running with several nodes. */
enum transaction_place { TRANSACTION_SOMEWHERE, TRANSACTION_SPREAD, TRANSACTION_KEYSPACE };
/* The one range of all queued commands and watched keys, 0 if they have no keys. */
enum transaction_place transaction_range(
    struct node *node, const struct op_client *client, uint16_t *range_out);
/* Why the transaction cannot go on after the command that has just run in it (no room, too many steps, or the
 * answers since `mark` are too long); ANSWER_SOUND: it can. */
enum answer_error transaction_stopped(const struct call *call, size_t mark, const char **text_out);
/* The one range in which a COMMAND_KEYSPACE finds all that it is about; 0: there is none. */
uint16_t transaction_keyspace_range(
    const struct node *node, uint16_t bucket, const struct command *command);

static inline bool command_is_watch(const struct command *command)
{
    return command_has(command, COMMAND_IN_MULTI) && command_has(command, COMMAND_KEYS);
}

#endif
