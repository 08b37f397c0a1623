#include "exec/dispatch/transaction.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/progress.h"
#include "cluster/node/keepalive.h"
#include "exec/call/backpressure.h"
#include "exec/call/build.h"
#include "exec/call/busy.h"
#include "exec/call/disk_wait.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"
#include "exec/call/scratch.h"
#include "exec/call/slices.h"
#include "exec/call/watch.h"
#include "exec/dispatch/forward.h"
#include "exec/dispatch/redirect.h"

/* MULTI, EXEC, DISCARD, WATCH, UNWATCH.
 *
 * Between MULTI and EXEC a client queues copies of its commands. transaction_run() runs them one after the other in one
 * node transaction, which is all or nothing, also over a power cut. If another node leads the
 * keys, that node queues the commands again for a stand-in client, and calls the same function. */

/* Stands for a command that the leader has refused; its one argument is the error reply. */
static const struct command refused_command = {.name = ""};

static bool has_own_exec(const struct command *command)
{
    return command->hooks != NULL && command->hooks->exec != NULL;
}

/* Programs match the text of Valkey or that of Redis 7.0. So where these differ, a refusal has both. */
#define NOT_IN_MULTI(name) "Command '" name "' not allowed inside a transaction"

static struct plan refuse_in_multi(const struct call *call)
{
    const char *name = call->command->name, *text = "Command not allowed inside a transaction";
    if (strcmp(name, "client|reply") == 0)
        return plan_refuse(ANSWER_WRONG, NOT_IN_MULTI("client|reply"));
    if (!command_has(call->command, COMMAND_ADMIN)) return plan_refuse(ANSWER_WRONG, text);
    return plan_refusef(call, ANSWER_WRONG, NOT_IN_MULTI("%s") " (ERR %s)", name, text);
}

size_t transaction_bytes_max(const struct node *node)
{
    size_t most = node_txn_limit(node);
    return most > COMMAND_BYTES_SHORT ? most : COMMAND_BYTES_SHORT;
}

static struct plan plan_queue(struct call *call)
{
    const struct op_client *client = call->client;
    bool own_exec = has_own_exec(call->command);
    if (command_has(call->command, COMMAND_NO_MULTI)) return refuse_in_multi(call);
    /* users are in a range of their own, so a transaction that changes them can have nothing else */
    if (client->multi.first == NULL ? own_exec && client->watched != NULL
                                    : own_exec != has_own_exec(client->multi.first->command)) {
        return plan_refuse(ANSWER_WRONG,
            "a transaction with ACL SETUSER or ACL DELUSER can have no other commands, and no "
            "WATCH");
    }
    PLAN_TRY(redirect_transaction(call));
    if (client->multi.bytes + call->size > transaction_bytes_max(call->node)) {
        return plan_refusef(call, ANSWER_WRONG,
            "the transaction is larger than the limit of %zu bytes: %s",
            transaction_bytes_max(call->node), call_txn_refusal(call));
    }
    if (client_is_greedy(client, client->multi.memory))
        return plan_refuse(ANSWER_NO_ROOM, client_over_budget_text(call->client));
    return plan_of(PLAN_QUEUE);
}

struct plan transaction_plan(struct call *call)
{
    const struct op_client *client = call->client;
    ASSERT(client->multi.is_open && !client->in_flight);
    bool needs_leader =
        command_is_of_keys(call->command) || command_has(call->command, COMMAND_EXEC);
    if (needs_leader && host_leader_is_busy(call->host, call->bucket))
        return plan_abort_exec(call, plan_refuse(ANSWER_BUSY, BUSY_TEXT));
    if (!command_has(call->command, COMMAND_IN_MULTI)) return plan_queue(call);
    if (client->refused_watch != 0) return plan_of(PLAN_RUN); /* EXEC will run nothing */
    if (command_has(call->command, COMMAND_EXEC) && !client->multi.spoiled &&
        client->multi.first != NULL && has_own_exec(client->multi.first->command))
        return (struct plan){PLAN_DELEGATE, .start = client->multi.first->command->hooks->exec};
    return plan_of(PLAN_PASS);
}

