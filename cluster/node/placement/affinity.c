#include "base/units.h"
#include "cluster/node/membership/membership_internal.h"

/* A command that arrives at the leader saves a round trip. So the leader of a range with gathered buckets counts at
 * which voter their commands arrive, a second at a time. reconciling.c hands the lead to a voter that keeps having
 * most. */

enum {
    COMMANDS_LEAST = 5, /* a second with fewer does not count */
    SHARE_PERCENT = 60, /* above a half, so that two equal groups of clients move nothing */
    SECONDS_TO_MOVE = 10,
    SECONDS_TO_STAY = 2, /* fewer than a new leader waits before it goes back to the placement */
    STAY_SECONDS = 600, /* outlasts the pauses of a load that comes in bursts */
};

void affinity_add(struct group *group, uint16_t origin, uint32_t commands)
{
    struct affinity *affinity = &lead_of(group)->affinity;
    const struct raft_config *config = &group->raft.config;
    affinity->total += commands;
    for (uint8_t i = 0; i < config->voter_count; i++)
        affinity->by_voter[i] += config->voters[i] == origin ? commands : 0;
}

uint32_t affinity_take(struct group *group)
{
    uint32_t commands = (uint32_t)lead_of(group)->affinity.total;
    lead_of(group)->affinity.total = 0;
    return commands;
}

void node_count_command(struct node *node, uint16_t bucket, uint16_t origin)
{
    uint16_t range = node->membership.alone ? 0 : node_bucket_range(node, bucket);
    struct group *group = range == 0 ? NULL : group_of(&node->host, range);
    if (group != NULL) affinity_add(group, origin != 0 ? origin : node->config.number, 1);
}

static void end_second(const struct node *node, const struct group *group)
{
    struct affinity *affinity = &lead_of(group)->affinity;
    const struct raft_config *config = &group->raft.config;
    uint16_t busiest = 0;
    for (uint8_t i = 0; i < config->voter_count; i++) {
        if (affinity->by_voter[i] * 100 > affinity->total * SHARE_PERCENT)
            busiest = config->voters[i];
    }
    affinity->seconds = busiest == affinity->busiest ? affinity->seconds + 1 : 1;
    affinity->busiest = busiest;
    if (busiest == node->config.number && affinity->seconds >= SECONDS_TO_STAY)
        affinity->stay_until_ns = node->host.now_ns + STAY_SECONDS * SECOND;
}

uint16_t affinity_leader(struct node *node, struct group *group)
{
    struct affinity *affinity = &lead_of(group)->affinity;
    ASSERT(group->raft.role == RAFT_LEADER);
    if (node->host.now_ns >= affinity->second_ends_ns) {
        if (affinity->total >= COMMANDS_LEAST) end_second(node, group);
        affinity->second_ends_ns = node->host.now_ns + SECOND;
        affinity->total = 0;
        memset(affinity->by_voter, 0, sizeof affinity->by_voter);
    }
    if (!node->config.follows_clients) return 0;
    if (affinity->seconds >= SECONDS_TO_MOVE && affinity->busiest != node->config.number &&
        affinity->busiest != 0 &&
        (load_of(node, affinity->busiest).troubles & (NODE_DAMAGED | NODE_STALLED)) == 0)
        return affinity->busiest;
    return node->host.now_ns < affinity->stay_until_ns ? node->config.number : 0;
}
