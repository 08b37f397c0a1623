#define _GNU_SOURCE
#include "cluster/net/nng.h"

#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include "cluster/net/transport.h"

/* The transport as the owner sees it: peers, connections to us, and what is done with what comes. How it works is in
 * cluster/net/transport.h. */

enum {
    TICK_MS = 250,
    HELLO_AGAIN_MS = 500,
    RENEW_MS = 120 * 1000,
    RENEW_AGAIN_MS = 2000, /* its hello may wait behind much data, and the next one makes it void */
    GREET_MS = 20, /* a hello may still be answered */
    REDIAL_MS = 5000, /* an attempt to connect has come to nothing */
    HANDLED_MAX = 4096, /* packets of one poll */
    OUT_KEEP = 1 << 20,
    QUEUE_SHORT = 4 << 20, /* bytes; a longer queue gets its full size at once */
    NODES = 1 << 16,
};

/* What a lane may queue. */
static const size_t queue_max[NET_LANES] = {
    [NET_CONTROL] = 1 << 20, [NET_DATA] = 32 << 20, [NET_BULK] = 4 << 20};

static void tell(struct transport *transport, uint16_t node, enum net_event event)
{
    transport->on_event(transport->receiver, node, event);
}

/* ---- packets ---- */

uint16_t number_of(uint16_t node)
{
    return node < NET_BY_ADDRESS ? node : 0;
}

void stamp_identity(const struct transport *transport, struct envelope *envelope)
{
    const struct net_identity *self = &transport->trust.self;
    memcpy(envelope->cluster_id, self->cluster_id, 16);
    envelope->flags = self->node == 0 ? ENVELOPE_JOIN : 0;
    envelope->from = self->node;
    envelope->incarnation = self->incarnation;
    envelope->from_boot = transport->boot;
}

uint8_t *packet_room(struct transport *transport, size_t size)
{
    buffer_reset(&transport->out, OUT_KEEP);
    return buffer_reserve(&transport->out, size);
}

bool packet_make(struct transport *transport, const uint8_t *key, struct envelope *envelope,
    struct bytes head, struct bytes *tail)
{
    struct seal *seal = &transport->seal;
    size_t copied = head.size + (seal->on ? tail->size : 0), size = seal_packet_size(seal, copied);
    uint8_t *packet = packet_room(transport, size);
    if (packet == NULL) return false;
    buffer_wrote(&transport->out, size);
    if (seal->on) envelope->flags |= ENVELOPE_SEALED;
    envelope->body_size = (uint32_t)(head.size + tail->size);
    envelope_encode(envelope, packet);
    if (head.size > 0) memcpy(packet + ENVELOPE_SIZE, head.at, head.size);
    if (copied > head.size) {
        memcpy(packet + ENVELOPE_SIZE + head.size, tail->at, tail->size);
        tail->size = 0;
    }
    seal_close(seal, key, packet, copied);
    if (tail->size > 0) envelope_sum_more(packet, *tail);
    return true;
}

/* ---- connections to us ---- */

static struct link *inbound_find(const struct transport *transport, uint32_t id)
{
    LIST_EACH (&transport->inbound, struct link, in_inbound, link) {
        if (link->id == id) return link;
    }
    return NULL;
}

/* The stranger who has said nothing we believe for longest; a member says hello at once, so nobody can keep it out by
 * being there first. NULL: there is none that is not new. */
static struct link *inbound_worst(struct transport *transport)
{
    LIST_EACH (&transport->inbound, struct link, in_inbound, link) {
        if (!link->believed) return now_ms() - link->since_ms < YOUNG_MS ? NULL : link;
    }
    return NULL;
}

static void inbound_add(struct transport *transport, nng_stream *stream)
{
    if (transport->inbound.count == INBOUND_MAX) {
        struct link *worst = inbound_worst(transport);
        COUNT(transport, dropped_connections, 1);
        if (worst == NULL) {
            stream_drop(stream);
            return;
        }
        link_close(worst);
    }
    struct link *link = link_open(transport, NULL, stream);
    if (link != NULL) list_append(&transport->inbound, &link->in_inbound);
}

