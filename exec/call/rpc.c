#include "exec/call/rpc.h"

#include "base/check.h"
#include "exec/call/hooks.h"
#include "exec/call/stats.h"

static void on_done(struct node_request *request, enum node_outcome outcome, struct bytes bytes)
{
    struct rpc *rpc = CONTAINER_OF(request, struct rpc, request);
    struct rpc_reply reply; /* `failure` is large, and most replies do not need it */
    ASSERT(rpc->active);
    rpc->active = false;
    reply.rpc = rpc;
    reply.outcome = outcome;
    reply.reader = (struct codec_reader){.rest = bytes};
    struct op_client *client = rpc->client;
    if (client != NULL && rpc->may_publish && outcome == NODE_UNKNOWN)
        exec_hooks.abandon(client->host, request->id);
    if (client != NULL && request->limit != LIMIT_NONE) client->limit = request->limit;
    if (client != NULL && request->stats.size > 0 && !rpc->is_counted)
        stats_take(client, request->stats);
    /* its reservation in the pool has ended, and the door counts the client's buffers only later */
    if (client != NULL && bytes.size > CLIENT_LITTLE && client->door != NULL &&
        client->door->keeps != NULL)
        client->door->keeps(client, bytes.size);
    rpc->done(request->ctx, &reply);
}

enum err rpc_start(
    struct rpc *rpc, struct op_host *host, struct rpc_options options, struct buffer *body)
{
    ASSERT(!rpc->active && options.range <= node_ranges(host->node));
    rpc->request = (struct node_request){.done = on_done,
        .ctx = options.ctx,
        .read_only = options.retry == RPC_IDEMPOTENT,
        .once = options.retry == RPC_DEDUPLICATED,
        .stays = options.stays,
        .generations_old = options.generations_old,
        .layouts_old = options.layouts_old,
        .copy = options.copy,
        .is_for_client = options.client != NULL};
    rpc->client = options.client;
    if (options.client != NULL && options.retry != RPC_IDEMPOTENT)
        options.client->written_ranges |= range_bit(options.range);
    rpc->node = host->node;
    rpc->done = options.done;
    enum err err = body->failed
        ? ERR_NOMEM
        : node_request_adopt(host->node, &rpc->request, options.range, body);
    buffer_deinit(body);
    rpc->active = err == OK;
    return err;
}

void rpc_cancel(struct rpc *rpc)
{
    if (rpc->active) node_request_cancel(rpc->node, &rpc->request);
    rpc->active = false;
}

bool rpc_reply_is_too_long(const struct rpc_reply *reply)
{
    const struct rpc *rpc = reply->rpc;
    size_t size = reply->reader.rest.size;
    uint64_t limit = rpc->client->host->reply_limit;
    bool fits = rpc->request.has_reply_memory && size <= limit;
    return rpc->request.read_only && !fits && client_reply_is_too_long(rpc->client, size);
}

/* ---- errors ---- */

enum answer_error rpc_outcome_error(enum node_outcome outcome, bool writes, const char **text_out)
{
    ASSERT(outcome != NODE_REPLIED);
    if (outcome == NODE_MOVED) {
        *text_out = BUCKET_CLOSED_TEXT;
        return ANSWER_AGAIN;
    }
    if (outcome == NODE_UNKNOWN && writes) {
        *text_out = "the outcome is not known: the write may or may not have been applied";
        return ANSWER_UNKNOWN;
    }
    *text_out = "no majority of this range's replicas can be reached; nothing was changed";
    return ANSWER_UNAVAILABLE;
}

enum answer_error rpc_start_error(enum err err, const char **text_out)
{
    if (err == ERR_TOO_LARGE) {
        *text_out = "the command is too large to be forwarded to another node; nothing was changed";
        return ANSWER_TOO_LARGE;
    }
    *text_out = "out of memory";
    return ANSWER_FAILED;
}

const struct answer_failure *rpc_failure(struct rpc_reply *reply)
{
    if (reply->outcome != NODE_REPLIED) {
        const char *text;
        bool writes = !reply->rpc->request.read_only;
        enum answer_error error = rpc_outcome_error(reply->outcome, writes, &text);
        reply->failure = answer_failure_of(error, text);
        return &reply->failure;
    }
    if (codec_get_u8(&reply->reader) == FORWARD_DONE) return NULL;
    (void)forward_get_failure(&reply->reader, &reply->failure);
    return &reply->failure;
}

const struct answer_failure *rpc_failure_saying(
    struct rpc_reply *reply, const char *unknown, const char *unavailable)
{
    if (reply->outcome == NODE_REPLIED) return rpc_failure(reply);
    reply->failure = reply->outcome == NODE_UNKNOWN && unknown != NULL
        ? answer_failure_of(ANSWER_UNKNOWN, unknown)
        : answer_failure_of(ANSWER_UNAVAILABLE, unavailable);
    return &reply->failure;
}
