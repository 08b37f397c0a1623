#include "base/check.h"
#include "base/logger.h"
#include "storage/engine/engine_internal.h"

/* What a patch makes of the value that this replica has. Usually that value has the version that the patch names.
 *
 * After a checkpoint that was cut short, and after a snapshot, the store has parts of entries up to the range's
 * `whole_from`, and these entries are applied again. A value may then be newer than the patch, or already deleted. The
 * patch is skipped: the value has its result, or a later entry deletes the key once more.
 *
 * In any other case the new value is lost here, and the old one must not be served. VALUE_LOST takes its place, which
 * reads and is stored as a value with a wrong checksum. So the usual repair of damaged values takes over. */

static bool may_be_ahead(struct engine *engine, uint16_t range, uint64_t index)
{
    return index <= range_table_wanted(engine->table, range).whole_from;
}

void engine_note_key_patch(struct engine *engine, uint16_t range, uint64_t index)
{
    ASSERT(range <= engine->config.ranges);
    /* a checkpoint hands the value to the snapshots' thread under a lock */
    atomic_store_explicit(&engine->key_patched[range], index, memory_order_relaxed);
}

enum err engine_patched(
    struct engine *engine, const struct patch *patch, uint64_t index, struct effect *put)
{
    uint8_t stored[KEY_SIZE_MAX_STORED];
    struct bytes key = effect_stored_key(stored, put->bucket, put->key);
    struct value base = {0};
    bool renews = patch_is_renewal(patch) && !value_needs_bytes(put->flags) &&
        !image_takes_effects(engine->image);
    enum err err = engine_look_up(
        engine, put->range, key, renews ? UNPACK_FOR_HEADER : UNPACK_ALL, false, &base);
    if (err != OK && err != ERR_NOT_FOUND && err != ERR_CORRUPT) return err;
    bool is_base = err == OK && base.version == patch_base(patch, index);
    if (is_base && renews && base.bytes.size == patch->number) {
        put->value = bytes_of(NULL, base.bytes.size);
        return OK;
    }
    if (is_base && !renews) {
        enum err applied = patch_apply(patch, base.bytes, &engine->patched);
        if (applied == OK) put->value = buffer_view(&engine->patched);
        if (applied != ERR_CORRUPT) return applied;
    }
    bool is_ahead = err == ERR_NOT_FOUND || (err == OK && base.version >= index);
    if (is_ahead && may_be_ahead(engine, put->range, index)) return ERR_NOT_FOUND;
    if (err != ERR_CORRUPT) {
        log_error("a value is not the one that the WAL changes, and counts as "
                  "damaged; check this node's disk and memory",
            "range=%u index=%llu", put->range, (unsigned long long)index);
    }
    damage_note(engine->damage, put->range, key);
    put->flags = VALUE_LOST;
    return OK;
}
