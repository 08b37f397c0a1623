#ifndef SERVER_REDIS_CONN_H
#define SERVER_REDIS_CONN_H

#include "resp/resp_queue.h"
#include "server/loop/tls.h"

/* The network side of a RESP client: its socket, its queue of parsed commands and the replies that are being sent.
 *
 * A connection knows nothing of the server or of the client. Its owner (server/redis/session.h) pops commands from
 * `queue`, and gives conn_send() only replies that are final. */

struct conn;

/* Calls to the owner. The last four are those of struct loop_stream_ops. */
struct conn_ops {
    /* `size` bytes were received and fed to the queue. The owner runs what it can, and then saves or drops the rest.
     * `probed`: they began with the probe (server/observe/probe.h), which is not queued and needs a reply. */
    void (*on_input)(struct conn *conn, size_t size, bool probed);
    void (*on_end)(struct conn *conn);
    void (*on_sent)(struct conn *conn);
    void (*on_closed)(struct conn *conn);
    bool (*may_nest)(struct conn *conn);
};

struct conn {
    struct loop_stream stream;
    const struct conn_ops *ops;
    bool has_received;
    bool throttled; /* loop_pause() is in force */
    struct buffer sending; /* owned by the loop until on_sent */
    uint64_t stalled_left; /* unsent bytes at the last conn_stalled_ns() */
    uint64_t stalled_since_ns;
    struct resp_queue queue;
};

/* An active client keeps an empty output buffer of up to this size; an idle one keeps none. */
enum { CONN_BUFFER_KEEP = 16 << 10 };

/* Takes the socket and begins to receive. `conn` is zeroed; `tls` may be NULL. */
void conn_start(
    struct conn *conn, const struct conn_ops *ops, struct loop *loop, int fd, struct loop_tls *tls);
/* Frees its memory; the owner calls this from on_closed. */
void conn_deinit(struct conn *conn);
/* Takes the first `size` bytes of `replies` and sends them; no send may be under way. False: out of memory. */
bool conn_send(struct conn *conn, struct buffer *replies, size_t size) MUST_CHECK;
/* Back-pressure: while the client `waits`, reading stops once more than `most` bytes are pending. */
void conn_throttle(struct conn *conn, bool waits, size_t most);
/* Returns how long the peer has accepted no byte of the current send, as far as periodic calls can tell. */
uint64_t conn_stalled_ns(struct conn *conn, uint64_t now_ns);
/* Frees the buffers that are empty. */
void conn_trim(struct conn *conn);

/* Heap memory in bytes, with that of TLS. */
static inline size_t conn_memory(const struct conn *conn)
{
    return resp_queue_memory(&conn->queue) + conn->sending.capacity +
        loop_stream_bytes(&conn->stream);
}

#endif
