/* HTTP: libmicrohttpd behind the gate, inside the loop.
 *
 * Nothing here has a thread: the library runs in external-epoll mode, and its epoll descriptor and the
 * gate's are watched by the loop. turn() alternates between moving bytes and letting the library run until
 * neither has anything to do. The library never listens and never sees a client: it gets the other
 * ends of the gate's socket pairs (server/http/gate.c says why).
 *
 * A request becomes a `struct request` when its line is read and ends in completed(). The library calls
 * handle() for its head, for each piece of its body and, last, when it is whole; every answer is given
 * at that last call, so that a connection is in step whatever was refused. In between a request may be
 * suspended: its password is being verified, its write waits for room, its answer waits for a ticket, other nodes
 * are asked, a backup's next bytes are not there yet. Whoever ends the wait resumes
 * it, and handle() goes on where `step` says. The call for the head never suspends: the library would repeat it, and
 * it looks like the last call of a request without a body.
 *
 * Requests to a key are evaluated by cluster/op/entry.c, here or where the key's range is led. Also an answer that
 * only read (412, 404) waits for its ticket, as it might tell of a write that is never acknowledged, or be old. */

#include "server/http/internal.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/logger.h"

enum { LIBRARY_MEMORY = 64 << 10, TURN_MS = 2 };

uint64_t http_now_ns(const struct http *http)
{
    return http->server->io.clock.monotonic_ns(http->server->io.clock.ctx);
}

void request_suspend(struct request *request)
{
    ASSERT(!request->suspended);
    request->suspended = true;
    MHD_suspend_connection(request->link->connection);
}

void request_resume(struct request *request)
{
    if (!request->suspended) return;
    request->suspended = false;
    request->http->library = true;
    MHD_resume_connection(request->link->connection);
}

void request_enter_admission(struct request *request)
{
    request->next_admission = request->http->admission;
    request->http->admission = request;
    request->in_admission = true;
    request_suspend(request);
}

void request_leave_admission(struct request *request)
{
    if (!request->in_admission) return;
    struct request **at = &request->http->admission;
    while (*at != request)
        at = &(*at)->next_admission;
    *at = request->next_admission;
    request->in_admission = false;
}

void request_count_bytes(struct request *request)
{
    size_t bytes = request->body.capacity + request->value.capacity + txn_bytes(request->txn) +
        fill_bytes(request->fill);
    request->http->server->client_bytes += bytes;
    request->http->server->client_bytes -= request->counted;
    request->counted = bytes;
}

/* ---- answers ---- */

struct outcome outcome_of(unsigned status, const char *code, const char *message)
{
    return (struct outcome){.status = status, .code = code, .message = message};
}

void response_header(struct MHD_Response *response, const char *name, const char *value)
{
    if (MHD_add_response_header(response, name, value) != MHD_YES)
        log_warn("header not set", "name=%s", name);
}

/* Commands of a transaction count themselves. That there is no such key, or another version, is no error. */
static void count_in_bucket(const struct request *request, unsigned status)
{
    bool keys = request->route == ROUTE_KEY || request->route == ROUTE_KEYS;
    if (!keys || (request->has_bucket && !request->bucket_known)) return;
    struct server *server = request->http->server;
    buckets_ran(server, request->bucket, request_changes_state(request));
    if (status >= 400 && status != 404 && status != 412) buckets_failed(server, request->bucket);
}

enum MHD_Result request_queue(
    struct request *request, unsigned status, const char *type, struct MHD_Response *response)
{
    struct http *http = request->http;
    if (response == NULL) return MHD_NO;
    count_in_bucket(request, status);
    if (type != NULL) response_header(response, "Content-Type", type);
    response_header(response, "X-Content-Type-Options", "nosniff");
    /* this node is about to stop: the client's next request goes to another one */
    if (http->server->hand_over_by_ns != 0) response_header(response, "Connection", "close");
    enum MHD_Result result = MHD_queue_response(request->link->connection, status, response);
    MHD_destroy_response(response);
    request->answered = true;
    http->stats.answers[status / 100 < 6 ? status / 100 : 0]++;
    return result;
}

