/* The clauses of a query that test one thing: words, tags, numbers, places and missing fields. A clause on a field that
 * is unknown, or has another type, is parsed like any other and then matches nothing, as in Redis. */

#include "modules/search/core/query_internal.h"

#include <math.h>

#include "types/geohash.h"

struct clause *clause_new(struct parser *parser, enum clause_kind kind)
{
    struct clause *clause = work_take_zeroed(parser->search->work, 1, sizeof *clause);
    if (clause == NULL) return NULL;
    clause->kind = kind;
    clause->weight = 1;
    if (kind == CLAUSE_AND) clause->slop = -1;
    return clause;
}

void clause_list_add(struct clause_list *list, struct clause *clause)
{
    if (clause == NULL) return;
    *(list->first == NULL ? &list->first : &list->last->next) = clause;
    for (list->last = clause; list->last->next != NULL;)
        list->last = list->last->next;
}

struct clause *clause_list_join(
    struct parser *parser, struct clause_list list, enum clause_kind kind)
{
    if (list.first == list.last) return list.first;
    struct clause *clause = clause_new(parser, kind);
    if (clause != NULL) clause->first = list.first;
    return clause;
}

const struct field *field_named(struct parser *parser, struct token name)
{
    (void)search_spend(parser->search, parser->schema->fields.count / 16);
    return schema_find(parser->schema, unescape(parser, name.text, false));
}

static bool is_indexed(const struct field *field, enum field_type type)
{
    return field != NULL && field->type == type && (field->flags & FIELD_NOINDEX) == 0;
}

text_mask field_mask(const struct field *field)
{
    return is_indexed(field, FIELD_TEXT) ? (text_mask)1 << field->text_number : 0;
}

static struct clause *clause_of_field(
    struct parser *parser, enum clause_kind kind, const struct field *field)
{
    struct clause *clause = clause_new(parser, kind);
    if (clause != NULL) clause->field = field;
    return clause;
}

static struct clause *tag_clause(
    struct parser *parser, const struct field *field, struct pattern pattern)
{
    struct clause *clause = clause_of_field(parser, CLAUSE_TAG, field);
    if (clause != NULL) clause->pattern = pattern;
    return clause;
}

static struct clause *refuse_empty(struct parser *parser)
{
    (void)search_refuse(parser->search,
        "Use `INDEXEMPTY` in field creation in order to index and query for empty strings");
    return NULL;
}

/* Returns the pattern of w'...', which may be a parameter. */
static struct bytes wildcard_take(struct parser *parser)
{
    struct token token = token_take(parser);
    if (token.text.size > 1 && token.text.at[0] == '$') {
        token.kind = TOKEN_PARAMETER;
        token.text = bytes_skip(token.text, 1);
    }
    return token_value(parser, token);
}

/* ---- text ---- */

static struct clause *word_clause(struct parser *parser, struct pattern pattern, bool is_stemmed)
{
    if (parser->fields == 0) return clause_new(parser, CLAUSE_NONE);
    struct clause *clause = clause_new(parser, CLAUSE_WORD);
    if (clause == NULL) return NULL;
    clause->pattern = pattern;
    clause->fields = parser->fields;
    clause->is_stemmed = is_stemmed;
    return clause;
}

static struct clause *empty_text_clause(struct parser *parser)
{
    struct clause_list list = {};
    if (parser->fields == 0) return clause_new(parser, CLAUSE_NONE);
    (void)search_spend(parser->search, parser->schema->fields.count / 16);
    for (size_t i = 0; i < parser->schema->fields.count; i++) {
        const struct field *field = &parser->schema->fields.at[i];
        if ((field_mask(field) & parser->fields) != 0 && (field->flags & FIELD_INDEXEMPTY) != 0) {
            clause_list_add(
                &list, tag_clause(parser, field, (struct pattern){.text = bytes_of("", 0)}));
        }
    }
    return list.first != NULL ? clause_list_join(parser, list, CLAUSE_OR) : refuse_empty(parser);
}

static bool is_ignored(const struct parser *parser, struct bytes word)
{
    return !parser->query->options.keeps_stop_words &&
        is_stop_word(&parser->schema->stop_words, word);
}

/* A phrase is split as a document is. In dialect 2 its stop words count, so that it matches nothing. */
static struct clause *phrase_clause(struct parser *parser, struct bytes text)
{
    struct clause_list list = {};
    uint8_t *at = work_take(parser->search->work, lower_size_max(text.size));
    if (at == NULL) return NULL;
    for (size_t size; search_spend(parser->search, 1) && (size = word_next(&text, at)) > 0;
        at += size) {
        if (parser->is_dialect_1 && is_ignored(parser, bytes_of(at, size))) continue;
        clause_list_add(
            &list, word_clause(parser, (struct pattern){.text = bytes_of(at, size)}, false));
    }
    if (list.first == NULL || parser->fields == 0) return clause_new(parser, CLAUSE_NONE);
    struct clause *clause = clause_list_join(parser, list, CLAUSE_AND);
    if (clause != NULL && clause->kind == CLAUSE_AND) {
        clause->slop = 0;
        clause->in_order = true;
    }
    return clause;
}

