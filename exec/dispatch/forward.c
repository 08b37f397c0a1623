#include "exec/dispatch/forward.h"

#include "base/check.h"
#include "base/progress.h"
#include "cluster/node/level.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"
#include "exec/call/slices.h"
#include "exec/call/stats.h"
#include "exec/call/watch.h"
#include "exec/dispatch/transaction.h"
#include "exec/dispatch/watch_renewal.h"
#include "exec/wire/versioned_v1.h"
#include "resp/reply.h"

/* A command or transaction that another node runs for a blocked client. */
struct forwarded {
    struct waiter waiter;
    struct rpc rpc;
    enum forward_kind kind;
    size_t kind_at; /* in the body: a signature may be before it */
    bool writes;
    bool publishes; /* EXEC: the leader runs its PUBLISH commands too */
    uint16_t vertex; /* FORWARD_NEW_KEY: where it is sent if the key is not new */
    uint32_t generation; /* of the numbers of buckets in the body */
    uint64_t epoch; /* that was given for the client */
    uint64_t lease_hash; /* the lease that has this epoch; two leases may have the same one */
    uint32_t
        watched; /* WATCH: so many at the front of the client's list wait for their versions, */
    uint32_t watched_before; /* and so many behind them have theirs, from earlier slices of: */
    struct slices keys;
    uint16_t range;
    uint8_t renewals; /* EXEC: how often its watches were renewed */
    struct buffer body;
};

void forward_take_answer(struct answer *answer, struct bytes written)
{
    if (reply_begins(written)) {
        answer_again(answer, written);
    } else {
        answer_error(answer, ANSWER_WRONG,
            "the node that leads this key gave no answer that can be understood");
    }
}

size_t forward_begin_frame(struct buffer *reply)
{
    codec_put_u32(reply, 0);
    return buffer_view(reply).size;
}

void forward_end_frame(struct buffer *reply, size_t frame)
{
    uint32_t size = (uint32_t)(buffer_view(reply).size - frame);
    if (!reply->failed) store_u32(reply->at + reply->head + frame - sizeof size, size);
}

static void answer_failure(struct answer *answer, struct codec_reader *reader)
{
    struct answer_failure failure;
    (void)forward_get_failure(reader, &failure);
    answer_error(answer, failure.error, "%s", failure.text);
}

/* The command has failed with this error. */
static void forget(struct forwarded *forwarded, enum answer_error error)
{
    struct op_client *client = forwarded->waiter.client;
    transaction_note_refusal(client, client->last_command, error);
    if (forwarded->kind == FORWARD_WATCH)
        watch_forget(client, forwarded->watched_before + forwarded->watched);
}

static bool has_keys(const struct queued_command *queued)
{
    return command_has(
        queued->command, COMMAND_KEYS | COMMAND_WRAPS | COMMAND_KEYSPACE | COMMAND_CATALOG);
}

static bool is_sent(const struct forwarded *forwarded, const struct queued_command *queued)
{
    return has_keys(queued) ||
        (forwarded->publishes && command_has(queued->command, COMMAND_PUBLISHES));
}

/* The replies of the commands with keys came from elsewhere; the others are answered here, in their places. */
static void merge_exec(
    const struct forwarded *forwarded, struct answer *answer, struct codec_reader *reader)
{
    struct op_client *client = forwarded->waiter.client;
    ASSERT(client->multi.is_open && !client->multi.spoiled);
    answer_array(answer, client->multi.count);
    struct queued_command *queue = transaction_take_queue(client);
    for (const struct queued_command *queued = queue; queued != NULL; queued = queued->next) {
        if (is_sent(forwarded, queued)) {
            forward_take_answer(answer, client_unwrap(client, codec_get_text(reader)));
        } else {
            struct call call = client_call(client, queued->command, queued->argc, queued->argv);
            call.in_exec = true;
            call_run(&call);
        }
    }
    transaction_free_queue(queue);
    client->read_nothing = false; /* that is not said of a transaction */
}

