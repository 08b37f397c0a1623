#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>

#include "cli/common/operator.h"
#include "cli/common/result.h"

/* `duramen bucket`. */

/* Sets input->bucket to the only directory there is. False after complaining. */
static bool find_directory(struct operator_input *input)
{
    size_t count = 0;
    json_t *answer = operator_fetch(input, "/buckets");
    if (answer == NULL) return false;
    JSON_EACH (json_object_get(answer, "buckets"), each) {
        if (!text_is(each, "mode", "directory")) continue;
        snprintf(input->directory, sizeof input->directory, "%s", text_of(each, "name"));
        count++;
    }
    json_decref(answer);
    if (count > 1)
        cli_complain("there are %zu directory buckets; say which one with --bucket NAME", count);
    else if (count == 0)
        cli_complain("there is no directory bucket; make one with `duramen bucket create NAME "
                     "--mode directory`");
    input->bucket = input->directory;
    return count == 1;
}

int operator_directory_path(
    struct operator_input *input, const char *between, const char *key, char *path, size_t size)
{
    if (input->bucket == NULL && !find_directory(input)) return CLI_FAILED;
    bool fits = strlen(key) <= KEY_SIZE_SHORT && strlen(input->bucket) <= 64 &&
        client_path_add(path, size, bytes_of_text(input->bucket));
    snprintf(path + strlen(path), size - strlen(path), "%s", between);
    if (fits && client_path_add(path, size, bytes_of_text(key))) return CLI_DONE;
    return cli_error(CLI_USAGE,
        "the key or the bucket's name is too long; use at most 400 bytes for a key of a directory "
        "bucket, and 64 for its bucket");
}

static void print_quota(const json_t *bucket)
{
    static const char *const measures[][2] = {{"keys", "max_keys"}, {"bytes", "max_bytes"}};
    if (json_object_get(bucket, "eviction") == NULL) return;
    printf("%-24s quota:", "");
    for (size_t i = 0; i < sizeof measures / sizeof *measures; i++) {
        long long used = number_of(bucket, measures[i][0]);
        long long most = number_of(bucket, measures[i][1]);
        if (most != 0) printf(" %lld of %lld %s,", used, most, measures[i][0]);
    }
    printf(" %s\n", text_of(bucket, "eviction"));
}

/* With a quota, the count covers the whole cluster. print_quota() shows it beside a limit on keys. */
static void print_key_count(const json_t *bucket)
{
    if (number_of(bucket, "max_keys") != 0) return;
    bool has_quota = number_of(bucket, "max_bytes") != 0;
    printf("%-24s keys: %lld%s\n", "", number_of(bucket, "keys"), has_quota ? "" : " on this node");
}

static bool has_layout(const json_t *bucket)
{
    return number_of(bucket, "range") != 0 || text_is(bucket, "layout", "spread") ||
        is_true(bucket, "regrouping");
}

static void print_bucket(const json_t *bucket, bool with_layout)
{
    json_int_t range = number_of(bucket, "range");
    printf("%-24s %-10s %-10s %-14s %-*s", cell_of(bucket, "name"), cell_of(bucket, "mode"),
        cell_of(bucket, "protocol"), cell_of(bucket, "policy"), with_layout ? 10 : 0,
        cell_of(bucket, "tree"));
    if (range != 0)
        printf(" together in range %lld%s", (long long)range,
            text_is(bucket, "layout", "auto") ? " (auto)" : "");
    else if (with_layout)
        printf(" %s", cell_of(bucket, "layout"));
    puts(is_true(bucket, "regrouping") ? ", regrouping" : "");
    print_quota(bucket);
}

/* Prints a list of buckets, or one. The last column is there only if some bucket has something to say in it. */
static void print_buckets(const json_t *answer)
{
    const json_t *buckets = json_object_get(answer, "buckets");
    bool with_layout = has_layout(answer);
    JSON_EACH (buckets, each)
        with_layout |= has_layout(each);
    printf("%-24s %-10s %-10s %-14s %s\n", "BUCKET", "MODE", "PROTOCOL", "POLICY",
        with_layout ? "TREE       LAYOUT" : "TREE");
    if (buckets == NULL) {
        print_bucket(answer, with_layout);
        print_key_count(answer);
    }
    JSON_EACH (buckets, each)
        print_bucket(each, with_layout);
}

/* Gives the bucket these settings, or drops it if they are NULL. */
static int change(
    const struct command_line *line, const char *path, const char *settings, const char *result)
{
    struct client_request request = {.path = path, .remove = settings == NULL};
    if (settings != NULL) request.put = bytes_of_text(settings);
    if (!operator_send(line->values, &request)) return CLI_FAILED;
    buffer_deinit(&request.answer);
    return result_done("the bucket %s is %s", line->words[1], result);
}

/* Adds what is given of a quota to the settings; returns how many parts that is. */
static size_t add_quota(const struct command_line *line, json_t *settings)
{
    const struct operator_input *input = line->values;
    size_t before = json_object_size(settings);
    uint64_t bytes;
    if (input->max_bytes != NULL) {
        if (option_size(input->max_bytes, &bytes) != OK || bytes > INT64_MAX)
            subcommand_refuse(line, "--max-bytes: '%.80s' is not valid; write a size such as 64MiB",
                input->max_bytes);
        json_object_set_new(settings, "max_bytes", json_integer((json_int_t)bytes));
    }
    if (input->max_keys != NULL)
        json_object_set_new(settings, "max_keys", json_string(input->max_keys));
    if (input->eviction != NULL)
        json_object_set_new(settings, "eviction", json_string(input->eviction));
    return json_object_size(settings) - before;
}

