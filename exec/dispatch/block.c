#include "exec/dispatch/block.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "cluster/node/keepalive.h"
#include "exec/call/backpressure.h"
#include "exec/call/hooks.h"
#include "exec/call/stats.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/forward.h"

/* A command that may wait is a request also where this node leads its keys. So those of all nodes are in one queue,
 * each pop has a receipt, and a change of leaders is the same for all. Only a node alone first runs the command as any
 * other.
 *
 * When the time is over, the leader is asked to end the wait, and its reply is the answer: the element if it was
 * faster, else that there is nothing. A time-out never races with a pop. */

enum { KEY_BYTES = 200 }; /* that a key's place and queue take at the leader */

/* Longer ones last for ever. */
#define TIMEOUT_MAX_MS (UINT64_MAX / 4 / 1000000)

struct block {
    struct waiter waiter;
    struct rpc rpc;
    size_t envelope_size; /* of the FORWARD_STATS and FORWARD_AS_USER in front of the request */
    uint64_t began_ns;
    const struct command *command;
    uint32_t argc;
    bool waits; /* it has stayed, and was not ended */
    bool ended;
    enum block_end how;
    struct answer_failure refusal; /* BLOCK_FORBIDDEN */
};

/* ---- the request's body ---- */

struct block_head block_get_head(struct codec_reader *reader)
{
    struct block_head head = {.dialect = codec_get_u8(reader)};
    head.bucket = codec_get_u16(reader);
    head.arrival = codec_get_u64(reader);
    head.timeout_ms = codec_get_u64(reader);
    head.author = codec_get_u64(reader);
    return head;
}

/* With the arguments that are pinned in the place of the others. */
static void put_body(struct buffer *body, const struct block_head *head, uint32_t argc,
    const struct bytes *argv, struct bytes pins)
{
    struct codec_reader reader = {.rest = pins};
    uint32_t pinned = codec_get_u32(&reader);
    forward_put_head(body, FORWARD_WAIT);
    codec_put_u8(body, (uint8_t)head->dialect);
    codec_put_u16(body, head->bucket);
    codec_put_u64(body, head->arrival);
    codec_put_u64(body, head->timeout_ms);
    codec_put_u64(body, head->author);
    codec_put_u32(body, argc);
    for (uint32_t i = 0; i < argc; i++) {
        bool is_pinned = !reader.failed && i == pinned;
        codec_put_text(body, is_pinned ? codec_get_text(&reader) : argv[i]);
        if (is_pinned) pinned = codec_get_u32(&reader);
    }
}

/* The command has begun to wait. Its arrival goes by the clock of the cluster, so it holds under the next leader. */
static void note_arrival(
    struct op_host *host, const struct call_wait *wait, struct block_head *head)
{
    uint64_t now = (uint64_t)node_now_ms(host->node) << 16;
    host->blocks.arrival = now > host->blocks.arrival ? now : host->blocks.arrival + 1;
    head->arrival = host->blocks.arrival;
    head->timeout_ms = (uint64_t)wait->terms.timeout_ms;
}

void block_stay(struct op_host *host, struct node_execution *execution, struct bytes envelope,
    struct block_head head, uint32_t argc, const struct call_wait *wait)
{
    struct buffer *reply = execution->reply;
    host->blocks.used = true;
    if (head.arrival == 0) note_arrival(host, wait, &head);
    if (execution->stay == NULL) {
        codec_put_bytes(reply, envelope);
        put_body(reply, &head, argc, wait->argv, buffer_view(&wait->pins));
    }
    struct node_stay_terms terms = {.bucket = head.bucket,
        .keys = wait->argv + wait->terms.first,
        .key_count = wait->terms.count,
        .type = wait->terms.type,
        .notices_loss = wait->terms.notices_loss,
        .group = wait->terms.group,
        .variant = wait->terms.variant,
        .retry_ms = wait->terms.retry_ms,
        .arrival = head.arrival,
        .reply_key = bytes_of(wait->reply_key, wait->reply_key_size)};
    if (!reply->failed && node_stay(host->node, execution, &terms) == OK) return;
    buffer_deinit(reply);
    struct answer answer = {.format = resp_format(head.dialect), .out = reply};
    answer_error(&answer, ANSWER_FAILED, "out of memory");
}

/* ---- where the client is ---- */

bool block_concerns(const struct call *call)
{
    return call->client->door->waits != NULL &&
        command_may_block(call->command, call->argc, call->argv);
}

/* A blocking command that is submitted again later. CLIENT LIST shows it already. */
struct deferred {
    struct waiter waiter;
    bool awaits_layout; /* since `began_ns` */
    bool is_unblocked, fails;
    uint64_t began_ns;
};

