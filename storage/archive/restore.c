#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/output.h"
#include "base/text.h"
#include "cluster/map/bucket_record.h"
#include "cluster/map/members.h"
#include "storage/archive/backup.h"
#include "storage/archive/backup_format.h"
#include "storage/archive/encryption.h"
#include "storage/archive/lost_buckets.h"
#include "storage/engine/engine.h"
#include "storage/folder/cut_off.h"
#include "storage/folder/folder.h"
#include "storage/folder/folder_guard.h"
#include "storage/kv/compression.h"
#include "storage/kv/engine_meta.h"

/* Reading a backup, for verification and for restoring: in one pass. check.c parses the file, and this file checks
 * the entries.
 *
 * Restoring puts the entries into a new bottom store in a temporary folder, and moves that to the target. The last
 * rename makes it a complete data folder. No file of the backup is used as it is.
 *
 * The restored store is a new cluster: it gets a new cluster id and node id, so that members of the old cluster
 * never take it for one of theirs. Every range goes on from a higher index, with the node that starts on it as
 * its only member (RANGE_META_GENESIS); of range 0 only the names of buckets are restored, because members and
 * placement were the old cluster's. The log begins after the backup's LSN and is absent at first; the store's meta
 * says that this is intended.
 *
 * Records of keys without a leader become the new node's own (node_local_range()). Only a store that has some gets a
 * range for them here, others when a node starts on them. */

enum { READ_STEP = 64 << 10, BATCH_BYTES = 4 << 20, ATTEMPTS = 40, LOCAL_INDEX = 1 };

struct reader {
    const char *name;
    int fd;
    uint64_t taken, size; /* of the file as it is; 0: its size is not known */
    struct encryption *encryption; /* NULL: it is plain */
    struct backup_check check;
    struct buffer *last_keys; /* by range: the last one that came */
    /* By number; [1]: under the staged one. Range 0 may come after the keys, and gives the live set its name. */
    struct backup_bucket (*buckets)[2];
    struct lost_buckets *lost; /* NULL: the file has range 0 */
    uint64_t entries, users, members;
    bool has_marks, has_point;
    struct backup_observer observer;
    struct target *target; /* the store that gets the entries; NULL: they are only checked */
    char *detail;
    size_t detail_size;
};

static enum err target_add(struct target *target, struct bytes raw);

__attribute__((format(printf, 3, 4))) static enum err explain(
    struct reader *reader, enum err err, const char *format, ...)
{
    char sentence[400];
    TEXT_FORMAT(sentence, sizeof sentence, format);
    snprintf(reader->detail, reader->detail_size, "%s: %s", reader->name, sentence);
    return err;
}

static enum err damaged(struct reader *reader, enum err err, const char *how)
{
    return explain(reader, err, "%s; the backup is damaged and cannot be used, take another.", how);
}

static enum err read_from_file(void *ctx, void *to, size_t size, size_t *size_out)
{
    struct reader *reader = ctx;
    if (reader->observer.read != NULL) {
        TRY(reader->observer.read(reader->observer.source, to, size, size_out));
    } else if (file_read_all(reader->fd, to, size, size_out) != OK) {
        return explain(reader, err_from_errno(errno), "cannot be read (%s).", strerror(errno));
    }
    reader->taken += *size_out;
    return OK;
}

/* Reads `size` plain bytes, or fewer at the end of the file. */
static enum err read_plain(struct reader *reader, void *to, size_t size, size_t *size_out)
{
    if (reader->encryption == NULL) return read_from_file(reader, to, size, size_out);
    enum err err = encryption_read(reader->encryption, to, size, size_out);
    const char *damage = encryption_damage(reader->encryption);
    return damage[0] == '\0' ? err : damaged(reader, err, damage);
}

static bool is_member(struct bytes record)
{
    struct member member;
    return member_decode(record, &member) == OK && member.state != MEMBER_JOINING &&
        member.state != MEMBER_REMOVED;
}

static void count_meta(struct reader *reader, const struct backup_entry *entry)
{
    struct stored_meta meta = stored_decode_meta(entry->key);
    struct bucket_record record;
    reader->users += meta.kind == IS_META_USER_PREFIX;
    reader->members += meta.kind == IS_META_NODE_PREFIX && is_member(entry->value.bytes);
    if (meta.kind == IS_META_MARKED_KEY) reader->has_marks = true;
    if (meta.kind != IS_META_BUCKET_PREFIX || !bucket_record_decode(entry->value.bytes, &record) ||
        record.id >= NODE_BUCKETS_MAX)
        return;
    struct backup_bucket *live = &reader->buckets[record.id][record.settings.layout.flipped];
    text_copy(live->name, sizeof live->name, bucket_shown_name(meta.name));
    live->is_leaderless = bucket_mode_is_leaderless(record.settings.mode);
}

