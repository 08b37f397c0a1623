#include "modules/search/core/index.h"

/* A backfill visits the stored keys of each prefix in order. Writes update the index meanwhile as always, so it only has
 * to meet the keys that were written before it began. The walk cannot meet those that are still uncommitted then, so
 * they are indexed at its start. */

enum { BATCH_KEYS = 32 };

struct backfill {
    uint64_t visited;
    uint64_t prefix; /* its position in the schema */
    struct bytes after; /* empty: the prefix is not begun */
};

struct batch {
    struct index *index;
    const struct bytes *prefix; /* NULL: any of the index's */
    struct name_list keys;
    bool is_past_prefix;
};

static struct backfill backfill_of(struct index *index)
{
    struct search *search = index->search;
    struct backfill backfill = {
        .after = record_must_get(search, index_record(index, TABLE_META, META_BACKFILL))};
    backfill.visited = take_varint(search, &backfill.after);
    backfill.prefix = take_varint(search, &backfill.after);
    (void)search_expect(search, backfill.after.size <= KEY_SIZE_MAX);
    return backfill;
}

static void put_backfill(struct index *index, const struct backfill *backfill)
{
    struct work *work = index->search->work;
    struct byte_array out = {0};
    append_varint(work, &out, backfill->visited);
    append_varint(work, &out, backfill->prefix);
    append_bytes(work, &out, backfill->after);
    record_put(
        index->search, index_record(index, TABLE_META, META_BACKFILL), byte_array_view(&out), NULL);
}

static bool add_key(void *ctx, struct bytes key, uint8_t flags)
{
    struct batch *batch = ctx;
    const struct schema *schema = &batch->index->schema;
    struct work *work = batch->index->search->work;
    batch->is_past_prefix = batch->prefix != NULL && !bytes_have_prefix(key, *batch->prefix);
    if (batch->is_past_prefix) return false;
    size_t first = schema_first_prefix(schema, key);
    bool is_wanted = value_type(flags) == schema->type && first < schema->prefixes.count &&
        (batch->prefix == NULL || batch->prefix == &schema->prefixes.at[first]);
    if (is_wanted && WORK_ROOM(work, &batch->keys, 1))
        batch->keys.at[batch->keys.count++] = work_copy(work, key);
    return work_spend(work, 2) && (batch->prefix == NULL || batch->keys.count < BATCH_KEYS);
}

/* Indexes the next keys, until the search has taken so many steps. Returns the key to go on behind, with at == NULL if
 * no key with the prefix is left. */
static struct bytes run_batch(struct batch *batch, struct bytes after, uint64_t until)
{
    struct search *search = batch->index->search;
    uint8_t room[EFFECT_KEY_MAX];
    struct bytes last = {0};
    enum err err = search_spend(search, STEPS_TO_OPEN)
        ? search->store->walk_keys(search->store, after, add_key, batch, room, &last)
        : OK;
    if (err != OK) (void)search_fail(search, err);
    for (size_t i = 0; i < batch->keys.count; i++) {
        index_update(batch->index, batch->keys.at[i], false);
        struct bytes key = batch->keys.at[i];
        /* uncommitted keys follow the stored ones in any order, and their writes have indexed them */
        if (search_steps(search) < until || key.size == 0 || bytes_compare(key, after) <= 0)
            continue;
        batch->keys.count = i + 1;
        return key;
    }
    bool has_ended = last.at == NULL || batch->is_past_prefix ||
        (batch->prefix != NULL && !bytes_have_prefix(last, *batch->prefix));
    return has_ended ? (struct bytes){0} : work_copy(search->work, last);
}

void index_begin_backfill(struct index *index)
{
    uint8_t behind_all[KEY_SIZE_MAX + 1];
    memset(behind_all, UINT8_MAX, sizeof behind_all);
    (void)run_batch(
        &(struct batch){.index = index}, bytes_of(behind_all, sizeof behind_all), UINT64_MAX);
    put_backfill(index, &(struct backfill){0});
    index->state.is_backfilling = index->is_changed = true;
}

void index_backfill(struct index *index, uint64_t steps)
{
    struct search *search = index->search;
    const struct arguments *prefixes = &index->schema.prefixes;
    struct backfill backfill = backfill_of(index);
    uint64_t until = search_steps(search) + steps;
    while (backfill.prefix < prefixes->count && search_ok(search) && search_steps(search) < until) {
        struct batch batch = {.index = index, .prefix = &prefixes->at[backfill.prefix]};
        struct bytes after = backfill.after;
        backfill.after = (struct bytes){0};
        if (after.size == 0 && batch.prefix->size <= KEY_SIZE_MAX) {
            after = *batch.prefix;
            index_update(index, after, false); /* a walk begins behind its key */
        }
        if (batch.prefix->size <= KEY_SIZE_MAX) backfill.after = run_batch(&batch, after, until);
        backfill.visited += batch.keys.count;
        backfill.prefix += backfill.after.at == NULL;
    }
    if (backfill.prefix < prefixes->count) {
        put_backfill(index, &backfill);
        return;
    }
    record_remove(search, index_record(index, TABLE_META, META_BACKFILL));
    index->state.is_backfilling = false;
    index->is_changed = true;
}

uint64_t index_backfilled(struct index *index)
{
    return index->state.is_backfilling ? backfill_of(index).visited : 0;
}
