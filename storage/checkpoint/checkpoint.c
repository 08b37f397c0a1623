#include "storage/checkpoint/checkpoint.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/units.h"
#include "storage/kv/engine_meta.h"

enum {
    RETRY_MS = 500,
    ROOM_AHEAD = 32 << 20,
    ROOM_AHEAD_FIRST = 256 << 10, /* of a store that starts small; later as much as it has data */
    ROOM_AGAIN_MS = 100, /* between looks for room on a disk that has no more */
    /* as many times smaller are transactions then: the copies of what they touch need room, too */
    SHORT_OF_ROOM = 16,
    REPEATS =
        4, /* of a whole step, for which room is found a little at a time; then it is made smaller */
    SMALLER = 4,
    /* A throttled checkpoint makes smaller steps. After each, it pauses for a multiple of the step's duration. */
    THROTTLED_DIVISOR = 8,
    PAUSE_FACTOR = 3,
    PAUSE_MS_MAX = 200,
};

static bool work(void *ctx);

static uint64_t now_ns(const struct checkpoint *checkpoint)
{
    const struct clock *clock = checkpoint->config.clock;
    return clock->monotonic_ns(clock->ctx);
}

/* ---- room on the disk */

static void room_look(struct checkpoint *checkpoint)
{
    const struct kv_ops *ops = checkpoint->config.ops;
    if (ops->reserve == NULL) return;
    bool releases = atomic_exchange(&checkpoint->room_releases, false);
    uint64_t wanted = atomic_load(&checkpoint->room_wanted);
    if (releases && ops->release != NULL) ops->release(checkpoint->config.kv, wanted);
    uint64_t room = ops->reserve(checkpoint->config.kv, wanted);
    atomic_store(&checkpoint->room, room);
    atomic_store(&checkpoint->room_short, room < wanted);
    atomic_store(&checkpoint->room_looked_ns, now_ns(checkpoint));
    /* more may have been asked for meanwhile: that needs another look */
    thread_lock(&checkpoint->thread);
    if (atomic_load(&checkpoint->room_wanted) == wanted)
        atomic_store(&checkpoint->room_asked, false);
    thread_unlock(&checkpoint->thread);
}

/* The reserve grows with `bytes` of data, and never shrinks. */
static void room_follow(struct checkpoint *checkpoint, uint64_t bytes)
{
    uint64_t ahead = bytes < ROOM_AHEAD ? bytes : ROOM_AHEAD;
    if (ahead > checkpoint->room_ahead) checkpoint->room_ahead = ahead;
}

/* The look is the thread's if there is one; true: it will come. */
static bool room_ask(struct checkpoint *checkpoint, uint64_t size)
{
    thread_lock(&checkpoint->thread);
    atomic_store(&checkpoint->room_wanted, size + 2 * checkpoint->room_ahead);
    atomic_store(&checkpoint->room_asked, true);
    thread_wake(&checkpoint->thread);
    thread_unlock(&checkpoint->thread);
    if (!checkpoint->thread.started) room_look(checkpoint);
    return checkpoint->thread.started;
}

bool checkpoint_lacks_room(const struct checkpoint *checkpoint, uint64_t size)
{
    return size > atomic_load(&checkpoint->room) && checkpoint_is_short(checkpoint);
}

uint64_t checkpoint_room_age_ms(const struct checkpoint *checkpoint)
{
    return (now_ns(checkpoint) - atomic_load(&checkpoint->room_looked_ns)) / 1000000u;
}

void checkpoint_room_anew(struct checkpoint *checkpoint, uint64_t size)
{
    if (checkpoint->config.ops->reserve != NULL) (void)room_ask(checkpoint, size);
}

void checkpoint_room_retry(struct checkpoint *checkpoint)
{
    uint64_t wanted = atomic_load(&checkpoint->room_wanted), ahead = 2 * checkpoint->room_ahead;
    /* one byte more, so that a look which has begun already does not count */
    (void)room_ask(checkpoint, (wanted > ahead ? wanted - ahead : 0) + 1);
}

