#include "exec/dispatch/series.h"

#include "exec/call/collections.h"
#include "exec/call/hooks.h"
#include "exec/call/mode.h"

/* The commands of a series differ only in their elements, so the plan of the first holds for all. Their replies wait in
 * a buffer until the transaction is committed. If one fails, the transaction is dropped and those before it run again;
 * the one that failed later runs alone, and gets its error, or waits for the disk, in the usual way. */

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

static uint32_t count_repeats(const struct call *first, const struct resp_queue *queue)
{
    size_t bytes = first->size;
    uint32_t next = queue->next + 1;
    for (; next < queue->end; next++) {
        const struct resp_command *command = &queue->commands[next];
        if (command->result != RESP_COMMAND || command->argc < 2) break;
        const struct bytes *argv = resp_queue_argv(queue, command);
        bytes += command->size;
        if (!bytes_equal(argv[1], first->argv[1]) || bytes > SERIES_BYTES ||
            command_resolve(command->argc, argv, NULL) != first->command)
            break;
    }
    return next - queue->next;
}

static void set_arguments(struct call *call, const struct resp_queue *queue, uint32_t index)
{
    const struct resp_command *command = &queue->commands[queue->next + index];
    call->argc = command->argc;
    call->argv = resp_queue_argv(queue, command);
    call->size = command->size;
}

/* Runs the commands, and lowers the count to those that have succeeded. False: their replies and their transaction
 * must be dropped. */
static bool run_all(struct call call, struct series *series)
{
    uint32_t done = 0;
    bool failed = false;
    call.view = series->view;
    call.answer.out = &series->replies;
    call.in_series = true;
    do {
        set_arguments(&call, series->queue, done);
        call.command->run(&call);
        failed = call_has_failed(&call) || call_too_long(&call, 0);
        series->ends[done] = answer_size(&call.answer);
        series->ended_ns[done] = op_clock_ns(call.host);
        done += !failed;
    } while (!failed && done < series->count && answer_size(&call.answer) < SERIES_BYTES &&
        series->ended_ns[done - 1] - series->start_ns < SERIES_NS && call_may_stay_open(&call));
    if (failed) call.answer.error = ANSWER_FAILED; /* so nothing is stored */
    call_close_collections(&call, 0);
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
        set_arguments(&call, series->queue, i);
        answer_again(&call.answer, bytes_of(series->replies.at + begin, series->ends[i] - begin));
        call_count(&call, before, series->ended_ns[i] - start_ns);
        start_ns = series->ended_ns[i];
        call.client->door->answered(call.client, before, ticket);
    }
}

uint32_t series_run(const struct call *first, const struct resp_queue *queue)
{
    struct series series = {.queue = queue, .count = count_repeats(first, queue)};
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
