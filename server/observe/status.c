#include <stdio.h>

#include "base/json_writer.h"
#include "cluster/node/backup/backup.h"
#include "cluster/node/level.h"
#include "modules/buckets/bucket.h"
#include "modules/migration/record.h"
#include "server/core/tls.h"
#include "server/observe/report_internal.h"
#include "server/observe/verdict.h"
#include "server/security/secret.h"

/* /status: the node and its ranges as JSON. */

void report_node_name(
    struct json_writer *json, const char *field, const struct node *node, uint16_t number)
{
    const char *name = node_member_name(node, number);
    char unknown[16];
    snprintf(unknown, sizeof unknown, "#%u", number);
    json_put_text(json, field, name == NULL ? unknown : name);
}

static bool has_gathered_bucket(const struct node *node, uint32_t range)
{
    for (uint16_t id = node_bucket_count(node); id-- > 0;) {
        if (node_bucket_range(node, id) == range) return true;
    }
    return false;
}

static void range_of(
    struct json_writer *json, const char *field, struct server *server, uint32_t id)
{
    struct node_range range;
    node_range_status(server->node, (uint16_t)id, &range);
    uint16_t number = node_range_leader(server->node, (uint16_t)id);
    json_begin_object(json, field);
    json_put_uint(json, "id", id);
    json_put_text(json, "leader", number == 0 ? NULL : node_member_name(server->node, number));
    json_put_uint(json, "term", range.term);
    json_begin_array(json, "replicas");
    for (uint32_t i = 0; i < range.replica_count; i++) {
        const struct node_replica *replica = &range.replicas[i];
        json_begin_object(json, NULL);
        report_node_name(json, "name", server->node, replica->number);
        json_put_text(json, "role", replica->voter && !replica->is_incoming ? "voter" : "learner");
        json_put_uint(json, "match", replica->match);
        json_put_bool(json, "local", replica->local);
        json_put_bool(json, "faulty", replica->faulty);
        json_end(json);
    }
    json_end(json);
    json_put_uint(json, "applied", range.applied);
    json_put_uint(json, "committed", range.committed);
    json_put_real(json, "catching_up", range.catching_up, 3);
    json_put_bool(json, "changing", range.changing);
    json_put_bool(json, "used", node_range_is_used(server->node, (uint16_t)id));
    json_put_bool(json, "gathered", id != META_RANGE && has_gathered_bucket(server->node, id));
    json_end(json);
}

/* Absent: nothing was heard of it lately. */
static void status_load(struct json_writer *json, const struct node_load *load)
{
    if (load->disk_total == 0) return;
    json_begin_object(json, "load");
    json_put_uint(json, "commands_per_second", load->commands_per_second);
    json_put_uint(json, "p50_us", load->p50_us);
    json_put_uint(json, "p99_us", load->p99_us);
    json_put_uint(json, "disk_free", load->disk_free);
    json_put_uint(json, "disk_total", load->disk_total);
    json_put_bool(json, "disk_full", load->disk_free == 0);
    json_put_uint(json, "store_bytes", load->store_bytes);
    json_put_uint_or_null(json, "memory_bytes", load->memory_bytes != 0, load->memory_bytes);
    json_end(json);
    if (load->tls_expires_s[TLS_CHAIN] == 0) return;
    json_begin_object(json, "tls_expires");
    for (enum tls_part part = 0; part < TLS_PARTS; part++) {
        uint32_t expires_s = load->tls_expires_s[part];
        json_put_uint_or_null(json, server_tls_label(part), expires_s != 0, expires_s);
    }
    json_end(json);
}