struct MHD_Response *response_of(struct bytes body)
{
    /* the library's parameter is not const, but it only reads what it is told to copy */
    union {
        const uint8_t *from;
        void *to;
    } at = {.from = body.at};
    return MHD_create_response_from_buffer(body.size, at.to, MHD_RESPMEM_MUST_COPY);
}

bool request_has_room(struct request *request, size_t all, size_t more)
{
    struct server *server = request->http->server;
    uint64_t room = clients_room(server);
    if (all <= CLIENT_LITTLE || (room > CLIENT_LITTLE && more <= room)) return true;
    server->op.throttled++;
    request->outcome =
        outcome_of(503, "busy", "the memory for clients is used up; try again later");
    request->outcome.retry_s = 1;
    return false;
}

void request_take_value(struct request *request, struct bytes value)
{
    if (!request_has_room(request, value.size, value.size)) return;
    if (buffer_append(&request->value, value.at, value.size) != OK)
        request->outcome = outcome_of(503, "no_memory", "the server is out of memory");
    request_count_bytes(request);
}

/* request->value itself: it stays, and is counted, until the client has taken it. */
static struct MHD_Response *response_of_value(struct request *request)
{
    ASSERT(request->value.head == 0);
    return MHD_create_response_from_buffer(
        request->value.size, request->value.at, MHD_RESPMEM_PERSISTENT);
}

enum MHD_Result request_answer_buffer(
    struct request *request, unsigned status, const char *type, struct buffer *body)
{
    if (body != &request->value) {
        buffer_deinit(&request->value);
        request->value = *body;
        *body = (struct buffer){0};
    }
    if (!request->outcome.whatever_it_takes &&
        !request_has_room(request, request->value.capacity, 0)) {
        buffer_deinit(&request->value);
        request_count_bytes(request);
        return request_answer(request);
    }
    request_count_bytes(request);
    struct MHD_Response *response = response_of_value(request);
    if (response != NULL) response_header(response, "Cache-Control", "no-store");
    return request_queue(request, status, type, response);
}

static void tell_version(struct MHD_Response *response, uint64_t version)
{
    char tag[32];
    if (version == 0) return;
    snprintf(tag, sizeof tag, "\"%llu\"", (unsigned long long)version);
    response_header(response, "ETag", tag);
}

/* Of a 200, and of the 304 in its place (RFC 9110, 15.4.5): a cache takes them for the answer that it keeps. */
static void tell_caches(struct MHD_Response *response, uint64_t version)
{
    tell_version(response, version);
    response_header(response, "Cache-Control", "no-cache");
}

static ssize_t read_nothing(void *ctx, uint64_t position, char *target, size_t capacity)
{
    (void)ctx, (void)position, (void)target, (void)capacity;
    return MHD_CONTENT_READER_END_WITH_ERROR;
}

/* The library tells the length of a 304 as of any answer, and sends no body: it must be that of the 200 (RFC 9110,
 * 8.6). */
static struct MHD_Response *response_of_length(uint64_t size)
{
    return MHD_create_response_from_callback(size, 1, read_nothing, NULL, NULL);
}

static enum MHD_Result answer_value(struct request *request)
{
    bool kept = request->outcome.status == 304;
    struct MHD_Response *response =
        kept ? response_of_length(request->outcome.size) : response_of_value(request);
    if (response == NULL) return MHD_NO;
    tell_caches(response, request->outcome.version);
    return request_queue(
        request, kept ? 304 : 200, kept ? NULL : "application/octet-stream", response);
}

