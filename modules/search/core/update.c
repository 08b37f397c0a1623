#include "modules/search/core/numbers.h"
#include "modules/search/core/postings.h"
#include "modules/search/core/vector_records.h"

/* Brings an index in line with one key. */

/* ---- the tree of values ---- */

static void change_entry(struct index *index, struct bytes entry, uint64_t number, bool adds)
{
    struct search *search = index->search;
    if (index->values == NULL) index->values = open_tree_new(search, &index->state.values);
    struct bytes key = entry_key(search->scratch, entry, number);
    if (!search_ok(search)) return;
    if (adds) {
        open_tree_add(index->values, key, bytes_of("", 0));
    } else {
        open_tree_remove(index->values, key);
    }
    uint16_t code = load_u16_be(entry.at);
    if (code >= CODE_EXPIRY) index->state.expiring += adds ? 1 : UINT64_MAX;
    if (code == CODE_LONG_TEXT && !adds)
        record_remove(search, index_record(index, TABLE_LONG_TEXTS, number));
}

/* Changes the tree from one sorted list of a document's entries to another. */
static void change_entries(
    struct index *index, uint64_t number, struct bytes before, struct bytes after)
{
    struct search *search = index->search;
    struct bytes old, new;
    bool has_old = entry_next(search, &before, &old), has_new = entry_next(search, &after, &new);
    while (has_old || has_new) {
        int order = !has_old ? 1 : !has_new ? -1 : bytes_compare(old, new);
        if (order != 0) change_entry(index, order < 0 ? old : new, number, order > 0);
        if (order <= 0) has_old = entry_next(search, &before, &old);
        if (order >= 0) has_new = entry_next(search, &after, &new);
    }
}

/* ---- documents ---- */

static void remove_document(struct index *index, const struct document_record *record)
{
    struct index_state *state = &index->state;
    change_entries(index, record->number, record->entries, bytes_of("", 0));
    record_remove(index->search, index_record(index, TABLE_DOCUMENTS, record->number));
    if (record->is_left_out) return;
    if (record->length > 0 && record->number >= state->first_fresh)
        record_remove(index->search, index_record(index, TABLE_FRESH, record->number));
    vectors_remove(index, record->number);
    (void)search_expect(
        index->search, state->documents > 0 && state->total_length >= record->length);
    state->documents--;
    state->total_length -= record->length;
    numbers_give_up(index, record->number);
    index->is_changed = true;
}

/* Returns its number. */
static uint64_t add_document(struct index *index, struct bytes key, struct extract *extract)
{
    struct index_state *state = &index->state;
    struct document_record record = {.number = state->next_number++,
        .is_left_out = extract->is_left_out,
        .key = key,
        .content = extract->content_hash};
    struct bytes words = words_encode(index, extract, &record.length);
    uint32_t table = extract->has_long_text ? TABLE_LONG_TEXTS : TABLE_FRESH;
    if (words.size > 0)
        record_put(index->search, index_record(index, table, record.number), words, NULL);
    if (words.size > 0 && table == TABLE_FRESH) {
        state->fresh_bytes += words.size;
    } else if (state->first_fresh == record.number) {
        state->first_fresh++;
    }
    vectors_add(index, extract, record.number);
    record.entries = extract_entries(index, extract, record.length);
    change_entries(index, record.number, bytes_of("", 0), record.entries);
    document_record_put(index, &record);
    state->documents += !record.is_left_out;
    state->total_length += record.length;
    if (record.is_left_out) numbers_give_up(index, record.number);
    index->is_changed = true;
    return record.number;
}

static void set_entries(
    struct index *index, struct document_record *record, struct extract *extract)
{
    struct bytes entries = extract_entries(index, extract, record->length);
    if (bytes_equal(entries, record->entries)) return;
    change_entries(index, record->number, record->entries, entries);
    record->entries = entries;
    document_record_put(index, record);
}

