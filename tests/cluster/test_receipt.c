#include <criterion/criterion.h>
#include <stdio.h>

#include "tests/cluster/driver_world.h"

/* Writes that are sent again: at their leader, and where they start. The one command takes a job from a queue, which is
 * a counter, and answers with its number, repeated `reply_size` times; 0 if there is none. */

enum { HEAD = 16, RECEIPT_HEAD = 24, WITH_RECEIPT = 4 }; /* as in cluster/node/rpc/request.c */
enum how { NONE, DONE, NOT_LEADER, UNKNOWN, REFUSED, FORGOTTEN };

static size_t reply_size = 1;

static uint8_t jobs(void)
{
    struct value value;
    enum err err = node_get(world.node, NODE_PENDING, 0, bytes_of_text("jobs"), &value);
    return err == OK ? value.bytes.at[0] : 0;
}

static void put_jobs(uint8_t count)
{
    *node_put(world.node, 0, bytes_of_text("jobs"), 1, 0) = count;
}

static void push(uint8_t count)
{
    node_txn_begin(world.node);
    put_jobs(count);
    (void)node_txn_commit(world.node);
    settle();
}

static bool pop(void *ctx, struct node_execution *execution)
{
    (void)ctx;
    uint8_t job = jobs();
    node_txn_begin(world.node);
    if (job > 0) put_jobs(job - 1);
    memset(buffer_reserve(execution->reply, reply_size), job, reply_size);
    buffer_wrote(execution->reply, reply_size);
    node_remember(world.node, execution);
    execution->ticket = node_txn_commit(world.node);
    return true;
}

static void begin_with(uint8_t count)
{
    begin_as_leader(true); /* with a lease nothing but its entry holds a reply back */
    world.node->config.execute = pop;
    world.silent[2] = true; /* what it is sent stays there to be looked at */
    push(count);
}

/* The body of the last such message to peer 2, until the next turn; all are forgotten. Empty: there was none. */
static struct bytes take_sent(uint16_t type)
{
    struct bytes rest = buffer_view(&world.sent[2]), body = {0};
    struct message message;
    while (message_next(&rest, &message) == OK) {
        if (message.type == type) body = message.body;
    }
    world.sent[2].size = world.sent[2].head;
    return body;
}

/* ---- at the leader ---- */

struct reply {
    enum how how;
    uint8_t job;
    size_t size;
};

static struct reply take_reply(void)
{
    settle();
    struct bytes body = take_sent(WIRE_REPLY);
    if (body.size == 0) return (struct reply){NONE, 0, 0};
    return (struct reply){
        load_u32(body.at + 8), body.size > HEAD ? body.at[body.size - 1] : 0, body.size - HEAD};
}

static struct reply ask(uint32_t start, uint64_t id, uint16_t number, uint16_t attempt)
{
    uint8_t head[RECEIPT_HEAD] = {0};
    store_u64(head, id);
    store_u32(head + 8, WITH_RECEIPT);
    store_u32(head + 16, start);
    store_u16(head + 20, number);
    store_u16(head + 22, attempt);
    deliver(2, WIRE_REQUEST, bytes_of(head, sizeof head), bytes_of_text("pop"));
    return take_reply();
}

Test(receipt, a_repeat_gets_the_first_reply, .fini = end)
{
    begin_with(9);
    cr_assert_eq(ask(1, 100, 1, 0).job, 9);
    cr_assert_eq(ask(1, 101, 2, 0).job, 8, "another number is another request");
    cr_assert_eq(ask(1, 100, 1, 1).job, 9);
    checkpoint();
    cr_assert_eq(ask(1, 101, 2, 1).job, 8);
    cr_assert_eq(jobs(), 7);
    cr_assert_eq(world.node->host.stats.repeated, 2);
}

