#include <criterion/criterion.h>
#include <stdio.h>

#include "cluster/node/membership/join.h"
#include "cluster/node/placement/survey.h"
#include "tests/cluster/driver_world.h"

/* What one driver does with its peers' messages, its log and its store. */

TestSuite(driver, .fini = end, .timeout = 600);

/* ---- tickets ---- */

Test(driver, a_hand_over_that_comes_to_nothing_costs_no_read)
{
    begin_as_leader(false);
    ticket_t tickets[4];
    for (int i = 0; i < 4; i++) {
        tickets[i] = node_read_ticket(world.node, 1, NODE_COMMITTED);
        cr_assert_not(group_transfer(group(), PEERS + 1), "there is no such voter");
    }
    settle();
    for (int i = 0; i < 4; i++)
        cr_assert_eq(node_ticket(world.node, tickets[i]), TICKET_DONE);
}

Test(driver, a_write_that_failed_never_reads_as_done)
{
    begin_as_leader(false);
    silence(true);
    ticket_t lost = put("a", 3), others[8];
    turn();
    cr_assert_eq(node_ticket(world.node, lost), TICKET_WAITING);
    pass(3000);
    node_tick(world.node);
    cr_assert_eq(node_ticket(world.node, lost), TICKET_UNKNOWN);
    silence(false);
    run(2000);
    for (int i = 0; i < 8; i++)
        others[i] = put("b", 3);
    settle();
    uint64_t sleeps_ms[] = {11000, 60000, 3600000};
    for (size_t i = 0; i < sizeof sleeps_ms / sizeof *sleeps_ms; i++) {
        pass(sleeps_ms[i]);
        node_tick(world.node);
        settle();
        cr_assert_eq(node_ticket(world.node, lost), TICKET_UNKNOWN, "whoever asks late");
        cr_assert_eq(node_ticket(world.node, others[i]), TICKET_DONE);
    }
}

Test(driver, a_leader_that_slept_does_not_acknowledge_what_it_had_proposed)
{
    begin_as_leader(false);
    silence(true);
    ticket_t ticket = put("a", 3);
    turn();
    pass(11500);
    /* the loop's order after a wake: what came in, then the tick */
    say(2, (struct raft_message){.type = RAFT_HEARTBEAT, .term = group()->raft.term + 1});
    cr_assert_neq(group()->raft.role, RAFT_LEADER);
    node_tick(world.node);
    cr_assert_eq(node_ticket(world.node, ticket), TICKET_UNKNOWN);
}

Test(driver, very_many_failures_are_remembered_as_unknown_at_least)
{
    begin(SELF_LEADS, false);
    struct node *node = world.node;
    enum { MANY = 20000 };
    ticket_t first = ticket_new(group(), 1);
    for (int i = 1; i < MANY; i++)
        (void)ticket_new(group(), 1);
    for (ticket_t i = 0; i < MANY; i++) {
        if (i % 2 == 0) {
            ticket_fail(&node->host, first + i, i % 4 == 0 ? TICKET_REFUSED : TICKET_UNKNOWN);
        } else {
            ticket_part_done(&node->host, first + i);
        }
    }
    for (ticket_t i = 0; i < MANY; i++) {
        enum ticket_state state = node_ticket(node, first + i);
        if (i % 2 == 0) cr_assert(state == TICKET_UNKNOWN || state == TICKET_REFUSED);
        if (i % 4 == 2) cr_assert_eq(state, TICKET_UNKNOWN);
        if (i > MANY - 4096 && i % 2 == 1) cr_assert_eq(state, TICKET_DONE);
    }
}

/* ---- requests ---- */

Test(driver, a_change_of_range_0_that_was_sent_to_another_range_changes_nothing)
{
    enum { ADMIN = 2 };
    begin_as_leader(false);
    silence(true);
    uint8_t request[16 + 4 + 8] = {0};
    store_u64(request, 77);
    store_u32(request + 8, ADMIN);
    store_u16(request + 16, NODE_MOVES_CHANGE);
    memcpy(request + 20, "pause", 5);
    deliver(2, WIRE_REQUEST, bytes_of(request, sizeof request), bytes_of(NULL, 0));
    group_step_down(world.node->host.groups[META_RANGE]);
    cr_assert_not(node_serves(world.node, META_RANGE));
    cr_assert(node_serves(world.node, 1));
    turn();
    cr_assert(has_sent(2, WIRE_REPLY, 0), "it is answered");
    cr_assert_not(world.node->host.catchup.moves.settings.paused);
}

/* ---- votes ---- */

Test(driver, a_vote_outlives_the_process)
{
    begin(2, false);
    run(1500);
    struct raft_message vote = {.type = RAFT_VOTE, .term = 6, .index = 9, .log_term = 5};
    say(3, vote);
    cr_assert_eq(group()->raft.vote, 3);
    settle();
    restart();
    cr_assert_eq(group()->raft.term, 6);
    cr_assert_eq(group()->raft.vote, 3, "else it could vote for another one in the same term");
}

/* ---- appends ---- */

struct run {
    struct buffer bytes;
    uint32_t count;
    uint64_t later; /* its term, and its leader's, is so much later than the first */
};

static void run_add(struct run *run, uint8_t kind, const void *data, size_t size)
{
    uint8_t head[16] = {0};
    store_u64(head, 1 + run->later);
    store_u32(head + 8, (uint32_t)size);
    head[12] = kind;
    static const uint8_t zeros[8];
    cr_assert_eq(buffer_append(&run->bytes, head, sizeof head), OK);
    cr_assert_eq(buffer_append(&run->bytes, data, size), OK);
    cr_assert_eq(buffer_append(&run->bytes, zeros, round_up(size, 8) - size), OK);
    run->count++;
}

/* the key k with so many zeros */
static void run_add_put(struct run *run, size_t size)
{
    struct buffer data = {0};
    size_t whole = 8 + effect_size(1, size);
    uint8_t *at = buffer_reserve(&data, whole);
    memset(at, 0, whole);
    store_u64(at, 1);
    struct effect effect = {.kind = EFFECT_PUT, .range = 1, .key = bytes_of_text("k")};
    (void)effect_encode(at + 8, &effect, size);
    run_add(run, ENTRY_EFFECTS, at, whole);
    buffer_deinit(&data);
}

static void run_send(struct run *run, uint64_t previous, uint64_t previous_term)
{
    uint8_t head[WIRE_RAFT_SIZE + 8];
    struct raft_message message = {
        .type = RAFT_APPEND, .term = 1 + run->later, .index = previous, .log_term = previous_term};
    wire_encode_raft(head, &message);
    store_u64(head + WIRE_RAFT_SIZE, run->count);
    deliver(1, WIRE_APPEND, bytes_of(head, sizeof head), buffer_view(&run->bytes));
}

/* ---- no false alarms ---- */

Test(driver, a_leader_whose_disk_has_no_room_hands_over)
{
    sim_kv_on_small_disk(&world.kv);
    begin_as_leader(false);
    sim_kv_set_full(world.stores, "store", true);
    enum err err = OK;
    for (int i = 0; i < 1000 && err != ERR_FULL; i++) {
        err = node_admit(world.node, 10000);
        char key[16];
        snprintf(key, sizeof key, "%d", i);
        if (err == OK) (void)put(key, 10000);
        run(10);
        checkpoint(); /* writers wait while a checkpoint could free WAL files */
    }
    cr_assert_eq(err, ERR_FULL);
    int refused_ms = 0;
    for (; refused_ms < 5000 && group()->raft.transfer_to == 0; refused_ms += 100) {
        cr_assert_eq(node_admit(world.node, 10000), ERR_FULL);
        run(100);
    }
    cr_assert_neq(group()->raft.transfer_to, 0);
    cr_assert_geq(refused_ms, 1900, "not at the first refusal");
}

