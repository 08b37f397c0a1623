/* The grammar of queries, by recursive descent. Lists are loops, so only nesting takes stack. The dialects differ in
 * what binds tighter:
 *
 *     dialect 2:  query = and {"|" and}       and = clause {clause}
 *                 clause = ("-" | "~" | "@f:") clause | simple
 *     dialect 1:  query = or {or}             or = clause {"|" clause}
 *                 clause = ("-" | "~") query | "@f:" or | word {word} | simple
 *
 * In dialect 1 the operand of `~` ends at the next `~`, that of `-` also at the next `-`, and that of a field at the
 * next field. */

#include "modules/search/core/query_internal.h"

#include <math.h>

static struct clause *parse_clause(struct parser *parser);

static bool parse_truth(struct bytes value, bool *truth_out)
{
    if (!bytes_is_word(value, "true") && !bytes_is_word(value, "false")) return false;
    *truth_out = bytes_is_word(value, "true");
    return true;
}

static void apply_attribute(
    struct parser *parser, struct clause *clause, struct bytes name, struct bytes value)
{
    struct clause ignored,
        *group = clause != NULL && clause->kind == CLAUSE_AND ? clause : &ignored;
    bool is_valid = true, is_phonetic = false;
    if (bytes_is_word(name, "weight")) {
        double weight = 0;
        is_valid = number_parse(value, &weight) && weight >= 0 && isfinite(weight);
        if (clause != NULL) clause->weight = weight;
    } else if (bytes_is_word(name, "slop")) {
        is_valid = bytes_integer(value, &group->slop) && group->slop >= -1;
    } else if (bytes_is_word(name, "inorder")) {
        is_valid = parse_truth(value, &group->in_order);
    } else if (bytes_is_word(name, "phonetic")) {
        is_valid = parse_truth(value, &is_phonetic);
        if (is_phonetic) (void)search_lacks(parser->search, bytes_of_text("PHONETIC"));
    } else {
        (void)search_refuse(parser->search, "Invalid attribute %.*s", SHOWN(name));
    }
    if (!is_valid) {
        (void)search_refuse(
            parser->search, "Invalid value (%.*s) for `%.*s`", SHOWN(value), SHOWN(name));
    }
}

void parse_attributes(struct parser *parser, struct clause *clause, struct vector_query *vector)
{
    if (parser->token.kind != TOKEN_ARROW || token_peek(parser).kind != '{') return;
    (void)token_take(parser);
    (void)token_take(parser);
    while (parser->token.kind == TOKEN_PARAMETER) {
        struct bytes name = token_take(parser).text;
        (void)token_expect(parser, ':');
        struct bytes value = value_take(parser);
        if (vector == NULL || !vector_option_apply(parser, vector, name, value))
            apply_attribute(parser, clause, name, value);
    }
    (void)token_expect(parser, '}');
}

static bool is_plain_and(const struct clause *clause)
{
    return clause != NULL && clause->kind == CLAUSE_AND && clause->slop < 0 && !clause->in_order;
}

static struct clause *parse_or(struct parser *parser, bool ends_at_field);

/* In dialect 1, `sign` is the `-` or `~` whose operand this is; else it is 0. */
static struct clause *parse_and(struct parser *parser, int sign)
{
    struct clause_list list = {};
    for (;;) {
        struct clause *clause =
            parser->is_dialect_1 ? parse_or(parser, false) : parse_clause(parser);
        clause_list_add(
            &list, is_plain_and(clause) && clause->weight == 1 ? clause->first : clause);
        int next = parser->token.kind;
        if (next == TOKEN_END || next == ')' || next == '|' || next == TOKEN_ARROW ||
            next == sign || (next == '~' && sign == '-'))
            return clause_list_join(parser, list, CLAUSE_AND);
    }
}

static struct clause *parse_or(struct parser *parser, bool ends_at_field)
{
    struct clause_list list = {};
    do {
        clause_list_add(&list, parser->is_dialect_1 ? parse_clause(parser) : parse_and(parser, 0));
    } while (
        !(ends_at_field && token_peek(parser).kind == TOKEN_FIELD) && token_accept(parser, '|'));
    return clause_list_join(parser, list, CLAUSE_OR);
}

static struct clause *parse_query(struct parser *parser)
{
    return parser->is_dialect_1 ? parse_and(parser, 0) : parse_or(parser, false);
}

/* Parses from `@name` on. */
static struct clause *parse_field(struct parser *parser)
{
    if (parser->is_in_field && !parser->is_dialect_1) return syntax_error(parser);
    const struct field *field = field_named(parser, token_take(parser));
    if (parser->token.kind == TOKEN_COMPARISON) return parse_comparison(parser, field);
    text_mask named = field_mask(field), outer = parser->fields;
    bool is_alone = parser->token.kind != '|';
    while (token_accept(parser, '|')) {
        if (parser->token.kind != TOKEN_WORD && parser->token.kind != TOKEN_FIELD)
            return syntax_error(parser);
        named |= field_mask(field_named(parser, token_take(parser)));
    }
    (void)token_expect(parser, ':');
    if (is_alone && parser->token.kind == '{') return parse_tags(parser, field);
    if (is_alone && parser->token.kind == '[') return parse_brackets(parser, field);
    parser->fields = named & parser->searched;
    parser->is_in_field = true;
    struct clause *clause = parser->is_dialect_1 ? parse_or(parser, true) : parse_clause(parser);
    parser->fields = outer;
    parser->is_in_field = false;
    return clause;
}

