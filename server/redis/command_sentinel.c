#include <stdio.h>
#include <stdlib.h>

#include "resp/glob.h"
#include "server/redis/command.h"
#include "server/redis/probes.h"
#include "server/redis/sentinel.h"

/* The commands of a Sentinel. Any name of a service means this cluster.
 *
 * Some clients read the fields of an instance by their places: name, ip, port, runid and flags come first. */

enum { NUMBER_SIZE = 24 };

/* One SENTINEL command, with the cluster as its client sees it. */
struct request {
    struct call *call;
    const struct session *session;
    const struct sentinel_view *view;
    struct instance master;
};

/* ---- replicas and other Sentinels ---- */

static bool find_other(
    const struct request *request, uint32_t index, bool as_sentinel, struct instance *out)
{
    const struct node_member *member = &request->view->members[index];
    return member->number != (as_sentinel ? request->view->self->number : request->master.number) &&
        sentinel_instance(request->session, request->view, member, as_sentinel, out);
}

static uint32_t count_others(const struct request *request, bool as_sentinel)
{
    struct instance other;
    uint32_t count = 0;
    for (uint32_t i = 0; i < request->view->count; i++)
        count += find_other(request, i, as_sentinel, &other);
    return count;
}

static void reply_number_field(struct call *call, const char *name, uint64_t number)
{
    answer_text(&call->answer, name);
    answer_decimal(&call->answer, number);
}

/* `more` fields follow. */
static void begin_instance(struct call *call, const struct instance *instance, struct bytes name,
    const char *flags, uint64_t more)
{
    answer_map(&call->answer, 5 + more);
    reply_bytes_field(call, "name", name);
    reply_text_field(call, "ip", instance->endpoint.host);
    reply_number_field(call, "port", instance->endpoint.port);
    answer_text(&call->answer, "runid");
    endpoint_reply_id(call, instance->number);
    reply_text_field(call, "flags", flags);
}

/* Their ROLE is master, for which most clients refuse a replica and fail. `disconnected` keeps those at their master;
 * the others do not look at it, and read from these nodes. */
static void reply_replicas(const struct request *request)
{
    struct call *call = request->call;
    answer_array(&call->answer, count_others(request, false));
    for (uint32_t i = 0; i < request->view->count; i++) {
        struct instance replica;
        char name[sizeof replica.endpoint.host + NUMBER_SIZE];
        if (!find_other(request, i, false, &replica)) continue;
        snprintf(name, sizeof name, "%s:%u", replica.endpoint.host, replica.endpoint.port);
        begin_instance(call, &replica, bytes_of_text(name),
            replica.is_reached ? "slave,disconnected" : "s_down,slave,disconnected", 3);
        reply_text_field(call, "master-link-status", replica.is_reached ? "ok" : "err");
        reply_text_field(call, "master-host", request->master.endpoint.host);
        reply_number_field(call, "master-port", request->master.endpoint.port);
    }
}

static void reply_sentinels(const struct request *request)
{
    struct call *call = request->call;
    answer_array(&call->answer, count_others(request, true));
    for (uint32_t i = 0; i < request->view->count; i++) {
        struct instance sentinel;
        char id[NODE_ID_SIZE + 1];
        if (!find_other(request, i, true, &sentinel)) continue;
        endpoint_id(call->node, sentinel.number, id);
        begin_instance(call, &sentinel, bytes_of_text(id),
            sentinel.is_reached ? "sentinel" : "s_down,sentinel,disconnected", 0);
    }
}

static void reply_quorum(const struct request *request)
{
    const struct sentinel_view *view = request->view;
    char text[96];
    if (view->reached > view->count / 2) {
        snprintf(text, sizeof text,
            "OK %u usable Sentinels. Quorum and failover authorization can be reached",
            view->reached);
        answer_status(&request->call->answer, text);
    } else {
        answer_error_as(&request->call->answer, "NOQUORUM",
            "%u usable Sentinels. Not enough available Sentinels to reach the specified "
            "quorum for this master. Not enough available Sentinels to reach the majority and "
            "authorize a failover",
            view->reached);
    }
}

