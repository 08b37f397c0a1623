#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>

#include "cluster/node/backup/backup.h"
#include "exec/dispatch/block.h"
#include "exec/dispatch/read_phase.h"
#include "modules/acl/users.h"
#include "modules/jobs/job.h"
#include "modules/lua/eval.h"
#include "modules/migration/record.h"
#include "modules/pubsub/messages.h"
#include "server/core/tls.h"
#include "server/observe/report_internal.h"
#include "server/observe/verdict.h"
#include "server/security/audit.h"

/* /metrics: Prometheus text. */

enum { FAMILIES_MAX = 32 };

/* Commands of one group ("string", "generic", ...) together. */
struct family {
    const char *name;
    uint64_t calls, failed, rejected;
    struct histogram *latency_ns;
};

/* Sums command statistics by group; returns how many groups. The caller frees their histograms. */
static uint32_t families_gather(const struct server *server, struct family *families)
{
    uint32_t commands;
    uint32_t count = 0;
    const struct command *table = command_table(&commands);
    for (uint32_t i = 0; server->command_stats != NULL && i < commands; i++) {
        const struct command_stats *stats = &server->command_stats[i];
        uint32_t at = 0;
        while (at < count && strcmp(families[at].name, table[i].group) != 0)
            at++;
        if (at == FAMILIES_MAX) continue;
        if (at == count) families[count++] = (struct family){.name = table[i].group};
        struct family *family = &families[at];
        family->calls += stats->calls;
        family->failed += stats->failed;
        family->rejected += stats->rejected;
        if (stats->latency_ns == NULL || stats->latency_ns->count == 0) continue;
        if (family->latency_ns == NULL) family->latency_ns = calloc(1, sizeof *family->latency_ns);
        if (family->latency_ns != NULL) histogram_merge(family->latency_ns, stats->latency_ns);
    }
    return count;
}

static void about(struct buffer *out, const char *name, const char *type, const char *help)
{
    buffer_printf(out, "# HELP duramen_%s %s\n# TYPE duramen_%s %s\n", name, help, name, type);
}

static void gauge(struct buffer *out, const char *name, const char *help, uint64_t value)
{
    about(out, name, "gauge", help);
    buffer_printf(out, "duramen_%s %llu\n", name, U(value));
}

static void counter(struct buffer *out, const char *name, const char *help, uint64_t value)
{
    about(out, name, "counter", help);
    buffer_printf(out, "duramen_%s %llu\n", name, U(value));
}

static void sample_of(struct buffer *out, const char *name, const char *label,
    const char *label_value, uint64_t value)
{
    buffer_printf(out, "duramen_%s{%s=\"%s\"} %llu\n", name, label, label_value, U(value));
}

/* label: `family="string"` or "". unit: 1e9 turns nanoseconds into seconds. */
static void buckets(struct buffer *out, const char *name, const char *label,
    const struct histogram *histogram, const double *bounds, size_t count, double unit)
{
    const char *comma = label[0] != 0 ? "," : "";
    bool empty = histogram == NULL;
    for (size_t i = 0; i < count; i++) {
        uint64_t below = empty ? 0 : histogram_count_below(histogram, (uint64_t)(bounds[i] * unit));
        buffer_printf(out, "duramen_%s_bucket{%s%sle=\"%g\"} %llu\n", name, label, comma, bounds[i],
            U(below));
    }
    uint64_t total = empty ? 0 : histogram->count;
    buffer_printf(out, "duramen_%s_bucket{%s%sle=\"+Inf\"} %llu\n", name, label, comma, U(total));
    const char *open = label[0] != 0 ? "{" : "";
    const char *close_ = label[0] != 0 ? "}" : "";
    buffer_printf(out, "duramen_%s_sum%s%s%s %.9g\n", name, open, label, close_,
        empty ? 0.0 : (double)histogram->sum / unit);
    buffer_printf(out, "duramen_%s_count%s%s%s %llu\n", name, open, label, close_, U(total));
}

static const double seconds_bounds[] = {1e-5, 2.5e-5, 5e-5, 1e-4, 2.5e-4, 5e-4, 1e-3, 2.5e-3, 5e-3,
    1e-2, 2.5e-2, 5e-2, 0.1, 0.25, 0.5, 1, 2.5};
static const double records_bounds[] = {1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 4096};

