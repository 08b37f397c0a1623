#define _GNU_SOURCE
#include "cli/top/top.h"

#include <ctype.h>
#include <stdio.h>
#include <time.h>

#include "base/escape.h"
#include "cli/common/key_text.h"

/* A frame as lines: the verdict, the sums, and tables that share the rows which are left.
 *
 * Every line goes through end_line(), which lets only printable ASCII out. So a byte is a column, and nothing that a
 * client has named can steer the terminal. */

enum { PLAIN_ROWS = 10, ROOMY_ROWS = 32, NAME_WIDTH_MAX = 20, CELL_LEAST = 8 };

#define BOLD "1"
#define HEADING "7"
#define GOOD "1;32"
#define POOR "1;33"
#define BAD "1;31"

struct drawing {
    const json_t *frame;
    struct top_look look;
    struct buffer *out;
    struct buffer line;
    unsigned rows; /* so far */
    int name_width; /* of nodes */
};

/* ---- figures ---- */

static struct figure rate_text(const json_t *object, const char *name)
{
    struct figure figure = {"-"};
    double rate = real_of(object, name);
    if (json_is_number(json_object_get(object, name))) {
        snprintf(figure.text, sizeof figure.text,
            rate < 9.95 && rate != (double)(int)rate ? "%.1f" : "%.0f", rate);
    }
    return figure;
}

static struct figure micros_text(const json_t *object, const char *name)
{
    struct figure figure = {"-"};
    double us = real_of(object, name), value = us < 999.5 ? us : us < 999500 ? us / 1e3 : us / 1e6;
    if (us > 0) {
        snprintf(figure.text, sizeof figure.text, "%.*f %s", value < 9.95 ? 1 : 0, value,
            us < 999.5        ? "us"
                : us < 999500 ? "ms"
                              : "s");
    }
    return figure;
}

static struct figure seconds_text(const json_t *object, const char *name)
{
    struct figure figure = {"-"};
    double seconds = real_of(object, name);
    if (json_is_number(json_object_get(object, name))) {
        snprintf(figure.text, sizeof figure.text, seconds < 120 ? "%.0f s" : "%.0f min",
            seconds < 120 ? seconds : seconds / 60);
    }
    return figure;
}

static struct figure bytes_text(const json_t *object, const char *name)
{
    if (!json_is_number(json_object_get(object, name))) return (struct figure){"-"};
    return cli_bytes(real_of(object, name));
}

/* ---- lines ---- */

/* Ends the line, which is cut to fit. A heading goes across the screen. */
static void end_line(struct drawing *drawing, const char *style)
{
    struct bytes line = buffer_view(&drawing->line);
    size_t columns = drawing->look.columns;
    bool styled = style != NULL && drawing->look.colors;
    while (line.size > 0 && line.at[line.size - 1] == ' ')
        line.size--;
    if (drawing->look.rows == 0 || drawing->rows < drawing->look.rows) {
        size_t width =
            line.size > columns || (styled && strcmp(style, HEADING) == 0) ? columns : line.size;
        if (styled) buffer_printf(drawing->out, "\033[%sm", style);
        for (size_t i = 0; i < width; i++) {
            uint8_t byte = i < line.size ? line.at[i] : ' ';
            if (byte < ' ' || byte > '~') byte = '?';
            if (line.size > columns && i + 3 >= columns) byte = '.';
            (void)!buffer_append(drawing->out, &byte, 1); /* `out` remembers */
        }
        buffer_printf(drawing->out, styled ? "\033[m\n" : "\n");
    }
    drawing->rows++;
    buffer_reset(&drawing->line, SIZE_MAX);
}

/* Ends a line that may go on in `more` others, broken at blanks. */
static void end_sentence(struct drawing *drawing, const char *style, unsigned more)
{
    struct buffer all = drawing->line;
    struct bytes rest = buffer_view(&all);
    drawing->line = (struct buffer){0};
    for (bool last = false; !last; more--) {
        size_t size = rest.size, columns = drawing->look.columns;
        const uint8_t *blank =
            size > columns && more > 0 ? memrchr(rest.at, ' ', columns + 1) : NULL;
        last = blank == NULL;
        if (!last) size = (size_t)(blank - rest.at) + 1;
        (void)!buffer_append(&drawing->line, rest.at, size); /* then it is left out */
        rest = bytes_skip(rest, size);
        end_line(drawing, style);
    }
    buffer_deinit(&all);
}

