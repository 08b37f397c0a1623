#define _GNU_SOURCE
#include "cluster/node/level.h"
#include "modules/search/search.h"
#include "server/core/tls.h"
#include "server/redis/command.h"
#include "server/redis/config_tls.h"
#include "server/redis/replicas.h"
#include "server/redis/sentinel.h"
#include "server/redis/tracking.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "exec/call/mode.h"
#include "modules/acl/rights.h"
#include "modules/acl/users.h"
#include "modules/acl/users_requests.h"
#include "modules/buckets/quota_requests.h"
#include "modules/pubsub/messages.h"
#include "modules/quota/quota.h"
#include "modules/quota/syntax.h"
#include "resp/glob.h"
#include "server/observe/settings.h"
#include "server/observe/shared.h"
#include "server/observe/slowlog.h"
#include "types/hll.h"

/* The server itself: INFO, CONFIG, SLOWLOG and what little else Redis's tools ask for. */

/* CONFIG. A parameter of Redis is here if the program has it, or if clients and benchmarks ask for it and
 * there is one true answer; behind them come the node's settings under their own names. Setting one that cannot change
 * to what it is anyway is accepted, for scripts that do so to be sure. */

struct parameter {
    const char *name;
    const char *text; /* its value; or NULL and: */
    int64_t number;
    void (*set)(struct server *server, int64_t value); /* NULL: not while running */
    int64_t least, most;
    int64_t *place; /* instead of `set`: it is nothing but this number */
    const void *field; /* that `set` writes, if that may be for all members */
    /* Instead of both, of a text. Returns why it cannot be `value`, or NULL; and only then `sets` it. */
    const char *(*take)(struct call *call, struct bytes value, bool sets);
    char room[96]; /* for a `text` that is NULL although it has a take() */
    struct setting *setting; /* instead of all these */
    char *const *tls_path; /* of a TLS file: the field of server.config that holds its path */
    bool of_quota; /* set_quota() sets it */
    const char *flag; /* that changes it at a start */
};

enum { REDIS_PARAMETERS = 49, PARAMETERS = REDIS_PARAMETERS + SETTINGS_MAX };

static void set_slowlog_us(struct server *server, int64_t value)
{
    server->config.slowlog_us = value < 0 ? UINT64_MAX : (uint64_t)value;
}

static void set_slowlog_max(struct server *server, int64_t value)
{
    server->config.slowlog_max = (uint32_t)value;
    slowlog_trim(server, server->config.slowlog_max);
}

static void set_timeout(struct server *server, int64_t value)
{
    server->config.idle_timeout_s = (uint32_t)value;
}

static const char *take_classes(struct call *call, struct bytes value, bool sets)
{
    uint32_t classes;
    if (!classes_parse(value, &classes)) return CLASSES_REFUSAL;
    if (op_messages(call->host) == NULL) return "out of memory";
    if (classes != 0 && node_level(call->node) < LEVEL_PROGRAMS)
        return "keyspace events cannot be used until all members run a version that has channels; "
               "upgrade the others";
    if (sets) client_set_classes(call->client, classes);
    return NULL;
}

static struct parameter classes_parameter(const struct server *server)
{
    struct parameter parameter = {"notify-keyspace-events", .take = take_classes};
    const struct messages *messages = messages_of(&server->op);
    if (messages != NULL) classes_text(messages->classes, parameter.room);
    return parameter;
}

static bool next_amount(struct bytes *rest, uint64_t *amount_out)
{
    struct bytes word;
    return config_next_word(rest, &word) && quota_number(word, amount_out);
}

/* Those of other classes are taken and have no effect: their output is bounded anyway, or there are no such clients. */
static const char *take_push_limits(struct call *call, struct bytes value, bool sets)
{
    size_t words = 0;
    for (struct bytes rest = value, word; config_next_word(&rest, &word);)
        words++;
    if (words % 4 != 0) return "Wrong number of arguments in buffer limit configuration.";
    for (struct bytes class; config_next_word(&value, &class);) {
        struct push_limits limits;
        bool pubsub = argument_is(class, "pubsub");
        if (!pubsub && !argument_is(class, "normal") && !argument_is(class, "replica") &&
            !argument_is(class, "slave"))
            return "Invalid client class specified in buffer limit configuration.";
        if (!next_amount(&value, &limits.hard) || !next_amount(&value, &limits.soft) ||
            !next_amount(&value, &limits.soft_s))
            return "Error in hard, soft or soft_seconds setting in buffer limit configuration.";
        if (sets && pubsub) call_server(call)->push_limits = limits;
    }
    return NULL;
}

