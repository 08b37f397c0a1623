#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "types/rdb/codec.h"

/* A collection is a count and so many elements, or one string into which they are packed, or for a list a count and so
 * many of such strings, its *nodes*. Counts only end loops: nothing is set aside for them. */

/* Of two with one code the first is Valkey's. */
static const struct rdb_form forms[] = {
    {FORM_STRING, TYPE_STRING, PACKED_NOT, NUMBER_NONE},
    {FORM_LIST, TYPE_LIST, PACKED_NOT, NUMBER_NONE},
    {FORM_LIST_ZIPLIST, TYPE_LIST, PACKED_ZIPLIST, NUMBER_NONE},
    {FORM_LIST_ZIPLISTS, TYPE_LIST, PACKED_ZIPLIST, NUMBER_NONE},
    {FORM_LIST_LISTPACKS, TYPE_LIST, PACKED_LISTPACK, NUMBER_NONE},
    {FORM_SET, TYPE_SET, PACKED_NOT, NUMBER_NONE},
    {FORM_SET_INTSET, TYPE_SET, PACKED_INTSET, NUMBER_NONE},
    {FORM_SET_LISTPACK, TYPE_SET, PACKED_LISTPACK, NUMBER_NONE},
    {FORM_ZSET_TEXT, TYPE_ZSET, PACKED_NOT, SCORE_TEXT},
    {FORM_ZSET, TYPE_ZSET, PACKED_NOT, SCORE_BINARY},
    {FORM_ZSET_ZIPLIST, TYPE_ZSET, PACKED_ZIPLIST, SCORE_TEXT},
    {FORM_ZSET_LISTPACK, TYPE_ZSET, PACKED_LISTPACK, SCORE_TEXT},
    {FORM_HASH, TYPE_HASH, PACKED_NOT, NUMBER_NONE},
    {FORM_HASH_ZIPMAP, TYPE_HASH, PACKED_ZIPMAP, NUMBER_NONE},
    {FORM_HASH_ZIPLIST, TYPE_HASH, PACKED_ZIPLIST, NUMBER_NONE},
    {FORM_HASH_LISTPACK, TYPE_HASH, PACKED_LISTPACK, NUMBER_NONE},
    {FORM_VALKEY_EXPIRING, TYPE_HASH, PACKED_NOT, EXPIRY_VALKEY},
    {FORM_EXPIRING_EARLY, TYPE_HASH, PACKED_NOT, EXPIRY},
    {FORM_EXPIRING_LISTPACK_EARLY, TYPE_HASH, PACKED_LISTPACK, EXPIRY},
    {FORM_EXPIRING, TYPE_HASH, PACKED_NOT, EXPIRY_FROM_FIRST},
    {FORM_EXPIRING_LISTPACK, TYPE_HASH, PACKED_LISTPACK, EXPIRY_FROM_FIRST},
    {FORM_TEMPLATE_LISTPACK, TYPE_HASH, PACKED_LISTPACK, NUMBER_NONE},
    {FORM_TEMPLATE, TYPE_HASH, PACKED_NOT, NUMBER_NONE},
    {FORM_STREAM, TYPE_STREAM, PACKED_LISTPACK, NUMBER_NONE},
    {FORM_STREAM_COUNTING, TYPE_STREAM, PACKED_LISTPACK, NUMBER_NONE},
    {FORM_STREAM_ACTIVE, TYPE_STREAM, PACKED_LISTPACK, NUMBER_NONE},
    {FORM_STREAM_IDEMPOTENT, TYPE_STREAM, PACKED_LISTPACK, NUMBER_NONE},
    {FORM_STREAM_GIVEN_BACK, TYPE_STREAM, PACKED_LISTPACK, NUMBER_NONE},
};

enum { NODE_PLAIN = 1, NODE_PACKED = 2 };

struct reading {
    struct reader reader;
    struct work *work;
    const struct rdb_form *form;
    struct collection *collection;
    uint64_t count; /* of elements so far */
    uint64_t first_ms; /* of EXPIRY_FROM_FIRST */
};

