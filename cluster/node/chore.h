#ifndef CLUSTER_NODE_CHORE_H
#define CLUSTER_NODE_CHORE_H

#include "base/hash.h"
#include "cluster/node/node.h"
#include "storage/kv/marker.h"

/* The keys of GC tasks (*chores*), in NODE_CHORE_BUCKETS (docs/formats/collections.md). The results borrow from
 * `at`. */

enum { DELETED_KEY_SIZE = VALUE_ID_SIZE + 8 };

/* The flags of the GC task for a sorted set with stale members. Releases before LEVEL_BULK would misread that set. */
enum { CHORE_PURGES = TYPE_ZSET };

/* Returns the key of the GC task that removes the pages of a deleted collection. */
static inline struct bytes chore_deleted_key(
    const uint8_t id[VALUE_ID_SIZE], uint8_t at[DELETED_KEY_SIZE])
{
    memcpy(at, id, VALUE_ID_SIZE);
    store_u64(at + VALUE_ID_SIZE, 0);
    return bytes_of(at, DELETED_KEY_SIZE);
}

/* Returns whether a value with these flags may have the GC task below: a hash for its expiring fields, or a large
 * sorted set for stale members. */
static inline bool chore_may_follow(uint8_t flags)
{
    return value_type(flags) == TYPE_HASH || flags == (TYPE_ZSET | VALUE_LARGE);
}

/* Returns the key of the GC task that removes the expired fields, or the stale members, of the collection at `key`. */
static inline struct bytes chore_field_expiry_key(
    const struct node *node, uint16_t bucket, struct bytes key, uint8_t at[FIELD_EXPIRY_KEY_SIZE])
{
    store_u16_be(at, node_slot_of(node, bucket, key));
    store_u64(at + 2, hash64(0, key));
    store_u64(at + 10, hash64(1, key));
    return bytes_of(at, FIELD_EXPIRY_KEY_SIZE);
}

#endif
