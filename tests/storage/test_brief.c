#include <criterion/criterion.h>

#include "tests/storage/harness.h"

/* Keys that come and go between two checkpoints. */

static void delete_brief(struct harness *store, const char *key)
{
    struct effect effect = {
        .kind = EFFECT_DELETE, .flags = DELETE_BRIEF, .range = 1, .key = bytes_of_text(key)};
    cr_assert_eq(harness_write(store, &effect, true), OK);
}

static void expect_keys(struct harness *store, uint64_t in_memory, uint64_t all)
{
    struct engine_stats stats;
    engine_stats(store->engine, &stats);
    cr_expect_eq(stats.memtable_entries, in_memory);
    while (!engine_settle(store->engine))
        engine_read_done(store->engine);
    cr_expect_eq(engine_count(store->engine, 0), all);
}

Test(brief, what_only_the_memtable_had_leaves_no_tombstone)
{
    struct harness store = {0};
    harness_create(&store, 1);
    for (int round = 0; round < 2; round++) {
        harness_put(&store, 0, "a", bytes_of_text("1"), 0);
        expect_keys(&store, 1, 1);
        delete_brief(&store, "a");
        expect_keys(&store, 0, 0);
    }
    harness_destroy(&store);
}

Test(brief, what_the_store_has_too_stays_deleted)
{
    struct harness store = {0};
    harness_create(&store, 1);
    harness_put(&store, 0, "a", bytes_of_text("1"), 0);
    harness_checkpoint(&store);
    harness_put(&store, 0, "a", bytes_of_text("2"), 0);
    delete_brief(&store, "a");
    cr_expect_not(engine_has(store.engine, 1, bytes_of("\0\0a", 3)));
    expect_keys(&store, 1, 0);
    harness_checkpoint(&store);
    expect_keys(&store, 0, 0);
    harness_destroy(&store);
}
