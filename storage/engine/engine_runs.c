#include "base/stored.h"
#include "base/units.h"
#include "storage/engine/engine_internal.h"

/* What the engine's owner decides about sorted runs: their limits, and when a checkpoint is due for their sake. */

enum {
    INDEX_SHARE = 4, /* of the memory budget */
    DEPTH = 64,
    BATCH_MIN = 64,
    IDLE_MS = 300000,
    COUNTS_MS = 10000, /* of exact counts after a caller has asked for them */
    FUTILE_MS = 1000, /* the pause after a checkpoint whose upkeep had no step, as on a full disk */
    TINY_PAGE_SIZE = 128,
    TINY_DEPTH = 4,
    TINY_ENTRIES = 24,
    TINY_IDLE_MS = 4000,
    TINY_COUNTS_MS = 200,
    YIELDS_FROM_PERCENT = 10, /* of the active memtable: before writers are paced */
};

enum err engine_open_runs(struct engine *engine)
{
    const struct engine_config *config = &engine->config;
    engine->run_limits = (struct run_limits){.page_bytes = KV_PAGE_SIZE,
        .batch_min = BATCH_MIN,
        .depth = DEPTH,
        .store_min = config->memory,
        .index_max = config->memory / INDEX_SHARE,
        .memtable_bytes = engine->seal_bytes,
        .idle_ms = IDLE_MS,
        .counts_ms = COUNTS_MS};
    if (config->tiny_runs) {
        engine->run_limits = (struct run_limits){.page_bytes = TINY_PAGE_SIZE,
            .batch_min = 1,
            .depth = TINY_DEPTH,
            .entries_min = TINY_ENTRIES,
            .index_max = config->memory,
            .idle_ms = TINY_IDLE_MS,
            .counts_ms = TINY_COUNTS_MS};
    }
    TRY(runs_open(config->kv, engine->kv, &engine->runs));
    engine->config.kv = &engine->runs->ops;
    engine->run_totals = runs_totals(engine->runs);
    engine->allows_runs = engine->run_totals.generation > 0; /* also while the WAL is replayed */
    engine->runs_chosen_ns = engine_now_ns(engine);
    return OK;
}

void engine_allow_runs(struct engine *engine)
{
    engine->allows_runs = true;
}

const struct kv_ops *engine_kv_ops(const struct engine *engine)
{
    return engine->config.kv;
}

/* ---- counts ---- */

static bool wants_counts(const struct engine *engine)
{
    return engine_now_ns(engine) < engine->counts_until_ns;
}

/* A flush in a memtable makes the count exact, before a checkpoint has removed the keys. */
static bool is_flushed(const struct engine *engine, const struct guessed_stack *stack)
{
    const struct memtable *sealed = engine->sealed.memtable;
    return memtable_cleared(engine->active.memtable, stack->range, stack->bucket) ||
        (sealed != NULL && memtable_cleared(sealed, stack->range, stack->bucket));
}

static bool is_guessed(const struct engine *engine, uint16_t bucket)
{
    if (engine->guessed_count == 0) return engine->run_totals.is_guessed; /* true: a read failed */
    for (size_t i = 0; i < engine->guessed_count; i++) {
        const struct guessed_stack *stack = &engine->guessed[i];
        if ((bucket >= NODE_BUCKETS_MAX || stored_decode(stack->bucket).owner == bucket) &&
            !is_flushed(engine, stack))
            return true;
    }
    return false;
}

struct engine_guesses engine_guesses(const struct engine *engine, uint16_t range, uint16_t bucket)
{
    struct engine_guesses guesses = {0};
    for (size_t i = 0; i < engine->guessed_count; i++) {
        const struct guessed_stack *stack = &engine->guessed[i];
        if (stack->range == range && stack->bucket == bucket && !is_flushed(engine, stack))
            guesses = stack->guesses;
    }
    if (engine->guessed_count == 0 && engine->run_totals.is_guessed)
        guesses.all = engine->run_totals.entries;
    if (engine->sealed.memtable != NULL && atomic_load(&engine->checkpoint.output.has_guessed))
        guesses.all += memtable_range_count(engine->sealed.memtable, range);
    return guesses;
}

void engine_runs_replaced(struct engine *engine, uint16_t range)
{
    for (size_t i = 0; i < engine->guessed_count; i++) {
        if (engine->guessed[i].range == range)
            engine->guessed[i].guesses = (struct engine_guesses){0};
    }
}

/* Buckets are recounted one at a time. */
static bool awaits_recount(const struct engine *engine)
{
    return wants_counts(engine) && is_guessed(engine, engine->counted_bucket);
}

bool engine_count_runs(struct engine *engine, uint16_t bucket)
{
    if (!awaits_recount(engine)) engine->counted_bucket = bucket;
    /* else the running checkpoint might guess as fast as the caller settles */
    atomic_store(&engine->checkpoint.preparer.looks_up, true);
    engine->counts_until_ns = engine_now_ns(engine) + engine->run_limits.counts_ms * MILLISECOND;
    return !is_guessed(engine, bucket) &&
        !(engine->sealed.memtable != NULL && atomic_load(&engine->checkpoint.output.has_guessed));
}

static void load_stacks(struct engine *engine)
{
    const struct run_set *set = engine_reading(engine) == OK ? runs_of(engine->read) : NULL;
    engine->keys_below_runs = engine->guessed_count = 0;
    for (size_t i = 0; set != NULL && i < set->stacks.count; i++) {
        const struct run_stack *stack = &set->stacks.at[i];
        int64_t in_tree = tally_get(&engine->stored, stack->range, stack->bucket) - stack->keys;
        engine->keys_below_runs += in_tree > 0 ? (uint64_t)in_tree : 0;
        if (!run_stack_is_guessed(stack)) continue;
        uint64_t all = run_array_entries(&stack->runs, stack->counted, stack->guessed);
        uint64_t wrong = stack->samples > 0 ? all * stack->samples_old / stack->samples : 0;
        ASSERT(engine->guessed_count < RUN_STACKS_MAX);
        engine->guessed[engine->guessed_count++] = (struct guessed_stack){
            .range = stack->range, .bucket = stack->bucket, .guesses = {all, wrong}};
    }
}