/* Peers 2 and 3 answer heartbeats, and take no entries. */
static void run_with_heartbeats(uint64_t ms, bool whole)
{
    for (uint64_t passed = 0; passed < ms && group()->raft.transfer_to == 0; passed += 50) {
        for (uint16_t peer = 2; peer <= PEERS; peer++) {
            say(peer,
                (struct raft_message){.type = RAFT_HEARTBEAT_REPLY,
                    .index = world.has[peer],
                    .log_term = group()->raft.term,
                    .whole = whole || peer == 2});
        }
        run(50);
    }
}

/* While a hand-over waits for its heir, the range takes not even the deletions that would make room. */
Test(driver, a_full_leader_hands_over_unasked_but_only_among_whole_copies)
{
    begin_as_leader(false);
    silence(true);
    world.node->membership.placement[1] =
        (struct place_range){.nodes = {1, 2, 3}, .count = 3, .leader = 1};
    world.node->membership.reconcile_ns = 0;
    peer_of(world.node, 2)->up = peer_of(world.node, 3)->up = true;
    node_set_load(world.node, &(struct node_load){.disk_total = 1000});
    run_with_heartbeats(3000, false);
    cr_assert_eq(group()->raft.transfer_to, 0);
    run_with_heartbeats(1500, true);
    cr_assert_neq(group()->raft.transfer_to, 0);
}

/* The verdict finds members by a binary search, and asserts that it finds this one. */
Test(driver, a_node_whose_record_is_gone_is_surveyed_in_the_order_of_numbers)
{
    struct survey_member surveyed[3];
    begin(2, false);
    struct members *table = &world.node->membership.table;
    table->count = 2;
    table->at[0] = (struct member){.number = 1, .state = MEMBER_JOINING};
    table->at[1] = (struct member){.number = 3, .state = MEMBER_JOINING};
    cr_assert_eq(survey_members(world.node, surveyed, 3), 3);
    for (uint16_t i = 0; i < 3; i++)
        cr_assert_eq(surveyed[i].number, i + 1);
}

Test(driver, a_leader_whose_log_has_no_room_hands_over)
{
    begin_as_leader(false);
    sim_disk_set_capacity(world.disk, sim_disk_used(world.disk) + 1);
    sim_kv_set_full(world.stores, "store", true);
    enum err err = OK;
    int waited_ms = 0;
    for (; waited_ms < 8000 && group()->raft.transfer_to == 0; waited_ms += 10) {
        err = node_admit(world.node, 10000);
        if (err == OK) (void)put("k", 10000);
        if (err == OK) waited_ms = 0;
        run(10);
    }
    cr_assert_eq(err, ERR_AGAIN, "it waits for a checkpoint, which gives nothing back");
    cr_assert_neq(group()->raft.transfer_to, 0);
}

/* A leader sends what was refused again at once: so it is not refused as often as it comes. */
static void offer_after(uint64_t last, struct run *entries)
{
    run_send(entries, last, last == 0 ? 0 : 1);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = last});
    run(10);
}

Test(driver, a_follower_without_room_does_not_keep_its_leader_busy)
{
    sim_kv_on_small_disk(&world.kv);
    begin(2, false);
    sim_kv_set_full(world.stores, "store", true);
    struct run entries = {0};
    run_add_put(&entries, SLOT_SIZE / 4);
    uint64_t last = 0;
    for (int refused = 0; refused < 50; refused++) {
        offer_after(last, &entries);
        if (group()->raft.last > last) refused = 0;
        last = group()->raft.last;
    }
    world.silent[1] = true;
    buffer_reset(&world.sent[1], 0);
    for (int i = 0; i < 300; i++)
        offer_after(last, &entries);
    cr_assert_eq(group()->raft.last, last, "there is room");
    struct bytes rest = buffer_view(&world.sent[1]);
    struct message message;
    struct raft_message reply;
    int replies = 0;
    while (message_next(&rest, &message) == OK)
        replies += message.type == WIRE_RAFT && wire_decode_raft(message.body, &reply) == OK &&
            reply.type == RAFT_APPEND_REPLY;
    cr_assert(replies >= 2 && replies <= 4, "%d replies in 3 s", replies);
    buffer_deinit(&entries.bytes);
}

Test(driver, a_transfer_answers_first_who_waits_for_this_leader)
{
    begin_as_leader(false);
    sim_disk_set_latency(world.disk, 5 * MILLISECOND, 5 * MILLISECOND);
    world.silent[3] = true;
    ticket_t write = put("a", 3);
    turn(); /* node 2 has it, and that is no majority yet */
    silence(true);
    ticket_t read = node_read_ticket(world.node, 1, NODE_COMMITTED);
    cr_assert(group_transfer(group(), 2));
    cr_assert_not(node_serves(world.node, 1), "what comes now waits for the next leader");
    turn();
    cr_assert_eq(node_ticket(world.node, write), TICKET_WAITING);
    cr_assert_not(has_sent(2, WIRE_RAFT, RAFT_TIMEOUT_NOW));
    pass(10);
    silence(false);
    turn(); /* the own disk has the entry, and the round is answered */
    silence(true);
    turn();
    turn();
    cr_assert_eq(node_ticket(world.node, write), TICKET_DONE);
    cr_assert_eq(node_ticket(world.node, read), TICKET_DONE);
    cr_assert(has_sent(2, WIRE_RAFT, RAFT_TIMEOUT_NOW));
}

Test(driver, an_append_that_follows_nothing_known_contradicts_nothing)
{
    begin(2, false);
    struct run run = {0};
    for (int i = 0; i < 3; i++)
        run_add(&run, ENTRY_NOOP, "", 0);
    run_send(&run, 0, 0);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = 3});
    cr_assert_eq(group()->raft.commit, 3);
    run.count = 0;
    buffer_reset(&run.bytes, 0);
    run_send(&run, 3, 0); /* the leader has forgotten the term of entry 3 */
    cr_assert_not(world.node->host.failed);
    run_send(&run, 3, 1);
    cr_assert_eq(group()->raft.last, 3);
    buffer_deinit(&run.bytes);
}

/* ---- followers are never stuck ---- */

Test(driver, of_a_run_with_many_configurations_the_begin_is_taken)
{
    begin(2, false);
    struct run run = {0};
    for (uint16_t i = 0; i < 40; i++) {
        struct raft_config config = {.voters = {1, 2}, .voter_count = 2};
        if (i % 2 == 1) config.learners[config.learner_count++] = 3;
        uint8_t bytes[RAFT_CONFIG_BYTES_MAX];
        run_add(&run, ENTRY_CONFIG, bytes, raft_config_encode(bytes, &config));
    }
    run_send(&run, 0, 0);
    uint64_t first = group()->raft.last;
    cr_assert_gt(first, 0);
    buffer_deinit(&run.bytes);
}

static void on_nothing(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    (void)request, (void)outcome, (void)reply;
}

