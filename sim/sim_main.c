#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/io.h"
#include "base/json_writer.h"
#include "base/logger.h"
#include "cluster/map/map.h"
#include "cluster/map/place.h"
#include "cluster/map/release.h"
#include "sim/sim.h"
#include "sim/sim_campaign.h"
#include "sim/sim_chord.h"
#include "sim/sim_directory.h"
#include "sim/sim_placement.h"
#include "sim/sim_scale.h"

/* duramen sim: prints the seed first, so that whatever happens can be replayed. */

enum { DIRECTORY_RUNS = 2000 };

struct arguments {
    uint64_t seed, ticks, nodes, runs;
    const char *scenario, *failures;
    bool spread;
    bool ticked, counted, verbose, coverage, campaign;
    /* of models */
    uint64_t ranges, replicas;
    const char *churn, *json, *plot, *trace;
};

static int run_placement(const struct arguments *arguments)
{
    struct sim_placement_options options = {.nodes = (uint32_t)arguments->nodes,
        .ranges = (uint32_t)arguments->ranges,
        .replicas = (uint32_t)arguments->replicas,
        .json = arguments->json};
    return sim_placement(&options);
}

static int run_scale(const struct arguments *arguments)
{
    struct sim_scale_options options = {.seed = arguments->seed,
        .nodes = (uint32_t)arguments->nodes,
        .ranges = (uint32_t)arguments->ranges,
        .json = arguments->json};
    return sim_scale(&options);
}

static int run_chord(const struct arguments *arguments)
{
    struct sim_chord_arguments chord = {.seed = arguments->seed,
        .nodes = arguments->nodes,
        .ticks = arguments->ticked ? arguments->ticks : 0,
        .churn = arguments->churn,
        .json = arguments->json,
        .plot = arguments->plot};
    return sim_chord_command(&chord);
}

static int run_directory(const struct arguments *arguments)
{
    struct sim_directory_options options = {.seed = arguments->seed,
        .vertices = (uint32_t)arguments->nodes,
        .runs = arguments->counted ? (uint32_t)arguments->runs : DIRECTORY_RUNS,
        .json = arguments->json,
        .plot = arguments->plot,
        .trace = arguments->trace};
    return sim_directory(&options);
}

/* Scenarios that are no run of a cluster under faults, and go to other sizes. */
static const struct model {
    const char *name;
    uint64_t nodes_least, nodes_max, nodes; /* if --nodes is not given */
    int (*run)(const struct arguments *arguments);
} models[] = {{"placement", 1, 1024, 5, run_placement},
    {"scale", 4, SIM_SCALE_NODES_MAX, 100, run_scale},
    {"chord", 1, CHORD_SIM_NODES_MAX, 1000, run_chord},
    {"directory", 1, DIRECTORY_SIM_VERTICES_MAX, 64, run_directory}};

static const struct model *model_of(const struct arguments *arguments)
{
    for (size_t i = 0; i < sizeof models / sizeof *models; i++) {
        bool named = arguments->scenario != NULL;
        if (named && strcmp(models[i].name, arguments->scenario) == 0) return &models[i];
    }
    return NULL;
}

enum { EXIT_SAFETY = 1, EXIT_LIVENESS = 3, DEFAULT_NODES = 3, NODES_MAX = 7 };

#define FIELD(member) OPTION_FIELD(struct arguments, member)

