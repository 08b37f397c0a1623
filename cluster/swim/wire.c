#include "cluster/swim/wire.h"

#include "base/check.h"
#include "base/codec.h"
#include "cluster/swim/swim.h"

_Static_assert(SWIM_HEADER_BYTES + SWIM_UPDATES_MAX * SWIM_UPDATE_BYTES <= SWIM_MESSAGE_MAX,
    "a full message fits");

static void update_encode(struct buffer *out, const struct swim_update *update)
{
    ASSERT(update->node != 0);
    ASSERT(update->state <= SWIM_LEFT);
    ASSERT_IF(update->accuser != 0, update->state == SWIM_SUSPECT);
    ASSERT(update->incarnation <= SWIM_INCARNATION_MAX);
    codec_put_u16(out, update->node);
    codec_put_u16(out, update->accuser);
    codec_put_u8(out, update->state);
    codec_put_u8(out, 0);
    codec_put_u64(out, update->incarnation);
}

uint16_t swim_wire_encode(uint8_t *at, const struct swim_wire *wire)
{
    ASSERT(wire->type >= SWIM_PING && wire->type <= SWIM_GOSSIP);
    ASSERT(wire->state == SWIM_ALIVE || wire->state == SWIM_LEFT);
    ASSERT(wire->count <= SWIM_UPDATES_MAX);
    ASSERT(wire->target != 0);
    struct buffer out = buffer_fixed(at, SWIM_MESSAGE_MAX);
    codec_put_u8(&out, SWIM_WIRE_VERSION);
    codec_put_u8(&out, wire->type);
    codec_put_u8(&out, wire->state);
    codec_put_u8(&out, wire->count);
    codec_put_u32(&out, wire->sequence);
    codec_put_u64(&out, wire->incarnation);
    codec_put_u16(&out, wire->target);
    codec_put_u16(&out, 0);
    for (unsigned i = 0; i < wire->count; i++)
        update_encode(&out, &wire->updates[i]);
    return (uint16_t)out.size;
}

static void update_decode(struct codec_reader *in, struct swim_update *update)
{
    update->node = codec_get_u16(in);
    update->accuser = codec_get_u16(in);
    update->state = codec_get_u8(in);
    codec_expect(in, codec_get_u8(in) == 0);
    update->incarnation = codec_get_u64(in);
    codec_expect(in, update->node != 0 && update->state <= SWIM_LEFT);
    codec_expect(in, update->accuser == 0 || update->state == SWIM_SUSPECT);
    codec_expect(in, update->incarnation <= SWIM_INCARNATION_MAX);
}

enum err swim_wire_decode(struct bytes bytes, struct swim_wire *wire_out)
{
    struct codec_reader in = {.rest = bytes};
    if (codec_get_u8(&in) != SWIM_WIRE_VERSION) return ERR_CORRUPT;
    wire_out->type = codec_get_u8(&in);
    wire_out->state = codec_get_u8(&in);
    wire_out->count = codec_get_u8(&in);
    wire_out->sequence = codec_get_u32(&in);
    wire_out->incarnation = codec_get_u64(&in);
    wire_out->target = codec_get_u16(&in);
    codec_expect(&in, codec_get_u16(&in) == 0);
    if (wire_out->type < SWIM_PING || wire_out->type > SWIM_GOSSIP) return ERR_CORRUPT;
    if (wire_out->state != SWIM_ALIVE && wire_out->state != SWIM_LEFT) return ERR_CORRUPT;
    if (wire_out->target == 0 || wire_out->incarnation > SWIM_INCARNATION_MAX) return ERR_CORRUPT;
    if (wire_out->count > SWIM_UPDATES_MAX) return ERR_CORRUPT;
    for (unsigned i = 0; i < wire_out->count; i++)
        update_decode(&in, &wire_out->updates[i]);
    return in.failed ? ERR_CORRUPT : OK;
}
