#include <stdlib.h>

#include "cluster/net/transport.h"

enum {
    QUEUE_KEEP = 256 << 10,
    SEND_TIMEOUT_MS = 1000,
    PAUSE_MIN_MS = 20,
    PAUSE_MAX_MS = 250,
};

/* How much leaves in one packet; a single frame may be larger. */
static const size_t packet_max[NET_LANES] = {
    [NET_CONTROL] = 64 << 10, [NET_DATA] = 256 << 10, [NET_BULK] = 0};

/* ---- waiting: one thing at a time ---- */

/* In a thread of NNG's. */
static void wait_ended(void *arg)
{
    struct lane *lane = arg;
    notices_add_lane(&lane->transport->notices, lane);
}

static void wait_until(struct lane *lane, enum lane_wait what, uint64_t ms)
{
    lane->waits = what;
    lane->until_ms = now_ms() + ms;
    tick_by(lane->transport, lane->until_ms);
}

/* Connects after a moment, longer each time that nothing comes of it. */
static void connect_later(struct lane *lane)
{
    wait_until(lane, LANE_PAUSES, lane->pause_ms);
    lane->pause_ms = lane->pause_ms * 2 < PAUSE_MAX_MS ? lane->pause_ms * 2 : PAUSE_MAX_MS;
}

/* With a dialer of its own each time: one that was interrupted may mistake the end of the first attempt for that of the
 * second. */
static void dial(struct lane *lane)
{
    char url[ADDRESS_SIZE];
    lane->changed_ms = now_ms();
    if (!name_url(lane->name, lane->attempt, url) ||
        nng_stream_dialer_alloc(&lane->dialer, url) != 0) {
        lane->dialer = NULL;
        connect_later(lane);
        return;
    }
    /* else the system holds small packets back until an earlier one is acknowledged: that may take 40 ms */
    (void)nng_stream_dialer_set_bool(lane->dialer, NNG_OPT_TCP_NODELAY, true);
    (void)nng_stream_dialer_set_bool(lane->dialer, NNG_OPT_TCP_KEEPALIVE, true);
    lane->waits = LANE_DIALS;
    nng_stream_dialer_dial(lane->dialer, lane->aio);
}

/* The connection that came of it, or NULL. */
static nng_stream *dialled(struct lane *lane)
{
    bool came = nng_aio_result(lane->aio) == 0;
    nng_stream *stream = came ? nng_aio_get_output(lane->aio, 0) : NULL;
    nng_stream_dialer_free(lane->dialer);
    lane->dialer = NULL;
    return stream;
}

/* Sends on in the background. */
static void send_rest(struct lane *lane)
{
    struct bytes rest = buffer_view(&lane->rest);
    nng_iov iov = {.iov_buf = (void *)(uintptr_t)rest.at, .iov_len = rest.size};
    wait_until(lane, LANE_SENDS, SEND_TIMEOUT_MS);
    (void)nng_aio_set_iov(lane->aio, 1, &iov);
    nng_stream_send(lane->link->stream, lane->aio);
}

/* ---- packets ---- */

/* Keeps what the system has not taken of transport->out and `tail`. False: no memory. */
static bool keep_rest(struct lane *lane, struct bytes tail, size_t wrote)
{
    struct buffer spare = lane->rest;
    lane->rest = lane->transport->out;
    lane->transport->out = spare;
    size_t of_head = wrote < lane->rest.size ? wrote : lane->rest.size, of_tail = wrote - of_head;
    buffer_consume(&lane->rest, of_head);
    return tail.size == 0 ||
        buffer_append(&lane->rest, tail.at + of_tail, tail.size - of_tail) == OK;
}

/* Sends transport->out, then `tail`, or breaks the link. */
static void send_out(struct lane *lane, struct bytes tail)
{
    struct transport *transport = lane->transport;
    size_t size = transport->out.size + tail.size, wrote;
    COUNT(transport, packets_sent, 1);
    bool sound = link_write(lane->link, buffer_view(&transport->out), tail, &wrote);
    if (sound && wrote > 0) lane->moved_ms = now_ms();
    lane->broken = !sound || (wrote < size && !keep_rest(lane, tail, wrote));
    if (lane->broken) {
        COUNT(transport, dropped_unsent, 1);
        link_end(lane->link);
    } else if (wrote < size) {
        send_rest(lane);
    }
}

