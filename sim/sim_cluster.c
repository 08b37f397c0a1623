#include "sim/sim_cluster.h"

#include <inttypes.h>
#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/sim_actor.h"

/* The world of the cluster simulation: one virtual time, moved from event to event. */

enum {
    SETUP_MS = 60000,
    FREES_SPACE_MS =
        5000, /* a replica that is not complete by then may lack the space for its snapshot */
    FINISH_MS = 60000,
    QUIET_MS = 30000,
    BACKUP_MS = 60000,
    BUCKETS_MS = 60000,
    COLLECTIONS_MS = 30000,
    AGREE_MS = 60000,
    REPAIRED_MS = 15000,
    RESTORE_MS = 120000,
    FORGOTTEN_MS = 15000,
    TEND_STEPS = 10
};

static void stuck(struct sim_cluster *cluster, const char *what, const char *why)
{
    if (cluster->violated || cluster->result->outcome != SIM_OK) return;
    cluster->result->outcome = SIM_STUCK;
    snprintf(cluster->result->detail, sizeof cluster->result->detail, "at %.3f s: %s: %s",
        (double)cluster->now_ns / 1e9, what, why);
}

/* ---- time ---- */

static void set_now(struct sim_cluster *cluster, uint64_t now_ns)
{
    cluster->now_ns = now_ns;
    sim_net_run_until(cluster->net, now_ns);
}

/* A machine without a process becomes due when it is to start again. */
static void machine_event(struct machine *machine)
{
    switch (machine->state) {
    case MACHINE_DOWN:
        machine_start(machine);
        return;
    case MACHINE_DAMAGED:
        machine_join(machine, true);
        return;
    case MACHINE_EMPTY:
        if (machine->founder)
            machine_start(machine);
        else
            machine_join(machine, false);
        return;
    case MACHINE_JOINING:
    case MACHINE_RUNNING:
    case MACHINE_STOPPING:
        machine_turn(machine, NULL);
        return;
    }
    UNREACHABLE();
}

/* Runs whatever is due next, but nothing after `until`. */
static void next_event(struct sim_cluster *cluster, uint64_t until)
{
    uint64_t due = workload_due(cluster->workload);
    struct machine *first = NULL;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        uint64_t at = machine_due(&cluster->machines[i]);
        if (at >= due) continue;
        due = at;
        first = &cluster->machines[i];
    }
    if (due > until) {
        set_now(cluster, until);
        return;
    }
    if (due > cluster->now_ns) set_now(cluster, due);
    if (first == NULL)
        workload_step(cluster->workload);
    else
        machine_event(first);
}

/* Where disks are slow or full for long, the others go on meanwhile. */
static void demand_progress(struct sim_cluster *cluster)
{
    const uint32_t *rates = cluster->nemesis.scenario.rates;
    char why[200];
    bool disks = rates[SIM_FAULT_STAYS_FULL] + rates[SIM_FAULT_SLOW_SYNC] > 0;
    if (!cluster->chaos || !disks || rates[SIM_FAULT_WIPE] > 0) return;
    if (!monitor_progress(cluster, why, sizeof why))
        stuck(cluster, "no write was taken for 5 s", why);
}

static void tick(struct sim_cluster *cluster, uint64_t *ticks)
{
    uint64_t until = cluster->now_ns + TICK_NS;
    while (cluster->now_ns < until && !cluster->violated)
        next_event(cluster, until);
    nemesis_step(cluster);
    monitor_look(cluster);
    masters_look(cluster);
    if (cluster->expiry != NULL) expiry_look_at_clocks(cluster->expiry);
    if (++*ticks % TEND_STEPS != 0) return;
    nemesis_tend(cluster);
    workload_check_patience(cluster->workload);
    backups_tend(cluster);
    watchers_tend(cluster);
    operators_tend(cluster);
    restore_tend(cluster);
    tenants_tend(cluster);
    collectors_tend(cluster);
    workers_tend(cluster);
    actors_tend(cluster);
    demand_progress(cluster);
}

static bool going(const struct sim_cluster *cluster)
{
    return !cluster->violated && cluster->result->outcome == SIM_OK;
}

