#include <criterion/criterion.h>

#include "cluster/node/membership/join.h"
#include "cluster/node/membership/membership_internal.h"
#include "tests/cluster/driver_world.h"

/* What one driver does when a member tells of a start, or another tells of it. */

TestSuite(announce, .fini = end, .timeout = 600);

static void question_from(uint16_t number, uint16_t type, const struct join_question *question)
{
    uint8_t body[JOIN_MESSAGE_MAX];
    struct join_question whole = *question;
    whole.identity.program = release_own;
    size_t size = join_question_encode(body, &whole);
    deliver_to(number, number, type, bytes_of(body, size), bytes_of(NULL, 0));
    settle();
}

Test(announce, a_start_that_no_leader_has_noted_is_noted_by_the_next)
{
    begin(SELF_LEADS, false);
    run(1500);
    struct join_question question = {
        .identity = {.store_id = "second", .starts = {.count = 1}, .peer = "10.0.0.2:1"}};
    question_from(0, WIRE_JOIN, &question);
    const struct member *member = members_by_number(&world.node->membership.table, 2);
    cr_assert_neq(member, NULL);
    question.identity.starts.count = 5;
    world.node->handing_over = true; /* nobody leads the table */
    question_from(2, WIRE_ANNOUNCE, &question);
    cr_assert_lt(member->incarnation, 5);
    world.node->handing_over = false;
    run(2000);
    cr_assert_eq(member->incarnation, 5, "an older copy of its folder could pass for the newest");
}

/* asks to join, in its first start */
static struct join_question second_node(void)
{
    return (struct join_question){.identity = {.store_id = "second",
                                      .starts = {.count = 1, .boots = {10}},
                                      .name = "n2",
                                      .peer = "10.0.0.2:1"}};
}

static bool copy_is_taken(void)
{
    struct members_decision decision;
    struct members_identity copy = {.name = "n2",
        .store_id = "second",
        .starts = {.count = 4, .boots = {43, 42, 41, 10}},
        .program = release_own};
    return starts_take(world.node, 2, &copy, &decision);
}

Test(announce, a_start_that_was_confirmed_is_known_after_a_restart)
{
    begin(SELF_LEADS, false);
    run(1500);
    struct join_question question = second_node();
    question_from(0, WIRE_JOIN, &question);
    world.node->handing_over = true; /* nobody leads the table, which would have it, too */
    question.identity.starts = (struct start_history){.count = 2, .boots = {20, 10}};
    question_from(2, WIRE_ANNOUNCE, &question);
    cr_assert_not(copy_is_taken());
    restart();
    cr_assert_not(copy_is_taken(), "what was promised to the start before is forgotten");
}

static void third_tells_of_second(const struct join_question *question)
{
    uint8_t body[JOIN_MESSAGE_MAX];
    size_t size = join_question_encode(body, question);
    deliver_to(2, 3, WIRE_ANNOUNCE, bytes_of(body, size), bytes_of(NULL, 0));
}

Test(announce, a_copy_that_some_took_for_the_newest_is_ended_when_the_newest_is_told)
{
    begin(SELF_LEADS, false);
    run(1500);
    struct join_question question = second_node();
    question_from(0, WIRE_JOIN, &question);
    question.identity.starts = (struct start_history){.count = 2, .boots = {21, 10}};
    question_from(2, WIRE_ANNOUNCE, &question);
    buffer_reset(&world.sent[0], 0);
    /* peer 3 knows two starts that the copy has never seen */
    question.identity.starts = (struct start_history){.count = 3, .boots = {30, 20, 10}};
    question.identity.program = release_own;
    third_tells_of_second(&question);
    struct bytes rest = buffer_view(&world.sent[0]);
    struct message message;
    cr_assert_eq(message_next(&rest, &message), OK, "it is left alone, and waits for ever");
    cr_assert_eq(load_u64(message.body.at), 0, "the refusal is not for whoever runs there");
    cr_assert_eq(message.type, WIRE_ANNOUNCE);
    cr_assert_eq(message.flags, 1);
}

