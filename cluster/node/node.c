#include "cluster/node/node.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "cluster/map/map.h"
#include "cluster/node/node_internal.h"

/* Life of a node: opening (what the store and the log say of every range), turns, closing. */

enum { CACHE_SHARE = 8, TICK_LIMIT_MS = 50, SLOW_LOG_MS = 2000, FRAMES_PER_POLL = 256 };
#define REPAIR_NS UINT64_C(500000000)

static void tell_tickets(struct node *node)
{
    if (!node->tickets.moved) return;
    node->tickets.moved = false;
    if (node->config.on_tickets != NULL) node->config.on_tickets(node->config.ctx);
}

/* ---- opening: called by the engine ---- */

static enum err on_range(void *ctx, uint16_t range, const struct range_meta *meta)
{
    struct node *node = ctx;
    if (range > node->group_slots) return ERR_CORRUPT;
    hybrid_clock_heard(&node->clock, meta->time_ms);
    struct raft_restore restore = {
        .term = meta->hard_term,
        .vote = meta->vote,
        .first = meta->index + 1,
        .first_term = meta->term,
        .commit = meta->index,
        .config_index = meta->config_index,
    };
    bool genesis = (meta->flags & RANGE_META_GENESIS) != 0;
    if (genesis) {
        restore.config.voters[0] = node->config.number;
        restore.config.voter_count = 1;
        restore.config_index = meta->index;
    } else if (meta->config_size > 0) {
        TRY(raft_config_decode(bytes_of(meta->config, meta->config_size), &restore.config));
    }
    struct group *group = group_create(node, range, &restore);
    if (group == NULL) return ERR_NOMEM;
    group->hash = meta->hash;
    group->whole_from = meta->whole_from > meta->index ? meta->whole_from : 0;
    bool installing = (meta->flags & RANGE_META_INSTALLING) != 0;
    bool emptied = meta->index == 0;
    if (installing) group->health = emptied ? HEALTH_EMPTIED : HEALTH_AWAITING_SNAPSHOT;
    group->vote_suspended =
        (meta->flags & RANGE_META_VOTE_SUSPENDED) != 0 && group->whole_from != 0;
    return OK;
}

/* Returns the range's group, an empty one if there was none; NULL: no memory. */
static struct group *restored(struct node *node, uint16_t id)
{
    struct group *group = node->groups[id];
    return group != NULL ? group : group_create(node, id, &(struct raft_restore){.first = 1});
}

static enum err replay_entry(
    struct node *node, uint16_t id, lsn_t lsn, const struct entry_record *record)
{
    ASSERT(node->opening); /* the core takes entries of the log before its first step only */
    if (id > node->group_slots) return ERR_CORRUPT;
    struct group *group = restored(node, id);
    if (group == NULL) return ERR_NOMEM;
    struct raft *raft = &group->raft;
    group->log_lsn = lsn;
    entries_logged(&group->entries, record->index, lsn);
    /* in the data already, or left behind by a snapshot that was installed over it */
    if (record->index <= group->applied || record->index > raft->last + 1) return OK;
    if (record->term < raft_term_at(raft, record->index - 1)) return OK;
    struct raft_config config;
    bool is_config = record->kind == ENTRY_CONFIG;
    if (is_config) TRY(raft_config_decode(record->data, &config));
    raft_restore_entry(raft, record->index, record->term, is_config ? &config : NULL);
    group_truncate(group, record->index);
    struct entry *entry = entry_copy(record->index, record->term, record->kind, record->data);
    if (entry == NULL) return ERR_NOMEM;
    entry->lsn = lsn;
    group_keep(group, entry);
    raft_restore_commit(raft, record->commit < raft->last ? record->commit : raft->last);
    return OK;
}

