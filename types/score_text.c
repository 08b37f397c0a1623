#include "types/score_text.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

/* Digits are made by Grisu2 (Loitsch, "Printing floating-point numbers quickly and accurately with integers", 2010).
 * They always read back, and are the fewest that do for all but one double in a thousand. Newer methods have no such
 * exceptions, but Redis and Valkey have them, and clients compare texts: 1e23 is 99999999999999990000000 there. */

enum { POWER_FIRST = -348, POWER_STEP = 8, DIGITS_MAX = 20 };

/* The leading 64 bits, rounded, of 10^-348, 10^-340 ... 10^340. */
static const uint64_t powers_of_ten[] = {0xfa8fd5a0081c0288, 0xbaaee17fa23ebf76, 0x8b16fb203055ac76,
    0xcf42894a5dce35ea, 0x9a6bb0aa55653b2d, 0xe61acf033d1a45df, 0xab70fe17c79ac6ca,
    0xff77b1fcbebcdc4f, 0xbe5691ef416bd60c, 0x8dd01fad907ffc3c, 0xd3515c2831559a83,
    0x9d71ac8fada6c9b5, 0xea9c227723ee8bcb, 0xaecc49914078536d, 0x823c12795db6ce57,
    0xc21094364dfb5637, 0x9096ea6f3848984f, 0xd77485cb25823ac7, 0xa086cfcd97bf97f4,
    0xef340a98172aace5, 0xb23867fb2a35b28e, 0x84c8d4dfd2c63f3b, 0xc5dd44271ad3cdba,
    0x936b9fcebb25c996, 0xdbac6c247d62a584, 0xa3ab66580d5fdaf6, 0xf3e2f893dec3f126,
    0xb5b5ada8aaff80b8, 0x87625f056c7c4a8b, 0xc9bcff6034c13053, 0x964e858c91ba2655,
    0xdff9772470297ebd, 0xa6dfbd9fb8e5b88f, 0xf8a95fcf88747d94, 0xb94470938fa89bcf,
    0x8a08f0f8bf0f156b, 0xcdb02555653131b6, 0x993fe2c6d07b7fac, 0xe45c10c42a2b3b06,
    0xaa242499697392d3, 0xfd87b5f28300ca0e, 0xbce5086492111aeb, 0x8cbccc096f5088cc,
    0xd1b71758e219652c, 0x9c40000000000000, 0xe8d4a51000000000, 0xad78ebc5ac620000,
    0x813f3978f8940984, 0xc097ce7bc90715b3, 0x8f7e32ce7bea5c70, 0xd5d238a4abe98068,
    0x9f4f2726179a2245, 0xed63a231d4c4fb27, 0xb0de65388cc8ada8, 0x83c7088e1aab65db,
    0xc45d1df942711d9a, 0x924d692ca61be758, 0xda01ee641a708dea, 0xa26da3999aef774a,
    0xf209787bb47d6b85, 0xb454e4a179dd1877, 0x865b86925b9bc5c2, 0xc83553c5c8965d3d,
    0x952ab45cfa97a0b3, 0xde469fbd99a05fe3, 0xa59bc234db398c25, 0xf6c69a72a3989f5c,
    0xb7dcbf5354e9bece, 0x88fcf317f22241e2, 0xcc20ce9bd35c78a5, 0x98165af37b2153df,
    0xe2a0b5dc971f303a, 0xa8d9d1535ce3b396, 0xfb9b7cd9a4a7443c, 0xbb764c4ca7a44410,
    0x8bab8eefb6409c1a, 0xd01fef10a657842c, 0x9b10a4e5e9913129, 0xe7109bfba19c0c9d,
    0xac2820d9623bf429, 0x80444b5e7aa7cf85, 0xbf21e44003acdd2d, 0x8e679c2f5e44ff8f,
    0xd433179d9c8cb841, 0x9e19db92b4e31ba9, 0xeb96bf6ebadf77d9, 0xaf87023b9bf0ee6b};

/* The power of two by which the table's bits for 10^power are to be multiplied. */
static int binary_exponent(int power)
{
    return (int)floor(power * 3.321928094887362) - 63;
}

/* A power of the table that leaves 32 to 60 bits behind the point of a number of 64 bits times 2^exponent. */
static int scaling_power(int exponent)
{
    int guess = (int)(-(exponent + 87) * 0.30102999566398114);
    int power = guess - (guess - POWER_FIRST) % POWER_STEP;
    while (exponent + binary_exponent(power) + 64 < -60)
        power += POWER_STEP;
    return power;
}

static uint64_t multiply_rounded(uint64_t a, uint64_t b)
{
    __extension__ unsigned __int128 product = (unsigned __int128)a * b;
    return (uint64_t)(product >> 64) + ((uint64_t)product >> 63);
}

/* The digits stand `below` under the upper end of an interval of `width`, and the last of them counts `unit`. Lowers
 * them within the interval while this brings them nearer to the number, which stands `target` under that end. */
static uint64_t nearest(
    uint64_t digits, uint64_t below, uint64_t unit, uint64_t width, uint64_t target)
{
    for (; below < target && width - below >= unit; below += unit, digits--) {
        if (below + unit >= target && target - below <= below + unit - target) break;
    }
    return digits;
}

