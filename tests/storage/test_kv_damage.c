#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/prng.h"
#include "storage/engine/kv_check.h"
#include "storage/engine/scrub.h"
#include "storage/kv/kv.h"
#include "tests/temp_folder.h"

/* Damaged pages below kv_lmdb: whatever LMDB would do with them, a call comes back with an error, other keys are
 * read as ever, and nothing is written through them. */

enum { PAGE = 4096, RANGES = 3, KEYS = 5000, FILE_MAX = 4 << 20 };

struct store {
    char parent[64], folder[80], path[96];
    struct kv *kv;
    int file;
};

static struct bytes key_of(unsigned number)
{
    static uint8_t buffers[4][32];
    static unsigned turn;
    uint8_t *at = buffers[turn++ % 4];
    store_u16_be(at, 0);
    int size = snprintf((char *)at + 2, 30, "key:%08u", number);
    return bytes_of(at, 2 + (size_t)size);
}

static enum err try_open(struct store *store)
{
    struct kv_config config = {.folder = store->folder, .ranges = RANGES, .create = true};
    return kv_lmdb.open(&config, &store->kv);
}

static enum err put(struct store *store, uint16_t range, unsigned from, unsigned to)
{
    static const char text[] = "a value of some length, so that a few dozen fill a page";
    struct kv_write *write;
    TRY(kv_lmdb.write_begin(store->kv, &write));
    for (unsigned i = from; i < to; i++) {
        struct value value = {
            .bytes = bytes_of_text(text), .version = i + 1, .expires_ms = i % 5 == 0 ? i + 1 : 0};
        TRY(kv_lmdb.put(write, range, key_of(i), &value));
    }
    return kv_lmdb.commit(write);
}

static void create(struct store *store)
{
    *store = (struct store){0};
    cr_assert(temp_folder(store->parent, sizeof store->parent, "damage"));
    snprintf(store->folder, sizeof store->folder, "%s/db", store->parent);
    snprintf(store->path, sizeof store->path, "%s/data.mdb", store->folder);
    cr_assert_eq(try_open(store), OK);
    cr_assert_eq(put(store, 1, 0, KEYS), OK);
    cr_assert_eq(put(store, 2, 0, 10), OK);
    store->file = open(store->path, O_RDWR | O_CLOEXEC);
    cr_assert_geq(store->file, 0);
}

static void destroy(struct store *store)
{
    kv_lmdb.close(store->kv);
    close(store->file);
    const char *const names[] = {"data.mdb", "lock.mdb", "damaged"};
    for (int i = 0; i < 3; i++) {
        char path[128];
        snprintf(path, sizeof path, "%s/%s", store->folder, names[i]);
        unlink(path);
    }
    rmdir(store->folder);
    rmdir(store->parent);
}

/* ---- finding pages, and changing them below an open store */

static unsigned u16_at(const struct store *store, off_t at)
{
    uint8_t bytes[2];
    cr_assert_eq(pread(store->file, bytes, sizeof bytes, at), 2);
    return load_u16(bytes);
}

static void poke_u16(const struct store *store, off_t at, unsigned number)
{
    uint8_t bytes[2];
    store_u16(bytes, (uint16_t)number);
    cr_assert_eq(pwrite(store->file, bytes, sizeof bytes, at), 2);
}

enum { KIND = 10, LOWER = 12, UPPER = 14, NODES = 16, BRANCH = 1, LEAF = 2 };

/* The leaf that has the key. */
static unsigned leaf_of(const struct store *store, unsigned number)
{
    static uint8_t page[PAGE];
    struct bytes key = key_of(number);
    for (unsigned at = 2; pread(store->file, page, PAGE, (off_t)at * PAGE) == PAGE; at++) {
        uint8_t *found = memmem(page, PAGE, key.at, key.size);
        bool in_index = found != NULL && found - page >= 10 && load_u16_be(found - 2) == 1;
        if (load_u16(page + KIND) == LEAF && found != NULL && !in_index) return at;
    }
    cr_assert_fail("no page has it");
    return 0;
}

