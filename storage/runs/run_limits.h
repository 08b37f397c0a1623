#ifndef STORAGE_RUNS_RUN_LIMITS_H
#define STORAGE_RUNS_RUN_LIMITS_H

#include <stdint.h>

/* When a checkpoint writes runs, and how many there may be. engine_runs.c derives these from the memory budget. */
struct run_limits {
    uint32_t page_bytes;
    uint32_t batch_min; /* keys of a bucket in a range that are worth a run */
    uint32_t depth; /* a stack of so many runs is merged, however small they are */
    uint64_t entries_min; /* that the runs may have, however small their trees are */
    uint64_t store_min; /* bytes; a smaller store gets no runs */
    uint64_t index_max; /* bytes of memory for the indexes of all runs */
    uint64_t memtable_bytes;
    uint64_t idle_ms; /* without a checkpoint that wants runs; then all are merged */
    uint64_t
        counts_ms; /* so long checkpoints do not guess after somebody has asked for exact counts */
};

#endif
