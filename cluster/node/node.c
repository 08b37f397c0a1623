#include "cluster/node/node.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "cluster/map/map.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/membership/membership_internal.h"
#include "cluster/replica/past.h"

/* Life of a node: opening, turns, closing. */

#define REPAIR_NS UINT64_C(500000000)

static void tell_tickets(struct node *node)
{
    if (!node->host.tickets.moved) return;
    node->host.tickets.moved = false;
    if (node->config.on_tickets != NULL) node->config.on_tickets(node->config.ctx);
}

/* ---- called by replicas ---- */

static void on_created(struct group *group)
{
    *lead_of(group) = (struct lead){0};
}

static void on_elected(struct group *group)
{
    struct lead *lead = lead_of(group);
    node_of(group->host)->membership.report_ns = 0; /* everybody should know at once */
    lead->well_ns = lead->transfer_ns = lead->reconcile_ns = 0; /* it looks anew at the others */
    lead->affinity = (struct affinity){0};
    lead->kept_ns = lead->shrink_ms = 0;
}

static uint32_t voters_wanted(const struct group *group)
{
    return node_of(group->host)->membership.placement[group->id].count;
}

static uint64_t count_keys(const struct group *group)
{
    const uint16_t firsts[] = {NODE_KEY_BUCKETS, NODE_PART_BUCKETS, stored_flip(NODE_KEY_BUCKETS),
        stored_flip(NODE_PART_BUCKETS)};
    uint64_t keys = 0;
    for (uint32_t bucket = 0; bucket < node_bucket_count(node_of(group->host)); bucket++) {
        for (size_t i = 0; i < sizeof firsts / sizeof *firsts; i++)
            keys +=
                engine_count_range(group->host->engine, group->id, (uint16_t)(firsts[i] + bucket));
    }
    return keys;
}

static bool may_pack(struct replica_host *host)
{
    return node_level(node_of(host)) >= LEVEL_PACKING;
}

static bool may_send_stored(struct replica_host *host)
{
    return node_level(node_of(host)) >= LEVEL_STORED_VALUES;
}

static struct member_label label_member(struct replica_host *host, uint16_t number)
{
    const struct member *member = members_by_number(&node_of(host)->membership.table, number);
    const char *name = node_member_name(node_of(host), number);
    const char *prefix = member != NULL && member->successor != 0 ? "the previous " : "";
    struct member_label label;
    if (name != NULL) {
        (void)snprintf(label.text, sizeof label.text, "%s%s", prefix, name);
    } else {
        (void)snprintf(label.text, sizeof label.text, "#%u", number);
    }
    return label;
}

static bool is_behind(struct replica_host *host, uint16_t number)
{
    return (load_of(node_of(host), number).troubles & NODE_BEHIND) != 0;
}

static const struct replica_hooks hooks = {.created = on_created,
    .elected = on_elected,
    .awaited = past_on_awaited,
    .advanced = keepalive_note_transfer,
    .logged = starts_logged,
    .applied = membership_applied,
    .installed = membership_installed,
    .voters_wanted = voters_wanted,
    .count_keys = count_keys,
    .hold = moving_send_hold,
    .may_pack = may_pack,
    .may_send_stored = may_send_stored,
    .is_behind = is_behind,
    .label = label_member};

/* ---- called by the engine; ctx is the host ---- */

static enum err on_replay(void *ctx, struct engine *engine, const struct wal_record *record)
{
    struct node *node = node_of(ctx);
    node->host.engine = engine;
    if (record->type == WAL_RECORD_START) TRY(starts_replayed(node, record->payload));
    TRY(recovery_replay(&node->host, record));
    /* only now: a memtable sealed meanwhile does not hold all of this record */
    node->host.log.durable = record->lsn;
    return OK;
}

static lsn_t keep_after(void *ctx)
{
    lsn_t for_replicas = catchup_keep_after(ctx), for_backup = backup_keep_after(node_of(ctx));
    return for_backup < for_replicas ? for_backup : for_replicas;
}

static void on_durable(void *ctx, lsn_t lsn)
{
    struct node *node = node_of(ctx);
    /* while the engine opens, there is nobody to tell and nothing to apply */
    if (node->host.engine == NULL || node->host.failed || node->host.opening) return;
    groups_on_durable(&node->host, lsn);
    starts_on_durable(node);
    if (!node->host.failed) tell_tickets(node);
}