void checkpoint_room_release(struct checkpoint *checkpoint, uint64_t size)
{
    atomic_store(&checkpoint->room_wanted, size + 2 * checkpoint->room_ahead);
    atomic_store(&checkpoint->room_releases, true);
    (void)room_ask(checkpoint, size);
}

void checkpoint_room_grow(struct checkpoint *checkpoint)
{
    if (checkpoint->room_ahead == ROOM_AHEAD) return;
    checkpoint->room_ahead = ROOM_AHEAD;
    (void)room_ask(checkpoint, atomic_load(&checkpoint->room));
}

enum err checkpoint_room(struct checkpoint *checkpoint, uint64_t size)
{
    if (checkpoint->config.ops->reserve == NULL) return OK;
    if (size > checkpoint->growth_min) room_follow(checkpoint, size - checkpoint->growth_min);
    if (size + checkpoint->room_ahead <= atomic_load(&checkpoint->room)) return OK;
    bool asked = atomic_load(&checkpoint->room_asked);
    if (!asked &&
        (!checkpoint_is_short(checkpoint) || checkpoint_room_age_ms(checkpoint) >= ROOM_AGAIN_MS))
        asked = room_ask(checkpoint, size);
    uint64_t room = atomic_load(&checkpoint->room);
    if (room >= 2 * (uint64_t)ROOM_AHEAD) checkpoint->room_waits = false;
    /* A write must not fail just because the reserve has started small, and one inside a transaction cannot be retried.
     * So the owner makes the look itself, which is one fallocate(). */
    if (size > room && checkpoint->room_waits && !checkpoint_is_short(checkpoint)) {
        if (room_ask(checkpoint, size)) room_look(checkpoint);
        asked =
            !checkpoint_is_short(checkpoint); /* an older look of the thread may have ended later */
    }
    if (size <= atomic_load(&checkpoint->room)) return OK;
    return asked ? ERR_AGAIN : ERR_FULL;
}

/* ---- */

enum err checkpoint_init(struct checkpoint *checkpoint, const struct checkpoint_config *config)
{
    *checkpoint = (struct checkpoint){.config = *config,
        .clearing = {.kv = config->kv, .table = config->table, .journal = config->journal},
        .upkeep = {.runs = config->runs, .limits = config->limits,
            .ahead = {.runs = config->runs, .background = config->background}},
        .preparer = {.ops = config->ops, .kv = config->kv, .background = config->background},
        .output = {.tree = config->runs->tree, .page_bytes = config->limits->page_bytes}};
    ASSERT(config->chunk_puts > 0);
    checkpoint->room_ahead = ROOM_AHEAD;
    if (config->starts_small && config->ops->reserve != NULL) {
        struct kv_stats stats;
        config->ops->stats(config->kv, &stats);
        checkpoint->growth_min = config->ops->growth(config->kv, 0, 0);
        checkpoint->room_ahead = ROOM_AHEAD_FIRST;
        checkpoint->room_waits = true;
        room_follow(checkpoint, stats.file_bytes);
    }
    atomic_store(&checkpoint->room_wanted, checkpoint->growth_min + 2 * checkpoint->room_ahead);
    room_look(checkpoint);
    if (!config->background) return OK;
    /* behind the log and the loop, but never starved: writers are paced by it */
    return thread_start(&checkpoint->thread,
        (struct thread_config){.name = "checkpoint", .step = work, .ctx = checkpoint, .nice = 5});
}

void checkpoint_deinit(struct checkpoint *checkpoint)
{
    thread_stop(&checkpoint->thread);
    preparer_deinit(&checkpoint->preparer);
    upkeep_deinit(&checkpoint->upkeep);
    run_output_deinit(&checkpoint->output);
    free(checkpoint->clearing.buckets.at);
    undo_log_release(checkpoint->job.undo);
}