/* Where the branch above says which page it is. */
static off_t link_to(const struct store *store, unsigned leaf)
{
    for (off_t page = 2; page * PAGE < lseek(store->file, 0, SEEK_END); page++) {
        off_t start = page * PAGE;
        if (u16_at(store, start + KIND) != BRANCH) continue;
        unsigned count = (u16_at(store, start + LOWER) - NODES) / 2;
        for (unsigned i = 0; i < count; i++) {
            off_t node = start + u16_at(store, start + NODES + 2 * i);
            if (u16_at(store, node) == leaf && u16_at(store, node + 2) == 0) return node;
        }
    }
    cr_assert_fail("no branch has it");
    return 0;
}

static enum err get(struct kv_read *read, uint16_t range, unsigned number)
{
    struct value value;
    enum err err = kv_lmdb.get(read, range, key_of(number), &value);
    cr_assert(err != OK || value.version == number + 1);
    return err;
}

/* How many keys a walk of the range meets; it ends. */
static unsigned walk(struct kv_read *read, uint16_t range, enum err *end_out)
{
    void *cursor;
    struct bytes key;
    struct value value;
    unsigned met = 0;
    *end_out = kv_lmdb.cursor_open(read, range, &cursor);
    if (*end_out != OK) return 0;
    enum err err = kv_lmdb.cursor_seek(cursor, bytes_of("", 0), &key, &value);
    for (; err == OK || err == ERR_CORRUPT; met++) {
        cr_assert_leq(met, KEYS, "it does not go in circles");
        err = kv_lmdb.cursor_next(cursor, &key, &value);
    }
    *end_out = err;
    kv_lmdb.cursor_close(cursor);
    return met;
}

static void expect_one_page_lost(struct store *store, unsigned lost)
{
    struct kv_read *read;
    enum err end;
    cr_assert_eq(kv_lmdb.read_begin(store->kv, &read), OK);
    for (int round = 0; round < 3; round++) {
        cr_assert_eq(get(read, 1, lost), ERR_UNREADABLE);
        cr_assert_eq(get(read, 1, 7), OK, "the same snapshot has the others");
        cr_assert_eq(get(read, 1, KEYS + 1), ERR_NOT_FOUND);
        cr_assert_eq(get(read, 2, 7), OK);
    }
    cr_assert_gt(walk(read, 1, &end), 0);
    cr_assert_eq(end, ERR_UNREADABLE);
    cr_assert_eq(walk(read, 2, &end), 10);
    cr_assert_eq(end, ERR_NOT_FOUND);
    kv_lmdb.read_end(read);
    struct kv_stats stats;
    kv_lmdb.stats(store->kv, &stats);
    cr_assert_eq(stats.unreadable, 1, "counted once, and of one range");
}

Test(kv_damage, a_link_behind_the_end_of_the_file_costs_the_keys_below_it)
{
    struct store store;
    create(&store);
    poke_u16(&store, link_to(&store, leaf_of(&store, 2500)) + 2, 0x0fff);
    expect_one_page_lost(&store, 2500);
    destroy(&store);
}

Test(kv_damage, pages_in_a_circle_end_a_walk)
{
    struct store store;
    create(&store);
    unsigned first = leaf_of(&store, 100);
    off_t link = link_to(&store, leaf_of(&store, 2500));
    poke_u16(&store, link, first);
    struct kv_read *read;
    enum err end;
    cr_assert_eq(kv_lmdb.read_begin(store.kv, &read), OK);
    cr_assert_gt(walk(read, 1, &end), 100);
    cr_assert_eq(end, ERR_UNREADABLE);
    kv_lmdb.read_end(read);
    /* a branch below itself */
    poke_u16(&store, link, (unsigned)(link / PAGE));
    expect_one_page_lost(&store, 2500);
    destroy(&store);
}

