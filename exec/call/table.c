#include "base/progress.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/level.h"
#include "cluster/node/txn/txn.h"
#include "exec/call/command.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"

/* Each family is a constant table in its own source. Here they become one table and one open hash over it, at the
 * start of the program: both are functions of constants alone, so they are the same for every node of a process and
 * never change. Names are hashed as folded to lower case; the table is at most a quarter full, so most look-ups compare
 * one name. */

enum { SLOTS = 2048, CATEGORIES_SIZE = 80 };

struct command_index {
    struct command commands[COMMANDS_MAX];
    char categories[COMMANDS_MAX][CATEGORIES_SIZE]; /* of the rows that state none */
    struct command writing_form; /* only one command has one */
    uint32_t count;
    uint16_t slots[SLOTS]; /* position in commands + 1 */
};

static struct command_index command_index;

static uint32_t slot_of(struct bytes name)
{
    /* FNV-1a: names are short, and nobody gains by choosing colliding ones */
    uint32_t hash = 2166136261u;
    for (size_t i = 0; i < name.size; i++)
        hash = (hash ^ (name.at[i] | 0x20u)) * 16777619u;
    return (hash ^ (hash >> 16)) % SLOTS;
}

#define MODULE_CATEGORY(constant, number, stem, ...) {#stem, "@" #stem " "},

static const char *category_of_group(const char *group)
{
    static const char *const categories[][2] = {{"string", "@string "}, {"bitmap", "@bitmap "},
        {"hash", "@hash "}, {"list", "@list "}, {"set", "@set "}, {"sorted-set", "@sortedset "},
        {"stream", "@stream "}, {"geo", "@geo "}, {"hyperloglog", "@hyperloglog "},
        {"pubsub", "@pubsub "}, {"search", "@search "}, REGISTRY_VALUE_TYPES(REGISTRY_NOTHING, MODULE_CATEGORY)};
    for (size_t i = 0; i < sizeof categories / sizeof *categories; i++) {
        if (strcmp(group, categories[i][0]) == 0) return categories[i][1];
    }
    return "";
}

/* Writes the ACL categories that follow from a command's flags and group, in Redis' order. */
static void derive_categories(const struct command *command, char text_out[CATEGORIES_SIZE])
{
    const char *group = command->run != NULL ? command->group : ""; /* a container is only @slow */
    bool admin = command_has(command, COMMAND_ADMIN);
    snprintf(text_out, CATEGORIES_SIZE, "%s%s%s%s%s%s%s%s%s",
        strcmp(group, "generic") == 0 ? "@keyspace " : "",
        command_has(command, COMMAND_READ) ? "@read " : "",
        command_has(command, COMMAND_WRITE) ? "@write " : "", category_of_group(group),
        admin ? "@admin " : "", command_has(command, COMMAND_FAST) ? "@fast" : "@slow",
        command_has(command, COMMAND_BLOCKS) ? " @blocking" : "", admin ? " @dangerous" : "",
        strcmp(group, "connection") == 0 ? " @connection" : "");
}

/* Checks a row's specs, and fills in what follows from them. */
static void derive_keys(struct command *command)
{
    const struct key_spec *specs = command->specs;
    ASSERT(!command_has(command, COMMAND_KEYS) && command->only_key == 0);
    ASSERT(!command_has(command, COMMAND_KEYSPACE) || specs[0].target == SPEC_ALL_KEYS ||
        specs[0].target == SPEC_VISIBLE_KEYS);
    if (specs[0].target != SPEC_KEY) return;
    command->flags |= COMMAND_KEYS;
    for (uint32_t i = 0; i < KEY_SPECS_MAX && specs[i].target != SPEC_NONE; i++) {
        ASSERT(specs[i].target == SPEC_KEY && specs[i].first > 0 && specs[i].step > 0);
        ASSERT(specs[i].search == SEARCH_OPTION ? command->find_keys != NULL : i < KEY_RUNS_MAX);
        ASSERT((specs[i].access & ACCESS_WRITE) == 0 || command_has(command, COMMAND_WRITE));
    }
    if (specs[0].search == SEARCH_RANGE && specs[0].last == specs[0].first &&
        specs[1].target == SPEC_NONE)
        command->only_key = specs[0].first;
    ASSERT(command->only_key < (uint32_t)abs(command->arity));
    ASSERT(command->member_at < (uint32_t)abs(command->arity));
}