/* In entries: those with an expiry count again for the index. */
static uint64_t total_work(const struct checkpoint *checkpoint)
{
    return memtable_count(checkpoint->job.memtable) + checkpoint->job.expiring -
        checkpoint->position.listed + clearing_work(&checkpoint->clearing, NULL) +
        checkpoint->upkeep.required;
}

void checkpoint_start(struct checkpoint *checkpoint, const struct checkpoint_job *job)
{
    thread_lock(&checkpoint->thread);
    ASSERT(atomic_load(&checkpoint->state) == CHECKPOINT_IDLE);
    checkpoint->job = *job;
    checkpoint->position = (struct checkpoint_position){0};
    checkpoint->tight = false;
    checkpoint->repeats = 0;
    checkpoint->weight = checkpoint->config.chunk_puts;
    clearing_start(&checkpoint->clearing, job->memtable, job->stored);
    atomic_store(&checkpoint->merged, 0);
    upkeep_start(&checkpoint->upkeep, &job->orders);
    atomic_store(&checkpoint->total, total_work(checkpoint));
    checkpoint->entries = 0;
    atomic_store(&checkpoint->output.has_guessed, false);
    atomic_store(&checkpoint->preparer.looks_up, job->looks_up);
    preparer_start(&checkpoint->preparer, job->memtable, checkpoint->config.table->ranges, job->undo,
        &job->routing);
    atomic_store(&checkpoint->started_ns, now_ns(checkpoint));
    atomic_store(&checkpoint->progress_ns, atomic_load(&checkpoint->started_ns));
    atomic_store(&checkpoint->state, CHECKPOINT_RUNNING);
    thread_wake(&checkpoint->thread);
    thread_unlock(&checkpoint->thread);
}

void checkpoint_set_throttled(struct checkpoint *checkpoint, bool is_throttled)
{
    if (!checkpoint->config.background) return;
    if (atomic_load(&checkpoint->is_throttled) == is_throttled) return;
    thread_lock(&checkpoint->thread);
    atomic_store(&checkpoint->is_throttled, is_throttled);
    if (!is_throttled) thread_wake(&checkpoint->thread);
    thread_unlock(&checkpoint->thread);
}

bool checkpoint_collect(struct checkpoint *checkpoint)
{
    int expected = CHECKPOINT_DONE;
    if (!atomic_compare_exchange_strong(&checkpoint->state, &expected, CHECKPOINT_IDLE))
        return false;
    undo_log_release(checkpoint->job.undo);
    checkpoint->job.undo = NULL;
    return true;
}

double checkpoint_progress(const struct checkpoint *checkpoint)
{
    if (atomic_load(&checkpoint->state) != CHECKPOINT_RUNNING) return 1.0;
    uint64_t total = atomic_load(&checkpoint->total);
    return total == 0 ? 0.0 : (double)atomic_load(&checkpoint->merged) / (double)total;
}

double checkpoint_stored_share(const struct checkpoint *checkpoint)
{
    if (atomic_load(&checkpoint->state) != CHECKPOINT_RUNNING) return 1.0;
    return (double)checkpoint->entries / (double)(memtable_count(checkpoint->job.memtable) + 1);
}

double checkpoint_remaining_ns(const struct checkpoint *checkpoint)
{
    const double least = 0.01, prior = 0.05; /* the last checkpoint counts as this share of the running one */
    double last_ns = (double)atomic_load(&checkpoint->last_ns);
    double done = checkpoint_progress(checkpoint);
    /* The thread may advance started_ns at any time. Reading it before the clock keeps the difference positive. */
    uint64_t started_ns = atomic_load(&checkpoint->started_ns);
    double spent_ns = (double)(now_ns(checkpoint) - started_ns);
    if (last_ns > spent_ns) return (1 - done) * (spent_ns + prior * last_ns) / (done + prior);
    return spent_ns * (1 - done) / (done > least ? done : least);
}

