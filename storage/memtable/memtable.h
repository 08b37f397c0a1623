#ifndef STORAGE_MEMTABLE_MEMTABLE_H
#define STORAGE_MEMTABLE_MEMTABLE_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/err.h"
#include "storage/effect.h"
#include "storage/tally.h"

/* What was written since the last checkpoint, in memory, in key order: one B+tree per range
 * (fan-out 64; a node keeps the bytes all its keys share once and, per key, the 8 bytes after
 * them, so that a search seldom leaves the node), a hash index over all of them for gets and
 * overwrites (it also is the filter that keeps misses cheap), arena memory freed as a whole.
 * Holds committed state only, one version a key; an overwrite reuses the old place when it fits.
 * Removed keys stay as tombstones. Single owner while active; once sealed it is immutable and
 * may be read by any thread. */

struct memtable;
struct prng;

/* A value as the engine has it; `bytes` borrows from where it was found. */
struct value {
    struct bytes bytes;
    int64_t expires_ms; /* 0: never */
    uint64_t version; /* of the record that wrote it: index within the range, or LSN (embedded) */
    uint8_t flags; /* data type */
    bool
        is_compressed; /* a read returns such a value only with UNPACK_AS_STORED: storage/kv/compression.h */
    bool was_compressed; /* the read has decompressed it */
    bool is_unindexed; /* in the store: an expiry list has its expiry, and the index has not */
};

/* A read of the header alone gives the bytes of such a value too: they say whether a hash has fields left, and which
 * parts a large value owns. */
static inline bool value_needs_bytes(uint8_t flags)
{
    return flags == TYPE_HASH || (flags & VALUE_LARGE) != 0;
}

/* In a memtable, such a value is a *renewal*: it has a new version and expiry, and an older layer has its bytes. */
static inline bool value_lacks_bytes(const struct value *value)
{
    return value->bytes.at == NULL && value->bytes.size > 0;
}

/* Gives the value below a renewal that one's header. `found` is the result of reading that value. */
static inline enum err value_renew(struct value *value, enum err found, const struct value *renewal)
{
    value->version = renewal->version;
    value->flags = renewal->flags;
    value->expires_ms = renewal->expires_ms;
    return found == ERR_NOT_FOUND ? ERR_CORRUPT : found;
}

struct memtable_entry {
    const void *record; /* the memtable's own */
    uint16_t range;
    struct bytes key; /* u16 bucket big-endian, then the user's key */
    struct value value;
    bool tombstone;
};

/* `ranges`: highest range id + 1. NULL: no memory. */
struct memtable *memtable_new(uint32_t ranges, uint64_t hash_seed);
/* Frees it with all entries. */
void memtable_free(struct memtable *memtable);
/* Empties it for the next use, but keeps up to `keep` bytes of its memory. Getting memory from the
 * kernel is half the cost of an insertion, so an owner that
 * rotates two memtables reuses the one whose checkpoint is done. */
void memtable_reset(struct memtable *memtable, size_t keep);

/* From now on new keys wait in a list, and go into the trees together, sorted, which misses the CPU's caches less. The
 * owner must call memtable_order() before a walk or a random pick, and before another thread reads the memtable. */
void memtable_defer_order(struct memtable *memtable);
/* Puts the waiting keys into the trees. Values stay where they are. ERR_NOMEM: some keys still wait. */
enum err memtable_order(struct memtable *memtable) MUST_CHECK;

/* Inserts or replaces; copies key and value. `key` is bucket-prefixed as in memtable_entry.
 * A renewal keeps the bytes that the key has, here or below. ERR_NOMEM leaves it unchanged. */
enum err memtable_put(struct memtable *memtable, uint16_t range, struct bytes key,
    const struct value *value) MUST_CHECK;
/* Records that the key is deleted, whatever older layers have. ERR_NOMEM leaves the memtable unchanged. */
enum err memtable_delete(
    struct memtable *memtable, uint16_t range, struct bytes key, uint64_t version) MUST_CHECK;
/* Drops the value of a key that older layers do not have, and leaves no tombstone. It must be here. */
void memtable_forget(struct memtable *memtable, uint16_t range, struct bytes key);
/* Drops every entry of the bucket in the range and hides what older layers have of it. ERR_NOMEM. */
enum err memtable_clear_bucket(
    struct memtable *memtable, uint16_t range, uint16_t bucket) MUST_CHECK;

