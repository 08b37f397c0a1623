#include <stdlib.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/units.h"
#include "modules/pubsub/core/internal.h"

/* A stream of bytes each way between two nodes, over packets that may be lost or overtaken:
 *
 *   u8 PUBSUB_WORD | u8 flags | u64 the sender's id | u64 the receiver's | u64 offset of the bytes |
 *   u64 how much the sender has taken | u64 the last mark in that | bytes
 *
 * The two ids name the streams, and a packet counts only if it has both as the receiver knows them. A node takes a
 * greater id when it starts, and when it gives the streams up. Whenever either id changes, both sides forget all and
 * begin at offset 0 with all of their interests. No pair of ids is used twice, so no message is taken twice.
 *
 * Bytes are received in order only. A sender that hears nothing asks with an empty packet, and sends again only when
 * the receiver has said that it lacks something: nothing piles up for a node that hangs. Links that carry nothing are
 * silent.
 *
 *     acked <= sent <= acked + bytes in `out`,  taken <= received */

enum { HEAD = 42, PACKET_ASKS = 1, PACKET_GAP = 2, PACKET_STALLED = 4 };
enum {
    PIECE_MAX = 128 << 10,
    WINDOW = 1 << 20, /* sent and not yet taken */
    RECORD_MAX = 1 << 30,
    OUT_MAX = 128 << 20, /* beyond the interests with which a stream begins */
    TURN_WORK = 2 << 20, /* then subscribers are sent what they have, before more is taken */
};
#define SURVEY_NS (5 * MILLISECOND)
#define ASK_NS (50 * MILLISECOND)
#define PATIENCE_NS (1000 * MILLISECOND)
#define FORGET_NS (30000 * MILLISECOND)

static uint64_t now_ns(const struct pubsub *pubsub)
{
    return pubsub->config.now_ns(pubsub->config.ctx);
}

static size_t queued(const struct link *link)
{
    return buffer_view(&link->out).size;
}

/* Something has moved, or has become due: patience begins anew, if it still owes something. */
static void progress(struct pubsub *pubsub, struct link *link)
{
    link->asked_ns = now_ns(pubsub);
    link->waiting_ns = queued(link) > 0 || link->peer_mark == 0 ? link->asked_ns : 0;
    if (pubsub->refused) pubsub->config.wake(pubsub->config.ctx);
    pubsub->refused = false;
}

bool link_is_node_new(const struct pubsub *pubsub)
{
    return now_ns(pubsub) - pubsub->began_ns < PATIENCE_NS;
}

bool link_is_awaited(const struct pubsub *pubsub, const struct link *link)
{
    return link->reached &&
        (link->waiting_ns == 0 || now_ns(pubsub) - link->waiting_ns < PATIENCE_NS);
}

bool link_holds_publishers(const struct pubsub *pubsub, const struct link *link)
{
    bool was_busy = link->busy_ns != 0 && now_ns(pubsub) - link->busy_ns < PATIENCE_NS;
    return link_is_awaited(pubsub, link) || (link->reached && was_busy);
}

void link_wrote(struct pubsub *pubsub, struct link *link)
{
    uint64_t now = now_ns(pubsub);
    if (link->waiting_ns == 0) link->waiting_ns = link->asked_ns = now;
    if (pubsub->flushed_ns != now) return;
    pubsub->flushed_ns = 0;
    pubsub->config.wake(pubsub->config.ctx);
}

/* ---- beginning and end ---- */

static void forget(struct pubsub *pubsub, struct link *link)
{
    if (link->open) topics_forget(pubsub, link);
    buffer_deinit(&link->out);
    buffer_deinit(&link->in);
    *link = (struct link){.number = link->number,
        .own_id = link->own_id,
        .peer_id = link->peer_id,
        .reached = link->reached,
        .connected = link->connected,
        .heard_ns = link->heard_ns,
        .has_dropped = link->has_dropped || link->messages_end > link->acked,
        .abandoned = link->abandoned,
        .asks = true};
    link->waiting_ns = link->asked_ns = now_ns(pubsub);
}

