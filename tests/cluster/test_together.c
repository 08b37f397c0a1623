#include <criterion/criterion.h>

#include "tests/cluster/driver_world.h"

/* The steps by which an empty bucket's keys are put together in one range, on a node of its own. */

enum { BUCKET = 1, RANGES = 4, SLOT = 8192, HOME = 3 };

static void begin_with_ranges(void)
{
    world.ranges = RANGES;
    begin(SELF_LEADS, false);
    lead();
    run(100);
}

/* Of the open transaction. */
static enum err finish(enum err err)
{
    (void)node_txn_end(world.node, err == OK);
    settle();
    return err;
}

static uint32_t close_bucket(void)
{
    uint32_t closing;
    node_txn_begin(world.node);
    cr_assert_eq(finish(node_bucket_close(world.node, BUCKET, &closing)), OK);
    return closing;
}

static enum err vouch(uint16_t range, uint32_t closing)
{
    node_txn_begin(world.node);
    return finish(node_bucket_vouch(world.node, range, BUCKET, closing));
}

static enum err open_bucket(uint32_t closing)
{
    node_txn_begin(world.node);
    return finish(node_bucket_open(world.node, BUCKET, closing, true));
}

static bool put_in(uint16_t range)
{
    node_txn_begin(world.node);
    struct value value = {.bytes = bytes_of_text("v")};
    bool room = node_put_value(world.node, range, BUCKET, bytes_of_text("k"), &value);
    return finish(room ? OK : ERR_FULL) == OK;
}

Test(together, keys_are_taken_by_no_range_and_then_by_one)
{
    begin_with_ranges();
    uint32_t closing = close_bucket();
    cr_assert_eq(close_bucket(), closing, "who comes second takes part");
    for (uint16_t range = 1; range <= (uint16_t)RANGES; range++) {
        cr_assert_not(put_in(range));
        cr_assert_eq(vouch(range, closing), OK);
    }
    cr_assert_eq(open_bucket(closing), OK);
    cr_assert_eq(open_bucket(closing), OK);
    cr_assert_eq(close_bucket(), 0);
    checkpoint();
    restart();
    lead();
    run(100);
    cr_assert_eq(node_slot_of(world.node, BUCKET, bytes_of_text("k")), SLOT);
    cr_assert_eq(node_bucket_range(world.node, BUCKET), HOME);
    for (uint16_t range = 1; range <= (uint16_t)RANGES; range++)
        cr_assert_eq(put_in(range), range == HOME);
    end();
}

Test(together, a_range_does_not_vouch_with_a_key_that_is_only_proposed)
{
    begin_with_ranges();
    node_txn_begin(world.node);
    cr_assert(node_put_value(world.node, 2, BUCKET, bytes_of_text("k"), &(struct value){0}));
    (void)node_txn_commit(world.node);
    cr_assert_eq(vouch(2, 0), ERR_EXISTS);
    end();
}

Test(together, a_range_does_not_vouch_with_parts_whose_key_is_to_come)
{
    begin_with_ranges();
    struct bytes key = bytes_of_text("id");
    node_txn_begin(world.node);
    cr_assert_not_null(node_put_in(world.node, 2, NODE_PART_BUCKETS + BUCKET, key, 0, 0));
    (void)finish(OK);
    cr_assert_eq(vouch(2, 0), ERR_EXISTS);
    node_txn_begin(world.node);
    cr_assert_not_null(node_put_in(world.node, 2, NODE_CHORE_BUCKETS + BUCKET, key, 0, 0));
    (void)finish(OK);
    cr_assert_eq(vouch(2, 0), OK, "they are being swept");
    end();
}

Test(together, ids_that_differ_only_in_their_slots_still_differ_in_one_slot)
{
    uint8_t one[VALUE_ID_SIZE] = {0, 1}, other[VALUE_ID_SIZE] = {0, 2};
    node_move_id(one, SLOT);
    node_move_id(other, SLOT);
    cr_assert(load_u16_be(one) == SLOT && load_u16_be(other) == SLOT);
    cr_assert_arr_neq(one, other, VALUE_ID_SIZE);
}

Test(together, a_leader_vouches_only_for_a_closing_that_it_has_heard_of)
{
    begin_with_ranges();
    cr_assert_eq(vouch(1, 1), ERR_AGAIN);
    cr_assert_eq(vouch(1, close_bucket()), OK);
    end();
}

Test(together, a_later_leader_that_has_not_heard_of_the_closing_does_not_serve)
{
    begin_with_ranges();
    cr_assert_eq(vouch(1, close_bucket()), OK);
    /* as if its table were of before, and it had just begun to lead */
    world.node->buckets.closings--;
    lead_of(group())->closings_term = 0;
    cr_assert_not(node_serves(world.node, 1));
    world.node->buckets.closings++;
    cr_assert(node_serves(world.node, 1));
    end();
}

Test(together, a_closing_that_nobody_ends_is_given_up_for_good)
{
    begin_with_ranges();
    uint32_t closing = close_bucket();
    cr_assert_eq(node_bucket_access(world.node, BUCKET), NODE_ACCESS_CLOSED);
    run(NODE_DEADLINE_MS + 100);
    cr_assert_eq(node_bucket_access(world.node, BUCKET), NODE_ACCESS_OVERDUE);
    run(NODE_DEADLINE_MS + 1500);
    cr_assert(put_in(1));
    cr_assert_eq(open_bucket(closing), ERR_MISMATCH);
    cr_assert_gt(close_bucket(), closing);
    cr_assert_eq(open_bucket(closing), ERR_MISMATCH, "what ranges said then does not hold now");
    cr_assert_eq(node_bucket_range(world.node, BUCKET), 0);
    end();
}
