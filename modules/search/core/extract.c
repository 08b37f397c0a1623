#include "modules/search/core/extract.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/varint.h"
#include "modules/search/core/document.h"
#include "modules/search/core/expression.h"
#include "types/geohash.h"

/* A document's words are one record, and so are its entries and the vectors of a field. The tree of values has each
 * entry again. */
enum { INDEXED_BYTES_MAX = VALUE_SIZE_MAX, BYTES_PER_VALUE = 32, COPIES_OF_ENTRY = 2 };

struct reading {
    struct index *index;
    struct work *work;
    struct extract *extract;
    const struct field *field;
};

/* Leaves the document out. Returns false. */
__attribute__((format(printf, 2, 3))) static bool reject(
    struct reading *reading, const char *format, ...)
{
    char text[SEARCH_ERROR_SIZE];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    reading->extract->bad_field = reading->field;
    reading->extract->error = work_copy(reading->work, bytes_of_text(text));
    return false;
}

static bool fits(struct reading *reading, size_t size)
{
    reading->extract->bytes += size;
    return reading->extract->bytes <= INDEXED_BYTES_MAX ||
        reject(reading, "The indexed values of one document are limited to %d bytes",
            (int)INDEXED_BYTES_MAX);
}

static bool add_entry(struct reading *reading, struct bytes entry)
{
    struct bytes *added = WORK_ADD(reading->work, &reading->extract->entries);
    if (added != NULL) *added = entry;
    return added != NULL && fits(reading, COPIES_OF_ENTRY * (BYTES_PER_VALUE + entry.size));
}

static bool add_real(struct reading *reading, double real)
{
    return add_entry(reading,
        entry_of_number(reading->work, code_of_values(reading->field), sortable_real(real)));
}

static bool add_tag(struct reading *reading, struct bytes tag)
{
    const struct field *field = reading->field;
    if (tag.size == 0 && (field->flags & FIELD_INDEXEMPTY) == 0) return true;
    if ((field->flags & FIELD_CASESENSITIVE) == 0) tag = text_lower(reading->work, tag);
    return add_entry(reading, entry_begin(reading->work, code_of_values(field), tag, true));
}

static bool add_content(struct reading *reading, struct bytes bytes)
{
    struct extract *extract = reading->extract;
    struct field_content *added = WORK_ADD(reading->work, &extract->contents);
    if (added == NULL || !fits(reading, BYTES_PER_VALUE + bytes.size)) return false;
    *added = (struct field_content){reading->field, bytes};
    extract->content_hash = hash64(extract->content_hash + reading->field->number, bytes);
    return true;
}

/* ---- a string ---- */

static bool read_tags(struct reading *reading, struct bytes text)
{
    uint8_t separator = reading->field->separator;
    for (const uint8_t *end;
        separator != 0 && text.size > 0 && (end = memchr(text.at, separator, text.size)) != NULL;) {
        if (!add_tag(reading, bytes_trim(bytes_take(&text, (size_t)(end - text.at))))) return false;
        text = bytes_skip(text, 1);
    }
    return add_tag(reading, bytes_trim(text));
}

static bool read_place(struct reading *reading, struct bytes text)
{
    struct bytes rest = bytes_trim(text);
    struct place place;
    size_t size = 0;
    while (size < rest.size && rest.at[size] != ',' && rest.at[size] != ' ')
        size++;
    bool is_number = number_parse(bytes_take(&rest, size), &place.longitude);
    rest = bytes_trim(rest);
    if (rest.size > 0 && rest.at[0] == ',') rest = bytes_trim(bytes_skip(rest, 1));
    if (!is_number || !number_parse(rest, &place.latitude) || !place_is_valid(place))
        return reject(reading, "Invalid geo string: '%.*s'", SHOWN(text));
    return add_real(reading, place_score(place));
}