static enum err check_footer(struct bytes bytes)
{
    if (bytes.size < FOOTER_SIZE) return ERR_INVALID;
    size_t size = bytes.size - FOOTER_SIZE;
    uint16_t version = load_u16(bytes.at + size);
    uint64_t stated = load_u64(bytes.at + size + 2);
    if (version == 0 || (version > VERSION_TEMPLATES && version != VERSION_VALKEY))
        return ERR_INVALID;
    /* Redis 8.10 replicates HIMPORT SET as a RESTORE without a checksum */
    if (version == VERSION_TEMPLATES && stated == 0) return OK;
    return rdb_crc64(bytes_of(bytes.at, size + 2)) == stated ? OK : ERR_INVALID;
}

enum err rdb_open_libraries(struct bytes payload, struct bytes *rest_out)
{
    TRY(check_footer(payload));
    *rest_out = bytes_of(payload.at, payload.size - FOOTER_SIZE);
    return OK;
}

enum err rdb_read_library(struct work *work, struct bytes *rest, struct bytes *text_out)
{
    struct reader reader = {.rest = *rest};
    struct rdb_string text;
    if (reader_unsigned(&reader, 1) != FORM_LIBRARY) return ERR_UNSUPPORTED;
    reader_string(&reader, work, &text);
    TRY(reader.err);
    if (text.bytes.at == (const uint8_t *)text.digits) return ERR_CORRUPT; /* no number is one */
    *text_out = text.bytes;
    *rest = reader.rest;
    return OK;
}

const struct rdb_form *rdb_form_of(uint8_t code, uint16_t version)
{
    if (code >= FORM_TEMPLATE_LISTPACK && !form_has_template(code, version)) return NULL;
    for (const struct rdb_form *form = forms; form < forms + sizeof forms / sizeof *forms; form++) {
        if (form->code == code && (form->number != EXPIRY_VALKEY || version == VERSION_VALKEY))
            return form;
    }
    return NULL;
}

/* `bytes` follow FORM_MODULE. */
static enum err open_module(struct bytes bytes, bool is_piece, struct rdb_payload *payload_out)
{
    struct reader reader = {.rest = bytes};
    uint64_t id = reader_length(&reader);
    TRY(reader.err);
    *payload_out = (struct rdb_payload){.module_version = id % (1 << MODULE_VERSION_BITS),
        .body = reader.rest,
        .is_piece = is_piece};
    payload_out->type = module_type(id, payload_out->unsupported);
    return payload_out->type != TYPE_COUNT ? OK : ERR_UNSUPPORTED;
}

enum err rdb_open_piece(struct bytes bytes, struct rdb_payload *payload_out)
{
    struct codec_reader in = {.rest = bytes};
    uint8_t code = codec_get_u8(&in);
    const struct rdb_form *form = rdb_form_of(code, codec_get_u16(&in));
    if (!in.failed && code == FORM_MODULE)
        return open_module(in.rest, true, payload_out) == OK ? OK : ERR_CORRUPT;
    if (in.failed || form == NULL || form->type == TYPE_STRING) return ERR_CORRUPT;
    *payload_out =
        (struct rdb_payload){.type = form->type, .form = form, .body = in.rest, .is_piece = true};
    return OK;
}

enum err rdb_open(struct bytes bytes, struct rdb_payload *payload_out)
{
    TRY(check_footer(bytes));
    size_t size = bytes.size - FOOTER_SIZE;
    uint16_t version = load_u16(bytes.at + size);
    if (size == 0) return ERR_CORRUPT;
    const struct rdb_form *form = rdb_form_of(bytes.at[0], version);
    if (form != NULL) {
        *payload_out = (struct rdb_payload){
            .type = form->type, .form = form, .body = bytes_of(bytes.at + 1, size - 1)};
        return OK;
    }
    if (bytes.at[0] == FORM_MODULE)
        return open_module(bytes_of(bytes.at + 1, size - 1), false, payload_out);
    if (bytes.at[0] != FORM_MODULE_OPAQUE && bytes.at[0] != FORM_ARRAY) return ERR_CORRUPT;
    (void)snprintf(payload_out->unsupported, sizeof payload_out->unsupported, "%s",
        bytes.at[0] == FORM_ARRAY ? ARRAY_TEXT : "it is of a module of Redis 4.0 RC");
    return ERR_UNSUPPORTED;
}