/* ---- the master ---- */

static void reply_master_as(const struct request *request, struct bytes name)
{
    struct call *call = request->call;
    begin_instance(call, &request->master, name, "master", 5);
    reply_text_field(call, "role-reported", "master");
    reply_number_field(call, "config-epoch", request->view->master.epoch);
    reply_number_field(call, "num-slaves", count_others(request, false));
    reply_number_field(call, "num-other-sentinels", count_others(request, true));
    reply_number_field(call, "quorum", request->view->count / 2 + 1);
}

static void reply_master(const struct request *request)
{
    reply_master_as(request, request->call->argv[2]);
}

static void reply_master_address(const struct request *request)
{
    struct answer *answer = &request->call->answer;
    answer_array(answer, 2);
    answer_text(answer, request->master.endpoint.host);
    answer_decimal(answer, request->master.endpoint.port);
}

/* Returns how many of sentinel-names match the pattern. */
static uint32_t count_names(const struct server *server, struct bytes pattern)
{
    struct bytes name;
    uint32_t count = 0;
    uint64_t work = 0;
    for (const char *list = server->config.sentinel_names; sentinel_next_name(&list, &name);)
        count += glob_match(pattern, name, false, &work);
    return count;
}

/* The client looks for its service among them without saying which: here alone names have to be known. */
static void reply_masters(const struct request *request)
{
    const struct server *server = request->session->server;
    struct bytes name;
    answer_array(&request->call->answer, count_names(server, bytes_of_text("*")));
    for (const char *list = server->config.sentinel_names; sentinel_next_name(&list, &name);)
        reply_master_as(request, name);
}

static void reply_is_down(const struct request *request)
{
    struct call *call = request->call;
    const struct endpoint *endpoint = &request->master.endpoint;
    int64_t port;
    if (!integer_argument(call, call->argv[3], &port)) return;
    answer_array(&call->answer, 3);
    answer_integer(&call->answer,
        !request->master.is_reached && port == endpoint->port &&
            bytes_equal(call->argv[2], bytes_of_text(endpoint->host)));
    answer_text(&call->answer, "*"); /* it votes for no Sentinel */
    answer_integer(&call->answer, 0);
}

static void reply_failover(const struct request *request)
{
    struct call *call = request->call;
    enum err err = node_replace_master(call->node);
    if (err == OK) {
        reply_ok(call);
    } else if (err == ERR_AGAIN) {
        answer_error_as(&call->answer, "INPROG", "Failover already in progress");
    } else if (err == ERR_NOT_FOUND) {
        answer_error_as(&call->answer, "NOGOODSLAVE", "No suitable replica to promote");
    } else {
        reply_error(call, "the Sentinels name no common master until all members are upgraded");
    }
}

/* ---- the rest ---- */

static void reply_myid(const struct request *request)
{
    endpoint_reply_id(request->call, request->view->self->number);
}

/* This node keeps nothing that RESET would clear or FLUSHCONFIG would write. */
static void reply_reset(const struct request *request)
{
    struct call *call = request->call;
    answer_integer(&call->answer, count_names(request->session->server, call->argv[2]));
}

static void reply_flushed(const struct request *request)
{
    reply_ok(request->call);
}

static void reply_no_scripts(const struct request *request)
{
    answer_array(&request->call->answer, 0);
}

static void refuse_change(const struct request *request)
{
    reply_error(request->call,
        "this Sentinel monitors only its own cluster; use `duramen member` to change the nodes, "
        "and "
        "CONFIG SET sentinel-names to change the names");
}

