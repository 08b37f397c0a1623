#include "cluster/op/redirect.h"

#include "cluster/call/client.h"

bool redirect_may_be_stale(const struct call *call)
{
    return call->client->takes_stale && command_has(call->command, COMMAND_READ) &&
        node_has_bucket(call->node, call->range, call->bucket);
}

bool redirect_command(const struct call *call, char text_out[CLIENT_PLACE_MAX])
{
    const struct op_client *client = call->client;
    struct key_list keys;
    if (!client->direct || call->range == 0 || node_serves(call->node, call->range)) return false;
    /* where keys do not go by their slots, it would learn something wrong about a slot */
    if (redirect_may_be_stale(call) || node_bucket_range(call->node, call->bucket) != 0)
        return false;
    uint16_t leader = node_leader_elsewhere(call->node, call->range);
    return leader != 0 && command_keys(call->command, call->argc, call->argv, &keys) &&
        client->door->place(client, leader, key_list_at(&keys, 0), text_out);
}

bool redirect_transaction(struct call *call, char text_out[CLIENT_PLACE_MAX])
{
    const struct op_client *client = call->client;
    bool begun = client->queue_count > 0 || client->watched != NULL;
    if (!client->direct || begun) return false;
    return !node_alone(call->node) &&
        command_range(
            call->node, call->bucket, call->command, call->argc, call->argv, &call->range) &&
        redirect_command(call, text_out);
}
