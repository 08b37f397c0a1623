#include "modules/acl/user_limits.h"

#include <stdio.h>

#include "base/check.h"
#include "base/rate.h"
#include "base/units.h"

#define REST_NS UINT64_C(20000000)

enum { REFUSALS_MAX = 10000 }; /* a second */

bool seat_take(struct user_seat *seat, struct user *user)
{
    uint32_t most = user->acl->connections_max;
    if (seat->user == user) return true;
    if (most != 0 && user->connections >= most) return false;
    seat_leave(seat);
    seat->user = user_hold(user);
    user->connections++;
    return true;
}

void seat_leave(struct user_seat *seat)
{
    if (seat->user == NULL) return;
    ASSERT(seat->user->connections > 0);
    seat->user->connections--;
    user_release(seat->user);
    seat->user = NULL;
}

static struct answer_failure refusal(const struct user *user, uint32_t most, const char *unit)
{
    struct answer_failure failure = {.error = ANSWER_OVER_RATE};
    snprintf(failure.text, sizeof failure.text,
        "user '%.100s' is at its quota of %u %s on this node", user->name, most, unit);
    return failure;
}

struct answer_failure seat_refusal(struct user *user)
{
    user->connections_refused++;
    return refusal(user, user->acl->connections_max, "connections");
}

enum rate_verdict rate_take(struct user *user, uint64_t now_ns)
{
    uint64_t most = user->acl->rate_max;
    if (most == 0) return RATE_WITHIN;
    if (now_ns < user->rests_until_ns) return RATE_FAR_OVER;
    if (rate_allows(&user->requests_paid_ns, SECOND / most, SECOND, now_ns)) return RATE_WITHIN;
    if (rate_allows(&user->refusals_paid_ns, SECOND / REFUSALS_MAX, SECOND, now_ns))
        return RATE_OVER;
    user->rests_until_ns = now_ns + REST_NS;
    return RATE_FAR_OVER;
}

struct answer_failure rate_refusal(struct user *user)
{
    user->requests_refused++;
    return refusal(user, user->acl->rate_max, "requests a second");
}
