#include "storage/runs/kv_runs.h"

#include <stdlib.h>

#include "base/check.h"

static struct kv_front *front_of(void *handle)
{
    return handle;
}

static const struct kv_ops *tree_of(void *handle)
{
    return front_of(handle)->runs->tree;
}

/* ---- snapshots ---- */

enum { STATE_HAS_STACKS = 1, STATE_IS_OPEN = 2, STATE_SHIFT = 2 };

/* Gives a new snapshot its set. `state` is from before the snapshot. ERR_AGAIN: that set is already gone. */
static enum err hold_set(struct kv_read *read, uint64_t state)
{
    struct runs *runs = front_of(read)->runs;
    uint64_t generation = state >> STATE_SHIFT;
    if ((state & STATE_IS_OPEN) != 0 || state != atomic_load(&runs->state)) {
        TRY(run_set_generation(runs->tree, read, &generation));
    } else if ((state & STATE_HAS_STACKS) == 0) {
        return OK;
    }
    pthread_mutex_lock(&runs->lock);
    struct run_set *set = generation > runs->current->generation ? runs->next : runs->current;
    bool is_found = set != NULL && set->generation == generation;
    if (is_found) atomic_fetch_add(&set->holders, 1);
    pthread_mutex_unlock(&runs->lock);
    if (is_found) front_of(read)->set = set;
    /* if no commit explains another generation, the store has lost a write */
    return is_found ? OK : state != atomic_load(&runs->state) ? ERR_AGAIN : ERR_UNREADABLE;
}

static void release_set(void *handle)
{
    run_set_release(front_of(handle)->set);
    front_of(handle)->set = NULL;
}

static void read_reset(struct kv_read *read)
{
    release_set(read);
    tree_of(read)->read_reset(read);
}

static enum err read_renew(struct kv_read *read)
{
    enum err err;
    release_set(read);
    do {
        uint64_t state = atomic_load(&front_of(read)->runs->state);
        TRY(tree_of(read)->read_renew(read));
        err = hold_set(read, state);
    } while (err == ERR_AGAIN);
    if (err != OK) read_reset(read);
    return err;
}

static void read_end(struct kv_read *read)
{
    if (read == NULL) return;
    release_set(read);
    tree_of(read)->read_end(read);
}

static enum err read_begin(struct kv *kv, struct kv_read **read_out)
{
    struct kv_read *read;
    uint64_t state = atomic_load(&front_of(kv)->runs->state);
    TRY(tree_of(kv)->read_begin(kv, &read));
    front_of(read)->runs = front_of(kv)->runs;
    enum err err = hold_set(read, state);
    if (err == ERR_AGAIN) err = read_renew(read);
    if (err != OK) read_end(read);
    if (err == OK) *read_out = read;
    return err;
}

/* ---- lookups ---- */

bool runs_may_have(const struct kv_read *read, uint16_t range, struct bytes key, uint64_t after)
{
    struct run_search search = run_search_begin(runs_of(read), range, key, after, UINT64_MAX);
    return run_search_next(&search) != NULL;
}

/* ERR_NOT_FOUND: the tree decides. `gate` may be NULL. */
static enum err find(struct kv_read *read, uint16_t range, struct bytes key,
    const struct kv_gate *gate, enum kv_page_kind kind, struct bytes *stored_out)
{
    if (runs_of(read) == NULL) return ERR_NOT_FOUND;
    struct run_source source = runs_source(read);
    source.gate = gate;
    source.kind = kind;
    return run_set_get(runs_of(read), &source, range, key, UINT64_MAX, stored_out);
}

static enum err get(struct kv_read *read, uint16_t range, struct bytes key, struct value *value_out)
{
    struct bytes stored;
    enum err err = find(read, range, key, NULL, KV_FOR_GET, &stored);
    if (err == ERR_NOT_FOUND) return tree_of(read)->get(read, range, key, value_out);
    TRY(err);
    struct run_source source = runs_source(read);
    return stored.size == 0 ? ERR_NOT_FOUND
                            : run_read_value(&source, range, key, stored, NULL, value_out);
}