static void count_key(struct reader *reader, const struct backup_entry *entry)
{
    struct stored_bucket stored = stored_decode_key(entry->key);
    int64_t expires_ms = backup_entry_expires(entry);
    if ((stored.kind != NODE_KEY_BUCKETS && stored.kind != NODE_PART_BUCKETS) ||
        (expires_ms != 0 && expires_ms <= reader->observer.now_ms))
        return;
    struct backup_bucket *bucket = &reader->buckets[stored.owner][stored.staged];
    bucket->keys += stored.kind == NODE_KEY_BUCKETS;
    bucket->bytes += entry->key.size + entry->value.bytes.size;
}

/* Returns the keys of all buckets, and tells the observer of each. What is left of a dropped bucket does not count. */
static uint64_t sum_buckets(const struct reader *reader)
{
    uint64_t keys = 0;
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        struct backup_bucket live = reader->buckets[id][reader->buckets[id][1].name[0] != '\0'];
        if (id < NODE_BUCKETS_NUMBERED) snprintf(live.name, sizeof live.name, "%u", id);
        if (live.name[0] == '\0') live = (struct backup_bucket){0};
        if (reader->observer.buckets != NULL) reader->observer.buckets[id] = live;
        keys += live.keys;
    }
    return keys;
}

static enum err check_entries(struct reader *reader, struct bytes rest)
{
    struct backup_check *check = &reader->check;
    struct backup_entry entry;
    uint32_t count = 0;
    enum err err;
    while ((err = backup_entry_next(&rest, check->header.ranges, &entry)) == OK) {
        struct buffer *last = &reader->last_keys[entry.range]; /* empty at first, as no key is */
        if (bytes_compare(entry.key, buffer_view(last)) <= 0) return ERR_CORRUPT;
        buffer_reset(last, SIZE_MAX);
        TRY(buffer_append(last, entry.key.at, entry.key.size));
        (entry.range == 0 ? count_meta : count_key)(reader, &entry);
        if (reader->lost != NULL && entry.range != 0) lost_buckets_note(reader->lost, &entry);
        count++;
    }
    reader->entries += count;
    if (check->header.format == 2) check->block.entries = count;
    bool fits_block = count == check->block.entries || reader->observer.replay != NULL;
    return err == ERR_NOT_FOUND && fits_block ? OK : ERR_CORRUPT;
}

/* In format 2 ranges do not say their times. */
int64_t backup_check_time(const struct backup_check *check)
{
    int64_t time_ms = check->header.wall_ms;
    for (uint32_t id = 0; id <= check->header.ranges; id++) {
        if (check->ranges[id].wall_ms > time_ms) time_ms = check->ranges[id].wall_ms;
    }
    return time_ms;
}

/* A version is the index of a log entry. This counter runs faster than a range writes entries in the long run, and
 * fits into 48 bits for 500 years. */
uint64_t backup_version_floor(uint64_t highest, int64_t backup_ms, int64_t now_ms)
{
    enum { PER_MS = 16, BURST = 1 << 30 };
    const int64_t origin_ms = INT64_C(1767225600000); /* 2026-01-01 */
    uint64_t by_clock = now_ms > origin_ms ? (uint64_t)(now_ms - origin_ms) * PER_MS : 0;
    uint64_t since =
        backup_ms > 0 && now_ms > backup_ms ? (uint64_t)(now_ms - backup_ms) * PER_MS : 0;
    return by_clock > highest + since + BURST ? by_clock : highest + since + BURST;
}

static enum err pass_entries(struct reader *reader, struct bytes raw)
{
    const struct backup_observer *observer = &reader->observer;
    enum err err = observer->entries != NULL ? observer->entries(observer->ctx, raw) : OK;
    if (err == OK && reader->target != NULL) err = target_add(reader->target, raw);
    if (err == OK || reader->detail[0] != 0) return err;
    return explain(reader, err, "restoring stopped: %s.", err_text(err));
}

static enum err take_entries(void *ctx, struct bytes raw)
{
    struct reader *reader = ctx;
    if (!reader->observer.is_piece) TRY(check_entries(reader, raw));
    return pass_entries(reader, raw);
}

