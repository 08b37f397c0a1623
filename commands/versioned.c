#include "exec/wire/versioned.h"

#include "base/check.h"
#include "commands/families.h"
#include "commands/stream.h"
#include "exec/call/collections.h"
#include "exec/call/mode.h"
#include "exec/call/score.h"
#include "modules/acl/rights.h"
#include "modules/leaderless/commands.h"

/* Get, put and delete of one key on conditions about its version: the commands of doors that speak of versions, as HTTP
 * does. Only keys that stay with one leader have versions. */

static bool is_any(struct bytes list)
{
    return list.size == 0 || bytes_equal(list, bytes_of_text("*"));
}

/* False: an error is answered. */
static bool request_of(struct call *call, struct versioned_request *request)
{
    if (!versioned_get_request(call->argc, call->argv, request)) {
        reply_not_integer(call);
    } else if (!call_has(call, MODE_LEADERS) &&
        request->if_match.size + request->if_none_match.size > 0) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "conditions on a key's version need a leader: use a bucket of another mode");
    } else if (call_has(call, MODE_LEASES) &&
        !(is_any(request->if_match) && is_any(request->if_none_match))) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "a directory bucket has no versions and no Duramen-Client: use the lease on a key "
            "(POST .../own/) instead");
    } else {
        return true;
    }
    return false;
}

static void reply(struct call *call, enum versioned_result result, const struct value *value)
{
    struct versioned_answer answer = {.result = result};
    if (value != NULL) {
        answer.version = call_has(call, MODE_VERSIONS) ? value->version : 0;
        answer.text = value->bytes;
        answer.size = value->bytes.size;
        if (result <= VERSIONED_UNCHANGED) answer.type = value_type(value->flags);
    }
    versioned_put_answer(&call->answer, &answer);
}

/* Compares with the key's value, whose version is 0 if there is none. False: the command is answered. */
static bool conditions_hold(
    struct call *call, const struct versioned_request *request, const struct value *value)
{
    bool wanted = true;
    bool unwanted = false;
    if (request->if_match.size > 0 &&
        versions_match(request->if_match, value->version, false, &wanted) != OK) {
        answer_error(&call->answer, ANSWER_BAD_CONDITION, "If-Match is not a list of \"version\"");
    } else if (!wanted) {
        reply(call, VERSIONED_OTHER_VERSION, value);
    } else if (request->if_none_match.size > 0 &&
        versions_match(request->if_none_match, value->version, true, &unwanted) != OK) {
        answer_error(&call->answer, ANSWER_BAD_CONDITION,
            "If-None-Match is not \"*\" or a list of \"version\"");
    } else if (unwanted) {
        reply(
            call, request->method == VERSIONED_GET ? VERSIONED_UNCHANGED : VERSIONED_EXISTS, value);
    } else {
        return true;
    }
    return false;
}

/* As HGETALL, SMEMBERS, LRANGE or ZRANGE WITHSCORES, up to a little more than `most` bytes. */
static void answer_elements(struct call *call, struct collection *collection, size_t most)
{
    struct answer *answer = &call->answer;
    uint8_t type = collection_type(collection);
    size_t mark = answer_size(answer);
    struct element element;
    (type == TYPE_HASH ? answer_map : answer_array)(answer, collection_count(collection));
    collection_walk(collection, 0, 0);
    while (answer_size(answer) - mark <= most && collection_next(collection, &element)) {
        if (type == TYPE_ZSET) answer_array(answer, 2);
        if (type != TYPE_LIST) answer_bytes(answer, element.member);
        if (type == TYPE_LIST || type == TYPE_HASH) answer_bytes(answer, element.value);
        if (type == TYPE_ZSET) answer_score(call, element.score);
    }
}

/* Likewise, as XRANGE. */
static void answer_entries(struct call *call, struct collection *stream, size_t most)
{
    size_t mark = answer_size(&call->answer), array = answer_array_begin(&call->answer);
    struct stream_span span = STREAM_ALL;
    struct stream_entry entry;
    uint64_t count = 0;
    for (; answer_size(&call->answer) - mark <= most && stream_take(stream, &span, 0, &entry);
        count++)
        reply_entry(call, &entry, 0);
    answer_array_end(&call->answer, array, count);
}

static void reply_collection(
    struct call *call, const struct value *value, struct collection *collection)
{
    size_t mark = answer_size(&call->answer), most = call->host->answer_max(call->host->ctx);
    reply(call, VERSIONED_FOUND, value);
    (collection_type(collection) == TYPE_STREAM ? answer_entries : answer_elements)(
        call, collection, most);
    if (answer_size(&call->answer) - mark <= most) return;
    answer_back(&call->answer, mark);
    answer_error(&call->answer, ANSWER_TOO_LARGE,
        "the %s is longer than the limit of %zu bytes for a reply: read it in pieces, by commands",
        type_name(value->flags), most);
}