static void metrics_process(struct buffer *out, struct server *server, const struct sample *sample)
{
    about(out, "build_info", "gauge", "The program's version, always 1.");
    buffer_printf(out, "duramen_build_info{version=\"%s\"} 1\n", release_own.version);
    gauge(out, "ready", "1 if /health/ready says yes.", report_unready(server, true) == NULL);
    about(out, "start_time_seconds", "gauge", "When the process started, as Unix time.");
    buffer_printf(out, "duramen_start_time_seconds %.3f\n", (double)server->started_wall_ms / 1000);
    gauge(out, "uptime_seconds", "Seconds since the process started.", sample->uptime_s);
    gauge(out, "resident_memory_bytes", "Resident memory of the process.", sample->rss);
    gauge(out, "own_memory_bytes",
        "Resident memory without the page cache, which the kernel can evict.", sample->own_memory);
    counter(out, "loop_major_faults_total",
        "Page faults for which the event loop waited for the disk.", sample->loop_faults);
    about(out, "cpu_seconds_total", "counter", "CPU time used.");
    buffer_printf(
        out, "duramen_cpu_seconds_total{mode=\"user\"} %.6f\n", (double)sample->cpu_user_us / 1e6);
    buffer_printf(out, "duramen_cpu_seconds_total{mode=\"system\"} %.6f\n",
        (double)sample->cpu_system_us / 1e6);
    about(out, "thread_cpu_seconds_total", "counter",
        "CPU time of the main thread and of each I/O thread.");
    for (uint32_t i = 0; i <= io_threads_count(server->loop); i++) {
        buffer_printf(out, "duramen_thread_cpu_seconds_total{thread=\"%s\"} %.6f\n",
            io_threads_name(server->loop, i), (double)io_threads_cpu_ns(server->loop, i) / 1e9);
    }
    struct read_phase_stats phases = read_phase_stats(&server->op);
    counter(out, "read_phases_total", "Read phases.", phases.phases);
    counter(out, "read_phase_commands_total", "Commands run in read phases.", phases.commands);
    counter(out, "read_phase_repeats_total", "Commands that left a read phase for the main thread.",
        phases.repeated);
    about(out, "read_phase_cpu_seconds_total", "counter",
        "CPU time of the main thread within read phases.");
    buffer_printf(
        out, "duramen_read_phase_cpu_seconds_total %.6f\n", (double)phases.loop_cpu_ns / 1e9);
    gauge(out, "disk_free_bytes", "Free space on the file system of the data directory.",
        sample->disk_free);
    gauge(out, "disk_size_bytes", "Size of the file system of the data directory.",
        sample->disk_total);
}

static void script_metrics(struct buffer *out, const struct op_host *host)
{
    struct eval_figures figures = eval_figures(host);
    about(out, "scripts_total", "counter", "Lua scripts and functions run here, by outcome.");
    sample_of(out, "scripts_total", "end", "returned", figures.kept);
    sample_of(out, "scripts_total", "end", "failed", figures.failed);
    sample_of(out, "scripts_total", "end", "limit", figures.exceeded);
    about(out, "script_seconds_total", "counter", "CPU time used by Lua scripts and functions.");
    buffer_printf(out, "duramen_script_seconds_total %.6f\n", (double)figures.spent_ns / 1e9);
    counter(out, "script_rests_total",
        "Times a script was delayed because others had hit their limits.", figures.rested);
    counter(out, "script_questions_total", "Requests for scripts and functions, and for leases.",
        figures.copy.questions);
    gauge(
        out, "scripts_cached", "Scripts whose text this node has in memory.", figures.copy.scripts);
    gauge(out, "script_memory_bytes", "Memory used by Lua and by cached scripts.",
        figures.memory + figures.copy.script_bytes);
}

static uint64_t earlier(uint64_t one_s, uint64_t other_s)
{
    return one_s == 0 || (other_s != 0 && other_s < one_s) ? other_s : one_s;
}

static void metrics_expiries(struct buffer *out, const struct server *server)
{
    uint64_t first_s[TLS_PARTS] = {0};
    for (enum tls_part part = 0; part < TLS_PARTS && server->tls != NULL; part++)
        first_s[part] = (uint64_t)tls_context_expires_s(server->tls->context, part);
    gauge(out, "tls_certificate_expiry_seconds",
        "When this node's certificate, one in its chain or a CA of its clients expires first, as "
        "Unix time; 0 without TLS.",
        earlier(first_s[TLS_CHAIN], first_s[TLS_CAS]));
    for (uint32_t number = 1; number <= node_joined(server->node); number++) {
        struct node_load load;
        if (number == node_number(server->node)) continue;
        (void)node_member_state(server->node, (uint16_t)number, &load);
        for (enum tls_part part = 0; part < TLS_PARTS; part++)
            first_s[part] = earlier(first_s[part], load.tls_expires_s[part]);
    }
    about(out, "tls_cluster_expiry_seconds", "gauge",
        "When the first node certificate, client CA or revocation list of any running member "
        "expires, as Unix time; 0 if there is none.");
    for (enum tls_part part = 0; part < TLS_PARTS; part++)
        sample_of(out, "tls_cluster_expiry_seconds", "kind", server_tls_label(part), first_s[part]);
}

