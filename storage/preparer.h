#ifndef STORAGE_PREPARER_H
#define STORAGE_PREPARER_H

#include "base/array.h"
#include "base/buffer.h"
#include "base/thread.h"
#include "storage/undo_log.h"

/* Prepares a checkpoint's entries in batches: it starts the disk reads of their pages, compresses their values, and
 * saves the old ones for a running backup. LMDB has one writer, so a second thread does this for the next batch while
 * that writer stores the current one. Entries are numbered from 0, in order of range and key.
 *
 * The checkpoint's worker makes all calls, except while it is idle. */

struct prepared_batch {
    uint64_t first; /* its first entry */
    /* The end of each entry's bytes in `packed`; it has none if it is unchanged. */
    ARRAY(uint32_t) ends;
    struct buffer packed;
};

/* The owner sets the first three fields and zeroes the rest. */
struct preparer {
    const struct kv_ops *ops;
    struct kv *kv;
    bool background;
    uint32_t ranges;
    struct undo_log *undo;
    struct prepared_batch current;
    struct thread thread;
    uint64_t weight; /* under the lock: of the batch that the thread is to prepare; 0: it is idle */
    /* owned by the thread while it is not idle */
    struct prepared_batch next;
    struct memtable_cursor cursor; /* the first entry in neither batch */
};

/* Returns an entry's weight, which bounds a transaction: a large value takes pages of its own. */
static inline uint64_t entry_weight(const struct memtable_entry *entry)
{
    return 1 + entry->value.bytes.size / KV_PAGE_SIZE;
}

/* `undo` may be NULL. */
void preparer_start(struct preparer *preparer, const struct memtable *memtable, uint32_t ranges,
    struct undo_log *undo);
void preparer_deinit(struct preparer *preparer);
/* Advances the current batch to entry `number`, if that exists, and starts to prepare the next one in the
 * background. */
enum err preparer_advance(struct preparer *preparer, uint64_t number, uint64_t weight) MUST_CHECK;
/* Turns the entry's value into the one for kv_ops.put_packed(). False: the entry is beyond the current batch. */
bool preparer_take(const struct preparer *preparer, uint64_t number, struct value *value);

#endif
