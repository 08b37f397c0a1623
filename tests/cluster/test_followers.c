#include <criterion/criterion.h>

#include "tests/cluster/driver_world.h"

/* When a leader sends entries to its followers, and when a follower applies them. */

TestSuite(followers, .fini = end, .timeout = 600);

/* The leader's WAL write ends before the followers answer, and no tick comes. */
static ticket_t put_with_quick_disk(const char *key)
{
    bool silent[] = {world.silent[2], world.silent[3]};
    ticket_t ticket = put(key, 3);
    silence(true);
    settle();
    world.silent[2] = silent[0];
    world.silent[3] = silent[1];
    settle();
    return ticket;
}

/* Peer 2 has answered first, so peer 3 is spare. */
static void begin_with_spare(void)
{
    begin_as_leader(false);
    run(100);
    cr_assert_eq(node_ticket(world.node, put_with_quick_disk("first")), TICKET_DONE);
    cr_assert_eq(world.has[3], group()->raft.last, "a write after a pause goes to all");
}

static void tick(void)
{
    pass(1);
    node_tick(world.node);
    settle();
}

Test(followers, get_a_heartbeat_after_each_pause_of_the_leader)
{
    begin_as_leader(false);
    world.node->membership.alone = false;
    for (int i = 0; i < 8; i++) {
        pass(300);
        if (i >= 4) cr_assert_eq(node_poll(world.node), OK); /* the pause was within a turn */
        node_tick(world.node);
        cr_assert(has_sent(2, WIRE_RAFT, RAFT_HEARTBEAT) && has_sent(3, WIRE_RAFT, RAFT_HEARTBEAT));
        settle();
    }
}

Test(followers, a_spare_follower_gets_its_entries_with_the_next_tick)
{
    begin_with_spare();
    uint64_t before = world.has[3];
    for (int i = 0; i < 3; i++)
        cr_assert_eq(node_ticket(world.node, put_with_quick_disk("key")), TICKET_DONE);
    cr_assert_eq(world.has[3], before);
    tick();
    cr_assert_eq(world.has[3], before + 3);
}

Test(followers, a_spare_follower_replaces_a_silent_one_with_the_next_tick)
{
    begin_with_spare();
    world.silent[2] = true;
    ticket_t ticket = put_with_quick_disk("key");
    cr_assert_eq(node_ticket(world.node, ticket), TICKET_WAITING);
    tick();
    cr_assert_eq(node_ticket(world.node, ticket), TICKET_DONE);
    cr_assert_eq(node_ticket(world.node, put_with_quick_disk("key")), TICKET_DONE);
}

Test(followers, no_follower_is_spare_while_the_leaders_disk_is_behind)
{
    begin_with_spare();
    (void)put("key", 3);
    node_turn_end(world.node, false);
    cr_assert_not(has_sent(3, WIRE_APPEND, 0));
    say(2, (struct raft_message){.type = RAFT_APPEND_REPLY, .index = group()->raft.last});
    node_turn_end(world.node, false);
    cr_assert(has_sent(3, WIRE_APPEND, 0));
}

Test(followers, a_spare_followers_copy_is_current_until_it_leaves_a_batch_unanswered)
{
    begin_with_spare();
    const struct raft_progress *peer = raft_progress_of(&group()->raft, 3);
    world.silent[3] = true;
    (void)put_with_quick_disk("key");
    group()->reported = group()->raft.commit;
    cr_assert_lt(peer->match, group()->reported);
    cr_assert(copy_of_peer_is_current(group(), peer));
    tick();
    cr_assert_not(copy_of_peer_is_current(group(), peer));
}

Test(followers, a_hand_over_to_a_spare_follower_waits_for_no_tick)
{
    begin_with_spare();
    (void)put_with_quick_disk("key");
    cr_assert_lt(world.has[3], group()->raft.last);
    cr_assert(group_transfer(group(), 3));
    settle();
    cr_assert(group()->raft.transfer_sent);
}

Test(followers, entries_wait_while_all_disks_write_and_go_when_the_first_has_ended)
{
    begin_with_spare();
    const struct raft_progress *peer = raft_progress_of(&group()->raft, 2);
    silence(true);
    (void)put("key", 3);
    node_turn_end(world.node, false);
    uint64_t next = peer->next;
    (void)put("key", 3);
    node_turn_end(world.node, false);
    cr_assert_eq(peer->next, next);
    turn();
    cr_assert_eq(peer->next, next + 1);
}

Test(followers, a_follower_applies_in_the_same_turn_after_its_write_has_begun)
{
    enum { TIME_SIZE = 8 };
    begin(2, false);
    uint8_t head[WIRE_RAFT_SIZE + 8], entry[ENTRY_WIRE_HEADER + TIME_SIZE] = {0};
    wire_encode_raft(head, &(struct raft_message){.type = RAFT_APPEND, .term = 1, .commit = 1});
    store_u64(head + WIRE_RAFT_SIZE, 1);
    (void)entry_wire_encode(entry, 1, ENTRY_EFFECTS, TIME_SIZE);
    deliver(1, WIRE_APPEND, bytes_of(head, sizeof head), bytes_of(entry, sizeof entry));
    cr_assert(group()->raft.commit == 1 && group()->applied == 0);
    turn();
    cr_assert(wal_in_flight(engine_wal(world.node->host.engine)));
    cr_assert_eq(group()->applied, 1);
}
