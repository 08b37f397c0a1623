#define _GNU_SOURCE
#include "modules/migration/export.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/file.h"
#include "base/text.h"
#include "modules/leaderless/gossip/record.h"
#include "modules/leaderless/replica/leaderless.h"
#include "modules/lua/catalog.h"
#include "modules/migration/record.h"
#include "modules/restore/fill_source.h"
#include "storage/archive/backup.h"

/* The temporary file has the backup's entries, and is mapped. Those of one range are sorted, so a sparse index finds
 * pages. A first pass over the keys finds the buckets and features in use; a second one writes. */

enum {
    RUN_BYTES = 32 << 10,
    RUN_KEY_SIZE = 2 * sizeof(uint16_t) + PART_KEY_SIZE, /* range | stored key of a page */
    WINDOW_SHIFT = 21, /* a page fault may map so much of the file */
    WINDOWS_MAX = 32,
};

/* Neighbouring pages of one range. */
struct run {
    uint8_t first[RUN_KEY_SIZE];
    uint32_t size;
    uint64_t offset;
};

struct rdb_export {
    struct collection_store store; /* first */
    struct export_config config;
    char failure[400];
    struct backup_check check;
    int fd;
    uint8_t *map;
    uint64_t size;
    ARRAY(struct run) runs;
    uint64_t windows[WINDOWS_MAX]; /* of the file, that may be resident */
    size_t window_count;
    uint8_t wanted[RUN_KEY_SIZE]; /* begins with range and bucket of the open collection's pages */
    void *spare_work;
    struct source source;
    struct source_room room;
    bool writes; /* the second pass */
    struct rdb_writer writer;
    uint32_t features;
    uint64_t keys[NODE_BUCKETS_MAX];
    uint8_t databases[NODE_BUCKETS_MAX];
};

__attribute__((format(printf, 2, 3))) static void fail(
    struct rdb_export *self, const char *format, ...)
{
    if (self->failure[0] == '\0') TEXT_FORMAT(self->failure, sizeof self->failure, format);
}

static const char *failure_of(struct rdb_export *self)
{
    if (self->config.stop != NULL && *self->config.stop) fail(self, "the export was stopped");
    return self->failure[0] != '\0' ? self->failure : NULL;
}

/* ---- the temporary file ---- */

static bool is_page(const struct backup_entry *entry)
{
    uint16_t bucket = load_u16_be(entry->key.at);
    return stored_rules(bucket)->export == ON_EXPORT_PAGES &&
        entry->key.size == sizeof bucket + PART_KEY_SIZE;
}

static enum err index_page(struct rdb_export *self, const struct backup_entry *entry, size_t size)
{
    struct run *run = self->runs.count > 0 ? &self->runs.at[self->runs.count - 1] : NULL;
    if (run == NULL || run->size >= RUN_BYTES || run->offset + run->size != self->size ||
        load_u16_be(run->first) != entry->range) {
        if ((run = ARRAY_ADD(&self->runs)) == NULL) return ERR_NOMEM;
        *run = (struct run){.offset = self->size};
        store_u16_be(run->first, entry->range);
        memcpy(run->first + sizeof entry->range, entry->key.at, entry->key.size);
    }
    run->size += (uint32_t)size;
    return OK;
}

/* A node may have its data on this disk. */
static bool leaves_room(int fd)
{
    const uint64_t enough = UINT64_C(1) << 30;
    struct statvfs disk;
    if (fstatvfs(fd, &disk) != 0) return false;
    errno = ENOSPC;
    return disk.f_bavail >= disk.f_blocks / 20 || disk.f_bavail * disk.f_frsize >= enough;
}

