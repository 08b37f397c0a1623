#ifndef MODULES_ACL_USER_LIMITS_H
#define MODULES_ACL_USER_LIMITS_H

#include "modules/acl/users.h"

/* A user's limits on this node, over all front ends: requests a second, and connections (docs/QUOTAS.md). */

/* A connection slot, which counts against a user's limit. A zeroed one counts for no user. */
struct user_seat {
    struct user *user; /* holds a reference */
};

/* Moves the slot to this user. False: the user is at its connection limit, and nothing has changed. */
bool seat_take(struct user_seat *seat, struct user *user);
void seat_leave(struct user_seat *seat);
/* Counts a connection that was refused at the limit, and returns the error. */
struct answer_failure seat_refusal(struct user *user);

enum rate_verdict {
    RATE_WITHIN,
    RATE_OVER,
    RATE_FAR_OVER, /* even refusals are too many: a caller that can wait does so, and retries */
};
/* Counts a request. The unused allowance of the last second may be used as a burst. */
enum rate_verdict rate_take(struct user *user, uint64_t now_ns);
/* Counts a request that was refused at the limit, and returns the error. */
struct answer_failure rate_refusal(struct user *user);

#endif
