#include "base/check.h"
#include "base/text.h"
#include "types/json/path_tree.h"
#include "types/json/scan.h"

/* The first error empties the rest of the text, so all loops end, and what is built from then on is thrown away. */

enum { NESTING_MAX = 64 }; /* of filters, parentheses and functions */

/* Beyond any array, and far from an overflow. */
static const int64_t INDEX_MAX = (int64_t)1 << 60;

struct reader {
    struct work *work;
    struct bytes rest;
    const uint8_t *begin;
    char *error;
    bool failed;
    uint32_t nesting;
    size_t absolute_count;
    union piece {
        struct selector selector;
        struct segment segment;
        struct term term;
    } spare; /* stands in for memory when the work has ended */
};

static void refuse(struct reader *reader, const char *why)
{
    if (!reader->failed && work_error(reader->work) == OK) {
        snprintf(reader->error, JSON_PATH_ERROR_SIZE, "Error at position %zu: %s",
            (size_t)(reader->rest.at - reader->begin) + 1, why);
    }
    reader->failed = true;
    reader->rest.size = 0;
}

static void *new_piece(struct reader *reader, size_t size)
{
    void *piece = work_spend(reader->work, 1) ? work_take(reader->work, size) : NULL;
    if (piece == NULL) refuse(reader, "");
    return memset(piece != NULL ? piece : &reader->spare, 0, size);
}

static bool is_one_of(uint8_t byte, const char *set)
{
    return byte != 0 && strchr(set, byte) != NULL;
}

/* Skips blanks, and returns the next byte, or 0 at the end. */
static uint8_t peek(struct reader *reader)
{
    for (; reader->rest.size > 0; reader->rest = bytes_skip(reader->rest, 1)) {
        uint8_t byte = reader->rest.at[0];
        if (byte > ' ' || !is_one_of(byte, " \t\n\r")) return byte;
    }
    return 0;
}

static bool take(struct reader *reader, const char *token)
{
    if (peek(reader) != (uint8_t)token[0] || !bytes_have_prefix(reader->rest, bytes_of_text(token)))
        return false;
    reader->rest = bytes_skip(reader->rest, strlen(token));
    return true;
}

/* ---- names and numbers ---- */

static bool is_in_name(uint8_t byte)
{
    uint8_t lower = byte | 0x20;
    return (lower >= 'a' && lower <= 'z') || json_is_digit(byte) || byte >= 0x80 ||
        is_one_of(byte, "_-:/#$%^+~`");
}

/* Reads a string in either kind of quotes, and returns it canonical. */
static struct bytes read_string(struct reader *reader)
{
    struct bytes *rest = &reader->rest;
    uint8_t quote = bytes_take(rest, 1).at[0];
    size_t end = 0, capacity = 2, size = 0;
    for (; end < rest->size && rest->at[end] != quote; end += rest->at[end] == '\\' ? 2 : 1)
        capacity += rest->at[end] < ' ' ? JSON_CHARACTER_MAX : rest->at[end] == '\\' ? 4 : 2;
    if (end >= rest->size) refuse(reader, "the string has no closing quote");
    uint8_t *string = reader->failed ? NULL : work_take(reader->work, capacity);
    if (string == NULL) {
        refuse(reader, "");
        return bytes_of("", 0);
    }
    string[size++] = '"';
    while (rest->size > 0 && rest->at[0] != quote) {
        uint32_t code = rest->at[0];
        const char *why = NULL;
        if (code == '\\' && rest->at[1] != '\'') {
            why = json_escape_take(rest, &code);
        } else {
            code = code == '\\' ? bytes_take(rest, 2).at[1] : bytes_take(rest, 1).at[0];
            if (code >= 0x80) {
                string[size++] = (uint8_t)code;
                continue;
            }
        }
        if (why != NULL) refuse(reader, why);
        if (why == NULL) size += json_character_write(code, string + size);
    }
    string[size++] = '"';
    *rest = bytes_skip(*rest, rest->size > 0);
    return bytes_of(string, size);
}

/* False: there is none. */
static bool take_integer(struct reader *reader, int64_t *integer_out)
{
    bool negative = peek(reader) == '-';
    size_t end = negative;
    uint64_t size;
    while (end < reader->rest.size && json_is_digit(reader->rest.at[end]))
        end++;
    struct bytes digits = bytes_of(reader->rest.at + negative, end - negative);
    if (digits.size == 0 || (digits.size > 1 && digits.at[0] == '0')) return false;
    if (!bytes_decimal(digits, (uint64_t)INDEX_MAX, &size)) size = (uint64_t)INDEX_MAX;
    *integer_out = negative ? -(int64_t)size : (int64_t)size;
    reader->rest = bytes_skip(reader->rest, end);
    return true;
}

