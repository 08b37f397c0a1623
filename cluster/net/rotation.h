#ifndef CLUSTER_NET_ROTATION_H
#define CLUSTER_NET_ROTATION_H

#include "cluster/net/secrets.h"

/* Rotation of the cluster secret. Pure.
 *
 * All members accept the new secret, then all use it, then all drop the old one. A step is ordered only when every
 * member has reported the one before, and a member reports a step once its secret file has it. So any two members share
 * a secret at any moment, even across restarts. A rotation has no stored state: the next step follows from the members'
 * secrets, so any node can continue it, and a late or duplicate order does nothing. */

/* In the order in which they are taken. The numbers are sent to others. */
enum rotation_step {
    ROTATION_BEGIN = 1, /* there is no new secret yet */
    ROTATION_ACCEPT,
    ROTATION_USE,
    ROTATION_WAIT, /* until no connection uses the old secret */
    ROTATION_DROP,
    ROTATION_DONE,
    ROTATION_OTHER, /* the members are rotating to a secret other than the wanted one */
    ROTATION_MIXED, /* the members' secrets fit no stage of a single rotation */
};

/* What a member reports about itself. */
struct rotation_member {
    enum secrets_stage stage;
    uint64_t used, other; /* fingerprints */
    bool settled; /* all its connections to members are under the secret that it uses */
};

struct rotation_order {
    enum rotation_step step;
    uint64_t to; /* fingerprint of the new secret */
    bool chosen; /* a member uses it already, so no competing rotation can win */
};

/* `members` are all members, at least one. `wanted` is the fingerprint to end with; 0: the rotation in progress, or
 * else a new secret. */
struct rotation_order rotation_plan(
    const struct rotation_member *members, size_t count, uint64_t wanted);
/* Applies an order to a member's secrets; false: nothing has changed. For ROTATION_ACCEPT, `fresh` is the new secret,
 * from a sender that has proved that it succeeds the one in use. */
bool rotation_follow(
    struct secrets *secrets, const struct rotation_order *order, const struct secret *fresh);

#endif
