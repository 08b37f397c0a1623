#ifndef STORAGE_ENGINE_ENGINE_H
#define STORAGE_ENGINE_ENGINE_H

#include "base/io.h"
#include "storage/damage.h"
#include "storage/effect.h"
#include "storage/kv/kv.h"
#include "storage/kv/range_check.h"
#include "storage/memtable/memtable.h"
#include "storage/range_meta.h"
#include "storage/value_arena.h"
#include "wal/wal.h"

/* The storage engine of a node: log + memtables + bottom store as one versioned key space.
 *
 *   append -> (durable) -> apply to the active memtable -> seal -> checkpoint, range by range -> trim the log
 *
 * Reads see the active memtable, then the sealed one, then the bottom store behind its row cache, which together always
 * hold exactly what was applied. Recovery replays the log over the checkpointed state; a range's
 * applied index and its data are committed in one transaction, and effects are absolute, so nothing
 * is applied twice or left out.
 *
 * One thread at a time owns an engine (for a node: its loop; for bench/store.h: who holds the lock) and makes
 * all calls, unless one says otherwise. A checkpoint thread works beside it when config.background is set; in the
 * simulator engine_checkpoint_step() is called instead. */

struct engine;

/* The most engine_config.memory may be: with it the larger half, overfilled, still fits one memtable (32 GiB). */
#define ENGINE_MEMORY_MAX (UINT64_C(48) << 30)

struct engine_config {
    const struct io *io;
    const struct kv_ops *kv;
    const char *kv_folder;
    uint8_t store_id[16];
    uint32_t ranges; /* data ranges, ids 1..ranges; range 0 is the system's */
    bool local; /* the last of them has what is this node's alone: it is not counted, and folders of
                   older versions get it */
    size_t memory; /* budget of both memtables, the row cache and the checkpoint's buffers */
    uint64_t machine_memory; /* of the machine or the container; 0: not known */
    uint64_t slot_size; /* 0: default */
    uint64_t log_bytes_max;
    lsn_t accept_loss;
    uint64_t map_size; /* of the bottom store; 0: sized to the disk */
    uint32_t chunk_puts; /* entries per checkpoint transaction; 0: default */
    bool tiny_runs; /* for tests: a store of any size gets sorted runs, with small pages and limits */
    bool background; /* own checkpoint thread, slot filling in the background */
    bool
        create; /* nothing was ever served from here; if not set, a missing store or log is damage */
    bool turns; /* engine_flush() follows engine_poll() before the owner sleeps */
    bool compression; /* from engine_raise_format() on */
    bool scrub; /* visit every stored value in the background */
    const struct range_checker *checker; /* for the scrub; may be NULL */
    void *ctx;
    /* Records up to lsn are durable. From engine_poll() and engine_flush(). */
    void (*on_durable)(void *ctx, lsn_t lsn);
    /* At open, before any record, once for every range with a stored meta: what range_meta() gave. `whole_from` may be
     * above `index` because a checkpoint was cut short: then the data has parts of later entries. */
    enum err (*on_range)(void *ctx, uint16_t range, const struct range_meta *meta);
    /* At open, every record after the checkpoint, in order; the callee calls engine_apply_entry() for what it knows
     * to be committed. `engine` is not yet returned by engine_open() and has no log yet (engine_wal() is NULL).
     * A memtable may be sealed between two records, so range_meta() must be right then, too. */
    enum err (*on_replay)(void *ctx, struct engine *engine, const struct wal_record *record);
    /* When a memtable is sealed: what to store with the range's data. range_meta.index must be what was applied;
     * all zero for a range that this node never had. While a snapshot is being installed, only hard_term and vote are
     * used. */
    void (*range_meta)(void *ctx, uint16_t range, struct range_meta *meta_out);
    /* When a memtable is sealed, and to see whether that is due: the highest LSN such that every record up to it is
     * durable, and applied or void. It may go down: the engine keeps the highest. Not asked during replay. */
    lsn_t (*low_water)(void *ctx);
    /* Records after the result stay in the log although they are checkpointed (others need them); the engine
     * keeps at most half of log_bytes_max for that. NULL: none. */
    lsn_t (*keep_after)(void *ctx);
    /* False: another node removes the range's expired keys, so engine_expired() may skip them. May be NULL. */
    bool (*leads)(void *ctx, uint16_t range);
    /* From any thread: engine_poll() has something to do. May be NULL. */
    void *wake_ctx;
    void (*wake)(void *wake_ctx);
};

