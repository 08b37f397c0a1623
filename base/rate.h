#ifndef BASE_RATE_H
#define BASE_RATE_H

#include <stdbool.h>
#include <stdint.h>

/* A rate limit by the generic cell rate algorithm: one number says until when all that was taken is paid for. Takes
 * something that costs so long, unless more than `credit_ns` would be owed then. */
static inline bool rate_allows(
    uint64_t *paid_ns, uint64_t cost_ns, uint64_t credit_ns, uint64_t now_ns)
{
    uint64_t until_ns = (*paid_ns > now_ns ? *paid_ns : now_ns) + cost_ns;
    if (until_ns - now_ns > credit_ns) return false;
    *paid_ns = until_ns;
    return true;
}

#endif
