#define _GNU_SOURCE
#include "sim/sim_scale.h"

#include <malloc.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/json_writer.h"
#include "base/output.h"
#include "base/prng.h"
#include "cluster/node/membership/join.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/node.h"
#include "sim/sim_clock.h"
#include "sim/sim_disk.h"
#include "sim/sim_kv.h"

/* Time goes in steps of 10 ms, in which every node has a few turns and one tick; a frame arrives in the next turn. That
 * is coarser than the cluster simulation and a hundred times as fast, because no order of events is looked for. */

enum {
    STEP_MS = 10,
    TURNS = 4, /* of a node in a step */
    JOINS_PER_STEP = 1,
    SETUP_MS = 180000,
    REST_MS = 20000,
    MEASURE_MS = 20000,
    DEATH_MS = 120000,
    LOOK_EVERY = 20, /* steps */
    NUMBERS = 1 << 16,
    NOWHERE = UINT16_MAX,
};

struct arrived {
    struct arrived *next;
    struct net_peer from;
    enum net_lane lane;
    size_t size;
    uint8_t at[];
};

struct place {
    struct scale *scale;
    unsigned index;
    struct sim_clock clock;
    struct sim_disk *disk;
    struct io io;
    char folder[SIM_KV_FOLDER], address[32];
    uint8_t store_id[16];
    struct join join;
    const char *seeds[2];
    struct node *node;
    uint16_t number;
    bool joining, dead;
    /* its transport */
    struct net_identity self;
    void *receiver;
    void (*on_frame)(void *, const struct net_peer *, enum net_lane, struct bytes);
    void (*on_event)(void *, uint16_t, enum net_event);
    uint16_t *targets; /* by number: whose address it has; NOWHERE: nobody's */
    bool *up; /* by number */
    struct arrived *first, **end;
    uint64_t frames, bytes; /* sent */
};

struct scale {
    const struct sim_scale_options *options;
    struct sim_scale_result *result;
    struct prng prng;
    struct sim_kv_world *stores;
    struct place *places;
    unsigned started; /* of them */
    uint64_t now_ms;
    uint64_t changes; /* of who listens where */
    uint8_t cluster_id[16];
};

/* ---- network ---- */

static void net_start(void *ctx, const struct net_identity *self, void *receiver,
    void (*on_frame)(void *, const struct net_peer *, enum net_lane, struct bytes),
    void (*on_event)(void *, uint16_t, enum net_event))
{
    struct place *place = ctx;
    place->self = *self;
    place->receiver = receiver;
    place->on_frame = on_frame;
    place->on_event = on_event;
}

static void net_set_identity(void *ctx, const struct net_identity *self)
{
    struct place *place = ctx;
    place->self = *self;
}

static enum err net_set_peer(void *ctx, uint16_t node, const char *address)
{
    struct place *place = ctx;
    unsigned index = 0;
    bool known = address != NULL && sscanf(address, "scale.%u:", &index) == 1 &&
        index < place->scale->options->nodes;
    uint16_t target = known ? (uint16_t)index : NOWHERE;
    if (place->targets[node] != target) place->up[node] = false;
    place->targets[node] = target;
    place->scale->changes++;
    return OK;
}

static enum err net_send(void *ctx, uint16_t node, enum net_lane lane, struct bytes frame)
{
    struct place *place = ctx;
    if (place->targets[node] == NOWHERE) return ERR_NOT_FOUND;
    struct place *to = &place->scale->places[place->targets[node]];
    place->frames++;
    place->bytes += frame.size;
    if (to->receiver == NULL || to->dead) return OK;
    struct arrived *arrived = malloc(sizeof *arrived + frame.size);
    ASSERT(arrived != NULL);
    *arrived = (struct arrived){
        .from = {.node = place->self.node,
            .boot = place->index + 1,
            .incarnation = place->self.incarnation},
        .lane = lane,
        .size = frame.size,
    };
    memcpy(arrived->from.store_id, place->self.store_id, sizeof arrived->from.store_id);
    memcpy(arrived->at, frame.at, frame.size);
    *to->end = arrived;
    to->end = &arrived->next;
    return OK;
}

static size_t net_queued(void *ctx, uint16_t node, enum net_lane lane)
{
    (void)ctx, (void)node, (void)lane;
    return 0;
}

static void net_kick(void *ctx, uint16_t node)
{
    (void)ctx, (void)node;
}

