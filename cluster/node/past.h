#ifndef CLUSTER_NODE_PAST_H
#define CLUSTER_NODE_PAST_H

#include "cluster/node/node.h"

/* What was committed in a range, entry by entry: for those who are told of changes. */

/* The range's last entry that is applied here; 0: there is no replica. */
uint64_t node_applied(const struct node *node, uint16_t range);
/* As past_read() in cluster/replica/past.h. */
enum err node_past(struct node *node, uint16_t range, uint64_t index, bool reads_log,
    past_entry_fn *each, void *ctx) MUST_CHECK;
/* Leader: the WAL keeps the entries from `index` on, as it does for a follower. The lowest index counts, until one of
 * 0 releases them. */
void node_keep_past(struct node *node, uint16_t range, uint64_t index);
/* Leader: as throttle_hold_range() in cluster/replica/throttle.h, for a reader that must not fall behind. */
void node_hold_writes(struct node *node, uint16_t range, uint64_t progress_ns);
/* Returns what an execution awaits that is to come again when this replica has applied another entry. */
uint64_t node_await_entry(struct node *node, uint16_t range);
/* The entries of the open transaction, if there is one, have this past_entry.author. */
void node_txn_sign(struct node *node, uint64_t author);

#endif