enum MHD_Result request_answer(struct request *request)
{
    const struct outcome *outcome = &request->outcome;
    struct buffer body = {0};
    char text[32];
    enum err err = OK;
    if (outcome->value || outcome->status == 304) return answer_value(request);
    if (outcome->page)
        return request_answer_buffer(request, 200, "application/json", &request->value);
    if (outcome->code != NULL) {
        err = buffer_printf(&body, "{\"error\":{\"code\":\"%s\",\"message\":", outcome->code);
        if (err == OK) err = http_json_string(&body, bytes_of_text(outcome->message));
        if (err == OK) err = buffer_append(&body, "}}\n", 3);
    }
    struct MHD_Response *response = err == OK ? response_of(buffer_view(&body)) : NULL;
    buffer_deinit(&body);
    if (response == NULL) return MHD_NO;
    tell_version(response, outcome->version);
    if (outcome->allow != NULL) response_header(response, "Allow", outcome->allow);
    if (outcome->challenge != NULL)
        response_header(response, "WWW-Authenticate", outcome->challenge);
    if (outcome->encodings != NULL)
        response_header(response, "Accept-Encoding", outcome->encodings);
    if (outcome->retry_s != 0) {
        snprintf(text, sizeof text, "%u", outcome->retry_s);
        response_header(response, "Retry-After", text);
    }
    response_header(response, "Cache-Control", "no-store");
    return request_queue(
        request, outcome->status, outcome->code != NULL ? "application/json" : NULL, response);
}

enum MHD_Result request_answer_error(
    struct request *request, unsigned status, const char *code, const char *message)
{
    request->outcome = outcome_of(status, code, message);
    return request_answer(request);
}

struct outcome outcome_err(enum err err)
{
    switch (err) {
    case ERR_CORRUPT:
        return outcome_of(500, "corrupt", "the stored bytes fail their checksum");
    case ERR_NOMEM:
        return outcome_of(503, "no_memory", "the server is out of memory");
    default:
        return outcome_of(500, "internal", err_text(err));
    }
}

enum MHD_Result request_answer_err(struct request *request, enum err err)
{
    request->outcome = outcome_err(err);
    return request_answer(request);
}

/* ---- backup ---- */

static ssize_t read_backup(void *ctx, uint64_t position, char *at, size_t capacity)
{
    struct request *request = ctx;
    size_t size = 0;
    (void)position;
    /* whoever ends the wait of a client that is gone, or of a node that stops, must not make it wait again */
    if (request->link->gate == NULL) return MHD_CONTENT_READER_END_WITH_ERROR;
    switch (node_backup_read(request->backup, at, capacity, &size)) {
    case OK:
        return (ssize_t)size;
    case ERR_AGAIN:
        request_suspend(request);
        return 0;
    case ERR_NOT_FOUND:
        return MHD_CONTENT_READER_END_OF_STREAM;
    default:
        /* the transfer ends without its last chunk, so the client knows that it is incomplete */
        return MHD_CONTENT_READER_END_WITH_ERROR;
    }
}

static enum MHD_Result refuse_backup(struct request *request, bool busy, const char *why)
{
    request->outcome = outcome_of(503, busy ? "busy" : "no_backup", why);
    request->outcome.retry_s = busy ? 30 : 5;
    return request_answer(request);
}

/* One backup is made at a time; who comes meanwhile waits for a while. So one whose client has just gone, which is
 * noticed when more is sent to it, is in nobody's way. */
enum { BACKUP_TURN_MS = 10000, BACKUP_RETRY_MS = 100 };

static enum MHD_Result start_backup(struct request *request)
{
    struct http *http = request->http;
    struct parameter consistency = {.name = "consistency"};
    enum err err = request_query(request, &consistency, 1);
    bool local = bytes_equal(parameter_value(&consistency), bytes_of_text("local"));
    if (err != OK || (consistency.found && !local))
        return request_answer_error(
            request, 400, "bad_query", "a backup takes ?consistency=local, and nothing else");
    uint64_t now_ns = http_now_ns(http);
    if (request->backup_by_ns == 0) request->backup_by_ns = now_ns + BACKUP_TURN_MS * MILLISECOND;
    err = http->backup != NULL ? ERR_BUSY
                               : node_backup_open(http->server->node, local, &request->backup);
    if (err == ERR_BUSY && (now_ns >= request->backup_by_ns || http->stopping))
        return refuse_backup(
            request, true, "another backup is being made; try again when it is done");
    if (err != OK && err != ERR_BUSY) return request_answer_err(request, err);
    if (err == OK) {
        http->backup = request;
    } else {
        request->next_stream = http->backups_waiting;
        http->backups_waiting = request;
    }
    request->step = STEP_BACKUP;
    request_suspend(request);
    loop_wake(http->server->loop);
    return MHD_YES;
}

