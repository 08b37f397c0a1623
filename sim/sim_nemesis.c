#include <stdio.h>
#include <string.h>

#include "sim/sim_cluster_internal.h"

/* What goes wrong, and when. Every kind begins by chance at its scenario's rate and ends by itself; damage waits until
 * the cluster is whole, so that it stays with a minority. */

enum weather_kind { WEATHER_LOSS, WEATHER_DELAY, WEATHER_DUPLICATE, WEATHER_BRITTLE };

static uint64_t between_ms(struct nemesis *nemesis, uint64_t least, uint64_t most)
{
    return (least + prng_below(&nemesis->prng, most - least + 1)) * MILLISECOND;
}

void nemesis_init(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    *nemesis = (struct nemesis){0};
    prng_init(&nemesis->prng, prng_next(&cluster->prng));
    struct prng *prng = &nemesis->prng;
    nemesis->scenario = *scenario_drawn(prng);
    const struct scenario *asked = scenario_asked(cluster->options);
    if (asked != NULL) nemesis->scenario = *asked;
    /* a swarm: which kinds meet, and how often, is drawn too */
    bool all = strcmp(nemesis->scenario.name, "all") == 0;
    uint32_t intensity = 1u << prng_below(prng, 3);
    for (int i = 0; i <= SIM_FAULT_UNREADABLE; i++) {
        bool on = prng_chance(prng, 1, 2);
        uint32_t rate = (uint32_t)(200 + prng_below(prng, 1500));
        if (all) nemesis->scenario.rates[i] = on && i < SIM_FAULT_LOST_DATA ? rate : 0;
    }
    for (int i = 0; i < SIM_FAULTS; i++)
        nemesis->scenario.rates[i] *= intensity;
    nemesis->weather = (struct sim_net_weather){
        .delay_min_ns = 50000,
        .delay_max_ns = 100000 + prng_below(prng, 4) * 1500000,
    };
    sim_net_set_weather(cluster->net, &nemesis->weather);
}

static bool happens(struct nemesis *nemesis, enum sim_fault fault)
{
    enum { BURST = 20 };
    uint32_t rate = nemesis->scenario.rates[fault] * (nemesis->burst_until_ns != 0 ? BURST : 1);
    return rate > 0 && prng_chance(&nemesis->prng, rate, 1000000);
}

static void count(
    struct sim_cluster *cluster, enum sim_fault fault, const char *what, unsigned where)
{
    cluster->result->faults[fault]++;
    sim_cluster_trace(cluster, 100 + (uint64_t)fault, where);
    if (what != NULL) sim_cluster_note(cluster, "%s m%u", what, where);
}

static struct machine *any_machine(
    struct sim_cluster *cluster, bool (*fits)(const struct machine *))
{
    unsigned start = (unsigned)prng_below(&cluster->nemesis.prng, cluster->machine_count);
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[(start + i) % cluster->machine_count];
        if (fits(machine)) return machine;
    }
    return NULL;
}

static bool is_running(const struct machine *machine)
{
    return machine->state == MACHINE_RUNNING && machine->paused_until_ns == 0;
}

/* One that is frozen within a turn cannot end before it wakes. */
static bool can_crash(const struct machine *machine)
{
    return machine_has_process(machine) && !machine->frozen;
}

/* The others can do without it, no request waits since the last crash, and it is in the middle of something. */
static bool is_spare_and_busy(const struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    if (cluster->now_ns - cluster->nemesis.crashed_ns < NODE_DEADLINE_MS * MILLISECOND)
        return false;
    return is_running(machine) && wal_in_flight(engine_wal(node_engine(machine->node))) &&
        cluster->monitor.made && monitor_can_spare(cluster, machine);
}

static unsigned member_count(const struct sim_cluster *cluster)
{
    unsigned members = 0;
    for (unsigned i = 0; i < cluster->machine_count; i++)
        members += cluster->machines[i].number != 0;
    return members;
}

/* Who plans waits until the last one that he has stopped is back, and stops none before all copies are whole. */
static bool is_time(struct sim_cluster *cluster, bool stops)
{
    char why[200];
    if (!cluster->nemesis.scenario.planned) return true;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        if (machine->number != 0 && !machine->removing && !is_running(machine)) return false;
        /* a founder that has admitted others still has the only replicas, so nobody could take over */
        if (stops && machine->state == MACHINE_JOINING && member_count(cluster) == 1) return false;
    }
    /* one of two members is no majority */
    return !stops || (member_count(cluster) != 2 && monitor_whole(cluster, why, sizeof why));
}

static bool is_empty(const struct machine *machine)
{
    return machine->state == MACHINE_EMPTY && machine->restart_ns == UINT64_MAX &&
        machine->number == 0;
}

/* ---- network ---- */

static void set_weather(struct sim_cluster *cluster, enum weather_kind kind, uint64_t ns)
{
    struct nemesis *nemesis = &cluster->nemesis;
    nemesis->weather_until_ns[kind] = cluster->now_ns + ns;
    sim_net_set_weather(cluster->net, &nemesis->weather);
}

