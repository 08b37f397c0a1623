#define _GNU_SOURCE
#include "base/output.h"
#include "bench/bench.h"

#include <stdlib.h>
#include <string.h>

#include "bench/bench_internal.h"

/* The load as RESP commands in a file: for `redis-cli --pipe`, and as the same bytes for other tools. */
static bool emit(const struct bench_options *options)
{
    FILE *out = output_open(options->emit);
    uint8_t *value = malloc((size_t)options->value_size + 1);
    struct prng prng;
    bool fine = out != NULL && value != NULL;
    if (fine) {
        prng_init(&prng, options->mix.seed);
        value_fill(value, options->value_size, &prng);
    }
    for (uint64_t i = 0; fine && i < options->keys; i++) {
        uint8_t key[KEY_SIZE];
        key_write(key, i);
        if (options->random_values) {
            value_fill(value, options->value_size, &prng);
        }
        fprintf(out, "*3\r\n$3\r\nSET\r\n$16\r\n%.*s\r\n$%u\r\n", KEY_SIZE, (const char *)key,
            options->value_size);
        fwrite(value, 1, options->value_size, out);
        fine = fwrite("\r\n", 1, 2, out) == 2;
    }
    fine = out != NULL && output_close(out) && fine;
    free(value);
    return fine || output_unwritable("bench", options->emit);
}

static bool write_reports(
    const struct bench_options *options, const struct run_result *results, uint32_t count)
{
    bool fine = true;
    report_print(output_json() ? stderr : stdout, options, results, count);
    if (options->json != NULL && !report_json(options->json, options, results, count)) {
        fine = output_unwritable("bench", options->json);
    }
    if (options->plot != NULL && !options->load_only &&
        !plot_write(options->plot, options, results, count)) {
        fine = output_unwritable("bench", options->plot);
    }
    return fine;
}

static bool had_errors(const struct run_result *results, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (results[i].shown != NULL && recorder_error_count(results[i].shown->recorder) > 0)
            return true;
    }
    return false;
}

/* If none is found, all are kept. */
static bool find_nodes(struct bench_options *options, bench_finder find, char *why, size_t why_size)
{
    uint32_t found = 0;
    for (uint32_t i = 0; i < options->node_count; i++) {
        bool last = found == 0 && i + 1 == options->node_count;
        if (find(&options->access, options->password, last, options->nodes[i], why, why_size)) {
            memmove(options->nodes[found++], options->nodes[i], sizeof options->nodes[i]);
        } else if (!last) {
            output_complain("bench", NULL, "a node is left out: %s", why);
        }
    }
    if (found > 0) options->node_count = found;
    return found > 0;
}

int bench_run(const struct command_line *line, bench_finder find, bench_prober is_busy)
{
    struct bench_options *options = line->values;
    options->is_busy = is_busy;
    char why[640];
    bool asks = find != NULL && options->engines == NULL && options->emit == NULL;
    bool found = !asks || find_nodes(options, find, why, sizeof why);
    options_finish(line);
    if (!found) {
        output_complain("bench", "unreachable", "%s", why);
        return 1;
    }
    if (options->emit != NULL && output_json())
        subcommand_refuse(line, "--emit measures nothing and has no report; leave --json out");
    if (options->emit != NULL) return emit(options) ? 0 : 1;
    if (!output_may_write("bench", options->json) || !output_may_write("bench", options->plot))
        return 1;

    struct run_result *results = calloc(ENGINES_MAX, sizeof *results);
    if (results == NULL) return 1;
    uint32_t count = 1;
    bool fine = options->engines == NULL ? load_resp(options, &results[0])
                                         : load_engines(options, results, &count);
    if (fine) {
        fine = write_reports(options, results, count) && !had_errors(results, count);
    }
    for (uint32_t i = 0; i < count; i++)
        result_deinit(&results[i]);
    free(results);
    return fine ? 0 : 1;
}

static int run(const struct command_line *line)
{
    return bench_run(line, NULL, NULL);
}

const struct subcommand bench_command = {"bench", "measure a server or an engine under load", run,
    bench_flags, sizeof(struct bench_options),
    .doc = "Puts load on any RESP server, or on a storage engine in this process, and reports "
           "throughput and latency.\v"
           "Examples:\n"
           "  duramen bench --load --clients 50 --workload get\n"
           "  duramen bench --node 127.0.0.1:6379 --workload a --rate 50000 --plot a.svg\n"
           "  duramen bench --node 127.0.0.1:7379,127.0.0.1:7389,127.0.0.1:7399 --workload mixed\n"
           "  duramen bench --node 127.0.0.1:7379,127.0.0.1:7389 --load --workload own --locality "
           "90\n"
           "  duramen bench --node 127.0.0.1:7379,127.0.0.1:7389 --load --workload a --mode "
           "quorum\n"
           "  duramen bench --load --command zrange --keys 1 --elements 1M\n"
           "  duramen bench --engine duramen,lmdb,rocksdb --in-flight 64 --rounds 3\n"
           "  duramen bench --engine disk,log --in-flight 64\n"
           "What is measured, and how: docs/BENCH.md."};