/* where a step got to; becomes the checkpoint's position once its transaction is committed */
struct step {
    struct kv_write *write;
    struct checkpoint_position at;
    uint64_t entries;
    uint64_t weight; /* entries, big values counting more: what bounds a transaction */
    uint64_t weight_max;
    uint64_t began_ns;
    enum { STEP_JOURNAL, STEP_CLEARING, STEP_UPKEEP, STEP_ENTRIES } kind;
    bool is_full, finished;
};

/* the transaction touches a range that it may not complete */
static enum err note_partial(struct checkpoint *checkpoint, struct step *step, uint16_t range)
{
    struct range_table *table = checkpoint->config.table;
    return range_table_write_partial(table, checkpoint->config.ops, step->write, range);
}

static enum err step_put(struct checkpoint *checkpoint, struct step *step,
    const struct memtable_entry *entry, const struct prepared_entry *prepared)
{
    const struct kv_ops *ops = checkpoint->config.ops;
    const struct memtable *memtable = checkpoint->job.memtable;
    if (prepared->takes_run) {
        step->at.listed += !entry->tombstone && entry->value.expires_ms != 0 &&
            step->at.listed < checkpoint->job.expiring;
        return run_output_add(&checkpoint->output, step->write, memtable, entry, prepared->knowledge);
    }
    TRY(entry->tombstone ? ops->del(step->write, entry->range, entry->key)
                         : ops->put_packed(step->write, entry->range, entry->key, &entry->value));
    /* before a snapshot can have the entry itself: whoever still has to ask the store is told of older ones only */
    (void)memtable_settle(memtable, entry, ops->replaced(step->write));
    return OK;
}

static enum err step_put_entries(struct checkpoint *checkpoint, struct step *step, bool *all_out)
{
    struct memtable_cursor cursor;
    struct memtable_entry entry;
    memtable_seek(checkpoint->job.memtable, (uint16_t)step->at.range,
        bytes_of(step->at.key, step->at.key_size), &cursor);
    /* the position names the last key that is done */
    if (step->at.key_size > 0 && memtable_cursor_get(&cursor, &entry) &&
        bytes_equal(entry.key, bytes_of(step->at.key, step->at.key_size)))
        memtable_cursor_next(&cursor);
    *all_out = false;
    while (memtable_cursor_get(&cursor, &entry)) {
        const struct prepared_entry *prepared =
            preparer_take(&checkpoint->preparer, checkpoint->entries + step->entries, &entry.value);
        step->is_full = prepared == NULL || step->weight >= step->weight_max;
        if (step->is_full) return OK;
        step->weight += prepared->weight;
        TRY(step_put(checkpoint, step, &entry, prepared));
        step->entries++;
        ASSERT(entry.key.size <= sizeof step->at.key);
        memcpy(step->at.key, entry.key.at, entry.key.size);
        step->at.key_size = (uint16_t)entry.key.size;
        memtable_cursor_next(&cursor);
    }
    *all_out = true;
    return OK;
}

static enum err step_put_range(struct checkpoint *checkpoint, struct step *step)
{
    const struct kv_ops *ops = checkpoint->config.ops;
    uint16_t range = (uint16_t)step->at.range;
    bool all;
    TRY(step_put_entries(checkpoint, step, &all));
    if (!all) return note_partial(checkpoint, step, range);
    if (memtable_range_count(checkpoint->job.memtable, range) > 0) {
        TRY(run_output_finish(&checkpoint->output, step->write));
        TRY(range_table_write(checkpoint->config.table, ops, step->write, range));
    }
    step->at.range++;
    step->at.key_size = 0;
    return OK;
}

/* ranges without entries: their term, vote or index may have moved */
static enum err step_metas(struct checkpoint *checkpoint, struct step *step)
{
    struct range_table *table = checkpoint->config.table;
    for (uint32_t range = 0; range < table->ranges; range++)
        TRY(range_table_write(table, checkpoint->config.ops, step->write, (uint16_t)range));
    return OK;
}