void nemesis_lose_frames(struct sim_cluster *cluster, uint32_t ppm, uint64_t ns)
{
    cluster->nemesis.weather.loss_ppm = ppm;
    set_weather(cluster, WEATHER_LOSS, ns);
}

static void clear_cuts(struct sim_cluster *cluster)
{
    for (unsigned a = 0; a < cluster->machine_count; a++) {
        for (unsigned b = 0; b < cluster->machine_count; b++)
            sim_net_cut(cluster->net, a, b, false);
    }
    cluster->nemesis.cut_until_ns = 0;
}

static void hold_cut(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    uint64_t until = cluster->now_ns + between_ms(nemesis, 100, 6000);
    if (until > nemesis->cut_until_ns) nemesis->cut_until_ns = until;
}

static void cut_one_way(struct sim_cluster *cluster)
{
    struct prng *prng = &cluster->nemesis.prng;
    unsigned from = (unsigned)prng_below(prng, cluster->machine_count);
    bool everywhere = prng_chance(prng, 1, 3), outward = prng_chance(prng, 1, 2);
    unsigned to = (unsigned)prng_below(prng, cluster->machine_count);
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        if (i == from || (!everywhere && i != to)) continue;
        sim_net_cut(cluster->net, outward ? from : i, outward ? i : from, true);
    }
    count(cluster, SIM_FAULT_ONE_WAY, "one-way cut at", from);
    hold_cut(cluster);
}

static void partition(struct sim_cluster *cluster, uint64_t side, enum sim_fault fault)
{
    for (unsigned a = 0; a < cluster->machine_count; a++) {
        for (unsigned b = 0; b < cluster->machine_count; b++) {
            if ((side >> a & 1) != (side >> b & 1)) sim_net_cut(cluster->net, a, b, true);
        }
    }
    count(cluster, fault, "cut off: set", (unsigned)side);
    hold_cut(cluster);
}

static void network(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    struct prng *prng = &nemesis->prng;
    if (happens(nemesis, SIM_FAULT_LOSS)) {
        nemesis->weather.loss_ppm = (uint32_t)prng_below(prng, 200000);
        set_weather(cluster, WEATHER_LOSS, between_ms(nemesis, 100, 5000));
    }
    if (happens(nemesis, SIM_FAULT_DELAY)) {
        nemesis->weather.slow_ppm = (uint32_t)prng_below(prng, 200000);
        nemesis->weather.slow_ns = between_ms(nemesis, 5, 1500);
        set_weather(cluster, WEATHER_DELAY, between_ms(nemesis, 100, 5000));
    }
    if (happens(nemesis, SIM_FAULT_DUPLICATE)) {
        nemesis->weather.duplicate_ppm = (uint32_t)prng_below(prng, 300000);
        set_weather(cluster, WEATHER_DUPLICATE, between_ms(nemesis, 100, 5000));
    }
    if (nemesis->scenario.brittle && nemesis->weather.reset_ppm == 0) {
        nemesis->weather.reset_ppm = (uint32_t)(1000 + prng_below(prng, 10000));
        set_weather(cluster, WEATHER_BRITTLE, between_ms(nemesis, 100, 5000));
    }
    if (happens(nemesis, SIM_FAULT_RESET)) {
        unsigned a = (unsigned)prng_below(prng, cluster->machine_count);
        unsigned b = (unsigned)prng_below(prng, cluster->machine_count);
        sim_net_reset(cluster->net, a, b);
        count(cluster, SIM_FAULT_RESET, NULL, a);
    }
    if (happens(nemesis, SIM_FAULT_ONE_WAY)) cut_one_way(cluster);
    if (happens(nemesis, SIM_FAULT_PARTITION))
        partition(
            cluster, prng_below(prng, UINT64_C(1) << cluster->machine_count), SIM_FAULT_PARTITION);
    if (happens(nemesis, SIM_FAULT_ISOLATE))
        partition(
            cluster, UINT64_C(1) << prng_below(prng, cluster->machine_count), SIM_FAULT_ISOLATE);
}

