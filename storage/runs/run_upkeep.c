#include "storage/runs/run_upkeep.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/stored.h"

enum {
    RUNS_PERCENT = 33, /* the runs may have this share of the entries of their trees */
    SCATTERED_PERCENT = 67, /* or as many as the trees, if this share of the leaves is scattered */
    MEMTABLES_MAX = 3, /* one checkpoint merges at most as many entries as three memtables hold */
    MEMTABLE_ENTRY = 160, /* an entry takes so many bytes more in a memtable than in a run */
    /* A merge reads the whole tree if that has at most so many keys for each entry of the runs. */
    WALKS_FROM = 16,
    WALKED_PER_ENTRY = 4, /* reading so many keys of the tree is as much work as merging one */
    /* Expiry lists are stale when this share of the keys is due: a new leader visits those again. */
    DUE_SHARE = 32,
    KEYS_PER_LIST = 1024,
    DEEP_SHARE = 8, /* a checkpoint must merge this share of a stack that is far too deep */
    WEIGHT_PER_PAGE = 4, /* a merge step has a quarter of the pages of a checkpoint's step */
    COUNTS_PER_WEIGHT = 4,
    COLLECTIONS_MAX = 64, /* one checkpoint collects garbage in at most so many steps */
    WEIGHT_PER_BLOCK = 16,
};

void upkeep_start(struct upkeep *upkeep, const struct upkeep_orders *orders)
{
    ASSERT(upkeep->step == UPKEEP_NONE);
    upkeep->orders = *orders;
    upkeep->is_planned = false;
    upkeep->required = upkeep->done = upkeep->optional = upkeep->collections = 0;
    atomic_store(&upkeep->hurry, UPKEEP_HAS_TIME);
}

void upkeep_deinit(struct upkeep *upkeep)
{
    merge_ahead_deinit(&upkeep->ahead);
    free(upkeep->garbage.at);
    merge_step_deinit(&upkeep->merge);
}

/* ---- the required work ---- */

static uint64_t entries_of(const struct run_stack *stack)
{
    return run_array_entries(&stack->runs, 0, UINT64_MAX);
}

static uint64_t tree_keys(const struct run_source *source, const struct run_stack *stack)
{
    uint64_t keys;
    return source->ops->count(source->read, stack->range, stack->bucket, &keys) == OK ? keys : 0;
}

/* Returns the first stack with guesses for whose exact count somebody waits. */
static const struct run_stack *stack_to_count(
    const struct upkeep *upkeep, const struct run_set *set)
{
    uint16_t bucket = upkeep->orders.counted_bucket;
    for (size_t i = 0; upkeep->orders.counts && set != NULL && i < set->stacks.count; i++) {
        const struct run_stack *stack = &set->stacks.at[i];
        if (run_stack_is_guessed(stack) &&
            (bucket >= NODE_BUCKETS_MAX || stored_decode(stack->bucket).owner == bucket))
            return stack;
    }
    return NULL;
}

/* A merge needs a disk request for each scattered leaf, so it waits until it has more keys for each. */
static uint64_t runs_percent(const struct upkeep *upkeep)
{
    uint64_t percent = atomic_load(&upkeep->scatter_percent) * UINT64_C(100) / SCATTERED_PERCENT;
    return percent < RUNS_PERCENT ? RUNS_PERCENT : percent < 100 ? percent : 100;
}

/* An index stays in memory until its merge ends, so merges begin at three quarters of the limit. */
uint64_t upkeep_excess(const struct upkeep *upkeep, const struct run_totals *totals, uint64_t keys)
{
    const struct run_limits *limits = upkeep->limits;
    uint64_t most = limits->entries_min + keys * runs_percent(upkeep) / 100,
             index_max = limits->index_max / 4 * 3;
    if (totals->index_bytes > index_max) {
        double fitting = (double)totals->entries * (double)index_max / (double)totals->index_bytes;
        if (fitting < (double)most) most = (uint64_t)fitting;
    }
    return totals->entries > most ? totals->entries - most : 0;
}