Test(announce, nobody_is_ended_by_word_of_an_earlier_start)
{
    begin(SELF_LEADS, false);
    run(1500);
    struct join_question question = second_node();
    question_from(0, WIRE_JOIN, &question);
    struct join_question now = question;
    now.identity.starts = (struct start_history){.count = 2, .boots = {20, 10}};
    question_from(2, WIRE_ANNOUNCE, &now);
    run(100);
    buffer_reset(&world.sent[0], 0);
    /* what peer 3 was told long ago arrives only now */
    third_tells_of_second(&question);
    cr_assert_eq(buffer_view(&world.sent[0]).size, 0, "a healthy member is told to end");
}

Test(announce, word_of_a_program_that_is_refused_ends_no_later_one)
{
    begin(SELF_LEADS, false);
    run(1500);
    struct join_question question = second_node();
    question_from(0, WIRE_JOIN, &question);
    buffer_reset(&world.sent[0], 0);
    question.identity.program = (struct release){.lowest = 1, .highest = 1, .version = "0.2.0"};
    third_tells_of_second(&question);
    struct bytes rest = buffer_view(&world.sent[0]);
    struct message message;
    cr_assert_eq(message_next(&rest, &message), OK);
    cr_assert_eq(load_u64(message.body.at), 10, "the refusal is for whoever runs there");
}

Test(announce, a_member_whose_connection_broke_gets_no_vote)
{
    begin(SELF_LEADS, false);
    run(1500);
    struct join_question question = {
        .identity = {.store_id = "second", .starts = {.count = 1}, .peer = "10.0.0.2:1"}};
    question_from(0, WIRE_JOIN, &question);
    question_from(2, WIRE_ANNOUNCE, &question);
    world.node->membership.reconcile_ns = 0;
    run(5000);
    cr_assert(raft_config_is_learner(&group()->raft.config, 2));
    peer_of(world.node, 2)->up = true;
    run(5000);
    cr_assert(raft_config_is_voter(&group()->raft.config, 2));
}

Test(announce, a_leader_is_named_to_clients_only_while_it_can_be_reached)
{
    begin(SELF_LEADS, false);
    run(1500);
    struct join_question question = {.identity = {.store_id = "second",
                                         .starts = {.count = 1},
                                         .peer = "10.0.0.2:1",
                                         .resp = "10.0.0.2:2"}};
    question_from(0, WIRE_JOIN, &question);
    question_from(2, WIRE_ANNOUNCE, &question);
    settle();
    peer_of(world.node, 2)->up = true;
    cr_assert_eq(node_leader_elsewhere(world.node, 1), 0, "this node leads it");
    say(2, (struct raft_message){.type = RAFT_HEARTBEAT, .term = group()->raft.term + 1});
    cr_assert_eq(node_range_leader(world.node, 1), 2);
    cr_assert_eq(node_leader_elsewhere(world.node, 1), 2);
    const char *resp, *peer;
    cr_assert(node_member_addresses(world.node, 2, false, &resp, &peer));
    cr_assert_str_eq(resp, "10.0.0.2:2");
    cr_assert_not(node_member_addresses(world.node, 9, false, &resp, &peer));
    peer_of(world.node, 2)->up = false;
    cr_assert_eq(node_leader_elsewhere(world.node, 1), 0, "its process may be gone");
}

Test(announce, a_member_that_a_snapshot_no_longer_has_is_forgotten)
{
    begin(SELF_LEADS, false);
    run(1500);
    /* in memory only, so the store is like an installed snapshot that lacks the member */
    struct members *table = &world.node->membership.table;
    table->at[table->count++] =
        (struct member){.number = 2, .state = MEMBER_MEMBER, .name = "n2", .peer = "10.0.0.2:1"};
    membership_table_changed(world.node);
    cr_assert(peer_of(world.node, 2)->addressed);
    uint64_t placement = node_placement_version(world.node);
    membership_installed(&world.node->host);
    cr_assert_not(peer_of(world.node, 2)->addressed);
    cr_assert_eq(world.node->membership.swim.peer_count, 0);
    cr_assert_neq(node_placement_version(world.node), placement);
}

/* Encodes the effect that sets the count of closings, which must never be ahead of the buckets' records. */
static struct bytes closings_effect(uint8_t data[64], uint32_t closings)
{
    struct effect effect = {
        .kind = EFFECT_PUT, .bucket = META_BUCKET, .key = bytes_of_text(META_CLOSINGS_KEY)};
    store_u32(effect_encode(data, &effect, sizeof closings), closings);
    return bytes_of(data, effect_size(effect.key.size, sizeof closings));
}

