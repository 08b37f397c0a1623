#ifndef MODULES_SEARCH_CORE_CELL_H
#define MODULES_SEARCH_CORE_CELL_H

#include "modules/search/core/search.h"

/* A value in a result or an expression. It borrows its text and its items. */

enum cell_kind {
    CELL_ABSENT, /* the document has no such field */
    CELL_NULL,
    CELL_NUMBER,
    CELL_TEXT,
    CELL_ARRAY,
};

struct cell {
    enum cell_kind kind;
    union {
        double number;
        struct bytes text;
        struct {
            const struct cell *items;
            size_t count;
        };
    };
};

static inline struct cell cell_of_number(double number)
{
    return (struct cell){.kind = CELL_NUMBER, .number = number};
}

static inline struct cell cell_of_text(struct bytes text)
{
    return (struct cell){.kind = CELL_TEXT, .text = text};
}

/* Returns whether the cell is neither absent nor null. */
static inline bool cell_has_value(const struct cell *cell)
{
    return cell->kind > CELL_NULL;
}

/* False: the cell is neither a number nor the text of one. */
bool cell_to_number(const struct cell *cell, double *number_out);

enum { NUMBER_TEXT_MAX = 32 };
/* Writes a whole number without an exponent, and any other with 12 digits, as Redis' search does. */
struct bytes number_text(double number, char text_out[NUMBER_TEXT_MAX]);
/* Returns a copy in the work's memory; CELL_NULL if the work has ended. */
struct cell cell_copy(struct work *work, const struct cell *cell);
/* Returns the bytes that cell_copy_to() needs for the text or the items, a multiple of 8. */
size_t cell_copy_size(const struct cell *cell);
/* Returns a copy in the memory at *room, which is aligned for a cell, and moves *room behind it. */
struct cell cell_copy_to(uint8_t **room, const struct cell *cell);
/* A total order: returns a number below, at or above 0. Absent and null cells are equal, and come first. Then come
 * numbers with NaN as the last, texts, and arrays. */
int cell_compare(const struct cell *left, const struct cell *right);
/* Cells that compare as equal have the same hash. */
uint64_t cell_hash(uint64_t seed, const struct cell *cell);

#endif
