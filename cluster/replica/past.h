#ifndef CLUSTER_REPLICA_PAST_H
#define CLUSTER_REPLICA_PAST_H

#include "cluster/replica/types.h"

/* A range's committed entries, read again: from memory, or from what the log's files still have. That reaches back
 * behind checkpoints and restarts (wal_past_read()), and costs nothing until somebody asks for it. */

struct group;
struct replica_host;

/* Shows applied entries from `index` on, in order, until each() says false or the next one is not at hand: at least
 * one, unless `index` is not applied yet. With `reads_log`, at most one page of the log is read. ERR_AGAIN: nothing was
 * shown, but a call with `reads_log` gets nearer. ERR_GAP: this replica does not have it, or cannot read it. ERR_NOMEM.
 */
enum err past_read(
    struct group *group, uint64_t index, bool reads_log, past_entry_fn *each, void *ctx) MUST_CHECK;
/* Frees what nobody has asked for in a while; now and then. */
void past_tick(struct replica_host *host);
void past_free(struct replica_host *host);

#endif
