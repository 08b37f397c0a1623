#include "modules/search/core/segments.h"

#include "modules/search/core/numbers.h"
#include "types/collection/sortable.h"

enum { CHUNK_BYTES = 3800 }; /* with a few more, a chunk fills one page of LMDB */

struct segments segments_load(struct index *index)
{
    struct search *search = index->search;
    struct segments segments = {.last_table = TABLE_SEGMENTS};
    struct value record;
    if (!record_read(search, index_record(index, TABLE_META, META_SEGMENTS), &record))
        return segments;
    struct bytes rest = work_copy(search->work, record.bytes);
    segments.last_table = (uint32_t)take_varint(search, &rest);
    while (rest.size > 0 && WORK_ROOM(search->work, &segments, 1)) {
        struct segment *segment = &segments.at[segments.count++];
        uint64_t state = take_varint(search, &rest);
        segment->state = state < SEGMENT_DEAD ? (enum segment_state)state : SEGMENT_DEAD;
        segment->first = take_varint(search, &rest);
        segment->end = take_varint(search, &rest);
        segment->documents = take_varint(search, &rest);
        segment->bytes = take_varint(search, &rest);
        segment->postings = take_varint(search, &rest);
        segment->tree = (struct tree_header){
            .index = index->number, .table = (uint32_t)take_varint(search, &rest)};
        tree_header_take(search, &rest, &segment->tree);
        segment->next_key = take_sized(search, &rest);
        (void)search_expect(search,
            segment->first < segment->end && segment->end <= index->state.first_fresh &&
                segment->tree.table > TABLE_SEGMENTS);
    }
    if (!search_ok(search)) segments.count = 0;
    return segments;
}

void segments_save(struct index *index, const struct segments *segments)
{
    struct work *work = index->search->work;
    struct byte_array out = {0};
    append_varint(work, &out, segments->last_table);
    for (size_t i = 0; i < segments->count; i++) {
        const struct segment *segment = &segments->at[i];
        const uint64_t numbers[] = {segment->state, segment->first, segment->end,
            segment->documents, segment->bytes, segment->postings, segment->tree.table};
        for (size_t k = 0; k < sizeof numbers / sizeof *numbers; k++)
            append_varint(work, &out, numbers[k]);
        tree_header_put(work, &out, &segment->tree);
        append_sized(work, &out, segment->next_key);
    }
    record_put(
        index->search, index_record(index, TABLE_META, META_SEGMENTS), byte_array_view(&out), NULL);
}

bool chunk_key_split(
    struct search *search, struct bytes key, struct bytes *term_out, uint64_t *first_out)
{
    const uint8_t *end = key.size > 0 ? memchr(key.at, 0, key.size) : NULL;
    if (end == NULL || end == key.at) return search_fail(search, ERR_CORRUPT);
    *term_out = bytes_take(&key, (size_t)(end - key.at));
    key = bytes_skip(key, 1);
    return sortable_take(&key, first_out) || search_fail(search, ERR_CORRUPT);
}

/* ---- writing ---- */

bool segment_writer_begin(
    struct index *index, struct segment *segment, struct segment_writer *writer_out)
{
    *writer_out = (struct segment_writer){
        .index = index, .segment = segment, .tree = open_tree_new(index->search, &segment->tree)};
    if (segment->documents != segment->end - segment->first) {
        writer_out->in_use = work_take_zeroed(index->search->work,
            (segment->end - 1) / WINDOW - segment->first / WINDOW + 1, sizeof(struct bitmap *));
    }
    return search_ok(index->search);
}

static bool is_in_use(struct segment_writer *writer, uint64_t number)
{
    if (writer->in_use == NULL) return true;
    struct bitmap **bitmap = &writer->in_use[number / WINDOW - writer->segment->first / WINDOW];
    if (*bitmap == NULL) {
        *bitmap = work_take(writer->index->search->work, sizeof **bitmap);
        if (*bitmap == NULL) return false;
        numbers_in_use(writer->index, number / WINDOW, *bitmap);
    }
    return bitmap_has(*bitmap, number % WINDOW);
}

static void write_chunk(struct segment_writer *writer)
{
    struct byte_array *key = &writer->key;
    if (writer->chunk.bytes.count == 0 ||
        !WORK_ROOM(writer->index->search->work, key, 1 + SORTABLE_MAX))
        return;
    key->at[key->count] = 0;
    size_t size = key->count + 1 + sortable_put(key->at + key->count + 1, writer->chunk.first);
    open_tree_add(writer->tree, bytes_of(key->at, size), byte_array_view(&writer->chunk.bytes));
    writer->segment->bytes += size + writer->chunk.bytes.count;
    writer->chunk.bytes.count = 0;
}

void segment_writer_add(
    struct segment_writer *writer, struct bytes term, uint64_t first, struct bytes postings)
{
    enum { BYTES_PER_STEP = 24 };
    struct search *search = writer->index->search;
    struct segment *segment = writer->segment;
    if (!search_spend(search, 1 + postings.size / BYTES_PER_STEP)) return;
    if (!bytes_equal(term, byte_array_view(&writer->key))) {
        write_chunk(writer);
        writer->key.count = 0;
        append_bytes(search->work, &writer->key, term);
    }
    /* A posting behind a copied one keeps its bytes, so such a run is copied at once. */
    struct postings *chunk = &writer->chunk;
    struct bytes run = {0};
    for (struct posting posting = {.number = first}; postings.size > 0;) {
        if (!posting_next(&postings, &posting) || posting.number < segment->first ||
            posting.number >= segment->end) {
            (void)search_fail(search, ERR_CORRUPT);
            return;
        }
        bool is_kept = is_in_use(writer, posting.number);
        bool fits = chunk->bytes.count + run.size + posting.body.size <= CHUNK_BYTES;
        segment->postings += is_kept;
        if (is_kept && fits && run.at != NULL) {
            run.size = (size_t)(postings.at - run.at);
            chunk->last = posting.number;
            continue;
        }
        append_bytes(search->work, &chunk->bytes, run);
        run = bytes_of(is_kept ? postings.at : NULL, 0);
        if (is_kept && !fits) write_chunk(writer);
        if (is_kept) postings_copy(search->work, chunk, &posting);
    }
    append_bytes(search->work, &chunk->bytes, run);
}

void segment_writer_end(struct segment_writer *writer)
{
    write_chunk(writer);
    open_tree_save(writer->tree, &writer->segment->tree);
}
