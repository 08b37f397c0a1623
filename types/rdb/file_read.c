#include <stdlib.h>

#include "base/hash.h"
#include "base/option.h"
#include "base/table.h"
#include "base/text.h"
#include "types/rdb/codec.h"

/* No length says where a value ends, so this reader walks the structure of each. It decodes only keys and strings. The
 * elements of a collection are copied as they are, into pieces that one command can load. Only a hash with a
 * template is rewritten, as an ordinary one, because a node does not have the file's templates. */

enum {
    READ_SIZE = 256 << 10,
    PIECE_ITEMS = 2048,
    PIECE_BYTES = 128 << 10, /* uncompressed */
    VERSION_CHECKSUM = 5,
    TEMPLATES_BYTES_MAX = 256 << 20,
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

struct template {
    struct table_link by_id;
    struct template *older;
    uint64_t id;
    size_t start, size; /* in file.names */
};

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
    char unsupported[RDB_REASON_SIZE]; /* why the item is; "": it is not */
    struct buffer key, value;
    bool copies; /* parsed bytes are appended to `value`, which is a piece */
    struct buffer context; /* what the next piece begins with */
    size_t piece_items, piece_bytes;
    struct buffer text; /* a string that is only looked at */
    uint64_t empty_ms; /* the latest expiry of a field so far; UINT64_MAX: one has none */
    struct table templates;
    struct template *newest;
    struct buffer names; /* the fields of all templates, by codec_put_text() */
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

/* Appends to the piece, unless that would be too large. */
static void copy(struct file *file, struct bytes bytes)
{
    if (file->copies && file->value.size + bytes.size > value_max(file->input)) {
        reject(file, "it has an element of about %d MiB or more" RAISE_TEXT,
            (int)(value_max(file->input) >> 20));
    }
    if (file->copies) codec_put_bytes(&file->value, bytes);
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
    copy(file, bytes);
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

/* Like string(), if the first byte was read already. */
static void string_behind(struct file *file, uint64_t first, uint64_t most, struct buffer *out)
{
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
    if (out == NULL || size > most || file->err != OK) {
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

/* Decodes a string into `out`, unless that is NULL. One of more than `most` bytes makes the item unsupported. */
static void string(struct file *file, uint64_t most, struct buffer *out)
{
    string_behind(file, number(file, 1), most, out);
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

/* The bytes last until the next call. They are empty if the string is too large, which makes the item unsupported. */
static struct bytes read_text(struct file *file)
{
    string(file, value_max(file->input), &file->text);
    if (file->text.failed && file->err == OK) file->err = ERR_NOMEM;
    return file->err == OK ? content_of(&file->text) : bytes_of("", 0);
}

static void note_expiry(struct file *file, bool expires, uint64_t when_ms)
{
    if (!expires) when_ms = UINT64_MAX;
    if (when_ms > file->empty_ms) file->empty_ms = when_ms;
}

/* Every third entry is an expiry. The node finds what is malformed. */
static void read_expiring_listpack(struct file *file)
{
    struct packed packed;
    packed_open(&packed, PACKED_LISTPACK, read_text(file));
    for (struct rdb_string entry; packed_next(&packed, &entry);) {
        uint64_t when_ms;
        if (packed.count % 3 == 0 && bytes_decimal(entry.bytes, REDIS_EXPIRY_MAX, &when_ms))
            note_expiry(file, when_ms != 0, when_ms);
    }
}

static void read_elements(struct file *file, const struct rdb_form *form, uint64_t first_ms)
{
    bool plain = form->packing == PACKED_NOT;
    bool expires = form->number == EXPIRY || form->number == EXPIRY_FROM_FIRST;
    for (uint64_t left = form_is_counted(form) ? count_of(file) : 1; left > 0 && file->err == OK;
        left--) {
        (void)next(file, PIECE_UNTAGGED);
        skip_lengths(file, form->code == FORM_LIST_LISTPACKS);
        if (expires && plain) {
            uint64_t when = length(file);
            note_expiry(file, when != 0, first_ms + when - 1);
        }
        (expires && !plain ? read_expiring_listpack : element)(file);
        if (plain && form->type == TYPE_HASH) element(file);
        if (form->number == SCORE_BINARY) skip(file, 8);
        if (form->number == EXPIRY_VALKEY) {
            int64_t when = (int64_t)number(file, 8);
            note_expiry(file, when != VALKEY_NEVER, when > 0 ? (uint64_t)when : 1);
        }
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

static void begin_pieces(struct file *file, uint8_t code)
{
    file->item.kind = RDB_PIECE;
    file->piece_items = file->piece_bytes = file->value.size = file->context.size = 0;
    file->copies = file->unsupported[0] == '\0';
    codec_put_u8(&file->value, code);
    codec_put_u16(&file->value, file->version);
    (void)keep(file, 0);
}

static void read_collection(struct file *file, const struct rdb_form *form)
{
    begin_pieces(file, form->code);
    size_t start = file->value.size;
    uint64_t first_ms = form->number == EXPIRY_FROM_FIRST ? number(file, sizeof first_ms) : 1;
    (void)keep(file, start);
    file->empty_ms = 0;
    if (form->type == TYPE_STREAM) read_stream(file, form->code);
    if (form->type != TYPE_STREAM) read_elements(file, form, first_ms);
    file->item.empty_ms = file->empty_ms <= INT64_MAX ? (int64_t)file->empty_ms : 0;
    file->copies = false;
}

/* ---- hash templates ---- */

static void add_name(struct file *file, struct bytes name)
{
    size_t each = sizeof(struct template) + 4 * sizeof(void *); /* with malloc() and the table */
    if (file->names.size + name.size + file->templates.count * each > TEMPLATES_BYTES_MAX) {
        fail(file, ERR_UNSUPPORTED, "its hash templates take over %d MiB",
            TEMPLATES_BYTES_MAX >> 20);
    }
    if (file->err == OK) codec_put_text(&file->names, name);
    if (file->names.failed) file->err = ERR_NOMEM;
}

/* Appends the fields of a template to file->names, and returns them. */
static struct bytes read_names(struct file *file, uint64_t format)
{
    size_t start = file->names.size;
    bool was_supported = file->unsupported[0] == '\0';
    struct packed packed = {0};
    expect(file, format <= NAMES_COUNTED);
    if (format == NAMES_PACKED) packed_open(&packed, PACKED_LISTPACK, read_text(file));
    for (struct rdb_string name; packed_next(&packed, &name);)
        add_name(file, name.bytes);
    for (uint64_t left = format == NAMES_COUNTED ? length(file) : 0; left > 0 && file->err == OK;
        left--)
        add_name(file, read_text(file));
    if (was_supported && file->unsupported[0] != '\0')
        fail(file, ERR_UNSUPPORTED, "a hash template does not fit: %s", file->unsupported);
    expect(file, packed.reader.err == OK && file->names.size > start);
    return bytes_skip(content_of(&file->names), start);
}

static uint64_t hash_of_id(uint64_t id)
{
    return hash64(0, bytes_of(&id, sizeof id));
}

static const struct template *find_template(const struct file *file, uint64_t id)
{
    TABLE_EACH (&file->templates, hash_of_id(id), struct template, by_id, template) {
        if (template->id == id) return template;
    }
    return NULL;
}

/* id | count | names */
static void read_template(struct file *file)
{
    struct template read = {.older = file->newest, .id = length(file), .start = file->names.size};
    if (find_template(file, read.id) != NULL)
        fail(file, ERR_CORRUPT, "it has hash template %llu twice", (unsigned long long)read.id);
    read.size = read_names(file, NAMES_COUNTED).size;
    if (file->err != OK) return;
    struct template *template = malloc(sizeof *template);
    if (template != NULL) *(file->newest = template) = read;
    if (template == NULL || !table_insert(&file->templates, &template->by_id, hash_of_id(read.id)))
        file->err = ERR_NOMEM;
}

static struct bytes names_by_id(struct file *file, uint64_t id)
{
    const struct template *template = find_template(file, id);
    if (template != NULL) return bytes_of(file->names.at + template->start, template->size);
    fail(file, ERR_CORRUPT, "it lacks hash template %llu", (unsigned long long)id);
    return bytes_of("", 0);
}

static void copy_string(struct file *file, struct bytes string)
{
    if (file->copies) writer_length(&file->value, string.size);
    copy(file, string);
    file->piece_bytes += string.size;
}

static void read_with_template(struct file *file, uint8_t code)
{
    size_t shared = file->names.size;
    bool has_listpack = code <= FORM_TEMPLATE_LISTPACK_BY_ID;
    bool has_names = code == FORM_TEMPLATE || code == FORM_TEMPLATE_LISTPACK;
    struct codec_reader names = {0};
    struct packed values = {0};
    struct rdb_string value;
    uint64_t id = 0;
    if (has_names) names.rest = read_names(file, length(file));
    file->names.size = shared;
    if (has_listpack) {
        packed_open(&values, PACKED_LISTPACK, read_text(file));
        if (file->unsupported[0] != '\0') return;
        expect(file, packed_next(&values, &value) && bytes_decimal(value.bytes, INT64_MAX, &id));
    }
    if (!has_names) names.rest = names_by_id(file, has_listpack ? id : length(file));
    begin_pieces(file, FORM_HASH);
    while (names.rest.size > 0 && file->err == OK) {
        (void)next(file, PIECE_UNTAGGED);
        copy_string(file, codec_get_text(&names));
        if (!has_listpack) element(file);
        if (has_listpack) expect(file, packed_next(&values, &value));
        if (has_listpack && file->err == OK) copy_string(file, value.bytes);
    }
    expect(file, !packed_next(&values, &value) && values.reader.err == OK);
    file->copies = false;
}

/* ---- values of modules: types/rdb/codec.h ---- */

/* Returns whether the field is an integer 0. */
static bool skip_field(struct file *file, uint64_t tag)
{
    expect(file, tag <= FIELD_STRING);
    if (tag == FIELD_SIGNED || tag == FIELD_UNSIGNED) return length(file) == 0;
    skip(file, tag == FIELD_FLOAT ? sizeof(float) : tag == FIELD_DOUBLE ? sizeof(double) : 0);
    if (tag == FIELD_STRING) string(file, UINT64_MAX, NULL);
    return false;
}

/* Without a key, the first field says whether the record is before or after the keys. The modules of Redis Stack write
 * such records even if they were never used, with nothing but zeros: those are not rejected. Nor are the records of
 * types that we have, whose values are all in their keys. */
static void skip_module(struct file *file, uint64_t id)
{
    char name[MODULE_NAME_SIZE], why[RDB_REASON_SIZE];
    module_name(id, name);
    bool is_ours = module_type(id, why) != TYPE_COUNT;
    bool is_empty =
        !file->item.has_key && option_word("ft_index0|scdtype00|graphdata|GearsType", name) >= 0;
    for (uint64_t tag, index = 0; (tag = length(file)) != FIELD_END; index++) {
        if (!skip_field(file, tag) && (index > 0 || tag > FIELD_UNSIGNED)) is_empty = false;
    }
    if (!is_empty && !is_ours) reject(file, "%s", why);
}

/* Adds a slice to the piece, unless it has only zeros. */
static void add_slice(struct file *file, uint64_t offset, struct bytes slice)
{
    if (slice.size == 0 ||
        (slice.at[0] == 0 && memcmp(slice.at, slice.at + 1, slice.size - 1) == 0))
        return;
    file->copies = true;
    (void)next(file, PIECE_UNTAGGED);
    writer_length(&file->value, offset + 1);
    copy_string(file, slice);
    file->copies = false;
}

/* `window` has the last slice, which runs may refer to, and then the one that is being expanded. */
static void expand_slices(struct file *file, uint64_t stored, uint64_t size)
{
    uint8_t window[2 * LZF_WINDOW + LZF_RUN_MAX];
    uint64_t offset = 0;
    size_t start = 0, done = 0;
    while (stored > 0 && file->err == OK) {
        uint8_t first = (uint8_t)number(file, 1);
        struct bytes more = take(file, lzf_run_size(first));
        expect(file,
            more.size < stored && lzf_run(first, more, window, &done, sizeof window) &&
                done - start <= size - offset);
        stored -= 1 + more.size;
        if (done - start < LZF_WINDOW) continue;
        add_slice(file, offset, bytes_of(window + start, LZF_WINDOW));
        offset += LZF_WINDOW;
        done -= start;
        memmove(window, window + start, done);
        start = LZF_WINDOW;
    }
    expect(file, done - start == size - offset);
    add_slice(file, offset, bytes_of(window + start, done - start));
}

/* Reads a string of any size. The fields from `start` on are not in the context yet. */
static void read_slices(struct file *file, size_t start)
{
    file->copies = false;
    uint64_t first = number(file, 1);
    bool is_integer = first >= STRING_INT8 && first <= STRING_INT32;
    if (is_integer) string_behind(file, first, UINT64_MAX, &file->text);
    uint64_t stored = first == STRING_LZF ? length(file) : 0;
    uint64_t size = is_integer ? file->text.size
        : first == STRING_LZF  ? length(file)
                               : length_behind(file, first);
    writer_length(&file->value, size);
    codec_put_bytes(&file->context, bytes_skip(content_of(&file->value), start));
    expect(file, file->context.size < PIECE_BYTES);
    if (is_integer) {
        add_slice(file, 0, content_of(&file->text));
    } else if (first == STRING_LZF) {
        expand_slices(file, stored, size);
    } else {
        for (uint64_t at = 0; at < size && file->err == OK; at += LZF_WINDOW)
            add_slice(file, at, take(file, size - at < LZF_WINDOW ? size - at : LZF_WINDOW));
    }
    writer_length(&file->value, 0);
    writer_length(&file->context, 0);
    file->copies = file->unsupported[0] == '\0';
}

static void read_module(struct file *file)
{
    char why[RDB_REASON_SIZE];
    uint64_t id = length(file);
    uint8_t type = module_type(id, why);
    if (type == TYPE_COUNT) {
        skip_module(file, id);
        return;
    }
    begin_pieces(file, FORM_MODULE);
    size_t start = file->value.size;
    (void)next(file, PIECE_UNTAGGED);
    writer_length(&file->value, id);
    for (uint64_t tag; (tag = length(file)) != FIELD_END;) {
        if (tag != FIELD_STRING || !file->copies) {
            (void)skip_field(file, tag);
        } else if (rdb_codec_of(type)->has_slices) {
            read_slices(file, start);
            start = file->value.size;
        } else {
            element(file);
        }
    }
    file->copies = false;
}

/* ---- search indexes ---- */

/* `fields` are those of the module's record: when it was saved | count | indexes. */
static void emit_indexes(
    struct file *file, struct work *work, uint16_t version, struct bytes fields)
{
    struct reader reader = {.rest = fields};
    (void)module_read_unsigned(&reader);
    uint64_t left = module_read_unsigned(&reader);
    file->item = (struct rdb_item){.kind = RDB_INDEX, .is_index = true};
    for (; left > 0 && reader.err == OK && file->err == OK; left--) {
        file->key.size = file->value.size = 0;
        const char *why = module_read_index(&reader, work, version, &file->key, &file->value);
        if (why != NULL) reject(file, "%s", why);
        emit(file, true);
        file->unsupported[0] = '\0';
    }
    if (left == 0) return;
    reject(file, "%llu further search indexes cannot be read", (unsigned long long)left);
}

static void read_module_record(struct file *file)
{
    char name[MODULE_NAME_SIZE];
    uint64_t id = length(file), database = file->item.database;
    uint16_t version = id % (1 << MODULE_VERSION_BITS);
    module_name(id, name);
    if (strcmp(name, INDEX_MODULE_NAME) != 0 || version < INDEX_VERSION_OLDEST ||
        version > INDEX_VERSION_NEWEST) {
        skip_module(file, id);
        return;
    }
    buffer_reset(&file->value, READ_SIZE);
    file->copies = true;
    for (uint64_t tag; (tag = length(file)) != FIELD_END;)
        (void)skip_field(file, tag);
    file->copies = false;
    if (file->err != OK || file->unsupported[0] != '\0') return;
    void *spare = NULL;
    struct buffer fields = file->value;
    struct work *work = fields.failed ? NULL : work_begin(0, &spare);
    file->value = (struct buffer){0};
    buffer_reset(&file->key, READ_SIZE);
    if (work != NULL) {
        emit_indexes(file, work, version, buffer_view(&fields));
        work_end(work, &spare);
    } else {
        file->err = ERR_NOMEM;
    }
    file->item = (struct rdb_item){.database = database};
    buffer_deinit(&fields);
    free(spare);
}

/* Turns the field that rdb_file_index() has written into its item. */
static void emit_own_index(struct file *file)
{
    struct codec_reader in = {.rest = content_of(&file->value)};
    struct rdb_item item = {.kind = RDB_INDEX, .is_index = true, .is_last = true};
    item.database = codec_get_u32(&in);
    item.key = codec_get_text(&in);
    item.value = in.rest;
    expect(file, !in.failed);
    if (file->err == OK && !file->visit(file->ctx, &item)) file->err = ERR_CLOSED;
}

/* ---- what only Redis has ---- */

/* count | has a cursor | [cursor] | (index, tag, value)* */
static void skip_array(struct file *file)
{
    enum { INTEGER = 1, REAL = 2 };
    reject(file, ARRAY_TEXT);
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
    bool has_template = form_has_template(code, file->version);
    expect(file, form != NULL || has_template || code == FORM_MODULE || code == FORM_ARRAY);
    string(file, VALUE_SIZE_MAX, &file->key);
    file->item.has_key = true;
    file->item.kind = RDB_STRING;
    if (file->key.size > KEY_SIZE_MAX) {
        reject(file, "the key is too long: %zu bytes, and the limit is %d", file->key.size,
            (int)KEY_SIZE_MAX);
    }
    if (has_template) {
        read_with_template(file, code);
    } else if (form == NULL) {
        (code == FORM_MODULE ? read_module : skip_array)(file);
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
        if (code != OPCODE_FIELD || file->unsupported[0] != '\0' ||
            !bytes_is_word(content_of(&file->key), INDEX_FIELD_NAME))
            break;
        emit_own_index(file);
        return;
    case OPCODE_MODULE:
        read_module_record(file);
        if (file->unsupported[0] == '\0') return;
        break;
    case OPCODE_TEMPLATE:
        expect(file, file->version == VERSION_TEMPLATES);
        read_template(file);
        return;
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
    if (is_valkey ? version != VERSION_VALKEY : version > VERSION_TEMPLATES) {
        fail(file, ERR_UNSUPPORTED,
            "its format version, %.*s, is newer than that of Redis 8.10 and Valkey 9.1",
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
    buffer_deinit(&file.text);
    buffer_deinit(&file.names);
    table_deinit(&file.templates);
    for (struct template *older; file.newest != NULL; file.newest = older) {
        older = file.newest->older;
        free(file.newest);
    }
    return file.err;
}