/* Appends a text in `width` columns, and a gap. A long one loses its middle: names tend to differ at their end. */
static void put_cell(struct drawing *drawing, struct bytes text, int width)
{
    if (text.size == 0) text = bytes_of_text("-");
    const char *at = (const char *)text.at;
    if (width < CELL_LEAST) width = CELL_LEAST;
    int tail = (width - 3) / 2, head = width - 3 - tail;
    if (text.size <= (size_t)width) {
        buffer_printf(&drawing->line, "%-*.*s  ", width, (int)text.size, at);
    } else {
        buffer_printf(&drawing->line, "%.*s...%.*s  ", head, at, tail, at + text.size - tail);
    }
}

static void put_text(struct drawing *drawing, const char *text, int width)
{
    put_cell(drawing, bytes_of_text(text), width);
}

/* The same for a text whose start matters most. */
static void put_start(struct drawing *drawing, const char *text, int width)
{
    if (width < CELL_LEAST || strlen(text) <= (size_t)width) {
        put_text(drawing, text, width);
    } else {
        buffer_printf(&drawing->line, "%.*s...  ", width - 3, text);
    }
}

/* The cell NODE; without a row, its heading. */
static void put_nodes(struct drawing *drawing, const json_t *row)
{
    const json_t *nodes = json_object_get(row, "nodes");
    const char *first = json_string_value(json_array_get(nodes, 0));
    char several[32];
    snprintf(several, sizeof several, "%zu nodes", json_array_size(nodes));
    const char *text = json_array_size(nodes) == 1 && first != NULL ? first : several;
    put_text(drawing, row == NULL ? "NODE" : text, drawing->name_width);
}

/* The width of a cell that gets what `others` leave, up to `most`. */
static int width_left(const struct drawing *drawing, int others, int most)
{
    int left = (int)drawing->look.columns - others;
    return left < most ? left : most;
}

static const json_t *list_in(const struct drawing *drawing, const char *name)
{
    return json_object_get(drawing->frame, name);
}

/* What stands for an empty list. Nodes begin to count when they are first asked. */
static const char *why_none(const struct drawing *drawing)
{
    if (real_of(drawing->frame, "seconds") == 0) return "(nothing counted yet)";
    return json_array_size(list_in(drawing, "ranges")) > 0 ? "(none stands out)" : "(none)";
}

/* ---- tables: each function puts the row at `index`, or the heading ---- */

#define HEAD SIZE_MAX

static const char *put_node(struct drawing *drawing, size_t index)
{
    static const char format[] = "%-9s %10s %7s %7s %5s %9s %9s";
    const json_t *node = json_array_get(list_in(drawing, "nodes"), index);
    put_text(drawing, index == HEAD ? "NODE" : text_of(node, "name"), drawing->name_width);
    if (index == HEAD) {
        buffer_printf(&drawing->line, format, "STATE", "COMMANDS/S", "P50", "P99", "LEADS",
            "MEMORY", "DISK FREE");
        return NULL;
    }
    const char *state = text_of(node, "state");
    bool alive = strcmp(state, "alive") == 0;
    bool known = !json_is_null(json_object_get(node, "commands_per_second"));
    bool counted = json_is_null(json_object_get(node, "not_counted"));
    buffer_printf(&drawing->line, format,
        !alive                 ? state
            : known || counted ? "up"
                               : "no answer",
        rate_text(node, "commands_per_second").text, micros_text(node, "p50_us").text,
        micros_text(node, "p99_us").text, rate_text(node, "leads").text,
        bytes_text(node, "memory_bytes").text, bytes_text(node, "disk_free").text);
    return alive && (known || counted) ? NULL : BAD;
}

static const char *put_move(struct drawing *drawing, size_t index)
{
    static const char format[] = "%8s %8s %8s %7s  %s";
    const json_t *move = json_array_get(list_in(drawing, "moves"), index);
    bool head = index == HEAD, paused = is_true(move, "paused");
    const char *standing = paused ? "paused" : number_of(move, "bytes_done") == 0 ? "waits" : NULL;
    buffer_printf(&drawing->line, "%-5s %-5s  ", head ? "MOVES" : "range",
        head ? "" : rate_text(move, "range").text);
    put_text(drawing, head ? "FROM" : text_of(move, "from"), drawing->name_width);
    put_text(drawing, head ? "TO" : text_of(move, "to"), drawing->name_width);
    if (head) {
        buffer_printf(&drawing->line, format, "DONE", "LEFT", "RATE/S", "ENDS IN", "WHY");
    } else {
        buffer_printf(&drawing->line, format, bytes_text(move, "bytes_done").text,
            bytes_text(move, "bytes_left").text,
            standing != NULL ? standing : bytes_text(move, "rate").text,
            seconds_text(move, "eta_seconds").text, is_true(move, "repair") ? "repair" : "balance");
    }
    return NULL;
}