static const struct option_spec flags[] = {
    {"seed", "N", OPTION_LITERAL, FIELD(seed), "", "First seed; drawn from the clock if absent",
        .most = UINT64_MAX, .letter = 's'},
    {"ticks", "N", OPTION_LITERAL, FIELD(ticks), "2000",
        "Steps of the phase with faults, of 10 ms each with several nodes", .most = UINT64_MAX,
        .letter = 't'},
    {"runs", "N", OPTION_LITERAL, FIELD(runs), "",
        "Seeds to run, counting up from the first (default 1)", .least = 1, .most = UINT64_MAX,
        .letter = 'r'},
    {"nodes", "N", OPTION_LITERAL, FIELD(nodes), "",
        "Nodes, 3 to 7 (default 3), or 1: another simulation, of the store alone; with placement "
        "and scale up to 1000, with chord to 100000",
        .least = 1, .most = UINT64_MAX, .letter = 'n'},
    {"spread", NULL, OPTION_SWITCH, FIELD(spread), "",
        "the numbered buckets of a single run begin spread, which the scenario order does not "
        "pass"},
    {"scenario", "NAME", OPTION_TEXT, FIELD(scenario), "",
        "cluster, partition, crash, membership, disk, clock, freeze, all, folder, rollback, full, "
        "slow, expiry, ranges, keyspace, backup, continuous, restore, own, jobs, scripts, quorum, "
        "voters, doubt, gossip, buckets, guests, watch, planned, failover, slow-turns, resend, "
        "blocking, collections, transactions, regroup, order, growth, replicas, quorum-replicas, large, "
        "busy, streams, documents, search, pubsub, messages, messages-resend, messages-planned, eviction, users or "
        "mending; with one node calm, crash, cache, "
        "torn, eio, full, store, rot, clock or mixed; drawn from the seed if absent (those up to "
        "all). Others have sizes of their own: placement (where replicas go while a cluster grows "
        "to so many nodes), scale (what each of so many members costs the others), chord (the ring "
        "of --routing chord alone; --ticks: default 6000, fewer for more than 20000 nodes), "
        "directory (the trees along which a key's lease travels; --runs: default 2000)",
        .letter = 'c'},
    {"ranges", "N", OPTION_LITERAL, FIELD(ranges), "64",
        "With placement and scale: ranges, a power of two", .least = 1, .most = MAP_RANGES_MAX},
    {"replicas", "N", OPTION_LITERAL, FIELD(replicas), "3",
        "With placement: replicas of a range, 1 to 7", .least = 1, .most = PLACE_REPLICAS_MAX},
    {"churn", "TIME", OPTION_TEXT, FIELD(churn), "",
        "With chord: time in which half of the nodes are replaced, like 600 or 10min (default), or "
        "off"},
    {"json", "FILE", OPTION_TEXT, FIELD(json), "",
        "Write the outcome as JSON, or the figures of placement, scale, chord and directory; with "
        "- or without a FILE to "
        "standard output"},
    {"plot", "FILE.svg", OPTION_TEXT, FIELD(plot), "",
        "With chord: draws how many lookups took how many hops; with directory: how long the path "
        "of a request is, by policy, tree and number of vertices"},
    {"trace", "FILE.json", OPTION_TEXT, FIELD(trace), "",
        "With directory: only the run of the first seed, written there for the dashboard to "
        "replay"},
    {"campaign", NULL, OPTION_SWITCH, FIELD(campaign), "",
        "Run seeds on all CPUs until SIGINT or SIGTERM, or --runs: clusters of 3, 5 and 7 nodes "
        "and all scenarios in turn"},
    {"failures", "FILE", OPTION_TEXT, FIELD(failures), "sim-failures.txt",
        "Where a campaign appends the runs that failed, each with the command that replays it"},
    {"coverage", NULL, OPTION_SWITCH, FIELD(coverage), "",
        "Show at the end how often each kind of fault happened", .letter = 'C'},
    {"verbose", NULL, OPTION_SWITCH, FIELD(verbose), "", "Show the node's own log lines",
        .letter = 'v'},
    {0},
};

static bool known_scenario(const char *name, const char *const *known)
{
    for (; *known != NULL; known++) {
        if (strcmp(*known, name) == 0) return true;
    }
    return false;
}

