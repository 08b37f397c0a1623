#include "cluster/node/level.h"
#include "server/http/internal.h"

#include <arpa/inet.h>
#include <stdio.h>

/* The head of a request: its route, and whether it may be served (Host, Origin, password, method). The first refusal
 * counts, and is told when the body has been read, so that the connection stays in step. */

enum route_tail { TAIL_NONE, TAIL_KEY, TAIL_BUCKET_KEY, TAIL_ID };
enum { AT_ROOT = 1, IN_BUCKET = 2, ANYWHERE = AT_ROOT | IN_BUCKET };
#define READ "GET, HEAD"

static const struct route routes[] = {
    {"/kv/", ANYWHERE, TAIL_KEY, READ ", PUT, DELETE", request_run_key, ROUTE_PUTS | ROUTE_COUNTED,
        0, {.read = "get KEY", .write = "set KEY", .delete = "del KEY"}},
    {"/kv", ANYWHERE, TAIL_NONE, READ, request_list_keys, ROUTE_COUNTED, 0, {.read = "scan"}},
    {"/txn", ANYWHERE, TAIL_NONE, "POST", request_run_txn, ROUTE_POSTS, 0,
        {.write = NEEDS_NO_MORE}},
    {"/resp", ANYWHERE, TAIL_NONE, "POST", request_run_pipeline, ROUTE_POSTS, 0,
        {.write = NEEDS_NO_MORE}},
    {"/watch", ANYWHERE, TAIL_NONE, "GET", request_run_watch, ROUTE_STREAMS, 0,
        {.read = "duramen.watch"}},
    {"/route/", ANYWHERE, TAIL_KEY, READ, request_tell_way, 0, 0, {.read = "cluster|keyslot"}},
    {"", IN_BUCKET, TAIL_NONE, READ ", PUT, DELETE", request_run_bucket, ROUTE_PUTS, 0,
        {.read = "bucket|info BUCKET", .write = NEEDS_NO_MORE, .delete = "bucket|drop BUCKET"}},
    {"/own/", IN_BUCKET, TAIL_KEY, READ ", POST, DELETE", request_run_own, 0, 0,
        {.read = "own.check KEY", .write = NEEDS_NO_MORE, .delete = "own.release KEY"}},
    {"/own", IN_BUCKET, TAIL_NONE, READ, request_list_keys, ROUTE_OBJECTS, 0, {.read = "scan"}},
    {"/buckets", AT_ROOT, TAIL_NONE, READ, request_list_buckets, 0, 0, {.read = "bucket|list"}},
    {"/directory/", AT_ROOT, TAIL_BUCKET_KEY, READ, request_show_directory, 0, 0,
        {.read = "own.info KEY"}},
    {"/publish/", AT_ROOT, TAIL_KEY, "POST", request_publish, ROUTE_POSTS, 0,
        {.write = "publish KEY"}},
    {"/subscribe", AT_ROOT, TAIL_NONE, "GET", request_subscribe, ROUTE_STREAMS, 0,
        {.read = NEEDS_NO_MORE}},
    {"/status", AT_ROOT, TAIL_NONE, READ, request_show_status, ROUTE_WHILE_BUSY, 0,
        {.read = "info"}},
    {"/status/stream", AT_ROOT, TAIL_NONE, "GET", request_follow_status, ROUTE_STREAMS, 0,
        {.read = "info"}},
    {"/metrics", AT_ROOT, TAIL_NONE, READ, request_show_metrics, ROUTE_WHILE_BUSY, 0,
        {.read = "info"}},
    {"/history", AT_ROOT, TAIL_NONE, READ, request_show_history, 0, 0, {.read = "info"}},
    {"/activity", AT_ROOT, TAIL_NONE, READ, request_show_activity, 0, 0, {.read = "info"}},
    {"/health/live", AT_ROOT, TAIL_NONE, READ, request_show_live, ROUTE_PUBLIC | ROUTE_WHILE_BUSY,
        0, {.read = NEEDS_NO_MORE}},
    {"/health/ready", AT_ROOT, TAIL_NONE, READ, request_show_ready, ROUTE_PUBLIC | ROUTE_WHILE_BUSY,
        0, {.read = NEEDS_NO_MORE}},
    {"/health/synced", AT_ROOT, TAIL_NONE, READ, request_show_synced,
        ROUTE_PUBLIC | ROUTE_WHILE_BUSY, 0, {.read = NEEDS_NO_MORE}},
    {"/backup", AT_ROOT, TAIL_NONE, "GET", request_run_backup,
        ROUTE_EVERYWHERE | ROUTE_STREAMS | ROUTE_OWN_ORIGIN, 0, {.read = "acl|list, dump"}},
    {"/backup/cut", AT_ROOT, TAIL_NONE, "GET", request_make_cut,
        ROUTE_EVERYWHERE | ROUTE_OWN_ORIGIN, 0, {.read = "acl|list, dump"}},
    {"/backup/log", AT_ROOT, TAIL_NONE, "PUT", request_read_log, ROUTE_EVERYWHERE | ROUTE_PUTS, 0,
        {.write = "acl|list, dump"}},
    {"/backup/verified", AT_ROOT, TAIL_NONE, "POST", request_record_backup, ROUTE_EVERYWHERE,
        NODE_BACKUP_VERIFIED, {.write = "acl|list, dump"}},
    {"/restore/", AT_ROOT, TAIL_ID, "POST, PUT", request_run_restore, ROUTE_PUTS | ROUTE_EVERYWHERE,
        0, {.write = "bucket|create BUCKET, restore"}},
    {"/admin/compact", AT_ROOT, TAIL_NONE, "POST", request_compact, 0, 0, {.write = "config|set"}},
    {"/admin/secret", AT_ROOT, TAIL_NONE, READ, request_show_secret, 0, 0, {.read = "config|get"}},
    /* who chooses the secret can be a node, and so may do all that any user may */
    {"/admin/secret/rotate", AT_ROOT, TAIL_NONE, "POST, PUT", request_rotate_secret, ROUTE_PUTS, 0,
        {.write = "config|set, acl|setuser"}},
    {"/admin/reload", AT_ROOT, TAIL_NONE, "POST", request_reload, 0, 0, {.write = "config|set"}},
    {"/admin/drain", AT_ROOT, TAIL_NONE, "POST", request_drain, 0, 0, {.write = "cluster|forget"}},
    {"/admin/member/remove", AT_ROOT, TAIL_NONE, "POST", request_run_admin, 0, NODE_MEMBER_REMOVE,
        {.write = "cluster|forget"}},
    {"/admin/member/replace", AT_ROOT, TAIL_NONE, "POST", request_run_admin, 0, NODE_MEMBER_REPLACE,
        {.write = "cluster|forget"}},
    {"/admin/member/replicas", AT_ROOT, TAIL_NONE, "POST", request_set_replicas, 0,
        NODE_MEMBER_REPLICAS, {.write = "cluster|forget"}},
    {"/admin/leader/transfer", AT_ROOT, TAIL_NONE, "POST", request_run_admin, 0,
        NODE_LEADER_TRANSFER, {.write = "cluster|failover"}},
    {"/admin/move/pause", AT_ROOT, TAIL_NONE, "POST", request_change_moves, 0, NODE_MOVES_CHANGE,
        {.write = "cluster|setslot"}},
    {"/admin/move/resume", AT_ROOT, TAIL_NONE, "POST", request_change_moves, 0, NODE_MOVES_CHANGE,
        {.write = "cluster|setslot"}},
    {"/admin/move/limit", AT_ROOT, TAIL_NONE, "POST", request_change_moves, 0, NODE_MOVES_CHANGE,
        {.write = "cluster|setslot"}},
};
static const struct route asset_route = {
    .allow = READ, .run = request_show_asset, .needs = {.read = NEEDS_NO_MORE}};

