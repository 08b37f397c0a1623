#include "cluster/call/command.h"

#include <ctype.h>
#include <stdio.h>

#include "base/check.h"
#include "cluster/acl/acl.h"

/* Each family is a constant table in its own source. Here they become one table and one open hash over it, at the
 * start of the program: both are functions of constants alone, so they are the same for every node of a process and
 * never change. Names are hashed as folded to lower case; the table is at most a quarter full, so most look-ups compare
 * one name. */

enum { COMMANDS_MAX = ACL_COMMANDS_MAX, SLOTS = 2048 };

struct command_index {
    struct command commands[COMMANDS_MAX];
    uint32_t count;
    uint16_t slots[SLOTS]; /* position in commands + 1 */
    struct acl_table for_rules;
};

static struct command_index command_index;

static size_t fold(struct bytes name, char *folded_out)
{
    if (name.size == 0 || name.size > COMMAND_NAME_MAX) return 0;
    for (size_t i = 0; i < name.size; i++) {
        uint8_t byte = name.at[i];
        folded_out[i] = (char)(byte >= 'A' && byte <= 'Z' ? byte | 0x20 : byte);
    }
    return name.size;
}

static uint32_t slot_of(const char *name, size_t size)
{
    /* FNV-1a: names are short, and nobody gains by choosing colliding ones */
    uint32_t hash = 2166136261u;
    for (size_t i = 0; i < size; i++)
        hash = (hash ^ (uint8_t)name[i]) * 16777619u;
    return (hash ^ (hash >> 16)) % SLOTS;
}

void command_table_add(const struct command *family)
{
    for (; family->name != NULL; family++) {
        size_t size = strlen(family->name);
        ASSERT(command_has(family, COMMAND_KEYS) == (family->first_key > 0));
        ASSERT(command_find(bytes_of(family->name, size)) == NULL);
        ASSERT(command_index.count < COMMANDS_MAX && size <= COMMAND_NAME_MAX);
        uint32_t slot = slot_of(family->name, size);
        while (command_index.slots[slot] != 0)
            slot = (slot + 1) % SLOTS;
        command_index.commands[command_index.count++] = *family;
        command_index.slots[slot] = (uint16_t)command_index.count;
        acl_table_add(&command_index.for_rules, family->name, family->categories);
    }
}

const struct command *command_table(uint32_t *count_out)
{
    *count_out = command_index.count;
    return command_index.commands;
}

const struct acl_table *command_acl_table(void)
{
    return &command_index.for_rules;
}

uint32_t command_place(const struct command *command)
{
    ASSERT(command >= command_index.commands && command < command_index.commands + COMMANDS_MAX);
    return (uint32_t)(command - command_index.commands);
}

static const struct command *find_folded(const char *name, size_t size)
{
    uint32_t slot = slot_of(name, size);
    while (command_index.slots[slot] != 0) {
        const struct command *command = &command_index.commands[command_index.slots[slot] - 1];
        if (strncmp(command->name, name, size) == 0 && command->name[size] == 0) return command;
        slot = (slot + 1) % SLOTS;
    }
    return NULL;
}

const struct command *command_find(struct bytes name)
{
    char folded[COMMAND_NAME_MAX];
    size_t size = fold(name, folded);
    if (size == 0) return NULL;
    if (memchr(folded, 0, size) != NULL) return NULL;
    return find_folded(folded, size);
}

bool command_is_top_level(const struct command *command)
{
    return strchr(command->name, '|') == NULL;
}

bool command_is_subcommand_of(const struct command *command, const struct command *container)
{
    size_t size = strlen(container->name);
    return strncmp(command->name, container->name, size) == 0 && command->name[size] == '|';
}

static int shown(struct bytes text, size_t most)
{
    return (int)(text.size < most ? text.size : most);
}

#define refuse(answer, ...) ((answer) == NULL ? (void)0 : answer_error(answer, __VA_ARGS__))

const struct command *command_refuse_unknown(
    uint32_t argc, const struct bytes *argv, struct answer *answer)
{
    char arguments[192];
    size_t used = 0;
    for (uint32_t i = 1; i < argc && used < 128; i++) {
        int wrote = snprintf(arguments + used, sizeof arguments - used, "'%.*s' ",
            shown(argv[i], 128 - used), (const char *)argv[i].at);
        ASSERT(wrote > 0);
        used += (size_t)wrote;
    }
    arguments[used] = 0;
    refuse(answer, ANSWER_WRONG, "unknown command '%.*s', with args beginning with: %s",
        shown(argv[0], 128), (const char *)argv[0].at, arguments);
    return NULL;
}

/* As many as a command can have at all. */
static bool takes_many(const struct command *command)
{
    return command->last_key < 0 || command_has(command, COMMAND_WRAPS | COMMAND_MANY);
}

