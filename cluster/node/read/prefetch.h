#ifndef CLUSTER_NODE_READ_PREFETCH_H
#define CLUSTER_NODE_READ_PREFETCH_H

#include "cluster/node/read/read.h"

/* Prefetching makes the next reads faster, and changes no result. */

/* Notes a key that a command is about to read. A follower ignores the key unless `is_certain` says that the command
 * runs here, as a stale read does. */
void node_prefetch_add(struct node *node, uint16_t bucket, struct bytes key, bool is_certain);
/* Like node_prefetch_add(), for node_get_header(). */
void node_prefetch_header(struct node *node, uint16_t bucket, struct bytes key, bool is_certain);
/* Like node_prefetch_add(), for a key that is about to be overwritten. Such a write reads the key only if it has
 * pages or expiring fields, or its bucket has a quota. */
void node_prefetch_overwrite(struct node *node, uint16_t bucket, struct bytes key);
/* Fetches the keys that were noted. Returns 0, or the number of a disk read that one of them waits for. */
uint64_t node_prefetch(struct node *node);
/* Like node_prefetch(), for the next `count` keys of a node_walk() within one range. */
uint64_t node_prefetch_walk(
    struct node *node, uint16_t bucket, const struct node_position *position, uint64_t count);
/* Returns 0, or the disk read that node_counted() waits for. */
uint64_t node_counting_read(const struct node *node);
/* Updates node_is_cold() within a long command. */
void node_watch_faults(struct node *node);
/* Returns whether the loop has recently waited for the disk. If so, node_prefetch() looks for keys not in memory. */
bool node_is_cold(const struct node *node);
/* Returns whether the disk read has completed, as engine_has_read() does. */
bool node_has_read(const struct node *node, uint64_t number);

/* For node_execution.awaits: the next turn of the loop, and a disk read. */
#define NODE_AWAITS_TURN (UINT64_C(1) << 62)
static inline uint64_t node_awaits_read(uint64_t number)
{
    return number == 0 ? 0 : NODE_AWAITS_TURN | number;
}

#endif
