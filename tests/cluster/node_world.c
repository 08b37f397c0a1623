#define _DEFAULT_SOURCE
#include "tests/cluster/node_world.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buffer.h"
#include "cluster/net/nng.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/read/read.h"
#include "cluster/node/txn/txn.h"
#include "tests/cluster/net/counters.h"
#include "tests/next/grow.h"
#include "wal/wal.h"

struct machine machines[NODES];
struct world_programs world_programs;
static char top[160];

_Noreturn void world_fail(const char *what)
{
    fprintf(stderr, "FAILED: %s\n", what);
    exit(1);
}

void world_give_up_after(uint64_t end_ns, const char *what)
{
    if (world_now_ns() > end_ns) world_fail(what);
}

uint64_t world_now_ns(void)
{
    struct clock clock = clock_real();
    return clock.monotonic_ns(clock.ctx);
}

/* body: 'S' u8 key size, key, value; 'G' u8 key size, key */
static bool execute(void *ctx, struct node_execution *execution)
{
    struct machine *machine = ctx;
    struct bytes body = execution->body;
    struct bytes key = bytes_of(body.at + 2, body.at[1]);
    struct bytes value = bytes_of(key.at + key.size, body.size - 2 - key.size);
    if (body.at[0] == 'S') {
        if (node_admit(machine->node, body.size) != OK) return false;
        node_txn_begin(machine->node);
        uint8_t *at = node_put(machine->node, 0, key, value.size, 0);
        if (at == NULL) world_fail("no room for a value");
        memcpy(at, value.at, value.size);
        execution->ticket = node_txn_commit(machine->node);
        return true;
    }
    struct value found;
    if (node_get(machine->node, NODE_PENDING, 0, key, &found) == OK)
        (void)!buffer_append(execution->reply, found.bytes.at, found.bytes.size);
    execution->ticket = node_read_ticket(machine->node, execution->range, NODE_PENDING);
    return true;
}

/* All machines have the same transport, so the first that sends from there is the one. */
static enum err send_more(void *ctx, uint16_t node, enum net_lane lane, struct bytes frame)
{
    struct machine *machine = machines;
    while (machine->io.net.ctx != ctx)
        machine++;
    struct buffer more = {0};
    bool grown = machine->grows && frame.size < NET_FRAME_MAX / 2 && grow_frame(frame, &more);
    enum err err = machine->send(ctx, node, lane, grown ? buffer_view(&more) : frame);
    buffer_deinit(&more);
    return err;
}

static bool prepare(void *ctx, uint16_t level)
{
    struct machine *machine = ctx;
    if (machine->running && node_level(machine->node) >= level)
        world_fail("a level came too early");
    machine->prepared = level;
    return true;
}

static void open_net(struct machine *machine)
{
    char detail[256];
    struct net_nng_config config = {
        .listen = machine->address[0] != '\0' ? machine->address : "127.0.0.1:0"};
    if (net_nng_open(&config, &machine->io.net, detail, sizeof detail) != OK) world_fail(detail);
    snprintf(machine->address, sizeof machine->address, "%s", net_nng_address(&machine->io.net));
    machine->send = machine->io.net.send;
    machine->io.net.send = send_more;
}

void machine_start(struct machine *machine, bool create, bool joined)
{
    machine->io.seed = world_now_ns();
    start_history_add(&machine->starts, machine->io.seed | 1);
    struct node_config config = {
        .io = &machine->io,
        .kv = &kv_lmdb,
        .kv_folder = machine->db,
        .name = machine->folder + strlen(top) + 1,
        .number = machine->number,
        .starts = machine->starts,
        .peer = machine->address,
        .replicas = 3,
        .ranges = RANGES,
        .memory = 64 << 20,
        .log_bytes_max = 64 << 20,
        .slot_size = 4 << 20,
        .create = create,
        .joined = joined,
        .background = true,
        .peers = machine->joined.peers,
        .peer_count = machine->joined.peer_count,
        .hints = machine->hints,
        .release = machine->release,
        .level = machine->joined.level,
        .ctx = machine,
        .execute = execute,
        .prepare = prepare,
    };
    memcpy(config.cluster_id, machine->cluster_id, 16);
    memcpy(config.store_id, machine->store_id, 16);
    struct engine_report report = {0};
    enum err err = node_open(&config, &report, &machine->node);
    machine->result = err;
    if (err != OK && machine->may_end) {
        net_nng_close(&machine->io.net);
        disk_close(&machine->io.disk);
        snprintf(machine->refusal, sizeof machine->refusal, "%s", report.detail);
        return;
    }
    if (err != OK) {
        fprintf(stderr, "%s: %s\n", err_name(err), report.detail);
        world_fail("a node does not open");
    }
    machine->running = true;
}

