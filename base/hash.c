#define XXH_INLINE_ALL
#include "base/hash.h"

#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wconversion"
#include <xxhash.h>
#pragma GCC diagnostic pop

/* The library's variant that uses AVX2 if the CPU has it. Its header does not work with XXH_INLINE_ALL. */
/* NOLINTNEXTLINE(readability-identifier-naming): the library's name */
uint64_t XXH3_64bits_withSeed_dispatch(const void *at, size_t size, uint64_t seed);

uint64_t hash64(uint64_t seed, struct bytes bytes)
{
#ifdef HAVE_XXH_DISPATCH
    if (bytes.size > XXH3_MIDSIZE_MAX) {
        uint64_t hash = XXH3_64bits_withSeed_dispatch(bytes.at, bytes.size, seed);
        /* the library leaves the upper halves of the vector registers in use, which slows all SSE code after it */
        if (__builtin_cpu_supports("avx")) __asm__ volatile("vzeroupper");
        return hash;
    }
#endif
    return XXH3_64bits_withSeed(bytes.at, bytes.size, seed);
}
