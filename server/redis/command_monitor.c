#include "base/escape.h"
#include "exec/call/redact.h"
#include "exec/call/waiter.h"
#include "modules/acl/rights.h"
#include "modules/pubsub/messages.h"
#include "server/observe/activity.h"
#include "server/redis/command.h"

/* MONITOR: a line for each command that a client gives to any node, and for each that a script runs. A command is
 * shown when it is taken, so one of a transaction when it is queued. Lines of other nodes come as messages of pub/sub.
 *
 * Lines are pushes, and a monitor that does not keep up is disconnected as any listener is. */

enum { SHOWN_BYTES_MAX = 16 << 10, SHOWN_ARGUMENTS_MAX = 1024 }; /* of one command */

static void append_arguments(struct buffer *line, const struct call *call)
{
    size_t room = SHOWN_BYTES_MAX;
    uint32_t i = 0;
    for (; i < call->argc && i < SHOWN_ARGUMENTS_MAX && room > 0; i++) {
        struct bytes argument = redact_argument(call->command->name, call->argv, i, false);
        size_t size = argument.size < room ? argument.size : room;
        buffer_printf(line, " \"");
        escape_bytes(line, bytes_of(argument.at, size));
        if (size < argument.size) buffer_printf(line, "... (%zu more bytes)", argument.size - size);
        buffer_printf(line, "\"");
        room -= size;
    }
    if (i < call->argc) buffer_printf(line, " \"... (%u more arguments)\"", call->argc - i);
}

static void on_review(struct waiter *waiter, const struct acl_user *before)
{
    struct answer_failure failure;
    struct bytes name = bytes_of_text("monitor");
    struct attempt attempt = {.command = command_find(name), .argc = 1, .argv = &name};
    (void)before;
    if (!rights_demand(waiter->client, &attempt, &failure))
        session_close(session_of_client(waiter->client));
}

static const struct waiter_kind monitors = {.review = on_review};

/* `except` may be NULL. */
static void push_line(struct server *server, const struct op_client *except, struct bytes line)
{
    LIST_EACH (&server->monitors, struct session, in_monitors, monitor) {
        if (&monitor->client != except) client_push(&monitor->client, line);
    }
}

static void on_remote_line(void *ctx, struct bytes line)
{
    push_line(ctx, NULL, line);
}

void monitor_show(struct server *server, const struct call *call, const char *who)
{
    struct buffer line = {0};
    uint64_t monotonic_ns;
    int64_t us = node_wall_ns(server->node, &monotonic_ns) / 1000;
    /* a named bucket by its id, since libraries parse a number */
    unsigned database = node_database_of(server->node, call->bucket);
    buffer_printf(&line, "+%lld.%06lld [%u %s]", (long long)(us / 1000000),
        (long long)(us % 1000000), database != DATABASES_MAX ? database : call->bucket, who);
    append_arguments(&line, call);
    buffer_printf(&line, "\r\n");
    if (!line.failed) {
        push_line(server, call->client, buffer_view(&line));
        messages_tell_monitors(&server->op, buffer_view(&line));
    }
    buffer_deinit(&line);
}

static void on_given(void *ctx, const struct call *given)
{
    struct call call = *given;
    call.command = command_resolve(call.argc, call.argv, NULL);
    if (call.command == NULL || command_has(call.command, COMMAND_ADMIN)) return;
    if (call.client->known || command_has(call.command, COMMAND_NO_AUTH))
        monitor_show(ctx, &call, call.client->address);
}

void monitors_update(struct server *server)
{
    bool here = server->monitors.count > 0;
    /* a client of Redis Cluster monitors each node, and would see every line several times */
    bool of_all = here && server->config.redis_cluster != REDIS_CLUSTER_YES;
    messages_monitor(&server->op, of_all ? on_remote_line : NULL);
    bool wanted = here || messages_are_monitored(&server->op);
    if (wanted == (server->monitor_given != NULL)) return;
    server->monitor_given = wanted ? on_given : NULL;
    activity_listen(server);
}

void monitor_end(struct session *session)
{
    if (!list_is_linked(&session->in_monitors)) return;
    list_remove(&session->in_monitors);
    struct waiter *waiter = waiter_find(&session->client, &monitors);
    if (waiter != NULL) waiter_end(waiter);
    session->client.listens--;
}

static void run_monitor(struct call *call)
{
    struct session *session = call_session(call);
    if (call->in_exec) {
        reply_error(call, "MONITOR isn't allowed for DENY BLOCKING client");
        return;
    }
    if (!list_is_linked(&session->in_monitors)) {
        if (waiter_new(&monitors, sizeof(struct waiter), call->host, call->client) == NULL) {
            reply_no_memory(call);
            return;
        }
        list_append(&session->server->monitors, &session->in_monitors);
        session->client.listens++;
        monitors_update(session->server);
        client_withhold(call->client);
    }
    reply_ok(call);
}

const struct command commands_monitor[] = {
    {"monitor", 1, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_ALL_BUCKETS, SPECS(ALL_KEYS(READ)),
        run_monitor, "", "1.0.0", "O(1)", "Listen for all commands that clients send"},
    {.name = NULL},
};
