#include <criterion/criterion.h>
#include <stdio.h>

#include "cluster/node/membership/membership_internal.h"
#include "tests/cluster/driver_world.h"

/* What a leader sends to replicas that lack its range, and when. */

TestSuite(moves, .fini = end, .timeout = 600);

enum { ENTRIES = 40, ENTRY_SIZE = 10000, LEARNER = 2 };

static struct move_settings settings;

static void want(const char *change)
{
    char detail[200];
    cr_assert(move_settings_change(&settings, change, detail, sizeof detail), "%s", detail);
    moves_set(&world.node->host, &settings);
}

/* Leads range 1, which has some entries and enough copies, in a cluster with others. */
static void begin_with_data(void)
{
    begin(SELF_LEADS, false);
    lead();
    silence(true);
    for (int i = 0; i < ENTRIES; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%d", i);
        (void)put(key, ENTRY_SIZE);
        settle();
    }
    move_settings_init(&settings);
    world.node->membership.alone = false;
    world.node->membership.placement[1].count = 1;
    run(100);
}

static void add_learner(void)
{
    struct raft_config next = group()->raft.config;
    next.learners[next.learner_count++] = LEARNER;
    cr_assert(group_propose_config(group(), &next));
    settle();
}

static struct node_move the_move(void)
{
    struct node_move move = {0};
    cr_assert_eq(moves_list(&world.node->host, &move, 1), 1);
    cr_assert(move.range == 1 && move.from == SELF_LEADS && move.to == LEARNER);
    return move;
}

Test(moves, a_pause_holds_the_log_back_and_no_more_nodes_are_taken_in)
{
    begin_with_data();
    want("pause");
    cr_assert_not(moves_may_add(group()));
    world.silent[LEARNER] = false;
    add_learner();
    run(5000);
    cr_assert_eq(world.has[LEARNER], 0);
    struct node_move move = the_move();
    cr_assert(move.paused && move.bytes_done == 0);
    cr_assert_gt(move.bytes_left, ENTRIES * ENTRY_SIZE / 2);
    want("resume");
    run(300);
    cr_assert_eq(world.has[LEARNER], group()->raft.last);
    cr_assert(moves_may_add(group()));
    cr_assert_eq(moves_list(&world.node->host, NULL, 0), 0, "it has ended");
}

Test(moves, a_range_that_lacks_copies_gets_them_in_a_pause_unless_all_is_paused)
{
    begin_with_data();
    world.node->membership.placement[1].count = 3;
    want("pause all");
    cr_assert_not(moves_may_add(group()));
    world.silent[LEARNER] = false;
    add_learner();
    run(2000);
    cr_assert_eq(world.has[LEARNER], 0);
    want("pause");
    cr_assert(moves_may_add(group()));
    run(300);
    cr_assert_eq(world.has[LEARNER], group()->raft.last);
}

Test(moves, the_log_is_sent_at_the_limit_and_what_is_new_at_once)
{
    begin_with_data();
    want("limit 100000");
    world.silent[LEARNER] = false;
    add_learner();
    run(2000);
    cr_assert_gt(world.has[LEARNER], 0);
    cr_assert_lt(world.has[LEARNER], group()->raft.last, "it takes four seconds");
    struct node_move move = the_move();
    cr_assert(move.rate > 0 && move.bytes_done >= ENTRY_SIZE);
    /* a question is repeated with what it has in it */
    uint64_t all = move.bytes_done + move.bytes_left;
    cr_assert(all > ENTRIES * ENTRY_SIZE * 9 / 10 && all < ENTRIES * ENTRY_SIZE * 13 / 10);
    cr_assert(moves_is_filling(group(), raft_progress_of(&group()->raft, LEARNER)),
        "it must not vote yet");
    run(4000);
    cr_assert_eq(world.has[LEARNER], group()->raft.last);
    cr_assert_not(moves_is_filling(group(), raft_progress_of(&group()->raft, LEARNER)));
    for (int i = 0; i < 50; i++) {
        (void)put("new", ENTRY_SIZE);
        settle();
        cr_assert_eq(world.has[LEARNER], group()->raft.last, "who has the range keeps up with it");
    }
}

/* ---- snapshots ---- */

/* The newest such message to the learner; of no bytes: none. Takes all that was sent. */
static struct bytes take_last(uint16_t type)
{
    static uint8_t body[64];
    struct bytes rest = buffer_view(&world.sent[LEARNER]), found = bytes_of(NULL, 0);
    struct message message;
    while (message_next(&rest, &message) == OK) {
        if (message.type != type) continue;
        size_t size = message.body.size < sizeof body ? message.body.size : sizeof body;
        memcpy(body, message.body.at, size);
        found = bytes_of(body, message.body.size);
    }
    buffer_reset(&world.sent[LEARNER], 0);
    return found;
}

