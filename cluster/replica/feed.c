#include <stdlib.h>

#include "base/progress.h"
#include "cluster/replica/catchup_internal.h"

/* Catching up by the log: what a peer lacks and memory has no more is read from it once for all ranges. So is what this
 * node itself has not applied yet.
 *
 * Reading goes on as long as some range takes what comes next. One whose window is full, because the peer is slow with
 * it, keeps what it has and misses the rest: it is read for again, later. */

enum {
    FEED_BYTES = 512 * 1024, /* per turn */
    FEED_NS = 1500000,
    FEED_IDLE_MS = 5000, /* without anything sent: who still needs something asks again */
    RUN_BYTES = 96 * 1024,
    RUN_ENTRIES = 512,
};

struct run {
    struct entry *entries[RUN_ENTRIES];
    uint32_t count, sent;
    size_t bytes;
};

struct feed_range {
    bool needs; /* the peer lacks entries that are in the log only */
    bool missed; /* the reader has gone past what comes next for it */
    struct run *run; /* NULL: none */
};

struct feed {
    struct list_link link;
    uint16_t peer;
    struct wal_reader *reader;
    lsn_t after;
    uint64_t moved_ns;
    struct feed_range ranges[]; /* by group */
};

static void run_clear(struct run *run)
{
    ASSERT(run->count <= RUN_ENTRIES && run->sent <= run->count);
    for (uint32_t i = 0; i < run->count; i++)
        free(run->entries[i]);
    run->count = run->sent = 0;
    run->bytes = 0;
}

static void feed_close_reader(struct feed *feed)
{
    if (feed->reader != NULL) wal_reader_close(feed->reader);
    feed->reader = NULL;
}

static void feed_free(struct replica_host *host, struct feed *feed)
{
    list_remove(&feed->link);
    feed_close_reader(feed);
    for (uint32_t i = 0; i < host->group_slots; i++) {
        if (feed->ranges[i].run != NULL) run_clear(feed->ranges[i].run);
        free(feed->ranges[i].run);
    }
    free(feed);
}

static struct feed *feed_of(struct replica_host *host, uint16_t peer)
{
    LIST_EACH (&host->catchup.feeds, struct feed, link, feed) {
        if (feed->peer == peer) return feed;
    }
    ASSERT(peer != host->config.number);
    struct feed *feed = calloc(1, sizeof *feed + host->group_slots * sizeof *feed->ranges);
    if (feed == NULL) return NULL;
    feed->peer = peer;
    list_prepend(&host->catchup.feeds, &feed->link);
    feed->moved_ns = host->now_ns;
    host->stats.log_catch_ups++;
    return feed;
}

void feed_want(struct group *group, uint16_t peer)
{
    struct feed *feed = feed_of(group->host, peer);
    if (feed != NULL) feed->ranges[group->id].needs = true;
}

/* The group still needs the log for this peer: it leads, and what comes next is not in memory. */
static bool still_needs(struct replica_host *host, struct feed *feed, uint32_t id)
{
    struct group *group = host->groups[id];
    if (!feed->ranges[id].needs) return false;
    feed->ranges[id].needs = false;
    if (group == NULL || group->raft.role != RAFT_LEADER) return false;
    const struct raft_progress *progress = raft_progress_of(&group->raft, feed->peer);
    if (progress == NULL || progress->state == RAFT_SNAPSHOT) return false;
    if (!moves_may_send(group, feed->peer)) return false; /* it will be wanted anew */
    if (progress->next >= group->entries.first || progress->next < group->raft.first) {
        group_mark_dirty(group);
        return false;
    }
    feed->ranges[id].needs = true;
    return true;
}

/* It has to hear from the peer before it can take more. */
static bool range_waits(struct replica_host *host, const struct feed *feed, uint32_t id)
{
    const struct run *run = feed->ranges[id].run;
    const struct raft_progress *progress = raft_progress_of(&host->groups[id]->raft, feed->peer);
    return (run != NULL && run->count > 0) ||
        (progress->state == RAFT_PROBE && progress->probe_sent);
}