static bool leads_range(void *ctx, uint16_t range)
{
    return node_serves(node_of(ctx), range);
}

static enum err open_engine(struct node *node, struct engine_report *report)
{
    const struct node_config *config = &node->config;
    struct engine_config engine_config = {
        .io = config->io,
        .kv = config->kv,
        .kv_folder = config->kv_folder,
        .ranges = config->ranges + 1,
        .local = true,
        .memory = config->memory,
        .machine_memory = config->machine_memory,
        .slot_size = config->slot_size,
        .log_bytes_max = config->log_bytes_max,
        .accept_loss = config->accept_loss,
        .map_size = config->map_size,
        .chunk_puts = config->chunk_puts,
        .tiny_runs = config->tiny_runs,
        .background = config->background,
        .create = config->create,
        .turns = true,
        .scrub = config->scrub,
        .compression = config->compression,
        .checker = config->checker,
        .ctx = &node->host,
        .on_durable = on_durable,
        .on_range = recovery_on_range,
        .on_replay = on_replay,
        .range_meta = recovery_range_meta,
        .low_water = recovery_low_water,
        .keep_after = keep_after,
        .leads = leads_range,
        .wake_ctx = config->ctx,
        .wake = config->wake,
    };
    memcpy(engine_config.store_id, config->store_id, sizeof engine_config.store_id);
    return engine_open(&engine_config, report, &node->host.engine);
}

static enum err make_tables(struct node *node)
{
    const struct node_config *config = &node->config;
    struct replica_config replicas = {.io = config->io,
        .hooks = &hooks,
        .name = node->name,
        .version = config->release->version,
        .number = config->number,
        .starts = config->starts.count,
        .ranges = config->ranges,
        .deadline_ms = config->deadline_ms,
        .log_bytes_max = config->log_bytes_max,
        .memory = config->memory,
        .leases = config->leases,
        .ctx = config->ctx,
        .settled = config->settled,
        .wake = config->wake};
    TRY(host_init(&node->host, &replicas));
    uint32_t slots = node->host.group_slots;
    node->leads = calloc(slots + 1, sizeof *node->leads);
    node->txn.touched = calloc(slots + 1, sizeof *node->txn.touched);
    node->buckets.named = calloc(NODE_BUCKETS_MAX, sizeof *node->buckets.named);
    node->membership.placement = calloc(slots, sizeof *node->membership.placement);
    bool all = node->leads != NULL && node->txn.touched != NULL && node->buckets.named != NULL &&
        node->membership.placement != NULL;
    return all ? OK : ERR_NOMEM;
}

static void node_free(struct node *node)
{
    master_close(node);
    requests_free(node);
    read_index_free(node);
    routing_free(node);
    past_free(&node->host);
    host_deinit(&node->host);
    peers_free(node);
    txn_deinit(node);
    whole_values_free(node);
    free(node->leads);
    free(node->buckets.named);
    free(node->membership.placement);
    buffer_deinit(&node->membership.copy);
    buffer_deinit(&node->users.changes);
    buffer_deinit(&node->keepalive.postponed);
    free(node);
}

