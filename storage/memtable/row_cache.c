#include "storage/memtable/row_cache.h"

#include <stdlib.h>
#include <sys/mman.h>

#include "base/check.h"
#include "base/prefetch.h"
#include "base/tentative_read.h"
#include "storage/memtable/huge_pages.h"

/* Rows are appended to a log of chunks, and the index refers to a row by its position in that log. Eviction drops the
 * first chunk and touches no slot: a slot that points before the tail is dead, and goes when its segment is rebuilt. */

enum {
    UNIT = 8, /* of positions in the index */
    CHUNK_BITS_LEAST = 12,
    CHUNK_BITS_MOST = 21, /* one huge page */
    CHUNKS_LEAST = 256, /* in the whole budget, so that a small share of it has several */
    CHUNKS_SMALL = 16, /* a cache may grow to so many even if most of its rows are dropped */
    COMPARE_PUTS = 4096, /* between two comparisons with the page cache */
    DROPPED = 1, /* a position before every tail */
};
/* Changes the hash of a row that is only a header, so that no read of the value finds it. Both searches begin at the
 * same slot. The row's value is the u32 size of the real one. */
enum { HEADER_BIT = KEY_SEGMENT_SLOTS };
/* Positions have 32 bits. When the head gets here, the cache starts empty again. */
#define POSITION_END ((uint64_t)UINT32_MAX * UNIT)

struct row {
    uint64_t version;
    int64_t expires_ms;
    uint16_t value_size;
    uint16_t key_size;
    uint16_t range;
    uint8_t flags;
    uint8_t key[]; /* and then the value */
};

static size_t row_size(size_t key_size, size_t value_size)
{
    return round_up(offsetof(struct row, key) + key_size + value_size, UNIT);
}

static size_t chunk_size(const struct row_cache *cache)
{
    return (size_t)1 << cache->chunk_bits;
}

/* Returns the position behind the last chunk. */
static uint64_t chunks_end(const struct row_cache *cache)
{
    return cache->tail + (cache->chunks.count << cache->chunk_bits);
}

static struct row_chunk *chunk_at(const struct row_cache *cache, uint64_t position)
{
    return RING_AT(&cache->chunks, (position - cache->tail) >> cache->chunk_bits);
}

static uint64_t position_of(uint64_t slot)
{
    return (uint64_t)(uint32_t)slot * UNIT;
}

static struct row *row_at(const struct row_cache *cache, uint64_t position)
{
    uint8_t *chunk = chunk_at(cache, position)->at;
    return (struct row *)(void *)(chunk + (position & (chunk_size(cache) - 1)));
}

/* Returns the next row that the search finds, or NULL. */
static struct row *next_row(const struct row_cache *cache, struct key_probe *probe)
{
    for (const uint64_t *slot; (slot = key_probe_next(probe)) != NULL;) {
        uint64_t position = position_of(*slot);
        if (position >= cache->tail) return row_at(cache, position);
    }
    return NULL;
}

static void set_spare(struct row_cache *cache, uint8_t *chunk)
{
    if (cache->spare != NULL) munmap(cache->spare, chunk_size(cache));
    cache->spare = chunk;
}

static void evict_chunk(struct row_cache *cache)
{
    ASSERT(cache->chunks.count > 0);
    const struct row_chunk *chunk = RING_FIRST(&cache->chunks);
    ASSERT(chunk->dropped_bytes <= cache->dropped_bytes);
    cache->dropped_bytes -= chunk->dropped_bytes;
    set_spare(cache, chunk->at);
    RING_DROP(&cache->chunks);
    cache->tail += chunk_size(cache);
}

/* Begins a new chunk at `position`, the end of the last one. */
static bool add_chunk(struct row_cache *cache, uint64_t position)
{
    size_t size = chunk_size(cache);
    ASSERT(position == chunks_end(cache) && cache->head <= position);
    if (row_cache_is_full(cache) || position + size > POSITION_END || !RING_ROOM(&cache->chunks, 1))
        return false;
    uint8_t *chunk = cache->spare;
    if (chunk == NULL) chunk = huge_pages_map(size, row_cache_bytes(cache));
    if (chunk == NULL) return false;
    cache->spare = NULL;
    *RING_ADD(&cache->chunks) = (struct row_chunk){.at = chunk};
    cache->head = position;
    return true;
}

