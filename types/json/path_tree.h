#ifndef TYPES_JSON_PATH_TREE_H
#define TYPES_JSON_PATH_TREE_H

#include "types/json/path.h"

/* A parsed path, in the terms of RFC 9535. Private to this folder. */

enum selector_kind { SELECT_NAME, SELECT_INDEX, SELECT_SLICE, SELECT_ALL, SELECT_FILTER };

struct selector {
    enum selector_kind kind;
    struct bytes name; /* canonical, with its quotes */
    int64_t start, end, step; /* an index is in `start` */
    struct term *filter;
    struct selector *next;
};

struct segment {
    bool descends;
    struct selector *selectors;
    struct segment *next;
};

struct json_path {
    struct segment *first, *end; /* `end` is not a part of it */
    size_t absolute_count; /* of the terms in it that are TERM_ABSOLUTE */
};

enum term_kind {
    /* These have values. As a condition, they are true if they have any. */
    TERM_LITERAL,
    TERM_RELATIVE, /* @ */
    TERM_ABSOLUTE, /* $ */
    TERM_LENGTH,
    TERM_COUNT,
    TERM_VALUE,
    /* These are true if any pair of values of `left` and `right` makes them so. */
    TERM_MATCH,
    TERM_SEARCH,
    TERM_FINDS, /* =~ */
    TERM_EQUAL,
    TERM_LESS,
    TERM_AT_MOST,
    /* Their conditions are a list that begins at `left`. */
    TERM_AND,
    TERM_OR,
};

struct term {
    enum term_kind kind;
    bool negated;
    struct bytes literal; /* canonical */
    struct json_path query;
    size_t number; /* among those that are TERM_ABSOLUTE */
    struct term *left, *right, *next;
};

/* ---- regex.c ---- */

enum regex_result { REGEX_NO, REGEX_YES, REGEX_TOO_COSTLY };

/* The patterns that one selection has compiled. */
struct regexes;

/* `spend` is told of all steps, and ends a match by returning false. NULL: the work has ended. */
struct regexes *regexes_begin(
    struct work *work, bool (*spend)(void *ctx, uint64_t steps), void *ctx);
void regexes_end(struct regexes *regexes);
/* `kind` is TERM_MATCH, TERM_SEARCH or TERM_FINDS. An invalid pattern matches nothing. Its bytes must last. */
enum regex_result regexes_try(
    struct regexes *regexes, enum term_kind kind, struct bytes pattern, struct bytes subject);

#endif
