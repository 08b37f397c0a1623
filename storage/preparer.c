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
static bool has_entries(struct preparer *self)
{
    struct memtable_cursor *cursor = &self->cursor;
    for (struct memtable_entry entry; !memtable_cursor_get(cursor, &entry);) {
        if (cursor->range + 1U == self->ranges) return false;
        memtable_seek(cursor->memtable, cursor->range + 1, bytes_of(NULL, 0), cursor);
    }
    return true;
}

/* Adds entries of one range to the next batch, and returns their weight. The disk reads while they are compressed. */
static uint64_t prepare_some(struct preparer *self, struct kv_read *read, uint64_t most)
{
    struct kv_ahead keys[KV_AHEAD_MAX];
    struct value values[KV_AHEAD_MAX];
    struct memtable_entry entry;
    uint16_t range = self->cursor.range;
    uint64_t weight = 0;
    size_t count = 0;
    for (; count < KV_AHEAD_MAX && weight < most && memtable_cursor_get(&self->cursor, &entry);
        count++) {
        keys[count] = (struct kv_ahead){.key = entry.key, .removes = entry.tombstone};
        values[count] = entry.value;
        weight += entry_weight(&entry);
        memtable_cursor_next(&self->cursor);
    }
    self->ops->read_ahead(read, range, keys, count);
    struct prepared_batch *batch = &self->next;
    for (size_t i = 0; i < count; i++) {
        (void)compression_pack(self->ops->compression(self->kv), range, &values[i], &batch->packed);
        batch->ends.at[batch->ends.count++] = (uint32_t)batch->packed.size;
    }
    if (self->undo != NULL) undo_log_save(self->undo, read, range, keys, count);
    return weight;
}

/* After an error the next batch is still empty. */
static enum err prepare_next(struct preparer *self, uint64_t weight)
{
    struct kv_read *read;
    ASSERT(self->next.ends.count == 0);
    if (!ARRAY_ROOM(&self->next.ends, weight)) return ERR_NOMEM;
    TRY(self->ops->read_begin(self->kv, &read));
    for (uint64_t done = 0;
        done < weight && self->next.packed.size < BATCH_BYTES && has_entries(self);)
        done += prepare_some(self, read, weight - done);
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
    if (preparer->background && has_entries(preparer)) order_next(preparer, weight);
    return OK;
}

bool preparer_take(const struct preparer *preparer, uint64_t number, struct value *value)
{
    const struct prepared_batch *batch = &preparer->current;
    ASSERT(number >= batch->first);
    if (number >= end_of(batch)) return false;
    size_t index = number - batch->first, begin = index == 0 ? 0 : batch->ends.at[index - 1];
    value->is_compressed = batch->ends.at[index] > begin;
    if (value->is_compressed)
        value->bytes = bytes_of(batch->packed.at + begin, batch->ends.at[index] - begin);
    return true;
}
