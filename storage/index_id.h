#ifndef STORAGE_INDEX_ID_H
#define STORAGE_INDEX_ID_H

#include "base/stored.h"
#include "storage/effect.h"

/* The records of a bucket's search indexes are stored among the pages of its collections, under ids that no collection
 * gets (docs/formats/search.md):
 *
 *   u16 slot | six bytes of 255 | u16 slot | u32 index | u32 table        all big-endian
 *
 * The slot stands twice, so that node_move_id() gives the id that the same table has in another slot. */

enum { INDEX_ID_PREFIX_SIZE = 10 };

static inline struct bytes index_id_prefix(uint16_t slot, uint8_t at[INDEX_ID_PREFIX_SIZE])
{
    store_u64_be(at, (uint64_t)slot << 48 | UINT64_MAX >> 16);
    store_u16_be(at + 8, slot);
    return bytes_of(at, INDEX_ID_PREFIX_SIZE);
}

/* Returns whether the key of a page belongs to an index. */
static inline bool is_index_record(struct bytes key)
{
    return key.size >= VALUE_ID_SIZE && load_u64_be(key.at) << 16 == UINT64_MAX << 16;
}

/* The same for a key of any bucket. */
static inline bool is_of_index(uint16_t bucket, struct bytes key)
{
    return is_index_record(key) && stored_decode(bucket).kind == NODE_PART_BUCKETS;
}

static inline bool is_stored_key_of_index(struct bytes key)
{
    return key.size > sizeof(uint16_t) &&
        is_of_index(load_u16_be(key.at), bytes_skip(key, sizeof(uint16_t)));
}

/* The records of a bucket as a whole have the index 0 and the table 0. */
enum { META_CATALOG = 1, META_STALE, META_CURSORS };
enum { INDEX_RECORD_KEY_SIZE = VALUE_ID_SIZE + sizeof(uint64_t) };

static inline struct bytes index_meta_key(
    uint16_t slot, uint64_t number, uint8_t at[INDEX_RECORD_KEY_SIZE])
{
    (void)index_id_prefix(slot, at);
    store_u64_be(at + INDEX_ID_PREFIX_SIZE, 0);
    store_u64_be(at + VALUE_ID_SIZE, number);
    return bytes_of(at, INDEX_RECORD_KEY_SIZE);
}

static inline bool is_catalog_or_stale_flag(struct bytes key)
{
    return key.size == INDEX_RECORD_KEY_SIZE && is_index_record(key) &&
        load_u64_be(key.at + INDEX_ID_PREFIX_SIZE) == 0 &&
        load_u64_be(key.at + VALUE_ID_SIZE) <= META_STALE;
}

#endif
