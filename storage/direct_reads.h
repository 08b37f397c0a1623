#ifndef STORAGE_DIRECT_READS_H
#define STORAGE_DIRECT_READS_H

#include <linux/aio_abi.h>

#include "base/bytes.h"

/* Reads of a file that was opened with O_DIRECT, many at once, by Linux AIO. It also works where io_uring is
 * forbidden. One thread uses it. */

enum { DIRECT_BATCH_MAX = 16 };

enum direct_state { DIRECT_PENDING, DIRECT_DONE, DIRECT_FAILED };

struct direct_read {
    uint64_t offset, size;
    uint8_t *to;
    enum direct_state state;
};

/* Zeroed at first. */
struct direct_reads {
    aio_context_t context;
};

/* For up to `most` pending reads. False: the system does not allow it. */
bool direct_reads_open(struct direct_reads *reads, uint32_t most);
/* Waits for the pending reads. */
void direct_reads_close(struct direct_reads *reads);
/* Starts up to DIRECT_BATCH_MAX reads with one system call. Each stays where it is while it is pending. */
void direct_reads_start(
    struct direct_reads *reads, int file, struct direct_read *const *batch, size_t count);
/* Waits until a read ends, and sets the state of those that have. */
void direct_reads_collect(struct direct_reads *reads);

#endif
