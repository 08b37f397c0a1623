#include <stdlib.h>

#include "base/hash.h"
#include "base/prefetch.h"
#include "base/progress.h"
#include "cluster/replica/replica.h"
#include "storage/patch.h"

/* One range's Raft group on this node: the core decides, this file does: log, then send, then apply. The order is
 * kept in one place, carry_out(): what a message rests on is in the log before it, and the message waits in
 * the gate until that part of the log is durable.
 *
 * Whatever happens to a range goes into its core through a function of this file, and each brings out what the core
 * wants done before it returns, or leaves the sending of entries to the end of the turn. tests/tidy
 * sees to it that nobody else steps a core. */

enum {
    APPEND_BYTES = 128 * 1024, /* of entries in one message, but always at least one */
    APPEND_BODY_BYTES = APPEND_BYTES + 8192, /* with their heads; a larger body is sent in parts */
};

static void group_ready(struct group *group);

static struct raft_settings group_settings(const struct replica_host *host)
{
    return (struct raft_settings){
        .heartbeat_ms = 100,
        .election_ms = 600,
        .hint_spread_ms = 100,
        .inflight_messages = 256,
        .inflight_bytes = 8 << 20,
        .leases = host->config.leases,
        .pre_vote = true,
        .check_quorum = true,
    };
}

/* The current time for a Raft core. The core of an idle group gets no ticks, so its own clock may be behind. */
static uint64_t core_now_ms(const struct replica_host *host)
{
    return host->config.leases ? host_lease_ms(host) : host->now_mono_ms;
}

struct group *group_create(
    struct replica_host *host, uint16_t id, const struct raft_restore *restore)
{
    ASSERT(id <= host->group_slots && host->groups[id] == NULL);
    struct group *group = malloc(sizeof *group);
    if (group == NULL) return NULL;
    memset(group, 0, offsetof(struct group, raft));
    group->host = host;
    group->id = id;
    uint64_t seed = host->config.io->seed;
    if (pending_init(&group->pending, seed) != OK) {
        free(group);
        return NULL;
    }
    struct raft_settings settings = group_settings(host);
    uint64_t random = hash64(seed + host->config.number, bytes_of(&id, sizeof id));
    raft_init(&group->raft, host->config.number, &settings, restore, random, core_now_ms(host));
    entries_reset(&group->entries, restore->first);
    group->applied = restore->first - 1;
    group->applied_term = restore->first_term;
    group->applied_config = restore->config;
    group->applied_config_index = restore->config_index;
    host->groups[id] = group;
    host->at_rest[id] = false;
    host->config.hooks->created(group);
    return group;
}

void group_free(struct group *group)
{
    ASSERT(group->incoming == NULL); /* the install would call back */
    pending_deinit(&group->pending);
    entries_deinit(&group->entries);
    free(group->writes.at);
    free(group->reads.at);
    free(group);
}

bool group_serves(const struct group *group)
{
    const struct raft *raft = &group->raft;
    /* applied == commit only makes sure: a leader stops before it only if its replica is not readable */
    return raft_serving(raft) && group->applied == group_boundary(group, raft->commit) &&
        group_readable(group) && raft->transfer_to == 0;
}

void group_mark_dirty(struct group *group)
{
    if (group->dirty) return;
    ASSERT(group->host->turn.dirty_count <= group->host->group_slots);
    group->dirty = true;
    group->host->turn.dirty[group->host->turn.dirty_count++] = group->id;
}

/* ---- the log ---- */

static void log_hard(struct group *group)
{
    struct replica_host *host = group->host;
    lsn_t lsn;
    uint8_t *at =
        wal_append(engine_wal(host->engine), WAL_RECORD_HARD, group->id, HARD_RECORD_SIZE, &lsn);
    if (at == NULL) {
        host_fail(host, "no memory for a WAL record");
        return;
    }
    ASSERT(lsn > group->log_lsn);
    hard_record_encode(at, group->raft.term, group->raft.vote);
    group->log_lsn = lsn;
}

