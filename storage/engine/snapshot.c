#include "storage/engine/snapshot.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/stored.h"
#include "storage/damage.h"
#include "storage/engine/range_chunk.h"
#include "storage/kv/compression.h"
#include "storage/kv/engine_meta.h"
#include "storage/patch.h"

/* Sources of snapshots. Every chunk is read in a transaction of its own, because a long transaction keeps LMDB
 * from reusing pages. So the chunks of a snapshot may have different states of the data, later ones towards its
 * end; what was written meanwhile is in the log, and applying it over any of these states gives the same result.
 * For the same reason, values written after the snapshot's index are left out: the log brings them. So a snapshot is
 * never larger than its range was at the start, however fast the range grows. The exceptions are pages of collections,
 * and values that may have been patched: the log may bring only patches for them. They grow by no more than the log
 * does. Nothing is left out of range 0: a node loads members, buckets and users from it before the log has come, and
 * would take a missing record for deleted.
 *
 * Compressed values may go as they are stored. Each dictionary then goes just before its first value, so the receiver
 * gets none that the range does not use, and also one that was trained after the snapshot began.
 *
 * One thread makes chunks ahead, a few for each snapshot, taking turns. Chunks are in a ring: `made` counts what
 * the worker finished, `taken` what the owner has asked for; the last one taken stays in place until the next
 * is.  */

enum { AHEAD = 4, RING = AHEAD + 1 };
enum { SKIP_BYTES_MAX = 4 << 20 }; /* of values left out, in one read transaction */

struct chunk_slot {
    uint8_t *memory;
    struct bytes chunk;
};

struct snapshot {
    struct sources *sources;
    uint16_t range;
    uint64_t index, size; /* of the range, when the snapshot was opened */
    uint64_t whole_from; /* likewise; up to there, any entry may have patched a key unnoticed */
    bool as_stored;
    struct kv_read *read;
    struct chunk_slot ring[RING];

    /* under the lock */
    uint64_t made;
    uint64_t taken;
    bool busy; /* the worker is at it */
    bool ended;
    enum err result; /* once ended */

    /* the worker's */
    uint16_t last_size;
    uint8_t last[KEY_SIZE_MAX_STORED]; /* last key given; none yet: size 0 */
    uint8_t *big; /* a value that goes in parts, copied: the store may have another one next time */
    struct value big_value;
    size_t big_offset;
    bool has_sent[DICTIONARIES_MAX];
    _Atomic uint64_t saved; /* by the compression of the values in its chunks */
    _Atomic uint64_t entries;
    _Atomic uint64_t bytes;
};

/* ---- making chunks ---- */

static enum err usable(struct snapshot *snapshot, struct range_meta *meta_out)
{
    const struct kv_ops *ops = snapshot->sources->config.ops;
    TRY(meta_get_range(ops, snapshot->read, snapshot->range, meta_out));
    return (meta_out->flags & RANGE_META_INSTALLING) != 0 ? ERR_CLOSED : OK;
}

static struct bytes last_key(const struct snapshot *snapshot)
{
    return bytes_of(snapshot->last, snapshot->last_size);
}

static void remember(struct snapshot *snapshot, struct bytes key)
{
    ASSERT(key.size <= sizeof snapshot->last);
    memcpy(snapshot->last, key.at, key.size);
    snapshot->last_size = (uint16_t)key.size;
}

static void make_part(struct snapshot *snapshot, struct range_chunk *chunk)
{
    snapshot->big_offset +=
        range_chunk_part(chunk, last_key(snapshot), &snapshot->big_value, snapshot->big_offset);
    if (snapshot->big_offset < snapshot->big_value.bytes.size) return;
    free(snapshot->big);
    snapshot->big = NULL;
}

static enum err begin_big(
    struct snapshot *snapshot, struct range_chunk *chunk, struct bytes key, struct value *value)
{
    snapshot->big = malloc(value->bytes.size);
    if (snapshot->big == NULL) return ERR_NOMEM;
    memcpy(snapshot->big, value->bytes.at, value->bytes.size);
    snapshot->big_value = *value;
    snapshot->big_value.bytes.at = snapshot->big;
    snapshot->big_offset = 0;
    remember(snapshot, key);
    atomic_fetch_add_explicit(&snapshot->entries, 1, memory_order_relaxed);
    make_part(snapshot, chunk);
    return OK;
}

static bool may_be_patched(
    const struct snapshot *snapshot, struct bytes key, const struct value *value)
{
    size_t plain_size = value->bytes.size + (size_t)compression_saving(value);
    return stored_decode_key(key).kind == NODE_PART_BUCKETS ||
        (patch_may_give(load_u16_be(key.at), plain_size) &&
            (value->version <= snapshot->whole_from ||
                value->version <= snapshot->sources->config.key_patched[snapshot->range]));
}

