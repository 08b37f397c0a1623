#include "base/check.h"
#include "base/logger.h"
#include "base/prefetch.h"
#include "base/progress.h"
#include "base/units.h"
#include "storage/engine/engine_internal.h"
#include "storage/index_id.h"

/* Two layers in memory over the bottom store. `active` takes what is applied; when it is big enough it
 * becomes `sealed`, which the checkpoint brings into the store while a new active fills. There is at
 * most one sealed layer: if the active one is full again before the checkpoint is through, writers
 * are slowed, first evenly (engine_pace_ms()), and at last by refusing (ERR_AGAIN).
 *
 * Lookups go active, sealed, store. While a checkpoint is under way the store holds a part of the
 * sealed layer already; that does no harm, as the sealed layer is asked first and says the same. */

enum {
    LIGHT_LOAD_MS = 30000, /* no throttling until the sealed memtable is this old */
    SEAL_AGE_MS = 60000,
    SEAL_AGE_MS_MAX = 300000,
    SEAL_AGE_PER_CHECKPOINT = 30, /* times the duration of the last one */
    SCALE_BYTES = 256 << 20,
    THROTTLE_SLACK_PERCENT = 20,
    THROTTLE_US_MAX = 4000,
    /* Of the active memtable: where pacing begins, and how full it shall be when the checkpoint ends. */
    PACE_FROM_PERCENT = 15,
    PACE_TO_PERCENT = 90,
    PACE_CREDIT_MS = 25,
    PACE_MARGIN_MS = 100, /* added to the estimate of the checkpoint's end */
    PACE_WAIT_MS_MAX = 250, /* that estimate is poor at first */
    PACE_STALL_MS = 2000, /* a checkpoint without progress for so long slows nobody */
    ADMIT_WAIT_MS = 10000,
    FULL_AGE_MS = 200, /* of what is applied on a full disk: removals make room only in the store */
    FULL_LOOK_MS = 1000, /* and others may have made some */
    SMALL_WRITE = 4096,
    REFUSED_MS = 5000, /* so long it is full for a larger one, which may not come again */
    ROOM_AT_LAST =
        1 << 20, /* when a full disk counts as full no more: not after each write that still fits */
    SEAL_SLOTS = 8, /* of log grown since the last seal: metas alone are worth a checkpoint then */
};

/* ---- layers ---- */

enum err layer_open(struct engine *engine, struct layer *layer)
{
    *layer = (struct layer){.memtable = engine->spare};
    engine->spare = NULL;
    if (layer->memtable == NULL)
        layer->memtable = memtable_new(engine->config.ranges + 1, engine->config.io->seed);
    if (layer->memtable == NULL) return ERR_NOMEM;
    memtable_defer_order(layer->memtable);
    return OK;
}

void layer_close(struct layer *layer)
{
    if (layer->memtable != NULL) memtable_free(layer->memtable);
    expiry_heap_deinit(&layer->expiry);
    *layer = (struct layer){0};
}

size_t layer_bytes(const struct layer *layer)
{
    return layer->memtable == NULL ? 0 : memtable_bytes(layer->memtable) + layer->expiry.bytes;
}

uint64_t engine_now_ns(const struct engine *engine)
{
    const struct clock *clock = &engine->config.io->clock;
    return clock->monotonic_ns(clock->ctx);
}

/* Of the active layer. */
static uint64_t age_ms(const struct engine *engine)
{
    return (engine_now_ns(engine) - engine->active.first_ns) / 1000000u;
}

/* A larger memtable may also take more of the WAL: a checkpoint costs less for each key, the more keys it has. */
static uint64_t memory_scale(const struct engine *engine)
{
    return 1 + engine->seal_bytes / SCALE_BYTES;
}

/* Likewise, checkpoints that are due only to age take a small share of the time. */
static uint64_t seal_age_ms(const struct engine *engine)
{
    uint64_t age = atomic_load(&engine->checkpoint.last_ns) / 1000000u * SEAL_AGE_PER_CHECKPOINT;
    return age < SEAL_AGE_MS ? SEAL_AGE_MS : age < SEAL_AGE_MS_MAX ? age : SEAL_AGE_MS_MAX;
}

enum err engine_store_failure(const struct engine *engine)
{
    const struct kv_ops *ops = engine->config.kv;
    return ops->failure != NULL ? ops->failure(engine->kv) : OK;
}

/* ---- sealing and checkpoints ---- */

static void want_metas(struct engine *engine)
{
    for (uint32_t range = 0; range <= engine->config.ranges; range++) {
        struct range_meta meta = {0};
        engine->config.range_meta(engine->config.ctx, (uint16_t)range, &meta);
        if (engine->installing[range]) {
            range_table_want_hard(engine->table, (uint16_t)range, &meta);
            continue;
        }
        /* entries without effects (elections, configurations) need not have passed through here */
        ASSERT(meta.index >= engine->range_applied[range]);
        engine->range_applied[range] = meta.index;
        range_table_want(engine->table, (uint16_t)range, &meta);
    }
}

