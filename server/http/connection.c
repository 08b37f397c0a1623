/* A client's connection, on a stream of the loop.
 *
 * One request at a time: the next head is not parsed before the last byte of a response is with the kernel. So
 * responses are in order, a refusal comes behind those that precede it, and a client that does not read holds one
 * response. Bytes are parsed where the loop has received them; only those that cannot be taken yet go into `in`, and
 * reading pauses while that is full.
 *
 * Callbacks of the node never move a connection on: they wake it, and http_turn() calls connection_advance(). A
 * request that is not answered ends in on_closed(), when the kernel holds none of its bytes any more. */

#define _GNU_SOURCE
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/units.h"
#include "exec/call/busy.h"
#include "server/http/internal.h"
#include "server/observe/limit_hits.h"

enum {
    INPUT_MAX = 32 << 10, /* more than the longest line */
    CHUNK_MAX = 64 << 10,
    BUFFER_KEEP = 4096,
    HEAD_SECONDS = 10, /* from the first byte of a head to its last, and from accept to the first */
    IDLE_SECONDS = 60, /* between requests */
    STALL_SECONDS = 60, /* a client that takes no byte of its response */
    BODY_GRACE_SECONDS = 10,
    BODY_RATE = 1024, /* bytes a second, on average, after the grace */
    /* Most clients send their whole body before they read why it was refused. */
    LINGER_IDLE_SECONDS = 5,
    LINGER_SECONDS = 30,
    LINGER_BYTES = 2 * STRING_SIZE_MAX,
};

static void enter(struct connection *connection, enum phase phase)
{
    connection->phase = phase;
    connection->since_ns = connection->active_ns = connection->http->server->now_ns;
}

/* ---- output ---- */

static void send_bytes(struct connection *connection, struct bytes bytes)
{
    connection->http->server->counters.net_out += bytes.size;
    connection->unsent = bytes.size;
    connection->active_ns = connection->http->server->now_ns;
    connection->sent_ns = connection->http->server->now_ns;
    (void)loop_send(&connection->stream, bytes.at, bytes.size); /* loop_sending() tells */
}

/* Says why, and ends the connection. No handler has run for the request. */
static void refuse(struct connection *connection, unsigned status, const char *reason)
{
    ASSERT(connection->phase == PHASE_HEAD || connection->phase == PHASE_BODY);
    char with_limit[160];
    if (status == 413) {
        snprintf(with_limit, sizeof with_limit, "%s of %llu bytes; raise client-memory", reason,
            (unsigned long long)connection->parser.body_max);
        reason = with_limit;
        limit_hits_note(connection->http->server, LIMIT_CLIENT_MEMORY);
    }
    request_end(&connection->request);
    response_refusal(&connection->out, status, reason);
    connection->phase = PHASE_SEND;
    connection->streamed = connection->last = true;
}

/* Puts the next piece of a streamed body into the output; false: there is none now. A stream that fails ends without
 * its last chunk, so the client knows that it is incomplete. */
static bool pull_chunk(struct connection *connection)
{
    enum { FRONT = 8 }; /* room for the size line */
    struct request *request = &connection->request;
    struct buffer *out = &connection->out;
    bool chunked = request->head->minor > 0;
    size_t size = 0;
    char *at = buffer_reserve(out, FRONT + CHUNK_MAX + 2), line[FRONT];
    enum err err = at == NULL ? ERR_NOMEM : request->read(request, at + FRONT, CHUNK_MAX, &size);
    if (err == ERR_AGAIN || (err == OK && size == 0)) {
        if (err == OK) connection_wake(connection);
        buffer_reset(out, BUFFER_KEEP);
        return false;
    }
    if (err != OK) {
        size = 0;
        connection->streamed = true;
        connection->last |= err != ERR_NOT_FOUND;
        if (err != ERR_NOT_FOUND) return true;
    }
    size_t front = chunked ? (size_t)snprintf(line, sizeof line, "%X\r\n", (unsigned)size) : 0;
    memcpy(at + FRONT - front, line, front);
    buffer_wrote(out, FRONT + size);
    buffer_consume(out, FRONT - front);
    if (chunked) (void)!buffer_append(out, "\r\n", 2); /* reserved */
    return true;
}