static void machine_init(struct machine *machine, int i)
{
    snprintf(machine->folder, sizeof machine->folder, "%.90s/n%d", top, i + 1);
    mkdir(machine->folder, 0700);
    snprintf(machine->db, sizeof machine->db, "%.90s/n%d/db", top, i + 1);
    snprintf(machine->wal, sizeof machine->wal, "%.90s/n%d/wal", top, i + 1);
    mkdir(machine->db, 0700);
    memset(machine->store_id, i + 1, 16);
    machine->release = world_programs.release;
    machine->grows = world_programs.grow;
    machine->io.clock = clock_real();
    enum log_io mode;
    if (disk_open(machine->wal, LOG_IO_AUTO, &machine->io.disk, &mode) != OK) world_fail("disk");
    open_net(machine);
}

void machine_stop(struct machine *machine)
{
    machine->running = false;
    /* first: its threads wake the node */
    net_nng_close(&machine->io.net);
    machine->io.net.ctx = NULL;
    node_close(machine->node, false);
    machine->node = NULL;
    disk_close(&machine->io.disk);
}

static void machine_open(struct machine *machine, bool create)
{
    enum log_io mode;
    if (disk_open(machine->wal, LOG_IO_AUTO, &machine->io.disk, &mode) != OK) world_fail("disk");
    open_net(machine);
    machine_start(machine, create, machine->number != 1);
}

void machine_restart(struct machine *machine)
{
    machine_open(machine, false);
}

static void shell(const char *command)
{
    if (system(command) != 0) world_fail(command);
}

void machine_copy(struct machine *machine)
{
    machine->copied = machine->starts;
    char command[400];
    snprintf(command, sizeof command, "cp -a '%s' '%s.copy'", machine->folder, machine->folder);
    shell(command);
}

void machine_roll_back(struct machine *machine)
{
    machine->starts = machine->copied;
    char command[600];
    snprintf(command, sizeof command, "rm -rf '%s' && mv '%s.copy' '%s'", machine->folder,
        machine->folder, machine->folder);
    shell(command);
}

void machine_found(struct machine *machine, uint8_t id)
{
    char command[800];
    snprintf(command, sizeof command, "rm -rf '%s' '%s' && mkdir '%s' '%s'", machine->db,
        machine->wal, machine->db, machine->wal);
    shell(command);
    memset(machine->cluster_id, id, sizeof machine->cluster_id);
    memset(machine->store_id, id, sizeof machine->store_id);
    machine->number = 1;
    machine->starts = (struct start_history){0};
    machine_open(machine, true);
}

void world_turn(void)
{
    for (int i = 0; i < NODES; i++) {
        struct machine *machine = &machines[i];
        if (!machine->running) continue;
        node_turn_begin(machine->node);
        machine->result = node_poll(machine->node);
        if (machine->result != OK) {
            if (!machine->may_end) world_fail("a node failed");
            snprintf(machine->refusal, sizeof machine->refusal, "%s", node_refusal(machine->node));
            machine_stop(machine);
            continue;
        }
        if (world_now_ns() >= machine->next_tick_ns) {
            machine->next_tick_ns = world_now_ns() + 10000000;
            node_tick(machine->node);
        }
        node_turn_end(machine->node, false);
    }
    usleep(100);
}

void machine_join(struct machine *machine)
{
    const char *seeds[] = {machines[0].address, NULL};
    struct join_request request = {
        .seeds = seeds, .name = "", .zone = "", .peer = machine->address, .resp = "", .http = ""};
    request.release = machine->release;
    memcpy(request.store_id, machine->store_id, 16);
    struct join_result result;
    if (world_ask(machine, &request, &result) != OK) world_fail(result.detail);
    if (result.ranges != RANGES) world_fail("the number of ranges is not told");
    machine->number = result.number;
    machine->joined = result;
    memcpy(machine->cluster_id, result.cluster_id, 16);
    machine_start(machine, true, true);
}

/* ---- operations ---- */

static void on_done(struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    struct operation *operation = request->ctx;
    operation->done = true;
    operation->outcome = outcome;
    snprintf(
        operation->reply, sizeof operation->reply, "%.*s", (int)reply.size, (const char *)reply.at);
}

struct operation world_run(struct machine *machine, char what, const char *key, const char *value)
{
    struct operation operation = {.request = {.done = on_done, .read_only = what == 'G'}};
    operation.request.ctx = &operation;
    uint8_t body[300];
    body[0] = (uint8_t)what;
    body[1] = (uint8_t)strlen(key);
    memcpy(body + 2, key, strlen(key));
    memcpy(body + 2 + strlen(key), value, strlen(value));
    uint16_t range = node_range_of(machine->node, 0, bytes_of_text(key));
    if (node_request_start(machine->node, &operation.request, range,
            bytes_of(body, 2 + strlen(key) + strlen(value))) != OK)
        world_fail("request");
    while (!operation.done)
        world_turn();
    return operation;
}

