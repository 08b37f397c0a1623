/* What INFO, /metrics and /status are made of. All three are written by hand into a buffer: the formats
 * are trivial, and a name stands beside the number it reports.
 *
 * INFO keeps the fields that Redis's clients and tools read (redis_version, loading, role, db0:keys=...)
 * and adds two sections of our own. Prometheus gets base units and the suffixes its linter wants; a
 * histogram is cut down from HdrHistogram's 7,000 slots to a dozen fixed bounds. */

#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/logger.h"
#include "cluster/node/level.h"
#include "cluster/node/placement/survey.h"
#include "exec/call/mode.h"
#include "modules/buckets/auto_gather.h"
#include "modules/jobs/job.h"
#include "modules/leaderless/leaderless.h"
#include "modules/migration/record.h"
#include "server/core/heap.h"
#include "server/core/tls.h"
#include "server/observe/ignored.h"
#include "server/observe/layout_advice.h"
#include "server/observe/limit_hits.h"
#include "server/observe/report_internal.h"

/* Returns the sum of the first two numbers of a file in /proc; 0 on failure. */
static uint64_t proc_sum(const char *path)
{
    unsigned long long first, second;
    FILE *file = fopen(path, "re");
    if (file == NULL) return 0;
    if (fscanf(file, "%llu %llu", &first, &second) != 2) first = second = 0;
    fclose(file);
    return first + second;
}

static uint64_t micros(struct timeval time)
{
    return (uint64_t)time.tv_sec * 1000000 + (uint64_t)time.tv_usec;
}

static uint64_t loop_faults(void)
{
    struct rusage usage;
    return getrusage(RUSAGE_THREAD, &usage) == 0 ? (uint64_t)usage.ru_majflt : 0;
}

void sample_take(struct server *server, struct sample *sample)
{
    struct statvfs disk;
    struct rusage usage;
    *sample = (struct sample){0};
    engine_stats(node_engine(server->node), &sample->engine);
    sample->own_memory = heap_own_memory(&sample->page_cache);
    sample->rss = sample->own_memory + sample->page_cache;
    sample->loop_faults = loop_faults();
    if (statvfs(server->config.data, &disk) == 0) {
        sample->disk_free = (uint64_t)disk.f_bavail * disk.f_frsize;
        sample->disk_total = (uint64_t)disk.f_blocks * disk.f_frsize;
    }
    if (getrusage(RUSAGE_SELF, &usage) == 0) {
        sample->cpu_user_us = micros(usage.ru_utime);
        sample->cpu_system_us = micros(usage.ru_stime);
    }
    sample->uptime_s = (server_clock_ns(server) - server->started_ns) / SECOND;
    sample->clients = server->pool.client_bytes + server->pool.rpc_bytes + server->pool.offered_bytes +
        server->stranger_bytes + server->http_bytes +
        server_gate_stats(server).bytes;
    sample->used_memory =
        sample->engine.memtable_bytes + sample->engine.sealed_bytes + sample->engine.run_index_bytes + sample->clients;
    if (sample->used_memory > server->report.memory_peak)
        server->report.memory_peak = sample->used_memory;
}

static uint32_t micros_at(const struct histogram *histogram, double quantile)
{
    uint64_t us = histogram_quantile(histogram, quantile) / 1000;
    return us > UINT32_MAX ? UINT32_MAX : (uint32_t)us;
}

static uint32_t troubles_of(struct server *server, const struct engine_stats *engine)
{
    struct damage_place place;
    uint32_t troubles = engine->damaged > 0 ? NODE_WAS_DAMAGED : 0;
    if (engine->kv.unreadable > 0 || engine_damaged(node_engine(server->node), 0, &place))
        troubles |= NODE_DAMAGED;
    if (engine->broken > 0) troubles |= NODE_BROKEN;
    if (survey_stalled_ms(server->node) > NODE_DEADLINE_MS) troubles |= NODE_STALLED;
    if (engine_is_behind(node_engine(server->node))) troubles |= NODE_BEHIND;
    if (server->report.loop_share > 0.8) troubles |= NODE_SATURATED;
    uint16_t bucket;
    uint64_t refused_ns = auto_gather_last_refusal(&server->op, &bucket);
    if (refused_ns != 0 && server->now_ns - refused_ns < 60 * SECOND)
        troubles |= NODE_CROSSSLOT * (bucket + 1u);
    return troubles | limit_hits_troubles(server) | node_pacing(server->node) |
        migration_troubles(server->node);
}

