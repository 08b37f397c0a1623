#include <stdio.h>
#include <stdlib.h>

#include "cluster/map/map.h"
#include "exec/dispatch/keyspace.h"
#include "server/redis/command.h"
#include "server/redis/endpoint.h"
#include "server/redis/probes.h"

/* The cluster as clients of Redis Cluster want to see it: which node to ask for which hash slots.
 *
 * There, a node has all its slots as master or as replica. Here each range has a leader of its own among its replicas,
 * so a node may be master of one arc of slots and replica of another. A client looks at one arc at a time, so it need
 * not know. Every node takes every command, so no slot is ever left without somebody to ask: if a range has no leader
 * that can be reached, one of its replicas is named, which forwards.
 *
 * What is said is what this node knows, and it may be old for a moment; MOVED puts clients right. */

enum { ARC_NODES = 8 };

/* Neighbouring ranges that the same nodes have, the same one leading. */
struct arc {
    uint16_t first, last; /* slots */
    uint16_t nodes[ARC_NODES]; /* whom to ask, and other replicas; places in topology.members */
    uint32_t node_count;
    uint64_t matches[ARC_NODES]; /* how far each of them is, added up over the ranges */
    uint64_t term; /* the highest */
    bool led;
};

struct topology {
    const struct session *session; /* who asks */
    struct node_member *members;
    uint32_t member_count;
    uint32_t self;
    uint32_t *places; /* by number: 1 + the place in members; 0: no member */
    uint32_t numbers; /* the highest */
    struct arc *arcs;
    uint32_t arc_count;
    /* By place: an arc that the member leads, else one that it has a replica of; NULL: neither. */
    const struct arc **roles;
};

/* ---- where a node is ---- */

bool cluster_place(const struct op_client *client, uint16_t leader, struct bytes key,
    char text_out[CLIENT_PLACE_MAX])
{
    const char *resp, *peer;
    struct endpoint endpoint;
    const struct session *session = session_of_client(client);
    if (!node_member_addresses(
            client->host->node, leader, loop_is_encrypted(&session->conn.stream), &resp, &peer) ||
        !endpoint_find(session, resp, peer, &endpoint))
        return false;
    snprintf(text_out, CLIENT_PLACE_MAX, "%u %s:%u", map_slot(key), endpoint.host, endpoint.port);
    return true;
}

/* ---- who has which slots ---- */

static uint32_t place_of(const struct topology *topology, uint16_t number)
{
    uint32_t place = number <= topology->numbers ? topology->places[number] : 0;
    return place == 0 ? topology->member_count : place - 1;
}

/* Clients can ask it: it seems to be alive, and takes them. */
static bool can_be_asked(const struct topology *topology, uint32_t place)
{
    struct endpoint endpoint;
    if (place == topology->member_count) return false;
    const struct node_member *member = &topology->members[place];
    return (place == topology->self || member->state == NODE_STATE_ALIVE) &&
        endpoint_split(endpoint_address(topology->session, member), &endpoint);
}

static void add_node(struct arc *arc, uint32_t place, uint64_t match)
{
    for (uint32_t i = 0; i < arc->node_count; i++) {
        if (arc->nodes[i] == place) return;
    }
    if (arc->node_count == ARC_NODES) return;
    arc->matches[arc->node_count] = match;
    arc->nodes[arc->node_count++] = (uint16_t)place;
}

static uint64_t match_of(const struct node_range *range, uint16_t number)
{
    for (uint32_t i = 0; i < range->replica_count; i++) {
        if (range->replicas[i].number == number) return range->replicas[i].match;
    }
    return 0;
}

static void describe_range(
    struct node *node, const struct topology *topology, uint32_t id, struct arc *arc)
{
    struct node_range range;
    uint32_t slots = MAP_SLOTS / node_ranges(node);
    uint16_t number = node_range_leader(node, (uint16_t)id);
    uint32_t leader = place_of(topology, number);
    node_range_status(node, (uint16_t)id, &range);
    *arc = (struct arc){.first = (uint16_t)((id - 1) * slots),
        .last = (uint16_t)(id * slots - 1),
        .term = range.term,
        .led = can_be_asked(topology, leader)};
    if (arc->led) add_node(arc, leader, match_of(&range, number));
    for (uint32_t i = 0; i < range.replica_count; i++) {
        uint32_t place = place_of(topology, range.replicas[i].number);
        if (range.replicas[i].voter && can_be_asked(topology, place))
            add_node(arc, place, range.replicas[i].match);
    }
    /* whoever asks has reached this node */
    if (arc->node_count == 0) add_node(arc, topology->self, 0);
    arc->led = arc->led || !node_range_is_used(node, (uint16_t)id);
}

