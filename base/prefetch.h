#ifndef BASE_PREFETCH_H
#define BASE_PREFETCH_H

#include <stddef.h>
#include <stdint.h>

enum {
    CACHE_LINE = 64,
    PREFETCH_ROW = 192, /* enough for a header, a short key and a value of some 100 bytes */
};

/* Asks the CPU for the cache lines of `size` bytes. The bytes need not be mapped. */
static inline void prefetch_bytes(const void *at, size_t size)
{
    for (size_t offset = 0; offset <= size; offset += CACHE_LINE)
        __builtin_prefetch((const void *)((uintptr_t)at + offset));
}

#endif
