#include "server/turn.h"

#include "base/logger.h"
#include "base/output.h"
#include "base/units.h"
#include "cluster/net/nng.h"
#include "cluster/node/keepalive.h"
#include "modules/acl/users_news.h"
#include "modules/jobs/errand.h"
#include "server/http/http.h"
#include "server/observe/activity.h"
#include "server/observe/verdict.h"
#include "server/peer.h"
#include "server/peer_streams.h"
#include "server/redis/batch.h"
#include "server/redis/readers.h"
#include "server/redis/sentinel.h"
#include "server/rejoin.h"
#include "server/reload.h"
#include "server/security/audit.h"
#include "server/security/login.h"
#include "server/security/secret.h"
#include "server/shutdown.h"
#include "server/table_file.h"
#include "server/tls_ports.h"
#include "server/wal_ends.h"

/* A turn of the loop: the node takes the time; a wake reaps the log, which releases held replies; commands
 * run as their bytes arrive; at the end what was proposed leaves as one log write, and all output as one
 * send per connection; but see should_buffer(). When one client alone is active, the log write is made in this thread:
 * handing it to the log thread and back costs more than anybody else could gain from it. */

enum {
    TICK_MS = 10, /* elections, heartbeats, deadlines; the log's idle marks */
    ROUND_MS = 100, /* everything else that is periodic */
    IDLE_AFTER_MS = 500, /* without an event; from then on a single node ticks less often: */
    IDLE_TICK_MS = 20, /* while some timer is near */
    SLEEP_TICK_MS = 250, /* while none is */
    ALONE_AFTER_MS = 10,
    STALL_MS = 500,
    SHORT_TURN_NS = 400000,
};

void turn_on_tickets(void *ctx)
{
    struct server *server = CONTAINER_OF(ctx, struct server, op);
    server->busy_ns = server->now_ns;
    op_tickets(&server->op);
    sessions_on_tickets(server);
    server_run_waiters(server);
}

void turn_wake_loop(void *ctx)
{
    struct server *server = CONTAINER_OF(ctx, struct server, op);
    loop_wake(server->loop);
}

static void on_turn_begin(void *ctx)
{
    struct server *server = ctx;
    server->op.turn++;
    server->now_ns = server_clock_ns(server);
    users_turn_begins(&server->op);
    node_turn_begin(server->node);
}

/* Nothing that the log could not make durable may be answered: the process ends here. */
[[noreturn]] static void stop_poisoned(void)
{
    log_error("the WAL failed: the node stops, because further writes could be lost; check the "
              "disk (dmesg) before you start it again",
        "exit=%d", EXIT_DURABILITY);
    output_exit_now(SERVER_FAIL(EXIT_DURABILITY,
        "a write or sync of the WAL failed; what was acknowledged before is safe; check the disk, "
        "then start again"));
}

[[noreturn]] static void stop_refused(const struct server *server)
{
    output_exit_now(
        SERVER_FAIL(EXIT_USAGE, "the cluster refuses this node: %s", node_refusal(server->node)));
}

/* What is new cannot be brought into the store, and the log would fill up. */
[[noreturn]] static void stop_damaged(struct server *server)
{
    output_exit_now(SERVER_FAIL(EXIT_DAMAGED, "%s/db/data.mdb: a write found damaged pages; %s",
        server->config.data,
        node_alone(server->node)
            ? "run duramen verify, and restore a backup into a new data directory"
            : "start the node again, and the other members rebuild its data"));
}

[[noreturn]] static void stop_without_disk(const struct server *server)
{
    output_exit_now(SERVER_FAIL(EXIT_DURABILITY,
        "%s: the disk has failed; what was acknowledged before is safe; check the disk, then start "
        "again",
        server->config.data));
}

static void poll_node(struct server *server)
{
    server->peer_streams.has_news = false;
    server->op.busy.polls++;
    enum err err = node_poll(server->node);
    if (err == ERR_PERMISSION) stop_refused(server);
    if (err == ERR_UNREADABLE) stop_damaged(server);
    if (err == ERR_IO) stop_without_disk(server);
    if (err != OK) stop_poisoned();
    op_turn(&server->op);
    auth_poll(server);
    server->op.busy.polls--;
}

static void on_wake(void *ctx)
{
    struct server *server = ctx;
    server->busy_ns = server->now_ns;
    poll_node(server);
    tls_ports_poll(server);
    sessions_retry(server);
    shutdown_hand_over(server);
}

static bool is_alone(const struct server *server)
{
    return loop_turn_streams(server->loop) == 1 &&
        server->now_ns - server->other_active_ns > ALONE_AFTER_MS * 1000000ull;
}

static void set_tick(struct server *server, uint32_t tick_ms)
{
    server->tick_ms = tick_ms;
    loop_set_tick(server->loop, tick_ms);
}

/* Small frames and WAL writes are most of a member's work. So after a short turn the replies go out first, and what
 * arrives meanwhile shares the frames and the WAL write of this turn. */
static bool should_buffer(struct server *server)
{
    return !node_alone(server->node) && server->dirty.count > 0 && !server->is_buffering &&
        !server->shutdown.stopping && !is_alone(server) &&
        server_clock_ns(server) - server->now_ns < SHORT_TURN_NS;
}

