#include "base/check.h"
#include "base/logger.h"
#include "base/progress.h"
#include "base/text.h"
#include "base/units.h"
#include "cluster/node/keepalive.h"
#include "exec/call/backpressure.h"
#include "exec/call/build.h"
#include "exec/call/busy.h"
#include "exec/call/refuse.h"
#include "exec/call/scratch.h"
#include "exec/dispatch/dispatch.h"
#include "modules/acl/rights.h"
#include "modules/lua/eval_internal.h"

/* One run of a script, and the commands that it gives.
 *
 * A command that fails leaves nothing, and the script may catch its error. What would make the script something else
 * than a transaction ends it instead, whatever it catches: a key of another range, a limit that Redis lacks. */

/* Looking for the first key of a script in EXEC may take so long. */
#define PROBE_NS UINT64_C(10000000)

/* Compiling may take so long for each byte, beside a trial: some ten times of what it takes. */
#define COMPILE_NS UINT64_C(256)

/* For compiling a text and loading a library, as in Redis. The scripts of one EXEC get at least as much together. */
#define LOAD_NS UINT64_C(500000000)

#define KILLED_TEXT "Script killed by user with SCRIPT KILL, or by a shutdown; nothing was changed"

/* A script that has written more does not start over for want of room: its commit waits instead. */
enum { ADMITTED_MAX = 4 << 20 };

struct run {
    struct call *call;
    struct stopwatch stopwatch;
    uint16_t bucket; /* as the script has selected it */
    struct origin
        origin; /* of its commands; `bytes` counts the arguments of those that have written */
    const struct script_run *what;
    uint64_t command_errors; /* a bit for each enum answer_error that its commands have answered */
    struct call_savepoint start; /* if it may write */
    uint32_t skipped_builds; /* unless its EXEC counts them */
    /* why it was stopped: to be begun anew, or with an error */
    enum retry_reason retry;
    struct answer_failure failure;
};

static bool stop(struct run *run, enum answer_error error, const char *text)
{
    run->failure = answer_failure_of(error, text);
    return false;
}

/* With the error that a command has answered. */
static bool stop_at_limit(struct run *run, const struct answer *reply)
{
    struct bytes text = bytes_of_text("out of memory");
    (void)answer_error_in(buffer_view(reply->out), &text);
    run->failure.error = reply->error;
    text_copy(run->failure.text, sizeof run->failure.text, text);
    return false;
}

static bool stop_for_now(struct run *run, enum retry_reason reason)
{
    ASSERT(reason != RETRY_NONE);
    run->retry = reason;
    return false;
}

static bool check_progress(struct run *run)
{
    struct call *call = run->call;
    if (call_goes_on(call)) return true;
    /* this node is about to hand its ranges over, and the RPC then goes to the next leader */
    if (call->execution != NULL && node_script_is_interrupted(call->node))
        return stop_for_now(run, RETRY_TIME);
    return stop(run, ANSWER_WRONG, KILLED_TEXT);
}

/* The command is over a limit, which builds may avoid. */
static bool stop_or_build(struct run *run, const struct call *one)
{
    bool starts_over = one->skipped_builds != NULL && builds_start_over(one, *one->skipped_builds);
    return starts_over ? stop_for_now(run, RETRY_BUILD) : stop_at_limit(run, &one->answer);
}

/* NULL: the script seems to keep its results, so its long commands run in the background. */
static uint32_t *skipped_builds_of(struct run *run)
{
    if (run->call->skipped_builds != NULL) return run->call->skipped_builds;
    return run->what->script->may_discard ? &run->skipped_builds : NULL;
}

/* ---- its commands ---- */

static bool is_for_scripts(const struct command *command)
{
    const uint32_t never = COMMAND_NO_MULTI | COMMAND_IN_MULTI | COMMAND_WRAPS | COMMAND_NAMES |
        COMMAND_JOB | COMMAND_SCRIPT | COMMAND_VERSIONED;
    /* most others are about a connection, which may be another node's */
    const uint32_t fit =
        COMMAND_KEYS | COMMAND_KEYSPACE | COMMAND_SELECTS | COMMAND_PUBLISHES | COMMAND_IN_SCRIPT;
    return command_has(command, fit) && !command_has(command, never);
}