enum err engine_seal(struct engine *engine)
{
    ASSERT(engine->sealed.memtable == NULL);
    TRY(memtable_order(engine->active.memtable));
    struct layer fresh;
    TRY(layer_open(engine, &fresh));
    engine->sealed = engine->active;
    engine->active = fresh;
    engine->seal_wanted = engine->has_paced = false;
    engine->seals++;
    /* Data comes in although the oldest record that is not applied has not moved. While the log is replayed it
     * does not move at all: nobody knows yet which of the later records count. */
    lsn_t low = engine->wal == NULL ? 0 : engine->config.low_water(engine->config.ctx);
    if (low > engine->applied) engine->applied = low;
    engine->sealed.last = engine->applied;
    want_metas(engine);
    if (engine->image != NULL) image_on_seal(engine->image);
    uint64_t entries = memtable_count(engine->sealed.memtable),
             expiries = engine->sealed.expiry.entries.count;
    struct checkpoint_job job = {
        .memtable = engine->sealed.memtable,
        .stored = &engine->stored,
        .undo = undo_log_hold(image_undo_log(engine->image)),
        .expiring = expiries < entries ? expiries : entries,
        .lsn = engine->sealed.last,
        .promised = engine->promised > engine->sealed.last ? engine->promised : engine->sealed.last,
        .segment = engine->segment,
    };
    if (engine->wal != NULL) {
        struct wal_stats stats;
        wal_stats(engine->wal, &stats);
        if (stats.durable > job.promised) job.promised = stats.durable;
        ASSERT(job.lsn <= stats.durable);
        job.segment = engine->sealed_segment = wal_segment(engine->wal);
    }
    engine_plan_runs(engine, &job);
    checkpoint_start(&engine->checkpoint, &job);
    return OK;
}

static void trim_log(struct engine *engine)
{
    if (engine->wal == NULL) return;
    lsn_t lsn = engine->checkpointed;
    wal_stored(engine->wal, lsn);
    struct wal_stats stats;
    wal_stats(engine->wal, &stats);
    if (lsn <= stats.trimmed) return; /* mostly so, and what follows looks at all ranges */
    if (engine->config.keep_after != NULL) {
        lsn_t keep = engine->config.keep_after(engine->config.ctx);
        lsn_t most = wal_kept_after(engine->wal);
        if (keep < most) keep = most;
        if (keep < lsn) lsn = keep;
    }
    wal_trim(engine->wal, lsn);
}

/* The store now has what the last seal had, and nothing else: the next seal comes after this. */
static void tell_waiters(struct engine *engine)
{
    struct waiter ready[WAITERS_MAX];
    uint32_t count = 0, kept = 0;
    for (uint32_t i = 0; i < engine->waiter_count; i++) {
        struct waiter waiter = engine->waiters[i];
        if (waiter.seal <= engine->seals) {
            ready[count++] = waiter;
        } else {
            engine->waiters[kept++] = waiter;
        }
    }
    engine->waiter_count = kept;
    engine->is_telling = true;
    for (uint32_t i = 0; i < count; i++)
        ready[i].done(ready[i].ctx, OK);
    engine->is_telling = false;
}

static void forget_cleared(void *ctx, uint16_t range, uint16_t bucket)
{
    struct engine *engine = ctx;
    if (tally_get(&engine->stored, range, bucket) != 0)
        tally_bucket(&engine->stored, bucket)[range] = 0;
}

/* takes over a finished checkpoint */
void engine_publish(struct engine *engine)
{
    ASSERT(engine->sealed.memtable != NULL);
    /* a snapshot from before the last step would miss what only the sealed layer had */
    engine_read_done(engine);
    engine->checkpointed = engine->sealed.last;
    memtable_each_cleared(engine->sealed.memtable, forget_cleared, engine);
    if (tally_add(&engine->stored, memtable_keys(engine->sealed.memtable)) != OK)
        log_warn("out of memory: key counts are wrong until the node is restarted", "%s", "");
    ASSERT(engine->spare == NULL);
    engine->spare = engine->sealed.memtable;
    memtable_reset(engine->spare, engine->seal_bytes);
    engine->sealed.memtable = NULL;
    layer_close(&engine->sealed);
    engine_runs_published(engine);
    engine_expiry_restart(engine);
    trim_log(engine);
    tell_waiters(engine);
}

static bool low_water_moved(const struct engine *engine)
{
    return engine->config.low_water(engine->config.ctx) > engine->checkpointed;
}

/* slots the log went on by since the last seal */
static uint64_t slots_since_seal(const struct engine *engine)
{
    uint64_t segment = wal_segment(engine->wal);
    return segment > engine->sealed_segment ? segment - engine->sealed_segment : 0;
}

