#include "cluster/node/membership/membership_internal.h"

/* The cluster as this node sees it: members, leaders and tickets. Everything here only reads, and calls no other
 * file of the node, so that all of them may ask. */

#define LEADER_FRESH_NS UINT64_C(3000000000)

uint16_t node_number(const struct node *node)
{
    return node->config.number;
}

uint16_t node_local_range(const struct node *node)
{
    return (uint16_t)node->host.group_slots;
}

enum ticket_state node_ticket(const struct node *node, ticket_t ticket)
{
    return ticket_outcome(&node->host, ticket);
}

uint16_t node_level(const struct node *node)
{
    return node->membership.table.level;
}

bool node_knows_level(const struct node *node)
{
    return node->membership.table.count > 0;
}

size_t node_key_max(const struct node *node)
{
    return node_level(node) >= LEVEL_COLLECTIONS ? KEY_SIZE_MAX : KEY_SIZE_SHORT;
}

const char *node_member_name(const struct node *node, uint16_t number)
{
    if (number == node->config.number) return node->name;
    const struct member *member = members_by_number(&node->membership.table, number);
    return member == NULL ? NULL : member->name;
}

bool membership_looks_alive(const struct node *node, uint16_t number)
{
    return number == node->config.number ||
        swim_state(&node->membership.swim, number) <= SWIM_SUSPECT;
}

struct members_alive membership_alive(const struct node *node, uint16_t *numbers)
{
    struct members_alive alive = {.numbers = numbers};
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        uint16_t number = node->membership.table.at[i].number;
        if (node->membership.table.at[i].state != MEMBER_REMOVED &&
            membership_looks_alive(node, number))
            numbers[alive.count++] = number;
    }
    return alive;
}

bool membership_informed(const struct node *node, uint16_t number)
{
    uint32_t count = node->membership.informed_count;
    return count == 0 || array_has_u16(node->membership.informed, count, number);
}

bool membership_may_drop(const struct node *node, const struct member *member)
{
    return !member->joined && (member->state == MEMBER_JOINING || member->state == MEMBER_DOWN) &&
        node_level(node) >= LEVEL_DROP_JOINS;
}

/* A node that learns of leaders by digests keeps this one until the next, unless it cannot be reached. */
static bool may_still_lead(const struct node *node, const struct range_report *report)
{
    const struct peer *peer = peer_find(node, report->leader);
    uint64_t age_ns = node->host.now_ns - report->heard_ns;
    return peer != NULL && peer->up && age_ns < LEADER_FRESH_NS + node->membership.digest_wait_ns;
}

/* The word of this replica's group counts, unless a leader of a later term has reported: the group
 * may have gone on without this node. */
uint16_t node_range_leader(const struct node *node, uint16_t range)
{
    ASSERT(range < node->host.group_slots);
    const struct group *group = group_of(&node->host, range);
    const struct range_report *report = &node->host.reports[range];
    uint64_t age_ns = node->host.now_ns - report->heard_ns;
    bool fresh = report->leader != 0 && (age_ns < LEADER_FRESH_NS || may_still_lead(node, report));
    bool newer = group == NULL || report->term > group->raft.term ||
        (group->raft.leader == 0 &&
            (group->stale_ns != 0 ||
                !raft_config_is_voter(&group->raft.config, node->config.number)));
    if (newer) return fresh ? report->leader : 0;
    return group->raft.leader;
}

uint16_t membership_leader(const struct node *node)
{
    const struct group *meta = node->host.groups[META_RANGE];
    if (meta != NULL && meta->raft.leader != 0) return meta->raft.leader;
    return node_range_leader(node, META_RANGE);
}
