#include "base/array.h"

#include <stdlib.h>

enum { CAPACITY_MIN = 4 };

void *array_grow(void *at, size_t *capacity, size_t more, size_t size)
{
    size_t wanted = *capacity == 0 ? CAPACITY_MIN : *capacity * 2;
    while (wanted - *capacity < more && wanted <= PTRDIFF_MAX / size)
        wanted *= 2;
    if (wanted > PTRDIFF_MAX / size) return at;
    void *grown = realloc(at, wanted * size);
    if (grown == NULL) return at;
    *capacity = wanted;
    return grown;
}
