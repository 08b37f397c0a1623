#ifndef TYPES_SCORE_TEXT_H
#define TYPES_SCORE_TEXT_H

#include "base/bytes.h"

/* A double that is not NaN as text, as Valkey writes scores and the numbers of scripts. Pure. */

enum { SCORE_TEXT_MAX = 32 };

/* Writes a short text that reads back as the same score, without a NUL, and returns it. */
struct bytes score_text(double score, char text_out[SCORE_TEXT_MAX]);

/* digits * 10^exponent */
struct decimal {
    uint64_t digits;
    int exponent;
};

/* Returns the fewest digits that read back as a finite number above 0. Those of score_text() are sometimes more. */
struct decimal decimal_shortest(double number);

#endif