static int compare_nodes(const struct arc *a, const struct arc *b)
{
    if (a->node_count != b->node_count) return a->node_count < b->node_count ? -1 : 1;
    return memcmp(a->nodes, b->nodes, a->node_count * sizeof a->nodes[0]);
}

/* Extends the arc by the range behind it; false: others have that one. */
static bool extend(struct arc *arc, const struct arc *next)
{
    if (arc->led != next->led || compare_nodes(arc, next) != 0) return false;
    arc->last = next->last;
    if (next->term > arc->term) arc->term = next->term;
    for (uint32_t i = 0; i < arc->node_count; i++)
        arc->matches[i] += next->matches[i];
    return true;
}

static void topology_free(struct topology *topology)
{
    free(topology->members);
    free(topology->places);
    free(topology->arcs);
    free(topology->roles);
}

/* False: no memory. */
static bool take_members(struct node *node, struct topology *topology)
{
    uint32_t room = node_members(node, NULL, 0) + 1; /* its own record may not be counted yet */
    topology->members = calloc(room, sizeof *topology->members);
    topology->roles = calloc(room, sizeof(const struct arc *));
    if (topology->members == NULL || topology->roles == NULL) return false;
    uint32_t count = node_members(node, topology->members, room);
    topology->member_count = count < room ? count : room;
    for (uint32_t i = 0; i < topology->member_count; i++) {
        if (topology->members[i].number > topology->numbers)
            topology->numbers = topology->members[i].number;
    }
    topology->places = calloc(topology->numbers + 1, sizeof *topology->places);
    if (topology->places == NULL) return false;
    for (uint32_t i = 0; i < topology->member_count; i++)
        topology->places[topology->members[i].number] = i + 1;
    topology->self = place_of(topology, node_number(node));
    return true;
}

static void note_roles(struct topology *topology)
{
    for (uint32_t i = 0; i < topology->arc_count; i++) {
        const struct arc *arc = &topology->arcs[i];
        for (uint32_t n = 0; n < arc->node_count; n++) {
            const struct arc **role = &topology->roles[arc->nodes[n]];
            if (*role == NULL || (n == 0 && (*role)->nodes[0] != arc->nodes[0])) *role = arc;
        }
    }
}

/* Without `replicas` arcs have only the one to ask. False: an error was answered. */
static bool topology_take(struct call *call, struct topology *topology, bool replicas)
{
    struct node *node = call->node;
    uint32_t ranges = node_ranges(node);
    *topology = (struct topology){
        .session = call_session(call), .arcs = calloc(ranges, sizeof *topology->arcs)};
    if (topology->arcs == NULL || !take_members(node, topology)) {
        topology_free(topology);
        return reply_error(call, "out of memory");
    }
    for (uint32_t id = 1; id <= ranges; id++) {
        struct arc next;
        describe_range(node, topology, id, &next);
        if (!replicas) next.node_count = 1;
        if (topology->arc_count > 0 && extend(&topology->arcs[topology->arc_count - 1], &next))
            continue;
        topology->arcs[topology->arc_count++] = next;
    }
    note_roles(topology);
    return true;
}

/* ---- common to all ---- */

/* False: CLUSTER commands are switched off, and an error was answered. */
static bool is_enabled(struct call *call)
{
    bool is_probe =
        call->client->door == &session_door && probe_is_refused(call_session(call), PROBE_CLUSTER);
    if (call_server(call)->config.redis_cluster != REDIS_CLUSTER_NO && !is_probe) return true;
    return reply_error(call, "This instance has cluster support disabled");
}

/* The same for what only those ask who look for leaders themselves: from now on this client is told. Others are asked
 * by monitors and people, too, who would take MOVED for a failure. */
static bool is_told_leaders(struct call *call)
{
    if (!is_enabled(call)) return false;
    call->client->direct = true;
    return true;
}

static struct endpoint endpoint_of(struct call *call, const struct node_member *member)
{
    struct endpoint endpoint = {0};
    const struct session *session = call_session(call);
    (void)endpoint_find(session, endpoint_address(session, member), member->peer, &endpoint);
    return endpoint;
}

/* ---- SLOTS, SHARDS ---- */

