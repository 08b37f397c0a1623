#ifndef CLUSTER_NODE_MEMBERSHIP_MASTER_INTERNAL_H
#define CLUSTER_NODE_MEMBERSHIP_MASTER_INTERNAL_H

#include "cluster/node/membership/membership_internal.h"

/* What master.c uses of master_record.c.
 *
 *   record, and the reply after '+'   u16 member | u64 epoch
 *   RPC                               u16 NODE_MASTER_CHECK | u16 0 | u8 reason | u16 sender | u64 epoch */

enum master_reason { MASTER_CONFIRM, MASTER_DISCONNECTED, MASTER_REPLACE };

/* Keeps the record if it is newer than the one that this node has. */
void master_take_record(struct node *node, struct bytes value);

bool member_is_connected(const struct node *node, uint16_t number);
/* Returns when a frame last came from the member; 0: never. */
uint64_t member_heard_ns(const struct node *node, uint16_t number);

/* The member is dead, stops, or takes no RESP clients. */
bool master_is_gone(const struct node *node, uint16_t number);
/* The member could replace `master` if it is reached. */
bool master_is_candidate(const struct node *node, const struct member *member, uint16_t master);
/* Returns the reached candidate with the lowest number, a choice that other nodes can predict. 0: there is none. */
uint16_t master_successor(const struct node *node, uint16_t master);

#endif
