#include "cluster/node/node_internal.h"

/* The node's time, which decides expiry and stamps its proposals. */

int64_t node_now_ms(const struct node *node)
{
    return tentative_read.is_running ? tentative_read.now_ms : node->now_ms;
}

void node_hear_time(struct node *node, int64_t time_ms)
{
    hybrid_clock_heard(&node->host.clock, time_ms);
    node->now_ms = hybrid_clock_ms(&node->host.clock);
}
