#ifndef BASE_RADIX_SORT_H
#define BASE_RADIX_SORT_H

#include <stddef.h>
#include <stdint.h>

struct radix_item {
    uint64_t key;
    uint32_t value;
};

/* Sorts by key, with one pass for each byte in which the keys differ. `scratch` has space for `count` items. */
void radix_sort(struct radix_item *items, struct radix_item *scratch, size_t count);

#endif
