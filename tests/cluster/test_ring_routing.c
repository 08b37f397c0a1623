#include <criterion/criterion.h>

#include "cluster/node/membership/membership_internal.h"
#include "cluster/ring/wire.h"
#include "tests/cluster/driver_world.h"

/* A node that asks its way: the ring's owner of range 1 is node 2, and the test plays all others. */

enum { SELF = 3, OWNER = 2, NOT_LEADER = 2, HEAD = 16 };

static struct node_request requests[3];

static uint32_t unknown;

static void on_done(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    (void)request, (void)reply;
    unknown += outcome == NODE_UNKNOWN;
}

static void say_in_ring(struct chord_message message)
{
    uint8_t bytes[CHORD_WIRE_MAX];
    size_t size = chord_wire_encode(bytes, &message);
    deliver_to(0, OWNER, WIRE_RING, bytes_of(bytes, size), bytes_of(NULL, 0));
}

/* The owner's answer to the question who leads range 1. */
static void answer(uint64_t leader)
{
    say_in_ring((struct chord_message){
        .type = CHORD_FOUND, .request = 1, .value = leader, .count = 1, .nodes = {OWNER}});
    turn();
}

static void open_ring(void)
{
    begin(SELF, false);
    world.node->config.chord = true;
    for (uint16_t peer = 1; peer <= PEERS; peer++) {
        world.silent[peer] = true;
        peer_of(world.node, peer)->up = true;
    }
    run(50);
    say_in_ring((struct chord_message){.type = CHORD_NEIGHBOURS, .count = 1});
    memset(requests, 0, sizeof requests);
}

static void start(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        requests[i].done = on_done;
        cr_assert_eq(node_request_start(world.node, &requests[i], 1, bytes_of_text("x")), OK);
    }
    turn();
}

/* The ids of the requests that the peer was sent; returns how many. */
static uint32_t sent_to(uint16_t peer, uint64_t *ids)
{
    struct bytes rest = buffer_view(&world.sent[peer]);
    struct message message;
    uint32_t count = 0;
    while (message_next(&rest, &message) == OK) {
        if (message.type == WIRE_REQUEST) ids[count++] = load_u64(message.body.at);
    }
    return count;
}

static bool has_asked_the_ring(void)
{
    struct bytes rest = buffer_view(&world.sent[OWNER]);
    struct message message;
    struct chord_message decoded;
    bool asked = false;
    while (message_next(&rest, &message) == OK)
        asked = asked ||
            (message.type == WIRE_RING && chord_wire_decode(message.body, &decoded) == OK &&
                decoded.type == CHORD_FIND && decoded.purpose == CHORD_FOR_CLIENT);
    buffer_reset(&world.sent[OWNER], 0);
    return asked;
}

Test(ring_routing, requests_wait_for_the_answer_and_go_on_in_order, .fini = end)
{
    uint64_t ids[8];
    open_ring();
    start(3);
    cr_assert_eq(sent_to(1, ids) + sent_to(OWNER, ids), 0);
    cr_assert(has_asked_the_ring());
    answer(1);
    cr_assert_eq(sent_to(1, ids), 3);
    for (uint32_t i = 0; i < 3; i++)
        cr_assert_eq(ids[i], requests[i].id);
}

Test(ring_routing, who_does_not_lead_names_another, .fini = end)
{
    uint64_t ids[8];
    uint8_t reply[HEAD] = {0};
    open_ring();
    start(1);
    answer(1);
    cr_assert_eq(sent_to(1, ids), 1);
    store_u64(reply, ids[0]);
    store_u32(reply + 8, NOT_LEADER);
    store_u16(reply + 12, OWNER);
    deliver(1, WIRE_REPLY, bytes_of(reply, sizeof reply), bytes_of(NULL, 0));
    run(20);
    cr_assert_eq(sent_to(OWNER, ids), 1);
    cr_assert_eq(ids[0], requests[0].id);
}

/* The first request is answered so, and sent on. */
static void deny(uint16_t from, uint16_t newer)
{
    uint8_t reply[HEAD] = {0};
    store_u64(reply, requests[0].id);
    store_u32(reply + 8, NOT_LEADER);
    store_u16(reply + 12, newer);
    buffer_reset(&world.sent[1], 0);
    buffer_reset(&world.sent[OWNER], 0);
    deliver(from, WIRE_REPLY, bytes_of(reply, sizeof reply), bytes_of(NULL, 0));
    run(20);
}

Test(ring_routing, by_the_map_a_denial_does_not_make_a_reported_leader_forgotten, .fini = end)
{
    uint64_t ids[8];
    open_ring();
    world.node->config.chord = false;
    struct range_report *report = &world.node->host.reports[1];
    report->leader = 1;
    report->heard_ns = world.node->host.now_ns;
    start(1);
    deny(1, 1);
    cr_assert_eq(sent_to(1, ids), 1, "it is elected, and will serve in a moment");
    report->leader = OWNER;
    deny(1, 0);
    cr_assert_eq(sent_to(OWNER, ids), 1, "the report was faster than the denial");
    deny(OWNER, 0);
    cr_assert_eq(sent_to(1, ids) + sent_to(OWNER, ids), 0);
}

