#ifndef BASE_RATE_H
#define BASE_RATE_H

#include <stdint.h>

/* The rate limiter: the generic cell rate algorithm (GCRA), which is equivalent to a token bucket. Its whole state is
 * one monotonic time, `paid_ns`, at which all past events are paid for; 0 is a full bucket. An event costs the time
 * that the rate needs for it, and `credit_ns`, the debt that is tolerated, is the burst. Pure. */

/* Returns how long it takes until the debt is down to `credit_ns`; 0 if it is that low now. */
static inline uint64_t rate_wait_ns(uint64_t paid_ns, uint64_t credit_ns, uint64_t now_ns)
{
    return paid_ns > now_ns + credit_ns ? paid_ns - now_ns - credit_ns : 0;
}

/* Adds an event to the debt, however high that becomes. */
static inline void rate_charge(uint64_t *paid_ns, uint64_t cost_ns, uint64_t now_ns)
{
    *paid_ns = (*paid_ns > now_ns ? *paid_ns : now_ns) + cost_ns;
}

/* Charges an event and returns true, unless the debt would then exceed `credit_ns`. */
static inline bool rate_allows(
    uint64_t *paid_ns, uint64_t cost_ns, uint64_t credit_ns, uint64_t now_ns)
{
    uint64_t until_ns = *paid_ns;
    rate_charge(&until_ns, cost_ns, now_ns);
    if (rate_wait_ns(until_ns, credit_ns, now_ns) > 0) return false;
    *paid_ns = until_ns;
    return true;
}

#endif
