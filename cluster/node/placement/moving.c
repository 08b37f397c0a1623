#include <stdlib.h>

#include "base/units.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/membership/membership_internal.h"

/* Moves as the whole cluster sees them: their settings, which are committed in range 0; what leaders tell of those they
 * make; and how fast they may be for the clients of both ends. */

enum { MOVE_SIZE = 40, TOLD_MAX = 512, TOLD_FRESH_MS = 5000 };
enum { TOLD_SIZE_MAX = 8 + TOLD_MAX * MOVE_SIZE };
enum { TOLD_PAUSED = 1, TOLD_REPAIR = 2 };

/* ---- settings ---- */

void moving_apply(struct node *node, struct bytes key, const struct bytes *value)
{
    struct move_settings settings;
    if (!bytes_equal(key, bytes_of_text(META_MOVES_KEY))) return;
    move_settings_init(&settings);
    enum err err = value == NULL ? OK : move_settings_decode(*value, &settings);
    if (err == OK)
        moves_set(&node->host, &settings);
    else
        log_warn("the settings of moves cannot be read; set them again with `duramen move limit`",
            "error=%s", err_name(err));
}

ticket_t moving_execute(struct node *node, const char *change, struct buffer *reply)
{
    char detail[200] = "the cluster's settings cannot be changed at the moment; try again";
    struct move_settings settings;
    struct value value;
    struct bytes key = bytes_of_text(META_MOVES_KEY);
    ASSERT(node_serves(node, META_RANGE));
    move_settings_init(&settings);
    /* by what is proposed, too: two changes that come together both hold */
    enum err err = node_get_in(node, NODE_PENDING, META_RANGE, MEMBER_BUCKET, key, &value);
    if (err == OK) err = move_settings_decode(value.bytes, &settings);
    if (err == ERR_NOT_FOUND) err = OK;
    bool accepted = err == OK && node_admit(node, MOVE_SETTINGS_SIZE) == OK;
    accepted = accepted && move_settings_change(&settings, change, detail, sizeof detail);
    ticket_t ticket = 0;
    if (accepted) {
        node_txn_begin(node);
        uint8_t *at = node_put_in(node, META_RANGE, MEMBER_BUCKET, key, MOVE_SETTINGS_SIZE, 0);
        accepted = at != NULL;
        if (accepted) move_settings_encode(&settings, at);
        ticket = node_txn_end(node, accepted);
    }
    (void)buffer_printf(reply, "%c%s", accepted ? '+' : '-', detail);
    return ticket;
}

/* ---- what leaders tell ---- */

static struct bytes encode_moves(
    uint8_t at[TOLD_SIZE_MAX], const struct node_move *moves, uint32_t count)
{
    struct buffer out = buffer_fixed(at, TOLD_SIZE_MAX);
    codec_put_u64(&out, count);
    for (uint32_t i = 0; i < count; i++) {
        const struct node_move *move = &moves[i];
        codec_put_u16(&out, move->range);
        codec_put_u16(&out, move->to);
        codec_put_u32(&out, (move->paused ? TOLD_PAUSED : 0) | (move->repair ? TOLD_REPAIR : 0));
        codec_put_u64(&out, move->bytes_done);
        codec_put_u64(&out, move->bytes_left);
        codec_put_u64(&out, move->rate);
        codec_put_u64(&out, move->seconds);
    }
    return buffer_view(&out);
}

/* To those with a replica of range 0; from them the others have it (digest.c). Nothing is said as long as there is
 * nothing to tell; that there is nothing more is told once. */
static void tell(struct node *node, const struct node_move *moves, uint32_t count)
{
    uint8_t bytes[TOLD_SIZE_MAX];
    if (count == 0 && !node->host.catchup.moves.told) return;
    node->host.catchup.moves.told = count > 0;
    struct bytes body = encode_moves(bytes, moves, count);
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        if (member->state == MEMBER_REMOVED || member->number == node->config.number) continue;
        if (!membership_informed(node, member->number)) continue;
        wire_send(&node->host, member->number, NET_CONTROL, WIRE_MOVES, 0, body);
    }
}

