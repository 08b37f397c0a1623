#include <jansson.h>
#include <stdio.h>

#include "base/text.h"
#include "cluster/node/level.h"
#include "modules/acl/sight.h"
#include "modules/buckets/layout.h"
#include "modules/quota/syntax.h"
#include "server/http/internal.h"

/* Buckets that are made with a kind, and, in directories, the exclusive right to a key: waited for, renewed, given up
 * and shown to people. */

/* ---- buckets ---- */

static void put_kind(struct json_writer *json, const struct bucket_settings *settings)
{
    json_put_text(json, "protocol", bucket_protocol_name(settings->policy));
    json_put_text(json, "policy", directory_policy_name(settings->policy));
    json_put_text(json, "tree", own_tree_name(settings->tree));
}

/* Writes the members of a bucket's object. */
static void put_bucket(struct json_writer *json, struct request *request, uint16_t bucket)
{
    struct server *server = request->http->server;
    struct sight sight = sight_of(request_client(request), NULL, bucket);
    const struct bucket_settings *settings = node_bucket_settings(server->node, bucket);
    json_put_text(json, "name", node_bucket_name(server->node, bucket));
    json_put_text(json, "mode", bucket_mode_name(settings->mode));
    if (bucket_has(server->node, bucket, MODE_LEASES)) put_kind(json, settings);
    if (sight_has_all_keys(&sight)) report_bucket(server, bucket, json);
}

static void on_all_heard(struct bucket_op *op, const struct answer_failure *failure)
{
    struct request *request = request_of_client(op->waiter.client);
    (void)failure; /* what is known here is told anyway */
    request->bucket_known = true;
    request_retry(request);
}

void request_list_buckets(struct request *request)
{
    if (!request->bucket_known && bucket_find_all(request_client(request), on_all_heard) != NULL)
        return;
    const struct node *node = request->http->server->node;
    struct json_writer json = json_begin_document(&request->value);
    json_begin_array(&json, "buckets");
    for (uint32_t id = 0; id < node_bucket_count(node); id++) {
        if (!bucket_is_listed(node, (uint16_t)id) ||
            !client_may_know_bucket(request_client(request), sight_bucket(node, (uint16_t)id)))
            continue;
        json_begin_object(&json, NULL);
        put_bucket(&json, request, (uint16_t)id);
        json_end(&json);
    }
    json_end(&json);
    request_end_json(request, &json);
}

/* {"mode":"directory",...}; a layout alone, or a quota alone. *layout stays as it is if none is given. False: the
 * outcome is decided. */
static bool read_wish(struct request *request, struct bucket_wish *wish, enum layout_wish *layout)
{
    enum { BODY_MAX = 4096 };
    struct bytes body = buffer_view(&request->body);
    const char *name;
    json_t *value;
    char text[160] =
        "the body is a JSON object whose values are strings, such as {\"mode\":\"leader\"}";
    if (body.size > BODY_MAX) {
        return request_fail(
            request, 413, "too_large", "the body is too long for a bucket's settings");
    }
    json_t *settings = text_open(body, &body) == NULL
        ? json_loadb((const char *)body.at, body.size, JSON_REJECT_DUPLICATES, NULL)
        : NULL;
    bool fits = json_is_object(settings);
    json_object_foreach(settings, name, value)
    {
        if (json_is_integer(value) && quota_is_property(bytes_of_text(name))) {
            char number[24];
            snprintf(number, sizeof number, "%lld", (long long)json_integer_value(value));
            fits = fits && bucket_wish_take(wish, bytes_of_text(name), bytes_of_text(number), text);
        } else if (strcmp(name, "layout") == 0) {
            if (json_is_string(value) && json_object_get(settings, "together") == NULL &&
                layout_wish_named(bytes_of_text(json_string_value(value)), layout))
                continue;
            snprintf(text, sizeof text,
                "layout must be auto, spread or together, and replaces the setting together");
            fits = false;
        } else if (strcmp(name, "together") != 0) {
            fits = fits && json_is_string(value) &&
                bucket_wish_take(
                    wish, bytes_of_text(name), bytes_of_text(json_string_value(value)), text);
        } else if (json_is_true(value)) {
            *layout = LAYOUT_TOGETHER;
        } else if (!json_is_false(value)) {
            snprintf(text, sizeof text, "together is true or false");
            fits = false;
        }
    }
    wish->settings.together = *layout == LAYOUT_TOGETHER;
    bool sets = *layout != LAYOUT_WISHES && json_object_size(settings) == 1;
    json_decref(settings);
    fits = fits && (sets || bucket_wish_end(wish, request->http->server->node, text));
    if (fits) return true;
    snprintf(request->message, sizeof request->message, "%s", text);
    return request_fail(request, 400, "bad_settings", request->message);
}

