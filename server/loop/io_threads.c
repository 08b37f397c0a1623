#include "server/loop/io_threads.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/thread.h"
#include "base/units.h"
#include "server/loop/internal.h"
#include "server/loop/tls.h"

/* Each I/O thread runs a loop of its own. A stream that it serves is two: the owner's on the main loop, which no back
 * end knows, and the `wire` on the thread's loop. The main thread sends orders, and gets events back.
 *
 * Orders are bits in the stream's own memory, so giving one never fails or waits. The orders of a turn pass to the
 * thread under one lock. Events are copied into an inbox of fixed size, which the main thread swaps for an empty one
 * in each turn. While the inbox is full the I/O thread waits, and TCP pushes back on the clients.
 *
 * A wake-up is a system call. So the main thread wakes only one thread that has work, and that one wakes the others.
 *
 * ORDER_CLOSE is a stream's last order, and EVENT_CLOSED its last event. The main thread then frees the stream's
 * socket and TLS state, so the owner can ask for addresses and certificates until on_closed. */

enum {
    INBOX_SIZE = 256 << 10, /* more than any one event */
    SEND_PIECE = 64 << 10, /* the owner sees its send advance by such pieces */
    SCAN_MAX = 4096, /* numbers that ops->scan() may write */
};

enum order {
    ORDER_START = 1,
    ORDER_PAUSE = 2,
    ORDER_RESUME = 4,
    ORDER_SEND = 8,
    ORDER_END_SENDING = 16,
    ORDER_CLOSE = 32,
};

/* Orders are GIVEN on the main thread, SHARED under the lock, and TAKEN by the I/O thread. */
enum stage { GIVEN, SHARED, TAKEN, STAGES };

struct orders {
    struct list_link link;
    struct loop_remote *remote;
    uint32_t bits;
};

struct loop_remote {
    struct loop_stream *stream; /* the main thread's */
    struct io_thread *io;
    int fd;
    struct loop_tls *tls;
    struct orders orders[STAGES];
    struct bytes unsent; /* the I/O thread's from ORDER_SEND until the last EVENT_SENT */
    /* the I/O thread's */
    struct loop_stream wire;
    struct loop_stream_ops wire_ops;
    bool must_close, is_closed;
};

enum event_kind { EVENT_DATA, EVENT_SENT, EVENT_END, EVENT_BROKEN, EVENT_CLOSED };

/* EVENT_DATA is followed by `scanned` numbers, and then by `size` bytes. */
struct event {
    struct loop_remote *remote;
    enum event_kind kind;
    uint32_t size; /* received or sent */
    uint32_t scanned;
    uint32_t tls_bytes;
    bool is_paced; /* the I/O thread receives no more until the main thread has handled this data */
};

struct inbox {
    size_t size, delivered;
    alignas(struct event) uint8_t at[INBOX_SIZE];
};

struct io_thread {
    struct thread thread;
    char name[IO_THREAD_NAME_SIZE];
    struct loop *main;
    size_t receive_bytes;
    struct list orders[STAGES];
    /* under the lock */
    enum err opened; /* ERR_AGAIN: not yet */
    struct loop *loop; /* constant once it is opened */
    struct inbox *filling;
    void (*work)(void *ctx, uint32_t number); /* offered by io_threads_run(); or NULL */
    void *work_ctx;
    uint64_t others_to_wake; /* a bit for each thread */
    bool is_working;
    /* the main thread's */
    uint32_t streams;
    struct inbox *emptying[2]; /* by loop.is_nested */
    struct inbox inboxes[3];
    /* the I/O thread's */
    bool has_posted, has_offer;
};

static size_t event_size(const struct event *event)
{
    size_t data = event->kind == EVENT_DATA ? event->scanned * sizeof(uint32_t) + event->size : 0;
    return round_up(sizeof *event + data, alignof(struct event));
}

static void add_orders(struct loop_remote *remote, enum stage stage, uint32_t bits)
{
    const uint32_t flow = ORDER_PAUSE | ORDER_RESUME; /* the later one counts */
    struct orders *orders = &remote->orders[stage];
    if (orders->bits == 0) list_append(&remote->io->orders[stage], &orders->link);
    orders->remote = remote;
    orders->bits = ((bits & flow) != 0 ? orders->bits & ~flow : orders->bits) | bits;
}