/* Tells the other members how this one is doing. */
static void tell_load(struct server *server)
{
    struct report_cache *cache = &server->report;
    struct engine_stats engine;
    struct statvfs disk;
    engine_stats(node_engine(server->node), &engine);
    struct node_load load = {.store_bytes = engine.kv.used_bytes,
        .memory_bytes = heap_own_memory(&(uint64_t){0}),
        .troubles = troubles_of(server, &engine),
        .commands_per_second = (uint32_t)(cache->asked_per_s + 0.5),
        .p50_us = micros_at(&cache->answers_ns, 0.5),
        .p99_us = micros_at(&cache->answers_ns, 0.99),
        .jobs = job_queue_length(&server->op),
        .hints = report_quorum(server).hints,
        .settings = ignored_check(server)};
    if (statvfs(server->config.data, &disk) == 0) {
        uint64_t left = (uint64_t)disk.f_bavail * disk.f_frsize;
        /* 0 says that writes are refused; they may be taken without a free byte, in room that is reserved */
        load.disk_free = engine.full ? 0 : left + (left == 0);
        load.disk_total = (uint64_t)disk.f_blocks * disk.f_frsize;
    }
    server_tls_tell(server, &load);
    layout_measure(server, &load);
    node_set_load(server->node, &load);
    if (cache->answers_ns.count > 0) histogram_reset(&cache->answers_ns);
}

/* CONFIG RESETSTAT lets counters begin anew. */
static double rate_of(uint64_t now, uint64_t then, double seconds)
{
    return (double)(now < then ? now : now - then) / seconds;
}

/* Tells the operator why a member loses its leaderships. Long commands are not logged, because they send keepalives. */
static void log_pauses(struct server *server, uint64_t passed_ns, uint64_t cpu_us)
{
    enum { PAUSED_MS_MIN = 400 };
    if (node_alone(server->node)) return;
    struct report_cache *cache = &server->report;
    uint64_t awake_ns = node_awake_ns(server->node), faults = loop_faults();
    int64_t paused_ms = (int64_t)(passed_ns - (awake_ns - cache->awake_ns)) / 1000000;
    if (cache->awake_ns != 0 && paused_ms >= PAUSED_MS_MIN) {
        log_warn("the event loop was blocked, which can cause elections; check the disk's latency "
                 "and the machine's load",
            "period_ms=%llu blocked_ms=%lld page_faults=%llu runnable_ms=%llu",
            (unsigned long long)passed_ns / 1000000, (long long)paused_ms,
            (unsigned long long)(faults - cache->loop_faults),
            (unsigned long long)(cpu_us - cache->loop_cpu_us) / 1000);
    }
    cache->awake_ns = awake_ns;
    cache->loop_faults = faults;
}

void report_tick(struct server *server)
{
    struct report_cache *cache = &server->report;
    const struct server_counters *now = &server->counters, *then = &cache->rated;
    uint64_t at = server_clock_ns(server);
    double seconds = (double)(at - cache->rated_ns) / 1e9;
    /* the event loop is the main thread; the time in which it waits for a core counts, too */
    uint64_t cpu_us = proc_sum("/proc/self/schedstat") / 1000;
    if (cache->rated_ns != 0 && seconds > 0) {
        cache->loop_share +=
            (rate_of(cpu_us, cache->loop_cpu_us, seconds) / 1e6 - cache->loop_share) / 3;
        cache->commands_per_s = rate_of(now->commands, then->commands, seconds);
        cache->asked_per_s = rate_of(now->asked, then->asked, seconds);
        cache->in_per_s = rate_of(now->net_in, then->net_in, seconds);
        cache->out_per_s = rate_of(now->net_out, then->net_out, seconds);
        buckets_tell(server, seconds);
    }
    for (uint32_t i = 0; i <= io_threads_count(server->loop); i++) {
        struct thread_load *load = &cache->threads[i];
        uint64_t cpu_ns = io_threads_cpu_ns(server->loop, i);
        if (cache->rated_ns != 0 && seconds > 0)
            load->busy = rate_of(cpu_ns, load->cpu_ns, seconds) / 1e9;
        load->cpu_ns = cpu_ns;
    }
    log_pauses(server, at - cache->rated_ns, cpu_us);
    cache->rated_ns = at;
    cache->rated = *now;
    cache->loop_cpu_us = cpu_us;
    tell_load(server);
}

