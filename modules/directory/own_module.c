#include "exec/call/module.h"
#include "exec/dispatch/execute.h"
#include "modules/directory/own.h"

/* Passes the node's events to modules/directory/own, the core of directory buckets. */

struct own *op_own(struct op_host *host)
{
    if (own_of(host) == NULL)
        MODULE_STATE(host, directory_module, struct own *) = own_new(host->node);
    return own_of(host);
}

static void on_turn(struct op_host *host)
{
    struct own *own = op_own(host);
    if (own != NULL) own_turn(own, op_turn_ns(host));
}

static void on_close(struct op_host *host)
{
    own_free(own_of(host));
    MODULE_STATE(host, directory_module, struct own *) = NULL;
}

static bool on_request(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    if (op_own(host) == NULL || execution->range == 0) return execution_malformed(execution);
    return own_execute(own_of(host), reader, execution);
}

static bool on_channel(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    if (op_own(host) == NULL || execution->range == 0) return execution_malformed(execution);
    return own_receive(own_of(host), reader, execution);
}

static void on_due(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key)
{
    if (op_own(host) != NULL) own_due(own_of(host), range, bucket, key);
}

struct module directory_module = {.turn = on_turn,
    .close = on_close,
    .requests = {[FORWARD_OWN] = on_request, [FORWARD_CHANNEL] = on_channel},
    .due = on_due,
    .due_first = NODE_VERTEX_BUCKETS,
    .due_last = NODE_HOME_BUCKETS + NODE_BUCKETS_MAX - 1};