/* Loss, delay and repetition count when they did something. */
static void calm_down(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    uint64_t now = cluster->now_ns;
    bool changed = false;
    for (int i = 0; i <= WEATHER_BRITTLE; i++) {
        if (nemesis->weather_until_ns[i] == 0 || nemesis->weather_until_ns[i] > now) continue;
        nemesis->weather_until_ns[i] = 0;
        if (i == WEATHER_LOSS) nemesis->weather.loss_ppm = 0;
        if (i == WEATHER_DELAY) nemesis->weather.slow_ppm = 0;
        if (i == WEATHER_DUPLICATE) nemesis->weather.duplicate_ppm = 0;
        if (i == WEATHER_BRITTLE) nemesis->weather.reset_ppm = 0;
        changed = true;
    }
    if (changed) sim_net_set_weather(cluster->net, &nemesis->weather);
    if (nemesis->burst_until_ns < now) nemesis->burst_until_ns = 0;
    if (nemesis->cut_until_ns != 0 && nemesis->cut_until_ns <= now) clear_cuts(cluster);
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[i];
        if (nemesis->slow_until_ns[i] != 0 && nemesis->slow_until_ns[i] <= now) {
            nemesis->slow_until_ns[i] = 0;
            sim_disk_set_latency(machine->disk, 50000, 2000000);
        }
        if (nemesis->full_until_ns[i] != 0 && nemesis->full_until_ns[i] <= now) {
            nemesis->full_until_ns[i] = 0;
            nemesis->stays_full[i] = false;
            sim_kv_set_full(cluster->stores, machine->store, false);
            sim_disk_set_capacity(machine->disk, 0);
        }
        if (nemesis->ahead_until_ns[i] != 0 && nemesis->ahead_until_ns[i] <= now) {
            nemesis->ahead_until_ns[i] = 0;
            sim_clock_jump_wall(&machine->clock, -nemesis->ahead_ms[i]);
        }
        if (!machine->frozen && machine->paused_until_ns <= now) machine->paused_until_ns = 0;
    }
}

/* ---- processes and disks ---- */

static void processes(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    struct machine *machine;
    for (int power = 0; power <= 1; power++) {
        enum sim_fault fault = power ? SIM_FAULT_POWER : SIM_FAULT_KILL;
        if (!happens(nemesis, fault) || !is_time(cluster, true)) continue;
        machine = any_machine(cluster, nemesis->scenario.planned ? is_spare_and_busy : can_crash);
        if (machine == NULL) continue;
        count(cluster, fault, NULL, machine->index);
        nemesis->crashed_ns = cluster->now_ns;
        machine_crash(machine, power, between_ms(nemesis, 1, 4000));
    }
    if (happens(nemesis, SIM_FAULT_TORN) && (machine = any_machine(cluster, is_running)) != NULL) {
        sim_disk_cut_at(machine->disk, 1 + prng_below(&nemesis->prng, 20));
        count(cluster, SIM_FAULT_TORN, "power goes within a write of", machine->index);
    }
    if (happens(nemesis, SIM_FAULT_ALL_DOWN)) {
        count(cluster, SIM_FAULT_ALL_DOWN, "power goes everywhere, even", 0);
        for (unsigned i = 0; i < cluster->machine_count; i++) {
            machine = &cluster->machines[i];
            if (can_crash(machine)) machine_crash(machine, true, between_ms(nemesis, 1, 3000));
        }
    }
    if (happens(nemesis, SIM_FAULT_PAUSE) && (machine = any_machine(cluster, is_running)) != NULL) {
        machine_pause(machine, between_ms(nemesis, 20, 5000));
        count(cluster, SIM_FAULT_PAUSE, "pause of", machine->index);
    }
    machine = &cluster->machines[0];
    if (nemesis->scenario.slow_turns && is_running(machine) && machine->woke_ns < cluster->now_ns) {
        machine_pause(machine, between_ms(nemesis, 300, 400));
        count(cluster, SIM_FAULT_PAUSE, "pause of", 0);
    }
    /* most are as long as matters: longer than any lease, deadline or memory of either */
    uint64_t most_ms = prng_chance(&nemesis->prng, 1, 4) ? 60000 : 15000;
    if (happens(nemesis, SIM_FAULT_FREEZE) &&
        (machine = any_machine(cluster, is_running)) != NULL) {
        machine_pause(machine, between_ms(nemesis, 5000, most_ms));
        count(cluster, SIM_FAULT_FREEZE, "long pause of", machine->index);
    }
    if (happens(nemesis, SIM_FAULT_FREEZE_INSIDE) &&
        (machine = any_machine(cluster, is_running)) != NULL)
        machine_freeze(machine, prng_chance(&nemesis->prng, 1, 2),
            (uint32_t)(1 + prng_below(&nemesis->prng, 20)), between_ms(nemesis, 500, most_ms));
    if (happens(nemesis, SIM_FAULT_STOP) && is_time(cluster, true) &&
        (machine = any_machine(cluster, is_running)) != NULL)
        machine_stop(machine, between_ms(nemesis, 1, 2000));
}

