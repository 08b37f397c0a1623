#include "storage/checkpoint.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "storage/engine_meta.h"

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
    uint64_t wanted = atomic_load(&checkpoint->room_wanted);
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

static bool is_short_of_room(const struct checkpoint *checkpoint)
{
    return atomic_load(&checkpoint->room_short);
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
    return size > atomic_load(&checkpoint->room) && is_short_of_room(checkpoint);
}

uint64_t checkpoint_room_age_ms(const struct checkpoint *checkpoint)
{
    return (now_ns(checkpoint) - atomic_load(&checkpoint->room_looked_ns)) / 1000000u;
}

void checkpoint_room_anew(struct checkpoint *checkpoint, uint64_t size)
{
    if (checkpoint->config.ops->reserve != NULL) (void)room_ask(checkpoint, size);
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
        (!is_short_of_room(checkpoint) || checkpoint_room_age_ms(checkpoint) >= ROOM_AGAIN_MS))
        asked = room_ask(checkpoint, size);
    uint64_t room = atomic_load(&checkpoint->room);
    if (room >= 2 * (uint64_t)ROOM_AHEAD) checkpoint->room_waits = false;
    /* A write must not fail just because the reserve has started small, and one inside a transaction cannot be retried.
     * So the owner makes the look itself, which is one fallocate(). */
    if (size > room && checkpoint->room_waits && !is_short_of_room(checkpoint)) {
        if (room_ask(checkpoint, size)) room_look(checkpoint);
        asked =
            !is_short_of_room(checkpoint); /* an older look of the thread may have ended later */
    }
    if (size <= atomic_load(&checkpoint->room)) return OK;
    return asked ? ERR_AGAIN : ERR_FULL;
}

/* ---- */

enum err checkpoint_init(struct checkpoint *checkpoint, const struct checkpoint_config *config)
{
    *checkpoint = (struct checkpoint){.config = *config};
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
    /* behind the log and the loop wherever they want the processor */
    return thread_start(&checkpoint->thread,
        (struct thread_config){.name = "checkpoint", .step = work, .ctx = checkpoint, .nice = 19});
}

void checkpoint_deinit(struct checkpoint *checkpoint)
{
    thread_stop(&checkpoint->thread);
    free(checkpoint->cleared.at);
    memset(&checkpoint->cleared, 0, sizeof checkpoint->cleared);
}

static void note_cleared(void *ctx, uint16_t range, uint16_t bucket)
{
    struct checkpoint *checkpoint = ctx;
    struct kv_clear *cleared = ARRAY_ADD(&checkpoint->cleared);
    /* a bucket that is not cleared would show removed keys again: as fatal as a lost write */
    ASSERT(cleared != NULL);
    *cleared = (struct kv_clear){.range = range, .bucket = bucket};
}

void checkpoint_start(struct checkpoint *checkpoint, const struct checkpoint_job *job)
{
    thread_lock(&checkpoint->thread);
    ASSERT(atomic_load(&checkpoint->state) == CHECKPOINT_IDLE);
    checkpoint->job = *job;
    checkpoint->position = (struct checkpoint_position){0};
    checkpoint->cleared.count = 0;
    checkpoint->tight = false;
    checkpoint->repeats = 0;
    checkpoint->weight = checkpoint->config.chunk_puts;
    memtable_each_cleared(job->memtable, note_cleared, checkpoint);
    atomic_store(&checkpoint->merged, 0);
    atomic_store(&checkpoint->total, memtable_count(job->memtable));
    checkpoint->started_ns = now_ns(checkpoint);
    atomic_store(&checkpoint->state, CHECKPOINT_RUNNING);
    thread_wake(&checkpoint->thread);
    thread_unlock(&checkpoint->thread);
}

bool checkpoint_collect(struct checkpoint *checkpoint)
{
    int expected = CHECKPOINT_DONE;
    return atomic_compare_exchange_strong(&checkpoint->state, &expected, CHECKPOINT_IDLE);
}

double checkpoint_progress(const struct checkpoint *checkpoint)
{
    if (atomic_load(&checkpoint->state) != CHECKPOINT_RUNNING) return 1.0;
    uint64_t total = atomic_load(&checkpoint->total);
    return total == 0 ? 0.0 : (double)atomic_load(&checkpoint->merged) / (double)total;
}

double checkpoint_remaining_ns(const struct checkpoint *checkpoint)
{
    const double least = 0.01;
    double done = checkpoint_progress(checkpoint);
    return (double)(now_ns(checkpoint) - checkpoint->started_ns) * (1 - done) /
        (done > least ? done : least);
}

/* where a step got to; becomes the checkpoint's position once its transaction is committed */
struct step {
    struct kv_write *write;
    struct checkpoint_position at;
    uint64_t entries;
    uint64_t weight; /* entries, big values counting more: what bounds a transaction */
    uint64_t weight_max;
    bool finished;
};