static bool add_vector(struct reading *reading, const uint8_t *blob, const double *numbers)
{
    const struct vector_type *type = &reading->field->vector;
    uint8_t *stored = work_take(reading->work, vector_stored_size(type));
    if (stored == NULL) return false;
    if (blob != NULL ? !vector_from_blob(type, blob, stored)
                     : !vector_from_numbers(type, numbers, stored)) {
        return reject(reading, "Could not add vector: an element is not a finite %s",
            vector_element_names[type->element]);
    }
    return add_content(reading, bytes_of(stored, vector_stored_size(type)));
}

static bool read_string(struct reading *reading, struct bytes text)
{
    const struct field *field = reading->field;
    double number;
    switch (field->type) {
    case FIELD_TEXT:
        return text.size == 0 ? add_tag(reading, text) : add_content(reading, text);
    case FIELD_TAG:
        return read_tags(reading, text);
    case FIELD_NUMERIC:
        return number_parse(text, &number)
            ? add_real(reading, number)
            : reject(reading, "Invalid numeric value: '%.*s'", SHOWN(text));
    case FIELD_GEO:
        return read_place(reading, text);
    case FIELD_VECTOR:
    case FIELD_TYPES:
        break;
    }
    size_t size = vector_blob_size(&field->vector);
    if (text.size == size) return add_vector(reading, text.at, NULL);
    return reject(
        reading, "Could not add vector with blob size %zu (expected size %zu)", text.size, size);
}

/* ---- JSON ---- */

static bool reject_type(struct reading *reading, struct bytes json)
{
    return reject(reading, "Invalid JSON type for a %s field: %.*s",
        field_type_names[reading->field->type], SHOWN(json));
}

static bool read_json_vector(struct reading *reading, struct bytes array)
{
    uint32_t dimensions = reading->field->vector.dimensions;
    double *numbers = work_take(reading->work, dimensions * sizeof *numbers);
    struct bytes items = json_text_children(array), item;
    struct json_number number;
    size_t count = 0;
    if (numbers == NULL || !work_spend(reading->work, dimensions)) return false;
    for (; json_text_next(&items, NULL, &item); count++) {
        if (!json_number_read(item, &number)) return reject_type(reading, item);
        if (count < dimensions) numbers[count] = number.real;
    }
    if (count == dimensions) return add_vector(reading, NULL, numbers);
    return reject(reading, "Invalid vector length. Expected %u, got %zu", dimensions, count);
}

static bool read_json_value(struct reading *reading, struct bytes json)
{
    enum field_type type = reading->field->type;
    enum json_kind kind = json_text_kind(json);
    struct json_number number;
    if (kind == JSON_IS_NULL) return true;
    if (kind == JSON_IS_ARRAY && type == FIELD_VECTOR) return read_json_vector(reading, json);
    if (kind == JSON_IS_BOOLEAN && type == FIELD_TAG) return add_tag(reading, json);
    if (type == FIELD_NUMERIC && json_number_read(json, &number))
        return add_real(reading, number.real);
    if (kind != JSON_IS_STRING || type == FIELD_NUMERIC || type == FIELD_VECTOR)
        return reject_type(reading, json);
    return read_string(reading, json_unquote(reading->work, json));
}

/* A match is one value, or an array of values. */
static bool read_json_match(struct reading *reading, struct bytes json)
{
    bool is_list = json_text_kind(json) == JSON_IS_ARRAY &&
        (reading->field->type != FIELD_VECTOR || bytes_have_prefix(json, bytes_of_text("[[")));
    if (!is_list) return read_json_value(reading, json);
    for (struct bytes items = json_text_children(json), item;
        json_text_next(&items, NULL, &item);) {
        if (!read_json_value(reading, item)) return false;
    }
    return true;
}

static bool read_field(struct reading *reading, struct document *document)
{
    const struct field *field = reading->field;
    struct bytes text;
    bool is_there = false;
    if (reading->index->schema.type == TYPE_HASH) {
        is_there = document_field(document, field->path, &text);
        if (is_there && !read_string(reading, text)) return false;
    } else {
        struct json_matches matches = document_select(document, field->path);
        for (size_t i = 0; i < matches.count; i++) {
            text = json_text(document->collection, matches.at[i]);
            if (!search_ok(document->search) || !read_json_match(reading, text)) return false;
            is_there |= json_text_kind(text) != JSON_IS_NULL;
        }
    }
    return is_there || (field->flags & FIELD_INDEXMISSING) == 0 ||
        add_entry(
            reading, entry_begin(reading->work, code_of_missing(field), bytes_of("", 0), false));
}

