#define _GNU_SOURCE
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/logger.h"
#include "sim/sim_cluster.h"

/* A campaign of the cluster simulator: every scenario over fixed seeds, with three and with five nodes, and one seed
 * twice; with DURAMEN_LONG fresh seeds as well. Fails on a violation, on a cluster that is stuck, on a trace that
 * differs between equal seeds, and when a kind of fault never fired or the system never did what the campaign is about,
 * because a sleeping fault proves nothing.
 *
 *   test_sim_cluster [seeds per scenario]      DURAMEN_SIM_SEEDS overrides */

enum { TICKS = 1000, WORKERS = 2 };

/* The worker processes share the runs, and this memory. */
static struct {
    _Atomic uint64_t faults[SIM_FAULTS], seen[SIM_SEEN], simulated_ms;
    _Atomic uint64_t runs; /* that a process has begun */
} * totals;

static int run(
    uint64_t seed, const char *scenario, uint32_t nodes, struct sim_cluster_result *result)
{
    struct sim_cluster_options options = {
        .seed = seed, .nodes = nodes, .ticks = TICKS, .scenario = scenario};
    /* an assertion of the node ends the process: its last line says where */
    printf("process %d: nodes %" PRIu32 " seed %" PRIu64 " scenario %s\n", (int)getpid(), nodes,
        seed, scenario == NULL ? "drawn" : scenario);
    fflush(stdout);
    sim_cluster_run(&options, result);
    for (int i = 0; i < SIM_FAULTS; i++)
        totals->faults[i] += result->faults[i];
    for (int i = 0; i < SIM_SEEN; i++)
        totals->seen[i] += result->seen[i];
    totals->simulated_ms += result->simulated_ms;
    if (result->outcome == SIM_OK) return 0;
    printf("FAIL (%s) seed %" PRIu64 " scenario %s: %s\n  replay: duramen sim --nodes %" PRIu32
           " --seed %" PRIu64 " --ticks %d%s%s\n",
        result->outcome == SIM_UNSAFE ? "safety" : "liveness", seed, result->scenario,
        result->detail, nodes, seed, TICKS, scenario == NULL ? "" : " --scenario ",
        scenario == NULL ? "" : scenario);
    return 1;
}

static uint64_t fresh_seed(void)
{
    uint64_t seed = 1;
    FILE *random = fopen("/dev/urandom", "rb");
    if (random == NULL || fread(&seed, sizeof seed, 1, random) != 1) seed = 1;
    if (random != NULL) fclose(random);
    return seed >> 16;
}

static int must_have_happened(const char *what, uint64_t count)
{
    printf("  %-44s %" PRIu64 "\n", what, count);
    if (count > 0) return 0;
    printf("FAIL: %s: never; the campaign proves nothing about it\n", what);
    return 1;
}

static int check_coverage(uint64_t seeds)
{
    static const enum sim_seen wanted[] = {SIM_SEEN_ELECTIONS, SIM_SEEN_SNAPSHOTS,
        SIM_SEEN_CONFIG_CHANGES, SIM_SEEN_FORWARDED, SIM_SEEN_CHECKPOINTS, SIM_SEEN_STOPS,
        SIM_SEEN_ACKNOWLEDGED, SIM_SEEN_UNKNOWN, SIM_SEEN_REPEATED, SIM_SEEN_REFUSED,
        SIM_SEEN_FILTERED, SIM_SEEN_OVERTAKEN, SIM_SEEN_STALLS, SIM_SEEN_LEASES, SIM_SEEN_KEYS,
        SIM_SEEN_ALIVE, SIM_SEEN_EXPIRED, SIM_SEEN_NO_ROOM, SIM_SEEN_MANY_RANGES, SIM_SEEN_SPREAD,
        SIM_SEEN_TRANSACTIONS, SIM_SEEN_CHANGED, SIM_SEEN_AGAIN, SIM_SEEN_ECHOES, SIM_SEEN_COMPARED,
        SIM_SEEN_NOT_COMPARED, SIM_SEEN_PAGES, SIM_SEEN_WALKS, SIM_SEEN_QUORUM, SIM_SEEN_FAST,
        SIM_SEEN_MERGES, SIM_SEEN_FORGOTTEN, SIM_SEEN_RISES, SIM_SEEN_COLLECTED, SIM_SEEN_LARGE,
        SIM_SEEN_WOKEN, SIM_SEEN_SHARED, SIM_SEEN_CHANGES, SIM_SEEN_RESUMED, SIM_SEEN_USERS,
        SIM_SEEN_SERIALIZED, SIM_SEEN_MESSAGES, SIM_SEEN_EVICTED, SIM_SEEN_SELF_GATHERS,
        SIM_SEEN_GATHERS, SIM_SEEN_SPREADS, SIM_SEEN_SPANNING, SIM_SEEN_IN_ORDER, SIM_SEEN_MARKERS,
        SIM_SEEN_UNMARKED, SIM_SEEN_RUN_ENTRIES, SIM_SEEN_FOLLOWER_READS, SIM_SEEN_PHASE_READS,
        SIM_SEEN_EDITS, SIM_SEEN_EARLY_EDITS, SIM_SEEN_SEARCHES, SIM_SEEN_INNER_SEARCHES,
        SIM_SEEN_INDEX_CHECKS, SIM_SEEN_SEGMENTS, SIM_SEEN_SEGMENT_MERGES, SIM_SEEN_INDEX_MOVES};
    int failures = 0;
    /* a campaign of a few seeds cannot promise that everything happens */
    if (seeds < 8) return 0;
    for (int i = 0; i < SIM_FAULT_LOST_DATA; i++)
        failures += must_have_happened(sim_fault_text((enum sim_fault)i), totals->faults[i]);
    failures +=
        must_have_happened(sim_fault_text(SIM_FAULT_ROLLBACK), totals->faults[SIM_FAULT_ROLLBACK]);
    for (int i = SIM_FAULT_STAYS_FULL; i < SIM_FAULTS; i++)
        failures += must_have_happened(sim_fault_text((enum sim_fault)i), totals->faults[i]);
    /* each is rare: the cluster must be whole before it may be damaged again */
    uint64_t lost = totals->faults[SIM_FAULT_LOST_DATA] + totals->faults[SIM_FAULT_LOST_LOG] +
        totals->faults[SIM_FAULT_LOST_END] + totals->faults[SIM_FAULT_LOST_STORE];
    failures += must_have_happened("lost parts of folders", lost);
    failures += must_have_happened(
        sim_fault_text(SIM_FAULT_UNREADABLE), totals->faults[SIM_FAULT_UNREADABLE]);
    for (size_t i = 0; i < sizeof wanted / sizeof wanted[0]; i++)
        failures += must_have_happened(sim_seen_text(wanted[i]), totals->seen[wanted[i]]);
    for (int i = 0; i < SIM_SEEN; i++)
        printf("  (seen) %-37s %" PRIu64 "\n", sim_seen_text((enum sim_seen)i), totals->seen[i]);
    return failures;
}

