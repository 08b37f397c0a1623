#include "storage/runs/expiry_list.h"

#include <stdlib.h>

#include "base/check.h"
#include "storage/runs/run_writer.h"

/* An entry's key is the time, big-endian, and then the stored key. */

enum { TIME_SIZE = sizeof(int64_t) };

/* ---- writing ---- */

enum err expiry_list_add(struct expiry_list *list, struct bytes key, const struct value *value)
{
    if (value->expires_ms <= 0) return OK;
    ASSERT(key.size <= RUN_KEY_MAX && list->keys.size < UINT32_MAX);
    struct listed entry = {value->expires_ms, (uint32_t)list->keys.size, (uint32_t)key.size};
    if (!ARRAY_ROOM(&list->entries, 1)) return ERR_NOMEM;
    TRY(buffer_append(&list->keys, key.at, key.size));
    list->entries.at[list->entries.count++] = entry;
    return OK;
}

void expiry_list_deinit(struct expiry_list *list)
{
    buffer_deinit(&list->keys);
    free(list->entries.at);
    *list = (struct expiry_list){0};
}

static int by_time(const void *a, const void *b)
{
    const struct listed *one = a, *other = b;
    if (one->ms != other->ms) return one->ms < other->ms ? -1 : 1;
    return (one->offset > other->offset) - (one->offset < other->offset);
}

static enum err write_entries(
    struct expiry_list *list, struct run_writer *writer, struct kv_write *write)
{
    qsort(list->entries.at, list->entries.count, sizeof *list->entries.at, by_time);
    for (size_t i = 0; i < list->entries.count; i++) {
        const struct listed *entry = &list->entries.at[i];
        uint8_t key[TIME_SIZE + RUN_KEY_MAX];
        store_u64_be(key, (uint64_t)entry->ms);
        memcpy(key + TIME_SIZE, list->keys.at + entry->offset, entry->size);
        TRY(run_writer_add(writer, write, bytes_of(key, TIME_SIZE + entry->size), NULL));
    }
    struct run *run;
    TRY(run_writer_finish(writer, write, &run));
    return run_set_add(runs_edit(write), run);
}

enum err expiry_list_write(struct expiry_list *list, const struct kv_ops *ops,
    struct kv_write *write, uint32_t page_bytes, struct run_info info)
{
    if (list->entries.count == 0) return OK;
    struct run_set *set = runs_edit(write);
    if (set == NULL) return ERR_NOMEM;
    struct run_writer writer = {0};
    info.id = set->next_id++;
    info.is_list = true;
    run_writer_begin(&writer, ops, page_bytes, &info);
    enum err err = write_entries(list, &writer, write);
    run_writer_deinit(&writer);
    expiry_list_deinit(list);
    return err;
}

uint64_t expiry_lists_due(const struct run_stack *stack, int64_t now_ms)
{
    uint8_t time[TIME_SIZE];
    uint64_t due = 0;
    store_u64_be(time, (uint64_t)now_ms);
    for (size_t i = 0; i < stack->lists.count; i++) {
        const struct run *list = stack->lists.at[i];
        due +=
            list->info.entries * run_page_of(list, bytes_of(time, sizeof time)) / list->info.pages;
    }
    return due;
}

/* ---- walking ---- */

static bool is_before(struct run_position one, struct run_position other)
{
    return one.page != other.page ? one.page < other.page : one.entry < other.entry;
}

static bool repeats_skipped(const struct run_stack *stack, const struct list_progress *progress)
{
    return progress->skipped_run != 0 && progress->skipped_run <= stack->dropped;
}

static bool is_due(
    const struct run_stack *stack, const struct list_progress *progress, int64_t until)
{
    return progress->next_ms <= until || (progress->retry_ms != 0 && progress->retry_ms <= until) ||
        repeats_skipped(stack, progress);
}

bool expiry_lists_are_due(const struct run_stack *stack, int64_t until)
{
    for (size_t i = 0; i < stack->lists.count; i++) {
        if (is_due(stack, &stack->lists.at[i]->progress, until)) return true;
    }
    return false;
}

/* For a walk that has reached the present: one that started over earlier would find the keys that it has just
 * removed. */
static void go_back(const struct run_stack *stack, struct list_progress *progress, int64_t until)
{
    if (progress->retry_ms != 0 && progress->retry_ms <= until) {
        progress->next = progress->retried;
        progress->retry_ms = 0;
    } else {
        ASSERT(repeats_skipped(stack, progress));
        progress->next = progress->skipped;
        progress->skipped_run = 0;
    }
    progress->next_ms = 0;
}

static void note_result(const struct run_stack *stack, struct list_progress *progress,
    enum due_result result, int64_t until)
{
    if (result == DUE_HANDED_OUT) {
        if (progress->retry_ms == 0 || is_before(progress->next, progress->retried))
            progress->retried = progress->next;
        if (progress->retry_ms == 0) progress->retry_ms = until + EXPIRED_AGAIN_MS;
    } else if (result == DUE_SKIPPED) {
        if (progress->skipped_run == 0 || is_before(progress->next, progress->skipped))
            progress->skipped = progress->next;
        if (progress->skipped_run == 0)
            progress->skipped_run = stack->runs.at[stack->runs.count - 1]->info.id;
    }
}

/* A damaged page is passed over. That loses no data, because commands check the expiry of each value. */
static bool walk_list(const struct run_stack *stack, struct run *list, const struct due_walk *walk)
{
    struct list_progress *progress = &list->progress;
    struct run_cursor cursor;
    bool waits = false;
    if (progress->next_ms > walk->until) go_back(stack, progress, walk->until);
    for (enum err err = run_resume(&walk->source, list, progress->next, &cursor); err != ERR_AGAIN;
        err = run_next(&walk->source, &cursor)) {
        int64_t ms = err == OK     ? (int64_t)load_u64_be(cursor.key.at)
            : err == ERR_NOT_FOUND ? INT64_MAX
                                   : 0;
        if (!waits) {
            progress->next = cursor.at;
            progress->next.page += err == ERR_UNREADABLE;
            progress->next_ms = ms;
        }
        if (err != OK || ms > walk->until) break;
        struct kv_expiry entry = {ms, stack->range, bytes_skip(cursor.key, TIME_SIZE)};
        enum due_result result = walk->visit(walk->ctx, entry, list->info.owner);
        if (result == DUE_STOPS) return false;
        waits |= result == DUE_WAITS;
        if (waits) continue;
        note_result(stack, progress, result, walk->until);
        progress->next.entry++;
    }
    return true;
}

bool expiry_lists_walk(const struct run_stack *stack, const struct due_walk *walk)
{
    for (size_t i = 0; i < stack->lists.count; i++) {
        struct run *list = stack->lists.at[i];
        if (is_due(stack, &list->progress, walk->until) && !walk_list(stack, list, walk))
            return false;
    }
    return true;
}
