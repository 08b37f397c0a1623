#include "base/text.h"
#include "types/rdb/rdb_internal.h"

/* No length says where a value ends, so this reader walks the structure of each. It decodes only keys and strings. The
 * elements of a collection are copied as they are, into pieces that one command can load. */

enum {
    READ_SIZE = 256 << 10,
    PIECE_ITEMS = 2048,
    PIECE_BYTES = 128 << 10, /* uncompressed */
    VERSION_CHECKSUM = 5,
};

#define RAISE_TEXT " (a larger client-memory takes up to 512 MiB)"

static uint64_t value_max(const struct rdb_input *input)
{
    return input->value_max > VALUE_SIZE_MAX ? input->value_max : VALUE_SIZE_MAX;
}

enum err rdb_input_need(struct rdb_input *input, size_t size)
{
    while (input->buffer.size - input->buffer.head < size) {
        size_t got = 0;
        void *room = buffer_reserve(&input->buffer, READ_SIZE);
        if (room == NULL) return ERR_NOMEM;
        TRY(input->read(input->ctx, room, READ_SIZE, &got));
        if (got == 0) return ERR_TRUNCATED;
        buffer_wrote(&input->buffer, got);
    }
    return OK;
}

void rdb_input_consume(struct rdb_input *input, size_t size)
{
    buffer_consume(&input->buffer, size);
    input->offset += size;
}

bool rdb_is_file(struct bytes start)
{
    return bytes_have_prefix(start, bytes_of_text("REDIS")) ||
        bytes_have_prefix(start, bytes_of_text("VALKEY"));
}

/* The first error stays; from then on all numbers are 0 and all strings empty. */
struct file {
    struct rdb_input *input;
    bool (*visit)(void *ctx, const struct rdb_item *item);
    void *ctx;
    enum err err;
    char *detail;
    size_t taken; /* bytes of the input's buffer that are parsed, but not in `crc` yet */
    uint64_t crc;
    uint16_t version;
    struct rdb_item item;
    char unsupported[96]; /* why the item is; "": it is not */
    struct buffer key, value;
    bool copies; /* parsed bytes are appended to `value`, which is a piece */
    struct buffer context; /* what the next piece begins with */
    size_t piece_items, piece_bytes;
};

__attribute__((format(printf, 3, 4))) static void fail(
    struct file *file, enum err err, const char *format, ...)
{
    if (file->err != OK) return;
    file->err = err;
    TEXT_FORMAT(file->detail, RDB_DETAIL_SIZE, format);
}

static void expect(struct file *file, bool so)
{
    if (so) return;
    fail(file, ERR_CORRUPT, "it is malformed before byte %llu",
        (unsigned long long)file->input->offset + file->taken);
}

__attribute__((format(printf, 2, 3))) static void reject(struct file *file, const char *format, ...)
{
    if (file->unsupported[0] == '\0')
        TEXT_FORMAT(file->unsupported, sizeof file->unsupported, format);
    file->copies = false;
}

/* ---- numbers and strings ---- */

static void consume(struct file *file)
{
    struct bytes parsed = bytes_of(buffer_view(&file->input->buffer).at, file->taken);
    file->crc = rdb_crc64_continue(file->crc, parsed);
    rdb_input_consume(file->input, file->taken);
    file->taken = 0;
}

/* The bytes last until the next call. */
static struct bytes take(struct file *file, size_t size)
{
    const struct buffer *buffer = &file->input->buffer;
    if (file->err == OK && buffer->size - buffer->head - file->taken < size) {
        consume(file);
        file->err = rdb_input_need(file->input, size);
    }
    if (file->err != OK) return bytes_of("", 0);
    struct bytes bytes = bytes_of(buffer->at + buffer->head + file->taken, size);
    file->taken += size;
    if (file->copies && file->value.size + size > value_max(file->input)) {
        reject(file, "it has an element of about %d MiB or more" RAISE_TEXT,
            (int)(value_max(file->input) >> 20));
    }
    if (file->copies) codec_put_bytes(&file->value, bytes);
    return bytes;
}

static void skip(struct file *file, uint64_t size)
{
    while (size > 0 && file->err == OK)
        size -= take(file, size < READ_SIZE ? size : READ_SIZE).size;
}

static uint64_t number(struct file *file, size_t size)
{
    return reader_unsigned(&(struct reader){.rest = take(file, size)}, size);
}

static uint64_t length_behind(struct file *file, uint64_t first)
{
    if (first < LENGTH_14) return first;
    struct reader reader = {.rest = take(file, first < LENGTH_32 ? 1 : first == LENGTH_32 ? 4 : 8)};
    uint64_t result = reader_length_behind(&reader, first);
    expect(file, reader.err == OK);
    return result;
}

