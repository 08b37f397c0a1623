#include "cluster/node/txn/txn_internal.h"

/* The ticket that the reply to a read waits for. */

/* What was read here may have called keys gone by a time that no committed entry has. True: the answer waits for what
 * is proposed, which has that time now. */
static bool awaits_time(struct group *group)
{
    struct node *node = node_of(group->host);
    if (group->told.gone_ms <= group->told.applied_ms) return false;
    if (!group_serves(group)) return false; /* its answer is refused */
    if (group->told.gone_ms <= group->told.proposed_ms) return true;
    ASSERT(!node->host.drafting && group->told.gone_ms <= node->now_ms);
    txn_propose_time(group);
    return true;
}

static ticket_t range_read_ticket(struct node *node, uint16_t range, enum node_view view)
{
    struct group *group = group_of(&node->host, range);
    ASSERT(group != NULL);
    bool waits = awaits_time(group) || view == NODE_PENDING;
    uint64_t index = waits ? group->raft.last : 0;
    bool pending = index > group->applied;
    /* the time is taken now, after the evaluation: nobody else led before this moment */
    if (raft_is_sole_voter(&group->raft) || node->requests.vouched ||
        (node->config.leases && raft_lease_valid(&group->raft, host_lease_ms(&node->host))))
        return pending && group->writes.count > 0 ? group->last_write : 0;
    if (group->turn_read == 0) {
        group->turn_read = ticket_new(group, 1);
        group->turn_read_index = 0;
        /* a hand-over that came to nothing may have started the round of this turn's earlier reads */
        if (!group->reading) {
            ASSERT(node->host.turn.reading_count < node->host.group_slots);
            node->host.turn.reading[node->host.turn.reading_count++] = range;
        }
        group->reading = true;
    }
    if (pending && index > group->turn_read_index) group->turn_read_index = index;
    return group->turn_read;
}

static ticket_t all_ranges_read_ticket(struct node *node, enum node_view view)
{
    if (!node->membership.alone) return 0;
    bool untold = false;
    for (uint32_t i = 0; i < node->host.group_slots && node->expiry.untold; i++)
        untold = (node->host.groups[i] != NULL && awaits_time(node->host.groups[i])) || untold;
    node->expiry.untold = untold;
    if (!untold && view == NODE_COMMITTED) return 0;
    /* tickets of a lone node are done in order: all its ranges share one log */
    ticket_t last = node->host.tickets.base + node->host.tickets.ring.count - 1;
    return node_ticket(node, last) == TICKET_WAITING ? last : 0;
}

ticket_t node_read_ticket(struct node *node, uint16_t range, enum node_view view)
{
    return range == NODE_ALL_RANGES ? all_ranges_read_ticket(node, view)
                                    : range_read_ticket(node, range, view);
}