Test(receipt, a_repeat_waits_until_the_first_is_committed, .fini = end)
{
    begin_with(9);
    (void)node_read_ticket(world.node, 1, NODE_COMMITTED);
    settle();
    world.silent[3] = true;
    cr_assert_eq(ask(1, 100, 1, 0).how, NONE);
    cr_assert_eq(ask(1, 100, 1, 1).how, NONE);
    world.silent[3] = false;
    struct reply reply = take_reply();
    cr_assert(reply.how == DONE && reply.job == 9);
    cr_assert_eq(jobs(), 8);
}

Test(receipt, a_late_attempt_of_an_earlier_request_does_not_run, .fini = end)
{
    begin_with(9);
    cr_assert_eq(ask(1, 100, 1, 1).job, 9);
    cr_assert_eq(ask(1, 101, 1, 0).job, 8);
    cr_assert_eq(ask(1, 100, 1, 0).how, FORGOTTEN);
    cr_assert_eq(ask(2, 50, 1, 0).job, 7, "after a restart ids begin anywhere");
    cr_assert_eq(ask(1, 101, 1, 1).how, FORGOTTEN);
    cr_assert_eq(jobs(), 6);
}

Test(receipt, a_late_attempt_does_not_take_what_the_client_was_told_is_not_there, .fini = end)
{
    begin_with(0);
    uint64_t last = group()->raft.last;
    cr_assert_eq(ask(1, 99, 1, 0).how, DONE);
    cr_assert_eq(group()->raft.last, last, "a first attempt without effects logs nothing");
    cr_assert_eq(ask(1, 100, 1, 1).how, DONE);
    push(9);
    cr_assert_eq(ask(1, 100, 1, 0).job, 0);
    cr_assert_eq(jobs(), 9);
}

Test(receipt, a_long_reply_goes_with_time_and_its_request_still_does_not_run, .fini = end)
{
    begin_with(9);
    reply_size = 5000;
    cr_assert_eq(ask(1, 100, 1, 0).job, 9);
    struct reply reply = ask(1, 100, 1, 1);
    cr_assert(reply.job == 9 && reply.size == reply_size);
    node_hear_time(world.node, node_now_ms(world.node) + INT64_C(24) * 3600 * 1000);
    run(300);
    cr_assert_eq(ask(1, 100, 1, 2).how, FORGOTTEN);
    cr_assert(node_counted(world.node));
    cr_assert_eq(node_count(world.node, NODE_COMMITTED, 1, RECEIPT_BUCKET), 1);
    cr_assert_eq(jobs(), 8);
}

Test(receipt, a_reply_that_is_not_kept_is_not_taken_for_an_older_one, .fini = end)
{
    begin_with(9);
    reply_size = 5000;
    cr_assert_eq(ask(1, 100, 1, 0).job, 9);
    reply_size = (size_t)2 * SLOT_SIZE; /* more than a record of the log */
    cr_assert_eq(ask(1, 101, 1, 0).job, 8);
    cr_assert_eq(ask(1, 101, 1, 1).how, FORGOTTEN);
    cr_assert_eq(jobs(), 7);
}

Test(receipt, a_long_reply_is_kept_on_a_full_disk, .fini = end)
{
    sim_kv_on_small_disk(&world.kv);
    begin_with(9);
    sim_kv_set_full(world.stores, "store", true);
    for (int i = 0; i < 1000 && node_admit(world.node, 5000) != ERR_FULL; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%d", i);
        if (node_admit(world.node, 5000) == OK) (void)put(key, 5000);
        run(10);
        end_checkpoint();
    }
    cr_assert_eq(node_admit(world.node, 5000), ERR_FULL);
    reply_size = 5000;
    cr_assert_eq(ask(1, 100, 1, 0).job, 9);
    struct reply reply = ask(1, 100, 1, 1);
    cr_assert(reply.job == 9 && reply.size == reply_size);
}

/* Writes the largest value that it may. */
static bool fill(void *ctx, struct node_execution *execution)
{
    (void)ctx;
    size_t size = SLOT_SIZE;
    uint8_t *at;
    node_txn_begin(world.node);
    while ((at = node_put(world.node, 0, bytes_of_text("large"), size, 0)) == NULL)
        size -= 8;
    memset(at, 'v', size);
    memset(buffer_reserve(execution->reply, 512), 5, 512);
    buffer_wrote(execution->reply, 512);
    node_remember(world.node, execution);
    execution->ticket = node_txn_commit(world.node);
    return true;
}

