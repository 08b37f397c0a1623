#include <stdio.h>

#include "cluster/node/membership/membership_internal.h"

#include "base/codec.h"

/* Which start of a member's folder takes part. A vote is a promise, and an older copy of a folder has forgotten what
 * was promised since. So a member that has started hears nothing of Raft from a peer before that peer has confirmed
 * the start: the peer looks at what it knows of the folder's starts (the member table, and the log beyond what is
 * applied), and answers with what the member has acknowledged, as far as it knows. A log that is short of that is
 * first caught up, and has no vote until then. A cluster that starts as a whole confirms itself, and nobody waits
 * for one that is down. What none of those knows who are left cannot be found out: docs/RELIABILITY.md. */

enum { ACKNOWLEDGED_SIZE = 24 }; /* u64 range | u64 term of the leader | u64 index */

static void note(struct peer *peer, uint64_t number, uint64_t boot)
{
    if (number < peer->started) return;
    peer->started = number;
    peer->started_boot = boot;
}

void starts_logged(struct replica_host *host, struct bytes data)
{
    struct node *node = node_of(host);
    if (data.size < 8) return;
    struct bytes effects = bytes_of(data.at + 8, data.size - 8);
    struct effect effect;
    struct member member;
    while (effect_next(&effects, &effect) == OK) {
        if (effect.bucket != MEMBER_BUCKET || effect.kind != EFFECT_PUT) continue;
        if (member_decode(effect.value, &member) != OK) continue; /* not a member's record */
        struct peer *peer = peer_of(node, member.number);
        if (peer != NULL) note(peer, member.incarnation, member.boot);
    }
}

bool start_is_new(const struct node *node, const struct peer *peer,
    const struct members_identity *identity, struct members_decision *decision_out)
{
    struct member known = {.number = peer->number};
    struct members_identity told = *identity;
    /* a program that is too new for this table may suit the leader's */
    if (!node_serves(node, META_RANGE)) told.program.lowest = RELEASE_FIRST;
    const struct member *member = members_by_number(&node->membership.table, peer->number);
    if (peer->number >= node->membership.table.next_number)
        return true; /* our table is the older one */
    if (member != NULL || node_serves(node, META_RANGE)) {
        if (!members_decide_restart(&node->membership.table, peer->number, &told, decision_out))
            return false;
        known = *member;
    } else {
        snprintf(known.name, sizeof known.name, "%s", identity->name);
    }
    if (peer->started <= known.incarnation) return true;
    known.incarnation = peer->started;
    known.boot = peer->started_boot;
    return members_start_is_new(&known, identity, decision_out);
}

bool starts_take(struct node *node, uint16_t number, const struct members_identity *identity,
    struct members_decision *decision_out)
{
    struct peer *peer = peer_of(node, number);
    if (peer == NULL) return true; /* no memory: it is not confirmed */
    if (!start_is_new(node, peer, identity, decision_out)) return false;
    note(peer, identity->starts.count, identity->starts.boots[0]);
    return true;
}

/* What the member has acknowledged to the range's leader, as far as this node knows. */
static bool acknowledged(const struct node *node, uint16_t range, uint16_t number,
    uint64_t *term_out, uint64_t *index_out)
{
    struct group *group = node->host.groups[range];
    if (group != NULL && group->raft.role == RAFT_LEADER) {
        const struct raft_progress *progress = raft_progress_of(&group->raft, number);
        *term_out = group->raft.term;
        *index_out = progress == NULL ? 0 : progress->match;
        if (*index_out > 0) return true;
    }
    const struct range_report *report = &node->host.reports[range];
    for (uint32_t i = 0; i < report->count; i++) {
        if (report->replicas[i].number != number) continue;
        *term_out = report->term;
        *index_out = report->replicas[i].match;
        return *index_out > 0;
    }
    return false;
}

/* Once for every start, before this node takes anything from it as a leader: the question may come again. */
static bool take_stock(struct node *node, struct peer *peer)
{
    ASSERT(peer->number != node->config.number);
    struct buffer *out = &peer->acknowledged;
    buffer_deinit(out);
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        uint64_t term, index;
        if (!acknowledged(node, (uint16_t)i, peer->number, &term, &index)) continue;
        codec_put_u64(out, i);
        codec_put_u64(out, term);
        codec_put_u64(out, index);
    }
    if (out->failed) return false;
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        struct group *group = node->host.groups[i];
        if (group == NULL || group->raft.role != RAFT_LEADER) continue;
        group_peer_restarted(group, peer->number);
    }
    peer->confirmed_boot = peer->started_boot;
    return true;
}