static bool on_turn_end(void *ctx)
{
    struct server *server = ctx;
    if (loop_turn_streams(server->loop) > 0) server->busy_ns = server->now_ns;
    if (node_is_draining(server->node)) sessions_find_closed(server);
    peer_streams_turn(server);
    batch_run(server);
    sessions_run_readers(server);
    http_turn(server);
    monitors_update(server);
    server->is_buffering = should_buffer(server);
    if (server->is_buffering) {
        node_turn_end_buffered(server->node);
    } else {
        node_turn_end(server->node, is_alone(server));
    }
    sessions_turn_end(server);
    /* the event may have set a timer, or have made the node a member of a cluster */
    if (server->tick_ms != TICK_MS && server->busy_ns == server->now_ns) set_tick(server, TICK_MS);
    if (server->shutdown.stopping) shutdown_turn_end(server);
    return server->is_buffering || server->readers.count > 0 || http_has_work(server);
}

/* Waking up is most of what an idle node does. A member of a cluster has heartbeats to send, and never slows down.
 * The long tick is taken only if no timer ends before the round after it, so none fires later for it. */
static uint32_t next_tick_ms(struct server *server)
{
    if (!node_alone(server->node) || server->now_ns - server->busy_ns <= IDLE_AFTER_MS * 1000000ull)
        return TICK_MS;
    bool may_sleep = server->paused.count == 0 && server->shutdown.hand_over_by_ns == 0 &&
        auth_is_idle(server) && http_is_idle(server) &&
        op_may_sleep(&server->op, SLEEP_TICK_MS + ROUND_MS);
    return may_sleep ? SLEEP_TICK_MS : IDLE_TICK_MS;
}

/* True once in each period. Periods that were missed are not made up for. */
static bool is_due(const struct server *server, uint64_t *due_ns, uint32_t period_ms)
{
    uint64_t period_ns = period_ms * 1000000ull;
    if (server->now_ns < *due_ns) return false;
    *due_ns = (server->now_ns - *due_ns < period_ns / 2 ? *due_ns : server->now_ns) + period_ns;
    return true;
}

static void on_tick(void *ctx)
{
    struct server *server = ctx;
    clients_watch_memory(server);
    /* After a stall in this turn, timeouts wait for the next tick: the peers' replies are still in the sockets. */
    server->tick_skipped = !server->tick_skipped &&
        (server->long_command.turn == server->op.turn ||
            server_clock_ns(server) - server->now_ns > STALL_MS * 1000000ull);
    if (server->tick_skipped) return;
    if (server->io.net.ctx != NULL) net_nng_note_ready(&server->io.net);
    poll_node(server);
    node_tick(server->node);
    node_idle(server->node);
    sentinel_tick(server);
    sessions_retry(server);
    shutdown_hand_over(server);
    if (is_due(server, &server->second_ns, 1000)) {
        report_tick(server);
        report_note_timeline(server);
        activity_tick(server);
        audit_tick(server);
    }
    /* often: a member may be damaged in its first second, and needs them then */
    if (is_due(server, &server->round_ns, ROUND_MS)) {
        rejoin_note_peers(server, server->folder);
        wal_ends_save(server);
        table_file_save(server);
        secret_tick(server);
        shutdown_leave_if_removed(server);
        verdict_tick(server);
        login_tick(server);
        errands_collect_others(&server->op);
        for (uint32_t ms = 0; ms < server->tick_ms; ms += ROUND_MS)
            sessions_tick(server);
        server_reload_changed(server);
        tls_ports_tick(server);
        huge_heap_grow(&server->heap);
    }
    set_tick(server, next_tick_ms(server));
}

int turn_open_loop(struct server *server)
{
    const char *wanted = server->config.io;
    struct loop_config config = {
        .uring = strcmp(wanted, "posix") != 0,
        .tick_ms = TICK_MS,
        .ctx = server,
        .on_turn_begin = on_turn_begin,
        .on_turn_end = on_turn_end,
        .on_wake = on_wake,
        .on_tick = on_tick,
    };
    server->tick_ms = TICK_MS;
    enum err err = loop_open(&config, &server->loop);
    if (err == ERR_UNSUPPORTED && strcmp(wanted, "uring") == 0) {
        return SERVER_FAIL(EXIT_FAILED,
            "--io uring: this system does not allow io_uring; use --io auto or --io posix");
    }
    if (err == ERR_UNSUPPORTED) {
        log_info("io_uring is not allowed here; connections use epoll", "io=%s", "posix");
        config.uring = false;
        err = loop_open(&config, &server->loop);
    }
    /* what the threads have received comes in even after sessions_pace_input() has paused the clients */
    size_t receive_bytes = server->pool.shares.io_threads;
    if (err == OK) err = io_threads_start(server->loop, server->io_threads, receive_bytes);
    if (err == OK) err = loop_watch(server->loop, server->signal_fd, shutdown_on_signal, server);
    if (err == OK) return 0;
    return SERVER_FAIL(EXIT_FAILED, "the event loop cannot be opened: %s", err_text(err));
}

/* The kernel tells the loop itself about disk reads, WAL writes and the peers' packets, with no thread between. */
int turn_watch_node(struct server *server)
{
    int read_event = engine_read_event(node_engine(server->node));
    int write_event = disk_take_event(&server->io.disk);
    enum err err = loop_watch(server->loop, read_event, on_wake, server);
    if (err == OK && write_event >= 0) err = loop_watch(server->loop, write_event, on_wake, server);
    if (err == OK) err = peer_streams_open(server, on_wake);
    if (err == OK) err = readers_open(server);
    if (err == OK) return 0;
    return SERVER_FAIL(EXIT_FAILED, "the event loop cannot be opened: %s", err_text(err));
}