/* True: all of the response is with the kernel. */
static bool send_response(struct connection *connection)
{
    struct buffer *out = &connection->out;
    for (bool pulled = false; !loop_sending(&connection->stream);) {
        if (out->failed) {
            connection_close(connection);
            return false;
        }
        if (out->size > 0) {
            send_bytes(connection, buffer_view(out));
            buffer_reset(out, SIZE_MAX); /* nothing is written there while the loop sends it */
        } else if (connection->body.size > 0) {
            send_bytes(connection, connection->body);
            connection->body.size = 0;
        } else if (connection->streamed || connection->request.read == NULL) {
            return true;
        } else if (pulled) {
            connection_wake(connection); /* others first */
            return false;
        } else {
            pulled = true;
            if (!pull_chunk(connection)) return false;
        }
    }
    return false;
}

/* Closing a socket that holds unread bytes resets the connection and may destroy the response on its way: so half of it
 * is closed, and what still comes is read and forgotten, for a while. */
static void linger(struct connection *connection)
{
    buffer_deinit(&connection->in);
    enter(connection, PHASE_LINGER);
    if (connection->ended) {
        connection_close(connection);
    } else {
        loop_end_sending(&connection->stream);
    }
}

static void end_response(struct connection *connection)
{
    struct http *http = connection->http;
    struct request *request = &connection->request;
    if (request->http != NULL && request->read == NULL) {
        uint64_t spent_ns = server_clock_ns(http->server) - request->began_ns;
        histogram_record(&http->stats->latency_ns, spent_ns);
    }
    share_note_reply(http->server, &connection->share);
    request_end(request);
    http_parser_reset(&connection->parser, http->server->pool.shares.value);
    buffer_reset(&connection->out, BUFFER_KEEP);
    connection->streamed = false;
    connection->served = true;
    enter(connection, PHASE_HEAD);
    if (connection->last || http->stopping) {
        linger(connection);
    } else if (connection->in.size > 0 || connection->ended) {
        connection_wake(connection); /* others go before the next request of a pipeline */
    }
}

/* ---- input ---- */

/* While a password is being checked, the body stays in `in`. */
static bool takes_input(const struct connection *connection)
{
    return connection->phase == PHASE_HEAD ||
        (connection->phase == PHASE_BODY && connection->request.auth != AUTH_WAIT);
}

static bool is_within_head(const struct connection *connection)
{
    return connection->in.size > 0 || connection->parser.state != HTTP_REQUEST_LINE;
}

/* Returns the bytes that cannot be taken yet. */
static struct bytes parse(struct connection *connection, struct bytes input)
{
    struct http *http = connection->http;
    struct http_parser *parser = &connection->parser;
    struct bytes data;
    while (takes_input(connection)) {
        switch (http_parse(parser, &input, &data)) {
        case HTTP_MORE:
            if (connection->ended) connection_close(connection);
            return input;
        case HTTP_HEAD:
            enter(connection, PHASE_BODY);
            request_begin(&connection->request, http, &parser->head);
            request_check_head(&connection->request);
            place_note_request(connection);
            if (parser->head.expects_continue)
                send_bytes(connection, bytes_of_text("HTTP/1.1 100 Continue\r\n\r\n"));
            break;
        case HTTP_DATA:
            request_take_body(&connection->request, data);
            break;
        case HTTP_END:
            connection->phase = PHASE_RUN;
            connection->request.runnable = true;
            break;
        case HTTP_ERROR:
            http->stats->refused++;
            http->server->counters.protocol_errors++;
            log_debug(
                "HTTP request refused", "status=%u reason=\"%s\"", parser->status, parser->reason);
            refuse(connection, parser->status, parser->reason);
            break;
        }
    }
    return input;
}

/* If requests have used the loop for long enough in this turn, this one waits for the next. */
static void run_in_turn(struct connection *connection)
{
    struct http *http = connection->http;
    if (!http_has_time(http)) {
        connection_wake(connection);
        return;
    }
    /* throttling does not delay a reply: that time would count as the command's cost */
    if (!connection->request.commands.submitted && share_rests(http->server, &connection->share)) {
        request_defer(&connection->request);
        return;
    }
    uint64_t began_ns = server_clock_ns(http->server);
    connection->request.runnable = false;
    share_begin(http->server, &connection->share);
    request_run(&connection->request);
    uint64_t spent_ns = server_clock_ns(http->server) - began_ns;
    share_end(http->server, &connection->share, spent_ns);
    http->ran_ns += spent_ns;
}