/* Goes on as if the file ended with a range 0 that has the buckets of its keys. */
static enum err add_lost_buckets(struct reader *reader)
{
    struct buffer raw = {0};
    uint32_t ranges = reader->check.header.ranges;
    enum err err = lost_buckets_describe(reader->lost, ranges, &raw);
    struct backup_entry entry;
    for (struct bytes rest = buffer_view(&raw); backup_entry_next(&rest, ranges, &entry) == OK;)
        count_meta(reader, &entry);
    if (err == OK) err = pass_entries(reader, buffer_view(&raw));
    buffer_deinit(&raw);
    return err;
}

/* Once, when the block of ranges has come. */
static enum err take_point(struct reader *reader)
{
    struct backup_check *check = &reader->check;
    struct backup_observer *observer = &reader->observer;
    if (reader->has_point || check->blocks == 0) return OK;
    reader->has_point = true;
    struct backup_losses losses = backup_check_losses(check);
    struct backup_loss gone = losses.gone;
    if (losses.lacks_meta && (reader->lost = calloc(1, sizeof *reader->lost)) == NULL)
        return ERR_NOMEM;
    if (gone.count > 0 && observer->needs_all_ranges) {
        return explain(reader, ERR_INVALID,
            "was salvaged with %u of %u ranges gone, so nothing is restored; --allow-lost-ranges "
            "restores all but %s%s.",
            gone.count, check->header.ranges + losses.lacks_meta, gone.text,
            losses.lacks_meta ? ", without any users and their permissions" : "");
    }
    if (observer->replay != NULL) {
        memcpy(check->ranges, observer->replayed->ranges,
            (check->header.ranges + 1) * sizeof *check->ranges);
        TRY(log_replay_begin(observer->replay, take_entries, reader));
    }
    if (observer->now_ms < backup_check_time(check)) observer->now_ms = backup_check_time(check);
    return observer->point != NULL ? point_set(observer->point, &check->header, check->ranges) : OK;
}

static enum err on_entries(struct backup_check *check, struct bytes raw)
{
    struct reader *reader = CONTAINER_OF(check, struct reader, check);
    struct log_replay *replay = reader->observer.replay;
    TRY(take_point(reader));
    return replay != NULL ? log_replay_merge(replay, raw) : take_entries(reader, raw);
}

#define NAME_ONE "name a file that `duramen backup` has written."

/* That of an encrypted file starts the decryption, and the plain header follows it. */
static enum err read_header(
    struct reader *reader, const struct encryption_key *key, uint8_t header[BACKUP_HEADER_SIZE])
{
    size_t size;
    TRY(read_plain(reader, header, BACKUP_HEADER_SIZE, &size));
    if (size < BACKUP_HEADER_SIZE)
        return explain(reader, ERR_CORRUPT, "is too short to be a backup; " NAME_ONE);
    if (reader->encryption != NULL || !encryption_is_header(header)) return OK;
    if (key == NULL)
        return explain(reader, ERR_PERMISSION, "is encrypted; give its key with --key-file FILE.");
    enum err err = encryption_open_reader(key, header, read_from_file, reader, &reader->encryption);
    if (err == ERR_PERMISSION)
        return explain(reader, err,
            "was encrypted with another key; give --key-file the key that it was made with.");
    return err;
}

static enum err open_file(struct reader *reader, const char *file)
{
    bool standard_input = strcmp(file, "-") == 0;
    reader->name = standard_input ? "standard input" : file;
    reader->fd = standard_input ? dup(0) : open(file, O_RDONLY | O_CLOEXEC);
    struct stat stat;
    if (reader->fd < 0 || fstat(reader->fd, &stat) != 0)
        return explain(reader, err_from_errno(errno), "cannot be opened (%s); %s.", strerror(errno),
            output_advice(errno));
    if (S_ISDIR(stat.st_mode))
        return explain(reader, ERR_INVALID, "is a directory, and a backup is a file; " NAME_ONE);
    reader->size = S_ISREG(stat.st_mode) ? (uint64_t)stat.st_size : 0;
    return OK;
}

static enum err check_kind(struct reader *reader)
{
    struct backup_header *header = &reader->check.header;
    const struct backup_point *later = reader->observer.replayed;
    if (header->is_piece != reader->observer.is_piece) {
        return explain(reader, ERR_CORRUPT,
            header->is_piece ? "is a log segment, not a full backup; name its directory."
                             : "is a full backup, not a log segment.");
    }
    if (reader->observer.replay == NULL) return OK;
    if (!point_is_of(later, header)) return damaged(reader, ERR_CORRUPT, "does not match its log");
    if (later->header.format > header->format) header->format = later->header.format;
    header->lsn = later->header.lsn;
    header->wall_ms = later->header.wall_ms;
    return OK;
}