enum err rdb_read_string(
    struct work *work, const struct rdb_payload *payload, struct bytes *string_out)
{
    struct reader reader = {.rest = payload->body};
    struct rdb_string *string = work_take(work, sizeof *string);
    if (string == NULL) return work_error(work);
    reader_string(&reader, work, string);
    if (reader.err == OK) *string_out = string->bytes;
    return reader.err;
}

/* ---- elements ---- */

/* NaN if it is no number. */
static double score_of(struct bytes digits)
{
    char text[UINT8_MAX + 1], *end;
    int64_t integer;
    if (bytes_integer(digits, &integer)) return (double)integer;
    if (digits.size == 0 || digits.size >= sizeof text) return NAN;
    memcpy(text, digits.at, digits.size);
    text[digits.size] = 0;
    double score = strtod(text, &end);
    return end == text + digits.size ? score : NAN;
}

static double read_score(struct reader *reader, enum number number)
{
    if (number == SCORE_BINARY) {
        uint64_t bits = reader_unsigned(reader, 8);
        double score;
        memcpy(&score, &bits, sizeof score);
        return score;
    }
    uint64_t size = reader_unsigned(reader, 1);
    if (size < TEXT_NAN) return score_of(reader_bytes(reader, size));
    return size == TEXT_INFINITY ? INFINITY : size == TEXT_MINUS_INFINITY ? -INFINITY : NAN;
}

static int64_t read_redis_expiry(struct reading *reading)
{
    uint64_t when = reader_length(&reading->reader);
    reader_expect(&reading->reader, when <= REDIS_EXPIRY_MAX);
    if (when != 0 && reading->form->number == EXPIRY_FROM_FIRST) when += reading->first_ms - 1;
    reader_expect(&reading->reader, when <= REDIS_EXPIRY_MAX);
    return (int64_t)when;
}

static int64_t read_valkey_expiry(struct reader *reader)
{
    int64_t when = reader_signed(reader, 8);
    reader_expect(reader, when >= VALKEY_NEVER);
    /* there 0 is a time like any other, long ago */
    return when == VALKEY_NEVER ? 0 : when == 0 ? 1 : when;
}

/* A list's element is given as the member. */
static void add_element(struct reading *reading, const struct element *element)
{
    reader_expect(&reading->reader, !isnan(element->score));
    if (reading->reader.err != OK) return;
    if (reading->form->type == TYPE_LIST) {
        collection_insert(reading->collection, reading->count, element->member);
    } else {
        reader_expect(&reading->reader, collection_put(reading->collection, element));
    }
    reading->count++;
    reader_expect(&reading->reader, work_error(reading->work) == OK);
}

static void read_element(struct reading *reading)
{
    struct reader *reader = &reading->reader;
    enum number number = reading->form->number;
    struct rdb_string member, value = {.bytes = bytes_of("", 0)};
    struct element element = {0};
    if (number == EXPIRY || number == EXPIRY_FROM_FIRST)
        element.expires_ms = read_redis_expiry(reading);
    reader_string(reader, reading->work, &member);
    if (reading->form->type == TYPE_HASH) reader_string(reader, reading->work, &value);
    if (reading->form->type == TYPE_ZSET) element.score = read_score(reader, number);
    if (number == EXPIRY_VALKEY) element.expires_ms = read_valkey_expiry(reader);
    element.member = member.bytes;
    element.value = value.bytes;
    add_element(reading, &element);
}