enum err starts_replayed(struct node *node, struct bytes payload)
{
    struct start_record start;
    TRY(start_record_decode(payload, &start));
    struct peer *peer = peer_of(node, start.member);
    if (peer != NULL) note(peer, start.number, start.boot);
    return OK;
}

static void log_start(struct node *node, struct peer *peer)
{
    uint8_t *at = wal_append(engine_wal(node->host.engine), WAL_RECORD_START, META_RANGE,
        START_RECORD_SIZE, &peer->start_lsn);
    if (at == NULL) {
        host_fail(&node->host, "no memory for a WAL record");
        return;
    }
    start_record_encode(at,
        &(struct start_record){
            .member = peer->number, .number = peer->started, .boot = peer->started_boot});
    peer->logged_boot = peer->started_boot;
}

void starts_keep(struct node *node, struct peer *peer)
{
    if (engine_checkpointed(node->host.engine) >= peer->start_lsn) log_start(node, peer);
}

void starts_keep_all(struct node *node)
{
    PEER_EACH (node, peer) {
        if (peer->started == 0 || node->host.failed) continue;
        if (peer->logged_boot != peer->started_boot)
            log_start(node, peer);
        else
            starts_keep(node, peer);
    }
}

static void confirm(struct node *node, struct peer *peer)
{
    ASSERT(peer->confirming && node->confirming > 0);
    ASSERT(peer->start_lsn <= node->host.log.durable);
    peer->confirming = false;
    node->confirming--;
    if (peer->confirmed_boot != peer->started_boot && !take_stock(node, peer)) return;
    uint8_t head[8];
    store_u64(head, peer->started_boot);
    (void)wire_send_pieces(&node->host, peer->number, NET_CONTROL, WIRE_CONFIRMED, 0,
        bytes_of(head, sizeof head), buffer_view(&peer->acknowledged));
}

void starts_confirm(struct node *node, struct peer *peer)
{
    if (peer->logged_boot != peer->started_boot) log_start(node, peer);
    node->confirming += !peer->confirming;
    peer->confirming = true;
    starts_on_durable(node);
}

void starts_on_durable(struct node *node)
{
    for (uint32_t i = 0; i < node->peers.count && node->confirming > 0 && !node->host.failed; i++) {
        struct peer *peer = node->peers.at[i];
        if (peer != NULL && peer->confirming && peer->start_lsn <= node->host.log.durable)
            confirm(node, peer);
    }
}

static void compare(struct node *node, uint16_t range, uint64_t term, uint64_t index)
{
    struct group *group = group_make(&node->host, range);
    if (group == NULL) return;
    const struct raft *raft = &group->raft;
    /* its log was given up for a snapshot, knowingly: incoming_on_begin() */
    bool given_up = health_is_faulty(group->health) && !health_keeps_log(group->health);
    if (given_up && !group->vote_suspended) return;
    uint64_t has = raft->last;
    if (group->vote_suspended && group->whole_from > has) has = group->whole_from;
    bool all = raft->term > term || (raft->term == term && has >= index) || group->applied >= index;
    if (all) return;
    log_warn("this replica has lost entries that it had acknowledged; it votes again when it has "
             "caught up; check the disk",
        "range=%u has=%llu acknowledged=%llu", range, (unsigned long long)raft->last,
        (unsigned long long)index);
    group_suspend_vote(group, index);
}

bool starts_on_confirmed(struct node *node, struct peer *peer, struct bytes body, uint64_t boot)
{
    struct codec_reader in = {.rest = body};
    uint64_t confirmed_boot = codec_get_u64(&in);
    if (in.failed) return false;
    if (peer->confirms || confirmed_boot != boot) return true;
    while (in.rest.size >= ACKNOWLEDGED_SIZE) {
        uint64_t range = codec_get_u64(&in), term = codec_get_u64(&in), index = codec_get_u64(&in);
        if (range >= node->host.group_slots) return true;
        compare(node, (uint16_t)range, term, index);
    }
    peer->confirms = true;
    return true;
}
