#include "cluster/map/map.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/buckets/use_record.h"
#include "cluster/node/node_internal.h"

/* A data range's part in a regrouping: its staging area, its fence, and its records in REGROUP_BUCKET
 * (cluster/map/bucket_record.h). */

enum { CLEANUP_ROOM = 4096 };

/* `source` 0: the key of the attempt. */
static struct bytes key_of(uint16_t bucket, uint16_t source, uint8_t at[4])
{
    store_u16_be(at, bucket);
    store_u16_be(at + 2, source);
    return bytes_of(at, source == 0 ? 2 : 4);
}

static uint32_t attempt_of(const struct node *node, uint16_t bucket)
{
    const struct named_bucket *known = bucket_known(node, bucket);
    return known != NULL ? known->settings.layout.attempt : 0;
}

/* ERR_NOT_FOUND: there is no record, or one of another attempt. */
static enum err get_current(
    struct node *node, uint16_t range, uint16_t bucket, uint16_t source, struct bytes *record_out)
{
    uint8_t key[4];
    struct value value;
    TRY(node_get_in(
        node, NODE_PENDING, range, REGROUP_BUCKET, key_of(bucket, source, key), &value));
    if (value.bytes.size != (source == 0 ? STAGING_ENTERED_SIZE : STAGING_BATCH_SIZE))
        return ERR_CORRUPT;
    *record_out = value.bytes;
    return load_u32(value.bytes.at) == attempt_of(node, bucket) ? OK : ERR_NOT_FOUND;
}

/* False: no room. */
static bool clear_if_used(struct node *node, uint16_t range, uint16_t bucket)
{
    return node_count(node, NODE_PENDING, range, bucket) == 0 || node_clear(node, bucket, range);
}

/* Also stores the layout clock: a later leader that knew less could mistake the live keys for the staging area. */
static enum err clear_staging(struct node *node, uint16_t range, uint16_t bucket)
{
    for (size_t i = 0; i < STORED_OWNED_KINDS; i++) {
        if (!stored_is_moved(stored_owned_kinds[i])) continue;
        uint16_t staged = stored_flip(stored_owned_kinds[i] + bucket);
        if (!clear_if_used(node, range, staged)) return ERR_NOMEM;
    }
    return together_note_closing(node, range, node->buckets.closings);
}

enum err node_regroup_enter(struct node *node, uint16_t range, uint16_t bucket, bool *is_new_out)
{
    uint8_t key[4];
    struct bytes record;
    ASSERT(attempt_of(node, bucket) != 0);
    enum err err = get_current(node, range, bucket, 0, &record);
    *is_new_out = err == ERR_NOT_FOUND;
    if (!*is_new_out) return err;
    uint8_t *at =
        node_put_in(node, range, REGROUP_BUCKET, key_of(bucket, 0, key), STAGING_ENTERED_SIZE, 0);
    if (at == NULL) return ERR_NOMEM;
    store_u32(at, attempt_of(node, bucket));
    store_u16(at + 4, node_stored_bucket(node, range, stored_flip(bucket)));
    /* the keys of an older bucket with this number must go before any are staged */
    if (!numbers_enter(node, range, bucket)) return ERR_NOMEM;
    return clear_staging(node, range, bucket);
}

enum { FENCE_KEY_SIZE = sizeof NUMBERS_FENCE_PREFIX + 1 };

static struct bytes fence_key(uint16_t bucket, uint8_t at[FENCE_KEY_SIZE])
{
    memcpy(at, NUMBERS_FENCE_PREFIX, FENCE_KEY_SIZE - 2);
    store_u16_be(at + FENCE_KEY_SIZE - 2, bucket);
    return bytes_of(at, FENCE_KEY_SIZE);
}

/* The record's version is the index. A repeated fence must not move it: a lagging leader may log one after the
 * switch. */
