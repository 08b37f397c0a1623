#ifndef STORAGE_MEMTABLE_MEMTABLE_INTERNAL_H
#define STORAGE_MEMTABLE_MEMTABLE_INTERNAL_H

#include "base/array.h"
#include "storage/memtable/huge_pages.h"
#include "storage/memtable/key_index.h"
#include "storage/memtable/memtable.h"

/* Three parts share one arena:
 *
 *   records   header, key, value; never moved, so that trees and index refer to them by a 32-bit
 *             number (offset in the arena / 8) instead of a pointer
 *   trees     one B+tree per range: the order. A node knows how many bytes all its keys share
 *             (`skip`), keeps the first of them inline, and for each key the 8 bytes after them as
 *             a big-endian number. Keys in real use are long and alike ("user:000000012345"): without
 *             the skip the numbers would all be equal and every step of a search would have to
 *             fetch a record from memory.
 *   index     a hash table from key to record: finds hits, misses and the place to overwrite with
 *             one or two cache misses (key_index.h). It makes misses as fast as a Bloom filter in front
 *             of the trees would, and hits and overwrites, too;
 *             docs/decisions/0004-memtable.md has the measurements.
 *
 * With memtable_defer_order() a new record first waits in the list `unordered`, and is only in the index.
 *
 * The trees are used only by a put of a new key, by growth of a value beyond its place, and by
 * walks. Nothing is freed before the whole memtable is, except large values (BIG and up), which have a mapping of
 * their own. A replaced or dropped record stays in the arena: a separator in an inner node may still refer to
 * its key.
 *
 * Clearing a bucket, or forgetting a key, removes entries from the leaves and marks the records dead; the index still
 * has them: a get treats them as "not here", and a put of the same key reuses them. So leaves may
 * be empty, and nodes are never merged: a memtable exists only for minutes. */

enum {
    FANOUT = 64,
    SHARED_INLINE = 48,
    CHUNK = HUGE_PAGE,
    CHUNK_UNITS = CHUNK / 8,
    CHUNKS_MAX = 1 << 14, /* 32-bit record numbers: 32 GiB */
    BIG = 128 << 10, /* values from here on have a mapping of their own */
    /* regrow a node's skip at a split only if that many bytes are won: it reads all its records */
    REGROW_LEAST = 4,
    GROWTH_LEAST = 512, /* a half page of a collection gets space for the other half */
    UNSETTLED_LEAST = 64, /* the first capacities of these two arrays */
    CLEARED_LEAST = 8,
    UNORDERED_MAX = 16384, /* records; ordering them takes several milliseconds */
    SORT_LEAST = 128, /* fewer records go into the trees unsorted */
    SORT_LEVELS = 3,
};

typedef uint32_t record_ref; /* 0: none */

enum record_state {
    RECORD_TOMBSTONE = 1,
    RECORD_BIG = 2,
    RECORD_DEAD = 4,
    RECORD_UNORDERED = 16, /* it is in `unordered`, once, and in no leaf */
    RECORD_RENEWAL = 32, /* `value_size` is that of the bytes in an older layer */
};

/* key[] is followed by `capacity` bytes for the value or, if BIG, by a pointer to its mapping */
struct record {
    uint64_t version;
    int64_t expires_ms;
    uint32_t value_size;
    uint32_t capacity;
    uint16_t key_size;
    uint16_t range;
    uint8_t flags;
    uint8_t state;
    uint8_t below; /* enum below; two threads may find it out at once */
    uint8_t key[];
};
enum { RECORD_HEADER = offsetof(struct record, key) };

/* whether older layers have the key */
enum below { BELOW_UNKNOWN, BELOW_YES, BELOW_NO };

/* the front of a value's own mapping; all of them are in one list */
struct big {
    struct big *next;
    struct big **link; /* what points here */
    size_t size; /* of the mapping */
    uint64_t range;
};

struct node {
    uint16_t count;
    uint16_t skip; /* bytes shared by all keys; those past SHARED_INLINE are read from refs[0] */
    bool leaf;
    uint8_t padding[3];
    struct node *next; /* leaves: to the right */
    uint8_t shared[SHARED_INLINE];
    uint64_t prefixes[FANOUT]; /* the 8 bytes after the shared ones, zero padded */
    record_ref
        refs[FANOUT]; /* leaf: the records; inner: separators, the least key to their right */
};
struct inner {
    struct node node;
    struct node *children[FANOUT + 1];
};
static_assert(offsetof(struct node, prefixes) == 64, "prefixes start a cache line");

struct tree {
    struct node *root;
    uint64_t count;
};

struct cleared {
    uint16_t bucket;
    uint64_t *ranges; /* one bit a range */
};

struct memtable {
    uint64_t seed;
    uint32_t ranges;
    uint32_t chunk_count; /* in use */
    ARRAY(uint8_t *) chunks; /* mapped: in use or kept for later */
    size_t chunk_used; /* of the last one */
    size_t bytes; /* without those of the index */
    size_t renewed_bytes;
    uint64_t count;
    struct big *bigs;
    ARRAY(struct cleared) cleared; /* ordered by bucket */
    struct tally keys;
    ARRAY(record_ref) unsettled; /* some of them may have been settled or dropped since */
    bool defers_order;
    ARRAY(record_ref) unordered; /* some of them may have been dropped since */
    struct key_index index;
    struct tree trees[];
};

static inline struct record *record_at(const struct memtable *memtable, record_ref ref)
{
    uint8_t *chunk = memtable->chunks.at[ref / CHUNK_UNITS];
    return (struct record *)(void *)(chunk + (size_t)(ref % CHUNK_UNITS) * 8);
}

static inline struct bytes record_key(const struct record *record)
{
    return bytes_of(record->key, record->key_size);
}

/* memtable_arena.c */

/* Returns memory, with whatever is in it, that starts at a multiple of `align`, or NULL. */
uint8_t *memtable_take(struct memtable *memtable, size_t size, size_t align, record_ref *ref_out);
/* Empties the arena; up to `keep` bytes stay mapped for what comes. */
void memtable_reset_arena(struct memtable *memtable, size_t keep);

/* memtable_tree.c */

void memtable_cut_leaf(struct node *node, unsigned from, unsigned to);
/* The leaf and index of the first key >= `key`; the index may be the leaf's count. */
struct node *memtable_find_leaf(const struct memtable *memtable, const struct tree *tree,
    struct bytes key, unsigned *index_out);
void memtable_replace_in_leaf(
    struct memtable *memtable, struct tree *tree, record_ref old, record_ref ref, struct bytes key);
/* Adds a record whose key is in no leaf to its tree, or to the list for later. */
enum err memtable_add_to_order(
    struct memtable *memtable, struct record *record, record_ref ref) MUST_CHECK;

#endif