/* Removes the orders of one stream. NULL: there are none at this stage. */
static struct loop_remote *pop_orders(struct io_thread *io, enum stage stage, uint32_t *bits_out)
{
    struct orders *orders = LIST_HEAD_OF(&io->orders[stage], struct orders, link);
    if (orders == NULL) return NULL;
    list_remove(&orders->link);
    *bits_out = orders->bits;
    orders->bits = 0;
    return orders->remote;
}

/* Under the lock. */
static void pass_orders(struct io_thread *io, enum stage from, enum stage to)
{
    uint32_t bits;
    for (struct loop_remote *remote; (remote = pop_orders(io, from, &bits)) != NULL;)
        add_orders(remote, to, bits);
}

/* ---- on an I/O thread ---- */

static struct loop_remote *remote_of(struct loop_stream *wire)
{
    return CONTAINER_OF(wire, struct loop_remote, wire);
}

/* Under the lock, which it releases meanwhile. The others have higher numbers, so they stop after this thread. */
static void wake_others(struct io_thread *io)
{
    while (io->others_to_wake != 0) {
        uint64_t set = io->others_to_wake;
        io->others_to_wake = 0;
        thread_unlock(&io->thread);
        for (; set != 0; set &= set - 1)
            loop_wake(io->main->io_threads[__builtin_ctzll(set)].loop);
        thread_lock(&io->thread);
    }
}

static void post(struct event event, const uint32_t *scan, const uint8_t *data)
{
    struct io_thread *io = event.remote->io;
    size_t size = event_size(&event), scan_size = event.scanned * sizeof *scan;
    ASSERT(size <= INBOX_SIZE);
    event.tls_bytes = (uint32_t)loop_stream_bytes(&event.remote->wire);
    io->has_posted = true;
    thread_lock(&io->thread);
    while (io->filling->size + size > INBOX_SIZE && !io->thread.stop) {
        loop_wake(io->main);
        if (io->others_to_wake == 0) thread_wait(&io->thread);
        wake_others(io);
    }
    if (!io->thread.stop) {
        uint8_t *at = io->filling->at + io->filling->size;
        memcpy(at, &event, sizeof event);
        if (scan != NULL) memcpy(at + sizeof event, scan, scan_size);
        if (data != NULL) memcpy(at + sizeof event + scan_size, data, event.size);
        io->filling->size += size;
    }
    thread_unlock(&io->thread);
}

static void post_kind(struct loop_remote *remote, enum event_kind kind)
{
    post((struct event){.remote = remote, .kind = kind}, NULL, NULL);
}

static void on_data(struct loop_stream *wire, struct bytes bytes)
{
    uint32_t scan[SCAN_MAX];
    struct event event = {
        .remote = remote_of(wire), .kind = EVENT_DATA, .size = (uint32_t)bytes.size};
    if (wire->ops->scan != NULL) event.scanned = (uint32_t)wire->ops->scan(bytes, scan, SCAN_MAX);
    event.is_paced = wire->ops->paced || wire->loop->paced_size > 0;
    if (event.is_paced) loop_pause(wire);
    post(event, event.scanned > 0 ? scan : NULL, bytes.at);
}

static void on_end(struct loop_stream *wire)
{
    post_kind(remote_of(wire), EVENT_END);
}

static size_t piece_size(const struct loop_remote *remote)
{
    return remote->unsent.size < SEND_PIECE ? remote->unsent.size : SEND_PIECE;
}

/* Returns whether another piece follows. */
static bool piece_is_out(struct loop_remote *remote)
{
    size_t size = piece_size(remote);
    remote->unsent = bytes_skip(remote->unsent, size);
    bool more = remote->unsent.size > 0;
    post((struct event){.remote = remote, .kind = EVENT_SENT, .size = (uint32_t)size}, NULL, NULL);
    return more;
}

static void send_pieces(struct loop_remote *remote)
{
    while (loop_send(&remote->wire, remote->unsent.at, piece_size(remote))) {
        if (!piece_is_out(remote)) return;
    }
}

