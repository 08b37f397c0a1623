#include "modules/search/core/cell.h"

#include <math.h>
#include <stdio.h>

#include "base/hash.h"
#include "modules/search/core/arguments.h"

bool cell_to_number(const struct cell *cell, double *number_out)
{
    if (cell->kind != CELL_NUMBER)
        return cell->kind == CELL_TEXT && number_parse(cell->text, number_out);
    *number_out = cell->number;
    return true;
}

struct bytes number_text(double number, char text_out[NUMBER_TEXT_MAX])
{
    if (fabs(number) < 0x1p63 && number == (double)(int64_t)number) {
        char *end = text_out + NUMBER_TEXT_MAX;
        char *at = decimal_before(end, (uint64_t)fabs(number));
        if (number < 0) *--at = '-';
        return bytes_of(at, (size_t)(end - at));
    }
    /* The sign of a NaN depends on the processor. */
    int size = snprintf(text_out, NUMBER_TEXT_MAX, "%.12g", isnan(number) ? fabs(number) : number);
    return bytes_of(text_out, (size_t)size);
}

size_t cell_copy_size(const struct cell *cell)
{
    if (cell->kind == CELL_TEXT) return round_up(cell->text.size, alignof(struct cell));
    size_t size = 0;
    for (size_t i = 0; cell->kind == CELL_ARRAY && i < cell->count; i++)
        size += sizeof *cell + cell_copy_size(&cell->items[i]);
    return size;
}

struct cell cell_copy_to(uint8_t **room, const struct cell *cell)
{
    struct cell copy = *cell;
    if (cell->kind == CELL_TEXT) {
        copy.text.at = *room;
        bytes_put(*room, cell->text);
        *room += cell_copy_size(cell);
    } else if (cell->kind == CELL_ARRAY) {
        struct cell *items = (struct cell *)(void *)*room;
        *room += cell->count * sizeof *items;
        for (size_t i = 0; i < cell->count; i++)
            items[i] = cell_copy_to(room, &cell->items[i]);
        copy.items = items;
    }
    return copy;
}

struct cell cell_copy(struct work *work, const struct cell *cell)
{
    uint8_t *room = work_take(work, cell_copy_size(cell));
    return room != NULL ? cell_copy_to(&room, cell) : (struct cell){.kind = CELL_NULL};
}

int cell_compare(const struct cell *left, const struct cell *right)
{
    if (!cell_has_value(left) && !cell_has_value(right)) return 0;
    if (left->kind != right->kind) return left->kind < right->kind ? -1 : 1;
    if (left->kind == CELL_TEXT) return bytes_compare(left->text, right->text);
    if (left->kind == CELL_NUMBER) {
        if (left->number < right->number) return -1;
        if (left->number > right->number) return 1;
        return (isnan(left->number) != 0) - (isnan(right->number) != 0);
    }
    for (size_t i = 0; i < left->count && i < right->count; i++) {
        int order = cell_compare(&left->items[i], &right->items[i]);
        if (order != 0) return order;
    }
    return (left->count > right->count) - (left->count < right->count);
}

uint64_t cell_hash(uint64_t seed, const struct cell *cell)
{
    if (cell->kind == CELL_TEXT) return hash64(seed, cell->text);
    /* Adding 0 turns -0 into 0. */
    double number = cell->kind == CELL_NUMBER && !isnan(cell->number) ? cell->number + 0.0 : NAN;
    seed = hash64(~seed, bytes_of(&number, sizeof number));
    for (size_t i = 0; cell->kind == CELL_ARRAY && i < cell->count; i++)
        seed = cell_hash(seed, &cell->items[i]);
    return seed;
}
