#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/backpressure.h"
#include "exec/call/busy.h"
#include "exec/call/hooks.h"
#include "exec/call/stats.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/block.h"
#include "exec/dispatch/dispatch.h"
#include "exec/dispatch/follower_read.h"
#include "exec/dispatch/forward.h"
#include "exec/dispatch/op.h"
#include "exec/dispatch/pipeline.h"
#include "exec/dispatch/prefetch.h"
#include "exec/dispatch/read_phase.h"
#include "exec/dispatch/series.h"
#include "exec/dispatch/transaction.h"

/* From a client's command to its reply: op_submit() resolves the command, gets a plan from dispatch(), and carries the
 * plan out. A function here that returns false has not taken the command, and the client's door submits it again.
 *
 * exec/call/run.c says what a reply waits for. A read takes the pending view if earlier replies of its client still
 * wait. */

/* Leaves the command to be submitted again. Returns false, for "not taken". */
static bool defer(struct call *call, enum retry_reason reason)
{
    ASSERT(call->retry == RETRY_NONE && reason != RETRY_NONE);
    call->retry = reason;
    return false;
}

/* The error that begins at `before` answers a command that is not run. */
static void refused(struct call *call, size_t before)
{
    struct op_client *client = call->client;
    ASSERT(answer_size(&call->answer) > before || call->answer.out->failed);
    call->host->refused(call->host->ctx, client, call->command, call->answer.out, before);
    transaction_note_refusal(client, call->command, call->answer.error);
    client->door->answered(client, before, 0);
}

/* Replies with the error, behind the commands that are in flight. */
static void refuse(struct call *call, struct plan refusal)
{
    size_t before = answer_size(&call->answer);
    if (call->client->in_flight) {
        transaction_note_refusal(call->client, call->command, refusal.error);
        pipeline_add_error(call->client, refusal.error, refusal.text);
        return;
    }
    answer_error(&call->answer, refusal.error, "%s", refusal.text);
    refused(call, before);
}

static void enqueue(struct call *call)
{
    size_t before = answer_size(&call->answer);
    if (!transaction_queue(call)) {
        refuse(call, plan_refuse(ANSWER_FAILED, "out of memory"));
        return;
    }
    answer_status(&call->answer, "QUEUED");
    call->client->door->answered(call->client, before, 0);
}

static inline bool run_write(struct call *call)
{
    struct op_client *client = call->client;
    size_t before = answer_size(&call->answer);
    ticket_t ticket;
    ASSERT_IF(call->range != 0, node_serves(call->node, call->range));
    if (!call_transact(call, &ticket)) return false;
    ASSERT(!client->blocked);
    client->written_ranges |= range_bit(call->range);
    if (!call_waits(call)) client->door->answered(client, before, ticket);
    return true;
}

/* Runs a command without a transaction. Only with PLAN_RUN does the reply to a read wait for a ticket. */
static bool run_other(struct call *call, enum plan_action action)
{
    struct op_client *client = call->client;
    size_t before = answer_size(&call->answer);
    uint64_t ran_ns = client->ran_ns;
    bool own = client->awaits_own;
    own |= call->phase_reply != NULL && call->phase_reply->is_pending;
    bool reads = command_has(call->command, COMMAND_READ);
    call->view = own ? NODE_PENDING : NODE_COMMITTED;
    call->read_pending = own && reads;
    (action == PLAN_RUN_FOLLOWER ? follower_read_run : call_run_limited)(call);
    if (call->retry != RETRY_NONE) {
        answer_back(&call->answer, before);
        return false;
    }
    if (reads && call->host->phases != NULL) read_phase_note(client, client->ran_ns - ran_ns);
    /* a command such as SELECT may wait for other nodes, and replies when it unblocks the client */
    if (client->blocked) return true;
    if (call_waits(call)) return true;
    if (call->answer.error != ANSWER_SOUND && command_is_watch(call->command) &&
        !client->multi.is_open)
        transaction_note_refusal(client, call->command, call->answer.error);
    ticket_t ticket = 0;
    if (action == PLAN_RUN && (call->read_pending || reads))
        ticket = call_read_ticket(call, call->read_pending ? NODE_PENDING : NODE_COMMITTED);
    client->door->answered(client, before, ticket);
    return true;
}