/* applies what the records themselves say is committed */
static enum err replay_commits(struct group *group)
{
    ASSERT(group->writes.count == 0); /* nobody would be told */
    while (group->applied < group->raft.commit) {
        const struct entry *entry = entries_get(&group->entries, group->applied + 1);
        if (entry == NULL) break;
        TRY(group_apply_one(
            group, entry->index, entry->term, entry->kind, bytes_of(entry->data, entry->size)));
    }
    return OK;
}

static enum err replay_hard(struct node *node, const struct wal_record *record)
{
    uint64_t term;
    uint16_t vote;
    TRY(hard_record_decode(record->payload, &term, &vote));
    if (record->group > node->group_slots) return ERR_CORRUPT;
    struct group *group = restored(node, (uint16_t)record->group);
    if (group == NULL) return ERR_NOMEM;
    group->log_lsn = record->lsn;
    /* the store may know a newer one: its metadata can be younger than this part of the log */
    if (term < group->raft.term || (term == group->raft.term && vote == 0)) return OK;
    group->raft.term = term;
    group->raft.vote = vote;
    return OK;
}

static enum err replay_record(struct node *node, const struct wal_record *record)
{
    struct wal_record rest = *record;
    struct entry_record entry;
    uint16_t id;
    enum err err;
    if (record->type == WAL_RECORD_HARD) return replay_hard(node, record);
    while ((err = entry_record_next(&rest, &id, &entry)) == OK) {
        TRY(replay_entry(node, id, record->lsn, &entry));
        TRY(replay_commits(node->groups[id]));
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

static enum err on_replay(void *ctx, struct engine *engine, const struct wal_record *record)
{
    struct node *node = ctx;
    node->engine = engine;
    if (record->type == WAL_RECORD_START) TRY(starts_replayed(node, record->payload));
    TRY(replay_record(node, record));
    /* only now: a memtable sealed meanwhile does not hold all of this record */
    node->log.durable = record->lsn;
    return OK;
}

static void range_meta_of(void *ctx, uint16_t range, struct range_meta *meta_out)
{
    const struct node *node = ctx;
    const struct group *group = group_of(node, range);
    *meta_out = (struct range_meta){0};
    if (group == NULL) return;
    const struct raft *raft = &group->raft;
    meta_out->index = group->applied;
    meta_out->term = group->applied_term;
    meta_out->hash = group->hash;
    meta_out->whole_from = group->whole_from;
    meta_out->hard_term = raft->term;
    meta_out->vote = raft->vote;
    meta_out->config_index = group->applied_config_index;
    meta_out->time_ms = hybrid_clock_ms(&node->clock);
    /* a replica to be has no configuration before its first entry of that kind */
    if (group->applied_config.voter_count > 0)
        meta_out->config_size =
            (uint16_t)raft_config_encode(meta_out->config, &group->applied_config);
    if (!health_trusts_data(group->health)) meta_out->flags = RANGE_META_INSTALLING;
    if (group->vote_suspended) meta_out->flags |= RANGE_META_VOTE_SUSPENDED;
    bool short_log = !health_keeps_log(group->health) && group->applied < group->emptied_at;
    if (short_log) catchup_note_loss(group, meta_out);
}

static lsn_t low_water(void *ctx)
{
    const struct node *node = ctx;
    struct wal_stats stats = {.durable = node->log.durable};
    /* while the log is replayed, what is durable is what was read so far */
    if (engine_wal(node->engine) != NULL && !node->opening)
        wal_stats(engine_wal(node->engine), &stats);
    lsn_t low = stats.durable;
    for (uint32_t i = 0; i <= node->group_slots; i++) {
        const struct group *group = node->groups[i];
        if (group == NULL) continue;
        if (group->applied >= group->raft.last) continue;
        const struct entry *entry = entries_get(&group->entries, group->applied + 1);
        lsn_t lsn = entry != NULL ? entry->lsn : entries_lsn(&group->entries, group->applied + 1);
        if (lsn > 0 && lsn - 1 < low) low = lsn - 1;
    }
    return low;
}

static lsn_t keep_after(void *ctx)
{
    return catchup_keep_after(ctx);
}

static void on_durable(void *ctx, lsn_t lsn)
{
    struct node *node = ctx;
    /* while the engine opens, there is nobody to tell and nothing to apply */
    if (node->engine == NULL || node->failed || node->opening) return;
    groups_on_durable(node, lsn);
    starts_on_durable(node);
    if (!node->failed) tell_tickets(node);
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
        .slot_size = config->slot_size,
        .log_bytes_max = config->log_bytes_max,
        .accept_loss = config->accept_loss,
        .map_size = config->map_size,
        .chunk_puts = config->chunk_puts,
        .background = config->background,
        .create = config->create,
        .turns = true,
        .scrub = config->scrub,
        .ctx = node,
        .on_durable = on_durable,
        .on_range = on_range,
        .on_replay = on_replay,
        .range_meta = range_meta_of,
        .low_water = low_water,
        .keep_after = keep_after,
        .wake_ctx = config->ctx,
        .wake = config->wake,
    };
    memcpy(engine_config.store_id, config->store_id, sizeof engine_config.store_id);
    return engine_open(&engine_config, report, &node->engine);
}

/* The founding configuration is the first entry of every range's log: what a restart finds there is all it needs. */
static enum err found_group(struct node *node, uint16_t id)
{
    struct group *group = group_create(node, id, &(struct raft_restore){.first = 1});
    if (group == NULL) return ERR_NOMEM;
    struct raft_config config = {.voter_count = 1};
    config.voters[0] = node->config.number;
    uint8_t bytes[RAFT_CONFIG_BYTES_MAX];
    size_t size = raft_config_encode(bytes, &config);
    struct entry *entry = entry_copy(1, 1, ENTRY_CONFIG, bytes_of(bytes, size));
    if (entry == NULL) return ERR_NOMEM;
    raft_restore_entry(&group->raft, 1, 1, &config);
    raft_restore_commit(&group->raft, 1);
    return group_log(group, entry) ? OK : ERR_NOMEM;
}

/* the start of a cluster: every range is a group of one */
static enum err found(struct node *node)
{
    for (uint32_t i = 0; i < node->group_slots; i++) {
        if (node->groups[i] == NULL) TRY(found_group(node, (uint16_t)i));
    }
    return OK;
}

static enum err make_tables(struct node *node)
{
    node->group_slots = node->config.ranges + 1;
    uint32_t groups = node->group_slots + 1;
    node->groups = calloc(groups, sizeof(struct group *));
    node->reports = calloc(node->group_slots, sizeof *node->reports);
    node->turn.dirty = calloc(groups, sizeof *node->turn.dirty);
    node->turn.reading = calloc(groups, sizeof *node->turn.reading);
    node->at_rest = calloc(groups, sizeof *node->at_rest);
    node->txn.touched = calloc(groups, sizeof *node->txn.touched);
    node->buckets.named = calloc(NODE_BUCKETS_MAX, sizeof *node->buckets.named);
    node->membership.placement = calloc(node->group_slots, sizeof *node->membership.placement);
    bool all = node->groups != NULL && node->reports != NULL && node->turn.dirty != NULL &&
        node->turn.reading != NULL && node->at_rest != NULL && node->txn.touched != NULL &&
        node->buckets.named != NULL && node->membership.placement != NULL;
    return all ? OK : ERR_NOMEM;
}

static void node_free(struct node *node)
{
    requests_free(node);
    routing_free(node);
    catchup_free(node);
    for (uint32_t i = 0; node->groups != NULL && i <= node->group_slots; i++) {
        if (node->groups[i] != NULL) group_free(node->groups[i]);
    }
    wire_free(node);
    free(node->txn.only);
    while (node->txn.scratch != NULL) {
        struct scratch *next = node->txn.scratch->next;
        free(node->txn.scratch);
        node->txn.scratch = next;
    }
    free(node->groups);
    free(node->reports);
    free(node->turn.dirty);
    free(node->at_rest);
    free(node->turn.reading);
    free(node->txn.touched);
    free(node->log.marks.at);
    free(node->log.awaiting.at);
    free(node->cache.order.at);
    free(node->tickets.ring.at);
    free(node->tickets.lost.at);
    free(node->txn.effects.at);
    free(node->buckets.named);
    free(node->membership.placement);
    buffer_deinit(&node->membership.copy);
    free(node);
}

/* What a group of one has on disk is committed, though no later entry says so. Without this, a log whose last slot is
 * taken could not give one back for the vote that this start needs. */
static enum err commit_alone(struct node *node)
{
    for (uint32_t i = 0; i <= node->group_slots; i++) {
        struct group *group = node->groups[i];
        if (group == NULL || !raft_is_sole_voter(&group->raft)) continue;
        raft_restore_commit(&group->raft, group->raft.last);
        TRY(replay_commits(group));
    }
    return OK;
}

/* a lone founder's ranges exist from the start: a folder that never logged anything has none of them stored */
static enum err start_groups(struct node *node)
{
    bool founder = !node->config.joined && node->config.number == 1;
    const struct group *meta = node->groups[META_RANGE];
    bool empty = meta == NULL || (meta->raft.last == 0 && meta->raft.config.voter_count == 0);
    if (founder && (node->config.create || empty)) TRY(found(node));
    uint16_t local = node_local_range(node);
    if (node->groups[local] == NULL) TRY(found_group(node, local));
    for (uint32_t i = 0; i <= node->group_slots; i++) {
        struct group *group = node->groups[i];
        if (group == NULL) continue;
        /* data that is whole only at whole_from does not hinder: the log is whole, so it may vote and lead, and it
         * serves when all up to there is applied */
        if (health_trusts_data(group->health) && group->applied >= group->whole_from) {
            group->whole_from = 0;
            group->vote_suspended = false;
        }
        group_limit(group);
    }
    return OK;
}

enum err node_open(
    const struct node_config *config, struct engine_report *report, struct node **node_out)
{
    ASSERT(map_ranges_valid(config->ranges));
    ASSERT(config->number > 0 && config->number <= NODE_NUMBERS_MAX);
    struct node *node = calloc(1, sizeof *node);
    if (node == NULL) return ERR_NOMEM;
    node->config = *config;
    node->opening = true;
    node->meta = (struct meta_hooks){starts_logged, membership_applied, membership_installed};
    if (node->config.deadline_ms == 0) node->config.deadline_ms = NODE_DEADLINE_MS;
    if (node->config.replicas == 0) node->config.replicas = 3;
    if (node->config.release == NULL) node->config.release = &release_own;
    snprintf(node->name, sizeof node->name, "%s", config->name == NULL ? "node" : config->name);
    for (int i = 0; i < 16; i++)
        snprintf(node->cluster_id + (size_t)i * 2, 3, "%02x", config->cluster_id[i]);
    for (int i = 0; i < NODE_BUCKETS_NUMBERED; i++)
        snprintf(node->buckets.numbers[i], sizeof node->buckets.numbers[i], "%d", i);
    node->cache.max = config->memory / CACHE_SHARE;
    node->tickets.base = 1;
    node->requests.next_id = hash64(config->io->seed, bytes_of(&config->starts.count, 8)) | 1;
    node->now_ns = node->ticked_ns = node_clock_ns(node);
    hybrid_clock_init(&node->clock, &config->io->clock);
    node->now_mono_ms = 1000;
    enum err err = make_tables(node);
    if (err == OK) {
        membership_open(node);
        err = open_engine(node, report);
    }
    if (err == OK) {
        err = commit_alone(node);
        if (err == OK) err = membership_load(node);
        if (err == OK) err = level_open(node, report->detail, sizeof report->detail);
        if (err == ERR_CORRUPT)
            snprintf(report->detail, sizeof report->detail,
                "a record of the system range (members, names of buckets) is damaged; run "
                "duramen verify");
        if (err != OK) engine_close(node->engine, false);
    }
    if (err != OK) {
        node_free(node);
        return err;
    }
    struct wal_stats stats;
    wal_stats(engine_wal(node->engine), &stats);
    node->log.durable = stats.durable;
    node->opening = false;
    node_turn_begin(node);
    err = start_groups(node);
    if (err == OK) err = engine_shorten_log(node->engine);
    if (err != OK) {
        engine_close(node->engine, false);
        node_free(node);
        return err;
    }
    receive_start(node);
    membership_first_peers(node);
    membership_table_changed(node);
    node_tick(node);
    *node_out = node;
    return OK;
}

void node_close(struct node *node, bool checkpoint)
{
    backup_free(node); /* its image and the snapshots belong to the engine */
    catchup_free(node);
    engine_close(node->engine, checkpoint && !node->failed);
    node->engine = NULL;
    node_free(node);
}

/* ---- turns ---- */

int64_t node_now_ms(const struct node *node)
{
    return node->now_ms;
}

void node_hear_time(struct node *node, int64_t time_ms)
{
    hybrid_clock_heard(&node->clock, time_ms);
    node->now_ms = hybrid_clock_ms(&node->clock);
}

void node_turn_begin(struct node *node)
{
    hybrid_clock_advance(&node->clock, &node->config.io->clock);
    node->now_ms = hybrid_clock_ms(&node->clock);
    node->now_ns = node_clock_ns(node);
}

static void start_reads(struct node *node)
{
    for (uint32_t i = 0; i < node->turn.reading_count; i++) {
        struct group *group = node->groups[node->turn.reading[i]];
        group->reading = false;
        group_start_read(group);
    }
    node->turn.reading_count = 0;
}

static void send_dirty(struct node *node)
{
    for (uint32_t i = 0; i < node->turn.dirty_count; i++) {
        struct group *group = node->groups[node->turn.dirty[i]];
        ASSERT(group != NULL && group->dirty);
        group->dirty = false;
        catchup_send(group);
        if (node->failed) break;
    }
    node->turn.dirty_count = 0;
}

void node_turn_end(struct node *node, bool alone)
{
    ASSERT(!node->txn.open);
    if (!node->failed && node->config.ending != NULL) node->config.ending(node->config.ctx);
    if (!node->failed) {
        backup_turn(node);
        requests_turn(node);
        start_reads(node);
        catchup_turn(node);
        send_dirty(node);
        node_check(node);
        wire_flush(node, false);
        if (wal_waiting(engine_wal(node->engine))) engine_flush(node->engine, alone);
        tell_tickets(node);
    }
    engine_read_done(node->engine);
}

enum err node_poll(struct node *node)
{
    if (node->failed) return ERR_POISONED;
    const struct net *net = &node->config.io->net;
    node->now_ns = node_clock_ns(node);
    enum err err = engine_poll(node->engine);
    if (err != OK) node->failed = true;
    if (!node->failed && net->ctx != NULL) (void)net->poll(net->ctx, FRAMES_PER_POLL);
    if (!node->failed) tell_tickets(node);
    if (node->membership.refused) return ERR_PERMISSION;
    if (err == ERR_UNREADABLE) return err;
    return node->failed ? ERR_POISONED : OK;
}

void node_idle(struct node *node)
{
    struct wal *wal = engine_wal(node->engine);
    if (!node->failed && !wal_waiting(wal) && !wal_in_flight(wal)) wal_idle(wal);
}

/* How long the log's oldest record that is not durable has waited. All ranges share the log. */
static uint64_t log_stalled_ms(const struct node *node)
{
    const struct durable_mark *oldest = RING_FIRST(&node->log.marks);
    return oldest == NULL ? 0 : node->now_mono_ms - oldest->logged_ms;
}

/* Another's disk may have the room that this one lacks: its followers would take what this leader refuses. */
static bool refuses_writes(const struct node *node)
{
    if (node->log.refusing_since_ms == 0) return false;
    return node->log.refused_ms - node->log.refusing_since_ms >= SLOW_LOG_MS &&
        node->now_mono_ms - node->log.refused_ms < SLOW_LOG_MS;
}

/* A leader whose disk takes nothing hands over or, at last, steps down. */
static void watch_disk(struct group *group, uint64_t stalled_ms)
{
    const struct raft *raft = &group->raft;
    if (raft->role != RAFT_LEADER || raft->progress_count == 0 || raft->transfer_to != 0) return;
    if (stalled_ms <= 2 * SLOW_LOG_MS) {
        (void)group_transfer(group, 0); /* if nobody suits now, somebody may in the next tick */
        return;
    }
    group_step_down(group);
}

/* Returns false if the node has failed. */
static bool tick_group(struct node *node, uint32_t id)
{
    struct group *group = node->groups[id];
    if (group == NULL || node->at_rest[id]) return true;
    (void)group_tick(group);
    if (log_stalled_ms(node) >= SLOW_LOG_MS)
        watch_disk(group, log_stalled_ms(node));
    else if (refuses_writes(node))
        watch_disk(group, SLOW_LOG_MS);
    node->at_rest[id] = !node->failed && raft_is_at_rest(&group->raft);
    return !node->failed;
}

static void tick_groups(struct node *node)
{
    /* A process that was kept waiting does not count that time against its leaders; what they sent meanwhile was
     * taken in first. With leases time is time. */
    uint64_t passed_ms = (node->now_ns - node->ticked_ns) / 1000000;
    if (passed_ms == 0) return;
    node->ticked_ns += passed_ms * 1000000;
    if (passed_ms > TICK_LIMIT_MS && !node->config.leases) passed_ms = TICK_LIMIT_MS;
    node->now_mono_ms += passed_ms;
    for (uint32_t i = group_awake(node, 0); i < node->group_slots; i = group_awake(node, i + 1)) {
        if (!tick_group(node, i)) return;
    }
    (void)tick_group(node, node_local_range(node));
}

void node_tick(struct node *node)
{
    if (node->failed) return;
    node_turn_begin(node);
    engine_tick(node->engine);
    tick_groups(node);
    if (node->failed) return;
    tickets_tick(node);
    requests_tick(node);
    membership_tick(node);
    routing_tick(node);
    catchup_tick(node);
    backup_tick(node);
    if (node->now_ns >= node->mend.due_ns) {
        node->mend.due_ns = node->now_ns + REPAIR_NS;
        buckets_sweep(node);
        mend_tick(node);
        catchup_repair(node);
    }
    if (node->now_ns - node->slow_tick_ns >= UINT64_C(100000000)) {
        node->slow_tick_ns = node->now_ns;
        groups_trimmed(node);
        carry_tick(node);
        node->expiry.more = true;
    }
    if (node->expiry.more) txn_remove_expired(node);
    requests_turn(node);
    start_reads(node);
    send_dirty(node);
    node_check(node);
    wire_flush(node, true);
    tell_tickets(node);
}

/* ---- the rest ---- */

bool node_hand_over(struct node *node)
{
    bool busy = false;
    for (uint32_t i = 0; i < node->group_slots; i++) {
        struct group *group = node->groups[i];
        if (group == NULL || group->raft.role != RAFT_LEADER) continue;
        const struct raft_config *config = &group->raft.config;
        if (config->voter_count < 2 && config->old_count == 0) continue;
        busy = true;
        if (group->raft.transfer_to != 0) continue;
        (void)group_transfer(group, 0); /* if nobody suits now, somebody may in the next call */
    }
    node->handing_over = true;
    if (!busy) routing_say_stopping(node);
    return !busy && node->requests.executions.count == 0 && node->requests.replies.count == 0;
}

struct engine *node_engine(struct node *node)
{
    return node->engine;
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
    return group_of(node, node_local_range(node))->applied;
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

void node_cluster_stats(const struct node *node, struct node_cluster_stats *out)
{
    *out = node->stats;
}
