#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/prng.h"
#include "base/stored.h"
#include "storage/engine/engine_internal.h"
#include "storage/engine/kv_check.h"
#include "storage/kv/engine_meta.h"
#include "storage/patch.h"
#include "tests/storage/harness.h"

/* Sorted runs on LMDB, against a model of the keys. The simulator runs them on its own store. */

enum { RANGES = 2, BUCKETS = 2, KEYS_MAX = 8000, VALUE_MAX = 70000, TURNS_MAX = 100000 };

struct model_key {
    uint64_t version; /* 0: it is absent */
    uint64_t content; /* the seed of its bytes */
    uint32_t size;
    int64_t expires_ms;
};

static struct harness store;
static char folder[128];
static struct prng prng;
static struct model_key model[KEYS_MAX];
static unsigned keys; /* in use */
static unsigned stacks = 1; /* neighbouring numbers take turns among so many ranges and buckets */
static size_t prefix_size; /* that all keys share */
static bool has_long_keys;

static void setup(void)
{
    harness_create(&store, RANGES);
    snprintf(folder, sizeof folder, "%s/data", store.root);
    prng_init(&prng, 1);
}

static void teardown(void)
{
    harness_destroy(&store);
}

TestSuite(runs, .init = setup, .fini = teardown, .timeout = 300);

/* Without a checkpoint, as after kill -9. */
static void restart(void)
{
    harness_close(&store, false);
    harness_open(&store, folder);
    engine_raise_format(store.engine);
    engine_allow_runs(store.engine);
}

static void turn(void)
{
    engine_tick(store.engine);
    (void)engine_checkpoint_step(store.engine);
    cr_assert_eq(engine_poll(store.engine), OK);
}

static struct engine_stats stats(void)
{
    struct engine_stats result;
    engine_stats(store.engine, &result);
    return result;
}

static void merge_all(void)
{
    cr_assert_eq(engine_compact(store.engine), OK);
    for (int turns = 0; engine_has_runs(store.engine); turns++) {
        cr_assert_lt(turns, TURNS_MAX);
        turn();
    }
    for (; stats().compacting; turn())
        usleep(1000); /* the thread that gives the space back gets only idle CPU time */
    cr_assert_eq(stats().runs, 0);
}

/* ---- the model ---- */

static uint16_t range_of(unsigned number)
{
    return (uint16_t)(1 + number % stacks % RANGES);
}

static uint16_t bucket_of(unsigned number)
{
    return (uint16_t)(number % stacks / RANGES);
}

/* As stored. Some keys are the longest that a run takes, and some are one byte longer. */
static struct bytes key_of(unsigned number)
{
    static uint8_t at[KEY_SIZE_MAX_STORED];
    size_t size = 2 + prefix_size + sizeof(uint16_t);
    if (has_long_keys && number % 23 < 2) size = RUN_KEY_MAX + number % 23;
    memset(at, 'k', size);
    store_u16_be(at, bucket_of(number));
    store_u16_be(at + 2 + prefix_size, (uint16_t)number);
    return bytes_of(at, size);
}

static unsigned number_of(struct bytes key)
{
    unsigned number = load_u16_be(key.at + 2 + prefix_size);
    cr_assert(number < keys && bytes_equal(key, key_of(number)));
    return number;
}

/* Only the bytes of an odd seed can be compressed. */
static struct bytes bytes_for(const struct model_key *key)
{
    static uint8_t at[VALUE_MAX + 8];
    struct prng content;
    prng_init(&content, key->content);
    for (size_t i = 0; i < key->size; i += 8)
        store_u64(at + i, key->content % 2 == 1 ? key->content : prng_next(&content));
    return bytes_of(at, key->size);
}

static void write_effect(const struct effect *effect)
{
    enum err err;
    for (int turns = 0; (err = harness_write(&store, effect, false)) == ERR_AGAIN; turns++) {
        cr_assert_lt(turns, TURNS_MAX);
        turn();
    }
    cr_assert_eq(err, OK);
}

