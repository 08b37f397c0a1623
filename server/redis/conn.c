#include "server/redis/conn.h"

#include "base/check.h"
#include "base/list.h"
#include "server/observe/probe.h"

static struct conn *conn_of(struct loop_stream *stream)
{
    return CONTAINER_OF(stream, struct conn, stream);
}

static void on_data(struct loop_stream *stream, struct bytes bytes)
{
    struct conn *conn = conn_of(stream);
    /* a probe that comes in pieces is refused like any unknown command */
    bool probed = !conn->has_received && bytes_have_prefix(bytes, bytes_of_text(PROBE_REQUEST));
    conn->has_received = true;
    resp_queue_feed(&conn->queue, probed ? bytes_skip(bytes, strlen(PROBE_REQUEST)) : bytes);
    conn->queue.scanned =
        (struct resp_scanned){.command = bytes.at, .at = stream->scan, .count = stream->scanned};
    conn->ops->on_input(conn, bytes.size, probed);
    ASSERT(conn->queue.input.size == 0 || conn->queue.saved.size > 0); /* nothing stays borrowed */
}

static void on_end(struct loop_stream *stream)
{
    struct conn *conn = conn_of(stream);
    conn->ops->on_end(conn);
}

static void on_sent(struct loop_stream *stream)
{
    struct conn *conn = conn_of(stream);
    buffer_reset(&conn->sending, CONN_BUFFER_KEEP);
    conn->stalled_left = 0;
    conn->ops->on_sent(conn);
}

static void on_closed(struct loop_stream *stream)
{
    struct conn *conn = conn_of(stream);
    conn->ops->on_closed(conn);
}

static bool may_nest(struct loop_stream *stream)
{
    return conn_of(stream)->ops->may_nest(conn_of(stream));
}

void conn_deinit(struct conn *conn)
{
    resp_queue_deinit(&conn->queue);
    buffer_deinit(&conn->sending);
}

void conn_start(
    struct conn *conn, const struct conn_ops *ops, struct loop *loop, int fd, struct loop_tls *tls)
{
    static const struct loop_stream_ops stream_ops = {.on_data = on_data,
        .on_end = on_end,
        .on_sent = on_sent,
        .on_closed = on_closed,
        .scan = resp_scan,
        .may_nest = may_nest};
    conn->ops = ops;
    resp_queue_init(&conn->queue);
    loop_start_tls(loop, &conn->stream, &stream_ops, fd, tls);
}

bool conn_send(struct conn *conn, struct buffer *replies, size_t size)
{
    struct buffer *sending = &conn->sending;
    if (size == replies->size - replies->head) {
        struct buffer empty = *sending;
        *sending = *replies;
        *replies = empty;
    } else if (buffer_append(sending, replies->at + replies->head, size) == OK) {
        buffer_consume(replies, size);
    } else {
        return false;
    }
    if (loop_send(&conn->stream, sending->at + sending->head, sending->size - sending->head))
        buffer_reset(sending, CONN_BUFFER_KEEP);
    return true;
}

void conn_throttle(struct conn *conn, bool waits, size_t most)
{
    if (waits && !conn->throttled && conn->queue.input.size > most) {
        conn->throttled = true;
        loop_pause(&conn->stream);
    } else if (!waits && conn->throttled) {
        conn->throttled = false;
        loop_resume(&conn->stream);
    }
}

uint64_t conn_stalled_ns(struct conn *conn, uint64_t now_ns)
{
    uint64_t left = conn->stream.send_left;
    if (left == 0 || left != conn->stalled_left) conn->stalled_since_ns = now_ns;
    conn->stalled_left = left;
    return now_ns - conn->stalled_since_ns;
}

void conn_trim(struct conn *conn)
{
    if (conn->queue.input.size == 0) {
        buffer_deinit(&conn->queue.saved);
        resp_parser_trim(&conn->queue.parser);
    }
    if (!loop_sending(&conn->stream)) buffer_deinit(&conn->sending);
}
