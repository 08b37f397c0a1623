#include "storage/runs/run_recount.h"

#include "base/check.h"
#include "storage/runs/run_heap.h"

/* A key that cannot be read counts as old, as in engine_settle(). */
static bool is_old(const struct recount *recount, const struct run_source *source, struct bytes key)
{
    struct bytes stored;
    enum err err =
        run_set_get(runs_of(source->read), source, recount->range, key, recount->after, &stored);
    if (err != ERR_NOT_FOUND) return err != OK || stored.size > 0;
    return source->ops->has(source->read, recount->range, key, NULL) != ERR_NOT_FOUND;
}

static enum err count_batch(struct recount *recount, struct run_heap *heap, uint64_t most)
{
    const struct run_source *source = &heap->source;
    struct kv_ahead keys[KV_AHEAD_MAX];
    int64_t added = 0;
    size_t count = 0;
    const struct run_cursor *top;
    while ((top = run_heap_top(heap)) != NULL && count < KV_AHEAD_MAX && count < most) {
        keys[count++] = (struct kv_ahead){.key = top->key};
        added += top->stored.size > 0;
        TRY(run_heap_next(heap));
    }
    if (count > 0) source->ops->read_ahead(source->read, recount->range, keys, count, false);
    for (size_t i = 0; i < count; i++)
        added -= is_old(recount, source, keys[i].key);
    recount->keys += added;
    recount->ends = top == NULL;
    if (top == NULL) return OK;
    recount->position_size = (uint16_t)top->key.size;
    memcpy(recount->position, top->key.at, top->key.size);
    return OK;
}

enum err recount_read(
    struct recount *recount, struct kv_read *read, const struct run_stack *stack, uint64_t most)
{
    const struct run_set *set = runs_of(read);
    ASSERT(run_stack_is_guessed(stack));
    ASSERT_IF(run_set_is_merging(set, stack), set->merge.through <= stack->counted);
    if (recount->through <= stack->counted || recount->after != stack->counted ||
        recount->range != stack->range || recount->bucket != stack->bucket) {
        *recount = (struct recount){.range = stack->range,
            .bucket = stack->bucket,
            .after = stack->counted,
            .through = stack->guessed,
            .guessed = stack->keys_guessed};
    }
    struct run_heap heap = {.source = runs_source(read)};
    enum err err = recount->ends
        ? OK
        : run_heap_seek(&heap, set, stack, recount->after, recount->through,
              bytes_of(recount->position, recount->position_size));
    while (err == OK && !recount->ends && heap.passed < most)
        err = count_batch(recount, &heap, most);
    recount->passed = heap.passed;
    run_heap_deinit(&heap);
    return err;
}

enum err recount_write(const struct recount *recount, struct kv_write *write)
{
    if (!recount->ends) return OK;
    struct run_set *set = runs_edit(write);
    if (set == NULL) return ERR_NOMEM;
    struct run_stack *stack = run_set_stack(set, recount->range, recount->bucket);
    ASSERT(stack != NULL && stack->counted == recount->after);
    stack->keys += recount->keys - recount->guessed;
    stack->keys_guessed -= recount->guessed;
    run_stack_counted(stack, recount->through);
    return OK;
}