static void request_refuse(struct request *request, struct outcome outcome)
{
    if (request->outcome.status == 0) request->outcome = outcome;
}

static void take_key(struct request *request, struct bytes text)
{
    const struct node *node = request->http->server->node;
    /* until the level is known, a command with a long key waits for it */
    size_t most = node_knows_level(node) ? node_key_max(node) : KEY_SIZE_MAX;
    enum err err = http_percent_decode(text, false, request->key, most, &request->key_size);
    if (err == ERR_TOO_LARGE) {
        request_refuse(request, outcome_too_long(request, "key", most));
    } else if (err != OK) {
        request_refuse(request, outcome_of(400, "bad_key", "the key holds a bad percent escape"));
    }
}

/* Takes the name of a bucket off the front of a path. */
static void take_bucket(struct request *request, struct bytes *rest)
{
    const uint8_t *slash = memchr(rest->at, '/', rest->size);
    struct bytes name = bytes_take(rest, slash == NULL ? rest->size : (size_t)(slash - rest->at));
    size_t size = 0;
    uint64_t number;
    if (http_percent_decode(
            name, false, (uint8_t *)request->bucket_name, NODE_BUCKET_NAME_MAX, &size) != OK ||
        size == 0 || memchr(request->bucket_name, 0, size) != NULL)
        request_refuse(request, outcome_bad_bucket());
    if (bytes_decimal(bytes_of(request->bucket_name, size), NODE_BUCKETS_NUMBERED - 1, &number)) {
        request->bucket = (uint16_t)number;
    } else {
        request->has_bucket = true;
    }
}

