#ifndef BASE_UNITS_H
#define BASE_UNITS_H

#include <stdint.h>

/* Units of time in nanoseconds, as in `timeout_ms * MILLISECOND`. They are signed, so that an expression keeps the
 * signedness of its other 64-bit operand: a negative clock offset divides correctly. */

#define MICROSECOND INT64_C(1000)
#define MILLISECOND (1000 * MICROSECOND)
#define SECOND (1000 * MILLISECOND)
#define MINUTE (60 * SECOND)

#endif
