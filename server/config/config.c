#define _GNU_SOURCE
#include "server/config/config.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/input.h"
#include "base/output.h"
#include "base/suggest.h"
#include "base/text.h"
#include "cluster/map/map.h"
#include "cluster/map/place.h"

/* The order in which the places are read does not matter: a value is stored only over one of the
 * same or a weaker origin. */

enum { CONFIG_MEMORY_LEAST = 16 << 20 };

#define FIELD(member) OPTION_FIELD(struct config, member)

const struct option_spec config_settings[CONFIG_SETTINGS + 1] = {
    {"data", "DIR", OPTION_PATH, FIELD(server.data), "",
        "data directory of this node; created if it does not exist"},
    {"listen", "HOST:PORT", OPTION_ADDRESS, FIELD(server.listen), "127.0.0.1:7379",
        "address for Redis clients; port 0 picks a free one, off serves none"},
    {"http", "HOST:PORT", OPTION_ADDRESS, FIELD(server.http), "127.0.0.1:7380",
        "address of the HTTP interface, metrics and dashboard, or off"},
    {"sentinel-listen", "HOST:PORT", OPTION_ADDRESS, FIELD(server.sentinel_listen), "",
        "address of a port that is only a Sentinel; it takes TLS if tls-listen is set"},
    {"unixsocket", "PATH", OPTION_PATH, FIELD(server.unixsocket), "",
        "Unix socket for Redis clients on this machine"},
    {"unixsocketperm", "MODE", OPTION_MODE, FIELD(server.unixsocketperm), "700",
        "permissions of that socket, in octal"},
    {"tls-listen", "HOST:PORT", OPTION_ADDRESS, FIELD(server.tls_listen), "",
        "address for Redis clients with TLS; if it is the same as listen, that port takes both"},
    {"tls-http", "HOST:PORT", OPTION_ADDRESS, FIELD(server.tls_http), "",
        "address of HTTPS; if it is the same as http, that port takes both"},
    {"tls-cert", "FILE", OPTION_PATH, FIELD(server.tls_cert), "",
        "the node's certificate, followed by its intermediate certificates, as PEM"},
    {"tls-key", "FILE", OPTION_PATH, FIELD(server.tls_key), "",
        "its private key, as PEM without a passphrase; others must not be able to read it"},
    {"tls-ca", "FILE", OPTION_PATH, FIELD(server.tls_ca), "",
        "the CAs that sign client certificates; without it, clients are not asked for a "
        "certificate"},
    {"tls-clients", "optional|required", OPTION_CHOICE, FIELD(server.tls_clients_required),
        "optional", "whether clients with TLS must show a certificate",
        .words = "optional|required"},
    {"require-tls", "yes|no", OPTION_SWITCH, FIELD(server.require_tls), "no",
        "refuses to start if other machines could reach an address without TLS"},
    {"peer", "HOST:PORT", OPTION_ADDRESS, FIELD(server.peer), "127.0.0.1:7381",
        "address for other nodes; port 0 picks a free one, off keeps the node alone"},
    {"advertise-peer", "HOST:PORT", OPTION_DESTINATION, FIELD(server.advertise_peer), "",
        "address that other nodes connect to, if it is not peer: behind NAT, or with peer on "
        "0.0.0.0"},
    {"advertise-resp", "HOST:PORT", OPTION_DESTINATION, FIELD(server.advertise_resp), "",
        "address that Sentinel and Redis Cluster clients are sent to, if it is not listen",
        .most = OPTION_LONG_ADDRESS_SIZE},
    {"advertise-http", "HOST:PORT", OPTION_DESTINATION, FIELD(server.advertise_http), "",
        "address that HTTP clients and the dashboard's links are sent to, if it is not http"},
    {"advertise-tls-resp", "HOST:PORT", OPTION_DESTINATION, FIELD(server.advertise_tls_resp), "",
        "address that Redis clients with TLS are sent to, if it is not tls-listen"},
    {"advertise-tls-http", "HOST:PORT", OPTION_DESTINATION, FIELD(server.advertise_tls_http), "",
        "address that HTTPS clients are sent to, if it is not tls-http"},
    {"advertise-sentinel", "HOST:PORT", OPTION_DESTINATION, FIELD(server.advertise_sentinel), "",
        "address at which clients are told to reach this Sentinel, if it is not sentinel-listen"},
    {"join", "HOST:PORT[,...]", OPTION_ADDRESSES, FIELD(server.join), "",
        "peer address of any running node of the cluster to join; needed only while the data "
        "directory is empty"},
    {"join-timeout", "TIME", OPTION_SECONDS, FIELD(server.join_timeout_s), "60s",
        "how long to keep trying to join", .least = 1, .most = 86400},
    {"cluster-secret-file", "FILE", OPTION_PATH, FIELD(server.cluster_secret_file), "",
        "file with the secret all nodes share; needed unless peer is on loopback and there is no "
        "password"},
    {"name", "NAME", OPTION_NAME, FIELD(server.name), "",
        "name of this node, fixed at the first start; generated if not given"},
    {"zone", "ZONE", OPTION_NAME, FIELD(server.zone), "",
        "failure domain of this node, such as its rack; replicas are spread over zones"},
    {"kubernetes-service", "NAME", OPTION_NAME, FIELD(kubernetes_service), "",
        "in a pod without a zone: ask Kubernetes for the zone that this service lists for the pod"},
    {"weight", "W", OPTION_HUNDREDTHS, FIELD(server.weight), "1",
        "this node's share of replicas and leaderships, relative to a node of weight 1",
        .least = PLACE_WEIGHT_LEAST, .most = PLACE_WEIGHT_MOST},
    {"replicas", "N", OPTION_NUMBER, FIELD(server.replicas), "3",
        "replicas of each range; a higher number on all members takes effect, unless `duramen "
        "member replicas` has set one",
        .least = 1, .most = 7},
    {"replace-after", "TIME", OPTION_SECONDS, FIELD(server.replace_after_s), "10min",
        "the replicas of a node that has been dead this long are rebuilt on other nodes; or off",
        .least = 1, .most = 31536000, .or_off = true},
    {"forget-after", "TIME", OPTION_SECONDS, FIELD(server.forget_after_s), "10min",
        "minimum time for which quorum and gossip buckets keep tombstones of deleted keys",
        .least = 1, .most = 31536000},
    {"deadline-ms", "MILLISECONDS", OPTION_NUMBER, FIELD(server.deadline_ms), "2000",
        "a request that needs other nodes fails after this long", .least = 100, .most = 60000},
    {"leases", "yes|no", OPTION_SWITCH, FIELD(server.leases), "no",
        "leaders serve reads under a lease, without asking a majority; needs clocks with little "
        "drift"},
    {"routing", "HOW", OPTION_WORD, FIELD(server.routing), "map",
        "how this node finds a key's leader: map (it knows all leaders) or chord (it asks hop by "
        "hop on a Chord ring)",
        .words = "map|chord"},
    {"ranges", "N", OPTION_NUMBER, FIELD(server.ranges), "64",
        "number of ranges (Raft groups) that the key space is split into, a power of two; fixed at "
        "the first start",
        .least = 1, .most = MAP_RANGES_MAX},
    {"memory", "SIZE", OPTION_SIZE, FIELD(server.memory), "512MiB",
        "memory for new writes, Raft entries, checkpoints and the read cache",
        .least = CONFIG_MEMORY_LEAST, .most = (uint64_t)1 << 46},
    {"log-bytes", "SIZE", OPTION_SIZE, FIELD(server.log_bytes), "4GiB",
        "disk space the WAL may take; writes wait when it is full", .least = 256 << 20,
        .most = (uint64_t)1 << 46},
    {"log-io", "HOW", OPTION_CHOICE, FIELD(server.log_io), "auto",
        "how the WAL is written: auto, dsync, ring-dsync, ring-link or posix",
        .words = "auto|dsync|ring-dsync|ring-link|posix"},
    {"io", "HOW", OPTION_WORD, FIELD(server.io), "auto",
        "how connections are served: auto, uring or posix (epoll, which makes log-io auto avoid "
        "io_uring too)",
        .words = "auto|uring|posix"},
    {"io-threads", "N|auto", OPTION_NUMBER, FIELD(server.io_threads), "auto",
        "threads for the network I/O and parsing of clients; auto uses none on up to 2 cores",
        .most = IO_THREADS_MAX, .or_auto = true},
    {"read-phase-us", "MICROSECONDS", OPTION_MICROS, FIELD(server.read_phase_us), "100",
        "the I/O threads help to run reads when a turn has this much work; off for never",
        .most = UINT64_MAX},
    {"requirepass", "SECRET", OPTION_SECRET, FIELD(password), "",
        "password of all clients, plain or as `duramen passwd` prints it; other users of the "
        "machine can see flags, so prefer password-file"},
    {"password-file", "FILE", OPTION_PATH, FIELD(password_file), "",
        "file whose first line is the password, plain or as `duramen passwd` prints it"},
    {"connections", "N", OPTION_NUMBER, FIELD(server.connections_max), "10000",
        "maximum number of client connections; more are refused with an error", .least = 1,
        .most = 1000000},
    {"output-limit", "SIZE", OPTION_SIZE, FIELD(server.output_limit), "1GiB",
        "longest reply; a longer one is replaced by an error", .least = 64 << 10,
        .most = (uint64_t)1 << 40},
    {"client-memory", "SIZE", OPTION_SIZE, FIELD(server.client_memory), "256MiB",
        "memory of all connections together; it also limits one value, reply or transaction",
        .least = 1 << 20, .most = (uint64_t)1 << 46},
    {"idle-timeout", "TIME", OPTION_SECONDS, FIELD(server.idle_timeout_s), "off",
        "closes connections idle for longer, or off", .most = 31536000},
    {"notify-keyspace-events", "LETTERS", OPTION_LETTERS, FIELD(server.notify_events), "",
        "classes of keyspace events that are published, as in Redis, until CONFIG SET changes them",
        .words = "Ag$lshzxeKEtmdn"},
    {"script-timeout", "TIME", OPTION_MILLIS, FIELD(server.script_timeout_ms), "60s",
        "CPU time after which a Lua script is stopped and its writes are undone", .least = 1,
        .most = UINT32_MAX},
    {"busy-reply-threshold", "MILLISECONDS", OPTION_NUMBER, FIELD(server.busy_threshold_ms), "5000",
        "other clients get -BUSY once a command has run for so long; 0 for never",
        .most = UINT32_MAX},
    {"script-memory", "SIZE", OPTION_SIZE, FIELD(server.script_memory), "512MiB",
        "memory that a Lua script may take", .least = 1 << 20, .most = (uint64_t)1 << 32},
    {"databases", "N", OPTION_NUMBER, FIELD(server.databases), "16",
        "number of numbered buckets, the databases of Redis; the same on all nodes",
        .least = NODE_BUCKETS_NUMBERED, .most = DATABASES_MAX},
    {"initial-layout", "gathered|spread", OPTION_CHOICE, FIELD(server.begins_spread), "gathered",
        "layout of a new cluster's numbered buckets: gathered (all keys in one range) or spread "
        "(over all ranges); spread by default with redis-cluster yes or gather-limit 0",
        .words = "gathered|spread"},
    {"follow-clients", "yes|no", OPTION_SWITCH, FIELD(server.follow_clients), "yes",
        "the replica that gets most commands of a gathered bucket becomes its leader"},
    {"gather-limit", "SIZE", OPTION_SIZE, FIELD(server.gather_limit), "128MiB",
        "largest spread bucket that is automatically moved into one range (gathered) when a "
        "command needs keys of several ranges; 0 for never",
        .most = (uint64_t)1 << 50},
    {"slowlog-us", "MICROSECONDS", OPTION_MICROS, FIELD(server.slowlog_us), "10000",
        "commands that take longer go to SLOWLOG; off for none", .most = UINT64_MAX},
    {"slowlog-len", "N", OPTION_NUMBER, FIELD(server.slowlog_max), "128", "entries SLOWLOG keeps",
        .most = 100000},
    {"enable-debug-command", "yes|no", OPTION_SWITCH, FIELD(server.debug_command), "no",
        "allows DEBUG"},
    {"redis-cluster", "auto|yes|no", OPTION_CHOICE, FIELD(server.redis_cluster), "auto",
        "which Redis clients are redirected (-MOVED) to a key's leader: auto (those that sent "
        "CLUSTER SLOTS, CLUSTER SHARDS or ASKING), yes (all) or no (none)",
        .words = "auto|yes|no"},
    {"redis-version", "X.Y.Z", OPTION_VERSION, FIELD(server.redis_version),
        REDIS_COMPATIBLE_VERSION,
        "version of Redis that INFO, HELLO and scripts report; it changes no command"},
    {"sentinel-names", "NAME[,...]", OPTION_HOSTS, FIELD(server.sentinel_names),
        "mymaster,master,redis-master,redis,default,duramen",
        "master names that SENTINEL MASTERS lists, for clients that look up their master there"},
    {"jobs-dir", "DIR", OPTION_PATH, FIELD(server.jobs_dir), "",
        "directory of executables that clients may run as jobs; none if not given"},
    {"jobs-timeout", "TIME", OPTION_SECONDS, FIELD(server.jobs_timeout_s), "10s",
        "an executable job that runs longer than this is killed", .least = 1, .most = 3600},
    {"scrub", "yes|no", OPTION_SWITCH, FIELD(server.scrub), "yes",
        "checks every stored value in the background"},
    {"compression", "yes|no", OPTION_SWITCH, FIELD(server.compression), "yes",
        "compresses values with zstd when they are written to the store"},
    {"accept-loss", "LSN", OPTION_NUMBER, FIELD(server.accept_loss), "",
        "truncates a damaged WAL at this LSN, which the error at startup names; writes "
        "acknowledged from there on are lost",
        .most = UINT64_MAX, .not_in_file = true, .only_flag = true},
    {"accept-older-copy", "yes|no", OPTION_SWITCH, FIELD(server.accept_older_copy), "no",
        "lets a snapshot of a member's disk replace that member at a new address; the original is "
        "refused from then on",
        .not_in_file = true, .only_flag = true},
    {"rescue", "yes|no", OPTION_SWITCH, FIELD(server.rescue), "no",
        "if you are locked out: the user default may do everything on this node, which then "
        "listens on loopback only",
        .not_in_file = true, .only_flag = true},
    {"allowed-hosts", "NAME[,...]", OPTION_HOSTS, FIELD(server.allowed_hosts), "",
        "additional host names that are accepted in the HTTP Host header, besides this machine's"},
    {"log-level", "LEVEL", OPTION_WORD, FIELD(server.log_level), "info",
        "debug, info, warn or error", .words = "debug|info|warn|error"},
    {"log-format", "FORMAT", OPTION_CHOICE, FIELD(server.log_json), "logfmt",
        "logfmt or json, one line an event on standard error", .words = "logfmt|json"},
    {"audit-log", "FILE|syslog", OPTION_TEXT, FIELD(server.audit_log), "",
        "where to log each login, refusal and change; no audit log if not given"},
    {"user", "USER[:GROUP]", OPTION_TEXT, FIELD(server.user), "",
        "system user that the node switches to, without capabilities, after binding its ports and "
        "reading its keys"},
    {"seccomp", "HOW", OPTION_CHOICE, FIELD(server.seccomp), "auto",
        "what happens on system calls that a node does not need: auto (they fail), kill (the node "
        "ends) or no; "
        "with jobs-dir there is no filter",
        .words = "auto|kill|no"},
    {"core-dumps", "yes|no", OPTION_SWITCH, FIELD(server.core_dumps), "no",
        "a crash may leave a core dump, which has passwords, TLS keys and values in it"},
    {"config", "FILE", OPTION_PATH, FIELD(file), "",
        "file with settings, one `name = value` a line", .not_in_file = true},
};

