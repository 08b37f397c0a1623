#include <inttypes.h>
#include <stdio.h>

#include "base/logger.h"
#include "sim/sim_cluster.h"

/* A short campaign of seeds in which buckets are regrouped under faults. It ends at the first run that fails, and fails
 * too if no bucket was gathered or spread. */

enum { TICKS = 1000 };

int main(void)
{
    static const struct {
        const char *scenario;
        uint64_t seed;
    } runs[] = {{"regroup", 1}, {"collections", 1}, {"watch", 1}, {"eviction", 1}, {"jobs", 1},
        {"regroup", 2}, {"collections", 5}, {"eviction", 6}, {"jobs", 5}, {"keyspace", 6},
        {"regroup", 3}, {"collections", 6}, {"blocking", 5}, {"growth", 1}, {"regroup", 4},
        {"ranges", 2001}};
    uint64_t gathers = 0, spreads = 0;
    logger_setup(LOG_NONE, false);
    for (size_t i = 0; i < sizeof runs / sizeof *runs; i++) {
        struct sim_cluster_result result;
        struct sim_cluster_options options = {
            .seed = runs[i].seed, .nodes = 3, .ticks = TICKS, .scenario = runs[i].scenario};
        printf("duramen sim --scenario %s --seed %" PRIu64 " --ticks %d\n", options.scenario,
            options.seed, TICKS);
        fflush(stdout);
        sim_cluster_run(&options, &result);
        if (result.outcome != SIM_OK) {
            printf("FAIL: %s\n", result.detail);
            return 1;
        }
        gathers += result.seen[SIM_SEEN_GATHERS];
        spreads += result.seen[SIM_SEEN_SPREADS];
    }
    printf("%" PRIu64 " buckets gathered, %" PRIu64 " spread\n", gathers, spreads);
    return gathers > 0 && spreads > 0 ? 0 : 1;
}