/* What can be judged only when all flags are known. */
static void check_together(const struct arguments *arguments, const struct command_line *line)
{
    const struct model *model = model_of(arguments);
    uint64_t nodes = arguments->nodes;
    if (!map_ranges_valid((uint32_t)arguments->ranges))
        subcommand_refuse(
            line, "--ranges is not valid; write a power of two, up to %d", MAP_RANGES_MAX);
    if (arguments->trace != NULL && (model == NULL || model->run != run_directory))
        subcommand_refuse(line, "--trace is for --scenario directory; add that");
    if (model != NULL) {
        if (nodes != 0 && (nodes < model->nodes_least || nodes > model->nodes_max))
            subcommand_refuse(line,
                "--nodes is not valid; write a number from %" PRIu64 " to %" PRIu64 " with %s",
                model->nodes_least, model->nodes_max, model->name);
        if (arguments->campaign)
            subcommand_refuse(
                line, "--campaign runs clusters, not %s; leave one of them out", model->name);
        return;
    }
    if (nodes == 2 || nodes > NODES_MAX)
        subcommand_refuse(
            line, "--nodes is not valid; write 1, or a number from 3 to %d", NODES_MAX);
    if (arguments->churn != NULL || arguments->plot != NULL)
        subcommand_refuse(line,
            "--churn and --plot are for --scenario chord or directory; add that, or leave them "
            "out");
    if (arguments->scenario != NULL &&
        !known_scenario(
            arguments->scenario, nodes == 1 ? sim_scenarios() : sim_cluster_scenarios()))
        subcommand_refuse(line,
            "unknown scenario '%s' for this number of nodes; `duramen sim --help` lists them",
            arguments->scenario);
    if (arguments->campaign && nodes == 1)
        subcommand_refuse(
            line, "--campaign runs clusters; leave --nodes out, or write 3 to %d", NODES_MAX);
}

static const char *verdict(enum sim_outcome outcome)
{
    switch (outcome) {
    case SIM_OK:
        return "ok";
    case SIM_UNSAFE:
        return "SAFETY VIOLATED";
    case SIM_STUCK:
        return "STUCK";
    }
    return "?";
}

static void print_replay(const struct arguments *arguments, const char *detail)
{
    printf("  %s\n", detail);
    sim_replay_print(
        stdout, arguments->nodes, arguments->seed, arguments->ticks, arguments->scenario);
}

static enum sim_outcome run_one_node(const struct arguments *arguments)
{
    struct sim_options options = {.seed = arguments->seed,
        .ticks = arguments->ticks,
        .scenario = arguments->scenario,
        .verbose = arguments->verbose};
    struct sim_result result;
    sim_engine_run(&options, &result);
    const struct sim_counts *counts = &result.counts;
    printf("seed %" PRIu64 " scenario %s: %s, trace %016" PRIx64 ", %" PRIu64 " ms simulated\n",
        arguments->seed, result.scenario, verdict(result.outcome), result.trace_hash,
        result.simulated_ms);
    printf("  transactions %" PRIu64 " commits %" PRIu64 " reads %" PRIu64 " crashes %" PRIu64
           " recoveries %" PRIu64 " torn tails %" PRIu64 " io errors %" PRIu64
           " refused (full) %" PRIu64 " store errors %" PRIu64 " damaged reads %" PRIu64
           " clears %" PRIu64 " clock jumps %" PRIu64 "\n",
        counts->transactions, counts->commits, counts->reads, counts->crashes, counts->recoveries,
        counts->torn, counts->io_errors, counts->full, counts->map_errors, counts->damage,
        counts->clears, counts->clock_jumps);
    if (result.outcome != SIM_OK) print_replay(arguments, result.detail);
    return result.outcome;
}

static uint64_t real_ns(void)
{
    struct clock clock = clock_real();
    return clock.monotonic_ns(clock.ctx);
}

static enum sim_outcome run_cluster(const struct arguments *arguments, struct sim_totals *totals)
{
    struct sim_cluster_options options = {.seed = arguments->seed,
        .nodes = (uint32_t)arguments->nodes,
        .ticks = arguments->ticks,
        .spread = arguments->spread,
        .scenario = arguments->scenario,
        .verbose = arguments->verbose};
    struct sim_cluster_result result;
    sim_cluster_run(&options, &result);
    sim_totals_add(totals, &result);
    uint64_t faults = 0;
    for (int i = SIM_FAULT_DUPLICATE + 1; i < SIM_FAULTS; i++)
        faults += result.faults[i];
    printf("seed %" PRIu64 " scenario %s: %s, trace %016" PRIx64 ", %.1f s simulated, %" PRIu64
           " turns, %" PRIu64 " faults, %" PRIu64 " operations (%" PRIu64 " acknowledged, %" PRIu64
           " unknown)\n",
        arguments->seed, result.scenario, verdict(result.outcome), result.trace_hash,
        (double)result.simulated_ms / 1e3, result.events, faults, result.seen[SIM_SEEN_OPERATIONS],
        result.seen[SIM_SEEN_ACKNOWLEDGED], result.seen[SIM_SEEN_UNKNOWN]);
    if (result.outcome != SIM_OK) print_replay(arguments, result.detail);
    return result.outcome;
}

