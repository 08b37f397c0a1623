#ifndef CLUSTER_OP_FORWARD_H
#define CLUSTER_OP_FORWARD_H

#include "cluster/call/call.h"
#include "cluster/call/rpc.h"
#include "cluster/codec/wire.h"

/* Transactions whose range another node leads, and what answers from other nodes have in common.
 *
 * Asking: the client is blocked, the request goes to whoever leads the range (node_request_start()), and its answer is
 * given when it comes. The node sends it again if need be; who asks is told if the outcome is not known even so. */

/* Each blocks call->client and answers it later; call->range says where. Single commands are for cluster/op/pipeline.h,
 * unless they are versioned, or their keys are in a directory bucket. */
void forward_exec(struct call *call);
/* is_new: the vertex knows nothing of the key. If nobody does, the command is run where the key is at home. */
void forward_command(struct call *call, bool is_new);
void forward_watch(struct call *call);

/* Gives an answer as another node has written it, or an error if it cannot be one. */
void forward_take_answer(struct answer *answer, struct bytes written);

#endif
