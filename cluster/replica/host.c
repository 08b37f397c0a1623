#include <stdlib.h>

#include "cluster/replica/replica.h"

/* All groups of a node together: which there are, their clock and ticks, and the end of a turn. */

enum { CACHE_SHARE = 8, TICK_LIMIT_MS = 50, SLOW_LOG_MS = 2000 };
/* Entries that wait go to all followers at each tick, after a pause of more than a tick, and at this size. */
enum { BATCH_NS = 15000000, BATCH_BYTES = 128 << 10 };

enum err host_init(struct replica_host *host, const struct replica_config *config)
{
    host->config = *config;
    host->opening = true;
    host->cache.max = config->memory / CACHE_SHARE;
    host->tickets.base = 1;
    host->now_ns = host->ticked_ns = host_clock_ns(host);
    hybrid_clock_init(&host->clock, &config->io->clock);
    host->now_mono_ms = 1000;
    host->group_slots = config->ranges + 1;
    uint32_t groups = host->group_slots + 1;
    host->groups = calloc(groups, sizeof(struct group *));
    host->reports = calloc(host->group_slots, sizeof *host->reports);
    host->turn.dirty = calloc(groups, sizeof *host->turn.dirty);
    host->turn.reading = calloc(groups, sizeof *host->turn.reading);
    host->turn.applying = calloc(groups, sizeof *host->turn.applying);
    host->at_rest = calloc(groups, sizeof *host->at_rest);
    host->catchup.throttle.held_until_ns = calloc(groups, sizeof(uint64_t));
    bool all = host->groups != NULL && host->reports != NULL && host->turn.dirty != NULL &&
        host->turn.reading != NULL && host->turn.applying != NULL && host->at_rest != NULL &&
        host->catchup.throttle.held_until_ns != NULL;
    return all ? OK : ERR_NOMEM;
}

void host_deinit(struct replica_host *host)
{
    catchup_free(host);
    for (uint32_t i = 0; host->groups != NULL && i <= host->group_slots; i++) {
        if (host->groups[i] != NULL) group_free(host->groups[i]);
    }
    proposals_deinit(&host->proposals);
    wire_free(host);
    free(host->groups);
    free(host->reports);
    free(host->turn.dirty);
    free(host->turn.reading);
    free(host->turn.applying);
    free(host->at_rest);
    free(host->catchup.throttle.held_until_ns);
    free(host->log.marks.at);
    free(host->log.awaiting.at);
    cache_deinit(&host->cache);
    free(host->tickets.ring.at);
    free(host->tickets.lost.at);
}

struct group *group_of(const struct replica_host *host, uint16_t range)
{
    return range <= host->group_slots ? host->groups[range] : NULL;
}

bool group_is_local(const struct group *group)
{
    return group->id == group->host->group_slots;
}

uint32_t group_awake(const struct replica_host *host, uint32_t slot)
{
    if (slot >= host->group_slots) return host->group_slots;
    const bool *awake = memchr(host->at_rest + slot, false, host->group_slots - slot);
    return awake == NULL ? host->group_slots : (uint32_t)(awake - host->at_rest);
}

uint64_t host_clock_ns(const struct replica_host *host)
{
    const struct clock *clock = &host->config.io->clock;
    return clock->monotonic_ns(clock->ctx);
}

uint64_t host_lease_ms(const struct replica_host *host)
{
    return host->now_mono_ms + (host_clock_ns(host) - host->ticked_ns) / 1000000;
}

static void checkpoint_done(void *ctx, enum err err)
{
    (void)err; /* whoever needed it looks again */
    struct replica_host *host = ctx;
    ASSERT(host->catchup.checkpointing);
    host->catchup.checkpointing = false;
}

void host_want_checkpoint(struct replica_host *host)
{
    if (host->catchup.checkpointing) return;
    host->catchup.checkpointing = true;
    engine_checkpoint(host->engine, checkpoint_done, host);
}

void host_start_reads(struct replica_host *host)
{
    for (uint32_t i = 0; i < host->turn.reading_count; i++) {
        struct group *group = host->groups[host->turn.reading[i]];
        group->reading = false;
        group_start_read(group);
    }
    host->turn.reading_count = 0;
}

/* Returns whether spare followers get their entries in this turn, and then marks the groups that may have some. */
static bool begin_batch(struct replica_host *host)
{
    struct host_turn *turn = &host->turn;
    if (host->now_ns < turn->batch_due_ns && turn->batch_bytes + host->proposals.bytes < BATCH_BYTES)
        return false;
    for (uint32_t i = 0; i < host->group_slots && turn->has_unsent; i++) {
        if (host->groups[i] != NULL && host->groups[i]->leading) group_mark_dirty(host->groups[i]);
    }
    if (turn->dirty_count > 0) turn->batch_due_ns = host->now_ns + BATCH_NS;
    turn->has_unsent = false;
    return true;
}

/* Each follower that a commit needs has yet to acknowledge an append. A further one would only wait for its write. */
static bool followers_are_busy(const struct group *group)
{
    const struct raft *raft = &group->raft;
    for (uint32_t i = 0; i < raft->progress_count; i++) {
        const struct raft_progress *peer = &raft->progress[i];
        if (peer->inflight_count == 0 && !catchup_may_wait(group, peer->node)) return false;
    }
    return raft->role == RAFT_LEADER && raft->progress_count > 0;
}

