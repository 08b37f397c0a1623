#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>

#include "cluster/codec/json_quote.h"
#include "cluster/node/backup.h"
#include "cluster/op/bucket.h"
#include "server/ops/report_internal.h"
#include "server/ops/secret.h"
#include "server/ops/tls.h"
#include "server/ops/verdict.h"

/* /status: the node and its ranges as JSON. */

/* Writes the comma before a member or an element, unless that is the first. */
static void separate(struct buffer *out)
{
    struct bytes before = buffer_view(out);
    if (before.size > 0 && strchr("{[:", before.at[before.size - 1]) == NULL)
        buffer_printf(out, ",");
}

static void begin_object(struct buffer *out)
{
    separate(out);
    buffer_printf(out, "{");
}

/* Writes a member whose value is a string, or null for NULL. */
static void text_or_null(struct buffer *out, const char *name, const char *value)
{
    separate(out);
    buffer_printf(out, "\"%s\":%s", name, value == NULL ? "null" : "");
    if (value != NULL) (void)!json_quote(out, bytes_of_text(value)); /* `out` remembers */
}

static void text(struct buffer *out, const char *name, const char *value)
{
    text_or_null(out, name, value == NULL ? "" : value);
}

static void number_or_null(struct buffer *out, const char *name, bool known, uint64_t value)
{
    separate(out);
    if (known)
        buffer_printf(out, "\"%s\":%llu", name, U(value));
    else
        buffer_printf(out, "\"%s\":null", name);
}

/* Writes the name of a node, or its number if it has none. */
static void name_of(struct buffer *out, struct server *server, const char *field, uint16_t number)
{
    const char *name = node_member_name(server->node, number);
    char unknown[16];
    snprintf(unknown, sizeof unknown, "#%u", number);
    text(out, field, name == NULL ? unknown : name);
}

static void replica_of(
    struct buffer *out, struct server *server, const struct node_replica *replica)
{
    begin_object(out);
    name_of(out, server, "name", replica->number);
    buffer_printf(out, ",\"role\":\"%s\",\"match\":%llu,\"local\":%s,\"faulty\":%s}",
        replica->voter ? "voter" : "learner", U(replica->match), BOOL(replica->local),
        BOOL(replica->faulty));
}

static void range_of(struct buffer *out, struct server *server, uint32_t id)
{
    struct node_range range;
    node_range_status(server->node, (uint16_t)id, &range);
    uint16_t number = node_range_leader(server->node, (uint16_t)id);
    const char *leader = number == 0 ? NULL : node_member_name(server->node, number);
    begin_object(out);
    buffer_printf(out, "\"id\":%u", id);
    text_or_null(out, "leader", leader);
    buffer_printf(out, ",\"term\":%llu,\"replicas\":[", U(range.term));
    for (uint32_t i = 0; i < range.replica_count; i++)
        replica_of(out, server, &range.replicas[i]);
    buffer_printf(out,
        "],\"applied\":%llu,\"committed\":%llu,\"catching_up\":%.3f,\"changing\":%s}",
        U(range.applied), U(range.committed), range.catching_up, BOOL(range.changing));
}

/* Absent: nothing was heard of it lately. */
static void status_load(struct buffer *out, const struct node_load *load)
{
    if (load->disk_total == 0) return;
    buffer_printf(out,
        ",\"load\":{\"commands_per_second\":%u,\"p50_us\":%u,\"p99_us\":%u,\"disk_free\":%llu,"
        "\"disk_total\":%llu,\"disk_full\":%s,\"store_bytes\":%llu",
        load->commands_per_second, load->p50_us, load->p99_us, U(load->disk_free),
        U(load->disk_total), BOOL(load->disk_free == 0), U(load->store_bytes));
    number_or_null(out, "memory_bytes", load->memory_bytes != 0, load->memory_bytes);
    buffer_printf(out, "}");
    if (load->tls_expires_s[TLS_CHAIN] == 0) return;
    buffer_printf(out, ",\"tls_expires\":{");
    for (enum tls_part part = 0; part < TLS_PARTS; part++) {
        uint32_t expires_s = load->tls_expires_s[part];
        number_or_null(out, server_tls_label(part), expires_s != 0, expires_s);
    }
    buffer_printf(out, "}");
}

