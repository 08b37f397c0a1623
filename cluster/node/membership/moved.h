#ifndef CLUSTER_NODE_MEMBERSHIP_MOVED_H
#define CLUSTER_NODE_MEMBERSHIP_MOVED_H

#include "cluster/node/node.h"

/* A data directory that starts at a new address may be a member that has moved, or a snapshot of its disk. A peer that
 * has accepted one incarnation refuses all other copies from then on, so a snapshot must be refused before any peer
 * accepts it.
 *
 * Each Raft message says how far its sender's WAL is durable, and peers remember that. A node at a new address first
 * asks all members, without its member number, whether they know a later end of its WAL than it has. Asking changes
 * nothing at a peer, and the node sends nothing else until then. */

/* A member's WAL was durable up to `lsn` in its incarnation `start`. */
struct wal_end {
    uint16_t member;
    uint64_t start; /* 0: nothing is known */
    lsn_t lsn;
};

/* Returns what is known of the next peer with a number above `after`; member 0 if there is none. */
struct wal_end node_next_wal_end(const struct node *node, uint16_t after);
/* Call before the first turn. Restores what an earlier process knew of a peer, or this node's own end before it
 * moved. */
void node_set_wal_end(struct node *node, struct wal_end end);
/* Returns whether the node was opened with `has_moved`, and is still querying its peers. */
bool node_is_checking_move(const struct node *node);

#endif
