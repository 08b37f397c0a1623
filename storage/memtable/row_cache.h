#ifndef STORAGE_MEMTABLE_ROW_CACHE_H
#define STORAGE_MEMTABLE_ROW_CACHE_H

#include "base/ring.h"
#include "storage/memtable/key_index.h"
#include "storage/memtable/memtable.h"

/* Copies of values that were read from the storage back end and have passed their checksum. The cache takes the memory
 * that the memtables leave, and evicts its oldest rows first (docs/decisions/0081-prefetch-and-the-row-cache.md).
 *
 * The owner keeps it from getting stale: it adds a row only if no memtable has the key's bytes, and drops or renews the
 * row when it applies an effect on the key. Every `hash` is key_index_hash() of range and key, with one seed. */

/* The checksum of a larger value costs more than the search, and the page cache has its bytes anyway. That does
 * not hold for a compressed value, which is cached up to 64 KiB. */
enum { ROW_CACHE_ROW_MAX = 8 << 10 };

struct row_chunk {
    uint8_t *at;
    size_t dropped_bytes;
};

struct row_cache {
    struct key_index index;
    RING(struct row_chunk) chunks; /* the rows in order of arrival */
    size_t dropped_bytes; /* the sum over all chunks */
    uint8_t *spare; /* an evicted chunk, kept for reuse within the limit; or NULL */
    unsigned chunk_bits; /* a chunk has 2^chunk_bits bytes */
    uint64_t tail, head; /* byte positions: the start of the first chunk, and of the next row */
    size_t limit;
    bool has_headers; /* some row may be only a header */
    uint64_t hits, puts; /* since row_cache_useful_bytes() last compared them */
    size_t useful_bytes; /* its result */
};

/* Makes an empty cache with a limit of 0. `memory`, the highest limit, decides the size of its chunks. */
void row_cache_init(struct row_cache *cache, size_t memory);
/* Drops all rows and frees all memory. The cache stays usable. */
void row_cache_clear(struct row_cache *cache);
/* Sets the limit, and evicts rows until a new chunk fits in it. A cache of mostly dropped rows stops growing. */
void row_cache_fit(struct row_cache *cache, size_t limit);
/* Returns how much memory saves more disk reads here than in the page cache; SIZE_MAX: all that the cache can get.
 * `paged_size` is the size of the store that the page cache holds a part of, or 0 if it has no use for more memory. */
size_t row_cache_useful_bytes(struct row_cache *cache, uint64_t paged_size);
/* Memory in use, with the index. */
size_t row_cache_bytes(const struct row_cache *cache);
/* Returns whether the cache cannot grow until row_cache_fit() has evicted rows. */
bool row_cache_is_full(const struct row_cache *cache);

/* False: the key is not cached. The value borrows until the next row_cache_fit() or row_cache_clear(). */
bool row_cache_get(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    struct value *value_out);
/* Copies key and value, unless they are large or the cache is at its limit. */
void row_cache_put(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    const struct value *value);
/* These two also take rows that are only a header: a value with its size and bytes.at NULL. A value without bytes
 * becomes such a row, as does one that is too large for the cache. */
bool row_cache_get_header(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    struct value *value_out);
void row_cache_put_header(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    const struct value *value);
/* Drops the rows of all keys with this hash. */
void row_cache_drop(struct row_cache *cache, uint32_t hash);
/* Gives the key's rows the version and expiry of a renewal. */
void row_cache_renew(struct row_cache *cache, uint32_t hash, uint16_t range, struct bytes key,
    const struct value *renewal);
/* Prefetches the row into the CPU cache, after key_index_prefetch() of cache->index. False: the key is not cached. */
bool row_cache_prefetch(const struct row_cache *cache, uint32_t hash);
/* The same for row_cache_get_header(). */
bool row_cache_prefetch_header(const struct row_cache *cache, uint32_t hash);

#endif
