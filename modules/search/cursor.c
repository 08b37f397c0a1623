#include "modules/search/cursor.h"

/* The record META_CURSORS lists the cursors of a bucket, each as the members of its struct in little-endian u64s. The
 * rows of a cursor are one run of bytes, which begins on a page of its own in TABLE_CURSORS: for each row a u64 size
 * and its bytes, regardless of the ends of pages. A page is deleted once it is read, and the list with the last
 * cursor. */

enum { PAGE_BYTES = 16 << 10, PAGE_STEPS = 64, TENDED_PAGES_MAX = 256 };

static const struct record_key list_key = {0, TABLE_META, META_CURSORS};

static struct record_key page_key(uint64_t page)
{
    return (struct record_key){0, TABLE_CURSORS, page};
}

static uint64_t pages_for(uint64_t size)
{
    return round_up(size, PAGE_BYTES) / PAGE_BYTES;
}

/* ---- the list ---- */

struct cursor_list {
    struct value stored;
    ARRAY(struct cursor) cursors; /* by rising position */
};

/* Returns the list in search->scratch. It is empty if the operation has ended. */
static struct cursor_list list_load(struct search *search)
{
    struct cursor_list list = {};
    if (!record_read(search, list_key, &list.stored)) return list;
    size_t count = list.stored.bytes.size / sizeof(struct cursor);
    if (!search_expect(search, count > 0 && list.stored.bytes.size % sizeof(struct cursor) == 0) ||
        !WORK_ROOM(search->scratch, &list.cursors, count + 1))
        return list;
    bytes_put(list.cursors.at, list.stored.bytes);
    for (size_t i = 0; i < count; i++) {
        const struct cursor *cursor = &list.cursors.at[i];
        if (!search_expect(search, cursor->position < cursor->end && cursor->end <= INT64_MAX))
            return list;
    }
    list.cursors.count = count;
    return list;
}

/* Leaves out the cursors that are at their end. */
static void list_save(struct search *search, struct cursor_list *list)
{
    struct cursor *cursors = list->cursors.at;
    size_t count = 0;
    for (size_t i = 0; i < list->cursors.count; i++)
        if (cursors[i].position < cursors[i].end) cursors[count++] = cursors[i];
    if (count == 0) {
        record_remove(search, list_key);
    } else {
        record_put(search, list_key, bytes_of(cursors, count * sizeof *cursors),
            list->stored.bytes.size > 0 ? &list->stored : NULL);
    }
}

static struct cursor *list_find(const struct cursor_list *list, uint64_t id)
{
    for (size_t i = 0; i < list->cursors.count; i++)
        if (list->cursors.at[i].id == id) return &list->cursors.at[i];
    return NULL;
}

static bool has_expired(const struct cursor *cursor, int64_t now_ms)
{
    return (int64_t)cursor->expires_ms <= now_ms;
}

uint32_t cursors_count(struct search *search, uint32_t index)
{
    struct cursor_list list = list_load(search);
    uint32_t count = 0;
    for (size_t i = 0; i < list.cursors.count; i++) {
        count += (index == 0 || list.cursors.at[i].index == index) &&
            !has_expired(&list.cursors.at[i], search->store->now_ms);
    }
    return count;
}

bool cursor_load(struct search *search, uint32_t index, uint64_t id, struct cursor *cursor_out)
{
    struct cursor_list list = list_load(search);
    const struct cursor *found = list_find(&list, id);
    if (found == NULL || found->index != index || has_expired(found, search->store->now_ms))
        return false;
    *cursor_out = *found;
    return true;
}

/* ---- writing ---- */

static void append_to_pages(struct search *search, struct cursor_rows *rows, struct bytes bytes)
{
    while (bytes.size > 0) {
        size_t used = rows->size % PAGE_BYTES, room = PAGE_BYTES - used;
        if (used == 0) {
            uint8_t *page = work_take(search->work, PAGE_BYTES);
            if (page == NULL || !WORK_ROOM(search->work, &rows->pages, 1)) return;
            rows->pages.at[rows->pages.count++] = page;
        }
        struct bytes piece = bytes_take(&bytes, bytes.size < room ? bytes.size : room);
        bytes_put(rows->pages.at[rows->pages.count - 1] + used, piece);
        rows->size += piece.size;
    }
}

void cursor_rows_add(struct search *search, struct cursor_rows *rows, struct bytes row)
{
    uint64_t size = row.size;
    append_to_pages(search, rows, bytes_of(&size, sizeof size));
    append_to_pages(search, rows, row);
}

