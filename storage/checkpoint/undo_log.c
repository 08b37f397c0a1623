#define _GNU_SOURCE
#include "storage/checkpoint/undo_log.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/array.h"
#include "base/buffer.h"
#include "base/check.h"
#include "base/file.h"
#include "base/list.h"
#include "storage/kv/engine_meta.h"
#include "storage/runs/kv_runs.h"

/* The file is a series of runs, each with sorted records of one range:
 *   u16 size of the key | u32 size of the value | key | the value in its stored form, whose checksum covers the key
 *
 * A writer lists a run, or pins the store, before it commits. A reader looks at both after it has taken its snapshot.
 * So the reader knows of every change that its snapshot has. */

enum { RECORD_HEADER = 6, FLUSH_BYTES = 1 << 20 };

struct undo_run {
    uint64_t at, end;
    uint16_t range;
};

struct undo_log {
    const struct kv_ops *ops;
    struct kv *kv;
    int file;
    uint32_t holders; /* the owner's */
    uint64_t file_size; /* the checkpoint's */
    atomic_bool is_saving;

    pthread_mutex_t lock; /* for the next three */
    ARRAY(struct undo_run) runs;
    struct kv_read *pinned;
    enum err failed; /* the store could not be pinned */

    /* the reader's */
    struct kv_read *own;
    struct kv_read *read; /* `own` or `pinned`; NULL: paused */
    struct list cursors;

    struct {
        uint64_t version; /* higher ones were written later */
        uint64_t keys, keys_least;
    } ranges[];
};

/* The next record of a run. */
struct head {
    struct undo_run rest; /* behind the record */
    struct buffer key;
    uint32_t value_size;
};

struct undo_cursor {
    struct undo_log *log;
    struct list_link link;
    uint16_t range;
    bool is_whole; /* it began at the start of the range */
    uint64_t returned;
    struct buffer key, value; /* as last returned; at first, the key to begin with */
    size_t runs_seen;
    ARRAY(struct head) heap;
    void *store; /* NULL: paused */
    enum err found; /* of the store's entry: */
    struct bytes stored_key;
    struct value stored;
};

/* ---- the owner ---- */

/* False: the range may have versions above its index. A range that is being installed is not read at all. */
static bool note_range(struct undo_log *log, uint16_t range)
{
    struct range_meta meta = {0};
    enum err err = meta_get_range(log->ops, log->own, range, &meta);
    bool is_known = (err == OK || err == ERR_NOT_FOUND) && meta.whole_from <= meta.index;
    log->ranges[range].version = is_known ? meta.index : UINT64_MAX;
    if (log->ops->counts(log->own, range, kv_add_count, &log->ranges[range].keys) != OK)
        log->ranges[range].keys = 0;
    uint64_t keys = log->ranges[range].keys, guesses = runs_guesses(log->own, range);
    log->ranges[range].keys_least = keys > guesses ? keys - guesses : 0;
    return is_known || (meta.flags & RANGE_META_INSTALLING) != 0;
}

enum err undo_log_open(const struct kv_ops *ops, struct kv *kv, uint32_t ranges, const char *folder,
    struct undo_log **log_out)
{
    struct undo_log *log = calloc(1, sizeof *log + ranges * sizeof *log->ranges);
    enum err err = log == NULL ? ERR_NOMEM : ops->read_begin(kv, &log->own);
    if (err != OK) {
        free(log);
        return err;
    }
    log->ops = ops;
    log->kv = kv;
    log->file = folder != NULL ? file_open_temporary(folder) : memfd_create("undo", MFD_CLOEXEC);
    log->holders = 1;
    log->is_saving = true;
    pthread_mutex_init(&log->lock, NULL);
    for (uint32_t range = 0; range < ranges; range++) {
        if (!note_range(log, (uint16_t)range)) undo_log_pin(log);
    }
    ops->read_reset(log->own);
    *log_out = log;
    return OK;
}

void undo_log_finish(struct undo_log *log)
{
    ASSERT(log->cursors.count == 0);
    pthread_mutex_lock(&log->lock);
    log->is_saving = false;
    log->failed = ERR_CLOSED;
    log->ops->read_end(log->pinned);
    log->pinned = NULL;
    pthread_mutex_unlock(&log->lock);
}

void undo_log_close(struct undo_log *log)
{
    undo_log_finish(log);
    log->ops->read_end(log->own);
    undo_log_release(log);
}

struct undo_log *undo_log_hold(struct undo_log *log)
{
    if (log != NULL) log->holders++;
    return log;
}

void undo_log_release(struct undo_log *log)
{
    if (log == NULL || --log->holders > 0) return;
    if (log->file >= 0) close(log->file);
    pthread_mutex_destroy(&log->lock);
    free(log->runs.at);
    free(log);
}

uint64_t undo_log_keys(const struct undo_log *log, uint16_t range)
{
    return log->ranges[range].keys;
}

/* ---- writers ---- */

