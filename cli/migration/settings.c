#define _GNU_SOURCE
#include <unistd.h>

#include "base/codec.h"
#include "base/text.h"
#include "cli/common/result.h"
#include "cli/migration/follower.h"
#include "modules/pubsub/messages.h"

/* The settings of a Redis that its programs rely on. The follower fetches them, since only it can log in at the source.
 * `duramen follow --promote` compares and applies them after the switch, so no failure here can stop that.
 *
 * They are passed as bulk strings: why CONFIG GET has failed, or nothing; then names and values. */

enum { VALUE_MAX = 200, MEASURE_S = 120, POLL_US = 20000 };

/* What a CONFIG SET reaches. */
enum scope { SCOPE_NOTHING, SCOPE_NODE, SCOPE_CLUSTER, SCOPE_BUCKET };

/* NOLINTNEXTLINE(clang-analyzer-optin.performance.Padding): the fields are the columns of the table */
static const struct source_setting {
    const char *name;
    enum scope scope;
    const char *flag, *unit; /* that set it when a node starts */
    bool is_limit; /* a higher value here is no difference */
    const char *usual; /* Redis' default, if that is no sign that programs need it */
    const char *old_name; /* before Redis 7.0 */
    const char *advice;
} settings[] = {
    {"maxmemory", .scope = SCOPE_BUCKET},
    {"maxmemory-policy", .scope = SCOPE_BUCKET},
    {"notify-keyspace-events", SCOPE_CLUSTER, .flag = "--notify-keyspace-events", .usual = ""},
    {"busy-reply-threshold", SCOPE_CLUSTER, "--busy-reply-threshold", .old_name = "lua-time-limit"},
    {"stream-node-max-entries", .scope = SCOPE_CLUSTER},
    {"timeout", SCOPE_NODE, "--idle-timeout", .unit = "s"},
    {"maxclients", SCOPE_NODE, "--connections", .is_limit = true, .usual = "10000"},
    {"client-output-buffer-limit", .scope = SCOPE_NODE},
    {"acl-pubsub-default", .scope = SCOPE_NODE},
    {"tracking-table-max-keys", .scope = SCOPE_NODE},
    {"databases", .flag = "--databases", .is_limit = true},
    {"proto-max-bulk-len", .is_limit = true, .usual = "536870912",
        .advice = "a larger --client-memory on all nodes raises it, up to 512 MiB"},
    {"stream-idmp-duration", .usual = "100", .advice = "XCFGSET sets it for one stream"},
    {"stream-idmp-maxsize", .usual = "100", .advice = "XCFGSET sets it for one stream"},
    {"locale-collate", .usual = "", .advice = "SORT ALPHA compares bytes here"},
    {0},
};

/* ---- in the follower ---- */

static void put_pair(struct buffer *out, const char *name, struct bytes value)
{
    resp_bulk(out, bytes_of_text(name));
    resp_bulk(out, value);
}

/* INFO has some of the settings, for a source that forbids or has renamed CONFIG. The masters of a Redis Cluster share
 * the buckets here, so their maxmemory adds up. The first pair with a name counts. */
void settings_fetch(struct follower *self, struct buffer *out)
{
    struct client_resp *source = &self->feeds[0].control;
    struct buffer pairs = {0};
    uint64_t memory = 0;
    bool has_info = true, is_limited = true;
    for (struct feed *feed = self->feeds; feed < self->feeds + self->count && has_info; feed++) {
        has_info = source_ask(&feed->control, "INFO") == CLIENT_DONE &&
            client_resp_field(&feed->control, "maxmemory").size > 0;
        uint64_t most = has_info ? source_number(&feed->control, "maxmemory", "") : 0;
        is_limited = is_limited && most > 0;
        memory += most;
    }
    put_pair(&pairs, "buckets", bytes_of(&self->target.state.locked, sizeof(struct bucket_set)));
    if (has_info) {
        struct bytes clients = client_resp_field(source, "maxclients");
        put_pair(&pairs, "maxmemory", bytes_of_text(figure_of(is_limited ? memory : 0).text));
        put_pair(&pairs, "maxmemory-policy", client_resp_field(source, "maxmemory_policy"));
        if (clients.size > 0) put_pair(&pairs, "maxclients", clients);
    }
    bool has_config = source_ask(source, "CONFIG GET *") == CLIENT_DONE;
    for (const struct source_setting *each = settings; each->name != NULL && has_config; each++) {
        struct bytes value = reply_value_of(source->reply, each->name).text;
        if (value.at == NULL && each->old_name != NULL)
            value = reply_value_of(source->reply, each->old_name).text;
        if (value.at != NULL) put_pair(&pairs, each->name, value);
    }
    resp_bulk(out, bytes_of_text(has_config ? "" : source->detail));
    codec_put_bytes(out, buffer_view(&pairs));
    out->failed = out->failed || pairs.failed;
    buffer_deinit(&pairs);
}

