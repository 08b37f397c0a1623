#include <stdlib.h>

#include "base/buffer.h"
#include "base/progress.h"
#include "storage/runs/kv_runs.h"
#include "storage/runs/run_heap.h"

/* A cursor over a range's tree and its runs. It opens the runs of a bucket when the walk comes to that bucket. */

struct cursor {
    const struct kv_ops *ops;
    void *tree;
    const struct run_set *set; /* NULL: the range has no stacks, and the rest is unused */
    uint16_t range;
    size_t next_stack, end_stack;
    struct run_heap heap;
    bool has_begun, moves_tree, moves_heap; /* the last two: with the next step */
    enum err failed;
    enum err found; /* of the tree's entry: */
    struct bytes key;
    struct value value;
    struct kv_skim skim;
    struct buffer plain;
};

static enum err cursor_open(struct kv_read *read, uint16_t range, void **cursor_out)
{
    const struct run_set *set = runs_of(read);
    struct cursor *cursor = malloc(sizeof *cursor);
    if (cursor == NULL) return ERR_NOMEM;
    *cursor = (struct cursor){.range = range, .heap.source = runs_source(read)};
    cursor->ops = cursor->heap.source.ops;
    if (run_set_place(set, range, 0) < run_set_place(set, range + 1U, 0)) cursor->set = set;
    enum err err = cursor->ops->cursor_open(read, range, &cursor->tree);
    if (err != OK) free(cursor);
    if (err == OK) *cursor_out = cursor;
    return err;
}

static void cursor_close(void *ctx)
{
    struct cursor *cursor = ctx;
    if (cursor == NULL) return;
    cursor->ops->cursor_close(cursor->tree);
    if (cursor->set != NULL) {
        run_heap_deinit(&cursor->heap);
        buffer_deinit(&cursor->plain);
    }
    free(cursor);
}

static bool has_tree_entry(const struct cursor *cursor)
{
    return cursor->found == OK || cursor->found == ERR_CORRUPT;
}

/* Opens the next stacks, as long as their keys may come before the tree's entry. */
static enum err open_stacks(struct cursor *cursor, struct bytes from)
{
    while (run_heap_top(&cursor->heap) == NULL && cursor->next_stack < cursor->end_stack) {
        const struct run_stack *stack = &cursor->set->stacks.at[cursor->next_stack];
        uint8_t at[2];
        store_u16_be(at, stack->bucket);
        struct bytes first = bytes_of(at, sizeof at);
        if (has_tree_entry(cursor) && bytes_compare(cursor->key, first) < 0) break;
        cursor->next_stack++;
        TRY(run_heap_seek(&cursor->heap, cursor->set, stack, 0, UINT64_MAX,
            bytes_compare(from, first) > 0 ? from : first));
    }
    return OK;
}

/* Finds the next key, which may be deleted. */
static enum err choose(struct cursor *cursor, struct bytes from)
{
    if (cursor->moves_tree)
        cursor->found = cursor->ops->cursor_next(cursor->tree, &cursor->key, &cursor->value);
    if (!has_tree_entry(cursor) && cursor->found != ERR_NOT_FOUND) return cursor->found;
    if (cursor->moves_heap) TRY(run_heap_next(&cursor->heap));
    TRY(open_stacks(cursor, from));
    const struct run_cursor *top = run_heap_top(&cursor->heap);
    int order = top == NULL       ? -1
        : !has_tree_entry(cursor) ? 1
                                  : bytes_compare(cursor->key, top->key);
    cursor->moves_tree = has_tree_entry(cursor) && order <= 0;
    cursor->moves_heap = order >= 0;
    return OK;
}

static enum err step(
    struct cursor *cursor, struct bytes from, struct bytes *key_out, struct value *value_out)
{
    for (size_t deleted = 0; cursor->failed == OK; progress_count(++deleted)) {
        cursor->failed = choose(cursor, from);
        if (cursor->failed != OK) break;
        if (!cursor->moves_heap) {
            *key_out = cursor->key;
            *value_out = cursor->value;
            return cursor->found;
        }
        const struct run_cursor *top = run_heap_top(&cursor->heap);
        *key_out = top->key;
        if (top->stored.size == 0 && cursor->skim.is_for_bucket && deleted == KV_DELETED_MAX)
            return ERR_AGAIN;
        if (top->stored.size == 0) continue;
        if (kv_value_skim(&cursor->skim, top->stored, value_out)) return OK;
        return run_read_value(
            &cursor->heap.source, cursor->range, top->key, top->stored, &cursor->plain, value_out);
    }
    return cursor->failed;
}

static enum err cursor_seek(
    void *ctx, struct bytes from, struct bytes *key_out, struct value *value_out)
{
    struct cursor *cursor = ctx;
    if (cursor->set == NULL)
        return cursor->ops->cursor_seek(cursor->tree, from, key_out, value_out);
    uint8_t bucket[2] = {0};
    if (from.size > 0)
        memcpy(bucket, from.at, from.size < sizeof bucket ? from.size : sizeof bucket);
    cursor->next_stack = run_set_place(cursor->set, cursor->range, load_u16_be(bucket));
    cursor->end_stack = cursor->skim.is_for_bucket
        ? cursor->next_stack +
            (run_set_stack(cursor->set, cursor->range, load_u16_be(bucket)) != NULL)
        : run_set_place(cursor->set, cursor->range + 1U, 0);
    cursor->heap.order.count = 0;
    cursor->has_begun = true;
    cursor->moves_tree = cursor->moves_heap = false;
    cursor->found = cursor->ops->cursor_seek(cursor->tree, from, &cursor->key, &cursor->value);
    return step(cursor, from, key_out, value_out);
}

static enum err cursor_next(void *ctx, struct bytes *key_out, struct value *value_out)
{
    struct cursor *cursor = ctx;
    if (cursor->set == NULL) return cursor->ops->cursor_next(cursor->tree, key_out, value_out);
    if (!cursor->has_begun) return cursor_seek(ctx, bytes_of(NULL, 0), key_out, value_out);
    return step(cursor, bytes_of(NULL, 0), key_out, value_out);
}

static void cursor_skim(void *ctx, struct kv_skim skim)
{
    struct cursor *cursor = ctx;
    cursor->skim = skim;
    cursor->ops->cursor_skim(cursor->tree, skim);
}

static enum err cursor_check(void *ctx, size_t size)
{
    struct cursor *cursor = ctx;
    if (!cursor->moves_heap) return cursor->ops->cursor_check(cursor->tree, size);
    const struct run_cursor *top = run_heap_top(&cursor->heap);
    return top->stored.size > size
        ? OK
        : run_decode(cursor->range, top->key, top->stored, &(struct value){0});
}

void runs_set_cursor_ops(struct kv_ops *ops)
{
    ops->cursor_open = cursor_open;
    ops->cursor_seek = cursor_seek;
    ops->cursor_next = cursor_next;
    ops->cursor_close = cursor_close;
    ops->cursor_skim = cursor_skim;
    ops->cursor_check = cursor_check;
}
