#ifndef EXEC_CALL_DISK_WAIT_H
#define EXEC_CALL_DISK_WAIT_H

#include "exec/call/part_store.h"

/* A running command that needs data from the disk ends with RETRY_DISK, and starts over when the read is done. One that
 * cannot start over, such as a script, still has its next pages read ahead. */

/* After this many waits the loop reads synchronously: one page of a command may be evicted while it waits for
 * another. */
enum { DISK_WAITS_MAX = 1024 };
/* The same limit for the reads before a command runs, each of which fetches many keys. */
enum { KEY_WAITS_MAX = 64 };

/* Sets call->may_start_over for a command that is about to run, unless another command runs it. */
void call_allow_disk_waits(struct call *call);
/* Call before and after each command of an EXEC, which starts over as a whole. */
void call_begin_in_exec(struct call *call, struct call *exec, uint32_t index);
void call_end_in_exec(const struct call *call, struct call *exec, uint32_t index);
/* Call before each read of a collection's page. True: the command must wait for client->disk_read. */
bool part_must_wait(struct part_store *parts, struct bytes key);
/* Call before a walk over `count` keys of the call's bucket. True: call->retry is set, and the command must end. */
bool call_defers_walk(struct call *call, const struct node_position *position, uint64_t count);
/* Returns a number below `most`. A command that starts over gets the same numbers again: with new ones it would
 * favour the elements that are in memory. */
uint64_t call_random(struct call *call, uint64_t most);
/* Returns a random number that is the same each time this RPC runs. */
uint64_t execution_seed(struct op_host *host, const struct node_execution *execution);

#endif
