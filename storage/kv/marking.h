#ifndef STORAGE_KV_MARKING_H
#define STORAGE_KV_MARKING_H

#include "base/io.h"
#include "storage/kv/kv.h"

/* Gives a store that has no markers yet (storage/kv/marker.h) all of them, in steps. That is one from an earlier
 * release or from a backup. Its META_MARKERS comes first, so writes keep the markers from then on. A walk then adds
 * those of the records that were there before. */

/* A place in the store; zeroed: its start. */
struct marking_position {
    uint32_t range;
    uint16_t key_size;
    uint8_t key[KEY_SIZE_MAX_STORED];
};

/* Belongs to one thread. The caller fills in the first group. */
struct marking {
    const struct kv_ops *ops;
    struct kv *kv;
    const struct clock *clock;
    uint32_t ranges; /* highest range id + 1 */
    uint32_t visits; /* of records in one step */

    bool has_begun, is_done;
    uint64_t steps;
    struct marking_position next; /* the records before it have their markers */
};

/* Does one step. After an error the next call repeats it; so the walk waits at a damaged value until that is repaired
 * or removed. */
enum err marking_step(struct marking *marking) MUST_CHECK;
/* Returns whether every record of this snapshot has its marker. False also if that cannot be read. */
bool marking_is_complete(const struct kv_ops *ops, struct kv_read *read);

#endif