static void unblock_deferred(struct waiter *waiter, bool fails)
{
    struct deferred *deferred = (struct deferred *)waiter;
    deferred->is_unblocked = true;
    deferred->fails = fails;
}

static const struct waiter_kind defers = {.unblock = unblock_deferred, .per_command = true};

void block_defer(const struct call *call, enum retry_reason reason)
{
    struct op_client *client = call->client;
    /* as in Redis, CLIENT UNBLOCK does not end a CLIENT PAUSE */
    bool is_held = client->blocked && reason != RETRY_LAYOUT;
    if (call->command == NULL || is_held || client->multi.is_open || !block_concerns(call)) return;
    struct deferred *deferred = waiter_find(client, &defers);
    if (deferred == NULL) deferred = waiter_new(&defers, sizeof *deferred, call->host, client);
    if (deferred == NULL || deferred->awaits_layout || reason != RETRY_LAYOUT) return;
    deferred->awaits_layout = true;
    deferred->began_ns = op_turn_ns(call->host);
}

/* NULL: the client's command has not waited for its bucket's layout. */
static const struct deferred *awaited_layout(const struct op_client *client)
{
    const struct deferred *deferred = waiter_find(client, &defers);
    return deferred != NULL && deferred->awaits_layout ? deferred : NULL;
}

static void stop_waiting(struct block *block)
{
    if (block->waits) block->waiter.host->blocks.count--;
    block->waits = false;
}

static void on_end(struct waiter *waiter)
{
    stop_waiting((struct block *)waiter);
}

static size_t on_bytes(const struct waiter *waiter)
{
    const struct block *block = (const struct block *)waiter;
    /* the leader has the body twice, and the keys once more */
    return sizeof *block + 4 * block->rpc.request.body.capacity + (size_t)block->argc * KEY_BYTES;
}

/* Returns the head of its request, and *reader_out at the arguments. */
static struct block_head head_of(const struct block *block, struct codec_reader *reader_out)
{
    *reader_out = (struct codec_reader){.rest = buffer_view(&block->rpc.request.body)};
    (void)codec_get_bytes(reader_out, block->envelope_size);
    (void)forward_get_head(reader_out);
    return block_get_head(reader_out);
}

static void on_review(struct waiter *waiter, const struct acl_user *before)
{
    (void)before;
    struct block *block = (struct block *)waiter;
    struct forward_arguments arguments = {0};
    struct codec_reader reader;
    if (!block->waits || waiter->client->user == NULL) return;
    struct call call = client_call(waiter->client, NULL, 0, NULL);
    call.bucket = head_of(block, &reader).bucket;
    if (forward_get_arguments(&reader, &arguments)) {
        call.argc = arguments.argc;
        call.argv = arguments.argv;
        call.command = command_resolve(call.argc, call.argv, NULL);
    }
    block->refusal = answer_failure_of(ANSWER_FAILED, "out of memory");
    if (!exec_hooks.may_keep_waiting(&call, &block->refusal))
        (void)block_end(waiter->client, BLOCK_FORBIDDEN);
    forward_arguments_deinit(&arguments);
}

static void on_timeout(struct waiter *waiter)
{
    (void)block_end(waiter->client, BLOCK_TIMES_OUT);
}

static void end_block(struct block *block, enum block_end how)
{
    stop_waiting(block);
    block->ended = true;
    block->how = how;
    node_request_end(block->waiter.host->node, &block->rpc.request);
}

/* The leader need not have looked at the keys yet. It then pops nothing. As in Redis, the command is in the
 * statistics when CLIENT UNBLOCK replies. */
static void on_unblock(struct waiter *waiter, bool fails)
{
    struct block *block = (struct block *)waiter;
    const struct op_host *host = waiter->host;
    struct command_count count = {.command = block->command, .calls = 1, .failed = fails};
    block->rpc.is_counted = stats_are_sent(host);
    if (block->rpc.is_counted) host->stats->count(host->ctx, &count);
    end_block(block, fails ? BLOCK_FAILS : BLOCK_TIMES_OUT);
}

static const struct waiter_kind waits = {.end = on_end,
    .wake = on_timeout,
    .review = on_review,
    .unblock = on_unblock,
    .bytes = on_bytes};

static void on_stays(struct node_request *request)
{
    struct block *block = request->ctx;
    struct op_client *client = block->waiter.client;
    struct codec_reader reader;
    uint64_t timeout_ms = head_of(block, &reader).timeout_ms;
    block->waits = true;
    client->host->blocks.count++;
    if (timeout_ms != 0 && timeout_ms <= TIMEOUT_MAX_MS)
        waiter_sleep(&block->waiter, block->began_ns + timeout_ms * 1000000, AWAITS_NOTHING);
    on_review(&block->waiter, NULL); /* rights may have changed on its way */
    client->door->waits(client);
}