Test(kv_damage, a_file_that_is_cut_short_below_its_reader_is_an_error)
{
    struct store store;
    create(&store);
    unsigned lost = 4000;
    off_t size = lseek(store.file, 0, SEEK_END), at = (off_t)leaf_of(&store, lost) * PAGE;
    static uint8_t rest[FILE_MAX];
    cr_assert_eq(pread(store.file, rest, (size_t)(size - at), at), size - at);
    cr_assert_eq(ftruncate(store.file, at), 0);
    struct kv_read *read;
    cr_assert_eq(kv_lmdb.read_begin(store.kv, &read), OK);
    cr_assert_eq(get(read, 1, lost), ERR_UNREADABLE);
    kv_lmdb.read_end(read);
    cr_assert_eq(pwrite(store.file, rest, (size_t)(size - at), at), size - at);
    destroy(&store);
}

Test(kv_damage, a_write_does_not_touch_a_damaged_page)
{
    struct store store;
    create(&store);
    off_t leaf = (off_t)leaf_of(&store, 2500) * PAGE;
    /* LMDB would write a new entry there, far behind its copy of the page */
    poke_u16(&store, leaf + UPPER, 0xf000);
    cr_assert_eq(put(&store, 1, 10, 20), OK);
    cr_assert_eq(kv_lmdb.failure(store.kv), OK);
    cr_assert_eq(put(&store, 1, 2500, 2501), ERR_UNREADABLE);
    cr_assert_eq(kv_lmdb.failure(store.kv), ERR_UNREADABLE);
    kv_lmdb.close(store.kv);
    store.kv = NULL;
    cr_assert_eq(try_open(&store), ERR_CORRUPT, "the next process hears of it, too");
    destroy(&store);
}

Test(kv_damage, the_scrub_passes_a_damaged_page)
{
    struct store store;
    create(&store);
    poke_u16(&store, link_to(&store, leaf_of(&store, 2500)) + 2, 0x0fff);
    struct damage *damage = damage_new();
    struct scrub scrub;
    scrub_init(&scrub, &kv_lmdb, store.kv, RANGES, damage);
    for (int steps = 0; atomic_load(&scrub.rounds) < 2; steps++) {
        cr_assert_lt(steps, 200, "it comes to an end");
        (void)scrub_step(&scrub);
    }
    cr_assert_gt(
        atomic_load(&scrub.values), 2 * (KEYS - 300), "what is behind the page is visited");
    struct kv_stats stats;
    kv_lmdb.stats(store.kv, &stats);
    cr_assert_eq(stats.unreadable, 1);
    cr_assert_eq(damage_total(damage), 0, "it is no damaged value");
    scrub_deinit(&scrub);
    damage_free(damage);
    destroy(&store);
}

/* The value's last byte, in the leaf that has it. */
static void damage_value(const struct store *store, unsigned number)
{
    uint8_t page[PAGE];
    off_t start = (off_t)leaf_of(store, number) * PAGE;
    cr_assert_eq(pread(store->file, page, PAGE, start), PAGE);
    struct bytes key = key_of(number);
    const uint8_t *found = memmem(page, PAGE, key.at, key.size);
    off_t at = found - page + (off_t)key.size + 40;
    uint8_t changed = page[at] ^ 1;
    cr_assert_eq(pwrite(store->file, &changed, 1, start + at), 1);
}

Test(kv_damage, the_scrub_goes_on_behind_a_damaged_first_page)
{
    struct store store;
    create(&store);
    damage_value(&store, 3000);
    poke_u16(&store, link_to(&store, leaf_of(&store, 0)) + 2, 0x0fff);
    poke_u16(&store, link_to(&store, leaf_of(&store, 4000)) + 2, 0x0fff);
    struct damage *damage = damage_new();
    struct scrub scrub;
    scrub_init(&scrub, &kv_lmdb, store.kv, RANGES, damage);
    for (int steps = 0; atomic_load(&scrub.rounds) < 1; steps++) {
        cr_assert_lt(steps, 200, "it comes to an end");
        (void)scrub_step(&scrub);
    }
    cr_assert_gt(atomic_load(&scrub.values), KEYS - 300);
    cr_assert_eq(damage_total(damage), 1, "other damage in the range is found");
    scrub_deinit(&scrub);
    damage_free(damage);
    destroy(&store);
}

