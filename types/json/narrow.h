#ifndef TYPES_JSON_NARROW_H
#define TYPES_JSON_NARROW_H

/* Redis may keep the floats of an array in fewer bits than a double has. */

struct float_format {
    int exponent_bits, fraction_bits; /* as in IEEE 754 */
};

/* Returns the nearest number of the format, as if its exponent had no upper limit. */
double narrow_round(struct float_format format, double real);
double narrow_max(struct float_format format);
/* Returns the number with the fewest digits that rounds to `rounded`, as Redis shows it: 0.3, not 0.30004883. */
double narrow_shortest(struct float_format format, double rounded);

static inline int narrow_bias(struct float_format format)
{
    return (1 << (format.exponent_bits - 1)) - 1;
}

#endif
