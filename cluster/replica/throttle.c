#include "cluster/replica/throttle.h"

#include <stdlib.h>

#include "cluster/replica/catchup_internal.h"

/* Three rules decide when writers are held.
 *
 * The WAL rule. The WAL keeps at most half of its budget for replicas. The room that is left of that half, divided by
 * the time that the catch-up still needs, is the rate at which the WAL may grow. A token bucket enforces the lowest
 * such rate. All ranges share the WAL, also those that other nodes lead, so the hold names every busy range.
 * The bucket counts bytes, not time as base/rate.h does: the rate is planned anew ten times a second, and bytes that
 * were logged at a lower rate must not go on costing the time of that rate.
 *
 * The lag rule. While a replica replays the log, its range may get one new entry for every two that the replica takes.
 *
 * The checkpoint rule. A replica's active memtable must last until its checkpoint ends: engine_pace_ms().
 *
 * No rule applies to a replica that makes no progress, and every hold expires by itself. So a dead, stalled or
 * paused receiver costs at most its own snapshot. */

enum {
    PLAN_MS = 100,
    HOLD_MIN_MS = 10,
    HOLD_MAX_MS = 200, /* of one message */
    LAG_HOLD_MS = 40,
    DEBT_MAX_MS = 10000, /* then writers get a turn, whatever else fills the WAL */
    STALL_MS = 3000, /* without progress: the WAL rule ends */
    LAG_STALL_MS = 500, /* likewise for the lag rule, which stops writers altogether */
    GRACE_MS = 2000, /* most replays end by themselves within this time */
    MARGIN_S = 2, /* added to every estimate of time */
    WRITTEN_MS = 500, /* a range without an entry for so long is not held for a checkpoint */
    ACTIVE_MS = 3000,
    LOG_EVERY_MS = 60000,
    HOLD_HEAD = 8,
    HOLD_TAIL = 2,
    /* Parts of the WAL that is kept for replicas: */
    START_PART = 4, /* must be free for a snapshot to begin */
    RESERVE_PART = 8, /* is left for the replay after the snapshot */
    FLOOR_PART =
        16, /* is granted to writers over a whole copy, even if the snapshot is lost by that */
    CHECKPOINT_PART = 32, /* may be written each second while a snapshot waits for a checkpoint */
    /* A range is busy if it has logged at least this part of the mean. */
    BUSY_PART = 4,
    BURST_PART = 16, /* of the room */
};

/* A replica that is catching up with a range that this node leads. */
struct laggard {
    struct list_link link;
    uint16_t range, peer;
    uint64_t match, progress_ns; /* the newest entry that it has, and since when */
    uint64_t replay_ns, replay_match; /* when it began to replay the log, and from where */
    uint64_t last; /* of the leader's log, at the last turn */
    int64_t credit; /* of the lag rule, in half entries */
};

static struct throttle *throttle_of(struct replica_host *host)
{
    return &host->catchup.throttle;
}

static uint64_t ms_since(const struct replica_host *host, uint64_t then_ns)
{
    return (host->now_ns - then_ns) / 1000000;
}

static uint64_t kept_max(const struct replica_host *host)
{
    return wal_kept_max(engine_wal(host->engine));
}

/* Bytes that can be logged before the WAL drops the entry after `index`. It keeps every entry that is not applied. */
static uint64_t room_after(const struct group *group, uint64_t index)
{
    if (index >= group->applied) return kept_max(group->host);
    lsn_t lsn = entries_lsn(&group->entries, index + 1);
    return lsn == 0 ? 0 : wal_room_keeping(engine_wal(group->host->engine), lsn);
}

static struct laggard *find(const struct group *group, uint16_t peer)
{
    LIST_EACH (&group->host->catchup.throttle.laggards, struct laggard, link, laggard) {
        if (laggard->range == group->id && laggard->peer == peer) return laggard;
    }
    return NULL;
}

