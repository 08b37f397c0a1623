#ifndef MODULES_SEARCH_CORE_TOP_H
#define MODULES_SEARCH_CORE_TOP_H

#include "modules/search/core/hit.h"
#include "modules/search/core/numbers.h"

/* Keeps the first few of many documents, in memory that does not grow with those that it turns away. */

enum top_order {
    BY_SCORE, /* the highest first */
    BY_RISING_KEY,
    BY_FALLING_KEY,
};

struct top {
    struct search *search;
    enum top_order order;
    uint64_t most;
    struct ranked_list list; /* a heap with the last document at its root, until top_sort() */
};

static inline bool top_is_full(const struct top *top)
{
    return top->list.count == top->most;
}

/* Copies the text of the sort key, which must be no array. Ties go by the number. */
void top_offer(struct top *top, const struct ranked *offered);
void top_sort(struct top *top);

/* Returns the candidates that are nearest to the query's vector, in that order (nearest.c). */
struct ranked_list nearest_find(
    struct index *index, const struct query *query, const struct number_set *candidates);

#endif
