#include "cluster/replica/catchup_internal.h"

/* A replica whose data is damaged, or differs from what the majority has, gives it up and fetches the range anew. */

/* A replica gives up what it has only for a whole one elsewhere: until one is known it serves what is sound, and is
 * mended value by value. A damaged leader hands over to the whole one first. */
void repair_tick(struct group *group)
{
    if (group->damage == DAMAGE_NONE) {
        group->repair.noted_ms = 0;
        group->repair.by_value = false;
        group->repair.moves = 0;
        return;
    }
    ASSERT(health_trusts_data(group->health));
    const struct raft_config *config = &group->raft.config;
    if (config->voter_count < 2 && config->old_count == 0 && config->learner_count == 0) return;
    /* Another replica may have found damage at the same moment: what it says of itself has to be newer than that. */
    uint64_t now_ms = group->host->now_mono_ms;
    if (group->repair.noted_ms == 0) group->repair.noted_ms = now_ms;
    if (now_ms - group->repair.noted_ms < COPY_FRESH_MS) return;
    uint16_t whole = copy_elsewhere(group);
    group->repair.by_value = whole == 0;
    if (group->raft.role != RAFT_LEADER) group->repair.wrote_ms = 0;
    if (whole == 0) return;
    if (group->raft.role == RAFT_LEADER && !group->repair.handed_over &&
        group_transfer(group, whole)) {
        group->repair.handed_over = true;
        return;
    }
    if (group->raft.role == RAFT_LEADER && group->raft.transfer_to != 0) return;
    group->repair.handed_over = false;
    group_refetch(group);
}

static uint64_t own_hash(const struct group *group, uint64_t index)
{
    for (int i = 0; i < HASHES_KEPT; i++) {
        if (group->hashes[i].index == index) return group->hashes[i].hash;
    }
    return 0;
}

/* The majority is right. */
void repair_on_hash(struct replica_host *host, uint16_t from, const struct message *message)
{
    struct group *group = group_of(host, (uint16_t)message->group);
    if (group == NULL || group->raft.role != RAFT_LEADER) return;
    uint64_t index = load_u64(message->body.at), hash = load_u64(message->body.at + 8);
    uint64_t own = own_hash(group, index);
    if (index != group->hash_index || own == 0) return;
    uint32_t same = 1, as_this = 0;
    uint16_t odd[RAFT_PEERS_MAX];
    uint32_t odd_count = 0;
    for (uint32_t i = 0; i < group->raft.progress_count; i++) {
        const struct raft_progress *progress = &group->raft.progress[i];
        if (progress->node == from) group->peer_hash[i] = hash;
        uint64_t said = group->peer_hash[i];
        if (said == 0 || !raft_config_is_voter(&group->raft.config, progress->node)) {
            if (progress->node == from && hash != own) odd[odd_count++] = from;
            continue;
        }
        same += said == own ? 1 : 0;
        as_this += said == hash ? 1 : 0;
        if (said != own) odd[odd_count++] = progress->node;
    }
    if (odd_count == 0) return;
    uint32_t majority = group->raft.config.voter_count / 2u + 1;
    if (same >= majority) {
        for (uint32_t i = 0; i < odd_count; i++) {
            host->stats.divergences++;
            log_error("a replica differs from the others and will be copied again; check that "
                      "member's disk and memory",
                "range=%u member=%s", group->id, host_label(group->host, odd[i]).text);
            (void)wire_add(host, odd[i], NET_CONTROL, WIRE_REFETCH, group->id, 0);
        }
        memset(group->peer_hash, 0, sizeof group->peer_hash);
    } else if (hash != own && as_this >= majority) {
        host->stats.divergences++;
        log_error("this leader differs from the others, and its data will be copied again; check "
                  "this node's disk and memory",
            "range=%u", group->id);
        group->damage = DAMAGE_RANGE;
    }
}
