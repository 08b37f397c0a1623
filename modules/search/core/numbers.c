#include "modules/search/core/numbers.h"

#include <stdlib.h>

#include "base/bits.h"
#include "base/check.h"

/* A number below next_number is in use unless it was given up, so a new document writes nothing here. A window with
 * some given-up numbers has a bitmap of them. When it has no others, the bitmap goes, and the window joins a list of
 * spans. So neither space nor queries pay for the numbers of the past. */

uint32_t bitmap_count(const struct bitmap *bitmap)
{
    return (uint32_t)bits_count(bytes_of(bitmap, sizeof *bitmap));
}

void bitmap_and(struct bitmap *bitmap, const struct bitmap *other)
{
    for (size_t i = 0; i < WINDOW_WORDS; i++)
        bitmap->words[i] &= other->words[i];
}

void bitmap_and_not(struct bitmap *bitmap, const struct bitmap *other)
{
    for (size_t i = 0; i < WINDOW_WORDS; i++)
        bitmap->words[i] &= ~other->words[i];
}

void bitmap_or(struct bitmap *bitmap, const struct bitmap *other)
{
    for (size_t i = 0; i < WINDOW_WORDS; i++)
        bitmap->words[i] |= other->words[i];
}

/* Sets the bits below this offset, and clears the others. */
static void fill_below(struct bitmap *bitmap, uint64_t offset)
{
    size_t full = offset < WINDOW ? offset / 64 : WINDOW_WORDS;
    memset(bitmap->words, 0xff, full * sizeof *bitmap->words);
    memset(bitmap->words + full, 0, (WINDOW_WORDS - full) * sizeof *bitmap->words);
    if (full < WINDOW_WORDS) bitmap->words[full] = (UINT64_C(1) << offset % 64) - 1;
}

static int by_number(const void *left, const void *right)
{
    return (load_u64(left) > load_u64(right)) - (load_u64(left) < load_u64(right));
}

void sort_numbers(uint64_t *at, size_t count)
{
    size_t sorted = 1;
    while (sorted < count && at[sorted - 1] <= at[sorted])
        sorted++;
    if (sorted < count) qsort(at, count, sizeof *at, by_number);
}

size_t lower_bound(const uint64_t *at, size_t count, uint64_t number)
{
    size_t low = 0;
    while (low < count) {
        size_t middle = (low + count) / 2;
        if (at[middle] < number) {
            low = middle + 1;
        } else {
            count = middle;
        }
    }
    return low;
}

/* ---- the numbers in use ---- */

/* The first window of each span and the one behind it, in turn. Spans do not touch, so the array rises. */
struct window_spans {
    uint64_t *at;
    size_t count, capacity;
};

/* NULL: the operation has ended. */
static struct window_spans *empty_windows(struct index *index)
{
    struct search *search = index->search;
    struct value record = {0};
    if (index->empty_windows != NULL) return index->empty_windows;
    struct window_spans *spans = work_take_zeroed(search->work, 1, sizeof *spans);
    if (index->state.next_number - index->state.documents >= WINDOW)
        (void)record_read(search, index_record(index, TABLE_META, META_EMPTY_WINDOWS), &record);
    for (uint64_t window = 0;
        spans != NULL && record.bytes.size > 0 && WORK_ROOM(search->work, spans, 1);)
        spans->at[spans->count++] = window += take_varint(search, &record.bytes);
    if (spans == NULL || !search_expect(search, spans->count % 2 == 0)) return NULL;
    return index->empty_windows = spans;
}

uint64_t numbers_next_window(struct index *index, uint64_t window)
{
    const struct window_spans *spans = empty_windows(index);
    if (spans == NULL || window == NO_WINDOW || !search_ok(index->search)) return NO_WINDOW;
    size_t bound = lower_bound(spans->at, spans->count, window + 1);
    if (bound % 2 == 1) window = spans->at[bound];
    return window < (index->state.next_number + WINDOW - 1) / WINDOW ? window : NO_WINDOW;
}

