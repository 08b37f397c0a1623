#ifndef SERVER_HTTP_INTERNAL_H
#define SERVER_HTTP_INTERNAL_H

#include "base/json_writer.h"
#include "base/list.h"
#include "base/units.h"
#include "cluster/node/backup.h"
#include "cluster/node/membership.h"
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

/* The parts of the HTTP door (server/http/http.c has the map). All of it belongs to the loop's thread. */

enum { ADMISSION_MS = 2000 }; /* the request deadline */
enum { TURN_MS = 2 }; /* of a turn of the loop, for all requests together */

struct request;

enum route_flags {
    ROUTE_PUTS = 1, /* the body of a PUT is used */
    ROUTE_POSTS = 2, /* the body of a POST is used, and there is nothing to be read */
    ROUTE_COUNTED = 4, /* as a read or write of its bucket */
    ROUTE_PUBLIC = 8, /* needs no password */
    ROUTE_EVERYWHERE = 16, /* its rights are needed for all keys of all buckets */
    ROUTE_OBJECTS = 32, /* it lists what has an owner, in place of keys and values */
    ROUTE_STREAMS = 64, /* the response may last for hours: request_keep_checking() */
    ROUTE_WHILE_BUSY = 128, /* it is served from within a long command */
};

/* For each kind of method, the commands whose rights it needs, as "bucket|drop BUCKET, get KEY": the capitals stand for
 * those of the path. NULL: nobody may. */
struct route_needs {
    const char *read, *write, *delete;
};
/* Being let in is enough: it tells nothing, or all that it does is judged by itself. */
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

/* What will be answered. */
struct outcome {
    unsigned status;
    const char *code; /* of an error */
    const char *message;
    const char *challenge; /* WWW-Authenticate */
    uint64_t version; /* ETag, if not 0 */
    uint64_t size; /* 304: of the string that is not sent */
    uint8_t value_type; /* of the value, sent or not */
    unsigned retry_s;
    bool value; /* request.value is the body */
    bool page; /* likewise, and it is a document: JSON, unless there is a */
    const char *type;
    bool whatever_it_takes; /* in memory: what was changed is told */
};

/* The next bytes of a streamed body. ERR_AGAIN: none until connection_wake(); ERR_NOT_FOUND: that was all. */
typedef enum err stream_read_fn(
    struct request *request, void *at, size_t capacity, size_t *size_out);

/* server/http/commands.c's */
struct commands {
    struct op_client client; /* open if it has a host */
    struct buffer reply; /* to the last command, in RESP; `failed`: it is lost for want of memory */
    ticket_t ticket;
    bool submitting, submitted, answered, writes;
};

/* Called when all server-sent events so far have left. It may put more events or end them; if it does neither, it is
 * called again after connection_wake(). */
typedef void events_more_fn(struct request *request);

/* server/http/events.c's */
struct events {
    bool begun; /* false: the response is of another kind */
    events_more_fn *more;
    struct buffer out;
    uint64_t sent_ns;
    bool last; /* the response ends when `out` has left */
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
    bool audit_due, audited; /* it has the right to something that gets a line; it has its line */
    bool judged; /* request_has_rights() was asked */
    struct waiter review; /* request_keep_checking()'s, with: */
    const char *review_needs;
    bool counts_itself; /* it has become a command, which is counted in its bucket */
    bool probes; /* server/observe/probe.h */
    bool remote_active;
    bool throttled; /* waits for room since began_ns */
    bool waits_for_ticket;
    enum auth_result auth;
    struct user *user; /* held, once `auth` is AUTH_OK; NULL on a public route */
    bool awaits_users; /* `auth` is AUTH_WAIT because this node does not know them yet */
    enum http_method method;
    struct web_asset asset;
    bool has_bucket; /* named; bucket_known: `bucket` is its id */
    bool bucket_known;
    uint16_t bucket;
    char bucket_name[NODE_BUCKET_NAME_MAX + 1];
    size_t key_size;
    struct buffer body;
    size_t counted; /* of server.client_bytes */
    struct buffer value; /* of an answer that has to wait, or came from another node */
    char code[64], message[256]; /* of an answer from another node */
    struct node_request remote;
    struct commands commands;
    struct txn *txn; /* server/http/txn.c's */
    struct operation operation;
    bool users_restored; /* server/http/restore.c's */
    bool compares; /* the entries, or the kind of a bucket, with what is here; likewise */
    bool own_acquires; /* operation.own waits for the right */
    struct transfer {
        uint16_t first, last, range; /* the ranges to hand over, and the one that is being asked */
        uint16_t passes, done, open; /* the counts are of this pass */
    } transfer;
    struct outcome outcome;
    struct ticket_waiter waiter;
    uint64_t began_ns;
    struct node_backup *backup;
    struct converter *older; /* converts the backup for an older command; else NULL */
    uint64_t news_seen; /* of /status/stream: as in news_next() */
    struct events events;
    struct changefeed *feed; /* server/http/watch.c's */
    stream_read_fn *read; /* of a streamed response; else NULL */
    uint8_t key[KEY_SIZE_MAX]; /* last: it is not zeroed for each request */
};

