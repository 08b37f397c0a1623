#include "types/json/narrow.h"

#include <float.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

double narrow_round(struct float_format format, double real)
{
    int least = 1 - narrow_bias(format), exponent = real != 0 ? ilogb(real) : least;
    int shift = format.fraction_bits - (exponent > least ? exponent : least);
    return ldexp(rint(ldexp(real, shift)), -shift);
}

double narrow_max(struct float_format format)
{
    return ldexp(2 - ldexp(1, -format.fraction_bits), narrow_bias(format));
}

double narrow_shortest(struct float_format format, double rounded)
{
    for (int decimals = 0; decimals < FLT_DECIMAL_DIG; decimals++) {
        char text[32];
        (void)snprintf(text, sizeof text, "%.*e", decimals, rounded);
        double near = strtod(text, NULL);
        if (narrow_round(format, near) == rounded) return near;
    }
    return rounded;
}