static struct parameter push_limits_parameter(const struct push_limits *limits)
{
    struct parameter parameter = {"client-output-buffer-limit", .take = take_push_limits};
    snprintf(parameter.room, sizeof parameter.room,
        "normal 0 0 0 slave 0 0 0 pubsub %llu %llu %llu", (unsigned long long)limits->hard,
        (unsigned long long)limits->soft, (unsigned long long)limits->soft_s);
    return parameter;
}

static const char *take_pubsub_default(struct call *call, struct bytes value, bool sets)
{
    bool all = argument_is(value, "allchannels");
    if (!all && !argument_is(value, "resetchannels"))
        return "argument(s) must be one of the following: allchannels, resetchannels";
    if (sets) call->host->users->all_channels = all;
    return NULL;
}

static void set_denials_kept(struct server *server, int64_t value)
{
    server->op.users->denials.most = value;
    denials_trim(&server->op.users->denials, (uint64_t)value);
}

static void set_tracking_keys(struct server *server, int64_t value)
{
    server->tracking_keys_max = value;
    tracking_trim(server);
}

static struct parameter parameter_at(const char *name, int64_t *place, int64_t least, int64_t most)
{
    return (struct parameter){name, .number = *place, .least = least, .most = most, .place = place};
}

/* An import goes by this. Pages add about a ninth to a value. */
static uint32_t storable_value_max(const struct server *server)
{
    size_t most = node_txn_limit(server->node) * 8 / 9;
    if (node_level(server->node) < LEVEL_LARGE) return VALUE_SIZE_MAX;
    return (uint32_t)share_within(most, 0, server->pool.shares.value);
}

static void set_busy_threshold(struct server *server, int64_t value)
{
    server->config.busy_threshold_ms = value < UINT32_MAX ? (uint32_t)value : UINT32_MAX;
    server->op.busy_threshold_ms = server->config.busy_threshold_ms;
}

static struct parameter busy_threshold(const struct server *server, const char *name)
{
    return (struct parameter){name, .number = server->config.busy_threshold_ms,
        .set = set_busy_threshold, .most = INT64_MAX, .field = &server->config.busy_threshold_ms};
}

/* Redis' name for a setting that takes the same values. */
static struct parameter setting_parameter(
    const struct server *server, const char *name, const char *own_name)
{
    return (struct parameter){name, .setting = settings_find(server->config.settings, own_name)};
}

/* Redis' words beside ours; the first for one of ours is what it is shown as. */
static const char *const log_levels[][2] = {{"debug", "debug"}, {"notice", "info"},
    {"verbose", "info"}, {"warning", "warn"}, {"error", "error"}, {"nothing", "error"},
    {"info", "info"}, {"warn", "warn"}};
enum { LOG_WORDS = sizeof log_levels / sizeof *log_levels };

static const char *take_log_level(struct call *call, struct bytes value, bool sets)
{
    struct server *server = call_server(call);
    struct setting *setting = settings_find(server->config.settings, "log-level");
    char room[SETTING_ROOM];
    size_t i = 0;
    if (setting == NULL) return "can't set immutable config";
    while (i < LOG_WORDS && !argument_is(value, log_levels[i][0]))
        i++;
    if (i == LOG_WORDS)
        return "argument(s) must be one of the following: debug, verbose, notice, warning, nothing";
    struct bytes own = bytes_of_text(log_levels[i][1]);
    if (!sets) return setting_refusal(server, setting, own, room) != NULL ? "out of memory" : NULL;
    setting_change(server, setting, own);
    return NULL;
}

static struct parameter log_level_parameter(const struct server_config *config)
{
    size_t i = 0;
    while (config->log_level != NULL && strcmp(log_levels[i][1], config->log_level) != 0)
        i++;
    return (struct parameter){"loglevel", log_levels[i][0], .take = take_log_level};
}

/* maxmemory and its policy are the quota of the selected bucket: range 0 sets them, after all other parameters. */

/* What a bucket without a quota has anyway is set without asking anybody, in any mode and in a transaction. */
static bool changes_quota(const struct call *call, const struct quota_wish *wish)
{
    return quota_is_set(&wish->quota) ||
        (wish->given != 0 && quota_figures(call->host, call->bucket).quota.serial != 0);
}

