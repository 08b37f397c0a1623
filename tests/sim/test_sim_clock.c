#include <criterion/criterion.h>

#include "sim/sim_clock.h"

Test(sim_clock, time_moves_only_when_told)
{
    struct sim_clock sim;
    sim_clock_init(&sim, 1700000000000);
    struct clock clock = sim_clock_io(&sim);
    uint64_t start = clock.monotonic_ns(clock.ctx);
    cr_assert_eq(clock.monotonic_ns(clock.ctx), start);
    cr_assert_eq(clock.wall_ms(clock.ctx), 1700000000000);
    sim_clock_advance(&sim, 1500000);
    cr_assert_eq(clock.monotonic_ns(clock.ctx), start + 1500000);
    cr_assert_eq(clock.wall_ms(clock.ctx), 1700000000001);
}

Test(sim_clock, drift_adds_up_exactly_in_steps_of_any_size)
{
    const int64_t drifts[] = {0, 1, -1, 200, -300000, 999999, -999999};
    for (size_t i = 0; i < sizeof drifts / sizeof *drifts; i++) {
        struct sim_clock sim;
        sim_clock_init(&sim, 0);
        struct clock clock = sim_clock_io(&sim);
        uint64_t start = clock.monotonic_ns(clock.ctx), last = start;
        sim_clock_set_drift(&sim, drifts[i]);
        for (int step = 0; step < 1000000; step++) {
            sim_clock_advance(&sim, step % 2 ? 7 : 13);
            cr_assert_geq(clock.monotonic_ns(clock.ctx), last);
            last = clock.monotonic_ns(clock.ctx);
        }
        cr_assert_eq((int64_t)(last - start), 10000000 + 10 * drifts[i]);
        cr_assert_eq(sim.true_ns, 10000000);
    }
}

Test(sim_clock, the_wall_jumps_and_the_monotonic_clock_does_not)
{
    struct sim_clock sim;
    sim_clock_init(&sim, 5000);
    struct clock clock = sim_clock_io(&sim);
    uint64_t start = clock.monotonic_ns(clock.ctx);
    sim_clock_jump_wall(&sim, -7000);
    cr_assert_eq(clock.wall_ms(clock.ctx), -2000);
    sim_clock_advance(&sim, 1);
    cr_assert_eq(clock.wall_ms(clock.ctx), -2000, "rounded down on both sides of zero");
    sim_clock_jump_wall(&sim, 100000);
    cr_assert_eq(clock.wall_ms(clock.ctx), 98000);
    cr_assert_eq(clock.monotonic_ns(clock.ctx), start + 1);
    sim_clock_restart(&sim);
    cr_assert_eq(clock.monotonic_ns(clock.ctx), start);
}
