#include <criterion/criterion.h>
#include <stdio.h>

#include "base/prng.h"
#include "storage/memtable/row_cache.h"
#include "tests/storage/harness.h"

/* The row cache alone, and in the engine with prefetching. */

enum { KEYS = 3000, TEXT = 32 };

/* The stored form of a key of bucket 0. */
static struct bytes key_of(unsigned number, char at[TEXT])
{
    at[0] = at[1] = 0;
    return bytes_of(at, 2 + (size_t)snprintf(at + 2, TEXT - 2, "key:%u", number));
}

static void put(struct row_cache *cache, unsigned number)
{
    char at[TEXT];
    struct bytes key = key_of(number, at);
    struct value value = {.bytes = key, .version = number, .expires_ms = 7, .flags = TYPE_SET};
    row_cache_put(cache, key_index_hash(0, 1, key), 1, key, &value);
}

static bool has(struct row_cache *cache, unsigned number)
{
    char at[TEXT];
    struct bytes key = key_of(number, at);
    struct value value;
    if (!row_cache_get(cache, key_index_hash(0, 1, key), 1, key, &value)) return false;
    cr_assert(bytes_equal(value.bytes, key) && value.version == number);
    cr_assert(value.expires_ms == 7 && value.flags == TYPE_SET);
    return true;
}

Test(row_cache, keeps_the_newest_rows_within_its_limit)
{
    enum { LIMIT = 1 << 20, ROWS = 300000, RECENT = 8000, SEGMENT = KEY_SEGMENT_SLOTS * 8 };
    struct row_cache cache;
    row_cache_init(&cache, LIMIT);
    for (unsigned i = 0; i < ROWS; i++) {
        if (i % 50 == 0) row_cache_fit(&cache, LIMIT);
        put(&cache, i);
        if (row_cache_bytes(&cache) > LIMIT + 4 * SEGMENT) cr_assert_fail("too large at row %u", i);
    }
    unsigned recent = 0;
    for (unsigned i = ROWS - RECENT; i < ROWS; i++)
        recent += has(&cache, i);
    cr_expect_gt(recent, RECENT * 9 / 10);
    cr_expect_not(has(&cache, 0));
    row_cache_fit(&cache, 0);
    cr_expect_eq(row_cache_bytes(&cache), 0);
    put(&cache, 1);
    cr_expect_not(has(&cache, 1));
    row_cache_clear(&cache);
}

Test(row_cache, does_not_grow_for_rows_that_are_overwritten_after_their_read)
{
    enum { LIMIT = 8 << 20, ROWS = 200000, READ_ONLY = 60000 };
    struct row_cache cache;
    char at[TEXT];
    row_cache_init(&cache, LIMIT);
    for (unsigned i = 0; i < ROWS; i++) {
        row_cache_fit(&cache, LIMIT);
        put(&cache, i);
        if (i % 10 != 0) row_cache_drop(&cache, key_index_hash(0, 1, key_of(i, at)));
    }
    cr_expect_lt(row_cache_bytes(&cache), LIMIT / 4);
    cr_expect(has(&cache, ROWS - 1000));
    for (unsigned i = ROWS; i < ROWS + READ_ONLY; i++) {
        row_cache_fit(&cache, LIMIT);
        put(&cache, i);
    }
    cr_expect(has(&cache, ROWS), "the cache grows again for rows that stay valid");
    row_cache_clear(&cache);
}

/* Reads random keys as the engine does, with a store that has fewer bytes for a key than a row takes. */
static void read_randomly(struct row_cache *cache, unsigned keys, uint64_t paged_size)
{
    enum { LIMIT = 16 << 20, LEAST = 1 << 20, READS = 300000 };
    struct prng prng;
    prng_init(&prng, keys);
    for (unsigned i = 0; i < READS; i++) {
        size_t useful = row_cache_useful_bytes(cache, paged_size);
        row_cache_fit(cache, useful > LIMIT ? LIMIT : useful < LEAST ? LEAST : useful);
        unsigned number = (unsigned)prng_below(&prng, keys);
        if (has(cache, number)) continue;
        put(cache, number);
        (void)has(cache, number);
    }
}

