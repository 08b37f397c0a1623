#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "cluster/call/module.h"
#include "cluster/op/eval_internal.h"
#include "cluster/op/execute.h"
#include "cluster/op/transaction.h"

/* All that a command about scripts may have to wait for: the copy of the catalog, the end of
 * leases, and time to run in. It waits before it has done anything, and comes again as a whole: a client's door keeps
 * it, and so does the node if another one has sent it. */

/* A script waits so long for more than a trial; for another node only if its run will end in time. */
#define PATIENCE_NS (3 * REST_NS)

/* What executions await. */
#define AWAITS_CATALOG UINT64_C(0x63617461)
#define AWAITS_REST UINT64_C(0x72657374)

/* Of a client's command that could not go on at once. */
struct held {
    struct waiter waiter;
    struct list_link waiting;
    uint64_t since_ns;
};

/* ---- waiting ---- */

static void held_end(struct waiter *waiter)
{
    list_remove(&((struct held *)waiter)->waiting);
}

static void held_wake(struct waiter *waiter)
{
    held_end(waiter);
    client_unblock(waiter->client);
}

static const struct waiter_kind held_kind = {.end = held_end, .wake = held_wake};

void eval_end(struct op_client *client)
{
    struct held *held = waiter_find(client, &held_kind);
    if (held != NULL) waiter_end(&held->waiter);
}

static void on_alarm(struct waiter *alarm)
{
    bool rest = alarm == &alarm->host->scripts->rest_alarm;
    node_wake(alarm->host->node, rest ? AWAITS_REST : AWAITS_CATALOG);
}

static void set_alarm(struct waiter *alarm, uint64_t due_ns)
{
    if (!list_is_linked(&alarm->asleep) || due_ns < alarm->deadline_ns)
        waiter_sleep(alarm, due_ns, AWAITS_NOTHING);
}

static void on_answered(struct op_host *host)
{
    LIST_EACH (&host->scripts->waiting, struct held, waiting, held)
        waiter_sleep(&held->waiter, 0, AWAITS_NOTHING);
    node_wake(host->node, AWAITS_CATALOG);
    if (host->scripts->waiting.count > 0) host->wake(host->ctx);
}

static struct copy_need need_of(const struct call *call)
{
    const struct node_execution *execution = call->execution;
    const struct held *held = execution != NULL ? NULL : waiter_find(call->client, &held_kind);
    uint64_t now_ns = op_clock_ns(call->host), since_ns = held != NULL ? held->since_ns : now_ns;
    if (execution != NULL && execution->again) since_ns = execution->came_ns;
    return (struct copy_need){.now_ns = now_ns, .since_ns = since_ns};
}

/* Finds or makes it; NULL: no memory. */
static struct held *held_of(const struct call *call, uint64_t since_ns)
{
    struct held *held = waiter_find(call->client, &held_kind);
    if (held == NULL) held = waiter_new(&held_kind, sizeof *held, call->host, call->client);
    if (held != NULL) held->since_ns = since_ns;
    return held;
}

/* The command has to wait for the next turn. */
static bool is_put_off(const struct call *call)
{
    enum comer comer = COMER_FORWARDED;
    if (call->execution == NULL)
        comer = waiter_find(call->client, &held_kind) != NULL ? COMER_PUT_OFF : COMER_NEW;
    if (!time_is_over(call->host, &call->host->scripts->time, comer)) return false;
    if (comer == COMER_NEW) (void)held_of(call, op_clock_ns(call->host));
    return true;
}

/* Blocks the client until then. NULL: no memory, and it tries in each turn. */
static struct held *hold(struct call *call, uint64_t since_ns, uint64_t due_ns)
{
    struct held *held = held_of(call, since_ns);
    if (held == NULL) return NULL;
    waiter_sleep(&held->waiter, due_ns, AWAITS_NOTHING);
    call->client->blocked = true;
    return held;
}