static bool log_is_due(struct engine *engine)
{
    if (engine->wal == NULL || engine->config.log_bytes_max == 0) return false;
    struct wal_stats stats;
    wal_stats(engine->wal, &stats);
    bool bounded = stats.bytes > engine->config.log_bytes_max / 2 || wal_cannot_grow(engine->wal);
    bool pressed = bounded && stats.slots_spare < 2;
    /* a seal helps only if records between the last one and now have become needless */
    uint64_t slots = slots_since_seal(engine);
    if (slots == 0 || !(pressed || slots >= SEAL_SLOTS * memory_scale(engine))) return false;
    return low_water_moved(engine);
}

/* Long keys count twice: in the store few of their pieces fill a page, and they fill it badly. */
static uint64_t bytes_to_store(const struct layer *layer)
{
    size_t most = memtable_bytes(layer->memtable);
    return layer_bytes(layer) + (layer->long_bytes < most ? layer->long_bytes : most);
}

uint64_t engine_growth(struct engine *engine, size_t size)
{
    uint64_t entries = memtable_count(engine->active.memtable) + 1;
    uint64_t bytes = bytes_to_store(&engine->active) + size;
    if (engine->sealed.memtable != NULL) {
        double left = 1 - checkpoint_stored_share(&engine->checkpoint);
        entries += (uint64_t)(left * (double)memtable_count(engine->sealed.memtable));
        bytes += (uint64_t)(left * (double)bytes_to_store(&engine->sealed));
    }
    /* a merge of new keys takes a little more space in the tree than it frees */
    return engine->config.kv->growth(engine->kv, entries, bytes + engine->run_totals.bytes / 8);
}

/* The disk has no room for `size` bytes more, and waiting would not change that. */
static bool lacks_room(struct engine *engine, size_t size)
{
    if (engine->config.kv->growth == NULL) return false;
    return checkpoint_lacks_room(&engine->checkpoint, engine_growth(engine, size)) &&
        !engine_expects_room(engine, size);
}

static bool active_is_due(struct engine *engine)
{
    /* Indexing rewrites the same pages many times, which fills neither memtable nor WAL. A start replays about so many
     * effects in a second. */
    enum { INDEX_EFFECTS_MAX = 1 << 20 };
    if (engine->active.index_effects >= INDEX_EFFECTS_MAX) return true;
    if (engine->seal_wanted || log_is_due(engine)) return true;
    if (!engine->active.used) return false;
    if (layer_bytes(&engine->active) >= engine->seal_bytes) return true;
    uint64_t age = age_ms(engine);
    return age >= seal_age_ms(engine) ||
        (age >= FULL_AGE_MS && (engine->full || lacks_room(engine, SMALL_WRITE)));
}

static double active_fill(const struct engine *engine)
{
    return (double)layer_bytes(&engine->active) / (double)engine->seal_bytes;
}

/* share of the active layer that is filled beyond what the checkpoint's progress allows */
static double overfill(const struct engine *engine)
{
    if (engine->sealed.memtable == NULL) return 0;
    return active_fill(engine) - checkpoint_progress(&engine->checkpoint) -
        THROTTLE_SLACK_PERCENT / 100.0;
}

bool engine_is_behind(const struct engine *engine)
{
    /* optional merges give the active memtable a head start */
    int start_percent = engine_has_runs(engine) ? PACE_FROM_PERCENT : 0;
    return engine->sealed.memtable != NULL &&
        overfill(engine) > (start_percent - THROTTLE_SLACK_PERCENT) / 100.0;
}

/* The row cache may have what the two memtables leave of their budget. */
void engine_fit_cache(struct engine *engine)
{
    const struct memtable *other = engine->spare != NULL ? engine->spare : engine->sealed.memtable;
    size_t memory = 2 * engine->seal_bytes;
    size_t used = memtable_footprint(engine->active.memtable) +
        (other != NULL ? memtable_footprint(other) : 0) + engine->active.expiry.bytes +
        engine->sealed.expiry.bytes;
    size_t least = memory / 32; /* for the hottest rows, also under heavy writes */
    engine_limit_cache(engine, least, used + least < memory ? memory - used : least);
}

/* A checkpoint is throttled only under a light load, and while it proceeds twice as fast as the active memtable fills.
 * It also runs at full speed while anything waits for it or for the next one. Between checkpoints this returns false,
 * so the next one starts throttled. */
static bool needs_full_speed(struct engine *engine)
{
    if (engine->sealed.memtable == NULL) return false;
    if (engine_now_ns(engine) - engine->sealed.first_ns < LIGHT_LOAD_MS * MILLISECOND) return true;
    return 2 * active_fill(engine) > checkpoint_progress(&engine->checkpoint) ||
        engine->has_paced || engine->waiting_since_ns != 0 || engine->waiter_count > 0 ||
        engine->full || active_is_due(engine) || engine_waits_for_upkeep(engine);
}

