#include "exec/dispatch/execute.h"

#include <stdio.h>

#include "base/check.h"
#include "base/units.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/backpressure.h"
#include "exec/call/build.h"
#include "exec/call/busy.h"
#include "exec/call/disk_wait.h"
#include "exec/call/hooks.h"
#include "exec/call/module.h"
#include "exec/call/stats.h"
#include "exec/call/watch.h"
#include "exec/dispatch/block.h"
#include "exec/dispatch/dispatch.h"
#include "exec/dispatch/forward.h"
#include "exec/dispatch/op.h"
#include "exec/dispatch/prefetch.h"
#include "exec/dispatch/transaction.h"
#include "exec/dispatch/watch_renewal.h"
#include "exec/wire/versioned_v1.h"

/* The leader's side of forwarded commands. They are dispatched and run by the same code as those of this node's own
 * clients, for a stand-in client. A function that returns false has not replied, and the node evaluates the RPC again
 * later. */

struct context {
    struct op_host *host;
    struct node_execution *execution;
    struct codec_reader reader;
    struct bytes envelope; /* the FORWARD_STATS and FORWARD_AS_USER that the body begins with */
    struct op_client client; /* the stand-in */
    struct origin origin;
    struct forward_arguments arguments; /* of the command at hand */
    struct call_wait *wait; /* NULL: the command cannot block */
};

/* Who asks runs a newer version, and has not waited for the cluster's level. */
static bool refuse_kind(struct context *context)
{
    struct bytes body = context->execution->body;
    char text[160];
    snprintf(text, sizeof text,
        "not supported: the range's leader runs version %s, which does not know this request",
        release_own.version);
    node_unknown(context->host->node, context->execution, body.size < 2 ? 0 : body.at[1]);
    return execution_fail(context->execution, ANSWER_WRONG, text);
}

/* Returns a call with context->arguments. */
static struct call call_of(struct context *context, uint16_t bucket)
{
    context->client.out = context->execution->reply;
    struct call call =
        client_call(&context->client, NULL, context->arguments.argc, context->arguments.argv);
    call.execution = context->execution;
    context->client.direct |= (bucket & FORWARD_DIRECT) != 0;
    context->client.no_touch |= (bucket & FORWARD_NO_TOUCH) != 0;
    context->client.refuses_new_fields |= (bucket & FORWARD_OLD_FIELDS) != 0;
    call.overtaken = (bucket & FORWARD_OVERTAKEN) != 0;
    call.is_part = (bucket & FORWARD_PART) != 0;
    call.bucket = bucket % FORWARD_LOWEST_FLAG;
    call.range = context->execution->range;
    call.wait = context->wait;
    call.view = context->wait != NULL ? NODE_PENDING : NODE_COMMITTED;
    return call;
}

/* Resolves and dispatches the call's command. With PLAN_REFUSE the error is written as the call's reply. */
static enum plan_action decide(struct context *context, struct call *call)
{
    call->command = command_resolve(call->argc, call->argv, &call->answer);
    if (call->command == NULL) return PLAN_REFUSE;
    struct plan plan = dispatch(call, &context->origin);
    if (plan.action == PLAN_REFUSE) answer_error(&call->answer, plan.error, "%s", plan.text);
    if (plan.action == PLAN_WAIT) call->retry = plan.reason;
    return plan.action;
}

static void release_lease(const struct context *context)
{
    const struct origin *origin = &context->origin;
    if (origin->leased != NULL)
        origin->leased->leases->release(context->host, &origin->lease, context->execution->range);
}

/* A blocked client's command may run outside of its RPC, and an RPC that is late must be answered now. */
static bool may_wait_for_disk(const struct context *context)
{
    return context->wait == NULL && !context->execution->late;
}

/* ---- a single command ---- */