/* Reads the bitmap of the given-up numbers of a window that is not empty. */
static struct value read_deleted(struct index *index, uint64_t window, struct bitmap *bitmap_out)
{
    struct value record;
    if (record_read(index->search, index_record(index, TABLE_DELETED, window), &record) &&
        search_expect(index->search, record.bytes.size == sizeof *bitmap_out)) {
        memcpy(bitmap_out, record.bytes.at, sizeof *bitmap_out);
    } else {
        *bitmap_out = (struct bitmap){0};
    }
    return record;
}

void numbers_in_use(struct index *index, uint64_t window, struct bitmap *bitmap_out)
{
    struct bitmap gone;
    bool is_empty = numbers_next_window(index, window) != window;
    fill_below(bitmap_out, is_empty ? 0 : index->state.next_number - window * WINDOW);
    if (!is_empty && index->state.documents != index->state.next_number) {
        struct scratch_mark mark = scratch_mark(index->search);
        (void)read_deleted(index, window, &gone);
        scratch_release(index->search, mark);
        bitmap_and_not(bitmap_out, &gone);
    }
    if (is_empty || index->expired == NULL) return;
    number_set_window(index->expired, window, &gone);
    bitmap_and_not(bitmap_out, &gone);
}

uint64_t numbers_count(struct index *index, uint64_t first, uint64_t end)
{
    struct bitmap used, edge;
    uint64_t count = 0;
    if (index->state.documents == index->state.next_number) return end - first;
    for (uint64_t window = first / WINDOW;
        (window = numbers_next_window(index, window)) != NO_WINDOW && window * WINDOW < end;
        window++) {
        numbers_in_use(index, window, &used);
        fill_below(&edge, end - window * WINDOW);
        bitmap_and(&used, &edge);
        fill_below(&edge, first > window * WINDOW ? first - window * WINDOW : 0);
        bitmap_and_not(&used, &edge);
        count += bitmap_count(&used);
    }
    return count;
}

static void note_empty(struct index *index, uint64_t window)
{
    struct work *work = index->search->work;
    struct window_spans *spans = empty_windows(index);
    struct byte_array out = {0};
    if (spans == NULL) return;
    /* a bound that the new span shares with its neighbour ends between them, and goes */
    for (uint64_t bound = window; bound <= window + 1 && WORK_ROOM(work, spans, 1); bound++) {
        uint64_t *at = spans->at + lower_bound(spans->at, spans->count, bound);
        size_t behind = (size_t)(spans->at + spans->count - at);
        if (behind > 0 && *at == bound) {
            memmove(at, at + 1, (behind - 1) * sizeof *at);
            spans->count--;
        } else {
            memmove(at + 1, at, behind * sizeof *at);
            *at = bound;
            spans->count++;
        }
    }
    for (size_t i = 0; i < spans->count; i++)
        append_varint(work, &out, spans->at[i] - (i == 0 ? 0 : spans->at[i - 1]));
    record_put(index->search, index_record(index, TABLE_META, META_EMPTY_WINDOWS),
        byte_array_view(&out), NULL);
}

void numbers_give_up(struct index *index, uint64_t number)
{
    struct record_key key = index_record(index, TABLE_DELETED, number / WINDOW);
    struct bitmap gone;
    struct value old = read_deleted(index, key.number, &gone);
    if (!search_expect(index->search, !bitmap_has(&gone, number % WINDOW))) return;
    bitmap_set(&gone, number % WINDOW);
    if (bitmap_count(&gone) < WINDOW) {
        record_put(index->search, key, bytes_of(&gone, sizeof gone), &old);
    } else {
        record_remove(index->search, key);
        note_empty(index, key.number);
    }
}

/* ---- sets ---- */

