#define _GNU_SOURCE
#include "cli/backup/backup_drop.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/buffer.h"
#include "base/file.h"
#include "cli/common/cli.h"
#include "cluster/map/bucket_record.h"
#include "cluster/node/node.h"
#include "storage/archive/backup_format.h"

/* A drop shows only as long as a small backup is in the folder, and new writes refill the bucket without bringing the
 * lost keys back. So a drop is recorded in PATH.keep, with a line "bucket NUMBER" for each bucket that shrank. */

#define MARK ".keep"
#define MARK_LINE "bucket "

/* Less than this is no sharp drop in a small bucket, unless the bucket is emptied. */
enum { SLACK_KEYS = 4, SLACK_BYTES = 1024 };

struct size {
    uint64_t keys, bytes;
};

struct bucket_sizes {
    char name[NODE_BUCKET_NAME_MAX + 1]; /* in the backup at hand; empty: it does not exist there */
    struct size here; /* likewise */
    struct size staged; /* the same under its staged numbers; these are the live ones if it is: */
    bool flipped;
    struct size least; /* in the newer backups, back to the last one that was kept for it */
    struct size kept; /* the most in those that were kept for it */
    bool dropped; /* after the backup at hand */
};

struct backup_drops {
    int64_t now_ms;
    struct bucket_sizes buckets[NODE_BUCKETS_MAX];
};

struct backup_drops *backup_drops_new(int64_t now_ms)
{
    struct backup_drops *drops = calloc(1, sizeof *drops);
    if (drops == NULL) return NULL;
    drops->now_ms = now_ms;
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++)
        drops->buckets[id].least = (struct size){UINT64_MAX, UINT64_MAX};
    return drops;
}

void backup_drops_begin(struct backup_drops *drops)
{
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        struct bucket_sizes *bucket = &drops->buckets[id];
        *bucket = (struct bucket_sizes){.least = bucket->least, .kept = bucket->kept};
        if (id < NODE_BUCKETS_NUMBERED) snprintf(bucket->name, sizeof bucket->name, "%u", id);
    }
}

static void add_name(struct backup_drops *drops, const struct backup_entry *entry)
{
    struct bytes prefix = bytes_of(BACKUP_NAME_PREFIX, sizeof BACKUP_NAME_PREFIX - 1);
    struct bucket_record record;
    if (!bytes_have_prefix(entry->key, prefix) ||
        !bucket_record_decode(entry->value.bytes, &record) || record.id >= NODE_BUCKETS_MAX)
        return;
    struct bytes name = bytes_skip(entry->key, prefix.size);
    snprintf(drops->buckets[record.id].name, sizeof drops->buckets->name, "%.*s", (int)name.size,
        (const char *)name.at);
    drops->buckets[record.id].flipped = record.settings.layout.flipped;
}