/* ---- the report ---- */

struct comparison {
    struct target *target;
    struct bytes fetched;
    bool carries;
    struct buffer *text;
    json_t *differences;
    size_t concluded; /* how many of them have their command */
    char problem[2 * CLIENT_DETAIL_SIZE]; /* why the others were not carried */
    unsigned nodes; /* that have taken a CONFIG SET */
};

struct text {
    char at[VALUE_MAX];
};

static struct text text_from(struct bytes bytes)
{
    struct text text;
    text_copy(text.at, sizeof text.at, bytes);
    return text;
}

/* `here` NULL: Duramen has no such setting. `bucket` is negative for a setting of nodes. */
static void add_difference(
    struct comparison *self, const char *name, const char *there, const char *here, int bucket)
{
    buffer_printf(self->text, "\n%s is '%s' at the source, and ", name, there);
    if (here == NULL) buffer_puts(self->text, "does not exist");
    if (here != NULL) buffer_printf(self->text, "'%s'", here);
    buffer_printf(self->text, bucket < 0 ? " here" : " in bucket %d", bucket);
    json_array_append_new(self->differences,
        json_pack("{ss so so so* sb}", "name", name, "source", result_text(there), "here",
            result_text(here), "bucket", bucket < 0 ? NULL : json_integer(bucket), "carried", 0));
}

static void set_field(struct comparison *self, const char *field, json_t *value)
{
    for (size_t i = self->concluded; i < json_array_size(self->differences); i++)
        json_object_set(json_array_get(self->differences, i), field, value);
    json_decref(value);
}

/* Adds the words and the quoted value to the text, and as a field to the newest differences. */
static void add_words(
    struct comparison *self, const char *field, const char *words, const char *value)
{
    size_t start = self->text->size;
    buffer_printf(self->text, "%s ", words);
    cli_shell_quote(self->text, bytes_of_text(value));
    char whole[4 * VALUE_MAX];
    text_copy(whole, sizeof whole, bytes_skip(buffer_view(self->text), start));
    set_field(self, field, result_text(whole));
}

/* Says what has become of the newest differences, and prints the command that ends them. */
static void add_command(
    struct comparison *self, const char *words, const char *value, bool per_node)
{
    bool is_carried = self->carries && self->problem[0] == '\0';
    set_field(self, "carried", json_boolean(is_carried));
    if (per_node) set_field(self, "on_each_node", json_true());
    if (self->problem[0] != '\0') {
        set_field(self, "problem", result_text(self->problem));
        buffer_printf(self->text, "; NOT carried: %s", self->problem);
        fprintf(stderr, "warning: the switch is done, but `%s %s` was not carried: %s\n", words,
            value, self->problem);
    }
    buffer_puts(self->text, is_carried ? "; carried" : "; this sets it");
    if (per_node && is_carried) buffer_printf(self->text, " to %u of the nodes", self->nodes);
    buffer_puts(self->text, per_node && !is_carried ? ", if sent to each node:\n  " : ":\n  ");
    add_words(self, "command", words, value);
    self->problem[0] = '\0';
}

static bool run(struct comparison *self, const char *words, const char *value)
{
    struct buffer request = {0};
    struct bytes last = bytes_of_text(value);
    request_add(&request, words, &last, "");
    bool done = target_attempt(self->target, &request);
    buffer_deinit(&request);
    return done ||
        text_refuse(self->problem, sizeof self->problem, "%s", self->target->resp.detail);
}

static void add_unread(struct comparison *self, json_t *result, const char *what, struct bytes why)
{
    char line[CLIENT_DETAIL_SIZE + VALUE_MAX];
    snprintf(line, sizeof line, "%s: %.*s", what, (int)why.size, why.at);
    buffer_printf(self->text, "\n%s", line);
    json_object_set_new(result, "settings_unread", result_text(line));
}

/* ---- maxmemory, which is a quota of each followed bucket here ---- */

static uint64_t replied(const struct comparison *self, const char *field)
{
    return (uint64_t)reply_value_of(self->target->resp.reply, field).number;
}

/* Nodes count the bytes of a bucket only while it has a quota, and report 0 until they are done. So a bucket without
 * one gets the largest for that time. */