/* A full disk has no room for a journal. */
static bool may_defer_expiry(const struct checkpoint *checkpoint)
{
    return checkpoint->config.journal->is_enabled && !checkpoint->tight && !checkpoint_is_short(checkpoint);
}

static bool is_clearing(const struct checkpoint *checkpoint)
{
    return checkpoint->position.cleared.done < checkpoint->clearing.buckets.count;
}

/* A journal from before a crash is applied first. The job has one for its merges, and one for its entries. */
static enum err step_choose(struct checkpoint *checkpoint, struct step *step)
{
    const struct expiry_journal *journal = checkpoint->config.journal;
    struct range_table *table = checkpoint->config.table;
    struct checkpoint_position *at = &step->at;
    step->kind = journal->is_recovered ? STEP_JOURNAL : is_clearing(checkpoint) ? STEP_CLEARING : STEP_UPKEEP;
    if (step->kind != STEP_UPKEEP) return OK;
    if (at->phase == PHASE_UPKEEP) {
        TRY(upkeep_read(&checkpoint->upkeep, step->weight_max, checkpoint_is_short(checkpoint)));
        if (checkpoint->upkeep.step != UPKEEP_NONE) return OK;
        at->phase = PHASE_JOURNAL;
    }
    if (at->phase == PHASE_JOURNAL && (journal->committed.pages == 0 || checkpoint->upkeep.done == 0)) {
        at->phase = PHASE_ENTRIES;
        for (uint32_t range = 0; range < table->ranges; range++)
            table->slots[range].is_journaled = false;
    }
    checkpoint->position.phase = at->phase; /* also if this step fails */
    bool applies = at->phase == PHASE_JOURNAL || (at->range == table->ranges && journal->committed.pages > 0);
    step->kind = applies ? STEP_JOURNAL : STEP_ENTRIES;
    return OK;
}

/* This snapshot ends before the write transaction begins, since the map cannot grow while there is one. */
static enum err step_prepare(struct checkpoint *checkpoint, struct step *step)
{
    struct kv_read *read;
    enum err err = OK;
    TRY(step_choose(checkpoint, step));
    if (step->kind == STEP_UPKEEP) return OK;
    if (step->kind == STEP_ENTRIES)
        return preparer_advance(&checkpoint->preparer, checkpoint->entries, step->weight_max);
    TRY(checkpoint->config.ops->read_begin(checkpoint->config.kv, &read));
    if (step->kind == STEP_JOURNAL) {
        err = expiry_journal_load(checkpoint->config.journal, read, step->weight_max);
    } else {
        if (checkpoint->job.undo != NULL && checkpoint->clearing.keys > 0)
            undo_log_pin(checkpoint->job.undo);
        clearing_read(&checkpoint->clearing, &step->at.cleared, read, step->weight_max);
    }
    checkpoint->config.ops->read_end(read);
    return err;
}

/* The install of a snapshot waits while the journal has changes for its range, so it gets no further ones. */
static enum err step_upkeep(struct checkpoint *checkpoint, struct step *step)
{
    struct expiry_journal *journal = checkpoint->config.journal;
    struct range_table *table = checkpoint->config.table;
    uint16_t range = checkpoint->upkeep.merge.merge.range;
    if (may_defer_expiry(checkpoint) && (range_table_wanted(table, range).flags & RANGE_META_INSTALLING) == 0)
        checkpoint->config.ops->defer_expiry(step->write, &journal->changes);
    TRY(upkeep_write(&checkpoint->upkeep, step->write, checkpoint_is_short(checkpoint)));
    table->slots[range].is_journaled |= journal->changes.size > 0;
    return expiry_journal_append(journal, step->write);
}