void sim_cluster_pass(struct sim_cluster *cluster, uint64_t until_ns)
{
    uint64_t ticks = 0;
    while (cluster->now_ns < until_ns && cluster->chaos && going(cluster))
        tick(cluster, &ticks);
}

/* ---- parts of a run ---- */

static void run_for(struct sim_cluster *cluster, uint64_t ms)
{
    for (uint64_t ticks = 0; going(cluster) && ticks * 10 < ms;)
        tick(cluster, &ticks);
}

static bool run_until_whole(struct sim_cluster *cluster, uint64_t most_ms, const char *what)
{
    char why[200] = "";
    uint64_t ticks = 0;
    while (going(cluster)) {
        tick(cluster, &ticks);
        if (ticks % TEND_STEPS != 0) continue;
        bool all = true;
        for (unsigned i = 0; i < cluster->machine_count; i++) {
            const struct machine *machine = &cluster->machines[i];
            bool at_rest = machine->state == MACHINE_EMPTY && machine->restart_ns == UINT64_MAX &&
                i >= cluster->member_count;
            bool gone = machine->state == MACHINE_EMPTY && machine->number == 0 &&
                machine->restart_ns == UINT64_MAX;
            if (machine->state == MACHINE_RUNNING || at_rest || gone) continue;
            all = false;
            snprintf(why, sizeof why, "m%u is in state %d: %.100s", i, (int)machine->state,
                machine->state == MACHINE_JOINING ? machine->join.result.detail : "");
        }
        if (all && monitor_whole(cluster, why, sizeof why)) return true;
        if (ticks * 10 >= FREES_SPACE_MS) nemesis_free_space(cluster);
        if (ticks * 10 > most_ms) stuck(cluster, what, why);
    }
    return false;
}

static void set_up(struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->member_count; i++)
        cluster->machines[i].restart_ns = cluster->now_ns + i * 50 * MILLISECOND;
    run_until_whole(cluster, SETUP_MS, "the cluster is not whole after its set-up");
}

static void demand_writes(struct sim_cluster *cluster)
{
    uint64_t ticks = 0;
    workload_probe_start(cluster->workload);
    while (going(cluster) && !workload_probe_done(cluster->workload)) {
        tick(cluster, &ticks);
        if (ticks * 10 <= SIM_HEALED_MS) continue;
        char why[200] = "every range has a leader and its replicas";
        (void)monitor_whole(cluster, why, sizeof why);
        stuck(cluster, "not every range took a write within 10 s after the last fault", why);
    }
}

/* Returns a member that a failed join has left behind, or without its local range; NULL: there is none. */
static const char *find_leftover(struct sim_cluster *cluster)
{
    static struct node_member members[NODE_MEMBERS_MAX];
    struct node_range meta;
    const struct machine *leader = cluster_leader(cluster, 0, &meta);
    if (leader == NULL) return "range 0 has no leader";
    bool is_upgraded = true; /* else the cluster's protocol drops nobody */
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        if (machine->node != NULL && machine->release != &release_own) is_upgraded = false;
    }
    uint32_t count = node_members(leader->node, members, NODE_MEMBERS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        if (strcmp(members[i].peer, SIM_WRONG_ADDRESS) == 0)
            sim_cluster_violation(
                cluster, "%s is admitted, but cannot be reached", members[i].name);
        if (members[i].starts == 0 && is_upgraded) return members[i].name;
    }
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        if (machine_has_process(machine) &&
            (machine->node == NULL || !node_is_announced(machine->node) ||
                !node_serves(machine->node, node_local_range(machine->node))))
            return machine->name;
    }
    return NULL;
}

static void demand_no_failed_joins(struct sim_cluster *cluster)
{
    if (cluster->nemesis.scenario.rates[SIM_FAULT_SLOW_JOIN] == 0) return;
    uint64_t ticks = 0;
    for (const char *name; going(cluster) && (name = find_leftover(cluster)) != NULL;) {
        tick(cluster, &ticks);
        if (ticks * 10 > SIM_CONVERGED_MS)
            stuck(cluster, "a failed join has left a member unusable", name);
    }
    run_until_whole(cluster, SIM_CONVERGED_MS, "the cluster is not whole after a late join");
}