static struct bytes word_of(struct parser *parser, struct bytes value)
{
    return text_lower(parser->search->work, unescape(parser, value, true));
}

static struct clause *parse_fuzzy(struct parser *parser)
{
    enum { EDITS_MAX = 3 };
    struct pattern pattern = {.kind = PATTERN_FUZZY};
    while (pattern.edits < EDITS_MAX && token_accept(parser, '%'))
        pattern.edits++;
    pattern.text = word_of(parser, value_take(parser));
    for (int i = 0; i < pattern.edits; i++)
        (void)token_expect(parser, '%');
    return word_clause(parser, pattern, false);
}

static bool has_two_characters(struct bytes text)
{
    if (text.size > 0) (void)code_point_take(&text);
    return text.size > 0;
}

struct clause *parse_text(struct parser *parser)
{
    struct token token = parser->token;
    if (token.kind == '%') return parse_fuzzy(parser);
    if (token.kind == TOKEN_WILDCARD) {
        struct bytes text = text_lower(parser->search->work, wildcard_take(parser));
        return word_clause(parser, (struct pattern){.kind = PATTERN_WILDCARD, .text = text}, false);
    }
    if (token.kind != TOKEN_WORD && token.kind != TOKEN_QUOTED &&
        (token.kind != TOKEN_PARAMETER || parser->is_dialect_1) &&
        (token.kind != TOKEN_SINGLE_QUOTED || token.text.size > 0))
        return syntax_error(parser);
    struct bytes value = token_value(parser, token_take(parser));
    if (token.affix == PATTERN_EXACT && value.size == 0) return empty_text_clause(parser);
    if (token.affix == PATTERN_EXACT && token.kind == TOKEN_QUOTED)
        return phrase_clause(parser, value);
    struct pattern pattern = {.kind = token.affix, .text = word_of(parser, value)};
    if (token.affix != PATTERN_EXACT) {
        return has_two_characters(pattern.text) ? word_clause(parser, pattern, false)
                                                : clause_new(parser, CLAUSE_NONE);
    }
    if (is_ignored(parser, pattern.text)) return NULL;
    return word_clause(parser, pattern, !parser->query->options.is_verbatim);
}

/* ---- tags ---- */

static bool is_tag_part(const struct parser *parser)
{
    int kind = parser->token.kind;
    return kind == TOKEN_WORD || kind == TOKEN_QUOTED || kind == TOKEN_SINGLE_QUOTED ||
        (kind == TOKEN_PARAMETER && !parser->is_dialect_1);
}

/* Several words are one tag, with a blank between them whatever has separated them. */
static struct pattern parse_tag(struct parser *parser)
{
    struct work *work = parser->search->work;
    if (parser->token.kind == TOKEN_WILDCARD)
        return (struct pattern){.kind = PATTERN_WILDCARD, .text = wildcard_take(parser)};
    if (!is_tag_part(parser)) (void)syntax_error(parser);
    struct pattern pattern = {.kind = parser->token.affix};
    pattern.text = unescape(parser, token_value(parser, token_take(parser)), false);
    if (pattern.kind != PATTERN_EXACT || !is_tag_part(parser)) return pattern;
    struct byte_array joined = {};
    append_bytes(work, &joined, pattern.text);
    while (is_tag_part(parser) && parser->token.affix == PATTERN_EXACT) {
        append_bytes(work, &joined, bytes_of(" ", 1));
        append_bytes(
            work, &joined, unescape(parser, token_value(parser, token_take(parser)), false));
    }
    if (parser->is_dialect_1 &&
        is_stop_word(&parser->schema->stop_words, text_lower(work, pattern.text)))
        (void)syntax_error(parser);
    pattern.text = byte_array_view(&joined);
    return pattern;
}

struct clause *parse_tags(struct parser *parser, const struct field *field)
{
    struct clause_list list = {};
    (void)token_expect(parser, '{');
    do {
        struct pattern pattern = parse_tag(parser);
        if (!is_indexed(field, FIELD_TAG)) continue;
        if (pattern.kind == PATTERN_EXACT && pattern.text.size == 0 &&
            (field->flags & FIELD_INDEXEMPTY) == 0)
            (void)refuse_empty(parser);
        if ((field->flags & FIELD_CASESENSITIVE) == 0)
            pattern.text = text_lower(parser->search->work, pattern.text);
        clause_list_add(&list, tag_clause(parser, field, pattern));
    } while (token_accept(parser, '|'));
    (void)token_expect(parser, '}');
    return list.first != NULL ? clause_list_join(parser, list, CLAUSE_OR)
                              : clause_new(parser, CLAUSE_NONE);
}

/* ---- numbers and places ---- */

struct bound {
    double number;
    bool is_excluded;
};

