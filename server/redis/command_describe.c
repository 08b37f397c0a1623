#include "server/redis/command.h"

#include "base/check.h"
#include "cluster/codec/glob.h"

/* COMMAND: the table describes itself. Clients read it to find the keys among a command's arguments, redis-cli
 * for its hints. What is not in the table (arguments by name, history) is not in the reply; every
 * field that is there has Redis's name and shape. */

static void reply_words(struct call *call, const char *const *words, uint64_t count)
{
    resp_set(call->answer.out, call_version(call), count);
    for (uint64_t i = 0; i < count; i++)
        resp_simple(call->answer.out, words[i]);
}

static void reply_flags(struct call *call, const struct command *command)
{
    static const struct {
        uint64_t flag;
        const char *word;
    } known[] = {
        {COMMAND_WRITE, "write"},
        {COMMAND_READ, "readonly"},
        {COMMAND_ADMIN, "admin"},
        {COMMAND_PUBSUB, "pubsub"},
        {COMMAND_SCRIPT | COMMAND_TEXT | COMMAND_CATALOG, "noscript"},
        {COMMAND_LOADING, "loading"},
        {COMMAND_BLOCKS, "blocking"},
        {COMMAND_FAST, "fast"},
        {COMMAND_NO_AUTH, "no_auth"},
        {COMMAND_SCRIPT, "no_mandatory_keys"},
        {COMMAND_NO_MULTI, "no_multi"},
        {COMMAND_COUNTED | COMMAND_STORES | COMMAND_STREAMS, "movablekeys"},
    };
    const char *words[sizeof known / sizeof *known];
    uint64_t count = 0, flags = command->flags;
    if (command_has(command, COMMAND_SCRIPT)) flags &= ~(uint64_t)COMMAND_WRITE; /* it may not */
    for (size_t i = 0; i < sizeof known / sizeof *known; i++) {
        if ((flags & known[i].flag) != 0) words[count++] = known[i].word;
    }
    reply_words(call, words, count);
}

enum { CATEGORY_SIZE = 24 };

/* Takes the next word of a list such as "@read @string"; false: there is none. */
static bool next_category(const char **at, char word_out[CATEGORY_SIZE])
{
    size_t size = strcspn(*at, " ");
    ASSERT(size < CATEGORY_SIZE);
    memcpy(word_out, *at, size);
    word_out[size] = 0;
    *at += size + ((*at)[size] == ' ');
    return size > 0;
}

static void reply_categories(struct call *call, const struct command *command)
{
    uint64_t count = 0;
    for (const char *at = command->categories; *at != 0; at++)
        count += *at == '@';
    resp_set(call->answer.out, call_version(call), count);
    char word[CATEGORY_SIZE];
    for (const char *at = command->categories; next_category(&at, word);)
        resp_simple(call->answer.out, word);
}

/* A key specification says what is done with some keys, where the search for them begins, and how it goes on. */

enum key_use { KEYS_READ, KEYS_CHANGED, KEYS_OVERWRITTEN };

static void begin_key_spec(struct call *call, enum key_use use)
{
    static const char *const flags[][2] = {{"RO", "access"}, {"RW", "update"}, {"OW", "update"}};
    resp_map(call->answer.out, call_version(call), 3);
    answer_text(&call->answer, "flags");
    reply_words(call, flags[use], 2);
}

/* So many fields follow. */
static void begin_search(struct call *call, const char *name, const char *type, uint64_t fields)
{
    reply_map_field(call, name, 2);
    reply_text_field(call, "type", type);
    reply_map_field(call, "spec", fields);
}

static void begin_key_spec_at(struct call *call, enum key_use use, int index)
{
    begin_key_spec(call, use);
    begin_search(call, "begin_search", "index", 1);
    reply_integer_field(call, "index", index);
}

/* `last` is counted from the first key, unless from the end. With a `limit` only that fraction of them are keys. */
static void reply_key_range_limited(struct call *call, int last, int step, int limit)
{
    begin_search(call, "find_keys", "range", 3);
    reply_integer_field(call, "lastkey", last);
    reply_integer_field(call, "keystep", step);
    reply_integer_field(call, "limit", limit);
}

static void reply_key_range(struct call *call, int last, int step)
{
    reply_key_range_limited(call, last, step, 0);
}

static void begin_key_spec_behind(
    struct call *call, enum key_use use, const char *keyword, int from)
{
    begin_key_spec(call, use);
    begin_search(call, "begin_search", "keyword", 2);
    reply_text_field(call, "keyword", keyword);
    reply_integer_field(call, "startfrom", from);
}

static void reply_counted_specs(struct call *call, const struct command *command, enum key_use use)
{
    bool stores = command_has(command, COMMAND_STORES);
    resp_set(call->answer.out, call_version(call), stores ? 2 : 1);
    if (stores) {
        begin_key_spec_at(call, KEYS_OVERWRITTEN, 1);
        reply_key_range(call, 0, 1);
    }
    begin_key_spec_at(call, stores ? KEYS_READ : use, command->first_key - 1);
    begin_search(call, "find_keys", "keynum", 3);
    reply_integer_field(call, "keynumidx", 0);
    reply_integer_field(call, "firstkey", 1);
    reply_integer_field(call, "keystep", 1);
}

