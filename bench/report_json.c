#include <stdlib.h>

#include "base/json_writer.h"
#include "base/output.h"
#include "bench/bench_internal.h"
#include "cluster/map/release.h"

/* The report of a run, as one JSON object. */

static void put_latency(
    struct json_writer *json, const char *name, const struct histogram *histogram)
{
    json_begin_object(json, name);
    json_put_uint(json, "count", histogram->count);
    json_put_uint(json, "min", histogram->min);
    json_put_real(json, "mean", histogram_mean(histogram), 1);
    json_put_uint(json, "p50", histogram_quantile(histogram, 0.5));
    json_put_uint(json, "p90", histogram_quantile(histogram, 0.9));
    json_put_uint(json, "p99", histogram_quantile(histogram, 0.99));
    json_put_uint(json, "p99_9", histogram_quantile(histogram, 0.999));
    json_put_uint(json, "p99_99", histogram_quantile(histogram, 0.9999));
    json_put_uint(json, "max", histogram->max);
    json_end(json);
}

static void put_histogram(struct json_writer *json, const struct histogram *histogram)
{
    json_begin_array(json, "histogram_ns");
    for (unsigned i = 0; i < HISTOGRAM_SLOTS; i++) {
        if (histogram->slots[i] == 0) continue;
        json_begin_array(json, NULL);
        json_put_uint(json, NULL, report_slot_top(i));
        json_put_uint(json, NULL, histogram->slots[i]);
        json_end(json);
    }
    json_end(json);
}

static void put_operations(
    struct json_writer *json, const struct recorder *recorder, struct histogram *room)
{
    json_begin_object(json, "by_operation_ns");
    for (int i = 0; i < OPERATION_COUNT; i++) {
        *room = recorder->total[i];
        histogram_merge(room, &recorder->live[i]);
        if (room->count > 0) put_latency(json, operation_name((enum operation)i), room);
    }
    json_end(json);
}

static void put_timeline(struct json_writer *json, const struct recorder *recorder)
{
    json_begin_object(json, "timeline");
    json_put_uint(json, "interval_ns", recorder->interval_ns);
    json_begin_array(json, "intervals");
    for (uint32_t i = 0; i < recorder->interval_count; i++) {
        const struct interval *interval = &recorder->intervals[i];
        json_begin_array(json, NULL);
        json_put_uint(json, NULL, interval->operations);
        json_put_uint(json, NULL, interval->p50_ns);
        json_put_uint(json, NULL, interval->p99_ns);
        json_put_uint(json, NULL, interval->max_ns);
        json_end(json);
    }
    json_end(json);
    json_put_raw(
        json, "columns", bytes_of_text("[\"operations\",\"p50_ns\",\"p99_ns\",\"max_ns\"]"));
    json_end(json);
}

static void put_round(
    struct json_writer *json, const struct run_result *result, struct histogram *room)
{
    const struct round *round = result->shown;
    const struct recorder *recorder = round->recorder;
    json_put_real(json, "operations_per_second", round->rate, 1);
    json_put_uint(json, "operations", recorder->operations);
    json_put_real(json, "seconds", round->seconds, 6);
    json_put_uint(json, "misses", recorder->misses);
    json_put_uint(json, "unsent", round->unsent);
    json_begin_array(json, "rounds");
    for (uint32_t i = 0; i < result->round_count; i++)
        json_put_real(json, NULL, result->rounds[i].rate, 1);
    json_end(json);
    json_begin_object(json, "cpu_percent");
    json_put_real(json, "self", round->cpu_self, 1);
    json_put_real(json, "server", round->cpu_server, 1);
    json_put_real(json, "others", round->cpu_other, 1);
    json_end(json);
    if (recorder->detailed) json_put_uint(json, "pause_max_ns", recorder->pause_max_ns);
    json_begin_object(json, "errors");
    for (uint32_t i = 0; i < recorder->error_kinds; i++) {
        json_begin_object(json, recorder->errors[i].name);
        json_put_uint(json, "count", recorder->errors[i].count);
        json_put_text(json, "example", recorder->errors[i].example);
        json_end(json);
    }
    json_end(json);
    recorder_all(recorder, room);
    put_latency(json, "latency_ns", room);
    put_histogram(json, room);
    put_operations(json, recorder, room);
    if (recorder->lag.count > 0) put_latency(json, "send_lag_ns", &recorder->lag);
    put_timeline(json, recorder);
}

static void put_settings(struct json_writer *json, const struct bench_options *options)
{
    char text[512];
    options_describe(options, text, sizeof text);
    json_begin_object(json, "settings");
    json_put_text(json, "summary", text);
    json_put_text(json, "workload", options->workload_name);
    json_put_uint(json, "clients", options->clients);
    json_put_uint(json, "pipeline", options->pipeline);
    json_put_real(json, "rate", (double)options->rate, 1);
    json_put_real(json, "seconds", options->seconds, 3);
    json_put_real(json, "warmup", options->warmup, 3);
    json_put_uint(json, "requests", options->requests);
    json_put_uint(json, "threads", options->threads);
    json_put_uint(json, "in_flight", options->in_flight);
    json_put_uint(json, "rounds", options->rounds);
    json_put_uint(json, "busy", options->busy);
    json_put_uint(json, "keys", options->keys);
    json_put_uint(json, "value_size", options->value_size);
    json_put_bool(json, "random_values", options->random_values);
    json_put_uint(json, "seed", options->mix.seed);
    json_put_uint(json, "memory", options->memory);
    json_put_bool(json, "checkpoint", options->checkpoint);
    json_put_uint(json, "dirty_percent", options->dirty);
    json_end(json);
}

bool report_json(const char *file, const struct bench_options *options,
    const struct run_result *results, uint32_t count)
{
    struct buffer out = {0};
    struct machine machine;
    struct histogram *room = malloc(sizeof *room);
    if (room == NULL) return false;
    machine_describe(&machine);
    struct json_writer json = json_begin_document(&out);
    json_put_text(&json, "program", "duramen bench");
    json_put_text(&json, "version", release_own.version);
    put_settings(&json, options);
    json_begin_object(&json, "machine");
    json_put_int(&json, "cores", machine.cores);
    json_put_uint(&json, "memory_bytes", machine.memory);
    json_put_text(&json, "cpu", machine.cpu);
    json_put_text(&json, "kernel", machine.kernel);
    json_end(&json);
    json_begin_array(&json, "results");
    for (const struct run_result *result = results; result < results + count; result++) {
        json_begin_object(&json, NULL);
        json_put_text(&json, "name", result->name);
        json_put_text(&json, "detail", result->detail);
        json_put_text(&json, "note", result->note);
        json_put_real(&json, "load_per_second", result->load_rate, 1);
        json_put_uint(&json, "file_bytes", result->file_bytes);
        json_put_uint(&json, "data_bytes", result->data_bytes);
        if (result->shown != NULL) put_round(&json, result, room);
        json_end(&json);
    }
    json_end(&json);
    json_end_document(&json);
    free(room);
    return output_save(file, &out);
}
