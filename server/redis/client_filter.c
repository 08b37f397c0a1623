#include "server/redis/client_filter.h"

#include "exec/call/refuse.h"
#include "modules/acl/users.h"
#include "server/redis/tracking.h"

struct client_traits client_traits_of(const struct session *session, const struct session *asking)
{
    const struct tracker *tracker = session->tracker;
    const char *bucket = node_bucket_name(session->server->node, session->client.bucket);
    uint64_t now = server_clock_ns(session->server);
    bool is_active = session == asking || now < session->last_ns;
    struct client_traits traits = {
        .capabilities = (session->flags & SESSION_TAKES_REDIRECT) != 0 ? "r" : "",
        .bucket = bucket == NULL ? "0" : bucket,
        .age_s = (now - session->created_ns) / 1000000000u,
        .idle_s = is_active ? 0 : (now - session->last_ns) / 1000000000u};
    char *flags = traits.flags;
    size_t count = 0;
    if (list_is_linked(&session->in_monitors)) flags[count++] = 'O';
    if (session->client.subscriptions > 0) flags[count++] = 'P';
    if (session->client.in_multi) flags[count++] = 'x';
    if (session->client.blocked) flags[count++] = 'b';
    if ((session->flags & SESSION_CLOSE_AFTER) != 0) flags[count++] = 'c';
    if (session->client.takes_stale) flags[count++] = 'r';
    if (tracker != NULL) flags[count++] = 't';
    if (tracker != NULL && (tracker->flags & TRACKER_BROKEN) != 0) flags[count++] = 'R';
    if (tracker != NULL && (tracker->flags & TRACKER_BCAST) != 0) flags[count++] = 'B';
    if ((session->flags & SESSION_NO_EVICT) != 0) flags[count++] = 'e';
    if ((session->flags & SESSION_NO_TOUCH) != 0) flags[count++] = 'T';
    if (count == 0) flags[0] = 'N';
    return traits;
}

/* Each of the letters is in `known`. */
static bool are_among(struct bytes letters, const char *known)
{
    for (size_t i = 0; i < letters.size; i++) {
        if (letters.at[i] == 0 || strchr(known, letters.at[i]) == NULL) return false;
    }
    return true;
}

/* ---- parsing ---- */

#define REFUSE(...) (answer_error(&call->answer, ANSWER_WRONG, __VA_ARGS__), false)

static bool parse_seconds(struct call *call, const char *option, struct client_condition *condition)
{
    if (!bytes_integer(condition->text, &condition->number))
        return REFUSE("%s is not an integer or out of range", option);
    return condition->number > 0 || REFUSE("%s should be greater than 0", option);
}

/* Takes the name of a bucket, too. */
static bool parse_db(struct call *call, const char *option, struct client_condition *condition)
{
    uint16_t bucket;
    if (bytes_integer(condition->text, &condition->number)) {
        return (condition->number >= 0 && condition->number < NODE_BUCKETS_NUMBERED) ||
            REFUSE("%s number should be between 0 and %d", option, NODE_BUCKETS_NUMBERED - 1);
    }
    if (node_bucket_find(call->node, condition->text, &bucket) != OK)
        return REFUSE("%s is not an integer or out of range", option);
    condition->number = bucket;
    return true;
}

/* All types and flags of Valkey are valid, although no client here has some of them. */
static bool parse_value(
    struct call *call, enum client_field field, bool negated, struct client_condition *condition)
{
    static const char *const types[] = {
        "normal", "pubsub", "master", "primary", "replica", "slave", NULL};
    struct bytes text = condition->text;
    switch (field) {
    case FIELD_TYPE:
        return argument_index(text, types) >= 0 ||
            REFUSE("Unknown client type '%.*s'", QUOTED(text));
    case FIELD_USER:
        return users_find(call->host, text) != NULL || REFUSE("No such user '%.*s'", QUOTED(text));
    case FIELD_DB:
        return parse_db(call, negated ? "NOT-DB" : "DB", condition);
    case FIELD_FLAGS:
        return are_among(text, "OSMPxbtRBdcuAUreTIiEN") ||
            REFUSE("Unknown flags found in the %s filter: %.*s", negated ? "NOT-FLAGS" : "provided",
                QUOTED(text));
    case FIELD_CAPA:
        return are_among(text, "r") ||
            REFUSE("Unknown capa found in the %s filter: %.*s", negated ? "NOT-CAPA" : "provided",
                QUOTED(text));
    case FIELD_MAXAGE:
    case FIELD_IDLE:
        return parse_seconds(call, field == FIELD_IDLE ? "idle" : "maxage", condition);
    case FIELD_SKIPME:
        condition->number = argument_is(text, "yes");
        return condition->number || argument_is(text, "no") || refuse_syntax(call);
    default:
        return true;
    }
}

