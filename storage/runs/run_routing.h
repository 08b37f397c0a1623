#ifndef STORAGE_RUNS_RUN_ROUTING_H
#define STORAGE_RUNS_RUN_ROUTING_H

#include "storage/runs/kv_runs.h"
#include "storage/runs/run_limits.h"

/* Decides for each entry of a checkpoint whether it goes to a run or to the tree.
 *
 * A key that a run may have must go to a run. Other keys of clients do if their values are small, and if their bucket's
 * keys in this checkpoint are many and scattered over the leaves. */

/* The owner sets the first three fields for each checkpoint, and zeroes the rest. */
struct routing {
    const struct run_limits *limits;
    bool may_choose; /* false: only the keys that must go to runs do */
    uint32_t data_ranges;
    bool is_decided, prefers_run; /* for: */
    uint16_t range, bucket;
    uint32_t new_stacks;
    bool has_chosen; /* a run for some bucket */
};

/* `cursor` stands on `entry`. The snapshot may be of any time since the checkpoint's merges. */
bool routing_takes_run(struct routing *routing, struct kv_read *read,
    const struct memtable_cursor *cursor, const struct memtable_entry *entry);

#endif
