#include "base/ring.h"

#include <stdint.h>
#include <string.h>

#include "base/array.h"

void *ring_grow(void *at, size_t first, size_t *capacity, size_t more, size_t size)
{
    size_t old = *capacity;
    uint8_t *grown = array_grow(at, capacity, more, size);
    /* what had wrapped around to the front, if anything, now follows the rest */
    if (*capacity > old && first > 0) memcpy(grown + old * size, grown, first * size);
    return grown;
}
