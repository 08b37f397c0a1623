#include <criterion/criterion.h>
#include <stdio.h>

#include "cluster/node/membership/membership_internal.h"
#include "tests/cluster/driver_world.h"

/* A member without a replica of range 0, as there are where there are more than five: node 2, which hears of the
 * cluster by digests. It has no replica of range 1 either. Node 1 has the table, and the test plays all others. */

enum { SELF = 2, INFORMED = 1, LEADER = 3 };

static void join_table(uint16_t number)
{
    struct member member = {.number = number,
        .state = MEMBER_MEMBER,
        .joined = true,
        .incarnation = 1,
        .boot = 1,
        .weight = PLACE_WEIGHT_ONE};
    snprintf(member.name, sizeof member.name, "n%u", number);
    snprintf(member.peer, sizeof member.peer, "10.0.0.1:1");
    char key[MEMBERS_KEY_MAX];
    uint8_t value[MEMBERS_VALUE_MAX];
    members_key(number, key);
    struct bytes bytes = bytes_of(value, member_encode(&member, value));
    cr_assert_eq(members_apply(&world.node->membership.table, 1, bytes_of_text(key), &bytes), OK);
}

static void begin_outside(void)
{
    begin(SELF, false);
    for (uint16_t peer = 1; peer <= PEERS; peer++) {
        world.silent[peer] = true;
        peer_of(world.node, peer)->up = true;
        join_table(peer);
    }
    world.node->membership.informed[0] = INFORMED;
    world.node->membership.informed_count = 1;
}

/* A digest: who leads the range, and so much else that the next one is not asked for within `wait_ms`. */
static void tell(uint16_t range, uint16_t leader, uint32_t wait_ms)
{
    enum { REPORT = 72 + 16, LOAD = 40, BYTES_PER_MS = 64 };
    struct buffer digest = {0};
    uint8_t report[8 + REPORT] = {0}, load[8 + LOAD] = {0};
    store_u16(report, range);
    store_u16(report + 2, leader);
    store_u16(report + 6, REPORT);
    store_u64(report + 8, 5); /* term */
    store_u64(report + 8 + 48, 1); /* replicas */
    store_u64(report + 8 + 64, 1);
    store_u64(report + 8 + 72, leader | 1 << 16);
    cr_assert_eq(buffer_append(&digest, report, sizeof report), OK);
    store_u16(load, 0xffff);
    store_u16(load + 2, LEADER);
    store_u16(load + 6, LOAD);
    while (buffer_view(&digest).size < wait_ms * BYTES_PER_MS)
        cr_assert_eq(buffer_append(&digest, load, sizeof load), OK);
    deliver_to(0, INFORMED, WIRE_DIGEST, bytes_of(NULL, 0), buffer_view(&digest));
    buffer_deinit(&digest);
}

static uint32_t sent(uint16_t peer, uint16_t type)
{
    struct bytes rest = buffer_view(&world.sent[peer]);
    struct message message;
    uint32_t count = 0;
    while (message_next(&rest, &message) == OK)
        count += message.type == type;
    buffer_reset(&world.sent[peer], 0);
    return count;
}

Test(outsider, who_knows_nothing_asks_everybody_in_turn, .fini = end)
{
    begin(SELF, false);
    for (uint16_t peer = 1; peer <= 5; peer++) {
        peer_of(world.node, peer)->addressed = true;
        if (peer <= PEERS) world.silent[peer] = true;
    }
    run(5000);
    cr_assert_gt(sent(INFORMED, WIRE_TABLE_WANTED), 0);
    cr_assert_gt(sent(LEADER, WIRE_TABLE_WANTED), 0);
}

Test(outsider, it_asks_whether_it_still_belongs_when_it_hears_nothing, .fini = end)
{
    begin_outside();
    tell(META_RANGE, INFORMED, 0);
    run(2000);
    (void)sent(LEADER, WIRE_ANNOUNCE);
    tell(META_RANGE, INFORMED, 0);
    run(3000);
    cr_assert_eq(sent(LEADER, WIRE_ANNOUNCE), 0, "all is well");
    run(5000);
    cr_assert_gt(sent(LEADER, WIRE_ANNOUNCE), 0, "it may have been removed");
}

