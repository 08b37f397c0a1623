#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/utsname.h>
#include <unistd.h>

#include "exec/call/watch.h"
#include "exec/dispatch/block.h"
#include "exec/dispatch/key_counts.h"
#include "exec/dispatch/read_phase.h"
#include "modules/acl/sight.h"
#include "modules/lua/eval.h"
#include "modules/pubsub/messages.h"
#include "modules/quota/quota.h"
#include "modules/quota/syntax.h"
#include "modules/search/search.h"
#include "server/core/tls.h"
#include "server/observe/activity.h"
#include "server/observe/report_internal.h"
#include "server/observe/shared.h"
#include "server/observe/verdict.h"

/* INFO, as Redis has it. */

#define FIELD(name, format, ...) buffer_printf(out, name ":" format "\r\n", __VA_ARGS__)

/* Writes the field, and its twin for people. */
static void bytes_field(struct buffer *out, const char *name, uint64_t bytes)
{
    static const char units[] = "BKMGT";
    double value = (double)bytes;
    size_t unit = 0;
    for (; value >= 1024 && unit < 4; unit++)
        value /= 1024;
    buffer_printf(out, "%s:%llu\r\n%s_human:%.*f%c\r\n", name, U(bytes), name, unit == 0 ? 0 : 2,
        value, units[unit]);
}

static double percent(uint64_t part, uint64_t whole)
{
    return whole == 0 ? 0 : 100 * (double)part / (double)whole;
}

static int port_of(const char *address)
{
    const char *colon = strrchr(address, ':');
    uint64_t port;
    return colon != NULL && bytes_decimal(bytes_of_text(colon + 1), 65535, &port) ? (int)port : 0;
}

static void info_server(struct buffer *out, struct server *server, const struct sample *sample)
{
    struct utsname system;
    char run_id[49];
    if (uname(&system) != 0) system = (struct utsname){.sysname = "Linux"};
    snprintf(run_id, sizeof run_id, "%016llx%016llx%016llx", U(server->run_id[0]),
        U(server->run_id[1]), U(server->run_id[2]));
    run_id[40] = 0;
    FIELD("redis_version", "%s", op_redis_version(&server->op));
    FIELD("redis_git_sha1", "%s", "00000000"); /* as a Redis that was built from a release */
    FIELD("duramen_version", "%s", release_own.version);
    FIELD("redis_mode", "%s", server_redis_mode(&server->config, sample->client));
    FIELD("os", "%s %s %s", system.sysname, system.release, system.machine);
    FIELD("arch_bits", "%zu", sizeof(void *) * 8);
    FIELD("multiplexing_api", "%s", loop_name(server->loop));
    FIELD("process_id", "%ld", (long)getpid());
    FIELD("run_id", "%s", run_id);
    int port = port_of(sample->client->is_sentinel ? server->sentinel_text : server->resp_text);
    int tls_port = server->tls == NULL ? 0 : port_of(server->tls->resp.text);
    FIELD("tcp_port", "%d", port != 0 ? port : tls_port); /* as in Redis */
    FIELD("tls_port", "%d", tls_port);
    FIELD("http_address", "%s", server->http_text);
    FIELD("tls_http_address", "%s", server->tls == NULL ? "" : server->tls->http.text);
    if (server->config.advertise_resp != NULL)
        FIELD("advertised_resp", "%s", server->config.advertise_resp);
    if (server->config.advertise_http != NULL)
        FIELD("advertised_http", "%s", server->config.advertise_http);
    if (server->config.advertise_tls_resp != NULL)
        FIELD("advertised_tls_resp", "%s", server->config.advertise_tls_resp);
    if (server->config.advertise_tls_http != NULL)
        FIELD("advertised_tls_http", "%s", server->config.advertise_tls_http);
    FIELD("node_name", "%s", node_name(server->node));
    FIELD("cluster_id", "%s", node_cluster_id(server->node));
    FIELD("server_time_usec", "%llu", U(node_now_ms(server->node)) * 1000);
    FIELD("uptime_in_seconds", "%llu", U(sample->uptime_s));
    FIELD("uptime_in_days", "%llu", U(sample->uptime_s / 86400));
    FIELD("io", "%s", loop_name(server->loop));
    FIELD("io_threads", "%u", io_threads_count(server->loop));
    FIELD("read_phases", "%llu", U(read_phase_stats(&server->op).phases));
    FIELD("read_phase_commands", "%llu", U(read_phase_stats(&server->op).commands));
}

