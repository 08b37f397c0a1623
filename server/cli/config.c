#define _GNU_SOURCE
#include "server/cli/config.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "base/text.h"
#include "cluster/map/map.h"
#include "cluster/map/place.h"
#include "server/cli/config_internal.h"
#include "server/cli/suggest.h"

/* The order in which the places are read does not matter: a value is stored only over one of the
 * same or a weaker origin. */

#define FIELD(member) offsetof(struct config, member)

static const struct config_setting settings[CONFIG_SETTINGS] = {
    {.name = "data",
        .kind = CONFIG_PATH,
        .offset = FIELD(server.data),
        .fallback = "",
        .argument = "DIR",
        .help = "folder of this node's data; made if absent"},
    {.name = "listen",
        .kind = CONFIG_ADDRESS,
        .offset = FIELD(server.listen),
        .fallback = "127.0.0.1:7379",
        .argument = "HOST:PORT",
        .help = "address for Redis clients; port 0 picks a free one, off serves none"},
    {.name = "http",
        .kind = CONFIG_ADDRESS,
        .offset = FIELD(server.http),
        .fallback = "127.0.0.1:7380",
        .argument = "HOST:PORT",
        .help = "address of the HTTP interface, metrics and dashboard, or off"},
    {.name = "peer",
        .kind = CONFIG_ADDRESS,
        .offset = FIELD(server.peer),
        .fallback = "127.0.0.1:7381",
        .argument = "HOST:PORT",
        .help = "address other nodes reach this one by; port 0 picks a free one, off stays alone"},
    {.name = "join",
        .kind = CONFIG_ADDRESSES,
        .offset = FIELD(server.join),
        .fallback = "",
        .argument = "HOST:PORT[,...]",
        .help = "peer address of any running node of the cluster that a new folder becomes a "
                "member of"},
    {.name = "join-timeout",
        .kind = CONFIG_SECONDS,
        .offset = FIELD(server.join_timeout_s),
        .fallback = "60s",
        .argument = "TIME",
        .least = 1,
        .most = 86400,
        .help = "gives up joining after this long"},
    {.name = "cluster-secret-file",
        .kind = CONFIG_PATH,
        .offset = FIELD(server.cluster_secret_file),
        .fallback = "",
        .argument = "FILE",
        .help = "file with the secret all nodes share; needed unless peer is on loopback and there "
                "is no password"},
    {.name = "name",
        .kind = CONFIG_NAME,
        .offset = FIELD(server.name),
        .fallback = "",
        .argument = "NAME",
        .help = "name of this node, fixed at the first start; made up if not given"},
    {.name = "zone",
        .kind = CONFIG_NAME,
        .offset = FIELD(server.zone),
        .fallback = "",
        .argument = "ZONE",
        .help = "failure domain of this node"},
    {.name = "weight",
        .kind = CONFIG_HUNDREDTHS,
        .offset = FIELD(server.weight),
        .fallback = "1",
        .argument = "W",
        .least = PLACE_WEIGHT_LEAST,
        .most = PLACE_WEIGHT_MOST,
        .help = "this node's share of copies and leads, against a node of weight 1"},
    {.name = "replicas",
        .kind = CONFIG_COUNT,
        .offset = FIELD(server.replicas),
        .fallback = "3",
        .argument = "N",
        .least = 1,
        .most = 7,
        .help = "copies of every range once there are enough nodes"},
    {.name = "replace-after",
        .kind = CONFIG_SECONDS,
        .offset = FIELD(server.replace_after_s),
        .fallback = "10min",
        .argument = "TIME",
        .least = 1,
        .most = 31536000,
        .or_off = true,
        .help = "a node dead for so long loses its copies to others that have room, or off"},
    {.name = "forget-after",
        .kind = CONFIG_SECONDS,
        .offset = FIELD(server.forget_after_s),
        .fallback = "10min",
        .argument = "TIME",
        .least = 1,
        .most = 31536000,
        .help = "how long deletions in quorum and gossip buckets are remembered at least"},
    {.name = "deadline-ms",
        .kind = CONFIG_COUNT,
        .offset = FIELD(server.deadline_ms),
        .fallback = "2000",
        .argument = "MILLISECONDS",
        .least = 100,
        .most = 60000,
        .help = "after this long a request that needs other nodes is answered with an error"},
    {.name = "leases",
        .kind = CONFIG_SWITCH,
        .offset = FIELD(server.leases),
        .fallback = "no",
        .argument = "yes|no",
        .help = "leaders answer reads without asking a majority; needs clocks that run evenly"},
    {.name = "routing",
        .kind = CONFIG_WORD,
        .offset = FIELD(server.routing),
        .fallback = "map",
        .words = "map|chord",
        .argument = "HOW",
        .help = "how this node finds a key's leader: map (it hears all leaders) or chord (it asks "
                "its way)"},
    {.name = "ranges",
        .kind = CONFIG_COUNT,
        .offset = FIELD(server.ranges),
        .fallback = "64",
        .argument = "N",
        .least = 1,
        .most = MAP_RANGES_MAX,
        .help = "parts of the key space, a power of two; fixed at the first start"},
    {.name = "memory",
        .kind = CONFIG_SIZE,
        .offset = FIELD(server.memory),
        .fallback = "512MiB",
        .argument = "SIZE",
        .least = CONFIG_MEMORY_LEAST,
        .most = (uint64_t)1 << 46,
        .help = "budget of the memtables, between two checkpoints"},
    {.name = "log-bytes",
        .kind = CONFIG_SIZE,
        .offset = FIELD(server.log_bytes),
        .fallback = "4GiB",
        .argument = "SIZE",
        .least = 256 << 20,
        .most = (uint64_t)1 << 46,
        .help = "disk space the log may take; writes are refused when it is full"},
    {.name = "log-io",
        .kind = CONFIG_CHOICE,
        .offset = FIELD(log_io),
        .fallback = "auto",
        .words = "auto|dsync|ring-dsync|ring-link|posix",
        .argument = "HOW",
        .help = "how the log writes: auto, dsync, ring-dsync, ring-link or posix"},
    {.name = "io",
        .kind = CONFIG_WORD,
        .offset = FIELD(server.io),
        .fallback = "auto",
        .words = "auto|uring|posix",
        .argument = "HOW",
        .help = "how connections are served: auto, uring or posix (epoll)"},
    {.name = "requirepass",
        .kind = CONFIG_SECRET,
        .offset = FIELD(password),
        .fallback = "",
        .argument = "SECRET",
        .help = "password of all clients, plain or as `duramen passwd` prints it; other users of "
                "the machine can see flags, so prefer password-file"},
    {.name = "password-file",
        .kind = CONFIG_PATH,
        .offset = FIELD(password_file),
        .fallback = "",
        .argument = "FILE",
        .help = "file whose first line is the password, plain or as `duramen passwd` prints it"},
    {.name = "connections",
        .kind = CONFIG_COUNT,
        .offset = FIELD(server.connections_max),
        .fallback = "10000",
        .argument = "N",
        .least = 1,
        .most = 1000000,
        .help = "clients at once; more are refused with an error"},
    {.name = "output-limit",
        .kind = CONFIG_SIZE,
        .offset = FIELD(server.output_limit),
        .fallback = "64MiB",
        .argument = "SIZE",
        .least = 64 << 10,
        .most = (uint64_t)1 << 40,
        .help = "longest reply; a longer one is an error in its place"},
    {.name = "client-memory",
        .kind = CONFIG_SIZE,
        .offset = FIELD(server.client_memory),
        .fallback = "256MiB",
        .argument = "SIZE",
        .least = 1 << 20,
        .most = (uint64_t)1 << 46,
        .help = "memory of all connections together; beyond it reading pauses"},
    {.name = "idle-timeout",
        .kind = CONFIG_SECONDS,
        .offset = FIELD(server.idle_timeout_s),
        .fallback = "off",
        .argument = "TIME",
        .most = 31536000,
        .help = "closes connections idle for longer, or off"},
    {.name = "slowlog-us",
        .kind = CONFIG_MICROS,
        .offset = FIELD(server.slowlog_us),
        .fallback = "10000",
        .argument = "MICROSECONDS",
        .most = UINT64_MAX,
        .help = "commands that take longer go to SLOWLOG; off for none"},
    {.name = "slowlog-len",
        .kind = CONFIG_COUNT,
        .offset = FIELD(server.slowlog_max),
        .fallback = "128",
        .argument = "N",
        .most = 100000,
        .help = "entries SLOWLOG keeps"},
    {.name = "enable-debug-command",
        .kind = CONFIG_SWITCH,
        .offset = FIELD(server.debug_command),
        .fallback = "no",
        .argument = "yes|no",
        .help = "allows DEBUG"},
    {.name = "redis-cluster",
        .kind = CONFIG_CHOICE,
        .offset = FIELD(server.redis_cluster),
        .fallback = "auto",
        .words = "auto|yes|no",
        .argument = "auto|yes|no",
        .help = "whether Redis clients are told which node leads a key: those that ask where "
                "slots are, all, or none"},
    {.name = "jobs-dir",
        .kind = CONFIG_PATH,
        .offset = FIELD(server.jobs_dir),
        .fallback = "",
        .argument = "DIR",
        .help = "folder of executables that clients may run as jobs; none if not given"},
    {.name = "jobs-timeout",
        .kind = CONFIG_SECONDS,
        .offset = FIELD(server.jobs_timeout_s),
        .fallback = "10s",
        .argument = "TIME",
        .least = 1,
        .most = 3600,
        .help = "an executable that runs for longer is ended"},
    {.name = "scrub",
        .kind = CONFIG_SWITCH,
        .offset = FIELD(server.scrub),
        .fallback = "yes",
        .argument = "yes|no",
        .help = "checks every stored value in the background"},
    {.name = "accept-loss",
        .kind = CONFIG_NUMBER,
        .offset = FIELD(server.accept_loss),
        .fallback = "",
        .argument = "LSN",
        .most = UINT64_MAX,
        .not_in_file = true,
        .only_flag = true,
        .help = "cuts a damaged log at this LSN, as the refusal to start named it; what was "
                "acknowledged from there on is lost"},
    {.name = "allowed-hosts",
        .kind = CONFIG_HOSTS,
        .offset = FIELD(server.allowed_hosts),
        .fallback = "",
        .argument = "NAME[,...]",
        .help = "names the HTTP Host header may have beside those of this machine"},
    {.name = "log-level",
        .kind = CONFIG_WORD,
        .offset = FIELD(server.log_level),
        .fallback = "info",
        .words = "debug|info|warn|error",
        .argument = "LEVEL",
        .help = "debug, info, warn or error"},
    {.name = "log-format",
        .kind = CONFIG_CHOICE,
        .offset = FIELD(log_format),
        .fallback = "logfmt",
        .words = "logfmt|json",
        .argument = "FORMAT",
        .help = "logfmt or json, one line an event on standard error"},
    {.name = "config",
        .kind = CONFIG_PATH,
        .offset = FIELD(file),
        .fallback = "",
        .argument = "FILE",
        .not_in_file = true,
        .help = "file with settings, one `name = value` a line"},
};

