#include "cluster/node/backup/past.h"

#include "cluster/node/node_internal.h"
#include "cluster/replica/past.h"

uint64_t node_applied(const struct node *node, uint16_t range)
{
    const struct group *group = group_of(&node->host, range);
    return group == NULL ? 0 : group->applied;
}

enum err node_past(struct node *node, uint16_t range, uint64_t index, bool reads_log,
    past_entry_fn *each, void *ctx)
{
    struct group *group = group_of(&node->host, range);
    return group == NULL ? ERR_GAP : past_read(group, index, reads_log, each, ctx);
}

void node_expect_past(struct node *node)
{
    cache_expect_reads(&node->host);
}

void node_keep_past(struct node *node, uint16_t range, uint64_t index)
{
    struct group *group = group_of(&node->host, range);
    if (group == NULL) return;
    node_expect_past(node);
    if (group->kept_from == 0 || index < group->kept_from) group->kept_from = index;
    node->host.at_rest[range] = false; /* catchup_keep_after() skips groups at rest */
}

void node_hold_writes(struct node *node, uint16_t range, uint64_t progress_ns)
{
    throttle_hold_range(group_of(&node->host, range), progress_ns);
}

static uint64_t awaits_of(uint16_t range)
{
    enum { AWAITS_ENTRIES = 1 << 16 };
    return AWAITS_ENTRIES + (uint64_t)range;
}

uint64_t node_await_entry(struct node *node, uint16_t range)
{
    group_of(&node->host, range)->awaited = true;
    return awaits_of(range);
}

void past_on_awaited(struct group *group)
{
    struct node *node = node_of(group->host);
    node_wake(node, awaits_of(group->id));
    if (node->config.wake != NULL) node->config.wake(node->config.ctx); /* the turn may be over */
}

void node_txn_sign(struct node *node, uint64_t author)
{
    node->txn.author = author;
}