static void maintain(struct engine *engine)
{
    if (checkpoint_collect(&engine->checkpoint)) {
        engine_publish(engine);
        if (!engine->active.used) engine_reserve_anew(engine); /* the reserve may shrink */
    }
    if (engine->sealed.memtable != NULL && engine->run_totals.generation > 0)
        engine_hurry_upkeep(engine, active_is_due(engine));
    if (engine->sealed.memtable == NULL && (active_is_due(engine) || engine_upkeep_is_due(engine))) {
        enum err err = engine_seal(engine);
        if (err != OK)
            log_warn("a checkpoint cannot begin now and will be tried again; if this goes on, "
                     "check free memory and disk space",
                "error=%s", err_name(err));
    }
    engine_fit_cache(engine);
    checkpoint_set_throttled(&engine->checkpoint, !needs_full_speed(engine));
}

/* ---- writes ---- */

bool engine_is_stuck(const struct engine *engine)
{
    return engine->waiting_since_ns != 0 &&
        engine_now_ns(engine) - engine->waiting_since_ns > (uint64_t)ADMIT_WAIT_MS * 1000000u;
}

/* Writers wait for a checkpoint however long it takes, unless the disk has no room for it or for the log. */
static bool waits_in_vain(const struct engine *engine)
{
    if (engine->waiting_since_ns == 0) return false;
    if (atomic_load(&engine->checkpoint.failing)) return true;
    return engine_is_stuck(engine) && wal_is_starved(engine->wal);
}

static void promise_room(struct engine *engine, uint64_t growth)
{
    atomic_store_explicit(&engine->promised_room, growth, memory_order_relaxed);
}

/* What is in memory has to find room in the store, whoever fills the disk meanwhile. */
static enum err admit_growth(struct engine *engine, size_t size)
{
    if (engine->config.kv->growth == NULL) return OK;
    uint64_t growth = engine_growth(engine, size);
    promise_room(engine, growth);
    enum err err = checkpoint_room(&engine->checkpoint, growth);
    return err == ERR_FULL && engine_expects_room(engine, size) ? ERR_AGAIN : err;
}

void engine_reserve_anew(struct engine *engine)
{
    if (engine->config.kv->growth == NULL) return;
    checkpoint_room_anew(&engine->checkpoint, engine_growth(engine, 0));
}

/* ERR_AGAIN: a checkpoint makes room, or finds out that there is none. */
static enum err look_for_room(struct engine *engine, size_t size, bool removal)
{
    enum err err = wal_admit(engine->wal, size);
    /* a checkpoint gives slots back */
    if (err == ERR_FULL && !wal_needs_full_slot(engine->wal, size)) err = ERR_AGAIN;
    if (err != OK) {
        engine->waiting_for = ENGINE_WAIT_WAL;
    } else if (!engine_fits_memtable(engine, size)) {
        engine->waiting_for = ENGINE_WAIT_MEMTABLE;
        err = ERR_AGAIN;
    } else if (engine->image != NULL && image_delays_write(engine->image, size)) {
        engine->waiting_for = ENGINE_WAIT_IMAGE;
        err = ERR_AGAIN;
    } else if (!removal && (err = admit_growth(engine, size)) != OK) {
        engine->waiting_for = ENGINE_WAIT_DISK_SPACE;
    }
    /* also for one who is refused: what held the log may have gone since, and nobody else looks */
    bool refused = err == ERR_AGAIN || err == ERR_FULL;
    if (refused && (engine->active.used || low_water_moved(engine))) engine->seal_wanted = true;
    return err;
}

static enum err admit(struct engine *engine, size_t size, bool removal)
{
    if (engine->failed != OK) return ERR_POISONED;
    enum err err = look_for_room(engine, size, removal);
    if (err == ERR_FULL && lacks_room(engine, SMALL_WRITE)) engine->full = true;
    if (err == ERR_FULL) {
        engine->refused_until_ns = engine_now_ns(engine) + (uint64_t)REFUSED_MS * 1000000u;
        engine->refused_size = size;
    }
    if (err != ERR_AGAIN) {
        engine->waiting_since_ns = 0;
        return err;
    }
    if (engine->waiting_since_ns == 0) engine->waiting_since_ns = engine_now_ns(engine);
    engine->waiting_size = size;
    return waits_in_vain(engine) ? ERR_FULL : ERR_AGAIN;
}

