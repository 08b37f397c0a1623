#ifndef EXEC_DISPATCH_BLOCK_H
#define EXEC_DISPATCH_BLOCK_H

#include "exec/call/wait.h"
#include "exec/wire/wire.h"

/* Clients that are blocked on keys (exec/call/wait.h). The command is an RPC that is parked at the leader of its keys,
 * on this node or another. The client's node runs the timeout. */

/* Returns whether the call's command, or the one that it wraps, may block, and its client can be blocked. */
bool block_concerns(const struct call *call);
/* Blocks the client, and sends the command to the leader of call->range. A command that has already run here and called
 * call_wait() continues that wait. */
void block_start(struct call *call);

/* For a command that must be submitted again. If it is a blocking one, block_unblock() finds it from now on. With
 * RETRY_LAYOUT its timeout begins now, and block_end() can abandon it. The timeout cannot end the wait yet, because the
 * keys may have elements. */
void block_defer(const struct call *call, enum retry_reason reason);

enum block_end {
    BLOCK_TIMES_OUT, /* the command gives its empty reply */
    BLOCK_FAILS, /* the reply is the error UNBLOCKED */
    BLOCK_FORBIDDEN, /* the reply says that the client has lost a permission */
    BLOCK_ABANDONED, /* no reply: the client disconnects */
};
/* Ends the client's wait; it is unblocked a moment later. If the command was served meanwhile, it still gets that
 * reply. False: the client is not blocked on keys. */
bool block_end(struct op_client *client, enum block_end how);
/* For CLIENT UNBLOCK: ends any blocking command, also one that has not reached its leader. False: there is none. */
bool block_unblock(struct op_client *client, bool fails);
/* Returns whether CLIENT LIST shows the client as blocked. One that only waits for another node's reply is not. */
bool block_is_shown(const struct op_client *client);
bool block_waits(const struct op_client *client);
/* Returns whether the client's blocking command may be waiting for a long command. block_end() can then end it even
 * before the leader has looked at its keys. */
bool block_is_delayed(const struct op_client *client);
/* Returns the number of this node's clients that are blocked on keys, or in WAIT. */
uint64_t block_count(const struct op_host *host);
/* The distinct keys that this node's clients are blocked on; too few if there is no memory. Takes time for each. */
struct blocking_keys {
    uint64_t all;
    uint64_t of_groups; /* with an XREADGROUP, which also ends when the key is deleted */
};
struct blocking_keys block_count_keys(struct op_host *host);

/* ---- at the leader of the keys ---- */

/* The header of a FORWARD_WAIT, before its arguments. */
struct block_head {
    int dialect;
    uint16_t bucket;
    uint64_t arrival; /* 0: the command has not blocked yet */
    uint64_t timeout_ms;
    uint64_t author; /* origin client id: op_client.author */
};
struct block_head block_get_head(struct codec_reader *reader);
/* Parks the RPC of a command that has called call_wait(), or replies with an error. The requester gets the body to send
 * from now on, which begins with the same `envelope`: FORWARD_STATS, FORWARD_AS_USER, both or nothing. */
void block_stay(struct op_host *host, struct node_execution *execution, struct bytes envelope,
    struct block_head head, uint32_t argc, const struct call_wait *wait);

#endif
