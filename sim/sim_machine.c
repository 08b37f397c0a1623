#include <stdio.h>
#include <string.h>

#include "base/hash.h"
#include "base/thread.h"
#include "cluster/node/level.h"
#include "exec/call/busy.h"
#include "exec/dispatch/execute.h"
#include "modules/acl/users.h"
#include "modules/pubsub/messages.h"
#include "sim/sim_cluster_internal.h"
#include "sim/sim_door.h"

/* One machine of the cluster simulation: what is around a node. The process comes and goes; the disk, the bottom
 * store and what the identity file says stay. */

enum {
    MEMORY = 192 * 1024,
    STAGED_TALLY = 256 * 1024, /* what a memtable needs to count keys under a staged number */
    LOG_BYTES = 8 * 1024 * 1024,
    COLLECTING_SLOT_SIZE = 9 * SLOT_SIZE, /* a chore asks for room for a record of 256 KiB */
    CHUNK_PUTS = 16,
    COLD_ONE_IN = 7, /* of the seeds, in which commands wait for the disk */
    REFUSED_RETRY_MS = 1000,
    POWER_OFF_WALL_MS = 1700000000,
    REPLACE_AFTER_S = 3, /* within a run; that many nodes are seldom down at once */
};

static void random_id(struct prng *prng, uint8_t id[16])
{
    store_u64(id, prng_next(prng));
    store_u64(id + 8, prng_next(prng));
}

static void new_disk(struct machine *machine)
{
    struct prng *prng = &machine->cluster->prng;
    sim_disk_destroy(machine->disk);
    machine->disk = sim_disk_create(&(struct sim_disk_config){
        .seed = prng_next(prng),
        .latency_min_ns = 50000,
        .latency_max_ns = 50000 + prng_below(prng, 8000000),
        .sector = prng_chance(prng, 1, 2) ? 512 : 4096,
    });
    sim_disk_run_until(machine->disk, machine->cluster->now_ns);
}

void machine_init(struct sim_cluster *cluster, unsigned index)
{
    struct machine *machine = &cluster->machines[index];
    *machine = (struct machine){.cluster = cluster, .index = index, .state = MACHINE_EMPTY};
    sim_clock_init(&machine->clock, (int64_t)POWER_OFF_WALL_MS * 1000);
    new_disk(machine);
    snprintf(machine->store, sizeof machine->store, "store%u", index);
    snprintf(machine->copy.store, sizeof machine->copy.store, "copy%u", index);
    sim_kv_folder(cluster->stores, machine->store, machine->folder);
    if (cluster->options->seed % COLD_ONE_IN == COLD_ONE_IN - 1)
        sim_kv_set_cold(cluster->stores, machine->store);
    sim_net_address(index, machine->peer_address);
    snprintf(machine->resp_address, sizeof machine->resp_address, "10.0.0.%u:7379", index);
    snprintf(machine->http_address, sizeof machine->http_address, "10.0.0.%u:7380", index);
    snprintf(machine->name, sizeof machine->name, "m%u", index);
    machine->restart_ns = UINT64_MAX;
    machine->founder = index == 0;
    if (machine->founder) random_id(&cluster->prng, machine->cluster_id);
    machine->ranges = cluster->ranges;
    machine->replicas = cluster->replicas;
    random_id(&cluster->prng, machine->store_id);
}

static uint64_t drifted(const struct machine *machine, uint64_t ns)
{
    return ns * 1000000 / (uint64_t)(1000000 + machine->clock.drift_ppm);
}

/* ---- the process ---- */

static void on_tickets(void *ctx)
{
    struct machine *machine = CONTAINER_OF(ctx, struct machine, op);
    op_tickets(&machine->op);
    workload_on_tickets(machine);
}

static bool on_execute(void *ctx, struct node_execution *execution)
{
    struct machine *machine = CONTAINER_OF(ctx, struct machine, op);
    if (!execution->copy && !node_serves(machine->node, execution->range))
        sim_cluster_violation(machine->cluster,
            "m%u was asked to evaluate a request for range %u, which it does not serve",
            machine->index, execution->range);
    sim_cluster_trace(machine->cluster, 300 + machine->index, execution->body.size);
    bool done = op_execute(&machine->op, execution);
    machine_may_freeze(machine, true);
    return done;
}

static uint64_t look_at_clock(void *ctx)
{
    struct machine *machine = ctx;
    machine_may_freeze(machine, false);
    struct clock clock = sim_clock_io(&machine->clock);
    return clock.monotonic_ns(clock.ctx);
}

static int64_t look_at_wall(void *ctx)
{
    struct machine *machine = ctx;
    struct clock clock = sim_clock_io(&machine->clock);
    return clock.wall_ms(clock.ctx);
}

