#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>

#include "cluster/codec/json_quote.h"
#include "cluster/op/bucket.h"
#include "server/ops/report_internal.h"

/* /status: the node and its ranges as JSON. */

static void text(struct writer *writer, const char *name, const char *value)
{
    writer_line(writer, "\"%s\":", name);
    if (writer->err == OK)
        writer->err = json_quote(writer->out, bytes_of_text(value == NULL ? "" : value));
}

static void replica_of(
    struct writer *writer, struct server *server, const struct node_replica *replica)
{
    const char *name = node_member_name(server->node, replica->number);
    char number[16];
    snprintf(number, sizeof number, "#%u", replica->number);
    writer_line(writer, "{");
    text(writer, "name", name == NULL ? number : name);
    writer_line(writer, ",\"role\":\"%s\",\"match\":%llu,\"local\":%s,\"faulty\":%s}",
        replica->voter ? "voter" : "learner", (unsigned long long)replica->match,
        replica->local ? "true" : "false", replica->faulty ? "true" : "false");
}

static void range_of(struct writer *writer, struct server *server, uint32_t id)
{
    struct node_range range;
    node_range_status(server->node, (uint16_t)id, &range);
    uint16_t number = node_range_leader(server->node, (uint16_t)id);
    const char *leader = number == 0 ? NULL : node_member_name(server->node, number);
    writer_line(writer, "{\"id\":%u,", id);
    if (leader == NULL) {
        writer_line(writer, "\"leader\":null");
    } else {
        text(writer, "leader", leader);
    }
    writer_line(writer, ",\"term\":%llu,\"replicas\":[", (unsigned long long)range.term);
    for (uint32_t i = 0; i < range.replica_count; i++) {
        if (i > 0) writer_line(writer, ",");
        replica_of(writer, server, &range.replicas[i]);
    }
    writer_line(writer,
        "],\"applied\":%llu,\"committed\":%llu,\"catching_up\":%.3f,\"changing\":%s}",
        (unsigned long long)range.applied, (unsigned long long)range.committed, range.catching_up,
        range.changing ? "true" : "false");
}

/* Absent: nothing was heard of it lately. */
static void status_load(struct writer *writer, const struct node_load *load)
{
    if (load->disk_total == 0) return;
    writer_line(writer,
        ",\"load\":{\"commands_per_second\":%u,\"p50_us\":%u,\"p99_us\":%u,\"disk_free\":%llu,"
        "\"disk_total\":%llu,\"disk_full\":%s,\"store_bytes\":%llu}",
        load->commands_per_second, load->p50_us, load->p99_us, (unsigned long long)load->disk_free,
        (unsigned long long)load->disk_total, load->disk_free == 0 ? "true" : "false",
        (unsigned long long)load->store_bytes);
}

/* A program that does not say its version speaks the first protocol. */
static void status_program(struct writer *writer, const struct release *program)
{
    writer_line(writer, ",");
    text(writer, "version", program->version);
    writer_line(
        writer, ",\"protocol\":%u", program->highest == 0 ? RELEASE_FIRST : program->highest);
}

static void status_members(struct writer *writer, struct server *server)
{
    struct node_member members[NODE_MEMBERS_MAX];
    uint32_t count = node_members(server->node, members, NODE_MEMBERS_MAX);
    if (count > NODE_MEMBERS_MAX) count = NODE_MEMBERS_MAX;
    for (uint32_t i = 0; i < count; i++) {
        const struct node_member *member = &members[i];
        writer_line(writer, i == 0 ? "{" : ",{");
        text(writer, "name", member->name);
        writer_line(writer, ",");
        text(writer, "peer", member->peer);
        writer_line(writer, ",");
        text(writer, "resp", member->resp);
        writer_line(writer, ",");
        text(writer, "http", member->http);
        writer_line(writer, ",");
        text(writer, "zone", member->zone);
        writer_line(writer, ",\"weight\":%g", member->weight / 100.0);
        writer_line(writer, ",");
        text(writer, "state", report_state_name(member->state));
        status_program(writer, &member->program);
        status_load(writer, &member->load);
        writer_line(writer, "}");
    }
}

static void status_replication(struct writer *writer, struct server *server)
{
    struct node_cluster_stats stats;
    node_cluster_stats(server->node, &stats);
    writer_line(writer,
        ",\"replication\":{\"led\":%u,\"elections\":%llu,\"leader_changes\":%llu,\"forwarded\":%"
        "llu,"
        "\"executed\":%llu,\"unknown\":%llu,\"snapshots_sent\":%llu,\"snapshots_received\":%llu,"
        "\"snapshot_bytes\":%llu,\"log_catch_ups\":%llu,\"divergences\":%llu,\"repairs\":%llu}",
        stats.led, (unsigned long long)stats.elections, (unsigned long long)stats.leader_changes,
        (unsigned long long)stats.forwarded, (unsigned long long)stats.executed,
        (unsigned long long)stats.unknown, (unsigned long long)stats.snapshots_sent,
        (unsigned long long)stats.snapshots_received, (unsigned long long)stats.snapshot_bytes,
        (unsigned long long)stats.log_catch_ups, (unsigned long long)stats.divergences,
        (unsigned long long)stats.repairs);
}

