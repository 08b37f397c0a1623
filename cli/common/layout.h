#ifndef CLI_COMMON_LAYOUT_H
#define CLI_COMMON_LAYOUT_H

#include <stdio.h>

/* Tables and sentences on standard output, fitted to the width of the terminal. Output that goes to a pipe or a file
 * has no width: each row and each sentence stays one line there. All text must be printable ASCII. */

enum { LAYOUT_COLUMNS_MAX = 9, LAYOUT_CELL_SIZE = 272 };

struct layout_column {
    const char *title;
    int least; /* width, as long as the table fits with it */
    bool right; /* right-aligned, for numbers */
};

struct layout_row {
    char cells[LAYOUT_COLUMNS_MAX][LAYOUT_CELL_SIZE]; /* an empty one prints as "-" */
    const char *tints[LAYOUT_COLUMNS_MAX]; /* escape sequences; NULL: plain */
    bool continues; /* continues the row above: empty cells stay blank */
};

#define LAYOUT_CELL(row, column, ...)                                                              \
    (void)snprintf((row)->cells[column], LAYOUT_CELL_SIZE, __VA_ARGS__)

struct layout_table {
    const struct layout_column *columns;
    int column_count;
    size_t row_count;
    /* Fills a zeroed row; called several times for each. False: the row is left out. */
    bool (*fill)(const void *ctx, size_t index, struct layout_row *row);
    const void *ctx;
    bool colour;
};

bool layout_fits(const struct layout_table *table);
/* A table that does not fit is printed in parts, one below the other, each with the first column. */
void layout_print(const struct layout_table *table);

/* What is printed to stdout between these two is wrapped at spaces. */
struct layout_wrap {
    FILE *real; /* NULL: nothing is wrapped */
    char *text;
    size_t size;
};
void layout_wrap_begin(struct layout_wrap *wrap);
void layout_wrap_end(struct layout_wrap *wrap);

#endif
