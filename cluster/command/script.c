#include "cluster/command/families.h"
#include "cluster/op/eval.h"

/* EVAL and its kin, which cluster/op/eval.h runs, and SCRIPT. */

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
    if (call->scripts_ns != NULL && node_alone(call->node)) {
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
        struct sha sha;
        enum err err = sha_of_argument(call->argv[i], &sha)
            ? catalog_find(call->node, call->view, &sha, &script)
            : ERR_NOT_FOUND;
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
    struct sha sha;
    enum err err = sha_of_argument(call->argv[2], &sha)
        ? catalog_find(call->node, call->view, &sha, &script)
        : ERR_NOT_FOUND;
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
        answer_error(&call->answer, ANSWER_WRONG, "SCRIPT FLUSH only support SYNC|ASYNC option");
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

void reply_not_busy(struct call *call)
{
    answer_error(&call->answer, ANSWER_NOT_BUSY, "No scripts in execution right now.");
}

static void run_help(struct call *call)
{
    static const char *const lines[] = {
        "EXISTS <sha1> [<sha1> ...]",
        "    Return information about the existence of the scripts in the script cache.",
        "FLUSH [ASYNC|SYNC]",
        "    Remove all scripts, on all nodes.",
        "KILL",
        "    Never needed: a script that takes too long is ended, and changes nothing.",
        "LOAD <script>",
        "    Load a script into the scripts cache without executing it.",
        "SHOW <sha1>",
        "    Show a script from the scripts cache.",
        NULL,
    };
    reply_help(call, lines);
}

/* A full disk refuses the commands of a script that store, not the script. */
#define RUNS (COMMAND_SCRIPT | COMMAND_KEYS | COMMAND_COUNTED | COMMAND_MANY)
#define WRITES (RUNS | COMMAND_WRITE | COMMAND_REMOVES)
#define READS (RUNS | COMMAND_READ)
#define CATALOG (COMMAND_CATALOG | COMMAND_NAMES)
#define DEPENDS "Depends on the script that is executed."
#define SCRIPTING "@slow @scripting"

const struct command commands_script[] = {
    {"eval", -3, WRITES | COMMAND_TEXT, 3, 3, 1, eval_run, "scripting", "2.6.0", DEPENDS,
        "Execute a Lua script server side", SCRIPTING},
    {"eval_ro", -3, READS | COMMAND_TEXT, 3, 3, 1, eval_run, "scripting", "7.0.0", DEPENDS,
        "Execute a read-only Lua script server side", SCRIPTING},
    {"evalsha", -3, WRITES, 3, 3, 1, eval_run, "scripting", "2.6.0", DEPENDS,
        "Execute a Lua script server side by its SHA-1", SCRIPTING},
    {"evalsha_ro", -3, READS, 3, 3, 1, eval_run, "scripting", "7.0.0", DEPENDS,
        "Execute a read-only Lua script server side by its SHA-1", SCRIPTING},
    {"fcall", -3, WRITES | COMMAND_FUNCTION, 3, 3, 1, eval_run, "scripting", "7.0.0", DEPENDS,
        "Invoke a function", SCRIPTING},
    {"fcall_ro", -3, READS | COMMAND_FUNCTION, 3, 3, 1, eval_run, "scripting", "7.0.0", DEPENDS,
        "Invoke a read-only function", SCRIPTING},
    {"script", -2, 0, 0, 0, 0, NULL, "scripting", "2.6.0", "Depends on subcommand",
        "A container for commands about Lua scripts", "@slow"},
    {"script|exists", -3, CATALOG | COMMAND_READ | COMMAND_MANY, 0, 0, 0, run_exists, "scripting",
        "2.6.0", "O(N) with the scripts to check", "Check whether scripts are known", SCRIPTING},
    {"script|flush", -2, CATALOG | COMMAND_WRITE | COMMAND_REMOVES, 0, 0, 0, run_flush, "scripting",
        "2.6.0", "O(1)", "Remove all scripts", SCRIPTING},
    {"script|help", 2, COMMAND_LOADING, 0, 0, 0, run_help, "scripting", "5.0.0", "O(1)",
        "Return helpful text about the different subcommands", SCRIPTING},
    {"script|kill", 2, 0, 0, 0, 0, reply_not_busy, "scripting", "2.6.0", "O(1)",
        "Say that no script is running", SCRIPTING},
    {"script|load", 3, COMMAND_TEXT, 0, 0, 0, run_load, "scripting", "2.6.0",
        "O(N) with the length of the script", "Make a Lua script known to all nodes", SCRIPTING},
    {"script|show", 3, CATALOG | COMMAND_READ, 0, 0, 0, run_show, "scripting", "8.0.0", "O(1)",
        "Return the text of a script", SCRIPTING},
    {.name = NULL},
};