static void take_exec(
    const struct forwarded *forwarded, struct answer *answer, struct codec_reader *reader)
{
    uint8_t result = codec_get_u8(reader);
    if (result == FORWARD_DONE) {
        merge_exec(forwarded, answer, reader);
        return;
    }
    transaction_discard(forwarded->waiter.client);
    if (result == FORWARD_CHANGED) {
        answer_null_array(answer);
    } else {
        answer_failure(answer, reader);
    }
}

static void take_versions(struct forwarded *forwarded, struct codec_reader *reader)
{
    watch_take_reply(
        reader, forwarded->range, forwarded->waiter.client->watched, forwarded->watched);
}

static void take_watch(
    struct forwarded *forwarded, struct answer *answer, struct codec_reader *reader)
{
    if (codec_get_u8(reader) != FORWARD_DONE) {
        answer_failure(answer, reader);
        forget(forwarded, answer->error);
        return;
    }
    take_versions(forwarded, reader);
    answer_status(answer, "OK");
}

static void on_reply(struct forwarded *forwarded, struct answer *answer, struct bytes reply)
{
    struct codec_reader reader = {.rest = reply};
    struct op_client *client = forwarded->waiter.client;
    struct bytes text;
    switch (forwarded->kind) {
    case FORWARD_COMMAND:
    case FORWARD_NEW_KEY:
        if (forwarded->epoch != 0 && client->leases != NULL &&
            answer_error_in(reply, &text) == ANSWER_FENCED)
            client->leases->fenced(client, forwarded->lease_hash, forwarded->epoch);
        forward_take_answer(answer, client_unwrap(client, reply));
        break;
    case FORWARD_KEY: {
        struct versioned_answer value = versioned_v1_get_answer(reply);
        versioned_put_answer(answer, &value);
        break;
    }
    case FORWARD_EXEC:
        take_exec(forwarded, answer, &reader);
        break;
    case FORWARD_WATCH:
        take_watch(forwarded, answer, &reader);
        break;
    default:
        UNREACHABLE();
    }
}

static void on_done(void *ctx, struct rpc_reply *result);

/* Sends the body to the leader of a range. */
static enum err send(struct forwarded *forwarded, uint16_t range)
{
    struct buffer *body = &forwarded->body, copy = {0};
    const struct node *node = forwarded->waiter.host->node;
    struct rpc_options options = {.range = range,
        .retry = forwarded->kind == FORWARD_KEY ? RPC_NO_RETRY : RPC_DEDUPLICATED,
        .done = on_done,
        .generations_old = node_bucket_generation(node) - forwarded->generation};
    ASSERT(range != 0);
    if (!forwarded->writes) options.retry = RPC_IDEMPOTENT;
    /* the body of a new key may have to be sent again */
    if (forwarded->kind == FORWARD_NEW_KEY && !body->failed) {
        (void)!buffer_append(&copy, body->at, body->size); /* copy.failed */
        body = &copy;
    }
    return waiter_rpc(&forwarded->waiter, &forwarded->rpc, options, body);
}

/* The key is not new: the command goes to this node's own vertex. False: no memory. */
static bool send_to_vertex(struct forwarded *forwarded)
{
    struct buffer *body = &forwarded->body;
    ASSERT(body->at[forwarded->kind_at] == FORWARD_NEW_KEY);
    body->at[forwarded->kind_at] = FORWARD_COMMAND;
    forwarded->kind = FORWARD_COMMAND;
    return send(forwarded, forwarded->vertex) == OK;
}

/* Enters keys in the client's list, and asks for those that were not there. */
static void put_watched(struct forwarded *forwarded, uint32_t count, const struct bytes *keys)
{
    struct op_client *client = forwarded->waiter.client;
    struct buffer *body = &forwarded->body;
    bool failed = body->failed;
    for (uint32_t i = 0; i < count && !failed; i++) {
        if (watch_remote(client, keys[i], &failed) != NULL) forwarded->watched++;
    }
    codec_put_u16(body, client->bucket);
    if (forwarded->watched == 0) {
        /* a request names a key, and that of a slice lets others go first; its answer is not used */
        forward_put_arguments(body, 1, keys);
    } else {
        codec_put_u32(body, forwarded->watched);
    }
    /* newest first, as in the client's list */
    const struct watched_key *key = client->watched;
    for (uint32_t i = 0; i < forwarded->watched; i++, key = key->next)
        codec_put_text(body, buffer_view(&key->key));
    if (failed) body->failed = true;
}

