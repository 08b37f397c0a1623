#ifndef SIM_SIM_KV_INTERNAL_H
#define SIM_SIM_KV_INTERNAL_H

#include "base/check.h"
#include "sim/sim_map.h"
#include "storage/effect.h"
#include "storage/kv/compression.h"

/* How the simulated store names its entries in the map. */

enum {
    FRONT = 4,
    SPACE_META = 0x10000, /* below: the ranges */
    SPACE_EXPIRY,
    SPACE_COUNTS,
    SPACE_MARKERS,
    SPACE_BLOCKS,
    KEY_MAX = KEY_SIZE_MAX_STORED,
    EXPIRY_FRONT = 10,
    NAME_MAX_BYTES = FRONT + EXPIRY_FRONT + KEY_MAX,
};

/* A key of the map: number of the database, then the key there. Written to `at`. */
static inline struct bytes name_of(uint8_t at[NAME_MAX_BYTES], uint32_t space, struct bytes key)
{
    ASSERT(FRONT + key.size <= NAME_MAX_BYTES);
    store_u16_be(at, (uint16_t)(space >> 16));
    store_u16_be(at + 2, (uint16_t)space);
    if (key.size > 0) memcpy(at + FRONT, key.at, key.size);
    return bytes_of(at, FRONT + key.size);
}

static inline struct bytes user_key(const struct map_node *node)
{
    return bytes_of(node->data + FRONT, node->key_size - FRONT);
}

static inline uint32_t space_of(const struct map_node *node)
{
    return (uint32_t)load_u16_be(node->data) << 16 | load_u16_be(node->data + 2);
}

static inline void map_put(
    struct map_node **root, uint32_t space, struct bytes key, struct bytes value)
{
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes name = name_of(name_at, space, key);
    struct map_node *fresh = sim_map_node(name, value.size);
    if (value.size > 0) memcpy(fresh->data + fresh->key_size, value.at, value.size);
    *root = sim_map_insert(*root, fresh);
}

static inline const struct map_node *map_get(
    const struct map_node *root, uint32_t space, struct bytes key)
{
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes name = name_of(name_at, space, key);
    return sim_map_find(root, name);
}

/* The entry of a database after `last`, or with NULL its first. NULL: there is none. */
static inline const struct map_node *map_next(
    const struct map_node *root, uint32_t space, const struct map_node *last)
{
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes from = last != NULL ? sim_map_key(last) : name_of(name_at, space, bytes_of("", 0));
    const struct map_node *node = sim_map_from(root, from, last != NULL);
    return node != NULL && space_of(node) == space ? node : NULL;
}

static inline void map_del(struct map_node **root, uint32_t space, struct bytes key)
{
    uint8_t name_at[NAME_MAX_BYTES];
    struct bytes name = name_of(name_at, space, key);
    *root = sim_map_remove(*root, name);
}

struct kv_read {
    struct kv_front front;
    struct kv *kv;
    struct kv_read *next;
    struct map_node *root;
    bool active;
    struct sim_cursor *cursors;
    struct decompressor decompressor;
};

struct sim_cursor {
    struct kv_read *read;
    struct sim_cursor *next;
    uint16_t range;
    struct kv_skim skim;
    struct buffer plain;
    size_t name_size; /* 0: before the first */
    uint8_t name[NAME_MAX_BYTES];
};

struct kv_write {
    struct kv_front front;
    struct kv *kv;
    struct map_node *root;
    bool active;
    bool replaced; /* by the last put or del */
    struct buffer *deferred;
    enum err failed;
};

struct sim_kv_world;
const struct map_node *sim_kv_root(struct sim_kv_world *world, const char *name);

/* kv_ops of the same names, in sim_kv_blocks.c */
enum err sim_block_get(struct kv_read *read, uint64_t number, struct bytes *block_out);
enum err sim_block_seek(struct kv_read *read, uint64_t *number);
const uint8_t *sim_block_admit(
    struct kv_read *read, struct bytes part, enum kv_page_kind kind, const struct kv_gate *gate);
enum err sim_block_put(struct kv_write *write, uint64_t number, struct bytes block);
enum err sim_block_del(struct kv_write *write, uint64_t number);

#endif