int config_find(const char *name)
{
    return option_find(config_settings, name);
}

void config_variable(const struct option_spec *setting, char *target, size_t capacity)
{
    int size = snprintf(target, capacity, "DURAMEN_%s", setting->name);
    ASSERT(size > 0 && (size_t)size < capacity);
    for (; *target != '\0'; target++)
        *target = *target == '-' ? '_' : (char)toupper((unsigned char)*target);
}

void config_say(const struct config *config, const char *format, ...)
{
    char sentence[1024];
    TEXT_FORMAT(sentence, sizeof sentence, format);
    /* a line end in a value would hide what stands before it */
    for (char *at = sentence; *at != '\0'; at++) {
        if (iscntrl((unsigned char)*at)) *at = '?';
    }
    if (config != NULL && config->complain != NULL) {
        config->complain(config->ctx, sentence);
    } else {
        output_complain(NULL, NULL, "%s", sentence);
    }
}

/* What releases up to 0.2 made of it. */
static struct bytes older_reading(struct bytes typed, enum config_origin origin)
{
    return origin == CONFIG_FILE ? text_trim(text_before(typed, ";")) : typed;
}

/* What its writer means. A password stays as it was read before where a guess would make it a weaker one, or none. */
static struct bytes meant_by(
    const struct option_spec *setting, enum config_origin origin, struct bytes typed)
{
    if (origin != CONFIG_FILE && origin != CONFIG_ENVIRONMENT) return text_without_end(typed);
    struct bytes value = text_value(typed);
    if (setting->kind != OPTION_SECRET || (value.size > 0 && !text_is_unclear(typed))) return value;
    return text_without_end(older_reading(typed, origin));
}