static void disks(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    struct prng *prng = &nemesis->prng;
    struct machine *machine;
    if (happens(nemesis, SIM_FAULT_SLOW_DISK) &&
        (machine = any_machine(cluster, is_running)) != NULL) {
        uint64_t least = between_ms(nemesis, 5, 200);
        sim_disk_set_latency(machine->disk, least, least * 3);
        nemesis->slow_until_ns[machine->index] = cluster->now_ns + between_ms(nemesis, 500, 5000);
        count(cluster, SIM_FAULT_SLOW_DISK, "slow disk of", machine->index);
    }
    if (happens(nemesis, SIM_FAULT_FULL) && (machine = any_machine(cluster, is_running)) != NULL) {
        sim_disk_set_capacity(machine->disk, 3 * SLOT_SIZE);
        nemesis->full_until_ns[machine->index] = cluster->now_ns + between_ms(nemesis, 200, 4000);
        count(cluster, SIM_FAULT_FULL, "full disk of", machine->index);
    }
    if (happens(nemesis, SIM_FAULT_EIO) && (machine = any_machine(cluster, is_running)) != NULL) {
        sim_disk_fail_at(machine->disk, 1 + prng_below(prng, 20), 1, ERR_IO);
        machine->excused = true;
        count(cluster, SIM_FAULT_EIO, "an error waits on the disk of", machine->index);
    }
    if (happens(nemesis, SIM_FAULT_STORE) && (machine = any_machine(cluster, is_running)) != NULL) {
        sim_kv_fail_commit(cluster->stores, machine->store, 1 + prng_below(prng, 3),
            prng_chance(prng, 1, 2) ? ERR_FULL : ERR_IO);
        count(cluster, SIM_FAULT_STORE, "a failing commit waits in the store of", machine->index);
    }
}

/* Others fill its disk up: there is room for a few more slots of the log, or for none. */
static void fill_disk(struct sim_cluster *cluster, struct machine *machine, uint64_t until_ns)
{
    struct nemesis *nemesis = &cluster->nemesis;
    uint64_t room = prng_below(&nemesis->prng, 3) * SLOT_SIZE;
    sim_disk_set_capacity(machine->disk, sim_disk_used(machine->disk) + room + 1);
    nemesis->full_until_ns[machine->index] = until_ns;
    nemesis->stays_full[machine->index] = true;
    sim_kv_set_full(cluster->stores, machine->store, true);
    count(cluster, SIM_FAULT_STAYS_FULL, "for long no room on the disk of", machine->index);
}

static void slow_syncs(struct sim_cluster *cluster, struct machine *machine, uint64_t until_ns)
{
    struct nemesis *nemesis = &cluster->nemesis;
    uint64_t least = between_ms(nemesis, 50, 500);
    sim_disk_set_latency(machine->disk, least, least + between_ms(nemesis, 0, 2500));
    nemesis->slow_until_ns[machine->index] = until_ns;
    count(cluster, SIM_FAULT_SLOW_SYNC, "very slow syncs on", machine->index);
}

/* One machine or, now and then, several at once. */
static void long_troubles(struct sim_cluster *cluster)
{
    static const struct {
        enum sim_fault fault;
        uint64_t most_ms;
        void (*begin)(struct sim_cluster *cluster, struct machine *machine, uint64_t until_ns);
    } troubles[] = {
        {SIM_FAULT_STAYS_FULL, 120000, fill_disk}, {SIM_FAULT_SLOW_SYNC, 20000, slow_syncs}};
    struct nemesis *nemesis = &cluster->nemesis;
    for (size_t k = 0; k < sizeof troubles / sizeof troubles[0]; k++) {
        if (!happens(nemesis, troubles[k].fault)) continue;
        bool several = prng_chance(&nemesis->prng, 1, 4);
        uint64_t most_ms = prng_chance(&nemesis->prng, 1, 4) ? troubles[k].most_ms : 15000;
        uint64_t until_ns = cluster->now_ns + between_ms(nemesis, 1000, most_ms);
        struct machine *one = any_machine(cluster, is_running);
        for (unsigned i = 0; i < cluster->machine_count; i++) {
            struct machine *machine = &cluster->machines[i];
            bool hit = machine == one || (several && prng_chance(&nemesis->prng, 1, 2));
            if (hit && is_running(machine)) troubles[k].begin(cluster, machine, until_ns);
        }
    }
}

/* A wall clock that is ahead is set right later: what was to live for two seconds still does. */
static void clock_ahead(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    if (!happens(nemesis, SIM_FAULT_AHEAD)) return;
    unsigned at = (unsigned)prng_below(&nemesis->prng, cluster->machine_count);
    if (nemesis->ahead_until_ns[at] != 0) return;
    uint64_t most_ms = prng_chance(&nemesis->prng, 1, 2) ? 86400000 : 20000;
    nemesis->ahead_ms[at] = (int64_t)(1 + prng_below(&nemesis->prng, most_ms));
    nemesis->ahead_until_ns[at] = cluster->now_ns + between_ms(nemesis, 100, 5000);
    int64_t most_ns =
        (int64_t)nemesis->ahead_until_ns[at] + nemesis->ahead_ms[at] * (int64_t)MILLISECOND;
    if (nemesis->ahead_most_ns[at] < most_ns) nemesis->ahead_most_ns[at] = most_ns;
    sim_clock_jump_wall(&cluster->machines[at].clock, nemesis->ahead_ms[at]);
    count(cluster, SIM_FAULT_AHEAD, "the wall clock is ahead on", at);
}

