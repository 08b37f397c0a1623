#include "modules/leaderless/gossip/items_internal.h"

/* ---- rows ---- */

enum { COUNT_SIZE = 2 };

struct rows rows_get(struct codec_reader *reader, size_t size)
{
    size_t count = codec_get_u16(reader);
    return (struct rows){.at = codec_get_bytes(reader, count * size).at, .count = count};
}

const uint8_t *rows_find(struct rows rows, size_t size, uint16_t node)
{
    for (size_t i = 0; i < rows.count; i++) {
        const uint8_t *row = rows.at + i * size;
        if (row_node(row) == node) return row;
    }
    return NULL;
}

bool rows_sound(struct rows rows, size_t size)
{
    uint16_t last = 0;
    for (size_t i = 0; i < rows.count; i++) {
        const uint8_t *row = rows.at + i * size;
        if (row_node(row) <= last || row_time(row) == 0) return false;
        last = row_node(row);
    }
    return true;
}

uint8_t *rows_put(uint8_t *to, struct rows rows, size_t size)
{
    store_u16(to, (uint16_t)rows.count);
    return bytes_put(to + COUNT_SIZE, bytes_of(rows.at, rows.count * size));
}

uint8_t *rows_merge(
    uint8_t *to, struct rows a, struct rows b, size_t size, rows_merge_fn merge, const void *ctx)
{
    uint8_t *end = to + COUNT_SIZE;
    const uint8_t *row_a = a.at, *row_b = b.at;
    while (a.count + b.count > 0) {
        bool from_a = b.count == 0 || (a.count > 0 && row_node(row_a) <= row_node(row_b));
        bool from_b = a.count == 0 || (b.count > 0 && row_node(row_b) <= row_node(row_a));
        end = merge(ctx, end, from_a ? row_a : NULL, from_b ? row_b : NULL);
        if (from_a) {
            row_a += size;
            a.count--;
        }
        if (from_b) {
            row_b += size;
            b.count--;
        }
    }
    store_u16(to, (uint16_t)((size_t)(end - to - COUNT_SIZE) / size));
    return end;
}

/* ---- all of them ---- */

bool items_open(struct bytes stored, struct items *items_out)
{
    *items_out = (struct items){0};
    if (stored.size == 0) return true;
    struct codec_reader reader = {.rest = stored};
    items_out->cells = rows_get(&reader, CELL_SIZE);
    items_out->heard = rows_get(&reader, STAMP_SIZE);
    items_out->members = reader.rest;
    return !reader.failed;
}

static bool is_nothing(const struct items *items)
{
    return items->cells.count + items->heard.count == 0;
}

bool items_sound(const struct items *items)
{
    return !is_nothing(items) && cells_sound(items->cells) && members_sound(items);
}

uint8_t *items_merge(uint8_t *to, const struct items *a, const struct items *b)
{
    if (is_nothing(a) && is_nothing(b)) return to;
    to = cells_merge(to, a->cells, b->cells);
    to = heard_merge(to, a->heard, b->heard);
    return members_merge(to, a, b);
}

uint8_t *items_clear(uint8_t *to, const struct items *items, uint64_t time)
{
    if (is_nothing(items)) return to;
    to = cells_clear(to, items->cells, time);
    /* what was heard of and is no member has been removed */
    return members_clear(rows_put(to, items->heard, STAMP_SIZE), items->members, time);
}

static struct stamp newest_row(struct rows rows, size_t size, struct stamp newest)
{
    for (size_t i = 0; i < rows.count; i++) {
        struct stamp stamp = load_stamp(rows.at + i * size);
        if (stamp_compare(&stamp, &newest) > 0) newest = stamp;
    }
    return newest;
}

struct stamp items_newest(const struct items *items, struct stamp least)
{
    return newest_row(items->heard, STAMP_SIZE, newest_row(items->cells, CELL_SIZE, least));
}