void report_count_keys(struct server *server)
{
    struct report_cache *cache = &server->report;
    uint64_t now = server_clock_ns(server);
    if (cache->counted_ns != 0 && now - cache->counted_ns < SECOND) return;
    cache->counted_ns = now;
    cache->buckets = node_bucket_count(server->node);
    if (cache->buckets > NODE_BUCKETS_MAX) cache->buckets = NODE_BUCKETS_MAX;
    cache->parts = cache->chores = 0;
    for (uint32_t i = 0; i < cache->buckets; i++) {
        cache->keys[i] = mode_count_keys(&server->op, 0, (uint16_t)i);
        cache->parts +=
            node_count(server->node, NODE_COMMITTED, 0, (uint16_t)(NODE_PART_BUCKETS + i));
        cache->chores +=
            node_count(server->node, NODE_COMMITTED, 0, (uint16_t)(NODE_CHORE_BUCKETS + i));
    }
    cache->replicas = node_copies(server->node);
}

uint64_t report_all_keys(struct server *server)
{
    uint64_t keys = 0;
    report_count_keys(server);
    for (uint32_t i = 0; i < server->report.buckets; i++)
        keys += server->report.keys[i];
    return keys;
}

struct memory_report report_memory(struct server *server)
{
    struct sample sample;
    sample_take(server, &sample);
    return (struct memory_report){.used = sample.used_memory,
        .peak = server->report.memory_peak,
        .resident = sample.rss,
        .clients = sample.clients,
        .keys = report_all_keys(server)};
}

int64_t report_wall_s(const struct server *server, uint64_t at_ns)
{
    uint64_t after_ns = at_ns > server->started_ns ? at_ns - server->started_ns : 0;
    return (server->started_wall_ms + (int64_t)(after_ns / 1000000)) / 1000;
}

int64_t report_saved_s(struct server *server)
{
    struct engine_stats stats;
    engine_stats(node_engine(server->node), &stats);
    int64_t checkpoint_s = report_wall_s(server, stats.checkpoint_ended_ns);
    int64_t now_s = report_wall_s(server, server_clock_ns(server));
    int64_t save_s = server->saves.last_s < now_s ? server->saves.last_s : now_s;
    return save_s > checkpoint_s ? save_s : checkpoint_s;
}

const char *report_unready(struct server *server, bool for_writes)
{
    struct engine_stats stats;
    if (server->shutdown.hand_over_by_ns != 0) return "the server is stopping";
    if (server->op.users_unsure) return "this node has not received the ACL users yet";
    engine_stats(node_engine(server->node), &stats);
    if (for_writes && stats.full)
        return "the disk is full: writes are refused until keys are deleted or space is freed";
    if (stats.damaged > 0)
        return "stored values failed their checksum: see the log, and check the disk";
    /* keys are served without range 0, once the node has the member table */
    for (uint32_t id = node_knows_level(server->node) ? 1 : 0; id <= node_ranges(server->node);
        id++) {
        if (node_range_leader(server->node, (uint16_t)id) == 0 &&
            node_range_is_used(server->node, (uint16_t)id))
            return "at least one range has no known leader";
    }
    return NULL;
}

struct leaderless_stats report_quorum(const struct server *server)
{
    struct leaderless_stats stats = {0};
    if (leaderless_of(&server->op) != NULL) leaderless_stats(leaderless_of(&server->op), &stats);
    return stats;
}

const char *report_state_name(enum node_state state)
{
    static const char *const names[] = {[NODE_STATE_ALIVE] = "alive",
        [NODE_STATE_SUSPECT] = "suspect",
        [NODE_STATE_DEAD] = "dead",
        [NODE_STATE_LEFT] = "left"};
    return state < COUNT_OF(names) ? names[state] : "dead";
}