/* The element whose first entry was taken. */
static void read_packed_element(struct reading *reading, struct packed *packed, struct bytes member)
{
    const struct rdb_form *form = reading->form;
    struct rdb_string value = {.bytes = bytes_of("", 0)}, number = value;
    struct element element = {.member = member};
    uint64_t when = 0;
    if (form->type == TYPE_HASH) reader_expect(&reading->reader, packed_next(packed, &value));
    if (form->number != NUMBER_NONE) reader_expect(&reading->reader, packed_next(packed, &number));
    if (form->type == TYPE_ZSET) {
        element.score = score_of(number.bytes);
    } else if (form->number != NUMBER_NONE) {
        reader_expect(&reading->reader, bytes_decimal(number.bytes, REDIS_EXPIRY_MAX, &when));
    }
    element.value = value.bytes;
    element.expires_ms = (int64_t)when;
    add_element(reading, &element);
}

static void read_packed(struct reading *reading)
{
    struct rdb_string string, member;
    struct packed packed;
    reader_string(&reading->reader, reading->work, &string);
    packed_open(&packed, reading->form->packing, string.bytes);
    while (reading->reader.err == OK && packed_next(&packed, &member))
        read_packed_element(reading, &packed, member.bytes);
    reader_expect(&reading->reader, packed.reader.err == OK);
}

static void read_with_template(struct reading *reading)
{
    struct reader *reader = &reading->reader;
    struct rdb_string packed_names, packed_values, name = {0}, value = {0};
    struct packed names = {0}, values = {0};
    bool has_listpack = reading->form->packing == PACKED_LISTPACK;
    uint64_t format = reader_length(reader), count = 0;
    if (format == NAMES_PACKED) {
        reader_string(reader, reading->work, &packed_names);
        packed_open(&names, PACKED_LISTPACK, packed_names.bytes);
    } else {
        reader_expect(reader, format == NAMES_COUNTED);
        count = reader_length(reader);
        names.reader = *reader;
        for (uint64_t i = 0; i < count && reader->err == OK; i++)
            reader_string(reader, reading->work, &name);
    }
    if (has_listpack) {
        reader_string(reader, reading->work, &packed_values);
        packed_open(&values, PACKED_LISTPACK, packed_values.bytes);
        reader_expect(reader, packed_next(&values, &value));
    }
    while (
        reader->err == OK && (format == NAMES_PACKED ? packed_next(&names, &name) : count-- > 0)) {
        if (format == NAMES_COUNTED) reader_string(&names.reader, reading->work, &name);
        if (has_listpack) reader_expect(reader, packed_next(&values, &value));
        if (!has_listpack) reader_string(reader, reading->work, &value);
        add_element(reading, &(struct element){.member = name.bytes, .value = value.bytes});
    }
    reader_expect(reader,
        !packed_next(&values, &value) && values.reader.err == OK && names.reader.err == OK &&
            reading->count > 0);
}

enum err rdb_read_elements(
    struct work *work, const struct rdb_payload *payload, struct collection *collection)
{
    const struct rdb_form *form = payload->form;
    struct reading reading = {
        .reader.rest = payload->body, .work = work, .form = form, .collection = collection};
    struct reader *reader = &reading.reader;
    bool plain = form->packing == PACKED_NOT;
    reading.count = collection_count(collection);
    if (form->code >= FORM_TEMPLATE_LISTPACK) {
        read_with_template(&reading);
        return reader->err;
    }
    if (form->number == EXPIRY_FROM_FIRST) reading.first_ms = reader_unsigned(reader, 8);
    uint64_t count = form_is_counted(form) && !payload->is_piece ? reader_length(reader) : 1;
    for (; (payload->is_piece ? reader->rest.size : count) > 0 && reader->err == OK; count--) {
        uint64_t node = plain ? NODE_PLAIN : NODE_PACKED;
        if (form->code == FORM_LIST_LISTPACKS) node = reader_length(reader);
        reader_expect(reader, node == NODE_PLAIN || node == NODE_PACKED);
        (node == NODE_PLAIN ? read_element : read_packed)(&reading);
    }
    reader_expect(reader, reading.count > 0);
    return reader->err;
}