bool transaction_queue(const struct call *call)
{
    struct op_client *client = call->client;
    ASSERT((client->multi.first == NULL) == (client->multi.count == 0));
    size_t size = arguments_size(call->argc, call->argv);
    size_t memory = sizeof(struct queued_command) + call->argc * sizeof(struct bytes) + size;
    struct queued_command *queued = malloc(memory);
    if (queued == NULL) return false;
    *queued = (struct queued_command){
        .command = call->command, .bucket = call->bucket, .argc = call->argc};
    arguments_copy(queued->argv, call->argc, call->argv);
    if (client->multi.last != NULL) {
        client->multi.last->next = queued;
    } else {
        client->multi.first = queued;
    }
    client->multi.last = queued;
    if (command_has(call->command, COMMAND_SELECTS)) client->multi.select = queued;
    progress_count(client->multi.count++);
    client->multi.bytes += size;
    client->multi.memory += memory;
    return true;
}

bool transaction_queue_refusal(struct op_client *client, struct bytes reply)
{
    struct call call = client_call(client, &refused_command, 1, &reply);
    return transaction_queue(&call);
}

void transaction_free_queue(struct queued_command *queued)
{
    for (size_t count = 0; queued != NULL; count++) {
        progress_count(count);
        struct queued_command *next = queued->next;
        free(queued);
        queued = next;
    }
}

void transaction_discard(struct op_client *client)
{
    transaction_free_queue(client->multi.first);
    client->multi = (struct multi){0};
    watch_forget_all(client);
    ASSERT(client->watched_bytes == 0);
}

struct queued_command *transaction_take_queue(struct op_client *client)
{
    struct queued_command *queue = client->multi.first;
    client->multi.first = NULL;
    transaction_discard(client);
    return queue;
}

void transaction_note_watch(struct op_client *client, uint32_t argc, const struct bytes *argv)
{
    uint64_t hash = client->bucket;
    for (uint32_t i = 1; i < argc; i++)
        hash = hash64(hash, argv[i]);
    client->last_watch = hash | 1;
    if (client->refused_watch == client->last_watch && !client->multi.is_open)
        client->refused_watch = 0;
}

static bool is_temporary(enum answer_error error)
{
    return error == ANSWER_AGAIN || error == ANSWER_UNAVAILABLE || error == ANSWER_UNKNOWN ||
        error == ANSWER_NO_ROOM || error == ANSWER_FAILED || error == ANSWER_OVER_RATE ||
        error == ANSWER_BUSY;
}

/* Redis or Redis Cluster refuses a WATCH for this reason too, and then runs the next EXEC. */
static bool redis_refuses_watch(const struct op_client *client, enum answer_error error)
{
    return error == ANSWER_NOT_KNOWN || error == ANSWER_FORBIDDEN || error == ANSWER_MOVED ||
        error == ANSWER_SEVERAL_RANGES || client_is_in_subscribed_mode(client);
}

void transaction_note_refusal(
    struct op_client *client, const struct command *command, enum answer_error error)
{
    if (command != NULL && command_has(command, COMMAND_EXEC)) {
        transaction_discard(client);
    } else if (client->multi.is_open) {
        client->multi.spoiled = true;
    } else if (command != NULL) {
        if (command_has(command, COMMAND_SELECTS) && is_temporary(error))
            client->select_refused = true;
        if (command_is_watch(command) && !redis_refuses_watch(client, error))
            client->refused_watch = client->refused_watch == 0 ? client->last_watch : WATCH_FAILED;
    }
}

static void run_multi(struct call *call)
{
    if (call->client->multi.is_open) {
        reply_error(call, NOT_IN_MULTI("multi") " (ERR MULTI calls can not be nested)");
        return;
    }
    ASSERT(call->client->multi.first == NULL && !call->client->multi.spoiled);
    call->client->multi.is_open = true;
    reply_ok(call);
}