const struct config_setting *config_settings(void)
{
    return settings;
}

int config_find(const char *name)
{
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        if (strcmp(settings[i].name, name) == 0) return i;
    }
    return -1;
}

void config_variable(const struct config_setting *setting, char *target, size_t capacity)
{
    int size = snprintf(target, capacity, "DURAMEN_%s", setting->name);
    ASSERT(size > 0 && (size_t)size < capacity);
    for (; *target != '\0'; target++)
        *target = *target == '-' ? '_' : (char)toupper((unsigned char)*target);
}

void config_say(config_complain complain, void *ctx, const char *format, ...)
{
    char sentence[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(sentence, sizeof sentence, format, arguments);
    va_end(arguments);
    /* a line end in a value would hide what stands before it */
    for (char *at = sentence; *at != '\0'; at++) {
        if (iscntrl((unsigned char)*at)) *at = '?';
    }
    complain(ctx, sentence);
}

/* Digits only, without sign, space or overflow; *rest_out is what follows them. */
static bool parse_digits(const char *text, uint64_t *value_out, const char **rest_out)
{
    if (!isdigit((unsigned char)text[0])) return false;
    errno = 0;
    char *end;
    unsigned long long value = strtoull(text, &end, 10);
    if (errno != 0) return false;
    *value_out = value;
    *rest_out = end;
    return true;
}

/* 3, 0.5 or 1.25: at most two decimals. */
static bool parse_hundredths(const char *text, uint64_t *value_out)
{
    uint64_t whole, part = 0;
    const char *rest;
    if (!parse_digits(text, &whole, &rest) || whole > UINT32_MAX) return false;
    if (*rest == '.') {
        size_t size = strspn(rest + 1, "0123456789");
        if (size < 1 || size > 2 || !parse_digits(rest + 1, &part, &rest)) return false;
        if (size == 1) part *= 10;
    }
    *value_out = whole * 100 + part;
    return *rest == '\0';
}

struct unit {
    const char *name;
    uint64_t factor;
};

static enum err scale(const struct unit *units, const char *name, uint64_t *value)
{
    for (; units->name != NULL; units++) {
        if (strcasecmp(units->name, name) != 0) continue;
        if (__builtin_mul_overflow(*value, units->factor, value)) return ERR_INVALID;
        return OK;
    }
    return ERR_INVALID;
}

enum err config_parse_size(const char *text, uint64_t *bytes_out)
{
    static const struct unit units[] = {{"", 1}, {"b", 1}, {"k", 1ull << 10}, {"kb", 1000},
        {"kib", 1ull << 10}, {"m", 1ull << 20}, {"mb", 1000000}, {"mib", 1ull << 20},
        {"g", 1ull << 30}, {"gb", 1000000000}, {"gib", 1ull << 30}, {"t", 1ull << 40},
        {"tb", 1000000000000}, {"tib", 1ull << 40}, {NULL, 0}};
    uint64_t value;
    const char *rest;
    if (!parse_digits(text, &value, &rest)) return ERR_INVALID;
    TRY(scale(units, rest, &value));
    *bytes_out = value;
    return OK;
}

enum err config_parse_duration(const char *text, uint64_t unit_us, uint64_t *us_out)
{
    const struct unit units[] = {{"", unit_us}, {"us", 1}, {"ms", 1000}, {"s", 1000000},
        {"m", 60000000}, {"min", 60000000}, {"h", 3600000000}, {NULL, 0}};
    uint64_t value;
    const char *rest;
    if (!parse_digits(text, &value, &rest)) return ERR_INVALID;
    TRY(scale(units, rest, &value));
    *us_out = value;
    return OK;
}

static bool port_valid(const char *text)
{
    uint64_t port;
    const char *rest;
    return parse_digits(text, &port, &rest) && *rest == '\0' && port <= 65535;
}

static bool letters_valid(const char *text, size_t size)
{
    for (size_t i = 0; i < size; i++) {
        if (!isalnum((unsigned char)text[i]) && strchr("._-", text[i]) == NULL) return false;
    }
    return size > 0;
}

static bool host_valid(const char *text, size_t size)
{
    return size <= 63 && letters_valid(text, size);
}

enum err config_parse_address(const char *typed, char *target, size_t capacity)
{
    struct bytes trimmed = text_trim(bytes_of_text(typed));
    char text[80];
    if (trimmed.size >= sizeof text) return ERR_INVALID;
    memcpy(text, trimmed.at, trimmed.size);
    text[trimmed.size] = '\0';
    const char *host = "";
    if (strcmp(text, "off") == 0) {
    } else if (port_valid(text)) {
        host = "127.0.0.1:";
    } else if (text[0] == '[') {
        const char *close = strchr(text, ']');
        if (close == NULL || close[1] != ':' || !port_valid(close + 2)) return ERR_INVALID;
        char inner[80];
        size_t size = (size_t)(close - text) - 1;
        memcpy(inner, text + 1, size);
        inner[size] = '\0';
        struct in6_addr address;
        if (inet_pton(AF_INET6, inner, &address) != 1) return ERR_INVALID;
    } else {
        const char *colon = strchr(text, ':');
        if (colon == NULL || !port_valid(colon + 1)) return ERR_INVALID;
        if (!letters_valid(text, (size_t)(colon - text))) return ERR_INVALID;
    }
    int size = snprintf(target, capacity, "%s%s", host, text);
    return size > 0 && (size_t)size < capacity ? OK : ERR_INVALID;
}

/* Index of `text` among words separated by '|', or -1. */
static int find_word(const char *words, const char *text)
{
    size_t size = strlen(text);
    for (int index = 0;; index++) {
        size_t word_size = strcspn(words, "|");
        if (word_size == size && strncmp(words, text, size) == 0) return index;
        if (words[word_size] == '\0') return -1;
        words += word_size + 1;
    }
}

static bool parse_switch(const char *text, bool *value_out)
{
    static const char *const words[][2] = {
        {"yes", "no"}, {"true", "false"}, {"on", "off"}, {"1", "0"}};
    for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
        if (strcasecmp(text, words[i][0]) == 0 || strcasecmp(text, words[i][1]) == 0) {
            *value_out = strcasecmp(text, words[i][0]) == 0;
            return true;
        }
    }
    return false;
}

