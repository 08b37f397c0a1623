#include <criterion/criterion.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/buffer.h"
#include "base/prng.h"
#include "modules/pubsub/core/pubsub.h"

/* Three cores on a network that loses and reorders packets. Each node has one subscriber. A message is its publisher's
 * number and a count, padded. */

#define NODES 3
enum { MESSAGE_SIZE = 9 };

struct member {
    uint16_t number;
    uint64_t start;
    struct pubsub *pubsub;
    struct subscriber subscriber;
    bool hangs, cut, is_busy;
    uint32_t gaps;
    uint32_t setting;
    uint64_t published;
    uint64_t last[NODES + 1], got[NODES + 1]; /* by publisher; over all of its starts */
};

struct packet {
    uint16_t from, to;
    struct buffer bytes;
};

static struct world {
    struct member members[NODES + 1];
    ARRAY(struct packet) packets;
    struct prng chance;
    uint64_t now_ns, told;
    uint32_t lost, late; /* of a hundred packets */
} world;

#define NAME(text) bytes_of_text(text)

static uint64_t on_now(void *ctx)
{
    (void)ctx;
    return world.now_ns;
}

static uint16_t on_peers(void *ctx)
{
    (void)ctx;
    return NODES;
}

static enum peer_state on_peer_state(void *ctx, uint16_t number)
{
    const struct member *member = ctx;
    if (member->cut || world.members[number].cut) return PEER_AWAY;
    return world.members[number].is_busy ? PEER_BUSY : PEER_REACHED;
}

static void on_tell(void *ctx, uint16_t to, struct bytes head, struct bytes body)
{
    const struct member *member = ctx;
    world.told++;
    if (on_peer_state(ctx, to) == PEER_AWAY || prng_below(&world.chance, 100) < world.lost) return;
    struct packet *packet = ARRAY_ADD(&world.packets);
    *packet = (struct packet){.from = member->number, .to = to};
    (void)!buffer_append(&packet->bytes, head.at, head.size);
    (void)!buffer_append(&packet->bytes, body.at, body.size);
}

static void on_deliver(
    void *ctx, struct subscriber *subscriber, const struct pubsub_message *message)
{
    struct member *member = ctx;
    uint8_t from = message->payload.at[0];
    uint64_t count = load_u64(message->payload.at + 1);
    (void)subscriber;
    if (message->kind == TOPIC_PATTERN) return;
    if (count <= member->last[from])
        cr_assert_fail("message %lu after %lu: twice, or out of order", count, member->last[from]);
    member->last[from] = count;
    member->got[from]++;
}

static void on_setting(void *ctx, uint32_t setting)
{
    struct member *member = ctx;
    member->setting = setting;
}

static void on_wake(void *ctx)
{
    (void)ctx;
}

static void on_gap(void *ctx, struct subscriber *subscriber)
{
    struct member *member = ctx;
    cr_assert_eq(subscriber, &member->subscriber);
    member->gaps++;
}

static void stop(struct member *member)
{
    struct bytes name;
    for (enum topic_kind kind = 0; kind < TOPIC_KINDS; kind++) {
        while (subscriber_oldest(&member->subscriber, kind, &name))
            pubsub_unsubscribe(member->pubsub, &member->subscriber, kind, name);
    }
    pubsub_free(member->pubsub);
}

static struct member *restart(uint16_t number)
{
    struct member *member = &world.members[number];
    stop(member);
    member->number = number;
    member->setting = 0;
    member->pubsub = pubsub_new(&(struct pubsub_config){member, number, ++member->start, 1, on_now,
        on_peers, on_peer_state, on_tell, on_deliver, on_setting, on_wake, on_gap});
    return member;
}

/* A millisecond for each. */
static void turns(int count)
{
    for (; count > 0; count--) {
        size_t kept = 0;
        world.now_ns += 1000000;
        for (size_t i = 0; i < world.packets.count; i++) {
            struct packet packet = world.packets.at[i];
            struct member *to = &world.members[packet.to];
            if (to->hangs || prng_below(&world.chance, 100) < world.late) {
                world.packets.at[kept++] = packet;
                continue;
            }
            pubsub_told(to->pubsub, packet.from, buffer_view(&packet.bytes));
            buffer_deinit(&packet.bytes);
        }
        world.packets.count = kept;
        for (struct member *member = &world.members[1]; member <= &world.members[NODES]; member++) {
            if (member->hangs) continue;
            pubsub_turn(member->pubsub);
            pubsub_flush(member->pubsub);
        }
    }
}

