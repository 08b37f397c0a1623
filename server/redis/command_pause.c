#include "exec/call/waiter.h"
#include "modules/lua/eval.h"
#include "server/observe/shared.h"
#include "server/redis/command.h"
#include "server/security/audit_commands.h"

/* CLIENT PAUSE and UNPAUSE. A pause concerns the commands that this node's own clients send from then on. Commands
 * that are under way finish, and other nodes still forward theirs to the ranges that this node leads. Expired
 * keys are kept meanwhile: shared_hold_expiry().
 *
 * During a pause op_host.admitted points here, so commands pay nothing at other times. A RESP client is blocked with
 * its command first in its queue, and the command is dispatched anew when the pause ends. HTTP clients get a 503. */

struct paused_client {
    struct waiter waiter;
    struct list_link link; /* in client_pause.clients */
};

static void paused_end(struct waiter *waiter)
{
    list_remove(&((struct paused_client *)waiter)->link);
}

static void paused_wake(struct waiter *waiter)
{
    struct op_client *client = waiter->client;
    waiter_end(waiter);
    client_unblock(client);
}

static const struct waiter_kind paused_kind = {
    .end = paused_end, .wake = paused_wake, .is_long = true};

bool pause_abandon(struct op_client *client)
{
    struct waiter *waiter = waiter_find(client, &paused_kind);
    if (waiter == NULL) return false;
    waiter_end(waiter);
    client->blocked = false;
    return true;
}

static void end_pause(struct server *server)
{
    server->pause.until_ns = 0;
    shared_hold_expiry(server);
    server->op.admitted = server->config.audit_log != NULL ? audit_admitted : NULL;
    server->op.needs_admission = audit_concerns;
    LIST_EACH (&server->pause.clients, struct paused_client, link, paused)
        waiter_sleep(&paused->waiter, 0, AWAITS_NOTHING);
    loop_wake(server->loop);
}

static bool may_write(
    const struct op_host *host, const struct command *command, const struct bytes *argv)
{
    if (strcmp(command->name, "pfcount") == 0)
        return true; /* it writes in Redis, and is paused there */
    return command_has(command, COMMAND_WRITE | COMMAND_PUBLISHES) &&
        !(command_has(command, COMMAND_SCRIPT) && eval_has_no_writes_flag(host, command, argv[1]));
}

static bool is_paused(const struct call *call)
{
    if (call->client->is_internal || call->client->is_sentinel) return false;
    if (call_server(call)->pause.all) return true;
    if (!command_has(call->command, COMMAND_EXEC))
        return may_write(call->host, call->command, call->argv);
    QUEUE_EACH (call->client, queued) {
        if (may_write(call->host, queued->command, queued->argv)) return true;
    }
    return false;
}

static bool needs_admission(const struct call *call)
{
    return is_paused(call) || (call_server(call)->config.audit_log != NULL && audit_concerns(call));
}

static struct plan admit(void *ctx, const struct call *call)
{
    struct server *server = ctx;
    if (server->now_ns >= server->pause.until_ns) end_pause(server);
    if (server->pause.until_ns == 0 || !is_paused(call))
        return server->config.audit_log != NULL ? audit_admitted(ctx, call) : plan_of(PLAN_PASS);
    if (call->client->door != &session_door) {
        return plan_refuse(ANSWER_AGAIN,
            "CLIENT PAUSE has paused the clients of this node; nothing was changed, try again");
    }
    struct paused_client *paused =
        waiter_new(&paused_kind, sizeof *paused, call->host, call->client);
    if (paused != NULL) { /* without memory the client tries again in each turn */
        list_append(&server->pause.clients, &paused->link);
        waiter_sleep(&paused->waiter, server->pause.until_ns, AWAITS_NOTHING);
        client_block(call->client);
    }
    return plan_wait(RETRY_PAUSE);
}

/* A second pause neither shortens the first one nor lets more commands through. */
static void run_client_pause(struct call *call)
{
    enum { NS_PER_MS = 1000000 };
    struct server *server = call_server(call);
    struct client_pause *pause = &server->pause;
    bool all = call->argc == 3 || argument_is(call->argv[3], "all");
    int64_t ms;
    if (call->argc > 4 || call->client->is_sentinel) {
        reply_wrong_subcommand(call);
    } else if (!all && !argument_is(call->argv[3], "write")) {
        reply_error(call, "CLIENT PAUSE mode must be WRITE or ALL");
    } else if (timeout_ms_argument(call, call->argv[2], &ms)) {
        if (ms > INT64_MAX / NS_PER_MS) ms = INT64_MAX / NS_PER_MS; /* 292 years */
        uint64_t until_ns = ms == 0 ? 0 : server_clock_ns(server) + (uint64_t)ms * NS_PER_MS;
        pause->all = all || (pause->all && server->now_ns < pause->until_ns);
        if (until_ns > pause->until_ns) pause->until_ns = until_ns;
        shared_hold_expiry(server);
        server->op.admitted = admit;
        server->op.needs_admission = needs_admission;
        reply_ok(call);
    }
}

static void run_client_unpause(struct call *call)
{
    end_pause(call_server(call));
    reply_ok(call);
}

const struct command commands_pause[] = {
    {"client|pause", -3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_client_pause,
        "ms [WRITE|ALL]", "3.0.0", "O(1)", "Suspend the commands of this node's clients"},
    {"client|unpause", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_client_unpause, "", "6.2.0",
        "O(N) where N is the number of paused clients", "Resume the clients that were paused"},
    {.name = NULL},
};