static const char *put_slow(struct drawing *drawing, size_t index)
{
    enum { ADDRESS_WIDTH = 21 };
    const json_t *slow = json_array_get(list_in(drawing, "slow"), index);
    bool head = index == HEAD, named = json_string_length(json_object_get(slow, "name")) > 0;
    put_start(drawing, head ? "SLOW LOG" : text_of(slow, "command"),
        width_left(drawing, 21 + drawing->name_width + ADDRESS_WIDTH, 80));
    buffer_printf(&drawing->line, "%7s %7s  ",
        head ? "TOOK" : micros_text(slow, "duration_us").text,
        head ? "AGO" : seconds_text(slow, "age_seconds").text);
    put_nodes(drawing, slow);
    put_text(drawing, head ? "CLIENT" : text_of(slow, named ? "name" : "address"), ADDRESS_WIDTH);
    return NULL;
}

static const char *put_command(struct drawing *drawing, size_t index)
{
    static const char format[] = "%7s %7s %10s";
    const json_t *command = json_array_get(list_in(drawing, "commands"), index);
    put_text(drawing, index == HEAD ? "SLOWEST COMMANDS" : text_of(command, "name"),
        width_left(drawing, 28, 28));
    if (index == HEAD) {
        buffer_printf(&drawing->line, format, "LONGEST", "MEAN", "CALLS/S");
    } else {
        buffer_printf(&drawing->line, format, micros_text(command, "max_us").text,
            micros_text(command, "mean_us").text, rate_text(command, "per_second").text);
    }
    return NULL;
}

static void put_key_name(struct drawing *drawing, const json_t *key, int width)
{
    struct buffer name = {0}, word = {0};
    (void)key_text_get_member(key, "key", &name); /* a missing name is shown as empty */
    escape_word(&word, buffer_view(&name));
    put_cell(drawing, buffer_view(&word), width);
    buffer_deinit(&name);
    buffer_deinit(&word);
}

/* Keys, and beside them ranges. */
static const char *put_key(struct drawing *drawing, size_t index)
{
    enum { BUCKET_WIDTH = 8, FIGURES = 18, RANGE_WIDTH = 29 };
    const json_t *keys = list_in(drawing, "keys"), *key = json_array_get(keys, index);
    const json_t *range = json_array_get(list_in(drawing, "ranges"), index);
    int width = width_left(drawing, 2 + BUCKET_WIDTH + FIGURES + RANGE_WIDTH, 60);
    bool head = index == HEAD;
    if (head || key != NULL) {
        if (head) put_text(drawing, "BUSIEST KEYS", width);
        if (!head) put_key_name(drawing, key, width);
        put_text(drawing, head ? "BUCKET" : text_of(key, "bucket"), BUCKET_WIDTH);
        buffer_printf(&drawing->line, "%7s %8s",
            head ? "USES/S" : rate_text(key, "per_second").text,
            head ? "WRITES/S" : rate_text(key, "writes_per_second").text);
    } else {
        const char *none =
            json_is_null(keys) ? "(not shown: needs permission for MONITOR)" : why_none(drawing);
        buffer_printf(
            &drawing->line, "%-*s", width + 2 + BUCKET_WIDTH + FIGURES, index == 0 ? none : "");
    }
    if (head) {
        buffer_printf(&drawing->line, " | %-6s %7s  %s", "RANGES", "USES/S", "LEADER");
    } else if (range != NULL) {
        buffer_printf(&drawing->line, " | %-6s %7s  ", rate_text(range, "range").text,
            rate_text(range, "per_second").text);
        put_text(drawing, text_of(range, "leader"),
            (int)drawing->look.columns - (int)buffer_view(&drawing->line).size);
    }
    return NULL;
}

static const char *put_client(struct drawing *drawing, size_t index)
{
    enum { USER_WIDTH = 8, FIGURES = 19 };
    const json_t *client = json_array_get(list_in(drawing, "clients"), index);
    bool head = index == HEAD, http = text_is(client, "protocol", "http");
    int address_width = drawing->look.columns < 120 ? 21 : 32;
    int width =
        width_left(drawing, address_width + USER_WIDTH + drawing->name_width + 8 + FIGURES, 40);
    put_text(drawing, head ? "BUSIEST CLIENTS" : text_of(client, "address"), address_width);
    put_text(drawing, head ? "NAME" : http ? "(HTTP)" : text_of(client, "name"), width);
    put_text(drawing, head ? "USER" : text_of(client, "user"), USER_WIDTH);
    put_nodes(drawing, client);
    buffer_printf(&drawing->line, "%10s %8s",
        head ? "COMMANDS/S" : rate_text(client, "per_second").text,
        head ? "WRITES/S" : rate_text(client, "writes_per_second").text);
    return NULL;
}