static void info_clients(struct buffer *out, struct server *server, const struct sample *sample)
{
    FIELD("connected_clients", "%zu", server->sessions.count - server->closing_sessions);
    FIELD("cluster_connections", "%d", 0);
    FIELD("maxclients", "%u", server->config.connections_max);
    FIELD("client_memory", "%llu", U(sample->clients));
    FIELD("blocked_clients", "%llu", U(block_count(&server->op) + server->pause.clients.count));
    struct blocking_keys keys = block_count_keys(&server->op);
    FIELD("total_blocking_keys", "%llu", U(keys.all));
    FIELD("total_blocking_keys_on_nokey", "%llu", U(keys.of_groups));
    FIELD("pubsub_clients", "%llu", U(messages_stats(&server->op).subscribers));
    FIELD("tracking_clients", "%llu", U(server->tracking_stats.clients));
    struct watch_counts watched = watch_counts(&server->op);
    FIELD("watching_clients", "%llu", U(watched.clients));
    FIELD("total_watched_keys", "%llu", U(watched.keys));
    FIELD("http_connections", "%u", server->http_stats.connections);
    const struct client_pause *pause = &server->pause;
    uint64_t now_ns = server_clock_ns(server);
    bool paused = now_ns < pause->until_ns;
    FIELD("paused_reason", "%s", paused ? "client_pause" : "none");
    FIELD("paused_actions", "%s", !paused ? "none" : pause->all ? "all" : "write");
    FIELD("paused_timeout_milliseconds", "%llu",
        U(paused ? (pause->until_ns - now_ns) / 1000000 : 0));
}

static void info_memory(struct buffer *out, struct server *server, const struct sample *sample)
{
    const struct quota_figures *quota = &sample->quota;
    uint64_t most = U(quota->quota.most.of[QUOTA_BYTES]);
    /* whoever finds a maxmemory compares this with it */
    bytes_field(
        out, "used_memory", most != 0 ? U(quota->use.of[QUOTA_BYTES]) : sample->used_memory);
    bytes_field(out, "used_memory_rss", sample->rss);
    bytes_field(out, "used_memory_peak", server->report.memory_peak);
    FIELD("used_memory_peak_perc", "%.2f%%",
        percent(sample->used_memory, server->report.memory_peak));
    FIELD("used_memory_overhead", "%llu", U(sample->clients));
    FIELD("used_memory_dataset", "%llu",
        U(sample->engine.memtable_bytes + sample->engine.sealed_bytes));
    FIELD("total_system_memory", "%llu", U(sysconf(_SC_PHYS_PAGES)) * U(sysconf(_SC_PAGESIZE)));
    /* as CONFIG says: data does not have to fit. --memory is memtable_limit below */
    bytes_field(out, "maxmemory", most);
    FIELD("maxmemory_policy", "%s", quota_policy_name(quota->quota.policy));
    FIELD("mem_fragmentation_ratio", "%.2f", percent(sample->rss, sample->used_memory) / 100);
    FIELD(
        "mem_fragmentation_bytes", "%lld", (long long)sample->rss - (long long)sample->used_memory);
    FIELD("mem_clients_normal", "%llu", U(sample->clients));
    FIELD("mem_allocator", "%s", "libc");
    struct eval_figures scripts = eval_figures(&server->op);
    bytes_field(out, "used_memory_lua", scripts.memory);
    bytes_field(out, "used_memory_scripts", scripts.copy.script_bytes);
    FIELD("number_of_cached_scripts", "%llu", U(scripts.copy.scripts));
    FIELD("number_of_functions", "%llu", U(scripts.copy.functions));
    FIELD("number_of_libraries", "%llu", U(scripts.copy.libraries));
}

