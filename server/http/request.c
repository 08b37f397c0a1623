/* The life of a request: its body, its runs, what it waits for, and its end.
 *
 * A handler runs when the request is whole. If it returns with an outcome, that is told, once the ticket it waits for
 * is done. Else it has begun something whose callback answers (request_answer()) or lets the handler run again
 * (request_retry()), or it has put itself off until the next turn (request_defer()). */

#include <stdlib.h>

#include "base/check.h"
#include "modules/changefeed/changefeed.h"
#include "server/core/converter.h"
#include "server/http/internal.h"
#include "server/observe/probe.h"

void request_begin(struct request *request, struct http *http, const struct http_head *head)
{
    memset(request, 0, offsetof(struct request, key));
    request->http = http;
    request->head = head;
    request->method = head->method;
    request->began_ns = http->server->now_ns;
    request->probes =
        head->method == METHOD_OTHER && bytes_equal(head->target.path, bytes_of_text(PROBE_PATH));
    if (!request->probes) http->server->counters.http_requests++;
}

enum err request_query(struct request *request, struct parameter *parameters, size_t count)
{
    struct bytes rest = request->head->target.query;
    struct bytes name;
    struct bytes value;
    while (http_query_next(&rest, &name, &value)) {
        size_t i = 0;
        while (i < count && !bytes_equal(name, bytes_of_text(parameters[i].name)))
            i++;
        if (i == count || parameters[i].found) return ERR_INVALID;
        parameters[i].found = true;
        bool key = parameters[i].key_at != NULL;
        TRY(http_percent_decode(value, true, key ? parameters[i].key_at : parameters[i].at,
            key ? PARAMETER_KEY_MAX : PARAMETER_MAX, &parameters[i].size));
    }
    return OK;
}

bool request_has_no_query(struct request *request, const char *refusal)
{
    return request->head->target.query.size == 0 ||
        request_fail(request, 400, "bad_query", refusal);
}

void request_count_bytes(struct request *request)
{
    const struct commands *commands = &request->commands;
    size_t bytes = request->body.capacity + request->value.capacity + txn_bytes(request->txn) +
        fill_bytes(request->operation.fill) + commands->reply.capacity +
        request->events.out.capacity;
    if (request->feed != NULL) bytes += changefeed_bytes(request->feed);
    if (commands->client.host != NULL) bytes += op_client_bytes(&commands->client);
    request->http->server->pool.client_bytes += bytes;
    request->http->server->pool.client_bytes -= request->counted;
    request->counted = bytes;
}

bool request_has_room(struct request *request, size_t all, size_t more)
{
    struct server *server = request->http->server;
    uint64_t room = pool_room(&server->pool);
    if (all <= CLIENT_LITTLE || (room > CLIENT_LITTLE && more <= room)) return true;
    server->op.throttled++;
    request->outcome = outcome_no_client_memory(1);
    return false;
}

void request_take_body(struct request *request, struct bytes data)
{
    if (request->outcome.status != 0 || !request->uses_body) return;
    /* the buffer's whole capacity is counted already */
    bool fits = data.size <= request->body.capacity - request->body.size;
    if ((fits || request_has_room(request, request->body.size + data.size, data.size)) &&
        buffer_append(&request->body, data.at, data.size) != OK)
        request->outcome = outcome_err(ERR_NOMEM);
    if (request->outcome.status != 0) buffer_deinit(&request->body);
    request_count_bytes(request);
}

/* A transaction's memory is free before its answer asks for room. */
static void end_commands(struct request *request)
{
    request_close_client(request);
    txn_free(request->txn);
    request->txn = NULL;
}

void request_run(struct request *request)
{
    if (request->outcome.status == 0 && !request->judged) {
        request->judged = request_has_rights(request);
        if (request->judged && (request->route->flags & ROUTE_STREAMS) != 0)
            request_keep_checking(request, request->route->needs.read);
    }
    if (request->outcome.status == 0) request->route->run(request);
    if (request->outcome.status == 0 || request->waits_for_ticket) return;
    if (connection_of(request)->phase != PHASE_RUN) return; /* it has answered itself */
    if (request->pipeline.has_written && request->outcome.status != 200)
        request->outcome = outcome_error(NODE_UNKNOWN, true);
    end_commands(request);
    request_count_bytes(request);
    request_answer(request);
}

void request_retry(struct request *request)
{
    request->runnable = true;
    connection_wake(connection_of(request));
}

void request_defer(struct request *request)
{
    if (!list_is_linked(&request->link)) list_append(&request->http->deferred, &request->link);
}

void request_wait_for_room(struct request *request)
{
    if (request->throttled && request_is_older(request, ADMISSION_MS)) {
        request_fail(request, 503, "overloaded",
            "the store cannot take writes this fast; nothing was written");
        request->outcome.retry_s = 1;
        return;
    }
    if (!request->throttled) request->began_ns = request->http->server->now_ns;
    request->throttled = true;
    request->http->server->op.throttled++;
    request_defer(request);
}

void request_end_operation(struct request *request)
{
    struct operation *operation = &request->operation;
    page_free(operation->page);
    fill_free(operation->fill);
    if (operation->cut != NULL) node_backup_close(operation->cut);
    log_fetch_free(operation->log);
    users_change_free(operation->users);
    own_request_free(operation->own);
    own_view_free(operation->view);
    *operation = (struct operation){0};
    request_count_bytes(request);
}

void request_finish(struct request *request)
{
    request_end_operation(request);
    request_answer(request);
}

void request_end(struct request *request)
{
    struct http *http = request->http;
    if (http == NULL) return;
    if (http->server->audit != NULL) request_audit(request, 0);
    list_remove(&request->waiter.link);
    if (request->remote_active) node_request_cancel(http->server->node, &request->remote);
    request_end_operation(request);
    end_commands(request);
    if (request->older != NULL) thread_stop(&request->older->thread);
    free(request->older);
    request->older = NULL;
    if (request->backup != NULL) {
        ASSERT(http->backup == request);
        http->backup = NULL;
        http->stats->backup_running = false;
        node_backup_close(request->backup);
    }
    buffer_deinit(&request->events.out);
    request->events = (struct events){0};
    changefeed_close(request->feed);
    request->feed = NULL;
    list_remove(&request->link);
    buffer_deinit(&request->body);
    buffer_deinit(&request->value);
    request_count_bytes(request);
    user_release(request->user);
    request->user = NULL;
    request->http = NULL;
}
