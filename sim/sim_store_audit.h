#ifndef SIM_SIM_STORE_AUDIT_H
#define SIM_SIM_STORE_AUDIT_H

#include "base/buffer.h"
#include "sim/sim_client.h"
#include "storage/engine/image.h"

/* Checks of a single node's store that no client can make. */

/* The reader of a backup, so slow that several checkpoints pass. Zeroed at first. */
struct slow_backup {
    struct image *image;
    struct image_cursor cursor; /* open once the image is fixed */
    struct buffer expected; /* a digest of each entry that it has yet to find */
};

/* Begins a backup of one range, or reads its next entry and compares it with what the range had. */
void slow_backup_step(
    struct slow_backup *backup, struct sim_client *client, struct engine *engine, uint16_t range);
void slow_backup_end(struct slow_backup *backup);
/* The store's counts and expiry index must fit its keys, as for `duramen verify`. */
void sim_verify_store(struct sim_client *client, struct engine *engine, uint32_t ranges);

/* Compares the markers that the store has for a range with its records. */
struct marker_audit {
    uint64_t sound, missing, leaked;
    uint64_t
        awaited; /* absent while the store is still being marked, and a write would read the old value */
};
struct marker_audit sim_audit_markers(struct engine *engine, uint16_t range);
/* Compares a range's keys with its counts, expiry lists and filters. Returns what is wrong, or NULL. */
const char *sim_audit_runs(struct engine *engine, uint16_t range);

#endif
