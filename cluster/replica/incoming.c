#include <stdlib.h>

#include "cluster/replica/catchup_internal.h"

/* Snapshots of ranges that come in, and what follows from them: a store that is emptied for one has nothing that the
 * log on disk could go on from, until the snapshot is in and has brought it where it was. */

enum {
    INCOMING_MAX = 4,
    HOLD_MS = 20000,
    SILENT_MS = 3000, /* a sender that still leads repeats itself within two seconds */
};

struct incoming {
    uint16_t from;
    uint64_t id;
    struct install *install;
    struct range_meta meta;
    uint64_t taken; /* chunks given to the install */
    uint64_t total; /* of all; 0: not known yet */
    uint64_t whole_from;
    bool finishing;
    bool abandoned; /* the snapshot is dropped once the store's transaction has ended */
    struct chunk queued[WINDOW]; /* came, and the install has no room yet */
    uint64_t heard_ns;
    uint64_t term; /* this replica's, when the snapshot began */
    uint64_t begun_ms; /* of data that goes: by the core's time */
};

static void send_ack(struct replica_host *host, uint16_t to, uint16_t group, uint64_t id,
    uint64_t taken, enum ack_state state)
{
    uint64_t words[] = {id, taken, state};
    wire_send_words(host, to, NET_CONTROL, WIRE_SNAPSHOT_ACK, group, words, 3);
}

static void send_done(
    struct replica_host *host, uint16_t to, uint16_t group, uint64_t id, uint64_t index, bool done)
{
    uint64_t words[] = {id, index, done ? 1 : 0};
    wire_send_words(host, to, NET_CONTROL, WIRE_SNAPSHOT_DONE, group, words, 3);
}

void incoming_free(struct group *group)
{
    struct incoming *in = group->incoming;
    if (in == NULL) return;
    ASSERT(group->host->catchup.incoming_count > 0);
    group->incoming = NULL;
    group->host->catchup.incoming_count--;
    for (int i = 0; i < WINDOW; i++)
        buffer_deinit(&in->queued[i].bytes);
    install_close(in->install);
    free(in);
}

/* No more of it comes, or it cannot be taken: what the store had is gone, once an install has begun. */
static void incoming_give_up(struct group *group)
{
    bool begun = group->incoming->install != NULL;
    incoming_free(group);
    if (begun) group_set_health(group, HEALTH_EMPTIED);
}

/* As incoming_give_up(), but never blocks the loop on a transaction, which can take seconds. */
static void incoming_abandon(struct group *group)
{
    struct incoming *in = group->incoming;
    ASSERT(!in->finishing);
    in->abandoned = true;
    if (install_stop(in->install)) incoming_give_up(group);
}

static bool is_silent_for(const struct group *group, uint64_t ms)
{
    const struct incoming *in = group->incoming;
    return !in->finishing && group->host->now_ns - in->heard_ns > ms * 1000000;
}

static bool is_current(const struct incoming *in, uint16_t from, uint64_t id)
{
    return in != NULL && !in->abandoned && from == in->from && id == in->id;
}

/* A sender has one snapshot of a range for each peer, and its ids grow. */
static bool is_superseded(const struct incoming *in, uint16_t from, uint64_t id)
{
    return !in->finishing && from == in->from && id > in->id;
}

static bool has_new_leader(const struct group *group)
{
    const struct incoming *in = group->incoming;
    const struct raft *raft = &group->raft;
    return raft->term != in->term || (raft->leader != 0 && raft->leader != in->from);
}

/* Those that are complete only wait for the store, which limits what it takes. */
static bool has_place(const struct replica_host *host)
{
    uint32_t coming = 0;
    if (host->catchup.incoming_count < INCOMING_MAX) return true;
    for (uint32_t i = 0; i < host->group_slots; i++) {
        const struct group *group = host->groups[i];
        if (group != NULL && group->incoming != NULL && !group->incoming->finishing) coming++;
    }
    return coming < INCOMING_MAX;
}

static void incoming_add(struct group *group, struct incoming *in)
{
    ASSERT(group->incoming == NULL && group->apply_paused);
    group->incoming = in;
    group->host->catchup.incoming_count++;
}

/* The store has no longer what the log continues. */
static void store_emptied(struct group *group)
{
    ASSERT(group->raft.role != RAFT_LEADER && group->incoming != NULL);
    if (group->emptied_at < group->applied) group->emptied_at = group->applied;
    engine_checkpoint_forget(group->host->engine, group);
    bool faulty = health_is_faulty(group->health);
    group_set_health(group, faulty ? HEALTH_REPLACING : HEALTH_INSTALLING);
}