static void status_standing(struct json_writer *json, const struct verdict_member *member)
{
    json_put_bool(json, "reachable", member->reachable);
    json_put_bool(json, "leaving", member->leaving);
    json_put_uint(json, "leads", member->leads);
    json_begin_object(json, "copies");
    json_put_uint(json, "whole", member->whole);
    json_put_uint(json, "missing", member->missing);
    json_end(json);
    json_put_uint_or_null(json, "state_seconds", member->state_s >= 0, (uint64_t)member->state_s);
    json_put_uint_or_null(
        json, "repair_in_seconds", member->repair_in_s >= 0, (uint64_t)member->repair_in_s);
}

static void status_verdict(struct json_writer *json, struct server *server)
{
    struct verdict verdict;
    uint64_t keys = 0;
    verdict_take(server, &verdict);
    json_begin_object(json, "verdict");
    json_put_text(json, "state", verdict_name(verdict.state));
    json_put_text(json, "why", verdict.why);
    json_put_text(json, "advice", verdict.advice[0] == '\0' ? NULL : verdict.advice);
    json_begin_array(json, "notes");
    for (uint32_t i = 0; i < verdict.note_count; i++)
        json_put_text(json, NULL, verdict.notes[i]);
    json_end(json);
    json_put_uint(json, "ranges_refusing", verdict.ranges_refusing);
    json_put_uint(json, "copies_missing", verdict.copies_missing);
    json_end(json);
    bool known = verdict_cluster_keys(server, &keys);
    json_put_uint_or_null(json, "cluster_keys", known, keys);
}

static void status_members(struct json_writer *json, struct server *server)
{
    struct node_member members[NODE_MEMBERS_MAX];
    uint32_t count = node_members(server->node, members, NODE_MEMBERS_MAX);
    json_begin_array(json, "members");
    for (uint32_t i = 0; i < count && i < NODE_MEMBERS_MAX; i++) {
        const struct node_member *member = &members[i];
        const struct release *program = &member->program;
        uint32_t weight = member->weight; /* in hundredths; shown without trailing zeros */
        json_begin_object(json, NULL);
        json_put_text(json, "name", member->name);
        json_put_text(json, "peer", member->peer);
        json_put_text(json, "resp", member->resp);
        json_put_text(json, "http", member->http);
        json_put_text(json, "tls_resp", member->tls_resp);
        json_put_text(json, "tls_http", member->tls_http);
        json_put_text(json, "zone", member->zone);
        json_put_real(json, "weight", weight / 100.0, (weight % 100 != 0) + (weight % 10 != 0));
        json_put_text(json, "state", report_state_name(member->state));
        json_put_text(json, "version", program->version);
        /* a program that does not say its version speaks the first protocol */
        json_put_uint(json, "protocol", program->highest == 0 ? RELEASE_FIRST : program->highest);
        struct verdict_member standing = verdict_member(server, member->number);
        status_standing(json, &standing);
        if (standing.reachable) status_load(json, &member->load);
        secret_status_member(server, member->number, json);
        json_end(json);
    }
    json_end(json);
}

static void status_move(
    struct json_writer *json, struct server *server, const struct node_move *move)
{
    json_begin_object(json, NULL);
    json_put_uint(json, "range", move->range);
    report_node_name(json, "from", server->node, move->from);
    report_node_name(json, "to", server->node, move->to);
    json_put_uint(json, "bytes_done", move->bytes_done);
    json_put_uint(json, "bytes_left", move->bytes_left);
    json_put_uint(json, "rate", move->rate);
    json_put_uint(json, "seconds", move->seconds);
    json_put_bool(json, "paused", move->paused);
    json_put_bool(json, "repair", move->repair);
    json_put_uint_or_null(
        json, "eta_seconds", move->rate != 0, move->rate != 0 ? move_seconds_left(move) : 0);
    json_end(json);
}

