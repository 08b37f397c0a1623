#include "cluster/node/membership/membership_internal.h"

#include "base/units.h"

/* What has to be done about members from time to time. */

enum {
    REPORT_MS = 1000,
    DUTIES_GAP_MS = 5000, /* after such a gap this node has only just begun to lead the table */
    RETURN_S =
        300, /* who is back for so long gets work again, or sooner if members are replaced sooner */
    ROOM_KEPT = 10, /* a tenth of each disk is not for copies of others */
    LEAVE_WITHIN_S = 20, /* who has nothing left and does not end is removed all the same */
};

/* Every member's copies find room with the others, as far as these say how much they have. Who is short of it must not
 * be filled up by a repair: then nobody could write. */
static bool others_have_room(const struct node *node, uint16_t number)
{
    uint64_t free = 0, used = 0;
    uint32_t count = 0;
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        struct node_load load = load_of(node, member->number);
        if (member->number == number || member->state != MEMBER_MEMBER || load.disk_total == 0)
            continue;
        uint64_t kept = load.disk_total / ROOM_KEPT;
        free += load.disk_free > kept ? load.disk_free - kept : 0;
        used += load.store_bytes;
        count++;
    }
    /* what it held is about as much as one of them holds */
    return count == 0 || free >= used / count;
}

static bool has_copies(const struct node *node, uint16_t number)
{
    for (uint32_t r = 0; r < node->host.group_slots; r++) {
        struct node_range range;
        node_range_status(node, (uint16_t)r, &range);
        if (range.leader == 0 || !range.config_committed) return true; /* who knows */
        /* a copy of the meta group's data goes when the member has gone */
        for (uint32_t k = 0; k < range.replica_count; k++) {
            const struct node_replica *replica = &range.replicas[k];
            if (replica->number == number && (r != META_RANGE || replica->voter)) return true;
        }
    }
    return false;
}

static bool is_as_expected(const struct node *node, const struct member *member)
{
    if (membership_may_drop(node, member)) return false;
    if (member->state == MEMBER_LEAVING) return has_copies(node, member->number);
    return membership_looks_alive(node, member->number) == (member->state != MEMBER_DOWN);
}

/* Since when a member is not as the table has it: dead, or back, or there with nothing left to give away. By what this
 * node has seen itself since it leads. */
static uint64_t odd_for_s(struct node *node, const struct member *member)
{
    struct peer *peer = peer_of(node, member->number);
    if (peer == NULL) return 0;
    bool expected = is_as_expected(node, member);
    if (expected) {
        peer->odd_ns = 0;
    } else if (peer->odd_ns == 0) {
        peer->odd_ns = node->host.now_ns;
    }
    return peer->odd_ns == 0 ? 0 : (node->host.now_ns - peer->odd_ns) / 1000000000;
}

/* It has not said that it leaves, nor does it seem to be gone: a process that gets no time is still there. Where one
 * was replaced, its successor may answer at the same address. */
static bool has_clients(const struct node *node, const struct member *member)
{
    const struct peer *peer = peer_find(node, member->number);
    bool connected = peer != NULL && peer->up;
    return member->successor == 0 &&
        swim_state(&node->membership.swim, member->number) != SWIM_LEFT &&
        (connected || membership_looks_alive(node, member->number));
}

static void decide_state(struct node *node, const struct member *member, struct members_alive alive,
    struct members_decision *decision)
{
    const struct members *table = &node->membership.table;
    uint64_t patience_s = node->config.replace_after_s, odd_s = odd_for_s(node, member);
    uint64_t return_s = patience_s == 0 || patience_s / 2 > RETURN_S ? RETURN_S : patience_s / 2;
    if (membership_may_drop(node, member)) {
        members_decide_drop(table, member->number, odd_s, decision);
        return;
    }
    switch (member->state) {
    case MEMBER_JOINING:
    case MEMBER_MEMBER:
        if (patience_s != 0 && odd_s >= patience_s && others_have_room(node, member->number))
            members_decide_down(table, member->number, alive, decision);
        break;
    case MEMBER_DOWN:
        if (odd_s > 0 && odd_s >= return_s)
            members_decide_up(table, member->number, alive, decision);
        break;
    case MEMBER_LEAVING:
        if (has_clients(node, member) && odd_s < LEAVE_WITHIN_S) break;
        members_decide_gone(table, member->number, has_copies(node, member->number), decision);
        break;
    default:
        break;
    }
}

