#include <stdio.h>
#include <stdlib.h>

#include "server/redis/command.h"
#include "server/redis/endpoint.h"

/* The cluster as clients of Sentinel want to see it (docs/decisions/0063-every-node-is-sentinel-and-master.md).
 *
 * Every node takes every command, so each is a Sentinel that names itself as the master of whatever service is asked
 * for. A client whose node dies asks the next Sentinel, and has a new master without anybody having to agree on one.
 * Only a node that could not serve the client names another.
 *
 * Some clients read the fields of an instance by their places: name, ip, port, runid and flags come first. */

enum { NUMBER_SIZE = 24 };

struct instance {
    uint16_t number;
    bool reached;
    struct endpoint endpoint;
};

/* The members that take RESP clients, this node first. */
struct instances {
    uint32_t count;
    uint32_t members, reached; /* of all members, this one included */
    bool cut_off; /* if there is a majority, this node is no part of it */
    struct instance at[];
};

static bool reaches_a_leader(struct node *node)
{
    for (uint32_t range = 1; range <= node_ranges(node); range++) {
        if (node_serves(node, (uint16_t)range) || node_leader_elsewhere(node, (uint16_t)range) != 0)
            return true;
    }
    return false;
}

static void add_other(
    struct instances *instances, const struct session *session, const struct node_member *member)
{
    struct instance *instance = &instances->at[instances->count];
    instance->number = member->number;
    instance->reached = node_reaches(session->server->node, member->number);
    instances->members++;
    instances->reached += instance->reached;
    instances->count += endpoint_find(
        session, endpoint_address(session, member), member->peer, &instance->endpoint);
}

/* The caller frees them. NULL: an error was answered. */
static struct instances *instances_take(struct call *call)
{
    const struct session *session = call_session(call);
    uint32_t room = node_members(call->node, NULL, 0) + 1;
    struct node_member *members = calloc(room, sizeof *members);
    struct instances *instances = calloc(1, sizeof *instances + room * sizeof *instances->at);
    if (members == NULL || instances == NULL) {
        free(members);
        free(instances);
        reply_no_memory(call);
        return NULL;
    }
    instances->at[0] = (struct instance){.number = node_number(call->node), .reached = true};
    (void)endpoint_split(session->local_address, &instances->at[0].endpoint);
    instances->count = instances->members = instances->reached = 1;
    uint32_t count = node_members(call->node, members, room);
    ASSERT(count < room);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].number == node_number(call->node)) {
            endpoint_of_self(session, &members[i], &instances->at[0].endpoint);
        } else if (members[i].state != NODE_STATE_LEFT) {
            add_other(instances, session, &members[i]);
        }
    }
    free(members);
    /* members that are dead and replaced still count, and during an election nobody leads: so both */
    instances->cut_off =
        instances->reached <= instances->members / 2 && !reaches_a_leader(call->node);
    return instances;
}

/* This node; but if it stops, one that it reaches, and if it is cut off, one that it does not. That one is drawn: it
 * may be dead, and the client then asks again. */
static const struct instance *choose_master(struct call *call, const struct instances *instances)
{
    const struct instance *master = &instances->at[0];
    if (!instances->cut_off && call_server(call)->shutdown.hand_over_by_ns == 0) return master;
    uint64_t candidates = 0;
    for (uint32_t i = 1; i < instances->count; i++) {
        const struct instance *other = &instances->at[i];
        if (other->reached != instances->cut_off && op_random(call->host, ++candidates) == 0)
            master = other;
    }
    return master;
}

static void reply_number_field(struct call *call, const char *name, uint64_t number)
{
    answer_text(&call->answer, name);
    answer_decimal(&call->answer, number);
}

/* `more` fields follow. */
static void begin_instance(struct call *call, const struct instance *instance, struct bytes name,
    const char *flags, uint64_t more)
{
    answer_map(&call->answer, 5 + more);
    reply_bytes_field(call, "name", name);
    reply_text_field(call, "ip", instance->endpoint.host);
    reply_number_field(call, "port", instance->endpoint.port);
    answer_text(&call->answer, "runid");
    endpoint_reply_id(call, instance->number);
    reply_text_field(call, "flags", flags);
}

static void reply_master(struct call *call, const struct instances *instances,
    const struct instance *master, struct bytes name)
{
    begin_instance(call, master, name, "master", 5);
    reply_text_field(call, "role-reported", "master");
    reply_number_field(call, "config-epoch", 0);
    reply_number_field(call, "num-slaves", instances->count - 1);
    reply_number_field(call, "num-other-sentinels", instances->count - 1);
    reply_number_field(call, "quorum", instances->members / 2 + 1);
}

static void run_master_address(struct call *call)
{
    struct instances *instances = instances_take(call);
    if (instances == NULL) return;
    const struct instance *master = choose_master(call, instances);
    answer_array(&call->answer, 2);
    answer_text(&call->answer, master->endpoint.host);
    answer_decimal(&call->answer, master->endpoint.port);
    free(instances);
}

