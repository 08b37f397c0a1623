#include "commands/increment.h"

#include <ctype.h>
#include <errno.h>
#include <math.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/decimal.h"
#include "exec/call/refuse.h"

bool float_of(struct bytes text, long double *number_out)
{
    char copy[FLOAT_TEXT_MAX];
    char *end = NULL;
    if (text.size == 0 || text.size >= sizeof copy) return false;
    memcpy(copy, text.at, text.size);
    copy[text.size] = 0;
    errno = 0;
    long double number = strtold(copy, &end);
    if (isspace((unsigned char)copy[0]) || end != copy + text.size || isnan(number)) return false;
    if (errno == ERANGE && (isinf(number) || number == 0)) return false;
    *number_out = number;
    return true;
}

bool float_argument(struct call *call, struct bytes argument, long double *number_out)
{
    return float_of(argument, number_out) || refuse(call, "value is not a valid float");
}

struct bytes increment_integer(
    struct call *call, int64_t *number, int64_t amount, char text[INTEGER_TEXT_MAX])
{
    if (ckd_add(number, *number, amount)) {
        reply_error(call, "increment or decrement would overflow");
        return (struct bytes){0};
    }
    return bytes_of(text, decimal_signed(*number, text));
}

/* 17 digits behind the point, without the zeros at their end, and never an exponent. */
struct bytes float_text(long double number, char text[FLOAT_TEXT_MAX])
{
    int size = snprintf(text, FLOAT_TEXT_MAX, "%.17Lf", number);
    ASSERT(size > 0 && size < FLOAT_TEXT_MAX);
    while (text[size - 1] == '0')
        size--;
    if (text[size - 1] == '.') size--;
    struct bytes written = bytes_of(text, (size_t)size);
    return bytes_equal(written, bytes_of_text("-0")) ? bytes_skip(written, 1) : written;
}

struct bytes increment_float(
    struct call *call, long double number, long double amount, char text[FLOAT_TEXT_MAX])
{
    number += amount;
    if (isnan(number) || isinf(number)) {
        reply_error(call, "increment would produce NaN or Infinity");
        return (struct bytes){0};
    }
    return float_text(number, text);
}
