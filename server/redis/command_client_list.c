#include <stdio.h>

#include "exec/call/refuse.h"
#include "exec/dispatch/block.h"
#include "modules/acl/users.h"
#include "modules/pubsub/messages.h"
#include "server/redis/command.h"
#include "server/redis/tracking.h"

/* CLIENT INFO, LIST and KILL. The last two act on the clients of this node that match all of their filters. */

/* What LIST shows of a session, and so what filters compare with. */
struct traits {
    char flags[16];
    char bucket[NODE_BUCKET_NAME_MAX + 1];
    const char *capabilities;
    uint64_t age_s, idle_s;
};

static struct traits traits_of(const struct session *session, const struct session *asking)
{
    const struct tracker *tracker = session->tracker;
    const char *bucket = node_bucket_name(session->server->node, session->client.bucket);
    uint64_t now = server_clock_ns(session->server);
    bool is_active = session == asking || now < session->last_ns;
    struct traits traits = {
        .capabilities = (session->flags & SESSION_TAKES_REDIRECT) != 0 ? "r" : "",
        .age_s = (now - session->created_ns) / 1000000000u,
        .idle_s = is_active ? 0 : (now - session->last_ns) / 1000000000u};
    snprintf(traits.bucket, sizeof traits.bucket, "%s", bucket == NULL ? "0" : bucket);
    /* an empty database may have lost its id */
    if (session->client.bucket != 0 && session->client.database != 0)
        snprintf(traits.bucket, sizeof traits.bucket, "%u", session->client.database);
    char *flags = traits.flags;
    size_t count = 0;
    if (list_is_linked(&session->in_monitors)) flags[count++] = 'O';
    if (session->client.subscriptions > 0) flags[count++] = 'P';
    if (session->client.multi.is_open) flags[count++] = 'x';
    if (block_is_shown(&session->client)) flags[count++] = 'b';
    if ((session->flags & SESSION_CLOSE_AFTER) != 0) flags[count++] = 'c';
    if (session->client.takes_stale) flags[count++] = 'r';
    if (tracker != NULL) flags[count++] = 't';
    if (tracker != NULL && (tracker->flags & TRACKER_BROKEN) != 0) flags[count++] = 'R';
    if (tracker != NULL && (tracker->flags & TRACKER_BCAST) != 0) flags[count++] = 'B';
    if ((session->flags & SESSION_NO_EVICT) != 0) flags[count++] = 'e';
    if (session->client.no_touch) flags[count++] = 'T';
    if ((session->flags & SESSION_UNIX) != 0) flags[count++] = 'U';
    if (count == 0) flags[0] = 'N';
    return traits;
}

static void describe_client(
    const struct session *session, const struct session *asking, struct buffer *out)
{
    const struct tracker *tracker = session->tracker;
    struct traits traits = traits_of(session, asking);
    size_t watched = 0;
    for (const struct watched_key *key = session->client.watched; key != NULL; key = key->next)
        watched++;
    const struct resp_queue *queue = &session->conn.queue;
    size_t in = queue->saved.size - queue->saved.head,
           out_size = session->out.size - session->out.head;
    buffer_printf(out,
        "id=%llu addr=%s laddr=%s fd=%d name=%s age=%llu idle=%llu flags=%s capa=%s db=%s sub=%zu "
        "psub=%zu ssub=%zu multi=%lld watch=%zu qbuf=%zu qbuf-free=%zu argv-mem=0 multi-mem=%llu "
        "rbs=%zu rbp=%zu obl=%zu "
        "oll=%zu omem=%zu tot-mem=%zu events=%s cmd=%s user=%s redir=%lld resp=%d lib-name=%s "
        "lib-ver=%s tot-net-in=%llu tot-net-out=%llu tot-cmds=%llu\n",
        (unsigned long long)session->client.id, session->address, session->local_address,
        session->conn.stream.fd, session->name, (unsigned long long)traits.age_s,
        (unsigned long long)traits.idle_s, traits.flags, traits.capabilities, traits.bucket,
        client_subscriptions(&session->client, TOPIC_CHANNEL),
        client_subscriptions(&session->client, TOPIC_PATTERN),
        client_subscriptions(&session->client, TOPIC_SHARD),
        session->client.multi.is_open ? (long long)session->client.multi.count : -1, watched, in,
        queue->saved.capacity - queue->saved.size, (unsigned long long)session->client.multi.bytes,
        session->out.capacity, session->out.capacity, out_size, session->held.count,
        session->conn.sending.size - session->conn.sending.head,
        queue->saved.capacity + session->out.capacity + session->conn.sending.capacity +
            sizeof *session,
        session->conn.sending.size > session->conn.sending.head ? "rw" : "r",
        session->client.last_command == NULL ? "NULL" : session->client.last_command->name,
        client_user_name(&session->client), tracker != NULL ? (long long)tracker->redirect : -1,
        session->client.dialect, session->lib_name, session->lib_version,
        (unsigned long long)session->in_total, (unsigned long long)session->out_given,
        (unsigned long long)session->commands);
}

