#include "exec/dispatch/execute.h"
#include "modules/jobs/job.h"

/* FORWARD_JOB: the RPC about the jobs of a range, and what the range's leader answers. */

void job_put_ask(struct buffer *body, enum job_ask what, struct bytes name)
{
    forward_put_head(body, FORWARD_JOB);
    codec_put_u8(body, (uint8_t)what);
    codec_put_text(body, name);
}

bool job_start_ask(
    struct waiter *waiter, struct rpc *rpc, enum job_ask what, struct bytes name, rpc_done *done)
{
    struct buffer body = {0};
    job_put_ask(&body, what, name);
    struct rpc_options options = {
        .range = node_range_of(waiter->host->node, JOB_TEXT_BUCKET, name), .done = done};
    return waiter_rpc(waiter, rpc, options, &body) == OK;
}

struct listing {
    struct buffer *reply;
    uint16_t bucket;
};

enum { LISTED_MAX = 1000 }; /* of each kind, in a range */

static bool list_one(void *ctx, struct bytes key, const struct value *value)
{
    struct listing *listing = ctx;
    struct job_record job = {.name = key};
    if (listing->bucket != JOB_TEXT_BUCKET) (void)job_read(listing->bucket, value->bytes, &job);
    codec_put_text(listing->reply, key);
    codec_put_u8(listing->reply, (uint8_t)job.state);
    codec_put_text(listing->reply, job.name);
    return true;
}

static bool answer_list(struct op_host *host, uint16_t bucket, struct node_execution *execution)
{
    struct listing listing = {.reply = execution->reply, .bucket = bucket};
    struct node_position position = {.only_range = execution->range};
    bool done;
    uint32_t limit = LISTED_MAX * job_limit_factor(host->node, execution->range);
    enum err err =
        node_walk(host->node, NODE_COMMITTED, bucket, &position, limit, &done, list_one, &listing);
    return err == OK || execution_fail(execution, ANSWER_DAMAGED, err_text(err));
}

static bool answer_end(
    struct op_host *host, struct bytes id, bool awaits, struct node_execution *execution)
{
    struct bytes record;
    enum err err = job_look(host->node, NODE_PENDING, id, &record);
    bool waits = err == OK && record.size == 0;
    /* its leader may be new, and not know of it yet */
    if (waits && !execution->again) job_ready(host, execution->range);
    if (waits && awaits && !execution->late) {
        execution->awaits = job_awaits(id);
        return false;
    }
    execution->ticket = node_read_ticket(host->node, execution->range, NODE_PENDING);
    if (err == ERR_NOT_FOUND) return execution_fail(execution, ANSWER_WRONG, JOB_UNKNOWN);
    if (err != OK) return execution_fail(execution, ANSWER_DAMAGED, err_text(err));
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_text(execution->reply, record);
    return true;
}

bool job_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    enum job_ask what = (enum job_ask)codec_get_u8(reader);
    struct bytes name = codec_get_text(reader);
    bool lists = what == JOB_ASK_LIST || what == JOB_ASK_NAMES;
    if (reader->failed || name.size > KEY_SIZE_MAX ||
        (!lists && node_range_of(host->node, JOB_TEXT_BUCKET, name) != execution->range))
        return execution_malformed(execution);
    switch (what) {
    case JOB_ASK_TEXT:
        return job_answer_text(host, name, execution);
    case JOB_ASK_STATE:
    case JOB_ASK_END:
        return answer_end(host, name, what == JOB_ASK_END, execution);
    case JOB_ASK_LIST:
    case JOB_ASK_NAMES:
        execution->ticket = node_read_ticket(host->node, execution->range, NODE_COMMITTED);
        codec_put_u8(execution->reply, FORWARD_DONE);
        if (what == JOB_ASK_NAMES) return answer_list(host, JOB_TEXT_BUCKET, execution);
        return answer_list(host, JOB_WAITING_BUCKET, execution) &&
            answer_list(host, JOB_ENDED_BUCKET, execution);
    }
    return execution_malformed(execution);
}