bool throttle_may_snapshot(struct group *group, uint64_t index)
{
    struct replica_host *host = group->host;
    /* on a full disk the WAL keeps nothing for replicas, and waiting would not change that */
    if (wal_is_starved(engine_wal(host->engine))) return true;
    if (room_after(group, index) >= kept_max(host) / START_PART) return true;
    host_want_checkpoint(host);
    throttle_of(host)->awaits_checkpoint = true;
    return false;
}

static void restart_replay(struct laggard *laggard, uint64_t now_ns)
{
    laggard->replay_ns = laggard->progress_ns = now_ns;
    laggard->replay_match = laggard->match;
    laggard->credit = 0;
}

void throttle_follow(struct group *group, uint16_t peer)
{
    if (group->id == META_RANGE || find(group, peer) != NULL) return;
    struct laggard *laggard = calloc(1, sizeof *laggard);
    if (laggard == NULL) return; /* the catch-up goes on without protection */
    laggard->range = group->id;
    laggard->peer = peer;
    laggard->match = raft_progress_of(&group->raft, peer)->match;
    restart_replay(laggard, group->host->now_ns);
    list_append(&throttle_of(group->host)->laggards, &laggard->link);
}

bool throttle_follows(const struct group *group, uint16_t peer)
{
    return find(group, peer) != NULL;
}

/* ---- holds ---- */

void throttle_on_hold(struct replica_host *host, struct bytes body)
{
    uint32_t ms = load_u32(body.at), count = load_u32(body.at + 4);
    if (count > (body.size - HOLD_HEAD) / 2) {
        wire_dropped(host, NODE_DROP_MALFORMED);
        return;
    }
    uint64_t *held = throttle_of(host)->held_until_ns;
    uint64_t until_ns = host->now_ns + (uint64_t)(ms < HOLD_MAX_MS ? ms : HOLD_MAX_MS) * 1000000;
    struct bytes tail = bytes_skip(body, HOLD_HEAD + 2 * (size_t)count);
    bool is_for_checkpoint = tail.size >= HOLD_TAIL && load_u16(tail.at) == THROTTLE_CHECKPOINT;
    if (held[0] < until_ns)
        throttle_of(host)->held_for = is_for_checkpoint ? THROTTLE_CHECKPOINT : THROTTLE_REPLICA;
    for (size_t i = 0; i < count; i++) {
        uint16_t range = load_u16(body.at + HOLD_HEAD + 2 * i);
        if (range > host->group_slots) continue;
        if (held[range] < until_ns) held[range] = until_ns;
        if (held[0] < until_ns) held[0] = until_ns;
    }
}

static void log_reason(const struct replica_host *host, enum throttle_reason reason)
{
    if (reason == THROTTLE_CHECKPOINT) {
        log_warn("writes are slowed because checkpoints cannot store them any faster; raise "
                 "--memory, or use a faster disk",
            "node=%s", host->config.name);
    } else {
        log_info("writes are slowed so that a replica or a bucket's new copy can catch up; a "
                 "replica slows them less with a higher `duramen move limit` or --log-bytes",
            "node=%s", host->config.name);
    }
}

/* `body` has `count` ranges between room for its head and tail. Returns when to send it again, before it expires. */
static uint64_t hold(struct replica_host *host, enum throttle_reason reason, uint8_t *body,
    uint32_t count, uint32_t ms)
{
    struct throttle_holds *holds = &throttle_of(host)->holds[reason];
    struct bytes message = bytes_of(body, HOLD_HEAD + 2 * (size_t)count + HOLD_TAIL);
    store_u32(body, ms);
    store_u32(body + 4, count);
    store_u16(body + message.size - HOLD_TAIL, (uint16_t)reason);
    if (host->config.hooks->hold(host, message) || reason == THROTTLE_CHECKPOINT) {
        throttle_on_hold(host, message);
        holds->asked_ns = host->now_ns;
        if (holds->logged_ns == 0 || ms_since(host, holds->logged_ns) > LOG_EVERY_MS) {
            holds->logged_ns = host->now_ns;
            log_reason(host, reason);
        }
    }
    return host->now_ns + (uint64_t)ms * 1000000 / 2;
}

