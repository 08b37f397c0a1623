#include "cluster/raft/raft_internal.h"

/* Reads that see everything acknowledged before they came (thesis 6.4). A round is one heartbeat to
 * every voter with the round's number; when a majority has answered it, nobody else led when it was sent.
 * Reads that come while a round for reads is under way share the next one.
 *
 * Until the next periodic heartbeat, further rounds for reads go only to the voters that were quickest to confirm one.
 * With three voters that halves the messages. If these are silent, all are asked after a fifth of the heartbeat period.
 *
 * The lease counts from the time at which a round was sent, not from its answers: a voter that answers refuses to vote
 * for election_ms after it received the heartbeat, which is later. The lease is a tenth shorter, for clocks that
 * do not run at the same rate. */

enum { ROUNDS_REMEMBERED = sizeof((struct raft *)0)->round_sent_ms / sizeof(uint64_t) };

static uint64_t round_of(const struct raft *raft, raft_node node)
{
    if (node == raft->self) return raft->round;
    return raft_progress_find(raft, node)->round;
}

static void renew_lease(struct raft *raft, uint64_t round)
{
    if (!raft->settings.leases || raft->lease_void || raft->transfer_to != 0) return;
    if (round <= raft->lease_round || raft->round - round >= ROUNDS_REMEMBERED) return;
    uint64_t sent_ms = raft->round_sent_ms[round % ROUNDS_REMEMBERED];
    uint64_t until = sent_ms + (uint64_t)raft->settings.election_ms * 9 / 10;
    if (until > raft->lease_until_ms) raft->lease_until_ms = until;
}

/* True if a further round was confirmed. */
static bool confirm(struct raft *raft)
{
    uint64_t round = raft_config_reached(&raft->config, round_of, raft);
    ASSERT(round <= raft->round);
    if (round <= raft->round_confirmed) return false;
    raft->round_confirmed = round;
    renew_lease(raft, round);
    return true;
}

static bool is_quick(void *ctx, raft_node node)
{
    const struct raft *raft = ctx;
    return node == raft->self || raft_progress_find(raft, node)->is_quick;
}

static bool awaits_quick(const struct raft *raft)
{
    return raft->round_is_narrow && raft->round > raft->round_confirmed;
}

bool raft_round_is_late(const struct raft *raft)
{
    enum { PERIOD_SHARE = 5 };
    uint64_t waited_ms = raft->now_ms - raft->round_sent_ms[raft->round % ROUNDS_REMEMBERED];
    return awaits_quick(raft) && waited_ms >= raft->settings.heartbeat_ms / PERIOD_SHARE;
}

void raft_round_start(struct raft *raft, bool lazy)
{
    ASSERT(raft->role == RAFT_LEADER);
    if (awaits_quick(raft)) raft->round_wanted = true;
    raft->round++;
    raft->round_sent_ms[raft->round % ROUNDS_REMEMBERED] = raft->now_ms;
    if (!lazy || raft->round_wanted) raft->round_eager = raft->round;
    raft->round_is_narrow = !lazy && raft_config_majority(&raft->config, is_quick, raft);
    for (uint32_t i = 0; i < raft->progress_count; i++) {
        struct raft_progress *peer = &raft->progress[i];
        if (lazy) peer->is_quick = false;
        if (!lazy && !raft_config_is_voter(&raft->config, peer->node)) continue;
        if (raft->round_is_narrow && !peer->is_quick) continue;
        struct raft_message *beat = raft_emit(raft, RAFT_HEARTBEAT, peer->node);
        beat->round = raft->round;
        beat->lazy = lazy && !raft->round_wanted;
        /* never beyond what is known to match: the rest of that log may be another leader's */
        beat->commit = raft->commit < peer->match ? raft->commit : peer->match;
    }
    raft->round_wanted = false;
    (void)confirm(raft); /* a group of one needs nobody */
}

void raft_postpone_quorum_check(struct raft *raft, uint64_t ms)
{
    raft->quorum_at_ms += ms;
}

bool raft_keepalive(const struct raft *raft, uint32_t number, struct raft_message *message_out)
{
    *message_out = (struct raft_message){.from = raft->self, .term = raft->term, .lazy = true};
    if (raft->role == RAFT_LEADER && number < raft->progress_count) {
        message_out->type = RAFT_HEARTBEAT;
        message_out->to = raft->progress[number].node;
    } else if (raft->role == RAFT_FOLLOWER && number == 0) {
        message_out->type = RAFT_HEARTBEAT_REPLY;
        message_out->to = raft->leader;
        message_out->whole = !raft->faulty && !raft->passive;
    }
    return message_out->to != 0;
}

void raft_on_heartbeat_reply(struct raft *raft, const struct raft_message *message)
{
    struct raft_progress *peer = raft_progress_of(raft, message->from);
    if (raft->role != RAFT_LEADER || peer == NULL || message->round > raft->round) return;
    if (message->round == 0) return; /* one side is busy, and no entry was lost for that */
    if (message->round > peer->round) peer->round = message->round;
    raft_progress_revive(raft, peer, message);
    if (confirm(raft) && raft->round_confirmed >= raft->round_eager) {
        for (uint32_t i = 0; i < raft->progress_count && raft->round == raft->round_eager; i++)
            raft->progress[i].is_quick = raft->progress[i].round == raft->round;
        if (raft->round_wanted) raft_round_start(raft, false);
    }
    raft_transfer_check(raft);
}

uint64_t raft_read_round(struct raft *raft)
{
    if (!raft_serving(raft)) return 0;
    if (raft->round_eager > raft->round_confirmed) {
        raft->round_wanted = true;
        return raft->round + 1;
    }
    raft_round_start(raft, false);
    raft_check(raft);
    return raft->round;
}

void raft_announce_commit(struct raft *raft)
{
    if (!raft_serving(raft)) return;
    for (uint32_t i = 0; i < raft->progress_count; i++)
        raft->progress[i].is_quick = false;
    raft_round_start(raft, false);
    raft_check(raft);
}

static bool are_majority(const raft_node *voters, uint32_t count, raft_node one, raft_node other)
{
    uint32_t votes = 0;
    for (uint32_t i = 0; i < count; i++)
        votes += voters[i] == one || voters[i] == other;
    return votes > count / 2;
}

bool raft_read_vouched(const struct raft *raft, raft_node from, uint32_t term)
{
    const struct raft_config *config = &raft->config;
    if (!raft_serving(raft) || from == raft->self) return false;
    if (term != (uint32_t)raft->term) return false;
    return are_majority(config->voters, config->voter_count, raft->self, from) &&
        (config->old_count == 0 ||
            are_majority(config->old_voters, config->old_count, raft->self, from));
}

/* Logs that share an entry are equal up to it (Raft, 5.3), so it does not matter which leader has said it. */
void raft_learn_commit(struct raft *raft, uint64_t index, uint64_t term)
{
    if (raft->role != RAFT_FOLLOWER || index <= raft->commit || index > raft->last) return;
    if (raft_term_at(raft, index) == term) raft->commit = index;
    raft_check(raft);
}

void raft_read_stop(struct raft *raft)
{
    raft->round_wanted = raft->round_is_narrow = false;
    raft->round_eager = 0;
    raft_drop_lease(raft);
}

bool raft_lease_valid(const struct raft *raft, uint64_t now_ms)
{
    return raft->settings.leases && raft_serving(raft) && now_ms < raft->lease_until_ms;
}

void raft_drop_lease(struct raft *raft)
{
    raft->lease_until_ms = 0;
    raft->lease_round = raft->round;
}