static enum err on_entries(struct backup_check *check, struct bytes entries)
{
    struct rdb_export *self = CONTAINER_OF(check, struct rdb_export, check);
    if (self->fd < 0) self->fd = file_open_temporary(self->config.folder);
    if (self->fd < 0 || !leaves_room(self->fd) || file_write_all(self->fd, entries) != OK) {
        fail(self,
            "a temporary file of the data's size cannot be written in %s: %m; run `duramen export` "
            "with TMPDIR set to a folder that has room",
            self->config.folder);
        return ERR_IO;
    }
    while (entries.size > 0) {
        struct backup_entry entry;
        size_t before = entries.size;
        TRY(backup_entry_next(&entries, check->header.ranges, &entry));
        TRY(source_look(&self->source, &entry));
        if (is_page(&entry)) TRY(index_page(self, &entry, before - entries.size));
        self->size += before - entries.size;
    }
    return OK;
}

/* Bounds the resident part of the mapping. Pointers into it stay valid. */
static void touch(struct rdb_export *self, uint64_t offset, uint64_t size)
{
    for (uint64_t window = offset >> WINDOW_SHIFT; window <= (offset + size) >> WINDOW_SHIFT;
        window++) {
        size_t i = self->window_count;
        while (i > 0 && self->windows[i - 1] != window)
            i--;
        if (i > 0) continue;
        if (self->window_count == WINDOWS_MAX) (void)madvise(self->map, self->size, MADV_DONTNEED);
        self->window_count %= WINDOWS_MAX;
        self->windows[self->window_count++] = window;
    }
}

static int compare_runs(const void *one, const void *other)
{
    return memcmp(one, other, RUN_KEY_SIZE);
}

static enum err get_page(struct collection_store *store, struct bytes key, struct bytes *bytes_out)
{
    struct rdb_export *self = (struct rdb_export *)store;
    size_t low = 0, high = self->runs.count;
    if (failure_of(self) != NULL) return ERR_CLOSED;
    memcpy(self->wanted + RUN_KEY_SIZE - PART_KEY_SIZE, key.at, PART_KEY_SIZE);
    while (low < high) {
        size_t middle = (low + high) / 2;
        bool above = compare_runs(&self->runs.at[middle], self->wanted) > 0;
        *(above ? &high : &low) = middle + !above;
    }
    if (low == 0) return ERR_NOT_FOUND;
    const struct run *run = &self->runs.at[low - 1];
    struct bytes rest = bytes_of(self->map + run->offset, run->size);
    struct backup_entry entry;
    touch(self, run->offset, run->size);
    do {
        TRY(backup_entry_next(&rest, UINT16_MAX, &entry));
    } while (memcmp(entry.key.at, self->wanted + sizeof entry.range, entry.key.size) != 0);
    *bytes_out = entry.value.bytes;
    return OK;
}

/* ---- the two passes ---- */

static bool begin_key(
    struct rdb_export *self, uint16_t bucket, struct bytes key, const struct value *value)
{
    if (self->writes) rdb_file_key(&self->writer, self->databases[bucket], key, value->expires_ms);
    self->keys[bucket] += !self->writes;
    return self->writes;
}

static void take_collection(
    struct rdb_export *self, uint16_t bucket, struct bytes key, const struct value *value)
{
    struct work *work = work_begin(self->source.time_ms, &self->spare_work);
    if (work == NULL) {
        fail(self, "out of memory");
        return;
    }
    work_lift_limits(work);
    struct collection *collection = collection_open(work, &self->store, value);
    if (collection != NULL && collection_exists(collection)) {
        if (begin_key(self, bucket, key, value)) {
            rdb_file_collection(&self->writer, collection);
        } else {
            self->features |= rdb_features(collection);
        }
    }
    if (work_error(work) != OK) {
        fail(self, "key '%.*s' of bucket %s cannot be read: %s; write it anew or delete it",
            QUOTED(key), self->source.buckets[bucket].name, err_text(work_error(work)));
    }
    work_end(work, &self->spare_work);
}

