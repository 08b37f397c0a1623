#include "types/collection/paged_string.h"
#include "types/rdb/codec.h"

/* Only the plain forms are written, and nothing is compressed: whoever reads them packs what is small as it likes. */

void rdb_write_string(struct buffer *out, struct bytes string)
{
    writer_number(out, FORM_STRING, 1);
    writer_string(out, string);
    writer_footer(out, VERSION_COMMON);
}

void rdb_write_library(struct buffer *out, struct bytes text)
{
    writer_number(out, FORM_LIBRARY, 1);
    writer_string(out, text);
}

void rdb_end_libraries(struct buffer *out)
{
    writer_footer(out, VERSION_LIBRARIES);
}

/* Those that have expired, and are not removed yet, do not count. */
static bool has_expiring_fields(struct collection *collection)
{
    struct element element;
    if (collection_next_expiry(collection) == 0) return false;
    collection_walk(collection, 0, WALK_NO_VALUES);
    while (collection_next(collection, &element)) {
        if (element.expires_ms != 0) return true;
    }
    return false;
}

static uint64_t redis_time(int64_t expires_ms)
{
    return (uint64_t)expires_ms < REDIS_EXPIRY_MAX ? (uint64_t)expires_ms : REDIS_EXPIRY_MAX;
}

uint16_t rdb_write_elements(struct rdb_writer *writer, struct collection *collection)
{
    static const uint8_t plain_forms[TYPE_COUNT] = {[TYPE_LIST] = FORM_LIST,
        [TYPE_SET] = FORM_SET,
        [TYPE_HASH] = FORM_HASH,
        [TYPE_ZSET] = FORM_ZSET};
    struct buffer *out = writer->out;
    uint8_t type = collection_type(collection), form = plain_forms[type];
    ASSERT(form != FORM_STRING);
    if (writer->version >= VERSION_FIELD_EXPIRY && has_expiring_fields(collection))
        form = writer->version == VERSION_VALKEY ? FORM_VALKEY_EXPIRING : FORM_EXPIRING;
    struct element element;
    uint64_t first_ms = form == FORM_EXPIRING ? redis_time(collection_next_expiry(collection)) : 0;
    writer_begin_value(writer, form);
    if (form == FORM_EXPIRING) writer_number(out, first_ms, 8);
    writer_length(out, collection_count(collection));
    collection_walk(collection, 0, 0);
    while (writer_goes_on(writer) && collection_next(collection, &element)) {
        int64_t when = element.expires_ms != 0 ? element.expires_ms : VALKEY_NEVER;
        if (form == FORM_EXPIRING)
            writer_length(out, when > 0 ? redis_time(when) - first_ms + 1 : 0);
        if (type != TYPE_LIST) writer_long_string(writer, element.member);
        if (type == TYPE_LIST || type == TYPE_HASH) writer_long_string(writer, element.value);
        if (type == TYPE_ZSET) codec_put_bytes(out, bytes_of(&element.score, sizeof element.score));
        if (form == FORM_VALKEY_EXPIRING) writer_number(out, (uint64_t)when, 8);
    }
    return form == FORM_VALKEY_EXPIRING ? VERSION_VALKEY : VERSION_COMMON;
}

bool rdb_write_collection(struct buffer *out, struct collection *collection, uint64_t size_max)
{
    struct rdb_writer writer = {.out = out, .size_max = size_max, .version = VERSION_VALKEY};
    uint16_t version = rdb_codec_of(collection_type(collection))->write(&writer, collection);
    if (out->size + FOOTER_SIZE > writer.size_max) return false;
    writer_footer(out, version);
    return true;
}

/* ---- files ---- */

uint32_t rdb_hash_features(struct collection *hash)
{
    return has_expiring_fields(hash) ? RDB_FIELD_EXPIRY : 0;
}

