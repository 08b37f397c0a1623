#include <criterion/criterion.h>

#include "cluster/node/rpc/request_internal.h"
#include "tests/cluster/driver_world.h"

/* Requests that stay until a key is written: at their leader, and where they start. The one command takes a job from a
 * queue, which is a counter that is absent at 0, and answers with its number; 0 if its time is over. Its body is its
 * arrival. */

enum { HEAD = 16, RECEIPT_HEAD = 24 }; /* as cluster/node/rpc/request.c has them */
enum word { END = 1, WITHDRAW, ROLL, MISSING }; /* and stay_origin.c */
enum { IDS = 8, NOTHING = -1 };

static uint32_t evaluations;
static bool no_room;

static uint8_t jobs(void)
{
    struct value value;
    enum err err = node_get(world.node, NODE_PENDING, 0, bytes_of_text("jobs"), &value);
    return err == OK ? value.bytes.at[0] : 0;
}

static void put_jobs(uint8_t count)
{
    if (count == 0) cr_assert(node_delete(world.node, 0, bytes_of_text("jobs")));
    if (count > 0) *node_put(world.node, 0, bytes_of_text("jobs"), 1, 0) = count;
}

static void propose_jobs(uint8_t count)
{
    node_txn_begin(world.node);
    put_jobs(count);
    (void)node_txn_commit(world.node);
}

static void push(uint8_t count)
{
    propose_jobs(count);
    settle();
}

static bool pop(void *ctx, struct node_execution *execution)
{
    (void)ctx;
    if (no_room) return false;
    uint8_t job = execution->over ? 0 : jobs();
    evaluations++;
    if (job == 0 && !execution->over) {
        struct bytes key = bytes_of_text("jobs");
        struct node_stay_terms terms = {
            .keys = &key, .key_count = 1, .type = TYPE_STRING, .arrival = execution->body.at[0]};
        cr_assert_eq(buffer_append(execution->reply, execution->body.at, 1), OK);
        execution->ticket = node_read_ticket(world.node, 1, NODE_PENDING);
        cr_assert_eq(node_stay(world.node, execution, &terms), OK);
        return true;
    }
    node_txn_begin(world.node);
    if (job > 0) put_jobs(job - 1);
    cr_assert_eq(buffer_append(execution->reply, &job, 1), OK);
    node_remember(world.node, execution);
    execution->ticket = node_txn_commit(world.node);
    return true;
}

static void begin_to_lead(void)
{
    begin_as_leader(false);
    world.node->config.execute = pop;
    world.silent[2] = true; /* what it is sent stays there to be looked at */
    evaluations = 0;
    no_room = false;
}

/* What peer 2 was sent: the last reply to each id, and the last of the other two. */
static struct {
    enum reply_how how[IDS];
    int job[IDS];
    uint32_t requests;
    uint16_t attempt;
    uint8_t flags;
    enum word word;
    uint32_t count;
    uint64_t id;
} sent;

static void take_sent(void)
{
    struct message message;
    settle();
    struct bytes rest = buffer_view(&world.sent[2]);
    memset(&sent, 0, sizeof sent);
    for (int i = 0; i < IDS; i++)
        sent.job[i] = NOTHING;
    while (message_next(&rest, &message) == OK) {
        const uint8_t *at = message.body.at;
        if (message.type == WIRE_REPLY) {
            sent.how[load_u64(at)] = load_u32(at + 8);
            if (load_u32(at + 8) == REPLY_DONE) sent.job[load_u64(at)] = at[HEAD];
        } else if (message.type == WIRE_REQUEST) {
            sent.requests++;
            sent.flags = at[8];
            sent.attempt = load_u16(at + 22);
        } else if (message.type == WIRE_STAY) {
            sent.word = load_u32(at);
            sent.count = load_u32(at + 4);
            sent.id = sent.count > 0 ? load_u64(at + 8) : 0;
        }
    }
    world.sent[2].size = world.sent[2].head;
}

/* With one id, or (0) none. */
static void tell(enum word word, uint64_t id)
{
    uint8_t body[16];
    store_u32(body, word);
    store_u32(body + 4, id != 0);
    store_u64(body + 8, id);
    deliver(2, WIRE_STAY, bytes_of(body, id != 0 ? 16 : 8), bytes_of(NULL, 0));
}

/* Peer 2 says that it leads the next term. */
static void lose_lead(void)
{
    peer_of(world.node, 2)->up = true;
    say(2, (struct raft_message){.type = RAFT_HEARTBEAT, .term = group()->raft.term + 1});
    settle();
}

/* ---- at the leader ---- */

