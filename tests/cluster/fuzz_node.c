#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/node_internal.h"
#include "sim/sim_clock.h"
#include "sim/sim_disk.h"
#include "sim/sim_kv.h"
#include "tests/cluster/played_net.h"

/* Messages of any content reach a whole node that leads its ranges, from members that it believes: for the many small
 * bodies that are read where they are used. Nothing it reads is outside of them, nothing is broken by them; the node
 * may come to the end of its service, for instance because a leader contradicts what is committed, but in order.
 *
 * Input, for each message: who sends it and to which range, how much time passes before, the type, the size in two
 * bytes, the body. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { PEERS = 3, MILLISECOND = 1000000, HEAD = 5 };

static struct {
    struct sim_clock clock;
    struct sim_disk *disk;
    struct sim_kv_world *stores;
    char folder[SIM_KV_FOLDER];
    struct io io;
    struct node *node;
    struct played_net net;
} world;

/* What the node says must be as well-formed as what it may hear. */
static enum err net_send(void *ctx, uint16_t node, enum net_lane lane, struct bytes frame)
{
    (void)ctx, (void)node, (void)lane;
    struct message message;
    enum err err = OK;
    while (err == OK)
        err = message_next(&frame, &message);
    ASSERT(err == ERR_NOT_FOUND);
    return OK;
}

static void start(void)
{
    sim_clock_init(&world.clock, 1700000000000);
    world.disk = sim_disk_create(&(struct sim_disk_config){.seed = 1});
    world.stores = sim_kv_world_new();
    ASSERT(world.disk != NULL && world.stores != NULL);
    sim_kv_folder(world.stores, "store", world.folder);
    world.io = (struct io){.clock = sim_clock_io(&world.clock),
        .disk = sim_disk_table(world.disk),
        .net = played_net(&world.net, net_send),
        .seed = 7};
    struct node_config config = {
        .io = &world.io,
        .kv = &sim_kv,
        .kv_folder = world.folder,
        .name = "n",
        .number = 1,
        .starts = {.count = 1, .boots = {1}},
        .peer = "10.0.0.1:1",
        .ranges = 1,
        .memory = 1 << 18,
        .log_bytes_max = 1 << 20,
        .slot_size = 64 * 1024,
        .create = true,
    };
    struct engine_report report = {0};
    ASSERT(node_open(&config, &report, &world.node) == OK);
}

static void run(uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms && !world.node->host.failed; passed += 50) {
        sim_clock_advance(&world.clock, 50 * MILLISECOND);
        sim_disk_run_until(world.disk, world.clock.true_ns);
        node_tick(world.node);
        for (int i = 0; i < 3; i++) {
            node_turn_begin(world.node);
            (void)!node_poll(world.node);
            (void)engine_checkpoint_step(node_engine(world.node));
            node_turn_end(world.node, false);
        }
    }
}

/* Who it believes, and whom it tells of its range. */
static void make_peers(void)
{
    world.node->membership.table.next_number = PEERS + 1; /* else they are strangers */
    for (uint16_t peer = 1; peer <= PEERS; peer++)
        peer_of(world.node, peer)->addressed = peer_of(world.node, peer)->confirms = true;
    struct group *group = world.node->host.groups[1];
    struct raft_config next = group->raft.config;
    next.learners[next.learner_count++] = 2;
    next.learners[next.learner_count++] = 3;
    ASSERT(group_propose_config(group, &next));
    run(100);
}

static void hear(uint8_t who, uint16_t type, struct bytes body)
{
    struct buffer frame = {0};
    uint8_t *at = message_reserve(&frame, type, who / 4 % 3, body.size);
    if (at == NULL) return;
    if (body.size > 0) memcpy(at, body.at, body.size);
    struct net_peer peer = {.node = who % (PEERS + 1), .boot = 1, .incarnation = 1};
    enum net_lane lane = who >= 128 ? NET_CONTROL : NET_DATA;
    struct bytes view = buffer_view(&frame);
    uint8_t *copy = malloc(view.size); /* of its exact size: a read behind the end is seen */
    if (copy != NULL) {
        memcpy(copy, view.at, view.size);
        world.net.on_frame(world.node, &peer, lane, bytes_of(copy, view.size));
    }
    free(copy);
    buffer_deinit(&frame);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    start();
    run(1500);
    ASSERT(node_serves(world.node, 1));
    make_peers();
    while (size >= HEAD) {
        size_t length = load_u16(data + 3) < size - HEAD ? load_u16(data + 3) : size - HEAD;
        run((uint64_t)data[1] * 10);
        hear(data[0], 1 + data[2] % (WIRE_MOVES + 1), bytes_of(data + HEAD, length));
        data += HEAD + length;
        size -= HEAD + length;
    }
    run(100);
    node_close(world.node, false);
    sim_kv_world_free(world.stores);
    sim_disk_destroy(world.disk);
    return 0;
}