static void status_standing(struct buffer *out, const struct verdict_member *member)
{
    buffer_printf(out,
        ",\"reachable\":%s,\"leaving\":%s,\"leads\":%u,\"copies\":{\"whole\":%u,\"missing\":%u}",
        BOOL(member->reachable), BOOL(member->leaving), member->leads, member->whole,
        member->missing);
    number_or_null(out, "state_seconds", member->state_s >= 0, (uint64_t)member->state_s);
    number_or_null(
        out, "repair_in_seconds", member->repair_in_s >= 0, (uint64_t)member->repair_in_s);
}

static void status_verdict(struct buffer *out, struct server *server)
{
    struct verdict verdict;
    uint64_t keys = 0;
    verdict_take(server, &verdict);
    buffer_printf(out, ",\"verdict\":{");
    text(out, "state", verdict_name(verdict.state));
    text(out, "why", verdict.why);
    text_or_null(out, "advice", verdict.advice[0] == '\0' ? NULL : verdict.advice);
    buffer_printf(out, ",\"notes\":[");
    for (uint32_t i = 0; i < verdict.note_count; i++) {
        separate(out);
        (void)!json_quote(out, bytes_of_text(verdict.notes[i])); /* `out` remembers */
    }
    buffer_printf(out, "],\"ranges_refusing\":%u,\"copies_missing\":%u}", verdict.ranges_refusing,
        verdict.copies_missing);
    bool known = verdict_cluster_keys(server, &keys);
    number_or_null(out, "cluster_keys", known, keys);
}

/* A program that does not say its version speaks the first protocol. */
static void status_program(struct buffer *out, const struct release *program)
{
    text(out, "version", program->version);
    buffer_printf(
        out, ",\"protocol\":%u", program->highest == 0 ? RELEASE_FIRST : program->highest);
}

static void status_members(struct buffer *out, struct server *server)
{
    struct node_member members[NODE_MEMBERS_MAX];
    uint32_t count = node_members(server->node, members, NODE_MEMBERS_MAX);
    if (count > NODE_MEMBERS_MAX) count = NODE_MEMBERS_MAX;
    for (uint32_t i = 0; i < count; i++) {
        const struct node_member *member = &members[i];
        begin_object(out);
        text(out, "name", member->name);
        text(out, "peer", member->peer);
        text(out, "resp", member->resp);
        text(out, "http", member->http);
        text(out, "tls_resp", member->tls_resp);
        text(out, "tls_http", member->tls_http);
        text(out, "zone", member->zone);
        buffer_printf(out, ",\"weight\":%g", member->weight / 100.0);
        text(out, "state", report_state_name(member->state));
        status_program(out, &member->program);
        struct verdict_member standing = verdict_member(server, member->number);
        status_standing(out, &standing);
        if (standing.reachable) status_load(out, &member->load);
        secret_status_member(server, member->number, out);
        buffer_printf(out, "}");
    }
}

static void status_move(struct buffer *out, struct server *server, const struct node_move *move)
{
    begin_object(out);
    buffer_printf(out, "\"range\":%u", move->range);
    name_of(out, server, "from", move->from);
    name_of(out, server, "to", move->to);
    buffer_printf(out,
        ",\"bytes_done\":%llu,\"bytes_left\":%llu,\"rate\":%llu,\"seconds\":%u,\"paused\":%s,"
        "\"repair\":%s,\"eta_seconds\":",
        U(move->bytes_done), U(move->bytes_left), U(move->rate), move->seconds, BOOL(move->paused),
        BOOL(move->repair));
    if (move->rate == 0)
        buffer_printf(out, "null}");
    else
        buffer_printf(out, "%llu}", U(move_seconds_left(move)));
}