/* Responds with `status` on success. An ANSWER_WRONG that is no known refusal gets `wrong_status` and `wrong_code`. */
static void answer_change(struct bucket_op *op, const struct answer_failure *failure,
    unsigned status, unsigned wrong_status, const char *wrong_code)
{
    struct request *request = request_of_client(op->waiter.client);
    request->outcome =
        failure == NULL ? (struct outcome){.status = status} : outcome_of_failure(request, failure);
    if (failure != NULL && failure->error == ANSWER_WRONG) {
        const struct outcome refusals[] = {
            [REFUSAL_OTHER] = outcome_of(wrong_status, wrong_code, request->message),
            [REFUSAL_NO_BUCKET] = outcome_no_bucket(),
            [REFUSAL_EXISTS] = outcome_of(409, "bucket_exists", request->message),
            [REFUSAL_NOT_EMPTY] = outcome_of(409, "bucket_not_empty", request->message)};
        request->outcome = refusals[bucket_refusal_of(failure)];
    }
    request_answer(request);
}

static void on_created(struct bucket_op *op, const struct answer_failure *failure)
{
    answer_change(op, failure, 201, 507, "too_many_buckets");
}

/* A new bucket has the layout auto, so spread is a second operation. */
static void on_created_to_spread(struct bucket_op *op, const struct answer_failure *failure)
{
    struct bytes name = bytes_of_text(op->request.name);
    struct answer_failure no_memory = answer_failure_of(ANSWER_FAILED, "out of memory");
    if (failure == NULL &&
        bucket_place(op->waiter.client, name, LAYOUT_SPREAD, SLOT_SPREAD, on_created))
        waiter_end(&op->waiter);
    else
        on_created(op, failure != NULL ? failure : &no_memory);
}

static void on_quota_set(struct bucket_op *op, const struct answer_failure *failure)
{
    answer_change(op, failure, 204, 400, "bad_settings");
}

static void on_changed(struct bucket_op *op, const struct answer_failure *failure)
{
    answer_change(op, failure, 204, 400, "bad_command");
}

static void make_bucket(struct request *request)
{
    struct bytes name = bytes_of_text(request->bucket_name);
    struct node *node = request->http->server->node;
    struct bucket_wish wish = {0};
    enum layout_wish layout = LAYOUT_WISHES;
    uint16_t bucket;
    enum err err = node_bucket_find(node, name, &bucket);
    if (err == ERR_INVALID) request->outcome = outcome_bad_bucket();
    if (err == ERR_INVALID || !read_wish(request, &wish, &layout)) return;
    /* a numbered one is always there, so it cannot be meant to be made */
    bool sets = (layout != LAYOUT_WISHES || wish.quota.given != 0) &&
        (!wish.mode || database_of_name(name, &bucket));
    if (!request_demand(request, sets ? "bucket|set BUCKET" : "bucket|create BUCKET")) return;
    struct op_client *client = request_client(request);
    bucket_callback *created = layout == LAYOUT_SPREAD ? on_created_to_spread : on_created;
    if (layout != LAYOUT_WISHES && wish.settings.mode != BUCKET_LEADER)
        request_fail(request, 400, "bad_settings", "only a bucket of mode leader has a layout");
    else if (layout == LAYOUT_SPREAD && node_level(node) < LEVEL_REGROUP)
        request_fail(request, 400, "bad_settings",
            "no layout can be set until all nodes run the new version");
    else if (!sets && err == OK)
        request_fail(request, 409, "bucket_exists", BUCKET_EXISTS);
    else if (!sets)
        request_await_bucket(
            request, bucket_resolve(client, BUCKET_CREATE, name, &wish.settings, created));
    else if (wish.quota.given == 0)
        request_await_bucket(request, bucket_place(client, name, layout, SLOT_SPREAD, on_changed));
    else if (layout == LAYOUT_WISHES)
        request_await_bucket(request, bucket_set_quota(client, name, &wish.quota, on_quota_set));
    else
        request_fail(request, 400, "bad_settings", "set a layout and a quota in separate requests");
}

static void drop_bucket(struct request *request)
{
    struct bytes name = bytes_of_text(request->bucket_name);
    if (request->has_bucket && !database_of_name(name, &(uint16_t){0}))
        request_await_bucket(request, bucket_drop(request_client(request), name, on_changed));
    else
        request_fail(
            request, 400, "bad_bucket", "numbered buckets are always there; FLUSHDB empties one");
}

void request_run_bucket(struct request *request)
{
    if (!request_has_no_query(request, "a bucket takes no parameters")) return;
    if (request->method == METHOD_PUT) {
        make_bucket(request);
    } else if (!request_has_bucket(request, NULL)) {
        return;
    } else if (request->method == METHOD_DELETE) {
        drop_bucket(request);
    } else {
        struct json_writer json = json_begin_document(&request->value);
        put_bucket(&json, request, request->bucket);
        request_end_json(request, &json);
    }
}