/* Without faults there is one soon. */
static void demand_backup(struct sim_cluster *cluster)
{
    if (cluster->backups == NULL) return;
    uint64_t ticks = 0, before = backups_done(cluster->backups);
    while (going(cluster) && backups_done(cluster->backups) < before + 2) {
        tick(cluster, &ticks);
        if (ticks * 10 > BACKUP_MS) stuck(cluster, "backups", "they take too long");
    }
    backups_pause(cluster->backups);
}

static void demand_changes(struct sim_cluster *cluster)
{
    if (cluster->watchers == NULL) return;
    uint64_t ticks = 0;
    char why[200];
    watchers_rest(cluster->watchers);
    while (going(cluster) && !watchers_done(cluster->watchers, why, sizeof why)) {
        tick(cluster, &ticks);
        if (ticks * 10 > QUIET_MS) stuck(cluster, "watchers do not come to the end", why);
    }
}

static void demand_users(struct sim_cluster *cluster)
{
    if (cluster->operators == NULL) return;
    uint64_t ticks = 0;
    char why[200];
    operators_rest(cluster->operators);
    while (going(cluster) && !operators_done(cluster->operators, why, sizeof why)) {
        tick(cluster, &ticks);
        if (ticks * 10 > QUIET_MS) stuck(cluster, "the nodes do not agree on the users", why);
    }
}

static void demand_master(struct sim_cluster *cluster)
{
    enum { AGREED_MS = 5000 };
    uint64_t ticks = 0;
    char why[200];
    while (going(cluster) && !masters_agree(cluster, why, sizeof why)) {
        tick(cluster, &ticks);
        if (ticks * 10 > AGREED_MS) stuck(cluster, "the Sentinels do not name one master", why);
    }
}

/* Clients write only from its begin on: nothing is restored over data. */
static void demand_restore(struct sim_cluster *cluster)
{
    if (cluster->restore == NULL) return;
    uint64_t ticks = 0;
    while (going(cluster) && !restore_done(cluster->restore)) {
        tick(cluster, &ticks);
        if (ticks * 10 > RESTORE_MS) stuck(cluster, "the restore", "it takes too long");
    }
}

/* Without faults buckets come and go soon. */
static void demand_buckets(struct sim_cluster *cluster)
{
    if (cluster->tenants == NULL) return;
    uint64_t ticks = 0, wanted = tenants_lives(cluster->tenants) + 10;
    while (going(cluster) && tenants_lives(cluster->tenants) < wanted) {
        tick(cluster, &ticks);
        if (ticks * 10 > BUCKETS_MS) stuck(cluster, "buckets", "they take too long");
    }
    tenants_pause(cluster->tenants);
}

/* No client writes, and all replicas have heard of everything. */
static void demand_agreement(struct sim_cluster *cluster)
{
    uint64_t ticks = 0;
    char why[200] = "requests are under way";
    workload_pause(cluster->workload, true);
    while (going(cluster)) {
        tick(cluster, &ticks);
        if (ticks % TEND_STEPS != 0 || !workload_idle(cluster->workload)) continue;
        if (merges_agree(cluster, why, sizeof why)) break;
        if (ticks * 10 > AGREE_MS) stuck(cluster, "what was written does not reach all", why);
    }
    if (going(cluster)) merges_check(cluster);
}

/* Then each key is written once more, and what is deleted stays so when nobody remembers that it was. */
static void demand_merges(struct sim_cluster *cluster)
{
    if (cluster->merges == NULL) return;
    uint64_t ticks = 0;
    demand_agreement(cluster);
    merges_end_start(cluster->merges);
    workload_pause(cluster->workload, false);
    while (going(cluster) && !merges_end_done(cluster->merges)) {
        tick(cluster, &ticks);
        if (ticks * 10 > FINISH_MS) stuck(cluster, "the last writes", "they take too long");
    }
    demand_agreement(cluster);
    run_for(cluster, FORGOTTEN_MS);
    demand_agreement(cluster);
}

/* The clients are paused, so no read repairs a replica that has missed a write. */
static void demand_quorum_agreement(struct sim_cluster *cluster)
{
    enum { STEP_MS = 10 * TEND_STEPS };
    char why[200] = "requests are under way";
    workload_pause(cluster->workload, true);
    for (uint64_t ms = 0; going(cluster); ms += STEP_MS) {
        if (workload_idle(cluster->workload) && quorum_replicas_agree(cluster, why, sizeof why))
            return;
        run_for(cluster, STEP_MS);
        if (ms > REPAIRED_MS) stuck(cluster, "a replica lacks a quorum write", why);
    }
}