static struct bytes read_literal(struct reader *reader)
{
    static const char *const words[] = {"true", "false", "null"};
    if (is_one_of(peek(reader), "'\"")) return read_string(reader);
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (take(reader, words[i])) return bytes_of_text(words[i]);
    }
    struct json_parsed number = {0};
    struct bytes text = bytes_of(reader->rest.at, json_number_size(reader->rest, NULL));
    if (json_parse(reader->work, text, &number)) {
        reader->rest = bytes_skip(reader->rest, text.size);
    } else {
        refuse(reader,
            text.size > 0 ? "number out of range" : "expected a path, a value or a function");
    }
    return number.text;
}

/* ---- filters ---- */

static struct json_path read_segments(struct reader *reader, bool may_omit_dot);
static struct term *read_conditions(struct reader *reader, enum term_kind kind);
static struct term *read_operand(struct reader *reader);

static bool is_query(const struct term *term)
{
    return term->kind == TERM_RELATIVE || term->kind == TERM_ABSOLUTE;
}

static bool enter(struct reader *reader)
{
    if (++reader->nesting > NESTING_MAX) refuse(reader, "the filter is nested too deeply");
    return !reader->failed;
}

static struct term *read_argument(struct reader *reader, bool takes_nodes)
{
    struct term *term = read_operand(reader);
    if (reader->failed) return term;
    if (takes_nodes && !is_query(term)) refuse(reader, "the function takes a path");
    if (!takes_nodes &&
        (is_query(term) ? !json_path_is_static(&term->query) : term->kind >= TERM_MATCH))
        refuse(reader, "the function takes a single value");
    return term;
}

static struct term *read_operand(struct reader *reader)
{
    static const char *const functions[] = {[TERM_LENGTH] = "length(",
        [TERM_COUNT] = "count(",
        [TERM_VALUE] = "value(",
        [TERM_MATCH] = "match(",
        [TERM_SEARCH] = "search("};
    struct term *term = new_piece(reader, sizeof *term);
    bool is_absolute = take(reader, "$");
    if (is_absolute || take(reader, "@")) {
        term->kind = is_absolute ? TERM_ABSOLUTE : TERM_RELATIVE;
        if (is_absolute) term->number = reader->absolute_count++;
        term->query = read_segments(reader, true);
        return term;
    }
    for (enum term_kind kind = TERM_LENGTH; kind <= TERM_SEARCH; kind++) {
        if (!take(reader, functions[kind]) || !enter(reader)) continue;
        term->kind = kind;
        term->left = read_argument(reader, kind == TERM_COUNT || kind == TERM_VALUE);
        if (kind >= TERM_MATCH && !take(reader, ",")) refuse(reader, "expected ','");
        if (kind >= TERM_MATCH) term->right = read_argument(reader, false);
        if (!take(reader, ")")) refuse(reader, "expected ')'");
        reader->nesting--;
        return term;
    }
    term->literal = read_literal(reader);
    return term;
}

static struct term *read_condition(struct reader *reader)
{
    static const struct {
        const char *token;
        enum term_kind kind;
        bool negated, swapped;
    } operators[] = {{"==", TERM_EQUAL, false, false}, {"!=", TERM_EQUAL, true, false},
        {"=~", TERM_FINDS, false, false}, {"<=", TERM_AT_MOST, false, false},
        {">=", TERM_AT_MOST, false, true}, {"<", TERM_LESS, false, false},
        {">", TERM_LESS, false, true}};
    bool negated = take(reader, "!");
    if (take(reader, "(")) {
        struct term *term = read_conditions(reader, TERM_OR);
        if (!take(reader, ")")) refuse(reader, "expected ')'");
        term->negated ^= negated;
        return term;
    }
    struct term *left = read_operand(reader);
    for (size_t i = 0; !negated && i < sizeof operators / sizeof *operators; i++) {
        if (!take(reader, operators[i].token)) continue;
        struct term *right = read_operand(reader), *term = new_piece(reader, sizeof *term);
        if (left->kind >= TERM_MATCH || right->kind >= TERM_MATCH)
            refuse(reader, "match() and search() cannot be compared");
        *term = (struct term){.kind = operators[i].kind,
            .negated = operators[i].negated,
            .left = operators[i].swapped ? right : left,
            .right = operators[i].swapped ? left : right};
        return term;
    }
    if (left->kind >= TERM_LENGTH && left->kind <= TERM_VALUE)
        refuse(reader, "expected a comparison");
    left->negated = negated;
    return left;
}

/* `kind` is TERM_OR or TERM_AND. */
static struct term *read_conditions(struct reader *reader, enum term_kind kind)
{
    struct term *first = NULL, **last = &first;
    if (kind == TERM_OR) enter(reader);
    do {
        *last = kind == TERM_OR ? read_conditions(reader, TERM_AND) : read_condition(reader);
        last = &(*last)->next;
    } while (take(reader, kind == TERM_OR ? "||" : "&&"));
    if (kind == TERM_OR) reader->nesting--;
    if (first->next == NULL) return first;
    struct term *term = new_piece(reader, sizeof *term);
    *term = (struct term){.kind = kind, .left = first};
    return term;
}

/* ---- segments ---- */