enum err node_open(
    const struct node_config *config, struct engine_report *report, struct node **node_out)
{
    ASSERT(map_ranges_valid(config->ranges));
    ASSERT(config->number > 0 && config->number <= NODE_NUMBERS_MAX);
    struct node *node = calloc(1, sizeof *node);
    if (node == NULL) return ERR_NOMEM;
    node->config = *config;
    if (node->config.deadline_ms == 0) node->config.deadline_ms = NODE_DEADLINE_MS;
    if (node->config.databases == 0) node->config.databases = NODE_BUCKETS_NUMBERED;
    if (node->config.replicas == 0) node->config.replicas = 3;
    if (node->config.release == NULL) node->config.release = &release_own;
    snprintf(node->name, sizeof node->name, "%s", config->name == NULL ? "node" : config->name);
    bytes_hex(bytes_of(config->cluster_id, sizeof config->cluster_id), node->cluster_id);
    for (int i = 0; i < NODE_BUCKETS_NUMBERED; i++)
        snprintf(node->buckets.numbered[i].name, NODE_BUCKET_NAME_MAX, "%d", i);
    /* they rise, and are far from their end */
    node->requests.next_id = hash64(config->io->seed, bytes_of(&config->starts.count, 8)) >> 1 | 1;
    node->read_index.next_round = node->requests.next_id;
    node->stays.queues.seed = hash64(config->io->seed, bytes_of_text("queues"));
    enum err err = make_tables(node);
    if (err == OK) {
        membership_open(node);
        err = open_engine(node, report);
    }
    if (err == OK) {
        err = recovery_commit_alone(&node->host);
        if (err == OK) err = membership_load(node);
        if (err == OK) err = level_open(node, report->detail, sizeof report->detail);
        if (err == ERR_CORRUPT)
            snprintf(report->detail, sizeof report->detail,
                "a record of range 0 (members, names of buckets) is damaged; run duramen verify");
        if (err != OK) engine_close(node->host.engine, false);
    }
    if (err != OK) {
        node_free(node);
        return err;
    }
    struct wal_stats stats;
    wal_stats(engine_wal(node->host.engine), &stats);
    node->host.log.durable = stats.durable;
    node->host.opening = false;
    if (config->entry_bytes == 0)
        node->config.entry_bytes = wal_record_size_max(engine_wal(node->host.engine)) / 8;
    node_turn_begin(node);
    err = recovery_start(&node->host, !config->joined && config->number == 1, config->create);
    if (err == OK) err = engine_shorten_log(node->host.engine);
    if (err != OK) {
        engine_close(node->host.engine, false);
        node_free(node);
        return err;
    }
    node->moved.checking = config->has_moved;
    receive_start(node);
    membership_first_peers(node);
    membership_table_changed(node);
    table_copy_open(node);
    node_tick(node);
    *node_out = node;
    return OK;
}

void node_close(struct node *node, bool checkpoint)
{
    backup_free(node); /* its image and the snapshots belong to the engine */
    catchup_free(&node->host);
    engine_close(node->host.engine, checkpoint && !node->host.failed);
    node->host.engine = NULL;
    node_free(node);
}

/* ---- turns ---- */

void node_turn_begin(struct node *node)
{
    hybrid_clock_advance(&node->host.clock, &node->config.io->clock);
    node->now_ms = hybrid_clock_ms(&node->host.clock);
    keepalive_turn_begin(node);
    node->stays.tries = 0;
}

static void flush(struct node *node, bool alone)
{
    peers_flush(node, false);
    lsn_t durable = node->host.log.durable;
    if (wal_waiting(engine_wal(node->host.engine)))
        engine_flush(node->host.engine, alone && durable >= node->host.log.partial_lsn);
    if (node->host.log.durable != durable) requests_flushed(node);
    host_apply_committed(&node->host);
}

static void end_turn(struct node *node, bool flushes, bool alone)
{
    ASSERT(!node->host.drafting);
    bool resumes = node->expiry.resume_ns != 0 && node->expiry.resume_ns <= node->host.now_ns;
    if (!node->host.failed && (node->expiry.urgent || resumes)) txn_remove_expired(node);
    if (!node->host.failed && node->config.ending != NULL) node->config.ending(node->config.ctx);
    if (!node->host.failed) {
        if (node->buckets.has_news) regroup_announce(node);
        backup_turn(node);
        keepalive_drain_step(node);
        requests_turn(node);
        keepalive_drain_step(node);
        read_index_turn(node);
        host_start_reads(&node->host);
        catchup_turn(&node->host);
        host_send_dirty(&node->host);
        node_check(node);
        if (flushes) flush(node, alone);
        tell_tickets(node);
    }
    engine_watch_faults(node->host.engine);
    engine_read_done(node->host.engine);
}

void node_turn_end(struct node *node, bool alone)
{
    end_turn(node, true, alone);
}

void node_turn_end_buffered(struct node *node)
{
    end_turn(node, false, false);
}

enum err node_poll(struct node *node)
{
    if (node->host.failed) return ERR_POISONED;
    stalls_read_clock(node, true);
    enum err err = engine_poll(node->host.engine);
    if (err != OK) node->host.failed = true;
    if (!node->host.failed) receive_poll(node);
    if (!node->host.failed) (void)read_index_on_tickets(node);
    if (!node->host.failed) tell_tickets(node);
    if (node->membership.refused) return ERR_PERMISSION;
    if (err == ERR_UNREADABLE || err == ERR_IO) return err;
    return node->host.failed ? ERR_POISONED : OK;
}

void node_idle(struct node *node)
{
    struct wal *wal = engine_wal(node->host.engine);
    if (!node->host.failed && !wal_waiting(wal) && !wal_in_flight(wal)) wal_idle(wal);
}