static void change(unsigned number, uint8_t kind, struct bytes value)
{
    write_effect(&(struct effect){.kind = kind,
        .range = range_of(number),
        .bucket = bucket_of(number),
        .expires_ms = model[number].expires_ms,
        .key = bytes_skip(key_of(number), 2),
        .value = value});
    model[number].version = kind == EFFECT_DELETE ? 0 : store.metas[range_of(number)].index;
}

static void put(unsigned number, uint32_t size, int64_t expires_ms)
{
    model[number] =
        (struct model_key){.content = prng_next(&prng), .size = size, .expires_ms = expires_ms};
    change(number, EFFECT_PUT, bytes_for(&model[number]));
}

static void put_every(unsigned first, unsigned stride, uint32_t size)
{
    for (unsigned number = first; number < keys; number += stride)
        put(number, size, 0);
    harness_checkpoint(&store);
}

static void delete_key(unsigned number)
{
    model[number] = (struct model_key){0};
    change(number, EFFECT_DELETE, bytes_of(NULL, 0));
}

static void renew(unsigned number, int64_t expires_ms)
{
    uint8_t patch[PATCH_RENEWAL_MAX];
    struct model_key *key = &model[number];
    if (key->version == 0 || !patch_may_give(bucket_of(number), key->size)) return;
    key->expires_ms = expires_ms;
    change(number, EFFECT_PATCH_KEY, patch_encode_renewal(patch, key->size, key->version));
}

static void flush(uint16_t bucket)
{
    harness_clear(&store, bucket);
    for (unsigned number = 0; number < keys; number++) {
        if (bucket_of(number) == bucket) model[number] = (struct model_key){0};
    }
}

static void expect_value(unsigned number, const struct value *value)
{
    const struct model_key *key = &model[number];
    cr_assert(value->version == key->version && value->expires_ms == key->expires_ms &&
            bytes_equal(value->bytes, bytes_for(key)),
        "key %u has version %llu, not %llu", number, (unsigned long long)value->version,
        (unsigned long long)key->version);
}

/* Returns an error other than ERR_NOT_FOUND. Any answer must be right. */
static enum err read_key(unsigned number)
{
    struct value value;
    enum err err = engine_get(store.engine, range_of(number), key_of(number), &value);
    if (err == OK) expect_value(number, &value);
    if (err == ERR_NOT_FOUND) cr_assert_eq(model[number].version, 0, "key %u is lost", number);
    engine_read_done(store.engine);
    return err == ERR_NOT_FOUND ? OK : err;
}

static unsigned unreadable_keys(void)
{
    unsigned count = 0;
    for (unsigned number = 0; number < keys; number++)
        count += read_key(number) != OK;
    return count;
}

static bool is_behind(unsigned number, unsigned other)
{
    return bucket_of(number) != bucket_of(other) ? bucket_of(number) > bucket_of(other)
                                                 : number > other;
}

struct walk {
    unsigned last, count;
};

static bool visit(void *ctx, struct bytes key, const struct value *value)
{
    struct walk *walk = ctx;
    unsigned number = number_of(key);
    cr_assert(is_behind(number, walk->last));
    expect_value(number, value);
    *walk = (struct walk){number, walk->count + 1};
    return true;
}

/* Walks the range of a key from behind that key. */
static enum err walk_after(unsigned from)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct bytes key = effect_stored_key(at, bucket_of(from), bytes_skip(key_of(from), 2));
    struct walk walk = {.last = from};
    enum err err = engine_scan(store.engine, range_of(from), key, true, visit, &walk);
    engine_read_done(store.engine);
    for (unsigned number = 0; number < keys; number++) {
        walk.count -= model[number].version != 0 && range_of(number) == range_of(from) &&
            is_behind(number, from);
    }
    if (err == OK) cr_assert_eq(walk.count, 0, "a walk has left out keys");
    return err;
}

