#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/progress.h"
#include "storage/engine/image.h"
#include "storage/engine/kv_check.h"
#include "storage/kv/compression.h"
#include "storage/kv/expiry_journal.h"
#include "tests/storage/harness.h"

/* Compression, the expiry journal and flushes in steps, on LMDB. The simulator runs them on its own store. */

static struct harness store;
static char folder[128], file[160];

static void setup(void)
{
    harness_create(&store, 1);
    harness_close(&store, true);
    snprintf(folder, sizeof folder, "%s/data", store.root);
    snprintf(file, sizeof file, "%s/db/data.mdb", folder);
}

static void teardown(void)
{
    harness_destroy(&store);
}

TestSuite(large_store, .init = setup, .fini = teardown, .timeout = 300);

static void start(void)
{
    harness_open(&store, folder);
    engine_raise_format(store.engine);
}

static const char *key_of(unsigned i)
{
    static char key[16];
    snprintf(key, sizeof key, "%06u", i);
    return key;
}

static struct bytes text_of(unsigned i, size_t size)
{
    static char text[70000];
    for (size_t at = 0; at < size;)
        at += (size_t)snprintf(text + at, 64, "{\"user\":%u,\"plan\":\"team\",\"at\":%zu}", i, at);
    return bytes_of(text, size);
}

static void put_texts(unsigned count, size_t size)
{
    for (unsigned i = 0; i < count; i++)
        harness_put(&store, 0, key_of(i), text_of(i, size), 0);
    harness_checkpoint(&store);
}

static enum err get(unsigned i, struct value *value_out)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    return engine_get(
        store.engine, 1, effect_stored_key(at, 0, bytes_of_text(key_of(i))), value_out);
}

static struct kv_stats stats(void)
{
    struct kv_stats result;
    kv_lmdb.stats(engine_kv(store.engine), &result);
    return result;
}

static void ignore(void *ctx, bool missing, const char *sentence)
{
    (void)ctx, (void)missing, (void)sentence;
}

static uint64_t findings(void)
{
    struct kv_check check = {.ops = &kv_lmdb,
        .kv = engine_kv(store.engine),
        .ranges = 1,
        .expiry = true,
        .found = ignore};
    cr_assert_eq(kv_lmdb.read_begin(check.kv, &check.read), OK);
    (void)!kv_check(&check);
    kv_lmdb.read_end(check.read);
    return check.findings;
}

Test(large_store, keys_in_order_fill_their_leaves_before_other_keys)
{
    enum { KEYS = 6000, SIZE = 100, STORED = SIZE + 30, OLD_EVERY = 150, GONE_EVERY = 750 };
    harness_open(&store, folder);
    harness_put(&store, 1, "other", text_of(0, SIZE), 0);
    for (unsigned i = 0; i < KEYS; i += OLD_EVERY)
        harness_put(&store, 0, key_of(i), text_of(i, SIZE), 0);
    harness_checkpoint(&store);
    uint64_t before = stats().used_bytes;
    for (unsigned i = 0; i < KEYS; i++) { /* old keys stay, are replaced or are deleted */
        if (i % (2 * OLD_EVERY) != 0) harness_put(&store, 0, key_of(i), text_of(i, SIZE), 0);
        if (i % GONE_EVERY == 0) harness_delete(&store, 0, key_of(i));
    }
    harness_checkpoint(&store);
    cr_assert_lt(stats().used_bytes - before, (uint64_t)KEYS * STORED / 4 * 5);
    cr_assert(findings() == 0 && engine_count(store.engine, 0) == KEYS - KEYS / GONE_EVERY);
    for (unsigned i = 0; i < KEYS; i++) {
        struct value value;
        bool is_there = get(i, &value) == OK && bytes_equal(value.bytes, text_of(i, SIZE));
        cr_assert_eq(is_there, i % GONE_EVERY != 0, "%u", i);
    }
    for (unsigned i = KEYS; i < KEYS + OLD_EVERY; i++)
        harness_put(&store, 0, key_of(i), text_of(i, SIZE), 0);
    harness_checkpoint(&store);
    cr_assert_eq(findings(), 0);
}

/* ---- compression ---- */

enum { TEXTS = 1500, TEXT_SIZE = 1900 };

/* Returns how many values are damaged. All others must be right. */
static unsigned read_texts(void)
{
    unsigned damaged = 0;
    for (unsigned i = 0; i < TEXTS; i++) {
        struct value value;
        enum err err = get(i, &value);
        cr_assert(
            err == ERR_CORRUPT || (err == OK && bytes_equal(value.bytes, text_of(i, TEXT_SIZE))),
            "%u", i);
        damaged += err != OK;
    }
    engine_read_done(store.engine);
    return damaged;
}

