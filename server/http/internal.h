#ifndef SERVER_HTTP_INTERNAL_H
#define SERVER_HTTP_INTERNAL_H

#include "base/json_writer.h"
#include "base/list.h"
#include "base/units.h"
#include "cluster/node/backup/backup.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/page.h"
#include "modules/acl/user_limits.h"
#include "modules/acl/users.h"
#include "modules/acl/users_requests.h"
#include "modules/buckets/bucket.h"
#include "modules/buckets/quota_requests.h"
#include "modules/directory/own.h"
#include "modules/directory/own_view.h"
#include "modules/restore/fill.h"
#include "modules/restore/log_fetch.h"
#include "server/http/http.h"
#include "server/http/parse.h"
#include "web/assets.h"

/* The parts of the HTTP front end (server/http/http.c has the map). All of it belongs to the loop's thread. */

enum { ADMISSION_MS = 2000 }; /* the request deadline */
enum { TURN_MS = 2 }; /* of a turn of the loop, for all requests together */

struct request;

enum route_flags {
    ROUTE_PUTS = 1, /* the body of a PUT is used */
    ROUTE_POSTS = 2, /* the body of a POST is used, and GET and HEAD are refused */
    ROUTE_COUNTED = 4, /* as a read or write of its bucket */
    ROUTE_PUBLIC = 8, /* needs no password */
    ROUTE_EVERYWHERE = 16, /* its permissions are needed for all keys of all buckets */
    ROUTE_OBJECTS = 32, /* it lists the names of ownable objects, instead of keys and values */
    ROUTE_STREAMS = 64, /* the response may last for hours: request_keep_checking() */
    ROUTE_WHILE_BUSY = 128, /* it is served from within a long command */
    ROUTE_OWN_ORIGIN = 256, /* the GET delays writes, so it is refused to pages of other origins */
};

/* For each kind of method, the commands whose permissions the route needs, as "bucket|drop BUCKET, get KEY". The
 * capitals stand for the bucket and key of the path. NULL: the method is forbidden to all. */
struct route_needs {
    const char *read, *write, *delete;
};
/* Authentication is enough: the route reveals nothing, or checks each of its actions itself. */
#define NEEDS_NO_MORE ""

/* A row of the table in server/http/head.c. */
struct route {
    const char *path;
    unsigned places; /* at the root, below /buckets/{bucket}, or both */
    unsigned tail; /* the kind of text that follows `path` */
    const char *allow; /* its methods */
    void (*run)(struct request *request);
    unsigned flags;
    enum node_admin admin;
    struct route_needs needs;
};

/* The response that will be sent. */
struct outcome {
    unsigned status;
    const char *code; /* of an error */
    const char *message;
    const char *challenge; /* WWW-Authenticate */
    uint64_t version; /* ETag, if not 0 */
    uint64_t size; /* 304: of the string that is not sent */
    uint8_t value_type; /* of the value, sent or not */
    unsigned retry_s;
    bool is_of_long_command; /* other refusals have the code `busy` too */
    bool value; /* request.value is the body */
    bool page; /* request.value is the body, and is a document: JSON, unless `type` is set */
    const char *type;
    bool whatever_it_takes; /* send it even above the memory limit, because it reports a write */
};

/* The next bytes of a streamed body. ERR_AGAIN: none until connection_wake(); ERR_NOT_FOUND: that was all. */
typedef enum err stream_read_fn(
    struct request *request, void *at, size_t capacity, size_t *size_out);

/* State of server/http/commands.c. */
struct commands {
    struct op_client client; /* open if it has a host */
    struct buffer reply; /* to the last command, in RESP; `failed`: lost for lack of memory */
    ticket_t ticket;
    bool submitting, submitted, answered, writes;
};

/* State of server/http/pipeline.c. */
struct pipeline_request {
    size_t offset; /* of the next command in the body */
    uint64_t version; /* of the key that the first command has watched */
    bool has_begun;
    bool has_written; /* a command that has its reply may have changed something */
};

/* Called when all server-sent events so far have been sent. It may put more events or end them; if it does neither, it
 * is called again after connection_wake(). */
typedef void events_more_fn(struct request *request);

/* State of server/http/events.c. */
struct events {
    bool begun; /* false: the response is of another kind */
    events_more_fn *more;
    struct buffer out;
    uint64_t sent_ns;
    bool last; /* the response ends when `out` has been sent */
};

