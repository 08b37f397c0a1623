#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <stdio.h>
#include <unistd.h>

#include "base/prng.h"
#include "base/stored.h"
#include "sim/sim_kv.h"
#include "storage/engine/kv_check.h"
#include "storage/kv/marker.h"
#include "storage/kv/marking.h"
#include "tests/lib/bare_lmdb.h"
#include "tests/temp_folder.h"

/* Both stores keep the markers of storage/kv/marker.h exact, also while storage/kv/marking.h adds those of older
 * records. */

enum { RANGES = 3, BUCKETS = 5, NAMES = 120, LARGE_LIST = TYPE_LIST | VALUE_LARGE };

static uint16_t buckets[BUCKETS] = {NODE_KEY_BUCKETS, NODE_PART_BUCKETS, NODE_CHORE_BUCKETS};

struct place {
    uint16_t range;
    unsigned bucket, name;
};

static struct {
    const struct kv_ops *ops;
    struct sim_kv_world *world;
    char parent[64], folder[SIM_KV_FOLDER];
    struct kv *kv;
    struct marking marking;
    bool is_marked[RANGES][BUCKETS][NAMES];
} store;

static uint64_t stopped_ns(void *ctx)
{
    (void)ctx;
    return 0;
}

static void store_open(void)
{
    static const struct clock clock = {.monotonic_ns = stopped_ns};
    struct kv_config config = {.folder = store.folder, .ranges = RANGES, .create = true};
    cr_assert_eq(store.ops->open(&config, &store.kv), OK);
    compression_enable(store.ops->compression(store.kv));
    store.marking = (struct marking){
        .ops = store.ops, .kv = store.kv, .clock = &clock, .ranges = RANGES, .visits = 20};
}

static void store_setup(const struct kv_ops *ops)
{
    buckets[3] = stored_flip(NODE_KEY_BUCKETS);
    buckets[4] = stored_flip(NODE_CHORE_BUCKETS);
    store.ops = ops;
    if (ops == &sim_kv) {
        store.world = sim_kv_world_new();
        sim_kv_folder(store.world, "store", store.folder);
    } else {
        cr_assert(temp_folder(store.parent, sizeof store.parent, "markers"));
        snprintf(store.folder, sizeof store.folder, "%s/db", store.parent);
    }
    store_open();
}

static void store_teardown(void)
{
    char file[SIM_KV_FOLDER + 16];
    store.ops->close(store.kv);
    sim_kv_world_free(store.world);
    if (store.world != NULL) return;
    for (int i = 0; i < 2; i++) {
        snprintf(file, sizeof file, "%s/%s.mdb", store.folder, i == 0 ? "data" : "lock");
        unlink(file);
    }
    rmdir(store.folder);
    rmdir(store.parent);
}

TestSuite(kv_markers, .fini = store_teardown);

static bool is_chore(struct place place)
{
    return stored_decode(buckets[place.bucket]).kind == NODE_CHORE_BUCKETS;
}

/* The names differ only at their ends. Some exceed a marker, and some are long keys. */
static struct bytes owner_of(struct place place)
{
    static const int widths[] = {3, MARKER_KEY_MAX, 200, KV_KEY_HEAD + 50, KEY_SIZE_MAX};
    static char at[KEY_SIZE_MAX + 1];
    snprintf(at, sizeof at, "%0*u", widths[place.name % 5], place.name);
    return bytes_of_text(at);
}

/* Every fourth chore is one for a deleted collection, which has no marker. */
static struct bytes key_of(struct place place)
{
    static uint8_t at[KEY_SIZE_MAX_STORED];
    uint8_t chore[VALUE_ID_SIZE + 8] = {(uint8_t)place.name};
    size_t size = place.name % 4 == 0 ? sizeof chore : FIELD_EXPIRY_KEY_SIZE;
    return effect_stored_key(
        at, buckets[place.bucket], is_chore(place) ? bytes_of(chore, size) : owner_of(place));
}

