#ifndef STORAGE_MEMTABLE_HUGE_PAGES_H
#define STORAGE_MEMTABLE_HUGE_PAGES_H

#include <stddef.h>
#include <stdint.h>

/* Memory for large tables that are read at random. With small pages nearly every access to them also misses the TLB,
 * and prefetching hides little of that. */

enum { HUGE_PAGE = 2 << 20 };

/* Maps `size` zeroed bytes for a table that has `used` bytes already; munmap() frees them. Once the table is large, a
 * `size` of HUGE_PAGE gets a transparent huge page if the kernel has one. NULL: no memory. */
void *huge_pages_map(size_t size, size_t used);

/* The part of malloc()'s heap that has no huge pages yet. The heap holds sessions, ranges and Raft entries, and one
 * turn of the loop touches many of its 4 KiB pages. */
struct huge_heap {
    uint8_t *next, *end;
};

/* Returns the next 32 MiB that the heap will grow into; nothing if transparent huge pages are off. */
struct huge_heap huge_heap_begin(void);
/* Has the kernel copy the next 2 MiB into a huge page, if the heap has grown beyond them. */
void huge_heap_grow(struct huge_heap *heap);

#endif