static bool is_left_out(
    const struct snapshot *snapshot, struct bytes key, const struct value *value)
{
    return snapshot->range != 0 && value->version > snapshot->index &&
        !may_be_patched(snapshot, key, value);
}

/* ERR_NOT_FOUND: the range has no more. ERR_AGAIN: all values so far were left out.
 * *kind_out is changed if the chunk became a part or a dictionary. */
static enum err fill_entries(
    struct snapshot *snapshot, struct range_chunk *chunk, uint8_t *kind_out)
{
    const struct kv_ops *ops = snapshot->sources->config.ops;
    const struct compression *compression = ops->compression(snapshot->sources->config.kv);
    int64_t saved = 0;
    void *cursor;
    TRY(ops->cursor_open(snapshot->read, snapshot->range, &cursor));
    struct bytes key;
    struct value value;
    struct bytes from = last_key(snapshot);
    enum err err = ops->cursor_seek(cursor, from, &key, &value);
    if ((err == OK || err == ERR_CORRUPT) && from.size > 0 && bytes_equal(key, from))
        err = ops->cursor_next(cursor, &key, &value);
    for (size_t skipped = 0; err == OK && skipped < SKIP_BYTES_MAX;) {
        uint8_t id = 0;
        struct bytes dictionary = {0};
        if (value.is_compressed)
            err = compression_dictionary_of(compression, &value, &id, &dictionary);
        if (err != OK) break;
        int64_t saving = compression_saving(&value);
        if (is_left_out(snapshot, key, &value)) {
            skipped += key.size + value.bytes.size;
        } else if (value.is_compressed && !snapshot->has_sent[id]) {
            if (chunk->entries > 0) break;
            range_chunk_dictionary(chunk, id, dictionary);
            snapshot->has_sent[id] = true;
            *kind_out = RANGE_CHUNK_DICTIONARY;
            break;
        } else if (saved + saving <= RANGE_CHUNK_SAVED_MAX && range_chunk_add(chunk, key, &value)) {
            saved += saving;
        } else {
            if (chunk->entries > 0) break;
            err = begin_big(snapshot, chunk, key, &value);
            *kind_out = RANGE_CHUNK_PART;
            break;
        }
        remember(snapshot, key);
        err = ops->cursor_next(cursor, &key, &value);
    }
    if (err == ERR_CORRUPT) {
        log_error("a range cannot be copied to another node because a value is damaged here; check "
                  "the disk",
            "range=%u", snapshot->range);
        damage_note(snapshot->sources->config.damage, snapshot->range, key);
    }
    ops->cursor_close(cursor);
    atomic_fetch_add_explicit(&snapshot->saved, (uint64_t)saved, memory_order_relaxed);
    if (err == OK && chunk->entries == 0) return ERR_AGAIN;
    return err == ERR_NOT_FOUND && chunk->entries > 0 ? OK : err;
}

static enum err make_chunk(struct snapshot *snapshot, struct chunk_slot *slot)
{
    const struct kv_ops *ops = snapshot->sources->config.ops;
    if (slot->memory == NULL) slot->memory = malloc(SNAPSHOT_CHUNK_MAX);
    if (slot->memory == NULL) return ERR_NOMEM;
    struct range_chunk chunk;
    range_chunk_begin(&chunk, slot->memory, SNAPSHOT_CHUNK_MAX);
    uint8_t kind = snapshot->as_stored ? RANGE_CHUNK_STORED : RANGE_CHUNK_ENTRIES;
    if (snapshot->big != NULL) {
        make_part(snapshot, &chunk);
        kind = RANGE_CHUNK_PART;
    } else {
        TRY(ops->read_renew(snapshot->read));
        struct range_meta meta;
        enum err err = usable(snapshot, &meta);
        if (err == OK) err = fill_entries(snapshot, &chunk, &kind);
        ops->read_reset(snapshot->read);
        if (err != OK) return err;
    }
    slot->chunk = range_chunk_end(&chunk, snapshot->range, kind);
    if (kind == RANGE_CHUNK_ENTRIES || kind == RANGE_CHUNK_STORED)
        atomic_fetch_add_explicit(&snapshot->entries, chunk.entries, memory_order_relaxed);
    atomic_fetch_add_explicit(&snapshot->bytes, slot->chunk.size, memory_order_relaxed);
    return OK;
}

/* lock held; NULL: nothing to do */
static struct snapshot *next_turn(struct sources *sources)
{
    for (unsigned i = 0; i < SOURCES_MAX; i++) {
        struct snapshot *snapshot = sources->open[sources->turn++ % SOURCES_MAX];
        if (snapshot == NULL || snapshot->ended) continue;
        if (snapshot->made - snapshot->taken < AHEAD) return snapshot;
    }
    return NULL;
}

