#ifndef BASE_DECIMAL_H
#define BASE_DECIMAL_H

#include "base/bytes.h"

/* Integers as decimal text, for paths on which printf() costs too much. No NUL is written. */

enum { DECIMAL_MAX = 20 }; /* bytes, with a sign */

/* Writes the digits of `value` to `at`, and returns their number. */
static inline size_t decimal_unsigned(uint64_t value, char *at)
{
    size_t size = 1;
    for (uint64_t rest = value; rest >= 10; rest /= 10)
        size++;
    (void)decimal_before(at + size, value);
    return size;
}

/* The same with a minus sign before a negative value. */
static inline size_t decimal_signed(int64_t value, char *at)
{
    if (value >= 0) return decimal_unsigned((uint64_t)value, at);
    *at = '-';
    return 1 + decimal_unsigned(0 - (uint64_t)value, at + 1);
}

#endif
