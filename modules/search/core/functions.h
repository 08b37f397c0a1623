#ifndef MODULES_SEARCH_CORE_FUNCTIONS_H
#define MODULES_SEARCH_CORE_FUNCTIONS_H

#include "modules/search/core/cell.h"

/* The functions that an expression can call, other than exists() and case(). */

/* One evaluation of an expression. */
struct evaluation {
    struct search *search;
    size_t made_size; /* of all texts and arrays that its functions have returned */
    char *error; /* of SEARCH_ERROR_SIZE; empty until it fails */
};

/* Fails the evaluation, unless it has failed before. Returns an absent cell. */
struct cell evaluation_fail(struct evaluation *evaluation, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

struct function;
/* NULL: the name is unknown or the count of arguments is wrong, which ends the operation. */
const struct function *function_find(struct search *search, struct bytes name, size_t count);
/* The result may be in search->scratch, or borrow from the arguments. It may convert those. */
struct cell function_call(struct evaluation *evaluation, const struct function *function,
    struct cell *arguments, size_t count);

#endif