static void info_persistence(struct buffer *out, struct server *server, const struct sample *sample)
{
    const struct engine_stats *engine = &sample->engine;
    FIELD("loading", "%d", 0);
    FIELD("async_loading", "%d", 0);
    lsn_t saved =
        server->saves.applied > engine->checkpointed ? server->saves.applied : engine->checkpointed;
    FIELD("rdb_changes_since_last_save", "%llu", U(engine->applied - saved));
    FIELD("rdb_saves", "%llu", U(server->saves.count));
    FIELD("rdb_bgsave_in_progress", "%d", engine->checkpoint_running);
    FIELD("rdb_last_save_time", "%lld", (long long)report_saved_s(server));
    FIELD("rdb_last_bgsave_time_sec", "%.0f", (double)engine->checkpoint_ns / 1e9);
    FIELD("rdb_last_bgsave_status", "%s", engine->checkpoint_failures == 0 ? "ok" : "err");
    FIELD("aof_enabled", "%d", 1);
    FIELD("aof_rewrite_in_progress", "%d", engine->checkpoint_running);
    FIELD("aof_last_bgrewrite_status", "%s", engine->checkpoint_failures == 0 ? "ok" : "err");
    FIELD("aof_last_write_status", "%s", engine->full ? "err" : "ok");
    FIELD("aof_current_size", "%llu", U(engine->wal.bytes));
}

static void info_stats(struct buffer *out, struct server *server, const struct sample *sample)
{
    (void)sample;
    const struct server_counters *counters = &server->counters;
    FIELD("total_connections_received", "%llu", U(counters->connections));
    FIELD("total_commands_processed", "%llu", U(counters->commands));
    FIELD("instantaneous_ops_per_sec", "%.0f", server->report.commands_per_s);
    FIELD("total_net_input_bytes", "%llu", U(counters->net_in));
    FIELD("total_net_output_bytes", "%llu", U(counters->net_out));
    FIELD("instantaneous_input_kbps", "%.2f", server->report.in_per_s / 1024);
    FIELD("instantaneous_output_kbps", "%.2f", server->report.out_per_s / 1024);
    FIELD("rejected_connections", "%llu", U(counters->connections_rejected));
    FIELD("expired_keys", "%llu", U(shared_count(server, SHARED_EXPIRED_KEYS)));
    FIELD("expired_fields", "%llu", U(shared_count(server, SHARED_EXPIRED_FIELDS)));
    /* Redis' name for them */
    FIELD("expired_subkeys", "%llu", U(shared_count(server, SHARED_EXPIRED_FIELDS)));
    FIELD("evicted_scripts", "%llu", U(eval_figures(&server->op).copy.evicted));
    FIELD("evicted_keys", "%llu", U(shared_count(server, SHARED_EVICTED_KEYS)));
    FIELD("keyspace_hits", "%llu", U(server->op.keys_found));
    FIELD("keyspace_misses", "%llu", U(server->op.keys_missed));
    struct pubsub_stats pubsub = messages_stats(&server->op);
    FIELD("pubsub_channels", "%llu", U(pubsub.topics[TOPIC_CHANNEL]));
    FIELD("pubsub_patterns", "%llu", U(pubsub.topics[TOPIC_PATTERN]));
    FIELD("pubsubshard_channels", "%llu", U(pubsub.topics[TOPIC_SHARD]));
    FIELD("pubsub_messages_dropped", "%llu", U(pubsub.dropped));
    /* exporters ask for them; there is no fork and no replication of Redis's kind */
    buffer_printf(out,
        "latest_fork_usec:0\r\ntotal_forks:0\r\n"
        "sync_full:0\r\nsync_partial_ok:0\r\nsync_partial_err:0\r\n");
    FIELD("tracking_total_keys", "%llu", U(server->tracking_stats.keys));
    FIELD("tracking_total_items", "%llu", U(server->tracking_stats.items));
    FIELD("tracking_total_prefixes", "%llu", U(server->tracking_stats.prefixes));
    FIELD("total_error_replies", "%llu", U(counters->errors));
    FIELD("protocol_errors", "%llu", U(counters->protocol_errors));
    FIELD("auth_failures", "%llu", U(counters->auth_failures));
    FIELD("acl_access_denied_auth", "%llu", U(server->op.users->denials.counts[DENIED_AUTH]));
    FIELD("acl_access_denied_cmd", "%llu", U(server->op.users->denials.counts[DENIED_COMMAND]));
    FIELD("acl_access_denied_key", "%llu", U(server->op.users->denials.counts[DENIED_KEY]));
    FIELD("acl_access_denied_channel", "%llu", U(server->op.users->denials.counts[DENIED_CHANNEL]));
    FIELD("acl_access_denied_bucket", "%llu", U(server->op.users->denials.counts[DENIED_BUCKET]));
    FIELD("acl_access_denied_db", "%llu", U(server->op.users->denials.counts[DENIED_DATABASE]));
    FIELD("slow_readers_dropped", "%llu", U(counters->slow_readers));
    /* a command that is too large is refused, and its connection stays */
    FIELD("client_query_buffer_limit_disconnections", "%d", 0);
    FIELD("client_output_buffer_limit_disconnections", "%llu", U(counters->slow_readers));
    FIELD("throttled", "%llu", U(server->op.throttled));
    FIELD("http_requests", "%llu", U(counters->http_requests));
    FIELD("http_refused", "%llu", U(server->http_stats.refused));
}