/* The buckets that are being regrouped, and those whose last attempt has failed. */
static void status_regroupings(struct json_writer *json, const struct node *node, bool paused)
{
    static const char *const reasons[REGROUP_FAILURES] = {NULL,
        "it is larger than --gather-limit; the layout `together` gathers it anyway",
        "a node lacked the disk space for a second copy; free disk space, and set the layout "
        "again"};
    json_begin_array(json, "regroupings");
    for (uint16_t id = 0; id < node_bucket_count(node); id++) {
        const struct bucket_layout *layout = &node_bucket_settings(node, id)->layout;
        const char *name = node_bucket_name(node, id);
        const char *doing = layout->to_slot == SLOT_SPREAD ? "spreading" : "gathering";
        if (layout->source != 0) doing = "replacing";
        if (name == NULL || (layout->attempt == 0 && layout->failure == REGROUP_NO_FAILURE))
            continue;
        json_begin_object(json, NULL);
        json_put_text(json, "bucket", name);
        json_put_text(json, "state", layout->attempt != 0 ? doing : "failed");
        json_put_uint(json, "bytes_done", layout->copied);
        json_put_uint(json, "bytes_left",
            layout->bytes > layout->copied ? layout->bytes - layout->copied : 0);
        json_put_bool(json, "paused", paused && layout->attempt != 0 && layout->limit == 0);
        json_put_text(json, "reason", reasons[layout->failure]);
        json_end(json);
    }
    json_end(json);
}

/* The moves of the whole cluster. */
static void status_moves(struct json_writer *json, struct server *server)
{
    struct node_move moves[MOVES_SHOWN];
    struct node_moving moving;
    uint32_t count = node_moves(server->node, moves, MOVES_SHOWN);
    node_moving(server->node, &moving);
    json_begin_array(json, "moves");
    for (uint32_t i = 0; i < count && i < MOVES_SHOWN; i++)
        status_move(json, server, &moves[i]);
    json_end(json);
    status_regroupings(json, server->node, moving.settings.paused);
    json_begin_object(json, "move_settings");
    json_put_bool(json, "paused", moving.settings.paused);
    json_put_bool(json, "paused_all", moving.settings.paused_all);
    json_put_uint(json, "limit", moving.settings.rate);
    json_put_bool(json, "default", !moving.settings.chosen);
    json_put_uint(json, "at_once", moving.settings.at_once);
    json_put_uint(json, "rate_now", moving.rate);
    json_end(json);
    struct verdict_moves all = verdict_moves(server);
    json_begin_object(json, "moves_total");
    json_put_uint(json, "copies", all.copies);
    json_put_uint(json, "bytes_left", all.bytes_left);
    json_put_uint(json, "rate", all.rate);
    json_put_uint_or_null(json, "eta_seconds", all.eta_s >= 0, (uint64_t)all.eta_s);
    json_end(json);
}

static void status_migration(struct json_writer *json, struct server *server)
{
    static const char *const phases[MIGRATION_PHASES] = {"", "importing", "copying", "following"};
    struct migration migration;
    if (!migration_observe(server->node, &migration)) return;
    json_begin_object(json, "migration");
    json_put_text(json, "state", phases[migration.phase]);
    json_put_string(json, "source", migration.source);
    json_put_bool(json, "running", migration.running);
    json_put_uint(json, "lag_bytes", migration.lag_bytes);
    json_put_uint(json, "lag_ms", migration.lag_ms);
    json_begin_array(json, "locked_buckets");
    for (uint16_t database = 0; database < DATABASES_MAX; database++) {
        if (bucket_set_has(&migration.locked, database)) json_put_uint(json, NULL, database);
    }
    json_end(json);
    json_end(json);
}

static void status_replication(struct json_writer *json, struct server *server)
{
    struct node_cluster_stats stats;
    node_cluster_stats(server->node, &stats);
    json_begin_object(json, "replication");
    json_put_uint(json, "led", stats.led);
    json_put_uint(json, "elections", stats.elections);
    json_put_uint(json, "leader_changes", stats.leader_changes);
    json_put_uint(json, "forwarded", stats.forwarded);
    json_put_uint(json, "executed", stats.executed);
    json_put_uint(json, "unknown", stats.unknown);
    json_put_uint(json, "snapshots_sent", stats.snapshots_sent);
    json_put_uint(json, "snapshots_received", stats.snapshots_received);
    json_put_uint(json, "snapshot_bytes", stats.snapshot_bytes);
    json_put_uint(json, "log_catch_ups", stats.log_catch_ups);
    json_put_uint(json, "divergences", stats.divergences);
    json_put_uint(json, "repairs", stats.repairs);
    json_end(json);
}