Test(ring_routing, who_still_speaks_is_not_passed_over, .fini = end)
{
    unknown = 0;
    open_ring();
    start(1);
    answer(1);
    for (int i = 0; i < 10; i++) {
        run(100);
        answer(OWNER); /* it has heard that another one leads */
        deliver(1, WIRE_REPLY, bytes_of("", 1), bytes_of(NULL, 0));
    }
    cr_assert_eq(unknown, 0);
    run(600);
    cr_assert_eq(unknown, 1, "now it is silent");
}

Test(ring_routing, a_member_that_was_removed_is_asked_no_more, .fini = end)
{
    uint64_t ids[8];
    open_ring();
    start(1);
    answer(1);
    cr_assert_eq(sent_to(1, ids), 1);
    node_request_cancel(world.node, &requests[0]);
    membership_set_address(world.node, 1, NULL);
    run(300); /* it does not ask again at once */
    (void)has_asked_the_ring();
    start(1);
    run(100);
    cr_assert_eq(sent_to(1, ids), 1);
    cr_assert(has_asked_the_ring());
}

Test(ring_routing, an_answer_that_helps_nobody_is_asked_for_again, .fini = end)
{
    uint64_t ids[8];
    open_ring();
    start(1);
    cr_assert(has_asked_the_ring());
    uint64_t useless[] = {0, 60000, SELF, 900};
    for (size_t i = 0; i < sizeof useless / sizeof useless[0]; i++) {
        answer(useless[i]);
        run(100);
        cr_assert(has_asked_the_ring(), "after %d", (int)useless[i]);
    }
    peer_of(world.node, 1)->up = false;
    answer(1);
    cr_assert_eq(sent_to(1, ids), 0, "there is no connection to it");
    peer_of(world.node, 1)->up = true;
    answer(1);
    cr_assert_eq(sent_to(1, ids), 1);
}

Test(ring_routing, a_leader_whose_connection_breaks_is_forgotten, .fini = end)
{
    uint64_t ids[8];
    open_ring();
    requests[0].read_only = true;
    start(1);
    answer(1);
    cr_assert_eq(sent_to(1, ids), 1);
    has_asked_the_ring();
    membership_event(world.node, 1, NET_PEER_DOWN);
    run(300);
    cr_assert(has_asked_the_ring());
    answer(OWNER);
    cr_assert_eq(sent_to(OWNER, ids), 1);
}

/* A write that was under way to it when it ended would have an unknown outcome. */
Test(ring_routing, who_has_said_that_it_stops_is_asked_no_more, .fini = end)
{
    uint64_t ids[8];
    open_ring();
    start(1);
    answer(1);
    node_request_cancel(world.node, &requests[0]);
    deliver(1, WIRE_STOPPING, bytes_of(NULL, 0), bytes_of(NULL, 0));
    run(300);
    start(1);
    answer(1);
    cr_assert_eq(sent_to(1, ids), 1, "only the first one");
    answer(OWNER);
    cr_assert_eq(sent_to(OWNER, ids), 1);
}

Test(ring_routing, by_the_map_a_request_waits_while_the_reported_leader_is_gone, .fini = end)
{
    uint64_t ids[8];
    open_ring();
    world.node->config.chord = false;
    struct range_report *report = &world.node->host.reports[1];
    deliver(1, WIRE_STOPPING, bytes_of(NULL, 0), bytes_of(NULL, 0));
    report->leader = 1;
    report->heard_ns = world.node->host.now_ns;
    start(1);
    run(20);
    cr_assert_eq(sent_to(1, ids), 0);
    report->leader = OWNER;
    run(300);
    cr_assert_eq(sent_to(OWNER, ids), 1);
}

Test(ring_routing, a_report_counts_more_than_an_answer_that_was_just_denied, .fini = end)
{
    uint64_t ids[8];
    open_ring();
    start(1);
    answer(1);
    deny(1, 0);
    struct range_report *report = &world.node->host.reports[1];
    report->leader = OWNER;
    report->heard_ns = world.node->host.now_ns;
    answer(1);
    cr_assert_eq(sent_to(1, ids), 0);
    cr_assert_eq(sent_to(OWNER, ids), 1);
}

Test(ring_routing, by_the_map_a_replica_that_was_left_out_follows_a_denial, .fini = end)
{
    uint64_t ids[8];
    open_ring();
    world.node->config.chord = false;
    group_make(&world.node->host, 1)->stale_ns = world.node->host.now_ns;
    struct range_report *report = &world.node->host.reports[1];
    report->leader = 1;
    report->heard_ns = world.node->host.now_ns;
    start(1);
    deny(1, OWNER);
    cr_assert_eq(sent_to(OWNER, ids), 1);
}