static int64_t look_at_wall_ns(void *ctx)
{
    struct machine *machine = ctx;
    return machine->clock.wall_ns;
}

static void on_wake(void *ctx)
{
    machine_wake(CONTAINER_OF(ctx, struct machine, op));
}

static void process_begins(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    sim_clock_advance(&machine->clock, cluster->now_ns - machine->clock.true_ns);
    if (sim_disk_is_cut(machine->disk)) sim_disk_restart(machine->disk);
    sim_disk_run_until(machine->disk, cluster->now_ns);
    sim_net_up(cluster->net, machine->index, prng_next(&cluster->prng));
    machine->io = (struct io){
        .clock = {.ctx = machine,
            .monotonic_ns = look_at_clock,
            .wall_ms = look_at_wall,
            .wall_ns = look_at_wall_ns},
        .disk = sim_disk_table(machine->disk),
        .net = sim_net_table(cluster->net, machine->index),
        .seed = prng_next(&cluster->prng),
    };
    machine->next_tick_ns = cluster->now_ns + prng_below(&cluster->prng, TICK_NS);
    machine->poll_ns = cluster->now_ns;
    machine->paused_until_ns = 0;
    machine->open = false;
    machine->freeze_in = 0;
    machine->restart_ns = UINT64_MAX;
}

static void process_ends(struct machine *machine, bool silent)
{
    struct sim_cluster *cluster = machine->cluster;
    sim_net_down(cluster->net, machine->index, silent);
    backups_process_ends(machine);
    watchers_process_ends(machine);
    operators_process_ends(machine);
    restore_process_ends(machine);
    tenants_process_ends(machine);
    collectors_process_ends(machine);
    workers_process_ends(machine);
    actors_process_ends(machine);
    workload_process_ends(cluster->workload, machine->index);
    nemesis_process_ends(cluster, machine->index);
    monitor_collect(machine);
    monitor_process_ends(machine);
    machine->paused_until_ns = 0;
}

/* A backup fails when a memtable outgrows the memory, which a regrouped bucket alone would make it do. */
static size_t memory_of(const struct sim_cluster *cluster)
{
    const struct scenario *scenario = &cluster->nemesis.scenario;
    bool has_both = cluster->regrouper != NULL && (scenario->backups || scenario->restores);
    return MEMORY + (has_both ? STAGED_TALLY : 0);
}

static void on_ran(struct machine *machine, const struct call *call);

/* In a quarter of all runs, nearly every transaction with several effects takes several entries. */
static size_t entry_bytes_of(const struct machine *machine)
{
    const struct sim_cluster *cluster = machine->cluster;
    bool splits = cluster->nemesis.scenario.large || cluster->options->seed % 4 == 3;
    return splits ? 64u << machine->io.seed % 5 : 0;
}

/* The short seeds are pinned by planted bugs, and keep their traces. */
static bool offers_everything(const struct sim_cluster *cluster)
{
    return cluster->options->seed >= 1000000 && cluster->options->seed % 5 == 0;
}

/* For 30 ms of every 300, another client waits for all the memory, and so every reply waits behind it. */
static void hog_memory(struct machine *machine)
{
    if (machine->pool.now_ns / (30 * MILLISECOND) % 10 == 1) {
        (void)pool_ask(&machine->pool, &machine->hog, machine->pool.shares.pool, 0);
    } else {
        pool_leave(&machine->pool, &machine->hog);
    }
}

/* A reply that causes several requests multiplies until the queues are full. */
static void on_told(void *ctx, uint16_t from, struct bytes message)
{
    enum { STORM = 10000 };
    struct machine *machine = CONTAINER_OF(ctx, struct machine, op);
    if (++machine->told_in_turn == STORM)
        sim_cluster_violation(machine->cluster, "m%u gets a storm of messages", machine->index);
    machine->told(ctx, from, message);
}

