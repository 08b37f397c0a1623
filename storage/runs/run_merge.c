#include "storage/runs/run_merge.h"

#include <stdlib.h>

#include "base/check.h"
#include "storage/kv/compression.h"
#include "storage/runs/run_heap.h"

enum {
    ENTRY_BYTES = 24, /* what an entry takes in a leaf, beside key and bytes */
    REPACK_BYTES = KV_PAGE_SIZE /
        2, /* of leaves for each change: with fewer changes, many leaves stay as they are */
};

void merge_step_deinit(struct merge_step *step)
{
    buffer_deinit(&step->bytes);
    free(step->changes.at);
    expiry_list_deinit(&step->list);
    *step = (struct merge_step){0};
}

static struct bytes key_of(const struct merge_step *step, const struct merge_change *change)
{
    return bytes_of(step->bytes.at + change->key_at, change->key_size);
}

/* ---- reading ---- */

struct reader {
    struct merge_step *step;
    struct run_heap heap;
    int64_t now_ms;
    uint64_t bytes; /* that the step has passed */
    void *tree; /* NULL: the merge does not walk */
    bool has_entry; /* of the tree: */
    struct bytes key;
    struct value value;
};

static enum err list_key(struct reader *reader, struct bytes key, const struct value *value)
{
    if (!reader->step->merge.walks || !value->is_unindexed || key.size > RUN_KEY_MAX) return OK;
    reader->step->due += value->expires_ms <= reader->now_ms;
    return expiry_list_add(&reader->step->list, key, value);
}

/* A damaged value goes to the tree as a lost one, so it hides the older value there too. */
static enum err take_change(struct reader *reader, const struct run_cursor *top)
{
    struct merge_step *step = reader->step;
    struct merge_change *change = ARRAY_ADD(&step->changes);
    if (change == NULL) return ERR_NOMEM;
    *change = (struct merge_change){
        .key_at = step->bytes.size, .key_size = top->key.size, .deletes = top->stored.size == 0};
    struct value *value = &change->value;
    if (!change->deletes &&
        run_read_value(
            &reader->heap.source, step->merge.range, top->key, top->stored, NULL, value) != OK)
        value->flags = VALUE_LOST;
    value->is_unindexed = value->expires_ms > 0;
    TRY(buffer_append(&step->bytes, top->key.at, top->key.size));
    if (value->bytes.size > 0) TRY(buffer_append(&step->bytes, value->bytes.at, value->bytes.size));
    reader->bytes += ENTRY_BYTES + top->key.size + value->bytes.size;
    /* a merge that does not walk reads and writes a leaf for each key */
    if (reader->tree == NULL) reader->bytes += KV_PAGE_SIZE;
    TRY(list_key(reader, top->key, value));
    return run_heap_next(&reader->heap);
}

/* A damaged entry has no expiry to list, and its key may be out of order. */
static enum err check_tree_entry(struct reader *reader, enum err found)
{
    while (found == ERR_CORRUPT)
        found = reader->heap.source.ops->cursor_next(reader->tree, &reader->key, &reader->value);
    reader->has_entry = found == OK && load_u16_be(reader->key.at) == reader->step->merge.bucket;
    return found == ERR_NOT_FOUND ? OK : found;
}

static enum err pass_tree_entry(struct reader *reader, bool is_replaced)
{
    reader->step->walked++;
    if (!is_replaced) {
        /* a skimmed value has no bytes, and takes pages of its own */
        size_t size = reader->value.bytes.at != NULL ? reader->value.bytes.size : KV_PAGE_SIZE;
        reader->bytes += ENTRY_BYTES + reader->key.size + size;
        TRY(list_key(reader, reader->key, &reader->value));
    }
    return check_tree_entry(
        reader, reader->heap.source.ops->cursor_next(reader->tree, &reader->key, &reader->value));
}