static void status_store(struct json_writer *json, const struct engine_stats *engine)
{
    json_begin_object(json, "store");
    json_put_uint(json, "file_bytes", engine->kv.file_bytes);
    json_put_uint(json, "disk_bytes", engine->kv.disk_bytes);
    json_put_uint(json, "used_bytes", engine->kv.used_bytes);
    json_put_uint(json, "map_bytes", engine->kv.map_bytes);
    json_put_uint(json, "entries", engine->kv.entries);
    json_put_bool(json, "compacting", engine->compacting);
    json_put_uint(json, "compactions", engine->compactions);
    json_put_uint(json, "given_back_bytes", engine->given_bytes);
    if (engine->compaction_result != OK)
        json_put_text(json, "compaction_error", err_text(engine->compaction_result));
    json_end(json);
}

static void status_storage(
    struct json_writer *json, struct server *server, const struct sample *sample)
{
    const struct engine_stats *engine = &sample->engine;
    json_begin_object(json, "wal");
    json_put_uint(json, "last", engine->wal.last);
    json_put_uint(json, "durable", engine->wal.durable);
    json_put_uint(json, "checkpoint", engine->checkpointed);
    json_put_uint(json, "bytes", engine->wal.bytes);
    json_put_uint(json, "spare_slots", engine->wal.slots_spare);
    json_put_bool(json, "full", engine->full);
    json_end(json);
    json_begin_object(json, "memory");
    json_put_uint(json, "rss", sample->rss);
    json_put_uint(json, "own", sample->own_memory);
    json_put_uint(json, "page_cache", sample->page_cache);
    json_put_uint(json, "memtable", engine->memtable_bytes);
    json_put_uint(json, "sealed", engine->sealed_bytes);
    json_put_uint(json, "limit", engine->memory_limit);
    json_put_uint(json, "clients", sample->clients);
    json_end(json);
    json_begin_object(json, "checkpoint");
    json_put_bool(json, "running", engine->checkpoint_running);
    json_put_uint(json, "completed", engine->checkpoints);
    json_put_uint(json, "failures", engine->checkpoint_failures);
    json_put_uint(json, "puts", engine->checkpoint_puts);
    json_put_real(json, "last_seconds", (double)engine->checkpoint_ns / 1e9, 6);
    json_put_uint(json, "lag", engine->applied - engine->checkpointed);
    json_end(json);
    json_begin_object(json, "merge");
    json_put_uint(json, "runs", engine->runs);
    json_put_uint(json, "run_bytes", engine->run_bytes);
    json_put_uint(json, "index_bytes", engine->run_index_bytes);
    json_put_uint(json, "merged", engine->merged);
    json_put_uint(json, "backlog", engine->merge_backlog);
    json_end(json);
    status_store(json, engine);
    json_begin_object(json, "disk");
    json_put_uint(json, "free", sample->disk_free);
    json_put_uint(json, "total", sample->disk_total);
    json_put_bool(json, "full", engine->full);
    json_end(json);
    const char *why = report_unready(server, true);
    json_begin_object(json, "health");
    json_put_bool(json, "live", true);
    json_put_bool(json, "ready", why == NULL);
    json_put_text(json, "reason", why);
    json_put_uint(json, "damaged", engine->damaged);
    json_put_uint(json, "scrub_rounds", engine->scrub_rounds);
    json_end(json);
}