void engine_load_runs(struct engine *engine)
{
    ASSERT(engine->sealed.memtable == NULL);
    struct run_totals before = engine->run_totals;
    engine->run_totals = runs_totals(engine->runs);
    if (engine->run_totals.runs < before.runs) engine->deleted_passed = 0; /* a merge has ended */
    for (uint32_t range = 0; range <= engine->config.ranges; range++) {
        if (!engine->installing[range] || engine->wal == NULL)
            engine_load_counts(engine, (uint16_t)range);
    }
    load_stacks(engine);
    engine_read_done(engine);
    /* the indexes take their memory from the memtables */
    uint64_t most = engine_seal_bytes_of(engine->config.memory),
             taken = engine->run_totals.index_bytes / 2;
    engine->seal_bytes = most - (taken < most / 2 ? taken : most / 2);
}

void engine_runs_published(struct engine *engine)
{
    const struct checkpoint *checkpoint = &engine->checkpoint;
    uint64_t now_ns = engine_now_ns(engine), steps = atomic_load(&checkpoint->upkeep.steps);
    if (checkpoint->preparer.routing.has_chosen) engine->runs_chosen_ns = now_ns;
    engine->upkeep_due_ns = steps == engine->upkeep_steps ? now_ns + FUTILE_MS * MILLISECOND : 0;
    engine->upkeep_steps = steps;
    if (runs_totals(engine->runs).generation != engine->run_totals.generation)
        engine_load_runs(engine);
}

/* ---- checkpoints ---- */

bool engine_has_runs(const struct engine *engine)
{
    return engine->run_totals.runs > 0 || engine->run_totals.is_merging ||
        atomic_load(&engine->runs->has_garbage);
}

static bool must_drain(const struct engine *engine)
{
    return engine->full || atomic_load(&engine->compaction.state) == COMPACTION_WAITS;
}

/* Scans have spent about as much on deleted keys as a merge would. */
static bool slows_scans(const struct engine *engine)
{
    return engine->deleted_passed > engine->run_totals.entries;
}

static bool is_idle(const struct engine *engine)
{
    return engine_now_ns(engine) - engine->runs_chosen_ns >=
        engine->run_limits.idle_ms * MILLISECOND;
}

bool engine_upkeep_is_due(const struct engine *engine)
{
    if (!engine_has_runs(engine)) return false;
    bool counts = awaits_recount(engine);
    if (engine_now_ns(engine) < engine->upkeep_due_ns &&
        !(counts && !checkpoint_is_short(&engine->checkpoint)))
        return false;
    /* without writes there are no other checkpoints */
    return counts || must_drain(engine) || slows_scans(engine) ||
        (!engine->active.used && (is_idle(engine) || atomic_load(&engine->runs->has_garbage)));
}

void engine_plan_runs(struct engine *engine, struct checkpoint_job *job)
{
    struct kv_stats stats = {0};
    bool may_choose = engine->allows_runs && !checkpoint_is_short(&engine->checkpoint) &&
        !must_drain(engine) && memtable_count(job->memtable) >= engine->run_limits.batch_min;
    if (may_choose || engine_has_runs(engine)) engine->config.kv->stats(engine->kv, &stats);
    job->routing = (struct routing){.limits = &engine->run_limits,
        .may_choose = may_choose && stats.used_bytes >= engine->run_limits.store_min,
        .data_ranges = engine->config.ranges - engine->config.local};
    job->orders = (struct upkeep_orders){
        .entries = job->routing.may_choose ? memtable_count(job->memtable) : 0,
        .now_ms = engine->expired_until,
        .drains = must_drain(engine) || checkpoint_is_short(&engine->checkpoint) ||
            is_idle(engine) || slows_scans(engine),
        .counts = awaits_recount(engine),
        .counted_bucket = engine->counted_bucket};
    /* in a store that fits the page cache, a lookup costs little */
    job->looks_up = wants_counts(engine) || stats.used_bytes < engine->config.machine_memory / 2;
}

void engine_hurry_upkeep(struct engine *engine, bool is_next_due)
{
    int has_time = UPKEEP_HAS_TIME;
    if (is_next_due || engine->waiter_count > 0 || engine->waiting_since_ns != 0 ||
        layer_bytes(&engine->active) > engine->seal_bytes / 100 * YIELDS_FROM_PERCENT)
        atomic_compare_exchange_strong(&engine->checkpoint.upkeep.hurry, &has_time, UPKEEP_YIELDS);
}

bool engine_waits_for_upkeep(const struct engine *engine)
{
    return engine_has_runs(engine) && (must_drain(engine) || awaits_recount(engine));
}

/* ---- figures ---- */

void engine_run_stats(struct engine *engine, struct engine_stats *stats)
{
    struct run_totals totals = runs_totals(engine->runs);
    stats->runs = totals.runs;
    stats->run_bytes = totals.bytes;
    stats->run_index_bytes = totals.index_bytes;
    stats->merged = atomic_load(&engine->checkpoint.upkeep.merged);
    stats->scatter_percent = atomic_load(&engine->checkpoint.upkeep.scatter_percent);
    stats->merge_backlog =
        upkeep_excess(&engine->checkpoint.upkeep, &totals, engine->keys_below_runs);
}