/* The module's operation that a request waits for. At most one of these is set. */
struct operation {
    struct page *page;
    struct fill *fill;
    struct node_backup *cut;
    struct log_fetch *log;
    struct users_change *users;
    struct own_request *own;
    struct own_view_request *view;
};

struct request {
    struct http *http; /* NULL: ended */
    const struct http_head *head;
    const struct route *route; /* NULL: there is none, and the outcome says so */
    struct list_link link; /* among the deferred, or the followers of the status */
    bool uses_body;
    bool runnable;
    bool audit_due, audited; /* an audited action was permitted; its line is written */
    bool judged; /* request_has_rights() was called */
    struct waiter review; /* for request_keep_checking(), with `review_needs` */
    const char *review_needs;
    bool counts_itself; /* it has become a command, which is counted in its bucket */
    bool probes; /* server/observe/probe.h */
    bool remote_active;
    bool throttled; /* waits for write admission since began_ns */
    bool waits_for_ticket;
    enum auth_result auth;
    struct user *user; /* held, once `auth` is AUTH_OK; NULL on a public route */
    bool awaits_users; /* `auth` is AUTH_WAIT because this node does not know the users yet */
    enum http_method method;
    struct web_asset asset;
    bool has_bucket; /* named; bucket_known: `bucket` is its id */
    bool bucket_known;
    uint16_t bucket;
    char bucket_name[NODE_BUCKET_NAME_MAX + 1];
    size_t key_size;
    struct buffer body;
    size_t counted; /* bytes counted in server.pool.client_bytes */
    struct buffer value; /* of a response that has to wait, or came from another node */
    char code[64], message[256]; /* of a reply from another node */
    struct node_request remote;
    struct commands commands;
    struct txn *txn; /* state of server/http/txn.c */
    struct pipeline_request pipeline;
    struct operation operation;
    bool users_restored; /* state of server/http/restore.c */
    bool compares; /* likewise: the step verifies entries or bucket settings instead of writing */
    bool own_acquires; /* operation.own waits for the lease */
    struct transfer {
        uint16_t first, last, range; /* the ranges to hand over, and the current one */
        uint16_t passes, done, open; /* the counts are of this pass */
    } transfer;
    struct outcome outcome;
    struct ticket_waiter waiter;
    uint64_t began_ns;
    struct node_backup *backup;
    struct converter *older; /* converts the backup for an older release; else NULL */
    uint64_t news_seen; /* of /status/stream: as in news_next() */
    struct events events;
    struct changefeed *feed; /* state of server/http/watch.c */
    stream_read_fn *read; /* of a streamed response; else NULL */
    uint8_t key[KEY_SIZE_MAX]; /* last: it is not zeroed for each request */
};

enum phase {
    PHASE_HEAD, /* waits for a request, or for the rest of its head */
    PHASE_BODY,
    PHASE_RUN, /* the request is complete, and has no response yet */
    PHASE_SEND,
    PHASE_LINGER, /* half closed: waits for the client to close, so that it reads the last response */
    PHASE_CLOSED, /* on_closed is due */
};

struct connection {
    struct loop_stream stream;
    struct http *http;
    struct list_link link, ready; /* in http.connections and http.ready */
    enum phase phase;
    bool known; /* it has authenticated for a route that is not public */
    bool spare; /* it is beyond the connection limit, and gets only public routes */
    bool served; /* it has had a response */
    bool last; /* it closes after this response */
    bool streamed; /* nothing more is to be pulled for this response */
    bool ended; /* the client sends no more */
    bool ends_with_client; /* the request is cancelled when `ended` is set */
    struct user_seat seat; /* connection slot of the last request's user */
    struct auth_client auth;
    struct share share;
    char address[64]; /* the client's */
    struct sockaddr_storage local; /* the address that the client has reached */
    struct buffer in, out;
    struct bytes body; /* follows `out`; borrowed until the request ends */
    size_t counted; /* bytes counted in server.http_bytes */
    size_t counted_as_stranger; /* bytes counted in http.stranger_bytes */
    size_t discarded; /* while lingering */
    size_t unsent; /* bytes that the loop had left to send at sent_ns */
    uint64_t sent_ns;
    uint64_t since_ns; /* start of the pause, the head, the body, or the lingering */
    uint64_t active_ns; /* time of activity, as credited by server/http/places.c */
    struct http_parser parser;
    struct request request;
};