/* Starts again from the first entry that some range could take. False: there is none. */
static bool feed_open(struct replica_host *host, struct feed *feed)
{
    ASSERT(feed->reader == NULL);
    lsn_t from = 0;
    for (uint32_t i = 0; i < host->group_slots; i++) {
        if (!still_needs(host, feed, i)) continue;
        if (range_waits(host, feed, i)) continue;
        feed->ranges[i].missed = false;
        struct group *group = host->groups[i];
        lsn_t lsn = entries_lsn(&group->entries, raft_progress_of(&group->raft, feed->peer)->next);
        if (lsn > host->log.trimmed && (from == 0 || lsn < from)) from = lsn;
    }
    if (from == 0) return false;
    feed->after = from - 1;
    return wal_reader_open(engine_wal(host->engine), from - 1, host->log.durable, &feed->reader) ==
        OK;
}

/* Sends what the window has room for; the rest waits. */
static void run_send(struct replica_host *host, struct feed *feed, uint32_t id)
{
    struct run *run = feed->ranges[id].run;
    struct group *group = host->groups[id];
    if (run == NULL || run->count == 0) return;
    if (group == NULL || group->raft.role != RAFT_LEADER) {
        run_clear(run);
        return;
    }
    const struct raft_progress *progress = raft_progress_of(&group->raft, feed->peer);
    ASSERT(run->sent < run->count); /* what was sent as a whole is cleared */
    while (progress != NULL && run->sent < run->count &&
        progress->next == run->entries[run->sent]->index) {
        struct raft_append append;
        if (!raft_append_next(&group->raft, feed->peer, &append)) return;
        /* the log view may have been cut short since the run was read: then only a snapshot helps */
        if (append.snapshot) break;
        run->sent +=
            group_send_run(group, &append, run->entries + run->sent, run->count - run->sent);
        feed->moved_ns = host->now_ns;
    }
    run_clear(run);
    (void)still_needs(host, feed, id);
}

static void runs_send(struct replica_host *host, struct feed *feed)
{
    for (uint32_t i = 0; i < host->group_slots; i++)
        run_send(host, feed, i);
}

static bool run_is_full(const struct run *run)
{
    return run->count == RUN_ENTRIES || run->bytes > RUN_BYTES;
}

static void feed_entry(
    struct replica_host *host, struct feed *feed, uint16_t id, const struct entry_record *record)
{
    if (id >= host->group_slots || !feed->ranges[id].needs || feed->ranges[id].missed) return;
    struct group *group = host->groups[id];
    if (group == NULL || group->raft.role != RAFT_LEADER) return;
    const struct raft_progress *progress = raft_progress_of(&group->raft, feed->peer);
    if (progress == NULL) return;
    struct run *run = feed->ranges[id].run;
    uint64_t expected =
        run != NULL && run->count > 0 ? run->entries[0]->index + run->count : progress->next;
    if (record->index >= group->entries.first ||
        record->term != raft_term_at(&group->raft, record->index))
        return;
    if (record->index > expected) feed->ranges[id].missed = true;
    if (record->index != expected) return;
    if (run == NULL) run = feed->ranges[id].run = calloc(1, sizeof *run);
    struct entry *entry = NULL;
    if (run != NULL && run->sent == 0 && !run_is_full(run))
        entry = entry_copy(record->index, record->term, record->kind, record->data);
    if (entry == NULL) {
        feed->ranges[id].missed = true;
        return;
    }
    run->entries[run->count++] = entry;
    run->bytes += entry->size + sizeof *entry;
    if (run_is_full(run)) run_send(host, feed, id);
}

static void feed_record(struct replica_host *host, struct feed *feed, struct wal_record record)
{
    struct entry_record entry;
    uint16_t id;
    feed->after = record.lsn;
    while (entry_record_next(&record, &id, &entry) == OK)
        feed_entry(host, feed, id, &entry);
}

/* Some range takes what comes next. */
static bool feed_is_read(struct replica_host *host, struct feed *feed)
{
    if (feed->reader == NULL) return false;
    for (uint32_t i = 0; i < host->group_slots; i++) {
        if (!feed->ranges[i].missed && still_needs(host, feed, i) && !range_waits(host, feed, i))
            return true;
    }
    return false;
}