enum phase {
    PHASE_HEAD, /* waits for a request, or for the rest of its head */
    PHASE_BODY,
    PHASE_RUN, /* the request is whole, and has no response yet */
    PHASE_SEND,
    PHASE_LINGER, /* half closed: waits for the client to close, so that it reads the last response */
    PHASE_CLOSED, /* on_closed is due */
};

struct connection {
    struct loop_stream stream;
    struct http *http;
    struct list_link link, ready; /* in http.connections and http.ready */
    enum phase phase;
    bool known; /* one of its requests was let in, other than for what is public */
    bool spare; /* it is beyond the limits, and is told nothing but what is public */
    bool served; /* it has had a response */
    bool last; /* it ends behind this response */
    bool streamed; /* nothing more is to be pulled for this response */
    bool ended; /* the client sends no more */
    bool ends_with_client; /* the request is given up then */
    struct user_seat seat; /* of who has sent its last request */
    struct auth_client auth;
    struct share share;
    char address[64]; /* the client's */
    struct sockaddr_storage local; /* the address that the client has reached */
    struct buffer in, out;
    struct bytes body; /* follows `out`; borrowed until the request ends */
    size_t counted; /* of server.http_bytes */
    size_t counted_as_stranger; /* of http.stranger_bytes */
    size_t discarded; /* while lingering */
    size_t unsent; /* bytes that the loop had left to send at sent_ns */
    uint64_t sent_ns;
    uint64_t since_ns; /* start of the pause, the head, the body, or the lingering */
    uint64_t active_ns; /* as late as its client has earned: server/http/places.c */
    struct http_parser parser;
    struct request request;
};

