#include "cluster/op/execute.h"

#include <stdio.h>

#include "base/check.h"
#include "cluster/call/module.h"
#include "cluster/call/quota.h"
#include "cluster/call/watch.h"
#include "cluster/codec/versioned_v1.h"
#include "cluster/op/block.h"
#include "cluster/op/eval.h"
#include "cluster/op/own.h"
#include "cluster/op/rights.h"
#include "cluster/op/transaction.h"

/* Commands of other nodes' clients, evaluated by the same code as those of this node's own. */

struct context {
    struct op_host *host;
    struct op_client client; /* of nobody here */
    struct forward_arguments arguments;
    struct node_execution *execution;
    struct codec_reader reader;
    struct call_wait *wait; /* NULL: the command cannot wait */
    bool spans; /* its keys may be in any ranges, as the node is alone */
    bool disk_full; /* what a transaction may still do is remove */
    bool closed; /* a command was not run, as its bucket is closed */
    bool uncounted; /* or as keys are being counted */
    bool unprepared; /* or as a script is not ready, or a quota has to be waited for */
    /* the keys are of a directory bucket, and this is what is used of it */
    bool owned;
    struct own_use use;
};

/* Who asks runs a newer version, and has not waited for the cluster's level. */
static void refuse_kind(struct context *context)
{
    struct bytes body = context->execution->body;
    char text[160];
    snprintf(text, sizeof text,
        "not supported: the range's leader runs version %s, which does not know this request",
        release_own.version);
    node_unknown(context->host->node, context->execution, body.size < 2 ? 0 : body.at[1]);
    (void)execution_fail(context->execution, ANSWER_WRONG, text);
}

/* Room for a transaction, or, on a full disk, for one that only removes. */
static enum err admit(struct context *context)
{
    struct node *node = context->host->node;
    size_t size = context->execution->body.size;
    enum err err = node_admit(node, size);
    context->disk_full = err == ERR_FULL;
    return context->disk_full ? node_admit_removal(node, size) : err;
}

static struct call call_of(struct context *context, int version, uint16_t bucket)
{
    context->client.dialect = version;
    return (struct call){.host = context->host,
        .client = &context->client,
        .node = context->host->node,
        .execution = context->execution,
        .argc = context->arguments.argc,
        .argv = context->arguments.argv,
        .answer = {.format = context->host->format(version), .out = context->execution->reply},
        .bucket = bucket,
        .wait = context->wait,
        .range = context->spans ? 0 : context->execution->range,
        .mode = context->owned ? BUCKET_DIRECTORY : BUCKET_LEADER,
        .place = context->owned ? context->execution->range : 0,
        .view = context->owned || context->wait != NULL ? NODE_PENDING : NODE_COMMITTED};
}

/* The keys of a directory bucket are where the right to them is; those of others, where they hash to. */
static bool is_in_place(const struct context *context, const struct call *call)
{
    struct own_use use;
    const char *text;
    uint16_t range;
    if (own_concerns(call->node, call->bucket))
        return context->owned && own_use_of_command(call, &use, &text) == ANSWER_SOUND &&
            use.object.bucket == context->use.object.bucket &&
            bytes_equal(use.object.tag, context->use.object.tag);
    if (context->spans) return true;
    return !context->owned &&
        command_range(call->node, call->bucket, call->command, call->argc, call->argv, &range) &&
        (range == 0 || range == context->execution->range);
}

static enum node_bucket_state state_of(const struct context *context, uint16_t bucket)
{
    return node_bucket_state(context->host->node, bucket, context->execution->generation);
}

/* Who asks has not heard that the bucket's keys are together in another range, or nobody knows yet where they are. */
static bool is_displaced(struct context *context, uint16_t bucket)
{
    const struct node *node = context->host->node;
    uint16_t range = node_bucket_range(node, bucket);
    context->closed = node_bucket_access(node, bucket) != NODE_ACCESS_OPEN;
    return context->closed || (range != 0 && range != context->execution->range);
}

/* True: the request comes again when the bucket opens. */
static bool awaits_opening(const struct context *context)
{
    bool awaits = context->closed && !context->execution->late;
    if (awaits) context->execution->awaits = NODE_AWAITS_OPENING;
    return awaits;
}