static uint64_t length(struct file *file)
{
    return length_behind(file, number(file, 1));
}

static void skip_lengths(struct file *file, uint64_t count)
{
    for (uint64_t left = count; left > 0 && file->err == OK; left--)
        (void)length(file);
}

/* Decodes a string into `out`, unless that is NULL. One of more than `most` bytes makes the item unsupported. */
static void string(struct file *file, uint64_t most, struct buffer *out)
{
    uint64_t first = number(file, 1);
    if (out != NULL) buffer_reset(out, READ_SIZE);
    if (first >= STRING_INT8 && first <= STRING_INT32) {
        size_t size = (size_t)1 << (first - STRING_INT8);
        int64_t integer = reader_signed(&(struct reader){.rest = take(file, size)}, size);
        if (out != NULL) buffer_printf(out, "%lld", (long long)integer);
        return;
    }
    bool compressed = first == STRING_LZF;
    uint64_t stored = compressed ? length(file) : length_behind(file, first);
    uint64_t size = compressed ? length(file) : stored;
    expect(file, !compressed || (size > 0 && stored / 2 <= size));
    file->piece_bytes += size;
    if (size > most) {
        reject(file, "it has a string of %llu bytes, and the limit is %llu%s",
            (unsigned long long)size, (unsigned long long)most,
            out != &file->key && size <= STRING_SIZE_MAX ? RAISE_TEXT : "");
    }
    if (out == NULL || size > most) {
        skip(file, stored);
    } else if (!compressed) {
        codec_put_bytes(out, take(file, size));
    } else if (buffer_reserve(out, size) != NULL) {
        expect(file, lzf_expand(take(file, stored), out->at, size));
        buffer_wrote(out, size);
    } else {
        out->failed = true;
    }
}

static void element(struct file *file)
{
    string(file, value_max(file->input), NULL);
}

/* ---- items and pieces ---- */

static struct bytes content_of(const struct buffer *buffer)
{
    return buffer->size > 0 ? buffer_view(buffer) : bytes_of("", 0);
}

static void emit(struct file *file, bool is_last)
{
    struct rdb_item item = file->item;
    item.key = content_of(&file->key);
    item.value = content_of(&file->value);
    item.is_last = is_last;
    if (file->unsupported[0] != '\0') {
        item.kind = RDB_UNSUPPORTED;
        item.value = bytes_of_text(file->unsupported);
    }
    if (file->key.failed || file->value.failed || file->context.failed) file->err = ERR_NOMEM;
    if (file->err == OK && !file->visit(file->ctx, &item)) file->err = ERR_CLOSED;
}

/* Begins an element, in a new piece if this one is full. Only those of streams have a tag. Returns where it is. */
static size_t next(struct file *file, enum piece_tag tag)
{
    if (file->copies && (file->piece_items >= PIECE_ITEMS || file->piece_bytes >= PIECE_BYTES)) {
        emit(file, false);
        file->item.piece++;
        file->piece_items = file->piece_bytes = file->value.size = 0;
        codec_put_bytes(&file->value, buffer_view(&file->context));
    }
    size_t start = file->value.size;
    file->piece_items++;
    if (file->copies && tag != PIECE_UNTAGGED) codec_put_u8(&file->value, (uint8_t)tag);
    return start;
}

/* Further pieces repeat the bytes from `start` on, until the context is cut back to the returned size. */
static size_t keep(struct file *file, size_t start)
{
    size_t size = file->context.size;
    if (file->copies) codec_put_bytes(&file->context, bytes_skip(content_of(&file->value), start));
    return size;
}

/* ---- values ---- */

/* Reads a count, which pieces do not have. */
static uint64_t count_of(struct file *file)
{
    size_t size = file->value.size;
    uint64_t count = length(file);
    file->value.size = size;
    return count;
}

static void read_elements(struct file *file, const struct rdb_form *form)
{
    bool plain = form->packing == PACKED_NOT;
    for (uint64_t left = form_is_counted(form) ? count_of(file) : 1; left > 0 && file->err == OK;
        left--) {
        (void)next(file, PIECE_UNTAGGED);
        if (form->code == FORM_LIST_LISTPACKS ||
            (plain && (form->number == EXPIRY || form->number == EXPIRY_FROM_FIRST)))
            skip_lengths(file, 1);
        element(file);
        if (plain && form->type == TYPE_HASH) element(file);
        if (form->number == SCORE_BINARY || form->number == EXPIRY_VALKEY) skip(file, 8);
        uint64_t digits = plain && form->number == SCORE_TEXT ? number(file, 1) : 0;
        if (digits < TEXT_NAN) skip(file, digits);
    }
}

