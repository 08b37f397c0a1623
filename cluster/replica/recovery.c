#include "cluster/replica/replica.h"

/* The start of a node's groups: from what the store says of every range, and from the log beyond it. Also the reverse:
 * what a checkpoint notes of a range, and how much of the log it leaves. */

/* The only voter of the local range is this node, also if it has a new number after node_is_dropped(). */
static enum err decode_config(const struct replica_host *host, uint16_t id, struct bytes bytes,
    struct raft_config *config_out)
{
    TRY(raft_config_decode(bytes, config_out));
    if (id == host->group_slots) config_out->voters[0] = host->config.number;
    return OK;
}

enum err recovery_on_range(void *ctx, uint16_t range, const struct range_meta *meta)
{
    struct replica_host *host = ctx;
    if (range > host->group_slots) return ERR_CORRUPT;
    hybrid_clock_heard(&host->clock, meta->time_ms);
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
        restore.config.voters[0] = host->config.number;
        restore.config.voter_count = 1;
        restore.config_index = meta->index;
    } else if (meta->config_size > 0) {
        TRY(decode_config(host, range, bytes_of(meta->config, meta->config_size), &restore.config));
    }
    struct group *group = group_create(host, range, &restore);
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

static enum err replay_entry(
    struct replica_host *host, uint16_t id, lsn_t lsn, const struct entry_record *record)
{
    ASSERT(host->opening); /* the core takes entries of the log before its first step only */
    if (id > host->group_slots) return ERR_CORRUPT;
    struct group *group = group_make(host, id);
    if (group == NULL) return ERR_NOMEM;
    struct raft *raft = &group->raft;
    group->log_lsn = lsn;
    entries_logged(&group->entries, record->index, lsn);
    /* in the data already, or left behind by a snapshot that was installed over it */
    if (record->index <= group->applied || record->index > raft->last + 1) return OK;
    if (record->term < raft_term_at(raft, record->index - 1)) return OK;
    struct raft_config config;
    bool is_config = record->kind == ENTRY_CONFIG;
    if (is_config) TRY(decode_config(host, id, record->data, &config));
    raft_restore_entry(raft, record->index, record->term, is_config ? &config : NULL);
    group_truncate(group, record->index);
    struct entry *entry = entry_copy(record->index, record->term, record->kind, record->data);
    if (entry == NULL) return ERR_NOMEM;
    entry->lsn = lsn;
    group_keep(group, entry);
    raft_restore_commit(
        raft, group_boundary(group, record->commit < raft->last ? record->commit : raft->last));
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

static enum err replay_hard(struct replica_host *host, const struct wal_record *record)
{
    uint64_t term;
    uint16_t vote;
    TRY(hard_record_decode(record->payload, &term, &vote));
    if (record->group > host->group_slots) return ERR_CORRUPT;
    struct group *group = group_make(host, (uint16_t)record->group);
    if (group == NULL) return ERR_NOMEM;
    group->log_lsn = record->lsn;
    /* the store may know a newer one: its metadata can be younger than this part of the log */
    if (term < group->raft.term || (term == group->raft.term && vote == 0)) return OK;
    group->raft.term = term;
    group->raft.vote = vote;
    return OK;
}

enum err recovery_replay(struct replica_host *host, const struct wal_record *record)
{
    struct wal_record rest = *record;
    struct entry_record entry;
    uint16_t id;
    enum err err;
    if (record->type == WAL_RECORD_HARD) return replay_hard(host, record);
    while ((err = entry_record_next(&rest, &id, &entry)) == OK) {
        TRY(replay_entry(host, id, record->lsn, &entry));
        TRY(replay_commits(host->groups[id]));
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

/* Entries that are proposed and not logged yet do not count: their LSN will be above all that is durable. */
static bool has_applied_its_log(const struct group *group)
{
    return group->applied + 1 >= group->entries.first + group->entries.ring.count;
}

/* The log will be trimmed up to this checkpoint, and a snapshot of the checkpoint needs the very next entry. Without a
 * sample of its own, that entry could not be found once the sample before it is trimmed. */
static void mark_checkpoint(struct group *group)
{
    const struct entry *next = entries_get(&group->entries, group->applied + 1);
    if (next != NULL) {
        entries_mark(&group->entries, next->index, next->lsn);
    } else if (has_applied_its_log(group) && !group->host->opening) {
        entries_mark(&group->entries, group->applied + 1, group->host->log.durable + 1);
    }
}

void recovery_range_meta(void *ctx, uint16_t range, struct range_meta *meta_out)
{
    const struct replica_host *host = ctx;
    struct group *group = group_of(host, range);
    *meta_out = (struct range_meta){0};
    if (group == NULL) return;
    mark_checkpoint(group);
    const struct raft *raft = &group->raft;
    meta_out->index = group->applied;
    meta_out->term = group->applied_term;
    meta_out->hash = group->hash;
    meta_out->whole_from = group->whole_from;
    meta_out->hard_term = raft->term;
    meta_out->vote = raft->vote;
    meta_out->config_index = group->applied_config_index;
    meta_out->time_ms = hybrid_clock_ms(&host->clock);
    /* a replica to be has no configuration before its first entry of that kind */
    if (group->applied_config.voter_count > 0) {
        meta_out->config_size =
            (uint16_t)raft_config_encode(meta_out->config, &group->applied_config);
    }
    if (!health_trusts_data(group->health)) meta_out->flags = RANGE_META_INSTALLING;
    if (group->vote_suspended) meta_out->flags |= RANGE_META_VOTE_SUSPENDED;
    bool short_log = !health_keeps_log(group->health) && group->applied < group->emptied_at;
    if (short_log) catchup_note_loss(group, meta_out);
}

lsn_t recovery_low_water(void *ctx)
{
    const struct replica_host *host = ctx;
    struct wal_stats stats = {.durable = host->log.durable};
    /* while the log is replayed, what is durable is what was read so far */
    if (engine_wal(host->engine) != NULL && !host->opening)
        wal_stats(engine_wal(host->engine), &stats);
    lsn_t low = stats.durable;
    for (uint32_t i = 0; i <= host->group_slots; i++) {
        const struct group *group = host->groups[i];
        if (group == NULL) continue;
        if (has_applied_its_log(group)) continue;
        const struct entry *entry = entries_get(&group->entries, group->applied + 1);
        lsn_t lsn = entry != NULL ? entry->lsn : entries_lsn(&group->entries, group->applied + 1);
        if (lsn > 0 && lsn - 1 < low) low = lsn - 1;
    }
    return low;
}

/* The founding configuration is the first entry of every range's log: what a restart finds there is all it needs. */
static enum err found_group(struct replica_host *host, uint16_t id)
{
    struct group *group = group_make(host, id);
    if (group == NULL) return ERR_NOMEM;
    struct raft_config config = {.voter_count = 1};
    config.voters[0] = host->config.number;
    uint8_t bytes[RAFT_CONFIG_BYTES_MAX];
    size_t size = raft_config_encode(bytes, &config);
    struct entry *entry = entry_copy(1, 1, ENTRY_CONFIG, bytes_of(bytes, size));
    if (entry == NULL) return ERR_NOMEM;
    raft_restore_entry(&group->raft, 1, 1, &config);
    raft_restore_commit(&group->raft, 1);
    return group_log(group, entry) ? OK : ERR_NOMEM;
}

/* the start of a cluster: every range is a group of one */
static enum err found(struct replica_host *host)
{
    for (uint32_t i = 0; i < host->group_slots; i++) {
        if (host->groups[i] == NULL) TRY(found_group(host, (uint16_t)i));
    }
    return OK;
}

/* What a group of one has on disk is committed, though no later entry says so. Without this, a log whose last slot is
 * taken could not give one back for the vote that this start needs. */
enum err recovery_commit_alone(struct replica_host *host)
{
    for (uint32_t i = 0; i <= host->group_slots; i++) {
        struct group *group = host->groups[i];
        if (group == NULL || !raft_is_sole_voter(&group->raft)) continue;
        raft_restore_commit(&group->raft, group_boundary(group, group->raft.last));
        TRY(replay_commits(group));
    }
    return OK;
}

/* a lone founder's ranges exist from the start: a folder that never logged anything has none of them stored */
enum err recovery_start(struct replica_host *host, bool founder, bool create)
{
    const struct group *meta = host->groups[META_RANGE];
    bool empty = meta == NULL || (meta->raft.last == 0 && meta->raft.config.voter_count == 0);
    if (founder && (create || empty)) TRY(found(host));
    uint16_t local = (uint16_t)host->group_slots;
    if (host->groups[local] == NULL) TRY(found_group(host, local));
    for (uint32_t i = 0; i <= host->group_slots; i++) {
        struct group *group = host->groups[i];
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
