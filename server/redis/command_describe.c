#include "server/redis/command.h"

#include <stdio.h>

#include "base/check.h"
#include "base/text.h"
#include "cluster/node/membership/membership.h"
#include "resp/glob.h"
#include "server/redis/command_arguments.h"

/* COMMAND: the table describes itself. Clients read it to find the keys among a command's arguments, redis-cli
 * for its hints. The replies have no history; every
 * field that is there has Redis's name and shape. */

static void reply_words(struct call *call, const char *const *words, uint64_t count)
{
    answer_set(&call->answer, count);
    for (uint64_t i = 0; i < count; i++)
        answer_status(&call->answer, words[i]);
}

/* The number of specs that clients route by. */
static uint32_t count_specs(const struct command *command)
{
    uint32_t count = 0;
    while (count < KEY_SPECS_MAX &&
        (command->specs[count].target == SPEC_KEY ||
            command->specs[count].target == SPEC_SHARD_CHANNEL))
        count++;
    return count;
}

static bool has_movable_keys(const struct command *command)
{
    return command->specs[0].search != SEARCH_RANGE || command->specs[1].search != SEARCH_RANGE ||
        command->kind == KIND_SORT;
}

static void reply_flags(struct call *call, const struct command *command)
{
    static const struct {
        uint32_t flag;
        const char *word;
    } known[] = {
        {COMMAND_WRITE, "write"},
        {COMMAND_READ, "readonly"},
        {COMMAND_ADMIN, "admin"},
        {COMMAND_PUBSUB, "pubsub"},
        {COMMAND_SCRIPT | COMMAND_CATALOG, "noscript"},
        {COMMAND_LOADING, "loading"},
        {COMMAND_BLOCKS, "blocking"},
        {COMMAND_FAST, "fast"},
        {COMMAND_NO_AUTH, "no_auth"},
        {COMMAND_SCRIPT, "no_mandatory_keys"},
        {COMMAND_NO_MULTI, "no_multi"},
    };
    const char *words[sizeof known / sizeof *known + 1];
    uint32_t count = 0, flags = command->flags;
    if (command_has(command, COMMAND_SCRIPT)) flags &= ~(uint32_t)COMMAND_WRITE; /* it may not */
    if (command->kind == KIND_SCRIPT_TEXT) flags |= COMMAND_CATALOG;
    for (size_t i = 0; i < sizeof known / sizeof *known; i++) {
        if ((flags & known[i].flag) != 0) words[count++] = known[i].word;
    }
    if (has_movable_keys(command)) words[count++] = "movablekeys";
    reply_words(call, words, count);
}

/* Replies with a set of the words of a text. */
static void reply_split(struct call *call, const char *text, bool as_status)
{
    struct bytes rest = bytes_of_text(text), word;
    uint64_t count = 0;
    while (text_next_word(&rest, " ", &word))
        count++;
    answer_set(&call->answer, count);
    for (rest = bytes_of_text(text); text_next_word(&rest, " ", &word);) {
        char status[24];
        if (as_status) {
            ASSERT(word.size < sizeof status);
            snprintf(status, sizeof status, "%.*s", (int)word.size, (const char *)word.at);
            answer_status(&call->answer, status);
        } else {
            answer_bytes(&call->answer, word);
        }
    }
}

/* ---- tips ----
 *
 * They tell cluster clients which nodes to send a command to, and how to combine the replies. They are Redis' own, but
 * here one node acts for the whole cluster. So a policy is left out where it would give a wrong result, and the client
 * then asks any one node. */

enum tips_hold {
    TIPS_ALWAYS,
    TIPS_IF_DIVIDED, /* the replies add up only if each node answers for the ranges that it leads */
    TIPS_IF_ALONE, /* the first node does the work, and the next would fail or count nothing */
};

#define VARIES "nondeterministic_output"
#define UNORDERED "nondeterministic_output_order"
#define POLICY(request, response) "request_policy:" #request " response_policy:" #response