static void status_buckets(struct json_writer *json, struct server *server)
{
    json_put_uint(json, "keys", report_all_keys(server));
    json_begin_object(json, "collections");
    json_put_uint(json, "parts", server->report.parts);
    json_put_uint(json, "chores", server->report.chores);
    json_end(json);
    json_begin_array(json, "buckets");
    for (uint32_t i = 0; i < server->report.buckets; i++) {
        const char *name = node_bucket_name(server->node, (uint16_t)i);
        bool shown = server->report.keys[i] > 0 || bucket_is_listed(server->node, (uint16_t)i);
        if (name == NULL || !shown) continue;
        json_begin_object(json, NULL);
        json_put_text(json, "name", name);
        json_put_text(
            json, "mode", bucket_mode_name(node_bucket_settings(server->node, (uint16_t)i)->mode));
        report_bucket(server, (uint16_t)i, json);
        json_end(json);
    }
    json_end(json);
}

/* Absent: no port has TLS. */
static void status_tls(struct json_writer *json, const struct server *server)
{
    static const char *const clients[] = {"unasked", "optional", "required"};
    const struct server_tls *tls = server->tls;
    if (tls == NULL) return;
    struct gate_stats stats = server_gate_stats(server);
    json_begin_object(json, "tls");
    json_put_text(json, "resp", tls->resp.text);
    json_put_text(json, "http", tls->http.text);
    json_put_text(json, "certificate", tls_context_name(tls->context));
    json_put_text(json, "clients", clients[tls->rules.clients]);
    json_put_int(json, "expires", tls_context_expires_s(tls->context, TLS_CHAIN));
    json_put_uint(json, "handshakes", stats.full + stats.resumed);
    json_put_uint(json, "resumed", stats.resumed);
    json_put_uint(json, "failures", stats.failed + stats.timed_out + stats.pushed_out);
    json_put_uint(json, "under_way", stats.visitors);
    json_end(json);
}

void report_status_members(struct server *server, struct json_writer *json)
{
    struct sample sample;
    sample_take(server, &sample);
    json_put_text(json, "node", node_name(server->node));
    json_put_text(json, "cluster_id", node_cluster_id(server->node));
    json_put_text(json, "version", release_own.version);
    json_put_uint(json, "level", node_level(server->node));
    secret_status(server, json);
    status_verdict(json, server); /* before what is as of it */
    status_members(json, server);
    json_begin_array(json, "ranges");
    for (uint32_t id = 1; id <= node_ranges(server->node); id++)
        range_of(json, NULL, server, id);
    json_end(json);
    range_of(json, "meta", server, 0);
    json_put_text(json, "resp", server->resp_text);
    json_put_text(json, "http", server->http_text);
    json_put_text(json, "io", loop_name(server->loop));
    json_put_text(json, "log_io", log_io_name(server->wal_mode));
    json_put_uint(json, "uptime_seconds", sample.uptime_s);
    json_begin_object(json, "connections");
    json_put_uint(json, "resp", server->sessions.count);
    json_put_uint(json, "http", server->http_stats.connections);
    json_end(json);
    status_tls(json, server);
    status_moves(json, server);
    int64_t backup_ms = node_last_backup_ms(server->node);
    json_put_uint_or_null(json, "last_backup_ms", backup_ms > 0, (uint64_t)backup_ms);
    int64_t oldest_ms = node_oldest_backup_ms(server->node);
    json_put_uint_or_null(json, "oldest_backup_ms", oldest_ms > 0, (uint64_t)oldest_ms);
    int64_t age_ms = node_restorable_age_ms(server->node);
    if (age_ms >= 0) json_put_uint(json, "backup_restorable_age_ms", (uint64_t)age_ms);
    status_migration(json, server);
    status_replication(json, server);
    status_storage(json, server, &sample);
    status_buckets(json, server);
}

enum err report_status(struct server *server, struct buffer *out)
{
    struct json_writer json = json_begin_document(out);
    report_status_members(server, &json);
    return json_end_document(&json);
}
