#ifndef EXEC_CALL_SCRATCH_H
#define EXEC_CALL_SCRATCH_H

#include "exec/call/call.h"

/* Scratch values: those that a script or EXEC creates, and then overwrites, trims or deletes. They are not logged, and
 * stop counting against the transaction's limits when the command that removes them ends. */

/* Call after each command of a transaction that has called node_txn_keep_last(). Frees what the commands since `start`
 * have made obsolete. Values that were read, and later savepoints, are no longer valid. */
void scratch_free(struct op_host *host, struct node_savepoint *start);
/* Returns whether a later command of the EXEC may discard what this one stores. */
bool scratch_may_follow(const struct queued_command *queued);

#endif