struct number_set *number_set_new(const struct index *index)
{
    struct number_set *set = work_take(index->search->work, sizeof *set);
    if (set == NULL) return NULL;
    *set = (struct number_set){
        .search = index->search, .windows = (index->state.next_number + WINDOW - 1) / WINDOW};
    return set;
}

/* Clearing a bitmap costs less than sorting a few numbers for each window, and takes 512 bytes for it. */
static bool is_dense(struct number_set *set, size_t more)
{
    enum { FEW_WINDOWS = 1024, PER_WINDOW = 4, PER_WINDOW_OF_MANY = 16 };
    size_t most = set->windows * (set->windows <= FEW_WINDOWS ? PER_WINDOW : PER_WINDOW_OF_MANY);
    if (set->bitmaps != NULL || set->array.count + more <= most) return set->bitmaps != NULL;
    set->bitmaps = work_take_zeroed(set->search->work, set->windows, sizeof *set->bitmaps);
    for (size_t i = 0; set->bitmaps != NULL && i < set->array.count; i++)
        bitmap_set(&set->bitmaps[set->array.at[i] / WINDOW], set->array.at[i] % WINDOW);
    return set->bitmaps != NULL;
}

void number_set_add(struct number_set *set, uint64_t number)
{
    if (number / WINDOW >= set->windows) {
        (void)search_fail(set->search, ERR_CORRUPT);
    } else if (set->bitmaps != NULL || is_dense(set, 1)) {
        bitmap_set(&set->bitmaps[number / WINDOW], number % WINDOW);
    } else if (WORK_ROOM(set->search->work, &set->array, 1)) {
        set->array.at[set->array.count++] = number;
    }
}

void number_set_add_window(struct number_set *set, uint64_t window, const struct bitmap *bitmap)
{
    ASSERT(window < set->windows);
    if (set->bitmaps != NULL) {
        bitmap_or(&set->bitmaps[window], bitmap);
        return;
    }
    BITMAP_EACH(bitmap, offset)
    number_set_add(set, window * WINDOW + offset);
}

void number_set_finish(struct number_set *set)
{
    uint64_t *at = set->array.at;
    set->count = 0;
    if (set->bitmaps != NULL) {
        for (uint64_t window = 0; window < set->windows; window++)
            set->count += bitmap_count(&set->bitmaps[window]);
        return;
    }
    sort_numbers(at, set->array.count);
    for (size_t i = 0; i < set->array.count; i++) {
        if (i == 0 || at[i] != at[i - 1]) at[set->count++] = at[i];
    }
    set->array.count = set->count;
}

bool number_set_has(const struct number_set *set, uint64_t number)
{
    if (set->bitmaps != NULL) {
        return number / WINDOW < set->windows &&
            bitmap_has(&set->bitmaps[number / WINDOW], number % WINDOW);
    }
    size_t i = lower_bound(set->array.at, set->array.count, number);
    return i < set->array.count && set->array.at[i] == number;
}

uint64_t number_set_next_window(const struct number_set *set, uint64_t window)
{
    if (window >= set->windows) return NO_WINDOW;
    if (set->bitmaps == NULL) {
        size_t i = lower_bound(set->array.at, set->array.count, window * WINDOW);
        return i < set->array.count ? set->array.at[i] / WINDOW : NO_WINDOW;
    }
    while (window < set->windows && bitmap_next(&set->bitmaps[window], 0) == WINDOW)
        window++;
    return window < set->windows ? window : NO_WINDOW;
}

void number_set_window(const struct number_set *set, uint64_t window, struct bitmap *bitmap_out)
{
    ASSERT(window < set->windows);
    if (set->bitmaps != NULL) {
        *bitmap_out = set->bitmaps[window];
        return;
    }
    *bitmap_out = (struct bitmap){0};
    for (size_t i = lower_bound(set->array.at, set->array.count, window * WINDOW);
        i < set->array.count && set->array.at[i] / WINDOW == window; i++)
        bitmap_set(bitmap_out, set->array.at[i] % WINDOW);
}