static void expect_counts(void)
{
    uint64_t counts[BUCKETS] = {0};
    for (unsigned number = 0; number < keys; number++)
        counts[bucket_of(number)] += model[number].version != 0;
    for (int bucket = 0; bucket < BUCKETS; bucket++)
        cr_assert_geq(engine_count(store.engine, (uint16_t)bucket), counts[bucket]);
    for (int turns = 0;
        !engine_settle(store.engine) || !engine_count_runs(store.engine, NODE_BUCKETS_MAX);
        turns++) {
        cr_assert_lt(turns, TURNS_MAX);
        engine_read_done(store.engine);
        turn();
    }
    engine_read_done(store.engine);
    for (int bucket = 0; bucket < BUCKETS; bucket++)
        cr_assert_eq(engine_count(store.engine, (uint16_t)bucket), counts[bucket]);
    store.engine->counts_until_ns = 0; /* the next checkpoints guess again */
}

static void print_finding(void *ctx, bool missing, const char *sentence)
{
    (void)ctx, (void)missing;
    puts(sentence);
}

static uint64_t findings(void)
{
    struct kv_check check = {.ops = engine_kv_ops(store.engine),
        .kv = engine_kv(store.engine),
        .ranges = RANGES,
        .expiry = true,
        .found = print_finding};
    cr_assert_eq(check.ops->read_begin(check.kv, &check.read), OK);
    (void)!kv_check(&check);
    check.ops->read_end(check.read);
    return check.findings;
}

static void note_expired(void *is_handed_out, uint16_t range, struct bytes key)
{
    cr_assert_eq(range, range_of(number_of(key)));
    ((bool *)is_handed_out)[number_of(key)] = true;
}

/* Deletes the keys that the engine hands out, which must be those that have expired. Returns their number. */
static unsigned expire(int64_t now_ms)
{
    bool is_handed_out[KEYS_MAX] = {0};
    unsigned count = 0;
    for (int turns = 0; engine_expired(store.engine, now_ms, 7, note_expired, is_handed_out);
        turns++)
        cr_assert_lt(turns, TURNS_MAX);
    engine_read_done(store.engine);
    for (unsigned number = 0; number < keys; number++) {
        bool is_due = model[number].expires_ms != 0 && model[number].expires_ms <= now_ms;
        cr_assert_eq(is_handed_out[number], is_due, "key %u, due: %d", number, is_due);
        if (is_due) delete_key(number);
        count += is_due;
    }
    return count;
}

/* ---- random histories ---- */

static void change_at_random(int64_t now_ms)
{
    unsigned number = (unsigned)prng_below(&prng, keys);
    uint64_t choice = prng_below(&prng, 100);
    int64_t expires_ms =
        prng_chance(&prng, 1, 3) ? now_ms + 1 + (int64_t)prng_below(&prng, 20000) : 0;
    uint64_t size_max = choice < 1 ? VALUE_MAX : choice < 6 ? 2 * KV_PAGE_SIZE : 900;
    if (choice < 75) {
        put(number, (uint32_t)prng_below(&prng, size_max), expires_ms);
    } else if (choice < 88) {
        renew(number, expires_ms);
    } else {
        delete_key(number);
    }
}

static void ignore(void *ctx, enum err err)
{
    (void)ctx, (void)err;
}