/* Where all clients take this for a Redis Cluster, no replicas are named: some clients give a node one role, the one
 * it was named in first or that MOVED gave it last, and are lost when no master is left to them. SHARDS has them. */
static void run_slots(struct call *call)
{
    struct topology topology;
    bool replicas = call_server(call)->config.redis_cluster != REDIS_CLUSTER_YES;
    if (!is_told_leaders(call) || !topology_take(call, &topology, replicas)) return;
    answer_array(&call->answer, topology.arc_count);
    for (uint32_t i = 0; i < topology.arc_count; i++) {
        const struct arc *arc = &topology.arcs[i];
        answer_array(&call->answer, 2 + arc->node_count);
        answer_integer(&call->answer, arc->first);
        answer_integer(&call->answer, arc->last);
        for (uint32_t n = 0; n < arc->node_count; n++) {
            const struct node_member *member = &topology.members[arc->nodes[n]];
            struct endpoint endpoint = endpoint_of(call, member);
            answer_array(&call->answer, 4);
            answer_text(&call->answer, endpoint.host);
            answer_integer(&call->answer, endpoint.port);
            endpoint_reply_id(call, member->number);
            answer_map(&call->answer, 0);
        }
    }
    topology_free(&topology);
}

static void reply_shard_node(
    struct call *call, const struct node_member *member, bool leads, uint64_t offset)
{
    struct endpoint endpoint = endpoint_of(call, member);
    bool tls = loop_is_encrypted(&call_session(call)->conn.stream);
    answer_map(&call->answer, tls ? 8 : 7);
    answer_text(&call->answer, "id");
    endpoint_reply_id(call, member->number);
    reply_integer_field(call, "port", endpoint.port);
    if (tls) reply_integer_field(call, "tls-port", endpoint.port); /* clients take either */
    reply_text_field(call, "ip", endpoint.host);
    reply_text_field(call, "endpoint", endpoint.host);
    reply_text_field(call, "role", leads ? "master" : "replica");
    reply_integer_field(call, "replication-offset", (int64_t)offset);
    reply_text_field(call, "health", "online");
}

static int compare_arcs(const void *a, const void *b)
{
    const struct arc *left = a, *right = b;
    int order = compare_nodes(left, right);
    return order != 0 ? order : (int)left->first - (int)right->first;
}

/* A shard: the arcs that the same nodes have, the same one leading. */
static void reply_shard(
    struct call *call, const struct topology *topology, const struct arc *arcs, uint32_t count)
{
    answer_map(&call->answer, 2);
    answer_text(&call->answer, "slots");
    answer_array(&call->answer, 2 * (uint64_t)count);
    for (uint32_t i = 0; i < count; i++) {
        answer_integer(&call->answer, arcs[i].first);
        answer_integer(&call->answer, arcs[i].last);
    }
    answer_text(&call->answer, "nodes");
    answer_array(&call->answer, arcs->node_count);
    for (uint32_t n = 0; n < arcs->node_count; n++) {
        uint64_t offset = 0;
        for (uint32_t i = 0; i < count; i++)
            offset += arcs[i].matches[n];
        reply_shard_node(call, &topology->members[arcs->nodes[n]], n == 0, offset);
    }
}

static void run_shards(struct call *call)
{
    struct topology topology;
    if (!is_told_leaders(call) || !topology_take(call, &topology, true)) return;
    qsort(topology.arcs, topology.arc_count, sizeof *topology.arcs, compare_arcs);
    size_t mark = answer_array_begin(&call->answer);
    uint64_t shards = 0;
    for (uint32_t i = 0, next; i < topology.arc_count; i = next) {
        next = i + 1;
        while (next < topology.arc_count &&
            compare_nodes(&topology.arcs[i], &topology.arcs[next]) == 0)
            next++;
        reply_shard(call, &topology, &topology.arcs[i], next - i);
        shards++;
    }
    answer_array_end(&call->answer, mark, shards);
    topology_free(&topology);
}

/* ---- NODES, REPLICAS ---- */

static void describe_slots(const struct topology *topology, uint32_t place, struct buffer *out)
{
    for (uint32_t i = 0; i < topology->arc_count; i++) {
        if (topology->arcs[i].nodes[0] != place) continue;
        uint16_t first = topology->arcs[i].first;
        while (i + 1 < topology->arc_count && topology->arcs[i + 1].nodes[0] == place)
            i++;
        uint16_t last = topology->arcs[i].last;
        buffer_printf(out, first == last ? " %u" : " %u-%u", first, last);
    }
}

