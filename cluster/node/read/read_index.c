#include "cluster/node/read/read_index.h"

#include <stdlib.h>

#include "base/codec.h"
#include "base/tentative_read.h"
#include "base/units.h"
#include "cluster/node/node_internal.h"

/*   READ_INDEX        u64 round | u32 count | for each range: u16 range, u32 term that the sender vouches for or 0,
 *                     u32 commands that the sender has served since its last request
 *   READ_INDEX_REPLY  u64 round | u64 version of the member table | i64 the leader's time in ms | u32 count |
 *                     for each range: u16 range, u64 index or 0 for a refusal, u64 term of that entry
 *
 * The leader sends the entries up to the index before the reply, on the same lane. So a follower never waits for
 * entries: if it lacks them when the reply comes, it lags, and its reads are forwarded. The timeouts only decide when
 * to forward. Safety does not depend on any clock. */

enum {
    PATIENCE_MS = 30, /* a read waits so long for the reply */
    PROBE_MS = 100, /* between two requests for an unusable range */
    REQUEST_COUNT_AT = 8,
    REPLY_COUNT_AT = 24,
};

/* What a leader replies for one range. */
struct read_grant {
    uint64_t round, table_version, index, term;
    int64_t time_ms;
    ticket_t ticket; /* confirms that this node was still the leader */
    uint16_t to, range;
};

/* A request to one leader. The state of one of its ranges stands for all. */
struct read_request {
    uint64_t round;
    uint16_t range;
};

/* ---- the state of a range ---- */

static bool is_overdue(const struct node *node, const struct group_read_index *self)
{
    return self->has_failed ||
        (self->asked > self->applied &&
            node->host.now_ns - self->since_ns > PATIENCE_MS * MILLISECOND);
}

/* Returns the node to ask, which may be this one. 0: there is none. */
static uint16_t leader_to_ask(const struct node *node, const struct group *group)
{
    if (node_level(node) < LEVEL_READ_INDEX || !copy_is_whole(group)) return 0;
    if (group->raft.role == RAFT_LEADER)
        return node_serves(node, group->id) ? node->config.number : 0;
    uint16_t leader = group->raft.leader;
    return leader != 0 && node_has(node, group->id) && node_reaches(node, leader) ? leader : 0;
}

uint64_t node_next_read_round(const struct node *node)
{
    return node->read_index.next_round;
}

uint32_t node_next_read_round_size(const struct node *node)
{
    return (uint32_t)node->read_index.wanted.count;
}

enum read_index_state node_read_index(const struct node *node, uint16_t range, uint64_t round)
{
    const struct group *group = group_of(&node->host, range);
    ASSERT(round != 0 && round <= node->read_index.next_round);
    if (group == NULL) return READ_INDEX_UNUSABLE;
    const struct group_read_index *self = &group->read_index;
    if (self->applied >= round)
        return copy_is_whole(group) ? READ_INDEX_APPLIED : READ_INDEX_UNUSABLE;
    if (is_overdue(node, self) || leader_to_ask(node, group) == 0) return READ_INDEX_UNUSABLE;
    return self->asked >= round ? READ_INDEX_AWAITED : READ_INDEX_UNASKED;
}

static bool is_open(const struct node *node, const struct read_request *request)
{
    return node_read_index(node, request->range, request->round) == READ_INDEX_AWAITED;
}

bool node_read_round_is_open(const struct node *node, uint64_t round)
{
    const struct node_read_index *all = &node->read_index;
    if (round == all->next_round) return all->wanted.count > 0;
    for (size_t i = 0; i < all->open.count && all->open.at[i].round <= round; i++) {
        if (all->open.at[i].round == round && is_open(node, &all->open.at[i])) return true;
    }
    return false;
}

void node_ask_read_index(struct node *node, uint16_t range)
{
    struct group *group = group_of(&node->host, range);
    struct node_read_index *all = &node->read_index;
    ASSERT(!in_read_phase());
    if (group == NULL || group->read_index.asked == all->next_round) return;
    struct group_read_index *self = &group->read_index;
    self->has_failed = is_overdue(node, self);
    if (self->has_failed && node->host.now_ns - self->since_ns < PROBE_MS * MILLISECOND) return;
    if (self->has_failed || self->asked <= self->applied) self->since_ns = node->host.now_ns;
    if (self->first == 0) self->first = all->next_round;
    self->asked = all->next_round;
    uint16_t *wanted = ARRAY_ADD(&all->wanted); /* without memory the request counts as lost */
    if (wanted != NULL) *wanted = range;
}