Test(runs, random_writes_and_restarts_agree_with_a_model)
{
    int rounds = getenv("DURAMEN_LONG") != NULL ? 5000 : 500;
    unsigned guessing = 0, merging = 0;
    keys = 1600;
    stacks = RANGES * BUCKETS;
    has_long_keys = store.tiny_runs = true;
    restart();
    for (int64_t now_ms = 1000; rounds-- > 0; now_ms += 100) {
        for (uint64_t left = prng_below(&prng, 40); left > 0; left--)
            change_at_random(now_ms);
        if (prng_chance(&prng, 1, 150)) flush((uint16_t)prng_below(&prng, BUCKETS));
        if (!stats().checkpoint_running) engine_checkpoint(store.engine, ignore, NULL);
        for (uint64_t left = prng_below(&prng, 12); left > 0; left--)
            turn();
        struct run_totals totals = runs_totals(store.engine->runs);
        guessing += totals.is_guessed;
        merging += totals.is_merging;
        if (prng_chance(&prng, 1, totals.is_merging ? 10 : 50)) restart();
        /* the keys of a journal reach the expiry index in the checkpoint that follows the restart */
        if (store.engine->journal.is_recovered) harness_checkpoint(&store);
        (void)expire(now_ms);
        for (int i = 0; i < 50; i++)
            cr_assert_eq(read_key((unsigned)prng_below(&prng, keys)), OK);
        cr_assert_eq(walk_after((unsigned)prng_below(&prng, keys)), OK);
        if (prng_chance(&prng, 1, 20)) expect_counts();
        if (prng_chance(&prng, 1, 20)) cr_assert_eq(findings() + unreadable_keys(), 0);
    }
    cr_assert(
        guessing > 20 && merging > 20, "rounds with guesses: %u, merges: %u", guessing, merging);
    merge_all();
    expect_counts();
    cr_assert_eq(findings() + unreadable_keys(), 0);
}

/* ---- one run in front of a tree ---- */

enum { STRIDE = 16, SIZE = 100 };

/* The ordered load goes to the tree, and the scattered keys to a run. */
static void make_run(int64_t expires_ms)
{
    keys = 800;
    store.tiny_runs = true;
    restart();
    put_every(0, 1, SIZE);
    for (unsigned number = 0; number < keys; number += STRIDE)
        put(number, SIZE, expires_ms == 0 ? 0 : expires_ms + number);
    harness_checkpoint(&store);
    cr_assert_eq(stats().runs, 1);
}

Test(runs, keys_expire_from_a_run_and_after_its_merge)
{
    make_run(1000);
    cr_assert_eq(expire(1000 + 199), 200 / STRIDE + 1);
    restart();
    cr_assert_gt(expire(1000 + 399), 0);
    merge_all();
    cr_assert_gt(expire(1000 + 599), 0);
    restart();
    cr_assert_gt(expire(1000 + 799), 0);
}

Test(runs, a_flush_makes_the_count_exact_before_its_checkpoint)
{
    make_run(0);
    cr_assert_eq(engine_guesses(store.engine, 1, 0).all, keys / STRIDE);
    cr_assert_not(engine_count_runs(store.engine, 0));
    flush(0);
    cr_assert(engine_count_runs(store.engine, 0) && engine_count(store.engine, 0) == 0);
}

static bool count_key(void *count, struct bytes key, const struct value *value)
{
    (void)key;
    *(unsigned *)count += value != NULL;
    return true;
}

Test(runs, scans_that_pass_many_deleted_keys_get_them_merged)
{
    enum { DELETED = 100, TURNS = 100 };
    keys = 800;
    store.tiny_runs = true;
    restart();
    store.engine->run_limits.idle_ms = UINT32_MAX;
    for (unsigned number = 0; number < keys; number++) {
        model[number] = (struct model_key){.size = 1500}; /* two to a leaf, so all look scattered */
        change(number, EFFECT_PUT, bytes_for(&model[number]));
    }
    harness_checkpoint(&store);
    for (unsigned number = 0; number < DELETED; number++)
        delete_key(number);
    harness_checkpoint(&store);
    for (int scans = 0; scans < 2; scans++) {
        unsigned count = 0;
        for (int turns = 0; turns < TURNS; turns++)
            turn();
        cr_assert_eq(stats().runs, 1);
        cr_assert_eq(
            engine_scan_keys(store.engine, 1, key_of(0), false, NULL, count_key, &count), OK);
        cr_assert_eq(count, keys - DELETED);
        engine_read_done(store.engine);
    }
    store.engine->upkeep_due_ns = 0; /* the pause after a checkpoint that had nothing to merge */
    for (int turns = 0; stats().runs > 0; turns++) {
        cr_assert_lt(turns, TURNS_MAX);
        turn();
    }
}