void row_cache_init(struct row_cache *cache, size_t memory)
{
    *cache = (struct row_cache){.chunk_bits = CHUNK_BITS_MOST, .useful_bytes = SIZE_MAX};
    while (cache->chunk_bits > CHUNK_BITS_LEAST && chunk_size(cache) * CHUNKS_LEAST > memory)
        cache->chunk_bits--;
    cache->tail = cache->head = chunk_size(cache);
}

void row_cache_clear(struct row_cache *cache)
{
    while (cache->chunks.count > 0)
        evict_chunk(cache);
    set_spare(cache, NULL);
    free(cache->chunks.at);
    memset(&cache->chunks, 0, sizeof cache->chunks);
    key_index_clear(&cache->index);
    cache->has_headers = false;
    cache->tail = cache->head = chunk_size(cache);
}

/* Clients that overwrite what they read would fill the cache with dropped rows, at the expense of the page cache. */
static bool is_mostly_dropped(const struct row_cache *cache)
{
    return cache->chunks.count > CHUNKS_SMALL &&
        cache->dropped_bytes > (cache->head - cache->tail) / 4 * 3;
}

void row_cache_fit(struct row_cache *cache, size_t limit)
{
    cache->limit = limit;
    while (cache->chunks.count > 1 && row_cache_is_full(cache))
        evict_chunk(cache);
    /* the next chunk reuses the oldest one */
    if (cache->spare == NULL && is_mostly_dropped(cache)) evict_chunk(cache);
    if (row_cache_is_full(cache) || cache->head + 2 * chunk_size(cache) > POSITION_END)
        row_cache_clear(cache);
    ASSERT(cache->tail > (uint64_t)DROPPED * UNIT && cache->tail <= cache->head);
    ASSERT_IF(cache->chunks.count > 0, row_cache_bytes(cache) <= limit);
}

/* A byte of the page cache answers at least 1 / paged_size of the reads that miss this cache. Each such read adds a
 * row, which its command then finds. Only the other hits have saved a read. */
size_t row_cache_useful_bytes(struct row_cache *cache, uint64_t paged_size)
{
    if (paged_size != 0 && cache->puts < COMPARE_PUTS) return cache->useful_bytes;
    size_t bytes = row_cache_bytes(cache);
    double saved = (double)cache->hits - (double)cache->puts;
    bool pays = paged_size == 0 || saved * (double)paged_size > (double)cache->puts * (double)bytes;
    cache->useful_bytes = pays ? SIZE_MAX : bytes - bytes / 8;
    cache->hits = cache->puts = 0;
    return cache->useful_bytes;
}

size_t row_cache_bytes(const struct row_cache *cache)
{
    return key_index_bytes(&cache->index) + (cache->chunks.count << cache->chunk_bits);
}

bool row_cache_is_full(const struct row_cache *cache)
{
    return row_cache_bytes(cache) + chunk_size(cache) > cache->limit;
}

static inline bool is_row_of(const struct row *row, uint16_t range, struct bytes key)
{
    return row->range == range && bytes_equal(bytes_of(row->key, row->key_size), key);
}

bool row_cache_get(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    struct value *value_out)
{
    struct key_probe probe = key_index_probe(&cache->index, hash);
    for (const struct row *row; (row = next_row(cache, &probe)) != NULL;) {
        if (!is_row_of(row, range, key)) continue;
        *value_out = (struct value){.bytes = bytes_of(row->key + row->key_size, row->value_size),
            .expires_ms = row->expires_ms,
            .version = row->version,
            .flags = row->flags};
        /* hits matter only on a cold store, which has no phases */
        if (!in_read_phase()) cache->hits++;
        return true;
    }
    return false;
}

static bool fits(const struct row_cache *cache, struct bytes key, const struct value *value)
{
    size_t size = row_size(key.size, value->bytes.size);
    size_t most = value->was_compressed ? UINT16_MAX : ROW_CACHE_ROW_MAX;
    return size <= most && size <= chunk_size(cache);
}

