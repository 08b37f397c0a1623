#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/prng.h"
#include "sim/sim_kv.h"
#include "storage/engine/kv_check.h"
#include "storage/engine/scrub.h"
#include "tests/lib/bare_lmdb.h"
#include "tests/temp_folder.h"

/* What storage/kv/kv.h promises holds for long keys too, in both stores; and what LMDB's makes of damage to them. */

enum { RANGES = 3, KEYS = 300, LONGEST = KEY_SIZE_MAX_STORED };

struct store {
    const struct kv_ops *ops;
    struct sim_kv_world *world;
    char parent[64], folder[SIM_KV_FOLDER], file[SIM_KV_FOLDER + 16];
    struct kv *kv;
};

static void store_open(struct store *store, bool read_only)
{
    struct kv_config config = {
        .folder = store->folder, .ranges = RANGES, .create = !read_only, .read_only = read_only};
    cr_assert_eq(store->ops->open(&config, &store->kv), OK);
}

static void store_setup(struct store *store, const struct kv_ops *ops)
{
    *store = (struct store){.ops = ops};
    if (ops == &sim_kv) {
        store->world = sim_kv_world_new();
        sim_kv_folder(store->world, "store", store->folder);
    } else {
        cr_assert(temp_folder(store->parent, sizeof store->parent, "long"));
        snprintf(store->folder, sizeof store->folder, "%s/db", store->parent);
        snprintf(store->file, sizeof store->file, "%s/db/data.mdb", store->parent);
    }
    store_open(store, false);
}

static void store_teardown(struct store *store)
{
    store->ops->close(store->kv);
    sim_kv_world_free(store->world);
    if (store->world != NULL) return;
    unlink(store->file);
    snprintf(store->file, sizeof store->file, "%s/db/lock.mdb", store->parent);
    unlink(store->file);
    rmdir(store->folder);
    rmdir(store->parent);
}

static struct kv_write *begin(struct store *store)
{
    struct kv_write *write;
    cr_assert_eq(store->ops->write_begin(store->kv, &write), OK);
    return write;
}

static struct kv_read *reading(struct store *store)
{
    struct kv_read *read;
    cr_assert_eq(store->ops->read_begin(store->kv, &read), OK);
    return read;
}

static void ignore(void *ctx, bool missing, const char *sentence)
{
    (void)ctx, (void)missing, (void)sentence;
}

static bool is_sound(struct store *store)
{
    struct kv_check check = {.ops = store->ops,
        .kv = store->kv,
        .read = reading(store),
        .ranges = RANGES - 1,
        .expiry = true,
        .found = ignore};
    enum err err = kv_check(&check);
    store->ops->read_end(check.read);
    return err == OK;
}

/* The number of entries in the database of pieces, which is removed if `drop`. */
static size_t pieces(struct store *store, bool drop)
{
    store->ops->close(store->kv);
    size_t count = bare_lmdb_count(store->folder, "pieces", drop);
    store_open(store, drop);
    return count;
}

/* ---- against a model */

struct key {
    size_t size;
    uint8_t at[LONGEST];
    struct value value[RANGES]; /* version 0: absent */
};

struct model {
    struct store *store;
    struct prng prng;
    size_t count;
    struct key keys[KEYS]; /* in order */
    uint64_t version;
    size_t expired; /* keys that the walk of the index has met, */
    struct kv_expiry next; /* and where it goes on */
    uint8_t next_key[LONGEST];
};

static struct bytes view(const struct key *key)
{
    return bytes_of(key->at, key->size);
}

static int by_key(const void *a, const void *b)
{
    return bytes_compare(view(a), view(b));
}

/* Keys that end, and differ from each other, where pieces begin and end. */
static void draw_key(struct prng *prng, struct key *key)
{
    static const uint8_t odd[] = {0, 'a', 'z', 0xff};
    size_t edge = KV_KEY_HEAD * (1 + prng_below(prng, prng_below(prng, 2) == 0 ? 2 : 8));
    key->size = prng_below(prng, 8) == 0 ? LONGEST : edge - 2 + prng_below(prng, 5);
    memset(key->at, 'k', key->size);
    store_u16_be(key->at, (uint16_t)prng_below(prng, 2));
    for (uint64_t left = prng_below(prng, 3); left > 0; left--) {
        size_t at = KV_KEY_HEAD * (1 + prng_below(prng, 8)) - 1 + prng_below(prng, 2);
        key->at[at < key->size ? at : key->size - 1] = odd[prng_below(prng, sizeof odd)];
    }
}

static void draw_keys(struct model *model)
{
    for (size_t i = 0; i < KEYS; i++)
        draw_key(&model->prng, &model->keys[i]);
    qsort(model->keys, KEYS, sizeof *model->keys, by_key);
    for (size_t i = 0; i < KEYS; i++) {
        if (model->count == 0 || by_key(&model->keys[model->count - 1], &model->keys[i]) != 0)
            model->keys[model->count++] = model->keys[i];
    }
}

