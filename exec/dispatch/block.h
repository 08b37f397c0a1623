#ifndef EXEC_DISPATCH_BLOCK_H
#define EXEC_DISPATCH_BLOCK_H

#include "exec/call/wait.h"
#include "exec/wire/wire.h"

/* Clients that are blocked by a command which waits for keys (exec/call/wait.h). The command is a request that stays
 * where its keys are led, here or elsewhere; its client's node keeps the time. */

/* The call's command, or the one that it wraps, may wait, and so can its client. */
bool block_concerns(const struct call *call);
/* Blocks the client, and has the command run where call->range is led; or, if it has been run here and waits, has it
 * go on with that. */
void block_start(struct call *call);

/* For a command that waits for its bucket's layout. If it is a blocking one, its timeout begins now, and block_end()
 * can abandon it. The timeout cannot end the wait yet, because the keys may have elements. */
void block_await_layout(const struct call *call);

enum block_end {
    BLOCK_TIMES_OUT, /* the answer is that there is nothing */
    BLOCK_FAILS, /* it is the error UNBLOCKED */
    BLOCK_FORBIDDEN, /* it is that the client has lost a right */
    BLOCK_ABANDONED, /* there is none: the client goes */
};
/* Ends the client's wait; it is unblocked a moment later. If the command has been served meanwhile, its answer is given
 * all the same. False: it does not wait for keys. */
bool block_end(struct op_client *client, enum block_end how);
bool block_waits(const struct op_client *client);
/* Clients of this node that wait for keys. */
uint64_t block_count(const struct op_host *host);

/* ---- where the keys are led ---- */

/* What a FORWARD_WAIT has before its arguments. */
struct block_head {
    int dialect;
    uint16_t bucket;
    uint64_t arrival; /* 0: it has not waited yet */
    uint64_t timeout_ms;
    uint64_t author; /* as op_client has it */
};
struct block_head block_get_head(struct codec_reader *reader);
/* Parks the RPC of a command that has called call_wait(), or replies with an error. The requester gets the body to send
 * from now on, which begins with the same `envelope`: the FORWARD_AS_USER, or nothing. */
void block_stay(struct op_host *host, struct node_execution *execution, struct bytes envelope,
    struct block_head head, uint32_t argc, const struct call_wait *wait);

#endif