void command_table_add(const struct command *family, const char *group)
{
    for (; family->name != NULL; family++) {
        size_t size = strlen(family->name);
        ASSERT(command_find(bytes_of(family->name, size)) == NULL);
        ASSERT(command_index.count < COMMANDS_MAX && size <= COMMAND_NAME_MAX);
        ASSERT(command_has(family, COMMAND_WRAPS) == (family->inner_at > 0));
        ASSERT(command_has(family, COMMAND_VERSIONED) == (family->permitted_as != NULL));
        struct command *command = &command_index.commands[command_index.count];
        *command = *family;
        command->place = (uint16_t)command_index.count;
        command->name_size = (uint8_t)size;
        command->top_level = strchr(family->name, '|') == NULL;
        if (command->group == NULL) command->group = group;
        if (!command->top_level && !command_has(family, COMMAND_VERSIONED)) {
            struct bytes name = bytes_of(family->name, strcspn(family->name, "|"));
            struct command *container = &command_index.commands[command_place(command_find(name))];
            container->subcommands++;
            if (command->kind == KIND_PLAIN) command->kind = container->kind;
        }
        derive_keys(command);
        if (command->categories == NULL) {
            derive_categories(command, command_index.categories[command_index.count]);
            command->categories = command_index.categories[command_index.count];
        }
        if (command->writes_with != NULL) {
            ASSERT(command_index.writing_form.name == NULL);
            command_index.writing_form = *command;
            command_index.writing_form.flags ^= COMMAND_READ | COMMAND_WRITE;
            command->writing_form = &command_index.writing_form;
        }
        uint32_t slot = slot_of(bytes_of(family->name, size));
        while (command_index.slots[slot] != 0)
            slot = (slot + 1) % SLOTS;
        command_index.slots[slot] = (uint16_t)++command_index.count;
    }
}

const struct command *command_table(uint32_t *count_out)
{
    *count_out = command_index.count;
    return command_index.commands;
}

uint32_t command_place(const struct command *command)
{
    ASSERT(command->name_size > 0); /* a row of the table, not of its family */
    return command->place;
}

static bool has_name(const struct command *command, struct bytes name)
{
    if (command->name_size != name.size) return false;
    for (size_t i = 0; i < name.size; i++) {
        uint8_t byte = name.at[i];
        if ((byte >= 'A' && byte <= 'Z' ? byte | 0x20 : byte) != command->name[i]) return false;
    }
    return true;
}

const struct command *command_find(struct bytes name)
{
    static _Thread_local const struct command *last; /* a pipeline mostly repeats one command */
    static _Thread_local uint8_t spelling[COMMAND_NAME_MAX]; /* of `last`, with the client's case */
    if (last != NULL && bytes_equal(name, bytes_of(spelling, last->name_size))) return last;
    if (name.size > COMMAND_NAME_MAX) return NULL;
    for (uint32_t slot = slot_of(name); command_index.slots[slot] != 0; slot = (slot + 1) % SLOTS) {
        const struct command *command = &command_index.commands[command_index.slots[slot] - 1];
        if (!has_name(command, name)) continue;
        memcpy(spelling, name.at, name.size);
        return last = command;
    }
    return NULL;
}

static const struct command *find_subcommand(const struct command *container, struct bytes word)
{
    if (word.size > COMMAND_NAME_MAX) return NULL;
    struct buffer name = BUFFER_ON_STACK(2 * COMMAND_NAME_MAX + 1);
    codec_put_bytes(&name, bytes_of_text(container->name));
    codec_put_u8(&name, '|');
    codec_put_bytes(&name, word);
    return command_find(buffer_view(&name));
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
    for (const struct key_spec *spec = command->specs; spec < command->specs + KEY_SPECS_MAX;
         spec++) {
        if (spec->last < 0 || spec->search == SEARCH_COUNTED) return true;
    }
    return command_has(command, COMMAND_WRAPS | COMMAND_MANY);
}

const struct command *command_lookup(
    uint32_t argc, const struct bytes *argv, struct answer *answer, enum command_lookup *why_out)
{
    ASSERT(argc > 0);
    *why_out = LOOKUP_UNKNOWN;
    const struct command *command = command_find(argv[0]);
    if (command == NULL || !(command->top_level || command_has(command, COMMAND_VERSIONED)))
        return command_refuse_unknown(argc, argv, answer);
    if (command->subcommands > 0 && argc > 1) {
        const struct command *sub = find_subcommand(command, argv[1]);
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
        *why_out = LOOKUP_TOO_MANY;
        refuse(answer, ANSWER_WRONG, "too many arguments for '%s' command: it takes up to %d",
            command->name, (int)COMMAND_OPTIONS_MAX);
        return NULL;
    }
    bool fits = command->arity >= 0 ? count == command->arity : count >= -(int64_t)command->arity;
    if (!fits || command->run == NULL) {
        *why_out = LOOKUP_ARITY;
        bool exec = command_has(command, COMMAND_EXEC);
        refuse(answer, exec ? ANSWER_DISCARDED : ANSWER_WRONG,
            "%swrong number of arguments for '%s' command", exec ? DISCARDED_BECAUSE : "",
            command->name);
        return NULL;
    }
    *why_out = LOOKUP_FOUND;
    bool writes = command->writing_form != NULL &&
        arguments_have(argc, argv, (uint32_t)-command->arity, command->writes_with);
    return writes ? command->writing_form : command;
}

