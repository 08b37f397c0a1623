#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buffer.h"
#include "cluster/node/level.h"
#include "modules/directory/own.h"
#include "modules/directory/own/own.h"
#include "modules/leaderless/leaderless.h"
#include "modules/leaderless/replica/leaderless.h"
#include "modules/quota/quota.h"
#include "modules/restore/structure.h"
#include "sim/sim_cluster_internal.h"
#include "sim/sim_store_audit.h"

/* What must hold at every moment, and what must hold once everything is healed. */

enum {
    CLOSE_BEHIND = 64,
    SHOWN_KEY = 40,
    STRUCTURE_ENTRIES = 64, /* between two checks of the collections of a range, on its leader */
    META_VOTERS = 3, /* of the meta group, at least; everybody else is a learner */
    PROGRESS_MS = 5000, /* a range has taken a write within this while a majority is well */
};

/* ---- the structure of collections ---- */

struct structure {
    struct range_check check;
    const struct machine *machine;
    uint16_t range;
};

static void on_broken(void *ctx, const struct range_finding *finding)
{
    const struct structure *structure = ctx;
    char text[RANGE_FINDING_TEXT_SIZE];
    sim_cluster_violation(structure->machine->cluster, "on m%u, %s", structure->machine->index,
        range_finding_text(finding, structure->range, text));
}

static bool add_to_structure(void *ctx, struct bytes key, const struct value *value)
{
    structure_checker.add(ctx, key, value);
    return true;
}

/* They are exact in every state of a store, unless that has rotted. */
static void check_markers(const struct machine *machine, uint16_t range)
{
    if (machine->cluster->result->faults[SIM_FAULT_ROT_STORE] > 0) return;
    const char *problem = sim_audit_runs(node_engine(machine->node), range);
    if (problem != NULL)
        sim_cluster_violation(machine->cluster, "range %u on m%u: %s", range, machine->index, problem);
    struct marker_audit audit = sim_audit_markers(node_engine(machine->node), range);
    machine->cluster->result->seen[SIM_SEEN_MARKERS] += audit.sound;
    machine->cluster->result->seen[SIM_SEEN_UNMARKED] += audit.awaited;
    if (audit.missing > 0 || audit.leaked > 0)
        sim_cluster_violation(machine->cluster,
            "range %u on m%u lacks %llu markers, and has %llu of no record", range, machine->index,
            (unsigned long long)audit.missing, (unsigned long long)audit.leaked);
}

/* The replica has applied a state of the range, not a mixture from a snapshot. Once a store has rotted nothing is
 * checked: a page that cannot be read orphans those below it, and reading it here would find it before the node. */
static void check_structure(const struct machine *machine, uint16_t range)
{
    size_t memory = RANGE_CHECK_MEMORY;
    struct structure structure = {.machine = machine, .range = range};
    struct engine *engine = node_engine(machine->node);
    if (range == 0 || machine->cluster->result->faults[SIM_FAULT_ROT_STORE] > 0) return;
    structure.check =
        (struct range_check){.memory = &memory, .ctx = &structure, .found = on_broken};
    enum err err =
        engine_scan(engine, range, bytes_of(NULL, 0), false, add_to_structure, &structure.check);
    engine_read_done(engine);
    bool checked = structure_checker.end(&structure.check, err == OK);
    ASSERT(checked && memory == RANGE_CHECK_MEMORY);
}

/* ---- one leader a term ---- */

static struct led *led_slot(struct monitor *monitor, uint16_t group, uint64_t term)
{
    size_t mask = monitor->led_capacity - 1;
    size_t at = (size_t)((term * 31 + group) * UINT64_C(0x9e3779b97f4a7c15) >> 20) & mask;
    while (monitor->led[at].leader != 0 &&
        (monitor->led[at].group != group || monitor->led[at].term != term))
        at = (at + 1) & mask;
    return &monitor->led[at];
}