Test(outsider, a_leader_is_known_until_the_next_digest, .fini = end)
{
    begin_outside();
    tell(1, LEADER, 10000);
    run(9000);
    cr_assert_eq(node_range_leader(world.node, 1), LEADER);
    peer_of(world.node, LEADER)->up = false;
    cr_assert_eq(node_range_leader(world.node, 1), 0, "it died, and another one leads by now");
    peer_of(world.node, LEADER)->up = true;
    run(6000);
    cr_assert_eq(node_range_leader(world.node, 1), 0);
}

static void on_done(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    (void)request, (void)outcome, (void)reply;
}

Test(outsider, whoever_shall_have_the_range_is_asked_who_leads, .fini = end)
{
    begin_outside();
    world.node->membership.placement[1] =
        (struct place_range){.nodes = {INFORMED, LEADER}, .count = 2, .leader = INFORMED};
    peer_of(world.node, INFORMED)->up = false;
    struct node_request request = {.done = on_done};
    cr_assert_eq(node_request_start(world.node, &request, 1, bytes_of_text("x")), OK);
    turn();
    cr_assert_eq(sent(LEADER, WIRE_REQUEST), 1);
    node_request_cancel(world.node, &request);
}

Test(outsider, a_replica_that_may_have_been_left_out_asks_them_too, .fini = end)
{
    begin_outside();
    cr_assert_not_null(group_make(&world.node->host, 1));
    world.node->membership.placement[1] =
        (struct place_range){.nodes = {LEADER}, .count = 1, .leader = LEADER};
    struct node_request request = {.done = on_done};
    cr_assert_eq(node_request_start(world.node, &request, 1, bytes_of_text("x")), OK);
    turn();
    cr_assert_eq(sent(LEADER, WIRE_REQUEST), 1);
    node_request_cancel(world.node, &request);
}

Test(outsider, a_write_that_comes_before_the_member_table_gets_a_receipt, .fini = end)
{
    begin(SELF, false);
    world.silent[LEADER] = true;
    peer_of(world.node, LEADER)->up = peer_of(world.node, LEADER)->addressed = true;
    tell(1, LEADER, 0);
    struct node_request request = {.done = on_done, .once = true};
    cr_assert_eq(node_request_start(world.node, &request, 1, bytes_of_text("x")), OK);
    run(50);
    cr_assert_eq(sent(LEADER, WIRE_REQUEST), 0);
    join_table(LEADER);
    world.node->membership.table.level = LEVEL_PROGRAMS;
    uint16_t of_a_later_write = receipt_take(world.node, 1, true);
    receipt_give_back(world.node, 1, of_a_later_write);
    run(50);
    cr_assert_eq(sent(LEADER, WIRE_REQUEST), 1);
    cr_assert(request.receipt != 0 && request.receipt != of_a_later_write);
    node_request_cancel(world.node, &request);
}

/* The cluster has grown beyond five members and has dropped this node from ranges 0 and 1. No leader tells it so. */
Test(outsider, a_member_that_was_dropped_unawares_finds_the_leader, .fini = end)
{
    begin_outside();
    struct node_membership *membership = &world.node->membership;
    membership->informed[membership->informed_count++] = SELF;
    cr_assert_not_null(group_make(&world.node->host, 1));
    run(600);
    cr_assert_eq(swim_set_member(&membership->swim, INFORMED, 1), OK);
    cr_assert_eq(sent(INFORMED, WIRE_DIGEST_WANTED), 0);
    struct node_request request = {.done = on_done};
    cr_assert_eq(node_request_start(world.node, &request, 1, bytes_of_text("x")), OK);
    run(200);
    cr_assert_eq(sent(INFORMED, WIRE_DIGEST_WANTED), 1);
    run(200);
    cr_assert_eq(sent(INFORMED, WIRE_TABLE_WANTED), 1, "the leader may be a new member");
    tell(1, LEADER, 0);
    run(20);
    cr_assert_eq(sent(LEADER, WIRE_REQUEST), 1);
    node_request_cancel(world.node, &request);
}
