#include <stdio.h>

#include "cluster/map/map.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/users.h"
#include "exec/dispatch/execute.h"
#include "modules/buckets/layout.h"
#include "modules/quota/syntax.h"
#include "server/http/internal.h"
#include "storage/archive/backup_format.h"

/* What `duramen restore --node` sends: the steps of filling an empty cluster (modules/restore/fill.h).
 *
 *     POST /restore/ID?bucket=NAME[&kind=N][&make=no]      {"bucket":N}: its number here, made if there is none, or
 *                                             65535; `kind` has a byte each for mode, policy and tree, the first one
 *                                             lowest: 409 if the bucket has others
 *     POST /restore/ID?step=begin[&time_ms=N][&epoch=N][&collections=yes][&streams=yes]    {"done":N}: where to go on;
 *                                             the cluster's time and epochs go on from there
 *     POST .. &level=N                        with begin: the cluster version that the types of the keys need
 *     POST /restore/ID?step=look              refuses as step=begin would, and changes nothing
 *     POST .. &lock=yes                       with begin and end: clients get -LOADING in between
 *     POST /restore/ID?step=evicts&bucket=NAME&max_keys=N&max_bytes=N      {"evicts":1} if its quota would evict
 *                                             some of so much data
 *     POST /restore/ID?step=versions&bucket=NAME&floor=N   the bucket's versions go on above N
 *     POST /restore/ID?step=together&bucket=NAME           as BUCKET SET NAME TOGETHER; 503 until it is gathered
 *     POST /restore/ID?step=layout&bucket=NAME&layout=LAYOUT[&slot=N]      likewise; with a slot the layout is AUTO,
 *                                             and the empty bucket is gathered there
 *     POST /restore/ID?step=spread&bucket=NAME             spreads an empty database that still has its initial layout
 *     POST /restore/ID?step=quota&bucket=NAME&max_keys=N&max_bytes=N&eviction=POLICY      likewise, for its quota
 *     PUT  /restore/ID?done=N[&ranges=N]      entries, as blocks of a backup have them, of a cluster with so many
 *                                             ranges
 *     PUT  /restore/ID?done=N&bucket=N&key=KEY&expires_ms=N&type=N      one entry, whose value is the body
 *     PUT  .. &check=yes                      {"keys":N} of clients that are here, as they were put; 409: some are not
 *     POST /restore/ID?step=end&done=N
 *     PUT  /restore/ID?step=end&done=N        the same, with the users (modules/acl/users_requests.h);
 *                                             &users=yes at the begin asks whether they will be taken
 *     POST /restore/ID?step=replace&bucket=NAME            the bucket of ID begins to replace this one
 *     POST /restore/ID?step=replaced&bucket=NAME           {"switched":N}: its last switch; 409 `busy` until the end
 *
 * ID is of the backup, and `done` counts what the client knows to be there. */

enum {
    AT_STEP,
    AT_BUCKET,
    AT_DONE,
    AT_KEY,
    AT_EXPIRES,
    AT_KIND,
    AT_TYPE,
    AT_MAKE,
    AT_TIME,
    AT_EPOCH,
    AT_RANGES,
    AT_CHECK,
    AT_COLLECTIONS,
    AT_MAX_KEYS,
    AT_MAX_BYTES,
    AT_EVICTION,
    AT_USERS,
    AT_LAYOUT,
    AT_SLOT,
    AT_STREAMS,
    AT_LOCK,
    AT_FLOOR,
    AT_LEVEL,
    PARAMETERS
};

static void bad_query(struct request *request)
{
    request_fail(request, 400, "bad_query",
        "a restore takes ?step=begin, ?step=end, ?bucket=NAME, or PUT with ?done=NUMBER");
}

/* {"name":N} */
static void take_number(struct request *request, const char *name, uint64_t number)
{
    struct json_writer json = json_begin_document(&request->value);
    json_put_uint(&json, name, number);
    request_end_json(request, &json);
}

