#include <stdio.h>

#include "base/base64.h"
#include "base/text.h"
#include "cluster/node/level.h"
#include "exec/call/mode.h"
#include "exec/dispatch/once.h"
#include "exec/wire/versioned.h"
#include "server/http/internal.h"
#include "server/http/json_answer.h"
#include "server/observe/verdict.h"
#include "storage/archive/backup_format.h"

/* Requests to keys, pages of keys, and the operator's changes: what may concern other nodes. */

enum {
    PAGE_LIMIT_DEFAULT = 100,
    PAGE_LIMIT_MAX = 1000,
    PAGE_BYTES_MAX = 1 << 20,
};
#define TTL_MS_MAX (UINT64_C(100) * 365 * 86400 * 1000)

static bool consistency_valid(const struct parameter *parameter)
{
    return !parameter->found || parameter_is(parameter, "linearizable") ||
        parameter_is(parameter, "all") || parameter_is(parameter, "local");
}

/* ---- values ---- */

static void on_bucket(struct bucket_op *op, const struct answer_failure *failure)
{
    struct request *request = request_of_client(op->waiter.client);
    if (failure != NULL) {
        snprintf(request->message, sizeof request->message, "%s", failure->text);
        request->outcome = failure->error == ANSWER_UNKNOWN ? outcome_error(NODE_UNKNOWN, true)
            : failure->error == ANSWER_UNAVAILABLE
            ? outcome_error(NODE_UNAVAILABLE, true)
            : outcome_of(507, "too_many_buckets", request->message);
        request_answer(request);
    } else if (op->bucket == BUCKET_ABSENT) {
        request->outcome = outcome_no_bucket();
        request_answer(request);
    } else {
        op->waiter.client->bucket = op->bucket; /* so a database keeps its id while the request waits */
        op->waiter.client->generation = node_bucket_generation(op->waiter.host->node);
        request_retry(request);
    }
    waiter_end(&op->waiter);
}

bool request_has_bucket(struct request *request, bool *make_out)
{
    struct server *server = request->http->server;
    if (!request->has_bucket) return true;
    /* by its name each time: it may have been dropped between the head of a request and its body */
    enum err err =
        node_bucket_find(server->node, bytes_of_text(request->bucket_name), &request->bucket);
    request->bucket_known = err == OK;
    if (err == OK) return true;
    if (err == ERR_INVALID) {
        request->outcome = outcome_bad_bucket();
    } else if (node_alone(server->node) &&
        !database_of_name(bytes_of_text(request->bucket_name), &(uint16_t){0})) {
        if (make_out != NULL) {
            *make_out = true;
            return true;
        }
        request->outcome = outcome_no_bucket();
    } else {
        request_await_bucket(request,
            bucket_resolve(request_client(request), make_out != NULL ? BUCKET_MAKE : BUCKET_FIND,
                bytes_of_text(request->bucket_name), NULL, on_bucket));
    }
    return false;
}

