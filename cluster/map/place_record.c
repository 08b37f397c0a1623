#include "base/array.h"
#include "base/check.h"
#include "base/codec.h"
#include "cluster/map/place.h"

/* The placement as a record of range 0, beside those of the members:
 *
 *   u8 version | u8 0 | u16 0 | u32 ranges | of each range, from 0 on:
 *   u8 count | u8 leader, a place among these | u16 nodes
 */

enum { VERSION = 1, HEAD = 8 };

size_t place_encoded_max(uint32_t ranges)
{
    return HEAD + (size_t)(ranges + 1) * (2 + 2 * PLACE_REPLICAS_MAX);
}

size_t place_encode(const struct place_range *placement, uint32_t ranges, uint8_t *at)
{
    struct buffer out = buffer_fixed(at, place_encoded_max(ranges));
    codec_put_u32(&out, VERSION);
    codec_put_u32(&out, ranges);
    for (uint32_t id = 0; id <= ranges; id++) {
        const struct place_range *range = &placement[id];
        uint8_t leader = 0;
        while (leader < range->count && range->nodes[leader] != range->leader)
            leader++;
        ASSERT(range->count <= PLACE_REPLICAS_MAX && (leader < range->count || leader == 0));
        codec_put_u8(&out, range->count);
        codec_put_u8(&out, leader);
        for (uint32_t i = 0; i < range->count; i++)
            codec_put_u16(&out, range->nodes[i]);
    }
    return out.size;
}

static struct place_range get_range(struct codec_reader *in)
{
    struct place_range range = {.count = codec_get_u8(in)};
    uint8_t leader = codec_get_u8(in);
    codec_expect(in, range.count <= PLACE_REPLICAS_MAX && (leader < range.count || leader == 0));
    for (uint32_t i = 0; i < range.count && !in->failed; i++) {
        range.nodes[i] = codec_get_u16(in);
        codec_expect(in, range.nodes[i] != 0 && !array_has_u16(range.nodes, i, range.nodes[i]));
    }
    if (!in->failed) range.leader = range.nodes[leader];
    return range;
}

enum err place_decode(struct bytes value, uint32_t ranges, struct place_range *placement_out)
{
    struct codec_reader in = {.rest = value};
    if (value.size > 0 && value.at[0] > VERSION) return ERR_MISMATCH;
    if (codec_get_u32(&in) != VERSION || codec_get_u32(&in) != ranges) return ERR_CORRUPT;
    struct codec_reader check =
        in; /* a first pass, so that a failure leaves the output untouched */
    for (uint32_t id = 0; id <= ranges; id++)
        (void)get_range(&check);
    if (!codec_at_end(&check)) return ERR_CORRUPT;
    for (uint32_t id = 0; id <= ranges; id++)
        placement_out[id] = get_range(&in);
    return OK;
}
