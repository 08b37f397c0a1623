#include "modules/jobs/language/schedule.h"

/* In the unit of a key that the node leads. */
static const double STALE_KEY = 0.6, QUEUED_JOB = 0.1, SUSPICION = 0.3;

void schedule_add_key(struct schedule_node *nodes, const uint32_t *replicas, uint32_t count,
    uint32_t leader, bool stale)
{
    for (uint32_t i = 0; i < count; i++) {
        struct schedule_node *node = &nodes[replicas[i]];
        bool leads = replicas[i] == leader;
        if (!leads && !stale) continue;
        node->has_data = true;
        node->score += leads ? 1 : STALE_KEY;
    }
}

static double score_of(const struct schedule_node *node)
{
    double queue = node->queue * QUEUED_JOB;
    return node->score - queue - (node->suspect ? SUSPICION : 0);
}

uint32_t schedule_choose(const struct schedule_node *nodes, uint32_t count)
{
    uint32_t best = SCHEDULE_NOBODY;
    for (uint32_t i = 0; i < count; i++) {
        if (!nodes[i].has_data || nodes[i].full) continue;
        if (best == SCHEDULE_NOBODY || score_of(&nodes[i]) > score_of(&nodes[best])) best = i;
    }
    return best;
}