/* A machine comes back with a late wall clock, which is set right later. */
static void clock_late(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    if (!happens(nemesis, SIM_FAULT_LATE)) return;
    struct machine *machine = any_machine(cluster, can_crash);
    if (machine == NULL || nemesis->ahead_until_ns[machine->index] != 0) return;
    machine_crash(machine, prng_chance(&nemesis->prng, 1, 2), between_ms(nemesis, 1, 1000));
    int64_t late_ms = (int64_t)(1000 + prng_below(&nemesis->prng, 120000));
    nemesis->ahead_ms[machine->index] = -late_ms;
    nemesis->ahead_until_ns[machine->index] = cluster->now_ns + between_ms(nemesis, 2000, 20000);
    sim_clock_jump_wall(&machine->clock, -late_ms);
    /* often there is nobody who could tell it what time it is */
    if (prng_chance(&nemesis->prng, 1, 2))
        partition(cluster, UINT64_C(1) << machine->index, SIM_FAULT_ISOLATE);
    count(cluster, SIM_FAULT_LATE, "the wall clock is late after a crash of", machine->index);
}

static void clocks(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    struct prng *prng = &nemesis->prng;
    if (cluster->expiry != NULL) expiry_look_at_clocks(cluster->expiry);
    clock_ahead(cluster);
    clock_late(cluster);
    if (happens(nemesis, SIM_FAULT_JUMP)) {
        struct machine *machine = &cluster->machines[prng_below(prng, cluster->machine_count)];
        int64_t ms = (int64_t)prng_below(prng, prng_chance(prng, 1, 4) ? 86400000 : 5000);
        if (prng_chance(prng, 1, 2)) ms = -ms;
        sim_clock_jump_wall(&machine->clock, ms);
        count(cluster, SIM_FAULT_JUMP, NULL, machine->index);
    }
    if (happens(nemesis, SIM_FAULT_DRIFT)) {
        struct machine *machine = &cluster->machines[prng_below(prng, cluster->machine_count)];
        /* leases hold for clocks that differ by a few per cent; everything else for any */
        uint64_t most = machine->leases ? 20000 : 300000;
        sim_clock_set_drift(&machine->clock, (int64_t)prng_below(prng, 2 * most) - (int64_t)most);
        count(cluster, SIM_FAULT_DRIFT, NULL, machine->index);
    }
}

/* ---- damage ---- */

/* A machine that may be damaged now, since the others can do without it; NULL: none may. */
static struct machine *damage_target(struct sim_cluster *cluster)
{
    struct machine *marked = NULL;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[i];
        if (machine->removing || machine->removed) return NULL;
        if (machine->silent_damage) marked = machine;
    }
    struct machine *target = marked;
    if (target == NULL) target = any_machine(cluster, is_running);
    bool fits = target != NULL && is_running(target) && !target->tainted;
    return fits && monitor_can_spare(cluster, target) ? target : NULL;
}

struct slots {
    struct sim_cluster *cluster;
    struct machine *machine;
    char chosen[64];
    char last[64];
    unsigned count;
};

static void consider_slot(void *ctx, const char *name)
{
    struct slots *slots = ctx;
    slots->count++;
    if (prng_chance(&slots->cluster->nemesis.prng, 1, slots->count))
        snprintf(slots->chosen, sizeof slots->chosen, "%s", name);
}

/* Not at the end of what was written: a flipped bit in the very last batch cannot be told from a write that never
 * ended, and is left to the tests of the log. */
static bool rot_log(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    struct prng *prng = &cluster->nemesis.prng;
    struct slots slots = {.cluster = cluster, .machine = machine};
    char newest[64];
    sim_disk_newest(machine->disk, newest, sizeof newest);
    struct disk table = sim_disk_table(machine->disk);
    if (table.list(table.ctx, consider_slot, &slots) != OK || slots.count < 2) return false;
    if (strcmp(slots.chosen, newest) == 0) return false;
    uint64_t size = sim_disk_file_size(machine->disk, slots.chosen);
    uint8_t block[64];
    for (int attempt = 0; attempt < 20 && size > 2 * DISK_BLOCK; attempt++) {
        uint64_t offset = prng_below(prng, size / 2 - sizeof block);
        if (!sim_disk_peek(machine->disk, slots.chosen, offset, block, sizeof block)) return false;
        for (size_t i = 0; i < sizeof block; i++) {
            if (block[i] != 0) return sim_disk_flip(machine->disk, slots.chosen, offset + i, 3);
        }
    }
    return false;
}

/* Zeros are what a lost block reads as, where the disk does not say so. */
static bool lose_end(struct machine *machine)
{
    char newest[64];
    sim_disk_newest(machine->disk, newest, sizeof newest);
    struct disk table = sim_disk_table(machine->disk);
    return newest[0] != '\0' && table.remove(table.ctx, newest) == OK &&
        table.sync_folder(table.ctx) == OK;
}