static const char *put_thread(struct drawing *drawing, size_t index)
{
    const json_t *thread = json_array_get(list_in(drawing, "threads"), index);
    put_nodes(drawing, thread);
    if (index == HEAD) {
        buffer_printf(&drawing->line, "%-8s  %s", "THREAD", "BUSY");
    } else {
        put_text(drawing, text_of(thread, "name"), 8);
        buffer_printf(&drawing->line, "%3.0f%%", 100 * real_of(thread, "busy"));
    }
    return NULL;
}

struct table_kind {
    const char *list, *beside; /* of the frame; the second may be NULL */
    /* Returns the row's style, or NULL. */
    const char *(*put)(struct drawing *drawing, size_t index);
    const char *withheld; /* its only row if the list is null */
    bool always; /* it is there also if the list is empty */
    unsigned share; /* of rows, where not all fit */
};

static const struct table_kind tables[] = {
    {"nodes", NULL, put_node, NULL, false, 5},
    {"threads", NULL, put_thread, NULL, false, 1},
    {"moves", NULL, put_move, NULL, false, 1},
    {"slow", NULL, put_slow, "(not shown: needs permission for SLOWLOG GET)", false, 1},
    {"commands", NULL, put_command, NULL, true, 1},
    {"keys", "ranges", put_key, "", true, 2},
    {"clients", NULL, put_client, "(not shown: needs permission for CLIENT LIST)", true, 1},
};
enum { TABLES = sizeof tables / sizeof *tables };

/* Returns the table's only row if it has no others; NULL: it has, or is not shown. */
static const char *remark_of(const struct drawing *drawing, const struct table_kind *table)
{
    const json_t *list = list_in(drawing, table->list);
    if (json_is_null(list)) return table->withheld;
    return json_array_size(list) == 0 && table->always ? why_none(drawing) : NULL;
}

static size_t rows_of(const struct drawing *drawing, const struct table_kind *table)
{
    size_t rows = json_array_size(list_in(drawing, table->list));
    size_t beside = table->beside == NULL ? 0 : json_array_size(list_in(drawing, table->beside));
    if (beside > rows) rows = beside;
    return rows == 0 && remark_of(drawing, table) != NULL ? 1 : rows;
}

/* Gives each table a row and then its share, in turn, while there is room. `above`: lines before its first row. */
static void share_rows(const struct drawing *drawing, unsigned above, size_t rows_out[TABLES])
{
    bool plain = drawing->look.rows == 0, grew = true;
    size_t room = drawing->look.rows > drawing->rows ? drawing->look.rows - drawing->rows : 0;
    for (size_t i = 0; i < TABLES; i++) {
        size_t all = rows_of(drawing, &tables[i]);
        bool whole = tables[i].put == put_node || all < PLAIN_ROWS;
        rows_out[i] = plain ? (whole ? all : PLAIN_ROWS) : all > 0 && room > above;
        if (!plain && rows_out[i] > 0) room -= above + 1;
    }
    while (!plain && grew) {
        grew = false;
        for (size_t i = 0; i < TABLES; i++) {
            size_t more = rows_out[i] == 0 ? 0 : rows_of(drawing, &tables[i]) - rows_out[i];
            if (more > tables[i].share) more = tables[i].share;
            if (more > room) more = room;
            rows_out[i] += more;
            room -= more;
            grew |= more > 0;
        }
    }
}

static void draw_tables(struct drawing *drawing)
{
    size_t rows[TABLES];
    bool roomy = drawing->look.rows == 0 || drawing->look.rows >= ROOMY_ROWS;
    share_rows(drawing, roomy ? 2 : 1, rows);
    for (size_t i = 0; i < TABLES; i++) {
        const struct table_kind *table = &tables[i];
        const char *remark = table->beside == NULL ? remark_of(drawing, table) : NULL;
        size_t all = rows_of(drawing, table);
        if (rows[i] == 0) continue;
        if (roomy) end_line(drawing, NULL);
        table->put(drawing, HEAD);
        end_line(drawing, HEADING);
        for (size_t row = 0; row < rows[i]; row++) {
            const char *style = NULL;
            if (remark != NULL) {
                buffer_printf(&drawing->line, "%s", remark);
            } else if (table->put == put_node && rows[i] < all && row + 1 == rows[i]) {
                buffer_printf(&drawing->line, "(%zu more: duramen status lists all)", all - row);
            } else {
                style = table->put(drawing, row);
            }
            end_line(drawing, style);
        }
    }
}