bool client_filter_parse(struct call *call, struct client_filter *filter)
{
    /* in the order of enum client_field */
    static const char *const names[CLIENT_FIELDS + 1] = {"id", "type", "addr", "laddr", "ip",
        "user", "name", "lib-name", "lib-ver", "db", "flags", "capa", "maxage", "idle", "skipme"};
    const size_t prefix = strlen("not-");
    ASSERT(call->argc <= COMMAND_OPTIONS_MAX);
    for (uint32_t i = 2; i < call->argc;) {
        struct bytes option = call->argv[i++];
        bool negated = option.size > prefix && argument_is(bytes_of(option.at, prefix), "not-");
        int field = argument_index(bytes_skip(option, negated ? prefix : 0), names);
        if (field < 0 || (negated && field >= FIELD_MAXAGE) || call->argc == 3 ||
            (i == call->argc && field != FIELD_ID))
            return refuse_syntax(call);
        struct client_conditions *conditions = negated ? &filter->unwanted : &filter->wanted;
        conditions->of[field].given = true;
        if (field != FIELD_ID) {
            conditions->of[field].text = call->argv[i++];
            if (!parse_value(call, (enum client_field)field, negated, &conditions->of[field]))
                return false;
            continue;
        }
        for (int64_t id; i < call->argc && bytes_integer(call->argv[i], &id); i++) {
            if (id <= 0) return REFUSE("client-id should be greater than 0");
            conditions->ids[conditions->id_count++] = (uint64_t)id;
        }
    }
    return true;
}

/* ---- matching ---- */

/* Returns the host of "host:port" or "[host]:port". */
static struct bytes host_of(const char *address)
{
    size_t bracket = address[0] == '[';
    return bytes_of(address + bracket, strcspn(address + bracket, bracket ? "]" : ":"));
}

/* An empty name is no name, which nothing equals. */
static bool text_is(struct bytes text, const char *value)
{
    return value[0] != 0 && bytes_equal(text, bytes_of_text(value));
}

static bool meets(const struct client_conditions *conditions, enum client_field field,
    const struct session *session, const struct session *asking)
{
    struct bytes text = conditions->of[field].text;
    uint64_t number = (uint64_t)conditions->of[field].number;
    switch (field) {
    case FIELD_ID:
        for (uint32_t i = 0; i < conditions->id_count; i++) {
            if (conditions->ids[i] == session->client.id) return true;
        }
        return false;
    case FIELD_TYPE:
        return argument_is(text, session->client.subscriptions > 0 ? "pubsub" : "normal");
    case FIELD_ADDR:
        return text_is(text, session->address);
    case FIELD_LADDR:
        return text_is(text, session->local_address);
    case FIELD_IP:
        return bytes_equal(text, host_of(session->address));
    case FIELD_USER:
        return text_is(text, client_user_name(&session->client));
    case FIELD_NAME:
        return text_is(text, session->name);
    case FIELD_LIB_NAME:
        return text_is(text, session->lib_name);
    case FIELD_LIB_VER:
        return text_is(text, session->lib_version);
    case FIELD_DB:
        return session->client.bucket == number;
    case FIELD_FLAGS:
        return are_among(text, client_traits_of(session, asking).flags);
    case FIELD_CAPA:
        return are_among(text, client_traits_of(session, asking).capabilities);
    case FIELD_MAXAGE:
        return client_traits_of(session, asking).age_s >= number;
    case FIELD_IDLE:
        return client_traits_of(session, asking).idle_s >= number;
    case FIELD_SKIPME:
        return number == 0 || session != asking;
    }
    UNREACHABLE();
}

bool client_filter_matches(
    const struct client_filter *filter, const struct session *session, const struct session *asking)
{
    for (enum client_field field = FIELD_ID; field <= FIELD_SKIPME; field++) {
        if (filter->wanted.of[field].given && !meets(&filter->wanted, field, session, asking))
            return false;
        if (filter->unwanted.of[field].given && meets(&filter->unwanted, field, session, asking))
            return false;
    }
    return (session->flags & SESSION_CLOSING) == 0;
}
