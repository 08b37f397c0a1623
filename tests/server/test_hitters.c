/* The sampler and the summary of heavy hitters, on streams that are made to fool them. */

#include "server/observe/hitters.h"

#include <criterion/criterion.h>

enum { SEED = 7, PARTS = 3 };

static struct hitters parts[PARTS];
static struct hitter_sum top[HITTERS_MAX];

static void finish(void)
{
    for (size_t i = 0; i < PARTS; i++)
        hitters_deinit(&parts[i]);
}

TestSuite(hitters, .fini = finish);

static void add(size_t part, uint64_t number, uint64_t weight, bool writes)
{
    hitters_add(&parts[part], SEED, bytes_of(&number, sizeof number), weight, writes);
}

static uint64_t number_at(size_t index)
{
    uint64_t number;
    cr_assert_eq(top[index].name.size, sizeof number);
    memcpy(&number, top[index].name.at, sizeof number);
    return number;
}

Test(hitters, few_events_are_all_picked_and_many_are_counted_exactly)
{
    struct sampler sampler;
    uint64_t picks = 0, weights = 0;
    sampler_init(&sampler, SEED);
    for (uint64_t i = 1; i <= 1000000; i++) {
        if (sampler_picks(&sampler)) {
            weights += sampler_take(&sampler);
            picks++;
        }
        if (i <= 1000 && picks != i) cr_assert_fail();
        if (sampler_count(&sampler) != i) cr_assert_fail();
    }
    cr_assert_lt(picks, 5000);
    cr_assert(weights > 997000 && weights < 1003000);
}

/* Blocks grow so evenly that only a short stream stays with one size for long enough to be in step with a period. */
Test(hitters, no_period_fools_the_sampler)
{
    enum { EVENTS = 3 * SAMPLER_GRAIN, ROUNDS = 40, PERIOD_MAX = 12 };
    for (uint64_t period = 2; period <= PERIOD_MAX; period++) {
        uint64_t weights[PERIOD_MAX] = {0};
        for (uint64_t round = 0; round < ROUNDS; round++) {
            struct sampler sampler;
            sampler_init(&sampler, round);
            for (uint64_t i = 0; i < EVENTS; i++) {
                if (sampler_picks(&sampler)) weights[i % period] += sampler_take(&sampler);
            }
        }
        for (uint64_t phase = 0; phase < period; phase++) {
            double share = (double)(weights[phase] * period) / (EVENTS * ROUNDS);
            cr_assert_float_eq(share, 1, 0.05, "%d of %d: %f", (int)phase, (int)period, share);
        }
    }
}

Test(hitters, a_third_shows_among_names_that_never_come_again_at_any_rate)
{
    for (uint64_t events = 200; events <= 2000000; events *= 10) {
        struct sampler sampler;
        sampler_init(&sampler, events);
        for (uint64_t i = 0; i < events; i++) {
            if (sampler_picks(&sampler)) add(0, i % 3 == 1 ? 0 : i + 1, sampler_take(&sampler), 0);
        }
        size_t count = hitters_top(parts, 1, HITTERS_MAX, top);
        cr_assert(count >= 1 && number_at(0) == 0);
        cr_assert(events < HITTERS_MAX || count == 1, "others were only lucky");
        cr_assert_float_eq((double)top[0].hits.all / (double)events, 1.0 / 3, 0.05);
        finish();
    }
}

Test(hitters, a_name_that_gets_busy_when_all_places_are_taken_gets_one)
{
    for (uint64_t i = 0; i < 2000; i++)
        add(0, i + 1, 5, false);
    /* between any two of its events some new name comes to its set */
    for (uint64_t i = 0; i < 200000; i++)
        add(0, i % 128 == 0 ? 0 : 10000 + i, 1, false);
    cr_assert_eq(hitters_top(parts, 1, HITTERS_MAX, top), 1);
    cr_assert_eq(number_at(0), 0);
    cr_assert(top[0].hits.all > 1400 && top[0].hits.all <= 200000 / 128 + 1);
}

Test(hitters, parts_add_up_and_the_heaviest_come_first)
{
    for (uint64_t number = 1; number <= 10; number++) {
        add(number % PARTS, number, number, true);
        add((number + 1) % PARTS, number, 2 * number, false);
    }
    cr_assert_eq(hitters_top(parts, PARTS, HITTERS_MAX, top), 10);
    cr_assert_eq(hitters_top(parts, PARTS, 4, top), 4);
    for (uint64_t i = 0; i < 4; i++) {
        cr_assert_eq(number_at(i), 10 - i);
        cr_assert(top[i].hits.all == 3 * (10 - i) && top[i].hits.writes == 10 - i);
    }
    finish();
    cr_assert_eq(hitters_top(parts, PARTS, 4, top), 0);
}
