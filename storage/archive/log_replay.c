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
 * A patch is applied at once if the memtable has its base. Otherwise the base is in an older run or in the full backup,
 * and the key's record collects the patches for the merge. In the memtable they are a list that is linked backwards,
 * since a hot key has very many. In a run they follow each other, oldest first. */

enum { FLAGS_DELETED = 0x7d, FLAGS_PATCHES = 0x7e }; /* no value has these */

/* The head of a collected patch, which follows it. */
struct link {
    uint64_t index;
    int64_t expires_ms;
    size_t
        previous; /* where the key's previous link is in log_replay.links, if `total` says that there is one */
    size_t total; /* bytes of this link and all previous ones, with their patches */
    uint32_t size; /* of the patch */
    uint32_t flags;
};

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
    struct buffer links; /* a FLAGS_PATCHES record of the memtable has the offset of its last one */
    size_t longest; /* of their lists, in bytes */
    struct buffer patched[2];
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
    buffer_deinit(&replay->links);
    buffer_deinit(&replay->patched[0]);
    buffer_deinit(&replay->patched[1]);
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

static struct link link_at(const uint8_t *at)
{
    struct link link;
    memcpy(&link, at, sizeof link);
    return link;
}

/* Gives a FLAGS_PATCHES record of the memtable the value that it has in a run. */
static enum err unlink_patches(struct log_replay *replay, struct value *value)
{
    const uint8_t *links = replay->links.at, *from = links + load_u64(value->bytes.at);
    size_t end = link_at(from).total;
    uint8_t *to = buffer_reserve(&replay->out, end);
    if (to == NULL) return ERR_NOMEM;
    value->bytes = bytes_of(to, end);
    while (end > 0) {
        struct link link = link_at(from);
        ASSERT(link.total == end);
        end -= sizeof link + link.size;
        memcpy(to + end, from, sizeof link + link.size);
        from = links + link.previous;
    }
    return OK;
}

static size_t run_bytes(const struct log_replay *replay)
{
    return memtable_bytes(replay->memtable) + replay->links.size;
}

