#include "exec/call/leaf_hints.h"

#include <stdlib.h>

#include "base/hash.h"
#include "cluster/node/prefetch.h"
#include "exec/call/module.h"

enum { MEMORY_SHARE = 64, MEMORY_LEAST = 8 << 10 };

static struct hints **hints_in(const struct op_host *host)
{
    return &MODULE_STATE(host, leaf_hints_module, struct hints *);
}

/* With the term, because another leader may have restored the collection since this node led the range. */
static uint64_t scope_of(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key)
{
    uint64_t place = node_term(host->node, range) << 32 | (uint64_t)range << 16 | bucket;
    return hash64(op_hash_seed(host) ^ place, key);
}

static struct hints *hints_for(struct collection_store *store, uint64_t *scope_out)
{
    const struct part_store *parts = (struct part_store *)store;
    struct hints **hints = hints_in(parts->host);
    if (!node_serves(parts->host->node, parts->range)) return NULL;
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
    struct collection_store *store, struct bytes key, struct bytes *bytes_out)
{
    struct part_store committed = *(struct part_store *)store;
    committed.view = NODE_COMMITTED;
    return store->get(&committed.store, key, bytes_out);
}

void leaf_hints_attach(struct part_store *parts)
{
    parts->store.hints = hints_for;
    parts->store.get_committed = get_committed;
}

/* A wrong guess of the member costs only time. Commands on sorted sets have it last, the others after the key. */
bool leaf_hints_prefetch(struct op_host *host, uint16_t bucket, const struct command *command,
    uint32_t argc, const struct bytes *argv)
{
    uint8_t leaf[PART_KEY_SIZE];
    struct hints *hints = *hints_in(host);
    bool may_search = command->name[0] == 'h' || command->name[0] == 's' || command->name[0] == 'z';
    if (hints == NULL || !may_search || command->only_key != 1 || argc < 3) return false;
    struct bytes member = argv[command->name[0] == 'z' ? argc - 1 : 2];
    uint64_t scope = scope_of(host, node_range_of(host->node, bucket, argv[1]), bucket, argv[1]);
    if (!hints_predict(hints, scope, member, leaf)) return false;
    node_prefetch_add(
        host->node, (uint16_t)(NODE_PART_BUCKETS + bucket), bytes_of(leaf, sizeof leaf));
    return true;
}

void leaf_hints_clear(struct op_host *host)
{
    free(*hints_in(host));
    *hints_in(host) = NULL;
}

struct module leaf_hints_module = {.close = leaf_hints_clear};
