#define _GNU_SOURCE
#include "server/loop/gate.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/check.h"
#include "base/io.h"
#include "base/list.h"
#include "base/logger.h"
#include "base/rate.h"
#include "base/thread.h"
#include "base/units.h"

/* A handshake costs as much as some thousand commands, and anybody may ask for one. Rationing them in the loop would
 * still put a millisecond before the commands that come meanwhile; so they have a thread.
 *
 * A visitor is a connection until the loop has it. It is `silent` while its peer has to act, and in its source's
 * `ready` while the thread has to. Sources take turns, a step each: a flood from one delays another by one step.
 *
 * When all places are taken, a newcomer gets that of a visitor who has been silent for a while, of the source that has
 * most. Until then newcomers wait in the listener's queue, so that a crowd of honest clients is slowed, not refused.
 * But a flood would fill that queue, in which sources do not take turns. So while more handshakes are abandoned than
 * finished, a source whose last one was abandoned gets no such patience. */

enum {
    SOURCES = 256, /* those with the same hash count as one */
    EVENTS = 64,
    ACCEPTS_MAX = 64, /* between two steps */
    FLOOD = 8, /* of gate.abandoned */
    ABANDONED_MAX = 64,
    LOOK_AGAIN_MS = 20,
    NICE = 3,
    SLICE_MS = 10,
    FRUGAL_PART = 4,
    FRUGAL_BURST_MS = 2000,
    SESSIONS_S = 2 * 60 * 60, /* the life of the key that seals tickets */
};

struct source {
    struct list ready;
    struct list_link in_turns;
    uint32_t visitors;
    bool abandons; /* its last handshake failed, or was given up */
};

struct visitor {
    int fd;
    const struct gate_door *door;
    struct source *source;
    struct tls_link *link; /* NULL before its first byte */
    struct loop_tls *tls; /* in place of that, when it is done */
    struct list_link in_visitors, in_queue; /* the latter: silent, ready or done */
    uint64_t began_ns; /* of its deadline: when it came, then when it had its first turn */
    uint64_t silent_ns;
    char host[INET6_ADDRSTRLEN];
};

struct gate {
    struct gate_config config;
    struct thread thread;
    int epoll_fd, stop_fd;
    /* the thread's */
    struct list visitors, silent; /* the oldest first */
    struct list turns; /* sources with somebody ready */
    struct source sources[SOURCES];
    uint32_t abandoned; /* handshakes, less those that were finished; from 0 to ABANDONED_MAX */
    uint64_t now_ns;
    uint64_t deaf_until_ns; /* the listeners are not watched; 0: they are */
    uint64_t paid_ns; /* frugal: when the processor time used so far will have been earned */
    uint64_t used_ns;
    uint64_t sessions_ns; /* when they were last forgotten */
    /* under the lock */
    struct tls_context *context;
    struct list done;
    struct gate_stats stats;
    atomic_bool has_done;
};

static bool watch(struct gate *gate, int operation, int fd, uint32_t events, void *what)
{
    struct epoll_event event = {.events = events, .data.ptr = what};
    return epoll_ctl(gate->epoll_fd, operation, fd, &event) == 0;
}

/* ---- the end of a visit ---- */

static void unlist(struct visitor *visitor)
{
    list_remove(&visitor->in_visitors);
    list_remove(&visitor->in_queue);
    visitor->source->visitors--;
    if (visitor->source->ready.count == 0) list_remove(&visitor->source->in_turns);
}

/* `counter`: of the gate's stats; NULL: none. */
static void dismiss(struct gate *gate, struct visitor *visitor, uint64_t *counter)
{
    if (counter != NULL) {
        visitor->source->abandons = true;
        gate->abandoned += gate->abandoned < ABANDONED_MAX;
    }
    thread_lock(&gate->thread);
    if (counter != NULL) (*counter)++;
    gate->stats.visitors--;
    if (visitor->link != NULL) gate->stats.bytes -= TLS_HANDSHAKE_MEMORY;
    thread_unlock(&gate->thread);
    unlist(visitor);
    /* closing is not enough: a child that is just being started has the descriptor, too */
    (void)watch(gate, EPOLL_CTL_DEL, visitor->fd, 0, NULL);
    /* a socket that is closed with unread bytes is reset, and the peer may never see why */
    (void)!recv(visitor->fd, NULL, TLS_HANDSHAKE_MEMORY, MSG_DONTWAIT | MSG_TRUNC);
    close(visitor->fd);
    tls_link_close(visitor->link);
    free(visitor);
}

