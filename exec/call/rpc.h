#ifndef EXEC_CALL_RPC_H
#define EXEC_CALL_RPC_H

#include "cluster/node/rpc/request.h"
#include "exec/call/host.h"
#include "exec/wire/wire.h"

/* An RPC to the leader of a range, on this node or another: start, cancel, and the error for each way to fail.
 *
 * The node finds the leader and retries until the deadline (node_request_start()). An RPC that a waiter waits for is
 * started with waiter_rpc(), and is cancelled when the waiter ends. */

/* What the node may do when the leader changes before it has replied. */
enum rpc_retry {
    RPC_IDEMPOTENT, /* send the request again: a read, or a write that may run twice */
    RPC_DEDUPLICATED, /* send it again; the leader calls node_remember(), so the write runs once */
    RPC_NO_RETRY, /* report NODE_UNKNOWN */
};

/* Valid during the callback. */
struct rpc_reply {
    struct rpc *rpc;
    enum node_outcome outcome;
    struct codec_reader reader; /* over the leader's reply; empty unless NODE_REPLIED */
    struct answer_failure failure; /* storage for rpc_failure() */
};

/* The callback may free the RPC, or start it again. */
typedef void rpc_done(void *ctx, struct rpc_reply *reply);

struct rpc_options {
    uint16_t range;
    enum rpc_retry retry;
    rpc_done *done; /* called in a later turn, never from rpc_start() */
    void *ctx;
    struct op_client *client; /* that gets the reply, and counts its memory; NULL: none */
    /* As in struct node_request. */
    bool copy;
    uint32_t generations_old, layouts_old;
    void (*stays)(struct node_request *request);
};

/* Embedded in its owner. A zeroed RPC is idle. */
struct rpc {
    struct node_request request;
    struct node *node;
    struct op_client *client;
    rpc_done *done;
    bool is_counted; /* its owner has counted the command, so the leader's statistics are dropped */
    bool may_publish; /* set by its owner */
    bool active; /* started, and neither completed nor cancelled */
};

/* Starts an idle RPC, and takes the memory of `body` even on failure. ERR_NOMEM, also if `body` has failed;
 * ERR_TOO_LARGE; ERR_FULL, only with `stays`. */
enum err rpc_start(struct rpc *rpc, struct op_host *host, struct rpc_options options,
    struct buffer *body) MUST_CHECK;
/* The callback will not be called; the leader may still run the request. Does nothing to an idle RPC. */
void rpc_cancel(struct rpc *rpc);

/* Returns whether the reply to a client's read must be refused, for lack of memory on this node. */
bool rpc_reply_is_too_long(const struct rpc_reply *reply);

/* For a reply that begins with an enum forward_result: reads that byte. Returns NULL for FORWARD_DONE; else the
 * leader's error, or the error for a missing reply. */
const struct answer_failure *rpc_failure(struct rpc_reply *reply);
/* Like rpc_failure(), with the caller's texts for NODE_UNKNOWN and NODE_UNAVAILABLE. If `unknown` is NULL, both
 * outcomes are ANSWER_UNAVAILABLE. */
const struct answer_failure *rpc_failure_saying(
    struct rpc_reply *reply, const char *unknown, const char *unavailable);

/* The error of an outcome that is not NODE_REPLIED, or of a request that could not be started. */
enum answer_error rpc_outcome_error(enum node_outcome outcome, bool writes, const char **text_out);
enum answer_error rpc_start_error(enum err err, const char **text_out);

#endif