static void send_ask(uint64_t id, uint16_t attempt, uint8_t arrival)
{
    uint8_t head[RECEIPT_HEAD] = {0};
    store_u64(head, id);
    store_u32(head + 8, REQUEST_RECEIPT | REQUEST_MAY_STAY);
    store_u32(head + 16, 1);
    store_u16(head + 20, (uint16_t)id);
    store_u16(head + 22, attempt);
    deliver(2, WIRE_REQUEST, bytes_of(head, sizeof head), bytes_of(&arrival, 1));
}

static void stay(uint64_t id, uint16_t attempt, uint8_t arrival)
{
    send_ask(id, attempt, arrival);
    take_sent();
    cr_assert_eq(sent.how[id], REPLY_STAYS);
}

Test(stay, first_come_first_served_and_nobody_else_is_evaluated, .fini = end)
{
    begin_to_lead();
    for (uint8_t id = 1; id <= 4; id++)
        stay(id, 0, id);
    run(ROLL_MS);
    cr_assert_eq(evaluations, 4);
    push(2);
    take_sent();
    cr_assert(sent.job[1] == 2 && sent.job[2] == 1 && sent.how[3] == 0 && sent.how[4] == 0);
    cr_assert_eq(evaluations, 6);
}

Test(stay, who_comes_from_another_leader_has_its_old_place, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 30);
    stay(2, 1, 10);
    stay(3, 1, 20);
    push(3);
    take_sent();
    cr_assert(sent.job[2] == 3 && sent.job[3] == 2 && sent.job[1] == 1);
}

Test(stay, one_that_comes_behind_the_push_does_not_overtake, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    send_ask(2, 0, 2);
    propose_jobs(1);
    take_sent();
    cr_assert(sent.job[1] == 1 && sent.how[2] == REPLY_STAYS);
}

Test(stay, the_order_outlasts_a_lack_of_room, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    stay(2, 0, 2);
    no_room = true;
    push(1);
    run(50);
    no_room = false;
    run(10);
    take_sent();
    cr_assert(sent.job[1] == 1 && sent.how[2] == 0);
}

Test(stay, a_pop_is_repeated_and_not_run_again, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    push(9);
    take_sent();
    send_ask(1, 1, 1);
    take_sent();
    cr_assert(sent.job[1] == 9 && jobs() == 8);
}

Test(stay, only_the_newest_attempt_stays, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    stay(1, 2, 1);
    send_ask(1, 1, 1);
    settle();
    cr_assert_eq(world.node->stays.count, 1);
    push(9);
    take_sent();
    cr_assert(sent.job[1] == 9 && jobs() == 8);
}

Test(stay, it_is_not_said_to_stay_before_a_majority_has_confirmed_the_leader, .fini = end)
{
    begin_to_lead();
    world.silent[3] = true;
    send_ask(1, 0, 1);
    take_sent();
    cr_assert_eq(sent.how[1], 0);
    world.silent[3] = false;
    take_sent();
    cr_assert_eq(sent.how[1], REPLY_STAYS);
}

Test(stay, an_end_and_a_push_do_not_race, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    stay(2, 0, 2);
    uint64_t last = group()->raft.last;
    tell(END, 1);
    propose_jobs(2);
    node_serve_stays(world.node);
    tell(END, 2);
    take_sent();
    cr_assert(sent.job[1] == 0 && sent.job[2] == 2 && jobs() == 1);
    cr_assert_eq(group()->raft.last, last + 2, "a time-out logs nothing");
}

Test(stay, nothing_is_popped_for_one_that_is_withdrawn, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    tell(WITHDRAW, 1);
    push(1);
    send_ask(2, 0, 2);
    tell(WITHDRAW, 2);
    settle();
    cr_assert_eq(jobs(), 1);
}

Test(stay, nothing_is_popped_for_an_origin_that_is_down, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    send_ask(2, 0, 2);
    requests_peer_down(world.node, 2);
    push(2);
    cr_assert_eq(jobs(), 2);
}

Test(stay, one_that_is_not_named_is_forgotten, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    stay(2, 0, 2);
    for (int i = 0; i < 3; i++) {
        run(ROLL_MS);
        tell(ROLL, 2);
    }
    push(2);
    tell(ROLL, 1);
    take_sent();
    cr_assert(sent.how[1] == REPLY_REFUSED && sent.job[2] == 2 && jobs() == 1);
    cr_assert(sent.word == MISSING && sent.count == 1 && sent.id == 1);
}

Test(stay, who_leads_no_more_sends_them_on, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    run(10);
    lose_lead();
    run(10);
    take_sent();
    cr_assert_eq(sent.how[1], REPLY_NOT_LEADER);
}

/* Others may have pushed in between. */
Test(stay, none_outlasts_its_term, .fini = end)
{
    begin_to_lead();
    stay(1, 0, 1);
    LIST_HEAD_OF(&world.node->stays.ranges[1].here, struct stay, of_range)->term--;
    run(10);
    take_sent();
    cr_assert_eq(sent.how[1], REPLY_REFUSED);
}

