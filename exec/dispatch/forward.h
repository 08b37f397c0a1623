#ifndef EXEC_DISPATCH_FORWARD_H
#define EXEC_DISPATCH_FORWARD_H

#include "cluster/node/level.h"
#include "exec/call/call.h"
#include "exec/call/rpc.h"
#include "exec/wire/wire.h"

/* Transactions whose range another node leads, and what answers from other nodes have in common.
 *
 * Asking: the client is blocked, the request goes to whoever leads the range (node_request_start()), and its answer is
 * given when it comes. The node sends it again if need be; who asks is told if the outcome is not known even so. */

/* Carries out PLAN_FORWARD for EXEC, WATCH or a single command: blocks the client, sends the RPC to the leader of
 * call->range, and replies later. `home` is plan.home. */
void forward_start(struct call *call, uint16_t home);

/* In the reply to an EXEC or a batch, each command's reply follows its size. Begins one, and returns its offset. */
size_t forward_begin_frame(struct buffer *reply);
void forward_end_frame(struct buffer *reply, size_t frame);

/* Returns the forward_command_flags of the call's command. */
static inline uint16_t forward_flags(const struct call *call)
{
    bool is_direct = call->client->direct && node_level(call->node) >= LEVEL_REGROUP;
    bool no_touch = call->client->no_touch && node_level(call->node) >= LEVEL_ONE_REDIS;
    bool has_old_fields =
        call->client->refuses_new_fields && node_level(call->node) >= LEVEL_ONE_REDIS;
    return (is_direct ? FORWARD_DIRECT : 0) | (call->overtaken ? FORWARD_OVERTAKEN : 0) |
        (call->is_part ? FORWARD_PART : 0) | (no_touch ? FORWARD_NO_TOUCH : 0) |
        (has_old_fields ? FORWARD_OLD_FIELDS : 0);
}

/* Gives an answer as another node has written it, or an error if it cannot be one. */
void forward_take_answer(struct answer *answer, struct bytes written);

/* After NODE_MOVED: returns the present range of a forwarded command, whose arguments `reader` is at; `before` if its
 * keys have no single one. */
uint16_t forward_new_range(
    struct node *node, uint16_t bucket, struct codec_reader *reader, uint16_t before);

#endif