static void give_up(struct pubsub *pubsub, struct link *link)
{
    link->own_id++;
    forget(pubsub, link);
}

static void open_streams(struct pubsub *pubsub, struct link *link)
{
    ASSERT(!link->open && queued(link) == 0);
    link->open = true;
    if (link->has_dropped) record_put_gap(link, NULL);
    link->has_dropped = false;
    for (int kind = 0; kind < TOPIC_KINDS; kind++) {
        LIST_EACH (&pubsub->topics[kind], struct topic, of_kind, topic) {
            size_t count = topic->subscriptions.count;
            if (count > 0) record_put_interest(link, topic, count);
        }
    }
    order_put_abandoned(pubsub, link);
    if (pubsub->mark.count > 0) {
        record_put_ordered(
            link, &(struct ordered_record){.role = ORDER_PASSED, .position = pubsub->mark});
    }
    record_put_setting(link, pubsub);
    record_put_mark(link, pubsub->changes);
    link->out_max = queued(link) + OUT_MAX;
    progress(pubsub, link);
}

/* Links are made for all numbers up to this one, so that the array has no holes; those of no member stay idle. */
struct link *link_get(struct pubsub *pubsub, uint16_t number)
{
    while (pubsub->links.count < number) {
        struct link *link = ARRAY_ROOM(&pubsub->links, 1) ? calloc(1, sizeof *link) : NULL;
        if (link == NULL) return NULL;
        pubsub->links.at[pubsub->links.count++] = link;
        link->number = (uint16_t)pubsub->links.count;
        link->own_id = pubsub->config.start << 32 | 1;
        /* a node that has just started is not yet connected to those that live */
        link->reached = link->number != pubsub->config.self && link_is_node_new(pubsub) &&
            pubsub->config.peer_state(pubsub->config.ctx, link->number) != PEER_NONE;
        link->heard_ns = now_ns(pubsub);
        forget(pubsub, link);
    }
    return pubsub->links.at[number - 1];
}

void links_free(struct pubsub *pubsub)
{
    for (size_t i = 0; i < pubsub->links.count; i++) {
        forget(pubsub, pubsub->links.at[i]);
        free(pubsub->links.at[i]->abandoned.ids.at);
        free(pubsub->links.at[i]);
    }
    free(pubsub->links.at);
}

static void reach(struct pubsub *pubsub, struct link *link)
{
    link->heard_ns = now_ns(pubsub);
    if (link->reached) return;
    link->reached = link->asks = true;
    progress(pubsub, link);
}

/* A packet may come before the member counts as alive; but that it is gone is believed at once. */
static void survey(struct pubsub *pubsub, struct link *link)
{
    enum peer_state state = pubsub->config.peer_state(pubsub->config.ctx, link->number);
    bool connected = state == PEER_REACHED || state == PEER_BUSY;
    uint64_t silent_ns = now_ns(pubsub) - link->heard_ns;
    if (state == PEER_BUSY) link->busy_ns = now_ns(pubsub);
    if (connected) {
        link->asks = link->asks || (!link->connected && link->waiting_ns != 0);
        reach(pubsub, link);
    } else if (link->connected || silent_ns >= PATIENCE_NS) {
        link->reached = false;
    }
    link->connected = connected;
    if (!connected && link->open && silent_ns >= FORGET_NS) give_up(pubsub, link);
}

/* ---- receiving ---- */

