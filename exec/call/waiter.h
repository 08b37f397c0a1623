#ifndef EXEC_CALL_WAITER_H
#define EXEC_CALL_WAITER_H

#include "exec/call/call.h"
#include "exec/call/rpc.h"

/* A waiter is a pending operation of a client or of the node itself. It may wait for another node's reply, a lease, the
 * end of a job or an update of a bucket.
 *
 * A waiter ends in one place, waiter_end(): when its owner is done with it, when its client disconnects, or when the
 * node closes. It may sleep until a deadline, or until the node has applied what it awaits. */

struct acl_user;
struct waiter;

struct waiter_kind {
    /* Cancels the work in flight, and frees the waiter's resources. Writes no reply. */
    void (*end)(struct waiter *waiter);
    /* Continues after waiter_sleep(); called from waiters_turn(). Only for kinds that sleep. */
    void (*wake)(struct waiter *waiter);
    /* The client's permissions have changed from `before`; only rights_review() calls this. The callback must not end
     * another waiter of any client. NULL: the waiter is short-lived, or `is_long` covers it. */
    void (*review)(struct waiter *waiter, const struct acl_user *before);
    /* CLIENT UNBLOCK ends the wait in a later turn: as its timeout would, or with UNBLOCKED_TEXT. NULL: it cannot. */
    void (*unblock)(struct waiter *waiter, bool fails);
    /* Returns the memory that counts against its client; NULL: little. */
    size_t (*bytes)(const struct waiter *waiter);
    /* The wait may last for hours. It is not completed for a client that has half-closed its connection, and
     * waiter_block() keeps the command so that rights_review() can check it again. */
    bool is_long;
    bool may_have_written; /* ending the waiter early leaves the outcome of its command unknown */
    /* The waiter keeps what a command needs while that is submitted again and again; client_end_command() ends it.
     * end() must not end another waiter of the client. */
    bool per_command;
};

/* A copy of the command that a long waiter serves; one allocation. */
struct waiting_command {
    const struct command *command;
    struct answer_failure failure; /* set by waiter_abort() */
    size_t size;
    uint32_t argc;
    struct bytes argv[];
};

/* The first member of its owner's struct. A zeroed waiter counts as ended. */
struct waiter {
    const struct waiter_kind *kind;
    struct op_host *host;
    struct op_client *client; /* NULL: the node itself waits */
    struct list_link of_host, of_client, asleep;
    uint64_t deadline_ns; /* while it sleeps */
    uint64_t awaits;
    struct rpc *rpc; /* the last one of waiter_rpc(); NULL: none */
    struct waiting_command *command; /* NULL: not `is_long`, or not blocking its client yet */
    size_t answer_at; /* where the reply begins; set by waiter_call() */
    bool allocated;
};

/* Events of applied entries that wake a waiter. AWAITS_TABLE is a change of the table of members and buckets. */
enum { AWAITS_NOTHING, AWAITS_TABLE };

/* Begins a waiter that is embedded in its owner. */
void waiter_add(struct waiter *waiter, const struct waiter_kind *kind, struct op_host *host,
    struct op_client *client);
/* Returns a zeroed struct of `size` bytes that begins with its waiter, and is freed with it. NULL: no memory. */
void *waiter_new(
    const struct waiter_kind *kind, size_t size, struct op_host *host, struct op_client *client);
void waiter_end(struct waiter *waiter);
/* As rpc_start(), for an RPC in the waiter's own struct. The callback gets the waiter as `ctx`. The RPC is cancelled
 * when the waiter ends. */
enum err waiter_rpc(struct waiter *waiter, struct rpc *rpc, struct rpc_options options,
    struct buffer *body) MUST_CHECK;
/* Schedules one call of kind->wake(): when the turn's time reaches the deadline, or the event `awaits` happens. */
void waiter_sleep(struct waiter *waiter, uint64_t deadline_ns, uint64_t awaits);

/* Returns the client's oldest waiter of a kind, as its struct; NULL: it has none. */
static inline void *waiter_find(const struct op_client *client, const struct waiter_kind *kind)
{
    LIST_EACH (&client->waiters, struct waiter, of_client, waiter) {
        if (waiter->kind == kind) return waiter;
    }
    return NULL;
}

/* ---- a command that blocks its client ---- */

/* Blocks the client if `started`. Otherwise the waiter (NULL) or its work could not be allocated: ends the waiter, and
 * replies with an out-of-memory error. */
void waiter_block(struct call *call, void *waiter, bool started);
/* Returns a call for writing the reply. waiter_finish() then delivers it, ends the waiter and resumes the client. */
struct call waiter_call(struct waiter *waiter);
void waiter_finish(struct waiter *waiter);
/* Replies with an error and calls waiter_finish(). A NULL `failure` means out of memory. */
void waiter_fail(struct waiter *waiter, const struct answer_failure *failure);
/* Calls waiter_fail() unless `failure` is NULL, and returns whether it did. */
static inline bool waiter_fail_if(struct waiter *waiter, const struct answer_failure *failure)
{
    if (failure != NULL) waiter_fail(waiter, failure);
    return failure != NULL;
}
/* For a waiter with a `command`: cancels its work now, and replies with the error in the next waiters_turn(). Unlike
 * waiter_fail(), this runs no further command of the client. */
void waiter_abort(struct waiter *waiter, const struct answer_failure *failure);
/* A waiter_kind.unblock for a waiter with a `command` whose timeout replies null. */
void waiter_unblock_with_null(struct waiter *waiter, bool fails);
#define UNBLOCKED_TEXT "client unblocked via CLIENT UNBLOCK"

/* Delivers the reply that begins at `before`, which was not written by a command that ran on this node. */
void client_relay(struct op_client *client, size_t before);
/* Stops the client's commands. Only one waiter at a time blocks a client, and it calls client_unblock(). */
void client_block(struct op_client *client);
/* Resumes a blocked client. */
void client_unblock(struct op_client *client);

/* ---- all waiters of a client or a node ---- */

size_t client_waiter_bytes(const struct op_client *client);
/* Returns whether one of the client's waiters is `is_long`. */
bool client_waits_long(const struct op_client *client);
void client_end_waiters(struct op_client *client);
/* Ends the `per_command` waiters. Call it when the client's command has its reply or was abandoned. */
void client_end_command(struct op_client *client);
/* Wakes the waiters that are due. Call it in every turn. */
void waiters_turn(struct op_host *host);
extern struct module timer_module;
/* Ends all waiters, and marks their clients as `closing`. */
void waiters_close(struct op_host *host);

#endif
