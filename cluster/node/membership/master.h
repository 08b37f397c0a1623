#ifndef CLUSTER_NODE_MEMBERSHIP_MASTER_H
#define CLUSTER_NODE_MEMBERSHIP_MASTER_H

#include "cluster/node/node.h"

/* The member that all Sentinels name as the master (docs/decisions/0063-all-sentinels-name-one-master.md). It tells
 * clients where to connect and has no other power, so no data depends on it. */

struct node_master {
    uint16_t number; /* 0: this process has not named one yet */
    /* Grows with each recorded change. 0: no record applies, because this node is alone or some member runs an older
     * release; then each node names itself while it can serve. */
    uint64_t epoch;
    bool is_guess; /* this node cannot get the change recorded, and names the likely successor */
    /* `number` may be out of date, and the leader of range 0 is being asked. Wait for the reply before you tell a
     * client. This lasts at most NODE_MASTER_WAIT_MS, or until this node's long command ends. */
    bool is_pending;
};

enum { NODE_MASTER_WAIT_MS = 1500 };

/* Returns the member that this node names now. */
struct node_master node_master(struct node *node);
/* Begins a change of the master, for SENTINEL FAILOVER. ERR_AGAIN: a change is under way. ERR_NOT_FOUND: no other
 * member can take over. ERR_UNSUPPORTED: some member runs an older release. */
enum err node_replace_master(struct node *node) MUST_CHECK;

#endif