static void led_grow(struct monitor *monitor)
{
    struct monitor old = *monitor;
    monitor->led_capacity = old.led_capacity == 0 ? 256 : old.led_capacity * 2;
    monitor->led = calloc(monitor->led_capacity, sizeof *monitor->led);
    ASSERT(monitor->led != NULL);
    for (size_t i = 0; i < old.led_capacity; i++) {
        if (old.led[i].leader != 0)
            *led_slot(monitor, old.led[i].group, old.led[i].term) = old.led[i];
    }
    free(old.led);
}

static void check_leader(struct machine *machine, uint16_t group, uint64_t term, uint16_t leader)
{
    struct monitor *monitor = &machine->cluster->monitor;
    if (monitor->led_count * 2 >= monitor->led_capacity) led_grow(monitor);
    struct led *led = led_slot(monitor, group, term);
    if (led->leader == 0) {
        *led = (struct led){.term = term, .group = group, .leader = leader};
        monitor->led_count++;
        sim_cluster_trace(machine->cluster, 50 + group, term * 1000 + leader);
    } else if (led->leader != leader) {
        sim_cluster_violation(machine->cluster,
            "range %u has two leaders in term %llu: %u and, as m%u says, %u", group,
            (unsigned long long)term, led->leader, machine->index, leader);
    }
}

static void check_group(struct machine *machine, uint16_t group)
{
    struct watched *watched = &machine->watched[group];
    if (!node_has(machine->node, group)) {
        *watched = (struct watched){0};
        return;
    }
    struct node_range range;
    node_range_status(machine->node, group, &range);
    if (range.leader != 0 && range.term != 0)
        check_leader(machine, group, range.term, range.leader);
    uint64_t applied = engine_range_applied(node_engine(machine->node), group);
    /* a replica that was left out shows what the leader reports, not what it has; a leader shows its own */
    bool own = range.leader == machine->number;
    bool back = own && watched->leader == machine->number &&
        (range.term < watched->term || range.committed < watched->committed);
    if (back || applied < watched->applied)
        sim_cluster_violation(machine->cluster,
            "range %u on m%u went back: term %llu to %llu, committed %llu to %llu, applied %llu to "
            "%llu",
            group, machine->index, (unsigned long long)watched->term,
            (unsigned long long)range.term, (unsigned long long)watched->committed,
            (unsigned long long)range.committed, (unsigned long long)watched->applied,
            (unsigned long long)applied);
    if (machine->cluster->nemesis.scenario.slow_turns && watched->leader != 0 &&
        range.leader == 0 && range.term == watched->term && watched->leader != machine->number)
        sim_cluster_violation(machine->cluster,
            "m%u has given up on the leader of range %u, which runs", machine->index, group);
    if (range.applied > range.committed)
        sim_cluster_violation(machine->cluster, "range %u on m%u applied %llu of %llu committed",
            group, machine->index, (unsigned long long)range.applied,
            (unsigned long long)range.committed);
    if (applied / STRUCTURE_ENTRIES != watched->applied / STRUCTURE_ENTRIES) {
        if (node_serves(machine->node, group)) check_structure(machine, group);
        check_markers(machine, group);
    }
    uint64_t serves_ns = 0;
    if (node_serves(machine->node, group))
        serves_ns = watched->serves_ns != 0 && range.term == watched->term
            ? watched->serves_ns
            : machine->clock.monotonic_ns;
    *watched = (struct watched){.leader = range.leader,
        .term = range.term,
        .applied = applied,
        .committed = range.committed,
        .serves_ns = serves_ns};
}

/* What is sent and stored from the cluster's level on, older programs would misread. */
static void check_level(struct machine *machine)
{
    uint16_t level = node_level(machine->node);
    if (level < machine->level || level > machine->release->highest)
        sim_cluster_violation(machine->cluster,
            "the level on m%u went from %u to %u, and its program speaks up to %u", machine->index,
            machine->level, level, machine->release->highest);
    if (machine->cluster->upgraded && machine->level != 0 && level > machine->level)
        machine->cluster->result->seen[SIM_SEEN_RISES]++;
    machine->level = level;
    if (level > machine->cluster->highest_level) machine->cluster->highest_level = level;
}