static void metrics_tls(struct buffer *out, const struct server *server)
{
    struct gate_stats stats = server_gate_stats(server);
    metrics_expiries(out, server);
    about(out, "tls_handshakes_total", "counter", "TLS handshakes that were completed.");
    sample_of(out, "tls_handshakes_total", "kind", "full", stats.full);
    sample_of(out, "tls_handshakes_total", "kind", "resumed", stats.resumed);
    about(out, "tls_handshake_failures_total", "counter", "TLS handshakes that failed.");
    sample_of(out, "tls_handshake_failures_total", "reason", "failed", stats.failed);
    sample_of(out, "tls_handshake_failures_total", "reason", "timed_out", stats.timed_out);
    sample_of(out, "tls_handshake_failures_total", "reason", "pushed_out", stats.pushed_out);
    gauge(out, "tls_handshakes_under_way", "Connections in their TLS handshake.", stats.visitors);
    counter(out, "reloads_total", "Times the certificate and other files were read again.",
        server->counters.reloads);
    counter(out, "reload_failures_total", "Reloads that failed because of a bad file.",
        server->counters.reloads_failed);
}

static void metrics_clients(struct buffer *out, struct server *server, const struct sample *sample)
{
    static const char *const classes[] = {"other", "1xx", "2xx", "3xx", "4xx", "5xx"};
    const struct server_counters *counters = &server->counters;
    const struct http_stats *http = &server->http_stats;
    about(out, "connections", "gauge", "Open client connections.");
    sample_of(out, "connections", "protocol", "resp", server->sessions.count);
    sample_of(out, "connections", "protocol", "http", http->connections);
    about(out, "connections_accepted_total", "counter", "Client connections accepted.");
    sample_of(out, "connections_accepted_total", "protocol", "resp", counters->connections);
    sample_of(out, "connections_accepted_total", "protocol", "http", http->accepted);
    about(out, "connections_rejected_total", "counter",
        "Client connections refused because of a limit.");
    sample_of(
        out, "connections_rejected_total", "protocol", "resp", counters->connections_rejected);
    sample_of(out, "connections_rejected_total", "protocol", "http", http->rejected);
    gauge(
        out, "client_buffers_bytes", "Memory in the buffers of all connections.", sample->clients);
    struct node_stay_stats stays;
    node_stay_stats(server->node, &stays);
    gauge(out, "blocked_clients", "Clients of this node that wait for keys.",
        block_count(&server->op));
    gauge(out, "waiting_commands", "Commands of all nodes' clients that wait for keys led here.",
        stays.requests);
    gauge(out, "awaited_keys", "Keys led here that commands wait for.", stays.queues);
    counter(out, "received_bytes_total", "Bytes from clients.", counters->net_in);
    counter(out, "sent_bytes_total", "Bytes to clients.", counters->net_out);
    counter(out, "error_replies_total", "RESP error replies.", counters->errors);
    counter(out, "protocol_errors_total", "Connections closed for malformed input.",
        counters->protocol_errors);
    counter(out, "auth_failures_total", "Wrong or refused passwords.", counters->auth_failures);
    counter(out, "audit_omitted_total", "Events that could not be written to the audit log.",
        audit_omitted(server));
    counter(out, "slow_readers_total", "Connections dropped for not reading their replies.",
        counters->slow_readers);
    counter(out, "throttled_total",
        "Times a command had to wait for space in the WAL or the memtable.", server->op.throttled);
    uint32_t pacing = node_pacing(server->node);
    about(out, "writes_slowed", "gauge",
        "1 while this node slows writers, so that its checkpoint or a replica can keep up.");
    buffer_printf(out,
        "duramen_writes_slowed{reason=\"checkpoint\"} %d\n"
        "duramen_writes_slowed{reason=\"replica\"} %d\n",
        (pacing & NODE_PACES_FOR_CHECKPOINT) != 0, (pacing & NODE_PACES_FOR_REPLICA) != 0);
    struct pubsub_stats pubsub = messages_stats(&server->op);
    gauge(out, "subscribers", "Clients with subscriptions.", pubsub.subscribers);
    counter(out, "messages_published_total", "Messages published on this node.", pubsub.published);
    counter(out, "messages_delivered_total", "Messages delivered to this node's subscribers.",
        pubsub.delivered);
    counter(out, "messages_dropped_total", "Messages not sent to a node that is too far behind.",
        pubsub.dropped);
    gauge(out, "messages_queued_bytes", "Bytes of messages that other nodes have yet to confirm.",
        pubsub.queued_bytes);
    counter(out, "keyspace_hits_total", "Reads that found their key.", server->op.keys_found);
    counter(out, "keyspace_misses_total", "Reads of absent keys.", server->op.keys_missed);
    script_metrics(out, &server->op);
    about(out, "jobs_total", "counter",
        "Job programs run here, as the leader of their keys or on replicas.");
    sample_of(out, "jobs_total", "place", "leader", job_host(&server->op)->runs);
    sample_of(out, "jobs_total", "place", "copy", job_host(&server->op)->runs_on_copies);
    gauge(out, "jobs_waiting", "Submitted jobs that this node is about to run.",
        job_queue_length(&server->op));
    counter(out, "http_requests_total", "HTTP requests begun.", counters->http_requests);
    about(out, "http_answers_total", "counter", "HTTP answers by class of status.");
    for (size_t i = 1; i < COUNT_OF(classes); i++)
        sample_of(out, "http_answers_total", "status", classes[i], http->answers[i]);
    counter(out, "http_refused_total", "HTTP requests that were malformed.", http->refused);
    counter(
        out, "http_timeouts_total", "HTTP connections ended for being too slow.", http->timed_out);
    gauge(out, "http_backups", "Backups being streamed.", http->backup_running);
    gauge(out, "backup_last_success_timestamp_seconds",
        "When a backup of the cluster was last verified; 0: never.",
        (uint64_t)node_last_backup_ms(server->node) / 1000);
    if (node_restorable_age_ms(server->node) >= 0) {
        about(out, "backup_restorable_age_seconds", "gauge",
            "Age of the newest point in time that a continuous backup can restore.");
        buffer_printf(out, "duramen_backup_restorable_age_seconds %.3f\n",
            (double)node_restorable_age_ms(server->node) / 1000);
    }
    about(out, "http_request_seconds", "histogram",
        "Time from an HTTP request's header to the end of its response.");
    buckets(out, "http_request_seconds", "", &http->latency_ns, seconds_bounds,
        COUNT_OF(seconds_bounds), 1e9);
}

