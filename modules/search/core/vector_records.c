#include "modules/search/core/vector_records.h"

#include <math.h>

#include "base/prefetch.h"
#include "storage/patch.h"

enum { BYTES_PER_STEP = 512 };

uint32_t block_numbers(const struct field *field)
{
    enum {
        BLOCK_BYTES = PATCH_PAGE_MAX - 128
    }; /* so the WAL gets only the new code, and LMDB one page */
    uint32_t count = 64;
    while (count > 1 && count * (1 + code_size(&field->vector)) > BLOCK_BYTES)
        count /= 2;
    return count;
}

static struct record_key block_key(
    const struct index *index, const struct field *field, uint64_t number)
{
    return index_record(index, TABLE_CODES + field->number, number / block_numbers(field));
}

struct value block_get(struct index *index, const struct field *field, uint64_t number)
{
    struct value block;
    (void)record_read(index->search, block_key(index, field, number), &block);
    if (!search_expect(index->search, block.bytes.size % (1 + code_size(&field->vector)) == 0))
        block.bytes.size = 0;
    return block;
}

static void add_codes(
    struct index *index, const struct field *field, uint64_t number, struct bytes vectors)
{
    struct work *work = index->search->scratch;
    size_t size = code_size(&field->vector), stored_size = vector_stored_size(&field->vector);
    struct value old = block_get(index, field, number);
    struct byte_array block = {0};
    if (!WORK_ROOM(work, &block, old.bytes.size + vectors.size / stored_size * (1 + size))) return;
    append_bytes(work, &block, old.bytes);
    for (; vectors.size > 0; vectors = bytes_skip(vectors, stored_size), block.count += 1 + size) {
        block.at[block.count] = (uint8_t)(number % block_numbers(field));
        code_encode(work, &field->vector, index->seed, vectors.at, block.at + block.count + 1);
    }
    record_put(index->search, block_key(index, field, number), byte_array_view(&block), &old);
}

void vectors_add(struct index *index, const struct extract *extract, uint64_t number)
{
    const struct field_content *end = extract->contents.at + extract->contents.count;
    for (const struct field_content *content = extract->contents.at; content < end; content++) {
        const struct field *field = content->field;
        struct byte_array all = {0};
        if (field->type != FIELD_VECTOR) continue;
        for (; content + 1 < end && content[1].field == field; content++)
            append_bytes(index->search->scratch, &all, content->bytes);
        if (all.count > 0) append_bytes(index->search->scratch, &all, content->bytes);
        struct bytes vectors = all.count > 0 ? byte_array_view(&all) : content->bytes;
        record_put(index->search, index_record(index, TABLE_VECTORS + field->number, number),
            vectors, NULL);
        if (field->vector.has_codes) add_codes(index, field, number, vectors);
    }
}

static void remove_codes(struct index *index, const struct field *field, uint64_t number)
{
    struct value old = block_get(index, field, number);
    struct byte_array block = {0};
    for (struct bytes rest = old.bytes; rest.size > 0;) {
        struct bytes entry = bytes_take(&rest, 1 + code_size(&field->vector));
        if (entry.at[0] != number % block_numbers(field))
            append_bytes(index->search->scratch, &block, entry);
    }
    if (block.count == old.bytes.size) return;
    if (block.count > 0) {
        record_put(index->search, block_key(index, field, number), byte_array_view(&block), &old);
    } else {
        record_remove(index->search, block_key(index, field, number));
    }
}

void vectors_remove(struct index *index, uint64_t number)
{
    for (size_t i = 0; i < index->schema.fields.count; i++) {
        const struct field *field = &index->schema.fields.at[i];
        if (field->type != FIELD_VECTOR) continue;
        record_remove(index->search, index_record(index, TABLE_VECTORS + field->number, number));
        if (field->vector.has_codes) remove_codes(index, field, number);
    }
}

/* Returns no bytes if the document has no vector. */
static struct bytes read_vectors(struct index *index, const struct field *field, uint64_t number)
{
    struct search *search = index->search;
    struct value record;
    bool found =
        record_read(search, index_record(index, TABLE_VECTORS + field->number, number), &record) &&
        search_expect(search,
            record.bytes.size > 0 && record.bytes.size % vector_stored_size(&field->vector) == 0) &&
        search_spend(search, record.bytes.size / BYTES_PER_STEP);
    return found ? record.bytes : bytes_of("", 0);
}

static double least_distance(const struct vector_query *query, struct bytes vectors)
{
    const struct vector_type *type = &query->field->vector;
    double least = NAN;
    for (size_t at = 0, size = vector_stored_size(type); at < vectors.size; at += size) {
        double distance = vector_distance(type, query->vector, vectors.at + at);
        if (at == 0 || distance < least) least = distance;
    }
    return least;
}

void vectors_distances(struct index *index, const struct vector_query *query,
    const uint64_t *numbers, size_t count, double *distances_out)
{
    enum { PREFETCHED_MAX = 4096 }; /* the processor's own prefetcher follows longer ones */
    struct scratch_mark mark = scratch_mark(index->search);
    struct bytes before = {0};
    records_prefetch(index->search, index_record(index, TABLE_VECTORS + query->field->number, 0),
        numbers, count);
    /* each vector comes from memory while the one before is compared, and the next is looked up */
    for (size_t i = 0; i <= count; i++) {
        struct bytes vectors =
            i < count ? read_vectors(index, query->field, numbers[i]) : (struct bytes){0};
        if (vectors.size > 0) {
            prefetch_bytes(
                vectors.at, vectors.size < PREFETCHED_MAX ? vectors.size : PREFETCHED_MAX);
        }
        if (i > 0) distances_out[i - 1] = least_distance(query, before);
        before = vectors;
    }
    scratch_release(index->search, mark);
}

bool vectors_distance(
    struct index *index, const struct vector_query *query, uint64_t number, double *distance_out)
{
    vectors_distances(index, query, &number, 1, distance_out);
    return !isnan(*distance_out);
}
