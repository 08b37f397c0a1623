#ifndef MODULES_JOBS_LANGUAGE_SCHEDULE_H
#define MODULES_JOBS_LANGUAGE_SCHEDULE_H

#include <stdbool.h>
#include <stdint.h>

/* Which node is to run a job: the one with most of its data, unless it is busy or seems to be down. Pure. */

enum { SCHEDULE_NOBODY = UINT32_MAX }; /* in the place of an index: there is no such node */

struct schedule_node {
    uint32_t queue; /* of jobs that wait there */
    bool suspect; /* it has not answered lately */
    bool full; /* it takes no more now */
    bool has_data; /* schedule_add_key()'s */
    double score;
    uint16_t member; /* its number in the cluster; only the caller reads this */
};

/* The job uses a key whose data these nodes have, by their indexes. `leader`: one of them, or SCHEDULE_NOBODY. Data
 * that may be old counts only if the job may use that. */
void schedule_add_key(struct schedule_node *nodes, const uint32_t *replicas, uint32_t count,
    uint32_t leader, bool stale);
/* Returns the index of the first node with the highest score, among those that have data and are not full. */
uint32_t schedule_choose(const struct schedule_node *nodes, uint32_t count);

#endif