void link_take_records(struct pubsub *pubsub, struct link *link)
{
    uint64_t taken = link->received;
    link->behind = false;
    for (struct bytes rest; (rest = buffer_view(&link->in)).size >= 4;) {
        size_t size = load_u32(rest.at);
        if (size <= RECORD_MAX && size > rest.size - 4) break;
        struct bytes bytes = bytes_of(rest.at + 4, size);
        struct ordered_record ordered;
        bool is_ordered = size > 0 && size <= RECORD_MAX && bytes.at[0] == RECORD_ORDERED &&
            record_get_ordered(bytes, &ordered);
        /* nothing would hold back the writers whose events fill this node's own link */
        bool is_tired = pubsub->work > TURN_WORK && !pubsub->is_giving_up && link != pubsub->own;
        /* a script's reply arrives right behind its messages, and its client expects the reply first */
        bool is_early = is_ordered &&
            (ordered.role == ORDER_ORIGINAL || ordered.role == ORDER_COPY) && !pubsub->is_in_turn &&
            link != pubsub->own;
        if (is_tired || is_early || (is_ordered && order_stalls(pubsub, link, &ordered))) {
            link->behind = true;
            taken -= rest.size;
            if (is_tired) pubsub->config.wake(pubsub->config.ctx);
            break;
        }
        if (is_ordered) {
            order_receive(pubsub, link, &ordered);
        } else if (size > RECORD_MAX ||
            (!record_overtakes(bytes) && !record_take(pubsub, link, bytes))) {
            give_up(pubsub, link);
            return;
        }
        buffer_consume(&link->in, 4 + size);
    }
    if (link->in.size == 0) buffer_reset(&link->in, BUFFER_KEEP);
    if (taken <= link->taken) return;
    link->taken = taken;
    link->owes = true;
}

/* Takes the new records that need not wait for those before them. False: one is malformed, or there is no memory. */
static bool take_overtaking(struct pubsub *pubsub, struct link *link)
{
    struct bytes in = buffer_view(&link->in);
    ASSERT(link->received - link->scanned <= in.size);
    struct codec_reader reader = {
        .rest = bytes_skip(in, in.size - (link->received - link->scanned))};
    for (struct bytes record; record = codec_get_text(&reader), !reader.failed;) {
        link->scanned += 4 + record.size;
        if (record_overtakes(record) && !record_take(pubsub, link, record)) return false;
    }
    return true;
}

static void take_bytes(
    struct pubsub *pubsub, struct link *link, uint64_t offset, struct bytes bytes)
{
    if (offset > link->received) {
        link->owes = link->has_gap = true;
        return;
    }
    link->owes = link->owes || bytes.size > 0;
    if (link->received - offset >= bytes.size) return;
    bytes = bytes_skip(bytes, (size_t)(link->received - offset));
    /* what finds no room is sent again */
    if (link->received - link->taken > WINDOW ||
        buffer_append(&link->in, bytes.at, bytes.size) != OK)
        return;
    link->received += bytes.size;
    bool is_first = link->peer_mark == 0;
    if (!take_overtaking(pubsub, link)) {
        give_up(pubsub, link);
        return;
    }
    if (is_first) progress(pubsub, link);
    link_take_records(pubsub, link);
}

static void take_ack(struct pubsub *pubsub, struct link *link, uint64_t acked, bool gap)
{
    if (acked > link->acked && acked - link->acked <= queued(link)) {
        buffer_consume(&link->out, (size_t)(acked - link->acked));
        if (queued(link) == 0 && !link->out.failed) buffer_reset(&link->out, BUFFER_KEEP);
        link->acked = acked;
        if (link->sent < acked) link->sent = acked;
        progress(pubsub, link);
    }
    /* all packets behind a lost one are answered so */
    if (!gap || now_ns(pubsub) - link->rewound_ns < ASK_NS) return;
    link->rewound_ns = now_ns(pubsub);
    link->sent = link->acked;
}