/* The core remembers so many terms only, and forgets those of what is committed. */
Test(driver, what_waited_for_a_snapshot_is_applied_however_many_terms_ago_it_came)
{
    enum { TERMS = RAFT_TERM_RUNS + 8 };
    begin(2, false);
    for (uint64_t term = 1; term <= TERMS; term++) {
        struct run run = {.later = term - 1};
        struct raft_config config = {.voters = {1, 2}, .voter_count = 2};
        uint8_t bytes[RAFT_CONFIG_BYTES_MAX];
        run_add(&run, ENTRY_CONFIG, bytes, raft_config_encode(bytes, &config));
        run_send(&run, term - 1, term - 1);
        say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = term});
        group()->apply_paused = true;
        buffer_deinit(&run.bytes);
    }
    cr_assert(group()->applied == 1 && group()->raft.first > 3);
    group_resume(group());
    cr_assert_eq(group()->applied, TERMS);
}

/* It has the range's entries, but may have nothing yet of what is written without a leader. */
Test(driver, who_only_learns_a_range_does_not_answer_as_a_copy)
{
    begin(2, false);
    struct run run = {0};
    struct raft_config config = {
        .voters = {1}, .voter_count = 1, .learners = {2}, .learner_count = 1};
    uint8_t bytes[RAFT_CONFIG_BYTES_MAX];
    run_add(&run, ENTRY_CONFIG, bytes, raft_config_encode(bytes, &config));
    run_send(&run, 0, 0);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = 1});
    settle();
    cr_assert(node_has(world.node, 1));
    world.silent[1] = true;
    peer_of(world.node, 1)->up = true;
    struct node_request request = {.done = on_nothing, .read_only = true, .copy = true};
    cr_assert_eq(node_request_start(world.node, &request, 1, bytes_of_text("x")), OK);
    turn();
    cr_assert(has_sent(1, WIRE_REQUEST, 0));
    node_request_cancel(world.node, &request);
    buffer_deinit(&run.bytes);
}

Test(driver, of_a_run_larger_than_a_record_the_begin_is_taken)
{
    begin(2, false);
    struct run run = {0};
    for (int i = 0; i < 6; i++)
        run_add_put(&run, SLOT_SIZE / 4);
    run_send(&run, 0, 0);
    cr_assert_gt(group()->raft.last, 0);
    cr_assert_lt(group()->raft.last, 6);
    buffer_deinit(&run.bytes);
}

Test(driver, a_snapshot_reaches_to_where_the_log_goes_on)
{
    begin_as_leader(false);
    (void)put("a", 3);
    settle();
    checkpoint();
    /* what comes now is in no checkpoint, and the log view forgets it */
    for (int i = 0; i < 5; i++)
        (void)put("b", 3);
    settle();
    uint64_t last = group()->raft.last;
    raft_compact(&group()->raft, last);
    silence(true);
    struct raft_append append = {.to = 2, .first = 1, .last = last, .snapshot = true};
    catchup_start(group(), &append);
    turn();
    cr_assert_not(has_sent(2, WIRE_SNAPSHOT_BEGIN, 0), "the log does not continue that one");
    end_checkpoint();
    catchup_start(group(), &append);
    turn();
    cr_assert(has_sent(2, WIRE_SNAPSHOT_BEGIN, 0));
    cr_assert_geq(raft_progress_of(&group()->raft, 2)->snapshot, last);
}

Test(driver, what_is_neither_in_memory_nor_in_the_log_is_not_offered_from_there)
{
    begin_as_leader(false);
    for (int i = 0; i < 5; i++)
        (void)put("a", 3);
    settle();
    struct entries *entries = &group()->entries;
    (void)entries_trimmed(
        entries, world.node->host.log.durable); /* the log has lost these, memory has them */
    world.node->host.cache.max = 0;
    (void)put("a", 3);
    settle();
    run(200);
    cr_assert_lt(entries->ring.count, 5);
    for (uint64_t index = group()->raft.first; index <= group()->raft.last; index++)
        cr_assert(entries_get(entries, index) != NULL || entries_lsn(entries, index) != 0);
}

/* The newest such message to the peer that it has not answered; of no bytes: none. */
static struct bytes last_sent(uint16_t peer, uint16_t type, uint16_t range)
{
    struct bytes rest = buffer_view(&world.sent[peer]), body = bytes_of(NULL, 0);
    struct message message;
    while (message_next(&rest, &message) == OK) {
        if (message.type == type && message.group == range) body = message.body;
    }
    return body;
}

/* The snapshot of the range that the peer was offered; 0: none. */
static uint64_t offered(uint16_t peer, uint16_t range)
{
    struct bytes begin = last_sent(peer, WIRE_SNAPSHOT_BEGIN, range);
    return begin.size == 0 ? 0 : load_u64(begin.at);
}

Test(driver, a_peer_that_cannot_take_snapshots_does_not_keep_others_from_theirs)
{
    enum { PLACES = 4, BUSY = 1 };
    world.ranges = 2 * PLACES;
    begin(SELF_LEADS, false);
    lead();
    silence(true);
    for (uint16_t i = 1; i <= world.ranges; i++) {
        struct raft_config next = world.node->host.groups[i]->raft.config;
        next.learners[next.learner_count++] = 2;
        next.learners[next.learner_count++] = 3;
        cr_assert(group_propose_config(world.node->host.groups[i], &next));
    }
    settle();
    checkpoint();
    for (uint16_t i = 1; i <= PLACES; i++) {
        struct raft_append append = {.to = 2, .first = 1, .last = 1, .snapshot = true};
        catchup_start(world.node->host.groups[i], &append);
    }
    turn();
    for (uint16_t i = 1; i <= PLACES; i++) {
        uint8_t body[24] = {0};
        store_u64(body, offered(2, i));
        store_u64(body + 16, BUSY);
        cr_assert_neq(load_u64(body), 0);
        deliver_to(i, 2, WIRE_SNAPSHOT_ACK, bytes_of(body, sizeof body), bytes_of(NULL, 0));
    }
    struct raft_append append = {.to = 3, .first = 1, .last = 1, .snapshot = true};
    catchup_start(world.node->host.groups[PLACES + 1], &append);
    turn();
    cr_assert_neq(offered(3, PLACES + 1), 0);
    /* and the other is asked again */
    uint64_t before = offered(2, 1);
    for (uint16_t i = 1; i <= PLACES; i++)
        world.node->host.groups[i]->raft.progress[0].active = true;
    run(500);
    catchup_start(
        world.node->host.groups[1], &(struct raft_append){.to = 2, .first = 1, .snapshot = true});
    turn();
    cr_assert_neq(offered(2, 1), before);
}

static bool append_padding(void)
{
    static uint8_t padding[SLOT_SIZE / 4];
    struct run run = {0};
    uint64_t last = group() == NULL ? 0 : group()->raft.last;
    run_add(&run, ENTRY_NOOP, padding, sizeof padding);
    run_send(&run, last, last > 0 ? 1 : 0);
    buffer_deinit(&run.bytes);
    turn();
    pass(10);
    turn();
    return group()->raft.last > last;
}

Test(driver, a_full_log_takes_entries_again_when_what_held_it_is_committed)
{
    begin(2, false);
    while (append_padding())
        continue;
    checkpoint();
    for (int i = 0; i < 12; i++) {
        run(1000);
        cr_assert_not(append_padding(), "nothing is committed yet");
    }
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = group()->raft.last});
    cr_assert_eq(group()->applied, group()->raft.last);
    bool taken = false;
    for (int i = 0; i < 20 && !taken; i++) {
        taken = append_padding();
        end_checkpoint();
    }
    cr_assert(taken);
}