/* A patch that does not find its base looks like damage. The replica would repair it before any client could notice. */
static void check_patches(struct machine *machine)
{
    struct damage_place place;
    if (!machine->silent_damage && engine_damaged(node_engine(machine->node), 0, &place))
        sim_cluster_violation(machine->cluster,
            "m%u has a damaged value in range %u although nothing has damaged its store",
            machine->index, place.range);
}

void monitor_turn(struct machine *machine)
{
    expiry_note_turn(machine->cluster->expiry, machine);
    if (machine->node == NULL) return;
    if (own_of(&machine->op) != NULL) own_check(own_of(&machine->op));
    if (leaderless_of(&machine->op) != NULL) {
        struct leaderless_stats stats;
        leaderless_check(leaderless_of(&machine->op));
        leaderless_stats(leaderless_of(&machine->op), &stats);
        if (stats.stamp_returns > machine->stamp_returns)
            machine->stamps_returned_ns = machine->cluster->now_ns;
        machine->stamp_returns = stats.stamp_returns;
    }
    check_level(machine);
    check_patches(machine);
    for (uint16_t group = 0; group <= machine->cluster->ranges; group++)
        check_group(machine, group);
}

void monitor_process_ends(struct machine *machine)
{
    machine->level = 0; /* who has no replica of range 0 hears of it anew */
    memset(machine->watched, 0, sizeof machine->watched);
    machine->cluster->monitor.troubled_ns = machine->cluster->now_ns;
}

void monitor_collect(struct machine *machine)
{
    if (machine->node == NULL) return;
    uint64_t *seen = machine->cluster->result->seen;
    struct node_cluster_stats stats;
    node_cluster_stats(machine->node, &stats);
    seen[SIM_SEEN_ELECTIONS] += stats.elections;
    seen[SIM_SEEN_SNAPSHOTS] += stats.snapshots_received;
    seen[SIM_SEEN_LOG_CATCH_UPS] += stats.log_catch_ups;
    seen[SIM_SEEN_TABLE_COPIES] += stats.table_copies;
    seen[SIM_SEEN_CONFIG_CHANGES] += stats.config_changes;
    seen[SIM_SEEN_FORWARDED] += stats.forwarded;
    seen[SIM_SEEN_RESENT] += stats.resent;
    seen[SIM_SEEN_REPEATED] += stats.repeated;
    seen[SIM_SEEN_DIVERGENCES] += stats.divergences;
    seen[SIM_SEEN_REPAIRS] += stats.repairs;
    seen[SIM_SEEN_EVICTED] += quota_host(&machine->op)->keys_evicted;
    if (leaderless_of(&machine->op) != NULL) {
        struct leaderless_stats quorum;
        leaderless_stats(leaderless_of(&machine->op), &quorum);
        seen[SIM_SEEN_QUORUM] += quorum.reads + quorum.writes;
        seen[SIM_SEEN_FAST] += quorum.fast_reads;
    }
    struct engine_stats engine;
    engine_stats(node_engine(machine->node), &engine);
    seen[SIM_SEEN_CHECKPOINTS] += engine.checkpoints;
    seen[SIM_SEEN_RUN_ENTRIES] += engine.merged;
}

void monitor_deinit(struct monitor *monitor)
{
    free(monitor->led);
    *monitor = (struct monitor){0};
}

/* ---- whole, quiet, equal ---- */

static uint32_t wanted_voters(const struct sim_cluster *cluster, uint16_t group)
{
    uint32_t members = 0, wanted = cluster->replicas;
    if (group == 0 && wanted < META_VOTERS) wanted = META_VOTERS;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        members += machine->number != 0 && !machine->removing && !machine->removed;
    }
    return members < wanted ? members : wanted;
}

