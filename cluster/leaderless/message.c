#include "cluster/leaderless/internal.h"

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
    memset(head, 0, HEAD);
    head[0] = (uint8_t)telling->kind;
    head[1] = telling->way;
    store_u16(head + 2, telling->range);
    store_u32(head + 4, (uint32_t)telling->key.size);
    store_u64(head + 8, telling->id);
    store_u64(head + 16, telling->index);
    store_u64(head + 24, telling->stamp.time);
    store_u32(head + 32, telling->stamp.start);
    store_u16(head + 36, telling->stamp.node);
    store_u16(head + 38, (uint16_t)node_bucket_generation(leaderless->node));
    store_u64(head + 40, node_local_index(leaderless->node));
    store_u32(head + 48, (uint32_t)node_starts(leaderless->node));
    if (telling->key.size > 0) memcpy(head + HEAD, telling->key.at, telling->key.size);
    node_tell(leaderless->node, to, bytes_of(head, HEAD + telling->key.size), telling->record);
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
    if (message.size < HEAD) return false;
    const uint8_t *at = message.at;
    size_t key_size = load_u32(at + 4), rest = message.size - HEAD;
    if (key_size > LOCAL_KEY_MAX || key_size > rest) return false;
    *telling_out = (struct telling){
        .kind = at[0],
        .way = at[1],
        .range = load_u16(at + 2),
        .id = load_u64(at + 8),
        .index = load_u64(at + 16),
        .stamp = {.time = load_u64(at + 24), .start = load_u32(at + 32), .node = load_u16(at + 36)},
        .generation = load_u16(at + 38),
        .durable = load_u64(at + 40),
        .durable_start = load_u32(at + 48),
        .key = bytes_of(at + HEAD, key_size),
        .record = bytes_of(at + HEAD + key_size, rest - key_size),
    };
    return true;
}