/* Returns the steps of merges and recounts in a checkpoint that has no time for optional ones. */
static uint64_t required_steps(void)
{
    struct upkeep *upkeep = &store.engine->checkpoint.upkeep;
    uint64_t before = atomic_load(&upkeep->steps);
    cr_assert_eq(engine_seal(store.engine), OK);
    atomic_store(&upkeep->hurry, UPKEEP_YIELDS);
    while (store.engine->checkpoint.state == CHECKPOINT_RUNNING)
        (void)engine_checkpoint_step(store.engine);
    uint64_t steps = atomic_load(&upkeep->steps) - before;
    cr_assert(checkpoint_collect(&store.engine->checkpoint));
    engine_publish(store.engine);
    return steps;
}

Test(runs, a_required_merge_of_few_keys_does_not_walk_the_whole_tree_at_once)
{
    bool is_handed_out[KEYS_MAX];
    keys = KEYS_MAX;
    store.tiny_runs = true;
    restart();
    store.engine->run_limits.idle_ms = UINT32_MAX;
    put_every(0, 1, SIZE);
    for (unsigned number = 0; number < keys; number += STRIDE + 1)
        put(number, SIZE, 1000);
    harness_checkpoint(&store);
    merge_all();
    /* the lists are stale now, so the next merge walks the tree, whose last keys the runs have */
    (void)engine_expired(store.engine, 2000, 1, note_expired, is_handed_out);
    engine_read_done(store.engine);
    for (int turns = 0; !runs_totals(store.engine->runs).is_merging; turns++) {
        cr_assert_lt(turns, 10, "the merge has ended in one checkpoint");
        for (unsigned number = keys - 3; number < keys; number++)
            put(number, SIZE, 0);
        cr_assert_leq(required_steps(), 10, "the whole tree takes about 300");
    }
}

Test(runs, a_recount_ends_without_optional_work_and_is_part_of_the_progress)
{
    make_run(0);
    for (int turns = 0; !engine_count_runs(store.engine, 0); turns++) {
        cr_assert_lt(turns, 10);
        put(0, SIZE, 0);
        cr_assert(required_steps() > 0 && store.engine->checkpoint.upkeep.optional == 0);
    }
}

/* ---- damage ---- */

static const uint8_t *note_offset(void *ctx, const struct kv_page *page)
{
    *(uint64_t *)ctx = page->extent.offset - (uintptr_t)page->at;
    return NULL;
}

enum place { VALUE = 1, PAGE_KEYS = 2, FIRST_INDEX = 4, SECOND_INDEX = 8, SET_RECORD = 16 };

static const uint8_t *byte_of(struct kv_read *read, enum place place)
{
    struct run_source source = runs_source(read);
    const struct run *run = run_set_stack(runs_of(read), 1, 0)->runs.at[0];
    struct run_cursor cursor;
    struct bytes bytes;
    if (place == VALUE || place == PAGE_KEYS) {
        cr_assert_eq(run_seek(&source, run, key_of(STRIDE), &cursor), OK);
        bytes = place == VALUE ? cursor.stored : cursor.key;
        return bytes.at + bytes.size - 1;
    }
    uint64_t index = run_block(run->info.id, run_index_block(place == SECOND_INDEX));
    cr_assert_eq(place == SET_RECORD ? source.ops->meta_get(read, META_RUNS, &bytes)
                                     : source.ops->block_get(read, index, &bytes),
        OK);
    return bytes.at;
}

/* Inverts a byte of the file at each of these places. */
static void damage(unsigned places)
{
    const struct kv_ops *ops = engine_kv_ops(store.engine);
    struct kv_read *read;
    char path[160];
    snprintf(path, sizeof path, "%s/db/data.mdb", folder);
    int file = open(path, O_WRONLY);
    cr_assert(file >= 0 && ops->read_begin(engine_kv(store.engine), &read) == OK);
    for (unsigned place = VALUE; place <= SET_RECORD; place *= 2) {
        if ((places & place) == 0) continue;
        const uint8_t *at = byte_of(read, (enum place)place);
        uint8_t inverted = (uint8_t)~*at;
        uint64_t offset = 0;
        (void)ops->block_admit(
            read, bytes_of(at, 1), KV_LEAF, &(struct kv_gate){note_offset, &offset});
        cr_assert_eq(pwrite(file, &inverted, 1, (off_t)(offset + (uintptr_t)at)), 1);
    }
    ops->read_end(read);
    close(file);
}