static struct clause *parse_unary(struct parser *parser)
{
    int sign = token_take(parser).kind;
    enum clause_kind kind = sign == '-' ? CLAUSE_NOT : CLAUSE_OPTIONAL;
    struct clause *child = parser->is_dialect_1 ? parse_and(parser, sign) : parse_clause(parser);
    struct clause *clause = child != NULL ? clause_new(parser, kind) : NULL;
    if (clause != NULL) clause->first = child;
    return clause;
}

static bool is_plain_word(const struct parser *parser)
{
    return parser->token.kind == TOKEN_WORD && parser->token.affix == PATTERN_EXACT;
}

static struct clause *parse_words(struct parser *parser)
{
    struct clause_list list = {};
    while (is_plain_word(parser))
        clause_list_add(&list, parse_text(parser));
    return clause_list_join(parser, list, CLAUSE_AND);
}

static struct clause *parse_clause(struct parser *parser)
{
    struct clause *clause;
    if (parser->depth > QUERY_DEPTH_MAX) {
        (void)search_refuse(parser->search,
            "Syntax error at offset %zu: a query cannot be nested deeper than %d levels",
            parser->token.offset, (int)QUERY_DEPTH_MAX);
        return syntax_error(parser);
    }
    if (parser->depth++ == 0) parser->outer_clauses++;
    if (token_accept(parser, '(')) {
        clause = parse_query(parser);
        (void)token_expect(parser, ')');
    } else if (parser->token.kind == '-' || parser->token.kind == '~') {
        clause = parse_unary(parser);
    } else if (parser->token.kind == TOKEN_FIELD) {
        clause = parse_field(parser);
    } else if (parser->is_dialect_1) {
        clause = is_plain_word(parser) ? parse_words(parser) : parse_text(parser);
    } else if (token_is_word(parser, "ismissing") && token_peek(parser).kind == '(') {
        clause = parse_missing(parser);
    } else {
        clause = parse_text(parser);
    }
    parser->depth--;
    parse_attributes(parser, clause, NULL);
    return clause;
}

/* Takes `*`, which must be the whole filter. Dialect 2 allows parentheses around it. */
static bool accept_all(struct parser *parser)
{
    struct token first = parser->token;
    size_t open = 0;
    while (!parser->is_dialect_1 && token_accept(parser, '('))
        open++;
    if (!token_accept(parser, '*')) {
        parser->token = first;
        return false;
    }
    while (open > 0 && token_expect(parser, ')'))
        open--;
    if (parser->is_dialect_1 && parser->token.kind != TOKEN_END) (void)syntax_error(parser);
    return true;
}

static text_mask searched_fields(
    struct search *search, const struct schema *schema, struct arguments in_fields)
{
    text_mask fields = 0;
    for (size_t i = 0; i < schema->fields.count && in_fields.count == 0; i++)
        fields |= field_mask(&schema->fields.at[i]);
    for (size_t i = 0; i < in_fields.count && search_spend(search, 1 + schema->fields.count / 16);
        i++)
        fields |= field_mask(schema_find(schema, in_fields.at[i]));
    return fields;
}

static struct clause *parse_filter(struct parser *parser, struct arguments filter)
{
    struct work *work = parser->search->work;
    struct byte_array text = {};
    for (size_t i = 1; i < filter.count; i++) {
        append_bytes(work, &text, bytes_of_text(i == 1 ? "[" : " "));
        append_bytes(work, &text, filter.at[i]);
    }
    append_bytes(work, &text, bytes_of_text("]"));
    parser->text = byte_array_view(&text);
    parser->token = (struct token){.text = filter.at[0]};
    (void)token_take(parser);
    struct clause *clause = parse_brackets(parser, schema_find(parser->schema, filter.at[0]));
    (void)token_expect(parser, TOKEN_END);
    return clause;
}

/* NOLINTNEXTLINE(misc-no-recursion): QUERY_DEPTH_MAX limits the depth */
static void apply_slop(struct clause *clause, const struct query_options *options)
{
    if (is_plain_and(clause)) {
        clause->slop = options->slop;
        clause->in_order = options->in_order;
    }
    for (struct clause *child = clause != NULL ? clause->first : NULL; child != NULL;
        child = child->next)
        apply_slop(child, options);
}