/* Most faults make the replicas compare all keys, which would hide a missing hint. So frames are lost once more, after
 * those comparisons, and too briefly for the failure detector. */
static void demand_quorum_writes(struct sim_cluster *cluster)
{
    enum { COMPARED_MS = 4000, LOSS_MS = 500, LOSS_PPM = 150000 };
    if (!cluster->nemesis.scenario.quorum) return;
    demand_quorum_agreement(cluster);
    run_for(cluster, COMPARED_MS);
    nemesis_lose_frames(cluster, LOSS_PPM, LOSS_MS * (uint64_t)MILLISECOND);
    workload_pause(cluster->workload, false);
    run_for(cluster, LOSS_MS);
    demand_quorum_agreement(cluster);
}

/* Clients end, expiry goes on; contents are compared at a moment at which all replicas have applied all. */
static void demand_equality(struct sim_cluster *cluster)
{
    uint64_t ticks = 0;
    char why[200] = "";
    workload_pause(cluster->workload, true);
    while (going(cluster)) {
        tick(cluster, &ticks);
        bool idle = workload_idle(cluster->workload);
        if (!idle) snprintf(why, sizeof why, "requests are under way");
        if (idle && monitor_quiet(cluster, why, sizeof why)) break;
        if (ticks * 10 > QUIET_MS)
            stuck(cluster, "the replicas do not come to the same point", why);
    }
    if (going(cluster)) monitor_compare(cluster);
}

static void demand_history(struct sim_cluster *cluster)
{
    uint64_t ticks = 0;
    workload_finish_start(cluster->workload);
    while (going(cluster) && !workload_finish_done(cluster->workload)) {
        tick(cluster, &ticks);
        if (ticks * 10 > FINISH_MS) stuck(cluster, "the last reads", "they take too long");
    }
    if (going(cluster)) workload_check(cluster->workload);
}

static void demand(
    struct sim_cluster *cluster, bool (*done)(const struct tenants *tenants), const char *what)
{
    uint64_t ticks = 0;
    while (going(cluster) && !done(cluster->tenants)) {
        tick(cluster, &ticks);
        if (ticks * 10 > BUCKETS_MS) stuck(cluster, what, "it takes too long");
    }
}

/* What is written while all is deleted may stay, and so does what only a node that is away has of a bucket of mode
 * gossip. Others may still have something alone: that has to be found. */
static void demand_handover(struct sim_cluster *cluster, const struct machine *leaving)
{
    uint64_t ticks = 0;
    while (going(cluster) && !(tenants_idle(cluster->tenants) && op_has_spread(&leaving->op))) {
        tick(cluster, &ticks);
        if (ticks * 10 > BUCKETS_MS)
            stuck(cluster, "the last writes to buckets", "they do not reach other nodes");
    }
}

/* All is deleted while one node is away, and stays so when that is back. */
static void demand_emptiness(struct sim_cluster *cluster)
{
    enum { AWAY_MS = 8000 };
    if (cluster->tenants == NULL || !going(cluster)) return;
    unsigned away = (unsigned)prng_below(&cluster->prng, cluster->member_count);
    demand_handover(cluster, &cluster->machines[away]);
    if (!going(cluster)) return;
    unsigned via = 0;
    while (via == away || !machine_serves(&cluster->machines[via]))
        via++;
    machine_crash(&cluster->machines[away], false, AWAY_MS * (uint64_t)MILLISECOND);
    tenants_empty(cluster->tenants, via);
    demand(cluster, tenants_emptied, "emptying all buckets");
    run_until_whole(cluster, SIM_CONVERGED_MS, "the cluster is not whole after all was deleted");
    tenants_look(cluster->tenants);
    demand(cluster, tenants_looked, "buckets that were emptied");
}

static void demand_stage(struct sim_cluster *cluster, enum collectors_stage stage, const char *what)
{
    uint64_t ticks = 0;
    collectors_enter(cluster->collectors, stage);
    while (going(cluster) && !collectors_done(cluster->collectors)) {
        tick(cluster, &ticks);
        if (ticks * 10 > COLLECTIONS_MS) stuck(cluster, what, "it takes too long");
    }
}

