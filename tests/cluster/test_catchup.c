#include <criterion/criterion.h>

#include "cluster/replica/catchup_internal.h"
#include "tests/cluster/driver_world.h"

/* How followers that are behind are brought up to date: which way, and that nobody has to wait for another. */

TestSuite(catchup, .fini = end, .timeout = 600);

enum { PLACES = 4, FAR = 4100 };

/* The snapshot of the range that the peer was offered last; 0: none. */
static uint64_t offered(uint16_t peer, uint16_t range)
{
    struct bytes rest = buffer_view(&world.sent[peer]);
    struct message message;
    uint64_t id = 0;
    while (message_next(&rest, &message) == OK) {
        if (message.type == WIRE_SNAPSHOT_BEGIN && message.group == range)
            id = load_u64(message.body.at);
    }
    return id;
}

static void say_three(
    uint16_t range, uint16_t from, uint16_t type, uint64_t a, uint64_t b, uint64_t c)
{
    uint8_t body[24];
    store_u64(body, a);
    store_u64(body + 8, b);
    store_u64(body + 16, c);
    deliver_to(range, from, type, bytes_of(body, sizeof body), bytes_of(NULL, 0));
}

/* This node leads all ranges, alone, and nodes 2 and 3 learn. */
static void begin_with_learners(uint16_t ranges)
{
    world.ranges = ranges;
    begin(SELF_LEADS, false);
    lead();
    silence(true);
    for (uint16_t i = 1; i <= ranges; i++) {
        struct raft_config next = world.node->host.groups[i]->raft.config;
        next.learners[next.learner_count++] = 2;
        next.learners[next.learner_count++] = 3;
        cr_assert(group_propose_config(world.node->host.groups[i], &next));
    }
    settle();
}

Test(catchup, the_next_snapshot_starts_while_the_peer_still_writes_the_last_ones)
{
    begin_with_learners(2 * PLACES);
    checkpoint();
    for (uint16_t i = 1; i <= PLACES + 1; i++) {
        struct raft_append append = {.to = 2, .first = 1, .last = 1, .snapshot = true};
        catchup_start(world.node->host.groups[i], &append);
    }
    turn();
    cr_assert_eq(offered(2, PLACES + 1), 0);
    for (uint16_t i = 1; i <= PLACES; i++)
        say_three(i, 2, WIRE_SNAPSHOT_ACK, offered(2, i), 0, 0);
    settle(); /* these ranges are empty: all of them is there, and no answer says that they are written */
    struct raft_append append = {.to = 2, .first = 1, .last = 1, .snapshot = true};
    catchup_start(world.node->host.groups[PLACES + 1], &append);
    turn();
    cr_assert_neq(offered(2, PLACES + 1), 0);
    uint64_t was = offered(2, 1);
    say_three(1, 2, WIRE_SNAPSHOT_DONE, was, raft_progress_of(&group()->raft, 2)->snapshot, 1);
    cr_assert_gt(raft_progress_of(&group()->raft, 2)->match, 0);
}

static void offer(uint16_t range)
{
    struct raft_config config = {.voters = {1, 2, 3}, .voter_count = 3};
    struct range_meta meta = {.index = 9, .term = 1, .config_index = 1};
    meta.config_size = (uint16_t)raft_config_encode(meta.config, &config);
    uint8_t body[8 + RANGE_META_BYTES_MAX];
    store_u64(body, range);
    size_t size = 8 + range_meta_encode(body + 8, &meta);
    deliver_to(range, 1, WIRE_SNAPSHOT_BEGIN, bytes_of(body, size), bytes_of(NULL, 0));
}

Test(catchup, snapshots_that_are_complete_take_no_place_of_others)
{
    world.ranges = 2 * PLACES;
    begin(2, false);
    world.silent[1] = true;
    for (uint16_t i = 1; i <= PLACES; i++)
        offer(i);
    offer(PLACES + 1);
    cr_assert(world.node->host.groups[PLACES + 1] == NULL ||
        world.node->host.groups[PLACES + 1]->incoming == NULL);
    for (uint16_t i = 1; i <= PLACES; i++)
        say_three(i, 1, WIRE_SNAPSHOT_END, i, 0, 9);
    for (uint16_t i = 1; i <= PLACES; i++)
        cr_assert_not_null(
            world.node->host.groups[i]->incoming, "the store has not written it yet");
    offer(PLACES + 1);
    cr_assert_not_null(world.node->host.groups[PLACES + 1]->incoming);
    say_three(PLACES + 1, 1, WIRE_SNAPSHOT_END, PLACES + 1, 0, 9);
    settle();
    for (uint16_t i = 1; i <= PLACES + 1; i++) {
        cr_assert_null(world.node->host.groups[i]->incoming);
        cr_assert_eq(world.node->host.groups[i]->applied, 9);
    }
}

