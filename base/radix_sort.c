#include "base/radix_sort.h"

#include <string.h>

static void sort_by_byte(
    const struct radix_item *from, struct radix_item *to, size_t count, unsigned shift)
{
    size_t begins[UINT8_MAX + 2] = {0};
    for (size_t i = 0; i < count; i++)
        begins[(uint8_t)(from[i].key >> shift) + 1]++;
    for (size_t byte = 1; byte <= UINT8_MAX; byte++)
        begins[byte] += begins[byte - 1];
    for (size_t i = 0; i < count; i++)
        to[begins[(uint8_t)(from[i].key >> shift)]++] = from[i];
}

void radix_sort(struct radix_item *items, struct radix_item *scratch, size_t count)
{
    uint64_t differ = 0;
    for (size_t i = 1; i < count; i++)
        differ |= items[i].key ^ items[0].key;
    struct radix_item *sorted = items;
    for (unsigned shift = 0; shift < 64; shift += 8) {
        if ((uint8_t)(differ >> shift) == 0) continue;
        struct radix_item *to = sorted == items ? scratch : items;
        sort_by_byte(sorted, to, count, shift);
        sorted = to;
    }
    if (sorted != items) memcpy(items, sorted, count * sizeof *items);
}