static bool name_valid(const char *text)
{
    return isalnum((unsigned char)text[0]) && host_valid(text, strlen(text));
}

/* Checks every element of a comma-separated list and joins them again in full form. */
static bool parse_list(enum config_kind kind, const char *text, char *target, size_t capacity)
{
    size_t used = 0;
    for (;;) {
        size_t size = strcspn(text, ",");
        struct bytes trimmed = text_trim(bytes_of(text, size));
        char element[80], full[96];
        if (trimmed.size >= sizeof element) return false;
        memcpy(element, trimmed.at, trimmed.size);
        element[trimmed.size] = '\0';
        if (kind == CONFIG_HOSTS) {
            if (!host_valid(element, trimmed.size)) return false;
            snprintf(full, sizeof full, "%s", element);
        } else {
            if (strcmp(element, "off") == 0) return false;
            if (config_parse_address(element, full, sizeof full) != OK) return false;
        }
        int more = snprintf(target + used, capacity - used, "%s%s", used > 0 ? "," : "", full);
        if (more < 0 || (size_t)more >= capacity - used) return false;
        used += (size_t)more;
        if (text[size] == '\0') return true;
        text += size + 1;
    }
}

/* A value that passed its check: what goes into the field, and its text. */
struct parsed {
    char text[CONFIG_VALUE_MAX + 1];
    uint64_t number;
};

