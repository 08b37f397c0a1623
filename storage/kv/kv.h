#ifndef STORAGE_KV_KV_H
#define STORAGE_KV_KV_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/err.h"
#include "storage/effect.h"
#include "storage/memtable/memtable.h"

/* The bottom level: an ordered store of checkpointed state, with one writer at a time and snapshot
 * readers. Two implementations: kv_lmdb*.c (the only files that see lmdb.h) and, in the
 * simulator, sim_kv. One contract suite runs on both. kv_runs.h puts sorted runs in front of either.
 *
 * A range is a named database of its own (so it can be dropped and appended to by itself), keyed
 * by u16 bucket big-endian + user key; the stored form of a value is kv_value_*'s, below. How
 * many keys each bucket has is kept exact, in the same transaction. An index by expiry
 * (big-endian expires_ms | u16 range | key) is kept exact beside them. Meta keys hold identity
 * and, per range, the applied index, written in the transaction of the data. Keys have 1 to KEY_SIZE_MAX_STORED
 * bytes. */

/* A key of more bytes is long, and these are its head. */
enum { KV_KEY_HEAD = 480 };

struct buffer;
struct compression;
struct decompressor;
struct kv;
struct kv_read; /* a read transaction: one consistent snapshot */
struct kv_write; /* the write transaction */

/* The first member of the three structs above. It belongs to kv_runs.c. */
struct kv_front {
    struct runs *runs;
    struct run_set *set;
};

struct kv_config {
    /* Created if absent and `create`; its parent must exist. One open at a time: else ERR_BUSY. */
    const char *folder;
    uint32_t ranges; /* highest range id + 1 */
    bool grows; /* the last range may be missing, and is made then */
    uint64_t map_size; /* 0: sized to the disk */
    bool create;
    bool read_only; /* verify */
};

struct kv_stats {
    uint64_t file_bytes;
    uint64_t used_bytes; /* pages in use */
    uint64_t saved_bytes; /* by compression */
    uint64_t
        disk_bytes; /* that the file takes: without its holes, and with what is reserved for it to grow */
    uint64_t spare_bytes; /* of these, what give_back() may find: free pages that have disk space */
    uint64_t map_bytes;
    uint64_t entries;
    uint32_t readers;
    uint32_t depth; /* of the deepest range */
    uint32_t
        unreadable; /* databases with pages that are damaged or cannot be read, as far as was noticed */
};

/* A place in the index by expiry, which is ordered by time, range and key; long keys with one head are in an order of
 * the store's own. */
struct kv_expiry {
    int64_t ms;
    uint16_t range;
    struct bytes key;
};

/* Bytes of the store's file. */
struct kv_extent {
    uint64_t offset, size;
};

/* What a search is about to touch. */
enum kv_page_kind {
    KV_BRANCH,
    KV_LEAF,
    KV_FOR_GET, /* the search has failed, and get() will read this: a leaf without the key, or a large value */
};
struct kv_page {
    enum kv_page_kind kind;
    struct kv_extent extent;
    const uint8_t *at; /* in the map */
    uint64_t
        snapshot; /* a number; the page has the same bytes in all searches that give this one */
    uint64_t store_size; /* in bytes */
};
enum {
    KV_PAGE_SIZE = 4096, /* of a branch or a leaf */
    KV_BLOCK_FRONT = 16,
    KV_PAGE_OVERRUN = 72 << 10, /* a search may read so far behind a damaged leaf */
};

/* A search asks this before it touches a page. The answer is page->at, a copy of a leaf, or NULL: the search ends. */
struct kv_gate {
    const uint8_t *(*admit)(void *ctx, const struct kv_page *page);
    void *ctx;
};

/* One key of kv_ops.get_batch(). */
struct kv_lookup {
    struct bytes key;
    uint16_t range;
    bool found; /* `value` has passed its checksum, and borrows as that of get() */
    struct value value;
};
enum { KV_BATCH_MAX = 16 };

