#include <criterion/criterion.h>
#include <stdio.h>

#include "tests/cluster/driver_world.h"

/* Writers that are faster than the checkpoint or the disk. */

TestSuite(write_pace, .fini = end, .timeout = 600);

Test(write_pace, writers_are_slowed_down_and_never_wait_for_a_whole_checkpoint)
{
    enum { BATCH = 20, VALUE = 100, STEP_EVERY_MS = 400, SECONDS = 20 };
    struct engine_stats stats;
    char key[16];
    uint32_t written = 0;
    ticket_t ticket = 0;
    begin(SELF_LEADS, false);
    lead();
    for (int ms = 0; ms < SECONDS * 1000; ms++) {
        if (ms % STEP_EVERY_MS == 0) (void)engine_checkpoint_step(world.node->host.engine);
        pass(1);
        turn();
        if (node_ticket(world.node, ticket) == TICKET_WAITING || node_holds_writes(world.node, 1))
            continue;
        for (int i = 0; i < BATCH; i++) {
            cr_assert_eq(node_admit(world.node, VALUE), OK, "after %d ms", ms);
            snprintf(key, sizeof key, "%u", written++);
            ticket = put(key, VALUE);
        }
    }
    engine_stats(world.node->host.engine, &stats);
    cr_assert_gt(stats.checkpoints, 5);
    cr_assert_gt(stats.throttled, 0);
}

Test(write_pace, a_busy_leader_with_a_slow_disk_goes_on)
{
    begin_as_leader(false);
    uint64_t term = group()->raft.term;
    sim_disk_set_latency(world.disk, 300ull * MILLISECOND, 300ull * MILLISECOND);
    for (int i = 0; i < 800; i++) {
        if (i % 5 == 0) (void)put("a", 10);
        run(10); /* there is always something that is not durable yet */
        cr_assert(node_serves(world.node, 1));
    }
    cr_assert_eq(group()->raft.term, term);
}

Test(write_pace, a_leader_whose_disk_takes_nothing_hands_over)
{
    begin_as_leader(false);
    sim_disk_set_latency(world.disk, 60000ull * MILLISECOND, 60000ull * MILLISECOND);
    (void)put("a", 10);
    run(1500);
    cr_assert_eq(group()->raft.transfer_to, 0);
    run(700);
    cr_assert_neq(group()->raft.transfer_to, 0);
}
