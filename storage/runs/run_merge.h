#ifndef STORAGE_RUNS_RUN_MERGE_H
#define STORAGE_RUNS_RUN_MERGE_H

#include "storage/runs/expiry_list.h"

/* One step of a merge: it moves the next keys of a stack's runs into the tree, and deletes the blocks that it has
 * passed. The transaction also stores the position, so every snapshot shows the same values, and a merge resumes after
 * a crash. The step is read from a snapshot first; only the step before may change its stack or tree in between. */

struct merge_change {
    size_t key_at, key_size; /* in the step's bytes; those of the value follow */
    struct value value; /* its bytes have only a size */
    bool deletes;
};

/* Zeroed at first. */
struct merge_step {
    struct run_merge merge; /* as it is after the step, but for `keys` */
    bool ends;
    uint64_t entries; /* of runs */
    uint64_t walked; /* entries of the tree */
    uint64_t due; /* listed keys that have expired */
    struct buffer bytes;
    ARRAY(struct merge_change) changes;
    struct expiry_list list;
};

/* Returns a merge of all runs that the stack has now. */
struct run_merge merge_of(const struct run_set *set, const struct run_stack *stack, bool walks);
/* Reads about `bytes` bytes of entries from the position of `merge` on. The snapshot may lack the step before. */
enum err merge_step_read(struct merge_step *step, struct kv_read *read,
    const struct run_merge *merge, uint64_t bytes, int64_t now_ms) MUST_CHECK;
/* With `saves_space` the step repacks the leaves that it passes even if it changes few of their keys. */
enum err merge_step_write(struct merge_step *step, const struct kv_ops *tree,
    struct kv_write *write, uint32_t page_bytes, bool saves_space) MUST_CHECK;
void merge_step_deinit(struct merge_step *step);

#endif