/* NULL: an error is answered, in the words that Redis has for scripts. */
static const struct command *resolve(uint32_t argc, const struct bytes *argv, struct answer *reply)
{
    enum command_lookup why;
    const struct command *command = command_lookup(argc, argv, reply, &why);
    const char *text = "This Redis command is not allowed from script";
    if (command != NULL && is_for_scripts(command)) return command;
    if (why == LOOKUP_TOO_MANY) {
        reply->error = ANSWER_TOO_LARGE;
        return NULL;
    }
    if (why == LOOKUP_ARITY) text = "Wrong number of args calling Redis command from script";
    answer_back(reply, 0);
    if (why == LOOKUP_UNKNOWN) {
        answer_error(reply, ANSWER_WRONG,
            "Unknown Redis command called from script. Unknown command '%.*s'", QUOTED(argv[0]));
    } else {
        answer_error(reply, ANSWER_WRONG, "%s", text);
    }
    return NULL;
}

/* Dispatches the command. If it may not run, an error is its reply, or the script is stopped. */
static bool admit(struct run *run, struct call *one)
{
    struct plan plan = dispatch(one, &run->origin);
    if (plan.action == PLAN_RUN) return true;
    if (plan.action == PLAN_WAIT) return stop_for_now(run, plan.reason);
    ASSERT(plan.action == PLAN_REFUSE);
    /* a script cannot catch the error that a key is out of its reach */
    if (plan.error == ANSWER_SEVERAL_RANGES || plan.error == ANSWER_NOT_IN_MODE ||
        plan.error == ANSWER_BAD_KEY || plan.error == ANSWER_AGAIN ||
        plan.error == ANSWER_UNAVAILABLE)
        return stop(run, plan.error, plan.text);
    return answer_error(&one->answer, plan.error, "%s", plan.text);
}

/* The client lends itself to the command, and gets back what it had. */
static void perform(struct run *run, struct call *one)
{
    struct op_client *client = one->client;
    uint16_t bucket = client->bucket;
    uint32_t generation = client->generation;
    uint64_t ran_ns = client->ran_ns;
    int dialect = client->dialect;
    client->bucket = run->bucket;
    client->dialect = one->answer.format == resp_format(3) ? 3 : 2;
    call_run_limited(one);
    run->bucket = client->bucket;
    client->bucket = bucket;
    client->generation = generation;
    client->ran_ns = ran_ns; /* the script is counted as a whole */
    client->dialect = dialect;
}

/* The client's node tracks declared keys by itself. Noting one again costs only an extra invalidation, so a long list
 * is not searched to its end. */
static bool is_declared(const struct run *run, struct bytes key)
{
    enum { SEARCHED_MAX = 64 };
    for (uint32_t i = 0; i < run->what->key_count && i < SEARCHED_MAX; i++) {
        if (bytes_equal(run->what->keys[i], key)) return true;
    }
    return false;
}

static void note_reads(const struct run *run, const struct call *one)
{
    struct key_list keys;
    if (!command_has(one->command, COMMAND_READ) ||
        !command_keys(one->command, one->argc, one->argv, &keys))
        return;
    for (uint32_t i = 0; i < keys.count; i++) {
        struct bytes key = key_list_at(&keys, i);
        if (!is_declared(run, key)) call_note_derived(one, key);
    }
}

