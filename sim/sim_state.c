#include <stdarg.h>
#include <stdio.h>

#include "base/hash.h"
#include "sim/sim_cluster_internal.h"

/* The floor of the cluster simulator: the record of a run, and the state of a machine. Calls no other part of it. */

static const char *const fault_texts[] = {
#define FAULT_TEXT(name, text) [SIM_FAULT_##name] = (text),
    SIM_FAULT_MAP(FAULT_TEXT)};
static const char *const seen_texts[] = {
#define SEEN_TEXT(name, text) [SIM_SEEN_##name] = (text),
    SIM_SEEN_MAP(SEEN_TEXT)};

const char *sim_fault_text(enum sim_fault fault)
{
    return fault_texts[fault];
}

const char *sim_seen_text(enum sim_seen seen)
{
    return seen_texts[seen];
}

void sim_cluster_violation(struct sim_cluster *cluster, const char *format, ...)
{
    if (cluster->violated) return;
    cluster->violated = true;
    cluster->result->outcome = SIM_UNSAFE;
    int size = snprintf(cluster->result->detail, sizeof cluster->result->detail,
        "at %.3f s: ", (double)cluster->now_ns / 1e9);
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(cluster->result->detail + size, sizeof cluster->result->detail - (size_t)size, format,
        arguments);
    va_end(arguments);
}

void sim_cluster_trace(struct sim_cluster *cluster, uint64_t event, uint64_t detail)
{
    uint64_t words[3] = {event, detail, cluster->now_ns};
    cluster->hash = hash64(cluster->hash, bytes_of(words, sizeof words));
}

void sim_cluster_note(struct sim_cluster *cluster, const char *format, ...)
{
    if (!cluster->options->verbose) return;
    va_list arguments;
    va_start(arguments, format);
    printf("%9.3f ", (double)cluster->now_ns / 1e9);
    vprintf(format, arguments);
    printf("\n");
    va_end(arguments);
}

bool machine_has_process(const struct machine *machine)
{
    return machine->state == MACHINE_JOINING || machine->state == MACHINE_RUNNING ||
        machine->state == MACHINE_STOPPING;
}

bool machine_serves(const struct machine *machine)
{
    return machine->node != NULL && machine->state == MACHINE_RUNNING;
}

void machine_wake(struct machine *machine)
{
    machine->poll_ns = machine->cluster->now_ns + 20000;
}

void machine_wake_in(struct machine *machine, uint64_t ns)
{
    uint64_t at_ns = machine->cluster->now_ns + ns;
    if (at_ns < machine->poll_ns) machine->poll_ns = at_ns;
}

bool machines_have_level(const struct sim_cluster *cluster, uint16_t level)
{
    for (unsigned i = 0; i < cluster->member_count; i++) {
        if (cluster->machines[i].level < level) return false;
    }
    return true;
}

struct machine *cluster_leader(struct sim_cluster *cluster, uint16_t group, struct node_range *out)
{
    struct machine *leader = NULL;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[i];
        struct node_range range;
        if (machine->node == NULL || !node_has(machine->node, group)) continue;
        node_range_status(machine->node, group, &range);
        if (range.leader != machine->number) continue;
        if (leader != NULL && range.term < out->term) continue;
        leader = machine;
        *out = range;
    }
    return leader;
}

bool network_has_trouble(const struct sim_cluster *cluster, uint64_t *resets)
{
    bool troubled = cluster->result->faults[SIM_FAULT_RESET] != *resets ||
        cluster->nemesis.cut_until_ns > cluster->now_ns;
    for (size_t i = 0; i < sizeof cluster->nemesis.weather_until_ns / sizeof(uint64_t); i++)
        troubled = troubled || cluster->nemesis.weather_until_ns[i] > cluster->now_ns;
    *resets = cluster->result->faults[SIM_FAULT_RESET];
    return troubled;
}

void machine_save_table(struct machine *machine)
{
    struct bytes copy = node_table_copy(machine->node);
    if (copy.size == 0 || machine->io.seed % 4 == 0) return;
    buffer_reset(&machine->table_copy, 0);
    ASSERT(buffer_append(&machine->table_copy, copy.at, copy.size) == OK);
}

struct machine *monitor_machine_of(struct sim_cluster *cluster, uint16_t number)
{
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        if (cluster->machines[i].number == number && number != 0) return &cluster->machines[i];
    }
    return NULL;
}

bool monitor_quiet(struct sim_cluster *cluster, char *why, size_t why_size)
{
    for (uint32_t id = 0; id <= cluster->ranges; id++) {
        uint16_t group = (uint16_t)id;
        struct node_range range;
        snprintf(why, why_size, "range %u has no leader", group);
        if (cluster_leader(cluster, group, &range) == NULL) return false;
        for (uint32_t i = 0; i < range.replica_count; i++) {
            uint16_t number = range.replicas[i].number;
            const struct machine *machine = monitor_machine_of(cluster, number);
            struct node_range own = {0};
            bool has = machine != NULL && machine->node != NULL && node_has(machine->node, group);
            if (has) node_range_status(machine->node, group, &own);
            snprintf(why, why_size, "range %u: %u %s %llu of %llu", group, number,
                has ? "applied" : "has no data,", (unsigned long long)own.applied,
                (unsigned long long)range.committed);
            if (!has || own.applied != range.committed || range.applied != range.committed)
                return false;
        }
    }
    return true;
}
