#include <criterion/criterion.h>

#include "tests/cluster/driver_world.h"

/* Numbers of dropped buckets are given out again: a node of its own, with one number for all its buckets. */

enum { NUMBER = NODE_BUCKETS_NUMBERED };

static void begin_with_numbers(uint32_t numbers)
{
    world.bucket_numbers = numbers;
    begin(SELF_LEADS, false);
    lead();
}

static enum err create(const char *name, uint8_t mode, uint16_t *id_out)
{
    node_txn_begin(world.node);
    enum err err = node_bucket_create(
        world.node, bytes_of_text(name), &(struct bucket_settings){.mode = mode}, id_out);
    if (err == OK) {
        (void)node_txn_commit(world.node);
    } else {
        node_txn_abort(world.node);
    }
    settle();
    return err;
}

static void drop(uint16_t id)
{
    node_txn_begin(world.node);
    cr_assert_eq(node_bucket_drop(world.node, id), OK);
    (void)node_txn_commit(world.node);
    settle();
}

static void put_into(uint16_t bucket, const char *key)
{
    node_txn_begin(world.node);
    uint8_t *at = node_put(world.node, bucket, bytes_of_text(key), 1, 0);
    cr_assert_neq(at, NULL);
    *at = 'v';
    (void)node_txn_commit(world.node);
    settle();
}

static bool has(uint16_t bucket, const char *key, enum node_view view)
{
    struct value value;
    enum err err = node_get(world.node, view, bucket, bytes_of_text(key), &value);
    cr_assert(err == OK || err == ERR_NOT_FOUND);
    return err == OK;
}

static bool count(void *ctx, struct bytes key, const struct value *value)
{
    (void)key, (void)value;
    ++*(int *)ctx;
    return true;
}

static int walked(uint16_t bucket, enum node_view view)
{
    int keys = 0;
    bool done;
    struct node_position position = {0};
    cr_assert_eq(node_walk(world.node, view, bucket, &position, 100, &done, count, &keys), OK);
    return keys;
}

static int paged(uint16_t bucket)
{
    int keys = 0;
    bool more;
    cr_assert_eq(node_page(world.node, 0, bucket, bytes_of("", 0), (struct bytes){0}, 100, &more,
                     count, &keys),
        OK);
    return keys;
}

/* All ways of reading agree that the bucket has so many keys. */
static void expect_keys(uint16_t bucket, int keys)
{
    for (enum node_view view = NODE_COMMITTED; view <= NODE_PENDING; view++) {
        cr_assert_eq(walked(bucket, view), keys);
        cr_assert_eq(node_count(world.node, view, 0, bucket), (uint64_t)keys);
        cr_assert_eq(node_count(world.node, view, 1, bucket), (uint64_t)keys);
        cr_assert_eq(has(bucket, "old", view), false);
    }
    cr_assert_eq(paged(bucket), keys);
}

Test(numbers, a_new_bucket_with_an_old_number_is_empty)
{
    uint16_t id, other;
    begin_with_numbers(1);
    cr_assert_eq(create("anna", BUCKET_LEADER, &id), OK);
    cr_assert_eq(id, NUMBER);
    put_into(id, "old");
    drop(id);
    cr_assert_gt(engine_count_range(world.node->host.engine, 1, NUMBER), 0, "nobody has swept yet");
    cr_assert_eq(create("ben", BUCKET_LEADER, &other), OK);
    cr_assert_eq(other, NUMBER);
    expect_keys(other, 0);
    put_into(other, "new");
    expect_keys(other, 1);
    cr_assert_eq(engine_count_range(world.node->host.engine, 1, NUMBER), 1);
    checkpoint();
    restart();
    lead();
    expect_keys(other, 1);
    end();
}

Test(numbers, what_an_old_bucket_has_left_goes_although_nobody_writes)
{
    uint16_t id;
    begin_with_numbers(1);
    cr_assert_eq(create("anna", BUCKET_DIRECTORY, &id), OK);
    node_txn_begin(world.node);
    cr_assert_neq(
        node_put_in(world.node, 1, NODE_VERTEX_BUCKETS + id, bytes_of_text("k"), 1, 0), NULL);
    (void)node_txn_commit(world.node);
    put_into(id, "old");
    drop(id);
    cr_assert_eq(create("ben", BUCKET_DIRECTORY, &id), OK);
    expect_keys(id, 0);
    cr_assert_eq(node_count(world.node, NODE_PENDING, 1, NODE_VERTEX_BUCKETS + id), 0);
    run(2500);
    cr_assert_eq(engine_count_range(world.node->host.engine, 1, NUMBER), 0);
    cr_assert_eq(engine_count_range(world.node->host.engine, 1, NODE_VERTEX_BUCKETS + NUMBER), 0);
    put_into(id, "new");
    run(2500);
    expect_keys(id, 1);
    end();
}

