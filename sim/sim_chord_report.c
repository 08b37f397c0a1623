#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buffer.h"
#include "base/json_writer.h"
#include "base/output.h"
#include "sim/sim_chord.h"

/* The command line of the chord scenario, and what it prints and writes. */

enum {
    EXIT_FAILED = 1,
    EXIT_USAGE = 2,
    EXIT_STUCK = 3,
    TICK_MS = 10, /* as in the other scenarios */
    NODES_DEFAULT = 1000,
    CHURN_DEFAULT_MS = 60000, /* for up to so many nodes; more take a part of it */
    CHURN_DEFAULT_NODES = 20000,
    HALF_LIFE_DEFAULT_S = 600,
    LOOKUPS_DEFAULT = 200000,
    LOOKUPS_PER_S_MAX = 10000,
};

/* "600", "600s", "10min" or "off". */
static bool read_half_life(const char *text, uint32_t *seconds_out)
{
    if (strcmp(text, "off") == 0) {
        *seconds_out = 0;
        return true;
    }
    char *end;
    unsigned long long value = strtoull(text, &end, 10);
    if (*text < '0' || *text > '9') return false;
    if (strcmp(end, "min") == 0)
        value *= 60;
    else if (strcmp(end, "s") != 0 && *end != '\0')
        return false;
    if (value < 10 || value > 86400 * 365) return false;
    *seconds_out = (uint32_t)value;
    return true;
}

static bool read_options(
    const struct sim_chord_arguments *arguments, struct sim_chord_options *options)
{
    *options = (struct sim_chord_options){.seed = arguments->seed,
        .nodes = NODES_DEFAULT,
        .churn_ms = CHURN_DEFAULT_MS,
        .half_life_s = HALF_LIFE_DEFAULT_S};
    if (arguments->nodes > CHORD_SIM_NODES_MAX) {
        output_complain(
            "sim", NULL, "--nodes takes at most %d with --scenario chord", CHORD_SIM_NODES_MAX);
        return false;
    }
    if (arguments->nodes != 0) options->nodes = (uint32_t)arguments->nodes;
    if (options->nodes > CHURN_DEFAULT_NODES)
        options->churn_ms = (uint64_t)CHURN_DEFAULT_MS * CHURN_DEFAULT_NODES / options->nodes;
    if (arguments->ticks > 100u * 86400 * 7) {
        output_complain(
            "sim", NULL, "--ticks is too large; write at most 60480000, which is a week");
        return false;
    }
    if (arguments->ticks != 0) options->churn_ms = arguments->ticks * TICK_MS;
    if (arguments->churn != NULL && !read_half_life(arguments->churn, &options->half_life_s)) {
        output_complain("sim", NULL,
            "--churn takes the time in which half of the nodes are replaced; write 10 seconds or "
            "more, like 600 or 10min, or off");
        return false;
    }
    uint64_t most = options->churn_ms * LOOKUPS_PER_S_MAX / 1000 + 1;
    options->lookups = most < LOOKUPS_DEFAULT ? (uint32_t)most : LOOKUPS_DEFAULT;
    return true;
}

static double per_lookup(const struct sim_chord_result *result)
{
    return result->lookups == 0 ? 0 : (double)result->lookup_messages / (double)result->lookups;
}

static double upkeep(const struct sim_chord_options *options, const struct sim_chord_result *result)
{
    return (double)result->upkeep_messages * 1000 / (double)result->simulated_ms / options->nodes;
}

static double right_percent(const struct sim_chord_result *result)
{
    double failed = (double)(result->wrong + result->late);
    return result->lookups == 0 ? 100 : 100 - 100 * failed / (double)result->lookups;
}

static void print_table(
    const struct sim_chord_options *options, const struct sim_chord_result *result)
{
    double log2_nodes = log2(options->nodes);
    printf("chord, %u nodes, %.1f s with a half-life of %u s: %" PRIu64 " joined, %" PRIu64
           " left, %" PRIu64 " crashed\n",
        options->nodes, (double)options->churn_ms / 1e3, options->half_life_s, result->joins,
        result->leaves, result->crashes);
    printf("  lookups              %10" PRIu64 "   %.4f %% right, %" PRIu64 " of them retried\n",
        result->lookups, right_percent(result), result->retried);
    printf("  wrong, late          %10" PRIu64 " %8" PRIu64 "\n", result->wrong, result->late);
    printf("  hops, mean           %10.2f   1/2 log2 N + 1 = %.2f\n", sim_chord_hops_mean(result),
        log2_nodes / 2 + 1);
    printf("  hops, p99            %10u   log2 N + 2 = %.2f\n", sim_chord_hops_p99(result),
        log2_nodes + 2);
    printf("  entries, most        %10u   3 log2 N + 16 = %.0f; a full map has %u\n",
        result->state_max, floor(3 * log2_nodes + 16), options->nodes);
    printf("  messages per lookup  %10.2f\n", per_lookup(result));
    printf("  upkeep, per node and s %8.2f\n", upkeep(options, result));
    if (result->converged)
        printf("  whole again after    %10" PRIu64 " ms\n", result->converged_ms);
    else
        printf("  NOT WHOLE after      %10d ms\n", CHORD_SIM_WHOLE_MS);
    printf("  invariant            %10s%s%s\n", result->broken[0] == '\0' ? "held" : "BROKEN",
        result->broken[0] == '\0' ? "" : " ", result->broken);
}

static uint32_t hops_end(const struct sim_chord_result *result)
{
    uint32_t end = CHORD_SIM_HOPS;
    while (end > 1 && result->hops[end - 1] == 0)
        end--;
    return end;
}

