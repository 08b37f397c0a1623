#include "exec/call/host.h"

#include "base/logger.h"
#include "cluster/node/buckets/bucket.h"

uint64_t op_hash_seed(struct op_host *host)
{
    if (host->hash_seed == 0) {
        prng_init(&host_scratch(host)->random, host->seed ^ 0x5343414e);
        host->hash_seed = prng_next(&host_scratch(host)->random) | 1;
    }
    return host->hash_seed;
}

uint64_t op_random(struct op_host *host, uint64_t most)
{
    (void)op_hash_seed(host);
    return most == 0 ? 0 : prng_below(&host_scratch(host)->random, most);
}

bool op_in_time(struct op_host *host)
{
    /* Time in each turn for the key walks of all clients, such as KEYS; they go on in the next turn. */
    enum { WALK_NS = 500000 };
    uint64_t now = op_clock_ns(host);
    if (read_phase_gives_up()) return false;
    if (host->walk_turn != host->turn || host->walk_until_ns == 0) {
        host->walk_turn = host->turn;
        host->walk_until_ns = now + WALK_NS;
    }
    if (now < host->walk_until_ns) return true;
    host->wake(host->ctx);
    return false;
}

void flush_log(const struct node *node, uint16_t bucket, struct bytes client, bool complete)
{
    const char *name = bucket < NODE_BUCKETS_MAX ? node_bucket_name(node, bucket) : "*";
    log_info(complete ? "keys were flushed" : "a flush was not confirmed; it may have removed keys",
        "command=%s bucket=%s client=%.*s", bucket < NODE_BUCKETS_MAX ? "FLUSHDB" : "FLUSHALL",
        name != NULL ? name : "-", (int)client.size, (const char *)client.at);
}

bool op_has_data(struct node *node, uint16_t only_range, uint16_t bucket)
{
    for (size_t i = 0; i < STORED_OWNED_KINDS; i++) {
        uint16_t kind = stored_owned_kinds[i];
        if (stored_rules(kind)->flush == ON_FLUSH_CLEAR &&
            node_count(node, NODE_PENDING, only_range, kind + bucket) > 0)
            return true;
    }
    return false;
}
