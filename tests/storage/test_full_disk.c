#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/prng.h"
#include "storage/engine/engine_internal.h"
#include "storage/engine/range_chunk.h"
#include "storage/lmdb/kv_lmdb_internal.h"
#include "tests/storage/harness.h"

/* A store on a small disk of its own, which is full again and again, also by files of others. Whoever removes something
 * can write again: LMDB finds room for that, wherever in its file it wants to write, and nothing is lost on the way. */

enum {
    RANGES = 3,
    KEYS = 8000,
    DISK = 120 << 20,
    VALUE_MAX = 60000,
    TURNS_MAX = 3000, /* until something must have happened; each is a step of a checkpoint */
    REFUSED = 5,
};

static struct harness store;
static struct prng prng;
static uint8_t bytes[VALUE_MAX];
static uint32_t sizes[KEYS]; /* of what is stored; 0: nothing */
static char root[] = "/tmp/duramen-full-XXXXXX";
static char others[64]; /* a file of somebody else's */

static void setup(void)
{
    char size[32];
    cr_assert_not_null(mkdtemp(root));
    /* gone with this process, whatever happens */
    if (unshare(CLONE_NEWNS) != 0 || mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0)
        cr_skip_test("not allowed to mount");
    snprintf(size, sizeof size, "size=%d", DISK);
    cr_assert_eq(mount("tmpfs", root, "tmpfs", 0, size), 0);
    snprintf(others, sizeof others, "%s/others", root);
    store = (struct harness){.memory = 3 << 20, .slot_size = 1 << 20};
    harness_create_in(&store, root, RANGES);
}

static void teardown(void)
{
    harness_close(&store, false);
    (void)umount2(root, MNT_DETACH);
    (void)rmdir(root);
}

TestSuite(full_disk, .init = setup, .fini = teardown);

static uint16_t range_of(unsigned number)
{
    return (uint16_t)(1 + number % RANGES);
}

static struct bytes key_of(unsigned number, uint8_t at[4])
{
    store_u32(at, number * 2654435761u);
    return bytes_of(at, 4);
}

static void turn(void)
{
    engine_tick(store.engine);
    engine_checkpoint_step(store.engine);
    cr_assert_eq(engine_poll(store.engine), OK);
}

static enum err write_effect(const struct effect *effect, bool removes)
{
    enum err err;
    for (int turns = 0; (err = harness_write(&store, effect, removes)) == ERR_AGAIN; turns++) {
        cr_assert_lt(turns, TURNS_MAX, "neither taken nor refused");
        turn();
    }
    turn(); /* nobody is slowed for a checkpoint that lags behind */
    return err;
}

static enum err put(unsigned number, uint32_t size)
{
    uint8_t at[4];
    struct effect effect = {.kind = EFFECT_PUT,
        .range = range_of(number),
        .key = key_of(number, at),
        .value = bytes_of(bytes, size)};
    enum err err = write_effect(&effect, false);
    if (err == OK) sizes[number] = size;
    return err;
}

static void delete(unsigned number)
{
    uint8_t at[4];
    struct effect effect = {
        .kind = EFFECT_DELETE, .range = range_of(number), .key = key_of(number, at)};
    cr_assert_eq(write_effect(&effect, true), OK, "a removal was refused");
    sizes[number] = 0;
}

static void delete_most(void)
{
    for (unsigned number = 0; number < KEYS; number++) {
        if (sizes[number] != 0 && prng_below(&prng, 8) != 0) delete(number);
    }
}

static void clear(void)
{
    for (int range = 1; range <= RANGES; range++) {
        struct effect effect = {.kind = EFFECT_CLEAR_BUCKET, .range = (uint16_t)range};
        cr_assert_eq(write_effect(&effect, true), OK, "a removal was refused");
    }
    memset(sizes, 0, sizeof sizes);
}

static void fill(uint32_t size)
{
    unsigned first = (unsigned)prng_below(&prng, KEYS);
    for (unsigned refused = 0, i = 0; refused < REFUSED && i < KEYS; i++) {
        if (put((first + i * 7) % KEYS, size) == OK) continue;
        refused++;
        turn();
    }
}

static void expect_writes(const char *after)
{
    enum err err = ERR_FULL;
    for (int turns = 0; err != OK; turns++) {
        cr_assert_lt(turns, TURNS_MAX, "no writes after %s", after);
        err = put((unsigned)prng_below(&prng, KEYS), 100);
        turn();
    }
}

static void compact(void)
{
    struct engine_stats stats;
    cr_assert_eq(engine_compact(store.engine), OK);
    do {
        turn();
        engine_stats(store.engine, &stats);
    } while (stats.compacting);
}

/* Others take all that is free, or give it back. */
static void fill_by_others(bool full)
{
    struct statvfs disk;
    if (!full) {
        (void)unlink(others);
        return;
    }
    int file = open(others, O_WRONLY | O_CREAT | O_APPEND, 0600);
    cr_assert(file >= 0);
    while (write(file, bytes, 4096) > 0)
        continue;
    close(file);
    cr_assert_eq(statvfs(root, &disk), 0);
    cr_assert_eq(disk.f_bavail, 0);
}