static void run_discard(struct call *call)
{
    if (!call->client->multi.is_open) {
        reply_error(call, "DISCARD without MULTI");
        return;
    }
    transaction_discard(call->client);
    reply_ok(call);
}

static void run_watch(struct call *call)
{
    if (call->client->multi.is_open) {
        reply_error(call, NOT_IN_MULTI("watch") " (ERR WATCH inside MULTI is not allowed)");
        return;
    }
    if (slices_wanted(call)) {
        watch_in_slices(call);
        return;
    }
    uint32_t watched = 0;
    if (!watch_keys(call->client, call->argc - 1, call->argv + 1, &watched)) {
        watch_forget(call->client, watched);
        answer_error(&call->answer, ANSWER_NO_ROOM, "%s", client_over_budget_text(call->client));
        return;
    }
    /* A version that is only proposed may be lost, and its number used for another value. And the client shall not
     * read what was there before that version. */
    call->read_pending = true;
    reply_ok(call);
}

static void run_unwatch(struct call *call)
{
    if (!call->in_exec) watch_forget_all(call->client); /* EXEC does that, unless it runs again */
    reply_ok(call);
}

bool transaction_has(const struct op_client *client, uint32_t flags)
{
    QUEUE_EACH (client, queued) {
        if ((queued->command->flags & flags) != 0) return true;
    }
    return false;
}

uint16_t transaction_bucket_behind(
    struct node *node, const struct queued_command *queued, uint16_t bucket)
{
    uint16_t found;
    if (!command_has(queued->command, COMMAND_SELECTS)) return bucket;
    return node_bucket_find(node, queued->argv[1], &found) == OK ? found : bucket;
}

void transaction_resolve_buckets(struct op_client *client)
{
    uint16_t bucket = client->bucket;
    QUEUE_EACH (client, queued) {
        queued->bucket = bucket;
        bucket = transaction_bucket_behind(client->host->node, queued, bucket);
    }
}