Test(driver, a_snapshot_that_an_earlier_process_began_begins_anew)
{
    enum { ACK_FAILED = 2 };
    begin(2, false);
    uint8_t chunk[32] = {0};
    store_u64(chunk, 77);
    store_u64(chunk + 8, 9);
    deliver(1, WIRE_SNAPSHOT_CHUNK, bytes_of(chunk, sizeof chunk), bytes_of(NULL, 0));
    silence(true);
    world.silent[1] = true;
    turn();
    struct bytes ack = last_sent(1, WIRE_SNAPSHOT_ACK, 1);
    cr_assert_eq(ack.size, 24);
    cr_assert_eq(load_u64(ack.at), 77);
    cr_assert_eq(load_u64(ack.at + 16), ACK_FAILED);
}

/* The leader of a term says which configuration is committed, whom it names, and the rolling hash at an index. */
static void report(uint16_t from, uint64_t term, uint64_t config_index, uint16_t names,
    uint64_t hash_index, uint64_t hash)
{
    uint8_t body[72 + 16] = {0};
    store_u64(body, term);
    store_u64(body + 16, config_index + 1); /* committed */
    store_u64(body + 24, config_index);
    store_u64(body + 32, hash_index);
    store_u64(body + 40, hash);
    store_u64(body + 48, 1); /* count of replicas */
    store_u64(body + 64, 1); /* whole_from */
    store_u64(body + 72, names | 1 << 16);
    deliver(from, WIRE_REPORT, bytes_of(body, sizeof body), bytes_of(NULL, 0));
}

Test(driver, a_replica_that_was_left_out_does_not_keep_the_log)
{
    begin(2, false);
    struct run entries = {0};
    struct raft_config config = {.voters = {1, 2, 3}, .voter_count = 3};
    uint8_t bytes[RAFT_CONFIG_BYTES_MAX];
    run_add(&entries, ENTRY_CONFIG, bytes, raft_config_encode(bytes, &config));
    for (int i = 0; i < 3; i++)
        run_add(&entries, ENTRY_NOOP, "", 0);
    /* node 1 wanted this one, was cut off, and the others went on without it and us */
    config.learners[config.learner_count++] = 4;
    run_add(&entries, ENTRY_CONFIG, bytes, raft_config_encode(bytes, &config));
    run_send(&entries, 0, 0);
    buffer_deinit(&entries.bytes);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = 1});
    cr_assert_eq(group()->raft.config_index, 5);
    world.silent[1] = true;
    silence(true);
    world.node->membership.reconcile_ns = 0;
    for (int i = 0; i < 100 && group()->raft.last > 0; i++) {
        report(3, 2, 3, 3, 0, 0);
        run(500);
        end_checkpoint();
    }
    cr_assert_eq(group()->raft.last, 0);
}

Test(driver, a_leader_names_all_replicas_whether_its_table_knows_them_or_not)
{
    begin_as_leader(false);
    cr_assert_null(node_member_name(world.node, 2));
    struct raft_config next = group()->raft.config;
    next.learners[next.learner_count++] = PEERS + 1;
    cr_assert(group_propose_config(group(), &next));
    struct node_range range;
    node_range_status(world.node, 1, &range);
    cr_assert_eq(range.replica_count, PEERS + 1, "who is not named gives up its data");
    for (uint16_t i = 0; i <= PEERS; i++) {
        cr_assert_eq(range.replicas[i].number, i + 1);
        cr_assert_eq(range.replicas[i].voter, i < PEERS);
    }
}

Test(driver, a_replica_that_was_taken_in_and_then_cut_off_keeps_its_data)
{
    begin(2, false);
    cr_assert(append_padding());
    run(2000);
    world.node->membership.reconcile_ns = 0;
    report(3, 2, 1, 3, 0, 0);
    run(8000);
    report(3, 2, 1, 3, 0, 0); /* the last word of that before it was taken in */
    struct run entries = {0};
    struct raft_config config = {.voters = {3}, .voter_count = 1};
    config.learners[config.learner_count++] = 2;
    uint8_t bytes[RAFT_CONFIG_BYTES_MAX];
    run_add(&entries, ENTRY_CONFIG, bytes, raft_config_encode(bytes, &config));
    run_send(&entries, 1, 1);
    buffer_deinit(&entries.bytes);
    for (int i = 0; i < 100; i++) {
        run(500);
        end_checkpoint();
    }
    cr_assert_eq(group()->raft.last, 2);
}

Test(driver, a_replica_that_was_left_out_and_then_cut_off_keeps_its_data)
{
    begin(2, false);
    cr_assert(append_padding());
    run(2000);
    world.node->membership.reconcile_ns = 0;
    report(3, 2, 1, 3, 0, 0);
    for (int i = 0; i < 100; i++) {
        run(500);
        end_checkpoint();
    }
    cr_assert_eq(group()->raft.last, 1, "nobody knows whether it was taken in again");
}

Test(driver, a_replica_that_waits_for_a_snapshot_keeps_only_so_much_in_memory)
{
    begin(2, false);
    cr_assert(append_padding());
    group_refetch(group());
    for (int i = 0; i < 100; i++) {
        (void)append_padding();
        say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = group()->raft.last});
    }
    cr_assert_gt(group()->entries.bytes, world.node->host.cache.max);
    cr_assert_lt(group()->entries.bytes, world.node->host.cache.max + SLOT_SIZE);
}

Test(driver, a_read_of_what_is_pending_waits_until_it_is_committed)
{
    begin_as_leader(false);
    silence(true);
    ticket_t write = put("a", 3);
    ticket_t read = node_read_ticket(world.node, 1, NODE_PENDING);
    turn();
    say(2, (struct raft_message){.type = RAFT_HEARTBEAT_REPLY, .round = group()->raft.round});
    cr_assert_eq(group()->raft.round_confirmed, group()->raft.round);
    cr_assert_eq(node_ticket(world.node, read), TICKET_WAITING);
    silence(false);
    settle();
    cr_assert_eq(node_ticket(world.node, write), TICKET_DONE);
    cr_assert_eq(node_ticket(world.node, read), TICKET_DONE);
}

/* ---- replicas that are not whole ---- */

enum { HAD = 5 };

/* Node 2 has voted for node 1 in term 1, and has taken and applied HAD entries from it. All is in the store. */
static void begin_with_data(void)
{
    begin(2, false);
    silence(true);
    world.silent[1] = true;
    say(1, (struct raft_message){.type = RAFT_VOTE, .term = 1});
    cr_assert_eq(group()->raft.vote, 1);
    struct run run = {0};
    struct raft_config config = {.voters = {1, 2, 3}, .voter_count = 3};
    uint8_t bytes[RAFT_CONFIG_BYTES_MAX];
    run_add(&run, ENTRY_CONFIG, bytes, raft_config_encode(bytes, &config));
    while (run.count < HAD)
        run_add_put(&run, 8);
    run_send(&run, 0, 0);
    buffer_deinit(&run.bytes);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = HAD});
    settle();
    checkpoint();
    cr_assert_eq(group()->applied, HAD);
    cr_assert(node_has(world.node, 1));
}

/* One more entry comes from node 1. */
static void append_after(uint64_t previous)
{
    struct run run = {0};
    run_add(&run, ENTRY_NOOP, "", 0);
    run_send(&run, previous, previous > 0 ? 1 : 0);
    buffer_deinit(&run.bytes);
    settle();
}