uint32_t rdb_file_begin(struct rdb_writer *writer, enum rdb_target target, uint32_t features)
{
    static const uint32_t known[] = {[RDB_FOR_REDIS_7] = RDB_DISPUTED_SIZE,
        [RDB_FOR_REDIS_8] = RDB_DISPUTED_SIZE | RDB_FIELD_EXPIRY | RDB_STREAM_CLAIMS,
        [RDB_FOR_REDIS_8_0] = RDB_DISPUTED_SIZE | RDB_FIELD_EXPIRY,
        [RDB_FOR_VALKEY] = RDB_DISPUTED_SIZE | RDB_FIELD_EXPIRY};
    uint32_t used = features & known[target];
    writer->version = VERSION_LIBRARIES;
    if (target == RDB_FOR_VALKEY)
        writer->version = used != 0 ? VERSION_VALKEY : VERSION_STREAM_ACTIVE;
    if (target == RDB_FOR_REDIS_8)
        writer->version = used > RDB_FIELD_EXPIRY ? VERSION_REDIS : VERSION_FIELD_EXPIRY;
    if (target == RDB_FOR_REDIS_8_0) writer->version = VERSION_FIELD_EXPIRY;
    writer->database = UINT64_MAX;
    buffer_printf(writer->out, writer->version == VERSION_VALKEY ? "VALKEY%03u" : "REDIS%04u",
        writer->version);
    return features & ~used;
}

const char *rdb_file_needs(const struct rdb_writer *writer)
{
    if (writer->version == VERSION_VALKEY) return "Valkey 9";
    return writer->version == VERSION_REDIS ? "Redis 8.8" : NULL;
}

void rdb_file_key(
    struct rdb_writer *writer, uint64_t database, struct bytes key, int64_t expires_ms)
{
    (void)writer_goes_on(writer);
    if (database != writer->database) {
        writer_number(writer->out, OPCODE_DATABASE, 1);
        writer_length(writer->out, database);
    }
    if (expires_ms != 0) {
        writer_number(writer->out, OPCODE_EXPIRY_MS, 1);
        writer_number(writer->out, (uint64_t)expires_ms, 8);
    }
    writer->database = database;
    writer->key = key;
}

void rdb_file_string(struct rdb_writer *writer, struct bytes string)
{
    writer_begin_value(writer, FORM_STRING);
    writer_long_string(writer, string);
}

uint16_t rdb_write_paged_string(struct rdb_writer *writer, struct collection *string)
{
    uint64_t size = paged_string_size(string);
    writer_begin_value(writer, FORM_STRING);
    writer_length(writer->out, size);
    for (uint64_t offset = 0; offset < size && writer_goes_on(writer); offset += WRITER_CHUNK) {
        size_t piece = size - offset < WRITER_CHUNK ? size - offset : WRITER_CHUNK;
        uint8_t *at = buffer_reserve(writer->out, piece);
        if (at == NULL) break;
        paged_string_read(string, offset, piece, at);
        buffer_wrote(writer->out, piece);
    }
    return VERSION_COMMON;
}

void rdb_file_collection(struct rdb_writer *writer, struct collection *collection)
{
    (void)rdb_codec_of(collection_type(collection))->write(writer, collection);
}

void rdb_file_set(struct rdb_writer *writer, struct bytes members,
    bool (*next)(struct bytes *members, struct bytes *member_out))
{
    struct bytes member;
    uint64_t count = 0;
    for (struct bytes rest = members; next(&rest, &member);)
        count++;
    writer_begin_value(writer, FORM_SET);
    writer_length(writer->out, count);
    while (next(&members, &member))
        writer_string(writer->out, member);
}

void rdb_file_index(
    struct rdb_writer *writer, uint32_t database, struct bytes name, struct bytes definition)
{
    writer_number(writer->out, OPCODE_FIELD, 1);
    writer_string(writer->out, bytes_of_text(INDEX_FIELD_NAME));
    writer_length(writer->out, 2 * sizeof(uint32_t) + name.size + definition.size);
    codec_put_u32(writer->out, database);
    codec_put_text(writer->out, name);
    codec_put_bytes(writer->out, definition);
}

void rdb_file_end(struct rdb_writer *writer)
{
    writer_number(writer->out, OPCODE_END, 1);
    if (writer_flush(writer, 0)) writer_number(writer->out, writer->crc, 8);
    (void)writer_flush(writer, 0);
}
