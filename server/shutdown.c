#define _GNU_SOURCE
#include "server/shutdown.h"

#include <fcntl.h>
#include <signal.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "base/logger.h"
#include "base/output.h"
#include "base/signals.h"
#include "server/core/drain.h"
#include "server/http/http.h"
#include "server/peer.h"
#include "server/peer_streams.h"
#include "server/redis/session.h"
#include "server/reload.h"
#include "server/tls_ports.h"
#include "server/unix_socket.h"
#include "storage/folder/cut_off.h"

/* Signals come through a descriptor that the loop watches, so they need no global state. The first
 * SIGTERM or SIGINT stops accepting, hands over what this node leads while it still answers, then stops parsing, sends
 * what is owed, checkpoints and exits 0;
 * from then on the signals have their default action again, so the second one ends the process at once.
 * A member that the operator has removed stops in the same way when others have its data, and exits 2. */

enum {
    STOP_WITHIN_MS = 2000,
    CLOSE_WITHIN_MS = 5000, /* for the kernel and the I/O threads to release closed connections */
    HAND_OVER_WITHIN_MS = 3000,
    LINGER_MS = 300, /* after the last range was handed over, or a member has said that it leaves */
    LEAVE_WITHIN_MS = 10000, /* nobody has what is not told of by then */
};

/* The second half of stopping: no connection is taken, and each ends where its client has all its answers. */
static void stop_serving(struct server *server)
{
    uint64_t within_ms = server->shutdown.leaving ? LEAVE_WITHIN_MS : STOP_WITHIN_MS;
    server->shutdown.stopping = true;
    server->shutdown.stop_by_ns = server->now_ns + within_ms * 1000000;
    server->shutdown.rest_by_ns = server->now_ns + STOP_WITHIN_MS / 2 * 1000000ull;
    server->shutdown.exit_by_ns =
        node_running_ns(server->node) + (within_ms + CLOSE_WITHIN_MS) * 1000000;
    tls_ports_stop(server);
    http_stop(server);
}

void shutdown_hand_over(struct server *server)
{
    if (server->shutdown.hand_over_by_ns == 0 || server->shutdown.stopping) return;
    bool late = server->now_ns >= server->shutdown.hand_over_by_ns;
    if (!node_hand_over(server->node)) {
        server->shutdown.handed_over_ns = 0;
    } else if (server->shutdown.handed_over_ns == 0) {
        server->shutdown.handed_over_ns = server->now_ns;
    }
    /* what others have sent here before they heard of the new leaders is still answered: with where to go */
    uint64_t linger_ns = node_alone(server->node) ? 0 : LINGER_MS * 1000000ull;
    bool done = server->shutdown.handed_over_ns != 0 &&
        server->now_ns - server->shutdown.handed_over_ns >= linger_ns;
    if (done || late) stop_serving(server);
}

/* The others hear of it before the process ends, so none of them takes it for dead. Returns whether the loop ends. */
static bool end_process(struct server *server)
{
    if (server->shutdown.leaving && server->shutdown.left_ns == 0) {
        node_leave(server->node);
        server->shutdown.left_ns = server->now_ns;
    }
    if (server->shutdown.leaving &&
        server->now_ns - server->shutdown.left_ns < LINGER_MS * 1000000ull)
        return false;
    if (!peer_streams_disconnect(server)) return false;
    loop_stop(server->loop);
    return true;
}

/* The kernel or an I/O thread still uses the memory of a closed connection, so the server cannot be freed. */
[[noreturn]] static void exit_with_open_connections(void)
{
    output_exit_now(SERVER_FAIL(EXIT_FAILED,
        "some connections did not close in time, so the node stopped without a checkpoint; nothing "
        "is lost, and the next start replays the WAL"));
}

