#include "exec/dispatch/series.h"

#include "cluster/node/txn/marks.h"
#include "exec/call/collections.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"

/* The plan of a series' first command holds for all: see may_follow(). Their replies wait in a buffer until the
 * transaction is committed. If one fails, the transaction is dropped and those before it run again; the one that failed
 * later runs alone, and gets its error, or waits for the disk, in the usual way. */

enum {
    SERIES_BYTES = 64 << 10, /* of its arguments; and of replies, after which it ends */
    SERIES_NS = 250000, /* after which it ends: a client's share of a busy turn */
};

struct series {
    const struct resp_queue *queue;
    uint32_t count;
    enum node_view view;
    uint64_t start_ns;
    struct buffer replies;
    const struct command *commands[RESP_QUEUE_MAX];
    size_t ends[RESP_QUEUE_MAX]; /* of each command's reply */
    uint64_t ended_ns[RESP_QUEUE_MAX];
};

/* Nothing has to see the commands one by one: no MONITOR, audit, pause, event, quota, lock, tracking or blocked client.
 * So a series need not go through call_run(), and leaves nothing for host_end_transaction(). */
static bool is_unobserved(const struct call *call)
{
    const struct op_host *host = call->host;
    return host->given == NULL && host->admitted == NULL && host->notifies == 0 &&
        host->quotas == NULL && call->client->author == 0 &&
        node_bucket_lock(call->node, call->bucket) == NODE_UNLOCKED && !call_is_restoring(call) &&
        !node_key_is_awaited(call->node, call->bucket, call->argv[1]);
}

static void set_command(struct call *call, const struct series *series, uint32_t index)
{
    const struct resp_queue *queue = series->queue;
    const struct resp_command *command = &queue->commands[queue->next + index];
    call->command = series->commands[index];
    call->argc = command->argc;
    call->argv = resp_queue_argv(queue, command);
    call->size = command->size;
}

/* For a command with the key of the first, but another name. Commands of one group open the same type. The dispatcher
 * would tell them apart only by a module's hooks, by permissions, and because a full disk still takes removals. */
static bool may_follow(const struct call *first, const struct series *series, uint32_t index)
{
    const struct command *next = series->commands[index];
    if (next == NULL || next->kind != first->command->kind || next->hooks != NULL ||
        strcmp(next->group, first->command->group) != 0)
        return false;
    struct call call = *first;
    set_command(&call, series, index);
    return (call.client->user == NULL ||
               exec_hooks.check_permission(&call, false).action == PLAN_PASS) &&
        command_admit(call.node, next, call.size) == OK;
}

static bool has_key_of(
    const struct call *first, const struct resp_queue *queue, const struct resp_command *command)
{
    return command->result == RESP_COMMAND && command->argc >= 2 &&
        bytes_equal(resp_queue_argv(queue, command)[1], first->argv[1]);
}

static uint32_t find_commands(const struct call *first, struct series *series)
{
    const struct resp_queue *queue = series->queue;
    size_t bytes = first->size;
    uint32_t count = 1;
    series->commands[0] = first->command;
    for (; queue->next + count < queue->end; count++) {
        const struct resp_command *command = &queue->commands[queue->next + count];
        bytes += command->size;
        if (!has_key_of(first, queue, command) || bytes > SERIES_BYTES) break;
        series->commands[count] =
            command_resolve(command->argc, resp_queue_argv(queue, command), NULL);
        if (series->commands[count] != first->command && !may_follow(first, series, count)) break;
    }
    return count;
}

/* Runs the commands, and lowers the count to those that have succeeded. False: their replies and their transaction
 * must be dropped. */
static bool run_all(struct call call, struct series *series)
{
    const struct command *writer = call.command; /* one that stores, if any does */
    uint32_t done = 0;
    bool failed = false;
    call.view = series->view;
    call.answer.out = &series->replies;
    call.in_series = true;
    do {
        set_command(&call, series, done);
        if (command_has(writer, COMMAND_REMOVES)) writer = call.command;
        call.command->run(&call);
        failed = call_has_failed(&call) || call_too_long(&call, 0);
        series->ends[done] = answer_size(&call.answer);
        series->ended_ns[done] = op_clock_ns(call.host);
        done += !failed;
    } while (!failed && done < series->count && answer_size(&call.answer) < SERIES_BYTES &&
        series->ended_ns[done - 1] - series->start_ns < SERIES_NS &&
        call_may_stay_open(&call, series->commands[done]));
    call.command = writer;
    if (failed) call.answer.error = ANSWER_FAILED; /* so nothing is stored */
    call_close_collections(&call, 0);
    if (node_txn_has_marks(call.node)) exec_hooks.index_command(&call, 0);
    bool stored = call.answer.error == ANSWER_SOUND && !call.abort && !series->replies.failed;
    series->count = stored || failed ? done : 0;
    return stored;
}

static void answer_all(struct call call, struct series *series, ticket_t ticket)
{
    struct op_host *host = call.host;
    uint64_t start_ns = series->start_ns;
    uint64_t end_ns = series->ended_ns[series->count - 1] = op_clock_ns(host);
    call.client->ran_ns += end_ns - start_ns;
    if (host->lap_ns != 0) host->lap_ns = end_ns;
    for (uint32_t i = 0; i < series->count && !call.client->closing; i++) {
        size_t before = answer_size(&call.answer), begin = i == 0 ? 0 : series->ends[i - 1];
        set_command(&call, series, i);
        call.client->last_command = call.command;
        answer_again(&call.answer, bytes_of(series->replies.at + begin, series->ends[i] - begin));
        call_count(&call, before, series->ended_ns[i] - start_ns);
        start_ns = series->ended_ns[i];
        call.client->door->answered(call.client, before, ticket);
    }
}

uint32_t series_run(const struct call *first, const struct resp_queue *queue)
{
    const struct resp_command *second = &queue->commands[queue->next + 1];
    if (queue->next + 1 == queue->end || !has_key_of(first, queue, second)) return 0;
    struct series series = {.queue = queue};
    series.count = find_commands(first, &series);
    if (series.count < 2 || !call_has(first, MODE_PAGES) || !is_unobserved(first)) return 0;
    series.start_ns = op_clock_ns(first->host);
    bool writes = first->command->kind == KIND_EDIT, stored = false;
    uint64_t found = first->host->keys_found, missed = first->host->keys_missed;
    series.view = writes || first->client->awaits_own ? NODE_PENDING : NODE_COMMITTED;
    while (series.count > 1) {
        buffer_reset(&series.replies, SIZE_MAX);
        if (writes) node_txn_begin(first->node);
        stored = run_all(*first, &series);
        if (stored) break;
        if (writes) node_txn_abort(first->node);
        first->host->keys_found = found;
        first->host->keys_missed = missed;
    }
    first->client->disk_read = 0; /* the command that needs the page asks for it again */
    if (stored) {
        if (!writes) first->host->keys_found += series.count - 1; /* only the first has looked */
        ticket_t ticket = writes ? node_txn_commit(first->node) : 0;
        if (writes) first->client->written_ranges |= range_bit(first->range);
        if (ticket == 0) ticket = call_read_ticket(first, series.view);
        answer_all(*first, &series, ticket);
    }
    buffer_deinit(&series.replies);
    return stored ? series.count : 0;
}
