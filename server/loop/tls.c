#define _GNU_SOURCE
#include "server/loop/tls.h"

#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/list.h"
#include "server/loop/internal.h"

/* An encrypted stream is two: the owner's, which no back end knows, and under it the `wire`, an ordinary one.
 *
 * What the wire receives is decrypted at once and delivered as one piece, so nothing waits in here but half a record,
 * and a pause is the wire's. What the owner sends is encrypted a piece at a time, the next when the last is with the
 * kernel: the replies of a turn are one record and one send, and a long one neither takes its size in memory again nor
 * the loop for long. The owner's `send_left` counts plain bytes, those of the piece on its way included. */

enum {
    PIECE_MAX = 256 << 10,
    PLAIN_MAX = (64 << 10) + 2 * TLS_RECORD_MAX, /* what any receive can complete */
    BUFFER_KEEP = 4 << 10,
    ALERTS_MAX = 1 << 10, /* bytes that reading may leave for a peer that takes none */
    RECORDS_MANY = 256, /* in one receive; from then on the stream gets one receive a turn */
};

struct loop_tls {
    struct loop_stream wire;
    struct loop_stream_ops wire_ops;
    struct loop_stream *stream;
    struct tls_link *link;
    struct buffer sending; /* the wire's until it is sent */
    size_t piece; /* plain bytes in it */
    bool shuts; /* the socket's sending half, when all is out */
};

static struct loop_tls *tls_of(struct loop_stream *wire)
{
    return CONTAINER_OF(wire, struct loop_tls, wire);
}

static bool is_closing(const struct loop_tls *tls)
{
    return (tls->wire.flags & LOOP_CLOSING) != 0;
}

void loop_tls_free(struct loop_tls *tls)
{
    tls_link_close(tls->link);
    buffer_deinit(&tls->sending);
    free(tls);
}

/* ---- output ---- */

static void piece_is_out(struct loop_tls *tls)
{
    struct loop_stream *stream = tls->stream;
    if (tls->piece > 0) stream->send_at += tls->piece;
    stream->send_left -= tls->piece;
    tls->piece = 0;
    buffer_reset(&tls->sending, stream->send_left > 0 ? SIZE_MAX : BUFFER_KEEP);
}

/* Sends until the wire has to wait. True: nothing is left. */
static bool send_pieces(struct loop_tls *tls)
{
    struct loop_stream *stream = tls->stream;
    struct buffer *output = tls_output(tls->link);
    while (!loop_sending(&tls->wire) && !is_closing(tls)) {
        if (stream->send_left == 0 && output->size == 0) {
            if (tls->shuts && shutdown(stream->fd, SHUT_WR) != 0) loop_close_stream(&tls->wire);
            tls->shuts = false;
            return true;
        }
        /* one buffer goes to and fro; there are two only while an alert waits */
        if (output->capacity == 0) {
            *output = tls->sending;
        } else {
            buffer_deinit(&tls->sending);
        }
        tls->piece = stream->send_left < PIECE_MAX ? stream->send_left : PIECE_MAX;
        enum err err =
            tls->piece == 0 ? OK : tls_write(tls->link, bytes_of(stream->send_at, tls->piece));
        tls->sending = *output;
        *output = (struct buffer){0};
        if (err != OK) {
            loop_close_stream(&tls->wire);
        } else if (loop_send(&tls->wire, tls->sending.at, tls->sending.size)) {
            piece_is_out(tls);
        }
    }
    return false;
}

static bool send_plain(struct loop_stream *stream)
{
    if (send_pieces(stream->tls)) return true;
    stream->flags |= LOOP_SENDING;
    return false;
}

static void on_sent(struct loop_stream *wire)
{
    struct loop_tls *tls = tls_of(wire);
    struct loop_stream *stream = tls->stream;
    piece_is_out(tls);
    if (!send_pieces(tls) || !loop_sending(stream)) return;
    stream->flags &= ~(uint32_t)LOOP_SENDING;
    stream->ops->on_sent(stream);
}

static void end_sending(struct loop_stream *stream)
{
    tls_end(stream->tls->link);
    stream->tls->shuts = true;
    (void)send_pieces(stream->tls); /* else it goes on when the wire has sent */
}

/* That the stream ends here, or why it is broken; if the socket has room. */
static void send_last_words(int fd, struct tls_link *link)
{
    tls_end(link);
    struct bytes words = buffer_view(tls_output(link));
    if (words.size > 0) (void)!send(fd, words.at, words.size, MSG_DONTWAIT | MSG_NOSIGNAL);
}

static void close_stream(struct loop_stream *stream)
{
    struct loop_tls *tls = stream->tls;
    /* who is cut off in the middle of something is not told that this was all */
    if (!is_closing(tls) && !loop_sending(&tls->wire)) send_last_words(stream->fd, tls->link);
    loop_close_stream(&tls->wire);
}

