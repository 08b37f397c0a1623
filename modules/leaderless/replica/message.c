#include "cluster/node/buckets/bucket.h"
#include "cluster/node/membership/membership.h"
#include "modules/leaderless/replica/internal.h"

#include "base/codec.h"

/* What members say to each other:
 *
 *   u8 kind | u8 way | u16 range | u32 size of the key | u64 id | u64 index | u64 time | u32 start | u16 node |
 *   u16 generation | u64 entry | u32 start | key | record
 *
 * The last two numbers say how far the sender's own log is durable, whatever the message is about: whoever has heard
 * anything of its records knows then when they are not there any more. */

enum { HEAD = 52 };
_Static_assert((int)TELL_CLOCK < (int)LEADERLESS_WORDS_END, "kinds are in the registered block");

void tell(struct leaderless *leaderless, uint16_t to, const struct telling *telling)
{
    uint8_t head[HEAD + LOCAL_KEY_MAX];
    ASSERT(telling->key.size <= LOCAL_KEY_MAX);
    ASSERT(telling->kind >= TELL_ASK && telling->kind <= TELL_CLOCK);
    struct buffer out = buffer_fixed(head, sizeof head);
    codec_put_u8(&out, (uint8_t)telling->kind);
    codec_put_u8(&out, telling->way);
    codec_put_u16(&out, telling->range);
    codec_put_u32(&out, (uint32_t)telling->key.size);
    codec_put_u64(&out, telling->id);
    codec_put_u64(&out, telling->index);
    codec_put_u64(&out, telling->stamp.time);
    codec_put_u32(&out, telling->stamp.start);
    codec_put_u16(&out, telling->stamp.node);
    codec_put_u16(&out, (uint16_t)node_bucket_generation(leaderless->node));
    codec_put_u64(&out, node_local_index(leaderless->node));
    codec_put_u32(&out, (uint32_t)node_starts(leaderless->node));
    codec_put_bytes(&out, telling->key);
    node_tell(leaderless->node, to, buffer_view(&out), telling->record);
}

void tell_voters(struct leaderless *leaderless, const struct telling *telling)
{
    struct node_range status;
    node_range_status(leaderless->node, telling->range, &status);
    for (uint32_t i = 0; i < status.replica_count; i++) {
        if (status.replicas[i].voter) tell(leaderless, status.replicas[i].number, telling);
    }
}

bool telling_read(struct bytes message, struct telling *telling_out)
{
    struct codec_reader in = {.rest = message};
    *telling_out = (struct telling){.kind = codec_get_u8(&in)};
    telling_out->way = codec_get_u8(&in);
    telling_out->range = codec_get_u16(&in);
    size_t key_size = codec_get_u32(&in);
    telling_out->id = codec_get_u64(&in);
    telling_out->index = codec_get_u64(&in);
    telling_out->stamp.time = codec_get_u64(&in);
    telling_out->stamp.start = codec_get_u32(&in);
    telling_out->stamp.node = codec_get_u16(&in);
    telling_out->generation = codec_get_u16(&in);
    telling_out->durable = codec_get_u64(&in);
    telling_out->durable_start = codec_get_u32(&in);
    telling_out->key = codec_get_bytes(&in, key_size);
    telling_out->record = in.rest;
    return !in.failed && key_size <= LOCAL_KEY_MAX;
}
