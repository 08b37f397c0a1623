/* Responses: the status line and the fields go into the connection's output, and a small body behind them. A large
 * body is sent from where it is. */

#define _GNU_SOURCE /* gmtime_r */
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "cluster/node/keepalive.h"
#include "server/http/internal.h"
#include "server/observe/probe.h"

enum { COPIED_MAX = 16 << 10 }; /* a body up to this size leaves with its head */
#define JSON "application/json"
#define NO_STORE "Cache-Control: no-store\r\n"

static const struct status {
    unsigned status;
    const char *phrase;
    const char *code; /* in a refusal by the connection */
} statuses[] = {
    {200, "OK", NULL},
    {201, "Created", NULL},
    {204, "No Content", NULL},
    {304, "Not Modified", NULL},
    {400, "Bad Request", "bad_request"},
    {401, "Unauthorized", NULL},
    {403, "Forbidden", NULL},
    {404, "Not Found", NULL},
    {405, "Method Not Allowed", NULL},
    {408, "Request Timeout", "timeout"},
    {409, "Conflict", NULL},
    {412, "Precondition Failed", NULL},
    {413, "Content Too Large", "too_large"},
    {414, "URI Too Long", "target_too_long"},
    {415, "Unsupported Media Type", NULL},
    {421, "Misdirected Request", NULL},
    {429, "Too Many Requests", NULL},
    {431, "Request Header Fields Too Large", "headers_too_large"},
    {500, "Internal Server Error", NULL},
    {503, "Service Unavailable", "busy"},
    {504, "Gateway Timeout", NULL},
    {505, "HTTP Version Not Supported", "version_not_supported"},
    {507, "Insufficient Storage", NULL},
    {0, "Error", NULL},
};

static const struct status *status_of(unsigned status)
{
    const struct status *row = statuses;
    while (row->status != 0 && row->status != status)
        row++;
    return row;
}

/* The connection looks at out->failed before it sends. */
static void put_number(struct buffer *out, const char *before, uint64_t number, const char *behind)
{
    char digits[21] = "";
    buffer_puts(out, before);
    buffer_puts(out, decimal_before(digits + 20, number));
    buffer_puts(out, behind);
}

/* Nothing if `value` is NULL. */
static void put_field(struct buffer *out, const char *name, const char *value)
{
    if (value == NULL) return;
    buffer_puts(out, name);
    buffer_puts(out, value);
    buffer_puts(out, "\r\n");
}

/* The clock is read once a turn, and the text is made once a second. */
static const char *date_of(struct http *http)
{
    const struct server *server = http->server;
    if (http->dated_ns == server->now_ns) return http->date;
    http->dated_ns = server->now_ns;
    time_t second = (time_t)(server->io.clock.wall_ms(server->io.clock.ctx) / 1000);
    struct tm day;
    if (second == http->date_s || gmtime_r(&second, &day) == NULL) return http->date;
    http->date_s = second;
    (void)strftime(http->date, sizeof http->date, "%a, %d %b %Y %H:%M:%S GMT", &day);
    return http->date;
}

void connection_wake(struct connection *connection)
{
    if (!list_is_linked(&connection->ready))
        list_append(&connection->http->ready, &connection->ready);
}

void connection_close(struct connection *connection)
{
    if (connection->phase == PHASE_CLOSED) return;
    seat_leave(&connection->seat);
    connection->phase = PHASE_CLOSED;
    connection->http->stats->connections--;
    loop_close_stream(&connection->stream);
}

/* The response is in `out` and `body`. */
static void connection_respond(struct connection *connection)
{
    if (connection->phase == PHASE_CLOSED) return;
    ASSERT(connection->phase == PHASE_RUN);
    connection->phase = PHASE_SEND;
    connection->ends_with_client = false;
    connection_wake(connection);
}

/* Commands count themselves. */
static void count_in_bucket(const struct request *request, unsigned status)
{
    bool counted = request->route != NULL && (request->route->flags & ROUTE_COUNTED) != 0;
    if (!counted || request->counts_itself || (request->has_bucket && !request->bucket_known))
        return;
    struct server *server = request->http->server;
    buckets_ran(server, request->bucket, request_changes_state(request));
    if (status >= 400) buckets_failed(server, request->bucket);
}

/* Writes the status line and the first fields; the caller appends its own to the result. */
static struct buffer *begin_head(struct request *request, unsigned status, uint64_t version)
{
    struct http *http = request->http;
    struct connection *connection = connection_of(request);
    struct buffer *out = &connection->out;
    bool old = request->head->minor == 0;
    count_in_bucket(request, status);
    if (http->server->audit != NULL) request_audit(request, status);
    if (!request->probes) http->stats->answers[status / 100 < 6 ? status / 100 : 0]++;
    /* HTTP/1.0 has no chunks; and the next request to a node that is about to stop goes to another one */
    connection->last |= request->head->close || (old && request->read != NULL) ||
        http->server->shutdown.hand_over_by_ns != 0;
    put_number(out, "HTTP/1.1 ", status, " ");
    buffer_puts(out, status_of(status)->phrase);
    put_field(out, "\r\nDate: ", date_of(http));
    put_field(out, "Connection: ", connection->last ? "close" : old ? "Keep-Alive" : NULL);
    if (request->probes ? node_is_delayed(http->server->node) : request->outcome.is_of_long_command)
        put_field(out, PROBE_BUSY ": ", "yes");
    if (version != 0) put_number(out, "ETag: \"", version, "\"\r\n");
    return out;
}