Test(row_cache, takes_memory_from_the_page_cache_only_for_keys_that_are_read_more_than_others)
{
    enum { ALL = 1000000, HOT = 100000, STORE = 30 * ALL };
    struct row_cache cache;
    row_cache_init(&cache, 16 << 20);
    read_randomly(&cache, ALL, STORE);
    cr_expect_lt(row_cache_bytes(&cache), 2 << 20);
    read_randomly(&cache, HOT, STORE);
    cr_expect_gt(row_cache_bytes(&cache), 5 << 20);
    read_randomly(&cache, ALL, 0);
    cr_expect_gt(row_cache_bytes(&cache), 15 << 20, "the page cache has no use for the memory");
    row_cache_clear(&cache);
}

Test(row_cache, many_small_dropped_rows_do_not_evict_large_valid_ones)
{
    enum { LIMIT = 8 << 20, ROWS = 10000 };
    static const uint8_t large[4000];
    struct row_cache cache;
    char at[TEXT];
    row_cache_init(&cache, LIMIT);
    for (unsigned i = 0; i < ROWS; i++) {
        struct bytes key = key_of(i, at);
        struct value value = {.bytes = bytes_of(large, i % 10 == 0 ? sizeof large : 1)};
        row_cache_fit(&cache, LIMIT);
        row_cache_put(&cache, key_index_hash(0, 1, key), 1, key, &value);
        if (i % 10 != 0) row_cache_drop(&cache, key_index_hash(0, 1, key));
    }
    struct bytes oldest = key_of(0, at);
    cr_expect(row_cache_get(&cache, key_index_hash(0, 1, oldest), 1, oldest, &(struct value){0}));
    row_cache_clear(&cache);
}

Test(row_cache, tells_apart_keys_with_one_hash_and_drops_every_copy)
{
    struct row_cache cache;
    struct value value = {.version = 1};
    row_cache_init(&cache, 1 << 20);
    row_cache_fit(&cache, 1 << 20);
    for (int copy = 0; copy < 2; copy++)
        row_cache_put(&cache, 5, 1, bytes_of_text("a"), &value);
    cr_expect(row_cache_get(&cache, 5, 1, bytes_of_text("a"), &value));
    cr_expect_not(row_cache_get(&cache, 5, 1, bytes_of_text("b"), &value));
    cr_expect_not(row_cache_get(&cache, 5, 2, bytes_of_text("a"), &value));
    row_cache_drop(&cache, 5);
    cr_expect_not(row_cache_get(&cache, 5, 1, bytes_of_text("a"), &value));
    row_cache_clear(&cache);
}

Test(row_cache, starts_again_when_its_positions_run_out)
{
    struct row_cache cache;
    row_cache_init(&cache, 1 << 20);
    cache.tail = cache.head = (UINT64_C(1) << 35) - ((uint64_t)4 << cache.chunk_bits);
    for (unsigned i = 0; i < KEYS; i++) {
        row_cache_fit(&cache, 1 << 20);
        put(&cache, i);
        cr_assert(has(&cache, i));
    }
    cr_expect_lt(cache.head, 1 << 20);
    row_cache_clear(&cache);
}

/* ---- in the engine ---- */

static size_t cached_bytes(struct harness *store)
{
    struct engine_stats stats;
    engine_stats(store->engine, &stats);
    return stats.cache_bytes;
}

/* Compares all keys with the model, in which 0 means absent. */
static void read_all(struct harness *store, const uint64_t *model, unsigned count, bool prefetches)
{
    char at[TEXT];
    for (unsigned i = 0; prefetches && i < count; i++)
        engine_prefetch_add(store->engine, 1, 0, bytes_skip(key_of(i, at), 2), true);
    engine_prefetch(store->engine);
    for (unsigned i = 0; i < count; i++) {
        struct value value;
        enum err err = engine_get(store->engine, 1, key_of(i, at), &value);
        cr_assert_eq(err, model[i] == 0 ? ERR_NOT_FOUND : OK, "key %u", i);
        cr_assert(err != OK || load_u64(value.bytes.at) == model[i], "key %u", i);
    }
    engine_read_done(store->engine);
}

