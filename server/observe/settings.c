#include "server/observe/settings.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/text.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/tuning.h"
#include "exec/dispatch/transaction.h"
#include "modules/pubsub/messages.h"
#include "server/core/tls.h"
#include "server/observe/shared.h"
#include "server/observe/slowlog.h"
#include "types/collection/collection.h"

void settings_update_copies(struct server *server)
{
    const struct server_config *config = &server->config;
    logger_setup((enum log_level)option_word(LOG_LEVELS, config->log_level), config->log_json);
    server->op.deadline_ns = config->deadline_ms * UINT64_C(1000000);
    node_set_deadline(server->node, config->deadline_ms);
    node_set_replace_after(server->node, config->replace_after_s);
    node_set_follows_clients(server->node, config->follow_clients);
    server->op.busy_threshold_ms = config->busy_threshold_ms;
    server->op.gather_limit = config->gather_limit;
    server->op.script_timeout_ms = config->script_timeout_ms;
    server->op.script_memory = config->script_memory;
    settings_limit_sizes(server);
    slowlog_trim(server, config->slowlog_max);
    settings_limit_connections(server, config->connections_max);
}

/* Stops or starts the scrub thread, so this must run only when that setting has changed. */
static void update_scrub(struct server *server)
{
    if (engine_set_scrub(node_engine(server->node), server->config.scrub) == OK) return;
    server->config.scrub = false;
    log_error("background checking of data (scrub) stays off: no thread can be started; raise the "
              "limit (ulimit -u)",
        "scrub=no");
}

/* What may change while the node runs. Not what other members rely on (leases, forget-after, routing), what moves data
 * and would move it back at the next start (zone, weight, replicas), what log and store were opened with, or what
 * guards the process and its addresses. */
static bool is_live(const struct option_spec *spec)
{
    static const char names[] =
        "allowed-hosts|busy-reply-threshold|client-memory|connections|deadline-ms|follow-clients|"
        "gather-limit|"
        "idle-timeout|jobs-timeout|log-format|log-level|output-limit|redis-cluster|"
        "replace-after|script-memory|script-timeout|scrub|sentinel-names|"
        "slowlog-len|slowlog-us";
    return option_word(names, spec->name) >= 0;
}

static bool is_fixed(const struct option_spec *spec)
{
    return option_word("name|ranges|initial-layout", spec->name) >= 0;
}

const char *setting_changes(const struct option_spec *spec)
{
    /* CONFIG SET has its own code for these two. */
    if (option_word("notify-keyspace-events|requirepass", spec->name) >= 0) return "cluster";
    if (is_live(spec)) return shared_has_setting(spec->name) ? "cluster" : "node";
    return is_fixed(spec) ? "never" : "restart";
}

void settings_limit_sizes(struct server *server)
{
    const struct client_shares *shares = &server->pool.shares;
    clients_share_memory(server);
    server->limits[1].arguments_max = (uint32_t)shares->arguments;
    server->limits[1].bulk_max = (uint32_t)shares->value;
    server->limits[1].command_max = shares->command;
    server->op.work_memory = shares->work;
    node_set_txn_limit(server->node, shares->write);
}

struct setting *settings_find(const struct settings *settings, const char *name)
{
    for (uint32_t i = 0; settings != NULL && i < settings->count; i++) {
        if (strcmp(settings->rows[i].spec->name, name) == 0) return &settings->rows[i];
    }
    return NULL;
}

const char *settings_served_at(const struct server *server, const char *name)
{
    if (strcmp(name, "listen") == 0) return server->resp_text;
    if (strcmp(name, "http") == 0) return server->http_text;
    if (strcmp(name, "peer") == 0) return server->peer_text;
    if (strcmp(name, "sentinel-listen") == 0) return server->sentinel_text;
    if (server->tls == NULL) return "off";
    return strcmp(name, "tls-listen") == 0 ? server->tls->resp.text : server->tls->http.text;
}

void settings_limit_connections(struct server *server, uint32_t wanted)
{
    enum { SPARE_PART = 10 };
    uint32_t most = server->config.settings->connections_most;
    ASSERT(wanted <= most);
    server->config.connections_max = wanted;
    server->connections_spare =
        most - wanted < wanted / SPARE_PART ? most - wanted : wanted / SPARE_PART;
}

static bool is_text(const struct option_spec *spec)
{
    return spec->kind <= OPTION_WORD;
}

/* The initial layout is not stored, but most databases are unused and keep it. */
static bool began_spread(const struct node *node)
{
    uint32_t gathered = 0;
    for (uint16_t id = 0; id < (uint16_t)NODE_BUCKETS_NUMBERED; id++)
        gathered += node_bucket_range(node, id) != 0;
    return gathered < NODE_BUCKETS_NUMBERED / 2;
}

/* Returns the value in force, which for some settings is the cluster's. */
static uint64_t number_of(const struct server *server, const struct option_spec *spec)
{
    if (strcmp(spec->name, "replicas") == 0) return node_replicas(server->node);
    if (strcmp(spec->name, "ranges") == 0) return node_ranges(server->node);
    if (strcmp(spec->name, "initial-layout") == 0) return began_spread(server->node);
    uint64_t number = 0; /* the low bytes come first */
    memcpy(&number, (const uint8_t *)&server->config + spec->offset, spec->size);
    return number;
}

static const char *word_at(const char *words, uint64_t index, char room[SETTING_ROOM])
{
    for (; index > 0; index--)
        words = strchr(words, '|') + 1;
    snprintf(room, SETTING_ROOM, "%.*s", (int)strcspn(words, "|"), words);
    return room;
}

