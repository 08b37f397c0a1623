#include "modules/changefeed/tail.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/ring.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/module.h"
#include "exec/call/rpc.h"
#include "modules/changefeed/changes.h"

/* A reply is taken only when this node knows as much of buckets as who gave it: so a reader never meets a change of a
 * bucket that it would take for an older one of that number, or for spread while it is together. */

enum { PAUSE_NS = 20000000, OWN_REPLIES_MAX = 16, FEW_READERS = 8, RENEW_NS = 1000000000 };

struct followed {
    struct rpc rpc;
    bool with_values; /* the RPC asks for values */
    bool needs_request; /* also if the range is led here: memory does not have what comes next */
    struct place kept, next; /* as tail_span has them */
    uint64_t heard_ns, paused_until_ns, renewed_ns;
};

struct tail {
    struct op_host *host;
    struct list readers;
    RING(struct batch *) batches;
    uint64_t oldest;
    size_t bytes;
    struct buffer reply; /* of a range that is led here */
    struct buffer marks; /* of the last request */
    bool keeps; /* some reader reads batches */
    bool moved, missed; /* readers are to be told */
    uint64_t stall_told_ns;
    uint16_t count; /* of the ranges */
    uint32_t unknown; /* of so many it is not known yet where they are */
    struct followed ranges[]; /* by range - 1 */
};

/* NULL: nobody reads changes. */
static struct tail *tail_of(const struct op_host *host)
{
    return MODULE_STATE(host, changefeed_module, struct tail *);
}

static uint16_t range_of(const struct tail *tail, const struct followed *followed)
{
    return (uint16_t)(followed - tail->ranges + 1);
}

/* ---- what is kept ---- */

static void drop_oldest(struct tail *tail)
{
    struct batch *batch = *RING_FIRST(&tail->batches);
    struct followed *followed = &tail->ranges[batch->range - 1];
    if (place_is_before(followed->kept, batch->to)) followed->kept = batch->to;
    RING_DROP(&tail->batches);
    tail->oldest++;
    tail->bytes -= sizeof *batch + batch->size;
    free(batch);
}

/* What is not `whole` becomes an empty batch at its end, by which readers see that they lack something. */
static void keep(
    struct tail *tail, struct followed *followed, const struct changes_reply *reply, bool whole)
{
    size_t size = whole ? reply->changes.size : 0;
    while (tail->batches.count > 0 && tail->bytes + size > TAIL_BYTES)
        drop_oldest(tail);
    struct batch *batch =
        tail->keeps && RING_ROOM(&tail->batches, 1) ? malloc(sizeof *batch + size) : NULL;
    if (batch == NULL || !whole) followed->kept = reply->to;
    if (batch == NULL) {
        while (tail->batches.count > 0)
            drop_oldest(tail);
        tail->oldest++; /* as if it had been there */
        return;
    }
    *batch = (struct batch){.range = range_of(tail, followed),
        .from = whole ? reply->from : reply->to,
        .to = reply->to,
        .size = size};
    if (size > 0) memcpy(batch->changes, reply->changes.at, size);
    *RING_ADD(&tail->batches) = batch;
    tail->bytes += sizeof *batch + size;
}

/* ---- following ---- */

/* No feed gets a position that the tail has not asked for, so these renewals cover all positions. Many feeds renew
 * only once a second. */
static struct bytes marks_for(struct tail *tail, struct followed *followed)
{
    uint64_t now_ns = op_turn_ns(tail->host);
    buffer_reset(&tail->marks, CHANGES_REPLY_BYTES);
    if (tail->readers.count > FEW_READERS && now_ns - followed->renewed_ns < RENEW_NS)
        return bytes_of("", 0);
    followed->renewed_ns = now_ns;
    LIST_EACH (&tail->readers, struct tail_reader, link, reader) {
        if (!reader->reads_batches) continue;
        uint16_t only = node_bucket_range(tail->host->node, reader->bucket);
        if (only == 0 || only == range_of(tail, followed))
            changes_put_mark(&tail->marks, reader->bucket, reader->prefix);
    }
    return buffer_view(&tail->marks);
}