static enum err open_node(struct machine *machine, struct engine_report *report)
{
    struct sim_cluster *cluster = machine->cluster;
    start_history_add(&machine->starts, machine->io.seed | 1);
    machine->release = scenario_program(cluster);
    cluster->upgraded = cluster->upgraded || machine->release != &release_own;
    bool has_chores =
        cluster->collectors != NULL || cluster->watchers != NULL || cluster->searchers != NULL;
    struct node_config config = {
        .io = &machine->io,
        .kv = &cluster->kv,
        .kv_folder = machine->folder,
        .name = machine->name,
        .number = machine->number,
        .starts = machine->starts,
        .peer = machine->peer_address,
        .resp = machine->resp_address,
        .http = machine->http_address,
        .zone = "",
        .replace_after_s = cluster->nemesis.scenario.voters_stay ? 0 : REPLACE_AFTER_S,
        .replicas = machine->replicas,
        .ranges = machine->ranges,
        .bucket_numbers = cluster->tenants != NULL ? tenants_numbers()
            : cluster->nemesis.scenario.restores   ? restore_numbers()
                                                   : 0,
        .begins_gathered = scenario_begins_gathered(cluster),
        .follows_clients = scenario_begins_gathered(cluster),
        .release = machine->release,
        .memory = memory_of(cluster),
        .log_bytes_max = LOG_BYTES,
        .slot_size = has_chores ? COLLECTING_SLOT_SIZE : SLOT_SIZE,
        .chunk_puts = CHUNK_PUTS,
        .tiny_runs = machine->io.seed % 8 != 0,
        .entry_bytes = entry_bytes_of(machine),
        .txn_bytes_max = cluster->nemesis.scenario.large ? LOG_BYTES : 0,
        .compression = true,
        .create = !machine->made,
        .joined = !machine->founder,
        .leases = machine->leases,
        /* some of each, in one cluster */
        .chord = (cluster->options->seed + machine->number) % 3 == 0,
        .peers = machine->peers,
        .peer_count = machine->peer_count,
        .table_copy = buffer_view(&machine->table_copy),
        .on_tickets = on_tickets,
        .execute = on_execute,
        .wake = on_wake,
    };
    machine->pool = (struct client_pool){.shares = client_shares_of(1 << 20, 0)};
    machine->pool.shares.forwarded = 256;
    machine->hog = (struct pool_entry){0};
    if (offers_everything(cluster)) {
        config.pool = &machine->pool;
        config.offer_bytes = 4u << machine->io.seed % 4;
    }
    op_configure_node(&machine->op, &config);
    machine->told = config.told;
    machine->ran = on_ran;
    config.told = on_told;
    memcpy(config.cluster_id, machine->cluster_id, sizeof config.cluster_id);
    memcpy(config.store_id, machine->store_id, sizeof config.store_id);
    if (machine->io.seed % 3 == 0) sim_kv_drop_markers(cluster->stores, machine->store);
    enum err err = node_open(&config, report, &machine->node);
    if (err != OK) machine->node = NULL;
    if (err == OK) door_open(machine);
    if (err == OK && cluster->operators != NULL) ASSERT(users_open(&machine->op) == OK);
    sim_cluster_trace(cluster, 10 + machine->index, (uint64_t)(int64_t)err);
    if (report->log.torn_tail) cluster->result->seen[SIM_SEEN_TORN_TAILS]++;
    return err;
}

static void close_node(struct machine *machine, bool checkpoint)
{
    if (machine->node == NULL) return;
    machine_save_table(machine);
    node_close(machine->node, checkpoint);
    door_close(machine);
    machine->node = NULL;
}

static void leave_process(struct machine *machine, enum machine_state state, uint64_t down_ns)
{
    machine->node = NULL;
    machine->state = state;
    machine->restart_ns = down_ns == UINT64_MAX ? UINT64_MAX : machine->cluster->now_ns + down_ns;
}

/* The node did not come up: its damage is found and said, or a planned fault hit the start. */
static void start_failed(struct machine *machine, enum err err, const char *detail)
{
    struct sim_cluster *cluster = machine->cluster;
    sim_cluster_note(cluster, "m%u does not start: %s %s", machine->index, err_name(err), detail);
    process_ends(machine, false);
    bool cut = sim_disk_is_cut(machine->disk);
    if (!cut) sim_disk_kill(machine->disk);
    if (machine->unreadable) {
        /* whatever it says: nothing may have been changed, and the next start can read all */
        machine->unreadable = false;
        sim_disk_mend_blocks(machine->disk);
        leave_process(machine, MACHINE_DOWN, 100 * MILLISECOND);
        return;
    }
    bool damaged =
        err == ERR_CORRUPT || err == ERR_GAP || err == ERR_TRUNCATED || err == ERR_NOT_FOUND;
    if (damaged && (machine->tainted || machine->silent_damage)) {
        cluster->result->seen[SIM_SEEN_DAMAGED_STARTS]++;
        leave_process(machine, MACHINE_DAMAGED, UINT64_MAX);
        return;
    }
    if (!cut && !machine->excused)
        sim_cluster_violation(cluster, "m%u refuses to start although nothing is wrong: %s: %s",
            machine->index, err_name(err), detail);
    leave_process(machine, MACHINE_DOWN, 100 * MILLISECOND);
}

