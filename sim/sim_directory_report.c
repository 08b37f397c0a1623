#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/json_writer.h"
#include "base/output.h"
#include "sim/sim_directory.h"

enum { SETS = 8, REQUESTS = 10000, LOADS = SIM_LOAD_WORST + 1 };

static const struct row {
    const char *tree;
    enum directory_policy by;
    enum sim_directory_tree on;
    bool drawn;
} rows[] = {
    {"star", DIRECTORY_ARROW, SIM_TREE_STAR, true},
    {"zonestar", DIRECTORY_ARROW, SIM_TREE_ZONESTAR, true},
    {"attach3", DIRECTORY_ARROW, SIM_TREE_ATTACH3, false},
    {"mst", DIRECTORY_ARROW, SIM_TREE_MST, true},
    {"star", DIRECTORY_IVY, SIM_TREE_STAR, true},
    {"star", DIRECTORY_RANDOM, SIM_TREE_STAR, false},
    {"star", DIRECTORY_EDGE_MIN, SIM_TREE_STAR, false},
    {"star", DIRECTORY_RATIO, SIM_TREE_STAR, false},
    {"star", DIRECTORY_PAIR_MIN, SIM_TREE_STAR, true},
    {"star", DIRECTORY_DYNAMIC_STAR, SIM_TREE_STAR, false},
    {"", DIRECTORY_ARROW, SIM_TREE_HOME, true},
};
enum { ROWS = sizeof rows / sizeof *rows };

static const char *policy_of(const struct row *row)
{
    return row->on == SIM_TREE_HOME ? "home" : directory_policy_name(row->by);
}

static const char *const loads[LOADS] = {"uniform", "local", "worst"};

/* The mean of several sets of vertices, or of one large set, as these differ less and take long; and of more where all
 * depends on which vertex is the home. */
static bool measure(const struct row *row, uint64_t seed, uint32_t vertices,
    enum sim_directory_load load, struct sim_directory_cost *cost_out)
{
    uint32_t more = row->on == SIM_TREE_HOME ? 10 : 1, sets = more * (vertices > 256 ? 1 : SETS);
    struct sim_directory_trial trial = {.vertices = vertices,
        .policy = row->by,
        .tree = row->on,
        .load = load,
        .requests = REQUESTS / more};
    *cost_out = (struct sim_directory_cost){0};
    for (uint32_t i = 0; i < sets; i++) {
        struct sim_directory_cost cost;
        trial.seed = seed + i;
        if (!sim_directory_cost(&trial, &cost)) return false;
        cost_out->hops += cost.hops / sets;
        cost_out->way += cost.way / sets;
    }
    return true;
}

static bool write_json(const struct sim_directory_options *options,
    const struct sim_directory_result *result, struct sim_directory_cost costs[ROWS][LOADS])
{
    struct buffer out = {0};
    struct json_writer json = json_begin_document(&out);
    json_put_uint(&json, "seed", options->seed);
    json_put_uint(&json, "runs", options->runs);
    json_put_uint(&json, "grants", result->grants);
    json_put_uint(&json, "repairs", result->repairs);
    json_put_uint(&json, "needless_repairs", result->needless);
    json_put_uint(&json, "vertices", options->vertices);
    json_begin_array(&json, "costs");
    for (int i = 0; i < ROWS * LOADS; i++) {
        const struct row *row = &rows[i / LOADS];
        const struct sim_directory_cost *cost = &costs[i / LOADS][i % LOADS];
        json_begin_object(&json, NULL);
        json_put_text(&json, "policy", policy_of(row));
        json_put_text(&json, "tree", row->tree);
        json_put_text(&json, "load", loads[i % LOADS]);
        json_put_real(&json, "hops", cost->hops, 3);
        json_put_real(&json, "way", cost->way, 3);
        json_end(&json);
    }
    json_end(&json);
    json_end_document(&json);
    return output_save(options->json, &out);
}

