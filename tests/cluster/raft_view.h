#ifndef TESTS_CLUSTER_RAFT_VIEW_H
#define TESTS_CLUSTER_RAFT_VIEW_H

#include "cluster/raft/raft.h"

static inline bool raft_config_equal(const struct raft_config *a, const struct raft_config *b)
{
    return a->voter_count == b->voter_count && a->old_count == b->old_count &&
        a->learner_count == b->learner_count &&
        memcmp(a->voters, b->voters, a->voter_count * sizeof(raft_node)) == 0 &&
        memcmp(a->old_voters, b->old_voters, a->old_count * sizeof(raft_node)) == 0 &&
        memcmp(a->learners, b->learners, a->learner_count * sizeof(raft_node)) == 0;
}

static inline bool raft_heard_lately(void *ctx, raft_node node)
{
    struct raft *raft = ctx;
    if (node == raft->self) return true;
    uint64_t heard_ms = raft_progress_of(raft, node)->heard_ms;
    return heard_ms > 0 && raft->now_ms - heard_ms < raft->settings.election_ms;
}

/* A majority answered this leader within the last election_ms. */
static inline bool raft_quorum_active(struct raft *raft)
{
    return raft->role == RAFT_LEADER &&
        raft_config_majority(&raft->config, raft_heard_lately, raft);
}

#endif
