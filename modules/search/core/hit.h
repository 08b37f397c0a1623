#ifndef MODULES_SEARCH_CORE_HIT_H
#define MODULES_SEARCH_CORE_HIT_H

#include "modules/search/core/cell.h"
#include "modules/search/core/document.h"
#include "modules/search/core/index.h"
#include "modules/search/core/query.h"

/* A document that a query has found. Its key and fields are read when they are first needed, into search->scratch. */

struct hit {
    struct index *index;
    const struct query *query;
    uint64_t number;
    double score;

    /* Only for hit.c; zeroed at first: */
    struct bytes key, entries;
    struct document document;
};

struct bytes hit_key(struct hit *hit);
/* Returns whether the name is that of a field in the schema, or of a distance that the query yields. */
bool hit_has_property(const struct index *index, const struct query *query, struct bytes name);
/* Returns such a property, or else the hash's field or the JSON path with this name. Distances, NUMERIC fields and JSON
 * numbers give numbers, and everything else its text. */
struct cell hit_get(struct hit *hit, struct bytes name);
/* Like hit_get(), but only a distance gives a number, so that FT.SEARCH returns all digits of the others. */
struct cell hit_get_text(struct hit *hit, struct bytes name);
/* Like hit_get(), but a SORTABLE text or tag without UNF is in lower case, as Redis sorts and groups it. */
struct cell hit_get_sortable(struct hit *hit, struct bytes name);
/* Visits all fields of a hash; a JSON document is the one field `$`. */
void hit_each_field(
    struct hit *hit, void (*each)(void *ctx, struct bytes name, struct bytes value), void *ctx);

/* ---- rank.c ---- */

/* Visits all matches until each() returns false: by rising distance with KNN, else by rising number. Their scores are 0
 * unless `scores` is set. The scratch memory is released after each one. */
void query_each(struct index *index, const struct query *query, bool scores,
    bool (*each)(void *ctx, struct hit *hit), void *ctx);
/* Returns the number of matches. */
uint64_t query_count(struct index *index, const struct query *query);

struct ranking {
    struct bytes
        sort_by; /* a property; at == NULL: the nearest first with KNN, else the highest score */
    bool is_descending, needs_scores;
    uint64_t most;
};
struct ranked {
    uint64_t number;
    double score;
    struct cell sort_key;
    struct byte_array room; /* has the key's text */
};
struct ranked_list {
    uint64_t total; /* of all matches */
    struct ranked *at;
    size_t count, capacity;
};
/* Returns the first matches in that order, in search->work. */
struct ranked_list query_rank(
    struct index *index, const struct query *query, const struct ranking *ranking);

#endif