int64_t node_read_index_time_ms(const struct node *node, uint16_t range)
{
    const struct group *group = group_of(&node->host, range);
    /* an entry after the read index may rest on a later time */
    return group->read_index.time_ms > group->told.applied_ms ? group->read_index.time_ms
                                                              : group->told.applied_ms;
}

/* ---- taking a reply ---- */

static void take_grant(struct node *node, const struct read_grant *grant)
{
    struct group *group = group_of(&node->host, grant->range);
    /* an earlier process of this node may have asked */
    if (group == NULL || grant->round < group->read_index.first ||
        grant->round > group->read_index.asked || grant->round <= group->read_index.applied)
        return;
    struct group_read_index *self = &group->read_index;
    if (grant->index > group->applied) group_learn_commit(group, grant->index, grant->term);
    /* the leader may know of a dropped bucket or a new quota that this node does not */
    if (grant->index == 0 || group->applied < grant->index || !copy_is_whole(group) ||
        !node_has_table(node, grant->table_version)) {
        self->has_failed = true;
        return;
    }
    bool is_in_time = node->host.now_ns - self->since_ns <= PATIENCE_MS * MILLISECOND;
    self->applied = grant->round;
    self->time_ms = grant->time_ms;
    self->has_failed = !is_in_time || (self->has_failed && grant->round != self->asked);
    if (!self->has_failed) self->since_ns = node->host.now_ns;
}

static bool on_reply(struct node *node, struct bytes body)
{
    struct codec_reader in = {.rest = body};
    struct read_grant grant = {0};
    grant.round = codec_get_u64(&in);
    grant.table_version = codec_get_u64(&in);
    grant.time_ms = (int64_t)codec_get_u64(&in);
    for (uint32_t count = codec_get_u32(&in); count > 0 && !node->host.failed; count--) {
        grant.range = codec_get_u16(&in);
        grant.index = codec_get_u64(&in);
        grant.term = codec_get_u64(&in);
        if (in.failed) break;
        take_grant(node, &grant);
    }
    return !in.failed;
}

/* ---- messages ---- */

static struct buffer *begin_message(struct node *node, uint64_t round)
{
    struct buffer *out = &node->read_index.message;
    buffer_reset(out, SIZE_MAX);
    codec_put_u64(out, round);
    return out;
}

static void send_message(
    struct node *node, uint16_t to, enum wire_type type, size_t count_at, uint32_t count)
{
    struct buffer *out = &node->read_index.message;
    if (count == 0 || out->failed) return;
    store_u32(out->at + count_at, count);
    wire_send(&node->host, to, NET_DATA, type, 0, buffer_view(out));
}

static void begin_reply(struct node *node, const struct read_grant *grant)
{
    struct buffer *out = begin_message(node, grant->round);
    codec_put_u64(out, grant->table_version);
    codec_put_u64(out, (uint64_t)grant->time_ms);
    codec_put_u32(out, 0);
}

static void put_grant(struct node *node, const struct read_grant *grant)
{
    struct buffer *out = &node->read_index.message;
    codec_put_u16(out, grant->range);
    codec_put_u64(out, grant->index);
    codec_put_u64(out, grant->term);
}

/* ---- at the leader ---- */

static struct read_grant new_grant(const struct node *node, uint16_t to, uint64_t round)
{
    return (struct read_grant){.round = round,
        .table_version = node_table_version(node),
        .time_ms = node->now_ms,
        .to = to};
}

/* Completes the grant of grant->range. False: it waits for its ticket in node->read_index.waiting. */
static bool grant_index(struct node *node, struct read_grant *grant, uint32_t vouched_term)
{
    struct group *group = group_of(&node->host, grant->range);
    grant->index = grant->term = 0;
    if (!node_serves(node, grant->range)) return true;
    node->requests.vouched =
        vouched_term != 0 && raft_read_vouched(&group->raft, grant->to, vouched_term);
    grant->ticket = node_read_ticket(node, grant->range, NODE_COMMITTED);
    node->requests.vouched = false;
    grant->index = group->applied;
    grant->term = group->applied_term;
    catchup_send_applied(group, grant->to);
    if (grant->ticket == 0) return true;
    struct read_grant *waiting = ARRAY_ADD(&node->read_index.waiting);
    if (waiting != NULL) *waiting = *grant;
    return false;
}

