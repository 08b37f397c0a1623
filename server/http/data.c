#include "server/http/internal.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/text.h"

/* Requests to keys, pages of keys, and the operator's changes: what may concern other nodes. A request that has to
 * wait is suspended; request_go_on() says where it continues. */

enum {
    PAGE_LIMIT_DEFAULT = 100,
    PAGE_LIMIT_MAX = 1000,
    PAGE_BYTES_MAX = 1 << 20,
};
#define TTL_MS_MAX (UINT64_C(100) * 365 * 86400 * 1000)

static bool consistency_valid(const struct parameter *parameter)
{
    return !parameter->found ||
        bytes_equal(parameter_value(parameter), bytes_of_text("linearizable")) ||
        bytes_equal(parameter_value(parameter), bytes_of_text("all")) ||
        bytes_equal(parameter_value(parameter), bytes_of_text("local"));
}

/* ---- what has to be waited for ---- */

void request_go_on(struct request *request, enum step step)
{
    request->step = step;
    request_resume(request);
}

static void copy_text(char *target, size_t size, struct bytes text)
{
    snprintf(target, size, "%.*s", (int)(text.size < size ? text.size : size - 1),
        (const char *)text.at);
}

static struct outcome outcome_error(enum node_outcome outcome, bool writes)
{
    if (outcome == NODE_UNKNOWN && writes)
        return outcome_of(
            504, "unknown", "the outcome is not known: it may or may not have been applied");
    return outcome_of(
        503, "unavailable", "no majority of the replicas can be reached; nothing was changed");
}

struct outcome outcome_of_answer(
    struct request *request, enum answer_error error, struct bytes message)
{
    static const struct {
        unsigned status;
        const char *code;
    } outcomes[] = {
        [ANSWER_WRONG] = {400, "bad_command"},
        [ANSWER_DAMAGED] = {500, "corrupt"},
        [ANSWER_FAILED] = {503, "no_memory"},
        [ANSWER_NO_ROOM] = {507, "full"},
        [ANSWER_AGAIN] = {503, "overloaded"},
        [ANSWER_DISCARDED] = {409, "discarded"},
        [ANSWER_SEVERAL_RANGES] = {409, "several_ranges"},
        [ANSWER_UNAVAILABLE] = {503, "unavailable"},
        [ANSWER_UNKNOWN] = {504, "unknown"},
        [ANSWER_NUMBER_OLD] = {409, "sequence_old"},
        [ANSWER_CLIENT_EXPIRED] = {409, "session_expired"},
        [ANSWER_MOVED] = {503, "moved"}, /* only for doors that ask for it */
        [ANSWER_OWNED] = {409, "owned"},
        [ANSWER_FENCED] = {409, "fenced"},
        [ANSWER_WRONG_TYPE] = {409, "wrong_type"},
        [ANSWER_JOB_FAILED] = {409, "job_failed"},
        [ANSWER_NOT_KNOWN] = {401, "unauthorized"},
    };
    struct bytes word = bytes_of_text(NOT_IN_MODE);
    bool mode = error == ANSWER_WRONG && bytes_have_prefix(message, word);
    if (mode) message = bytes_of(message.at + word.size, message.size - word.size);
    copy_text(request->message, sizeof request->message, message);
    struct outcome outcome = outcome_of(
        outcomes[error].status, mode ? "not_in_mode" : outcomes[error].code, request->message);
    outcome.retry_s = error == ANSWER_AGAIN;
    return outcome;
}

/* The ticket is done, or came to nothing: then the outcome says so. */
static struct request *end_wait(struct ticket_waiter *waiter, enum ticket_state state)
{
    struct request *request = (struct request *)((char *)waiter - offsetof(struct request, waiter));
    request->waits_for_ticket = false;
    if (state == TICKET_UNKNOWN)
        request->outcome = outcome_error(NODE_UNKNOWN, !request->has_only_read);
    if (state == TICKET_REFUSED) request->outcome = outcome_error(NODE_UNAVAILABLE, true);
    return request;
}

static void on_ticket(struct ticket_waiter *waiter, enum ticket_state state)
{
    request_go_on(end_wait(waiter, state), STEP_ANSWER);
}

static void on_confirmed(struct ticket_waiter *waiter, enum ticket_state state)
{
    request_go_on(end_wait(waiter, state), STEP_BODY);
}

