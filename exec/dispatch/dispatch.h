#ifndef EXEC_DISPATCH_DISPATCH_H
#define EXEC_DISPATCH_DISPATCH_H

#include "exec/call/mode.h"
#include "exec/call/plan.h"

/* The dispatcher decides what happens to a command, wherever it comes from: run it here, forward it, scatter it, wait
 * or refuse. It runs nothing and writes no reply. exec/dispatch/route.c carries out the plans for clients of RESP and
 * HTTP, exec/dispatch/execute.c those for other nodes, and the Lua module those for scripts. */

enum origin_kind {
    FROM_CLIENT, /* a client of this node with nothing in flight */
    FROM_PIPELINE, /* a client with commands in flight: only PLAN_PIPELINE and PLAN_COORDINATE may follow them */
    FROM_PEER, /* an RPC to the leader of call->range */
    FROM_SCRIPT, /* redis.call() */
};

struct origin {
    enum origin_kind kind;
    size_t bytes; /* WAL space that is needed in addition to call->size */

    /* FROM_PEER */
    /* FORWARD_NEW_KEY: the plan is PLAN_FORWARD if the key's lease was granted before. */
    bool only_new;
    /* Set by dispatch() if the RPC needs `lease`; the caller releases the lease after the run. */
    const struct mode *leased;
    struct key_lease lease;

    /* FROM_SCRIPT */
    struct call *script; /* dispatch() sets its range at the first key, if it has none */
    bool read_only; /* by the script's command or flags */
    bool on_replica; /* the script may write, but has to start again at the leader then */
    uint16_t first_range; /* of its first key, where that does not bind the script */
    uint16_t spread_range; /* first_range as it would be if the bucket were spread */
    bool has_crossed; /* the script has left spread_range */
    bool probes; /* the run only looks for the script's first key */
};

static inline bool origin_is_client(const struct origin *origin)
{
    return origin->kind == FROM_CLIENT || origin->kind == FROM_PIPELINE;
}

/* Returns the plan for call->command, which is resolved. Sets call->range, and for a directory bucket call->mode,
 * call->place and call->epoch. With PLAN_WAIT the client may be blocked, or the RPC may await an event. */
struct plan dispatch(struct call *call, struct origin *origin);
/* Returns the next plan for a client's script that has stopped because it has to start again in call->range. */
struct plan dispatch_restart(struct call *call, bool allows_stale);
/* The part of dispatch() that checks a bucket named in an RPC. `of_names`: the keys are job names or the like, which
 * are not stored in the bucket's range. */
struct plan dispatch_check_bucket(
    const struct node *node, struct node_execution *execution, uint16_t bucket, bool of_names);
/* The part of dispatch_check_bucket() that checks that the bucket (or NODE_ALL_BUCKETS) is open, and has the layout by
 * which the RPC's origin chose the range. */
struct plan dispatch_check_layout(
    const struct node *node, struct node_execution *execution, uint16_t bucket);

/* The part of dispatch() that calls command_hooks.prepare() for the command, or for those of an EXEC. */
struct plan dispatch_prepare(struct call *call);

/* ---- where a command runs (exec/dispatch/locate.c); for dispatch() ---- */

/* `mode` is that of the bucket whose keys the call uses. */
struct plan locate(struct call *call, struct origin *origin, const struct mode *mode);
/* For a client's command whose keys are in call->range. */
struct plan locate_in_range(struct call *call, bool allows_stale);
/* Returns whether a READONLY client's command runs on this node's replica of call->range. */
bool locate_takes_stale(const struct call *call);
/* Returns the one range of the keys of a client's command or EXEC; 0: there is none. */
uint16_t locate_range(const struct call *call);

#endif