/* Node 3 asks for a vote, and its log ends with entry `last` of term 1. */
static bool votes_for(uint64_t last)
{
    run(1500); /* nobody leads */
    uint64_t term = group()->raft.term + 1;
    say(3, (struct raft_message){.type = RAFT_VOTE, .term = term, .index = last, .log_term = 1});
    return group()->raft.vote == 3;
}

Test(driver, the_last_frame_of_a_killed_leader_does_not_delay_the_election)
{
    begin_with_data();
    membership_event(world.node, 1, NET_PEER_DOWN);
    append_after(HAD);
    cr_assert_eq(group()->raft.last, HAD + 1);
    say(3, (struct raft_message){.type = RAFT_VOTE, .term = 2, .index = HAD + 1, .log_term = 1});
    cr_assert_eq(group()->raft.vote, 3);
}

Test(driver, a_leader_that_goes_on_speaking_is_followed_after_its_connection_closed)
{
    begin_with_data();
    membership_event(world.node, 1, NET_PEER_DOWN);
    run(200);
    append_after(HAD);
    cr_assert_eq(group()->raft.leader, 1);
}

/* Of an empty range, from node 1. */
static void snapshot_offered(uint64_t id, uint64_t index, uint64_t term, uint64_t config_index)
{
    struct raft_config config = {.voters = {1, 2, 3}, .voter_count = 3};
    struct range_meta meta = {.index = index, .term = term, .config_index = config_index};
    meta.config_size = (uint16_t)raft_config_encode(meta.config, &config);
    uint8_t body[8 + RANGE_META_BYTES_MAX];
    store_u64(body, id);
    size_t size = 8 + range_meta_encode(body + 8, &meta);
    deliver(1, WIRE_SNAPSHOT_BEGIN, bytes_of(body, size), bytes_of(NULL, 0));
    settle();
}

static void snapshot_begins(uint64_t id, uint64_t index)
{
    snapshot_offered(id, index, 1, 1);
    cr_assert_not_null(group()->incoming);
}

static void snapshot_ends(uint64_t id, uint64_t whole_from)
{
    uint8_t body[24] = {0};
    store_u64(body, id);
    store_u64(body + 16, whole_from);
    deliver(1, WIRE_SNAPSHOT_END, bytes_of(body, sizeof body), bytes_of(NULL, 0));
    settle();
    cr_assert_null(group()->incoming);
}

Test(driver, a_replica_applies_again_when_the_log_has_overtaken_an_offered_snapshot)
{
    struct run entries = {0};
    begin_with_data();
    run_add_put(&entries, 8);
    run_send(&entries, HAD, 1);
    buffer_deinit(&entries.bytes);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = HAD + 1});
    snapshot_offered(77, HAD + 2, 1, 1);
    cr_assert(group()->apply_paused && group()->incoming == NULL, "it awaits a checkpoint");
    run(550);
    cr_assert(group()->apply_paused);
    append_after(HAD + 1);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = HAD + 2});
    run(550);
    cr_assert_eq(group()->applied, HAD + 2);
}

Test(driver, a_replica_applies_again_when_entries_fill_its_memory_before_an_offered_snapshot)
{
    uint64_t last = HAD;
    begin_with_data();
    do {
        struct run entries = {0};
        run_add_put(&entries, 8000);
        run_send(&entries, last++, 1);
        buffer_deinit(&entries.bytes);
        say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = last});
        if (last == HAD + 1) snapshot_offered(77, HAD + 1000, 1, 1);
        settle();
        cr_assert(group()->apply_paused);
        cr_assert_eq(group()->raft.last, last);
    } while (group()->entries.bytes <= world.node->host.cache.max);
    run(550);
    cr_assert_eq(group()->applied, last);
}

Test(driver, a_damaged_replica_serves_no_reads)
{
    begin_as_leader(false);
    cr_assert(node_has(world.node, 1));
    group_refetch(group());
    cr_assert_not(node_serves(world.node, 1));
    cr_assert_not(node_has(world.node, 1), "nor those that may be old");
}

Test(driver, a_snapshot_that_no_leader_can_have_is_not_begun)
{
    begin_with_data();
    group_refetch(group());
    snapshot_offered(77, HAD + 9, 1, HAD + 10);
    cr_assert_null(group()->incoming, "its configuration is from later");
    snapshot_offered(78, HAD + 9, 0, 1);
    cr_assert_null(group()->incoming, "no entry is of term 0");
    snapshot_offered(78, UINT64_MAX, 1, 1);
    cr_assert_null(group()->incoming, "nothing can follow it");
    uint64_t commit = group()->raft.commit;
    cr_assert_gt(commit, 1);
    snapshot_offered(78, commit, 2, 1);
    cr_assert_null(group()->incoming, "another entry is committed there");
    snapshot_begins(79, HAD + 9);
}

Test(driver, nothing_is_acknowledged_until_a_snapshot_is_in)
{
    begin_with_data();
    group_refetch(group());
    append_after(HAD);
    cr_assert_eq(group()->raft.last, HAD + 1);
    snapshot_begins(77, HAD);
    append_after(HAD + 1);
    cr_assert_eq(group()->raft.last, HAD + 1, "a crash would cost it the log");
    run(16000);
    cr_assert_null(group()->incoming, "no more of it comes");
    append_after(HAD + 1);
    cr_assert_eq(group()->raft.last, HAD + 1, "the store is as empty as before");
    snapshot_begins(78, HAD);
    snapshot_ends(78, HAD);
    append_after(HAD + 1);
    cr_assert_eq(group()->raft.last, HAD + 2);
}

Test(driver, a_snapshot_of_a_former_leader_is_given_up_soon)
{
    begin_with_data();
    snapshot_begins(77, HAD + 2);
    run(4000);
    cr_assert_not_null(group()->incoming, "its leader may only be slow");
    for (int i = 0; i < 10; i++) {
        say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .term = 2});
        run(100);
    }
    cr_assert_null(group()->incoming);
    cr_assert(has_sent(1, WIRE_SNAPSHOT_WANTED, 0));
}

Test(driver, a_former_leaders_snapshot_that_begins_in_the_new_term_is_given_up_soon)
{
    begin_with_data();
    say(3, (struct raft_message){.type = RAFT_HEARTBEAT, .term = 2});
    snapshot_begins(77, HAD + 2);
    for (int i = 0; i < 40; i++) {
        say(3, (struct raft_message){.type = RAFT_HEARTBEAT, .term = 2});
        run(100);
    }
    cr_assert_null(group()->incoming);
}

Test(driver, a_later_snapshot_of_the_same_sender_replaces_the_earlier_one_at_once)
{
    begin_with_data();
    snapshot_begins(77, HAD + 2);
    snapshot_offered(78, HAD + 5, 1, 1);
    snapshot_offered(77, HAD + 2, 1, 1); /* a message that was delayed */
    snapshot_ends(78, HAD + 5);
    cr_assert_eq(group()->applied, HAD + 5);
}

Test(driver, a_crash_after_a_snapshot_was_given_up_costs_nothing_that_was_acknowledged)
{
    begin_with_data();
    group_refetch(group());
    snapshot_begins(77, HAD + 2); /* a majority has what is in it, without this replica */
    run(16000);
    for (uint64_t i = HAD; i < HAD + 3; i++)
        append_after(i);
    uint64_t acknowledged = group()->raft.last;
    restart();
    cr_assert(acknowledged <= HAD || !votes_for(HAD + 2));
}

