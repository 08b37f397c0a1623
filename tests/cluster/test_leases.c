#include <criterion/criterion.h>

#include "tests/cluster/driver_world.h"

/* When a leader answers a read without a round of heartbeats. */

TestSuite(leases, .fini = end, .timeout = 600);

static ticket_t read_ticket(void)
{
    return node_read_ticket(world.node, 1, NODE_COMMITTED);
}

Test(leases, a_lease_is_measured_at_the_moment_of_the_answer)
{
    begin_as_leader(true);
    ticket_t ticket = read_ticket();
    settle();
    cr_assert(ticket == 0 || node_ticket(world.node, ticket) == TICKET_DONE);
    node_turn_begin(world.node);
    cr_assert_eq(read_ticket(), 0, "a majority has just answered");
    /* the process stands still in the middle of a turn */
    pass(5000);
    ticket = read_ticket();
    cr_assert_neq(ticket, 0, "somebody else may lead by now");
    silence(true);
    settle();
    cr_assert_eq(node_ticket(world.node, ticket), TICKET_WAITING);
}

Test(leases, a_voter_that_slept_refuses_its_vote_while_the_lease_lasts_that_counts_on_it)
{
    begin(2, true);
    run(1500);
    uint64_t term = 5;
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .term = term, .round = 1});
    cr_assert_eq(group()->raft.leader, 1);
    pass(5000);
    /* sent a moment ago, and the leader counts on the answer; the last tick was before the sleep */
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .term = term, .round = 2});
    node_tick(world.node);
    silence(true);
    pass(500);
    struct raft_message vote = {.type = RAFT_VOTE, .term = term + 1, .index = 9, .log_term = term};
    say(3, vote);
    cr_assert_eq(group()->raft.term, term, "the lease of node 1 may still run");
    cr_assert_eq(group()->raft.vote, 0);
    pass(200);
    say(3, vote);
    cr_assert_eq(group()->raft.vote, 3);
}

Test(leases, a_lease_does_not_outlast_a_sleep)
{
    begin_as_leader(true);
    run(200);
    cr_assert(raft_lease_valid(&group()->raft, host_lease_ms(&world.node->host)));
    silence(true);
    pass(5000);
    node_tick(world.node);
    cr_assert_not(raft_lease_valid(&group()->raft, host_lease_ms(&world.node->host)));
}

static bool answer_read(void *ctx, struct node_execution *execution)
{
    (void)ctx;
    execution->ticket = node_read_ticket(world.node, execution->range, NODE_COMMITTED);
    return true;
}

/* Whether peer 2 gets its answer although nobody confirms that this node still leads. */
static bool reads_at_once(uint32_t vouched)
{
    enum { READ_ONLY = 1 };
    uint8_t head[16] = {7};
    store_u32(head + 8, READ_ONLY);
    store_u32(head + 12, vouched);
    buffer_reset(&world.sent[2], 0);
    deliver(2, WIRE_REQUEST, bytes_of(head, sizeof head), bytes_of(NULL, 0));
    turn();
    return has_sent(2, WIRE_REPLY, 0);
}

Test(leases, a_read_needs_no_round_if_its_sender_vouches_for_the_leader)
{
    begin_as_leader(false);
    world.node->config.execute = answer_read;
    settle();
    silence(true);
    uint32_t term = (uint32_t)group()->raft.term;
    cr_assert(reads_at_once(term));
    cr_assert_not(reads_at_once(term + 1));
    cr_assert_not(reads_at_once(0));
    peer_of(world.node, 2)->confirms = false;
    cr_assert_not(reads_at_once(term), "perhaps an older copy of that node");
    node_turn_end(world.node, false);
}
