#include "cluster/codec/change.h"

enum { CHANGE_HEAD = 33, ASKS_VALUES = 1, ASKS_WAITS = 2 };

static void store_place(uint8_t *at, struct place place)
{
    store_u64(at, place.index);
    store_u32(at + 8, place.effect);
}

static struct place load_place(const uint8_t *at)
{
    return (struct place){load_u64(at), load_u32(at + 8)};
}

void change_put(struct buffer *out, const struct change *change)
{
    size_t size = CHANGE_HEAD + change->key.size + change->value.size;
    uint8_t *at = buffer_reserve(out, size);
    if (at == NULL) {
        out->failed = true;
        return;
    }
    store_place(at, change->place);
    at[12] = change->kind;
    at[13] = change->type;
    at[14] = change->ends_entry;
    store_u16(at + 15, change->bucket);
    store_u64(at + 17, change->author);
    store_u32(at + 25, (uint32_t)change->key.size);
    store_u32(at + 29, (uint32_t)change->value.size);
    at += CHANGE_HEAD;
    if (change->key.size > 0) memcpy(at, change->key.at, change->key.size);
    if (change->value.size > 0) memcpy(at + change->key.size, change->value.at, change->value.size);
    buffer_wrote(out, size);
}

bool change_next(struct bytes *rest, struct change *change_out)
{
    if (rest->size < CHANGE_HEAD) return false;
    const uint8_t *at = rest->at;
    size_t key_size = load_u32(at + 25), value_size = load_u32(at + 29);
    if (at[12] < CHANGE_PUT || at[12] > CHANGE_CLEAR) return false;
    if (key_size + value_size > rest->size - CHANGE_HEAD) return false;
    *change_out = (struct change){.place = load_place(at),
        .kind = at[12],
        .type = at[13],
        .ends_entry = at[14] != 0,
        .bucket = load_u16(at + 15),
        .author = load_u64(at + 17),
        .key = bytes_of(at + CHANGE_HEAD, key_size),
        .value = bytes_of(at + CHANGE_HEAD + key_size, value_size)};
    *rest = bytes_skip(*rest, CHANGE_HEAD + key_size + value_size);
    return true;
}

void changes_put_request(struct buffer *out, const struct changes_request *request)
{
    forward_put_head(out, FORWARD_CHANGES);
    codec_put_u64(out, request->from.index);
    codec_put_u32(out, request->from.effect);
    codec_put_u64(out, request->last);
    codec_put_u16(out, request->bucket);
    codec_put_u8(out, (request->values ? ASKS_VALUES : 0) | (request->waits ? ASKS_WAITS : 0));
    codec_put_text(out, request->prefix);
}

void changes_get_request(struct codec_reader *reader, struct changes_request *request_out)
{
    request_out->from.index = codec_get_u64(reader);
    request_out->from.effect = codec_get_u32(reader);
    request_out->last = codec_get_u64(reader);
    request_out->bucket = codec_get_u16(reader);
    uint8_t flags = codec_get_u8(reader);
    request_out->values = (flags & ASKS_VALUES) != 0;
    request_out->waits = (flags & ASKS_WAITS) != 0;
    request_out->prefix = codec_get_text(reader);
}

void changes_put_reply(uint8_t at[CHANGES_REPLY_HEAD], const struct changes_reply *reply)
{
    at[0] = reply->found;
    store_u64(at + 1, reply->table);
    store_place(at + 9, reply->from);
    store_place(at + 21, reply->to);
    store_u64(at + 33, (uint64_t)reply->time_ms);
}

bool changes_get_reply(struct bytes bytes, struct changes_reply *reply_out)
{
    const uint8_t *at = bytes.at;
    if (bytes.size < CHANGES_REPLY_HEAD || at[0] > CHANGES_GONE) return false;
    *reply_out = (struct changes_reply){.found = at[0],
        .table = load_u64(at + 1),
        .from = load_place(at + 9),
        .to = load_place(at + 21),
        .time_ms = (int64_t)load_u64(at + 33),
        .changes = bytes_skip(bytes, CHANGES_REPLY_HEAD)};
    struct bytes rest = reply_out->changes;
    struct change change;
    while (change_next(&rest, &change)) {
        if (place_is_before(change.place, reply_out->from) ||
            !place_is_before(change.place, reply_out->to))
            return false;
    }
    return rest.size == 0 && reply_out->from.index > 0 &&
        !place_is_before(reply_out->to, reply_out->from);
}