struct http {
    struct server *server;
    struct list connections;
    struct list ready; /* connections that can go on */
    struct list deferred; /* requests that run again in the next turn */
    uint64_t ran_ns; /* time that requests have used of the loop's turn */
    uint64_t stranger_bytes; /* part of server.http_bytes: large unauthenticated connections */
    struct request *backup; /* the backup in progress; NULL: none */
    struct live *live; /* state of server/http/live.c; NULL: no client follows the status */
    bool stopping;
    bool awaits_users; /* some request may be waiting for the users */
    uint64_t swept_ns, dated_ns;
    int64_t date_s;
    char date[32]; /* of date_s, for the field Date */
    struct http_stats *stats; /* the server's */
};

enum { PARAMETER_MAX = 640, PARAMETER_KEY_MAX = KEY_SIZE_MAX / 2 * 3 };

/* The value of a query parameter, decoded. */
struct parameter {
    const char *name;
    bool found;
    uint8_t *key_at; /* for a key: PARAMETER_KEY_MAX bytes, used instead of `at` */
    uint8_t at[PARAMETER_MAX];
    size_t size;
};

static inline struct bytes parameter_value(const struct parameter *parameter)
{
    return bytes_of(parameter->key_at != NULL ? parameter->key_at : parameter->at, parameter->size);
}

static inline bool parameter_is(const struct parameter *parameter, const char *text)
{
    return bytes_equal(parameter_value(parameter), bytes_of_text(text));
}

/* Leaves *number alone if the parameter is absent; false: it is not a number within the bounds. */
static inline bool parameter_number(
    const struct parameter *parameter, uint64_t least, uint64_t most, uint64_t *number)
{
    return !parameter->found ||
        (bytes_decimal(parameter_value(parameter), most, number) && *number >= least);
}

static inline bool http_has_time(const struct http *http)
{
    return http->ran_ns <= TURN_MS * MILLISECOND;
}

static inline struct connection *connection_of(struct request *request)
{
    return CONTAINER_OF(request, struct connection, request);
}

static inline struct request *request_of_client(const struct op_client *client)
{
    return CONTAINER_OF(client, struct request, commands.client);
}

/* Returns whether the connection owes a response. */
static inline bool connection_is_busy(const struct connection *connection)
{
    return connection->phase >= PHASE_BODY && connection->phase <= PHASE_SEND;
}

static inline bool request_changes_state(const struct request *request)
{
    return request->method != METHOD_GET && request->method != METHOD_HEAD;
}

static inline bool request_is_older(const struct request *request, uint64_t age_ms)
{
    return request->http->server->now_ns - request->began_ns > age_ms * MILLISECOND;
}

/* ---- server/http/connection.c ---- */

/* Parses, runs and sends as far as it can; from the loop's own calls only. */
void connection_advance(struct connection *connection);
/* Returns whether it may advance within a long command: no handler is running for the connection. */
bool connection_may_nest(struct loop_stream *stream);
void connection_on_verdict(struct connection *connection, enum auth_result result);
void connection_check_time(struct connection *connection);

/* ---- server/http/places.c ---- */

enum http_place { HTTP_PLACE_NONE, HTTP_PLACE_USUAL, HTTP_PLACE_SPARE };
/* Finds a connection slot for a new connection; another connection may be closed for it. */
enum http_place place_find(struct http *http, uint32_t source);
/* Call when the request's head, or the password in it, was checked. May set the outcome. */
void place_note_request(struct connection *connection);
/* Call when `size` bytes were received from the client, or sent to it. */
void place_note_bytes(struct connection *connection, size_t size);
/* Updates server.http_bytes for the connection's buffers. May close unauthenticated connections. */
void place_count_memory(struct connection *connection);

/* ---- server/http/head.c ---- */

/* Finds the route, and decides the outcome if the request is refused. */
void request_check_head(struct request *request);
/* The password was checked, or is being checked. */
void request_take_auth(struct request *request, enum auth_result result);

/* server/http/login.c */
/* Authenticates the request. After AUTH_WAIT, connection_on_verdict() follows. */
enum auth_result request_log_in(struct request *request);
/* Goes on with requests that have awaited the users, and ends those of users that were deleted. */
void logins_turn(struct http *http);

/* ---- server/http/request.c ---- */

