#include "cluster/map/bucket_record.h"

#include "base/codec.h"
#include "base/text.h"
#include "cluster/map/map.h"

enum { ID_SIZE = 2, MODE_SIZE = 5, TOGETHER_SIZE = 12 };

/* The layout of a record that does not state one. */
static struct bucket_layout implied_layout(bool together)
{
    return (struct bucket_layout){.wish = together ? LAYOUT_TOGETHER : LAYOUT_AUTO};
}

static void encode_layout(const struct bucket_layout *layout, uint8_t *at)
{
    struct buffer out = buffer_fixed(at, BUCKET_RECORD_MAX - TOGETHER_SIZE);
    codec_put_u8(&out, layout->wish);
    codec_put_u8(&out, layout->failure);
    codec_put_u8(&out, layout->flipped);
    codec_put_u32(&out, layout->switched);
    codec_put_u64(&out, layout->version_base);
    codec_put_u32(&out, layout->attempt);
    codec_put_u16(&out, layout->to_slot);
    codec_put_u64(&out, layout->bytes);
    codec_put_u64(&out, layout->copied);
    codec_put_u64(&out, layout->limit);
    codec_put_u16(&out, layout->source);
}

static bool decode_layout(struct bytes bytes, struct bucket_layout *layout)
{
    struct codec_reader in = {.rest = bytes};
    layout->wish = codec_get_u8(&in);
    layout->failure = codec_get_u8(&in);
    layout->flipped = codec_get_u8(&in) != 0;
    layout->switched = codec_get_u32(&in);
    layout->version_base = codec_get_u64(&in);
    layout->attempt = codec_get_u32(&in);
    layout->to_slot = codec_get_u16(&in);
    layout->bytes = codec_get_u64(&in);
    layout->copied = codec_get_u64(&in);
    layout->limit = codec_get_u64(&in);
    layout->source = codec_at_end(&in) ? 0 : codec_get_u16(&in);
    return codec_at_end(&in) && layout->source < NODE_BUCKETS_MAX && layout->wish < LAYOUT_WISHES &&
        layout->failure < REGROUP_FAILURES &&
        (layout->to_slot < MAP_SLOTS || layout->to_slot == SLOT_SPREAD);
}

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
    const struct bucket_layout *layout = &settings->layout;
    encode_layout(layout, at + TOGETHER_SIZE);
    if (layout->wish != implied_layout(settings->together).wish || layout->failure != 0 ||
        layout->switched != 0 || layout->attempt != 0 || layout->version_base != 0)
        return layout->source != 0 ? BUCKET_RECORD_MAX : BUCKET_RECORD_LAYOUT;
    if (settings->together || record->closing != 0) return TOGETHER_SIZE;
    return settings->mode == BUCKET_LEADER ? ID_SIZE : MODE_SIZE;
}

bool bucket_record_decode(struct bytes value, struct bucket_record *record_out)
{
    uint8_t at[BUCKET_RECORD_MAX] = {0};
    if (value.size != ID_SIZE && value.size != MODE_SIZE && value.size != TOGETHER_SIZE &&
        value.size != BUCKET_RECORD_LAYOUT && value.size != BUCKET_RECORD_MAX)
        return false;
    memcpy(at, value.at, value.size);
    struct bucket_layout layout = implied_layout(at[5] != 0);
    if (load_u16(at + 6) >= MAP_SLOTS ||
        (value.size > TOGETHER_SIZE && !decode_layout(bytes_skip(value, TOGETHER_SIZE), &layout)))
        return false;
    *record_out = (struct bucket_record){.id = load_u16(at),
        .settings = {.mode = at[2],
            .policy = at[3],
            .tree = at[4],
            .together = at[5] != 0,
            .slot = load_u16(at + 6),
            .layout = layout},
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

static const char database_prefix[] = "duramen.db.";

bool database_of_name(struct bytes name, uint16_t *database_out)
{
    uint64_t number;
    bool padded = name.size > 1 && name.at[0] == '0';
    if (padded || !bytes_decimal(name, DATABASES_MAX - 1, &number)) return false;
    *database_out = (uint16_t)number;
    return true;
}

static bool needs_prefix(struct bytes name)
{
    uint16_t database;
    return database_of_name(name, &database) && database >= NODE_BUCKETS_NUMBERED;
}

struct bytes bucket_shown_name(struct bytes stored)
{
    struct bytes name = stored;
    return text_take_prefix(&name, database_prefix) && needs_prefix(name) ? name : stored;
}

const char *bucket_name_prefix(struct bytes name)
{
    return needs_prefix(name) ? database_prefix : "";
}

struct stored_bucket staging_record_target(struct bytes value)
{
    if (value.size != STAGING_ENTERED_SIZE) return (struct stored_bucket){.owner = STORED_NO_OWNER};
    return stored_decode(load_u16(value.at + sizeof(uint32_t)));
}

void staging_record_reset(uint8_t *value, size_t size)
{
    if (size >= sizeof(uint32_t)) store_u32(value, 0);
}