/* false: the node does not open, and what becomes of the machine is settled */
static bool bring_up(struct machine *machine)
{
    struct engine_report report = {0};
    enum err err = open_node(machine, &report);
    if (err == OK && sim_disk_is_cut(machine->disk)) {
        close_node(machine, false);
        err = ERR_IO;
    }
    if (err != OK) {
        start_failed(machine, err, report.detail);
        return false;
    }
    machine->made = true;
    machine->excused = machine->unreadable = false;
    sim_disk_mend_blocks(machine->disk);
    machine->state = MACHINE_RUNNING;
    return true;
}

void machine_start(struct machine *machine)
{
    ASSERT(!machine_has_process(machine) && machine->node == NULL);
    struct sim_cluster *cluster = machine->cluster;
    if (machine->founder && machine->number == 0) machine->number = 1;
    ASSERT(machine->number != 0);
    process_begins(machine);
    if (!bring_up(machine)) return;
    sim_cluster_note(cluster, "m%u runs as number %u, start %llu", machine->index, machine->number,
        (unsigned long long)machine->starts.count);
}

/* The rates of these faults are per million joins, not ticks. */
static bool join_fails(struct machine *machine, enum sim_fault fault)
{
    struct sim_cluster *cluster = machine->cluster;
    uint32_t rate = cluster->nemesis.scenario.rates[fault];
    if (!cluster->chaos || rate == 0 || !prng_chance(&cluster->nemesis.prng, rate, 1000000))
        return false;
    cluster->result->faults[fault]++;
    sim_cluster_note(cluster, "m%u is one of the %s", machine->index, sim_fault_text(fault));
    return true;
}

void machine_join(struct machine *machine, bool replace)
{
    enum { GIVE_UP_MS = 3000 };
    ASSERT(!machine_has_process(machine));
    struct sim_cluster *cluster = machine->cluster;
    /* who asked before and did not hear the answer asks again under the same store id */
    if (replace || machine->number != 0) machine_wipe(machine);
    bool is_wrong = join_fails(machine, SIM_FAULT_WRONG_ADDRESS);
    machine->give_up_ns = is_wrong ? cluster->now_ns + GIVE_UP_MS * MILLISECOND : 0;
    machine->founder = false;
    machine->replacing = replace;
    process_begins(machine);
    struct join_request request = {
        .seeds = machine->seeds,
        .name = machine->name,
        .zone = "",
        .peer = is_wrong ? SIM_WRONG_ADDRESS : machine->peer_address,
        .resp = machine->resp_address,
        .http = machine->http_address,
        .replace = replace,
        .release = scenario_program(cluster),
    };
    memcpy(request.store_id, machine->store_id, sizeof request.store_id);
    join_start(&machine->join, &machine->io, &request);
    machine->state = MACHINE_JOINING;
    sim_cluster_note(
        cluster, "m%u asks to %s", machine->index, replace ? "replace itself" : "join");
}

/* The operator gives the node a new disk, and at times gives up on a further member. */
static void join_again_empty(struct machine *machine)
{
    struct prng *prng = &machine->cluster->nemesis.prng;
    machine_wipe(machine);
    bool is_needed = machine->tainted || machine->index < machine->cluster->member_count;
    if (!is_needed && prng_chance(prng, 1, 2)) return;
    leave_process(machine, machine->replacing ? MACHINE_DAMAGED : MACHINE_EMPTY,
        prng_below(prng, 20000 * MILLISECOND));
}

static void joined(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    const struct join_result *result = &machine->join.result;
    if (join_fails(machine, SIM_FAULT_ABANDONED_JOIN)) {
        join_again_empty(machine);
        return;
    }
    memcpy(machine->cluster_id, result->cluster_id, sizeof machine->cluster_id);
    machine->number = result->number;
    machine->ranges = result->ranges;
    machine->replicas = result->replicas;
    snprintf(machine->name, sizeof machine->name, "%s", result->name);
    memcpy(machine->peers, result->peers, sizeof machine->peers);
    machine->peer_count = result->peer_count;
    if (result->ranges != cluster->ranges || result->number == 0)
        sim_cluster_violation(cluster, "m%u joined as number %u of a cluster with %u ranges",
            machine->index, result->number, result->ranges);
    struct machine *other = NULL;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *candidate = &cluster->machines[i];
        if (candidate != machine && candidate->number == machine->number) other = candidate;
    }
    if (other != NULL)
        sim_cluster_violation(cluster, "m%u and m%u both are number %u", machine->index,
            other->index, machine->number);
    cluster->result->faults[machine->replacing ? SIM_FAULT_WIPE : SIM_FAULT_JOIN]++;
    machine->removing = machine->removed = machine->removal_asked = false;
    if (join_fails(machine, SIM_FAULT_SLOW_JOIN)) {
        machine_crash(machine, false, (8000 + prng_below(&cluster->prng, 10000)) * MILLISECOND);
        machine->state = MACHINE_DOWN;
        return;
    }
    if (!bring_up(machine)) return;
    sim_cluster_note(cluster, "m%u joined as number %u", machine->index, machine->number);
}