/* Stops applying entries, for a snapshot at `index`. False: the memtables still have data of the range, which a
 * checkpoint would write over the snapshot later; that checkpoint is started now. */
static bool pause_for_install(struct group *group, uint64_t index)
{
    struct replica_host *host = group->host;
    group->apply_paused = true;
    group->paused_ns = host->now_ns;
    group->paused_for = index;
    if (!engine_range_in_memory(host->engine, group->id)) return true;
    host_want_checkpoint(host);
    return false;
}

static struct range_meta meta_of_votes(const struct group *group)
{
    return (struct range_meta){
        .hard_term = group->raft.term, .vote = group->raft.vote, .flags = RANGE_META_INSTALLING};
}

void catchup_note_loss(const struct group *group, struct range_meta *meta)
{
    uint64_t had = group->raft.last > group->whole_from ? group->raft.last : group->whole_from;
    ASSERT(had >= group->applied);
    meta->flags |= RANGE_META_VOTE_SUSPENDED;
    if (meta->whole_from < had) meta->whole_from = had;
}

/* An emptied replica has forgotten its log. What was in it last is kept where the rolling hash of its data would be. */
static bool has_lost_log(const struct group *group)
{
    return !health_trusts_data(group->health) && group->raft.last == 0;
}

static void note_last_entry(const struct group *group, struct range_meta *meta)
{
    bool lost = has_lost_log(group);
    meta->whole_from = lost ? group->whole_from : group->raft.last;
    meta->hash = lost ? group->hash : raft_term_at(&group->raft, group->raft.last);
}

bool catchup_may_vote(const struct group *group, const struct raft_message *message)
{
    bool asks = message->type == RAFT_VOTE || message->type == RAFT_PREVOTE;
    if (!asks || !has_lost_log(group) || group->whole_from == 0) return true;
    if (message->log_term != group->hash) return message->log_term > group->hash;
    return message->index >= group->whole_from;
}

/* No leader's data is of a state that contradicts itself or what is committed here: the core could not go on there. */
static bool is_possible(const struct raft *raft, const struct range_meta *meta)
{
    if (meta->index == UINT64_MAX || meta->config_index > meta->index) return false;
    if (meta->index > 0 && meta->term == 0) return false;
    bool known = meta->index <= raft->commit && meta->index + 1 >= raft->first;
    return !known || raft_term_at(raft, meta->index) == meta->term;
}

static void on_installed(void *ctx, enum err result)
{
    struct group *group = ctx;
    struct replica_host *host = group->host;
    struct incoming *in = group->incoming;
    ASSERT(in != NULL);
    ASSERT_IF(result == OK, in->finishing);
    struct range_meta meta = in->meta;
    uint64_t id = in->id, whole_from = in->whole_from;
    uint16_t from = in->from;
    struct raft_config config = {0};
    if (result == OK && meta.config_size > 0)
        result = raft_config_decode(bytes_of(meta.config, meta.config_size), &config);
    /* more may have been committed since it began */
    if (result == OK && !is_possible(&group->raft, &meta)) result = ERR_CORRUPT;
    if (result != OK) {
        log_warn(
            "a snapshot could not be installed", "range=%u error=%s", group->id, err_name(result));
        incoming_give_up(group);
        send_done(host, from, group->id, id, 0, false);
        return;
    }
    incoming_free(group);
    send_done(host, from, group->id, id, meta.index, true);
    host->stats.snapshots_received++;
    group_installed(group, &meta, &config, whole_from);
}

static void finish_if_whole(struct group *group)
{
    struct incoming *in = group->incoming;
    if (in->finishing || in->total == 0 || in->taken + 1 != in->total) return;
    ASSERT(in->install != NULL && health_is_filled(group->health));
    in->finishing = true;
    for (int i = 0; i < WINDOW; i++)
        buffer_deinit(&in->queued[i].bytes);
    struct range_meta meta = in->meta;
    meta.hard_term = group->raft.term;
    meta.vote = group->raft.vote;
    meta.whole_from = in->whole_from;
    meta.flags = 0;
    if (group->vote_suspended) {
        meta.flags = RANGE_META_VOTE_SUSPENDED;
        if (group->whole_from > meta.whole_from) meta.whole_from = group->whole_from;
    }
    if (meta.index < group->emptied_at) catchup_note_loss(group, &meta);
    install_finish(in->install, &meta);
}