/* The `variant` of a row is its place here. */
enum subcommand {
    ADDRESS,
    MASTER,
    REPLICAS,
    SENTINELS,
    QUORUM,
    FAILOVER, /* these have the name of a service */
    MASTERS,
    IS_DOWN,
    MYID,
    RESET,
    FLUSH,
    SCRIPTS,
    CHANGE,
};
static void (*const replies[])(const struct request *request) = {[ADDRESS] = reply_master_address,
    [MASTER] = reply_master,
    [REPLICAS] = reply_replicas,
    [SENTINELS] = reply_sentinels,
    [QUORUM] = reply_quorum,
    [FAILOVER] = reply_failover,
    [MASTERS] = reply_masters,
    [IS_DOWN] = reply_is_down,
    [MYID] = reply_myid,
    [RESET] = reply_reset,
    [FLUSH] = reply_flushed,
    [SCRIPTS] = reply_no_scripts,
    [CHANGE] = refuse_change};

/* Returns the view that the request borrows, for the caller to free. NULL: no memory. */
static struct sentinel_view *begin_request(struct node_master master, struct request *request)
{
    const struct session *session = call_session(request->call);
    struct sentinel_view *view = sentinel_view_take(session->server->node, master);
    request->session = session;
    request->view = view;
    if (view != NULL) request->master = sentinel_master_for(session, view, master.number);
    return view;
}

static void run_sentinel(struct call *call)
{
    enum subcommand subcommand = (enum subcommand)call->command->variant;
    struct request request = {.call = call};
    if (probe_is_refused(call_session(call), PROBE_SENTINEL)) {
        (void)command_refuse_unknown(call->argc, call->argv, &call->answer);
        return;
    }
    struct node_master master = node_master(call->node);
    bool names_master = subcommand <= REPLICAS || subcommand == MASTERS;
    if (master.is_pending && names_master && !call->in_exec) {
        call->retry = RETRY_METADATA;
        return;
    }
    if (subcommand <= FAILOVER) sentinel_note_name(call_server(call), call->argv[2]);
    if (!master.is_pending) sentinel_note_master(call_server(call), master.number);
    struct sentinel_view *view = begin_request(master, &request);
    if (view == NULL) {
        reply_no_memory(call);
        return;
    }
    replies[subcommand](&request);
    free(view);
}

/* ---- the port that is only a Sentinel ---- */

bool sentinel_refuse_unknown(struct session *session, uint32_t argc, const struct bytes *argv)
{
    static const char *const known[] = {"acl", "auth", "client", "command", "hello", "info", "ping",
        "psubscribe", "punsubscribe", "quit", "role", "sentinel", "subscribe", "unsubscribe", NULL};
    if (argument_index(argv[0], known) >= 0) return false;
    if (argument_is(argv[0], "publish")) {
        session_refuse(
            session, 0, NULL, "ERR Only HELLO messages are accepted by Sentinel instances.");
        return true;
    }
    struct buffer error = BUFFER_ON_STACK(1024);
    (void)command_refuse_unknown(
        argc, argv, &(struct answer){.format = resp_format(2), .out = &error});
    ASSERT(!error.failed);
    error.at[error.size - 2] = '\0'; /* the text lies between '-' and CR LF */
    session_refuse(session, 0, NULL, (const char *)error.at + 1);
    return true;
}