const char *setting_text(
    const struct server *server, const struct setting *setting, char room[SETTING_ROOM])
{
    const struct option_spec *spec = setting->spec;
    if (spec->offset >= sizeof server->config || spec->kind == OPTION_SECRET) return NULL;
    if (spec->kind == OPTION_ADDRESS) return settings_served_at(server, spec->name);
    if (strcmp(spec->name, "name") == 0) return node_name(server->node);
    if (spec->kind == OPTION_LETTERS) {
        classes_text(messages_of(&server->op)->classes, room);
        return room;
    }
    if (is_text(spec)) {
        const char *text;
        memcpy(&text, (const uint8_t *)&server->config + spec->offset, sizeof text);
        return text != NULL ? text : "";
    }
    uint64_t number = number_of(server, spec);
    if (spec->kind == OPTION_SWITCH) return number != 0 ? "yes" : "no";
    if (spec->kind == OPTION_CHOICE) return word_at(spec->words, number, room);
    if (spec->kind == OPTION_SECONDS && number == 0) return "off";
    if (spec->kind == OPTION_MICROS && number == UINT64_MAX) return "off";
    if (spec->or_auto && number == UINT64_MAX) return "auto";
    if (spec->kind == OPTION_HUNDREDTHS) {
        snprintf(room, SETTING_ROOM, "%g", (double)number / 100);
    } else {
        snprintf(
            room, SETTING_ROOM, "%" PRIu64 "%s", number, spec->kind == OPTION_MILLIS ? "ms" : "");
    }
    return room;
}

/* As a flag is; but a setting without a default is taken away by an empty value. */
static bool parse(const struct option_spec *spec, struct bytes value, struct option_value *parsed)
{
    char text[OPTION_TEXT_MAX + 1];
    *parsed = (struct option_value){.advice = "the value must be shorter than 4096 bytes"};
    if (value.size == 0 && spec->fallback[0] == '\0') return true;
    if (value.size >= sizeof text || (value.size > 0 && memchr(value.at, '\0', value.size) != NULL))
        return false;
    text_copy(text, sizeof text, value);
    return option_parse(spec, text, parsed);
}

static bool is_in_force(
    const struct server *server, const struct setting *setting, const struct option_value *parsed)
{
    char room[SETTING_ROOM];
    const char *text = setting_text(server, setting, room);
    uint32_t classes;
    if (text == NULL) return false;
    if (setting->spec->kind == OPTION_LETTERS) {
        return classes_parse(bytes_of_text(parsed->text), &classes) &&
            classes == messages_of(&server->op)->classes;
    }
    return is_text(setting->spec) ? strcmp(text, parsed->text) == 0
                                  : number_of(server, setting->spec) == parsed->number;
}

bool setting_is_ignored(const struct server *server, const struct setting *setting)
{
    const struct option_spec *spec = setting->spec;
    struct option_value parsed;
    if (setting->asked == NULL) return false;
    if (spec->kind == OPTION_ADDRESS) {
        return address_is_off(setting->asked) !=
            address_is_off(settings_served_at(server, spec->name));
    }
    return parse(spec, bytes_of_text(setting->asked), &parsed) &&
        !is_in_force(server, setting, &parsed);
}

const char *setting_refusal(
    struct server *server, struct setting *setting, struct bytes value, char room[SETTING_ROOM])
{
    const struct option_spec *spec = setting->spec;
    struct option_value parsed;
    bool valid = parse(spec, value, &parsed);
    uint32_t most = server->config.settings->connections_most;
    if (!is_live(spec)) {
        if (valid && is_in_force(server, setting, &parsed)) return NULL;
        if (strcmp(spec->name, "databases") == 0)
            return "can't set immutable config"; /* as Redis */
        if (strcmp(spec->name, "replicas") == 0)
            return "can't set immutable config; run `duramen member replicas N`";
        if (is_fixed(spec))
            return "can't set immutable config: it was fixed at the node's first start";
        snprintf(room, SETTING_ROOM, "can't set immutable config; restart the node with --%s %s",
            spec->name, spec->argument);
    } else if (!valid) {
        snprintf(room, SETTING_ROOM, "the value is not valid; %s", parsed.advice);
    } else if (strcmp(spec->name, "connections") == 0 && parsed.number > most) {
        snprintf(room, SETTING_ROOM,
            "the limit of open files allows %u clients; raise it (ulimit -n) and restart the node",
            most);
    } else {
        if (is_text(spec) && setting->room == NULL) setting->room = malloc(sizeof parsed.text);
        return is_text(spec) && setting->room == NULL ? "out of memory" : NULL;
    }
    return room;
}

void setting_change(struct server *server, struct setting *setting, struct bytes value)
{
    const char *name = setting->spec->name;
    struct option_value parsed;
    if (!is_live(setting->spec)) return;
    bool valid = parse(setting->spec, value, &parsed);
    ASSERT(valid);
    setting->asked = NULL;
    if (is_in_force(server, setting, &parsed)) return;
    log_info("a setting was changed by CONFIG SET", "%s=%s", name, parsed.text);
    if (setting->room != NULL) memcpy(setting->room, parsed.text, sizeof parsed.text);
    option_store(setting->spec, &parsed, value.size > 0 ? setting->room : NULL, &server->config);
    settings_update_copies(server);
    if (strcmp(name, "scrub") == 0) update_scrub(server);
}
