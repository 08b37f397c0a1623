#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/prng.h"
#include "storage/engine/kv_check.h"
#include "storage/kv/kv.h"
#include "tests/temp_folder.h"

/* Disk space of removed data goes back to the file system, and nothing that anybody can read goes with it. */

enum { KEYS = 1500, RANGES = 3, SIZE_MAX_HERE = 60000 };

/* What is stored under each key: its version, which its bytes and their number follow from. 0: nothing. */
struct model {
    uint32_t versions[KEYS];
};

struct store {
    char parent[64];
    char folder[80];
    struct kv *kv;
    struct model model;
    uint32_t version;
    struct prng prng;
    uint8_t *bytes;
};

static void open_store(struct store *store, bool create)
{
    struct kv_config config = {.folder = store->folder, .ranges = RANGES, .create = create};
    cr_assert_eq(kv_lmdb.open(&config, &store->kv), OK);
}

static struct store *store_new(void)
{
    struct store *store = calloc(1, sizeof *store);
    /* These tests count blocks. The runner's tmpfs has huge pages, and may free one only with a later hole. */
    unsetenv("TMPDIR");
    cr_assert(temp_folder(store->parent, sizeof store->parent, "space"));
    snprintf(store->folder, sizeof store->folder, "%s/db", store->parent);
    store->bytes = malloc(SIZE_MAX_HERE);
    prng_init(&store->prng, 5);
    open_store(store, true);
    return store;
}

static void store_free(struct store *store)
{
    char path[128];
    kv_lmdb.close(store->kv);
    const char *const names[] = {"db/data.mdb", "db/lock.mdb", "db", ""};
    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        snprintf(path, sizeof path, "%s/%s", store->parent, names[i]);
        cr_assert_eq(remove(path), 0);
    }
    free(store->bytes);
    free(store);
}

static struct bytes key_of(unsigned number, uint8_t at[8])
{
    store_u16_be(at, 0);
    store_u32(at + 2, number * 2654435761u);
    return bytes_of(at, 6);
}

static struct bytes value_of(struct store *store, uint32_t version)
{
    size_t size = version % 3 == 0 ? version % 500 : version * 7919u % SIZE_MAX_HERE;
    memset(store->bytes, (int)(version % 251 + 1), size);
    return bytes_of(store->bytes, size);
}

static void change(struct store *store, unsigned number, bool remove, struct kv_write *write)
{
    uint8_t at[8];
    struct bytes key = key_of(number, at);
    uint16_t range = (uint16_t)(1 + number % 2);
    store->model.versions[number] = remove ? 0 : ++store->version;
    if (remove) {
        cr_assert_eq(kv_lmdb.del(write, range, key), OK);
    } else {
        struct value value = {.bytes = value_of(store, store->version), .version = store->version};
        cr_assert_eq(kv_lmdb.put(write, range, key, &value), OK);
    }
}

static void change_some(struct store *store, unsigned count, unsigned removed_percent)
{
    struct kv_write *write;
    cr_assert_eq(kv_lmdb.write_begin(store->kv, &write), OK);
    for (unsigned i = 0; i < count; i++)
        change(store, (unsigned)prng_below(&store->prng, KEYS),
            prng_below(&store->prng, 100) < removed_percent, write);
    cr_assert_eq(kv_lmdb.commit(write), OK);
}

static void expect(struct store *store, struct kv_read *read, const struct model *model)
{
    for (unsigned number = 0; number < KEYS; number++) {
        uint8_t at[8];
        struct value value;
        uint32_t version = model->versions[number];
        enum err err = kv_lmdb.get(read, (uint16_t)(1 + number % 2), key_of(number, at), &value);
        cr_assert_eq(err, version == 0 ? ERR_NOT_FOUND : OK, "key %u: %s", number, err_text(err));
        if (version == 0) continue;
        cr_assert_eq(value.version, version);
        cr_assert(bytes_equal(value.bytes, value_of(store, version)));
    }
}

static struct kv_read *reading(struct store *store)
{
    struct kv_read *read;
    cr_assert_eq(kv_lmdb.read_begin(store->kv, &read), OK);
    return read;
}

static void expect_now(struct store *store)
{
    struct kv_read *read = reading(store);
    expect(store, read, &store->model);
    kv_lmdb.read_end(read);
}

static uint64_t give_back(struct store *store)
{
    enum { PART = 4 << 20 };
    uint64_t place = 0, all = 0, given;
    do {
        cr_assert_eq(kv_lmdb.give_back(store->kv, &place, PART, &given), OK);
        all += given;
    } while (place != 0);
    return all;
}

static uint64_t disk_bytes(struct store *store)
{
    struct kv_stats stats;
    kv_lmdb.stats(store->kv, &stats);
    return stats.disk_bytes;
}

static void fill(struct store *store)
{
    struct kv_write *write;
    cr_assert_eq(kv_lmdb.write_begin(store->kv, &write), OK);
    for (unsigned number = 0; number < KEYS; number++)
        change(store, number, false, write);
    cr_assert_eq(kv_lmdb.commit(write), OK);
}

