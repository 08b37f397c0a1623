#include "sim/sim_index_audit.h"

#include "cluster/node/buckets/regroup.h"
#include "modules/search/core/segments.h"
#include "modules/search/store.h"
#include "sim/sim_actor.h"
#include "storage/index_id.h"

struct audit {
    struct machine *machine;
    const struct catalog_entry *entry;
};

static void on_found(void *ctx, struct bytes key, const char *problem)
{
    const struct audit *audit = ctx;
    sim_cluster_violation(audit->machine->cluster, "index %.*s on m%u, key '%.*s': %s",
        SHOWN(audit->entry->name), audit->machine->index, SHOWN(key), problem);
}

/* A new segment is the result of a merge if it has numbers that an earlier one had. */
static void count_progress(struct index *index, struct index_progress *progress, uint64_t *counts)
{
    enum { SEEN_MAX = sizeof progress->by_number / sizeof *progress->by_number };
    struct seen_index *seen = &progress->by_number[index->number % SEEN_MAX];
    struct segments segments = segments_load(index);
    uint16_t slot = index->search->store->slot;
    if (seen->seed != index->seed) {
        *seen =
            (struct seen_index){.seed = index->seed, .last_table = TABLE_SEGMENTS, .slot = slot};
    }
    counts[SIM_SEEN_INDEX_MOVES] += seen->slot != slot;
    seen->slot = slot;
    if (segments.last_table <= seen->last_table) return;
    counts[SIM_SEEN_SEGMENTS] += segments.last_table - seen->last_table;
    for (const struct segment *at = segments.at; at < segments.at + segments.count; at++) {
        counts[SIM_SEEN_SEGMENT_MERGES] +=
            at->tree.table > seen->last_table && at->first < seen->flushed_end;
    }
    seen->last_table = segments.last_table;
    seen->flushed_end = index->state.first_fresh;
}

static void audit_machine(struct machine *machine, struct index_progress *progress)
{
    struct bucket_store store = bucket_store_of(&machine->op, NODE_COMMITTED, ACTOR_BUCKET);
    uint64_t *counts = machine->cluster->result->seen;
    struct catalog catalog = {0};
    struct search search;
    ASSERT(bucket_search_begin(&search, &store, NULL));
    (void)catalog_load(&search, &catalog);
    for (size_t i = 0; i < catalog.indexes.count; i++) {
        struct audit audit = {machine, &catalog.indexes.at[i]};
        struct index *index = index_open(&search, audit.entry);
        if (index == NULL) break;
        counts[SIM_SEEN_INDEX_CHECKS]++;
        counts[SIM_SEEN_BACKFILLS] += index->state.is_backfilling;
        if (progress != NULL) count_progress(index, progress, counts);
        index_check(index, on_found, &audit);
    }
    if (!search_ok(&search)) {
        sim_cluster_violation(machine->cluster, "m%u cannot read its indexes: %s %s",
            machine->index, err_name(search_error(&search)), search.error);
    }
    search_end(&search);
    engine_read_done(node_engine(machine->node));
}

void index_audit_leader(struct machine *machine, struct index_progress *progress)
{
    uint16_t range = node_bucket_range(machine->node, ACTOR_BUCKET);
    if (range != 0 && node_serves(machine->node, range) &&
        node_bucket_closing(machine->node, ACTOR_BUCKET) == 0)
        audit_machine(machine, progress);
}

/* Returns how many replicas the range has, and writes their machines. -1: it has no leader. */
static int find_replicas(
    struct sim_cluster *cluster, uint16_t range, struct machine *machines_out[MACHINES_MAX])
{
    struct node_range status;
    int count = 0;
    if (cluster_leader(cluster, range, &status) == NULL) return -1;
    for (uint32_t i = 0; i < status.replica_count; i++) {
        struct machine *machine = monitor_machine_of(cluster, status.replicas[i].number);
        if (machine != NULL && machine->node != NULL && node_has(machine->node, range))
            machines_out[count++] = machine;
    }
    return count;
}

void index_audit_replicas(struct sim_cluster *cluster)
{
    struct machine *replicas[MACHINES_MAX];
    for (uint16_t range = 1; range <= (uint16_t)cluster->ranges; range++) {
        for (int left = find_replicas(cluster, range, replicas); left-- > 0;) {
            if (node_bucket_range(replicas[left]->node, ACTOR_BUCKET) == range)
                audit_machine(replicas[left], NULL);
        }
    }
}

static bool find_record(void *ctx, struct bytes stored, const struct value *value)
{
    bool *is_found = ctx;
    (void)value;
    *is_found = stored_decode_key(stored).kind == NODE_PART_BUCKETS &&
        is_index_record(bytes_skip(stored, sizeof(uint16_t)));
    return !*is_found;
}

bool index_records_remain(struct sim_cluster *cluster)
{
    struct machine *replicas[MACHINES_MAX];
    bool is_found = false;
    for (uint16_t range = 1; range <= (uint16_t)cluster->ranges && !is_found; range++) {
        int left = find_replicas(cluster, range, replicas);
        is_found = left < 0;
        while (!is_found && left-- > 0) {
            struct engine *engine = node_engine(replicas[left]->node);
            /* damage is monitor_compare()'s to judge */
            (void)!engine_scan(engine, range, bytes_of(NULL, 0), false, find_record, &is_found);
            engine_read_done(engine);
        }
    }
    return is_found;
}