static void metrics_commands(struct buffer *out, struct server *server)
{
    struct family families[FAMILIES_MAX];
    char label[64];
    uint32_t count = families_gather(server, families);
    about(out, "commands_total", "counter", "RESP commands run, by family.");
    for (uint32_t i = 0; i < count; i++)
        sample_of(out, "commands_total", "family", families[i].name, families[i].calls);
    about(out, "commands_failed_total", "counter", "RESP commands that answered an error.");
    for (uint32_t i = 0; i < count; i++)
        sample_of(out, "commands_failed_total", "family", families[i].name, families[i].failed);
    about(out, "commands_rejected_total", "counter", "RESP commands that were not run.");
    for (uint32_t i = 0; i < count; i++)
        sample_of(out, "commands_rejected_total", "family", families[i].name, families[i].rejected);
    about(out, "command_seconds", "histogram", "Execution time of RESP commands, by family.");
    for (uint32_t i = 0; i < count; i++) {
        snprintf(label, sizeof label, "family=\"%s\"", families[i].name);
        buckets(out, "command_seconds", label, families[i].latency_ns, seconds_bounds,
            COUNT_OF(seconds_bounds), 1e9);
        free(families[i].latency_ns);
    }
}

static void metrics_log(struct buffer *out, const struct sample *sample)
{
    const struct wal_stats *wal = &sample->engine.wal;
    gauge(out, "log_last_lsn", "LSN of the newest record appended to the WAL.", wal->last);
    gauge(out, "log_durable_lsn", "LSN of the newest record on stable storage.", wal->durable);
    gauge(out, "log_checkpoint_lsn", "LSN of the newest record checkpointed to LMDB.",
        sample->engine.checkpointed);
    gauge(out, "log_bytes", "Size of all WAL files on disk.", wal->bytes);
    gauge(out, "log_spare_slots", "WAL files preallocated for later use.", wal->slots_spare);
    gauge(
        out, "log_full", "1 while writes are refused for want of disk space.", sample->engine.full);
    counter(out, "log_batches_total", "Durable writes of the WAL.", wal->batches);
    counter(out, "log_payload_bytes_total", "Bytes of records appended to the WAL.",
        wal->payload_bytes);
    counter(out, "log_written_bytes_total",
        "Bytes written to the WAL, headers and padding included.", wal->written_bytes);
    counter(out, "log_delayed_total", "WAL writes delayed to let the checkpoint keep up.",
        sample->engine.throttled);
    about(out, "log_sync_seconds", "histogram", "Duration of one durable write of the WAL.");
    buckets(
        out, "log_sync_seconds", "", wal->sync_ns, seconds_bounds, COUNT_OF(seconds_bounds), 1e9);
    about(out, "log_batch_records", "histogram", "Records that shared one durable write.");
    buckets(out, "log_batch_records", "", wal->batch_records, records_bounds,
        COUNT_OF(records_bounds), 1);
}