static enum err step_fill(struct checkpoint *checkpoint, struct step *step)
{
    const struct kv_ops *ops = checkpoint->config.ops;
    struct expiry_journal *journal = checkpoint->config.journal;
    if (step->kind == STEP_JOURNAL) return expiry_journal_apply(journal, step->write, step->weight_max);
    if (step->kind == STEP_CLEARING)
        return clearing_write(
            &checkpoint->clearing, &step->at.cleared, step->write, step->weight_max);
    if (step->kind == STEP_UPKEEP) return step_upkeep(checkpoint, step);
    /* a job that fits one full step gains nothing by a journal */
    if (may_defer_expiry(checkpoint) && memtable_count(checkpoint->job.memtable) > checkpoint->config.chunk_puts)
        ops->defer_expiry(step->write, &journal->changes);
    while (step->at.range < checkpoint->config.table->ranges && !step->is_full &&
        step->weight < step->weight_max)
        TRY(step_put_range(checkpoint, step));
    TRY(run_output_flush(&checkpoint->output, step->write));
    TRY(expiry_journal_append(journal, step->write));
    if (step->at.range < checkpoint->config.table->ranges || journal->pending.pages > 0) return OK;
    TRY(step_metas(checkpoint, step));
    TRY(meta_put_number(ops, step->write, META_APPLIED, 8, checkpoint->job.lsn));
    TRY(meta_put_number(ops, step->write, META_PROMISED, 8, checkpoint->job.promised));
    TRY(meta_put_number(ops, step->write, META_SEGMENT, 8, checkpoint->job.segment));
    step->finished = true;
    return OK;
}

static void step_publish(struct checkpoint *checkpoint, const struct step *step)
{
    thread_lock(&checkpoint->thread);
    checkpoint->position = step->at;
    atomic_fetch_add(&checkpoint->puts, step->entries);
    checkpoint->entries += step->entries;
    const struct expiry_journal *journal = checkpoint->config.journal;
    uint64_t now = now_ns(checkpoint);
    const struct upkeep *upkeep = &checkpoint->upkeep;
    uint64_t merged = checkpoint->entries + clearing_work(&checkpoint->clearing, &step->at.cleared) +
        (upkeep->done < upkeep->required ? upkeep->done : upkeep->required);
    if (journal->sorted.count > 0 && step->at.range == checkpoint->config.table->ranges) {
        merged += (checkpoint->job.expiring - step->at.listed) * journal->pending.applied /
            journal->sorted.count;
    }
    /* writers are paced by the speed of the work that must be done */
    if (step->kind == STEP_UPKEEP && !upkeep->is_required)
        atomic_fetch_add(&checkpoint->started_ns, now - step->began_ns);
    atomic_store(&checkpoint->total, total_work(checkpoint));
    atomic_store(&checkpoint->merged, merged);
    atomic_store(&checkpoint->progress_ns, now);
    if (step->finished) {
        atomic_store(&checkpoint->last_ns, now - atomic_load(&checkpoint->started_ns));
        atomic_store(&checkpoint->ended_ns, now);
        atomic_fetch_add(&checkpoint->checkpoints, 1);
        atomic_store(&checkpoint->state, CHECKPOINT_DONE);
        thread_wake(&checkpoint->thread);
    }
    thread_unlock(&checkpoint->thread);
}

/* How much the next transaction may have: what found room the last time, and a little more. */
static uint64_t step_weight(struct checkpoint *checkpoint)
{
    uint64_t most = checkpoint->config.chunk_puts;
    if (checkpoint_is_short(checkpoint)) {
        most = 1 + most / SHORT_OF_ROOM;
    } else if (atomic_load(&checkpoint->is_throttled)) {
        most = 1 + most / THROTTLED_DIVISOR;
    }
    if (checkpoint->weight > most) checkpoint->weight = most;
    return checkpoint->weight;
}

static void step_learn(struct checkpoint *checkpoint, enum err err)
{
    checkpoint->repeats = err == ERR_AGAIN ? checkpoint->repeats + 1 : 0;
    if (err == OK) checkpoint->weight *= 2;
    if (err != ERR_FULL && checkpoint->repeats < REPEATS) return;
    checkpoint->weight = 1 + checkpoint->weight / SMALLER;
    checkpoint->tight = true;
}