Test(driver, two_crashes_while_a_snapshot_comes_in_cost_nothing_that_was_acknowledged)
{
    begin(2, false);
    silence(true);
    world.silent[1] = true;
    struct run run = {0};
    run_add_put(&run, 8); /* the store has something to lose */
    run_send(&run, 0, 0);
    buffer_deinit(&run.bytes);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = 1});
    checkpoint();
    for (uint64_t i = 1; i < HAD; i++) {
        append_after(i);
        say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = i + 1});
    }
    snapshot_begins(77, HAD + 2);
    restart();
    cr_assert_eq(group()->raft.last, HAD, "the log still has all");
    for (uint64_t i = HAD; i < HAD + 3; i++)
        append_after(i);
    uint64_t acknowledged = group()->raft.last;
    checkpoint();
    restart();
    cr_assert_eq(group()->raft.last, 0, "and now it has nothing");
    cr_assert(acknowledged <= HAD || !votes_for(HAD + 2));
}

Test(driver, a_crash_while_a_snapshot_comes_in_costs_the_vote)
{
    begin_with_data();
    group_refetch(group());
    snapshot_begins(77, HAD);
    restart();
    cr_assert_eq(group()->raft.last, 0);
    cr_assert_not(votes_for(HAD - 1), "it had acknowledged one more");
    snapshot_begins(78, HAD - 1);
    snapshot_ends(78, HAD - 1);
    cr_assert_not(votes_for(HAD - 1), "it still lacks that one");
    append_after(HAD - 1);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = HAD});
    cr_assert_not(votes_for(HAD - 1));
    cr_assert(votes_for(HAD));
}

/* Whoever was left out of the range since may still look for votes. */
Test(driver, a_crash_while_a_newer_snapshot_comes_in_leaves_votes_for_what_is_as_new)
{
    begin_with_data();
    group_refetch(group());
    snapshot_begins(77, HAD + 2);
    restart();
    cr_assert_eq(group()->raft.last, 0);
    cr_assert_not(votes_for(HAD - 1), "the last entry may have been a configuration");
    snapshot_begins(78, HAD + 2);
    restart();
    cr_assert_not(votes_for(HAD - 1), "it still may");
    cr_assert(votes_for(HAD));
}

/* The replica had applied more than the snapshot has: the log on disk goes on from there. */
Test(driver, a_crash_after_an_older_snapshot_costs_the_vote)
{
    begin_with_data();
    group_refetch(group());
    snapshot_begins(77, HAD - 1);
    snapshot_ends(77, HAD - 1);
    cr_assert_eq(group()->applied, HAD, "the log in memory has the rest");
    append_after(HAD);
    cr_assert_eq(group()->raft.last, HAD);
    restart();
    cr_assert_eq(group()->raft.last, HAD - 1);
    cr_assert_not(votes_for(HAD - 1));
}

Test(driver, a_checkpoint_after_an_older_snapshot_knows_what_the_log_lacks)
{
    begin_with_data();
    restart();
    group_refetch(group());
    snapshot_begins(77, HAD - 1);
    snapshot_ends(77, HAD - 1);
    cr_assert_eq(group()->applied, HAD - 1, "the rest is neither in memory nor in the log");
    checkpoint();
    restart();
    cr_assert_not(votes_for(HAD - 1));
}

Test(driver, a_checkpoint_after_an_older_snapshot_makes_the_replica_whole)
{
    begin_with_data();
    group_refetch(group());
    snapshot_begins(77, HAD - 1);
    snapshot_ends(77, HAD - 1);
    say(1, (struct raft_message){.type = RAFT_TIMEOUT_NOW});
    cr_assert_eq(group()->raft.role, RAFT_FOLLOWER, "what it logs now a crash would lose");
    run(1000);
    end_checkpoint();
    append_after(HAD);
    cr_assert_eq(group()->raft.last, HAD + 1);
    restart();
    cr_assert_eq(group()->raft.last, HAD + 1);
    cr_assert_not(votes_for(HAD));
    cr_assert(votes_for(HAD + 1));
}

Test(driver, a_vote_outlives_a_snapshot)
{
    begin_with_data();
    group_refetch(group());
    snapshot_begins(77, HAD);
    restart();
    cr_assert_eq(group()->raft.term, 1);
    cr_assert_eq(group()->raft.vote, 1, "else it could vote for another one in the same term");
    snapshot_begins(78, HAD);
    snapshot_ends(78, HAD);
    restart();
    cr_assert_eq(group()->raft.term, 1);
    cr_assert_eq(group()->raft.vote, 1);
}

Test(driver, a_snapshot_is_read_when_all_up_to_settled_is_applied)
{
    begin(2, false);
    snapshot_begins(77, HAD);
    snapshot_ends(77, HAD + 2);
    cr_assert_eq(group()->applied, HAD);
    cr_assert_not(node_has(world.node, 1), "its parts are of different moments");
    restart();
    cr_assert_eq(group()->applied, HAD);
    cr_assert_not(node_has(world.node, 1));
    append_after(HAD);
    append_after(HAD + 1);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = HAD + 1});
    cr_assert_not(node_has(world.node, 1));
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = HAD + 2});
    cr_assert(node_has(world.node, 1));
}

Test(driver, a_snapshot_says_when_its_parts_are_one_state)
{
    begin_as_leader(false);
    (void)put("a", 3);
    settle();
    checkpoint();
    world.silent[2] = true;
    struct raft_append append = {.to = 2, .first = 1, .last = 1, .snapshot = true};
    catchup_start(group(), &append);
    turn();
    uint8_t ack[24] = {0};
    store_u64(ack, offered(2, 1));
    cr_assert_neq(load_u64(ack), 0);
    (void)put("a", 4); /* may be in it already */
    settle();
    deliver(2, WIRE_SNAPSHOT_ACK, bytes_of(ack, sizeof ack), bytes_of(NULL, 0));
    settle();
    struct bytes end = last_sent(2, WIRE_SNAPSHOT_END, 1);
    cr_assert_eq(end.size, 24);
    cr_assert_eq(load_u64(end.at + 16), group()->applied);
}

Test(driver, who_is_taken_in_again_while_its_data_goes_keeps_its_log)
{
    begin_with_data();
    run(1500);
    catchup_drop_data(group());
    cr_assert_not_null(group()->incoming, "it goes in the background");
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = HAD});
    settle();
    cr_assert_null(group()->incoming);
    cr_assert_eq(group()->raft.last, HAD, "the leader may count on it");
    cr_assert_not(node_has(world.node, 1));
    cr_assert_eq(group()->health, HEALTH_EMPTIED, "and sends a snapshot");
}

Test(driver, who_was_taken_in_again_and_cut_off_while_its_data_went_keeps_its_log)
{
    begin_with_data();
    run(1500);
    catchup_drop_data(group());
    pass(10);
    node_tick(world.node);
    cr_assert_not_null(group()->incoming);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = HAD});
    group_hint_down(group(), 1);
    cr_assert_eq(group()->raft.leader, 0);
    settle();
    cr_assert_null(group()->incoming);
    cr_assert_eq(group()->raft.last, HAD, "the leader comes back, and counts on it");
}