/* Soon no replica has keys in these hidden buckets. */
static void demand_none(struct sim_cluster *cluster, uint16_t first, const char *what)
{
    uint64_t ticks = 0;
    char why[200];
    while (going(cluster) && monitor_finds_hidden(cluster, first, why, sizeof why)) {
        tick(cluster, &ticks);
        if (ticks * 10 > COLLECTIONS_MS) stuck(cluster, what, why);
    }
}

/* They are read when all that was to be swept is: nothing of theirs may have gone with it. */
static void demand_collections(struct sim_cluster *cluster)
{
    if (cluster->collectors == NULL) return;
    workload_pause(cluster->workload, true);
    demand_stage(cluster, COLLECTORS_REST, "the last commands about collections");
    demand_none(cluster, NODE_CHORE_BUCKETS, "chores are not done");
    demand_stage(cluster, COLLECTORS_READ, "reading all collections");
}

/* What only a damaged part knew of may stay. */
static void demand_no_parts(struct sim_cluster *cluster)
{
    if (cluster->collectors == NULL) return;
    demand_stage(cluster, COLLECTORS_DELETE, "deleting all collections");
    if (cluster->result->faults[SIM_FAULT_ROT_STORE] == 0)
        demand_none(cluster, NODE_PART_BUCKETS, "parts are left although all keys were deleted");
    demand_none(cluster, NODE_CHORE_BUCKETS, "chores are left although all keys were deleted");
}

static void demand_elements(struct sim_cluster *cluster)
{
    static const char *const what[] = {[WORKERS_SERVE] = "serving all workers that wait",
        [WORKERS_DRAIN] = "emptying the workers' list",
        [WORKERS_LINE_UP] = "serving workers that have lined up"};
    if (cluster->workers == NULL) return;
    workload_pause(cluster->workload, true);
    for (int stage = WORKERS_SERVE; stage <= WORKERS_LINE_UP; stage++) {
        uint64_t ticks = 0;
        workers_enter(cluster->workers, (enum workers_stage)stage);
        while (going(cluster) && !workers_done(cluster->workers)) {
            tick(cluster, &ticks);
            if (ticks * 10 > FINISH_MS) stuck(cluster, what[stage], "it takes too long");
        }
    }
    if (going(cluster)) workers_check(cluster->workers);
}

static void demand_actors(struct sim_cluster *cluster)
{
    if (cluster->nemesis.scenario.actors == NULL) return;
    uint64_t ticks = 0;
    workload_pause(cluster->workload, true);
    while (going(cluster) && !actors_finish(cluster)) {
        tick(cluster, &ticks);
        if (ticks * 10 > FINISH_MS) stuck(cluster, "the scenario's clients", "they do not finish");
    }
}

/* Commands that wait may begin further regroupings, so this comes before and after the clients' last work. */
static void demand_layouts(struct sim_cluster *cluster)
{
    if (cluster->regrouper == NULL) return;
    uint64_t ticks = 0;
    char why[200];
    while (going(cluster) && !regrouper_rest(cluster, why, sizeof why)) {
        for (int i = 0; i < TEND_STEPS; i++)
            tick(cluster, &ticks);
        if (ticks * 10 > QUIET_MS) stuck(cluster, "a regrouping does not end", why);
    }
}

/* Two of five seeds do, if the scenario has buckets for it. */
static bool regroups(const struct sim_cluster *cluster)
{
    const struct scenario *scenario = &cluster->nemesis.scenario;
    return scenario->spans || (scenario->regrouped != 0 && cluster->options->seed % 5 < 2);
}