static inline bool run_here(struct call *call)
{
    return command_has(call->command, COMMAND_WRITE) ? run_write(call) : run_other(call, PLAN_RUN);
}

static bool run_or_block(struct call *call)
{
    struct call_wait wait = {.argv = call->argv};
    call->wait = &wait;
    bool taken = run_here(call);
    if (taken && call_waits(call)) block_start(call);
    call->wait = NULL;
    buffer_deinit(&wait.pins);
    return taken;
}

static void note_leaderless_write(const struct call *call)
{
    const struct mode *mode = mode_of(call->node, call->bucket);
    if (mode->coordinator == NULL || !command_has(call->command, COMMAND_WRITE | COMMAND_EXEC))
        return;
    call->client->wrote_gossip |= mode_has(mode, MODE_MERGES);
    call->client->wrote_quorum |= !mode_has(mode, MODE_MERGES);
}

static void scatter(struct call *call)
{
    struct op_client *client = call->client;
    ASSERT(!client->multi.is_open && !client->in_flight);
    size_t before = answer_size(&call->answer);
    call->scatters = true;
    note_leaderless_write(call);
    stats_begin(call);
    call->command->run(call);
    if (!client->blocked) client_relay(client, before);
}

static void coordinate(struct call *call)
{
    const char *text;
    note_leaderless_write(call);
    enum answer_error error = mode_of(call->node, call->bucket)->coordinator->start(call, &text);
    if (error != ANSWER_SOUND) refuse(call, plan_refuse(error, text));
}

static inline __attribute__((always_inline)) bool carry_out(struct call *call, struct plan plan)
{
    size_t before = answer_size(&call->answer);
    switch (plan.action) {
    case PLAN_RUN:
        return run_here(call);
    case PLAN_RUN_STALE:
    case PLAN_RUN_FOLLOWER:
        return run_other(call, plan.action);
    case PLAN_RUN_OR_BLOCK:
        return run_or_block(call);
    case PLAN_QUEUE:
        enqueue(call);
        return true;
    case PLAN_SCATTER:
        scatter(call);
        return true;
    case PLAN_PIPELINE:
        return pipeline_add(call) || defer(call, RETRY_ORDER);
    case PLAN_FORWARD:
        forward_start(call, plan.home);
        return true;
    case PLAN_BLOCK:
        block_start(call);
        return true;
    case PLAN_COORDINATE:
        coordinate(call);
        return true;
    case PLAN_DELEGATE:
        if (!plan.start(call)) {
            refused(call, before);
        } else if (call->client->blocked) {
            stats_begin(call);
        }
        return true;
    case PLAN_REFUSE:
        refuse(call, plan);
        return true;
    case PLAN_WAIT:
        block_defer(call, plan.reason);
        return defer(call, plan.reason);
    case PLAN_PASS:
        break;
    }
    UNREACHABLE();
}

/* The command is, or wraps, one that the client does not have. */
static bool is_hidden(const struct call *call)
{
    uint32_t skipped;
    const struct command *inner = command_inner(call->command, call->argc, call->argv, &skipped);
    return inner != NULL && command_has(inner, COMMAND_VERSIONED) &&
        !client_is_versioned(call->client);
}

/* Sets call->command. If there is none, returns false and writes the error to `answer`, which may be NULL. */
static inline bool resolve(struct call *call, struct answer *answer)
{
    call->command = command_resolve(call->argc, call->argv, answer);
    if (call->command != NULL && command_has(call->command, COMMAND_WRAPS | COMMAND_VERSIONED) &&
        is_hidden(call))
        call->command = command_refuse_unknown(call->argc, call->argv, answer);
    if (call->command != NULL && command_has(call->command, COMMAND_NAMES)) call->bucket = 0;
    return call->command != NULL;
}

/* For a command that is refused before it is dispatched: a WATCH counts as one, whatever its arguments are. */
static void recognize_watch(struct call *call)
{
    const struct command *named = command_find(call->argv[0]);
    if (named == NULL || !command_is_watch(named)) return;
    call->command = named;
    transaction_note_watch(call->client, call->argc, call->argv);
}