/* Says what has become of a password that is not simply what stands there. */
static void explain_password(const struct config *config, const struct config_value *value,
    struct bytes typed, const char *place)
{
    const char *text = value->text != NULL ? value->text : "";
    const char *what = NULL;
    if (value->older != NULL) {
        what =
            "has spaces, quotes or a comment around it; clients may send it with or without them";
    } else if (!bytes_equal(text_value(typed), bytes_of_text(text))) {
        what = "seems to contain a comment, which is taken as part of the password";
    } else if (text_is_unclear(typed)) {
        what = text[0] != '\0' ? "ends before the ; that begins a comment"
                               : "is only a comment, so there is no password";
    }
    if (what != NULL)
        config_say(config, "%s: requirepass %s. In a password-file the whole first line counts",
            place, what);
}

static void forget_older(struct config_value *value)
{
    if (value->older != NULL) explicit_bzero(value->older, strlen(value->older));
    free(value->older);
    value->older = NULL;
}

/* Keeps the older reading of a path or password: what it names may be there since then, and clients may send it. False:
 * no memory. */
static bool keep_older(const struct option_spec *setting, enum config_origin origin,
    const char *typed, struct config_value *value)
{
    struct bytes older = older_reading(bytes_of_text(typed), origin);
    bool secret = setting->kind == OPTION_SECRET;
    if (secret) older = text_without_end(older);
    forget_older(value);
    if ((setting->kind != OPTION_PATH && !secret) || value->text == NULL ||
        bytes_equal(older, bytes_of_text(value->text)))
        return true;
    value->older = strndup((const char *)older.at, older.size);
    return value->older != NULL;
}