static void acknowledge(uint64_t id, uint64_t taken)
{
    uint8_t body[24] = {0};
    store_u64(body, id);
    store_u64(body + 8, taken);
    deliver(LEARNER, WIRE_SNAPSHOT_ACK, bytes_of(body, sizeof body), bytes_of(NULL, 0));
}

static uint64_t offer_snapshot(void)
{
    begin_with_data();
    checkpoint();
    add_learner();
    checkpoint();
    struct raft_append append = {
        .to = LEARNER, .first = 1, .last = group()->raft.last, .snapshot = true};
    catchup_start(group(), &append);
    turn();
    struct bytes offered = take_last(WIRE_SNAPSHOT_BEGIN);
    cr_assert_gt(offered.size, 8);
    return load_u64(offered.at);
}

/* The learner lives, and answers what has no chunk in it. */
static void hold(uint64_t id, uint32_t seconds)
{
    for (uint32_t i = 0; i < seconds * 2; i++) {
        run(500);
        struct bytes chunk = take_last(WIRE_SNAPSHOT_CHUNK);
        cr_assert_leq(chunk.size, 16, "nothing is sent in a pause");
        if (chunk.size == 16) acknowledge(id, load_u64(chunk.at + 8));
        say(LEARNER, (struct raft_message){.type = RAFT_HEARTBEAT_REPLY});
    }
}

Test(moves, a_snapshot_goes_on_after_a_pause)
{
    uint64_t id = offer_snapshot();
    want("pause");
    acknowledge(id, 0);
    hold(id, 40);
    cr_assert(the_move().paused);
    want("resume");
    run(10);
    struct bytes chunk = take_last(WIRE_SNAPSHOT_CHUNK);
    cr_assert_gt(chunk.size, 1000);
    cr_assert_eq(load_u64(chunk.at), id, "the same one");
    run(10);
    cr_assert_gt(the_move().bytes_done, ENTRY_SIZE);
}

Test(moves, a_long_pause_gives_the_place_to_others)
{
    uint64_t id = offer_snapshot();
    want("pause");
    acknowledge(id, 0);
    hold(id, 65);
    cr_assert_eq(world.node->host.catchup.outgoing_count, 0);
    (void)take_last(WIRE_SNAPSHOT_BEGIN);
    run(3000);
    cr_assert_eq(take_last(WIRE_SNAPSHOT_BEGIN).size, 0);
}

Test(moves, chunks_keep_to_the_limit)
{
    uint64_t id = offer_snapshot();
    want("limit 20000");
    acknowledge(id, 0);
    uint64_t sent = 0;
    for (int i = 0; i < 20; i++) {
        run(500);
        struct bytes chunk = take_last(WIRE_SNAPSHOT_CHUNK);
        if (chunk.size > 16) sent = load_u64(chunk.at + 8);
        if (chunk.size >= 16) acknowledge(id, sent);
        say(LEARNER, (struct raft_message){.type = RAFT_HEARTBEAT_REPLY});
    }
    cr_assert_eq(sent, 1, "one chunk of 256 KiB is what may go in 13 seconds: %llu",
        (unsigned long long)sent);
    cr_assert_eq(world.node->host.catchup.outgoing_count, 1, "and nobody gives up");
}

/* ---- what is told ---- */

/* The learner is a member, and has asked for everything; it takes what it gets without a word. */
static void begin_without_an_end(void)
{
    begin_with_data();
    struct members *table = &world.node->membership.table;
    table->at[table->count++] = (struct member){.number = LEARNER,
        .state = MEMBER_MEMBER,
        .joined = true,
        .weight = PLACE_WEIGHT_ONE,
        .name = "two"};
    run(2500);
    add_learner();
    uint64_t refused = raft_progress_of(&group()->raft, LEARNER)->next - 1;
    say(LEARNER,
        (struct raft_message){.type = RAFT_APPEND_REPLY, .reject = true, .index = refused});
    settle();
}