/* One line, as in Redis: id, address, flags, master, ping, pong, epoch, link, slots. A member that leads something is a
 * master, whatever else it has replicas of. */
static void describe_node(
    struct call *call, const struct topology *topology, uint32_t place, struct buffer *out)
{
    static const char *const states[] = {[NODE_STATE_ALIVE] = "",
        [NODE_STATE_SUSPECT] = ",fail?",
        [NODE_STATE_DEAD] = ",fail",
        [NODE_STATE_LEFT] = ",fail"};
    const struct node_member *member = &topology->members[place];
    const struct arc *arc = topology->roles[place];
    bool replica = arc != NULL && arc->nodes[0] != place, self = place == topology->self;
    char id[NODE_ID_SIZE + 1], master[NODE_ID_SIZE + 1] = "-";
    struct endpoint endpoint = endpoint_of(call, member), peer = {0};
    uint64_t epoch = 0;
    (void)endpoint_split(member->peer, &peer);
    endpoint_id(call->node, member->number, id);
    if (replica) endpoint_id(call->node, topology->members[arc->nodes[0]].number, master);
    for (uint32_t i = 0; i < topology->arc_count; i++) {
        const struct arc *led = &topology->arcs[i];
        if (led->nodes[0] == (replica ? arc->nodes[0] : place) && led->term > epoch)
            epoch = led->term;
    }
    buffer_printf(out, "%s %s:%u@%u %s%s%s %s 0 %lld %llu %s", id, endpoint.host, endpoint.port,
        peer.port, self ? "myself," : "", replica ? "slave" : "master",
        self ? "" : states[member->state], master,
        self || member->state != NODE_STATE_ALIVE ? 0LL : (long long)node_now_ms(call->node),
        (unsigned long long)epoch,
        self || member->state == NODE_STATE_ALIVE ? "connected" : "disconnected");
    describe_slots(topology, place, out);
    buffer_printf(out, "\n");
}

static void run_nodes(struct call *call)
{
    struct topology topology;
    struct buffer text = {0};
    if (!is_enabled(call) || !topology_take(call, &topology, true)) return;
    for (uint32_t place = 0; place < topology.member_count; place++)
        describe_node(call, &topology, place, &text);
    topology_free(&topology);
    reply_verbatim_and_free(call, &text);
}

static void run_replicas(struct call *call)
{
    struct topology topology;
    struct bytes wanted = call->argv[2];
    if (!is_enabled(call) || !topology_take(call, &topology, true)) return;
    uint32_t master = 0;
    for (; master < topology.member_count; master++) {
        char id[NODE_ID_SIZE + 1];
        endpoint_id(call->node, topology.members[master].number, id);
        if (bytes_equal(wanted, bytes_of_text(id))) break;
    }
    const struct arc *arc = master < topology.member_count ? topology.roles[master] : NULL;
    if (master == topology.member_count) {
        reply_error(call, "Unknown node %.*s", QUOTED(wanted));
    } else if (arc == NULL || arc->nodes[0] != master) {
        reply_error(call, "The specified node is not a master");
    } else {
        size_t mark = answer_array_begin(&call->answer);
        uint64_t count = 0;
        for (uint32_t place = 0; place < topology.member_count; place++) {
            const struct arc *other = topology.roles[place];
            if (place == master || other == NULL || other->nodes[0] != master) continue;
            struct buffer line = {0};
            describe_node(call, &topology, place, &line);
            if (line.size > 0) line.size--; /* its end */
            answer_bytes(&call->answer, buffer_view(&line));
            buffer_deinit(&line);
            count++;
        }
        answer_array_end(&call->answer, mark, count);
    }
    topology_free(&topology);
}

/* ---- INFO, ids, keys ---- */

