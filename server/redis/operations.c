#include <stdlib.h>

#include "base/thread.h"
#include "commands/families.h"
#include "exec/call/stats.h"
#include "modules/acl/rights.h"
#include "modules/acl/users_news.h"
#include "modules/quota/quota.h"
#include "server/core/drain.h"
#include "server/observe/activity.h"
#include "server/observe/limit_hits.h"
#include "server/observe/shared.h"
#include "server/observe/slowlog.h"
#include "server/redis/command.h"
#include "server/redis/replicas.h"
#include "server/redis/sentinel.h"
#include "server/redis/tracking.h"
#include "server/security/audit_commands.h"

/* What operations ask of this server: time, limits, and to be counted. */

void operations_register(void)
{
    static const struct {
        const struct command *rows;
        const char *group;
    } families[] = {{commands_connection, "connection"}, {commands_server, "server"},
        {commands_sentinel, "sentinel"}, {commands_monitor, "server"}, {commands_latency, "server"},
        {commands_memory, "server"}, {commands_acl, "server"}, {commands_describe, "server"},
        {commands_cluster, "cluster"}, {commands_tracking, "connection"},
        {commands_watch, "connection"}, {commands_page, "generic"}, {commands_pause, "connection"},
        {commands_client_list, "connection"}, {commands_sync, "server"}};
    if (command_find(bytes_of_text(commands_connection->name)) != NULL) return;
    commands_register();
    for (size_t i = 0; i < sizeof families / sizeof *families; i++)
        command_table_add(families[i].rows, families[i].group);
    users_index_commands();
    module_register(&replicas_module);
    module_register(&shared_module);
    module_register(&limit_hits_module);
    module_register(&latency_module);
    module_register(&sentinel_module);
    module_register(&drain_module);
}

/* ---- statistics ---- */

/* Returns the command's statistics, with a histogram. NULL: none are kept, or there is no memory. */
static inline struct command_stats *stats_of(
    const struct server *server, const struct command *command)
{
    if (server->command_stats == NULL) return NULL;
    struct command_stats *stats = &server->command_stats[command_place(command)];
    if (stats->latency_ns == NULL) stats->latency_ns = calloc(1, sizeof *stats->latency_ns);
    return stats->latency_ns != NULL ? stats : NULL;
}

static inline void note_latency(struct server *server, const struct command *command, uint64_t ns)
{
    if (server->latency_threshold_ms != 0 && ns / 1000000 >= (uint64_t)server->latency_threshold_ms)
        latency_record(server, command, ns / 1000000);
}

static inline void count_calls(void *ctx, const struct command_count *count)
{
    struct server *server = ctx;
    struct command_stats *stats = stats_of(server, count->command);
    uint64_t each_ns = count->calls > 1 ? count->ns / count->calls : count->ns;
    server->counters.commands += count->calls;
    note_latency(server, count->command, each_ns);
    if (stats == NULL) return;
    stats->calls += count->calls;
    stats->failed += count->failed;
    stats->rejected += count->rejected;
    stats->ns += count->ns;
    if (count->calls > 0) histogram_record_times(stats->latency_ns, each_ns, count->calls);
}

static void count_each(void *ctx, const struct command *command, const uint32_t *ns, size_t calls)
{
    struct server *server = ctx;
    struct command_stats *stats = stats_of(server, command);
    uint32_t longest_ns = 0;
    server->counters.commands += calls;
    if (stats == NULL) return;
    stats->calls += calls;
    for (size_t i = 0; i < calls; i++) {
        stats->ns += ns[i];
        histogram_record(stats->latency_ns, ns[i]);
        if (ns[i] > longest_ns) longest_ns = ns[i];
    }
    note_latency(server, command, longest_ns);
}

static void count_errors(void *ctx, struct bytes word, uint32_t count)
{
    struct server *server = ctx;
    server->counters.errors += count;
    for (struct error_count *kind = server->error_counts;
         kind < server->error_counts + ERROR_WORDS_MAX; kind++) {
        if (word.size == 0 || word.size >= sizeof kind->word) return;
        if (kind->count == 0) memcpy(kind->word, word.at, word.size);
        if (!bytes_equal(bytes_of_text(kind->word), word)) continue;
        kind->count += count;
        return;
    }
}

static void count_error(struct server *server, const struct buffer *out, size_t before)
{
    count_errors(server, stats_error_word(out, before), 1);
}

static uint64_t slow_us(void *ctx)
{
    const struct server *server = ctx;
    return server->config.slowlog_us;
}

static const struct stats_sink stats_sink = {.slow_us = slow_us,
    .count = count_calls,
    .count_each = count_each,
    .count_errors = count_errors,
    .log_slow = slowlog_add};

/* ---- what operations ask of this server ---- */

static uint64_t on_turn(void *ctx)
{
    const struct server *server = ctx;
    return server->now_ns;
}