bool throttle_is_active(const struct replica_host *host, enum throttle_reason reason)
{
    uint64_t asked_ns = host->catchup.throttle.holds[reason].asked_ns;
    return asked_ns != 0 && ms_since(host, asked_ns) < ACTIVE_MS;
}

/* ---- the checkpoint rule ---- */

/* The memtable of a replica that is catching up fills with old writes, which no hold could slow. */
static bool is_written_by_clients(const struct group *group)
{
    return group != NULL && ms_since(group->host, group->logged_ns) < WRITTEN_MS &&
        (group->leading ||
            (!group->lags &&
                raft_config_is_voter(&group->raft.config, group->host->config.number)));
}

static void pace_for_checkpoint(struct replica_host *host)
{
    uint32_t ms = engine_pace_ms(host->engine), count = 0;
    if (ms < HOLD_MIN_MS || host->now_ns < throttle_of(host)->paced_ns) return;
    uint8_t *body = malloc(HOLD_HEAD + 2 * (size_t)host->group_slots + HOLD_TAIL);
    for (uint32_t i = META_RANGE + 1; body != NULL && i <= host->group_slots; i++) {
        if (is_written_by_clients(host->groups[i]))
            store_u16(body + HOLD_HEAD + 2 * (size_t)count++, (uint16_t)i);
    }
    if (count > 0) {
        throttle_of(host)->paced_ns =
            hold(host, THROTTLE_CHECKPOINT, body, count, ms < HOLD_MAX_MS ? ms : HOLD_MAX_MS);
    }
    free(body);
}

/* ---- the lag rule ---- */

static void hold_range(struct group *group)
{
    uint8_t body[HOLD_HEAD + 2 + HOLD_TAIL];
    if (group->host->now_ns < group->hold_renew_ns) return;
    store_u16(body + HOLD_HEAD, group->id);
    group->hold_renew_ns = hold(group->host, THROTTLE_REPLICA, body, 1, LAG_HOLD_MS);
}

void throttle_hold_range(struct group *group, uint64_t progress_ns)
{
    if (group->host->now_ns <= progress_ns + (uint64_t)LAG_STALL_MS * 1000000) hold_range(group);
}

/* Updates what is known of the replica and applies the lag rule. False: the replica needs no more help. */
static bool follow(struct replica_host *host, struct laggard *laggard)
{
    struct group *group = host->groups[laggard->range];
    if (group == NULL || group->raft.role != RAFT_LEADER) return false;
    const struct raft_progress *progress = raft_progress_of(&group->raft, laggard->peer);
    if (progress == NULL) return false;
    int64_t taken = (int64_t)(progress->match - laggard->match);
    int64_t added = (int64_t)(group->raft.last - laggard->last);
    laggard->match = progress->match;
    laggard->last = group->raft.last;
    struct outgoing_state copy;
    if (outgoing_state(host, group->id, laggard->peer, &copy)) {
        restart_replay(laggard, host->now_ns);
        return true;
    }
    if (progress->next < group->raft.first) return false; /* it needs another snapshot */
    if (progress->match + THROTTLE_CAUGHT_UP >= group->raft.last &&
        progress->next >= group->entries.first) {
        restart_replay(laggard, host->now_ns);
        return !raft_config_is_voter(&group->raft.config, laggard->peer);
    }
    if (taken < 0) restart_replay(laggard, host->now_ns); /* the peer was restarted */
    if (taken > 0 || moves_is_paced_now(group, laggard->peer)) laggard->progress_ns = host->now_ns;
    /* the move's limit decides how fast the replica gets the entries from before the move */
    if (moves_is_filling(group, progress)) return true;
    uint64_t idle_ms = ms_since(host, laggard->progress_ns);
    if (idle_ms > LAG_STALL_MS || ms_since(host, laggard->replay_ns) < GRACE_MS)
        return idle_ms < GIVE_UP_MS;
    laggard->credit += taken - 2 * added;
    if (laggard->credit < 0) hold_range(group);
    return true;
}