static void info_replication(struct buffer *out, struct server *server, const struct sample *sample)
{
    FIELD("role", "%s", "master");
    struct node_cluster_stats stats;
    struct node_member members[NODE_MEMBERS_MAX];
    uint32_t count = node_members(server->node, members, NODE_MEMBERS_MAX);
    uint32_t listed = count < NODE_MEMBERS_MAX ? count : NODE_MEMBERS_MAX;
    node_cluster_stats(server->node, &stats);
    server->put_replicas(sample->client, out);
    struct verdict verdict;
    verdict_take(server, &verdict);
    FIELD("verdict", "%s", verdict_label(verdict.state));
    FIELD("verdict_ranges_refusing", "%u", verdict.ranges_refusing);
    FIELD("verdict_copies_missing", "%u", verdict.copies_missing);
    FIELD("cluster_members", "%u", count);
    FIELD("ranges_led", "%u", stats.led);
    for (uint32_t i = 0; i < listed; i++)
        buffer_printf(out, "member%u:name=%s,peer=%s,resp=%s,state=%s\r\n", i, members[i].name,
            members[i].peer, members[i].resp, report_state_name(members[i].state));
    FIELD("master_failover_state", "%s", "no-failover");
    FIELD("master_replid", "%s00000000", node_cluster_id(server->node));
    FIELD("master_replid2", "%040d", 0);
    FIELD("master_repl_offset", "%llu", U(sample->engine.wal.durable));
    FIELD("second_repl_offset", "%d", -1);
    FIELD("repl_backlog_active", "%d", 0);
    FIELD("elections", "%llu", U(stats.elections));
    FIELD("leader_changes", "%llu", U(stats.leader_changes));
    FIELD("forwarded", "%llu", U(stats.forwarded));
    FIELD("executed", "%llu", U(stats.executed));
    FIELD("follower_reads", "%llu", U(server->op.follower_reads));
    FIELD("unknown_outcomes", "%llu", U(stats.unknown));
    struct leaderless_stats quorum = report_quorum(server);
    FIELD("quorum_reads", "%llu", U(quorum.reads));
    FIELD("quorum_fast_reads", "%llu", U(quorum.fast_reads));
    FIELD("quorum_writes", "%llu", U(quorum.writes));
}

static void info_cpu(struct buffer *out, struct server *server, const struct sample *sample)
{
    (void)server;
    FIELD("used_cpu_sys", "%.6f", (double)sample->cpu_system_us / 1e6);
    FIELD("used_cpu_user", "%.6f", (double)sample->cpu_user_us / 1e6);
}

