#ifndef STORAGE_ENGINE_CACHED_READS_H
#define STORAGE_ENGINE_CACHED_READS_H

#include "base/thread.h"
#include "storage/kv/kv.h"

/* A thread that brings parts of the store's file into the page cache. Reads are numbered from 1, and end in that
 * order. */

enum { CACHED_READS_MAX = 1024 }; /* reads in flight */

/* The owner sets the first four fields and zeroes the rest. It ends the thread with thread_stop(). */
struct cached_reads {
    const struct kv_ops *ops;
    const struct kv *kv;
    void (*wake)(void *wake_ctx); /* from the thread: a read has ended. May be NULL. */
    void *wake_ctx;
    struct thread thread;
    struct kv_extent queue[CACHED_READS_MAX]; /* by number */
    uint64_t added; /* owner only */
    uint64_t started; /* reader thread only */
    _Atomic uint64_t submitted, ended;
};

enum err cached_reads_start_thread(struct cached_reads *reads) MUST_CHECK;
/* Returns the number of the new read. */
uint64_t cached_reads_add(struct cached_reads *reads, struct kv_extent extent);
/* Hands the reads that were added to the thread. */
void cached_reads_submit(struct cached_reads *reads);
/* Does the thread's work, if there is no thread. */
void cached_reads_poll(struct cached_reads *reads);

#endif
