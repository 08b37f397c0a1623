#include "cluster/replica/pace.h"

#include "base/check.h"
#include "base/rate.h"

enum {
    BURST_NS = 40000000, /* a sender that was idle for longer saves up no more */
    GROWTH_PART = 16,
    START_PART = 8,
    SMOOTH = 4, /* seconds that a level is the mean of, about */
    LITTLE_NS = 250000, /* a wait that nobody notices, whatever it was before */
};

void pace_set(struct pace *pace, uint64_t limit, uint64_t now_ns)
{
    if (pace->limit == limit) return;
    *pace = (struct pace){.limit = limit, .rate = limit, .paid_ns = now_ns + BURST_NS};
}

bool pace_may_send(const struct pace *pace, uint64_t now_ns)
{
    return pace->limit == 0 || rate_wait_ns(pace->paid_ns, BURST_NS, now_ns) == 0;
}

void pace_sent(struct pace *pace, uint64_t bytes, uint64_t now_ns)
{
    if (pace->limit == 0) return;
    ASSERT(pace->rate > 0 && pace->rate <= pace->limit);
    rate_charge(&pace->paid_ns, (uint64_t)((double)bytes * 1e9 / (double)pace->rate), now_ns);
}

void pace_adapt(struct pace *pace, bool clients_suffer)
{
    uint64_t next = pace->rate + pace->limit / GROWTH_PART + 1;
    if (clients_suffer) next = pace->rate / 2;
    if (next < PACE_FLOOR) next = PACE_FLOOR;
    pace->rate = next < pace->limit ? next : pace->limit;
}

void pace_rest(struct pace *pace, bool clients)
{
    uint64_t next = clients ? pace->limit / START_PART : pace->limit;
    if (next < PACE_FLOOR) next = PACE_FLOOR;
    pace->rate = next < pace->limit ? next : pace->limit;
}

static uint64_t smooth(uint64_t level, uint64_t value)
{
    return level == 0 ? value : (level * (SMOOTH - 1) + value) / SMOOTH;
}

bool pace_watch(struct pace_watch *watch, uint64_t p99_ns, bool moving)
{
    if (p99_ns == 0) return false;
    /* the first second of a node that was never seen at rest has to do */
    if (!moving || watch->calm_ns == 0) {
        watch->calm_ns = smooth(watch->calm_ns, p99_ns);
        watch->busy_ns = 0;
        return false;
    }
    /* one bad second is not held against it for many */
    if (p99_ns > 4 * watch->calm_ns) p99_ns = 4 * watch->calm_ns;
    watch->busy_ns = watch->busy_ns == 0 ? p99_ns : (watch->busy_ns + p99_ns) / 2;
    return watch->busy_ns > watch->calm_ns * 3 / 2 && watch->busy_ns > LITTLE_NS;
}