bool query_parse(struct search *search, const struct schema *schema, struct bytes text,
    const struct query_options *options, struct query *query_out)
{
    struct query query = {.options = *options};
    struct parser parser = {.search = search,
        .schema = schema,
        .query = &query,
        .text = text,
        .is_dialect_1 = options->dialect == 1,
        .token.text = bytes_of("", 0)};
    parser.fields = parser.searched = searched_fields(search, schema, options->in_fields);
    parameters_sort(&parser, options->parameters);
    (void)token_take(&parser);
    if (accept_all(&parser)) {
        query.root = clause_new(&parser, CLAUSE_ALL);
    } else if (parser.token.kind != TOKEN_END) {
        query.root = parse_query(&parser);
    }
    if (token_accept(&parser, TOKEN_ARROW)) {
        if (parser.is_dialect_1 || parser.outer_clauses > 1) (void)syntax_error(&parser);
        parse_nearest(&parser);
    }
    (void)token_expect(&parser, TOKEN_END);
    if (query.root == NULL) query.root = clause_new(&parser, CLAUSE_NONE);
    if (options->slop >= 0 || options->in_order) apply_slop(query.root, options);
    struct clause_list list = {query.root, query.root};
    for (size_t i = 0; i < options->filters.count && search_ok(search); i++)
        clause_list_add(&list, parse_filter(&parser, options->filters.at[i]));
    query.root = clause_list_join(&parser, list, CLAUSE_AND);
    if (!search_ok(search)) return false;
    *query_out = query;
    return true;
}

static enum scorer parse_scorer(struct arguments *arguments)
{
    static const struct {
        const char *name;
        enum scorer scorer;
    } scorers[] = {{"bm25", SCORER_OLD_BM25}, {"bm25std", SCORER_BM25}, {"tfidf", SCORER_TFIDF},
        {"tfidf.docnorm", SCORER_TFIDF_DOCNORM}, {"dismax", SCORER_DISMAX},
        {"docscore", SCORER_DOCSCORE}};
    struct bytes name = arguments_text(arguments, "SCORER");
    for (size_t i = 0; i < sizeof scorers / sizeof *scorers; i++) {
        if (bytes_is_word(name, scorers[i].name)) return scorers[i].scorer;
    }
    struct byte_array feature = {};
    append_bytes(arguments->search->work, &feature, bytes_of_text("SCORER "));
    append_bytes(arguments->search->work, &feature, name);
    (void)search_lacks(arguments->search, byte_array_view(&feature));
    return SCORER_BM25;
}

bool query_option_parse(struct arguments *arguments, struct query_options *options)
{
    enum { DIALECT_MAX = 4 };
    struct search *search = arguments->search;
    if (arguments_accept(arguments, "dialect")) {
        uint64_t dialect = 0;
        if (!bytes_decimal(arguments_text(arguments, "DIALECT"), DIALECT_MAX, &dialect) ||
            dialect == 0) {
            (void)search_refuse(
                search, "DIALECT requires a non negative integer >=1 and <= %d", (int)DIALECT_MAX);
        }
        options->dialect = (uint32_t)dialect;
    } else if (arguments_accept(arguments, "nostopwords")) {
        options->keeps_stop_words = true;
    } else if (arguments_accept(arguments, "params")) {
        if (options->parameters.count > 0) {
            (void)search_refuse(
                search, "Multiple PARAMS are not allowed. Parameters can be defined only once");
        }
        options->parameters = arguments_list(arguments, "PARAMS");
        if (options->parameters.count % 2 != 0)
            (void)search_refuse(search, "Parameters must be specified in PARAM VALUE pairs");
    } else if (arguments_accept(arguments, "verbatim")) {
        options->is_verbatim = true;
    } else if (arguments_accept(arguments, "slop")) {
        options->slop = arguments_accept(arguments, "-1")
            ? -1
            : (int64_t)arguments_integer(arguments, "SLOP", INT64_MAX);
    } else if (arguments_accept(arguments, "inorder")) {
        options->in_order = true;
    } else if (arguments_accept(arguments, "infields")) {
        options->in_fields = arguments_list(arguments, "INFIELDS");
    } else if (arguments_accept(arguments, "inkeys")) {
        options->in_keys = arguments_list(arguments, "INKEYS");
    } else if (arguments_accept(arguments, "language")) {
        options->language = language_find(search, arguments_text(arguments, "LANGUAGE"));
    } else if (arguments_accept(arguments, "scorer")) {
        options->scorer = parse_scorer(arguments);
    } else if (arguments_accept(arguments, "timeout")) {
        options->timeout_ms = arguments_integer(arguments, "TIMEOUT", INT64_MAX);
    } else {
        return false;
    }
    return true;
}

bool query_filter_parse(struct arguments *arguments, struct query_options *options)
{
    bool is_numeric = arguments_accept(arguments, "filter");
    if (!is_numeric && !arguments_accept(arguments, "geofilter")) return false;
    struct arguments filter = {arguments->search, arguments->at, is_numeric ? 3 : 5};
    for (size_t i = 0; i < filter.count; i++)
        (void)arguments_text(arguments, is_numeric ? "FILTER" : "GEOFILTER");
    if (search_ok(filter.search) && WORK_ROOM(filter.search->work, &options->filters, 1))
        options->filters.at[options->filters.count++] = filter;
    return true;
}
