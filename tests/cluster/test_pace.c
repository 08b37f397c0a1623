#include <criterion/criterion.h>

#include "cluster/replica/pace.h"

/* The rate of moves: what gets through in a time, and how it gives way to clients. */

TestSuite(pace, .timeout = 600);

enum { MIB = 1 << 20, CHUNK = 256 << 10, MILLISECOND = 1000000 };
#define SECOND UINT64_C(1000000000)

/* What a sender that always has something gets through from `from` to `to`, if it looks every `step`. */
static uint64_t send_all(
    struct pace *pace, uint64_t from, uint64_t to, uint64_t step, uint64_t size)
{
    uint64_t sent = 0;
    for (uint64_t now = from; now < to; now += step) {
        while (pace_may_send(pace, now)) {
            pace_sent(pace, size, now);
            sent += size;
            if (sent > 100 * (uint64_t)pace->limit) return sent;
        }
    }
    return sent;
}

Test(pace, the_limit_is_kept_whatever_the_sizes_and_however_often_somebody_looks)
{
    uint64_t limits[] = {1 << 10, 300 << 10, MIB, 100 * MIB, UINT64_C(1) << 40};
    uint64_t steps[] = {50000, MILLISECOND, 20 * MILLISECOND};
    for (size_t l = 0; l < sizeof limits / sizeof *limits; l++) {
        for (size_t s = 0; s < sizeof steps / sizeof *steps; s++) {
            struct pace pace = {0};
            uint64_t limit = limits[l],
                     size = limit > 1000 * (uint64_t)CHUNK ? limit / 1000 : CHUNK;
            pace_set(&pace, limit, SECOND);
            uint64_t sent = send_all(&pace, SECOND, 11 * SECOND, steps[s], size);
            cr_assert_leq(sent, 10 * limit + size, "limit %llu", (unsigned long long)limit);
            cr_assert_geq(sent, 10 * limit - 10 * limit / 50, "nor is it much less: %llu of %llu",
                (unsigned long long)sent, (unsigned long long)limit);
        }
    }
}

Test(pace, a_large_piece_is_paid_for_by_waiting)
{
    struct pace pace = {0};
    pace_set(&pace, MIB, SECOND);
    cr_assert(pace_may_send(&pace, SECOND));
    pace_sent(&pace, 16 * MIB, SECOND);
    cr_assert_not(pace_may_send(&pace, 16 * SECOND));
    cr_assert(pace_may_send(&pace, 17 * SECOND));
}

Test(pace, rest_is_not_saved_up)
{
    struct pace pace = {0};
    pace_set(&pace, 10 * MIB, SECOND);
    uint64_t later = 3600 * SECOND;
    uint64_t sent = send_all(&pace, later, later + 1, MILLISECOND, 1 << 10);
    cr_assert_leq(sent, MIB + (1 << 10), "less than a tenth of a second's worth: %llu",
        (unsigned long long)sent);
}

Test(pace, without_a_limit_nothing_waits)
{
    struct pace pace = {0};
    for (int i = 0; i < 1000; i++) {
        cr_assert(pace_may_send(&pace, 1));
        pace_sent(&pace, UINT64_C(1) << 40, 1);
    }
    pace_set(&pace, MIB, SECOND);
    cr_assert(pace_may_send(&pace, SECOND), "what was sent before a limit does not count");
}

Test(pace, it_is_halved_for_clients_and_comes_back)
{
    struct pace pace = {0};
    pace_set(&pace, 100 * MIB, SECOND);
    pace_adapt(&pace, true);
    cr_assert_eq(pace.rate, 50 * MIB);
    pace_adapt(&pace, true);
    cr_assert_eq(pace.rate, 25 * MIB);
    for (int i = 0; i < 100; i++)
        pace_adapt(&pace, true);
    cr_assert_eq(pace.rate, PACE_FLOOR, "a move always ends");
    uint64_t before = pace.rate;
    pace_adapt(&pace, false);
    cr_assert_gt(pace.rate, before);
    cr_assert_lt(pace.rate, before + 10 * MIB, "it feels its way");
    for (int i = 0; i < 16; i++)
        pace_adapt(&pace, false);
    cr_assert_eq(pace.rate, 100 * MIB);
}

Test(pace, with_clients_it_begins_slowly)
{
    struct pace pace = {0};
    pace_set(&pace, 100 * MIB, SECOND);
    pace_rest(&pace, true);
    cr_assert_eq(pace.rate, 100 * MIB / 8);
    pace_rest(&pace, false);
    cr_assert_eq(pace.rate, 100 * MIB);
    pace_set(&pace, MIB, SECOND);
    pace_rest(&pace, true);
    cr_assert_eq(pace.rate, MIB);
}

Test(pace, a_limit_below_the_floor_holds)
{
    struct pace pace = {0};
    pace_set(&pace, MIB, SECOND);
    pace_adapt(&pace, true);
    cr_assert_eq(pace.rate, MIB);
    pace_adapt(&pace, false);
    cr_assert_eq(pace.rate, MIB);
}

Test(pace, clients_suffer_if_they_wait_twice_as_long_as_without_moves)
{
    struct pace_watch watch = {0};
    for (int i = 0; i < 20; i++)
        cr_assert_not(pace_watch(&watch, 2 * MILLISECOND, false));
    cr_assert_not(pace_watch(&watch, 3 * MILLISECOND, true), "hardly longer");
    cr_assert_not(pace_watch(&watch, 0, true), "nobody waits at all");
    bool suffer = false;
    for (int i = 0; i < 3; i++)
        suffer = pace_watch(&watch, 20 * MILLISECOND, true);
    cr_assert(suffer);
    for (int i = 0; i < 20; i++)
        suffer = pace_watch(&watch, 2 * MILLISECOND, true);
    cr_assert_not(suffer, "it is over");
}

Test(pace, what_moves_do_not_cause_does_not_stop_them_for_good)
{
    struct pace_watch watch = {0};
    for (int i = 0; i < 20; i++)
        (void)pace_watch(&watch, 2 * MILLISECOND, false);
    /* the day's load comes; at the floor that is how clients fare without moves */
    for (int i = 0; i < 30; i++)
        cr_assert_not(pace_watch(&watch, 20 * MILLISECOND, false));
    cr_assert_not(pace_watch(&watch, 25 * MILLISECOND, true));
}

Test(pace, waits_that_nobody_notices_slow_nothing_down)
{
    struct pace_watch watch = {0};
    (void)pace_watch(&watch, 20000, false);
    cr_assert_not(pace_watch(&watch, 200000, true));
}
