#include <criterion/criterion.h>

#include "cluster/node/rpc/request_internal.h"
#include "tests/cluster/driver_world.h"

/* The leader's side of a large reply. Peer 2 is the origin. */

enum { LARGE = 64 };

static bool reply_much(void *ctx, struct node_execution *execution)
{
    (void)ctx;
    memset(buffer_reserve(execution->reply, LARGE), 'x', LARGE);
    buffer_wrote(execution->reply, LARGE);
    return true;
}

static void begin_with_offers(void)
{
    begin_as_leader(true);
    world.node->config.execute = reply_much;
    world.node->config.offer_bytes = LARGE / 2;
    world.silent[2] = true;
}

static void ask(void)
{
    uint8_t head[REQUEST_HEAD] = {1};
    store_u32(head + 8, REQUEST_READ_ONLY | REQUEST_OFFERS_MEDIUM);
    deliver(2, WIRE_REQUEST, bytes_of(head, sizeof head), bytes_of_text("get"));
    settle();
}

static void tell(enum net_event event)
{
    membership_event(world.node, 2, event);
    settle();
}

Test(offer, a_reply_is_offered_to_an_origin_that_the_leader_is_still_connecting_to, .fini = end)
{
    begin_with_offers();
    tell(NET_PEER_DOWN);
    ask();
    tell(NET_PEER_UP);
    cr_assert(has_sent(2, WIRE_REPLY, 0));
    cr_assert_eq(world.node->requests.replies.count, 1);
}

Test(offer, an_offer_ends_with_the_connection_to_its_origin, .fini = end)
{
    begin_with_offers();
    tell(NET_PEER_UP);
    ask();
    cr_assert_eq(world.node->requests.replies.count, 1);
    tell(NET_PEER_DOWN);
    cr_assert_eq(world.node->requests.replies.count, 0);
}

Test(offer, an_offer_times_out_if_its_origin_is_never_connected, .fini = end)
{
    begin_with_offers();
    tell(NET_PEER_DOWN);
    ask();
    run(world.node->config.deadline_ms + 100);
    cr_assert_eq(world.node->requests.replies.count, 0);
}
