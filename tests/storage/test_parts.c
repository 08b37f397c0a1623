#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "storage/archive/backup.h"
#include "storage/engine/engine_internal.h"
#include "storage/kv/engine_meta.h"
#include "tests/storage/harness.h"

/* A folder's identity, log and bottom store are one fact: whichever of them is lost, emptied, or put back from an older
 * copy beneath the others is missed, and no start makes a new node of what is left. */

static struct harness store;
static char path[128];

static void setup(void)
{
    harness_create(&store, 3);
    snprintf(path, sizeof path, "%s/data", store.root);
}

static void teardown(void)
{
    harness_destroy(&store);
}

TestSuite(parts, .init = setup, .fini = teardown);

/* In the folder above the data's. */
__attribute__((format(printf, 1, 2))) static void shell(const char *format, ...)
{
    char command[512];
    int size = snprintf(command, sizeof command, "cd %s && ", store.root);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(command + size, sizeof command - (size_t)size, format, arguments);
    va_end(arguments);
    cr_assert_eq(system(command), 0, "%s", command);
}

static void put(int from, int count)
{
    for (int i = from; i < from + count; i++) {
        char key[16];
        snprintf(key, sizeof key, "key-%d", i);
        harness_put(&store, 0, key, bytes_of_text("value"), 0);
    }
}

static void count_found(void *ctx, const char *sentence)
{
    (void)sentence;
    ++*(int *)ctx;
}

static void expect_refusal(const char *what)
{
    uint64_t values, records;
    int found = 0;
    char detail[512];
    cr_assert_eq(
        folder_verify(path, NULL, count_found, &found, &values, &records, detail, sizeof detail),
        ERR_CORRUPT, "%s: verify calls it sound", what);
    cr_assert_gt(found, 0);
    struct engine_report report;
    enum err err = harness_try_open(&store, path, &report);
    cr_assert(err == ERR_GAP || err == ERR_CORRUPT, "%s: %s", what, err_name(err));
    cr_assert_neq(report.detail[0], 0, "%s", what);
}

Test(parts, a_lost_or_older_part_is_damage_and_never_a_new_node)
{
    put(0, 20);
    harness_checkpoint(&store);
    put(20, 20);
    harness_close(&store, false);
    shell("cp -a --sparse=always data older");
    harness_open(&store, path);
    put(40, 20);
    harness_checkpoint(&store);
    put(60, 20);
    struct buffer before = {0}, after = {0};
    harness_dump(&store, &before);
    harness_close(&store, false);
    static const char *const damages[] = {
        "rm -r data/db && mkdir data/db",
        "rm -r data/db",
        "truncate -s 0 data/db/data.mdb",
        "rm -r data/db && cp -a older/db data/db",
        "rm -r data/wal && mkdir data/wal",
        "rm -r data/wal",
        "rm -r data/wal && cp -a older/wal data/wal",
        "rm -r data/wal data/db && mkdir data/wal data/db",
        "rm -r data/wal data/db && cp -a older/wal older/db data",
        "rm -r data/witness data/db",
        "rm -r data/witness data/wal",
        "cd data && rm -r $(ls | grep -v identity)",
    };
    shell("mv data whole");
    for (size_t i = 0; i < sizeof damages / sizeof *damages; i++) {
        shell("cp -a --sparse=always whole data && %s", damages[i]);
        expect_refusal(damages[i]);
        shell("rm -r data");
    }
    shell("mv whole data");
    harness_open(&store, path);
    harness_dump(&store, &after);
    cr_assert(bytes_equal(buffer_view(&before), buffer_view(&after)));
    buffer_deinit(&before);
    buffer_deinit(&after);
}

Test(parts, a_number_of_the_store_that_cannot_be_read_is_damage_and_not_0)
{
    put(0, 20);
    harness_checkpoint(&store);
    struct kv_write *write;
    const struct kv_ops *ops = store.engine->config.kv;
    cr_assert_eq(ops->write_begin(store.engine->kv, &write), OK);
    cr_assert_eq(ops->meta_put(write, META_APPLIED, bytes_of("123", 3)), OK);
    cr_assert_eq(ops->commit(write), OK);
    harness_close(&store, false);
    expect_refusal("a short number");
}