/* A leader takes one step for all its entries that have become durable: at the last of their marks. */
void groups_on_durable(struct replica_host *host, lsn_t lsn)
{
    ASSERT(lsn >= host->log.durable);
    if (host->log.durable < host->log.partial_lsn) host->log.partial_ms = host->now_mono_ms;
    host->log.durable = lsn;
    for (size_t i = 0; i < host->log.marks.count; i++) {
        const struct durable_mark *mark = RING_AT(&host->log.marks, i);
        if (mark->lsn > lsn) break;
        struct group *group = host->groups[mark->group];
        if (group == NULL) continue;
        group->durable_lsn = mark->lsn;
        prefetch_bytes(entries_get(&group->entries, mark->index), 2 * CACHE_LINE);
    }
    while (host->log.marks.count > 0) {
        struct durable_mark mark = *RING_FIRST(&host->log.marks);
        if (mark.lsn > lsn) break;
        RING_DROP(&host->log.marks);
        struct group *group = host->groups[mark.group];
        if (group == NULL || mark.lsn != group->durable_lsn) continue;
        if (group->raft.role != RAFT_LEADER) continue;
        raft_persisted(&group->raft, mark.index, mark.term);
        group_ready(group);
        if (host->failed) return;
    }
    while (host->log.awaiting.count > 0 && RING_FIRST(&host->log.awaiting)->lsn <= lsn) {
        struct awaiting_log waiting = *RING_FIRST(&host->log.awaiting);
        RING_DROP(&host->log.awaiting);
        wire_send_raft(host, waiting.group, &waiting.message);
    }
}

/* ---- applying ---- */

static void group_note_hash(struct group *group)
{
    if (group->applied % HASH_EVERY != 0) return;
    group->hash_at = (group->hash_at + 1) % HASHES_KEPT;
    group->hashes[group->hash_at] = (struct index_hash){group->applied, group->hash};
}

static enum err apply_effects(struct group *group, uint64_t index, uint8_t kind, struct bytes data)
{
    ASSERT(group->incoming == NULL); /* the store is being filled */
    struct bytes effects = entry_effects(kind, data);
    int64_t time_ms = (int64_t)load_u64(data.at);
    hybrid_clock_heard(&group->host->clock, time_ms);
    if (time_ms > group->told.applied_ms) group->told.applied_ms = time_ms;
    struct entry *entry = entries_get(&group->entries, index);
    const struct entry *whole = entry != NULL ? entry->whole : NULL;
    if (whole != NULL && patched_keys_size(effects) > 0)
        engine_note_key_patch(group->host->engine, group->id, index);
    TRY(engine_apply_entry(group->host->engine, group->id, index,
        whole != NULL ? entry_effects(kind, bytes_of(whole->data, whole->size)) : effects));
    if (whole != NULL) group_drop_whole(group, entry);
    group->hash = effects_hash(group->hash, index, effects);
    if (group->id == META_RANGE) group->host->config.hooks->applied(group->host, effects);
    return OK;
}

enum err group_apply_one(
    struct group *group, uint64_t index, uint64_t term, uint8_t kind, struct bytes data)
{
    ASSERT(index == group->applied + 1);
    ASSERT(term >= group->applied_term);
    if (group_takes_effect(group, term, kind, data, group->raft.commit)) {
        if (data.size < 8) return ERR_CORRUPT;
        TRY(apply_effects(group, index, kind, data));
    } else if (kind == ENTRY_CONFIG) {
        TRY(raft_config_decode(data, &group->applied_config));
        group->applied_config_index = index;
    }
    group->applied = index;
    group->applied_term = term;
    group_note_hash(group);
    if (kind != ENTRY_PARTIAL) return OK;
    cache_evict(group->host); /* else the transaction would be in memory twice */
    progress_report();
    return OK;
}

static void finish_writes(struct group *group)
{
    struct waiting *first;
    while ((first = RING_FIRST(&group->writes)) != NULL && first->index <= group->applied) {
        ticket_t ticket = first->ticket;
        RING_DROP(&group->writes);
        ticket_part_done(group->host, ticket);
    }
}

static void finish_reads(struct group *group)
{
    struct waiting *first;
    while ((first = RING_FIRST(&group->reads)) != NULL &&
        first->round <= group->raft.round_confirmed && first->index <= group->applied) {
        ticket_t ticket = first->ticket;
        RING_DROP(&group->reads);
        ticket_part_done(group->host, ticket);
    }
}