/* The moment was found, or there is none. */
static enum MHD_Result answer_backup(struct request *request)
{
    if (request->link->gate == NULL) return MHD_NO; /* the client is gone, or the node stops */
    if (request->backup == NULL) return start_backup(request); /* its turn, or too late */
    enum err err = node_backup_state(request->backup);
    if (err == ERR_AGAIN) return MHD_NO; /* the server closes */
    if (err != OK)
        return refuse_backup(request, err == ERR_BUSY, node_backup_reason(request->backup));
    request->step = STEP_STREAM;
    struct MHD_Response *response =
        MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, 128 << 10, read_backup, request, NULL);
    if (response == NULL) return MHD_NO;
    response_header(response, "Content-Disposition", "attachment; filename=\"duramen.backup\"");
    response_header(response, "Cache-Control", "no-store");
    return request_queue(request, 200, "application/octet-stream", response);
}

static void end_backup(struct request *request)
{
    struct request **at = &request->http->backups_waiting;
    while (*at != NULL && *at != request)
        at = &(*at)->next_stream;
    if (*at == request) *at = request->next_stream;
    if (request->backup == NULL) return;
    ASSERT(request->http->backup == request);
    request->http->backup = NULL;
    node_backup_close(request->backup);
    request->backup = NULL;
}

/* Those that wait for their turn: the one that came first is the last in the list. */
static void poll_waiting(struct http *http)
{
    struct request **at = &http->backups_waiting;
    uint64_t now_ns = http_now_ns(http);
    while (*at != NULL) {
        struct request *request = *at;
        bool turn = http->backup == NULL && request->next_stream == NULL &&
            now_ns - request->backup_tried_ns >= BACKUP_RETRY_MS * MILLISECOND;
        if (turn || now_ns >= request->backup_by_ns || http->stopping) {
            *at = request->next_stream;
            request->backup_tried_ns = now_ns;
            request_resume(request);
        } else {
            at = &request->next_stream;
        }
    }
}

static void poll_backup(struct http *http)
{
    if (http->backups_waiting != NULL) poll_waiting(http);
    struct request *request = http->backup;
    if (request == NULL) return;
    bool looks = request->step == STEP_BACKUP;
    if (looks ? node_backup_state(request->backup) != ERR_AGAIN
              : node_backup_has_news(request->backup))
        request_resume(request);
}

/* ---- pages and reports ---- */

static enum MHD_Result answer_page(struct request *request)
{
    const struct web_asset *asset = &request->asset;
    bool kept = false;
    /* one build has one content: its tag is a number made of the content */
    if (request->if_none_match.at != NULL &&
        versions_match(request->if_none_match, asset->version, true, &kept) != OK)
        kept = false;
    struct MHD_Response *response =
        kept ? response_of_length(asset->content.size) : response_of(asset->content);
    if (response == NULL) return MHD_NO;
    tell_caches(response, asset->version);
    response_header(response, "Content-Security-Policy",
        "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'");
    response_header(response, "Referrer-Policy", "no-referrer");
    response_header(response, "X-Frame-Options", "DENY");
    return request_queue(request, kept ? 304 : 200, kept ? NULL : asset->type, response);
}

static enum MHD_Result answer_report(struct request *request, const char *type,
    enum err (*report)(struct server *server, struct buffer *out))
{
    struct http *http = request->http;
    struct buffer out = {0};
    /* its numbers of keys are exact, or too high if that takes too long */
    bool late = http_now_ns(http) - request->began_ns > ADMISSION_MS * MILLISECOND;
    if (!node_counted(http->server->node) && !late) {
        request_enter_admission(request);
        return MHD_YES;
    }
    enum err err = report(http->server, &out);
    if (err == OK) return request_answer_buffer(request, 200, type, &out);
    buffer_deinit(&out);
    return request_answer_err(request, err);
}