static bool is_confirmed(const struct member *member)
{
    return pubsub_confirmed(member->pubsub) == pubsub_changes(member->pubsub);
}

/* Returns how many milliseconds the others have taken to confirm it. */
static int subscribe(struct member *member, enum topic_kind kind, const char *name)
{
    int took = 0;
    cr_assert(pubsub_subscribe(member->pubsub, &member->subscriber, kind, NAME(name)));
    for (; !is_confirmed(member) && took < 5000; took++)
        turns(1);
    return took;
}

static uint64_t publish(struct member *member, size_t size)
{
    static uint8_t payload[300 << 10];
    payload[0] = (uint8_t)member->number;
    store_u64(payload + 1, ++member->published);
    return pubsub_publish(member->pubsub, TOPIC_CHANNEL, NAME("news"), bytes_of(payload, size));
}

static void begin(void)
{
    world = (struct world){.now_ns = 1000000000};
    prng_init(&world.chance, 1);
    for (uint16_t number = 1; number <= NODES; number++)
        restart(number);
}

static void end(void)
{
    for (uint16_t number = 1; number <= NODES; number++)
        stop(&world.members[number]);
    for (size_t i = 0; i < world.packets.count; i++)
        buffer_deinit(&world.packets.at[i].bytes);
    free(world.packets.at);
}

static struct member *const one = &world.members[1], *const two = &world.members[2],
                            *const three = &world.members[3];

TestSuite(pubsub, .init = begin, .fini = end);

Test(pubsub, what_is_confirmed_counts_on_every_node_and_then_all_is_silent)
{
    world.late = 50;
    cr_assert_gt(subscribe(one, TOPIC_CHANNEL, "news"), 0);
    cr_assert_eq(publish(three, MESSAGE_SIZE), 1);
    subscribe(one, TOPIC_PATTERN, "n*");
    subscribe(two, TOPIC_PATTERN, "n*");
    subscribe(two, TOPIC_SHARD, "news");
    cr_assert_eq(publish(three, MESSAGE_SIZE), 3);
    cr_assert_eq(pubsub_count(three->pubsub, TOPIC_CHANNEL, NAME("news"), false), 1);
    cr_assert_eq(pubsub_count(three->pubsub, TOPIC_CHANNEL, NAME("news"), true), 0);
    turns(200);
    cr_assert_eq(one->got[3], 2);
    cr_assert_eq(two->got[3], 0);
    uint64_t told = world.told;
    turns(2000);
    cr_assert_eq(world.told, told);
}

Test(pubsub, lost_and_late_packets_lose_no_message)
{
    for (uint16_t number = 1; number <= NODES; number++)
        subscribe(&world.members[number], TOPIC_CHANNEL, "news");
    world.lost = 10;
    world.late = 30;
    for (int i = 0; i < 2000; i++) {
        struct member *member = &world.members[1 + prng_below(&world.chance, NODES)];
        if (pubsub_is_ready(member->pubsub))
            publish(member, i % 100 == 0 ? 300 << 10 : MESSAGE_SIZE);
        turns(1);
    }
    turns(2000);
    for (uint16_t from = 1; from <= NODES; from++) {
        cr_assert_eq(pubsub_stats(world.members[from].pubsub).queued_bytes, 0);
        for (uint16_t to = 1; to <= NODES; to++)
            cr_assert_eq(world.members[to].got[from], world.members[from].published);
    }
}