struct engine_report {
    struct wal_recovery log;
    lsn_t checkpointed; /* before replay */
    uint64_t replay_ns;
    char detail[320]; /* one sentence when open fails */
};

/* Opens or creates store and log and replays; *report says what was found, also on failure. The engine is the
 * caller's: engine_close(). ERR_CORRUPT, ERR_GAP, ERR_UNREADABLE: damage, and nothing was changed; others as
 * wal_open() and kv_ops.open(). */
enum err engine_open(const struct engine_config *config, struct engine_report *report,
    struct engine **engine_out) MUST_CHECK;
/* The last step of opening, when all that is committed is applied: if the log has taken up its budget since the last
 * checkpoint, there is one now. Each start begins a segment, so a node that ends again and again before a checkpoint is
 * done would fill the disk. */
enum err engine_shorten_log(struct engine *engine) MUST_CHECK;
/* checkpoint: write everything to the bottom store first (a clean shutdown). */
void engine_close(struct engine *engine, bool checkpoint);
/* The folder has format 7, so the store may get compressed values and an expiry journal. */
void engine_raise_format(struct engine *engine);

/* The folder has format 8, so the store may get markers (storage/kv/marker.h). The checkpoint's thread adds those that
 * it lacks; without config.background, engine_marking_step() does. */
void engine_allow_markers(struct engine *engine);
void engine_marking_step(struct engine *engine);

/* The folder has format 8, so the store may get sorted runs (storage/runs/kv_runs.h). */
void engine_allow_runs(struct engine *engine);

/* The engine's parts; they stay its own. */
struct wal *engine_wal(struct engine *engine);
struct kv *engine_kv(struct engine *engine);
const struct kv_ops *engine_kv_ops(const struct engine *engine);
/* Everything up to here is in the bottom store. */
lsn_t engine_checkpointed(const struct engine *engine);

/* OK, or why a write of `size` bytes cannot be taken now: ERR_FULL (the disk has no room for what would then be in
 * memory, or for the log; or checkpoints fail), ERR_TOO_LARGE, ERR_POISONED, or ERR_AGAIN (memory or log have used up
 * their budget: wait for the checkpoint; wake() is called when it has made progress).
 * It may take the store's writer lock, so a listener of base/progress.h must not call it. */
enum err engine_admit(struct engine *engine, size_t size) MUST_CHECK;
/* The same for a write that only removes keys: it is allowed on a full disk, so that room can be made there. */
enum err engine_admit_removal(struct engine *engine, size_t size) MUST_CHECK;
/* For a transaction of several WAL records: begins to reserve its space in the store, and does not wait for that.
 * False: the disk cannot hold it in both the store and the WAL. */
bool engine_reserve_large(struct engine *engine, size_t size);
/* Returns whether such a write has to wait, because it fits only when a checkpoint has freed WAL files. Starts that. */
bool engine_delays_large(struct engine *engine, size_t size);
/* Gives the file system the part of the store's reserve that the memtables and `size` more bytes do not need. */
void engine_release_reserve(struct engine *engine, size_t size);
enum engine_wait {
    ENGINE_WAIT_NONE,
    ENGINE_WAIT_WAL,
    ENGINE_WAIT_MEMTABLE,
    ENGINE_WAIT_IMAGE,
    ENGINE_WAIT_DISK_SPACE,
};
/* Returns why the last write has got ERR_AGAIN, if it still would. */
enum engine_wait engine_write_wait(const struct engine *engine);
/* For a process near its memory limit: empties the row cache, frees the memtables' unused memory, and asks for a
 * checkpoint. Ends all borrows. */