static void expect_no_start(void)
{
    struct engine_report report;
    harness_close(&store, false);
    cr_assert_eq(harness_try_open(&store, folder, &report), ERR_CORRUPT);
}

/* The check at a start has a time limit, so the runs themselves must notice the loss. */
static void expect_lost_runs(void)
{
    struct runs *runs;
    struct kv *kv;
    char path[160];
    snprintf(path, sizeof path, "%s/db", folder);
    expect_no_start();
    cr_assert_eq(kv_lmdb.open(&(struct kv_config){.folder = path, .ranges = RANGES + 1}, &kv), OK);
    cr_assert_eq(runs_open(&kv_lmdb, kv, &runs), ERR_CORRUPT);
    kv_lmdb.close(kv);
}

Test(runs, a_damaged_value_is_an_error_until_it_is_written_again)
{
    make_run(0);
    damage(VALUE);
    for (int merged = 0; merged < 2; merged++) {
        restart();
        cr_assert(read_key(STRIDE) == ERR_CORRUPT && unreadable_keys() == 1);
        cr_assert(walk_after(0) == ERR_CORRUPT && findings() == 1);
        merge_all();
    }
    put(STRIDE, SIZE, 0);
    harness_checkpoint(&store);
    cr_assert_eq(unreadable_keys() + findings(), 0);
}

Test(runs, damaged_keys_of_a_page_are_errors_and_stop_a_merge)
{
    make_run(0);
    damage(PAGE_KEYS);
    cr_assert(read_key(STRIDE) == ERR_UNREADABLE && unreadable_keys() == 1);
    cr_assert(walk_after(0) == ERR_UNREADABLE && findings() > 0);
    cr_assert_eq(engine_compact(store.engine), OK);
    for (int turns = 0; engine_poll(store.engine) != ERR_UNREADABLE; turns++) {
        cr_assert_lt(turns, TURNS_MAX);
        engine_tick(store.engine);
        (void)engine_checkpoint_step(store.engine);
    }
    expect_no_start();
}

Test(runs, either_copy_of_an_index_is_enough)
{
    make_run(0);
    for (unsigned places = FIRST_INDEX; places <= FIRST_INDEX + SECOND_INDEX;
        places += SECOND_INDEX) {
        damage(places); /* the second time repairs the first copy */
        restart();
        cr_assert(stats().runs == 1 && unreadable_keys() == 0 && walk_after(0) == OK);
    }
    merge_all();
    cr_assert_eq(unreadable_keys() + findings(), 0);
}

Test(runs, a_store_that_lost_both_copies_of_an_index_does_not_open)
{
    make_run(0);
    damage(FIRST_INDEX | SECOND_INDEX);
    expect_lost_runs();
}

Test(runs, a_store_whose_set_is_damaged_does_not_open)
{
    make_run(0);
    damage(SET_RECORD);
    expect_lost_runs();
}

Test(runs, a_store_that_lost_its_set_does_not_open)
{
    struct kv_write *write;
    make_run(0);
    cr_assert_eq(kv_lmdb.write_begin(engine_kv(store.engine), &write), OK);
    cr_assert_eq(kv_finish(&kv_lmdb, write, kv_lmdb.meta_del(write, META_RUNS)), OK);
    expect_lost_runs();
}

/* ---- costs ---- */

