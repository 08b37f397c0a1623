#ifndef CLUSTER_REPLICA_THROTTLE_H
#define CLUSTER_REPLICA_THROTTLE_H

#include "base/bytes.h"
#include "base/list.h"

/* Slows writers so that a replica that is catching up gets there (docs/decisions/0078-catch-up-slows-writers.md).
 * A snapshot is useful only if the leader's WAL still has every entry written since it began, and a replica reaches
 * the leader only if it replays faster than clients write. When either is at risk, the leader asks all nodes to hold
 * back client writes to the busy ranges for some milliseconds. Any replica does the same while its checkpoint
 * is slower than the writers.
 *
 *   HOLD  u32 milliseconds | u32 count | u16 range, `count` times | u16 enum throttle_reason (optional) */

struct group;
struct replica_host;

enum { THROTTLE_CAUGHT_UP = 128 }; /* entries behind; a learner within this distance is promoted */
enum throttle_reason { THROTTLE_REPLICA, THROTTLE_CHECKPOINT, THROTTLE_REASONS };

struct throttle {
    /* The holds that this node obeys. By range: client writes wait until then. At index 0: the latest of all. */
    uint64_t *held_until_ns;
    enum throttle_reason held_for; /* of the latest of all */

    /* The holds that this node requests. */
    struct list laggards;
    bool awaits_checkpoint; /* a snapshot cannot begin until the running checkpoint ends */
    double rate; /* bytes a second by which the WAL may grow; 0: no limit */
    double burst, credit; /* bytes; writers are held while the credit is negative */
    uint64_t appended,
        credited_ns; /* bytes of the WAL, and the time, at the last update of the credit */
    uint64_t planned_ns; /* when the rate was calculated */
    uint64_t in_debt_ns; /* the credit has been negative since; 0: it is not */
    uint64_t renew_ns; /* when the hold has to be sent again */
    uint64_t paced_ns; /* the same for the checkpoint rule */
    struct throttle_holds {
        uint64_t asked_ns, logged_ns; /* the last hold; the last log line about holds */
    } holds[THROTTLE_REASONS];
};

/* Leader: whether the WAL can keep the entries after `index` long enough for a snapshot. If not, a checkpoint is
 * started, and the snapshot should wait for it. */
bool throttle_may_snapshot(struct group *group, uint64_t index);
/* Leader: tracks the peer from the start of its snapshot, the end of its move or its fall behind the entry cache, until
 * it has caught up. */
void throttle_follow(struct group *group, uint16_t peer);
/* Returns whether the peer is tracked, so that Raft's log will bring it up to date however many entries it lacks. */
bool throttle_follows(const struct group *group, uint16_t peer);
/* Leader: holds the range's writers for a moment, unless the WAL's reader has stalled since `progress_ns`. */
void throttle_hold_range(struct group *group, uint64_t progress_ns);
/* Sends the holds that are due; at the end of each turn. */
void throttle_turn(struct replica_host *host);
void throttle_on_hold(struct replica_host *host, struct bytes body);
/* Returns whether this node has slowed writers within the last few seconds. */
bool throttle_is_active(const struct replica_host *host, enum throttle_reason reason);
void throttle_free(struct replica_host *host);

#endif