const struct command *command_resolve(
    uint32_t argc, const struct bytes *argv, struct answer *answer)
{
    ASSERT(argc > 0);
    const struct command *command = command_find(argv[0]);
    if (command == NULL ||
        !(command_is_top_level(command) || command_has(command, COMMAND_VERSIONED)))
        return command_refuse_unknown(argc, argv, answer);
    if (argc > 1 && (command->run == NULL || command_has(command, COMMAND_CONTAINS))) {
        char name[2 * COMMAND_NAME_MAX + 1];
        size_t size = strlen(command->name);
        const struct command *sub = NULL;
        memcpy(name, command->name, size);
        name[size++] = '|';
        size_t sub_size = fold(argv[1], name + size);
        if (sub_size > 0 && size + sub_size <= COMMAND_NAME_MAX &&
            memchr(name + size, 0, sub_size) == NULL) {
            sub = find_folded(name, size + sub_size);
        }
        if (sub == NULL) {
            char container[COMMAND_NAME_MAX + 1] = {0};
            for (size_t i = 0; command->name[i] != 0; i++)
                container[i] = (char)toupper((unsigned char)command->name[i]);
            refuse(answer, ANSWER_WRONG, "unknown subcommand '%.*s'. Try %s HELP.",
                shown(argv[1], 128), (const char *)argv[1].at, container);
            return NULL;
        }
        command = sub;
    }
    int64_t count = argc;
    if (count > COMMAND_OPTIONS_MAX && !takes_many(command)) {
        refuse(answer, ANSWER_WRONG, "too many arguments for '%s' command: it takes up to %d",
            command->name, (int)COMMAND_OPTIONS_MAX);
        return NULL;
    }
    bool fits = command->arity >= 0 ? count == command->arity : count >= -(int64_t)command->arity;
    if (!fits || command->run == NULL) {
        bool exec = command_has(command, COMMAND_EXEC);
        refuse(answer, exec ? ANSWER_DISCARDED : ANSWER_WRONG,
            "%swrong number of arguments for '%s' command", exec ? DISCARDED_BECAUSE : "",
            command->name);
        return NULL;
    }
    return command;
}

size_t arguments_size(uint32_t argc, const struct bytes *argv)
{
    size_t size = 0;
    for (uint32_t i = 0; i < argc; i++)
        size += argv[i].size;
    return size;
}

void arguments_copy(struct bytes *copy, uint32_t argc, const struct bytes *argv)
{
    uint8_t *at = (uint8_t *)&copy[argc];
    for (uint32_t i = 0; i < argc; i++) {
        copy[i] = bytes_of(at, argv[i].size);
        if (argv[i].size > 0) memcpy(at, argv[i].at, argv[i].size);
        at += argv[i].size;
    }
}

const struct command *command_inner(
    const struct command *command, uint32_t argc, const struct bytes *argv, uint32_t *skipped_out)
{
    bool wraps = command_has(command, COMMAND_WRAPS);
    uint32_t skipped = *skipped_out = wraps ? (uint32_t)command->step : 0;
    if (!wraps) return command;
    return argc > skipped ? command_resolve(argc - skipped, argv + skipped, NULL) : NULL;
}

/* Keys that follow their number; behind those of a job there is nothing but ARGS and what belongs to it. */
static bool counted_keys(const struct command *command, uint32_t first, uint32_t argc,
    const struct bytes *argv, uint32_t *last_out)
{
    int64_t count;
    if (first >= argc || !bytes_integer(argv[first - 1], &count)) return false;
    if (count < 1 || count > (int64_t)argc - first) return false;
    *last_out = first + (uint32_t)count - 1;
    return !command_has(command, COMMAND_JOB) || *last_out + 1 == argc ||
        argument_is(argv[*last_out + 1], "args");
}

/* The key that the options from `from` on name for the result; 0: none. */
static uint32_t stored_key(uint32_t from, uint32_t argc, const struct bytes *argv)
{
    uint32_t key = 0;
    for (uint32_t i = from; i + 1 < argc; i++) {
        if (argument_is(argv[i], "store") || argument_is(argv[i], "storedist")) {
            key = ++i;
        } else if (argument_is(argv[i], "by") || argument_is(argv[i], "get")) {
            i++; /* a pattern, whatever it says */
        }
    }
    return key;
}

/* The first half of what follows STREAMS, which is among the options from `from` on. */
static bool stream_keys(
    uint32_t from, uint32_t argc, const struct bytes *argv, uint32_t *first_out, uint32_t *last_out)
{
    while (from < argc && !argument_is(argv[from], "streams")) {
        /* names may be any word; other options have none, or a number */
        from += argument_is(argv[from], "group") ? 3 : 1;
    }
    if (from + 1 >= argc || (argc - from) % 2 == 0) return false;
    *first_out = from + 1;
    *last_out = from + (argc - from) / 2;
    return true;
}