static enum MHD_Result answer_ready(struct request *request)
{
    struct parameter use = {.name = "for"};
    /* whatever else a probe adds to its address does not make the node ill */
    bool reads = request_query(request, &use, 1) == OK &&
        bytes_equal(parameter_value(&use), bytes_of_text("reads"));
    const char *why = report_unready(request->http->server, !reads);
    struct buffer out = {0};
    if (why != NULL) return request_answer_error(request, 503, "not_ready", why);
    if (buffer_printf(&out, "{\"ready\":true}\n") != OK)
        return request_answer_err(request, ERR_NOMEM);
    return request_answer_buffer(request, 200, "application/json", &out);
}

static enum MHD_Result run(struct request *request)
{
    struct buffer out = {0};
    switch (request->route) {
    case ROUTE_KEY:
        return request_run_key(request);
    case ROUTE_KEYS:
        return request_list_keys(request);
    case ROUTE_WAY:
        return request_tell_way(request);
    case ROUTE_TXN:
        return request_run_txn(request);
    case ROUTE_BUCKETS:
        return request_list_buckets(request);
    case ROUTE_BUCKET:
        return request_run_bucket(request);
    case ROUTE_OWN:
        return request_run_own(request);
    case ROUTE_DIRECTORY:
        return request_show_directory(request);
    case ROUTE_STATUS:
        return answer_report(request, "application/json", report_status);
    case ROUTE_STATUS_STREAM:
        return request_follow_status(request);
    case ROUTE_METRICS:
        return answer_report(request, "text/plain; version=0.0.4; charset=utf-8", report_metrics);
    case ROUTE_LIVE:
        if (buffer_printf(&out, "{\"live\":true}\n") != OK)
            return request_answer_err(request, ERR_NOMEM);
        return request_answer_buffer(request, 200, "application/json", &out);
    case ROUTE_READY:
        return answer_ready(request);
    case ROUTE_BACKUP:
        return start_backup(request);
    case ROUTE_RESTORE:
        return request_run_restore(request);
    case ROUTE_ADMIN:
        return request_start_admin(request);
    case ROUTE_COMPACT:
        return request_compact(request);
    case ROUTE_PAGE:
        return answer_page(request);
    case ROUTE_NONE:
        break;
    }
    UNREACHABLE();
}

/* ---- the library's callbacks ---- */

/* The request line is read: the one place where the target's bytes are still as they came. */
static void *begin(void *ctx, const char *target, struct MHD_Connection *connection)
{
    struct http *http = ctx;
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    struct link *link = info == NULL ? NULL : info->socket_context;
    struct request *request = link == NULL ? NULL : calloc(1, sizeof *request);
    if (request == NULL) return NULL;
    request->http = http;
    request->link = link;
    request->began_ns = http_now_ns(http);
    link->request = request;
    struct bytes text = bytes_of_text(target);
    if (buffer_append(&request->target_text, text.at, text.size) != OK)
        request_refuse(request, outcome_of(503, "no_memory", "the server is out of memory"));
    http->server->counters.http_requests++;
    return request;
}

static void take_body(struct request *request, const char *at, size_t size)
{
    if (request->outcome.status != 0 || !request_uses_body(request)) return;
    if (!request_has_room(request, request->body.size + size, size)) {
        /* the outcome says so */
    } else if (request->body.size + size > VALUE_SIZE_MAX) {
        request->outcome =
            outcome_of(413, "too_large", "the value is over the limit of 16777216 bytes");
    } else if (buffer_append(&request->body, at, size) != OK) {
        request->outcome = outcome_of(503, "no_memory", "the server is out of memory");
    }
    if (request->outcome.status != 0) buffer_deinit(&request->body);
    request_count_bytes(request);
}