/* The moves of the whole cluster. */
static void status_moves(struct buffer *out, struct server *server)
{
    struct node_move moves[MOVES_SHOWN];
    struct node_moving moving;
    uint32_t count = node_moves(server->node, moves, MOVES_SHOWN);
    node_moving(server->node, &moving);
    buffer_printf(out, ",\"moves\":[");
    for (uint32_t i = 0; i < count && i < MOVES_SHOWN; i++)
        status_move(out, server, &moves[i]);
    buffer_printf(out,
        "],\"move_settings\":{\"paused\":%s,\"paused_all\":%s,\"limit\":%llu,\"default\":%s,"
        "\"at_once\":%u,\"rate_now\":%llu}",
        BOOL(moving.settings.paused), BOOL(moving.settings.paused_all), U(moving.settings.rate),
        BOOL(!moving.settings.chosen), moving.settings.at_once, U(moving.rate));
    struct verdict_moves all = verdict_moves(server);
    buffer_printf(out, ",\"moves_total\":{\"copies\":%u,\"bytes_left\":%llu,\"rate\":%llu",
        all.copies, U(all.bytes_left), U(all.rate));
    number_or_null(out, "eta_seconds", all.eta_s >= 0, (uint64_t)all.eta_s);
    buffer_printf(out, "}");
}

static void status_backup(struct buffer *out, const struct server *server)
{
    int64_t at_ms = node_last_backup_ms(server->node);
    number_or_null(out, "last_backup_ms", at_ms > 0, (uint64_t)at_ms);
}

static void status_replication(struct buffer *out, struct server *server)
{
    struct node_cluster_stats stats;
    node_cluster_stats(server->node, &stats);
    buffer_printf(out,
        ",\"replication\":{\"led\":%u,\"elections\":%llu,\"leader_changes\":%llu,"
        "\"forwarded\":%llu,\"executed\":%llu,\"unknown\":%llu,\"snapshots_sent\":%llu,"
        "\"snapshots_received\":%llu,\"snapshot_bytes\":%llu,\"log_catch_ups\":%llu,"
        "\"divergences\":%llu,\"repairs\":%llu}",
        stats.led, U(stats.elections), U(stats.leader_changes), U(stats.forwarded),
        U(stats.executed), U(stats.unknown), U(stats.snapshots_sent), U(stats.snapshots_received),
        U(stats.snapshot_bytes), U(stats.log_catch_ups), U(stats.divergences), U(stats.repairs));
}

static void status_store(struct buffer *out, const struct engine_stats *engine)
{
    buffer_printf(out,
        ",\"store\":{\"file_bytes\":%llu,\"disk_bytes\":%llu,\"used_bytes\":%llu,"
        "\"map_bytes\":%llu,\"entries\":%llu",
        U(engine->kv.file_bytes), U(engine->kv.disk_bytes), U(engine->kv.used_bytes),
        U(engine->kv.map_bytes), U(engine->kv.entries));
    buffer_printf(out, ",\"compacting\":%s,\"compactions\":%llu,\"given_back_bytes\":%llu",
        BOOL(engine->compacting), U(engine->compactions), U(engine->given_bytes));
    if (engine->compaction_result != OK)
        buffer_printf(out, ",\"compaction_error\":\"%s\"", err_text(engine->compaction_result));
    buffer_printf(out, "}");
}

static void status_storage(struct buffer *out, struct server *server, const struct sample *sample)
{
    const struct engine_stats *engine = &sample->engine;
    buffer_printf(out,
        ",\"wal\":{\"last\":%llu,\"durable\":%llu,\"checkpoint\":%llu,\"bytes\":%llu,"
        "\"spare_slots\":%u,\"full\":%s}",
        U(engine->wal.last), U(engine->wal.durable), U(engine->checkpointed), U(engine->wal.bytes),
        engine->wal.slots_spare, BOOL(engine->full));
    buffer_printf(out,
        ",\"memory\":{\"rss\":%llu,\"memtable\":%llu,\"sealed\":%llu,\"limit\":%llu,"
        "\"clients\":%llu}",
        U(sample->rss), U(engine->memtable_bytes), U(engine->sealed_bytes), U(engine->memory_limit),
        U(sample->clients));
    buffer_printf(out,
        ",\"checkpoint\":{\"running\":%s,\"completed\":%llu,\"failures\":%llu,\"puts\":%llu,"
        "\"last_seconds\":%.6f,\"lag\":%llu}",
        BOOL(engine->checkpoint_running), U(engine->checkpoints), U(engine->checkpoint_failures),
        U(engine->checkpoint_puts), (double)engine->checkpoint_ns / 1e9,
        U(engine->applied - engine->checkpointed));
    status_store(out, engine);
    buffer_printf(out, ",\"disk\":{\"free\":%llu,\"total\":%llu,\"full\":%s}", U(sample->disk_free),
        U(sample->disk_total), BOOL(engine->full));
    const char *why = report_unready(server, true);
    buffer_printf(out, ",\"health\":{\"live\":true,\"ready\":%s", BOOL(why == NULL));
    text_or_null(out, "reason", why);
    buffer_printf(out, ",\"damaged\":%llu,\"scrub_rounds\":%llu}", U(engine->damaged),
        U(engine->scrub_rounds));
}