static void on_sent(struct loop_stream *wire)
{
    if (piece_is_out(remote_of(wire))) send_pieces(remote_of(wire));
}

static void on_closed(struct loop_stream *wire)
{
    struct loop_remote *remote = remote_of(wire);
    remote->is_closed = true;
    post_kind(remote, remote->must_close ? EVENT_CLOSED : EVENT_BROKEN);
}

static void obey(struct loop_remote *remote, uint32_t bits)
{
    struct loop_stream *wire = &remote->wire;
    if ((bits & ORDER_START) != 0)
        loop_start_tls(remote->io->loop, wire, &remote->wire_ops, remote->fd, remote->tls);
    /* a resume may have replaced a pause that was to end a multishot receive */
    if ((bits & (ORDER_PAUSE | ORDER_RESUME)) != 0) loop_pause(wire);
    if ((bits & ORDER_RESUME) != 0) loop_resume(wire);
    if ((bits & ORDER_SEND) != 0) send_pieces(remote);
    if ((bits & ORDER_END_SENDING) != 0) loop_end_sending(wire);
    if ((bits & ORDER_CLOSE) == 0) return;
    remote->must_close = true;
    loop_close_stream(wire);
    if (remote->is_closed) post_kind(remote, EVENT_CLOSED);
}

static void on_wake(void *ctx)
{
    struct io_thread *io = ctx;
    uint32_t bits;
    thread_lock(&io->thread);
    wake_others(io);
    if (io->thread.stop) loop_stop(io->loop);
    pass_orders(io, SHARED, TAKEN);
    io->has_offer = io->work != NULL;
    thread_unlock(&io->thread);
    for (struct loop_remote *remote; (remote = pop_orders(io, TAKEN, &bits)) != NULL;)
        obey(remote, bits);
}

static void take_offer(struct io_thread *io)
{
    io->has_offer = false;
    thread_lock(&io->thread);
    void (*work)(void *ctx, uint32_t number) = io->work;
    io->work = NULL;
    if (work != NULL) {
        io->is_working = true;
        thread_unlock(&io->thread);
        work(io->work_ctx, (uint32_t)(io - io->main->io_threads) + 1);
        thread_lock(&io->thread);
        io->is_working = false;
        thread_wake(&io->thread);
    }
    thread_unlock(&io->thread);
}

static bool on_turn_end(void *ctx)
{
    struct io_thread *io = ctx;
    if (io->has_posted) loop_wake(io->main);
    io->has_posted = false;
    if (io->has_offer) take_offer(io);
    return false;
}

/* A ring belongs to the thread that opens it. */
static void run(void *ctx)
{
    struct io_thread *io = ctx;
    struct loop *loop = NULL;
    struct loop_config config = {.uring = io->main->config.uring,
        .receive_bytes = io->receive_bytes,
        .ctx = io,
        .on_wake = on_wake,
        .on_turn_end = on_turn_end};
    enum err err = loop_open(&config, &loop);
    if (err == ERR_UNSUPPORTED) { /* the limit on locked memory may allow only some rings */
        config.uring = false;
        err = loop_open(&config, &loop);
    }
    thread_lock(&io->thread);
    io->loop = loop;
    io->opened = err;
    thread_wake(&io->thread);
    thread_unlock(&io->thread);
    if (err != OK) return;
    loop->borrows_sockets = true;
    loop_run(loop);
    loop_close(loop);
}

/* ---- on the main thread ---- */

static void order_flow(struct loop_stream *stream)
{
    add_orders(
        stream->remote, GIVEN, (stream->flags & LOOP_PAUSED) != 0 ? ORDER_PAUSE : ORDER_RESUME);
}

static bool order_send(struct loop_stream *stream)
{
    stream->flags |= LOOP_SENDING;
    stream->remote->unsent = bytes_of(stream->send_at, stream->send_left);
    add_orders(stream->remote, GIVEN, ORDER_SEND);
    return false;
}

static void order_end_sending(struct loop_stream *stream)
{
    add_orders(stream->remote, GIVEN, ORDER_END_SENDING);
}

