#ifndef STORAGE_MEMTABLE_EXPIRY_HEAP_H
#define STORAGE_MEMTABLE_EXPIRY_HEAP_H

#include <stdbool.h>

#include "base/array.h"
#include "base/bytes.h"
#include "base/err.h"

/* Keys of one memtable that have an expiry, earliest first: a binary heap with the keys in an arena that is
 * freed as a whole. An entry is a hint: the key may have been overwritten since, so the caller must
 * look it up. The memory counts towards the memtable's budget, which bounds it. */

struct expiry_entry {
    int64_t expires_ms;
    const uint8_t *key;
    uint16_t range;
    uint16_t key_size;
};

struct expiry_chunk;

/* Zero-initialised is empty. */
struct expiry_heap {
    ARRAY(struct expiry_entry) entries;
    struct expiry_chunk *chunks;
    size_t bytes;
};

/* Frees the memory; the heap is empty and usable again. */
void expiry_heap_deinit(struct expiry_heap *heap);
/* Copies the key. ERR_NOMEM leaves the heap as it was. */
enum err expiry_heap_add(
    struct expiry_heap *heap, int64_t expires_ms, uint16_t range, struct bytes key) MUST_CHECK;
/* Some entry expires at or before `until` (ms since 1970). */
static inline bool expiry_heap_is_due(const struct expiry_heap *heap, int64_t until)
{
    return heap->entries.count > 0 && heap->entries.at[0].expires_ms <= until;
}
/* Takes out the earliest entry if it expires at or before `until` (ms since 1970); else false. Its key stays valid
 * until expiry_heap_deinit(). */
bool expiry_heap_take(struct expiry_heap *heap, int64_t until, struct expiry_entry *entry_out);
/* Puts back the entry that was taken last, to be returned again at `expires_ms`; this cannot fail. */
void expiry_heap_put_back(
    struct expiry_heap *heap, const struct expiry_entry *entry, int64_t expires_ms);

#endif
