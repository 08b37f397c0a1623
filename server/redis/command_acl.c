#include "server/redis/command.h"

/* ACL, as far as there is one user, `default`, who may do everything. Its password is kept as an argon2id string, so
 * there is no SHA-256 of it to show. */

static const char *const categories[] = {"keyspace", "read", "write", "set", "sortedset", "list",
    "hash", "string", "bitmap", "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow",
    "blocking", "dangerous", "connection", "transaction", "scripting"};

enum { CATEGORIES = sizeof categories / sizeof *categories };

static void run_whoami(struct call *call)
{
    answer_text(&call->answer, "default");
}

static void run_users(struct call *call)
{
    answer_array(&call->answer, 1);
    run_whoami(call);
}

static void run_list(struct call *call)
{
    answer_array(&call->answer, 1);
    answer_text(&call->answer,
        auth_required(call_server(call)) ? "user default on ~* &* +@all"
                                         : "user default on nopass ~* &* +@all");
}

static void run_getuser(struct call *call)
{
    bool open = !auth_required(call_server(call));
    if (!bytes_equal(call->argv[2], bytes_of_text("default"))) {
        answer_null(&call->answer);
        return;
    }
    answer_map(&call->answer, 6);
    answer_text(&call->answer, "flags");
    answer_set(&call->answer, open ? 2 : 1);
    answer_text(&call->answer, "on");
    if (open) answer_text(&call->answer, "nopass");
    answer_text(&call->answer, "passwords");
    answer_array(&call->answer, 0);
    reply_text_field(call, "commands", "+@all");
    reply_text_field(call, "keys", "~*");
    reply_text_field(call, "channels", "&*");
    answer_text(&call->answer, "selectors");
    answer_array(&call->answer, 0);
}

static void reply_category(struct call *call, struct bytes category)
{
    uint32_t count;
    uint64_t found = 0;
    const struct command *table = command_table(&count);
    size_t mark = answer_array_begin(&call->answer);
    for (const struct command *command = table; command < table + count; command++) {
        if (command_has(command, COMMAND_VERSIONED) || !in_category(command, category)) continue;
        answer_text(&call->answer, command->name);
        found++;
    }
    answer_array_end(&call->answer, mark, found);
}

static void run_cat(struct call *call)
{
    if (call->argc > 3) {
        resp_error(call->answer.out,
            "ERR unknown subcommand or wrong number of arguments for '%.*s'. Try ACL HELP.",
            QUOTED(call->argv[1]));
        return;
    }
    if (call->argc == 2) {
        answer_array(&call->answer, CATEGORIES);
        for (size_t i = 0; i < CATEGORIES; i++)
            answer_text(&call->answer, categories[i]);
        return;
    }
    for (size_t i = 0; i < CATEGORIES; i++) {
        if (!argument_is(call->argv[2], categories[i])) continue;
        reply_category(call, call->argv[2]);
        return;
    }
    resp_error(call->answer.out, "ERR Unknown category '%.*s'", QUOTED(call->argv[2]));
}

static void run_help(struct call *call)
{
    static const char *const lines[] = {
        "CAT [<category>]",
        "    List all commands that belong to <category>, or all command categories.",
        "GETUSER <username>",
        "    Get the user's details.",
        "LIST",
        "    Show users details in config file format.",
        "USERS",
        "    List all usernames: there is one, `default`.",
        "WHOAMI",
        "    Return the current connection username.",
        NULL,
    };
    reply_help(call, lines);
}

#define OF(flags, run) (flags) | COMMAND_LOADING, 0, 0, 0, run, "server", "6.0.0", "O(1)"
#define ADMIN_SLOW "@admin @slow @dangerous"

const struct command commands_acl[] = {
    {"acl", -2, 0, 0, 0, 0, NULL, "server", "6.0.0", "Depends on subcommand.",
        "A container for Access List Control commands", "@slow"},
    {"acl|cat", -2, OF(COMMAND_NO_SCRIPT, run_cat),
        "List the ACL categories or the commands inside a category", "@slow"},
    {"acl|getuser", 3, OF(COMMAND_ADMIN, run_getuser), "Get the rules of a user", ADMIN_SLOW},
    {"acl|help", 2, OF(0, run_help), "Show helpful text about the different subcommands", "@slow"},
    {"acl|list", 2, OF(COMMAND_ADMIN, run_list), "List the rules of all users", ADMIN_SLOW},
    {"acl|users", 2, OF(COMMAND_ADMIN, run_users), "List the names of all users", ADMIN_SLOW},
    {"acl|whoami", 2, OF(COMMAND_NO_SCRIPT, run_whoami),
        "Return the name of the user of the current connection", "@slow"},
    {.name = NULL},
};