void engine_free_memory(struct engine *engine);
/* Writes get ERR_AGAIN until the running checkpoint ends. */
bool engine_awaits_checkpoint(const struct engine *engine);
/* Writes have got ERR_AGAIN for ten seconds without a break. */
bool engine_is_stuck(const struct engine *engine);
/* The memtable fills faster than the running checkpoint proceeds. Writers are slowed only later. */
bool engine_is_behind(const struct engine *engine);
/* Returns how long clients should wait with their next writes, so that the active memtable lasts until the checkpoint
 * ends. A full one would stop all writers until then, which takes seconds in a large store. Once a turn. */
uint32_t engine_pace_ms(struct engine *engine);
/* Writes are refused for want of disk space, or a small one would be if it came. It ends by itself when there is room;
 * if only large ones lack it, also some seconds after the last of them. */
bool engine_is_full(struct engine *engine);
/* Starts the log write of what was appended. `alone`: nobody else needs this thread now, so the write may block it.
 * The write is delayed (back-pressure) while the memtable fills faster than it is checkpointed. */
void engine_flush(struct engine *engine, bool alone);
/* Takes in what log, checkpoint and snapshots have finished. ERR_POISONED: stop the process (exit 4). ERR_UNREADABLE: a
 * checkpoint must write to damaged pages of the bottom store: stop the process (exit 3); the next start fails, too. */
enum err engine_poll(struct engine *engine) MUST_CHECK;
/* Periodic work (10 ms to 1 s): promise marks, sealing by age, map and disk checks. */
void engine_tick(struct engine *engine);
/* A new log and reserve take their full disk space now, so that no large write has to wait for that later. */
void engine_grow(struct engine *engine);
/* Nothing is under way, no checkpoint is due within `duration_ms`, and no key expires by `until_ms` (since 1970). */
bool engine_may_sleep(struct engine *engine, uint32_t duration_ms, int64_t until_ms);

/* Applies the effects (without the 8 bytes of time) of a range's committed entry `index` to the active memtable; the
 * index becomes the version of every value it writes. In order of index within a range, each once. All effects must be
 * of this range (EFFECT_CLEAR_BUCKET clears only in this range): else ERR_CORRUPT. That and ERR_NOMEM are fatal:
 * committed data cannot be read, so the caller stops the process. */
enum err engine_apply_entry(
    struct engine *engine, uint16_t range, uint64_t index, struct bytes effects) MUST_CHECK;

/* Reads committed state. `key` is as stored (u16 bucket big-endian, then the user's key). ERR_NOT_FOUND;
 * ERR_CORRUPT: the value fails its checksum; ERR_UNREADABLE: the page cannot be read. The value borrows until the
 * next call that applies or polls, or engine_read_done(). Expired keys are returned: the caller compares with its
 * clock. */
enum err engine_get(
    struct engine *engine, uint16_t range, struct bytes key, struct value *value_out) MUST_CHECK;
/* The same for a caller that needs only type, expiry, version and size: bytes.at may be NULL, unless
 * value_needs_bytes(). The checksum is verified. */
enum err engine_get_header(
    struct engine *engine, uint16_t range, struct bytes key, struct value *value_out) MUST_CHECK;
/* Prefetching makes the next reads and applies faster, and changes no result. engine_prefetch_add() notes a user's key
 * that is about to be read, or else to be written; engine_prefetch() ends the batch. */
void engine_prefetch_add(
    struct engine *engine, uint16_t range, uint16_t bucket, struct bytes key, bool reads);
/* Notes a key for engine_get_header(). */
void engine_prefetch_header(
    struct engine *engine, uint16_t range, uint16_t bucket, struct bytes key);
