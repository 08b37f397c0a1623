#include <stdio.h>

#include "cluster/node/membership/master.h"
#include "sim/sim_cluster_internal.h"

/* What the Sentinels name, checked in every turn of every scenario:
 *
 * - an epoch has one master, and a process never goes back to an older epoch;
 * - a node that has just started or woken names no master that was replaced while it was away;
 * - a master is replaced only if it, the network or a majority has had trouble since it became the master;
 * - after the faults, all nodes name one member that runs. */

#define PAUSE_NS (UINT64_C(1000) * MILLISECOND) /* a node must notice a pause of this length, */
#define AWAKE_NS (UINT64_C(1000) * MILLISECOND) /* and then waits at least so long for the leader */
#define GAP_NS (UINT64_C(100) * MILLISECOND) /* between two turns: a longer one is trouble */
#define ECHO_NS                                                                                    \
    (UINT64_C(10000) * MILLISECOND) /* the failure detector may report trouble so late */

static const struct machine *machine_of(const struct sim_cluster *cluster, uint16_t number)
{
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        if (cluster->machines[i].number == number) return &cluster->machines[i];
    }
    return NULL;
}

static bool is_in_trouble(const struct machine *machine)
{
    const struct sim_cluster *cluster = machine->cluster;
    return machine->state != MACHINE_RUNNING ||
        cluster->now_ns - cluster->masters.seen[machine->index].turn_ns > GAP_NS ||
        cluster->nemesis.slow_until_ns[machine->index] > cluster->now_ns;
}

void masters_look(struct sim_cluster *cluster)
{
    struct masters *masters = &cluster->masters;
    bool is_shared = network_has_trouble(cluster, &masters->resets);
    unsigned members = 0, troubled = 0;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        bool is_member = cluster->machines[i].number != 0;
        members += is_member;
        troubled += is_member && is_in_trouble(&cluster->machines[i]);
    }
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        if (is_shared || (troubled >= 2 && 2 * troubled >= members) ||
            is_in_trouble(&cluster->machines[i]))
            masters->seen[i].troubled_ns = cluster->now_ns;
    }
}

static void note_change(struct sim_cluster *cluster, struct node_master named)
{
    struct masters *masters = &cluster->masters;
    const struct machine *old = machine_of(cluster, masters->number);
    sim_cluster_note(cluster, "member %u is the master of epoch %llu", named.number,
        (unsigned long long)named.epoch);
    if (old != NULL && named.epoch == masters->epoch + 1 && !is_in_trouble(old) &&
        masters->seen[old->index].troubled_ns + ECHO_NS < masters->since_ns) {
        sim_cluster_violation(
            cluster, "m%u was replaced as the master, although it has had no trouble", old->index);
    }
    masters->number = named.number;
    masters->epoch = named.epoch;
    masters->since_ns = cluster->now_ns;
}

void masters_turn(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    struct masters *masters = &cluster->masters;
    struct master_seen *seen = &masters->seen[machine->index];
    bool is_new = seen->boot != machine->starts.boots[0] || seen->number != machine->number;
    if (is_new) {
        *seen = (struct master_seen){.number = machine->number,
            .boot = machine->starts.boots[0],
            .troubled_ns = cluster->now_ns};
    }
    /* keepalives cover a long command, and the node's clock stands still in a frozen turn */
    if (is_new ||
        (cluster->now_ns - seen->turn_ns > PAUSE_NS && machine->woke_ns > seen->turn_ns)) {
        seen->owed_epoch = masters->epoch;
        seen->woke_ns = cluster->now_ns;
    }
    seen->turn_ns = cluster->now_ns;
    struct node_master named = node_master(machine->node);
    /* before the first change, a node may not know yet that all members have been upgraded */
    if (named.is_pending ||
        (named.epoch == 0 && (seen->owed_epoch < 2 || node_alone(machine->node))))
        return;
    if (named.epoch < seen->epoch ||
        (named.epoch < seen->owed_epoch && cluster->now_ns - seen->woke_ns < AWAKE_NS)) {
        sim_cluster_violation(cluster, "m%u names the master of epoch %llu, which was replaced",
            machine->index, (unsigned long long)named.epoch);
    }
    seen->epoch = named.epoch;
    if (named.is_guess || named.epoch == 0) return;
    if (named.epoch > masters->epoch) note_change(cluster, named);
    if (named.epoch == masters->epoch && named.number != masters->number) {
        sim_cluster_violation(cluster, "epoch %llu has the masters %u and %u",
            (unsigned long long)named.epoch, masters->number, named.number);
    }
}

bool masters_agree(struct sim_cluster *cluster, char *why, size_t why_size)
{
    const struct machine *master = machine_of(cluster, cluster->masters.number);
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[i];
        if (!machine_serves(machine) || machine->removing) continue;
        struct node_master named = node_master(machine->node);
        if (named.epoch == 0 && named.number == machine->number) continue; /* it uses no record */
        if (!named.is_pending && named.number == cluster->masters.number && master != NULL &&
            machine_serves(master))
            continue;
        snprintf(why, why_size, "m%u names member %u, and the newest record names member %u", i,
            named.number, cluster->masters.number);
        return false;
    }
    return true;
}