static bool check_fit(struct comparison *self, const char *bucket, uint64_t bytes_max, bool evicts)
{
    for (double until_s = cli_now_s() + MEASURE_S;; usleep(POLL_US)) {
        if (!run(self, "BUCKET INFO", bucket)) return false;
        if (bytes_max == 0 || replied(self, "keys") == 0 || replied(self, "bytes") > 0) break;
        if (cli_now_s() > until_s || migration_interrupted)
            return text_refuse(self->problem, sizeof self->problem, "its size is not known yet");
    }
    struct bucket_usage usage = {replied(self, "keys"), replied(self, "bytes"),
        evicts ? replied(self, "max_keys") : 0, bytes_max, evicts};
    return !usage_exceeds(&usage, 100) ||
        text_refuse(self->problem, sizeof self->problem,
            "the bucket has %s keys and %s bytes, so that quota would %s at once",
            figure_of(usage.keys).text, figure_of(usage.bytes).text,
            evicts ? "evict keys" : "refuse writes");
}

static bool compare_quota(
    struct comparison *self, int bucket, uint64_t bytes_max, const char *policy)
{
    struct figure name = figure_of((uint64_t)bucket);
    char words[VALUE_MAX];
    if (!run(self, "BUCKET INFO", name.text)) return false;
    uint64_t before = replied(self, "max_bytes");
    struct bytes given = reply_value_of(self->target->resp.reply, "eviction").text;
    struct text here = text_from(given.size > 0 ? given : bytes_of_text("noeviction"));
    if (bytes_max != before) {
        add_difference(
            self, "maxmemory", figure_of(bytes_max).text, figure_of(before).text, bucket);
    }
    if (strcmp(policy, here.at) != 0)
        add_difference(self, "maxmemory-policy", policy, here.at, bucket);
    if (json_array_size(self->differences) == self->concluded) return true;
    if (strstr(policy, "-lrm") != NULL) {
        static const char advice[] = "there is no LRM here, and LRU is the nearest";
        policy = strcmp(policy, "allkeys-lrm") == 0 ? "allkeys-lru" : "volatile-lru";
        buffer_printf(self->text, "; %s", advice);
        set_field(self, "advice", result_text(advice));
    }
    char limit[VALUE_MAX];
    snprintf(limit, sizeof limit, "BUCKET SET %d MAXBYTES", bucket);
    snprintf(words, sizeof words, "BUCKET SET %d MAXBYTES %s EVICTION", bucket,
        figure_of(bytes_max).text);
    bool probes = self->carries && before == 0 && bytes_max > 0;
    if (self->carries && (!probes || run(self, limit, figure_of(QUOTA_MAX).text))) {
        bool is_set = check_fit(self, name.text, bytes_max, strcmp(policy, "noeviction") != 0) &&
            run(self, words, policy);
        if (!is_set && probes) (void)run(self, limit, "0");
    }
    add_command(self, words, policy, false);
    self->concluded = json_array_size(self->differences);
    return true;
}

static bool compare_quotas(struct comparison *self)
{
    struct bytes buckets = reply_value_of(self->fetched, "buckets").text;
    struct text policy = text_from(reply_value_of(self->fetched, "maxmemory-policy").text);
    struct bucket_set followed;
    uint64_t bytes_max;
    if (buckets.size != sizeof followed || policy.at[0] == '\0' ||
        !bytes_decimal(reply_value_of(self->fetched, "maxmemory").text, UINT64_MAX, &bytes_max))
        return true;
    memcpy(&followed, buckets.at, sizeof followed);
    for (int bucket = 0; bucket < DATABASES_MAX; bucket++) {
        if (bucket_set_has(&followed, (uint16_t)bucket) &&
            !compare_quota(self, bucket, bytes_max, policy.at))
            return false;
    }
    return true;
}

/* ---- settings of nodes ---- */

/* Returns the part of a value that a node takes: of the output limits that of subscribers, at most DATABASES_MAX
 * databases, and the classes of events that it has. `dropped_out` gets the other classes. */
static struct text essence_of(const char *name, struct bytes value, struct text *dropped_out)
{
    struct text text = text_from(value);
    const uint8_t *pubsub = memmem(value.at, value.size, "pubsub ", strlen("pubsub "));
    *dropped_out = (struct text){""};
    if (pubsub != NULL) return text_from(bytes_skip(value, (size_t)(pubsub - value.at)));
    if (strcmp(name, "databases") == 0 && strtoull(text.at, NULL, 10) > DATABASES_MAX)
        return text_from(bytes_of_text(figure_of(DATABASES_MAX).text));
    if (strcmp(name, "notify-keyspace-events") != 0) return text;
    struct text known = {""};
    for (const char *letter = text.at; *letter != '\0'; letter++) {
        uint32_t classes;
        struct text *list = classes_parse(bytes_of(letter, 1), &classes) ? &known : dropped_out;
        text_append(list->at, sizeof list->at, "%c", *letter);
    }
    return known;
}

