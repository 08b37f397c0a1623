#ifndef CLUSTER_NET_ROTATION_H
#define CLUSTER_NET_ROTATION_H

#include "cluster/net/secrets.h"

/* How a cluster goes from one secret to the next. Pure.
 *
 * All members accept the new secret, then all use it, then all drop the old one. A step is ordered only when every
 * member has said that it has done the one before, and a member says so when its file has it: so any two members share
 * a secret at any moment, whoever restarts. Nobody remembers a rotation. The next step follows from what the members
 * have, so any node can go on with it; and an order that is late, or comes twice, does nothing. */

/* In the order in which they are taken. The numbers are sent to others. */
enum rotation_step {
    ROTATION_BEGIN = 1, /* there is no new secret yet */
    ROTATION_ACCEPT,
    ROTATION_USE,
    ROTATION_WAIT, /* until no connection is under the old secret any more */
    ROTATION_DROP,
    ROTATION_DONE,
    ROTATION_OTHER, /* the members are on their way to another secret than the wanted one */
    ROTATION_MIXED, /* what they have is no stage of one rotation */
};

/* What a member says of itself. */
struct rotation_member {
    enum secrets_stage stage;
    uint64_t used, other; /* fingerprints */
    bool settled; /* all its connections to members are under the secret that it uses */
};

struct rotation_order {
    enum rotation_step step;
    uint64_t to; /* fingerprint of the new secret */
    bool chosen; /* a member uses it already, so no rival can win any more */
};

/* `members`: all, at least one. `wanted`: the fingerprint to end with; 0: whichever is under way, or else a new one. */
struct rotation_order rotation_plan(
    const struct rotation_member *members, size_t count, uint64_t wanted);
/* Does what the order means to a member with these secrets; false: nothing. `fresh`: for ROTATION_ACCEPT the new
 * secret, from somebody who has shown that it follows the one in use. */
bool rotation_follow(
    struct secrets *secrets, const struct rotation_order *order, const struct secret *fresh);

#endif