struct plan transaction_range(const struct op_client *client, uint16_t *range_out)
{
    struct node *node = client->host->node;
    struct plan spread = plan_refuse(ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
    uint16_t all = 0, range;
    for (const struct watched_key *key = client->watched; key != NULL; key = key->next) {
        range = node_range_of(node, key->bucket, buffer_view(&key->key));
        if (all != 0 && range != all) return spread;
        all = range;
    }
    QUEUE_EACH (client, queued) {
        if (command_has(queued->command, COMMAND_KEYSPACE)) {
            range = node_bucket_range(node, queued->bucket);
            if (range == 0) {
                return plan_refuse(ANSWER_DISCARDED,
                    DISCARDED_BECAUSE "KEYS, SCAN, DBSIZE, RANDOMKEY, FLUSHDB and FLUSHALL concern "
                                      "the ranges of several nodes");
            }
        } else if (!command_range(
                       node, queued->bucket, queued->command, queued->argc, queued->argv, &range)) {
            return spread;
        }
        if (range != 0 && all != 0 && range != all) return spread;
        if (range != 0) all = range;
    }
    *range_out = all;
    return plan_of(PLAN_PASS);
}

/* Returns the call of a queued command; its bucket and dialect are the client's at this moment. */
static struct call queued_call(
    struct op_client *client, const struct queued_command *queued, uint64_t *scripts_ns)
{
    struct call call = client_call(client, queued->command, queued->argc, queued->argv);
    call.view = NODE_PENDING;
    call.in_exec = true;
    call.scripts_ns = scripts_ns;
    return call;
}

uint16_t transaction_probe(struct op_client *client)
{
    uint16_t range = 0;
    uint64_t scripts_ns = 0;
    QUEUE_EACH (client, queued) {
        if (range != 0 || !command_has(queued->command, COMMAND_SCRIPT)) continue;
        struct call call = queued_call(client, queued, &scripts_ns);
        call.bucket = queued->bucket;
        range = queued->command->hooks->probe(&call);
    }
    return range;
}

/* Checks whether the transaction can go on after a command, whose reply is at `before`. The first is at `mark`. */
static struct plan check_goes_on(struct call *call, size_t mark, size_t before)
{
    if (call->retry == RETRY_LAYOUT || call->retry == RETRY_BUILD || call->retry == RETRY_DISK ||
        call->retry == RETRY_WRITE || call->retry == RETRY_RELOCATE ||
        (call->retry == RETRY_TIME && node_script_is_interrupted(call->node)))
        return plan_wait(call->retry);
    if (call->abort && call->retry != RETRY_NONE) {
        return plan_refuse(
            ANSWER_AGAIN, "the store is catching up with writes; the transaction was discarded");
    }
    bool is_cut_short =
        call->answer.error == ANSWER_AGAIN || call->answer.error == ANSWER_UNAVAILABLE;
    if (is_cut_short && command_is_of_keys(call->command) && !call->answer.script_error)
        return plan_refuse(call->answer.error, KEYS_UNREACHED_TEXT);
    if (call->answer.error == ANSWER_OVER_QUOTA && call->host->quotas != NULL)
        return plan_refuse(ANSWER_OVER_QUOTA, exec_hooks.quota_refusal(call->host));
    if (call->abort && call->answer.error == ANSWER_FENCED)
        return plan_refuse(ANSWER_FENCED, FENCED_TEXT);
    if (call->abort || (error_is_own_limit(call->answer.error) && !call->answer.script_error)) {
        struct bytes why =
            bytes_of_text("there is no space for it, or one of its commands is over a limit.");
        (void)answer_error_in(bytes_skip(buffer_view(call->answer.out), before), &why);
        return plan_refusef(
            call, ANSWER_DISCARDED, "Transaction discarded: %.*s", (int)why.size, why.at);
    }
    if (!call_too_long(call, mark)) return plan_of(PLAN_PASS);
    return plan_refuse(ANSWER_DISCARDED,
        "Transaction discarded: its replies are longer than the limit; " RAISE_REPLY_LIMIT);
}

static struct plan run_queue(struct call *exec, const struct queued_command *queue, size_t mark)
{
    bool forwarded = exec->execution != NULL;
    enum { CHECK_NS = 1000000 };
    uint64_t scripts_ns = 0, checked_ns = exec->client->ran_ns;
    uint32_t done = 0, skipped_builds = 0;
    struct node_savepoint start = node_txn_savepoint(exec->node);
    node_txn_keep_last(exec->node);
    for (const struct queued_command *queued = queue; queued != NULL; queued = queued->next) {
        /* SELECT and HELLO may be among the commands, but they are not forwarded */
        struct call one = queued_call(exec->client, queued, &scripts_ns);
        if (forwarded) one.bucket = queued->bucket;
        if (tentative_read.is_running) one.view = NODE_COMMITTED;
        /* a script's keys need not be among its arguments */
        if (forwarded || tentative_read.is_running || command_has(one.command, COMMAND_SCRIPT)) one.range = exec->range;
        one.execution = exec->execution;
        one.mode = exec->mode;
        one.place = exec->place;
        one.queued = queued;
        one.skipped_builds = &skipped_builds;
        call_begin_in_exec(&one, exec, done);
        size_t frame = forwarded ? forward_begin_frame(one.answer.out) : 0;
        size_t before = answer_size(&one.answer);
        if (one.command == &refused_command) {
            answer_again(&one.answer, one.argv[0]);
        } else {
            call_run(&one);
        }
        if (forwarded) forward_end_frame(one.answer.out, frame);
        ASSERT(!exec->client->blocked);
        call_end_in_exec(&one, exec, done++);
        if (one.read_pending) exec->read_pending = true;
        if (error_is_own_limit(one.answer.error) && builds_start_over(&one, skipped_builds))
            return plan_wait(RETRY_BUILD);
        PLAN_TRY(check_goes_on(&one, mark, before));
        scratch_free(exec->host, &start);
        if (exec->client->ran_ns - checked_ns < CHECK_NS) continue;
        checked_ns = exec->client->ran_ns;
        (void)call_goes_on(exec); /* only a script can be killed */
    }
    return builds_are_needed(exec) ? plan_wait(RETRY_BUILD) : plan_of(PLAN_RUN);
}

struct plan transaction_run(struct call *exec, const struct queued_command *queue, size_t mark)
{
    struct plan plan = run_queue(exec, queue, mark);
    if (plan.action == PLAN_WAIT || !call_awaits_memory(exec, answer_size(&exec->answer) - mark))
        return plan;
    return plan_wait(RETRY_MEMORY);
}

static void run_exec(struct call *call)
{
    struct op_client *client = call->client;
    ASSERT((call->view == NODE_PENDING || tentative_read.is_running) && !call->in_exec);
    if (!client->multi.is_open) {
        reply_error(call, "EXEC without MULTI");
        return;
    }
    /* A client that watches nothing does not expect null: it may have got this connection from a pool. */
    if (client->multi.spoiled || (client->refused_watch != 0 && client->watched == NULL)) {
        transaction_discard(client);
        answer_error(
            &call->answer, ANSWER_DISCARDED, "Transaction discarded because of previous errors.");
        return;
    }
    if (client->watched != NULL) {
        call->read_pending = true;
        if (client->refused_watch != 0 || watched_changed(client)) {
            transaction_discard(client);
            answer_null_array(&call->answer);
            return;
        }
    }
    size_t mark = answer_size(&call->answer);
    uint16_t bucket = client->bucket, database = client->database;
    uint32_t generation = client->generation;
    answer_array(&call->answer, client->multi.count);
    struct queued_command *queue = client->multi.first;
    client->multi.first = NULL;
    client->multi.is_open = false;
    struct plan result = transaction_run(call, queue, mark);
    client->multi.first = queue;
    client->multi.is_open = true;
    if (result.action == PLAN_WAIT) call->retry = result.reason;
    (call->retry != RETRY_NONE ? watched_restore : transaction_discard)(client);
    if (result.action == PLAN_RUN) return;
    /* half a transaction is none: what the others did is dropped */
    call->abort = true;
    client->bucket = bucket; /* a bucket made by SELECT goes with the rest */
    client->database = database;
    client->generation = generation;
    answer_back(&call->answer, mark);
    if (call->retry == RETRY_NONE) answer_error(&call->answer, result.error, "%s", result.text);
}

const struct command commands_transaction[] = {
    {"discard", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_SETS_STATE, NO_KEYS,
        run_discard, "", "2.0.0", "O(N) where N is the number of queued commands",
        "Discard all commands issued after MULTI", .allow_busy = true,
        .categories = "@fast @transaction"},
    {"exec", 1, COMMAND_WRITE | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_EXEC, NO_KEYS,
        run_exec, "", "1.2.0", "Depends on commands in the transaction",
        "Execute all commands issued after MULTI", .categories = "@slow @transaction"},
    {"multi", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_SETS_STATE, NO_KEYS,
        run_multi, "", "1.2.0", "O(1)", "Mark the start of a transaction block", .allow_busy = true,
        .categories = "@fast @transaction"},
    {"unwatch", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_SETS_STATE, NO_KEYS, run_unwatch, "",
        "2.2.0", "O(1)", "Forget about all watched keys", .allow_busy = true,
        .categories = "@fast @transaction"},
    {"watch", -2, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_MULTI,
        SPECS(KEY_RANGE(1, -1, METADATA)), run_watch, "key...", "2.2.0",
        "O(N) where N is the number of keys to watch",
        "Make the next EXEC fail if one of the keys changes", .categories = "@fast @transaction"},
    {.name = NULL},
};