Test(row_cache, reads_follow_writes_deletions_clears_and_checkpoints)
{
    enum { FEW = 24, STEPS = 400 };
    struct harness store = {0};
    uint64_t model[FEW] = {0};
    struct prng prng;
    prng_init(&prng, 1);
    bool was_used = false;
    harness_create(&store, 1);
    for (uint64_t step = 1; step <= STEPS; step++) {
        char at[TEXT];
        uint64_t number = prng_below(&prng, FEW), what = prng_below(&prng, 40);
        const char *name = (const char *)key_of((unsigned)number, at).at + 2;
        if (what == 0) {
            harness_clear(&store, 0);
            memset(model, 0, sizeof model);
        } else if (what < 6) {
            harness_checkpoint(&store);
        } else if (what < 12) {
            harness_delete(&store, 0, name);
            model[number] = 0;
        } else {
            harness_put(&store, 0, name, bytes_of(&step, sizeof step), 0);
            model[number] = step;
        }
        read_all(&store, model, FEW, step % 2 == 0);
        was_used |= cached_bytes(&store) > 0;
    }
    cr_expect(was_used);
    harness_destroy(&store);
}

Test(row_cache, a_large_value_is_cached_only_if_that_saves_its_decompression)
{
    static const uint8_t large[2 * ROW_CACHE_ROW_MAX] = {4};
    struct value value = {.bytes = bytes_of(large, sizeof large)}, found;
    struct bytes key = bytes_of_text("key");
    struct row_cache cache;
    row_cache_init(&cache, 64 << 20);
    row_cache_fit(&cache, 64 << 20);
    row_cache_put(&cache, 1, 1, key, &value);
    cr_expect_not(row_cache_get(&cache, 1, 1, key, &found));
    value.was_compressed = true;
    row_cache_put(&cache, 1, 1, key, &value);
    cr_expect(row_cache_get(&cache, 1, 1, key, &found) && bytes_equal(found.bytes, value.bytes));
    row_cache_clear(&cache);
}

Test(row_cache, a_header_serves_no_read_of_the_value_and_is_dropped_with_its_key)
{
    struct value header = {.bytes = bytes_of(NULL, 100000), .version = 5, .expires_ms = 7}, found;
    struct bytes key = bytes_of_text("key");
    struct row_cache cache;
    row_cache_init(&cache, 64 << 20);
    row_cache_fit(&cache, 64 << 20);
    row_cache_put_header(&cache, 1, 1, key, &header);
    cr_expect(!row_cache_get(&cache, 1, 1, key, &found) && !row_cache_prefetch(&cache, 1));
    cr_assert(row_cache_get_header(&cache, 1, 1, key, &found));
    cr_expect(found.bytes.at == NULL && found.bytes.size == header.bytes.size);
    cr_expect(found.version == 5 && found.expires_ms == 7 && row_cache_prefetch_header(&cache, 1));
    row_cache_drop(&cache, 1);
    cr_expect_not(row_cache_get_header(&cache, 1, 1, key, &found));
    row_cache_clear(&cache);
}

Test(row_cache, a_start_fills_it_and_the_replay_drops_what_has_changed)
{
    static const uint64_t large[ROW_CACHE_ROW_MAX] = {4};
    uint64_t model[] = {1, 2, 3, 4};
    struct harness store = {0};
    char path[sizeof store.root + TEXT];
    harness_create(&store, 1);
    harness_put(&store, 0, "key:0", bytes_of(&model[0], sizeof *model), 0);
    harness_put(&store, 0, "key:1", bytes_of(&model[1], sizeof *model), 0);
    harness_put(&store, 0, "key:2", bytes_of(&model[2], sizeof *model), 0);
    harness_put(&store, 0, "key:3", bytes_of(large, sizeof large), 0);
    harness_checkpoint(&store);
    model[1] = 9;
    model[2] = 0;
    harness_put(&store, 0, "key:1", bytes_of(&model[1], sizeof *model), 0);
    harness_delete(&store, 0, "key:2");
    harness_close(&store, false);
    snprintf(path, sizeof path, "%s/data", store.root);
    harness_open(&store, path);
    cr_expect_gt(cached_bytes(&store), 0);
    read_all(&store, model, 4, false);
    harness_destroy(&store);
}