static void plan(struct upkeep *upkeep, const struct run_source *source)
{
    const struct run_set *set = runs_of(source->read);
    struct run_totals totals = run_set_totals(set);
    uint64_t keys = 0, most = 0, deep = 0, entry_bytes = totals.bytes / (totals.entries + 1);
    const struct run_stack *largest = NULL;
    for (size_t i = 0; set != NULL && i < set->stacks.count; i++) {
        const struct run_stack *stack = &set->stacks.at[i];
        uint64_t of_tree = tree_keys(source, stack);
        keys += of_tree;
        if (of_tree > most) {
            largest = stack;
            most = of_tree;
        }
        if (stack->runs.count >= upkeep->limits->depth * 3 / 2)
            deep += 1 + entries_of(stack) / DEEP_SHARE;
    }
    if (totals.entries > 0) {
        /* the limits are to hold with this checkpoint's runs */
        totals.index_bytes += upkeep->orders.entries * totals.index_bytes / totals.entries;
        totals.entries += upkeep->orders.entries;
    }
    /* all trees take their pages from one free list, so a sample of the largest tree is enough */
    double scatter = largest != NULL && source->ops->scatter != NULL
        ? source->ops->scatter(source->read, largest->range, largest->bucket)
        : 0;
    atomic_store(&upkeep->scatter_percent, (uint32_t)(100 * scatter));
    uint64_t excess = upkeep_excess(upkeep, &totals, keys);
    uint64_t memtable = 1 + upkeep->limits->memtable_bytes / (MEMTABLE_ENTRY + entry_bytes);
    if (memtable < upkeep->orders.entries) memtable = upkeep->orders.entries;
    upkeep->budget = MEMTABLES_MAX * memtable;
    /* a merge frees its indexes only when it ends */
    if (totals.index_bytes > upkeep->limits->index_max) excess = totals.entries;
    upkeep->required_merges = excess > deep ? excess : deep;
    if (upkeep->required_merges > upkeep->budget) upkeep->required_merges = upkeep->budget;
    /* a recount must end although writers leave no time for optional work */
    upkeep->required =
        upkeep->required_merges + (stack_to_count(upkeep, set) != NULL ? memtable : 0);
    upkeep->is_planned = true;
}

/* ---- which stack ---- */

static bool has_stale_lists(
    const struct upkeep *upkeep, const struct run_stack *stack, uint64_t keys)
{
    uint64_t of_runs = 0; /* a merge that walks leaves none of these */
    for (size_t i = 0; i < stack->lists.count; i++)
        of_runs += stack->lists.at[i]->info.owner != 0;
    return run_array_entries(&stack->lists, 0, UINT64_MAX) > 2 * (keys + entries_of(stack)) ||
        of_runs > 4 * (uint64_t)upkeep->limits->depth + keys / KEYS_PER_LIST ||
        expiry_lists_due(stack, upkeep->orders.now_ms) > stack->listed_due + keys / DUE_SHARE;
}

/* Returns the stack whose merge writes least for each entry. Without `takes_any` it must be too deep or stale. */
static const struct run_stack *choose_stack(
    const struct upkeep *upkeep, const struct run_source *source, bool takes_any)
{
    const struct run_set *set = runs_of(source->read);
    const struct run_stack *best = NULL;
    double best_score = -1;
    if (set == NULL) return NULL;
    if (set->merge.through != 0) return run_set_stack(set, set->merge.range, set->merge.bucket);
    for (const struct run_stack *stack = set->stacks.at; stack < set->stacks.at + set->stacks.count;
        stack++) {
        uint64_t keys = tree_keys(source, stack), entries = entries_of(stack);
        bool is_deep = stack->runs.count >= upkeep->limits->depth;
        bool is_empty =
            stack->runs.count == 0 && stack->lists.count == 0; /* a crash has cut its first run */
        double score =
            is_deep ? (double)stack->runs.count : (double)entries / (double)(entries + keys + 1);
        if (score > best_score &&
            (is_deep || is_empty || (takes_any && entries > 0) ||
                has_stale_lists(upkeep, stack, keys))) {
            best = stack;
            best_score = score;
        }
    }
    return best;
}

/* ---- steps ---- */

/* No run is being written before the memtable's turn, so all blocks outside of the set are garbage. */
static enum err find_garbage(struct upkeep *upkeep, const struct run_source *source, uint64_t most)
{
    uint64_t number = 0, dead = 0;
    enum err err = OK;
    upkeep->garbage.count = 0;
    while (upkeep->garbage.count < most &&
        (err = source->ops->block_seek(source->read, &number)) == OK) {
        uint64_t id = number >> RUN_BLOCK_BITS;
        if (id != dead && run_set_has(runs_of(source->read), id)) {
            number = run_block(id + 1, 0);
            continue;
        }
        struct bytes block;
        if (!ARRAY_ROOM(&upkeep->garbage, 1)) return ERR_NOMEM;
        /* a deletion reads the front of the block */
        if (source->ops->block_get(source->read, number, &block) == OK)
            run_request_bytes(source, bytes_of(block.at, 1));
        upkeep->garbage.at[upkeep->garbage.count++] = number++;
        dead = id;
    }
    if (upkeep->garbage.count == 0 && err == ERR_NOT_FOUND)
        atomic_store(&upkeep->runs->has_garbage, false);
    return err == ERR_NOT_FOUND ? OK : err;
}

static enum err read_merge(struct upkeep *upkeep, const struct run_source *source,
    const struct run_stack *stack, uint64_t weight, bool is_short)
{
    const struct run_set *set = runs_of(source->read);
    struct run_merge merge = set->merge;
    if (merge.through == 0) {
        uint64_t keys = tree_keys(source, stack);
        /* only a merge that walks can fill the leaves, and so cannot need more of them than it frees */
        merge = merge_of(set, stack,
            is_short || entries_of(stack) * WALKS_FROM >= keys ||
                has_stale_lists(upkeep, stack, keys));
    }
    /* the WAL's fsync waits behind the requests of a step, so a step of scattered leaves is smaller */
    uint64_t pages = 1 + weight / WEIGHT_PER_PAGE * RUNS_PERCENT / runs_percent(upkeep);
    uint64_t bytes = (merge.walks ? pages : weight) * upkeep->limits->page_bytes;
    upkeep->step = UPKEEP_MERGES;
    if (!merge_ahead_take(&upkeep->ahead, set, &upkeep->merge))
        TRY(merge_step_read(&upkeep->merge, source->read, &merge, bytes, upkeep->orders.now_ms));
    if (!upkeep->merge.ends && !is_short) {
        merge_ahead_start(
            &upkeep->ahead, &upkeep->merge, set->generation + 1, bytes, upkeep->orders.now_ms);
    }
    return OK;
}