static void take_failure(struct request *request, const struct answer_failure *failure)
{
    request->outcome = outcome_of_failure(request, failure);
    if (failure->error == ANSWER_WRONG) {
        request_fail(request, 409, "refused", request->message);
    } else if (failure->error != ANSWER_NO_ROOM && failure->error != ANSWER_DAMAGED) {
        /* all of it may be sent again */
        request_fail(request, 503, "unavailable", request->message);
        request->outcome.retry_s = 1;
    }
}

/* Responds with the failure of a step, or else with {"name":number}. */
static void finish_step(struct request *request, const struct answer_failure *failure,
    const char *name, uint64_t number)
{
    if (failure == NULL) {
        take_number(request, name, number);
    } else {
        take_failure(request, failure);
    }
    request_finish(request);
}

static void on_filled(
    void *ctx, const struct answer_failure *failure, const struct fill_answer *answer)
{
    struct request *request = ctx;
    uint64_t number = 0;
    if (failure == NULL) number = request->compares ? answer->keys : answer->done;
    finish_step(request, failure, request->compares ? "keys" : "done", number);
}

/* Values would be lost in a bucket of another mode, or mean something else. */
static void take_bucket(
    struct request *request, uint16_t id, struct bytes name, const struct bucket_settings *wanted)
{
    const struct bucket_settings *here =
        id == BUCKET_ABSENT ? NULL : node_bucket_settings(request->http->server->node, id);
    if (here == NULL || !request->compares ||
        (here->mode == wanted->mode && here->policy == wanted->policy &&
            here->tree == wanted->tree)) {
        take_number(request, "bucket", id);
        return;
    }
    snprintf(request->message, sizeof request->message,
        "the bucket '%.*s' is there already and has %s than in the backup (mode %s, not %s); drop "
        "it first, while no client uses it",
        (int)name.size, (const char *)name.at,
        here->mode == wanted->mode ? "another protocol, policy or tree" : "another mode",
        bucket_mode_name(here->mode), bucket_mode_name(wanted->mode));
    request->outcome = outcome_of(409, "bucket_exists", request->message);
}

static void on_named(struct bucket_op *op, const struct answer_failure *failure)
{
    struct request *request = request_of_client(op->waiter.client);
    if (failure == NULL) {
        take_bucket(request, op->bucket, bytes_of_text(op->request.name), &op->request.settings);
    } else {
        take_failure(request, failure);
    }
    request_answer(request);
}

static void name_bucket(struct request *request, struct bytes name, uint64_t kind, bool make)
{
    struct bucket_settings settings = {
        .mode = (uint8_t)kind, .policy = (uint8_t)(kind >> 8), .tree = (uint8_t)(kind >> 16)};
    uint16_t id;
    enum err err = node_bucket_find(request->http->server->node, name, &id);
    /* a backup brings its databases along, whatever the setting is here */
    if ((err == ERR_INVALID && !database_of_name(name, &id)) || name.size > NODE_BUCKET_NAME_MAX)
        request_fail(request, 400, "bad_bucket", "this is not a valid bucket name");
    else if (err == OK)
        take_bucket(request, id, name, &settings);
    else
        request_await_bucket(request,
            bucket_resolve(request_client(request), make ? BUCKET_MAKE : BUCKET_FIND, name,
                &settings, on_named));
}

static void on_layout(struct bucket_op *op, const struct answer_failure *failure)
{
    finish_step(request_of_client(op->waiter.client), failure, "together", 1);
}

/* The programs that send this step do not set FILL_GATHERED. */
static void on_together(struct bucket_op *op, const struct answer_failure *failure)
{
    struct answer_failure slow =
        answer_failure_of(ANSWER_AGAIN, "a bucket is not gathered yet; are moves paused?");
    bool is_spread =
        op->bucket != BUCKET_ABSENT && node_bucket_range(op->waiter.host->node, op->bucket) == 0;
    on_layout(op, failure == NULL && is_spread ? &slow : failure);
}

static void on_quota_set(struct bucket_op *op, const struct answer_failure *failure)
{
    finish_step(request_of_client(op->waiter.client), failure, "quota", 1);
}