static void join_turn(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    enum err err = join_poll(&machine->join);
    if (err == OK) {
        joined(machine);
        return;
    }
    if (machine->give_up_ns != 0 && cluster->now_ns >= machine->give_up_ns)
        join_again_empty(machine);
    if (err == ERR_AGAIN) return;
    sim_cluster_note(cluster, "m%u may not join: %s %s", machine->index, err_name(err),
        machine->join.result.detail);
    if (strstr(machine->join.result.detail, "lacks the disk space") != NULL)
        nemesis_free_space(cluster);
    process_ends(machine, false);
    sim_disk_kill(machine->disk);
    /* where an answer got lost, it is not known whether the name is free or to be replaced: both are tried in turn */
    bool replace = !machine->replacing;
    leave_process(machine, replace ? MACHINE_DAMAGED : MACHINE_EMPTY,
        (uint64_t)REFUSED_RETRY_MS * MILLISECOND);
}

void machine_crash(struct machine *machine, bool power, uint64_t down_ns)
{
    if (!machine_has_process(machine)) return;
    sim_cluster_note(
        machine->cluster, "m%u %s", machine->index, power ? "loses power" : "is killed");
    sim_cluster_trace(machine->cluster, 30 + machine->index, power);
    if (!sim_disk_is_cut(machine->disk)) {
        if (power)
            sim_disk_cut(machine->disk);
        else
            sim_disk_kill(machine->disk);
    }
    process_ends(machine, power);
    close_node(machine, false);
    if (power) sim_clock_restart(&machine->clock);
    bool member = machine->state != MACHINE_JOINING;
    enum machine_state without = machine->replacing ? MACHINE_DAMAGED : MACHINE_EMPTY;
    leave_process(machine, member ? MACHINE_DOWN : without, down_ns);
}

void machine_stop(struct machine *machine, uint64_t down_ns)
{
    if (machine->state != MACHINE_RUNNING) return;
    sim_cluster_note(machine->cluster, "m%u stops", machine->index);
    machine->state = MACHINE_STOPPING;
    machine->leaves = false;
    machine->handed_over_ns = machine->left_ns = 0;
    machine->stop_by_ns = machine->cluster->now_ns + (uint64_t)3000 * MILLISECOND;
    machine->restart_ns = down_ns;
}

/* Only without faults does every leader have its range's newest configuration. */
static void check_has_no_vote(const struct machine *machine, const struct machine *other)
{
    struct sim_cluster *cluster = machine->cluster;
    if (!cluster->nemesis.scenario.planned || other->state != MACHINE_RUNNING) return;
    for (uint16_t id = 0; id <= cluster->ranges; id++) {
        struct node_range range = {0};
        if (node_serves(other->node, id)) node_range_status(other->node, id, &range);
        for (uint32_t i = 0; i < range.replica_count; i++) {
            if (range.replicas[i].number != machine->number || !range.replicas[i].voter) continue;
            sim_cluster_violation(cluster, "m%u leaves, but votes in range %u", machine->index, id);
        }
    }
}

/* The operator has this member removed, and its data is with others: server/shutdown.c ends the process then. */
static void leave_if_removed(struct machine *machine)
{
    if (machine->state == MACHINE_RUNNING && node_is_dropped(machine->node) &&
        node_serves(machine->node, node_local_range(machine->node))) {
        sim_cluster_note(machine->cluster, "m%u is dropped", machine->index);
        machine_crash(machine, false, 0);
        machine->number = 0; /* it keeps its disk */
        machine->state = MACHINE_EMPTY;
        return;
    }
    if (machine->state != MACHINE_RUNNING || !node_may_leave(machine->node)) return;
    for (unsigned i = 0; i < machine->cluster->machine_count; i++)
        check_has_no_vote(machine, &machine->cluster->machines[i]);
    machine_stop(machine, prng_below(&machine->cluster->prng, (uint64_t)2000 * MILLISECOND));
    machine->leaves = true;
}

static bool passed(const struct machine *machine, uint64_t *since_ns)
{
    enum { LINGER_MS = 300 };
    if (*since_ns == 0) *since_ns = machine->cluster->now_ns;
    return machine->cluster->now_ns - *since_ns >= (uint64_t)LINGER_MS * MILLISECOND;
}

