#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/progress.h"
#include "storage/engine/engine_internal.h"
#include "storage/engine/kv_check.h"
#include "storage/index_id.h"
#include "storage/kv/engine_meta.h"

/* Opening and closing: what the store says of itself, the replay of the log over it, and the last checkpoint. */

enum {
    CHUNK_PUTS = 5000,
    CLOSE_ATTEMPTS = 3,
    CLOSE_MS = 20000, /* container engines kill a process 30 s after SIGTERM */
    START_CHECK_MS = 2000,
    START_CHECK_VALUE = 64 << 10, /* larger ones are not read: the scrub has time for them */
};

static enum err meta_number(
    struct engine *engine, const char *name, size_t size, uint64_t *number_out)
{
    return meta_get_number(engine->config.kv, engine->read, name, size, number_out);
}

/* Says whose store it is and how many ranges it has. */
static enum err meta_create(struct engine *engine)
{
    const struct kv_ops *ops = engine->config.kv;
    struct kv_write *write;
    ops->read_reset(engine->read);
    TRY(ops->write_begin(engine->kv, &write));
    enum err err = ops->meta_put(write, META_STORE, bytes_of(engine->config.store_id, 16));
    if (err == OK) err = meta_put_number(ops, write, META_RANGES, 4, engine->config.ranges + 1);
    TRY(kv_finish(ops, write, err));
    return ops->read_renew(engine->read);
}

static enum err store_is_newer(struct engine_report *report)
{
    return err_explain(ERR_MISMATCH, report->detail, sizeof report->detail,
        "the store (db/) was written by a newer version of Duramen; start that version");
}

static enum err load_ranges(struct engine *engine, struct engine_report *report)
{
    enum err err = range_table_load(engine->table, engine->config.kv, engine->read);
    if (err == ERR_CORRUPT)
        snprintf(report->detail, sizeof report->detail,
            "the state of a range in the store (db/) is damaged; restore a backup into a new data "
            "directory");
    if (err == ERR_MISMATCH) return store_is_newer(report);
    for (uint32_t range = 0; range <= engine->config.ranges && err == OK; range++) {
        const struct range_slot *slot = &engine->table->slots[range];
        engine->range_applied[range] = slot->stored.index;
        engine->installing[range] = (slot->stored.flags & RANGE_META_INSTALLING) != 0;
        if (slot->in_store)
            err = engine->config.on_range(engine->config.ctx, (uint16_t)range, &slot->stored);
    }
    return err;
}

static enum err store_is_lost(struct engine_report *report)
{
    return err_explain(ERR_GAP, report->detail, sizeof report->detail,
        "the store (db/) is empty or missing, but this node had one; mount it or put it back, or "
        "restore a backup into a new data directory");
}

/* Folders of older versions lack the last range, and say so. */
static enum err add_local_range(struct engine *engine, struct kv_config *kv_config)
{
    const struct kv_ops *ops = engine->config.kv;
    struct kv_config before = *kv_config;
    before.ranges--;
    TRY(ops->open(&before, &engine->kv));
    uint64_t ranges = 0;
    enum err err = ops->read_begin(engine->kv, &engine->read);
    if (err == OK) {
        err = meta_number(engine, META_RANGES, 4, &ranges);
        ops->read_end(engine->read);
        engine->read = NULL;
    }
    ops->close(engine->kv);
    engine->kv = NULL;
    if (err == OK && ranges != before.ranges) err = ERR_CORRUPT;
    if (err != OK) return err;
    kv_config->grows = true;
    return ops->open(kv_config, &engine->kv);
}

static enum err open_store(struct engine *engine, struct engine_report *report)
{
    const struct engine_config *config = &engine->config;
    struct kv_config kv_config = {
        .folder = config->kv_folder,
        .ranges = config->ranges + 1,
        .map_size = config->map_size,
        .create = config->create,
    };
    enum err err = config->kv->open(&kv_config, &engine->kv);
    if (err == ERR_GAP && config->local) err = add_local_range(engine, &kv_config);
    if (err == ERR_NOT_FOUND && !config->create) return store_is_lost(report);
    if (err == ERR_MISMATCH) return store_is_newer(report);
    if (err == OK) err = engine_open_runs(engine);
    if (err != OK)
        snprintf(report->detail, sizeof report->detail, "cannot open the store in %s: %s",
            config->kv_folder, err_text(err));
    return err;
}

