#include <stdlib.h>

#include "base/check.h"
#include "exec/call/busy.h"
#include "exec/call/hooks.h"
#include "exec/call/module.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/op.h"
#include "exec/dispatch/read_phase.h"

/* The table of modules (exec/call/module.h), and the functions that pass the node's events to them. */

typedef void module_event(struct op_host *host);

static struct {
    uint8_t count;
    uint32_t states_size; /* of all registered modules */
    const struct module *all[MODULES_MAX];
    const struct module *const *closing_order;
    /* The events of every turn have NULL-terminated lists of their own, so that a module without them costs nothing. */
    module_event *turn[MODULES_MAX], *tickets[MODULES_MAX], *ending[MODULES_MAX];
    module_request *by_request[FORWARD_KIND_LAST + 1];
    const struct module *by_message[UINT8_MAX + 1];
} table;

static void add_event(module_event **callbacks, module_event *callback)
{
    while (*callbacks != NULL) {
        callbacks++;
    }
    *callbacks = callback;
}

static void claim_numbers(const struct module *module)
{
    for (int kind = 0; kind <= FORWARD_KIND_LAST; kind++) {
        if (module->requests[kind] == NULL) continue;
        ASSERT(table.by_request[kind] == NULL);
        table.by_request[kind] = module->requests[kind];
    }
    for (int i = module->message_first; module->message != NULL && i <= module->message_last; i++) {
        ASSERT(table.by_message[i] == NULL);
        table.by_message[i] = module;
    }
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *other = table.all[i];
        ASSERT_IF(module->due != NULL && other->due != NULL,
            module->due_last < other->due_first || other->due_last < module->due_first);
    }
}

void modules_set_closing_order(const struct module *const *modules)
{
    table.closing_order = modules;
}

void module_register(struct module *module)
{
    if (module->state_at != 0) return;
    ASSERT(table.count + 1 < MODULES_MAX);
    const struct module *const *closed = table.closing_order;
    while (*closed != NULL && *closed != module) {
        closed++;
    }
    ASSERT((*closed != NULL) == (module->close != NULL));
    claim_numbers(module);
    add_event(table.turn, module->turn);
    add_event(table.tickets, module->tickets);
    add_event(table.ending, module->ending);
    table.all[table.count++] = module;
    uint32_t blocks = module->state_size / MODULE_STATE_SIZE + 1;
    module->state_at = MODULE_STATE_SIZE + table.states_size;
    table.states_size += blocks * MODULE_STATE_SIZE;
    ASSERT(MODULE_STATE_SIZE + table.states_size <= MODULE_STATES_SIZE);
}

module_request *module_find_request(enum forward_kind kind)
{
    return (unsigned)kind <= FORWARD_KIND_LAST ? table.by_request[kind] : NULL;
}

/* ---- events ---- */

static void call_all(module_event *const *callbacks, struct op_host *host)
{
    for (; *callbacks != NULL; callbacks++) {
        (*callbacks)(host);
    }
}

void op_turn(struct op_host *host)
{
    call_all(table.turn, host);
    host_end_busy(host);
}

/* Quotas, regroupings and the modes other than the leader's have periodic work without a waiter. A waiter that may have
 * written stands for a running job, which is polled. */
bool op_may_sleep(struct op_host *host, uint32_t duration_ms)
{
    if (host->quotas != NULL || host->users_unsure) return false;
    for (uint16_t id = 0; id < node_bucket_count(host->node); id++) {
        const struct bucket_settings *bucket = node_bucket_settings(host->node, id);
        if (bucket != NULL && (bucket->mode != BUCKET_LEADER || bucket->layout.attempt != 0))
            return false;
    }
    uint64_t until_ns = host->turn_ns(host->ctx) + duration_ms * UINT64_C(1000000);
    LIST_EACH (&host->waiters, struct waiter, of_host, waiter) {
        bool due = list_is_linked(&waiter->asleep) && waiter->deadline_ns <= until_ns;
        if (due || waiter->kind->may_have_written) return false;
    }
    return node_may_sleep(host->node, duration_ms);
}

void op_tickets(struct op_host *host)
{
    call_all(table.tickets, host);
}

static void on_ending(void *ctx)
{
    struct op_host *host = ctx;
    if (host->node == NULL) return;
    call_all(table.ending, host);
}

