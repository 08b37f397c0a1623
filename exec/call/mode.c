#include "exec/call/mode.h"

#include "base/check.h"

static uint64_t raft_count(
    struct op_host *host, enum node_view view, uint16_t range, uint16_t bucket)
{
    return node_count(host->node, view, range, bucket);
}

static enum err raft_walk(struct op_host *host, uint16_t bucket, struct node_position *position,
    uint64_t limit, bool *done_out, key_visitor *each, void *ctx)
{
    return node_walk(host->node, NODE_COMMITTED, bucket, position, limit, done_out, each, ctx);
}

static enum err raft_page(struct op_host *host, uint16_t range, uint16_t bucket,
    struct bytes prefix, struct bytes after, bool keys_only, uint64_t limit, bool *more_out,
    key_visitor *each, void *ctx)
{
    return (keys_only ? node_page_keys : node_page)(
        host->node, range, bucket, prefix, after, limit, more_out, each, ctx);
}

const struct mode_store mode_raft_store = {
    .count = raft_count, .walk = raft_walk, .page = raft_page};

static const struct mode mode_leader = {
    .id = BUCKET_LEADER,
    .features = MODE_LEADER_FEATURES,
    .key_max = KEY_SIZE_MAX,
    .store = &mode_raft_store,
};

const struct mode *mode_table[BUCKET_GOSSIP + 1] = {[BUCKET_LEADER] = &mode_leader};

void mode_register(const struct mode *mode)
{
    ASSERT(mode->id != BUCKET_LEADER && mode->id <= BUCKET_GOSSIP && mode->store != NULL);
    ASSERT(mode_has(mode, MODE_LEASES) == (mode->leases != NULL));
    ASSERT(mode_has(mode, MODE_LEADERS) == (mode->coordinator == NULL));
    mode_table[mode->id] = mode;
}

const struct mode *mode_of_named(const struct node *node, uint16_t bucket)
{
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    if (settings == NULL || settings->mode > BUCKET_GOSSIP) return &mode_leader;
    ASSERT(mode_table[settings->mode] != NULL);
    return mode_table[settings->mode];
}

const struct mode *mode_any_leaderless(const struct node *node)
{
    for (uint32_t bucket = NODE_BUCKETS_NUMBERED; bucket < node_bucket_count(node); bucket++) {
        const struct mode *mode = mode_of_named(node, (uint16_t)bucket);
        if (!mode_has(mode, MODE_LEADERS)) return mode;
    }
    return NULL;
}

uint64_t mode_count_keys(struct op_host *host, uint16_t range, uint16_t bucket)
{
    uint64_t count = mode_of(host->node, bucket)->store->count(host, NODE_COMMITTED, range, bucket);
    return node_estimate(host->node, range, bucket, count);
}