static enum err reader_open(struct reader *reader, const struct encryption_key *key)
{
    uint8_t header[BACKUP_HEADER_SIZE];
    if (reader->observer.read == NULL) TRY(open_file(reader, reader->name));
    TRY(read_header(reader, key, header));
    if (reader->encryption != NULL) TRY(read_header(reader, key, header));
    enum err err = backup_check_take(&reader->check, bytes_of(header, sizeof header));
    if (err == ERR_MISMATCH && reader->check.header.format < BACKUP_FORMAT)
        return explain(reader, err,
            "was made by a pre-release of Duramen, whose backups cannot be read any more; restore "
            "it with that "
            "version.");
    if (err == ERR_MISMATCH)
        return explain(reader, err, "was made by a newer version of Duramen; use that version.");
    if (err == ERR_CORRUPT)
        return explain(reader, err, "is not a Duramen backup, or its header is damaged; " NAME_ONE);
    TRY(err);
    TRY(check_kind(reader));
    if (reader->observer.is_piece) return OK; /* it has no keys to count */
    reader->last_keys = calloc((size_t)reader->check.header.ranges + 1, sizeof *reader->last_keys);
    reader->buckets = calloc(NODE_BUCKETS_MAX, sizeof *reader->buckets);
    return reader->last_keys != NULL && reader->buckets != NULL ? OK : ERR_NOMEM;
}

static void reader_close(struct reader *reader)
{
    if (reader->fd >= 0) close(reader->fd);
    encryption_close(reader->encryption);
    for (uint32_t i = 0; reader->last_keys != NULL && i <= reader->check.header.ranges; i++)
        buffer_deinit(&reader->last_keys[i]);
    free(reader->last_keys);
    free(reader->buckets);
    free(reader->lost);
    backup_check_deinit(&reader->check);
}

static enum err finish_reading(struct reader *reader)
{
    const struct backup_observer *observer = &reader->observer;
    if (observer->replay != NULL) TRY(log_replay_end(observer->replay));
    if (reader->lost != NULL) TRY(add_lost_buckets(reader));
    if (observer->accept == NULL) return OK;
    (void)sum_buckets(reader);
    return observer->accept(observer->ctx, reader->detail, reader->detail_size);
}

static enum err read_all(struct reader *reader)
{
    struct backup_check *check = &reader->check;
    const struct backup_observer *observer = &reader->observer;
    uint8_t bytes[READ_STEP];
    size_t size = sizeof bytes;
    enum err err = OK;
    while (err == OK && size == sizeof bytes) {
        TRY(read_plain(reader, bytes, sizeof bytes, &size));
        err = backup_check_take(check, bytes_of(bytes, size));
        if (err == OK) err = take_point(reader);
        if (err == OK && reader->has_point && observer->only_point) return OK;
        if (observer->progress != NULL)
            observer->progress(observer->ctx, reader->taken, reader->size);
    }
    if (reader->detail[0] != 0) return err;
    if (err == ERR_CLOSED)
        return explain(reader, ERR_CORRUPT,
            "is not complete, because the backup was aborted (%s); take another.", check->detail);
    if (err == ERR_CORRUPT) return damaged(reader, err, check->detail);
    TRY(err);
    if (check->complete) return finish_reading(reader);
    return explain(reader, ERR_CORRUPT,
        "is cut off at byte %" PRIu64
        ", before its footer; the backup is not complete and cannot be used, take another.",
        check->bytes);
}

static int by_value(const void *a, const void *b)
{
    uint64_t one = *(const uint64_t *)a, other = *(const uint64_t *)b;
    return one < other ? -1 : one > other;
}

/* Nodes that have sent ranges: so many different names there are. */
static uint32_t count_nodes(const struct backup_check *check)
{
    size_t count = (size_t)check->header.ranges + 1;
    uint32_t nodes = 0;
    uint64_t *names = malloc(count * sizeof *names);
    if (names == NULL) return 0;
    for (size_t i = 0; i < count; i++)
        names[i] = hash64(0, bytes_of_text(check->ranges[i].node));
    qsort(names, count, sizeof *names, by_value);
    for (size_t i = 0; i < count; i++)
        nodes += i == 0 || names[i] != names[i - 1];
    free(names);
    return nodes;
}