/* Sends a packet whose body is `head`, then `tail`. False: no memory now, and nothing was done. */
static bool send_packet(
    struct lane *lane, struct envelope *envelope, struct bytes head, struct bytes tail)
{
    const struct session *session = lane->link->session;
    ASSERT(session == NULL || session->now.secret != 0);
    const uint8_t *key = session == NULL ? NULL : session->now.key;
    if (!packet_make(lane->transport, key, envelope, head, &tail)) return false;
    send_out(lane, tail);
    return true;
}

static bool send_plain_hello(struct lane *lane)
{
    struct envelope envelope = lane->stamp;
    envelope.kind = ENVELOPE_HELLO;
    randombytes_buf(&envelope.seq, sizeof envelope.seq);
    struct bytes body = bytes_of(lane->transport->trust.self.store_id, ENVELOPE_GREETING_SIZE);
    if (!send_packet(lane, &envelope, body, bytes_of(NULL, 0))) return false;
    lane->nonce = envelope.seq;
    return true;
}

static bool send_sealed_hello(struct lane *lane)
{
    struct transport *transport = lane->transport;
    struct link *link = lane->link;
    if (link->session == NULL) link->session = session_new();
    uint8_t *at = packet_room(transport, SESSION_SAID_MAX);
    if (link->session == NULL || at == NULL) return false;
    buffer_wrote(&transport->out,
        session_greet(
            link->session, &transport->seal, &lane->stamp, transport->trust.self.store_id, at));
    lane->nonce = link->session->hello.seq;
    send_out(lane, bytes_of(NULL, 0));
    return true;
}

static bool send_hello(struct lane *lane)
{
    if (!(lane->transport->seal.on ? send_sealed_hello(lane) : send_plain_hello(lane)))
        return false;
    lane->hello_due = false;
    lane->hello_ms = now_ms();
    return true;
}

static bool send_frames(struct lane *lane, uint32_t count, struct bytes head, struct bytes tail)
{
    struct envelope envelope = lane->stamp;
    envelope.kind = ENVELOPE_FRAMES;
    envelope.count = count;
    envelope.seq = lane->transport->seq[lane->kind] + 1;
    if (!send_packet(lane, &envelope, head, tail)) return false;
    lane->transport->seq[lane->kind]++;
    COUNT(lane->transport, frames_sent, count);
    return true;
}

/* Sends one packet from the queue: whole frames, at least one. */
static bool send_queued(struct lane *lane)
{
    struct bytes rest = buffer_view(&lane->queue), taken = bytes_of(rest.at, 0), frame;
    uint32_t count = 0;
    for (; envelope_next_frame(&rest, &frame) == OK; count++) {
        size_t span = envelope_frame_span(frame.size);
        if (count > 0 && taken.size + span > packet_max[lane->kind]) break;
        taken.size += span;
    }
    ASSERT(count > 0);
    if (!send_frames(lane, count, bytes_of(NULL, 0), taken)) return false;
    buffer_consume(&lane->queue, taken.size);
    if (lane->queue.size > 0) return true;
    buffer_reset(&lane->queue, QUEUE_KEEP);
    lane->excess = 0;
    return true;
}

static bool is_writable(const struct lane *lane)
{
    return lane->link != NULL && !lane->broken && lane->waits == LANE_FREE;
}

bool lane_send_now(struct lane *lane, struct bytes frame)
{
    uint8_t header[ENVELOPE_FRAME_HEADER_SIZE];
    bool idle = is_writable(lane) && lane->welcomed && !lane->hello_due && lane->queue.size == 0;
    if (!idle || frame.size % 8 != 0) return false; /* the queue pads it; messages need none */
    store_u64(header, frame.size);
    return send_frames(lane, 1, bytes_of(header, sizeof header), frame);
}

void lane_pump(struct lane *lane)
{
    if (!lane->opened) return;
    if (lane->link == NULL && lane->waits == LANE_FREE) dial(lane);
    while (is_writable(lane)) {
        bool frames = lane->welcomed && buffer_view(&lane->queue).size > 0;
        if (!lane->hello_due && !frames) return;
        if (!(lane->hello_due ? send_hello(lane) : send_queued(lane))) return; /* no memory now */
    }
}

/* ---- the link comes and goes ---- */