static void order_close(struct loop_stream *stream)
{
    add_orders(stream->remote, GIVEN, ORDER_CLOSE);
}

bool io_threads_adopt(struct loop *loop, struct loop_stream *stream,
    const struct loop_stream_ops *ops, int fd, struct loop_tls *tls)
{
    static const struct loop_carrier carrier = {
        order_flow, order_flow, order_send, order_end_sending, order_close};
    struct loop_remote *remote = loop->io_thread_count == 0 ? NULL : malloc(sizeof *remote);
    if (remote == NULL) return false;
    struct io_thread *io = loop->io_threads;
    for (uint32_t i = 1; i < loop->io_thread_count; i++) {
        if (loop->io_threads[i].streams < io->streams) io = &loop->io_threads[i];
    }
    io->streams++;
    *remote = (struct loop_remote){.stream = stream,
        .io = io,
        .fd = fd,
        .tls = tls,
        .wire_ops = {on_data, on_end, on_sent, on_closed, ops->paced, ops->scan, false, NULL}};
    *stream = (struct loop_stream){.loop = loop,
        .ops = ops,
        .carrier = &carrier,
        .fd = fd,
        .tls = tls,
        .remote = remote,
        .remote_tls_bytes = tls == NULL ? 0 : (uint32_t)loop_tls_bytes(tls)};
    add_orders(remote, GIVEN, ORDER_START);
    return true;
}

static void deliver_data(struct loop_stream *stream, const struct event *event)
{
    const uint32_t *scan = (const uint32_t *)(const void *)(event + 1);
    stream->scan = scan;
    stream->scanned = event->scanned;
    loop_deliver(stream, bytes_of(scan + event->scanned, event->size));
    stream->scanned = 0;
    if (event->is_paced && (stream->flags & LOOP_CLOSING) == 0) order_flow(stream);
}

static void deliver_sent(struct loop_stream *stream, size_t size)
{
    stream->send_at += size;
    stream->send_left -= size;
    if (stream->send_left == 0) loop_deliver_sent(stream);
}

void io_threads_forget(struct loop_remote *remote)
{
    remote->io->streams--;
    if (remote->tls != NULL) loop_tls_free(remote->tls);
    free(remote);
}

static void deliver(const struct event *event)
{
    struct loop_stream *stream = event->remote->stream;
    if ((stream->flags & LOOP_CLOSING) != 0 && event->kind != EVENT_CLOSED) return;
    stream->remote_tls_bytes = event->tls_bytes;
    switch (event->kind) {
    case EVENT_DATA:
        deliver_data(stream, event);
        break;
    case EVENT_SENT:
        deliver_sent(stream, event->size);
        break;
    case EVENT_END:
        loop_deliver_end(stream);
        break;
    case EVENT_BROKEN:
        loop_close_stream(stream);
        break;
    case EVENT_CLOSED:
        loop_queue_closed(stream);
        break;
    }
}

static void deliver_rest(struct inbox *inbox)
{
    while (inbox->delivered < inbox->size) {
        const struct event *event = (const void *)(inbox->at + inbox->delivered);
        inbox->delivered += event_size(event);
        deliver(event);
    }
}

void io_threads_deliver(struct loop *loop)
{
    for (uint32_t i = 0; i < loop->io_thread_count; i++) {
        struct io_thread *io = &loop->io_threads[i];
        if (loop->is_nested) deliver_rest(io->emptying[0]);
        thread_lock(&io->thread);
        struct inbox *inbox = io->filling;
        io->filling = io->emptying[loop->is_nested];
        thread_wake(&io->thread);
        thread_unlock(&io->thread);
        io->emptying[loop->is_nested] = inbox;
        deliver_rest(inbox);
        inbox->size = inbox->delivered = 0;
    }
}

/* `set` has a bit for each thread. */
static void wake_threads(struct loop *loop, uint64_t set)
{
    static_assert(IO_THREADS_MAX <= 64, "a bit for each");
    if (set == 0) return;
    struct io_thread *first = &loop->io_threads[__builtin_ctzll(set)];
    if ((set & (set - 1)) != 0) {
        thread_lock(&first->thread);
        first->others_to_wake |= set & (set - 1);
        thread_wake(&first->thread); /* it may be waiting in post() */
        thread_unlock(&first->thread);
    }
    loop_wake(first->loop);
}