Test(large_store, values_are_compressed_only_from_format_7_on)
{
    harness_open(&store, folder);
    put_texts(TEXTS, TEXT_SIZE);
    cr_assert_eq(stats().saved_bytes, 0);
    engine_raise_format(store.engine);
    put_texts(TEXTS, TEXT_SIZE);
    put_texts(TEXTS, TEXT_SIZE);
    harness_close(&store, true);
    start();
    cr_assert_eq(read_texts() + findings(), 0);
    uint64_t saved = stats().saved_bytes, plain = (uint64_t)TEXTS * TEXT_SIZE;
    cr_assert(saved > plain / 2 && saved < plain);
    for (unsigned i = 0; i < TEXTS; i++)
        harness_delete(&store, 0, key_of(i));
    harness_checkpoint(&store);
    cr_assert_eq(stats().saved_bytes, 0);
}

/* Overwrites bytes in the first copies of the first dictionary. LMDB has a value's page number behind its key. */
static void damage_dictionary(int copies)
{
    struct buffer content = {0};
    harness_close(&store, true);
    harness_read_file(file, &content);
    for (int copy = 0; copy < copies; copy++) {
        char name[32];
        size_t size = (size_t)snprintf(name, sizeof name, "dictionary/%d/000", copy);
        for (size_t at = 0; at + size + 8 < content.size; at++) {
            if (content.at[at] != 'd' || memcmp(content.at + at, name, size) != 0) continue;
            uint64_t page = load_u64(content.at + at + size);
            cr_assert_lt(page, content.size / KV_PAGE_SIZE);
            store_u64(content.at + page * KV_PAGE_SIZE + 100, 42);
        }
    }
    harness_write_file(file, buffer_view(&content));
    buffer_deinit(&content);
    start();
}

Test(large_store, a_damaged_dictionary_is_reported_and_repaired_from_its_copy)
{
    start();
    put_texts(TEXTS, TEXT_SIZE);
    damage_dictionary(1);
    cr_assert_eq(findings(), 1);
    cr_assert_eq(read_texts(), 0);
    harness_close(&store, true);
    start();
    cr_assert_eq(findings(), 0);
}

Test(large_store, values_of_a_lost_dictionary_are_errors_until_they_are_written_again)
{
    start();
    put_texts(TEXTS, TEXT_SIZE);
    damage_dictionary(2);
    unsigned lost = read_texts();
    cr_assert(lost > 0 && lost < TEXTS);
    put_texts(TEXTS, TEXT_SIZE);
    cr_assert_eq(read_texts(), 0);
    cr_assert_gt(stats().saved_bytes, 0);
}

Test(large_store, all_values_of_a_snapshot_stay_valid)
{
    enum { COUNT = 700, SIZE = 64 << 10 }; /* more than the arena has anonymous memory */
    static struct value values[COUNT];
    start();
    put_texts(COUNT, SIZE);
    cr_assert_gt(stats().saved_bytes, 20 << 20);
    for (unsigned i = 0; i < COUNT; i++)
        cr_assert_eq(get(i, &values[i]), OK);
    for (unsigned i = 0; i < COUNT; i++)
        cr_assert(bytes_equal(values[i].bytes, text_of(i, SIZE)), "%u", i);
}

/* ---- the expiry index ---- */

static void put_expiring(uint16_t bucket, unsigned count, int64_t from_ms)
{
    for (unsigned i = 0; i < count; i++)
        harness_put(&store, bucket, key_of(i), text_of(i, 10), from_ms + i * 7919 % 101);
}

static bool has_journal(void)
{
    struct kv_read *read;
    cr_assert_eq(kv_lmdb.read_begin(engine_kv(store.engine), &read), OK);
    bool exists = expiry_journal_exists(&kv_lmdb, read);
    kv_lmdb.read_end(read);
    return exists;
}

static void note_done(void *ctx, enum err err)
{
    *(bool *)ctx = err == OK;
}

Test(large_store, a_crash_after_any_step_leaves_the_expiry_index_exact)
{
    enum { RENEWED = 250, FLUSHED = 900 };
    unsigned journals = 0;
    bool done = false;
    start();
    for (int64_t steps = 1; !done; steps++) {
        put_expiring(0, RENEWED, 1000);
        put_expiring(1, FLUSHED, 1000);
        harness_checkpoint(&store);
        harness_clear(&store, 1);
        put_expiring(1, 10, 1000);
        put_expiring(0, RENEWED, 1000 + steps);
        engine_checkpoint(store.engine, note_done, &done);
        for (int i = 0; i < steps; i++)
            (void)engine_checkpoint_step(store.engine);
        cr_assert_eq(engine_poll(store.engine), OK);
        harness_close(&store, false);
        start();
        journals += has_journal();
        cr_assert_eq(findings(), 0);
        cr_assert_eq(
            engine_range_in_memory(store.engine, 0), has_journal(), "installs wait for it");
        put_expiring(0, RENEWED / 2, 1000); /* entries that the journal removes come back */
        harness_checkpoint(&store);
        cr_assert(!has_journal());
        cr_assert_eq(findings(), 0, "after %d steps", (int)steps);
        cr_assert_eq(stats().entries, RENEWED + 10);
    }
    cr_assert_gt(journals, 8);
}

