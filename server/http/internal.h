#ifndef SERVER_HTTP_INTERNAL_H
#define SERVER_HTTP_INTERNAL_H

#include <microhttpd.h>

#include "cluster/node/backup.h"
#include "cluster/op/bucket.h"
#include "cluster/op/entry.h"
#include "cluster/op/fill.h"
#include "cluster/op/own.h"
#include "cluster/op/own_view.h"
#include "cluster/op/page.h"
#include "server/http/gate.h"
#include "server/http/http.h"
#include "server/http/parse.h"
#include "server/redis/session.h"
#include "web/assets.h"

/* What server/http/http.c and server/http/data.c share. */

enum { ADMISSION_MS = 2000 }; /* the request deadline */
#define MILLISECOND UINT64_C(1000000)

enum route {
    ROUTE_NONE,
    ROUTE_KEY,
    ROUTE_KEYS,
    ROUTE_WAY,
    ROUTE_TXN,
    ROUTE_BUCKETS,
    ROUTE_BUCKET,
    ROUTE_OWN,
    ROUTE_DIRECTORY,
    ROUTE_STATUS,
    ROUTE_STATUS_STREAM,
    ROUTE_METRICS,
    ROUTE_LIVE,
    ROUTE_READY,
    ROUTE_BACKUP,
    ROUTE_RESTORE,
    ROUTE_ADMIN,
    ROUTE_COMPACT,
    ROUTE_PAGE,
};

enum step {
    STEP_NEW, /* nothing decided yet */
    STEP_AUTH, /* auth_check() will tell; suspended as soon as there is nothing else to do */
    STEP_BODY, /* body is arriving, or all is there */
    STEP_ADMISSION, /* suspended: no room for the write yet */
    STEP_COMMIT, /* suspended: `outcome` is decided and waits for its ticket */
    STEP_REMOTE, /* suspended: other nodes are asked */
    STEP_ANSWER, /* `outcome` may be told */
    STEP_BACKUP, /* suspended: a backup looks for its moment */
    STEP_STREAM, /* a backup is being sent, or the status as it changes */
};

enum method { METHOD_GET, METHOD_HEAD, METHOD_PUT, METHOD_DELETE, METHOD_POST, METHOD_OTHER };

/* What will be answered. */
struct outcome {
    unsigned status;
    const char *code; /* of an error */
    const char *message;
    const char *allow;
    const char *challenge; /* WWW-Authenticate */
    const char *encodings; /* Accept-Encoding: those that a body may have */
    uint64_t version; /* ETag, if not 0 */
    uint64_t size; /* 304: of the value that is not sent */
    unsigned retry_s;
    bool value; /* request.value is the body */
    bool page; /* and it is JSON */
    bool whatever_it_takes; /* in memory: what was changed is told */
};

/* Between the gate and a connection of the library; outlives either. */
struct link {
    struct http *http;
    struct gate *gate; /* NULL: the client is gone */
    struct MHD_Connection *connection;
    struct request *request;
    int fd;
    bool known; /* the library has reported the connection */
    struct link *next, *previous;
};

struct request {
    struct http *http;
    struct link *link;
    enum step step;
    enum method method;
    bool suspended;
    bool answered;
    bool waits_for_ticket;
    bool has_only_read; /* whatever becomes of the ticket, nothing was changed */
    enum auth_result auth;
    struct buffer target_text;
    struct http_target target;
    enum route route;
    struct web_asset asset;
    bool has_bucket; /* named; bucket_known: `bucket` is its id */
    bool bucket_known;
    uint16_t bucket;
    char bucket_name[NODE_BUCKET_NAME_MAX + 1];
    uint8_t key[KEY_SIZE_MAX];
    size_t key_size;
    struct buffer body;
    size_t counted; /* of server.client_bytes */
    struct buffer value; /* of an answer that has to wait, or came from another node */
    char code[64], message[256]; /* of an answer from another node */
    bool remote_active;
    struct node_request remote;
    struct entry_request entry;
    struct bucket_request bucket_request;
    struct page *page; /* keys that are asked for */
    struct txn *txn; /* server/http/txn.c's */
    struct fill *fill; /* server/http/restore.c's */
    bool compares; /* bucket_request.settings with those of the bucket that is found; likewise */
    /* server/http/own.c's, each while it is under way: */
    struct own_request *own;
    bool own_acquires; /* it waits for the right */
    struct own_view_request *own_view;
    struct bucket_change *bucket_change;
    enum node_admin admin;
    uint32_t admin_range, admin_last; /* still to be asked: these */
    uint32_t admin_done;
    struct outcome outcome;
    struct ticket_waiter waiter;
    uint64_t began_ns;
    struct request *next_admission;
    bool in_admission;
    bool overdue; /* has waited for its turn for longest: runs now */
    struct node_backup *backup;
    struct news_reader *reader; /* of the status as it changes */
    uint64_t backup_by_ns, backup_tried_ns; /* waits for its turn until then; looked last then */
    struct request *next_stream;
    /* header fields, as the library holds them */
    struct bytes host, origin, if_match, if_none_match, authorization, client, sequence;
    struct buffer lists[2]; /* if_match, if_none_match, if they came on several lines */
    bool repeated; /* another one of these came twice */
    bool partial; /* there is a Content-Range */
    bool encoded; /* Content-Encoding names something else than identity */
};