/* ---- the check at a start, which has little time */

static bool count_look(void *ctx, uint16_t range, uint64_t values)
{
    (void)range, (void)values;
    ++*(unsigned *)ctx;
    return true;
}

static void ignore_finding(void *ctx, bool missing, const char *sentence)
{
    (void)ctx;
    cr_assert_not(missing, "%s", sentence);
}

static struct kv_check check(const struct store *store, size_t value_max, unsigned *looks)
{
    struct kv_read *read;
    cr_assert_eq(kv_lmdb.read_begin(store->kv, &read), OK);
    struct kv_check check = {.ops = &kv_lmdb,
        .kv = store->kv,
        .read = read,
        .ranges = RANGES - 1,
        .value_max = value_max,
        .ctx = looks,
        .found = ignore_finding,
        .go_on = count_look};
    *looks = 0;
    (void)!kv_check(&check);
    kv_lmdb.read_end(read);
    return check;
}

Test(kv_damage, a_check_reads_no_more_than_it_has_time_for)
{
    enum { SIZE = 2 << 20, COUNT = 10 };
    struct store store;
    create(&store);
    uint8_t *bytes = malloc(SIZE);
    memset(bytes, 'v', SIZE);
    struct kv_write *write;
    cr_assert_eq(kv_lmdb.write_begin(store.kv, &write), OK);
    for (unsigned i = 0; i < COUNT; i++) {
        struct value value = {.bytes = bytes_of(bytes, SIZE), .version = i + 1};
        cr_assert_eq(kv_lmdb.put(write, 2, key_of(KEYS + i), &value), OK);
    }
    cr_assert_eq(kv_lmdb.commit(write), OK);
    free(bytes);
    unsigned looks;
    cr_assert_eq(check(&store, 0, &looks).unreadable, 0);
    cr_assert_geq(looks, COUNT, "at the clock, after every value that takes long");

    /* somewhere in the last of the large values */
    uint8_t changed = 'w';
    off_t end = lseek(store.file, 0, SEEK_END);
    for (off_t at = end - SIZE / 2; at > 0; at -= SIZE / 2) {
        uint8_t was[64];
        cr_assert_eq(pread(store.file, was, sizeof was, at), sizeof was);
        if (was[0] != 'v' || memcmp(was, was + 1, sizeof was - 1) != 0) continue;
        cr_assert_eq(pwrite(store.file, &changed, 1, at), 1);
        break;
    }
    cr_assert_eq(check(&store, 0, &looks).unreadable, 1);
    struct kv_check quick = check(&store, 64 << 10, &looks);
    cr_assert_eq(quick.unreadable, 0, "it was not read");
    cr_assert_eq(quick.values, KEYS + 10 + COUNT);
    cr_assert(quick.complete);
    destroy(&store);
}

/* Reads all, and changes some of it: every call comes back. */
static void use(struct store *store)
{
    struct kv_read *read;
    enum err end;
    if (kv_lmdb.read_begin(store->kv, &read) == OK) {
        (void)walk(read, 1, &end);
        for (unsigned i = 0; i < KEYS; i += 37)
            (void)!get(read, 1, i);
        kv_lmdb.read_end(read);
    }
    (void)!put(store, 1, 1000, 1100);
    struct kv_write *write;
    if (kv_lmdb.write_begin(store->kv, &write) != OK) return;
    for (unsigned i = 0; i < KEYS; i += 11)
        (void)!kv_lmdb.del(write, 1, key_of(i));
    bool done;
    (void)!kv_lmdb.range_reset(write, 1, 100, &done);
    (void)!kv_lmdb.commit(write);
}