/* The id of a restore stands where other requests have their key. */
static void take_id(struct request *request, struct bytes id)
{
    bool valid = id.size > 0 && id.size <= FILL_ID_MAX;
    bool has_scope = fill_scope(id) != NODE_ALL_BUCKETS;
    for (size_t i = 0; i < id.size && valid && !has_scope; i++)
        valid = memchr("0123456789abcdef", id.at[i], 16) != NULL;
    if (valid) {
        take_key(request, id);
    } else {
        request_refuse(request,
            outcome_of(400, "bad_id", "a restore is named by up to 64 hexadecimal digits"));
    }
}

/* NULL: there is nothing at this path. */
static const struct route *find_route(struct request *request)
{
    struct bytes path = request->head->target.path, buckets = bytes_of_text("/buckets/");
    unsigned place = AT_ROOT;
    if (path.size > buckets.size && bytes_have_prefix(path, buckets)) {
        place = IN_BUCKET;
        path = bytes_skip(path, buckets.size);
        take_bucket(request, &path);
    }
    for (size_t i = 0; i < sizeof routes / sizeof routes[0]; i++) {
        const struct route *route = &routes[i];
        struct bytes start = bytes_of_text(route->path);
        if ((route->places & place) == 0 || !bytes_have_prefix(path, start)) continue;
        if (route->tail == TAIL_NONE && path.size > start.size) continue;
        struct bytes tail = bytes_skip(path, start.size);
        if (route->tail == TAIL_BUCKET_KEY) {
            take_bucket(request, &tail);
            if (tail.size == 0) return NULL;
            take_key(request, bytes_skip(tail, 1));
        }
        if (route->tail == TAIL_KEY) take_key(request, tail);
        if (route->tail == TAIL_ID) take_id(request, tail);
        return route;
    }
    bool asset = place == AT_ROOT && path.size > 0 && web_asset_find(path, &request->asset);
    return asset ? &asset_route : NULL;
}

static bool is_host_of(const char *address, struct bytes name)
{
    struct bytes host;
    return address != NULL && http_host_parse(bytes_of_text(address), &host) == OK &&
        bytes_equal_nocase(name, host);
}

/* A name in our own list, or the very address the client has reached us at. What a page of another
 * site can make a browser send here is a name it controls (DNS rebinding), never one of these. */
static bool is_own_name(struct request *request, struct bytes name)
{
    struct server *server = request->http->server;
    if (bytes_is_word(name, "localhost") || bytes_is_word(name, "127.0.0.1") ||
        bytes_is_word(name, "::1"))
        return true;
    if (is_host_of(server->config.http, name) || is_host_of(server->config.tls_http, name))
        return true;
    /* where HTTP listens on all addresses, clients are directed to this name */
    if (is_host_of(server->config.peer, name) || is_host_of(server->config.advertise_peer, name))
        return true;
    if (is_host_of(server->config.advertise_http, name) ||
        is_host_of(server->config.advertise_tls_http, name))
        return true;
    const char *allowed = server->config.allowed_hosts;
    if (allowed != NULL && http_list_has(bytes_of_text(allowed), name)) return true;
    char text[64];
    if (name.size >= sizeof text) return false;
    memcpy(text, name.at, name.size);
    text[name.size] = 0;
    const struct sockaddr_storage *local = &connection_of(request)->local;
    struct in_addr four;
    struct in6_addr six;
    if (local->ss_family == AF_INET && inet_pton(AF_INET, text, &four) == 1)
        return four.s_addr == ((const struct sockaddr_in *)local)->sin_addr.s_addr;
    if (local->ss_family != AF_INET6) return false;
    const struct in6_addr *own = &((const struct sockaddr_in6 *)local)->sin6_addr;
    if (inet_pton(AF_INET6, text, &six) == 1) return memcmp(&six, own, sizeof six) == 0;
    return inet_pton(AF_INET, text, &four) == 1 && IN6_IS_ADDR_V4MAPPED(own) &&
        memcmp(own->s6_addr + 12, &four, 4) == 0;
}

/* The names of the certificate are ours, too. They take longest to look through. */
static bool host_allowed(struct request *request, struct bytes host)
{
    struct bytes name;
    return http_host_parse(host, &name) == OK &&
        (is_own_name(request, name) || loop_has_name(&connection_of(request)->stream, name));
}