/* ---- filters ---- */

enum field {
    FIELD_ID,
    FIELD_TYPE,
    FIELD_ADDR,
    FIELD_LADDR,
    FIELD_IP,
    FIELD_USER,
    FIELD_NAME,
    FIELD_LIB_NAME,
    FIELD_LIB_VER,
    FIELD_DB,
    FIELD_FLAGS,
    FIELD_CAPA,
    FIELD_MAXAGE, /* this and the following have no NOT- form */
    FIELD_IDLE,
    FIELD_SKIPME,
    FIELDS,
};

struct filter {
    /* Ids add up; of any other field the last value counts. */
    struct conditions {
        const struct bytes *values[FIELDS]; /* NULL: not given */
        uint32_t id_count;
        uint64_t ids[COMMAND_OPTIONS_MAX];
    } wanted, unwanted;
};

/* Each of the letters is in `known`. */
static bool are_among(struct bytes letters, const char *known)
{
    for (size_t i = 0; i < letters.size; i++) {
        if (letters.at[i] == 0 || strchr(known, letters.at[i]) == NULL) return false;
    }
    return true;
}

/* All types and flags of Valkey are valid, although no client here has some of them. DB takes a name, too. */
static bool check_value(struct call *call, enum field field, bool negated, struct bytes value)
{
    static const char *const types[] = {
        "normal", "pubsub", "master", "primary", "replica", "slave", NULL};
    const char *db = negated ? "NOT-DB" : "DB", *age = field == FIELD_IDLE ? "idle" : "maxage";
    uint16_t bucket;
    int64_t number;
    bool is_number = bytes_integer(value, &number);
    switch (field) {
    case FIELD_TYPE:
        return argument_index(value, types) >= 0 ||
            reply_error(call, "Unknown client type '%.*s'", QUOTED(value));
    case FIELD_USER:
        return users_find(call->host, value) != NULL ||
            reply_error(call, "No such user '%.*s'", QUOTED(value));
    case FIELD_DB:
        if (node_bucket_find(call->node, value, &bucket) == OK ||
            (database_of_name(value, &bucket) && bucket < node_databases(call->node)))
            return true;
        if (!is_number) return reply_error(call, "%s is not an integer or out of range", db);
        return reply_error(
            call, "%s number should be between 0 and %u", db, node_databases(call->node) - 1);
    case FIELD_FLAGS:
        return are_among(value, "OSMPxbtRBdcuAUreTIiEN") ||
            reply_error(call, "Unknown flags found in the %s filter: %.*s",
                negated ? "NOT-FLAGS" : "provided", QUOTED(value));
    case FIELD_CAPA:
        return are_among(value, "r") ||
            reply_error(call, "Unknown capa found in the %s filter: %.*s",
                negated ? "NOT-CAPA" : "provided", QUOTED(value));
    case FIELD_MAXAGE:
    case FIELD_IDLE:
        if (!is_number) return reply_error(call, "%s is not an integer or out of range", age);
        return number > 0 || reply_error(call, "%s should be greater than 0", age);
    case FIELD_SKIPME:
        return argument_is(value, "yes") || argument_is(value, "no") || refuse_syntax(call);
    default:
        return true;
    }
}