static enum err load_numbers(struct engine *engine, bool *fresh_out)
{
    uint64_t fresh;
    TRY(meta_number(engine, META_APPLIED, 8, &engine->applied));
    TRY(meta_number(engine, META_PROMISED, 8, &engine->promised));
    TRY(meta_number(engine, META_SEGMENT, 8, &engine->segment));
    TRY(meta_number(engine, META_LOG_ABSENT, 1, &fresh));
    engine->checkpointed = engine->applied;
    *fresh_out = fresh != 0;
    return OK;
}

/* reads what the store knows of log and identity */
static enum err meta_load(struct engine *engine, struct engine_report *report, bool *fresh_out)
{
    const struct kv_ops *ops = engine->config.kv;
    struct bytes store;
    enum err err = ops->meta_get(engine->read, META_STORE, &store);
    if (err == ERR_NOT_FOUND) {
        if (!engine->config.create) return store_is_lost(report);
        TRY(meta_create(engine));
    } else if (err != OK) {
        return err;
    } else if (store.size != 16 || memcmp(store.at, engine->config.store_id, 16) != 0) {
        return err_explain(ERR_CORRUPT, report->detail, sizeof report->detail,
            "the store (db/) in this data directory belongs to another node; put this node's own "
            "db/ back");
    }
    uint64_t ranges;
    err = meta_number(engine, META_RANGES, 4, &ranges);
    if (err == OK && engine->config.local && ranges == engine->config.ranges) {
        err = meta_create(engine);
        ranges++;
    }
    if (err == OK) err = load_numbers(engine, fresh_out);
    if (err != OK)
        return err_explain(err, report->detail, sizeof report->detail,
            "the metadata of the store (db/) cannot be read; restore a backup into a new data "
            "directory");
    if (ranges != engine->config.ranges + 1)
        return err_explain(ERR_MISMATCH, report->detail, sizeof report->detail,
            "the store has %llu ranges but the identity file says %u; put this node's own files "
            "back, or restore a backup",
            (unsigned long long)ranges - 1, engine->config.ranges);
    return load_ranges(engine, report);
}

struct start_check {
    struct engine *engine;
    struct engine_report *report;
    uint64_t until_ns;
    bool missing;
};

static void on_damaged_value(void *ctx, uint16_t range, struct bytes key)
{
    const struct start_check *start = ctx;
    damage_note(start->engine->damage, range, key);
}

static void on_found(void *ctx, bool missing, const char *sentence)
{
    struct start_check *start = ctx;
    log_error("the store is damaged", "%s", sentence);
    if (missing && !start->missing)
        snprintf(start->report->detail, sizeof start->report->detail,
            "the store is damaged: %.200s; restore a backup into a new data directory", sentence);
    start->missing = start->missing || missing;
}

static bool has_time(void *ctx, uint16_t range, uint64_t values)
{
    (void)range, (void)values;
    const struct start_check *start = ctx;
    return engine_now_ns(start->engine) < start->until_ns;
}

/* Checks as much of the store as the time allows. A store that has lost keys would answer that they never existed,
 * so it is not served: ERR_CORRUPT. A damaged value is only noted: reading it returns an error. */
static enum err check_store(struct engine *engine, struct engine_report *report, uint64_t until_ns)
{
    if (engine->config.kv->sum == NULL) return OK;
    struct start_check start = {.engine = engine, .report = report, .until_ns = until_ns};
    struct kv_check check = {
        .ops = engine->config.kv,
        .kv = engine->kv,
        .read = engine->read,
        .ranges = engine->config.ranges,
        .value_max = START_CHECK_VALUE,
        .ctx = &start,
        .found = on_found,
        .unreadable_value = on_damaged_value,
        .go_on = has_time,
    };
    enum err err = kv_check(&check);
    if (!check.complete)
        log_info("only a part of the store was checked, to keep the start short", "values=%llu",
            (unsigned long long)check.values);
    return err == ERR_CORRUPT && !start.missing ? OK : err;
}

