#ifndef SERVER_LOOP_INTERNAL_H
#define SERVER_LOOP_INTERNAL_H

#include <stdatomic.h>

#include "base/list.h"
#include "server/loop/loop.h"

/* What the two back ends share. Each embeds struct loop as its first member. */

/* A listening or watched descriptor. It lives until the kernel holds nothing of it. */
struct loop_source {
    int fd;
    bool listening;
    bool armed; /* the kernel watches it */
    bool gone; /* unlistened or unwatched */
    loop_accept_fn *on_accept;
    void (*on_ready)(void *ctx);
    void *ctx;
    struct list_link link;
};

/* What carries a stream's bytes: a back end, TLS or an I/O thread. */
struct loop_carrier {
    void (*pause)(struct loop_stream *stream);
    void (*resume)(struct loop_stream *stream);
    bool (*send)(struct loop_stream *stream);
    void (*end_sending)(struct loop_stream *stream);
    void (*close)(struct loop_stream *stream);
};

struct loop_ops {
    const char *name;
    void (*close)(struct loop *loop);
    /* Submits, and waits for an event unless `wait` is false. */
    void (*wait)(struct loop *loop, bool wait);
    /* Handles what the wait brought. */
    void (*handle)(struct loop *loop);
    /* Starts watching a new source, or one whose accepting had failed. */
    enum err (*arm)(struct loop *loop, struct loop_source *source);
    /* Stops it (source->gone is set); clears armed, now or later. */
    void (*disarm)(struct loop *loop, struct loop_source *source);
    void (*start_stream)(struct loop_stream *stream);
    struct loop_carrier carrier;
    /* config.tick_ms has changed. */
    void (*set_tick)(struct loop *loop);
};

enum loop_stream_flags {
    LOOP_PAUSED = 1,
    LOOP_CLOSING = 2,
    LOOP_SENDING = 4,
    LOOP_RECEIVING = 8, /* uring: a receive is armed */
    LOOP_LISTED = 16, /* in loop.closed, or (uring) waiting for buffers */
    LOOP_WANT_OUT = 32, /* epoll: waits for room in the socket */
    LOOP_ENDED = 64, /* the peer has finished sending */
    LOOP_DELIVERING = 128, /* a callback of the owner is on the stack */
    LOOP_PAUSED_BY_LOOP = 256, /* until its held events are delivered */
};

struct loop {
    struct loop_config config;
    const struct loop_ops *ops;
    int wake_fd; /* an eventfd that is never read: both back ends report each write to it once */
    atomic_bool wake_pending;
    atomic_bool sleeping; /* or about to: a waker must write to wake_fd */
    _Atomic uint32_t paced_size; /* loop_set_paced() */
    bool stopping;
    bool is_nested; /* loop_run_nested() runs */
    struct list held; /* its events that had to wait */
    bool tick_due;
    bool sweep; /* some source may be freed */
    bool accept_failed; /* some listener is disarmed until the next tick */
    uint32_t turn;
    uint32_t turn_streams;
    struct list sources;
    struct loop_stream *closed; /* nothing in flight any more: on_closed is due */
    struct io_thread *io_threads;
    uint32_t io_thread_count;
    bool borrows_sockets; /* an I/O thread's loop: the main thread frees sockets and TLS state */
};

enum err loop_uring_open(const struct loop_config *config, struct loop **loop_out) MUST_CHECK;
enum err loop_epoll_open(const struct loop_config *config, struct loop **loop_out) MUST_CHECK;

/* Common parts for the back ends. */
enum err loop_init(
    struct loop *loop, const struct loop_config *config, const struct loop_ops *ops) MUST_CHECK;
void loop_deinit(struct loop *loop);
void loop_deliver(struct loop_stream *stream, struct bytes bytes);
void loop_deliver_end(struct loop_stream *stream);
/* Clears LOOP_SENDING and calls on_sent. */
void loop_deliver_sent(struct loop_stream *stream);
/* An event of the stream need not be held. */
bool loop_may_deliver(struct loop_stream *stream);
/* The kernel holds nothing of this closing stream: its on_closed comes after the current batch of events. */
void loop_queue_closed(struct loop_stream *stream);
/* Takes who waits at a listener. For want of descriptors or memory it is disarmed until the next tick. */
void loop_accept(struct loop *loop, struct loop_source *source);
/* The back ends' end_sending. */
void loop_shut_down(struct loop_stream *stream);

/* server/loop/tls.c: frees the link too. */
void loop_tls_free(struct loop_tls *tls);

/* server/loop/io_threads.c */
/* Starts the stream on the I/O thread that has fewest. False: there is none, or no memory; the loop serves it. */
bool io_threads_adopt(struct loop *loop, struct loop_stream *stream,
    const struct loop_stream_ops *ops, int fd, struct loop_tls *tls);
/* Calls the owners for what the threads have received, sent and closed. */
void io_threads_deliver(struct loop *loop);
/* After the stream's on_closed. */
void io_threads_forget(struct loop_remote *remote);
/* Gives the threads what the owners have asked for in this turn. */
void io_threads_flush(struct loop *loop);
void io_threads_set_paced(struct loop *loop, uint32_t size);
void io_threads_stop(struct loop *loop);

#endif