/* Below LEVEL_REGROUP a node answers step=layout as an older version does. */
static void set_layout(struct request *request, const struct parameter *parameters)
{
    struct node *node = request->http->server->node;
    struct bytes name = parameter_value(&parameters[AT_BUCKET]);
    enum layout_wish wish = LAYOUT_TOGETHER;
    uint64_t slot = SLOT_SPREAD;
    uint16_t id;
    bool is_layout = parameter_is(&parameters[AT_STEP], "layout");
    if (is_layout &&
        (node_level(node) < LEVEL_REGROUP ||
            !layout_wish_named(parameter_value(&parameters[AT_LAYOUT]), &wish) ||
            !parameter_number(&parameters[AT_SLOT], 0, MAP_SLOTS - 1, &slot)))
        bad_query(request);
    else if (node_bucket_find(node, name, &id) == ERR_INVALID)
        request_fail(request, 400, "bad_bucket", "this is not a valid bucket name");
    else
        request_await_bucket(request,
            bucket_place(request_client(request), name, wish, (uint16_t)slot,
                is_layout ? on_layout : on_together));
}

static void spread_initial(struct request *request, struct bytes name)
{
    struct node *node = request->http->server->node;
    uint16_t id;
    if (node_bucket_find(node, name, &id) == OK &&
        bucket_has_initial_layout(node_bucket_settings(node, id))) {
        request_await_bucket(
            request, bucket_spread_initial(request_client(request), name, on_layout));
    } else {
        take_number(request, "spread", 0);
    }
}

static void set_quota(struct request *request, const struct parameter *parameters)
{
    struct quota_wish wish = {0};
    for (const struct parameter *each = parameters + AT_MAX_KEYS; each <= parameters + AT_EVICTION;
        each++) {
        if (each->found &&
            quota_wish_take(&wish, bytes_of_text(each->name), parameter_value(each)) == NULL)
            continue;
        bad_query(request);
        return;
    }
    request_await_bucket(request,
        bucket_set_quota(
            request_client(request), parameter_value(&parameters[AT_BUCKET]), &wish, on_quota_set));
}

static void predict_eviction(struct request *request, const struct parameter *parameters)
{
    struct node *node = request->http->server->node;
    struct bucket_quota quota = {0};
    bool exceeds = false;
    uint16_t id;
    if (node_bucket_find(node, parameter_value(&parameters[AT_BUCKET]), &id) == OK)
        quota = node_bucket_settings(node, id)->quota;
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        uint64_t amount = 0;
        if (!parameter_number(&parameters[AT_MAX_KEYS + i], 0, INT64_MAX, &amount)) {
            bad_query(request);
            return;
        }
        if (quota.most.of[i] != 0 && (int64_t)amount > quota.most.of[i]) exceeds = true;
    }
    take_number(request, "evicts", exceeds && quota_evicts(&quota));
}

/* A leader of 0.8.0 does not know the step. */
static void on_raised(struct bucket_op *op, const struct answer_failure *failure)
{
    bool is_unknown = failure != NULL && strcmp(failure->text, MALFORMED_TEXT) == 0;
    finish_step(
        request_of_client(op->waiter.client), is_unknown ? NULL : failure, "raised", !is_unknown);
}

static void raise_versions(struct request *request, const struct parameter *parameters)
{
    struct node *node = request->http->server->node;
    struct bytes name = parameter_value(&parameters[AT_BUCKET]);
    uint64_t floor = 0;
    if (node_level(node) < LEVEL_RESTORE_LOCK ||
        !parameter_number(&parameters[AT_FLOOR], 0, INT64_MAX / 2, &floor))
        bad_query(request);
    else if (node_bucket_find(node, name, &(uint16_t){0}) == ERR_INVALID)
        request_fail(request, 400, "bad_bucket", "this is not a valid bucket name");
    else
        request_await_bucket(
            request, bucket_raise_versions(request_client(request), name, floor, on_raised));
}