/* Returns NULL if `text` is legal for the setting, else what to write ("write ..."). */
static const char *parse_value(
    const struct config_setting *setting, const char *text, struct parsed *parsed)
{
    bool is_switch = false;
    snprintf(parsed->text, sizeof parsed->text, "%s", text);
    parsed->number = 0;
    const char *rest = "";
    switch (setting->kind) {
    case CONFIG_PATH:
    case CONFIG_SECRET:
        return NULL;
    case CONFIG_NAME:
        if (!name_valid(text))
            return "write up to 63 letters, digits, '_', '.' or '-', first a letter or digit";
        return NULL;
    case CONFIG_HOSTS:
        if (!parse_list(setting->kind, text, parsed->text, sizeof parsed->text))
            return "write host names without ports, separated by commas";
        return NULL;
    case CONFIG_ADDRESS:
        if (config_parse_address(text, parsed->text, sizeof parsed->text) != OK)
            return "write HOST:PORT, a port alone, [::1]:PORT or off";
        return NULL;
    case CONFIG_ADDRESSES:
        if (!parse_list(setting->kind, text, parsed->text, sizeof parsed->text))
            return "write HOST:PORT, several separated by commas";
        return NULL;
    case CONFIG_SIZE:
        if (config_parse_size(text, &parsed->number) != OK)
            return "write a size such as 64MiB, 1GB or 1048576";
        break;
    case CONFIG_COUNT:
    case CONFIG_NUMBER:
        if (!parse_digits(text, &parsed->number, &rest) || *rest != '\0')
            return "write a whole number";
        break;
    case CONFIG_HUNDREDTHS:
        if (!parse_hundredths(text, &parsed->number) || parsed->number < setting->least ||
            parsed->number > setting->most)
            return "write a number from 0.1 to 100 with at most two decimals";
        break;
    case CONFIG_MICROS:
        parsed->number = UINT64_MAX;
        if (strcmp(text, "off") != 0 && strcmp(text, "-1") != 0 &&
            config_parse_duration(text, 1, &parsed->number) != OK)
            return "write microseconds, a time such as 10ms, or off";
        break;
    case CONFIG_SECONDS:
        if (setting->or_off && strcmp(text, "off") == 0) return NULL;
        if (strcmp(text, "off") != 0 && config_parse_duration(text, 1000000, &parsed->number) != OK)
            return "write seconds, a time such as 5m, or off";
        if (parsed->number % 1000000 != 0) return "write whole seconds";
        parsed->number /= 1000000;
        break;
    case CONFIG_CHOICE:
    case CONFIG_WORD:
        if (find_word(setting->words, text) < 0) return "write one of ";
        parsed->number = (uint64_t)find_word(setting->words, text);
        return NULL;
    case CONFIG_SWITCH:
        if (!parse_switch(text, &is_switch)) return "write yes or no";
        parsed->number = is_switch;
        return NULL;
    }
    if (parsed->number < setting->least) return "the least is ";
    if (parsed->number > setting->most) return "the most is ";
    return NULL;
}