bool command_keys(const struct command *command, uint32_t argc, const struct bytes *argv,
    uint32_t *first_out, uint32_t *last_out, uint32_t *step_out)
{
    uint32_t skipped;
    command = command_inner(command, argc, argv, &skipped);
    if (command == NULL || !command_has(command, COMMAND_KEYS)) return false;
    if (command_has(command, COMMAND_STREAMS)) {
        *step_out = 1;
        return stream_keys(skipped + 1, argc, argv, first_out, last_out);
    }
    if (command_has(command, COMMAND_COUNTED)) {
        *first_out = skipped + (uint32_t)command->first_key;
        *step_out = 1;
        bool counted = counted_keys(command, *first_out, argc, argv, last_out);
        if (command_has(command, COMMAND_STORES)) *first_out = skipped + 1;
        return counted;
    }
    if (command_has(command, COMMAND_STORES)) {
        uint32_t stored = stored_key(skipped + (uint32_t)command->step, argc, argv);
        *first_out = skipped + (uint32_t)command->first_key;
        *last_out = stored != 0 ? stored : *first_out;
        *step_out = stored != 0 ? stored - *first_out : 1;
        return *first_out < argc;
    }
    int64_t last = command->last_key < 0 ? (int64_t)argc + command->last_key
                                         : (int64_t)skipped + command->last_key;
    if (last >= argc) last = (int64_t)argc - 1;
    *first_out = skipped + (uint32_t)command->first_key;
    *step_out = command->step > 0 ? (uint32_t)command->step : 1;
    if (last < *first_out) return false;
    *last_out = (uint32_t)last;
    return true;
}

uint32_t command_skipped(const struct command *command, uint32_t argc, const struct bytes *argv)
{
    uint32_t skipped, both = COMMAND_COUNTED | COMMAND_STORES;
    command = command_inner(command, argc, argv, &skipped);
    if (command == NULL || (command->flags & both) != both) return 0;
    return skipped + (uint32_t)command->first_key - 1;
}

bool command_takes_names(const struct command *command, uint32_t argc, const struct bytes *argv)
{
    uint32_t skipped;
    command = command_inner(command, argc, argv, &skipped);
    return command != NULL && command_has(command, COMMAND_NAMES);
}

bool command_range(struct node *node, uint16_t bucket, const struct command *command, uint32_t argc,
    const struct bytes *argv, uint16_t *range_out)
{
    uint32_t first, last, step;
    *range_out = 0;
    if (!command_keys(command, argc, argv, &first, &last, &step)) {
        if (command_has(command, COMMAND_SCRIPT)) *range_out = node_bucket_range(node, bucket);
        if (command_has(command, COMMAND_CATALOG) && node_level(node) >= LEVEL_PROGRAMS)
            *range_out = CATALOG_RANGE;
        return true;
    }
    if (command_takes_names(command, argc, argv)) bucket = NODE_SPREAD;
    uint32_t skipped = first == last ? 0 : command_skipped(command, argc, argv);
    for (uint32_t i = first; i <= last; i += step) {
        if (i == skipped) continue;
        uint16_t range = node_range_of(node, bucket, argv[i]);
        if (i > first && range != *range_out) return false;
        *range_out = range;
    }
    return true;
}

bool command_is_of_keys(const struct command *command)
{
    uint32_t keys = COMMAND_KEYS | COMMAND_WRAPS | COMMAND_KEYSPACE | COMMAND_NAMES;
    return (command->flags & keys) != 0 && !command_has(command, COMMAND_IN_MULTI);
}

bool command_keys_fit(
    const struct command *command, uint32_t argc, const struct bytes *argv, size_t most)
{
    uint32_t first, last, step;
    if (!command_keys(command, argc, argv, &first, &last, &step)) return true;
    for (uint32_t i = first; i <= last; i += step) {
        if (argv[i].size > most) return false;
    }
    return true;
}

enum err command_admit(struct node *node, const struct command *command, size_t size)
{
    if (!command_has(command, COMMAND_WRITE)) return OK;
    bool removes = command_has(command, COMMAND_REMOVES);
    return removes ? node_admit_removal(node, size) : node_admit(node, size);
}

enum answer_error command_refusal(enum err err, const char **text_out)
{
    ASSERT(err != OK);
    switch (err) {
    case ERR_FULL:
        *text_out = "disk full: writes are refused until there is space again";
        return ANSWER_NO_ROOM;
    case ERR_TOO_LARGE:
        *text_out =
            "the command is larger than a log record may be (about 32 MiB); nothing was changed";
        return ANSWER_TOO_LARGE;
    case ERR_POISONED:
        *text_out = "the log failed; this node is stopping";
        return ANSWER_FAILED;
    default:
        *text_out = "out of memory";
        return ANSWER_FAILED;
    }
}
