#define _GNU_SOURCE
#include "server/busy.h"

#include <malloc.h>
#include <signal.h>

#include "base/logger.h"
#include "base/progress.h"
#include "base/units.h"
#include "cluster/net/nng.h"
#include "cluster/node/keepalive.h"
#include "exec/dispatch/execute.h"
#include "modules/acl/users_news.h"
#include "server/http/http.h"
#include "server/redis/session.h"
#include "server/tls_ports.h"

enum {
    SERVE_MS = 10,
    FAST_BLOCK_MAX = 128, /* the default of glibc */
    SHUTDOWN_GRACE_MS = 500, /* a shutdown lets shorter scripts finish */
};

/* The signal stays pending, and the loop handles it after the command. */
static bool is_stopping(const struct server *server)
{
    sigset_t pending;
    return server->shutdown.hand_over_by_ns != 0 ||
        (sigpending(&pending) == 0 &&
            (sigismember(&pending, SIGTERM) == 1 || sigismember(&pending, SIGINT) == 1));
}

static void watch_command(struct server *server)
{
    const struct long_command *command = node_long_command(server->node, node_number(server->node));
    uint32_t threshold_ms = server->config.busy_threshold_ms;
    if (command->is_script && command->ms >= SHUTDOWN_GRACE_MS && is_stopping(server)) {
        node_interrupt_script(server->node);
        log_info("a script is rolled back for the shutdown", "command=%s", command->name);
    }
    if (server->long_command.refuses || threshold_ms == 0 || command->ms < threshold_ms) return;
    server->long_command.refuses = true;
    log_warn("a command has run for longer than busy-reply-threshold, so other clients get -BUSY; "
             "wait for it, or end a script with SCRIPT KILL",
        "command=%s ms=%llu", command->name, (unsigned long long)command->ms);
}

static void serve(void *ctx)
{
    struct server *server = ctx;
    uint64_t now_ns = server_clock_ns(server);
    if (now_ns - server->now_ns < SERVE_MS * MILLISECOND) return;
    server->now_ns = now_ns;
    if (!server->long_command.is_served) {
        /* with fast bins, malloc() would merge the millions of blocks that a script frees in one pause */
        (void)mallopt(M_MXFAST, 0);
        progress_start_watchdog();
    }
    server->long_command.is_served = true;
    watch_command(server);
    sessions_serve_while_busy(server);
    http_serve_while_busy(server);
    loop_run_nested(server->loop);
    if (server->io.net.ctx != NULL) net_nng_note_ready(&server->io.net);
    node_poll_while_busy(server->node);
    if (server->long_command.refuses) node_refuse_queued(server->node, op_refuse_as_busy);
    auth_poll(server);
    tls_ports_poll(server);
}

static void on_ended(void *ctx)
{
    struct server *server = ctx;
    server->now_ns = server_clock_ns(server);
    if (server->long_command.is_served) (void)mallopt(M_MXFAST, FAST_BLOCK_MAX);
    progress_stop_watchdog();
    server->long_command.is_served = server->long_command.refuses = false;
    server->long_command.turn = server->op.turn;
    users_turn_begins(&server->op);
}

static void on_progress(void *node)
{
    node_keep_alive(node);
}

void busy_run_loop(struct server *server)
{
    server->op.busy = (struct busy){.serve = serve, .ended = on_ended};
    progress_listen(on_progress, server->node);
    loop_run(server->loop);
    progress_listen(NULL, NULL);
    server->op.busy = (struct busy){0};
}