static void fill_info(const struct reader *reader, struct backup_info *info_out)
{
    const struct backup_check *check = &reader->check;
    *info_out = (struct backup_info){
        .losses = backup_check_losses(check),
        .format = check->header.format,
        .ranges = check->header.ranges,
        .nodes = count_nodes(check),
        .end_lsn = check->header.lsn,
        .wall_ms = check->header.wall_ms,
        .time_ms = backup_check_time(check),
        .position = point_position(&(struct backup_point){check->header, check->ranges}),
        .entries = reader->entries,
        .keys = reader->buckets != NULL ? sum_buckets(reader) : 0,
        .users = reader->users,
        .bytes = reader->taken,
        .encrypted = reader->encryption != NULL,
        .checksum = check->codec.chain,
    };
    if (reader->observer.replay != NULL) info_out->checksum += (uint32_t)info_out->position;
    bytes_hex(bytes_of(reader->check.header.cluster_id, 16), info_out->cluster_id);
    memcpy(info_out->name, reader->check.header.name, sizeof info_out->name);
}

/* The new store while it is filled. */
struct target {
    const struct kv_ops *ops;
    struct kv *kv;
    struct kv_config config;
    const struct reader *reader;
    const struct backup_header *header;
    uint16_t local; /* the range of the node's own records; 0: there are none yet */
    struct buffer batch; /* entries that are not written yet */
    uint64_t batch_given, given; /* entries for the store: of the transaction; of those before */
};

static enum on_offline_restore rule_for(
    const struct target *target, const struct backup_entry *entry)
{
    /* a range is not served while its layout clock is ahead of range 0's */
    if (target->header->is_salvaged && load_u16_be(entry->key.at) == NUMBERS_BUCKET &&
        bytes_equal(bytes_skip(entry->key, 2), bytes_of_text(NUMBERS_CLOSINGS_KEY)))
        return ON_OFFLINE_SKIP;
    /* nor while its generation is */
    if (target->reader->lost != NULL && load_u16_be(entry->key.at) == NUMBERS_BUCKET &&
        bytes_equal(bytes_skip(entry->key, 2), bytes_of_text(NUMBERS_GENERATION_KEY)))
        return ON_OFFLINE_SKIP;
    /* no reader of the old cluster's log can resume in the new one */
    if (load_u16_be(entry->key.at) == NUMBERS_BUCKET &&
        bytes_have_prefix(bytes_skip(entry->key, 2), bytes_of_text(NUMBERS_WHOLE_PREFIX)))
        return ON_OFFLINE_SKIP;
    if (entry->range != META_RANGE) return stored_rules(load_u16_be(entry->key.at))->offline;
    struct stored_meta meta = stored_decode_meta(entry->key);
    return target->header->format >= meta.format ? meta.offline : ON_OFFLINE_SKIP;
}

/* The data must fit on a disk like the one that it came from. */
static enum err open_target(struct target *target)
{
    TRY(target->ops->open(&target->config, &target->kv));
    compression_enable(target->ops->compression(target->kv));
    return OK;
}

/* ERR_MISMATCH: the store has no place for it yet. */
static enum err put_record(
    struct target *target, struct kv_write *write, const struct backup_entry *entry)
{
    uint8_t key[KEY_SIZE_MAX_STORED];
    /* as if the first entry of that range had brought it */
    struct value value = {.bytes = entry->value.bytes, .version = LOCAL_INDEX};
    if (target->local == 0) return ERR_MISMATCH;
    store_u16_be(key, entry->range);
    memcpy(key + 2, entry->key.at, entry->key.size);
    return target->ops->put(write, target->local, bytes_of(key, entry->key.size + 2), &value);
}

static enum err put_entries(struct target *target, struct kv_write *write)
{
    struct bytes rest = buffer_view(&target->batch);
    target->batch_given = 0;
    for (;;) {
        struct backup_entry entry;
        enum err err = backup_entry_next(&rest, target->header->ranges, &entry);
        if (err == ERR_NOT_FOUND) return OK;
        TRY(err);
        enum on_offline_restore rule = rule_for(target, &entry);
        if (rule == ON_OFFLINE_SKIP) continue;
        target->batch_given++;
        /* a local backup may have more copies than their source knows of, so no attempt may go on with them */
        if (rule == ON_OFFLINE_RESET)
            staging_record_reset(target->batch.at + (entry.value.bytes.at - target->batch.at),
                entry.value.bytes.size);
        TRY(entry.value.flags == TYPE_RECORD
                ? put_record(target, write, &entry)
                : target->ops->put(write, entry.range, entry.key, &entry.value));
    }
}