/* False: on_ready() will come. */
static bool ticket_ended(struct request *request, ticket_t ticket,
    void (*on_ready)(struct ticket_waiter *waiter, enum ticket_state state))
{
    ASSERT(!request->waits_for_ticket);
    request->waits_for_ticket = true;
    request->waiter = (struct ticket_waiter){.ticket = ticket, .on_ready = on_ready};
    server_wait(request->http->server, &request->waiter);
    return !request->waits_for_ticket;
}

bool request_confirm(struct request *request, ticket_t ticket, bool writes)
{
    request->has_only_read = !writes;
    return ticket_ended(request, ticket, on_confirmed);
}

/* The outcome is decided; tells it when `ticket` is done. */
static enum MHD_Result answer_after(struct request *request, ticket_t ticket)
{
    request->step = STEP_COMMIT;
    if (ticket != 0 && !ticket_ended(request, ticket, on_ticket)) {
        request_suspend(request);
        return MHD_YES;
    }
    request->step = STEP_ANSWER;
    return request_answer(request);
}

enum MHD_Result request_wait(struct request *request)
{
    request->step = STEP_REMOTE;
    request_suspend(request);
    return MHD_YES;
}

void request_cancel_remote(struct request *request)
{
    if (request->remote_active) node_request_cancel(request->http->server->node, &request->remote);
    request->remote_active = false;
    entry_cancel(&request->entry);
    bucket_request_cancel(&request->bucket_request);
    page_free(request->page);
    request->page = NULL;
    txn_free(request->txn);
    request->txn = NULL;
    fill_free(request->fill);
    request->fill = NULL;
    request_cancel_own(request);
}

/* ---- values ---- */

struct outcome outcome_no_bucket(void)
{
    return outcome_of(404, "bucket_not_found", "there is no such bucket");
}

struct outcome outcome_bad_bucket(void)
{
    return outcome_of(400, "bad_bucket",
        "a bucket is a number up to 15, or a letter and up to 63 letters, digits, '_', '.' or '-'");
}

static void on_bucket(
    struct bucket_request *bucket, const struct answer_failure *failure, uint16_t id)
{
    struct request *request =
        (struct request *)((char *)bucket - offsetof(struct request, bucket_request));
    if (failure != NULL) {
        snprintf(request->message, sizeof request->message, "%s", failure->text);
        request->outcome = failure->error == ANSWER_UNKNOWN ? outcome_error(NODE_UNKNOWN, true)
            : failure->error == ANSWER_UNAVAILABLE
            ? outcome_error(NODE_UNAVAILABLE, true)
            : outcome_of(507, "too_many_buckets", request->message);
        request_go_on(request, STEP_ANSWER);
    } else if (id == BUCKET_ABSENT) {
        request->outcome = outcome_no_bucket();
        request_go_on(request, STEP_ANSWER);
    } else {
        request->bucket = id;
        request->bucket_known = true;
        request_go_on(request, STEP_BODY);
    }
}

enum found { FOUND, DECIDED, ASKED };

/* The id of the bucket: known, or the outcome is decided, or others are asked and the request comes back.
 * *make_out: a node alone is to make it. */
static enum found find_bucket(struct request *request, bool make, bool *make_out)
{
    struct server *server = request->http->server;
    *make_out = false;
    if (!request->has_bucket) return FOUND;
    /* by its name each time: it may have been dropped between the head of a request and its body */
    enum err err =
        node_bucket_find(server->node, bytes_of_text(request->bucket_name), &request->bucket);
    request->bucket_known = err == OK;
    if (err == OK) return FOUND;
    if (err == ERR_INVALID) {
        request->outcome = outcome_bad_bucket();
        return DECIDED;
    }
    if (node_alone(server->node)) {
        *make_out = make;
        if (make) return FOUND;
        request->outcome = outcome_no_bucket();
        return DECIDED;
    }
    struct bucket_request *bucket = &request->bucket_request;
    *bucket = (struct bucket_request){
        .host = &server->op, .what = make ? BUCKET_MAKE : BUCKET_FIND, .done = on_bucket};
    memcpy(bucket->name, request->bucket_name, sizeof bucket->name);
    if (bucket_request_start(bucket) == OK) return ASKED;
    request->outcome = outcome_of(503, "no_memory", "the server is out of memory");
    return DECIDED;
}

bool request_has_bucket(
    struct request *request, bool make, bool *make_out, enum MHD_Result *result_out)
{
    enum found found = find_bucket(request, make, make_out);
    if (found == FOUND) return true;
    *result_out = found == ASKED ? request_wait(request) : request_answer(request);
    return false;
}

