#include "cluster/node/membership/membership.h"
#include "exec/call/waiter.h"
#include "modules/directory/own.h"
#include "modules/directory/own_view.h"

/* OWN and its kin, and FENCE. All but the latter ask other ranges, and block the client until they answer. */

struct own_command {
    struct waiter waiter;
    struct own_operation operation;
    uint64_t object; /* own_object_hash() */
    struct own_request *request;
    struct own_view_request *view;
};

static void command_end(struct waiter *waiter)
{
    struct own_command *own = (struct own_command *)waiter;
    own_request_free(own->request);
    own_view_free(own->view);
}

static own_done on_done;
static own_viewed on_viewed;

/* Blocks the client until the operation, or the view of OWN_SHOW, has its reply. */
static void start(
    struct call *call, const struct own_object *object, struct own_operation operation)
{
    /* a client that has ended its side of the connection is not to get the right */
    static const struct waiter_kind acquires = {
        .end = command_end, .unblock = waiter_unblock_with_null, .is_long = true};
    static const struct waiter_kind asks = {.end = command_end};
    struct own_command *own = waiter_new(
        operation.what == OWN_ACQUIRE ? &acquires : &asks, sizeof *own, call->host, call->client);
    if (own == NULL) {
        reply_no_memory(call);
        return;
    }
    own->operation = operation;
    own->object = own_object_hash(object);
    if (operation.what == OWN_SHOW)
        own->view = own_view_start(call->host, object, on_viewed, own);
    else
        own->request = own_request_start(call->host, object, operation, on_done, own);
    waiter_block(call, own, own->view != NULL || own->request != NULL);
}

/* ---- the right ---- */

static void on_done(
    void *ctx, const struct answer_failure *failure, uint64_t epoch, uint64_t left_ms)
{
    struct own_command *own = ctx;
    (void)left_ms;
    if (waiter_fail_if(&own->waiter, failure)) return;
    struct call call = waiter_call(&own->waiter);
    enum own_ask what = own->operation.what;
    bool acquire = what == OWN_ACQUIRE;
    const char *text;
    if (acquire || (epoch != 0 && what == OWN_RENEW))
        own_remember(call.client, own->object, epoch);
    else if (what == OWN_RELEASE)
        own_forget(call.client, own->object, own->operation.epoch); /* it may have a newer one */
    if (what == OWN_CHECK) {
        answer_integer(&call.answer, epoch != 0);
    } else if (epoch == 0 && acquire) {
        answer_null(&call.answer);
    } else if (epoch == 0) {
        enum answer_error error = own_state_error(OWN_FENCED, &text);
        answer_error(&call.answer, error, "%s", text);
    } else if (acquire) {
        answer_integer(&call.answer, (int64_t)epoch);
    } else {
        reply_ok(&call);
    }
    waiter_finish(&own->waiter);
}

/* The object of the first argument; false: an error is answered. */
static bool object_argument(struct call *call, struct own_object *object_out)
{
    if (!bucket_has(call->node, call->bucket, MODE_LEASES)) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "keys can be owned only in a bucket that was made with MODE directory");
    } else if (call->argv[1].size > KEY_SIZE_SHORT) {
        reply_error(call, KEY_NOT_OWNED_TEXT);
    } else if (!own_object_of(call->bucket, call->argv[1], object_out)) {
        reply_error(call, "in a directory bucket a hash tag must be at the beginning of the key");
    } else {
        return true;
    }
    return false;
}

/* TTL ms and WAIT ms behind the other arguments; false: an error is answered. */
static bool times(struct call *call, uint32_t from, uint32_t *ttl_ms, uint32_t *wait_ms)
{
    int64_t ms;
    for (uint32_t i = from; i < call->argc; i += 2) {
        bool ttl = argument_is(call->argv[i], "ttl");
        bool wait = argument_is(call->argv[i], "wait") && wait_ms != NULL;
        if (i + 1 == call->argc || (!ttl && !wait)) {
            reply_syntax_error(call);
            return false;
        }
        if (!bytes_integer(call->argv[i + 1], &ms) || ms < ttl || ms > OWN_TTL_MAX_MS) {
            return reply_error(call,
                ttl ? "TTL is a number of milliseconds, from 1 to one day"
                    : "WAIT is a number of milliseconds, from 0 to one day");
        }
        *(ttl ? ttl_ms : wait_ms) = (uint32_t)ms;
    }
    return true;
}