static bool run_command(
    struct run *run, uint32_t argc, const struct bytes *argv, struct answer *reply)
{
    struct call *call = run->call;
    struct op_host *host = call->host;
    struct call one = {.host = host,
        .client = call->client,
        .node = call->node,
        .execution = call->execution,
        .skipped_builds = skipped_builds_of(run),
        .command = resolve(argc, argv, reply),
        .argc = argc,
        .argv = argv,
        .size = arguments_size(argc, argv),
        .answer = *reply,
        .bucket = run->bucket,
        .mode = call->mode,
        .place = call->place,
        .view = call->view,
        .in_exec = true,
        .in_script = true};
    if (one.command == NULL || !admit(run, &one)) {
        *reply = one.answer;
        if (error_is_own_limit(reply->error)) return stop_at_limit(run, reply);
        if (run->retry != RETRY_NONE || run->failure.error != ANSWER_SOUND) return false;
        host->refused(host->ctx, call->client, one.command, reply->out, 0);
        return true;
    }
    if (run->origin.probes && command_has(one.command, COMMAND_PUBLISHES)) {
        answer_integer(reply, 0);
        return true;
    }
    bool writes = command_has(one.command, COMMAND_WRITE);
    struct call_savepoint before = {0};
    if (writes) before = call_savepoint(call);
    if (call->client->derived != NULL) note_reads(run, &one);
    perform(run, &one);
    *reply = one.answer;
    if (one.retry != RETRY_NONE) return stop_for_now(run, one.retry);
    if (error_is_own_limit(reply->error)) return check_progress(run) && stop_or_build(run, &one);
    if (writes && (one.abort || reply->error != ANSWER_SOUND)) call_rollback(call, &before);
    run->origin.bytes += writes ? one.size : 0;
    if (run->origin.bytes > ADMITTED_MAX) run->origin.bytes = ADMITTED_MAX;
    if (reply->out->failed) return stop(run, ANSWER_FAILED, "out of memory");
    if (reply->error == ANSWER_SEVERAL_RANGES)
        return stop(run, ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
    if (reply->error == ANSWER_AGAIN || reply->error == ANSWER_UNAVAILABLE)
        return stop(run, reply->error, KEYS_UNREACHED_TEXT);
    if (writes) scratch_free(host, &run->start.node);
    return true;
}

/* The bit for the first word of the error that begins at `mark`. */
static uint64_t error_bit(const struct answer *answer, size_t mark)
{
    static_assert(ANSWER_ERROR_LAST < 64, "each has a bit");
    struct bytes text, written = bytes_skip(buffer_view(answer->out), mark);
    return UINT64_C(1) << answer_error_in(written, &text);
}

/* Lua cannot report progress from within its garbage collector or the resize of a table. So progress is delegated while
 * the sandbox runs, and each callback that uses the node takes it back. */

static bool on_progress(void *ctx)
{
    progress_delegate(false);
    bool goes_on = check_progress(ctx);
    progress_delegate(true);
    return goes_on;
}

static bool on_command(void *ctx, uint32_t argc, const struct bytes *argv, struct answer *reply)
{
    struct run *run = ctx;
    progress_delegate(false);
    bool goes_on = run_command(run, argc, argv, reply);
    progress_delegate(true);
    if (reply->error != ANSWER_SOUND) run->command_errors |= error_bit(reply, 0);
    return goes_on;
}

static enum err may_run(void *ctx, uint32_t argc, const struct bytes *argv)
{
    const struct run *run = ctx;
    struct refusal refusal;
    if (command_find(argv[0]) == NULL) return ERR_NOT_FOUND;
    progress_delegate(false);
    struct call one = client_call(run->call->client, command_resolve(argc, argv, NULL), argc, argv);
    one.bucket = run->bucket;
    one.in_script = true;
    bool allowed = one.command != NULL ? rights_allow(&one, &refusal) : client_may_all(one.client);
    progress_delegate(true);
    return allowed ? OK : ERR_PERMISSION;
}

static void on_log(void *ctx, int level, struct bytes text)
{
    static const enum log_level levels[] = {LOG_DEBUG, LOG_DEBUG, LOG_INFO, LOG_WARN};
    char line[1025];
    size_t size = text.size < sizeof line ? text.size : sizeof line - 1;
    if (((const struct run *)ctx)->origin.probes) return;
    for (size_t i = 0; i < size; i++)
        line[i] = (char)(text.at[i] == '\0' ? ' ' : text.at[i]); /* the logger escapes the rest */
    logger_line(
        levels[level], false, "a script called redis.log", "text=\"%.*s\"", (int)size, line);
}

/* ---- compiling ---- */

/* A clock that stands still, as in the simulator, leaves the steps. */
static struct script_limits limits_of(struct stopwatch *stopwatch)
{
    struct op_host *host = stopwatch->host;
    /* compiling counts, if it is worth telling */
    uint64_t spent_ns = stopwatch->spent_ns - stopwatch->spent_ns % TRIAL_NS;
    uint64_t left_ns = stopwatch->allowed_ns > spent_ns ? stopwatch->allowed_ns - spent_ns : 1;
    return (struct script_limits){.clock = &stopwatch->clock,
        .time_ns = left_ns,
        .steps = stopwatch->allowed_ns,
        .memory = host->script_memory,
        .answer_size = host->answer_max(host->ctx)};
}

static const struct script *compile(
    struct call *call, struct stopwatch *stopwatch, enum script_kind kind, struct bytes text)
{
    if (text.size > CATALOG_TEXT_MAX) {
        answer_error(&call->answer, ANSWER_TOO_LARGE, "the script is longer than %d bytes",
            (int)CATALOG_TEXT_MAX);
        return NULL;
    }
    stopwatch_extend(stopwatch, text.size * COMPILE_NS);
    struct script_limits limits = limits_of(stopwatch);
    const struct script *script =
        script_compile(scripts_of(call->host)->interpreter, kind, text, &limits, &call->answer);
    if (script != NULL) stopwatch_extend(stopwatch, stopwatch_read(stopwatch));
    if (script == NULL) call->client->limit = script_limit(scripts_of(call->host)->interpreter);
    return script;
}

static struct script_use use_of(const struct call *call, struct bytes called)
{
    return (struct script_use){
        .called = called, .argc = call->argc, .argv = call->argv, .user = call->client->user};
}

/* It has run into a limit in a trial, and the command comes again. Not in EXEC, which has waited before it began. */
static bool rests(struct call *call, const struct stopwatch *stopwatch)
{
    return stopwatch_was_tried(stopwatch) && call->scripts_ns == NULL &&
        eval_rest(call, stopwatch->use);
}

const struct script *eval_compile(
    struct call *call, enum script_kind kind, struct bytes text, uint64_t *spent_ns)
{
    struct script_time *time = &scripts_of(call->host)->time;
    struct stopwatch stopwatch;
    size_t mark = answer_size(&call->answer);
    stopwatch_begin(&stopwatch, call->host, time, use_of(call, text));
    stopwatch_share(&stopwatch, LOAD_NS, *spent_ns);
    const struct script *script = compile(call, &stopwatch, kind, text);
    bool exceeded = script == NULL && stopwatch_read(&stopwatch) >= stopwatch.allowed_ns;
    *spent_ns += stopwatch_end(&stopwatch, time, exceeded ? STOPWATCH_EXCEEDED : STOPWATCH_OTHER);
    if (exceeded && kind == SCRIPT_LIBRARY && rests(call, &stopwatch)) {
        answer_back(&call->answer, mark);
        call_retry(call, RETRY_TIME);
    }
    return script;
}

/* ---- what is to run ---- */

/* Where the text is, and its SHA-1; that is empty if the command has the text itself. */
struct source {
    struct bytes text, sha;
};

/* False, here and below: an error is answered. */
static bool find_function(struct call *call, struct source *source_out)
{
    struct scripts *scripts = scripts_of(call->host);
    struct catalog_copy *copy = scripts->copy;
    enum err err = eval_reads_catalog(call) ? copy_read_libraries(copy) : OK;
    uint64_t version = copy_figures(copy)->library_version;
    if (version != scripts->library_version) script_forget(scripts->interpreter, SCRIPT_LIBRARY);
    scripts->library_version = version;
    const struct copy_function *function = err == OK ? copy_function(copy, call->argv[1]) : NULL;
    if (err != OK) {
        reply_unreadable(call, err);
    } else if (function == NULL) {
        reply_error(call, "Function not found");
    } else {
        *source_out = (struct source){.text = function->text, .sha = sha_bytes(&function->sha)};
    }
    return function != NULL;
}

static bool find_script(struct call *call, struct source *source_out)
{
    struct catalog_script found = {0};
    struct sha sha;
    enum err err = ERR_NOT_FOUND;
    if (eval_reads_catalog(call)) {
        err = catalog_find(call->node, NODE_PENDING, call->argv[1], &found);
    } else if (sha_of_argument(call->argv[1], &sha) &&
        copy_script(scripts_of(call->host)->copy, &sha, &found.text)) {
        err = OK;
    }
    if (err == ERR_NOT_FOUND) {
        answer_error(&call->answer, ANSWER_NO_SCRIPT, "No matching script. Please use EVAL.");
    } else if (err != OK) {
        reply_unreadable(call, err);
    }
    *source_out = (struct source){.text = found.text, .sha = call->argv[1]};
    return err == OK;
}

static bool take_keys(struct call *call, struct script_run *what)
{
    enum { FIRST_KEY = 3 };
    int64_t count;
    if (!bytes_integer(call->argv[2], &count)) {
        return refuse(call,
            call->command->kind == KIND_FUNCTION_CALL ? "Bad number of keys provided"
                                                      : "value is not an integer or out of range");
    }
    if (count > (int64_t)call->argc - FIRST_KEY)
        return refuse(call, "Number of keys can't be greater than number of args");
    if (count < 0) return refuse(call, "Number of keys can't be negative");
    what->keys = call->argv + FIRST_KEY;
    what->key_count = (uint32_t)count;
    what->arguments = what->keys + count;
    what->argument_count = call->argc - FIRST_KEY - what->key_count;
    return true;
}

static bool take_source(struct call *call, struct script_run *what, struct source *source_out)
{
    if (call->command->kind == KIND_FUNCTION_CALL)
        return find_function(call, source_out) && take_keys(call, what);
    if (call->command->kind != KIND_SCRIPT_TEXT) {
        return call->argv[1].size == SCRIPT_SHA_SIZE
            ? take_keys(call, what) && find_script(call, source_out)
            : find_script(call, source_out);
    }
    *source_out = (struct source){.text = call->argv[1]};
    return take_keys(call, what);
}

static bool take_script(struct run *run, const struct source *source, struct script_run *what)
{
    struct call *call = run->call;
    bool of_library = call->command->kind == KIND_FUNCTION_CALL;
    bool reads = !command_has(call->command, COMMAND_WRITE);
    enum script_kind kind = of_library ? SCRIPT_LIBRARY : SCRIPT_PLAIN;
    struct bytes name = source->sha;
    struct sha sha;
    if (name.size == 0 && source->text.size <= CATALOG_TEXT_MAX) {
        sha = eval_sha(scripts_of(call->host), source->text);
        name = sha_bytes(&sha);
    }
    what->script = script_find(scripts_of(call->host)->interpreter, kind, name);
    if (what->script == NULL) what->script = compile(call, &run->stopwatch, kind, source->text);
    if (what->script == NULL) return false;
    what->function = of_library ? script_function(what->script, call->argv[1]) : NULL;
    if (of_library && what->function == NULL) return refuse(call, "Function not found");
    unsigned flags = of_library ? what->function->flags | SCRIPT_DECLARED : what->script->flags;
    run->origin.read_only = reads || (flags & SCRIPT_NO_WRITES) != 0;
    if (!reads || (flags & (SCRIPT_DECLARED | SCRIPT_NO_WRITES)) != SCRIPT_DECLARED) return true;
    return refuse(call, "Can not execute a script with write flag using *_ro command.");
}

/* ---- a run ---- */

/* Leaves nothing of a script that does not return. */
static enum script_outcome attempt(struct run *run)
{
    static const struct script_host host = {
        .command = on_command, .may_run = may_run, .log = on_log};
    struct call *call = run->call;
    struct script_run what = {.host = &host, .ctx = run};
    struct source source;
    if (!take_source(call, &what, &source)) return SCRIPT_FAILED;
    if (!take_script(run, &source, &what)) {
        return stopwatch_read(&run->stopwatch) >= run->stopwatch.allowed_ns ? SCRIPT_EXCEEDED
                                                                            : SCRIPT_FAILED;
    }
    bool writes = !run->origin.read_only && !run->origin.on_replica;
    if (writes) {
        run->start = call_savepoint(call);
        node_txn_keep_last(call->node);
    }
    size_t mark = answer_size(&call->answer);
    what.limits = limits_of(&run->stopwatch);
    what.limits.goes_on = run->origin.probes ? NULL : on_progress;
    what.limits.ctx = run;
    run->what = &what;
    call->host->busy.script = call->command;
    progress_delegate(true);
    enum script_outcome outcome =
        script_run(scripts_of(call->host)->interpreter, &what, &call->answer);
    progress_delegate(false);
    call->host->busy.script = NULL;
    run->what = NULL;
    if (outcome == SCRIPT_EXCEEDED) {
        call->client->limit = script_limit(scripts_of(call->host)->interpreter);
        call->client->reply_size = 0;
    }
    /* a command's error that the script has not caught means what it says: the script is rolled back */
    uint64_t trusted = run->command_errors | UINT64_C(1) << ANSWER_WRONG;
    if (outcome == SCRIPT_FAILED || outcome == SCRIPT_EXCEEDED)
        call->answer.script_error = (error_bit(&call->answer, mark) & trusted) == 0;
    if (outcome == SCRIPT_RETURNED) {
        call->answer.script_error = call->answer.error != ANSWER_SOUND;
        call->answer.error = ANSWER_SOUND; /* also if it is an error: the script has chosen it */
        if (!call_too_long(call, mark)) return outcome;
        call_refuse_long(call, mark);
        outcome = SCRIPT_FAILED;
    }
    if (writes) call_rollback(call, &run->start);
    return outcome;
}

static enum script_outcome run_timed(struct run *run)
{
    struct call *call = run->call;
    struct scripts *scripts = scripts_of(call->host);
    run->bucket = call->bucket;
    run->origin.kind = FROM_SCRIPT;
    run->origin.script = call;
    run->origin.on_replica =
        command_has(call->command, COMMAND_WRITE) && call->view == NODE_COMMITTED;
    stopwatch_begin(&run->stopwatch, call->host, &scripts->time, use_of(call, call->argv[1]));
    uint64_t most_ns = run->stopwatch.whole_ns > LOAD_NS ? run->stopwatch.whole_ns : LOAD_NS;
    if (run->origin.probes) most_ns = PROBE_NS;
    if (call->scripts_ns != NULL) stopwatch_share(&run->stopwatch, most_ns, *call->scripts_ns);
    enum script_outcome outcome = attempt(run);
    bool exceeded = (outcome == SCRIPT_EXCEEDED || error_is_own_limit(run->failure.error)) &&
        !call_lacks_memory(call);
    enum stopwatch_end how = outcome == SCRIPT_RETURNED ? STOPWATCH_ENDED
        : exceeded                                      ? STOPWATCH_EXCEEDED
                                                        : STOPWATCH_OTHER;
    uint64_t spent_ns =
        stopwatch_end(&run->stopwatch, &scripts->time, run->origin.probes ? STOPWATCH_OTHER : how);
    scripts->figures.spent_ns += spent_ns;
    if (call->scripts_ns != NULL) *call->scripts_ns += spent_ns;
    return outcome;
}

uint16_t eval_probe(struct call *call)
{
    struct buffer dropped = {0};
    call->answer.out = &dropped;
    call->view = NODE_PENDING;
    node_txn_begin(call->node);
    if (*call->scripts_ns < PROBE_NS)
        (void)run_timed(&(struct run){.call = call, .origin.probes = true});
    node_txn_abort(call->node);
    buffer_deinit(&dropped);
    call->answer.out = NULL;
    return call->range;
}

void eval_run(struct call *call)
{
    struct eval_figures *figures = &scripts_of(call->host)->figures;
    struct run run = {.call = call};
    size_t mark = answer_size(&call->answer);
    enum script_outcome outcome = run_timed(&run);
    if (call->skipped_builds == NULL && builds_are_needed(call)) {
        answer_back(&call->answer, mark);
        run.retry = RETRY_BUILD;
    } else if (outcome == SCRIPT_EXCEEDED && !call_lacks_memory(call) &&
        rests(call, &run.stopwatch)) {
        answer_back(&call->answer, mark);
        run.retry = RETRY_TIME;
    } else if (outcome == SCRIPT_EXCEEDED && stopwatch_was_tried(&run.stopwatch) &&
        run.stopwatch.spent_ns >= run.stopwatch.allowed_ns) {
        answer_back(&call->answer, mark);
        reply_error(call,
            "Script exceeded the limit of %llu ms of execution time, which applies for a while as "
            "it or another script has hit a time or memory limit; nothing was changed; raise "
            "script-timeout to allow more",
            (unsigned long long)(run.stopwatch.trial_ns / MILLISECOND));
    }
    if (run.retry != RETRY_NONE) {
        call_retry(call, run.retry);
        return;
    }
    if (outcome == SCRIPT_STOPPED)
        answer_error(&call->answer, run.failure.error, "%s", run.failure.text);
    /* Redis would have finished it, so the rest of its transaction must not stay either */
    if (call->scripts_ns != NULL &&
        (outcome == SCRIPT_EXCEEDED || run.failure.error == ANSWER_BAD_KEY ||
            (outcome == SCRIPT_STOPPED && node_script_is_killed(call->node))))
        call->abort = true;
    figures->kept += outcome == SCRIPT_RETURNED;
    figures->exceeded += outcome == SCRIPT_EXCEEDED;
    figures->failed += outcome == SCRIPT_FAILED || outcome == SCRIPT_STOPPED;
}
