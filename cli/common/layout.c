#define _GNU_SOURCE
#include "cli/common/layout.h"

#include <limits.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/text.h"
#include "cli/common/screen.h"

enum { GAP = 2, LABEL_MAX = 12 };

#define PLAIN "\033[0m"

static int terminal_width(void)
{
    unsigned columns, rows;
    return screen_size(&columns, &rows) ? (int)columns : INT_MAX;
}

/* ---- tables ---- */

static bool fill(const struct layout_table *table, size_t index, struct layout_row *row)
{
    *row = (struct layout_row){0};
    if (!table->fill(table->ctx, index, row)) return false;
    for (int i = 0; i < table->column_count && !row->continues; i++) {
        if (row->cells[i][0] == '\0') row->cells[i][0] = '-';
    }
    return true;
}

/* Returns the width of the whole table. */
static int measure(const struct layout_table *table, bool roomy, int widths[LAYOUT_COLUMNS_MAX])
{
    struct layout_row row;
    int total = -GAP;
    ASSERT(table->column_count > 1 && table->column_count <= LAYOUT_COLUMNS_MAX);
    for (int i = 0; i < table->column_count; i++) {
        widths[i] = (int)strlen(table->columns[i].title);
        if (roomy && table->columns[i].least > widths[i]) widths[i] = table->columns[i].least;
    }
    for (size_t index = 0; index < table->row_count; index++) {
        if (!fill(table, index, &row)) continue;
        for (int i = 0; i < table->column_count; i++) {
            if ((int)strlen(row.cells[i]) > widths[i]) widths[i] = (int)strlen(row.cells[i]);
        }
    }
    for (int i = 0; i < table->column_count; i++)
        total += GAP + widths[i];
    return total;
}

bool layout_fits(const struct layout_table *table)
{
    int widths[LAYOUT_COLUMNS_MAX];
    return measure(table, false, widths) <= terminal_width();
}

/* Prints the first column, and those from `first` up to `end`. */
static void print_row(const struct layout_table *table, const struct layout_row *row,
    const int *widths, int first, int end)
{
    while (end > first && row->cells[end - 1][0] == '\0')
        end--;
    if (end == first) return;
    for (int i = 0; i < end; i = i == 0 ? first : i + 1) {
        const char *tint = table->colour ? row->tints[i] : NULL;
        int pad = widths[i] - (int)strlen(row->cells[i]);
        int before = table->columns[i].right ? pad : 0;
        printf("%*s%s%s%s%*s", before, "", tint != NULL ? tint : "", row->cells[i],
            tint != NULL ? PLAIN : "", i + 1 < end ? pad - before + GAP : 0, "");
    }
    putchar('\n');
}

void layout_print(const struct layout_table *table)
{
    int widths[LAYOUT_COLUMNS_MAX] = {0}, most = terminal_width();
    struct layout_row head = {0}, row;
    if (measure(table, true, widths) > most) (void)measure(table, false, widths);
    for (int i = 0; i < table->column_count; i++)
        LAYOUT_CELL(&head, i, "%s", table->columns[i].title);
    for (int first = 1, end = 1; first < table->column_count; first = end) {
        int used = widths[0] + GAP + widths[end++];
        while (end < table->column_count && used + GAP + widths[end] <= most)
            used += GAP + widths[end++];
        if (first > 1) putchar('\n');
        print_row(table, &head, widths, first, end);
        for (size_t index = 0; index < table->row_count; index++) {
            if (fill(table, index, &row)) print_row(table, &row, widths, first, end);
        }
    }
}

/* ---- sentences ---- */

/* The bytes of the line that fit into `room` columns, up to a space if there is one. Colours take no room. */
static size_t fitting(struct bytes line, int room)
{
    size_t size = 0, space = 0;
    for (bool in_colour = false; size < line.size; size++) {
        in_colour |= line.at[size] == '\033';
        if (line.at[size] == ' ') space = size;
        if (in_colour) {
            in_colour = line.at[size] != 'm';
        } else if (room-- == 0) {
            return space > 0 ? space : size;
        }
    }
    return size;
}

/* A line that begins with a label and several spaces goes on below the text, not below the label. */
static void print_wrapped(struct bytes line, int width)
{
    const uint8_t *gap = memmem(line.at, line.size < LABEL_MAX ? line.size : LABEL_MAX, "  ", 2);
    size_t indent = gap != NULL && width > 2 * LABEL_MAX ? (size_t)(gap - line.at) : 0;
    while (indent > 0 && indent < LABEL_MAX && indent < line.size && line.at[indent] == ' ')
        indent++;
    int margin = 0;
    do {
        size_t size = fitting(line, width - margin);
        printf("%*s%.*s\n", margin, "", (int)size, (const char *)line.at);
        while (size < line.size && line.at[size] == ' ')
            size++;
        line = bytes_skip(line, size);
        margin = (int)indent;
    } while (line.size > 0);
}

/* The GNU C library lets a program assign to stdout. Without memory the terminal wraps the lines. */
void layout_wrap_begin(struct layout_wrap *wrap)
{
    *wrap = (struct layout_wrap){0};
    FILE *memory = terminal_width() < INT_MAX ? open_memstream(&wrap->text, &wrap->size) : NULL;
    if (memory == NULL) return;
    wrap->real = stdout;
    stdout = memory;
}

void layout_wrap_end(struct layout_wrap *wrap)
{
    if (wrap->real == NULL) return;
    (void)fclose(stdout); /* what it could take is printed */
    stdout = wrap->real;
    struct bytes rest = bytes_of(wrap->text, wrap->text != NULL ? wrap->size : 0);
    for (struct bytes line; text_line(&rest, &line);)
        print_wrapped(line, terminal_width());
    free(wrap->text);
}
