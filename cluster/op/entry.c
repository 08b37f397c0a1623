#include "cluster/op/entry.h"

#include "base/check.h"
#include "cluster/call/watch.h"
#include "cluster/op/leaderless.h"
#include "cluster/op/once.h"
#include "cluster/op/own.h"

static struct forward_answer error(uint16_t status, const char *code, const char *message)
{
    return (struct forward_answer){
        .status = status, .code = bytes_of_text(code), .message = bytes_of_text(message)};
}

/* Evaluates If-Match and If-None-Match; true: go on. version 0: there is no such key. */
static bool conditions_hold(
    const struct forward_key *request, uint64_t version, struct forward_answer *answer)
{
    bool match;
    if (request->has_if_match) {
        if (versions_match(request->if_match, version, false, &match) != OK) {
            *answer = error(400, "bad_condition", "If-Match is not a list of \"version\"");
            return false;
        }
        if (!match) {
            *answer = error(412, "precondition_failed", "the key's version is another one");
            answer->version = version;
            return false;
        }
    }
    if (request->has_if_none_match) {
        if (versions_match(request->if_none_match, version, true, &match) != OK) {
            *answer =
                error(400, "bad_condition", "If-None-Match is not \"*\" or a list of \"version\"");
            return false;
        }
        if (match) {
            *answer = request->method != FORWARD_GET
                ? error(412, "precondition_failed", "the key exists")
                : (struct forward_answer){.status = 304};
            answer->version = version;
            return false;
        }
    }
    return true;
}

static ticket_t op_read_ticket(struct node *node, uint16_t range, enum node_view view)
{
    return range != 0 ? node_read_ticket(node, range, view) : node_alone_ticket(node, view);
}

/* Where the key is: where it hashes to, or where the right to it is. */
static uint16_t place_of(const struct node *node, const struct forward_key *request)
{
    return request->place != 0 ? request->place : node_range_of(node, request->key);
}

/* In a directory bucket a key has no version: it is written in one range and then in another. */
static uint64_t version_of(const struct forward_key *request, const struct value *value)
{
    return request->place != 0 ? 0 : value->version;
}

static void get(
    struct op_host *host, const struct forward_key *request, struct forward_answer *answer)
{
    struct value value;
    enum node_view view = request->place != 0 ? NODE_PENDING : NODE_COMMITTED;
    enum err err = node_get_in(
        host->node, view, place_of(host->node, request), request->bucket, request->key, &value);
    if (err != OK && err != ERR_NOT_FOUND) {
        *answer = err == ERR_CORRUPT ? error(500, "corrupt", "the stored bytes fail their checksum")
                                     : error(500, "internal", err_text(err));
        return;
    }
    if (!conditions_hold(request, err == OK ? value.version : 0, answer)) {
        if (answer->status == 304) answer->size = value.bytes.size;
        return;
    }
    if (err == ERR_NOT_FOUND) {
        host->keys_missed++;
        *answer = error(404, "not_found", "there is no such key");
        return;
    }
    host->keys_found++;
    *answer = (struct forward_answer){
        .status = 200, .version = version_of(request, &value), .body = value.bytes};
}

/* What is put in a directory bucket has to travel. False: it cannot, and the answer says why. */
static bool own_takes_entry(struct op_host *host, const struct forward_key *request,
    int64_t expires_ms, struct forward_answer *answer)
{
    enum err err = own_puts(
        host, request->place, request->bucket, request->key, request->body.size, expires_ms);
    if (err == ERR_TOO_LARGE)
        *answer =
            error(413, "too_large", "the value is larger than those of directory buckets may be");
    else if (err == ERR_FULL)
        *answer = error(409, "too_many_keys", "too many keys of this bucket share the hash tag");
    else if (err != OK)
        *answer = error(500, "internal", err_text(err));
    return err == OK;
}

/* Puts or deletes inside the open transaction and decides the answer; false: abort it. */
static bool write(
    struct op_host *host, const struct forward_key *request, struct forward_answer *answer)
{
    struct node *node = host->node;
    struct value old;
    uint16_t place = place_of(node, request);
    enum err err = node_get_in(node, NODE_PENDING, place, request->bucket, request->key, &old);
    if (err != OK && err != ERR_NOT_FOUND && err != ERR_CORRUPT) {
        *answer = error(500, "internal", err_text(err));
        return false;
    }
    /* a damaged value has no version to compare with, but may be replaced and removed */
    if (!conditions_hold(request, err == OK ? old.version : 0, answer)) return false;
    if (request->method == FORWARD_DELETE) {
        if (err == ERR_NOT_FOUND) {
            *answer = error(404, "not_found", "there is no such key");
            return false;
        }
        *answer = (struct forward_answer){.status = 204};
        if (node_delete_in(node, place, request->bucket, request->key) &&
            (request->place == 0 || own_deletes(host, place, request->bucket, request->key) == OK))
            return true;
    } else {
        int64_t expires_ms =
            request->ttl_ms == 0 ? 0 : node_now_ms(node) + (int64_t)request->ttl_ms;
        if (request->place != 0 && !own_takes_entry(host, request, expires_ms, answer))
            return false;
        watch_touch(host, request->bucket, request->key);
        uint8_t *at =
            node_put_in(node, place, request->bucket, request->key, request->body.size, expires_ms);
        *answer = (struct forward_answer){.status = err == ERR_NOT_FOUND ? 201 : 204};
        if (at != NULL) {
            if (request->body.size > 0) memcpy(at, request->body.at, request->body.size);
            return true;
        }
    }
    *answer = error(503, "no_memory", "the server is out of memory");
    return false;
}