static void accept_next(struct transport *transport)
{
    nng_stream_listener_accept(transport->listener, transport->accept_aio);
}

/* In a thread of NNG's, so that callers need not wait for the owner. */
static void accepted(void *arg)
{
    struct transport *transport = arg;
    if (nng_aio_result(transport->accept_aio) != 0) { /* no files, or closed */
        atomic_store(&transport->notices.deaf, true);
        return;
    }
    nng_stream *stream = nng_aio_get_output(transport->accept_aio, 0);
    if (!notices_add_stream(&transport->notices, stream)) {
        COUNT(transport, dropped_connections, 1);
        stream_drop(stream);
    }
    accept_next(transport);
}

/* Into transport->out. False: not now. */
static bool make_answer(struct transport *transport, const struct session_packet *hello,
    struct link *link, struct envelope *answer)
{
    struct seal *seal = &transport->seal;
    const uint8_t *store_id = transport->trust.self.store_id;
    bool welcome = answer->kind == ENVELOPE_WELCOME;
    if (!welcome || !seal->on) {
        struct bytes body = bytes_of(store_id, welcome ? ENVELOPE_GREETING_SIZE : 0), none = {0};
        return packet_make(transport, seal_key(seal, hello->secret), answer, body, &none);
    }
    uint8_t *at = packet_room(transport, SESSION_SAID_MAX);
    if (at == NULL) return false;
    buffer_wrote(
        &transport->out, session_welcome(link->session, seal, hello, answer, store_id, at));
    return transport->out.size > 0;
}

static void answer_hello(struct transport *transport, const struct session_packet *hello,
    struct link *link, enum envelope_kind kind)
{
    struct bytes none = {0};
    struct envelope envelope = {
        .lane = hello->envelope.lane,
        .kind = (uint8_t)kind,
        .to = hello->envelope.from,
        .to_boot = hello->envelope.from_boot,
        .seq = hello->envelope.seq,
    };
    stamp_identity(transport, &envelope);
    if (!make_answer(transport, hello, link, &envelope)) return; /* it will say hello again */
    struct bytes packet = buffer_view(&transport->out);
    size_t wrote;
    /* whoever does not read his answers has no use for the connection */
    if (!link_write(link, packet, none, &wrote) || wrote < packet.size) link_end(link);
}

/* ---- peers ---- */