/* on_deliver() judges. */
Test(pubsub, nothing_comes_twice_whoever_restarts_or_is_cut_off)
{
    world.lost = 20;
    world.late = 60;
    for (int i = 0; i < 20000; i++) {
        uint16_t number = (uint16_t)(1 + prng_below(&world.chance, NODES));
        struct member *member = &world.members[number];
        uint64_t luck = prng_below(&world.chance, 200);
        if (luck == 0) restart(number);
        if (luck <= 3) member->cut = luck == 1;
        if (luck == 4) world.now_ns += 40000000000;
        (void)pubsub_subscribe(member->pubsub, &member->subscriber, TOPIC_CHANNEL, NAME("news"));
        publish(member, MESSAGE_SIZE);
        turns(1);
    }
    one->cut = two->cut = three->cut = false;
    world.lost = 0;
    turns(1000);
    for (uint16_t number = 1; number <= NODES; number++)
        subscribe(&world.members[number], TOPIC_CHANNEL, "news");
    for (uint16_t from = 1; from <= NODES; from++) {
        cr_assert_eq(publish(&world.members[from], MESSAGE_SIZE), NODES);
        turns(500);
        for (uint16_t to = 1; to <= NODES; to++)
            cr_assert_eq(world.members[to].last[from], world.members[from].published);
    }
}

Test(pubsub, a_node_that_has_started_hears_the_others_before_it_publishes)
{
    subscribe(one, TOPIC_CHANNEL, "news");
    subscribe(two, TOPIC_CHANNEL, "news");
    pubsub_set(one->pubsub, 7, 1000);
    turns(10);
    restart(two->number);
    cr_assert_not(pubsub_is_ready(two->pubsub));
    while (!pubsub_is_ready(two->pubsub))
        turns(1);
    cr_assert_eq(two->setting, 7);
    cr_assert_eq(publish(two, MESSAGE_SIZE), 1);
    turns(10);
    cr_assert_eq(
        publish(three, MESSAGE_SIZE), 1, "the subscriber of its last start counts no more");
}

Test(pubsub, a_node_that_hangs_is_waited_for_once_and_costs_bounded_memory)
{
    subscribe(three, TOPIC_CHANNEL, "news");
    three->hangs = true;
    int took = subscribe(one, TOPIC_CHANNEL, "news");
    cr_assert(took >= 900 && took <= 1100, "%d ms", took);
    cr_assert_leq(subscribe(one, TOPIC_CHANNEL, "more"), 5);
    for (int i = 0; i < 1300; i++) {
        if (pubsub_is_ready(two->pubsub)) publish(two, 100 << 10);
        turns(1);
        if (i == 500) cr_assert_lt(two->published, 30, "it waits as long as there is hope");
    }
    turns(10);
    cr_assert_gt(two->published, 200);
    cr_assert_eq(one->got[2], two->published);
    cr_assert_lt(pubsub_stats(two->pubsub).queued_bytes, 9 << 20);
    three->hangs = false;
    turns(200);
    cr_assert_eq(three->got[2] + pubsub_stats(two->pubsub).dropped, two->published);
    cr_assert_eq(three->gaps, 1);
    cr_assert_eq(one->gaps, 0);
}

Test(pubsub, publishers_wait_for_a_busy_node_but_subscribers_do_not)
{
    subscribe(three, TOPIC_CHANNEL, "news");
    three->hangs = three->is_busy = true;
    cr_assert_leq(subscribe(one, TOPIC_CHANNEL, "more"), 1100);
    for (int i = 0; i < 60000; i++) {
        if (pubsub_is_ready(two->pubsub)) cr_assert_eq(publish(two, 100 << 10), 1);
        turns(1);
    }
    cr_assert_lt(two->published, 30);
    three->hangs = three->is_busy = false;
    turns(200);
    cr_assert(pubsub_is_ready(two->pubsub));
    cr_assert_eq(three->got[2], two->published);
    cr_assert_eq(three->gaps, 0);
}

Test(pubsub, a_drop_is_reported_only_to_the_subscribers_of_its_topics)
{
    subscribe(one, TOPIC_PATTERN, "n*");
    subscribe(one, TOPIC_CHANNEL, "news");
    subscribe(one, TOPIC_CHANNEL, "other");
    while (pubsub_stats(two->pubsub).dropped < 3)
        publish(two, 300 << 10);
    turns(500);
    cr_assert_eq(one->gaps, 2, "once for the channel, and once for the pattern");
}