static void run_master(struct call *call)
{
    struct instances *instances = instances_take(call);
    if (instances == NULL) return;
    reply_master(call, instances, choose_master(call, instances), call->argv[2]);
    free(instances);
}

/* The client looks for its service among them without saying which: here alone names have to be known. */
static void run_masters(struct call *call)
{
    struct instances *instances = instances_take(call);
    if (instances == NULL) return;
    const struct instance *master = choose_master(call, instances);
    size_t mark = answer_array_begin(&call->answer);
    uint64_t count = 0;
    for (const char *at = call_server(call)->config.sentinel_names; at != NULL && *at != 0;
        count++) {
        size_t size = strcspn(at, ",");
        reply_master(call, instances, master, bytes_of(at, size));
        at += size + (at[size] == ',');
    }
    answer_array_end(&call->answer, mark, count);
    free(instances);
}

/* Their ROLE is master, for which most clients refuse a replica and fail. `disconnected` keeps those at their master;
 * the others do not look at it, and read from these nodes. */
static void run_replicas(struct call *call)
{
    struct instances *instances = instances_take(call);
    if (instances == NULL) return;
    const struct instance *master = choose_master(call, instances);
    answer_array(&call->answer, instances->count - 1);
    for (uint32_t i = 0; i < instances->count; i++) {
        const struct instance *replica = &instances->at[i];
        char name[sizeof replica->endpoint.host + NUMBER_SIZE];
        if (replica == master) continue;
        snprintf(name, sizeof name, "%s:%u", replica->endpoint.host, replica->endpoint.port);
        begin_instance(call, replica, bytes_of_text(name),
            replica->reached ? "slave,disconnected" : "s_down,slave,disconnected", 3);
        reply_text_field(call, "master-link-status", replica->reached ? "ok" : "err");
        reply_text_field(call, "master-host", master->endpoint.host);
        reply_number_field(call, "master-port", master->endpoint.port);
    }
    free(instances);
}

static void run_sentinels(struct call *call)
{
    struct instances *instances = instances_take(call);
    if (instances == NULL) return;
    answer_array(&call->answer, instances->count - 1);
    for (uint32_t i = 1; i < instances->count; i++) {
        const struct instance *sentinel = &instances->at[i];
        char id[NODE_ID_SIZE + 1];
        endpoint_id(call->node, sentinel->number, id);
        begin_instance(call, sentinel, bytes_of_text(id),
            sentinel->reached ? "sentinel" : "s_down,sentinel,disconnected", 0);
    }
    free(instances);
}

static void run_ckquorum(struct call *call)
{
    struct instances *instances = instances_take(call);
    char text[96];
    if (instances == NULL) return;
    if (instances->reached > instances->members / 2) {
        snprintf(text, sizeof text,
            "OK %u usable Sentinels. Quorum and failover authorization can be reached",
            instances->reached);
        answer_status(&call->answer, text);
    } else {
        answer_error_as(&call->answer, "NOQUORUM",
            "%u usable Sentinels. Not enough available Sentinels to reach the specified "
            "quorum for this master. Not enough available Sentinels to reach the majority and "
            "authorize a failover",
            instances->reached);
    }
    free(instances);
}

static void run_myid(struct call *call)
{
    endpoint_reply_id(call, node_number(call->node));
}

#define MEMBERS "O(N) where N is the number of nodes"

const struct command commands_sentinel[] = {
    {CONTAINER_ROW("sentinel", "2.8.4", "A container for Sentinel commands")},
    {"sentinel|ckquorum", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_ckquorum, "name",
        "2.8.4", MEMBERS, "Check that a majority of the nodes is reached"},
    {"sentinel|get-master-addr-by-name", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS,
        run_master_address, "name", "2.8.4", MEMBERS,
        "Get the address of a node that takes all commands"},
    {"sentinel|get-primary-addr-by-name", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS,
        run_master_address, "name", "8.0.0", MEMBERS,
        "Get the address of a node that takes all commands"},
    {HELP_ROW("sentinel|help", "6.2.0")},
    {"sentinel|master", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_master, "name", "2.8.4",
        MEMBERS, "Get the state of a node that takes all commands"},
    {"sentinel|masters", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_masters, "", "2.8.4",
        MEMBERS, "Get the state of such a node under each name of a service"},
    {"sentinel|myid", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_myid, "", "6.2.0", "O(1)",
        "Get the id of this node"},
    {"sentinel|replicas", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_replicas, "name",
        "5.0.0", MEMBERS, "List the other nodes as replicas"},
    {"sentinel|sentinels", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_sentinels, "name",
        "2.8.4", MEMBERS, "List the other nodes as Sentinels"},
    {"sentinel|slaves", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_replicas, "name", "2.8.0",
        MEMBERS, "List the other nodes as replicas"},
    {.name = NULL},
};