static void fail(struct gate *gate, struct visitor *visitor, const char *why)
{
    log_info("a TLS handshake failed", "client=%s why=\"%s\"", visitor->host, why);
    dismiss(gate, visitor, &gate->stats.failed);
}

static void hand_over(struct gate *gate, struct visitor *visitor)
{
    bool encrypted = visitor->link != NULL;
    bool resumed = encrypted && tls_is_resumed(visitor->link);
    if (!watch(gate, EPOLL_CTL_DEL, visitor->fd, 0, NULL) || fcntl(visitor->fd, F_SETFL, 0) != 0) {
        fail(gate, visitor, "the socket cannot be handed over");
        return;
    }
    if (encrypted && (visitor->tls = loop_tls_open(visitor->link)) == NULL) {
        fail(gate, visitor, err_text(ERR_NOMEM));
        return;
    }
    if (encrypted) {
        visitor->source->abandons = false;
        gate->abandoned -= gate->abandoned > 0;
    }
    unlist(visitor);
    thread_lock(&gate->thread);
    if (encrypted) {
        (*(resumed ? &gate->stats.resumed : &gate->stats.full))++;
        gate->stats.bytes -= TLS_HANDSHAKE_MEMORY;
    }
    list_append(&gate->done, &visitor->in_queue);
    atomic_store(&gate->has_done, true);
    thread_unlock(&gate->thread);
    loop_wake(gate->config.loop);
}

/* Where plain clients are served, too, one that has said nothing may be such a one, idle in its pool. */
static void give_up(struct gate *gate, struct visitor *visitor, uint64_t *counter)
{
    if (visitor->door->plain_too && visitor->in_queue.list == &gate->silent &&
        visitor->link == NULL) {
        hand_over(gate, visitor);
    } else {
        dismiss(gate, visitor, counter);
    }
}

/* ---- handshakes ---- */

static void await_peer(struct gate *gate, struct visitor *visitor, int operation, uint32_t events)
{
    visitor->silent_ns = gate->now_ns;
    list_append(&gate->silent, &visitor->in_queue);
    if (!watch(gate, operation, visitor->fd, events | EPOLLONESHOT, visitor))
        fail(gate, visitor, "the socket cannot be watched");
}

static void start_clock(struct gate *gate, struct visitor *visitor)
{
    visitor->began_ns = gate->now_ns;
    list_append(&gate->visitors, &visitor->in_visitors);
}

static void open_link(struct gate *gate, struct visitor *visitor)
{
    thread_lock(&gate->thread);
    struct tls_context *context = tls_context_share(gate->context);
    thread_unlock(&gate->thread);
    if (gate->now_ns - gate->sessions_ns > SESSIONS_S * (1000 * MILLISECOND)) {
        gate->sessions_ns = gate->now_ns;
        tls_context_forget_sessions(context);
    }
    visitor->link = tls_link_open(context);
    tls_context_close(context);
    thread_lock(&gate->thread);
    if (visitor->link != NULL) gate->stats.bytes += TLS_HANDSHAKE_MEMORY;
    thread_unlock(&gate->thread);
}

