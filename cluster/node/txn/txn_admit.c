#include "base/memory_shares.h"
#include "base/progress.h"
#include "cluster/node/rpc/request_internal.h"
#include "cluster/node/txn/txn_internal.h"

/* Admission: whether the WAL, the memtable and the disk have space for a write. */

enum {
    REFUSED_AGAIN_MS = 1000, /* refusals further apart are not of one shortage */
    LOG_SHARE =
        4, /* no checkpoint frees the WAL files of a transaction before its last entry is logged */
    /* Its memory includes superseded effects and the tables that find and undo each effect. */
    MEMORY_FACTOR = 4,
    MEMORY_LEAST = 512 << 20,
    EFFECT_MEMORY = 320,
};

static size_t record_max(const struct node *node)
{
    return wal_record_size_max(engine_wal(node->host.engine));
}

static size_t own_limit(const struct node *node)
{
    size_t of_log = node->config.log_bytes_max / LOG_SHARE;
    return node->config.txn_bytes_max < of_log ? node->config.txn_bytes_max : of_log;
}

/* A replica has a whole transaction in memory, whatever its settings are: in entries, and then in its memtable. */
static size_t replica_limit(const struct node *node)
{
    return node->least_memory != 0 ? container_shares_of(node->least_memory).replicated_write
                                   : SIZE_MAX;
}

size_t node_txn_limit(const struct node *node)
{
    size_t most = own_limit(node) < replica_limit(node) ? own_limit(node) : replica_limit(node);
    return most > record_max(node) && node_level(node) >= LEVEL_LARGE ? most : record_max(node);
}

enum limit node_txn_limit_setting(const struct node *node)
{
    if (node->txn.lacks_disk || node_level(node) < LEVEL_LARGE ||
        replica_limit(node) < own_limit(node))
        return LIMIT_NONE;
    return own_limit(node) < node->config.txn_bytes_max ? LIMIT_LOG_BYTES : LIMIT_CLIENT_MEMORY;
}

const char *node_txn_refusal(const struct node *node)
{
    if (node->txn.lacks_disk) return "the disk has no space for a write of this size";
    if (node_level(node) < LEVEL_LARGE)
        return "the write is larger than one WAL record may be, until all members are upgraded";
    if (replica_limit(node) < own_limit(node)) {
        return "the write is larger than two fifths of another member's memory: give its machine "
               "or container more";
    }
    return node_txn_limit_setting(node) == LIMIT_LOG_BYTES
        ? "the write is larger than a quarter of the WAL: raise log-bytes"
        : "the write is larger than three quarters of the clients' memory: raise client-memory";
}

static size_t logged_size(const struct node *node, size_t size)
{
    size_t own = size + node->txn.spare + EFFECT_HEADER + ENTRY_RECORD_HEADER + 16;
    size_t all = own + node->host.proposals.bytes; /* those need room, too */
    size_t most = record_max(node);
    return own > most && own > node_txn_limit(node) ? own : all < most ? all : most;
}

/* Returns what holds all writes of this node, whatever their size. */
static enum write_wait hold_of(const struct node *node)
{
    if (node->backups.holding[0] || node->backups.holding[1]) return WRITE_WAIT_BACKUP;
    bool has_wakeups = node->stays.tries == STAY_TRIES_MAX && node->stays.queues.ready.count > 0;
    return has_wakeups ? WRITE_WAIT_WAKEUPS : WRITE_WAIT_NONE;
}

enum write_wait node_write_wait(const struct node *node, uint16_t range)
{
    if (hold_of(node) != WRITE_WAIT_NONE) return hold_of(node);
    if (node_holds_writes(node, range)) {
        return node->host.catchup.throttle.held_for == THROTTLE_CHECKPOINT ? WRITE_WAIT_MEMTABLE
                                                                           : WRITE_WAIT_REPLICA;
    }
    switch (engine_write_wait(node->host.engine)) {
    case ENGINE_WAIT_WAL:
        return WRITE_WAIT_WAL;
    case ENGINE_WAIT_MEMTABLE:
        return WRITE_WAIT_MEMTABLE;
    case ENGINE_WAIT_IMAGE:
        return WRITE_WAIT_BACKUP;
    case ENGINE_WAIT_DISK_SPACE:
        return WRITE_WAIT_DISK_SPACE;
    case ENGINE_WAIT_NONE:
        break;
    }
    if (node_is_congested(node, range)) return WRITE_WAIT_COMMIT;
    bool is_large = node->config.pool != NULL && node->config.pool->delayed_size != 0;
    return is_large ? WRITE_WAIT_RESIDENT : WRITE_WAIT_NONE;
}