static enum err read_keys(struct reader *reader, uint64_t bytes_max)
{
    struct merge_step *step = reader->step;
    for (;;) {
        const struct run_cursor *top = run_heap_top(&reader->heap);
        bool has_tree = reader->has_entry;
        step->ends = top == NULL && !has_tree;
        if (step->ends) return OK;
        int order = top == NULL ? -1 : !has_tree ? 1 : bytes_compare(reader->key, top->key);
        struct bytes next = order < 0 ? reader->key : top->key;
        if (reader->bytes >= bytes_max) {
            ASSERT(next.size <= sizeof step->merge.position);
            if (bytes_compare(next, run_merge_position(&step->merge)) <= 0) return ERR_UNREADABLE;
            memcpy(step->merge.position, next.at, next.size);
            step->merge.position_size = (uint16_t)next.size;
            return OK;
        }
        if (order <= 0) TRY(pass_tree_entry(reader, order == 0));
        if (order >= 0) TRY(take_change(reader, top));
    }
}

static void read_leaves_ahead(
    const struct merge_step *step, const struct run_source *source, bool waits)
{
    struct kv_ahead keys[KV_AHEAD_MAX];
    for (size_t done = 0, count; done < step->changes.count; done += count) {
        for (count = 0; count < KV_AHEAD_MAX && done + count < step->changes.count; count++) {
            const struct merge_change *change = &step->changes.at[done + count];
            keys[count] = (struct kv_ahead){key_of(step, change), change->deletes};
        }
        source->ops->read_ahead(source->read, step->merge.range, keys, count, waits);
    }
}

static enum err read_step(struct reader *reader, const struct run_stack *stack, uint64_t bytes)
{
    const struct run_source *source = &reader->heap.source;
    const struct run_merge *merge = &reader->step->merge;
    struct bytes from = run_merge_position(merge);
    TRY(run_heap_seek(&reader->heap, runs_of(source->read), stack, 0, merge->through, from));
    if (merge->walks) {
        TRY(source->ops->cursor_open(source->read, merge->range, &reader->tree));
        source->ops->cursor_skim(reader->tree, (struct kv_skim){.size = KV_PAGE_SIZE});
        TRY(check_tree_entry(
            reader, source->ops->cursor_seek(reader->tree, from, &reader->key, &reader->value)));
    }
    TRY(read_keys(reader, bytes));
    for (int waits = 0; waits < 2 && !merge->walks; waits++)
        read_leaves_ahead(reader->step, source, waits);
    return OK;
}

struct run_merge merge_of(const struct run_set *set, const struct run_stack *stack, bool walks)
{
    struct run_merge merge = {.through = set->next_id - 1,
        .range = stack->range,
        .bucket = stack->bucket,
        .walks = walks,
        .position_size = sizeof stack->bucket};
    store_u16_be(merge.position, stack->bucket);
    return merge;
}

enum err merge_step_read(struct merge_step *step, struct kv_read *read,
    const struct run_merge *merge, uint64_t bytes, int64_t now_ms)
{
    const struct run_stack *stack = run_set_stack(runs_of(read), merge->range, merge->bucket);
    ASSERT(bytes > 0 && step->changes.count == 0);
    if (stack == NULL) return ERR_NOT_FOUND;
    step->merge = *merge;
    struct reader reader = {.step = step, .heap.source = runs_source(read), .now_ms = now_ms};
    const struct kv_ops *tree = reader.heap.source.ops;
    tree->decompressor(read)->unpacks = UNPACK_AS_STORED;
    enum err err = read_step(&reader, stack, bytes);
    tree->decompressor(read)->unpacks = UNPACK_ALL;
    step->entries = reader.heap.passed;
    if (reader.tree != NULL) tree->cursor_close(reader.tree);
    run_heap_deinit(&reader.heap);
    return err;
}

/* ---- writing ---- */