static void info_commandstats(
    struct buffer *out, struct server *server, const struct sample *sample)
{
    uint32_t count;
    const struct command *table = command_table(&count);
    (void)sample;
    for (uint32_t i = 0; server->command_stats != NULL && i < count; i++) {
        const struct command_stats *stats = &server->command_stats[i];
        if (stats->calls == 0 && stats->rejected == 0) continue;
        double usec = (double)stats->ns / 1e3;
        buffer_printf(out,
            "cmdstat_%s:calls=%llu,usec=%.0f,usec_per_call=%.2f,rejected_calls=%llu,"
            "failed_calls=%llu\r\n",
            table[i].name, U(stats->calls), usec, stats->calls ? usec / (double)stats->calls : 0,
            U(stats->rejected), U(stats->failed));
    }
}

static void info_errorstats(struct buffer *out, struct server *server, const struct sample *sample)
{
    (void)sample;
    for (const struct error_count *kind = server->error_counts;
         kind < server->error_counts + ERROR_WORDS_MAX && kind->count > 0; kind++)
        buffer_printf(out, "errorstat_%s:count=%llu\r\n", kind->word, U(kind->count));
}

static void info_latencystats(
    struct buffer *out, struct server *server, const struct sample *sample)
{
    uint32_t count;
    const struct command *table = command_table(&count);
    (void)sample;
    for (uint32_t i = 0; server->command_stats != NULL && i < count; i++) {
        const struct histogram *latency = server->command_stats[i].latency_ns;
        if (latency == NULL || latency->count == 0) continue;
        buffer_printf(out, "latency_percentiles_usec_%s:p50=%.3f,p99=%.3f,p99.9=%.3f\r\n",
            table[i].name, (double)histogram_quantile(latency, 0.5) / 1e3,
            (double)histogram_quantile(latency, 0.99) / 1e3,
            (double)histogram_quantile(latency, 0.999) / 1e3);
    }
}

static void module_field(struct buffer *out, const char *name, int version)
{
    FIELD("module", "name=%s,ver=%d,api=1,filters=0,usedby=[],using=[],options=[]", name, version);
}

static void info_modules(struct buffer *out, struct server *server, const struct sample *sample)
{
    (void)server, (void)sample;
    for (uint8_t type = 0; type < (uint8_t)TYPE_COUNT; type++) {
        if (value_type_row(type)->module == NULL) continue;
        module_field(out, value_type_row(type)->module, MODULE_VERSION);
    }
    module_field(out, "search", SEARCH_MODULE_VERSION);
}

static void info_search(struct buffer *out, struct server *server, const struct sample *sample)
{
    enum { PART = 100 };
    const int version = SEARCH_MODULE_VERSION;
    (void)server, (void)sample;
    FIELD("search_version", "%d.%d.%d", version / PART / PART, version / PART % PART, version % PART);
}

static void info_cluster(struct buffer *out, struct server *server, const struct sample *sample)
{
    (void)sample;
    FIELD("cluster_enabled", "%d", server->config.redis_cluster == REDIS_CLUSTER_YES);
}

/* As DBSIZE, a count is for who may read all keys that it counts. */
static bool may_count(const struct sample *sample, uint32_t bucket)
{
    struct sight sight = sight_of(sample->client, NULL, (uint16_t)bucket);
    return sight_has_all_keys(&sight);
}

static void info_keyspace(struct buffer *out, struct server *server, const struct sample *sample)
{
    struct bucket_set visible = {0};
    for (uint16_t id = 0; id < node_bucket_count(server->node); id++) {
        if (node_is_database(server->node, id) && may_count(sample, id))
            bucket_set_add(&visible, node_database_of(server->node, id));
    }
    for (uint16_t database = 0; database < DATABASES_MAX; database++) {
        const struct key_count *count = &sample->key_counts->of[database];
        if (count->keys == 0 || !bucket_set_has(&visible, database)) continue;
        buffer_printf(out, "db%u:keys=%llu,expires=%llu,avg_ttl=0\r\n", database, U(count->keys),
            U(count->expiring));
    }
}

