#ifndef SIM_SIM_INDEX_AUDIT_H
#define SIM_SIM_INDEX_AUDIT_H

#include "sim/sim_cluster_internal.h"

/* Looks at the search indexes of the actors' bucket as the replicas store them. A fault is a violation. */

/* What was last seen of the indexes, to count their segments and moves. Zeroed at first. */
struct index_progress {
    struct seen_index {
        uint64_t seed; /* tells it from others with its number */
        uint64_t flushed_end;
        uint32_t last_table;
        uint16_t slot;
    } by_number[16];
};

/* Compares the committed indexes with their documents, if the machine leads their range. */
void index_audit_leader(struct machine *machine, struct index_progress *progress);
/* The same on every replica. They must have applied all entries. */
void index_audit_replicas(struct sim_cluster *cluster);
/* Returns whether some replica has a record of an index. */
bool index_records_remain(struct sim_cluster *cluster);

#endif