static void put_next_watched(struct forwarded *forwarded)
{
    const struct bytes *keys;
    uint32_t count = slices_next(&forwarded->keys, &keys);
    put_watched(forwarded, count, keys);
}

/* A WATCH of many keys is a request for each slice, one after the other. False: this reply is its last. */
static bool watch_goes_on(struct forwarded *forwarded, struct bytes reply)
{
    struct codec_reader reader = {.rest = reply};
    if (slices_done(&forwarded->keys) || codec_get_u8(&reader) != FORWARD_DONE) return false;
    take_versions(forwarded, &reader);
    forwarded->watched_before += forwarded->watched;
    forwarded->watched = 0;
    forward_put_signed(&forwarded->body, forwarded->waiter.client->author, FORWARD_WATCH);
    put_next_watched(forwarded);
    enum err err = send(forwarded, forwarded->range);
    if (err == OK) return true;
    const char *text;
    enum answer_error error = rpc_start_error(err, &text);
    struct answer_failure failure = answer_failure_of(error, text);
    forget(forwarded, error);
    waiter_fail(&forwarded->waiter, &failure);
    return true;
}

uint16_t forward_new_range(
    struct node *node, uint16_t bucket, struct codec_reader *reader, uint16_t before)
{
    struct forward_arguments arguments = {0};
    const struct command *command = NULL;
    uint16_t range = 0;
    if (forward_get_arguments(reader, &arguments))
        command = command_resolve(arguments.argc, arguments.argv, NULL);
    bool found = command != NULL &&
        command_range(node, bucket, command, arguments.argc, arguments.argv, &range);
    forward_arguments_deinit(&arguments);
    return found && range != 0 ? range : before;
}

/* Nothing has run: sends the body again, to the range that has the keys now. A WATCH in a bucket that has been spread
 * keeps no versions, so its EXEC fails as after a change of the keys. */
static void send_again(struct forwarded *forwarded)
{
    struct op_client *client = forwarded->waiter.client;
    struct bytes sent = buffer_view(&forwarded->body);
    uint16_t range = 0, before = forwarded->rpc.request.range;
    struct codec_reader reader = {.rest = bytes_skip(sent, forwarded->kind_at + 1)};
    struct plan plan = plan_of(PLAN_PASS);
    struct call call = waiter_call(&forwarded->waiter);
    if (forwarded->kind == FORWARD_WATCH) {
        range = forwarded->range = node_bucket_range(client->host->node, client->bucket);
        if (range == 0) {
            if (client->watched != NULL) watch_spoil(client);
            reply_ok(&call);
            waiter_finish(&forwarded->waiter);
            return;
        }
    } else if (forwarded->kind == FORWARD_EXEC) {
        plan = transaction_range(client, &range);
        if (plan.error == ANSWER_SEVERAL_RANGES) plan = plan_refuse_spread(&call);
        if (plan.action == PLAN_PASS && range == 0) range = transaction_probe(client);
    } else if (forwarded->kind == FORWARD_KEY) {
        struct versioned_request request;
        uint16_t bucket = versioned_v1_get_request(&reader, &request);
        range = node_range_of(client->host->node, bucket, request.key);
    } else {
        (void)codec_get_u8(&reader); /* the dialect */
        uint16_t bucket = codec_get_u16(&reader);
        range = forward_new_range(client->host->node, bucket, &reader, before);
    }
    if (plan.action == PLAN_PASS && send(forwarded, range != 0 ? range : before) == OK) return;
    if (plan.action == PLAN_PASS) plan = plan_refuse(ANSWER_FAILED, "out of memory");
    answer_error(&call.answer, plan.error, "%s", plan.text);
    forget(forwarded, plan.error);
    waiter_finish(&forwarded->waiter);
}

