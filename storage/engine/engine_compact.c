#include "base/check.h"
#include "base/logger.h"
#include "storage/engine/engine_internal.h"

/* Gives the disk space of removed data back to the file system (kv_ops.give_back): on request, or by itself in an idle
 * node. A thread with the lowest priority does it in small parts with pauses, so that clients and checkpoints notice
 * little.
 *
 * Removals reach the store with the next checkpoint. The pages that it frees are needed until another transaction is
 * committed, so there are two checkpoints before the rest (storage/lmdb/kv_lmdb_space.c). These also free the WAL's
 * files, which a compaction on request deletes. */

enum {
    CHECKPOINTS = 2,
    IDLE_MS = 300000, /* without a checkpoint, which every write leads to */
    SPARE_LEAST = 64 << 20,
    SPARE_PART = 4, /* of the space that the store takes */
    FAILURES_MAX = 10, /* steps of the checkpoint that it waits for */
    PART_BYTES = 16 << 20,
    PAUSE_MS = 2,
    SLOW_PAUSE_MS = 250,
};

static void compaction_end(struct compaction *compaction, enum err result)
{
    atomic_store(&compaction->result, result);
    atomic_fetch_add(&compaction->runs, 1);
    atomic_store(&compaction->state, COMPACTION_IDLE);
}

/* The thread's step: one whole compaction. */
static bool give_back(void *ctx)
{
    struct engine *engine = ctx;
    struct compaction *compaction = &engine->compaction;
    if (atomic_load(&compaction->state) != COMPACTION_RUNS) return false;
    uint64_t pause_ns = (compaction->slowly ? SLOW_PAUSE_MS : PAUSE_MS) * UINT64_C(1000000);
    uint64_t place = 0, all = 0;
    enum err err;
    do {
        uint64_t given = 0;
        thread_unlock(&compaction->thread);
        err = engine->config.kv->give_back(engine->kv, &place, PART_BYTES, &given);
        thread_lock(&compaction->thread);
        all += given;
        atomic_fetch_add(&compaction->given_bytes, given);
    } while (err == OK && place != 0 && thread_rest(&compaction->thread, pause_ns));
    if (err == OK)
        log_info(
            "disk space was returned to the file system", "bytes=%llu", (unsigned long long)all);
    else
        log_warn("disk space cannot be returned to the file system; check the disk, then run "
                 "`duramen compact` again",
            "error=%s", err_name(err));
    compaction_end(compaction, err);
    return true;
}

static void compaction_start(struct engine *engine)
{
    struct compaction *compaction = &engine->compaction;
    ASSERT(atomic_load(&compaction->state) == COMPACTION_WAITS);
    thread_lock(&compaction->thread);
    atomic_store(&compaction->state, COMPACTION_RUNS);
    struct thread_config config = {
        .name = "compaction", .step = give_back, .ctx = engine, .idle = true};
    bool started = compaction->thread.started || thread_start(&compaction->thread, config) == OK;
    thread_wake(&compaction->thread);
    thread_unlock(&compaction->thread);
    if (!started) compaction_end(compaction, ERR_NOMEM);
}

static void on_checkpoint(void *ctx, enum err err)
{
    struct engine *engine = ctx;
    engine->compaction.waits = false;
    if (err == OK) return;
    /* too many wait for one: the next tick asks again */
    if (err == ERR_BUSY) {
        engine->compaction.checkpoints++;
        return;
    }
    engine->compaction.checkpoints = 0;
    compaction_end(&engine->compaction, err);
}

/* The next checkpoint, or what comes behind the last one. */
static void go_on(struct engine *engine)
{
    if (engine->compaction.waits || atomic_load(&engine->compaction.state) != COMPACTION_WAITS)
        return;
    if (engine->compaction.checkpoints == 0) {
        if (wal_is_shrinking(engine->wal)) return;
        if (!engine->compaction.slowly && wal_surplus(engine->wal, 0) > 0)
            wal_shrink(engine->wal, 0);
        else
            compaction_start(engine);
        return;
    }
    /* deleted keys keep their space until their runs are merged */
    engine->compaction.checkpoints = engine_has_runs(engine) ? CHECKPOINTS : engine->compaction.checkpoints - 1;
    engine->compaction.waits = true;
    engine_checkpoint(engine, on_checkpoint, engine);
}

/* The checkpoint it waits for may find no room for long. Who asked gets an answer. */
static void give_up_waiting(struct engine *engine)
{
    uint64_t failures = atomic_load(&engine->checkpoint.failures) - engine->compaction.failures;
    if (!engine->compaction.waits || failures < FAILURES_MAX) return;
    engine_checkpoint_forget(engine, engine);
    on_checkpoint(engine, ERR_FULL);
}

static enum err begin(struct engine *engine, bool slowly)
{
    if (engine->config.kv->give_back == NULL) return ERR_UNSUPPORTED;
    if (atomic_load(&engine->compaction.state) != COMPACTION_IDLE) return ERR_BUSY;
    atomic_store(&engine->compaction.state, COMPACTION_WAITS);
    engine->compaction.slowly = slowly;
    engine->compaction.checkpoints = CHECKPOINTS;
    engine->compaction.failures = atomic_load(&engine->checkpoint.failures);
    go_on(engine);
    return OK;
}

enum err engine_compact(struct engine *engine)
{
    return begin(engine, false);
}

bool engine_is_compacting(const struct engine *engine)
{
    return atomic_load(&engine->compaction.state) != COMPACTION_IDLE ||
        engine->compaction.runs_seen != atomic_load(&engine->compaction.runs) ||
        atomic_load(&engine->checkpoint.room_asked);
}

/* Whether an idle node gives disk space back. */
static bool wants_compaction(const struct kv_stats *stats)
{
    uint64_t taken = stats->used_bytes + stats->spare_bytes;
    return stats->spare_bytes >= SPARE_LEAST && stats->spare_bytes > taken / SPARE_PART;
}

/* Once for what was written since the last time. */
static bool is_idle(struct engine *engine)
{
    uint64_t now_ns = engine_now_ns(engine), idle_ns = (uint64_t)IDLE_MS * 1000000u;
    uint64_t ended_ns = atomic_load(&engine->checkpoint.ended_ns);
    if (engine->compaction.looked_ns == 0) engine->compaction.looked_ns = now_ns;
    if (now_ns - engine->compaction.looked_ns < idle_ns || now_ns - ended_ns < idle_ns)
        return false;
    return !engine->active.used && engine->sealed.memtable == NULL && !engine_has_runs(engine);
}

void engine_compact_tick(struct engine *engine)
{
    const struct kv_ops *ops = engine->config.kv;
    if (ops->give_back == NULL) return;
    give_up_waiting(engine);
    go_on(engine);
    uint64_t runs = atomic_load(&engine->compaction.runs);
    if (engine->compaction.runs_seen != runs) engine_reserve_anew(engine);
    engine->compaction.runs_seen = runs;
    if (!is_idle(engine)) return;
    engine->compaction.looked_ns = engine_now_ns(engine);
    uint64_t puts = atomic_load(&engine->checkpoint.puts);
    if (engine->compaction.puts_known && engine->compaction.puts == puts) return;
    engine->compaction.puts_known = true;
    engine->compaction.puts = puts;
    struct kv_stats stats;
    ops->stats(engine->kv, &stats);
    /* if it cannot begin, there is another time */
    if (wants_compaction(&stats)) (void)!begin(engine, true);
}
