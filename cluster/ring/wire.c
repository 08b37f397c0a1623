#include "cluster/ring/wire.h"

#include "base/check.h"
#include "base/codec.h"

size_t chord_wire_encode(uint8_t *at, const struct chord_message *message)
{
    ASSERT(message->type >= CHORD_FIND && message->type <= CHORD_LEAVE);
    ASSERT(message->count <= CHORD_HOPS_MAX);
    struct buffer out = buffer_fixed(at, CHORD_WIRE_MAX);
    codec_put_u8(&out, CHORD_WIRE_VERSION);
    codec_put_u8(&out, message->type);
    codec_put_u8(&out, message->purpose);
    codec_put_u8(&out, message->last);
    codec_put_u32(&out, message->count);
    codec_put_u32(&out, message->origin);
    codec_put_u32(&out, message->request);
    codec_put_u64(&out, message->key);
    codec_put_u64(&out, message->value);
    for (uint32_t i = 0; i < message->count; i++)
        codec_put_u32(&out, message->nodes[i]);
    return out.size;
}

/* Lookups have an origin; only a node without a predecessor names none. */
static bool makes_sense(const struct chord_message *message)
{
    bool neighbours = message->type == CHORD_NEIGHBOURS || message->type == CHORD_LEAVE;
    if (message->type == CHORD_FIND && (message->origin == 0 || message->count == 0)) return false;
    if (neighbours && (message->count == 0 || message->count > 1 + CHORD_SUCCESSORS)) return false;
    for (uint32_t i = neighbours ? 1 : 0; i < message->count; i++) {
        if (message->nodes[i] == 0) return false;
    }
    return true;
}

enum err chord_wire_decode(struct bytes bytes, struct chord_message *message_out)
{
    struct codec_reader in = {.rest = bytes};
    if (codec_get_u8(&in) != CHORD_WIRE_VERSION) return ERR_CORRUPT;
    uint8_t type = codec_get_u8(&in), purpose = codec_get_u8(&in), last = codec_get_u8(&in);
    uint32_t count = codec_get_u32(&in);
    if (type < CHORD_FIND || type > CHORD_LEAVE || purpose > CHORD_FOR_FINGER) return ERR_CORRUPT;
    if (last > 1 || count > CHORD_HOPS_MAX) return ERR_CORRUPT;
    *message_out = (struct chord_message){
        .type = type, .purpose = purpose, .last = last != 0, .count = (uint8_t)count};
    message_out->origin = codec_get_u32(&in);
    message_out->request = codec_get_u32(&in);
    message_out->key = codec_get_u64(&in);
    message_out->value = codec_get_u64(&in);
    for (uint32_t i = 0; i < count; i++)
        message_out->nodes[i] = codec_get_u32(&in);
    return !in.failed && makes_sense(message_out) ? OK : ERR_CORRUPT;
}