static struct kv_write *begin(void)
{
    struct kv_write *write;
    cr_assert_eq(store.ops->write_begin(store.kv, &write), OK);
    return write;
}

static void put(struct kv_write *write, struct place place, uint8_t flags)
{
    struct value value = {.bytes = owner_of(place), .flags = flags, .version = 1};
    cr_assert_eq(store.ops->put(write, place.range, key_of(place), &value), OK);
    store.is_marked[place.range][place.bucket][place.name] = is_chore(place)
        ? place.name % 4 != 0
        : flags == LARGE_LIST && buckets[place.bucket] != NODE_PART_BUCKETS;
}

static void put_one(struct place place, uint8_t flags)
{
    struct kv_write *write = begin();
    put(write, place, flags);
    cr_assert_eq(store.ops->commit(write), OK);
}

static void change_some(struct prng *prng, unsigned count)
{
    struct kv_write *write = begin();
    while (count-- > 0) {
        struct place place = {.range = (uint16_t)prng_below(prng, RANGES)};
        place.bucket = (unsigned)prng_below(prng, BUCKETS);
        place.name = (unsigned)prng_below(prng, NAMES);
        if (prng_chance(prng, 3, 4)) {
            put(write, place, prng_chance(prng, 1, 2) ? LARGE_LIST : TYPE_HASH);
            continue;
        }
        cr_assert_eq(store.ops->del(write, place.range, key_of(place)), OK);
        store.is_marked[place.range][place.bucket][place.name] = false;
    }
    cr_assert_eq(store.ops->commit(write), OK);
}

/* `bucket` BUCKETS: the whole range. */
static void empty(uint16_t range, unsigned bucket)
{
    for (bool done = false; !done;) {
        struct kv_write *write = begin();
        enum err err = bucket == BUCKETS
            ? store.ops->range_reset(write, range, 25, &done)
            : store.ops->clear(write, range, buckets[bucket], 25, &done);
        cr_assert_eq(kv_finish(store.ops, write, err), OK);
    }
    for (unsigned i = 0; i < BUCKETS; i++) {
        if (bucket == BUCKETS || i == bucket) memset(store.is_marked[range][i], 0, NAMES);
    }
}

/* Reopens the store. */
static size_t count_markers(void)
{
    size_t count = 0;
    struct kv_read *read;
    cr_assert_eq(store.ops->read_begin(store.kv, &read), OK);
    for (uint16_t range = 0; store.world != NULL && range < RANGES; range++)
        count += sim_kv_markers(read, range);
    store.ops->read_end(read);
    store.ops->close(store.kv);
    if (store.world == NULL) count = bare_lmdb_count(store.folder, "markers", false);
    store_open();
    return count;
}

static void expect_exact(void)
{
    struct kv_read *read;
    size_t count = 0;
    cr_assert_eq(store.ops->read_begin(store.kv, &read), OK);
    cr_assert(marking_is_complete(store.ops, read));
    for (unsigned i = 0; i < RANGES * BUCKETS * NAMES; i++) {
        struct place place = {(uint16_t)(i % RANGES), i / RANGES % BUCKETS, i / RANGES / BUCKETS};
        bool is_marked = store.is_marked[place.range][place.bucket][place.name];
        struct bytes key = key_of(place);
        enum err err = store.ops->has_marker(read, place.range, key, owner_of(place));
        if (err != (is_marked ? OK : ERR_NOT_FOUND)) cr_assert_fail("%u: %s", i, err_name(err));
        count += is_marked;
    }
    store.ops->read_end(read);
    cr_assert_eq(count_markers(), count);
}

static void mark_all(void)
{
    while (!store.marking.is_done)
        cr_assert_eq(marking_step(&store.marking), OK);
}