/* ---- where it starts ---- */

static struct {
    struct node_request request;
    bool stays, done;
    enum node_outcome outcome;
    int job;
} asked;

static void on_stays(struct node_request *request)
{
    (void)request;
    cr_assert_not(asked.stays);
    asked.stays = true;
}

static void on_done(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    (void)request;
    asked.done = true;
    asked.outcome = outcome;
    asked.job = reply.size > 0 ? reply.at[0] : NOTHING;
}

static void reply(uint16_t attempt, enum reply_how how, uint8_t body)
{
    uint8_t head[HEAD] = {0};
    store_u64(head, asked.request.id);
    store_u32(head + 8, how);
    store_u16(head + 14, attempt);
    deliver(2, WIRE_REPLY, bytes_of(head, sizeof head), bytes_of(&body, 1));
}

/* Peer 2 goes on leading. */
static void follow(uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += 50) {
        say(2, (struct raft_message){.type = RAFT_HEARTBEAT, .term = group()->raft.term});
        run(50);
    }
}

/* It stays here first, and then with the next leader. */
static void stay_at_peer(void)
{
    begin_to_lead();
    memset(&asked, 0, sizeof asked);
    asked.request = (struct node_request){.done = on_done, .stays = on_stays, .once = true};
    cr_assert_eq(node_request_start(world.node, &asked.request, 1, bytes_of("\1", 1)), OK);
    settle();
    cr_assert(asked.stays);
    silence(true);
    lose_lead();
    follow(50);
    take_sent();
    cr_assert(sent.requests == 1 && sent.attempt == 0);
    reply(0, REPLY_STAYS, 1);
}

Test(stay, it_has_no_deadline_and_is_only_named, .fini = end)
{
    stay_at_peer();
    for (int i = 0; i < 2 * NODE_DEADLINE_MS / ROLL_MS; i++) {
        follow(ROLL_MS + 50);
        take_sent();
        cr_assert(sent.requests == 0 && sent.word == ROLL && sent.id == asked.request.id);
        tell(MISSING, 0);
    }
    reply(0, REPLY_DONE, 7);
    cr_assert(asked.done && asked.job == 7);
}

Test(stay, a_reply_that_was_lost_is_asked_for_again, .fini = end)
{
    stay_at_peer();
    tell(MISSING, asked.request.id);
    follow(50);
    take_sent();
    cr_assert(sent.requests == 1 && sent.attempt == 1);
    reply(1, REPLY_DONE, 7);
    cr_assert(asked.done && asked.job == 7);
}

Test(stay, a_broken_link_and_unanswered_rolls_send_it_again, .fini = end)
{
    stay_at_peer();
    requests_peer_down(world.node, 2);
    follow(50);
    take_sent();
    cr_assert(sent.requests == 1 && sent.attempt == 1);
    reply(1, REPLY_STAYS, 1);
    follow(3 * ROLL_MS + 100);
    take_sent();
    cr_assert(sent.requests == 1 && sent.attempt == 2 && !asked.done);
}

Test(stay, the_leader_is_told_when_it_is_cancelled, .fini = end)
{
    stay_at_peer();
    node_request_cancel(world.node, &asked.request);
    take_sent();
    cr_assert(sent.word == WITHDRAW && sent.id == asked.request.id);
}

Test(stay, an_end_that_was_lost_is_sent_again_and_pops_nothing, .fini = end)
{
    stay_at_peer();
    node_request_end(world.node, &asked.request);
    take_sent();
    cr_assert(sent.word == END && sent.id == asked.request.id);
    follow(600);
    take_sent();
    cr_assert(sent.attempt == 1 && (sent.flags & REQUEST_OVER) != 0 && !asked.done);
}

Test(stay, without_a_leader_it_ends_as_not_applied_if_that_is_certain, .fini = end)
{
    stay_at_peer();
    peer_of(world.node, 2)->up = false;
    reply(0, REPLY_NOT_LEADER, 0);
    run(UINT64_C(2) * NODE_DEADLINE_MS);
    cr_assert_not(asked.done);
    node_request_end(world.node, &asked.request);
    run(10);
    cr_assert(asked.done && asked.outcome == NODE_UNAVAILABLE);
}

Test(stay, and_else_as_unknown, .fini = end)
{
    stay_at_peer();
    peer_of(world.node, 2)->up = false;
    requests_peer_down(world.node, 2);
    run(UINT64_C(2) * NODE_DEADLINE_MS);
    cr_assert_not(asked.done);
    node_request_end(world.node, &asked.request);
    run(NODE_DEADLINE_MS + 10);
    cr_assert(asked.done && asked.outcome == NODE_UNKNOWN);
}