static bool replica_whole(struct sim_cluster *cluster, uint16_t group,
    const struct node_replica *replica, uint64_t committed, char *why, size_t why_size)
{
    const struct machine *machine = monitor_machine_of(cluster, replica->number);
    if (machine == NULL || machine->node == NULL) {
        snprintf(why, why_size, "range %u: replica %u does not run", group, replica->number);
        return false;
    }
    struct node_range own;
    bool has = node_has(machine->node, group);
    if (has) node_range_status(machine->node, group, &own);
    if (!has || replica->faulty || own.applied + CLOSE_BEHIND < committed || own.catching_up < 1) {
        snprintf(why, why_size,
            "range %u: replica %u on m%u is %s (applied %llu of %llu, catching up %.2f)", group,
            replica->number, machine->index,
            !has                  ? "without data"
                : replica->faulty ? "faulty"
                                  : "behind",
            has ? (unsigned long long)own.applied : 0, (unsigned long long)committed,
            has ? own.catching_up : 0);
        return false;
    }
    return true;
}

static bool group_whole(struct sim_cluster *cluster, uint16_t group, char *why, size_t why_size)
{
    struct node_range range;
    if (cluster_leader(cluster, group, &range) == NULL) {
        snprintf(why, why_size, "range %u has no leader", group);
        return false;
    }
    /* until then the old voters count too, and there may be fewer of them */
    if (range.changing) {
        snprintf(why, why_size, "range %u changes its membership", group);
        return false;
    }
    uint32_t voters = 0;
    for (uint32_t i = 0; i < range.replica_count; i++) {
        const struct node_replica *replica = &range.replicas[i];
        /* every node has a copy of the meta group's data */
        if (!replica->voter && group == 0) continue;
        if (!replica->voter) {
            snprintf(why, why_size, "range %u: %u is still a learner", group, replica->number);
            return false;
        }
        voters++;
        if (!replica_whole(cluster, group, replica, range.committed, why, why_size)) return false;
    }
    uint32_t wanted = wanted_voters(cluster, group);
    if (voters < wanted || (group != 0 && voters > cluster->replicas)) {
        snprintf(why, why_size, "range %u has %u voters instead of %u", group, voters, wanted);
        return false;
    }
    return true;
}

bool monitor_whole(struct sim_cluster *cluster, char *why, size_t why_size)
{
    for (uint16_t group = 0; group <= cluster->ranges; group++) {
        if (!group_whole(cluster, group, why, why_size)) return false;
    }
    return true;
}

/* A frozen machine still takes itself for the leader, with the voters of long ago. */
static bool is_deposed(const struct machine *leader, uint16_t group)
{
    const struct sim_cluster *cluster = leader->cluster;
    for (unsigned i = 0; leader->frozen && i < cluster->machine_count; i++) {
        const struct node *node = cluster->machines[i].node;
        if (node != NULL && node_term(node, group) > node_term(leader->node, group)) return true;
    }
    return false;
}

bool monitor_can_spare(struct sim_cluster *cluster, const struct machine *without)
{
    for (uint16_t group = 0; group <= cluster->ranges; group++) {
        struct node_range range;
        char why[200];
        uint32_t voters = 0, whole = 0;
        /* what is proposed already cannot be taken back, and the next voters may be those that are damaged */
        const struct machine *leader = cluster_leader(cluster, group, &range);
        if (leader == NULL || range.changing || is_deposed(leader, group)) return false;
        for (uint32_t i = 0; i < range.replica_count; i++) {
            const struct node_replica *replica = &range.replicas[i];
            const struct machine *machine = monitor_machine_of(cluster, replica->number);
            if (!replica->voter && group != 0) return false;
            if (!replica->voter) continue;
            voters++;
            whole += machine != without && machine != NULL && !machine->tainted &&
                replica_whole(cluster, group, replica, range.committed, why, sizeof why);
        }
        if (whole < voters / 2 + 1 || (group != 0 && voters > cluster->replicas)) return false;
    }
    return true;
}

bool monitor_start_is_known(const struct sim_cluster *cluster, const struct machine *machine)
{
    struct node_member members[NODE_MEMBERS_MAX];
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *other = &cluster->machines[i];
        if (other == machine || other->number == 0 || other->removed) continue;
        if (other->node == NULL) return false;
        uint32_t count = node_members(other->node, members, NODE_MEMBERS_MAX);
        bool known = false;
        for (uint32_t j = 0; j < count; j++)
            known = known ||
                (members[j].number == machine->number &&
                    members[j].starts == machine->starts.count);
        if (!known) return false;
    }
    return true;
}

