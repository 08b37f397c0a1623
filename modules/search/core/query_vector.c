/* The vector clauses of a query: KNN and VECTOR_RANGE. Options that only steer Redis' walk through its graph are
 * checked and ignored. */

#include "modules/search/core/query_internal.h"

#include <math.h>

static void refuse_option(struct parser *parser, const char *why)
{
    (void)search_refuse(parser->search, "Error parsing vector similarity parameters: %s", why);
}

static uint64_t positive_option(struct parser *parser, struct bytes value)
{
    uint64_t number = 0;
    if (!bytes_decimal(value, INT64_MAX, &number) || number == 0)
        refuse_option(parser, "Invalid value was given");
    return number;
}

bool vector_option_apply(
    struct parser *parser, struct vector_query *vector, struct bytes name, struct bytes value)
{
    bool is_nearest = vector == parser->query->nearest;
    double number;
    if (bytes_is_word(name, "yield_distance_as")) {
        if (vector->name.size > 0) refuse_option(parser, "The distance was named twice");
        vector->name = unescape(parser, value, false);
    } else if (bytes_is_word(name, "ef_runtime")) {
        if (!is_nearest || !vector->field->vector.is_hnsw) refuse_option(parser, "Invalid option");
        parser->query->ef_runtime = positive_option(parser, value);
    } else if (bytes_is_word(name, "batch_size")) {
        (void)positive_option(parser, value);
    } else if (bytes_is_word(name, "epsilon") || bytes_is_word(name, "shard_k_ratio")) {
        if (!number_parse(value, &number) || number <= 0)
            refuse_option(parser, "Invalid value was given");
    } else if (bytes_is_word(name, "hybrid_policy")) {
        if (!bytes_is_word(value, "batches") && !bytes_is_word(value, "adhoc_bf"))
            refuse_option(parser, "invalid hybrid policy was given");
    } else {
        return false;
    }
    return true;
}

/* Takes the parameter with the client's vector. The result has no field unless `field` is a vector field. NULL: the
 * operation has ended. */
static struct vector_query *parse_vector(struct parser *parser, const struct field *field)
{
    struct search *search = parser->search;
    if (parser->token.kind != TOKEN_PARAMETER) (void)syntax_error(parser);
    struct bytes blob = value_take(parser);
    struct vector_query *vector = work_take_zeroed(search->work, 1, sizeof *vector);
    if (vector == NULL || field == NULL || field->type != FIELD_VECTOR) return vector;
    if (blob.size != vector_blob_size(&field->vector)) {
        (void)search_refuse(search,
            "Error parsing vector similarity query: query vector blob size (%zu) does not match "
            "index's expected size (%zu).",
            blob.size, vector_blob_size(&field->vector));
        return NULL;
    }
    uint8_t *stored = work_take(search->work, vector_stored_size(&field->vector));
    if (stored != NULL && !vector_from_blob(&field->vector, blob.at, stored)) {
        (void)search_refuse(search,
            "Error parsing vector similarity query: the query vector must have finite elements");
    }
    vector->field = field;
    vector->vector = stored;
    return search_ok(search) ? vector : NULL;
}

static void add_distance(struct parser *parser, const struct vector_query *vector)
{
    struct search *search = parser->search;
    struct query *query = parser->query;
    if (schema_find(parser->schema, vector->name) != NULL) {
        (void)search_refuse(
            search, "Property `%.*s` already exists in schema", SHOWN(vector->name));
    }
    for (size_t i = 0; i < query->distances.count && search_spend(search, 1); i++) {
        if (bytes_equal(query->distances.at[i]->name, vector->name)) {
            (void)search_refuse(
                search, "Property `%.*s` specified more than once", SHOWN(vector->name));
        }
    }
    if (WORK_ROOM(search->work, &query->distances, 1))
        query->distances.at[query->distances.count++] = vector;
}

struct clause *parse_vector_range(struct parser *parser, const struct field *field)
{
    double radius = 0;
    (void)token_take(parser);
    struct bytes given = value_take(parser);
    if (!number_parse(given, &radius) || radius < 0) {
        (void)search_refuse(parser->search,
            "Error parsing vector similarity query: invalid radius (%.*s) given in a range query",
            SHOWN(given));
    }
    struct vector_query *vector = parse_vector(parser, field);
    if (!token_expect(parser, ']') || vector == NULL) return NULL;
    struct clause *clause =
        clause_new(parser, vector->field != NULL ? CLAUSE_VECTOR_RANGE : CLAUSE_NONE);
    vector->radius = radius;
    parse_attributes(parser, clause, vector);
    if (clause == NULL || vector->field == NULL) return clause;
    clause->field = field;
    clause->range = vector;
    if (vector->name.size > 0) add_distance(parser, vector);
    return clause;
}

void parse_nearest(struct parser *parser)
{
    struct search *search = parser->search;
    (void)token_expect(parser, '[');
    if (!token_is_word(parser, "knn")) (void)syntax_error(parser);
    (void)token_take(parser);
    struct bytes count = value_take(parser);
    if (!bytes_decimal(count, INT64_MAX, &parser->query->nearest_count)) {
        (void)search_refuse(
            search, "Invalid numeric value (%.*s) for the count of KNN", SHOWN(count));
    }
    struct token name = parser->token;
    if (!token_expect(parser, TOKEN_FIELD)) return;
    struct vector_query *vector = parse_vector(parser, field_named(parser, name));
    if (vector == NULL) return;
    if (vector->field == NULL) {
        (void)search_refuse(search, "Expected a VECTOR field at offset %zu near %.*s", name.offset,
            SHOWN(name.text));
        return;
    }
    vector->radius = INFINITY;
    parser->query->nearest = vector;
    while (parser->token.kind == TOKEN_WORD) {
        struct bytes option = token_take(parser).text;
        if (bytes_is_word(option, "as")) option = bytes_of_text("yield_distance_as");
        if (!vector_option_apply(parser, vector, option, value_take(parser)))
            refuse_option(parser, "Invalid option");
    }
    (void)token_expect(parser, ']');
    parse_attributes(parser, NULL, vector);
    if (vector->name.size == 0) {
        struct byte_array made = {};
        append_bytes(search->work, &made, bytes_of_text("__"));
        append_bytes(search->work, &made, vector->field->name);
        append_bytes(search->work, &made, bytes_of_text("_score"));
        vector->name = byte_array_view(&made);
    }
    add_distance(parser, vector);
}
