#include "cluster/node/node_internal.h"
#include "storage/patch.h"

/* A transaction puts whole pages, and the pending view and the leader's memtable get them so. Only the entry that is
 * logged and replicated has patches in their place (docs/decisions/0080-the-log-has-patches-of-pages.md).
 *
 * The base of a patch is always of an earlier entry. A replica that replays an entry over newer data can tell by a
 * page's version whether it has that entry, but not whether it has a part of it. */

/* The put that has its value at `value`. Records for quotas may follow it. */
static struct txn_effect *put_with(struct node *node, const uint8_t *value)
{
    struct txn_effect *effect = node->txn.effects.at + node->txn.effects.count - 1;
    while (effect->entry == NULL || effect->entry->effect.value.at != value)
        effect--;
    return effect;
}

static bool is_patchable(const struct value *base, struct bytes key, size_t value_size)
{
    return base->flags == 0 && base->expires_ms == 0 && base->bytes.size <= PATCH_VALUE_MAX &&
        value_size <= PATCH_VALUE_MAX && key.size >= PATCH_NUMBER_SIZE;
}

uint8_t *node_rewrite_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, const struct value *old)
{
    uint64_t version = old->version - version_base(layout_of(node, range, bucket));
    /* Whole pages wait in memory until they are applied, and the WAL's backpressure counts only logged bytes. */
    bool patches = node_level(node) >= LEVEL_PATCHES &&
        node->host.cache.bytes <= 2 * node->host.cache.max && is_patchable(old, key, value_size);
    uint8_t *value = node_put_in(node, range, bucket, key, value_size, 0);
    if (value == NULL || !patches) return value;
    struct txn_effect *put = put_with(node, value);
    if (version < put->entry->lsn - put->number) {
        put->base = old->bytes;
        put->base_age = put->entry->lsn - version;
        node->txn.has_bases = true;
        value_arena_keep(node_values(node)); /* the commit reads the base */
    } else if (put->superseded_size != 0 && node->txn.effects.at[put->superseded].base_age != 0) {
        const struct txn_effect *before = &node->txn.effects.at[put->superseded];
        put->base = before->base;
        put->base_age = before->base_age + put->number - before->number;
    }
    return value;
}

/* The output of txn_encode_patched(). Patches of neighbouring effects share one EFFECT_PATCH if they can. */
struct encoder {
    uint8_t *at; /* of the open EFFECT_PATCH, or else of the next effect */
    struct effect open; /* value.size 0: none is open */
};

static void close_patches(struct encoder *encoder)
{
    if (encoder->open.value.size == 0) return;
    (void)effect_encode(encoder->at, &encoder->open, encoder->open.value.size);
    encoder->at += effect_size(encoder->open.key.size, encoder->open.value.size);
    encoder->open.value.size = 0;
}

/* False: the patch would be no shorter than the put. */
static bool add_patch(struct encoder *encoder, const struct txn_effect *effect)
{
    struct bytes encoded = bytes_of(effect->at, effect->size);
    struct effect put, *open = &encoder->open;
    enum err err = effect_next(&encoded, &put);
    ASSERT(err == OK && put.kind == EFFECT_PUT);
    struct bytes prefix = bytes_of(put.key.at, put.key.size - PATCH_NUMBER_SIZE);
    bool has_room = open->value.size + put.value.size <= VALUE_SIZE_MAX;
    if (!has_room || put.bucket != open->bucket || !bytes_equal(prefix, open->key))
        close_patches(encoder);
    if (open->value.size == 0) {
        *open = (struct effect){
            .kind = EFFECT_PATCH, .range = put.range, .bucket = put.bucket, .key = prefix};
    }
    uint8_t *at = encoder->at + EFFECT_HEADER + prefix.size + open->value.size;
    size_t size = patch_encode(at, put.value.size, load_u64_be(prefix.at + prefix.size),
        effect->base_age, effect->base, put.value);
    open->value.size += size;
    return size > 0;
}

size_t txn_encode_patched(struct txn_span span, uint16_t range, uint8_t *at)
{
    struct encoder encoder = {.at = at};
    for (const struct txn_effect *effect = span.first; effect < span.end; effect++) {
        if (effect->range != range || effect->size == 0) continue;
        if (effect->base_age != 0 && add_patch(&encoder, effect)) continue;
        close_patches(&encoder);
        memcpy(encoder.at, effect->at, effect->size);
        encoder.at += effect->size;
    }
    close_patches(&encoder);
    return (size_t)(encoder.at - at);
}