/* ---- exactly once ---- */

struct once {
    uint8_t at[KEY_SIZE_MAX];
    struct bytes key;
    struct bytes record; /* at NULL: none */
};

/* True: run it. Else the answer is decided. */
static bool once_begin(struct op_host *host, const struct forward_key *request, struct once *once,
    struct forward_answer *answer)
{
    struct value value = {0};
    struct bytes reply = {0};
    uint16_t range = node_range_of(host->node, request->key);
    size_t size = once_key(host, range, 'h', request->client, once->at);
    once->key = bytes_of(once->at, size);
    enum err found = node_get(host->node, NODE_PENDING, ONCE_BUCKET, once->key, &value);
    if (found != OK && found != ERR_NOT_FOUND) {
        *answer = error(500, "internal", err_text(found));
        return false;
    }
    once->record = found == OK ? value.bytes : (struct bytes){0};
    struct forward_reader reader = {0};
    switch (once_judge(once->record, request->sequence, &reply)) {
    case ONCE_NEW:
        return true;
    case ONCE_REPEATED:
        reader.rest = reply;
        forward_get_answer(&reader, answer);
        if (!forward_at_end(&reader))
            *answer = error(500, "corrupt", "what is known of this client cannot be read");
        else if (answer->status == 404)
            *answer = error(404, "not_found", "there was no such key");
        else if (answer->status == 412)
            *answer = error(412, "precondition_failed", "the condition did not hold");
        return false;
    case ONCE_OLD:
        *answer = error(409, "sequence_old", "this number was used before; its answer is not kept");
        return false;
    case ONCE_EXPIRED:
        *answer = error(409, "session_expired",
            "nothing is known of this client here; nothing was run: start anew with "
            "another Duramen-Client and number 1");
        return false;
    }
    return false;
}

static bool once_end(struct op_host *host, const struct forward_key *request,
    const struct once *once, struct forward_answer *answer)
{
    struct buffer reply = {0};
    forward_put_answer(&reply, &(struct forward_answer){.status = answer->status});
    bool kept = !reply.failed &&
        once_keep(host, once->key, once->record, request->sequence, buffer_view(&reply));
    buffer_deinit(&reply);
    if (!kept) *answer = error(503, "no_memory", "the server is out of memory");
    return kept;
}

/* ---- */

static bool make_bucket(
    struct op_host *host, struct bytes name, uint16_t *bucket_out, struct forward_answer *answer)
{
    enum err err = node_bucket_make(host->node, name, bucket_out);
    if (err == ERR_FULL)
        *answer = error(507, "too_many_buckets", "the limit of 1024 buckets is reached");
    else if (err != OK)
        *answer = error(500, "internal", err_text(err));
    return err == OK;
}

/* False: no room now. */
static bool admit(
    struct op_host *host, const struct forward_key *request, struct forward_answer *answer)
{
    enum { OVERHEAD = 128 };
    size_t size = request->key.size + request->body.size + OVERHEAD;
    bool removes = request->method == FORWARD_DELETE && request->client.size == 0;
    enum err err = removes ? node_admit_removal(host->node, size) : node_admit(host->node, size);
    answer->status = 0;
    if (err == ERR_AGAIN) return false;
    if (err == ERR_FULL)
        *answer = error(507, "full", "no space is left for the log; nothing was written");
    else if (err == ERR_TOO_LARGE)
        *answer = error(413, "too_large", "the value is larger than one log record can hold");
    else if (err != OK)
        *answer = error(503, "unavailable", err_text(err));
    return true;
}

