#ifndef CLUSTER_REPLICA_PAST_H
#define CLUSTER_REPLICA_PAST_H

#include "cluster/replica/types.h"

/* Reads a range's committed entries again, from memory or from what the WAL's files still have. That reaches back
 * beyond checkpoints and restarts (wal_past_read()), and costs nothing until it is used. */

struct group;
struct replica_host;

/* Visits applied entries from `index` on, in order, until each() returns false or the next one is not in memory. It
 * visits at least one, unless `index` is not applied yet. With `reads_log`, at most one page of the WAL is read.
 * ERR_AGAIN: nothing was visited, but a call with `reads_log` makes progress. ERR_GAP: this replica does not have the
 * entry, or cannot read it. ERR_NOMEM. */
enum err past_read(
    struct group *group, uint64_t index, bool reads_log, past_entry_fn *each, void *ctx) MUST_CHECK;
/* Frees the state that has not been used for a while. Call it periodically. */
void past_tick(struct replica_host *host);
void past_free(struct replica_host *host);

#endif
