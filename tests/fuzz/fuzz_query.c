#include "base/check.h"
#include "base/text.h"
#include "modules/search/core/query.h"

/* A query, in both dialects. It is refused with a reason, or its tree is what query.h promises. Its patterns are tried
 * on the query itself, which is also the parameter $self. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char definition[] =
    "SCHEMA t TEXT u TEXT INDEXEMPTY x TAG NOINDEX g TAG n NUMERIC p GEO "
    "e TAG INDEXEMPTY INDEXMISSING CASESENSITIVE v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 "
    "DISTANCE_METRIC L2 ";

static void check_clause(
    struct search *search, const struct clause *clause, struct bytes text, int depth)
{
    size_t children = 0;
    ASSERT(depth <= 2 * QUERY_DEPTH_MAX + 4 && clause->weight >= 0);
    for (const struct clause *child = clause->first; child != NULL; child = child->next, children++)
        check_clause(search, child, text, depth + 1);
    if (clause->kind == CLAUSE_AND || clause->kind == CLAUSE_OR) {
        ASSERT(children >= 2);
    } else {
        ASSERT(children == (clause->kind == CLAUSE_NOT || clause->kind == CLAUSE_OPTIONAL));
    }
    ASSERT((clause->field != NULL) == (clause->kind >= CLAUSE_TAG));
    ASSERT(clause->field == NULL || (clause->field->flags & FIELD_NOINDEX) == 0);
    ASSERT(clause->kind != CLAUSE_NUMERIC || clause->low <= clause->high);
    ASSERT(clause->kind != CLAUSE_WORD || clause->fields != 0);
    ASSERT(clause->kind != CLAUSE_VECTOR_RANGE || clause->range->field == clause->field);
    if ((clause->kind == CLAUSE_WORD || clause->kind == CLAUSE_TAG) &&
        pattern_matches(search, &clause->pattern, text) && clause->pattern.kind != PATTERN_FUZZY)
        ASSERT(bytes_have_prefix(text, pattern_prefix(&clause->pattern)));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void *spare[2];
    struct bytes text = bytes_of(data, size), rest = bytes_of_text(definition), words[40];
    struct bytes parameters[] = {bytes_of_text("b"), bytes_of_text("AAAA"), bytes_of_text("k"),
        bytes_of_text("3"), bytes_of_text("none"), bytes_of_text(""), bytes_of_text("self"), text};
    size_t count = 0;
    while (text_cut(&rest, ' ', &words[count]))
        count++;
    for (uint32_t dialect = 1; dialect <= 2; dialect++) {
        struct search_store store = {};
        struct search search;
        struct schema schema;
        struct query query;
        struct query_options options = QUERY_OPTIONS_DEFAULT;
        options.dialect = dialect;
        options.parameters =
            (struct arguments){&search, parameters, sizeof parameters / sizeof *parameters};
        bool is_ready = search_begin(&search, &store, NULL, spare) &&
            schema_parse((struct arguments){&search, words, count}, &schema);
        ASSERT(is_ready);
        /* low limits, so that the work ends at all kinds of places */
        work_set_limits(search.work,
            &(struct work_limits){
                .steps = size % 8 == 0 ? size : 1 << 18, .bytes = 1 << 20, .string_size = 1 << 20});
        if (query_parse(&search, &schema, text, &options, &query)) {
            check_clause(&search, query.root, text, 0);
        } else {
            ASSERT(search.error[0] != '\0' || search_error(&search) == ERR_FULL);
        }
        search_end(&search);
    }
    return 0;
}
