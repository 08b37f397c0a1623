#include "base/units.h"
#include "cluster/node/backup/backup.h"
#include "cluster/node/rpc/request_internal.h"

/* A node stalls while its loop does not run (a paused process, a long command), or while it waits for one WAL write or
 * for a checkpoint. That must not fail an RPC which the node sends to itself as the only voter of a range.
 *
 * Such an RPC still needs its deadline, which also ends a long poll or the wait for another client's lease. So only the
 * first part of each stall counts towards it.
 *
 * A pause is the part of a stall in which the loop does not run. Replies wait unread meanwhile, so a pause must not
 * fail this node's other RPCs either. */

enum { STALLS_PER_DEADLINE = 16 }; /* more than the WAL writes that one RPC waits for in a row */

static uint64_t extension_ns(
    const struct node *node, uint16_t range, uint64_t stall_ns, uint64_t pause_ns)
{
    return host_is_sole_voter(&node->host, range) ? stall_ns : pause_ns;
}

static void extend_items(
    const struct node *node, const struct list *items, uint64_t stall_ns, uint64_t pause_ns)
{
    LIST_EACH (items, struct execution_item, link, item) {
        if (item->origin == 0)
            item->deadline_ns += extension_ns(node, item->range, stall_ns, pause_ns);
    }
}

static void add_stall(struct node *node, uint64_t stall_ns, uint64_t pause_ns)
{
    ASSERT(pause_ns <= stall_ns);
    node->stalls.total_ns += stall_ns;
    node->stalls.paused_ns += pause_ns;
    LIST_EACH (&node->requests.all, struct node_request, link, request)
        request->deadline_ns += extension_ns(node, request->range, stall_ns, pause_ns);
    extend_items(node, &node->requests.executions, stall_ns, pause_ns);
    extend_items(node, &node->requests.awaiting, stall_ns, pause_ns);
}

/* A long command also holds up the election, the commit or the lookup of a leader in which its member takes part. */
static bool may_wait_for(
    const struct node *node, const struct node_request *request, uint16_t member, bool runs_command)
{
    if (member == ANY_LEADER || request->state == REQUEST_HERE || request->sent_to == member)
        return true;
    return runs_command &&
        (request->state == REQUEST_WAITING ||
            place_has(&node->membership.placement[request->range], member));
}

void stalls_add_work(struct node *node, uint64_t worked_ns, uint16_t leader)
{
    uint64_t most_ns = request_deadline_ns(node);
    bool runs_command =
        node_long_command(node, leader == ANY_LEADER ? node->config.number : leader) != NULL;
    for (size_t i = 0; i < node->host.tickets.ring.count; i++)
        host_postpone(&node->host, &RING_AT(&node->host.tickets.ring, i)->started_ns, worked_ns);
    LIST_EACH (&node->requests.all, struct node_request, link, request) {
        if (!may_wait_for(node, request, leader, runs_command)) continue;
        /* transfers may follow each other for ever, and a lost RPC must still time out */
        if (!runs_command) request->excused_ns += worked_ns;
        if (runs_command || request->excused_ns <= NODE_PACED_MS_MAX * UINT64_C(1000000))
            time_postpone(&request->deadline_ns, worked_ns, most_ns);
    }
    if (runs_command) {
        node_backups_postpone(node, leader, worked_ns);
        outgoing_postpone(&node->host, leader, worked_ns);
        incoming_postpone(&node->host, leader, worked_ns);
    }
    if (leader != ANY_LEADER) return;
    LIST_EACH (&node->requests.executions, struct execution_item, link, item)
        time_postpone(&item->deadline_ns, worked_ns, most_ns);
    LIST_EACH (&node->requests.awaiting, struct execution_item, link, item)
        time_postpone(&item->deadline_ns, worked_ns, most_ns);
}

static bool waits_for_disk(const struct node *node, bool may_ask_engine)
{
    if (node->host.log.durable != node->stalls.durable) return false;
    if (node->host.log.marks.count > 0) return true;
    if (node->requests.executions.count == 0) return false;
    bool was_waiting = node->stalls.progress_ns < node->host.now_ns;
    return may_ask_engine ? engine_admit(node->host.engine, 0) == ERR_AGAIN : was_waiting;
}

void stalls_read_clock(struct node *node, bool may_ask_engine)
{
    uint64_t now_ns = host_clock_ns(&node->host);
    uint64_t deadline_ms =
        node->config.deadline_ms < NODE_DEADLINE_MS ? node->config.deadline_ms : NODE_DEADLINE_MS;
    uint64_t counted_ns = deadline_ms * MILLISECOND / STALLS_PER_DEADLINE;
    uint64_t from_ns = node->stalls.progress_ns + counted_ns;
    uint64_t pause_from_ns = node->host.now_ns + counted_ns;
    if (from_ns < node->host.now_ns) from_ns = node->host.now_ns;
    if (from_ns < now_ns)
        add_stall(node, now_ns - from_ns, pause_from_ns < now_ns ? now_ns - pause_from_ns : 0);
    bool waits = waits_for_disk(node, may_ask_engine);
    node->host.now_ns = now_ns;
    if (waits) return;
    node->stalls.progress_ns = now_ns;
    node->stalls.durable = node->host.log.durable;
}

uint64_t node_running_ns(const struct node *node)
{
    return node->host.now_ns - node->stalls.total_ns;
}

uint64_t node_awake_ns(const struct node *node)
{
    return node->host.now_ns - node->stalls.paused_ns;
}