static enum err read_step(
    struct upkeep *upkeep, const struct run_source *source, uint64_t weight, bool is_short)
{
    const struct run_set *set = runs_of(source->read);
    const struct run_stack *stack = NULL;
    if (!upkeep->is_planned) plan(upkeep, source);
    upkeep->is_required = true;
    if (atomic_load(&upkeep->runs->has_garbage) && upkeep->collections < COLLECTIONS_MAX) {
        TRY(find_garbage(upkeep, source, 1 + weight / WEIGHT_PER_BLOCK));
        if (upkeep->garbage.count > 0) upkeep->step = UPKEEP_COLLECTS;
        if (upkeep->garbage.count > 0) return OK;
    }
    if (upkeep->done < upkeep->required_merges &&
        (stack = choose_stack(upkeep, source, true)) != NULL)
        return read_merge(upkeep, source, stack, weight, is_short);
    stack = stack_to_count(upkeep, set);
    if (stack == NULL && upkeep->done < upkeep->required)
        upkeep->required = upkeep->required_merges = upkeep->done; /* there is no more to do */
    upkeep->is_required = upkeep->done < upkeep->required;
    bool has_time =
        upkeep->optional < upkeep->budget && atomic_load(&upkeep->hurry) == UPKEEP_HAS_TIME;
    if (!upkeep->is_required && !has_time) stack = NULL;
    if (stack != NULL && !(run_set_is_merging(set, stack) && set->merge.through > stack->counted)) {
        upkeep->step = UPKEEP_COUNTS;
        return recount_read(&upkeep->recount, source->read, stack, weight * COUNTS_PER_WEIGHT);
    }
    /* a full disk needs every checkpoint to free something */
    if (stack == NULL && (has_time || (upkeep->orders.drains && upkeep->optional == 0)))
        stack = choose_stack(upkeep, source, upkeep->orders.drains);
    return stack != NULL ? read_merge(upkeep, source, stack, weight, is_short) : OK;
}

enum err upkeep_read(struct upkeep *upkeep, uint64_t weight, bool is_short)
{
    struct runs *runs = upkeep->runs;
    struct kv_read *read;
    ASSERT(upkeep->step == UPKEEP_NONE);
    if (atomic_load(&upkeep->hurry) == UPKEEP_STOPS) return OK;
    TRY(runs->ops.read_begin(runs->kv, &read));
    struct run_source source = runs_source(read);
    enum err err = read_step(upkeep, &source, weight, is_short);
    runs->ops.read_end(read);
    /* a merge cannot pass damage without letting older values return */
    if (err == ERR_UNREADABLE && runs->tree->block_damaged != NULL)
        runs->tree->block_damaged(runs->kv, true);
    return err;
}

enum err upkeep_write(struct upkeep *upkeep, struct kv_write *write, bool is_short)
{
    const struct kv_ops *tree = upkeep->runs->tree;
    if (upkeep->step == UPKEEP_COUNTS) return recount_write(&upkeep->recount, write);
    if (upkeep->step == UPKEEP_MERGES)
        return merge_step_write(&upkeep->merge, tree, write, upkeep->limits->page_bytes, is_short);
    for (size_t i = 0; i < upkeep->garbage.count; i++)
        TRY(tree->block_del(write, upkeep->garbage.at[i]));
    return OK;
}

void upkeep_outcome(struct upkeep *upkeep, bool is_committed)
{
    const struct merge_step *merge = &upkeep->merge;
    if (is_committed && upkeep->step != UPKEEP_NONE) {
        atomic_fetch_add(&upkeep->steps, 1);
        atomic_fetch_add(&upkeep->merged, merge->entries);
        upkeep->collections += upkeep->step == UPKEEP_COLLECTS;
        uint64_t entries = upkeep->step == UPKEEP_COUNTS ? upkeep->recount.passed : merge->entries;
        /* else a merge of few entries, as for stale lists, would have to end in this checkpoint */
        uint64_t least = (merge->walked + WALKS_FROM - 1) / WALKS_FROM;
        upkeep->done += entries > least ? entries : least;
        if (!upkeep->is_required)
            upkeep->optional += 1 + entries + merge->walked / WALKED_PER_ENTRY;
        if (merge->ends) atomic_store(&upkeep->runs->has_garbage, true);
    }
    if (upkeep->step != UPKEEP_MERGES || !is_committed) merge_ahead_drop(&upkeep->ahead);
    merge_step_deinit(&upkeep->merge);
    upkeep->step = UPKEEP_NONE;
}