static void run_info(struct call *call)
{
    struct topology topology;
    struct buffer text = {0};
    struct node_cluster_stats stats;
    if (!is_enabled(call) || !topology_take(call, &topology, true)) return;
    unsigned slots = 0, masters = 0;
    uint64_t epoch = 0, own = 0;
    for (uint32_t i = 0; i < topology.arc_count; i++) {
        const struct arc *arc = &topology.arcs[i];
        if (arc->led) slots += arc->last - arc->first + 1u;
        if (arc->term > epoch) epoch = arc->term;
        if (arc->nodes[0] == topology.self && arc->term > own) own = arc->term;
    }
    for (uint32_t place = 0; place < topology.member_count; place++) {
        const struct arc *arc = topology.roles[place];
        masters += arc != NULL && arc->nodes[0] == place;
    }
    node_cluster_stats(call->node, &stats);
    buffer_printf(&text,
        "cluster_state:%s\r\ncluster_slots_assigned:%d\r\ncluster_slots_ok:%u\r\n"
        "cluster_slots_pfail:%u\r\ncluster_slots_fail:0\r\ncluster_known_nodes:%u\r\n"
        "cluster_size:%u\r\ncluster_current_epoch:%llu\r\ncluster_my_epoch:%llu\r\n"
        "cluster_stats_messages_sent:%llu\r\ncluster_stats_messages_received:%llu\r\n"
        "total_cluster_links_buffer_limit_exceeded:0\r\n",
        slots == MAP_SLOTS ? "ok" : "fail", (int)MAP_SLOTS, slots, MAP_SLOTS - slots,
        topology.member_count, masters, (unsigned long long)epoch, (unsigned long long)own,
        (unsigned long long)stats.frames_sent, (unsigned long long)stats.frames_received);
    topology_free(&topology);
    reply_verbatim_and_free(call, &text);
}

/* Of the node: a shard is not tied to one here. */
static void run_myid(struct call *call)
{
    if (is_enabled(call)) endpoint_reply_id(call, node_number(call->node));
}

static void run_keyslot(struct call *call)
{
    if (is_enabled(call)) answer_integer(&call->answer, map_slot(call->argv[2]));
}

static bool is_in_slot(struct bytes key, uint32_t slot)
{
    return map_slot(key) == slot;
}

/* Keys are not sorted by slot, so those of the slot's range are looked through, wherever it is led. */
static void find_keys(struct call *call, int64_t slot, uint64_t most, bool counted)
{
    uint32_t range = (uint32_t)slot / (MAP_SLOTS / node_ranges(call->node)) + 1;
    struct key_filter filter = {
        .wanted = is_in_slot, .number = (uint32_t)slot, .most = most, .counted = counted};
    keyspace_find(call, (uint16_t)range, &filter);
}

static void run_countkeysinslot(struct call *call)
{
    int64_t slot;
    if (!is_enabled(call) || !integer_argument(call, call->argv[2], &slot)) return;
    if (slot < 0 || slot >= MAP_SLOTS) {
        reply_error(call, "Invalid slot");
    } else {
        find_keys(call, slot, UINT64_MAX, true);
    }
}

static void run_getkeysinslot(struct call *call)
{
    int64_t slot, most;
    if (!is_enabled(call) || !integer_argument(call, call->argv[2], &slot) ||
        !integer_argument(call, call->argv[3], &most))
        return;
    if (slot < 0 || slot >= MAP_SLOTS || most < 0) {
        reply_error(call, "Invalid slot or number of keys");
    } else {
        find_keys(call, slot, (uint64_t)most, false);
    }
}

/* ---- the rest ---- */

static void run_asking(struct call *call)
{
    if (is_told_leaders(call)) reply_ok(call);
}

/* What changes a Redis Cluster by hand. */
static void run_change(struct call *call)
{
    if (!is_enabled(call)) return;
    reply_error(call,
        "'%s' is not possible here, and nothing was changed: nodes join with --join, slots are "
        "assigned to nodes automatically; see `duramen member` and `duramen leader`",
        call->command->name);
}

static void run_help(struct call *call)
{
    if (is_enabled(call)) reply_help(call);
}

#define NOT_HERE "Refused: nodes and slots are managed by Duramen"
#define ALL_RANGES "O(N) where N is the number of ranges and nodes"
#define KEYS_OF_RANGE "O(N) where N is the number of keys in the slot's range"