/* If requests have used the loop for long enough in this turn, this one waits for the next. */
static enum MHD_Result run_in_turn(struct request *request)
{
    struct http *http = request->http;
    if (http->ran_ns > TURN_MS * MILLISECOND && !request->overdue) {
        request_enter_admission(request);
        loop_wake(http->server->loop);
        return MHD_YES;
    }
    uint64_t began_ns = http_now_ns(http);
    enum MHD_Result result = run(request);
    http->ran_ns += http_now_ns(http) - began_ns;
    return result;
}

static enum MHD_Result handle(void *ctx, struct MHD_Connection *connection, const char *url,
    const char *method, const char *version, const char *data, size_t *size, void **context)
{
    struct request *request = *context;
    (void)ctx;
    (void)connection;
    (void)url;
    (void)version;
    if (request == NULL || request->link->gate == NULL) return MHD_NO;
    switch (request->step) {
    case STEP_NEW:
        return request_start(request, method);
    case STEP_AUTH:
        /* on_authenticated() moves on; what has come of the body stays with the library until then */
        request_suspend(request);
        return MHD_YES;
    case STEP_COMMIT:
    case STEP_REMOTE:
        UNREACHABLE();
    case STEP_BODY:
        if (request->auth != AUTH_OK) request_take_auth(request, request->auth);
        if (*size > 0) {
            take_body(request, data, *size);
            *size = 0;
            return MHD_YES;
        }
        if (request->outcome.status != 0) return request_answer(request);
        return run_in_turn(request);
    case STEP_ADMISSION:
        return run(request);
    case STEP_ANSWER:
        return request_answer(request);
    case STEP_BACKUP:
        return answer_backup(request);
    case STEP_STREAM:
        break;
    }
    return MHD_NO;
}

/* The answer is out, or the connection failed. */
static void completed(void *ctx, struct MHD_Connection *connection, void **context,
    enum MHD_RequestTerminationCode why)
{
    struct http *http = ctx;
    struct request *request = *context;
    (void)connection;
    if (request == NULL) return;
    *context = NULL;
    if (why == MHD_REQUEST_TERMINATED_COMPLETED_OK) {
        if (http->stats.latency_ns == NULL)
            http->stats.latency_ns = calloc(1, sizeof *http->stats.latency_ns);
        if (http->stats.latency_ns != NULL && request->step != STEP_STREAM)
            histogram_record(http->stats.latency_ns, http_now_ns(http) - request->began_ns);
    }
    struct link *link = request->link;
    if (request->waits_for_ticket) server_unwait(http->server, &request->waiter);
    request_leave_admission(request);
    request_cancel_remote(request);
    end_backup(request);
    request_unfollow(request);
    buffer_deinit(&request->body);
    buffer_deinit(&request->value);
    request_count_bytes(request);
    buffer_deinit(&request->target_text);
    buffer_deinit(&request->lists[0]);
    buffer_deinit(&request->lists[1]);
    link->request = NULL;
    if (request->step == STEP_AUTH) {
        request->link = NULL; /* on_authenticated() frees it */
    } else {
        free(request);
    }
    if (link->gate != NULL) gate_completed(link->gate);
}

static void free_link(struct link *link)
{
    if (link->previous != NULL) link->previous->next = link->next;
    if (link->previous == NULL) link->http->links = link->next;
    if (link->next != NULL) link->next->previous = link->previous;
    free(link);
}

static void connection_changed(void *ctx, struct MHD_Connection *connection, void **context,
    enum MHD_ConnectionNotificationCode what)
{
    struct http *http = ctx;
    if (what == MHD_CONNECTION_NOTIFY_CLOSED) {
        if (*context != NULL) free_link(*context);
        *context = NULL;
        return;
    }
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD);
    if (info == NULL) return;
    for (struct link *link = http->links; link != NULL; link = link->next) {
        if (link->known || link->fd != info->connect_fd) continue;
        link->known = true;
        link->connection = connection;
        *context = link;
        return;
    }
}

