#define _GNU_SOURCE
#include "server/loop/internal.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"

/* The turn, wake-ups and sources, common to both back ends.
 *
 * Waking. A thread that has something for the loop sets wake_pending, and writes to the eventfd only
 * if the loop sleeps or is about to. The loop announces its sleep first and looks at wake_pending
 * afterwards; the waker does it the other way round. All four accesses are sequentially consistent, so
 * at least one of the two sees the other, and a busy loop costs its wakers no system call. */

enum err loop_init(struct loop *loop, const struct loop_config *config, const struct loop_ops *ops)
{
    loop->config = *config;
    loop->ops = ops;
    loop->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    return loop->wake_fd < 0 ? err_from_errno(errno) : OK;
}

void loop_deinit(struct loop *loop)
{
    LIST_EACH (&loop->sources, struct loop_source, link, source) {
        free(source);
    }
    if (loop->wake_fd >= 0) close(loop->wake_fd);
}

enum err loop_open(const struct loop_config *config, struct loop **loop_out)
{
    if (!config->uring) return loop_epoll_open(config, loop_out);
    const char *refused = getenv("DURAMEN_NO_URING");
    if (refused != NULL && refused[0] != '\0' && refused[0] != '0') return ERR_UNSUPPORTED;
    return loop_uring_open(config, loop_out);
}

void loop_close(struct loop *loop)
{
    io_threads_stop(loop);
    loop->ops->close(loop);
}

const char *loop_name(const struct loop *loop)
{
    return loop->ops->name;
}

uint32_t loop_turn_streams(const struct loop *loop)
{
    return loop->turn_streams;
}

void loop_wake(struct loop *loop)
{
    if (atomic_exchange(&loop->wake_pending, true)) return;
    if (!atomic_load(&loop->sleeping)) return;
    int saved = errno;
    /* fails only when the counter is full, which takes 2^64 wake-ups */
    (void)!eventfd_write(loop->wake_fd, 1);
    errno = saved;
}

void loop_stop(struct loop *loop)
{
    loop->stopping = true;
}

/* listeners that ran out of descriptors get another chance */
static void rearm_listeners(struct loop *loop)
{
    loop->accept_failed = false;
    LIST_EACH (&loop->sources, struct loop_source, link, source) {
        if (!source->listening || source->armed || source->gone) continue;
        if (loop->ops->arm(loop, source) != OK) loop->accept_failed = true;
    }
}

/* frees sources that are gone; never within a batch of events, which may still name them */
static void sweep(struct loop *loop)
{
    loop->sweep = false;
    LIST_EACH (&loop->sources, struct loop_source, link, source) {
        if (!source->gone || source->armed) continue;
        list_remove(&source->link);
        free(source);
    }
}

void loop_queue_closed(struct loop_stream *stream)
{
    ASSERT((stream->flags & LOOP_CLOSING) != 0 && stream->in_flight == 0);
    if ((stream->flags & LOOP_LISTED) != 0) return;
    stream->flags |= LOOP_LISTED;
    stream->next = stream->loop->closed;
    stream->loop->closed = stream;
}

static void finish_stream(struct loop_stream *stream)
{
    struct loop_remote *remote = stream->remote;
    ASSERT(stream->held == 0);
    if (!stream->loop->borrows_sockets) close(stream->fd);
    stream->fd = -1;
    stream->flags &= ~(uint32_t)LOOP_SENDING;
    stream->ops->on_closed(stream);
    if (remote != NULL) io_threads_forget(remote);
}

enum stream_event { STREAM_DATA, STREAM_END, STREAM_SENT };

struct held_event {
    struct list_link link;
    struct loop_stream *stream;
    enum stream_event event;
    size_t size;
    uint8_t data[];
};

static inline void call_owner(
    struct loop_stream *stream, enum stream_event event, struct bytes data)
{
    stream->flags |= LOOP_DELIVERING;
    if (event == STREAM_DATA) {
        stream->ops->on_data(stream, data);
    } else if (event == STREAM_END) {
        stream->ops->on_end(stream);
    } else {
        stream->flags &= ~(uint32_t)LOOP_SENDING;
        stream->ops->on_sent(stream);
    }
    stream->flags &= ~(uint32_t)LOOP_DELIVERING;
}

