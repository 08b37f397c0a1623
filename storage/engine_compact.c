#include "base/check.h"
#include "storage/engine_internal.h"

/* When disk space of removed data is given back: when somebody asks, or by itself in a node that has nothing else to
 * do.
 *
 * Removals reach the store with the next checkpoint. The pages that it frees are needed until another transaction is
 * committed, so there are two checkpoints before the rest (storage/kv_lmdb_space.c). */

enum {
    CHECKPOINTS = 2,
    IDLE_MS = 300000, /* without a checkpoint, which every write leads to */
    SPARE_LEAST = 64 << 20,
    SPARE_PART = 4, /* of the space that the store takes */
    FAILURES_MAX = 10, /* steps of the checkpoint that it waits for */
};

static void on_checkpoint(void *ctx, enum err err)
{
    struct engine *engine = ctx;
    engine->compact_waits = false;
    if (err == OK) return;
    /* too many wait for one: the next tick asks again */
    if (err == ERR_BUSY) {
        engine->compact_checkpoints++;
        return;
    }
    engine->compact_checkpoints = 0;
    compaction_end(&engine->compaction, err);
}

/* The next checkpoint, or what comes behind the last one. */
static void go_on(struct engine *engine)
{
    if (engine->compact_waits || atomic_load(&engine->compaction.state) != COMPACTION_WAITS) return;
    if (engine->compact_checkpoints == 0) {
        compaction_start(&engine->compaction, engine->compact_slowly);
        return;
    }
    engine->compact_checkpoints--;
    engine->compact_waits = true;
    engine_checkpoint(engine, on_checkpoint, engine);
}

/* The checkpoint it waits for may find no room for long. Who asked gets an answer. */
static void give_up_waiting(struct engine *engine)
{
    uint64_t failures = atomic_load(&engine->checkpoint.failures) - engine->compact_failures;
    if (!engine->compact_waits || failures < FAILURES_MAX) return;
    engine_checkpoint_forget(engine, engine);
    on_checkpoint(engine, ERR_FULL);
}

static enum err begin(struct engine *engine, bool slowly)
{
    if (engine->config.kv->give_back == NULL) return ERR_UNSUPPORTED;
    if (atomic_load(&engine->compaction.state) != COMPACTION_IDLE) return ERR_BUSY;
    atomic_store(&engine->compaction.state, COMPACTION_WAITS);
    engine->compact_slowly = slowly;
    engine->compact_checkpoints = CHECKPOINTS;
    engine->compact_failures = atomic_load(&engine->checkpoint.failures);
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
        engine->compact_runs != atomic_load(&engine->compaction.runs) ||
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
    if (engine->compact_looked_ns == 0) engine->compact_looked_ns = now_ns;
    if (now_ns - engine->compact_looked_ns < idle_ns || now_ns - ended_ns < idle_ns) return false;
    return !engine->active.used && engine->sealed.memtable == NULL;
}

void engine_compact_tick(struct engine *engine)
{
    const struct kv_ops *ops = engine->config.kv;
    if (ops->give_back == NULL) return;
    give_up_waiting(engine);
    go_on(engine);
    uint64_t runs = atomic_load(&engine->compaction.runs);
    if (engine->compact_runs != runs) engine_reserve_anew(engine);
    engine->compact_runs = runs;
    if (!is_idle(engine)) return;
    engine->compact_looked_ns = engine_now_ns(engine);
    uint64_t puts = atomic_load(&engine->checkpoint.puts);
    if (engine->compact_known && engine->compact_puts == puts) return;
    engine->compact_known = true;
    engine->compact_puts = puts;
    struct kv_stats stats;
    ops->stats(engine->kv, &stats);
    /* if it cannot begin, there is another time */
    if (wants_compaction(&stats)) (void)!begin(engine, true);
}
