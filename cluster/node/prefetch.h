#ifndef CLUSTER_NODE_PREFETCH_H
#define CLUSTER_NODE_PREFETCH_H

#include "cluster/node/node.h"

/* Prefetching makes the next reads faster, and changes no result. */

/* Notes a key that a command is about to read. Nothing happens unless this node leads its range. */
void node_prefetch_add(struct node *node, uint16_t bucket, struct bytes key);
/* Fetches the keys that were noted. */
void node_prefetch(struct node *node);

#endif
