#include "base/units.h"
#include "storage/engine/engine_internal.h"

/* How the store and the WAL share a disk.
 *
 * Each takes the space that it needs while there is some. When the store cannot reserve what it wants, it gets space in
 * this order, and a write is refused only if none of it is enough:
 *
 * 1. The WAL deletes spare files. The store tries again after each, so the WAL loses no more than it must.
 * 2. Writers wait for a checkpoint. That frees WAL files, and the part of the reserve that the memtable has not needed.
 * 3. The WAL drops the files that it keeps for lagging replicas and for a continuous backup, the oldest first. */

enum {
    RETRY_MS = 500, /* an older result of reserving space is no reason to delete a file */
    UNUSED_PAUSE_MS = 250, /* between deletions that nobody waits for */
    /* A reserve that cannot take a full memtable, or one of this size, is as good as used up. Writers are then told
     * that the disk is full, and do not wait for one small checkpoint after another. */
    MEMTABLE_LEAST = 48 << 20,
};

/* A checkpoint alone cannot make enough space for a write of `size` bytes. */
static bool is_too_small(const struct engine *engine, size_t size)
{
    uint64_t least = engine->seal_bytes < MEMTABLE_LEAST ? engine->seal_bytes : MEMTABLE_LEAST;
    uint64_t bytes = size > least ? size : least;
    uint64_t growth = engine->config.kv->growth(engine->kv, 1, bytes);
    return checkpoint_lacks_room(&engine->checkpoint, growth);
}

bool engine_expects_room(const struct engine *engine, size_t size)
{
    if (engine->wal == NULL || atomic_load(&engine->checkpoint.failing)) return false;
    if (engine->has_shrunk || wal_is_shrinking(engine->wal) || !is_too_small(engine, size))
        return true;
    /* a file that is being created has taken space, and may be surplus next */
    return wal_is_growing(engine->wal) ||
        wal_surplus(engine->wal, engine->config.low_water(engine->config.ctx)) > 0;
}

/* Returns the LSN up to which the WAL must give up the records that it keeps for readers; 0: it may keep them. */
static lsn_t given_up_lsn(const struct engine *engine)
{
    size_t size = engine_write_wait(engine) == ENGINE_WAIT_DISK_SPACE ? engine->waiting_size : 0;
    bool must = atomic_load(&engine->checkpoint.failing) || is_too_small(engine, size);
    return must ? engine->checkpointed : 0;
}

void engine_shrink_wal(struct engine *engine, uint64_t unused_ms)
{
    struct checkpoint *checkpoint = &engine->checkpoint;
    struct wal *wal = engine->wal;
    if (wal_is_shrinking(wal)) return;
    if (!atomic_load(&checkpoint->room_short)) {
        engine->has_shrunk = false;
        if (engine_now_ns(engine) < engine->shrink_due_ns) return;
        engine->shrink_due_ns = engine_now_ns(engine) + UNUSED_PAUSE_MS * MILLISECOND;
        wal_shrink_unused(wal, unused_ms * MILLISECOND);
        return;
    }
    lsn_t lsn = given_up_lsn(engine);
    if (!engine->has_shrunk && (wal_surplus(wal, lsn) == 0 || atomic_load(&checkpoint->room_asked)))
        return;
    bool is_stale = engine->has_shrunk || checkpoint_room_age_ms(checkpoint) > RETRY_MS;
    if (is_stale) {
        checkpoint_room_retry(checkpoint);
    } else {
        wal_shrink(wal, lsn);
    }
    engine->has_shrunk = !is_stale;
}

/* No checkpoint frees a WAL file of a transaction before its last entry is logged, so all of them must fit at once. */
static uint64_t wal_need(const struct engine *engine, size_t size)
{
    return size + 4 * (uint64_t)wal_record_size_max(engine->wal);
}

/* The disk space that the store and the WAL could use if the WAL kept no record up to `lsn`. */
static uint64_t space_after(const struct engine *engine, lsn_t lsn)
{
    return engine->config.kv->available(engine->kv) + wal_surplus(engine->wal, lsn);
}

bool engine_delays_large(struct engine *engine, size_t size)
{
    const struct kv_ops *ops = engine->config.kv;
    if (ops->available == NULL || atomic_load(&engine->checkpoint.failing)) return false;
    lsn_t applied = engine->config.low_water(engine->config.ctx);
    size_t stored_size = size + size / 4; /* pages have headers and keys */
    bool delays =
        wal_surplus(engine->wal, applied) > wal_surplus(engine->wal, engine->checkpointed) &&
        space_after(engine, engine->checkpointed) <
            engine_growth(engine, stored_size) + wal_need(engine, stored_size) &&
        space_after(engine, applied) >= ops->growth(engine->kv, 1, size) + wal_need(engine, size);
    if (!delays) return false;
    engine->seal_wanted = true;
    engine->waiting_for = ENGINE_WAIT_DISK_SPACE;
    engine->waiting_since_ns = engine_now_ns(engine);
    engine->waiting_size = 0;
    return true;
}

bool engine_fits_large(struct engine *engine, size_t size)
{
    if (engine->config.kv->available == NULL) return true;
    uint64_t growth = engine_growth(engine, size), of_wal = wal_need(engine, size);
    uint64_t space = space_after(engine, engine->checkpointed);
    if (space < growth + of_wal) return false;
    /* the store may have reserved the WAL's part for an earlier write */
    if (space < atomic_load(&engine->checkpoint.room) + of_wal)
        checkpoint_room_release(&engine->checkpoint, growth);
    return true;
}

void engine_release_reserve(struct engine *engine, size_t size)
{
    struct checkpoint *checkpoint = &engine->checkpoint;
    if (engine->config.kv->release == NULL) return;
    uint64_t growth = engine_growth(engine, size);
    if (atomic_load(&checkpoint->room) > growth + 2 * checkpoint->room_ahead)
        checkpoint_room_release(checkpoint, growth);
}
