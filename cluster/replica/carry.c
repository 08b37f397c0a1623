#include "cluster/replica/replica.h"

/* An entry that is not committed is in the log only, so the log cannot be trimmed beyond it. A range that has lost its
 * majority would fill the log that all ranges share, and then this node could not even log the vote that would end
 * this. So when room becomes scarce, such entries are carried forward: they are logged once more, all of a range in one
 * record, because a restart takes the first of them as the end of what stood there before. From when that is durable,
 * the old records are not needed.
 *
 * A large transaction does not fit one record, and only further entries can complete it. So while one holds the log up,
 * the log may outgrow its budget, and on a full disk gets the space that the store has reserved in excess. */

enum { SPARE_LEAST = 4 }; /* slots: with fewer it is time */

static bool holds_up(const struct group *group, lsn_t checkpointed)
{
    const struct entry *first = entries_get(&group->entries, group->applied + 1);
    return first != NULL && first->index <= group->raft.last && first->lsn <= checkpointed + 1;
}

static bool has_partial(const struct group *group)
{
    for (uint64_t index = group->applied + 1; index <= group->raft.last; index++) {
        const struct entry *entry = entries_get(&group->entries, index);
        if (entry != NULL && entry->kind == ENTRY_PARTIAL) return true;
    }
    return false;
}

static size_t size_of(const struct group *group)
{
    size_t size = 0;
    for (uint64_t index = group->applied + 1; index <= group->raft.last; index++) {
        const struct entry *entry = entries_get(&group->entries, index);
        if (entry == NULL) return SIZE_MAX;
        size += entry_part_size(entry->size);
    }
    return size;
}

static void log_again(struct group *group)
{
    struct replica_host *host = group->host;
    struct wal *wal = engine_wal(host->engine);
    size_t size = size_of(group);
    if (size > wal_record_size_max(wal) || wal_admit(wal, size) != OK) return;
    lsn_t lsn;
    uint8_t *at = wal_append(wal, WAL_RECORD_ENTRIES, WAL_GROUP_MANY, size, &lsn);
    if (at == NULL) return;
    for (uint64_t index = group->applied + 1; index <= group->raft.last; index++)
        at = group_put_part(group, entries_get(&group->entries, index), at);
    group->log_lsn = group->carried_lsn = lsn;
    group->carried_last = group->raft.last;
}

/* It is durable: what was not applied or replaced meanwhile is now to be found at its new place. */
static void settle(struct group *group)
{
    uint64_t moved = 0; /* the first */
    for (uint64_t index = group->applied + 1; index <= group->carried_last; index++) {
        struct entry *entry = entries_get(&group->entries, index);
        if (entry == NULL || entry->lsn >= group->carried_lsn) continue;
        entry->lsn = group->carried_lsn;
        if (moved == 0) moved = index;
    }
    if (moved > 0) entries_moved(&group->entries, moved, group->carried_lsn);
    group->carried_lsn = 0;
}

void carry_tick(struct replica_host *host)
{
    struct wal_stats stats;
    wal_stats(engine_wal(host->engine), &stats);
    bool is_bounded =
        stats.bytes > host->config.log_bytes_max / 2 || wal_cannot_grow(engine_wal(host->engine));
    bool scarce = is_bounded && stats.slots_spare < SPARE_LEAST;
    bool overdraws = false;
    lsn_t checkpointed = engine_checkpointed(host->engine);
    for (uint32_t i = group_awake(host, 0); i < host->group_slots; i = group_awake(host, i + 1)) {
        struct group *group = host->groups[i];
        if (group == NULL) continue;
        if (group->carried_lsn != 0 && group->carried_lsn <= host->log.durable) settle(group);
        if (!scarce || group->carried_lsn != 0 || !holds_up(group, checkpointed)) continue;
        log_again(group);
        overdraws = overdraws || (group->carried_lsn == 0 && has_partial(group));
    }
    wal_allow_overdraft(engine_wal(host->engine), overdraws);
    /* the cache has the entries that a leader has reserved space for */
    if (overdraws && wal_cannot_grow(engine_wal(host->engine)))
        engine_release_reserve(host->engine, host->cache.bytes);
}