void host_send_dirty(struct replica_host *host)
{
    bool to_all = begin_batch(host);
    /* a record would only wait for the write in flight, and its entries can take more meanwhile */
    bool is_writing = wal_in_flight(engine_wal(host->engine));
    uint32_t kept = 0;
    if (!is_writing) proposals_log(host);
    for (uint32_t i = 0; i < host->turn.dirty_count && !host->failed; i++) {
        struct group *group = host->groups[host->turn.dirty[i]];
        ASSERT(group != NULL && group->dirty);
        group->dirty = is_writing && !to_all && followers_are_busy(group);
        if (group->dirty) {
            host->turn.dirty[kept++] = group->id;
        } else {
            catchup_send(group, to_all);
        }
    }
    host->turn.dirty_count = kept;
    if (to_all) host->turn.batch_bytes = 0;
}

/* A follower that no commit needs gets entries that are already committed. If it applied them at once, the loop would
 * wait for the pages that they patch. So such a group stays in the list until the reader has those pages. */
void host_apply_committed(struct replica_host *host)
{
    uint32_t kept = 0;
    while (host->turn.applying_count > kept && !host->failed) {
        uint16_t *last = &host->turn.applying[host->turn.applying_count - 1];
        struct group *group = host->groups[*last];
        ASSERT(group != NULL && group->applying);
        group->awaits_patch_read = !engine_has_read(host->engine, group->patch_read);
        if (group->awaits_patch_read) {
            *last = host->turn.applying[kept];
            host->turn.applying[kept++] = group->id;
            continue;
        }
        host->turn.applying_count--;
        group->applying = false;
        group_apply(group);
    }
    if (kept == 0) host->turn.patched_bytes = 0;
}

struct member_label host_label(struct replica_host *host, uint16_t number)
{
    return host->config.hooks->label(host, number);
}

uint64_t host_log_stalled_ms(const struct replica_host *host)
{
    const struct durable_mark *oldest = RING_FIRST(&host->log.marks);
    if (oldest == NULL) return 0;
    /* a large transaction takes many writes, so there only the current one counts */
    return host->now_mono_ms -
        (oldest->logged_ms > host->log.partial_ms ? oldest->logged_ms : host->log.partial_ms);
}

/* Another's disk may have the room that this one lacks: its followers would take what this leader refuses. */
static bool refuses_writes(const struct replica_host *host)
{
    if (host->log.refusing_since_ms == 0) return false;
    return host->log.refused_ms - host->log.refusing_since_ms >= SLOW_LOG_MS &&
        host->now_mono_ms - host->log.refused_ms < SLOW_LOG_MS;
}

/* With half of the followers behind their checkpoints, no other leader could commit a write either. */
static bool followers_have_room(struct group *group)
{
    const struct raft_config *config = &group->raft.config;
    struct replica_host *host = group->host;
    uint32_t behind = 0;
    for (uint32_t i = 0; i < config->voter_count; i++) {
        uint16_t voter = config->voters[i];
        behind += voter != host->config.number && host->config.hooks->is_behind(host, voter);
    }
    return 2 * behind + 1 < config->voter_count;
}

/* A leader whose disk takes nothing hands over or, at last, steps down. */
static void watch_disk(struct group *group, uint64_t stalled_ms)
{
    const struct raft *raft = &group->raft;
    if (raft->role != RAFT_LEADER || raft_is_sole_voter(raft) || raft->transfer_to != 0) return;
    if (stalled_ms <= 2 * SLOW_LOG_MS) {
        (void)group_transfer(group, 0); /* if nobody suits now, somebody may in the next tick */
        return;
    }
    group_step_down(group);
}

/* Returns false if the node has failed. */
static bool tick_group(struct replica_host *host, uint32_t id)
{
    struct group *group = host->groups[id];
    if (group == NULL || host->at_rest[id]) return true;
    (void)group_tick(group);
    if (host_log_stalled_ms(host) >= SLOW_LOG_MS)
        watch_disk(group, host_log_stalled_ms(host));
    else if (refuses_writes(host) && followers_have_room(group))
        watch_disk(group, SLOW_LOG_MS);
    host->at_rest[id] = !host->failed && group->kept_from == 0 && raft_is_at_rest(&group->raft);
    return !host->failed;
}

/* With leases the replicas' time includes a long command, for which neither the disk nor a follower is to blame. */
static void excuse_busy_time(struct replica_host *host, uint64_t passed_ms)
{
    uint64_t ms = host->busy_ns / 1000000 < passed_ms ? host->busy_ns / 1000000 : passed_ms;
    host->busy_ns = 0;
    if (ms == 0 || !host->config.leases) return;
    for (size_t i = 0; i < host->log.marks.count; i++)
        RING_AT(&host->log.marks, i)->logged_ms += ms;
    for (uint32_t i = 0; i < host->group_slots; i++) {
        if (host->groups[i] != NULL) raft_postpone_quorum_check(&host->groups[i]->raft, ms);
    }
}

void host_tick(struct replica_host *host)
{
    proposals_log(host);
    if (host->turn.has_unsent || host->turn.dirty_count > 0) host->turn.batch_due_ns = 0;
    /* A process that was kept waiting does not count that time against its leaders; what they sent meanwhile was
     * taken in first. With leases time is time. */
    uint64_t passed_ms = (host->now_ns - host->ticked_ns) / 1000000;
    if (passed_ms == 0) return;
    host->ticked_ns += passed_ms * 1000000;
    if (passed_ms > TICK_LIMIT_MS && !host->config.leases) passed_ms = TICK_LIMIT_MS;
    host->now_mono_ms += passed_ms;
    excuse_busy_time(host, passed_ms);
    for (uint32_t i = group_awake(host, 0); i < host->group_slots; i = group_awake(host, i + 1)) {
        if (!tick_group(host, i)) return;
    }
    (void)tick_group(host, host->group_slots);
}
