#ifndef CLUSTER_NODE_TUNING_H
#define CLUSTER_NODE_TUNING_H

#include "cluster/node/node.h"

/* The fields of struct node_config that may change at run time. Other members rely on none of them. */

/* RPCs in flight keep their deadlines. */
void node_set_deadline(struct node *node, uint32_t deadline_ms);
/* Also applies to members that are dead already. */
void node_set_replace_after(struct node *node, uint32_t seconds);
void node_set_follows_clients(struct node *node, bool follows);
void node_set_txn_limit(struct node *node, size_t bytes);

#endif
