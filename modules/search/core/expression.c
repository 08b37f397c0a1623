#include "modules/search/core/expression.h"

#include <math.h>

#include "modules/search/core/functions.h"
#include "modules/search/core/words.h"

/* Operators that apply from left to right form one list rather than a tree. So only nesting takes stack, and a filter
 * may have thousands of alternatives. */

enum { NESTING_MAX = 128, BYTES_PER_STEP = 256 };

/* The two-character operators come before their prefixes. */
enum operation {
    OR,
    AND,
    EQUAL,
    UNEQUAL,
    AT_MOST,
    AT_LEAST,
    LESS,
    MORE,
    PLUS,
    MINUS,
    TIMES,
    DIVIDE,
    MODULO,
    POWER,
    OPERATORS
};
enum level {
    LEVEL_OR,
    LEVEL_AND,
    LEVEL_COMPARISON,
    LEVEL_SUM,
    LEVEL_PRODUCT,
    LEVEL_POWER,
    LEVEL_SIGN
};
static const struct {
    const char *text;
    enum level level;
} operators[OPERATORS] = {{"||", LEVEL_OR}, {"&&", LEVEL_AND}, {"==", LEVEL_COMPARISON},
    {"!=", LEVEL_COMPARISON}, {"<=", LEVEL_COMPARISON}, {">=", LEVEL_COMPARISON},
    {"<", LEVEL_COMPARISON}, {">", LEVEL_COMPARISON}, {"+", LEVEL_SUM}, {"-", LEVEL_SUM},
    {"*", LEVEL_PRODUCT}, {"/", LEVEL_PRODUCT}, {"%", LEVEL_PRODUCT}, {"^", LEVEL_POWER}};

enum expression_kind { LITERAL, PROPERTY, OPERATIONS, NOT, NEGATIVE, EXISTS, CASE, CALL };

struct expression {
    enum expression_kind kind;
    enum operation joined_by; /* within OPERATIONS: to the value of all operands before it */
    struct expression *first, *next; /* its first operand, and its next sibling */
    union {
        struct cell literal;
        uint32_t property;
        struct {
            const struct function *function;
            size_t count;
        };
    };
};

/* ---- parsing ---- */

struct expression_parser {
    struct search *search;
    struct bytes text, rest;
    struct arguments parameters;
    struct properties *properties;
    unsigned nesting;
};

static struct expression *parse_level(struct expression_parser *parser, enum level least);

static struct expression *syntax_error(struct expression_parser *parser)
{
    (void)search_refuse(parser->search, "Syntax error at offset %zu near '%.*s'",
        parser->text.size - parser->rest.size, SHOWN(parser->rest));
    return NULL;
}

static bool is_blank(uint8_t byte)
{
    return byte == ' ' || (byte >= '\t' && byte <= '\r');
}

/* Skips blanks, and returns the next byte, or -1 at the end. */
static int peek(struct expression_parser *parser)
{
    while (parser->rest.size > 0 && is_blank(parser->rest.at[0]))
        bytes_take(&parser->rest, 1);
    return parser->rest.size > 0 ? parser->rest.at[0] : -1;
}

static bool accept_byte(struct expression_parser *parser, int byte)
{
    return peek(parser) == byte && bytes_take(&parser->rest, 1).size > 0;
}

static struct expression *make(struct expression_parser *parser, struct expression value)
{
    struct expression *made =
        search_spend(parser->search, 1) ? work_take(parser->search->work, sizeof *made) : NULL;
    if (made != NULL) *made = value;
    return made;
}

static struct expression *make_literal(struct expression_parser *parser, struct cell cell)
{
    return make(parser, (struct expression){.kind = LITERAL, .literal = cell});
}

/* Takes bytes up to the quote, or with the quote 0 a name. A backslash escapes punctuation and blanks. */
static struct bytes take_text(struct expression_parser *parser, uint8_t quote)
{
    struct byte_array text = {};
    for (struct bytes *rest = &parser->rest; rest->size > 0;) {
        uint8_t byte = rest->at[0];
        if (quote != 0 ? byte == quote : byte < ' ' || is_separator(byte)) break;
        if (byte == '\\' && rest->size > 1 && (is_separator(rest->at[1]) || rest->at[1] == '\\'))
            bytes_take(rest, 1);
        append_bytes(parser->search->work, &text, bytes_take(rest, 1));
    }
    return byte_array_view(&text);
}

static struct expression *parse_number(struct expression_parser *parser)
{
    const uint8_t *at = parser->rest.at;
    size_t size = 1;
    for (; size < parser->rest.size; size++) {
        bool is_sign = (at[size] == '-' || at[size] == '+') && (at[size - 1] | 0x20) == 'e';
        bool is_digit = at[size] >= '0' && at[size] <= '9';
        if (!is_sign && !is_digit && at[size] != '.' && (at[size] | 0x20) != 'e') break;
    }
    double number;
    if (!number_parse(bytes_of(at, size), &number)) return syntax_error(parser);
    bytes_take(&parser->rest, size);
    return make_literal(parser, cell_of_number(number));
}