/* RFC 9110, 14.5: who ignored that a body is a part, would take it for the whole. */
static void check_body(struct request *request)
{
    request->uses_body = (request->route->flags & ROUTE_POSTS) != 0 ||
        ((request->route->flags & ROUTE_PUTS) != 0 && request->method == METHOD_PUT);
    if (!request->uses_body) return;
    if (request->head->partial)
        request_refuse(request,
            outcome_of(400, "partial_body",
                "a part of a value cannot be written: send all of it, without Content-Range"));
    if (!request->head->encoded) return;
    request_refuse(request,
        outcome_of(415, "encoded_body",
            "the body is taken as it is: send it without Content-Encoding, or without the header "
            "if the encoded bytes are the value"));
}

/* A browser sends no Origin with the GET of an image or a link. */
static bool is_from_another_origin(const struct http_head *head)
{
    struct bytes origin;
    if (head->origin.at == NULL) return head->cross_origin;
    return http_origin_host(head->origin, &origin) != OK || !bytes_equal_nocase(origin, head->host);
}

static void check_browser(struct request *request)
{
    struct bytes authority = request->head->target.authority;
    if (request->head->repeated) {
        request_refuse(request,
            outcome_of(
                400, "bad_request", "a header field that may be given only once came twice"));
        return;
    }
    /* in absolute form the target's authority counts, and Host with it */
    if ((request->head->host.at != NULL && !host_allowed(request, request->head->host)) ||
        (authority.size > 0 && !host_allowed(request, authority))) {
        request_refuse(request,
            outcome_of(
                421, "wrong_host", "this Host is not served here; add it with --allowed-hosts"));
        return;
    }
    bool needs_own_origin = request_changes_state(request) ||
        (request->route != NULL && (request->route->flags & ROUTE_OWN_ORIGIN) != 0);
    if (needs_own_origin && is_from_another_origin(request->head))
        request_refuse(request,
            outcome_of(
                403, "foreign_origin", "writes and backups from another origin are refused"));
}

static void check_quotas(struct request *request)
{
    struct user *user = request->user;
    bool seated = seat_take(&connection_of(request)->seat, user);
    if (seated && rate_take(user, request->http->server->now_ns) == RATE_WITHIN) return;
    struct answer_failure failure = seated ? rate_refusal(user) : seat_refusal(user);
    if (request->outcome.status == 0) request->outcome = outcome_of_failure(request, &failure);
}

void request_take_auth(struct request *request, enum auth_result result)
{
    static const struct outcome refusals[] = {
        [AUTH_WRONG] = {401, "unauthorized", "a password is needed",
            .challenge = "Basic realm=\"duramen\", charset=\"UTF-8\""},
        [AUTH_LIMITED] = {429, "too_many_attempts",
            "too many wrong passwords from this address; try again later", .retry_s = 1},
        [AUTH_BUSY] = {503, "busy", "too many passwords are being checked; try again",
            .retry_s = 1},
    };
    request->auth = result;
    if (result == AUTH_OK) {
        check_quotas(request);
    } else if (result == AUTH_BUSY && request->http->server->op.users_unsure) {
        request_refuse(request,
            outcome_busy(request_is_salvage(request) ? USERS_UNKNOWN_TEXT
                    "; if those are lost, restart it with --rescue"
                                                     : USERS_UNKNOWN_TEXT,
                1));
    } else if (result != AUTH_WAIT) {
        request_refuse(request, refusals[result]);
    }
}

static void check_password(struct request *request)
{
    if (request->route == NULL || (request->route->flags & ROUTE_PUBLIC) == 0)
        request_take_auth(request, request_log_in(request));
}

static void check_method(struct request *request)
{
    const struct route *route = request->route;
    struct bytes method = bytes_of_text(http_method_names[request->method]);
    /* a path that only takes bodies has nothing to be read */
    if (route == NULL || ((route->flags & ROUTE_POSTS) != 0 && !request_changes_state(request))) {
        request_refuse(request, outcome_of(404, "not_found", "there is nothing at this path"));
    } else if (http_list_has(bytes_of_text(route->allow), method)) {
        check_body(request);
    } else {
        request_refuse(
            request, outcome_of(405, "method_not_allowed", "this path does not take this method"));
    }
}

/* The request line has room for the longest key with each byte escaped, and for nothing else of that length. */
static void check_length(struct request *request)
{
    enum { PATH_USUAL_MAX = 8192 };
    if (request->head->target.path.size <= PATH_USUAL_MAX) return;
    if (request->route != NULL && request->outcome.status == 0) return;
    snprintf(request->message, sizeof request->message,
        "the path is longer than %d bytes, and not for a key within the limit of %zu bytes",
        PATH_USUAL_MAX, node_key_max(request->http->server->node));
    request->outcome = outcome_of(414, "target_too_long", request->message);
}

void request_check_head(struct request *request)
{
    request->route = find_route(request);
    check_length(request);
    check_browser(request);
    if (request->outcome.status == 421 || request->outcome.status == 403) return;
    check_password(request);
    check_method(request);
}