/* ---- backups ---- */

Test(large_store, a_paused_backup_does_not_keep_pages_from_reuse)
{
    struct image *image;
    struct image_cursor cursor;
    struct bytes key;
    struct value value;
    harness_open(&store, folder);
    put_texts(TEXTS, 100);
    cr_assert_eq(image_open(store.engine, &image), OK);
    harness_checkpoint(&store);
    image_fix(image);
    cr_assert_eq(image_cursor_open(image, 1, bytes_of(NULL, 0), &cursor), OK);
    uint64_t size = stats().file_bytes;
    for (unsigned i = 0; i < TEXTS; i++) {
        cr_assert_eq(image_cursor_next(&cursor, &key, &value), OK);
        undo_log_pause(image_undo_log(image));
        for (unsigned other = i / 50; i % 50 == 0 && other < TEXTS; other += 20) {
            harness_put(&store, 0, key_of(other), text_of(0, 100), 0);
            if (other % 3 == 0) harness_delete(&store, 0, key_of(other));
        }
        if (i % 50 == 0) harness_checkpoint(&store);
        cr_assert(bytes_equal(value.bytes, text_of(i, 100)), "%u", i);
    }
    cr_assert_eq(image_cursor_next(&cursor, &key, &value), ERR_NOT_FOUND);
    cr_assert_lt(stats().file_bytes, 5 * size);
    image_cursor_close(&cursor);
    image_close(image);
}

static unsigned entries_read;

static enum err count_next(void *cursor, struct bytes *key_out, struct value *value_out)
{
    entries_read++;
    return kv_lmdb.cursor_next(cursor, key_out, value_out);
}

Test(large_store, a_backup_that_pauses_passes_each_overwritten_key_only_once)
{
    static struct kv_ops counting;
    struct image *image;
    struct image_cursor cursor;
    struct bytes key;
    struct value value;
    counting = kv_lmdb;
    counting.cursor_next = count_next;
    store.kv = &counting;
    harness_open(&store, folder);
    put_texts(TEXTS, 100);
    cr_assert_eq(image_open(store.engine, &image), OK);
    harness_checkpoint(&store);
    image_fix(image);
    put_texts(TEXTS, 50);
    cr_assert_eq(image_cursor_open(image, 1, bytes_of(NULL, 0), &cursor), OK);
    entries_read = 0;
    for (unsigned i = 0; i < TEXTS; i++) {
        cr_assert_eq(image_cursor_next(&cursor, &key, &value), OK);
        undo_log_pause(image_undo_log(image));
        cr_assert(bytes_equal(value.bytes, text_of(i, 100)), "%u", i);
    }
    cr_assert_eq(image_cursor_next(&cursor, &key, &value), ERR_NOT_FOUND);
    cr_assert_leq(entries_read, 2 * TEXTS);
    image_cursor_close(&cursor);
    image_close(image);
}

static void count_report(void *reports)
{
    ++*(int *)reports;
}

/* On a slow disk, 64 lookups can outlast an election timeout. */
Test(large_store, a_few_lookups_report_progress)
{
    int reports = 0;
    harness_open(&store, folder);
    progress_listen(count_report, &reports);
    for (uint8_t i = 0; i < 64; i++) {
        const uint8_t key[] = {0, 0, i};
        cr_assert_eq(engine_get(store.engine, 1, bytes_of(key, sizeof key), &(struct value){0}),
            ERR_NOT_FOUND);
    }
    progress_listen(NULL, NULL);
    engine_read_done(store.engine);
    cr_assert_geq(reports, 8);
}

static bool count_key(void *keys, struct bytes, const struct value *)
{
    ++*(int *)keys;
    return true;
}

/* These keys share one leaf, but each value has its own pages. */
Test(large_store, a_walk_over_large_values_reports_progress)
{
    int reports = 0, keys = 0;
    harness_open(&store, folder);
    put_texts(64, 4000);
    progress_listen(count_report, &reports);
    cr_assert_eq(engine_scan(store.engine, 1, bytes_of(NULL, 0), false, count_key, &keys), OK);
    progress_listen(NULL, NULL);
    engine_read_done(store.engine);
    cr_assert_eq(keys, 64);
    cr_assert_geq(reports, 8);
}