enum memtable_found { MEMTABLE_MISS, MEMTABLE_VALUE, MEMTABLE_GONE };
/* MEMTABLE_MISS: ask the older layer. MEMTABLE_GONE: deleted or cleared here, do not ask. The value borrows until
 * the next change. */
enum memtable_found memtable_get(
    const struct memtable *memtable, uint16_t range, struct bytes key, struct value *value_out);
/* True if older layers must not be asked about this bucket of the range. */
bool memtable_cleared(const struct memtable *memtable, uint16_t range, uint16_t bucket);
/* True if any bucket of the range was cleared. */
bool memtable_range_cleared(const struct memtable *memtable, uint16_t range);
/* Calls each() for every bucket cleared in a range here, in order of buckets. */
void memtable_each_cleared(const struct memtable *memtable,
    void (*each)(void *ctx, uint16_t range, uint16_t bucket), void *ctx);

/* Prefetching, in steps that are each taken for a whole batch of keys; none of them changes anything. `hash` is
 * key_index_hash() with the memtable's seed. The first step asks the CPU for the key's slot in the index. */
void memtable_prefetch_slot(const struct memtable *memtable, uint32_t hash);
/* Asks for the key's record. False: the key has none. */
bool memtable_prefetch(const struct memtable *memtable, uint32_t hash);

bool memtable_has_renewals(const struct memtable *memtable);

/* Gives up to `most` bytes of the memory that memtable_reset() has kept back to the system. */
void memtable_release(struct memtable *memtable, size_t most);
/* The memory that it takes, with what memtable_reset() has kept for later. */
size_t memtable_footprint(const struct memtable *memtable);
/* Memory in use (records, also those that were replaced, nodes, index) plus the bytes of renewals, which a checkpoint
 * rewrites; and the number of entries in all and in a range, tombstones included. */
size_t memtable_bytes(const struct memtable *memtable);
uint64_t memtable_count(const struct memtable *memtable);
uint64_t memtable_range_count(const struct memtable *memtable, uint16_t range);

/* Walks one range in key order, from the first key >= `from`: while memtable_cursor_get() is true, it has filled in an
 * entry, and memtable_cursor_next() moves on. Cursor and entries are valid until the next change. */
struct memtable_cursor {
    const struct memtable *memtable;
    const void *leaf;
    uint32_t index;
    uint16_t range;
};
void memtable_seek(const struct memtable *memtable, uint16_t range, struct bytes from,
    struct memtable_cursor *cursor);
bool memtable_cursor_get(const struct memtable_cursor *cursor, struct memtable_entry *entry_out);
void memtable_cursor_next(struct memtable_cursor *cursor);

/* Returns a random key from `low` to before `high`, of those that count as added here; no bytes: none was found. */
struct bytes memtable_random_key(const struct memtable *memtable, uint16_t range, struct bytes low,
    struct bytes high, struct prng *prng);

/* Counting keys. A value adds one key unless older layers have the key already; a deletion takes one away if they
 * do. Whether they do takes a search, so it is found out later ("settled"): by the owner when somebody asks for
 * the number of keys, or by the checkpoint, which meets the older value anyway. */

/* How many keys the entries here add to those of older layers, by bucket and range, as far as they are settled. */
const struct tally *memtable_keys(const struct memtable *memtable);
/* An entry that is not settled; false: all are. */
bool memtable_unsettled(struct memtable *memtable, struct memtable_entry *entry_out);
/* At least as many as memtable_unsettled() will still return. */
size_t memtable_backlog(const struct memtable *memtable);
/* One of those, counted from the next. False: it is settled already. */
bool memtable_backlog_at(
    const struct memtable *memtable, size_t index, struct memtable_entry *entry_out);
bool memtable_is_settled(const struct memtable_entry *entry);
/* Settles an entry: `is_below` says whether older layers have its key. No effect if it was settled. For a sealed
 * memtable the checkpoint's threads may do this at the same time as the owner. Returns the answer that counts. */
bool memtable_settle(
    const struct memtable *memtable, const struct memtable_entry *entry, bool is_below);

#endif