static void world_open(struct sim_cluster *cluster, const struct sim_cluster_options *options,
    struct sim_cluster_result *result)
{
    *result = (struct sim_cluster_result){0};
    *cluster = (struct sim_cluster){
        .options = options, .result = result, .hash = options->seed, .now_ns = MILLISECOND};
    prng_init(&cluster->prng, options->seed);
    struct prng *prng = &cluster->prng;
    cluster->member_count = options->nodes;
    cluster->machine_count = options->nodes + 2;
    ASSERT(cluster->machine_count <= MACHINES_MAX && options->nodes >= 1);
    cluster->ranges = prng_chance(prng, 1, 2) ? 2 : 4;
    const struct scenario *asked = scenario_asked(options);
    bool many = asked != NULL && asked->many_ranges;
    if (many && asked->owned)
        cluster->ranges = 2u << prng_below(prng, 5); /* few are more often in each other's way */
    else if (many)
        cluster->ranges = 8u << prng_below(prng, 4);
    result->seen[SIM_SEEN_MANY_RANGES] = many;
    cluster->kv = sim_kv;
    if (asked != NULL && asked->rates[SIM_FAULT_STAYS_FULL] > 0) sim_kv_on_small_disk(&cluster->kv);
    cluster->replicas = options->nodes >= 5 && prng_chance(prng, 1, 2) ? 5 : 3;
    if (asked != NULL && asked->voters_stay) cluster->replicas = options->nodes;
    cluster->net = sim_net_create(prng_next(prng));
    cluster->stores = sim_kv_world_new();
    ASSERT(cluster->stores != NULL);
    bool leases = prng_chance(prng, 1, 3);
    result->seen[SIM_SEEN_LEASES] = leases;
    for (unsigned i = 0; i < cluster->machine_count; i++)
        machine_init(cluster, i);
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[i];
        machine->leases = leases;
        unsigned count = 0;
        for (unsigned k = 0; k < cluster->machine_count; k++) {
            if (k != i) machine->seeds[count++] = cluster->machines[k].peer_address;
        }
    }
    if (asked != NULL && asked->gossip) cluster->merges = merges_new();
    if (asked != NULL && asked->expiry) cluster->expiry = expiry_new(cluster);
    nemesis_init(cluster);
    result->scenario = cluster->nemesis.scenario.name;
    cluster->workload = workload_new(cluster);
    if (cluster->nemesis.scenario.backups) cluster->backups = backups_new(cluster);
    if (cluster->nemesis.scenario.watchers) cluster->watchers = watchers_new(cluster);
    if (cluster->nemesis.scenario.operators) cluster->operators = operators_new(cluster);
    if (cluster->nemesis.scenario.tenants) cluster->tenants = tenants_new(cluster);
    if (cluster->nemesis.scenario.collectors) cluster->collectors = collectors_new(cluster);
    if (cluster->nemesis.scenario.workers) cluster->workers = workers_new(cluster);
    if (cluster->nemesis.scenario.actors != NULL)
        actors_add(cluster, cluster->nemesis.scenario.actors);
    if (regroups(cluster)) actors_add(cluster, &regrouper_kind);
    set_now(cluster, cluster->now_ns);
}

static void world_close(struct sim_cluster *cluster)
{
    struct sim_cluster_result *result = cluster->result;
    struct sim_net_counts net;
    sim_net_counts(cluster->net, &net);
    result->seen[SIM_SEEN_FRAMES] = net.delivered;
    result->seen[SIM_SEEN_FRAMES_LOST] = net.lost;
    result->seen[SIM_SEEN_FILTERED] = net.filtered;
    result->seen[SIM_SEEN_OVERTAKEN] = net.overtaken;
    result->seen[SIM_SEEN_STALLS] = net.stalls;
    result->seen[SIM_SEEN_LANE_FULL] = net.refused;
    if (cluster->nemesis.scenario.rates[SIM_FAULT_LOSS] > 0)
        result->faults[SIM_FAULT_LOSS] = net.vanished;
    result->faults[SIM_FAULT_DELAY] = net.late;
    result->faults[SIM_FAULT_DUPLICATE] = net.duplicated;
    result->trace_hash = cluster->hash ^ sim_net_hash(cluster->net);
    result->simulated_ms = cluster->now_ns / MILLISECOND;
    for (unsigned i = 0; i < cluster->machine_count; i++)
        machine_deinit(&cluster->machines[i]);
    workload_free(cluster->workload);
    backups_free(cluster->backups);
    watchers_free(cluster->watchers);
    free(cluster->operators);
    restore_free(cluster->restore);
    expiry_free(cluster->expiry);
    merges_free(cluster->merges);
    tenants_free(cluster->tenants);
    collectors_free(cluster->collectors);
    workers_free(cluster->workers);
    actors_free(cluster->actors);
    monitor_deinit(&cluster->monitor);
    sim_kv_world_free(cluster->stores);
    sim_net_destroy(cluster->net);
}