/* Gives the install the next chunk. False: there is no room for it now, it was damaged and comes again, or the snapshot
 * is given up. */
static bool incoming_give(struct group *group, struct bytes chunk, bool *full_out)
{
    struct incoming *in = group->incoming;
    enum err err = install_add(in->install, chunk);
    *full_out = err == ERR_AGAIN;
    if (err == OK) in->taken++;
    if (err == OK || err == ERR_AGAIN || err == ERR_CORRUPT) return err == OK;
    send_ack(group->host, in->from, group->id, in->id, in->taken, ACK_FAILED);
    incoming_give_up(group);
    return false;
}

/* gives queued chunks to the install, in order */
static void incoming_pump(struct group *group, uint64_t before)
{
    struct incoming *in = group->incoming;
    ASSERT(in != NULL && in->install != NULL);
    for (;;) {
        struct chunk *chunk = &in->queued[(in->taken + 1) % WINDOW];
        if (chunk->number != in->taken + 1) break;
        bool full;
        bool given = incoming_give(group, buffer_view(&chunk->bytes), &full);
        if (group->incoming == NULL) return;
        if (full) break;
        chunk->number = 0;
        buffer_reset(&chunk->bytes, SNAPSHOT_CHUNK_MAX);
        if (!given) break;
    }
    if (in->taken != before)
        send_ack(group->host, in->from, group->id, in->id, in->taken, ACK_GOING);
    finish_if_whole(group);
}

static void on_refilled(void *ctx, enum err err)
{
    struct group *group = ctx;
    if (group->health == HEALTH_AWAITING_CHECKPOINT) {
        /* the next tick asks again */
        group_set_health(group, err == OK ? HEALTH_WHOLE : HEALTH_AWAITING_LOG);
    } else {
        /* the data was given up meanwhile, but no snapshot has begun: then nobody would have called */
        ASSERT(group->health == HEALTH_EMPTIED);
        if (err == OK) group_set_health(group, HEALTH_AWAITING_SNAPSHOT);
    }
}

/* The snapshot was older than what this replica had, and the log in memory has brought it there again: after a
 * checkpoint the log on disk continues the store as before. */
static void incoming_refill(struct group *group)
{
    if (group->health != HEALTH_AWAITING_LOG || group->applied < group->emptied_at) return;
    group_set_health(group, HEALTH_AWAITING_CHECKPOINT);
    ASSERT(group->incoming == NULL);
    engine_checkpoint(group->host->engine, on_refilled, group);
}

void incoming_on_begin(struct replica_host *host, uint16_t from, const struct message *message)
{
    struct range_meta meta;
    uint64_t id = load_u64(message->body.at);
    if (range_meta_decode(bytes_of(message->body.at + 8, message->body.size - 8), &meta) != OK) {
        wire_dropped(host, NODE_DROP_MALFORMED);
        return;
    }
    hybrid_clock_heard(&host->clock, meta.time_ms);
    struct group *group = group_make(host, message->group);
    if (group == NULL || !is_possible(&group->raft, &meta)) {
        wire_dropped(host, group == NULL ? NODE_DROP_NO_MEMORY : NODE_DROP_MALFORMED);
        return;
    }
    if (group->raft.role == RAFT_LEADER) return;
    struct incoming *in = group->incoming;
    if (is_current(in, from, id)) {
        send_ack(host, from, group->id, id, in->taken, ACK_GOING);
        return;
    }
    if (meta.index <= group->applied && !health_is_faulty(group->health)) {
        send_done(host, from, group->id, id, group->applied, true);
        return;
    }
    if (in != NULL && !is_superseded(in, from, id) && !is_silent_for(group, SILENT_MS)) {
        send_ack(host, from, group->id, id, 0, ACK_BUSY);
        return;
    }
    if (in != NULL) incoming_abandon(group);
    if (group->incoming != NULL || !has_place(host) || !pause_for_install(group, meta.index)) {
        send_ack(host, from, group->id, id, 0, ACK_BUSY);
        return;
    }
    in = calloc(1, sizeof *in);
    if (in == NULL) {
        wire_dropped(host, NODE_DROP_NO_MEMORY);
        return;
    }
    in->from = from;
    in->id = id;
    in->meta = meta;
    in->heard_ns = host->now_ns;
    in->term = group->raft.term;
    incoming_add(group, in);
    struct range_meta votes = meta_of_votes(group);
    /* A crash in the middle costs this replica its log. What is beyond all it ever had is committed by a majority
     * without it: then it may vote, but as if it still had its log. Else it might elect one of a former configuration,
     * in which its vote counts too, that knows nothing of the present one. */
    bool matters =
        group->vote_suspended || meta.index <= group->raft.last || meta.index <= group->whole_from;
    if (matters) catchup_note_loss(group, &votes);
    if (!matters) note_last_entry(group, &votes);
    enum err err =
        install_begin(host->engine, group->id, &votes, on_installed, group, &in->install);
    if (err != OK) {
        incoming_free(group);
        send_ack(host, from, group->id, id, 0, err == ERR_AGAIN ? ACK_BUSY : ACK_FAILED);
        return;
    }
    store_emptied(group);
    send_ack(host, from, group->id, id, 0, ACK_GOING);
}

