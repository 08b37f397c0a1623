#ifndef COMMANDS_INCREMENT_H
#define COMMANDS_INCREMENT_H

#include "exec/call/call.h"

/* Increments of numbers that are stored as text, in a string or a hash field. */

enum { INTEGER_TEXT_MAX = 24, FLOAT_TEXT_MAX = 5 * 1024 };

/* False: the text is not a number, or is NaN. */
bool float_of(struct bytes text, long double *number_out);
/* Like float_of(), but replies with an error on failure. */
bool float_argument(struct call *call, struct bytes argument, long double *number_out);
/* Writes a finite number with up to 17 places and no exponent. */
struct bytes float_text(long double number, char text[FLOAT_TEXT_MAX]);

/* Add `amount`, and return the sum as it is stored, which is written to `text`. Empty: an error reply was written. */
struct bytes increment_integer(
    struct call *call, int64_t *number, int64_t amount, char text[INTEGER_TEXT_MAX]);
struct bytes increment_float(
    struct call *call, long double number, long double amount, char text[FLOAT_TEXT_MAX]);

#endif
