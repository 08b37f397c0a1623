#include "base/memory_shares.h"
#include "cluster/replica/catchup_internal.h"

/* Bringing replicas up to date when their leader has not got in memory what they need: by the log while it is kept,
 * else by a snapshot of the range. The same stream repairs a replica whose data is damaged or differs. */

enum {
    NEW_BEHIND_MAX =
        4000, /* entries that a replica without data gets by the log; beyond: a snapshot */
    BEHIND_MAX = 50000,
};

/* With so much queued for one peer, appends wait. The queue has copies, so it is short where memory is. */
static size_t queue_bytes_max(const struct replica_host *host)
{
    return share_within(host->cache.max / 4, QUEUE_BYTES, 16 << 20);
}

void catchup_start(struct group *group, const struct raft_append *append)
{
    struct replica_host *host = group->host;
    ASSERT(group->raft.role == RAFT_LEADER && append->to != host->config.number);
    ASSERT(append->first <= group->raft.last); /* what is missing is counted from there */
    /* A new replica far behind is faster filled by a snapshot than by repeating history */
    const struct raft_progress *progress = raft_progress_of(&group->raft, append->to);
    uint64_t behind = group->raft.last - append->first;
    uint64_t most = progress != NULL && progress->match == 0 ? NEW_BEHIND_MAX : BEHIND_MAX;
    /* After a snapshot the log has to do the rest: another snapshot would end just as far behind. */
    if (behind > most && progress != NULL && !throttle_follows(group, append->to)) {
        /* whoever has not answered in this window of check-quorum yet will ask again when it does */
        if (!progress->active) return;
        if (outgoing_start(group, append->to, append->first + behind / 2)) return;
    }
    bool on_disk = !append->snapshot && append->first >= group->raft.first &&
        entries_lsn(&group->entries, append->first) > host->log.trimmed;
    if (!on_disk) {
        (void)outgoing_start(group, append->to, 0);
        return;
    }
    if (progress != NULL && raft_config_is_voter(&group->raft.config, append->to))
        throttle_follow(group, append->to);
    feed_want(group, append->to);
}

static void send_to(struct group *group, uint16_t to)
{
    struct replica_host *host = group->host;
    struct raft_append append;
    while (wire_queued(host, to, NET_DATA) < queue_bytes_max(host) && moves_may_send(group, to) &&
        raft_append_next(&group->raft, to, &append)) {
        bool gone = append.last >= append.first && append.first < group->entries.first;
        if (gone || append.snapshot) {
            catchup_start(group, &append);
            break;
        }
        group_send_entries(group, &append);
    }
}

void catchup_send_applied(struct group *group, uint16_t to)
{
    const struct raft_progress *peer = raft_progress_of(&group->raft, to);
    ASSERT(group->raft.role == RAFT_LEADER);
    if (peer == NULL || peer->state != RAFT_REPLICATE || peer->next > group->applied) return;
    if (group->proposed != NULL) proposals_log(group->host);
    if (!group->host->failed) send_to(group, to);
}

void catchup_send(struct group *group, bool to_all)
{
    struct replica_host *host = group->host;
    struct raft *raft = &group->raft;
    if (group->proposed != NULL && raft->progress_count > 0) proposals_log(host);
    if (host->failed) return;
    for (uint32_t i = 0; i < raft->progress_count && raft->role == RAFT_LEADER; i++) {
        uint16_t to = raft->progress[i].node;
        if (!to_all && catchup_may_wait(group, to)) {
            host->turn.has_unsent |= raft->progress[i].next <= raft->last;
            continue;
        }
        send_to(group, to);
    }
    /* sending makes the core want nothing; a node that fails leaves things as they are */
    ASSERT_IF(!host->failed, raft->message_count == 0 && !raft->hard_changed);
}

static void on_hold(struct replica_host *host, uint16_t from, const struct message *message)
{
    (void)from;
    throttle_on_hold(host, message->body);
}

static void on_refetch(struct replica_host *host, uint16_t from, const struct message *message)
{
    struct group *group = host->groups[message->group];
    if (group != NULL && group->raft.leader == from) group_refetch(group);
}

static const struct {
    size_t body_min; /* the handler may read so many bytes unchecked */
    void (*handle)(struct replica_host *host, uint16_t from, const struct message *message);
} handlers[WIRE_TYPES] = {
    [WIRE_SNAPSHOT_BEGIN] = {8, incoming_on_begin},
    [WIRE_SNAPSHOT_CHUNK] = {16, incoming_on_chunk},
    [WIRE_SNAPSHOT_END] = {24, incoming_on_end},
    [WIRE_SNAPSHOT_ACK] = {24, outgoing_on_ack},
    [WIRE_SNAPSHOT_DONE] = {24, outgoing_on_done},
    [WIRE_SNAPSHOT_WANTED] = {0, outgoing_on_wanted},
    [WIRE_HASH] = {16, repair_on_hash},
    [WIRE_HOLD] = {8, on_hold},
    [WIRE_REFETCH] = {0, on_refetch},
};

void catchup_on_message(struct replica_host *host, uint16_t from, const struct message *message)
{
    ASSERT(message->type < WIRE_TYPES); /* the owner has looked */
    if (!wire_check(host, message, handlers[message->type].body_min)) return;
    if (handlers[message->type].handle != NULL) handlers[message->type].handle(host, from, message);
}

void catchup_turn(struct replica_host *host)
{
    /* under a limit, replicas that only lack the log go before snapshots */
    feeds_turn(host);
    outgoing_turn(host);
    incoming_turn(host);
    throttle_turn(host);
}

void catchup_tick(struct replica_host *host)
{
    outgoing_tick(host);
    catchup_turn(host);
}

void catchup_repair(struct replica_host *host)
{
    /* of a group at rest nobody has another copy */
    for (uint32_t i = group_awake(host, 0); i < host->group_slots; i = group_awake(host, i + 1)) {
        struct group *group = host->groups[i];
        if (group == NULL) continue;
        repair_tick(group);
        incoming_tick(group);
    }
}

static lsn_t keep_entry(lsn_t keep, const struct group *group, uint64_t index)
{
    lsn_t lsn = index > group->raft.last ? 0 : entries_lsn(&group->entries, index);
    return lsn > 0 && lsn - 1 < keep ? lsn - 1 : keep;
}

lsn_t catchup_keep_after(const struct replica_host *host)
{
    lsn_t keep = feeds_keep_after(host);
    for (uint32_t i = group_awake(host, 0); i < host->group_slots; i = group_awake(host, i + 1)) {
        const struct group *group = host->groups[i];
        if (group == NULL || group->raft.role != RAFT_LEADER) continue;
        if (group->kept_from != 0) keep = keep_entry(keep, group, group->kept_from);
        for (uint32_t p = 0; p < group->raft.progress_count; p++) {
            const struct raft_progress *progress = &group->raft.progress[p];
            uint64_t from = progress->state == RAFT_SNAPSHOT ? progress->snapshot : progress->match;
            keep = keep_entry(keep, group, from + 1);
        }
    }
    return keep;
}

void catchup_free(struct replica_host *host)
{
    outgoing_free_all(host);
    ASSERT(host->catchup.outgoing_count == 0);
    moves_free(host);
    throttle_free(host);
    feeds_free(host);
    for (uint32_t i = 0; host->groups != NULL && i < host->group_slots; i++) {
        if (host->groups[i] != NULL) incoming_free(host->groups[i]);
    }
}