/* Fills in what the request asks for, but for the bucket; false: the outcome is decided. */
static bool read_key_request(struct request *request, struct versioned_request *key)
{
    const struct http_head *head = request->head;
    struct parameter parameters[] = {
        {.name = "consistency"}, {.name = "fence"}, {.name = "ttl_ms"}};
    bool put = request->method == METHOD_PUT, get = !request_changes_state(request);
    *key = (struct versioned_request){.method = get ? VERSIONED_GET
            : put                                   ? VERSIONED_PUT
                                                    : VERSIONED_DELETE,
        .key = bytes_of(request->key, request->key_size),
        .value = buffer_view(&request->body),
        .if_match = versioned_condition(head->if_match.at != NULL, head->if_match),
        .if_none_match = versioned_condition(head->if_none_match.at != NULL, head->if_none_match),
        .client = get ? (struct bytes){0} : head->client};
    if (request_query(request, parameters, put ? 3 : 2) != OK ||
        !consistency_valid(&parameters[0])) {
        return request_fail(request, 400, "bad_query",
            get ? "GET takes ?consistency=linearizable, ?consistency=local or ?consistency=all, "
                  "and "
                  "?fence="
                : put ? "PUT takes ?ttl_ms= and ?fence=, and nothing else"
                      : "DELETE takes ?fence= and nothing else");
    }
    struct op_client *client = request_client(request);
    client->dialect = RESP_VERSIONED;
    client->takes_stale = parameter_is(&parameters[0], "local");
    client->reads_all = parameter_is(&parameters[0], "all");
    if (!parameter_number(&parameters[1], 1, INT64_MAX, &key->fence)) {
        return request_fail(request, 400, "bad_fence",
            "the fence is an epoch, a positive number that POST .../own/ gives");
    }
    if (!parameter_number(&parameters[2], 1, TTL_MS_MAX, &key->ttl_ms)) {
        return request_fail(
            request, 400, "bad_ttl", "ttl_ms is a number of milliseconds from 1 to 100 years");
    }
    if (get || (head->client.at == NULL && head->sequence.at == NULL)) return true;
    if (head->client.size > 0 && head->client.size <= ONCE_CLIENT_MAX &&
        head->sequence.at != NULL && bytes_decimal(head->sequence, INT64_MAX, &key->sequence) &&
        key->sequence > 0)
        return true;
    return request_fail(request, 400, "bad_sequence",
        "Duramen-Client (1 to 128 bytes) and Duramen-Sequence (a number from 1) belong together");
}

/* False: the outcome is decided, or the request runs again. */
static bool submit_key(struct request *request)
{
    struct node *node = request->http->server->node;
    struct versioned_request key;
    struct versioned_arguments arguments;
    bool make = false;
    if (!read_key_request(request, &key)) return false;
    if (!request_has_bucket(request, key.method == VERSIONED_PUT ? &make : NULL)) return false;
    const struct mode *mode = make ? mode_table[BUCKET_LEADER] : mode_of(node, request->bucket);
    /* a leader of an older version would not look at the fence there */
    if (key.fence != 0 && !mode_has(mode, MODE_LEASES)) {
        return request_fail(request, 400, "not_in_mode",
            "a fence is only for keys in a bucket of the mode directory");
    }
    if (request->head->client.size > 0 && !mode_has(mode, MODE_VERSIONS)) {
        return request_fail(request, 400, "not_in_mode",
            mode_has(mode, MODE_LEASES)
                ? "a directory bucket has no versions and no Duramen-Client: use the lease on a "
                  "key (POST .../own/) instead"
                : "Duramen-Client (exactly once) needs a leader: use a bucket of another mode");
    }
    if (make) key.new_bucket = bytes_of_text(request->bucket_name);
    request->commands.client.bucket = make ? 0 : request->bucket;
    request->commands.client.generation = node_bucket_generation(node);
    versioned_put_request(&key, &arguments);
    if (!request_submit(request, arguments.argc, arguments.argv, key.method != VERSIONED_GET))
        return false;
    request->counts_itself = true;
    buffer_deinit(&request->body);
    request_count_bytes(request);
    return true;
}

static struct outcome outcome_of_key(struct request *request, const struct versioned_answer *answer)
{
    static const struct outcome outcomes[] = {
        [VERSIONED_FOUND] = {.status = 200, .value = true},
        [VERSIONED_UNCHANGED] = {.status = 304},
        [VERSIONED_CREATED] = {.status = 201},
        [VERSIONED_DONE] = {.status = 204},
        [VERSIONED_ABSENT] = {.status = 404, .code = "not_found"},
        [VERSIONED_OTHER_VERSION] = {.status = 412, .code = "precondition_failed"},
        [VERSIONED_EXISTS] = {.status = 412, .code = "precondition_failed"},
        [VERSIONED_UNMET] = {.status = 412, .code = "precondition_failed"},
    };
    /* in the words of this door */
    static const char *const messages[ANSWER_ERROR_LAST + 1] = {
        [ANSWER_NUMBER_OLD] = "this sequence number was used before; its answer is no longer kept",
        [ANSWER_CLIENT_EXPIRED] = "this client id is unknown or has expired; nothing was run: "
                                  "start again with another Duramen-Client and number 1",
        [ANSWER_BUCKET_GONE] = "the bucket was dropped",
    };
    enum answer_error error = answer->error;
    if (error == ANSWER_UNKNOWN && !request->commands.writes) return outcome_err(ERR_NOMEM);
    if (error == ANSWER_UNKNOWN) return outcome_error(NODE_UNKNOWN, true);
    if (error == ANSWER_UNAVAILABLE) return outcome_error(NODE_UNAVAILABLE, true);
    if (error != ANSWER_SOUND) {
        return outcome_of_answer(request, error,
            messages[error] != NULL ? bytes_of_text(messages[error]) : answer->text);
    }
    struct outcome outcome = outcomes[answer->result];
    outcome.message = outcome.value ? "" : (const char *)answer->text.at; /* a constant */
    outcome.version = answer->version;
    outcome.size = answer->size;
    outcome.value_type = answer->type;
    return outcome;
}

