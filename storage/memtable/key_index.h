#ifndef STORAGE_MEMTABLE_KEY_INDEX_H
#define STORAGE_MEMTABLE_KEY_INDEX_H

#include "base/array.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/prefetch.h"

/* A hash table from a key's hash to 32-bit record numbers, for the memtable and the row cache. The owner has the
 * records and compares the keys. Zero-initialised is empty.
 *
 * It uses extendible hashing. The highest bits of a hash choose a segment of fixed size, and the lowest bits a slot in
 * it, from which the search goes on linearly. A full segment is split alone, so no insertion waits for a rehash of the
 * whole. A slot is hash << 32 | record, so a split touches no record. */

enum { KEY_SEGMENT_SLOTS = 1024 };

/* An entry of the directory. A segment has 2^(index's depth - its own depth) neighbouring entries. */
struct key_segment {
    uint64_t *slots;
    uint32_t used; /* valid in the first of these entries */
    uint32_t depth; /* the number of high bits that all its hashes share */
};

struct key_index {
    struct key_segment *directory; /* 2^depth entries; NULL: the index is empty */
    uint32_t depth;
    size_t segments;
    ARRAY(uint64_t *) blocks; /* mappings from which the segments are cut */
};

/* A search in progress. It is valid until the next key_index_reserve(). */
struct key_probe {
    uint64_t *slots; /* NULL: the index is empty */
    uint32_t hash;
    uint32_t place;
};

/* The hash of a stored key of a range. */
static inline uint32_t key_index_hash(uint64_t seed, uint16_t range, struct bytes key)
{
    return (uint32_t)hash64(seed + range * UINT64_C(0x9e3779b97f4a7c15), key);
}

/* The place of a hash in a directory of 2^depth entries. */
static inline size_t key_index_place(uint32_t hash, uint32_t depth)
{
    return (size_t)((uint64_t)hash << depth >> 32);
}

/* Begins a search for the slots with this hash. */
static inline struct key_probe key_index_probe(const struct key_index *index, uint32_t hash)
{
    struct key_probe probe = {.hash = hash, .place = hash % KEY_SEGMENT_SLOTS};
    if (index->directory != NULL)
        probe.slots = index->directory[key_index_place(hash, index->depth)].slots;
    return probe;
}

/* Returns the next such slot, or NULL. */
static inline uint64_t *key_probe_next(struct key_probe *probe)
{
    while (probe->slots != NULL && probe->slots[probe->place] != 0) {
        uint64_t *slot = &probe->slots[probe->place];
        probe->place = (probe->place + 1) % KEY_SEGMENT_SLOTS;
        if (*slot >> 32 == probe->hash) return slot;
    }
    return NULL;
}

/* Prefetches the slots at which a search begins into the CPU cache. */
static inline void key_index_prefetch(const struct key_index *index, uint32_t hash)
{
    struct key_probe probe = key_index_probe(index, hash);
    if (probe.slots == NULL) return;
    prefetch_line(&probe.slots[probe.place]);
    prefetch_line(&probe.slots[(probe.place + 8) % KEY_SEGMENT_SLOTS]);
}

/* Makes a slot refer to another record, which is not 0. */
static inline void key_slot_set(uint64_t *slot, uint32_t record)
{
    *slot = (*slot & ~(uint64_t)UINT32_MAX) | record;
}

/* Memory in use. */
static inline size_t key_index_bytes(const struct key_index *index)
{
    return index->segments * KEY_SEGMENT_SLOTS * sizeof(uint64_t);
}

/* Reserves space for one more key with this hash. The slots of records below `oldest`, which is at least 1, may be
 * dropped. False: no memory. */
bool key_index_reserve(struct key_index *index, uint32_t hash, uint32_t oldest) MUST_CHECK;
/* Adds a record, which is not 0, after key_index_reserve(). */
void key_index_add(struct key_index *index, uint32_t hash, uint32_t record);
/* Frees all memory, and leaves the index empty. */
void key_index_clear(struct key_index *index);

#endif