static enum err has(struct kv_read *read, uint16_t range, struct bytes key, int64_t *expires_ms_out)
{
    struct bytes stored;
    enum err err = find(read, range, key, NULL, KV_FOR_GET, &stored);
    if (err == ERR_NOT_FOUND) return tree_of(read)->has(read, range, key, expires_ms_out);
    TRY(err);
    if (expires_ms_out != NULL) *expires_ms_out = kv_value_expires(stored);
    return stored.size == 0 ? ERR_NOT_FOUND : OK;
}

/* A value gets its marker when it is merged. Until then its run's filter stands for that. */
static enum err has_marker(
    struct kv_read *read, uint16_t range, struct bytes key, struct bytes owner)
{
    const struct run_stack *stack = run_set_stack(runs_of(read), range, load_u16_be(key.at));
    for (size_t i = 0; stack != NULL && i < stack->runs.count; i++) {
        const struct run *run = stack->runs.at[i];
        if (run->info.has_markers && run_filter_has(run, run_marker_hash(key))) return OK;
    }
    return tree_of(read)->has_marker(read, range, key, owner);
}

/* Returns whether the search goes on in the tree. */
static bool look_up_in_runs(
    struct kv_read *read, struct kv_lookup *lookup, const struct kv_gate *gate)
{
    struct run_search search =
        run_search_begin(runs_of(read), lookup->range, lookup->key, 0, UINT64_MAX);
    struct run_source source = runs_source(read);
    struct bytes stored;
    source.gate = gate;
    lookup->found = false;
    for (const struct run *run; (run = run_search_next(&search)) != NULL;) {
        source.kind = KV_LEAF;
        enum err err = run_get(&source, run, lookup->key, &stored);
        if (err == OK && stored.size > 0 && stored.size <= KV_PAGE_SIZE) {
            lookup->found = run_read_value(&source, lookup->range, lookup->key, stored, NULL,
                                &lookup->value) == OK;
            return false;
        }
        /* get() may read this page, and cannot use a copy */
        source.kind = KV_FOR_GET;
        if (gate != NULL && err != ERR_AGAIN)
            run_probe(&source, run, run_page_of(run, lookup->key));
        if (err != ERR_NOT_FOUND) return false;
    }
    return true;
}

static void get_batch(
    struct kv_read *read, struct kv_lookup *lookups, size_t count, const struct kv_gate *gate)
{
    if (runs_of(read) == NULL) {
        tree_of(read)->get_batch(read, lookups, count, gate);
        return;
    }
    struct kv_lookup rest[KV_BATCH_MAX], *origins[KV_BATCH_MAX];
    size_t left = 0;
    for (struct kv_lookup *lookup = lookups; lookup < lookups + count; lookup++) {
        if (!look_up_in_runs(read, lookup, gate)) continue;
        origins[left] = lookup;
        rest[left++] = *lookup;
    }
    if (left > 0) tree_of(read)->get_batch(read, rest, left, gate);
    for (size_t i = 0; i < left; i++)
        *origins[i] = rest[i];
}

/* ---- reading ahead ---- */

/* The runs have fewer keys than the tree, so they need not have more than `count` together. */
static void probe_stack(struct kv_read *read, const struct run_stack *stack, struct bytes from,
    uint64_t count, const struct kv_gate *gate)
{
    const struct run_set *set = runs_of(read);
    struct run_source source = runs_source(read);
    struct bytes position = run_merge_position(&set->merge);
    bool hides = run_set_is_merging(set, stack) && bytes_compare(from, position) < 0;
    double share = (double)count / (double)(1 + run_array_entries(&stack->runs, 0, UINT64_MAX));
    source.gate = gate;
    source.kind = KV_FOR_GET;
    for (size_t i = 0; i < stack->runs.count; i++) {
        const struct run *run = stack->runs.at[i];
        uint32_t page =
            run_page_of(run, hides && run->info.id <= set->merge.through ? position : from);
        for (double last = page + share * run->info.pages; page <= last && page < run->info.pages;
            page++)
            run_probe(&source, run, page);
    }
}