/* The node that starts on it has the old cluster's time, or keys would live longer than they had left, and what is
 * numbered by the time would go back. */
static enum err put_ranges(
    struct target *target, struct kv_write *write, const struct reader *reader)
{
    const struct backup_check *check = &reader->check;
    static const struct backup_range local = {.index = LOCAL_INDEX, .term = 1};
    struct range_meta meta = {.time_ms = backup_check_time(check), .flags = RANGE_META_GENESIS};
    for (uint32_t id = 0; id < target->config.ranges; id++) {
        const struct backup_range *range = id <= check->header.ranges ? &check->ranges[id] : &local;
        meta.index = range->index;
        if (reader->observer.skips_versions && id != META_RANGE && range != &local) {
            meta.index = backup_version_floor(range->index, meta.time_ms, reader->observer.now_ms);
            if (meta.index >= BACKUP_LSN_END) return ERR_TOO_LARGE;
        }
        meta.term = meta.hard_term = range->term;
        meta.hash = range->hash;
        TRY(meta_put_range(target->ops, write, id, &meta));
    }
    return OK;
}

/* Adds a key to META_BUCKET that the backup does not have. */
static enum err put_new(struct target *target, struct kv_write *write, uint16_t range,
    const char *name, struct bytes bytes)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct value value = {.bytes = bytes, .version = LOCAL_INDEX};
    target->given++;
    return target->ops->put(
        write, range, effect_stored_key(at, META_BUCKET, bytes_of_text(name)), &value);
}

/* Records may have long keys: then the node's own range says so, as in cluster/node/level.c. */
static enum err put_level_used(struct target *target, struct kv_write *write)
{
    uint8_t level[sizeof(uint32_t)];
    if (target->header->format < BACKUP_FORMAT_COLLECTIONS || target->local == 0) return OK;
    store_u32(level, backup_format_level(BACKUP_FORMAT_COLLECTIONS));
    return put_new(target, write, target->local, NUMBERS_LEVEL_KEY, bytes_of(level, sizeof level));
}

/* A single node without marks gathers every bucket before it grows. A cluster that was founded before 0.8.0 has no
 * marks either, but its programs have worked with spread buckets. */
static enum err put_marks(
    struct target *target, struct kv_write *write, const struct reader *reader)
{
    static const struct bucket_set none;
    if (reader->has_marks || reader->members <= 1) return OK;
    return put_new(
        target, write, META_RANGE, META_MARKED_KEY, bytes_of(none.bits, sizeof none.bits));
}

static enum err put_meta(struct target *target, struct kv_write *write, const uint8_t node_id[16],
    const struct reader *reader)
{
    lsn_t lsn = reader->check.header.lsn;
    const struct kv_ops *ops = target->ops;
    TRY(ops->meta_put(write, META_STORE, bytes_of(node_id, 16)));
    TRY(meta_put_number(ops, write, META_RANGES, 4, target->config.ranges));
    TRY(meta_put_number(ops, write, META_LOG_ABSENT, 1, 1));
    TRY(put_ranges(target, write, reader));
    TRY(put_level_used(target, write));
    TRY(put_marks(target, write, reader));
    TRY(meta_put_number(ops, write, META_PROMISED, 8, lsn));
    return meta_put_number(ops, write, META_APPLIED, 8, lsn);
}

/* The store gets a last range, for the node's own records. */
static enum err add_local(struct target *target)
{
    target->ops->close(target->kv);
    target->kv = NULL;
    target->local = (uint16_t)target->config.ranges++;
    target->config.create = false;
    target->config.grows = true;
    return open_target(target);
}

/* Writes what is collected in one transaction; again from its start when the store had to grow. */
static enum err flush_batch(struct target *target)
{
    if (target->batch.size == 0) return OK;
    enum err err = ERR_AGAIN;
    for (int attempt = 0; err == ERR_AGAIN && attempt < ATTEMPTS; attempt++) {
        struct kv_write *write;
        err = target->ops->write_begin(target->kv, &write);
        if (err != OK) continue;
        err = kv_finish(target->ops, write, put_entries(target, write));
        if (err == ERR_MISMATCH && target->local == 0) {
            TRY(add_local(target));
            err = ERR_AGAIN;
        }
    }
    buffer_reset(&target->batch, 2 * (size_t)BATCH_BYTES);
    target->given += target->batch_given;
    return err;
}