/* The elements as JSON, in request->value, or another outcome. */
static void write_collection(struct request *request, struct bytes elements)
{
    struct buffer json = {0};
    enum err err = json_answer_value(&json, elements);
    if (err != OK) request->outcome = outcome_err(err);
    if (err == OK && request_has_room(request, json.size, json.size)) {
        request->value = json;
        request_count_bytes(request);
    } else {
        buffer_deinit(&json);
    }
}

#define NEEDS_ROW(constant, number, stem, name, level, command, ...) [constant] = command " KEY",

/* The command that shows all elements of a value: GET does not. */
static const char *needs_of_type(uint8_t type)
{
    static const char *const needs[] = {REGISTRY_VALUE_TYPES(NEEDS_ROW, NEEDS_ROW)};
    return type_is_collection(type) ? needs[type] : NEEDS_NO_MORE;
}

void request_run_key(struct request *request)
{
    struct commands *commands = &request->commands;
    if ((!commands->submitted && !submit_key(request)) || !commands->answered) return;
    struct buffer reply = commands->reply;
    struct versioned_answer answer = versioned_get_answer(buffer_view(&reply));
    request->outcome = outcome_of_key(request, &answer);
    commands->reply = (struct buffer){0};
    request_count_bytes(request);
    bool sends = request->outcome.value && request_demand(request, needs_of_type(answer.type)) &&
        request_has_room(request, answer.text.size, answer.text.size);
    if (sends && answer.type != TYPE_STRING) write_collection(request, answer.text);
    if (sends && answer.type == TYPE_STRING) {
        /* the value is sent from where it is */
        reply.head = (size_t)(answer.text.at - reply.at);
        reply.size = reply.head + answer.text.size;
        request->value = reply;
        request_count_bytes(request);
    } else {
        buffer_deinit(&reply);
    }
    request_await(request);
}

/* ---- operator's changes ---- */

/* {"done":"sentence"}, and "warning" if there is one. */
static void take_done(struct request *request, const char *warning)
{
    struct json_writer json = json_begin_document(&request->value);
    json_put_text(&json, "done", request->message);
    if (warning != NULL) json_put_text(&json, "warning", warning);
    request->outcome = json_end_document(&json) != OK
        ? outcome_of(503, "no_memory", "the change was made, but there is no memory for the reply")
        : outcome_page(request);
}

static void on_admin(struct node_request *remote, enum node_outcome outcome, struct bytes reply);

/* A change to one range, or to the table of members; false: it could not be begun, and the outcome is decided. */
static bool ask_admin(struct request *request)
{
    struct node *node = request->http->server->node;
    request->remote = (struct node_request){.done = on_admin, .ctx = request};
    enum err err = node_admin_start(
        node, &request->remote, request->route->admin, request->code, request->transfer.range);
    request->remote_active = err == OK;
    if (err != OK) request->outcome = outcome_of(503, "unavailable", err_text(err));
    return err == OK;
}

static void sum_up_transfer(struct request *request)
{
    const struct transfer *transfer = &request->transfer;
    char why[sizeof request->message];
    memcpy(why, request->message, sizeof why);
    if (transfer->done > 0) {
        snprintf(request->message, sizeof request->message, "%u %s led by %s now", transfer->done,
            transfer->done == 1 ? "range is" : "ranges are", request->code);
    }
    if (transfer->done > 0 && transfer->open > 0) {
        text_append(request->message, sizeof request->message, ", but not %u more: %s",
            transfer->open, why);
    }
    if (transfer->done > 0 && transfer->open == 0)
        take_done(request, NULL);
    else
        request->outcome = outcome_of(409, "refused", request->message);
}

