#include "exec/call/waiter.h"

#include <stdlib.h>

#include "base/check.h"
#include "exec/call/backpressure.h"
#include "exec/call/module.h"
#include "exec/call/stats.h"

void waiter_add(struct waiter *waiter, const struct waiter_kind *kind, struct op_host *host,
    struct op_client *client)
{
    ASSERT(waiter->kind == NULL && !in_read_phase());
    ASSERT_IF(client != NULL, client->host == host && client->door != NULL);
    *waiter = (struct waiter){.kind = kind, .host = host, .client = client};
    /* those of clients are ended first: they may own some of the node's */
    (client != NULL ? list_prepend : list_append)(&host->waiters, &waiter->of_host);
    if (client != NULL) list_append(&client->waiters, &waiter->of_client);
}

void *waiter_new(
    const struct waiter_kind *kind, size_t size, struct op_host *host, struct op_client *client)
{
    ASSERT(size >= sizeof(struct waiter));
    struct waiter *waiter = calloc(1, size);
    if (waiter == NULL) return NULL;
    waiter_add(waiter, kind, host, client);
    waiter->allocated = true;
    return waiter;
}

void waiter_end(struct waiter *waiter)
{
    const struct waiter_kind *kind = waiter->kind;
    if (kind == NULL) return;
    waiter->kind = NULL;
    list_remove(&waiter->of_host);
    list_remove(&waiter->of_client);
    list_remove(&waiter->asleep);
    free(waiter->command);
    waiter->command = NULL;
    if (waiter->rpc != NULL) rpc_cancel(waiter->rpc);
    if (kind->end != NULL) kind->end(waiter);
    if (waiter->allocated) free(waiter);
}

enum err waiter_rpc(
    struct waiter *waiter, struct rpc *rpc, struct rpc_options options, struct buffer *body)
{
    ASSERT(waiter->kind != NULL && (waiter->rpc == NULL || waiter->rpc == rpc));
    waiter->rpc = rpc;
    options.ctx = waiter;
    options.client = waiter->client;
    return rpc_start(rpc, waiter->host, options, body);
}

/* ---- timers ----
 *
 * Sleeping waiters lie in a hashed timer wheel, so setting and cancelling a timer take constant time. A deadline more
 * than one revolution ahead stays in its slot until a later pass. A timer fires in the first turn that is due. */

enum { SLOT_SHIFT = 22 }; /* a slot covers 4 ms */

void waiter_sleep(struct waiter *waiter, uint64_t deadline_ns, uint64_t awaits)
{
    struct timers *timers = &waiter->host->timers;
    ASSERT(waiter->kind != NULL && waiter->kind->wake != NULL);
    uint64_t slot = deadline_ns >> SLOT_SHIFT;
    waiter->deadline_ns = deadline_ns;
    waiter->awaits = awaits;
    if (slot < timers->slot) slot = timers->slot;
    list_move_last(&timers->wheel[slot % TIMER_SLOTS], &waiter->asleep);
    if (deadline_ns < timers->due_ns) timers->due_ns = deadline_ns;
}

/* Moves the waiters that must wake from one slot to `due`. */
static void collect_due(
    struct timers *timers, uint64_t slot, uint64_t now_ns, bool table_changed, struct list *due)
{
    LIST_EACH (&timers->wheel[slot % TIMER_SLOTS], struct waiter, asleep, waiter) {
        if (waiter->deadline_ns <= now_ns || (table_changed && waiter->awaits == AWAITS_TABLE)) {
            list_move_last(due, &waiter->asleep);
        } else if (waiter->deadline_ns < timers->due_ns) {
            timers->due_ns = waiter->deadline_ns;
        }
    }
}

void waiters_turn(struct op_host *host)
{
    if (host->waiters.count == 0) return;
    struct timers *timers = &host->timers;
    uint64_t now_ns = host->turn_ns(host->ctx);
    uint64_t table = node_table_version(host->node);
    bool changed = table != timers->table_seen;
    if (!changed && now_ns < timers->due_ns) return;
    struct list due = {0};
    uint64_t first = timers->slot, last = now_ns >> SLOT_SHIFT;
    timers->table_seen = table;
    timers->slot = last;
    timers->due_ns = (last + 1) << SLOT_SHIFT;
    if (changed || last - first >= TIMER_SLOTS) last = first + TIMER_SLOTS - 1;
    for (uint64_t slot = first; slot <= last; slot++) {
        collect_due(timers, slot, now_ns, changed, &due);
    }
    /* a client that goes on may end any other waiter, which then leaves this list */
    while (due.first != NULL) {
        struct waiter *waiter = LIST_HEAD_OF(&due, struct waiter, asleep);
        list_remove(&waiter->asleep);
        waiter->kind->wake(waiter);
    }
}

/* ---- a command that blocks its client ---- */

/* False: no memory. */
static bool keep_command(struct waiter *waiter, const struct call *call)
{
    size_t size = sizeof *waiter->command + call->argc * sizeof(struct bytes) +
        arguments_size(call->argc, call->argv);
    struct waiting_command *kept = waiter->command = malloc(size);
    if (kept == NULL) return false;
    *kept = (struct waiting_command){.command = call->command, .size = size, .argc = call->argc};
    arguments_copy(kept->argv, call->argc, call->argv);
    return true;
}