/* Copies a range's small values into the row cache. False: the cache is full, or the time is over. */
static bool warm_range(struct engine *engine, uint16_t range, uint64_t until_ns)
{
    enum { CLOCK_EVERY = 256 };
    const struct kv_ops *ops = engine->config.kv;
    struct bytes key;
    struct value value;
    void *cursor;
    if (ops->cursor_open(engine->read, range, &cursor) != OK) return false;
    ops->cursor_skim(cursor, (struct kv_skim){.size = ROW_CACHE_ROW_MAX});
    enum err err = ops->cursor_seek(cursor, bytes_of(NULL, 0), &key, &value);
    for (uint64_t count = 0; err == OK; count++) {
        if (count % CLOCK_EVERY == 0 &&
            (row_cache_is_full(&engine->cache) || engine_now_ns(engine) >= until_ns))
            break;
        uint32_t hash = key_index_hash(engine->config.io->seed, range, key);
        /* A skimmed value has no bytes. An index has several records for each key, and queries read few of them. */
        if (value.bytes.size > 0 && !is_stored_key_of_index(key))
            row_cache_put(&engine->cache, hash, range, key, &value);
        err = ops->cursor_next(cursor, &key, &value);
    }
    ops->cursor_close(cursor);
    return err != OK;
}

/* The row cache gets the time that the check leaves. The replay then drops the rows that it changes. */
static enum err check_and_warm(struct engine *engine, struct engine_report *report)
{
    uint64_t until_ns = engine_now_ns(engine) + (uint64_t)START_CHECK_MS * 1000000u;
    TRY(check_store(engine, report, until_ns));
    engine_fit_cache(engine);
    for (uint32_t range = 0; range <= engine->config.ranges; range++) {
        if (!warm_range(engine, (uint16_t)range, until_ns)) break;
    }
    return OK;
}

/* The same roles as while serving, only that this thread waits for the checkpoint. If that has no room the active layer
 * outgrows its budget: a node on a full disk has to start, if only to be emptied. */
static enum err seal_in_replay(struct engine *engine)
{
    if (engine->sealed.memtable != NULL) {
        bool failing = atomic_load(&engine->checkpoint.failing);
        engine_hurry_upkeep(engine, true);
        enum err err =
            checkpoint_wait(&engine->checkpoint, failing ? 0 : CLOSE_ATTEMPTS, UINT64_MAX);
        if (err == ERR_FULL) return OK;
        TRY(err);
        if (checkpoint_collect(&engine->checkpoint)) engine_publish(engine);
    }
    return engine_seal(engine);
}

static enum err on_replay(void *ctx, const struct wal_record *record)
{
    struct engine *engine = ctx;
    if (layer_bytes(&engine->active) >= engine->seal_bytes) TRY(seal_in_replay(engine));
    engine_fit_cache(engine);
    return engine->config.on_replay(engine->config.ctx, engine, record);
}

/* from the log's filler: writes that were put off have room now */
static void on_slot(void *ctx)
{
    struct engine *engine = ctx;
    if (engine->config.wake != NULL) engine->config.wake(engine->config.wake_ctx);
}

static void on_durable(void *ctx, lsn_t lsn)
{
    struct engine *engine = ctx;
    engine->config.on_durable(engine->config.ctx, lsn);
}

static enum err clear_log_absent(struct engine *engine)
{
    const struct kv_ops *ops = engine->config.kv;
    struct kv_write *write;
    TRY(ops->write_begin(engine->kv, &write));
    return kv_finish(ops, write, meta_put_number(ops, write, META_LOG_ABSENT, 1, 0));
}

static uint64_t slot_size(const struct engine *engine)
{
    return engine->config.slot_size == 0 ? 64u << 20 : engine->config.slot_size;
}

static enum err open_log(struct engine *engine, struct engine_report *report, bool fresh)
{
    struct wal_config config = {
        .io = engine->config.io,
        .slot_size = slot_size(engine),
        .spare_slots = 2,
        .starts_small = engine->config.slot_size == 0,
        .bytes_max = engine->config.log_bytes_max,
        .depth = 1,
        .segment_floor = engine->segment,
        .applied = engine->applied,
        .promised = engine->promised,
        .accept_loss = engine->config.accept_loss,
        .fresh = fresh,
        .begun = !engine->config.create,
        .turns = engine->config.turns,
        .background = engine->config.background,
        .ctx = engine,
        .on_replay = on_replay,
        .on_durable = on_durable,
        .wake = on_slot,
    };
    memcpy(config.store_id, engine->config.store_id, sizeof config.store_id);
    uint64_t started = engine_now_ns(engine);
    enum err err = wal_open(&config, &report->log, &engine->wal);
    report->replay_ns = engine_now_ns(engine) - started;
    if (err != OK)
        return err_explain(err, report->detail, sizeof report->detail, "%s", report->log.detail);
    /* nothing is trimmed yet: who needs older records is known once the owner has taken over */
    engine->sealed_segment = engine->segment;
    if (fresh) return clear_log_absent(engine);
    return OK;
}