/* What a chunk or an end belongs to. If an earlier process began it, the sender begins anew. */
static struct incoming *incoming_of(
    struct replica_host *host, uint16_t from, const struct message *message)
{
    uint64_t id = load_u64(message->body.at);
    const struct group *group = host->groups[message->group];
    struct incoming *in = group == NULL ? NULL : group->incoming;
    if (is_current(in, from, id)) {
        in->heard_ns = host->now_ns;
        return in;
    }
    send_ack(host, from, (uint16_t)message->group, id, 0, ACK_FAILED);
    return NULL;
}

void incoming_on_chunk(struct replica_host *host, uint16_t from, const struct message *message)
{
    struct incoming *in = incoming_of(host, from, message);
    if (in == NULL) return;
    struct group *group = host->groups[message->group];
    uint64_t number = load_u64(message->body.at + 8);
    struct chunk *chunk = &in->queued[number % WINDOW];
    /* without a reply, the sender would take a slow store for a dead node, and start again */
    bool awaits_store = number == in->taken + 1 && chunk->number == number;
    if (number <= in->taken || awaits_store) {
        send_ack(host, from, group->id, in->id, in->taken, ACK_GOING);
        return;
    }
    if (number > in->taken + WINDOW) return;
    struct bytes bytes = bytes_of(message->body.at + 16, message->body.size - 16);
    uint64_t before = in->taken;
    if (chunk->number != number) {
        ASSERT(chunk->number == 0); /* the install has taken what was here */
        bool full = number != in->taken + 1;
        if (!full && !incoming_give(group, bytes, &full) && !full) return;
        if (full) {
            buffer_reset(&chunk->bytes, SNAPSHOT_CHUNK_MAX);
            if (buffer_append(&chunk->bytes, bytes.at, bytes.size) != OK) return;
            chunk->number = number;
        }
    }
    incoming_pump(group, before);
}

void incoming_on_end(struct replica_host *host, uint16_t from, const struct message *message)
{
    struct incoming *in = incoming_of(host, from, message);
    if (in == NULL) return;
    /* asked again: it is still being written */
    if (in->finishing) send_ack(host, from, (uint16_t)message->group, in->id, in->taken, ACK_GOING);
    in->total = load_u64(message->body.at + 8) + 1;
    in->whole_from = load_u64(message->body.at + 16);
    finish_if_whole(host->groups[message->group]);
}

double catchup_progress(const struct group *group)
{
    const struct incoming *in = group->incoming;
    if (in == NULL) return health_trusts_data(group->health) ? 1 : 0;
    if (in->total > 0) return (double)in->taken / (double)in->total;
    /* how many chunks there will be is known at the end only */
    return 1 - 1 / (1 + (double)in->taken / 16);
}

/* ---- leaving a range ---- */

/* A replica anew in its place, which knows how far the old one had come: it has no vote before it is there again. If
 * the old one had nothing there is nothing to wait for. */
static void start_anew(struct group *group, uint64_t whole_from)
{
    struct replica_host *host = group->host;
    ASSERT(group->raft.role == RAFT_FOLLOWER && group->incoming == NULL);
    struct raft_restore restore = {.term = group->raft.term, .vote = group->raft.vote, .first = 1};
    uint16_t id = group->id;
    group_forget(group, 1);
    bool dirty = group->dirty, reading = group->reading, applying = group->applying;
    host->groups[id] = NULL;
    engine_checkpoint_forget(host->engine, group);
    group_free(group);
    group = group_create(host, id, &restore);
    if (group == NULL) host_fail(host, "no memory for a range");
    if (group == NULL) return;
    group->dirty = dirty;
    group->reading = reading;
    group->applying = applying;
    if (whole_from > 0) group_suspend_vote(group, whole_from);
}