static int same_twice(uint64_t seed, const char *scenario)
{
    struct sim_cluster_result first, second;
    int failures = run(seed, scenario, 3, &first) + run(seed, scenario, 3, &second);
    if (first.trace_hash == second.trace_hash && first.events == second.events) return failures;
    printf("FAIL: seed %" PRIu64 " gives two different traces\n", seed);
    return failures + 1;
}

/* Some take longer: the cluster must be whole before it is harmed again, or there is more of everything. */
static uint64_t seeds_of(const char *scenario, uint64_t seeds)
{
    static const char *const fewer[] = {"full", "slow", "expiry", "ranges", "scripts", "mending"};
    if (strcmp(scenario, "folder") == 0) return (seeds + 1) / 2;
    for (size_t i = 0; i < sizeof fewer / sizeof fewer[0]; i++) {
        if (strcmp(scenario, fewer[i]) == 0) return (seeds + 2) / 3;
    }
    return seeds;
}

/* False: another process has begun this run. */
static bool claim(uint64_t number)
{
    return atomic_compare_exchange_strong(&totals->runs, &number, number + 1);
}

static int run_unclaimed(uint64_t seeds)
{
    int failures = 0;
    uint64_t runs = 0;
    struct sim_cluster_result result;
    for (const char *const *name = sim_cluster_scenarios(); *name != NULL; name++) {
        uint64_t most = seeds_of(*name, seeds);
        bool guests = strcmp(*name, "guests") == 0; /* there are none where all have a copy */
        for (uint64_t seed = 1; seed <= most; seed++, runs++) {
            if (claim(runs))
                failures += run(seed, *name, guests ? 7 : seed % 4 == 0 ? 5 : 3, &result);
        }
    }
    const char *longer = getenv("DURAMEN_LONG");
    uint64_t fresh = fresh_seed();
    for (uint64_t i = 0; longer != NULL && i < seeds; i++, runs++) {
        if (claim(runs)) failures += run(fresh + i, NULL, 3, &result);
    }
    return failures;
}

int main(int argc, char **argv)
{
    const char *wanted = getenv("DURAMEN_SIM_SEEDS");
    uint64_t seeds = strtoull(wanted != NULL ? wanted : argc > 1 ? argv[1] : "8", NULL, 10);
    logger_setup(LOG_NONE, false);
    totals = mmap(NULL, sizeof *totals, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ASSERT(totals != MAP_FAILED);
    for (int i = 0; i < WORKERS; i++) {
        pid_t worker = fork();
        ASSERT(worker >= 0);
        if (worker == 0) return run_unclaimed(seeds) == 0 ? 0 : 1;
    }
    int failures = 0, status;
    for (pid_t worker; (worker = wait(&status)) > 0;) {
        if (status != 0) printf("FAIL: process %d has wait status %d\n", (int)worker, status);
        failures += status != 0;
    }
    failures += same_twice(7, "all") + same_twice(8, "membership");
    printf(
        "%" PRIu64 " runs, %" PRIu64 " s simulated\n", totals->runs, totals->simulated_ms / 1000);
    failures += check_coverage(seeds);
    return failures == 0 ? 0 : 1;
}
