#include "cluster/map/bucket_record.h"

#include "base/codec.h"
#include "base/registry.h"
#include "cluster/map/map.h"

enum { ID_SIZE = 2, MODE_SIZE = 5 };

size_t bucket_record_encode(const struct bucket_record *record, uint8_t at[BUCKET_RECORD_MAX])
{
    const struct bucket_settings *settings = &record->settings;
    store_u16(at, record->id);
    at[2] = settings->mode;
    at[3] = settings->policy;
    at[4] = settings->tree;
    at[5] = settings->together;
    store_u16(at + 6, settings->slot);
    store_u32(at + 8, record->closing);
    if (settings->together || record->closing != 0) return BUCKET_RECORD_MAX;
    return settings->mode == BUCKET_LEADER ? ID_SIZE : MODE_SIZE;
}

bool bucket_record_decode(struct bytes value, struct bucket_record *record_out)
{
    uint8_t at[BUCKET_RECORD_MAX] = {0};
    if (value.size != ID_SIZE && value.size != MODE_SIZE && value.size != BUCKET_RECORD_MAX)
        return false;
    memcpy(at, value.at, value.size);
    if (load_u16(at + 6) >= MAP_SLOTS) return false;
    *record_out = (struct bucket_record){.id = load_u16(at),
        .settings = {.mode = at[2],
            .policy = at[3],
            .tree = at[4],
            .together = at[5] != 0,
            .slot = load_u16(at + 6)},
        .closing = load_u32(at + 8)};
    return true;
}

void quota_wish_apply(const struct quota_wish *wish, struct bucket_quota *quota)
{
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        if ((wish->given >> i & 1) != 0) quota->most.of[i] = wish->quota.most.of[i];
    }
    if ((wish->given & QUOTA_GIVES_POLICY) != 0) quota->policy = wish->quota.policy;
    quota->serial++;
}

void quota_encode(const struct bucket_quota *quota, uint8_t at[QUOTA_RECORD_SIZE])
{
    struct buffer out = buffer_fixed(at, QUOTA_RECORD_SIZE);
    codec_put_u64(&out, (uint64_t)quota->most.of[QUOTA_KEYS]);
    codec_put_u64(&out, (uint64_t)quota->most.of[QUOTA_BYTES]);
    codec_put_u32(&out, quota->serial);
    codec_put_u8(&out, quota->policy);
}

bool quota_decode(struct bytes record, struct bucket_quota *quota_out)
{
    struct codec_reader in = {.rest = record};
    uint64_t keys = codec_get_u64(&in), bytes = codec_get_u64(&in);
    uint32_t serial = codec_get_u32(&in);
    uint8_t policy = codec_get_u8(&in);
    if (!codec_at_end(&in) || keys > QUOTA_MAX || bytes > QUOTA_MAX || policy >= QUOTA_POLICIES)
        return false;
    *quota_out = (struct bucket_quota){
        .most = {{(int64_t)keys, (int64_t)bytes}}, .serial = serial, .policy = policy};
    return true;
}

bool quota_decode_entry(struct bytes key, struct bytes value, uint32_t id_end, uint16_t *id_out,
    struct bucket_quota *quota_out)
{
    struct bytes prefix = bytes_of_text(META_QUOTA_PREFIX);
    uint64_t id;
    if (!bytes_have_prefix(key, prefix) ||
        !bytes_decimal(bytes_skip(key, prefix.size), id_end - 1, &id) ||
        !quota_decode(value, quota_out))
        return false;
    *id_out = (uint16_t)id;
    return true;
}