/* An epoch as an argument; none: the one that the client was given. 0: an error is answered. */
static uint64_t epoch_argument(
    struct call *call, const struct own_object *object, const struct bytes *argument)
{
    int64_t epoch = 0;
    if (argument == NULL) {
        epoch = (int64_t)own_epoch_of(call->client, object);
        if (epoch == 0)
            answer_error(&call->answer, ANSWER_FENCED,
                "this connection does not hold the lease on the key; nothing was changed");
    } else if (!bytes_integer(*argument, &epoch) || epoch < 1) {
        epoch = 0;
        reply_error(call, "the epoch must be the positive number that OWN returned");
    }
    return (uint64_t)epoch;
}

static void run_own(struct call *call)
{
    struct own_object object;
    struct own_operation operation = {
        .what = OWN_ACQUIRE, .ttl_ms = OWN_TTL_MS, .wait_ms = OWN_WAIT_MS};
    if (!object_argument(call, &object) || !times(call, 2, &operation.ttl_ms, &operation.wait_ms))
        return;
    operation.epoch = own_epoch_of(call->client, &object);
    start(call, &object, operation);
}

/* Those that are about an epoch. */
static void run_epoch(struct call *call)
{
    enum own_ask what = (enum own_ask)call->command->variant;
    struct own_object object;
    struct own_operation operation = {.what = what, .ttl_ms = OWN_TTL_MS};
    if (!object_argument(call, &object)) return;
    if (what != OWN_RENEW && call->argc > 3) {
        reply_syntax_error(call);
        return;
    }
    if (!times(call, 3, &operation.ttl_ms, NULL)) return;
    operation.epoch = epoch_argument(call, &object, call->argc > 2 ? &call->argv[2] : NULL);
    if (operation.epoch != 0) start(call, &object, operation);
}

/* ---- OWN.INFO ---- */

/* The ranges without which it cannot be said where the right is. */
static void answer_missing_ranges(struct answer *answer, const struct own_view *view)
{
    size_t place = answer_array_begin(answer);
    uint64_t count = 0;
    for (uint32_t i = 0; i < view->count && view->owner == NULL; i++) {
        if (view->vertices[i].answered) continue;
        answer_integer(answer, view->vertices[i].range);
        count++;
    }
    answer_array_end(answer, place, count);
}

static void answer_missing_nodes(
    struct answer *answer, const struct node *node, const struct own_view *view)
{
    uint16_t missing[16];
    uint32_t count = own_view_missing(view, node, missing, 16);
    answer_array(answer, count);
    for (uint32_t i = 0; i < count; i++) {
        const char *name = node_member_name(node, missing[i]);
        answer_text(answer, name == NULL ? "" : name);
    }
}

static void on_viewed(void *ctx, const struct answer_failure *failure, const struct own_view *view)
{
    struct own_command *own = ctx;
    struct node *node = own->waiter.host->node;
    if (waiter_fail_if(&own->waiter, failure)) return;
    struct call call = waiter_call(&own->waiter);
    const struct bucket_settings *settings = node_bucket_settings(node, view->object.bucket);
    uint16_t owner = view->owner == NULL ? 0 : view->owner->range;
    const char *machine = owner == 0 ? NULL : own_view_machine(node, owner);
    answer_map(&call.answer, 9);
    reply_text_field(&call, "state", own_view_state(view));
    reply_integer_field(&call, "epoch", (int64_t)view->epoch);
    reply_integer_field(&call, "ttl_ms", view->epoch == 0 ? 0 : view->owner->left_ms);
    reply_text_field(&call, "owner", machine == NULL ? "" : machine);
    reply_integer_field(&call, "range", owner);
    reply_integer_field(&call, "waiting", (int64_t)view->queue.count);
    reply_text_field(&call, "protocol", directory_policy_name(settings->policy));
    answer_text(&call.answer, "missing_ranges");
    answer_missing_ranges(&call.answer, view);
    answer_text(&call.answer, "missing_nodes");
    answer_missing_nodes(&call.answer, node, view);
    waiter_finish(&own->waiter);
}