/* Takes digits off `upper` until they are within `width` of it. All three have `point` bits behind the point. */
static struct decimal first_digits(uint64_t upper, uint64_t width, uint64_t target, int point)
{
    uint64_t one = (uint64_t)1 << point, whole = upper >> point, fraction = upper & (one - 1);
    if (fraction <= width) {
        struct decimal decimal = {whole, 0};
        uint64_t unit = 1;
        while (unit * 10 <= whole && ((whole % (unit * 10)) << point) + fraction <= width) {
            unit *= 10;
            decimal.exponent++;
        }
        decimal.digits = nearest(
            whole / unit, ((whole % unit) << point) + fraction, unit << point, width, target);
        return decimal;
    }
    struct decimal decimal = {whole, 0};
    do {
        fraction *= 10;
        width *= 10;
        target *= 10;
        decimal.digits = decimal.digits * 10 + (fraction >> point);
        decimal.exponent--;
        fraction &= one - 1;
    } while (fraction >= width);
    decimal.digits = nearest(decimal.digits, fraction, one, width, target);
    return decimal;
}

/* For a finite number above 0. `doubt_out` may be NULL. It tells whether the errors of rounding could hide digits that
 * are fewer or nearer. */
static struct decimal decimal_of(double number, bool *doubt_out)
{
    const uint64_t hidden = (uint64_t)1 << 52;
    uint64_t bits = load_u64(&number), mantissa = bits & (hidden - 1);
    int exponent = (int)(bits >> 52);
    if (exponent != 0) mantissa |= hidden;
    exponent = (exponent != 0 ? exponent : 1) - 1075;

    /* all between the midpoints to its neighbours reads back as the number */
    int shift = __builtin_clzll(mantissa);
    uint64_t middle = mantissa << shift, half = (uint64_t)1 << (shift - 1);
    int power = scaling_power(exponent - shift);
    uint64_t scale = powers_of_ten[(power - POWER_FIRST) / POWER_STEP];
    uint64_t upper = multiply_rounded(middle + half, scale) - 1;
    uint64_t lower = multiply_rounded(middle - (mantissa == hidden ? half / 2 : half), scale) + 1;
    uint64_t target = upper - multiply_rounded(middle, scale);
    int point = -(exponent - shift + binary_exponent(power) + 64);
    struct decimal decimal =
        first_digits(upper, upper - lower, target - (doubt_out != NULL), point);
    if (doubt_out != NULL) {
        struct decimal wide = first_digits(upper + 2, upper - lower + 4, target + 3, point);
        *doubt_out = wide.digits != decimal.digits || wide.exponent != decimal.exponent;
    }
    decimal.exponent -= power;
    return decimal;
}

struct decimal decimal_shortest(double number)
{
    bool doubt;
    struct decimal decimal = decimal_of(number, &doubt);
    for (int places = isnormal(number) ? 14 : 0; doubt; places++) {
        char text[SCORE_TEXT_MAX], *at = text;
        snprintf(text, sizeof text, "%.*e", places, number);
        doubt = strtod(text, NULL) != number;
        for (decimal.digits = 0; *at != 'e'; at++) {
            if (*at != '.') decimal.digits = decimal.digits * 10 + (uint64_t)(*at - '0');
        }
        decimal.exponent = (int)strtol(at + 1, NULL, 10) - places;
    }
    for (; decimal.digits % 10 == 0; decimal.digits /= 10)
        decimal.exponent++;
    return decimal;
}

/* Writes at the end of `room`. */
static struct bytes digits_of(uint64_t number, char room[DIGITS_MAX])
{
    const char *at = decimal_before(room + DIGITS_MAX, number);
    return bytes_of(at, (size_t)(room + DIGITS_MAX - at));
}

static char *put_zeros(char *at, int count)
{
    memset(at, '0', (size_t)count);
    return at + count;
}

/* With a point behind the first `before` digits, if there are more. */
static char *put_with_point(char *at, struct bytes digits, int before)
{
    at = bytes_put(at, bytes_of(digits.at, (size_t)before));
    if (digits.size > (size_t)before) *at++ = '.';
    return bytes_put(at, bytes_skip(digits, (size_t)before));
}

static char *put_decimal(char *at, struct decimal decimal)
{
    char room[DIGITS_MAX];
    struct bytes digits = digits_of(decimal.digits, room);
    int before = (int)digits.size + decimal.exponent, magnitude = abs(before - 1);
    if (decimal.exponent >= 0 && decimal.exponent < 8)
        return put_zeros(bytes_put(at, digits), decimal.exponent);
    if (decimal.exponent < 0 && (decimal.exponent > -7 || magnitude < 4)) {
        if (before > 0) return put_with_point(at, digits, before);
        return bytes_put(put_zeros(bytes_put(at, bytes_of_text("0.")), -before), digits);
    }
    at = bytes_put(put_with_point(at, digits, 1), bytes_of_text(before > 0 ? "e+" : "e-"));
    return bytes_put(at, digits_of((uint64_t)magnitude, room));
}

struct bytes score_text(double score, char text_out[SCORE_TEXT_MAX])
{
    char room[DIGITS_MAX], *at = text_out;
    double size = fabs(score);
    if (signbit(score)) *at++ = '-';
    if (size <= 0x1p62 && size == (double)(int64_t)size) {
        at = bytes_put(at, digits_of((uint64_t)size, room));
    } else if (isinf(size)) {
        at = bytes_put(at, bytes_of_text("inf"));
    } else {
        at = put_decimal(at, decimal_of(size, NULL));
    }
    return bytes_of(text_out, (size_t)(at - text_out));
}
