#ifndef MODULES_ACL_USER_LIMITS_H
#define MODULES_ACL_USER_LIMITS_H

#include "modules/acl/users.h"

/* What a user may ask of this node, at all doors together: requests a second, and connections (docs/QUOTAS.md). */

/* A connection, as it counts for a user. Zero-initialised it counts for nobody. */
struct user_seat {
    struct user *user; /* held */
};

/* The connection counts for this user from now on, and not for the one before. False: the user has all that it may
 * have, and nothing has changed. */
bool seat_take(struct user_seat *seat, struct user *user);
void seat_leave(struct user_seat *seat);
/* Counts that a connection is refused for this, and says so. */
struct answer_failure seat_refusal(struct user *user);

enum rate_verdict {
    RATE_WITHIN,
    RATE_OVER,
    RATE_FAR_OVER, /* so far that even refusals are too many: who can wait does, and asks again */
};
/* Counts a request. What a user has not used of the last second it may use at once. */
enum rate_verdict rate_take(struct user *user, uint64_t now_ns);
/* Counts that a request is refused for this, and says so. */
struct answer_failure rate_refusal(struct user *user);

#endif
