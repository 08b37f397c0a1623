#ifndef STORAGE_RUNS_RUN_H
#define STORAGE_RUNS_RUN_H

#include <stdatomic.h>

#include "base/hash.h"
#include "storage/kv/kv.h"

/* A run has sorted entries of one bucket in one range, and never changes. Its pages are in blocks of the store. Its
 * index is in memory: a Bloom filter, and the place and lower bound of each page. An expiry list has the same form,
 * without values and filter. docs/formats/runs.md has the layout.
 *
 * A checksum covers the keys of each page. So a damaged page gives ERR_UNREADABLE, and is never taken for one that
 * lacks a key. */

enum {
    RUN_KEY_MAX = KV_KEY_HEAD, /* longer keys never enter a run */
    RUN_PAGE_FRONT = 6,
    RUN_ENTRY_FRONT = 4,
    RUN_VALUE_REST = UINT16_MAX, /* as a value's size: the rest of its page */
    RUN_PLACE_SIZE = 16,
    RUN_FILTER_LINE = 64,
    RUN_INFO_SIZE = 62,
    RUN_BLOCK_BITS = 24, /* of a block's number; the higher ones are the run's id */
    RUN_INDEX_COPIES = 2,
};

struct run_info {
    uint64_t id; /* newer runs have higher ones */
    uint64_t owner; /* of a list: the run that had its keys, or 0 for the tree */
    uint64_t entries;
    uint64_t bytes; /* of its pages */
    uint64_t saved; /* by compression */
    uint32_t pages, bound_bytes, filter_lines;
    uint16_t range, bucket;
    bool is_list;
    bool
        has_markers; /* some value needs a marker, so the filter has run_marker_hash() of its key */
};

/* An entry of a run: the number of its page, and its number there. */
struct run_position {
    uint32_t page, entry;
};

/* How far the engine's owner has expired the keys of a list. */
struct list_progress {
    int64_t next_ms; /* no entry from `next` on is due earlier */
    struct run_position next;
    struct run_position retried; /* the first key that was handed out, */
    int64_t retry_ms; /* and when the walk returns there; 0: there is none */
    struct run_position skipped; /* the first key that a newer run seemed to have, */
    uint64_t skipped_run; /* and the newest run then; 0: there is none */
};

struct run {
    atomic_uint holders;
    struct run_info info;
    uint8_t *index;
    const uint8_t *places, *bounds; /* in `index`, behind the filter */
    struct list_progress progress;
};

/* A snapshot that runs are read from. */
struct run_source {
    const struct kv_ops *ops;
    struct kv *kv;
    struct kv_read *read;
    const struct kv_gate *gate; /* may be NULL; a page that it refuses gives ERR_AGAIN */
    enum kv_page_kind kind; /* for the gate */
};

struct run_cursor {
    const struct run *run;
    struct run_position at;
    struct bytes key;
    struct bytes stored; /* the value in its stored form, unchecked; empty for a deletion */
    struct bytes keys, values; /* the rest of the page */
    uint32_t requested; /* blocks below this one need no read-ahead */
};

/* ---- the index ---- */

static inline uint64_t run_block(uint64_t id, uint32_t block)
{
    return id << RUN_BLOCK_BITS | block;
}

/* Returns the first block of a copy of the index. The blocks of pages are below both. */
static inline uint32_t run_index_block(uint32_t copy)
{
    return (2 + copy) << (RUN_BLOCK_BITS - 2);
}

static inline size_t run_index_size(const struct run_info *info)
{
    return (size_t)info->filter_lines * RUN_FILTER_LINE + (size_t)info->pages * RUN_PLACE_SIZE +
        info->bound_bytes + RUN_INFO_SIZE;
}

/* Returns a run with an index of zeros, which the caller holds; NULL: no memory. */
struct run *run_create(const struct run_info *info);
/* Writes run->info and the checksum to the end of the index. */
void run_seal(struct run *run);
/* Reads the index. ERR_NOT_FOUND: no copy is whole. */
enum err run_load(const struct run_source *source, uint64_t id, struct run **run_out) MUST_CHECK;
void run_release(struct run *run);

/* ---- the filter ---- */

static inline uint64_t run_hash(struct bytes key)
{
    return hash64(0, key);
}

static inline uint64_t run_marker_hash(struct bytes key)
{
    return hash64(1, key);
}

static inline uint8_t *run_filter_line(const struct run *run, uint64_t hash)
{
    return run->index + ((hash >> 32) * run->info.filter_lines >> 32) * RUN_FILTER_LINE;
}

void run_filter_add(struct run *run, uint64_t hash);
/* False: the run has no key with this hash. */
bool run_filter_has(const struct run *run, uint64_t hash);

/* ---- entries; all errors but ERR_NOT_FOUND and ERR_AGAIN are ERR_UNREADABLE ---- */

/* Returns the only page that can have the key, and the block of a page. */
uint32_t run_page_of(const struct run *run, struct bytes key);
uint32_t run_block_of(const struct run *run, uint32_t page);
uint32_t run_page_checksum(uint64_t id, uint32_t page, struct bytes keys);
/* Shows a page to the source's gate, without reading it. */
void run_probe(const struct run_source *source, const struct run *run, uint32_t page);
/* Reads one page. *stored_out as in a cursor. */
enum err run_get(const struct run_source *source, const struct run *run, struct bytes key,
    struct bytes *stored_out) MUST_CHECK;
/* Move a cursor to the first key from `from` on, to a position or the first entry behind it, or to the next entry. */
enum err run_seek(const struct run_source *source, const struct run *run, struct bytes from,
    struct run_cursor *cursor) MUST_CHECK;
enum err run_resume(const struct run_source *source, const struct run *run, struct run_position at,
    struct run_cursor *cursor) MUST_CHECK;
enum err run_next(const struct run_source *source, struct run_cursor *cursor) MUST_CHECK;
/* As kv_value_decode(), for bytes in the store's map. ERR_CORRUPT fills in the version as stored. */
enum err run_decode(
    uint16_t range, struct bytes key, struct bytes stored, struct value *value_out) MUST_CHECK;
/* The same, and unpacks the value as kv_ops.get() does; `scratch` as in compression_unpack(). */
enum err run_read_value(const struct run_source *source, uint16_t range, struct bytes key,
    struct bytes stored, struct buffer *scratch, struct value *value_out) MUST_CHECK;
/* A gate that starts to read the pages that are not in memory, and refuses all. `ctx` is a run_source. */
const uint8_t *run_request(void *ctx, const struct kv_page *page);
/* Starts to read a part of a block. */
void run_request_bytes(const struct run_source *source, struct bytes block);

#endif