/* A hand-over may fail after it has begun, so the ranges are asked in passes until the member itself answers for each
 * one of which it has a replica. True: the next range is asked. */
static bool continue_transfer(struct request *request, bool accepted, struct bytes sentence)
{
    enum { PASSES_MAX = 4 };
    struct transfer *transfer = &request->transfer;
    bool is_done = bytes_equal(sentence, bytes_of_text(TRANSFER_DONE));
    bool is_open = !is_done && !bytes_have_prefix(sentence, bytes_of_text(TRANSFER_NO_REPLICA));
    transfer->done += is_done;
    transfer->open += is_open;
    if (accepted)
        sentence = bytes_of_text("that member does not take or keep the leadership; see its log");
    if (is_open || transfer->open == 0)
        text_copy(request->message, sizeof request->message, sentence);
    if (transfer->range++ < transfer->last) return ask_admin(request);
    if (transfer->open == 0 || ++transfer->passes == PASSES_MAX) {
        sum_up_transfer(request);
        return false;
    }
    transfer->range = transfer->first;
    transfer->done = transfer->open = 0;
    return ask_admin(request);
}

static void on_admin(struct node_request *remote, enum node_outcome outcome, struct bytes reply)
{
    struct request *request = remote->ctx;
    char warning[VERDICT_NOTE_MAX];
    request->remote_active = false;
    if (outcome != NODE_REPLIED || reply.size == 0) {
        const struct transfer *transfer = &request->transfer;
        request->outcome = outcome_error(outcome, true);
        snprintf(request->message, sizeof request->message,
            "range %u does not answer, so the transfer stopped there; %s may lead other ranges "
            "already",
            transfer->range, request->code);
        if (transfer->range > transfer->first || transfer->passes > 0)
            request->outcome.message = request->message;
    } else if (request->route->admin == NODE_LEADER_TRANSFER) {
        if (continue_transfer(request, reply.at[0] == '+', bytes_skip(reply, 1))) return;
    } else {
        bool warns = request->route->admin == NODE_MEMBER_REMOVE && reply.at[0] == '+' &&
            verdict_warn_removal(request->http->server, request->code, warning);
        text_copy(request->message, sizeof request->message, bytes_skip(reply, 1));
        request->outcome = outcome_of(409, "refused", request->message);
        if (reply.at[0] == '+') take_done(request, warns ? warning : NULL);
    }
    request_answer(request);
}

/* Adds a word to request->code, which is empty or has some; false: it is none, or too much. */
static bool add_word(struct request *request, struct bytes word)
{
    size_t used = strlen(request->code);
    bool single = word.size > 0 && memchr(word.at, ' ', word.size) == NULL &&
        memchr(word.at, 0, word.size) == NULL;
    if (!single || used + word.size + 2 > MOVE_CHANGE_MAX) return false;
    if (used > 0) request->code[used++] = ' ';
    text_copy(request->code + used, sizeof request->code - used, word);
    return true;
}

/* Path and query in the words of move_settings_change(). False: they make no sense, and request->message says why. */
static bool take_moves_change(struct request *request)
{
    struct bytes action = request->head->target.path;
    action = bytes_of(action.at + strlen("/admin/move/"), action.size - strlen("/admin/move/"));
    bool limit = bytes_equal(action, bytes_of_text("limit"));
    struct parameter parameters[] = {{.name = limit ? "rate" : "all"}, {.name = "at_once"}};
    if (request_query(request, parameters, limit ? 2 : 1) != OK || !add_word(request, action))
        return false;
    if (limit && !parameters[0].found && !parameters[1].found) return false;
    struct bytes first = parameter_value(&parameters[0]);
    if (limit && !parameters[0].found) first = bytes_of_text("-");
    if (!limit && bytes_equal(first, bytes_of_text("yes"))) first = bytes_of_text("all");
    if ((limit || parameters[0].found) && !add_word(request, first)) return false;
    if (parameters[1].found && !add_word(request, parameter_value(&parameters[1]))) return false;
    struct move_settings settings;
    move_settings_init(&settings);
    return move_settings_change(
        &settings, request->code, request->message, sizeof request->message);
}