static struct expression *parse_parameter(struct expression_parser *parser)
{
    struct bytes name = take_text(parser, 0);
    const struct arguments *given = &parser->parameters;
    for (size_t i = 0; i + 1 < given->count && search_spend(parser->search, 1); i += 2) {
        if (bytes_equal(given->at[i], name))
            return make_literal(parser, cell_of_text(given->at[i + 1]));
    }
    (void)search_refuse(parser->search, "No such parameter `%.*s`", SHOWN(name));
    return NULL;
}

static struct expression *parse_call(struct expression_parser *parser, struct bytes name)
{
    struct expression call = {.kind = CALL}, **last = &call.first;
    size_t count = 0;
    for (; !accept_byte(parser, ')'); count++, last = &(*last)->next) {
        if (count > 0 && !accept_byte(parser, ',')) return syntax_error(parser);
        *last = parse_level(parser, LEVEL_OR);
        if (*last == NULL) return NULL;
    }
    if (bytes_is_word(name, "exists")) call.kind = EXISTS;
    if (bytes_is_word(name, "case")) call.kind = CASE;
    call.count = count;
    call.function = call.kind == CALL ? function_find(parser->search, name, count) : NULL;
    if (call.kind != CALL && count != (call.kind == CASE ? 3 : 1)) {
        (void)search_refuse(
            parser->search, "Function '%.*s' cannot take %zu arguments", SHOWN(name), count);
    }
    return make(parser, call);
}

static struct expression *parse_word(struct expression_parser *parser)
{
    struct bytes word = take_text(parser, 0);
    if (word.size == 0) return syntax_error(parser);
    if (accept_byte(parser, '(')) return parse_call(parser, word);
    if (bytes_is_word(word, "null")) return make_literal(parser, (struct cell){.kind = CELL_NULL});
    if (bytes_is_word(word, "inf")) return make_literal(parser, cell_of_number(INFINITY));
    (void)search_refuse(parser->search, "Unknown symbol '%.*s'", SHOWN(word));
    return NULL;
}

static struct expression *parse_operand(struct expression_parser *parser)
{
    int byte = peek(parser);
    if (byte == '.' || (byte >= '0' && byte <= '9')) return parse_number(parser);
    if (accept_byte(parser, '$')) return parse_parameter(parser);
    if (accept_byte(parser, '+')) return parse_level(parser, LEVEL_SIGN);
    if (accept_byte(parser, '!') || accept_byte(parser, '-')) {
        struct expression *operand = parse_level(parser, LEVEL_SIGN);
        return make(
            parser, (struct expression){.kind = byte == '!' ? NOT : NEGATIVE, .first = operand});
    }
    if (accept_byte(parser, '(')) {
        struct expression *inner = parse_level(parser, LEVEL_OR);
        return accept_byte(parser, ')') ? inner : syntax_error(parser);
    }
    if ((byte == '"' || byte == '\'') && accept_byte(parser, byte)) {
        struct cell text = cell_of_text(take_text(parser, (uint8_t)byte));
        return accept_byte(parser, byte) ? make_literal(parser, text) : syntax_error(parser);
    }
    if (!accept_byte(parser, '@')) return parse_word(parser);
    struct bytes name = take_text(parser, 0);
    if (name.size == 0) return syntax_error(parser);
    uint32_t property = parser->properties->bind(parser->properties, name);
    return make(parser, (struct expression){.kind = PROPERTY, .property = property});
}

/* Returns OPERATORS if none comes next. */
static enum operation peek_operator(struct expression_parser *parser)
{
    enum operation next = peek(parser) < 0 ? OPERATORS : 0;
    while (
        next < OPERATORS && !bytes_have_prefix(parser->rest, bytes_of_text(operators[next].text)))
        next++;
    return next;
}

/* Parses operands that are joined by operators of at least this level. */
static struct expression *parse_level(struct expression_parser *parser, enum level least)
{
    if (++parser->nesting > NESTING_MAX) {
        (void)search_refuse(
            parser->search, "An expression cannot be nested more than %d deep", NESTING_MAX);
        return NULL;
    }
    struct expression *first = parse_operand(parser), *last = first;
    while (last != NULL) {
        enum operation next = peek_operator(parser);
        if (next == OPERATORS || operators[next].level < least) break;
        enum level level = operators[next].level;
        if (level == LEVEL_COMPARISON && last != first && operators[last->joined_by].level == level)
            return syntax_error(parser);
        bytes_take(&parser->rest, strlen(operators[next].text));
        last->next = parse_level(parser, next == POWER ? level : level + 1);
        last = last->next;
        if (last != NULL) last->joined_by = next;
    }
    parser->nesting--;
    if (last == NULL || last == first) return last;
    return make(parser, (struct expression){.kind = OPERATIONS, .first = first});
}

const struct expression *expression_parse(struct search *search, struct bytes text,
    struct arguments parameters, struct properties *properties)
{
    struct expression_parser parser = {search, text, text, parameters, properties, 0};
    const struct expression *expression = parse_level(&parser, LEVEL_OR);
    return peek(&parser) < 0 && search_ok(search) ? expression : syntax_error(&parser);
}