static void go_on(struct gate *gate, struct visitor *visitor)
{
    if (visitor->link == NULL) {
        list_remove(&visitor->in_visitors);
        start_clock(gate, visitor);
        open_link(gate, visitor);
    }
    if (visitor->link == NULL) {
        fail(gate, visitor, err_text(ERR_NOMEM));
        return;
    }
    switch (tls_handshake(visitor->link, visitor->fd)) {
    case TLS_DONE:
        hand_over(gate, visitor);
        break;
    case TLS_WANTS_READ:
        await_peer(gate, visitor, EPOLL_CTL_MOD, EPOLLIN);
        break;
    case TLS_WANTS_WRITE:
        await_peer(gate, visitor, EPOLL_CTL_MOD, EPOLLOUT);
        break;
    case TLS_FAILED:
        fail(gate, visitor, tls_failure(visitor->link));
        break;
    }
}

static void take_turn(struct gate *gate)
{
    struct source *source = LIST_HEAD_OF(&gate->turns, struct source, in_turns);
    struct visitor *visitor = LIST_HEAD_OF(&source->ready, struct visitor, in_queue);
    list_remove(&visitor->in_queue);
    list_remove(&source->in_turns);
    if (source->ready.count > 0) list_append(&gate->turns, &source->in_turns);
    go_on(gate, visitor);
}

/* True: its first byte is that of TLS. Else it has been dealt with. */
static bool begins_handshake(struct gate *gate, struct visitor *visitor)
{
    const char *refusal = visitor->door->refusal;
    uint8_t first;
    ssize_t size = recv(visitor->fd, &first, 1, MSG_PEEK);
    if (size == 1 && first == TLS_FIRST_BYTE) return true;
    if (size < 0 && errno == EAGAIN) {
        await_peer(gate, visitor, EPOLL_CTL_MOD, EPOLLIN);
    } else if (size <= 0) {
        dismiss(gate, visitor, NULL); /* it has only looked whether the port is open */
    } else if (visitor->door->plain_too) {
        hand_over(gate, visitor);
    } else {
        if (refusal != NULL) (void)!send(visitor->fd, refusal, strlen(refusal), MSG_NOSIGNAL);
        fail(gate, visitor, "the client does not speak TLS");
    }
    return false;
}

static void on_heard(struct gate *gate, struct visitor *visitor)
{
    struct source *source = visitor->source;
    list_remove(&visitor->in_queue);
    if (visitor->link == NULL && !begins_handshake(gate, visitor)) return;
    /* what is begun is finished first */
    (visitor->link != NULL ? list_prepend : list_append)(&source->ready, &visitor->in_queue);
    if (!list_is_linked(&source->in_turns)) list_append(&gate->turns, &source->in_turns);
}

/* ---- newcomers ---- */

/* Who may lose his place; NULL: nobody yet. */
static struct visitor *find_idler(const struct gate *gate)
{
    struct visitor *idler = NULL;
    LIST_EACH (&gate->silent, struct visitor, in_queue, visitor) {
        if (gate->now_ns - visitor->silent_ns < gate->config.patience_ms * MILLISECOND) break;
        if (idler == NULL || visitor->source->visitors > idler->source->visitors) idler = visitor;
    }
    if (idler != NULL || gate->abandoned < FLOOD) return idler;
    LIST_EACH (&gate->visitors, struct visitor, in_visitors, visitor) {
        if (visitor->source->abandons) return visitor;
    }
    return NULL;
}

static void admit(
    struct gate *gate, const struct gate_door *door, int fd, const struct sockaddr_storage *peer)
{
    struct visitor *visitor = calloc(1, sizeof *visitor);
    int one = 1;
    if (visitor == NULL) {
        close(fd);
        return;
    }
    (void)!setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    uint32_t hash = gate->config.source(peer) * UINT32_C(0x9e3779b1) >> 24;
    *visitor = (struct visitor){.fd = fd, .door = door, .source = &gate->sources[hash % SOURCES]};
    const void *host = peer->ss_family == AF_INET
        ? (const void *)&((const struct sockaddr_in *)peer)->sin_addr
        : (const void *)&((const struct sockaddr_in6 *)peer)->sin6_addr;
    inet_ntop(peer->ss_family, host, visitor->host, sizeof visitor->host);
    visitor->source->visitors++;
    start_clock(gate, visitor);
    thread_lock(&gate->thread);
    gate->stats.visitors++;
    thread_unlock(&gate->thread);
    await_peer(gate, visitor, EPOLL_CTL_ADD, EPOLLIN);
}

