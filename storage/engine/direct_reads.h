#ifndef STORAGE_ENGINE_DIRECT_READS_H
#define STORAGE_ENGINE_DIRECT_READS_H

#include <linux/aio_abi.h>

#include "base/thread.h"

/* Reads of a file that was opened with O_DIRECT, many at once, by Linux AIO. It also works where io_uring is
 * forbidden. A thread starts them, because that takes CPU time and may block. The kernel reports their ends straight to
 * the owner. */

enum { DIRECT_READS_MAX = 1024 }; /* reads in flight */

enum direct_state { DIRECT_PENDING, DIRECT_DONE, DIRECT_FAILED };

struct direct_read {
    uint64_t offset, size;
    uint8_t *to;
    int file;
    _Atomic enum direct_state state;
};

/* The owner sets the first three fields and zeroes the rest. */
struct direct_reads {
    /* The owner's non-blocking eventfd, which counts ended reads. -1: no thread runs, and direct_reads_poll() reads. */
    int event;
    void (*wake)(void *wake_ctx); /* from the thread: a read could not start. May be NULL. */
    void *wake_ctx;
    aio_context_t context;
    bool is_refused; /* the system does not allow AIO */
    struct thread thread;
    struct direct_read *queue[DIRECT_READS_MAX];
    uint64_t added; /* owner only */
    uint64_t submitted, started; /* under the lock */
};

/* Does nothing after the first call. False: the system does not allow such reads. */
bool direct_reads_open(struct direct_reads *reads);
/* Waits for the reads that have started. */
void direct_reads_close(struct direct_reads *reads);
/* The struct must not move while the read is pending. */
void direct_reads_add(struct direct_reads *reads, struct direct_read *read);
/* Hands the reads that were added to the thread. */
void direct_reads_submit(struct direct_reads *reads);
/* Sets the state of the reads that have ended. */
void direct_reads_poll(struct direct_reads *reads);

#endif