static void engine_free(struct engine *engine)
{
    if (engine->wal != NULL) wal_close(engine->wal);
    sources_deinit(&engine->sources);
    sinks_deinit(&engine->sinks);
    thread_stop(&engine->compaction.thread);
    disk_reader_close(&engine->disk_reader);
    scrub_deinit(&engine->scrub);
    orphans_deinit(&engine->orphans);
    checkpoint_deinit(&engine->checkpoint);
    expiry_journal_close(&engine->journal);
    layer_close(&engine->active);
    layer_close(&engine->sealed);
    if (engine->spare != NULL) memtable_free(engine->spare);
    row_cache_clear(&engine->cache);
    engine_phase_free(engine);
    if (engine->read != NULL) engine->config.kv->read_end(engine->read);
    if (engine->kv != NULL) engine->config.kv->close(engine->kv);
    damage_free(engine->damage);
    tally_deinit(&engine->stored);
    range_table_free(engine->table);
    free(engine->installing);
    free(engine->range_applied);
    free((void *)engine->key_patched);
    buffer_deinit(&engine->patched);
    free(engine);
}

static struct streams_config streams_config_of(struct engine *engine)
{
    return (struct streams_config){
        .ops = engine->config.kv,
        .kv = engine->kv,
        .table = engine->table,
        .damage = engine->damage,
        .key_patched = engine->key_patched,
        .promised = &engine->promised_room,
        .reserved = &engine->checkpoint.room_wanted,
        .is_short = &engine->checkpoint.room_short,
        .chunk_puts = engine->checkpoint.config.chunk_puts,
        .background = engine->config.background,
        .wake_ctx = engine->config.wake_ctx,
        .wake = engine->config.wake,
    };
}

/* Each put of a checkpoint's transaction may keep a page of the store in memory. */
static uint32_t chunk_puts_of(size_t memory)
{
    size_t puts = memory / 16 / DISK_BLOCK;
    return puts > CHUNK_PUTS ? CHUNK_PUTS : puts > CHUNK_PUTS / 5 ? (uint32_t)puts : CHUNK_PUTS / 5;
}

static enum err open_parts(struct engine *engine, struct engine_report *report)
{
    const struct engine_config *config = &engine->config;
    engine->range_applied = calloc(config->ranges + 1, sizeof *engine->range_applied);
    engine->key_patched = calloc(config->ranges + 1, sizeof *engine->key_patched);
    engine->damage = damage_new();
    engine->table = range_table_new(config->ranges + 1);
    engine->installing = calloc(config->ranges + 1, sizeof *engine->installing);
    if (engine->range_applied == NULL || engine->damage == NULL || engine->table == NULL ||
        engine->installing == NULL || engine->key_patched == NULL)
        return ERR_NOMEM;
    TRY(layer_open(engine, &engine->active));
    tally_init(&engine->stored, config->ranges + 1);
    TRY(open_store(engine, report));
    const struct kv_ops *ops = config->kv;
    TRY(ops->read_begin(engine->kv, &engine->read));
    engine->decompressor = ops->decompressor(engine->read);
    bool fresh = false;
    TRY(meta_load(engine, report, &fresh));
    TRY(check_and_warm(engine, report));
    expiry_journal_open(&engine->journal, ops, engine->read);
    engine->seal_wanted = engine->journal.is_recovered;
    ops->read_reset(engine->read);
    engine_load_runs(engine);
    report->checkpointed = engine->checkpointed;

    struct checkpoint_config checkpoint_config = {
        .ops = ops,
        .kv = engine->kv,
        .runs = engine->runs,
        .limits = &engine->run_limits,
        .clock = &config->io->clock,
        .table = engine->table,
        .journal = &engine->journal,
        .chunk_puts = config->chunk_puts == 0 ? chunk_puts_of(config->memory) : config->chunk_puts,
        .starts_small = config->slot_size == 0,
        .background = config->background,
        .wake_ctx = config->wake_ctx,
        .wake = config->wake,
    };
    TRY(checkpoint_init(&engine->checkpoint, &checkpoint_config));
    TRY(disk_reader_open(&engine->disk_reader,
        (struct disk_reader_config){
            ops, engine->kv, config->wake, config->wake_ctx, config->machine_memory},
        config->background));
    scrub_init(&engine->scrub, ops, engine->kv, config->ranges + 1, engine->damage);
    engine->scrub.client_reads = &engine->disk_reader.cached.ended;
    if (config->checker != NULL) {
        TRY(orphans_init(&engine->orphans, &engine->checkpoint.checkpoints));
        TRY(scrub_set_checker(
            &engine->scrub, config->checker, config->ranges - config->local, &engine->orphans));
    }
    engine->sources.config = engine->sinks.config = streams_config_of(engine);
    progress_phase("opening the WAL", 0, 0);
    TRY(open_log(engine, report, fresh));
    engine_check_room_at_start(engine);
    return scrub_set_running(&engine->scrub, config->scrub && config->background);
}