/* Returns how many commands were taken. */
static uint32_t submit(struct call *call)
{
    struct op_client *client = call->client;
    size_t before = answer_size(&call->answer);
    if (!resolve(call, &call->answer)) {
        /* EXEC ends its transaction even if it cannot be understood */
        const struct command *named = command_find(call->argv[0]);
        if (named != NULL && command_has(named, COMMAND_EXEC)) transaction_discard(client);
        if (call->argc > 1) recognize_watch(call); /* it has too many keys */
        refused(call, before);
        return 1;
    }
    if (command_is_watch(call->command) && client->known)
        transaction_note_watch(client, call->argc, call->argv);
    struct plan plan = dispatch(call, &(struct origin){.kind = FROM_CLIENT});
    bool runs_here = plan_runs_here(plan.action);
    if (runs_here && client->phase_job != 0) read_phase_take_reply(call, plan.action);
    bool has_work = runs_here && call->phase_reply == NULL;
    if (has_work && prefetch_must_wait(call)) return defer(call, RETRY_DISK);
    bool may_repeat = call->command->kind == KIND_EDIT || call->command->kind == KIND_LOOKUP;
    if (has_work && call->queue != NULL && plan.action == PLAN_RUN && may_repeat && !client->runs_singly) {
        uint32_t count = series_run(call, call->queue);
        if (count > 0) return count;
    }
    for (;;) {
        bool stale = plan.action == PLAN_RUN_STALE, may_move = stale || call->range == 0;
        if (carry_out(call, plan)) return 1;
        if (plan.action == PLAN_PIPELINE || !may_move || call->range == 0 || client->blocked)
            return 0;
        if (call->retry == RETRY_DISK || call->retry == RETRY_MEMORY) return 0;
        /* a script has found its range, or has tried to write on a replica: it starts again at once */
        call->retry = RETRY_NONE;
        call->abort = false;
        plan = dispatch_restart(call, !stale);
    }
}

/* A command that cannot join those in flight waits for their replies, and so does its refusal. */
static bool join_flight(struct call *call)
{
    struct plan plan = plan_wait(RETRY_ORDER);
    if (resolve(call, NULL)) plan = dispatch(call, &(struct origin){.kind = FROM_PIPELINE});
    if (plan.action == PLAN_REFUSE) plan = plan_wait(RETRY_ORDER);
    if (carry_out(call, plan)) return true;
    if (!call->client->blocked) pipeline_await(call->client);
    return false;
}

/* Refuses a command that has not been dispatched. */
static void refuse_unread(
    struct op_client *client, uint32_t argc, const struct bytes *argv, struct plan refusal)
{
    const struct command *command = argc == 0 ? NULL : command_resolve(argc, argv, NULL);
    struct call call = client_call(client, command, argc, argv);
    if (argc > 0) recognize_watch(&call);
    client_end_command(client);
    client->retry = RETRY_NONE;
    refuse(&call, client->in_flight ? refusal : plan_abort_exec(&call, refusal));
}

static bool is_paced_too_long(struct op_client *client)
{
    uint64_t now_ns = client->host->turn_ns(client->host->ctx);
    if (client->paced_ns == 0) client->paced_ns = now_ns;
    return now_ns - client->paced_ns >= (uint64_t)NODE_PACED_MS_MAX * 1000000;
}

static inline struct call first_call(struct op_client *client, uint32_t argc,
    const struct bytes *argv, size_t size, const struct resp_queue *queue)
{
    struct call call = client_call(client, NULL, argc, argv);
    call.size = size;
    call.queue = queue;
    call.input_end = queue != NULL ? resp_queue_first_end(queue) : 0;
    return call;
}

/* A round that was sent before any other command of the client has ended could hide that command from later reads. */
static bool keeps_round(const struct call *call)
{
    return call->command != NULL && command_has(call->command, COMMAND_READ) &&
        !call->client->in_flight && !call->client->blocked;
}

