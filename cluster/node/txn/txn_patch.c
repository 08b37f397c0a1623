#include "cluster/node/buckets/use_record.h"
#include "cluster/node/txn/txn_internal.h"
#include "storage/patch.h"

/* A transaction puts whole values, and the pending view and the leader's memtable get them so. Only the entry that is
 * logged and replicated has patches in their place (docs/decisions/0080-the-log-has-patches-of-pages.md).
 *
 * The base of a patch is always of an earlier entry. A replica that replays an entry over newer data can tell by a
 * value's version whether it has that entry, but not whether it has a part of it. */

/* The put that has its value at `value`. Records for quotas may follow it. */
static struct txn_effect *put_with(struct node *node, const uint8_t *value)
{
    struct txn_effect *effect = node->txn.effects.at + node->txn.effects.count - 1;
    while (effect->entry == NULL || effect->entry->effect.value.at != value)
        effect--;
    return effect;
}

/* Whole values wait in memory until they are applied, and the WAL's backpressure counts only logged bytes. */
static bool has_memory(const struct node *node)
{
    return node->host.cache.bytes <= 2 * node->host.cache.max;
}

/* Gives a put the base `old`, or that of the put which it has superseded if this transaction has written `old`. */
static void set_base(
    struct node *node, struct txn_effect *put, uint16_t bucket, const struct value *old)
{
    uint64_t version = old->version - version_base(layout_of(node, put->range, bucket));
    if (version < put->entry->lsn - put->number) {
        put->base = old->bytes;
        put->base_age = put->entry->lsn - version;
    } else if (put->superseded_size != 0 && node->txn.effects.at[put->superseded].base_age != 0) {
        const struct txn_effect *before = &node->txn.effects.at[put->superseded];
        put->base = before->base.at != NULL ? before->base : old->bytes;
        put->base_age = before->base_age + put->number - before->number;
    } else {
        return;
    }
    node->txn.has_bases = true;
    value_arena_keep(node_values(node)); /* the commit reads the base */
}

static bool is_patchable(const struct value *base, struct bytes key, size_t value_size)
{
    return base->flags == 0 && base->expires_ms == 0 && base->bytes.size <= PATCH_PAGE_MAX &&
        value_size <= PATCH_PAGE_MAX && key.size >= PATCH_NUMBER_SIZE;
}

uint8_t *node_rewrite_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, const struct value *old)
{
    bool patches =
        node_level(node) >= LEVEL_PATCHES && has_memory(node) && is_patchable(old, key, value_size);
    uint8_t *value = node_put_in(node, range, bucket, key, value_size, 0);
    if (value != NULL && patches) set_base(node, put_with(node, value), bucket, old);
    return value;
}

/* Returns whether a new put of the key can be the only effect on it that is logged, and `old` is its current value. */
static bool follows(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *old)
{
    const struct group *group = group_of(&node->host, range);
    const struct pending_entry *last;
    enum pending_found found =
        pending_find(&group->pending, range, node_stored_bucket(node, range, bucket), key, &last);
    if (found != PENDING_VALUE) return found == PENDING_MISS;
    if (!pending_is_renewal(last) && last->effect.value.at != old->bytes.at) return false;
    /* of the transaction's own writes, txn_supersede() finds only one that it has been called for */
    return last->lsn <= group->raft.last ||
        (last->txn_place < node->txn.effects.count &&
            node->txn.effects.at[last->txn_place].at + EFFECT_HEADER == last->effect.key.at);
}

uint8_t *node_rewrite_as(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value, const struct value *old)
{
    ASSERT(bucket < NODE_BUCKETS_MAX && range != META_RANGE && range <= node->config.ranges);
    ASSERT(patch_may_give(bucket, value->bytes.size));
    bool patches = has_memory(node) && follows(node, range, bucket, key, old);
    uint8_t *at = node_put_as(node, range, bucket, key, value);
    if (at == NULL || !patches) return at;
    struct txn_effect *put = put_with(node, at);
    if (put->entry->txn_place != (size_t)(put - node->txn.effects.at)) txn_supersede(node, put);
    set_base(node, put, bucket, old);
    return at;
}

