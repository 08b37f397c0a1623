#define _GNU_SOURCE
#include "storage/memtable/memtable.h"

#include <stdlib.h>
#include <sys/mman.h>

#include "base/check.h"
#include "base/prefetch.h"
#include "base/progress.h"
#include "storage/memtable/memtable_internal.h"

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
    struct record *record = (struct record *)(void *)memtable_take(memtable, size, 8, ref_out);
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
    memtable_reset_arena(memtable, keep);
    tally_deinit(&memtable->keys);
    free(memtable->unsettled.at);
    memset(&memtable->unsettled, 0, sizeof memtable->unsettled);
    memtable->unordered.count = 0;
    memset(memtable->trees, 0, memtable->ranges * sizeof *memtable->trees);
    memtable->count = memtable->renewed_bytes = 0;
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
    bool renews = value_lacks_bytes(value);
    if (!renews) progress_copy(record_value(record), value->bytes.at, value->bytes.size);
    record->state = (uint8_t)((record->state & (RECORD_BIG | RECORD_UNORDERED)) |
        (renews ? RECORD_RENEWAL : 0) | (tombstone ? RECORD_TOMBSTONE : 0));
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
    if (value_lacks_bytes(value)) {
        struct record *record = slot != NULL ? record_at(memtable, (record_ref)*slot) : NULL;
        if (record != NULL && (record->state & RECORD_DEAD) == 0) {
            ASSERT((record->state & RECORD_TOMBSTONE) == 0);
            record->version = value->version;
            record->expires_ms = value->expires_ms;
            return OK;
        }
        memtable->renewed_bytes += size;
        size = 0;
    }
    int64_t *keys = counted_at(memtable, range, key);
    if (keys == NULL) return ERR_NOMEM;
    enum below fresh = memtable_cleared(memtable, range, bucket_of(key)) ? BELOW_NO : BELOW_UNKNOWN;
    if (slot == NULL) {
        record_ref ref;
        if (!key_index_reserve(&memtable->index, hash, 1)) return ERR_NOMEM;
        struct record *record = record_new(memtable, range, key, size, &ref);
        if (record == NULL) return ERR_NOMEM;
        record_fill(record, value, tombstone);
        enum err err = memtable_add_to_order(memtable, record, ref);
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
            TRY(memtable_add_to_order(memtable, old, old_ref));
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
        enum err err = memtable_add_to_order(memtable, record, ref);
        if (err != OK) {
            record_drop(memtable, record);
            return err;
        }
        if (dead) count_entry(memtable, tree);
    } else {
        memtable_replace_in_leaf(memtable, tree, old_ref, ref, key);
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
        struct node *leaf = memtable_find_leaf(memtable, tree, key, &index);
        ASSERT(index < leaf->count && leaf->refs[index] == (record_ref)*slot);
        memtable_cut_leaf(leaf, index, index + 1);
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
    struct node *leaf = memtable_find_leaf(memtable, tree, bucket, &from);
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
        memtable_cut_leaf(leaf, from, to);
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
    bool renews = (record->state & RECORD_RENEWAL) != 0;
    return (struct value){
        .bytes =
            bytes_of(renews ? NULL : record_value((struct record *)record), record->value_size),
        .expires_ms = record->expires_ms,
        .version = record->version,
        .flags = record->flags,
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

bool memtable_has_renewals(const struct memtable *memtable)
{
    return memtable->renewed_bytes > 0;
}

size_t memtable_bytes(const struct memtable *memtable)
{
    return memtable->bytes + key_index_bytes(&memtable->index) + memtable->renewed_bytes;
}

size_t memtable_footprint(const struct memtable *memtable)
{
    size_t kept = (memtable->chunks.count - memtable->chunk_count) * (size_t)CHUNK;
    return memtable_bytes(memtable) - memtable->renewed_bytes + kept;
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
    cursor->leaf = memtable_find_leaf(memtable, tree, from, &index);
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

bool memtable_is_settled(const struct memtable_entry *entry)
{
    const struct record *record = entry->record;
    return __atomic_load_n(&record->below, __ATOMIC_SEQ_CST) != BELOW_UNKNOWN;
}

bool memtable_settle(
    const struct memtable *memtable, const struct memtable_entry *entry, bool is_below)
{
    struct record *record = (struct record *)entry->record;
    uint8_t unknown = BELOW_UNKNOWN, known = is_below ? BELOW_YES : BELOW_NO;
    bool first = __atomic_compare_exchange_n(
        &record->below, &unknown, known, false, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST);
    if (!first || !is_below) return unknown == BELOW_YES;
    int64_t *keys = &tally_find(&memtable->keys, bucket_of(entry->key))[entry->range];
    __atomic_fetch_sub(keys, 1, __ATOMIC_RELAXED);
    return true;
}
