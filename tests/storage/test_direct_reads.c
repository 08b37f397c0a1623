#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <stdio.h>

#include "storage/engine/direct_reads.h"
#include "tests/storage/harness.h"
#include "tests/temp_folder.h"

/* A real store that is told that it is far larger than the memory, and that no page is there. */

enum { KEYS = 400, VALUE = 1000, TEXT = 16 };

static struct harness store;
static struct kv_ops ops;
static uint64_t cached_reads;
static bool is_broken, has_direct_file;

static bool is_in_memory(const void *at)
{
    (void)at;
    return false;
}

static bool has_waited(struct kv_read *read)
{
    (void)read;
    return true;
}

static void fetch(const struct kv *kv, struct kv_extent extent, bool waits)
{
    (void)kv, (void)extent;
    cached_reads += waits;
}

static int direct_file(const struct kv *kv)
{
    enum { NOT_OPEN = 1000 };
    has_direct_file = kv_lmdb.direct_file(kv) >= 0;
    return is_broken ? NOT_OPEN : kv_lmdb.direct_file(kv);
}

/* With its bucket in front. */
static struct bytes key_of(unsigned number, char at[TEXT])
{
    at[0] = at[1] = 0;
    return bytes_of(at, 2 + (size_t)snprintf(at + 2, TEXT - 2, "%04u", number));
}

static void write_keys(unsigned first, unsigned end, uint8_t letter)
{
    uint8_t value[VALUE];
    char at[TEXT];
    memset(value, letter, sizeof value);
    for (unsigned i = first; i < end; i++)
        harness_put(&store, 0, (const char *)key_of(i, at).at + 2, bytes_of(value, VALUE), 0);
    harness_checkpoint(&store);
}

/* Returns whether a read was started for the key, and ends that. */
static bool prefetch(unsigned number)
{
    char at[TEXT];
    engine_prefetch_add(store.engine, 1, 0, bytes_skip(key_of(number, at), 2), true);
    bool waits = engine_prefetch(store.engine) != 0;
    engine_read_done(store.engine);
    cr_assert_eq(engine_poll(store.engine), OK);
    return waits;
}

/* Returns the first byte of the value; 0: there is none. */
static uint8_t read_key(unsigned number)
{
    char at[TEXT];
    struct value value;
    for (int reads = 0; prefetch(number); reads++)
        cr_assert_lt(reads, 4);
    enum err err = engine_get(store.engine, 1, key_of(number, at), &value);
    cr_assert(err == OK || err == ERR_NOT_FOUND);
    uint8_t letter = err == OK ? value.bytes.at[0] : 0;
    engine_watch_faults(store.engine);
    engine_read_done(store.engine);
    return letter;
}

static void start_with(size_t memory, uint64_t machine_memory)
{
    ops = kv_lmdb;
    ops.is_in_memory = is_in_memory;
    ops.has_waited = has_waited;
    ops.fetch = fetch;
    ops.direct_file = direct_file;
    char root[sizeof store.root];
    cr_assert(temp_folder(root, sizeof root, "store"));
    store = (struct harness){.kv = &ops, .memory = memory, .machine_memory = machine_memory};
    harness_create_in(&store, root, 1);
    write_keys(0, KEYS, 'a');
    for (unsigned i = 0; i < 40; i++)
        cr_assert_eq(read_key(i), 'a');
    cached_reads = 0;
}

static void start(void)
{
    start_with(0, 4096);
}

static void stop(void)
{
    harness_destroy(&store);
}

static uint64_t all_reads(void)
{
    struct engine_stats stats;
    engine_stats(store.engine, &stats);
    return stats.disk_reads;
}

static uint64_t direct_reads_since(uint64_t before)
{
    return all_reads() - before - cached_reads;
}

/* Without AIO or O_DIRECT, all reads go through the page cache. */
static void skip_unless_direct(void)
{
    struct direct_reads reads = {.event = -1};
    bool is_allowed = direct_reads_open(&reads);
    direct_reads_close(&reads);
    if (!is_allowed || !has_direct_file) cr_skip_test("no direct reads here");
}

TestSuite(direct_reads, .init = start, .fini = stop);

Test(direct_reads, most_leaves_pass_the_page_cache_and_some_go_there)
{
    skip_unless_direct();
    uint64_t before = all_reads();
    for (unsigned i = 40; i < KEYS; i++)
        cr_assert_eq(read_key(i), 'a');
    cr_assert_gt(cached_reads, 0);
    cr_assert_gt(direct_reads_since(before), 4 * cached_reads);
}

Test(direct_reads, a_copy_is_not_used_after_a_checkpoint)
{
    enum { SOME = 100 };
    skip_unless_direct();
    for (uint8_t letter = 'b'; letter != 'z'; letter++) {
        /* LMDB gives a leaf its former page again after some rounds */
        for (unsigned i = 0; i < letter % 4U + 1; i++)
            write_keys(SOME, SOME + 1, letter);
        if (letter % 2 == 0) cr_assert_eq(read_key(SOME), letter);
        if (letter % 2 != 0) (void)prefetch(SOME);
        for (unsigned i = 0; i < 20; i++) /* until reads are direct again */
            (void)read_key(SOME + 20 + (letter * 20U + i) * 3 % 280);
    }
}

Test(direct_reads, the_leaf_of_an_absent_key_is_brought_into_the_page_cache)
{
    char at[TEXT];
    skip_unless_direct();
    for (unsigned i = 40; i < KEYS; i += 4)
        harness_delete(&store, 0, (const char *)key_of(i, at).at + 2);
    harness_checkpoint(&store);
    uint64_t before = all_reads();
    for (unsigned i = 48; i < KEYS; i += 8) {
        uint64_t cached_before = cached_reads;
        cr_assert_eq(read_key(i), 0);
        cr_assert_gt(cached_reads, cached_before, "get() has waited for the leaf of key %u", i);
    }
    cr_assert_lt(direct_reads_since(before), cached_reads / 4);
}

Test(direct_reads, a_failed_read_is_repeated_through_the_page_cache)
{
    is_broken = true;
    for (unsigned i = 48; i < KEYS; i += 8) {
        uint64_t cached_before = cached_reads;
        cr_assert_eq(read_key(i), 'a');
        cr_assert_gt(cached_reads, cached_before);
    }
}

/* Empties the row cache, reads each key once, and returns the size of the cache. */
static uint64_t cache_after_sweep(void)
{
    struct engine_stats stats;
    harness_clear(&store, 1);
    for (unsigned i = 0; i < KEYS; i++)
        cr_assert_eq(read_key(i), 'a');
    engine_stats(store.engine, &stats);
    return stats.cache_bytes;
}

Test(direct_reads, a_row_cache_without_hits_yields_to_the_page_cache)
{
    const uint64_t data = (uint64_t)KEYS * VALUE;
    stop();
    start_with(4 << 20, data); /* a little less than the store */
    cr_assert_gt(cache_after_sweep(), data);
    for (int sweep = 0; sweep < 10; sweep++)
        (void)cache_after_sweep();
    cr_expect_lt(cache_after_sweep(), data / 2);
}