enum err config_set(struct config *config, int index, enum config_origin origin, const char *place,
    const char *typed)
{
    ASSERT(index >= 0 && index < CONFIG_SETTINGS);
    const struct option_spec *setting = &config_settings[index];
    struct config_value *value = &config->values[index];
    struct option_value parsed = {.advice = "write less than 4096 bytes"};
    char text[CONFIG_VALUE_MAX + 1];
    struct bytes meant = meant_by(setting, origin, bytes_of_text(typed));
    snprintf(text, sizeof text, "%.*s", (int)meant.size, (const char *)meant.at);
    /* empty means "as if not given": how an environment variable is unset in many places */
    const char *wanted = text[0] != '\0' ? text : setting->fallback;
    bool unset = wanted[0] == '\0';
    if (meant.size >= sizeof text || (!unset && !option_parse(setting, wanted, &parsed))) {
        bool named = strncmp(place, "--", 2) == 0; /* by its flag */
        config_say(config, "%s: '%.120s' is not valid%s%s; %s", place,
            setting->kind == OPTION_SECRET ? "(hidden)" : input_quote(text).text,
            named ? "" : " for ", named ? "" : setting->name, parsed.advice);
        return ERR_INVALID;
    }
    if (origin < value->origin) return OK;
    char *copy = unset ? NULL : strdup(parsed.text);
    if (copy == NULL && !unset) return ERR_NOMEM;
    option_store(setting, &parsed, copy, config);
    free(value->text);
    value->text = copy;
    value->origin = text[0] != '\0' ? origin : CONFIG_DEFAULT;
    snprintf(value->place, sizeof value->place, "%s", value->origin == CONFIG_DEFAULT ? "" : place);
    if (!keep_older(setting, origin, typed, value)) return ERR_NOMEM;
    if (setting->kind == OPTION_SECRET && origin != CONFIG_FLAG)
        explain_password(config, value, bytes_of_text(typed), place);
    return OK;
}

