#include "storage/archive/log_replay.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/array.h"
#include "base/check.h"
#include "base/file.h"
#include "base/text.h"
#include "storage/patch.h"

/* An external merge sort. Effects collect in a memtable, which becomes a sorted *run* when it is full. Each record has
 * the index of its entry as its version, so the newest run that has a key decides.
 *
 * A patch needs its page, which may be in the full backup. So it is a record of its own, under the page's key and the
 * entry's index, and sorts right behind the page. */

enum { FLAGS_DELETED = 0x7d, FLAGS_PATCH = 0x7e }; /* no value has these */

struct run {
    struct bytes bytes;
    struct cursor {
        size_t begin, end; /* of the range's records */
        struct bytes rest;
        struct backup_entry next; /* with an empty key: there is none */
    } *cursors; /* by range */
    bool is_mapped;
};

struct clear {
    uint16_t bucket;
    uint64_t index;
};

struct log_replay {
    uint32_t ranges;
    size_t memory;
    const char *folder;
    struct memtable *memtable; /* NULL after the last run */
    ARRAY(struct run) runs;
    bool dropped[STORED_NO_OWNER + 1]; /* by owner */
    enum err (*take)(void *ctx, struct bytes raw); /* NULL outside of a pass */
    void *ctx;
    struct buffer out;
    struct range_log {
        uint64_t last_index; /* of the entries that were added */
        ARRAY(struct clear) clears; /* the last one of each bucket, sorted */
        struct cursor *first; /* of the newest run with the least key; NULL: all are at their end */
    } logs[];
};

struct log_replay *log_replay_new(uint32_t ranges, size_t memory, const char *folder)
{
    struct log_replay *replay = calloc(1, sizeof *replay + (ranges + 1) * sizeof *replay->logs);
    if (replay == NULL) return NULL;
    replay->ranges = ranges;
    replay->memory = memory;
    replay->folder = folder;
    replay->memtable = memtable_new(ranges + 1, (uintptr_t)replay);
    if (replay->memtable != NULL) return replay;
    free(replay);
    return NULL;
}

void log_replay_free(struct log_replay *replay)
{
    if (replay == NULL) return;
    for (size_t i = 0; i < replay->runs.count; i++) {
        struct run *run = &replay->runs.at[i];
        if (run->is_mapped) munmap((void *)(uintptr_t)run->bytes.at, run->bytes.size);
        if (!run->is_mapped) free((void *)(uintptr_t)run->bytes.at);
        free(run->cursors);
    }
    for (uint32_t range = 0; range <= replay->ranges; range++)
        free(replay->logs[range].clears.at);
    if (replay->memtable != NULL) memtable_free(replay->memtable);
    free(replay->runs.at);
    buffer_deinit(&replay->out);
    free(replay);
}

/* ---- sorting ---- */

static enum err spill(struct run *run, const char *folder)
{
    int fd = file_open_temporary(folder);
    void *at = fd >= 0 && file_write_all(fd, run->bytes) == OK
        ? mmap(NULL, run->bytes.size, PROT_READ, MAP_SHARED, fd, 0)
        : MAP_FAILED;
    enum err err = at == MAP_FAILED ? err_from_errno(errno) : OK;
    if (fd >= 0) close(fd);
    TRY(err);
    free((void *)(uintptr_t)run->bytes.at);
    run->bytes.at = at;
    run->is_mapped = true;
    return OK;
}

static enum err end_run(struct log_replay *replay, const char *folder)
{
    struct buffer bytes = {0};
    struct run *run = ARRAY_ADD(&replay->runs);
    if (run == NULL) return ERR_NOMEM;
    *run = (struct run){.cursors = calloc(replay->ranges + 1, sizeof *run->cursors)};
    enum err err =
        run->cursors != NULL && buffer_reserve(&bytes, memtable_bytes(replay->memtable) + 1) != NULL
        ? OK
        : ERR_NOMEM;
    for (uint32_t range = 0; range <= replay->ranges && err == OK; range++) {
        struct memtable_cursor cursor;
        struct memtable_entry entry;
        run->cursors[range].begin = bytes.size;
        memtable_seek(replay->memtable, (uint16_t)range, bytes_of("", 0), &cursor);
        for (; err == OK && memtable_cursor_get(&cursor, &entry); memtable_cursor_next(&cursor)) {
            err = backup_entry_append(
                &bytes, &(struct backup_entry){entry.range, entry.key, entry.value});
        }
        run->cursors[range].end = bytes.size;
    }
    run->bytes = bytes_of(bytes.at, bytes.size);
    memtable_reset(replay->memtable, replay->memory);
    return err == OK && folder != NULL && bytes.size > 0 ? spill(run, folder) : err;
}

