#ifndef STORAGE_RUNS_RUN_RECOUNT_H
#define STORAGE_RUNS_RUN_RECOUNT_H

#include "storage/runs/kv_runs.h"

/* Replaces the guesses of a stack with exact numbers. It looks each key of those runs up once, in order, and writes
 * only the result. The progress is in memory. */

/* Zeroed at first. */
struct recount {
    uint16_t range, bucket;
    uint64_t after, through; /* ids of the runs; the second is 0 before the first step */
    int64_t guessed, keys; /* what they were taken to add, and what they add so far */
    uint64_t passed; /* entries, by the last step */
    bool ends;
    uint16_t position_size;
    uint8_t position[RUN_KEY_MAX];
};

/* Looks up about `most` keys. It starts over unless the last call was for the same guesses. None of them may be part of
 * a merge. */
enum err recount_read(struct recount *recount, struct kv_read *read, const struct run_stack *stack,
    uint64_t most) MUST_CHECK;
/* Stores the result, if the last recount_read() has reached the end. */
enum err recount_write(const struct recount *recount, struct kv_write *write) MUST_CHECK;

#endif