/* Nodes come and go by the hundred: giving their memory back each time would take a third of all time. */
static void keep_memory(void)
{
    mallopt(M_MMAP_THRESHOLD, 32 << 20);
    mallopt(M_TRIM_THRESHOLD, 256 << 20);
    mallopt(M_ARENA_MAX, 1);
}

/* Another cluster, without faults, whose clocks are ahead: it is filled and backed up, and then gone. */
static void make_backup(const struct sim_cluster_options *options,
    struct sim_cluster_result *result, struct restored *restored)
{
    enum { AHEAD_MS = 3600 * 1000 };
    struct sim_cluster_options other = *options;
    other.seed = ~options->seed;
    struct sim_cluster *cluster = malloc(sizeof *cluster);
    ASSERT(cluster != NULL);
    world_open(cluster, &other, result);
    for (unsigned i = 0; i < cluster->machine_count; i++)
        sim_clock_jump_wall(&cluster->machines[i].clock, AHEAD_MS);
    workload_pause(cluster->workload, true);
    set_up(cluster);
    cluster->restore = restore_new(cluster, restored);
    demand_restore(cluster);
    world_close(cluster);
    free(cluster);
}

void sim_cluster_run(const struct sim_cluster_options *options, struct sim_cluster_result *result)
{
    keep_memory();
    const struct scenario *asked = scenario_asked(options);
    struct restored restored = {0};
    bool restores = asked != NULL && asked->restores;
    if (restores) make_backup(options, result, &restored);
    if (restores && !restored.complete) {
        restored_deinit(&restored);
        return;
    }
    struct sim_cluster *cluster = malloc(sizeof *cluster);
    ASSERT(cluster != NULL);
    world_open(cluster, options, result);
    if (restores) {
        cluster->restore = restore_new(cluster, &restored);
        workload_pause(cluster->workload, true);
    }
    /* the common clients would take most of the run's time, and use no index */
    if (cluster->searchers != NULL) workload_pause(cluster->workload, true);
    /* now and then faults do not wait for the set-up */
    bool impatient = prng_chance(&cluster->prng, 1, 4);
    cluster->chaos = impatient;
    if (cluster->nemesis.scenario.grows) {
        uint64_t alone_ns = prng_below(&cluster->prng, options->ticks * TICK_NS / 2 + 1);
        for (unsigned i = 0; i < cluster->member_count; i++)
            cluster->machines[i].restart_ns = cluster->now_ns + (i > 0 ? alone_ns : 0);
    } else if (impatient) {
        for (unsigned i = 0; i < cluster->member_count; i++)
            cluster->machines[i].restart_ns = cluster->now_ns + i * 50 * MILLISECOND;
    } else {
        set_up(cluster);
    }
    cluster->chaos = true;
    uint64_t ticks = 0;
    while (going(cluster) && ticks < options->ticks)
        tick(cluster, &ticks);
    cluster->chaos = false;
    sim_cluster_note(cluster, "all faults end");
    nemesis_heal(cluster);
    demand_restore(cluster);
    if (cluster->collectors != NULL) collectors_enter(cluster->collectors, COLLECTORS_REST);
    if (cluster->workers != NULL) workers_enter(cluster->workers, WORKERS_SERVE);
    if (cluster->searchers != NULL) workload_pause(cluster->workload, false);
    demand_writes(cluster);
    run_until_whole(cluster, SIM_CONVERGED_MS, "the cluster is not whole after the faults");
    demand_no_failed_joins(cluster);
    demand_master(cluster);
    demand_layouts(cluster);
    demand_elements(cluster);
    demand_actors(cluster);
    demand_layouts(cluster);
    demand_backup(cluster);
    demand_changes(cluster);
    demand_users(cluster);
    demand_buckets(cluster);
    demand_merges(cluster);
    demand_quorum_writes(cluster);
    demand_collections(cluster);
    demand_equality(cluster);
    demand_history(cluster);
    demand_emptiness(cluster);
    demand_no_parts(cluster);
    world_close(cluster);
    free(cluster);
    restored_deinit(&restored);
}