/* Others lead what it led, and the last that did not know so have been told; its clients have their answers. */
static bool has_handed_over(struct machine *machine)
{
    if (!node_hand_over(machine->node))
        machine->handed_over_ns = 0;
    else if (passed(machine, &machine->handed_over_ns))
        return !workload_waits(machine->cluster->workload, machine->index);
    return false;
}

static void stop_turn(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    bool patience = cluster->now_ns < machine->stop_by_ns;
    if (!has_handed_over(machine) && patience) return;
    if (!pubsub_module.has_spread(&machine->op) && patience) return;
    if (machine->leaves && machine->left_ns == 0) node_leave(machine->node);
    if (machine->leaves && !passed(machine, &machine->left_ns)) return;
    uint64_t down_ns = machine->restart_ns;
    process_ends(machine, false);
    close_node(machine, true);
    if (!sim_disk_is_cut(machine->disk)) sim_disk_kill(machine->disk);
    leave_process(machine, MACHINE_DOWN, down_ns);
    cluster->result->faults[SIM_FAULT_STOP]++;
    sim_cluster_note(cluster, "m%u has stopped", machine->index);
}

void machine_wipe(struct machine *machine)
{
    machine_crash(machine, true, UINT64_MAX);
    sim_kv_wipe(machine->cluster->stores, machine->store);
    new_disk(machine);
    random_id(&machine->cluster->prng, machine->store_id);
    machine->number = 0;
    machine->starts = (struct start_history){0};
    machine->peer_count = 0;
    buffer_deinit(&machine->table_copy);
    machine->made = false;
    machine->excused = machine->unreadable = false;
    machine->silent_damage = machine->outdated = false;
    machine->state = MACHINE_EMPTY;
    machine->restart_ns = UINT64_MAX;
}

void machine_lose(struct machine *machine, bool log, bool store)
{
    ASSERT(!machine_has_process(machine));
    if (log) new_disk(machine);
    if (store) sim_kv_wipe(machine->cluster->stores, machine->store);
}

void machine_copy(struct machine *machine)
{
    ASSERT(!machine_has_process(machine));
    struct folder_copy *copy = &machine->copy;
    sim_disk_destroy(copy->disk);
    copy->disk = sim_disk_clone(machine->disk, prng_next(&machine->cluster->prng));
    sim_kv_copy(machine->cluster->stores, machine->store, copy->store);
    memcpy(copy->store_id, machine->store_id, sizeof copy->store_id);
    copy->starts = machine->starts;
}

bool machine_put_back(struct machine *machine)
{
    ASSERT(!machine_has_process(machine));
    struct folder_copy *copy = &machine->copy;
    if (copy->disk == NULL || memcmp(copy->store_id, machine->store_id, sizeof copy->store_id) != 0)
        return false;
    sim_disk_destroy(machine->disk);
    machine->disk = copy->disk;
    copy->disk = NULL;
    sim_kv_copy(machine->cluster->stores, copy->store, machine->store);
    machine->starts = copy->starts;
    machine->outdated = true;
    return true;
}

void machine_pause(struct machine *machine, uint64_t ns)
{
    machine->paused_ns = machine->cluster->now_ns;
    machine->paused_until_ns = machine->woke_ns = machine->paused_ns + ns;
}

void machine_freeze(struct machine *machine, bool evaluated, uint32_t looks, uint64_t ns)
{
    machine->freeze_evaluated = evaluated;
    machine->freeze_in = looks;
    machine->freeze_ns = ns;
}

static void catch_up_with_time(struct machine *machine)
{
    uint64_t now_ns = machine->cluster->now_ns;
    sim_clock_advance(&machine->clock, now_ns - machine->clock.true_ns);
    sim_disk_run_until(machine->disk, now_ns);
}

struct sleep {
    struct sim_cluster *cluster;
    uint64_t until_ns;
};

static void pass(void *ctx)
{
    const struct sleep *sleep = ctx;
    sim_cluster_pass(sleep->cluster, sleep->until_ns);
}

/* The world goes on within this call, so whoever freezes last wakes first. It does so in another thread, while this one
 * waits: what the frozen process keeps in variables of its thread must not be another's. */
static void stand_still(struct machine *machine, uint64_t wake_ns)
{
    struct sim_cluster *cluster = machine->cluster;
    uint64_t outer_ns = cluster->wake_ns;
    machine->frozen = true;
    machine_pause(machine, wake_ns - cluster->now_ns);
    cluster->wake_ns = wake_ns;
    struct thread thread = {0};
    struct sleep sleep = {.cluster = cluster, .until_ns = wake_ns};
    enum err err =
        thread_start(&thread, (struct thread_config){.name = "world", .run = pass, .ctx = &sleep});
    ASSERT(err == OK);
    thread_join(&thread);
    cluster->wake_ns = outer_ns;
    machine->frozen = false;
    machine->paused_until_ns = 0;
    machine->woke_ns = cluster->now_ns;
    catch_up_with_time(machine);
}