bool moving_take(struct node *node, uint16_t from, struct bytes body)
{
    if (from == node->config.number) return true; /* its own, back by a digest */
    struct peer *peer = peer_of(node, from);
    struct codec_reader in = {.rest = body};
    uint64_t count = codec_get_u64(&in);
    if (peer == NULL || in.failed || count > TOLD_MAX || in.rest.size < count * MOVE_SIZE)
        return false;
    struct node_move *moves = count == 0 ? NULL : calloc(count, sizeof *moves);
    if (count > 0 && moves == NULL) return true; /* they will be told again */
    for (uint32_t i = 0; i < count; i++) {
        struct node_move *move = &moves[i];
        move->from = from;
        move->range = codec_get_u16(&in);
        move->to = codec_get_u16(&in);
        uint32_t flags = codec_get_u32(&in);
        move->paused = (flags & TOLD_PAUSED) != 0;
        move->repair = (flags & TOLD_REPAIR) != 0;
        move->bytes_done = codec_get_u64(&in);
        move->bytes_left = codec_get_u64(&in);
        move->rate = codec_get_u64(&in);
        uint64_t seconds = codec_get_u64(&in);
        move->seconds = seconds > UINT32_MAX ? UINT32_MAX : (uint32_t)seconds;
    }
    free(peer->moves);
    peer->moves = moves;
    peer->move_count = (uint32_t)count;
    peer->moves_ns = node->host.now_ns;
    return true;
}

/* Who has not said for long that it still sends them does not. */
static bool is_fresh(const struct node *node, const struct peer *peer)
{
    return node->host.now_ns - peer->moves_ns <=
        (uint64_t)TOLD_FRESH_MS * 1000000 + node->membership.digest_wait_ns;
}

void moving_copy(struct node *node, uint16_t number, struct buffer *out)
{
    struct node_move own[TOLD_MAX];
    const struct node_move *moves = own;
    uint32_t count = 0;
    if (number == node->config.number) {
        count = moves_list(&node->host, own, TOLD_MAX);
        if (count > TOLD_MAX) count = TOLD_MAX;
    } else {
        const struct peer *peer = peer_of(node, number);
        if (peer == NULL || peer->moves_ns == 0 || !is_fresh(node, peer)) return;
        moves = peer->moves;
        count = peer->move_count;
    }
    uint8_t bytes[TOLD_SIZE_MAX];
    digest_add(out, MOVES_ENTRY, number, 0, encode_moves(bytes, moves, count));
}

/* After an election the new leader goes on with it, and tells so itself. */
static bool is_leaders(const struct node *node, const struct node_move *move)
{
    if (move->range == META_RANGE || move->range >= node->host.group_slots) return false;
    uint16_t leader = node_range_leader(node, move->range);
    return leader == 0 || leader == move->from;
}

uint32_t node_moves(const struct node *node, struct node_move *out, uint32_t max)
{
    uint32_t count = moves_list(&node->host, out, max);
    PEER_EACH (node, peer) {
        if (!is_fresh(node, peer)) continue;
        for (uint32_t m = 0; m < peer->move_count; m++) {
            if (!is_leaders(node, &peer->moves[m])) continue;
            if (count < max) out[count] = peer->moves[m];
            count++;
        }
    }
    return count;
}

void node_moving(const struct node *node, struct node_moving *out)
{
    const struct moves *moves = &node->host.catchup.moves;
    *out = (struct node_moving){.self = node->config.number,
        .settings = moves->settings,
        .rate = moves->pace.rate,
        .finished = moves->finished,
        .bytes = moves->bytes};
}

/* ---- writers that wait for a catch-up ---- */

bool moving_send_hold(struct replica_host *host, struct bytes body)
{
    struct node *node = node_of(host);
    if (node_level(node) < LEVEL_HOLDS) return false;
    for (uint32_t i = 0; i < node->membership.table.count; i++) {
        const struct member *member = &node->membership.table.at[i];
        if (member->state != MEMBER_REMOVED && member->number != node->config.number)
            wire_send(host, member->number, NET_CONTROL, WIRE_HOLD, 0, body);
    }
    return true;
}