/* One key of kv_ops.read_ahead(). */
struct kv_ahead {
    struct bytes key;
    bool removes;
};
enum { KV_AHEAD_MAX = 1024, KV_EXPIRY_INDEX = UINT16_MAX + 1, KV_MARKER_INDEX };

/* Which values a cursor skims: it returns their header unchecked, and no bytes. It still checks a value if the walk
 * would leave out its key because of that header. */
struct kv_skim {
    size_t size; /* those with more stored bytes; 0: none */
    int64_t now_ms; /* but not those that have expired by then */
    uint32_t unwanted_types; /* nor those of these types: a bit for each */
    /* The caller stops at the first key beyond the bucket that it seeks, which may be wrong. It also accepts ERR_AGAIN
     * from a move: the cursor has passed KV_DELETED_MAX deleted keys, gives one more, and can go on. */
    bool is_for_bucket;
};
enum { KV_DELETED_MAX = 16 }; /* about the work of listing a key */

struct kv_ops {
    const char *name;
    /* ERR_NOT_FOUND: there is none; ERR_GAP: it has all but the last range; ERR_MISMATCH: it is of a newer version */
    enum err (*open)(const struct kv_config *config, struct kv **kv_out);
    void (*close)(struct kv *kv);
    struct compression *(*compression)(struct kv *kv);

    /* Every call may return ERR_UNREADABLE: a page is damaged or cannot be read. This does not say whether a key
     * exists. Other keys may still be read (perhaps from a newer snapshot); a cursor or write transaction that got
     * this error cannot be used any more. */

    /* Snapshot reads. A kv_read belongs to one thread at a time; read_reset() lets go of the snapshot
     * (and its pages), read_renew() takes the newest. Cheap enough for once a loop turn. */
    enum err (*read_begin)(struct kv *kv, struct kv_read **read_out);
    void (*read_reset)(struct kv_read *read);
    enum err (*read_renew)(struct kv_read *read);
    void (*read_end)(struct kv_read *read);
    struct decompressor *(*decompressor)(struct kv_read *read);

    /* ERR_NOT_FOUND, ERR_CORRUPT (checksum), or the value, which borrows until read_reset() or read_end(). */
    enum err (*get)(
        struct kv_read *read, uint16_t range, struct bytes key, struct value *value_out);
    /* Searches for up to KV_BATCH_MAX keys together. It may miss any key, and reports no damage: only get() can say
     * that a key is absent. `gate` may be NULL. */
    void (*get_batch)(
        struct kv_read *read, struct kv_lookup *lookups, size_t count, const struct kv_gate *gate);
    /* Shows the gate the pages of about `count` entries from `from` on, as far as it admits those above them. `tree` is
     * a range, KV_EXPIRY_INDEX or KV_MARKER_INDEX. */
    void (*probe)(struct kv_read *read, uint32_t tree, struct bytes from, uint64_t count,
        const struct kv_gate *gate);
    /* Returns a random key between `low` and `high`, or the lower bound of the page that the gate refuses. It is only
     * a place to start a walk: it may be cut short, outside of these bounds or empty. `gate` may be NULL. */
    struct bytes (*random_key)(struct kv_read *read, uint16_t range, struct bytes low,
        struct bytes high, struct prng *prng, const struct kv_gate *gate);
    /* Returns the share, from 0 to 1, of a bucket's leaves that do not follow their predecessor in the file. It samples
     * the branches. NULL: the store has no leaves. */
    double (*scatter)(struct kv_read *read, uint16_t range, uint16_t bucket);
    /* For a gate: touching this address would not wait for the disk, as far as is known. */
    bool (*is_in_memory)(const void *at);
    /* Starts to read the extent into the page cache; with `waits`, waits for that read. Any thread may call it. */
    void (*fetch)(const struct kv *kv, struct kv_extent extent, bool waits);
    /* Starts the disk reads that writes of up to KV_AHEAD_MAX sorted keys will need, and may wait for some of them.
     * A second call with `waits` waits for their leaves, and maps them. `tree` is a range, or KV_EXPIRY_INDEX. */
    void (*read_ahead)(
        struct kv_read *read, uint32_t tree, const struct kv_ahead *keys, size_t count, bool waits);
    /* The store's file, opened with O_DIRECT; -1: the file system cannot do that. */
    int (*direct_file)(const struct kv *kv);
    /* Whether the calling thread has waited for the disk since the last call. */
    bool (*has_waited)(struct kv_read *read);
    /* Keys of a bucket in a range (expired ones not yet removed included). */
    enum err (*count)(struct kv_read *read, uint16_t range, uint16_t bucket, uint64_t *count_out);
    /* Calls each() for every bucket of the range whose count is not zero, in order of buckets. */
    enum err (*counts)(struct kv_read *read, uint16_t range,
        void (*each)(void *ctx, uint16_t bucket, uint64_t count), void *ctx);
    enum err (*meta_get)(struct kv_read *read, const char *name, struct bytes *value_out);