/* Takes the entries from the record, and only the expiry from the key. False: the key is gone. */
static bool renew(struct index *index, struct document_record *record)
{
    struct search *search = index->search;
    struct extract extract = {0};
    struct value value;
    if (search->store->get_key(search->store, record->key, &value) != OK) return false;
    extract.expires_ms[EXPIRY_OF_KEY] = value.expires_ms;
    for (struct bytes rest = record->entries, entry; entry_next(search, &rest, &entry);) {
        uint16_t code = load_u16_be(entry.at);
        if (code == CODE_EXPIRY + EXPIRY_OF_FIELD &&
            search_expect(search, entry.size == EXPIRY_ENTRY_SIZE))
            extract.expires_ms[EXPIRY_OF_FIELD] = (int64_t)load_u64_be(entry.at + CODE_SIZE);
        if (code < CODE_EXPIRY && WORK_ROOM(search->scratch, &extract.entries, 1))
            extract.entries.at[extract.entries.count++] = entry;
    }
    set_entries(index, record, &extract);
    return true;
}

/* ---- failures ---- */

static struct index_failure *read_failures(struct index *index, struct work *work)
{
    struct search *search = index->search;
    size_t count = index->schema.fields.count;
    struct index_failure *all = work_take_zeroed(work, count + 1, sizeof *all);
    struct value record;
    (void)record_read(search, index_record(index, TABLE_META, META_FAILURES), &record);
    while (all != NULL && record.bytes.size > 0) {
        uint64_t field = take_varint(search, &record.bytes);
        if (!search_expect(search, field <= count)) break;
        struct index_failure *failure = &all[field == 0 ? count : field - 1];
        failure->count = take_varint(search, &record.bytes);
        failure->error = take_sized(search, &record.bytes);
        failure->key = take_sized(search, &record.bytes);
    }
    return search_ok(search) ? all : NULL;
}

struct index_failure *index_failures(struct index *index)
{
    return read_failures(index, index->search->work);
}

static void note_failure(struct index *index, struct bytes key, const struct extract *extract)
{
    struct work *work = index->search->scratch;
    size_t count = index->schema.fields.count;
    struct index_failure *all = read_failures(index, work);
    struct byte_array out = {0};
    for (size_t i = 0; all != NULL && i <= count; i++) {
        if (i == count || i == extract->bad_field->number)
            all[i] = (struct index_failure){all[i].count + 1, extract->error, key};
        if (all[i].count == 0) continue;
        append_varint(work, &out, i == count ? 0 : i + 1);
        append_varint(work, &out, all[i].count);
        append_sized(work, &out, all[i].error);
        append_sized(work, &out, all[i].key);
    }
    record_put(
        index->search, index_record(index, TABLE_META, META_FAILURES), byte_array_view(&out), NULL);
}

/* ---- a key ---- */

static void update(struct index *index, struct bytes key, bool only_expiry)
{
    struct document_record record;
    bool is_known = document_record_find(index, key, &record);
    if (is_known && only_expiry && !record.is_left_out && !index->state.is_backfilling &&
        renew(index, &record))
        return;
    struct extract extract = extract_document(index, key);
    if (!search_ok(index->search)) return;
    if (extract.bad_field != NULL && !only_expiry) note_failure(index, key, &extract);
    bool has_record =
        extract.exists && (!extract.is_left_out || extract.expires_ms[EXPIRY_OF_FIELD] != 0);
    if (is_known && has_record && record.is_left_out == extract.is_left_out &&
        record.content == extract.content_hash) {
        set_entries(index, &record, &extract);
    } else if (is_known || has_record) {
        if (is_known) remove_document(index, &record);
        uint64_t number = has_record ? add_document(index, key, &extract) : NO_NUMBER;
        document_record_renumber(index, key, is_known ? record.number : NO_NUMBER, number);
    }
}

void index_update(struct index *index, struct bytes key, bool only_expiry)
{
    /* the open tree points into the values that were read, so only the scratch memory is released */
    struct work_mark mark = work_mark(index->search->scratch);
    if (search_ok(index->search)) update(index, key, only_expiry);
    work_release(index->search->scratch, mark);
}