static int run_bucket(const struct command_line *line)
{
    enum { CREATE, LIST, INFO, DROP, SET };
    struct operator_input *input = line->values;
    const char *action = line->words[0], *name = line->words[1];
    char path[9 + BUCKET_ROOM + 1] = "/buckets/";
    json_t *settings = json_pack("{s:s*,s:s*,s:s*,s:s*,s:s*}", "mode", input->mode, "protocol",
        input->protocol, "policy", input->policy, "tree", input->tree, "replicas", input->replicas);
    bool plain = json_object_size(settings) == 0, limits = add_quota(line, settings) > 0;
    int kinds = input->together + (input->layout != NULL) + limits;
    bool sets = plain && kinds > 0;
    if (input->layout != NULL) json_object_set_new(settings, "layout", json_string(input->layout));
    if (input->together) json_object_set_new(settings, "together", json_true());
    bool given = json_object_size(settings) > 0;
    char body[1024] = "";
    size_t size = json_dumpb(settings, body, sizeof body - 1, JSON_COMPACT);
    json_decref(settings);
    if (size == 0 || size >= sizeof body)
        subcommand_refuse(
            line, "a flag has a value that is too long or not UTF-8; see `duramen bucket --help`");
    if (line->action == SET && (!sets || kinds > 1))
        subcommand_refuse(line,
            "set needs either --layout, --together, or any of --max-keys, --max-bytes and "
            "--eviction; give one of the three");
    if (line->action == CREATE && sets)
        subcommand_refuse(line, "create needs a mode; add --mode leader");
    if (given && line->action != CREATE && line->action != SET)
        subcommand_refuse(line,
            "%s takes no settings; leave them out, or use `bucket create` or `bucket set`", action);
    if (line->action == LIST && name != NULL) subcommand_refuse_word(line, name);
    if (line->action == LIST) return operator_show(input, "/buckets", print_buckets);
    if (name == NULL)
        subcommand_refuse(
            line, "%s needs the NAME of a bucket; write bucket %s NAME", action, action);
    if (name[0] == '\0' || !client_path_add(path, sizeof path, bytes_of_text(name)))
        subcommand_refuse(line,
            "'%.80s' is not a bucket's name; write a letter and up to 63 letters, digits, '_', '.' "
            "or '-'",
            name);
    if (line->action == INFO) return operator_show(input, path, print_buckets);
    if (line->action == DROP) return change(line, path, NULL, "gone");
    return change(line, path, body,
        line->action != SET ? "there"
            : limits        ? "changed"
                            : "changed; `duramen move list` shows whether keys still move");
}

static const struct option_spec options[] = {NODE_OPTIONS,
    {"mode", "MODE", OPTION_TEXT, INPUT(mode), "",
        "create: leader (Raft, the usual choice); directory (keys move to the node that uses "
        "them); quorum or gossip (leaderless)"},
    {"protocol", "PROTOCOL", OPTION_TEXT, INPUT(protocol), "",
        "create, mode directory: how lease requests are routed: arrow, ivy or arvy"},
    {"policy", "POLICY", OPTION_TEXT, INPUT(policy), "",
        "create, protocol arvy: how requests rearrange the routing tree: random, edge-min, ratio, "
        "pair-min or dynamic-star"},
    {"tree", "TREE", OPTION_TEXT, INPUT(tree), "",
        "create, mode directory: where a new vertex joins the routing tree of a key: zonestar (at "
        "its zone's hub), star (at the first vertex), attach3 (nearest of three) or mst (nearest "
        "of all)"},
    {"replicas", "N", OPTION_TEXT, INPUT(replicas), "",
        "create: fail if the cluster keeps fewer replicas than this"},
    {"layout", "LAYOUT", OPTION_WORD, INPUT(layout), "",
        "create, set: together keeps all keys in one range, for transactions over any of them; "
        "spread uses all ranges; auto gathers them when a command needs it",
        .words = "auto|spread|together"},
    {"together", NULL, OPTION_SWITCH, INPUT(together), "", "create, set: as --layout together"},
    {"max-keys", "N", OPTION_TEXT, INPUT(max_keys), "",
        "create, set: maximum number of keys; 0: no limit"},
    {"max-bytes", "SIZE", OPTION_TEXT, INPUT(max_bytes), "",
        "create, set: maximum size of all keys and values; 0: no limit"},
    {"eviction", "POLICY", OPTION_TEXT, INPUT(eviction), "",
        "create, set: what happens at the quota, as in Redis: noeviction, allkeys-lru, "
        "allkeys-lfu, "
        "volatile-ttl and others"},
    {0}};

const struct subcommand cli_bucket = {"bucket", "create, show, change and drop buckets", run_bucket,
    OPERATOR(options),
    "create NAME --mode MODE\nlist\ninfo NAME\ndrop NAME\nset NAME --layout LAYOUT\n"
    "set NAME [--max-keys N] [--max-bytes SIZE] [--eviction POLICY]",
    1, 2, .actions = "create|list|info|drop|set",
    .missing = "write bucket create NAME --mode MODE, bucket list, bucket info NAME, bucket set "
               "NAME or bucket drop NAME",
    .doc = "Creates buckets, shows them, sets their layouts and quotas, and drops them.\v"
           "In a directory bucket, a key's lease and value move to the node that uses the key "
           "(`duramen own`). Dropping a bucket deletes all its keys."};