/* Adds the call's arguments from position 2 on to the filter. False: an error is answered. */
static bool parse_filter(struct call *call, struct filter *filter)
{
    /* in the order of enum field */
    static const char *const names[FIELDS + 1] = {"id", "type", "addr", "laddr", "ip", "user",
        "name", "lib-name", "lib-ver", "db", "flags", "capa", "maxage", "idle", "skipme"};
    const size_t prefix = strlen("not-");
    ASSERT(call->argc <= COMMAND_OPTIONS_MAX);
    for (uint32_t i = 2; i < call->argc;) {
        struct bytes option = call->argv[i++];
        bool negated = option.size > prefix && argument_is(bytes_of(option.at, prefix), "not-");
        int field = argument_index(bytes_skip(option, negated ? prefix : 0), names);
        if (field < 0 || (negated && field >= FIELD_MAXAGE) || call->argc == 3 ||
            (i == call->argc && field != FIELD_ID))
            return refuse_syntax(call);
        struct conditions *conditions = negated ? &filter->unwanted : &filter->wanted;
        conditions->values[field] = &call->argv[i];
        if (field != FIELD_ID) {
            if (!check_value(call, (enum field)field, negated, call->argv[i++])) return false;
            continue;
        }
        for (int64_t id; i < call->argc && bytes_integer(call->argv[i], &id); i++) {
            if (id <= 0) return refuse(call, "client-id should be greater than 0");
            conditions->ids[conditions->id_count++] = (uint64_t)id;
        }
    }
    return true;
}

/* Returns the host of "host:port" or "[host]:port". */
static struct bytes host_of(const char *address)
{
    size_t bracket = address[0] == '[';
    return bytes_of(address + bracket, strcspn(address + bracket, bracket ? "]" : ":"));
}

static bool has_id(const struct conditions *conditions, uint64_t id)
{
    for (uint32_t i = 0; i < conditions->id_count; i++) {
        if (conditions->ids[i] == id) return true;
    }
    return false;
}

static bool meets(const struct conditions *conditions, enum field field,
    const struct session *session, const struct session *asking)
{
    if (field == FIELD_ID) return has_id(conditions, session->client.id);
    struct bytes value = *conditions->values[field];
    struct traits traits = traits_of(session, asking);
    const char *texts[FIELDS] = {[FIELD_ADDR] = session->address,
        [FIELD_LADDR] = session->local_address,
        [FIELD_USER] = client_user_name(&session->client),
        [FIELD_NAME] = session->name,
        [FIELD_LIB_NAME] = session->lib_name,
        [FIELD_LIB_VER] = session->lib_version,
        [FIELD_DB] = traits.bucket};
    uint64_t seconds = field == FIELD_IDLE ? traits.idle_s : traits.age_s, least;
    switch (field) {
    case FIELD_TYPE:
        return argument_is(value, session->client.subscriptions > 0 ? "pubsub" : "normal");
    case FIELD_IP:
        return bytes_equal(value, host_of(session->address));
    case FIELD_FLAGS:
    case FIELD_CAPA:
        return are_among(value, field == FIELD_FLAGS ? traits.flags : traits.capabilities);
    case FIELD_MAXAGE:
    case FIELD_IDLE:
        return bytes_decimal(value, UINT64_MAX, &least) && seconds >= least;
    case FIELD_SKIPME:
        return session != asking || argument_is(value, "no");
    default: /* an empty name is no name, which nothing equals */
        return value.size > 0 && bytes_equal(value, bytes_of_text(texts[field]));
    }
}

