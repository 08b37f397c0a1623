#ifndef EXEC_CALL_PLAN_H
#define EXEC_CALL_PLAN_H

#include "exec/call/call.h"

/* A plan says what is to be done with a command. dispatch() (exec/dispatch/dispatch.h) returns one, and so does each
 * check that it makes. The caller carries the plan out. */

enum plan_action {
    PLAN_PASS, /* a check has no objection, and the next one decides; dispatch() never returns this */

    /* The command runs on this node: */
    PLAN_RUN, /* as the leader of its keys, or it has none */
    PLAN_RUN_STALE, /* on this node's replica, for a READONLY client */
    PLAN_RUN_FOLLOWER, /* on this node's replica, which has applied a read index that came after the command */
    PLAN_RUN_OR_BLOCK, /* as PLAN_RUN; if the command finds nothing, PLAN_BLOCK follows */

    PLAN_QUEUE, /* append it to the client's MULTI */
    PLAN_SCATTER, /* it is about all keys, and asks every range */

    /* The command goes to the leader of call->range: */
    PLAN_PIPELINE, /* in a batch with the client's other commands; range 0: split over several ranges */
    PLAN_FORWARD, /* in an RPC of its own, while the client is blocked */
    PLAN_BLOCK, /* in an RPC that the leader parks until one of the keys is written */

    PLAN_COORDINATE, /* its bucket has no leaders: the mode's coordinator runs it */
    PLAN_DELEGATE, /* a module runs it */
    PLAN_WAIT, /* nothing has happened: dispatch the command again later */
    PLAN_REFUSE, /* reply with an error */
};

static inline bool plan_runs_here(enum plan_action action)
{
    return action >= PLAN_RUN && action <= PLAN_RUN_OR_BLOCK;
}

/* Small enough to be returned in registers. */
struct plan {
    enum plan_action action;
    enum answer_error error; /* PLAN_REFUSE */
    union {
        const char *text; /* PLAN_REFUSE: valid until the host's next plan_refusef() */
        uint16_t home; /* PLAN_FORWARD: a range to try first, as mode_leases.route() says; or 0 */
        enum retry_reason reason; /* PLAN_WAIT */
        /* PLAN_DELEGATE: blocks the client until its reply. False: it has written an error instead. */
        bool (*start)(struct call *call);
    };
};

/* Returns the result of a check from the calling function, unless it is PLAN_PASS. */
#define PLAN_TRY(check)                                                                            \
    do {                                                                                           \
        struct plan checked_ = (check);                                                            \
        if (checked_.action != PLAN_PASS) return checked_;                                         \
    } while (0)

static inline struct plan plan_of(enum plan_action action)
{
    return (struct plan){.action = action};
}

static inline struct plan plan_wait(enum retry_reason reason)
{
    return (struct plan){.action = PLAN_WAIT, .reason = reason};
}

static inline struct plan plan_wait_if(bool waits, enum retry_reason reason)
{
    return waits ? plan_wait(reason) : plan_of(PLAN_PASS);
}

static inline struct plan plan_refuse(enum answer_error error, const char *text)
{
    return (struct plan){.action = PLAN_REFUSE, .error = error, .text = text};
}

/* Returns a refusal with a formatted text, which may quote an earlier refusal. */
struct plan plan_refusef(const struct call *call, enum answer_error error, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Returns the refusal; for EXEC, as an EXECABORT that quotes it. */
struct plan plan_abort_exec(const struct call *call, struct plan refusal);
/* For a command that depends on the cluster version, which a node that has just started does not know. Returns
 * PLAN_WAIT for as long as an RPC may take, and a refusal after that. */
struct plan plan_await_level(const struct call *call);
/* Returns PLAN_WAIT for a command whose bucket is closed or being gathered. An RPC is evaluated again when a layout
 * changes, and goes back to its origin before its deadline. */
struct plan plan_await_layout(const struct call *call);
/* Returns PLAN_PASS for an open bucket. For a closed one the command waits, as long as an RPC may take. */
struct plan plan_for_access(const struct call *call, enum node_access access);
/* Refuses what the lock of a migration forbids to clients. */
struct plan plan_for_lock(struct node *node, uint16_t bucket, bool writes);
/* Refuses the use of a half restored bucket. A flush passes if it covers all of the restore, which it abandons. */
struct plan plan_for_restore(struct op_host *host, uint16_t range, uint16_t bucket, bool flushes);
/* Both checks, for a command that writes to a bucket among its arguments. */
struct plan plan_for_other_bucket(const struct call *call, uint16_t bucket);
/* For a command that needs keys of several ranges, in its own bucket and `other`: as exec_hooks.gather(). */
struct plan plan_gather(struct call *call, uint16_t other, const char *refusal);
/* Returns CROSSSLOT for a command whose keys were in one range when it was routed. */
struct plan plan_refuse_spread(const struct call *call);
/* For a check that a running command makes. False: it has replied with an error, or is to run again. */
bool call_passes(struct call *call, struct plan plan);

#endif
