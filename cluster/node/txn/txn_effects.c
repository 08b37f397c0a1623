#include "cluster/node/buckets/use_record.h"
#include "cluster/node/chore.h"
#include "cluster/node/read/prefetch.h"
#include "cluster/node/txn/marks.h"
#include "cluster/node/txn/txn_internal.h"
#include "storage/index_id.h"

/* Puts, deletes and clears, with the effects on hidden records that each of them implies. */

/* ---- search indexes ---- */

/* Every write asks, so the answer is cached. A catalog that cannot be read counts as present. */
static bool has_catalog(struct node *node, uint16_t range, uint16_t bucket)
{
    struct node_indexed *indexed = &node->indexed;
    if (indexed->epoch != node_catalog_epoch(node)) {
        *indexed = (struct node_indexed){
            .catalog_writes = indexed->catalog_writes, .epoch = node_catalog_epoch(node)};
    }
    if (bucket_set_has(&indexed->known, bucket)) return bucket_set_has(&indexed->buckets, bucket);
    uint16_t own = gathered_range(node, bucket), parts = NODE_PART_BUCKETS + bucket;
    if (own == 0 && bucket_known(node, bucket) != NULL) bucket_set_add(&indexed->known, bucket);
    if (own != range || own == 0) return false;
    uint8_t at[INDEX_RECORD_KEY_SIZE];
    struct bytes key = index_meta_key(together_of(node, bucket)->slot, META_CATALOG, at);
    struct value catalog;
    enum err err = node_get_header(node, NODE_PENDING, range, parts, key, &catalog);
    if ((err == OK || err == ERR_NOT_FOUND) && !read_is_changing(node, range, parts, key)) {
        bucket_set_add(&indexed->known, bucket);
        if (err == OK) bucket_set_add(&indexed->buckets, bucket);
    }
    return err != ERR_NOT_FOUND;
}

static bool tell_indexes(struct node *node, const struct effect *effect)
{
    if (effect->bucket >= NODE_BUCKETS_MAX) {
        if (is_of_index(effect->bucket, effect->key) && is_catalog_or_stale_flag(effect->key)) {
            node->indexed.catalog_writes++;
            node->txn.has_written_catalog = true;
        }
        return true;
    }
    if (!has_catalog(node, effect->range, effect->bucket)) return true;
    if (effect->kind != EFFECT_CLEAR_BUCKET) return txn_mark(node, effect);
    node->indexed.catalog_writes++; /* the catalog goes with the keys */
    return true;
}

bool node_txn_flag_stale(struct node *node, uint16_t bucket)
{
    uint8_t at[INDEX_RECORD_KEY_SIZE];
    uint16_t range = gathered_range(node, bucket);
    ASSERT(range != 0);
    struct bytes key = index_meta_key(together_of(node, bucket)->slot, META_STALE, at);
    return txn_put_u32(node, range, NODE_PART_BUCKETS + bucket, key, 1);
}

/* ---- any effect ---- */

uint8_t *txn_add_effect(struct node *node, struct effect *effect, size_t value_size)
{
    ASSERT(node->host.drafting);
    struct group *group = group_of(&node->host, effect->range);
    ASSERT(group != NULL);
    if (effect->bucket >= NODE_BUCKETS_NUMBERED &&
        !numbers_enter(node, effect->range, effect->bucket))
        return NULL;
    if (!together_admits(node, effect) || !tell_indexes(node, effect)) return NULL;
    /* the pages of newer types are swept like those of a hash, and older releases restore only that chore */
    if ((effect->flags & VALUE_LARGE) != 0 &&
        (effect->flags == PAGED_STRING || value_type_row(effect->flags)->module != NULL) &&
        stored_decode(effect->bucket).kind == NODE_CHORE_BUCKETS)
        effect->flags = TYPE_HASH | VALUE_LARGE;
    return use_concerns(node, group, effect->bucket)
        ? txn_append_counted(node, group, effect, value_size)
        : txn_append(node, group, effect, value_size);
}

/* ---- large values ---- */

/* The range may have parts or chores of the bucket, which is one of clients. Cheap: all writes ask. */
static bool has_hidden(const struct node *node, uint16_t range, uint16_t bucket, uint16_t first)
{
    /* NOLINTNEXTLINE(clang-analyzer-core.NullDereference): the analyzer infers a NULL node from bucket_known() */
    if (bucket >= NODE_BUCKETS_MAX || range == META_RANGE || range > node->config.ranges)
        return false;
    const struct group *group = group_of(&node->host, range);
    uint16_t stored = stored_in(layout_of(node, range, bucket), (uint16_t)(first + bucket));
    return lead_of(group)->parts_index > group->applied ||
        engine_count_range(node->host.engine, range, stored) > 0;
}

/* Removes the chore for the expiring fields of a hash that has lost its key. False: no room. */
static bool remove_field_expiry(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    uint8_t at[FIELD_EXPIRY_KEY_SIZE];
    struct value value;
    struct effect effect = {.kind = EFFECT_DELETE,
        .flags = DELETE_BRIEF,
        .range = range,
        .bucket = (uint16_t)(NODE_CHORE_BUCKETS + bucket),
        .key = chore_field_expiry_key(node, bucket, key, at)};
    return node_get_in(node, NODE_PENDING, range, effect.bucket, effect.key, &value) ==
        ERR_NOT_FOUND ||
        txn_add_effect(node, &effect, 0) != NULL;
}