static enum err end_run(struct log_replay *replay, const char *folder)
{
    struct buffer bytes = {0};
    struct run *run = ARRAY_ADD(&replay->runs);
    if (run == NULL) return ERR_NOMEM;
    *run = (struct run){.cursors = calloc(replay->ranges + 1, sizeof *run->cursors)};
    enum err err = run->cursors != NULL && buffer_reserve(&bytes, run_bytes(replay) + 1) != NULL
        ? OK
        : ERR_NOMEM;
    for (uint32_t range = 0; range <= replay->ranges && err == OK; range++) {
        struct memtable_cursor cursor;
        struct memtable_entry entry;
        run->cursors[range].begin = bytes.size;
        memtable_seek(replay->memtable, (uint16_t)range, bytes_of("", 0), &cursor);
        for (; err == OK && memtable_cursor_get(&cursor, &entry); memtable_cursor_next(&cursor)) {
            if (entry.value.flags == FLAGS_PATCHES) err = unlink_patches(replay, &entry.value);
            if (err != OK) break;
            err = backup_entry_append(
                &bytes, &(struct backup_entry){entry.range, entry.key, entry.value});
        }
        run->cursors[range].end = bytes.size;
    }
    run->bytes = bytes_of(bytes.at, bytes.size);
    memtable_reset(replay->memtable, replay->memory);
    replay->links.size = replay->longest = 0;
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

/* Turns *value into its next version, which lives until the call after the next. */
static enum err apply_link(
    struct log_replay *replay, const struct link *link, struct bytes encoded, struct value *value)
{
    struct buffer *out = &replay->patched[value->bytes.at == replay->patched[0].at];
    struct patch patch;
    TRY(patch_next(&encoded, &patch));
    if (value->flags == FLAGS_DELETED || value->version != patch_base(&patch, link->index))
        return ERR_CORRUPT;
    TRY(patch_apply(&patch, value->bytes, out));
    *value = (struct value){.bytes = buffer_view(out),
        .expires_ms = link->expires_ms,
        .version = link->index,
        .flags = (uint8_t)link->flags};
    return OK;
}

static enum err add_patch(
    struct log_replay *replay, const struct effect *put, struct bytes encoded, uint64_t index)
{
    uint8_t at[KEY_SIZE_MAX_STORED], offset[sizeof(uint64_t)];
    struct bytes key = effect_stored_key(at, put->bucket, put->key);
    struct link link = {.index = index,
        .expires_ms = put->expires_ms,
        .total = sizeof link + encoded.size,
        .size = (uint32_t)encoded.size,
        .flags = put->flags};
    struct value value;
    enum memtable_found found = memtable_get(replay->memtable, put->range, key, &value);
    if (found == MEMTABLE_GONE) return ERR_CORRUPT;
    if (found == MEMTABLE_VALUE && value.flags != FLAGS_PATCHES) {
        TRY(apply_link(replay, &link, encoded, &value));
        return memtable_put(replay->memtable, put->range, key, &value);
    }
    if (found == MEMTABLE_VALUE) {
        link.previous = load_u64(value.bytes.at);
        link.total += link_at(replay->links.at + link.previous).total;
    }
    if (link.total > replay->longest) replay->longest = link.total;
    store_u64(offset, replay->links.size);
    TRY(buffer_append(&replay->links, &link, sizeof link));
    TRY(buffer_append(&replay->links, encoded.at, encoded.size));
    value = (struct value){
        .bytes = bytes_of(offset, sizeof offset), .version = index, .flags = FLAGS_PATCHES};
    return memtable_put(replay->memtable, put->range, key, &value);
}

static enum err add_patches(struct log_replay *replay, const struct effect *effect, uint64_t index)
{
    uint8_t key[EFFECT_KEY_MAX];
    for (struct bytes rest = effect->value; rest.size > 0;) {
        struct bytes encoded = rest;
        struct patch patch;
        TRY(patch_next(&rest, &patch));
        encoded.size -= rest.size;
        struct effect put = patch_put(effect, &patch, key);
        TRY(add_patch(replay, &put, encoded, index));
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
    if (effect_is_patch(effect)) return add_patches(replay, effect, index);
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
    /* the patches of a key must fit into one value */
    bool has_room = run_bytes(replay) < replay->memory && replay->longest < VALUE_SIZE_MAX / 2;
    return has_room ? OK : end_run(replay, replay->folder);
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

/* `index`: 0 for an entry of the full backup. */
static enum err give_entry(struct log_replay *replay, struct backup_entry entry, uint64_t index)
{
    if (entry.value.flags == FLAGS_DELETED || is_cleared(replay, &entry, index)) return OK;
    TRY(backup_entry_append(&replay->out, &entry));
    return replay->out.size >= BACKUP_RAW_TARGET ? give_block(replay) : OK;
}

/* Returns the record that a run has for the key at which the merge is; NULL: it has none. */
static const struct value *record_in(
    const struct log_replay *replay, size_t run, const struct backup_entry *entry)
{
    const struct backup_entry *next = &replay->runs.at[run].cursors[entry->range].next;
    return bytes_equal(next->key, entry->key) ? &next->value : NULL;
}

/* Gives the entry, whose newest record has patches, its value. `old` is that of the full backup; NULL: it has none. */
static enum err apply_collected(
    struct log_replay *replay, struct backup_entry *entry, const struct value *old)
{
    size_t run = replay->runs.count;
    for (; run > 0; run--) {
        const struct value *record = record_in(replay, run - 1, entry);
        if (record == NULL || record->flags == FLAGS_PATCHES) continue;
        old = record;
        break;
    }
    if (old == NULL) return ERR_CORRUPT;
    for (entry->value = *old; run < replay->runs.count; run++) {
        const struct value *record = record_in(replay, run, entry);
        if (record == NULL) continue;
        for (struct bytes rest = record->bytes; rest.size > 0;) {
            struct link link = link_at(bytes_take(&rest, sizeof link).at);
            TRY(apply_link(replay, &link, bytes_take(&rest, link.size), &entry->value));
        }
    }
    return OK;
}

/* Gives out the log's records up to the key of `old`, and then `old` unless the log has that key. NULL: all records. */
static enum err give_up_to(
    struct log_replay *replay, uint16_t range, const struct backup_entry *old)
{
    for (const struct cursor *first; (first = replay->logs[range].first) != NULL;) {
        struct backup_entry next = first->next;
        uint64_t index = next.value.version;
        int order = old != NULL ? bytes_compare(next.key, old->key) : -1;
        if (order > 0) break;
        if (next.value.flags == FLAGS_PATCHES && !is_cleared(replay, &next, index))
            TRY(apply_collected(replay, &next, order == 0 ? &old->value : NULL));
        TRY(pass_key(replay, range, next.key));
        TRY(give_entry(replay, next, index));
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
