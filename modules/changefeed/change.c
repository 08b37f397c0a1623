#include "modules/changefeed/change.h"

enum { CHANGE_HEAD = 33, ASKS_VALUES = 1, ASKS_WAITS = 2 };

static void put_place(struct buffer *out, struct place place)
{
    codec_put_u64(out, place.index);
    codec_put_u32(out, place.effect);
}

static struct place get_place(struct codec_reader *in)
{
    uint64_t index = codec_get_u64(in);
    return (struct place){index, codec_get_u32(in)};
}

void change_put(struct buffer *out, const struct change *change)
{
    if (buffer_reserve(out, CHANGE_HEAD + change->key.size + change->value.size) == NULL) return;
    put_place(out, change->place);
    codec_put_u8(out, change->kind);
    codec_put_u8(out, change->type);
    codec_put_u8(out, change->ends_entry);
    codec_put_u16(out, change->bucket);
    codec_put_u64(out, change->author);
    codec_put_u32(out, (uint32_t)change->key.size);
    codec_put_u32(out, (uint32_t)change->value.size);
    codec_put_bytes(out, change->key);
    codec_put_bytes(out, change->value);
}

bool change_next(struct bytes *rest, struct change *change_out)
{
    struct codec_reader in = {.rest = *rest};
    struct change change = {.place = get_place(&in)};
    change.kind = codec_get_u8(&in);
    change.type = codec_get_u8(&in);
    change.ends_entry = codec_get_u8(&in) != 0;
    change.bucket = codec_get_u16(&in);
    change.author = codec_get_u64(&in);
    size_t key_size = codec_get_u32(&in), value_size = codec_get_u32(&in);
    change.key = codec_get_bytes(&in, key_size);
    change.value = codec_get_bytes(&in, value_size);
    if (in.failed || change.kind < CHANGE_PUT || change.kind > CHANGE_CLEAR) return false;
    *change_out = change;
    *rest = in.rest;
    return true;
}

void changes_put_request(struct buffer *out, const struct changes_request *request)
{
    forward_put_head(out, FORWARD_CHANGES);
    put_place(out, request->from);
    codec_put_u64(out, request->last);
    codec_put_u16(out, request->bucket);
    codec_put_u8(out, (request->values ? ASKS_VALUES : 0) | (request->waits ? ASKS_WAITS : 0));
    codec_put_text(out, request->prefix);
    codec_put_bytes(out, request->marks);
}

void changes_put_mark(struct buffer *marks, uint16_t bucket, struct bytes prefix)
{
    codec_put_u16(marks, bucket);
    codec_put_text(marks, prefix);
}

void changes_get_request(struct codec_reader *reader, struct changes_request *request_out)
{
    request_out->from = get_place(reader);
    request_out->last = codec_get_u64(reader);
    request_out->bucket = codec_get_u16(reader);
    uint8_t flags = codec_get_u8(reader);
    request_out->values = (flags & ASKS_VALUES) != 0;
    request_out->waits = (flags & ASKS_WAITS) != 0;
    request_out->prefix = codec_get_text(reader);
    request_out->marks = codec_get_bytes(reader, reader->rest.size);
}

void changes_put_reply(uint8_t at[CHANGES_REPLY_HEAD], const struct changes_reply *reply)
{
    struct buffer out = buffer_fixed(at, CHANGES_REPLY_HEAD);
    codec_put_u8(&out, reply->found);
    codec_put_u64(&out, reply->table);
    put_place(&out, reply->from);
    put_place(&out, reply->to);
    codec_put_u64(&out, (uint64_t)reply->time_ms);
}

bool changes_get_reply(struct bytes bytes, struct changes_reply *reply_out)
{
    struct codec_reader in = {.rest = bytes};
    *reply_out = (struct changes_reply){.found = codec_get_u8(&in)};
    reply_out->table = codec_get_u64(&in);
    reply_out->from = get_place(&in);
    reply_out->to = get_place(&in);
    reply_out->time_ms = (int64_t)codec_get_u64(&in);
    reply_out->changes = in.rest;
    if (in.failed || reply_out->found > CHANGES_GONE) return false;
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