/* Fills in what the request asks for, but for the bucket; false: the outcome is decided. */
static bool read_key_request(struct request *request, struct forward_key *key, bool *local_out)
{
    struct parameter parameters[] = {
        {.name = "consistency"}, {.name = "fence"}, {.name = "ttl_ms"}};
    bool put = request->method == METHOD_PUT, get = !request_changes_state(request);
    *key = (struct forward_key){.method = get ? FORWARD_GET
            : put                             ? FORWARD_PUT
                                              : FORWARD_DELETE,
        .key = bytes_of(request->key, request->key_size),
        .has_if_match = request->if_match.at != NULL,
        .has_if_none_match = request->if_none_match.at != NULL,
        .if_match = request->if_match,
        .if_none_match = request->if_none_match,
        .client = request->client,
        .body = buffer_view(&request->body)};
    if (request_query(request, parameters, put ? 3 : 2) != OK ||
        !consistency_valid(&parameters[0])) {
        request->outcome = outcome_of(400, "bad_query",
            get ? "GET takes ?consistency=linearizable, ?consistency=local or ?consistency=all, "
                  "and "
                  "?fence="
                : put ? "PUT takes ?ttl_ms= and ?fence=, and nothing else"
                      : "DELETE takes ?fence= and nothing else");
        return false;
    }
    *local_out =
        parameters[0].found && bytes_equal(parameter_value(&parameters[0]), bytes_of_text("local"));
    key->all =
        parameters[0].found && bytes_equal(parameter_value(&parameters[0]), bytes_of_text("all"));
    if (parameters[1].found &&
        (!bytes_decimal(parameter_value(&parameters[1]), INT64_MAX, &key->fence) ||
            key->fence == 0)) {
        request->outcome = outcome_of(
            400, "bad_fence", "the fence is an epoch, a positive number that POST .../own/ gives");
        return false;
    }
    if (parameters[2].found &&
        (!bytes_decimal(parameter_value(&parameters[2]), TTL_MS_MAX, &key->ttl_ms) ||
            key->ttl_ms == 0)) {
        request->outcome =
            outcome_of(400, "bad_ttl", "ttl_ms is a number of milliseconds from 1 to 100 years");
        return false;
    }
    if (get || (request->client.at == NULL && request->sequence.at == NULL)) return true;
    if (request->client.size > 0 && request->client.size <= ONCE_CLIENT_MAX &&
        request->sequence.at != NULL &&
        bytes_decimal(request->sequence, INT64_MAX, &key->sequence) && key->sequence > 0)
        return true;
    request->outcome = outcome_of(400, "bad_sequence",
        "Duramen-Client (1 to 128 bytes) and Duramen-Sequence (a number from 1) belong together");
    return false;
}

enum MHD_Result request_wait_for_room(struct request *request)
{
    struct http *http = request->http;
    uint64_t waited = http_now_ns(http) - request->began_ns;
    if (request->step == STEP_ADMISSION && waited > ADMISSION_MS * MILLISECOND) {
        request->outcome = outcome_of(
            503, "overloaded", "the store cannot take writes this fast; nothing was written");
        request->outcome.retry_s = 1;
        return request_answer(request);
    }
    if (request->step != STEP_ADMISSION) request->began_ns = http_now_ns(http);
    request->step = STEP_ADMISSION;
    http->server->op.throttled++;
    request_enter_admission(request);
    return MHD_YES;
}

/* The texts of the answer are constants here, so that the outcome may keep them. */
static void take_answer(struct request *request, const struct forward_answer *answer)
{
    request->outcome = (struct outcome){.status = answer->status,
        .code = answer->code.size > 0 ? (const char *)answer->code.at : NULL,
        .message = answer->message.size > 0 ? (const char *)answer->message.at : "",
        .version = answer->version,
        .size = answer->size,
        .value = answer->status == 200};
}

static void on_key_answered(
    struct entry_request *entry, enum node_outcome outcome, const struct forward_answer *answer)
{
    struct request *request =
        (struct request *)(void *)((char *)entry - offsetof(struct request, entry));
    if (outcome == NODE_REPLIED) {
        copy_text(request->code, sizeof request->code, answer->code);
        copy_text(request->message, sizeof request->message, answer->message);
        request->outcome = (struct outcome){.status = answer->status,
            .code = answer->code.size > 0 ? request->code : NULL,
            .message = request->message,
            .version = answer->version,
            .size = answer->size,
            .value = answer->status == 200};
        if (request->outcome.value) request_take_value(request, answer->body);
    } else {
        request->outcome = outcome_error(outcome, request_changes_state(request));
    }
    request_go_on(request, STEP_ANSWER);
}