static void hold(struct loop_stream *stream, enum stream_event event, struct bytes data)
{
    struct held_event *held = malloc(sizeof *held + data.size);
    if (held == NULL) {
        loop_close_stream(stream);
        return;
    }
    *held = (struct held_event){.stream = stream, .event = event, .size = data.size};
    memcpy(held->data, data.at, data.size);
    list_append(&stream->loop->held, &held->link);
    stream->held++;
    if ((stream->flags & LOOP_PAUSED) != 0) return;
    loop_pause(stream);
    stream->flags |= LOOP_PAUSED_BY_LOOP;
}

static void release(struct held_event *held)
{
    struct loop_stream *stream = held->stream;
    list_remove(&held->link);
    if (--stream->held == 0 && (stream->flags & LOOP_PAUSED_BY_LOOP) != 0) loop_resume(stream);
    if ((stream->flags & LOOP_CLOSING) == 0)
        call_owner(stream, held->event, bytes_of(held->data, held->size));
    free(held);
}

bool loop_may_deliver(struct loop_stream *stream)
{
    return stream->held == 0 &&
        (!stream->loop->is_nested ||
            ((stream->flags & LOOP_DELIVERING) == 0 && stream->ops->may_nest != NULL &&
                stream->ops->may_nest(stream)));
}

static inline void deliver(struct loop_stream *stream, enum stream_event event, struct bytes data)
{
    if (loop_may_deliver(stream)) {
        call_owner(stream, event, data);
    } else {
        hold(stream, event, data);
    }
}

/* Each of these callbacks may take long, and so leave further events. Those wait for the next turn. */
static void finish_events(struct loop *loop)
{
    for (size_t left = loop->held.count; left > 0; left--)
        release(LIST_HEAD_OF(&loop->held, struct held_event, link));
    while (loop->closed != NULL && loop->held.count == 0) {
        struct loop_stream *stream = loop->closed;
        loop->closed = stream->next;
        finish_stream(stream);
    }
}

void loop_run_nested(struct loop *loop)
{
    ASSERT(!loop->is_nested);
    loop->is_nested = true;
    io_threads_flush(loop);
    loop->ops->wait(loop, false);
    loop->ops->handle(loop);
    io_threads_deliver(loop);
    loop->is_nested = false;
}

void loop_set_tick(struct loop *loop, uint32_t tick_ms)
{
    ASSERT(loop->config.tick_ms != 0 && tick_ms != 0);
    if (tick_ms == loop->config.tick_ms) return;
    loop->config.tick_ms = tick_ms;
    loop->ops->set_tick(loop);
}

void loop_run(struct loop *loop)
{
    const struct loop_config *config = &loop->config;
    bool again = false;
    loop->stopping = false;
    while (!loop->stopping) {
        io_threads_flush(loop);
        if (again || loop->closed != NULL || loop->held.count > 0) {
            loop->ops->wait(loop, false);
        } else {
            atomic_store(&loop->sleeping, true);
            loop->ops->wait(loop, !atomic_load(&loop->wake_pending));
            atomic_store_explicit(&loop->sleeping, false, memory_order_relaxed);
        }
        loop->turn++;
        loop->turn_streams = 0;
        if (config->on_turn_begin != NULL) config->on_turn_begin(config->ctx);
        if (atomic_load_explicit(&loop->wake_pending, memory_order_relaxed)) {
            /* a plain store would not acquire what the wakers have written */
            (void)atomic_exchange(&loop->wake_pending, false);
            if (config->on_wake != NULL) config->on_wake(config->ctx);
        }
        loop->ops->handle(loop);
        io_threads_deliver(loop);
        finish_events(loop);
        if (loop->sweep) sweep(loop);
        if (loop->tick_due) {
            loop->tick_due = false;
            if (loop->accept_failed) rearm_listeners(loop);
            if (config->on_tick != NULL) config->on_tick(config->ctx);
        }
        again = config->on_turn_end != NULL && config->on_turn_end(config->ctx);
    }
}

static enum err add_source(struct loop *loop, struct loop_source wanted)
{
    struct loop_source *source = malloc(sizeof *source);
    if (source == NULL) return ERR_NOMEM;
    *source = wanted;
    enum err err = loop->ops->arm(loop, source);
    if (err != OK) {
        free(source);
        return err;
    }
    list_prepend(&loop->sources, &source->link);
    return OK;
}

void loop_unwatch(struct loop *loop, int fd)
{
    LIST_EACH (&loop->sources, struct loop_source, link, source) {
        if (source->fd != fd || source->gone) continue;
        source->gone = true;
        loop->sweep = true;
        if (source->armed) loop->ops->disarm(loop, source);
        return;
    }
}