static const struct tips {
    const char *words;
    const char *commands;
    enum tips_hold hold;
    const char *otherwise; /* the words where they do not hold; NULL: none */
} all_tips[] = {
    {VARIES,
        .commands = "client|info client|list cluster|bumpepoch cluster|getkeysinslot cluster|info "
                    "cluster|myshardid cluster|nodes cluster|replicas cluster|shards cluster|slaves "
                    "cluster|slots dump hpttl hrandfield hscan httl lastsave object|encoding "
                    "object|freq object|idletime object|refcount pttl spop srandmember sscan time "
                    "ttl xadd xautoclaim xclaim xinfo|consumers xpending xtrim zrandmember zscan"},
    {UNORDERED,
        .commands = "command command|docs command|info command|list function|list hgetall hkeys "
                    "hvals module|list sdiff sinter smembers sunion"},
    {"request_policy:multi_shard", .commands = "mget"},
    {POLICY(multi_shard, all_succeeded), .commands = "mset msetex"},
    {POLICY(multi_shard, agg_sum), .commands = "del exists touch unlink"},
    {POLICY(all_shards, all_succeeded),
        .commands = "flushall flushdb function|flush memory|purge ping"},
    {POLICY(all_shards, all_succeeded), "function|delete function|load function|restore",
        .hold = TIPS_IF_ALONE},
    {POLICY(all_shards, agg_sum), "dbsize", .hold = TIPS_IF_DIVIDED},
    {"request_policy:all_shards " UNORDERED, "keys", TIPS_IF_DIVIDED, UNORDERED},
    {POLICY(all_shards, one_succeeded), .commands = "function|kill script|kill"},
    {POLICY(all_shards, agg_logical_and), .commands = "script|exists"},
    {POLICY(all_shards, agg_min), .commands = "wait waitaof"},
    {POLICY(all_shards, special) " " VARIES, .commands = "randomkey"},
    {VARIES " " POLICY(all_shards, special),
        .commands = "function|stats info memory|doctor memory|malloc-stats memory|stats"},
    {VARIES " " POLICY(special, special), .commands = "scan"},
    {POLICY(all_nodes, all_succeeded),
        .commands = "acl|save acl|setuser client|setinfo client|setname config|resetstat "
                    "config|rewrite config|set script|flush script|load slowlog|reset"},
    {POLICY(all_nodes, all_succeeded), "acl|deluser", .hold = TIPS_IF_ALONE},
    {POLICY(all_nodes, agg_sum), .commands = "latency|reset"},
    {POLICY(all_nodes, agg_sum) " " VARIES, .commands = "slowlog|len"},
    {"request_policy:all_nodes " VARIES, .commands = "slowlog|get"},
    {VARIES " " POLICY(all_nodes, special),
        .commands = "latency|doctor latency|graph latency|histogram latency|history latency|latest"},
    {.words = NULL},
};

static bool tips_hold(struct call *call, enum tips_hold hold)
{
    uint32_t mode = call_server(call)->config.redis_cluster;
    if (hold == TIPS_ALWAYS || mode == REDIS_CLUSTER_NO) return true;
    if (hold == TIPS_IF_DIVIDED && mode == REDIS_CLUSTER_YES) return true;
    return node_members(call->node, NULL, 0) <= 1;
}

static const char *tips_of(struct call *call, const struct command *command)
{
    for (const struct tips *tips = all_tips; tips->words != NULL; tips++) {
        for (const char *at = tips->commands; (at = strstr(at, command->name)) != NULL; at++) {
            char after = at[command->name_size];
            if ((at > tips->commands && at[-1] != ' ') || (after != ' ' && after != 0)) continue;
            if (tips_hold(call, tips->hold)) return tips->words;
            return tips->otherwise != NULL ? tips->otherwise : "";
        }
    }
    return "";
}

/* A key specification says what is done with some keys, where the search for them begins, and how it goes on. */

static bool access_has(enum key_access access, enum key_access part)
{
    return (access & part) == part;
}