static void change(struct model *model, unsigned puts_in_8)
{
    const struct kv_ops *ops = model->store->ops;
    struct kv_write *write = begin(model->store);
    for (unsigned i = 0; i < KEYS; i++) {
        struct key *key = &model->keys[prng_below(&model->prng, model->count)];
        uint16_t range = (uint16_t)(1 + prng_below(&model->prng, RANGES - 1));
        struct value *value = &key->value[range];
        bool was = value->version != 0;
        *value = (struct value){0};
        if (prng_below(&model->prng, 8) < puts_in_8) {
            value->bytes = bytes_of(key->at, prng_below(&model->prng, 50));
            value->version = ++model->version;
            value->expires_ms = (int64_t)prng_below(&model->prng, 3);
        }
        cr_assert_eq(value->version != 0 ? ops->put(write, range, view(key), value)
                                         : ops->del(write, range, view(key)),
            OK);
        cr_assert_eq(ops->replaced(write), was);
    }
    cr_assert_eq(ops->commit(write), OK);
}

/* From `from` on the cursor shows the model's next keys, at most so many. */
static void expect_walk(
    struct model *model, void *cursor, uint16_t range, struct bytes from, size_t most)
{
    const struct kv_ops *ops = model->store->ops;
    struct bytes key;
    struct value value;
    enum err err = ops->cursor_seek(cursor, from, &key, &value);
    for (const struct key *next = model->keys; next < model->keys + model->count; next++) {
        if (next->value[range].version == 0 || bytes_compare(view(next), from) < 0) continue;
        cr_assert(err == OK && bytes_equal(key, view(next)));
        cr_assert(value.version == next->value[range].version &&
            bytes_equal(value.bytes, next->value[range].bytes));
        if (--most == 0) return;
        err = ops->cursor_next(cursor, &key, &value);
    }
    cr_assert_eq(err, ERR_NOT_FOUND);
}

/* Stops at every seventh, to go on there. */
static bool note_expired(void *ctx, uint16_t range, struct bytes key, int64_t expires_ms)
{
    struct model *model = ctx;
    if (model->expired % 7 == 6 && model->next.ms == 0) {
        memcpy(model->next_key, key.at, key.size);
        model->next = (struct kv_expiry){expires_ms, range, bytes_of(model->next_key, key.size)};
        return false;
    }
    model->next.ms = 0;
    return ++model->expired <= (size_t)KEYS * RANGES;
}

static void expect_model(struct model *model)
{
    const struct kv_ops *ops = model->store->ops;
    struct kv_read *read = reading(model->store);
    size_t expiring = 0;
    for (uint16_t range = 1; range < (uint16_t)RANGES; range++) {
        void *cursor;
        cr_assert_eq(ops->cursor_open(read, range, &cursor), OK);
        expect_walk(model, cursor, range, bytes_of(NULL, 0), SIZE_MAX);
        for (const struct key *key = model->keys; key < model->keys + model->count; key++) {
            struct value value = {0};
            enum err err = ops->get(read, range, view(key), &value);
            cr_assert(
                value.version == key->value[range].version && (err == OK || err == ERR_NOT_FOUND));
            cr_assert_eq(ops->has(read, range, view(key), NULL), err);
            expiring += value.expires_ms != 0;
            expect_walk(model, cursor, range, view(key), 2);
        }
        ops->cursor_close(cursor);
    }
    model->expired = 0;
    model->next = (struct kv_expiry){0};
    do {
        cr_assert_eq(ops->expired(read, model->next, 9, note_expired, model), OK);
    } while (model->next.ms != 0);
    cr_assert_eq(model->expired, expiring);
    ops->read_end(read);
    cr_assert(is_sound(model->store));
}

/* A bucket of range 1, or all of range 2; a few keys in each transaction, and the store is sound after each. */
static void clear(struct model *model, uint16_t range, uint16_t bucket)
{
    const struct kv_ops *ops = model->store->ops;
    for (bool done = false; !done;) {
        struct kv_write *write = begin(model->store);
        cr_assert_eq(range == 1 ? ops->clear(write, range, bucket, 40, &done)
                                : ops->range_reset(write, range, 40, &done),
            OK);
        cr_assert_eq(ops->commit(write), OK);
        cr_assert(is_sound(model->store));
    }
    for (struct key *key = model->keys; key < model->keys + model->count; key++) {
        if (range != 1 || load_u16_be(key->at) == bucket) key->value[range] = (struct value){0};
    }
    expect_model(model);
}

static void behaves_like_a_sorted_list(const struct kv_ops *ops)
{
    struct store store;
    store_setup(&store, ops);
    struct model *model = calloc(1, sizeof *model);
    model->store = &store;
    prng_init(&model->prng, 1);
    draw_keys(model);
    const unsigned puts_in_8[] = {8, 4, 0, 0, 0, 7};
    for (size_t round = 0; round < sizeof puts_in_8 / sizeof *puts_in_8; round++) {
        change(model, puts_in_8[round]);
        expect_model(model);
    }
    clear(model, 1, 0);
    clear(model, 2, 0);
    struct kv_write *write = begin(&store);
    for (size_t i = 0; i < model->count; i++)
        cr_assert_eq(ops->del(write, 1, view(&model->keys[i])), OK);
    cr_assert_eq(ops->commit(write), OK);
    if (ops == &kv_lmdb) cr_assert_eq(pieces(&store, false), 0, "nothing is left behind");
    free(model);
    store_teardown(&store);
}