static bool write_json(const char *path, const struct sim_chord_options *options,
    const struct sim_chord_result *result)
{
    struct buffer out = {0};
    struct json_writer json = json_begin_document(&out);
    json_put_text(&json, "scenario", "chord");
    json_put_uint(&json, "seed", options->seed);
    json_put_uint(&json, "nodes", options->nodes);
    json_put_uint(&json, "half_life_s", options->half_life_s);
    json_put_uint(&json, "churn_ms", options->churn_ms);
    json_put_uint(&json, "lookups", result->lookups);
    json_put_uint(&json, "wrong", result->wrong);
    json_put_uint(&json, "late", result->late);
    json_put_uint(&json, "retried", result->retried);
    json_put_uint(&json, "abandoned", result->abandoned);
    json_put_real(&json, "right_percent", right_percent(result), 4);
    json_put_real(&json, "hops_mean", sim_chord_hops_mean(result), 4);
    json_put_uint(&json, "hops_p99", sim_chord_hops_p99(result));
    json_put_uint(&json, "state_max", result->state_max);
    json_put_real(&json, "state_mean", result->state_mean, 2);
    json_put_real(&json, "messages_per_lookup", per_lookup(result), 3);
    json_put_real(&json, "upkeep_messages_per_node_s", upkeep(options, result), 3);
    json_put_uint(&json, "joins", result->joins);
    json_put_uint(&json, "leaves", result->leaves);
    json_put_uint(&json, "crashes", result->crashes);
    json_put_uint(&json, "steps", result->steps);
    json_put_bool(&json, "converged", result->converged);
    json_put_uint(&json, "converged_ms", result->converged_ms);
    json_put_bool(&json, "invariant", result->broken[0] == '\0');
    json_begin_array(&json, "hops");
    for (uint32_t hops = 0; hops < hops_end(result); hops++)
        json_put_uint(&json, NULL, result->hops[hops]);
    json_end(&json);
    json_end_document(&json);
    return output_save(path, &out) || output_unwritable("sim", path);
}

/* How many lookups took how many hops, as bars, with the mean that was promised. */
static bool write_plot(const char *path, const struct sim_chord_options *options,
    const struct sim_chord_result *result)
{
    enum { WIDTH = 760, HEIGHT = 400, LEFT = 60, TOP = 60, BOTTOM = 340, RIGHT = 730 };
    struct buffer out = {0};
    uint32_t end = hops_end(result);
    uint64_t most = 1;
    for (uint32_t hops = 0; hops < end; hops++)
        most = result->hops[hops] > most ? result->hops[hops] : most;
    double step = (double)(RIGHT - LEFT) / end;
    buffer_printf(&out,
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 %d %d\" "
        "font-family=\"sans-serif\" "
        "font-size=\"13\">\n<rect width=\"100%%\" height=\"100%%\" fill=\"#fff\"/>\n"
        "<text x=\"%d\" y=\"24\" font-size=\"16\">Chord: hops of %" PRIu64
        " lookups, %u nodes</text>\n"
        "<text x=\"%d\" y=\"44\">mean %.2f, p99 %u, wrong %" PRIu64 ", late %" PRIu64 "</text>\n",
        WIDTH, HEIGHT, LEFT, result->lookups, options->nodes, LEFT, sim_chord_hops_mean(result),
        sim_chord_hops_p99(result), result->wrong, result->late);
    for (uint32_t hops = 0; hops < end; hops++) {
        double part = (double)result->hops[hops] / (double)most, x = LEFT + step * hops;
        buffer_printf(&out,
            "<rect x=\"%.1f\" y=\"%.1f\" width=\"%.1f\" height=\"%.1f\" "
            "fill=\"#0b6fa4\"><title>%" PRIu64
            "</title></rect><text x=\"%.1f\" y=\"%d\" text-anchor=\"middle\">%u</text>\n",
            x + step * 0.1, BOTTOM - part * (BOTTOM - TOP), step * 0.8, part * (BOTTOM - TOP),
            result->hops[hops], x + step / 2, BOTTOM + 18, hops);
    }
    double bound = LEFT + step * (log2(options->nodes) / 2 + 1.5);
    buffer_printf(&out,
        "<line x1=\"%.1f\" x2=\"%.1f\" y1=\"%d\" y2=\"%d\" stroke=\"#d1495b\"/>"
        "<text x=\"%.1f\" y=\"%d\" fill=\"#d1495b\">1/2 log2 N + 1</text>\n"
        "<text x=\"%d\" y=\"%d\" text-anchor=\"middle\">nodes asked</text>\n</svg>\n",
        bound, bound, TOP, BOTTOM, bound + 6, TOP + 12, (LEFT + RIGHT) / 2, BOTTOM + 42);
    return output_save(path, &out) || output_unwritable("sim", path);
}

int sim_chord_command(const struct sim_chord_arguments *arguments)
{
    struct sim_chord_options options;
    struct sim_chord_result result;
    if (!read_options(arguments, &options)) return EXIT_USAGE;
    if (!sim_chord_run(&options, &result)) {
        output_complain("sim", NULL, "not enough memory for %u nodes; try fewer", options.nodes);
        return EXIT_FAILED;
    }
    print_table(&options, &result);
    bool written = arguments->json == NULL || write_json(arguments->json, &options, &result);
    if (arguments->plot != NULL)
        written = write_plot(arguments->plot, &options, &result) && written;
    if (result.broken[0] != '\0' || !written) return EXIT_FAILED;
    return result.converged ? 0 : EXIT_STUCK;
}
