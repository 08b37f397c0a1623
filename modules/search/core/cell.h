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

enum { NUMBER_TEXT_MAX = 32 };
/* Writes a whole number without an exponent, and any other with 12 digits, as Redis' search does. */
struct bytes number_text(double number, char text_out[NUMBER_TEXT_MAX]);
/* Returns a copy in the work's memory; CELL_NULL if the work has ended. */
struct cell cell_copy(struct work *work, const struct cell *cell);
/* A total order: returns a number below, at or above 0. Absent and null cells are equal, and come first. */
int cell_compare(const struct cell *left, const struct cell *right);

#endif