/* Prefetches the keys of the next entries to be applied. */
static void prefetch_committed(const struct group *group)
{
    struct engine *engine = group->host->engine;
    uint64_t last = group->applied + KV_BATCH_MAX;
    for (uint64_t index = group->applied + 1; index <= last && index <= group->raft.commit;
         index++) {
        const struct entry *entry = entries_get(&group->entries, index);
        if (entry == NULL || entry->size > ENGINE_READ_AHEAD) continue;
        if (entry->whole != NULL) { /* its command has just looked up these keys */
            if (entry->whole->size <= ENGINE_READ_AHEAD)
                prefetch_bytes(entry->whole, entry->whole->size);
        } else if (entry->kind == ENTRY_EFFECTS && entry->size > 8) {
            engine_prefetch_effects(engine, bytes_of(entry->data + 8, entry->size - 8));
        }
    }
    engine_prefetch(engine);
}

void group_apply(struct group *group)
{
    struct replica_host *host = group->host;
    if (group->apply_paused || !health_trusts_data(group->health)) return;
    uint64_t before = group->applied, end = group_boundary(group, group->raft.commit);
    if (group->leading && end < group->raft.commit && group->partial_commit < group->raft.commit) {
        group->partial_commit = group->raft.commit;
        host->config.hooks->advanced(host);
    }
    while (group->applied < end) {
        progress_count(group->applied - before);
        if ((group->applied - before) % KV_BATCH_MAX == 0) prefetch_committed(group);
        const struct entry *entry = entries_get(&group->entries, group->applied + 1);
        enum err err;
        if (entry == NULL) {
            uint64_t was = group->applied;
            err = catchup_apply_from_log(group);
            if (err == OK && group->applied == was) break;
        } else {
            /* of an entry that has waited for many terms the core may know no more than that it is committed */
            bool known = entry->index >= group->raft.first;
            ASSERT_IF(known, entry->term == raft_term_at(&group->raft, entry->index));
            err = group_apply_one(
                group, entry->index, entry->term, entry->kind, bytes_of(entry->data, entry->size));
        }
        if (err != OK) {
            log_error("a committed entry cannot be applied", "range=%u index=%llu error=%s",
                group->id, (unsigned long long)group->applied + 1, err_name(err));
            host_fail(host, "a committed entry cannot be applied");
            return;
        }
    }
    if (group->applied == before) return;
    pending_applied(&group->pending, group->applied);
    finish_writes(group);
    if (group->awaited) {
        group->awaited = false;
        host->config.hooks->awaited(group);
    }
    if (group->whole_from != 0 && group->applied >= group->whole_from) {
        group->whole_from = 0;
        raft_set_faulty(&group->raft, false);
        group->vote_suspended = false;
    }
}

/* ---- leadership ---- */

/* Gives up all that waits on this group as leader: entries that are proposed become UNKNOWN. */
static void group_lost_leadership(struct group *group)
{
    ASSERT(!group->host->drafting); /* its effects point into what is freed here */
    struct replica_host *host = group->host;
    struct waiting *first;
    while ((first = RING_FIRST(&group->writes)) != NULL) {
        ticket_fail(host, first->ticket, TICKET_UNKNOWN);
        RING_DROP(&group->writes);
    }
    while ((first = RING_FIRST(&group->reads)) != NULL) {
        ticket_fail(host, first->ticket, TICKET_REFUSED);
        RING_DROP(&group->reads);
    }
    if (group->turn_read != 0) ticket_fail(host, group->turn_read, TICKET_REFUSED);
    group->turn_read = 0;
    uint64_t seed = host->config.io->seed;
    pending_deinit(&group->pending);
    if (pending_init(&group->pending, seed) != OK) host_fail(host, "no memory");
}

static void note_role(struct group *group, bool led)
{
    bool leads = group->raft.role == RAFT_LEADER;
    if (led == leads) return;
    struct replica_host *host = group->host;
    if (group_is_local(group)) return; /* nobody else could lead it */
    host->stats.leader_changes++;
    if (leads) {
        host->stats.led++;
        host->config.hooks->elected(group);
        group->told.proposed_ms = 0;
        /* the snapshot it waited for comes no more: it is the one to send them */
        if (group->incoming == NULL) group->apply_paused = false;
        group->hash_index = 0;
    } else {
        ASSERT(host->stats.led > 0);
        host->stats.led--;
        group_lost_leadership(group);
    }
}

static void add_noop(struct group *group, uint64_t index)
{
    ASSERT(index == group->raft.last);
    struct entry *entry = entry_new(index, group->raft.term, ENTRY_NOOP, 0);
    if (entry == NULL) {
        host_fail(group->host, "no memory for an entry");
        return;
    }
    group_log(group, entry);
}

/* What is kept without a leader may be with a majority of the voters before only. */
static bool may_leave(const struct group *group)
{
    const struct replica_config *config = &group->host->config;
    return config->settled == NULL || config->settled(config->ctx, group->id);
}