/* Whoever has not answered yet since the leader last counted answers is not told its history instead. */
Test(catchup, a_new_replica_far_behind_gets_no_history)
{
    begin_as_leader(false);
    for (int i = 0; i < FAR; i++) {
        (void)put("a", 3);
        if (i % 64 == 0) settle();
    }
    settle();
    silence(true);
    struct raft_progress *peer = raft_progress_of(&group()->raft, 2);
    peer->match = 0;
    peer->active = false;
    struct raft_append append = {.to = 2, .first = 1, .last = group()->raft.last};
    catchup_start(group(), &append);
    cr_assert_null(world.node->host.catchup.feeds.first);
    checkpoint();
    peer->active = true;
    catchup_start(group(), &append);
    turn();
    cr_assert_neq(offered(2, 1), 0);
    cr_assert_null(world.node->host.catchup.feeds.first);
}

static const char *key_of(uint16_t range)
{
    static char key[2];
    for (key[0] = 'a'; node_range_of(world.node, 0, bytes_of_text(key)) != range;)
        key[0]++;
    return key;
}

/* Both ranges need the log, and of the second the follower says nothing. */
Test(catchup, a_range_that_a_follower_is_slow_with_hinders_no_other)
{
    enum { ENTRIES = 300 };
    begin_with_learners(2);
    world.node->host.cache.max = 0;
    for (int i = 0; i < ENTRIES; i++) {
        (void)put(key_of(1), 600);
        (void)put(key_of(2), 600);
        settle();
    }
    for (uint16_t range = 1; range <= 2; range++) {
        struct group *behind = world.node->host.groups[range];
        cr_assert_gt(behind->entries.first, ENTRIES / 2, "memory has forgotten the others");
        struct raft_progress *peer = raft_progress_of(&behind->raft, 2);
        peer->next = 1;
        peer->probe_sent = false;
        feed_want(behind, 2);
    }
    buffer_reset(&world.sent[2], 0);
    world.silent[2] = false;
    run(3000);
    cr_assert_eq(raft_progress_of(&group()->raft, 2)->match, group()->raft.last);
    cr_assert_eq(raft_progress_of(&world.node->host.groups[2]->raft, 2)->match, 0);
}

/* For some seconds a node still has the copy of a range that others hold now. */
Test(catchup, whoever_was_left_out_tells_what_the_others_say)
{
    begin(2, false);
    world.silent[1] = true;
    silence(true);
    uint8_t body[72 + 16] = {0};
    store_u64(body, 2); /* term */
    store_u64(body + 8, 41); /* applied */
    store_u64(body + 16, 41);
    store_u64(body + 24, 40); /* of the configuration */
    store_u64(body + 48, 1);
    store_u64(body + 64, 1);
    store_u64(body + 72, 3 | 1 << 16);
    struct raft_message append = {.type = RAFT_APPEND, .term = 1};
    uint8_t head[WIRE_RAFT_SIZE + 8] = {0}, entry[64];
    wire_encode_raft(head, &append);
    store_u64(head + WIRE_RAFT_SIZE, 1);
    (void)entry_wire_encode(entry, 1, ENTRY_NOOP, 0);
    deliver(1, WIRE_APPEND, bytes_of(head, sizeof head), bytes_of(entry, entry_wire_size(0)));
    cr_assert_eq(group()->raft.last, 1);
    run(2000);
    cr_assert_eq(group()->raft.leader, 0);
    deliver(3, WIRE_REPORT, bytes_of(body, sizeof body), bytes_of(NULL, 0));
    struct node_range range;
    node_range_status(world.node, 1, &range);
    cr_assert_eq(range.leader, 3);
    cr_assert_eq(range.applied, 41);
}