Test(numbers, a_leader_that_hands_over_removes_nothing_for_a_backup)
{
    uint16_t id;
    begin_with_numbers(1);
    cr_assert_eq(create("anna", BUCKET_LEADER, &id), OK);
    put_into(id, "old");
    drop(id);
    cr_assert_eq(create("ben", BUCKET_LEADER, &id), OK);
    world.node->handing_over = true;
    cr_assert_not(numbers_are_clean(world.node, 1));
    world.node->handing_over = false;
    settle();
    cr_assert_not(numbers_are_clean(world.node, 1), "only this call removes the old key");
    settle();
    cr_assert(numbers_are_clean(world.node, 1));
    end();
}

Test(numbers, who_keeps_a_number_is_told_what_it_stands_for)
{
    uint16_t id, next;
    begin_with_numbers(2);
    cr_assert_eq(create("anna", BUCKET_LEADER, &id), OK);
    uint32_t generation = node_bucket_generation(world.node);
    cr_assert_eq(node_bucket_state(world.node, id, generation), NODE_BUCKET_THERE);
    drop(id);
    cr_assert_eq(node_bucket_state(world.node, id, generation), NODE_BUCKET_GONE);
    /* as long as there are others, a number is not used again */
    cr_assert_eq(create("anna", BUCKET_LEADER, &next), OK);
    cr_assert_neq(next, id);
    cr_assert_eq(node_bucket_generation(world.node), generation);
    cr_assert_eq(create("ben", BUCKET_LEADER, &next), OK);
    cr_assert_eq(next, id);
    cr_assert_eq(node_bucket_state(world.node, id, generation), NODE_BUCKET_GONE);
    cr_assert_eq(node_bucket_state(world.node, id, generation + 1), NODE_BUCKET_THERE);
    /* a request from a node that has heard of more */
    cr_assert_eq(node_bucket_state(world.node, id, generation + 2), NODE_BUCKET_UNHEARD);
    /* it first waits for empty databases to give up their ids */
    cr_assert_eq(create("zoe", BUCKET_LEADER, &next), ERR_AGAIN);
    cr_assert(node_lacks_ids(world.node));
    node_end_reclaim(world.node, false);
    cr_assert_eq(create("zoe", BUCKET_LEADER, &next), ERR_FULL);
    restart();
    lead();
    cr_assert_eq(node_bucket_generation(world.node), generation + 1);
    cr_assert_eq(node_bucket_state(world.node, id, generation), NODE_BUCKET_GONE);
    cr_assert_eq(node_bucket_state(world.node, id, generation + 1), NODE_BUCKET_THERE);
    end();
}

Test(numbers, a_leader_that_has_not_heard_of_its_range_s_generation_does_not_serve)
{
    uint16_t id;
    begin_with_numbers(1);
    cr_assert_eq(create("anna", BUCKET_LEADER, &id), OK);
    drop(id);
    cr_assert_eq(create("ben", BUCKET_LEADER, &id), OK);
    put_into(id, "new");
    cr_assert(node_serves(world.node, 1));
    /* as if its table were of before, and it had just begun to lead */
    world.node->buckets.generation--;
    lead_of(group())->numbers_term = 0;
    cr_assert(!node_serves(world.node, 1));
    world.node->buckets.generation++;
    cr_assert(node_serves(world.node, 1));
    end();
}

Test(numbers, a_leader_that_has_not_heard_of_a_new_bucket_does_not_show_it_as_an_old_one)
{
    uint16_t id;
    begin_with_numbers(1);
    cr_assert_eq(create("anna", BUCKET_LEADER, &id), OK);
    struct named_bucket *bucket = &world.node->buckets.named[0], old = *bucket;
    drop(id);
    cr_assert_eq(create("ben", BUCKET_LEADER, &id), OK);
    put_into(id, "new");
    cr_assert(has(id, "new", NODE_COMMITTED));
    cr_assert(node_has_bucket(world.node, 1, id));
    /* reads that may be old are answered by who does not serve, unless it cannot say */
    *bucket = old;
    world.node->buckets.generation = 0;
    cr_assert_not(has(id, "new", NODE_COMMITTED));
    cr_assert_not(node_has_bucket(world.node, 1, id));
    cr_assert(node_has_bucket(world.node, 1, 0), "numbered ones are always the same");
    end();
}

