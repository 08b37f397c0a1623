#define _GNU_SOURCE
#include "cli/backup/backup_drop.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text.h"
#include "cli/backup/place.h"
#include "cli/common/cli.h"

/* A drop shows only as long as a small backup is in the folder, and new writes refill the bucket without bringing the
 * lost keys back. So a drop is recorded in PATH.keep, with a line "bucket NUMBER" for each bucket that shrank.
 * Its line "next TIME POSITION" names the next backup, which retention may remove: the log is kept up to that. */

#define MARK ".keep"
#define MARK_LINE "bucket "
#define NEXT_LINE "next "

enum { MARK_SIZE_MAX = 16 * NODE_BUCKETS_MAX };

/* Less than this is no sharp drop in a small bucket, unless the bucket is emptied. */
enum { SLACK_KEYS = 4, SLACK_BYTES = 1024 };

struct backup_drops *backup_drops_new(void)
{
    struct backup_drops *drops = calloc(1, sizeof *drops);
    if (drops == NULL) return NULL;
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++)
        drops->buckets[id].least = (struct backup_size){UINT64_MAX, UINT64_MAX};
    return drops;
}

static bool is_under_half(uint64_t after, uint64_t before, uint64_t slack)
{
    return before > slack && after < (before - slack + 1) / 2;
}

static bool has_dropped(const struct bucket_history *bucket, const struct backup_bucket *here)
{
    return here->keys > 0 &&
        (bucket->least.keys == 0 || is_under_half(bucket->least.keys, here->keys, SLACK_KEYS) ||
            is_under_half(bucket->least.bytes, here->bytes, SLACK_BYTES));
}

/* Leaves *next as it is if no line names a backup. */
static void take_next(struct bytes content, struct backup_moment *next)
{
    for (struct bytes line, time; text_line(&content, &line);) {
        uint64_t time_ms, position;
        if (text_take_prefix(&line, NEXT_LINE) && text_cut(&line, ' ', &time) &&
            bytes_decimal(time, INT64_MAX, &time_ms) && bytes_decimal(line, UINT64_MAX, &position))
            *next = (struct backup_moment){(int64_t)time_ms, position};
    }
}

/* Sets `dropped` as the file says. One that names no bucket, or cannot be read, stands for all.
 * False: there is none. */
static bool read_mark(struct backup_drops *drops, const char *mark, struct backup_moment *next)
{
    char content[MARK_SIZE_MAX];
    size_t size = 0;
    bool any = false;
    enum err err = place_get(mark, content, sizeof content, &size);
    if (err == ERR_NOT_FOUND) return false;
    if (err == OK) take_next(bytes_of(content, size), next);
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++)
        drops->buckets[id].dropped = false;
    for (struct bytes rest = bytes_of(content, err == OK ? size : 0), text;
        text_line(&rest, &text);) {
        uint64_t id;
        if (bytes_have_prefix(text, bytes_of_text(MARK_LINE)) &&
            bytes_decimal(bytes_skip(text, sizeof MARK_LINE - 1), NODE_BUCKETS_MAX - 1, &id))
            any = drops->buckets[id].dropped = true;
    }
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX && !any; id++)
        drops->buckets[id].dropped = true;
    return true;
}

/* If this fails the backup stays all the same, and the next round tries again. */
static void write_mark(
    const struct backup_drops *drops, const char *mark, struct backup_moment next)
{
    struct buffer text = {0};
    buffer_printf(&text,
        "# `duramen backup --keep` keeps this backup: these buckets shrank sharply after it.\n"
        "# To let it go, delete the backup and this file.\n" NEXT_LINE "%lld %llu\n",
        (long long)next.time_ms, (unsigned long long)next.position);
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        if (drops->buckets[id].dropped) buffer_printf(&text, MARK_LINE "%u\n", id);
    }
    if (text.failed || place_put(mark, buffer_view(&text)) != OK) {
        cli_complain("%s cannot be written (%s); rename the backup to be sure that it stays", mark,
            place_reason(mark));
    }
    buffer_deinit(&text);
}

static void warn(const char *path, const struct backup_bucket *bucket, uint32_t buckets)
{
    char others[48] = "";
    if (buckets > 1) snprintf(others, sizeof others, ", as did %u more", buckets - 1);
    cli_complain("warning: bucket %s shrank sharply from %llu keys (%s)%s; the last backup from "
                 "before that, %s, is kept in addition to --keep: restore it if data was lost, "
                 "else delete it and its " MARK " file",
        bucket->name, (unsigned long long)bucket->keys, cli_bytes((double)bucket->bytes).text,
        others, path);
}

/* Takes the backup at hand into `least` and `kept`. True: the backup must stay for this bucket. It need not if a newer
 * one that stays has as much, or else a bucket that fills and drains would keep ever more backups. */
static bool follow(struct bucket_history *bucket, struct backup_size here)
{
    struct backup_size kept = bucket->kept;
    if (!bucket->dropped) {
        if (here.keys < bucket->least.keys) bucket->least.keys = here.keys;
        if (here.bytes < bucket->least.bytes) bucket->least.bytes = here.bytes;
        return false;
    }
    bucket->least = here;
    if (here.keys > kept.keys) bucket->kept.keys = here.keys;
    if (here.bytes > kept.bytes) bucket->kept.bytes = here.bytes;
    return here.keys > 0 && (here.keys > kept.keys || here.bytes > kept.bytes);
}

bool backup_drops_judge(
    struct backup_drops *drops, const char *path, bool due, struct backup_moment *next)
{
    char mark[PATH_MAX + sizeof MARK];
    snprintf(mark, sizeof mark, "%s" MARK, path);
    bool marked = read_mark(drops, mark, next);
    const struct backup_bucket *largest = NULL;
    uint32_t buckets = 0;
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        struct bucket_history *bucket = &drops->buckets[id];
        const struct backup_bucket *here = &drops->here[id];
        if (!marked) bucket->dropped = has_dropped(bucket, here);
        if (!follow(bucket, (struct backup_size){here->keys, here->bytes})) continue;
        buckets++;
        if (largest == NULL || here->bytes > largest->bytes) largest = here;
    }
    if (largest == NULL) return false;
    if (!marked) write_mark(drops, mark, *next);
    if (!marked || due) warn(path, largest, buckets);
    return true;
}

enum err backup_drops_read_next(const char *mark, struct backup_moment *next_out)
{
    char content[MARK_SIZE_MAX];
    size_t size;
    TRY(place_get(mark, content, sizeof content, &size));
    *next_out = (struct backup_moment){0};
    take_next(bytes_of(content, size), next_out);
    return OK;
}
