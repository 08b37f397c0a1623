#include "cluster/rdb/rdb_internal.h"

/* Only the plain forms are written, and nothing is compressed: whoever reads them packs what is small as it likes. */

static void put(struct buffer *out, const void *at, size_t size)
{
    if (buffer_append(out, at, size) != OK) out->failed = true;
}

/* The lowest `size` bytes, little-endian. */
static void put_number(struct buffer *out, uint64_t number, size_t size)
{
    put(out, &number, size);
}

static void put_length(struct buffer *out, uint64_t length)
{
    size_t size = length < LENGTH_14 ? 1 : length < 1 << 14 ? 2 : length <= UINT32_MAX ? 4 : 8;
    if (size == 2) length |= LENGTH_14 << 8;
    if (size > 2) put_number(out, size == 4 ? LENGTH_32 : LENGTH_64, 1);
    put_number(out, __builtin_bswap64(length) >> (64 - 8 * size), size);
}

static void put_string(struct buffer *out, struct bytes string)
{
    int64_t number;
    if (bytes_integer(string, &number) && number == (int32_t)number) {
        uint32_t order = number == (int8_t)number ? 0 : number == (int16_t)number ? 1 : 2;
        put_number(out, STRING_INT8 + order, 1);
        put_number(out, (uint64_t)number, (size_t)1 << order);
    } else {
        put_length(out, string.size);
        put(out, string.at, string.size);
    }
}

static void put_footer(struct buffer *out, uint16_t version)
{
    put_number(out, version, 2);
    if (!out->failed) put_number(out, rdb_crc64(buffer_view(out)), 8);
}

void rdb_write_string(struct buffer *out, struct bytes string)
{
    put_number(out, FORM_STRING, 1);
    put_string(out, string);
    put_footer(out, VERSION_COMMON);
}

void rdb_write_library(struct buffer *out, struct bytes text)
{
    put_number(out, FORM_LIBRARY, 1);
    put_string(out, text);
}

void rdb_end_libraries(struct buffer *out)
{
    put_footer(out, VERSION_LIBRARIES);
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

bool rdb_write_collection(struct buffer *out, struct collection *collection, uint64_t size_max)
{
    static const uint8_t plain_forms[TYPE_COUNT] = {[TYPE_LIST] = FORM_LIST,
        [TYPE_SET] = FORM_SET,
        [TYPE_HASH] = FORM_HASH,
        [TYPE_ZSET] = FORM_ZSET};
    uint8_t type = collection_type(collection);
    bool expiring = has_expiring_fields(collection);
    struct element element;
    put_number(out, expiring ? FORM_VALKEY_EXPIRING : plain_forms[type], 1);
    put_length(out, collection_count(collection));
    collection_walk(collection, 0, 0);
    while (!out->failed && collection_next(collection, &element)) {
        if (type != TYPE_LIST) put_string(out, element.member);
        if (type == TYPE_LIST || type == TYPE_HASH) put_string(out, element.value);
        if (type == TYPE_ZSET) put(out, &element.score, sizeof element.score);
        int64_t when = element.expires_ms != 0 ? element.expires_ms : VALKEY_NEVER;
        if (expiring) put_number(out, (uint64_t)when, 8);
        if (out->size + FOOTER_SIZE > size_max) return false;
    }
    put_footer(out, expiring ? VERSION_VALKEY : VERSION_COMMON);
    return true;
}
