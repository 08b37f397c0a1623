#include "cli/help_json.h"

#include "cli/common/cli.h"
#include "cli/common/result.h"
#include "modules/acl/rights.h"
#include "server/server.h"

static json_t *subcommand_json(const struct subcommand *command)
{
    json_t *flags = json_array();
    const struct option_spec *flag;
    for (int i = 0; (flag = subcommand_row(command, i)) != NULL; i++) {
        if (flag->name == NULL) continue;
        const char letter[] = {flag->letter, '\0'};
        json_array_append_new(flags,
            json_pack("{ss ss? ss? sb ss? ss? ss}", "name", flag->name, "letter",
                flag->letter != '\0' ? letter : NULL, "argument", flag->argument, "is_switch",
                flag->kind == OPTION_SWITCH, "variable", flag->variable, "default",
                flag->fallback[0] != '\0' ? flag->fallback : NULL, "help", flag->help));
    }
    return json_pack("{ss ss ss ss so}", "name", command->name, "summary", command->summary,
        "usage", command->usage != NULL ? command->usage : "", "description", command->doc, "flags",
        flags);
}

static void add_need(json_t *needs, const char *target, enum key_access access)
{
    static const char *const accesses[] = {"read or write", "read", "write", "read and write"};
    json_array_append_new(needs,
        json_pack("{ss ss}", "target", target, "access", accesses[access & ACCESS_READ_WRITE]));
}

/* Returns what rights_judge() asks of a user besides the command itself. Keys are in the order of their specs. */
static json_t *needs_json(const struct command *command)
{
    static const char *const targets[] = {[SPEC_KEY] = "key",
        [SPEC_UNROUTED_KEY] = "key",
        [SPEC_ALL_KEYS] = "all_keys",
        [SPEC_VISIBLE_KEYS] = "listed_keys",
        [SPEC_BUCKET] = "bucket",
        [SPEC_CHANNEL] = "channel",
        [SPEC_SHARD_CHANNEL] = "channel",
        [SPEC_CHANNEL_PATTERN] = "channel_pattern"};
    json_t *needs = json_array();
    if (command->check_permissions == rights_check_everywhere) {
        add_need(needs, "all_buckets", ACCESS_READ_WRITE);
    } else if (command_has(command, COMMAND_ALL_BUCKETS)) {
        add_need(needs, "all_buckets", command->specs[0].access);
    } else if (command_has(command, COMMAND_WRAPS)) {
        add_need(needs, "wrapped_command", ACCESS_METADATA);
    } else if (command->kind == KIND_INDEX) {
        add_need(needs, "indexed_keys", ACCESS_READ);
    } else if (!command_has(command, COMMAND_NAMES)) {
        for (size_t i = 0; i < KEY_SPECS_MAX && command->specs[i].target != SPEC_NONE; i++) {
            const struct key_spec *spec = &command->specs[i];
            if (spec->target != SPEC_SHARD_CHANNEL || spec->access != ACCESS_METADATA)
                add_need(needs, targets[spec->target], spec->access);
        }
    }
    return needs;
}

static json_t *commands_json(void)
{
    server_know_commands();
    uint32_t count;
    const struct command *table = command_table(&count);
    json_t *all = json_array();
    for (const struct command *row = table; row < table + count; row++) {
        if (command_has(row, COMMAND_VERSIONED)) continue;
        json_array_append_new(all,
            json_pack("{ss ss ss ss ss ss sb sb so}", "name", row->name, "group", row->group,
                "summary", row->summary, "syntax", row->syntax, "complexity", row->complexity,
                "categories", row->categories, "before_login", command_has(row, COMMAND_NO_AUTH),
                "in_multi", !command_has(row, COMMAND_NO_MULTI), "needs", needs_json(row)));
    }
    return all;
}

int help_print_json(const struct subcommand *only)
{
    if (only != NULL)
        return result_print(json_pack("{s[o]}", "subcommands", subcommand_json(only)));
    json_t *subcommands = json_array();
    for (size_t i = 0; cli_commands[i] != NULL; i++) {
        json_array_append_new(subcommands, subcommand_json(cli_commands[i]));
        if (cli_commands[i] == &cli_config)
            json_array_append_new(subcommands, subcommand_json(&cli_config_reload));
    }
    return result_print(
        json_pack("{so so}", "subcommands", subcommands, "commands", commands_json()));
}