static void probe(struct kv_read *read, uint32_t tree, struct bytes from, uint64_t count,
    const struct kv_gate *gate)
{
    const struct run_stack *stack = tree < KV_EXPIRY_INDEX && from.size >= 2
        ? run_set_stack(runs_of(read), (uint16_t)tree, load_u16_be(from.at))
        : NULL;
    if (stack != NULL && count > 1) probe_stack(read, stack, from, count, gate);
    if (stack == NULL || count > 1 ||
        find(read, stack->range, from, gate, KV_FOR_GET, &(struct bytes){0}) == ERR_NOT_FOUND)
        tree_of(read)->probe(read, tree, from, count, gate);
}

static void read_ahead(
    struct kv_read *read, uint32_t tree, const struct kv_ahead *keys, size_t count, bool waits)
{
    struct kv_ahead rest[KV_AHEAD_MAX];
    struct run_source source = runs_source(read);
    struct kv_gate gate = {run_request, &source};
    const struct run_set *set = tree < KV_EXPIRY_INDEX ? runs_of(read) : NULL;
    size_t left = 0;
    source.gate = &gate;
    source.kind = KV_FOR_GET;
    for (size_t i = 0; i < count; i++) {
        struct run_search search =
            run_search_begin(set, (uint16_t)tree, keys[i].key, 0, UINT64_MAX);
        const struct run *run = run_search_next(&search);
        if (run == NULL) rest[left++] = keys[i];
        if (run != NULL && !waits) run_probe(&source, run, run_page_of(run, keys[i].key));
    }
    if (left > 0) source.ops->read_ahead(read, tree, rest, left, waits);
}

/* ---- counts ---- */

static uint64_t add_keys(uint64_t in_tree, const struct run_stack *stack)
{
    int64_t keys = (int64_t)in_tree + (stack != NULL ? stack->keys : 0);
    return keys > 0 ? (uint64_t)keys : 0;
}

static enum err count(struct kv_read *read, uint16_t range, uint16_t bucket, uint64_t *count_out)
{
    TRY(tree_of(read)->count(read, range, bucket, count_out));
    *count_out = add_keys(*count_out, run_set_stack(runs_of(read), range, bucket));
    return OK;
}

struct counting {
    const struct run_set *set;
    size_t next, end; /* the range's stacks that are not reported yet */
    void (*each)(void *ctx, uint16_t bucket, uint64_t count);
    void *ctx;
};

/* Reports the buckets up to this one, which has `in_tree` keys there. */
static void report_counts(void *ctx, uint16_t bucket, uint64_t in_tree)
{
    struct counting *counting = ctx;
    for (; counting->next < counting->end; counting->next++) {
        const struct run_stack *stack = &counting->set->stacks.at[counting->next];
        if (stack->bucket > bucket) break;
        if (stack->bucket == bucket) in_tree = add_keys(in_tree, stack);
        if (stack->bucket < bucket && stack->keys > 0)
            counting->each(counting->ctx, stack->bucket, (uint64_t)stack->keys);
    }
    if (in_tree > 0) counting->each(counting->ctx, bucket, in_tree);
}

static enum err counts(struct kv_read *read, uint16_t range,
    void (*each)(void *ctx, uint16_t bucket, uint64_t count), void *ctx)
{
    const struct run_set *set = runs_of(read);
    struct counting counting = {
        set, run_set_place(set, range, 0), run_set_place(set, range + 1U, 0), each, ctx};
    TRY(tree_of(read)->counts(read, range, report_counts, &counting));
    report_counts(&counting, UINT16_MAX, 0);
    return OK;
}