void request_change_moves(struct request *request)
{
    snprintf(request->message, sizeof request->message,
        "write /admin/move/pause[?all=yes], /resume or /limit?rate=BYTES[&at_once=N]");
    if (take_moves_change(request))
        ask_admin(request);
    else
        request_fail(request, 400, "bad_query", request->message);
}

void request_record_backup(struct request *request)
{
    struct parameter parameters[] = {
        {.name = "cluster"}, {.name = "log_age_ms"}, {.name = "oldest_ms"}};
    uint64_t age_ms = 0, oldest_ms = 0;
    bool valid = request_query(request, parameters, 3) == OK &&
        !(parameters[1].found && parameters[2].found) &&
        parameter_number(&parameters[2], 1, INT64_MAX, &oldest_ms);
    if (oldest_ms != 0)
        snprintf(request->code, sizeof request->code, BACKUP_OLDEST "%llu",
            (unsigned long long)oldest_ms);
    bool retires = valid && parameter_is(&parameters[1], BACKUP_RETIRED);
    valid = valid && (retires || parameter_number(&parameters[1], 0, UINT32_MAX, &age_ms));
    bool reads_pages = node_level(request->http->server->node) >= LEVEL_LARGE &&
        request_backup_format(request) > BACKUP_FORMAT_LAYOUTS;
    if (parameters[1].found) {
        snprintf(request->code, sizeof request->code, "%s%u", reads_pages ? BACKUP_READS_PAGES : "",
            (unsigned)age_ms);
    }
    if (retires) snprintf(request->code, sizeof request->code, BACKUP_RETIRED);
    if (!valid)
        request_fail(request, 400, "bad_query",
            "this takes ?cluster=ID, and either log_age_ms=N or oldest_ms=N");
    else if (parameters[0].found &&
        !parameter_is(&parameters[0], node_cluster_id(request->http->server->node)))
        request_fail(request, 409, "refused", "the backup is of another cluster");
    else if (retires && node_level(request->http->server->node) < LEVEL_BACKUP_RETIRED)
        request_fail(request, 409, "refused", "some nodes run an older version; upgrade them first");
    else
        ask_admin(request);
}

void request_run_admin(struct request *request)
{
    struct parameter parameters[] = {{.name = "name"}, {.name = "range"}};
    struct node *node = request->http->server->node;
    uint64_t range = 0;
    bool transfer = request->route->admin == NODE_LEADER_TRANSFER;
    if (request_query(request, parameters, 2) != OK || !parameters[0].found ||
        parameters[0].size == 0 || parameters[0].size >= sizeof request->code ||
        memchr(parameters[0].at, 0, parameters[0].size) != NULL) {
        request_fail(request, 400, "bad_query", "the member is missing; add ?name=NAME");
        return;
    }
    if (parameters[1].found &&
        (!transfer || !bytes_decimal(parameter_value(&parameters[1]), node_ranges(node), &range))) {
        (void)snprintf(request->message, sizeof request->message,
            transfer ? "there is no such range; give one from 0 to %u"
                     : "?range= is for leader/transfer only",
            node_ranges(node));
        request_fail(request, 400, "bad_query", request->message);
        return;
    }
    text_copy(request->code, sizeof request->code, parameter_value(&parameters[0]));
    request->transfer = (struct transfer){.first = (uint16_t)range,
        .range = (uint16_t)range,
        .last = (uint16_t)(parameters[1].found ? range : node_ranges(node))};
    ask_admin(request);
}

void request_set_replicas(struct request *request)
{
    struct parameter count = {.name = "count"};
    uint64_t replicas = 0;
    if (request_query(request, &count, 1) != OK || !count.found ||
        !parameter_number(&count, 1, NODE_VOTERS_MAX, &replicas)) {
        request_fail(request, 400, "bad_query", "this takes ?count=N, from 1 to 7");
        return;
    }
    snprintf(request->code, sizeof request->code, "%u", (unsigned)replicas);
    ask_admin(request);
}