static bool print_costs(
    const struct sim_directory_options *options, struct sim_directory_cost costs[ROWS][LOADS])
{
    printf(
        "%" PRIu32 " vertices in a square; way 1 is the mean distance of two. Who asks: any, nine "
        "of ten near the\nlease, or the one whose way to it is the worst\n  policy       tree     ",
        options->vertices);
    for (int load = 0; load < LOADS; load++)
        printf("  %8s: hops  way", loads[load]);
    printf("\n");
    for (int i = 0; i < ROWS; i++) {
        printf("  %-12s %-8s", policy_of(&rows[i]), rows[i].tree);
        for (unsigned load = 0; load < LOADS; load++) {
            struct sim_directory_cost *cost = &costs[i][load];
            if (!measure(&rows[i], options->seed, options->vertices, load, cost)) return false;
            printf("%16.2f %4.2f", cost->hops, cost->way);
        }
        printf("\n");
        fflush(stdout);
    }
    return true;
}

static bool draw(const struct sim_directory_options *options, bool *written_out)
{
    struct sim_directory_curve curves[ROWS];
    int count = 0;
    for (int i = 0; i < ROWS; i++) {
        if (!rows[i].drawn) continue;
        struct sim_directory_curve *curve = &curves[count++];
        snprintf(curve->name, sizeof curve->name, "%s %s", policy_of(&rows[i]), rows[i].tree);
        curve->is_baseline = rows[i].on == SIM_TREE_HOME;
        for (int k = 0; k < SIM_PLOT_LOADS * SIM_PLOT_SIZES; k++) {
            int load = k / SIM_PLOT_SIZES, size = k % SIM_PLOT_SIZES;
            struct sim_directory_cost cost;
            if (!measure(&rows[i], options->seed, 8u << size, (unsigned)load, &cost)) return false;
            curve->ways[load][size] = cost.way;
        }
    }
    *written_out = sim_directory_plot(options->plot, curves, count);
    return true;
}

static int failed(const char *file)
{
    if (file == NULL)
        output_complain("sim", NULL, "out of memory");
    else
        output_unwritable("sim", file);
    return 1;
}

static int trace_first(const struct sim_directory_options *options)
{
    struct sim_directory_trace trace = {0};
    struct sim_directory_result result = {.trace = &trace};
    sim_directory_run(options->seed, &result);
    bool written = sim_directory_write_trace(options->trace, options->seed, &result);
    free(trace.events.at);
    free(trace.vertices.at);
    if (!written) return failed(options->trace);
    printf("%" PRIu64 " grants, %" PRIu64 " repairs%s%s\n", result.grants, result.repairs,
        result.broken[0] == '\0' ? "" : "; SAFETY VIOLATED: ", result.broken);
    return result.broken[0] == '\0' ? 0 : 1;
}

int sim_directory(const struct sim_directory_options *options)
{
    if (options->trace != NULL) return trace_first(options);
    struct sim_directory_result result = {0};
    for (uint32_t i = 0; i < options->runs; i++) {
        uint64_t seed = options->seed + i;
        sim_directory_run(seed, &result);
        if (result.broken[0] == '\0') continue;
        printf("SAFETY VIOLATED: %s\n  replay: duramen sim --scenario directory --seed %" PRIu64
               " --runs 1\n",
            result.broken, seed);
        return 1;
    }
    printf("directory trees of up to 9 vertices under faults, %" PRIu32 " runs: %" PRIu64
           " grants, %" PRIu64 " repairs, %" PRIu64 " of them needless; all held\n",
        options->runs, result.grants, result.repairs, result.needless);
    struct sim_directory_cost costs[ROWS][LOADS];
    if (!print_costs(options, costs)) return failed(NULL);
    if (options->json != NULL && !write_json(options, &result, costs)) return failed(options->json);
    bool written = true;
    if (options->plot != NULL && !draw(options, &written)) return failed(NULL);
    return written ? 0 : failed(options->plot);
}