/* Takes the body back from the RPC that has ended. False: no memory. */
static bool keep_body(struct forwarded *forwarded)
{
    struct bytes sent = forwarded->rpc.request.sent;
    buffer_reset(&forwarded->body, 0);
    return buffer_append(&forwarded->body, sent.at, sent.size) == OK;
}

static void put_versions(struct buffer *body, const struct op_client *client)
{
    uint32_t count = 0;
    for (const struct watched_key *key = client->watched; key != NULL; key = key->next)
        count++;
    codec_put_u32(body, count);
    for (const struct watched_key *key = client->watched; key != NULL; key = key->next) {
        codec_put_u16(body, key->bucket);
        codec_put_u64(body, key->version);
        codec_put_u64(body, key->token);
        codec_put_text(body, buffer_view(&key->key));
    }
}

static void on_renewed(void *ctx, bool unchanged)
{
    struct forwarded *forwarded = ctx;
    struct op_client *client = forwarded->waiter.client;
    if (unchanged) {
        size_t at = forwarded->kind_at + 2; /* behind the dialect */
        struct buffer versions = buffer_fixed(forwarded->body.at + at, forwarded->body.size - at);
        put_versions(&versions, client);
        ASSERT(!versions.failed);
        send_again(forwarded);
        return;
    }
    struct call call = waiter_call(&forwarded->waiter);
    transaction_discard(client);
    answer_null_array(&call.answer);
    waiter_finish(&forwarded->waiter);
}

/* True: the leader has refused an EXEC whose keys may be unchanged all the same, and the logs are being searched. */
static bool renews_watches(struct forwarded *forwarded, struct codec_reader reply)
{
    enum { RENEWALS_MAX = 4 };
    struct op_client *client = forwarded->waiter.client;
    if (forwarded->kind != FORWARD_EXEC || codec_get_u8(&reply) != FORWARD_CHANGED) return false;
    return watch_may_renew(client, codec_get_u8(&reply) != 0) &&
        forwarded->renewals++ < RENEWALS_MAX && keep_body(forwarded) &&
        watch_renew(client, on_renewed, forwarded);
}

static void on_done(void *ctx, struct rpc_reply *result)
{
    struct forwarded *forwarded = ctx;
    if (result->outcome == NODE_MOVED) {
        if (keep_body(forwarded)) {
            send_again(forwarded);
        } else {
            forget(forwarded, ANSWER_FAILED);
            waiter_fail(&forwarded->waiter, NULL);
        }
        return;
    }
    if (renews_watches(forwarded, result->reader)) return;
    bool replied = result->outcome == NODE_REPLIED;
    struct bytes reply = result->reader.rest;
    ASSERT(forwarded->waiter.client->blocked);
    if (forwarded->writes) op_client_writes(forwarded->waiter.client);
    bool known = forwarded->kind == FORWARD_NEW_KEY && replied && reply.size == 0;
    if (known && send_to_vertex(forwarded)) return;
    if (forwarded->kind == FORWARD_WATCH && replied && watch_goes_on(forwarded, reply)) return;
    struct call call = waiter_call(&forwarded->waiter);
    struct answer answer = call.answer;
    if (replied && rpc_reply_is_too_long(result)) {
        forget(forwarded, ANSWER_TOO_LARGE);
        call_refuse_long(&call, answer_size(&answer));
    } else if (replied) {
        on_reply(forwarded, &answer, reply);
    } else {
        const struct answer_failure *failure = rpc_failure(result);
        forget(forwarded, failure->error);
        answer_error(&answer, failure->error, "%s", failure->text);
    }
    waiter_finish(&forwarded->waiter);
}

static void forwarded_end(struct waiter *waiter)
{
    struct forwarded *forwarded = (struct forwarded *)waiter;
    buffer_deinit(&forwarded->body);
    slices_deinit(&forwarded->keys);
}

static size_t forwarded_bytes(const struct waiter *waiter)
{
    const struct forwarded *forwarded = (const struct forwarded *)waiter;
    return sizeof *forwarded + forwarded->body.capacity + forwarded->rpc.request.body.capacity +
        forwarded->keys.bytes;
}

