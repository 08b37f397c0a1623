#ifndef CLUSTER_MAP_RECONCILE_H
#define CLUSTER_MAP_RECONCILE_H

#include "base/bytes.h"

/* The next step of one group's configuration towards what place() wants. The group's leader asks regularly
 * and after events. Pure; base only. Steps are small and safe: a node becomes a learner, catches up, becomes a voter
 * (together with the removal of a voter that is not wanted), other superfluous replicas are removed, the preferred
 * leader gets the lead.
 *
 * Guarantees, asserted: no second change while one is under way; the present and the next configuration
 * have a majority that has answered just now; a dead voter is removed before a live one; a voter that
 * remains and is alive has every committed entry; the leader never removes itself, it hands over
 * first. The failure detector has no part in this: `active` is what the group's own leader hears. */

enum { RECONCILE_VOTERS_MAX = 7, RECONCILE_LEARNERS_MAX = 57, RECONCILE_LAG_MAX = 128 };

struct reconcile_peer {
    uint16_t number;
    /* answered within the last election time-out, or new in the group. Not: within the present
     * check-quorum window, because nobody has answered at its begin */
    bool active;
    bool snapshotting; /* gets a snapshot */
    bool
        filling; /* a learner that gets entries from before it was one: a few may be all of a small range */
    uint64_t match; /* 0: unknown */
};

struct reconcile_input {
    uint16_t self; /* the leader that asks */
    /* wanted by the map, from an epoch not older than the one that made the present configuration */
    uint16_t desired[RECONCILE_VOTERS_MAX];
    uint8_t desired_count; /* 0: the map is not known yet; nothing is done */
    uint16_t preferred; /* leader; 0: nobody in particular */
    const uint16_t *observers; /* wanted as learners for good (meta group) */
    uint32_t observer_count;
    /* the configuration in force */
    uint16_t voters[RECONCILE_VOTERS_MAX];
    uint16_t learners[RECONCILE_LEARNERS_MAX];
    uint8_t voter_count, old_count, learner_count;
    /* of all but self; one that is missing counts as dead */
    const struct reconcile_peer *peers;
    uint32_t peer_count;
    uint64_t last, commit;
    bool
        change_pending; /* the newest configuration is not committed, or nothing of the own term is */
    bool may_add; /* there is room for one more learner that catches up */
    bool may_transfer; /* the lead may go to the preferred leader now, if all replicas are well */
    bool hurry; /* waited long enough for a second learner: promote the first one without it */
};

enum reconcile_kind {
    RECONCILE_NONE,
    RECONCILE_ADD_LEARNER,
    RECONCILE_PROMOTE, /* learner to voter, plain */
    RECONCILE_JOINT, /* to `voters` */
    RECONCILE_LEAVE_JOINT,
    RECONCILE_REMOVE_LEARNER,
    RECONCILE_REMOVE_VOTER, /* plain */
    RECONCILE_TRANSFER,
};

struct reconcile_step {
    enum reconcile_kind kind;
    uint16_t node; /* of all but JOINT and LEAVE_JOINT */
    /* PROMOTE, JOINT and REMOVE_VOTER: the next voters, sorted; those that were learners are so no more */
    uint16_t voters[RECONCILE_VOTERS_MAX];
    uint8_t voter_count;
};

/* The group is as the map wants it, and every replica answers and has all but the very last entries. Only then the lead
 * goes home: that is never urgent, and whoever leads now must not be missed. */
bool reconcile_is_well(const struct reconcile_input *input);

/* Kind RECONCILE_NONE: nothing is to be done, or nothing is safe now. */
struct reconcile_step reconcile(const struct reconcile_input *input);

#endif