static bool put_fence_record(struct node *node, uint16_t range, uint16_t bucket)
{
    uint8_t key[FENCE_KEY_SIZE];
    const struct bucket_layout *layout = &node_bucket_settings(node, bucket)->layout;
    bool is_target = layout->to_slot == SLOT_SPREAD ||
        map_slot_range(layout->to_slot, node->config.ranges) == range;
    return !is_target || layout->source != 0 || node_bucket_is_frozen(node, range, bucket) ||
        txn_put_u32(node, range, NUMBERS_BUCKET, fence_key(bucket, key), layout->switched);
}

uint64_t node_regroup_fence_index(
    struct node *node, uint16_t range, uint16_t bucket, uint32_t switched)
{
    uint8_t key[FENCE_KEY_SIZE];
    struct value value;
    enum err err =
        node_get_in(node, NODE_COMMITTED, range, NUMBERS_BUCKET, fence_key(bucket, key), &value);
    if (err != OK || value.bytes.size != sizeof switched) return 0;
    return load_u32(value.bytes.at) == switched ? value.version : 0;
}

/* The bucket's usage is counted anew after the closing, in whichever place it is then. */
enum err node_regroup_fence(struct node *node, uint16_t range, uint16_t bucket)
{
    uint8_t at[USE_KEY_SIZE];
    struct value value;
    ASSERT(node_bucket_closing(node, bucket) != 0);
    store_u16_be(at, bucket);
    struct bytes key = bytes_of(at, sizeof at);
    if (node_get_in(node, NODE_PENDING, range, USE_BUCKET, key, &value) != ERR_NOT_FOUND &&
        !node_delete_in(node, range, USE_BUCKET, key))
        return ERR_NOMEM;
    for (size_t i = 0; i < STORED_OWNED_KINDS; i++) {
        uint16_t derived = stored_owned_kinds[i] + bucket;
        if (stored_rules(derived)->regroup == ON_REGROUP_RECOUNT &&
            !clear_if_used(node, range, derived))
            return ERR_NOMEM;
    }
    if (!put_fence_record(node, range, bucket)) return ERR_NOMEM;
    return together_note_closing(node, range, node_bucket_closing(node, bucket));
}

uint64_t node_proposed(const struct node *node, uint16_t range)
{
    return group_of(&node->host, range)->raft.last;
}

