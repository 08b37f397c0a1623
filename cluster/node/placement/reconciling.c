#include "base/units.h"
#include "cluster/map/reconcile.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/membership/membership_internal.h"

/* Each range's leader brings its group's configuration to what the table's placement says, one guarded step at a
 * time. */

enum {
    RECONCILE_MS = 100,
    HURRY_MS = 3000,
    STALE_MS = 10000,
    /* Leads go home one by one. */
    HANDOVER_EVERY_MS = 100, /* from this node, whatever the range */
    HANDOVER_FULL_MS = 1000, /* of the same range, while the disk is full */
    HANDOVER_AGAIN_MS = 60000, /* of the same range, if it did not work */
    WELL_MS = 5000, /* all replicas were well for so long: who has just started settles first */
    KEEP_MS = 600000, /* a lead that was moved on purpose stays where it is */
    CALLED_MS = 2000, /* it was moved: the request to take over came so long ago at most */
};

_Static_assert((int)RECONCILE_VOTERS_MAX == (int)RAFT_VOTERS_MAX &&
        (int)RECONCILE_LEARNERS_MAX == (int)RAFT_LEARNERS_MAX,
    "the reconciler and the core mean the same sets");

/* sorted sets of node numbers; return the new count */
static uint8_t insert(uint16_t *set, uint8_t count, uint16_t node)
{
    uint8_t at = 0;
    while (at < count && set[at] < node)
        at++;
    if (at < count && set[at] == node) return count;
    memmove(set + at + 1, set + at, (size_t)(count - at) * sizeof *set);
    set[at] = node;
    return count + 1;
}

static uint8_t erase(uint16_t *set, uint8_t count, uint16_t node)
{
    uint8_t at = 0;
    while (at < count && set[at] != node)
        at++;
    if (at == count) return count;
    memmove(set + at, set + at + 1, (size_t)(count - at - 1) * sizeof *set);
    return count - 1;
}

/* Those who vote now do so until the new voters have all that the old ones know: also what is kept without a leader, of
 * which the log says nothing. */
static void begin_joint(struct raft_config *config, const struct reconcile_step *step)
{
    memcpy(config->old_voters, config->voters, sizeof config->old_voters);
    config->old_count = config->voter_count;
    memcpy(config->voters, step->voters, step->voter_count * sizeof *step->voters);
    config->voter_count = step->voter_count;
    for (uint8_t i = 0; i < step->voter_count; i++)
        config->learner_count = erase(config->learners, config->learner_count, step->voters[i]);
}

static void fill_desired(struct node *node, const struct group *group,
    struct reconcile_input *input, uint16_t *observers)
{
    const struct place_range *wanted = &node->membership.placement[group->id];
    ASSERT(wanted->count <= RECONCILE_VOTERS_MAX);
    for (uint8_t i = 0; i < wanted->count; i++)
        input->desired[input->desired_count++] = wanted->nodes[i];
    if (group->id != META_RANGE) return;
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        if (member->state == MEMBER_REMOVED || !member->joined) continue;
        if (!membership_informed(node, member->number)) continue;
        if (!place_has(wanted, member->number)) observers[input->observer_count++] = member->number;
    }
}

static const char *const step_names[] = {
    [RECONCILE_ADD_LEARNER] = "add",
    [RECONCILE_PROMOTE] = "promote",
    [RECONCILE_JOINT] = "swap",
    [RECONCILE_LEAVE_JOINT] = "leave",
    [RECONCILE_REMOVE_LEARNER] = "forget",
    [RECONCILE_REMOVE_VOTER] = "remove",
    [RECONCILE_TRANSFER] = "transfer",
};