/* A quota refuses or evicts the keys of all users of its bucket. */
static bool may_set_quota(const struct call *call)
{
    struct answer_failure failure;
    struct bytes bucket = sight_bucket(call->node, call->bucket);
    const struct bytes argv[] = {bytes_of_text("bucket"), bytes_of_text("set"), bucket};
    struct attempt attempt = {
        .command = command_find(bytes_of_text("bucket|set")), .argc = 3, .argv = argv};
    return rights_demand(call->client, &attempt, &failure);
}

static const char *quota_refusal_of(struct call *call, const char *name, struct bytes value)
{
    struct quota_wish wish = {0};
    const char *refusal = quota_wish_take(&wish, bytes_of_text(name), value);
    if (refusal != NULL || !changes_quota(call, &wish)) return refusal;
    if (call->in_exec) return "a quota cannot be changed inside a transaction";
    if (node_bucket_state(call->node, call->bucket, call->client->generation) != NODE_BUCKET_THERE)
        return BUCKET_GONE_TEXT;
    if (!may_set_quota(call)) return "this user has no permissions to BUCKET SET this bucket";
    if (!bucket_has(call->node, call->bucket, MODE_QUOTAS)) return QUOTA_NEEDS_LEADER;
    return node_level(call->node) < LEVEL_USERS ? QUOTA_NEEDS_LEVEL : NULL;
}

/* Answers a CONFIG SET whose arguments are sound. */
static void set_quota(struct call *call, bool is_shared)
{
    struct quota_wish wish = {0};
    for (uint32_t i = 2; i < call->argc; i += 2)
        (void)quota_wish_take(&wish, call->argv[i], call->argv[i + 1]);
    if (changes_quota(call, &wish))
        quota_change_for(call, bytes_of_text(node_bucket_name(call->node, call->bucket)), &wish);
    else
        (is_shared ? shared_reply_ok : reply_ok)(call);
}

static void redis_parameters_take(struct call *call, struct parameter out[REDIS_PARAMETERS])
{
    struct server *server = call_server(call);
    struct bucket_quota quota = quota_figures(call->host, call->bucket).quota;
    struct encoding_limits *limits = &server->op.encodings;
    const struct server_config *config = &server->config;
    const char *colon = strrchr(server->resp_text, ':');
    const char *tls_colon = server->tls == NULL ? NULL : strrchr(server->tls->resp.text, ':');
    const struct parameter all[] = {
        {"acl-pubsub-default",
            .text = server->op.users->all_channels ? "allchannels" : "resetchannels",
            .take = take_pubsub_default},
        {"acllog-max-len", .number = server->op.users->denials.most, .set = set_denials_kept,
            .most = DENIALS_KEPT_MAX},
        {"appendfsync", .text = "always"},
        {"appendonly", .text = "yes"},
        busy_threshold(server, "busy-reply-threshold"),
        push_limits_parameter(&server->push_limits),
        {"cluster-enabled", .text = config->redis_cluster == REDIS_CLUSTER_YES ? "yes" : "no"},
        {"dir", .text = config->data == NULL ? "" : config->data, .flag = "--data DIR"},
        parameter_at("hash-max-listpack-entries", &limits->hash_entries, 0, INT64_MAX),
        parameter_at("hash-max-listpack-value", &limits->hash_value, 0, INT64_MAX),
        parameter_at("hash-max-ziplist-entries", &limits->hash_entries, 0, INT64_MAX),
        parameter_at("hash-max-ziplist-value", &limits->hash_value, 0, INT64_MAX),
        {"hll-sparse-max-bytes", .number = HLL_SPARSE_MAX},
        parameter_at("latency-monitor-threshold", &server->latency_threshold_ms, 0, INT64_MAX),
        {"latency-tracking", .text = "yes"},
        parameter_at("list-compress-depth", &limits->list_compress_depth, 0, INT32_MAX),
        parameter_at("list-max-listpack-size", &limits->list_size, INT32_MIN, INT32_MAX),
        parameter_at("list-max-ziplist-size", &limits->list_size, INT32_MIN, INT32_MAX),
        log_level_parameter(config),
        busy_threshold(server, "lua-time-limit"),
        setting_parameter(server, "maxclients", "connections"),
        {"maxmemory", .number = (int64_t)quota.most.of[QUOTA_BYTES], .of_quota = true},
        setting_parameter(server, "maxmemory-clients", "client-memory"),
        {"maxmemory-policy", .text = quota_policy_name(quota.policy), .of_quota = true},
        classes_parameter(server),
        {"port", .text = colon == NULL ? "0" : colon + 1, .flag = "--listen HOST:PORT"},
        {"proto-max-bulk-len", .number = storable_value_max(server)},
        {"replica-read-only", .text = "yes"},
        {"save", .text = ""},
        parameter_at("set-max-intset-entries", &limits->set_integers, 0, INT64_MAX),
        parameter_at("set-max-listpack-entries", &limits->set_entries, 0, INT64_MAX),
        parameter_at("set-max-listpack-value", &limits->set_value, 0, INT64_MAX),
        {"slowlog-log-slower-than",
            .number = config->slowlog_us > INT64_MAX ? -1 : (int64_t)config->slowlog_us,
            .set = set_slowlog_us, .least = -1, .most = INT64_MAX},
        {"slowlog-max-len", .number = config->slowlog_max, .set = set_slowlog_max,
            .most = UINT32_MAX},
        parameter_at("stream-node-max-bytes", &limits->stream_bytes, 0, INT64_MAX),
        parameter_at("stream-node-max-entries", &limits->stream_entries, 0, INT64_MAX),
        {"timeout", .number = config->idle_timeout_s, .set = set_timeout, .most = INT32_MAX},
        {"tls-auth-clients", .text = config_tls_clients(server), .take = config_tls_take_clients},
        {"tls-ca-cert-file", .tls_path = &config->tls_ca},
        {"tls-cert-file", .tls_path = &config->tls_cert},
        {"tls-key-file", .tls_path = &config->tls_key},
        {"tls-port", .text = tls_colon == NULL ? "0" : tls_colon + 1,
            .flag = "--tls-listen HOST:PORT"},
        {"tls-prefer-server-ciphers", .text = "yes"},
        {"tls-protocols", .text = config_tls_protocols(server), .take = config_tls_take_protocols},
        {"tracking-table-max-keys", .number = server->tracking_keys_max, .set = set_tracking_keys,
            .most = INT64_MAX},
        parameter_at("zset-max-listpack-entries", &limits->zset_entries, 0, INT64_MAX),
        parameter_at("zset-max-listpack-value", &limits->zset_value, 0, INT64_MAX),
        parameter_at("zset-max-ziplist-entries", &limits->zset_entries, 0, INT64_MAX),
        parameter_at("zset-max-ziplist-value", &limits->zset_value, 0, INT64_MAX),
    };
    _Static_assert(sizeof all == REDIS_PARAMETERS * sizeof *all, "REDIS_PARAMETERS counts them");
    memcpy(out, all, sizeof all);
}