Test(pubsub, a_counted_message_that_a_long_cut_loses_is_reported)
{
    subscribe(three, TOPIC_CHANNEL, "news");
    cr_assert_eq(publish(one, MESSAGE_SIZE), 1);
    turns(10);
    cr_assert_eq(publish(two, MESSAGE_SIZE), 1);
    three->cut = true;
    turns(31000);
    three->cut = false;
    turns(200);
    cr_assert_eq(three->got[2], 0);
    cr_assert_eq(three->gaps, 1, "the first node has lost nothing");
}

Test(pubsub, the_subscribers_of_a_restarted_node_have_missed_nothing)
{
    subscribe(three, TOPIC_CHANNEL, "news");
    three->cut = true;
    publish(two, MESSAGE_SIZE);
    turns(31000);
    restart(three->number)->cut = false;
    subscribe(three, TOPIC_CHANNEL, "news");
    turns(200);
    cr_assert_eq(three->gaps, 0);
}

Test(pubsub, a_node_that_is_away_is_neither_counted_nor_waited_for)
{
    subscribe(three, TOPIC_CHANNEL, "news");
    three->cut = true;
    turns(10);
    cr_assert_leq(subscribe(one, TOPIC_CHANNEL, "news"), 5);
    cr_assert_eq(publish(two, MESSAGE_SIZE), 1);
    three->cut = false;
    turns(200);
    cr_assert_eq(publish(three, MESSAGE_SIZE), 2);
    cr_assert_eq(three->got[2], 1, "a short absence loses nothing");
}

Test(pubsub, packets_that_are_cut_short_do_no_harm)
{
    subscribe(one, TOPIC_PATTERN, "n*");
    for (int i = 0; i < 3000; i++) {
        publish(two, MESSAGE_SIZE);
        if (i % 2 == 0) pubsub_subscribe(two->pubsub, &two->subscriber, TOPIC_SHARD, NAME("s"));
        if (i % 2 == 1) pubsub_unsubscribe(two->pubsub, &two->subscriber, TOPIC_SHARD, NAME("s"));
        turns(1);
        if (world.packets.count == 0) continue;
        struct buffer *bytes = &world.packets.at[0].bytes;
        bytes->size = prng_below(&world.chance, bytes->size);
    }
    turns(500);
    cr_assert_eq(pubsub_stats(one->pubsub).delivered, two->published);
}

/* ---- the order between nodes: the messages of one range count as those of publisher 0 ---- */

static struct pubsub_position position_of(
    const struct member *leader, uint64_t term, uint64_t count)
{
    return (struct pubsub_position){
        .range = 1, .node = leader->number, .epoch = term, .count = count};
}

static void publish_at(struct member *member, enum order_role role, struct pubsub_position position)
{
    uint8_t payload[MESSAGE_SIZE] = {0};
    store_u64(payload + 1, position.count);
    struct pubsub_message message = {
        .kind = TOPIC_CHANNEL, .channel = NAME("news"), .payload = bytes_of(payload, MESSAGE_SIZE)};
    pubsub_publish_at(member->pubsub, role, position, &message);
    if (role == ORDER_ORIGINAL) pubsub_pass(member->pubsub, position);
}

static void publish_plain(struct member *member, uint64_t count)
{
    uint8_t payload[MESSAGE_SIZE] = {0};
    store_u64(payload + 1, count);
    (void)pubsub_publish(
        member->pubsub, TOPIC_CHANNEL, NAME("news"), bytes_of(payload, MESSAGE_SIZE));
}

/* Node one leads in term 1, and all nodes have its first message. */
static void begin_first_term(void)
{
    for (uint16_t number = 1; number <= NODES; number++)
        subscribe(&world.members[number], TOPIC_CHANNEL, "news");
    publish_at(one, ORDER_ONLY, position_of(one, 1, 1));
    turns(10);
}

