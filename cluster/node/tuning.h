#ifndef CLUSTER_NODE_TUNING_H
#define CLUSTER_NODE_TUNING_H

#include "cluster/node/node.h"

/* What of struct node_config may change while the node runs. None of it is promised to other members. */

/* Requests that are on their way keep the time that they were given. */
void node_set_deadline(struct node *node, uint32_t deadline_ms);
/* Counts for members that are dead already, too. */
void node_set_replace_after(struct node *node, uint32_t seconds);
void node_set_follows_clients(struct node *node, bool follows);
void node_set_txn_limit(struct node *node, size_t bytes);

#endif
