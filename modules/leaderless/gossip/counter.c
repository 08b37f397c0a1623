#include "modules/leaderless/gossip/items_internal.h"

/* A counter has a cell for each node that has added something. Only that node changes the sum, so the newer of two
 * sums has all of the older one. Who deletes the counter notes in each cell how much of it has gone: what the node
 * adds meanwhile is on top of that.
 *
 * A cell that has gone altogether begins again with the next addition, which is its birth. A newer birth wins whole:
 * so a deletion of the cell's earlier life, which arrives late, takes nothing from it, even where all else of that life
 * is forgotten. */

struct cell {
    struct stamp last; /* the newest addition */
    uint64_t born; /* time of the first one */
    int64_t sum;
    uint64_t removed; /* additions up to this time have gone; 0: none */
    int64_t removed_sum; /* that was the sum then */
};

static struct cell load_cell(const uint8_t *row)
{
    const uint8_t *at = row + STAMP_SIZE;
    return (struct cell){
        .last = load_stamp(row),
        .born = load_u64(at),
        .sum = (int64_t)load_u64(at + 8),
        .removed = load_u64(at + 16),
        .removed_sum = (int64_t)load_u64(at + 24),
    };
}

static uint8_t *put_cell(uint8_t *to, const struct cell *cell)
{
    to = put_stamp(to, &cell->last);
    store_u64(to, cell->born);
    store_u64(to + 8, (uint64_t)cell->sum);
    store_u64(to + 16, cell->removed);
    store_u64(to + 24, (uint64_t)cell->removed_sum);
    return to + CELL_SIZE - STAMP_SIZE;
}

static bool cell_shows(const struct cell *cell)
{
    return cell->last.time > cell->removed;
}

bool cells_sound(struct rows cells)
{
    if (!rows_sound(cells, CELL_SIZE)) return false;
    for (size_t i = 0; i < cells.count; i++) {
        struct cell cell = load_cell(cells.at + i * CELL_SIZE);
        if (cell.born > cell.last.time || cell.removed > cell.last.time) return false;
        if (cell.removed == 0 && cell.removed_sum != 0) return false;
    }
    return true;
}

bool cells_show(struct rows cells)
{
    for (size_t i = 0; i < cells.count; i++) {
        struct cell cell = load_cell(cells.at + i * CELL_SIZE);
        if (cell_shows(&cell)) return true;
    }
    return false;
}

/* ---- merging ---- */

static uint8_t *merge_cell(const void *ctx, uint8_t *to, const uint8_t *row_a, const uint8_t *row_b)
{
    (void)ctx;
    if (row_a == NULL || row_b == NULL) {
        return bytes_put(to, bytes_of(row_a != NULL ? row_a : row_b, CELL_SIZE));
    }
    struct cell a = load_cell(row_a), b = load_cell(row_b);
    if (a.born != b.born) return put_cell(to, a.born > b.born ? &a : &b);
    /* equal times have equal sums, but for what a peer makes up */
    int order = stamp_compare(&a.last, &b.last);
    bool newer = order < 0 || (order == 0 && a.sum < b.sum);
    struct cell both = newer ? b : a;
    bool removed =
        a.removed < b.removed || (a.removed == b.removed && a.removed_sum < b.removed_sum);
    both.removed = removed ? b.removed : a.removed;
    both.removed_sum = removed ? b.removed_sum : a.removed_sum;
    return put_cell(to, &both);
}

uint8_t *cells_merge(uint8_t *to, struct rows a, struct rows b)
{
    return rows_merge(to, a, b, CELL_SIZE, merge_cell, NULL);
}

static uint8_t *clear_cell(const void *ctx, uint8_t *to, const uint8_t *row, const uint8_t *none)
{
    const uint64_t *time = ctx;
    (void)none;
    struct cell cell = load_cell(row);
    if (cell.last.time > *time) return put_cell(to, &cell);
    cell.removed = cell.last.time;
    cell.removed_sum = cell.sum;
    return put_cell(to, &cell);
}

uint8_t *cells_clear(uint8_t *to, struct rows cells, uint64_t time)
{
    return rows_merge(to, cells, (struct rows){0}, CELL_SIZE, clear_cell, &time);
}

/* ---- what clients do ---- */

/* There are fewer cells than would leave its range. */
static __int128 total(struct rows cells)
{
    __int128 sum = 0;
    for (size_t i = 0; i < cells.count; i++) {
        struct cell cell = load_cell(cells.at + i * CELL_SIZE);
        sum += (__int128)cell.sum - cell.removed_sum;
    }
    return sum;
}

static int64_t saturated(__int128 sum)
{
    if (sum > INT64_MAX) return INT64_MAX;
    return sum < INT64_MIN ? INT64_MIN : (int64_t)sum;
}

int64_t counter_value(struct bytes stored)
{
    struct record record;
    return saturated(total(items_of(stored, &record).cells));
}

uint8_t *cells_carry(uint8_t *to, struct rows cells, const struct stamp *stamp)
{
    uint8_t row[CELL_SIZE];
    struct cell cell = {.last = *stamp, .born = stamp->time, .sum = saturated(total(cells))};
    put_cell(row, &cell);
    return rows_put(to, (struct rows){.at = row, .count = cells_show(cells)}, CELL_SIZE);
}

/* A total that merging has brought out of the range may come back. */
static bool leaves_range(struct rows cells, int64_t change)
{
    __int128 sum = total(cells) + change;
    return change > 0 ? sum > INT64_MAX : sum < INT64_MIN;
}

/* The cell's sum would leave its range, though the counter does not: others have taken away what this node has added.
 * So the cell begins again with what is left of it, and if that is still too much, as if a part had been removed long
 * ago. False: no cell can have that. */
static bool begin_again(struct cell *cell, int64_t change, uint64_t time)
{
    enum { LONG_AGO = 1 };
    __int128 sum = (__int128)cell->sum - cell->removed_sum + change;
    int64_t kept = saturated(sum);
    __int128 rest = kept - sum;
    if (rest > INT64_MAX || rest < INT64_MIN) return false;
    *cell = (struct cell){.born = time,
        .sum = kept,
        .removed = rest == 0 ? 0 : LONG_AGO,
        .removed_sum = (int64_t)rest};
    return true;
}

enum err counter_add(struct bytes stored, int64_t now_ms, const struct stamp *stamp, int64_t change,
    struct buffer *out)
{
    struct change begun;
    TRY(change_begin(stored, now_ms, RECORD_COUNTER, stamp, &begun));
    if (leaves_range(begun.items.cells, change)) return ERR_FULL;
    struct cell cell = {.born = begun.stamp.time};
    const uint8_t *own = rows_find(begun.items.cells, CELL_SIZE, stamp->node);
    if (own != NULL) {
        struct cell old = load_cell(own);
        if (cell_shows(&old)) cell = old;
    }
    int64_t sum;
    if (!__builtin_add_overflow(cell.sum, change, &sum))
        cell.sum = sum;
    else if (!begin_again(&cell, change, begun.stamp.time))
        return ERR_FULL;
    cell.last = begun.stamp;
    uint8_t row[CELL_SIZE];
    put_cell(row, &cell);
    struct items added = {.cells = {.at = row, .count = 1}};
    uint8_t *to = record_begin(out, &begun.record, begun.record.items.size + ITEMS_MORE);
    if (to == NULL) return ERR_NOMEM;
    record_end(out, items_merge(to, &begun.items, &added));
    return OK;
}
