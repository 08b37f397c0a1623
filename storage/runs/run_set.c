#include "storage/runs/run_set.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/logger.h"
#include "base/prefetch.h"
#include "storage/kv/engine_meta.h"

/* ---- arrays of runs ---- */

/* Returns the number of runs with ids up to `id`. */
static size_t count_through(const struct run_array *array, uint64_t id)
{
    size_t low = 0, high = array->count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (array->at[middle]->info.id <= id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void drop_through(struct run_array *array, uint64_t id)
{
    size_t count = count_through(array, id);
    if (count == 0) return;
    for (size_t i = 0; i < count; i++)
        run_release(array->at[i]);
    array->count -= count;
    memmove((void *)array->at, (void *)(array->at + count), array->count * sizeof *array->at);
}

static bool hold_all(struct run_array *to, const struct run_array *from)
{
    if (!ARRAY_ROOM(to, from->count)) return false;
    for (; to->count < from->count; to->count++) {
        to->at[to->count] = from->at[to->count];
        atomic_fetch_add(&to->at[to->count]->holders, 1);
    }
    return true;
}

uint64_t run_array_entries(const struct run_array *array, uint64_t after, uint64_t through)
{
    uint64_t entries = 0;
    for (size_t i = count_through(array, after), end = count_through(array, through); i < end; i++)
        entries += array->at[i]->info.entries;
    return entries;
}

/* ---- stacks ---- */

size_t run_set_place(const struct run_set *set, uint32_t range, uint16_t bucket)
{
    size_t low = 0, high = set != NULL ? set->stacks.count : 0;
    while (low < high) {
        const struct run_stack *stack = &set->stacks.at[(low + high) / 2];
        if (stack->range < range || (stack->range == range && stack->bucket < bucket)) {
            low = (low + high) / 2 + 1;
        } else {
            high = (low + high) / 2;
        }
    }
    return low;
}

struct run_stack *run_set_stack(const struct run_set *set, uint16_t range, uint16_t bucket)
{
    size_t place = run_set_place(set, range, bucket);
    if (set == NULL || place >= set->stacks.count) return NULL;
    struct run_stack *stack = &set->stacks.at[place];
    return stack->range == range && stack->bucket == bucket ? stack : NULL;
}

bool run_set_is_merging(const struct run_set *set, const struct run_stack *stack)
{
    return set->merge.through != 0 && set->merge.range == stack->range &&
        set->merge.bucket == stack->bucket;
}

struct run_stack *run_set_add_stack(struct run_set *set, uint16_t range, uint16_t bucket)
{
    struct run_stack *stack = run_set_stack(set, range, bucket);
    if (stack != NULL || !ARRAY_ROOM(&set->stacks, 1)) return stack;
    size_t place = run_set_place(set, range, bucket);
    uint64_t newest = set->next_id - 1;
    stack = &set->stacks.at[place];
    memmove(stack + 1, stack, (set->stacks.count++ - place) * sizeof *stack);
    *stack = (struct run_stack){.range = range,
        .bucket = bucket,
        .dropped = newest,
        .lists_dropped = newest,
        .counted = newest,
        .guessed = newest};
    return stack;
}

enum err run_set_add(struct run_set *set, struct run *run)
{
    struct run_stack *stack = run_set_stack(set, run->info.range, run->info.bucket);
    ASSERT(stack != NULL && run->info.id < set->next_id);
    ASSERT(run->info.id > (run->info.is_list ? stack->lists_dropped : stack->dropped));
    struct run_array *array = run->info.is_list ? &stack->lists : &stack->runs;
    ASSERT(count_through(array, run->info.id - 1) == array->count);
    if (!ARRAY_ROOM(array, 1)) {
        run_release(run);
        return ERR_NOMEM;
    }
    array->at[array->count++] = run;
    return OK;
}

void run_stack_drop(struct run_stack *stack, uint64_t runs, uint64_t lists)
{
    ASSERT(runs >= stack->dropped && lists >= stack->lists_dropped);
    drop_through(&stack->runs, stack->dropped = runs);
    drop_through(&stack->lists, stack->lists_dropped = lists);
}

static void stack_deinit(struct run_stack *stack)
{
    run_stack_drop(stack, UINT64_MAX, UINT64_MAX);
    free((void *)stack->runs.at);
    free((void *)stack->lists.at);
}

void run_set_remove(struct run_set *set, struct run_stack *stack)
{
    if (run_set_is_merging(set, stack)) set->merge = (struct run_merge){0};
    stack_deinit(stack);
    size_t behind = --set->stacks.count - (size_t)(stack - set->stacks.at);
    memmove(stack, stack + 1, behind * sizeof *stack);
}

/* ---- numbers of keys ---- */

void run_stack_add_keys(struct run_stack *stack, int64_t keys, bool is_guessed)
{
    uint64_t id = stack->runs.at[stack->runs.count - 1]->info.id;
    stack->keys += keys;
    stack->keys_since += keys;
    if (is_guessed) {
        stack->guessed = id;
        stack->keys_guessed += stack->keys_since;
        stack->keys_since = 0;
    } else if (!run_stack_is_guessed(stack)) {
        run_stack_counted(stack, id);
    }
}

void run_stack_counted(struct run_stack *stack, uint64_t through)
{
    if (through > stack->counted) stack->counted = through;
    if (run_stack_is_guessed(stack)) return;
    ASSERT(stack->keys_guessed == 0);
    uint64_t newest = stack->runs.count > 0 ? stack->runs.at[stack->runs.count - 1]->info.id : 0;
    if (newest > stack->counted) stack->counted = newest;
    stack->guessed = stack->counted;
    stack->keys_since = 0;
    stack->samples = stack->samples_old = 0;
}

/* ---- searches ---- */

struct run_search run_search_begin(
    const struct run_set *set, uint16_t range, struct bytes key, uint64_t after, uint64_t through)
{
    bool fits = key.size >= 2 && key.size <= RUN_KEY_MAX;
    const struct run_stack *stack = fits ? run_set_stack(set, range, load_u16_be(key.at)) : NULL;
    if (stack == NULL || stack->runs.count == 0) return (struct run_search){0};
    if (run_set_is_merging(set, stack) && after < set->merge.through &&
        bytes_compare(key, run_merge_position(&set->merge)) < 0)
        after = set->merge.through;
    struct run_search search = {.stack = stack,
        .hash = run_hash(key),
        .first = after == 0 ? 0 : count_through(&stack->runs, after),
        .end = through == UINT64_MAX ? stack->runs.count : count_through(&stack->runs, through)};
    for (size_t i = search.first; i < search.end; i++)
        prefetch_line(run_filter_line(stack->runs.at[i], search.hash));
    return search;
}

const struct run *run_search_next(struct run_search *search)
{
    while (search->end > search->first) {
        const struct run *run = search->stack->runs.at[--search->end];
        if (run_filter_has(run, search->hash)) return run;
    }
    return NULL;
}

enum err run_set_get(const struct run_set *set, const struct run_source *source, uint16_t range,
    struct bytes key, uint64_t through, struct bytes *stored_out)
{
    struct run_search search = run_search_begin(set, range, key, 0, through);
    enum err err = ERR_NOT_FOUND;
    for (const struct run *run; err == ERR_NOT_FOUND && (run = run_search_next(&search)) != NULL;)
        err = run_get(source, run, key, stored_out);
    return err;
}

static bool array_has(const struct run_array *array, uint64_t id)
{
    size_t count = count_through(array, id);
    return count > 0 && array->at[count - 1]->info.id == id;
}

bool run_set_has(const struct run_set *set, uint64_t id)
{
    for (size_t i = 0; set != NULL && i < set->stacks.count; i++) {
        const struct run_stack *stack = &set->stacks.at[i];
        if (array_has(&stack->runs, id) || array_has(&stack->lists, id)) return true;
    }
    return false;
}

static void add_totals(
    struct run_totals *totals, const struct run_set *set, const struct run_stack *stack)
{
    for (size_t i = 0; i < stack->runs.count; i++) {
        const struct run *run = stack->runs.at[i];
        bool is_merging = run_set_is_merging(set, stack) && run->info.id <= set->merge.through;
        uint32_t merged = is_merging ? run_page_of(run, run_merge_position(&set->merge)) : 0;
        double left = 1 - (double)merged / run->info.pages;
        totals->entries += (uint64_t)(left * (double)run->info.entries);
        totals->bytes += (uint64_t)(left * (double)run->info.bytes);
        totals->index_bytes += sizeof *run + run_index_size(&run->info);
    }
    for (size_t i = 0; i < stack->lists.count; i++)
        totals->index_bytes += sizeof(struct run) + run_index_size(&stack->lists.at[i]->info);
    totals->runs += stack->runs.count;
    if (stack->runs.count > totals->deepest) totals->deepest = stack->runs.count;
    totals->is_guessed |= run_stack_is_guessed(stack);
}

struct run_totals run_set_totals(const struct run_set *set)
{
    if (set == NULL) return (struct run_totals){0};
    struct run_totals totals = {
        .generation = set->generation, .is_merging = set->merge.through != 0};
    for (size_t i = 0; i < set->stacks.count; i++)
        add_totals(&totals, set, &set->stacks.at[i]);
    return totals;
}

/* ---- copies ---- */

void run_set_release(struct run_set *set)
{
    if (set == NULL || atomic_fetch_sub(&set->holders, 1) > 1) return;
    for (size_t i = 0; i < set->stacks.count; i++)
        stack_deinit(&set->stacks.at[i]);
    free(set->stacks.at);
    free(set);
}

static struct run_set *set_new(void)
{
    struct run_set *set = calloc(1, sizeof *set);
    if (set == NULL) return NULL;
    set->holders = 1;
    set->next_id = 1;
    return set;
}

struct run_set *run_set_copy(const struct run_set *set)
{
    struct run_set *copy = set_new();
    bool is_whole = copy != NULL && ARRAY_ROOM(&copy->stacks, set->stacks.count);
    for (size_t i = 0; is_whole && i < set->stacks.count; i++) {
        const struct run_stack *from = &set->stacks.at[i];
        struct run_stack *to = &copy->stacks.at[copy->stacks.count++];
        *to = *from;
        to->runs = to->lists = (struct run_array){0};
        is_whole = hold_all(&to->runs, &from->runs) && hold_all(&to->lists, &from->lists);
    }
    if (!is_whole) {
        run_set_release(copy);
        return NULL;
    }
    copy->generation = set->generation + 1;
    copy->next_id = set->next_id;
    copy->merge = set->merge;
    return copy;
}

/* ---- the stored form ---- */

static uint64_t count_members(const struct run_set *set)
{
    uint64_t count = 0;
    for (size_t i = 0; i < set->stacks.count; i++)
        count += set->stacks.at[i].runs.count + set->stacks.at[i].lists.count;
    return count;
}

static void put_stack(struct buffer *out, const struct run_stack *stack)
{
    codec_put_u16(out, stack->range);
    codec_put_u16(out, stack->bucket);
    codec_put_u64(out, stack->dropped);
    codec_put_u64(out, stack->lists_dropped);
    codec_put_u64(out, stack->counted);
    codec_put_u64(out, stack->guessed);
    codec_put_u64(out, (uint64_t)stack->keys);
    codec_put_u64(out, (uint64_t)stack->keys_guessed);
    codec_put_u64(out, (uint64_t)stack->keys_since);
    codec_put_u32(out, stack->samples);
    codec_put_u32(out, stack->samples_old);
}

static void get_stack(struct codec_reader *in, struct run_stack *stack)
{
    *stack = (struct run_stack){.range = codec_get_u16(in)};
    stack->bucket = codec_get_u16(in);
    stack->dropped = codec_get_u64(in);
    stack->lists_dropped = codec_get_u64(in);
    stack->counted = codec_get_u64(in);
    stack->guessed = codec_get_u64(in);
    stack->keys = (int64_t)codec_get_u64(in);
    stack->keys_guessed = (int64_t)codec_get_u64(in);
    stack->keys_since = (int64_t)codec_get_u64(in);
    stack->samples = codec_get_u32(in);
    stack->samples_old = codec_get_u32(in);
}

enum err run_set_store(const struct run_set *set, const struct kv_ops *ops, struct kv_write *write)
{
    struct buffer out = {0};
    ASSERT(set->stacks.count <= RUN_STACKS_MAX);
    codec_put_u64(&out, set->generation);
    codec_put_u64(&out, set->next_id);
    codec_put_u64(&out, count_members(set));
    codec_put_u64(&out, set->merge.through);
    codec_put_u16(&out, set->merge.range);
    codec_put_u16(&out, set->merge.bucket);
    codec_put_u8(&out, set->merge.walks);
    codec_put_u64(&out, (uint64_t)set->merge.keys);
    codec_put_text(&out, run_merge_position(&set->merge));
    for (size_t i = 0; i < set->stacks.count; i++)
        put_stack(&out, &set->stacks.at[i]);
    enum err err = out.failed ? ERR_NOMEM : ops->meta_put(write, META_RUNS, buffer_view(&out));
    buffer_deinit(&out);
    return err;
}

static enum err decode_set(struct bytes stored, struct run_set *set, uint64_t *members_out)
{
    struct codec_reader in = {.rest = stored};
    struct run_merge *merge = &set->merge;
    set->generation = codec_get_u64(&in);
    set->next_id = codec_get_u64(&in);
    *members_out = codec_get_u64(&in);
    merge->through = codec_get_u64(&in);
    merge->range = codec_get_u16(&in);
    merge->bucket = codec_get_u16(&in);
    merge->walks = codec_get_u8(&in) != 0;
    merge->keys = (int64_t)codec_get_u64(&in);
    uint32_t size = codec_get_u32(&in);
    codec_expect(&in, size <= sizeof merge->position);
    codec_get_copy(&in, size, merge->position);
    merge->position_size = (uint16_t)size;
    while (!in.failed && in.rest.size > 0) {
        struct run_stack *stack = ARRAY_ADD(&set->stacks);
        if (stack == NULL) return ERR_NOMEM;
        get_stack(&in, stack);
    }
    return in.failed ? ERR_CORRUPT : OK;
}

enum err run_set_generation(
    const struct kv_ops *ops, struct kv_read *read, uint64_t *generation_out)
{
    struct codec_reader in = {0};
    enum err err = ops->meta_get(read, META_RUNS, &in.rest);
    *generation_out = codec_get_u64(&in);
    return err == OK || err == ERR_NOT_FOUND ? OK : ERR_UNREADABLE;
}

/* ERR_NOT_FOUND: the blocks with this id are garbage, or their index is lost. */
static enum err load_member(const struct run_source *source, struct run_set *set, uint64_t id)
{
    struct run *run;
    /* a set that is older than a block would hide newer values */
    if (id >= set->next_id) return ERR_CORRUPT;
    TRY(run_load(source, id, &run));
    const struct run_stack *stack = run_set_stack(set, run->info.range, run->info.bucket);
    if (stack != NULL && id > (run->info.is_list ? stack->lists_dropped : stack->dropped))
        return run_set_add(set, run);
    run_release(run);
    return ERR_NOT_FOUND;
}

static enum err load_set(const struct run_source *source, struct run_set *set, bool *has_garbage)
{
    struct bytes stored;
    uint64_t members = 0, number = 0;
    enum err err = source->ops->meta_get(source->read, META_RUNS, &stored);
    if (err != ERR_NOT_FOUND) TRY(err == OK ? decode_set(stored, set, &members) : err);
    while ((err = source->ops->block_seek(source->read, &number)) == OK) {
        uint64_t id = number >> RUN_BLOCK_BITS;
        err = load_member(source, set, id);
        if (err != OK && err != ERR_NOT_FOUND) return err;
        *has_garbage |= err == ERR_NOT_FOUND;
        number = run_block(id + 1, 0);
    }
    return err == ERR_NOT_FOUND && count_members(set) == members ? OK : ERR_CORRUPT;
}

enum err run_set_load(
    const struct run_source *source, struct run_set **set_out, bool *has_garbage_out)
{
    struct run_set *set = set_new();
    *has_garbage_out = false;
    enum err err = set == NULL ? ERR_NOMEM : load_set(source, set, has_garbage_out);
    if (err == OK) {
        *set_out = set;
        return OK;
    }
    run_set_release(set);
    if (err == ERR_NOMEM) return err;
    log_error("the store's sorted runs are damaged; run duramen verify", "error=%s", err_name(err));
    return ERR_CORRUPT;
}