enum MHD_Result request_run_key(struct request *request)
{
    struct forward_key key;
    bool local, make;
    if (!read_key_request(request, &key, &local)) return request_answer(request);
    enum MHD_Result result;
    if (!request_has_bucket(request, request->method == METHOD_PUT, &make, &result)) return result;
    if (key.fence != 0 && (make || !own_concerns(request->http->server->node, request->bucket)))
        return request_answer_error(request, 400, "not_in_mode",
            "only what is in a bucket of the mode directory has a fence");
    key.bucket = request->bucket;
    if (make) key.new_bucket = bytes_of_text(request->bucket_name);
    struct forward_answer answer;
    ticket_t ticket;
    request->entry =
        (struct entry_request){.host = &request->http->server->op, .done = on_key_answered};
    enum entry_progress progress = entry_start(&request->entry, &key, local, &answer, &ticket);
    if (progress == ENTRY_AGAIN) return request_wait_for_room(request);
    if (progress == ENTRY_ANSWERED) take_answer(request, &answer);
    buffer_deinit(&request->body);
    request_count_bytes(request);
    if (progress == ENTRY_ASKED) return request_wait(request);
    if (request->outcome.value) request_take_value(request, answer.body);
    return answer_after(request, ticket);
}

/* ---- operator's changes ---- */

/* {"done":"sentence"} */
static void take_done(struct request *request)
{
    enum err err = buffer_append(&request->value, "{\"done\":", 8);
    if (err == OK) err = http_json_string(&request->value, bytes_of_text(request->message));
    if (err == OK) err = buffer_append(&request->value, "}\n", 2);
    request->outcome = (struct outcome){.status = 200, .page = true};
    if (err != OK) request->outcome = outcome_of(503, "no_memory", "done, but memory is used up");
}

static void on_admin(struct node_request *remote, enum node_outcome outcome, struct bytes reply);

/* A change to one range, or to the table of members; false: it could not be begun, and the outcome is decided. */
static bool ask_admin(struct request *request)
{
    struct node *node = request->http->server->node;
    request->remote = (struct node_request){.done = on_admin, .ctx = request};
    enum err err = node_admin_start(
        node, &request->remote, request->admin, request->code, (uint16_t)request->admin_range);
    request->remote_active = err == OK;
    if (err != OK) request->outcome = outcome_of(503, "unavailable", err_text(err));
    return err == OK;
}

/* All ranges were asked, one after the other: those whose replicas are elsewhere have refused. */
static void sum_up_transfer(struct request *request)
{
    if (request->admin_done == 0) {
        request->outcome = outcome_of(409, "refused", request->message);
        return;
    }
    snprintf(request->message, sizeof request->message, "%u ranges are led by %s now",
        request->admin_done, request->code);
    take_done(request);
}

static void on_admin(struct node_request *remote, enum node_outcome outcome, struct bytes reply)
{
    struct request *request = remote->ctx;
    bool all = request->admin_last > 0;
    bool replied = outcome == NODE_REPLIED && reply.size > 0;
    bool done = replied && reply.at[0] == '+';
    request->remote_active = false;
    request->outcome = outcome_error(replied ? NODE_UNAVAILABLE : outcome, true);
    if (replied) {
        struct bytes sentence = bytes_of(reply.at + 1, reply.size - 1);
        if (!all || !done) copy_text(request->message, sizeof request->message, sentence);
        request->outcome = outcome_of(409, "refused", request->message);
        request->admin_done += done;
    }
    if (all && replied && request->admin_range++ < request->admin_last) {
        if (ask_admin(request)) return;
    } else if (all && replied) {
        sum_up_transfer(request);
    } else if (done) {
        take_done(request);
    }
    request_go_on(request, STEP_ANSWER);
}

/* Adds a word to request->code, which is empty or has some; false: it is none, or too much. */
static bool add_word(struct request *request, struct bytes word)
{
    size_t used = strlen(request->code);
    bool single = word.size > 0 && memchr(word.at, ' ', word.size) == NULL &&
        memchr(word.at, 0, word.size) == NULL;
    if (!single || used + word.size + 2 > MOVE_CHANGE_MAX) return false;
    if (used > 0) request->code[used++] = ' ';
    copy_text(request->code + used, sizeof request->code - used, word);
    return true;
}