/* ---- FILTER ---- */

struct filter {
    struct properties properties; /* must be the first member */
    struct index *index;
    const struct expression *expression;
    struct name_list names;
    struct bytes key;
    struct document *document;
};

static uint32_t bind_property(struct properties *properties, struct bytes name)
{
    struct filter *filter = (struct filter *)properties;
    struct work *work = filter->index->search->work;
    struct bytes *added = WORK_ADD(work, &filter->names);
    if (added != NULL) *added = work_copy(work, name);
    return (uint32_t)filter->names.count - 1;
}

static struct cell get_property(struct properties *properties, uint32_t number)
{
    const struct filter *filter = (struct filter *)properties;
    struct bytes name = filter->names.at[number];
    if (bytes_equal(name, bytes_of_text("__key"))) return cell_of_text(filter->key);
    const struct field *field = schema_find(&filter->index->schema, name);
    struct cell cell = document_get(filter->document, field != NULL ? field->path : name, AS_VALUE);
    double real;
    if (field != NULL && field->type == FIELD_NUMERIC && cell.kind == CELL_TEXT &&
        number_parse(cell.text, &real))
        return cell_of_number(real);
    return cell;
}

/* NULL: the operation has ended. */
static struct filter *filter_of(struct index *index)
{
    struct search *search = index->search;
    if (index->filter != NULL) return index->filter;
    struct filter *filter = work_take(search->work, sizeof *filter);
    if (filter == NULL) return NULL;
    *filter = (struct filter){.properties = {bind_property, get_property}, .index = index};
    filter->expression = expression_parse(
        search, index->schema.filter, (struct arguments){.search = search}, &filter->properties);
    return index->filter = filter->expression != NULL ? filter : NULL;
}

static bool passes_filter(struct index *index, struct bytes key, struct document *document)
{
    char error[SEARCH_ERROR_SIZE];
    struct cell result;
    if (index->schema.filter.size == 0) return true;
    struct filter *filter = filter_of(index);
    if (filter == NULL) return false;
    filter->key = key;
    filter->document = document;
    return expression_evaluate(
               index->search, filter->expression, &filter->properties, &result, error) &&
        cell_is_true(&result);
}

/* ---- a document ---- */

struct text_size {
    size_t bytes, stored_bytes; /* lower case may be longer */
    size_t distinct_words; /* an estimate: words with the same bit count once */
};

static void measure_words(const struct reading *reading, struct text_size *size)
{
    enum { BITS = 1 << 21, STEPS_PER_WORD = 1 };
    const struct extract *extract = reading->extract;
    struct work_mark mark = work_mark(reading->work);
    uint8_t *seen = work_take_zeroed(reading->work, BITS / 8, 1);
    uint8_t *word = work_take(reading->work, lower_size_max(size->bytes));
    for (size_t i = 0; i < extract->contents.count; i++) {
        struct bytes text = extract->contents.at[i].bytes;
        if (extract->contents.at[i].field->type != FIELD_TEXT) continue;
        for (size_t length;
            work_spend(reading->work, STEPS_PER_WORD) && (length = word_next(&text, word)) > 0;) {
            uint64_t bit = hash64(reading->index->seed, bytes_of(word, length)) % BITS;
            size->stored_bytes += varint_size(length) + length;
            size->distinct_words += (seen[bit / 8] >> bit % 8 & 1) == 0;
            seen[bit / 8] |= (uint8_t)(1 << bit % 8);
        }
    }
    work_release(reading->work, mark);
}

/* Marks a text that is too long for a flush, which needs some hundred bytes of memory for each distinct word, and one
 * transaction for its segment. False: the document is left out. */
