#include "base/units.h"
#include "storage/engine_internal.h"

/* How the store and the WAL share a disk.
 *
 * Each takes the space that it needs while there is some. When the store cannot reserve what it wants, it gets space in
 * this order, and a write is refused only if none of it is enough:
 *
 * 1. The WAL deletes spare files. The store tries again after each, so the WAL loses no more than it must.
 * 2. Writers wait for a checkpoint. That frees WAL files, and the part of the reserve that the memtable has not needed.
 * 3. The WAL drops the files that it keeps for lagging replicas and for a continuous backup, the oldest first. */

enum {
    RETRY_MS = 100, /* an older result of reserving space is no reason to delete a file */
    SETTLE_MS = 1000, /* for the space of a deleted file to reach the store's reserve */
    UNUSED_PAUSE_MS = 250, /* between deletions that nobody waits for */
    USEFUL_ROOM =
        32 << 20, /* with less, writers would wait for one small checkpoint after another */
};

static uint64_t ms_since_shrinking(const struct engine *engine)
{
    if (wal_is_shrinking(engine->wal)) return 0;
    if (engine->shrunk_ns == 0) return UINT64_MAX;
    return (engine_now_ns(engine) - engine->shrunk_ns) / MILLISECOND;
}

/* The reserve is too small for a write of `size` bytes even with empty memtables. */
static bool is_too_small(const struct engine *engine, size_t size)
{
    return checkpoint_lacks_room(
        &engine->checkpoint, engine->config.kv->growth(engine->kv, 1, size));
}

bool engine_expects_room(const struct engine *engine, size_t size)
{
    if (engine->wal == NULL || atomic_load(&engine->checkpoint.failing)) return false;
    if (ms_since_shrinking(engine) < SETTLE_MS || !is_too_small(engine, size)) return true;
    return wal_surplus(engine->wal, engine->config.low_water(engine->config.ctx)) > 0;
}

/* Returns the LSN up to which the WAL must give up the records that it keeps for readers; 0: it may keep them. */
static lsn_t given_up_lsn(const struct engine *engine)
{
    size_t size = engine_write_wait(engine) == ENGINE_WAIT_DISK_SPACE ? engine->waiting_size : 0;
    bool must = atomic_load(&engine->checkpoint.failing) ||
        is_too_small(engine, size > USEFUL_ROOM / 2 ? size : USEFUL_ROOM / 2);
    return must ? engine->checkpointed : 0;
}

void engine_shrink_wal(struct engine *engine, uint64_t unused_ms)
{
    struct checkpoint *checkpoint = &engine->checkpoint;
    struct wal *wal = engine->wal;
    if (wal_is_shrinking(wal)) {
        engine->shrunk_ns = engine_now_ns(engine);
        return;
    }
    bool is_short = atomic_load(&checkpoint->room_short);
    lsn_t lsn = is_short ? given_up_lsn(engine) : 0;
    uint64_t surplus = wal_surplus(wal, lsn);
    if (surplus == 0) return;
    if (!is_short) {
        if (ms_since_shrinking(engine) < UNUSED_PAUSE_MS) return;
        wal_shrink_unused(wal, unused_ms * MILLISECOND);
    } else if (atomic_load(&checkpoint->room_looked_ns) <= engine->shrunk_ns ||
        checkpoint_room_age_ms(checkpoint) > RETRY_MS) {
        checkpoint_room_retry(checkpoint);
    } else {
        wal_shrink(wal, lsn);
    }
    if (wal_surplus(wal, lsn) < surplus) engine->shrunk_ns = engine_now_ns(engine);
}

/* No checkpoint frees a WAL file of the transaction before its last entry is logged, so all of them must fit at once.
 * The store may have reserved the space for them when the memtable was larger. */
bool engine_fits_large(struct engine *engine, uint64_t growth, size_t size)
{
    const struct kv_ops *ops = engine->config.kv;
    if (ops->available == NULL) return true;
    uint64_t of_wal = size + 4 * (uint64_t)wal_record_size_max(engine->wal);
    uint64_t available =
        ops->available(engine->kv) + wal_surplus(engine->wal, engine->checkpointed);
    if (available < growth + of_wal) return false;
    if (available < atomic_load(&engine->checkpoint.room) + of_wal)
        checkpoint_room_release(&engine->checkpoint, growth);
    return true;
}