/* For a destination that an option names. A pattern of SORT may look like that option, so there clients are told to ask
 * COMMAND GETKEYS. */
static void reply_storing_specs(struct call *call, const struct command *command)
{
    static const char *const keywords[] = {"STORE", "STOREDIST"};
    bool by_keyword = strcmp(command->group, "geo") == 0;
    resp_set(call->answer.out, call_version(call), by_keyword ? 3 : 2);
    begin_key_spec_at(call, KEYS_READ, command->first_key);
    reply_key_range(call, 0, 1);
    for (size_t i = 0; by_keyword && i < sizeof keywords / sizeof *keywords; i++) {
        begin_key_spec_behind(call, KEYS_OVERWRITTEN, keywords[i], command->step);
        reply_key_range(call, 0, 1);
    }
    if (by_keyword) return;
    begin_key_spec(call, KEYS_OVERWRITTEN);
    begin_search(call, "begin_search", "unknown", 0);
    begin_search(call, "find_keys", "unknown", 0);
}

static void reply_key_specs(struct call *call, const struct command *command)
{
    enum key_use use = command_has(command, COMMAND_WRITE) ? KEYS_CHANGED : KEYS_READ;
    int first = command->first_key, last = command->last_key;
    if (command_has(command, COMMAND_COUNTED)) {
        reply_counted_specs(call, command, use);
    } else if (command_has(command, COMMAND_STORES)) {
        reply_storing_specs(call, command);
    } else if (command_has(command, COMMAND_STREAMS)) {
        resp_set(call->answer.out, call_version(call), 1);
        begin_key_spec_behind(call, use, "STREAMS", first);
        reply_key_range_limited(call, -1, 1, 2);
    } else if (first == 0) {
        resp_set(call->answer.out, call_version(call), 0);
    } else {
        resp_set(call->answer.out, call_version(call), 1);
        begin_key_spec_at(call, use, first);
        reply_key_range(call, last < 0 ? last : last - first, command->step);
    }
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
        bool below = container == NULL ? command_is_top_level(command)
                                       : command_is_subcommand_of(command, container);
        found += below;
        if (below && show != NULL) show(call, command);
    }
    return found;
}

static uint64_t count_below(const struct command *container)
{
    return each_below(NULL, container, NULL);
}

static void reply_info(struct call *call, const struct command *command)
{
    uint64_t subcommands = count_below(command);
    struct command shard;
    if (command_has(command, COMMAND_SHARD)) {
        shard = *command;
        shard.first_key = shard.step = 1;
        shard.last_key = command->arity > 0 ? 1 : -1;
        command = &shard;
    }
    resp_array(call->answer.out, 10);
    answer_text(&call->answer, command->name);
    resp_integer(call->answer.out, command->arity);
    reply_flags(call, command);
    /* keys that are not always in the same place are found by the specifications alone */
    bool stores = command_has(command, COMMAND_STORES);
    bool moves = stores || command_has(command, COMMAND_COUNTED | COMMAND_STREAMS);
    resp_integer(call->answer.out, moves ? stores : command->first_key);
    resp_integer(call->answer.out, moves ? stores : command->last_key);
    resp_integer(call->answer.out, moves ? stores : command->step);
    reply_categories(call, command);
    resp_set(call->answer.out, call_version(call), 0);
    reply_key_specs(call, command);
    if (subcommands == 0) {
        resp_set(call->answer.out, call_version(call), 0);
    } else {
        resp_array(call->answer.out, subcommands);
        each_below(call, command, reply_info);
    }
}

static void reply_docs(struct call *call, const struct command *command)
{
    uint64_t subcommands = count_below(command);
    answer_text(&call->answer, command->name);
    resp_map(call->answer.out, call_version(call), subcommands == 0 ? 4 : 5);
    reply_text_field(call, "summary", command->summary);
    reply_text_field(call, "since", command->since);
    reply_text_field(call, "group", command->group);
    reply_text_field(call, "complexity", command->complexity);
    if (subcommands > 0) {
        reply_map_field(call, "subcommands", subcommands);
        each_below(call, command, reply_docs);
    }
}

static void run_command_all(struct call *call)
{
    resp_array(call->answer.out, count_below(NULL));
    each_below(call, NULL, reply_info);
}

static void run_command_count(struct call *call)
{
    resp_integer(call->answer.out, (int64_t)count_below(NULL));
}

static void run_command_info(struct call *call)
{
    if (call->argc == 2) {
        run_command_all(call);
        return;
    }
    resp_array(call->answer.out, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++) {
        const struct command *command = find_listed(call->argv[i]);
        if (command == NULL) {
            resp_null(call->answer.out, call_version(call));
        } else {
            reply_info(call, command);
        }
    }
}

static void run_command_docs(struct call *call)
{
    if (call->argc == 2) {
        resp_map(call->answer.out, call_version(call), count_below(NULL));
        each_below(call, NULL, reply_docs);
        return;
    }
    uint64_t found = 0;
    for (uint32_t i = 2; i < call->argc; i++)
        found += find_listed(call->argv[i]) != NULL;
    resp_map(call->answer.out, call_version(call), found);
    for (uint32_t i = 2; i < call->argc; i++) {
        const struct command *command = find_listed(call->argv[i]);
        if (command != NULL) reply_docs(call, command);
    }
}