static bool is_for_others(const struct call *call)
{
    const struct command *command = call->command;
    if (command_has(command, COMMAND_KEYSPACE))
        return call->in_exec && transaction_keyspace_range(call->node, call->bucket, command) != 0;
    return command_has(command, COMMAND_KEYS | COMMAND_WRAPS | COMMAND_CATALOG) &&
        !command_has(command, COMMAND_IN_MULTI);
}

/* The command, if it is one that may be run for others in this range; else its error is replied. */
static const struct command *resolve(struct context *context, struct call *call)
{
    const struct command *command = command_resolve(call->argc, call->argv, &call->answer);
    if (command == NULL) return NULL;
    call->command = command;
    if (state_of(context, call->bucket) != NODE_BUCKET_THERE) {
        answer_error(&call->answer, ANSWER_BUCKET_GONE, BUCKET_GONE_TEXT);
    } else if (is_displaced(context, call->bucket) &&
        (context->closed || !command_takes_names(command, call->argc, call->argv))) {
        answer_error(&call->answer, ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
    } else if (!is_for_others(call)) {
        answer_error(
            &call->answer, ANSWER_WRONG, "'%s' cannot be forwarded to another node", command->name);
    } else if (!command_keys_fit(command, call->argc, call->argv, KEY_SIZE_MAX)) {
        answer_error(&call->answer, ANSWER_WRONG, KEY_TOO_LONG_TEXT);
    } else if (!is_in_place(context, call)) {
        answer_error(&call->answer, ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
    } else {
        return command;
    }
    return NULL;
}

/* Whether the right to what is used is here. False: *done_out says whether an error is answered, or it comes again. */
static bool enter(struct context *context, struct answer *answer, bool *done_out)
{
    const char *text;
    enum answer_error error;
    if (!context->owned) return true;
    enum own_entry entry =
        own_enter(context->host, &context->use, context->execution, &error, &text);
    *done_out = entry == OWN_REFUSED;
    if (entry == OWN_REFUSED && answer != NULL) answer_error(answer, error, "%s", text);
    if (entry == OWN_REFUSED && answer == NULL)
        (void)execution_fail(context->execution, error, text);
    return entry == OWN_ENTERS;
}

static void leave(const struct context *context)
{
    ASSERT_IF(context->owned, context->use.object.bucket >= NODE_BUCKETS_NUMBERED);
    if (context->owned)
        own_used(context->host->own, context->execution->range, &context->use.object);
}

/* Sets what the command uses of a directory bucket, if it does. */
static bool look_at_use(
    struct context *context, uint16_t bucket, uint32_t argc, const struct bytes *argv)
{
    struct call call = {.node = context->host->node, .bucket = bucket, .argc = argc, .argv = argv};
    const char *text;
    if (!own_concerns(call.node, bucket)) return false;
    call.command = command_resolve(argc, argv, NULL);
    return call.command != NULL && command_keys_fit(call.command, argc, argv, KEY_SIZE_MAX) &&
        own_use_of_command(&call, &context->use, &text) == ANSWER_SOUND;
}

static enum eval_state prepare(struct call *call, struct answer_failure *failure_out)
{
    if (call->command != NULL && call_awaits_cursor(call)) return EVAL_LATER;
    bool concerns = call->command != NULL && eval_concerns(call->command);
    return concerns ? eval_prepare(call, failure_out) : EVAL_READY;
}

/* Runs the command in context->arguments. */
static bool run_command(struct context *context, int version, uint16_t bucket, bool only_new)
{
    struct node_execution *execution = context->execution;
    const struct forward_arguments *arguments = &context->arguments;
    bool sound = !context->reader.failed, done;
    if (sound && state_of(context, bucket) == NODE_BUCKET_UNHEARD) return false;
    context->owned = sound && look_at_use(context, bucket, arguments->argc, arguments->argv);
    struct call call = call_of(context, version, bucket);
    if (!sound) {
        answer_error(&call.answer, ANSWER_WRONG, MALFORMED_TEXT);
        return true;
    }
    call.command = resolve(context, &call);
    if (call.command == NULL) return !awaits_opening(context);
    if (only_new && !execution->again && context->owned &&
        own_is_known(op_own(context->host), &context->use.object)) {
        execution->ticket = node_read_ticket(call.node, execution->range, NODE_PENDING);
        return true;
    }
    struct answer_failure failure;
    enum eval_state state = prepare(&call, &failure);
    if (state == EVAL_REFUSED) answer_error(&call.answer, failure.error, "%s", failure.text);
    if (state != EVAL_READY) return state == EVAL_REFUSED;
    if (!enter(context, &call.answer, &done)) return done;
    if (!command_has(call.command, COMMAND_WRITE)) {
        call_run_limited(&call);
        if (call.retry) return false;
        execution->ticket = call_read_ticket(&call, call.view);
        leave(context);
        return true;
    }
    enum err err = command_admit(call.node, call_fenced(&call), execution->body.size);
    if (err == ERR_AGAIN) return false;
    if (err != OK) {
        const char *text;
        enum answer_error error = command_refusal(err, &text);
        answer_error(&call.answer, error, "%s", text);
        return true;
    }
    done = call_transact(&call, &execution->ticket);
    ASSERT_IF(!done, execution->ticket == 0);
    if (done) leave(context);
    return done;
}

static bool execute_command(struct context *context, bool only_new)
{
    int version = codec_get_u8(&context->reader);
    uint16_t bucket = codec_get_u16(&context->reader);
    (void)forward_get_arguments(&context->reader, &context->arguments);
    return run_command(context, version, bucket, only_new);
}

static bool execute_wait(struct context *context)
{
    struct node_execution *execution = context->execution;
    struct block_head head = block_get_head(&context->reader);
    if (!forward_get_arguments(&context->reader, &context->arguments) || !execution->may_stay)
        context->reader.failed = true;
    struct call_wait wait = {.argv = context->arguments.argv,
        .has_waited = head.arrival != 0,
        .is_over = execution->over};
    context->wait = &wait;
    context->client.author = head.author;
    context->spans = node_alone(context->host->node);
    bool done = run_command(context, head.dialect, head.bucket, false);
    if (done && wait.waits && buffer_view(execution->reply).size == 0)
        block_stay(context->host, execution, head, context->arguments.argc, &wait);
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
    bool done = run_command(context, RESP_VERSIONED, bucket, false);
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

/* Reads on over the watched keys; false: one has changed. */
static bool watched_unchanged(struct context *context)
{
    struct codec_reader *reader = &context->reader;
    bool same = true;
    uint32_t count = codec_get_u32(reader);
    for (uint32_t i = 0; i < count && !reader->failed; i++) {
        uint16_t bucket = codec_get_u16(reader);
        uint64_t version = codec_get_u64(reader);
        uint64_t token = codec_get_u64(reader);
        struct bytes key = codec_get_text(reader);
        if (reader->failed || key.size > KEY_SIZE_MAX) {
            reader->failed = true;
            break;
        }
        if (state_of(context, bucket) != NODE_BUCKET_THERE || is_displaced(context, bucket) ||
            watch_version(context->host->node, bucket, key) != version ||
            (version == 0 && !watch_untouched(context->host, token, bucket, key)))
            same = false;
        if (context->closed) break;
    }
    return same;
}

/* Runs the commands in the open transaction, each reply behind its size. False: an error is replied instead, or
 * not now. */
static bool run_commands(struct context *context, int version, bool *wrote_out)
{
    struct buffer *reply = context->execution->reply;
    uint32_t count = codec_get_u32(&context->reader);
    uint64_t steps = 0, scripts_ns = 0;
    *wrote_out = false;
    for (uint32_t i = 0; i < count; i++) {
        uint16_t bucket = codec_get_u16(&context->reader);
        if (!forward_get_arguments(&context->reader, &context->arguments)) return false;
        struct call call = call_of(context, version, bucket);
        call.view = NODE_PENDING;
        call.in_exec = true;
        codec_put_u32(reply, 0);
        size_t mark = reply->size - reply->head;
        call.command = resolve(context, &call);
        if (call.answer.error == ANSWER_AGAIN) {
            (void)execution_fail(context->execution, ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
            return false;
        }
        context->uncounted = call.command != NULL && command_has(call.command, COMMAND_COUNTS) &&
            !node_counted(call.node);
        if (context->uncounted) return false;
        struct answer_failure failure;
        call.scripts_ns = &scripts_ns;
        enum eval_state state = prepare(&call, &failure);
        if (state == EVAL_REFUSED)
            (void)execution_fail(context->execution, failure.error, failure.text);
        context->unprepared = state == EVAL_LATER;
        if (state != EVAL_READY) return false;
        bool stores = call.command != NULL && command_has(call.command, COMMAND_WRITE) &&
            !command_has(call.command, COMMAND_REMOVES);
        if (stores && context->disk_full) {
            (void)execution_refuse(context->execution, ERR_FULL);
            return false;
        }
        if (call.command != NULL) {
            call.steps = steps;
            call_run(&call);
            steps = call.steps;
            *wrote_out |= command_has(call.command, COMMAND_WRITE);
        }
        context->unprepared = quota_is_awaited(context->execution);
        if (context->unprepared) return false;
        const char *text;
        enum answer_error stopped = transaction_stopped(&call, 0, &text);
        if (stopped != ANSWER_SOUND) {
            (void)execution_fail(context->execution, stopped, text);
            return false;
        }
        size_t size = reply->size - reply->head - mark;
        if (!reply->failed) store_u32(reply->at + reply->head + mark - 4, (uint32_t)size);
    }
    return true;
}

/* What the transaction uses of a directory bucket, if it does: all its commands use the same. False: this node has not
 * heard of the bucket yet. */
static bool look_at_transaction(struct context *context)
{
    struct codec_reader start = context->reader, *reader = &context->reader;
    uint64_t epoch = 0;
    for (uint32_t left = codec_get_u32(reader); left > 0 && !reader->failed; left--) {
        (void)codec_get_u16(reader);
        (void)codec_get_u64(reader);
        (void)codec_get_u64(reader);
        (void)codec_get_text(reader);
    }
    for (uint32_t left = codec_get_u32(reader); left > 0 && !reader->failed; left--) {
        uint16_t bucket = codec_get_u16(reader);
        if (!forward_get_arguments(reader, &context->arguments)) break;
        if (state_of(context, bucket) == NODE_BUCKET_UNHEARD) return false;
        context->owned =
            look_at_use(context, bucket, context->arguments.argc, context->arguments.argv);
        if (!context->owned) break;
        if (context->use.epoch != 0) epoch = context->use.epoch;
    }
    context->use.epoch = epoch;
    context->reader = start;
    return true;
}

static bool execute_exec(struct context *context)
{
    struct node_execution *execution = context->execution;
    struct node *node = context->host->node;
    int version = codec_get_u8(&context->reader);
    bool wrote = false, done;
    if (!look_at_transaction(context)) return false;
    if (!enter(context, NULL, &done)) return done;
    enum err err = admit(context);
    ASSERT(execution->ticket == 0);
    if (err == ERR_AGAIN) return false;
    if (err != OK) {
        (void)execution_refuse(context->execution, err);
        return true;
    }
    node_txn_begin(node);
    bool same = watched_unchanged(context);
    codec_put_u8(execution->reply, same ? FORWARD_DONE : FORWARD_CHANGED);
    bool keep = same && run_commands(context, version, &wrote);
    if (context->reader.failed) {
        keep = false;
        (void)execution_malformed(context->execution);
    }
    if (keep && wrote) {
        node_remember(node, execution);
        execution->ticket = node_txn_commit(node);
    } else {
        node_txn_abort(node);
    }
    if (!keep && (context->uncounted || context->unprepared || awaits_opening(context)))
        return false;
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(node, execution->range, NODE_PENDING);
    leave(context);
    return true;
}

/* A batch may keep the loop for so long: what comes behind is not run. */
#define BATCH_NS UINT64_C(2000000)

struct batch {
    int version;
    bool writes;
    enum node_view view;
    uint32_t most; /* bytes of replies */
    uint32_t count; /* of commands */
    uint32_t answered; /* in transactions that are committed */
    bool wakes; /* the last command has written a key that a blocked client waits for */
};

/* What became of a command of a batch. */
enum batched {
    BATCHED_DONE,
    BATCHED_LEFT, /* not run, or it has only read: its reply is taken back */
    BATCHED_SPOILS, /* what it wrote must go, and the transaction with it */
};

static enum batched run_batched(struct context *context, struct batch *batch)
{
    struct buffer *reply = context->execution->reply;
    uint16_t bucket = codec_get_u16(&context->reader);
    if (!forward_get_arguments(&context->reader, &context->arguments) ||
        state_of(context, bucket) == NODE_BUCKET_UNHEARD ||
        node_bucket_access(context->host->node, bucket) != NODE_ACCESS_OPEN)
        return BATCHED_LEFT;
    size_t before = reply->size - reply->head;
    struct call call = call_of(context, batch->version, bucket);
    call.view = batch->view;
    call.in_exec = true;
    codec_put_u32(reply, 0);
    call.command = resolve(context, &call);
    bool writes = call.command != NULL && command_has(call.command, COMMAND_WRITE);
    bool stores = writes && !command_has(call.command, COMMAND_REMOVES);
    if (writes && !batch->writes) context->reader.failed = true; /* nobody made room for it */
    bool run = call.command != NULL && !context->reader.failed && !(stores && context->disk_full);
    struct answer_failure failure; /* it is told when it comes by itself */
    run = run && prepare(&call, &failure) == EVAL_READY;
    ASSERT_IF(run && writes, batch->view == NODE_PENDING);
    if (run && writes) call_run(&call);
    batch->wakes = run && writes && node_txn_wakes(call.node, call.effects_before);
    if (run && !writes) call_run_limited(&call);
    size_t size = reply->size - reply->head - before;
    bool fits = reply->size - reply->head <= batch->most &&
        !call_too_long(&call, before + sizeof(uint32_t));
    if (call.command == NULL || (run && !call.abort && fits)) {
        if (!reply->failed)
            store_u32(reply->at + reply->head + before, (uint32_t)(size - sizeof(uint32_t)));
        return BATCHED_DONE;
    }
    reply->size = reply->head + before;
    return run && writes ? BATCHED_SPOILS : BATCHED_LEFT;
}

static void put_answered(struct buffer *reply, uint32_t answered)
{
    if (!reply->failed) store_u32(reply->at + reply->head + 1, answered);
}

/* Runs the next commands in one transaction as far as they go together. */
static void run_batch(struct context *context, struct batch *batch)
{
    struct node_execution *execution = context->execution;
    struct node *node = context->host->node;
    const struct codec_reader start = context->reader;
    const size_t reply_size = buffer_view(execution->reply).size;
    const uint64_t ran_ns = context->client.ran_ns;
    while (batch->answered < batch->count) {
        enum batched last = BATCHED_DONE;
        uint32_t answered = batch->answered;
        if (batch->writes) node_txn_begin(node);
        batch->wakes = false;
        while (answered < batch->count && last == BATCHED_DONE && !batch->wakes &&
            context->client.ran_ns <= BATCH_NS)
            answered += (last = run_batched(context, batch)) == BATCHED_DONE;
        /* no memory for a reply: who asks cannot see what was run, and would ask again */
        if (batch->writes && (execution->reply->failed || context->reader.failed))
            answered = batch->answered;
        if (!batch->writes || (last != BATCHED_SPOILS && answered > batch->answered)) {
            batch->answered = answered;
            put_answered(execution->reply, answered);
            if (batch->writes) node_remember(node, execution);
            if (batch->writes) execution->ticket = node_txn_commit(node);
            return;
        }
        node_txn_abort(node);
        batch->count = answered; /* once more, without it */
        if (context->reader.failed) return;
        context->reader = start;
        context->client.ran_ns = ran_ns;
        execution->reply->size = execution->reply->head + reply_size;
    }
}

/* Blocked clients are served right behind the command that writes their key, as on a single node, so a transaction
 * ends there. Each has a receipt with the replies so far: if the leader is lost, the rest is sent again. */
static void run_batches(struct context *context, struct batch *batch)
{
    enum { RECEIPT_BYTES_MAX = 256 << 10 };
    size_t receipt_bytes = 0;
    do {
        run_batch(context, batch);
        receipt_bytes += buffer_view(context->execution->reply).size;
    } while (batch->wakes && batch->answered < batch->count && receipt_bytes < RECEIPT_BYTES_MAX &&
        node_serve_stays_within(context->host->node, context->execution) && admit(context) == OK);
}

static bool execute_batch(struct context *context)
{
    struct node_execution *execution = context->execution;
    struct node *node = context->host->node;
    struct buffer *reply = execution->reply;
    struct batch batch = {.version = codec_get_u8(&context->reader)};
    uint8_t flags = codec_get_u8(&context->reader);
    batch.writes = (flags & FORWARD_BATCH_WRITES) != 0;
    batch.view = flags == 0 ? NODE_COMMITTED : NODE_PENDING;
    batch.most = codec_get_u32(&context->reader);
    batch.count = codec_get_u32(&context->reader);
    if (batch.writes) {
        enum err err = admit(context);
        if (err == ERR_AGAIN) return false;
        if (err != OK) batch.count = 0; /* by itself each finds out what is wrong */
    }
    enum { USUAL_REPLY = 32, USUAL_COUNT = 64 };
    (void)buffer_reserve(
        reply, USUAL_REPLY * (batch.count < USUAL_COUNT ? batch.count : USUAL_COUNT));
    codec_put_u8(reply, FORWARD_DONE);
    codec_put_u32(reply, 0);
    run_batches(context, &batch);
    ASSERT_IF(execution->ticket != 0, batch.writes && batch.answered > 0);
    if (context->reader.failed) {
        (void)execution_malformed(context->execution);
        return true;
    }
    if (batch.answered == 0 && quota_is_awaited(execution)) return false;
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(node, execution->range, batch.view);
    return true;
}

static bool execute_watch(struct context *context)
{
    struct node_execution *execution = context->execution;
    struct op_host *host = context->host;
    const struct forward_arguments *arguments = &context->arguments;
    uint16_t bucket = codec_get_u16(&context->reader);
    if (!forward_get_arguments(&context->reader, &context->arguments))
        return execution_malformed(execution);
    enum node_bucket_state state = state_of(context, bucket);
    if (state == NODE_BUCKET_UNHEARD) return false;
    if (state == NODE_BUCKET_GONE) return execution_fail(execution, ANSWER_WRONG, BUCKET_GONE_TEXT);
    if (is_displaced(context, bucket))
        return !awaits_opening(context) &&
            execution_fail(execution, ANSWER_AGAIN, BUCKET_CLOSED_TEXT);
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
    }
    execution->ticket = node_read_ticket(host->node, execution->range, NODE_PENDING);
    return true;
}

bool op_execute(struct op_host *host, struct node_execution *execution)
{
    struct context context = {
        .host = host, .execution = execution, .reader = {.rest = execution->body}};
    if (op_own(host) == NULL) return false;
    context.client.host = host;
    context.client.address = "another node";
    context.client.name = "";
    execution->ticket = 0;
    enum forward_kind kind = forward_get_head(&context.reader);
    char address[CLIENT_PLACE_MAX];
    if (kind == FORWARD_AS_USER) {
        enum err err = rights_get_user(&context.reader, &context.client, address);
        if (err != OK) return err != ERR_NOMEM && execution_malformed(execution);
        kind = forward_get_head(&context.reader);
    }
    if (kind == FORWARD_SIGNED) {
        context.client.author = codec_get_u64(&context.reader);
        kind = forward_get_head(&context.reader);
    }
    bool done = true;
    switch (kind) {
    case FORWARD_COMMAND:
    case FORWARD_NEW_KEY:
        done = execute_command(&context, kind == FORWARD_NEW_KEY);
        break;
    case FORWARD_WAIT:
        done = execute_wait(&context);
        break;
    case FORWARD_EXEC:
        done = execute_exec(&context);
        break;
    case FORWARD_WATCH:
        done = execute_watch(&context);
        break;
    case FORWARD_BATCH:
        done = execute_batch(&context);
        break;
    case FORWARD_KEY:
        done = execute_v1(&context);
        break;
    case FORWARD_COUNT:
    case FORWARD_KEYS:
    case FORWARD_RANDOM:
    case FORWARD_CLEAR:
    case FORWARD_PAGE:
    case FORWARD_BUCKET:
        done = op_execute_range(host, kind, &context.reader, execution);
        break;
    default:
        if (module_find_request(kind) != NULL) {
            done = module_find_request(kind)(host, &context.reader, execution);
        } else {
            refuse_kind(&context);
        }
    }
    forward_arguments_deinit(&context.arguments);
    user_release(context.client.user);
    quota_tend(host);
    if (!done) execution->reply->size = execution->reply->head;
    return done;
}