/* ---- the right to a key ---- */

/* False: the outcome is decided, or the request runs again. */
static bool find_object(struct request *request, struct own_object *object_out)
{
    if (!request_has_bucket(request, NULL)) return false;
    if (!bucket_has(request->http->server->node, request->bucket, MODE_LEASES))
        request->outcome = outcome_of(400, "not_in_mode",
            "keys can be owned only in a bucket that was made with the mode directory");
    else if (request->key_size > KEY_SIZE_SHORT)
        request->outcome = outcome_of(400, "key_too_large", KEY_NOT_OWNED_TEXT);
    else if (!own_object_of(request->bucket, bytes_of(request->key, request->key_size), object_out))
        request->outcome = outcome_of(
            400, "bad_key", "in a directory bucket a hash tag must be at the beginning of the key");
    return request->outcome.status == 0;
}

static void on_own_done(
    void *ctx, const struct answer_failure *failure, uint64_t epoch, uint64_t left_ms)
{
    struct request *request = ctx;
    const char *text;
    bool acquires = request->own_acquires;
    if (failure != NULL) {
        request->outcome = outcome_of_failure(request, failure);
    } else if (!request_changes_state(request)) {
        struct json_writer json = json_begin_document(&request->value);
        json_put_bool(&json, "held", epoch != 0);
        request_end_json(request, &json);
    } else if (epoch == 0) {
        enum answer_error error = own_state_error(acquires ? OWN_AWAY : OWN_FENCED, &text);
        request->outcome = outcome_of_answer(request, error, bytes_of_text(text));
    } else if (request->method == METHOD_DELETE) {
        request->outcome = (struct outcome){.status = 204};
    } else {
        struct json_writer json = json_begin_document(&request->value);
        json_put_uint(&json, "epoch", epoch);
        json_put_uint(&json, "ttl_ms", left_ms);
        request_end_json(request, &json);
    }
    request_finish(request);
}

/* False: the outcome is decided. */
static bool read_operation(struct request *request, struct own_operation *operation_out)
{
    struct parameter parameters[] = {{.name = "epoch"}, {.name = "ttl_ms"}, {.name = "wait_ms"}};
    bool post = request->method == METHOD_POST;
    uint64_t epoch = 0, ttl_ms = OWN_TTL_MS, wait_ms = OWN_WAIT_MS;
    if (request_query(request, parameters, post ? 3 : 1) != OK) {
        return request_fail(request, 400, "bad_query",
            post ? "POST takes ?ttl_ms= and ?wait_ms=, or ?epoch= and ?ttl_ms= to renew"
                 : "give ?epoch= with the epoch that POST returned, and nothing else");
    }
    if (!post && !parameters[0].found) {
        return request_fail(
            request, 400, "bad_epoch", "give ?epoch= with the epoch that POST returned");
    }
    if (!parameter_number(&parameters[0], 1, INT64_MAX, &epoch)) {
        request_fail(
            request, 400, "bad_epoch", "the epoch must be the positive number that POST returned");
    } else if (!parameter_number(&parameters[1], 1, OWN_TTL_MAX_MS, &ttl_ms)) {
        request_fail(
            request, 400, "bad_ttl", "ttl_ms is a number of milliseconds from 1 to one day");
    } else if (!parameter_number(&parameters[2], 0, OWN_TTL_MAX_MS, &wait_ms)) {
        request_fail(
            request, 400, "bad_wait", "wait_ms is a number of milliseconds from 0 to one day");
    }
    *operation_out = (struct own_operation){.what = epoch != 0 ? OWN_RENEW : OWN_ACQUIRE,
        .epoch = epoch,
        .ttl_ms = (uint32_t)ttl_ms,
        .wait_ms = (uint32_t)wait_ms};
    if (!post) operation_out->what = request->method == METHOD_DELETE ? OWN_RELEASE : OWN_CHECK;
    return request->outcome.status == 0;
}

void request_run_own(struct request *request)
{
    struct own_object object;
    struct own_operation operation = {0};
    if (!read_operation(request, &operation)) return;
    if (request->method == METHOD_POST &&
        !request_demand(request, operation.what == OWN_RENEW ? "own.renew KEY" : "own KEY"))
        return;
    if (!find_object(request, &object)) return;
    if (operation.what == OWN_ACQUIRE) {
        request->own_acquires = true;
        request_keep_checking(request, "own KEY");
        connection_of(request)->ends_with_client = true;
        connection_wake(connection_of(request)); /* it may have closed its side already */
    }
    request->operation.own =
        own_request_start(&request->http->server->op, &object, operation, on_own_done, request);
    if (request->operation.own == NULL) request->outcome = outcome_err(ERR_NOMEM);
}