/* Who was refused may not ask again before somebody tells that writes are taken. */
static void look_again(struct engine *engine)
{
    if (engine->config.kv->growth != NULL) promise_room(engine, engine_growth(engine, 0));
    engine->full = lacks_room(engine, engine->full ? ROOM_AT_LAST : SMALL_WRITE);
    if (engine->full && checkpoint_room_age_ms(&engine->checkpoint) >= FULL_LOOK_MS)
        engine_reserve_anew(engine);
    if (engine->waiting_since_ns != 0 &&
        look_for_room(engine, engine->waiting_size, false) != ERR_AGAIN)
        engine->waiting_since_ns = 0;
}

void engine_check_room_at_start(struct engine *engine)
{
    engine->full = lacks_room(engine, ROOM_AT_LAST);
}

/* A write was refused a moment ago, and would be again. */
static bool still_refuses(struct engine *engine)
{
    return engine_now_ns(engine) < engine->refused_until_ns &&
        lacks_room(engine, engine->refused_size);
}

bool engine_is_full(struct engine *engine)
{
    if (still_refuses(engine)) return true;
    return engine->full || waits_in_vain(engine) || lacks_room(engine, SMALL_WRITE);
}

enum err engine_admit(struct engine *engine, size_t size)
{
    return admit(engine, size, false);
}

bool engine_reserve_large(struct engine *engine, size_t size)
{
    return engine_fits_large(engine, size) && admit_growth(engine, size) != ERR_FULL;
}

enum err engine_admit_removal(struct engine *engine, size_t size)
{
    return admit(engine, size, true);
}

/* Each byte that enters the active memtable costs its share of the time that the checkpoint still needs. */
uint32_t engine_pace_ms(struct engine *engine)
{
    struct checkpoint *checkpoint = &engine->checkpoint;
    size_t bytes = layer_bytes(&engine->active), before = engine->paced_bytes;
    engine->paced_bytes = bytes;
    if (engine->sealed.memtable == NULL || bytes < engine->seal_bytes / 100 * PACE_FROM_PERCENT)
        return 0;
    uint64_t now_ns = engine_now_ns(engine);
    if (atomic_load(&checkpoint->failing) ||
        now_ns > atomic_load(&checkpoint->progress_ns) + (uint64_t)PACE_STALL_MS * 1000000u)
        return 0;
    size_t goal = engine->seal_bytes / 100 * PACE_TO_PERCENT;
    if (bytes >= goal) return PACE_CREDIT_MS;
    double share = bytes > before ? (double)(bytes - before) / (double)(goal - before) : 0;
    /* time that has passed without a wait counts, up to a limit */
    double from_ms = (double)(int64_t)(engine->paced_until_ns - now_ns) / 1e6;
    double wait_ms = (from_ms > -PACE_CREDIT_MS ? from_ms : -PACE_CREDIT_MS) +
        share * (checkpoint_remaining_ns(checkpoint) / 1e6 + PACE_MARGIN_MS);
    if (wait_ms > PACE_WAIT_MS_MAX) wait_ms = PACE_WAIT_MS_MAX;
    engine->paced_until_ns = now_ns + (uint64_t)(int64_t)(wait_ms * 1e6);
    engine->has_paced |= wait_ms > 0;
    engine->throttled += wait_ms > 0 && bytes > before;
    return wait_ms > 0 ? (uint32_t)wait_ms : 0;
}

/* This delay leaves CPU and disk to a checkpoint that falls behind. */
static uint32_t throttle_us(struct engine *engine)
{
    double over = overfill(engine);
    uint32_t delay_us = over <= 0 ? 0 : (uint32_t)((over < 1 ? over : 1) * THROTTLE_US_MAX);
    engine->throttled += delay_us > 0;
    return delay_us;
}

void engine_flush(struct engine *engine, bool alone)
{
    uint32_t delay_us = throttle_us(engine);
    if (alone && delay_us == 0) {
        wal_flush_inline(engine->wal);
    } else {
        wal_flush(engine->wal, delay_us);
    }
}

static void install_ended(void *ctx, uint16_t range, enum err result, const struct range_meta *meta)
{
    struct engine *engine = ctx;
    if (result != OK) return;
    engine->range_applied[range] = meta->index;
    engine->installing[range] = false;
    atomic_fetch_add(&engine->orphans.installs, 1);
    engine_read_done(engine);
    row_cache_clear(&engine->cache);
    engine_load_counts(engine, range);
    engine_runs_replaced(engine, range);
    engine_expiry_restart(engine);
}

/* Runs one step of a worker that has no thread. */
static void step_inline(struct thread *thread, bool (*step)(void *ctx), void *ctx)
{
    ASSERT(!thread->started);
    thread_lock(thread);
    (void)step(ctx);
    thread_unlock(thread);
}

static void poll_streams(struct engine *engine)
{
    if (!engine->config.background) {
        step_inline(&engine->sources.thread, sources_step, &engine->sources);
        step_inline(&engine->sinks.thread, sinks_step, &engine->sinks);
    }
    sinks_collect(&engine->sinks, install_ended, engine);
}