static bool take_step(struct group *group, const struct reconcile_step *step)
{
    ASSERT(group->raft.role == RAFT_LEADER);
    struct raft_config next = group->raft.config;
    if (step->kind != RECONCILE_NONE)
        log_debug("a range's replicas change", "range=%u step=%s member=%s", group->id,
            step_names[step->kind], host_label(group->host, step->node).text);
    switch (step->kind) {
    case RECONCILE_NONE:
        return false;
    case RECONCILE_TRANSFER:
        lead_of(group)->transfer_ns = node_of(group->host)->membership.handover_ns =
            group->host->now_ns;
        (void)group_rebalance(group, step->node); /* else the next round looks again */
        return true;
    case RECONCILE_LEAVE_JOINT:
        raft_config_leave(&group->raft.config, &next);
        break;
    case RECONCILE_ADD_LEARNER:
        ASSERT(next.learner_count < RAFT_LEARNERS_MAX);
        next.learner_count = insert(next.learners, next.learner_count, step->node);
        break;
    case RECONCILE_REMOVE_LEARNER:
        next.learner_count = erase(next.learners, next.learner_count, step->node);
        break;
    case RECONCILE_PROMOTE:
    case RECONCILE_JOINT:
    case RECONCILE_REMOVE_VOTER:
        begin_joint(&next, step);
        break;
    }
    return group_propose_config(group, &next);
}

/* Who died a moment ago was heard from lately, but its connection broke: a group that counted on it for its next
 * configuration could not go back. */
static bool is_active(
    struct node *node, const struct raft *raft, const struct raft_progress *progress)
{
    const struct peer *peer = peer_of(node, progress->node);
    return peer != NULL && peer->up && progress->heard_ms != 0 &&
        raft->now_ms - progress->heard_ms < 2 * raft->settings.election_ms;
}

static bool passed(const struct node *node, uint64_t since_ns, uint64_t ms)
{
    return since_ns == 0 || node->host.now_ns - since_ns >= ms * 1000000;
}

/* Another one as soon as home is another process, or whoever gave the lead away is, or is gone. */
static uint64_t boots_of(struct node *node, uint16_t home, uint16_t giver)
{
    const struct peer *at_home = peer_find(node, home), *before = peer_find(node, giver);
    return (at_home == NULL ? 0 : at_home->boot) +
        (before == NULL || !before->up ? 0 : before->boot);
}

void reconciling_keep(struct node *node, struct group *group, uint16_t giver)
{
    uint16_t home = node->membership.placement[group->id].leader;
    lead_of(group)->kept_from = home;
    lead_of(group)->kept_giver = giver;
    lead_of(group)->kept_boots = boots_of(node, home, giver);
    lead_of(group)->kept_ns = node->host.now_ns;
}

/* The first look at a range that is led here now. A hand-over that was no group_rebalance() has moved the lead on
 * purpose: the operator asked for it, or the giver has a slow disk or damaged data. */
static void note_origin(struct node *node, struct group *group)
{
    if (!passed(node, group->called_ns, CALLED_MS) &&
        place_has(&node->membership.placement[group->id], group->called_by))
        reconciling_keep(node, group, group->called_by);
}

/* It stays for a while then, unless one of the two starts anew. */
static bool is_kept(struct node *node, const struct group *group)
{
    uint16_t home = node->membership.placement[group->id].leader;
    return lead_of(group)->kept_from == home && !passed(node, lead_of(group)->kept_ns, KEEP_MS) &&
        lead_of(group)->kept_boots == boots_of(node, home, lead_of(group)->kept_giver);
}

/* A leader without room for anything new would only hand over again. */
static bool has_room(const struct node *node, uint16_t number)
{
    struct node_load load = load_of(node, number);
    return load.disk_total == 0 || load.disk_free > load.disk_total / 50;
}

/* A regrouping would begin again if a source's leader changed. */
static bool regroup_is_running(const struct node *node)
{
    const struct named_bucket *known;
    for (uint16_t id = 0; (known = bucket_known(node, id)) != NULL; id++) {
        if (known->settings.layout.attempt != 0) return true;
    }
    return false;
}