/* "host:port"; NNG would take more for one than connects anywhere. */
static bool address_is_sound(const char *address, bool any_port)
{
    static const char host_letters[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:[]%";
    const char *colon = strrchr(address, ':');
    if (colon == NULL || colon == address || strlen(address) > ADDRESS_SIZE - 16) return false;
    if (address + strspn(address, host_letters) <= colon) return false;
    size_t digits = strspn(colon + 1, "0123456789");
    if (digits == 0 || digits > 5 || colon[1 + digits] != 0) return false;
    long port = strtol(colon + 1, NULL, 10);
    return port <= UINT16_MAX && (port > 0 || any_port);
}

static void peer_free(struct peer *peer)
{
    for (int i = 0; i < NET_LANES; i++) {
        if (peer->lanes[i] != NULL) lane_free(peer->lanes[i]);
    }
    if (peer->name != NULL) name_leave(peer->name);
    free(peer);
}

static struct peer *peer_new(struct transport *transport, uint16_t node, const char *address)
{
    struct peer *peer = calloc(1, sizeof *peer);
    if (peer == NULL) return NULL;
    peer->node = node;
    peer->name = name_new(address);
    for (int i = 0; i < NET_LANES; i++) {
        if (peer->name != NULL)
            peer->lanes[i] = lane_new(transport, node, (enum net_lane)i, peer->name);
        if (peer->lanes[i] != NULL) continue;
        peer_free(peer);
        return NULL;
    }
    return peer;
}

static void peer_forget(struct transport *transport, struct peer *peer)
{
    list_remove(&peer->link);
    transport->peers[peer->node] = NULL;
    peer_free(peer);
}

static void peer_is_down(struct transport *transport, struct peer *peer)
{
    if (!peer->up) return;
    peer->up = false;
    tell(transport, peer->node, NET_PEER_DOWN);
}

/* The process there speaks as a member now: it may have refused our hellos a moment ago, when it was still joining.
 * NULL: we have no such peer. */
static void peer_greet(struct peer *peer)
{
    for (int i = 0; peer != NULL && i < NET_LANES; i++) {
        struct lane *lane = peer->lanes[i];
        if (lane->link == NULL || lane->welcomed || now_ms() - lane->hello_ms < GREET_MS) continue;
        lane->hello_due = true;
        lane_pump(lane);
    }
}

static void lane_open(struct lane *lane)
{
    lane->opened = true;
    lane_pump(lane);
}

static enum err transport_set_peer(void *ctx, uint16_t node, const char *address)
{
    struct transport *transport = ctx;
    ASSERT(transport->started);
    ASSERT(node != 0);
    struct peer *peer = transport->peers[node];
    if (address == NULL) {
        if (peer != NULL) peer_forget(transport, peer);
        return OK;
    }
    if (!address_is_sound(address, false)) return ERR_INVALID;
    if (peer != NULL && strcmp(name_text(peer->name), address) == 0) return OK;
    struct peer *fresh = peer_new(transport, node, address);
    if (fresh == NULL) return ERR_NOMEM;
    if (peer != NULL) peer_forget(transport, peer);
    list_prepend(&transport->all_peers, &fresh->link);
    transport->peers[node] = fresh;
    lane_open(fresh->lanes[NET_CONTROL]);
    lane_open(fresh->lanes[NET_DATA]);
    tick_by(transport, now_ms() + TICK_MS);
    return OK;
}

static enum err transport_send(void *ctx, uint16_t node, enum net_lane kind, struct bytes frame)
{
    struct transport *transport = ctx;
    struct peer *peer = transport->peers[node];
    if (peer == NULL) return ERR_NOT_FOUND;
    if (frame.size > NET_FRAME_MAX) return ERR_TOO_LARGE;
    struct lane *lane = peer->lanes[kind];
    if (lane_send_now(lane, frame)) return OK;
    size_t span = envelope_frame_span(frame.size);
    size_t live = buffer_view(&lane->queue).size;
    /* a queue that grows step by step may be copied in one long pause */
    if (live > QUEUE_SHORT && lane->queue.capacity < queue_max[kind])
        (void)buffer_reserve(&lane->queue, queue_max[kind] - live);
    uint8_t *at = NULL;
    if (live == 0 || live + span <= queue_max[kind] + lane->excess)
        at = buffer_reserve(&lane->queue, span);
    if (at == NULL) {
        COUNT(transport, full, 1);
        return ERR_AGAIN;
    }
    envelope_put_frame(at, frame);
    buffer_wrote(&lane->queue, span);
    lane_open(lane);
    return OK;
}

static void transport_expect(void *ctx, uint16_t node, enum net_lane kind, size_t size)
{
    const struct peer *peer = ((struct transport *)ctx)->peers[node];
    struct lane *lane = peer == NULL ? NULL : peer->lanes[kind];
    if (lane == NULL || !lane->welcomed) return;
    lane->excess = buffer_view(&lane->queue).size + size;
    /* with the heads of its frames; a queue that grows step by step may be copied in one long pause */
    (void)buffer_reserve(&lane->queue, size + size / 64);
}

static size_t transport_queued(void *ctx, uint16_t node, enum net_lane kind)
{
    const struct transport *transport = ctx;
    const struct peer *peer = transport->peers[node];
    return peer == NULL ? 0 : buffer_view(&peer->lanes[kind]->queue).size;
}

static void lane_redial(struct lane *lane)
{
    COUNT(lane->transport, redials, 1);
    lane_reconnect(lane);
}

static void transport_kick(void *ctx, uint16_t node)
{
    struct transport *transport = ctx;
    struct peer *peer = transport->peers[node];
    uint64_t now = now_ms();
    for (int i = 0; peer != NULL && i < NET_LANES; i++) {
        struct lane *lane = peer->lanes[i];
        if (!lane->opened) continue;
        if (lane->link == NULL) {
            lane_redial(lane);
        } else if (now - lane->changed_ms >= YOUNG_MS && now - lane->moved_ms >= QUIET_MS) {
            link_end(lane->link); /* the next poll tells of it */
        }
    }
}

static void transport_set_identity(void *ctx, const struct net_identity *self)
{
    struct transport *transport = ctx;
    ASSERT(self->node < NET_BY_ADDRESS);
    trust_set_identity(&transport->trust, self);
    LIST_EACH (&transport->all_peers, struct peer, link, peer) {
        for (int i = 0; i < NET_LANES; i++) {
            lane_stamp(peer->lanes[i]);
            lane_pump(peer->lanes[i]);
        }
    }
}

/* ---- what comes in ---- */

static bool is_to_be_answered(
    struct transport *transport, const struct session_packet *hello, struct link *link)
{
    if (!transport->seal.on) return true;
    /* the caller wants no other answer; and hellos that were recorded cost one exchange a read, however many come */
    if (hello->envelope.seq != link->newest_hello) return false;
    if (link->session == NULL) link->session = session_new();
    if (link->session == NULL) return false;
    enum session_verdict verdict = session_judge(link->session, &transport->seal, hello);
    if (verdict == SESSION_TOO_OLD)
        link_warn(link, &transport->older_ms,
            "a node connects that is too old for this cluster's encryption (no ephemeral keys): "
            "install Duramen 0.6.0 or later there",
            "");
    return verdict == SESSION_ANSWER;
}

/* `link`: NULL if it is closed. */
static void handle_hello(
    struct transport *transport, const struct session_packet *packet, struct link *link)
{
    const struct envelope *hello = &packet->envelope;
    if (link == NULL) return; /* nobody there any more to be welcomed */
    if (!is_to_be_answered(transport, packet, link)) return;
    enum trust_verdict verdict = trust_hello(&transport->trust, hello, packet->body, now_ms());
    switch (verdict) {
    case TRUST_OK:
        answer_hello(transport, packet, link, ENVELOPE_WELCOME);
        if (number_of(hello->from) != 0) peer_greet(transport->peers[hello->from]);
        return;
    case TRUST_REFUSED_CLUSTER:
        COUNT(transport, refused_cluster, 1);
        answer_hello(transport, packet, link, ENVELOPE_REFUSED_CLUSTER);
        if (hello->to != 0) tell(transport, hello->to, NET_MISTAKEN);
        return;
    case TRUST_REFUSED_CLONE:
        COUNT(transport, refused_clone, 1);
        answer_hello(transport, packet, link, ENVELOPE_REFUSED_CLONE);
        return;
    case TRUST_SENSELESS:
    case TRUST_STALE:
    case TRUST_MISADDRESSED:
    case TRUST_STRANGER:
    case TRUST_DUPLICATE:
        COUNT(transport, dropped_stranger, 1);
        return;
    }
}

static void handle_welcome(
    struct transport *transport, struct lane *lane, const struct session_packet *packet)
{
    const struct envelope *answer = &packet->envelope;
    struct peer *peer = transport->peers[lane->node];
    struct session *session = lane->link->session;
    if (transport->seal.on &&
        (session == NULL || !session_welcomed(session, &transport->seal, packet))) {
        COUNT(transport, dropped_stale, 1);
        return;
    }
    lane_welcomed(lane, answer->from_boot);
    if (lane->kind != NET_CONTROL) return;
    if (peer->boot != answer->from_boot) peer_is_down(transport, peer);
    peer->boot = answer->from_boot;
    if (peer->up) return;
    peer->up = true;
    tell(transport, peer->node, NET_PEER_UP);
}

static void handle_answer(
    struct transport *transport, const struct session_packet *packet, struct lane *lane)
{
    const struct envelope *answer = &packet->envelope;
    enum trust_verdict verdict =
        trust_answer(&transport->trust, answer, number_of(lane->node), lane->nonce);
    if (verdict == TRUST_STALE) {
        COUNT(transport, dropped_stale, 1);
    } else if (verdict != TRUST_OK) {
        COUNT(transport, dropped_stranger, 1);
    } else if (answer->kind == ENVELOPE_WELCOME) {
        handle_welcome(transport, lane, packet);
    } else {
        COUNT(transport, was_refused, 1);
        if (lane->kind != NET_CONTROL) return; /* said once is enough */
        bool cluster = answer->kind == ENVELOPE_REFUSED_CLUSTER;
        tell(transport, lane->node, cluster ? NET_REFUSED_CLUSTER : NET_REFUSED_CLONE);
    }
}

/* True: the packet is in hand to be delivered. */
static bool handle_frames(struct transport *transport, const struct item *item, uint32_t link)
{
    const struct envelope *envelope = &item->packet.envelope;
    uint32_t old_link;
    enum trust_verdict verdict = trust_frames(
        &transport->trust, envelope, link, now_ms(), &transport->current_from, &old_link);
    struct link *old = old_link == 0 ? NULL : inbound_find(transport, old_link);
    switch (verdict) {
    case TRUST_OK:
        if (old != NULL) old->replaced_ms = now_ms();
        transport->current = *item;
        transport->current_rest = bytes_of(item->packet.body, envelope->body_size);
        return true;
    case TRUST_STALE:
        COUNT(transport, dropped_stale, 1);
        break;
    case TRUST_DUPLICATE:
        COUNT(transport, dropped_duplicate, 1);
        break;
    case TRUST_REFUSED_CLUSTER:
    case TRUST_REFUSED_CLONE:
    case TRUST_SENSELESS:
    case TRUST_MISADDRESSED:
    case TRUST_STRANGER:
        COUNT(transport, dropped_stranger, 1);
        break;
    }
    return false;
}

static void handle_item(struct transport *transport, const struct item *item)
{
    struct link *link = item->link;
    if (link->closed) {
        if (link->packets == 0) free(link);
        link = NULL;
    }
    bool kept = false;
    if (item->packet.envelope.kind == ENVELOPE_HELLO) {
        handle_hello(transport, &item->packet, link);
    } else if (item->packet.envelope.kind == ENVELOPE_FRAMES) {
        kept = handle_frames(transport, item, link == NULL ? 0 : link->id);
        const struct envelope *envelope = &item->packet.envelope;
        if (kept && link != NULL && envelope->lane == NET_DATA && envelope->from != 0)
            link_pass_to_reader(link);
    } else if (link != NULL) {
        handle_answer(transport, &item->packet, link->lane);
    }
    if (!kept) free(item->memory);
}

/* Hands out frames of the packet in hand, at most `limit`; lets go of it behind its last. */
static int deliver(struct transport *transport, int limit)
{
    int delivered = 0;
    struct bytes frame;
    while (delivered < limit && envelope_next_frame(&transport->current_rest, &frame) == OK) {
        delivered++;
        transport->on_frame(transport->receiver, &transport->current_from,
            transport->current.packet.envelope.lane, frame);
    }
    COUNT(transport, frames_received, (uint64_t)delivered);
    if (transport->current_rest.size == 0) {
        free(transport->current.memory);
        transport->current.memory = NULL;
    }
    return delivered;
}

/* ---- what else happens ---- */

static void inbound_ended(struct transport *transport, struct link *link)
{
    uint16_t node;
    bool control = trust_pipe_gone(&transport->trust, link->id, &node);
    link_close(link);
    if (!control) return;
    struct peer *peer = transport->peers[node];
    if (peer == NULL || !peer->up) return;
    /* if only this connection broke, the answer to another hello will say that the process lives */
    peer->lanes[NET_CONTROL]->hello_due = true;
    lane_pump(peer->lanes[NET_CONTROL]);
    peer_is_down(transport, peer);
}

static void handle_end(struct transport *transport, struct link *link)
{
    struct lane *lane = link->lane;
    if (lane == NULL) {
        inbound_ended(transport, link);
    } else {
        lane_reconnect(lane);
        if (lane->kind == NET_CONTROL) peer_is_down(transport, transport->peers[lane->node]);
    }
}

static void handle_lane(struct transport *transport, struct lane *lane)
{
    struct peer *peer = transport->peers[lane->node];
    enum err err = lane_go_on(lane);
    if (err == ERR_CLOSED && lane->kind == NET_CONTROL) peer_is_down(transport, peer);
    if (err != ERR_AGAIN) return;
    COUNT(transport, stalls, 1);
    if (lane->kind == NET_CONTROL) peer->up = false;
    tell(transport, peer->node, NET_PEER_STALLED);
}

void tick_by(struct transport *transport, uint64_t due_ms)
{
    if (due_ms >= transport->due_ms) return;
    uint64_t now = now_ms(), ms = due_ms > now ? due_ms - now : 1;
    struct itimerspec time = {
        .it_value = {.tv_sec = (time_t)(ms / 1000), .tv_nsec = (long)(ms % 1000) * 1000000}};
    transport->due_ms = due_ms;
    (void)timerfd_settime(transport->timer, 0, &time, NULL); /* cannot fail */
}

/* How long after its last hello a lane that is connected says the next. */
static uint64_t hello_interval_ms(const struct lane *lane)
{
    const struct session *session = lane->link->session;
    if (!lane->welcomed) return HELLO_AGAIN_MS;
    if (session == NULL) return UINT64_MAX;
    if (session->waits || session->now.secret != lane->transport->seal.secrets[0].fingerprint)
        return RENEW_AGAIN_MS;
    return session->now.ephemeral ? lane->transport->renew_ms : UINT64_MAX;
}

/* Says hello again where the answer got lost or keys are old, dials anew where nothing comes of it. */
static void lane_watch(struct lane *lane)
{
    uint64_t now = now_ms();
    lane_expire(lane);
    if (lane->link == NULL && lane->waits == LANE_DIALS && now - lane->changed_ms >= REDIAL_MS) {
        lane_redial(lane);
    } else if (lane->link != NULL && now - lane->hello_ms >= hello_interval_ms(lane)) {
        lane->hello_due = true;
    }
    lane_pump(lane);
}

/* The sender speaks on another connection now, and has closed this one itself, unless it died without a word. */
static void close_replaced(struct transport *transport)
{
    uint64_t now = now_ms();
    LIST_EACH (&transport->inbound, struct link, in_inbound, link) {
        if (link->replaced_ms != 0 && now - link->replaced_ms >= REDIAL_MS) link_close(link);
    }
}

static void tick(struct transport *transport)
{
    transport->due_ms = UINT64_MAX;
    LIST_EACH (&transport->all_peers, struct peer, link, peer) {
        for (int i = 0; i < NET_LANES; i++) {
            lane_watch(peer->lanes[i]);
        }
    }
    close_replaced(transport);
    if (atomic_exchange(&transport->notices.deaf, false)) accept_next(transport);
}

/* Reads from every link that has something; what there is no room for waits in the system. */
static void read_links(struct transport *transport)
{
    enum { AT_ONCE = 64 };
    struct epoll_event events[AT_ONCE];
    int count =
        inbox_has_room(&transport->inbox) ? epoll_wait(transport->ready, events, AT_ONCE, 0) : 0;
    for (int i = 0; i < count; i++) {
        if (events[i].data.ptr == NULL) {
            notices_answer(&transport->notices);
        } else if (events[i].data.ptr == transport) {
            uint64_t times;
            (void)!read(transport->timer, &times, sizeof times); /* what is due is looked up */
        } else {
            link_read(events[i].data.ptr);
        }
    }
}

static int transport_poll_frames(void *ctx, int limit)
{
    struct transport *transport = ctx;
    struct inbox *inbox = &transport->inbox;
    struct notices *notices = &transport->notices;
    ASSERT(transport->started && !transport->polling);
    transport->polling = true;
    if (transport->reader.start == NULL || transport->is_ready) read_links(transport);
    transport->is_ready = false;
    if (now_ms() >= transport->due_ms) tick(transport);
    nng_stream *stream;
    struct lane *lane;
    struct link *link;
    while ((lane = notices_next_lane(notices)) != NULL)
        handle_lane(transport, lane);
    while ((link = inbox_next_end(inbox)) != NULL)
        handle_end(transport, link);
    while ((stream = notices_next_stream(notices)) != NULL)
        inbound_add(transport, stream);
    int delivered = 0;
    for (unsigned turn = 0; turn < HANDLED_MAX && delivered < limit; turn++) {
        struct item item;
        if (transport->current.memory == NULL) {
            if (!inbox_pop(inbox, turn, &item)) break;
            handle_item(transport, &item);
        }
        if (transport->current.memory != NULL) delivered += deliver(transport, limit - delivered);
    }
    if (transport->current.memory != NULL || inbox->packets > 0 || inbox->ended.count > 0)
        notices_call(notices);
    /* a node without peers is not woken */
    if (transport->all_peers.count > 0 || transport->inbound.count > 0 ||
        atomic_load(&notices->deaf))
        tick_by(transport, now_ms() + TICK_MS);
    transport->polling = false;
    return delivered;
}

static void transport_start(void *ctx, const struct net_identity *self, void *receiver,
    void (*on_frame)(void *, const struct net_peer *, enum net_lane, struct bytes),
    void (*on_event)(void *, uint16_t, enum net_event))
{
    struct transport *transport = ctx;
    ASSERT(self->node < NET_BY_ADDRESS);
    transport->receiver = receiver;
    transport->on_frame = on_frame;
    transport->on_event = on_event;
    trust_set_identity(&transport->trust, self);
    if (transport->started) return; /* a node that has just joined takes over */
    transport->started = true;
    accept_next(transport);
}

/* ---- open and close ---- */

/* What getaddrinfo() says, as a result beside those of NNG, which are positive. */
enum { LOOKUP_FAILED = -1000 };

static enum err error_of(int result)
{
    switch (result) {
    case NNG_EADDRINUSE:
        return ERR_BUSY;
    case NNG_EADDRINVAL:
    case NNG_EINVAL:
    case NNG_ENOTSUP:
        return ERR_INVALID;
    case NNG_EPERM:
        return ERR_PERMISSION;
    case NNG_ENOMEM:
        return ERR_NOMEM;
    default:
        return ERR_IO;
    }
}

static int listen_at(struct transport *transport, const char *url, int *port_out)
{
    int result = nng_stream_listener_alloc(&transport->listener, url);
    if (result != 0) return result;
    (void)nng_stream_listener_set_bool(transport->listener, NNG_OPT_TCP_NODELAY, true);
    (void)nng_stream_listener_set_bool(transport->listener, NNG_OPT_TCP_KEEPALIVE, true);
    result = nng_stream_listener_listen(transport->listener);
    if (result == 0)
        result = nng_stream_listener_get_int(transport->listener, NNG_OPT_TCP_BOUND_PORT, port_out);
    if (result == 0) return 0;
    nng_stream_listener_free(transport->listener);
    transport->listener = NULL;
    return result;
}

/* At the first of the name's addresses that this machine has. */
static int listen_on(struct transport *transport, const char *listen)
{
    struct name_urls urls;
    int port = 0, result = NNG_EADDRINVAL;
    if (!address_is_sound(listen, true)) return result;
    int code = name_look_up(listen, false, &urls);
    if (code != 0) return LOOKUP_FAILED + code;
    for (size_t i = 0; i < urls.count && result == NNG_EADDRINVAL; i++)
        result = listen_at(transport, urls.urls[i], &port);
    if (result != 0) return result;
    /* the address taken, with the port the system chose */
    int host = (int)(strrchr(listen, ':') - listen);
    (void)snprintf(transport->address, sizeof transport->address, "%.*s:%d", host, listen, port);
    return 0;
}

static void transport_free(struct transport *transport)
{
    struct item item;
    nng_stream *stream;
    nng_aio_stop(transport->accept_aio);
    if (transport->listener != NULL) nng_stream_listener_free(transport->listener);
    while ((stream = notices_next_stream(&transport->notices)) != NULL)
        stream_drop(stream);
    LIST_EACH (&transport->all_peers, struct peer, link, peer)
        peer_forget(transport, peer);
    LIST_EACH (&transport->inbound, struct link, in_inbound, link)
        link_close(link);
    while (inbox_pop(&transport->inbox, 0, &item)) {
        if (item.link->packets == 0) free(item.link);
        free(item.memory);
    }
    inbox_deinit(&transport->inbox);
    notices_deinit(&transport->notices);
    if (transport->ready >= 0) close(transport->ready);
    if (transport->timer >= 0) close(transport->timer);
    free(transport->current.memory);
    nng_aio_free(transport->accept_aio);
    nng_aio_free(transport->now_aio);
    buffer_deinit(&transport->out);
    trust_deinit(&transport->trust);
    seal_deinit(&transport->seal);
    free(transport->peers);
    free(transport);
}

static struct transport *transport_new(const struct net_nng_config *config)
{
    struct transport *transport = calloc(1, sizeof *transport);
    if (transport == NULL) return NULL;
    while (transport->boot == 0) {
        randombytes_buf(&transport->boot, sizeof transport->boot);
    }
    transport->renew_ms = config->renew_ms != 0 ? config->renew_ms : RENEW_MS;
    transport->peers = calloc(NODES, sizeof(struct peer *));
    transport->due_ms = UINT64_MAX;
    struct epoll_event event = {.events = EPOLLIN},
                       due = {.events = EPOLLIN, .data.ptr = transport};
    transport->ready = epoll_create1(EPOLL_CLOEXEC);
    transport->timer = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    bool ready = notices_init(&transport->notices) && transport->ready >= 0 &&
        epoll_ctl(transport->ready, EPOLL_CTL_ADD, transport->notices.file, &event) == 0 &&
        epoll_ctl(transport->ready, EPOLL_CTL_ADD, transport->timer, &due) == 0;
    if (ready && transport->peers != NULL &&
        seal_init(&transport->seal, config->secret, config->other_secret) == OK &&
        trust_init(&transport->trust, transport->boot) == OK &&
        nng_aio_alloc(&transport->accept_aio, accepted, transport) == 0 &&
        nng_aio_alloc(&transport->now_aio, NULL, NULL) == 0)
        return transport;
    transport_free(transport);
    return NULL;
}

static const char *text_of(int result)
{
    if (result == NNG_EADDRINVAL) return "this machine does not have the address";
    return result < 0 ? gai_strerror(result - LOOKUP_FAILED) : nng_strerror(result);
}

enum err net_nng_open(
    const struct net_nng_config *config, struct net *net_out, char *detail, size_t detail_size)
{
    if (sodium_init() < 0) {
        return err_explain(
            ERR_UNSUPPORTED, detail, detail_size, "the crypto library does not start");
    }
    struct transport *transport = transport_new(config);
    if (transport == NULL) return err_explain(ERR_NOMEM, detail, detail_size, "out of memory");
    int result = listen_on(transport, config->listen);
    if (result != 0) {
        (void)snprintf(detail, detail_size, "%s", text_of(result));
        transport_free(transport);
        return error_of(result);
    }
    *net_out = (struct net){
        .ctx = transport,
        .ready = transport->ready,
        .start = transport_start,
        .set_identity = transport_set_identity,
        .set_peer = transport_set_peer,
        .send = transport_send,
        .expect = transport_expect,
        .queued = transport_queued,
        .kick = transport_kick,
        .poll = transport_poll_frames,
    };
    return OK;
}

void net_nng_close(struct net *net)
{
    struct transport *transport = net->ctx;
    ASSERT(!transport->polling);
    transport_free(transport);
    *net = (struct net){0};
}

const char *net_nng_address(const struct net *net)
{
    const struct transport *transport = net->ctx;
    return transport->address;
}

bool net_nng_finds_nobody(const struct net *net, uint16_t node)
{
    const struct transport *transport = net->ctx;
    const struct peer *peer = transport->peers[node];
    if (peer == NULL) return true;
    const struct lane *lane = peer->lanes[NET_CONTROL];
    return lane->link == NULL && name_is_tried(peer->name, lane->attempt);
}