static bool is_null(const struct op_client *client, struct bytes reply)
{
    struct buffer null = BUFFER_ON_STACK(sizeof "*-1\r\n");
    resp_null_array(&null, resp_format(client->dialect)->version);
    return bytes_equal(reply, buffer_view(&null));
}

static void on_done(void *ctx, struct rpc_reply *result);

static enum err send_body(struct block *block, uint16_t range, bool writes, struct buffer *body)
{
    struct rpc_options options = {.range = range,
        .retry = writes ? RPC_DEDUPLICATED : RPC_IDEMPOTENT,
        .done = on_done,
        .stays = on_stays};
    return waiter_rpc(&block->waiter, &block->rpc, options, body);
}

/* The bucket's layout has changed. A client that waits keeps its time of arrival and timer, and gets no deadline. */
static bool send_to_new_range(struct block *block)
{
    struct node_request *request = &block->rpc.request;
    struct codec_reader reader = {.rest = bytes_skip(request->sent, block->envelope_size)};
    struct buffer body = {0};
    (void)forward_get_head(&reader);
    uint16_t bucket = block_get_head(&reader).bucket;
    uint16_t range = forward_new_range(block->waiter.host->node, bucket, &reader, request->range);
    codec_put_bytes(&body, request->sent);
    enum err err = send_body(block, range, !request->read_only, &body);
    request->has_stayed = block->waits;
    return err == OK;
}

static void on_done(void *ctx, struct rpc_reply *result)
{
    struct block *block = ctx;
    struct op_client *client = block->waiter.client;
    const struct node_request *request = &block->rpc.request;
    enum node_outcome outcome = result->outcome;
    struct bytes reply = result->reader.rest;
    if (outcome == NODE_MOVED && !block->ended && send_to_new_range(block)) return;
    bool nothing = block->ended &&
        (outcome == NODE_REPLIED ? is_null(client, reply) : outcome != NODE_UNKNOWN);
    if (nothing && block->how == BLOCK_ABANDONED) {
        waiter_end(&block->waiter);
        client_unblock(client);
        return;
    }
    struct answer answer = waiter_call(&block->waiter).answer;
    if (nothing && block->how == BLOCK_FAILS) {
        answer_error(&answer, ANSWER_UNBLOCKED, UNBLOCKED_TEXT);
    } else if (nothing && block->how == BLOCK_FORBIDDEN) {
        answer_error(&answer, block->refusal.error, "%s", block->refusal.text);
    } else if (nothing) {
        answer_null_array(&answer);
    } else if (outcome == NODE_REPLIED) {
        forward_take_answer(&answer, reply);
    } else {
        const struct answer_failure *failure = rpc_failure(result);
        answer_error(&answer, failure->error, "%s", failure->text);
    }
    if (!nothing && !request->read_only) op_client_writes(client);
    if (nothing || outcome != NODE_REPLIED || request->sent_to != 0 || request->stats.size > 0) {
        waiter_finish(&block->waiter);
        return;
    }
    /* it has run here, and was counted then */
    size_t before = block->waiter.answer_at;
    waiter_end(&block->waiter);
    client->door->answered(client, before, 0);
    client_unblock(client);
}

static enum err send(const struct call *call, struct block *block)
{
    struct block_head head = {
        .dialect = call->client->dialect, .bucket = call->bucket, .author = call->client->author};
    struct bytes pins = {0};
    struct buffer body = {0};
    uint16_t range = call->range;
    if (call->wait != NULL) {
        note_arrival(call->host, call->wait, &head);
        pins = buffer_view(&call->wait->pins);
        range = node_range_of(call->node, call->bucket, call->argv[call->wait->terms.first]);
    }
    stats_ask(&body, call->host);
    if (command_needs_user(call->command)) exec_hooks.put_user(&body, call->client);
    block->envelope_size = body.size;
    put_body(&body, &head, call->argc, call->argv, pins);
    const struct deferred *earlier = awaited_layout(call->client);
    block->began_ns = earlier != NULL ? earlier->began_ns : call->host->turn_ns(call->host->ctx);
    block->command = call->command;
    block->argc = call->argc;
    return send_body(block, range, command_has(call_fenced(call), COMMAND_WRITE), &body);
}

