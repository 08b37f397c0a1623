#include <stdlib.h>

#include "base/progress.h"
#include "cluster/replica/replica.h"

/* Writes the entries of Raft groups to the WAL. */

/* Takes an entry that is in the WAL at entry->lsn. */
static void keep_logged(struct group *group, struct entry *entry)
{
    ASSERT(entry->lsn >= group->log_lsn);
    ASSERT(entry->lsn > 0 && entry->index <= group->raft.last);
    group->log_lsn = entry->lsn;
    if (entry->kind == ENTRY_PARTIAL) group->host->log.partial_lsn = entry->lsn;
    group->logged_bytes += entry->size;
    group->logged_ns = group->host->now_ns;
    entries_logged(&group->entries, entry->index, entry->lsn);
    group_keep(group, entry);
}

/* groups_on_durable() will tell the core when the entry, and so all before it, are durable. */
static void await_durable(struct group *group, const struct entry *entry)
{
    struct replica_host *host = group->host;
    const struct durable_mark *last = RING_LAST(&host->log.marks);
    ASSERT_IF(last != NULL,
        last->lsn <= entry->lsn); /* groups_on_durable() stops at the first that is not durable */
    struct durable_mark *mark = RING_ADD(&host->log.marks);
    if (mark == NULL) {
        host_fail(host, "no memory");
        return;
    }
    *mark = (struct durable_mark){.lsn = entry->lsn,
        .group = group->id,
        .index = entry->index,
        .term = entry->term,
        .logged_ms = host->now_mono_ms};
}

static struct entry_record record_of(const struct group *group, const struct entry *entry)
{
    return (struct entry_record){.index = entry->index,
        .term = entry->term,
        .commit = group->raft.commit,
        .term_before = entry->kind == ENTRY_NOOP ? raft_term_at(&group->raft, entry->index - 1) : 0,
        .kind = entry->kind,
        .data = bytes_of(entry->data, entry->size)};
}

uint8_t *group_put_part(const struct group *group, const struct entry *entry, uint8_t *at)
{
    struct entry_record record = record_of(group, entry);
    progress_copy(entry_part_encode(at, group->id, &record), entry->data, entry->size);
    return at + entry_part_size(entry->size);
}

/* Writes a WAL record with this entry alone, and sets entry->lsn. False: no memory. */
static bool append_entry(const struct group *group, struct entry *entry)
{
    uint8_t *at = wal_append(engine_wal(group->host->engine), WAL_RECORD_ENTRY, group->id,
        entry_record_size(entry->size), &entry->lsn);
    if (at == NULL) return false;
    struct entry_record record = record_of(group, entry);
    entry_record_encode(at, &record);
    progress_copy(at + ENTRY_RECORD_HEADER, entry->data, entry->size);
    return true;
}

bool group_log(struct group *group, struct entry *entry)
{
    struct replica_host *host = group->host;
    if (group->proposed != NULL) proposals_log(host);
    if (host->failed || !append_entry(group, entry)) {
        entry_free(entry);
        host_fail(host, "no memory for a WAL record");
        return false;
    }
    await_durable(group, entry);
    keep_logged(group, entry);
    return !host->failed;
}

/* ---- proposals ---- */

/* A leader's entries collect until they are sent or the WAL can write, and are logged in one record, so a crash keeps
 * all of them or none. Until then the newest entry of a range may take further writes
 * (docs/decisions/0085-writes-of-a-turn-share-entries.md).
 *
 * Such an entry is not in group->entries. So proposals_log() runs before the group takes a message, logs anything
 * else or sends entries, and when it stops leading. */

bool proposals_add(struct group *group, struct entry *entry)
{
    struct host_proposals *proposals = &group->host->proposals;
    struct proposal *proposal = ARRAY_ADD(&proposals->all);
    if (proposal == NULL) {
        entry_free(entry);
        return false;
    }
    *proposal = (struct proposal){.group = group, .entry = entry};
    proposals->bytes += entry_part_size(entry->size);
    proposals->memory += entry_memory(entry);
    group->proposed = entry;
    cache_evict(group->host); /* now, so that malloc() has a free block for the next entry */
    return true;
}

uint8_t *proposals_extend(struct group *group, size_t size)
{
    struct entry *entry = group->proposed;
    ASSERT(entry->index == group->raft.last && size <= entry->spare);
    uint8_t *at = entry->data + entry->size;
    group->host->proposals.bytes +=
        entry_part_size(entry->size + size) - entry_part_size(entry->size);
    entry->size += (uint32_t)size;
    entry->spare -= (uint16_t)size;
    return at;
}

void proposals_make_room(struct replica_host *host, size_t size)
{
    const struct group *meta = host->groups[META_RANGE];
    if (host->proposals.bytes + size > wal_batch_size(engine_wal(host->engine)) ||
        (meta != NULL && meta->proposed != NULL))
        proposals_log(host);
}

/* Sets the LSN of each entry. False: no memory. */
static bool append_record(struct replica_host *host)
{
    const struct host_proposals *proposals = &host->proposals;
    const struct proposal *all = proposals->all.at;
    if (proposals->all.count == 1) return append_entry(all->group, all->entry);
    lsn_t lsn;
    uint8_t *at = wal_append(
        engine_wal(host->engine), WAL_RECORD_ENTRIES, WAL_GROUP_MANY, proposals->bytes, &lsn);
    if (at == NULL) return false;
    const uint8_t *end = at + proposals->bytes;
    for (size_t i = 0; i < proposals->all.count; i++) {
        all[i].entry->lsn = lsn;
        at = group_put_part(all[i].group, all[i].entry, at);
    }
    ASSERT(at == end);
    return true;
}

void proposals_log(struct replica_host *host)
{
    struct host_proposals *proposals = &host->proposals;
    if (proposals->all.count == 0 || host->failed) return;
    if (!append_record(host)) {
        host_fail(host, "no memory for a WAL record");
        return;
    }
    host->turn.batch_bytes += proposals->bytes;
    proposals->bytes = proposals->memory = 0;
    for (size_t i = 0; i < proposals->all.count; i++) {
        struct proposal proposal = proposals->all.at[i];
        struct group *group = proposal.group;
        if (group->proposed == proposal.entry) {
            group->proposed = NULL;
            group->writes_before = group->writes_now;
            group->writes_now = 0;
            await_durable(group, proposal.entry);
        }
        keep_logged(group, proposal.entry);
    }
    proposals->all.count = 0;
}

void proposals_deinit(struct host_proposals *proposals)
{
    for (size_t i = 0; i < proposals->all.count; i++)
        entry_free(proposals->all.at[i].entry);
    free(proposals->all.at);
}