static void take_key(struct rdb_export *self, uint16_t bucket, struct bytes key, struct value value)
{
    char number[24];
    struct bytes record = value.bytes;
    bool is_record = value.flags == TYPE_RECORD;
    const char *only = self->config.bucket;
    if ((only != NULL && strcmp(only, self->source.buckets[bucket].name) != 0) ||
        (is_record && !leaderless_value(record, self->source.time_ms, number, &value)) ||
        (value.expires_ms != 0 && value.expires_ms <= self->source.time_ms))
        return;
    if (value.flags == TYPE_STRING) {
        if (begin_key(self, bucket, key, &value)) rdb_file_string(&self->writer, value.bytes);
    } else if (is_record) {
        if (begin_key(self, bucket, key, &value))
            rdb_file_set(&self->writer, set_members(record), set_next);
    } else {
        take_collection(self, bucket, key, &value);
    }
}

static void take_entry(struct rdb_export *self, struct backup_entry entry)
{
    uint16_t stored = load_u16_be(entry.key.at);
    struct migration migration;
    enum on_export rule = stored_rules(stored)->export;
    if (rule == ON_EXPORT_CHECK &&
        bytes_equal(bytes_skip(entry.key, sizeof stored), bytes_of_text(MIGRATION_KEY)) &&
        migration_decode(entry.value.bytes, &migration) && migration.locked != 0 &&
        migration.phase != MIGRATION_FOLLOWING && self->config.bucket == NULL)
        fail(self, "some buckets are still being copied from Redis; wait until that has ended");
    if (rule == ON_EXPORT_FUNCTIONS && self->writes) {
        struct codec_reader in = {.rest = entry.value.bytes};
        (void)codec_get_u64(&in); /* the version */
        for (struct catalog_library library; catalog_next_library(&in.rest, &library);)
            rdb_write_library(self->writer.out, library.text);
    }
    enum source_part part = (entry.value.flags & VALUE_LARGE) != 0 ? SOURCE_LARGE : SOURCE_DATA;
    if (rule != ON_EXPORT_KEYS || source_take(&self->source, part, &entry, &self->room) != OK)
        return;
    uint16_t bucket = load_u16_be(entry.key.at);
    store_u16_be(self->wanted, entry.range);
    store_u16_be(self->wanted + sizeof entry.range, stored + NODE_PART_BUCKETS);
    take_key(self, bucket, bytes_skip(entry.key, sizeof bucket), entry.value);
}

static void run_pass(struct rdb_export *self)
{
    struct bytes rest = bytes_of(self->map, self->size);
    while (rest.size > 0 && failure_of(self) == NULL && !self->writer.out->failed) {
        struct backup_entry entry;
        size_t before = rest.size;
        if (backup_entry_next(&rest, UINT16_MAX, &entry) != OK) {
            fail(self, "the temporary file in %s is damaged; check that disk", self->config.folder);
            return;
        }
        touch(self, self->size - before, before - rest.size);
        take_entry(self, entry);
    }
}

/* Redis has no named buckets, so they get the numbers that are free. */
static void choose_databases(struct rdb_export *self)
{
    uint8_t next = 0;
    for (size_t id = 0; id < NODE_BUCKETS_MAX && self->config.bucket == NULL; id++) {
        char text[160];
        const char *name = self->source.buckets[id].name;
        self->databases[id] = (uint8_t)id;
        if (id < NODE_BUCKETS_NUMBERED || self->keys[id] == 0) continue;
        while (next < NODE_BUCKETS_NUMBERED && self->keys[next] > 0)
            next++;
        if (next == NODE_BUCKETS_NUMBERED) {
            fail(self,
                "more buckets have keys than the 16 databases of Redis; export them one by one, "
                "with `duramen export --bucket`");
            return;
        }
        snprintf(text, sizeof text, "bucket %s becomes database %u", name, next);
        self->config.note(self->config.ctx, text);
        self->databases[id] = next++;
    }
}