static void status_buckets(struct buffer *out, struct server *server)
{
    buffer_printf(out, ",\"keys\":%llu", U(report_all_keys(server)));
    buffer_printf(out, ",\"collections\":{\"parts\":%llu,\"chores\":%llu},\"buckets\":[",
        U(server->report.parts), U(server->report.chores));
    for (uint32_t i = 0; i < server->report.buckets; i++) {
        const char *name = node_bucket_name(server->node, (uint16_t)i);
        bool shown = server->report.keys[i] > 0 || bucket_is_listed(server->node, (uint16_t)i);
        if (name == NULL || !shown) continue;
        begin_object(out);
        text(out, "name", name);
        text(out, "mode", bucket_mode_name(node_bucket_settings(server->node, (uint16_t)i)->mode));
        buffer_printf(out, ",");
        report_bucket(server, (uint16_t)i, out);
        buffer_printf(out, "}");
    }
    buffer_printf(out, "]");
}

/* Absent: no port has TLS. */
static void status_tls(struct buffer *out, const struct server *server)
{
    static const char *const clients[] = {"unasked", "optional", "required"};
    const struct server_tls *tls = server->tls;
    if (tls == NULL) return;
    struct gate_stats stats = server_gate_stats(server);
    buffer_printf(out, ",\"tls\":{");
    text(out, "resp", tls->resp.text);
    text(out, "http", tls->http.text);
    text(out, "certificate", tls_context_name(tls->context));
    text(out, "clients", clients[tls->rules.clients]);
    buffer_printf(out,
        ",\"expires\":%lld,\"handshakes\":%llu,\"resumed\":%llu,\"failures\":%llu,\"under_way\":%"
        "u}",
        (long long)tls_context_expires_s(tls->context, TLS_CHAIN), U(stats.full + stats.resumed),
        U(stats.resumed), U(stats.failed + stats.timed_out + stats.pushed_out), stats.visitors);
}

enum err report_status(struct server *server, struct buffer *out)
{
    struct sample sample;
    sample_take(server, &sample);
    buffer_printf(out, "{");
    text(out, "node", node_name(server->node));
    text(out, "cluster_id", node_cluster_id(server->node));
    text(out, "version", release_own.version);
    buffer_printf(out, ",\"level\":%u", node_level(server->node));
    secret_status(server, out);
    status_verdict(out, server); /* before what is as of it */
    buffer_printf(out, ",\"members\":[");
    status_members(out, server);
    buffer_printf(out, "],\"ranges\":[");
    for (uint32_t id = 1; id <= node_ranges(server->node); id++)
        range_of(out, server, id);
    buffer_printf(out, "],\"meta\":");
    range_of(out, server, 0);
    text(out, "io", loop_name(server->loop));
    text(out, "log_io", server->io.disk.name);
    buffer_printf(out, ",\"uptime_seconds\":%llu", U(sample.uptime_s));
    buffer_printf(out, ",\"connections\":{\"resp\":%zu,\"http\":%u}", server->sessions.count,
        sample.http.connections);
    status_tls(out, server);
    status_moves(out, server);
    status_backup(out, server);
    status_replication(out, server);
    status_storage(out, server, &sample);
    status_buckets(out, server);
    buffer_printf(out, "}\n");
    return out->failed ? ERR_NOMEM : OK;
}