static int net_poll(void *ctx, int limit)
{
    struct place *place = ctx;
    (void)limit;
    struct arrived *arrived = place->first; /* what comes from now on is for the next turn */
    place->first = NULL;
    place->end = &place->first;
    int count = 0;
    while (arrived != NULL) {
        struct arrived *next = arrived->next;
        place->on_frame(
            place->receiver, &arrived->from, arrived->lane, bytes_of(arrived->at, arrived->size));
        free(arrived);
        arrived = next;
        count++;
    }
    return count;
}

/* Tells the place which connections stand now. */
static void tell_connections(struct place *place)
{
    for (uint32_t number = 1; number < NUMBERS; number++) {
        if (place->targets[number] == NOWHERE) continue;
        const struct place *to = &place->scale->places[place->targets[number]];
        bool stands = to->receiver != NULL && !to->dead;
        if (stands == place->up[number]) continue;
        place->up[number] = stands;
        place->on_event(place->receiver, (uint16_t)number, stands ? NET_PEER_UP : NET_PEER_DOWN);
    }
}

/* ---- nodes ---- */

static void place_init(struct scale *scale, unsigned index)
{
    struct place *place = &scale->places[index];
    char name[SIM_KV_NAME];
    *place = (struct place){.scale = scale, .index = index};
    place->end = &place->first;
    place->targets = malloc(NUMBERS * sizeof *place->targets);
    place->up = calloc(NUMBERS, sizeof *place->up);
    ASSERT(place->targets != NULL && place->up != NULL);
    memset(place->targets, 0xff, NUMBERS * sizeof *place->targets);
    sim_clock_init(&place->clock, 1700000000000);
    sim_clock_advance(&place->clock, (scale->now_ms + 1000) * 1000000);
    place->disk = sim_disk_create(&(struct sim_disk_config){.seed = prng_next(&scale->prng)});
    snprintf(name, sizeof name, "scale%u", index);
    sim_kv_folder(scale->stores, name, place->folder);
    snprintf(place->address, sizeof place->address, "scale.%u:7381", index);
    store_u64(place->store_id, prng_next(&scale->prng));
    place->io = (struct io){
        .clock = sim_clock_io(&place->clock),
        .disk = sim_disk_table(place->disk),
        .net = {.ctx = place,
            .start = net_start,
            .set_identity = net_set_identity,
            .set_peer = net_set_peer,
            .send = net_send,
            .queued = net_queued,
            .kick = net_kick,
            .poll = net_poll},
        .seed = prng_next(&scale->prng),
    };
}

static void place_open(struct place *place, const struct join_result *joined)
{
    struct scale *scale = place->scale;
    place->number = joined == NULL ? 1 : joined->number;
    struct node_config config = {
        .io = &place->io,
        .kv = &sim_kv,
        .kv_folder = place->folder,
        .name = joined == NULL ? "first" : joined->name,
        .number = place->number,
        .starts = {.count = 1, .boots = {place->io.seed | 1}},
        .peer = place->address,
        .resp = place->address,
        .http = place->address,
        .ranges = scale->options->ranges,
        .memory = 256 << 10,
        .log_bytes_max = 4 << 20,
        .slot_size = 64 << 10,
        .create = true,
        .joined = joined != NULL,
        .peers = joined == NULL ? NULL : joined->peers,
        .peer_count = joined == NULL ? 0 : joined->peer_count,
    };
    memcpy(config.cluster_id, scale->cluster_id, sizeof config.cluster_id);
    memcpy(config.store_id, place->store_id, sizeof config.store_id);
    struct engine_report report = {0};
    enum err err = node_open(&config, &report, &place->node);
    ASSERT(err == OK);
    struct node_load load = {.disk_total = 1 << 30, .disk_free = 1 << 29};
    node_set_load(place->node, &load);
    place->joining = false;
    scale->changes++;
}

static void place_join(struct place *place)
{
    struct scale *scale = place->scale;
    /* any member will do */
    const struct place *seed = &scale->places[prng_below(&scale->prng, place->index)];
    place->seeds[0] = seed->node == NULL ? scale->places[0].address : seed->address;
    struct join_request request = {.seeds = place->seeds,
        .name = "",
        .zone = "",
        .peer = place->address,
        .resp = place->address,
        .http = place->address};
    memcpy(request.store_id, place->store_id, sizeof request.store_id);
    join_start(&place->join, &place->io, &request);
    place->joining = true;
}

static void place_turn(struct place *place, bool tick)
{
    if (place->dead) return;
    if (place->joining) {
        if (join_poll(&place->join) == OK) place_open(place, &place->join.result);
        return;
    }
    if (place->node == NULL) return;
    node_turn_begin(place->node);
    enum err err = node_poll(place->node);
    ASSERT(err == OK);
    if (tick) node_tick(place->node);
    engine_checkpoint_step(node_engine(place->node));
    node_turn_end(place->node, false);
}

