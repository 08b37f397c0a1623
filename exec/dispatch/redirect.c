#include "exec/dispatch/redirect.h"

#include "exec/call/client.h"

/* What this node has, however old, is good enough for the command. */
static bool redirect_may_be_stale(const struct call *call)
{
    return call->client->takes_stale && command_has(call->command, COMMAND_READ) &&
        node_has_bucket(call->node, call->range, call->bucket);
}

struct plan redirect_command(const struct call *call)
{
    const struct op_client *client = call->client;
    struct key_list keys;
    char place[CLIENT_PLACE_MAX];
    if (!client->direct || call->range == 0 || node_serves(call->node, call->range))
        return plan_of(PLAN_PASS);
    /* where keys do not go by their slots, it would learn something wrong about a slot */
    if (redirect_may_be_stale(call) || node_bucket_range(call->node, call->bucket) != 0)
        return plan_of(PLAN_PASS);
    uint16_t leader = node_leader_elsewhere(call->node, call->range);
    bool moved = leader != 0 && command_keys(call->command, call->argc, call->argv, &keys) &&
        client->door->place(client, leader, key_list_at(&keys, 0), place);
    return moved ? plan_refusef(call, ANSWER_MOVED, "%s", place) : plan_of(PLAN_PASS);
}

struct plan redirect_transaction(struct call *call)
{
    const struct op_client *client = call->client;
    bool begun = client->multi.count > 0 || client->watched != NULL;
    if (!client->direct || begun ||
        !command_range(
            call->node, call->bucket, call->command, call->argc, call->argv, &call->range))
        return plan_of(PLAN_PASS);
    return redirect_command(call);
}
