#include "cluster/replica/replica.h"

/* What must hold for a range between two steps of its core. The core checks itself (raft_check()); this is about what
 * the driver keeps beside it. A replica that breaks one of these could acknowledge what it has not got, so the process
 * stops first. Nothing here depends on bytes of a peer or of the disk alone. */

enum { WALK_MAX = 32 };

static void check_applied(const struct group *group)
{
    const struct raft *raft = &group->raft;
    ASSERT(group->applied <= raft->commit);
    ASSERT(group->applied_config_index <= group->applied);
    ASSERT(group->hashes[group->hash_at].index <= group->applied); /* it is compared with others' */
    /* a snapshot that was installed may be older than where the log view starts */
    bool known = group->applied + 1 >= raft->first;
    ASSERT_IF(known, raft_term_at(raft, group->applied) == group->applied_term);
}

/* Memory has the end of the log without a gap. What it has not any more is applied, or in the log on disk. */
static void check_entries(const struct group *group)
{
    const struct entries *entries = &group->entries;
    ASSERT(entries->first > 0);
    uint64_t last = entries->first + entries->ring.count - 1;
    if (group->proposed == NULL) {
        ASSERT(last == group->raft.last);
    } else {
        ASSERT(group->leading && group->proposed->index == group->raft.last);
        ASSERT(group->raft.commit <= last && last < group->raft.last);
    }
    ASSERT_IF(entries->ring.count == 0, entries->bytes == 0);
    if (!CHECK_WALKS || entries->ring.count == 0) return;
    uint64_t after = last > WALK_MAX ? last - WALK_MAX : 0;
    lsn_t lsn = group->log_lsn;
    for (uint64_t index = last; index > after && index >= entries->first; index--) {
        const struct entry *entry = entries_get(entries, index);
        ASSERT(entry->index == index);
        ASSERT(entry->lsn > 0 && entry->lsn <= lsn);
        ASSERT_IF(index >= group->raft.first, raft_term_at(&group->raft, index) == entry->term);
        lsn = entry->lsn;
    }
}

/* A leader has applied all that is committed, so what waits on it waits for something that is still to come. Nobody
 * waits on a replica that does not lead. */
static void check_waiting(struct group *group)
{
    const struct raft *raft = &group->raft;
    bool leads = raft->role == RAFT_LEADER;
    ASSERT(group->leading == leads);
    if (!leads) {
        ASSERT(group->writes.count == 0 && group->reads.count == 0);
        ASSERT_IF(!group->host->drafting, group->pending.count == 0);
        return;
    }
    ASSERT(group->applied == group_boundary(group, raft->commit));
    const struct waiting *write = RING_FIRST(&group->writes), *read = RING_FIRST(&group->reads);
    ASSERT_IF(write != NULL, write->index > group->applied && write->index <= raft->last);
    ASSERT_IF(read != NULL, read->round > raft->round_confirmed || read->index > group->applied);
    for (size_t i = 1; CHECK_WALKS && i < group->writes.count && i < WALK_MAX; i++)
        ASSERT(RING_AT(&group->writes, i - 1)->index < RING_AT(&group->writes, i)->index);
}

/* What the core was told about the data fits the data. */
static void check_health(const struct group *group)
{
    const struct raft *raft = &group->raft;
    ASSERT_IF(group->health != HEALTH_WHOLE, raft->passive);
    ASSERT(group->vote_suspended == raft->faulty);
    ASSERT_IF(raft->faulty || raft->passive, raft->role == RAFT_FOLLOWER);
    ASSERT_IF(raft->role == RAFT_LEADER, !group->apply_paused);
    ASSERT((group->incoming != NULL) == health_is_filled(group->health));
    ASSERT_IF(group->incoming != NULL, group->apply_paused);
    ASSERT_IF(group->health == HEALTH_AWAITING_CHECKPOINT, group->applied >= group->emptied_at);
    bool trusted = health_trusts_data(group->health);
    ASSERT_IF(!trusted, group->damage == DAMAGE_NONE);
    /* who has no vote gets it back at `whole_from`: there must be such an index */
    ASSERT_IF(group->vote_suspended, group->whole_from > 0);
    ASSERT_IF(trusted && group->whole_from > 0, group->applied < group->whole_from);
}

/* What the core wanted has been done, and what waits for the end of the turn will be looked at there. */
static void check_outputs(const struct group *group)
{
    const struct raft *raft = &group->raft;
    ASSERT(raft->message_count == 0 && !raft->hard_changed && raft->noop_index == 0);
    ASSERT(!raft->diverged);
    ASSERT_IF(group->turn_read != 0, group->reading);
}

void group_check(struct group *group)
{
    ASSERT(group->host->groups[group->id] == group);
    check_outputs(group);
    check_applied(group);
    check_entries(group);
    check_waiting(group);
    check_health(group);
}
