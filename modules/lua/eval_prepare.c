#include <stdlib.h>

#include "base/hash.h"
#include "cluster/node/level.h"
#include "exec/call/module.h"
#include "exec/dispatch/execute.h"
#include "modules/acl/users.h"
#include "modules/lua/eval_internal.h"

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

static const struct waiter_kind held_kind = {
    .end = held_end, .wake = held_wake, .per_command = true};

static void on_alarm(struct waiter *alarm)
{
    bool rest = alarm == &scripts_of(alarm->host)->rest_alarm;
    node_wake(alarm->host->node, rest ? AWAITS_REST : AWAITS_CATALOG);
}

static void set_alarm(struct waiter *alarm, uint64_t due_ns)
{
    if (!list_is_linked(&alarm->asleep) || due_ns < alarm->deadline_ns)
        waiter_sleep(alarm, due_ns, AWAITS_NOTHING);
}

static void on_answered(struct op_host *host)
{
    LIST_EACH (&scripts_of(host)->waiting, struct held, waiting, held)
        waiter_sleep(&held->waiter, 0, AWAITS_NOTHING);
    node_wake(host->node, AWAITS_CATALOG);
    if (scripts_of(host)->waiting.count > 0) host->wake(host->ctx);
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
    if (!time_is_over(call->host, &scripts_of(call->host)->time, comer)) return false;
    if (comer == COMER_NEW) (void)held_of(call, op_clock_ns(call->host));
    return true;
}

/* Blocks the client until then. NULL: no memory, and it tries in each turn. */
static struct held *hold(struct call *call, uint64_t since_ns, uint64_t due_ns)
{
    struct held *held = held_of(call, since_ns);
    if (held == NULL) return NULL;
    waiter_sleep(&held->waiter, due_ns, AWAITS_NOTHING);
    client_block(call->client);
    return held;
}

/* The command comes again after the next reply to the copy, or after so long. */
static struct plan await(struct call *call, uint64_t since_ns, uint64_t for_ns)
{
    struct scripts *scripts = scripts_of(call->host);
    uint64_t due_ns = op_turn_ns(call->host) + for_ns;
    if (call->execution == NULL) {
        struct held *held = hold(call, since_ns, due_ns);
        if (held != NULL) list_append(&scripts->waiting, &held->waiting);
    } else {
        set_alarm(&scripts->catalog_alarm, due_ns);
        call->execution->awaits = AWAITS_CATALOG;
    }
    return plan_wait(RETRY_METADATA);
}

/* Carries out what the copy has decided: blocks the client, or takes the text of the refusal out of the copy. */
static struct plan follow(struct call *call, struct plan plan, struct copy_need need)
{
    if (plan.action == PLAN_PASS) return plan;
    if (plan.action == PLAN_REFUSE) return plan_refusef(call, plan.error, "%s", plan.text);
    if (call->execution != NULL && call->execution->late)
        return plan_refuse(ANSWER_UNAVAILABLE, CATALOG_UNREACHED_TEXT);
    uint64_t waited_ns = need.now_ns - need.since_ns;
    return await(call, need.since_ns, COPY_PATIENCE_NS - waited_ns % COPY_PATIENCE_NS);
}