struct http {
    struct server *server;
    struct gates *gates;
    struct MHD_Daemon *daemon;
    int daemon_fd;
    bool library; /* MHD_run() has something to do */
    bool running; /* inside turn(): no recursion */
    struct link *links;
    struct request *admission; /* wait for room, or (STEP_BODY) for their turn */
    uint64_t turn_ns; /* when turn() began */
    uint64_t ran_ns; /* what requests have used of the loop's turn */
    struct request *backup; /* the one that is being made; NULL: none */
    struct request *backups_waiting; /* for their turn, the newest first */
    struct live *live; /* server/http/live.c's; NULL: nobody follows the status */
    bool stopping;
    uint64_t swept_ns;
    struct http_stats stats;
};

/* The value of a query parameter, decoded; a parameter that comes twice is refused. */
struct parameter {
    const char *name;
    bool found;
    uint8_t at[KEY_SIZE_MAX + 256];
    size_t size;
};

/* ---- server/http/http.c ---- */

/* Monotonic, of this very moment. */
uint64_t http_now_ns(const struct http *http);
/* By its method: all but GET and HEAD. */
bool request_changes_state(const struct request *request);
/* Its body is stored or read. */
bool request_uses_body(const struct request *request);
/* The library leaves the request alone until it is resumed; then handle() goes on at `step`. */
void request_suspend(struct request *request);
void request_resume(struct request *request);
/* Suspended until retry_admissions() finds that it may go on. */
void request_enter_admission(struct request *request);
void request_leave_admission(struct request *request);
/* Keeps server.client_bytes in step with the buffers. */
void request_count_bytes(struct request *request);
/* Each parameter at most once, and no other. */
enum err request_query(struct request *request, struct parameter *parameters, size_t count);
struct bytes parameter_value(const struct parameter *parameter);
/* An error to be told. */
struct outcome outcome_of(unsigned status, const char *code, const char *message);
struct outcome outcome_err(enum err err);
struct outcome outcome_no_bucket(void);
struct outcome outcome_bad_bucket(void);
/* What an error of a command means here. The message is copied. */
struct outcome outcome_of_answer(
    struct request *request, enum answer_error error, struct bytes message);
struct MHD_Response *response_of(struct bytes body);
void response_header(struct MHD_Response *response, const char *name, const char *value);
enum MHD_Result request_queue(
    struct request *request, unsigned status, const char *type, struct MHD_Response *response);
enum MHD_Result request_answer_buffer(
    struct request *request, unsigned status, const char *type, struct buffer *body);
/* Tells request->outcome. */
enum MHD_Result request_answer(struct request *request);
enum MHD_Result request_answer_error(
    struct request *request, unsigned status, const char *code, const char *message);
enum MHD_Result request_answer_err(struct request *request, enum err err);
/* May the request hold `all`, `more` of which is new? False: the memory of clients is used up, and the outcome says so.
 * A little may everybody. */
bool request_has_room(struct request *request, size_t all, size_t more);
/* The body of the answer to come; over the memory of clients the outcome becomes an error. */
void request_take_value(struct request *request, struct bytes value);

/* ---- server/http/head.c ---- */

/* The head is complete: fills in what it says, and decides the outcome if the request is refused. */
enum MHD_Result request_start(struct request *request, const char *method);
/* The outcome, unless there is one. */
void request_refuse(struct request *request, struct outcome outcome);
/* The password was checked, or is being checked. */
void request_take_auth(struct request *request, enum auth_result result);

/* ---- server/http/data.c: keys, pages of them, and what changes the cluster ---- */

enum MHD_Result request_run_key(struct request *request);
enum MHD_Result request_list_keys(struct request *request);
enum MHD_Result request_start_admin(struct request *request);
enum MHD_Result request_compact(struct request *request);
/* A request that waits is suspended, and goes on at `step`. */
void request_go_on(struct request *request, enum step step);
/* Somebody else will let it go on. */
enum MHD_Result request_wait(struct request *request);
/* It is tried again for a while. */
enum MHD_Result request_wait_for_room(struct request *request);
/* What waits for the ticket may be told. False: not yet, the request goes on at STEP_BODY. If it comes to nothing, the
 * outcome says so. */
bool request_confirm(struct request *request, ticket_t ticket, bool writes);
/* request->bucket is known; *make_out: a node alone is to make it. False: it is answered, or waits for other nodes and
 * comes back; return *result_out. */
bool request_has_bucket(
    struct request *request, bool make, bool *make_out, enum MHD_Result *result_out);
/* Nobody waits for what other nodes were asked. */
void request_cancel_remote(struct request *request);

/* ---- server/http/live.c: the status as it changes ---- */

enum MHD_Result request_follow_status(struct request *request);
/* It is over: nothing more is sent to the request. */
void request_unfollow(struct request *request);
/* Tells who follows what is new, once a second. */
void live_turn(struct http *http);
/* The server stops: all that follow come to their end. */
void live_stop(struct http *http);

/* ---- server/http/restore.c: a step of filling the cluster from a backup ---- */

enum MHD_Result request_run_restore(struct request *request);
/* ---- server/http/way.c ---- */

enum MHD_Result request_tell_way(struct request *request);

/* ---- server/http/own.c: buckets of a kind, and the right to the keys of directories ---- */

enum MHD_Result request_list_buckets(struct request *request);
enum MHD_Result request_run_bucket(struct request *request);
enum MHD_Result request_run_own(struct request *request);
enum MHD_Result request_show_directory(struct request *request);
/* Nobody waits for what these have begun: a place in a queue is given up. */
void request_cancel_own(struct request *request);
/* The server stops: who waits for a right hears that it will not get it here. */
void request_stop_waiting(struct request *request);

/* ---- server/http/txn.c ---- */

/* Comes again whenever something it waited for is there. */
enum MHD_Result request_run_txn(struct request *request);
/* Memory that it takes; NULL: none. */
size_t txn_bytes(const struct txn *txn);
void txn_free(struct txn *txn);

#endif
