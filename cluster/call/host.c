#include "cluster/call/host.h"

#include "base/check.h"
#include "cluster/leaderless/leaderless.h"
#include "cluster/own/own.h"

uint64_t op_hash_seed(struct op_host *host)
{
    if (host->hash_seed == 0) {
        prng_init(&host->random, host->seed ^ 0x5343414e);
        host->hash_seed = prng_next(&host->random) | 1;
    }
    return host->hash_seed;
}

uint64_t op_random(struct op_host *host, uint64_t most)
{
    (void)op_hash_seed(host);
    return most == 0 ? 0 : prng_below(&host->random, most);
}

bool op_in_time(struct op_host *host)
{
    enum { WALK_NS = 500000 };
    uint64_t now = op_clock_ns(host);
    if (host->walk_turn != host->turn || host->walk_until_ns == 0) {
        host->walk_turn = host->turn;
        host->walk_until_ns = now + WALK_NS;
    }
    if (now < host->walk_until_ns) return true;
    host->wake(host->ctx);
    return false;
}

enum err op_request(
    struct op_host *host, struct node_request *request, uint16_t range, struct buffer *body)
{
    ASSERT(range <= node_ranges(host->node));
    enum err err = body->failed ? ERR_NOMEM : node_request_adopt(host->node, request, range, body);
    buffer_deinit(body);
    return err;
}

/* ---- modes of buckets ---- */

struct own *op_own(struct op_host *host)
{
    if (host->own == NULL) host->own = own_new(host->node);
    return host->own;
}

struct leaderless *op_leaderless(struct op_host *host)
{
    uint32_t after_ms =
        host->forget_after_ms == 0 ? LEADERLESS_FORGET_AFTER_MS : host->forget_after_ms;
    if (host->leaderless == NULL) host->leaderless = leaderless_new(host->node, after_ms);
    return host->leaderless;
}

bool op_has_data(struct node *node, uint16_t only_range, uint16_t bucket)
{
    return node_count(node, NODE_PENDING, only_range, bucket) > 0 ||
        node_count(node, NODE_PENDING, only_range, NODE_PART_BUCKETS + bucket) > 0 ||
        node_count(node, NODE_PENDING, only_range, NODE_CHORE_BUCKETS + bucket) > 0;
}