static void listen_for(struct gate *gate, uint32_t events)
{
    for (size_t i = 0; i < GATE_DOORS; i++) {
        struct gate_door *door = &gate->config.doors[i];
        if (door->fd >= 0) (void)watch(gate, EPOLL_CTL_MOD, door->fd, events, door);
    }
    gate->deaf_until_ns = events != 0 ? 0 : gate->now_ns + LOOK_AGAIN_MS * MILLISECOND;
}

static void accept_some(struct gate *gate, const struct gate_door *door)
{
    for (int i = 0; i < ACCEPTS_MAX; i++) {
        bool full = gate_stats(gate).visitors >= gate->config.visitors_max;
        struct visitor *idler = full ? find_idler(gate) : NULL;
        struct sockaddr_storage peer = {0};
        socklen_t size = sizeof peer;
        int fd = full && idler == NULL
            ? -1
            : accept4(door->fd, (struct sockaddr *)&peer, &size, SOCK_CLOEXEC | SOCK_NONBLOCK);
        if (fd < 0) {
            /* no place, or no descriptor */
            if ((full && idler == NULL) || (errno != EAGAIN && errno != ECONNABORTED))
                listen_for(gate, 0);
            return;
        }
        if (idler != NULL) give_up(gate, idler, &gate->stats.pushed_out);
        admit(gate, door, fd, &peer);
    }
}

/* ---- the thread ---- */

/* How long until the next step may be made. */
static uint64_t rest_ns(struct gate *gate)
{
    if (!gate->config.frugal) return 0;
    uint64_t used_ns = thread_processor_ns();
    rate_charge(&gate->paid_ns, (used_ns - gate->used_ns) * FRUGAL_PART, gate->now_ns);
    gate->used_ns = used_ns;
    return rate_wait_ns(gate->paid_ns, FRUGAL_BURST_MS * MILLISECOND, gate->now_ns);
}

static void end_late_visits(struct gate *gate)
{
    LIST_EACH (&gate->visitors, struct visitor, in_visitors, visitor) {
        if (gate->now_ns - visitor->began_ns < gate->config.deadline_ms * MILLISECOND) break;
        bool awaits_first_turn = visitor->link == NULL && visitor->in_queue.list != &gate->silent;
        if (!awaits_first_turn) give_up(gate, visitor, &gate->stats.timed_out);
    }
}

static void handle_events(struct gate *gate, int timeout_ms)
{
    struct epoll_event events[EVENTS];
    bool knocked[GATE_DOORS] = {false};
    int count = epoll_wait(gate->epoll_fd, events, EVENTS, timeout_ms);
    gate->now_ns = clock_now_ns();
    for (int i = 0; i < count; i++) {
        void *what = events[i].data.ptr;
        for (size_t k = 0; k < GATE_DOORS; k++) {
            if (what != &gate->config.doors[k]) continue;
            knocked[k] = true;
            what = NULL;
        }
        if (what != NULL) on_heard(gate, what);
    }
    /* afterwards: a newcomer may end a visit that an event names */
    for (size_t k = 0; k < GATE_DOORS; k++) {
        if (knocked[k]) accept_some(gate, &gate->config.doors[k]);
    }
}

/* The thread keeps its share of a processor, but never takes one from the loop by waking up. And since Linux 6.12 one
 * with a long slice loses its processor at once to one that wakes up with the usual. SCHED_IDLE would do both, and
 * leave a busy node without handshakes. */
static void give_way(void)
{
    struct {
        uint32_t size, policy;
        uint64_t flags;
        int32_t nice;
        uint32_t priority;
        uint64_t runtime_ns, deadline_ns, period_ns;
    } wish = {sizeof wish, SCHED_BATCH, .nice = getpriority(PRIO_PROCESS, 0) + NICE,
        .runtime_ns = SLICE_MS * MILLISECOND};
    (void)syscall(SYS_sched_setattr, 0, &wish, 0); /* else it is a thread like any other */
}

