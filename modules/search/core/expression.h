#ifndef MODULES_SEARCH_CORE_EXPRESSION_H
#define MODULES_SEARCH_CORE_EXPRESSION_H

#include "modules/search/core/arguments.h"
#include "modules/search/core/cell.h"

/* The expressions of APPLY and FILTER in FT.AGGREGATE, and of FILTER in FT.CREATE.
 *
 * A comparison with an absent property is false. Arithmetic on one, and a function of one, are absent too. */

struct expression;

/* How an expression finds its properties, such as `@price`. */
struct properties {
    /* While parsing: returns a number for the name, or ends the operation. */
    uint32_t (*bind)(struct properties *properties, struct bytes name);
    /* While evaluating: returns the value for that number. */
    struct cell (*get)(struct properties *properties, uint32_t number);
};

/* Parses into search->work. `parameters` are names and values in turn. NULL: the operation has ended. */
const struct expression *expression_parse(struct search *search, struct bytes text,
    struct arguments parameters, struct properties *properties);
/* The result may be in search->scratch. False: the expression has no value for these properties, as `error_out` says.
 * That does not end the operation. */
bool expression_evaluate(struct search *search, const struct expression *expression,
    struct properties *properties, struct cell *result_out, char error_out[SEARCH_ERROR_SIZE]);
bool cell_is_true(const struct cell *cell);

#endif