static off_t file_size(const char *path)
{
    struct stat status;
    cr_assert_eq(stat(path, &status), 0);
    return status.st_size;
}

static void restart(void)
{
    char path[128];
    snprintf(path, sizeof path, "%s/data", root);
    harness_close(&store, false);
    harness_open(&store, path);
    if (store.tiny_runs) engine_allow_runs(store.engine);
}

static void expect_all(void)
{
    for (unsigned number = 0; number < KEYS; number++) {
        uint8_t at[KEY_SIZE_MAX_STORED], key[4];
        struct value value;
        struct bytes stored = effect_stored_key(at, 0, key_of(number, key));
        enum err err = engine_get(store.engine, range_of(number), stored, &value);
        cr_assert_eq(
            err, sizes[number] == 0 ? ERR_NOT_FOUND : OK, "key %u: %s", number, err_name(err));
        if (err == OK) cr_assert_eq(value.bytes.size, sizes[number]);
    }
    engine_read_done(store.engine);
}

/* A step that fails is tried again only after a while, for which writers may have to wait. */
static void expect_no_failure(void)
{
    struct engine_stats stats;
    engine_stats(store.engine, &stats);
    cr_assert_eq(stats.checkpoint_failures, 0, "a step of a checkpoint has found no room");
}

static void live(unsigned seed, int rounds)
{
    static const uint32_t some[] = {200, 2000, 5000, 20000, 60000};
    prng_init(&prng, seed);
    for (int round = 0; round < rounds; round++) {
        if (prng_below(&prng, 2)) fill_by_others(prng_below(&prng, 2));
        for (uint64_t fills = 1 + prng_below(&prng, 3); fills > 0; fills--)
            fill(some[prng_below(&prng, sizeof some / sizeof *some)]);
        if (prng_below(&prng, 3) == 0) restart();
        if (prng_below(&prng, 2)) fill_by_others(true);
        if (prng_below(&prng, 3) == 0) compact();
        if (prng_below(&prng, 2)) {
            clear();
            expect_writes("a clear");
        } else {
            delete_most();
            expect_writes("deletes");
        }
        if (prng_below(&prng, 2)) compact();
        expect_all();
    }
}

Test(full_disk, holes_and_values_of_several_pages, .timeout = 600)
{
    fill(20000);
    clear();
    expect_writes("a clear");
    compact();
    fill(20000);
    clear();
    expect_writes("a clear with holes in the file");
    expect_all();
    expect_no_failure(); /* there is room, if not where LMDB wants to write */
}

Test(full_disk, deletions_free_space_although_their_keys_are_in_runs, .timeout = 600)
{
    enum { SIZE = 1500, STRIDE = 16 };
    struct engine_stats before, after;
    store.tiny_runs = true;
    restart();
    prng_init(&prng, 1);
    for (unsigned number = 0; number < KEYS / 2; number++)
        cr_assert_eq(put(number, SIZE), OK);
    for (unsigned number = 0; number < KEYS / 2; number += STRIDE)
        cr_assert_eq(put(number, SIZE + 1), OK);
    harness_checkpoint(&store);
    engine_stats(store.engine, &before);
    cr_assert_gt(before.runs, 0);
    fill_by_others(true);
    for (unsigned number = KEYS / 2; put(number, VALUE_MAX) == OK; number++)
        cr_assert_lt(number + 1, KEYS);
    engine_stats(store.engine, &before);
    for (unsigned number = 0; number < KEYS / 2; number++)
        delete(number);
    expect_writes("deletes");
    harness_checkpoint(&store);
    compact();
    engine_stats(store.engine, &after);
    cr_assert_lt(after.kv.used_bytes, before.kv.used_bytes - (uint64_t)KEYS / 2 * SIZE / 10 * 9);
    restart();
    expect_all();
}

Test(full_disk, it_is_full_while_large_writes_are_refused, .timeout = 60)
{
    enum { LARGE = 500000 };
    struct engine *engine = store.engine;
    fill_by_others(true);
    for (unsigned number = 0; engine_admit(engine, LARGE) != ERR_FULL; number++) {
        cr_assert_lt(number, KEYS);
        cr_assert_eq(put(number, VALUE_MAX), OK);
    }
    cr_assert_eq(engine_admit(engine, 100), OK);
    cr_assert(engine_is_full(engine));
    uint64_t until_ns = engine->refused_until_ns;
    engine->refused_until_ns = engine_now_ns(engine);
    cr_assert_not(engine_is_full(engine), "one large write is not held against it for ever");
    engine->refused_until_ns = until_ns;
    fill_by_others(false);
    engine_reserve_anew(engine);
    cr_assert_not(engine_is_full(engine), "there is room");
}

Test(full_disk, a_start_with_room_for_only_a_few_writes_reports_a_full_disk, .timeout = 60)
{
    fill_by_others(true);
    for (unsigned number = 0; engine_admit(store.engine, 500000) != ERR_FULL; number++) {
        cr_assert_lt(number, KEYS);
        cr_assert_eq(put(number, VALUE_MAX), OK);
        harness_checkpoint(&store);
    }
    restart();
    cr_assert_eq(engine_admit(store.engine, 100), OK);
    cr_assert(engine_is_full(store.engine));
    fill_by_others(false);
    engine_reserve_anew(store.engine);
    turn();
    cr_assert_not(engine_is_full(store.engine));
}