static void run_get(struct call *call)
{
    struct versioned_request request;
    struct value value = {0};
    if (!request_of(call, &request)) return;
    enum err found = call_get_any(call, request.key, &value);
    if (found == ERR_REPLIED || (found == OK && !call_read_whole(call, request.key, &value)))
        return;
    struct collection *collection = NULL;
    if (value.flags != TYPE_STRING && call_has(call, MODE_COLLECTIONS)) {
        collection = call_open_value(call, request.key, &value);
        if (collection == NULL) return;
        if (!collection_exists(collection)) { /* its fields have expired */
            found = ERR_NOT_FOUND;
            value = (struct value){0};
        }
    }
    if (!conditions_hold(call, &request, &value)) return;
    if (found == OK && collection != NULL) {
        reply_collection(call, &value, collection);
        return;
    }
    reply(call, found == OK ? VERSIONED_FOUND : VERSIONED_ABSENT, &value);
    if (value.flags == TYPE_SET) (void)gossip_run_set(call, GOSSIP_SMEMBERS);
}

/* Looks whether a write may go on, and (*exists_out) over a key. False: the command is answered. A damaged value has no
 * version to compare with, so only a write without conditions may replace or remove it. */
static bool may_write(struct call *call, const struct versioned_request *request, bool *exists_out)
{
    struct value old = {0};
    enum err err =
        request->new_bucket.size > 0 ? ERR_NOT_FOUND : call_look(call, request->key, &old);
    *exists_out = err != ERR_NOT_FOUND;
    if (err == ERR_CORRUPT && request->if_match.size + request->if_none_match.size == 0)
        return true;
    if (err == OK || err == ERR_NOT_FOUND) {
        return conditions_hold(call, request, &old);
    }
    reply_unreadable(call, err);
    return false;
}

static bool make_bucket(struct call *call, struct bytes name)
{
    enum err err = node_bucket_make(call->node, name, &call->bucket);
    if (err == ERR_FULL) {
        answer_error(&call->answer, ANSWER_TOO_MANY_BUCKETS, "the limit of %d buckets is reached",
            NODE_BUCKETS_MAX);
    } else if (err == ERR_AGAIN) {
        call_retry(call, RETRY_METADATA);
    } else if (err != OK) {
        answer_error(&call->answer, ANSWER_FAILED, "the bucket cannot be made: %s", err_text(err));
    }
    return err == OK;
}

static void run_put(struct call *call)
{
    struct versioned_request request;
    bool exists = true; /* without a leader a put does not read */
    if (!request_of(call, &request) || !value_fits(call, request.value.size)) return;
    if (call_has(call, MODE_LEADERS) && !may_write(call, &request, &exists)) return;
    if (request.new_bucket.size > 0 && !make_bucket(call, request.new_bucket)) return;
    int64_t expires_ms =
        request.ttl_ms == 0 ? 0 : node_now_ms(call->node) + (int64_t)request.ttl_ms;
    if (!call_put(call, request.key, request.value, expires_ms)) return;
    call_notify(call, NOTIFY_STRING, "set", request.key);
    if (expires_ms != 0) call_notify(call, NOTIFY_GENERIC, "expire", request.key);
    struct value value = {0};
    if (call_has(call, MODE_VERSIONS)) {
        /* it is pending, with the index of its entry as its version */
        enum err err = call_look(call, request.key, &value);
        ASSERT_IF(err == OK, value.version != 0);
    }
    reply(call, exists ? VERSIONED_DONE : VERSIONED_CREATED, &value);
}

static void run_delete(struct call *call)
{
    struct versioned_request request;
    bool exists;
    if (!request_of(call, &request) || !may_write(call, &request, &exists)) return;
    if (exists && !call_delete(call, request.key)) return;
    if (exists) call_notify(call, NOTIFY_GENERIC, "del", request.key);
    reply(call, exists ? VERSIONED_DONE : VERSIONED_ABSENT, NULL);
}

/* A request that creates its bucket needs permission for that bucket, not for the selected one. */
static bool check_request(const struct permission_check *check)
{
    struct permission_check actual = *check;
    struct versioned_request request;
    if (check->attempt.argc == VERSIONED_ARITY &&
        versioned_get_request(check->attempt.argc, check->attempt.argv, &request) &&
        request.new_bucket.size > 0)
        actual.attempt.bucket = request.new_bucket;
    return rights_check_specs(&actual);
}

const struct command commands_versioned[] = {
    {"kv|get", VERSIONED_ARITY, COMMAND_READ | COMMAND_FAST | COMMAND_VERSIONED, ONE_KEY(READ),
        run_get, "", "1.0.0", "O(1)", "Get the value of a key with its version",
        .check_permissions = check_request, .permitted_as = "get"},
    {"kv|put", VERSIONED_ARITY, COMMAND_WRITE | COMMAND_FAST | COMMAND_VERSIONED,
        ONE_KEY(OVERWRITE), run_put, "", "1.0.0", "O(1)",
        "Set the value of a key, if its version is as expected", .check_permissions = check_request,
        .permitted_as = "set"},
    {"kv|delete", VERSIONED_ARITY,
        COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES | COMMAND_DELETES | COMMAND_VERSIONED,
        ONE_KEY(WRITE), run_delete, "", "1.0.0", "O(1)",
        "Delete a key, if its version is as expected", .check_permissions = check_request,
        .permitted_as = "del", .group = "generic"},
    {.name = NULL},
};
