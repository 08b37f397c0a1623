/* WATCH of many keys, over several turns.
 *
 * Each key is watched from a moment of its own, and nobody can tell: if EXEC finds all unchanged, they were so since
 * the last slice, and if it does not, one has changed since the first. The ticket at the end covers all versions
 * that were seen, provided that this node has led the keys throughout; if not, the transaction is lost, as after a
 * change. */

#include "cluster/node/membership/membership.h"
#include "exec/call/backpressure.h"
#include "exec/call/slices.h"
#include "exec/call/watch.h"
#include "exec/dispatch/transaction.h"

struct watching {
    struct waiter waiter;
    struct slices keys;
    uint16_t range; /* 0: the node is alone */
    uint32_t layout; /* node_bucket_layout() */
    uint64_t term;
    uint32_t watched; /* at the front of the client's list */
    bool failed; /* these are being forgotten again */
};

static uint64_t term_of(const struct watching *watching)
{
    struct node_range range = {0};
    if (watching->range != 0)
        node_range_status(watching->waiter.host->node, watching->range, &range);
    return range.term;
}

static bool still_leads(const struct watching *watching)
{
    const struct op_client *client = watching->waiter.client;
    struct node *node = client->host->node;
    if (node_bucket_state(node, client->bucket, client->generation) != NODE_BUCKET_THERE ||
        node_bucket_layout(node, client->bucket) != watching->layout)
        return false;
    return watching->range == 0 ||
        (node_serves(node, watching->range) && term_of(watching) == watching->term);
}

static void take_slice(struct watching *watching)
{
    const struct bytes *keys;
    uint32_t count = slices_next(&watching->keys, &keys);
    watching->failed = !watch_keys(watching->waiter.client, count, keys, &watching->watched);
}

static void finish(struct watching *watching, bool confirmed)
{
    struct op_client *client = watching->waiter.client;
    struct call call = client_call(client, NULL, 0, NULL);
    size_t before = answer_size(&call.answer);
    call.range = watching->range;
    reply_ok(&call);
    waiter_end(&watching->waiter);
    client->door->answered(client, before, confirmed ? call_read_ticket(&call, NODE_PENDING) : 0);
    client_unblock(client);
}

static void on_wake(struct waiter *waiter)
{
    struct watching *watching = (struct watching *)waiter;
    if (waiter->client->closing) return;
    if (watching->failed && watching->watched == 0) {
        struct answer_failure failure =
            answer_failure_of(ANSWER_NO_ROOM, client_over_budget_text(waiter->client));
        transaction_note_refusal(waiter->client, waiter->client->last_command, failure.error);
        waiter_fail(waiter, &failure);
    } else if (watching->failed) {
        uint32_t count = watching->watched < SLICE_ARGUMENTS ? watching->watched : SLICE_ARGUMENTS;
        watch_forget(waiter->client, count);
        watching->watched -= count;
        slices_go_on(waiter);
    } else if (!still_leads(watching)) {
        watch_spoil(waiter->client);
        finish(watching, false);
    } else if (slices_done(&watching->keys)) {
        finish(watching, true);
    } else {
        take_slice(watching);
        slices_go_on(waiter);
    }
}

static void on_end(struct waiter *waiter)
{
    slices_deinit(&((struct watching *)waiter)->keys);
}

static size_t bytes_of_watching(const struct waiter *waiter)
{
    return sizeof(struct watching) + ((const struct watching *)waiter)->keys.bytes;
}

void watch_in_slices(struct call *call)
{
    static const struct waiter_kind kind = {
        .end = on_end, .wake = on_wake, .bytes = bytes_of_watching};
    struct watching *watching = waiter_new(&kind, sizeof *watching, call->host, call->client);
    if (watching != NULL && !slices_init(&watching->keys, call)) {
        waiter_end(&watching->waiter);
        answer_error(&call->answer, ANSWER_NO_ROOM, "%s", client_over_budget_text(call->client));
        return;
    }
    waiter_block(call, watching, watching != NULL);
    if (watching == NULL) return;
    watching->range = call->range;
    watching->layout = node_bucket_layout(call->node, call->bucket);
    watching->term = term_of(watching);
    take_slice(watching);
    slices_go_on(&watching->waiter);
}
