#ifndef STORAGE_VALUE_ARENA_H
#define STORAGE_VALUE_ARENA_H

#include "base/array.h"

/* Memory for the decompressed values of one snapshot, valid until it ends or they are released. One command may read
 * more than the node has memory, so all but the first 16 MiB are mapped from temporary files, which the kernel can
 * evict. */

struct value_arena {
    const char *folder; /* directory for those files; NULL: no files are used */
    ARRAY(uint8_t *) chunks;
    size_t used, kept; /* bytes from the start of the first chunk */
    uint32_t unspilled; /* chunks that are anonymous memory because the disk was full */
};

/* Returns NULL without memory. `size` is at most 4 MiB. */
uint8_t *value_arena_take(struct value_arena *arena, size_t size);
/* Invalidates all values, and keeps one chunk. */
void value_arena_reset(struct value_arena *arena);
void value_arena_deinit(struct value_arena *arena);

/* Invalidates the values that were taken since arena->used was `mark`, unless they are kept. */
static inline void value_arena_release(struct value_arena *arena, size_t mark)
{
    if (mark < arena->used) arena->used = mark > arena->kept ? mark : arena->kept;
}

/* All values so far stay valid until the next reset. */
static inline void value_arena_keep(struct value_arena *arena)
{
    arena->kept = arena->used;
}

#endif