Test(receipt, the_largest_transaction_has_room_for_it, .fini = end)
{
    begin_with(0);
    world.node->config.execute = fill;
    cr_assert_eq(ask(1, 100, 1, 0).job, 5);
    cr_assert_eq(ask(1, 100, 1, 1).job, 5);
    cr_assert_eq(world.node->host.stats.repeated, 1);
}

/* ---- where it starts ---- */

struct asked {
    struct node_request request;
    bool done;
    enum node_outcome outcome;
    uint8_t job;
};

static void on_done(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct asked *asked = request->ctx;
    asked->done = true;
    asked->outcome = outcome;
    asked->job = reply.size > 0 ? reply.at[0] : 0;
}

static void start(struct asked *asked)
{
    *asked = (struct asked){.request = {.done = on_done, .ctx = asked, .once = true}};
    cr_assert_eq(node_request_start(world.node, &asked->request, 1, bytes_of_text("pop")), OK);
    settle();
}

/* The request is evaluated here, and peer 2 takes over before it is committed. */
static void start_and_lose_lead(struct asked *asked)
{
    begin_with(9);
    silence(true);
    start(asked);
    peer_of(world.node, 2)->up = true;
    say(2, (struct raft_message){.type = RAFT_HEARTBEAT, .term = group()->raft.term + 1});
    settle();
    run(10);
    cr_assert_not(asked->done);
}

static uint16_t attempt_of(struct bytes request)
{
    return request.size < RECEIPT_HEAD ? 0 : load_u16(request.at + 22);
}

static void reply_to(const struct asked *asked, uint16_t attempt, enum how how, uint8_t job)
{
    uint8_t head[HEAD] = {0};
    store_u64(head, asked->request.id);
    store_u32(head + 8, how);
    store_u16(head + 14, attempt);
    deliver(2, WIRE_REPLY, bytes_of(head, sizeof head), bytes_of(&job, 1));
}

Test(receipt, only_the_reply_to_the_newest_attempt_counts, .fini = end)
{
    struct asked asked;
    start_and_lose_lead(&asked);
    struct bytes sent = take_sent(WIRE_REQUEST);
    cr_assert(attempt_of(sent) == 1 && load_u64(sent.at) == asked.request.id);
    requests_peer_down(world.node, 2);
    run(10);
    cr_assert_eq(attempt_of(take_sent(WIRE_REQUEST)), 2);
    reply_to(&asked, 1, NOT_LEADER, 0);
    reply_to(&asked, 1, DONE, 7);
    cr_assert_not(asked.done);
    reply_to(&asked, 2, DONE, 9);
    cr_assert(asked.done && asked.outcome == NODE_REPLIED && asked.job == 9);
}

Test(receipt, what_may_have_run_is_never_said_not_to_have, .fini = end)
{
    struct asked asked;
    start_and_lose_lead(&asked);
    reply_to(&asked, 1, NOT_LEADER, 0);
    peer_of(world.node, 2)->up = false;
    run(NODE_DEADLINE_MS);
    cr_assert(asked.done && asked.outcome == NODE_UNKNOWN);
}

Test(receipt, requests_under_way_have_different_numbers_and_these_are_used_again, .fini = end)
{
    struct asked asked[3];
    begin_with(90);
    for (int round = 0; round < 5; round++) {
        world.silent[3] = true;
        for (int i = 0; i < 3; i++)
            start(&asked[i]);
        world.silent[3] = false;
        settle();
        for (int i = 0; i < 3; i++)
            cr_assert(asked[i].done && asked[i].job == 90 - 3 * round - i);
    }
    cr_assert(node_counted(world.node));
    cr_assert_eq(node_count(world.node, NODE_COMMITTED, 1, RECEIPT_BUCKET), 3);
}