static void library_log(void *ctx, const char *format, va_list arguments)
{
    char text[256];
    (void)ctx;
    vsnprintf(text, sizeof text, format, arguments);
    text[strcspn(text, "\r\n")] = 0;
    log_debug("libmicrohttpd", "text=\"%s\"", text);
}

/* ---- the gate's callbacks ---- */

static bool adopt(void *ctx, struct gate *gate, int fd, const struct sockaddr *peer, socklen_t size)
{
    struct http *http = ctx;
    struct link *link = calloc(1, sizeof *link);
    if (link == NULL) return false;
    link->http = http;
    link->gate = gate;
    link->fd = fd;
    /* newest first: connection_changed() finds it at once */
    link->next = http->links;
    if (link->next != NULL) link->next->previous = link;
    http->links = link;
    if (MHD_add_connection(http->daemon, fd, peer, size) == MHD_YES) return true;
    free_link(link); /* the library has closed fd */
    return false;
}

static void abandon(void *ctx, struct gate *gate)
{
    struct http *http = ctx;
    struct link *link = http->links;
    while (link != NULL && link->gate != gate)
        link = link->next;
    if (link == NULL) return;
    link->gate = NULL;
    if (!link->known && link->connection == NULL) {
        /* never reported: the library has not looked at it yet, and may still do so */
        return;
    }
    struct request *request = link->request;
    if (request == NULL) return;
    if (request->waits_for_ticket) {
        server_unwait(http->server, &request->waiter);
        request->waits_for_ticket = false;
    }
    request_leave_admission(request);
    request_cancel_remote(request);
    /* a password being verified keeps its request suspended until the verdict comes */
    if (request->step != STEP_AUTH) request_resume(request);
}

/* ---- turns ---- */

static void retry_admissions(struct http *http)
{
    struct request *request = http->admission;
    if (request == NULL) return;
    uint64_t now = http_now_ns(http);
    bool room = node_admit(http->server->node, 0) != ERR_AGAIN;
    struct request *next, *oldest = NULL;
    for (; request != NULL; request = next) {
        next = request->next_admission;
        if (request->step == STEP_BODY) {
            if (http->ran_ns > TURN_MS * MILLISECOND) continue;
            if (oldest == NULL || request->began_ns < oldest->began_ns) oldest = request;
        } else if (!room && now - request->began_ns <= ADMISSION_MS * MILLISECOND) {
            continue;
        }
        request_leave_admission(request);
        request_resume(request);
    }
    if (oldest != NULL) oldest->overdue = true;
}

static void run_library(struct http *http)
{
    MHD_UNSIGNED_LONG_LONG timeout;
    http->library = false;
    for (int round = 0; round < 16; round++) {
        if (MHD_run(http->daemon) != MHD_YES) log_warn("libmicrohttpd could not run", "%s", "");
        if (MHD_get_timeout(http->daemon, &timeout) != MHD_YES || timeout > 0) return;
    }
    http->library = true;
}

static void turn(struct http *http)
{
    if (http->running) return;
    http->running = true;
    http->turn_ns = http_now_ns(http);
    retry_admissions(http);
    poll_backup(http);
    if (http->live != NULL) live_turn(http);
    bool more = true;
    while (more && http_now_ns(http) - http->turn_ns < TURN_MS * MILLISECOND) {
        more = gates_poll(http->gates);
        if (!more && !http->library) break;
        run_library(http);
        more = true;
    }
    /* the rest in the next turn, after other work of the loop */
    if (more) loop_wake(http->server->loop);
    uint64_t now = http_now_ns(http);
    if (now - http->swept_ns > 250 * MILLISECOND) {
        http->swept_ns = now;
        gates_sweep(http->gates, now);
    }
    http->running = false;
}

static void on_gates(void *ctx)
{
    turn(ctx);
}

static void on_library(void *ctx)
{
    struct http *http = ctx;
    http->library = true;
    turn(http);
}

void http_turn(struct server *server)
{
    struct http *http = server->http;
    if (http == NULL) return;
    http->ran_ns = 0;
    if (!http->library && http->admission == NULL && http->backup == NULL &&
        http_now_ns(http) - http->swept_ns <= 250 * MILLISECOND)
        return;
    turn(http);
}