static bool evaluate(struct op_host *host, uint16_t range, const struct forward_key *request,
    struct forward_answer *answer_out, ticket_t *ticket_out)
{
    struct node *node = host->node;
    struct value value;
    *answer_out = (struct forward_answer){0};
    *ticket_out = 0;
    if (request->method == FORWARD_GET) {
        get(host, request, answer_out);
        enum node_view view = request->place != 0 ? NODE_PENDING : NODE_COMMITTED;
        *ticket_out = op_read_ticket(node, range, view);
        return true;
    }
    if (!admit(host, request, answer_out)) return false;
    if (answer_out->status != 0) return true;
    struct once once;
    bool exactly_once = request->client.size > 0;
    struct forward_key there = *request;
    node_txn_begin(node);
    if (request->new_bucket.size > 0 &&
        !make_bucket(host, request->new_bucket, &there.bucket, answer_out)) {
        node_txn_abort(node);
        *ticket_out = op_read_ticket(node, range, NODE_PENDING);
        return true;
    }
    request = &there;
    bool begun = !exactly_once || once_begin(host, request, &once, answer_out);
    bool keep = begun && write(host, request, answer_out);
    /* That nothing was to be changed is remembered too: the same request may still be under way from an earlier try,
     * and must not find it otherwise. The version is not: it is known after the commit. */
    bool decided = keep || answer_out->status == 404 || answer_out->status == 412;
    if (begun && exactly_once && decided) keep = once_end(host, request, &once, answer_out);
    if (keep) {
        *ticket_out = node_txn_commit(node);
    } else {
        node_txn_abort(node);
    }
    if (keep && !exactly_once && request->method == FORWARD_PUT && request->place == 0 &&
        node_get(node, NODE_PENDING, request->bucket, request->key, &value) == OK)
        answer_out->version = value.version;
    if (*ticket_out == 0) *ticket_out = op_read_ticket(node, range, NODE_PENDING);
    return true;
}

/* ---- in directory buckets ---- */

static struct forward_answer refusal_of(enum answer_error refusal, const char *text)
{
    if (refusal == ANSWER_OWNED) return error(409, "owned", text);
    if (refusal == ANSWER_FENCED) return error(409, "fenced", text);
    if (refusal == ANSWER_NO_ROOM) return error(507, "full", text);
    if (refusal == ANSWER_FAILED) return error(503, "unavailable", text);
    return error(refusal == ANSWER_DAMAGED ? 500 : 400,
        refusal == ANSWER_DAMAGED ? "corrupt" : "bad_key", text);
}

static bool is_any(bool has, struct bytes list)
{
    return !has || bytes_equal(list, bytes_of_text("*"));
}

/* What of the bucket is used; false: the answer says what is wrong. */
static bool find_use(
    const struct forward_key *request, struct own_use *use, struct forward_answer *answer)
{
    *use = (struct own_use){.epoch = request->fence};
    if (!own_object_of(request->bucket, request->key, &use->object))
        *answer = error(
            400, "bad_key", "in a directory bucket a hash tag stands at the beginning of the key");
    else if (request->client.size > 0 || !is_any(request->has_if_match, request->if_match) ||
        !is_any(request->has_if_none_match, request->if_none_match))
        *answer = error(400, "not_in_mode",
            "a directory bucket has no versions and no Duramen-Client: who has the right to a key "
            "is alone with it");
    else
        return true;
    return false;
}

/* As entry_execute(). */
static bool execute_owned(struct op_host *host, struct forward_key *request,
    struct node_execution *execution, struct forward_answer *answer)
{
    struct own_use use;
    enum answer_error refusal;
    const char *text;
    if (op_own(host) == NULL) {
        *answer = error(503, "no_memory", "the server is out of memory");
        return true;
    }
    if (!find_use(request, &use, answer)) return true;
    enum own_entry entry = own_enter(host, &use, execution, &refusal, &text);
    if (entry == OWN_COMES_AGAIN) return false;
    if (entry == OWN_REFUSED) {
        *answer = refusal_of(refusal, text);
        return true;
    }
    request->place = execution->range;
    if (!evaluate(host, execution->range, request, answer, &execution->ticket)) return false;
    own_used(host->own, execution->range, &use.object);
    return true;
}

bool entry_execute(
    struct op_host *host, struct forward_reader *reader, struct node_execution *execution)
{
    struct forward_key request = {0};
    struct forward_answer answer =
        error(400, "bad_request", "ERR a request from another node cannot be understood");
    forward_get_key(reader, &request);
    enum node_bucket_state state =
        node_bucket_state(host->node, request.bucket, execution->generation);
    if (!reader->failed && state == NODE_BUCKET_UNHEARD) return false;
    if (!reader->failed && state == NODE_BUCKET_GONE) {
        answer = error(404, "bucket_not_found", "the bucket was dropped");
        forward_put_answer(execution->reply, &answer);
        return true;
    }
    bool owned = own_concerns(host->node, request.bucket);
    bool legal = !reader->failed && request.key.size <= KEY_SIZE_MAX &&
        request.body.size <= VALUE_SIZE_MAX && request.client.size <= ONCE_CLIENT_MAX &&
        request.ttl_ms <= INT64_MAX / 2 &&
        (owned || node_range_of(host->node, request.key) == execution->range);
    if (legal && owned) {
        if (!execute_owned(host, &request, execution, &answer)) return false;
    } else if (legal && !evaluate(host, execution->range, &request, &answer, &execution->ticket)) {
        return false;
    }
    forward_put_answer(execution->reply, &answer);
    if (answer.status == 304) forward_put_u64(execution->reply, answer.size);
    return true;
}