/* Notes the first keys of effects that are about to be applied. engine_apply_entry() itself prefetches effects of more
 * than ENGINE_READ_AHEAD bytes, since a few such entries push each other out of the CPU's caches. */
enum { ENGINE_READ_AHEAD = 12 << 10 };
void engine_prefetch_effects(struct engine *engine, struct bytes effects);
/* Starts the disk reads for the values that these effects will patch once they are committed. Returns 0, or the
 * highest number of these reads. */
uint64_t engine_prefetch_patches(struct engine *engine, struct bytes effects);
/* Call before applying puts that the log has as EFFECT_PATCH_KEY: snapshots must not leave their values out. */
void engine_note_key_patch(struct engine *engine, uint16_t range, uint64_t index);
/* Returns 0, or the highest number of the disk reads that the keys wait for. */
uint64_t engine_prefetch(struct engine *engine);
/* The same for about `count` stored keys from `from` on, which a cursor will read. `tree` as in kv_ops.probe(). */
uint64_t engine_prefetch_walk(
    struct engine *engine, uint32_t tree, struct bytes from, uint64_t count);
/* The same for a cursor over keys, which reads only the first page of a value. */
uint64_t engine_prefetch_keys(
    struct engine *engine, uint16_t range, struct bytes from, uint64_t count);
/* Adds the pages of `count` keys to the batch of engine_prefetch(), even if the store is warm. Returns whether one
 * waits for the disk. */
bool engine_prefetch_place(struct engine *engine, uint32_t tree, struct bytes from, uint64_t count);
/* Returns a user's key of the bucket at random, as a place to start a walk: it need not exist. If a page on the way is
 * not in memory, that walk waits for it, and the same random numbers then lead further. It borrows like a value. */
struct bytes engine_random_key(
    struct engine *engine, uint16_t range, uint16_t bucket, struct prng *prng);
/* Reads have lately needed the disk. So engine_prefetch() looks for pages that are not in memory, and has them read
 * in the background. */
bool engine_is_cold(const struct engine *engine);
/* Turns engine_is_cold() on after a major page fault, and off when its time is over. At least once a turn. */
void engine_watch_faults(struct engine *engine);
/* This disk read has ended. engine_poll() finds out after config.wake(), or when engine_read_event() is readable. */
bool engine_has_read(const struct engine *engine, uint64_t number);
/* A descriptor that an owner with config.background and config.machine_memory must watch. */
int engine_read_event(const struct engine *engine);
/* Starts the disk reads that wait, and ends the read transaction, so that its pages can be reused. Once a turn. */
void engine_read_done(struct engine *engine);
/* Returns the arena of decompressed values. A reader may release its values before the turn ends. */
struct value_arena *engine_values(struct engine *engine);

/* The values of the bottom store that are known to fail their checksum: the one at `index`, in no order; false after
 * the last. */
bool engine_damaged(const struct engine *engine, size_t index, struct damage_place *place_out);
/* Checks such a value again. OK: it is sound or gone, and was taken off the list (the last one has its index now).
 * ERR_AGAIN: there is a newer one in memory, and a checkpoint will replace it. ERR_CORRUPT, or why it cannot be
 * read. */
enum err engine_damaged_look(struct engine *engine, const struct damage_place *place) MUST_CHECK;

/* Walks a range in key order over all layers, as a single snapshot, from the first key >= from
 * (> from if `after`). Key and value last only during each(), which returns false to stop.
 * ERR_CORRUPT: there was a damaged value (the walk
 * went on; the value is counted in the stats). */
enum err engine_scan(struct engine *engine, uint16_t range, struct bytes from, bool after,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx) MUST_CHECK;

/* A walk over keys decompresses nothing, and its caller must not use the bytes of values. The header of a large value
 * is checked only if the caller would leave out the key because of it: */