enum err engine_poll(struct engine *engine)
{
    enum err err = wal_poll(engine->wal), of_store = engine_store_failure(engine);
    if (err != OK || of_store != OK) engine->failed = of_store != OK ? of_store : err;
    if (engine->failed != OK) return engine->failed;
    disk_reader_poll(&engine->disk_reader);
    poll_streams(engine);
    maintain(engine);
    return OK;
}

/* Memtables keep their memory from one checkpoint to the next. Once they grow so slowly that the next seal will be for
 * age, the row cache has more use for it. */
static void release_memory(struct engine *engine)
{
    enum { LOOK_MS = 1000, RELEASE_BYTES = 64 << 20 };
    uint64_t now_ns = engine_now_ns(engine);
    size_t bytes = layer_bytes(&engine->active);
    if (now_ns - engine->growth_seen_ns < (uint64_t)LOOK_MS * 1000000u) return;
    if (engine->spare != NULL &&
        bytes - engine->growth_seen_bytes < engine->seal_bytes / (SEAL_AGE_MS / LOOK_MS)) {
        memtable_release(engine->spare, RELEASE_BYTES);
        memtable_release(engine->active.memtable, RELEASE_BYTES);
    }
    engine->growth_seen_ns = now_ns;
    engine->growth_seen_bytes = bytes;
}

void engine_tick(struct engine *engine)
{
    if (engine->failed != OK) return;
    release_memory(engine);
    maintain(engine);
    look_again(engine);
    engine_compact_tick(engine);
    trim_log(engine);
    engine_shrink_wal(engine, seal_age_ms(engine) * 3 / 2);
    if (!wal_in_flight(engine->wal)) wal_idle(engine->wal);
}

void engine_grow(struct engine *engine)
{
    wal_grow(engine->wal);
    checkpoint_room_grow(&engine->checkpoint);
}

bool engine_may_sleep(struct engine *engine, uint32_t duration_ms, int64_t until_ms)
{
    bool seals = engine->sealed.memtable != NULL || engine->seal_wanted ||
        (engine->active.used && age_ms(engine) + duration_ms >= seal_age_ms(engine));
    return !seals && !expiry_heap_is_due(&engine->active.expiry, until_ms) && !engine->full &&
        wal_is_quiet(engine->wal) && atomic_load(&engine->compaction.state) == COMPACTION_IDLE &&
        !engine_upkeep_is_due(engine) && !engine_store_expires(engine, until_ms);
}

enum err layer_apply(
    struct memtable *memtable, struct engine *owner, const struct effect *effect, uint64_t version)
{
    if (effect->kind == EFFECT_CLEAR_BUCKET)
        return memtable_clear_bucket(memtable, effect->range, effect->bucket);

    uint8_t stored[KEY_SIZE_MAX_STORED];
    struct bytes key = effect_stored_key(stored, effect->bucket, effect->key);
    if (effect->kind == EFFECT_DELETE)
        return memtable_delete(memtable, effect->range, key, version);

    struct value value = {
        .bytes = effect->value,
        .expires_ms = effect->expires_ms,
        .version = version,
        .flags = effect->flags,
    };
    TRY(memtable_put(memtable, effect->range, key, &value));
    if (owner == NULL || effect->expires_ms == 0) return OK;
    return expiry_heap_add(&owner->active.expiry, effect->expires_ms, effect->range, key);
}

/* The bottom store will change by this effect. */
static void uncache(struct engine *engine, const struct effect *effect, uint64_t version)
{
    uint8_t stored[KEY_SIZE_MAX_STORED];
    if (row_cache_bytes(&engine->cache) == 0) return;
    if (effect->kind == EFFECT_CLEAR_BUCKET) {
        row_cache_clear(&engine->cache);
        return;
    }
    struct bytes key = effect_stored_key(stored, effect->bucket, effect->key);
    uint32_t hash = key_index_hash(engine->config.io->seed, effect->range, key);
    struct value value = {
        .bytes = effect->value, .expires_ms = effect->expires_ms, .version = version};
    if (value_lacks_bytes(&value)) {
        row_cache_renew(&engine->cache, hash, effect->range, key, &value);
    } else {
        row_cache_drop(&engine->cache, hash);
    }
}

/* Whether older layers have a key is this node's own affair: replicas checkpoint at different moments. */
static enum err apply(struct engine *engine, const struct effect *effect, uint64_t version)
{
    uint8_t stored[KEY_SIZE_MAX_STORED];
    if (effect->kind == EFFECT_DELETE && effect->flags == DELETE_BRIEF && engine->wal != NULL) {
        struct bytes key = effect_stored_key(stored, effect->bucket, effect->key);
        if (engine_is_recent(engine, effect->range, key)) {
            memtable_forget(engine->active.memtable, effect->range, key);
            return OK;
        }
    }
    return layer_apply(engine->active.memtable, engine, effect, version);
}