/* The lead's home is where the clients are, or else where the placement has it. */
static uint16_t preferred_leader(struct node *node, struct group *group)
{
    const struct place_range *wanted = &node->membership.placement[group->id];
    uint16_t with_clients = affinity_leader(node, group);
    return with_clients != 0 && place_has(wanted, with_clients) ? with_clients : wanted->leader;
}

/* Whether the lead may go home now. */
static bool may_go_home(struct node *node, struct group *group, const struct reconcile_input *input)
{
    uint16_t home = input->preferred;
    if (lead_of(group)->well_ns == 0) note_origin(node, group);
    if (lead_of(group)->well_ns == 0 || !reconcile_is_well(input))
        lead_of(group)->well_ns = node->host.now_ns;
    if (home == 0 || home == node->config.number || is_kept(node, group)) return false;
    if (node_long_command(node, home) != NULL) return false; /* the range would stand still */
    return has_room(node, home) && passed(node, lead_of(group)->well_ns, WELL_MS) &&
        passed(node, lead_of(group)->transfer_ns, HANDOVER_AGAIN_MS) &&
        passed(node, node->membership.handover_ns, HANDOVER_EVERY_MS) && !regroup_is_running(node);
}

/* A leader whose disk is full refuses writes that a majority with room would take: it hands over to one of these.
 * Without such a majority it stays, for another could do no better. Copies that are behind or damaged do not count: the
 * range takes nothing, not even deletions, while a hand-over waits for one of them. */
static bool hands_over_when_full(struct node *node, struct group *group)
{
    const struct raft *raft = &group->raft;
    if (node->load.disk_total == 0 || node->load.disk_free != 0) return false;
    if (!passed(node, lead_of(group)->transfer_ns, HANDOVER_FULL_MS)) return false;
    uint16_t heirs[RAFT_PEERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < raft->progress_count; i++) {
        const struct raft_progress *progress = &raft->progress[i];
        struct node_load load = load_of(node, progress->node);
        if (raft_config_is_voter(&raft->config, progress->node) &&
            is_active(node, raft, progress) && copy_of_peer_is_whole(group, progress) &&
            (load.disk_total == 0 || load.disk_free != 0))
            heirs[count++] = progress->node;
    }
    if (count * 2 <= raft->config.voter_count) return false;
    lead_of(group)->transfer_ns = node->host.now_ns;
    uint16_t heir = heirs[group->id % count];
    return node_long_command(node, heir) == NULL && group_transfer(group, heir);
}

/* A machine that has just lost power still counts as active. If the remaining voters needed it, the range would lose
 * its majority for good. So a majority of them must answer after the removal of a live voter has come up. */
static bool awaits_answers(
    struct node *node, struct group *group, const struct reconcile_step *step)
{
    struct raft *raft = &group->raft;
    struct lead *lead = lead_of(group);
    if (step->kind != RECONCILE_REMOVE_VOTER ||
        !is_active(node, raft, raft_progress_of(raft, step->node))) {
        lead->shrink_ms = 0;
        return false;
    }
    if (lead->shrink_ms == 0) lead->shrink_ms = raft->now_ms;
    uint32_t answers = 0;
    for (uint8_t i = 0; i < step->voter_count; i++) {
        answers += step->voters[i] == node->config.number ||
            raft_progress_of(raft, step->voters[i])->heard_ms > lead->shrink_ms;
    }
    if (answers * 2 > step->voter_count) lead->shrink_ms = 0;
    return lead->shrink_ms != 0;
}

