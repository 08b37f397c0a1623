#ifndef STORAGE_RUNS_RUN_WRITER_H
#define STORAGE_RUNS_RUN_WRITER_H

#include "base/array.h"
#include "base/buffer.h"
#include "storage/runs/run.h"

/* Writes a run, in one transaction or in several. Nobody reads the run before its index is stored. */

enum { RUN_PAGES_PER_BLOCK = 16 };

/* Zeroed at first. */
struct run_writer {
    const struct kv_ops *ops;
    uint32_t page_bytes;
    struct run_written {
        struct run_info info; /* id 0: the writer has no run */
        uint32_t blocks;
        size_t hashes;
        size_t last_size;
        uint8_t last[sizeof(int64_t) + RUN_KEY_MAX];
    } now, committed;
    ARRAY(uint64_t) hashes;
    struct buffer places, bounds;
    struct buffer keys, values, block; /* of the open page and block */
};

/* Forgets the writer's run, and begins one with the id, owner, range, bucket and kind of `info`. */
void run_writer_begin(struct run_writer *writer, const struct kv_ops *ops, uint32_t page_bytes,
    const struct run_info *info);
void run_writer_deinit(struct run_writer *writer);
/* Adds a value as it is to be stored, or with NULL a deletion. Keys must rise. */
enum err run_writer_add(struct run_writer *writer, struct kv_write *write, struct bytes key,
    const struct value *value) MUST_CHECK;
/* Call before the commit of a transaction that does not finish the run. */
enum err run_writer_flush(struct run_writer *writer, struct kv_write *write) MUST_CHECK;
/* Call after that transaction. If it has failed, the writer returns to its state before it. */
void run_writer_outcome(struct run_writer *writer, bool is_committed);
/* Stores the index. The run must have an entry, and the caller holds it. */
enum err run_writer_finish(
    struct run_writer *writer, struct kv_write *write, struct run **run_out) MUST_CHECK;

#endif
