#include "cluster/node/keepalive.h"
#include "modules/lua/eval.h"

/* EVAL and its kin, which modules/lua/eval.h runs, and SCRIPT. */

/* The script is in the catalog by now, if it compiles: eval_receive(). */
static void run_load(struct call *call)
{
    uint64_t spent_ns = 0;
    struct sha sha;
    const struct script *script = eval_compile(
        call, SCRIPT_PLAIN, call->argv[2], call->scripts_ns != NULL ? call->scripts_ns : &spent_ns);
    if (script == NULL) return;
    (void)sha_of_argument(bytes_of_text(script->sha), &sha);
    /* the same transaction may have flushed it since */
    if (call->scripts_ns != NULL && call_spans_ranges(call)) {
        struct call_savepoint before = call_savepoint(call);
        if (catalog_add(call->host, &sha, call->argv[2], true) != OK) {
            call_rollback(call, &before);
            reply_no_room(call);
            return;
        }
    }
    call->read_pending = true; /* a node alone has not waited for its log */
    answer_bytes(&call->answer, sha_bytes(&sha));
}

static void run_exists(struct call *call)
{
    size_t mark = answer_size(&call->answer);
    answer_array(&call->answer, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++) {
        struct catalog_script script;
        enum err err = catalog_find(call->node, call->view, call->argv[i], &script);
        if (err != OK && err != ERR_NOT_FOUND) {
            answer_back(&call->answer, mark);
            reply_unreadable(call, err);
            return;
        }
        answer_integer(&call->answer, err == OK);
    }
}

static void run_show(struct call *call)
{
    struct catalog_script script;
    enum err err = catalog_find(call->node, call->view, call->argv[2], &script);
    if (err == OK) {
        answer_bytes(&call->answer, script.text);
    } else if (err == ERR_NOT_FOUND) {
        answer_error(&call->answer, ANSWER_NO_SCRIPT, "No matching script.");
    } else {
        reply_unreadable(call, err);
    }
}

static void run_flush(struct call *call)
{
    if (call->argc > 3 ||
        (call->argc == 3 && !argument_is(call->argv[2], "sync") &&
            !argument_is(call->argv[2], "async"))) {
        reply_error(call, "SCRIPT FLUSH only support SYNC|ASYNC option");
        return;
    }
    if (!eval_revoke(call)) return;
    eval_outdate(call);
    if (catalog_flush(call->host)) {
        reply_ok(call);
    } else {
        reply_no_room(call);
    }
}

void script_run_kill(struct call *call)
{
    enum err err = call->in_exec ? ERR_NOT_FOUND
                                 : node_kill_script(call->node, call->client->retry == RETRY_TIME);
    if (err == OK) {
        reply_ok(call);
    } else if (err == ERR_AGAIN) {
        call->retry = RETRY_TIME;
    } else {
        answer_error(&call->answer, ANSWER_NOT_BUSY, "No scripts in execution right now.");
    }
}

#define DEPENDS "Depends on the script that is executed."

/* Scripts have COMMAND_REMOVES: a full disk refuses the commands of a script that store, not the script. */
const struct command commands_script[] = {
    {"eval", -3, COMMAND_WRITE | COMMAND_REMOVES | COMMAND_SCRIPT,
        SPECS(KEYS_COUNTED(2, READ_WRITE)), eval_run, "script key-count [key]... [argument]...",
        "2.6.0", DEPENDS, "Run a Lua script", .kind = KIND_SCRIPT_TEXT,
        .categories = "@slow @scripting", .hooks = &eval_hooks},
    {"eval_ro", -3, COMMAND_READ | COMMAND_SCRIPT, SPECS(KEYS_COUNTED(2, READ)), eval_run,
        "script key-count [key]... [argument]...", "7.0.0", DEPENDS,
        "Run a Lua script that only reads", .kind = KIND_SCRIPT_TEXT,
        .categories = "@slow @scripting", .hooks = &eval_hooks},
    {"evalsha", -3, COMMAND_WRITE | COMMAND_REMOVES | COMMAND_SCRIPT,
        SPECS(KEYS_COUNTED(2, READ_WRITE)), eval_run, "sha1 key-count [key]... [argument]...",
        "2.6.0", DEPENDS, "Run a stored Lua script by its SHA-1", .categories = "@slow @scripting",
        .hooks = &eval_hooks},
    {"evalsha_ro", -3, COMMAND_READ | COMMAND_SCRIPT, SPECS(KEYS_COUNTED(2, READ)), eval_run,
        "sha1 key-count [key]... [argument]...", "7.0.0", DEPENDS,
        "Run a stored Lua script that only reads, by its SHA-1", .categories = "@slow @scripting",
        .hooks = &eval_hooks},
    {"fcall", -3, COMMAND_WRITE | COMMAND_REMOVES | COMMAND_SCRIPT,
        SPECS(KEYS_COUNTED(2, READ_WRITE)), eval_run, "function key-count [key]... [argument]...",
        "7.0.0", DEPENDS, "Invoke a function", .kind = KIND_FUNCTION_CALL,
        .categories = "@slow @scripting", .hooks = &eval_hooks},
    {"fcall_ro", -3, COMMAND_READ | COMMAND_SCRIPT, SPECS(KEYS_COUNTED(2, READ)), eval_run,
        "function key-count [key]... [argument]...", "7.0.0", DEPENDS,
        "Invoke a read-only function", .kind = KIND_FUNCTION_CALL, .categories = "@slow @scripting",
        .hooks = &eval_hooks},
    {"script", -2, 0, NO_KEYS, NULL, "", "2.6.0", "Depends on subcommand",
        "Commands for Lua scripts"},
    {"script|exists", -3, COMMAND_READ | COMMAND_MANY | COMMAND_NAMES | COMMAND_CATALOG, NO_KEYS,
        run_exists, "sha1...", "2.6.0", "O(N) for N scripts", "Check whether scripts are known",
        .categories = "@slow @scripting", .hooks = &eval_hooks},
    {"script|flush", -2, COMMAND_WRITE | COMMAND_NAMES | COMMAND_REMOVES | COMMAND_CATALOG, NO_KEYS,
        run_flush, "[ASYNC|SYNC]", "2.6.0", "O(1)", "Remove all scripts", .kind = KIND_SCRIPT_FLUSH,
        .categories = "@slow @scripting", .hooks = &eval_hooks},
    {"script|help", 2, COMMAND_LOADING, NO_KEYS, reply_help, "", "5.0.0", "O(1)",
        "Show helpful text about the different subcommands", .categories = "@slow @scripting"},
    {"script|kill", 2, 0, NO_KEYS, script_run_kill, "", "2.6.0", "O(1)",
        "End the running script, and undo its writes", .allow_busy = true,
        .categories = "@slow @scripting"},
    {"script|load", 3, 0, NO_KEYS, run_load, "script", "2.6.0", "O(size of the script)",
        "Store a Lua script for all nodes", .kind = KIND_SCRIPT_TEXT,
        .categories = "@slow @scripting", .hooks = &eval_hooks},
    {"script|show", 3, COMMAND_READ | COMMAND_NAMES | COMMAND_CATALOG, NO_KEYS, run_show, "sha1",
        "8.0.0", "O(1)", "Return the text of a script", .categories = "@slow @scripting",
        .hooks = &eval_hooks},
    {.name = NULL},
};