void request_stop_waiting(struct request *request)
{
    if (request->operation.own == NULL || !request->own_acquires) return;
    request->outcome = outcome_of(503, "stopping", "this node is stopping; ask another one");
    request_finish(request);
}

/* ---- how it stands ---- */

static void put_vertex(struct json_writer *json, const struct node *node,
    const struct own_view *view, const struct own_view_vertex *vertex)
{
    size_t waiting = vertex->waiting;
    json_begin_object(json, NULL);
    json_put_uint(json, "group", vertex->range);
    json_put_text(json, "machine", own_view_machine(node, vertex->range));
    json_put_text(json, "role", vertex->core.owns ? "owner" : waiting > 0 ? "waiter" : "idle");
    json_put_uint(json, "link", vertex->core.parent);
    json_put_bool(json, "held", vertex == view->owner && view->epoch != 0);
    json_put_bool(json, "answered", vertex->answered);
    json_put_uint(json, "waiting", waiting);
    json_put_uint(json, "grants", vertex->grants);
    json_put_uint(json, "moves", vertex->moves);
    json_end(json);
}

static void put_events(struct json_writer *json, const struct node *node,
    const struct own_view *view, const char *name, enum own_event_kind kind)
{
    json_begin_array(json, name);
    for (size_t i = 0; i < view->events.count; i++) {
        const struct own_event *event = &view->events.at[i];
        if (event->kind != kind) continue;
        json_begin_object(json, NULL);
        json_put_int(json, "at_ms", event->at_ms);
        if (kind == OWN_EVENT_ASKED) json_put_uint(json, "by", event->number);
        if (kind == OWN_EVENT_GRANTED) {
            json_put_uint(json, "epoch", own_epoch(node, event->to, event->number));
            json_put_uint(json, "group", event->to);
            json_put_text(json, "machine", own_view_machine(node, event->to));
        } else {
            json_put_uint(json, "from", event->from);
            json_put_uint(json, "to", event->to);
        }
        json_end(json);
    }
    json_end(json);
}

static void put_right(
    struct json_writer *json, const struct node *node, const struct own_view *view)
{
    const struct own_view_vertex *owner = view->owner;
    json_put_text(json, "state", own_view_state(view));
    json_put_uint(json, "epoch", view->epoch);
    json_put_int(json, "ttl_ms", view->epoch == 0 ? 0 : owner->left_ms);
    json_put_text(json, "owner", owner == NULL ? NULL : own_view_machine(node, owner->range));
    json_begin_array(json, "queue");
    for (size_t i = 0; i < view->queue.count; i++)
        json_put_text(json, NULL, own_view_machine(node, view->queue.at[i]));
    json_end(json);
    uint16_t missing[16];
    uint32_t missing_count = own_view_missing(view, node, missing, 16);
    json_begin_array(json, "missing");
    for (uint32_t i = 0; i < missing_count; i++)
        json_put_text(json, NULL, node_member_name(node, missing[i]));
    json_end(json);
    json_put_uint(json, "repairs", view->repairs);
    json_put_bool(json, "repairing", view->repairing);
}

static void put_view(struct request *request, const struct own_view *view)
{
    const struct node *node = request->http->server->node;
    struct json_writer json = json_begin_document(&request->value);
    json_put_string(&json, "key", bytes_of(request->key, request->key_size));
    json_put_text(&json, "bucket", node_bucket_name(node, request->bucket));
    put_kind(&json, node_bucket_settings(node, request->bucket));
    put_right(&json, node, view);
    json_begin_array(&json, "vertices");
    for (uint32_t i = 0; i < view->count; i++)
        put_vertex(&json, node, view, &view->vertices[i]);
    json_end(&json);
    json_begin_object(&json, "history");
    put_events(&json, node, view, "requests", OWN_EVENT_ASKED);
    put_events(&json, node, view, "owners", OWN_EVENT_GRANTED);
    put_events(&json, node, view, "moves", OWN_EVENT_MOVED);
    json_end(&json);
    request_end_json(request, &json);
}

static void on_viewed(void *ctx, const struct answer_failure *failure, const struct own_view *view)
{
    struct request *request = ctx;
    if (failure == NULL) {
        put_view(request, view);
    } else {
        request->outcome = outcome_of_failure(request, failure);
    }
    request_finish(request);
}

void request_show_directory(struct request *request)
{
    struct own_object object;
    if (!request_has_no_query(request, "a directory takes no parameters")) return;
    if (!find_object(request, &object)) return;
    request->operation.view =
        own_view_start(&request->http->server->op, &object, on_viewed, request);
    if (request->operation.view == NULL) request->outcome = outcome_err(ERR_NOMEM);
}
