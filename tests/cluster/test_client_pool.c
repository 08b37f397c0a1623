#include <criterion/criterion.h>

#include "base/units.h"
#include "cluster/node/rpc/client_pool.h"

#define MIB (UINT64_C(1) << 20)

/* Has 36 MiB, of which clients hold 20. */
static struct client_pool crowded_pool(void)
{
    return (struct client_pool){.shares = client_shares_of(48 * MIB, 0), .client_bytes = 20 * MIB};
}

static void pass_seconds(struct client_pool *pool, int seconds, bool awaits_writes)
{
    for (int i = 0; i < seconds; i++)
        pool_turn(pool, pool->now_ns + SECOND, awaits_writes);
}

Test(client_pool, a_later_entry_leaves_enough_for_the_first)
{
    struct client_pool pool = crowded_pool();
    struct pool_entry large = {0}, small = {0};
    cr_assert_eq(pool_ask(&pool, &large, 30 * MIB, 0), POOL_WAIT);
    cr_assert_eq(pool_ask(&pool, &small, MIB, 0), POOL_WAIT);
    pool.client_bytes = 5 * MIB;
    cr_assert_eq(pool_ask(&pool, &small, 2 * MIB, 0), POOL_WAIT);
    cr_assert_eq(pool_ask(&pool, &small, MIB, 0), POOL_READY);
    cr_assert_eq(pool_ask(&pool, &large, 30 * MIB, 0), POOL_READY);
}

Test(client_pool, nobody_waits_for_its_own_memory)
{
    struct client_pool pool = crowded_pool();
    struct pool_entry entry = {0};
    cr_assert_eq(pool_ask(&pool, &entry, 30 * MIB, 20 * MIB), POOL_READY);
}

Test(client_pool, the_wait_ends_when_the_queue_stands_still)
{
    struct client_pool pool = crowded_pool();
    struct pool_entry entry = {0};
    cr_assert_eq(pool_ask(&pool, &entry, 30 * MIB, 0), POOL_WAIT);
    pass_seconds(&pool, 29, true);
    cr_assert_eq(pool_ask(&pool, &entry, 30 * MIB, 0), POOL_WAIT);
    pass_seconds(&pool, 1, false);
    cr_assert_eq(pool_ask(&pool, &entry, 30 * MIB, 0), POOL_STUCK);
}

Test(client_pool, a_reservation_counts_until_it_lapses)
{
    struct client_pool pool = crowded_pool();
    struct pool_entry entry = {0};
    pool_reserve(&pool, &entry, 10 * MIB, 2 * SECOND);
    pass_seconds(&pool, 1, false);
    cr_assert_eq(pool_room(&pool), 6 * MIB);
    pass_seconds(&pool, 1, false);
    cr_assert_eq(pool_room(&pool), 16 * MIB);
}

Test(client_pool, hurried_entries_get_only_every_second_turn)
{
    struct client_pool pool = crowded_pool();
    struct pool_entry entries[3] = {0};
    for (int i = 0; i < 3; i++)
        cr_assert_eq(pool_ask(&pool, &entries[i], 30 * MIB, 0), POOL_WAIT);
    pool.client_bytes = 0;
    pool_hurry(&pool, &entries[1]);
    cr_assert_eq(pool_ask(&pool, &entries[1], 30 * MIB, 0), POOL_READY);
    pool_leave(&pool, &entries[1]);
    pool_hurry(&pool, &entries[2]);
    cr_assert_eq(pool_ask(&pool, &entries[2], 30 * MIB, 0), POOL_WAIT);
    cr_assert_eq(pool_ask(&pool, &entries[0], 30 * MIB, 0), POOL_READY);
}

Test(client_pool, the_delay_of_a_write_ends_for_a_whole_turn)
{
    struct client_pool pool = crowded_pool();
    pool.affordable = 10 * MIB;
    for (int second = 0; second < 5; second++) {
        cr_assert(pool_delays_write(&pool, 30 * MIB));
        cr_assert_not(pool_delays_write(&pool, MIB));
        cr_assert(pool_wants_memory(&pool));
        pass_seconds(&pool, 1, true);
    }
    cr_assert_not(pool_delays_write(&pool, 30 * MIB));
    cr_assert_not(pool_delays_write(&pool, 30 * MIB));
    pass_seconds(&pool, 1, true);
    cr_assert_not(pool_wants_memory(&pool));
    cr_assert(pool_delays_write(&pool, 30 * MIB));
}

Test(client_pool, a_large_process_gets_nobody_refused)
{
    struct client_pool pool = crowded_pool();
    struct pool_entry first = {0}, second = {0};
    pool.affordable = 4 * MIB;
    cr_assert_eq(pool_ask(&pool, &first, 10 * MIB, 0), POOL_WAIT);
    pass_seconds(&pool, 5, false);
    cr_assert_eq(pool_ask(&pool, &second, 10 * MIB, 0), POOL_WAIT);
    cr_assert_eq(pool_ask(&pool, &first, 10 * MIB, 0), POOL_READY);
}