static void on_installed(void *done, enum err result)
{
    cr_assert_eq(result, OK);
    *(bool *)done = true;
}

static void ignore_result(void *ctx, enum err err)
{
    (void)ctx, (void)err;
}

Test(row_cache, a_write_larger_than_a_memtable_is_admitted_during_a_checkpoint)
{
    struct harness store = {0};
    struct engine_stats stats;
    harness_create(&store, 1);
    harness_put(&store, 0, "small", bytes_of_text("value"), 0);
    engine_checkpoint(store.engine, ignore_result, NULL);
    engine_stats(store.engine, &stats);
    cr_assert(stats.checkpoint_running);
    cr_expect_eq(engine_admit(store.engine, VALUE_SIZE_MAX), OK);
    harness_destroy(&store);
}

Test(row_cache, an_installed_snapshot_replaces_cached_rows)
{
    struct harness store = {0};
    struct install *install;
    uint64_t model[] = {1};
    bool done = false;
    harness_create(&store, 1);
    harness_put(&store, 0, "key:0", bytes_of(model, sizeof model), 0);
    harness_checkpoint(&store);
    read_all(&store, model, 1, false);
    cr_assert_gt(cached_bytes(&store), 0);
    cr_assert_eq(
        install_begin(store.engine, 1, &store.metas[1], on_installed, &done, &install), OK);
    install_finish(install, &store.metas[1]);
    while (!done)
        cr_assert_eq(engine_poll(store.engine), OK);
    install_close(install);
    model[0] = 0;
    read_all(&store, model, 1, false);
    harness_destroy(&store);
}

Test(row_cache, a_memtable_releases_only_what_it_has_kept)
{
    enum { MIB = 1 << 20 };
    static const uint8_t large[100000];
    struct memtable *memtable = memtable_new(1, 0);
    struct value value = {.bytes = bytes_of(large, sizeof large)};
    char at[TEXT];
    for (unsigned i = 0; i < 100; i++)
        cr_assert_eq(memtable_put(memtable, 0, key_of(i, at), &value), OK);
    memtable_reset(memtable, 8 * (size_t)MIB);
    cr_assert_eq(memtable_put(memtable, 0, key_of(1, at), &value), OK);
    cr_expect_eq(memtable_footprint(memtable) - memtable_bytes(memtable), 6 * (size_t)MIB);
    memtable_release(memtable, SIZE_MAX / 2);
    cr_expect_eq(memtable_footprint(memtable), memtable_bytes(memtable));
    cr_assert_eq(memtable_get(memtable, 0, key_of(1, at), &value), MEMTABLE_VALUE);
    cr_expect(bytes_equal(value.bytes, bytes_of(large, sizeof large)));
    memtable_free(memtable);
}

Test(row_cache, a_memtable_tells_apart_ranges_in_which_a_key_has_one_hash)
{
    /* 65,536 ranges have a collision with every third seed or so */
    enum { RANGES = 1 << 16, SEEDS = 8 };
    struct bytes key = bytes_of("\0\0level", 7);
    for (uint64_t seed = 0; seed < SEEDS; seed++) {
        struct memtable *memtable = memtable_new(RANGES, seed);
        for (uint32_t range = 0; range < RANGES; range++) {
            struct value value = {0};
            if (memtable_get(memtable, (uint16_t)range, key, &value) != MEMTABLE_MISS ||
                memtable_put(memtable, (uint16_t)range, key, &value) != OK)
                cr_assert_fail("range %u has the key of another", range);
        }
        memtable_free(memtable);
    }
}
