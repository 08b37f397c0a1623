#include "modules/buckets/together.h"

#include "base/check.h"
#include "cluster/node/level.h"
#include "exec/call/module.h"
#include "exec/dispatch/execute.h"

static bool asks_all(enum together_step step)
{
    return step == TOGETHER_LOOK || step == TOGETHER_VOUCH;
}

/* ---- who asks ---- */

struct together {
    struct bucket_op op;
    enum together_step step;
    uint32_t generation, closing;
};

static void ask(struct scatter_slot *slot, struct buffer *body)
{
    const struct together *together = bucket_op_of(slot->scatter);
    forward_put_head(body, FORWARD_TOGETHER);
    codec_put_u8(body, (uint8_t)together->step);
    codec_put_u16(body, together->op.bucket);
    codec_put_u32(body, together->generation);
    codec_put_u32(body, together->closing);
}

static bool take(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct together *together = bucket_op_of(slot->scatter);
    together->closing = codec_get_u32(reader);
    return true;
}

static void on_step(struct bucket_op *op, const struct answer_failure *failure);

/* Each step is idempotent, so the scatter is not one that `writes`. False: no memory. */
static bool run(struct together *together, enum together_step step)
{
    struct range_run ranges = {META_RANGE, META_RANGE};
    if (asks_all(step))
        ranges = (struct range_run){1, (uint16_t)node_ranges(together->op.waiter.host->node)};
    together->step = step;
    return bucket_op_scatter(&together->op, ranges, ask, take, on_step);
}

static void on_step(struct bucket_op *op, const struct answer_failure *failure)
{
    struct together *together = (struct together *)op;
    enum together_step step = together->step;
    if (step == TOGETHER_GIVE_UP) {
        op->done(op, &op->failure);
    } else if (failure != NULL && step == TOGETHER_END && failure->error == ANSWER_UNAVAILABLE) {
        bucket_op_fail(
            op, ANSWER_UNKNOWN, "the bucket may or may not be gathered now; repeat the command");
    } else if (failure != NULL) {
        op->failure = *failure;
        /* without TOGETHER_GIVE_UP range 0 opens the bucket a little later */
        if (step != TOGETHER_VOUCH || !run(together, TOGETHER_GIVE_UP)) op->done(op, &op->failure);
    } else if (step == TOGETHER_END || (step == TOGETHER_CLOSE && together->closing == 0)) {
        /* one more request makes range 0 tell all nodes what it has committed, and this node waits for that */
        op->request.all = true;
        if (!bucket_op_ask(op, BUCKET_FIND, op->done)) op->done(op, NULL);
    } else if (!run(together, step + 1)) {
        bucket_op_fail(op, ANSWER_FAILED, "out of memory");
    }
}

static void on_found(struct bucket_op *op, const struct answer_failure *failure)
{
    struct together *together = (struct together *)op;
    const struct node *node = op->waiter.host->node;
    if (!bucket_op_found(op, failure)) return;
    ASSERT(op->bucket < NODE_BUCKETS_MAX);
    together->generation = node_bucket_generation(node);
    if (!bucket_has(node, op->bucket, MODE_TOGETHER)) {
        bucket_op_fail(op, ANSWER_WRONG, TOGETHER_NEEDS_LEADER);
    } else if (node_level(node) < LEVEL_COLLECTIONS) {
        bucket_op_fail(op, ANSWER_WRONG, TOGETHER_NEEDS_LEVEL);
    } else if (!run(together, TOGETHER_LOOK)) {
        bucket_op_fail(op, ANSWER_FAILED, "out of memory");
    }
}

struct bucket_op *bucket_put_together(
    struct op_client *client, struct bytes name, bucket_callback *done)
{
    struct bucket_op *op = bucket_op_new(client, sizeof(struct together), name, done);
    return bucket_op_begin(op, BUCKET_FIND, on_found);
}

/* ---- who may not have heard ---- */

/* After a failure the command goes by what is known here. */
static void on_checked(struct bucket_op *op, const struct answer_failure *failure)
{
    struct op_client *client = op->waiter.client;
    (void)failure;
    waiter_end(&op->waiter);
    client->bucket_checked = true;
    client_unblock(client);
}

bool together_check(struct call *call)
{
    if (call->client->bucket_checked) return true;
    if (bucket_find_all(call->client, on_checked) != NULL) client_block(call->client);
    return !call->client->blocked;
}

/* ---- the leaders ---- */

struct asked {
    enum together_step step;
    uint16_t bucket;
    uint32_t generation, closing;
};

/* In the open transaction. */
static enum err do_step(struct node *node, uint16_t range, struct asked *asked)
{
    /* somebody else was first: range 0 says so */
    if (asks_all(asked->step) && node_bucket_range(node, asked->bucket) != 0) return OK;
    if (asks_all(asked->step)) return node_bucket_vouch(node, range, asked->bucket, asked->closing);
    if (asked->step == TOGETHER_CLOSE)
        return node_bucket_close(node, asked->bucket, &asked->closing);
    return node_bucket_open(node, asked->bucket, asked->closing, asked->step == TOGETHER_END);
}

static bool refuse(struct node_execution *execution, enum together_step step, enum err err)
{
    if (err == ERR_EXISTS) return execution_fail(execution, ANSWER_WRONG, TOGETHER_NOT_EMPTY);
    if (err == ERR_NOT_FOUND)
        return execution_fail(execution, ANSWER_WRONG, "the bucket was dropped just now");
    if (err == ERR_MISMATCH && step == TOGETHER_CLOSE)
        return execution_fail(execution, ANSWER_WRONG, TOGETHER_NEEDS_LEADER);
    if (err == ERR_MISMATCH) {
        return execution_fail(
            execution, ANSWER_AGAIN, "it took too long to ask all ranges; nothing was changed");
    }
    if (err == ERR_CORRUPT) {
        return execution_fail(
            execution, ANSWER_DAMAGED, "the stored state of the bucket is damaged");
    }
    return execution_refuse(execution, err);
}

static bool together_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    enum { RECORD_SIZE = 512 };
    struct node *node = host->node;
    /* NOLINTNEXTLINE(clang-analyzer-optin.core.EnumCastOutOfRange): the range is checked below */
    struct asked asked = {.step = (enum together_step)codec_get_u8(reader)};
    asked.bucket = codec_get_u16(reader);
    asked.generation = codec_get_u32(reader);
    asked.closing = codec_get_u32(reader);
    if (reader->failed || asked.step < TOGETHER_LOOK || asked.step > TOGETHER_GIVE_UP ||
        asked.bucket >= NODE_BUCKETS_MAX ||
        asks_all(asked.step) == (execution->range == META_RANGE))
        return execution_malformed(execution);
    enum node_bucket_state state = node_bucket_state(node, asked.bucket, asked.generation);
    if (state == NODE_BUCKET_UNHEARD) return false;
    enum err err =
        state == NODE_BUCKET_GONE ? ERR_NOT_FOUND : node_admit_removal(node, RECORD_SIZE);
    if (err == OK) {
        node_txn_begin(node);
        err = do_step(node, execution->range, &asked);
        execution->ticket = node_txn_end(node, err == OK);
    }
    if (err == ERR_AGAIN) return false;
    if (execution->ticket == 0)
        execution->ticket = node_read_ticket(node, execution->range, NODE_PENDING);
    if (err != OK) return refuse(execution, asked.step, err);
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u32(execution->reply, asked.closing);
    return true;
}

struct module together_module = {.requests = {[FORWARD_TOGETHER] = together_execute}};
