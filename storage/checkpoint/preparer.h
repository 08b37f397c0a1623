#ifndef STORAGE_CHECKPOINT_PREPARER_H
#define STORAGE_CHECKPOINT_PREPARER_H

#include "base/array.h"
#include "base/buffer.h"
#include "base/thread.h"
#include "storage/checkpoint/undo_log.h"
#include "storage/runs/run_output.h"
#include "storage/runs/run_routing.h"

/* Prepares a checkpoint's entries in batches: it chooses between run and tree, starts the disk reads of their pages,
 * compresses their values, and saves the old ones for a running backup. LMDB has one writer, so a second thread does
 * this for the next batch while that writer stores the current one. Entries are numbered from 0, in order of range and
 * key.
 *
 * The checkpoint's worker makes all calls, except while it is idle. */

struct prepared_entry {
    uint32_t end; /* of its bytes in `packed` */
    uint32_t weight; /* about the pages that it changes, which bound a transaction */
    uint8_t knowledge; /* enum run_knowledge */
    bool takes_run : 1;
    bool reads : 1; /* its older value, or that one's leaf */
    bool is_packed : 1; /* the bytes in `packed` replace those of its value */
    bool is_compressed : 1;
    bool is_lost : 1;
};

struct prepared_batch {
    uint64_t first; /* its first entry */
    ARRAY(struct prepared_entry) entries;
    struct buffer packed;
};

/* The owner sets the first three fields and zeroes the rest. */
struct preparer {
    const struct kv_ops *ops;
    struct kv *kv;
    bool background;
    atomic_bool
        looks_up; /* the keys for runs, so that their counts are exact; any thread sets it */
    uint32_t ranges;
    struct undo_log *undo;
    struct prepared_batch current;
    struct thread thread;
    uint64_t weight; /* under the lock: of the batch that the thread is to prepare; 0: it is idle */
    /* owned by the thread while it is not idle */
    struct routing routing;
    struct prepared_batch next;
    ARRAY(struct kv_ahead) reads; /* the keys of its entries that read, */
    ARRAY(uint16_t) read_ranges; /* and their ranges */
    struct memtable_cursor cursor; /* the first entry in neither batch */
};

/* `undo` may be NULL. */
void preparer_start(struct preparer *preparer, const struct memtable *memtable, uint32_t ranges,
    struct undo_log *undo, const struct routing *routing);
void preparer_deinit(struct preparer *preparer);
/* Advances the current batch to entry `number`, if that exists, and starts to prepare the next one in the
 * background. */
enum err preparer_advance(struct preparer *preparer, uint64_t number, uint64_t weight) MUST_CHECK;
/* Turns the entry's value into the one to store. NULL: the entry is beyond the current batch. */
const struct prepared_entry *preparer_take(
    const struct preparer *preparer, uint64_t number, struct value *value);

#endif
