#include "storage/runs/run_heap.h"

#include <stdlib.h>

#include "base/check.h"

/* Newer runs have later cursors. */
static bool is_before(const struct run_cursor *cursor, const struct run_cursor *other)
{
    int order = bytes_compare(cursor->key, other->key);
    return order != 0 ? order < 0 : cursor > other;
}

static void sift_down(struct run_heap *heap, size_t hole)
{
    struct run_cursor **order = heap->order.at, *moved = order[hole];
    for (size_t child; (child = 2 * hole + 1) < heap->order.count; hole = child) {
        if (child + 1 < heap->order.count && is_before(order[child + 1], order[child])) child++;
        if (!is_before(order[child], moved)) break;
        order[hole] = order[child];
    }
    order[hole] = moved;
}

static enum err fail(struct run_heap *heap, enum err err)
{
    heap->order.count = 0;
    return err;
}

enum err run_heap_seek(struct run_heap *heap, const struct run_set *set,
    const struct run_stack *stack, uint64_t after, uint64_t through, struct bytes from)
{
    ASSERT(heap->source.gate == NULL);
    struct bytes position = run_merge_position(&set->merge);
    bool hides = run_set_is_merging(set, stack) && bytes_compare(from, position) < 0;
    heap->order.count = 0;
    if (!ARRAY_ROOM(&heap->cursors, stack->runs.count) ||
        !ARRAY_ROOM(&heap->order, stack->runs.count))
        return ERR_NOMEM;
    for (size_t i = 0; i < stack->runs.count; i++) {
        const struct run *run = stack->runs.at[i];
        if (run->info.id <= after || run->info.id > through) continue;
        struct bytes first = hides && run->info.id <= set->merge.through ? position : from;
        enum err err = run_seek(&heap->source, run, first, &heap->cursors.at[i]);
        if (err == OK) heap->order.at[heap->order.count++] = &heap->cursors.at[i];
        if (err != OK && err != ERR_NOT_FOUND) return fail(heap, err);
    }
    for (size_t i = heap->order.count / 2; i > 0; i--)
        sift_down(heap, i - 1);
    return OK;
}

enum err run_heap_next(struct run_heap *heap)
{
    struct run_cursor **order = heap->order.at;
    struct bytes key = order[0]->key;
    do {
        enum err err = run_next(&heap->source, order[0]);
        if (err != OK && err != ERR_NOT_FOUND) return fail(heap, err);
        if (err == ERR_NOT_FOUND) order[0] = order[--heap->order.count];
        sift_down(heap, 0);
        heap->passed++;
    } while (heap->order.count > 0 && bytes_equal(order[0]->key, key));
    return OK;
}

void run_heap_deinit(struct run_heap *heap)
{
    free(heap->cursors.at);
    free((void *)heap->order.at);
}
