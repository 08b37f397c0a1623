#ifndef MODULES_SEARCH_CORE_PIPELINE_INTERNAL_H
#define MODULES_SEARCH_CORE_PIPELINE_INTERNAL_H

#include "modules/search/core/expression.h"
#include "modules/search/core/pipeline.h"
#include "modules/search/core/reducer.h"

/* All rows from the query to the first GROUPBY have the same columns, and so have those from each GROUPBY to the
 * next. A row is an array with a cell for each column. */

enum column_source {
    FROM_STEP,
    FROM_KEY,
    FROM_SCORE,
    FROM_PROPERTY,
    FROM_SORTABLE,
    FROM_JSON_VALUES, /* all matches of a path, and the items of those that are arrays; not in the reply */
    FROM_ALL_FIELDS, /* an array of names and values in turn */
};

struct column {
    struct bytes name, path;
    enum column_source source;
    bool is_assigned; /* an APPLY replaces what was read from the source */
    /* A LOAD has added another column with this name. Later steps and the reply see only that one. */
    bool is_hidden;
};

struct columns {
    struct column *at;
    size_t count, capacity;
};

struct column_use {
    struct bytes name;
    uint32_t column;
    bool is_descending;
};

struct reduction {
    struct reducer reducer;
    struct bytes alias;
    uint32_t value, order; /* the columns of the reducer's properties */
};

enum step_kind { STEP_LOAD, STEP_APPLY, STEP_FILTER, STEP_GROUP, STEP_SORT, STEP_LIMIT };

struct step {
    enum step_kind kind;
    struct arguments loaded;
    struct bytes text, alias; /* of an expression */
    ARRAY(struct column_use) keys; /* to group or sort by */
    ARRAY(struct reduction) reductions;
    uint64_t offset, most; /* STEP_SORT and STEP_LIMIT: the rows that pass */

    /* Set by pipeline_bind(): */
    const struct columns *columns; /* of the rows that come in */
    const struct expression *expression;
    uint32_t assigned; /* the column of STEP_APPLY */

    /* While it runs: */
    uint64_t seen; /* rows that came in */
    ARRAY(struct sorted_row) heap;
    ARRAY(struct cell_entry *) groups; /* in the order of their first rows */
};

/* Looks up the properties of all steps, and parses their expressions. Returns the columns of the result. NULL: the
 * operation has ended. */
const struct columns *pipeline_bind(struct pipeline *pipeline, const struct index *index,
    const struct query *query, const struct columns **first_out);

#endif