/* A transaction is not admitted as a whole: what outgrows the WAL's free room waits there for a checkpoint. But no
 * checkpoint makes room for a record that is larger than the small slots of a new WAL. */
static bool fits_log(struct node *node, size_t size)
{
    struct wal *wal = engine_wal(node->host.engine);
    size_t heads = node->host.group_slots * (size_t)TXN_PART_HEAD;
    size_t total = logged_size(node, node->txn.bytes + size) + heads;
    if (total > record_max(node)) total = record_max(node);
    return !wal_needs_full_slot(wal, total) || wal_admit_now(wal, total) != ERR_FULL;
}

static bool begin_entry(struct node *node, size_t size)
{
    struct node_txn *txn = &node->txn;
    /* a range that the transaction touches later adds an empty entry to this WAL record */
    if (txn->entry_bytes + node->host.group_slots * (size_t)TXN_PART_HEAD > record_max(node))
        return false;
    txn->lacks_disk = txn->bytes + size > record_max(node) &&
        !engine_reserve_large(node->host.engine, txn->bytes + size);
    if (txn->lacks_disk) return false;
    txn->number++;
    txn->entry_bytes = TIME_BYTES;
    progress_report();
    return true;
}

static size_t memory_limit(const struct node *node)
{
    size_t bytes = node_txn_limit(node);
    size_t most = MEMORY_FACTOR * bytes > MEMORY_LEAST ? MEMORY_FACTOR * bytes : MEMORY_LEAST;
    return command_memory(node->config.machine_memory, 2 * bytes, most);
}

static bool is_within_limits(const struct node *node, size_t size)
{
    const struct node_txn *txn = &node->txn;
    size_t memory = txn->bytes + txn->superseded_bytes + txn->effects.count * EFFECT_MEMORY;
    return memory <= memory_limit(node) &&
        txn->bytes + size <= node_txn_limit(node) + txn->overdraft;
}

bool node_txn_overdraw(struct node *node, size_t size, uint32_t times)
{
    if (size * times > node->txn.overdraft) node->txn.overdraft = size * times;
    return node->txn.bytes + size <= node_txn_limit(node) + node->txn.overdraft;
}

bool node_txn_end_overdraft(struct node *node)
{
    bool fits = node->txn.overdraft == 0 || node->txn.bytes <= node_txn_limit(node);
    node->txn.overdraft = 0;
    return fits;
}

bool txn_make_room(struct node *node, size_t size, bool is_receipt)
{
    const struct node_txn *txn = &node->txn;
    size_t beside = txn->spare + (txn->touched_count + 1) * (size_t)TXN_PART_HEAD;
    if (!is_receipt && txn->bytes + txn->superseded_bytes + size > node->config.entry_bytes) {
        if (!is_within_limits(node, size) ||
            (txn_must_split(node, size) && !begin_entry(node, size)))
            return false;
    }
    return txn->entry_bytes + size + beside <= record_max(node) && fits_log(node, size);
}

/* A transaction that has begun has made its first copies, and goes on. */
static bool is_unaffordable(struct node *node, size_t size)
{
    return size > CLIENT_LITTLE && !node->host.drafting && node->config.pool != NULL &&
        pool_delays_write(node->config.pool, size);
}

enum err node_admit(struct node *node, size_t size)
{
    if (node->host.failed) return ERR_POISONED;
    if (hold_of(node) != WRITE_WAIT_NONE) return ERR_AGAIN;
    if (node->host.drafting) {
        if (!fits_log(node, size)) return ERR_FULL;
        /* too much work would be lost by a wait; begin_entry() checks the disk */
        if (node->txn.bytes > record_max(node)) return OK;
        /* a transaction that waits has to start over; the result comes again below */
        (void)!wal_admit_now(engine_wal(node->host.engine), logged_size(node, size));
    }
    enum err err = engine_admit(node->host.engine, logged_size(node, size));
    if (err == OK && is_unaffordable(node, size)) return ERR_AGAIN;
    if (err == OK && size > record_max(node) && engine_delays_large(node->host.engine, size))
        return ERR_AGAIN;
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
    if (hold_of(node) != WRITE_WAIT_NONE) return ERR_AGAIN;
    enum err err = engine_admit_removal(node->host.engine, logged_size(node, size));
    return err == OK && is_unaffordable(node, size) ? ERR_AGAIN : err; /* a script begins here */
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