bool sources_step(void *ctx)
{
    struct sources *sources = ctx;
    struct snapshot *snapshot = next_turn(sources);
    if (snapshot == NULL) return false;
    snapshot->busy = true;
    struct chunk_slot *slot = &snapshot->ring[snapshot->made % RING];
    thread_unlock(&sources->thread);
    enum err err = make_chunk(snapshot, slot);
    thread_lock(&sources->thread);
    snapshot->busy = false;
    if (err == OK) {
        snapshot->made++;
    } else if (err != ERR_AGAIN) {
        snapshot->ended = true;
        snapshot->result = err;
    }
    thread_wake(&sources->thread);
    if (sources->config.background)
        thread_notify(&sources->thread, sources->config.wake, sources->config.wake_ctx);
    return true;
}

/* ---- the owner's calls ---- */

void sources_deinit(struct sources *sources)
{
    for (int i = 0; i < SOURCES_MAX; i++)
        ASSERT(sources->open[i] == NULL);
    thread_stop(&sources->thread);
}

static enum err add(struct sources *sources, struct snapshot *snapshot)
{
    struct thread_config config = {
        .name = "snapshot out", .step = sources_step, .ctx = sources, .nice = 10};
    if (sources->config.background && !sources->thread.started)
        TRY(thread_start(&sources->thread, config));
    enum err err = ERR_AGAIN;
    thread_lock(&sources->thread);
    for (int i = 0; i < SOURCES_MAX && err != OK; i++) {
        if (sources->open[i] != NULL) continue;
        sources->open[i] = snapshot;
        err = OK;
    }
    thread_wake(&sources->thread);
    thread_unlock(&sources->thread);
    return err;
}

enum err sources_open(struct sources *sources, uint16_t range, bool may_be_stored,
    struct range_meta *meta_out, struct snapshot **snapshot_out)
{
    const struct kv_ops *ops = sources->config.ops;
    struct snapshot *snapshot = calloc(1, sizeof *snapshot);
    if (snapshot == NULL) return ERR_NOMEM;
    snapshot->sources = sources;
    snapshot->range = range;
    snapshot->as_stored =
        may_be_stored && compression_is_enabled(ops->compression(sources->config.kv));
    struct range_meta meta;
    enum err err = ops->read_begin(sources->config.kv, &snapshot->read);
    if (err == OK) {
        if (snapshot->as_stored) ops->decompressor(snapshot->read)->unpacks = UNPACK_AS_STORED;
        err = usable(snapshot, &meta);
        if (err == OK) err = ops->size(snapshot->read, range, &snapshot->size);
        if (err == OK) snapshot->index = meta.index;
        if (err == OK) snapshot->whole_from = meta.whole_from;
        ops->read_reset(snapshot->read);
        if (err == OK) err = add(sources, snapshot);
        if (err != OK) ops->read_end(snapshot->read);
    }
    if (err != OK) {
        free(snapshot);
        return err;
    }
    *meta_out = meta;
    *snapshot_out = snapshot;
    return OK;
}

enum err snapshot_next(struct snapshot *snapshot, struct bytes *chunk_out)
{
    struct sources *sources = snapshot->sources;
    enum err err = ERR_AGAIN;
    thread_lock(&sources->thread);
    if (snapshot->made > snapshot->taken) {
        *chunk_out = snapshot->ring[snapshot->taken++ % RING].chunk;
        thread_wake(&sources->thread);
        err = OK;
    } else if (snapshot->ended) {
        err = snapshot->result;
    }
    thread_unlock(&sources->thread);
    return err;
}

void snapshot_progress(const struct snapshot *snapshot, uint64_t *entries_out, uint64_t *bytes_out)
{
    *entries_out = atomic_load_explicit(&snapshot->entries, memory_order_relaxed);
    *bytes_out = atomic_load_explicit(&snapshot->bytes, memory_order_relaxed);
}

uint64_t snapshot_size_max(const struct snapshot *snapshot)
{
    double bytes = (double)atomic_load_explicit(&snapshot->bytes, memory_order_relaxed);
    double saved = (double)atomic_load_explicit(&snapshot->saved, memory_order_relaxed);
    if (bytes == 0 || saved == 0) return snapshot->size;
    return (uint64_t)((double)snapshot->size * bytes / (bytes + saved));
}

void snapshot_close(struct snapshot *snapshot)
{
    if (snapshot == NULL) return;
    struct sources *sources = snapshot->sources;
    thread_lock(&sources->thread);
    snapshot->ended = true;
    while (snapshot->busy)
        thread_wait(&sources->thread);
    for (int i = 0; i < SOURCES_MAX; i++) {
        if (sources->open[i] == snapshot) sources->open[i] = NULL;
    }
    thread_unlock(&sources->thread);
    sources->config.ops->read_end(snapshot->read);
    for (int i = 0; i < RING; i++)
        free(snapshot->ring[i].memory);
    free(snapshot->big);
    free(snapshot);
}