static void on_wake(void *ctx)
{
    struct server *server = ctx;
    loop_wake(server->loop);
}

/* Returns the longest reply to one command or transaction now. */
static uint64_t reply_size_max(void *ctx)
{
    const struct server *server = ctx;
    uint64_t most = server->config.output_limit;
    /* only a running command can wait */
    uint64_t room = server->op.depth > 0 ? pool_grant_max(&server->pool) : pool_room(&server->pool);
    /* another node may have to hand it over */
    if (!node_alone(server->node) && most > node_request_max(server->node))
        most = node_request_max(server->node);
    return most < room ? most : room;
}

static void on_ran(void *ctx, const struct call *call, size_t before, uint64_t spent_ns)
{
    struct server *server = ctx;
    if (server->tracking != NULL) tracking_ran(server, call);
    bool failed = stats_is_error(call->answer.out, before);
    /* what is wrapped is counted by itself; errors for other nodes' clients are counted there */
    if (command_is_of_keys(call->command) &&
        (call->command->flags & (COMMAND_WRAPS | COMMAND_NAMES)) == 0)
        buckets_ran(server, call->bucket, (call->command->flags & COMMAND_WRITE) != 0);
    if (failed && call->client->door != NULL) buckets_failed(server, call->bucket);
    if (server->activity != NULL) activity_ran(server->activity, call->command, spent_ns);
    if (call->client->recorder != NULL) {
        recorder_ran(call, before, spent_ns);
    } else {
        count_calls(server,
            &(struct command_count){
                .command = call->command, .calls = 1, .failed = failed, .ns = spent_ns});
        if (failed) count_error(server, call->answer.out, before);
        if (spent_ns / 1000 >= server->config.slowlog_us)
            slowlog_record(server, call, spent_ns / 1000);
    }
    if (!call->in_script) return;
    if (server->monitor_given != NULL) monitor_show(server, call, "lua");
    if (server->audit != NULL) audit_ran_in_script(server, call, before);
}

static void on_refused(void *ctx, const struct op_client *client, const struct command *command,
    const struct buffer *out, size_t before)
{
    if (client->recorder != NULL) {
        recorder_refused(client, command, out, before);
        return;
    }
    count_error(ctx, out, before);
    if (client->door != NULL) buckets_failed(ctx, client->bucket);
    if (command != NULL) count_calls(ctx, &(struct command_count){command, .rejected = 1});
}

static void on_relayed(
    void *ctx, const struct op_client *client, const struct buffer *out, size_t before)
{
    if (!stats_is_error(out, before)) return;
    count_error(ctx, out, before);
    buckets_failed(ctx, client->bucket);
}

/* Every refusal for lack of a right ends here. */
static void on_forbidden(void *ctx, const struct op_client *client, const struct refusal *refusal)
{
    struct server *server = ctx;
    denials_note_refusal(client, refusal);
    if (server->audit != NULL) audit_refusal(server, client, refusal);
}

static void on_user_changed(void *ctx, struct user *user, const struct acl_user *before)
{
    struct server *server = ctx;
    rights_review(&server->op, user, before);
    if (!user->deleted) return;
    sessions_drop_user(server, user);
    server->user_deleted = true;
}

void operations_open(struct server *server)
{
    operations_register();
    server->push_limits = (struct push_limits){.hard = 32 << 20, .soft = 8 << 20, .soft_s = 60};
    server->tracking_keys_max = 1000000;
    server->put_replicas = replicas_put_info;
    server->op = (struct op_host){.node = server->node,
        .forget_after_ms = server->config.forget_after_s * 1000,
        .seed = server->io.seed,
        .encodings = encoding_defaults,
        .ctx = server,
        .clock = &server->io.clock,
        .turn_ns = on_turn,
        .processor_ns = thread_processor_ns,
        .redis_version = server->config.redis_version,
        .busy_threshold_ms = server->config.busy_threshold_ms,
        .gather_limit = server->config.gather_limit,
        .script_timeout_ms = server->config.script_timeout_ms,
        .script_memory = server->config.script_memory,
        .deadline_ns = server->config.deadline_ms * UINT64_C(1000000),
        .wake = on_wake,
        .answer_max = reply_size_max,
        .pool = &server->pool,
        .limited = limit_hits_note,
        .admitted = server->config.audit_log != NULL ? audit_admitted : NULL,
        .needs_admission = audit_concerns,
        .stats = &stats_sink,
        .ran = on_ran,
        .refused = on_refused,
        .forbidden = on_forbidden,
        .denied = denials_receive,
        .relayed = on_relayed,
        .user_changed = on_user_changed,
        .has_password = auth_required(server)};
    clients_share_memory(server);
    if (users_open(&server->op) == OK) users_turn(&server->op);
    quota_turn(&server->op);
}
