#include "cluster/node/node_internal.h"

#include "base/units.h"

/* Who serves what: asked before anything is evaluated. */

#define MISTAKEN_NS UINT64_C(5000000000)

/* Another cluster's members still look for one of theirs here: detector.c, taken_for_another() */
static bool is_mistaken(const struct node *node)
{
    return node->membership.mistaken_ns != 0 &&
        node->host.now_ns - node->membership.mistaken_ns < MISTAKEN_NS;
}

bool node_alone(const struct node *node)
{
    return node->membership.alone && !is_mistaken(node);
}

bool node_is_soon_alone(const struct node *node)
{
    uint64_t since_ns = node->membership.last_member_ns;
    return !node->membership.alone && since_ns != 0 &&
        node->host.now_ns - since_ns < node->config.deadline_ms * MILLISECOND;
}

uint32_t node_bucket_layout(const struct node *node, uint16_t bucket)
{
    return node_bucket_switched(node, bucket) << 17 | (uint32_t)node_alone(node) << 16 |
        node_bucket_range(node, bucket);
}

/* Whoever uses range 0 expects the buckets in memory to match it. */
static bool is_loading(const struct node *node, uint16_t range)
{
    return range == META_RANGE && node->membership.awaits_buckets;
}

bool node_serves(const struct node *node, uint16_t range)
{
    struct group *group = group_of(&node->host, range);
    /* of its own records nobody else can take care: these it serves until it ends */
    bool handed_over = node->handing_over && range != node_local_range(node);
    if (is_loading(node, range)) return false;
    return group != NULL && !node->host.failed && !handed_over && group_serves(group) &&
        !is_mistaken(node) && !numbers_ahead(node, group) && !together_ahead(node, group);
}

bool node_leads(const struct node *node, uint16_t range)
{
    const struct group *group = group_of(&node->host, range);
    return group != NULL && group->raft.role == RAFT_LEADER;
}

uint64_t node_lead_changes(const struct node *node)
{
    return node->host.stats.leader_changes;
}

uint64_t node_term(const struct node *node, uint16_t range)
{
    const struct group *group = group_of(&node->host, range);
    return group == NULL ? 0 : group->raft.term;
}

bool node_has(const struct node *node, uint16_t range)
{
    const struct group *group = group_of(&node->host, range);
    if (is_loading(node, range)) return false;
    return group != NULL && group_readable(group) && group->applied > 0 && group->stale_ns == 0 &&
        (raft_config_is_voter(&group->raft.config, node->config.number) ||
            raft_config_is_learner(&group->raft.config, node->config.number));
}

bool node_reaches(const struct node *node, uint16_t number)
{
    const struct peer *peer = peer_find(node, number);
    return number == node->config.number ||
        (peer != NULL && peer->up && swim_state(&node->membership.swim, number) == SWIM_ALIVE);
}

uint16_t node_leader_elsewhere(struct node *node, uint16_t range)
{
    uint16_t leader = node_range_leader(node, range);
    if (leader == 0 || leader == node->config.number) return 0;
    return node_reaches(node, leader) ? leader : 0;
}

bool node_voters(const struct node *node, uint16_t range, struct node_voters *out)
{
    _Static_assert((int)NODE_VOTERS_MAX == (int)RAFT_VOTERS_MAX, "all voters fit");
    const struct group *group = group_of(&node->host, range);
    if (group == NULL) return false;
    const struct raft_config *config = &group->applied_config;
    if (!raft_config_is_voter(config, node->config.number)) return false;
    *out = (struct node_voters){.index = group->applied_config_index,
        .count = config->voter_count,
        .before_count = config->old_count,
        .last = group->raft.config_index == group->applied_config_index};
    memcpy(out->at, config->voters, sizeof out->at);
    memcpy(out->before, config->old_voters, sizeof out->before);
    return true;
}

void node_tell(struct node *node, uint16_t to, struct bytes head, struct bytes body)
{
    (void)wire_send_pieces(&node->host, to, NET_DATA, WIRE_TOLD, 0, head, body);
}

uint32_t node_replicas(const struct node *node)
{
    return node->membership.table.replicas;
}

bool node_replicas_commanded(const struct node *node)
{
    return node->membership.table.commanded;
}

int64_t node_wall_ns(const struct node *node, uint64_t *monotonic_ns_out)
{
    const struct clock *clock = &node->config.io->clock;
    *monotonic_ns_out = clock->monotonic_ns(clock->ctx);
    return clock_wall_ns(clock);
}

uint64_t node_starts(const struct node *node)
{
    return node->config.starts.count;
}
