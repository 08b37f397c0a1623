#define _GNU_SOURCE
#include "storage/engine/direct_reads.h"

#include <errno.h>
#include <sys/eventfd.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"

enum { BATCH_MAX = 16, EVENTS_MAX = 64 };

static struct direct_read *read_at(uint64_t data)
{
    return (struct direct_read *)(uintptr_t)data;
}

/* Starts the next reads with one system call, and returns how many the kernel took. Under the lock. */
static uint64_t start_batch(struct direct_reads *reads)
{
    struct iocb blocks[BATCH_MAX], *list[BATCH_MAX];
    long count = 0;
    for (; count < BATCH_MAX && reads->started < reads->submitted; count++) {
        const struct direct_read *read = reads->queue[reads->started++ % DIRECT_READS_MAX];
        blocks[count] = (struct iocb){.aio_data = (uintptr_t)read,
            .aio_lio_opcode = IOCB_CMD_PREAD,
            .aio_flags = reads->event >= 0 ? IOCB_FLAG_RESFD : 0,
            .aio_resfd = (uint32_t)reads->event,
            .aio_fildes = (uint32_t)read->file,
            .aio_buf = (uintptr_t)read->to,
            .aio_nbytes = read->size,
            .aio_offset = (int64_t)read->offset};
        list[count] = &blocks[count];
    }
    thread_unlock(&reads->thread);
    long taken = syscall(SYS_io_submit, reads->context, count, list);
    if (taken < 0) taken = 0;
    for (long i = taken; i < count; i++)
        read_at(blocks[i].aio_data)->state = DIRECT_FAILED;
    if (taken < count && reads->wake != NULL) reads->wake(reads->wake_ctx);
    thread_lock(&reads->thread);
    return (uint64_t)taken;
}

static bool step(void *ctx)
{
    struct direct_reads *reads = ctx;
    if (reads->started == reads->submitted) return false;
    (void)start_batch(reads);
    return true;
}

bool direct_reads_open(struct direct_reads *reads)
{
    if (reads->context != 0 || reads->is_refused) return !reads->is_refused;
    struct thread_config config = {
        .name = "direct-reader", .step = step, .ctx = reads, .no_signals = true};
    reads->is_refused = syscall(SYS_io_setup, DIRECT_READS_MAX, &reads->context) != 0 ||
        (reads->event >= 0 && thread_start(&reads->thread, config) != OK);
    return !reads->is_refused;
}

void direct_reads_close(struct direct_reads *reads)
{
    thread_stop(&reads->thread);
    if (reads->context != 0) (void)syscall(SYS_io_destroy, reads->context);
    reads->context = 0;
}

void direct_reads_add(struct direct_reads *reads, struct direct_read *read)
{
    reads->queue[reads->added++ % DIRECT_READS_MAX] = read;
}

void direct_reads_submit(struct direct_reads *reads)
{
    if (reads->submitted == reads->added) return;
    thread_lock(&reads->thread);
    reads->submitted = reads->added;
    thread_unlock(&reads->thread);
    thread_wake(&reads->thread);
}

/* Waits for exactly so many reads. */
static void collect(const struct direct_reads *reads, uint64_t left)
{
    struct io_event events[EVENTS_MAX];
    while (left > 0) {
        long most = left < EVENTS_MAX ? (long)left : EVENTS_MAX;
        long count = syscall(SYS_io_getevents, reads->context, 1L, most, events, NULL);
        ASSERT(count > 0 || errno == EINTR); /* other errors mean wrong arguments */
        for (long i = 0; i < count; i++, left--) {
            struct direct_read *read = read_at(events[i].data);
            read->state = events[i].res == (int64_t)read->size ? DIRECT_DONE : DIRECT_FAILED;
        }
    }
}

/* Takes only the reads that the eventfd has counted, so that it is never readable while none is pending. */
void direct_reads_poll(struct direct_reads *reads)
{
    eventfd_t count = 0;
    if (reads->context == 0) return;
    if (reads->event >= 0 && eventfd_read(reads->event, &count) != 0) return;
    thread_lock(&reads->thread); /* also orders the thread's look at a read before its reuse */
    while (reads->event < 0 && reads->started < reads->submitted)
        count += start_batch(reads);
    thread_unlock(&reads->thread);
    collect(reads, count);
}
