#include "modules/buckets/quota_requests.h"

#include "cluster/node/buckets/usage.h"
#include "cluster/node/level.h"
#include "exec/call/module.h"
#include "exec/dispatch/execute.h"
#include "modules/quota/quota.h"

/* A change has three steps. Range 0 writes it. It is asked once more, which tells all nodes that this is committed.
 * Then each range is asked, and answers when its leader has heard. */

enum step { STEP_CHANGE, STEP_LOOK };

struct quota_change {
    struct bucket_op op;
    struct rpc rpc;
    uint16_t bucket;
    uint32_t serial;
};

void quota_put_look(struct buffer *body, uint16_t bucket, uint32_t serial)
{
    forward_put_head(body, FORWARD_QUOTA);
    codec_put_u8(body, STEP_LOOK);
    codec_put_u16(body, bucket);
    codec_put_u32(body, serial);
}

struct quota_amount quota_get_use(struct codec_reader *reader)
{
    struct quota_amount use;
    for (int i = 0; i < QUOTA_MEASURES; i++)
        use.of[i] = (int64_t)(codec_get_u64(reader) % QUOTA_MAX);
    return use;
}

/* ---- who asks ---- */

static void ask_range(struct scatter_slot *slot, struct buffer *body)
{
    const struct quota_change *change = bucket_op_of(slot->scatter);
    quota_put_look(body, change->bucket, change->serial);
}

static bool take_range(struct scatter_slot *slot, struct codec_reader *reader)
{
    (void)slot;
    (void)quota_get_use(reader);
    return true;
}

/* It is committed, whoever has not heard of it yet. */
static void on_ranges(struct bucket_op *op, const struct answer_failure *failure)
{
    (void)failure;
    op->done(op, NULL);
}

static void on_news(struct bucket_op *op, const struct answer_failure *failure)
{
    const struct quota_change *change = (struct quota_change *)op;
    struct range_run ranges = scatter_ranges(op->waiter.host->node, change->bucket);
    if (failure != NULL || !bucket_op_scatter(op, ranges, ask_range, take_range, on_ranges))
        op->done(op, NULL);
}

static void on_changed(void *ctx, struct rpc_reply *reply)
{
    struct quota_change *change = ctx;
    struct bucket_op *op = &change->op;
    const struct answer_failure *failure = rpc_failure_saying(
        reply, "the quota may or may not have been changed", BUCKETS_UNAVAILABLE);
    if (failure == NULL) {
        change->bucket = codec_get_u16(&reply->reader);
        change->serial = codec_get_u32(&reply->reader);
        op->request.all = true;
    }
    if (failure != NULL || !bucket_op_ask(op, BUCKET_FIND, on_news)) op->done(op, failure);
}

struct bucket_op *bucket_set_quota(struct op_client *client, struct bytes name,
    const struct quota_wish *wish, bucket_callback *done)
{
    struct bucket_op *op =
        bucket_op_new(client, sizeof(struct quota_change), bytes_of_text(BUCKET_ANY), done);
    if (op == NULL) return NULL;
    struct rpc_options options = {
        .range = META_RANGE, .retry = RPC_DEDUPLICATED, .done = on_changed};
    struct buffer body = {0};
    uint8_t record[QUOTA_RECORD_SIZE];
    quota_encode(&wish->quota, record);
    forward_put_head(&body, FORWARD_QUOTA);
    codec_put_u8(&body, STEP_CHANGE);
    codec_put_text(&body, name);
    codec_put_u8(&body, wish->given);
    codec_put_text(&body, bytes_of(record, sizeof record));
    if (waiter_rpc(&op->waiter, &((struct quota_change *)op)->rpc, options, &body) == OK) return op;
    waiter_end(&op->waiter);
    return NULL;
}

void quota_change_for(struct call *call, struct bytes name, const struct quota_wish *wish)
{
    if (node_knows_level(call->node) && node_level(call->node) < LEVEL_USERS) {
        reply_error(call, QUOTA_NEEDS_LEVEL);
        return;
    }
    struct bucket_op *op = bucket_set_quota(call->client, name, wish, bucket_op_reply);
    waiter_block(call, op, op != NULL);
}

