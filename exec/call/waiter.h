#ifndef EXEC_CALL_WAITER_H
#define EXEC_CALL_WAITER_H

#include "exec/call/call.h"
#include "exec/call/rpc.h"

/* A waiter: the record of something that a client, or the node itself, waits for. A reply of another node, a right, a
 * job's end and news of a bucket are all waited for through one.
 *
 * A waiter ends in one place, waiter_end(): when its owner is done with it, when its client goes, or when the node
 * closes. It may sleep until a deadline, or until the node has applied what it awaits. */

struct acl_user;
struct waiter;

struct waiter_kind {
    /* Takes back what is under way, and frees what the waiter has. Answers nothing. */
    void (*end)(struct waiter *waiter);
    /* Goes on after waiter_sleep(), from waiters_turn(). Only for kinds that sleep. */
    void (*wake)(struct waiter *waiter);
    /* The client's permissions have changed from `before`; only rights_review() calls this. The callback must not end
     * another waiter of any client. NULL: the waiter is short-lived, or `is_long` covers it. */
    void (*review)(struct waiter *waiter, const struct acl_user *before);
    /* Returns the memory that counts against its client; NULL: little. */
    size_t (*bytes)(const struct waiter *waiter);
    /* The wait may last for hours. A client that has closed its side is not served to the end, and waiter_block() keeps
     * the command so that rights_review() can check it again. */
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

/* The first member of the struct that it stands for. Zero-initialised it is ended. */
struct waiter {
    const struct waiter_kind *kind;
    struct op_host *host;
    struct op_client *client; /* NULL: the node waits */
    struct list_link of_host, of_client, asleep;
    uint64_t deadline_ns; /* while it sleeps */
    uint64_t awaits;
    struct rpc *rpc; /* the last one of waiter_rpc(); NULL: none */
    struct waiting_command *command; /* NULL: not `is_long`, or not blocking its client yet */
    size_t answer_at; /* waiter_call()'s */
    bool allocated;
};

/* What applied entries wake: a change of the table of members and buckets. */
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
/* Has kind->wake() called once: when the turn's time has reached the deadline, or `awaits` has happened. */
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

/* Blocks the client, if the waiter is `started`. Else there was no memory, for it (NULL) or for what it starts: it is
 * ended, and the error answered. */
void waiter_block(struct call *call, void *waiter, bool started);
/* Returns a call to write the answer with, before waiter_finish() gives it, ends the waiter and resumes the client. */
struct call waiter_call(struct waiter *waiter);
void waiter_finish(struct waiter *waiter);
/* Does both for an error; NULL: out of memory. */
void waiter_fail(struct waiter *waiter, const struct answer_failure *failure);
/* Calls waiter_fail() unless `failure` is NULL, and returns whether it did. */
static inline bool waiter_fail_if(struct waiter *waiter, const struct answer_failure *failure)
{
    if (failure != NULL) waiter_fail(waiter, failure);
    return failure != NULL;
}
/* For a waiter with a `command`: cancels its work now, and answers with the error in the next waiters_turn(). Unlike
 * waiter_fail(), this runs no further command of the client. */
void waiter_abort(struct waiter *waiter, const struct answer_failure *failure);

/* Gives the client an answer, from `before` on, that did not come from a command run here. */
void client_relay(struct op_client *client, size_t before);
/* Stops the client's commands. Only one waiter at a time blocks a client, and it calls client_unblock(). */
void client_block(struct op_client *client);
/* Lets a blocked client go on. */
void client_unblock(struct op_client *client);

/* ---- all of a client, and of a node ---- */

size_t client_waiter_bytes(const struct op_client *client);
/* One of its waiters `is_long`. */
bool client_waits_long(const struct op_client *client);
void client_end_waiters(struct op_client *client);
/* The client's command has its reply, or was given up: ends the waiters that are `per_command`. */
void client_end_command(struct op_client *client);
/* Wakes those that are due; in every turn. */
void waiters_turn(struct op_host *host);
extern struct module timer_module;
/* Ends all. Their clients are `closing` then. */
void waiters_close(struct op_host *host);

#endif