/* The length of a 304 is that of the 200 in whose place it stands, or left out (RFC 9110, 8.6). */
static void end_head(struct request *request, unsigned status, const char *type, struct bytes body)
{
    struct connection *connection = connection_of(request);
    struct buffer *out = &connection->out;
    put_field(out, "Content-Type: ", status == 304 ? NULL : type);
    buffer_puts(out, "X-Content-Type-Options: nosniff\r\n");
    bool unknown = status == 304 && request->outcome.value_type != TYPE_STRING;
    if (request->read == NULL && status != 204 && !unknown)
        put_number(out, "Content-Length: ", body.size, "\r\n");
    if (request->read != NULL && request->head->minor > 0)
        buffer_puts(out, "Transfer-Encoding: chunked\r\n");
    buffer_puts(out, "\r\n");
    if (request->method == METHOD_HEAD || status == 204 || status == 304) body.size = 0;
    if (body.size > COPIED_MAX) {
        connection->body = body;
    } else {
        (void)!buffer_append(out, body.at, body.size); /* out->failed */
    }
    connection_respond(connection);
}

/* A 304 has the fields of the 200 (RFC 9110, 15.4.5): a cache takes them for the answer that it keeps. */
void request_answer_cached(
    struct request *request, const char *fields, const char *type, struct bytes body)
{
    struct buffer *out = begin_head(request, request->outcome.status, request->outcome.version);
    buffer_puts(out, "Cache-Control: no-cache\r\n");
    buffer_puts(out, fields);
    end_head(request, request->outcome.status, type, body);
}

static void answer_plain(struct request *request)
{
    const struct outcome *outcome = &request->outcome;
    struct buffer *body = &request->value;
    const char *type = outcome->type != NULL ? outcome->type : JSON;
    if (!outcome->page) buffer_deinit(body);
    if (outcome->code != NULL)
        json_error_document(body, outcome->code, bytes_of_text(outcome->message));
    struct buffer *out = begin_head(request, outcome->status, outcome->version);
    out->failed |= body->failed;
    ASSERT_IF(outcome->status == 405, request->route != NULL);
    if (outcome->status == 405) put_field(out, "Allow: ", request->route->allow);
    put_field(out, "WWW-Authenticate: ", outcome->challenge);
    if (outcome->status == 415) put_field(out, "Accept-Encoding: ", "identity");
    if (outcome->retry_s != 0) put_number(out, "Retry-After: ", outcome->retry_s, "\r\n");
    buffer_puts(out, NO_STORE);
    end_head(request, outcome->status, body->size > 0 ? type : NULL, buffer_view(body));
}

static void answer_value(struct request *request, struct bytes value)
{
    uint8_t type = request->outcome.value_type;
    char fields[32] = "Duramen-Type: string\r\n";
    if (type != TYPE_STRING)
        (void)snprintf(fields, sizeof fields, "Duramen-Type: %s\r\n", type_name(type));
    request_answer_cached(
        request, fields, type == TYPE_STRING ? "application/octet-stream" : JSON, value);
}

void request_answer(struct request *request)
{
    const struct outcome *outcome = &request->outcome;
    struct bytes value = buffer_view(&request->value);
    ASSERT(outcome->status != 0);
    if (outcome->page && !outcome->whatever_it_takes)
        (void)request_has_room(request, request->value.capacity, 0); /* the outcome says so */
    if (outcome->status == 304) value.size = outcome->size;
    if (outcome->value || outcome->status == 304) {
        answer_value(request, value);
    } else {
        answer_plain(request);
    }
    request_count_bytes(request);
}

void request_stream(
    struct request *request, const char *fields, const char *type, stream_read_fn *read)
{
    request->read = read;
    buffer_puts(begin_head(request, 200, 0), fields);
    end_head(request, 200, type, (struct bytes){0});
}

void response_refusal(struct buffer *out, unsigned status, const char *reason)
{
    const struct status *row = status_of(status);
    struct buffer body = {0};
    ASSERT(row->code != NULL);
    json_error_document(&body, row->code, bytes_of_text(reason));
    buffer_printf(out,
        "HTTP/1.1 %u %s\r\nContent-Type: " JSON "\r\nX-Content-Type-Options: nosniff\r\n"
        "Content-Length: %zu\r\nConnection: close\r\n\r\n",
        status, row->phrase, body.size);
    out->failed |= body.failed || buffer_append(out, body.at, body.size) != OK;
    buffer_deinit(&body);
}
