#include "storage/archive/part.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/thread.h"
#include "storage/archive/backup_format.h"

enum { AHEAD = 3 };

/* One of the two that a range's entries come from, merged by key. */
struct source {
    struct image_cursor cursor;
    bool open;
    bool given; /* the next entry is due */
    enum err found; /* OK: there is `entry` */
    struct backup_entry entry;
};

struct backup_part {
    struct backup_part_config config;
    struct thread thread;

    /* under the lock */
    struct buffer ring[AHEAD];
    uint32_t first, count;
    bool has_large_block; /* one is in the ring, or the event loop is still sending it */
    bool ended; /* the thread is past its last use of anything here */
    enum err result; /* OK: there is more to come */

    /* who makes blocks */
    struct buffer raw;
    uint32_t at; /* of config.ranges */
    struct source values, records; /* in that range */
    struct buffer record;
    uint16_t ranges[];
};

/* ---- making blocks ---- */

static enum err open_source(
    struct backup_part *part, struct source *source, uint16_t range, struct bytes first)
{
    if (source->open) return OK;
    TRY(image_cursor_open(part->config.image, range, first, &source->cursor));
    source->open = source->given = true;
    return OK;
}

static enum err begin_range(struct backup_part *part)
{
    uint8_t first[sizeof(uint16_t)];
    uint16_t range = part->ranges[part->at];
    store_u16_be(first, range);
    TRY(open_source(part, &part->values, range, bytes_of(NULL, 0)));
    if (part->config.record == NULL) {
        part->records.found = ERR_NOT_FOUND;
        return OK;
    }
    return open_source(part, &part->records, part->config.local, bytes_of(first, sizeof first));
}

static void end_source(struct source *source)
{
    if (source->open) image_cursor_close(&source->cursor);
    *source = (struct source){0};
}

static void end_range(struct backup_part *part)
{
    end_source(&part->values);
    end_source(&part->records);
}

static enum err next_value(struct backup_part *part, struct backup_entry *entry)
{
    do {
        TRY(image_cursor_next(&part->values.cursor, &entry->key, &entry->value));
        if (entry->key.size < 2 || entry->key.size > KEY_SIZE_MAX_STORED) return ERR_CORRUPT;
    } while (stored_rules(load_u16_be(entry->key.at))->backup == ON_BACKUP_SKIP);
    if (entry->range == 0 && part->config.level_size > 0 &&
        stored_decode_meta(entry->key).kind == IS_META_LEVEL_KEY)
        entry->value.bytes = bytes_of(part->config.level, part->config.level_size);
    return OK;
}

/* The next of this node's records of the range that is more than a note. */
static enum err next_record(struct backup_part *part, struct backup_entry *entry)
{
    struct bytes key, record = {0};
    struct value stored;
    while (record.size == 0) {
        enum err err = image_cursor_next(&part->records.cursor, &key, &stored);
        if (err == ERR_NOT_FOUND || (err == OK && load_u16_be(key.at) != entry->range))
            return ERR_NOT_FOUND;
        TRY(err);
        if (key.size < 4 || key.size > KEY_SIZE_MAX_STORED) return ERR_CORRUPT;
        key = bytes_of(key.at + 2, key.size - 2);
        buffer_reset(&part->record, BACKUP_RAW_TARGET);
        TRY(part->config.record(key, stored.bytes, &part->record));
        record = buffer_view(&part->record);
    }
    entry->key = key;
    entry->value = (struct value){.bytes = record, .flags = TYPE_RECORD};
    return OK;
}

static void look_at(struct backup_part *part, struct source *source,
    enum err (*next)(struct backup_part *part, struct backup_entry *entry))
{
    if (!source->given) return;
    source->given = false;
    source->entry = (struct backup_entry){.range = part->ranges[part->at]};
    source->found = next(part, &source->entry);
}

/* The next of the range in the order of keys; ERR_NOT_FOUND: there are no more. */
static enum err next_entry(struct backup_part *part, const struct backup_entry **entry_out)
{
    struct source *values = &part->values, *records = &part->records;
    TRY(begin_range(part));
    look_at(part, values, next_value);
    look_at(part, records, next_record);
    if (values->found != OK && values->found != ERR_NOT_FOUND) return values->found;
    if (records->found != OK && records->found != ERR_NOT_FOUND) return records->found;
    struct source *first = values;
    if (records->found == OK &&
        (values->found != OK || bytes_compare(records->entry.key, values->entry.key) < 0))
        first = records;
    first->given = true;
    *entry_out = &first->entry;
    return first->found;
}