/* Some range needs more, and will take it when the peer has answered. */
static bool feed_waits(struct replica_host *host, struct feed *feed)
{
    if (host->now_ns - feed->moved_ns > (uint64_t)FEED_IDLE_MS * 1000000) return false;
    for (uint32_t i = 0; i < host->group_slots; i++) {
        if (still_needs(host, feed, i)) return true;
    }
    return false;
}

/* one slice of reading; false: the feed has nothing more to do */
static bool feed_turn(struct replica_host *host, struct feed *feed)
{
    runs_send(host, feed);
    if (wire_queued(host, feed->peer, NET_DATA) > QUEUE_BYTES) return true;
    if (!feed_is_read(host, feed)) {
        feed_close_reader(feed);
        if (!feed_open(host, feed)) return feed_waits(host, feed);
    }
    uint64_t started_ns = host_clock_ns(host);
    size_t bytes = 0;
    while (bytes < FEED_BYTES) {
        struct wal_record record;
        enum err err = wal_reader_next(feed->reader, &record);
        if (err != OK) {
            runs_send(host, feed);
            feed_close_reader(feed);
            if (err != ERR_NOT_FOUND) {
                log_warn("the WAL cannot be read back to catch up a replica; check the disk",
                    "error=%s", err_name(err));
                return false;
            }
            return true; /* opened again from where it is still needed */
        }
        bytes += record.payload.size + 32;
        feed_record(host, feed, record);
        if (host_clock_ns(host) - started_ns > FEED_NS) break;
    }
    runs_send(host, feed);
    return true;
}

void feeds_turn(struct replica_host *host)
{
    LIST_EACH (&host->catchup.feeds, struct feed, link, feed) {
        lsn_t before = feed->after;
        if (!feed_turn(host, feed)) {
            feed_free(host, feed);
        } else if (feed->after != before && host->config.wake != NULL) {
            host->config.wake(host->config.ctx); /* goes on in the next turn */
        }
    }
}

void catchup_peer_down(struct replica_host *host, uint16_t number)
{
    LIST_EACH (&host->catchup.feeds, struct feed, link, feed) {
        if (feed->peer == number) feed_free(host, feed);
    }
}

lsn_t feeds_keep_after(const struct replica_host *host)
{
    lsn_t keep = UINT64_MAX;
    LIST_EACH (&host->catchup.feeds, struct feed, link, feed) {
        if (feed->reader != NULL && feed->after < keep) keep = feed->after;
    }
    return keep;
}

void feeds_free(struct replica_host *host)
{
    LIST_EACH (&host->catchup.feeds, struct feed, link, feed)
        feed_free(host, feed);
}

/* ---- own entries that are on disk only ---- */

/* Applies the entries in a record of the log that are the group's next ones, and committed. */
static enum err apply_record(struct group *group, struct wal_record record)
{
    struct entry_record entry;
    uint16_t id;
    enum err err;
    while ((err = entry_record_next(&record, &id, &entry)) == OK) {
        bool next = id == group->id && entry.index == group->applied + 1 &&
            entry.index <= group_boundary(group, group->raft.commit) &&
            entry.term == raft_term_at(&group->raft, entry.index);
        if (next) TRY(group_apply_one(group, entry.index, entry.term, entry.kind, entry.data));
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err catchup_apply_from_log(struct group *group)
{
    struct replica_host *host = group->host;
    lsn_t lsn = entries_lsn(&group->entries, group->applied + 1);
    if (lsn == 0 || lsn <= host->log.trimmed) {
        /* neither in memory nor in the log: only the others have it */
        group_refetch(group);
        return OK;
    }
    struct wal_reader *reader;
    TRY(wal_reader_open(engine_wal(host->engine), lsn - 1, host->log.durable, &reader));
    enum err err = OK;
    while (err == OK && group->applied < group->raft.commit &&
        entries_get(&group->entries, group->applied + 1) == NULL) {
        struct wal_record record;
        progress_report();
        err = wal_reader_next(reader, &record);
        if (err == OK) err = apply_record(group, record);
    }
    wal_reader_close(reader);
    return err == ERR_NOT_FOUND ? OK : err;
}