/* What became of the folder while no process ran. False: nothing. */
static bool harm(struct machine *machine, enum sim_fault fault)
{
    struct prng *prng = &machine->cluster->nemesis.prng;
    bool done = false;
    switch (fault) {
    case SIM_FAULT_ROT_LOG:
        for (uint64_t bits = 1 + prng_below(prng, 3); bits > 0; bits--)
            done = rot_log(machine) || done;
        return done;
    case SIM_FAULT_LOST_END:
        return lose_end(machine);
    case SIM_FAULT_LOST_DATA:
    case SIM_FAULT_LOST_LOG:
    case SIM_FAULT_LOST_STORE:
        machine_lose(machine, fault != SIM_FAULT_LOST_STORE, fault != SIM_FAULT_LOST_LOG);
        return true;
    case SIM_FAULT_ROLLBACK:
        if (machine_put_back(machine)) return true;
        machine_copy(machine);
        return false;
    default:
        UNREACHABLE();
    }
}

static void damage_folder(struct sim_cluster *cluster, enum sim_fault fault)
{
    struct machine *target = damage_target(cluster);
    if (target == NULL) return;
    /* what none of those knows who are left cannot be found out: docs/RELIABILITY.md */
    if (fault == SIM_FAULT_ROLLBACK && !monitor_start_is_known(cluster, target)) return;
    machine_crash(target, false, between_ms(&cluster->nemesis, 1, 500));
    sim_disk_restart(target->disk);
    if (!harm(target, fault)) return;
    target->tainted = target->excused = true;
    count(cluster, fault, sim_fault_text(fault), target->index);
}

static void damage(struct sim_cluster *cluster)
{
    static const enum sim_fault of_folders[] = {SIM_FAULT_ROT_LOG, SIM_FAULT_LOST_DATA,
        SIM_FAULT_LOST_LOG, SIM_FAULT_LOST_END, SIM_FAULT_LOST_STORE, SIM_FAULT_ROLLBACK};
    struct nemesis *nemesis = &cluster->nemesis;
    struct machine *target;
    if (happens(nemesis, SIM_FAULT_WIPE) && (target = damage_target(cluster)) != NULL) {
        sim_cluster_note(cluster, "m%u loses its disk", target->index);
        target->tainted = true;
        machine_crash(target, true, UINT64_MAX);
        target->state = MACHINE_DAMAGED;
    }
    for (size_t i = 0; i < sizeof of_folders / sizeof of_folders[0]; i++) {
        if (happens(nemesis, of_folders[i])) damage_folder(cluster, of_folders[i]);
    }
    if (happens(nemesis, SIM_FAULT_ROT_STORE) && (target = damage_target(cluster)) != NULL) {
        uint16_t range;
        struct bytes key;
        if (sim_kv_rot_any(cluster->stores, target->store, &nemesis->prng, &range, &key) != OK)
            return;
        target->tainted = target->silent_damage = target->excused = true;
        count(cluster, SIM_FAULT_ROT_STORE, "a bit flips in the store of", target->index);
    }
}

/* No data is lost by it, so it may meet everybody at once. */
static void unreadable(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    if (!happens(nemesis, SIM_FAULT_UNREADABLE)) return;
    bool all = prng_chance(&nemesis->prng, 1, 2);
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = all ? &cluster->machines[i] : any_machine(cluster, is_running);
        if (machine == NULL || !is_running(machine)) continue;
        machine_crash(machine, false, between_ms(nemesis, 1, 500));
        sim_disk_restart(machine->disk);
        char newest[64];
        sim_disk_newest(machine->disk, newest, sizeof newest);
        uint64_t size = sim_disk_file_size(machine->disk, newest);
        if (size == 0) continue;
        uint64_t end = 1 + prng_below(&nemesis->prng, size);
        for (uint64_t offset = prng_below(&nemesis->prng, end); offset < end; offset += DISK_BLOCK)
            (void)sim_disk_break_block(machine->disk, newest, offset);
        machine->unreadable = true;
        count(cluster, SIM_FAULT_UNREADABLE, "unreadable log of", machine->index);
        if (!all) return;
    }
}

/* ---- membership ---- */

static void admin_done(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct sim_cluster *cluster = request->ctx;
    struct admin *admin = &cluster->admin;
    struct machine *target = &cluster->machines[admin->target];
    bool done = outcome == NODE_REPLIED && reply.size > 0 && reply.at[0] == '+';
    bool refused = outcome == NODE_UNAVAILABLE ||
        (outcome == NODE_REPLIED && reply.size > 0 && reply.at[0] == '-');
    admin->busy = false;
    sim_cluster_note(cluster, "admin %d for m%u: outcome %d %.*s", (int)admin->what, target->index,
        (int)outcome, (int)(reply.size < 100 ? reply.size : 100), (const char *)reply.at);
    sim_cluster_trace(cluster, 200 + (uint64_t)admin->what, (uint64_t)outcome);
    if (admin->what == NODE_MEMBER_REMOVE) {
        if (done) cluster->result->faults[SIM_FAULT_REMOVE]++;
        target->removed = done;
        if (refused) target->removing = false;
    } else if (admin->what == NODE_LEADER_TRANSFER && done) {
        cluster->result->faults[SIM_FAULT_TRANSFER]++;
    }
}

