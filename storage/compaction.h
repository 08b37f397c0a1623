#ifndef STORAGE_COMPACTION_H
#define STORAGE_COMPACTION_H

#include <stdatomic.h>

#include "base/thread.h"
#include "storage/kv.h"

/* Gives the disk space of removed data back to the file system (kv_ops.give_back), in small parts with pauses, so that
 * clients and checkpoints notice little. It has a thread with the lowest priority, from the first time on that there is
 * something to do. */

enum compaction_state {
    COMPACTION_IDLE,
    COMPACTION_WAITS, /* for checkpoints: only what is no longer in the store's newest states can go */
    COMPACTION_RUNS,
};

struct compaction {
    const struct kv_ops *ops;
    struct kv *kv;
    struct thread thread;
    bool slowly;
    _Atomic int state; /* enum compaction_state */
    _Atomic int result; /* enum err, of the last one */
    _Atomic uint64_t runs; /* that have ended */
    _Atomic uint64_t given_bytes; /* by all of them */
};

void compaction_init(struct compaction *compaction, const struct kv_ops *ops, struct kv *kv);
/* Ends the thread after the part it is at. */
void compaction_deinit(struct compaction *compaction);
/* The state was COMPACTION_WAITS; it is COMPACTION_IDLE again at the end. `slowly`: nobody waits for it. */
void compaction_start(struct compaction *compaction, bool slowly);
/* It comes to nothing, or has ended. */
void compaction_end(struct compaction *compaction, enum err result);

#endif