Test(runs, a_merge_leaves_full_leaves)
{
    enum { GAP = 6, RUNS = 3 };
    keys = KEYS_MAX;
    store.memory = 1 << 20;
    harness_close(&store, true);
    harness_open(&store, folder); /* no compression, whose dictionaries take space too */
    engine_allow_runs(store.engine);
    uint64_t empty = stats().kv.used_bytes;
    for (unsigned number = 0; number < keys; number++) {
        if (number % GAP != 0) put(number, 2 * SIZE, 0);
    }
    harness_checkpoint(&store);
    uint64_t loaded = stats().kv.used_bytes - empty;
    for (unsigned run = 0; run < RUNS; run++)
        put_every(run * GAP, RUNS * GAP, 2 * SIZE);
    cr_assert_eq(stats().runs, RUNS);
    merge_all();
    /* a fifth more keys, and some space at the ends of each small step; in place, every leaf would split */
    uint64_t merged = stats().kv.used_bytes - empty;
    cr_assert_lt(merged, loaded / 2 * 3, "%llu bytes, before %llu", (unsigned long long)merged,
        (unsigned long long)loaded);
    cr_assert_eq(unreadable_keys() + findings(), 0);
}

/* These have the limits of a real node, which depend on its memory. */

enum { MEMORY = 512 << 10, SCATTERED = 20 };

static void load_in_order(size_t memory)
{
    keys = KEYS_MAX / 2;
    store.memory = memory;
    restart();
    for (unsigned number = 0; number < keys; number++) {
        put(number, 4 * SIZE, 0);
        turn();
    }
    harness_checkpoint(&store);
}

static bool has_had_runs(void)
{
    return runs_totals(store.engine->runs).generation > 0;
}

Test(runs, only_scattered_keys_of_an_upgraded_store_make_a_run)
{
    load_in_order(MEMORY);
    put_every(0, 1, 4 * SIZE);
    cr_assert(stats().kv.used_bytes > MEMORY && !has_had_runs());
    harness_close(&store, true);
    harness_open(&store, folder);
    put_every(0, SCATTERED, SIZE);
    cr_assert_not(has_had_runs());
    engine_allow_runs(store.engine);
    put_every(0, SCATTERED, SIZE);
    cr_assert(has_had_runs());
}

Test(runs, a_store_below_its_memory_makes_no_run)
{
    load_in_order((size_t)8 * MEMORY);
    put_every(0, SCATTERED, SIZE);
    cr_assert_not(has_had_runs());
}

/* Adds runs until a merge begins, and returns the entries that they had then. */
static uint64_t peak_of_runs(void)
{
    uint64_t peak = 0, merged = stats().merged;
    for (unsigned run = 0; stats().merged == merged; run++) {
        peak = runs_totals(store.engine->runs).entries;
        put_every(run % SCATTERED, SCATTERED, 4 * SIZE);
    }
    return peak;
}

Test(runs, a_tree_whose_leaves_are_scattered_is_merged_less_often)
{
    load_in_order(MEMORY);
    cr_assert_lt(peak_of_runs(), keys / 2);
    merge_all();
    store.engine->allows_runs = false;
    for (unsigned written = 1; written <= keys / 2; written++) {
        put((unsigned)prng_below(&prng, keys), 4 * SIZE, 0);
        if (written % 10 == 0) harness_checkpoint(&store);
    }
    engine_allow_runs(store.engine);
    cr_assert_gt(peak_of_runs(), (uint64_t)keys / 4 * 3);
    cr_assert_eq(unreadable_keys() + findings(), 0);
}

/* The bounds of pages are long here, so this limit is reached before that of a third of the tree. */
Test(runs, the_indexes_stay_within_a_quarter_of_the_memory)
{
    uint64_t most = 0;
    prefix_size = 450;
    load_in_order(MEMORY);
    for (unsigned i = 0; i < 2 * keys; i++) {
        put((unsigned)prng_below(&prng, keys), 4 * SIZE, 0);
        turn();
        uint64_t bytes = runs_totals(store.engine->runs).index_bytes;
        if (bytes > most) most = bytes;
    }
    cr_assert(most > MEMORY / 8 && most <= MEMORY / 4, "%llu bytes", (unsigned long long)most);
    cr_assert_eq(unreadable_keys() + findings(), 0);
}
