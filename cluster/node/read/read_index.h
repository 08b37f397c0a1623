#ifndef CLUSTER_NODE_READ_READ_INDEX_H
#define CLUSTER_NODE_READ_READ_INDEX_H

#include "cluster/node/node.h"

/* ReadIndex for any replica (docs/decisions/0095-followers-serve-reads.md). At the end of a turn the node asks each
 * leader once how far it has applied the ranges that reads wait for. Those requests are a *round*. A read may run on
 * the local replica when a round that was sent after the read's arrival has been answered and applied. */

/* From the best to the worst. */
enum read_index_state {
    READ_INDEX_APPLIED,
    READ_INDEX_AWAITED,
    READ_INDEX_UNASKED,
    READ_INDEX_UNUSABLE, /* the replica is missing, damaged or behind, or the leader is slow: forward the read */
};

/* Returns the number of the next round, which is not sent yet. It is never 0. */
uint64_t node_next_read_round(const struct node *node);
/* Returns how many ranges the next round has so far. */
uint32_t node_next_read_round_size(const struct node *node);
/* Returns the state of the range for a read that needs this round or a later one. */
enum read_index_state node_read_index(const struct node *node, uint16_t range, uint64_t round);
/* Returns whether some leader has probably yet to answer the round. It only tells when to look at the ranges again. */
bool node_read_round_is_open(const struct node *node, uint64_t round);
/* Adds the range to the next round. An unusable range is asked for now and then, to find out when it has recovered. */
void node_ask_read_index(struct node *node, uint16_t range);
/* Returns the time that decides expiry for a read in state READ_INDEX_APPLIED. It comes from the leader's clock. */
int64_t node_read_index_time_ms(const struct node *node, uint16_t range);

#endif