uint64_t runs_guesses(const struct kv_read *read, uint16_t range)
{
    const struct run_set *set = runs_of(read);
    uint64_t entries = 0;
    for (size_t i = run_set_place(set, range, 0); i < run_set_place(set, range + 1U, 0); i++) {
        const struct run_stack *stack = &set->stacks.at[i];
        entries += run_array_entries(&stack->runs, stack->counted, stack->guessed);
    }
    return entries;
}

static enum err size(struct kv_read *read, uint16_t range, uint64_t *bytes_out)
{
    const struct run_set *set = runs_of(read);
    TRY(tree_of(read)->size(read, range, bytes_out));
    for (size_t i = run_set_place(set, range, 0); i < run_set_place(set, range + 1U, 0); i++) {
        const struct run_array *runs = &set->stacks.at[i].runs;
        for (size_t n = 0; n < runs->count; n++)
            *bytes_out += runs->at[n]->info.bytes + runs->at[n]->info.saved;
    }
    return OK;
}

/* ---- transactions ---- */

static enum err write_begin(struct kv *kv, struct kv_write **write_out)
{
    TRY(tree_of(kv)->write_begin(kv, write_out));
    ASSERT(front_of(*write_out)->set == NULL);
    front_of(*write_out)->runs = front_of(kv)->runs;
    return OK;
}

/* Only transactions change runs->current, so they read it without the lock. */
static const struct run_set *set_of(struct kv_write *write)
{
    const struct kv_front *front = front_of(write);
    return front->set != NULL ? front->set : front->runs->current;
}

struct run_set *runs_edit(struct kv_write *write)
{
    struct kv_front *front = front_of(write);
    if (front->set == NULL) front->set = run_set_copy(front->runs->current);
    return front->set;
}

static void abort_write(struct kv_write *write)
{
    if (write == NULL) return;
    release_set(write);
    tree_of(write)->abort(write);
}

static enum err give_up(struct kv_write *write, enum err err)
{
    abort_write(write);
    return err;
}

/* Makes a committed set the current one, and returns the one before. */
static struct run_set *publish(struct runs *runs, struct run_set *set)
{
    struct run_totals totals = run_set_totals(set);
    pthread_mutex_lock(&runs->lock);
    struct run_set *before = runs->current;
    runs->current = set;
    runs->next = NULL;
    runs->totals = totals;
    atomic_store(&runs->state,
        set->generation << STATE_SHIFT | (set->stacks.count > 0 ? STATE_HAS_STACKS : 0));
    pthread_mutex_unlock(&runs->lock);
    return before;
}

/* After an error readers may still see the commit, so its set stays until a later transaction has begun. */
static enum err commit(struct kv_write *write)
{
    struct runs *runs = front_of(write)->runs;
    struct run_set *set = front_of(write)->set;
    if (set == NULL) return runs->tree->commit(write);
    ASSERT(set->generation == runs->current->generation + 1);
    enum err err = run_set_store(set, runs->tree, write);
    if (err != OK) return give_up(write, err);
    front_of(write)->set = NULL;
    pthread_mutex_lock(&runs->lock);
    struct run_set *failed = runs->next;
    runs->next = set;
    atomic_store(&runs->state, ++runs->commits << STATE_SHIFT | STATE_IS_OPEN);
    pthread_mutex_unlock(&runs->lock);
    run_set_release(failed);
    TRY(runs->tree->commit(write));
    run_set_release(publish(runs, set));
    return OK;
}

static enum err drop_stacks(struct kv_write *write, size_t first, size_t end)
{
    struct run_set *set = first < end ? runs_edit(write) : NULL;
    if (first < end && set == NULL) return give_up(write, ERR_NOMEM);
    for (; first < end; end--) {
        run_set_remove(set, &set->stacks.at[first]);
        atomic_store(&front_of(write)->runs->has_garbage, true);
    }
    return OK;
}

