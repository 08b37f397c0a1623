#include "types/rdb/codec.h"

#define CODEC_ROW(constant, number, stem, ...) [constant] = &stem##_rdb,

const struct rdb_codec *rdb_codec_of(uint8_t type)
{
    static const struct rdb_codec *const codecs[] = {REGISTRY_VALUE_TYPES(CODEC_ROW, CODEC_ROW)};
    ASSERT(type == TYPE_STRING || type_is_collection(type));
    return codecs[type];
}

enum err rdb_read_collection(
    struct work *work, const struct rdb_payload *payload, struct collection *collection)
{
    ASSERT(payload->type != TYPE_STRING);
    return rdb_codec_of(payload->type)->read(work, payload, collection);
}

uint32_t rdb_features(struct collection *collection)
{
    const struct rdb_codec *codec = rdb_codec_of(collection_type(collection));
    return codec->features != NULL ? codec->features(collection) : 0;
}

bool rdb_target_loads(enum rdb_target target, uint8_t type)
{
    return target != RDB_FOR_VALKEY || value_type_row(type)->module == NULL ||
        rdb_codec_of(type)->is_in_valkey;
}

const struct rdb_codec string_rdb = {.write = rdb_write_paged_string};
const struct rdb_codec list_rdb = {.read = rdb_read_elements, .write = rdb_write_elements};
const struct rdb_codec set_rdb = {.read = rdb_read_elements, .write = rdb_write_elements};
const struct rdb_codec zset_rdb = {.read = rdb_read_elements, .write = rdb_write_elements};
const struct rdb_codec hash_rdb = {
    .read = rdb_read_elements, .write = rdb_write_elements, .features = rdb_hash_features};
const struct rdb_codec stream_rdb = {
    .read = rdb_read_stream, .write = rdb_write_stream, .features = rdb_stream_features};