void config_take_older(struct config *config, int index)
{
    struct config_value *value = &config->values[index];
    ASSERT(config_settings[index].kind == OPTION_PATH && value->older != NULL);
    free(value->text);
    value->text = value->older;
    value->older = NULL;
    memcpy((uint8_t *)config + config_settings[index].offset, &value->text, sizeof value->text);
}

enum err config_init(struct config *config)
{
    /* no default is wrong, so there is nothing to complain of */
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        config->rows[i].spec = &config_settings[i];
        TRY(config_set(config, i, CONFIG_DEFAULT, "", ""));
    }
    return OK;
}

void config_deinit(struct config *config)
{
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        char *text = config->values[i].text;
        if (text != NULL && config_settings[i].kind == OPTION_SECRET)
            explicit_bzero(text, strlen(text));
        free(text);
        free(config->values[i].asked);
        free(config->rows[i].room);
        forget_older(&config->values[i]);
    }
    memset(config, 0, sizeof *config);
}

bool config_given(const struct config *config, const char *name)
{
    int index = config_find(name);
    ASSERT(index >= 0);
    return config->values[index].origin != CONFIG_DEFAULT;
}

/* Returns the index of the setting that the environment variable sets, or -1. An unknown variable is reported only if
 * it looks like a typo. */
static int find_variable(const struct config *config, const char *name)
{
    char variables[CONFIG_SETTINGS][64];
    struct suggest suggest;
    size_t prefix = strlen("DURAMEN_");
    suggest_begin(&suggest, name + prefix);
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        config_variable(&config_settings[i], variables[i], sizeof variables[i]);
        if (strcmp(variables[i], name) == 0) return i;
        suggest_offer(&suggest, variables[i] + prefix);
    }
    const char *meant = suggest_best(&suggest);
    if (meant != NULL) config_say(config, "%s: is unknown; did you mean DURAMEN_%s?", name, meant);
    return -1;
}

