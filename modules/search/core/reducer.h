#ifndef MODULES_SEARCH_CORE_REDUCER_H
#define MODULES_SEARCH_CORE_REDUCER_H

#include "base/prng.h"
#include "modules/search/core/arguments.h"
#include "modules/search/core/cell.h"

/* The groups of GROUPBY, and the functions of REDUCE. All their memory is in search->work. */

/* A copy of a cell that can be replaced again and again. It takes at most four times the memory of the largest one.
 * Zeroed, it is absent. */
struct kept_cell {
    struct cell cell;
    uint8_t *room;
    size_t capacity;
};
void cell_keep(struct search *search, struct kept_cell *kept, const struct cell *cell);

/* One hash table has the groups of a pipeline, and the distinct values in each. So a group needs no table. */
struct cell_entry {
    struct cell_entry *next; /* in its chain */
    const void *set;
    uint64_t hash;
    struct cell cell;
    void *data; /* the caller's; NULL at first */
};

struct grouping {
    struct search *search;
    uint64_t hash_seed;
    struct prng random;
    struct cell_entry **chains;
    size_t entries, capacity;
};

/* Finds a cell in the set with this address, or adds a copy. NULL: the operation has ended. */
struct cell_entry *grouping_enter(
    struct grouping *grouping, const void *set, const struct cell *cell);

enum reducer_kind {
    REDUCER_COUNT,
    REDUCER_COUNT_DISTINCT,
    REDUCER_COUNT_DISTINCTISH,
    REDUCER_SUM,
    REDUCER_MIN,
    REDUCER_MAX,
    REDUCER_AVG,
    REDUCER_STDDEV,
    REDUCER_QUANTILE,
    REDUCER_TOLIST,
    REDUCER_FIRST_VALUE,
    REDUCER_RANDOM_SAMPLE,
    REDUCER_KINDS
};

struct reducer {
    enum reducer_kind kind;
    struct bytes value,
        order; /* properties; at == NULL: none. The second is behind FIRST_VALUE's BY */
    bool is_descending;
    double quantile;
    uint64_t sample_size;
};

/* A mistake ends the operation. */
struct reducer reducer_parse(struct bytes function, struct arguments arguments);

/* What one reducer has of one group. It begins zeroed, and must not move. */
struct reducer_state {
    uint64_t count; /* of the values that it has used */
    union {
        struct {
            double result, squares; /* STDDEV: the mean, and the squares of distances from it */
        };
        struct {
            struct cell_entry *last; /* the `data` of each is the one before, or this state */
            struct hll *sketch; /* COUNT_DISTINCTISH, once it has many */
        };
        ARRAY(uint64_t) numbers; /* QUANTILE: bits that sort as the numbers do */
        ARRAY(struct kept_cell) kept;
    };
};

void reducer_add(struct grouping *grouping, const struct reducer *reducer,
    struct reducer_state *state, const struct cell *value, const struct cell *order);
/* The result may be in search->scratch. */
struct cell reducer_result(
    struct search *search, const struct reducer *reducer, const struct reducer_state *state);

#endif
