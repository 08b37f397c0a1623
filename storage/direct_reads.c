#define _GNU_SOURCE
#include "storage/direct_reads.h"

#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"

bool direct_reads_open(struct direct_reads *reads, uint32_t most)
{
    return reads->context != 0 || syscall(SYS_io_setup, most, &reads->context) == 0;
}

void direct_reads_close(struct direct_reads *reads)
{
    if (reads->context != 0) (void)syscall(SYS_io_destroy, reads->context);
    reads->context = 0;
}

void direct_reads_start(
    struct direct_reads *reads, int file, struct direct_read *const *batch, size_t count)
{
    struct iocb blocks[DIRECT_BATCH_MAX], *list[DIRECT_BATCH_MAX];
    ASSERT(count <= DIRECT_BATCH_MAX);
    for (size_t i = 0; i < count; i++) {
        blocks[i] = (struct iocb){.aio_data = (uintptr_t)batch[i],
            .aio_lio_opcode = IOCB_CMD_PREAD,
            .aio_fildes = (uint32_t)file,
            .aio_buf = (uintptr_t)batch[i]->to,
            .aio_nbytes = batch[i]->size,
            .aio_offset = (int64_t)batch[i]->offset};
        list[i] = &blocks[i];
    }
    long started = syscall(SYS_io_submit, reads->context, count, list);
    for (size_t i = 0; i < count; i++)
        batch[i]->state = (long)i < started ? DIRECT_PENDING : DIRECT_FAILED;
}

void direct_reads_collect(struct direct_reads *reads)
{
    enum { EVENTS_MAX = 64 };
    struct io_event events[EVENTS_MAX];
    long count = syscall(SYS_io_getevents, reads->context, 1L, EVENTS_MAX, events, NULL);
    ASSERT(count > 0 || errno == EINTR); /* other errors mean wrong arguments */
    for (long i = 0; i < count; i++) {
        struct direct_read *read = (struct direct_read *)(uintptr_t)events[i].data;
        read->state = events[i].res == (int64_t)read->size ? DIRECT_DONE : DIRECT_FAILED;
    }
}