static enum err apply_effect(struct engine *engine, const struct effect *effect, uint64_t index)
{
    const struct memtable *memtable = engine->active.memtable;
    uint64_t count = memtable_count(memtable);
    TRY(apply(engine, effect, index));
    /* a key whose bytes were in the memtable already has no row */
    if (effect->kind != EFFECT_PUT || memtable_count(memtable) != count ||
        memtable_has_renewals(memtable))
        uncache(engine, effect, index);
    orphans_note_effect(&engine->orphans, effect, engine->seals + 1);
    if (effect->key.size + 2 > KV_KEY_HEAD) engine->active.long_bytes += effect->key.size;
    engine->active.index_effects += is_of_index(effect->bucket, effect->key);
    if (engine->image != NULL) image_on_effect(engine->image, effect, index);
    return OK;
}

static enum err apply_patches(struct engine *engine, const struct effect *effect, uint64_t index)
{
    enum { KEPT_BYTES = 256 << 10 };
    uint8_t key[EFFECT_KEY_MAX];
    if (effect->kind == EFFECT_PATCH_KEY) engine_note_key_patch(engine, effect->range, index);
    bool was_reading = engine->reading;
    size_t mark = engine_values(engine)->used;
    struct bytes rest = effect->value;
    struct patch patch;
    enum err err;
    for (size_t count = 0; (err = patch_next(&rest, &patch)) == OK; count++) {
        progress_count(count);
        struct effect put = patch_put(effect, &patch, key);
        err = engine_patched(engine, &patch, index, &put);
        value_arena_release(engine_values(engine), mark);
        if (err == OK) err = apply_effect(engine, &put, index);
        if (err != OK && err != ERR_NOT_FOUND) break;
    }
    buffer_reset(&engine->patched, KEPT_BYTES);
    /* during recovery no turn ends the read transaction, and checkpoints need it ended */
    if (engine->reading && !was_reading) engine_read_done(engine);
    return err == ERR_NOT_FOUND ? OK : err;
}

static void note_use(struct engine *engine)
{
    if (engine->active.used) return;
    engine->active.used = true;
    engine->active.first_ns = engine_now_ns(engine);
}

enum err engine_apply_entry(
    struct engine *engine, uint16_t range, uint64_t index, struct bytes effects)
{
    ASSERT(range <= engine->config.ranges);
    uint64_t applied = engine->range_applied[range];
    /* A crash between two transactions of a checkpoint leaves ranges that are ahead of the log's replay. */
    if (engine->wal == NULL && index <= applied) return OK;
    /* Half a snapshot: the next one replaces it and all that could be applied to it. */
    if (engine->wal == NULL && engine->installing[range]) return OK;
    ASSERT(index > applied);
    ASSERT(!engine->installing[range]);
    note_use(engine);
    engine->range_applied[range] = index;
    struct effect effect;
    enum err err;
    if (effects.size > ENGINE_READ_AHEAD) {
        prefetch_bytes(effects.at, ENGINE_READ_AHEAD);
        engine_prefetch_effects(engine, effects);
        engine_prefetch(engine);
    }
    for (size_t count = 1; (err = effect_next(&effects, &effect)) == OK; count++) {
        if (effects.size > ENGINE_READ_AHEAD)
            prefetch_bytes(
                effects.at + ENGINE_READ_AHEAD, effect.value.size % ENGINE_READ_AHEAD + CACHE_LINE);
        if (count % KV_BATCH_MAX == 0) {
            engine_prefetch_effects(engine, effects);
            engine_prefetch(engine);
        }
        progress_count(count);
        if (effect.range != range) return engine->failed = ERR_CORRUPT;
        err = (effect_is_patch(&effect) ? apply_patches : apply_effect)(engine, &effect, index);
        if (err != OK) break;
    }
    if (err == ERR_NOT_FOUND) return OK;
    return engine->failed = err;
}

/* ---- the rest ---- */

void engine_checkpoint(struct engine *engine, void (*done)(void *ctx, enum err err), void *ctx)
{
    if (engine->waiter_count == WAITERS_MAX) {
        done(ctx, ERR_BUSY);
        return;
    }
    engine->waiters[engine->waiter_count++] =
        (struct waiter){.done = done, .ctx = ctx, .seal = engine->seals + 1};
    engine->seal_wanted = true;
    if (!engine->is_telling) maintain(engine);
}

void engine_checkpoint_forget(struct engine *engine, const void *ctx)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < engine->waiter_count; i++) {
        if (engine->waiters[i].ctx != ctx) engine->waiters[kept++] = engine->waiters[i];
    }
    engine->waiter_count = kept;
}