static void step(struct scale *scale)
{
    uint64_t changes = scale->changes;
    for (unsigned turn = 0; turn < TURNS; turn++) {
        for (unsigned i = 0; i < scale->started; i++) {
            struct place *place = &scale->places[i];
            sim_clock_advance(&place->clock, STEP_MS * UINT64_C(1000000) / TURNS);
            sim_disk_run_until(place->disk, place->clock.true_ns);
            place_turn(place, turn == 0);
        }
    }
    scale->now_ms += STEP_MS;
    if (changes == scale->changes) return;
    for (unsigned i = 0; i < scale->started; i++) {
        if (scale->places[i].receiver != NULL && !scale->places[i].joining)
            tell_connections(&scale->places[i]);
    }
}

/* ---- what must come to be ---- */

/* Every range has a leader that this node knows of, and that lives. */
static bool knows_leaders(const struct scale *scale, const struct place *place)
{
    for (uint32_t range = 0; range <= scale->options->ranges; range++) {
        uint16_t leader = node_range_leader(place->node, (uint16_t)range);
        if (leader == 0) return false;
        for (unsigned i = 0; i < scale->started; i++) {
            if (scale->places[i].number == leader && scale->places[i].dead) return false;
        }
    }
    return true;
}

/* It sees `alive` members alive. */
static bool knows_members(const struct place *place, uint32_t alive)
{
    struct node_member *members = malloc(NODE_MEMBERS_MAX * sizeof *members);
    ASSERT(members != NULL);
    uint32_t count = node_members(place->node, members, NODE_MEMBERS_MAX), seen = 0;
    for (uint32_t i = 0; i < count && i < NODE_MEMBERS_MAX; i++)
        seen += members[i].state == NODE_STATE_ALIVE;
    free(members);
    return seen == alive;
}

static bool everybody(const struct scale *scale, uint32_t alive, bool members)
{
    for (unsigned i = 0; i < scale->options->nodes; i++) {
        const struct place *place = &scale->places[i];
        if (place->dead) continue;
        if (i >= scale->started || place->node == NULL || !knows_leaders(scale, place))
            return false;
        if (members && !knows_members(place, alive)) return false;
    }
    return true;
}

/* Seconds until everybody knows; negative: not within `most_ms`. */
static double wait_for(struct scale *scale, uint32_t alive, bool members, uint64_t most_ms)
{
    uint64_t began_ms = scale->now_ms;
    for (uint64_t steps = 0; scale->now_ms - began_ms < most_ms; steps++) {
        for (int i = 0; i < JOINS_PER_STEP && scale->started < scale->options->nodes; i++) {
            unsigned index = scale->started++;
            place_init(scale, index);
            if (index == 0)
                place_open(&scale->places[0], NULL);
            else
                place_join(&scale->places[index]);
        }
        step(scale);
        if (steps % LOOK_EVERY == 0 && everybody(scale, alive, members))
            return (double)(scale->now_ms - began_ms) / 1000;
    }
    return -1;
}

static void fail(struct scale *scale, const char *what)
{
    scale->result->outcome = SIM_STUCK;
    snprintf(scale->result->detail, sizeof scale->result->detail, "%s", what);
}

static void measure(struct scale *scale)
{
    struct sim_scale_result *result = scale->result;
    for (int i = 0; i < REST_MS / STEP_MS; i++)
        step(scale);
    uint32_t nodes = scale->options->nodes;
    for (unsigned i = 0; i < nodes; i++)
        scale->places[i].frames = scale->places[i].bytes = 0;
    for (int i = 0; i < MEASURE_MS / STEP_MS; i++)
        step(scale);
    for (unsigned i = 0; i < nodes; i++) {
        const struct place *place = &scale->places[i];
        double frames = (double)place->frames / (MEASURE_MS / 1000.0);
        double bytes = (double)place->bytes / (MEASURE_MS / 1000.0);
        result->frames_mean += frames / nodes;
        result->bytes_mean += bytes / nodes;
        if (frames > result->frames_most) result->frames_most = frames;
        if (bytes > result->bytes_most) result->bytes_most = bytes;
        struct node_cluster_stats stats;
        node_cluster_stats(place->node, &stats);
        result->table_copies += stats.table_copies;
    }
    struct node_range meta;
    node_range_status(scale->places[0].node, 0, &meta);
    result->informed = meta.replica_count;
}

