#ifndef CLUSTER_OP_LEADERLESS_H
#define CLUSTER_OP_LEADERLESS_H

#include "cluster/leaderless/leaderless.h"
#include "cluster/op/entry.h"

/* Commands in buckets of mode quorum and gossip, where a key has no leader that could run them.
 *
 * The node that the client speaks to reads all keys of the command first, runs it over what it has found, and then
 * writes what it has put: a command is the same function as in any other bucket. One whose writes depend on what it has
 * read needs consensus (Herlihy 1991), and is refused. */

/* Runs the command in such a bucket: it is in flight then (cluster/op/pipeline.h). False: it cannot run there, and
 * *text_out says why in a sentence. */
bool leaderless_command_start(struct call *call, const char **text_out);
/* It can be started while others of its client are under way: it has nothing to do with their keys, and they are few.
 */
bool leaderless_command_joins(const struct call *call);

/* For cluster/op/entry.c: as entry_start(), where true is ENTRY_ASKED and false ENTRY_ANSWERED; and entry_cancel(). */
bool leaderless_entry_start(struct entry_request *entry, const struct forward_key *key, bool stale,
    struct forward_answer *answer_out);
void leaderless_entry_cancel(struct entry_request *entry);

#endif
