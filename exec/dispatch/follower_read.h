#ifndef EXEC_DISPATCH_FOLLOWER_READ_H
#define EXEC_DISPATCH_FOLLOWER_READ_H

#include "cluster/node/read/read_index.h"
#include "exec/call/plan.h"
#include "resp/resp_queue.h"

/* Linearizable reads on the client's own node, whichever node leads the keys
 * (docs/decisions/0095-followers-serve-reads.md). The command waits in its client's queue for a ReadIndex round, and
 * then runs tentatively (base/tentative_read.h). One round serves all the input that the client had sent before it. */

/* For a client's command or EXEC whose keys are in call->range, or with 0 in several ranges. Returns
 * PLAN_RUN_FOLLOWER, PLAN_WAIT, or PLAN_PASS if the leader has to run it. */
struct plan follower_read_plan(struct call *call);
/* Returns whether follower_read_plan() would give PLAN_RUN_FOLLOWER now. Both set call->now_ms then. */
bool follower_read_is_ready(struct call *call);
/* Carries out PLAN_RUN_FOLLOWER. With RETRY_LEADER the command has given up, and the next plan forwards it. */
void follower_read_run(struct call *call);

/* Returns whether the first command of the queue will probably wait for a new round. */
static inline bool follower_read_will_wait(
    const struct op_client *client, const struct resp_queue *queue)
{
    return client->read_index.round != 0 &&
        resp_queue_first_end(queue) > client->read_index.input_end;
}

/* Returns whether submitting the client's command again is pointless, because its round is still under way. */
static inline bool follower_read_waits(const struct op_client *client)
{
    const struct client_read_index *noted = &client->read_index;
    if (client->retry != RETRY_READ_INDEX) return false;
    return node_read_index(client->host->node, noted->range, noted->round) == READ_INDEX_AWAITED ||
        (noted->spans_ranges && node_read_round_is_open(client->host->node, noted->round));
}

#endif