static bool request_runs_while_busy(const struct request *request)
{
    return request->route != NULL && (request->route->flags & ROUTE_WHILE_BUSY) != 0;
}

static void run_while_busy(struct connection *connection)
{
    struct request *request = &connection->request;
    if (request->outcome.status == 0 && !request_runs_while_busy(request)) {
        if (!connection->http->server->long_command.refuses) {
            connection_wake(connection);
            return;
        }
        request->outcome = outcome_of_answer(request, ANSWER_BUSY, bytes_of_text(BUSY_TEXT));
    }
    request->runnable = false;
    request_run(request);
}

bool connection_may_nest(struct loop_stream *stream)
{
    const struct connection *connection = CONTAINER_OF(stream, struct connection, stream);
    const struct request *request = &connection->request;
    if (connection->phase == PHASE_RUN)
        return request->runnable && (!request->judged || request_runs_while_busy(request));
    return connection->phase != PHASE_SEND || request->read == NULL;
}

void connection_advance(struct connection *connection)
{
    struct buffer *in = &connection->in;
    if (takes_input(connection)) {
        struct bytes held = buffer_view(in);
        buffer_consume(in, held.size - parse(connection, held).size);
        if (in->size == 0) buffer_reset(in, BUFFER_KEEP);
    }
    if (connection->ends_with_client && connection->ended) connection_close(connection);
    if (connection->phase == PHASE_RUN && connection->request.runnable)
        (connection->http->server->op.busy.is_serving ? run_while_busy : run_in_turn)(connection);
    if (connection->phase == PHASE_SEND) {
        list_remove(&connection->ready);
        if (send_response(connection)) end_response(connection);
    }
    if (buffer_view(in).size >= INPUT_MAX) {
        loop_pause(&connection->stream);
    } else {
        loop_resume(&connection->stream);
    }
    place_count_memory(connection);
}

static void on_data(struct loop_stream *stream, struct bytes bytes)
{
    struct connection *connection = CONTAINER_OF(stream, struct connection, stream);
    struct server *server = connection->http->server;
    if (connection->phase == PHASE_LINGER) {
        connection->discarded += bytes.size;
        place_note_bytes(connection, bytes.size);
        if (connection->discarded > LINGER_BYTES) connection_close(connection);
        return;
    }
    server->counters.net_in += bytes.size;
    place_note_bytes(connection, bytes.size);
    server->other_active_ns = server->now_ns; /* the log's own thread writes for these clients */
    if (connection->phase == PHASE_HEAD && !is_within_head(connection))
        connection->since_ns = server->now_ns;
    if (connection->in.size == 0) bytes = parse(connection, bytes);
    if (buffer_append(&connection->in, bytes.at, bytes.size) != OK) connection_close(connection);
    connection_advance(connection);
}

static void on_end(struct loop_stream *stream)
{
    struct connection *connection = CONTAINER_OF(stream, struct connection, stream);
    connection->ended = true;
    auth_hurry(connection->http->server, &connection->auth);
    if (connection->phase == PHASE_LINGER) connection_close(connection);
    connection_advance(connection);
}

static void on_sent(struct loop_stream *stream)
{
    connection_advance(CONTAINER_OF(stream, struct connection, stream));
}

/* ---- life ---- */

static void on_closed(struct loop_stream *stream)
{
    struct connection *connection = CONTAINER_OF(stream, struct connection, stream);
    connection_close(connection);
    auth_cancel(&connection->auth);
    request_end(&connection->request);
    list_remove(&connection->link);
    list_remove(&connection->ready);
    http_parser_deinit(&connection->parser);
    buffer_deinit(&connection->in);
    buffer_deinit(&connection->out);
    place_count_memory(connection);
    free(connection);
}

void connection_on_verdict(struct connection *connection, enum auth_result result)
{
    /* any other fault of the request is told only to those who have the password */
    if (result != AUTH_OK) connection->request.outcome = (struct outcome){0};
    request_take_auth(&connection->request, result);
    place_note_request(connection);
    connection->since_ns = connection->http->server->now_ns;
    connection_wake(connection);
}

void http_take(void *ctx, int fd, struct loop_tls *tls)
{
    http_take_over(ctx, fd, tls, (struct bytes){0});
}