static void info_log(struct buffer *out, struct server *server, const struct sample *sample)
{
    const struct wal_stats *wal = &sample->engine.wal;
    FIELD("log_io", "%s", log_io_name(server->wal_mode));
    FIELD("log_last", "%llu", U(wal->last));
    FIELD("log_durable", "%llu", U(wal->durable));
    FIELD("log_checkpoint", "%llu", U(sample->engine.checkpointed));
    FIELD("log_bytes", "%llu", U(wal->bytes));
    FIELD("log_spare_slots", "%u", wal->slots_spare);
    FIELD("log_full", "%d", sample->engine.full);
    FIELD("log_batches", "%llu", U(wal->batches));
    FIELD("log_payload_bytes", "%llu", U(wal->payload_bytes));
    FIELD("log_written_bytes", "%llu", U(wal->written_bytes));
    if (wal->sync_ns != NULL) {
        FIELD("log_sync_usec_p50", "%.1f", (double)histogram_quantile(wal->sync_ns, 0.5) / 1e3);
        FIELD("log_sync_usec_p99", "%.1f", (double)histogram_quantile(wal->sync_ns, 0.99) / 1e3);
    }
    if (wal->batch_records != NULL)
        FIELD("log_batch_records_mean", "%.2f", histogram_mean(wal->batch_records));
}

static void info_engine(struct buffer *out, struct server *server, const struct sample *sample)
{
    const struct engine_stats *engine = &sample->engine;
    FIELD("ranges", "%u", node_ranges(server->node));
    FIELD("memtable_bytes", "%llu", U(engine->memtable_bytes));
    FIELD("memtable_entries", "%llu", U(engine->memtable_entries));
    FIELD("memtable_sealed_bytes", "%llu", U(engine->sealed_bytes));
    FIELD("memtable_sealed_entries", "%llu", U(engine->sealed_entries));
    FIELD("row_cache_bytes", "%llu", U(engine->cache_bytes));
    FIELD("memtable_limit", "%llu", U(engine->memory_limit));
    FIELD("checkpoints", "%llu", U(engine->checkpoints));
    FIELD("checkpoint_running", "%d", engine->checkpoint_running);
    FIELD("checkpoint_puts", "%llu", U(engine->checkpoint_puts));
    FIELD("checkpoint_failures", "%llu", U(engine->checkpoint_failures));
    FIELD("checkpoint_last_seconds", "%.6f", (double)engine->checkpoint_ns / 1e9);
    FIELD("sorted_runs", "%llu", U(engine->runs));
    FIELD("sorted_run_bytes", "%llu", U(engine->run_bytes));
    FIELD("sorted_run_index_bytes", "%llu", U(engine->run_index_bytes));
    FIELD("merged_entries", "%llu", U(engine->merged));
    FIELD("merge_backlog", "%llu", U(engine->merge_backlog));
    FIELD("writes_delayed", "%llu", U(engine->throttled));
    FIELD("store_file_bytes", "%llu", U(engine->kv.file_bytes));
    FIELD("store_disk_bytes", "%llu", U(engine->kv.disk_bytes));
    FIELD("store_used_bytes", "%llu", U(engine->kv.used_bytes));
    FIELD("store_map_bytes", "%llu", U(engine->kv.map_bytes));
    if (client_may_use_all(sample->client, ACL_READ))
        FIELD("store_entries", "%llu", U(engine->kv.entries));
    FIELD("values_scrubbed", "%llu", U(engine->scrubbed));
    FIELD("scrub_rounds", "%llu", U(engine->scrub_rounds));
    FIELD("values_damaged", "%llu", U(engine->damaged));
    FIELD("disk_free_bytes", "%llu", U(sample->disk_free));
    report_count_keys(server);
    for (uint32_t i = NODE_BUCKETS_NUMBERED; i < server->report.buckets; i++) {
        const char *name = node_bucket_name(server->node, (uint16_t)i);
        if (name != NULL && !node_is_database(server->node, (uint16_t)i) && may_count(sample, i))
            buffer_printf(out, "bucket_%s:keys=%llu\r\n", name, U(server->report.keys[i]));
    }
}

