#include "base/tentative_read.h"
#include "cluster/replica/replica.h"

/* Who has a whole copy of a range. Followers say with their answers to heartbeats whether log and data are all there;
 * their leader adds how far they have come, and its reports tell everybody. Data is given up, by a member that comes
 * back anew or by the operator, only with this as proof: a copy that is still being filled is none. */

bool group_readable(const struct group *group)
{
    bool whole = group->applied >= group->whole_from;
    bool trusted = health_trusts_data(group->health);
    return whole && !group->apply_paused && trusted;
}

void copy_note_damage(struct group *group, enum err err)
{
    ASSERT(!in_read_phase());
    /* what is given up is replaced as a whole */
    if (!health_trusts_data(group->health)) return;
    if (err == ERR_UNREADABLE) group->damage = DAMAGE_RANGE;
    if (err == ERR_CORRUPT && group->damage == DAMAGE_NONE) group->damage = DAMAGE_VALUES;
}

bool copy_is_whole(const struct group *group)
{
    return group->health == HEALTH_WHOLE && group_readable(group) && group->damage == DAMAGE_NONE &&
        !group->vote_suspended;
}

uint32_t copy_vouched_term(const struct group *group, uint16_t leader)
{
    bool may_vouch = group->raft.leader == leader && group_readable(group) && !group->vote_suspended;
    return may_vouch ? (uint32_t)group->raft.term : 0;
}

bool copy_of_peer_is_current(const struct group *group, const struct raft_progress *peer)
{
    /* what is being committed right now is still on its way to the slower ones */
    return peer->match >= group->reported ||
        (peer->inflight_count == 0 && catchup_may_wait(group, peer->node));
}

bool copy_of_peer_is_whole(const struct group *group, const struct raft_progress *peer)
{
    const struct raft *raft = &group->raft;
    bool heard =
        peer->heard_ms != 0 && raft->now_ms - peer->heard_ms < 2 * raft->settings.election_ms;
    return heard && peer->whole && peer->match > 0 && copy_of_peer_is_current(group, peer);
}

uint16_t copy_elsewhere(const struct group *group)
{
    const struct replica_host *host = group->host;
    const struct raft *raft = &group->raft;
    for (uint32_t i = 0; raft->role == RAFT_LEADER && i < raft->progress_count; i++) {
        const struct raft_progress *peer = &raft->progress[i];
        if (raft_config_is_voter(&raft->config, peer->node) && copy_of_peer_is_whole(group, peer))
            return peer->node;
    }
    if (raft->role == RAFT_LEADER) return 0;
    const struct range_report *report = &host->reports[group->id];
    ASSERT(report->count <= sizeof report->replicas / sizeof *report->replicas);
    if (host->now_ns - report->heard_ns > (uint64_t)COPY_FRESH_MS * 1000000) return 0;
    for (uint32_t i = 0; i < report->count; i++) {
        const struct node_replica *replica = &report->replicas[i];
        if (replica->number != host->config.number && replica->voter && replica->whole)
            return replica->number;
    }
    return 0;
}