/* The command comes again after the next reply to the copy, or after so long. */
static enum eval_state await(struct call *call, uint64_t since_ns, uint64_t for_ns)
{
    struct scripts *scripts = call->host->scripts;
    uint64_t due_ns = call->host->turn_ns(call->host->ctx) + for_ns;
    if (call->execution == NULL) {
        struct held *held = hold(call, since_ns, due_ns);
        if (held != NULL) list_append(&scripts->waiting, &held->waiting);
        return EVAL_LATER;
    }
    set_alarm(&scripts->catalog_alarm, due_ns);
    call->execution->awaits = AWAITS_CATALOG;
    return EVAL_LATER;
}

static enum eval_state follow(struct call *call, enum copy_state state,
    const struct copy_need *need, struct answer_failure *failure_out)
{
    if (state == COPY_READY) return EVAL_READY;
    if (state == COPY_FAILED) {
        *failure_out = need->failure;
        return EVAL_REFUSED;
    }
    if (call->execution != NULL && call->execution->late) {
        *failure_out = answer_failure_of(ANSWER_UNAVAILABLE, CATALOG_UNREACHED_TEXT);
        return EVAL_REFUSED;
    }
    uint64_t waited_ns = need->now_ns - need->since_ns;
    return await(call, need->since_ns, COPY_PATIENCE_NS - waited_ns % COPY_PATIENCE_NS);
}

bool eval_rest(struct call *call, struct script_use use)
{
    struct scripts *scripts = call->host->scripts;
    struct copy_need need = need_of(call);
    uint64_t due_ns = need.now_ns + time_to_wait(call->host, &scripts->time, use);
    uint64_t patience_ns = PATIENCE_NS, in_time_ns = call->host->deadline_ns / 8 * 5;
    if (call->execution != NULL && in_time_ns < patience_ns) patience_ns = in_time_ns;
    if (due_ns > need.since_ns + patience_ns) {
        /* It waits in vain; but told at once, its client would send it again at once. The alarm wakes all, so they
         * are due together. */
        due_ns = (need.since_ns / REST_NS + 1) * REST_NS;
        if (need.now_ns >= due_ns) return false;
    }
    if (call->execution != NULL) {
        if (call->execution->late) return false;
        set_alarm(&scripts->rest_alarm, due_ns);
        call->execution->awaits = AWAITS_REST;
    } else if (hold(call, need.since_ns, due_ns) == NULL) {
        return false;
    }
    scripts->figures.rested++;
    return true;
}

/* ---- the node's state ---- */

static void eval_close(struct op_host *host);

static bool open_scripts(struct op_host *host)
{
    static const struct waiter_kind alarm_kind = {.wake = on_alarm};
    if (host->scripts != NULL) return true;
    struct scripts *scripts = host->scripts = calloc(1, sizeof *scripts);
    if (scripts == NULL) return false;
    scripts->interpreter = script_open(REDIS_COMPATIBLE_VERSION, op_random(host, UINT64_MAX));
    scripts->copy = copy_new(host, &scripts->leases, on_answered);
    if (scripts->interpreter == NULL || scripts->copy == NULL) {
        eval_close(host);
        return false;
    }
    waiter_add(&scripts->catalog_alarm, &alarm_kind, host, NULL);
    waiter_add(&scripts->rest_alarm, &alarm_kind, host, NULL);
    return true;
}

static void eval_close(struct op_host *host)
{
    struct scripts *scripts = host->scripts;
    if (scripts == NULL) return;
    if (scripts->interpreter != NULL) script_close(scripts->interpreter);
    copy_free(scripts->copy);
    free(scripts);
    host->scripts = NULL;
}

struct eval_figures eval_figures(const struct op_host *host)
{
    const struct scripts *scripts = host->scripts;
    if (scripts == NULL) return (struct eval_figures){0};
    struct eval_figures figures = scripts->figures;
    figures.copy = *copy_figures(scripts->copy);
    figures.memory = script_memory(scripts->interpreter);
    return figures;
}