/* ---- who is asked ---- */

static bool refuse_change(struct node_execution *execution, enum err err)
{
    if (err == ERR_MISMATCH) return execution_fail(execution, ANSWER_WRONG, QUOTA_NEEDS_LEADER);
    if (err == ERR_NOT_FOUND || err == ERR_INVALID)
        return execution_fail(execution, ANSWER_WRONG, BUCKET_NOT_FOUND);
    return execution_fail(
        execution, err == ERR_NOMEM ? ANSWER_FAILED : ANSWER_DAMAGED, err_text(err));
}

static bool execute_change(
    struct node *node, struct codec_reader *reader, struct node_execution *execution)
{
    enum { RECORD_SIZE = 512 };
    struct bytes name = codec_get_text(reader);
    struct quota_wish wish = {.given = codec_get_u8(reader)};
    uint16_t bucket;
    uint32_t serial;
    if (!quota_decode(codec_get_text(reader), &wish.quota)) return execution_malformed(execution);
    if (node_level(node) < LEVEL_USERS)
        return execution_fail(execution, ANSWER_WRONG, QUOTA_NEEDS_LEVEL);
    /* a lower quota is a way to get room */
    enum err err = node_admit_removal(node, RECORD_SIZE);
    if (err != OK) return execution_refuse(execution, err);
    err = node_bucket_find(node, name, &bucket);
    if (err == ERR_NOT_FOUND) err = node_bucket_find_current(node, name, &bucket);
    if (err == ERR_AGAIN || err == ERR_FULL) return execution_refuse(execution, err);
    node_txn_begin(node);
    if (err == OK) err = node_quota_change(node, bucket, &wish, &serial);
    if (err != OK) {
        node_txn_abort(node);
        execution->ticket = node_read_ticket(node, META_RANGE, NODE_PENDING);
        return refuse_change(execution, err);
    }
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u16(execution->reply, bucket);
    codec_put_u32(execution->reply, serial);
    node_remember(node, execution);
    execution->ticket = node_txn_commit(node);
    return true;
}

static bool execute_look(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    struct node *node = host->node;
    uint16_t bucket = codec_get_u16(reader);
    uint32_t serial = codec_get_u32(reader);
    struct quota_amount use;
    if (reader->failed || bucket >= NODE_BUCKETS_MAX) return execution_malformed(execution);
    enum node_bucket_state state = node_bucket_state(node, bucket, execution->generation);
    if (state == NODE_BUCKET_GONE) return execution_fail(execution, ANSWER_WRONG, BUCKET_GONE_TEXT);
    if (state == NODE_BUCKET_UNHEARD || node_bucket_settings(node, bucket)->quota.serial < serial)
        return false;
    quota_turn(host);
    if (!node_use(node, execution->range, bucket, &use)) {
        if (!node_counted_keys(node, bucket)) return false;
        use.of[QUOTA_KEYS] = (int64_t)node_count(node, NODE_PENDING, execution->range, bucket);
        use.of[QUOTA_BYTES] = 0; /* a part of them would pass for the whole */
    }
    codec_put_u8(execution->reply, FORWARD_DONE);
    for (int i = 0; i < QUOTA_MEASURES; i++)
        codec_put_u64(execution->reply, (uint64_t)use.of[i]);
    execution->ticket = node_read_ticket(node, execution->range, NODE_PENDING);
    return true;
}

static bool quota_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    uint8_t step = codec_get_u8(reader);
    if (step != (execution->range == META_RANGE ? STEP_CHANGE : STEP_LOOK))
        return execution_malformed(execution);
    return step == STEP_CHANGE ? execute_change(host->node, reader, execution)
                               : execute_look(host, reader, execution);
}

struct module quota_request_module = {.requests = {[FORWARD_QUOTA] = quota_execute}};
