#include "exec/call/leaf_hints.h"

#include <stdlib.h>

#include "base/hash.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/module.h"

enum { MEMORY_SHARE = 64, MEMORY_LEAST = 8 << 10 };

static struct hints **hints_in(const struct op_host *host)
{
    return &MODULE_STATE(host, leaf_hints_module, struct hints *);
}

/* With the term, because another leader may have restored the collection since this node led the range. */
static uint64_t scope_of(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key)
{
    /* a switch may bring back older pages under the same ids */
    uint64_t age = node_term(host->node, range) + node_bucket_switched(host->node, bucket);
    uint64_t place = age << 32 | (uint64_t)range << 16 | bucket;
    return hash64(op_hash_seed(host) ^ place, key);
}

static struct hints *hints_for(struct collection_store *store, uint64_t *scope_out)
{
    const struct part_store *parts = (struct part_store *)store;
    struct hints **hints = hints_in(parts->host);
    if (in_read_phase() || !node_serves(parts->host->node, parts->range)) return NULL;
    if (*hints == NULL) {
        struct engine_stats stats;
        engine_stats(node_engine(parts->host->node), &stats);
        size_t memory = stats.memory_limit / MEMORY_SHARE;
        *hints = hints_new(memory > MEMORY_LEAST ? memory : MEMORY_LEAST);
    }
    *scope_out = scope_of(parts->host, parts->range, parts->bucket, parts->key);
    return *hints;
}

static enum err get_committed(
    struct collection_store *store, struct bytes key, struct value *part_out)
{
    struct part_store committed = *(struct part_store *)store;
    committed.view = NODE_COMMITTED;
    committed.waiter = NULL;
    return store->get(&committed.store, key, part_out);
}

void leaf_hints_attach(struct part_store *parts)
{
    parts->store.hints = hints_for;
    parts->store.get_committed = get_committed;
}

bool leaf_hints_add(struct op_host *host, struct leaf_batch *batch, uint16_t bucket,
    struct bytes key, struct bytes member)
{
    struct hints *hints = *hints_in(host);
    if (hints == NULL) return false;
    if (batch->count == LEAF_BATCH_MAX) leaf_hints_flush(host, batch);
    struct leaf_search *search = &batch->at[batch->count];
    bool repeats =
        batch->count > 0 && search[-1].bucket == bucket && bytes_equal(search[-1].key, key);
    uint64_t scope = repeats ? search[-1].scope
                             : scope_of(host, node_range_of(host->node, bucket, key), bucket, key);
    *search = (struct leaf_search){.key = key,
        .member = member,
        .scope = scope,
        .node = hints_approach(hints, scope, member),
        .bucket = bucket};
    batch->count += search->node != NULL;
    return search->node != NULL;
}

void leaf_hints_flush(struct op_host *host, struct leaf_batch *batch)
{
    uint8_t leaf[PART_KEY_SIZE];
    for (const struct leaf_search *at = batch->at; at < batch->at + batch->count; at++) {
        if (!hints_predict(*hints_in(host), at->scope, at->node, at->member, leaf)) continue;
        node_prefetch_add(host->node, (uint16_t)(NODE_PART_BUCKETS + at->bucket),
            bytes_of(leaf, sizeof leaf), false);
    }
    batch->count = 0;
}

void leaf_hints_clear(struct op_host *host)
{
    free(*hints_in(host));
    *hints_in(host) = NULL;
}

struct module leaf_hints_module = {.close = leaf_hints_clear};
