#include <stdlib.h>

#include "base/units.h"
#include "cluster/map/map.h"
#include "cluster/node/membership/membership_internal.h"
#include "cluster/ring/chord.h"
#include "cluster/ring/wire.h"

/* Which node is asked for a range. With --routing map it is the one that the leaders' reports name. With --routing
 * chord it is found by asking: the ring's owner of the range's first identifier answers who leads, from its own
 * replica or the reports that it hears, and the answer is a hint. Whoever gets a request and does not lead says so,
 * and names another if it can; then that is the hint. So a wrong answer costs time and nothing else, and whatever
 * fails is asked again until the request's deadline.
 *
 * All members are in the ring, however they route: each can answer those that ask, and tell how long its own way
 * would be. They meet by the member table, one after the other, so a ring that was lost altogether closes again. Its
 * upkeep leaves with what is sent anyway. */

enum {
    ASK_AGAIN_MS = 250,
    NO_LEADER_MS = 50, /* the owner did not know either */
    PATH_FRESH_MS = 1000,
    MEET_MS = 100,
    DIGEST_MS = 1000,
};

struct range_hint {
    uint16_t leader; /* 0: none */
    uint16_t denied_by; /* this one said last that it does not lead */
    uint8_t attempt;
    uint8_t hops;
    uint64_t next_ms; /* no question before */
    uint64_t heard_ms; /* when the ring answered; 0: never */
    uint16_t path[CHORD_HOPS_MAX]; /* who was asked then */
};

struct routing {
    struct chord_settings settings;
    struct chord chord;
    struct chord_output out;
    uint64_t meet_ms;
    uint32_t meet_at; /* in the member table */
    struct range_hint hints[]; /* by range */
};

/* ---- the ring ---- */

static uint64_t range_point(const struct node *node, uint16_t range)
{
    ASSERT(range != META_RANGE);
    uint32_t slot = (range - 1u) * (MAP_SLOTS / node->config.ranges);
    return (uint64_t)slot * (UINT64_MAX / MAP_SLOTS + 1);
}

static uint16_t range_at(const struct node *node, uint64_t point)
{
    uint64_t slot = point / (UINT64_MAX / MAP_SLOTS + 1);
    return (uint16_t)(slot / (MAP_SLOTS / node->config.ranges) + 1);
}

static bool has_address(const struct node *node, uint32_t number)
{
    const struct peer *peer = peer_find(node, number);
    return peer != NULL && peer->addressed;
}

/* Sends what the core wants. What it has heard of a node that is no member any more it forgets. */
static void send_output(struct node *node)
{
    struct routing *routing = node->routing;
    for (uint32_t i = 0; i < routing->out.count; i++) {
        struct chord_message *message = &routing->out.messages[i];
        uint8_t bytes[CHORD_WIRE_MAX];
        if (!has_address(node, message->to)) {
            chord_lost(&routing->chord, message->to, node->host.now_mono_ms);
            continue;
        }
        if (message->type == CHORD_FOUND)
            message->value = node_range_leader(node, range_at(node, message->key));
        size_t size = chord_wire_encode(bytes, message);
        bool lazy = message->type != CHORD_FIND && message->type != CHORD_FOUND;
        uint8_t *at = lazy
            ? wire_add_lazy(&node->host, (uint16_t)message->to, WIRE_RING, 0, size)
            : wire_add(&node->host, (uint16_t)message->to, NET_CONTROL, WIRE_RING, 0, size);
        if (at != NULL) memcpy(at, bytes, size);
    }
}

/* What is said of a leader may be old. Of a write that is sent to a process that has ended, or ends while it is under
 * way, only a receipt can tell the outcome; one that waits here for the next leader needs none. */
static bool may_lead(const struct node *node, uint16_t number)
{
    if (number == node->config.number || !has_address(node, number)) return false;
    const struct peer *peer = peer_find(node, number);
    return peer->up && !peer->stopping;
}

/* A node without a replica of range 0 hears of a new leader late. But it knows who shall have the range: each of those
 * can say who leads. They are asked in turn. */
static uint16_t somebody_with(const struct node *node, uint16_t range)
{
    enum { TURN_MS = 100 };
    const struct place_range *wanted = &node->membership.placement[range];
    const struct group *group = group_of(&node->host, range);
    /* the leader does not tell a replica that it was left out */
    bool is_placed =
        group != NULL && group->stale_ns == 0 && place_has(wanted, node->config.number);
    bool told = is_placed || membership_informed(node, node->config.number);
    if (told) return 0;
    for (uint32_t i = 0; i < wanted->count; i++) {
        uint16_t number = wanted->nodes[(node->host.now_mono_ms / TURN_MS + i) % wanted->count];
        if (may_lead(node, number)) return number;
    }
    return 0;
}