static void admin_start(struct sim_cluster *cluster, struct machine *via, struct machine *target,
    enum node_admin what, const char *name, uint16_t range)
{
    struct admin *admin = &cluster->admin;
    *admin = (struct admin){.busy = true, .via = via->index, .target = target->index, .what = what};
    admin->request.done = admin_done;
    admin->request.ctx = cluster;
    enum err err = node_admin_start(via->node, &admin->request, what, name, range);
    if (err == OK) return;
    admin->busy = false;
    sim_cluster_note(cluster, "admin %d is refused at once: %s", (int)what, err_name(err));
    if (what == NODE_MEMBER_REMOVE) target->removing = false;
}

static bool anybody_tainted(const struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        if (machine->tainted || machine->removing || machine->state == MACHINE_DAMAGED) return true;
    }
    return false;
}

/* Not while a disk is lost or damaged: with fewer replicas, that one might be needed. */
static void change_replicas(struct sim_cluster *cluster)
{
    struct admin *admin = &cluster->admin;
    struct machine *via = any_machine(cluster, is_running);
    char count[] = {(char)('1' + prng_below(&cluster->nemesis.prng, NODE_VOTERS_MAX)), '\0'};
    if (via == NULL || admin->busy || anybody_tainted(cluster)) return;
    admin_start(cluster, via, via, NODE_MEMBER_REPLICAS, count, 0);
}

static void membership(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    struct machine *machine;
    if (happens(nemesis, SIM_FAULT_JOIN) && (machine = any_machine(cluster, is_empty)) != NULL)
        machine_join(machine, false);
    if (happens(nemesis, SIM_FAULT_REPLICAS)) change_replicas(cluster);
    bool remove = happens(nemesis, SIM_FAULT_REMOVE);
    bool transfer = happens(nemesis, SIM_FAULT_TRANSFER);
    if (cluster->admin.busy || (!remove && !transfer)) return;
    struct machine *via = any_machine(cluster, is_running);
    struct machine *target = any_machine(cluster, is_running);
    if (via == NULL || target == NULL) return;
    if (remove && !anybody_tainted(cluster) && member_count(cluster) > 3 &&
        is_time(cluster, false)) {
        target->removing = target->removal_asked = true;
        admin_start(cluster, via, target, NODE_MEMBER_REMOVE, target->name, 0);
    } else if (transfer) {
        uint16_t range = (uint16_t)prng_below(&nemesis->prng, cluster->ranges + 1);
        if (prng_chance(&nemesis->prng, 1, 3)) range = 0xffff;
        admin_start(cluster, via, target, NODE_LEADER_TRANSFER, target->name, range);
    }
}

/* The group's leader, unless somebody knows a later term: one that was cut off or stands still has an old view. */
static struct machine *newest_leader(
    struct sim_cluster *cluster, uint16_t group, struct node_range *out)
{
    struct machine *leader = cluster_leader(cluster, group, out);
    for (unsigned i = 0; leader != NULL && i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        struct node_range range;
        if (machine->node == NULL || !node_has(machine->node, group)) continue;
        node_range_status(machine->node, group, &range);
        if (range.term > out->term) return NULL;
    }
    return leader;
}

/* What the meta group's leader has in its table: 1 a member, 0 not, -1 nobody knows. */
static int is_member(struct sim_cluster *cluster, uint16_t number)
{
    static struct node_member members[NODE_MEMBERS_MAX];
    struct node_range meta;
    struct machine *leader = newest_leader(cluster, 0, &meta);
    if (leader == NULL) return -1;
    uint32_t found = node_members(leader->node, members, NODE_MEMBERS_MAX);
    for (uint32_t i = 0; i < found && i < NODE_MEMBERS_MAX; i++) {
        if (members[i].number == number) return members[i].state == NODE_STATE_LEFT ? 0 : 1;
    }
    return 0;
}

static bool is_replica(struct sim_cluster *cluster, uint16_t number)
{
    for (uint16_t group = 0; group <= cluster->ranges; group++) {
        struct node_range range;
        if (newest_leader(cluster, group, &range) == NULL) return true;
        for (uint32_t i = 0; i < range.replica_count; i++) {
            if (range.replicas[i].number == number) return true;
        }
    }
    return false;
}

/* A machine that was removed goes once no group counts on it; one whose removal is uncertain is looked up. */
static void follow_removal(struct sim_cluster *cluster, struct machine *machine)
{
    if (!machine->removal_asked || machine->number == 0) return;
    if (cluster->admin.busy && cluster->admin.target == machine->index) return;
    int member = is_member(cluster, machine->number);
    if (member == 1 && !machine->removed) machine->removing = false;
    if (member != 0 || is_replica(cluster, machine->number)) return;
    /* to cut the power of a node that is still stopping would be a fault */
    if (cluster->nemesis.scenario.planned &&
        (machine->state == MACHINE_RUNNING || machine->state == MACHINE_STOPPING)) {
        if (machine->state == MACHINE_STOPPING) machine->restart_ns = UINT64_MAX; /* it stays down */
        return;
    }
    sim_cluster_note(cluster, "m%u is removed and goes", machine->index);
    machine_wipe(machine);
    machine->removing = machine->removed = machine->removal_asked = false;
    machine->tainted = false;
}

