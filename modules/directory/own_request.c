#include "base/check.h"
#include "exec/call/waiter.h"
#include "modules/directory/own.h"

/* Who waits for a right asks its vertex, which answers when there is news or, a while later, that there is none; then
 * it asks again. So a vertex knows that the client still waits, and a new leader of the range hears of it, too. */

struct own_request {
    struct waiter waiter; /* the node's: it may outlive its client */
    own_done *done;
    void *ctx;
    struct rpc rpc;
    bool queued; /* the vertex may have heard that it waits, and not that it does no longer */
    bool orphan; /* nobody waits for it: it ends by itself */
    struct own_operation operation;
    enum own_ask what; /* of the last RPC */
    uint16_t range;
    uint64_t id; /* of who waits; or the epoch */
    uint64_t until_ns;
    uint32_t generation; /* of the number of its bucket */
    struct own_object object;
    uint8_t tag[KEY_SIZE_SHORT];
};

static void on_reply(void *ctx, struct rpc_reply *reply);

static bool ask(struct own_request *own, enum own_ask what)
{
    struct buffer body = {0};
    ASSERT(own->range != 0);
    own->what = what;
    own_put_ask(&body, what, &own->object);
    codec_put_u64(&body, own->id);
    if (what == OWN_ACQUIRE || what == OWN_RENEW) codec_put_u32(&body, own->operation.ttl_ms);
    /* each of them may be evaluated twice */
    struct rpc_options options = {.range = own->range,
        .done = on_reply,
        .generations_old = node_bucket_generation(own->waiter.host->node) - own->generation};
    enum err err = waiter_rpc(&own->waiter, &own->rpc, options, &body);
    if (what == OWN_ACQUIRE) waiter_sleep(&own->waiter, own->until_ns, AWAITS_NOTHING);
    return err == OK;
}

/* Joins the queue at this node's vertex. False: no memory. */
static bool acquire(struct own_request *own)
{
    enum { LEAST_MS = 100 }; /* a right that nobody uses comes within that */
    struct op_host *host = own->waiter.host;
    uint64_t wait_ms = own->operation.wait_ms < LEAST_MS ? LEAST_MS : own->operation.wait_ms;
    own->range = own_vertex_of(op_own(host), &own->object);
    /* the low 16 bits tell the vertex which member's long commands delay this waiter */
    own->id = (1 + op_random(host, UINT64_MAX >> 17)) << 16 | node_number(host->node);
    own->until_ns = op_turn_ns(host) + wait_ms * 1000000;
    own->queued = true;
    return ask(own, OWN_ACQUIRE);
}

/* To the vertex that gave the epoch; one that none can have given is refused by the key's own range. */
static bool ask_epoch(struct own_request *own, enum own_ask what)
{
    ASSERT(!own->orphan && !own->queued);
    uint16_t range = own_epoch_range(own->waiter.host->node, own->operation.epoch);
    own->range =
        range != 0 ? range : node_range_of(own->waiter.host->node, NODE_SPREAD, own->object.tag);
    own->id = own->operation.epoch;
    return ask(own, what);
}

static void fail_no_memory(struct own_request *own)
{
    ASSERT(!own->orphan);
    struct answer_failure failure = answer_failure_of(ANSWER_FAILED, "out of memory");
    own->done(own->ctx, &failure, 0, 0);
}

static bool is_late(const struct own_request *own)
{
    return op_turn_ns(own->waiter.host) >= own->until_ns;
}

static void take(struct own_request *own, enum own_result result, uint64_t epoch, uint64_t left_ms)
{
    ASSERT_IF(own->orphan, own->what == OWN_GIVE_UP || own->what == OWN_RELEASE);
    bool late = is_late(own);
    if (result != OWN_WAITS) own->queued = false;
    if (own->orphan) {
        own->id = epoch;
        if (own->what != OWN_GIVE_UP || result != OWN_GRANTED || !ask(own, OWN_RELEASE))
            waiter_end(&own->waiter);
    } else if (result != OWN_WAITS) {
        bool lost = own->what == OWN_RENEW && result != OWN_GRANTED;
        if (lost && own->operation.what == OWN_ACQUIRE && acquire(own)) return;
        own->done(own->ctx, NULL, result == OWN_GRANTED ? epoch : 0, left_ms);
    } else if (!ask(own, late ? OWN_GIVE_UP : OWN_ACQUIRE)) {
        fail_no_memory(own);
    }
}

static void on_reply(void *ctx, struct rpc_reply *reply)
{
    struct own_request *own = ctx;
    /* a vertex without a leader may have one again before the wait is over, or the right that nobody wants */
    bool goes_on = own->orphan || own->what == OWN_ACQUIRE;
    if (reply->outcome != NODE_REPLIED && goes_on && !is_late(own) && ask(own, own->what)) return;
    const struct answer_failure *failure = rpc_failure_saying(
        reply, NULL, "no majority can be reached in the range that this node uses for the key");
    if (failure == NULL) {
        enum own_result result = (enum own_result)codec_get_u8(&reply->reader);
        uint64_t epoch = codec_get_u64(&reply->reader);
        uint64_t left_ms = codec_get_u64(&reply->reader);
        take(own, reply->reader.failed ? OWN_NOT_HELD : result, epoch, left_ms);
    } else if (own->orphan) {
        waiter_end(&own->waiter); /* its lease has ended by itself */
    } else {
        own->done(own->ctx, failure, 0, 0);
    }
}

static void on_deadline(struct waiter *waiter)
{
    struct own_request *own = (struct own_request *)waiter;
    if (!own->rpc.active || own->what != OWN_ACQUIRE) return;
    rpc_cancel(&own->rpc);
    if (!ask(own, OWN_GIVE_UP)) fail_no_memory(own);
}

struct own_request *own_request_start(struct op_host *host, const struct own_object *object,
    struct own_operation operation, own_done *done, void *ctx)
{
    static const struct waiter_kind waits = {.wake = on_deadline};
    struct own_request *own =
        op_own(host) == NULL ? NULL : waiter_new(&waits, sizeof *own, host, NULL);
    if (own == NULL) return NULL;
    ASSERT(object->tag.size <= KEY_SIZE_SHORT);
    own->done = done;
    own->ctx = ctx;
    own->operation = operation;
    own->generation = node_bucket_generation(host->node);
    if (object->tag.size > 0) memcpy(own->tag, object->tag.at, object->tag.size);
    own->object = (struct own_object){object->bucket, bytes_of(own->tag, object->tag.size)};
    bool acquires = operation.what == OWN_ACQUIRE;
    bool started = acquires && operation.epoch == 0
        ? acquire(own)
        : ask_epoch(own, acquires ? OWN_RENEW : operation.what);
    if (started) return own;
    own_request_free(own);
    return NULL;
}

void own_request_free(struct own_request *own)
{
    enum { FORGOTTEN_MS = 8000 }; /* by then the vertex believes no more that it waits */
    if (own == NULL) return;
    ASSERT(!own->orphan);
    rpc_cancel(&own->rpc);
    own->orphan = true;
    uint64_t left_ms = (uint64_t)own->operation.ttl_ms + FORGOTTEN_MS;
    own->until_ns = op_turn_ns(own->waiter.host) + left_ms * 1000000;
    if (!own->queued || !ask(own, OWN_GIVE_UP)) waiter_end(&own->waiter);
}