void block_start(struct call *call)
{
    struct op_client *client = call->client;
    ASSERT(!client->in_flight && !client->multi.is_open);
    ASSERT(call->wait != NULL ? call_waits(call) : call->range != 0);
    enum answer_error error = ANSWER_NO_ROOM;
    const char *text;
    if (client_is_greedy(client, 4 * call->size + (size_t)call->argc * KEY_BYTES)) {
        text = client_over_budget_text(client);
    } else {
        struct block *block = waiter_new(&waits, sizeof *block, call->host, client);
        call->host->blocks.used = true;
        enum err err = block == NULL ? ERR_NOMEM : send(call, block);
        if (err == OK) {
            const struct deferred *deferred = waiter_find(client, &defers);
            client_block(client);
            if (deferred != NULL && deferred->is_unblocked)
                on_unblock(&block->waiter, deferred->fails);
            return;
        }
        if (block != NULL) waiter_end(&block->waiter);
        text = "too many clients of this node wait for the keys of this range";
        if (err != ERR_FULL) error = rpc_start_error(err, &text);
    }
    size_t before = answer_size(&call->answer);
    answer_error(&call->answer, error, "%s", text);
    client_relay(client, before);
}

bool block_waits(const struct op_client *client)
{
    const struct block *block = waiter_find(client, &waits);
    return block != NULL && block->waits;
}

bool block_is_delayed(const struct op_client *client)
{
    const struct block *block = waiter_find(client, &waits);
    return block != NULL && !block->ended && node_is_delayed(client->host->node);
}

bool block_end(struct op_client *client, enum block_end how)
{
    if (!block_waits(client) && !block_is_delayed(client))
        return how == BLOCK_ABANDONED && awaited_layout(client) != NULL;
    end_block(waiter_find(client, &waits), how);
    return true;
}

/* Returns the waiter that CLIENT UNBLOCK would end, or NULL. */
static struct waiter *find_unblockable(const struct op_client *client)
{
    LIST_EACH (&client->waiters, struct waiter, of_client, waiter) {
        bool has_ended = (waiter->kind == &waits && ((struct block *)waiter)->ended) ||
            (waiter->kind == &defers && ((struct deferred *)waiter)->is_unblocked);
        if (waiter->kind->unblock != NULL && !has_ended) return waiter;
    }
    return NULL;
}

bool block_unblock(struct op_client *client, bool fails)
{
    struct waiter *waiter = find_unblockable(client);
    if (waiter != NULL) waiter->kind->unblock(waiter, fails);
    return waiter != NULL;
}

bool block_is_shown(const struct op_client *client)
{
    return find_unblockable(client) != NULL || client_waits_long(client);
}

uint64_t block_count(const struct op_host *host)
{
    return host->blocks.count;
}

/* Appends a hash of each key that the block waits for. Its lowest bit is set for an XREADGROUP. */
static void put_key_hashes(const struct block *block, uint64_t seed, struct buffer *hashes)
{
    struct forward_arguments arguments = {0};
    struct codec_reader reader;
    struct key_list keys;
    uint32_t skipped;
    seed += head_of(block, &reader).bucket;
    if (forward_get_arguments(&reader, &arguments) &&
        command_keys(block->command, arguments.argc, arguments.argv, &keys)) {
        const struct command *inner =
            command_inner(block->command, arguments.argc, arguments.argv, &skipped);
        bool of_group = inner->kind == KIND_STREAM_READ && command_has(inner, COMMAND_WRITE);
        /* a second run has the destination of a BLMOVE */
        for (uint32_t i = 0; i < keys.runs[0].count; i++)
            codec_put_u64(hashes, hash64(seed, key_list_at(&keys, i)) << 1 | of_group);
    }
    forward_arguments_deinit(&arguments);
}

static int compare_hashes(const void *a, const void *b)
{
    return (load_u64(a) > load_u64(b)) - (load_u64(a) < load_u64(b));
}

struct blocking_keys block_count_keys(struct op_host *host)
{
    struct blocking_keys count = {0};
    struct buffer hashes = {0};
    LIST_EACH (&host->waiters, struct waiter, of_host, waiter) {
        const struct block *block = (const struct block *)waiter;
        if (waiter->kind == &waits && block->waits)
            put_key_hashes(block, op_hash_seed(host), &hashes);
    }
    uint64_t hash, last = 0;
    if (hashes.size > 0) qsort(hashes.at, hashes.size / sizeof hash, sizeof hash, compare_hashes);
    for (size_t at = 0; at < hashes.size; at += sizeof hash, last = hash) {
        hash = load_u64(hashes.at + at);
        count.all += hash >> 1 != last >> 1;
        count.of_groups += hash != last && (hash & 1) != 0;
    }
    buffer_deinit(&hashes);
    return count;
}