static void store_value(struct config *config, const struct config_setting *setting,
    const struct parsed *parsed, char *text)
{
    uint8_t *field = (uint8_t *)config + setting->offset;
    uint32_t narrow = (uint32_t)parsed->number;
    bool flag = parsed->number != 0;
    switch (setting->kind) {
    case CONFIG_PATH:
    case CONFIG_NAME:
    case CONFIG_HOSTS:
    case CONFIG_ADDRESS:
    case CONFIG_ADDRESSES:
    case CONFIG_WORD:
    case CONFIG_SECRET:
        memcpy(field, &text, sizeof text);
        break;
    case CONFIG_SIZE:
    case CONFIG_NUMBER:
    case CONFIG_MICROS:
        memcpy(field, &parsed->number, sizeof parsed->number);
        break;
    case CONFIG_COUNT:
    case CONFIG_HUNDREDTHS:
    case CONFIG_SECONDS:
    case CONFIG_CHOICE:
        memcpy(field, &narrow, sizeof narrow);
        break;
    case CONFIG_SWITCH:
        memcpy(field, &flag, sizeof flag);
        break;
    }
}

static void complain_value(const struct config_setting *setting, const char *place,
    const char *text, const char *advice, config_complain complain, void *ctx)
{
    char more[64] = "";
    if (setting->kind == CONFIG_CHOICE || setting->kind == CONFIG_WORD)
        snprintf(more, sizeof more, "%s", setting->words);
    else if (strcmp(advice, "the least is ") == 0)
        snprintf(more, sizeof more, "%llu", (unsigned long long)setting->least);
    else if (strcmp(advice, "the most is ") == 0)
        snprintf(more, sizeof more, "%llu", (unsigned long long)setting->most);
    bool secret = setting->kind == CONFIG_SECRET;
    config_say(complain, ctx, "%s: '%.120s' is no value for %s; %s%s", place,
        secret ? "(hidden)" : text, setting->name, advice, more);
}