bool node_may_sleep(struct node *node, uint32_t duration_ms)
{
    bool works = node->requests.all.count > 0 || node->requests.executions.count > 0 ||
        node->requests.replies.count > 0 || backup_is_running(node) || node->expiry.more;
    return node_alone(node) && !works && node->stays.queues.timed.count == 0 &&
        engine_may_sleep(node->host.engine, duration_ms, node->now_ms + duration_ms);
}

static void connect_after_move(struct node *node)
{
    node->moved.checking = false;
    receive_start(node);
    PEER_EACH (node, peer) {
        if (peer->address[0] != '\0') membership_set_address(node, peer->number, peer->address);
    }
}

void node_tick(struct node *node)
{
    if (node->host.failed) return;
    node_turn_begin(node);
    engine_tick(node->host.engine);
    host_tick(&node->host);
    if (node->host.failed) return;
    tickets_tick(&node->host);
    requests_tick(node);
    if (node->moved.checking && moved_tick(node)) connect_after_move(node);
    membership_tick(node);
    routing_tick(node);
    master_tick(node);
    if (!node->membership.alone) {
        engine_grow(node->host.engine); /* a loop that waits for the disk causes elections */
        moves_tick(&node->host);
    }
    catchup_tick(&node->host);
    backup_tick(node);
    if (node->host.now_ns >= node->mend.due_ns) {
        node->mend.due_ns = node->host.now_ns + REPAIR_NS;
        buckets_sweep(node);
        mend_tick(node);
        catchup_repair(&node->host);
        past_tick(&node->host);
    }
    if (node->host.now_ns - node->slow_tick_ns >= UINT64_C(100000000)) {
        node->slow_tick_ns = node->host.now_ns;
        together_tend(node);
        staging_tend(node);
        whole_values_tend(node);
        groups_trimmed(&node->host);
        carry_tick(&node->host);
        node->expiry.more = true;
    }
    if (node->expiry.more || node->host.now_ns < node->expiry.chores_until_ns)
        txn_remove_expired(node);
    txn_delete_orphans(node);
    requests_turn(node);
    host_start_reads(&node->host);
    host_send_dirty(&node->host);
    node_check(node);
    peers_flush(node, true);
    tell_tickets(node);
}

/* ---- the rest ---- */

/* A busy member could not take the lead. 0: Raft chooses. */
static uint16_t successor(const struct node *node, const struct raft_config *config)
{
    for (uint32_t i = 0; node_is_delayed(node) && i < config->voter_count; i++) {
        uint16_t voter = config->voters[i];
        if (voter != node->config.number && node_reaches(node, voter) &&
            node_long_command(node, voter) == NULL)
            return voter;
    }
    return 0;
}

bool node_hand_over(struct node *node)
{
    bool busy = false;
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        struct group *group = node->host.groups[i];
        if (group == NULL || group->raft.role != RAFT_LEADER) continue;
        const struct raft_config *config = &group->raft.config;
        if (config->voter_count < 2 && config->old_count == 0) continue;
        busy = true;
        if (group->raft.transfer_to != 0) continue;
        /* if nobody suits now, somebody may in the next call */
        (void)group_rebalance(group, successor(node, config));
    }
    node->handing_over = true;
    if (!busy) routing_say_stopping(node);
    return !busy && master_is_handed_over(node) && node->requests.executions.count == 0 &&
        node->requests.replies.count == 0;
}

struct engine *node_engine(struct node *node)
{
    return node->host.engine;
}

const char *node_name(const struct node *node)
{
    return node->name;
}

const char *node_cluster_id(const struct node *node)
{
    return node->cluster_id;
}

uint64_t node_local_index(const struct node *node)
{
    return group_of(&node->host, node_local_range(node))->applied;
}

bool node_accepted_loss(const struct node *node)
{
    return node->config.accept_loss != 0;
}

uint32_t node_ranges(const struct node *node)
{
    return node->config.ranges;
}

const char *node_refusal(const struct node *node)
{
    return node->membership.refusal;
}

uint64_t node_expired_count(const struct node *node)
{
    return node->expiry.removed;
}

void node_hold_expiry(struct node *node, uint64_t until_ns)
{
    node->expiry.held_until_ns = until_ns;
    node->expiry.urgent = true; /* when a hold ends, the keys go in this turn */
}

void node_cluster_stats(const struct node *node, struct node_cluster_stats *out)
{
    *out = node->host.stats;
}
