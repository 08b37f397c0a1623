#include "types/rdb/rdb_internal.h"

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

bool rdb_write_collection(struct buffer *out, struct collection *collection, uint64_t size_max)
{
    static const uint8_t plain_forms[TYPE_COUNT] = {[TYPE_LIST] = FORM_LIST,
        [TYPE_SET] = FORM_SET,
        [TYPE_HASH] = FORM_HASH,
        [TYPE_ZSET] = FORM_ZSET};
    uint8_t type = collection_type(collection);
    if (type == TYPE_STREAM) return rdb_write_stream(out, collection, size_max);
    bool expiring = has_expiring_fields(collection);
    struct element element;
    writer_number(out, expiring ? FORM_VALKEY_EXPIRING : plain_forms[type], 1);
    writer_length(out, collection_count(collection));
    collection_walk(collection, 0, 0);
    while (!out->failed && collection_next(collection, &element)) {
        if (type != TYPE_LIST) writer_string(out, element.member);
        if (type == TYPE_LIST || type == TYPE_HASH) writer_string(out, element.value);
        if (type == TYPE_ZSET) codec_put_bytes(out, bytes_of(&element.score, sizeof element.score));
        int64_t when = element.expires_ms != 0 ? element.expires_ms : VALKEY_NEVER;
        if (expiring) writer_number(out, (uint64_t)when, 8);
        if (out->size + FOOTER_SIZE > size_max) return false;
    }
    writer_footer(out, expiring ? VERSION_VALKEY : VERSION_COMMON);
    return true;
}
