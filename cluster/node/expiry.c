#include <stdlib.h>

#include "cluster/node/node_internal.h"

/* Active expiry: a range's leader deletes expired keys, and reports the records that are due. */

enum { EXPIRED_PER_RECORD = 256, EXPIRED_ROUNDS = 20, EXPIRED_NS = 2000000 };
/* Longer than the entry of a chore's slice usually takes to be applied. */
enum { CHORES_NS = 100000000 };

struct expiring {
    struct node *node;
    size_t count, keys_size;
    struct {
        uint16_t range, bucket, size;
        const uint8_t *key; /* in `keys` */
    } at[EXPIRED_PER_RECORD];
    uint8_t keys[EXPIRED_PER_RECORD * ENGINE_EXPIRED_KEY + KEY_SIZE_MAX];
};

static void note_expired(void *ctx, uint16_t range, struct bytes stored)
{
    struct expiring *expiring = ctx;
    if (!node_serves(expiring->node, range)) return; /* its leader does it */
    struct bytes key = bytes_of(stored.at + 2, stored.size - 2);
    size_t i = expiring->count++;
    ASSERT(i < EXPIRED_PER_RECORD);
    expiring->at[i].range = range;
    expiring->at[i].bucket = node_stored_bucket(expiring->node, range, load_u16_be(stored.at));
    expiring->at[i].size = (uint16_t)key.size;
    ASSERT(key.size <= sizeof expiring->keys - expiring->keys_size);
    expiring->at[i].key = memcpy(expiring->keys + expiring->keys_size, key.at, key.size);
    expiring->keys_size += key.size;
}

static int by_range(const void *a, const void *b)
{
    return (int)load_u16(a) - (int)load_u16(b);
}

/* Takes those out that are not to be removed, and tells of them. */
static void tell_due(struct expiring *expiring)
{
    struct node *node = expiring->node;
    const struct node_config *config = &node->config;
    size_t left = 0;
    for (size_t i = 0; i < expiring->count; i++) {
        uint16_t range = expiring->at[i].range, bucket = expiring->at[i].bucket;
        struct bytes key = bytes_of(expiring->at[i].key, expiring->at[i].size);
        if (node_is_of_collections(bucket))
            node->expiry.chores_until_ns = node->host.now_ns + CHORES_NS;
        if (node_bucket_lock(node, bucket) != NODE_UNLOCKED) continue;
        if (bucket < NODE_BUCKETS_DUE) {
            expiring->at[left++] = expiring->at[i];
        } else if (config->due != NULL && !read_is_changing(node, range, bucket, key)) {
            config->due(config->ctx, range, bucket, key);
        }
    }
    expiring->count = left;
}

static void tell_expired(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    const struct node_config *config = &node->config;
    node->expiry.removed++;
    if (config->expired != NULL && bucket < NODE_BUCKETS_MAX && range != META_RANGE &&
        range <= config->ranges)
        config->expired(config->ctx, bucket, key);
}

/* one entry for each range that has some of them */
static void remove_noted(struct expiring *expiring)
{
    struct node *node = expiring->node;
    tell_due(expiring);
    qsort(expiring->at, expiring->count, sizeof expiring->at[0], by_range);
    for (size_t i = 0; i < expiring->count;) {
        uint16_t range = expiring->at[i].range;
        node_txn_begin(node);
        for (; i < expiring->count && expiring->at[i].range == range; i++) {
            struct bytes key = bytes_of(expiring->at[i].key, expiring->at[i].size);
            if (read_is_changing(node, range, expiring->at[i].bucket, key)) continue;
            if (node_delete_in(node, range, expiring->at[i].bucket, key))
                tell_expired(node, range, expiring->at[i].bucket, key);
        }
        node_txn_commit(node);
    }
}

static void remove_some(struct node *node, uint64_t started_ns)
{
    static thread_local struct expiring expiring;
    node->expiry.urgent = false;
    size_t each = effect_size(ENGINE_EXPIRED_KEY, 0);
    size_t most = wal_record_size_max(engine_wal(node->host.engine)) / 2 / each;
    if (most > EXPIRED_PER_RECORD) most = EXPIRED_PER_RECORD;
    if (most == 0 || node->host.now_ns < node->expiry.held_until_ns) return;
    node->expiry.more = true;
    for (uint32_t round = 0; round < EXPIRED_ROUNDS && node->expiry.more; round++) {
        if (node_admit_removal(node, most * each + KEY_SIZE_MAX) != OK) return;
        expiring.node = node;
        expiring.count = expiring.keys_size = 0;
        node->expiry.more = engine_expired(
            node->host.engine, node->now_ms, (uint32_t)most, note_expired, &expiring);
        remove_noted(&expiring);
        if (node->host.failed || host_clock_ns(&node->host) - started_ns > EXPIRED_NS) return;
    }
}

/* Ticks alone would remove keys more slowly than clients write them. So a mass expiry gets half of the loop's time. */
void txn_remove_expired(struct node *node)
{
    enum { CREDIT_NS = 20000000 };
    uint64_t started_ns = host_clock_ns(&node->host), removed = node->expiry.removed;
    uint64_t from_ns = node->expiry.resume_ns;
    remove_some(node, started_ns);
    bool goes_on = node->expiry.more && (from_ns != 0 || node->expiry.removed > removed);
    if (from_ns + CREDIT_NS < started_ns) from_ns = started_ns - CREDIT_NS;
    node->expiry.resume_ns = goes_on ? from_ns + 2 * (host_clock_ns(&node->host) - started_ns) : 0;
}