void io_threads_flush(struct loop *loop)
{
    uint64_t set = 0;
    for (uint32_t i = 0; i < loop->io_thread_count; i++) {
        struct io_thread *io = &loop->io_threads[i];
        if (io->orders[GIVEN].count == 0) continue;
        thread_lock(&io->thread);
        pass_orders(io, GIVEN, SHARED);
        thread_unlock(&io->thread);
        set |= UINT64_C(1) << i;
    }
    wake_threads(loop, set);
}

void io_threads_run(
    struct loop *loop, uint32_t threads, void (*work)(void *ctx, uint32_t number), void *ctx)
{
    ASSERT(threads > 0 && threads - 1 <= loop->io_thread_count);
    struct io_thread *end = loop->io_threads + (threads - 1);
    uint64_t set = 0;
    for (struct io_thread *io = loop->io_threads; io < end; io++) {
        thread_lock(&io->thread);
        io->work = work;
        io->work_ctx = ctx;
        thread_unlock(&io->thread);
        set = set << 1 | 1;
    }
    wake_threads(loop, set);
    work(ctx, 0);
    for (struct io_thread *io = loop->io_threads; io < end; io++) {
        thread_lock(&io->thread);
        io->work = NULL;
        while (io->is_working)
            thread_wait(&io->thread);
        thread_unlock(&io->thread);
    }
}

static enum err start_thread(struct io_thread *io)
{
    io->opened = ERR_AGAIN;
    io->filling = &io->inboxes[0];
    io->emptying[0] = &io->inboxes[1];
    io->emptying[1] = &io->inboxes[2];
    /* in a read phase the thread must survive the SIGBUS of a damaged page */
    TRY(thread_start(&io->thread, (struct thread_config){.name = io->name, .run = run, .ctx = io}));
    thread_lock(&io->thread);
    while (io->opened == ERR_AGAIN)
        thread_wait(&io->thread);
    thread_unlock(&io->thread);
    if (io->opened != OK) thread_join(&io->thread);
    return io->opened;
}

enum err io_threads_start(struct loop *loop, uint32_t count, size_t receive_bytes)
{
    ASSERT(loop->io_threads == NULL && count <= IO_THREADS_MAX);
    if (count == 0) return OK;
    loop->io_threads = calloc(count, sizeof *loop->io_threads);
    if (loop->io_threads == NULL) return ERR_NOMEM;
    for (; loop->io_thread_count < count; loop->io_thread_count++) {
        struct io_thread *io = &loop->io_threads[loop->io_thread_count];
        io->main = loop;
        io->receive_bytes = receive_bytes / count;
        snprintf(io->name, sizeof io->name, "io-%u", loop->io_thread_count + 1);
        TRY(start_thread(io));
    }
    return OK;
}

void io_threads_set_paced(struct loop *loop, uint32_t size)
{
    for (uint32_t i = 0; i < loop->io_thread_count; i++)
        loop->io_threads[i].loop->paced_size = size;
}

void io_threads_stop(struct loop *loop)
{
    for (uint32_t i = 0; i < loop->io_thread_count; i++) {
        struct io_thread *io = &loop->io_threads[i];
        /* under the lock, because the thread closes its loop once it has seen the flag */
        thread_lock(&io->thread);
        io->thread.stop = true;
        thread_wake(&io->thread);
        loop_wake(io->loop);
        thread_unlock(&io->thread);
        thread_join(&io->thread);
    }
    free(loop->io_threads);
}

uint32_t io_threads_count(const struct loop *loop)
{
    return loop->io_thread_count;
}

const char *io_threads_name(const struct loop *loop, uint32_t number)
{
    ASSERT(number <= loop->io_thread_count);
    return number == 0 ? "main" : loop->io_threads[number - 1].name;
}

uint64_t io_threads_cpu_ns(const struct loop *loop, uint32_t number)
{
    ASSERT(number <= loop->io_thread_count);
    return thread_processor_ns_of(
        number == 0 ? pthread_self() : loop->io_threads[number - 1].thread.id);
}