static void run_info(struct call *call)
{
    struct own_object object;
    if (object_argument(call, &object))
        start(call, &object, (struct own_operation){.what = OWN_SHOW});
}

/* ---- FENCE ---- */

enum { FENCE_WRAPPED = 2 }; /* where the command begins */

/* The dispatcher has looked already; but a transaction may have more than one. */
static void run_fence(struct call *call)
{
    const char *text;
    if (!call_has(call, MODE_LEASES)) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "a fence is only for keys in a bucket of MODE directory");
        return;
    }
    enum answer_error error = own_check_fence(call, &text);
    if (error != ANSWER_SOUND) {
        call->abort = true;
        answer_error(&call->answer, error, "%s", text);
        return;
    }
    const struct command *inner =
        command_resolve(call->argc - FENCE_WRAPPED, call->argv + FENCE_WRAPPED, &call->answer);
    if (inner != NULL) call_run_inner(call, inner);
}

const struct command commands_own[] = {
    {"own", -2, COMMAND_FAST | COMMAND_FOLLOWS | COMMAND_NO_MULTI,
        SPECS(ARGUMENTS(UNROUTED_KEY, 1, 1, WRITE)), run_own, "key [TTL ms] [WAIT ms]", "1.0.0",
        "O(1)", "Wait for the exclusive lease on a key of a directory bucket",
        .categories = "@keyspace @write @fast @blocking"},
    {"own.check", 3, COMMAND_FAST | COMMAND_FOLLOWS | COMMAND_NO_MULTI,
        SPECS(ARGUMENTS(UNROUTED_KEY, 1, 1, METADATA)), run_epoch, "key epoch", "1.0.0", "O(1)",
        "Check whether an epoch holds the lease on a key", .variant = OWN_CHECK,
        .categories = "@keyspace @read @fast"},
    {"own.info", 2, COMMAND_FAST | COMMAND_FOLLOWS | COMMAND_NO_MULTI,
        SPECS(ARGUMENTS(UNROUTED_KEY, 1, 1, METADATA)), run_info, "key", "1.0.0",
        "O(N) for N nodes that use the key", "Get the owner and the state of the lease on a key",
        .categories = "@keyspace @read @slow"},
    {"own.release", -2, COMMAND_FAST | COMMAND_FOLLOWS | COMMAND_NO_MULTI,
        SPECS(ARGUMENTS(UNROUTED_KEY, 1, 1, WRITE)), run_epoch, "key [epoch]", "1.0.0", "O(1)",
        "Release the lease on a key", .variant = OWN_RELEASE,
        .categories = "@keyspace @write @fast"},
    {"own.renew", -3, COMMAND_FAST | COMMAND_FOLLOWS | COMMAND_NO_MULTI,
        SPECS(ARGUMENTS(UNROUTED_KEY, 1, 1, WRITE)), run_epoch, "key epoch [TTL ms]", "1.0.0",
        "O(1)", "Renew the lease on a key", .variant = OWN_RENEW,
        .categories = "@keyspace @write @fast"},
    {"fence", -3, COMMAND_WRITE | COMMAND_WRAPS, NO_KEYS, run_fence, "epoch command [argument]...",
        "1.0.0", "That of the command",
        "Run a command only if the epoch holds the lease on its keys", .kind = KIND_FENCE,
        .inner_at = FENCE_WRAPPED, .categories = "@keyspace @write @fast"},
    {.name = NULL},
};