/* A key that a write is about to replace. */
struct overwrite {
    uint16_t range, bucket;
    struct bytes key;
    uint8_t flags; /* of the new value */
    bool prefetches; /* a marker that is not in memory is requested, and counts as absent */
};

enum old_record {
    OLD_PLAIN, /* in a memtable: it is absent, or has the flags of a plain string */
    OLD_UNMARKED, /* absent, or in the store without a marker */
    OLD_TO_READ,
};

/* Looks for the key or for its chore, without reading the store's values. */
static enum old_record look_for(
    struct node *node, const struct overwrite *write, uint16_t bucket, struct bytes name)
{
    uint8_t at[KEY_SIZE_MAX_STORED], flags;
    struct engine *engine = node->host.engine;
    uint16_t range = write->range;
    if (read_is_changing(node, range, bucket, name)) return OLD_TO_READ;
    struct bytes stored = effect_stored_key(at, node_stored_bucket(node, range, bucket), name);
    if (engine_peek(engine, range, stored, &flags))
        return flags == TYPE_STRING ? OLD_PLAIN : OLD_TO_READ;
    if (write->prefetches && engine_prefetch_marker(engine, range, stored, write->key))
        return OLD_UNMARKED;
    return engine_may_have_marker(engine, range, stored, write->key) ? OLD_TO_READ : OLD_UNMARKED;
}

/* False only if the key has neither pages nor a chore for expiring fields. */
static bool reads_old_value(struct node *node, const struct overwrite *write)
{
    uint8_t at[FIELD_EXPIRY_KEY_SIZE];
    bool has_chores = has_hidden(node, write->range, write->bucket, NODE_CHORE_BUCKETS);
    if (!has_chores && !has_hidden(node, write->range, write->bucket, NODE_PART_BUCKETS))
        return false;
    if (type_is_collection(value_type(write->flags)))
        return true; /* its command has just read it */
    enum old_record old = look_for(node, write, write->bucket, write->key);
    if (old != OLD_UNMARKED || !has_chores) return old == OLD_TO_READ;
    return look_for(node, write, NODE_CHORE_BUCKETS + write->bucket,
               chore_field_expiry_key(node, write->bucket, write->key, at)) != OLD_UNMARKED;
}

void node_prefetch_overwrite(struct node *node, uint16_t bucket, struct bytes key)
{
    if (!node_is_cold(node) || key.size > KEY_SIZE_MAX) return;
    uint16_t range = node_range_of(node, bucket, key);
    struct overwrite write = {.range = range, .bucket = bucket, .key = key, .prefetches = true};
    if (node_serves(node, range) &&
        (use_concerns(node, group_of(&node->host, range), bucket) || reads_old_value(node, &write)))
        node_prefetch_add(node, bucket, key, true);
}

/* Adds an effect on a key, and a chore for the large value that the key loses by it, expired or not. The parts of one
 * that is damaged stay until the bucket is cleared. The caller sets the field expiry of a new hash. */
static uint8_t *replace(struct node *node, struct effect *effect, struct bytes bytes)
{
    struct value old;
    uint16_t range = effect->range, bucket = effect->bucket;
    struct overwrite write = {.range = range,
        .bucket = bucket,
        .key = effect->key,
        .flags = effect->kind == EFFECT_PUT ? effect->flags : TYPE_STRING};
    bool found = reads_old_value(node, &write) &&
        read_with_expired(node, NODE_PENDING, range, bucket, effect->key, &old) == OK;
    bool lost = found && (old.flags & VALUE_LARGE) != 0 && old.bytes.size >= VALUE_ID_SIZE;
    if (lost && (effect->flags & VALUE_LARGE) != 0)
        lost = !bytes_have_prefix(bytes, bytes_of(old.bytes.at, VALUE_ID_SIZE));
    uint8_t *at = txn_add_effect(node, effect, bytes.size);
    if (at != NULL && found && value_type(old.flags) == TYPE_HASH &&
        (effect->kind == EFFECT_DELETE || value_type(effect->flags) != TYPE_HASH) &&
        !remove_field_expiry(node, range, bucket, effect->key))
        return NULL;
    if (at == NULL || !lost) return at;
    uint8_t key[DELETED_KEY_SIZE];
    struct effect chore = {.kind = EFFECT_PUT,
        .flags = old.flags,
        .range = range,
        .bucket = (uint16_t)(NODE_CHORE_BUCKETS + bucket),
        .expires_ms = node->now_ms,
        .key = chore_deleted_key(old.bytes.at, key)};
    uint8_t *room = txn_add_effect(node, &chore, old.bytes.size);
    if (room == NULL) return NULL;
    memcpy(room, old.bytes.at, old.bytes.size);
    return at;
}

