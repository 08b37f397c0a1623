#include "cluster/node/node_internal.h"

/* What must hold for a node at the end of a turn, where several files have a part in it. Each range by itself is
 * checked after every step of its core: cluster/replica/group_check.c. */

/* Nothing is left of this turn that only its end looks at: whoever waits for that would wait for ever. */
static void check_turn(const struct node *node)
{
    ASSERT(!node->host.drafting);
    ASSERT(node->host.turn.reading_count == 0);
    ASSERT_IF(node->host.turn.dirty_count > 0, wal_in_flight(engine_wal(node->host.engine)));
    const struct list *executions = &node->requests.executions;
    ASSERT((executions->first == NULL) == (executions->last == NULL));
}

/* What is durable waits for nothing any more. */
static void check_log(const struct node *node)
{
    const struct durable_mark *mark = RING_FIRST(&node->host.log.marks);
    ASSERT_IF(mark != NULL, mark->lsn > node->host.log.durable);
    const struct awaiting_log *waiting = RING_FIRST(&node->host.log.awaiting);
    ASSERT_IF(waiting != NULL, waiting->lsn > node->host.log.durable);
}

/* The sums that are kept are those of the ranges. */
static void check_sums(const struct node *node)
{
    size_t bytes = 0, entries = 0;
    uint32_t led = 0, incoming = 0, confirming = 0, dirty = 0;
    for (uint32_t i = 0; i <= node->host.group_slots; i++) {
        const struct group *group = node->host.groups[i];
        if (group == NULL) continue;
        ASSERT(!group->reading);
        dirty += group->dirty;
        bytes += group->entries.bytes;
        entries += group->entries.ring.count;
        led += group->leading && !group_is_local(group);
        incoming += group->incoming != NULL;
    }
    PEER_EACH (node, peer)
        confirming += peer->confirming;
    ASSERT(node->host.cache.bytes == bytes);
    ASSERT(node->host.cache.order.count >= entries); /* else some would never leave memory */
    ASSERT(node->host.turn.dirty_count == dirty);
    ASSERT(node->host.stats.led == led);
    ASSERT(node->host.catchup.incoming_count == incoming);
    ASSERT(node->confirming == confirming);
}

void node_check(const struct node *node)
{
    if (node->host.failed) return;
    check_turn(node);
    check_log(node);
    if (CHECK_WALKS) check_sums(node);
}