bool group_propose_config(struct group *group, const struct raft_config *config)
{
    if (group->raft.config.old_count > 0 && !may_leave(group)) return false;
    uint8_t bytes[RAFT_CONFIG_BYTES_MAX];
    size_t size = raft_config_encode(bytes, config);
    struct entry *entry = entry_copy(0, group->raft.term, ENTRY_CONFIG, bytes_of(bytes, size));
    if (entry == NULL) return false;
    raft_clock(&group->raft, core_now_ms(group->host));
    entry->index = raft_propose_config(&group->raft, config);
    if (entry->index == 0) {
        free(entry);
        return false;
    }
    ASSERT(entry->index == group->raft.last && entry->term == group->raft.term);
    group->host->stats.config_changes++;
    bool done = group_log(group, entry);
    group_ready(group);
    return done;
}

static void send_messages(struct group *group)
{
    struct replica_host *host = group->host;
    struct raft *raft = &group->raft;
    for (uint32_t i = 0; i < raft->message_count; i++) {
        struct raft_message *message = &raft->messages[i];
        ASSERT(message->to != 0 && message->to != host->config.number);
        /* the core knows nothing of damaged values */
        if (message->type == RAFT_HEARTBEAT_REPLY)
            message->whole = message->whole && copy_is_whole(group);
        if (message->type == RAFT_TIMEOUT_NOW) message->hint = group->rebalances;
        if (message->type == RAFT_PREVOTE || message->type == RAFT_VOTE) host->stats.elections++;
        bool awaits = message->after_log && group->log_lsn > host->log.durable;
        if (!awaits) {
            wire_send_raft(host, group->id, message);
        } else if (RING_ROOM(&host->log.awaiting, 1)) {
            *RING_ADD(&host->log.awaiting) = (struct awaiting_log){
                .lsn = group->log_lsn, .group = group->id, .message = *message};
        } else {
            host_fail(host, "no memory");
        }
    }
}

/* Does what the core wants: logs, sends messages or lets them wait, and applies now or in host_apply_committed(). */
static void carry_out(struct group *group, bool applies_later)
{
    struct replica_host *host = group->host;
    struct raft *raft = &group->raft;
    host->at_rest[group->id] = false;
    if (group->proposed != NULL && (raft->role != RAFT_LEADER || raft->hard_changed))
        proposals_log(host);
    if (host->failed || host->opening) return;
    bool led = group->leading;
    group->leading = raft->role == RAFT_LEADER;
    if (raft->diverged) {
        host_fail(host, "a leader contradicts what is committed here");
        return;
    }
    if (raft->hard_changed) log_hard(group);
    note_role(group, led);
    uint64_t noop = raft->noop_index;
    raft->noop_index = 0;
    if (noop != 0) add_noop(group, noop);
    send_messages(group);
    bool leave = raft->config_wanted;
    if (raft->append_due) group_mark_dirty(group);
    raft_ready_clear(raft);
    if (!applies_later) {
        group_apply(group);
    } else if (!group->applying) {
        ASSERT(host->turn.applying_count <= host->group_slots);
        group->applying = true;
        host->turn.applying[host->turn.applying_count++] = group->id;
    }
    if (group->reads.count > 0) finish_reads(group);
    if (leave && raft->role == RAFT_LEADER && !host->failed) {
        struct raft_config next;
        raft_config_leave(&raft->config, &next);
        group_propose_config(group, &next);
    }
    if (!host->failed) group_check(group);
}

/* After every call that steps the core. */
static void group_ready(struct group *group)
{
    carry_out(group, false);
}

/* ---- steps of the core ---- */

bool group_tick(struct group *group)
{
    struct raft *raft = &group->raft;
    raft_tick(raft, group->host->now_mono_ms);
    bool wants = raft->hard_changed || raft->message_count > 0 || raft->append_due ||
        raft->noop_index != 0 || raft->config_wanted ||
        (raft->role == RAFT_LEADER) != group->leading;
    if (wants) group_ready(group);
    return wants;
}

/* The core wants only to send the new entry, which host_send_dirty() does for all of this turn. */
bool group_propose(struct group *group, struct entry *entry)
{
    ASSERT(entry->term == group->raft.term &&
        (entry->kind == ENTRY_EFFECTS || entry->kind == ENTRY_PARTIAL));
    entry->index = raft_propose(&group->raft);
    /* callers looked whether this node serves the range, and nothing happened since */
    ASSERT(entry->index != 0);
    group->host->at_rest[group->id] = false;
    group_mark_dirty(group);
    return proposals_add(group, entry);
}