static void begin_file(struct rdb_export *self)
{
    const struct export_config *config = &self->config;
    uint32_t lost = rdb_file_begin(&self->writer, config->target, self->features);
    if (config->target == RDB_FOR_ANY && (lost & ~(uint32_t)RDB_STREAM_CLAIMS) != 0) {
        fail(self,
            "%s, for which the servers have no common format; run `duramen export` with --for "
            "redis-8, --for valkey or --for redis-7",
            (lost & RDB_FIELD_EXPIRY) != 0 ? "some hash fields expire"
                                           : "a stream has a string of 16378 or 2097146 bytes");
        return;
    }
    if ((lost & RDB_FIELD_EXPIRY) != 0) {
        config->note(
            config->ctx, "Redis 7.0 has no hash fields that expire, so they lose their expiry");
    }
    if ((lost & RDB_STREAM_CLAIMS) != 0) {
        config->note(config->ctx,
            "entries that XNACK has released go to a consumer with an empty name, and the ids of "
            "XADD IDMP are left out; --for redis-8 keeps both");
    }
}

static void prepare(struct rdb_export *self)
{
    bool found = self->config.bucket == NULL;
    for (uint16_t id = 0; id < (uint16_t)NODE_BUCKETS_MAX; id++) {
        struct source_bucket *bucket = &self->source.buckets[id];
        bucket->there = id;
        if (id < NODE_BUCKETS_NUMBERED) snprintf(bucket->name, sizeof bucket->name, "%u", id);
        found = found || strcmp(bucket->name, self->config.bucket) == 0;
    }
    if (!found)
        fail(self, "there is no bucket '%s'; `duramen bucket ls` lists them", self->config.bucket);
    self->source.time_ms = backup_check_time(&self->check);
    if (self->runs.count > 0)
        qsort(self->runs.at, self->runs.count, sizeof *self->runs.at, compare_runs);
    self->map = mmap(NULL, self->size, PROT_READ, MAP_SHARED, self->fd, 0);
    if (self->map == MAP_FAILED) fail(self, "the temporary file cannot be mapped: %m");
}

/* ---- the interface ---- */

struct rdb_export *export_open(const struct export_config *config)
{
    struct rdb_export *self = calloc(1, sizeof *self);
    if (self == NULL) return NULL;
    self->store.get = get_page;
    self->config = *config;
    self->check.take = on_entries;
    self->fd = -1;
    self->map = MAP_FAILED;
    return self;
}

void export_close(struct rdb_export *self)
{
    if (self == NULL) return;
    if (self->map != MAP_FAILED) munmap(self->map, self->size);
    if (self->fd >= 0) close(self->fd);
    backup_check_deinit(&self->check);
    source_deinit(&self->source);
    free(self->runs.at);
    free(self->spare_work);
    free(self);
}

const char *export_add(struct rdb_export *self, struct bytes backup)
{
    enum err err = backup_check_take(&self->check, backup);
    const char *detail = self->check.detail;
    if (err != OK) {
        fail(self, "the snapshot has failed (%s); try again",
            detail[0] != '\0' ? detail : err_text(err));
    }
    return failure_of(self);
}

const char *export_finish(struct rdb_export *self, uint64_t *keys_out)
{
    static void (*const steps[])(struct rdb_export *) = {
        prepare, run_pass, begin_file, choose_databases};
    struct buffer out = {0};
    self->writer =
        (struct rdb_writer){.out = &out, .write = self->config.write, .ctx = self->config.ctx};
    if (!self->check.complete) fail(self, "the snapshot ends too early; try again");
    for (size_t i = 0; i < sizeof steps / sizeof *steps && failure_of(self) == NULL; i++)
        steps[i](self);
    self->writes = true;
    run_pass(self);
    if (failure_of(self) == NULL) rdb_file_end(&self->writer);
    if (out.failed) fail(self, "the RDB file cannot be written: %m; check that its disk has room");
    buffer_deinit(&out);
    self->writer.out = NULL;
    *keys_out = 0;
    for (size_t id = 0; id < NODE_BUCKETS_MAX; id++)
        *keys_out += self->keys[id];
    return failure_of(self);
}