/* Fills in all parameters with their present values; returns how many there are. */
static size_t parameters_take(struct call *call, struct parameter out[PARAMETERS])
{
    const struct settings *settings = call_server(call)->config.settings;
    size_t count = REDIS_PARAMETERS;
    redis_parameters_take(call, out);
    for (uint32_t i = 0; settings != NULL && i < settings->count; i++) {
        struct setting *setting = &settings->rows[i];
        /* Redis has parameters of these names */
        if (option_word("notify-keyspace-events|busy-reply-threshold", setting->spec->name) < 0)
            out[count++] = (struct parameter){setting->spec->name, .setting = setting};
    }
    return count;
}

/* Returns the parameter's present value. NULL: it is not shown. */
static const char *parameter_text(
    struct call *call, const struct parameter *parameter, char room[SETTING_ROOM])
{
    if (parameter->setting != NULL) {
        return setting_text(call_server(call), parameter->setting, room);
    }
    if (parameter->tls_path != NULL)
        return *parameter->tls_path == NULL ? "" : *parameter->tls_path;
    if (parameter->text != NULL) return parameter->text;
    if (parameter->take != NULL) return parameter->room;
    snprintf(room, SETTING_ROOM, "%lld", (long long)parameter->number);
    return room;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(((const struct parameter *)a)->name, ((const struct parameter *)b)->name);
}

static void run_config_get(struct call *call)
{
    struct bytes names[PARAMETERS] = {{0}}; /* a name given whole is shown as it was spelled */
    uint64_t count = 0, work = 0;
    char room[SETTING_ROOM];
    struct parameter parameters[PARAMETERS];
    size_t known = parameters_take(call, parameters);
    qsort(parameters, known, sizeof *parameters, compare_names);
    for (size_t i = 0; i < known; i++) {
        struct bytes name = bytes_of_text(parameters[i].name);
        for (uint32_t k = 2; k < call->argc && names[i].size == 0; k++) {
            if (work > GLOB_WORK_MAX) {
                reply_error(call, "the patterns take too long to match");
                return;
            }
            if (argument_is(call->argv[k], parameters[i].name)) {
                names[i] = call->argv[k];
            } else if (glob_match(call->argv[k], name, true, &work)) {
                names[i] = name;
            }
        }
        if (names[i].size > 0 && parameter_text(call, &parameters[i], room) == NULL)
            names[i].size = 0;
        count += names[i].size > 0;
    }
    answer_map(&call->answer, count);
    for (size_t i = 0; i < known; i++) {
        if (names[i].size == 0) continue;
        answer_bytes(&call->answer, names[i]);
        answer_text(&call->answer, parameter_text(call, &parameters[i], room));
    }
}