static size_t find_clear(const struct range_log *log, uint16_t bucket)
{
    return ARRAY_LOWER_BOUND(log->clears.at, log->clears.count, struct clear, bucket, bucket);
}

static enum err add_clear(struct log_replay *replay, const struct effect *effect, uint64_t index)
{
    struct range_log *log = &replay->logs[effect->range];
    if (!ARRAY_ROOM(&log->clears, 1)) return ERR_NOMEM;
    size_t place = find_clear(log, effect->bucket);
    struct clear *clear = &log->clears.at[place];
    if (place == log->clears.count || clear->bucket != effect->bucket)
        memmove(clear + 1, clear, (log->clears.count++ - place) * sizeof *clear);
    *clear = (struct clear){effect->bucket, index};
    ASSERT_IF(place > 0, clear[-1].bucket < clear->bucket);
    ASSERT_IF(place + 1 < log->clears.count, clear->bucket < clear[1].bucket);
    /* the same entry may have written the bucket before */
    return memtable_clear_bucket(replay->memtable, effect->range, effect->bucket);
}

static enum err add_patches(struct log_replay *replay, const struct effect *effect, uint64_t index)
{
    uint8_t page[EFFECT_KEY_MAX], at[KEY_SIZE_MAX_STORED];
    for (struct bytes rest = effect->value; rest.size > 0;) {
        struct value value = {.bytes = rest, .version = index, .flags = FLAGS_PATCH};
        struct patch patch;
        TRY(patch_next(&rest, &patch));
        value.bytes.size -= rest.size;
        size_t size = effect_stored_key(at, effect->bucket, patch_key(effect, &patch, page)).size;
        if (size + sizeof index > sizeof at) return ERR_CORRUPT;
        store_u64_be(at + size, index);
        TRY(memtable_put(
            replay->memtable, effect->range, bytes_of(at, size + sizeof index), &value));
    }
    return OK;
}

static enum err add_effect(struct log_replay *replay, const struct effect *effect, uint64_t index)
{
    uint8_t at[KEY_SIZE_MAX_STORED];
    struct bytes name = effect->key;
    uint64_t id;
    if (stored_rules(effect->bucket)->backup == ON_BACKUP_SKIP) return OK;
    if (effect->kind == EFFECT_CLEAR_BUCKET) return add_clear(replay, effect, index);
    if (effect->kind == EFFECT_PATCH) return add_patches(replay, effect, index);
    if (effect->range == META_RANGE && effect->kind == EFFECT_PUT &&
        text_take_prefix(&name, META_DROPPED_PREFIX) &&
        bytes_decimal(name, NODE_BUCKETS_MAX - 1, &id))
        replay->dropped[id] = true;
    struct value value = {.bytes = effect->value,
        .expires_ms = effect->expires_ms,
        .version = index,
        .flags = effect->flags};
    if (effect->kind == EFFECT_DELETE) value.flags = FLAGS_DELETED;
    return memtable_put(replay->memtable, effect->range,
        effect_stored_key(at, effect->bucket, effect->key), &value);
}

enum err log_replay_add(struct log_replay *replay, const struct log_entry *entry)
{
    ASSERT(replay->memtable != NULL && entry->range <= replay->ranges);
    ASSERT(entry->index > replay->logs[entry->range].last_index);
    replay->logs[entry->range].last_index = entry->index;
    for (struct bytes rest = entry->effects; rest.size > 0;) {
        struct effect effect;
        TRY(effect_next(&rest, &effect));
        TRY(effect.range == entry->range ? add_effect(replay, &effect, entry->index) : ERR_CORRUPT);
    }
    return memtable_bytes(replay->memtable) < replay->memory ? OK : end_run(replay, replay->folder);
}

/* ---- merging ---- */

/* Moves all runs of the range past `key`. The empty key is before their first records. */
static enum err pass_key(struct log_replay *replay, uint16_t range, struct bytes key)
{
    ASSERT(replay->memtable == NULL); /* all effects are in runs */
    struct cursor *first = NULL;
    for (size_t i = 0; i < replay->runs.count; i++) {
        struct cursor *cursor = &replay->runs.at[i].cursors[range];
        if (bytes_equal(cursor->next.key, key)) {
            cursor->next.key.size = 0;
            if (cursor->rest.size > 0) TRY(backup_entry_next(&cursor->rest, range, &cursor->next));
        }
        if (cursor->next.key.size == 0) continue;
        if (first == NULL || bytes_compare(cursor->next.key, first->next.key) <= 0) first = cursor;
    }
    replay->logs[range].first = first;
    return OK;
}

