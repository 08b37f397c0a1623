#include "cluster/node/placement/survey.h"

#include "cluster/node/membership/membership_internal.h"

/* Every member tells those with a replica of range 0 of its load once a second. So these notice a process that hangs
 * sooner by its silence than the failure detector does. */
enum { SILENT_MS = 2500 };

static bool answers(const struct node *node, uint16_t number)
{
    if (number == node->config.number) return true;
    if (!node_reaches(node, number)) return false;
    uint64_t silent_ns = node->host.now_ns - peer_find(node, number)->heard_ns;
    return silent_ns < (uint64_t)SILENT_MS * 1000000 ||
        !membership_informed(node, node->config.number);
}

uint32_t survey_members(const struct node *node, struct survey_member *out, uint32_t max)
{
    const struct members *table = &node->membership.table;
    uint32_t count = 0;
    for (uint32_t i = 0; i < table->count; i++) {
        const struct member *member = &table->at[i];
        if (member->state == MEMBER_REMOVED && member->number != node->config.number) continue;
        if (count++ >= max) continue;
        struct survey_member *to = &out[count - 1];
        *to = (struct survey_member){.number = member->number,
            .name = member->name,
            .answers = answers(node, member->number),
            .leaving = member->state == MEMBER_LEAVING || member->state == MEMBER_REMOVED,
            .given_up = member->state == MEMBER_DOWN};
        to->state = node_member_state(node, member->number, &to->load);
    }
    /* its own record is not known here in the first moments, and may be erased after its removal */
    if (members_by_number(table, node->config.number) == NULL && count++ < max) {
        uint32_t at = count - 1;
        for (; at > 0 && out[at - 1].number > node->config.number; at--)
            out[at] = out[at - 1];
        out[at] = (struct survey_member){
            .number = node->config.number, .name = node->name, .answers = true, .load = node->load};
    }
    return count;
}

/* A replica's own word about itself is newer than its leader's. */
static void correct_own(const struct group *group, struct node_range *status)
{
    for (uint32_t i = 0; group != NULL && i < status->replica_count; i++) {
        struct node_replica *replica = &status->replicas[i];
        if (replica->local) replica->whole = replica->whole && copy_is_whole(group);
    }
}

void survey_range(const struct node *node, uint16_t range, struct survey_range *out)
{
    const struct group *group = group_of(&node->host, range);
    const struct range_report *report = &node->host.reports[range];
    const struct place_range *placed = &node->membership.placement[range];
    *out = (struct survey_range){.placed = placed->nodes, .placed_count = placed->count};
    node_range_status(node, range, &out->status);
    out->status.leader = node_range_leader(node, range);
    correct_own(group, &out->status);
    if (group != NULL && group->raft.role == RAFT_LEADER) {
        out->served = node_serves(node, range);
        out->current = node_has(node, range);
        out->uncommitted = group->raft.last > group->raft.commit ? group->raft.commit + 1 : 0;
        return;
    }
    out->served = out->status.leader != 0 && out->status.leader != node->config.number;
    out->status.changing = report->joint || !report->settled;
    out->age_ms = (node->host.now_ns - report->heard_ns) / 1000000;
    bool fresh = report->heard_ns != 0 &&
        out->age_ms < COPY_FRESH_MS + node->membership.digest_wait_ns / 1000000;
    /* while clients write, a follower has never applied all that its leader has just called committed */
    bool keeps_up = group != NULL && group->raft.last >= report->committed &&
        (group->applied >= report->committed || group->applied >= group->raft.commit);
    for (uint32_t i = 0; fresh && i < report->count; i++) {
        const struct node_replica *replica = &report->replicas[i];
        if (replica->match > report->committed) out->uncommitted = report->committed + 1;
        keeps_up |= replica->local && replica->whole;
    }
    out->current = fresh && keeps_up && node_has(node, range);
    out->counted = fresh && report->keys != 0;
    out->keys = out->counted ? report->keys - 1 : 0;
}

void survey_set_keys(struct node *node, uint16_t range, uint64_t keys)
{
    ASSERT(range < node->host.group_slots);
    node->leads[range].keys = keys;
    node->leads[range].keys_ns = node->host.now_ns;
}

uint64_t survey_stalled_ms(const struct node *node)
{
    return host_log_stalled_ms(&node->host);
}