/* What releases up to 0.2 made of it. */
static struct bytes older_reading(struct bytes typed, enum config_origin origin)
{
    return origin == CONFIG_FILE ? text_trim(text_before(typed, ";")) : typed;
}

/* What its writer means. A password stays as it was read before where a guess would make it a weaker one, or none. */
static struct bytes meant_by(
    const struct config_setting *setting, enum config_origin origin, struct bytes typed)
{
    if (origin == CONFIG_FLAG || origin == CONFIG_DEFAULT) return text_without_end(typed);
    struct bytes value = text_value(typed);
    if (setting->kind != CONFIG_SECRET || (value.size > 0 && !text_is_unclear(typed))) return value;
    return text_without_end(older_reading(typed, origin));
}

/* Says what has become of a password that is not simply what stands there. */
static void explain_password(const struct config_value *value, struct bytes typed,
    const char *place, config_complain complain, void *ctx)
{
    const char *text = value->text != NULL ? value->text : "";
    const char *what = NULL;
    if (value->older != NULL) {
        what = "has blanks, quotes or a remark around it; clients are let in with them or without";
    } else if (!bytes_equal(text_value(typed), bytes_of_text(text))) {
        what = "has what may be a remark, which is taken as a part of the password";
    } else if (text_is_unclear(typed)) {
        what = text[0] != '\0' ? "ends before the ; that begins a remark"
                               : "is only a remark, so there is no password";
    }
    if (what != NULL)
        config_say(complain, ctx,
            "%s: requirepass %s. In a password-file the whole first line counts", place, what);
}