struct engine_keys {
    int64_t now_ms; /* it has expired by then */
    uint32_t unwanted_types; /* or has one of these types: a bit for each */
    /* Small values are checked in any case, since the checksum also covers the key. If this is not NULL, only those for
     * which each() sets it to true are. */
    bool *is_listed;
};
/* As engine_scan(), for a caller that stops at the first key beyond the bucket of `from`.
 * `keys` may be NULL. each() also gets some of many deleted keys, with the value NULL, so that it can end a long
 * walk. */
enum err engine_scan_keys(struct engine *engine, uint16_t range, struct bytes from, bool after,
    const struct engine_keys *keys,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx) MUST_CHECK;
/* The same step by step, for merging ranges. A cursor must be closed before the next call that applies or polls. */
struct engine_cursor;
enum err engine_cursor_open_keys(struct engine *engine, uint16_t range, struct bytes from,
    bool after, const struct engine_keys *keys, struct engine_cursor **cursor_out) MUST_CHECK;
/* Key and value borrow until the next call. ERR_NOT_FOUND at the end; ERR_CORRUPT: this value is damaged, go on;
 * ERR_AGAIN: the key is one of many deleted ones, go on. */
enum err engine_cursor_next(
    struct engine_cursor *cursor, struct bytes *key_out, struct value *value_out) MUST_CHECK;
void engine_cursor_close(struct engine_cursor *cursor);

/* Number of keys of a bucket (expired ones not yet removed included), in all data ranges of this node, or in one:
 * exact if engine_settle() and then engine_count_runs() have returned true in this turn, else perhaps too high. Only
 * clients' buckets need the second call. */
uint64_t engine_count(const struct engine *engine, uint16_t bucket);
uint64_t engine_count_range(const struct engine *engine, uint16_t range, uint16_t bucket);
/* Until engine_count_runs() returns true, the count of a range is too high by at most `all`, and probably by about
 * `wrong`. */
struct engine_guesses {
    uint64_t all, wrong;
};
struct engine_guesses engine_guesses(const struct engine *engine, uint16_t range, uint16_t bucket);
/* Finds out which keys in memory are new, and so count, for at most 2 ms a turn. True: this is known of all. */
bool engine_settle(struct engine *engine);
/* Returns whether that is known of the keys that a client's bucket has in runs; from NODE_BUCKETS_MAX on, of all
 * buckets. If not, checkpoints find it out while the caller keeps asking, and call wake(). */
bool engine_count_runs(struct engine *engine, uint16_t bucket);
/* Returns the disk read that engine_settle() waits for, or 0; and about how many keys it has left. */
uint64_t engine_settle_read(const struct engine *engine, uint64_t *keys_out);
/* Between these two, so many threads may call engine_get(), engine_get_header() and engine_values() at once, each in
 * its read phase (base/tentative_read.h). Nothing else may happen to the engine meanwhile. Values last until the
 * end. */
enum err engine_phase_begin(struct engine *engine, uint32_t threads) MUST_CHECK;
void engine_phase_end(struct engine *engine);
/* As engine_watch_faults(), for the calling thread of a read phase. */
void engine_phase_watch_faults(struct engine *engine, uint64_t now_ns);
/* Whether the key exists, expired or not. */
bool engine_has(struct engine *engine, uint16_t range, struct bytes key);
/* Returns whether a memtable knows the key. Then *flags_out are those of its value, and TYPE_STRING if it has none. */
bool engine_peek(const struct engine *engine, uint16_t range, struct bytes key, uint8_t *flags_out);
/* As kv_ops.has_marker(), for a key that no memtable knows. True also while markers are missing or cannot be read. */
bool engine_may_have_marker(
    struct engine *engine, uint16_t range, struct bytes key, struct bytes owner);
/* Returns whether that is found to need the disk. If so, it starts the read, which engine_prefetch() returns. */
bool engine_prefetch_marker(
    struct engine *engine, uint16_t range, struct bytes key, struct bytes owner);