static void metrics_storage(struct buffer *out, struct server *server, const struct sample *sample)
{
    const struct engine_stats *engine = &sample->engine;
    about(out, "memtable_bytes", "gauge", "Memory used by writes that are not checkpointed yet.");
    sample_of(out, "memtable_bytes", "state", "active", engine->memtable_bytes);
    sample_of(out, "memtable_bytes", "state", "sealed", engine->sealed_bytes);
    about(out, "memtable_entries", "gauge", "Keys not checkpointed yet, removed ones included.");
    sample_of(out, "memtable_entries", "state", "active", engine->memtable_entries);
    sample_of(out, "memtable_entries", "state", "sealed", engine->sealed_entries);
    gauge(out, "memtable_limit_bytes", "Memory budget of memtables and row cache.",
        engine->memory_limit);
    gauge(out, "row_cache_bytes", "Memory of the cache in front of LMDB.", engine->cache_bytes);
    counter(out, "disk_reads_total",
        "Reads of LMDB pages that commands waited for in the background.", engine->disk_reads);
    counter(out, "checkpoints_total", "Checkpoints completed.", engine->checkpoints);
    counter(
        out, "checkpoint_puts_total", "Entries written by checkpoints.", engine->checkpoint_puts);
    counter(out, "checkpoint_failures_total", "Checkpoint transactions that failed.",
        engine->checkpoint_failures);
    gauge(out, "sorted_runs", "Sorted runs that wait for a merge.", engine->runs);
    gauge(out, "sorted_run_bytes", "Disk space of the sorted runs.", engine->run_bytes);
    gauge(out, "sorted_run_index_bytes", "Memory of their filters and indexes.", engine->run_index_bytes);
    counter(out, "merged_entries_total", "Entries of sorted runs merged into the trees.", engine->merged);
    gauge(out, "merge_backlog_entries", "Entries by which the sorted runs exceed their limits.",
        engine->merge_backlog);
    gauge(out, "scattered_leaves_percent", "Leaves that a merge must request one by one, by a sample.",
        engine->scatter_percent);
    gauge(out, "checkpoint_running", "1 during a checkpoint.", engine->checkpoint_running);
    about(
        out, "checkpoint_last_seconds", "gauge", "Working time of the last completed checkpoint.");
    buffer_printf(
        out, "duramen_checkpoint_last_seconds %.6f\n", (double)engine->checkpoint_ns / 1e9);
    gauge(out, "store_file_bytes", "Size of the LMDB file.", engine->kv.file_bytes);
    gauge(out, "store_disk_bytes", "Disk space that the LMDB file takes.", engine->kv.disk_bytes);
    gauge(out, "store_used_bytes", "LMDB pages in use.", engine->kv.used_bytes);
    gauge(out, "store_compression_saved_bytes",
        "Bytes by which compression has shrunk the stored values.", engine->kv.saved_bytes);
    gauge(out, "store_map_bytes", "LMDB map size.", engine->kv.map_bytes);
    gauge(out, "store_entries", "Entries in LMDB.", engine->kv.entries);
    gauge(out, "store_readers", "LMDB reader slots in use.", engine->kv.readers);
    gauge(out, "keys", "Keys of all buckets, expired ones not yet removed included.",
        report_all_keys(server));
    gauge(out, "collection_parts",
        "Pages of large collections and of search indexes; not counted as keys.",
        server->report.parts);
    gauge(out, "collection_chores",
        "Deleted collections that await garbage collection, and hashes with fields that expire.",
        server->report.chores);
    counter(out, "expired_keys_total", "Keys removed because they had expired.",
        node_expired_count(server->node));
    counter(out, "scrubbed_values_total", "Values checked in the background.", engine->scrubbed);
    counter(out, "scrub_rounds_total", "Completed background checks of all values.",
        engine->scrub_rounds);
    counter(out, "damaged_values_total", "Values that failed their checksum.", engine->damaged);
    gauge(out, "broken_collections", "Collections with missing pages or wrong counts.",
        engine->broken);
    gauge(out, "orphaned_pages", "Pages that belong to no collection.", engine->orphans);
}