bool node_may_leave(const struct node *node)
{
    const struct member *self = members_by_number(&node->membership.table, node->config.number);
    return self != NULL && self->state == MEMBER_LEAVING && self->successor == 0 &&
        !has_copies(node, self->number);
}

void node_leave(struct node *node)
{
    swim_leave(&node->membership.swim, node->host.now_ns / 1000000);
    detector_send(node);
}

static void meta_duties(struct node *node)
{
    ASSERT(node_serves(node, META_RANGE));
    if (node->host.now_ns - node->membership.duties_ns > DUTIES_GAP_MS * MILLISECOND) {
        PEER_EACH (node, peer)
            peer->odd_ns = 0;
    }
    node->membership.duties_ns = node->host.now_ns;
    if (placement_tend(node)) return;
    uint16_t numbers[MEMBERS_MAX];
    struct members_alive alive = membership_alive(node, numbers);
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        struct members_decision decision = {0};
        decide_state(node, &node->membership.table.at[i], alive, &decision);
        if (!decision.accepted || membership_propose(node, &decision) == 0) continue;
        const struct member *changed = &decision.changed[0];
        if (changed->dropped) {
            log_warn("a node was admitted but has not started, so its join is undone",
                "name=%s peer=%s", changed->name, changed->peer);
        } else if (changed->state == MEMBER_REMOVED && changed->successor != 0) {
            log_info("a member's replacement is complete",
                "member=%s what=\"the previous %s is removed\"", changed->name, changed->name);
        } else {
            log_warn("the cluster is changing a member's state", "member=%s what=\"%s\"",
                changed->name, decision.detail);
        }
        return;
    }
    /* who starts alone has to know the buckets that can be used without a leader */
    txn_seal(node, META_RANGE);
}

/* The number of replicas rises to the lowest that the members' settings name, if each of them names one. */
static void raise_replicas(struct node *node)
{
    const struct members *table = &node->membership.table;
    uint8_t lowest = node->load.settings.replicas;
    if (lowest <= table->replicas || table->commanded || !node_serves(node, META_RANGE) ||
        !node_is_announced(node))
        return;
    for (uint32_t i = 0; i < table->count; i++) {
        const struct member *member = &table->at[i];
        uint8_t asked = load_of(node, member->number).settings.replicas;
        bool stays = member->state != MEMBER_LEAVING && member->state != MEMBER_REMOVED;
        if (stays && asked < lowest) lowest = asked;
    }
    struct members_decision decision;
    if (lowest > table->replicas &&
        members_decide_replicas(table, lowest, false, (struct members_alive){0}, &decision) &&
        membership_propose(node, &decision) != 0)
        log_info("the settings of all members raise the number of replicas", "replicas=%u", lowest);
}

void membership_tick(struct node *node)
{
    membership_finish_load(node);
    if (node->moved.checking) return;
    if (!node->membership.alone && node->host.now_ns >= node->membership.reconcile_ns)
        membership_note_alone(node);
    if (regroup_awaits_founding(node)) return;
    if (node->membership.alone) marks_store(node);
    level_tick(node);
    raise_replicas(node);
    if (node->config.io->net.ctx == NULL) {
        announce_tick(node);
        return;
    }
    swim_tick(&node->membership.swim, node->host.now_ns / 1000000);
    detector_send(node);
    announce_tick(node);
    reconciling_tick(node);
    table_copy_tick(node);
    digest_tick(node);
    if (node->host.now_ns >= node->membership.report_ns) {
        node->membership.report_ns = node->host.now_ns + (uint64_t)REPORT_MS * 1000000;
        reports_send(node);
        loads_send(node);
        moving_tick(node);
        announce_starts(node);
        if (!membership_informed(node, node->config.number)) starts_keep_all(node);
        if (node_serves(node, META_RANGE)) meta_duties(node);
    }
}
