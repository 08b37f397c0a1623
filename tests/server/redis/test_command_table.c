#include "commands/families.h"
#include "exec/dispatch/once.h"
#include "exec/dispatch/transaction.h"
#include "modules/search/search.h"
#include "server/redis/command.h"

#include <criterion/criterion.h>
#include <stdlib.h>

/* What the table promises to the dispatcher and to clients. */

TestSuite(command_table, .init = operations_register);

Test(command_table, every_command_is_found_by_its_name_in_any_case)
{
    uint32_t count;
    const struct command *table = command_table(&count);
    cr_assert_gt(count, 90);
    for (uint32_t i = 0; i < count; i++) {
        char upper[COMMAND_NAME_MAX + 1] = {0};
        size_t size = strlen(table[i].name);
        for (size_t k = 0; k < size; k++)
            upper[k] =
                (char)(table[i].name[k] >= 'a' && table[i].name[k] <= 'z' ? table[i].name[k] - 32
                                                                          : table[i].name[k]);
        cr_assert_eq(command_find(bytes_of_text(table[i].name)), &table[i], "%s", table[i].name);
        cr_assert_eq(command_find(bytes_of_text(upper)), &table[i], "%s", upper);
        cr_assert_null(command_find(bytes_of(upper, size - 1)) == &table[i] ? "found" : NULL);
    }
}

Test(command_table, every_family_is_in_the_table)
{
    uint32_t count, of_families = 0;
    (void)command_table(&count);
    const struct command *const families[] = {commands_string, commands_key, commands_keyspace,
        commands_expire, commands_transaction, commands_once, commands_own, commands_bucket,
        commands_bitmap, commands_bloom, commands_hyperloglog, commands_lcs, commands_dump, commands_hash,
        commands_field_expiry, commands_collection_scan, commands_list, commands_set, commands_zset,
        commands_zset_range, commands_zset_combine, commands_stream, commands_stream_write,
        commands_stream_read, commands_stream_group, commands_stream_pending, commands_stream_info,
        commands_json_read, commands_json_write,
        commands_geo, commands_pubsub, commands_sort, commands_job, commands_script,
        commands_function, commands_versioned, commands_connection, commands_server,
        commands_describe, commands_cluster, commands_sentinel, commands_monitor, commands_latency,
        commands_memory, commands_acl, commands_tracking, commands_watch, commands_page,
        commands_pause, commands_client_list, commands_database, commands_migration, commands_sync,
        commands_increx, commands_search};
    for (size_t i = 0; i < sizeof families / sizeof *families; i++) {
        for (const struct command *command = families[i]; command->name != NULL; command++)
            of_families++;
    }
    cr_assert_eq(count, of_families);
}

Test(command_table, unknown_names_are_not_found)
{
    cr_assert_null(command_find(bytes_of_text("nosuch")));
    cr_assert_null(command_find(bytes_of("", 0)));
    cr_assert_null(command_find(bytes_of("get\0", 4)));
    cr_assert_null(command_find(bytes_of_text("getgetgetgetgetgetgetgetgetgetgetgetget")));
}

Test(command_table, entries_are_complete_and_consistent)
{
    uint32_t count;
    const struct command *table = command_table(&count);
    for (uint32_t i = 0; i < count; i++) {
        const struct command *command = &table[i];
        cr_assert(command->arity != 0, "%s", command->name);
        cr_assert_not_null(command->summary);
        cr_assert_not_null(command->since);
        cr_assert_not_null(command->complexity);
        cr_assert_not_null(command->group);
        cr_assert_eq(command->categories[0], '@', "%s", command->name);
        cr_assert_not_null(command->syntax);
        cr_assert_eq(command_has(command, COMMAND_KEYS), command->specs[0].target == SPEC_KEY, "%s",
            command->name);
        cr_assert((command->flags & COMMAND_WRITE) == 0 || (command->flags & COMMAND_READ) == 0,
            "%s", command->name);
        if (command_has(command, COMMAND_KEYS))
            cr_assert_gt(command->specs[0].step, 0, "%s", command->name);
    }
}

/* Returns "key:access ..." for a command whose words are separated by spaces. */
static const char *keys_of(struct buffer *out, const char *line)
{
    static const char *const names[] = {[ACCESS_METADATA] = "-",
        [ACCESS_READ] = "R",
        [ACCESS_WRITE] = "W",
        [ACCESS_READ_WRITE] = "RW",
        [ACCESS_OVERWRITE] = "OW"};
    struct bytes argv[16];
    uint32_t argc = 0;
    for (; *line != 0; line += strspn(line, " ")) {
        argv[argc] = bytes_of(line, strcspn(line, " "));
        line += argv[argc++].size;
    }
    struct key_list keys;
    bool found = command_keys(command_resolve(argc, argv, NULL), argc, argv, &keys);
    buffer_reset(out, 0);
    for (uint32_t i = 0; found && i < keys.count; i++) {
        struct bytes key = key_list_at(&keys, i);
        buffer_printf(out, "%s%.*s:%s", i > 0 ? " " : "", (int)key.size, (const char *)key.at,
            names[key_list_access(&keys, i) & (ACCESS_READ | ACCESS_OVERWRITE)]);
    }
    cr_assert_eq(buffer_append(out, "", 1), OK);
    return (const char *)out->at;
}