    /* The sum of kv_entry_sum() over all entries of a range, kept exact by the writes: what the range
     * must add up to, whatever LMDB's pages say. NULL: this implementation keeps none. */
    enum err (*sum)(struct kv_read *read, uint16_t range, uint64_t *sum_out);

    /* At least the bytes of a range's keys and values, and not many times more. */
    enum err (*size)(struct kv_read *read, uint16_t range, uint64_t *bytes_out);

    /* Cursor over one range. seek: first key >= from. next: the one after. ERR_NOT_FOUND at the
     * end; ERR_CORRUPT: the value fails its checksum; the key and the version as stored are filled in, and the cursor
     * can go on. Key and value borrow until the cursor moves or is closed. */
    enum err (*cursor_open)(struct kv_read *read, uint16_t range, void **cursor_out);
    enum err (*cursor_seek)(
        void *cursor, struct bytes from, struct bytes *key_out, struct value *value_out);
    enum err (*cursor_next)(void *cursor, struct bytes *key_out, struct value *value_out);
    void (*cursor_close)(void *cursor);
    void (*cursor_skim)(void *cursor, struct kv_skim skim);
    /* Checks the entry that the cursor stands on after all, unless it has more than `size` stored bytes. */
    enum err (*cursor_check)(void *cursor, size_t size);

    /* For a walk that got ERR_UNREADABLE at `key`: writes to `at` the higher key from which it can go on, after one
     * unreadable page or more. ERR_NOT_FOUND: nothing is left. NULL: there is no such error here. */
    enum err (*behind)(struct kv_read *read, uint16_t range, struct bytes key,
        uint8_t at[KEY_SIZE_MAX_STORED], size_t *size_out);

    /* Calls each() for every key that expires at or before `until`, oldest first, from the first one at or after
     * `from`; stops when it returns false. */
    enum err (*expired)(struct kv_read *read, struct kv_expiry from, int64_t until,
        bool (*each)(void *ctx, uint16_t range, struct bytes key, int64_t expires_ms), void *ctx);

    /* Whether the key exists, without checking its value: OK or ERR_NOT_FOUND. *expires_ms_out (NULL: not wanted)
     * is its expiry as stored, unchecked; 0: none. */
    enum err (*has)(
        struct kv_read *read, uint16_t range, struct bytes key, int64_t *expires_ms_out);
    /* Whether the record `key`, which belongs to the client's key `owner`, has a marker (storage/kv/marker.h): OK or
     * ERR_NOT_FOUND. */
    enum err (*has_marker)(
        struct kv_read *read, uint16_t range, struct bytes key, struct bytes owner);