void request_begin(struct request *request, struct http *http, const struct http_head *head);
/* Parses the query. Each parameter may occur at most once, and no other is allowed. */
enum err request_query(struct request *request, struct parameter *parameters, size_t count);
/* For a route without parameters. False: there is a query, and the outcome is 400 with `refusal`. */
bool request_has_no_query(struct request *request, const char *refusal);
void request_take_body(struct request *request, struct bytes data);
void request_run(struct request *request);
/* Cancels all work in flight, and frees all memory. Does nothing if the request has ended. */
void request_end(struct request *request);
/* Frees the operation that a handler has begun, and cancels it if it is still under way. */
void request_end_operation(struct request *request);
/* For the callback of that operation: frees it, and sends request->outcome. */
void request_finish(struct request *request);
/* For callbacks: the request runs again, soon. */
void request_retry(struct request *request);
/* For handlers: runs the request again in the next turn. request_wait_for_room() does so when writes are admitted,
 * until the request's deadline. */
void request_defer(struct request *request);
/* For a request that has a backup: returns whether its stream can go on. */
bool request_backup_has_news(struct request *request);
bool request_is_salvage(struct request *request);
void request_wait_for_room(struct request *request);
/* Keeps server.pool.client_bytes in step with the buffers. */
void request_count_bytes(struct request *request);
/* Checks that the request may hold `all` bytes, `more` of which are new. A small amount is always allowed. False:
 * client memory is exhausted, and the outcome says so. */
bool request_has_room(struct request *request, size_t all, size_t more);

/* ---- server/http/rights.c; false: the outcome is decided ---- */

/* Checks that the user has the permissions that the route needs. */
bool request_has_rights(struct request *request);
/* Checks further permissions, in the form of struct route_needs. */
bool request_demand(struct request *request, const char *needs);
/* For a request that waits or streams: ends it as soon as its user is disabled or no longer has `needs`. */
void request_keep_checking(struct request *request, const char *needs);

/* ---- server/http/commands.c ----
 *
 *     if (!request->commands.submitted && !request_submit(request, argc, argv, writes)) return;
 *     if (!request_has_reply(request)) return;
 *     request->outcome = ...; // of request->commands.reply
 */

/* The request's client, opened in request->bucket at the first call. */
struct op_client *request_client(struct request *request);
/* `writes`: an unknown outcome is 504, not 503. False: not admitted; the handler runs again, or the outcome is set. */
bool request_submit(struct request *request, uint32_t argc, const struct bytes *argv, bool writes);
/* Holds the outcome until the reply's ticket is done; a ticket that fails replaces the outcome. The request runs again
 * if it has had to wait (`waits_for_ticket`). */
void request_await(struct request *request);
/* Returns true once for each command, when its reply may be sent. False: the handler runs again, or the outcome is
 * set. */
bool request_has_reply(struct request *request);
void request_close_client(struct request *request);

/* ---- server/http/outcome.c ---- */

static inline struct outcome outcome_of(unsigned status, const char *code, const char *message)
{
    return (struct outcome){.status = status, .code = code, .message = message};
}

static inline struct outcome outcome_busy(const char *message, unsigned retry_s)
{
    return (struct outcome){.status = 503, .code = "busy", .message = message, .retry_s = retry_s};
}

struct outcome outcome_err(enum err err);

/* Decides the outcome. Returns false, for functions whose false means just that. */
static inline bool request_fail(
    struct request *request, unsigned status, const char *code, const char *message)
{
    request->outcome = outcome_of(status, code, message);
    return false;
}

/* For a handler that has started a bucket operation, which ends with the request's client. `op` NULL: no memory. */
static inline void request_await_bucket(struct request *request, const struct bucket_op *op)
{
    if (op == NULL) request->outcome = outcome_err(ERR_NOMEM);
}

/* 200 with the JSON in request->value, unless writing that has failed. */
struct outcome outcome_page(const struct request *request);
/* Ends the document that `json` has written into request->value, and makes that page the outcome. */
void request_end_json(struct request *request, struct json_writer *json);
struct outcome outcome_error(enum node_outcome outcome, bool writes);
struct outcome outcome_no_client_memory(unsigned retry_s);
struct outcome outcome_no_bucket(void);
struct outcome outcome_bad_bucket(void);
/* `what` is over the limit of keys; the message is kept in the request. */
struct outcome outcome_too_long(struct request *request, const char *what, size_t most);
/* Convert a command's error, given in parts or as the text of its reply. The message is copied. */
struct outcome outcome_of_answer(
    struct request *request, enum answer_error error, struct bytes message);
struct outcome outcome_of_failure(struct request *request, const struct answer_failure *failure);
struct outcome outcome_of_reply(struct request *request, struct bytes text);

