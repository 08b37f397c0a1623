#include "cluster/node/tuning.h"

#include "cluster/node/node_internal.h"

void node_set_deadline(struct node *node, uint32_t deadline_ms)
{
    node->config.deadline_ms = node->host.config.deadline_ms = deadline_ms;
}

void node_set_replace_after(struct node *node, uint32_t seconds)
{
    node->config.replace_after_s = seconds;
}

void node_set_follows_clients(struct node *node, bool follows)
{
    node->config.follows_clients = follows;
}

void node_set_txn_limit(struct node *node, size_t bytes)
{
    node->config.txn_bytes_max = bytes;
}