/* `varies`: the options of the command may lower the access. */
static void reply_access(
    struct call *call, const struct command *command, enum key_access access, bool varies)
{
    bool writes = access_has(access, ACCESS_WRITE), deletes = command_has(command, COMMAND_DELETES);
    const char *words[4] = {writes ? "RW" : "RO"};
    uint32_t count = 1;
    if (access_has(access, ACCESS_OVERWRITE)) words[0] = "OW";
    if (deletes) words[0] = "RM";
    if (access_has(access, ACCESS_READ)) words[count++] = "access";
    if (deletes || access_has(access, ACCESS_DELETE)) {
        words[count++] = "delete";
    } else if (writes) {
        words[count++] = access_has(access, ACCESS_INSERT) ? "insert" : "update";
    }
    if (varies) words[count++] = "variable_flags";
    reply_words(call, words, count);
}

/* So many fields follow. */
static void begin_search(struct call *call, const char *name, const char *type, uint64_t fields)
{
    reply_map_field(call, name, 2);
    reply_text_field(call, "type", type);
    reply_map_field(call, "spec", fields);
}

static void reply_key_spec(
    struct call *call, const struct command *command, const struct key_spec *spec)
{
    answer_map(&call->answer, 3);
    answer_text(&call->answer, "flags");
    if (spec->target == SPEC_KEY) {
        reply_access(
            call, command, spec->access, command->only_key != 0 && command->find_keys != NULL);
    } else {
        reply_words(call, (const char *[]){"not_key"}, 1);
    }
    if (spec->search != SEARCH_OPTION) {
        begin_search(call, "begin_search", "index", 1);
        reply_integer_field(call, "index", spec->first);
    } else if (spec->keyword != NULL) {
        begin_search(call, "begin_search", "keyword", 2);
        reply_text_field(call, "keyword", spec->keyword);
        reply_integer_field(call, "startfrom", spec->first);
    } else {
        begin_search(call, "begin_search", "unknown", 0);
        begin_search(call, "find_keys", "unknown", 0);
        return;
    }
    if (spec->search == SEARCH_COUNTED) {
        begin_search(call, "find_keys", "keynum", 3);
        reply_integer_field(call, "keynumidx", 0);
        reply_integer_field(call, "firstkey", 1);
        reply_integer_field(call, "keystep", spec->step);
    } else {
        begin_search(call, "find_keys", "range", 3);
        reply_integer_field(
            call, "lastkey", spec->last > 0 ? spec->last - spec->first : spec->last);
        reply_integer_field(call, "keystep", spec->step);
        reply_integer_field(call, "limit", spec->limit);
    }
}

/* First key, last key and step, for clients from before key specs. These cover only keys at fixed positions. */
static void reply_key_range(struct call *call, const struct command *command)
{
    int first = 0, last = 0, step = 0;
    for (uint32_t i = 0; i < count_specs(command) && command->specs[i].search == SEARCH_RANGE;
         i++) {
        if (i == 0) first = command->specs[i].first;
        last = (int)command->specs[i].last;
        step = command->specs[i].step;
    }
    answer_integer(&call->answer, first);
    answer_integer(&call->answer, last);
    /* a wrapper reports where its command begins */
    answer_integer(&call->answer, step + (int)command->inner_at);
}

/* Returns a command that connections have. */
static const struct command *find_listed(struct bytes name)
{
    const struct command *command = command_find(name);
    return command != NULL && command_has(command, COMMAND_VERSIONED) ? NULL : command;
}

/* Counts the subcommands of `container` (NULL: the commands of the top level), and shows each unless `show` is NULL.
 * A container has no own run(), or (COMMAND) subcommands beside it. */
static uint64_t each_below(struct call *call, const struct command *container,
    void (*show)(struct call *, const struct command *))
{
    uint32_t count;
    uint64_t found = 0;
    const struct command *table = command_table(&count);
    for (const struct command *command = table; command < table + count; command++) {
        bool below =
            container == NULL ? command->top_level : command_is_subcommand_of(command, container);
        found += below;
        if (below && show != NULL) show(call, command);
    }
    return found;
}