Test(pubsub, a_client_s_messages_keep_their_order_while_the_lead_moves)
{
    enum { TERMS = 30, ROUNDS = 5 };
    uint64_t count = 1;
    begin_first_term();
    world.lost = 5;
    world.late = 70;
    for (uint64_t term = 1; term <= TERMS; term++) {
        struct member *leader = &world.members[1 + (term - 1) % NODES];
        for (int i = 0; i < ROUNDS; i++) {
            publish_plain(two, ++count);
            struct pubsub_position mark = pubsub_mark(two->pubsub);
            if (leader != two) pubsub_await(leader->pubsub, mark);
            publish_at(leader, ORDER_ORIGINAL, position_of(leader, term, ++count));
            publish_at(two, ORDER_COPY, position_of(leader, term, count));
            turns(1);
        }
        pubsub_pass(leader->pubsub, position_of(leader, term, PUBSUB_TERM_END));
    }
    turns(3000);
    for (uint16_t number = 1; number <= NODES; number++) {
        cr_assert_eq(world.members[number].got[0], count);
        cr_assert_eq(world.members[number].gaps, 0);
    }
}

Test(pubsub, a_subscription_overtakes_the_records_that_wait)
{
    begin_first_term();
    pubsub_await(two->pubsub, position_of(one, 1, 5));
    cr_assert_lt(subscribe(two, TOPIC_CHANNEL, "late"), 10);
    cr_assert_eq(pubsub_audience(three->pubsub, TOPIC_CHANNEL, NAME("late")), 1);
}

Test(pubsub, a_subscription_is_not_confirmed_while_its_stream_waits_at_a_live_peer)
{
    begin_first_term();
    pubsub_await(two->pubsub, position_of(one, 1, 5));
    pubsub_await(two->pubsub, position_of(one, 1, 9));
    for (int i = 0; i < 4; i++)
        (void)publish(two, 300 << 10); /* more than the window */
    cr_assert_lt(subscribe(two, TOPIC_CHANNEL, "late"), 5000);
    cr_assert_eq(pubsub_audience(three->pubsub, TOPIC_CHANNEL, NAME("late")), 1);
}

Test(pubsub, copies_keep_their_places_if_the_leader_passes_them_without_originals)
{
    begin_first_term();
    publish_at(two, ORDER_COPY, position_of(one, 1, 2));
    publish_plain(two, 3);
    turns(10); /* so the wait for this copy is given up first */
    pubsub_await(one->pubsub, pubsub_mark(two->pubsub));
    publish_at(two, ORDER_COPY, position_of(one, 1, 4));
    publish_plain(two, 5);
    pubsub_pass(one->pubsub, position_of(one, 1, 4));
    turns(5000);
    cr_assert(three->got[0] == 5 && three->gaps == 0);
}

Test(pubsub, a_lost_original_is_given_up_in_a_second_while_its_leader_awaits_a_later_mark)
{
    begin_first_term();
    pubsub_await(two->pubsub, position_of(one, 1, 5));
    publish_plain(two, 2);
    pubsub_await(one->pubsub, pubsub_mark(two->pubsub));
    publish_plain(one, 3);
    turns(1100);
    cr_assert(three->got[0] == 3 && three->gaps == 0);
}

Test(pubsub, a_new_node_takes_no_message_of_a_term_before_the_first_that_it_has_heard_of)
{
    begin_first_term();
    pubsub_pass(one->pubsub, position_of(one, 1, PUBSUB_TERM_END));
    publish_at(two, ORDER_ORIGINAL, position_of(two, 2, 8));
    subscribe(restart(3), TOPIC_CHANNEL, "news");
    publish_at(two, ORDER_ONLY, position_of(two, 2, 9));
    turns(10);
    pubsub_unsubscribe(one->pubsub, &one->subscriber, TOPIC_CHANNEL, NAME("news"));
    pubsub_unsubscribe(two->pubsub, &two->subscriber, TOPIC_CHANNEL, NAME("news"));
    publish_at(one, ORDER_ONLY, position_of(one, 1, 5));
    turns(10);
    cr_assert_eq(three->gaps, 1);
}