/* Puts what was meant to target[CONFIG_VALUE_MAX + 1]. NULL, or what is wrong with it. */
static const char *read_typed(const struct config_setting *setting, enum config_origin origin,
    const char *typed, char *target)
{
    struct bytes value = meant_by(setting, origin, bytes_of_text(typed));
    if (value.size > CONFIG_VALUE_MAX) return "write less than 4096 bytes";
    memcpy(target, value.at, value.size);
    target[value.size] = '\0';
    return NULL;
}

static void forget_older(struct config_value *value)
{
    if (value->older != NULL) explicit_bzero(value->older, strlen(value->older));
    free(value->older);
    value->older = NULL;
}

/* Keeps the older reading of a path or password: what it names may be there since then, and clients may send it. False:
 * no memory. */
static bool keep_older(const struct config_setting *setting, enum config_origin origin,
    const char *typed, struct config_value *value)
{
    struct bytes older = older_reading(bytes_of_text(typed), origin);
    bool secret = setting->kind == CONFIG_SECRET;
    if (secret) older = text_without_end(older);
    forget_older(value);
    if ((setting->kind != CONFIG_PATH && !secret) || value->text == NULL ||
        bytes_equal(older, bytes_of_text(value->text)))
        return true;
    value->older = strndup((const char *)older.at, older.size);
    return value->older != NULL;
}

enum err config_set(struct config *config, int index, enum config_origin origin, const char *place,
    const char *typed, config_complain complain, void *ctx)
{
    ASSERT(index >= 0 && index < CONFIG_SETTINGS);
    const struct config_setting *setting = &settings[index];
    struct config_value *value = &config->values[index];
    struct parsed parsed;
    char text[CONFIG_VALUE_MAX + 1];
    const char *unclear = read_typed(setting, origin, typed, text);
    if (unclear != NULL) {
        complain_value(setting, place, typed, unclear, complain, ctx);
        return ERR_INVALID;
    }
    /* empty means "as if not given": how an environment variable is unset in many places */
    const char *wanted = text[0] != '\0' ? text : setting->fallback;
    char *copy = NULL;
    if (wanted[0] != '\0') {
        const char *advice = parse_value(setting, wanted, &parsed);
        if (advice != NULL) {
            complain_value(setting, place, text, advice, complain, ctx);
            return ERR_INVALID;
        }
        if (origin < value->origin) return OK;
        copy = strdup(parsed.text);
        if (copy == NULL) return ERR_NOMEM;
    } else {
        if (origin < value->origin) return OK;
        parsed.number = 0;
    }
    store_value(config, setting, &parsed, copy);
    free(value->text);
    value->text = copy;
    value->origin = text[0] != '\0' ? origin : CONFIG_DEFAULT;
    snprintf(value->place, sizeof value->place, "%s", value->origin == CONFIG_DEFAULT ? "" : place);
    if (!keep_older(setting, origin, typed, value)) return ERR_NOMEM;
    if (setting->kind == CONFIG_SECRET && origin != CONFIG_FLAG)
        explain_password(value, bytes_of_text(typed), place, complain, ctx);
    return OK;
}