/* Runs the command in context->arguments. */
static bool run_command(struct context *context, uint16_t bucket)
{
    struct node_execution *execution = context->execution;
    struct call call = call_of(context, bucket);
    if (context->reader.failed) {
        answer_error(&call.answer, ANSWER_WRONG, MALFORMED_TEXT);
        return true;
    }
    enum plan_action action = decide(context, &call);
    /* an empty reply makes the client's node send the command to the range that has the key's lease */
    if (action == PLAN_FORWARD) execution->ticket = call_read_ticket(&call, NODE_PENDING);
    if (action != PLAN_RUN) return action != PLAN_WAIT;
    if (may_wait_for_disk(context) && prefetch_must_wait(&call)) return false;
    execution->is_repeatable = true;
    execution->may_free_body = context->wait == NULL && context->origin.leased == NULL;
    if (command_has(call.command, COMMAND_WRITE)) {
        if (!call_transact(&call, &execution->ticket)) return false;
    } else {
        call_run_limited(&call);
        if (call.retry != RETRY_NONE) return false;
        execution->ticket = call_read_ticket(&call, call.view);
    }
    release_lease(context);
    return true;
}

static bool execute_command(struct context *context)
{
    context->client.dialect = codec_get_u8(&context->reader);
    uint16_t bucket = codec_get_u16(&context->reader);
    (void)forward_get_arguments(&context->reader, &context->arguments);
    return run_command(context, bucket);
}

/* A command such as BLPOP. If it finds nothing, the RPC is parked, and is evaluated again when a key is written. */
static bool execute_wait(struct context *context)
{
    struct node_execution *execution = context->execution;
    struct block_head head = block_get_head(&context->reader);
    if (!forward_get_arguments(&context->reader, &context->arguments) || !execution->may_stay)
        context->reader.failed = true;
    /* a client that waits already gets no error, however long its bucket is closed */
    if (head.arrival != 0 &&
        node_bucket_access(context->host->node, head.bucket) != NODE_ACCESS_OPEN) {
        execution->awaits = NODE_AWAITS_OPENING;
        return false;
    }
    struct call_wait wait = {.argv = context->arguments.argv,
        .has_waited = head.arrival != 0,
        .is_over = execution->over};
    context->wait = &wait;
    context->client.author = head.author;
    context->client.dialect = head.dialect;
    bool done = run_command(context, head.bucket);
    if (done && wait.waits && buffer_view(execution->reply).size == 0)
        block_stay(
            context->host, execution, context->envelope, head, context->arguments.argc, &wait);
    context->wait = NULL;
    buffer_deinit(&wait.pins);
    return done;
}

/* Runs a versioned command that has come in its first form, and answers in that. */
static bool execute_v1(struct context *context)
{
    struct buffer *reply = context->execution->reply, written = {0};
    struct versioned_request request;
    struct versioned_arguments arguments;
    uint16_t bucket = versioned_v1_get_request(&context->reader, &request);
    versioned_put_request(&request, &arguments);
    ASSERT(context->arguments.argv == NULL);
    context->arguments = (struct forward_arguments){.argv = arguments.argv, .argc = arguments.argc};
    context->execution->reply = &written;
    context->client.dialect = RESP_VERSIONED;
    bool done = run_command(context, bucket);
    context->execution->reply = reply;
    context->arguments.argv = NULL;
    struct versioned_answer answer = versioned_get_answer(buffer_view(&written));
    if (node_level(context->host->node) < LEVEL_GROWTH) answer.size = 0;
    if (answer.type != 0) /* this form has only strings */
        answer = (struct versioned_answer){
            .error = ANSWER_WRONG_TYPE, .text = bytes_of_text(WRONG_TYPE_TEXT)};
    if (done) versioned_v1_put_answer(reply, &answer);
    reply->failed = reply->failed || written.failed;
    buffer_deinit(&written);
    return done;
}

/* ---- a transaction ---- */

static struct plan check_bucket(const struct context *context, uint16_t bucket)
{
    return dispatch_check_bucket(context->host->node, context->execution, bucket, false);
}