/* Calls each() for up to `limit` keys that exist and expired at or before `until` (ms since 1970). Looks at a bounded
 * number of keys; true: there may be more right now. A key is returned again some seconds later if it still
 * exists then: so nothing is lost if it could not be removed, or if another node must remove it. A key counts once
 * for each ENGINE_EXPIRED_KEY bytes that it begins, and only the last one may go beyond the limit. */
enum { ENGINE_EXPIRED_KEY = KEY_SIZE_SHORT + 4 };
bool engine_expired(struct engine *engine, int64_t until, uint32_t limit,
    void (*each)(void *ctx, uint16_t range, struct bytes key), void *ctx);

/* Starts a checkpoint as soon as possible and calls done() (from engine_poll(), or at once) when everything
 * applied so far is in the bottom store. During done() the store has exactly what was applied when the memtable
 * was sealed. done() gets ERR_BUSY if too many callers wait. */
void engine_checkpoint(struct engine *engine, void (*done)(void *ctx, enum err err), void *ctx);
/* done() will not be called any more for this ctx. */
void engine_checkpoint_forget(struct engine *engine, const void *ctx);
/* Gives the disk space of removed data back to the file system, in the background: engine_stats() shows how far it is.
 * A node that is idle does this by itself, slowly. ERR_BUSY: it does so now. ERR_UNSUPPORTED: this store cannot. */
enum err engine_compact(struct engine *engine) MUST_CHECK;
/* Without config.background: does one step of the checkpoint in the caller's thread. False: nothing to do. */
bool engine_checkpoint_step(struct engine *engine);

/* Snapshots of one range: a stream of chunks, made and written by worker threads (without config.background in the
 * caller's thread, from engine_poll()). The source reads the bottom store in short read transactions, so the data
 * is a mixture of states at or after meta.index. It is exact when all entries up to those that the source had
 * applied at the end of the stream are applied over it, because effects are absolute. The format of chunks is in
 * docs/formats/store.md; they have a checksum and at most SNAPSHOT_CHUNK_MAX bytes. All calls belong to the
 * owner's thread, and all snapshots and installs are closed before engine_close(). */
enum { SNAPSHOT_CHUNK_MAX = 256 << 10 };
struct snapshot;
/* *meta_out is the range's meta as it is now; chunks are from now on or later. ERR_NOT_FOUND: the
 * range was never checkpointed (call engine_checkpoint() first); ERR_CLOSED: a snapshot is being installed in it;
 * ERR_AGAIN: four are open. `may_be_stored`: the receiver takes values as they are stored, also compressed ones. */
enum err snapshot_open(struct engine *engine, uint16_t range, bool may_be_stored,
    struct range_meta *meta_out, struct snapshot **snapshot_out) MUST_CHECK;
/* The next chunk, valid until the next call: OK, ERR_AGAIN (not ready: wake() follows), ERR_NOT_FOUND (there are no
 * more), or why it failed (ERR_CORRUPT: the source is damaged; ERR_CLOSED: the range was replaced meanwhile). */
enum err snapshot_next(struct snapshot *snapshot, struct bytes *chunk_out) MUST_CHECK;
/* About the most bytes that all its chunks can have. Of values written after the meta's index, only pages of
 * collections and records of range 0 are in them, and those that are new come on top. It assumes that the rest
 * is as compressed as the chunks so far. */
uint64_t snapshot_size_max(const struct snapshot *snapshot);
/* How much was read so far. */
void snapshot_progress(const struct snapshot *snapshot, uint64_t *entries_out, uint64_t *bytes_out);
/* At any time; NULL is allowed. */
void snapshot_close(struct snapshot *snapshot);

