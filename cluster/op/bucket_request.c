#include "cluster/op/bucket_request.h"

#include "base/check.h"

/* Within a generation each new bucket takes a number of which nothing was heard in it, and that stays heard of. */
uint64_t buckets_made(const struct node *node)
{
    uint32_t generation = node_bucket_generation(node), heard = 0;
    for (uint32_t id = NODE_BUCKETS_NUMBERED; id < node_bucket_count(node); id++)
        heard += node_bucket_state(node, (uint16_t)id, generation) != NODE_BUCKET_UNHEARD;
    return (uint64_t)generation << 32 | heard;
}

static void fail_bucket(struct bucket_request *bucket, enum answer_error error, const char *text)
{
    struct answer_failure failure = answer_failure_of(error, text);
    bucket->done(bucket, &failure, 0);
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
    return id == bucket->told && (found || late || node_table_version(node) >= bucket->version);
}

static void on_news(struct waiter *waiter)
{
    struct bucket_request *bucket = (struct bucket_request *)waiter;
    struct op_host *host = waiter->host;
    uint16_t id = id_of(bucket);
    bool late = host->turn_ns(host->ctx) >= bucket->until_ns;
    ASSERT(!bucket->asking);
    bool known = is_known(bucket, id, late);
    if (!known && !late) {
        waiter_sleep(waiter, bucket->until_ns, AWAITS_TABLE);
        return;
    }
    waiter_end(waiter);
    if (known) {
        bucket->done(bucket, NULL, id);
    } else {
        fail_bucket(bucket, ANSWER_UNAVAILABLE,
            bucket->all_made ? "this node has not heard of all buckets yet; nothing was changed"
                             : "this node has not heard of the bucket yet; select it again");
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

/* Notes what range 0 says of the bucket; false: it was refused. */
static bool take_told(struct bucket_request *bucket, struct codec_reader *reader)
{
    if (codec_get_u8(reader) != FORWARD_DONE) return false;
    bucket->told = codec_get_u16(reader);
    bucket->version = codec_at_end(reader) ? 0 : codec_get_u64(reader);
    bucket->made = codec_at_end(reader) ? 0 : codec_get_u64(reader);
    bucket->together = !codec_at_end(reader) && codec_get_u8(reader) != 0;
    return true;
}

static void on_told(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct bucket_request *bucket = request->ctx;
    struct codec_reader reader = {.rest = reply};
    ASSERT(bucket->asking && bucket->what != BUCKET_FIND);
    bucket->asking = false;
    if (outcome != NODE_REPLIED || !take_told(bucket, &reader)) bucket->version = 0;
    await_news(bucket);
}

static enum err send(struct bucket_request *bucket, enum bucket_ask what,
    void (*done)(struct node_request *request, enum node_outcome outcome, struct bytes reply))
{
    struct buffer body = {0};
    ASSERT(!bucket->asking && bucket->waiter.kind == NULL);
    forward_put_head(&body, FORWARD_BUCKET);
    codec_put_u8(&body, (uint8_t)what);
    codec_put_text(&body, bytes_of_text(bucket->name));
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
    bucket->request = (struct node_request){.done = done,
        .ctx = bucket,
        .read_only = bucket->what == BUCKET_FIND,
        .once = what != BUCKET_FIND};
    enum err err = op_request(bucket->host, &bucket->request, META_RANGE, &body);
    bucket->asking = err == OK;
    return err;
}

static void on_bucket(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct bucket_request *bucket = request->ctx;
    struct codec_reader reader = {.rest = reply};
    struct answer_failure failure;
    ASSERT(bucket->asking);
    bucket->asking = false;
    if (outcome == NODE_UNKNOWN) {
        fail_bucket(bucket, ANSWER_UNKNOWN,
            bucket->what == BUCKET_DROP
                ? "the bucket may or may not have been dropped"
                : "the bucket may or may not have been made; select it again");
    } else if (outcome == NODE_UNAVAILABLE) {
        fail_bucket(bucket, ANSWER_UNAVAILABLE,
            "buckets cannot be changed: no majority can be reached; nothing was changed");
    } else if (!take_told(bucket, &reader)) {
        (void)forward_get_failure(&reader, &failure);
        bucket->done(bucket, &failure, 0);
    } else if (bucket->what == BUCKET_FIND && is_known(bucket, id_of(bucket), false)) {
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
    if (bucket->asking) node_request_cancel(bucket->host->node, &bucket->request);
    bucket->asking = false;
    waiter_end(&bucket->waiter);
}