Test(command_table, each_key_is_found_with_its_access)
{
    static const char *const cases[][2] = {
        {"exists a b", "a:- b:-"},
        {"set a get", "a:OW"},
        {"set a v get", "a:RW"},
        {"mset a 1 b 2", "a:OW b:OW"},
        {"blpop a b 0", "a:RW b:RW"},
        {"pfmerge a", "a:RW"},
        {"bitfield a get u1 0", "a:R"},
        {"zunionstore d 2 a b weights 1 2", "d:OW a:R b:R"},
        {"zunionstore d 3 a b", ""},
        {"sort a by store store b store c", "a:R c:OW"},
        {"xreadgroup group streams c streams a b > >", "a:RW b:RW"},
        {"job run name keys 1 a args b", "a:RW"},
        {"job run name keys 1 a b", ""},
        {"duramen.once client 1 lmove a b left left", "a:RW b:W"},
        {"publish channel message", ""},
    };
    struct buffer out = {0};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        cr_assert_str_eq(keys_of(&out, cases[i][0]), cases[i][1], "%s", cases[i][0]);
    buffer_deinit(&out);
}

static const char *resolve(struct buffer *out, uint32_t argc, const char *const *words)
{
    struct bytes argv[16];
    for (uint32_t i = 0; i < argc; i++)
        argv[i] = bytes_of_text(words[i]);
    buffer_reset(out, 0);
    struct answer answer = {.format = resp_format(2), .out = out};
    const struct command *command = command_resolve(argc, argv, &answer);
    if (command != NULL) return command->name;
    (void)!buffer_append(out, "", 1);
    return (const char *)out->at;
}

#define RESOLVE(...)                                                                               \
    resolve(&out, sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *),                          \
        (const char *[]){__VA_ARGS__})

Test(command_table, resolving_checks_name_subcommand_and_count)
{
    struct buffer out = {0};
    cr_assert_str_eq(RESOLVE("Get", "k"), "get");
    cr_assert_str_eq(RESOLVE("client", "setname", "x"), "client|setname");
    cr_assert_str_eq(RESOLVE("COMMAND"), "command");
    cr_assert_str_eq(RESOLVE("COMMAND", "COUNT"), "command|count");
    cr_assert_str_eq(RESOLVE("GET"), "-ERR wrong number of arguments for 'get' command\r\n");
    cr_assert_str_eq(
        RESOLVE("GET", "a", "b"), "-ERR wrong number of arguments for 'get' command\r\n");
    cr_assert_str_eq(RESOLVE("CLIENT"), "-ERR wrong number of arguments for 'client' command\r\n");
    cr_assert_str_eq(RESOLVE("CLIENT", "setname", "a", "b"),
        "-ERR wrong number of arguments for 'client|setname' command\r\n");
    cr_assert_str_eq(
        RESOLVE("client", "Foo"), "-ERR unknown subcommand 'Foo'. Try CLIENT HELP.\r\n");
    cr_assert_str_eq(RESOLVE("FOO"), "-ERR unknown command 'FOO', with args beginning with: \r\n");
    cr_assert_str_eq(RESOLVE("NOSUCH", "a", "b"),
        "-ERR unknown command 'NOSUCH', with args beginning with: 'a' 'b' \r\n");
    cr_assert_str_eq(RESOLVE("client|id", "a"),
        "-ERR unknown command 'client|id', with args beginning with: 'a' \r\n");
    buffer_deinit(&out);
}

Test(command_table, an_unknown_command_shows_only_the_start_of_its_arguments)
{
    struct buffer out = {0};
    char word[300];
    memset(word, 'x', sizeof word);
    struct bytes argv[4] = {bytes_of_text("foo"), bytes_of(word, sizeof word),
        bytes_of(word, sizeof word), bytes_of_text("b")};
    struct answer answer = {.format = resp_format(2), .out = &out};
    cr_assert_null(command_resolve(4, argv, &answer));
    cr_assert_lt(out.size, 240);
    buffer_deinit(&out);
}

Test(command_table, integers_are_parsed_as_strictly_as_redis_does)
{
    static const struct {
        const char *text;
        bool valid;
        int64_t value;
    } cases[] = {
        {"0", true, 0},
        {"-1", true, -1},
        {"12", true, 12},
        {"9223372036854775807", true, INT64_MAX},
        {"-9223372036854775808", true, INT64_MIN},
        {"9223372036854775808", false, 0},
        {"-9223372036854775809", false, 0},
        {"99999999999999999999", false, 0},
        {"", false, 0},
        {"-", false, 0},
        {"-0", false, 0},
        {"+1", false, 0},
        {"01", false, 0},
        {"00", false, 0},
        {" 1", false, 0},
        {"1 ", false, 0},
        {"1x", false, 0},
        {"0x1", false, 0},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        int64_t value = 7;
        cr_assert_eq(bytes_integer(bytes_of_text(cases[i].text), &value), cases[i].valid, "%s",
            cases[i].text);
        if (cases[i].valid) cr_assert_eq(value, cases[i].value);
    }
    int64_t value;
    cr_assert_not(bytes_integer(bytes_of("1\0", 2), &value));
}