Test(driver, who_gave_up_its_data_does_not_vote_for_less)
{
    begin_with_data();
    run(1500); /* no leader speaks to it any more */
    for (int i = 0; i < 10 && group()->raft.last > 0; i++) {
        catchup_drop_data(group());
        end_checkpoint();
    }
    cr_assert_eq(group()->raft.last, 0);
    cr_assert_not(votes_for(HAD - 1));
    restart();
    cr_assert_not(votes_for(HAD - 1));
}

Test(driver, who_had_nothing_to_give_up_votes_when_it_is_taken_in_again)
{
    begin(2, false);
    silence(true);
    world.silent[1] = true;
    snapshot_begins(77, HAD);
    run(16000); /* no more of it comes, and the others go on without this replica */
    cr_assert_null(group()->incoming);
    for (int i = 0; i < 10 && catchup_progress(group()) < 1; i++) {
        catchup_drop_data(group());
        end_checkpoint();
    }
    append_after(0);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = 1});
    cr_assert_eq(group()->applied, 1);
    cr_assert(votes_for(1));
}

/* A peer says that the process of this boot must not go on. */
static void refuse_boot(uint64_t boot)
{
    static const char why[] = "this folder is an older copy";
    struct buffer frame = {0};
    uint8_t *at = message_reserve(&frame, WIRE_ANNOUNCE, SELF_LEADS, 8 + sizeof why);
    store_u64(at, boot);
    memcpy(at + 8, why, sizeof why);
    store_u16(at - MESSAGE_HEADER_SIZE + 2, 1);
    struct net_peer peer = {.node = 2, .boot = 1, .incarnation = 1};
    world.net.on_frame(world.node, &peer, NET_CONTROL, buffer_view(&frame));
    buffer_deinit(&frame);
}

Test(driver, what_is_said_to_its_predecessor_does_not_end_a_process)
{
    begin_as_leader(false);
    uint64_t own = world.node->config.starts.boots[0];
    refuse_boot(own + 1);
    cr_assert_not(world.node->membership.refused);
    refuse_boot(own);
    cr_assert(world.node->membership.refused);
    cr_assert_str_eq(node_refusal(world.node), "this folder is an older copy");
}

Test(driver, a_replica_that_differs_is_found_by_its_hash)
{
    begin_as_leader(false);
    for (int i = 0; i < HASH_EVERY; i++)
        (void)put("a", 3);
    settle();
    run(3000); /* it reports */
    const struct index_hash *own = &group()->hashes[group()->hash_at];
    cr_assert_eq(group()->hash_index, own->index);
    silence(true);
    for (uint16_t peer = 2; peer <= 3; peer++) {
        uint8_t body[16];
        store_u64(body, own->index);
        store_u64(body + 8, peer == 2 ? own->hash + 1 : own->hash);
        deliver(peer, WIRE_HASH, bytes_of(body, sizeof body), bytes_of(NULL, 0));
    }
    turn();
    cr_assert(has_sent(2, WIRE_REFETCH, 0));
    cr_assert_not(has_sent(3, WIRE_REFETCH, 0));
}

/* A follower that has applied `applied` says that its value of the key is damaged. True: the leader writes it again. */
static bool is_mended_in(uint16_t bucket, const char *key, uint64_t applied)
{
    uint8_t body[8 + KEY_SIZE_MAX_STORED];
    store_u64(body, applied);
    struct bytes stored = effect_stored_key(body + 8, bucket, bytes_of_text(key));
    uint64_t last = group()->raft.last;
    deliver(2, WIRE_MEND, bytes_of(body, 8 + stored.size), bytes_of(NULL, 0));
    bool mended = group()->raft.last > last;
    settle();
    return mended;
}

static bool is_mended(const char *key, uint64_t applied)
{
    return is_mended_in(0, key, applied);
}

/* Proposes a page of 1,000 bytes that differ from 0 only in the first, and returns the size of its entry. */
static size_t rewrite_page(const char *key, uint8_t first)
{
    node_txn_begin(world.node);
    struct node *node = world.node;
    struct bytes name = bytes_of_text(key);
    struct value old;
    uint8_t *page = node_get_in(node, NODE_PENDING, group()->id, NODE_PART_BUCKETS, name, &old) == OK
        ? node_rewrite_in(node, group()->id, NODE_PART_BUCKETS, name, 1000, &old)
        : node_put_in(node, group()->id, NODE_PART_BUCKETS, name, 1000, 0);
    cr_assert_not_null(page);
    memset(page, 0, 1000);
    page[0] = first;
    (void)node_txn_commit(world.node);
    return group()->proposed->size;
}

Test(driver, pages_are_patched_from_their_level_on)
{
    begin_as_leader(false);
    world.node->membership.table.level = LEVEL_PATCHES - 1;
    cr_assert_gt(rewrite_page("id+number", 1), 1000);
    cr_assert_gt(rewrite_page("id+number", 2), 1000);
    world.node->membership.table.level = LEVEL_PATCHES;
    cr_assert_lt(rewrite_page("id+number", 3), 100);
}

Test(driver, a_damaged_page_is_written_again_although_newer_changes_are_under_way)
{
    struct value page;
    begin_as_leader(false);
    (void)rewrite_page("id+number", 1);
    settle();
    silence(true);
    (void)rewrite_page("id+number", 2);
    turn();
    cr_assert(is_mended_in(NODE_PART_BUCKETS, "id+number", group()->applied));
    silence(false);
    run(500);
    cr_assert_eq(node_get_in(world.node, NODE_COMMITTED, group()->id, NODE_PART_BUCKETS,
                     bytes_of_text("id+number"), &page),
        OK);
    cr_assert_eq(page.bytes.at[0], 2);
}

Test(driver, a_damaged_value_that_patches_may_follow_is_written_again_although_it_changes)
{
    struct value value;
    begin_as_leader(false);
    (void)put("a", 300);
    settle();
    silence(true);
    (void)put("a", 301);
    turn();
    cr_assert(is_mended("a", group()->applied));
    silence(false);
    run(500);
    cr_assert_eq(node_get(world.node, NODE_COMMITTED, 0, bytes_of_text("a"), &value), OK);
    cr_assert_eq(value.bytes.size, 301);
}

Test(driver, a_damaged_value_is_written_again_as_it_is_now)
{
    begin_as_leader(false);
    int64_t expires_ms = world.node->now_ms + 3600000;
    node_txn_begin(world.node);
    struct value value = {
        .bytes = bytes_of_text("hi"), .expires_ms = expires_ms, .flags = TYPE_HASH};
    cr_assert(node_put_value(world.node, group()->id, 0, bytes_of_text("a"), &value));
    (void)node_txn_commit(world.node);
    settle();
    cr_assert_not(is_mended("a", group()->applied - 1), "what it has not applied will mend it");
    cr_assert(is_mended("a", group()->applied));
    cr_assert_eq(node_get(world.node, NODE_COMMITTED, 0, bytes_of_text("a"), &value), OK);
    cr_assert(bytes_equal(value.bytes, bytes_of_text("hi")));
    cr_assert_eq(value.expires_ms, expires_ms);
    cr_assert_eq(value.flags, TYPE_HASH);
    cr_assert_eq(value.version, group()->applied);

    silence(true);
    (void)put("a", 3); /* is under way */
    turn();
    cr_assert_not(is_mended("a", group()->applied), "the older value would win");
    silence(false);
    run(500);
    cr_assert_eq(node_get(world.node, NODE_COMMITTED, 0, bytes_of_text("a"), &value), OK);
    cr_assert_eq(value.bytes.size, 3);

    node_txn_begin(world.node);
    cr_assert(node_delete(world.node, 0, bytes_of_text("a")));
    (void)node_txn_commit(world.node);
    settle();
    cr_assert_not(is_mended("a", group()->applied), "it is gone, and stays so");
}