static enum err target_add(struct target *target, struct bytes raw)
{
    TRY(buffer_append(&target->batch, raw.at, raw.size));
    return target->batch.size >= BATCH_BYTES ? flush_batch(target) : OK;
}

/* The store has what it was given. */
static enum err count_entries(struct target *target, struct reader *reader)
{
    struct kv_read *read;
    uint64_t count = 0;
    TRY(target->ops->read_begin(target->kv, &read));
    enum err err = OK;
    for (uint32_t range = 0; range < target->config.ranges && err == OK; range++)
        err = target->ops->counts(read, (uint16_t)range, kv_add_count, &count);
    target->ops->read_end(read);
    if (err != OK || count == target->given) return err;
    return explain(reader, ERR_IO,
        "%" PRIu64 " entries were restored, and %" PRIu64 " are in the new store; restore again.",
        target->given, count);
}

static enum err finish_target(
    struct target *target, const uint8_t node_id[16], const struct reader *reader)
{
    TRY(flush_batch(target));
    struct kv_write *write;
    TRY(target->ops->write_begin(target->kv, &write));
    return kv_finish(target->ops, write, put_meta(target, write, node_id, reader));
}

/* Fills the folder `path`, which exists and is empty. */
static enum err fill_folder(struct reader *reader, const char *path)
{
    const struct backup_header *header = &reader->check.header;
    struct target target = {.ops = &kv_lmdb, .reader = reader, .header = header};
    /* from BACKUP_FORMAT_STRINGS on, each format of backups came with one of folders */
    uint32_t newer =
        header->format > BACKUP_FORMAT_STRINGS ? header->format - BACKUP_FORMAT_STRINGS : 0;
    struct folder_identity identity = {
        .format = FOLDER_FORMAT_STRINGS + newer, .ranges = header->ranges};
    TRY(folder_random_id(identity.cluster_id));
    TRY(folder_random_id(identity.node_id));
    memcpy(identity.restored_from, header->cluster_id, 16);
    if (folder_name_valid(header->name))
        memcpy(identity.name, header->name, sizeof identity.name);
    else
        snprintf(identity.name, sizeof identity.name, "restored");

    char db[4096], wal[4096];
    snprintf(db, sizeof db, "%s/db", path);
    snprintf(wal, sizeof wal, "%s/wal", path);
    if (mkdir(db, 0700) != 0 || mkdir(wal, 0700) != 0) return err_from_errno(errno);
    target.config = (struct kv_config){.folder = db, .ranges = identity.ranges + 1, .create = true};
    TRY(open_target(&target));
    reader->target = &target;
    enum err err = read_all(reader);
    reader->target = NULL;
    if (err == OK) err = finish_target(&target, identity.node_id, reader);
    if (err == OK) err = count_entries(&target, reader);
    struct kv_stats stats = {0};
    if (err == OK) target.ops->stats(target.kv, &stats);
    if (stats.saved_bytes > 0 && identity.format < FOLDER_FORMAT_COMPRESSION)
        identity.format = FOLDER_FORMAT_COMPRESSION;
    if (target.kv != NULL) target.ops->close(target.kv);
    buffer_deinit(&target.batch);
    identity.restored_lsn = header->lsn;
    if (err == OK) err = file_sync_folder(AT_FDCWD, db);
    if (err == OK) err = folder_write_identity(path, &identity);
    return err;
}

/* Moves what was made in `temporary` into the folder `target`, which it stands in. The identity comes last and makes
 * it a data folder: cut off before that, it is one that no node starts on. */
static enum err move_in(const char *temporary, const char *target)
{
    static const char *const parts[] = {"db", "wal", "identity"};
    enum { PARTS = sizeof parts / sizeof *parts };
    char from[4096], to[4096];
    enum err err = chmod(target, 0700) == 0 || errno == EPERM ? OK : err_from_errno(errno);
    int moved = 0;
    while (err == OK && moved < PARTS) {
        snprintf(from, sizeof from, "%s/%s", temporary, parts[moved]);
        snprintf(to, sizeof to, "%s/%s", target, parts[moved]);
        if (moved == PARTS - 1) err = file_sync_folder(AT_FDCWD, target);
        if (err == OK && rename(from, to) != 0) err = err_from_errno(errno);
        if (err == OK) moved++;
    }
    while (err != OK && moved-- > 0) {
        snprintf(to, sizeof to, "%s/%s", target, parts[moved]);
        cut_off_remove_folder(AT_FDCWD, to, 0);
    }
    if (err == OK) (void)rmdir(temporary); /* empty; what is left over shows by its name */
    return err;
}

