#ifndef SERVER_LOOP_LOOP_H
#define SERVER_LOOP_LOOP_H

#include <stdbool.h>

#include "base/bytes.h"
#include "base/err.h"

/* The event loop of one thread: accepted connections, readiness of other descriptors, wake-ups and
 * a periodic tick. Two back ends: io_uring (multishot accept and receive into a ring of provided buffers,
 * what a turn asks of the kernel submitted by one system call) and epoll, for where io_uring is not
 * allowed. What was measured and why it is as it is: docs/decisions/0005-event-loop.md.
 *
 * A turn: wait, on_turn_begin, on_wake (if woken), the events, on_tick (if due), on_turn_end. All
 * calls but loop_wake() belong to the thread that called loop_open(), which also runs the loop. */

struct loop;
struct loop_carrier;
struct loop_remote;
struct loop_stream;
struct loop_tls;

/* A connection. Embedded in its owner's struct; callbacks come from loop_run() only. */
struct loop_stream_ops {
    /* Bytes arrived; borrowed for the call. The owner may pause, send or close in it. */
    void (*on_data)(struct loop_stream *stream, struct bytes bytes);
    /* The peer has finished sending (it may still read): the owner sends what it owes and closes. */
    void (*on_end)(struct loop_stream *stream);
    /* The bytes given to loop_send() are out (all of them) and may be reused. */
    void (*on_sent)(struct loop_stream *stream);
    /* The last callback: peer gone, error, or loop_close_stream() finished. The descriptor is closed, and
     * the owner may free the struct. */
    void (*on_closed)(struct loop_stream *stream);
    /* One receive at a time: slower for much data, but no more than one piece comes after a pause. */
    bool paced;
    /* May be NULL. An I/O thread calls this with the bytes of a later on_data, to do work that needs no state. It
     * writes at most `capacity` numbers and returns their count; on_data finds them in stream->scan. */
    size_t (*scan)(struct bytes bytes, uint32_t *scan_out, size_t capacity);
    /* Not a client: no I/O thread serves the stream, and loop_turn_streams() does not count it. */
    bool is_peer;
    /* Whether on_data, on_end and on_sent may come now from loop_run_nested(). NULL: never. */
    bool (*may_nest)(struct loop_stream *stream);
};

struct loop_stream {
    struct loop *loop;
    const struct loop_stream_ops *ops;
    const struct loop_carrier *carrier; /* the loop's */
    int fd;
    uint32_t flags; /* the loop's */
    uint32_t in_flight; /* operations the kernel still holds */
    uint32_t turn; /* the last in which data came */
    uint32_t held; /* events that loop_run_nested() has left for later */
    const uint8_t *send_at;
    size_t send_left;
    struct loop_stream *next; /* the loop's */
    struct loop_tls *tls; /* NULL: it is not encrypted (server/loop/tls.h) */
    struct loop_remote *remote; /* NULL: no I/O thread serves it (server/loop/io_threads.h) */
    uint32_t remote_tls_bytes; /* as that thread has last reported */
    uint32_t scanned; /* during on_data: the count of `scan`, or 0 */
    const uint32_t *scan;
};

struct loop_config {
    bool uring; /* false: epoll */
    uint32_t tick_ms; /* period of on_tick; 0: none */
    /* The size of io_uring's receive buffers, whose data still arrives after a pause. 0: the maximum, 8 MiB. */
    size_t receive_bytes;
    void *ctx;
    /* Any of these may be NULL. */
    void (*on_turn_begin)(void *ctx);
    /* End of a turn, before the loop sleeps. Returns true to be called again without sleeping. */
    bool (*on_turn_end)(void *ctx);
    void (*on_wake)(void *ctx);
    void (*on_tick)(void *ctx);
};

/* ERR_UNSUPPORTED if io_uring is wanted and cannot be had (or DURAMEN_NO_URING is set in the
 * environment): open again without. */
enum err loop_open(const struct loop_config *config, struct loop **loop_out) MUST_CHECK;
/* All streams must be closed (on_closed ran); listeners and watches are dropped. */
void loop_close(struct loop *loop);
/* Runs until loop_stop(). */
void loop_run(struct loop *loop);
/* For a callback that takes long: submits sends, accepts connections and serves the streams that allow it, without
 * waiting. All other events, and every on_closed, come in their order after that callback has returned. */
void loop_run_nested(struct loop *loop);
/* loop_run() returns after the turn. */
void loop_stop(struct loop *loop);
/* From any thread or a signal handler: on_wake runs soon. Coalesces. */
void loop_wake(struct loop *loop);
/* "uring" or "posix" */
const char *loop_name(const struct loop *loop);
/* Changes the period of a loop that has ticks, at once: the next tick is a whole period from now. */
void loop_set_tick(struct loop *loop, uint32_t tick_ms);
/* Streams that had data in this turn so far: 1 means that one client is alone. */
uint32_t loop_turn_streams(const struct loop *loop);

/* Takes a new connection, in blocking mode. `tls` is NULL unless the gate has made a TLS handshake on it. */
typedef void loop_accept_fn(void *ctx, int fd, struct loop_tls *tls);
/* Accepts on a listening, non-blocking descriptor; backs off by itself when descriptors run out. */
enum err loop_listen(struct loop *loop, int fd, loop_accept_fn *on_accept, void *ctx) MUST_CHECK;
/* Takes the descriptor, a connected stream socket; data starts to flow. */
void loop_start_stream(
    struct loop *loop, struct loop_stream *stream, const struct loop_stream_ops *ops, int fd);
/* Stops and restarts on_data (back-pressure reaches the peer through TCP). What the kernel has
 * handed over already still comes after a pause, up to some MiB unless the stream is `paced`: the
 * owner keeps it. */
void loop_pause(struct loop_stream *stream);
void loop_resume(struct loop_stream *stream);
/* Gives every client one receive of up to `size` bytes at a time, from its next loop_resume() on, so that little comes
 * after a pause. `size` is at most 16 KiB; 0 ends this. */
void loop_set_paced(struct loop *loop, uint32_t size);
/* One send at a time. True: all bytes are out already and on_sent will not come. False: they must
 * stay where they are until on_sent or on_closed. */
bool loop_send(struct loop_stream *stream, const void *at, size_t size);
bool loop_sending(const struct loop_stream *stream);
/* Asks the kernel whether the peer has closed or reset its side, even behind input that was not delivered yet. */
bool loop_peer_has_closed(const struct loop_stream *stream);
/* Tells the peer that nothing more is sent; receiving goes on. No send may be under way. */
void loop_end_sending(struct loop_stream *stream);
/* Asks for the end; on_closed comes later, from the loop. Idempotent. Unsent bytes are dropped. */
void loop_close_stream(struct loop_stream *stream);

/* Calls on_ready(ctx) whenever fd is readable: one-shot, armed again after each call. */
enum err loop_watch(struct loop *loop, int fd, void (*on_ready)(void *ctx), void *ctx) MUST_CHECK;
/* Ends a loop_watch() or a loop_listen(): no callback follows. The caller closes the descriptor. */
void loop_unwatch(struct loop *loop, int fd);

#endif
