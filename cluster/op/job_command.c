#include "cluster/op/job.h"

/* JOB and its kin. */

/* ---- names ---- */

static bool refuse_unknown(struct call *call)
{
    struct bytes name = call->argv[JOB_NAME];
    answer_error(&call->answer, ANSWER_WRONG, "there is no job '%.*s'",
        (int)(name.size < JOB_NAME_MAX ? name.size : JOB_NAME_MAX), (const char *)name.at);
    return false;
}

/* The text of the job that is named; false: an error is answered. */
static bool find_text(struct call *call, struct bytes *text_out)
{
    struct value value = {0};
    enum err err = node_get(call->node, call->view, JOB_TEXT_BUCKET, call->argv[JOB_NAME], &value);
    if (err == ERR_NOT_FOUND) return refuse_unknown(call);
    if (err != OK) {
        answer_error(&call->answer, ANSWER_DAMAGED, "the job cannot be read: %s", err_text(err));
        return false;
    }
    *text_out = value.bytes;
    return true;
}

static void run_define(struct call *call)
{
    struct bytes name = call->argv[JOB_NAME];
    struct buffer text = {0};
    struct job_program *program;
    struct job_fault fault;
    if (!job_name_is_legal(name)) {
        answer_error(&call->answer, ANSWER_WRONG, JOB_NAME_RULE);
        return;
    }
    enum err err = job_plain(call->argv[JOB_NAME + 1], &text, &fault);
    if (err == OK) err = job_compile(buffer_view(&text), &program, &fault);
    if (err == OK) {
        job_program_free(program);
        if (call_put_hidden(call, JOB_TEXT_BUCKET, name, buffer_view(&text), 0)) reply_ok(call);
    } else {
        (void)job_refuse_fault(&call->answer, err, &fault);
    }
    buffer_deinit(&text);
}

static void run_show(struct call *call)
{
    struct bytes text;
    if (find_text(call, &text)) answer_bytes(&call->answer, text);
}

static void run_drop(struct call *call)
{
    struct bytes text;
    if (!find_text(call, &text)) return;
    if (call_delete_hidden(call, JOB_TEXT_BUCKET, call->argv[JOB_NAME])) reply_ok(call);
}

/* ---- running ---- */

static void run_run(struct call *call)
{
    struct job_work work;
    struct buffer result = {0};
    if (job_work_of(call, &work) && job_perform(call, &work, &result))
        job_answer(&call->answer, buffer_view(&result));
    buffer_deinit(&result);
}

static void run_help(struct call *call)
{
    static const char *const lines[] = {"DEFINE <name> <text>",
        "    Give a program a name, or a name another program.", "DROP <name>",
        "    Forget a program.", "RUN <name> KEYS <count> <key> ... [ARGS <arg> ...]",
        "    Run a program over keys of one hash tag: all it writes, or nothing.", "SHOW <name>",
        "    The text of a program.", "NAMES", "    All programs.",
        "SUBMIT <name> KEYS <count> <key> ... [ARGS <arg> ...]",
        "    The same as RUN, but later; its id is told at once.", "RESULT <id>",
        "    How a submitted job stands: waiting, finished, failed or cancelled, and its result.",
        "WAIT <id> <ms>", "    The same when it has ended; nothing if that takes longer.",
        "CANCEL <id>", "    Keep a job that waits from running.", "LIST",
        "    All submitted jobs with their states and names.",
        "READ <name> KEYS <count> <key> ... [ARGS <arg> ...]",
        "    The same as RUN, for a program that only reads.", NULL};
    reply_help(call, lines);
}

#define NAMES COMMAND_NAMES | COMMAND_NO_MULTI
#define NAME NAMES | COMMAND_KEYS
#define RUNS COMMAND_KEYS | COMMAND_COUNTED | COMMAND_MANY | COMMAND_JOB
#define JOB_KEY JOB_NAME + 3 /* behind KEYS and their number */

const struct command commands_job[] = {
    {"job", -2, 0, 0, 0, 0, NULL, "generic", "1.0.0", "Depends on subcommand",
        "A container for commands about jobs", "@slow"},
    {"job|cancel", 3, COMMAND_WRITE | NAME, JOB_NAME, JOB_NAME, 1, job_run_cancel, "generic",
        "1.0.0", "O(1)", "Keep a job that waits from running", "@write @slow @scripting"},
    {"job|define", 4, COMMAND_WRITE | NAME, JOB_NAME, JOB_NAME, 1, run_define, "generic", "1.0.0",
        "O(N) with the length of the text", "Give a program a name", "@write @slow @scripting"},
    {"job|drop", 3, COMMAND_WRITE | COMMAND_REMOVES | NAME, JOB_NAME, JOB_NAME, 1, run_drop,
        "generic", "1.0.0", "O(1)", "Forget a program", "@write @slow @scripting"},
    {"job|help", 2, 0, 0, 0, 0, run_help, "generic", "1.0.0", "O(1)",
        "Return helpful text about the different subcommands", "@slow @scripting"},
    {"job|list", 2, NAMES | COMMAND_FOLLOWS, 0, 0, 0, job_run_list, "generic", "1.0.0",
        "O(N) with the jobs", "All submitted jobs with their states", "@read @slow @scripting"},
    {"job|names", 2, NAMES | COMMAND_FOLLOWS, 0, 0, 0, job_run_list, "generic", "1.0.0",
        "O(N) with the programs", "All programs", "@read @slow @scripting"},
    {"job|read", -5, COMMAND_READ | RUNS, JOB_KEY, JOB_KEY, 1, run_run, "generic", "1.0.0",
        "That of the program", "Run a program that only reads", "@read @slow @scripting"},
    {"job|result", 3, COMMAND_READ | NAME, JOB_NAME, JOB_NAME, 1, job_run_result, "generic",
        "1.0.0", "O(1)", "How a submitted job stands", "@read @slow @scripting"},
    {"job|run", -5, COMMAND_WRITE | RUNS, JOB_KEY, JOB_KEY, 1, run_run, "generic", "1.0.0",
        "That of the program", "Run a program where its keys are", "@write @slow @scripting"},
    {"job|show", 3, COMMAND_READ | NAME, JOB_NAME, JOB_NAME, 1, run_show, "generic", "1.0.0",
        "O(1)", "The text of a program", "@read @slow @scripting"},
    {"job|submit", -5, COMMAND_WRITE | RUNS, JOB_KEY, JOB_KEY, 1, job_run_submit, "generic",
        "1.0.0", "O(1)", "Have a program run soon, once", "@write @slow @scripting"},
    {"job|wait", 4, NAMES | COMMAND_FOLLOWS, 0, 0, 0, job_run_wait, "generic", "1.0.0", "O(1)",
        "Wait for the end of a submitted job", "@read @blocking @scripting"},
    {.name = NULL},
};
