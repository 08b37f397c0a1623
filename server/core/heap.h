#ifndef SERVER_CORE_HEAP_H
#define SERVER_CORE_HEAP_H

#include <stdint.h>

/* Gives memory that malloc() keeps for reuse back to the kernel: seldom on a large machine, where reuse is faster, and
 * promptly in a small container, where the memory of one burst would add to that of the next. */

/* Call once, before the first thread starts. A container of 0 bytes is unknown. */
void heap_configure(uint64_t container_bytes);

struct heap_trimmer {
    uint64_t look_ns, trim_ns; /* the next look at the resident size, and the next routine trim */
    uint64_t resident; /* at the last look; 0: the container is large, so nobody looks */
};
/* Call at each tick. */
void heap_trim(struct heap_trimmer *trimmer, uint64_t container_bytes, uint64_t now_ns);

/* Returns the resident bytes that no file backs. */
uint64_t heap_own_memory(uint64_t *page_cache_out);

#endif