static void read_slice(struct reader *reader, struct selector *selector, bool has_start)
{
    bool has_end = take_integer(reader, &selector->end);
    selector->kind = SELECT_SLICE;
    if (!take(reader, ":") || !take_integer(reader, &selector->step)) selector->step = 1;
    if (!has_start) selector->start = selector->step < 0 ? INDEX_MAX : 0;
    if (!has_end) selector->end = selector->step < 0 ? -INDEX_MAX : INDEX_MAX;
}

static struct selector *read_selector(struct reader *reader)
{
    struct selector *selector = new_piece(reader, sizeof *selector);
    if (is_one_of(peek(reader), "'\"")) {
        selector->name = read_string(reader);
    } else if (take(reader, "*")) {
        selector->kind = SELECT_ALL;
    } else if (take(reader, "?")) {
        selector->kind = SELECT_FILTER;
        selector->filter = read_conditions(reader, TERM_OR);
    } else {
        bool has_start = take_integer(reader, &selector->start);
        selector->kind = SELECT_INDEX;
        if (take(reader, ":")) {
            read_slice(reader, selector, has_start);
        } else if (!has_start) {
            refuse(reader, "expected a quoted name, an index, a slice, '*' or a filter");
        }
    }
    return selector;
}

/* Reads a list in brackets, a bare name or `*`. */
static struct selector *read_selectors(struct reader *reader)
{
    if (peek(reader) == '*') return read_selector(reader);
    struct selector *first = NULL, **last = &first;
    if (take(reader, "[")) {
        do {
            *last = read_selector(reader);
            last = &(*last)->next;
        } while (take(reader, ","));
        if (!take(reader, "]")) refuse(reader, "expected ',' or ']'");
        return first;
    }
    size_t size = 0;
    first = new_piece(reader, sizeof *first);
    while (size < reader->rest.size && is_in_name(reader->rest.at[size]))
        size++;
    if (size == 0) refuse(reader, "expected a name, '*' or '['");
    first->name = json_quote(reader->work, bytes_take(&reader->rest, size));
    return first;
}

static struct json_path read_segments(struct reader *reader, bool may_omit_dot)
{
    struct json_path path = {0};
    for (struct segment **last = &path.first;; may_omit_dot = false) {
        uint8_t next = peek(reader);
        bool descends = take(reader, "..");
        if (!descends && !take(reader, ".") && next != '[' &&
            !(may_omit_dot && (next == '*' || is_in_name(next))))
            return path;
        struct selector *selectors = read_selectors(reader);
        struct segment *segment = new_piece(reader, sizeof *segment);
        *segment = (struct segment){.descends = descends, .selectors = selectors};
        *last = segment;
        last = &segment->next;
    }
}

bool json_path_is_legacy(struct bytes text)
{
    return text.size == 0 || text.at[0] != '$' ||
        (text.size > 1 && text.at[1] != '.' && text.at[1] != '[');
}

const struct json_path *json_path_parse(
    struct work *work, struct bytes text, char error_out[JSON_PATH_ERROR_SIZE])
{
    static const struct json_path root = {0};
    error_out[0] = '\0';
    if (!work_spend(work, text.size / 8)) return NULL;
    if (text.size == 1 && (text.at[0] == '$' || text.at[0] == '.')) return &root;
    if (text.size == 0) text = bytes_of("", 0);
    bool is_legacy = json_path_is_legacy(text);
    struct reader reader = {
        .work = work, .rest = bytes_skip(text, !is_legacy), .begin = text.at, .error = error_out};
    if (!text_is_utf8(text)) refuse(&reader, "the path is not UTF-8");
    struct json_path *path = work_take(work, sizeof *path);
    if (path == NULL) return NULL;
    *path = read_segments(&reader, is_legacy);
    path->absolute_count = reader.absolute_count;
    if (path->first == NULL) refuse(&reader, "expected a name, '.' or '['");
    if (reader.rest.size > 0) refuse(&reader, "expected '.' or '['");
    /* NOLINTNEXTLINE(clang-analyzer-core.StackAddressEscape): only a path that failed uses the spare piece */
    return reader.failed || work_error(work) != OK ? NULL : path;
}

bool json_path_is_root(const struct json_path *path)
{
    return path->first == path->end;
}

static bool is_single(const struct segment *segment)
{
    return !segment->descends && segment->selectors->next == NULL &&
        segment->selectors->kind <= SELECT_INDEX;
}

bool json_path_is_static(const struct json_path *path)
{
    for (const struct segment *segment = path->first; segment != path->end;
        segment = segment->next) {
        if (!is_single(segment)) return false;
    }
    return true;
}

const struct json_path *json_path_parent(
    struct work *work, const struct json_path *path, struct bytes *name_out)
{
    ASSERT(!json_path_is_root(path));
    struct segment *last = path->first;
    while (last->next != path->end)
        last = last->next;
    *name_out = is_single(last) ? last->selectors->name : bytes_of("", 0);
    struct json_path *parent = work_take(work, sizeof *parent);
    if (parent != NULL) *parent = (struct json_path){path->first, last, path->absolute_count};
    return parent;
}