static uint64_t count_top_level(void)
{
    return each_below(NULL, NULL, NULL);
}

static void reply_info(struct call *call, const struct command *command)
{
    answer_array(&call->answer, 10);
    answer_text(&call->answer, command->name);
    answer_integer(&call->answer, command->arity);
    reply_flags(call, command);
    reply_key_range(call, command);
    reply_split(call, command->categories, true);
    reply_split(call, tips_of(call, command), false);
    answer_set(&call->answer, count_specs(command));
    for (uint32_t i = 0; i < count_specs(command); i++)
        reply_key_spec(call, command, &command->specs[i]);
    answer_array(&call->answer, command->subcommands);
    if (command->subcommands > 0) each_below(call, command, reply_info);
}

static void reply_docs(struct call *call, const struct command *command)
{
    bool has_arguments = command->syntax[0] != '\0';
    answer_text(&call->answer, command->name);
    answer_map(&call->answer, 4U + has_arguments + (command->subcommands > 0));
    reply_text_field(call, "summary", command->summary);
    reply_text_field(call, "since", command->since);
    reply_text_field(call, "group", command->group);
    reply_text_field(call, "complexity", command->complexity);
    if (has_arguments) reply_command_arguments(call, command->syntax, count_specs(command));
    if (command->subcommands > 0) {
        reply_map_field(call, "subcommands", command->subcommands);
        each_below(call, command, reply_docs);
    }
}

static void run_command_all(struct call *call)
{
    answer_array(&call->answer, count_top_level());
    each_below(call, NULL, reply_info);
}

static void run_command_count(struct call *call)
{
    answer_integer(&call->answer, (int64_t)count_top_level());
}

static void run_command_info(struct call *call)
{
    if (call->argc == 2) {
        run_command_all(call);
        return;
    }
    answer_array(&call->answer, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++) {
        const struct command *command = find_listed(call->argv[i]);
        if (command == NULL) {
            answer_null(&call->answer);
        } else {
            reply_info(call, command);
        }
    }
}

static void run_command_docs(struct call *call)
{
    if (call->argc == 2) {
        answer_map(&call->answer, count_top_level());
        each_below(call, NULL, reply_docs);
        return;
    }
    uint64_t found = 0;
    for (uint32_t i = 2; i < call->argc; i++)
        found += find_listed(call->argv[i]) != NULL;
    answer_map(&call->answer, found);
    for (uint32_t i = 2; i < call->argc; i++) {
        const struct command *command = find_listed(call->argv[i]);
        if (command != NULL) reply_docs(call, command);
    }
}

static bool is_of_module(const struct command *command, struct bytes name)
{
    for (uint8_t type = 0; type < (uint8_t)TYPE_COUNT; type++) {
        const struct value_type *row = value_type_row(type);
        if (row->module != NULL && bytes_is_word(name, row->module))
            return strcmp(command->group, row->stem) == 0;
    }
    return bytes_is_word(name, "search") && strcmp(command->group, "search") == 0;
}

static void run_command_list(struct call *call)
{
    bool filtered = call->argc == 5 && argument_is(call->argv[2], "filterby");
    bool by_category = filtered && argument_is(call->argv[3], "aclcat");
    bool by_pattern = filtered && argument_is(call->argv[3], "pattern");
    bool by_module = filtered && argument_is(call->argv[3], "module");
    if (call->argc > 2 && !by_category && !by_pattern && !by_module) {
        reply_syntax_error(call);
        return;
    }
    uint32_t count;
    uint64_t found = 0, work = 0;
    const struct command *table = command_table(&count);
    size_t mark = answer_array_begin(&call->answer);
    for (uint32_t i = 0; i < count; i++) {
        bool wanted = !by_module || is_of_module(&table[i], call->argv[4]);
        if (by_category) wanted = command_is_in_category(&table[i], call->argv[4]);
        if (by_pattern)
            wanted = glob_match(call->argv[4], bytes_of_text(table[i].name), true, &work);
        if (work > GLOB_WORK_MAX) {
            answer_back(&call->answer, mark);
            reply_error(call, "the pattern takes too long to match");
            return;
        }
        if (!wanted || command_has(&table[i], COMMAND_VERSIONED)) continue;
        answer_text(&call->answer, table[i].name);
        found++;
    }
    answer_array_end(&call->answer, mark, found);
}