static void print_totals(const struct sim_totals *totals, uint64_t took_ns, bool coverage)
{
    double simulated = (double)totals->simulated_ms / 1e3, real = (double)took_ns / 1e9;
    printf("%" PRIu64 " runs, %.0f s simulated in %.2f s: %.0f times real time, %.0f turns/s\n",
        totals->runs, simulated, real, simulated / real, (double)totals->events / real);
    if (coverage) sim_totals_print(totals);
}

static int campaign(const struct arguments *arguments)
{
    struct sim_campaign_options options = {.seed = arguments->seed,
        .runs = arguments->runs,
        .ticks = arguments->ticks,
        .nodes = arguments->nodes,
        .scenario = arguments->scenario,
        .failures = arguments->failures,
        .coverage = arguments->coverage};
    return sim_campaign(&options);
}

static int run_seeds(struct arguments arguments)
{
    int code = 0;
    struct sim_totals totals = {0};
    uint64_t began_ns = real_ns();
    for (uint64_t run = 0; run < arguments.runs; run++) {
        enum sim_outcome outcome =
            arguments.nodes == 1 ? run_one_node(&arguments) : run_cluster(&arguments, &totals);
        fflush(stdout);
        if (outcome == SIM_UNSAFE) return EXIT_SAFETY;
        if (outcome == SIM_STUCK) code = EXIT_LIVENESS;
        arguments.seed++;
    }
    if (arguments.nodes > 1) print_totals(&totals, real_ns() - began_ns, arguments.coverage);
    return code;
}

/* For --json, of runs that have no figures of their own. Returns the exit code. */
static int write_outcome(const struct arguments *arguments, int code)
{
    if (arguments->json == NULL) return code;
    struct buffer out = {0};
    struct json_writer json = json_begin_document(&out);
    json_put_uint(&json, "seed", arguments->seed);
    json_put_text(&json, "outcome", code == 0 ? "ok" : code == EXIT_LIVENESS ? "stuck" : "unsafe");
    json_end_document(&json);
    bool written = output_save(arguments->json, &out) || output_unwritable("sim", arguments->json);
    return written || code != 0 ? code : EXIT_FAILURE;
}

static int run_simulator(const struct command_line *line)
{
    struct arguments arguments = *(struct arguments *)line->values;
    arguments.ticked = subcommand_given(line, "ticks");
    arguments.counted = subcommand_given(line, "runs");
    check_together(&arguments, line);
    if (!subcommand_given(line, "seed")) {
        struct timespec now;
        timespec_get(&now, TIME_UTC);
        arguments.seed = (uint64_t)now.tv_sec * 1000003u + (uint64_t)now.tv_nsec % 1000003u;
    }
    if (!output_may_write("sim", arguments.json) || !output_may_write("sim", arguments.plot) ||
        !output_may_write("sim", arguments.trace) || !output_divert())
        return EXIT_FAILURE;
    printf("seed %" PRIu64 ", duramen %s\n", arguments.seed, release_own.version);
    fflush(stdout);
    logger_setup(arguments.verbose ? LOG_DEBUG : LOG_NONE, false);
    if (arguments.campaign) return write_outcome(&arguments, campaign(&arguments));
    if (arguments.runs == 0) arguments.runs = 1;
    const struct model *model = model_of(&arguments);
    if (arguments.nodes == 0) arguments.nodes = model != NULL ? model->nodes : DEFAULT_NODES;
    if (model != NULL && arguments.trace == NULL) return model->run(&arguments);
    return write_outcome(&arguments, model != NULL ? model->run(&arguments) : run_seeds(arguments));
}

const struct subcommand sim_command = {"sim", "run the deterministic simulator", run_simulator,
    flags, sizeof(struct arguments),
    .doc =
        "Run the deterministic simulator: real nodes over simulated disks, stores, clocks and "
        "network, with faults drawn from the seed; clients' histories are checked for "
        "linearizability, replicas for equality.\v"
        "Exit status: 0 no fault was found, 1 a safety violation, 3 no progress within its bound.\n"
        "Replay what was found with the printed seed, nodes, ticks and scenario."};
