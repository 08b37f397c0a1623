#include "modules/search/core/entries.h"

struct bytes entry_begin(struct work *work, uint16_t code, struct bytes value, bool terminates)
{
    uint8_t *at = work_take(work, CODE_SIZE + value.size + 1);
    if (at == NULL) return bytes_of("\0", CODE_SIZE);
    store_u16_be(at, code);
    *(uint8_t *)bytes_put(at + CODE_SIZE, value) = 0;
    return bytes_of(at, CODE_SIZE + value.size + terminates);
}

struct bytes entry_of_number(struct work *work, uint16_t code, uint64_t number)
{
    uint8_t value[sizeof number];
    store_u64_be(value, number);
    return entry_begin(work, code, bytes_of(value, sizeof value), false);
}

struct bytes entry_key(struct work *work, struct bytes entry, uint64_t number)
{
    uint8_t *at = work_take(work, entry.size + sizeof number);
    if (at == NULL) return entry;
    store_u64_be(bytes_put(at, entry), number << 8 * (sizeof number - NUMBER_SIZE));
    return bytes_of(at, entry.size + NUMBER_SIZE);
}

bool entry_split(
    struct search *search, struct bytes key, struct bytes *entry_out, uint64_t *number_out)
{
    if (key.size < CODE_SIZE + NUMBER_SIZE) return search_fail(search, ERR_CORRUPT);
    *entry_out = bytes_of(key.at, key.size - NUMBER_SIZE);
    *number_out =
        load_u64_be(key.at + key.size - sizeof(uint64_t)) & ((UINT64_C(1) << 8 * NUMBER_SIZE) - 1);
    return true;
}

bool entry_next(struct search *search, struct bytes *entries, struct bytes *entry_out)
{
    if (entries->size == 0) return false;
    *entry_out = take_sized(search, entries);
    return entry_out->size >= CODE_SIZE || search_fail(search, ERR_CORRUPT);
}

/* ---- the records of documents ---- */

bool document_record_get(struct index *index, uint64_t number, struct document_record *record_out)
{
    struct search *search = index->search;
    struct bytes rest = record_must_get(search, index_record(index, TABLE_DOCUMENTS, number));
    *record_out = (struct document_record){.number = number, .key = take_sized(search, &rest)};
    uint64_t length = take_varint(search, &rest);
    if (!search_expect(
            search, rest.size >= sizeof(uint64_t) && record_out->key.size <= KEY_SIZE_MAX))
        return false;
    record_out->is_left_out = length % 2 != 0;
    record_out->length = (uint32_t)(length / 2);
    record_out->content = load_u64(rest.at);
    record_out->entries = bytes_skip(rest, sizeof(uint64_t));
    return true;
}

uint32_t document_records_prefetch(
    struct index *index, uint64_t window, const struct bitmap *documents, uint32_t offset)
{
    enum { TOGETHER = 32 };
    uint64_t numbers[TOGETHER];
    size_t count = 0;
    for (; count < TOGETHER && (offset = bitmap_next(documents, offset)) < WINDOW; offset++)
        numbers[count++] = window * WINDOW + offset;
    records_prefetch(index->search, index_record(index, TABLE_DOCUMENTS, 0), numbers, count);
    return offset;
}

void document_record_put(struct index *index, const struct document_record *record)
{
    struct work *work = index->search->scratch;
    struct byte_array out = {0};
    append_sized(work, &out, record->key);
    append_varint(work, &out, 2 * (uint64_t)record->length + record->is_left_out);
    append_bytes(work, &out, bytes_of(&record->content, sizeof record->content));
    append_bytes(work, &out, record->entries);
    record_put(index->search, index_record(index, TABLE_DOCUMENTS, record->number),
        byte_array_view(&out), NULL);
}

/* The record lists the numbers of all keys with one hash, so nearly always one. */
static struct record_key numbers_of(const struct index *index, struct bytes key)
{
    return index_record(index, TABLE_KEYS, hash64(index->seed, key));
}

bool document_record_find(struct index *index, struct bytes key, struct document_record *record_out)
{
    struct value numbers;
    (void)record_read(index->search, numbers_of(index, key), &numbers);
    while (numbers.bytes.size > 0 &&
        document_record_get(index, take_varint(index->search, &numbers.bytes), record_out)) {
        if (bytes_equal(record_out->key, key)) return true;
    }
    return false;
}

void document_record_renumber(struct index *index, struct bytes key, uint64_t from, uint64_t to)
{
    struct search *search = index->search;
    struct record_key place = numbers_of(index, key);
    struct byte_array out = {0};
    struct value numbers;
    (void)record_read(search, place, &numbers);
    while (numbers.bytes.size > 0) {
        uint64_t number = take_varint(search, &numbers.bytes);
        if (number != from) append_varint(search->scratch, &out, number);
    }
    if (to != NO_NUMBER) append_varint(search->scratch, &out, to);
    if (out.count > 0) {
        record_put(search, place, byte_array_view(&out), NULL);
    } else {
        record_remove(search, place);
    }
}