static bool suffices(const struct source_setting *setting, const char *there, const char *here)
{
    uint32_t wanted, given;
    if (setting->is_limit) return strtoull(here, NULL, 10) >= strtoull(there, NULL, 10);
    if (strcmp(setting->name, "notify-keyspace-events") != 0) return strcmp(there, here) == 0;
    return classes_parse(bytes_of_text(there), &wanted) &&
        classes_parse(bytes_of_text(here), &given) && (wanted & ~given) == 0;
}

static void take_outcome(const struct client_resp *resp, bool is_done, void *ctx)
{
    struct comparison *self = ctx;
    self->nodes += is_done;
    if (is_done) return;
    text_append(self->problem, sizeof self->problem, "%s%s", self->problem[0] != '\0' ? ", " : "",
        resp->detail);
}

static void carry(struct comparison *self, const struct source_setting *setting, const char *words,
    const char *value)
{
    struct buffer request = {0};
    struct bytes last = bytes_of_text(value);
    request_add(&request, words, &last, "");
    self->nodes = 0;
    if (setting->scope == SCOPE_NODE) target_ask_each(self->target, &request, take_outcome, self);
    if (setting->scope == SCOPE_CLUSTER) (void)run(self, words, value);
    buffer_deinit(&request);
}

static bool compare_setting(struct comparison *self, const struct source_setting *setting)
{
    struct bytes whole = reply_value_of(self->fetched, setting->name).text;
    if (whole.at == NULL ||
        (setting->usual != NULL && bytes_equal(whole, bytes_of_text(setting->usual))))
        return true;
    if (!run(self, "CONFIG GET", setting->name)) return false;
    struct bytes own = reply_value_of(self->target->resp.reply, setting->name).text;
    struct text dropped,
        here = own.at != NULL ? essence_of(setting->name, own, &dropped) : (struct text){""};
    struct text there = essence_of(setting->name, whole, &dropped);
    char words[2 * VALUE_MAX];
    bool lacks = own.at == NULL || !suffices(setting, there.at, here.at);
    if (!lacks && dropped.at[0] == '\0') return true;
    add_difference(
        self, setting->name, text_from(whole).at, own.at != NULL ? text_from(own).at : NULL, -1);
    snprintf(words, sizeof words, "the classes '%s' do not exist here", dropped.at);
    const char *advice = dropped.at[0] != '\0' ? words : setting->advice;
    if (advice != NULL) {
        buffer_printf(self->text, "; %s", advice);
        set_field(self, "advice", result_text(advice));
    }
    if (lacks && setting->scope != SCOPE_NOTHING) {
        snprintf(words, sizeof words, "CONFIG SET %s", setting->name);
        if (self->carries) carry(self, setting, words, there.at);
        add_command(self, words, there.at, setting->scope == SCOPE_NODE);
        buffer_puts(self->text,
            setting->scope == SCOPE_NODE ? "\nthat lasts until the node restarts"
                                         : "\nthat lasts while any node keeps running");
    }
    if (lacks && setting->flag != NULL) {
        buffer_printf(self->text, "; to %s it, start all nodes with ",
            setting->scope == SCOPE_NOTHING ? "set" : "keep");
        text_append(there.at, sizeof there.at, "%s", setting->unit != NULL ? setting->unit : "");
        add_words(self, "flag", setting->flag, there.at);
    }
    self->concluded = json_array_size(self->differences);
    return true;
}

void settings_compare(
    struct target *target, struct bytes fetched, bool carries, struct buffer *text, json_t *result)
{
    struct comparison self = {target, fetched, carries, text, .differences = json_array()};
    struct bytes rest = fetched, refusal = reply_skip(&rest).text;
    bool has_read = compare_quotas(&self);
    for (const struct source_setting *each = settings; each->name != NULL && has_read; each++)
        has_read = each->scope == SCOPE_BUCKET || compare_setting(&self, each);
    if (fetched.size == 0) {
        add_unread(&self, result, "no settings were compared",
            bytes_of_text("the follower is of an older release"));
    } else if (!has_read) {
        add_unread(&self, result, "not all settings were compared", bytes_of_text(self.problem));
    } else if (refusal.size > 0) {
        add_unread(&self, result,
            "only the settings in INFO were compared, so check notify-keyspace-events and timeout",
            refusal);
    }
    json_object_set_new(result, "settings", self.differences);
}
