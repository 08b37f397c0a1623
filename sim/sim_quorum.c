#include <stdio.h>

#include "base/hash.h"
#include "modules/leaderless/gossip/record.h"
#include "sim/sim_caller.h"

/* Compares the replicas of the quorum bucket. It reads the stores directly: a client's read would repair them. */

/* Tombstones and expiring values are left out, since each replica removes them in its own time. */
static bool add_value(void *ctx, struct bytes key, const struct value *value)
{
    uint64_t *digest = ctx;
    if (load_u16_be(key.at) == MADE_BUCKET && record_type(value->bytes, INT64_MAX) == RECORD_VALUE)
        *digest ^= hash64(hash64(0, key), value->bytes);
    return true;
}

/* Returns false if the machine is down, or a record is damaged. */
static bool digest_values(const struct machine *machine, uint16_t range, uint64_t *digest_out)
{
    if (machine == NULL || machine->node == NULL) return false;
    struct node_position position = {.only_range = node_local_range(machine->node)};
    enum err err = OK;
    *digest_out = 0;
    for (bool done = false; !done && err == OK;) {
        err = node_walk(machine->node, NODE_COMMITTED, range, &position, UINT64_MAX, &done,
            add_value, digest_out);
    }
    engine_read_done(node_engine(machine->node));
    return err == OK;
}

static bool range_agrees(struct sim_cluster *cluster, uint16_t range)
{
    struct node_range status;
    uint64_t expected, digest;
    uint32_t equal = 0;
    if (!digest_values(cluster_leader(cluster, range, &status), range, &expected)) return false;
    for (uint32_t i = 0; i < status.replica_count; i++) {
        for (unsigned k = 0; k < cluster->machine_count; k++) {
            const struct machine *machine = &cluster->machines[k];
            equal += machine->number == status.replicas[i].number &&
                digest_values(machine, range, &digest) && digest == expected;
        }
    }
    return equal == status.replica_count;
}

bool quorum_replicas_agree(struct sim_cluster *cluster, char *why, size_t why_size)
{
    for (uint32_t range = 1; range <= cluster->ranges; range++) {
        if (range_agrees(cluster, (uint16_t)range)) continue;
        snprintf(why, why_size, "the replicas of range %u differ", range);
        return false;
    }
    return true;
}
