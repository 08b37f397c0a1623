#include "exec/dispatch/bucket_request.h"

#include "base/check.h"

/* Within a generation each new bucket takes a number of which nothing was heard in it, and that stays heard of. */
uint64_t buckets_made(const struct node *node)
{
    uint32_t generation = node_bucket_generation(node), heard = 0;
    for (uint32_t id = NODE_BUCKETS_NUMBERED; id < node_bucket_count(node); id++)
        heard += node_bucket_state(node, (uint16_t)id, generation) != NODE_BUCKET_UNHEARD;
    return (uint64_t)generation << 32 | heard;
}

/* As this node knows it. */
static uint16_t id_of(const struct bucket_request *bucket)
{
    uint16_t id;
    enum err err = node_bucket_find(bucket->host->node, bytes_of_text(bucket->name), &id);
    return err == OK ? id : BUCKET_ABSENT;
}

/* This node knows what range 0 has said. */
static bool is_known(const struct bucket_request *bucket, uint16_t id, bool late)
{
    const struct node *node = bucket->host->node;
    if (bucket->all_made) return buckets_made(node) >= bucket->made;
    if (bucket->version == 0) return (id != BUCKET_ABSENT) == (bucket->what != BUCKET_DROP);
    bool found = id != BUCKET_ABSENT && !bucket->all &&
        (!bucket->together || node_bucket_range(node, id) != 0);
    return id == bucket->told && (found || late || node_has_table(node, bucket->version));
}

static void on_news(struct waiter *waiter)
{
    struct bucket_request *bucket = (struct bucket_request *)waiter;
    struct op_host *host = waiter->host;
    uint16_t id = id_of(bucket);
    bool late = host->turn_ns(host->ctx) >= bucket->until_ns;
    ASSERT(!bucket->rpc.active);
    bool known = is_known(bucket, id, late);
    if (!known && !late) {
        waiter_sleep(waiter, bucket->until_ns, AWAITS_TABLE);
        return;
    }
    waiter_end(waiter);
    if (known) {
        bucket->done(bucket, NULL, id);
    } else {
        struct answer_failure failure = answer_failure_of(ANSWER_UNAVAILABLE,
            bucket->all_made ? "this node does not know all buckets yet; nothing was changed"
                             : "this node does not know the bucket yet; select it again");
        bucket->done(bucket, &failure, 0);
    }
}

/* Waits until this node has applied what range 0 has said, which it may have already. */
static void await_news(struct bucket_request *bucket)
{
    static const struct waiter_kind waits = {.wake = on_news};
    struct op_host *host = bucket->host;
    bucket->until_ns = host->turn_ns(host->ctx) + host->deadline_ns;
    waiter_add(&bucket->waiter, &waits, host, NULL);
    waiter_sleep(&bucket->waiter, 0, AWAITS_TABLE);
}

/* Notes what range 0 says of the bucket. */
static void take_told(struct bucket_request *bucket, struct codec_reader *reader)
{
    bucket->told = codec_get_u16(reader);
    bucket->version = codec_at_end(reader) ? 0 : codec_get_u64(reader);
    bucket->made = codec_at_end(reader) ? 0 : codec_get_u64(reader);
    bucket->together = !codec_at_end(reader) && codec_get_u8(reader) != 0;
}

static void on_told(void *ctx, struct rpc_reply *reply)
{
    struct bucket_request *bucket = ctx;
    ASSERT(bucket->what != BUCKET_FIND);
    bucket->version = 0;
    if (rpc_failure(reply) == NULL) take_told(bucket, &reply->reader);
    await_news(bucket);
}

static void put_stored_name(struct buffer *body, struct bytes name)
{
    struct buffer stored = BUFFER_ON_STACK(NODE_BUCKET_NAME_MAX);
    buffer_puts(&stored, bucket_name_prefix(name));
    codec_put_bytes(&stored, name);
    codec_put_text(body, buffer_view(&stored));
}

static enum err send(struct bucket_request *bucket, enum bucket_ask what, rpc_done *done)
{
    struct buffer body = {0};
    ASSERT(bucket->waiter.kind == NULL);
    forward_put_head(&body, FORWARD_BUCKET);
    codec_put_u8(&body, (uint8_t)what);
    put_stored_name(&body, bytes_of_text(bucket->name));
    if (what == BUCKET_CREATE || what == BUCKET_MAKE) {
        codec_put_u8(&body, bucket->settings.mode);
        codec_put_u8(&body, bucket->settings.policy);
        codec_put_u8(&body, bucket->settings.tree);
        bool limited = quota_is_set(&bucket->settings.quota);
        uint8_t quota[QUOTA_RECORD_SIZE];
        quota_encode(&bucket->settings.quota, quota);
        if (bucket->settings.together || limited) codec_put_u8(&body, bucket->settings.together);
        if (limited) codec_put_text(&body, bytes_of(quota, sizeof quota));
    }
    /* the FIND behind a change is not retried */
    enum rpc_retry retry = what != BUCKET_FIND ? RPC_DEDUPLICATED
        : bucket->what == BUCKET_FIND          ? RPC_IDEMPOTENT
                                               : RPC_NO_RETRY;
    return rpc_start(&bucket->rpc, bucket->host,
        (struct rpc_options){.range = META_RANGE, .retry = retry, .done = done, .ctx = bucket},
        &body);
}

static void on_bucket(void *ctx, struct rpc_reply *reply)
{
    struct bucket_request *bucket = ctx;
    const struct answer_failure *failure = rpc_failure_saying(reply,
        bucket->what == BUCKET_DROP ? "the bucket may or may not have been dropped"
                                    : "the bucket may or may not have been made; select it again",
        BUCKETS_UNAVAILABLE);
    if (failure != NULL) {
        bucket->done(bucket, failure, 0);
        return;
    }
    take_told(bucket, &reply->reader);
    if (bucket->what == BUCKET_FIND && is_known(bucket, id_of(bucket), false)) {
        bucket->done(bucket, NULL, bucket->told);
    } else if (bucket->told == BUCKET_ABSENT && bucket->version == 0) {
        bucket->done(bucket, NULL, BUCKET_ABSENT);
    } else if (bucket->what == BUCKET_FIND || send(bucket, BUCKET_FIND, on_told) != OK) {
        await_news(bucket);
    } /* else: before it answers, the leader confirms that it leads, which tells everybody what is committed */
}

enum err bucket_request_start(struct bucket_request *bucket)
{
    ASSERT_IF(bucket->all || bucket->all_made, bucket->what == BUCKET_FIND);
    return send(bucket, bucket->what, on_bucket);
}

void bucket_request_cancel(struct bucket_request *bucket)
{
    rpc_cancel(&bucket->rpc);
    waiter_end(&bucket->waiter);
}
