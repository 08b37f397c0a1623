#include "storage/engine/engine_internal.h"
#include "storage/kv/marker.h"

/* The engine's calls for the store's markers (storage/kv/marker.h). */

void engine_allow_markers(struct engine *engine)
{
    checkpoint_allow_marking(&engine->checkpoint);
}

void engine_marking_step(struct engine *engine)
{
    checkpoint_mark(&engine->checkpoint);
}

bool engine_may_have_marker(
    struct engine *engine, uint16_t range, struct bytes key, struct bytes owner)
{
    const struct kv_ops *ops = engine->config.kv;
    if (engine_reading(engine) != OK) return true;
    /* snapshots only get newer, so this stays true */
    if (!engine->has_all_markers) engine->has_all_markers = marking_is_complete(ops, engine->read);
    return !engine->has_all_markers ||
        ops->has_marker(engine->read, range, key, owner) != ERR_NOT_FOUND;
}

bool engine_prefetch_marker(
    struct engine *engine, uint16_t range, struct bytes key, struct bytes owner)
{
    /* A probe costs more than the search, and the index is mostly in memory. Then samples are enough. */
    enum { HITS = 256, SAMPLE_EVERY = 31 };
    if (++engine->marker_hits > HITS && engine->marker_hits % SAMPLE_EVERY != 0) return false;
    struct marker marker = marker_of(range, key, owner);
    bool waits = engine_prefetch_place(engine, KV_MARKER_INDEX, marker_bytes(&marker), 1);
    if (waits) engine->marker_hits = 0;
    return waits;
}