/* ---- the WAL rule ---- */

/* How much the WAL may grow within what time. No bytes: this catch-up sets no limit. */
struct allowance {
    double bytes, seconds;
};

/* `left`: bytes of all snapshots under way, which share the node's speed. */
static struct allowance allowance_of_copy(const struct group *group, const struct laggard *laggard,
    const struct outgoing_state *copy, uint64_t left)
{
    const struct replica_host *host = group->host;
    /* a replica under repair may have entries beyond its snapshot */
    uint64_t has = laggard->match > copy->index ? laggard->match : copy->index;
    double kept = (double)kept_max(host), room = (double)room_after(group, has);
    if (!copy->running || room == 0 || ms_since(host, copy->progress_ns) > STALL_MS)
        return (struct allowance){0};
    uint64_t speed = moves_speed(host);
    double spare = room - kept / RESERVE_PART;
    double least = kept / FLOOR_PART * (double)(copy->left + SNAPSHOT_CHUNK_MAX) /
        (double)(copy->size + SNAPSHOT_CHUNK_MAX);
    return (struct allowance){.bytes = spare > least ? spare : least,
        .seconds = speed == 0 ? 0 : (double)left / (double)speed};
}

static struct allowance allowance_of_replay(
    const struct group *group, const struct laggard *laggard)
{
    const struct replica_host *host = group->host;
    uint64_t taken = laggard->match - laggard->replay_match;
    uint64_t lag = group->raft.last - laggard->match;
    if (ms_since(host, laggard->progress_ns) > STALL_MS ||
        laggard->match + 1 >= group->entries.first)
        return (struct allowance){0};
    double seconds = (double)ms_since(host, laggard->replay_ns) / 1000;
    return (struct allowance){.bytes = (double)room_after(group, laggard->match),
        .seconds = taken == 0 ? 0 : seconds * (double)lag / (double)taken};
}

static void limit_to(struct throttle *throttle, struct allowance allowance)
{
    double rate = allowance.bytes / (allowance.seconds + MARGIN_S);
    if (rate == 0 || (throttle->rate != 0 && throttle->rate <= rate)) return;
    throttle->rate = rate;
    throttle->burst = allowance.bytes / BURST_PART;
}

static void plan(struct replica_host *host)
{
    struct throttle *throttle = throttle_of(host);
    struct outgoing_state copy;
    uint64_t left = 0;
    throttle->planned_ns = host->now_ns;
    throttle->rate = 0;
    if (throttle->awaits_checkpoint) {
        double bytes = (double)kept_max(host) / CHECKPOINT_PART * MARGIN_S;
        limit_to(throttle, (struct allowance){.bytes = bytes});
    }
    /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): throttle_turn() unlinks a laggard before it frees it */
    LIST_EACH (&throttle->laggards, struct laggard, link, laggard) {
        if (outgoing_state(host, laggard->range, laggard->peer, &copy) && copy.running)
            left += copy.left;
    }
    LIST_EACH (&throttle->laggards, struct laggard, link, laggard) {
        const struct group *group = host->groups[laggard->range];
        bool copying = outgoing_state(host, laggard->range, laggard->peer, &copy);
        limit_to(throttle,
            copying ? allowance_of_copy(group, laggard, &copy, left)
                    : allowance_of_replay(group, laggard));
    }
}

/* Divides what each range has logged lately by 2 to the power of `shift`. */
static void age_logged(struct replica_host *host, unsigned shift)
{
    for (uint32_t i = META_RANGE + 1; i <= host->group_slots; i++) {
        if (host->groups[i] != NULL) host->groups[i]->logged_bytes >>= shift;
    }
}