struct http {
    struct server *server;
    struct list connections;
    struct list ready; /* connections that can go on */
    struct list deferred; /* requests that run again in the next turn */
    uint64_t ran_ns; /* time that requests have used of the loop's turn */
    uint64_t stranger_bytes; /* of server.http_bytes: strangers that hold more than a little */
    struct request *backup; /* the one that is being made; NULL: none */
    struct live *live; /* server/http/live.c's; NULL: nobody follows the status */
    bool stopping;
    bool awaits_users; /* some request may */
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
    uint8_t *key_at; /* of one that holds a key: PARAMETER_KEY_MAX bytes, instead of: */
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

/* Leaves *number alone if the parameter is absent; false: it is no number within the bounds. */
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

/* It owes a response. */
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
/* That may be done from within a long command: no handler is at work for the connection. */
bool connection_may_nest(struct loop_stream *stream);
void connection_on_verdict(struct connection *connection, enum auth_result result);
void connection_check_time(struct connection *connection);

/* ---- server/http/places.c ---- */

enum http_place { HTTP_PLACE_NONE, HTTP_PLACE_USUAL, HTTP_PLACE_SPARE };
/* For a new connection; another may be closed for it. */
enum http_place place_find(struct http *http, uint32_t source);
/* Its request's head was checked, or the password in it. The outcome may be decided. */
void place_note_request(struct connection *connection);
/* So many bytes have come from its client, or were taken by it. */
void place_note_bytes(struct connection *connection, size_t size);
/* Keeps server.http_bytes in step with its buffers; strangers may be closed. */
void place_count_memory(struct connection *connection);

/* ---- server/http/head.c ---- */

/* Finds the route, and decides the outcome if the request is refused. */
void request_check_head(struct request *request);
/* The password was checked, or is being checked. */
void request_take_auth(struct request *request, enum auth_result result);

/* server/http/login.c */
/* Finds out who sends it. After AUTH_WAIT connection_on_verdict() follows. */
enum auth_result request_log_in(struct request *request);
/* Goes on with requests that have awaited the users, and ends those of users that were deleted. */
void logins_turn(struct http *http);

/* ---- server/http/request.c ---- */

void request_begin(struct request *request, struct http *http, const struct http_head *head);
/* Each parameter at most once, and no other. */
enum err request_query(struct request *request, struct parameter *parameters, size_t count);
/* For a route without parameters. False: there is a query, and the outcome is 400 with `refusal`. */
bool request_has_no_query(struct request *request, const char *refusal);
void request_take_body(struct request *request, struct bytes data);
void request_run(struct request *request);
/* Takes back all that is under way, and frees all; harmless if it has ended. */
void request_end(struct request *request);
/* Frees the operation that a handler has begun, and cancels it if it is still under way. */
void request_end_operation(struct request *request);
/* For the callback of that operation: frees it, and sends request->outcome. */
void request_finish(struct request *request);
/* For callbacks: the request runs again, soon. */
void request_retry(struct request *request);
/* For handlers: it runs again in the next turn; or when there is room for writes, until its deadline. */
void request_defer(struct request *request);
/* For a request that has a backup: returns whether its stream can go on. */
bool request_backup_has_news(struct request *request);
void request_wait_for_room(struct request *request);
/* Keeps server.client_bytes in step with the buffers. */
void request_count_bytes(struct request *request);
/* May the request hold `all`, `more` of which is new? False: the memory of clients is used up, and the outcome says so.
 * A little may everybody. */
bool request_has_room(struct request *request, size_t all, size_t more);

/* ---- server/http/rights.c; false: the outcome is decided ---- */

/* Its user has what its route needs. */
bool request_has_rights(struct request *request);
/* And this, in the form of struct route_needs. */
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
/* `writes`: an unknown fate is 504, not 503. False: no room; the handler runs again, or the outcome is decided. */
bool request_submit(struct request *request, uint32_t argc, const struct bytes *argv, bool writes);
/* Holds the outcome until the reply's ticket is done; a ticket that fails replaces the outcome. The request runs again
 * if it has had to wait (`waits_for_ticket`). */
void request_await(struct request *request);
/* True, once for each command: its reply may be told. False: the handler runs again, or the outcome is decided. */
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
/* The error of a command, taken apart or as the text of its reply. The message is copied. */
struct outcome outcome_of_answer(
    struct request *request, enum answer_error error, struct bytes message);
struct outcome outcome_of_failure(struct request *request, const struct answer_failure *failure);
struct outcome outcome_of_reply(struct request *request, struct bytes text);

/* ---- server/http/response.c; `fields` are whole lines ---- */

/* The connection advances at the end of the turn. */
void connection_wake(struct connection *connection);
/* Without a response, or the rest of it. */
void connection_close(struct connection *connection);
/* Tells request->outcome. */
void request_answer(struct request *request);
/* Likewise a 200 or 304 that caches may keep; `body` outlives the request. */
void request_answer_cached(
    struct request *request, const char *fields, const char *type, struct bytes body);
/* 200, with a body that is pulled as the client takes it. */
void request_stream(
    struct request *request, const char *fields, const char *type, stream_read_fn *read);
/* The last response of a connection whose framing or pace is refused. */
void response_refusal(struct buffer *out, unsigned status, const char *reason);

/* ---- server/http/events.c ---- */

/* Answers 200. The response lasts until request_end_events(), the client closes, or the server stops. With `more`
 * NULL, the caller puts events as they come, and checks request_events_waiting() itself. */
void request_begin_events(struct request *request, events_more_fn *more);
/* `id` and `data` have no line ends. What is NULL or empty is left out: an event without data only tells its id. */
void request_put_event(
    struct request *request, const char *name, struct bytes id, struct bytes data);
/* The response ends behind the events that were put. */
void request_end_events(struct request *request);
/* Sends a comment if there has been no event for a while, so that nobody on the way takes the connection for dead. */
void request_keep_events_alive(struct request *request);

/* Bytes of events that have not left. */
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
/* True: request->bucket is known, or a node alone is to make it (sets *make_out; NULL: none is made). False: the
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

/* server/http/audit.c; only while the audit is on. Status 0: the request ends without an answer. */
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
/* Tells the followers what is new, once a second. */
void live_turn(struct http *http);
/* Frees the report; there must be no followers. */
void live_close(struct http *http);

/* server/http/own.c */
void request_list_buckets(struct request *request);
void request_run_bucket(struct request *request);
void request_run_own(struct request *request);
void request_show_directory(struct request *request);
/* The server stops: who waits for a right hears that it will not get it here. */
void request_stop_waiting(struct request *request);

/* server/http/txn.c */
void request_run_txn(struct request *request);
/* Memory that it takes; NULL: none. */
size_t txn_bytes(const struct txn *txn);
void txn_free(struct txn *txn);

#endif