void cursor_create(struct search *search, struct cursor *cursor, const struct cursor_rows *rows)
{
    if (cursors_count(search, (uint32_t)cursor->index) >= CURSORS_MAX) {
        (void)search_refuse(
            search, "Too many cursors allocated for index: it can have %d", CURSORS_MAX);
    }
    struct cursor_list list = list_load(search);
    if (!search_ok(search) || !WORK_ROOM(search->scratch, &list.cursors, 1)) return;
    size_t count = list.cursors.count;
    uint64_t first = count > 0 ? pages_for(list.cursors.at[count - 1].end) : 0;
    while (list_find(&list, cursor->id) != NULL)
        cursor->id++;
    cursor->position = first * PAGE_BYTES;
    cursor->end = cursor->position + rows->size;
    list.cursors.at[list.cursors.count++] = *cursor;
    list_save(search, &list);
    for (size_t i = 0; i < rows->pages.count && search_spend(search, PAGE_STEPS); i++) {
        size_t size = i + 1 < rows->pages.count ? PAGE_BYTES : rows->size - i * PAGE_BYTES;
        record_put(search, page_key(first + i), bytes_of(rows->pages.at[i], size), NULL);
    }
}

/* Moves a cursor forward, and deletes the pages that it no longer needs. */
static void advance(struct search *search, struct cursor *cursor, uint64_t position)
{
    uint64_t end = position == cursor->end ? pages_for(position) : position / PAGE_BYTES;
    for (uint64_t page = cursor->position / PAGE_BYTES; page < end && search_spend(search, 8);
        page++)
        record_remove(search, page_key(page));
    cursor->position = position;
}

void cursor_save(struct search *search, const struct cursor *cursor)
{
    struct cursor_list list = list_load(search);
    struct cursor *stored = list_find(&list, cursor->id);
    if (stored == NULL) return;
    struct cursor old = *stored;
    *stored = *cursor;
    list_save(search, &list);
    advance(search, &old, cursor->position);
}

static bool has_index(const struct catalog *catalog, uint64_t number)
{
    for (size_t i = 0; i < catalog->indexes.count; i++)
        if (catalog->indexes.at[i].number == number) return true;
    return false;
}

int64_t cursors_tend(struct search *search, const struct catalog *catalog, int64_t now_ms)
{
    struct cursor_list list = list_load(search);
    uint64_t pages_left = TENDED_PAGES_MAX;
    int64_t next_ms = 0;
    for (size_t i = 0; i < list.cursors.count; i++) {
        struct cursor *cursor = &list.cursors.at[i];
        bool is_dead = has_expired(cursor, now_ms) || !has_index(catalog, cursor->index);
        if (is_dead && pages_left > 0) {
            uint64_t first = cursor->position / PAGE_BYTES, pages = pages_for(cursor->end) - first;
            bool fits = pages <= pages_left;
            advance(search, cursor, fits ? cursor->end : (first + pages_left) * PAGE_BYTES);
            pages_left -= fits ? pages : pages_left;
            /* Its position may be inside a row now, so it must stay dead for a leader with an earlier clock. */
            cursor->expires_ms = 0;
        }
        int64_t due_ms = is_dead ? now_ms : (int64_t)cursor->expires_ms;
        if (cursor->position < cursor->end && (next_ms == 0 || due_ms < next_ms)) next_ms = due_ms;
    }
    /* The writes above may have moved the stored list. */
    list.stored = (struct value){};
    if (pages_left < TENDED_PAGES_MAX) list_save(search, &list);
    return next_ms;
}

/* ---- reading ---- */

/* Appends the cursor's next bytes. `page` has the unread bytes of the last page that was read. */
static void read_bytes(struct search *search, struct cursor *cursor, struct bytes *page,
    uint64_t size, struct byte_array *bytes)
{
    while (size > 0 && search_expect(search, size <= cursor->end - cursor->position)) {
        if (page->size == 0) {
            struct bytes stored = record_must_get(search, page_key(cursor->position / PAGE_BYTES));
            size_t used = cursor->position % PAGE_BYTES;
            if (!search_expect(search, stored.size > used && stored.size <= PAGE_BYTES)) return;
            *page = bytes_skip(stored, used);
        }
        struct bytes piece = bytes_take(page, size < page->size ? size : page->size);
        append_bytes(search->scratch, bytes, piece);
        cursor->position += piece.size;
        size -= piece.size;
    }
}

void cursor_read(struct search *search, struct cursor *cursor,
    void (*each)(void *ctx, struct bytes row), void *ctx)
{
    struct scratch_mark mark = scratch_mark(search);
    struct bytes page = {};
    struct byte_array row = {};
    for (uint64_t i = 0; i < cursor->batch && cursor->position < cursor->end; i++) {
        row.count = 0;
        read_bytes(search, cursor, &page, sizeof(uint64_t), &row);
        uint64_t size = row.count == sizeof size ? load_u64(row.at) : 0;
        row.count = 0;
        read_bytes(search, cursor, &page, size, &row);
        if (!search_spend(search, 2 + size / (PAGE_BYTES / PAGE_STEPS))) break;
        each(ctx, byte_array_view(&row));
    }
    scratch_release(search, mark);
}