enum err config_environment(struct config *config, const char *const *variables)
{
    enum err result = OK;
    for (; *variables != NULL; variables++) {
        const char *text = strchr(*variables, '=');
        char name[64];
        if (text == NULL || (size_t)(text - *variables) >= sizeof name) continue;
        /* the first line of a file of variables may bring its byte-order mark along */
        struct bytes seen = text_trim(bytes_of(*variables, (size_t)(text - *variables)));
        snprintf(name, sizeof name, "%.*s", (int)seen.size, (const char *)seen.at);
        if (strncmp(name, "DURAMEN_", 8) != 0) continue;
        int index = find_variable(config, name);
        if (index < 0) continue;
        if (!config_settings[index].only_flag) {
            enum err err = config_set(config, index, CONFIG_ENVIRONMENT, name, text + 1);
            if (err != OK) result = err;
        } else if (text[1] != '\0') {
            config_say(config, "%s: is ignored; --%s is taken from the command line only", name,
                config_settings[index].name);
        }
    }
    return result;
}

/* Who gives TLS a port that is the plain one only by default means it for TLS alone. */
static void yield_port(const struct config *config, const char *name, char **plain, const char *tls)
{
    if (!address_is_off(tls) && !address_is_off(*plain) && !config_given(config, name) &&
        strcmp(strrchr(tls, ':'), strrchr(*plain, ':')) == 0)
        *plain = NULL;
}