static struct changes_request request_of(struct tail *tail, struct followed *followed)
{
    return (struct changes_request){.from = followed->next,
        .last = UINT64_MAX,
        .bucket = CHANGE_ALL_BUCKETS,
        .values = tail->keeps,
        .waits = true,
        .marks = marks_for(tail, followed)};
}

static void take(
    struct tail *tail, struct followed *followed, const struct changes_reply *reply, bool values)
{
    bool begins = followed->next.index == 0, advances = place_is_before(followed->next, reply->to);
    followed->needs_request = reply->found == CHANGES_SOME && !advances;
    if (reply->found == CHANGES_GONE) {
        followed->next = (struct place){0};
        tail->unknown += !begins;
        return;
    }
    if (!followed->needs_request) followed->heard_ns = op_turn_ns(tail->host);
    if (!advances) return;
    followed->next = reply->to;
    tail->unknown -= begins;
    tail->missed = tail->missed || begins;
    tail->moved = true;
    keep(tail, followed, reply, values && !begins);
    if (reply->changes.size == 0) return;
    LIST_EACH (&tail->readers, struct tail_reader, link, reader) {
        if (reader->changed != NULL) reader->changed(reader, reply->changes);
    }
}

static void tell(struct tail *tail)
{
    bool missed = tail->missed, moved = tail->moved;
    tail->missed = tail->moved = false;
    if (!missed && !moved) return;
    LIST_EACH (&tail->readers, struct tail_reader, link, reader) {
        if (missed && reader->missed != NULL) reader->missed(reader);
        if (reader->moved != NULL) reader->moved(reader);
    }
}

static void ask(struct tail *tail, struct followed *followed);

static void on_reply(void *ctx, struct rpc_reply *result)
{
    struct followed *followed = CONTAINER_OF(result->rpc, struct followed, rpc);
    struct tail *tail = ctx;
    struct op_host *host = tail->host;
    struct changes_reply reply;
    if (result->outcome != NODE_REPLIED || !changes_get_done(result->reader.rest, &reply) ||
        !node_has_table(host->node, reply.table) ||
        (followed->next.index != 0 && place_is_before(followed->next, reply.from))) {
        followed->paused_until_ns = op_turn_ns(tail->host) + PAUSE_NS;
        return;
    }
    take(tail, followed, &reply, followed->with_values);
    tell(tail);
    if (node_serves(host->node, range_of(tail, followed))) {
        host->wake(host->ctx);
    } else {
        ask(tail, followed);
    }
}

static void ask(struct tail *tail, struct followed *followed)
{
    struct changes_request request = request_of(tail, followed);
    struct buffer body = {0};
    changes_put_request(&body, &request);
    struct rpc_options options = {.range = range_of(tail, followed), .done = on_reply, .ctx = tail};
    followed->with_values = request.values;
    (void)!rpc_start(&followed->rpc, tail->host, options, &body); /* else in the next turn */
}

/* Of a range that is led here. */
static void take_own(struct tail *tail, struct followed *followed)
{
    struct op_host *host = tail->host;
    uint16_t range = range_of(tail, followed);
    for (int i = 0; followed->next.index <= node_applied(host->node, range); i++) {
        if (i == OWN_REPLIES_MAX || followed->needs_request) {
            host->wake(host->ctx);
            return;
        }
        struct changes_request request = request_of(tail, followed);
        (void)changes_mark(host->node, range, request.marks);
        struct changes_reply reply = changes_collect(host, range, &request, &tail->reply);
        if (tail->reply.failed) {
            buffer_deinit(&tail->reply);
            return;
        }
        take(tail, followed, &reply, request.values);
        buffer_reset(&tail->reply, 2 * (size_t)CHANGES_REPLY_BYTES);
    }
    followed->heard_ns = op_turn_ns(tail->host);
}

/* Takes what has been applied in the ranges that are led here. */
static void tail_take_own(struct op_host *host)
{
    struct tail *tail = tail_of(host);
    if (tail == NULL) return;
    for (uint16_t range = 1; range <= tail->count; range++) {
        struct followed *followed = &tail->ranges[range - 1];
        if (!followed->rpc.active && followed->next.index <= node_applied(host->node, range) &&
            node_serves(host->node, range))
            take_own(tail, followed);
    }
    tell(tail);
}

static bool is_stalled(const struct tail *tail, const struct followed *followed, uint64_t now_ns)
{
    return now_ns - followed->heard_ns > tail_patience_ns(tail->host);
}