void loop_accept(struct loop *loop, struct loop_source *source)
{
    enum { ACCEPTS = 8 }; /* in a turn: a flood of connections shall not make it long */
    for (int i = 0; i < ACCEPTS && !source->gone; i++) {
        int fd = accept4(source->fd, NULL, NULL, SOCK_CLOEXEC);
        if (fd >= 0) {
            source->on_accept(source->ctx, fd, NULL);
            continue;
        }
        if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
            loop->ops->disarm(loop, source);
            loop->accept_failed = true;
        }
        return;
    }
}

enum err loop_listen(struct loop *loop, int fd, loop_accept_fn *on_accept, void *ctx)
{
    return add_source(loop,
        (struct loop_source){.fd = fd, .listening = true, .on_accept = on_accept, .ctx = ctx});
}

enum err loop_watch(struct loop *loop, int fd, void (*on_ready)(void *ctx), void *ctx)
{
    return add_source(loop, (struct loop_source){.fd = fd, .on_ready = on_ready, .ctx = ctx});
}

void loop_deliver(struct loop_stream *stream, struct bytes bytes)
{
    struct loop *loop = stream->loop;
    if (stream->turn != loop->turn && !stream->ops->is_peer) {
        stream->turn = loop->turn;
        loop->turn_streams++;
    }
    deliver(stream, STREAM_DATA, bytes);
}

void loop_deliver_end(struct loop_stream *stream)
{
    if ((stream->flags & (LOOP_ENDED | LOOP_CLOSING)) != 0) return;
    stream->flags |= LOOP_ENDED;
    deliver(stream, STREAM_END, bytes_of("", 0));
}

void loop_deliver_sent(struct loop_stream *stream)
{
    deliver(stream, STREAM_SENT, bytes_of("", 0));
}

void loop_start_stream(
    struct loop *loop, struct loop_stream *stream, const struct loop_stream_ops *ops, int fd)
{
    if (!ops->is_peer && io_threads_adopt(loop, stream, ops, fd, NULL)) return;
    *stream =
        (struct loop_stream){.loop = loop, .ops = ops, .carrier = &loop->ops->carrier, .fd = fd};
    loop->ops->start_stream(stream);
}

void loop_pause(struct loop_stream *stream)
{
    stream->flags &= ~(uint32_t)LOOP_PAUSED_BY_LOOP;
    if ((stream->flags & (LOOP_PAUSED | LOOP_CLOSING)) != 0) return;
    stream->flags |= LOOP_PAUSED;
    stream->carrier->pause(stream);
}

void loop_resume(struct loop_stream *stream)
{
    if ((stream->flags & LOOP_PAUSED) == 0) return;
    stream->flags &= ~(uint32_t)LOOP_PAUSED;
    if ((stream->flags & LOOP_CLOSING) != 0) return;
    stream->carrier->resume(stream);
}

void loop_set_paced(struct loop *loop, uint32_t size)
{
    loop->paced_size = size;
    io_threads_set_paced(loop, size);
}

bool loop_send(struct loop_stream *stream, const void *at, size_t size)
{
    ASSERT((stream->flags & LOOP_SENDING) == 0);
    if ((stream->flags & LOOP_CLOSING) != 0 || size == 0) return true;
    stream->send_at = at;
    stream->send_left = size;
    return stream->carrier->send(stream);
}

bool loop_sending(const struct loop_stream *stream)
{
    return (stream->flags & LOOP_SENDING) != 0;
}

bool loop_peer_has_closed(const struct loop_stream *stream)
{
    struct pollfd watched = {.fd = stream->fd, .events = POLLRDHUP};
    return poll(&watched, 1, 0) > 0;
}

void loop_end_sending(struct loop_stream *stream)
{
    if ((stream->flags & LOOP_CLOSING) != 0) return;
    ASSERT(!loop_sending(stream));
    stream->carrier->end_sending(stream);
}

void loop_shut_down(struct loop_stream *stream)
{
    if (shutdown(stream->fd, SHUT_WR) != 0) loop_close_stream(stream);
}

void loop_close_stream(struct loop_stream *stream)
{
    if ((stream->flags & LOOP_CLOSING) != 0) return;
    stream->flags |= LOOP_CLOSING;
    stream->carrier->close(stream);
}
