#include "storage/checkpoint/preparer.h"

#include <stdlib.h>

#include "base/check.h"
#include "storage/index_id.h"
#include "storage/kv/compression.h"

enum {
    BATCH_BYTES = 8 << 20, /* of compressed values; two batches are in memory */
    RUN_ENTRY_BYTES = 32, /* beside key and value */
};

static uint64_t end_of(const struct prepared_batch *batch)
{
    return batch->first + batch->entries.count;
}

static void batch_clear(struct prepared_batch *batch)
{
    free(batch->entries.at);
    buffer_deinit(&batch->packed);
    *batch = (struct prepared_batch){0};
}

void preparer_start(struct preparer *preparer, const struct memtable *memtable, uint32_t ranges,
    struct undo_log *undo, const struct routing *routing)
{
    ASSERT(preparer->weight == 0);
    batch_clear(&preparer->current);
    batch_clear(&preparer->next);
    preparer->ranges = ranges;
    preparer->undo = undo;
    preparer->routing = *routing;
    memtable_seek(memtable, 0, bytes_of(NULL, 0), &preparer->cursor);
}

void preparer_deinit(struct preparer *preparer)
{
    thread_stop(&preparer->thread);
    free(preparer->reads.at);
    free(preparer->read_ranges.at);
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

static enum run_knowledge knowledge_of(
    const struct preparer *self, const struct memtable_entry *entry)
{
    if (atomic_load_explicit(&self->looks_up, memory_order_relaxed) || memtable_is_settled(entry))
        return RUN_KNOWS;
    return run_is_sample(entry->key) ? RUN_SAMPLES : RUN_GUESSES;
}

/* Fills the next batch with entries of this weight, and decides where they go. */
static enum err route_entries(struct preparer *self, struct kv_read *read, uint64_t most)
{
    struct memtable_cursor cursor = self->cursor;
    struct memtable_entry entry;
    uint64_t weight = 0, run_bytes = 0;
    self->reads.count = self->read_ranges.count = 0;
    uint64_t unit = self->routing.limits->page_bytes / 2; /* plain bytes of a run that weigh 1 */
    while (weight < most && has_entries(self, &cursor) && memtable_cursor_get(&cursor, &entry)) {
        struct prepared_entry *prepared = ARRAY_ADD(&self->next.entries);
        if (prepared == NULL) return ERR_NOMEM;
        *prepared = (struct prepared_entry){
            .weight = (uint32_t)(1 + entry.value.bytes.size / KV_PAGE_SIZE), .reads = true};
        if (routing_takes_run(&self->routing, read, &cursor, &entry)) {
            run_bytes += RUN_ENTRY_BYTES + entry.key.size + entry.value.bytes.size;
            prepared->takes_run = true;
            prepared->knowledge = (uint8_t)knowledge_of(self, &entry);
            prepared->reads = self->undo != NULL || value_lacks_bytes(&entry.value) ||
                (prepared->knowledge != RUN_GUESSES && !memtable_is_settled(&entry));
            prepared->weight = (uint32_t)(run_bytes / unit + prepared->reads);
            run_bytes %= unit;
        }
        if (prepared->reads) {
            if (!ARRAY_ROOM(&self->reads, 1) || !ARRAY_ROOM(&self->read_ranges, 1))
                return ERR_NOMEM;
            self->reads.at[self->reads.count++] =
                (struct kv_ahead){entry.key, entry.tombstone && !prepared->takes_run};
            self->read_ranges.at[self->read_ranges.count++] = entry.range;
        }
        weight += prepared->weight;
        memtable_cursor_next(&cursor);
    }
    return OK;
}

/* Starts the disk reads of the next batch. With `waits` it waits for them, and saves what the entries replace. */
static void read_pages(const struct preparer *self, struct kv_read *read, bool waits)
{
    const uint16_t *ranges = self->read_ranges.at;
    for (size_t done = 0, count; done < self->reads.count; done += count) {
        for (count = 1; count < KV_AHEAD_MAX && done + count < self->reads.count; count++) {
            if (ranges[done + count] != ranges[done]) break;
        }
        const struct kv_ahead *keys = self->reads.at + done;
        self->ops->read_ahead(read, ranges[done], keys, count, waits);
        if (waits && self->undo != NULL) undo_log_save(self->undo, read, ranges[done], keys, count);
    }
}

/* A run has whole values, so a renewal gets the stored bytes. */
static enum err copy_renewed(struct preparer *self, struct kv_read *read,
    const struct memtable_entry *entry, struct prepared_entry *prepared)
{
    struct value old;
    self->ops->decompressor(read)->unpacks = UNPACK_AS_STORED;
    enum err err = self->ops->get(read, entry->range, entry->key, &old);
    self->ops->decompressor(read)->unpacks = UNPACK_ALL;
    prepared->is_packed = true;
    prepared->is_lost = err == ERR_NOT_FOUND || err == ERR_CORRUPT;
    if (prepared->is_lost) return OK;
    if (err == ERR_UNREADABLE && self->ops->block_damaged != NULL)
        self->ops->block_damaged(self->kv, true);
    TRY(err);
    prepared->is_compressed = old.is_compressed;
    return buffer_append(&self->next.packed, old.bytes.at, old.bytes.size);
}

/* Compresses the values of the next batch, which ends early if they are large. *cursor moves behind it. */
static enum err pack_values(
    struct preparer *self, struct kv_read *read, struct memtable_cursor *cursor)
{
    struct compression *compression = self->ops->compression(self->kv);
    struct prepared_batch *batch = &self->next;
    struct memtable_entry entry;
    size_t done = 0;
    while (done < batch->entries.count && batch->packed.size < BATCH_BYTES &&
        has_entries(self, cursor) && memtable_cursor_get(cursor, &entry)) {
        struct prepared_entry *prepared = &batch->entries.at[done++];
        if (!value_lacks_bytes(&entry.value)) {
            /* the records of an index are dense already, and a query reads many */
            prepared->is_packed = prepared->is_compressed = !is_stored_key_of_index(entry.key) &&
                compression_pack(compression, entry.range, &entry.value, &batch->packed)
                    .is_compressed;
        } else if (prepared->takes_run) {
            TRY(copy_renewed(self, read, &entry, prepared));
        }
        prepared->end = (uint32_t)batch->packed.size;
        if (prepared->takes_run && prepared->knowledge != RUN_GUESSES &&
            !memtable_is_settled(&entry)) {
            bool is_old = self->ops->has(read, entry.range, entry.key, NULL) != ERR_NOT_FOUND;
            (void)memtable_settle(cursor->memtable, &entry, is_old);
        }
        memtable_cursor_next(cursor);
    }
    while (batch->entries.count > done)
        self->reads.count -= batch->entries.at[--batch->entries.count].reads;
    return OK;
}

/* The disk reads first, while the writer computes; compression then overlaps with the writer's fsync. After an error
 * the next batch is still empty. */
static enum err prepare_next(struct preparer *self, uint64_t weight)
{
    struct kv_read *read;
    struct memtable_cursor end = self->cursor;
    ASSERT(self->next.entries.count == 0);
    TRY(self->ops->read_begin(self->kv, &read));
    enum err err = route_entries(self, read, weight);
    if (err == OK) read_pages(self, read, false);
    if (err == OK) err = pack_values(self, read, &end);
    if (err == OK) read_pages(self, read, true);
    self->ops->read_end(read);
    if (err == OK) self->cursor = end;
    if (err != OK) batch_clear(&self->next);
    return err;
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
    if (preparer->next.entries.count == 0) TRY(prepare_next(preparer, weight));
    batch_clear(&preparer->current);
    preparer->current = preparer->next;
    preparer->current.first = number;
    preparer->next = (struct prepared_batch){0};
    if (preparer->background && has_entries(preparer, &preparer->cursor))
        order_next(preparer, weight);
    return OK;
}

const struct prepared_entry *preparer_take(
    const struct preparer *preparer, uint64_t number, struct value *value)
{
    const struct prepared_batch *batch = &preparer->current;
    ASSERT(number >= batch->first);
    if (number >= end_of(batch)) return NULL;
    const struct prepared_entry *prepared = &batch->entries.at[number - batch->first];
    size_t begin = number == batch->first ? 0 : prepared[-1].end;
    if (!prepared->is_packed) return prepared;
    value->is_compressed = prepared->is_compressed;
    value->bytes = prepared->is_lost ? bytes_of("", 0)
                                     : bytes_of(batch->packed.at + begin, prepared->end - begin);
    if (prepared->is_lost) value->flags = VALUE_LOST;
    return prepared;
}