/* The ring has answered. */
static void take_answer(struct node *node)
{
    struct routing *routing = node->routing;
    const struct chord_message *answer = &routing->out.answer;
    if (!routing->out.found || answer->request >= node->host.group_slots) return;
    struct range_hint *hint = &routing->hints[answer->request];
    uint16_t range = (uint16_t)answer->request, leader = (uint16_t)answer->value;
    /* the ring's owner may be a node that hears of a new leader late */
    uint16_t reported = node_range_leader(node, range);
    bool is_refuted = leader == hint->denied_by && may_lead(node, reported);
    if (answer->from == node->config.number || !may_lead(node, leader) || is_refuted)
        leader = reported;
    if (!may_lead(node, leader)) leader = somebody_with(node, range);
    hint->attempt = 0;
    hint->heard_ms = node->host.now_mono_ms;
    hint->hops = answer->count;
    for (uint32_t i = 0; i < answer->count; i++)
        hint->path[i] = (uint16_t)answer->nodes[i];
    /* that this node leads it knows by itself */
    if (may_lead(node, leader))
        hint->leader = leader;
    else
        hint->next_ms = node->host.now_mono_ms + NO_LEADER_MS;
}

static void ask_ring(struct node *node, uint16_t range)
{
    struct routing *routing = node->routing;
    struct range_hint *hint = &routing->hints[range];
    if (node->host.now_mono_ms < hint->next_ms) return;
    hint->next_ms = node->host.now_mono_ms + ASK_AGAIN_MS;
    chord_find(&routing->chord, range_point(node, range), range, hint->attempt,
        node->host.now_mono_ms, &routing->out);
    if (hint->attempt < UINT8_MAX) hint->attempt++;
    send_output(node);
    take_answer(node);
}

bool routing_on_message(struct node *node, uint16_t from, const struct message *message,
    void (*on_found)(struct node *node, uint16_t range))
{
    struct routing *routing = node->routing;
    struct chord_message decoded;
    if (routing == NULL) return true;
    if (chord_wire_decode(message->body, &decoded) != OK) return false;
    decoded.from = from;
    chord_step(&routing->chord, &decoded, node->host.now_mono_ms, &routing->out);
    send_output(node);
    take_answer(node);
    if (routing->out.found && routing->out.answer.request < node->host.group_slots)
        on_found(node, (uint16_t)routing->out.answer.request);
    return true;
}

/* The next member of the table: the ring asks it if it should be the next successor. */
static void meet_next(struct node *node)
{
    struct routing *routing = node->routing;
    const struct members *table = &node->membership.table;
    if (node->host.now_mono_ms < routing->meet_ms || table->count == 0) return;
    routing->meet_ms = node->host.now_mono_ms + MEET_MS;
    const struct member *member = &table->at[routing->meet_at++ % table->count];
    if (member->state == MEMBER_REMOVED || !membership_looks_alive(node, member->number)) return;
    chord_meet(&routing->chord, member->number, node->host.now_mono_ms, &routing->out);
    send_output(node);
}

static struct routing *routing_new(struct node *node)
{
    struct routing *routing =
        calloc(1, sizeof *routing + node->host.group_slots * sizeof routing->hints[0]);
    if (routing == NULL) return NULL;
    routing->settings = chord_settings_default();
    routing->settings.answer_ms = 1000; /* answers wait for company */
    chord_init(&routing->chord, node->config.number, &routing->settings, node->host.now_mono_ms);
    return routing;
}

void routing_tick(struct node *node)
{
    if (node->membership.alone || node->config.io->net.ctx == NULL) return;
    if (node->routing == NULL) node->routing = routing_new(node);
    if (node->routing == NULL) return; /* no memory now */
    meet_next(node);
    chord_tick(&node->routing->chord, node->host.now_mono_ms, &node->routing->out);
    send_output(node);
}

void routing_free(struct node *node)
{
    free(node->routing);
    node->routing = NULL;
}

/* ---- where requests go ---- */

/* Not for the meta range, which is no part of the ring. */
static bool asks_its_way(const struct node *node, uint16_t range)
{
    return node->config.chord && node->routing != NULL && range != META_RANGE;
}

static uint16_t believed(const struct node *node, uint16_t range)
{
    if (!asks_its_way(node, range)) return node_range_leader(node, range);
    const struct range_hint *hint = &node->routing->hints[range];
    const struct group *group = group_of(&node->host, range);
    /* a replica knows its leader, unless it was left out since */
    bool knows = group != NULL && group->stale_ns == 0 &&
        raft_config_is_voter(&group->raft.config, node->config.number);
    uint16_t own = knows ? group->raft.leader : 0;
    bool there = own == node->config.number || may_lead(node, own);
    return there && own != hint->denied_by ? own : hint->leader;
}

uint16_t routing_known(const struct node *node, uint16_t range)
{
    uint16_t leader = believed(node, range);
    return leader == node->config.number || may_lead(node, leader) ? leader : 0;
}