enum err backup_drops_add(struct backup_drops *drops, struct bytes entries)
{
    struct backup_entry entry;
    enum err err;
    while ((err = backup_entry_next(&entries, UINT16_MAX, &entry)) == OK) {
        uint16_t stored = load_u16_be(entry.key.at), id = stored % NODE_STAGED;
        uint16_t owner = id % NODE_BUCKETS_MAX;
        int64_t expires_ms = backup_entry_expires(&entry);
        struct size *size =
            id == stored ? &drops->buckets[owner].here : &drops->buckets[owner].staged;
        if (entry.range == 0) {
            add_name(drops, &entry);
        } else if ((id == owner || id == NODE_PART_BUCKETS + owner) &&
            (expires_ms == 0 || expires_ms > drops->now_ms)) {
            size->keys += id == owner;
            size->bytes += entry.key.size + entry.value.bytes.size;
        }
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

static bool is_under_half(uint64_t after, uint64_t before, uint64_t slack)
{
    return before > slack && after < (before - slack + 1) / 2;
}

static bool has_dropped(const struct bucket_sizes *bucket)
{
    return bucket->here.keys > 0 &&
        (bucket->least.keys == 0 ||
            is_under_half(bucket->least.keys, bucket->here.keys, SLACK_KEYS) ||
            is_under_half(bucket->least.bytes, bucket->here.bytes, SLACK_BYTES));
}

/* Sets `dropped` as the file says. One that names no bucket, or cannot be read, stands for all.
 * False: there is none. */
static bool read_mark(struct backup_drops *drops, const char *mark)
{
    char line[256];
    bool any = false;
    FILE *file = fopen(mark, "re");
    if (file == NULL && errno == ENOENT) return false;
    while (file != NULL && fgets(line, sizeof line, file) != NULL) {
        struct bytes text = bytes_of(line, strcspn(line, "\r\n"));
        uint64_t id;
        if (bytes_have_prefix(text, bytes_of_text(MARK_LINE)) &&
            bytes_decimal(bytes_skip(text, sizeof MARK_LINE - 1), NODE_BUCKETS_MAX - 1, &id))
            any = drops->buckets[id].dropped = true;
    }
    if (file != NULL) (void)fclose(file);
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX && !any; id++)
        drops->buckets[id].dropped = true;
    return true;
}

/* If this fails the backup stays all the same, and the next round tries again. */
static void write_mark(const struct backup_drops *drops, const char *mark)
{
    struct buffer text = {0};
    buffer_printf(&text,
        "# `duramen backup --keep` keeps this backup: these buckets shrank sharply after it.\n"
        "# To let it go, delete the backup and this file.\n");
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        if (drops->buckets[id].dropped) buffer_printf(&text, MARK_LINE "%u\n", id);
    }
    int fd = text.failed ? -1 : open(mark, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0 || file_write_all(fd, buffer_view(&text)) != OK || fsync(fd) != 0 ||
        file_sync_folder_of(mark) != OK) {
        cli_complain("%s cannot be written (%m); rename the backup to be sure that it stays", mark);
    }
    if (fd >= 0) close(fd);
    buffer_deinit(&text);
}

static void warn(const char *path, const struct bucket_sizes *bucket, uint32_t buckets)
{
    char others[48] = "";
    if (buckets > 1) snprintf(others, sizeof others, ", as did %u more", buckets - 1);
    cli_complain("warning: bucket %s shrank sharply from %llu keys (%s)%s; the last backup from "
                 "before that, %s, is kept in addition to --keep: restore it if data was lost, "
                 "else delete it and its " MARK " file",
        bucket->name, (unsigned long long)bucket->here.keys,
        cli_bytes((double)bucket->here.bytes).text, others, path);
}

/* Takes the backup at hand into `least` and `kept`. True: the backup must stay for this bucket. It need not if a newer
 * one that stays has as much, or else a bucket that fills and drains would keep ever more backups. */
static bool follow(struct bucket_sizes *bucket)
{
    struct size here = bucket->here, kept = bucket->kept;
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

bool backup_drops_judge(struct backup_drops *drops, const char *path, bool due)
{
    char mark[PATH_MAX + sizeof MARK];
    snprintf(mark, sizeof mark, "%s" MARK, path);
    bool marked = read_mark(drops, mark);
    const struct bucket_sizes *largest = NULL;
    uint32_t buckets = 0;
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        struct bucket_sizes *bucket = &drops->buckets[id];
        if (bucket->flipped) bucket->here = bucket->staged;
        if (bucket->name[0] == '\0') bucket->here = (struct size){0}; /* what a drop has left */
        if (!marked) bucket->dropped = has_dropped(bucket);
        if (!follow(bucket)) continue;
        buckets++;
        if (largest == NULL || bucket->here.bytes > largest->here.bytes) largest = bucket;
    }
    if (largest == NULL) return false;
    if (!marked) write_mark(drops, mark);
    if (!marked || due) warn(path, largest, buckets);
    return true;
}

void backup_drops_forget(const char *path)
{
    char mark[PATH_MAX + sizeof MARK];
    snprintf(mark, sizeof mark, "%s" MARK, path);
    (void)unlink(mark); /* without its backup it means nothing */
}