void machine_may_freeze(struct machine *machine, bool evaluated)
{
    struct sim_cluster *cluster = machine->cluster;
    if (!machine->in_turn || machine->freeze_in == 0 || !cluster->chaos) return;
    if (machine->freeze_evaluated != evaluated || --machine->freeze_in > 0) return;
    uint64_t outer_ns = cluster->wake_ns, wake_ns = cluster->now_ns + machine->freeze_ns;
    if (outer_ns != 0 && wake_ns > outer_ns) wake_ns = outer_ns;
    if (wake_ns <= cluster->now_ns) return;
    cluster->result->faults[SIM_FAULT_FREEZE_INSIDE]++;
    sim_cluster_note(cluster, "m%u freezes for %.1f s within a turn", machine->index,
        (double)(wake_ns - cluster->now_ns) / 1e9);
    stand_still(machine, wake_ns);
    sim_cluster_note(cluster, "m%u wakes", machine->index);
}

/* Without other faults, nobody may have stood for election in a range that the busy machine leads. */
static void check_still_leads(const struct machine *machine, uint16_t range)
{
    struct sim_cluster *cluster = machine->cluster;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct node *other = cluster->machines[i].node;
        if (other == NULL || other == machine->node || !node_serves(other, range)) continue;
        sim_cluster_violation(
            cluster, "m%u has lost range %u while it was busy", machine->index, range);
    }
}

static void may_stay_busy(struct machine *machine, const struct call *call)
{
    enum { ONE_IN = 400, STEP_MS = 30, STEPS_MAX = 150 };
    struct sim_cluster *cluster = machine->cluster;
    if (!cluster->nemesis.scenario.long_commands || !machine->in_turn || cluster->wake_ns != 0 ||
        !command_has(call->command, COMMAND_WRITE) || node_level(machine->node) < LEVEL_LARGE ||
        !prng_chance(&cluster->prng, 1,
            cluster->workers != NULL ? workers_long_one_in(cluster->workers, call) : ONE_IN))
        return;
    bool has_led = call->range != 0 && node_leads(machine->node, call->range); /* a follower runs reads */
    sim_cluster_note(cluster, "m%u is busy with %s", machine->index, call->command->name);
    for (uint64_t left = prng_below(&cluster->prng, STEPS_MAX); left > 0 && cluster->chaos;
        left--) {
        stand_still(machine, cluster->now_ns + STEP_MS * MILLISECOND);
        workers_lose_patience(cluster->workers);
        (void)call_goes_on(call); /* nobody kills it */
    }
    if (cluster->nemesis.scenario.planned && has_led) check_still_leads(machine, call->range);
    sim_cluster_note(cluster, "m%u is no longer busy", machine->index);
}

static void on_ran(struct machine *machine, const struct call *call)
{
    enum { EFFECTS_LEAST = 3, ONE_IN = 80 };
    struct sim_cluster *cluster = machine->cluster;
    const struct scenario *scenario = &cluster->nemesis.scenario;
    size_t effects = node_txn_effects(call->node);
    may_stay_busy(machine, call);
    if (effects < EFFECTS_LEAST || entry_bytes_of(machine) == 0 || scenario->planned ||
        scenario->rates[SIM_FAULT_POWER] == 0 || !cluster->chaos || !machine->in_turn ||
        machine->state != MACHINE_RUNNING || !prng_chance(&cluster->prng, 1, ONE_IN))
        return;
    machine->dies = true;
    sim_net_mute_after(cluster->net, machine->index, 1 + prng_below(&cluster->prng, effects / 2));
}

/* ---- turns ---- */

uint64_t machine_due(const struct machine *machine)
{
    if (machine->in_turn) return UINT64_MAX;
    if (!machine_has_process(machine)) return machine->restart_ns;
    uint64_t due = machine->next_tick_ns;
    uint64_t net = sim_net_next_due(machine->cluster->net, machine->index);
    uint64_t disk = sim_disk_next_due(machine->disk);
    if (net < due) due = net;
    if (disk < due) due = disk;
    if (machine->poll_ns < due) due = machine->poll_ns;
    if (due < machine->paused_until_ns) due = machine->paused_until_ns;
    return due;
}

/* The node stopped itself, or its disk is gone. */
static void node_failed(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    bool cut = sim_disk_is_cut(machine->disk);
    /* a member that was removed is told so, and ends */
    if (!cut && !machine->excused && !machine->removal_asked)
        sim_cluster_violation(
            cluster, "m%u stopped itself although its disk did nothing wrong", machine->index);
    cluster->result->seen[SIM_SEEN_STOPS]++;
    machine_crash(machine, cut, prng_below(&cluster->prng, (uint64_t)2000 * MILLISECOND));
}