Test(kv_damage, random_damage_ends_no_call_but_with_an_answer, .timeout = 600)
{
    static uint8_t sound[FILE_MAX];
    struct store store;
    struct prng prng;
    prng_init(&prng, 20);
    create(&store);
    ssize_t size = pread(store.file, sound, sizeof sound, 0);
    cr_assert(size > 0 && size < FILE_MAX);
    kv_lmdb.close(store.kv);
    store.kv = NULL;
    for (int round = 0; round < 300; round++) {
        cr_assert_eq(ftruncate(store.file, size), 0);
        cr_assert_eq(pwrite(store.file, sound, (size_t)size, 0), size);
        for (int place = 0; place < 3; place++) {
            /* mostly at the head of a page, which is where it hurts */
            uint64_t at = prng_below(&prng, (uint64_t)size / PAGE) * PAGE +
                prng_below(&prng, prng_below(&prng, 4) == 0 ? PAGE - 16 : 64);
            uint8_t noise[16];
            for (size_t i = 0; i < sizeof noise; i++)
                noise[i] = (uint8_t)prng_below(&prng, 256);
            size_t span = 1 + prng_below(&prng, sizeof noise);
            cr_assert_eq(pwrite(store.file, noise, span, (off_t)at), (ssize_t)span);
        }
        char mark[128];
        snprintf(mark, sizeof mark, "%s/damaged", store.folder);
        unlink(mark);
        if (try_open(&store) != OK) continue;
        use(&store);
        kv_lmdb.close(store.kv);
        store.kv = NULL;
    }
    destroy(&store);
}

/* Returns how many keys of a batch in both ranges were found. Each has the version of its key. */
static unsigned get_batch(struct kv_read *read, unsigned first)
{
    struct kv_lookup lookups[KV_BATCH_MAX];
    uint8_t keys[KV_BATCH_MAX][32];
    unsigned numbers[KV_BATCH_MAX], found = 0;
    for (unsigned i = 0; i < KV_BATCH_MAX; i++) {
        numbers[i] = i == 1 ? first % 20 : (first + i * 311) % KEYS;
        struct bytes key = key_of(numbers[i]);
        memcpy(keys[i], key.at, key.size);
        lookups[i] = (struct kv_lookup){.key = bytes_of(keys[i], key.size), .range = 1 + (i == 1)};
    }
    kv_lmdb.get_batch(read, lookups, KV_BATCH_MAX, NULL);
    for (unsigned i = 0; i < KV_BATCH_MAX; i++) {
        cr_assert(!lookups[i].found || lookups[i].value.version == numbers[i] + 1);
        found += lookups[i].found;
    }
    return found;
}

Test(kv_damage, a_batch_finds_what_get_finds_in_each_snapshot)
{
    struct store store;
    struct kv_read *read;
    create(&store);
    cr_assert_eq(kv_lmdb.read_begin(store.kv, &read), OK);
    for (unsigned first = 0; first < KEYS; first += 7)
        cr_assert_eq(get_batch(read, first), KV_BATCH_MAX - (first % 20 >= 10));
    cr_assert_eq(put(&store, 2, 10, 20), OK);
    cr_assert_eq(get_batch(read, 15), KV_BATCH_MAX - 1);
    cr_assert_eq(kv_lmdb.read_renew(read), OK);
    cr_assert_eq(get_batch(read, 15), KV_BATCH_MAX);
    kv_lmdb.read_end(read);
    destroy(&store);
}

Test(kv_damage, a_batch_survives_any_damage_and_finds_no_wrong_value)
{
    struct store store;
    struct kv_read *read;
    struct prng prng;
    prng_init(&prng, 2);
    create(&store);
    cr_assert_eq(kv_lmdb.read_begin(store.kv, &read), OK);
    uint64_t pages = (uint64_t)lseek(store.file, 0, SEEK_END) / PAGE;
    unsigned found = KV_BATCH_MAX;
    for (unsigned round = 0; round < 3000; round++) {
        uint64_t offset = prng_below(&prng, round % 2 == 0 ? 64 : PAGE - 1);
        off_t at = (off_t)((2 + prng_below(&prng, pages - 2)) * PAGE + offset);
        poke_u16(&store, at, (unsigned)prng_below(&prng, 1 << 16));
        found = get_batch(read, round);
    }
    cr_expect_lt(found, KV_BATCH_MAX - 1);
    kv_lmdb.read_end(read);
    destroy(&store);
}