static void on_replacing(struct bucket_op *op, const struct answer_failure *failure)
{
    finish_step(request_of_client(op->waiter.client), failure, "replacing", 1);
}

static void on_replaced(struct bucket_op *op, const struct answer_failure *failure)
{
    struct request *request = request_of_client(op->waiter.client);
    const struct node *node = op->waiter.host->node;
    if (failure == NULL && op->bucket != BUCKET_ABSENT &&
        node_regroup_source(node, op->bucket) != op->bucket) {
        request_fail(request, 409, "busy",
            "the bucket is being replaced; `duramen status` shows the progress");
        request_finish(request);
    } else {
        finish_step(request, failure, "switched", node_bucket_switched(node, op->bucket));
    }
}

static void replace_bucket(struct request *request, struct bytes name, bool begins)
{
    struct node *node = request->http->server->node;
    uint16_t id, source = fill_scope(bytes_of(request->key, request->key_size));
    if ((begins && source == NODE_ALL_BUCKETS) || node_level(node) < LEVEL_LOG_BACKUP) {
        bad_query(request);
    } else if (node_bucket_find(node, name, &id) == ERR_INVALID) {
        request_fail(request, 400, "bad_bucket", "this is not a valid bucket name");
    } else if (!begins) {
        request_await_bucket(
            request, bucket_find_current(request_client(request), name, on_replaced));
    } else if (request_demand(request, "flushdb, bucket|drop BUCKET")) {
        request_await_bucket(
            request, bucket_replace(request_client(request), name, source, on_replacing));
    }
}

