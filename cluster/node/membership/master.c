#include "cluster/node/membership/master.h"

#include "base/units.h"
#include "cluster/node/membership/master_internal.h"

/* What this node names. Replication spreads the record, but does not tell a node that its copy is current. So a node
 * sends an RPC to the leader of range 0 whenever it has a doubt: after a start, a stall or a partition, and while the
 * master looks unusable. The same RPC makes the leader choose a successor. */

enum {
    STALL_MS = 500, /* the master may have changed during a longer gap between two ticks */
    ASK_SOON_MS = 30, /* between RPCs while clients wait, */
    ASK_LATER_MS = 500, /* and afterwards */
    SAME_CUT_MS = 3000, /* members that fell silent so close together were lost in one partition */
};

static bool has_passed(const struct node *node, uint64_t since_ns, uint64_t ms)
{
    return node->host.now_ns - since_ns >= ms * MILLISECOND;
}

/* ---- partitions ---- */

/* Predicts the successor on the other side of a partition. Members that were silent before it began do not count. */
static uint16_t successor_beyond(const struct node *node, uint16_t master)
{
    uint16_t chosen = 0;
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        if (!master_is_candidate(node, member, master) || node_reaches(node, member->number))
            continue;
        if (chosen == 0 ||
            member_heard_ns(node, member->number) >
                member_heard_ns(node, chosen) + SAME_CUT_MS * MILLISECOND)
            chosen = member->number;
    }
    return chosen;
}

/* Whether other members may have a majority without this node. Dead members that were replaced still count, and no
 * range has a leader during an election, so neither test is enough alone. */
static bool is_cut_off(struct node *node)
{
    for (uint32_t range = 1; range <= node->config.ranges; range++) {
        if (node_serves(node, (uint16_t)range) || node_leader_elsewhere(node, (uint16_t)range) != 0)
            return false;
    }
    uint32_t reached = 0, missing = 0;
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        if (member->state == MEMBER_REMOVED) continue;
        if (node_reaches(node, member->number)) {
            reached++;
        } else {
            missing++;
        }
    }
    return missing >= reached && missing >= 2;
}

/* ---- what this node names ---- */

/* Nothing is stored that an older release would misread, so it is enough that all members run a newer one. */
static bool uses_record(const struct node *node)
{
    return !node->membership.alone && node->membership.table.goal >= LEVEL_MASTER;
}

static bool wants_change(const struct node *node)
{
    const struct master_record *record = &node->master.record;
    return node->master.refused_epoch == record->epoch ||
        (record->number == node->config.number && node->handing_over);
}

/* Returns what to name in the place of `master` if the leader of range 0 does not help. */
static uint16_t guess(const struct node *node, uint16_t master)
{
    uint16_t other = 0;
    if (node->master.is_cut_off) {
        if (node_reaches(node, master)) other = successor_beyond(node, master);
    } else if ((master_is_gone(node, master) &&
                   has_passed(node, node->master.replied_ns, NODE_MASTER_WAIT_MS)) ||
        (uses_record(node) && wants_change(node))) {
        other = master_successor(node, master);
    }
    return other != 0 ? other : master;
}

static bool has_doubt(const struct node *node)
{
    const struct node_master_state *self = &node->master;
    uint16_t master = self->record.number;
    /* after a start or a stall the table may be too old to have the cluster's level */
    if (!uses_record(node)) {
        return !node->membership.alone &&
            (!node_is_announced(node) ||
                (self->stalled_ns != 0 &&
                    !has_passed(node, self->stalled_ns, NODE_MASTER_WAIT_MS)));
    }
    return self->replied_ns == 0 || self->is_cut_off || wants_change(node) ||
        !member_is_connected(node, master) || master_is_gone(node, master);
}

static void doubt_anew(struct node *node)
{
    struct node_master_state *self = &node->master;
    if (self->is_asking) node_request_cancel(node, &self->request);
    self->is_asking = false;
    self->replied_ns = 0;
    self->doubt_ns = node->host.now_ns;
}

