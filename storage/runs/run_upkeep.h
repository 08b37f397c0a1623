#ifndef STORAGE_RUNS_RUN_UPKEEP_H
#define STORAGE_RUNS_RUN_UPKEEP_H

#include "storage/runs/run_limits.h"
#include "storage/runs/run_merge_ahead.h"
#include "storage/runs/run_recount.h"

/* The work on runs that a checkpoint does before it stores its memtable: merges, recounts and garbage collection.
 *
 * A checkpoint is *required* to merge as much as keeps the runs within their limits, and at most three memtables. If a
 * client waits for a count, it must also look up the keys of one memtable. This work is part of its progress, so
 * writers are paced by it. It does *optional* work only until the owner needs it to end.
 *
 * The checkpoint's worker makes all calls and owns all fields, but for the atomic ones. */

struct upkeep_orders {
    uint64_t entries; /* of the memtable */
    int64_t now_ms; /* the clock for expiry */
    bool drains; /* all runs are to be merged */
    bool counts; /* somebody waits for exact numbers of keys */
    uint16_t counted_bucket; /* of this client's bucket; from NODE_BUCKETS_MAX on, of all */
};

/* How urgent the end of the checkpoint is. */
enum upkeep_hurry { UPKEEP_HAS_TIME, UPKEEP_YIELDS /* no optional work */, UPKEEP_STOPS };

/* The owner sets the first three fields and zeroes the rest. */
struct upkeep {
    struct runs *runs;
    const struct run_limits *limits;
    struct merge_ahead ahead;
    _Atomic int hurry; /* enum upkeep_hurry */
    _Atomic uint64_t steps, merged; /* since the start of the process; entries of runs */
    _Atomic uint32_t scatter_percent; /* kv_ops.scatter(), as of the last checkpoint */

    struct upkeep_orders orders;
    bool is_planned;
    /* Work is measured in entries of runs. */
    uint64_t required, required_merges; /* the second comes first, and is part of the first */
    uint64_t done;
    uint64_t optional, budget; /* done so far, and its limit */
    uint32_t collections;

    enum { UPKEEP_NONE, UPKEEP_COLLECTS, UPKEEP_MERGES, UPKEEP_COUNTS } step;
    bool is_required; /* that step */
    ARRAY(uint64_t) garbage;
    struct merge_step merge;
    struct recount recount;
};

void upkeep_start(struct upkeep *upkeep, const struct upkeep_orders *orders);
void upkeep_deinit(struct upkeep *upkeep);
/* The three parts of a step that changes about `weight` pages. The first sets upkeep->step; with UPKEEP_NONE this
 * checkpoint has no more to do. `is_short`: the disk is nearly full. */
enum err upkeep_read(struct upkeep *upkeep, uint64_t weight, bool is_short) MUST_CHECK;
enum err upkeep_write(struct upkeep *upkeep, struct kv_write *write, bool is_short) MUST_CHECK;
void upkeep_outcome(struct upkeep *upkeep, bool is_committed);

/* Returns the entries of runs that are beyond the limits. `keys` is the size of the trees below them. */
uint64_t upkeep_excess(const struct upkeep *upkeep, const struct run_totals *totals, uint64_t keys);

#endif
