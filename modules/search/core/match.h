#ifndef MODULES_SEARCH_CORE_MATCH_H
#define MODULES_SEARCH_CORE_MATCH_H

#include "modules/search/core/numbers.h"
#include "modules/search/core/query.h"

/* Finds the documents that a clause matches, one window at a time. */

/* Calls each() for the windows with matches, in rising order, until it returns false. `scores` is by offset; it is NULL
 * if they are not wanted, or if all documents have the same one, which uniform_score() returns. */
typedef bool match_visitor(
    void *ctx, uint64_t window, const struct bitmap *matches, const double *scores);
void match_all(struct index *index, const struct query_options *options, const struct clause *root,
    bool wants_scores, match_visitor *each, void *ctx);

static inline double uniform_score(const struct index *index)
{
    return index->schema.score;
}

/* ---- match_values.c: a tag, numeric, geo or missing clause, or an OR of only those ---- */

bool clause_is_of_values(const struct clause *clause);
/* Returns how many entries of the tree of values a scan for the clause visits. */
uint64_t values_count(struct index *index, const struct clause *clause);
/* Returns the documents that match, by that scan. NULL: the operation has ended. */
struct number_set *values_scan(struct index *index, const struct clause *clause);
/* Returns whether a document matches, by its record. */
bool values_test(struct index *index, const struct clause *clause, uint64_t number);
/* Visits the distinct values of a tag field that documents in use have, in order, until each() returns false. */
void values_each_tag(struct index *index, const struct field *field,
    bool (*each)(void *ctx, struct bytes tag), void *ctx);

/* ---- match_text.c: a word clause ---- */

/* What the word clauses of one query share. */
struct text_reader;
struct word_matcher;

/* NULL, here and below: the operation has ended. */
struct text_reader *text_reader_new(struct index *index, const struct query_options *options);
struct word_matcher *word_matcher_new(struct text_reader *reader, const struct clause *clause);
/* Returns about how many documents match. */
uint64_t word_matcher_estimate(const struct word_matcher *matcher);
/* Call these before the first window, so that word_matcher_score() or word_matcher_positions() may be used. */
void word_matcher_want_scores(struct word_matcher *matcher);
void word_matcher_want_positions(struct word_matcher *matcher);
/* Returns a window from this one on before which nothing matches, or NO_WINDOW. */
uint64_t word_matcher_next_window(const struct word_matcher *matcher, uint64_t window);
/* Writes which of the candidates match. Windows must rise from call to call. */
void word_matcher_match(struct word_matcher *matcher, uint64_t window,
    const struct bitmap *candidates, struct bitmap *matches_out);
/* These are about a match in the last window. */
double word_matcher_score(const struct word_matcher *matcher, uint32_t offset);
/* Sorted, and in search->scratch. */
struct positions {
    uint64_t *at;
    size_t count, capacity;
};
struct positions word_matcher_positions(struct word_matcher *matcher, uint32_t offset);

#endif
