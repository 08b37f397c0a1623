#include "base/stored.h"
#include "base/units.h"
#include "storage/engine_internal.h"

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

static bool is_guessed(const struct engine *engine, uint16_t bucket)
{
    return bucket < NODE_BUCKETS_MAX ? engine->guessed_buckets[bucket]
                                     : engine->run_totals.is_guessed;
}

/* Buckets are recounted one at a time. */
static bool awaits_recount(const struct engine *engine)
{
    return is_guessed(engine, engine->counted_bucket) && wants_counts(engine);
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
    tally_deinit(&engine->wrong_guesses);
    tally_init(&engine->wrong_guesses, engine->config.ranges + 1);
    engine->keys_below_runs = 0;
    memset(engine->guessed_buckets, set == NULL && engine->run_totals.is_guessed,
        sizeof engine->guessed_buckets);
    for (size_t i = 0; set != NULL && i < set->stacks.count; i++) {
        const struct run_stack *stack = &set->stacks.at[i];
        int64_t in_tree = tally_get(&engine->stored, stack->range, stack->bucket) - stack->keys;
        engine->keys_below_runs += in_tree > 0 ? (uint64_t)in_tree : 0;
        engine->guessed_buckets[stored_decode(stack->bucket).owner] |= run_stack_is_guessed(stack);
        int64_t *wrong =
            stack->samples > 0 ? tally_bucket(&engine->wrong_guesses, stack->bucket) : NULL;
        uint64_t guesses = run_array_entries(&stack->runs, stack->counted, stack->guessed);
        if (wrong != NULL)
            wrong[stack->range] = (int64_t)(guesses * stack->samples_old / stack->samples);
    }
}

void engine_load_runs(struct engine *engine)
{
    ASSERT(engine->sealed.memtable == NULL);
    engine->run_totals = runs_totals(engine->runs);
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

static bool is_short_of_room(const struct engine *engine)
{
    return atomic_load(&engine->checkpoint.room_short);
}

bool engine_has_runs(const struct engine *engine)
{
    return engine->run_totals.runs > 0 || engine->run_totals.is_merging ||
        atomic_load(&engine->runs->has_garbage);
}

static bool must_drain(const struct engine *engine)
{
    return engine->full || atomic_load(&engine->compaction.state) == COMPACTION_WAITS;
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
    if (engine_now_ns(engine) < engine->upkeep_due_ns && !(counts && !is_short_of_room(engine)))
        return false;
    /* without writes there are no other checkpoints */
    return counts || must_drain(engine) ||
        (!engine->active.used && (is_idle(engine) || atomic_load(&engine->runs->has_garbage)));
}

void engine_plan_runs(struct engine *engine, struct checkpoint_job *job)
{
    struct kv_stats stats = {0};
    bool may_choose = engine->allows_runs && !is_short_of_room(engine) && !must_drain(engine) &&
        memtable_count(job->memtable) >= engine->run_limits.batch_min;
    if (may_choose || engine_has_runs(engine)) engine->config.kv->stats(engine->kv, &stats);
    job->routing = (struct routing){.limits = &engine->run_limits,
        .may_choose = may_choose && stats.used_bytes >= engine->run_limits.store_min,
        .data_ranges = engine->config.ranges - engine->config.local};
    job->orders = (struct upkeep_orders){
        .entries = job->routing.may_choose ? memtable_count(job->memtable) : 0,
        .now_ms = engine->expired_until,
        .drains = must_drain(engine) || is_short_of_room(engine) || is_idle(engine),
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
    stats->merge_backlog = upkeep_excess(&engine->run_limits, &totals, engine->keys_below_runs);
}
