#ifndef CLUSTER_REPLICA_TYPES_H
#define CLUSTER_REPLICA_TYPES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"

/* Types that replicas share with the users of a node. cluster/node/node.h is the way in, and includes this. */

/* Something a reply waits for; 0: nothing. Ever growing. */
typedef uint64_t ticket_t;

enum ticket_state {
    TICKET_DONE,
    TICKET_WAITING,
    TICKET_UNKNOWN, /* it may or may not be committed: leadership was lost, or the deadline passed */
    TICKET_REFUSED, /* certainly nothing was changed: a read that could not be confirmed */
};

/* An entry that is committed; it borrows. */
struct past_entry {
    uint64_t index;
    int64_t time_ms; /* of its proposer; 0: it is of another kind, and has no effects */
    uint64_t author; /* what it was signed with, as long as its proposer has it in memory; else 0 */
    struct bytes effects;
};
/* False: no more are wanted. */
typedef bool past_entry_fn(void *ctx, const struct past_entry *entry);

struct node_replica {
    uint16_t number;
    bool voter;
    bool
        is_incoming; /* a new voter during joint consensus: the old voters still need their own majority */
    bool local;
    bool faulty; /* known to be under repair */
    bool whole; /* as its leader knows: it lives and has all of the range, log and data */
    uint64_t match;
};

/* A range's data on its way to a replica that does not have it yet, as its leader says: cluster/replica/moves.h. */
struct node_move {
    uint16_t range, from, to;
    bool paused;
    bool repair; /* the range has fewer live copies than it should */
    uint64_t bytes_done, bytes_left; /* left: estimated from what the range takes in the store */
    uint64_t rate; /* bytes a second: its share of what its sender sends; 0: it waits */
    uint32_t seconds; /* since it began */
};

/* Why something from another node, or for one, went no further. Every protocol here expects that and tries again; a
 * number that goes on growing says where to look. */
enum node_drop {
    NODE_DROP_QUEUE_FULL, /* frame: the connection is down, or takes no more */
    NODE_DROP_NO_ADDRESS, /* frame: nobody knows where that member is */
    NODE_DROP_STRANGER, /* frame: of somebody who is no member, and does not ask to join */
    NODE_DROP_MALFORMED, /* message that cannot be read */
    NODE_DROP_PART_MISSING, /* message of several parts of which one got lost */
    NODE_DROP_UNCONFIRMED, /* Raft message of a peer that has not confirmed this start */
    NODE_DROP_UNKNOWN_RANGE, /* message about a range that does not exist */
    NODE_DROP_NO_MEMORY, /* message or request */
    NODE_DROP_NO_ROOM, /* entries: the log takes no more */
    NODE_DROP_AWAITS_SNAPSHOT, /* entries: this replica waits for a snapshot */
    NODE_DROP_NOT_LEADER, /* request: this node does not lead the range; the sender looks on */
    NODE_DROP_EXPIRED, /* request: its deadline passed before it could be evaluated */
    NODE_DROP_LATE, /* reply: nobody waits for it any more */
    NODE_DROP_UNKNOWN_KIND, /* message or request that only newer versions know */
    NODE_DROP_REASONS
};
/* As in the metrics: "queue_full", ... */
const char *node_drop_name(enum node_drop reason);

struct node_cluster_stats {
    uint64_t elections, leader_changes, snapshots_sent, snapshots_received, snapshot_bytes;
    uint64_t frames_sent, frames_received, frames_dropped, forwarded, executed, unknown;
    uint64_t resent,
        repeated; /* writes that were sent again; that were answered here from their receipts */
    uint64_t frame_bytes_sent; /* before they are sealed and put into packets */
    uint64_t divergences, repairs, config_changes, log_catch_ups;
    uint64_t table_copies; /* of the member table, taken where range 0 has no replica */
    uint32_t led; /* ranges led here */
    uint64_t dropped[NODE_DROP_REASONS];
};

#endif