bool in_category(const struct command *command, struct bytes category)
{
    char word[CATEGORY_SIZE];
    for (const char *at = command->categories; next_category(&at, word);) {
        if (argument_is(category, word + 1)) return true;
    }
    return false;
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
        bool wanted = !by_module; /* there are no modules */
        if (by_category) wanted = in_category(&table[i], call->argv[4]);
        if (by_pattern)
            wanted = glob_match(call->argv[4], bytes_of_text(table[i].name), true, &work);
        if (work > GLOB_WORK_MAX) {
            answer_back(&call->answer, mark);
            resp_error(call->answer.out, "ERR the pattern takes too long to match");
            return;
        }
        if (!wanted || command_has(&table[i], COMMAND_VERSIONED)) continue;
        answer_text(&call->answer, table[i].name);
        found++;
    }
    answer_array_end(&call->answer, mark, found);
}

static void run_command_getkeys(struct call *call)
{
    uint32_t argc = call->argc - 2;
    const struct bytes *argv = call->argv + 2;
    const struct command *command = find_listed(argv[0]);
    if (command != NULL && argc > 1 && count_below(command) > 0)
        command = command_resolve(argc, argv, NULL);
    if (command == NULL) {
        resp_error(call->answer.out, "ERR Invalid command specified");
        return;
    }
    if (command->first_key == 0 && (command->flags & COMMAND_WRAPS) == 0) {
        resp_error(call->answer.out, "ERR The command has no key arguments");
        return;
    }
    int64_t count = argc;
    if (command->arity >= 0 ? count != command->arity : count < -(int64_t)command->arity) {
        resp_error(call->answer.out, "ERR Invalid number of arguments specified for command");
        return;
    }
    uint32_t first, last, step;
    if (!command_keys(command, argc, argv, &first, &last, &step)) {
        if (command_has(command, COMMAND_SCRIPT)) {
            resp_array(call->answer.out, 0);
            return;
        }
        resp_error(call->answer.out,
            command_has(command, COMMAND_COUNTED | COMMAND_STREAMS)
                ? "ERR Invalid arguments specified for command"
                : "ERR The command has no key arguments");
        return;
    }
    uint32_t skipped = command_skipped(command, argc, argv);
    resp_array(call->answer.out, (last - first) / step + (skipped == 0));
    for (uint32_t i = first; i <= last; i += step) {
        if (i != skipped) resp_bulk(call->answer.out, argv[i]);
    }
}

static void run_command_help(struct call *call)
{
    static const char *const lines[] = {
        "(no subcommand)",
        "    Return details about all commands.",
        "COUNT",
        "    Return the total number of commands in this server.",
        "LIST [FILTERBY (MODULE|ACLCAT|PATTERN) <filter>]",
        "    Return a list of all commands in this server.",
        "INFO [<command-name> ...]",
        "    Return details about multiple commands.",
        "    If no command names are given, details for all commands are returned.",
        "DOCS [<command-name> ...]",
        "    Return documentation details about multiple commands.",
        "    If no command names are given, details for all commands are returned.",
        "GETKEYS <full-command>",
        "    Return the keys from a full command.",
        NULL,
    };
    reply_help(call, lines);
}

#define ANY_TIME COMMAND_LOADING
#define CONNECTION "@slow @connection"

const struct command commands_describe[] = {
    {"command", -1, ANY_TIME | COMMAND_CONTAINS, 0, 0, 0, run_command_all, "server", "2.8.13",
        "O(N) where N is the total number of commands", "Get array of command details", CONNECTION},
    {"command|count", 2, ANY_TIME | COMMAND_IN_SCRIPT, 0, 0, 0, run_command_count, "server",
        "2.8.13", "O(1)", "Get total number of commands", CONNECTION},
    {"command|docs", -2, ANY_TIME, 0, 0, 0, run_command_docs, "server", "7.0.0",
        "O(N) where N is the number of commands to look up",
        "Get array of specific command documentation", CONNECTION},
    {"command|getkeys", -4, ANY_TIME | COMMAND_MANY, 0, 0, 0, run_command_getkeys, "server",
        "2.8.13", "O(N) where N is the number of arguments to the command",
        "Extract keys given a full command", CONNECTION},
    {"command|help", 2, ANY_TIME, 0, 0, 0, run_command_help, "server", "5.0.0", "O(1)",
        "Show helpful text about the different subcommands", CONNECTION},
    {"command|info", -2, ANY_TIME, 0, 0, 0, run_command_info, "server", "2.8.13",
        "O(N) where N is the number of commands to look up",
        "Get array of specific command details, or all when no argument is given.", CONNECTION},
    {"command|list", -2, ANY_TIME, 0, 0, 0, run_command_list, "server", "7.0.0",
        "O(N) where N is the total number of commands", "Get an array of command names",
        CONNECTION},
    {.name = NULL},
};
