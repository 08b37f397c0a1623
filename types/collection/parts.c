#include "base/progress.h"
#include "types/collection/internal.h"

/* The parts of a large collection: pages, and strings that are too long for them. Only the chunks of
 * paged_string.c are rewritten under their numbers. */

enum { BYTES_PER_STEP = 256 };

struct part_change {
    struct part_change *next;
    uint64_t part;
    struct bytes string; /* none: the part is removed */
};

struct bytes parts_key(const struct parts *parts, uint64_t part, uint8_t at[PART_KEY_SIZE])
{
    memcpy(at, parts->id, VALUE_ID_SIZE);
    store_u64_be(at + VALUE_ID_SIZE, part);
    return bytes_of(at, PART_KEY_SIZE);
}

/* ---- reading ---- */

static bool read_part(struct parts *parts, uint64_t part, struct value *value_out)
{
    uint8_t key[PART_KEY_SIZE];
    if (!work_spend(parts->work, STEPS_TO_READ)) return false;
    enum err err = parts->large
        ? parts->store->get(parts->store, parts_key(parts, part, key), value_out)
        : ERR_NOT_FOUND;
    if (err == OK) return work_spend(parts->work, value_out->bytes.size / BYTES_PER_STEP);
    /* something has named it, so it has to be there */
    return work_fail(parts->work, err == ERR_NOT_FOUND ? ERR_CORRUPT : err);
}

static struct page *open_stored(struct parts *parts, uint64_t part, const struct value *value)
{
    struct page *page = page_open(parts->work, value->bytes);
    if (page == NULL) return NULL;
    page->part = part;
    page->stored = *value;
    return page;
}

struct page *parts_read_page(struct parts *parts, uint64_t part)
{
    struct value value = {0};
    return read_part(parts, part, &value) ? open_stored(parts, part, &value) : NULL;
}

struct page *parts_try_page(struct parts *parts, uint64_t part)
{
    uint8_t key[PART_KEY_SIZE];
    struct value value = {0};
    bool found = work_spend(parts->work, STEPS_TO_READ) &&
        parts->store->get(parts->store, parts_key(parts, part, key), &value) == OK;
    return found ? open_stored(parts, part, &value) : NULL;
}

static bool read_string(struct parts *parts, uint64_t part, struct bytes *string)
{
    struct value piece = {0};
    uint64_t count = parts_of_string(string->size);
    uint8_t *joined = NULL;
    if (count > 1) {
        joined = parts->store->join != NULL ? parts->store->join(parts->store, string->size)
                                            : work_take(parts->work, string->size);
        if (joined == NULL) return work_fail(parts->work, ERR_IO);
    }
    for (uint64_t i = 0; i < count; i++) {
        if (!read_part(parts, part + i, &piece)) return false;
        if (piece.bytes.size != parts_piece_size(string->size, i))
            return work_fail(parts->work, ERR_CORRUPT);
        if (joined != NULL)
            progress_copy(joined + i * VALUE_SIZE_MAX, piece.bytes.at, piece.bytes.size);
    }
    string->at = joined != NULL ? joined : piece.bytes.at;
    return true;
}

bool parts_read_member(struct parts *parts, struct item *item)
{
    if (!item->whole) item->whole = read_string(parts, item->member_part, &item->member);
    return item->whole;
}

bool parts_read_value(struct parts *parts, struct item *item)
{
    return item->value_part == 0 || item->value.at != NULL ||
        read_string(parts, item->value_part, &item->value);
}

/* ---- writing ---- */

static void note_change(struct parts *parts, uint64_t part, struct bytes string)
{
    struct part_change *change = work_take(parts->work, sizeof *change);
    if (change == NULL || !work_spend(parts->work, STEPS_TO_READ)) return;
    *change = (struct part_change){.part = part, .string = string};
    *(parts->changes == NULL ? &parts->changes : parts->changes_end) = change;
    parts->changes_end = &change->next;
}

static uint64_t place(struct parts *parts, struct bytes string)
{
    if (!parts->large || string.size <= NEAR_MAX) return 0;
    uint64_t first = parts->last + 1;
    for (uint64_t i = 0; i < parts_of_string(string.size); i++) {
        note_change(parts, ++parts->last,
            bytes_of(string.at + i * VALUE_SIZE_MAX, parts_piece_size(string.size, i)));
    }
    return first;
}

void parts_place_member(struct parts *parts, struct item *item)
{
    item->whole = true;
    item->member_part = place(parts, item->member);
}

void parts_place_value(struct parts *parts, struct item *item)
{
    if (item->value.at != NULL || item->value.size == 0)
        item->value_part = place(parts, item->value);
}

void parts_drop(struct parts *parts, uint64_t part, size_t size)
{
    for (uint64_t i = 0; part != 0 && i < parts_of_string(size); i++)
        note_change(parts, part + i, bytes_of(NULL, 0));
}

static uint8_t *room_for(struct parts *parts, uint64_t part, size_t size, const struct value *old)
{
    uint8_t key[PART_KEY_SIZE];
    if (parts->work->err != OK) return NULL;
    uint8_t *at = parts->store->put(parts->store, parts_key(parts, part, key), size, old);
    if (at == NULL) work_fail(parts->work, ERR_AGAIN);
    return at;
}

void parts_write(struct parts *parts, uint64_t part, struct bytes bytes)
{
    uint8_t *at = room_for(parts, part, bytes.size, NULL);
    if (at != NULL) progress_copy(at, bytes.at, bytes.size);
}

void parts_write_page(struct parts *parts, const struct page *page)
{
    const struct value *old = page->stored.bytes.size > 0 ? &page->stored : NULL;
    uint8_t *at = room_for(parts, page->part, page_size(page), old);
    if (at != NULL) page_encode(page, at);
}

void parts_write_changes(struct parts *parts)
{
    uint8_t key[PART_KEY_SIZE];
    for (const struct part_change *change = parts->changes;
        change != NULL && parts->work->err == OK; change = change->next) {
        if (change->string.size > 0) {
            parts_write(parts, change->part, change->string);
        } else if (!parts->store->remove(parts->store, parts_key(parts, change->part, key))) {
            work_fail(parts->work, ERR_AGAIN);
        }
    }
    parts->changes = NULL;
}
