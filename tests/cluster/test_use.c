#include <criterion/criterion.h>

#include "cluster/node/buckets/usage.h"
#include "cluster/node/chore.h"
#include "tests/cluster/driver_world.h"

/* What a range counts for the quota of bucket 0. A collection here is a header and PARTS parts, and nobody does
 * chores. */

enum {
    PARTS = 5,
    PART_BYTES = 100,
    COLLECTION_BYTES = 1 + VALUE_ID_SIZE + PARTS * (DELETED_KEY_SIZE + PART_BYTES),
    EXPIRY_BYTES = FIELD_EXPIRY_KEY_SIZE + 1,
};

static void put_value(uint16_t bucket, struct bytes key, struct value value)
{
    cr_assert(node_put_value(world.node, 1, bucket, key, &value));
}

static void put_collection(uint8_t name)
{
    static const uint8_t part[PART_BYTES];
    uint8_t key[DELETED_KEY_SIZE] = {[2] = name};
    node_txn_begin(world.node);
    for (uint64_t number = 1; number <= PARTS; number++) {
        store_u64_be(key + VALUE_ID_SIZE, number);
        put_value(NODE_PART_BUCKETS, bytes_of(key, sizeof key),
            (struct value){.bytes = bytes_of(part, sizeof part)});
    }
    put_value(0, bytes_of(&name, 1),
        (struct value){.bytes = bytes_of(key, VALUE_ID_SIZE), .flags = TYPE_HASH | VALUE_LARGE});
    (void)node_txn_commit(world.node);
}

static void put_field_expiry(uint8_t name)
{
    uint8_t at[FIELD_EXPIRY_KEY_SIZE];
    node_txn_begin(world.node);
    put_value(NODE_CHORE_BUCKETS, chore_field_expiry_key(world.node, 0, bytes_of(&name, 1), at),
        (struct value){.bytes = bytes_of(&name, 1)});
    (void)node_txn_commit(world.node);
}

static void delete_key(uint8_t name)
{
    node_txn_begin(world.node);
    cr_assert(node_delete_in(world.node, 1, 0, bytes_of(&name, 1)));
    (void)node_txn_commit(world.node);
}

static bool is_counted(void)
{
    struct quota_amount use;
    return node_use(world.node, 1, 0, &use);
}

/* Ends the count if that is under way, and checks the result. */
static int64_t counted_bytes(void)
{
    struct quota_amount use;
    while (!node_use(world.node, 1, 0, &use))
        cr_assert(node_use_count(world.node, 1, 0, 2));
    settle();
    const char *fault = node_use_check(world.node, 1, 0);
    cr_assert_null(fault, "%s", fault);
    return use.of[QUOTA_BYTES];
}

static void start(void)
{
    begin(SELF_LEADS, false);
    lead();
}

Test(use, collections_come_and_go_at_any_step_of_the_count, .fini = end)
{
    start();
    for (int steps = 1, over = 0; !over; steps++) {
        for (uint8_t name = 'b'; name != 'f'; name++)
            put_collection(name);
        delete_key('c');
        if (steps % 2 == 0) settle(); /* else the count meets them as proposals */
        for (int i = 0; i < steps && !is_counted(); i++)
            cr_assert(node_use_count(world.node, 1, 0, 2));
        over = is_counted();
        delete_key('d');
        put_collection('a');
        put_collection('f');
        cr_assert_eq(counted_bytes(), 4 * (int64_t)COLLECTION_BYTES, "after %d steps", steps);
        node_txn_begin(world.node);
        cr_assert(node_clear(world.node, 0, 1));
        (void)node_txn_commit(world.node);
        cr_assert_eq(counted_bytes(), 0);
        node_use_tidy(world.node);
        settle();
        cr_assert_not(is_counted());
    }
}

Test(use, a_charge_counts_until_it_expires, .fini = end)
{
    start();
    cr_assert_eq(counted_bytes(), 0);
    for (size_t size = 1000; size >= 900; size -= 100) {
        node_txn_begin(world.node);
        cr_assert(node_charge(
            world.node, 1, 0, bytes_of_text("id"), size, node_now_ms(world.node) + 1000));
        (void)node_txn_commit(world.node);
        cr_assert_eq(counted_bytes(), 2 + (int64_t)size);
    }
    run(2000);
    cr_assert_eq(counted_bytes(), 0);
}

static const struct release older = {.lowest = 1, .highest = LEVEL_USERS, .version = "0.7.0"};

/* 0.7.0 left these when a hash was deleted. No eviction could free their bytes. */
Test(use, field_expiries_without_a_hash_go_with_the_upgrade, .fini = end)
{
    world.release = &older;
    start();
    put_collection('a');
    for (uint8_t name = 'a'; name != 'z'; name++)
        put_field_expiry(name);
    cr_assert_eq(counted_bytes(), COLLECTION_BYTES);
    world.release = NULL;
    restart();
    run(1000);
    cr_assert_eq(counted_bytes(), COLLECTION_BYTES);
    cr_assert_eq(node_count(world.node, NODE_PENDING, 1, NODE_CHORE_BUCKETS), 1);
    for (int i = 0; i < 30; i++) {
        put_collection('b');
        put_field_expiry('b');
        delete_key('b');
    }
    delete_key('a');
    cr_assert_eq(counted_bytes(), 0);
}

Test(use, the_upgrade_does_not_raise_the_usage, .fini = end)
{
    world.release = &older;
    start();
    for (uint8_t name = 'a'; name != 'd'; name++) {
        put_collection(name);
        put_field_expiry(name);
    }
    delete_key('c');
    cr_assert_eq(counted_bytes(), 3 * COLLECTION_BYTES - 1 - VALUE_ID_SIZE, "as 0.7.0 counts");
    world.release = NULL;
    restart();
    run(1000);
    cr_assert_geq(node_level(world.node), LEVEL_USAGE);
    cr_assert_eq(counted_bytes(), 2 * (int64_t)COLLECTION_BYTES);
    put_collection('d');
    put_field_expiry('d');
    cr_assert_eq(counted_bytes(), 3 * COLLECTION_BYTES + EXPIRY_BYTES, "a new field expiry counts");
    delete_key('a');
    delete_key('b');
    cr_assert_eq(counted_bytes(), COLLECTION_BYTES + EXPIRY_BYTES);
    delete_key('d');
    cr_assert_eq(counted_bytes(), 0);
}