/* ---- evaluating ---- */

bool cell_is_true(const struct cell *cell)
{
    if (cell->kind == CELL_NUMBER) return cell->number != 0;
    if (cell->kind == CELL_TEXT) return cell->text.size > 0;
    return cell->kind == CELL_ARRAY && cell->count > 0;
}

/* If one side is a number, the other must convert to one. As in Redis, NaN equals every number. */
static struct cell compare(
    struct evaluation *evaluation, enum operation by, struct cell left, struct cell right)
{
    if (left.kind == CELL_ABSENT || right.kind == CELL_ABSENT) return cell_of_number(0);
    int order;
    double one, other;
    if (left.kind == CELL_NULL || right.kind == CELL_NULL ||
        (left.kind != CELL_NUMBER && right.kind != CELL_NUMBER)) {
        (void)search_spend(evaluation->search, cell_copy_size(&left) / BYTES_PER_STEP);
        order = cell_compare(&left, &right);
    } else if (cell_to_number(&left, &one) && cell_to_number(&right, &other)) {
        order = (one > other) - (one < other);
    } else if (by == EQUAL || by == UNEQUAL) {
        order = 1;
    } else {
        return evaluation_fail(evaluation, "Error converting string to a number, for a comparison");
    }
    const bool results[] = {[EQUAL] = order == 0,
        [UNEQUAL] = order != 0,
        [AT_MOST] = order <= 0,
        [AT_LEAST] = order >= 0,
        [LESS] = (order < 0),
        [MORE] = (order > 0)};
    return cell_of_number(results[by]);
}

static struct cell calculate(
    struct evaluation *evaluation, enum operation by, struct cell left, struct cell right)
{
    double one, other;
    if (left.kind == CELL_ABSENT || right.kind == CELL_ABSENT)
        return (struct cell){.kind = CELL_ABSENT};
    if (!cell_to_number(&left, &one) || !cell_to_number(&right, &other))
        return evaluation_fail(evaluation, "Invalid numeric value for '%s'", operators[by].text);
    switch (by) {
    case PLUS:
        return cell_of_number(one + other);
    case MINUS:
        return cell_of_number(one - other);
    case TIMES:
        return cell_of_number(one * other);
    case DIVIDE:
        return cell_of_number(one / other);
    case MODULO:
        return cell_of_number(fmod(one, other));
    default:
        return cell_of_number(pow(one, other));
    }
}

static struct cell evaluate(struct evaluation *evaluation, struct properties *properties,
    const struct expression *expression);

static struct cell evaluate_operations(struct evaluation *evaluation, struct properties *properties,
    struct cell value, const struct expression *operand)
{
    for (; operand != NULL; operand = operand->next) {
        enum operation by = operand->joined_by;
        if (by <= AND && cell_is_true(&value) == (by == OR)) {
            value = cell_of_number(by == OR);
            continue;
        }
        struct cell right = evaluate(evaluation, properties, operand);
        if (by <= AND) {
            value = cell_of_number(cell_is_true(&right));
        } else {
            value = (by < PLUS ? compare : calculate)(evaluation, by, value, right);
        }
    }
    return value;
}

static struct cell evaluate_call(struct evaluation *evaluation, struct properties *properties,
    struct cell first, const struct expression *call)
{
    struct cell *arguments =
        work_take(evaluation->search->scratch, call->count * sizeof *arguments);
    if (arguments == NULL) return first;
    size_t count = 0;
    arguments[count++] = first;
    for (const struct expression *at = call->first->next; at != NULL; at = at->next)
        arguments[count++] = evaluate(evaluation, properties, at);
    return function_call(evaluation, call->function, arguments, count);
}

static struct cell evaluate(struct evaluation *evaluation, struct properties *properties,
    const struct expression *expression)
{
    struct cell value = {.kind = CELL_ABSENT};
    if (evaluation->error[0] != '\0' || !search_spend(evaluation->search, 1)) return value;
    const struct expression *first = expression->first;
    if (expression->kind > PROPERTY) value = evaluate(evaluation, properties, first);
    switch (expression->kind) {
    case LITERAL:
        return expression->literal;
    case PROPERTY:
        return properties->get(properties, expression->property);
    case OPERATIONS:
        return evaluate_operations(evaluation, properties, value, first->next);
    case NOT:
        return cell_of_number(!cell_is_true(&value));
    case NEGATIVE:
        return calculate(evaluation, MINUS, cell_of_number(-0.0), value);
    case EXISTS:
        return cell_of_number(value.kind != CELL_ABSENT);
    case CASE:
        return evaluate(
            evaluation, properties, cell_is_true(&value) ? first->next : first->next->next);
    case CALL:
        return evaluate_call(evaluation, properties, value, expression);
    }
    return value;
}

bool expression_evaluate(struct search *search, const struct expression *expression,
    struct properties *properties, struct cell *result_out, char error_out[SEARCH_ERROR_SIZE])
{
    struct evaluation evaluation = {.search = search, .error = error_out};
    error_out[0] = '\0';
    *result_out = evaluate(&evaluation, properties, expression);
    return error_out[0] == '\0' && search_ok(search);
}