/* Path and query in the words of move_settings_change(). False: they make no sense, and request->message says why. */
static bool take_moves_change(struct request *request)
{
    struct bytes action = request->target.path;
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

static enum MHD_Result start_moves_change(struct request *request)
{
    snprintf(request->message, sizeof request->message,
        "write /admin/move/pause[?all=yes], /resume or /limit?rate=BYTES[&at_once=N]");
    if (!take_moves_change(request))
        return request_answer_error(request, 400, "bad_query", request->message);
    return ask_admin(request) ? request_wait(request) : request_answer(request);
}

enum MHD_Result request_start_admin(struct request *request)
{
    if (request->admin == NODE_MOVES_CHANGE) return start_moves_change(request);
    struct parameter parameters[] = {{.name = "name"}, {.name = "range"}};
    struct node *node = request->http->server->node;
    uint64_t range = 0;
    bool transfer = request->admin == NODE_LEADER_TRANSFER;
    if (request_query(request, parameters, 2) != OK || !parameters[0].found ||
        parameters[0].size == 0 || parameters[0].size >= sizeof request->code ||
        memchr(parameters[0].at, 0, parameters[0].size) != NULL)
        return request_answer_error(request, 400, "bad_query", "say whom: ?name=NAME of a member");
    if (parameters[1].found &&
        (!transfer || !bytes_decimal(parameter_value(&parameters[1]), node_ranges(node), &range))) {
        char text[80];
        (void)snprintf(text, sizeof text,
            transfer ? "?range= is the id of a range, from 0 to %u"
                     : "?range= is for leader/transfer only",
            node_ranges(node));
        return request_answer_error(request, 400, "bad_query", text);
    }
    copy_text(request->code, sizeof request->code, parameter_value(&parameters[0]));
    request->admin_range = (uint32_t)range;
    request->admin_last = transfer && !parameters[1].found ? node_ranges(node) : 0;
    return ask_admin(request) ? request_wait(request) : request_answer(request);
}

/* Of this node only; /status shows how far it is. */
enum MHD_Result request_compact(struct request *request)
{
    if (request->target.query.size > 0)
        return request_answer_error(request, 400, "bad_query", "a compaction takes no parameters");
    enum err err = engine_compact(node_engine(request->http->server->node));
    if (err == ERR_UNSUPPORTED)
        return request_answer_error(
            request, 409, "refused", "this store cannot give disk space back");
    snprintf(request->message, sizeof request->message,
        err == OK ? "the compaction has begun" : "a compaction is under way");
    take_done(request);
    return request_answer(request);
}

/* ---- lists of keys ---- */

struct listing {
    struct buffer out;
    uint64_t count;
    int64_t now_ms;
    enum err err;
    uint8_t last[KEY_SIZE_MAX];
    size_t last_size;
};

/* No base64; an empty cursor is the start. */
static const char cursor_of_empty_key[] = ".";

static enum err append_entry(struct listing *listing, struct bytes key, const struct value *value)
{
    struct buffer *out = &listing->out;
    TRY(buffer_append(out, listing->count > 0 ? ",{" : "{", listing->count > 0 ? 2 : 1));
    if (text_is_utf8(key)) {
        TRY(buffer_append(out, "\"key\":", 6));
        TRY(http_json_string(out, key));
    } else {
        TRY(buffer_append(out, "\"key_base64\":\"", 14));
        TRY(http_base64_append(out, key, false));
        TRY(buffer_append(out, "\"", 1));
    }
    TRY(buffer_append(out, ",\"value_base64\":\"", 17));
    TRY(http_base64_append(out, value->bytes, false));
    TRY(buffer_printf(out, "\",\"version\":%llu,\"ttl_ms\":", (unsigned long long)value->version));
    if (value->expires_ms == 0) return buffer_append(out, "null}", 5);
    int64_t left = value->expires_ms - listing->now_ms;
    return buffer_printf(out, "%lld}", (long long)(left > 0 ? left : 0));
}

static bool each_entry(void *ctx, struct bytes key, const struct value *value)
{
    struct listing *listing = ctx;
    if (listing->count > 0 && listing->out.size + value->bytes.size / 3 * 4 > PAGE_BYTES_MAX)
        return false;
    listing->err = append_entry(listing, key, value);
    if (listing->err != OK) return false;
    listing->count++;
    listing->last_size = key.size;
    if (key.size > 0) memcpy(listing->last, key.at, key.size);
    return true;
}

static enum err end_page(struct listing *listing, bool more)
{
    struct buffer *out = &listing->out;
    TRY(buffer_append(out, "],\"cursor\":", 11));
    if (!more || listing->count == 0) return buffer_append(out, "null}\n", 6);
    TRY(buffer_append(out, "\"", 1));
    if (listing->last_size == 0) TRY(buffer_append(out, cursor_of_empty_key, 1));
    TRY(http_base64_append(out, bytes_of(listing->last, listing->last_size), true));
    return buffer_append(out, "\"}\n", 3);
}

/* The page as JSON, in request->value. */
static void write_listing(struct request *request)
{
    bool more = false;
    struct listing *listing = calloc(1, sizeof *listing);
    if (listing == NULL) {
        request->outcome = outcome_of(503, "no_memory", "the server is out of memory");
        return;
    }
    listing->now_ms = node_now_ms(request->http->server->node);
    enum err err = buffer_append(&listing->out, "{\"entries\":[", 12);
    if (err == OK) err = page_read(request->page, each_entry, listing, &more);
    if (err == OK) err = listing->err;
    if (err == OK) err = end_page(listing, more);
    request->value = listing->out;
    free(listing);
    request->outcome = (struct outcome){.status = 200, .page = true};
    if (err != OK) request->outcome = outcome_err(err);
    request_count_bytes(request);
}

static void on_page(void *ctx, const struct answer_failure *failure)
{
    struct request *request = ctx;
    if (failure == NULL) {
        write_listing(request);
    } else if (failure->error == ANSWER_UNAVAILABLE) {
        request->outcome = outcome_of(503, "unavailable", "not every range can be reached");
    } else {
        request->outcome = outcome_of(500, "internal", "a range could not be read");
    }
    page_free(request->page);
    request->page = NULL;
    request_go_on(request, STEP_ANSWER);
}

enum MHD_Result request_list_keys(struct request *request)
{
    struct parameter parameters[] = {
        {.name = "prefix"}, {.name = "limit"}, {.name = "cursor"}, {.name = "consistency"}};
    uint64_t limit = PAGE_LIMIT_DEFAULT;
    uint8_t after[KEY_SIZE_MAX];
    size_t after_size = 0;
    bool make;
    if (request_query(request, parameters, 4) != OK || !consistency_valid(&parameters[3]))
        return request_answer_error(
            request, 400, "bad_query", "a list takes ?prefix=, ?limit= and ?cursor=");
    if (parameters[0].size > KEY_SIZE_MAX)
        return request_answer_error(
            request, 400, "key_too_large", "the prefix is over the limit of 400 bytes");
    if (parameters[1].found &&
        (!bytes_decimal(parameter_value(&parameters[1]), UINT32_MAX, &limit) || limit == 0))
        return request_answer_error(request, 400, "bad_query", "limit is a number from 1 to 1000");
    if (limit > PAGE_LIMIT_MAX) limit = PAGE_LIMIT_MAX;
    bool behind_empty =
        bytes_equal(parameter_value(&parameters[2]), bytes_of_text(cursor_of_empty_key));
    if (parameters[2].found && !behind_empty &&
        http_base64_decode(parameter_value(&parameters[2]), after, sizeof after, &after_size) != OK)
        return request_answer_error(
            request, 400, "bad_cursor", "this cursor was not given out here");
    enum MHD_Result result;
    if (!request_has_bucket(request, false, &make, &result)) return result;
    if (own_concerns(request->http->server->node, request->bucket))
        return request_answer_error(request, 400, "not_in_mode",
            "the keys of a directory bucket move between ranges: there is no list of them");
    struct bytes prefix = parameter_value(&parameters[0]), from = {0};
    if (behind_empty || after_size > 0) from = bytes_of(after, after_size);
    struct page_request wanted = {.host = &request->http->server->op,
        .bucket = request->bucket,
        .prefix = prefix,
        .after = from,
        .limit = (uint32_t)limit,
        .bytes = PAGE_BYTES_MAX,
        .done = on_page,
        .ctx = request};
    bool asked;
    request->page = page_new(&wanted, &asked);
    if (request->page == NULL) return request_answer_err(request, ERR_NOMEM);
    if (asked) return request_wait(request);
    write_listing(request);
    page_free(request->page);
    request->page = NULL;
    return request_answer(request);
}