/* The body as entries; ERR_CORRUPT: it is not that. *bucket_out: of the last one. */
static enum err add_entries(struct request *request, uint64_t *bucket_out)
{
    struct bytes rest = buffer_view(&request->body);
    struct backup_entry entry;
    enum err err;
    while ((err = backup_entry_next(&rest, UINT16_MAX, &entry)) == OK) {
        *bucket_out = load_u16_be(entry.key.at);
        TRY(fill_add(request->operation.fill, (uint16_t)*bucket_out, bytes_skip(entry.key, 2),
            &entry.value));
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

/* The body as the value of the key that the parameters name. */
static enum err add_value(
    struct request *request, const struct parameter *parameters, uint64_t *bucket_out)
{
    uint64_t expires_ms = 0, type = TYPE_STRING;
    struct bytes key = parameter_value(&parameters[AT_KEY]);
    if (key.size > KEY_SIZE_MAX || !parameters[AT_BUCKET].found ||
        !bytes_decimal(parameter_value(&parameters[AT_BUCKET]), UINT16_MAX, bucket_out) ||
        !parameter_number(&parameters[AT_EXPIRES], 0, INT64_MAX, &expires_ms) ||
        !parameter_number(&parameters[AT_TYPE], 0, UINT8_MAX, &type))
        return ERR_CORRUPT;
    struct value value = {.bytes = buffer_view(&request->body),
        .expires_ms = (int64_t)expires_ms,
        .flags = (uint8_t)type};
    return fill_add(request->operation.fill, (uint16_t)*bucket_out, key, &value);
}

static void refuse_ungathered(struct request *request, uint16_t bucket, bool is_gathering)
{
    snprintf(request->message, sizeof request->message,
        "bucket %s is spread here, but gathered in the backup: %s",
        fill_bucket_name(request->http->server->node, bucket % FILL_GATHERED),
        is_gathering ? "it is still being gathered (if it has large collections, flush it)"
                     : "a client has spread it, or a disk is full");
    request_fail(request, is_gathering ? 503 : 409, is_gathering ? "unavailable" : "refused",
        request->message);
}

/* A batch waits while the writers of any range are throttled. Otherwise the restore would fill the memtable, and all
 * clients would wait for the checkpoint. At its deadline a batch goes on, so that a busy cluster fails no restore. */
static bool is_throttled(const struct request *request, enum fill_step step)
{
    return step == FILL_PUT && node_holds_writes(request->http->server->node, 0) &&
        !(request->throttled && request_is_older(request, ADMISSION_MS));
}

static void start(struct request *request, enum fill_step step, const struct parameter *parameters)
{
    if (is_throttled(request, step)) {
        request_wait_for_room(request);
        return;
    }
    struct fill_request wanted = {.host = &request->http->server->op,
        .id = bytes_of(request->key, request->key_size),
        .level = parameters[AT_COLLECTIONS].found ? LEVEL_COLLECTIONS : 0,
        .locks = parameters[AT_LOCK].found,
        .answered = on_filled,
        .ctx = request};
    uint64_t time_ms = 0, ranges = 0, bucket = 0, level = 0;
    if (!parameter_number(&parameters[AT_LEVEL], 0, UINT16_MAX, &level) ||
        !parameter_number(&parameters[AT_DONE], 0, INT64_MAX, &wanted.done) ||
        !parameter_number(&parameters[AT_TIME], 0, INT64_MAX, &time_ms) ||
        !parameter_number(&parameters[AT_EPOCH], 0, (UINT64_C(1) << 53) - 1, &wanted.epoch) ||
        !parameter_number(&parameters[AT_RANGES], 0, MAP_RANGES_MAX, &ranges) ||
        (wanted.locks && node_level(wanted.host->node) < LEVEL_RESTORE_LOCK) ||
        (parameters[AT_RANGES].found && !map_ranges_valid((uint32_t)ranges))) {
        bad_query(request);
        return;
    }
    if (parameters[AT_STREAMS].found) wanted.level = LEVEL_STREAM_CLAIMS;
    if (fill_scope(wanted.id) != NODE_ALL_BUCKETS) wanted.level = LEVEL_LOG_BACKUP;
    if (level > wanted.level) wanted.level = (uint32_t)level;
    wanted.time_ms = (int64_t)time_ms;
    wanted.ranges = (uint32_t)ranges;
    request->compares = step == FILL_CHECK;
    request->operation.fill = fill_new(&wanted);
    enum err err = request->operation.fill == NULL ? ERR_NOMEM : OK;
    if (err == OK && (step == FILL_PUT || step == FILL_CHECK))
        err = parameters[AT_KEY].found ? add_value(request, parameters, &bucket)
                                       : add_entries(request, &bucket);
    buffer_deinit(&request->body);
    if (err == OK) err = fill_start(request->operation.fill, step);
    request_count_bytes(request);
    if (err == OK) return;
    request_end_operation(request);
    if (err == ERR_CORRUPT)
        request_fail(request, 400, "bad_entries",
            "the body has no entries of a backup; nothing was written");
    else if (err == ERR_MISMATCH)
        request_fail(request, 409, "refused",
            "the backup has a collection that the mode of the bucket of this name does not allow");
    else if (err == ERR_UNSUPPORTED)
        request_fail(request, 409, "refused",
            "a directory bucket takes no key of more than 400 bytes, and a cluster with nodes of "
            "an older version takes neither such keys nor collections, nor strings in pages, "
            "JSON documents or Bloom filters");
    else if (err == ERR_AGAIN)
        request_fail(
            request, 503, "unavailable", "this node does not know the bucket yet; send it again");
    else if (err == ERR_BUSY || err == ERR_CLOSED)
        refuse_ungathered(request, (uint16_t)bucket, err == ERR_BUSY);
    else if (err != ERR_NOT_FOUND)
        request->outcome = outcome_err(err);
    else if (request->compares)
        take_number(request, "keys", 0);
    else
        take_number(request, "done", wanted.done);
}

/* Who restores users can give himself any right. False: the request is refused. */
static bool takes_users(struct request *request)
{
    if (request_demand(request, "acl|setuser") && !node_may_have_users(request->http->server->node))
        request_fail(request, 409, "refused", USERS_NEED_LEVEL);
    return request->outcome.status == 0;
}

static void on_users(void *ctx, const struct answer_failure *failure)
{
    struct request *request = ctx;
    request_end_operation(request);
    request->users_restored = failure == NULL;
    if (failure != NULL) {
        take_failure(request, failure);
    } else {
        request_run_restore(request); /* at once: it was allowed by the rights before */
    }
    if (request->outcome.status != 0) request_answer(request);
}

static void end_with_users(struct request *request, const struct parameter *parameters)
{
    if (request->users_restored) {
        start(request, FILL_END, parameters);
    } else if (request->operation.users == NULL && takes_users(request)) {
        request->operation.users = users_restore(
            &request->http->server->op, buffer_view(&request->body), on_users, request);
        if (request->operation.users == NULL) request->outcome = outcome_err(ERR_NOMEM);
    }
}

void request_run_restore(struct request *request)
{
    uint8_t key_at[PARAMETER_KEY_MAX];
    struct parameter parameters[PARAMETERS] = {{.name = "step"}, {.name = "bucket"},
        {.name = "done"}, {.name = "key", .key_at = key_at}, {.name = "expires_ms"},
        {.name = "kind"}, {.name = "type"}, {.name = "make"}, {.name = "time_ms"},
        {.name = "epoch"}, {.name = "ranges"}, {.name = "check"}, {.name = "collections"},
        {.name = "max_keys"}, {.name = "max_bytes"}, {.name = "eviction"}, {.name = "users"},
        {.name = "layout"}, {.name = "slot"}, {.name = "streams"}, {.name = "lock"},
        {.name = "floor"}, {.name = "level"}};
    uint64_t kind = 0;
    bool valid = request_query(request, parameters, PARAMETERS) == OK;
    const struct parameter *step = &parameters[AT_STEP];
    bool checks = parameters[AT_CHECK].found, makes = !parameters[AT_MAKE].found;
    valid = valid && (!checks || parameter_is(&parameters[AT_CHECK], "yes")) &&
        (makes || parameter_is(&parameters[AT_MAKE], "no"));
    bool puts = valid && request->method == METHOD_PUT;
    bool posts =
        valid && !puts && !parameters[AT_KEY].found && !parameters[AT_EXPIRES].found && !checks;
    if (puts && !step->found) {
        start(request, checks ? FILL_CHECK : FILL_PUT, parameters);
    } else if (puts && parameter_is(step, "end")) {
        end_with_users(request, parameters);
    } else if (posts && parameter_is(step, "begin")) {
        if (!parameters[AT_USERS].found || takes_users(request))
            start(request, FILL_BEGIN, parameters);
    } else if (posts && (parameter_is(step, "together") || parameter_is(step, "layout")) &&
        parameters[AT_BUCKET].found) {
        set_layout(request, parameters);
    } else if (posts && parameter_is(step, "look")) {
        start(request, FILL_LOOK, parameters);
    } else if (posts && parameter_is(step, "evicts") && parameters[AT_BUCKET].found) {
        predict_eviction(request, parameters);
    } else if (posts && parameter_is(step, "versions") && parameters[AT_BUCKET].found) {
        raise_versions(request, parameters);
    } else if (posts && parameter_is(step, "spread") && parameters[AT_BUCKET].found) {
        spread_initial(request, parameter_value(&parameters[AT_BUCKET]));
    } else if (posts && parameter_is(step, "quota") && parameters[AT_BUCKET].found) {
        set_quota(request, parameters);
    } else if (posts && (parameter_is(step, "replace") || parameter_is(step, "replaced")) &&
        parameters[AT_BUCKET].found) {
        replace_bucket(
            request, parameter_value(&parameters[AT_BUCKET]), parameter_is(step, "replace"));
    } else if (posts && parameter_is(step, "end")) {
        start(request, FILL_END, parameters);
    } else if (posts && !step->found && parameters[AT_BUCKET].found &&
        parameter_number(&parameters[AT_KIND], 0, 0xffffff, &kind)) {
        request->compares = parameters[AT_KIND].found;
        name_bucket(request, parameter_value(&parameters[AT_BUCKET]), kind, makes);
    } else {
        bad_query(request);
    }
}