static enum err step_run(struct checkpoint *checkpoint)
{
    const struct kv_ops *ops = checkpoint->config.ops;
    struct step step = {.at = checkpoint->position, .weight_max = step_weight(checkpoint),
        .began_ns = now_ns(checkpoint)};
    enum err err = step_prepare(checkpoint, &step);
    /* also after an error: if that is damage, only a write reports it to the owner */
    enum err begun = ops->write_begin(checkpoint->config.kv, &step.write);
    err = begun != OK ? begun : kv_finish(ops, step.write, err != OK ? err : step_fill(checkpoint, &step));
    upkeep_outcome(&checkpoint->upkeep, err == OK);
    run_output_outcome(&checkpoint->output, err == OK);
    /* the memtable may have the deletions that make room for the merge */
    if (err == ERR_FULL && step.kind == STEP_UPKEEP && step.weight_max <= SMALLER)
        atomic_store(&checkpoint->upkeep.hurry, UPKEEP_STOPS);
    TRY(err);
    atomic_store(&checkpoint->failing, false);
    step_learn(checkpoint, OK); /* when the job is done, the owner may begin the next one */
    step_publish(checkpoint, &step);
    return OK;
}

enum err checkpoint_step(struct checkpoint *checkpoint)
{
    if (atomic_load(&checkpoint->state) != CHECKPOINT_RUNNING) return OK;
    struct range_table *table = checkpoint->config.table;
    pthread_mutex_lock(&table->order);
    enum err err = step_run(checkpoint);
    range_table_outcome(table, err == OK);
    expiry_journal_outcome(checkpoint->config.journal, err == OK);
    pthread_mutex_unlock(&table->order);
    if (err != OK) step_learn(checkpoint, err);
    room_look(checkpoint);
    if (err == OK || err == ERR_AGAIN)
        return OK; /* there is more room now: the next call repeats the step */
    atomic_store(&checkpoint->failing, true);
    atomic_fetch_add(&checkpoint->failures, 1);
    log_warn("checkpoint step failed; it will be repeated; if this goes on, check the disk and its "
             "free space",
        "error=%s failures=%llu", err_name(err),
        (unsigned long long)atomic_load(&checkpoint->failures));
    return err;
}

enum err checkpoint_wait(struct checkpoint *checkpoint, uint32_t attempts, uint64_t until_ns)
{
    if (!checkpoint->thread.started) {
        while (atomic_load(&checkpoint->state) == CHECKPOINT_RUNNING) {
            enum err err = checkpoint_step(checkpoint);
            if (err != OK && attempts-- <= 1) return err;
        }
        return OK;
    }
    uint64_t failures = atomic_load(&checkpoint->failures);
    enum err err = OK;
    checkpoint_set_throttled(checkpoint, false);
    thread_lock(&checkpoint->thread);
    while (atomic_load(&checkpoint->state) == CHECKPOINT_RUNNING) {
        if (atomic_load(&checkpoint->failures) - failures >= attempts) {
            err = ERR_FULL;
            break;
        }
        if (now_ns(checkpoint) >= until_ns) {
            err = ERR_BUSY;
            break;
        }
        thread_wait_for(&checkpoint->thread, 1000000000u);
    }
    thread_unlock(&checkpoint->thread);
    return err;
}

/* Lock held. At full speed, the random I/O of a large store fills the disk's queue, and every fsync of the WAL waits
 * behind it. The pause is not working time: writers are paced by the speed that the checkpoint can reach. */
static void pause_after_step(struct checkpoint *checkpoint, uint64_t began_ns)
{
    if (!atomic_load(&checkpoint->is_throttled) ||
        atomic_load(&checkpoint->state) != CHECKPOINT_RUNNING ||
        atomic_load(&checkpoint->room_asked) || checkpoint->thread.stop)
        return;
    uint64_t ended_ns = now_ns(checkpoint), most_ns = PAUSE_MS_MAX * MILLISECOND;
    uint64_t pause_ns = (ended_ns - began_ns) * PAUSE_FACTOR;
    thread_wait_for(&checkpoint->thread, pause_ns < most_ns ? pause_ns : most_ns);
    atomic_fetch_add(&checkpoint->started_ns, now_ns(checkpoint) - ended_ns);
}

