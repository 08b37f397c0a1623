#ifndef MODULES_SEARCH_CORE_QUERY_H
#define MODULES_SEARCH_CORE_QUERY_H

#include "modules/search/core/schema.h"

/* A query as a tree of clauses, with its parameters filled in and its fields looked up. */

/* Of parentheses, negations and fields. Each can add two levels to the tree. */
enum { QUERY_DEPTH_MAX = 200 };

/* Which words or tags a clause matches. */
enum pattern_kind {
    PATTERN_EXACT,
    PATTERN_PREFIX,
    PATTERN_SUFFIX,
    PATTERN_INFIX,
    PATTERN_WILDCARD, /* `*` is any text and `?` any character, unless a backslash precedes them */
    PATTERN_FUZZY,
};

struct pattern {
    enum pattern_kind kind;
    struct bytes
        text; /* without escapes, except in a wildcard; in lower case, except for a CASESENSITIVE tag */
    uint8_t edits; /* PATTERN_FUZZY: 1 to 3 */
};

/* Returns whether the word or tag matches (pattern.c). It counts its own steps. */
bool pattern_matches(struct search *search, const struct pattern *pattern, struct bytes text);
/* Returns bytes that every match begins with. */
struct bytes pattern_prefix(const struct pattern *pattern);

enum clause_kind {
    CLAUSE_NONE, /* matches no document: only stop words, or a field that is unknown or has another type */
    CLAUSE_ALL,
    CLAUSE_AND, /* a phrase is one of verbatim words, with the slop 0 and in order */
    CLAUSE_OR, /* also several tags in one pair of braces */
    CLAUSE_NOT,
    CLAUSE_OPTIONAL, /* matches every document, and adds to the scores of those that its child matches */
    CLAUSE_WORD,
    CLAUSE_TAG, /* with a TEXT field and an empty PATTERN_EXACT: the empty text of INDEXEMPTY */
    CLAUSE_NUMERIC,
    CLAUSE_GEO,
    CLAUSE_MISSING,
    CLAUSE_VECTOR_RANGE,
    CLAUSE_NUMBERS, /* given documents; the parser never makes this */
};

/* The comparison of a field with a client's vector. */
struct vector_query {
    const struct field *field;
    const uint8_t *vector; /* in its stored form */
    struct bytes name; /* of the distance in results; empty: it is not returned */
    double radius; /* INFINITY for KNN */
};

struct clause {
    enum clause_kind kind;
    struct clause *first, *next; /* its first child, and its next sibling */
    double weight; /* multiplies its score */
    const struct field *field; /* of CLAUSE_TAG to CLAUSE_VECTOR_RANGE; never one with NOINDEX */
    union {
        struct { /* CLAUSE_AND */
            int64_t
                slop; /* other words that may stand between those of the children; -1: any number */
            bool in_order;
        };
        struct { /* CLAUSE_WORD, CLAUSE_TAG */
            struct pattern pattern;
            text_mask fields; /* CLAUSE_WORD */
            bool is_stemmed; /* an exact word also matches others with its stem */
        };
        struct { /* CLAUSE_NUMERIC: both bounds are included */
            double low, high;
        };
        struct { /* CLAUSE_GEO: a valid place */
            double longitude, latitude, radius_m;
        };
        const struct vector_query *range; /* CLAUSE_VECTOR_RANGE */
        const struct number_set *numbers; /* CLAUSE_NUMBERS */
    };
};

/* The options that FT.SEARCH and FT.AGGREGATE share. */
enum scorer {
    SCORER_BM25,
    SCORER_OLD_BM25,
    SCORER_TFIDF,
    SCORER_TFIDF_DOCNORM,
    SCORER_DISMAX,
    SCORER_DOCSCORE
};
struct query_options {
    uint32_t dialect; /* 1 to 4; the grammar of 2 serves 3 and 4 too */
    struct arguments parameters; /* names and values in turn */
    bool is_verbatim, keeps_stop_words;
    int64_t slop; /* with `in_order`, for each CLAUSE_AND that sets neither; -1: none */
    bool in_order;
    struct arguments in_fields, in_keys; /* `at` NULL: not given */
    const char *language; /* NULL: that of the index */
    enum scorer scorer;
    ARRAY(struct arguments) filters; /* each is a field, and what would stand in its brackets */
    uint64_t timeout_ms; /* 0: none */
};
#define QUERY_OPTIONS_DEFAULT ((struct query_options){.dialect = 1, .slop = -1})

/* Takes the next option if it is one of these: DIALECT, PARAMS, VERBATIM, SLOP, INORDER, INFIELDS, INKEYS, LANGUAGE,
 * NOSTOPWORDS, SCORER, TIMEOUT. False: it is none of them. */
bool query_option_parse(struct arguments *arguments, struct query_options *options);
/* The same for FT.SEARCH's FILTER and GEOFILTER, which query_parse() joins to the query. */
bool query_filter_parse(struct arguments *arguments, struct query_options *options);

struct query {
    struct query_options options;
    struct clause *root; /* never NULL; with KNN, the filter */
    const struct vector_query *nearest; /* NULL: no KNN */
    uint64_t nearest_count, ef_runtime; /* the second is 0 if it is not given */
    ARRAY(const struct vector_query *) distances; /* all that have a name */
};

/* Parses a client's query into search->work. The text must last as long. A syntax error names its offset. */
bool query_parse(struct search *search, const struct schema *schema, struct bytes text,
    const struct query_options *options, struct query *query_out);

#endif