void undo_log_pin(struct undo_log *log)
{
    pthread_mutex_lock(&log->lock);
    if (log->is_saving) log->failed = log->ops->read_begin(log->kv, &log->pinned);
    log->is_saving = false;
    pthread_mutex_unlock(&log->lock);
}

static enum err add_old_value(const struct undo_log *log, struct kv_read *read, uint16_t range,
    struct bytes key, struct buffer *records)
{
    struct value old;
    enum err err = log->ops->get(read, range, key, &old);
    if (err != OK) return err == ERR_NOT_FOUND ? OK : err;
    if (old.version > log->ranges[range].version) return OK;
    size_t size = kv_value_size(&old);
    uint8_t *at = buffer_reserve(records, RECORD_HEADER + key.size + size);
    if (at == NULL) return ERR_NOMEM;
    store_u16(at, (uint16_t)key.size);
    store_u32(at + 2, (uint32_t)size);
    memcpy(at + RECORD_HEADER, key.at, key.size);
    kv_value_encode(at + RECORD_HEADER + key.size, range, key, &old);
    buffer_wrote(records, RECORD_HEADER + key.size + size);
    return OK;
}

static enum err append_run(struct undo_log *log, uint16_t range, struct bytes records)
{
    TRY(file_write_all(log->file, records));
    pthread_mutex_lock(&log->lock);
    struct undo_run *run = ARRAY_ADD(&log->runs);
    if (run != NULL) *run = (struct undo_run){log->file_size, log->file_size + records.size, range};
    pthread_mutex_unlock(&log->lock);
    log->file_size += records.size;
    return run != NULL ? OK : ERR_NOMEM;
}

void undo_log_save(struct undo_log *log, struct kv_read *read, uint16_t range,
    const struct kv_ahead *keys, size_t count)
{
    struct buffer records = {0};
    for (size_t i = 0; i < count && log->is_saving; i++) {
        enum err err = add_old_value(log, read, range, keys[i].key, &records);
        if (err == OK && records.size >= (i + 1 == count ? 1 : FLUSH_BYTES)) {
            err = append_run(log, range, buffer_view(&records));
            buffer_reset(&records, SIZE_MAX);
        }
        if (err != OK) undo_log_pin(log);
    }
    buffer_deinit(&records);
}

/* ---- the reader ---- */

static enum err read_into(struct buffer *buffer, int file, uint64_t offset, size_t size)
{
    buffer_reset(buffer, FLUSH_BYTES);
    void *at = buffer_reserve(buffer, size);
    if (at == NULL) return ERR_NOMEM;
    buffer_wrote(buffer, size);
    return pread(file, at, size, (off_t)offset) == (ssize_t)size ? OK : ERR_IO;
}

static enum err copy_into(struct buffer *buffer, struct bytes bytes)
{
    buffer_reset(buffer, FLUSH_BYTES);
    return buffer_append(buffer, bytes.at, bytes.size);
}

static enum err read_head(struct head *head, int file)
{
    TRY(read_into(&head->key, file, head->rest.at, RECORD_HEADER));
    uint64_t key_at = head->rest.at + RECORD_HEADER, key_size = load_u16(head->key.at);
    head->value_size = load_u32(head->key.at + 2);
    head->rest.at = key_at + key_size + head->value_size;
    return head->rest.at <= head->rest.end ? read_into(&head->key, file, key_at, key_size) : ERR_IO;
}

static bool is_before(const struct head *head, const struct head *other)
{
    return bytes_compare(buffer_view(&head->key), buffer_view(&other->key)) < 0;
}

/* Moves the run at the top of the heap to its next record. */
static enum err advance_top(struct undo_cursor *cursor)
{
    struct head *heap = cursor->heap.at;
    if (heap->rest.at < heap->rest.end) {
        TRY(read_head(heap, cursor->log->file));
    } else {
        buffer_deinit(&heap->key);
        heap[0] = heap[--cursor->heap.count];
    }
    struct head moved = heap[0];
    size_t hole = 0;
    for (size_t child = 1; child < cursor->heap.count; hole = child, child = 2 * hole + 1) {
        if (child + 1 < cursor->heap.count && is_before(&heap[child + 1], &heap[child])) child++;
        if (!is_before(&heap[child], &moved)) break;
        heap[hole] = heap[child];
    }
    heap[hole] = moved;
    return OK;
}

/* A new run has an empty key, so it goes to the top of the heap, and is advanced like one that was passed. */
static enum err add_new_runs(struct undo_cursor *cursor)
{
    const struct undo_log *log = cursor->log;
    for (; cursor->runs_seen < log->runs.count; cursor->runs_seen++) {
        if (log->runs.at[cursor->runs_seen].range != cursor->range) continue;
        if (!ARRAY_ROOM(&cursor->heap, 1)) return ERR_NOMEM;
        for (size_t hole = cursor->heap.count++; hole > 0; hole = (hole - 1) / 2)
            cursor->heap.at[hole] = cursor->heap.at[(hole - 1) / 2];
        cursor->heap.at[0] = (struct head){.rest = log->runs.at[cursor->runs_seen]};
    }
    return OK;
}