/* Replaces everything a range has by the content of chunks. Before it begins no entry of the range may be in a
 * memtable (engine_range_in_memory() is false: checkpoint first), and none may be applied until it is done. From the
 * first change on, the stored meta has RANGE_META_INSTALLING, so that after a crash a part is not taken for the whole.
 * Sorted entries are appended to an empty database: no log write, few syncs. */
struct install;
/* A memtable has something of the range, or the expiry journal may have. A checkpoint ends that. */
bool engine_range_in_memory(const struct engine *engine, uint16_t range);
/* `meta_while` is stored at the begin. done(ctx, result) comes from engine_poll(), after install_finish() or on
 * failure. */
enum err install_begin(struct engine *engine, uint16_t range, const struct range_meta *meta_while,
    void (*done)(void *ctx, enum err result), void *ctx, struct install **install_out) MUST_CHECK;
/* Copies the chunk. ERR_AGAIN: the queue is full (wake() follows when it is not). ERR_CORRUPT: the chunk fails its
 * checksum and may be sent again. ERR_INVALID: a sound chunk that is malformed, of another range or out of order: the
 * install has failed. After a failure: the result that done() got. */
enum err install_add(struct install *install, struct bytes chunk) MUST_CHECK;
/* No more chunks: writes `meta`, without RANGE_META_INSTALLING, in the last transaction. A newer term or vote that
 * config.range_meta() gave meanwhile is kept. Without any chunk the range is empty then: so a node removes its data. */
void install_finish(struct install *install, const struct range_meta *meta);
/* The install starts no further transaction, so it cannot finish. Returns false while a transaction is still running:
 * install_close() would block, so call this again later. */
bool install_stop(struct install *install);
/* At any time, also from done(). Without install_finish() the range keeps RANGE_META_INSTALLING until an install
 * succeeds. */
void install_close(struct install *install);

struct engine_stats {
    struct wal_stats wal;
    struct kv_stats kv;
    lsn_t applied;
    lsn_t checkpointed;
    uint64_t memtable_bytes;
    uint64_t memtable_entries;
    uint64_t sealed_bytes;
    uint64_t sealed_entries;
    uint64_t cache_bytes;
    uint64_t disk_reads; /* that were left to the reader thread */
    uint64_t memory_limit;
    uint64_t checkpoints;
    uint64_t checkpoint_puts;
    uint64_t checkpoint_ns; /* spent in the last whole checkpoint */
    uint64_t checkpoint_ended_ns; /* when that was, by the monotonic clock; 0: none yet */
    uint64_t checkpoint_failures;
    bool checkpoint_running;
    uint64_t runs, run_bytes, run_index_bytes; /* sorted runs: on disk, and in memory */
    uint64_t merged; /* entries of runs that went to the trees */
    uint64_t merge_backlog; /* entries by which the runs exceed their limits */
    uint32_t scatter_percent; /* leaves that do not follow their neighbour in the file, by the last sample */
    bool full; /* engine_is_full() */
    uint64_t throttled; /* flushes that were delayed */
    uint64_t
        damaged; /* values that failed their checksum, and parts of the store with unreadable pages: each once */
    bool compacting; /* engine_compact(), or by itself */
    uint64_t compactions; /* that have ended */
    enum err compaction_result; /* of the last one */
    uint64_t given_bytes; /* disk space that they gave back */
    uint64_t scrubbed; /* values checked by the scrub */
    uint64_t scrub_rounds;
    uint64_t broken, orphans; /* collections and pages, by the scrub's last pass over each range */
};
/* Counters are since engine_open(). */
void engine_stats(struct engine *engine, struct engine_stats *stats_out);
/* Applied index of a range. */
uint64_t engine_range_applied(const struct engine *engine, uint16_t range);
/* Starts or ends the scrub of an engine that works in the background; it goes on where it was. ERR_NOMEM. */
enum err engine_set_scrub(struct engine *engine, bool on) MUST_CHECK;
/* What the scrub has found for garbage collection (storage/orphans.h). */
struct orphans *engine_orphans(struct engine *engine);

#endif