/* Returns why it cannot become `value`; NULL: it can, and a number is noted in the parameter. */
static const char *parameter_refusal(
    struct call *call, struct parameter *parameter, struct bytes value, char room[SETTING_ROOM])
{
    if (parameter->setting != NULL)
        return setting_refusal(call_server(call), parameter->setting, value, room);
    if (parameter->tls_path != NULL)
        return config_tls_take_path(call_server(call), *parameter->tls_path, value, false);
    if (parameter->of_quota) return quota_refusal_of(call, parameter->name, value);
    if (parameter->take != NULL) return parameter->take(call, value, false);
    if (parameter->set == NULL && parameter->place == NULL) {
        if (bytes_equal(bytes_of_text(parameter_text(call, parameter, room)), value)) return NULL;
        if (parameter->flag == NULL) return "can't set immutable config";
        snprintf(room, SETTING_ROOM, "can't set immutable config; restart the node with %s",
            parameter->flag);
        return room;
    }
    if (!bytes_integer(value, &parameter->number))
        return "argument couldn't be parsed into an integer";
    if (parameter->number < parameter->least || parameter->number > parameter->most) {
        snprintf(room, SETTING_ROOM, "argument must be between %lld and %lld inclusive",
            (long long)parameter->least, (long long)parameter->most);
        return room;
    }
    return NULL;
}

/* As in Redis it is the one password of `default` from then on; and like any change of a user it is stored, for all
 * nodes. */
static void set_password(struct call *call, struct bytes password)
{
    char hashed[1 + 2 * ACL_DIGEST_SIZE + 1] = "#";
    struct acl_digest digest = acl_digest_of(password);
    bytes_hex(bytes_of(digest.at, sizeof digest.at), hashed + 1);
    struct bytes rules[] = {bytes_of_text("resetpass"),
        password.size > 0 ? bytes_of(hashed, sizeof hashed - 1) : bytes_of_text("nopass")};
    const char *refusal = call->argc != 4 ? "it must be set in a CONFIG SET of its own"
        : password.size == 0 && auth_required(call_server(call))
        ? "this node has a password in its settings, which no command can remove"
        : NULL;
    if (refusal != NULL) {
        reply_error(
            call, "CONFIG SET failed (possibly related to argument 'requirepass') - %s", refusal);
        return;
    }
    users_set(call,
        &(struct acl_change){.name = bytes_of_text(ACL_DEFAULT_NAME), .count = 2, .rules = rules});
}

/* Returns where the server keeps the parameter, or NULL. */
static const void *field_of(const struct server *server, const struct parameter *parameter)
{
    if (parameter->setting == NULL)
        return parameter->place != NULL ? parameter->place : parameter->field;
    size_t offset = parameter->setting->spec->offset;
    return offset < sizeof server->config ? (const uint8_t *)&server->config + offset : NULL;
}

static void run_config_set(struct call *call)
{
    /* first all are checked, then all are set: a command that fails has changed nothing */
    struct parameter parameters[PARAMETERS];
    uint32_t chosen[PARAMETERS] = {0}; /* the argument that has its value */
    size_t known = parameters_take(call, parameters);
    if (call->argc % 2 != 0) {
        reply_syntax_error(call);
        return;
    }
    for (uint32_t i = 2; i < call->argc; i += 2) {
        struct bytes name = call->argv[i];
        char room[SETTING_ROOM];
        size_t at = 0;
        if (argument_is(name, "requirepass")) {
            set_password(call, call->argv[i + 1]);
            return;
        }
        while (at < known && !argument_is(name, parameters[at].name))
            at++;
        if (at == known) {
            reply_error(call, "Unknown option or number of arguments for CONFIG SET - '%.*s'",
                QUOTED(name));
            return;
        }
        const char *refusal = chosen[at] != 0
            ? "duplicate parameter"
            : parameter_refusal(call, &parameters[at], call->argv[i + 1], room);
        if (refusal != NULL) {
            reply_error(call, "CONFIG SET failed (possibly related to argument '%s') - %s",
                parameters[at].name, refusal);
            return;
        }
        chosen[at] = i + 1;
    }
    bool is_shared = false;
    for (size_t i = 0; i < known; i++) {
        if (chosen[i] == 0) continue;
        const struct parameter *parameter = &parameters[i];
        struct bytes value = call->argv[chosen[i]];
        if (parameter->setting != NULL)
            setting_change(call_server(call), parameter->setting, value);
        if (parameter->place != NULL) *parameter->place = parameter->number;
        if (parameter->set != NULL) parameter->set(call_server(call), parameter->number);
        if (parameter->take != NULL) (void)parameter->take(call, value, true);
        if (parameter->tls_path != NULL)
            (void)config_tls_take_path(call_server(call), *parameter->tls_path, value, true);
        is_shared |= shared_note_setting(call_server(call), field_of(call_server(call), parameter));
    }
    set_quota(call, is_shared);
}