uint16_t routing_request_digest(struct node *node)
{
    struct node_membership *membership = &node->membership;
    membership->digest_ns = node->host.now_ns + DIGEST_MS * MILLISECOND;
    uint32_t count = membership->informed_count;
    for (uint32_t i = 0; i < count; i++) {
        uint16_t number = membership->informed[(membership->ask_at + i) % count];
        if (number == node->config.number || !membership_looks_alive(node, number)) continue;
        membership->ask_at = (membership->ask_at + i + 1) % count;
        wire_send(&node->host, number, NET_CONTROL, WIRE_DIGEST_WANTED, 0, bytes_of(NULL, 0));
        return number;
    }
    return 0;
}

/* A member that was dropped from range 0 may never get the entry that says so. Its own table then promises it reports
 * that no leader sends, so only recent heartbeats prove that its view is current. */
static void refresh_view(struct node *node)
{
    enum { SILENT_MS = 500, HURRIED_MS = 250 };
    const struct group *meta = node->host.groups[META_RANGE];
    bool is_current = meta != NULL &&
        (meta->raft.role == RAFT_LEADER || meta->raft.now_ms - meta->raft.heard_ms < SILENT_MS);
    uint64_t early_ns = (DIGEST_MS - HURRIED_MS) * MILLISECOND;
    if (is_current || node->host.now_ns + early_ns < node->membership.digest_ns) return;
    /* the leader may be a member that this node's table lacks */
    table_copy_want_from(node, routing_request_digest(node));
}

uint16_t routing_leader(struct node *node, uint16_t range)
{
    uint16_t leader = routing_known(node, range);
    if (leader == 0) refresh_view(node);
    if (leader == 0 && !asks_its_way(node, range)) return somebody_with(node, range);
    if (leader != 0) return leader;
    ask_ring(node, range);
    return routing_known(node, range);
}

void routing_doubt(struct node *node, uint16_t range)
{
    if (asks_its_way(node, range)) ask_ring(node, range);
}

void routing_denied(struct node *node, uint16_t range, uint16_t from, uint16_t newer)
{
    refresh_view(node);
    if (!asks_its_way(node, range)) {
        /* Who names itself was just elected, or hands over; and who names nobody, or one that is gone, may have heard
         * less than this node. What is forgotten here is not said again until the next report. */
        uint16_t *leader = &node->host.reports[range].leader;
        const struct group *group = group_of(&node->host, range);
        if (group != NULL && group->stale_ns == 0) return; /* a replica hears from its leader */
        if (*leader == from) *leader = 0;
        if (may_lead(node, newer)) *leader = newer;
        return;
    }
    struct range_hint *hint = &node->routing->hints[range];
    hint->denied_by = from;
    hint->leader = newer != from && may_lead(node, newer) ? newer : 0;
}

void routing_peer_down(struct node *node, uint16_t number)
{
    struct routing *routing = node->routing;
    if (routing == NULL) return;
    chord_lost(&routing->chord, number, node->host.now_mono_ms);
    for (uint32_t range = 0; range < node->host.group_slots; range++) {
        struct range_hint *hint = &routing->hints[range];
        if (hint->leader == number) hint->leader = 0;
    }
}

void routing_say_stopping(struct node *node)
{
    if (node->said_stopping || node_level(node) < LEVEL_STOPPING) return;
    node->said_stopping = true;
    PEER_EACH (node, peer) {
        if (peer->addressed)
            (void)wire_add(
                &node->host, peer->number, NET_CONTROL, WIRE_STOPPING, 0, 0); /* a hint */
    }
}

/* ---- telling the way ---- */

static void add_step(struct node_path *path, uint16_t number)
{
    if (number == 0 || path->count == NODE_PATH_MAX) return;
    if (path->count > 0 && path->at[path->count - 1] == number) return;
    path->at[path->count++] = number;
}

bool node_route(struct node *node, uint16_t bucket, struct bytes key, struct node_route *out)
{
    uint16_t slot = node_slot_of(node, bucket, key), range = node_range_of(node, bucket, key);
    *out = (struct node_route){.identifier = chord_key_id(slot, bucket, key),
        .slot = slot,
        .range = range,
        .leader = routing_known(node, range),
        .chord = node->config.chord};
    add_step(&out->map, node->config.number);
    add_step(&out->map, node_range_leader(node, range));
    add_step(&out->ring, node->config.number);
    if (node_serves(node, range)) {
        out->ring_known = true; /* who leads asks nobody */
        return true;
    }
    if (node->routing == NULL) {
        /* alone, or the ring has not begun */
        out->ring_known = node->membership.alone;
        return node->membership.alone;
    }
    struct range_hint *hint = &node->routing->hints[range];
    bool fresh = hint->heard_ms != 0 && node->host.now_mono_ms - hint->heard_ms <= PATH_FRESH_MS;
    if (!fresh) ask_ring(node, range);
    fresh = hint->heard_ms != 0 && node->host.now_mono_ms - hint->heard_ms <= PATH_FRESH_MS;
    for (uint32_t i = 0; fresh && i < hint->hops; i++)
        add_step(&out->ring, hint->path[i]);
    out->ring_known = fresh;
    out->leader = routing_known(node, range);
    add_step(&out->ring, out->leader);
    return fresh && out->leader != 0;
}