static void read_raw_ids(struct file *file, enum piece_tag tag)
{
    for (uint64_t left = count_of(file); left > 0 && file->err == OK; left--) {
        (void)next(file, tag);
        skip(file, RAW_ID_SIZE + (tag == PIECE_PENDING ? sizeof(int64_t) : 0));
        skip_lengths(file, tag == PIECE_PENDING);
    }
}

static void read_group(struct file *file, uint8_t form)
{
    size_t start = next(file, PIECE_GROUP);
    element(file);
    skip_lengths(file, form >= FORM_STREAM_COUNTING ? 3 : 2);
    size_t outside = keep(file, start);
    read_raw_ids(file, PIECE_PENDING);
    for (uint64_t left = count_of(file); left > 0 && file->err == OK; left--) {
        start = next(file, PIECE_CONSUMER);
        element(file);
        skip(file, (form >= FORM_STREAM_ACTIVE ? 2 : 1) * sizeof(int64_t));
        size_t inside = keep(file, start);
        read_raw_ids(file, PIECE_OWNED);
        file->context.size = inside;
    }
    if (form >= FORM_STREAM_GIVEN_BACK) read_raw_ids(file, PIECE_RELEASED);
    (void)next(file, PIECE_GROUP_END);
    file->context.size = outside;
}

static void read_dedup(struct file *file)
{
    size_t start = next(file, PIECE_DEDUP);
    skip_lengths(file, 2);
    (void)keep(file, start);
    for (uint64_t producers = count_of(file); producers > 0 && file->err == OK; producers--) {
        start = next(file, PIECE_PRODUCER);
        element(file);
        size_t outside = keep(file, start);
        for (uint64_t left = count_of(file); left > 0 && file->err == OK; left--) {
            (void)next(file, PIECE_IID);
            element(file);
            skip_lengths(file, 2);
        }
        file->context.size = outside;
    }
    (void)next(file, PIECE_DEDUP_END);
    skip_lengths(file, 2);
}

/* stream_read.c describes the format. */
static void read_stream(struct file *file, uint8_t form)
{
    for (uint64_t left = count_of(file); left > 0 && file->err == OK; left--) {
        (void)next(file, PIECE_NODE);
        element(file);
        string(file, value_max(file->input), NULL);
    }
    (void)next(file, PIECE_STATE);
    skip_lengths(file, form >= FORM_STREAM_COUNTING ? 8 : 3);
    for (uint64_t left = count_of(file); left > 0 && file->err == OK; left--)
        read_group(file, form);
    if (form >= FORM_STREAM_IDEMPOTENT) read_dedup(file);
}

static void read_collection(struct file *file, const struct rdb_form *form)
{
    file->item.kind = RDB_PIECE;
    file->item.fields_expire = form->type == TYPE_HASH && form->number != NUMBER_NONE;
    file->piece_items = file->piece_bytes = file->value.size = file->context.size = 0;
    file->copies = file->unsupported[0] == '\0';
    codec_put_u8(&file->value, form->code);
    codec_put_u16(&file->value, file->version);
    if (form->number == EXPIRY_FROM_FIRST) skip(file, sizeof(int64_t));
    (void)keep(file, 0);
    if (form->type == TYPE_STREAM) read_stream(file, form->code);
    if (form->type != TYPE_STREAM) read_elements(file, form);
    file->copies = false;
}

/* The id of a module's type has its name in nine digits of base 64. Tagged fields follow. */
static void skip_module(struct file *file)
{
    enum { END, SIGNED, UNSIGNED, FLOAT, DOUBLE, STRING };
    static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    char name[10] = "";
    uint64_t id = length(file);
    for (size_t i = 0; i + 1 < sizeof name; i++)
        name[i] = digits[id >> (58 - 6 * i) & 63];
    reject(file, "it has the module type '%s'", name);
    for (uint64_t tag; (tag = length(file)) != END;) {
        expect(file, tag <= STRING);
        skip_lengths(file, tag == SIGNED || tag == UNSIGNED);
        skip(file, tag == FLOAT ? sizeof(float) : tag == DOUBLE ? sizeof(double) : 0);
        if (tag == STRING) element(file);
    }
}

/* count | has a cursor | [cursor] | (index, tag, value)* */
static void skip_array(struct file *file)
{
    enum { INTEGER = 1, REAL = 2 };
    reject(file, "it is an array of Redis 8");
    uint64_t count = length(file);
    skip_lengths(file, length(file) != 0);
    for (uint64_t left = count; left > 0 && file->err == OK; left--) {
        skip_lengths(file, 1);
        uint64_t tag = length(file);
        if (tag == INTEGER || tag == REAL) skip(file, 8);
        if (tag != INTEGER && tag != REAL) element(file);
    }
}