Test(kv_long, lmdb_behaves_like_a_sorted_list)
{
    behaves_like_a_sorted_list(&kv_lmdb);
}

Test(kv_long, the_simulated_store_behaves_like_a_sorted_list)
{
    behaves_like_a_sorted_list(&sim_kv);
}

/* ---- LMDB alone */

/* 1,000 bytes that all share, and a number. */
static struct bytes neighbour(unsigned number)
{
    static char at[1020];
    memset(at + 2, 'k', 1000);
    return bytes_of(at, 1002 + (size_t)snprintf(at + 1002, 18, "key:%06u", number));
}

static void put_neighbours(struct store *store, unsigned count)
{
    struct kv_write *write = begin(store);
    for (unsigned i = 0; i < count; i++) {
        char text[24];
        snprintf(text, sizeof text, "value:%06u", i);
        struct value value = {.bytes = bytes_of_text(text), .version = 1};
        cr_assert_eq(kv_lmdb.put(write, 1, neighbour(i), &value), OK);
    }
    cr_assert_eq(kv_lmdb.commit(write), OK);
}

/* What a seek at this neighbour comes to; whatever key it names is that one. */
static enum err seek(struct store *store, unsigned number)
{
    struct kv_read *read = reading(store);
    void *cursor;
    struct bytes key;
    struct value value;
    cr_assert_eq(kv_lmdb.cursor_open(read, 1, &cursor), OK);
    enum err err = kv_lmdb.cursor_seek(cursor, neighbour(number), &key, &value);
    if (err == OK || err == ERR_CORRUPT) cr_assert(bytes_equal(key, neighbour(number)));
    kv_lmdb.cursor_close(cursor);
    kv_lmdb.read_end(read);
    return err;
}

/* Clears the bits of `mask` in the byte at `offset` from wherever the file has the text. */
static void damage(struct store *store, const char *text, ptrdiff_t offset, uint8_t mask)
{
    int file = open(store->file, O_RDWR | O_CLOEXEC);
    ASSERT(file >= 0);
    size_t size = (size_t)lseek(file, 0, SEEK_END);
    uint8_t *map = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0), *at = map;
    cr_assert(map != MAP_FAILED);
    while ((at = memmem(at, size - (size_t)(at - map), text, strlen(text))) != NULL)
        at++[offset] &= (uint8_t)~mask;
    munmap(map, size);
    close(file);
}

Test(kv_long, a_seek_does_not_visit_the_neighbours, .timeout = 60)
{
    enum { MANY = 20000 }; /* 400 million visits if it did */
    struct store store;
    store_setup(&store, &kv_lmdb);
    put_neighbours(&store, MANY);
    for (unsigned i = 0; i < MANY; i++)
        cr_assert_eq(seek(&store, i), OK);
    cr_assert_eq(pieces(&store, false), MANY + 1, "what they share is there once");
    store_teardown(&store);
}

Test(kv_long, a_damaged_value_or_name_is_told_with_its_key)
{
    struct store store;
    store_setup(&store, &kv_lmdb);
    put_neighbours(&store, 3);
    damage(&store, "value:000000", 0, 0xff);
    damage(&store, "value:000001", -13, 0xff); /* before the value's header: the digest */
    cr_assert_eq(seek(&store, 0), ERR_CORRUPT);
    cr_assert_eq(seek(&store, 1), ERR_CORRUPT);
    cr_assert_eq(seek(&store, 2), OK);
    put_neighbours(&store, 1);
    cr_assert_eq(seek(&store, 0), OK);
    store_teardown(&store);
}

Test(kv_long, a_damaged_piece_is_not_passed_over_and_goes_with_its_range)
{
    struct store store;
    store_setup(&store, &kv_lmdb);
    put_neighbours(&store, 9);
    damage(&store, "key:000000", 9, 0x10); /* lower, and still in order */
    cr_assert_eq(seek(&store, 0), ERR_UNREADABLE);
    cr_assert_eq(seek(&store, 5), OK);
    cr_assert_not(is_sound(&store));
    struct scrub scrub;
    scrub_init(&scrub, &kv_lmdb, store.kv, RANGES, NULL);
    (void)scrub_step(&scrub);
    cr_assert_gt(scrub.rounds, 0);

    bool done;
    struct kv_write *write = begin(&store);
    cr_assert(kv_lmdb.range_reset(write, 1, 100, &done) == OK && done);
    cr_assert_eq(kv_lmdb.commit(write), OK);
    cr_assert_eq(pieces(&store, false), 0);
    store_teardown(&store);
}

Test(kv_long, a_store_of_an_older_version_is_read_and_takes_long_keys)
{
    struct store store;
    store_setup(&store, &kv_lmdb);
    (void)pieces(&store, true);
    cr_assert(is_sound(&store));
    kv_lmdb.close(store.kv);
    store_open(&store, false);
    put_neighbours(&store, 2);
    cr_assert_eq(seek(&store, 1), OK);
    store_teardown(&store);
}