void world_write(int from, int to, int nodes)
{
    char key[32], value[32];
    for (int i = from; i < to; i++) {
        snprintf(key, sizeof key, "key:%d", i);
        snprintf(value, sizeof value, "value:%d", i);
        struct operation operation = {0};
        for (int tries = 0; tries < 10; tries++) {
            struct machine *machine = &machines[(i + tries) % nodes];
            if (!machine->running) continue;
            operation = world_run(machine, 'S', key, value);
            if (operation.outcome == NODE_REPLIED) break;
        }
        if (operation.outcome != NODE_REPLIED) world_fail("a write was not taken");
    }
}

void world_check(int count, int nodes)
{
    char key[32], value[32];
    for (int i = 0; i < count; i++) {
        struct machine *machine = &machines[(i + 1) % nodes];
        if (!machine->running) continue;
        snprintf(key, sizeof key, "key:%d", i);
        snprintf(value, sizeof value, "value:%d", i);
        struct operation operation = world_run(machine, 'G', key, "");
        if (operation.outcome != NODE_REPLIED || strcmp(operation.reply, value) != 0) {
            fprintf(
                stderr, "%s: outcome %d reply \"%s\"\n", key, operation.outcome, operation.reply);
            world_show();
            world_fail("a key has not its value");
        }
    }
}

void world_show(void)
{
    for (int i = 0; i < NODES; i++) {
        struct net_nng_counters c;
        if (!machines[i].running) continue;
        net_nng_counters(&machines[i].io.net, &c);
        fprintf(stderr,
            "%d: sent %llu received %llu refused %llu/%llu was %llu malformed %llu stale %llu "
            "stranger %llu duplicate %llu unsent %llu\n",
            machines[i].number, (unsigned long long)c.frames_sent,
            (unsigned long long)c.frames_received, (unsigned long long)c.refused_cluster,
            (unsigned long long)c.refused_clone, (unsigned long long)c.was_refused,
            (unsigned long long)c.dropped_malformed, (unsigned long long)c.dropped_stale,
            (unsigned long long)c.dropped_stranger, (unsigned long long)c.dropped_duplicate,
            (unsigned long long)c.dropped_unsent);
    }
    for (uint16_t r = 0; r <= RANGES; r++) {
        struct node_range range;
        node_range_status(machines[0].node, r, &range);
        fprintf(stderr, "range %u leader %u term %llu applied %llu:", r, range.leader,
            (unsigned long long)range.term, (unsigned long long)range.applied);
        for (uint32_t i = 0; i < range.replica_count; i++)
            fprintf(stderr, " %u%s@%llu", range.replicas[i].number,
                range.replicas[i].voter ? "v" : "l", (unsigned long long)range.replicas[i].match);
        fprintf(stderr, "\n");
    }
}

void world_wait_voters(uint32_t wanted)
{
    uint64_t end_ns = world_now_ns() + PATIENCE_NS;
    for (;;) {
        world_turn();
        uint32_t good = 0;
        for (uint16_t r = 0; r <= RANGES; r++) {
            struct node_range range;
            node_range_status(machines[0].node, r, &range);
            uint32_t voters = 0;
            for (uint32_t i = 0; i < range.replica_count; i++)
                voters += range.replicas[i].voter ? 1 : 0;
            good += voters == wanted ? 1 : 0;
        }
        if (good == RANGES + 1) return;
        if (world_now_ns() > end_ns) world_show();
        world_give_up_after(end_ns, "the replicas do not become voters");
    }
}

void world_begin(void)
{
    snprintf(top, sizeof top, "/tmp/duramen-node-XXXXXX");
    if (mkdtemp(top) == NULL) world_fail("mkdtemp");
    memset(machines, 0, sizeof machines);
    memset(machines[0].cluster_id, 7, 16);
    for (int i = 0; i < NODES; i++)
        machine_init(&machines[i], i);
    machines[0].number = 1;
    machine_start(&machines[0], true, false);
}

void world_end(void)
{
    for (int i = 0; i < NODES; i++) {
        if (machines[i].running) machine_stop(&machines[i]);
    }
    char command[200];
    snprintf(command, sizeof command, "rm -rf '%s'", top);
    shell(command);
}

void world_wait(uint32_t ms)
{
    for (uint64_t end_ns = world_now_ns() + ms * UINT64_C(1000000); world_now_ns() < end_ns;)
        world_turn();
}

enum err world_ask(
    struct machine *machine, const struct join_request *request, struct join_result *result_out)
{
    struct join join;
    join_start(&join, &machine->io, request);
    enum err err;
    for (uint64_t end_ns = world_now_ns() + PATIENCE_NS; (err = join_poll(&join)) == ERR_AGAIN;) {
        world_turn();
        world_give_up_after(end_ns, "no answer to a question");
    }
    *result_out = join.result;
    return err;
}

void world_main(const struct world_scenario *scenarios, const char *only)
{
    bool any = false;
    for (; scenarios->name != NULL; scenarios++) {
        if (only != NULL && strcmp(only, scenarios->name) != 0) continue;
        fprintf(stderr, "== %s\n", scenarios->name);
        scenarios->run();
        any = true;
    }
    if (!any) world_fail("there is no scenario of that name");
}