/* ---- asking ---- */

static void on_done(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct entry_request *entry = request->ctx;
    struct forward_reader reader = {.rest = reply};
    struct forward_answer answer = {0};
    ASSERT(entry->active);
    entry->active = false;
    if (outcome == NODE_REPLIED) forward_get_answer(&reader, &answer);
    if (answer.status == 304 && !forward_at_end(&reader)) answer.size = forward_get_u64(&reader);
    if (outcome == NODE_REPLIED && (reader.failed || answer.status < 200 || answer.status > 599))
        answer = error(500, "internal", "another node's answer makes no sense");
    entry->done(entry, outcome, &answer);
}

static enum entry_progress ask(struct entry_request *entry, uint16_t range,
    const struct forward_key *key, struct forward_answer *answer_out)
{
    struct buffer body = {0};
    forward_put_head(&body, FORWARD_KEY);
    forward_put_key(&body, key);
    entry->request = (struct node_request){
        .done = on_done, .ctx = entry, .read_only = key->method == FORWARD_GET};
    enum err err = op_request(entry->host, &entry->request, range, &body);
    entry->active = err == OK;
    if (err == OK) return ENTRY_ASKED;
    *answer_out = err == ERR_TOO_LARGE
        ? error(413, "too_large", "the value is larger than nodes hand over")
        : error(503, "no_memory", "the server is out of memory");
    return ENTRY_ANSWERED;
}

/* In a directory bucket: here, if the right is here; else it is fetched. */
static enum entry_progress start_owned(struct entry_request *entry, const struct forward_key *key,
    struct forward_answer *answer_out, ticket_t *ticket_out)
{
    struct op_host *host = entry->host;
    struct own *own = op_own(host);
    struct own_use use;
    const char *text;
    *answer_out = error(503, "no_memory", "the server is out of memory");
    if (own == NULL || !find_use(key, &use, answer_out)) return ENTRY_ANSWERED;
    use.range =
        use.epoch != 0 ? own_epoch_range(host->node, use.epoch) : own_vertex_of(own, &use.object);
    enum own_state state = use.range == 0 ? OWN_FENCED : OWN_AWAY;
    if (state == OWN_AWAY && node_serves(host->node, use.range))
        state = own_look(own, NODE_PENDING, use.range, &use.object, use.epoch);
    if (state == OWN_AWAY || state == OWN_NEW) return ask(entry, use.range, key, answer_out);
    enum answer_error refusal = own_state_error(state, &text);
    if (refusal != ANSWER_SOUND) {
        *answer_out = refusal_of(refusal, text);
        return ENTRY_ANSWERED;
    }
    struct forward_key here = *key;
    here.place = use.range;
    return evaluate(host, use.range, &here, answer_out, ticket_out) ? ENTRY_ANSWERED : ENTRY_AGAIN;
}

enum entry_progress entry_start(struct entry_request *entry, const struct forward_key *key,
    bool stale, struct forward_answer *answer_out, ticket_t *ticket_out)
{
    struct op_host *host = entry->host;
    struct node *node = host->node;
    uint16_t range = node_alone(node) ? 0 : node_range_of(node, key->key);
    ASSERT(!entry->active);
    *ticket_out = 0;
    if (key->new_bucket.size == 0 && own_concerns(node, key->bucket))
        return start_owned(entry, key, answer_out, ticket_out);
    if (key->new_bucket.size == 0 && leaderless_concerns(node, key->bucket)) {
        if (key->method != FORWARD_GET && !admit(host, key, answer_out)) return ENTRY_AGAIN;
        if (key->method != FORWARD_GET && answer_out->status != 0) return ENTRY_ANSWERED;
        bool asked = leaderless_entry_start(entry, key, stale, answer_out);
        return asked ? ENTRY_ASKED : ENTRY_ANSWERED;
    }
    stale = stale && range != 0 && key->method == FORWARD_GET &&
        node_has_bucket(node, range, key->bucket);
    if (range != 0 && !stale && !node_serves(node, range))
        return ask(entry, range, key, answer_out);
    if (!evaluate(host, range, key, answer_out, ticket_out)) return ENTRY_AGAIN;
    if (stale) *ticket_out = 0;
    return ENTRY_ANSWERED;
}

void entry_cancel(struct entry_request *entry)
{
    if (entry->active) node_request_cancel(entry->host->node, &entry->request);
    entry->active = false;
    leaderless_entry_cancel(entry);
}