enum err config_check_tls(const struct config *config)
{
    const struct server_config *server = &config->server;
    const char *name = NULL, *lack = NULL;
    if (server->tls_clients_required && server->tls_ca == NULL) {
        name = "tls-clients";
        lack = "tls-ca, the CA of the clients' certificates";
    } else if (server_config_has_tls(server)) {
        if (server->tls_cert != NULL && server->tls_key != NULL) return OK;
        name = address_is_off(server->tls_listen) ? "tls-http" : "tls-listen";
        lack = "tls-cert and tls-key; `duramen cert` makes them for a first try";
    } else {
        bool said = server->tls_listen != NULL || server->tls_http != NULL;
        if (said || server->tls_cert == NULL) return OK;
        name = "tls-cert";
        lack = "tls-listen or tls-http, else nothing is encrypted";
    }
    config_say(config, "%s: %s needs %s", config->values[config_find(name)].place, name, lack);
    return ERR_INVALID;
}

enum err config_finish(struct config *config)
{
    struct server_config *server = &config->server;
    enum err result = OK;
    yield_port(config, "listen", &server->listen, server->tls_listen);
    yield_port(config, "http", &server->http, server->tls_http);
    if (!config_given(config, "initial-layout") &&
        (server->redis_cluster == REDIS_CLUSTER_YES || server->gather_limit == 0))
        TRY(config_set(config, config_find("initial-layout"), CONFIG_DEFAULT, "", "spread"));
    if (!map_ranges_valid(server->ranges)) {
        config_say(config, "%s: ranges must be a power of two, up to %d",
            config->values[config_find("ranges")].place, MAP_RANGES_MAX);
        result = ERR_INVALID;
    }
    if (config->password != NULL && config->password_file != NULL) {
        config_say(config, "%s: requirepass and password-file are both set; remove one of them",
            config->values[config_find("requirepass")].place);
        result = ERR_INVALID;
    }
    return result;
}

/* A default shrinks silently. */
static enum err lower_size(struct config *config, const char *name, uint64_t *size, uint64_t most)
{
    struct config_value *value = &config->values[config_find(name)];
    uint64_t mib = (most > CONFIG_MEMORY_LEAST ? most : CONFIG_MEMORY_LEAST) >> 20;
    if (*size <= mib << 20) return OK;
    char text[32];
    snprintf(text, sizeof text, "%lluMiB", (unsigned long long)mib);
    char *copy = strdup(text);
    if (copy == NULL) return ERR_NOMEM;
    if (value->origin != CONFIG_DEFAULT)
        config_say(config, "%s: %s is %s, but this node has memory for only %s, and uses that",
            value->place, name, value->text, text);
    free(value->asked);
    value->asked = value->text;
    value->text = copy;
    *size = mib << 20;
    return OK;
}

static enum err lower_default(
    struct config *config, const char *name, uint64_t *size, uint64_t most)
{
    bool is_given = config->values[config_find(name)].origin != CONFIG_DEFAULT;
    return is_given ? OK : lower_size(config, name, size, most);
}

enum err config_fit_memory(struct config *config, uint64_t most)
{
    return lower_size(config, "memory", &config->server.memory, most);
}

enum err config_fit_defaults(struct config *config, uint64_t machine)
{
    struct server_config *server = &config->server;
    struct container_shares shares = container_shares_of(machine);
    TRY(lower_default(config, "memory", &server->memory, shares.memory));
    TRY(lower_default(config, "client-memory", &server->client_memory, shares.client_memory));
    TRY(lower_default(config, "script-memory", &server->script_memory, shares.script_memory));
    return lower_default(config, "output-limit", &server->output_limit, shares.output_limit);
}