void group_step_down(struct group *group)
{
    raft_step_down(&group->raft);
    group_ready(group);
}

void group_hint_down(struct group *group, uint16_t peer)
{
    raft_hint_down(&group->raft, peer);
    group_ready(group);
}

void group_peer_restarted(struct group *group, uint16_t peer)
{
    if (raft_progress_of(&group->raft, peer) == NULL) return; /* a group at rest stays so */
    raft_peer_restarted(&group->raft, peer);
    group_ready(group);
}

void group_snapshot_begun(struct group *group, uint16_t to, uint64_t index)
{
    ASSERT(index > 0 && index <= group->applied);
    raft_snapshot_begin(&group->raft, to, index); /* of which the core wants nothing */
}

void group_snapshot_ended(struct group *group, uint16_t to, bool done, uint64_t index)
{
    raft_snapshot_end(&group->raft, to, done, index);
    group_ready(group);
}

void group_limit(struct group *group)
{
    raft_set_faulty(&group->raft, group->vote_suspended);
    raft_set_passive(&group->raft, group->health != HEALTH_WHOLE);
    group_ready(group);
}

void group_set_health(struct group *group, enum health health)
{
    ASSERT(health_may_follow(group->health, health));
    group->health = health;
    if (!health_trusts_data(health)) group->damage = DAMAGE_NONE; /* it is replaced as a whole */
    group_limit(group);
}

void group_refetch(struct group *group)
{
    if (!health_trusts_data(group->health)) return;
    log_warn("this replica's data cannot be trusted and is being copied again from another node; "
             "check the disk",
        "range=%u", group->id);
    group->host->stats.repairs++;
    bool log_goes_on = health_keeps_log(group->health);
    group_set_health(group, log_goes_on ? HEALTH_AWAITING_SNAPSHOT : HEALTH_EMPTIED);
    ASSERT(group->raft.role == RAFT_FOLLOWER);
}

void group_suspend_vote(struct group *group, uint64_t until)
{
    if (group->whole_from < until) group->whole_from = until;
    ASSERT(group->whole_from > 0);
    group->vote_suspended = true;
    group_limit(group);
}

void group_installed(struct group *group, const struct range_meta *meta,
    const struct raft_config *config, uint64_t whole_from)
{
    struct replica_host *host = group->host;
    ASSERT(group->incoming == NULL && health_is_filled(group->health));
    raft_installed(&group->raft, meta->index, meta->term, config, meta->config_index);
    if (group->raft.last == meta->index) group_forget(group, meta->index + 1);
    group->applied = meta->index;
    group->applied_term = meta->term;
    group->applied_config = *config;
    group->applied_config_index = meta->config_index;
    group->hash = meta->hash;
    /* earlier rounds do not say by which time the snapshot's keys have expired */
    group->read_index = (struct group_read_index){0};
    memset(group->hashes, 0, sizeof group->hashes);
    if (!group->vote_suspended || whole_from > group->whole_from) group->whole_from = whole_from;
    group->apply_paused = false;
    if (group->applied >= group->whole_from) group->whole_from = 0;
    /* It votes at once, although it serves only when all up to whole_from is applied: everything the
     * snapshot covers beyond what this replica had acknowledged was committed by a majority without
     * it. Unless a restart has cost it its log: then it votes when it has what its leader had. */
    if (group->whole_from == 0) group->vote_suspended = false;
    if (group->id == META_RANGE) host->config.hooks->installed(host);
    bool newer = meta->index >= group->emptied_at;
    group_set_health(group, newer ? HEALTH_WHOLE : HEALTH_AWAITING_LOG);
}

void group_resume(struct group *group)
{
    ASSERT(
        group->incoming == NULL); /* what is applied would go into a store that is being filled */
    group->apply_paused = false;
    group_ready(group);
}

void group_start_read(struct group *group)
{
    struct replica_host *host = group->host;
    ticket_t ticket = group->turn_read;
    if (ticket == 0) return;
    group->turn_read = 0;
    uint64_t round = raft_read_round(&group->raft);
    const struct waiting *last = RING_LAST(&group->reads);
    ASSERT_IF(
        last != NULL && round != 0, last->round <= round); /* they are answered in this order */
    if (round == 0) {
        ticket_fail(host, ticket, TICKET_REFUSED);
    } else if (RING_ROOM(&group->reads, 1)) {
        *RING_ADD(&group->reads) =
            (struct waiting){.ticket = ticket, .index = group->turn_read_index, .round = round};
    } else {
        host_fail(host, "no memory");
    }
    group_ready(group);
}