void http_take_over(struct server *server, int fd, struct loop_tls *tls, struct bytes received)
{
    static const struct loop_stream_ops ops = {.on_data = on_data,
        .on_end = on_end,
        .on_sent = on_sent,
        .on_closed = on_closed,
        .paced = true,
        .may_nest = connection_may_nest};
    struct http *http = server->http;
    struct sockaddr_storage peer = {0};
    socklen_t size = sizeof peer;
    int one = 1;
    http->stats->accepted++;
    if (getpeername(fd, (struct sockaddr *)&peer, &size) != 0) {
        loop_turn_away(fd, tls, "");
        return;
    }
    uint32_t source = server_source(&peer);
    enum http_place place = place_find(http, source);
    struct connection *connection = place != HTTP_PLACE_NONE ? calloc(1, sizeof *connection) : NULL;
    if (connection == NULL) {
        static const char busy[] = "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n"
                                   "Connection: close\r\n\r\n";
        http->stats->rejected++;
        loop_turn_away(fd, tls, busy);
        return;
    }
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    size = sizeof connection->local;
    (void)getsockname(fd, (struct sockaddr *)&connection->local, &size); /* else AF_UNSPEC */
    connection->http = http;
    connection->spare = connection->last = place == HTTP_PLACE_SPARE;
    connection->auth.source = source;
    connection->auth.address = connection->address;
    server_describe_address(&peer, connection->address, sizeof connection->address);
    http_parser_reset(&connection->parser, http->server->pool.shares.value);
    enter(connection, PHASE_HEAD);
    list_append(&http->connections, &connection->link);
    http->stats->connections++;
    loop_start_tls(http->server->loop, &connection->stream, &ops, fd, tls);
    if (received.size > 0) {
        if (buffer_append(&connection->in, received.at, received.size) != OK)
            connection_close(connection);
        connection_wake(connection);
    }
    place_count_memory(connection);
}

/* Without a reason nothing is said. */
static void time_out(struct connection *connection, const char *reason)
{
    connection->http->stats->timed_out++;
    if (reason == NULL) {
        connection_close(connection);
    } else {
        refuse(connection, 408, reason);
    }
    connection_wake(connection);
}

/* A stranger's body that nobody will look at is not waited for to its end. */
static void refuse_without_body(struct connection *connection)
{
    connection->http->stats->timed_out++;
    connection->last = true;
    connection->phase = PHASE_RUN;
    request_retry(&connection->request);
}

/* A stream that is paused does not tell of its end. */
static bool has_left_unheard(const struct connection *connection)
{
    struct pollfd socket = {
        .fd = connection->stream.fd, .events = connection->ends_with_client ? POLLRDHUP : 0};
    return buffer_view(&connection->in).size >= INPUT_MAX && poll(&socket, 1, 0) > 0;
}

void connection_check_time(struct connection *connection)
{
    const struct http_parser *parser = &connection->parser;
    uint64_t now_ns = connection->http->server->now_ns, age_ns = now_ns - connection->since_ns;
    if (connection->phase != PHASE_CLOSED && has_left_unheard(connection))
        connection_close(connection);
    if (connection->phase == PHASE_CLOSED) return;
    if (loop_sending(&connection->stream)) {
        if (connection->stream.send_left != connection->unsent) connection->sent_ns = now_ns;
        if (connection->stream.send_left < connection->unsent)
            place_note_bytes(connection, connection->unsent - connection->stream.send_left);
        connection->unsent = connection->stream.send_left;
        if (now_ns - connection->sent_ns > STALL_SECONDS * SECOND) time_out(connection, NULL);
    } else if (connection->phase == PHASE_LINGER) {
        if (now_ns - connection->active_ns > LINGER_IDLE_SECONDS * SECOND ||
            age_ns > LINGER_SECONDS * SECOND)
            connection_close(connection);
    } else if (!takes_input(connection) || age_ns <= HEAD_SECONDS * SECOND) {
        return;
    } else if (connection->phase == PHASE_BODY && connection->request.outcome.status != 0 &&
        !connection->known) {
        refuse_without_body(connection);
    } else if (connection->phase == PHASE_BODY) {
        if ((parser->body - parser->left) / BODY_RATE + BODY_GRACE_SECONDS < age_ns / SECOND)
            time_out(connection, "the body came too slowly");
    } else if (is_within_head(connection)) {
        time_out(connection, "the request head took longer than 10 seconds");
    } else if (!connection->served) {
        time_out(connection, NULL);
    } else if (age_ns > IDLE_SECONDS * SECOND) {
        connection_close(connection);
    }
}