/* Of this node only; /status shows how far it is. */
void request_compact(struct request *request)
{
    if (!request_has_no_query(request, "a compaction takes no parameters")) return;
    enum err err = engine_compact(node_engine(request->http->server->node));
    if (err == ERR_UNSUPPORTED) {
        request_fail(
            request, 409, "refused", "this store cannot return disk space to the file system");
        return;
    }
    snprintf(request->message, sizeof request->message,
        err == OK ? "the compaction has begun" : "a compaction is under way");
    take_done(request, NULL);
}

/* ---- lists of keys ---- */

struct listing {
    struct json_writer json;
    uint64_t count;
    int64_t now_ms;
    bool names_only;
    bool merges; /* the sets of such a bucket have always had an empty value here */
    uint8_t last[KEY_SIZE_MAX];
    size_t last_size;
};

/* No base64; an empty cursor is the start. With a number behind it, it is a cursor of SCAN: this node has the key. */
static const char cursor_of_empty_key[] = ".";

static void put_entry(struct listing *listing, struct bytes key, const struct value *value)
{
    struct json_writer *json = &listing->json;
    json_begin_object(json, NULL);
    json_put_bytes(json, "key", key);
    if (!listing->names_only) {
        bool string = value->flags == TYPE_STRING;
        int64_t left = value->expires_ms - listing->now_ms;
        if (!string) json_put_text(json, "type", type_name(value->flags));
        if (string || listing->merges) json_put_base64(json, "value_base64", value->bytes);
        json_put_uint(json, "version", value->version);
        json_put_uint_or_null(
            json, "ttl_ms", value->expires_ms != 0, left > 0 ? (uint64_t)left : 0);
    }
    json_end(json);
}

static bool each_entry(void *ctx, struct bytes key, const struct value *value)
{
    struct listing *listing = ctx;
    const struct buffer *out = listing->json.out;
    if (listing->count > 0 && out->size + value->bytes.size / 3 * 4 > PAGE_BYTES_MAX) return false;
    put_entry(listing, key, value);
    if (out->failed) return false;
    listing->count++;
    listing->last_size = key.size;
    if (key.size > 0) memcpy(listing->last, key.at, key.size);
    return true;
}

/* Appends the cursor of a page that is not the last; nothing if the page has made no progress. */
static enum err make_cursor(
    struct request *request, const struct listing *listing, struct buffer *cursor)
{
    if (listing->count > 0 && listing->last_size == 0)
        return buffer_append(cursor, cursor_of_empty_key, 1);
    if (listing->count > 0)
        return base64_append(cursor, bytes_of(listing->last, listing->last_size), true);
    if (page_passed(request->operation.page).size == 0) return OK;
    /* the page has only skipped keys that the client may not see, so the cursor must not reveal the last one */
    struct node_position position = node_position_behind(0, page_passed(request->operation.page));
    uint64_t id = cursor_keep(&request->http->server->op, request->bucket, &position);
    if (id == 0) return ERR_NOMEM;
    return buffer_printf(cursor, "%s%llu", cursor_of_empty_key, (unsigned long long)id);
}

/* False: it is none, or not known here. */
static bool read_cursor(
    struct request *request, struct bytes cursor, struct node_position *position_out)
{
    struct server *server = request->http->server;
    uint64_t id;
    size_t size = 0;
    if (bytes_have_prefix(cursor, bytes_of_text(cursor_of_empty_key))) {
        return cursor.size == 1 ||
            (bytes_decimal(bytes_skip(cursor, 1), UINT64_MAX, &id) &&
                cursor_find(&server->op, request->bucket, id, position_out) &&
                position_out->range == 0);
    }
    enum err err = base64_decode(cursor, position_out->key, node_key_max(server->node), &size);
    position_out->key_size = (uint16_t)size;
    return err == OK;
}

static bool lists_objects(const struct request *request)
{
    return (request->route->flags & ROUTE_OBJECTS) != 0;
}