/* The index tells ids of one range apart, and the serial number those of one entry. A restored cluster counts its
 * entries anew, but its time goes on. */
void node_new_id(struct node *node, uint16_t range, uint16_t slot, uint8_t id_out[VALUE_ID_SIZE])
{
    uint64_t index = group_of(&node->host, range)->raft.last + 1;
    uint32_t serial = node->txn.ids++;
    store_u16_be(id_out, slot);
    store_u64_be(id_out + 2, (uint64_t)node->now_ms << 16 | index >> 32);
    store_u64_be(id_out + 10, index << 32 | serial);
}

/* ---- effects ---- */

uint8_t *node_put_as(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    ASSERT(key.size <= EFFECT_KEY_MAX);
    if (value->bytes.size > VALUE_SIZE_MAX) return NULL;
    struct effect effect = {
        .kind = EFFECT_PUT,
        .flags = value->flags,
        .range = range,
        .bucket = bucket,
        .expires_ms = value->expires_ms,
        .key = key,
        .value = value->bytes,
    };
    size_t front = range == node_local_range(node) ? EFFECT_KEY_MAX - KEY_SIZE_MAX : 0;
    bool is_new = value->flags != TYPE_STRING || key.size > front + KEY_SIZE_SHORT;
    bool may_claim =
        value_type(value->flags) == TYPE_STREAM && node_level(node) >= LEVEL_STREAM_CLAIMS;
    bool purges = value->flags == CHORE_PURGES && node_is_of_collections(bucket);
    uint16_t level = may_claim ? LEVEL_STREAM_CLAIMS : LEVEL_COLLECTIONS;
    if (node_level(node) >= LEVEL_LARGE && node_needs_large(bucket, value)) {
        is_new = true;
        level = LEVEL_LARGE;
    }
    if (is_new && value_type_row(value->flags)->level > level && bucket < NODE_BUCKETS_MAX)
        level = value_type_row(value->flags)->level;
    if (is_of_index(bucket, key)) {
        is_new = true;
        level = LEVEL_SEARCH;
    }
    if (is_new && !level_note_use(node, range, purges ? LEVEL_BULK : level)) return NULL;
    return replace(node, &effect, value->bytes);
}

bool node_put_value(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    uint8_t *at = node_put_as(node, range, bucket, key, value);
    if (at != NULL && value->bytes.size > 0) memcpy(at, value->bytes.at, value->bytes.size);
    return at != NULL;
}

uint8_t *node_put_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms)
{
    struct value value = {.bytes.size = value_size, .expires_ms = expires_ms};
    return node_put_as(node, range, bucket, key, &value);
}

bool txn_put_u32(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, uint32_t number)
{
    uint8_t *at = node_put_in(node, range, bucket, key, sizeof number, 0);
    if (at != NULL) store_u32(at, number);
    return at != NULL;
}

uint8_t *node_put(
    struct node *node, uint16_t bucket, struct bytes key, size_t value_size, int64_t expires_ms)
{
    return node_put_in(node, node_range_of(node, bucket, key), bucket, key, value_size, expires_ms);
}

bool node_delete_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    ASSERT(key.size <= EFFECT_KEY_MAX);
    struct effect effect = {.kind = EFFECT_DELETE, .range = range, .bucket = bucket, .key = key};
    const struct named_bucket *known = bucket_known(node, bucket);
    bool evicts = known != NULL && quota_evicts(&known->settings.quota) && range != META_RANGE &&
        range <= node->config.ranges;
    if (evicts || node_is_of_collections(bucket)) effect.flags = DELETE_BRIEF;
    return replace(node, &effect, bytes_of(NULL, 0)) != NULL;
}

bool node_forget_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    struct effect effect = {.kind = EFFECT_DELETE, .range = range, .bucket = bucket, .key = key};
    return txn_add_effect(node, &effect, 0) != NULL &&
        (!has_hidden(node, range, bucket, NODE_CHORE_BUCKETS) ||
            remove_field_expiry(node, range, bucket, key));
}

size_t node_txn_effects(const struct node *node)
{
    return node->txn.effects.count;
}

bool node_delete(struct node *node, uint16_t bucket, struct bytes key)
{
    return node_delete_in(node, node_range_of(node, bucket, key), bucket, key);
}

bool node_clear(struct node *node, uint16_t bucket, uint16_t range)
{
    bool all = range == NODE_ALL_RANGES;
    uint32_t first = all ? 1 : range, last = all ? node->config.ranges : range;
    for (uint32_t id = first; id <= last; id++) {
        struct effect effect = {
            .kind = EFFECT_CLEAR_BUCKET, .range = (uint16_t)id, .bucket = bucket};
        if (txn_add_effect(node, &effect, 0) == NULL) return false;
        for (size_t i = 1; i < STORED_OWNED_KINDS; i++) {
            uint16_t kind = stored_owned_kinds[i];
            effect.bucket = kind + bucket;
            if (stored_rules(kind)->flush == ON_FLUSH_CLEAR &&
                has_hidden(node, effect.range, bucket, kind) &&
                txn_add_effect(node, &effect, 0) == NULL)
                return false;
        }
    }
    return true;
}