static bool execute_watch(struct context *context)
{
    struct node_execution *execution = context->execution;
    struct op_host *host = context->host;
    const struct forward_arguments *arguments = &context->arguments;
    uint16_t bucket = codec_get_u16(&context->reader);
    if (!forward_get_arguments(&context->reader, &context->arguments))
        return execution_malformed(execution);
    struct plan plan = check_bucket(context, bucket);
    if (plan.action == PLAN_WAIT) return false;
    if (plan.action == PLAN_REFUSE) return execution_fail(execution, plan.error, plan.text);
    struct buffer indexes = {0};
    codec_put_u8(execution->reply, FORWARD_DONE);
    for (uint32_t i = 0; i < arguments->argc; i++) {
        struct bytes key = arguments->argv[i];
        uint64_t version = 0, token = 0;
        if (key.size <= KEY_SIZE_MAX) {
            version = watch_version(host->node, bucket, key);
            if (version == 0) token = watch_absent(host, bucket, key);
        }
        codec_put_u64(execution->reply, version);
        codec_put_u64(execution->reply, token);
        codec_put_u64(&indexes, watch_point_now(host->node, bucket, key, version).index);
    }
    codec_put_u32(execution->reply, node_bucket_switched(host->node, bucket));
    if (!indexes.failed) codec_put_bytes(execution->reply, buffer_view(&indexes));
    buffer_deinit(&indexes);
    execution->ticket = node_read_ticket(host->node, execution->range, NODE_PENDING);
    return true;
}

/* With `restores`, first takes back what the transaction itself has done to keys that were unchanged. False: the
 * RPC has to wait for a bucket. */
static bool check_watched(struct context *context, struct codec_reader *reader, bool restores,
    enum watch_state *worst_out)
{
    *worst_out = WATCH_SAME;
    uint32_t count = codec_get_u32(reader);
    for (uint32_t i = 0; i < count; i++) {
        uint16_t bucket = codec_get_u16(reader);
        uint64_t version = codec_get_u64(reader);
        uint64_t token = codec_get_u64(reader);
        struct bytes key = codec_get_text(reader);
        if (key.size > KEY_SIZE_MAX) reader->failed = true;
        if (reader->failed) break;
        if (restores && version == 0) watch_restore(context->host, token);
        enum plan_action action = check_bucket(context, bucket).action;
        if (action == PLAN_WAIT) return false;
        enum watch_state state = WATCH_CHANGED;
        if (action != PLAN_REFUSE && watch_version(context->host->node, bucket, key) == version)
            state =
                version != 0 ? WATCH_SAME : watch_check_absent(context->host, token, bucket, key);
        if (state > *worst_out) *worst_out = state;
    }
    return true;
}

/* Reads the commands into the stand-in's MULTI queue. A refused command gets its error as its reply, unless the client
 * is to try the whole transaction again, or a bucket is gone. */