void row_cache_put(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    const struct value *value)
{
    size_t size = row_size(key.size, value->bytes.size);
    uint64_t end = chunks_end(cache);
    ASSERT(!in_read_phase());
    if (!fits(cache, key, value)) return;
    if (cache->head + size > end && !add_chunk(cache, end)) return;
    if (!key_index_reserve(&cache->index, hash, (uint32_t)(cache->tail / UNIT))) return;
    /* the row lies within the last chunk, and its position fits into a slot */
    ASSERT(cache->head + size <= chunks_end(cache) &&
        chunks_end(cache) - cache->head <= chunk_size(cache));
    ASSERT(cache->head % UNIT == 0 && cache->head < POSITION_END);
    struct row *row = row_at(cache, cache->head);
    *row = (struct row){.version = value->version,
        .expires_ms = value->expires_ms,
        .value_size = (uint16_t)value->bytes.size,
        .key_size = (uint16_t)key.size,
        .range = range,
        .flags = value->flags};
    memcpy(row->key, key.at, key.size);
    if (value->bytes.size > 0) memcpy(row->key + key.size, value->bytes.at, value->bytes.size);
    key_index_add(&cache->index, hash, (uint32_t)(cache->head / UNIT));
    cache->head += size;
    cache->puts++;
}

bool row_cache_get_header(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    struct value *value_out)
{
    if (row_cache_get(cache, hash, range, key, value_out)) return true;
    if (!row_cache_get(cache, hash ^ HEADER_BIT, range, key, value_out)) return false;
    ASSERT(value_out->bytes.size == sizeof(uint32_t) && !value_needs_bytes(value_out->flags));
    value_out->bytes = bytes_of(NULL, load_u32(value_out->bytes.at));
    return true;
}

void row_cache_put_header(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    const struct value *value)
{
    uint8_t size[sizeof(uint32_t)];
    struct value row = *value;
    if (!value_needs_bytes(value->flags) && (value->bytes.at == NULL || !fits(cache, key, value))) {
        store_u32(size, (uint32_t)value->bytes.size);
        row.bytes = bytes_of(size, sizeof size);
        hash ^= HEADER_BIT;
        cache->has_headers = true;
    }
    row_cache_put(cache, hash, range, key, &row);
}

void row_cache_renew(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    const struct value *renewal)
{
    for (uint32_t is_header = 0; is_header <= cache->has_headers; is_header++) {
        struct key_probe probe = key_index_probe(&cache->index, hash ^ is_header * HEADER_BIT);
        for (struct row *row; (row = next_row(cache, &probe)) != NULL;) {
            if (!is_row_of(row, range, key)) continue;
            row->version = renewal->version;
            row->expires_ms = renewal->expires_ms;
        }
    }
}

static void drop_rows(struct row_cache *cache, uint32_t hash)
{
    struct key_probe probe = key_index_probe(&cache->index, hash);
    for (uint64_t *slot; (slot = key_probe_next(&probe)) != NULL;) {
        uint64_t position = position_of(*slot);
        if (position < cache->tail) continue;
        const struct row *row = row_at(cache, position);
        size_t size = row_size(row->key_size, row->value_size);
        chunk_at(cache, position)->dropped_bytes += size;
        cache->dropped_bytes += size;
        key_slot_set(slot, DROPPED);
    }
}

void row_cache_drop(struct row_cache *cache, uint32_t hash)
{
    drop_rows(cache, hash);
    if (cache->has_headers) drop_rows(cache, hash ^ HEADER_BIT);
}

bool row_cache_prefetch(const struct row_cache *cache, uint32_t hash)
{
    struct key_probe probe = key_index_probe(&cache->index, hash);
    const struct row *row = next_row(cache, &probe);
    if (row != NULL) prefetch_bytes(row, PREFETCH_ROW);
    return row != NULL;
}

bool row_cache_prefetch_header(const struct row_cache *cache, uint32_t hash)
{
    return row_cache_prefetch(cache, hash) || row_cache_prefetch(cache, hash ^ HEADER_BIT);
}
