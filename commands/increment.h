#ifndef COMMANDS_INCREMENT_H
#define COMMANDS_INCREMENT_H

#include "exec/call/call.h"

/* Numbers that are kept as text, in a string or a field, and are added to. */

enum { INTEGER_TEXT_MAX = 24, FLOAT_TEXT_MAX = 5 * 1024 };

/* False: it is no number, or NaN. */
bool float_of(struct bytes text, long double *number_out);
/* The same; an error is answered. */
bool float_argument(struct call *call, struct bytes argument, long double *number_out);
/* Writes a finite number with up to 17 places and no exponent. */
struct bytes float_text(long double number, char text[FLOAT_TEXT_MAX]);

/* Add `amount`, and return the sum as it is stored, which is written to `text`. No bytes: an error is answered. */
struct bytes increment_integer(
    struct call *call, int64_t *number, int64_t amount, char text[INTEGER_TEXT_MAX]);
struct bytes increment_float(
    struct call *call, long double number, long double amount, char text[FLOAT_TEXT_MAX]);

#endif