/* the transaction touches a range that it may not complete */
static enum err note_partial(struct checkpoint *checkpoint, struct step *step, uint16_t range)
{
    struct range_table *table = checkpoint->config.table;
    return range_table_write_partial(table, checkpoint->config.ops, step->write, range);
}

/* One bucket of a range, or a part of it: for a disk that has no room for all of them together. */
static enum err step_clear_some(struct checkpoint *checkpoint, struct step *step)
{
    const struct kv_ops *ops = checkpoint->config.ops;
    const struct kv_clear *clear = &checkpoint->cleared.at[step->at.cleared_done];
    bool done = false;
    TRY(note_partial(checkpoint, step, clear->range));
    TRY(ops->clear(step->write, clear->range, clear->bucket, (uint32_t)step->weight_max, &done));
    if (done) step->at.cleared_done++;
    return OK;
}

/* All clears are one transaction, for the index by expiry loses the keys of all of them together. */
static enum err step_clear(struct checkpoint *checkpoint, struct step *step)
{
    const struct kv_ops *ops = checkpoint->config.ops;
    const struct kv_clear *clears = checkpoint->cleared.at + step->at.cleared_done;
    size_t count = checkpoint->cleared.count - step->at.cleared_done;
    if (checkpoint->tight) return step_clear_some(checkpoint, step);
    TRY(ops->clear_ahead(step->write, clears, (uint32_t)count));
    for (size_t i = 0; i < count; i++) {
        bool done = false;
        TRY(note_partial(checkpoint, step, clears[i].range));
        TRY(ops->clear(step->write, clears[i].range, clears[i].bucket, UINT32_MAX, &done));
        ASSERT(done);
    }
    step->at.cleared_done = checkpoint->cleared.count;
    return OK;
}

static enum err step_put_entries(struct checkpoint *checkpoint, struct step *step, bool *all_out)
{
    const struct kv_ops *ops = checkpoint->config.ops;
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
        if (step->weight >= step->weight_max) return OK;
        if (entry.tombstone) {
            TRY(ops->del(step->write, entry.range, entry.key));
        } else {
            TRY(ops->put(step->write, entry.range, entry.key, &entry.value));
        }
        /* before a snapshot can have the entry itself: whoever still has to ask the store is told of older ones only */
        memtable_settle(checkpoint->job.memtable, &entry, ops->replaced(step->write));
        step->entries++;
        step->weight += 1 + entry.value.bytes.size / DISK_BLOCK;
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

static enum err step_fill(struct checkpoint *checkpoint, struct step *step)
{
    const struct kv_ops *ops = checkpoint->config.ops;
    if (step->at.cleared_done < checkpoint->cleared.count) return step_clear(checkpoint, step);
    while (step->at.range < checkpoint->config.table->ranges && step->weight < step->weight_max)
        TRY(step_put_range(checkpoint, step));
    if (step->at.range < checkpoint->config.table->ranges) return OK;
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
    atomic_fetch_add(&checkpoint->merged, step->entries);
    if (step->finished) {
        uint64_t now = now_ns(checkpoint);
        atomic_store(&checkpoint->last_ns, now - checkpoint->started_ns);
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
    if (is_short_of_room(checkpoint)) most = 1 + most / SHORT_OF_ROOM;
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
    struct step step = {.at = checkpoint->position, .weight_max = step_weight(checkpoint)};
    TRY(ops->write_begin(checkpoint->config.kv, &step.write));
    TRY(kv_finish(ops, step.write, step_fill(checkpoint, &step)));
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

enum err checkpoint_wait(struct checkpoint *checkpoint, uint32_t attempts)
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
    thread_lock(&checkpoint->thread);
    while (atomic_load(&checkpoint->state) == CHECKPOINT_RUNNING) {
        if (atomic_load(&checkpoint->failures) - failures >= attempts) {
            err = ERR_FULL;
            break;
        }
        thread_wait_for(&checkpoint->thread, 1000000000u);
    }
    thread_unlock(&checkpoint->thread);
    return err;
}

static bool work(void *ctx)
{
    struct checkpoint *checkpoint = ctx;
    bool room_asked = atomic_load(&checkpoint->room_asked);
    if (!room_asked && atomic_load(&checkpoint->state) != CHECKPOINT_RUNNING) return false;
    enum err err = OK;
    thread_unlock(&checkpoint->thread);
    if (room_asked) {
        room_look(checkpoint);
    } else {
        err = checkpoint_step(checkpoint);
    }
    if (checkpoint->config.wake != NULL) checkpoint->config.wake(checkpoint->config.wake_ctx);
    thread_lock(&checkpoint->thread);
    uint64_t pause_us = room_asked ? 0 : atomic_load(&checkpoint->pause_us);
    if (err != OK) {
        thread_wake(&checkpoint->thread);
        pause_us = (uint64_t)RETRY_MS * 1000;
    }
    if (pause_us > 0) (void)thread_rest(&checkpoint->thread, pause_us * 1000);
    return true;
}
