#ifndef STORAGE_RUNS_RUN_HEAP_H
#define STORAGE_RUNS_RUN_HEAP_H

#include "storage/runs/run_set.h"

/* Walks several runs of a stack as one: each key once, with its newest entry. */

/* The owner sets `source`, without a gate, and zeroes the rest. After an error the heap is empty. */
struct run_heap {
    struct run_source source;
    ARRAY(struct run_cursor) cursors;
    ARRAY(struct run_cursor *) order;
    uint64_t passed; /* entries, also the older ones of a key */
};

/* Moves to the first key from `from` on in the runs with ids above `after` and up to `through`. */
enum err run_heap_seek(struct run_heap *heap, const struct run_set *set,
    const struct run_stack *stack, uint64_t after, uint64_t through, struct bytes from) MUST_CHECK;
enum err run_heap_next(struct run_heap *heap) MUST_CHECK;
void run_heap_deinit(struct run_heap *heap);

/* NULL: no key is left. Key and value last as long as the snapshot. */
static inline const struct run_cursor *run_heap_top(const struct run_heap *heap)
{
    return heap->order.count > 0 ? heap->order.at[0] : NULL;
}

#endif
