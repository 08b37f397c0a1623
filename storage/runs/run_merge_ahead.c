#include "storage/runs/run_merge_ahead.h"

#include "base/check.h"

/* After an error the worker reads the step itself, and reports that. */
static void read_step(struct merge_ahead *ahead)
{
    const struct kv_ops *ops = &ahead->runs->ops;
    struct kv_read *read;
    enum err err = ops->read_begin(ahead->runs->kv, &read);
    if (err == OK) {
        err = merge_step_read(&ahead->step, read, &ahead->from, ahead->bytes, ahead->now_ms);
        ops->read_end(read);
    }
    if (err != OK) ahead->generation = 0;
}

static bool read_in_background(void *ctx)
{
    struct merge_ahead *ahead = ctx;
    if (!ahead->is_reading) return false;
    thread_unlock(&ahead->thread);
    read_step(ahead);
    thread_lock(&ahead->thread);
    ahead->is_reading = false;
    thread_wake(&ahead->thread);
    return true;
}

void merge_ahead_start(struct merge_ahead *ahead, const struct merge_step *current,
    uint64_t generation, uint64_t bytes, int64_t now_ms)
{
    struct thread_config config = {
        .name = "merge-read", .step = read_in_background, .ctx = ahead, .nice = 5};
    ASSERT(ahead->generation == 0 && !current->ends);
    if (ahead->background && !ahead->thread.started && thread_start(&ahead->thread, config) != OK)
        return;
    ahead->from = current->merge;
    ahead->generation = generation;
    ahead->bytes = bytes;
    ahead->now_ms = now_ms;
    if (!ahead->background) {
        read_step(ahead);
        return;
    }
    thread_lock(&ahead->thread);
    ahead->is_reading = true;
    thread_wake(&ahead->thread);
    thread_unlock(&ahead->thread);
}

static void wait_for_step(struct merge_ahead *ahead)
{
    if (!ahead->thread.started) return;
    thread_lock(&ahead->thread);
    while (ahead->is_reading)
        thread_wait(&ahead->thread);
    thread_unlock(&ahead->thread);
}

void merge_ahead_drop(struct merge_ahead *ahead)
{
    wait_for_step(ahead);
    merge_step_deinit(&ahead->step);
    ahead->generation = 0;
}

bool merge_ahead_take(
    struct merge_ahead *ahead, const struct run_set *set, struct merge_step *step_out)
{
    wait_for_step(ahead);
    bool fits = ahead->generation == set->generation && set->merge.through == ahead->from.through &&
        bytes_equal(run_merge_position(&set->merge), run_merge_position(&ahead->from));
    if (fits) {
        *step_out = ahead->step;
        ahead->step = (struct merge_step){0};
    }
    merge_ahead_drop(ahead);
    return fits;
}

void merge_ahead_deinit(struct merge_ahead *ahead)
{
    thread_stop(&ahead->thread);
    merge_step_deinit(&ahead->step);
}