static void stats_of(const struct server *server, struct http_stats *stats_out)
{
    const struct http *http = server->http;
    *stats_out = (struct http_stats){0};
    const struct gates_stats *gates = gates_stats(http->gates);
    *stats_out = http->stats;
    stats_out->connections = gates->open;
    stats_out->accepted = gates->accepted;
    stats_out->rejected = gates->rejected;
    stats_out->refused = gates->refused;
    stats_out->timed_out = gates->timed_out;
    stats_out->backups = http->backup != NULL;
}

enum err http_open(struct server *server, int listen_fd)
{
    struct http *http = calloc(1, sizeof *http);
    if (http == NULL) return ERR_NOMEM;
    http->server = server;
    http->swept_ns = http_now_ns(http);
    server->http = http;
    server->http_stats = stats_of;
    http->daemon = MHD_start_daemon(
        MHD_USE_EPOLL | MHD_USE_NO_LISTEN_SOCKET | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ERROR_LOG, 0,
        NULL, NULL, handle, http,
        /* first, so that nothing is printed */
        MHD_OPTION_EXTERNAL_LOGGER, library_log, NULL, MHD_OPTION_URI_LOG_CALLBACK, begin, http,
        MHD_OPTION_NOTIFY_COMPLETED, completed, http, MHD_OPTION_NOTIFY_CONNECTION,
        connection_changed, http, MHD_OPTION_STRICT_FOR_CLIENT, 1, MHD_OPTION_CONNECTION_LIMIT,
        (unsigned)GATES_MAX + 64, MHD_OPTION_CONNECTION_TIMEOUT, 0u, /* the gate has better ones */
        MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)LIBRARY_MEMORY,
        MHD_OPTION_CONNECTION_MEMORY_INCREMENT, (size_t)8192, MHD_OPTION_END);
    enum err err = http->daemon == NULL ? ERR_NOMEM : OK;
    if (err == OK) {
        http->daemon_fd = MHD_get_daemon_info(http->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
        struct gate_ops ops = {.adopt = adopt, .abandon = abandon, .ctx = http};
        err = gates_open(server, listen_fd, &ops, &http->gates);
    }
    if (err == OK) err = loop_watch(server->loop, http->daemon_fd, on_library, http);
    if (err == OK) err = loop_watch(server->loop, gates_fd(http->gates), on_gates, http);
    if (err == OK) return OK;
    http_close(server);
    return err;
}

void http_stop(struct server *server)
{
    struct http *http = server->http;
    if (http == NULL) return;
    http->stopping = true;
    if (http->live != NULL) live_stop(http);
    for (struct link *link = http->links; link != NULL; link = link->next) {
        if (link->request != NULL) request_stop_waiting(link->request);
    }
    gates_drain(http->gates);
    /* else clients would still be connected, and wait for nobody */
    if (server->http_fd >= 0) close(server->http_fd);
    server->http_fd = -1;
}

bool http_busy(const struct server *server)
{
    const struct http *http = server->http;
    return http != NULL && gates_busy(http->gates);
}

void http_close(struct server *server)
{
    struct http *http = server->http;
    if (http == NULL) return;
    server->http = NULL;
    server->http_stats = NULL;
    http->stopping = true;
    if (http->gates != NULL) {
        loop_unwatch(server->loop, http->daemon_fd);
        loop_unwatch(server->loop, gates_fd(http->gates));
        gates_close(http->gates);
    }
    if (http->daemon != NULL) {
        /* the library must not be stopped with suspended connections */
        for (struct link *link = http->links; link != NULL; link = link->next) {
            if (link->request != NULL) request_resume(link->request);
        }
        run_library(http);
        MHD_stop_daemon(http->daemon);
    }
    while (http->links != NULL)
        free_link(http->links);
    ASSERT(http->backup == NULL);
    free(http->stats.latency_ns);
    free(http);
}