static void metrics_verdict(struct buffer *out, struct server *server)
{
    struct verdict verdict;
    uint64_t keys;
    verdict_take(server, &verdict);
    about(out, "verdict", "gauge",
        "1 for the state that `duramen status` reports through this node.");
    for (enum verdict_state state = VERDICT_OK; state <= VERDICT_NO_WRITES; state++)
        sample_of(out, "verdict", "state", verdict_label(state), state == verdict.state);
    gauge(out, "ranges_refusing_writes", "Data ranges that take no writes through this node.",
        verdict.ranges_refusing);
    gauge(out, "copies_missing", "Replicas of data ranges that are missing or incomplete.",
        verdict.copies_missing);
    if (verdict_cluster_keys(server, &keys))
        gauge(out, "cluster_keys", "Keys of the whole cluster, each counted once.", keys);
    struct verdict_moves moves = verdict_moves(server);
    gauge(out, "moves_left_bytes", "Bytes still to be moved in the cluster, estimated.",
        moves.bytes_left);
    if (moves.eta_s >= 0)
        gauge(out, "moves_eta_seconds", "Seconds until all moves are done, at the current rates.",
            (uint64_t)moves.eta_s);
    counter(out, "client_commands_total",
        "Commands of this node's own clients, by RESP and HTTP, wherever they ran.",
        server->counters.asked);
}

static void metrics_cluster(struct buffer *out, struct server *server)
{
    struct node_cluster_stats stats;
    struct node_member members[NODE_MEMBERS_MAX];
    uint32_t states[NODE_STATE_LEFT + 1] = {0};
    uint32_t count = node_members(server->node, members, NODE_MEMBERS_MAX);
    for (uint32_t i = 0; i < count && i < NODE_MEMBERS_MAX; i++)
        states[members[i].state]++;
    node_cluster_stats(server->node, &stats);
    about(out, "members", "gauge", "Members of the cluster as this node sees them.");
    for (int state = NODE_STATE_ALIVE; state <= NODE_STATE_LEFT; state++)
        sample_of(
            out, "members", "state", report_state_name((enum node_state)state), states[state]);
    gauge(out, "ranges", "Data ranges of the cluster.", node_ranges(server->node));
    gauge(out, "ranges_led", "Ranges this node leads, the meta range included.", stats.led);
    counter(
        out, "elections_total", "Elections in which this node was a candidate.", stats.elections);
    counter(out, "leader_changes_total", "Changes of a range's leader seen here.",
        stats.leader_changes);
    counter(out, "config_changes_total", "Changes of a range's replicas begun here.",
        stats.config_changes);
    counter(out, "forwarded_total", "Requests sent to other nodes.", stats.forwarded);
    counter(out, "follower_reads_total", "Reads served here after a ReadIndex round.",
        server->op.follower_reads);
    counter(out, "executed_total", "Forwarded requests that were executed here.", stats.executed);
    counter(out, "unknown_outcomes_total", "Requests whose outcome is unknown.", stats.unknown);
    counter(out, "writes_resent_total", "Writes sent again because their outcome was not known.",
        stats.resent);
    counter(out, "writes_repeated_total",
        "Repeated writes that got their stored reply and did not run again.", stats.repeated);
    counter(out, "frames_sent_total", "Frames sent to other nodes.", stats.frames_sent);
    counter(out, "frame_bytes_sent_total", "Bytes of frames sent to other nodes.",
        stats.frame_bytes_sent);
    counter(
        out, "frames_received_total", "Frames received from other nodes.", stats.frames_received);
    counter(out, "frames_dropped_total", "Frames that could not be sent.", stats.frames_dropped);
    about(out, "dropped_total", "counter",
        "Frames, messages and requests between nodes that were dropped.");
    for (int reason = 0; reason < NODE_DROP_REASONS; reason++)
        sample_of(out, "dropped_total", "reason", node_drop_name((enum node_drop)reason),
            stats.dropped[reason]);
    counter(out, "log_catch_ups_total", "Replicas brought up to date from the WAL.",
        stats.log_catch_ups);
    counter(out, "table_copies_total",
        "Copies of the member table taken by a member without a replica of range 0.",
        stats.table_copies);
    counter(out, "snapshots_sent_total", "Snapshots sent.", stats.snapshots_sent);
    counter(out, "snapshots_received_total", "Snapshots installed.", stats.snapshots_received);
    counter(out, "snapshot_bytes_total", "Bytes of snapshots sent.", stats.snapshot_bytes);
    counter(out, "divergences_total", "Replicas whose data was found to differ from the others.",
        stats.divergences);
    counter(out, "repairs_total",
        "Replicas that were discarded and copied again from another node.", stats.repairs);
}