static uint32_t take(struct op_client *client, uint32_t argc, const struct bytes *argv, size_t size,
    const struct resp_queue *queue)
{
    struct call call = first_call(client, argc, argv, size, queue);
    if (client->blocked) return 0; /* not every door waits to be told */
    if (node_is_draining(call.node)) return 0;
    struct pool_entry *entry = &client->reply_entry;
    if (list_is_linked(&entry->link) &&
        pool_ask(call.host->pool, entry, entry->size, size + client->multi.memory) == POOL_WAIT)
        return 0;
    if (client->disk_read != 0) {
        if (!node_has_read(call.node, client->disk_read)) return 0;
        client->disk_read = 0;
        client->reruns.disk_waits++;
    }
    if (call.host->blocks.used) node_serve_stays(call.node);
    if (call.host->given != NULL && client->retry == RETRY_NONE)
        call.host->given(call.host->ctx, &call);
    uint32_t taken = client->in_flight ? join_flight(&call) : submit(&call);
    if (call.retry == RETRY_LEADER) {
        call = first_call(client, argc, argv, size, queue);
        taken = submit(&call);
    }
    ASSERT((taken > 0) == (call.retry == RETRY_NONE));
    ASSERT_IF(call.retry == RETRY_DISK, client->disk_read != 0);
    if (call.retry != RETRY_WRITE && call.retry != RETRY_DISK) client->paced_ns = 0;
    if (call.retry == RETRY_WRITE && !client->blocked && is_paced_too_long(client)) {
        refuse_unread(client, argc, argv, plan_refuse(ANSWER_AGAIN, write_wait_text(client->write_wait)));
        call.retry = RETRY_NONE;
        taken = 1;
    }
    if (taken == 0) client->limit = LIMIT_NONE;
    if (call.retry == RETRY_MEMORY) buffer_shrink(client->out);
    if (taken == 0 && call.retry != RETRY_MEMORY && call.retry != RETRY_DISK)
        pool_leave(call.host->pool, entry);
    client->retry = call.retry;
    if (taken > 0) client->bucket_checked = false;
    if (taken > 0 && !keeps_round(&call)) client->read_index.round = 0;
    if (taken > 0) client_end_command(client);
    host_end_busy(call.host);
    return taken;
}

bool op_submit(struct op_client *client, uint32_t argc, const struct bytes *argv, size_t size)
{
    return take(client, argc, argv, size, NULL) > 0;
}

uint32_t op_submit_queued(struct op_client *client, const struct resp_queue *queue)
{
    const struct resp_command *first = &queue->commands[queue->next];
    return take(client, first->argc, resp_queue_argv(queue, first), first->size, queue);
}

/* call_run() would take the command for a part of the long one. */
bool op_submit_while_busy(struct op_client *client, uint32_t argc, const struct bytes *argv)
{
    struct call call = client_call(client, NULL, argc, argv);
    size_t before = answer_size(&call.answer);
    ASSERT(call.host->busy.is_serving && !client->in_flight && !client->blocked);
    if (!resolve(&call, NULL)) return false;
    if (!call.command->allow_busy && !(client->is_sentinel && call.command->allow_busy_sentinel))
        return false;
    struct plan plan = dispatch(&call, &(struct origin){.kind = FROM_CLIENT});
    if (plan.action == PLAN_REFUSE) refuse(&call, plan);
    if (plan.action != PLAN_RUN) return plan.action == PLAN_REFUSE;
    call.command->run(&call);
    client->retry = call.retry;
    if (call.retry != RETRY_NONE) return false;
    call_count(&call, before, 0);
    if (!client->blocked) client->door->answered(client, before, 0);
    return true;
}

void op_refuse(struct op_client *client, uint32_t argc, const struct bytes *argv, const char *error)
{
    struct bytes text;
    enum answer_error code = answer_error_of(bytes_of_text(error), &text);
    refuse_unread(client, argc, argv, plan_refuse(code, (const char *)text.at));
}

bool op_sets_state(const struct op_client *client, uint32_t argc, const struct bytes *argv)
{
    const struct command *command = command_resolve(argc, argv, NULL);
    int64_t number;
    uint16_t bucket;
    if (command == NULL || !command_has(command, COMMAND_SETS_STATE)) return false;
    if (client->multi.is_open) return command_has(command, COMMAND_IN_MULTI);
    if (!command_has(command, COMMAND_SELECTS)) return true;
    return bytes_integer(argv[1], &number) &&
        node_bucket_find(client->host->node, argv[1], &bucket) != ERR_NOT_FOUND;
}

size_t op_client_bytes(const struct op_client *client)
{
    return client->multi.memory + client->watched_bytes + client_waiter_bytes(client);
}

void op_client_close(struct op_client *client)
{
    client_end_waiters(client);
    transaction_discard(client);
    if (client->leases != NULL) client->leases->close_client(client);
    if (client->user != NULL) exec_hooks.release_user(client->user);
    client->user = NULL;
    free(client->uncounted);
    client->uncounted = NULL;
    ASSERT(op_client_bytes(client) == 0);
}
