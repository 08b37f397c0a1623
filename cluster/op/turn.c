#include <stdlib.h>

#include "base/check.h"
#include "cluster/call/collections.h"
#include "cluster/call/messages.h"
#include "cluster/call/quota.h"
#include "cluster/call/waiter.h"
#include "cluster/call/watch.h"
#include "cluster/leaderless/leaderless.h"
#include "cluster/op/block.h"
#include "cluster/op/eval.h"
#include "cluster/op/execute.h"
#include "cluster/op/job.h"
#include "cluster/op/key_counts.h"
#include "cluster/op/op.h"
#include "cluster/op/own.h"
#include "cluster/op/tail.h"
#include "cluster/op/users_news.h"

/* The events of a node, handed to the parts of operations that wait for them. */

void op_turn(struct op_host *host)
{
    if (host->users != NULL) users_turn(host);
    quota_turn(host);
    waiters_turn(host);
    if (host->blocks != NULL) blocks_turn(host);
    if (host->watches != NULL) watches_turn(host);
    if (host->messages != NULL) messages_turn(host);
    if (op_own(host) != NULL) own_turn(host->own, host->turn_ns(host->ctx));
    if (op_leaderless(host) != NULL) leaderless_turn(host->leaderless, host->turn_ns(host->ctx));
    if (host->clearings.count > 0) clearings_turn(host);
    job_turn(host);
    if (host->tail != NULL) tail_turn(host);
}

void op_due(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key)
{
    if (bucket == JOB_WAITING_BUCKET) {
        job_ready(host, range);
    } else if (node_is_of_collections(bucket)) {
        chore_due(host, range, bucket, key);
    } else if (op_own(host) != NULL) {
        own_due(host->own, range, bucket, key);
    }
}

void op_expired(struct op_host *host, uint16_t bucket, struct bytes key)
{
    outbox_notify(host, NOTIFY_EXPIRED, "expired", bucket, key);
}

void op_told(struct op_host *host, uint16_t from, struct bytes message)
{
    if (message.size > 0 && message.at[0] == PUBSUB_WORD) {
        if (op_messages(host) != NULL) pubsub_told(host->messages->pubsub, from, message);
    } else if (message.size > 0 && message.at[0] == USERS_WORD) {
        users_told(host, from, message);
    } else if (message.size > 0 && message.at[0] == QUOTA_WORD) {
        quota_told(host, from, message);
    } else if (message.size > 0 && message.at[0] == CURSOR_WORD) {
        cursor_told(host, from, message);
    } else if (op_leaderless(host) != NULL) {
        leaderless_told(host->leaderless, from, message);
    }
}

void op_tickets(struct op_host *host)
{
    if (host->messages != NULL) outbox_tickets(host);
    if (host->tail != NULL) tail_take_own(host);
    if (host->leaderless != NULL && leaderless_tickets(host->leaderless)) host->wake(host->ctx);
}

bool op_has_spread(const struct op_host *host)
{
    return host->leaderless == NULL || leaderless_has_spread(host->leaderless);
}

void op_ending(struct op_host *host)
{
    quota_tend(host);
    if (host->messages != NULL) pubsub_flush(host->messages->pubsub);
    if (host->leaderless != NULL) leaderless_ending(host->leaderless);
}

bool op_settled(struct op_host *host, uint16_t range)
{
    return op_leaderless(host) != NULL && leaderless_settled(host->leaderless, range);
}

bool op_gathered(struct op_host *host, uint16_t range, uint64_t backup)
{
    return op_leaderless(host) != NULL && leaderless_gathered(host->leaderless, range, backup);
}

void op_close(struct op_host *host)
{
    waiters_close(host);
    quota_close(host);
    blocks_close(host);
    messages_close(host);
    if (host->tail != NULL) tail_close(host);
    clearings_close(host);
    leaderless_free(host->leaderless);
    host->leaderless = NULL;
    job_close(host);
    eval_close(host);
    own_free(host->own);
    host->own = NULL;
    cursors_close(host);
    key_counts_close(host);
    watches_close(host);
    users_news_close(host);
    users_close(host);
    ASSERT(host->waiters.count == 0 && host->clearings.count == 0);
    free(host->spare_work);
    host->spare_work = NULL;
    free(host->once_tags);
    host->once_tags = NULL;
}
