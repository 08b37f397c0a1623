#ifndef BASE_VARINT_H
#define BASE_VARINT_H

#include "base/bytes.h"

/* A varint has 7 bits of a number in each byte, the lowest first, and the top bit set in all bytes but the last. */

enum { VARINT_MAX = 10 };

static inline size_t varint_size(uint64_t number)
{
    return number < 0x80 ? 1 : (size_t)(70 - __builtin_clzll(number)) / 7;
}

/* Returns the number of bytes written. */
static inline size_t varint_put(uint8_t *at, uint64_t number)
{
    size_t size = 0;
    for (; number >= 0x80; number >>= 7)
        at[size++] = (uint8_t)(number | 0x80);
    at[size++] = (uint8_t)number;
    return size;
}

/* Consumes a varint. False: the input has no valid one. */
static inline bool varint_take(struct bytes *rest, uint64_t *number_out)
{
    uint64_t number = 0;
    if (rest->size > 0 && rest->at[0] < 0x80) { /* nearly all varints have one byte */
        *number_out = rest->at[0];
        *rest = bytes_skip(*rest, 1);
        return true;
    }
    for (size_t i = 0; i < rest->size && i < VARINT_MAX; i++) {
        number |= (uint64_t)(rest->at[i] & 0x7f) << 7 * i;
        if (rest->at[i] >= 0x80) continue;
        *rest = bytes_skip(*rest, i + 1);
        *number_out = number;
        return true;
    }
    return false;
}

#endif