static void hold_busy_ranges(struct replica_host *host, uint32_t ms)
{
    uint64_t total = 0;
    uint32_t writing = 0, count = 0;
    for (uint32_t i = META_RANGE + 1; i <= host->group_slots; i++) {
        if (host->groups[i] == NULL) continue;
        total += host->groups[i]->logged_bytes;
        writing += host->groups[i]->logged_bytes > 0;
    }
    uint8_t *body = writing == 0 ? NULL : malloc(HOLD_HEAD + 2 * (size_t)writing + HOLD_TAIL);
    if (body == NULL) return;
    for (uint32_t i = META_RANGE + 1; i <= host->group_slots; i++) {
        if (host->groups[i] != NULL && host->groups[i]->logged_bytes > total / writing / BUSY_PART)
            store_u16(body + HOLD_HEAD + 2 * (size_t)count++, (uint16_t)i);
    }
    throttle_of(host)->renew_ns = hold(host, THROTTLE_REPLICA, body, count, ms);
    free(body);
}

/* An upper bound. The bytes written would come too late: writers may be far ahead of a slow disk. */
static uint64_t bytes_appended(const struct replica_host *host)
{
    enum { RECORD_OVERHEAD = 32 };
    struct wal_stats stats;
    wal_stats(engine_wal(host->engine), &stats);
    return stats.payload_bytes + stats.last * RECORD_OVERHEAD + stats.batches * DISK_BLOCK;
}

static void enforce(struct replica_host *host, bool begins)
{
    struct throttle *throttle = throttle_of(host);
    uint64_t appended = bytes_appended(host);
    throttle->credit += throttle->rate * (double)(host->now_ns - throttle->credited_ns) / 1e9;
    if (begins || throttle->credit > throttle->burst) throttle->credit = throttle->burst;
    if (begins) age_logged(host, 63);
    uint64_t grown = begins ? 0 : appended - throttle->appended;
    throttle->credit -= (double)grown;
    throttle->appended = appended;
    throttle->credited_ns = host->now_ns;
    if (throttle->credit >= 0) {
        throttle->in_debt_ns = 0;
        return;
    }
    if (throttle->in_debt_ns == 0) {
        throttle->in_debt_ns = host->now_ns;
        age_logged(host, 1);
    }
    /* ranges that the last hold left out may have become busy */
    if (grown > 0 && ms_since(host, throttle->holds[THROTTLE_REPLICA].asked_ns) >= HOLD_MIN_MS)
        throttle->renew_ns = 0;
    if (ms_since(host, throttle->in_debt_ns) > DEBT_MAX_MS) {
        throttle->credit = 0;
    } else if (host->now_ns >= throttle->renew_ns) {
        double ms = HOLD_MIN_MS - 1000 * throttle->credit / throttle->rate;
        hold_busy_ranges(host, ms < HOLD_MAX_MS ? (uint32_t)ms : HOLD_MAX_MS);
    }
}

void throttle_turn(struct replica_host *host)
{
    struct throttle *throttle = throttle_of(host);
    bool limited = throttle->rate != 0;
    throttle->awaits_checkpoint = throttle->awaits_checkpoint && host->catchup.checkpointing;
    LIST_EACH (&throttle->laggards, struct laggard, link, laggard) {
        if (follow(host, laggard)) continue;
        list_remove(&laggard->link);
        free(laggard);
    }
    if (ms_since(host, throttle->planned_ns) >= PLAN_MS) plan(host);
    if (throttle->rate != 0) enforce(host, !limited);
    pace_for_checkpoint(host);
}

void throttle_free(struct replica_host *host)
{
    LIST_EACH (&throttle_of(host)->laggards, struct laggard, link, laggard) {
        list_remove(&laggard->link);
        free(laggard);
    }
}
