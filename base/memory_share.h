#ifndef BASE_MEMORY_SHARE_H
#define BASE_MEMORY_SHARE_H

#include <stdint.h>

#include "base/check.h"

/* Returns what one transaction or command may allocate: a quarter of the container's memory, within these bounds. */
static inline uint64_t memory_share(uint64_t container_bytes, uint64_t least, uint64_t most)
{
    uint64_t share = container_bytes / 4;
    ASSERT(least <= most);
    if (share == 0 || share > most) return most;
    return share > least ? share : least;
}

#endif
