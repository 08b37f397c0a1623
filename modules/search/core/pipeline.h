#ifndef MODULES_SEARCH_CORE_PIPELINE_H
#define MODULES_SEARCH_CORE_PIPELINE_H

#include "modules/search/core/hit.h"

/* The steps of FT.AGGREGATE, which turn the matches of a query into rows. All their state is in search->work. */

struct cursor_options {
    uint64_t count, idle_ms; /* COUNT and MAXIDLE; 0: not given */
};

/* Takes all of these options that come next. */
void cursor_options_parse(struct arguments *arguments, struct cursor_options *options);

struct pipeline {
    struct search *search;
    struct query_options options;
    bool has_cursor;
    struct cursor_options cursor;
    bool is_counted; /* a step or WITHCOUNT needs all matches, so the total is exact */

    /* Only for this folder: */
    bool adds_scores, loads_all;
    ARRAY(struct step) steps;
};

/* Parses the arguments behind the query, which must last as long. False: the operation has ended. */
bool pipeline_parse(struct arguments arguments, struct pipeline *pipeline_out);

struct named_cell {
    struct bytes name;
    struct cell cell; /* never absent */
};

struct row_sink {
    /* The cells are valid during the call. Ending the operation stops the pipeline. */
    void (*take)(struct row_sink *sink, const struct named_cell *cells, size_t count);
    uint64_t hash_seed; /* secret from clients */
    uint64_t random_seed; /* for RANDOM_SAMPLE */
};

/* Runs the pipeline, once. Returns the number of rows before its last limit. Unless the pipeline is counted, it stops
 * at a limit above 0, and the later rows are not in that number. */
uint64_t pipeline_run(struct pipeline *pipeline, struct index *index, const struct query *query,
    struct row_sink *sink);

#endif
