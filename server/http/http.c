/* The HTTP door: one HTTP/1.1 server on the loop's streams (docs/decisions/0006-http-server.md).
 *
 *     connection.c   bytes in and out, time-outs              parse.c      framing and fields, pure
 *     head.c         routes, Host, Origin, password           request.c    runs a handler, and what it waits for
 *     commands.c     a request as a client of operations      response.c   status line and fields
 *     places.c       who is let in, and who makes room
 *
 * The other files are handlers. This one has the door's share of a turn. */

#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "server/http/internal.h"

enum { SWEEP_MS = 250 };

/* A write that waits for room runs again when there is some, or when it has waited too long. */
static void retry_deferred(struct http *http, bool room)
{
    LIST_EACH (&http->deferred, struct request, link, request) {
        if (request->throttled && !room && !request_is_older(request, ADMISSION_MS)) continue;
        list_remove(&request->link);
        request_retry(request);
    }
}

void http_turn(struct server *server)
{
    struct http *http = server->http;
    if (http == NULL) return;
    http->ran_ns = 0;
    logins_turn(http);
    if (http->deferred.count > 0) retry_deferred(http, node_admit(server->node, 0) != ERR_AGAIN);
    live_turn(http);
    struct request *backup = http->backup;
    if (backup != NULL && backup->read != NULL && request_backup_has_news(backup))
        connection_wake(connection_of(backup));
    if (server->now_ns - http->swept_ns > SWEEP_MS * MILLISECOND) {
        http->swept_ns = server->now_ns;
        LIST_EACH (&http->connections, struct connection, link, connection) {
            connection_check_time(connection);
            request_keep_events_alive(&connection->request);
        }
    }
    /* each once, in the order of their waking; the rest in the next turn, after other work of the loop */
    for (size_t count = http->ready.count;
        count > 0 && http->ready.count > 0 && http_has_time(http); count--) {
        struct connection *connection = LIST_HEAD_OF(&http->ready, struct connection, ready);
        list_remove(&connection->ready);
        connection_advance(connection);
    }
}

void http_serve_while_busy(struct server *server)
{
    struct http *http = server->http;
    if (http == NULL) return;
    retry_deferred(http, false); /* no write is admitted during a long command */
    for (size_t count = http->ready.count; count > 0 && http->ready.count > 0; count--) {
        struct connection *connection = LIST_HEAD_OF(&http->ready, struct connection, ready);
        list_remove(&connection->ready);
        (connection_may_nest(&connection->stream) ? connection_advance : connection_wake)(
            connection);
    }
}

bool http_is_idle(const struct server *server)
{
    const struct http *http = server->http;
    return http == NULL || (http->deferred.count == 0 && http->live == NULL);
}

bool http_has_work(const struct server *server)
{
    return server->http != NULL && server->http->ready.count > 0;
}

enum err http_open(struct server *server, int listen_fd)
{
    struct http *http = calloc(1, sizeof *http);
    if (http == NULL) return ERR_NOMEM;
    enum err err = listen_fd < 0 ? OK : loop_listen(server->loop, listen_fd, http_take, server);
    if (err != OK) {
        free(http);
        return err;
    }
    http->server = server;
    http->stats = &server->http_stats;
    server->http = http;
    return OK;
}

void http_stop(struct server *server)
{
    struct http *http = server->http;
    if (http == NULL) return;
    http->stopping = true;
    LIST_EACH (&http->connections, struct connection, link, connection) {
        if (!connection_is_busy(connection)) connection_close(connection);
        if (connection->phase == PHASE_RUN) request_stop_waiting(&connection->request);
        connection_wake(connection); /* a follower of the status comes to its end */
    }
    loop_unwatch(server->loop, server->http_fd);
    /* else clients would still be connected, and wait for nobody */
    if (server->http_fd >= 0) close(server->http_fd);
    server->http_fd = -1;
}

bool http_busy(const struct server *server)
{
    if (server->http == NULL) return false;
    LIST_EACH (&server->http->connections, struct connection, link, connection) {
        if (connection_is_busy(connection)) return true;
    }
    return false;
}

bool http_disconnect(struct server *server)
{
    if (server->http == NULL) return true;
    LIST_EACH (&server->http->connections, struct connection, link, connection) {
        connection_close(connection);
    }
    return server->http->connections.count == 0;
}

void http_close(struct server *server)
{
    struct http *http = server->http;
    if (http == NULL) return;
    ASSERT(http->connections.count == 0 && http->backup == NULL && http->stranger_bytes == 0);
    if (!http->stopping) loop_unwatch(server->loop, server->http_fd);
    live_close(http);
    server->http = NULL;
    free(http);
}