/* The records of buckets without leaders are not in the log. They go only with their bucket. */
static bool is_cleared(
    const struct log_replay *replay, const struct backup_entry *entry, uint64_t index)
{
    const struct range_log *log = &replay->logs[entry->range];
    uint16_t bucket = load_u16_be(entry->key.at);
    if (entry->value.flags == TYPE_RECORD) return replay->dropped[stored_decode(bucket).owner];
    size_t place = find_clear(log, bucket);
    if (place == log->clears.count || log->clears.at[place].bucket != bucket) return false;
    return index < log->clears.at[place].index;
}

static enum err give_block(struct log_replay *replay)
{
    enum err err = replay->out.size > 0 ? replay->take(replay->ctx, buffer_view(&replay->out)) : OK;
    replay->out.size = 0;
    return err;
}

/* Applies the patches that follow the entry, and gives it out. `index`: 0 for an entry of the full backup. */
static enum err give_entry(struct log_replay *replay, struct backup_entry entry, uint64_t index)
{
    uint8_t pages[2][PATCH_VALUE_MAX];
    struct value *value = &entry.value;
    if (is_cleared(replay, &entry, index)) return OK;
    if (value->flags == FLAGS_PATCH) return ERR_CORRUPT; /* its page is missing */
    for (const struct cursor *first; (first = replay->logs[entry.range].first) != NULL;) {
        struct backup_entry next = first->next;
        struct patch patch;
        if (next.value.flags != FLAGS_PATCH || !bytes_have_prefix(next.key, entry.key)) break;
        TRY(pass_key(replay, entry.range, next.key));
        if (next.value.version <= index) continue;
        if (patch_next(&next.value.bytes, &patch) != OK ||
            value->version != next.value.version - patch.age ||
            !patch_apply(&patch, value->bytes, pages[value->bytes.at == pages[0]], &value->bytes))
            return ERR_CORRUPT;
        value->version = next.value.version;
    }
    if (value->flags != FLAGS_DELETED) TRY(backup_entry_append(&replay->out, &entry));
    return replay->out.size >= BACKUP_RAW_TARGET ? give_block(replay) : OK;
}

/* Gives out the log's records up to the key of `old`, and then `old` unless the log has that key. NULL: all records. */
static enum err give_up_to(
    struct log_replay *replay, uint16_t range, const struct backup_entry *old)
{
    for (const struct cursor *first; (first = replay->logs[range].first) != NULL;) {
        struct backup_entry next = first->next;
        int order = old != NULL ? bytes_compare(next.key, old->key) : -1;
        if (order > 0) break;
        TRY(pass_key(replay, range, next.key));
        TRY(give_entry(replay, next, next.value.version));
        if (order == 0) return OK;
    }
    return old != NULL ? give_entry(replay, *old, 0) : OK;
}

enum err log_replay_begin(
    struct log_replay *replay, enum err (*take)(void *ctx, struct bytes raw), void *ctx)
{
    if (replay->memtable != NULL) {
        TRY(end_run(replay, NULL));
        memtable_free(replay->memtable);
        replay->memtable = NULL;
    }
    replay->take = take;
    replay->ctx = ctx;
    replay->out.size = 0;
    for (uint32_t range = 0; range <= replay->ranges; range++) {
        for (size_t i = 0; i < replay->runs.count; i++) {
            struct cursor *cursor = &replay->runs.at[i].cursors[range];
            cursor->rest =
                bytes_of(replay->runs.at[i].bytes.at + cursor->begin, cursor->end - cursor->begin);
            cursor->next.key = bytes_of("", 0);
        }
        TRY(pass_key(replay, (uint16_t)range, bytes_of("", 0)));
    }
    return OK;
}

enum err log_replay_merge(struct log_replay *replay, struct bytes raw)
{
    ASSERT(replay->take != NULL);
    while (raw.size > 0) {
        struct backup_entry old;
        TRY(backup_entry_next(&raw, replay->ranges, &old));
        TRY(give_up_to(replay, old.range, &old));
    }
    return OK;
}

enum err log_replay_end(struct log_replay *replay)
{
    ASSERT(replay->take != NULL);
    for (uint32_t range = 0; range <= replay->ranges; range++)
        TRY(give_up_to(replay, (uint16_t)range, NULL));
    enum err err = give_block(replay);
    replay->take = NULL;
    return err;
}