/* *keys_out: by how many the tree has grown. */
static enum err write_changes(const struct merge_step *step, const struct kv_ops *tree,
    struct kv_write *write, bool saves_space, int64_t *keys_out)
{
    enum { REPACK_MAX = 16 << 20 };
    const struct merge_change *changes = step->changes.at;
    size_t count = step->changes.count, most = saves_space ? REPACK_MAX : count * REPACK_BYTES;
    uint16_t range = step->merge.range;
    if (count > 0 && step->merge.walks && tree->repack != NULL) {
        TRY(tree->repack(write, range, key_of(step, changes), key_of(step, &changes[count - 1]),
            most < REPACK_MAX ? most : REPACK_MAX));
    }
    for (const struct merge_change *change = changes; change < changes + count; change++) {
        struct bytes key = key_of(step, change);
        struct value value = change->value;
        value.bytes.at = key.at + key.size;
        TRY(change->deletes ? tree->del(write, range, key)
                            : tree->put_packed(write, range, key, &value));
        *keys_out += !change->deletes - tree->replaced(write);
    }
    return OK;
}

/* Deletes the blocks that a reader no longer needs once the merge has moved from `from` to the step's position. */
static enum err delete_passed(const struct merge_step *step, const struct kv_ops *tree,
    struct kv_write *write, const struct run_stack *stack, struct bytes from)
{
    for (size_t i = 0; i < stack->runs.count && stack->runs.at[i]->info.id <= step->merge.through;
        i++) {
        const struct run *run = stack->runs.at[i];
        uint32_t block = run_block_of(run, run_page_of(run, from));
        uint32_t end = step->ends
            ? run_block_of(run, run->info.pages - 1) + 1
            : run_block_of(run, run_page_of(run, run_merge_position(&step->merge)));
        for (; block < end; block++)
            TRY(tree->block_del(write, run_block(run->info.id, block)));
    }
    return OK;
}

/* Guesses of the merge's runs stay in merge.keys until it ends. */
static void begin(struct run_set *set, struct run_stack *stack, const struct run_merge *merge)
{
    set->merge.keys = stack->keys;
    stack->keys_guessed = stack->keys_since = 0;
    if (!run_stack_is_guessed(stack)) run_stack_counted(stack, merge->through);
    if (merge->walks) stack->listed_due = 0;
}

static void end(struct run_set *set, struct run_stack *stack)
{
    const struct run_merge *merge = &set->merge;
    stack->keys -= merge->keys;
    stack->samples /= 2;
    stack->samples_old /= 2;
    run_stack_drop(stack, merge->through, merge->walks ? merge->through : stack->lists_dropped);
    run_stack_counted(stack, merge->through);
    set->merge = (struct run_merge){0};
    ASSERT_IF(stack->runs.count == 0, stack->keys == 0);
    if (stack->runs.count == 0 && stack->lists.count == 0) run_set_remove(set, stack);
}

enum err merge_step_write(struct merge_step *step, const struct kv_ops *tree,
    struct kv_write *write, uint32_t page_bytes, bool saves_space)
{
    struct run_set *set = runs_edit(write);
    if (set == NULL) return ERR_NOMEM;
    struct run_stack *stack = run_set_stack(set, step->merge.range, step->merge.bucket);
    ASSERT(stack != NULL && (set->merge.through == 0 || set->merge.through == step->merge.through));
    int64_t keys = 0;
    if (set->merge.through == 0) begin(set, stack, &step->merge);
    TRY(expiry_list_write(&step->list, tree, write, page_bytes,
        (struct run_info){.range = stack->range, .bucket = stack->bucket}));
    TRY(write_changes(step, tree, write, saves_space, &keys));
    TRY(delete_passed(step, tree, write, stack, run_merge_position(&set->merge)));
    int64_t left = set->merge.keys - keys;
    set->merge = step->merge;
    set->merge.keys = left;
    stack->keys -= keys;
    stack->listed_due += step->due;
    if (step->ends) end(set, stack);
    return OK;
}
