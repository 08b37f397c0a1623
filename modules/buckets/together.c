#include "modules/buckets/together.h"

#include <stdio.h>

#include "base/check.h"
#include "exec/call/module.h"
#include "exec/dispatch/bucket_request.h"
#include "exec/dispatch/execute.h"

static bool asks_all(enum together_step step)
{
    return step == TOGETHER_LOOK || step == TOGETHER_VOUCH;
}

/* ---- who asks ---- */

static struct together *together_of(struct scatter *scatter)
{
    return CONTAINER_OF(scatter, struct together, scatter);
}

static void ask(struct scatter *scatter, struct scatter_slot *slot, struct buffer *body)
{
    const struct together *together = together_of(scatter);
    (void)slot;
    forward_put_head(body, FORWARD_TOGETHER);
    codec_put_u8(body, (uint8_t)together->step);
    codec_put_u16(body, together->bucket);
    codec_put_u32(body, together->generation);
    codec_put_u32(body, together->closing);
}

static bool take(struct scatter *scatter, struct scatter_slot *slot, struct codec_reader *reader)
{
    (void)slot;
    together_of(scatter)->closing = codec_get_u32(reader);
    return true;
}

static void on_step(struct scatter *scatter, const struct answer_failure *failure);

/* Not as what writes: each step may be done twice. */
static enum err run(struct together *together, enum together_step step)
{
    together->step = step;
    together->scatter = (struct scatter){.host = together->host,
        .first = asks_all(step) ? 1 : META_RANGE,
        .last = asks_all(step) ? (uint16_t)node_ranges(together->host->node) : META_RANGE,
        .ask = ask,
        .take = take,
        .done = on_step};
    return scatter_start(&together->scatter);
}

static void on_failure(struct together *together, const struct answer_failure *failure)
{
    together->failure = *failure;
    if (together->step == TOGETHER_END && failure->error == ANSWER_UNAVAILABLE) {
        together->failure = answer_failure_of(
            ANSWER_UNKNOWN, "the bucket may or may not be together now; repeat the command");
    }
    /* else range 0 opens it a little later */
    if (together->step == TOGETHER_VOUCH && run(together, TOGETHER_GIVE_UP) == OK) return;
    together->done(together, &together->failure);
}

static void on_step(struct scatter *scatter, const struct answer_failure *failure)
{
    struct together *together = together_of(scatter);
    bool was_together = together->step == TOGETHER_CLOSE && together->closing == 0;
    if (together->step == TOGETHER_GIVE_UP) {
        together->done(together, &together->failure);
    } else if (failure != NULL) {
        on_failure(together, failure);
    } else if (together->step == TOGETHER_END || was_together) {
        together->done(together, NULL);
    } else if (run(together, together->step + 1) != OK) {
        together->failure = answer_failure_of(ANSWER_FAILED, "out of memory");
        together->done(together, &together->failure);
    }
}

enum err together_start(struct together *together)
{
    ASSERT(together->step == 0 && together->bucket < NODE_BUCKETS_MAX);
    together->generation = node_bucket_generation(together->host->node);
    return run(together, TOGETHER_LOOK);
}

/* ---- who may not have heard ---- */

struct check {
    struct waiter waiter;
    struct bucket_request request;
};

static void check_end(struct waiter *waiter)
{
    bucket_request_cancel(&((struct check *)waiter)->request);
}

/* After a failure the command goes by what is known here. */
static void on_checked(
    struct bucket_request *request, const struct answer_failure *failure, uint16_t id)
{
    struct check *check = CONTAINER_OF(request, struct check, request);
    struct op_client *client = check->waiter.client;
    (void)failure;
    (void)id;
    waiter_end(&check->waiter);
    client->bucket_checked = true;
    client_unblock(client);
}

bool together_check(struct call *call)
{
    static const struct waiter_kind waits = {.end = check_end};
    const char *name = node_bucket_name(call->node, call->bucket);
    if (call->client->bucket_checked || name == NULL ||
        node_bucket_range(call->node, call->bucket) != 0)
        return true;
    struct check *check = waiter_new(&waits, sizeof *check, call->host, call->client);
    if (check == NULL) return true;
    check->request =
        (struct bucket_request){.host = call->host, .what = BUCKET_FIND, .done = on_checked};
    snprintf(check->request.name, sizeof check->request.name, "%s", name);
    call->client->blocked = bucket_request_start(&check->request) == OK;
    if (!call->client->blocked) waiter_end(&check->waiter);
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
    if (err == ERR_CORRUPT)
        return execution_fail(execution, ANSWER_DAMAGED, "what is known of the bucket is damaged");
    return execution_refuse(execution, err);
}

static bool together_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    enum { RECORD_SIZE = 512 };
    struct node *node = host->node;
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
        if (err == OK) execution->ticket = node_txn_commit(node);
        if (err != OK) node_txn_abort(node);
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
