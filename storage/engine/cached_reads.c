#include "storage/engine/cached_reads.h"

#include "base/check.h"

static struct kv_extent extent_of(const struct cached_reads *reads, uint64_t number)
{
    return reads->queue[number % CACHED_READS_MAX];
}

/* Starts the next read, and those that continue it in the file, as one request to the disk. */
static void start_next(struct cached_reads *reads)
{
    struct kv_extent all = extent_of(reads, ++reads->started);
    while (reads->started < reads->submitted &&
        extent_of(reads, reads->started + 1).offset == all.offset + all.size)
        all.size += extent_of(reads, ++reads->started).size;
    reads->ops->fetch(reads->kv, all, false);
}

/* All submitted reads start before the wait for the oldest, so that the disk has them at once. */
static void end_all(struct cached_reads *reads)
{
    while (reads->ended < reads->submitted && !reads->thread.stop) {
        while (reads->started < reads->submitted)
            start_next(reads);
        reads->ops->fetch(reads->kv, extent_of(reads, reads->ended + 1), true);
        reads->ended++;
        if (reads->wake != NULL) reads->wake(reads->wake_ctx);
    }
}

static bool step(void *ctx)
{
    struct cached_reads *reads = ctx;
    if (reads->ended == reads->submitted) return false;
    thread_unlock(&reads->thread);
    end_all(reads);
    thread_lock(&reads->thread);
    return true;
}

enum err cached_reads_start_thread(struct cached_reads *reads)
{
    return thread_start(&reads->thread,
        (struct thread_config){
            .name = "disk-reader", .step = step, .ctx = reads, .no_signals = true});
}

uint64_t cached_reads_add(struct cached_reads *reads, struct kv_extent extent)
{
    ASSERT(reads->added - reads->ended < CACHED_READS_MAX);
    reads->queue[++reads->added % CACHED_READS_MAX] = extent;
    return reads->added;
}

void cached_reads_submit(struct cached_reads *reads)
{
    if (reads->submitted == reads->added) return;
    thread_lock(&reads->thread);
    reads->submitted = reads->added;
    thread_unlock(&reads->thread);
    thread_wake(&reads->thread);
}

void cached_reads_poll(struct cached_reads *reads)
{
    if (!reads->thread.started) end_all(reads);
}