static void metrics_quorum(struct buffer *out, struct server *server)
{
    struct leaderless_stats stats = report_quorum(server);
    counter(
        out, "quorum_reads_total", "Keys read by quorum for clients of this node.", stats.reads);
    counter(
        out, "quorum_fast_reads_total", "Quorum reads that took one round trip.", stats.fast_reads);
    counter(out, "quorum_writes_total", "Keys written by quorum for clients of this node.",
        stats.writes);
    counter(out, "quorum_failed_total", "Reads and writes that found no majority in time.",
        stats.failed);
    counter(
        out, "quorum_unknown_total", "Writes by quorum whose outcome is unknown.", stats.unknown);
    gauge(out, "hints", "Records in quorum and gossip buckets that some replica has not confirmed.",
        stats.hints);
    about(out, "clock_correction_seconds", "gauge",
        "Correction added to this node's clock to match most other nodes.");
    buffer_printf(
        out, "duramen_clock_correction_seconds %.3f\n", (double)stats.clock_correction_ms / 1000);
    counter(out, "stamps_ahead_total", "Records received with a timestamp too far in the future.",
        stats.stamps_ahead);
}

struct series {
    const char *name, *type, *help;
};

static void metrics_buckets(struct buffer *out, const struct server *server)
{
    static const struct series all[] = {
        {"bucket_reads_total", "counter", "Commands that read keys of a bucket."},
        {"bucket_writes_total", "counter", "Commands that write keys of a bucket."},
        {"bucket_errors_total", "counter", "Error replies to this node's clients, by bucket."},
    };
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        about(out, all[i].name, all[i].type, all[i].help);
        for (uint32_t id = 0; id < node_bucket_count(server->node) && id < NODE_BUCKETS_MAX; id++) {
            const struct bucket_counters *counters = &server->buckets[id];
            const char *name = node_bucket_name(server->node, (uint16_t)id);
            const uint64_t values[] = {counters->reads, counters->writes, counters->errors};
            if (name == NULL || values[0] + values[1] + values[2] == 0) continue;
            sample_of(out, all[i].name, "bucket", name, values[i]);
        }
    }
}

static void metrics_bucket_quotas(struct buffer *out, struct server *server)
{
    static const struct series all[] = {
        {"bucket_quota_keys", "gauge", "Keys that a bucket may have; 0: no limit."},
        {"bucket_quota_bytes", "gauge", "Bytes that a bucket may have; 0: no limit."},
        {"bucket_quota_used_keys", "gauge", "Keys of a bucket with a quota, in the cluster."},
        {"bucket_quota_used_bytes", "gauge", "Bytes of a bucket with a quota, in the cluster."},
        {"bucket_quota_refusals_total", "counter",
            "Writes that this node has refused because of a bucket's quota."},
        {"bucket_evicted_keys_total", "counter",
            "Keys that this node has evicted because of a bucket's quota."},
    };
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        about(out, all[i].name, all[i].type, all[i].help);
        for (uint32_t id = 0; server->op.quotas != NULL && id < node_bucket_count(server->node);
            id++) {
            struct quota_figures figures = quota_figures(&server->op, (uint16_t)id);
            const char *name = node_bucket_name(server->node, (uint16_t)id);
            if (name == NULL || !quota_limits(&figures.quota)) continue;
            const uint64_t values[] = {U(figures.quota.most.of[QUOTA_KEYS]),
                U(figures.quota.most.of[QUOTA_BYTES]), U(figures.use.of[QUOTA_KEYS]),
                U(figures.use.of[QUOTA_BYTES]), figures.refusals, figures.evictions};
            sample_of(out, all[i].name, "bucket", name, values[i]);
        }
    }
}

/* A name may have any bytes, and a label may not: these are written as in a URL. */
static void put_label(struct buffer *out, const char *name)
{
    for (const uint8_t *at = (const uint8_t *)name; *at != '\0'; at++) {
        bool plain = *at > ' ' && *at <= '~' && *at != '"' && *at != '\\' && *at != '%';
        buffer_printf(out, plain ? "%c" : "%%%02X", *at);
    }
}