Test(pubsub, a_new_node_skips_no_term_whose_messages_are_behind_a_wait)
{
    subscribe(restart(3), TOPIC_CHANNEL, "news");
    pubsub_await(two->pubsub, position_of(one, 1, 7));
    publish_at(two, ORDER_ONLY, position_of(two, 2, 1));
    pubsub_pass(two->pubsub, position_of(two, 2, PUBSUB_TERM_END));
    turns(10);
    publish_at(one, ORDER_ONLY, position_of(one, 3, 2));
    turns(10);
    cr_assert(three->got[0] == 2 && three->gaps == 0);
}

Test(pubsub, a_node_that_has_never_heard_a_leader_delivers_the_copies_of_what_it_skipped)
{
    one->cut = true;
    subscribe(restart(3), TOPIC_CHANNEL, "news");
    turns(2000);
    publish_at(one, ORDER_ORIGINAL, position_of(one, 1, 1));
    publish_at(two, ORDER_COPY, position_of(one, 1, 1));
    one->cut = false;
    turns(3000);
    cr_assert(three->got[0] == 1 && three->gaps == 0);
}

Test(pubsub, copies_replace_what_a_dead_leader_has_not_sent)
{
    begin_first_term();
    one->cut = one->hangs = true;
    publish_at(two, ORDER_ONLY, position_of(two, 2, 7));
    turns(100);
    publish_at(two, ORDER_COPY, position_of(one, 1, 6));
    publish_at(two, ORDER_COPY, position_of(one, 1, 2));
    publish_at(three, ORDER_COPY, position_of(one, 1, 3));
    publish_plain(three, 4);
    turns(100);
    cr_assert_eq(two->got[0] + three->got[0], 2);
    turns(100);
    cr_assert(two->got[0] == 6 && three->got[0] == 6 && two->gaps + three->gaps == 0);

    publish_at(three, ORDER_COPY, position_of(one, 1, 5));
    turns(10);
    cr_assert(two->got[0] == 6 && three->got[0] == 6 && two->gaps == 1 && three->gaps == 1);
}

Test(pubsub, a_message_of_an_old_leader_that_comes_too_late_is_reported_as_a_gap)
{
    begin_first_term();
    one->hangs = true;
    publish_at(one, ORDER_ORIGINAL, position_of(one, 1, 2));
    publish_at(one, ORDER_ONLY, position_of(one, 1, 3));
    publish_at(two, ORDER_COPY, position_of(one, 1, 2));
    publish_at(two, ORDER_ONLY, position_of(two, 2, 4));
    turns(2500);
    cr_assert(three->got[0] == 3 && three->gaps == 0);
    one->hangs = false;
    turns(200);
    cr_assert(three->got[0] == 3 && three->gaps == 1);
    cr_assert(one->got[0] == 3 && one->gaps == 0); /* its term has not ended yet */
    pubsub_pass(one->pubsub, position_of(one, 1, PUBSUB_TERM_END));
    turns(1);
    cr_assert_eq(one->got[0], 4);
}

Test(pubsub, terms_without_messages_make_no_queued_message_late)
{
    begin_first_term();
    pubsub_pass(one->pubsub, position_of(one, 1, PUBSUB_TERM_END));
    publish_at(two, ORDER_ONLY, position_of(two, 6, 4));
    turns(50);
    for (uint64_t count = 2, term = 3; count <= 3; count++, term += 2) {
        publish_at(one, ORDER_ONLY, position_of(one, term, count));
        pubsub_pass(one->pubsub, position_of(one, term, PUBSUB_TERM_END));
    }
    turns(2500);
    cr_assert(three->got[0] == 4 && three->gaps == 0);
}

Test(pubsub, a_plain_message_that_a_script_s_has_overtaken_is_reported_as_a_gap)
{
    begin_first_term();
    two->cut = true;
    publish_plain(two, 2);
    pubsub_await(one->pubsub, pubsub_mark(two->pubsub));
    publish_at(one, ORDER_ORIGINAL, position_of(one, 1, 3));
    turns(500);
    cr_assert(three->got[0] == 2 && three->gaps == 0);
    two->cut = false;
    publish_at(two, ORDER_COPY, position_of(one, 1, 3));
    publish_plain(two, 4);
    turns(200);
    cr_assert(three->got[0] == 3 && three->gaps == 1);
}