/* Holes in the file, and no room on the disk but for a few blocks: others have all the rest. */
static void leave_little(void)
{
    prng_init(&prng, 1);
    fill(20000);
    delete_most();
    harness_checkpoint(&store);
    compact();
}

static off_t take_all_but(off_t left)
{
    fill_by_others(true);
    off_t size = file_size(others) - left;
    cr_assert_eq(truncate(others, size), 0);
    return size;
}

/* Whatever the store gives up for a transaction is taken by others. */
Test(full_disk, a_step_that_finds_too_little_says_so, .timeout = 60)
{
    struct engine_stats stats = {0};
    leave_little();
    for (unsigned turns = 0; stats.checkpoint_failures < 2; turns++) {
        cr_assert_lt(turns, TURNS_MAX, "it is repeated for ever");
        (void)take_all_but(32 << 10);
        if (!stats.checkpoint_running) (void)put(turns, VALUE_MAX);
        turn();
        engine_stats(store.engine, &stats);
    }
    fill_by_others(false);
    expect_writes("others have left");
    expect_all();
}

/* What the store leaves to its next transaction others may take, but not again and again. */
Test(full_disk, others_do_not_get_all_of_it, .timeout = 60)
{
    const struct engine *engine = store.engine;
    leave_little();
    (void)take_all_but(0);
    for (unsigned number = 0; engine->kv->loose == 0; number++) {
        cr_assert_lt(number, KEYS, "no transaction wanted to write into holes");
        (void)put(number, VALUE_MAX);
    }
    off_t most = take_all_but(0) + (off_t)engine->kv->loose + (64 << 10);
    for (int looks = 0; looks < 20; looks++) {
        (void)engine->config.kv->reserve(engine->kv, 0);
        cr_assert_leq(take_all_but(0), most);
    }
}

struct outcome {
    bool ended;
    enum err result;
};

static void on_ended(void *ctx, enum err result)
{
    *(struct outcome *)ctx = (struct outcome){.ended = true, .result = result};
}

/* A snapshot of `chunks` chunks takes the place of all that range 1 has. */
static enum err install(int chunks)
{
    static uint8_t at[SNAPSHOT_CHUNK_MAX];
    struct install *install;
    struct outcome outcome = {0};
    cr_assert_eq(install_begin(store.engine, 1, &store.metas[1], on_ended, &outcome, &install), OK);
    for (unsigned number = 0; chunks > 0 && !outcome.ended; turn()) {
        struct range_chunk chunk;
        struct value value = {.bytes = bytes_of(bytes, VALUE_MAX), .version = 1};
        uint8_t key[10] = {0};
        range_chunk_begin(&chunk, at, sizeof at);
        do {
            store_u64_be(key + 2, ++number);
        } while (range_chunk_add(&chunk, bytes_of(key, sizeof key), &value));
        number--;
        struct bytes sent = range_chunk_end(&chunk, 1, RANGE_CHUNK_ENTRIES);
        while (!outcome.ended && install_add(install, sent) == ERR_AGAIN)
            turn();
        chunks--;
    }
    if (!outcome.ended) install_finish(install, &store.metas[1]);
    while (!outcome.ended)
        turn();
    install_close(install);
    return outcome.result;
}

Test(full_disk, a_snapshot_leaves_room_to_remove_things, .timeout = 60)
{
    fill(5000);
    clear();
    harness_checkpoint(&store);
    cr_assert_eq(install(10000), ERR_FULL);
    fill_by_others(true);
    restart();
    cr_assert_eq(install(0), OK, "it cannot even be removed");
    expect_writes("the snapshot was removed");
}

Test(full_disk, a_snapshot_leaves_room_to_accepted_writes, .timeout = 600)
{
    enum { WRITES = 600 };
    struct outcome outcome = {0};
    store.memory = 64 << 20; /* none of them is in the store when the snapshot comes */
    restart();
    for (unsigned number = 0; number < WRITES; number++)
        cr_assert_eq(put(RANGES * number + 1, 20000), OK);
    cr_assert_eq(install(10000), ERR_FULL);
    fill_by_others(true);
    engine_checkpoint(store.engine, on_ended, &outcome);
    while (!outcome.ended) {
        turn();
        expect_no_failure();
    }
    expect_all();
}

#ifdef __SANITIZE_ADDRESS__
enum { LONG_SEEDS = 3 }; /* each seed takes a minute */
#else
enum { LONG_SEEDS = 12 };
#endif

Test(full_disk, deleting_leads_back_to_writing, .timeout = 600)
{
    /* more where there is time: each seed is another life */
    unsigned seeds = getenv("DURAMEN_LONG") != NULL ? LONG_SEEDS : 1;
    for (unsigned seed = 1; seed <= seeds; seed++) {
        live(seed, 3);
        clear();
        fill_by_others(false);
    }
}
