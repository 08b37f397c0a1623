#include "storage/engine/image.h"

#include <stdlib.h>

#include "base/check.h"
#include "storage/engine/engine_internal.h"
#include "storage/patch.h"

struct image {
    struct engine *engine;
    uint64_t opened_ns;
    struct undo_log *store; /* the store as of the seal; NULL: the checkpoint is not done */
    struct memtable *later; /* applied after the seal, up to the moment; NULL: not sealed yet */
    bool fixed;
    enum err failed;
    bool replaced[]; /* by range id: its data is not in what is read here */
};

/* The store has what the sealed memtable had, and nothing later: no other checkpoint has begun. */
static void on_checkpoint(void *ctx, enum err err)
{
    struct image *image = ctx;
    const struct engine_config *config = &image->engine->config;
    const char *folder = config->background ? config->kv_folder : NULL;
    if (err == OK)
        err =
            undo_log_open(config->kv, image->engine->kv, config->ranges + 1, folder, &image->store);
    if (err != OK) image->failed = err;
    ASSERT_IF(err == OK, image->engine->sealed.memtable == NULL);
}

enum err image_open(struct engine *engine, struct image **image_out)
{
    if (engine->image != NULL) return ERR_BUSY;
    size_t flags_size = (engine->config.ranges + 1) * sizeof(bool);
    struct image *image = calloc(1, sizeof *image + flags_size);
    if (image == NULL) return ERR_NOMEM;
    memcpy(image->replaced, engine->installing, flags_size);
    image->engine = engine;
    image->opened_ns = engine_now_ns(engine);
    engine->image = image;
    engine_checkpoint(engine, on_checkpoint, image); /* it may seal at once */
    if (image->failed != OK) {
        enum err err = image->failed;
        image_close(image);
        return err;
    }
    *image_out = image;
    return OK;
}

void image_close(struct image *image)
{
    struct engine *engine = image->engine;
    ASSERT(engine->image == image);
    engine->image = NULL;
    engine_checkpoint_forget(engine, image);
    if (image->store != NULL) undo_log_close(image->store);
    if (image->later != NULL) memtable_free(image->later);
    free(image);
}

enum err image_state(const struct image *image)
{
    if (image->failed != OK) return image->failed;
    return image->store == NULL ? ERR_AGAIN : OK;
}

void image_fix(struct image *image)
{
    ASSERT(image->failed == OK && image->store != NULL && !image->fixed);
    image->fixed = true;
}

bool image_has(const struct image *image, uint16_t range)
{
    ASSERT(range <= image->engine->config.ranges);
    return !image->replaced[range];
}

uint64_t image_estimate(const struct image *image, uint16_t range)
{
    uint64_t sum = undo_log_keys(image->store, range);
    uint64_t later = memtable_range_count(image->later, range);
    return sum > later ? sum : later; /* most of what is written again was there before */
}

struct undo_log *image_undo_log(const struct image *image)
{
    return image == NULL ? NULL : image->store;
}

/* ---- what the engine tells ---- */

bool image_delays_write(const struct image *image, size_t size)
{
    enum { SMALL_WRITE_MAX = 256 << 10, DELAY_MS_MAX = 5000 };
    struct engine *engine = image->engine;
    return image->later != NULL && !image->fixed && size > SMALL_WRITE_MAX &&
        memtable_bytes(image->later) + size > engine->seal_bytes / 2 &&
        engine_now_ns(engine) - image->opened_ns < DELAY_MS_MAX * UINT64_C(1000000);
}

void image_on_seal(struct image *image)
{
    /* a later seal changes nothing: the store is read as it was after the first */
    if (image->later != NULL || image->failed != OK) return;
    const struct engine_config *config = &image->engine->config;
    image->later = memtable_new(config->ranges + 1, config->io->seed);
    if (image->later == NULL) image->failed = ERR_NOMEM;
}

bool image_takes_effects(const struct image *image)
{
    return image != NULL && image->later != NULL && image->failed == OK && !image->fixed;
}

void image_on_effect(struct image *image, const struct effect *effect, uint64_t version)
{
    if (!image_takes_effects(image)) return;
    ASSERT(effect->value.at != NULL || effect->value.size == 0);
    image->failed = layer_apply(image->later, NULL, effect, version);
    if (image->failed == OK && memtable_bytes(image->later) > image->engine->config.memory)
        image->failed = ERR_FULL;
}

