#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <unistd.h>

#include "base/units.h"
#include "storage/engine/engine_internal.h"
#include "tests/storage/harness.h"
#include "tests/temp_folder.h"

/* These tests check when the engine throttles a checkpoint. A slow machine only lengthens the pauses. */

enum { KEYS = 1000, CHUNK_PUTS = 100 /* of the harness */, COMMIT_US = 2000, MEMORY = 16 << 20 };
/* A checkpoint at full speed needs a few steps to double their size. */
enum { FULL_STEPS_MAX = 2 * KEYS / CHUNK_PUTS };

static struct harness store;
static struct kv_ops slow_kv;
static atomic_uint commits;
static atomic_uint commits_allowed = UINT_MAX;
static uint64_t began_ns;
static _Atomic uint64_t skipped_ns;

static enum err slow_commit(struct kv_write *write)
{
    do {
        usleep(COMMIT_US);
    } while (commits >= commits_allowed);
    commits++;
    return kv_lmdb.commit(write);
}

static uint64_t now_ns(void *ctx)
{
    (void)ctx;
    struct clock clock = clock_real();
    return clock.monotonic_ns(clock.ctx) + skipped_ns;
}

static struct engine_stats stats(void)
{
    struct engine_stats result;
    engine_stats(store.engine, &result);
    return result;
}

static void put_keys(unsigned count, size_t size)
{
    static const char value[64 << 10];
    for (unsigned i = 0; i < count; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "%u", i);
        harness_put(&store, 0, key, bytes_of(value, size), 0);
    }
}

static void setup(void)
{
    char root[sizeof store.root];
    cr_assert(temp_folder(root, sizeof root, "store"));
    slow_kv = kv_lmdb;
    slow_kv.commit = slow_commit;
    store = (struct harness){.kv = &slow_kv, .memory = MEMORY, .background = true};
    harness_create_in(&store, root, 1);
    store.io.clock.monotonic_ns = now_ns;
    put_keys(KEYS, 1);
    cr_assert_not(stats().checkpoint_running);
    commits = 0;
    commits_allowed = 0;
}

/* The checkpoint begins, and its first commit is held. */
static void seal_by_age(void)
{
    skipped_ns = 3600 * SECOND;
    began_ns = now_ns(NULL);
    cr_assert_eq(engine_poll(store.engine), OK);
    cr_assert(stats().checkpoint_running);
}

static void teardown(void)
{
    commits_allowed = UINT_MAX;
    harness_destroy(&store);
}

TestSuite(checkpoint_speed, .init = setup, .fini = teardown, .timeout = 120);

/* Each poll lets the thread make at most one more commit, however the threads are scheduled. */
static void finish(void)
{
    while (stats().checkpoint_running) {
        commits_allowed = commits + 1;
        usleep(200);
        cr_assert_eq(engine_poll(store.engine), OK);
    }
}

Test(checkpoint_speed, under_a_light_load_it_makes_small_steps_and_pauses)
{
    seal_by_age();
    finish();
    uint64_t paused_ns = now_ns(NULL) - began_ns - stats().checkpoint_ns;
    cr_assert_gt(commits, 2 * FULL_STEPS_MAX);
    cr_assert_gt((int64_t)paused_ns, (int64_t)commits * 2 * COMMIT_US * 1000);
}

Test(checkpoint_speed, writers_that_fill_half_of_the_memtable_get_full_speed)
{
    seal_by_age();
    put_keys(MEMORY / 4 / (64 << 10), 64 << 10);
    finish();
    cr_assert_leq(commits, FULL_STEPS_MAX);
}

Test(checkpoint_speed, a_memtable_that_filled_quickly_gets_full_speed)
{
    cr_assert_eq(engine_seal(store.engine), OK);
    finish();
    cr_assert_leq(commits, FULL_STEPS_MAX);
}

/* Nothing polls the engine while it replays the WAL. */
Test(checkpoint_speed, a_checkpoint_before_the_first_poll_gets_full_speed)
{
    char path[sizeof store.root + 8];
    (void)snprintf(path, sizeof path, "%s/data", store.root);
    commits_allowed = UINT_MAX;
    harness_close(&store, false);
    harness_open(&store, path);
    commits = 0;
    cr_assert_eq(engine_seal(store.engine), OK);
    while (store.engine->checkpoint.state == CHECKPOINT_RUNNING)
        usleep(200);
    cr_assert_geq(commits, KEYS / CHUNK_PUTS);
    cr_assert_leq(commits, FULL_STEPS_MAX);
}

static void on_checkpoint(void *ctx, enum err err)
{
    (void)ctx;
    cr_assert_eq(err, OK);
}

Test(checkpoint_speed, a_caller_that_waits_gets_full_speed)
{
    skipped_ns = 3600 * SECOND;
    engine_checkpoint(store.engine, on_checkpoint, NULL);
    cr_assert(stats().checkpoint_running);
    finish();
    cr_assert_leq(commits, FULL_STEPS_MAX);
}

Test(checkpoint_speed, a_caller_that_waits_for_the_next_checkpoint_gets_full_speed)
{
    seal_by_age();
    engine_checkpoint(store.engine, on_checkpoint, NULL);
    finish();
    cr_assert_leq(commits, FULL_STEPS_MAX);
}