/* ---- renewals ---- */

/* The memtable counts the value of a renewal only after the apply, so the leader limits the renewals before that. The
 * count restarts when the first counted transaction has ended, so renewals of at most twice the limit are in flight. */
static bool count_renewal(struct node *node, size_t size)
{
    const struct host_tickets *tickets = &node->host.tickets;
    if (tickets->base > node->txn.renewed_from) {
        node->txn.renewed_from = tickets->base + tickets->ring.count;
        node->txn.renewed_bytes = 0;
    }
    node->txn.renewed_bytes += size;
    return node->txn.renewed_bytes <= node->host.cache.max;
}

bool node_admit_renewal(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *old)
{
    const struct group *group = group_of(&node->host, range);
    const struct pending_entry *last;
    enum pending_found found =
        pending_find(&group->pending, range, node_stored_bucket(node, range, bucket), key, &last);
    bool has_bytes = found == PENDING_MISS ||
        (found == PENDING_VALUE && pending_is_renewal(last) && last->lsn <= group->raft.last);
    return has_bytes && !value_needs_bytes(old->flags) && !use_concerns(node, group, bucket) &&
        count_renewal(node, old->bytes.size);
}

void txn_show_renewal(struct pending_entry *entry)
{
    struct patch patch;
    enum err err = patch_next(&entry->effect.value, &patch);
    ASSERT(err == OK && patch_is_renewal(&patch));
    entry->effect.kind = EFFECT_PUT;
    entry->effect.value = bytes_of(NULL, patch.number);
}

bool node_renew(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    uint8_t room[PATCH_RENEWAL_MAX];
    uint64_t version = value->version - version_base(layout_of(node, range, bucket));
    ASSERT(patch_may_give(bucket, value->bytes.size) &&
        version <= group_of(&node->host, range)->raft.last);
    struct bytes patch = patch_encode_renewal(room, value->bytes.size, version);
    struct effect effect = {.kind = EFFECT_PATCH_KEY,
        .flags = value->flags,
        .range = range,
        .bucket = bucket,
        .expires_ms = value->expires_ms,
        .key = key};
    uint8_t *at = txn_add_effect(node, &effect, patch.size);
    if (at == NULL) return false;
    memcpy(at, patch.at, patch.size);
    struct txn_effect *added = put_with(node, at);
    txn_show_renewal(added->entry);
    added->base_age = added->entry->lsn - version; /* for a put that supersedes it */
    added->entry->txn_place = (size_t)(added - node->txn.effects.at);
    return true;
}

/* ---- encoding ---- */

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

/* A follower must read the base, perhaps from disk. So the patch must save half of the value. */
static bool add_key_patch(
    struct encoder *encoder, const struct txn_effect *effect, struct effect put)
{
    close_patches(encoder);
    size_t size = patch_encode(encoder->at + EFFECT_HEADER + put.key.size, put.value.size / 2,
        put.value.size, effect->base_age, effect->base, put.value);
    if (size == 0) return false;
    put.kind = EFFECT_PATCH_KEY;
    (void)effect_encode(encoder->at, &put, size);
    encoder->at += effect_size(put.key.size, size);
    return true;
}

/* False: the patch would save too little. */
static bool add_patch(struct encoder *encoder, const struct txn_effect *effect)
{
    struct bytes encoded = bytes_of(effect->at, effect->size);
    struct effect put, *open = &encoder->open;
    enum err err = effect_next(&encoded, &put);
    ASSERT(err == OK && put.kind == EFFECT_PUT);
    if (stored_decode(put.bucket).kind == NODE_KEY_BUCKETS)
        return add_key_patch(encoder, effect, put);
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
        if (effect->base.at != NULL && add_patch(&encoder, effect)) continue;
        close_patches(&encoder);
        memcpy(encoder.at, effect->at, effect->size);
        encoder.at += effect->size;
    }
    close_patches(&encoder);
    return (size_t)(encoder.at - at);
}