enum err sentinel_add_info(struct call *call, struct buffer *out)
{
    static const char *const sections[] = {"sentinel", "default", "all", "everything", NULL};
    const struct server *server = call_server(call);
    struct request request = {.call = call};
    struct bytes name;
    bool is_wanted = call->argc == 1;
    for (uint32_t i = 1; i < call->argc; i++)
        is_wanted |= argument_index(call->argv[i], sections) >= 0;
    if (!is_wanted) return OK;
    struct node_master master = node_master(call->node);
    if (master.is_pending) return ERR_AGAIN;
    struct sentinel_view *view = begin_request(master, &request);
    if (view == NULL) return ERR_NOMEM;
    buffer_printf(out,
        "%s# "
        "Sentinel\r\nsentinel_masters:%u\r\nsentinel_tilt:0\r\nsentinel_tilt_since_seconds:-1\r\n"
        "sentinel_running_scripts:0\r\nsentinel_scripts_queue_length:0\r\n"
        "sentinel_simulate_failure_flags:0\r\n",
        out->size > 0 ? "\r\n" : "", count_names(server, bytes_of_text("*")));
    const char *list = server->config.sentinel_names;
    for (uint32_t i = 0; sentinel_next_name(&list, &name); i++) {
        buffer_printf(out, "master%u:name=%.*s,status=%s,address=%s:%u,slaves=%u,sentinels=%u\r\n",
            i, (int)name.size, (const char *)name.at, request.master.is_reached ? "ok" : "sdown",
            request.master.endpoint.host, request.master.endpoint.port,
            count_others(&request, false), count_others(&request, true) + 1);
    }
    free(view);
    return out->failed ? ERR_NOMEM : OK;
}

void sentinel_reply_role(struct call *call)
{
    const struct server *server = call_server(call);
    struct bytes name;
    answer_array(&call->answer, 2);
    answer_text(&call->answer, "sentinel");
    answer_array(&call->answer, count_names(server, bytes_of_text("*")));
    for (const char *list = server->config.sentinel_names; sentinel_next_name(&list, &name);)
        answer_bytes(&call->answer, name);
}

#define ROW(name, arity, subcommand, syntax, since, summary)                                       \
    {"sentinel|" name, arity, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_sentinel, syntax,      \
        since, "O(N) where N is the number of nodes", summary, .variant = (subcommand),            \
        .allow_busy = true}
#define NOT_HERE "Refused: the cluster is its own configuration"

const struct command commands_sentinel[] = {
    {CONTAINER_ROW("sentinel", "2.8.4", "Commands for clients of Sentinel")},
    ROW("ckquorum", 3, QUORUM, "name", "2.8.4", "Check that a majority of the nodes is reached"),
    ROW("failover", 3, FAILOVER, "name", "2.8.4", "Make another node the master"),
    ROW("flushconfig", 2, FLUSH, "", "2.8.4", "Do nothing: the master is stored already"),
    ROW("get-master-addr-by-name", 3, ADDRESS, "name", "2.8.4", "Get the address of the master"),
    ROW("get-primary-addr-by-name", 3, ADDRESS, "name", "8.0.0", "Get the address of the master"),
    {HELP_ROW("sentinel|help", "6.2.0")},
    ROW("is-master-down-by-addr", 6, IS_DOWN, "ip port epoch runid", "2.8.4",
        "Tell whether this node has lost the master"),
    ROW("master", 3, MASTER, "name", "2.8.4", "Get the state of the master"),
    ROW("masters", 2, MASTERS, "", "2.8.4", "Get the state of the master under each name"),
    ROW("monitor", 6, CHANGE, "name ip port quorum", "2.8.4", NOT_HERE),
    ROW("myid", 2, MYID, "", "6.2.0", "Get the id of this node"),
    ROW("pending-scripts", 2, SCRIPTS, "", "2.8.4",
        "List the notification scripts: there are none"),
    ROW("primaries", 2, MASTERS, "", "8.0.0", "Get the state of the master under each name"),
    ROW("primary", 3, MASTER, "name", "8.0.0", "Get the state of the master"),
    ROW("remove", 3, CHANGE, "name", "2.8.4", NOT_HERE),
    ROW("replicas", 3, REPLICAS, "name", "5.0.0", "List the other nodes as replicas"),
    ROW("reset", 3, RESET, "pattern", "2.8.4",
        "Count the names that match: there is nothing to reset"),
    ROW("sentinels", 3, SENTINELS, "name", "2.8.4", "List the other nodes as Sentinels"),
    ROW("set", -5, CHANGE, "name (option value)...", "2.8.4", NOT_HERE),
    ROW("slaves", 3, REPLICAS, "name", "2.8.0", "List the other nodes as replicas"),
    {.name = NULL},
};
