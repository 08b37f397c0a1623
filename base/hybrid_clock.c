#include "base/hybrid_clock.h"

#include "base/units.h"

enum { SLOWER = 100 /* by a hundredth, while ahead of the wall clock */ };

static int64_t wall_ns(const struct clock *clock)
{
    int64_t wall_ms = clock->wall_ms(clock->ctx);
    if (wall_ms < 0) return 0;
    return (wall_ms < HYBRID_CLOCK_MAX_MS ? wall_ms : HYBRID_CLOCK_MAX_MS) * MILLISECOND;
}

void hybrid_clock_init(struct hybrid_clock *hybrid, const struct clock *clock)
{
    hybrid->monotonic_ns = clock->monotonic_ns(clock->ctx);
    hybrid->now_ns = wall_ns(clock);
    hybrid->heard_ns = 0;
}

void hybrid_clock_advance(struct hybrid_clock *hybrid, const struct clock *clock)
{
    uint64_t monotonic_ns = clock->monotonic_ns(clock->ctx);
    int64_t passed_ns = (int64_t)(monotonic_ns - hybrid->monotonic_ns);
    int64_t wall = wall_ns(clock);
    int64_t slower_ns = hybrid->now_ns - passed_ns / SLOWER > wall ? passed_ns / SLOWER : 0;
    hybrid->monotonic_ns = monotonic_ns;
    hybrid->now_ns += passed_ns - slower_ns;
    if (hybrid->now_ns < wall) hybrid->now_ns = wall;
    if (hybrid->now_ns < hybrid->heard_ns) hybrid->now_ns = hybrid->heard_ns;
}

void hybrid_clock_heard(struct hybrid_clock *hybrid, int64_t heard_ms)
{
    if (heard_ms < 0 || heard_ms > HYBRID_CLOCK_MAX_MS) return;
    /* Not added to: what has passed since the last advance may have passed before this was said. */
    if (heard_ms * MILLISECOND > hybrid->heard_ns) hybrid->heard_ns = heard_ms * MILLISECOND;
}

int64_t hybrid_clock_ms(const struct hybrid_clock *hybrid)
{
    int64_t now_ns = hybrid->now_ns > hybrid->heard_ns ? hybrid->now_ns : hybrid->heard_ns;
    return now_ns / MILLISECOND;
}