/* A change may have an unknown outcome, so the checkers go by range 0's leader. */
static void follow_replicas(struct sim_cluster *cluster)
{
    struct node_range meta;
    const struct machine *leader = newest_leader(cluster, 0, &meta);
    if (leader == NULL || !node_replicas_commanded(leader->node) ||
        node_replicas(leader->node) == cluster->replicas)
        return;
    cluster->replicas = node_replicas(leader->node);
    cluster->monitor.made = false;
    count(cluster, SIM_FAULT_REPLICAS, "another number of replicas, says", leader->index);
}

void nemesis_tend(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    char why[160];
    if (nemesis->scenario.rates[SIM_FAULT_REPLICAS] != 0) follow_replicas(cluster);
    if (monitor_whole(cluster, why, sizeof why)) {
        cluster->monitor.made = member_count(cluster) >= cluster->member_count;
        for (unsigned i = 0; i < cluster->machine_count; i++) {
            struct machine *machine = &cluster->machines[i];
            if (machine_serves(machine) && !machine->outdated) machine->tainted = false;
        }
    } else if (nemesis->scenario.quorum && !nemesis->scenario.voters_stay) {
        /* a voter may be gone for good, and nobody in its place yet */
        cluster->monitor.troubled_ns = cluster->now_ns;
    }
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[i];
        if (machine->frozen) continue;
        follow_removal(cluster, machine);
        if (machine->state == MACHINE_DAMAGED && machine->restart_ns == UINT64_MAX)
            machine->restart_ns = cluster->now_ns + between_ms(nemesis, 100, 2000);
    }
}

void nemesis_process_ends(struct sim_cluster *cluster, unsigned index)
{
    struct nemesis *nemesis = &cluster->nemesis;
    struct machine *machine = &cluster->machines[index];
    struct admin *admin = &cluster->admin;
    if (admin->busy && admin->via == index) {
        node_request_cancel(machine->node, &admin->request);
        admin->busy = false;
    }
    sim_kv_fail_commit(cluster->stores, machine->store, 0, OK);
    /* what waits on its disk does not outlive the process, unless it was to */
    if (nemesis->stays_full[index]) return;
    if (nemesis->full_until_ns[index] != 0) nemesis->full_until_ns[index] = cluster->now_ns;
    sim_disk_set_capacity(machine->disk, 0);
}

void nemesis_step(struct sim_cluster *cluster)
{
    calm_down(cluster);
    if (!cluster->chaos) return;
    network(cluster);
    processes(cluster);
    disks(cluster);
    long_troubles(cluster);
    clocks(cluster);
    damage(cluster);
    unreadable(cluster);
    membership(cluster);
}

void nemesis_free_space(struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->machine_count; i++)
        sim_kv_clear_disk(cluster->stores, cluster->machines[i].store);
}

void nemesis_heal(struct sim_cluster *cluster)
{
    struct nemesis *nemesis = &cluster->nemesis;
    nemesis_free_space(cluster);
    if (cluster->expiry != NULL) expiry_look_at_clocks(cluster->expiry);
    clear_cuts(cluster);
    for (int i = 0; i <= WEATHER_BRITTLE; i++)
        nemesis->weather_until_ns[i] = cluster->now_ns;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[i];
        nemesis->slow_until_ns[i] = nemesis->full_until_ns[i] = cluster->now_ns;
        if (nemesis->ahead_until_ns[i] != 0) nemesis->ahead_until_ns[i] = cluster->now_ns;
        machine->paused_until_ns = 0;
        if (machine->woke_ns > cluster->now_ns) machine->woke_ns = cluster->now_ns;
        sim_clock_advance(&machine->clock, cluster->now_ns - machine->clock.true_ns);
        sim_clock_set_drift(&machine->clock, 0);
        if (!sim_disk_is_cut(machine->disk)) {
            sim_disk_cut_at(machine->disk, 0);
            sim_disk_fail_at(machine->disk, 0, 0, OK);
        }
        sim_kv_fail_commit(cluster->stores, machine->store, 0, OK);
        uint64_t soon = cluster->now_ns + 100 * MILLISECOND;
        bool is_slow = machine->state == MACHINE_DOWN &&
            machine->starts.count == 0; /* no range waits for it */
        if (machine->restart_ns != UINT64_MAX && machine->restart_ns > soon && !is_slow &&
            machine->state != MACHINE_STOPPING)
            machine->restart_ns = soon;
    }
    calm_down(cluster);
}
