#ifndef MODULES_QUOTA_QUOTA_H
#define MODULES_QUOTA_QUOTA_H

#include "exec/call/call.h"
#include "exec/call/module.h"
#include "modules/quota/ledger/heat.h"

/* Enforces the quotas of buckets (docs/QUOTAS.md).
 *
 * A command is checked after it has run, by what it has added. It is kept, or rolled back and refused, or rolled back
 * and run again once other leaders know of this one's growth. Evictions follow its transaction.
 *
 * Unless marked "any host", a function needs a host whose `quotas` is not NULL. */

/* What the module keeps in any host, beside op_host.quotas. */
struct quota_host {
    uint64_t table_seen; /* node_table_version() when the buckets' quotas were last read */
    uint64_t tidy_ns; /* when node_use_tidy() is due */
    uint64_t keys_evicted;
};
extern struct module quota_module;
static inline struct quota_host *quota_host(const struct op_host *host)
{
    return &MODULE_STATE(host, quota_module, struct quota_host);
}

struct quota_mark {
    struct node_savepoint node;
    size_t outbox, answer;
    uint64_t keys_found;
    bool judged;
    bool frees; /* it wraps a command that is never refused */
};

/* Call before a command runs, and after its collections are closed. */
void quota_before(struct call *call, struct quota_mark *mark_out);
void quota_after(struct call *call, const struct quota_mark *mark);
/* Calls run() between these two. */
void quota_run(struct call *call, void (*run)(struct call *call));
/* For a transaction, which cannot restart: returns whether this queued command need not wait for its quota. If it must,
 * the host is woken later. */
bool quota_is_open(struct op_host *host, const struct queued_command *queued);
/* Any host: returns whether the RPC's evaluation was abandoned to wait for a quota, and must be repeated. */
bool quota_is_awaited(const struct node_execution *execution);
void quota_tend_due(struct op_host *host);
/* Any host, when a transaction of commands has ended: evicts, and updates other leaders. */
static inline void quota_tend(struct op_host *host)
{
    if (host->quotas != NULL) quota_tend_due(host);
}

/* As struct exec_hooks describes them. */
const char *quota_refusal(const struct op_host *host);
void quota_note_garbage(struct op_host *host, uint16_t bucket, uint16_t range, struct bytes chore);
bool quota_has_room(struct op_host *host, uint16_t bucket, size_t bytes);

/* The turn() of quota_module. The host need not have a quota. */
void quota_turn(struct op_host *host);

/* For tests; any host, between transactions. Returns how the bucket's ledger is wrong; NULL: it is not. */
const char *quota_check(struct op_host *host, uint16_t bucket);

struct quota_figures {
    struct bucket_quota quota;
    struct quota_amount use; /* in the cluster, a moment ago; 0 if the quota does not limit */
    uint64_t refusals, evictions; /* by this node */
};
/* Any host, any bucket. */
struct quota_figures quota_figures(struct op_host *host, uint16_t bucket);
/* Any host: gets the LRU/LFU data of a key of the call, without counting a use. False: its bucket does not evict. */
bool quota_key_use(struct call *call, struct bytes key, struct heat_use *use_out);

#endif