static void update(struct node *node)
{
    struct node_master_state *self = &node->master;
    uint16_t own = node->config.number;
    bool was_cut_off = self->is_cut_off;
    self->is_cut_off = !node->membership.alone && is_cut_off(node);
    bool has_stalled = self->updated_ns != 0 && has_passed(node, self->updated_ns, STALL_MS);
    if (has_stalled) self->stalled_ns = node->host.now_ns;
    if (self->updated_ns == 0 || has_stalled || was_cut_off != self->is_cut_off) doubt_anew(node);
    self->updated_ns = node->host.now_ns;
    bool is_recorded = uses_record(node);
    uint16_t master = is_recorded ? self->record.number : own;
    if (!is_recorded) self->replied_ns = 0;
    if (!has_doubt(node)) {
        self->doubt_ns = 0;
    } else if (self->doubt_ns == 0) {
        self->doubt_ns = node->host.now_ns;
    }
    self->named.is_pending =
        self->doubt_ns != 0 && !has_passed(node, self->doubt_ns, NODE_MASTER_WAIT_MS);
    if (self->named.is_pending) return;
    uint16_t number = guess(node, master);
    self->named = (struct node_master){.number = number,
        .epoch = is_recorded ? self->record.epoch : 0,
        .is_guess = number != master};
    /* clients that a guess has sent away must not be called back; a minority leaves that to the master */
    if (is_recorded && number != master && (master == own || !self->is_cut_off))
        self->refused_epoch = self->record.epoch;
}

struct node_master node_master(struct node *node)
{
    struct node_master named = node->master.named;
    if (node_long_command(node, node->config.number) != NULL) {
        /* until the command ends, this node learns only which members still send something */
        named.is_pending = named.number != node->config.number &&
            has_passed(node, member_heard_ns(node, named.number), NODE_MASTER_WAIT_MS);
        return named;
    }
    update(node);
    named = node->master.named;
    /* the process may have stalled since this turn began */
    named.is_pending |= !node->membership.alone &&
        host_clock_ns(&node->host) - node->host.now_ns >= STALL_MS * MILLISECOND;
    return named;
}

enum err node_replace_master(struct node *node)
{
    struct node_master_state *self = &node->master;
    if (master_successor(node, self->record.number) == 0 || self->is_cut_off) return ERR_NOT_FOUND;
    if (!uses_record(node)) return ERR_UNSUPPORTED;
    if (self->doubt_ns != 0 || wants_change(node)) return ERR_AGAIN;
    self->refused_epoch = self->record.epoch;
    return OK;
}

bool master_is_handed_over(struct node *node)
{
    ASSERT(node->handing_over);
    uint16_t own = node->config.number;
    return !node_master(node).is_pending || node->master.record.number != own ||
        master_successor(node, own) == 0;
}

/* ---- the RPC ---- */

static void on_reply(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct node *node = request->ctx;
    node->master.is_asking = false;
    if (outcome != NODE_REPLIED || reply.size == 0 || reply.at[0] != '+') return;
    master_take_record(node, bytes_skip(reply, 1));
    node->master.replied_ns = node->host.now_ns;
}

static void ask(struct node *node)
{
    struct node_master_state *self = &node->master;
    enum master_reason reason = MASTER_CONFIRM;
    /* a node that has just started, or was cut off, has its connections yet to make */
    if (self->replied_ns != 0 && !member_is_connected(node, self->record.number))
        reason = MASTER_DISCONNECTED;
    if (wants_change(node)) reason = MASTER_REPLACE;
    struct buffer body = BUFFER_ON_STACK(16);
    codec_put_u16(&body, NODE_MASTER_CHECK);
    codec_put_u16(&body, META_RANGE);
    codec_put_u8(&body, (uint8_t)reason);
    codec_put_u16(&body, node->config.number);
    codec_put_u64(&body, self->record.epoch);
    self->request = (struct node_request){.done = on_reply, .ctx = node, .admin = true};
    self->asked_ns = node->host.now_ns;
    self->is_asking =
        node_request_start(node, &self->request, META_RANGE, buffer_view(&body)) == OK;
}

void master_tick(struct node *node)
{
    struct node_master_state *self = &node->master;
    update(node);
    if (self->doubt_ns == 0 || self->is_asking || self->is_cut_off || !uses_record(node)) return;
    if (!has_passed(node, self->asked_ns, self->named.is_pending ? ASK_SOON_MS : ASK_LATER_MS))
        return;
    if (self->replied_ns == 0 || master_successor(node, self->record.number) != 0) ask(node);
}

void master_close(struct node *node)
{
    if (node->master.is_asking) node_request_cancel(node, &node->master.request);
}