static void run_config_rewrite(struct call *call)
{
    reply_error(call,
        "changes by CONFIG SET are not stored; to keep one, put it into the "
        "configuration file, or give it as a flag at the next start");
}

static void run_config_resetstat(struct call *call)
{
    struct server *server = call_server(call);
    uint32_t count;
    (void)command_table(&count);
    server->counters = (struct server_counters){0};
    memset(server->error_counts, 0, sizeof server->error_counts);
    memset(server->op.users->denials.counts, 0, sizeof server->op.users->denials.counts);
    server->op.keys_found = server->op.keys_missed = server->op.throttled = 0;
    shared_reset_counts(server);
    for (uint32_t i = 0; server->command_stats != NULL && i < count; i++) {
        struct command_stats *stats = &server->command_stats[i];
        stats->calls = stats->failed = stats->rejected = stats->ns = 0;
        if (stats->latency_ns != NULL) histogram_reset(stats->latency_ns);
    }
    reply_ok(call);
}

/* INFO, TIME, ROLE, WAIT, DEBUG */

static void run_info(struct call *call)
{
    struct buffer text = {0};
    enum err err = report_info(call_server(call), call, &text);
    if (err == OK && call->client->is_sentinel) err = sentinel_add_info(call, &text);
    if (err == ERR_AGAIN) {
        call->retry = RETRY_METADATA;
    } else if (err == OK) {
        answer_verbatim(&call->answer, buffer_view(&text));
    } else {
        reply_error(call, "the report cannot be made: %s", err_text(err));
    }
    buffer_deinit(&text);
}

static void run_role(struct call *call)
{
    if (call->client->is_sentinel) {
        sentinel_reply_role(call);
        return;
    }
    replicas_answer_role(call);
}

/* The last argument of WAIT and WAITAOF. */
static bool wait_timeout_argument(struct call *call, int64_t *ms_out)
{
    if (!bounded_argument(call, call->argv[call->argc - 1], INT64_MIN, INT64_MAX,
            "timeout is not an integer or out of range", ms_out))
        return false;
    if (*ms_out < 0) reply_error(call, "timeout is negative");
    return *ms_out >= 0;
}

static void run_wait(struct call *call)
{
    int64_t replicas, timeout_ms;
    if (integer_argument(call, call->argv[1], &replicas) &&
        wait_timeout_argument(call, &timeout_ms))
        replicas_wait(call, replicas, timeout_ms, false);
}

static void run_waitaof(struct call *call)
{
    int64_t local, replicas, timeout_ms;
    if (bounded_argument(call, call->argv[1], 0, 1, NULL, &local) &&
        count_argument(call, call->argv[2], &replicas) && wait_timeout_argument(call, &timeout_ms))
        replicas_wait(call, replicas, timeout_ms, true);
}

static void run_lastsave(struct call *call)
{
    answer_integer(&call->answer, report_saved_s(call_server(call)));
}

/* Every acknowledged write is on disk, so a save has nothing to write. Clients poll until LASTSAVE changes: a save in
 * the second that it shows already counts for the next second. */
static void note_save(struct server *server)
{
    struct engine_stats stats;
    engine_stats(node_engine(server->node), &stats);
    int64_t now_s = report_wall_s(server, server_clock_ns(server));
    server->saves = (struct saves){.count = server->saves.count + 1,
        .last_s = now_s + (report_saved_s(server) == now_s),
        .applied = stats.applied};
}

static void run_save(struct call *call)
{
    note_save(call_server(call));
    reply_ok(call);
}