    /* Blocks are numbered byte strings without a checksum, which hold the sorted runs. A block is contiguous in the
     * file, and begins KV_BLOCK_FRONT bytes into a page unless it is small. block_get() reads none of its bytes. */
    enum err (*block_get)(struct kv_read *read, uint64_t number, struct bytes *block_out);
    /* Raises *number to that of the first block from there on. ERR_NOT_FOUND: there is none. */
    enum err (*block_seek)(struct kv_read *read, uint64_t *number);
    /* Shows the gate a part of a block. Returns where that part may be read, or NULL. */
    const uint8_t *(*block_admit)(
        struct kv_read *read, struct bytes part, enum kv_page_kind kind, const struct kv_gate *gate);
    /* Reports a damaged block. With `condemns` the store takes no more writes. NULL: nobody listens. */
    void (*block_damaged)(struct kv *kv, bool condemns);

    /* One write transaction at a time: write_begin() waits until the one of another thread has ended. A
     * transaction belongs to one thread from begin to commit or abort. A key beyond the last of its range is
     * appended, so sorted loads leave full pages. Commit is fully synced; after any error the transaction is gone
     * and the store is as before (abort() then does nothing, and other calls on it repeat the error). ERR_AGAIN:
     * the map was full and has been enlarged: repeat the transaction. ERR_FULL: disk or map is full. ERR_IO from
     * write_begin() after a failed commit: the store must be reopened before it takes writes again. */
    enum err (*write_begin)(struct kv *kv, struct kv_write **write_out);
    enum err (*put)(
        struct kv_write *write, uint16_t range, struct bytes key, const struct value *value);
    /* The same for a result of compression_pack(), or for a renewal. */
    enum err (*put_packed)(
        struct kv_write *write, uint16_t range, struct bytes key, const struct value *value);
    enum err (*del)(struct kv_write *write, uint16_t range, struct bytes key); /* absent is OK */
    /* Adds the marker of a record that was put before META_MARKERS, if it still needs one. */
    enum err (*mark)(struct kv_write *write, uint16_t range, struct bytes key);
    /* Whether the key of the last put() or del() existed before. */
    bool (*replaced)(const struct kv_write *write);
    /* For the rest of the transaction, writes of keys that are not long leave the expiry index alone, and note its
     * changes in this buffer (expiry_journal.h). change_expiry() makes such a change; a second time it does nothing. */
    void (*defer_expiry)(struct kv_write *write, struct buffer *changes);
    enum err (*change_expiry)(struct kv_write *write, struct kv_expiry expiry, bool adds);
    /* Removes up to `limit` keys of a bucket in a range; *done_out: none is left. */
    enum err (*clear)(
        struct kv_write *write, uint16_t range, uint16_t bucket, uint32_t limit, bool *done_out);
    /* Removes all buckets of a range: at once if none of its keys expires or is long, else up to `limit`
     * keys; then up to as many markers; *done_out: nothing is left. */
    enum err (*range_reset)(struct kv_write *write, uint16_t range, uint32_t limit, bool *done_out);
    /* Call before the transaction changes the keys from `first` to `last`, in order. Their leaves are then rewritten
     * full and side by side, unless they have more than `most` bytes. NULL: the store has no leaves. */
    enum err (*repack)(
        struct kv_write *write, uint16_t range, struct bytes first, struct bytes last, size_t most);
    enum err (*block_put)(struct kv_write *write, uint64_t number, struct bytes block);
    enum err (*block_del)(struct kv_write *write, uint64_t number); /* absent is OK */
    enum err (*meta_put)(struct kv_write *write, const char *name, struct bytes value);
    enum err (*meta_del)(struct kv_write *write, const char *name); /* absent is OK */
    enum err (*commit)(struct kv_write *write);
    void (*abort)(struct kv_write *write);