enum err node_regroup_staged(
    struct node *node, uint16_t range, uint16_t bucket, uint16_t source, uint64_t *bytes_out)
{
    struct bytes record;
    enum err err = get_current(node, range, bucket, source, &record);
    *bytes_out = err == OK ? load_u64(record.at + 4) : 0;
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err node_regroup_set_staged(
    struct node *node, uint16_t range, uint16_t bucket, uint16_t source, uint64_t bytes)
{
    uint8_t key[4];
    uint8_t *at = node_put_in(
        node, range, REGROUP_BUCKET, key_of(bucket, source, key), STAGING_BATCH_SIZE, 0);
    if (at == NULL) return ERR_NOMEM;
    store_u32(at, attempt_of(node, bucket));
    store_u64(at + 4, bytes);
    return OK;
}

/* ---- after an attempt ---- */

/* Removes the old keys after a switch, or the copies after a cancelled attempt. False: try again. */
static bool clean_up(struct node *node, uint16_t range, uint16_t bucket)
{
    if (node_admit_removal(node, CLEANUP_ROOM) != OK) return false;
    bool room = true;
    /* a dropped bucket no longer knows which set is the incomplete copy, so both go before the record */
    if (node_bucket_name(node, bucket) == NULL) buckets_sweep(node);
    node_txn_begin(node);
    for (uint32_t source = 0; source <= node->config.ranges && room; source++) {
        uint8_t at[4];
        struct value value;
        struct bytes key = key_of(bucket, (uint16_t)source, at);
        if (node_get_in(node, NODE_PENDING, range, REGROUP_BUCKET, key, &value) != ERR_NOT_FOUND)
            room = node_delete_in(node, range, REGROUP_BUCKET, key);
    }
    return node_txn_end(node, room && clear_staging(node, range, bucket) == OK) != 0;
}

static bool clean_range(struct node *node, uint16_t range)
{
    for (uint16_t bucket = 0; bucket < node_bucket_count(node); bucket++) {
        uint8_t key[4];
        struct value value;
        if (attempt_of(node, bucket) == 0 &&
            node_get_in(node, NODE_PENDING, range, REGROUP_BUCKET, key_of(bucket, 0, key),
                &value) != ERR_NOT_FOUND &&
            !clean_up(node, range, bucket))
            return false;
    }
    return true;
}

void staging_tend(struct node *node)
{
    for (uint16_t range = 1; range <= node->config.ranges && node->buckets.closings > 0; range++) {
        if (engine_count_range(node->host.engine, range, REGROUP_BUCKET) > 0 &&
            node_serves(node, range) && !clean_range(node, range))
            return;
    }
}

/* ---- the size of a bucket ---- */

enum { SAMPLE_RECORDS = 256, SAMPLE_BYTES = 256 << 10 }; /* each page may be a read from disk */

struct sample {
    uint16_t stored;
    uint64_t records, bytes, largest;
    bool is_full;
};

static bool add_to_sample(void *ctx, struct bytes stored, const struct value *value)
{
    struct sample *sample = ctx;
    if (load_u16_be(stored.at) != sample->stored) return false;
    uint64_t weight = regroup_weight(bytes_skip(stored, 2), value);
    sample->bytes += weight;
    if (weight > sample->largest) sample->largest = weight;
    sample->is_full =
        ++sample->records == SAMPLE_RECORDS || sample->bytes - sample->largest >= SAMPLE_BYTES;
    return !sample->is_full;
}

/* The records behind the sample are taken to be like those in it but the largest, and must fit into the store. */
static uint64_t estimate(struct node *node, uint16_t range, uint16_t bucket, bool at_least)
{
    uint8_t first[2];
    struct engine_stats stats;
    uint64_t count = node_count(node, NODE_COMMITTED, range, bucket);
    struct sample sample = {.stored = node_stored_bucket(node, range, bucket)};
    if (count == 0) return 0;
    store_u16_be(first, sample.stored);
    /* damaged values only make the sample smaller */
    (void)!engine_scan(node->host.engine, range, bytes_of(first, 2), false, add_to_sample, &sample);
    if (!sample.is_full || sample.records >= count) return sample.bytes;
    uint64_t each =
        at_least ? EFFECT_HEADER : (sample.bytes - sample.largest) / (sample.records - 1);
    uint64_t bytes = sample.bytes + each * (count - sample.records);
    engine_stats(node->host.engine, &stats);
    uint64_t most =
        stats.kv.used_bytes + stats.kv.saved_bytes + stats.memtable_bytes + stats.sealed_bytes;
    return bytes < most ? bytes : most;
}

uint64_t node_bucket_bytes(struct node *node, uint16_t range, uint16_t bucket, bool at_least)
{
    return estimate(node, range, bucket, at_least) +
        estimate(node, range, NODE_PART_BUCKETS + bucket, at_least);
}

static void prefetch_sample(struct node *node, uint16_t range, uint16_t bucket)
{
    uint8_t first[2];
    if (node_count(node, NODE_COMMITTED, range, bucket) == 0) return;
    store_u16_be(first, node_stored_bucket(node, range, bucket));
    (void)engine_prefetch_place(node->host.engine, range, bytes_of(first, 2), SAMPLE_RECORDS + 2);
}

uint64_t node_prefetch_bucket_bytes(struct node *node, uint16_t range, uint16_t bucket)
{
    prefetch_sample(node, range, bucket);
    prefetch_sample(node, range, NODE_PART_BUCKETS + bucket);
    return engine_prefetch(node->host.engine);
}