static void run_bgsave(struct call *call)
{
    if (call->argc == 2 && argument_is(call->argv[1], "cancel")) {
        reply_error(call, "Background saving is currently not in progress or scheduled");
    } else if (call->argc > 2 || (call->argc == 2 && !argument_is(call->argv[1], "schedule"))) {
        reply_syntax_error(call);
    } else {
        note_save(call_server(call));
        answer_status(&call->answer,
            call->in_exec ? "Background saving scheduled" : "Background saving started");
    }
}

static void run_shutdown(struct call *call)
{
    reply_error(
        call, "a client cannot stop a node: send it SIGTERM, or run systemctl stop duramen");
}

static void run_lolwut(struct call *call)
{
    struct buffer text = {0};
    int64_t version;
    if (call->argc >= 3 && argument_is(call->argv[1], "version") &&
        !integer_argument(call, call->argv[2], &version))
        return;
    /* heartwood: a ring for each member */
    uint32_t rings = node_members(call->node, NULL, 0);
    if (rings > 16) rings = 16;
    for (uint32_t i = 0; i <= 2 * rings; i++)
        buffer_printf(&text, i < rings ? "( " : i == rings ? "o" : " )");
    buffer_printf(&text, "\nDuramen %s, as Redis ver. %s\n", release_own.version,
        op_redis_version(call->host));
    reply_verbatim_and_free(call, &text);
}

static void reply_module(struct call *call, const char *name, int version)
{
    answer_map(&call->answer, 4);
    reply_text_field(call, "name", name);
    reply_integer_field(call, "ver", version);
    reply_text_field(call, "path", "");
    answer_text(&call->answer, "args");
    answer_array(&call->answer, 0);
}

static void run_module_list(struct call *call)
{
    size_t array = answer_array_begin(&call->answer);
    uint64_t count = 0;
    for (uint8_t type = 0; type < (uint8_t)TYPE_COUNT; type++) {
        if (value_type_row(type)->module == NULL) continue;
        reply_module(call, value_type_row(type)->module, MODULE_VERSION);
        count++;
    }
    reply_module(call, "search", SEARCH_MODULE_VERSION);
    answer_array_end(&call->answer, array, count + 1);
}

static void run_debug(struct call *call)
{
    if (!call_server(call)->config.debug_command) {
        reply_error(call,
            "DEBUG command not allowed. If the enable-debug-command option is set to "
            "\"local\", "
            "you can run it from a local connection, otherwise you need to set this option in the "
            "configuration file, and then restart the server.");
        return;
    }
    if (call->argc == 3 && argument_is(call->argv[1], "sleep")) {
        /* Stops the whole node, as Redis does: it is there to see what a node that hangs does. */
        char text[32] = {0};
        if (call->argv[2].size < sizeof text) memcpy(text, call->argv[2].at, call->argv[2].size);
        double seconds = strtod(text, NULL);
        if (!(seconds > 0)) seconds = 0;
        if (seconds > 3600) seconds = 3600;
        struct timespec left = {.tv_sec = (time_t)seconds,
            .tv_nsec = (long)((seconds - (double)(time_t)seconds) * 1e9)};
        while (nanosleep(&left, &left) != 0 && errno == EINTR) {
        }
        reply_ok(call);
        return;
    }
    reply_wrong_subcommand(call);
}

/* SLOWLOG */

static void run_slowlog_get(struct call *call)
{
    struct server *server = call_server(call);
    int64_t wanted = 10;
    if (call->argc > 3) {
        reply_wrong_arity(call);
        return;
    }
    if (call->argc == 3 && (!bytes_integer(call->argv[2], &wanted) || wanted < -1)) {
        reply_error(call, "count should be greater than or equal to -1");
        return;
    }
    if (wanted == -1 || wanted > (int64_t)server->slowlog.count)
        wanted = (int64_t)server->slowlog.count;
    answer_array(&call->answer, (uint64_t)wanted);
    LIST_EACH (&server->slowlog, struct slowlog_entry, link, entry) {
        if (wanted-- == 0) break;
        answer_array(&call->answer, 6);
        answer_integer(&call->answer, (int64_t)entry->id);
        answer_integer(&call->answer, entry->wall_s);
        answer_integer(&call->answer, (int64_t)entry->duration_us);
        answer_array(&call->answer, entry->argc);
        for (uint32_t i = 0; i < entry->argc; i++)
            answer_bytes(&call->answer, entry->argv[i]);
        answer_text(&call->answer, entry->address);
        answer_text(&call->answer, entry->name);
    }
}