Test(driver, a_replica_tells_its_hash)
{
    begin_with_data();
    for (uint64_t i = HAD; i < HASH_EVERY; i++)
        append_after(i);
    say(1, (struct raft_message){.type = RAFT_HEARTBEAT, .commit = HASH_EVERY});
    report(1, 1, 1, 2, HASH_EVERY, 12345);
    turn();
    struct bytes hash = last_sent(1, WIRE_HASH, 1);
    cr_assert_eq(hash.size, 16);
    cr_assert_eq(load_u64(hash.at), HASH_EVERY);
    cr_assert_eq(load_u64(hash.at + 8), group()->hash);
}

/* ---- starts ---- */

static void log_start(uint64_t incarnation)
{
    struct member member = {.number = 3,
        .state = MEMBER_MEMBER,
        .weight = PLACE_WEIGHT_ONE,
        .incarnation = incarnation,
        .boot = incarnation,
        .name = "n3"};
    uint8_t value[MEMBERS_VALUE_MAX], data[8 + MEMBERS_VALUE_MAX + 64];
    char key[MEMBERS_KEY_MAX];
    size_t size = member_encode(&member, value);
    members_key(3, key);
    struct effect effect = {.kind = EFFECT_PUT, .bucket = MEMBER_BUCKET, .key = bytes_of_text(key)};
    memcpy(effect_encode(data + 8, &effect, size), value, size);
    starts_logged(&world.node->host, bytes_of(data, 8 + effect_size(effect.key.size, size)));
}

Test(driver, the_newest_start_of_a_member_is_the_one_that_counts)
{
    begin(2, false);
    world.node->membership.table.next_number = PEERS + 1;
    log_start(5);
    /* a leader that had not heard of it has changed something else in the member's record */
    log_start(4);
    struct members_identity identity = {
        .name = "n3", .starts = {.count = 4, .boots = {4, 3, 2, 1}}};
    struct members_decision decision;
    cr_assert_not(starts_take(world.node, 3, &identity, &decision));
    identity.starts = (struct start_history){.count = 6, .boots = {6, 5, 4, 3, 2, 1}};
    cr_assert(starts_take(world.node, 3, &identity, &decision));
}

/* ---- what goes no further ---- */

/* NODE_DROP_REASONS: for all reasons together */
static uint64_t dropped(enum node_drop reason)
{
    struct node_cluster_stats stats;
    node_cluster_stats(world.node, &stats);
    uint64_t all = 0;
    for (int i = 0; i < NODE_DROP_REASONS; i++)
        all += stats.dropped[i];
    return reason == NODE_DROP_REASONS ? all : stats.dropped[reason];
}

Test(driver, a_term_that_no_elections_reach_is_not_taken)
{
    begin_with_data();
    uint8_t body[WIRE_RAFT_SIZE];
    uint64_t term = group()->raft.term;
    const struct raft_message message = {.type = RAFT_HEARTBEAT, .term = UINT64_MAX};
    wire_encode_raft(body, &message);
    deliver(1, WIRE_RAFT, bytes_of(body, sizeof body), bytes_of(NULL, 0));
    cr_assert_eq(group()->raft.term, term, "the next term would be 0");
    cr_assert_eq(dropped(NODE_DROP_MALFORMED), 1);
}

Test(driver, what_is_dropped_is_counted_by_reason)
{
    begin_with_data();
    uint8_t nothing[WIRE_RAFT_SIZE + 8] = {0}, later_part[40] = {0};
    struct bytes junk = bytes_of(nothing, sizeof nothing), none = bytes_of(NULL, 0);
    struct bytes part = bytes_of(later_part, sizeof later_part);
    store_u64(later_part, 1); /* the first message in parts */
    store_u64(later_part + 8, 100); /* bytes of all */
    store_u32(later_part + 16, 64); /* come before it */
    store_u32(later_part + 20, WIRE_REPLY);
    const struct {
        uint16_t range, from, type;
        struct bytes body;
        enum node_drop reason;
    } messages[] = {
        {1, 1, WIRE_RAFT, junk, NODE_DROP_MALFORMED},
        {1, 1, WIRE_APPEND, junk, NODE_DROP_MALFORMED},
        {0, 1, WIRE_PACKED, junk, NODE_DROP_MALFORMED},
        {1, 1, WIRE_PART, junk, NODE_DROP_MALFORMED},
        {1, 1, WIRE_PART, part, NODE_DROP_PART_MISSING},
        {1, 1, WIRE_SNAPSHOT_ACK, bytes_of(nothing, 8), NODE_DROP_MALFORMED},
        {1, 1, WIRE_TYPES, junk, NODE_DROP_UNKNOWN_KIND},
        {9, 1, WIRE_REFETCH, junk, NODE_DROP_UNKNOWN_RANGE},
        {9, 1, WIRE_REQUEST, junk, NODE_DROP_UNKNOWN_RANGE},
        {1, 1, WIRE_REPLY, junk, NODE_DROP_LATE},
        {1, 0, WIRE_REFETCH, junk, NODE_DROP_STRANGER},
        {1, PEERS + 1, WIRE_RAFT, junk, NODE_DROP_UNCONFIRMED},
    };
    for (size_t i = 0; i < sizeof messages / sizeof *messages; i++) {
        uint64_t before = dropped(messages[i].reason), all = dropped(NODE_DROP_REASONS);
        deliver_to(messages[i].range, messages[i].from, messages[i].type, messages[i].body, none);
        cr_expect_eq(dropped(messages[i].reason), before + 1, "message %zu", i);
        cr_expect_eq(dropped(NODE_DROP_REASONS), all + 1, "message %zu", i);
    }
    deliver(1, WIRE_PART, part, none); /* of a message that is counted */
    cr_expect_eq(dropped(NODE_DROP_PART_MISSING), 1);
    deliver(1, WIRE_REQUEST, junk, none);
    turn();
    cr_expect_eq(dropped(NODE_DROP_NOT_LEADER), 1);
    group_refetch(group());
    snapshot_begins(77, HAD);
    append_after(HAD);
    cr_expect_eq(dropped(NODE_DROP_AWAITS_SNAPSHOT), 1);
}

/* ---- joining ---- */

Test(driver, an_answer_to_an_earlier_folder_is_not_taken)
{
    begin(SELF_LEADS, false);
    const char *seeds[] = {NULL};
    struct join_request request = {.seeds = seeds, .store_id = "the second one"};
    static struct join join;
    join_start(&join, &world.io, &request);
    struct join_result result = {.number = 4, .ranges = 1, .store_id = "the first one"};
    for (int i = 0; i < 2; i++) {
        uint8_t body[JOIN_MESSAGE_MAX];
        struct buffer frame = {0};
        size_t size = join_answer_encode(body, false, &result);
        memcpy(message_reserve(&frame, WIRE_JOIN_REPLY, 0, size), body, size);
        world.net.on_frame(&join, NULL, NET_CONTROL, buffer_view(&frame));
        buffer_deinit(&frame);
        cr_assert_eq(join_poll(&join), i == 0 ? ERR_AGAIN : OK);
        memcpy(result.store_id, request.store_id, sizeof result.store_id);
    }
}