/* What it waits for is not wanted any more. */
static void stop_waiting(struct lane *lane)
{
    if (lane->waits == LANE_PAUSES) lane->waits = LANE_FREE;
    if (lane->waits == LANE_FREE) return;
    if (lane->waits == LANE_DIALS) {
        /* NNG 1.12 would lose a connection that was made just before a cancellation, and never close it */
        nng_stream_dialer_close(lane->dialer);
    } else {
        nng_aio_cancel(lane->aio);
    }
    nng_aio_wait(lane->aio);
    notices_forget_lane(&lane->transport->notices, lane);
    if (lane->waits == LANE_DIALS) {
        nng_stream *stream = dialled(lane);
        if (stream != NULL) stream_drop(stream);
    }
    lane->waits = LANE_FREE;
}

static void unlink_it(struct lane *lane)
{
    stop_waiting(lane);
    if (lane->link != NULL) link_close(lane->link);
    lane->link = NULL;
    lane->welcomed = lane->broken = false;
    lane->changed_ms = now_ms();
    buffer_reset(&lane->rest, QUEUE_KEEP);
}

static void connected(struct lane *lane, nng_stream *stream)
{
    lane->link = link_open(lane->transport, lane, stream);
    lane->changed_ms = now_ms();
    lane->hello_due = true;
    if (lane->link == NULL) connect_later(lane);
}

void lane_expire(struct lane *lane)
{
    if (lane->waits != LANE_PAUSES && lane->waits != LANE_SENDS) return;
    if (now_ms() < lane->until_ms) {
        tick_by(lane->transport, lane->until_ms);
    } else if (lane->waits == LANE_PAUSES) {
        lane->waits = LANE_FREE;
    } else {
        nng_aio_cancel(lane->aio);
    }
}

enum err lane_go_on(struct lane *lane)
{
    nng_aio_wait(lane->aio); /* until its callback has returned */
    enum lane_wait waited = lane->waits;
    int result = nng_aio_result(lane->aio);
    lane->waits = LANE_FREE;
    if (waited == LANE_DIALS) {
        nng_stream *stream = dialled(lane);
        if (stream != NULL) {
            connected(lane, stream);
        } else {
            lane->attempt++;
            connect_later(lane);
        }
    } else if (waited == LANE_SENDS && nng_aio_count(lane->aio) > 0) { /* even if cancelled since */
        lane->moved_ms = now_ms();
        buffer_consume(&lane->rest, nng_aio_count(lane->aio));
        if (buffer_view(&lane->rest).size > 0) {
            send_rest(lane);
        } else {
            buffer_reset(&lane->rest, QUEUE_KEEP);
        }
    } else if (waited == LANE_SENDS) {
        COUNT(lane->transport, dropped_unsent, 1);
        lane_reconnect(lane);
        return result == NNG_ECANCELED ? ERR_AGAIN : ERR_CLOSED;
    }
    lane_pump(lane);
    return OK;
}

void lane_reconnect(struct lane *lane)
{
    bool was_connected = lane->link != NULL;
    if (!lane->welcomed) lane->attempt++;
    unlink_it(lane);
    if (was_connected) {
        connect_later(lane);
    } else {
        dial(lane);
    }
}

void lane_welcomed(struct lane *lane, uint64_t boot)
{
    lane->welcomed = true;
    lane->stamp.to_boot = boot;
    lane->pause_ms = PAUSE_MIN_MS;
    lane_pump(lane);
}

/* ---- the life of a lane ---- */

void lane_stamp(struct lane *lane)
{
    stamp_identity(lane->transport, &lane->stamp);
    lane->stamp.lane = (uint8_t)lane->kind;
    lane->stamp.to = number_of(lane->node);
    lane->welcomed = false;
    lane->hello_due = true;
}

struct lane *lane_new(
    struct transport *transport, uint16_t node, enum net_lane kind, struct name *name)
{
    struct lane *lane = calloc(1, sizeof *lane);
    if (lane == NULL || nng_aio_alloc(&lane->aio, wait_ended, lane) != 0) {
        free(lane);
        return NULL;
    }
    lane->transport = transport;
    lane->node = node;
    lane->kind = kind;
    lane->name = name;
    lane->pause_ms = PAUSE_MIN_MS;
    lane_stamp(lane);
    return lane;
}

void lane_free(struct lane *lane)
{
    unlink_it(lane);
    nng_aio_free(lane->aio);
    buffer_deinit(&lane->queue);
    buffer_deinit(&lane->rest);
    free(lane);
}
