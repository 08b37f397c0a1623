#include "modules/search/core/numbers.h"
#include "modules/search/core/segments.h"
#include "modules/search/core/vector_records.h"

/* Compares an index with its documents, without using the code that updates it. Each document is compared with its
 * records. Trees and segments are not in the order of documents, so they are compared by sums of hashes, which cannot
 * name a key. A document of which something has expired is not judged, since its removal may or may not have come. */

struct check {
    struct index *index;
    struct search *search;
    void (*found)(void *ctx, struct bytes key, const char *problem);
    void *ctx;
    struct stemmer *stemmer;
    struct number_set *judged;
    uint64_t documents, total_length, expiring;
    uint64_t entry_sum, posting_sum; /* what the documents have, less what the trees have */
};

static void expect(struct check *check, bool holds, struct bytes key, const char *problem)
{
    if (!holds && search_ok(check->search)) check->found(check->ctx, key, problem);
}

static uint64_t posting_hash(
    struct bytes term, uint64_t number, uint32_t length, struct occurrence at)
{
    const uint64_t facts[] = {number, length, at.field, at.position};
    return hash64(hash64(0, bytes_of(facts, sizeof facts)), term);
}

static bool has_expired(const struct check *check, int64_t expires_ms)
{
    return expires_ms != 0 && expires_ms <= check->search->store->now_ms;
}

/* ---- documents ---- */

static void check_words(
    struct check *check, const struct document_record *record, struct bytes words, bool is_long)
{
    struct index *index = check->index;
    struct value fresh;
    (void)record_read(check->search,
        index_record(index, is_long ? TABLE_LONG_TEXTS : TABLE_FRESH, record->number), &fresh);
    bool is_fresh = is_long || record->number >= index->state.first_fresh;
    expect(check, bytes_equal(fresh.bytes, is_fresh ? words : bytes_of("", 0)), record->key,
        "the index has other words");
    for (struct word_reader reader = word_reader_of(check->search, words);
        !is_fresh && word_reader_next(&reader);) {
        struct occurrence at = {reader.field, reader.position};
        check->posting_sum += posting_hash(reader.word, record->number, reader.length, at);
        if ((index->schema.stemmed >> reader.field & 1) == 0) continue;
        struct bytes stem =
            stem_term(check->search, check->search->scratch, check->stemmer, reader.word);
        if (stem.size > 0)
            check->posting_sum += posting_hash(stem, record->number, reader.length, at);
    }
}

static void check_vectors(struct check *check, const struct document_record *record,
    const struct extract *extract, const struct field *field)
{
    struct work *work = check->search->scratch;
    size_t size = code_size(&field->vector);
    struct byte_array vectors = {0}, codes = {0}, stored_codes = {0};
    struct value stored;
    for (size_t i = 0; i < extract->contents.count; i++) {
        if (extract->contents.at[i].field != field) continue;
        append_bytes(work, &vectors, extract->contents.at[i].bytes);
        if (!field->vector.has_codes || !WORK_ROOM(work, &codes, size)) continue;
        code_encode(work, &field->vector, check->index->seed, extract->contents.at[i].bytes.at,
            codes.at + codes.count);
        codes.count += size;
    }
    for (struct bytes block = block_get(check->index, field, record->number).bytes;
        block.size > 0;) {
        struct bytes entry = bytes_take(&block, 1 + size);
        if (entry.at[0] == record->number % block_numbers(field))
            append_bytes(work, &stored_codes, bytes_skip(entry, 1));
    }
    (void)record_read(check->search,
        index_record(check->index, TABLE_VECTORS + field->number, record->number), &stored);
    expect(check,
        bytes_equal(stored.bytes, byte_array_view(&vectors)) &&
            bytes_equal(byte_array_view(&stored_codes), byte_array_view(&codes)),
        record->key, "the index has another vector");
}

static void check_document(struct check *check, uint64_t number)
{
    struct index *index = check->index;
    struct document_record record, by_key;
    uint64_t entry_sum = 0;
    uint32_t length;
    if (!document_record_get(index, number, &record)) return;
    check->documents++;
    check->total_length += record.length;
    expect(check, document_record_find(index, record.key, &by_key) && by_key.number == number,
        record.key, "the index does not find it by its key");
    for (struct bytes rest = record.entries, entry; entry_next(check->search, &rest, &entry);) {
        entry_sum += hash64(number, entry);
        if (load_u16_be(entry.at) >= CODE_EXPIRY && entry.size == EXPIRY_ENTRY_SIZE &&
            has_expired(check, (int64_t)load_u64_be(entry.at + CODE_SIZE)))
            return;
    }
    if (index->state.is_backfilling || index->may_lack_keys)
        return; /* it may lack the fields of an FT.ALTER */
    struct extract extract = extract_document(index, record.key);
    expect(check, extract.exists && !extract.is_left_out, record.key,
        "the index has it, but it is no such document");
    if (!extract.exists || extract.is_left_out) return;
    number_set_add(check->judged, number);
    check->entry_sum += entry_sum;
    check_words(check, &record, words_encode(index, &extract, &length), extract.has_long_text);
    expect(check,
        length == record.length && extract.content_hash == record.content &&
            bytes_equal(extract_entries(index, &extract, length), record.entries),
        record.key, "the index has other values");
    for (size_t i = 0; i < index->schema.fields.count; i++) {
        if (index->schema.fields.at[i].type == FIELD_VECTOR)
            check_vectors(check, &record, &extract, &index->schema.fields.at[i]);
    }
}