void group_learn_commit(struct group *group, uint64_t index, uint64_t term)
{
    raft_learn_commit(&group->raft, index, term);
    carry_out(group, !engine_has_read(group->host->engine, group->patch_read));
}

void group_send_heartbeats(struct group *group)
{
    raft_announce_commit(&group->raft);
    group_ready(group);
}

void group_send_keepalives(struct group *group)
{
    struct raft_message message;
    for (uint32_t i = 0; raft_keepalive(&group->raft, i, &message); i++) {
        message.whole = message.whole && copy_is_whole(group);
        wire_send_raft(group->host, group->id, &message);
    }
}

static bool transfer(struct group *group, uint16_t to, bool rebalances)
{
    group_start_read(group);
    bool started = raft_transfer(&group->raft, to);
    if (started) group->rebalances = rebalances;
    group_ready(group);
    return started;
}

bool group_transfer(struct group *group, uint16_t to)
{
    return transfer(group, to, false);
}

bool group_rebalance(struct group *group, uint16_t to)
{
    return transfer(group, to, true);
}

/* ---- messages in ---- */

struct group *group_make(struct replica_host *host, uint32_t id)
{
    if (id > host->group_slots) return NULL;
    if (host->groups[id] != NULL) return host->groups[id];
    struct raft_restore restore = {.first = 1};
    return group_create(host, (uint16_t)id, &restore);
}

/* a message from a peer goes into the core */
static void step(struct group *group, const struct raft_message *message, const uint64_t *terms,
    const struct raft_config *const *configs, uint32_t count, struct raft_accept *accept_out)
{
    if (group->proposed != NULL) proposals_log(group->host);
    raft_clock(&group->raft, core_now_ms(group->host));
    if (!catchup_may_vote(group, message)) return;
    raft_step(&group->raft, message, terms, configs, count, accept_out);
    /* a leader speaks to those only who are in its group */
    if (group->raft.leader == message->from) group->stale_ns = 0;
}

static struct group *group_spoken_of(struct replica_host *host, const struct message *message)
{
    if (!wire_check(host, message, 0)) return NULL;
    struct group *group = group_make(host, message->group);
    if (group == NULL) wire_dropped(host, NODE_DROP_NO_MEMORY);
    return group;
}

void group_on_message(struct replica_host *host, uint16_t from, const struct message *message)
{
    struct raft_message raft_message;
    if (wire_decode_raft(message->body, &raft_message) != OK || raft_message.type == RAFT_APPEND) {
        wire_dropped(host, NODE_DROP_MALFORMED);
        return;
    }
    struct group *group = group_spoken_of(host, message);
    if (group == NULL) return;
    raft_message.from = from;
    raft_message.to = host->config.number;
    if (raft_message.type == RAFT_TIMEOUT_NOW) {
        group->called_by = from;
        group->called_ns = raft_message.hint == 0 ? host->now_ns : 0;
    }
    struct raft_accept accept;
    step(group, &raft_message, NULL, NULL, 0, &accept);
    group_ready(group);
}

/* How many of the entries there is room for. What is admitted at once is limited like a record of the log, which each
 * entry fits, but not every run. A patch counts with the value that it gives the memtable. */
static uint32_t admitted(struct replica_host *host, const struct entry_run *run)
{
    size_t most = wal_record_size_max(engine_wal(host->engine));
    size_t size = 0;
    uint32_t count = 0;
    while (count < run->count) {
        size_t next = entry_record_size(run->data[count].size);
        size_t patched = patched_keys_size(entry_effects(run->kinds[count], run->data[count]));
        if (size + next + (count > 0 ? patched : 0) > most) break;
        size += next + patched;
        host->turn.patched_bytes += patched;
        count++;
    }
    if (count == 0 || engine_admit(host->engine, size < most ? size : most) == OK) return count;
    /* a new leader serves no read until its first entry is committed, and that needs only the WAL */
    return run->kinds[0] == ENTRY_NOOP &&
        wal_admit(engine_wal(host->engine), entry_record_size(run->data[0].size)) == OK;
}

/* A leader sends again at once what was refused. Who has had no room for a while answers now and then: the leader takes
 * the rest for lost, and asks with its heartbeats. */
