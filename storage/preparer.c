#include "storage/preparer.h"

#include <stdlib.h>

#include "base/check.h"
#include "storage/compression.h"

enum { BATCH_BYTES = 8 << 20 }; /* of compressed values; two batches are in memory */

static uint64_t end_of(const struct prepared_batch *batch)
{
    return batch->first + batch->ends.count;
}

static void batch_clear(struct prepared_batch *batch)
{
    free(batch->ends.at);
    buffer_deinit(&batch->packed);
    *batch = (struct prepared_batch){0};
}

void preparer_start(struct preparer *preparer, const struct memtable *memtable, uint32_t ranges,
    struct undo_log *undo)
{
    ASSERT(preparer->weight == 0);
    batch_clear(&preparer->current);
    batch_clear(&preparer->next);
    preparer->ranges = ranges;
    preparer->undo = undo;
    memtable_seek(memtable, 0, bytes_of(NULL, 0), &preparer->cursor);
}

void preparer_deinit(struct preparer *preparer)
{
    thread_stop(&preparer->thread);
    batch_clear(&preparer->current);
    batch_clear(&preparer->next);
}

/* Moves the cursor past ranges that have no more entries. */
static bool has_entries(const struct preparer *self, struct memtable_cursor *cursor)
{
    for (struct memtable_entry entry; !memtable_cursor_get(cursor, &entry);) {
        if (cursor->range + 1U == self->ranges) return false;
        memtable_seek(cursor->memtable, cursor->range + 1, bytes_of(NULL, 0), cursor);
    }
    return true;
}

/* Starts the disk reads for entries of this weight. With `waits` it waits for them, and saves what they replace. */
static void read_pages(const struct preparer *self, struct kv_read *read,
    struct memtable_cursor cursor, uint64_t weight, bool waits)
{
    for (uint64_t done = 0; done < weight && has_entries(self, &cursor);) {
        struct kv_ahead keys[KV_AHEAD_MAX];
        struct memtable_entry entry;
        size_t count = 0;
        while (count < KV_AHEAD_MAX && done < weight && memtable_cursor_get(&cursor, &entry)) {
            keys[count++] = (struct kv_ahead){.key = entry.key, .removes = entry.tombstone};
            done += entry_weight(&entry);
            memtable_cursor_next(&cursor);
        }
        self->ops->read_ahead(read, cursor.range, keys, count, waits);
        if (waits && self->undo != NULL) undo_log_save(self->undo, read, cursor.range, keys, count);
    }
}

/* Fills the next batch, and returns its weight. */
static uint64_t compress_values(struct preparer *self, uint64_t most)
{
    struct compression *compression = self->ops->compression(self->kv);
    struct prepared_batch *batch = &self->next;
    struct memtable_entry entry;
    uint64_t weight = 0;
    while (weight < most && batch->packed.size < BATCH_BYTES && has_entries(self, &self->cursor) &&
        memtable_cursor_get(&self->cursor, &entry)) {
        if (!entry.value.is_compressed && !value_lacks_bytes(&entry.value))
            (void)compression_pack(compression, entry.range, &entry.value, &batch->packed);
        batch->ends.at[batch->ends.count++] = (uint32_t)batch->packed.size;
        weight += entry_weight(&entry);
        memtable_cursor_next(&self->cursor);
    }
    return weight;
}

/* The disk reads first, while the writer computes; compression then overlaps with the writer's fsync. After an error
 * the next batch is still empty. */
static enum err prepare_next(struct preparer *self, uint64_t weight)
{
    struct kv_read *read;
    struct memtable_cursor first = self->cursor;
    ASSERT(self->next.ends.count == 0);
    if (!ARRAY_ROOM(&self->next.ends, weight)) return ERR_NOMEM;
    TRY(self->ops->read_begin(self->kv, &read));
    read_pages(self, read, first, weight, false);
    read_pages(self, read, first, compress_values(self, weight), true);
    self->ops->read_end(read);
    return OK;
}

static bool prepare_in_background(void *ctx)
{
    struct preparer *self = ctx;
    uint64_t weight = self->weight;
    if (weight == 0) return false;
    thread_unlock(&self->thread);
    (void)!prepare_next(self, weight); /* preparer_advance() tries again, and reports the error */
    thread_lock(&self->thread);
    self->weight = 0;
    thread_wake(&self->thread);
    return true;
}

static void order_next(struct preparer *self, uint64_t weight)
{
    struct thread_config config = {
        .name = "checkpoint-prep", .step = prepare_in_background, .ctx = self};
    if (!self->thread.started && thread_start(&self->thread, config) != OK) return;
    thread_lock(&self->thread);
    self->weight = weight;
    thread_wake(&self->thread);
    thread_unlock(&self->thread);
}

enum err preparer_advance(struct preparer *preparer, uint64_t number, uint64_t weight)
{
    if (number < end_of(&preparer->current)) return OK;
    ASSERT(number == end_of(&preparer->current));
    thread_lock(&preparer->thread);
    while (preparer->weight != 0)
        thread_wait(&preparer->thread);
    thread_unlock(&preparer->thread);
    if (preparer->next.ends.count == 0) TRY(prepare_next(preparer, weight));
    batch_clear(&preparer->current);
    preparer->current = preparer->next;
    preparer->current.first = number;
    preparer->next = (struct prepared_batch){0};
    if (preparer->background && has_entries(preparer, &preparer->cursor))
        order_next(preparer, weight);
    return OK;
}

bool preparer_take(const struct preparer *preparer, uint64_t number, struct value *value)
{
    const struct prepared_batch *batch = &preparer->current;
    ASSERT(number >= batch->first);
    if (number >= end_of(batch)) return false;
    size_t index = number - batch->first, begin = index == 0 ? 0 : batch->ends.at[index - 1];
    if (batch->ends.at[index] == begin) return true;
    value->is_compressed = true;
    value->bytes = bytes_of(batch->packed.at + begin, batch->ends.at[index] - begin);
    return true;
}