void waiter_block(struct call *call, void *waiter, bool started)
{
    /* the answers of a transaction are written in one go: such a row has COMMAND_NO_MULTI, or answers at once there */
    ASSERT(!call->client->blocked && !call->in_exec);
    ASSERT_IF(started, waiter != NULL);
    if (started && ((struct waiter *)waiter)->kind->is_long) started = keep_command(waiter, call);
    if (started) {
        client_block(call->client);
        return;
    }
    if (waiter != NULL) waiter_end(waiter);
    reply_no_memory(call);
}

struct call waiter_call(struct waiter *waiter)
{
    struct call call = client_call(waiter->client, NULL, 0, NULL);
    waiter->answer_at = answer_size(&call.answer);
    return call;
}

void waiter_finish(struct waiter *waiter)
{
    struct op_client *client = waiter->client;
    size_t before = waiter->answer_at;
    waiter_end(waiter);
    client_relay(client, before);
    client_unblock(client);
}

void waiter_fail(struct waiter *waiter, const struct answer_failure *failure)
{
    struct call call = waiter_call(waiter);
    if (failure == NULL) {
        reply_no_memory(&call);
    } else {
        answer_error(&call.answer, failure->error, "%s", failure->text);
    }
    waiter_finish(waiter);
}

static void aborted_wake(struct waiter *waiter)
{
    if (waiter->command->failure.error != ANSWER_SOUND) {
        waiter_fail(waiter, &waiter->command->failure);
        return;
    }
    struct answer answer = waiter_call(waiter).answer;
    answer_null(&answer);
    waiter_finish(waiter);
}

void waiter_abort(struct waiter *waiter, const struct answer_failure *failure)
{
    static const struct waiter_kind aborted = {.wake = aborted_wake};
    const struct waiter_kind *kind = waiter->kind;
    ASSERT(waiter->command != NULL && waiter->client->blocked);
    waiter->command->failure = *failure;
    waiter->kind = &aborted;
    if (waiter->rpc != NULL) rpc_cancel(waiter->rpc);
    if (kind->end != NULL) kind->end(waiter);
    waiter_sleep(waiter, 0, AWAITS_NOTHING);
    waiter->host->wake(waiter->host->ctx);
}

void waiter_unblock_with_null(struct waiter *waiter, bool fails)
{
    struct answer_failure failure = {.error = ANSWER_SOUND};
    if (fails) failure = answer_failure_of(ANSWER_UNBLOCKED, UNBLOCKED_TEXT);
    waiter_abort(waiter, &failure);
}

void client_relay(struct op_client *client, size_t before)
{
    client_report_limit(client);
    if (client->uncounted != NULL) stats_end(client, before);
    client->host->relayed(client->host->ctx, client, client->out, before);
    client->door->answered(client, before, 0);
}

void client_block(struct op_client *client)
{
    ASSERT(!client->blocked);
    client->blocked = true;
}

void client_unblock(struct op_client *client)
{
    ASSERT(client->blocked);
    client->blocked = false;
    client->door->resume(client);
}

/* ---- all of a client, and of a node ---- */

size_t client_waiter_bytes(const struct op_client *client)
{
    size_t bytes = 0;
    LIST_EACH (&client->waiters, struct waiter, of_client, waiter) {
        if (waiter->kind->bytes != NULL) bytes += waiter->kind->bytes(waiter);
        if (waiter->command != NULL) bytes += waiter->command->size;
    }
    return bytes;
}

bool client_waits_long(const struct op_client *client)
{
    LIST_EACH (&client->waiters, struct waiter, of_client, waiter) {
        if (waiter->kind->is_long) return true;
    }
    return false;
}

/* NOLINTBEGIN(clang-analyzer-unix.Malloc): it does not see that a waiter leaves its lists before it is freed */
void client_end_waiters(struct op_client *client)
{
    client->closing = true;
    if (client->host != NULL) pool_leave(client->host->pool, &client->reply_entry);
    while (client->waiters.first != NULL) {
        waiter_end(LIST_HEAD_OF(&client->waiters, struct waiter, of_client));
    }
}

void client_end_command(struct op_client *client)
{
    client->reruns = (struct node_reruns){0};
    client->random_seed = client->paced_ns = 0;
    client->is_counted = false;
    if (client->read_index.input_end == 0) client->read_index.round = 0;
    if (client->limit != LIMIT_NONE) client_report_limit(client);
    pool_leave(client->host->pool, &client->reply_entry);
    LIST_EACH (&client->waiters, struct waiter, of_client, waiter) {
        if (waiter->kind->per_command) waiter_end(waiter);
    }
}

void waiters_close(struct op_host *host)
{
    while (host->waiters.first != NULL) {
        struct waiter *waiter = LIST_HEAD_OF(&host->waiters, struct waiter, of_host);
        if (waiter->client != NULL) waiter->client->closing = true;
        waiter_end(waiter);
    }
}
/* NOLINTEND(clang-analyzer-unix.Malloc) */

struct module timer_module = {.turn = waiters_turn};