/* A node alone takes no clients before it leads all its ranges, as server/server.c has it. */
static bool may_open(const struct machine *machine)
{
    /* a new server listens only after it has logged the initial layout and reached its level */
    if (scenario_begins_gathered(machine->cluster) && node_alone(machine->node) &&
        node_level(machine->node) < release_own.highest)
        return false;
    const struct node *node = machine->node;
    for (uint32_t range = 0; node_alone(node) && range <= machine->ranges; range++) {
        if (!node_serves(node, (uint16_t)range)) return false;
    }
    return true;
}

static void node_turn(struct machine *machine, bool tick, struct caller *caller)
{
    struct prng *prng = &machine->cluster->prng;
    struct node *node = machine->node;
    machine->op.turn++;
    machine->told_in_turn = 0;
    machine->dies = false;
    door_sweep(machine);
    hog_memory(machine);
    node_turn_begin(node);
    workload_arrive(machine);
    machine->op.busy.polls++;
    enum err err = node_poll(node);
    machine->op.busy.polls--;
    if (err == ERR_PERMISSION && machine->removal_asked) {
        sim_cluster_note(machine->cluster, "m%u was removed and is told so", machine->index);
        machine->removing = machine->removed = machine->removal_asked = false;
        machine_wipe(machine);
        return;
    }
    if (err == ERR_PERMISSION && machine->outdated) {
        sim_cluster_note(
            machine->cluster, "m%u is told that its folder is outdated", machine->index);
        machine_crash(machine, false, UINT64_MAX);
        machine->state = MACHINE_DAMAGED;
        return;
    }
    if (err != OK || sim_disk_is_cut(machine->disk)) {
        node_failed(machine);
        return;
    }
    op_turn(&machine->op);
    if (tick) node_tick(node);
    if (!machine->open) machine->open = may_open(machine);
    workload_turn(machine);
    backups_turn(machine);
    watchers_turn(machine);
    operators_turn(machine);
    masters_turn(machine);
    restore_turn(machine);
    tenants_turn(machine);
    collectors_turn(machine);
    workers_turn(machine);
    actors_turn(machine);
    if (caller != NULL) workload_begin(machine, caller);
    door_run_phase(machine);
    for (uint64_t steps = prng_below(prng, 3); steps > 0; steps--)
        engine_checkpoint_step(node_engine(node));
    if (tick) engine_marking_step(node_engine(node));
    node_turn_end(node, prng_chance(prng, 1, 16));
    if (tick && prng_chance(prng, 1, 8)) node_idle(node);
    if (sim_disk_is_cut(machine->disk)) {
        node_failed(machine);
    } else if (machine->dies) {
        machine_crash(machine, prng_chance(prng, 1, 2), prng_below(prng, 2000 * MILLISECOND));
    } else {
        workload_turn_end(machine);
        backups_turn_end(machine);
        watchers_turn_end(machine);
        operators_turn_end(machine);
        restore_turn_end(machine);
        tenants_turn_end(machine);
        collectors_turn_end(machine);
        workers_turn_end(machine);
        actors_turn_end(machine);
    }
}

void machine_turn(struct machine *machine, struct caller *caller)
{
    struct sim_cluster *cluster = machine->cluster;
    ASSERT(!machine->in_turn);
    machine->in_turn = true;
    cluster->result->events++;
    catch_up_with_time(machine);
    struct clock clock = sim_clock_io(&machine->clock);
    machine->turn_ns = clock.monotonic_ns(clock.ctx);
    machine->turn_wall_ms = clock.wall_ms(clock.ctx);
    bool tick = machine->next_tick_ns <= cluster->now_ns;
    if (tick) machine->next_tick_ns = cluster->now_ns + drifted(machine, TICK_NS);
    if (machine->poll_ns <= cluster->now_ns) machine->poll_ns = UINT64_MAX;
    if (machine->state == MACHINE_JOINING) {
        join_turn(machine);
    } else {
        node_turn(machine, tick, caller);
        if (tick) leave_if_removed(machine);
        if (machine->state == MACHINE_STOPPING && tick) stop_turn(machine);
    }
    machine->in_turn = false;
    monitor_turn(machine);
}

void machine_deinit(struct machine *machine)
{
    machine_crash(machine, true, UINT64_MAX);
    sim_disk_destroy(machine->disk);
    sim_disk_destroy(machine->copy.disk);
    buffer_deinit(&machine->table_copy);
    machine->disk = machine->copy.disk = NULL;
}