/* ---- server/http/response.c; `fields` are whole lines ---- */

/* The connection advances at the end of the turn. */
void connection_wake(struct connection *connection);
/* Closes without a response, or without the rest of it. */
void connection_close(struct connection *connection);
/* Sends request->outcome. */
void request_answer(struct request *request);
/* Sends a 200 or 304 that caches may keep; `body` must outlive the request. */
void request_answer_cached(
    struct request *request, const char *fields, const char *type, struct bytes body);
/* 200, with a body that is pulled as the client takes it. */
void request_stream(
    struct request *request, const char *fields, const char *type, stream_read_fn *read);
/* The last response of a connection whose framing or pace is refused. */
void response_refusal(struct buffer *out, unsigned status, const char *reason);

/* ---- server/http/events.c ---- */

/* Responds with 200. The response lasts until request_end_events(), the client closes, or the server stops. With `more`
 * NULL, the caller puts events as they come, and checks request_events_waiting() itself. */
void request_begin_events(struct request *request, events_more_fn *more);
/* `id` and `data` have no line ends. What is NULL or empty is left out: an event without data only sends its id. */
void request_put_event(
    struct request *request, const char *name, struct bytes id, struct bytes data);
/* Ends the response after the events that were put. */
void request_end_events(struct request *request);
/* Sends a comment if there has been no event for a while, so that proxies do not close the connection as idle. */
void request_keep_events_alive(struct request *request);

/* Returns the bytes of events that have not been sent. */
static inline size_t request_events_waiting(const struct request *request)
{
    return buffer_view(&request->events.out).size;
}

/* ---- handlers ---- */

/* server/http/data.c */
void request_run_key(struct request *request);
void request_list_keys(struct request *request);
void request_run_admin(struct request *request);
void request_set_replicas(struct request *request);
void request_record_backup(struct request *request);
void request_change_moves(struct request *request);
void request_compact(struct request *request);
void request_reload(struct request *request);
void request_drain(struct request *request);
/* True: request->bucket is known, or a single node is to create it (sets *make_out; NULL: none is created). False: the
 * outcome is decided, or other nodes are asked and the request runs again. */
bool request_has_bucket(struct request *request, bool *make_out);

/* server/http/reports.c, backup.c, restore.c, watch.c, way.c */
void request_show_asset(struct request *request);
void request_show_status(struct request *request);
void request_show_history(struct request *request);
void request_show_metrics(struct request *request);
void request_show_activity(struct request *request);
void request_show_live(struct request *request);
void request_show_ready(struct request *request);
void request_show_synced(struct request *request);
/* Returns the newest backup format that the client reads. */
uint32_t request_backup_format(const struct request *request);
void request_run_backup(struct request *request);
void request_make_cut(struct request *request);
void request_read_log(struct request *request);
void request_run_restore(struct request *request);
void request_run_watch(struct request *request);
void request_tell_way(struct request *request);

/* server/http/secret.c */
void request_show_secret(struct request *request);
void request_rotate_secret(struct request *request);

/* server/http/audit.c; only while the audit is on. Status 0: the request ends without a response. */
void request_audit(struct request *request, unsigned status);
/* The request has passed a check of its permissions, so it gets a line if its route is audited. */
void request_audit_allowed(struct request *request);
/* As rights_demand(), whose refusal then names the request. */
struct attempt;
bool request_audit_demand(
    struct request *request, const struct attempt *attempt, struct answer_failure *failure_out);

/* server/http/channels.c */
void request_publish(struct request *request);
void request_subscribe(struct request *request);

/* server/http/live.c */
void request_follow_status(struct request *request);
/* Sends updates to the clients that follow the status, once a second. */
void live_turn(struct http *http);
/* Frees the report; there must be no followers. */
void live_close(struct http *http);

/* server/http/own.c */
void request_list_buckets(struct request *request);
void request_run_bucket(struct request *request);
void request_run_own(struct request *request);
void request_show_directory(struct request *request);
/* For shutdown: refuses a request that waits for a lease. */
void request_stop_waiting(struct request *request);

/* server/http/pipeline.c */
void request_run_pipeline(struct request *request);

/* server/http/txn.c */
void request_run_txn(struct request *request);
/* Returns the transaction's memory; 0 for NULL. */
size_t txn_bytes(const struct txn *txn);
void txn_free(struct txn *txn);

#endif
