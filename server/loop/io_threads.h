#ifndef SERVER_LOOP_IO_THREADS_H
#define SERVER_LOOP_IO_THREADS_H

#include "server/loop/loop.h"

/* I/O threads receive, decrypt, encrypt and send for the streams of a loop. A stream's owner sees no difference: all
 * its callbacks but `scan` run on the loop's thread (docs/decisions/0083-io-threads.md). */

enum {
    IO_THREADS_MAX = 64,
    IO_THREAD_DESCRIPTORS = 3,
    IO_THREAD_NAME_SIZE = 16,
};

/* Starts the threads, which serve all streams that start later. loop_close() ends them, also after an error. They
 * share `receive_bytes`, which is as in loop_config. */
enum err io_threads_start(struct loop *loop, uint32_t count, size_t receive_bytes) MUST_CHECK;
/* Calls work(ctx, 0), and offers work(ctx, number) to the I/O threads with the numbers 1 to `threads` - 1. Returns when
 * all calls have returned. A thread that has not begun when work(ctx, 0) returns is left out. */
void io_threads_run(
    struct loop *loop, uint32_t threads, void (*work)(void *ctx, uint32_t number), void *ctx);
/* 0: the loop serves its streams itself. */
uint32_t io_threads_count(const struct loop *loop);
/* These two take the number of a thread: 0 is the loop's own, and the I/O threads count from 1. */
const char *io_threads_name(const struct loop *loop, uint32_t number);
/* The CPU time that the thread has used. */
uint64_t io_threads_cpu_ns(const struct loop *loop, uint32_t number);

#endif