/* ---- markers */

void checkpoint_allow_marking(struct checkpoint *checkpoint)
{
    const struct checkpoint_config *config = &checkpoint->config;
    if (checkpoint->may_mark) return;
    thread_lock(&checkpoint->thread);
    checkpoint->may_mark = true;
    checkpoint->marking = (struct marking){.ops = config->runs->tree,
        .kv = config->kv,
        .clock = config->clock,
        .ranges = config->table->ranges,
        .visits = config->chunk_puts};
    thread_wake(&checkpoint->thread);
    thread_unlock(&checkpoint->thread);
}

/* On a full disk, the reserve is for the writes that were accepted. */
static bool lacks_markers(const struct checkpoint *checkpoint)
{
    return checkpoint->may_mark && !checkpoint->marking.is_done && !checkpoint_is_short(checkpoint);
}

static void marking_run(struct checkpoint *checkpoint)
{
    uint64_t began_ns = now_ns(checkpoint);
    enum err err = marking_step(&checkpoint->marking);
    room_look(checkpoint);
    bool has_failed = err != OK && err != ERR_AGAIN;
    if (has_failed && !checkpoint->marking_has_failed)
        log_warn("the store's index of large values cannot be completed now, so writes go on "
                 "reading old values; if this goes on, stop the node and run `duramen verify`",
            "error=%s", err_name(err));
    checkpoint->marking_has_failed = has_failed;
    uint64_t ended_ns = now_ns(checkpoint);
    checkpoint->marking_due_ns =
        ended_ns + (ended_ns - began_ns) * PAUSE_FACTOR + (has_failed ? RETRY_MS * MILLISECOND : 0);
}

void checkpoint_mark(struct checkpoint *checkpoint)
{
    ASSERT(!checkpoint->thread.started);
    if (lacks_markers(checkpoint)) marking_run(checkpoint);
}

/* Lock held. Does a step that is due, or waits for it if the thread has no other work. False: it did neither. */
static bool work_on_markers(struct checkpoint *checkpoint, bool is_idle)
{
    if (!lacks_markers(checkpoint)) return false;
    uint64_t now = now_ns(checkpoint);
    if (now < checkpoint->marking_due_ns) {
        if (is_idle) thread_wait_for(&checkpoint->thread, checkpoint->marking_due_ns - now);
        return is_idle;
    }
    thread_unlock(&checkpoint->thread);
    marking_run(checkpoint);
    thread_lock(&checkpoint->thread);
    return true;
}

/* ---- */

static bool work(void *ctx)
{
    struct checkpoint *checkpoint = ctx;
    bool room_asked = atomic_load(&checkpoint->room_asked);
    bool is_running = atomic_load(&checkpoint->state) == CHECKPOINT_RUNNING;
    if (!room_asked && work_on_markers(checkpoint, !is_running)) return true;
    if (!room_asked && !is_running) return false;
    enum err err = OK;
    uint64_t began_ns = now_ns(checkpoint);
    thread_unlock(&checkpoint->thread);
    if (room_asked) {
        room_look(checkpoint);
    } else {
        err = checkpoint_step(checkpoint);
    }
    if (checkpoint->config.wake != NULL) checkpoint->config.wake(checkpoint->config.wake_ctx);
    thread_lock(&checkpoint->thread);
    if (err != OK) {
        thread_wake(&checkpoint->thread);
        (void)thread_rest(&checkpoint->thread, RETRY_MS * MILLISECOND);
    } else if (!room_asked) {
        pause_after_step(checkpoint, began_ns);
    }
    return true;
}