/* `asking` is the session that has sent the filter, or NULL. A session that is closing never matches. */
static bool matches(
    const struct filter *filter, const struct session *session, const struct session *asking)
{
    if (session->client.is_sentinel != (asking != NULL && asking->client.is_sentinel)) return false;
    for (enum field field = FIELD_ID; field < FIELDS; field++) {
        if (filter->wanted.values[field] != NULL && !meets(&filter->wanted, field, session, asking))
            return false;
        if (filter->unwanted.values[field] != NULL &&
            meets(&filter->unwanted, field, session, asking))
            return false;
    }
    return (session->flags & SESSION_CLOSING) == 0;
}

/* ---- commands ---- */

/* NULL: the command has come over HTTP. */
static const struct session *asking_session(const struct call *call)
{
    return call->client->door == &session_door ? call_session(call) : NULL;
}

static void run_client_info(struct call *call)
{
    struct buffer text = {0};
    describe_client(call_session(call), call_session(call), &text);
    reply_verbatim_and_free(call, &text);
}

/* Shows the oldest client first; with ID, shows the clients in the order of those ids. */
static void run_client_list(struct call *call)
{
    const struct session *asking = asking_session(call);
    struct filter filter = {0};
    struct buffer text = {0};
    if (!parse_filter(call, &filter)) return;
    for (uint32_t i = 0; i < filter.wanted.id_count; i++) {
        const struct session *session = session_find(call_server(call), filter.wanted.ids[i]);
        if (session != NULL && matches(&filter, session, asking))
            describe_client(session, asking, &text);
    }
    const struct list_link *link = call_server(call)->sessions.last;
    for (; link != NULL && filter.wanted.id_count == 0; link = link->previous) {
        const struct session *session = CONTAINER_OF(link, struct session, link);
        if (matches(&filter, session, asking)) describe_client(session, asking, &text);
    }
    reply_verbatim_and_free(call, &text);
}

static void run_client_kill(struct call *call)
{
    const struct bytes yes = bytes_of_text("yes");
    struct filter filter = {0};
    int64_t killed = 0;
    if (call->argc == 3) {
        filter.wanted.values[FIELD_ADDR] = &call->argv[2];
    } else {
        filter.wanted.values[FIELD_SKIPME] = &yes;
        if (!parse_filter(call, &filter)) return;
    }
    LIST_EACH (&call_server(call)->sessions, struct session, link, session) {
        bool self = session == asking_session(call);
        if (!matches(&filter, session, asking_session(call))) continue;
        killed++;
        if (self) {
            session->flags |= SESSION_CLOSE_AFTER;
        } else {
            session_close(session);
        }
    }
    if (call->argc != 3) {
        answer_integer(&call->answer, killed);
    } else if (killed == 0) {
        reply_error(call, "No such client");
    } else {
        reply_ok(call);
    }
}

#define FILTERS                                                                                    \
    "[ID client-id...] [TYPE (NORMAL|PUBSUB|MASTER|PRIMARY|REPLICA|SLAVE)] [USER user] "           \
    "[ADDR address] [LADDR address] [IP ip] "                                                      \
    "[DB bucket] [NAME name] [LIB-NAME library] [LIB-VER version] [FLAGS flags] "                  \
    "[CAPA capabilities] [MAXAGE seconds] [IDLE seconds] [SKIPME (YES|NO)] [NOT-ID client-id...] " \
    "[(NOT-TYPE|NOT-USER|NOT-ADDR|NOT-LADDR|NOT-IP|NOT-DB|NOT-NAME|NOT-LIB-NAME|NOT-LIB-VER|"      \
    "NOT-FLAGS|NOT-CAPA) value]..."

const struct command commands_client_list[] = {
    {"client|info", 2, COMMAND_LOADING, NO_KEYS, run_client_info, "", "6.2.0", "O(1)",
        "Describe this connection"},
    {"client|kill", -3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_client_kill,
        "address|" FILTERS, "2.4.0", "O(N) where N is the number of client connections",
        "Close connections of this node"},
    {"client|list", -2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_client_list, FILTERS, "2.4.0",
        "O(N) where N is the number of client connections", "List the connections of this node"},
    {.name = NULL},
};