static void on_due(void *ctx, uint16_t range, uint16_t bucket, struct bytes key)
{
    struct op_host *host = ctx;
    if (host->node == NULL) return;
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->due != NULL && bucket >= module->due_first && bucket <= module->due_last)
            module->due(host, range, bucket, key);
    }
}

static void on_expired(void *ctx, uint16_t bucket, struct bytes key)
{
    struct op_host *host = ctx;
    if (host->node == NULL) return;
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->expired != NULL) module->expired(host, bucket, key);
    }
}

static bool on_marked(void *ctx)
{
    struct op_host *host = ctx;
    return host->node != NULL && exec_hooks.index_before_commit(host);
}

static void on_told(void *ctx, uint16_t from, struct bytes message)
{
    struct op_host *host = ctx;
    if (host->node == NULL) return;
    const struct module *module = message.size == 0 ? NULL : table.by_message[message.at[0]];
    if (module != NULL) module->message(host, from, message);
}

bool modules_emptying(struct op_host *host, uint16_t range, uint16_t bucket)
{
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->emptying != NULL && !module->emptying(host, range, bucket)) return false;
    }
    return true;
}

bool modules_flushing(struct op_host *host, uint16_t range, uint16_t bucket)
{
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->flushing != NULL && !module->flushing(host, range, bucket)) return false;
    }
    return true;
}

void modules_flushed(struct op_host *host)
{
    for (uint8_t i = 0; i < table.count; i++) {
        if (table.all[i]->flushed != NULL) table.all[i]->flushed(host);
    }
}

bool modules_may_regroup(struct op_host *host, uint16_t range, uint16_t bucket)
{
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->may_regroup != NULL && !module->may_regroup(host, range, bucket)) return false;
    }
    return true;
}

bool modules_is_restored(struct op_host *host, uint16_t range, uint16_t bucket)
{
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->is_restored != NULL && module->is_restored(host, range, bucket)) return true;
    }
    return false;
}

bool op_has_spread(const struct op_host *host)
{
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->has_spread != NULL && !module->has_spread(host)) return false;
    }
    return true;
}

static bool on_settled(void *ctx, uint16_t range)
{
    struct op_host *host = ctx;
    if (host->node == NULL) return false;
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->settled != NULL && !module->settled(host, range)) return false;
    }
    return true;
}

static bool on_gathered(void *ctx, uint16_t range, uint64_t backup)
{
    struct op_host *host = ctx;
    if (host->node == NULL) return false;
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->gathered != NULL && !module->gathered(host, range, backup)) return false;
    }
    return true;
}

static enum err on_export_record(struct bytes key, struct bytes stored, struct buffer *out)
{
    for (uint8_t i = 0; i < table.count; i++) {
        const struct module *module = table.all[i];
        if (module->export_record != NULL) return module->export_record(key, stored, out);
    }
    return OK;
}

static enum node_lock on_decode_lock(struct bytes record, uint16_t bucket)
{
    for (uint8_t i = table.count; i-- > 0;) {
        const struct module *module = table.all[i];
        if (module->decode_lock != NULL) return module->decode_lock(record, bucket);
    }
    return NODE_UNLOCKED;
}

void op_configure_node(struct op_host *host, struct node_config *config)
{
    config->ctx = host;
    config->due = on_due;
    config->expired = on_expired;
    config->marked = on_marked;
    config->told = on_told;
    config->ending = on_ending;
    config->settled = on_settled;
    config->gathered = on_gathered;
    config->export_record = on_export_record;
    config->decode_lock = on_decode_lock;
}

void op_close(struct op_host *host)
{
    waiters_close(host);
    for (uint8_t i = 0; i < table.count && table.closing_order[i] != NULL; i++) {
        table.closing_order[i]->close(host);
    }
    ASSERT(host->waiters.count == 0 && host->blocks.count == 0);
    read_phases_close(host);
    for (size_t i = 0; i < sizeof host->scratch / sizeof *host->scratch; i++) {
        free(host->scratch[i].spare_work);
        free(host->scratch[i].spare_search[0]);
        free(host->scratch[i].spare_search[1]);
        host->scratch[i] = (union host_scratch){0};
    }
}
