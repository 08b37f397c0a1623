#include <math.h>
#include <stdckdint.h>
#include <stdlib.h>

#include "base/decimal.h"
#include "types/json/scan.h"
#include "types/score_text.h"

enum {
    DIGITS_KEPT = 15, /* so many come back from any double as they were */
    DIGITS_MAX = 17, /* so many tell all doubles apart */
    DIGITS_DECISIVE = 768, /* of further ones it only matters whether all are 0 */
    POINT_FIRST = -4, /* 0.00001 and 1000000000000000.0 are the extremes without an exponent */
    POINT_LAST = 16,
    FIFTH_POWER_MAX = 27, /* in 63 bits */
};

__extension__ typedef unsigned __int128 wide;

static size_t skip_digits(struct bytes text, size_t at)
{
    while (at < text.size && json_is_digit(text.at[at]))
        at++;
    return at;
}

/* digits / 10^places, as digits * 2^shift / 5^places. */
struct division {
    int shift;
    uint64_t fives;
    uint64_t
        quotient; /* has 63 or 64 bits; a remainder sets the lowest, so it rounds to the right double */
};

static struct division divide(uint64_t digits, size_t places)
{
    uint64_t fives = 1;
    for (uint64_t power = 5; places > 0; places /= 2, power *= power)
        fives *= places % 2 == 1 ? power : 1;
    int shift = __builtin_clzll(digits) + 63 - __builtin_clzll(fives);
    wide dividend = (wide)digits << shift;
    uint64_t quotient = (uint64_t)(dividend / fives);
    return (struct division){shift, fives, quotient | ((wide)quotient * fives != dividend)};
}

/* Returns true only if digits / 10^places is how its double is written: no other last digit is as near to the double,
 * and no number without that digit is within half its precision. That takes a third of the time of writing it. */
static bool is_shortest(uint64_t digits, size_t places)
{
    struct division division = divide(digits, places);
    uint64_t half = (uint64_t)1 << (10 - __builtin_clzll(division.quotient));
    if (division.quotient % (2 * half) == half) return false;
    wide rounded = ((wide)division.quotient + half) & -(wide)(2 * half);
    json_integer unit = (json_integer)1 << division.shift,
                 reach = (json_integer)half * division.fives;
    json_integer error =
        (json_integer)(((wide)digits << division.shift) - rounded * division.fives);
    json_integer below = digits % 10 * unit - error;
    return 2 * error < unit && -2 * error < unit && below > reach && 10 * unit - below > reach;
}

/* The digits begin at `first`, and end the text. */
static bool is_canonical_fraction(struct bytes text, size_t first, size_t point)
{
    if (text.at[text.size - 1] == '0' && text.size > point + 2) return false;
    size_t lead = first;
    while (lead < text.size && (text.at[lead] == '0' || lead == point))
        lead++;
    size_t count = text.size - lead - (lead < point);
    if (lead > point + 1 + -POINT_FIRST || count > DIGITS_MAX) return false;
    if (count <= DIGITS_KEPT) return true;
    uint64_t digits = 0;
    for (size_t i = lead; i < text.size; i++) {
        if (i != point) digits = digits * 10 + (uint64_t)(text.at[i] - '0');
    }
    return is_shortest(digits, text.size - point - 1);
}

size_t json_number_size(struct bytes text, bool *canonical_out)
{
    size_t first = text.size > 0 && text.at[0] == '-', point = skip_digits(text, first),
           end = point;
    if (point == first || (text.at[first] == '0' && point > first + 1)) return 0;
    if (end < text.size && text.at[end] == '.') {
        end = skip_digits(text, point + 1);
        if (end == point + 1) return 0;
    }
    if (end < text.size && (text.at[end] | 0x20) == 'e') {
        size_t digits = end + 1;
        digits += digits < text.size && (text.at[digits] == '-' || text.at[digits] == '+');
        end = skip_digits(text, digits);
        return end == digits ? 0 : end;
    }
    if (canonical_out == NULL) return end;
    *canonical_out = end > point ? is_canonical_fraction(bytes_of(text.at, end), first, point)
                                 : end <= 19 && (first == 0 || text.at[1] != '0');
    return end;
}