const struct command commands_cluster[] = {
    {"asking", 1, COMMAND_FAST, NO_KEYS, run_asking, "", "3.0.0", "O(1)",
        "Mark the connection as that of a cluster client", .categories = "@fast @connection"},
    {CONTAINER_ROW("cluster", "3.0.0", "Commands for clients of Redis Cluster")},
    {"cluster|addslots", -3, COMMAND_ADMIN, NO_KEYS, run_change, "slot...", "3.0.0", "O(1)",
        NOT_HERE},
    {"cluster|addslotsrange", -4, COMMAND_ADMIN, NO_KEYS, run_change, "(first last)...", "7.0.0",
        "O(1)", NOT_HERE},
    {"cluster|bumpepoch", 2, COMMAND_ADMIN, NO_KEYS, run_change, "", "3.0.0", "O(1)", NOT_HERE},
    {"cluster|countkeysinslot", 3, COMMAND_FOLLOWS | COMMAND_NO_MULTI, SPECS(ALL_KEYS(READ)),
        run_countkeysinslot, "slot", "3.0.0", KEYS_OF_RANGE,
        "Return the number of keys in the specified hash slot"},
    {"cluster|delslots", -3, COMMAND_ADMIN, NO_KEYS, run_change, "slot...", "3.0.0", "O(1)",
        NOT_HERE},
    {"cluster|delslotsrange", -4, COMMAND_ADMIN, NO_KEYS, run_change, "(first last)...", "7.0.0",
        "O(1)", NOT_HERE},
    {"cluster|failover", -2, COMMAND_ADMIN, NO_KEYS, run_change, "[FORCE|TAKEOVER]", "3.0.0",
        "O(1)", NOT_HERE},
    {"cluster|flushslots", 2, COMMAND_ADMIN, NO_KEYS, run_change, "", "3.0.0", "O(1)", NOT_HERE},
    {"cluster|forget", 3, COMMAND_ADMIN, NO_KEYS, run_change, "node-id", "3.0.0", "O(1)", NOT_HERE},
    {"cluster|getkeysinslot", 4, COMMAND_FOLLOWS | COMMAND_NO_MULTI, SPECS(VISIBLE_KEYS),
        run_getkeysinslot, "slot count", "3.0.0", KEYS_OF_RANGE,
        "Return keys in the specified hash slot"},
    {"cluster|help", 2, COMMAND_LOADING, NO_KEYS, run_help, "", "5.0.0", "O(1)",
        "Show helpful text about the different subcommands"},
    {"cluster|info", 2, 0, NO_KEYS, run_info, "", "3.0.0", ALL_RANGES,
        "Get the state of the cluster"},
    {"cluster|keyslot", 3, COMMAND_IN_SCRIPT, NO_KEYS, run_keyslot, "key", "3.0.0",
        "O(N) where N is the number of bytes in the key", "Get the hash slot of a key"},
    {"cluster|meet", -4, COMMAND_ADMIN, NO_KEYS, run_change, "host port", "3.0.0", "O(1)",
        NOT_HERE},
    {"cluster|myid", 2, 0, NO_KEYS, run_myid, "", "3.0.0", "O(1)", "Return the node id"},
    {"cluster|myshardid", 2, 0, NO_KEYS, run_myid, "", "7.2.0", "O(1)",
        "Return the id of the shard that a node leads"},
    {"cluster|nodes", 2, 0, NO_KEYS, run_nodes, "", "3.0.0", ALL_RANGES,
        "List the nodes with the slots that they lead"},
    {"cluster|replicas", 3, COMMAND_ADMIN, NO_KEYS, run_replicas, "node-id", "5.0.0", ALL_RANGES,
        "List the replicas of a node"},
    {"cluster|replicate", 3, COMMAND_ADMIN, NO_KEYS, run_change, "node-id", "3.0.0", "O(1)",
        NOT_HERE},
    {"cluster|reset", -2, COMMAND_ADMIN, NO_KEYS, run_change, "[HARD|SOFT]", "3.0.0", "O(1)",
        NOT_HERE},
    {"cluster|saveconfig", 2, COMMAND_ADMIN, NO_KEYS, run_change, "", "3.0.0", "O(1)", NOT_HERE},
    {"cluster|set-config-epoch", 3, COMMAND_ADMIN, NO_KEYS, run_change, "epoch", "3.0.0", "O(1)",
        NOT_HERE},
    {"cluster|setslot", -4, COMMAND_ADMIN, NO_KEYS, run_change, "slot state [node-id]", "3.0.0",
        "O(1)", NOT_HERE},
    {"cluster|shards", 2, 0, NO_KEYS, run_shards, "", "7.0.0", ALL_RANGES,
        "List the slots and nodes of each shard"},
    {"cluster|slaves", 3, COMMAND_ADMIN, NO_KEYS, run_replicas, "node-id", "3.0.0", ALL_RANGES,
        "List the replicas of a node"},
    {"cluster|slots", 2, 0, NO_KEYS, run_slots, "", "3.0.0", ALL_RANGES,
        "List the spans of slots with their nodes"},
    {.name = NULL},
};