static void metrics_user_quotas(struct buffer *out, const struct users *users)
{
    static const struct series all[] = {
        {"user_quota_rate", "gauge",
            "Requests a second that a user may send to this node; 0: no limit."},
        {"user_quota_connections", "gauge",
            "Connections that a user may have to this node; 0: no limit."},
        {"user_connections", "gauge", "Connections of a user with a quota to this node."},
        {"user_quota_refused_requests_total", "counter", "Requests over a user's rate."},
        {"user_quota_refused_connections_total", "counter",
            "Refusals because a user was at its limit of connections."},
    };
    for (size_t i = 0; i < COUNT_OF(all); i++) {
        about(out, all[i].name, all[i].type, all[i].help);
        LIST_EACH (&users->all, struct user, link, user) {
            const uint64_t values[] = {user->acl->rate_max, user->acl->connections_max,
                user->connections, user->requests_refused, user->connections_refused};
            if (user->acl->rate_max == 0 && user->acl->connections_max == 0) continue;
            buffer_printf(out, "duramen_%s{user=\"", all[i].name);
            put_label(out, user->name);
            buffer_printf(out, "\"} %llu\n", U(values[i]));
        }
    }
}

/* One series a move, as long as it lasts. */
static void per_move(
    struct buffer *out, struct server *server, const struct node_move *moves, uint32_t count)
{
    static const struct series each[] = {
        {"move_done_bytes", "gauge", "Bytes sent of a range that is being moved from this node."},
        {"move_left_bytes", "gauge", "Bytes of a moving range still to be sent, estimated."},
        {"move_rate_bytes", "gauge", "Bytes a second at which a moving range is sent."},
        {"move_eta_seconds", "gauge", "Seconds until a range's move is done, at the current rate."},
    };
    for (int which = 0; which < (int)COUNT_OF(each); which++) {
        about(out, each[which].name, each[which].type, each[which].help);
        for (uint32_t i = 0; i < count; i++) {
            const char *name = node_member_name(server->node, moves[i].to);
            const struct node_move *move = &moves[i];
            if (which == 3 && move->rate == 0) continue;
            uint64_t values[] = {move->bytes_done, move->bytes_left, move->rate,
                which == 3 ? move_seconds_left(move) : 0};
            buffer_printf(out, "duramen_%s{range=\"%u\",to=\"%s\"} %llu\n", each[which].name,
                move->range, name == NULL ? "" : name, U(values[which]));
        }
    }
}

static void metrics_moves(struct buffer *out, struct server *server)
{
    struct node_move moves[MOVES_SHOWN];
    struct node_moving moving;
    uint32_t all = node_moves(server->node, moves, MOVES_SHOWN), count = 0;
    node_moving(server->node, &moving);
    /* its own come first */
    while (count < all && count < MOVES_SHOWN && moves[count].from == moving.self)
        count++;
    gauge(out, "moves", "Ranges being moved from this node to another one.", count);
    gauge(out, "moves_paused", "1 while moves are paused.", moving.settings.paused);
    gauge(out, "move_limit_bytes",
        "Bytes a second that this node may now send for moves; 0: no limit.", moving.rate);
    counter(out, "moves_finished_total", "Ranges that were moved from this node.", moving.finished);
    counter(out, "moved_bytes_total", "Bytes sent for moves from this node.", moving.bytes);
    per_move(out, server, moves, count);
}

static void metrics_follow(struct buffer *out, struct server *server)
{
    struct migration migration;
    if (!migration_observe(server->node, &migration) || migration.phase == MIGRATION_IMPORTING)
        return;
    gauge(out, "follow_running", "1 while `duramen follow` reports to the cluster.",
        migration.running);
    gauge(out, "follow_copying", "1 during a full copy of the source.",
        migration.phase == MIGRATION_COPYING);
    gauge(out, "follow_lag_bytes", "Bytes received from the source and not committed yet.",
        migration.lag_bytes);
    about(out, "follow_lag_seconds", "gauge",
        "Time since the cluster had all that the source had sent.");
    buffer_printf(out, "duramen_follow_lag_seconds %.3f\n", (double)migration.lag_ms / 1000);
}

enum err report_metrics(struct server *server, struct buffer *out)
{
    struct sample sample;
    sample_take(server, &sample);
    metrics_process(out, server, &sample);
    metrics_clients(out, server, &sample);
    metrics_tls(out, server);
    metrics_commands(out, server);
    metrics_log(out, &sample);
    metrics_storage(out, server, &sample);
    metrics_verdict(out, server);
    metrics_cluster(out, server);
    metrics_buckets(out, server);
    metrics_bucket_quotas(out, server);
    if (server->op.users != NULL) metrics_user_quotas(out, server->op.users);
    metrics_quorum(out, server);
    metrics_moves(out, server);
    metrics_follow(out, server);
    return out->failed ? ERR_NOMEM : OK;
}
