#include "cluster/replica/replica.h"

/* A large transaction is a run of ENTRY_PARTIAL entries and one ENTRY_EFFECTS. Raft commits them one by one, but a
 * replica applies none before all are committed, and then all in one call. So `applied` is never inside a transaction,
 * and neither is a read, checkpoint, snapshot or backup. If a new leader lacks the end, its first entry follows the
 * run, and every replica skips the run. */

uint64_t group_boundary(const struct group *group, uint64_t index)
{
    for (; index > group->applied; index--) {
        const struct entry *entry = entries_get(&group->entries, index);
        if (entry == NULL || entry->kind != ENTRY_PARTIAL) break;
    }
    return index;
}

uint64_t group_term_at(const struct group *group, uint64_t index)
{
    const struct entry *entry = entries_get(&group->entries, index);
    return entry != NULL ? entry->term : raft_term_at(&group->raft, index);
}

bool group_takes_effect(
    const struct group *group, uint64_t term, uint8_t kind, struct bytes data, uint64_t upto)
{
    if (kind != ENTRY_PARTIAL) return kind == ENTRY_EFFECTS;
    if (partial_last_index(data) > upto) return false;
    uint64_t last_term = group_term_at(group, partial_last_index(data));
    ASSERT(last_term >= term);
    return last_term == term;
}