static void read_key(struct file *file, uint8_t code)
{
    const struct rdb_form *form = rdb_form_of(code, file->version);
    if (code == FORM_MODULE_OPAQUE || code == OPCODE_EARLY_LIBRARY || code == OPCODE_KEY_EXTRAS) {
        fail(file, ERR_UNSUPPORTED, "it has record type %u, of %s", code,
            code == OPCODE_EARLY_LIBRARY ? "a release candidate" : "a module or a slot migration");
    }
    expect(file, form != NULL || code == FORM_MODULE || code == FORM_ARRAY);
    string(file, VALUE_SIZE_MAX, &file->key);
    file->item.has_key = true;
    file->item.kind = RDB_STRING;
    if (file->key.size > KEY_SIZE_MAX) {
        reject(file, "the key is too long: %zu bytes, and the limit is %d", file->key.size,
            (int)KEY_SIZE_MAX);
    }
    if (form == NULL) {
        (code == FORM_MODULE ? skip_module : skip_array)(file);
    } else if (form->type == TYPE_STRING) {
        bool has_pages = file->input->value_max > VALUE_SIZE_MAX;
        string(file, has_pages ? STRING_SIZE_MAX : VALUE_SIZE_MAX, &file->value);
    } else {
        read_collection(file, form);
    }
}

/* ---- the file ---- */

static void read_record(struct file *file, uint8_t code)
{
    struct rdb_item *item = &file->item;
    switch (code) {
    case OPCODE_DATABASE:
        item->database = length(file);
        return;
    case OPCODE_EXPIRY_S:
    case OPCODE_EXPIRY_MS:
        item->expires_ms =
            (int64_t)(code == OPCODE_EXPIRY_S ? number(file, 4) * 1000 : number(file, 8));
        if (item->expires_ms <= 0) item->expires_ms = 1;
        return;
    case OPCODE_IDLE:
    case OPCODE_ENTERPRISE_IDLE:
    case OPCODE_ENTERPRISE_SLOT:
    case OPCODE_SIZES:
        skip_lengths(file, code == OPCODE_SIZES ? 2 : 1);
        return;
    case OPCODE_SLOT_SIZES:
        skip_lengths(file, 3);
        item->begins_slot = true;
        return;
    case OPCODE_FREQUENCY:
        skip(file, 1);
        return;
    case OPCODE_FIELD:
    case FORM_LIBRARY:
        item->kind = code == OPCODE_FIELD ? RDB_FIELD : RDB_LIBRARY;
        if (code == OPCODE_FIELD) string(file, VALUE_SIZE_MAX, &file->key);
        string(file, value_max(file->input), &file->value);
        break;
    case OPCODE_MODULE:
        skip_module(file);
        break;
    default:
        read_key(file, code);
    }
    /* old servers could save a collection without elements, which is no key */
    if (item->kind != RDB_PIECE || file->piece_items > 0) emit(file, true);
    *item = (struct rdb_item){.database = item->database};
    file->unsupported[0] = '\0';
}

static void read_header(struct file *file)
{
    struct bytes header = take(file, RDB_HEADER_SIZE), digits = header;
    bool is_valkey = text_take_prefix(&digits, "VALKEY");
    uint64_t version = 0;
    expect(file,
        (is_valkey || text_take_prefix(&digits, "REDIS")) &&
            bytes_decimal(digits, UINT16_MAX, &version) && version > 0);
    if (is_valkey ? version != VERSION_VALKEY : version > VERSION_REDIS) {
        fail(file, ERR_UNSUPPORTED,
            "its format version, %.*s, is newer than that of Redis 8.8 and Valkey 9.1",
            (int)header.size, header.at);
    }
    file->version = (uint16_t)version;
}

enum err rdb_read_file(struct rdb_input *input,
    bool (*visit)(void *ctx, const struct rdb_item *item), void *ctx, char detail[RDB_DETAIL_SIZE])
{
    struct file file = {.input = input, .visit = visit, .ctx = ctx, .detail = detail};
    detail[0] = '\0';
    TRY(rdb_input_need(input, RDB_HEADER_SIZE));
    read_header(&file);
    for (uint64_t code; (code = number(&file, 1)) != OPCODE_END && file.err == OK;)
        read_record(&file, (uint8_t)code);
    consume(&file);
    uint64_t crc = file.crc, stated = file.version >= VERSION_CHECKSUM ? number(&file, 8) : 0;
    if (stated != 0 && stated != crc) fail(&file, ERR_CORRUPT, "its checksum is wrong");
    consume(&file);
    buffer_deinit(&file.key);
    buffer_deinit(&file.value);
    buffer_deinit(&file.context);
    return file.err;
}