void image_on_install(struct image *image, uint16_t range)
{
    if (!image->fixed) image->replaced[range] = true;
    if (!image->replaced[range]) undo_log_pin(image->store);
}

/* ---- reading ---- */

enum err image_cursor_open(
    struct image *image, uint16_t range, struct bytes first, struct image_cursor *cursor_out)
{
    ASSERT(image->fixed && image_has(image, range));
    struct image_cursor cursor = {.image = image, .range = range, .taken = true};
    TRY(undo_cursor_open(image->store, range, first, &cursor.store));
    memtable_seek(image->later, range, first, &cursor.later);
    *cursor_out = cursor;
    return OK;
}

void image_cursor_drop_value(struct image_cursor *cursor)
{
    /* otherwise the store's cursor holds a value that image_cursor_next() has not returned yet */
    if (cursor->taken) undo_cursor_drop_value(cursor->store);
}

void image_cursor_close(struct image_cursor *cursor)
{
    undo_cursor_close(cursor->store);
}

static bool is_cleared(const struct image_cursor *cursor)
{
    return memtable_cleared(cursor->image->later, cursor->range, load_u16_be(cursor->key.at));
}

enum err image_cursor_next(
    struct image_cursor *cursor, struct bytes *key_out, struct value *value_out)
{
    for (;;) {
        if (cursor->taken)
            cursor->found = undo_cursor_next(cursor->store, &cursor->key, &cursor->value);
        cursor->taken = false;
        bool stored = cursor->found == OK || cursor->found == ERR_CORRUPT;
        if (!stored && cursor->found != ERR_NOT_FOUND) return cursor->found;
        struct memtable_entry later;
        bool changed = memtable_cursor_get(&cursor->later, &later);
        if (!stored && !changed) return ERR_NOT_FOUND;
        int order = !stored ? -1 : !changed ? 1 : bytes_compare(later.key, cursor->key);
        if (order > 0) {
            cursor->taken = true;
            if (is_cleared(cursor)) continue;
            *key_out = cursor->key;
            *value_out = cursor->value;
            return cursor->found;
        }
        cursor->taken = order == 0;
        memtable_cursor_next(&cursor->later);
        if (later.tombstone) continue;
        *key_out = later.key;
        *value_out = later.value;
        return later.value.flags == VALUE_LOST ? ERR_CORRUPT : OK;
    }
}

/* ---- entries that the engine has not applied ---- */

static enum err add_patch(struct image *image, const struct effect *effect,
    const struct patch *patch, uint64_t index, bool may_be_ahead)
{
    uint8_t name[EFFECT_KEY_MAX], stored[KEY_SIZE_MAX_STORED];
    struct effect put = patch_put(effect, patch, name);
    struct bytes key = effect_stored_key(stored, put.bucket, put.key), found;
    struct buffer patched = {0};
    struct value base;
    struct image_cursor cursor;
    TRY(image_cursor_open(image, effect->range, key, &cursor));
    enum err err = image_cursor_next(&cursor, &found, &base);
    if (err == OK && !bytes_equal(found, key)) err = ERR_NOT_FOUND;
    enum err applied = err == OK && base.version == patch_base(patch, index)
        ? patch_apply(patch, base.bytes, &patched)
        : ERR_CORRUPT;
    image_cursor_close(&cursor);
    put.value = buffer_view(&patched);
    if (applied == OK) applied = layer_apply(image->later, NULL, &put, index);
    buffer_deinit(&patched);
    if (applied != ERR_CORRUPT) return applied;
    bool is_ahead = err == ERR_NOT_FOUND || (err == OK && base.version >= index);
    return is_ahead && may_be_ahead ? OK : ERR_CORRUPT;
}

enum err image_add_entry(
    struct image *image, uint64_t index, struct bytes effects, bool may_be_ahead)
{
    ASSERT(image->fixed);
    while (effects.size > 0) {
        struct effect effect;
        struct patch patch;
        TRY(effect_next(&effects, &effect));
        if (!effect_is_patch(&effect)) TRY(layer_apply(image->later, NULL, &effect, index));
        for (struct bytes rest = effect.value; effect_is_patch(&effect) && rest.size > 0;) {
            TRY(patch_next(&rest, &patch));
            TRY(add_patch(image, &effect, &patch, index, may_be_ahead));
        }
    }
    return OK;
}
