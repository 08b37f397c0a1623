#ifndef TYPES_COLLECTION_SORTABLE_H
#define TYPES_COLLECTION_SORTABLE_H

#include "base/bytes.h"

/* Numbers in the keys of streams and documents, whose bytes sort as the numbers do. A number up to SORTABLE_SHORT is
 * one byte. Any other is SORTABLE_SHORT plus its size, and then its bytes, big-endian. */

enum { SORTABLE_SHORT = 0xf7, SORTABLE_MAX = 1 + sizeof(uint64_t) };

/* Returns the size. It may write to all of `at`. */
static inline size_t sortable_put(uint8_t at[SORTABLE_MAX], uint64_t number)
{
    size_t size = number <= SORTABLE_SHORT ? 0 : (size_t)(71 - __builtin_clzll(number)) / 8;
    at[0] = (uint8_t)(size == 0 ? number : SORTABLE_SHORT + size);
    if (size > 0) store_u64_be(at + 1, number << (64 - 8 * size));
    return 1 + size;
}

/* Takes a number off the front. False: there is none. */
static inline bool sortable_take(struct bytes *rest, uint64_t *number_out)
{
    if (rest->size == 0) return false;
    size_t size = rest->at[0] <= SORTABLE_SHORT ? 0 : (size_t)rest->at[0] - SORTABLE_SHORT;
    if (size >= rest->size) return false;
    *number_out = size == 0 ? rest->at[0] : 0;
    for (size_t i = 1; i <= size; i++)
        *number_out = *number_out << 8 | rest->at[i];
    *rest = bytes_skip(*rest, 1 + size);
    return true;
}

#endif
