#define _GNU_SOURCE
#include "storage/memtable.h"

#include <stdlib.h>
#include <sys/mman.h>

#include "base/array.h"
#include "base/check.h"
#include "base/prefetch.h"
#include "base/progress.h"
#include "base/radix_sort.h"
#include "storage/huge_pages.h"
#include "storage/key_index.h"
#include "storage/random_descent.h"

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
    GROWTH_LEAST = 512, /* a half page of a collection gets room for the other half */
    UNSETTLED_LEAST = 64, /* the first capacities of these two arrays */
    CLEARED_LEAST = 8,
    UNORDERED_MAX = 16384, /* records; ordering them takes about 2 ms */
    SORT_LEAST = 128, /* fewer records go into the trees unsorted */
    SORT_LEVELS = 3,
};

typedef uint32_t record_ref; /* 0: none */

enum record_state {
    RECORD_TOMBSTONE = 1,
    RECORD_BIG = 2,
    RECORD_DEAD = 4,
    RECORD_COMPRESSED = 8,
    RECORD_UNORDERED = 16, /* it is in `unordered`, once, and in no leaf */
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
_Static_assert(offsetof(struct node, prefixes) == 64, "prefixes start a cache line");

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

/* ---- arena */

static bool arena_grow(struct memtable *memtable)
{
    if (memtable->chunk_count == CHUNKS_MAX) return false;
    if (memtable->chunk_count == memtable->chunks.count) {
        if (!ARRAY_ROOM(&memtable->chunks, 1)) return false;
        uint8_t *chunk = huge_pages_map(CHUNK, memtable->chunks.count * (size_t)CHUNK);
        if (chunk == NULL) return false;
        memtable->chunks.at[memtable->chunks.count++] = chunk;
    }
    if (memtable->chunk_count > 0) memtable->bytes += CHUNK - memtable->chunk_used;
    memtable->chunk_count++;
    memtable->chunk_used = memtable->chunk_count == 1 ? 64 : 0; /* record 0 is none */
    return true;
}

/* Returns memory, with whatever is in it, that starts at a multiple of `align`, or NULL. */
static uint8_t *arena_take(
    struct memtable *memtable, size_t size, size_t align, record_ref *ref_out)
{
    ASSERT(size <= CHUNK - 64);
    size_t start = round_up(memtable->chunk_used, align);
    if (memtable->chunk_count == 0 || start + size > CHUNK) {
        if (!arena_grow(memtable)) return NULL;
        start = round_up(memtable->chunk_used, align);
    }
    memtable->bytes += start + size - memtable->chunk_used;
    memtable->chunk_used = start + size;
    *ref_out = (memtable->chunk_count - 1) * (uint32_t)CHUNK_UNITS + (uint32_t)(start / 8);
    return memtable->chunks.at[memtable->chunk_count - 1] + start;
}

/* Empties the arena; up to `keep` bytes stay mapped for what comes. */
static void arena_reset(struct memtable *memtable, size_t keep)
{
    size_t mapped = memtable->chunks.count * (size_t)CHUNK;
    memtable->chunk_count = 0;
    memtable->chunk_used = 0;
    if (mapped > keep) memtable_release(memtable, mapped - keep);
}

void memtable_release(struct memtable *memtable, size_t most)
{
    for (size_t done = 0; done < most && memtable->chunks.count > memtable->chunk_count;
         done += CHUNK)
        munmap(memtable->chunks.at[--memtable->chunks.count], CHUNK);
}

static inline struct record *record_at(const struct memtable *memtable, record_ref ref)
{
    uint8_t *chunk = memtable->chunks.at[ref / CHUNK_UNITS];
    return (struct record *)(void *)(chunk + (size_t)(ref % CHUNK_UNITS) * 8);
}

static inline struct bytes record_key(const struct record *record)
{
    return bytes_of(record->key, record->key_size);
}

/* ---- records */

static struct big *record_big(const struct record *record)
{
    struct big *big;
    memcpy(&big, record->key + record->key_size, sizeof big);
    return big;
}

static uint8_t *record_value(struct record *record)
{
    if ((record->state & RECORD_BIG) != 0) return (uint8_t *)(record_big(record) + 1);
    return record->key + record->key_size;
}

static void big_free(struct memtable *memtable, struct big *big)
{
    *big->link = big->next;
    if (big->next != NULL) big->next->link = big->link;
    memtable->bytes -= big->size;
    munmap(big, big->size);
}

static struct record *record_new(struct memtable *memtable, uint16_t range, struct bytes key,
    size_t value_size, record_ref *ref_out)
{
    bool is_big = value_size >= BIG;
    size_t place = is_big ? sizeof(struct big *) : value_size;
    size_t size = round_up(RECORD_HEADER + key.size + place, 8);
    struct record *record = (struct record *)(void *)arena_take(memtable, size, 8, ref_out);
    if (record == NULL) return NULL;
    *record = (struct record){
        .capacity = (uint32_t)(size - RECORD_HEADER - key.size),
        .key_size = (uint16_t)key.size,
        .range = range,
    };
    if (key.size > 0) memcpy(record->key, key.at, key.size);
    if (!is_big) return record;

    size_t mapping = round_up(sizeof(struct big) + value_size, 4096);
    struct big *big =
        mmap(NULL, mapping, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (big == MAP_FAILED) return NULL;
    *big = (struct big){
        .next = memtable->bigs, .link = &memtable->bigs, .size = mapping, .range = range};
    if (big->next != NULL) big->next->link = &big->next;
    memtable->bigs = big;
    memtable->bytes += mapping;
    memcpy(record->key + record->key_size, &big, sizeof big);
    record->state = RECORD_BIG;
    record->capacity = (uint32_t)(mapping - sizeof *big);
    return record;
}

static void record_drop(struct memtable *memtable, struct record *record)
{
    if ((record->state & RECORD_BIG) != 0) {
        big_free(memtable, record_big(record));
        record->state &= (uint8_t)~RECORD_BIG;
        record->capacity = sizeof(struct big *);
        record->value_size = 0;
    }
    record->state |= RECORD_DEAD;
}

/* ---- nodes */

static inline uint64_t prefix_of(struct bytes key, size_t skip)
{
    if (key.size >= skip + 8) return load_u64_be(key.at + skip);
    uint8_t padded[8] = {0};
    if (key.size > skip) memcpy(padded, key.at + skip, key.size - skip);
    return load_u64_be(padded);
}

static size_t common_size(struct bytes a, struct bytes b)
{
    size_t least = a.size < b.size ? a.size : b.size;
    size_t i = 0;
    while (i + 8 <= least) {
        uint64_t differ = load_u64(a.at + i) ^ load_u64(b.at + i);
        if (differ != 0) return i + (size_t)__builtin_ctzll(differ) / 8;
        i += 8;
    }
    if (i > 0) { /* the last word overlaps the one before */
        uint64_t differ = load_u64(a.at + least - 8) ^ load_u64(b.at + least - 8);
        return differ != 0 ? least - 8 + (size_t)__builtin_ctzll(differ) / 8 : least;
    }
    while (i < least && a.at[i] == b.at[i])
        i++;
    return i;
}

static inline struct node **children_of(struct node *node)
{
    ASSERT(!node->leaf);
    return ((struct inner *)(void *)node)->children;
}

static struct node *node_new(struct memtable *memtable, bool leaf)
{
    record_ref ignored;
    size_t size = leaf ? sizeof(struct node) : round_up(sizeof(struct inner), 64);
    struct node *node = (struct node *)(void *)arena_take(memtable, size, 64, &ignored);
    if (node == NULL) return NULL;
    memset(node, 0, offsetof(struct node, prefixes));
    node->leaf = leaf;
    return node;
}

static inline void node_prefetch(const struct node *node)
{
    const char *at = (const char *)node;
    for (size_t line = 0; line < sizeof(struct node); line += 64)
        prefetch_line(at + line);
}

/* the bytes that all keys of the node share */
static struct bytes node_shared(const struct memtable *memtable, const struct node *node)
{
    if (node->skip <= SHARED_INLINE) return bytes_of(node->shared, node->skip);
    return bytes_of(record_at(memtable, node->refs[0])->key, node->skip);
}

static void node_set_shared(struct node *node, struct bytes key, size_t skip)
{
    node->skip = (uint16_t)skip;
    memcpy(node->shared, key.at, skip < SHARED_INLINE ? skip : SHARED_INLINE);
}

/* How many keys of the node are less than `key` or, with `or_equal`, not greater. */
static inline unsigned node_search(
    const struct memtable *memtable, const struct node *node, struct bytes key, bool or_equal)
{
    unsigned count = node->count;
    if (count == 0) return 0;
    size_t skip = node->skip;
    if (skip > 0) {
        struct bytes shared = node_shared(memtable, node);
        size_t same = common_size(key, shared);
        if (same < skip) return same == key.size || key.at[same] < shared.at[same] ? 0 : count;
    }
    uint64_t prefix = prefix_of(key, skip);
    const uint64_t *base = node->prefixes;
    unsigned left = count;
    while (left > 1) {
        unsigned half = left / 2;
        base = base[half - 1] < prefix ? base + half : base;
        left -= half;
    }
    unsigned low = (unsigned)(base - node->prefixes) + (*base < prefix);
    unsigned high = low;
    while (high < count && node->prefixes[high] == prefix)
        high++;
    while (low < high) {
        unsigned middle = (low + high) / 2;
        int order = bytes_compare(record_key(record_at(memtable, node->refs[middle])), key);
        if (order < 0 || (order == 0 && or_equal)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

/* Makes the node skip fewer bytes. No record is read but one: the bytes that join a prefix are the
 * shared ones. */
static void node_shrink(const struct memtable *memtable, struct node *node, size_t skip)
{
    struct bytes shared = node_shared(memtable, node);
    size_t back = shared.size - skip;
    uint64_t front = prefix_of(shared, skip);
    for (unsigned i = 0; i < node->count; i++)
        node->prefixes[i] = front | (back >= 8 ? 0 : node->prefixes[i] >> (8 * back));
    node->skip = (uint16_t)skip;
}

/* After a split the keys may share more. Worth it only if much is won, as all records are read. */
static void node_regrow(const struct memtable *memtable, struct node *node)
{
    if (node->count == 0) return;
    uint64_t differ = node->prefixes[0] ^ node->prefixes[node->count - 1];
    if (differ != 0 && __builtin_clzll(differ) / 8 < REGROW_LEAST) return;
    for (unsigned i = 0; i < node->count; i++)
        prefetch_line(record_at(memtable, node->refs[i])->key);
    struct bytes first = record_key(record_at(memtable, node->refs[0]));
    struct bytes last = record_key(record_at(memtable, node->refs[node->count - 1]));
    size_t skip = common_size(first, last);
    ASSERT(skip >= node->skip);
    if (skip == node->skip) return;
    node_set_shared(node, first, skip);
    for (unsigned i = 0; i < node->count; i++)
        node->prefixes[i] = prefix_of(record_key(record_at(memtable, node->refs[i])), skip);
}

/* Makes room at `index` and puts the record there. */
static void node_insert(const struct memtable *memtable, struct node *node, unsigned index,
    record_ref ref, struct bytes key)
{
    ASSERT(node->count < FANOUT);
    if (node->count == 0) {
        node_set_shared(node, key, key.size);
    } else {
        size_t common = common_size(node_shared(memtable, node), key);
        if (common < node->skip) node_shrink(memtable, node, common);
    }
    size_t after = node->count - index;
    memmove(node->prefixes + index + 1, node->prefixes + index, after * sizeof *node->prefixes);
    memmove(node->refs + index + 1, node->refs + index, after * sizeof *node->refs);
    node->prefixes[index] = prefix_of(key, node->skip);
    node->refs[index] = ref;
    node->count++;
}

static void node_cut(struct node *node, unsigned from, unsigned to)
{
    ASSERT(from <= to && to <= node->count);
    size_t after = node->count - to;
    memmove(node->prefixes + from, node->prefixes + to, after * sizeof *node->prefixes);
    memmove(node->refs + from, node->refs + to, after * sizeof *node->refs);
    node->count = (uint16_t)(node->count - (to - from));
}

/* ---- trees */

/* Splits the full child at `index`; `parent` has room. Keys that arrive in order leave full nodes
 * behind: at the right edge only the last is moved. */
static bool tree_split(
    struct memtable *memtable, struct node *parent, unsigned index, struct bytes key)
{
    struct node *left = children_of(parent)[index];
    struct node *right = node_new(memtable, left->leaf);
    if (right == NULL) return false;
    ASSERT(left->count == FANOUT);
    unsigned half = FANOUT / 2;
    bool edge = index == parent->count;
    if (edge && node_search(memtable, left, key, true) == FANOUT)
        half = left->leaf ? FANOUT - 1 : FANOUT - 2;

    record_ref separator = left->refs[half];
    unsigned first = left->leaf ? half : half + 1; /* an inner separator moves up */
    right->count = (uint16_t)(FANOUT - first);
    node_set_shared(right, node_shared(memtable, left), left->skip);
    memcpy(right->prefixes, left->prefixes + first, right->count * sizeof *right->prefixes);
    memcpy(right->refs, left->refs + first, right->count * sizeof *right->refs);
    if (left->leaf) {
        right->next = left->next;
        left->next = right;
    } else {
        memcpy(children_of(right), children_of(left) + first,
            (right->count + 1u) * sizeof(struct node *));
    }
    left->count = (uint16_t)half;
    node_regrow(memtable, left);
    node_regrow(memtable, right);

    struct node **children = children_of(parent);
    memmove(children + index + 2, children + index + 1,
        (parent->count - index) * sizeof(struct node *));
    children[index + 1] = right;
    node_insert(memtable, parent, index, separator, record_key(record_at(memtable, separator)));
    return true;
}

/* Adds a record whose key is not in the tree. Full nodes are split on the way down, so that running
 * out of memory at any point leaves a valid tree without the key. */
static enum err tree_insert(
    struct memtable *memtable, struct tree *tree, record_ref ref, struct bytes key)
{
    if (tree->root == NULL) {
        tree->root = node_new(memtable, true);
        if (tree->root == NULL) return ERR_NOMEM;
    }
    if (tree->root->count == FANOUT) {
        struct node *root = node_new(memtable, false);
        if (root == NULL) return ERR_NOMEM;
        children_of(root)[0] = tree->root;
        if (!tree_split(memtable, root, 0, key)) return ERR_NOMEM;
        tree->root = root;
    }
    struct node *node = tree->root;
    while (!node->leaf) {
        unsigned index = node_search(memtable, node, key, true);
        struct node *child = children_of(node)[index];
        node_prefetch(child);
        if (child->count == FANOUT) {
            if (!tree_split(memtable, node, index, key)) return ERR_NOMEM;
            struct record *separator = record_at(memtable, node->refs[index]);
            if (bytes_compare(record_key(separator), key) <= 0)
                child = children_of(node)[index + 1];
        }
        node = child;
    }
    node_insert(memtable, node, node_search(memtable, node, key, false), ref, key);
    return OK;
}

/* The leaf and index of the first key >= `key`; the index may be the leaf's count. */
static struct node *tree_find(
    const struct memtable *memtable, const struct tree *tree, struct bytes key, unsigned *index_out)
{
    struct node *node = tree->root;
    while (!node->leaf) {
        node = children_of(node)[node_search(memtable, node, key, true)];
        node_prefetch(node);
    }
    *index_out = node_search(memtable, node, key, false);
    return node;
}

static void tree_replace(
    struct memtable *memtable, struct tree *tree, record_ref old, record_ref ref, struct bytes key)
{
    unsigned index;
    struct node *leaf = tree_find(memtable, tree, key, &index);
    ASSERT(index < leaf->count && leaf->refs[index] == old);
    leaf->refs[index] = ref;
}

/* ---- deferred order */

/* Sorts records by their range and the 6 bytes after those that all their keys share, and equal ones again. The result
 * only has to be near the order of the keys: it decides how fast they go into the trees. */
static void sort_records(const struct memtable *memtable, struct radix_item *items,
    struct radix_item *scratch, size_t count, unsigned levels)
{
    if (count < SORT_LEAST || levels == 0) return;
    struct bytes shared = record_key(record_at(memtable, items[0].value));
    for (size_t i = 1; i < count; i++)
        shared.size = common_size(shared, record_key(record_at(memtable, items[i].value)));
    for (size_t i = 0; i < count; i++) {
        const struct record *record = record_at(memtable, items[i].value);
        items[i].key =
            (uint64_t)record->range << 48 | prefix_of(record_key(record), shared.size) >> 16;
    }
    radix_sort(items, scratch, count);
    for (size_t begin = 0, end = 0; begin < count; begin = end) {
        while (end < count && items[end].key == items[begin].key)
            end++;
        sort_records(memtable, items + begin, scratch, end - begin, levels - 1);
    }
}

/* Without memory the list stays as it is. */
static void sort_unordered(struct memtable *memtable)
{
    size_t count = memtable->unordered.count;
    struct radix_item *items = count < SORT_LEAST ? NULL : malloc(2 * count * sizeof *items);
    if (items == NULL) return;
    for (size_t i = 0; i < count; i++)
        items[i].value = memtable->unordered.at[i];
    sort_records(memtable, items, items + count, count, SORT_LEVELS);
    for (size_t i = 0; i < count; i++)
        memtable->unordered.at[i] = items[i].value;
    free(items);
}

void memtable_defer_order(struct memtable *memtable)
{
    memtable->defers_order = true;
}

enum err memtable_order(struct memtable *memtable)
{
    enum { AHEAD = 8 };
    if (memtable->unordered.count == 0) return OK;
    sort_unordered(memtable);
    record_ref *refs = memtable->unordered.at;
    size_t done = 0, count = memtable->unordered.count;
    for (; done < count; done++) {
        if (done + AHEAD < count) prefetch_line(record_at(memtable, refs[done + AHEAD])->key);
        struct record *record = record_at(memtable, refs[done]);
        ASSERT((record->state & RECORD_UNORDERED) != 0);
        struct tree *tree = &memtable->trees[record->range];
        if ((record->state & RECORD_DEAD) == 0 &&
            tree_insert(memtable, tree, refs[done], record_key(record)) != OK)
            break;
        record->state &= (uint8_t)~RECORD_UNORDERED;
    }
    memmove(refs, refs + done, (count - done) * sizeof *refs);
    memtable->unordered.count -= done;
    return done == count ? OK : ERR_NOMEM;
}

/* Adds a record whose key is in no leaf to its tree, or to the list for later. */
static enum err order_add(struct memtable *memtable, struct record *record, record_ref ref)
{
    if (!memtable->defers_order)
        return tree_insert(memtable, &memtable->trees[record->range], ref, record_key(record));
    if ((record->state & RECORD_UNORDERED) != 0) return OK;
    if (!ARRAY_ROOM(&memtable->unordered, 1)) return ERR_NOMEM;
    memtable->unordered.at[memtable->unordered.count++] = ref;
    record->state |= RECORD_UNORDERED;
    return OK;
}

/* ---- index */

/* The slot that names the key's record, or NULL. */
static inline uint64_t *index_find(
    const struct memtable *memtable, uint32_t hash, uint16_t range, struct bytes key)
{
    struct key_probe probe = key_index_probe(&memtable->index, hash);
    for (uint64_t *slot; (slot = key_probe_next(&probe)) != NULL;) {
        const struct record *record = record_at(memtable, (record_ref)*slot);
        if (record->range == range && bytes_equal(record_key(record), key)) return slot;
    }
    return NULL;
}

/* ---- interface */

struct memtable *memtable_new(uint32_t ranges, uint64_t hash_seed)
{
    ASSERT(ranges >= 1 && ranges <= UINT16_MAX + 1u);
    size_t size = sizeof(struct memtable) + ranges * sizeof(struct tree);
    struct memtable *memtable = calloc(1, size);
    if (memtable == NULL) return NULL;
    memtable->seed = hash_seed;
    memtable->ranges = ranges;
    memtable->bytes = size;
    tally_init(&memtable->keys, ranges);
    return memtable;
}

static size_t bitmap_size(const struct memtable *memtable)
{
    return (memtable->ranges + 63) / 64 * sizeof(uint64_t);
}

static void drop_all(struct memtable *memtable, size_t keep)
{
    while (memtable->bigs != NULL)
        big_free(memtable, memtable->bigs);
    key_index_clear(&memtable->index);
    arena_reset(memtable, keep);
    tally_deinit(&memtable->keys);
    free(memtable->unsettled.at);
    memset(&memtable->unsettled, 0, sizeof memtable->unsettled);
    memtable->unordered.count = 0;
    memset(memtable->trees, 0, memtable->ranges * sizeof *memtable->trees);
    memtable->count = 0;
    memtable->bytes = sizeof *memtable + memtable->ranges * sizeof *memtable->trees +
        memtable->cleared.capacity * sizeof *memtable->cleared.at +
        memtable->cleared.count * bitmap_size(memtable);
}

static void cleared_reset(struct memtable *memtable)
{
    for (size_t i = 0; i < memtable->cleared.count; i++)
        free(memtable->cleared.at[i].ranges);
    memtable->cleared.count = 0;
}

void memtable_reset(struct memtable *memtable, size_t keep)
{
    cleared_reset(memtable);
    drop_all(memtable, keep);
}

void memtable_free(struct memtable *memtable)
{
    if (memtable == NULL) return;
    cleared_reset(memtable);
    drop_all(memtable, 0);
    free(memtable->chunks.at);
    free(memtable->cleared.at);
    free(memtable->unordered.at);
    free(memtable);
}

static void record_fill(struct record *record, const struct value *value, bool tombstone)
{
    record->version = value->version;
    record->expires_ms = value->expires_ms;
    record->flags = value->flags;
    record->value_size = (uint32_t)value->bytes.size;
    progress_copy(record_value(record), value->bytes.at, value->bytes.size);
    record->state = (uint8_t)((record->state & (RECORD_BIG | RECORD_UNORDERED)) |
        (tombstone ? RECORD_TOMBSTONE : 0) | (value->is_compressed ? RECORD_COMPRESSED : 0));
}

/* In place if it fits; but a large place is not kept for something small. */
static bool record_fits(const struct record *record, size_t size)
{
    if ((record->state & RECORD_BIG) != 0) return size >= BIG && size <= record->capacity;
    return size <= record->capacity;
}

static uint16_t bucket_of(struct bytes key)
{
    return key.size < 2 ? 0 : load_u16_be(key.at);
}

/* Where the key's bucket is counted, with room for one more that is not settled; NULL: no memory. */
static int64_t *counted_at(struct memtable *memtable, uint16_t range, struct bytes key)
{
    if (memtable->unsettled.count == memtable->unsettled.capacity) {
        if (!ARRAY_ROOM(&memtable->unsettled, UNSETTLED_LEAST)) return NULL;
        size_t added = memtable->unsettled.capacity - memtable->unsettled.count;
        memtable->bytes += added * sizeof *memtable->unsettled.at;
    }
    size_t before = memtable->keys.bytes;
    int64_t *keys = tally_bucket(&memtable->keys, bucket_of(key));
    memtable->bytes += memtable->keys.bytes - before;
    return keys == NULL ? NULL : keys + range;
}

static void count_entry(struct memtable *memtable, struct tree *tree)
{
    tree->count++;
    memtable->count++;
}

/* The record is a new entry, or has taken the place of one. */
static void note_below(
    struct memtable *memtable, struct record *record, record_ref ref, enum below below)
{
    record->below = (uint8_t)below;
    if (below == BELOW_UNKNOWN) memtable->unsettled.at[memtable->unsettled.count++] = ref;
}

static enum err put(struct memtable *memtable, uint16_t range, struct bytes key,
    const struct value *value, bool tombstone)
{
    ASSERT(range < memtable->ranges);
    ASSERT(key.size <= UINT16_MAX);
    if (memtable->unordered.count == UNORDERED_MAX) TRY(memtable_order(memtable));
    struct tree *tree = &memtable->trees[range];
    size_t size = value->bytes.size;
    uint32_t hash = key_index_hash(memtable->seed, range, key);
    uint64_t *slot = index_find(memtable, hash, range, key);
    int64_t *keys = counted_at(memtable, range, key);
    if (keys == NULL) return ERR_NOMEM;
    enum below fresh = memtable_cleared(memtable, range, bucket_of(key)) ? BELOW_NO : BELOW_UNKNOWN;
    if (slot == NULL) {
        record_ref ref;
        if (!key_index_reserve(&memtable->index, hash, 1)) return ERR_NOMEM;
        struct record *record = record_new(memtable, range, key, size, &ref);
        if (record == NULL) return ERR_NOMEM;
        record_fill(record, value, tombstone);
        enum err err = order_add(memtable, record, ref);
        if (err != OK) {
            record_drop(memtable, record);
            return err;
        }
        count_entry(memtable, tree);
        key_index_add(&memtable->index, hash, ref);
        note_below(memtable, record, ref, fresh);
        *keys += tombstone ? 0 : 1;
        return OK;
    }

    record_ref old_ref = (record_ref)*slot;
    struct record *old = record_at(memtable, old_ref);
    bool dead = (old->state & RECORD_DEAD) != 0;
    int more = (tombstone ? 0 : 1) - ((old->state & (RECORD_TOMBSTONE | RECORD_DEAD)) == 0 ? 1 : 0);
    if (record_fits(old, size)) {
        if (dead) {
            TRY(order_add(memtable, old, old_ref));
            count_entry(memtable, tree);
            note_below(memtable, old, old_ref, fresh);
        }
        record_fill(old, value, tombstone);
        *keys += more;
        return OK;
    }
    /* a value that grows once tends to grow again: some room, as long as it is small */
    record_ref ref;
    size_t extra = size < GROWTH_LEAST ? size : GROWTH_LEAST;
    if (extra < size / 4) extra = size / 4;
    size_t room = size < BIG / 2 ? size + extra : size;
    struct record *record = record_new(memtable, range, key, room, &ref);
    if (record == NULL) return ERR_NOMEM;
    record_fill(record, value, tombstone);
    if (dead || (old->state & RECORD_UNORDERED) != 0) {
        enum err err = order_add(memtable, record, ref);
        if (err != OK) {
            record_drop(memtable, record);
            return err;
        }
        if (dead) count_entry(memtable, tree);
    } else {
        tree_replace(memtable, tree, old_ref, ref, key);
    }
    note_below(memtable, record, ref, dead ? fresh : (enum below)old->below);
    *keys += more;
    record_drop(memtable, old);
    key_slot_set(slot, ref);
    return OK;
}

enum err memtable_put(
    struct memtable *memtable, uint16_t range, struct bytes key, const struct value *value)
{
    return put(memtable, range, key, value, false);
}

enum err memtable_delete(
    struct memtable *memtable, uint16_t range, struct bytes key, uint64_t version)
{
    struct value value = {.version = version};
    return put(memtable, range, key, &value, true);
}

void memtable_forget(struct memtable *memtable, uint16_t range, struct bytes key)
{
    struct tree *tree = &memtable->trees[range];
    uint64_t *slot = index_find(memtable, key_index_hash(memtable->seed, range, key), range, key);
    ASSERT(slot != NULL);
    struct record *record = record_at(memtable, (record_ref)*slot);
    ASSERT((record->state & (RECORD_TOMBSTONE | RECORD_DEAD)) == 0);
    if (record->below != BELOW_YES) tally_find(&memtable->keys, bucket_of(key))[range]--;
    record_drop(memtable, record);
    if ((record->state & RECORD_UNORDERED) == 0) {
        unsigned index;
        struct node *leaf = tree_find(memtable, tree, key, &index);
        ASSERT(index < leaf->count && leaf->refs[index] == (record_ref)*slot);
        node_cut(leaf, index, index + 1);
    }
    tree->count--;
    memtable->count--;
}

static size_t cleared_find(const struct memtable *memtable, uint16_t bucket)
{
    return ARRAY_LOWER_BOUND(
        memtable->cleared.at, memtable->cleared.count, struct cleared, bucket, bucket);
}

static enum err cleared_add(struct memtable *memtable, uint16_t range, uint16_t bucket)
{
    size_t place = cleared_find(memtable, bucket);
    if (place == memtable->cleared.count || memtable->cleared.at[place].bucket != bucket) {
        if (memtable->cleared.count == memtable->cleared.capacity) {
            if (!ARRAY_ROOM(&memtable->cleared, CLEARED_LEAST)) return ERR_NOMEM;
            size_t added = memtable->cleared.capacity - memtable->cleared.count;
            memtable->bytes += added * sizeof *memtable->cleared.at;
        }
        uint64_t *ranges = calloc(1, bitmap_size(memtable));
        if (ranges == NULL) return ERR_NOMEM;
        memmove(memtable->cleared.at + place + 1, memtable->cleared.at + place,
            (memtable->cleared.count - place) * sizeof *memtable->cleared.at);
        memtable->cleared.at[place] = (struct cleared){.bucket = bucket, .ranges = ranges};
        memtable->cleared.count++;
        memtable->bytes += bitmap_size(memtable);
    }
    memtable->cleared.at[place].ranges[range / 64] |= UINT64_C(1) << range % 64;
    return OK;
}

static void tree_clear(struct memtable *memtable, struct tree *tree, struct bytes bucket)
{
    if (tree->count == 0) return;
    unsigned from;
    struct node *leaf = tree_find(memtable, tree, bucket, &from);
    for (; leaf != NULL; leaf = leaf->next, from = 0) {
        unsigned to = from;
        for (unsigned ahead = from; ahead < leaf->count; ahead++)
            prefetch_line(record_at(memtable, leaf->refs[ahead]));
        while (to < leaf->count) {
            struct record *record = record_at(memtable, leaf->refs[to]);
            if (!bytes_have_prefix(record_key(record), bucket)) break;
            record_drop(memtable, record);
            to++;
        }
        bool more = to == leaf->count;
        node_cut(leaf, from, to);
        tree->count -= to - from;
        memtable->count -= to - from;
        if (!more) return;
    }
}

enum err memtable_clear_bucket(struct memtable *memtable, uint16_t range, uint16_t bucket)
{
    ASSERT(range < memtable->ranges);
    TRY(memtable_order(memtable));
    TRY(cleared_add(memtable, range, bucket));
    uint8_t prefix[2];
    store_u16_be(prefix, bucket);
    uint64_t before = memtable->count;
    tree_clear(memtable, &memtable->trees[range], bytes_of(prefix, sizeof prefix));
    if (tally_get(&memtable->keys, range, bucket) != 0)
        tally_bucket(&memtable->keys, bucket)[range] = 0;
    /* nothing is left: start over instead of keeping it all as garbage */
    if (before > 0 && memtable->count == 0) drop_all(memtable, CHUNK);
    return OK;
}

bool memtable_cleared(const struct memtable *memtable, uint16_t range, uint16_t bucket)
{
    if (memtable->cleared.count == 0) return false;
    size_t place = cleared_find(memtable, bucket);
    if (place == memtable->cleared.count) return false;
    const struct cleared *cleared = &memtable->cleared.at[place];
    if (cleared->bucket != bucket) return false;
    return (cleared->ranges[range / 64] >> range % 64 & 1) != 0;
}

bool memtable_range_cleared(const struct memtable *memtable, uint16_t range)
{
    for (size_t i = 0; i < memtable->cleared.count; i++) {
        if ((memtable->cleared.at[i].ranges[range / 64] >> range % 64 & 1) != 0) return true;
    }
    return false;
}

void memtable_each_cleared(const struct memtable *memtable,
    void (*each)(void *ctx, uint16_t range, uint16_t bucket), void *ctx)
{
    for (size_t i = 0; i < memtable->cleared.count; i++) {
        for (uint32_t range = 0; range < memtable->ranges; range++) {
            if ((memtable->cleared.at[i].ranges[range / 64] >> range % 64 & 1) != 0)
                each(ctx, (uint16_t)range, memtable->cleared.at[i].bucket);
        }
    }
}

static inline struct value record_as_value(const struct record *record)
{
    return (struct value){
        .bytes = bytes_of(record_value((struct record *)record), record->value_size),
        .expires_ms = record->expires_ms,
        .version = record->version,
        .flags = record->flags,
        .is_compressed = (record->state & RECORD_COMPRESSED) != 0,
    };
}

enum memtable_found memtable_get(
    const struct memtable *memtable, uint16_t range, struct bytes key, struct value *value_out)
{
    ASSERT(range < memtable->ranges);
    uint64_t *slot = memtable->count == 0
        ? NULL
        : index_find(memtable, key_index_hash(memtable->seed, range, key), range, key);
    if (slot != NULL) {
        struct record *record = record_at(memtable, (record_ref)*slot);
        if ((record->state & (RECORD_TOMBSTONE | RECORD_DEAD)) == 0) {
            *value_out = record_as_value(record);
            return MEMTABLE_VALUE;
        }
        if ((record->state & RECORD_DEAD) == 0) return MEMTABLE_GONE;
    }
    if (memtable->cleared.count > 0 && key.size >= 2 &&
        memtable_cleared(memtable, range, load_u16_be(key.at)))
        return MEMTABLE_GONE;
    return MEMTABLE_MISS;
}

void memtable_prefetch_slot(const struct memtable *memtable, uint32_t hash)
{
    key_index_prefetch(&memtable->index, hash);
}

bool memtable_prefetch(const struct memtable *memtable, uint32_t hash)
{
    struct key_probe probe = key_index_probe(&memtable->index, hash);
    const uint64_t *slot = key_probe_next(&probe);
    if (slot == NULL) return false;
    /* among small records, such as counters, further lines would only push others out of the CPU's caches */
    bool small = memtable->bytes < memtable->count * (PREFETCH_ROW / 2);
    prefetch_bytes(record_at(memtable, (record_ref)*slot), small ? CACHE_LINE : PREFETCH_ROW);
    return true;
}

size_t memtable_bytes(const struct memtable *memtable)
{
    return memtable->bytes + key_index_bytes(&memtable->index);
}

size_t memtable_footprint(const struct memtable *memtable)
{
    size_t kept = (memtable->chunks.count - memtable->chunk_count) * (size_t)CHUNK;
    return memtable_bytes(memtable) + kept;
}

uint64_t memtable_count(const struct memtable *memtable)
{
    return memtable->count;
}

uint64_t memtable_range_count(const struct memtable *memtable, uint16_t range)
{
    ASSERT(range < memtable->ranges);
    return memtable->trees[range].count;
}

/* ---- walking */

/* Moves a cursor that stands behind the last entry of its leaf to the next entry there is. */
static void cursor_settle(struct memtable_cursor *cursor)
{
    const struct node *leaf = cursor->leaf;
    while (leaf != NULL && cursor->index >= leaf->count) {
        leaf = leaf->next;
        cursor->index = 0;
    }
    cursor->leaf = leaf;
}

void memtable_seek(const struct memtable *memtable, uint16_t range, struct bytes from,
    struct memtable_cursor *cursor)
{
    ASSERT(range < memtable->ranges && memtable->unordered.count == 0);
    *cursor = (struct memtable_cursor){.memtable = memtable, .range = range};
    const struct tree *tree = &memtable->trees[range];
    if (tree->root == NULL) return;
    unsigned index;
    cursor->leaf = tree_find(memtable, tree, from, &index);
    cursor->index = index;
    cursor_settle(cursor);
}

bool memtable_cursor_get(const struct memtable_cursor *cursor, struct memtable_entry *entry_out)
{
    const struct node *leaf = cursor->leaf;
    if (leaf == NULL) return false;
    const struct record *record = record_at(cursor->memtable, leaf->refs[cursor->index]);
    *entry_out = (struct memtable_entry){
        .record = record,
        .range = cursor->range,
        .key = record_key(record),
        .value = record_as_value(record),
        .tombstone = (record->state & RECORD_TOMBSTONE) != 0,
    };
    return true;
}

void memtable_cursor_next(struct memtable_cursor *cursor)
{
    enum { AHEAD = 16 };
    const struct node *leaf = cursor->leaf;
    if (leaf == NULL) return;
    /* records lie in the order of their arrival: every one is a cache miss if not asked for early */
    unsigned ahead = cursor->index + AHEAD;
    if (ahead < leaf->count) {
        prefetch_line(record_at(cursor->memtable, leaf->refs[ahead]));
    } else if (leaf->next != NULL && ahead - leaf->count < leaf->next->count) {
        prefetch_line(record_at(cursor->memtable, leaf->next->refs[ahead - leaf->count]));
    }
    cursor->index++;
    if (cursor->index >= leaf->count) {
        cursor_settle(cursor);
        leaf = cursor->leaf;
        if (leaf != NULL && leaf->next != NULL) {
            prefetch_line(leaf->next);
            for (unsigned i = 0; i < AHEAD; i += 16)
                prefetch_line(leaf->next->refs + i);
        }
    }
}

struct bytes memtable_random_key(const struct memtable *memtable, uint16_t range, struct bytes low,
    struct bytes high, struct prng *prng)
{
    ASSERT(memtable->unordered.count == 0);
    for (struct random_descent way = {.prng = prng}; random_descent_begin(&way);) {
        unsigned index;
        for (struct node *node = memtable->trees[range].root; node != NULL &&
            random_descent_pick(&way, FANOUT + 1, node_search(memtable, node, low, !node->leaf),
                node_search(memtable, node, high, false) + !node->leaf, &index);
            node = children_of(node)[index]) {
            if (!node->leaf) continue;
            const struct record *record = record_at(memtable, node->refs[index]);
            bool is_new = __atomic_load_n(&record->below, __ATOMIC_SEQ_CST) != BELOW_YES;
            if (is_new && (record->state & RECORD_TOMBSTONE) == 0) return record_key(record);
            break;
        }
    }
    return bytes_of(NULL, 0);
}

/* ---- counting */

const struct tally *memtable_keys(const struct memtable *memtable)
{
    return &memtable->keys;
}

size_t memtable_backlog(const struct memtable *memtable)
{
    return memtable->unsettled.count;
}

bool memtable_backlog_at(
    const struct memtable *memtable, size_t index, struct memtable_entry *entry_out)
{
    ASSERT(index < memtable->unsettled.count);
    const struct record *record =
        record_at(memtable, memtable->unsettled.at[memtable->unsettled.count - 1 - index]);
    *entry_out = (struct memtable_entry){
        .record = record, .range = record->range, .key = record_key(record)};
    return (record->state & RECORD_DEAD) == 0 &&
        __atomic_load_n(&record->below, __ATOMIC_SEQ_CST) == BELOW_UNKNOWN;
}

bool memtable_unsettled(struct memtable *memtable, struct memtable_entry *entry_out)
{
    for (; memtable->unsettled.count > 0; memtable->unsettled.count--) {
        if (memtable_backlog_at(memtable, 0, entry_out)) return true;
    }
    return false;
}

void memtable_settle(
    const struct memtable *memtable, const struct memtable_entry *entry, bool is_below)
{
    struct record *record = (struct record *)entry->record;
    uint8_t unknown = BELOW_UNKNOWN, known = is_below ? BELOW_YES : BELOW_NO;
    bool first = __atomic_compare_exchange_n(
        &record->below, &unknown, known, false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST);
    if (!first || !is_below) return;
    int64_t *keys = &tally_find(&memtable->keys, bucket_of(entry->key))[entry->range];
    __atomic_fetch_sub(keys, 1, __ATOMIC_RELAXED);
}