static void run_slowlog_len(struct call *call)
{
    answer_integer(&call->answer, (int64_t)call_server(call)->slowlog.count);
}

static void run_slowlog_reset(struct call *call)
{
    slowlog_trim(call_server(call), 0);
    reply_ok(call);
}

const struct command commands_server[] = {
    {"bgsave", -1, COMMAND_ADMIN | COMMAND_FOLLOWS, NO_KEYS, run_bgsave, "[SCHEDULE|CANCEL]",
        "1.0.0", "O(1)", "Succeed at once, because every write is on disk already"},
    {CONTAINER_ROW("config", "2.0.0", "Commands for the node's settings")},
    {"config|get", -3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_config_get, "pattern...",
        "2.0.0", "O(N) where N is the number of configuration parameters provided",
        "Get the values of configuration parameters"},
    {HELP_ROW("config|help", "5.0.0")},
    {"config|resetstat", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_config_resetstat, "",
        "2.0.0", "O(1)", "Reset the stats returned by INFO"},
    {"config|rewrite", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_config_rewrite, "", "2.8.0",
        "O(1)", "Refused: a change by CONFIG SET is not stored"},
    {"config|set", -4, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_config_set,
        "(setting value)...", "2.0.0",
        "O(N) where N is the number of configuration parameters provided",
        "Set configuration parameters to the given values"},
    {"debug", -2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_debug, "SLEEP duration", "1.0.0",
        "Depends on subcommand.", "Stop the whole node for some seconds"},
    {"info", -1,
        COMMAND_LOADING | COMMAND_MANY | COMMAND_COUNTS | COMMAND_FOLLOWS | COMMAND_IN_SCRIPT,
        NO_KEYS, run_info, "[section]...", "1.0.0", "O(1)",
        "Get information and statistics about the server", .categories = "@slow @dangerous"},
    {"lastsave", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_SCRIPT, NO_KEYS, run_lastsave, "",
        "1.0.0", "O(1)", "Get the time of the last checkpoint or save",
        .categories = "@admin @fast @dangerous"},
    {"lolwut", -1, COMMAND_FAST | COMMAND_IN_SCRIPT, NO_KEYS, run_lolwut, "[VERSION number]",
        "5.0.0", "O(1)", "Draw the cluster as tree rings, and show the version",
        .categories = "@read @fast"},
    {CONTAINER_ROW("module", "4.0.0", "Commands that list the built-in modules")},
    {HELP_ROW("module|help", "5.0.0")},
    {"module|list", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_module_list, "", "4.0.0",
        "O(1)", "List all modules loaded by the server"},
    {"role", 1, COMMAND_FAST | COMMAND_LOADING, NO_KEYS, run_role, "", "2.8.12", "O(1)",
        "Get the node's role and its replicas", .categories = "@admin @fast @dangerous",
        .allow_busy_sentinel = true},
    {"save", 1, COMMAND_ADMIN | COMMAND_FOLLOWS | COMMAND_NO_MULTI, NO_KEYS, run_save, "", "1.0.0",
        "O(1)", "Succeed at once, because every write is on disk already"},
    {"shutdown", -1, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_NO_MULTI, NO_KEYS, run_shutdown,
        "[argument]...", "1.0.0", "O(1)", "Refused: a node is stopped by SIGTERM"},
    {CONTAINER_ROW("slowlog", "2.2.12", "Commands for the log of slow commands")},
    {"slowlog|get", -2, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_ALL_BUCKETS,
        SPECS(ALL_KEYS(READ)), run_slowlog_get, "[count]", "2.2.12",
        "O(N) where N is the number of entries returned", "Get the slow log's entries"},
    {HELP_ROW("slowlog|help", "6.2.0")},
    {"slowlog|len", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_slowlog_len, "", "2.2.12",
        "O(1)", "Get the slow log's length"},
    {"slowlog|reset", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_slowlog_reset, "", "2.2.12",
        "O(N) where N is the number of entries in the slowlog",
        "Clear all entries from the slow log"},
    {"wait", 3, COMMAND_IN_SCRIPT, NO_KEYS, run_wait, "replicas ms", "3.0.0", "O(1)",
        "Wait until replicas have this connection's writes on disk",
        .categories = "@slow @connection", .group = "generic"},
    {"waitaof", 4, COMMAND_IN_SCRIPT, NO_KEYS, run_waitaof, "local replicas ms", "7.2.0", "O(1)",
        "Wait until this node and replicas have this connection's writes on disk",
        .categories = "@slow @connection", .group = "generic"},
    {.name = NULL},
};