/* Two memtables and the row cache get what the budget leaves beside Raft entries, the WAL's buffers, the checkpoint's
 * dirty pages and the program itself. A budget too small for those is exceeded. */
size_t engine_seal_bytes_of(size_t memory)
{
    enum { OTHERS_BYTES = 32 << 20, OTHERS_SHARE = 8, SMALL_BYTES = 12 << 20, LEAST = 64 << 10 };
    size_t others = OTHERS_BYTES + memory / OTHERS_SHARE;
    if (memory > others + 2 * (size_t)SMALL_BYTES) return (memory - others) / 2;
    size_t share = memory / 5 * 2;
    return share > SMALL_BYTES ? SMALL_BYTES : share > LEAST ? share : LEAST;
}

/* A failed store explains whatever error the caller has met since. */
static enum err root_cause(const struct engine *engine, enum err err)
{
    enum err of_store = engine_store_failure(engine);
    return of_store != OK ? of_store : err;
}

enum err engine_open(
    const struct engine_config *config, struct engine_report *report, struct engine **engine_out)
{
    ASSERT(config->ranges > 0 && config->on_durable != NULL);
    ASSERT(config->on_range != NULL && config->on_replay != NULL);
    ASSERT(config->range_meta != NULL && config->low_water != NULL);
    *report = (struct engine_report){0};
    struct engine *engine = calloc(1, sizeof *engine);
    if (engine == NULL) return ERR_NOMEM;
    engine->config = *config;
    engine->seal_bytes = engine_seal_bytes_of(config->memory);
    row_cache_init(&engine->cache, config->memory);
    enum err err = open_parts(engine, report);
    if (err != OK && engine->kv != NULL) err = root_cause(engine, err);
    if (err != OK) {
        if (report->detail[0] == '\0')
            snprintf(report->detail, sizeof report->detail, "%s", err_text(err));
        engine_free(engine);
        return err;
    }
    *engine_out = engine;
    return OK;
}

/* runs checkpoints until everything applied is in the bottom store */
static enum err drain(struct engine *engine, uint64_t until_ns)
{
    /* ranges may have voted or moved on without a change of data */
    bool metas = true;
    while (engine->sealed.memtable != NULL || engine->active.used || metas) {
        if (engine->sealed.memtable == NULL) {
            TRY(engine_seal(engine));
            metas = false;
        }
        atomic_store(&engine->checkpoint.upkeep.hurry, UPKEEP_STOPS);
        engine_release_reserve(engine, 0); /* the process may be killed before it has finished */
        TRY(checkpoint_wait(&engine->checkpoint, CLOSE_ATTEMPTS, until_ns));
        if (checkpoint_collect(&engine->checkpoint)) engine_publish(engine);
    }
    return OK;
}

enum err engine_shorten_log(struct engine *engine)
{
    uint64_t segments = wal_segment(engine->wal) - engine->segment;
    uint64_t bytes_max = engine->config.log_bytes_max;
    if (bytes_max == 0 || segments * slot_size(engine) <= bytes_max) return OK;
    progress_phase("writing a checkpoint", 0, 0);
    enum err err = drain(engine, UINT64_MAX);
    return err == ERR_FULL ? OK : err; /* a node on a full disk has to start */
}

void engine_close(struct engine *engine, bool checkpoint)
{
    if (checkpoint && engine->failed == OK) {
        wal_idle(engine->wal);
        enum err err = drain(engine, engine_now_ns(engine) + (uint64_t)CLOSE_MS * 1000000u);
        thread_stop(&engine->checkpoint.thread);
        if (err == OK) engine_reserve_anew(engine);
        if (err != OK) {
            err = root_cause(engine, err);
            log_warn("closing without a checkpoint; the next start replays the WAL", "error=%s",
                err_name(err));
        }
    }
    engine_free(engine);
}

enum err engine_set_scrub(struct engine *engine, bool on)
{
    return scrub_set_running(&engine->scrub, on);
}

struct orphans *engine_orphans(struct engine *engine)
{
    return &engine->orphans;
}
