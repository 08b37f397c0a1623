#include "cluster/node/membership/membership.h"
#include "cluster/node/rpc/request_internal.h"

/* What WAIT asks a range's leader. A follower acknowledges only what it has synced. */

struct node_holders node_count_holders(struct node *node, uint16_t range, uint64_t index)
{
    ASSERT(node_serves(node, range));
    const struct raft *raft = &group_of(&node->host, range)->raft;
    struct node_holders holders = {.index = index != 0 ? index : raft->commit};
    if (raft_config_is_voter(&raft->config, node->config.number)) {
        holders.voters++;
        holders.count += raft->persisted >= holders.index;
    }
    for (const struct raft_progress *peer = raft->progress;
        peer < raft->progress + raft->progress_count; peer++) {
        if (!raft_config_is_voter(&raft->config, peer->node)) continue;
        holders.voters++;
        holders.count += peer->match >= holders.index && node_reaches(node, peer->node);
        if (index == 0 && peer->next <= holders.index) node->host.turn.batch_due_ns = 0;
    }
    return holders;
}
