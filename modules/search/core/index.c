#include "modules/search/core/index.h"

#include "modules/search/core/extract.h"

/* The two records that every operation on an index reads: its schema and its state. */

static void put_schema(struct index *index)
{
    struct work *work = index->search->work;
    struct byte_array out = {0};
    append_varint(work, &out, index->seed);
    append_varint(work, &out, index->words_version);
    append_varint(work, &out, index->may_lack_keys);
    for (size_t i = 0; i < index->schema.arguments.count; i++)
        append_sized(work, &out, index->schema.arguments.at[i]);
    record_put(
        index->search, index_record(index, TABLE_META, META_SCHEMA), byte_array_view(&out), NULL);
}

static void get_schema(struct index *index)
{
    enum { USUAL_ARGUMENTS = 64 };
    struct search *search = index->search;
    struct bytes rest = record_must_get(search, index_record(index, TABLE_META, META_SCHEMA));
    struct name_list arguments = {0};
    index->seed = take_varint(search, &rest);
    index->words_version = take_varint(search, &rest);
    index->may_lack_keys = take_varint(search, &rest) != 0;
    if (!WORK_ROOM(search->work, &arguments, USUAL_ARGUMENTS)) return;
    while (rest.size > 0 && WORK_ROOM(search->work, &arguments, 1))
        arguments.at[arguments.count++] = take_sized(search, &rest);
    (void)schema_parse((struct arguments){search, arguments.at, arguments.count}, &index->schema);
}

static void get_state(struct index *index)
{
    struct search *search = index->search;
    struct index_state *state = &index->state;
    struct bytes rest = record_must_get(search, index_record(index, TABLE_META, META_STATE));
    state->next_number = take_varint(search, &rest);
    state->first_fresh = take_varint(search, &rest);
    state->fresh_bytes = take_varint(search, &rest);
    state->documents = take_varint(search, &rest);
    state->total_length = take_varint(search, &rest);
    state->expiring = take_varint(search, &rest);
    state->is_backfilling = take_varint(search, &rest) != 0;
    tree_header_take(search, &rest, &state->values);
    (void)search_expect(search,
        state->next_number >> 8 * NUMBER_SIZE == 0 && state->first_fresh <= state->next_number &&
            state->documents <= state->next_number);
}

void index_save(struct index *index)
{
    struct work *work = index->search->work;
    const struct index_state *state = &index->state;
    struct byte_array out = {0};
    if (index->values != NULL) open_tree_save(index->values, &index->state.values);
    if (index->is_changed || index->values != NULL) {
        const uint64_t numbers[] = {state->next_number, state->first_fresh, state->fresh_bytes,
            state->documents, state->total_length, state->expiring, state->is_backfilling};
        for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
            append_varint(work, &out, numbers[i]);
        tree_header_put(work, &out, &state->values);
        record_put(index->search, index_record(index, TABLE_META, META_STATE),
            byte_array_view(&out), NULL);
    }
    index->values = NULL;
    index->is_changed = false;
}

static struct index *index_new(struct search *search, uint32_t number)
{
    struct index *index = work_take(search->work, sizeof *index);
    if (index == NULL) return NULL;
    *index = (struct index){.search = search,
        .number = number,
        .state.values = {.index = number, .table = TABLE_VALUES, .is_counted = true}};
    return index;
}

struct index *index_open(struct search *search, const struct catalog_entry *entry)
{
    struct index *index = index_new(search, entry->number);
    if (index != NULL) get_schema(index);
    if (index != NULL) get_state(index);
    return search_ok(search) ? index : NULL;
}

/* Stores a new index under the next number, which the entry gets. */
static struct index *begin_index(struct search *search, struct catalog *catalog,
    struct catalog_entry *entry, const struct schema *schema, uint64_t seed, bool skips_existing)
{
    struct index *index = index_new(search, ++catalog->last_number);
    if (index == NULL) return NULL;
    entry->number = index->number;
    index->schema = *schema;
    index->seed = seed;
    index->words_version = words_version();
    index->may_lack_keys = skips_existing;
    index->is_changed = true;
    extract_check_schema(index);
    put_schema(index);
    if (!skips_existing) index_begin_backfill(index);
    index_save(index);
    return search_ok(search) ? index : NULL;
}

struct index *index_create(struct search *search, struct catalog *catalog, struct bytes name,
    const struct schema *schema, uint64_t seed)
{
    struct catalog_entry entry = {.type = schema->type, .name = name};
    /* a cursor must not mistake this index for one from before the catalog was deleted */
    if (catalog->last_number == 0) catalog->last_number = (uint32_t)(seed % (UINT32_MAX / 4));
    if (!WORK_ROOM(search->work, &entry.prefixes, schema->prefixes.count) ||
        !WORK_ROOM(search->work, &catalog->indexes, 1))
        return NULL;
    for (size_t i = 0; i < schema->prefixes.count; i++)
        entry.prefixes.at[entry.prefixes.count++] = schema->prefixes.at[i];
    struct index *index =
        begin_index(search, catalog, &entry, schema, seed, schema->skips_existing);
    catalog->indexes.at[catalog->indexes.count++] = entry;
    return index;
}

void index_alter(struct index *index, struct arguments fields, bool skips_existing)
{
    struct search *search = index->search;
    struct arguments old = index->schema.arguments;
    size_t count = index->schema.fields.count;
    struct bytes *all = work_take(search->work, (old.count + fields.count) * sizeof *all);
    if (all == NULL) return;
    memcpy(all, old.at, old.count * sizeof *all);
    memcpy(all + old.count, fields.at, fields.count * sizeof *all);
    struct field last = index->schema.fields.at[count - 1];
    if (!schema_parse((struct arguments){search, all, old.count + fields.count}, &index->schema))
        return;
    /* the first new name might have been taken for an option of the last old field */
    if (index->schema.fields.count == count ||
        index->schema.fields.at[count].path.at != fields.at[0].at ||
        index->schema.fields.at[count - 1].flags != last.flags) {
        (void)search_refuse(search, "Invalid field name `%.*s`", SHOWN(fields.at[0]));
        return;
    }
    extract_check_schema(index);
    index->may_lack_keys |= skips_existing;
    put_schema(index);
    if (!skips_existing) index_begin_backfill(index);
    index_save(index);
}

void index_rebuild(struct search *search, struct catalog *catalog, struct catalog_entry *entry)
{
    struct index *old = index_new(search, entry->number);
    uint32_t *dropped = WORK_ADD(search->work, &catalog->dropped);
    if (old == NULL || dropped == NULL) return;
    *dropped = entry->number;
    get_schema(old);
    if (search_ok(search))
        (void)begin_index(search, catalog, entry, &old->schema, old->seed, false);
}

bool index_is_outdated(const struct index *index)
{
    bool has_words = false;
    for (size_t i = 0; i < index->schema.fields.count; i++)
        has_words |= index->schema.fields.at[i].type <= FIELD_TAG;
    return has_words && index->words_version != words_version();
}