    void (*stats)(struct kv *kv, struct kv_stats *stats_out);
    /* Disk space is reserved in advance, so that accepted writes reach the store even if other programs fill the disk.
     * growth(): the bytes to reserve for `entries` entries of `bytes` bytes in all. That is the worst case, unless the
     * disk has far more free space than that. Any thread, cheap. */
    uint64_t (*growth)(const struct kv *kv, uint64_t entries, uint64_t bytes);
    /* Free and reserved bytes of the disk. May be NULL. */
    uint64_t (*available)(const struct kv *kv);
    /* Reserves disk space until the store can grow by `wanted` bytes. Returns the bytes by which it certainly can:
     * fewer if the disk has no more. Any thread. Both are NULL if space does not matter. */
    uint64_t (*reserve)(struct kv *kv, uint64_t wanted);
    /* Gives back what is reserved beyond `kept` bytes. Any thread. May be NULL. */
    void (*release)(struct kv *kv, uint64_t kept);
    /* Gives disk space of free pages back to the file system, a part of about `most` bytes at a time: from *place on,
     * which is 0 at first and again at the end. *given_out: how much it was. Pages that a reader may still see, and
     * those freed by the last transaction, keep theirs, and so do some that are used next. Writers wait meanwhile; a
     * crash at any moment changes nothing. What was reserved may be gone: reserve() again at the end. ERR_UNSUPPORTED:
     * this file system cannot. NULL: there is nothing to give back. */
    enum err (*give_back)(struct kv *kv, uint64_t *place, uint64_t most, uint64_t *given_out);
    /* Any thread: why the store takes no more writes, or OK. ERR_UNREADABLE: a write transaction has met damaged pages,
     * and the next open returns ERR_CORRUPT. ERR_IO: the whole disk has failed. NULL: neither happens here. */
    enum err (*failure)(const struct kv *kv);
};

extern const struct kv_ops kv_lmdb;

/* Ends a write transaction whose calls came to `err`: commits it if that is OK, else aborts it and returns `err`. */
static inline enum err kv_finish(const struct kv_ops *ops, struct kv_write *write, enum err err)
{
    if (err == OK) return ops->commit(write);
    ops->abort(write);
    return err;
}

/* For counts(): adds all of them to the uint64_t at `sum`. */
static inline void kv_add_count(void *sum, uint16_t bucket, uint64_t count)
{
    (void)bucket;
    *(uint64_t *)sum += count;
}

/* The stored form of a value (docs/formats/store.md):
 *   u32 crc32c over (u16 range, key, everything after this field) | u8 flags | u8 options |
 *   u48 version | [i64 expires_ms, if bit 0 of options] | bytes, compressed if bit 1; bit 2 is value.is_unindexed
 * Shared by kv implementations, so that both check the same thing. Versions are below 2^48.
 * kv_value_encode() writes kv_value_size() bytes to `at`. */
size_t kv_value_size(const struct value *value);
void kv_value_encode(uint8_t *at, uint16_t range, struct bytes key, const struct value *value);
/* ERR_CORRUPT if the checksum or the shape is wrong. The result borrows from `stored`. */
enum err kv_value_decode(
    uint16_t range, struct bytes key, struct bytes stored, struct value *value_out) MUST_CHECK;
/* Makes a whole value of a renewal, with a copy in `room` of the bytes of `old`. Without these it is VALUE_LOST. */
enum err kv_value_renew(
    struct value *value, const struct value *old, struct buffer *room) MUST_CHECK;
/* Returns the header, unchecked. False: the value is not to be skimmed, and needs kv_value_decode(). */
bool kv_value_skim(const struct kv_skim *skim, struct bytes stored, struct value *value_out);
/* Only the expiry, unchecked. */
int64_t kv_value_expires(struct bytes stored);
/* The same if the expiry index has an entry for the value, else 0. */
int64_t kv_value_indexed(struct bytes stored);
/* Only the version, unchecked; 0 if there is none. */
uint64_t kv_value_version(struct bytes stored);
/* The number that one key adds to the sum of its range (kv_ops.sum). Of a long key only the head counts. */
uint64_t kv_entry_sum(struct bytes key, uint64_t version);

#endif
