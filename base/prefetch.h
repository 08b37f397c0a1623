#ifndef BASE_PREFETCH_H
#define BASE_PREFETCH_H

#include <stddef.h>
#include <stdint.h>

enum {
    CACHE_LINE = 64,
    PREFETCH_ROW = 192, /* enough for a header, a short key and a value of some 100 bytes */
};

/* Prefetches the CPU cache line at an address, which need not be mapped. gcc sees no effect in a function that only
 * prefetches, and drops its calls; the empty asm is an effect. */
static inline void prefetch_line(const void *at)
{
    __builtin_prefetch(at);
    __asm__ volatile("");
}

/* Prefetches all cache lines of `size` bytes. */
static inline void prefetch_bytes(const void *at, size_t size)
{
    for (size_t offset = 0; offset <= size; offset += CACHE_LINE)
        prefetch_line((const void *)((uintptr_t)at + offset));
}

#endif
