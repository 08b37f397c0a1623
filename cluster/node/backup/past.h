#ifndef CLUSTER_NODE_BACKUP_PAST_H
#define CLUSTER_NODE_BACKUP_PAST_H

#include "cluster/node/node.h"

/* The log reader: a range's committed entries, one by one, for consumers of changes. */

/* Returns the range's applied index on this node; 0: there is no replica here. */
uint64_t node_applied(const struct node *node, uint16_t range);
/* As past_read() in cluster/replica/past.h. */
enum err node_past(struct node *node, uint16_t range, uint64_t index, bool reads_log,
    past_entry_fn *each, void *ctx) MUST_CHECK;
/* At the leader: makes the WAL retain the entries from `index` on, as for a follower. The lowest index counts, until a
 * call with 0 releases them. */
void node_keep_past(struct node *node, uint16_t range, uint64_t index);
/* For some seconds, new entries stay in memory for node_past(), also on a single node. */
void node_expect_past(struct node *node);
/* Leader: as throttle_hold_range() in cluster/replica/throttle.h, for a reader that must not fall behind. */
void node_hold_writes(struct node *node, uint16_t range, uint64_t progress_ns);
/* Returns the value for node_execution.awaits that wakes an RPC when this replica has applied another entry. */
uint64_t node_await_entry(struct node *node, uint16_t range);
/* Sets the origin client id (past_entry.author) for the entries of the open transaction, if there is one. */
void node_txn_sign(struct node *node, uint64_t author);

#endif
