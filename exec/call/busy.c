#include "exec/call/busy.h"

#include "base/check.h"
#include "cluster/node/keepalive.h"

bool call_goes_on(const struct call *call)
{
    struct op_host *host = call->host;
    const struct command *script = host->busy.script;
    const char *name = call->scripts_ns != NULL ? "exec" : call->command->name;
    ASSERT(!host->busy.is_serving);
    if (in_read_phase())
        return op_clock_ns(host) < host_scratch(host)->due_ns || !read_phase_gives_up();
    if (!node_command_goes_on(call->node, script != NULL ? script->name : name, script != NULL))
        return true;
    host->busy.has_begun = true;
    if (host->pool != NULL && pool_held(host->pool) > host->busy.most_held)
        host->busy.most_held = pool_held(host->pool);
    if (host->busy.serve != NULL && host->busy.polls == 0) {
        host->busy.is_serving = true;
        host->busy.serve(host->ctx);
        host->busy.is_serving = false;
    }
    return script == NULL || !node_script_is_killed(call->node);
}

void host_end_busy_now(struct op_host *host)
{
    ASSERT(!host->busy.is_serving);
    host->busy.has_begun = false;
    host->busy.most_held = 0;
    node_command_ended(host->node);
    if (host->busy.ended != NULL) host->busy.ended(host->ctx);
    host->wake(host->ctx);
}

bool host_leader_is_busy(const struct op_host *host, uint16_t bucket)
{
    const struct node *node = host->node;
    uint16_t range = host->busy_threshold_ms == 0 ? 0 : node_bucket_range(node, bucket);
    uint16_t leader = range == 0 ? 0 : node_range_leader(node, range);
    if (leader == 0 || leader == node_number(node)) return false;
    const struct long_command *command = node_long_command(node, leader);
    return command != NULL && command->ms >= host->busy_threshold_ms &&
        command->killed != command->number;
}
