#include "cluster/node/request_internal.h"
#include "cluster/node/txn_internal.h"

/* Admission: whether the WAL, the memtable and the disk have space for a write. */

enum {
    REFUSED_AGAIN_MS = 1000, /* refusals further apart are not of one shortage */
};

static size_t logged_size(const struct node *node, size_t size)
{
    size_t own = size + node->txn.spare + EFFECT_HEADER + ENTRY_RECORD_HEADER + 16;
    size_t all = own + node->host.proposals.bytes; /* those need room, too */
    size_t most = wal_record_size_max(engine_wal(node->host.engine));
    return own > most ? own : all < most ? all : most;
}

/* A backup looks for a moment at which nothing is written: soon writes are taken again. And blocked clients that
 * this turn had no time for are served before the next write, which could take their elements away. */
static bool is_held(const struct node *node)
{
    return node->backups.holding[0] || node->backups.holding[1] ||
        (node->stays.tries == STAY_TRIES_MAX && node->stays.queues.ready.count > 0);
}

/* A transaction is not admitted as a whole: what outgrows the WAL's free room waits there for a checkpoint. But no
 * checkpoint makes room for a record that is larger than the small slots of a new WAL. */
bool txn_fits_log(struct node *node, size_t size)
{
    struct wal *wal = engine_wal(node->host.engine);
    size_t heads = node->host.group_slots * (size_t)TXN_PART_HEAD;
    size_t total = logged_size(node, node->txn.bytes + size) + heads;
    return !wal_needs_full_slot(wal, total) || wal_admit_now(wal, total) != ERR_FULL;
}

enum err node_admit(struct node *node, size_t size)
{
    if (node->host.failed) return ERR_POISONED;
    if (is_held(node)) return ERR_AGAIN;
    if (node->host.drafting) {
        if (!txn_fits_log(node, size)) return ERR_FULL;
        /* EXEC cannot be retried once it runs; the result comes again below */
        (void)!wal_admit_now(engine_wal(node->host.engine), logged_size(node, size));
    }
    enum err err = engine_admit(node->host.engine, logged_size(node, size));
    /* who waits for a log that the disk has no room for is refused as well, only later; and a node whose
     * writers have waited for long hands its ranges over, too */
    bool starved = err == ERR_AGAIN &&
        (wal_is_starved(engine_wal(node->host.engine)) || engine_is_stuck(node->host.engine));
    if (err != ERR_FULL && !starved) return err;
    if (node->host.now_mono_ms - node->host.log.refused_ms > REFUSED_AGAIN_MS ||
        node->host.log.refusing_since_ms == 0)
        node->host.log.refusing_since_ms = node->host.now_mono_ms;
    node->host.log.refused_ms = node->host.now_mono_ms;
    return err;
}

enum err node_admit_removal(struct node *node, size_t size)
{
    if (node->host.failed) return ERR_POISONED;
    if (is_held(node)) return ERR_AGAIN;
    return engine_admit_removal(node->host.engine, logged_size(node, size));
}

/* The entry cache exceeds its limit only by entries that it cannot evict yet. */
bool node_is_congested(const struct node *node, uint16_t range)
{
    enum { EXCESS_MAX = 4 << 20 };
    if (node->host.cache.bytes <= node->host.cache.max + EXCESS_MAX) return false;
    const struct group *group = range == 0 ? NULL : group_of(&node->host, range);
    return node->host.log.marks.count > 0 || node->host.proposals.bytes > 0 ||
        (group != NULL && group->leading && group->raft.last > group->applied);
}

bool txn_can_grow(struct node *node, size_t size)
{
    enum { FULL_DISK_MAX = 1 << 20 };
    struct engine *engine = node->host.engine;
    enum err err = wal_admit(engine_wal(engine), logged_size(node, node->txn.bytes + size));
    return (err == OK || err == ERR_AGAIN) && (size <= FULL_DISK_MAX || !engine_is_full(engine));
}