static bool eval_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    if (execution->range != CATALOG_RANGE) return execution_malformed(execution);
    if (!open_scripts(host)) return execution_refuse(execution, ERR_NOMEM);
    return catalog_execute(host, &host->scripts->leases, reader, execution);
}

/* ---- changes of the catalog ---- */

static enum eval_state await_leases(struct call *call)
{
    uint64_t left_ns = catalog_revoke(call->host, &call->host->scripts->leases);
    return left_ns == 0 ? EVAL_READY : await(call, need_of(call).since_ns, left_ns);
}

bool eval_revoke(struct call *call)
{
    /* EXEC cannot come again once it has begun: it has waited before */
    if (call->scripts_ns != NULL || await_leases(call) == EVAL_READY) return true;
    call_refuse_no_room(call, ERR_AGAIN);
    return false;
}

void eval_outdate(struct call *call)
{
    call->host->scripts->leases.none_until_ns = 0;
    copy_outdate(call->host->scripts->copy);
}

bool eval_reads_catalog(const struct call *call)
{
    return call->in_exec && call->view == NODE_PENDING &&
        copy_is_outdated(call->host->scripts->copy) &&
        (call->range == CATALOG_RANGE || node_alone(call->node));
}

/* ---- taking a command ---- */

static enum eval_state refuse(
    struct answer_failure *failure_out, enum answer_error error, const char *text)
{
    *failure_out = answer_failure_of(error, text);
    return EVAL_REFUSED;
}

/* FUNCTION FLUSH has always been answered: there are no functions then. */
static enum eval_state check_level(
    struct call *call, const struct command *command, struct answer_failure *failure_out)
{
    if (node_level(call->node) >= LEVEL_PROGRAMS) return EVAL_READY;
    if (command->kind == KIND_FUNCTION_FLUSH) return EVAL_READY;
    failure_out->error = ANSWER_WRONG;
    snprintf(failure_out->text, sizeof failure_out->text,
        "scripts and functions cannot be used until all members run %s or newer",
        release_with(LEVEL_PROGRAMS));
    return EVAL_REFUSED;
}

/* What does not compile is not added; the command will say why. */
static bool compiles(const struct call *call, struct bytes text)
{
    struct buffer error = {0};
    struct call trial = *call;
    uint64_t spent_ns = 0;
    trial.answer.out = &error;
    bool sound = eval_compile(&trial, SCRIPT_PLAIN, text, &spent_ns) != NULL;
    buffer_deinit(&error);
    return sound;
}

static enum eval_state add_text(
    struct call *call, struct bytes text, bool loaded, struct answer_failure *failure_out)
{
    struct scripts *scripts = call->host->scripts;
    struct copy_need need = need_of(call);
    struct bytes known;
    struct sha sha;
    if (text.size > CATALOG_TEXT_MAX) return EVAL_READY;
    script_sha(text, sha.digits);
    if (!copy_script(scripts->copy, &sha, &known)) {
        if (is_put_off(call)) return EVAL_LATER;
        if (!compiles(call, text)) return EVAL_READY;
    }
    return follow(call, copy_add(scripts->copy, &sha, text, loaded, &need), &need, failure_out);
}

/* Returns the command of scripts that these arguments are or wrap, and where its own are; NULL: none. */
static const struct command *unwrap(
    const struct command *command, uint32_t *argc, const struct bytes **argv)
{
    uint32_t skipped;
    command = command_inner(command, *argc, *argv, &skipped);
    if (command == NULL || command_has(command, COMMAND_WRAPS) || !eval_concerns(command))
        return NULL;
    *argc -= skipped;
    *argv += skipped;
    return command;
}