const struct command *command_resolve(
    uint32_t argc, const struct bytes *argv, struct answer *answer)
{
    enum command_lookup why;
    return command_lookup(argc, argv, answer, &why);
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
        progress_copy(at, argv[i].at, argv[i].size);
        at += argv[i].size;
    }
}

int argument_index(struct bytes argument, const char *const *words)
{
    for (int i = 0; words[i] != NULL; i++) {
        if (argument_is(argument, words[i])) return i;
    }
    return -1;
}

bool arguments_have(uint32_t argc, const struct bytes *argv, uint32_t from, const char *word)
{
    for (uint32_t i = from; i < argc; i++) {
        if (argument_is(argv[i], word)) return true;
    }
    return false;
}

const struct command *command_inner(
    const struct command *command, uint32_t argc, const struct bytes *argv, uint32_t *skipped_out)
{
    uint32_t skipped = *skipped_out = command->inner_at;
    if (skipped == 0) return command;
    return argc > skipped ? command_resolve(argc - skipped, argv + skipped, NULL) : NULL;
}

bool key_spec_apply(
    const struct key_spec *spec, uint32_t argc, const struct bytes *argv, struct key_run *run_out)
{
    *run_out = (struct key_run){.first = spec->first, .step = spec->step, .access = spec->access};
    if (spec->target == SPEC_NONE || spec->search == SEARCH_OPTION) return true;
    if (spec->search == SEARCH_COUNTED) {
        int64_t count;
        if (spec->first >= argc || !bytes_integer(argv[spec->first], &count)) return false;
        if (count < 1 || count > (argc - spec->first - 1) / spec->step) return false;
        run_out->first++;
        run_out->count = (uint32_t)count;
        return true;
    }
    int64_t last = spec->last < 0 ? (int64_t)argc + spec->last : spec->last;
    if (last >= argc) last = (int64_t)argc - 1;
    if (last >= spec->first) run_out->count = (uint32_t)(last - spec->first) / spec->step + 1;
    return true;
}

bool command_keys(const struct command *command, uint32_t argc, const struct bytes *argv,
    struct key_list *keys_out)
{
    uint32_t skipped;
    command = command_inner(command, argc, argv, &skipped);
    if (command == NULL || !command_has(command, COMMAND_KEYS)) return false;
    keys_out->argc = argc - skipped;
    keys_out->argv = argv + skipped;
    for (uint32_t i = 0; i < KEY_RUNS_MAX; i++) {
        if (!key_spec_apply(&command->specs[i], keys_out->argc, keys_out->argv, &keys_out->runs[i]))
            return false;
    }
    if (command->find_keys != NULL && !command->find_keys(command, keys_out)) return false;
    keys_out->count = keys_out->runs[0].count + keys_out->runs[1].count;
    return keys_out->count > 0;
}

bool command_may_block(const struct command *command, uint32_t argc, const struct bytes *argv)
{
    uint32_t skipped;
    command = command_inner(command, argc, argv, &skipped);
    return command != NULL && command_has(command, COMMAND_BLOCKS) &&
        (command->may_block == NULL || command->may_block(argc - skipped, argv + skipped));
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
    if (command->only_key != 0) {
        if (command_has(command, COMMAND_NAMES)) bucket = NODE_SPREAD;
        *range_out = node_range_of(node, bucket, argv[command->only_key]);
        return true;
    }
    struct key_list keys;
    *range_out = 0;
    if (!command_keys(command, argc, argv, &keys)) {
        if (command_has(command, COMMAND_SCRIPT)) *range_out = node_bucket_range(node, bucket);
        if (command_has(command, COMMAND_CATALOG) && node_level(node) >= LEVEL_PROGRAMS)
            *range_out = CATALOG_RANGE;
        return true;
    }
    if (command_takes_names(command, argc, argv)) bucket = NODE_SPREAD;
    for (uint32_t i = 0; i < keys.count; i++) {
        uint16_t range = node_range_of(node, bucket, key_list_at(&keys, i));
        if (i > 0 && range != *range_out) return false;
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
    struct key_list keys;
    if (command->only_key != 0) return argv[command->only_key].size <= most;
    if (!command_keys(command, argc, argv, &keys)) return true;
    for (uint32_t i = 0; i < keys.count; i++) {
        if (key_list_at(&keys, i).size > most) return false;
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
            "the command is larger than a WAL record may be (about 32 MiB); nothing was changed";
        return ANSWER_TOO_LARGE;
    case ERR_POISONED:
        *text_out = "the WAL failed; this node is stopping";
        return ANSWER_FAILED;
    default:
        *text_out = "out of memory";
        return ANSWER_FAILED;
    }
}