/* ---- input ---- */

static void follow_pause(struct loop_stream *stream)
{
    if ((stream->flags & (LOOP_PAUSED | LOOP_ENDED)) != 0) {
        loop_pause(&stream->tls->wire);
    } else {
        loop_resume(&stream->tls->wire);
    }
}

/* Tiny records cost more than the owner can see in their content: who sends heaps of them gets one receive a turn. */
static void pace(struct loop_tls *tls)
{
    if (tls->wire_ops.paced) return;
    tls->wire_ops.paced = true;
    loop_pause(&tls->wire);
    follow_pause(tls->stream);
}

static void on_data(struct loop_stream *wire, struct bytes received)
{
    struct loop_tls *tls = tls_of(wire);
    struct loop_stream *stream = tls->stream;
    uint64_t records = tls_records(tls->link);
    uint8_t plain[PLAIN_MAX];
    enum err err = OK;
    if ((stream->flags & LOOP_ENDED) != 0) return;
    while (err == OK && received.size > 0 && !is_closing(tls)) {
        size_t size;
        err = tls_read(tls->link, &received, plain, sizeof plain, &size);
        if (size > 0) stream->ops->on_data(stream, bytes_of(plain, size));
    }
    if (is_closing(tls)) return;
    size_t alerts = tls_output(tls->link)->size;
    if (err == ERR_CORRUPT || alerts > ALERTS_MAX) {
        loop_close_stream(stream);
        return;
    }
    if (alerts > 0) (void)send_pieces(tls); /* else when the wire has sent */
    if (err == ERR_CLOSED) {
        loop_deliver_end(stream);
        follow_pause(stream);
    } else if (tls_records(tls->link) - records > RECORDS_MANY) {
        pace(tls);
    }
}

/* Many clients end without saying so in TLS. Both protocols know where a request ends, so none is cut short by it. */
static void on_end(struct loop_stream *wire)
{
    loop_deliver_end(tls_of(wire)->stream);
}

static bool may_nest(struct loop_stream *wire)
{
    return loop_may_deliver(tls_of(wire)->stream);
}

/* ---- life ---- */

static void on_closed(struct loop_stream *wire)
{
    struct loop_tls *tls = tls_of(wire);
    struct loop_stream *stream = tls->stream;
    stream->fd = -1;
    stream->flags = (stream->flags | LOOP_CLOSING) & ~(uint32_t)LOOP_SENDING;
    bool is_borrowed = wire->loop->borrows_sockets;
    stream->ops->on_closed(stream);
    if (!is_borrowed) loop_tls_free(tls);
}

struct loop_tls *loop_tls_open(struct tls_link *link)
{
    struct loop_tls *tls = calloc(1, sizeof *tls);
    if (tls != NULL) tls->link = link;
    return tls;
}

void loop_start_tls(struct loop *loop, struct loop_stream *stream,
    const struct loop_stream_ops *ops, int fd, struct loop_tls *tls)
{
    static const struct loop_carrier carrier = {
        follow_pause, follow_pause, send_plain, end_sending, close_stream};
    if (tls == NULL) {
        loop_start_stream(loop, stream, ops, fd);
        return;
    }
    ASSERT(tls->stream == NULL);
    if (io_threads_adopt(loop, stream, ops, fd, tls)) return;
    *stream =
        (struct loop_stream){.loop = loop, .ops = ops, .carrier = &carrier, .fd = fd, .tls = tls};
    tls->stream = stream;
    tls->wire_ops = (struct loop_stream_ops){
        on_data, on_end, on_sent, on_closed, ops->paced, NULL, false, may_nest};
    loop_start_stream(loop, &tls->wire, &tls->wire_ops, fd);
}

void loop_turn_away(int fd, struct loop_tls *tls, const char *text)
{
    if (tls == NULL) {
        (void)!send(fd, text, strlen(text), MSG_DONTWAIT | MSG_NOSIGNAL);
    } else {
        if (tls_write(tls->link, bytes_of_text(text)) == OK) send_last_words(fd, tls->link);
        loop_tls_free(tls);
    }
    close(fd);
}

const char *loop_client_name(const struct loop_stream *stream)
{
    return stream->tls == NULL ? NULL : tls_peer_name(stream->tls->link);
}

bool loop_has_name(const struct loop_stream *stream, struct bytes name)
{
    return stream->tls != NULL && tls_has_name(stream->tls->link, name);
}

const char *loop_requested_name(const struct loop_stream *stream)
{
    return stream->tls != NULL ? tls_requested_name(stream->tls->link) : NULL;
}

size_t loop_tls_bytes(const struct loop_tls *tls)
{
    return sizeof *tls + tls->sending.capacity + tls_link_bytes(tls->link);
}