bool node_holds_writes(const struct node *node, uint16_t range)
{
    return node->host.now_ns < node->host.catchup.throttle.held_until_ns[range];
}

uint32_t node_pacing(const struct node *node)
{
    return (throttle_is_active(&node->host, THROTTLE_CHECKPOINT) ? NODE_PACES_FOR_CHECKPOINT : 0) |
        (throttle_is_active(&node->host, THROTTLE_REPLICA) ? NODE_PACES_FOR_REPLICA : 0);
}

/* ---- clients first ---- */

static void touch(bool *touched, const struct node_move *moves, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (moves[i].rate == 0) continue;
        touched[moves[i].from % (NODE_NUMBERS_MAX + 1)] = true;
        touched[moves[i].to % (NODE_NUMBERS_MAX + 1)] = true;
    }
}

/* Those who send and those who receive have clients of their own: the worst off of both ends decides. Who is touched by
 * others' moves only is watched, too, for it tells nothing then of how its clients fare without any. */
static void adapt(struct node *node, const struct node_move *moves, uint32_t count)
{
    struct pace *pace = &node->host.catchup.moves.pace;
    bool touched[NODE_NUMBERS_MAX + 1] = {false}, sends_to[NODE_NUMBERS_MAX + 1] = {false};
    bool fast = pace->limit == 0 || pace->rate > PACE_FLOOR;
    touch(touched, moves, count);
    touch(sends_to, moves, count);
    PEER_EACH (node, peer) {
        if (is_fresh(node, peer)) touch(touched, peer->moves, peer->move_count);
    }
    uint16_t self = node->config.number;
    if (node->host.now_ns - node->buckets.sent_ns < UINT64_C(1000000000))
        touched[self] = sends_to[self] = true;
    uint64_t p99_ns = (uint64_t)node->load.p99_us * 1000;
    bool suffer = pace_watch(&node->host.catchup.moves.watch, p99_ns, touched[self] && fast);
    bool clients = p99_ns != 0;
    PEER_EACH (node, peer) {
        p99_ns = (uint64_t)load_of(node, peer->number).p99_us * 1000;
        clients = clients || p99_ns != 0;
        bool slow = pace_watch(&peer->watch, p99_ns, touched[peer->number] && fast);
        suffer = suffer || (slow && sends_to[peer->number]);
    }
    if (pace->limit == 0) return;
    /* clients that are slowed for a catch-up are served best by a faster copy */
    if (throttle_is_active(&node->host, THROTTLE_REPLICA)) suffer = false;
    if (sends_to[self])
        pace_adapt(pace, suffer);
    else
        pace_rest(pace, clients);
}

/* Copies go through the WAL and the memtable, whose room is for clients first. */
static bool should_yield(const struct node *node, bool holds_writers)
{
    PEER_EACH (node, peer) {
        if ((load_of(node, peer->number).troubles & NODE_BEHIND) != 0) return true;
    }
    return engine_is_behind(node->host.engine) || (!holds_writers && node_holds_writes(node, 0));
}

bool node_move_may_send(const struct node *node, bool holds_writers)
{
    const struct moves *moves = &node->host.catchup.moves;
    return !moves->settings.paused && pace_may_send(&moves->pace, node->host.now_ns) &&
        (node->host.now_ns >= node->buckets.yields_until_ns || !should_yield(node, holds_writers));
}

void node_move_sent(struct node *node, uint64_t bytes)
{
    enum { YIELDING_RATE = 1 << 20 }; /* bytes a second */
    node->buckets.yields_until_ns = node->host.now_ns + bytes * SECOND / YIELDING_RATE;
    pace_sent(&node->host.catchup.moves.pace, bytes, node->host.now_ns);
    node->buckets.sent_ns = node->host.now_ns;
}

void moving_tick(struct node *node)
{
    struct node_move moves[TOLD_MAX];
    if (node->membership.alone) return;
    uint32_t count = moves_list(&node->host, moves, TOLD_MAX);
    if (count > TOLD_MAX) count = TOLD_MAX;
    tell(node, moves, count);
    adapt(node, moves, count);
}