/* GETKEYSANDFLAGS has the variant true. */
static void run_command_getkeys(struct call *call)
{
    uint32_t argc = call->argc - 2;
    const struct bytes *argv = call->argv + 2;
    const struct command *command = find_listed(argv[0]);
    if (command != NULL && argc > 1 && command->subcommands > 0)
        command = command_resolve(argc, argv, NULL);
    if (command == NULL) {
        reply_error(call, "Invalid command specified");
        return;
    }
    if (!command_has(command, COMMAND_KEYS | COMMAND_WRAPS)) {
        reply_error(call, "The command has no key arguments");
        return;
    }
    int64_t count = argc;
    if (command->arity >= 0 ? count != command->arity : count < -(int64_t)command->arity) {
        reply_error(call, "Invalid number of arguments specified for command");
        return;
    }
    struct key_list keys;
    if (!command_keys(command, argc, argv, &keys)) {
        if (command_has(command, COMMAND_SCRIPT)) {
            answer_array(&call->answer, 0);
            return;
        }
        reply_error(call,
            command_has(command, COMMAND_KEYS) ? "Invalid arguments specified for command"
                                               : "The command has no key arguments");
        return;
    }
    answer_array(&call->answer, keys.count);
    uint32_t skipped;
    command = command_inner(command, argc, argv, &skipped);
    for (uint32_t i = 0; i < keys.count; i++) {
        if (call->command->variant) answer_array(&call->answer, 2);
        answer_bytes(&call->answer, key_list_at(&keys, i));
        if (call->command->variant) reply_access(call, command, key_list_access(&keys, i), false);
    }
}

const struct command commands_describe[] = {
    {"command", -1, COMMAND_LOADING, NO_KEYS, run_command_all, "", "2.8.13",
        "O(N) where N is the total number of commands", "Describe all commands",
        .categories = "@slow @connection"},
    {"command|count", 2, COMMAND_LOADING | COMMAND_IN_SCRIPT, NO_KEYS, run_command_count, "",
        "2.8.13", "O(1)", "Count the commands", .categories = "@slow @connection"},
    {"command|docs", -2, COMMAND_LOADING, NO_KEYS, run_command_docs, "[command]...", "7.0.0",
        "O(N) where N is the number of commands to look up",
        "Get the summaries and arguments of commands", .categories = "@slow @connection"},
    {"command|getkeys", -4, COMMAND_LOADING | COMMAND_MANY, NO_KEYS, run_command_getkeys,
        "command argument...", "2.8.13", "O(N) where N is the number of arguments to the command",
        "Find the keys in a command line", .categories = "@slow @connection"},
    {"command|getkeysandflags", -4, COMMAND_LOADING | COMMAND_MANY, NO_KEYS, run_command_getkeys,
        "command argument...", "7.0.0", "O(N) where N is the number of arguments to the command",
        "Find the keys in a command line, and how each is accessed",
        .categories = "@slow @connection", .variant = true},
    {HELP_ROW("command|help", "5.0.0"), .categories = "@slow @connection"},
    {"command|info", -2, COMMAND_LOADING, NO_KEYS, run_command_info, "[command]...", "2.8.13",
        "O(N) where N is the number of commands to look up",
        "Get the flags, categories and key positions of commands",
        .categories = "@slow @connection"},
    {"command|list", -2, COMMAND_LOADING, NO_KEYS, run_command_list,
        "[FILTERBY (MODULE module|ACLCAT category|PATTERN pattern)]", "7.0.0",
        "O(N) where N is the total number of commands", "List the names of commands",
        .categories = "@slow @connection"},
    {.name = NULL},
};
