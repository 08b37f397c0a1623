#include "exec/call/crossings.h"

#include "base/check.h"
#include "exec/call/module.h"

struct all_crossings {
    struct crossings of[NODE_BUCKETS_MAX];
};

struct module crossings_module = {.state_size = sizeof(struct all_crossings)};

struct crossings *crossings_of(struct op_host *host, uint16_t bucket)
{
    ASSERT(bucket < NODE_BUCKETS_MAX);
    struct crossings *counts =
        &MODULE_STATE(host, crossings_module, struct all_crossings).of[bucket];
    uint32_t switched = node_bucket_switched(host->node, bucket);
    if (node_bucket_state(host->node, bucket, counts->generation) != NODE_BUCKET_THERE)
        *counts = (struct crossings){.generation = node_bucket_generation(host->node)};
    if (counts->switched != switched) memset(counts->of, 0, sizeof counts->of);
    counts->switched = switched;
    return counts;
}

uint64_t crossings_in_cluster(struct op_host *host, uint16_t bucket, enum crossing kind)
{
    uint64_t reported = node_busy(host->node, bucket).crossings[kind];
    uint64_t own = crossings_of(host, bucket)->of[kind];
    return own > reported ? own : reported;
}

const char *crossing_field(enum crossing kind)
{
    static const char *const fields[CROSSINGS] = {
        "spread_would_refuse", "spread_would_split", "spread_would_reorder"};
    return fields[kind];
}

static void count(const struct call *call, uint16_t bucket, enum crossing kind)
{
    if (call->client->direct || call->client->migrates) return;
    if (node_bucket_range(call->node, bucket) != 0 ||
        (kind != CROSSING_REFUSED && command_has(call->command, COMMAND_WRITE) &&
            !node_alone(call->node)))
        crossings_of(call->host, bucket)->of[kind]++;
}

void crossings_count_refusal(const struct call *call, uint16_t bucket)
{
    count(call, bucket, CROSSING_REFUSED);
}

static void check_order(const struct call *call, uint16_t bucket, uint16_t range)
{
    struct op_client *client = call->client;
    bool is_pipelined = client->awaits_own || client->in_flight;
    if (is_pipelined && range != 0 && client->written_range != 0 && range != client->written_range)
        count(call, bucket, CROSSING_REORDERED);
    client->written_range = range;
}

/* The keys of a transaction so far. */
struct footprint {
    uint16_t bucket, range; /* of the first key; range 0: there is none */
    bool crosses;
    struct bucket_set buckets;
};

static void add_keys(struct footprint *footprint, uint16_t bucket, uint16_t range)
{
    bucket_set_add(&footprint->buckets, bucket);
    if (footprint->range == 0) {
        footprint->bucket = bucket;
        footprint->range = range;
    }
    footprint->crosses |= bucket != footprint->bucket || (range != 0 && range != footprint->range);
}

static void check_transaction(const struct call *call)
{
    struct node *node = call->node;
    struct footprint footprint = {0};
    bool writes = false;
    if (!call->client->multi.is_open || call->client->multi.spoiled) return;
    for (const struct watched_key *key = call->client->watched; key != NULL; key = key->next)
        add_keys(&footprint, key->bucket, node_range_of(node, NODE_SPREAD, buffer_view(&key->key)));
    QUEUE_EACH (call->client, queued) {
        uint16_t range = 0;
        if (!command_is_of_keys(queued->command)) continue;
        footprint.crosses |= command_has(queued->command, COMMAND_KEYSPACE) ||
            !command_range(node, NODE_SPREAD, queued->command, queued->argc, queued->argv, &range);
        add_keys(&footprint, queued->bucket, range);
        writes |= command_has(queued->command, COMMAND_WRITE);
    }
    if (!footprint.crosses && writes) check_order(call, footprint.bucket, footprint.range);
    for (uint16_t id = footprint.crosses ? node_bucket_count(node) : 0; id-- > 0;) {
        if (bucket_set_has(&footprint.buckets, id)) count(call, id, CROSSING_REFUSED);
    }
}

void crossings_check_command(const struct call *call)
{
    const struct command *command = call->command;
    bool writes = command_has(command, COMMAND_WRITE), sorts = command->kind == KIND_SORT;
    uint16_t range;
    if ((command->only_key != 0 && !writes && !sorts) || call->client->is_counted) return;
    call->client->is_counted = true;
    if (command_has(command, COMMAND_EXEC)) check_transaction(call);
    if (!command_has(command, COMMAND_KEYS | COMMAND_WRAPS) || command_has(command, COMMAND_NAMES))
        return;
    if (!command_range(call->node, NODE_SPREAD, command, call->argc, call->argv, &range) ||
        (sorts && call_sorts_across_slots(call))) {
        count(call, call->bucket,
            command_has(command, COMMAND_SPREADS) ? CROSSING_SPLIT : CROSSING_REFUSED);
    } else if (writes) {
        check_order(call, call->bucket, range);
    }
}
