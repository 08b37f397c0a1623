#ifndef STORAGE_VALUE_ARENA_H
#define STORAGE_VALUE_ARENA_H

#include "base/array.h"

/* Memory for the decompressed values of one snapshot, which all stay valid until it ends. One command may read more
 * than the node has memory, so all but the first 16 MiB are mapped from temporary files, which the kernel can evict. */

struct value_arena {
    const char *folder; /* directory for those files; NULL: no files are used */
    ARRAY(uint8_t *) chunks;
    size_t used; /* of the last chunk */
};

/* Returns NULL without memory. `size` is at most 4 MiB. */
uint8_t *value_arena_take(struct value_arena *arena, size_t size);
/* Invalidates all values, and keeps one chunk. */
void value_arena_reset(struct value_arena *arena);
void value_arena_deinit(struct value_arena *arena);

#endif