static void commit_closings(uint32_t closings)
{
    uint8_t count[sizeof closings];
    store_u32(count, closings);
    struct value value = {.bytes = bytes_of(count, sizeof count)};
    node_txn_begin(world.node);
    bool put = node_put_value(
        world.node, META_RANGE, META_BUCKET, bytes_of_text(META_CLOSINGS_KEY), &value);
    cr_assert_neq(node_txn_end(world.node, put), 0);
    run(100);
    cr_assert_eq(world.node->buckets.closings, closings);
}

Test(announce, buckets_are_not_loaded_until_the_log_has_reached_the_newest_record_of_a_snapshot)
{
    uint8_t data[64];
    begin(SELF_LEADS, false);
    run(1500);
    commit_closings(7);
    struct group *meta = world.node->host.groups[META_RANGE];
    uint64_t applied = meta->applied, newest = node_table_version(world.node);
    /* the node lags, and its store is a snapshot with a record from beyond its index */
    world.node->buckets.closings = 5;
    world.node->membership.version = meta->applied = newest - 2;
    meta->whole_from = newest;
    membership_installed(&world.node->host);
    membership_applied(&world.node->host, closings_effect(data, 6));
    membership_finish_load(world.node);
    cr_assert_eq(world.node->buckets.closings, 5);
    cr_assert_eq(node_table_version(world.node), newest - 2);
    uint8_t older_copy[sizeof(uint64_t)];
    store_u64(older_copy, newest - 1);
    meta->raft.config.voter_count = 0; /* copies are only taken while the replica gets nothing */
    cr_assert(table_copy_on_table(world.node, bytes_of(older_copy, sizeof older_copy), false));
    meta->raft.config.voter_count = 1;
    cr_assert_eq(world.node->membership.copied, 0);
    meta->applied = applied;
    meta->whole_from = 0;
    cr_assert_not(node_serves(world.node, META_RANGE), "it would decide by old records");
    run(100);
    cr_assert_eq(world.node->buckets.closings, 7);
    cr_assert_eq(node_table_version(world.node), newest);
    cr_assert(node_serves(world.node, META_RANGE));
}

Test(announce, a_replica_has_the_table_of_a_copy_that_was_made_after_the_last_change)
{
    begin(SELF_LEADS, false);
    run(1500);
    commit_closings(7);
    /* an entry that changes no record of the table */
    struct value value = {.bytes = bytes_of_text("v")};
    node_txn_begin(world.node);
    bool put =
        node_put_value(world.node, META_RANGE, MEMBER_BUCKET + 1, bytes_of_text("k"), &value);
    cr_assert_neq(node_txn_end(world.node, put), 0);
    run(100);
    uint64_t copied = world.node->host.groups[META_RANGE]->applied;
    cr_assert_gt(copied, node_table_version(world.node));
    cr_assert(node_has_table(world.node, copied), "its changefeeds would wait for the next change");
    cr_assert_not(node_has_table(world.node, copied + 1));
    world.node->membership.awaits_buckets = true;
    cr_assert_not(node_has_table(world.node, copied));
}

Test(announce, a_replica_that_is_filled_again_does_not_go_back_to_older_buckets)
{
    uint8_t data[64];
    begin(SELF_LEADS, false);
    run(1500);
    commit_closings(7);
    struct group *meta = world.node->host.groups[META_RANGE];
    uint64_t applied = meta->applied;
    meta->applied = 1;
    membership_applied(&world.node->host, closings_effect(data, 6));
    meta->applied = applied;
    cr_assert_eq(world.node->buckets.closings, 7);
}

Test(announce, a_member_without_range_0_asks_for_the_table_while_its_failure_detector_is_slow)
{
    begin_as_leader(false);
    run(1500);
    struct node_membership *membership = &world.node->membership;
    struct group *meta = world.node->host.groups[META_RANGE];
    meta->raft.config.voter_count = 0;
    peer_of(world.node, SELF_LEADS)->addressed = false;
    membership->informed[0] = 2;
    membership->informed_count = 1;
    membership->asked_ns = 0;
    membership->swim.health = 0;
    table_copy_tick(world.node);
    cr_assert_eq(membership->asked_ns, 0);
    membership->swim.health = 1;
    table_copy_tick(world.node);
    cr_assert_neq(membership->asked_ns, 0);
    meta->raft.config.voter_count = 1;
}