static struct bound parse_bound(struct parser *parser)
{
    struct bound bound = {.is_excluded = token_accept(parser, '(')};
    bool is_negated = token_accept(parser, '-');
    struct token token = parser->token;
    if (token.kind == TOKEN_WORD && !number_parse(token.text, &bound.number))
        (void)syntax_error(parser);
    struct bytes value = value_take(parser);
    if (token.kind == TOKEN_PARAMETER) {
        bool has_parenthesis = value.size > 0 && value.at[0] == '(';
        bound.is_excluded |= has_parenthesis;
        if (!number_parse(bytes_skip(value, has_parenthesis), &bound.number)) {
            (void)search_refuse(parser->search, "Invalid numeric value (%.*s) for parameter `%.*s`",
                SHOWN(value), SHOWN(token.text));
        }
    }
    if (is_negated) bound.number = -bound.number;
    return bound;
}

static struct clause *numeric_clause(
    struct parser *parser, const struct field *field, struct bound low, struct bound high)
{
    double first = low.is_excluded ? nextafter(low.number, INFINITY) : low.number;
    double last = high.is_excluded ? nextafter(high.number, -INFINITY) : high.number;
    /* nextafter() cannot step beyond an infinity. */
    if (!is_indexed(field, FIELD_NUMERIC) || first > last ||
        (low.number == high.number && (low.is_excluded || high.is_excluded)))
        return clause_new(parser, CLAUSE_NONE);
    struct clause *clause = clause_of_field(parser, CLAUSE_NUMERIC, field);
    if (clause == NULL) return NULL;
    clause->low = first;
    clause->high = last;
    return clause;
}

/* Parses the radius, its unit and the closing bracket. */
static struct clause *parse_circle(
    struct parser *parser, const struct field *field, struct place centre)
{
    double radius = parse_bound(parser).number, unit_m = distance_unit_m(value_take(parser));
    (void)token_expect(parser, ']');
    if (unit_m == 0) (void)search_refuse(parser->search, "Invalid GeoFilter unit");
    if (!place_is_valid(centre)) (void)search_refuse(parser->search, "Invalid GeoFilter lat/lon");
    if (radius <= 0) (void)search_refuse(parser->search, "Invalid GeoFilter radius");
    if (!is_indexed(field, FIELD_GEO)) return clause_new(parser, CLAUSE_NONE);
    struct clause *clause = clause_of_field(parser, CLAUSE_GEO, field);
    if (clause == NULL) return NULL;
    clause->longitude = centre.longitude;
    clause->latitude = centre.latitude;
    clause->radius_m = radius * unit_m;
    return clause;
}

struct clause *parse_brackets(struct parser *parser, const struct field *field)
{
    (void)token_expect(parser, '[');
    if (!parser->is_dialect_1 && token_is_word(parser, "vector_range"))
        return parse_vector_range(parser, field);
    if (token_is_word(parser, "within") || token_is_word(parser, "contains") ||
        token_is_word(parser, "intersects") || token_is_word(parser, "disjoint"))
        (void)search_lacks(parser->search, bytes_of_text("GEOSHAPE"));
    struct bound low = parse_bound(parser);
    bool is_alone = parser->token.kind == ']' && !parser->is_dialect_1 && !low.is_excluded;
    struct bound high = is_alone ? low : parse_bound(parser);
    if (token_accept(parser, ']')) return numeric_clause(parser, field, low, high);
    return parse_circle(parser, field, (struct place){low.number, high.number});
}

struct clause *parse_comparison(struct parser *parser, const struct field *field)
{
    struct bytes sign = token_take(parser).text;
    struct bound bound = {parse_bound(parser).number, sign.size == 1 || sign.at[0] == '!'};
    struct clause_list list = {};
    if (sign.at[0] == '=') return numeric_clause(parser, field, bound, bound);
    if (sign.at[0] != '>') {
        clause_list_add(
            &list, numeric_clause(parser, field, (struct bound){.number = -INFINITY}, bound));
    }
    if (sign.at[0] != '<') {
        clause_list_add(
            &list, numeric_clause(parser, field, bound, (struct bound){.number = INFINITY}));
    }
    return clause_list_join(parser, list, CLAUSE_OR);
}

struct clause *parse_missing(struct parser *parser)
{
    (void)token_take(parser);
    (void)token_expect(parser, '(');
    struct token name = parser->token;
    if (!token_expect(parser, TOKEN_FIELD) || !token_expect(parser, ')')) return NULL;
    const struct field *field = field_named(parser, name);
    if (field == NULL) return clause_new(parser, CLAUSE_NONE);
    if ((field->flags & FIELD_INDEXMISSING) == 0) {
        (void)search_refuse(parser->search,
            "'ismissing' requires field to be defined with 'INDEXMISSING', field: '%.*s'",
            SHOWN(field->name));
    }
    return clause_of_field(parser, CLAUSE_MISSING, field);
}