/* The tree has lost some keys, so every entry of a run may add one. */
static void guess_all(struct run_set *set, struct run_stack *stack)
{
    uint64_t through = run_set_is_merging(set, stack) ? set->merge.through : 0;
    stack->counted = 0;
    stack->guessed = set->next_id - 1;
    stack->keys = (int64_t)run_array_entries(&stack->runs, 0, UINT64_MAX);
    stack->keys_guessed = (int64_t)run_array_entries(&stack->runs, through, UINT64_MAX);
    stack->keys_since = 0;
    if (through != 0) set->merge.keys = stack->keys - stack->keys_guessed;
}

/* The runs go last, or older values of their keys would show meanwhile. */
static enum err clear(
    struct kv_write *write, uint16_t range, uint16_t bucket, uint32_t limit, bool *done_out)
{
    TRY(tree_of(write)->clear(write, range, bucket, limit, done_out));
    if (run_set_stack(set_of(write), range, bucket) == NULL) return OK;
    size_t place = run_set_place(set_of(write), range, bucket);
    if (*done_out) return drop_stacks(write, place, place + 1);
    struct run_set *set = runs_edit(write);
    if (set == NULL) return give_up(write, ERR_NOMEM);
    guess_all(set, &set->stacks.at[place]);
    return OK;
}

/* Nobody uses the range's data until a snapshot has replaced it. */
static enum err range_reset(struct kv_write *write, uint16_t range, uint32_t limit, bool *done_out)
{
    TRY(tree_of(write)->range_reset(write, range, limit, done_out));
    const struct run_set *set = set_of(write);
    return drop_stacks(write, run_set_place(set, range, 0), run_set_place(set, range + 1U, 0));
}

/* ---- opening ---- */

struct run_totals runs_totals(struct runs *runs)
{
    pthread_mutex_lock(&runs->lock);
    struct run_totals totals = runs->totals;
    pthread_mutex_unlock(&runs->lock);
    return totals;
}

static void stats(struct kv *kv, struct kv_stats *stats_out)
{
    tree_of(kv)->stats(kv, stats_out);
    stats_out->entries += runs_totals(front_of(kv)->runs).entries;
}

static void close_store(struct kv *kv)
{
    if (kv == NULL) return;
    struct runs *runs = front_of(kv)->runs;
    runs->tree->close(kv);
    run_set_release(runs->current);
    run_set_release(runs->next);
    pthread_mutex_destroy(&runs->lock);
    free(runs);
}

static void set_ops(struct kv_ops *ops)
{
    ops->close = close_store;
    ops->read_begin = read_begin;
    ops->read_reset = read_reset;
    ops->read_renew = read_renew;
    ops->read_end = read_end;
    ops->get = get;
    ops->get_batch = get_batch;
    ops->has = has;
    ops->has_marker = has_marker;
    ops->probe = probe;
    ops->read_ahead = read_ahead;
    ops->count = count;
    ops->counts = counts;
    ops->size = size;
    ops->write_begin = write_begin;
    ops->clear = clear;
    ops->range_reset = range_reset;
    ops->commit = commit;
    ops->abort = abort_write;
    ops->stats = stats;
    runs_set_cursor_ops(ops);
}

enum err runs_open(const struct kv_ops *tree, struct kv *kv, struct runs **runs_out)
{
    struct run_source source = {.ops = tree, .kv = kv};
    struct run_set *set;
    bool has_garbage;
    TRY(tree->read_begin(kv, &source.read));
    enum err err = run_set_load(&source, &set, &has_garbage);
    tree->read_end(source.read);
    TRY(err);
    struct runs *runs = malloc(sizeof *runs);
    if (runs == NULL) {
        run_set_release(set);
        return ERR_NOMEM;
    }
    *runs = (struct runs){.ops = *tree,
        .tree = tree,
        .kv = kv,
        .has_garbage = has_garbage,
        .lock = PTHREAD_MUTEX_INITIALIZER};
    set_ops(&runs->ops);
    (void)publish(runs, set);
    front_of(kv)->runs = *runs_out = runs;
    return OK;
}
