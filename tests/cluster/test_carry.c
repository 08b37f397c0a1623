#include <criterion/criterion.h>
#include <stdio.h>

#include "tests/cluster/driver_world.h"

/* Entries that wait for a majority, in a log that others fill. */

TestSuite(carry, .fini = end, .timeout = 600);

/* A key of the range, with a number. */
static const char *key_in(uint16_t range, int number)
{
    static char key[32];
    for (int i = 0;; i++) {
        snprintf(key, sizeof key, "%d.%d", number, i);
        if (node_range_of(world.node, 0, bytes_of_text(key)) == range) return key;
    }
}

/* Puts a large value into range 2, which this node has alone; the log has room for some hundred. */
static void fill_log(int i)
{
    enum err err;
    for (int tries = 0; (err = node_admit(world.node, 16000)) != OK; tries++) {
        cr_assert_lt(tries, 500, "write %d: %s", i, err_name(err));
        (void)engine_checkpoint_step(world.node->host.engine);
        run(10);
    }
    (void)put(key_in(2, i % 50), 16000);
    run(10);
}

Test(carry, a_range_without_a_majority_does_not_fill_the_log_of_all)
{
    world.ranges = 2;
    begin_as_leader(false);
    silence(true);
    for (int i = 0; i < 3; i++)
        (void)put(key_in(1, i), 100 + (size_t)i);
    turn();
    run(3000);
    uint64_t last = group()->raft.last, applied = group()->applied;
    cr_assert_gt(last, applied);
    /* more than the log may have */
    for (int i = 0; i < 800; i++)
        fill_log(i);
    cr_assert_eq(group()->raft.last, last);
    cr_assert_eq(group()->applied, applied);
    cr_assert_gt(world.node->host.log.trimmed, 400);
    restart();
    cr_assert_eq(group()->raft.last, last, "what was carried forward is there after a restart");
    /* a leader comes to be, and says that it is committed */
    say(2,
        (struct raft_message){
            .type = RAFT_HEARTBEAT, .term = group()->raft.term + 1, .commit = last});
    turn();
    cr_assert_eq(group()->applied, last);
    struct value value;
    cr_assert_eq(node_get(world.node, NODE_COMMITTED, 0, bytes_of_text(key_in(1, 2)), &value), OK);
    cr_assert_eq(value.bytes.size, 102);
}

Test(carry, entries_stay_where_they_are_when_what_was_carried_forward_was_applied_meanwhile)
{
    world.ranges = 2;
    begin_as_leader(false);
    silence(true);
    (void)put(key_in(1, 0), 10);
    for (int i = 0; group()->carried_lsn == 0; i++) {
        cr_assert_lt(i, 800);
        fill_log(i);
        say(2,
            (struct raft_message){
                .type = RAFT_HEARTBEAT_REPLY, .round = group()->raft.round, .index = world.has[2]});
    }
    /* the peers have all of it, and much more, before the copy is on this node's disk */
    silence(false);
    lsn_t carried = group()->carried_lsn;
    cr_assert_gt(carried, world.node->host.log.durable);
    for (int i = 0; i < 200; i++)
        (void)put(key_in(1, i), 10);
    settle();
    cr_assert_gt(group()->applied, group()->carried_last + 100);
    silence(true);
    (void)put(key_in(1, 0), 10);
    run(100);
    cr_assert_eq(group()->carried_lsn, 0);
    cr_assert_gt(entries_get(&group()->entries, group()->raft.last)->lsn, carried);
}