static bool note_long_text(struct reading *reading)
{
    enum { WORDS_MAX = 100'000, BYTES_MAX = 8 << 20 };
    struct extract *extract = reading->extract;
    struct text_size size = {};
    for (size_t i = 0; i < extract->contents.count; i++) {
        if (extract->contents.at[i].field->type != FIELD_TEXT) continue;
        reading->field = extract->contents.at[i].field;
        size.bytes += extract->contents.at[i].bytes.size + 1;
    }
    if (size.bytes / 2 < WORDS_MAX) return true;
    measure_words(reading, &size);
    if (size.stored_bytes > size.bytes && !fits(reading, size.stored_bytes - size.bytes))
        return false;
    if (size.distinct_words <= WORDS_MAX && size.stored_bytes <= BYTES_MAX) return true;
    extract->has_long_text =
        add_entry(reading, entry_begin(reading->work, CODE_LONG_TEXT, bytes_of("", 0), false));
    return extract->has_long_text;
}

struct extract extract_document(struct index *index, struct bytes key)
{
    struct search *search = index->search;
    const struct schema *schema = &index->schema;
    struct extract extract = {.content_hash = index->seed};
    struct reading reading = {index, search->scratch, &extract, NULL};
    struct document document;
    if (!document_load(search, search->scratch, schema->type, key, &document)) return extract;
    extract.exists = true;
    bool is_in = passes_filter(index, key, &document);
    for (size_t i = 0; i < schema->fields.count && is_in; i++) {
        reading.field = &schema->fields.at[i];
        is_in = (reading.field->flags & FIELD_NOINDEX) != 0 || read_field(&reading, &document);
    }
    is_in = is_in && note_long_text(&reading);
    extract.expires_ms[EXPIRY_OF_FIELD] = collection_next_expiry(document.collection);
    extract.expires_ms[EXPIRY_OF_KEY] = is_in ? document.expires_ms : 0;
    extract.is_left_out = !is_in;
    if (!is_in) extract.contents.count = extract.entries.count = extract.content_hash = 0;
    return extract;
}

struct bytes extract_entries(struct index *index, struct extract *extract, uint32_t length)
{
    struct work *work = index->search->scratch;
    struct name_list *entries = &extract->entries;
    struct byte_array out = {0};
    if (entries->count > 1) qsort(entries->at, entries->count, sizeof *entries->at, compare_bytes);
    for (size_t i = 0; i < entries->count; i++) {
        if (i == 0 || !bytes_equal(entries->at[i], entries->at[i - 1]))
            append_sized(work, &out, entries->at[i]);
    }
    for (int kind = EXPIRY_OF_KEY; kind <= EXPIRY_OF_FIELD; kind++) {
        uint8_t entry[EXPIRY_ENTRY_SIZE];
        if (extract->expires_ms[kind] == 0) continue;
        store_u16_be(entry, (uint16_t)(CODE_EXPIRY + kind));
        store_u64_be(entry + CODE_SIZE, (uint64_t)extract->expires_ms[kind]);
        store_u32(entry + CODE_SIZE + sizeof(uint64_t), length);
        append_sized(work, &out, bytes_of(entry, sizeof entry));
    }
    return byte_array_view(&out);
}

void extract_check_schema(struct index *index)
{
    struct search *search = index->search;
    const struct schema *schema = &index->schema;
    char error[JSON_PATH_ERROR_SIZE];
    if (schema->filter.size > 0) (void)filter_of(index);
    for (size_t i = 0; i < schema->fields.count; i++) {
        const struct field *field = &schema->fields.at[i];
        if (schema_find(schema, field->name) != field)
            (void)search_refuse(search, "Duplicate field in schema - %.*s", SHOWN(field->name));
        if (schema->type == TYPE_JSON &&
            json_path_parse(search->work, field->path, error) == NULL) {
            (void)search_refuse(search, "Invalid JSONPath '%.*s' in attribute '%.*s': %s",
                SHOWN(field->path), SHOWN(field->name), error);
        }
    }
}