/* Fills `raw` with entries of one range after the other, up to the size of a block. */
static enum err gather(struct backup_part *part, uint32_t *entries_out)
{
    buffer_reset(&part->raw, 4 * (size_t)BACKUP_RAW_TARGET);
    *entries_out = 0;
    while (part->raw.size < BACKUP_RAW_TARGET && part->at < part->config.count) {
        const struct backup_entry *entry = NULL;
        enum err err = next_entry(part, &entry);
        if (err == ERR_NOT_FOUND) {
            end_range(part);
            part->at++;
            continue;
        }
        if (err == ERR_CORRUPT)
            log_error("a backup was aborted at a damaged value; check the disk, and back up again "
                      "when the value is repaired or deleted",
                "range=%u", part->ranges[part->at]);
        TRY(err);
        TRY(backup_entry_append(&part->raw, entry));
        ++*entries_out;
    }
    return part->raw.size == 0 ? ERR_NOT_FOUND : OK;
}

static enum err make_block(struct backup_part *part, struct buffer *block)
{
    uint32_t entries;
    enum err err = gather(part, &entries);
    undo_log_pause(image_undo_log(part->config.image));
    if (err == ERR_NOT_FOUND) undo_log_finish(image_undo_log(part->config.image));
    TRY(err);
    if (part->values.given) image_cursor_drop_value(&part->values.cursor);
    err = backup_pack_unplaced(BACKUP_ENTRIES, entries, buffer_view(&part->raw), block);
    buffer_reset(&part->raw, 4 * (size_t)BACKUP_RAW_TARGET);
    return err;
}

/* Clients' writes are admitted without regard to the memory that this thread is about to take. So it makes no block
 * ahead of a large one, and a backup has at most two copies of a large value. */
static void work(void *ctx)
{
    struct backup_part *part = ctx;
    thread_lock(&part->thread);
    while (!part->thread.stop && part->result == OK) {
        if (part->count == AHEAD || part->has_large_block) {
            thread_wait(&part->thread);
            continue;
        }
        thread_unlock(&part->thread);
        struct buffer block = {0};
        enum err err = make_block(part, &block);
        thread_lock(&part->thread);
        part->has_large_block = block.size > 2 * (size_t)BACKUP_RAW_TARGET;
        if (err == OK)
            part->ring[(part->first + part->count++) % AHEAD] = block;
        else
            buffer_deinit(&block);
        part->result = err;
        if (part->config.wake != NULL) part->config.wake(part->config.wake_ctx);
    }
    part->ended = true;
    if (part->config.wake != NULL) part->config.wake(part->config.wake_ctx);
    thread_unlock(&part->thread);
}

/* ---- the owner's calls ---- */

static void part_free(struct backup_part *part)
{
    end_range(part);
    for (uint32_t i = 0; i < part->count; i++)
        buffer_deinit(&part->ring[(part->first + i) % AHEAD]);
    buffer_deinit(&part->raw);
    buffer_deinit(&part->record);
    free(part);
}

enum err backup_part_open(const struct backup_part_config *config, struct backup_part **part_out)
{
    struct backup_part *part = calloc(1, sizeof *part + config->count * sizeof part->ranges[0]);
    if (part == NULL) return ERR_NOMEM;
    part->config = *config;
    if (config->count > 0)
        memcpy(part->ranges, config->ranges, config->count * sizeof part->ranges[0]);
    part->config.ranges = part->ranges;
    /* a backup takes what the loop and the log leave; clients must not notice it */
    struct thread_config thread = {.name = "backup", .run = work, .ctx = part, .idle = true};
    if (config->background && thread_start(&part->thread, thread) != OK) {
        part_free(part);
        return ERR_NOMEM;
    }
    *part_out = part;
    return OK;
}

enum err backup_part_next(struct backup_part *part, struct buffer *block_out)
{
    ASSERT(block_out->size == 0);
    if (!part->thread.started) {
        if (part->result == OK) part->result = make_block(part, block_out);
        return part->result;
    }
    enum err err = OK;
    thread_lock(&part->thread);
    if (part->count > 0) {
        buffer_deinit(block_out);
        *block_out = part->ring[part->first];
        part->ring[part->first] = (struct buffer){0};
        part->first = (part->first + 1) % AHEAD;
        part->count--;
    } else {
        part->has_large_block = false;
        err = part->result == OK ? ERR_AGAIN : part->result;
    }
    thread_wake(&part->thread);
    thread_unlock(&part->thread);
    return err;
}

bool backup_part_close(struct backup_part *part, bool wait)
{
    if (part->thread.started) {
        thread_ask_stop(&part->thread);
        thread_lock(&part->thread);
        bool ended = part->ended;
        thread_unlock(&part->thread);
        if (!ended && !wait) return false;
        thread_join(&part->thread);
    }
    part_free(part);
    return true;
}