/* Returns all digits of `mantissa`, as an integer, times 10^exponent. */
static double converted(struct bytes mantissa, int64_t exponent)
{
    char text[DIGITS_DECISIVE + DECIMAL_MAX + 3];
    size_t size = 0;
    for (size_t i = 0; i < mantissa.size; i++) {
        char digit = (char)mantissa.at[i];
        if (digit == '.' || (digit == '0' && size == 0)) continue;
        if (size <= DIGITS_DECISIVE) {
            text[size++] = digit;
            continue;
        }
        if (digit != '0') text[DIGITS_DECISIVE] = digit;
        exponent++;
    }
    text[size++] = 'e';
    text[size + decimal_signed(exponent, text + size)] = '\0';
    return strtod(text, NULL);
}

/* Reads what follows the mantissa. */
static int64_t exponent_of(struct bytes text)
{
    int64_t exponent = 0;
    for (size_t i = 1; i < text.size && exponent < INT64_MAX / 100; i++) {
        if (json_is_digit(text.at[i])) exponent = exponent * 10 + (text.at[i] - '0');
    }
    return text.size > 0 && text.at[1] == '-' ? -exponent : exponent;
}

bool json_number_read(struct bytes text, struct json_number *out)
{
    bool overflows = false;
    if (text.size == 0 || json_number_size(text, NULL) != text.size) return false;
    bool negative = text.at[0] == '-';
    text = bytes_skip(text, negative);
    uint64_t digits = 0;
    size_t end = 0, point = 0;
    for (; end < text.size && text.at[end] <= '9'; end++) {
        if (text.at[end] == '.') {
            point = end;
            continue;
        }
        overflows |= ckd_mul(&digits, digits, 10);
        overflows |= ckd_add(&digits, digits, text.at[end] - '0');
    }
    int64_t exponent =
        exponent_of(bytes_skip(text, end)) - (int64_t)(point > 0 ? end - point - 1 : 0);
    double real = (double)digits;
    if (overflows || exponent > 0 || exponent < -FIFTH_POWER_MAX) {
        real = converted(bytes_of(text.at, end), exponent);
    } else if (exponent < 0 && digits > 0) {
        struct division division = divide(digits, (size_t)-exponent);
        real = ldexp((double)division.quotient, (int)exponent - division.shift);
    }
    *out = (struct json_number){.real = negative ? -real : real};
    if (point == 0 && end == text.size && !overflows && (!negative || digits - 1 <= INT64_MAX)) {
        out->is_integer = true;
        out->integer = negative ? -(json_integer)digits : digits;
    }
    return isfinite(real);
}

static char *put_float(char *at, struct decimal decimal)
{
    static const char zeros[] = "0000000000000000";
    char room[DECIMAL_MAX], *first = decimal_before(room + sizeof room, decimal.digits);
    struct bytes digits = bytes_of(first, (size_t)(room + sizeof room - first));
    int point = (int)digits.size + decimal.exponent;
    if (point < POINT_FIRST || point > POINT_LAST) {
        at = bytes_put(at, bytes_take(&digits, 1));
        if (digits.size > 0) *at++ = '.';
        at = bytes_put(at, digits);
        *at++ = 'e';
        return at + decimal_signed(point - 1, at);
    }
    if (decimal.exponent >= 0) {
        at = bytes_put(bytes_put(at, digits), bytes_of(zeros, (size_t)decimal.exponent));
        return bytes_put(at, bytes_of_text(".0"));
    }
    at = bytes_put(at, point > 0 ? bytes_take(&digits, (size_t)point) : bytes_of(zeros, 1));
    *at++ = '.';
    return bytes_put(bytes_put(at, bytes_of(zeros, point < 0 ? (size_t)-point : 0)), digits);
}

size_t json_number_write(struct json_number number, uint8_t at[JSON_NUMBER_MAX])
{
    char *text = (char *)at, *end = text;
    if (number.is_integer) {
        return number.integer < 0 ? decimal_signed((int64_t)number.integer, text)
                                  : decimal_unsigned((uint64_t)number.integer, text);
    }
    if (signbit(number.real)) *end++ = '-';
    end = put_float(
        end, number.real == 0 ? (struct decimal){0} : decimal_shortest(fabs(number.real)));
    return (size_t)(end - text);
}

int json_number_compare(struct json_number left, struct json_number right)
{
    if (left.real != right.real) return left.real < right.real ? -1 : 1;
    if (!left.is_integer && !right.is_integer) return 0;
    /* a float that an integer rounds to is whole */
    json_integer a = left.is_integer ? left.integer : (json_integer)left.real;
    json_integer b = right.is_integer ? right.integer : (json_integer)right.real;
    return (a > b) - (a < b);
}
