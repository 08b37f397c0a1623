#include <criterion/criterion.h>

#include "modules/restore/downgrade.h"
#include "storage/archive/backup.h"

/* What a reader gets when a conversion is slow or fails. older_backups.py tests the converted data. */

enum { KEYS = 100, NEVER_MS = 1000000 };

struct attempt {
    uint32_t format;
    uint64_t keepalive_ms;
    const char *folder;
    uint8_t type; /* of the keys */
    size_t cut; /* bytes that the backup lacks */
    /* The result: */
    struct backup_check check;
    enum err err;
    bool has_failed;
};

static bool take(void *ctx, struct bytes bytes)
{
    struct attempt *attempt = ctx;
    cr_assert_eq(attempt->err, OK);
    attempt->err = backup_check_take(&attempt->check, bytes);
    return true;
}

static struct buffer make_backup(uint8_t type)
{
    struct buffer raw = {0}, file = {0};
    struct backup_writer writer;
    struct backup_header header = {.ranges = 1, .format = BACKUP_FORMAT};
    for (unsigned i = 0; i < KEYS; i++) {
        uint8_t key[] = {0, 0, (uint8_t)i};
        struct backup_entry entry = {
            1, bytes_of(key, sizeof key), {.bytes = bytes_of_text("value"), .flags = type}};
        cr_assert_eq(backup_entry_append(&raw, &entry), OK);
    }
    cr_assert_eq(backup_writer_begin(&writer, &header, (struct backup_range[2]){0}, &file), OK);
    size_t start = file.size;
    cr_assert_eq(backup_pack_unplaced(BACKUP_ENTRIES, KEYS, buffer_view(&raw), &file), OK);
    backup_writer_add(&writer, file.at + start, file.size - start);
    cr_assert_eq(backup_writer_end(&writer, &file), OK);
    buffer_deinit(&raw);
    return file;
}

static struct attempt convert(struct attempt attempt)
{
    struct buffer file = make_backup(attempt.type);
    struct downgrade *downgrade =
        downgrade_open(&(struct downgrade_config){.format = attempt.format,
            .folder = attempt.folder != NULL ? attempt.folder : "/tmp",
            .keepalive_ms = attempt.keepalive_ms,
            .write = take,
            .ctx = &attempt});
    (void)downgrade_add(downgrade, bytes_of(file.at, file.size - attempt.cut));
    cr_assert_eq(attempt.check.bytes > 0, attempt.keepalive_ms == 0);
    attempt.has_failed = downgrade_finish(downgrade) != NULL;
    downgrade_close(downgrade);
    backup_check_deinit(&attempt.check);
    buffer_deinit(&file);
    return attempt;
}

Test(downgrade, early_bytes_do_not_change_the_file)
{
    for (uint32_t format = BACKUP_FORMAT_LEAST; format < BACKUP_FORMAT; format++) {
        struct attempt slow = convert((struct attempt){.format = format});
        struct attempt fast = convert((struct attempt){.format = format, .keepalive_ms = NEVER_MS});
        cr_assert(!slow.has_failed && slow.check.complete && slow.check.entries == KEYS);
        cr_assert(
            slow.check.header.format <= format && slow.check.codec.chain == fast.check.codec.chain);
    }
}

Test(downgrade, a_failure_never_gives_a_complete_file)
{
    static const struct {
        struct attempt attempt;
        const char *why; /* in the file's last block; NULL: no byte is written */
    } cases[] = {
        {{.format = 4, .type = TYPE_HASH}, "has a hash"},
        {{.format = 4, .keepalive_ms = NEVER_MS, .type = TYPE_HASH}, NULL},
        {{.format = 6, .keepalive_ms = NEVER_MS, .cut = 1}, "ends too early"},
        {{.format = 2, .keepalive_ms = NEVER_MS, .cut = 1}, NULL},
        {{.format = 6, .keepalive_ms = NEVER_MS, .folder = "/dev/null"}, "temporary file"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct attempt done = convert(cases[i].attempt);
        cr_assert(done.has_failed && !done.check.complete, "case %zu", i);
        cr_assert(cases[i].why != NULL
                ? done.err == ERR_CLOSED && strstr(done.check.detail, cases[i].why) != NULL
                : done.check.bytes == 0,
            "case %zu: %s", i, done.check.detail);
    }
}
