#ifndef BASE_BITS_H
#define BASE_BITS_H

#include "base/bytes.h"

/* Loops over all bits of a string, with the vector instructions that the processor has. */

/* Returns how many bits are set. */
uint64_t bits_count(struct bytes bytes);
/* Returns the offset of the first byte that differs from `byte`, or the size. */
size_t bits_skip(struct bytes bytes, uint8_t byte);

enum bits_operation {
    BITS_AND,
    BITS_OR,
    BITS_XOR,
    BITS_NOT, /* of the source */
    BITS_ONLY_SOURCE,
    BITS_ONLY_RESULT,
};
/* Changes as many bytes of the result as the source has. The two must not overlap. */
void bits_combine(enum bits_operation operation, uint8_t *result, struct bytes source);

/* For tests: use only the instructions that every processor of this kind has. */
void bits_use_baseline(void);

#endif