static bool keeps_silent(struct group *group, uint32_t offered, uint32_t taken)
{
    enum { PATIENCE_MS = 200, AGAIN_MS = 1000 };
    uint64_t now_ms = group->host->now_mono_ms;
    if (offered == 0) return false;
    if (taken > 0) {
        group->cramped_ms = 0;
        return false;
    }
    if (group->cramped_ms == 0) group->cramped_ms = now_ms;
    if (now_ms - group->cramped_ms > PATIENCE_MS && now_ms - group->cramped_told_ms < AGAIN_MS)
        return true;
    group->cramped_told_ms = now_ms;
    return false;
}

static void log_accepted(struct group *group, const struct raft_accept *accept, uint64_t previous,
    const struct entry_run *run)
{
    if (accept->truncates) group_truncate(group, accept->first);
    for (uint64_t index = accept->first; index <= accept->last; index++) {
        uint64_t i = index - previous - 1;
        ASSERT(i < run->count);
        struct entry *entry = entry_copy(index, run->terms[i], run->kinds[i], run->data[i]);
        if (entry == NULL) {
            host_fail(group->host, "no memory for an entry");
            return;
        }
        if (!group_log(group, entry)) return;
        uint64_t read = engine_prefetch_patches(
            group->host->engine, entry_effects(run->kinds[i], run->data[i]));
        /* later appends do not extend a wait, or a steady stream of them would never be applied */
        if (!group->awaits_patch_read && read > group->patch_read) group->patch_read = read;
    }
}

/* This replica may log further entries. */
static bool takes_entries(const struct group *group)
{
    /* From the begin of a snapshot until one is in, a crash costs the log: nothing may be acknowledged that was not
     * when it began (incoming_on_begin()), also if that one is given up. */
    if (!health_keeps_log(group->health)) return false;
    /* What cannot be applied until a snapshot has come stays in memory: not without a limit. */
    bool waits = group->apply_paused || !health_trusts_data(group->health);
    return !waits || group->entries.bytes <= group->host->cache.max;
}

/* The message that comes before the entries, and these. */
static enum err decode_append(
    struct bytes body, struct raft_message *message_out, struct entry_run *run_out)
{
    TRY(wire_decode_raft(body, message_out));
    if (message_out->type != RAFT_APPEND || body.size < WIRE_RAFT_SIZE + 8) return ERR_CORRUPT;
    uint32_t count = load_u32(body.at + WIRE_RAFT_SIZE);
    struct bytes rest = bytes_of(body.at + WIRE_RAFT_SIZE + 8, body.size - WIRE_RAFT_SIZE - 8);
    return entry_run_decode(rest, count, run_out);
}

void group_on_append(struct replica_host *host, uint16_t from, const struct message *message)
{
    enum { PATCHED_BYTES_MAX = 16 << 20 }; /* that admitted() may fail to see in the memtable */
    struct raft_message raft_message;
    static _Thread_local struct entry_run run;
    if (decode_append(message->body, &raft_message, &run) != OK) {
        wire_dropped(host, NODE_DROP_MALFORMED);
        return;
    }
    struct group *group = group_spoken_of(host, message);
    if (group == NULL) return;
    /* No room: only what comes before the entries is looked at. It may let what is here already be committed, and
     * so make room; the leader sends the entries again. */
    uint32_t count = admitted(host, &run);
    bool takes = takes_entries(group);
    if (run.count > 0 && (count == 0 || !takes))
        wire_dropped(host, takes ? NODE_DROP_NO_ROOM : NODE_DROP_AWAITS_SNAPSHOT);
    if (keeps_silent(group, run.count, count)) return;
    if (!takes) count = 0;
    raft_message.from = from;
    raft_message.to = host->config.number;
    struct raft_accept accept;
    step(group, &raft_message, run.terms, run.configs, count, &accept);
    bool logs = accept.first <= accept.last;
    if (logs) log_accepted(group, &accept, raft_message.index, &run);
    if (run.count > 0) group->lags = raft_message.commit > group->raft.last + THROTTLE_CAUGHT_UP;
    /* the leader waits for the write, not for the apply; later messages may need the meta range's state */
    carry_out(
        group, logs && group->id != META_RANGE && host->turn.patched_bytes <= PATCHED_BYTES_MAX);
}

/* ---- messages out ---- */

