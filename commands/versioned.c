#include "exec/wire/versioned.h"

#include "base/check.h"
#include "base/text.h"
#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/mode.h"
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

/* Appends the reply of the command that shows the type's values. That stops when its reply is too long. */
static void run_read_command(struct call *call, struct bytes key, const struct value_type *type)
{
    enum { ARGUMENTS_MAX = 8 };
    struct bytes argv[ARGUMENTS_MAX] = {bytes_of_text(type->read_command), key};
    struct bytes rest = bytes_of_text(type->read_arguments);
    struct call inner = *call;
    inner.command = command_find(argv[0]);
    inner.argv = argv;
    inner.is_counted = true;
    for (inner.argc = 2; text_next_word(&rest, " ", &argv[inner.argc]); inner.argc++)
        ASSERT(inner.argc + 1 < ARGUMENTS_MAX);
    ASSERT(inner.collections != NULL); /* the outer call closes them */
    int dialect = call->client->dialect;
    call->client->dialect = RESP_EXACT; /* a versioned client's replies have no limit */
    inner.command->run(&inner);
    call->client->dialect = dialect;
    call->answer.error = inner.answer.error;
}

static void reply_collection(struct call *call, struct bytes key, const struct value *value)
{
    size_t mark = answer_size(&call->answer), most = call->host->answer_max(call->host->ctx);
    reply(call, VERSIONED_FOUND, value);
    run_read_command(call, key, value_type_row(value->flags));
    if (answer_size(&call->answer) - mark <= most && call->answer.error == ANSWER_SOUND) return;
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
        reply_collection(call, request.key, &value);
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