/* Whoever was taken in again meanwhile keeps its log, for the leader may count on it, and wants a snapshot. */
static void on_dropped(void *ctx, enum err result)
{
    struct group *group = ctx;
    ASSERT(group->incoming != NULL && group->incoming->finishing);
    uint64_t whole_from = group->incoming->whole_from, begun_ms = group->incoming->begun_ms;
    incoming_give_up(group);
    /* its leader may have gone since, or only the connection to it */
    bool taken_in = group->raft.leader != 0 || group->raft.heard_ms > begun_ms;
    if (result != OK || taken_in) return;
    log_info("this node no longer holds the range", "range=%u", group->id);
    start_anew(group, whole_from);
}

/* A snapshot without anything in it empties the store, in another thread: a large range takes seconds. */
void catchup_drop_data(struct group *group)
{
    struct replica_host *host = group->host;
    ASSERT(group->id != META_RANGE && group->raft.role != RAFT_LEADER);
    if (group->incoming != NULL || !pause_for_install(group, UINT64_MAX)) return;
    struct incoming *in = calloc(1, sizeof *in);
    if (in == NULL) return;
    /* Without its log it would vote for one that a majority has left behind: so it votes no more
     * until, as a replica anew, it has applied what it had. */
    struct range_meta votes = meta_of_votes(group);
    catchup_note_loss(group, &votes);
    incoming_add(group, in);
    in->whole_from = votes.whole_from;
    in->begun_ms = host->now_mono_ms;
    in->finishing = true;
    if (install_begin(host->engine, group->id, &votes, on_dropped, group, &in->install) != OK) {
        incoming_free(group);
        return;
    }
    store_emptied(group);
    votes.flags &= (uint16_t)~RANGE_META_INSTALLING;
    install_finish(in->install, &votes);
}

/* ---- turns ---- */

/* What is in memory must follow the snapshot without a gap: older entries of the log may be gone. */
static void incoming_ask(struct group *group)
{
    ASSERT(!health_trusts_data(group->health));
    ASSERT(group->raft.leader != group->host->config.number);
    uint8_t *at =
        wire_add(group->host, group->raft.leader, NET_CONTROL, WIRE_SNAPSHOT_WANTED, group->id, 8);
    if (at != NULL) store_u64(at, group->entries.first - 1);
}

void incoming_turn(struct replica_host *host)
{
    for (uint32_t i = 0; i < host->group_slots && host->catchup.incoming_count > 0; i++) {
        struct group *group = host->groups[i];
        if (group == NULL || group->incoming == NULL || group->incoming->install == NULL) continue;
        if (group->incoming->abandoned) {
            incoming_abandon(group);
        } else {
            incoming_pump(group, group->incoming->taken);
        }
    }
}

void incoming_tick(struct group *group)
{
    const struct replica_host *host = group->host;
    bool idle = group->incoming == NULL;
    /* If the entries come after all, the leader does not offer the snapshot again. They may fill the memory first. */
    bool is_full = group->raft.commit > group->applied && group->entries.bytes > host->cache.max;
    bool needless =
        !health_is_faulty(group->health) && (group->raft.commit >= group->paused_for || is_full);
    if (idle && group->apply_paused &&
        (needless || host->now_ns - group->paused_ns > (uint64_t)HOLD_MS * 1000000)) {
        group_resume(group);
    }
    /* A new leader may find this replica's log long enough, and then offers no snapshot of its own. */
    if (!idle && is_silent_for(group, has_new_leader(group) ? SILENT_MS : GIVE_UP_MS))
        incoming_abandon(group);
    bool waits = idle && !health_trusts_data(group->health);
    if (waits && group->raft.leader != 0) incoming_ask(group);
    incoming_refill(group);
}

void incoming_postpone(struct replica_host *host, uint16_t member, uint64_t ns)
{
    for (uint32_t i = 0; i < host->group_slots && host->catchup.incoming_count > 0; i++) {
        struct incoming *in = host->groups[i] != NULL ? host->groups[i]->incoming : NULL;
        if (in != NULL && (member == 0 || member == in->from)) host_postpone(host, &in->heard_ns, ns);
    }
}