/* ---- keys ---- */

struct covered_keys {
    struct index *index;
    struct name_list keys;
};

static bool add_key(void *ctx, struct bytes key, uint8_t flags)
{
    struct covered_keys *list = ctx;
    const struct schema *schema = &list->index->schema;
    struct work *work = list->index->search->scratch;
    if (value_type(flags) == schema->type &&
        schema_first_prefix(schema, key) < schema->prefixes.count &&
        WORK_ROOM(work, &list->keys, 1))
        list->keys.at[list->keys.count++] = work_copy(work, key);
    return true;
}

static void check_key(struct check *check, struct bytes key)
{
    struct scratch_mark mark = scratch_mark(check->search);
    struct document_record record;
    if (!document_record_find(check->index, key, &record) || record.is_left_out) {
        struct extract extract = extract_document(check->index, key);
        expect(check,
            !extract.exists || extract.is_left_out ||
                has_expired(check, extract.expires_ms[EXPIRY_OF_FIELD]),
            key, "the index lacks it");
    }
    scratch_release(check->search, mark);
}

static void check_keys(struct check *check)
{
    struct search *search = check->search;
    uint8_t rooms[2][EFFECT_KEY_MAX];
    struct bytes after = {0};
    for (int i = 0; search_ok(search) && (i == 0 || after.at != NULL); i = i % 2 + 1) {
        struct scratch_mark mark = scratch_mark(search);
        struct covered_keys list = {.index = check->index};
        enum err err =
            search->store->walk_keys(search->store, after, add_key, &list, rooms[i % 2], &after);
        if (err != OK) (void)search_fail(search, err);
        for (size_t k = 0; k < list.keys.count; k++)
            check_key(check, list.keys.at[k]);
        scratch_release(search, mark);
    }
}

/* ---- trees ---- */

static bool subtract_entry(void *ctx, const struct tree_entry *stored)
{
    struct check *check = ctx;
    struct bytes entry;
    uint64_t number;
    if (!entry_split(check->search, stored->key, &entry, &number)) return false;
    check->expiring += load_u16_be(entry.at) >= CODE_EXPIRY;
    if (number_set_has(check->judged, number)) {
        check->entry_sum -= hash64(number, entry);
        return true;
    }
    struct value record;
    expect(check,
        record_read(check->search, index_record(check->index, TABLE_DOCUMENTS, number), &record),
        bytes_of("", 0), "the index has a value of a document that is gone");
    return true;
}

struct segment_check {
    struct check *check;
    const struct segment *segment;
};

static bool subtract_postings(void *ctx, const struct tree_entry *stored)
{
    const struct segment_check *of = ctx;
    struct check *check = of->check;
    struct posting posting;
    struct bytes term, rest = stored->value;
    if (!chunk_key_split(check->search, stored->key, &term, &posting.number)) return false;
    if (stored->value_record != 0) {
        rest = record_must_get(check->search,
            index_record(check->index, of->segment->tree.table, stored->value_record));
    }
    while (posting_next(&rest, &posting)) {
        if (!number_set_has(check->judged, posting.number)) continue;
        for (struct occurrence at = {0}; occurrence_next(&posting.positions, &at);)
            check->posting_sum -= posting_hash(term, posting.number, posting.length, at);
    }
    return search_expect(check->search, rest.size == 0);
}

static void check_trees(struct check *check)
{
    const struct bytes none = bytes_of("", 0);
    const struct key_range all = {.first = none};
    const struct index_state *state = &check->index->state;
    struct segments segments = segments_load(check->index);
    tree_scan(check->search, &state->values, all, false, subtract_entry, check);
    for (size_t i = 0; i < segments.count; i++) {
        if (segments.at[i].state == SEGMENT_LIVE) {
            tree_scan(check->search, &segments.at[i].tree, all, false, subtract_postings,
                &(struct segment_check){check, &segments.at[i]});
        }
    }
    expect(check, check->entry_sum == 0, none,
        "its tags, numbers or places differ from those of the documents");
    expect(check, check->posting_sum == 0, none, "its words differ from those of the documents");
    expect(check,
        check->documents == state->documents && check->total_length == state->total_length &&
            check->expiring == state->expiring,
        none, "its counts are wrong");
}

void index_check(
    struct index *index, void (*found)(void *ctx, struct bytes key, const char *problem), void *ctx)
{
    struct search *search = index->search;
    struct check check = {.index = index,
        .search = search,
        .found = found,
        .ctx = ctx,
        .judged = number_set_new(index)};
    struct bitmap in_use;
    if (check.judged == NULL || index_is_outdated(index)) return;
    check.stemmer = stemmer_open(search, index->schema.language);
    for (uint64_t window = 0; (window = numbers_next_window(index, window)) != NO_WINDOW;
        window++) {
        numbers_in_use(index, window, &in_use);
        BITMAP_EACH(&in_use, offset)
        {
            struct scratch_mark mark = scratch_mark(search);
            check_document(&check, window * WINDOW + offset);
            scratch_release(search, mark);
        }
    }
    stemmer_close(check.stemmer);
    number_set_finish(check.judged);
    check_trees(&check);
    if (!index->state.is_backfilling && !index->may_lack_keys) check_keys(&check);
}