/* In Redis's order; commandstats and latencystats only when asked for. */
static const struct info_section {
    const char *title; /* asked for in any case */
    bool on_demand;
    void (*write)(struct buffer *out, struct server *server, const struct sample *sample);
} info_sections[] = {
    {"Server", false, info_server},
    {"Clients", false, info_clients},
    {"Memory", false, info_memory},
    {"Persistence", false, info_persistence},
    {"Stats", false, info_stats},
    {"Replication", false, info_replication},
    {"CPU", false, info_cpu},
    {"Modules", false, info_modules},
    {"Commandstats", true, info_commandstats},
    {"Latencystats", true, info_latencystats},
    {"Errorstats", false, info_errorstats},
    {"Cluster", false, info_cluster},
    {"Keyspace", false, info_keyspace},
    {"Log", false, info_log},
    {"Engine", false, info_engine},
    {"Search", true, info_search},
};

enum { INFO_ALL = (1 << COUNT_OF(info_sections)) - 1 };

/* The sections that a name means, as bits by their place. */
static uint32_t info_meant(struct bytes name)
{
    uint32_t standard = 0;
    if (bytes_is_word(name, "all") || bytes_is_word(name, "everything")) return INFO_ALL;
    for (size_t i = 0; i < COUNT_OF(info_sections); i++) {
        if (bytes_is_word(name, info_sections[i].title)) return UINT32_C(1) << i;
        if (!info_sections[i].on_demand) standard |= UINT32_C(1) << i;
    }
    return bytes_is_word(name, "default") ? standard : 0;
}

/* Two sections have /status or /activity as their only field, for `duramen status` and `duramen top` where there is no
 * HTTP. They are no part of "all". */
static enum err info_document(
    struct server *server, const struct op_client *client, bool status, struct buffer *out)
{
    buffer_printf(out, status ? "# Status\r\nstatus:" : "# Activity\r\nactivity:");
    TRY(status ? report_status(server, out) : report_activity(server, activity_lists_for(client), out));
    out->size--; /* an INFO field ends with CR LF, not with the document's newline */
    return buffer_printf(out, "\r\n");
}

enum err report_info(struct server *server, struct call *call, struct buffer *out)
{
    const struct op_client *client = call->client;
    const struct bytes *names = call->argv + 1;
    uint32_t count = call->argc - 1, keyspace = info_meant(bytes_of_text("keyspace"));
    struct key_counts key_counts;
    struct sample sample = {0};
    bool has_document = count == 1 && !client->is_sentinel;
    bool status = has_document && bytes_is_word(names[0], "status");
    if (status || (has_document && bytes_is_word(names[0], "activity")))
        return info_document(server, client, status, out);
    uint32_t wanted = count == 0 ? info_meant(bytes_of_text("default")) : 0;
    for (uint32_t i = 0; i < count && wanted != INFO_ALL; i++)
        wanted |= info_meant(names[i]);
    if (client->is_sentinel) {
        wanted &= info_meant(bytes_of_text("server")) | info_meant(bytes_of_text("clients")) |
            info_meant(bytes_of_text("stats")) | info_meant(bytes_of_text("cpu"));
    }
    /* health checks send a plain INFO, which should not wait for other nodes without need */
    if ((wanted & keyspace) != 0 && !key_counts_get(call, wanted == keyspace, &key_counts))
        return ERR_AGAIN;
    if (wanted != keyspace) sample_take(server, &sample);
    sample.key_counts = &key_counts;
    sample.client = client;
    sample.quota = quota_figures(&server->op, client->bucket);
    for (size_t i = 0; i < COUNT_OF(info_sections); i++) {
        const struct info_section *entry = &info_sections[i];
        if ((wanted & (UINT32_C(1) << i)) == 0) continue;
        buffer_printf(out, "%s# %s\r\n", out->size == out->head ? "" : "\r\n", entry->title);
        entry->write(out, server, &sample);
    }
    return out->failed ? ERR_NOMEM : OK;
}
