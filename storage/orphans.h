#ifndef STORAGE_ORPHANS_H
#define STORAGE_ORPHANS_H

#include "base/array.h"
#include "base/thread.h"
#include "storage/effect.h"

/* The large values whose pages the scrub has found without a key or a GC task. The leader of the range deletes them
 * (cluster/node/orphaned_pages.c).
 *
 * The scrub reads a range in many snapshots, so it can miss a key that is renamed meanwhile, and what it has found gets
 * old. But a key, page or GC task cannot appear without a put that has the value's id. So the engine notes for each id
 * the last checkpoint that has such a put. If the store had that checkpoint before the scrub began, the scrub has seen
 * all that refers to the id. Ids share the slots of a fixed table, where a collision only postpones a deletion. */

/* The state of the store before the scrub began to read a range. */
struct orphan_epoch {
    uint64_t checkpoints; /* that were complete */
    uint64_t installs; /* of snapshots, which write to the store without effects */
};

struct orphan {
    struct orphan_epoch epoch;
    uint16_t range;
    uint16_t bucket; /* of the key that it once had, as it is stored */
    uint8_t id[VALUE_ID_SIZE];
    uint64_t last_page; /* the caller of orphans_next() keeps its progress here; 0 at first */
};

/* Zero-initialised, it notes and queues nothing. */
struct orphans {
    pthread_mutex_t lock;
    ARRAY(struct orphan) found; /* under the lock */
    ARRAY(struct orphan) taken; /* by the engine's thread */
    uint32_t *last_puts; /* by the hash of an id */
    const _Atomic uint64_t *checkpoints;
    _Atomic uint64_t installs;
};

/* `checkpoints` counts the complete ones, from 0. ERR_NOMEM. */
enum err orphans_init(struct orphans *orphans, const _Atomic uint64_t *checkpoints) MUST_CHECK;
void orphans_deinit(struct orphans *orphans);

/* For the scrub's thread. A full queue drops the orphan; a later round of the scrub finds it again. */
struct orphan_epoch orphans_epoch(const struct orphans *orphans);
void orphans_add(struct orphans *orphans, const struct orphan *orphan);

/* For the engine's thread. Every applied effect must be noted, with the number of the checkpoint that will store it. */
void orphans_note_effect(struct orphans *orphans, const struct effect *effect, uint64_t checkpoint);
/* Returns a value that no applied key or GC task refers to, or NULL. It stays the next one until orphans_drop(), unless
 * an effect puts its id. */
struct orphan *orphans_next(struct orphans *orphans);
void orphans_drop(struct orphans *orphans);

#endif