static void run(struct scale *scale)
{
    struct sim_scale_result *result = scale->result;
    uint32_t nodes = scale->options->nodes;
    size_t before = mallinfo2().uordblks;
    result->joined_s = wait_for(scale, nodes, true, SETUP_MS);
    if (result->joined_s < 0) {
        fail(scale, "not every member came to know all others and all leaders");
        return;
    }
    result->memory = (mallinfo2().uordblks - before) / nodes;
    measure(scale);
    struct place *victim = &scale->places[prng_below(&scale->prng, nodes)];
    victim->dead = true;
    scale->changes++;
    uint64_t died_ms = scale->now_ms;
    result->led_again_s = wait_for(scale, nodes - 1, false, DEATH_MS);
    double rest_s = result->led_again_s < 0 ? -1 : wait_for(scale, nodes - 1, true, DEATH_MS);
    result->known_s = (double)(scale->now_ms - died_ms) / 1000;
    if (rest_s < 0)
        fail(scale, "after a death not everybody came to know of it and of new leaders");
}

static void place_deinit(struct place *place)
{
    if (place->node != NULL) node_close(place->node, false);
    while (place->first != NULL) {
        struct arrived *next = place->first->next;
        free(place->first);
        place->first = next;
    }
    sim_disk_destroy(place->disk);
    free(place->targets);
    free(place->up);
}

void sim_scale_run(const struct sim_scale_options *options, struct sim_scale_result *result)
{
    ASSERT(options->nodes >= 4 && options->nodes <= SIM_SCALE_NODES_MAX);
    *result = (struct sim_scale_result){0};
    struct scale scale = {.options = options, .result = result};
    prng_init(&scale.prng, options->seed);
    store_u64(scale.cluster_id, prng_next(&scale.prng));
    scale.stores = sim_kv_world_new();
    scale.places = calloc(options->nodes, sizeof *scale.places);
    ASSERT(scale.stores != NULL && scale.places != NULL);
    run(&scale);
    for (unsigned i = 0; i < scale.started; i++)
        place_deinit(&scale.places[i]);
    sim_kv_world_free(scale.stores);
    free(scale.places);
}

/* ---- the command ---- */

static int write_json(
    const struct sim_scale_options *options, const struct sim_scale_result *result)
{
    struct buffer out = {0};
    struct json_writer json = json_begin_document(&out);
    json_put_uint(&json, "nodes", options->nodes);
    json_put_uint(&json, "ranges", options->ranges);
    json_put_bool(&json, "ok", result->outcome == SIM_OK);
    json_put_real(&json, "joined_s", result->joined_s, 2);
    json_put_real(&json, "frames_per_second", result->frames_mean, 1);
    json_put_real(&json, "frames_per_second_most", result->frames_most, 1);
    json_put_real(&json, "bytes_per_second", result->bytes_mean, 0);
    json_put_real(&json, "bytes_per_second_most", result->bytes_most, 0);
    json_put_uint(&json, "informed", result->informed);
    json_put_uint(&json, "table_copies", result->table_copies);
    json_put_uint(&json, "memory", result->memory);
    json_put_real(&json, "led_again_s", result->led_again_s, 2);
    json_put_real(&json, "known_s", result->known_s, 2);
    json_end_document(&json);
    return output_save(options->json, &out) || output_unwritable("sim", options->json) ? 0 : 1;
}

int sim_scale(const struct sim_scale_options *options)
{
    struct sim_scale_result result;
    sim_scale_run(options, &result);
    printf("%u nodes, %u ranges\n", options->nodes, options->ranges);
    if (result.outcome != SIM_OK) printf("STUCK: %s\n", result.detail);
    printf("all knew all members and leaders after  %8.2f s\n", result.joined_s);
    printf("replicas of range 0                     %8u\n", result.informed);
    printf(
        "copies of the member table taken        %8llu\n", (unsigned long long)result.table_copies);
    printf("frames a node and second, mean, most    %8.1f %8.1f\n", result.frames_mean,
        result.frames_most);
    printf("KiB a node and second, mean, most       %8.1f %8.1f\n", result.bytes_mean / 1024,
        result.bytes_most / 1024);
    printf("memory of a node, MiB                   %8.2f\n", (double)result.memory / (1 << 20));
    printf("after a death: all ranges led again     %8.2f s\n", result.led_again_s);
    printf("               known to everybody       %8.2f s\n", result.known_s);
    int code = options->json == NULL ? 0 : write_json(options, &result);
    return result.outcome == SIM_OK ? code : 3;
}