bool engine_range_in_memory(const struct engine *engine, uint16_t range)
{
    ASSERT(range <= engine->config.ranges);
    if (engine->journal.is_recovered) return true;
    const struct memtable *memtables[] = {engine->active.memtable, engine->sealed.memtable};
    for (int i = 0; i < 2; i++) {
        if (memtables[i] == NULL) continue;
        if (memtable_range_count(memtables[i], range) > 0) return true;
        if (memtable_range_cleared(memtables[i], range)) return true;
    }
    return false;
}

enum err snapshot_open(struct engine *engine, uint16_t range, bool may_be_stored,
    struct range_meta *meta_out, struct snapshot **snapshot_out)
{
    ASSERT(range <= engine->config.ranges);
    return sources_open(&engine->sources, range, may_be_stored, meta_out, snapshot_out);
}

/* Nothing was ever applied to most ranges that a node is given; but a checkpoint that was cut short may have left a
 * part of one, and an install another. */
static bool is_store_empty(struct engine *engine, uint16_t range)
{
    const struct kv_ops *ops = engine->config.kv;
    if (engine->range_applied[range] != 0 || engine->installing[range]) return false;
    void *cursor;
    struct bytes key;
    struct value value;
    if (engine_reading(engine) != OK) return false;
    if (ops->cursor_open(engine->read, range, &cursor) != OK) return false;
    enum err err = ops->cursor_seek(cursor, bytes_of(NULL, 0), &key, &value);
    ops->cursor_close(cursor);
    return err == ERR_NOT_FOUND;
}

enum err install_begin(struct engine *engine, uint16_t range, const struct range_meta *meta_while,
    void (*done)(void *ctx, enum err result), void *ctx, struct install **install_out)
{
    ASSERT(!engine_range_in_memory(engine, range));
    bool empty = is_store_empty(engine, range);
    if (engine->image != NULL) image_on_install(engine->image, range); /* before the worker wakes */
    TRY(sinks_begin(&engine->sinks, range, empty, meta_while, done, ctx, install_out));
    engine->installing[range] = true;
    return OK;
}

bool engine_checkpoint_step(struct engine *engine)
{
    if (engine->sealed.memtable == NULL) return false;
    /* a failed step is counted and repeated; the caller only wants to know if there is more */
    (void)!checkpoint_step(&engine->checkpoint);
    return true;
}

void engine_raise_format(struct engine *engine)
{
    engine->journal.is_enabled = true;
    if (engine->config.compression) compression_enable(engine->config.kv->compression(engine->kv));
}

struct wal *engine_wal(struct engine *engine)
{
    return engine->wal;
}

struct kv *engine_kv(struct engine *engine)
{
    return engine->kv;
}

lsn_t engine_checkpointed(const struct engine *engine)
{
    return engine->checkpointed;
}

uint64_t engine_range_applied(const struct engine *engine, uint16_t range)
{
    ASSERT(range <= engine->config.ranges);
    return engine->range_applied[range];
}

void engine_stats(struct engine *engine, struct engine_stats *stats_out)
{
    struct checkpoint *checkpoint = &engine->checkpoint;
    *stats_out = (struct engine_stats){
        .applied = engine->config.low_water(engine->config.ctx),
        .checkpointed = engine->checkpointed,
        .memtable_bytes = layer_bytes(&engine->active),
        .memtable_entries = memtable_count(engine->active.memtable),
        .sealed_bytes = layer_bytes(&engine->sealed),
        .sealed_entries =
            engine->sealed.memtable == NULL ? 0 : memtable_count(engine->sealed.memtable),
        .disk_reads = engine->disk_reader.added,
        .cache_bytes = row_cache_bytes(&engine->cache),
        .memory_limit = engine->config.memory,
        .checkpoints = atomic_load(&checkpoint->checkpoints),
        .checkpoint_puts = atomic_load(&checkpoint->puts),
        .checkpoint_ns = atomic_load(&checkpoint->last_ns),
        .checkpoint_ended_ns = atomic_load(&checkpoint->ended_ns),
        .checkpoint_failures = atomic_load(&checkpoint->failures),
        .checkpoint_running = engine->sealed.memtable != NULL,
        .full = engine_is_full(engine),
        .throttled = engine->throttled,
        .damaged = damage_total(engine->damage),
        .compacting = engine_is_compacting(engine),
        .compactions = atomic_load(&engine->compaction.runs),
        .compaction_result = (enum err)atomic_load(&engine->compaction.result),
        .given_bytes = atomic_load(&engine->compaction.given_bytes),
        .scrubbed = atomic_load(&engine->scrub.values),
        .scrub_rounds = atomic_load(&engine->scrub.rounds),
        .broken = atomic_load(&engine->scrub.broken),
        .orphans = atomic_load(&engine->scrub.orphans),
    };
    engine_run_stats(engine, stats_out);
    wal_stats(engine->wal, &stats_out->wal);
    engine->config.kv->stats(engine->kv, &stats_out->kv);
    stats_out->damaged += stats_out->kv.unreadable;
}