bool eval_rest(struct call *call, struct script_use use)
{
    struct scripts *scripts = scripts_of(call->host);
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

static void eval_close(struct op_host *host)
{
    struct scripts *scripts = scripts_of(host);
    if (scripts == NULL) return;
    script_close(scripts->interpreter);
    copy_free(scripts->copy);
    for (size_t i = 0; i < KNOWN_TEXTS; i++)
        buffer_deinit(&scripts->texts[i].text);
    free(scripts);
    MODULE_STATE(host, lua_module, struct scripts *) = NULL;
}

static bool open_scripts(struct op_host *host)
{
    static const struct waiter_kind alarm_kind = {.wake = on_alarm};
    if (scripts_of(host) != NULL) return true;
    struct scripts *scripts = MODULE_STATE(host, lua_module, struct scripts *) =
        calloc(1, sizeof *scripts);
    if (scripts == NULL) return false;
    scripts->interpreter = script_open(op_redis_version(host), op_random(host, UINT64_MAX));
    scripts->copy = copy_new(host, &scripts->leases, on_answered);
    if (scripts->interpreter == NULL || scripts->copy == NULL) {
        eval_close(host);
        return false;
    }
    waiter_add(&scripts->catalog_alarm, &alarm_kind, host, NULL);
    waiter_add(&scripts->rest_alarm, &alarm_kind, host, NULL);
    return true;
}

struct eval_figures eval_figures(const struct op_host *host)
{
    const struct scripts *scripts = scripts_of(host);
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
    return catalog_execute(host, &scripts_of(host)->leases, reader, execution);
}

/* ---- changes of the catalog ---- */

static struct plan await_leases(struct call *call)
{
    uint64_t left_ns = catalog_revoke(call->host, &scripts_of(call->host)->leases);
    return left_ns == 0 ? plan_of(PLAN_PASS) : await(call, need_of(call).since_ns, left_ns);
}

bool eval_revoke(struct call *call)
{
    /* EXEC cannot come again once it has begun: it has waited before */
    if (call->scripts_ns != NULL || await_leases(call).action == PLAN_PASS) return true;
    call_retry(call, RETRY_LEASE);
    return false;
}

void eval_outdate(struct call *call)
{
    scripts_of(call->host)->leases.none_until_ns = 0;
    copy_outdate(scripts_of(call->host)->copy);
}

bool eval_reads_catalog(const struct call *call)
{
    return call->in_exec && call->view == NODE_PENDING &&
        copy_is_outdated(scripts_of(call->host)->copy) &&
        (call->range == CATALOG_RANGE || node_alone(call->node));
}

/* ---- taking a command ---- */

struct sha eval_sha(struct scripts *scripts, struct bytes text)
{
    enum { KEPT_MAX = 32 << 10 };
    bool is_kept = text.size > 0 && text.size <= KEPT_MAX;
    struct known_text *known = &scripts->texts[is_kept ? hash64(0, text) % KNOWN_TEXTS : 0];
    if (is_kept && bytes_equal(buffer_view(&known->text), text)) return known->sha;
    struct sha sha;
    script_sha(text, sha.digits);
    if (!is_kept) return sha;
    buffer_deinit(&known->text);
    if (buffer_append(&known->text, text.at, text.size) == OK) known->sha = sha;
    return sha;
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

static struct plan add_text(struct call *call, struct bytes text, bool loaded)
{
    struct scripts *scripts = scripts_of(call->host);
    struct copy_need need = need_of(call);
    struct bytes known;
    if (text.size > CATALOG_TEXT_MAX) return plan_of(PLAN_PASS);
    struct sha sha = eval_sha(scripts, text);
    if (!copy_script(scripts->copy, &sha, &known)) {
        if (is_put_off(call)) return plan_wait(RETRY_TIME);
        if (!compiles(call, text)) return plan_of(PLAN_PASS);
    }
    return follow(call, copy_add(scripts->copy, &sha, text, loaded, need), need);
}

static struct plan take_command(struct call *call)
{
    uint32_t skipped;
    const struct command *command = command_inner(call->command, call->argc, call->argv, &skipped);
    /* FUNCTION FLUSH has always been answered: there are no functions then */
    if (node_level(call->node) < LEVEL_PROGRAMS && command->kind != KIND_FUNCTION_FLUSH) {
        return plan_refusef(call, ANSWER_WRONG,
            "scripts and functions cannot be used until all members run %s or newer",
            release_with(LEVEL_PROGRAMS));
    }
    if (!open_scripts(call->host)) return plan_refuse(ANSWER_FAILED, "out of memory");
    /* its memory is free at once, and not when this node next asks */
    if (command->kind == KIND_SCRIPT_FLUSH && !call->client->multi.is_open) {
        script_forget(scripts_of(call->host)->interpreter, SCRIPT_PLAIN);
        copy_forget_scripts(scripts_of(call->host)->copy);
    }
    if (command->kind != KIND_SCRIPT_TEXT) return plan_of(PLAN_PASS);
    bool loaded = !command_has(command, COMMAND_SCRIPT);
    return add_text(call, call->argv[skipped + (loaded ? 2 : 1)], loaded);
}

/* A node that does not know the cluster version yet refuses nothing for good. */
static struct plan eval_receive(struct call *call)
{
    bool known = node_knows_level(call->node);
    if (!known && !command_has(call->command, COMMAND_WRAPS)) return plan_await_level(call);
    struct plan plan = take_command(call);
    if (!known && plan.action == PLAN_REFUSE) return plan_await_level(call);
    return plan;
}

bool eval_has_no_writes_flag(
    const struct op_host *host, const struct command *command, struct bytes called)
{
    struct scripts *scripts = scripts_of(host);
    struct bytes text = called;
    struct sha sha;
    if (command->kind == KIND_FUNCTION_CALL) {
        const struct copy_function *function =
            scripts != NULL ? copy_function(scripts->copy, called) : NULL;
        return function != NULL && (function->flags & SCRIPT_NO_WRITES) != 0;
    }
    bool known = command->kind == KIND_SCRIPT_TEXT ||
        (scripts != NULL && sha_of_argument(called, &sha) &&
            copy_script(scripts->copy, &sha, &text));
    return known && (script_flags(text) & SCRIPT_NO_WRITES) != 0;
}

/* ---- before it runs ---- */

static struct plan eval_prepare(
    struct call *call, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    if (!open_scripts(call->host)) return plan_refuse(ANSWER_FAILED, "out of memory");
    struct scripts *scripts = scripts_of(call->host);
    bool exec = command_has(call->command, COMMAND_EXEC);
    if (is_put_off(call)) return plan_wait(RETRY_TIME);
    if (!command_has(command, COMMAND_SCRIPT)) {
        bool changes = command_has(command, COMMAND_CATALOG) &&
            command_has(command, COMMAND_WRITE) && call->range == CATALOG_RANGE;
        return exec && changes ? await_leases(call) : plan_of(PLAN_PASS);
    }
    /* after a long script the node confirms its users first: else nobody could kill the next one */
    if (users_state(call->host) == USERS_AWAITED && call->execution != NULL &&
        !call->execution->late)
        return plan_wait(RETRY_METADATA);
    if (call->host->busy.polls > 0) {
        call->host->wake(call->host->ctx);
        return plan_wait(RETRY_TIME);
    }
    /* in EXEC it cannot be tried first and rest then */
    struct script_use use = {
        .called = argv[1], .argc = argc, .argv = argv, .user = call->client->user};
    if (exec && time_to_wait(call->host, &scripts->time, use) > 0 && eval_rest(call, use))
        return plan_wait(RETRY_TIME);
    if (command->kind == KIND_SCRIPT_TEXT || eval_reads_catalog(call)) return plan_of(PLAN_PASS);
    struct copy_need need = need_of(call);
    struct sha sha;
    if (command->kind == KIND_FUNCTION_CALL)
        return follow(call, copy_need_function(scripts->copy, argv[1], need), need);
    if (!sha_of_argument(argv[1], &sha)) return plan_of(PLAN_PASS);
    return follow(call, copy_need_script(scripts->copy, &sha, need), need);
}

static bool eval_only_reads(const struct call *call)
{
    return command_has(call->command, COMMAND_SCRIPT) &&
        eval_has_no_writes_flag(call->host, call->command, call->argv[1]);
}

const struct command_hooks eval_hooks = {.receive = eval_receive,
    .only_reads = eval_only_reads,
    .prepare = eval_prepare,
    .probe = eval_probe};

struct module lua_module = {.close = eval_close, .requests = {[FORWARD_CATALOG] = eval_execute}};