static enum err propose(const char *name, uint16_t *id_out)
{
    node_txn_begin(world.node);
    enum err err = node_bucket_make(world.node, bytes_of_text(name), id_out);
    if (err == OK) {
        (void)node_txn_commit(world.node);
    } else {
        node_txn_abort(world.node);
    }
    return err;
}

Test(numbers, several_buckets_are_made_before_the_first_is_committed)
{
    uint16_t anna, ben, zoe;
    begin_with_numbers(2);
    world.node->membership.alone = false;
    cr_assert_eq(propose("anna", &anna), OK);
    cr_assert_eq(propose("ben", &ben), OK);
    cr_assert_eq(anna, NUMBER);
    cr_assert_eq(ben, NUMBER + 1);
    cr_assert_eq(propose("anna", &zoe), ERR_AGAIN);
    cr_assert_eq(node_bucket_find(world.node, bytes_of_text("anna"), &zoe), ERR_NOT_FOUND);
    settle();
    cr_assert_eq(propose("anna", &zoe), OK);
    cr_assert_eq(zoe, anna);
    drop(anna);
    drop(ben);
    /* one that was used is given out again, and the other one only when that is sure */
    cr_assert_eq(propose("zoe", &zoe), OK);
    cr_assert_eq(zoe, anna);
    cr_assert_eq(propose("tim", &ben), ERR_AGAIN);
    settle();
    cr_assert_eq(propose("tim", &ben), OK);
    cr_assert_eq(ben, NUMBER + 1);
    settle();
    cr_assert_eq(node_bucket_state(world.node, zoe, 0), NODE_BUCKET_GONE);
    cr_assert_eq(node_bucket_state(world.node, ben, 1), NODE_BUCKET_THERE);
    end();
}

Test(numbers, a_node_alone_begins_no_generation_before_what_it_has_dropped_is_gone)
{
    uint16_t anna, ben, zoe, tim;
    begin_with_numbers(2);
    cr_assert_eq(create("anna", BUCKET_LEADER, &anna), OK);
    cr_assert_eq(create("ben", BUCKET_LEADER, &ben), OK);
    put_into(ben, "old");
    drop(anna);
    node_txn_begin(world.node);
    cr_assert_eq(node_bucket_drop(world.node, ben), OK);
    (void)node_txn_commit(world.node);
    /* The first key of the new generation would leave ben's, as of a bucket that stays. */
    enum err err = propose("zoe", &zoe);
    if (err == ERR_AGAIN) {
        settle();
        err = propose("zoe", &zoe);
    }
    cr_assert_eq(err, OK);
    put_into(zoe, "new");
    cr_assert_eq(create("tim", BUCKET_LEADER, &tim), OK);
    cr_assert_eq(tim, ben);
    expect_keys(tim, 0);
    end();
}

Test(numbers, a_drop_that_is_given_up_holds_up_no_generation)
{
    uint16_t anna, ben;
    begin_with_numbers(2);
    cr_assert_eq(create("anna", BUCKET_LEADER, &anna), OK);
    cr_assert_eq(create("ben", BUCKET_LEADER, &ben), OK);
    drop(anna);
    node_txn_begin(world.node);
    cr_assert_eq(node_bucket_drop(world.node, ben), OK);
    node_txn_abort(world.node);
    cr_assert_eq(create("zoe", BUCKET_LEADER, &anna), OK);
    end();
}

Test(numbers, a_transaction_that_is_given_up_begins_no_generation)
{
    uint16_t id;
    begin_with_numbers(1);
    cr_assert_eq(create("anna", BUCKET_LEADER, &id), OK);
    drop(id);
    node_txn_begin(world.node);
    cr_assert_eq(node_bucket_make(world.node, bytes_of_text("ben"), &id), OK);
    node_txn_abort(world.node);
    cr_assert_eq(node_bucket_generation(world.node), 0);
    cr_assert_eq(node_bucket_find(world.node, bytes_of_text("ben"), &id), ERR_NOT_FOUND);
    cr_assert_eq(create("ben", BUCKET_LEADER, &id), OK);
    end();
}

Test(numbers, none_is_used_again_while_an_older_program_would_mix_them_up)
{
    static const struct release older = {.lowest = 1, .highest = 1, .version = "0.2.0"};
    uint16_t id;
    world.release = &older;
    begin_with_numbers(1);
    cr_assert_eq(create("anna", BUCKET_LEADER, &id), OK);
    drop(id);
    cr_assert_eq(create("ben", BUCKET_LEADER, &id), ERR_FULL);
    world.release = NULL;
    restart();
    lead();
    run(500);
    cr_assert_eq(node_level(world.node), release_own.highest);
    cr_assert_eq(create("ben", BUCKET_LEADER, &id), OK);
    end();
}