/* Machines whose members cannot do all they should: a set. */
static unsigned troubled_machines(const struct sim_cluster *cluster)
{
    const struct nemesis *nemesis = &cluster->nemesis;
    unsigned set = 0;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        bool well = machine_serves(machine) && machine->paused_until_ns == 0 &&
            nemesis->slow_until_ns[i] == 0 && nemesis->full_until_ns[i] == 0;
        if (machine->number != 0 && !well) set |= 1u << i;
    }
    return set;
}

void monitor_look(struct sim_cluster *cluster)
{
    struct monitor *monitor = &cluster->monitor;
    const struct nemesis *nemesis = &cluster->nemesis;
    unsigned troubled = troubled_machines(cluster);
    unsigned spare = (cluster->replicas - 1) / 2; /* so many replicas a range can do without */
    bool minority = (unsigned)__builtin_popcount(troubled) <= spare;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        if ((troubled & 1u << i) != 0) monitor->unwell_ns[i] = cluster->now_ns;
    }
    uint64_t weather_ns = 0;
    for (size_t i = 0; i < sizeof nemesis->weather_until_ns / sizeof(uint64_t); i++)
        weather_ns |= nemesis->weather_until_ns[i];
    if (troubled == monitor->troubled && minority && monitor->made && weather_ns == 0 &&
        nemesis->cut_until_ns == 0)
        return;
    monitor->troubled = troubled;
    monitor->troubled_ns = cluster->now_ns;
}

uint64_t monitor_calm_ns(const struct sim_cluster *cluster)
{
    return cluster->monitor.troubled_ns;
}

bool monitor_progress(struct sim_cluster *cluster, char *why, size_t why_size)
{
    const struct monitor *monitor = &cluster->monitor;
    for (uint16_t range = 1; range <= cluster->ranges; range++) {
        uint64_t since_ns = workload_wrote_ns(cluster->workload, range);
        if (since_ns < monitor->troubled_ns) since_ns = monitor->troubled_ns;
        if (cluster->now_ns - since_ns <= (uint64_t)PROGRESS_MS * MILLISECOND) continue;
        snprintf(why, why_size, "range %u, while all but the machines 0x%x are well", range,
            monitor->troubled);
        return false;
    }
    return true;
}

struct image {
    struct buffer bytes;
    uint64_t keys;
};

static bool add_to_image(void *ctx, struct bytes key, const struct value *value)
{
    struct image *image = ctx;
    uint8_t head[28];
    store_u32(head, (uint32_t)key.size);
    store_u32(head + 4, (uint32_t)value->bytes.size);
    store_u64(head + 8, value->version);
    store_u64(head + 16, (uint64_t)value->expires_ms);
    store_u32(head + 24, value->flags);
    image->keys++;
    return buffer_append(&image->bytes, head, sizeof head) == OK &&
        buffer_append(&image->bytes, key.at, key.size) == OK &&
        buffer_append(&image->bytes, value->bytes.at, value->bytes.size) == OK;
}

/* The first entry in which two images differ, as text. */
static void describe(const struct image *image, size_t at, char *out, size_t size)
{
    size_t entry = 0;
    const uint8_t *bytes = image->bytes.at;
    if (at >= image->bytes.size) {
        snprintf(out, size, "nothing");
        return;
    }
    for (;;) {
        size_t next = entry + 28 + load_u32(bytes + entry) + load_u32(bytes + entry + 4);
        if (next > at) break;
        entry = next;
    }
    size_t key = load_u32(bytes + entry);
    snprintf(out, size, "bucket %u key %.*s version %llu size %u expires %lld",
        load_u16_be(bytes + entry + 28), (int)(key - 2 < SHOWN_KEY ? key - 2 : SHOWN_KEY),
        (const char *)bytes + entry + 30, (unsigned long long)load_u64(bytes + entry + 8),
        load_u32(bytes + entry + 4), (long long)load_u64(bytes + entry + 16));
}