static void note_readers(struct tail *tail)
{
    tail->keeps = false;
    LIST_EACH (&tail->readers, struct tail_reader, link, reader) {
        tail->keeps = reader->reads_batches;
        if (tail->keeps) break;
    }
}

static void tail_close(struct op_host *host);

static void tail_turn(struct op_host *host)
{
    struct tail *tail = tail_of(host);
    if (tail == NULL) return;
    uint64_t now_ns = op_turn_ns(tail->host);
    bool stalled = false, is_delayed = node_is_delayed(host->node);
    if (tail->readers.count == 0) {
        tail_close(host);
        return;
    }
    note_readers(tail);
    node_expect_past(host->node);
    for (uint16_t range = 1; range <= tail->count; range++) {
        struct followed *followed = &tail->ranges[range - 1];
        if (!followed->rpc.active && !followed->needs_request && node_serves(host->node, range)) {
            take_own(tail, followed);
        } else if (!followed->rpc.active && now_ns >= followed->paused_until_ns) {
            ask(tail, followed);
        }
        /* a long command is no outage */
        if (is_delayed && node_is_delayed_by(host->node, node_range_leader(host->node, range)))
            followed->heard_ns = now_ns;
        stalled = stalled || is_stalled(tail, followed, now_ns);
    }
    if (stalled && now_ns - tail->stall_told_ns > tail_patience_ns(host)) {
        tail->stall_told_ns = now_ns;
        tail->missed = true;
    }
    tell(tail);
}

/* ---- readers ---- */

bool tail_join(struct op_host *host, struct tail_reader *reader)
{
    struct tail *tail = tail_of(host);
    if (tail == NULL) {
        uint16_t count = (uint16_t)node_ranges(host->node);
        tail = calloc(1, sizeof *tail + count * sizeof *tail->ranges);
        if (tail == NULL) return false;
        *tail = (struct tail){.host = host, .count = count, .unknown = count};
        for (uint32_t i = 0; i < count; i++)
            tail->ranges[i].heard_ns = op_turn_ns(tail->host);
        MODULE_STATE(host, changefeed_module, struct tail *) = tail;
        tail_take_own(host);
        host->wake(host->ctx);
    }
    list_append(&tail->readers, &reader->link);
    tail->keeps = tail->keeps || reader->reads_batches;
    return true;
}

void tail_leave(struct tail_reader *reader)
{
    list_remove(&reader->link);
}

bool tail_is_complete(const struct op_host *host)
{
    return tail_of(host)->unknown == 0;
}

uint64_t tail_oldest(const struct op_host *host)
{
    return tail_of(host)->oldest;
}

const struct batch *tail_batch(const struct op_host *host, uint64_t number)
{
    const struct tail *tail = tail_of(host);
    ASSERT(number >= tail->oldest);
    if (number - tail->oldest >= tail->batches.count) return NULL;
    return *RING_AT(&tail->batches, number - tail->oldest);
}

struct tail_span tail_span(const struct op_host *host, uint16_t range)
{
    const struct tail *tail = tail_of(host);
    const struct followed *followed = &tail->ranges[range - 1];
    return (struct tail_span){.from = followed->kept,
        .to = followed->next.index != 0 ? followed->next : followed->kept,
        .stalled = is_stalled(tail, followed, op_turn_ns(tail->host))};
}

static void tail_close(struct op_host *host)
{
    struct tail *tail = tail_of(host);
    if (tail == NULL) return;
    LIST_EACH (&tail->readers, struct tail_reader, link, reader)
        tail_leave(reader);
    for (uint32_t i = 0; i < tail->count; i++) {
        rpc_cancel(&tail->ranges[i].rpc);
    }
    while (tail->batches.count > 0)
        drop_oldest(tail);
    free(tail->batches.at);
    buffer_deinit(&tail->reply);
    buffer_deinit(&tail->marks);
    free(tail);
    MODULE_STATE(host, changefeed_module, struct tail *) = NULL;
}

struct module changefeed_module = {.turn = tail_turn,
    .tickets = tail_take_own,
    .close = tail_close,
    .requests = {[FORWARD_CHANGES] = changes_execute},
    .flushing = changes_note_flush};