static void reconcile_group(struct node *node, struct group *group)
{
    enum { TOLD_MS = 50 };
    struct raft *raft = &group->raft;
    const struct raft_config *config = &raft->config;
    ASSERT(raft->role == RAFT_LEADER && raft->progress_count <= RAFT_PEERS_MAX);
    if (raft->transfer_to != 0 || hands_over_when_full(node, group)) return;
    struct reconcile_peer peers[RAFT_PEERS_MAX];
    uint16_t observers[MEMBERS_MAX];
    struct reconcile_input input = {
        .self = node->config.number,
        .preferred = preferred_leader(node, group),
        .observers = observers,
        .voter_count = config->voter_count,
        .old_count = config->old_count,
        .learner_count = config->learner_count,
        .peers = peers,
        .peer_count = raft->progress_count,
        .last = raft->last,
        .commit = raft->commit,
        .change_pending = raft->config_index > raft->commit || !raft_serving(raft),
        .may_add = moves_may_add(group),
        .hurry = lead_of(group)->reconcile_ns != 0 &&
            node->host.now_ns - lead_of(group)->reconcile_ns > HURRY_MS * MILLISECOND,
    };
    fill_desired(node, group, &input, observers);
    memcpy(input.voters, config->voters, sizeof input.voters);
    memcpy(input.learners, config->learners, sizeof input.learners);
    for (uint32_t i = 0; i < raft->progress_count; i++) {
        const struct raft_progress *progress = &raft->progress[i];
        peers[i] = (struct reconcile_peer){
            .number = progress->node,
            .active = is_active(node, raft, progress),
            .snapshotting = progress->state == RAFT_SNAPSHOT,
            .filling = moves_is_filling(group, progress),
            .match = progress->match,
        };
    }
    ASSERT(input.desired_count <= RECONCILE_VOTERS_MAX && input.observer_count <= MEMBERS_MAX);
    input.may_transfer = may_go_home(node, group, &input);
    struct reconcile_step step = reconcile(&input);
    bool settled = config->learner_count == input.observer_count && config->old_count == 0;
    /* how long it has been on the way somewhere */
    if (settled && step.kind == RECONCILE_NONE) {
        /* everybody is to know where it is now, and others arrive in the same moment */
        uint64_t soon_ns = node->host.now_ns + TOLD_MS * MILLISECOND;
        if (lead_of(group)->reconcile_ns != 0 && node->membership.report_ns > soon_ns)
            node->membership.report_ns = soon_ns;
        lead_of(group)->reconcile_ns = 0;
    } else if (lead_of(group)->reconcile_ns == 0) {
        lead_of(group)->reconcile_ns = node->host.now_ns;
    }
    if (awaits_answers(node, group, &step)) return;
    if (take_step(group, &step) && step.kind == RECONCILE_PROMOTE)
        log_info("a learner became a voter", "range=%u member=%s", group->id,
            host_label(group->host, step.node).text);
}

static void drop_stale(struct node *node, struct group *group)
{
    if (group->id == META_RANGE || group->raft.leader != 0) return;
    if (group->stale_ns == 0 || node->host.now_ns - group->stale_ns < (uint64_t)STALE_MS * 1000000)
        return;
    /* who is cut off since may have been taken in again */
    uint64_t told_ns = node->host.reports[group->id].heard_ns;
    bool fresh = node->host.now_ns - told_ns <= (uint64_t)COPY_FRESH_MS * 1000000;
    if (!fresh) return;
    /* the store may have a part of a snapshot, left there by the last process */
    bool empty = group->applied == 0 && group->raft.last == 0;
    if (empty && health_trusts_data(group->health)) return;
    catchup_drop_data(group);
}

void reconciling_tick(struct node *node)
{
    bool all = node->host.now_ns >= node->membership.reconcile_ns;
    if (all) node->membership.reconcile_ns = node->host.now_ns + (uint64_t)RECONCILE_MS * 1000000;
    for (uint32_t i = 0; i < node->host.group_slots && !node->handing_over; i++) {
        if (node->membership.alone && node->host.at_rest[i]) continue; /* nobody could come or go */
        struct group *group = node->host.groups[i];
        if (group == NULL) continue;
        /* a group on its way goes on with the next step as soon as the last one is done */
        if (!all && lead_of(group)->reconcile_ns == 0) continue;
        if (group->raft.role == RAFT_LEADER) {
            group->stale_ns = 0; /* whoever left it out leads no more */
            reconcile_group(node, group);
        } else {
            drop_stale(node, group);
        }
    }
}