/* The page as JSON, in request->value. */
static void write_listing(struct request *request)
{
    bool more = false;
    struct node *node = request->http->server->node;
    struct buffer cursor = {0};
    struct listing listing = {.json = json_begin_document(&request->value),
        .now_ms = node_now_ms(node),
        .names_only = lists_objects(request),
        .merges = bucket_has(node, request->bucket, MODE_MERGES)};
    json_begin_array(&listing.json, "entries");
    enum err err = page_read(request->operation.page, each_entry, &listing, &more);
    json_end(&listing.json);
    if (err == OK && more) err = make_cursor(request, &listing, &cursor);
    if (cursor.size > 0) json_put_string(&listing.json, "cursor", buffer_view(&cursor));
    if (cursor.size == 0) json_put_null(&listing.json, "cursor");
    buffer_deinit(&cursor);
    request_end_json(request, &listing.json);
    if (err != OK) request->outcome = outcome_err(err);
    request_end_operation(request);
}

static void on_page(void *ctx, const struct answer_failure *failure)
{
    struct request *request = ctx;
    if (failure == NULL) {
        write_listing(request);
    } else if (failure->error == ANSWER_UNAVAILABLE) {
        request->outcome = outcome_of(503, "unavailable", "not every range can be reached");
    } else if (failure->error == ANSWER_LOADING || failure->error == ANSWER_BUSY) {
        request->outcome = outcome_of_failure(request, failure);
    } else {
        request->outcome = outcome_of(500, "internal", "a range could not be read");
    }
    request_answer(request);
}

void request_list_keys(struct request *request)
{
    uint8_t prefix_at[PARAMETER_KEY_MAX], cursor_at[PARAMETER_KEY_MAX];
    struct parameter parameters[] = {{.name = "prefix", .key_at = prefix_at}, {.name = "limit"},
        {.name = "cursor", .key_at = cursor_at}, {.name = "consistency"}};
    uint64_t limit = PAGE_LIMIT_DEFAULT;
    struct node_position after = {0};
    size_t most = node_key_max(request->http->server->node);
    bool valid = request_query(request, parameters, 4) == OK && consistency_valid(&parameters[3]);
    bool behind_empty = parameter_is(&parameters[2], cursor_of_empty_key);
    if (!valid)
        request_fail(request, 400, "bad_query", "a list takes ?prefix=, ?limit= and ?cursor=");
    else if (parameters[0].size > most)
        request->outcome = outcome_too_long(request, "prefix", most);
    else if (!parameter_number(&parameters[1], 1, UINT32_MAX, &limit))
        request_fail(request, 400, "bad_query", "limit is a number from 1 to 1000");
    if (request->outcome.status != 0 || !request_has_bucket(request, NULL)) return;
    if (parameters[2].found && !read_cursor(request, parameter_value(&parameters[2]), &after)) {
        request_fail(request, 400, "bad_cursor",
            "this cursor is not valid; give the one from the previous page, or none");
        return;
    }
    if (limit > PAGE_LIMIT_MAX) limit = PAGE_LIMIT_MAX;
    if (bucket_has(request->http->server->node, request->bucket, MODE_LEASES) !=
        lists_objects(request)) {
        request_fail(request, 400, "not_in_mode",
            lists_objects(request)
                ? "only the keys of a directory bucket have owners: list this one's at .../kv"
                : "the keys of a directory bucket move between ranges: there is no list of them");
        return;
    }
    struct bytes prefix = parameter_value(&parameters[0]), from = {0};
    if (behind_empty || after.key_size > 0) from = bytes_of(after.key, after.key_size);
    struct page_request wanted = {.host = &request->http->server->op,
        .client = request_client(request),
        .bucket = request->bucket,
        .permitted_as = lists_objects(request) ? "own.info" : "get",
        .objects = lists_objects(request),
        .prefix = prefix,
        .after = from,
        .limit = (uint32_t)limit,
        .bytes = PAGE_BYTES_MAX,
        .done = on_page,
        .ctx = request};
    bool asked;
    request->operation.page = page_new(&wanted, &asked);
    if (request->operation.page == NULL) request->outcome = outcome_err(ERR_NOMEM);
    if (request->operation.page != NULL && !asked) write_listing(request);
}
