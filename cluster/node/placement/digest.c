#include "cluster/node/membership/membership_internal.h"

#include "base/units.h"

/* Leaders tell how their ranges are doing to those whom it concerns, and each member how it is doing to those with a
 * replica of range 0. A member that is not among them asks one of these for all of it: so /status and routing know the
 * same everywhere, and what a node sends does not grow with the number of members. The more there is to tell, the less
 * often it is asked for. Messages: for each range u16 range | u16 leader | u16 age in ms | u16 size | its report; for
 * each member the same with range 0xffff, its number for the leader, and its load; at last with range 0xfffe the moves
 * that it makes. */

enum { BYTES_PER_MS = 64, ENTRY_KINDS = 0xff00 /* higher ones are no ranges */ };
enum { DIGEST_HEAD = 8 };

void digest_tick(struct node *node)
{
    if (membership_informed(node, node->config.number))
        node->membership.digest_wait_ns = 0;
    else if (node->host.now_ns >= node->membership.digest_ns)
        (void)routing_request_digest(node);
}

void digest_on_wanted(struct node *node, uint16_t from)
{
    struct buffer digest = {0};
    for (uint32_t i = 0; i < node->host.group_slots; i++)
        reports_copy(node, i, &digest);
    for (uint32_t i = 0; i < node->membership.table.count; i++)
        loads_copy(node, node->membership.table.at[i].number, &digest);
    for (uint32_t i = 0; i < node->membership.table.count; i++)
        moving_copy(node, node->membership.table.at[i].number, &digest);
    if (!digest.failed)
        wire_send(&node->host, from, NET_DATA, WIRE_DIGEST, 0, buffer_view(&digest));
    buffer_deinit(&digest);
}

bool digest_on_message(struct node *node, struct bytes body)
{
    uint64_t wait_ns = body.size / BYTES_PER_MS * MILLISECOND;
    node->membership.digest_ns += wait_ns;
    node->membership.digest_wait_ns = wait_ns;
    for (struct codec_reader in = {.rest = body}; in.rest.size >= DIGEST_HEAD;) {
        uint16_t range = codec_get_u16(&in), number = codec_get_u16(&in),
                 age_ms = codec_get_u16(&in);
        struct bytes entry = codec_get_bytes(&in, codec_get_u16(&in));
        bool taken = entry.size > 0 &&
            (range == MEMBER_ENTRY         ? loads_take(node, number, entry)
                    : range == MOVES_ENTRY ? moving_take(node, number, entry)
                    : range >= ENTRY_KINDS ? true /* newer nodes tell of it */
                                           : reports_take(node, range, number, age_ms, entry));
        if (!taken) return false;
    }
    return true;
}