static enum err resume(struct undo_cursor *cursor)
{
    struct undo_log *log = cursor->log;
    if (log->read == NULL) TRY(log->ops->read_renew(log->own));
    pthread_mutex_lock(&log->lock);
    if (log->read == NULL) log->read = log->pinned != NULL ? log->pinned : log->own;
    enum err err = log->failed != OK ? log->failed : add_new_runs(cursor);
    pthread_mutex_unlock(&log->lock);
    TRY(err);
    TRY(log->ops->cursor_open(log->read, cursor->range, &cursor->store));
    cursor->found = log->ops->cursor_seek(
        cursor->store, buffer_view(&cursor->key), &cursor->stored_key, &cursor->stored);
    return OK;
}

void undo_log_pause(struct undo_log *log)
{
    LIST_EACH (&log->cursors, struct undo_cursor, link, cursor) {
        log->ops->cursor_close(cursor->store);
        cursor->store = NULL;
    }
    log->ops->read_reset(log->own);
    log->read = NULL;
}

enum err undo_cursor_open(
    struct undo_log *log, uint16_t range, struct bytes first, struct undo_cursor **cursor_out)
{
    struct undo_cursor *cursor = calloc(1, sizeof *cursor);
    if (cursor == NULL || copy_into(&cursor->key, first) != OK) {
        free(cursor);
        return ERR_NOMEM;
    }
    cursor->log = log;
    cursor->range = range;
    cursor->is_whole = first.size == 0;
    list_append(&log->cursors, &cursor->link);
    *cursor_out = cursor;
    return OK;
}

void undo_cursor_drop_value(struct undo_cursor *cursor)
{
    buffer_reset(&cursor->value, FLUSH_BYTES);
}

void undo_cursor_close(struct undo_cursor *cursor)
{
    cursor->log->ops->cursor_close(cursor->store);
    list_remove(&cursor->link);
    if (cursor->log->cursors.count == 0) undo_log_pause(cursor->log);
    for (size_t i = 0; i < cursor->heap.count; i++)
        buffer_deinit(&cursor->heap.at[i].key);
    free(cursor->heap.at);
    buffer_deinit(&cursor->key);
    buffer_deinit(&cursor->value);
    free(cursor);
}

static bool is_passed(const struct undo_cursor *cursor, struct bytes key)
{
    return key.size == 0 || bytes_compare(key, buffer_view(&cursor->key)) < (cursor->returned > 0);
}

/* The version of a damaged value cannot be trusted, so such a value is reported. */
static bool skips_stored(const struct undo_cursor *cursor)
{
    if (cursor->found == OK && cursor->stored.version > cursor->log->ranges[cursor->range].version)
        return true;
    return (cursor->found == OK || cursor->found == ERR_CORRUPT) &&
        is_passed(cursor, cursor->stored_key);
}

/* The store must have an entry. */
static bool is_saved_first(const struct undo_cursor *cursor)
{
    return cursor->heap.count > 0 &&
        bytes_compare(buffer_view(&cursor->heap.at->key), cursor->stored_key) <= 0;
}

enum err undo_cursor_next(
    struct undo_cursor *cursor, struct bytes *key_out, struct value *value_out)
{
    const struct undo_log *log = cursor->log;
    if (cursor->store == NULL) TRY(resume(cursor));
    const struct head *top = cursor->heap.at;
    while (cursor->heap.count > 0 && is_passed(cursor, buffer_view(&top->key)))
        TRY(advance_top(cursor));
    /* what is skipped beyond the next saved key would be read again after each pause */
    while (skips_stored(cursor) && !is_saved_first(cursor))
        cursor->found = log->ops->cursor_next(cursor->store, &cursor->stored_key, &cursor->stored);
    bool has_stored = cursor->found == OK || cursor->found == ERR_CORRUPT;
    if (!has_stored && cursor->found != ERR_NOT_FOUND) return cursor->found;
    bool is_saved = has_stored ? is_saved_first(cursor) : cursor->heap.count > 0;
    if (!is_saved && !has_stored) {
        bool lacks_keys =
            cursor->is_whole && cursor->returned < log->ranges[cursor->range].keys_least;
        return lacks_keys ? ERR_UNREADABLE : ERR_NOT_FOUND;
    }
    cursor->returned++;
    TRY(copy_into(&cursor->key, is_saved ? buffer_view(&top->key) : cursor->stored_key));
    *key_out = buffer_view(&cursor->key);
    if (is_saved) {
        TRY(read_into(&cursor->value, log->file, top->rest.at - top->value_size, top->value_size));
        return kv_value_decode(cursor->range, *key_out, buffer_view(&cursor->value), value_out);
    }
    TRY(cursor->found);
    TRY(copy_into(&cursor->value, cursor->stored.bytes));
    *value_out = cursor->stored;
    value_out->bytes = buffer_view(&cursor->value);
    return OK;
}