void pubsub_told(struct pubsub *pubsub, uint16_t from, struct bytes packet)
{
    struct codec_reader in = {.rest = packet};
    (void)codec_get_u8(&in); /* PUBSUB_WORD */
    uint8_t flags = codec_get_u8(&in);
    uint64_t peer_id = codec_get_u64(&in), own_id = codec_get_u64(&in);
    uint64_t offset = codec_get_u64(&in), acked = codec_get_u64(&in), mark = codec_get_u64(&in);
    if (in.failed || from == 0 || from == pubsub->config.self) return;
    struct link *link = link_get(pubsub, from);
    if (link == NULL) return;
    reach(pubsub, link);
    if (peer_id > link->peer_id) {
        bool has_restarted = peer_id >> 32 != link->peer_id >> 32;
        link->peer_id = peer_id;
        forget(pubsub, link);
        if (has_restarted) link->has_dropped = false; /* its subscribers are new */
        if (has_restarted) order_peer_restarted(pubsub, from);
    }
    if (own_id > link->own_id) { /* this node runs on a folder that is older than one it had */
        link->own_id = own_id;
        give_up(pubsub, link);
    }
    if (peer_id != link->peer_id || own_id != link->own_id) {
        link->owes = true;
        return;
    }
    if (!link->open) open_streams(pubsub, link);
    if ((flags & PACKET_ASKS) != 0) link->owes = true;
    if (mark > link->confirmed && mark <= link->marked) link->confirmed = mark;
    /* the peer does not hang, and gives its wait up in time: a SUBSCRIBE must not be answered before it knows */
    if ((flags & PACKET_STALLED) != 0 && link->waiting_ns != 0) link->waiting_ns = now_ns(pubsub);
    take_ack(pubsub, link, acked, (flags & PACKET_GAP) != 0);
    take_bytes(pubsub, link, offset, in.rest);
}

void pubsub_turn(struct pubsub *pubsub)
{
    bool surveys = now_ns(pubsub) - pubsub->surveyed_ns >= SURVEY_NS;
    uint16_t peers = pubsub->config.peers(pubsub->config.ctx);
    if (peers > 1 && peers > pubsub->links.count) {
        (void)link_get(pubsub, peers); /* without memory: the next time */
        surveys = true;
    }
    if (surveys) pubsub->surveyed_ns = now_ns(pubsub);
    bool is_behind = false;
    for (size_t i = 0; i < pubsub->links.count; i++) {
        struct link *link = pubsub->links.at[i];
        if (surveys && link->number != pubsub->config.self) survey(pubsub, link);
        is_behind |= link->behind;
    }
    if (is_behind) order_turn(pubsub);
}

/* ---- sending ---- */

static void send_packet(struct pubsub *pubsub, struct link *link, struct bytes bytes)
{
    struct buffer head = BUFFER_ON_STACK(HEAD);
    codec_put_u8(&head, PUBSUB_WORD);
    codec_put_u8(&head,
        (link->asks ? PACKET_ASKS : 0) | (link->has_gap ? PACKET_GAP : 0) |
            (link->stalled_ns != 0 ? PACKET_STALLED : 0));
    codec_put_u64(&head, link->own_id);
    codec_put_u64(&head, link->peer_id);
    codec_put_u64(&head, link->sent);
    codec_put_u64(&head, link->taken);
    codec_put_u64(&head, link->peer_mark);
    link->sent += bytes.size;
    link->owes = link->asks = link->has_gap = false;
    pubsub->config.tell(pubsub->config.ctx, link->number, buffer_view(&head), bytes);
}

static void flush_link(struct pubsub *pubsub, struct link *link, uint64_t now)
{
    if (link->open && link->marked < pubsub->changes) record_put_mark(link, pubsub->changes);
    if (link->out.failed || queued(link) > link->out_max) give_up(pubsub, link);
    if (!link->reached) return;
    if (queued(link) > 0 && link->waiting_ns == 0) link->waiting_ns = link->asked_ns = now;
    if (link->waiting_ns != 0 && now - link->asked_ns >= ASK_NS) {
        link->asked_ns = now;
        link->asks = true;
    }
    struct bytes out = buffer_view(&link->out);
    size_t end = out.size < WINDOW ? out.size : WINDOW;
    for (size_t at; (at = (size_t)(link->sent - link->acked)) < end;) {
        size_t size = end - at < PIECE_MAX ? end - at : PIECE_MAX;
        send_packet(pubsub, link, bytes_of(out.at + at, size));
    }
    if (link->owes || link->asks) send_packet(pubsub, link, bytes_of("", 0));
}

void pubsub_flush(struct pubsub *pubsub)
{
    pubsub->work = 0;
    if (pubsub->links.count == 0) return;
    pubsub->flushed_ns = now_ns(pubsub);
    for (size_t i = 0; i < pubsub->links.count; i++)
        flush_link(pubsub, pubsub->links.at[i], pubsub->flushed_ns);
}