void config_take_older(struct config *config, int index)
{
    struct config_value *value = &config->values[index];
    ASSERT(settings[index].kind == CONFIG_PATH && value->older != NULL);
    free(value->text);
    value->text = value->older;
    value->older = NULL;
    memcpy((uint8_t *)config + settings[index].offset, &value->text, sizeof value->text);
}

static void complain_nowhere(void *ctx, const char *sentence)
{
    (void)ctx;
    (void)sentence;
}

enum err config_init(struct config *config)
{
    memset(config, 0, sizeof *config);
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        enum err err = config_set(config, i, CONFIG_DEFAULT, "", "", complain_nowhere, NULL);
        ASSERT(err == OK || err == ERR_NOMEM);
        if (err != OK) {
            config_deinit(config);
            return err;
        }
    }
    return OK;
}

void config_deinit(struct config *config)
{
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        char *text = config->values[i].text;
        if (text != NULL && settings[i].kind == CONFIG_SECRET) explicit_bzero(text, strlen(text));
        free(text);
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

/* A variable of that prefix that no setting has: only a likely slip of the keyboard is worth a word. */
static void complain_variable(const char *name, config_complain complain, void *ctx)
{
    char variables[CONFIG_SETTINGS][64];
    struct suggest suggest;
    size_t prefix = strlen("DURAMEN_");
    suggest_begin(&suggest, name + prefix);
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        config_variable(&settings[i], variables[i], sizeof variables[i]);
        suggest_offer(&suggest, variables[i] + prefix);
    }
    const char *meant = suggest_best(&suggest);
    if (meant != NULL)
        config_say(complain, ctx, "%s: is unknown; did you mean DURAMEN_%s?", name, meant);
}

enum err config_environment(
    struct config *config, const char *const *variables, config_complain complain, void *ctx)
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
        bool known = false;
        for (int i = 0; i < CONFIG_SETTINGS && !known; i++) {
            char variable[64];
            config_variable(&settings[i], variable, sizeof variable);
            known = strcmp(variable, name) == 0;
            if (!known) continue;
            if (settings[i].only_flag && text[1] != '\0')
                config_say(complain, ctx,
                    "%s: is ignored; --%s is taken from the command line only", name,
                    settings[i].name);
            if (settings[i].only_flag) continue;
            enum err err = config_set(config, i, CONFIG_ENVIRONMENT, name, text + 1, complain, ctx);
            if (err != OK) result = err;
        }
        if (!known) complain_variable(name, complain, ctx);
    }
    return result;
}

enum err config_finish(struct config *config, config_complain complain, void *ctx)
{
    struct server_config *server = &config->server;
    enum err result = OK;
    if (!map_ranges_valid(server->ranges)) {
        config_say(complain, ctx, "%s: ranges must be a power of two, up to %d",
            config->values[config_find("ranges")].place, MAP_RANGES_MAX);
        result = ERR_INVALID;
    }
    if (config->password != NULL && config->password_file != NULL) {
        config_say(complain, ctx,
            "%s: requirepass and password-file are both set; remove one of them",
            config->values[config_find("requirepass")].place);
        result = ERR_INVALID;
    }
    server->log_io = (enum log_io)config->log_io;
    server->log_json = config->log_format == 1;
    return result;
}

enum err config_fit_memory(
    struct config *config, uint64_t most, config_complain complain, void *ctx)
{
    struct config_value *value = &config->values[config_find("memory")];
    uint64_t mib = (most > CONFIG_MEMORY_LEAST ? most : CONFIG_MEMORY_LEAST) >> 20;
    if (config->server.memory <= mib << 20) return OK;
    char text[32];
    snprintf(text, sizeof text, "%lluMiB", (unsigned long long)mib);
    char *copy = strdup(text);
    if (copy == NULL) return ERR_NOMEM;
    config_say(complain, ctx, "%s: memory is %s, of which this node can use no more than %s here",
        value->place[0] != '\0' ? value->place : "default", value->text, text);
    free(value->text);
    value->text = copy;
    config->server.memory = mib << 20;
    return OK;
}