/* Answers a command that is not sent after all: with an error, or (ANSWER_SOUND) a status. */
static void answer_here(struct call *call, enum answer_error error, const char *text)
{
    size_t before = answer_size(&call->answer);
    if (error == ANSWER_SOUND) {
        answer_status(&call->answer, text);
    } else {
        answer_error(&call->answer, error, "%s", text);
    }
    client_relay(call->client, before);
}

/* It matters where it runs whose the command is, or one of the transaction that it runs. */
static bool needs_user(const struct call *call)
{
    QUEUE_EACH (call->client, queued) {
        if (command_needs_user(queued->command)) return true;
    }
    return command_needs_user(call->command);
}

/* Returns the client's request, with the head in its body. NULL: no memory, the error is answered. */
static struct forwarded *begin(struct call *call, enum forward_kind kind)
{
    static const struct waiter_kind waits = {.end = forwarded_end, .bytes = forwarded_bytes};
    ASSERT(!call->client->in_flight && waiter_find(call->client, &waits) == NULL);
    struct forwarded *forwarded = waiter_new(&waits, sizeof *forwarded, call->host, call->client);
    if (forwarded == NULL) {
        transaction_note_refusal(call->client, call->command, ANSWER_FAILED);
        answer_here(call, ANSWER_FAILED, "out of memory");
        return NULL;
    }
    forwarded->kind = kind;
    forwarded->epoch = call->epoch;
    forwarded->lease_hash = call->lease_hash;
    forwarded->generation = node_bucket_generation(call->node);
    stats_ask(&forwarded->body, call->host);
    if (needs_user(call)) exec_hooks.put_user(&forwarded->body, call->client);
    forwarded->rpc.may_publish = command_has(call->command, COMMAND_SCRIPT | COMMAND_WRAPS) ||
        transaction_has(call->client, COMMAND_SCRIPT | COMMAND_PUBLISHES);
    if (forwarded->rpc.may_publish) exec_hooks.put_mark(&forwarded->body, call->host);
    forward_put_signed(&forwarded->body, call->client->author, kind);
    forwarded->kind_at = forwarded->body.size - 1;
    return forwarded;
}

static void start(struct call *call, struct forwarded *forwarded)
{
    enum err err = send(forwarded, call->range);
    if (err == OK) {
        client_block(call->client);
        return;
    }
    const char *text;
    enum answer_error error = rpc_start_error(err, &text);
    forget(forwarded, error);
    waiter_end(&forwarded->waiter);
    answer_here(call, error, text);
}

static void forward_watch(struct call *call)
{
    ASSERT(!call->client->multi.is_open && call->epoch == 0);
    struct forwarded *forwarded = begin(call, FORWARD_WATCH);
    if (forwarded == NULL) return;
    forwarded->range = call->range;
    if (!slices_wanted(call)) {
        put_watched(forwarded, call->argc - 1, call->argv + 1);
    } else if (slices_init(&forwarded->keys, call)) {
        put_next_watched(forwarded);
    } else {
        forwarded->body.failed = true;
    }
    /* all were watched before */
    if (forwarded->watched == 0 && slices_done(&forwarded->keys) && !forwarded->body.failed) {
        waiter_end(&forwarded->waiter);
        answer_here(call, ANSWER_SOUND, "OK");
        return;
    }
    start(call, forwarded);
}

/* With the epoch that the client has, unless it says one itself. */
static void put_command(struct buffer *body, uint64_t epoch, const struct command *command,
    uint32_t argc, const struct bytes *argv)
{
    if (epoch == 0 || command_has(command, COMMAND_WRAPS)) {
        forward_put_arguments(body, argc, argv);
    } else {
        forward_put_fenced(body, epoch, argc, argv);
    }
}

/* Sends a versioned command in the form that nodes of before its row know. */
static void forward_v1(struct call *call)
{
    struct versioned_request request;
    bool sound = versioned_get_request(call->argc, call->argv, &request);
    ASSERT(sound && request.new_bucket.size == 0);
    struct forwarded *forwarded = begin(call, FORWARD_KEY);
    if (forwarded == NULL) return;
    forwarded->writes = request.method != VERSIONED_GET;
    versioned_v1_put_request(&forwarded->body, call->bucket, &request);
    start(call, forwarded);
}