enum eval_state eval_receive(struct call *call, struct answer_failure *failure_out)
{
    const struct bytes *argv = call->argv;
    uint32_t argc = call->argc;
    const struct command *command = unwrap(call->command, &argc, &argv);
    if (command == NULL) return EVAL_READY;
    enum eval_state state = check_level(call, command, failure_out);
    if (state != EVAL_READY) return state;
    if (!open_scripts(call->host)) return refuse(failure_out, ANSWER_FAILED, "out of memory");
    /* its memory is free at once, and not when this node next asks */
    if (command->kind == KIND_SCRIPT_FLUSH && !call->client->in_multi) {
        script_forget(call->host->scripts->interpreter, SCRIPT_PLAIN);
        copy_forget_scripts(call->host->scripts->copy);
    }
    if (command->kind != KIND_SCRIPT_TEXT) return EVAL_READY;
    bool loaded = !command_has(command, COMMAND_SCRIPT);
    return add_text(call, argv[loaded ? 2 : 1], loaded, failure_out);
}

/* ---- before it runs ---- */

/* `call` is the command itself, or its EXEC. */
static enum eval_state prepare(struct call *call, const struct command *command, uint32_t argc,
    const struct bytes *argv, struct answer_failure *failure_out)
{
    command = unwrap(command, &argc, &argv);
    if (command == NULL) return EVAL_READY;
    if (!open_scripts(call->host)) return refuse(failure_out, ANSWER_FAILED, "out of memory");
    struct scripts *scripts = call->host->scripts;
    bool exec = call->scripts_ns != NULL || command_has(call->command, COMMAND_EXEC);
    bool first = call->scripts_ns == NULL || *call->scripts_ns == 0;
    if (first && is_put_off(call)) return EVAL_LATER;
    if (!command_has(command, COMMAND_SCRIPT)) {
        bool changes = command_has(command, COMMAND_CATALOG) &&
            command_has(command, COMMAND_WRITE) && call->range == CATALOG_RANGE;
        return exec && changes ? await_leases(call) : EVAL_READY;
    }
    /* in EXEC it cannot be tried first and rest then */
    struct script_use use = {.called = argv[1], .argc = argc, .argv = argv};
    if (exec && time_to_wait(call->host, &scripts->time, use) > 0 && eval_rest(call, use))
        return EVAL_LATER;
    if (command->kind == KIND_SCRIPT_TEXT || eval_reads_catalog(call)) return EVAL_READY;
    struct copy_need need = need_of(call);
    enum copy_state state = COPY_READY;
    struct sha sha;
    if (command->kind == KIND_FUNCTION_CALL) {
        state = copy_need_function(scripts->copy, argv[1], &need);
    } else if (sha_of_argument(argv[1], &sha)) {
        state = copy_need_script(scripts->copy, &sha, &need);
    }
    return follow(call, state, &need, failure_out);
}

enum eval_state eval_prepare(struct call *call, struct answer_failure *failure_out)
{
    if (!command_has(call->command, COMMAND_EXEC))
        return prepare(call, call->command, call->argc, call->argv, failure_out);
    enum eval_state state = EVAL_READY;
    const struct queued_command *queued = call->client->spoiled ? NULL : call->client->queue;
    for (; queued != NULL && state == EVAL_READY; queued = queued->next) {
        if (eval_concerns(queued->command))
            state = prepare(call, queued->command, queued->argc, queued->argv, failure_out);
    }
    return state;
}

uint16_t eval_probe_transaction(struct op_client *client)
{
    struct node *node = client->host->node;
    struct buffer unheard = {0};
    uint16_t range = 0, bucket = client->bucket;
    uint64_t spent_ns = 0;
    node_txn_begin(node);
    for (const struct queued_command *queued = client->queue; queued != NULL && range == 0;
         queued = queued->next) {
        if (command_has(queued->command, COMMAND_SCRIPT)) {
            struct call call = client_call(client, queued->command, queued->argc, queued->argv);
            call.answer.out = &unheard;
            call.bucket = bucket;
            call.view = NODE_PENDING;
            call.in_exec = true;
            call.scripts_ns = &spent_ns;
            range = eval_probe(&call);
            buffer_reset(&unheard, 0);
        }
        bucket = transaction_bucket_behind(node, queued, bucket);
    }
    node_txn_abort(node);
    return range;
}

struct module lua_module = {.close = eval_close, .requests = {[FORWARD_CATALOG] = eval_execute}};