static void check_random_writes(const struct kv_ops *ops)
{
    struct prng prng;
    prng_init(&prng, 1);
    store_setup(ops);
    struct kv_write *write = begin();
    for (unsigned i = 0; i < 5000; i++) /* the first dictionary is trained on these */
        put(write, (struct place){1, 1, i % NAMES}, TYPE_STRING);
    cr_assert_eq(ops->commit(write), OK);
    change_some(&prng, 3000);
    cr_assert_eq(count_markers(), 0, "an earlier release may still open the store");
    unsigned steps = 0;
    for (; !store.marking.is_done; steps++) {
        if (steps % 16 == 15) (void)count_markers();
        cr_assert_eq(marking_step(&store.marking), OK);
        if (steps % 2 == 0) change_some(&prng, 30);
        cr_assert_lt(steps, 100, "it resumes after a restart");
    }
    cr_assert_gt(steps, 32);
    for (unsigned round = 0; round <= BUCKETS; round++) {
        expect_exact();
        empty(1, round);
        expect_exact();
        change_some(&prng, 500);
    }
    struct kv_stats stats;
    ops->stats(store.kv, &stats);
    cr_assert(ops == &sim_kv || stats.saved_bytes > 0, "values were compressed");
}

Test(kv_markers, random_writes_in_lmdb)
{
    check_random_writes(&kv_lmdb);
}

Test(kv_markers, random_writes_in_the_simulated_store)
{
    check_random_writes(&sim_kv);
}

Test(kv_markers, a_range_that_is_dropped_at_once_loses_its_markers)
{
    store_setup(&kv_lmdb);
    mark_all();
    for (unsigned round = 0; round < 2; round++) {
        struct kv_write *write = begin();
        for (unsigned name = 0; name < NAMES; name++) {
            if (name % 5 >= 2) continue; /* long keys are removed one by one */
            put(write, (struct place){1, 0, name}, LARGE_LIST);
            put(write, (struct place){2, 0, name}, LARGE_LIST);
        }
        cr_assert_eq(kv_lmdb.commit(write), OK);
        empty(1, round == 0 ? 0 : BUCKETS);
        expect_exact();
    }
}

Test(kv_markers, a_damaged_value_is_not_taken_for_a_plain_one)
{
    enum { LARGE_BIT = 4 * 8 + 7 }; /* of the stored value */
    struct place list = {1, 0, 5};
    store_setup(&sim_kv);
    put_one(list, LARGE_LIST);
    cr_assert_eq(sim_kv_rot(store.world, "store", 1, key_of(list), LARGE_BIT), OK);
    cr_assert_eq(marking_step(&store.marking), ERR_CORRUPT);
    cr_assert(!store.marking.is_done);
    put_one(list, LARGE_LIST);
    mark_all();
    expect_exact();
    cr_assert_eq(sim_kv_rot(store.world, "store", 1, key_of(list), LARGE_BIT), OK);
    put_one(list, TYPE_STRING);
    expect_exact();
}

static void ignore(void *ctx, bool missing, const char *sentence)
{
    (void)ctx, (void)missing, (void)sentence;
}

static uint64_t findings(void)
{
    struct kv_check check = {
        .ops = store.ops, .kv = store.kv, .ranges = RANGES - 1, .expiry = true, .found = ignore};
    cr_assert_eq(store.ops->read_begin(store.kv, &check.read), OK);
    (void)!kv_check(&check);
    store.ops->read_end(check.read);
    return check.findings;
}

Test(kv_markers, verify_reports_missing_markers)
{
    store_setup(&kv_lmdb);
    put_one((struct place){1, 0, 3}, LARGE_LIST);
    put_one((struct place){1, 2, 3}, TYPE_STRING);
    cr_assert_eq(findings(), 0, "the store is not marked yet");
    mark_all();
    cr_assert_eq(findings(), 0);
    kv_lmdb.close(store.kv);
    cr_assert_eq(bare_lmdb_count(store.folder, "markers", true), 2);
    store_open();
    cr_assert_eq(findings(), 2);
}