static uint64_t message_limit(const struct raft_append *append)
{
    return append->bytes_max < APPEND_BYTES ? append->bytes_max : APPEND_BYTES;
}

static uint8_t *encode_entry(uint8_t *at, const struct entry *entry)
{
    uint8_t *data = entry_wire_encode(at, entry->term, entry->kind, entry->size);
    _Static_assert((size_t)APPEND_BODY_BYTES <= PROGRESS_BYTES, "no report while a frame is built");
    progress_copy(data, entry->data, entry->size);
    return at + entry_wire_size(entry->size);
}

uint32_t group_send_run(struct group *group, const struct raft_append *append,
    struct entry *const *entries, uint32_t most)
{
    struct replica_host *host = group->host;
    ASSERT(!append->snapshot); /* the term before the first entry is not known */
    /* entries under another's index, or of a leader that has lost, would make the follower differ for good */
    ASSERT_IF(most > 0, entries[0]->index == append->first);
    ASSERT_IF(most > 0, entries[0]->term == raft_term_at(&group->raft, append->first));
    uint64_t limit = message_limit(append);
    size_t size = 0;
    uint32_t count = 0;
    for (; count < most; count++) {
        size_t span = entry_wire_size(entries[count]->size);
        /* a partial entry fills a frame, so the small ones of the simulator travel alone too */
        if (count > 0 && (size + span > limit || entries[count - 1]->kind == ENTRY_PARTIAL)) break;
        size += span;
    }
    uint64_t last = append->first + count - 1;
    ASSERT_IF(count > 0, entries[count - 1]->index == last && last <= group->raft.last);
    struct raft_message message = {
        .type = RAFT_APPEND,
        .term = append->term,
        .index = append->previous,
        .log_term = append->previous_term,
        .commit = append->commit < last ? append->commit : last,
    };
    uint8_t head[WIRE_RAFT_SIZE + 8];
    wire_encode_raft(head, &message);
    store_u64(head + WIRE_RAFT_SIZE, count);
    bool fits = sizeof head + size <= APPEND_BODY_BYTES;
    uint8_t *body = fits
        ? wire_reserve(host, append->to, NET_DATA, WIRE_APPEND, group->id, sizeof head + size)
        : malloc(sizeof head + size);
    if (body != NULL) {
        memcpy(body, head, sizeof head);
        uint8_t *at = body + sizeof head;
        for (uint32_t i = 0; i < count; i++)
            at = encode_entry(at, entries[i]);
    }
    if (body != NULL && !fits) {
        wire_send(
            host, append->to, NET_DATA, WIRE_APPEND, group->id, bytes_of(body, sizeof head + size));
        free(body);
    }
    if (count > 0 && entries[count - 1]->kind == ENTRY_PARTIAL) wire_flush(host, append->to, false);
    /* what was not sent for lack of memory is as lost as anything else */
    raft_append_sent(&group->raft, append->to, last, size);
    moves_sent_entries(group, append, count, size);
    return count;
}

void group_send_entries(struct group *group, const struct raft_append *append)
{
    struct entry *run[ENTRY_RUN_MAX];
    uint32_t count = 0;
    size_t size = 0;
    uint64_t limit = message_limit(append);
    for (uint64_t index = append->first; index <= append->last && size < limit; index++) {
        if (count == ENTRY_RUN_MAX) break;
        struct entry *entry = entries_get(&group->entries, index);
        ASSERT(entry != NULL);
        size += entry_wire_size(entry->size);
        run[count++] = entry;
    }
    (void)group_send_run(group, append, run, count);
}

/* Where there are peers also when the log has lost nothing more: what leaves memory it may have lost before, and a
 * leader that took it for readable would offer the same snapshot again and again. */
void groups_trimmed(struct replica_host *host)
{
    struct wal_stats stats;
    wal_stats(engine_wal(host->engine), &stats);
    ASSERT(stats.trimmed >= host->log.trimmed); /* what is lost stays lost */
    bool moved = stats.trimmed != host->log.trimmed;
    host->log.trimmed = stats.trimmed;
    for (uint32_t i = 0; i <= host->group_slots; i++) {
        if (!moved && host->at_rest[i]) continue;
        struct group *group = host->groups[i];
        if (group == NULL) continue;
        uint64_t lowest = entries_trimmed(&group->entries, stats.trimmed);
        uint64_t upto = lowest - 1 < group->applied ? lowest - 1 : group->applied;
        if (upto >= group->raft.first) raft_compact(&group->raft, upto);
    }
}