Test(moves, others_are_told_until_it_has_ended)
{
    begin_without_an_end();
    run(1500);
    struct bytes told = take_last(WIRE_MOVES);
    cr_assert_eq(told.size, 8 + 40);
    cr_assert_eq(load_u64(told.at), 1);
    cr_assert_gt(load_u64(told.at + 16), ENTRY_SIZE, "bytes that were sent");
    say(LEARNER, (struct raft_message){.type = RAFT_APPEND_REPLY, .index = group()->raft.last});
    run(1500);
    told = take_last(WIRE_MOVES);
    cr_assert(told.size == 8 && load_u64(told.at) == 0, "there is none any more");
    run(3000);
    cr_assert_eq(take_last(WIRE_MOVES).size, 0, "and then nothing is said");
}

static void clients_wait(uint32_t p99_us)
{
    node_set_load(world.node, &(struct node_load){.disk_total = 1, .p99_us = p99_us});
}

Test(moves, clients_that_wait_for_them_slow_them_down)
{
    struct node_moving moving;
    begin_without_an_end();
    want("limit 16777216");
    world.node->host.catchup.moves.watch.calm_ns = MILLISECOND; /* as it was before */
    run(1100);
    node_moving(world.node, &moving);
    cr_assert_eq(moving.rate, 16 << 20);
    clients_wait(50000);
    run(1100);
    node_moving(world.node, &moving);
    cr_assert_eq(moving.rate, 8 << 20);
    clients_wait(1000);
    run(4000);
    node_moving(world.node, &moving);
    cr_assert_gt(moving.rate, PACE_FLOOR, "it grows again");
}

/* ---- the operator ---- */

struct answer {
    struct node_request request;
    char text[200];
};

static void on_answer(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct answer *answer = request->ctx;
    cr_assert_eq(outcome, NODE_REPLIED);
    snprintf(answer->text, sizeof answer->text, "%.*s", (int)reply.size, (const char *)reply.at);
}

static char ask(const char *change)
{
    struct answer answer = {.request = {.done = on_answer, .ctx = &answer}};
    cr_assert_eq(node_admin_start(world.node, &answer.request, NODE_MOVES_CHANGE, change, 0), OK);
    run(200);
    cr_assert_gt(strlen(answer.text), 10);
    return answer.text[0];
}

Test(moves, a_change_is_committed_and_outlives_the_process)
{
    struct node_moving moving;
    begin(SELF_LEADS, false);
    lead();
    cr_assert_eq(ask("limit 5000 2"), '+');
    cr_assert_eq(ask("pause"), '+');
    cr_assert_eq(ask("limit 0"), '-');
    for (int i = 0; i < 2; i++) {
        node_moving(world.node, &moving);
        cr_assert(moving.settings.rate == 5000 && moving.rate == 5000);
        cr_assert(moving.settings.at_once == 2 && moving.settings.paused);
        checkpoint();
        restart();
        run(1500);
    }
}

/* ---- what others say ---- */

Test(moves, others_say_what_they_send_and_lies_do_no_harm)
{
    enum { NO_RANGE = 2 };
    begin(2, false);
    uint8_t body[8 + 2 * 40] = {0};
    struct node_move moves[4];
    store_u64(body, 2);
    store_u16(body + 8, 1);
    store_u16(body + 10, 1);
    store_u64(body + 24, 77);
    store_u16(body + 48, NO_RANGE);
    deliver(3, WIRE_MOVES, bytes_of(body, sizeof body), bytes_of(NULL, 0));
    cr_assert_eq(node_moves(world.node, moves, 4), 1);
    cr_assert(moves[0].from == 3 && moves[0].to == 1 && moves[0].bytes_left == 77);
    uint64_t counts[] = {3, 513, UINT64_MAX, UINT64_MAX / 40};
    for (size_t i = 0; i < 4; i++) {
        store_u64(body, counts[i]);
        deliver(3, WIRE_MOVES, bytes_of(body, sizeof body), bytes_of(NULL, 0));
        cr_assert_eq(node_moves(world.node, moves, 4), 1, "what is malformed changes nothing");
    }
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .term = 5});
    cr_assert_eq(node_moves(world.node, moves, 4), 0, "another one leads the range now");
    say(3, (struct raft_message){.type = RAFT_HEARTBEAT, .term = 6});
    cr_assert_eq(node_moves(world.node, moves, 4), 1);
    struct buffer digest = {0};
    moving_copy(world.node, 3, &digest);
    pass(6000);
    node_tick(world.node);
    cr_assert_eq(node_moves(world.node, moves, 4), 0, "nobody speaks of them any more");
    deliver(1, WIRE_DIGEST, buffer_view(&digest), bytes_of(NULL, 0));
    cr_assert_eq(node_moves(world.node, moves, 4), 1, "somebody tells what the sender has said");
    buffer_deinit(&digest);
}
