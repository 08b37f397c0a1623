#include <criterion/criterion.h>

#include "base/prng.h"
#include "storage/archive/log_replay.h"
#include "storage/patch.h"

/* Random logs are applied to a model, which is an array of values. A full backup of an earlier state of the model,
 * merged with the log since then, must equal a full backup of its last state. */

enum {
    RANGES = 2,
    BUCKETS = 4,
    KEYS = 6,
    KEY_SIZE = VALUE_ID_SIZE + PATCH_NUMBER_SIZE,
    VALUE_SIZE = 48
};
static const uint16_t buckets[BUCKETS] = {
    0, RECEIPT_BUCKET, NODE_PART_BUCKETS, NODE_PART_BUCKETS + 1};

struct cell {
    uint64_t version; /* 0: the key is absent */
    int64_t expires_ms;
    uint8_t bytes[VALUE_SIZE];
};

struct model {
    struct prng prng;
    uint64_t indexes[RANGES + 1];
    struct cell cells[RANGES + 1][BUCKETS][KEYS];
    size_t patches;
};

/* Each key of a client begins with the one before, and ends with the zero that a big-endian index begins with. */
static size_t size_of_key(size_t bucket, size_t number)
{
    return buckets[bucket] == 0 ? 1 + number : KEY_SIZE;
}

static void add_effect(struct model *model, uint16_t range, struct buffer *out)
{
    uint64_t index = model->indexes[range], choice = prng_below(&model->prng, 20);
    size_t bucket = prng_below(&model->prng, BUCKETS), number = prng_below(&model->prng, KEYS);
    struct cell *cell = &model->cells[range][bucket][number], old = *cell;
    uint8_t key[KEY_SIZE] = {[KEY_SIZE - 1] = (uint8_t)number}, patch[2 * VALUE_SIZE];
    struct effect effect = {.range = range,
        .bucket = buckets[bucket],
        .key = bytes_of(key, size_of_key(bucket, number))};
    bool is_page = effect.bucket >= NODE_PART_BUCKETS;
    if (choice == 0) {
        effect.kind = EFFECT_CLEAR_BUCKET;
        effect.key.size = 0;
        memset(model->cells[range][bucket], 0, sizeof model->cells[range][bucket]);
    } else if (choice < 4) {
        effect.kind = EFFECT_DELETE;
        cell->version = 0;
    } else {
        cell->version = index;
        cell->bytes[prng_below(&model->prng, VALUE_SIZE)]++;
        effect.kind = EFFECT_PUT;
        effect.expires_ms = cell->expires_ms = is_page ? 0 : (int64_t)prng_below(&model->prng, 3);
        effect.value = bytes_of(cell->bytes, VALUE_SIZE);
    }
    if (choice >= 8 && effect.bucket != RECEIPT_BUCKET && old.version != 0 && old.version < index) {
        effect.kind = is_page ? EFFECT_PATCH : EFFECT_PATCH_KEY;
        if (is_page) effect.key.size = VALUE_ID_SIZE;
        effect.value = bytes_of(patch,
            patch_encode(patch, sizeof patch, number, index - old.version,
                bytes_of(old.bytes, VALUE_SIZE), effect.value));
        model->patches++;
    }
    size_t size = effect_size(effect.key.size, effect.value.size);
    uint8_t *value = effect_encode(buffer_reserve(out, size), &effect, effect.value.size);
    if (effect.value.size > 0) memcpy(value, effect.value.at, effect.value.size);
    buffer_wrote(out, size);
}

/* `replay` may be NULL. */
static void write_log(struct model *model, uint64_t entries, struct log_replay *replay)
{
    for (; entries > 0; entries--) {
        struct buffer effects = {0};
        struct log_entry entry = {.range = (uint16_t)(1 + prng_below(&model->prng, RANGES))};
        entry.index = ++model->indexes[entry.range];
        for (uint64_t left = prng_below(&model->prng, 5); left > 0; left--)
            add_effect(model, entry.range, &effects);
        entry.effects = buffer_view(&effects);
        if (replay != NULL) cr_assert_eq(log_replay_add(replay, &entry), OK);
        buffer_deinit(&effects);
    }
}

/* The ranges alternate, as they may in a real backup. */
static struct buffer back_up(const struct model *model)
{
    struct buffer out = {0};
    for (size_t i = 0; i < (size_t)BUCKETS * KEYS * RANGES; i++) {
        size_t range = 1 + i % RANGES, number = i / RANGES % KEYS, bucket = i / RANGES / KEYS;
        const struct cell *cell = &model->cells[range][bucket][number];
        uint8_t key[2 + KEY_SIZE] = {[1 + KEY_SIZE] = (uint8_t)number};
        store_u16_be(key, buckets[bucket]);
        struct backup_entry entry = {(uint16_t)range,
            bytes_of(key, 2 + size_of_key(bucket, number)),
            {.bytes = bytes_of(cell->bytes, VALUE_SIZE),
                .expires_ms = cell->expires_ms,
                .version = cell->version}};
        if (cell->version != 0 && buckets[bucket] != RECEIPT_BUCKET)
            cr_assert_eq(backup_entry_append(&out, &entry), OK);
    }
    return out;
}

static enum err collect(void *ctx, struct bytes raw)
{
    struct buffer *by_range = ctx;
    for (struct backup_entry entry; raw.size > 0;) {
        TRY(backup_entry_next(&raw, RANGES, &entry));
        TRY(backup_entry_append(&by_range[entry.range], &entry));
    }
    return OK;
}

/* ERR_MISMATCH: the result differs from the model. */
static enum err merge(
    struct log_replay *replay, const struct model *base, const struct model *model)
{
    struct buffer found[RANGES + 1] = {0}, wanted[RANGES + 1] = {0};
    struct buffer first = back_up(base), last = back_up(model);
    cr_assert_eq(collect(wanted, buffer_view(&last)), OK);
    enum err err = log_replay_begin(replay, collect, found);
    if (err == OK) err = log_replay_merge(replay, buffer_view(&first));
    if (err == OK) err = log_replay_end(replay);
    for (size_t range = 0; range <= RANGES; range++) {
        if (err == OK && !bytes_equal(buffer_view(&found[range]), buffer_view(&wanted[range])))
            err = ERR_MISMATCH;
        buffer_deinit(&found[range]);
        buffer_deinit(&wanted[range]);
    }
    buffer_deinit(&first);
    buffer_deinit(&last);
    return err;
}

Test(log_replay, the_result_equals_the_model)
{
    static const size_t memories[] = {
        1, 12 << 10, 24 << 10, 64 << 20}; /* from a run for each entry to one in all */
    size_t patches = 0, refusals = 0;
    for (unsigned seed = 0; seed < 300; seed++) {
        struct model model = {0};
        prng_init(&model.prng, seed);
        write_log(&model, prng_below(&model.prng, 60), NULL);
        struct model base = model;
        struct log_replay *replay =
            log_replay_new(RANGES, memories[seed % 4], seed % 25 == 0 ? "/tmp" : NULL);
        write_log(&model, prng_below(&model.prng, 100), replay);
        patches += model.patches - base.patches;
        cr_assert_eq(merge(replay, &base, &model), OK, "seed %u", seed);
        /* an empty backup lacks the pages that the log patches, and a failed pass does not spoil the next */
        refusals += merge(replay, &(struct model){0}, &model) == ERR_CORRUPT;
        cr_assert_eq(merge(replay, &base, &model), OK, "seed %u, again", seed);
        log_replay_free(replay);
    }
    cr_assert(patches > 1000 && refusals > 50, "%zu patches, %zu refusals", patches, refusals);
}