static void run(void *ctx)
{
    struct gate *gate = ctx;
    give_way();
    for (int timeout_ms = -1; !atomic_load(&gate->thread.stop);) {
        handle_events(gate, timeout_ms);
        end_late_visits(gate);
        if (gate->deaf_until_ns != 0 && gate->now_ns >= gate->deaf_until_ns)
            listen_for(gate, EPOLLIN);
        uint64_t wait_ns = rest_ns(gate);
        if (wait_ns > 0) {
            thread_lock(&gate->thread);
            (void)thread_rest(&gate->thread, wait_ns);
            thread_unlock(&gate->thread);
            gate->now_ns = clock_now_ns();
        }
        if (gate->turns.count > 0) take_turn(gate);
        bool timed = gate->visitors.count > 0 || gate->deaf_until_ns != 0;
        timeout_ms = gate->turns.count > 0 ? 0 : timed ? LOOK_AGAIN_MS : -1;
    }
}

/* ---- the loop's side ---- */

enum err gate_open(
    const struct gate_config *config, struct tls_context *context, struct gate **gate_out)
{
    ASSERT(config->visitors_max > 0);
    struct gate *gate = calloc(1, sizeof *gate);
    if (gate == NULL) return ERR_NOMEM;
    gate->config = *config;
    gate->context = tls_context_share(context);
    gate->sessions_ns = clock_now_ns();
    gate->epoll_fd = epoll_create1(EPOLL_CLOEXEC);
    gate->stop_fd = eventfd(0, EFD_CLOEXEC);
    bool watched = watch(gate, EPOLL_CTL_ADD, gate->stop_fd, EPOLLIN, NULL);
    for (size_t i = 0; i < GATE_DOORS && watched; i++) {
        struct gate_door *door = &gate->config.doors[i];
        watched = door->fd < 0 || watch(gate, EPOLL_CTL_ADD, door->fd, EPOLLIN, door);
    }
    struct thread_config thread = {.name = "handshake", .run = run, .ctx = gate};
    enum err err = watched ? thread_start(&gate->thread, thread) : err_from_errno(errno);
    if (err != OK) {
        gate_close(gate);
        return err;
    }
    *gate_out = gate;
    return OK;
}

void gate_close(struct gate *gate)
{
    thread_ask_stop(&gate->thread);
    (void)!eventfd_write(gate->stop_fd, 1); /* fails only where no thread was started */
    thread_join(&gate->thread);
    LIST_EACH (&gate->visitors, struct visitor, in_visitors, visitor)
        dismiss(gate, visitor, NULL);
    LIST_EACH (&gate->done, struct visitor, in_queue, visitor) {
        loop_turn_away(visitor->fd, visitor->tls, "");
        free(visitor);
    }
    if (gate->epoll_fd >= 0) close(gate->epoll_fd);
    if (gate->stop_fd >= 0) close(gate->stop_fd);
    tls_context_close(gate->context);
    free(gate);
}

void gate_use(struct gate *gate, struct tls_context *context)
{
    thread_lock(&gate->thread);
    struct tls_context *older = gate->context;
    gate->context = tls_context_share(context);
    thread_unlock(&gate->thread);
    tls_context_close(older);
}

void gate_poll(struct gate *gate)
{
    while (atomic_load(&gate->has_done)) {
        thread_lock(&gate->thread);
        struct visitor *visitor = LIST_HEAD_OF(&gate->done, struct visitor, in_queue);
        list_remove(&visitor->in_queue);
        gate->stats.visitors--;
        atomic_store(&gate->has_done, gate->done.count > 0);
        thread_unlock(&gate->thread);
        visitor->door->take(visitor->door->ctx, visitor->fd, visitor->tls);
        free(visitor);
    }
}

struct gate_stats gate_stats(struct gate *gate)
{
    thread_lock(&gate->thread);
    struct gate_stats stats = gate->stats;
    thread_unlock(&gate->thread);
    return stats;
}