static void remove_most(struct store *store)
{
    struct kv_write *write;
    cr_assert_eq(kv_lmdb.write_begin(store->kv, &write), OK);
    for (unsigned number = 0; number < KEYS; number++) {
        if (number % 20 != 0) change(store, number, true, write);
    }
    cr_assert_eq(kv_lmdb.commit(write), OK);
}

Test(kv_space, what_nobody_reads_any_more_takes_no_disk_space)
{
    struct store *store = store_new();
    fill(store);
    struct model before = store->model;
    struct kv_read *read = reading(store);
    remove_most(store);
    change_some(store, 1, 0);
    change_some(store, 1, 0);
    (void)give_back(store);
    expect(store, read, &before); /* it still sees all of it */
    kv_lmdb.read_end(read);
    uint64_t full = disk_bytes(store), given = give_back(store);
    cr_assert_gt(
        given, 5 << 20, "%llu of %llu", (unsigned long long)given, (unsigned long long)full);
    cr_assert_leq(disk_bytes(store), full - given);
    cr_assert_lt(give_back(store), 1 << 20, "there is nothing more");
    expect_now(store);
    kv_lmdb.close(store->kv);
    open_store(store, false);
    expect_now(store);
    fill(store); /* holes are pages again */
    expect_now(store);
    store_free(store);
}

/* One value after the other, in pages that follow each other; then none of them. */
static void leave_long_run(struct store *store)
{
    enum { VALUES = 8, SIZE = 6 << 20 };
    uint8_t *bytes = calloc(1, SIZE);
    for (int remove = 0; remove < 2; remove++) {
        struct kv_write *write;
        struct value value = {.bytes = bytes_of(bytes, SIZE), .version = 1};
        cr_assert_eq(kv_lmdb.write_begin(store->kv, &write), OK);
        for (unsigned number = 0; number < VALUES; number++) {
            uint8_t at[8];
            struct bytes key = key_of(KEYS + number, at);
            cr_assert_eq(
                remove ? kv_lmdb.del(write, 1, key) : kv_lmdb.put(write, 1, key, &value), OK);
        }
        cr_assert_eq(kv_lmdb.commit(write), OK);
    }
    free(bytes);
}

Test(kv_space, writers_wait_for_a_part_and_not_for_all_that_is_free)
{
    enum { PART = 1 << 20 };
    struct store *store = store_new();
    leave_long_run(store);
    change_some(store, 1, 0);
    change_some(store, 1, 0);
    uint64_t place = 0, all = 0, given;
    do {
        cr_assert_eq(kv_lmdb.give_back(store->kv, &place, PART, &given), OK);
        cr_assert_leq(given, PART);
        all += given;
    } while (place != 0);
    cr_assert_gt(all, 16 << 20);
    expect_now(store);
    store_free(store);
}

Test(kv_space, room_for_growth_is_reserved_again)
{
    enum { ROOM = 64 << 20 };
    struct store *store = store_new();
    for (int round = 0; round < 2; round++) {
        cr_assert_geq(kv_lmdb.reserve(store->kv, ROOM), ROOM);
        cr_assert_geq(disk_bytes(store), ROOM);
        (void)give_back(store);
    }
    store_free(store);
}

Test(kv_space, what_is_reserved_stays_until_the_last_part)
{
    enum { ROOM = 64 << 20, PART = 1 << 20 };
    struct store *store = store_new();
    leave_long_run(store);
    change_some(store, 1, 0);
    change_some(store, 1, 0);
    cr_assert_geq(kv_lmdb.reserve(store->kv, ROOM), ROOM);
    uint64_t place = 0, given, before = disk_bytes(store);
    cr_assert_eq(kv_lmdb.give_back(store->kv, &place, PART, &given), OK);
    cr_assert_neq(place, 0);
    cr_assert_geq(disk_bytes(store), before - PART);
    while (place != 0)
        cr_assert_eq(kv_lmdb.give_back(store->kv, &place, PART, &given), OK);
    cr_assert_lt(disk_bytes(store), before - ROOM);
    store_free(store);
}

Test(kv_space, readers_and_writers_notice_nothing)
{
    enum { ROUNDS = 40, HELD = 3 };
    struct store *store = store_new();
    struct kv_read *reads[HELD] = {0};
    struct model *models = calloc(HELD, sizeof *models);
    uint64_t given = 0;
    fill(store);
    for (unsigned round = 0; round < ROUNDS; round++) {
        change_some(store, 200, round % 10 < 5 ? 90 : 20);
        given += give_back(store);
        unsigned slot = (unsigned)prng_below(&store->prng, HELD);
        if (reads[slot] != NULL) {
            expect(store, reads[slot], &models[slot]);
            kv_lmdb.read_end(reads[slot]);
            reads[slot] = NULL;
        } else {
            reads[slot] = reading(store);
            models[slot] = store->model;
        }
    }
    for (unsigned slot = 0; slot < HELD; slot++) {
        if (reads[slot] != NULL) expect(store, reads[slot], &models[slot]);
        kv_lmdb.read_end(reads[slot]);
    }
    cr_assert_gt(given, 0);
    expect_now(store);
    free(models);
    store_free(store);
}
