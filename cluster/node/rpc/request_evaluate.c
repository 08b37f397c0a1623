#include "base/codec.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/read/prefetch.h"
#include "cluster/node/rpc/offer.h"

/* One evaluation of an RPC at the leader. request.c decides when, and sends the reply. */

uint64_t item_late_ns(const struct node *node, const struct execution_item *item)
{
    /* one that awaits a layout is only sent again, so it leaves most of its time for the reply */
    uint64_t quarters = item->awaits_layout || item->awaits_build ? 3 : 1;
    return item->deadline_ns - (uint64_t)node->config.deadline_ms * 1000000 / 4 * quarters;
}

uint64_t item_awaits_count(struct node *node)
{
    uint64_t read = node_counting_read(node);
    return read != 0 ? node_awaits_read(read) : NODE_AWAITS_TURN;
}

/* NOTE_MOVED is a reply like any other, so that a resent write leaves a receipt for it. */
static bool evaluate(struct node *node, struct node_execution *execution)
{
    node->requests.lacks_counts = false;
    bool done = node->config.execute(node->config.ctx, execution);
    bool lacks_counts = node->requests.lacks_counts;
    node->requests.lacks_counts = false; /* this evaluation may be nested in another one */
    if (done) return true;
    if (lacks_counts && execution->awaits == 0) execution->awaits = item_awaits_count(node);
    bool has_waited = execution->late && execution->awaits == NODE_AWAITS_OPENING;
    if (!(execution->moved || has_waited) || node_level(node) < LEVEL_REGROUP) return false;
    buffer_reset(execution->reply, 0);
    codec_put_u8(execution->reply, NOTE_MOVED);
    codec_put_u32(execution->reply, node->buckets.closings);
    execution->ticket = node_read_ticket(node, execution->range, NODE_PENDING);
    return true;
}

static bool execute(
    struct node *node, struct execution_item *item, struct node_execution *execution)
{
    const struct peer *peer = peer_find(node, item->origin);
    node->requests.vouched = item->vouched != 0 && peer != NULL && peer->confirms &&
        raft_read_vouched(&group_of(&node->host, item->range)->raft, item->origin, item->vouched);
    bool done = evaluate(node, execution);
    node->requests.vouched = false;
    return done;
}

/* As execute(), unless it has run before. */
static bool execute_once(
    struct node *node, struct execution_item *item, struct node_execution *execution)
{
    enum receipt_verdict verdict = receipt_judge(node, execution);
    node->host.stats.repeated += verdict == RECEIPT_REPEATED;
    item->forgotten = verdict == RECEIPT_UNKNOWN;
    if (verdict != RECEIPT_NEW) return true;
    node->txn.spare = RECEIPT_ROOM;
    /* its receipt is needed even to say that the disk is full */
    bool done =
        (!execution->resent || node_admit_removal(node, 0) == OK) && evaluate(node, execution);
    if (done && execution->resent && !execution->remembered && !execution->stays) {
        node_txn_begin(node);
        receipt_write(node, execution);
        execution->ticket = node_txn_commit(node);
    }
    node->txn.spare = 0;
    return done;
}

/* Returns false if there are no statistics, or no room for them. */
static bool append_stats(const struct node *node, struct buffer *reply, const struct buffer *stats)
{
    size_t size = stats->size + sizeof(uint32_t);
    if (stats->size == 0 || stats->failed || reply->failed ||
        reply->size + size > node_request_max(node) || buffer_reserve(reply, size) == NULL)
        return false;
    codec_put_bytes(reply, buffer_view(stats));
    codec_put_u32(reply, (uint32_t)stats->size);
    return true;
}

enum evaluation item_evaluate(struct node *node, struct execution_item *item, uint64_t *awaits_out)
{
    *awaits_out = 0;
    ASSERT(item->ticket == 0 && (item->copy || node_serves(node, item->range)));
    struct bytes body = item->stay != NULL ? buffer_view(&item->stay->body) : item->body;
    struct pool_entry *entry = &item->reply_entry;
    item->write_wait = WRITE_WAIT_NONE;
    if (list_is_linked(&entry->link) &&
        pool_ask(node->config.pool, entry, entry->size, body.size) == POOL_WAIT)
        return EVALUATION_LATER;
    if ((item->flags & REQUEST_ADMIN) != 0) {
        bool done = membership_execute(node, body, &item->reply, &item->ticket);
        return done ? EVALUATION_DONE : EVALUATION_LATER;
    }
    item->awaits_build = false; /* it is not late for anything else */
    struct node_execution execution = {.range = item->range,
        .origin = item->origin,
        .id = item->id,
        .again = item->again,
        .reruns = item->reruns,
        .copy = item->copy,
        .came_ns = item->deadline_ns - (uint64_t)node->config.deadline_ms * 1000000,
        .late = node->host.now_ns >= item_late_ns(node, item),
        .body = body,
        .generation = item->generation,
        .layouts = item->layouts,
        .receipt = item->receipt,
        .resent = item->attempt != 0,
        .may_stay = item->findable,
        .over = (item->flags & REQUEST_OVER) != 0,
        .stay = item->stay,
        .is_paced_too_long = item_is_paced_too_long(node, item),
        .long_body = item->long_body.at != NULL ? &item->long_body : NULL,
        .reply_entry = entry,
        .reply = &item->reply};
    if (node->config.execute == NULL) return EVALUATION_DONE;
    offer_uncount(item); /* its own reply may take the place of its body */
    node->requests.evaluating = item;
    bool done = item->receipt.number != 0 ? execute_once(node, item, &execution)
                                          : execute(node, item, &execution);
    node->requests.evaluating = NULL;
    if (done) item->ticket = execution.ticket;
    item->has_stats =
        done && !execution.stays && append_stats(node, &item->reply, &execution.stats);
    buffer_deinit(&execution.stats);
    if (!done && (!execution.late || execution.awaits == NODE_AWAITS_BUILD))
        *awaits_out = execution.awaits;
    ASSERT_IF(execution.stays, done);
    item->stay = execution.stay;
    item->reruns = execution.reruns;
    item->limit = execution.limit;
    if (!done) buffer_reset(&item->reply, 0);
    if (!execution.stays) offer_count(node, item, body.size);
    if (!done) {
        item->write_wait = execution.write_wait;
        if (item->write_wait != WRITE_WAIT_NONE) pool_leave(node->config.pool, entry);
        return EVALUATION_LATER;
    }
    pool_leave(node->config.pool, entry);
    if (execution.stays) return EVALUATION_STAYS;
    bool has_no_effect = (item->flags & REQUEST_READ_ONLY) != 0 ||
        (item->receipt.number != 0 && !execution.remembered);
    item->is_repeatable =
        execution.is_repeatable && has_no_effect && !item->findable && execution.long_body == NULL;
    if (execution.long_body != NULL) {
        buffer_deinit(&item->long_body);
        item->body = bytes_of(NULL, 0);
    }
    /* it may have held a long reply that was taken back */
    if (item->reply.capacity - item->reply.size > CLIENT_LITTLE) buffer_shrink(&item->reply);
    return EVALUATION_DONE;
}
