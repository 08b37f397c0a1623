#ifndef STORAGE_HUGE_PAGES_H
#define STORAGE_HUGE_PAGES_H

#include <stddef.h>

/* Memory for large tables that are read at random. With small pages nearly every access to them also misses the TLB,
 * and prefetching hides little of that. */

enum { HUGE_PAGE = 2 << 20 };

/* Maps `size` zeroed bytes for a table that has `used` bytes already; munmap() frees them. Once the table is large, a
 * `size` of HUGE_PAGE gets a transparent huge page if the kernel has one. NULL: no memory. */
void *huge_pages_map(size_t size, size_t used);

#endif
