#include <criterion/criterion.h>
#include <stdio.h>

#include "storage/engine/scrub.h"
#include "tests/storage/replicated.h"

/* What an engine does beside its owner's reads and writes. */

enum { KEYS = 60, PER_CALL = 7 };

struct seen {
    unsigned times[KEYS];
    unsigned calls;
};

static void see(void *ctx, uint16_t range, struct bytes key)
{
    struct seen *seen = ctx;
    unsigned number = 0;
    (void)range;
    for (size_t i = 2; i < key.size; i++)
        number = number * 10 + key.at[i] - '0';
    cr_assert_lt(number, KEYS);
    seen->times[number]++;
    seen->calls++;
}

/* How many keys a node would be told to remove, asking for a few at a time. */
static unsigned expired(struct replica *replica, int64_t until)
{
    struct seen seen = {0};
    while (engine_expired(replica->engine, until, PER_CALL, see, &seen))
        cr_assert_lt(seen.calls, 10 * KEYS, "it comes to an end");
    engine_read_done(replica->engine);
    unsigned keys = 0;
    for (unsigned i = 0; i < KEYS; i++)
        keys += seen.times[i] > 0;
    return keys;
}

static void put_numbered(struct replica *replica, unsigned number, int64_t expires_ms)
{
    char key[16];
    snprintf(key, sizeof key, "%u", number);
    replica_put_value(replica, (uint16_t)(1 + number % 2), key, bytes_of_text("x"), expires_ms);
}

Test(background, every_expired_key_is_handed_out_until_it_is_gone)
{
    struct replica replica = {0};
    replica_create(&replica);
    /* all at one moment: the walk must go on between two of them */
    for (unsigned i = 0; i < KEYS; i++)
        put_numbered(&replica, i, 500);
    cr_assert_eq(expired(&replica, 499), 0);
    cr_assert_eq(expired(&replica, 1000), KEYS, "from the active memtable");
    cr_assert_eq(expired(&replica, 60000), KEYS, "nobody removed them");
    replica_checkpoint(&replica);
    cr_assert_eq(expired(&replica, 60000), KEYS, "from the store, too");
    /* refreshed, without an expiry, removed: these are not to go any more */
    put_numbered(&replica, 0, 900000);
    put_numbered(&replica, 1, 0);
    replica_put(&replica, 1, "2", NULL);
    replica_checkpoint(&replica);
    cr_assert_eq(expired(&replica, 60000), KEYS - 3);
    replica_crash(&replica);
    replica_open(&replica);
    cr_assert_eq(expired(&replica, 60000), KEYS - 3, "after a restart");
    cr_assert_eq(expired(&replica, 900000), 1, "the one that was refreshed");
    replica_destroy(&replica);
}

Test(background, a_slow_walk_of_expired_keys_starts_over_only_at_its_end)
{
    struct replica replica = {0};
    struct seen seen = {0};
    replica_create(&replica);
    for (unsigned i = 0; i < KEYS; i++)
        put_numbered(&replica, i, 500);
    replica_checkpoint(&replica);
    while (engine_expired(replica.engine, 1000, PER_CALL, see, &seen) && seen.calls <= KEYS)
        sim_clock_advance(&replica.clock, UINT64_C(6000000000));
    cr_assert_eq(seen.calls, KEYS);
    cr_assert_eq(expired(&replica, 1000), KEYS, "nobody removed them");
    replica_destroy(&replica);
}

Test(background, an_idle_engine_does_not_sleep_past_an_expiry_in_the_store)
{
    struct replica replica = {0};
    replica_create(&replica);
    put_numbered(&replica, 0, 500);
    replica_close(&replica, true);
    replica_open(&replica);
    for (int seconds = 0; !engine_may_sleep(replica.engine, 1, 400); seconds++) {
        cr_assert_lt(seconds, 100, "the WAL becomes quiet");
        sim_clock_advance(&replica.clock, UINT64_C(1000000000));
        engine_tick(replica.engine);
        replica_poll(&replica);
    }
    cr_expect_not(engine_may_sleep(replica.engine, 1, 600));
    engine_read_done(replica.engine);
    replica_destroy(&replica);
}

Test(background, what_an_unreadable_value_left_in_the_index_removes_nothing)
{
    struct replica replica = {0};
    replica_create(&replica);
    put_numbered(&replica, 0, 500);
    replica_checkpoint(&replica);
    /* the bit that says whether it expires: who replaces the value looks for its entry in the wrong place */
    enum { EXPIRES_BIT = 5 * 8 };
    cr_assert_eq(sim_kv_rot(replica.stores, "node", 1,
                     bytes_of("\0\0"
                              "0",
                         3),
                     EXPIRES_BIT),
        OK);
    put_numbered(&replica, 0, 0);
    replica_checkpoint(&replica);
    cr_assert_eq(expired(&replica, 60000), 0);
    replica_destroy(&replica);
}

Test(background, a_key_whose_time_was_asked_for_before_it_came_to_the_store_expires)
{
    struct replica replica = {0};
    replica_create(&replica);
    put_numbered(&replica, 1, 900);
    replica_checkpoint(&replica);
    cr_assert_eq(expired(&replica, 1000), 1);
    put_numbered(&replica, 2, 500);
    replica_checkpoint(&replica);
    cr_assert_eq(expired(&replica, 1000), 2);
    replica_destroy(&replica);
}

/* Every look at the clock takes 10 us. */
static uint64_t slow_ns(void *ctx)
{
    struct sim_clock *clock = ctx;
    sim_clock_advance(clock, 10000);
    return clock->monotonic_ns;
}

Test(background, a_count_takes_little_of_every_turn_and_is_exact)
{
    enum { MANY = 1000 };
    struct replica replica = {0};
    replica_create(&replica);
    for (unsigned i = 0; i < MANY; i += 2)
        put_numbered(&replica, i * 2, 0); /* range 1 */
    replica_checkpoint(&replica);
    for (unsigned i = 0; i < MANY; i++)
        put_numbered(&replica, i * 2, 0);
    replica.io.clock.monotonic_ns = slow_ns;
    unsigned turns = 1;
    for (bool known = false; !known; turns++) {
        uint64_t began_ns = replica.clock.monotonic_ns;
        known = engine_settle(replica.engine);
        cr_assert_leq(replica.clock.monotonic_ns - began_ns, 2100000);
        cr_assert_geq(engine_count_range(replica.engine, 1, 0), MANY, "never too low");
        engine_read_done(replica.engine);
    }
    cr_assert_gt(turns, 4);
    cr_assert_eq(engine_count_range(replica.engine, 1, 0), MANY);
    replica_checkpoint(&replica);
    cr_assert(engine_settle(replica.engine), "nothing is left to find out");
    cr_assert_eq(engine_count_range(replica.engine, 1, 0), MANY);
    replica_destroy(&replica);
}

Test(background, the_scrub_rests_longer_only_if_it_is_slow_beside_the_reads_of_clients)
{
    const uint64_t second = 1000000000;
    cr_expect_eq(scrub_rest_ns(SCRUB_BYTES_PER_S, second / 2, false), second);
    cr_expect_eq(scrub_rest_ns(SCRUB_BYTES_PER_S, second / 100, true), second);
    cr_expect_eq(scrub_rest_ns(SCRUB_BYTES_PER_S, second / 2, true), 4 * second);
    cr_expect_eq(scrub_rest_ns(SCRUB_BYTES_PER_S, 100 * second, true), 8 * second);
}
