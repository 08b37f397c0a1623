#include "tests/cluster/driver_world.h"

#include <criterion/criterion.h>

#include "tests/next/grow.h"

struct driver_world world;

/* ---- the network ---- */

static enum err net_send(void *ctx, uint16_t node, enum net_lane lane, struct bytes frame)
{
    (void)ctx, (void)lane;
    struct buffer room = {0};
    frame = unpacked_frame(frame, &room);
    world.packed_frames += room.size > 0;
    enum err err = buffer_append(&world.sent[node <= PEERS ? node : 0], frame.at, frame.size);
    buffer_deinit(&room);
    return err;
}

/* ---- the node ---- */

static void open_node(uint16_t number, bool leases, uint64_t starts)
{
    struct node_config config = {
        .io = &world.io,
        .kv = world.kv.name != NULL ? &world.kv : &sim_kv,
        .kv_folder = world.folder,
        .name = "n",
        .number = number,
        .starts = {.count = starts, .boots = {starts}},
        .peer = "10.0.0.1:1",
        .ranges = world.ranges > 0 ? world.ranges : 1,
        .bucket_numbers = world.bucket_numbers,
        .release = world.release,
        .memory = 1 << 20,
        .log_bytes_max = 8 << 20,
        .slot_size = SLOT_SIZE,
        .create = starts == 1,
        .joined = number != SELF_LEADS,
        .leases = leases,
    };
    struct engine_report report = {0};
    cr_assert_eq(node_open(&config, &report, &world.node), OK, "%s", report.detail);
    world.node->membership.reconcile_ns = UINT64_MAX; /* the test decides who is in the groups */
    /* they have nothing against this start */
    for (uint16_t peer = 1; peer <= PEERS; peer++)
        peer_of(world.node, peer)->addressed = peer_of(world.node, peer)->confirms = true;
}

void begin(uint16_t number, bool leases)
{
    sim_clock_init(&world.clock, 1700000000000);
    world.disk = sim_disk_create(&(struct sim_disk_config){.seed = 1});
    world.stores = sim_kv_world_new();
    sim_kv_folder(world.stores, "store", world.folder);
    world.io = (struct io){
        .clock = sim_clock_io(&world.clock),
        .disk = sim_disk_table(world.disk),
        .net = played_net(&world.net, net_send),
        .seed = 7,
    };
    open_node(number, leases, 1);
}

void end(void)
{
    node_close(world.node, false);
    sim_kv_world_free(world.stores);
    sim_disk_destroy(world.disk);
    for (int i = 0; i <= PEERS; i++)
        buffer_deinit(&world.sent[i]);
}

void restart(void)
{
    struct node_config was = world.node->config;
    node_close(world.node, false);
    open_node(was.number, was.leases, was.starts.count + 1);
}

struct group *group(void)
{
    return world.node->host.groups[1];
}

void pass(uint64_t ms)
{
    sim_clock_advance(&world.clock, ms * MILLISECOND);
    sim_disk_run_until(world.disk, world.clock.true_ns);
}

void deliver_to(uint16_t range, uint16_t from, uint16_t type, struct bytes head, struct bytes body)
{
    struct buffer frame = {0};
    uint8_t *at = message_reserve(&frame, type, range, head.size + body.size);
    if (head.size > 0) memcpy(at, head.at, head.size);
    if (body.size > 0) memcpy(at + head.size, body.at, body.size);
    struct net_peer peer = {.node = from, .boot = 1, .incarnation = 1};
    world.net.on_frame(world.node, &peer, NET_DATA, buffer_view(&frame));
    buffer_deinit(&frame);
}

void deliver(uint16_t from, uint16_t type, struct bytes head, struct bytes body)
{
    deliver_to(1, from, type, head, body);
}

void say(uint16_t from, struct raft_message message)
{
    uint8_t bytes[WIRE_RAFT_SIZE];
    if (message.term == 0) message.term = group()->raft.term;
    wire_encode_raft(bytes, &message);
    deliver(from, WIRE_RAFT, bytes_of(bytes, sizeof bytes), bytes_of(NULL, 0));
}

/* What a healthy follower does with a message. */
static void answer(uint16_t peer, const struct message *message)
{
    struct raft_message raft;
    if (message->group != 1 || wire_decode_raft(message->body, &raft) != OK) return;
    if (message->type == WIRE_APPEND) {
        uint64_t last = raft.index + load_u32(message->body.at + WIRE_RAFT_SIZE);
        bool gap = raft.index > world.has[peer];
        if (!gap) world.has[peer] = last;
        say(peer,
            (struct raft_message){.type = RAFT_APPEND_REPLY,
                .reject = gap,
                .index = gap ? raft.index : last,
                .hint = world.has[peer]});
    } else if (message->type == WIRE_RAFT && raft.type == RAFT_HEARTBEAT) {
        say(peer,
            (struct raft_message){.type = RAFT_HEARTBEAT_REPLY,
                .round = raft.round,
                .index = world.has[peer],
                .log_term = group()->raft.term});
    }
}

void turn(void)
{
    node_turn_begin(world.node);
    cr_assert_eq(node_poll(world.node), OK);
    node_turn_end(world.node, false);
    for (uint16_t peer = 1; peer <= PEERS; peer++) {
        if (world.silent[peer]) continue;
        struct buffer sent = world.sent[peer];
        world.sent[peer] = (struct buffer){0};
        struct bytes rest = buffer_view(&sent);
        struct message message;
        while (message_next(&rest, &message) == OK)
            answer(peer, &message);
        buffer_deinit(&sent);
    }
}

void settle(void)
{
    for (int i = 0; i < 12; i++)
        turn();
}

static void ignore(void *ctx, enum err err)
{
    (void)ctx, (void)err;
}

void end_checkpoint(void)
{
    while (engine_checkpoint_step(world.node->host.engine))
        turn();
    settle();
}

void checkpoint(void)
{
    engine_checkpoint(world.node->host.engine, ignore, NULL);
    end_checkpoint();
}

void run(uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i += 10) {
        pass(10);
        node_tick(world.node);
        turn();
    }
}

bool has_sent(uint16_t peer, uint16_t type, uint8_t raft_type)
{
    struct bytes rest = buffer_view(&world.sent[peer]);
    struct message message;
    struct raft_message raft;
    while (message_next(&rest, &message) == OK) {
        if (message.type != type || message.group != 1) continue;
        if (type != WIRE_RAFT) return true;
        if (wire_decode_raft(message.body, &raft) == OK && raft.type == raft_type) return true;
    }
    return false;
}

void add_voter(uint16_t number)
{
    struct raft_config next = group()->raft.config;
    next.voters[next.voter_count++] = number;
    cr_assert(group_propose_config(group(), &next));
    settle();
    cr_assert_eq(group()->raft.commit, group()->raft.last);
}

void lead(void)
{
    run(1500);
    world.node->membership.table.next_number = PEERS + 1; /* else they are strangers */
}

void begin_as_leader(bool leases)
{
    begin(SELF_LEADS, leases);
    lead();
    cr_assert(node_serves(world.node, 1));
    add_voter(2);
    add_voter(3);
}

ticket_t put(const char *key, size_t size)
{
    node_txn_begin(world.node);
    uint8_t *at = node_put(world.node, 0, bytes_of_text(key), size, 0);
    cr_assert_neq(at, NULL);
    memset(at, 'v', size);
    return node_txn_commit(world.node);
}

void silence(bool silent)
{
    world.silent[2] = world.silent[3] = silent;
}