static struct plan queue_commands(struct context *context)
{
    struct buffer *reply = context->execution->reply;
    context->client.multi.is_open = true;
    for (uint32_t left = codec_get_u32(&context->reader); left > 0; left--) {
        uint16_t bucket = codec_get_u16(&context->reader);
        if (!forward_get_arguments(&context->reader, &context->arguments)) break;
        struct call call = call_of(context, bucket);
        call.in_exec = true;
        enum plan_action action = decide(context, &call);
        if (action == PLAN_WAIT) return plan_wait(call.retry);
        if (call.answer.error == ANSWER_AGAIN) return plan_refuse(ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
        if (call.answer.error == ANSWER_BUCKET_GONE)
            return plan_refuse(ANSWER_DISCARDED, DISCARDED_BECAUSE BUCKET_GONE_TEXT);
        bool queued = action == PLAN_QUEUE
            ? transaction_queue(&call)
            : transaction_queue_refusal(&context->client, buffer_view(reply));
        if (!queued || reply->failed) return plan_refuse(ANSWER_FAILED, "out of memory");
        answer_back(&call.answer, 0);
    }
    return context->reader.failed ? plan_refuse(ANSWER_WRONG, MALFORMED_TEXT) : plan_of(PLAN_PASS);
}

static struct plan run_transaction(struct context *context)
{
    struct node_execution *execution = context->execution;
    PLAN_TRY(queue_commands(context));
    struct bytes name = bytes_of_text("exec");
    struct call exec = call_of(context, 0);
    exec.command = command_find(name);
    exec.argc = 1;
    exec.argv = &name;
    struct plan plan = dispatch(&exec, &context->origin);
    if (plan.action != PLAN_RUN) return plan;
    if (may_wait_for_disk(context) && prefetch_must_wait(&exec)) return plan_wait(RETRY_DISK);
    bool writes = transaction_has(&context->client, COMMAND_WRITE);
    if (!writes && transaction_has(&context->client, COMMAND_PUBLISHES)) {
        /* it writes a receipt, so that it publishes once */
        if (node_admit_removal(exec.node, 0) != OK) return plan_wait(RETRY_TIME);
        writes = true;
    }
    struct queued_command *queue = transaction_take_queue(&context->client);
    node_txn_begin(exec.node);
    if (exec.place == 0) node_txn_allow_large(exec.node);
    codec_put_u8(execution->reply, FORWARD_DONE);
    plan = transaction_run(&exec, queue, 0);
    transaction_free_queue(queue);
    execution->is_repeatable = true;
    execution->may_free_body = context->origin.leased == NULL;
    if (plan.action == PLAN_RUN && writes) {
        node_remember(exec.node, execution);
        execution->ticket = node_txn_commit(exec.node);
    } else {
        node_txn_abort(exec.node);
    }
    if (plan.action != PLAN_RUN && exec_hooks.quota_is_awaited(execution))
        return plan_wait(RETRY_QUOTA);
    if (plan.action == PLAN_WAIT) return plan;
    if (execution->ticket == 0) execution->ticket = call_read_ticket(&exec, NODE_PENDING);
    release_lease(context);
    return plan;
}

static bool execute_exec(struct context *context)
{
    struct node_execution *execution = context->execution;
    context->client.dialect = codec_get_u8(&context->reader);
    struct codec_reader watches = context->reader;
    enum watch_state state;
    if (!check_watched(context, &context->reader, false, &state)) return false;
    if (state != WATCH_SAME && !context->reader.failed) {
        codec_put_u8(execution->reply, FORWARD_CHANGED);
        if (state == WATCH_LOST) codec_put_u8(execution->reply, 1);
        execution->ticket = node_read_ticket(context->host->node, execution->range, NODE_PENDING);
        return true;
    }
    struct plan plan = run_transaction(context);
    transaction_discard(&context->client);
    if (plan.action == PLAN_WAIT && !context->reader.failed)
        (void)check_watched(context, &watches, true, &state);
    if (plan.action == PLAN_REFUSE) return execution_fail(execution, plan.error, plan.text);
    return plan.action == PLAN_RUN;
}

/* ---- a batch of one client's pipelined commands ---- */

/* A batch may keep the loop for so long: what comes behind is not run. */
#define BATCH_NS UINT64_C(2000000)

struct batch {
    bool writes;
    bool disk_full; /* only commands that remove may write */
    enum node_view view;
    uint32_t most; /* bytes of replies */
    uint32_t count; /* of commands */
    uint32_t answered; /* in transactions that are committed */
    bool wakes; /* the last command has written a watched string, or a key that a blocked client waits for */
};

/* What became of a command of a batch. */
enum batched {
    BATCHED_DONE,
    BATCHED_LEFT, /* not run, or it has only read: its reply is taken back */
    BATCHED_SPOILS, /* what it wrote must go, and the transaction with it */
};

/* Checks for room for the batch's transaction or, on a full disk, for one that only removes. */
static enum err admit(struct context *context, struct batch *batch)
{
    struct node *node = context->host->node;
    size_t size = context->execution->body.size;
    enum err err = node_admit(node, size);
    batch->disk_full = err == ERR_FULL;
    if (batch->disk_full) err = node_admit_removal(node, size);
    if (err == OK && node_is_congested(node, context->execution->range)) err = ERR_AGAIN;
    if (err == ERR_AGAIN)
        context->client.write_wait = node_write_wait(node, context->execution->range);
    return err;
}

static enum batched run_batched(struct context *context, struct batch *batch, bool is_first)
{
    struct buffer *reply = context->execution->reply;
    uint16_t bucket = codec_get_u16(&context->reader);
    if (!forward_get_arguments(&context->reader, &context->arguments)) return BATCHED_LEFT;
    size_t before = buffer_view(reply).size, frame = forward_begin_frame(reply);
    struct stats_mark mark = recorder_mark(context->client.recorder);
    struct call call = call_of(context, bucket);
    call.view = batch->view;
    call.in_exec = true;
    enum plan_action action = decide(context, &call);
    bool writes = action == PLAN_RUN && command_has(call.command, COMMAND_WRITE);
    bool stores = writes && !command_has(call.command, COMMAND_REMOVES);
    if (writes && !batch->writes) context->reader.failed = true; /* no transaction is open */
    bool runs = action == PLAN_RUN && !context->reader.failed && !(stores && batch->disk_full);
    call.is_later_in_batch = !is_first;
    if (runs && may_wait_for_disk(context)) call_allow_disk_waits(&call);
    if (runs && writes) call_run(&call);
    if (runs && !writes) call_run_limited(&call);
    batch->wakes = runs && writes &&
        (node_txn_wakes(call.node, call.effects_before) || node_txn_wants_copies(call.node));
    bool fits = buffer_view(reply).size <= batch->most && !call_too_long(&call, frame);
    /* by itself the command can wait for memory */
    if (batch->most != UINT32_MAX && call_lacks_memory(&call)) fits = false;
    if (action == PLAN_REFUSE || (runs && !call.abort && call.retry != RETRY_DISK && fits)) {
        forward_end_frame(reply, frame);
        if (context->client.limit != LIMIT_NONE) context->execution->limit = context->client.limit;
        context->client.limit = LIMIT_NONE;
        return BATCHED_DONE;
    }
    context->client.limit = LIMIT_NONE;
    reply->size = reply->head + before;
    recorder_rollback(context->client.recorder, mark);
    bool has_only_read = call.retry == RETRY_DISK &&
        node_txn_effects(call.node) == call.effects_before &&
        call.host->outbox.size == call.outbox_before && call.host->quotas == NULL;
    /* a search completes the index that an earlier command of its transaction has defined */
    if (runs && node_txn_effects(call.node) != call.effects_before) return BATCHED_SPOILS;
    return runs && writes && !has_only_read ? BATCHED_SPOILS : BATCHED_LEFT;
}

/* Runs the next commands until one is not done or wakes a blocked client, or the time is over. Returns how many
 * commands of the batch then have a reply. */
static uint32_t run_some(struct context *context, struct batch *batch, enum batched *last_out)
{
    uint32_t answered = batch->answered;
    *last_out = BATCHED_DONE;
    batch->wakes = false;
    while (answered < batch->count && *last_out == BATCHED_DONE && !batch->wakes &&
        context->client.ran_ns <= BATCH_NS)
        answered += (*last_out = run_batched(context, batch, answered == 0)) == BATCHED_DONE;
    return answered;
}

static void set_answered(struct buffer *reply, struct batch *batch, uint32_t answered)
{
    batch->answered = answered;
    if (!reply->failed) store_u32(reply->at + reply->head + 1, answered);
}

/* Runs the next commands in one transaction. If one of them spoils it, those before it run again without it. */
static void write_batch(struct context *context, struct batch *batch)
{
    struct node_execution *execution = context->execution;
    struct node *node = context->host->node;
    const struct codec_reader start = context->reader;
    const size_t reply_size = buffer_view(execution->reply).size;
    const uint64_t ran_ns = context->client.ran_ns;
    const struct stats_mark mark = recorder_mark(context->client.recorder);
    ASSERT(batch->view == NODE_PENDING);
    while (batch->answered < batch->count) {
        enum batched last;
        node_txn_begin(node);
        node_txn_allow_large(node);
        uint32_t answered = run_some(context, batch, &last);
        /* without a reply the sender cannot see what was run, and would send it again */
        if (execution->reply->failed || context->reader.failed) answered = batch->answered;
        if (last != BATCHED_SPOILS && answered > batch->answered) {
            set_answered(execution->reply, batch, answered);
            node_remember(node, execution);
            execution->ticket = node_txn_commit(node);
            return;
        }
        node_txn_abort(node);
        recorder_rollback(context->client.recorder, mark);
        batch->count = answered;
        if (context->reader.failed) return;
        context->reader = start;
        context->client.ran_ns = ran_ns;
        execution->reply->size = execution->reply->head + reply_size;
    }
}

/* Blocked clients are served right behind the command that writes their key, as on a single node, so a transaction
 * ends there. Each has a receipt with the replies so far: if the leader is lost, the rest is sent again. */
static void write_batches(struct context *context, struct batch *batch)
{
    enum { RECEIPT_BYTES_MAX = 256 << 10 };
    size_t receipt_bytes = 0;
    do {
        write_batch(context, batch);
        receipt_bytes += buffer_view(context->execution->reply).size;
    } while (batch->wakes && batch->answered < batch->count && receipt_bytes < RECEIPT_BYTES_MAX &&
        node_serve_stays_within(context->host->node, context->execution) &&
        admit(context, batch) == OK);
}

/* Prefetches the keys of the batch's first commands. Returns as node_prefetch(). */
static uint64_t prefetch_batch(struct context *context, uint32_t count)
{
    enum { COMMANDS_AHEAD = 64, COLD_COMMANDS_AHEAD = 512 };
    struct node *node = context->host->node;
    uint32_t most = node_is_cold(node) ? COLD_COMMANDS_AHEAD : COMMANDS_AHEAD;
    struct codec_reader reader = context->reader;
    struct forward_arguments *arguments = &context->arguments;
    struct leaf_batch leaves;
    leaves.count = 0;
    for (uint32_t i = 0; i < count && i < most; i++) {
        uint16_t bucket = codec_get_u16(&reader) % FORWARD_LOWEST_FLAG;
        if (!forward_get_arguments(&reader, arguments)) break;
        op_prefetch_add(context->host, &leaves, bucket, arguments->argc, arguments->argv, false);
    }
    leaf_hints_flush(context->host, &leaves);
    return node_prefetch(node);
}

static bool execute_batch(struct context *context)
{
    struct node_execution *execution = context->execution;
    struct node *node = context->host->node;
    struct buffer *reply = execution->reply;
    context->client.dialect = codec_get_u8(&context->reader);
    uint8_t flags = codec_get_u8(&context->reader);
    struct batch batch = {.writes = (flags & FORWARD_BATCH_WRITES) != 0};
    batch.view = flags == 0 ? NODE_COMMITTED : NODE_PENDING;
    batch.most = codec_get_u32(&context->reader);
    batch.count = codec_get_u32(&context->reader);
    if (batch.writes) {
        enum err err = admit(context, &batch);
        if (err == ERR_AGAIN) return false;
        if (err != OK) batch.count = 0; /* by itself each finds out what is wrong */
    }
    enum { USUAL_REPLY = 32, USUAL_COUNT = 64 };
    (void)buffer_reserve(
        reply, USUAL_REPLY * (batch.count < USUAL_COUNT ? batch.count : USUAL_COUNT));
    codec_put_u8(reply, FORWARD_DONE);
    codec_put_u32(reply, 0);
    if (may_wait_for_disk(context) && node_is_cold(node) &&
        execution->reruns.disk_waits < KEY_WAITS_MAX) {
        context->client.disk_read = prefetch_batch(context, batch.count);
        if (context->client.disk_read != 0) return false;
    } else if (batch.count > 1) {
        (void)prefetch_batch(context, batch.count);
    }
    if (batch.writes) {
        write_batches(context, &batch);
    } else {
        enum batched last;
        execution->is_repeatable = true;
        set_answered(reply, &batch, run_some(context, &batch, &last));
    }
    ASSERT_IF(execution->ticket != 0, batch.writes && batch.answered > 0);
    if (context->reader.failed) return execution_malformed(execution);
    if (batch.answered == 0 &&
        (context->client.disk_read != 0 || exec_hooks.quota_is_awaited(execution)))
        return false;
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(node, execution->range, batch.view);
    return true;
}

static bool execute_kind(struct context *context, enum forward_kind kind)
{
    switch (kind) {
    case FORWARD_COMMAND:
    case FORWARD_NEW_KEY:
        context->origin.only_new = kind == FORWARD_NEW_KEY;
        return execute_command(context);
    case FORWARD_WAIT:
        return execute_wait(context);
    case FORWARD_EXEC:
    case FORWARD_EXEC_ALL:
        return execute_exec(context);
    case FORWARD_WRITTEN:
        return watch_search_log(context->host, &context->reader, context->execution);
    case FORWARD_WATCH:
        return execute_watch(context);
    case FORWARD_BATCH:
        return execute_batch(context);
    case FORWARD_KEY:
        return execute_v1(context);
    case FORWARD_COUNT:
    case FORWARD_KEYS:
    case FORWARD_RANDOM:
    case FORWARD_CLEAR:
    case FORWARD_PAGE:
    case FORWARD_BUCKET:
        return op_execute_range(context->host, kind, &context->reader, context->execution);
    default:
        break;
    }
    module_request *handler = module_find_request(kind);
    if (handler == NULL) return refuse_kind(context);
    return handler(context->host, &context->reader, context->execution);
}

/* The optional parts that precede the request in an RPC's body. A part that is absent is empty. */
struct envelope {
    struct bytes stats,
        user; /* the rest of the body, from the fields of FORWARD_STATS and FORWARD_AS_USER on */
    size_t client_size; /* of those two parts together */
    struct bytes mark;
    uint64_t author;
};

/* Returns the kind of the request, at whose fields the reader then stands. */
static enum forward_kind read_envelope(struct codec_reader *reader, struct envelope *out)
{
    enum { USER_TEXTS = 3 };
    size_t size = reader->rest.size;
    *out = (struct envelope){0};
    enum forward_kind kind = forward_get_head(reader);
    if (kind == FORWARD_STATS) {
        out->stats = reader->rest;
        (void)codec_get_u32(reader);
        out->client_size = size - reader->rest.size;
        kind = forward_get_head(reader);
    }
    if (kind == FORWARD_AS_USER) {
        out->user = reader->rest;
        for (int i = 0; i < USER_TEXTS; i++)
            (void)codec_get_text(reader);
        out->client_size = size - reader->rest.size;
        kind = forward_get_head(reader);
    }
    if (kind == FORWARD_AFTER) {
        out->mark = codec_get_text(reader);
        kind = forward_get_head(reader);
    }
    if (kind == FORWARD_SIGNED) {
        out->author = codec_get_u64(reader);
        kind = forward_get_head(reader);
    }
    return kind;
}

/* Replies with an error to a client's RPC that has not run. False: it is of another kind. */
static bool refuse_request(
    struct bytes body, struct buffer *reply, enum answer_error error, const char *text)
{
    struct codec_reader reader = {.rest = body};
    struct envelope envelope;
    enum forward_kind kind = read_envelope(&reader, &envelope);
    switch (kind) {
    case FORWARD_COMMAND:
        answer_error(&(struct answer){.format = resp_format(codec_get_u8(&reader)), .out = reply},
            error, "%s", text);
        return true;
    case FORWARD_BATCH:
    case FORWARD_EXEC:
    case FORWARD_WATCH:
    case FORWARD_COUNT:
    case FORWARD_KEYS:
    case FORWARD_RANDOM:
    case FORWARD_PAGE:
        forward_put_failure(reply, error, text);
        return true;
    default:
        return false; /* no client has sent it, or other ranges do their parts of it */
    }
}

/* Tells the node what the RPC waits for. True: it has waited for too long, and is refused. */
static bool note_wait(struct context *context)
{
    struct node_execution *execution = context->execution;
    const struct op_client *client = &context->client;
    bool has_fetched = execution->reruns.has_fetched; /* a mode sets it without the client */
    execution->reruns = client->reruns;
    execution->reruns.has_fetched = has_fetched;
    if (client->disk_read != 0) {
        execution->awaits = node_awaits_read(client->disk_read);
        execution->reruns.disk_waits++;
        return false;
    }
    execution->write_wait = client->write_wait;
    if (client->write_wait == WRITE_WAIT_NONE) return false;
    execution->reply->size = execution->reply->head;
    /* the refusal of a resent write could not be remembered now */
    return execution->is_paced_too_long && !execution->resent &&
        refuse_request(
            execution->body, execution->reply, ANSWER_AGAIN, write_wait_text(client->write_wait));
}

static bool execute_recorded(struct context *context, enum forward_kind kind)
{
    struct stats_recorder *recorder = context->client.recorder;
    bool is_timed = kind != FORWARD_COMMAND && kind != FORWARD_BATCH && kind != FORWARD_WAIT;
    struct op_host *host = context->host;
    uint64_t start_ns = is_timed ? op_clock_ns(host) + host->sliced_ns : 0;
    bool done = execute_kind(context, kind);
    if (is_timed) recorder_add_time(recorder, op_clock_ns(host) + host->sliced_ns - start_ns);
    recorder_end(recorder, done);
    return done;
}

bool op_execute(struct op_host *host, struct node_execution *execution)
{
    struct context context = {.host = host,
        .execution = execution,
        .reader = {.rest = execution->body},
        .client = {.host = host,
            .address = "another node",
            .name = "",
            .reruns = execution->reruns},
        .origin = {.kind = FROM_PEER, .bytes = execution->body.size}};
    execution->ticket = 0;
    struct envelope envelope;
    enum forward_kind kind = read_envelope(&context.reader, &envelope);
    context.envelope = bytes_of(execution->body.at, envelope.client_size);
    context.client.author = envelope.author;
    execution->mark = envelope.mark;
    char address[CLIENT_PLACE_MAX];
    struct stats_recorder recorder;
    if (envelope.stats.at != NULL) {
        recorder_begin(
            &recorder, host, &(struct codec_reader){.rest = envelope.stats}, &execution->stats);
        context.client.recorder = &recorder;
        context.client.reruns.counted = 0; /* the records of earlier runs were dropped */
    }
    if (envelope.user.at != NULL) {
        enum err err = exec_hooks.get_user(
            &(struct codec_reader){.rest = envelope.user}, &context.client, address);
        if (err != OK) return err != ERR_NOMEM && execution_malformed(execution);
    }
    bool done = (context.client.recorder != NULL ? execute_recorded : execute_kind)(&context, kind);
    if (!done) done = note_wait(&context);
    if (context.client.limit != LIMIT_NONE) execution->limit = context.client.limit;
    context.client.limit = execution->limit;
    if (done && execution->limit != LIMIT_NONE) client_report_limit(&context.client);
    forward_arguments_deinit(&context.arguments);
    if (context.client.user != NULL) exec_hooks.release_user(context.client.user);
    execution->is_repeatable &= context.client.ran_ns < SECOND;
    host_end_transaction(host);
    host_end_busy(host);
    if (done && builds_of(host)->all.count > 0) builds_end(host, execution);
    if (!done) execution->reply->size = execution->reply->head;
    return done;
}

bool op_refuse_as_busy(struct bytes body, struct buffer *reply)
{
    return refuse_request(body, reply, ANSWER_BUSY, BUSY_TEXT);
}
