#ifndef STORAGE_RUNS_RUN_MERGE_AHEAD_H
#define STORAGE_RUNS_RUN_MERGE_AHEAD_H

#include "base/thread.h"
#include "storage/runs/run_merge.h"

/* Reads the next step of a merge in a second thread, while the checkpoint's worker writes the current one. That worker
 * makes all calls. */

/* The owner sets the first two fields and zeroes the rest. */
struct merge_ahead {
    struct runs *runs;
    bool background;
    struct thread thread;
    bool is_reading; /* under the lock; the thread then owns the rest */
    struct run_merge from;
    uint64_t generation; /* of the set that the step is for; 0: there is no step */
    uint64_t bytes;
    int64_t now_ms;
    struct merge_step step;
};

/* Starts to read the step after `current`, whose commit is to make this generation of the set. */
void merge_ahead_start(struct merge_ahead *ahead, const struct merge_step *current,
    uint64_t generation, uint64_t bytes, int64_t now_ms);
/* Returns that step if nothing but its predecessor has changed the set. Else it drops it. */
bool merge_ahead_take(
    struct merge_ahead *ahead, const struct run_set *set, struct merge_step *step_out);
/* Call before anything else writes to the tree. */
void merge_ahead_drop(struct merge_ahead *ahead);
void merge_ahead_deinit(struct merge_ahead *ahead);

#endif
