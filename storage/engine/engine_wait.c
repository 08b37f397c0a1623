#include "storage/engine/engine_internal.h"

/* When writes wait for a checkpoint. */

/* Steady small writes leave no moment without a sealed layer, so a huge write may overfill a half empty one. But no
 * large write adds to layers that are overfilled already. */
bool engine_fits_memtable(const struct engine *engine, size_t size)
{
    enum { LARGE_PART = 32 };
    if (engine->sealed.memtable == NULL) return true;
    size_t seal = engine->seal_bytes, active = layer_bytes(&engine->active);
    size_t both = active + layer_bytes(&engine->sealed);
    if (size > seal / LARGE_PART && both > seal + seal / 4 && both + size > 2 * seal) return false;
    return active + (size < seal / 2 ? size : seal / 2) <= seal;
}

void engine_free_memory(struct engine *engine)
{
    enum { SEALED_PART = 8 }; /* a smaller memtable is not worth a checkpoint */
    row_cache_clear(&engine->cache);
    if (engine->spare != NULL) memtable_release(engine->spare, SIZE_MAX);
    memtable_release(engine->active.memtable, SIZE_MAX);
    if (layer_bytes(&engine->active) > engine->seal_bytes / SEALED_PART) engine->seal_wanted = true;
}

enum engine_wait engine_write_wait(const struct engine *engine)
{
    return engine->waiting_since_ns != 0 ? engine->waiting_for : ENGINE_WAIT_NONE;
}

bool engine_awaits_checkpoint(const struct engine *engine)
{
    return engine->waiting_since_ns != 0 && engine->sealed.memtable != NULL &&
        !atomic_load(&engine->checkpoint.failing);
}