/* ---- the first lines ---- */

static void draw_verdict(struct drawing *drawing)
{
    const json_t *verdict = json_object_get(drawing->frame, "verdict");
    const char *state = text_of(verdict, "state");
    const char *advice = json_string_value(json_object_get(verdict, "advice"));
    buffer_printf(&drawing->line, "%s - %s.", state, text_of(verdict, "why"));
    if (advice != NULL && advice[0] != '\0')
        buffer_printf(&drawing->line, " %c%s.", toupper((unsigned char)advice[0]), advice + 1);
    end_sentence(drawing,
        strcmp(state, "OK") == 0             ? GOOD
            : strcmp(state, "DEGRADED") == 0 ? POOR
                                             : BAD,
        2);
}

static void put_time(struct drawing *drawing)
{
    char text[32];
    struct tm parts;
    time_t seconds = (time_t)(number_of(drawing->frame, "at_ms") / 1000);
    strftime(text, sizeof text, "%H:%M:%S UTC", gmtime_r(&seconds, &parts));
    buffer_printf(&drawing->line, "%s", text);
}

static void draw_sums(struct drawing *drawing)
{
    const json_t *frame = drawing->frame, *moves = json_object_get(frame, "moves_total");
    put_time(drawing);
    buffer_printf(&drawing->line, "   %s commands/s   p99 %s   from %s%s",
        rate_text(frame, "commands_per_second").text, micros_text(frame, "p99_us").text,
        text_of(frame, "node"), drawing->look.rows > 0 ? "   q quits" : "");
    end_line(drawing, BOLD);
    if (number_of(moves, "copies") == 0) return;
    buffer_printf(&drawing->line, "Replicas to move: %s, %s left at %s/s",
        rate_text(moves, "copies").text, bytes_text(moves, "bytes_left").text,
        bytes_text(moves, "rate").text);
    if (json_is_number(json_object_get(moves, "eta_seconds")))
        buffer_printf(&drawing->line, ", about %s", seconds_text(moves, "eta_seconds").text);
    end_line(drawing, NULL);
}

/* Living members whose commands, keys and clients are not in the tables. */
static void draw_missing(struct drawing *drawing)
{
    size_t count = 0;
    JSON_EACH (list_in(drawing, "nodes"), node) {
        const char *why = json_string_value(json_object_get(node, "not_counted")),
                   *state = text_of(node, "state");
        if (why == NULL || (strcmp(state, "alive") != 0 && strcmp(state, "suspect") != 0)) continue;
        buffer_printf(&drawing->line, "%s%s, which %s", count++ == 0 ? "The lists lack " : "; ",
            text_of(node, "name"), why);
    }
    if (count > 0) end_sentence(drawing, POOR, 1);
}

static void draw_silence(struct drawing *drawing, const json_t *silence)
{
    buffer_printf(&drawing->line, "NO ANSWER - no node has answered for %s: %s.",
        seconds_text(silence, "seconds").text, text_of(silence, "why"));
    end_sentence(drawing, BAD, 6);
    put_time(drawing);
    buffer_printf(&drawing->line, "%s", drawing->look.rows > 0 ? "   still trying   q quits" : "");
    end_line(drawing, BOLD);
}

void top_draw(const json_t *frame, struct top_look look, struct buffer *out)
{
    const json_t *silence = json_object_get(frame, "no_answer");
    struct drawing drawing = {.frame = frame, .look = look, .out = out, .name_width = CELL_LEAST};
    int most = look.columns < 100 ? 13 : NAME_WIDTH_MAX;
    JSON_EACH (json_object_get(frame, "nodes"), node) {
        int width = (int)strnlen(text_of(node, "name"), (size_t)most);
        if (width > drawing.name_width) drawing.name_width = width;
    }
    if (silence != NULL) {
        draw_silence(&drawing, silence);
    } else {
        draw_verdict(&drawing);
        draw_sums(&drawing);
        draw_missing(&drawing);
        draw_tables(&drawing);
    }
    buffer_deinit(&drawing.line);
}