/* Makes the folder to work in, and removes those of restores into this target that were cut off: they would take its
 * room. Returns what holds it; -1: errno. */
static int make_temporary(const char *parent, const char *target, bool fresh, char *temporary)
{
    char front[3960] = "";
    const char *slash = strrchr(target, '/');
    if (fresh) snprintf(front, sizeof front, "%s.", slash == NULL ? target : slash + 1);
    int above = file_open_folder(AT_FDCWD, parent);
    if (above < 0) return -1;
    if (fresh) {
        cut_off_remove(above, front, false);
    } else {
        (void)!folder_clear_restore(target); /* whatever cannot go is in nobody's way */
        folder_tighten(above, target);
    }
    close(above);
    if (mkdtemp(temporary) == NULL) return -1;
    int fd = file_open_folder(AT_FDCWD, temporary);
    if (fd >= 0) (void)flock(fd, LOCK_EX | LOCK_NB); /* nobody else knows it */
    return fd;
}

/* A new folder is built under another name beside it and appears whole. One that is there may be the root of a file
 * system, or stand where its owner can make no other: it is filled from within. */
static enum err restore_into(struct reader *reader, const char *folder)
{
    char target[3900], temporary[3960], copy[sizeof target];
    size_t size = strlen(folder);
    while (size > 1 && folder[size - 1] == '/')
        size--;
    if (size == 0 || size >= sizeof target)
        return explain(reader, ERR_INVALID, "the path of the data directory is empty or too long.");
    snprintf(target, sizeof target, "%.*s", (int)size, folder);
    enum err err = folder_check_empty(target);
    bool fresh = err == ERR_NOT_FOUND;
    if (err == ERR_EXISTS)
        return explain(reader, err,
            "%s is not an empty directory, and nothing is restored over data; choose a new one.",
            target);
    if (err != OK && !fresh)
        return explain(reader, err, "%s cannot be read: %s.", target, err_text(err));
    const char *parent = fresh ? dirname(memcpy(copy, target, sizeof copy)) : target;
    snprintf(temporary, sizeof temporary, "%s%s" CUT_OFF_TEMPLATE, target, fresh ? "." : "/");
    int held = make_temporary(parent, target, fresh, temporary);
    if (held < 0)
        return explain(reader, err_from_errno(errno),
            "no directory can be created in %s (%s); give --data a place in a directory that "
            "exists and that you may write to.",
            parent, strerror(errno));

    err = fill_folder(reader, temporary);
    if (err == OK) err = file_sync_folder(AT_FDCWD, temporary);
    if (err == OK && !fresh) err = move_in(temporary, target);
    if (err == OK && fresh && rename(temporary, target) != 0) {
        int number = errno;
        err = number == ENOTEMPTY || number == EEXIST ? ERR_EXISTS : err_from_errno(number);
        explain(reader, err,
            "%s cannot be put in place (%s); restore into a new directory beside it.", target,
            strerror(number));
    }
    close(held);
    if (err != OK) {
        cut_off_remove_folder(AT_FDCWD, temporary, 1);
        if (reader->detail[0] == 0)
            explain(reader, err, "restoring into %s stopped, and it has no data: %s; %s.", target,
                err_text(err),
                err == ERR_FULL ? output_advice(ENOSPC) : "check its disk, and restore again");
        return err;
    }
    err = file_sync_folder(AT_FDCWD, parent);
    if (err != OK)
        explain(reader, err, "%s is restored, but %s cannot be synced: %s.", target, parent,
            err_text(err));
    return err;
}

enum err backup_read(const char *file, const struct encryption_key *key, const char *folder,
    const struct backup_observer *observer, struct backup_info *info_out, char *detail,
    size_t detail_size)
{
    ASSERT(detail_size > 0);
    struct reader reader = {.name = file,
        .fd = -1,
        .check.take = on_entries,
        .detail = detail,
        .detail_size = detail_size};
    detail[0] = 0;
    if (observer != NULL) reader.observer = *observer;
    enum err err = reader_open(&reader, key);
    if (err == OK) err = folder == NULL ? read_all(&reader) : restore_into(&reader, folder);
    if (err == OK) fill_info(&reader, info_out);
    if (err != OK && detail[0] == 0) explain(&reader, err, "%s.", err_text(err));
    reader_close(&reader);
    return err;
}
