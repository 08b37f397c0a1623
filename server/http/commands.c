/* A request as a client of operations: it submits commands of the command table, one at a time, and takes each reply
 * in RESP when its ticket is done. Also a reply that only read waits for its ticket, as it might tell of a write that
 * is never acknowledged, or be old. */

#include "base/check.h"
#include "cluster/node/keepalive.h"
#include "server/http/internal.h"
#include "server/security/audit_commands.h"

static void on_answered(struct op_client *client, size_t before, ticket_t ticket)
{
    struct commands *commands = &request_of_client(client)->commands;
    struct server *server = request_of_client(client)->http->server;
    if (server->audit != NULL) audit_answered(server, client, before);
    ASSERT(commands->submitted && !commands->answered);
    commands->answered = true;
    commands->ticket = ticket;
    request_count_bytes(request_of_client(client));
    if (!commands->submitting) request_retry(request_of_client(client));
}

static void on_resume(struct op_client *client)
{
    (void)client; /* the request runs again when it has its reply */
}

static void on_give_up(struct op_client *client)
{
    struct request *request = request_of_client(client);
    request->commands.reply.failed = request->commands.answered = true;
    request_retry(request);
}

static void on_keeps(struct op_client *client, uint64_t bytes)
{
    (void)bytes;
    request_count_bytes(request_of_client(client));
}

static const struct op_door door = {.answered = on_answered,
    .resume = on_resume,
    .give_up = on_give_up,
    .keeps = on_keeps,
    .greedy = client_over_budget};

struct op_client *request_client(struct request *request)
{
    struct commands *commands = &request->commands;
    struct server *server = request->http->server;
    if (commands->client.host != NULL) return &commands->client;
    commands->client = (struct op_client){.host = &server->op,
        .door = &door,
        .out = &commands->reply,
        .dialect = RESP_EXACT,
        .id = ++server->next_session_id,
        .address = connection_of(request)->address,
        .name = "",
        .bucket = request->bucket,
        .generation = node_bucket_generation(server->node)};
    client_set_user(&commands->client, request->user);
    return &commands->client;
}

bool request_submit(struct request *request, uint32_t argc, const struct bytes *argv, bool writes)
{
    struct commands *commands = &request->commands;
    struct op_client *client = request_client(request);
    ASSERT(!commands->submitted);
    buffer_reset(&commands->reply, SIZE_MAX);
    commands->writes = writes;
    commands->answered = false;
    commands->submitted = commands->submitting = true; /* the reply may come at once */
    share_add_command(&connection_of(request)->share, argc);
    commands->submitted = op_submit(client, argc, argv, arguments_size(argc, argv));
    if (commands->submitted) {
        request->http->server->counters.asked++;
        op_client_flush(client);
        request->throttled = false;
    } else if (client->retry == RETRY_LAYOUT || client->retry == RETRY_BUILD ||
        client->retry == RETRY_DISK || client->retry == RETRY_WRITE ||
        client->retry == RETRY_MEMORY || client->retry == RETRY_READ_INDEX ||
        node_is_draining(client->host->node)) {
        request->throttled = false;
        /* the dispatcher limits this wait, or a build, a disk read, a leader or the next turn ends it */
        request_defer(request);
    } else {
        request_wait_for_room(request);
    }
    commands->submitting = false;
    request_count_bytes(request);
    return commands->submitted;
}

static void on_ticket(struct ticket_waiter *waiter, enum ticket_state state)
{
    struct request *request = CONTAINER_OF(waiter, struct request, waiter);
    if (state == TICKET_UNKNOWN)
        request->outcome = outcome_error(NODE_UNKNOWN, request->commands.writes);
    if (state == TICKET_REFUSED) request->outcome = outcome_error(NODE_UNAVAILABLE, true);
    if (request->waits_for_ticket) request_retry(request);
    request->waits_for_ticket = false;
    waiter->ticket = 0;
}

void request_await(struct request *request)
{
    if (request->commands.ticket == 0) return;
    ASSERT(!request->waits_for_ticket);
    request->waiter =
        (struct ticket_waiter){.ticket = request->commands.ticket, .on_ready = on_ticket};
    request->commands.ticket = 0;
    server_wait(request->http->server, &request->waiter);
    request->waits_for_ticket = request->waiter.ticket != 0;
}

bool request_has_reply(struct request *request)
{
    struct commands *commands = &request->commands;
    if (!commands->answered) return false;
    request_await(request);
    if (request->waits_for_ticket || request->outcome.status != 0) return false;
    commands->submitted = false;
    return true;
}

void request_close_client(struct request *request)
{
    struct commands *commands = &request->commands;
    struct server *server = request->http->server;
    if (commands->client.host == NULL) return;
    /* how long a stream takes says nothing of this node */
    if (commands->answered && request->read == NULL) {
        histogram_record(&server->report.answers_ns, server_clock_ns(server) - request->began_ns);
    }
    if (server->audit != NULL) audit_abandoned(server, &commands->client);
    op_client_close(&commands->client);
    buffer_deinit(&commands->reply);
    *commands = (struct commands){0};
}