static bool on_request(struct node *node, uint16_t from, struct bytes body)
{
    struct codec_reader in = {.rest = body};
    struct read_grant grant = new_grant(node, from, codec_get_u64(&in));
    uint32_t decided = 0;
    begin_reply(node, &grant);
    for (uint32_t count = codec_get_u32(&in); count > 0; count--) {
        grant.range = codec_get_u16(&in);
        uint32_t term = codec_get_u32(&in), commands = codec_get_u32(&in);
        if (in.failed || grant.range > node->config.ranges) return false;
        bool is_decided = grant_index(node, &grant, term);
        if (grant.index != 0) affinity_add(group_of(&node->host, grant.range), from, commands);
        if (is_decided) put_grant(node, &grant);
        decided += is_decided;
    }
    send_message(node, from, WIRE_READ_INDEX_REPLY, REPLY_COUNT_AT, decided);
    return !in.failed;
}

bool read_index_on_message(struct node *node, uint16_t from, const struct message *message)
{
    return message->type == WIRE_READ_INDEX ? on_request(node, from, message->body)
                                            : on_reply(node, message->body);
}

bool read_index_on_tickets(struct node *node)
{
    struct node_read_index *all = &node->read_index;
    bool has_own = false;
    size_t kept = 0;
    for (size_t i = 0; i < all->waiting.count; i++) {
        struct read_grant grant = all->waiting.at[i];
        enum ticket_state state = node_ticket(node, grant.ticket);
        if (state != TICKET_DONE) grant.index = 0;
        if (state == TICKET_WAITING) {
            all->waiting.at[kept++] = all->waiting.at[i];
        } else if (grant.to == node->config.number) {
            take_grant(node, &grant);
            has_own = true;
        } else {
            begin_reply(node, &grant);
            put_grant(node, &grant);
            send_message(node, grant.to, WIRE_READ_INDEX_REPLY, REPLY_COUNT_AT, 1);
        }
    }
    all->waiting.count = kept;
    return has_own;
}

/* ---- sending a round ---- */

static void note_request(struct node *node, uint16_t range)
{
    struct read_request *request = ARRAY_ADD(&node->read_index.open);
    if (request != NULL) *request = (struct read_request){node->read_index.next_round, range};
}

static void drop_ended_requests(struct node *node)
{
    struct node_read_index *all = &node->read_index;
    size_t kept = 0;
    for (size_t i = 0; i < all->open.count; i++) {
        if (is_open(node, &all->open.at[i])) all->open.at[kept++] = all->open.at[i];
    }
    all->open.count = kept;
}

/* Takes the ranges of this leader out of the wanted ones, and asks for them. */
static void ask_leader(struct node *node, uint16_t leader)
{
    struct node_read_index *all = &node->read_index;
    struct buffer *out = begin_message(node, all->next_round);
    size_t kept = 0;
    codec_put_u32(out, 0);
    for (size_t i = 0; i < all->wanted.count; i++) {
        struct group *group = group_of(&node->host, all->wanted.at[i]);
        if (group == NULL || group->raft.leader != leader) {
            all->wanted.at[kept++] = all->wanted.at[i];
            continue;
        }
        codec_put_u16(out, group->id);
        codec_put_u32(out, copy_vouched_term(group, leader));
        codec_put_u32(out, affinity_take(group));
    }
    send_message(
        node, leader, WIRE_READ_INDEX, REQUEST_COUNT_AT, (uint32_t)(all->wanted.count - kept));
    all->wanted.count = kept;
}

/* Returns whether a range has got its outcome at once. */
static bool send_round(struct node *node)
{
    struct node_read_index *all = &node->read_index;
    bool has_outcome = false;
    uint16_t own_range = 0;
    drop_ended_requests(node);
    while (all->wanted.count > 0) {
        struct read_grant grant = new_grant(node, node->config.number, all->next_round);
        grant.range = all->wanted.at[all->wanted.count - 1];
        const struct group *group = group_of(&node->host, grant.range);
        uint16_t leader = group != NULL ? leader_to_ask(node, group) : 0;
        if (leader != 0 && leader != node->config.number) {
            note_request(node, grant.range);
            ask_leader(node, leader);
            continue;
        }
        all->wanted.count--;
        if (grant_index(node, &grant, 0)) {
            take_grant(node, &grant);
            has_outcome = true;
        } else {
            own_range = grant.range;
        }
    }
    if (own_range != 0) note_request(node, own_range);
    all->next_round++;
    return has_outcome;
}

void read_index_turn(struct node *node)
{
    bool has_outcome = node->read_index.wanted.count > 0 && send_round(node);
    has_outcome = read_index_on_tickets(node) || has_outcome;
    /* the clients that wait have had their turn */
    if (has_outcome && node->config.wake != NULL) node->config.wake(node->config.ctx);
}

void read_index_free(struct node *node)
{
    free(node->read_index.wanted.at);
    free(node->read_index.open.at);
    free(node->read_index.waiting.at);
    buffer_deinit(&node->read_index.message);
}