static void status_store(struct writer *writer, const struct engine_stats *engine)
{
    writer_line(writer,
        ",\"store\":{\"file_bytes\":%llu,\"disk_bytes\":%llu,\"used_bytes\":%llu,"
        "\"map_bytes\":%llu,\"entries\":%llu",
        (unsigned long long)engine->kv.file_bytes, (unsigned long long)engine->kv.disk_bytes,
        (unsigned long long)engine->kv.used_bytes, (unsigned long long)engine->kv.map_bytes,
        (unsigned long long)engine->kv.entries);
    writer_line(writer, ",\"compacting\":%s,\"compactions\":%llu,\"given_back_bytes\":%llu",
        engine->compacting ? "true" : "false", (unsigned long long)engine->compactions,
        (unsigned long long)engine->given_bytes);
    if (engine->compaction_result != OK)
        writer_line(writer, ",\"compaction_error\":\"%s\"", err_text(engine->compaction_result));
    writer_line(writer, "}");
}

static void status_storage(
    struct writer *writer, struct server *server, const struct sample *sample)
{
    const struct engine_stats *engine = &sample->engine;
    writer_line(writer,
        ",\"wal\":{\"last\":%llu,\"durable\":%llu,\"checkpoint\":%llu,\"bytes\":%llu,"
        "\"spare_slots\":%u,\"full\":%s}",
        (unsigned long long)engine->wal.last, (unsigned long long)engine->wal.durable,
        (unsigned long long)engine->checkpointed, (unsigned long long)engine->wal.bytes,
        engine->wal.slots_spare, engine->full ? "true" : "false");
    writer_line(writer,
        ",\"memory\":{\"rss\":%llu,\"memtable\":%llu,\"sealed\":%llu,\"limit\":%llu,"
        "\"clients\":%llu}",
        (unsigned long long)sample->rss, (unsigned long long)engine->memtable_bytes,
        (unsigned long long)engine->sealed_bytes, (unsigned long long)engine->memory_limit,
        (unsigned long long)sample->clients);
    writer_line(writer,
        ",\"checkpoint\":{\"running\":%s,\"completed\":%llu,\"failures\":%llu,\"puts\":%llu,"
        "\"last_seconds\":%.6f,\"lag\":%llu}",
        engine->checkpoint_running ? "true" : "false", (unsigned long long)engine->checkpoints,
        (unsigned long long)engine->checkpoint_failures,
        (unsigned long long)engine->checkpoint_puts, (double)engine->checkpoint_ns / 1e9,
        (unsigned long long)(engine->applied - engine->checkpointed));
    status_store(writer, engine);
    writer_line(writer, ",\"disk\":{\"free\":%llu,\"total\":%llu,\"full\":%s}",
        (unsigned long long)sample->disk_free, (unsigned long long)sample->disk_total,
        engine->full ? "true" : "false");
    const char *why = report_unready(server, true);
    writer_line(
        writer, ",\"health\":{\"live\":true,\"ready\":%s,\"reason\":", why ? "false" : "true");
    if (writer->err == OK && why != NULL) writer->err = json_quote(writer->out, bytes_of_text(why));
    if (why == NULL) writer_line(writer, "null");
    writer_line(writer, ",\"damaged\":%llu,\"scrub_rounds\":%llu}",
        (unsigned long long)engine->damaged, (unsigned long long)engine->scrub_rounds);
}

static void status_buckets(struct writer *writer, struct server *server)
{
    bool first = true;
    report_count_keys(server);
    writer_line(
        writer, ",\"keys\":%llu,\"buckets\":[", (unsigned long long)report_all_keys(server));
    for (uint32_t i = 0; i < server->report.buckets; i++) {
        const char *name = node_bucket_name(server->node, (uint16_t)i);
        if (name == NULL || (server->report.keys[i] == 0 && i < NODE_BUCKETS_NUMBERED)) continue;
        writer_line(writer, first ? "{" : ",{");
        first = false;
        text(writer, "name", name);
        writer_line(writer, ",");
        text(writer, "mode",
            bucket_mode_name(node_bucket_settings(server->node, (uint16_t)i)->mode));
        writer_line(writer, ",");
        report_bucket(server, (uint16_t)i, writer->out);
        writer_line(writer, "}");
    }
    writer_line(writer, "]");
}

enum err report_status(struct server *server, struct buffer *out)
{
    struct writer writer = {.out = out};
    struct sample sample;
    sample_take(server, &sample);
    writer_line(&writer, "{");
    text(&writer, "node", node_name(server->node));
    writer_line(&writer, ",");
    text(&writer, "cluster_id", node_cluster_id(server->node));
    writer_line(&writer, ",");
    text(&writer, "version", release_own.version);
    writer_line(&writer, ",\"level\":%u", node_level(server->node));
    writer_line(&writer, ",\"members\":[");
    status_members(&writer, server);
    writer_line(&writer, "],\"ranges\":[");
    for (uint32_t id = 1; id <= node_ranges(server->node); id++) {
        if (id > 1) writer_line(&writer, ",");
        range_of(&writer, server, id);
    }
    writer_line(&writer, "],\"meta\":");
    range_of(&writer, server, 0);
    writer_line(&writer, ",");
    text(&writer, "io", loop_name(server->loop));
    writer_line(&writer, ",");
    text(&writer, "log_io", server->io.disk.name);
    writer_line(&writer, ",\"uptime_seconds\":%llu", (unsigned long long)sample.uptime_s);
    writer_line(&writer, ",\"connections\":{\"resp\":%u,\"http\":%u}", server->session_count,
        sample.http.connections);
    status_moves(&writer, server);
    status_replication(&writer, server);
    status_storage(&writer, server, &sample);
    status_buckets(&writer, server);
    writer_line(&writer, "}\n");
    return writer.err;
}
