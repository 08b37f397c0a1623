#ifndef CLUSTER_OP_FORWARD_H
#define CLUSTER_OP_FORWARD_H

#include "cluster/codec/wire.h"
#include "cluster/op/host.h"

/* Transactions whose range another node leads, and what answers from other nodes have in common.
 *
 * Asking: the client is blocked, the request goes to whoever leads the range (node_request_start()), and its answer is
 * given when it comes. Nothing is ever sent again from here: who asks is told if an outcome is not known. */

/* Each blocks call->client and answers it later; call->range says where. Single commands are for cluster/op/pipeline.h,
 * unless their keys are in a directory bucket. */
void forward_exec(struct call *call);
/* is_new: the vertex knows nothing of the key. If nobody does, the command is run where the key is at home. */
void forward_command(struct call *call, bool is_new);
void forward_watch(struct call *call);
/* Memory of what the client has others do. */
size_t forward_bytes(const struct op_client *client);
/* Nobody waits for the answer any more. Frees what the client had. */
void forward_cancel(struct op_client *client);

/* The client's answer that begins at `before` came from elsewhere and is complete. */
void forward_answered(struct op_client *client, size_t before);
/* The same as the end of whatever blocked the client (cluster/op/scatter.h too). */
void forward_finish(struct op_client *client, size_t before);
/* Gives an answer as another node has written it, or an error if it cannot be one. */
void forward_take_answer(struct answer *answer, struct bytes written);
/* The error of an outcome that is not NODE_REPLIED, or of a request that could not be started. */
enum answer_error forward_outcome_error(
    enum node_outcome outcome, bool writes, const char **text_out);
enum answer_error forward_start_error(enum err err, const char **text_out);

#endif