void shutdown_turn_end(struct server *server)
{
    sessions_end(server, server->now_ns >= server->shutdown.rest_by_ns);
    sessions_turn_end(server);
    bool late = server->now_ns >= server->shutdown.stop_by_ns;
    bool done = !http_busy(server) && op_has_spread(&server->op);
    if (server->sessions.count == 0 && (late || done) && http_disconnect(server) &&
        end_process(server))
        return;
    if (late) sessions_close_all(server);
    if (node_running_ns(server->node) >= server->shutdown.exit_by_ns) exit_with_open_connections();
}

static void close_listener(struct server *server, int *fd)
{
    if (*fd < 0) return;
    loop_unwatch(server->loop, *fd);
    close(*fd);
    *fd = -1;
}

void shutdown_stop_listening(struct server *server)
{
    close_listener(server, &server->listen_fd);
    close_listener(server, &server->sentinel_fd);
    if (server->unix_fd >= 0) loop_unwatch(server->loop, server->unix_fd);
    unix_socket_close(server);
}

static void begin_to_stop(struct server *server)
{
    server->shutdown.hand_over_by_ns = server->now_ns + HAND_OVER_WITHIN_MS * 1000000ull;
    shutdown_stop_listening(server);
    shutdown_hand_over(server);
}

static void note_leaving(struct server *server)
{
    log_info("leaving the cluster: other nodes have taken over this node's replicas", "clients=%zu",
        server->sessions.count);
    server->shutdown.leaving = true;
}

void shutdown_leave_if_removed(struct server *server)
{
    if (server->shutdown.hand_over_by_ns != 0) return;
    if (node_is_dropped(server->node)) {
        log_warn("the cluster has given up waiting for this node's first start, so it joins again",
            "number=%u", node_number(server->node));
        server->shutdown.joins_again = true;
        begin_to_stop(server);
        return;
    }
    if (!node_may_leave(server->node) || drain_awaits_removal(server)) return;
    note_leaving(server);
    begin_to_stop(server);
}

void shutdown_delete_data(const struct server *server)
{
    enum { DEPTH = 2 }; /* damaged-N/wal/ */
    ASSERT(server->shutdown.leaving);
    log_info("deleting the data directory, so that the next start joins as a new member", "data=%s",
        server->config.data);
    cut_off_remove_folder(AT_FDCWD, server->config.data, DEPTH);
}

static void end_at_once(int number)
{
    _exit(128 + number);
}

void shutdown_on_signal(void *ctx)
{
    struct server *server = ctx;
    struct signalfd_siginfo info;
    if (read(server->signal_fd, &info, sizeof info) != (ssize_t)sizeof info) return;
    server->busy_ns = server->now_ns;
    if (info.ssi_signo == SIGHUP) {
        struct buffer said = {0};
        log_info("reloading", "signal=SIGHUP from_pid=%u", info.ssi_pid);
        (void)server_reload(server, &said); /* it logs what came of it */
        buffer_deinit(&said);
        return;
    }
    if (info.ssi_signo != SIGTERM && info.ssi_signo != SIGINT) {
        log_warn(
            "a signal was ignored: only SIGTERM and SIGINT stop a node, and settings are read at "
            "its start",
            "signal=SIG%s from_pid=%u", sigabbrev_np((int)info.ssi_signo), info.ssi_pid);
        return;
    }
    server->shutdown.joins_again = false;
    if (server->shutdown.hand_over_by_ns != 0) return;
    log_info("stopping", "signal=SIG%s from_pid=%u clients=%zu", sigabbrev_np((int)info.ssi_signo),
        info.ssi_pid, server->sessions.count);
    if (getpid() == 1) { /* which has no default action: the system protects it */
        signal(SIGTERM, end_at_once);
        signal(SIGINT, end_at_once);
    }
    sigset_t signals = SIGNAL_SET(SIGTERM, SIGINT);
    pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
    server->shutdown.deletes_data = drain_awaits_removal(server) && node_may_leave(server->node);
    if (server->shutdown.deletes_data) note_leaving(server);
    begin_to_stop(server);
}