static void forward_command(struct call *call, uint16_t home)
{
    ASSERT(!call->client->multi.is_open && command_is_of_keys(call->command));
    if (client_is_versioned(call->client) && node_level(call->node) < LEVEL_VERSIONED) {
        forward_v1(call);
        return;
    }
    uint16_t vertex = call->range;
    if (home != 0) call->range = home;
    struct forwarded *forwarded = begin(call, home != 0 ? FORWARD_NEW_KEY : FORWARD_COMMAND);
    if (forwarded == NULL) return;
    forwarded->vertex = vertex;
    forwarded->writes = command_has(call_fenced(call), COMMAND_WRITE);
    codec_put_u8(&forwarded->body, (uint8_t)call->client->dialect);
    codec_put_u16(&forwarded->body, call->bucket);
    put_command(&forwarded->body, call->epoch, call->command, call->argc, call->argv);
    start(call, forwarded);
}

/* The leader runs PUBLISH too, in the bucket of the transaction's keys, so that messages get their place among the
 * commits. False: there is no PUBLISH, or it runs here. */
static bool find_publishing_bucket(const struct call *call, uint16_t *bucket_out)
{
    const struct op_client *client = call->client;
    const struct queued_command *first = client->multi.first;
    if (!transaction_has(client, COMMAND_PUBLISHES)) return false;
    /* below LEVEL_PROGRAMS either PUBLISH fails anywhere, or this node is still replaying the member table */
    uint16_t level = node_level(call->node);
    if (level >= LEVEL_PROGRAMS && level < LEVEL_MESSAGE_ORDER) return false;
    /* a subscription of the same transaction must count for the PUBLISH, and is made here */
    QUEUE_EACH (client, queued) {
        if (command_has(queued->command, COMMAND_PUBSUB) &&
            command_has(queued->command, COMMAND_SUBSCRIBED))
            return false;
    }
    while (first != NULL && !command_is_of_keys(first->command))
        first = first->next;
    if (first == NULL && client->watched == NULL) return false;
    *bucket_out = first != NULL ? first->bucket : client->watched->bucket;
    return mode_of(call->node, *bucket_out)->id == BUCKET_LEADER;
}

static void forward_exec(struct call *call)
{
    struct op_client *client = call->client;
    ASSERT(client->multi.is_open && !client->multi.spoiled);
    bool flushes_all =
        transaction_has(client, COMMAND_ALL_BUCKETS) && transaction_has(client, COMMAND_KEYSPACE);
    struct forwarded *forwarded = begin(call, flushes_all ? FORWARD_EXEC_ALL : FORWARD_EXEC);
    if (forwarded == NULL) return;
    forwarded->kind = FORWARD_EXEC;
    struct buffer *body = &forwarded->body;
    uint16_t bucket = 0;
    forwarded->publishes = find_publishing_bucket(call, &bucket);
    forwarded->writes = forwarded->publishes || transaction_has(client, COMMAND_WRITE);
    codec_put_u8(body, (uint8_t)client->dialect);
    put_versions(body, client);
    uint32_t count = 0;
    QUEUE_EACH (client, queued)
        count += is_sent(forwarded, queued);
    codec_put_u32(body, count);
    QUEUE_EACH (client, queued) {
        if (!is_sent(forwarded, queued)) continue;
        progress_count(count--);
        codec_put_u16(body, (has_keys(queued) ? queued->bucket : bucket) | forward_flags(call));
        put_command(body, call->epoch, queued->command, queued->argc, queued->argv);
    }
    start(call, forwarded);
}

void forward_start(struct call *call, uint16_t home)
{
    if (command_has(call->command, COMMAND_EXEC)) {
        stats_begin(call);
        forward_exec(call);
    } else if (command_is_watch(call->command)) {
        stats_begin(call);
        forward_watch(call);
    } else {
        forward_command(call, home);
    }
}
