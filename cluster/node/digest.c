#include "cluster/node/membership_internal.h"

#include "base/units.h"

/* Leaders tell how their ranges are doing to those whom it concerns, and each member how it is doing to those with a
 * replica of range 0. A member that is not among them asks one of these for all of it: so /status and routing know the
 * same everywhere, and what a node sends does not grow with the number of members. The more there is to tell, the less
 * often it is asked for. Messages: for each range u16 range | u16 leader | u16 age in ms | u16 size | its report; for
 * each member the same with range 0xffff, its number for the leader, and its load; at last with range 0xfffe the moves
 * that it makes. */

enum { DIGEST_MS = 1000, BYTES_PER_MS = 64, ENTRY_KINDS = 0xff00 /* higher ones are no ranges */ };
enum { DIGEST_HEAD = 8 };

/* Requests a digest from the next live member with a replica of range 0. Returns that member; 0: there is none. */
static uint16_t request_digest(struct node *node)
{
    struct node_membership *membership = &node->membership;
    membership->digest_ns = node->host.now_ns + DIGEST_MS * MILLISECOND;
    uint32_t count = membership->informed_count;
    for (uint32_t i = 0; i < count; i++) {
        uint16_t number = membership->informed[(membership->ask_at + i) % count];
        if (number == node->config.number || !membership_looks_alive(node, number)) continue;
        membership->ask_at = (membership->ask_at + i + 1) % count;
        wire_send(&node->host, number, NET_CONTROL, WIRE_DIGEST_WANTED, 0, bytes_of(NULL, 0));
        return number;
    }
    return 0;
}

void digest_tick(struct node *node)
{
    if (membership_informed(node, node->config.number))
        node->membership.digest_wait_ns = 0;
    else if (node->host.now_ns >= node->membership.digest_ns)
        (void)request_digest(node);
}

/* A member that was dropped from range 0 may never get the entry that says so. Its own table then promises it reports
 * that no leader sends, so only recent heartbeats prove that its view is current. */
uint16_t digest_hurry(struct node *node)
{
    enum { SILENT_MS = 500, HURRIED_MS = 250 };
    const struct group *meta = node->host.groups[META_RANGE];
    bool is_current = meta != NULL &&
        (meta->raft.role == RAFT_LEADER || meta->raft.now_ms - meta->raft.heard_ms < SILENT_MS);
    uint64_t early_ns = (DIGEST_MS - HURRIED_MS) * MILLISECOND;
    if (is_current || node->host.now_ns + early_ns < node->membership.digest_ns) return 0;
    return request_digest(node);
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