static void compare_images(struct sim_cluster *cluster, uint16_t group, const struct machine *a,
    const struct image *one, const struct machine *b, const struct image *two)
{
    size_t shared = one->bytes.size < two->bytes.size ? one->bytes.size : two->bytes.size;
    size_t at = 0;
    while (at < shared && one->bytes.at[at] == two->bytes.at[at])
        at++;
    if (at == one->bytes.size && at == two->bytes.size) return;
    char first[160], second[160];
    describe(one, at, first, sizeof first);
    describe(two, at, second, sizeof second);
    sim_cluster_violation(cluster,
        "range %u differs: m%u (%llu keys) has %s; m%u (%llu keys) has %s", group, a->index,
        (unsigned long long)one->keys, first, b->index, (unsigned long long)two->keys, second);
}

static void compare_group(struct sim_cluster *cluster, uint16_t group)
{
    struct image images[MACHINES_MAX] = {0};
    struct node_range range;
    struct machine *leader = cluster_leader(cluster, group, &range);
    struct machine *reference = NULL;
    for (uint32_t i = 0; leader != NULL && i < range.replica_count; i++) {
        struct machine *machine = monitor_machine_of(cluster, range.replicas[i].number);
        if (machine == NULL || machine->node == NULL) continue;
        struct image *image = &images[machine->index];
        enum err err = engine_scan(
            node_engine(machine->node), group, bytes_of(NULL, 0), false, add_to_image, image);
        engine_read_done(node_engine(machine->node));
        if (err == ERR_CORRUPT && machine->silent_damage) continue;
        if (err != OK)
            sim_cluster_violation(cluster, "range %u cannot be read on m%u: %s", group,
                machine->index, err_name(err));
        check_structure(machine, group);
        check_markers(machine, group);
        if (reference == NULL)
            reference = machine;
        else
            compare_images(cluster, group, reference, &images[reference->index], machine, image);
    }
    for (unsigned i = 0; i < MACHINES_MAX; i++)
        buffer_deinit(&images[i].bytes);
}

void monitor_compare(struct sim_cluster *cluster)
{
    for (uint16_t group = 0; group <= cluster->ranges; group++)
        compare_group(cluster, group);
}

/* ---- parts and chores ---- */

static bool note_bucket(void *ctx, struct bytes key, const struct value *value)
{
    (void)value;
    *(uint16_t *)ctx = load_u16_be(key.at);
    return false;
}

/* Returns whether the replica has a record in the block of stored buckets that begins with `first`. */
static bool has_block(const struct machine *machine, uint16_t group, uint16_t first, uint16_t *out)
{
    uint8_t from[2];
    struct engine *engine = node_engine(machine->node);
    /* the common clients keep their strings, which may be in pages */
    bool is_parts = first == NODE_PART_BUCKETS || first == stored_flip(NODE_PART_BUCKETS);
    store_u16_be(from, (uint16_t)(first + (is_parts ? 2 : 0)));
    *out = 0;
    /* damage is monitor_compare()'s to judge */
    (void)!engine_scan(engine, group, bytes_of(from, sizeof from), false, note_bucket, out);
    engine_read_done(engine);
    return *out >= first && *out < first + NODE_BUCKETS_MAX;
}

bool monitor_finds_hidden(struct sim_cluster *cluster, uint16_t first, char *why, size_t why_size)
{
    for (uint16_t group = 1; group <= cluster->ranges; group++) {
        struct node_range range;
        snprintf(why, why_size, "range %u has no leader", group);
        if (cluster_leader(cluster, group, &range) == NULL) return true;
        for (uint32_t i = 0; i < range.replica_count; i++) {
            const struct machine *machine = monitor_machine_of(cluster, range.replicas[i].number);
            uint16_t stored;
            if (machine == NULL || machine->node == NULL || !node_has(machine->node, group))
                continue;
            /* a bucket that was regrouped has its records under either of two numbers */
            if (!has_block(machine, group, first, &stored) &&
                !has_block(machine, group, stored_flip(first), &stored))
                continue;
            snprintf(why, why_size, "m%u has some of bucket %u in range %u", machine->index,
                stored_decode(stored).owner, group);
            return true;
        }
    }
    return false;
}
