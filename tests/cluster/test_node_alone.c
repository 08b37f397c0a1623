#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cluster/node/keepalive.h"
#include "cluster/node/node.h"
#include "cluster/node/read/read.h"
#include "cluster/node/rpc/request.h"
#include "cluster/node/txn/txn.h"
#include "wal/wal.h"

/* A node alone over real log and store, with clocks of the test's, and a disk that is full when the test says so. */

enum { HOUR_MS = 3600 * 1000, SLOT_SIZE = 4 << 20 };

struct world {
    char folder[64], db[80], wal[80];
    uint64_t monotonic_ns;
    int64_t wall_ms;
    struct io io;
    struct node *node;
    uint64_t starts;
};

static bool disk_full; /* for whoever wants more of it than he has */
static struct disk real_disk;

static enum err fill(void *ctx, disk_file file, uint64_t size, const atomic_bool *is_paced)
{
    return disk_full ? ERR_FULL : real_disk.fill(ctx, file, size, is_paced);
}

static uint64_t reserve(struct kv *kv, uint64_t wanted)
{
    return disk_full ? 0 : kv_lmdb.reserve(kv, wanted);
}

static thread_local int growth_calls; /* the engine makes one whenever it admits a write */

static uint64_t growth(const struct kv *kv, uint64_t entries, uint64_t bytes)
{
    growth_calls++;
    return kv_lmdb.growth(kv, entries, bytes);
}

static uint64_t world_monotonic_ns(void *ctx)
{
    return ((struct world *)ctx)->monotonic_ns;
}

static int64_t world_wall_ms(void *ctx)
{
    return ((struct world *)ctx)->wall_ms;
}

/* The RPC "key" writes that key. The others wait until they are late: "poll" for an event, "retry" in each turn. */
static bool execute(void *ctx, struct node_execution *execution)
{
    struct node *node = ((struct world *)ctx)->node;
    if (bytes_is_word(execution->body, "poll")) execution->awaits = UINT64_MAX;
    if (!bytes_is_word(execution->body, "key")) return execution->late;
    cr_assert_not(execution->late);
    node_txn_begin(node);
    cr_assert_not_null(node_put(node, 0, execution->body, 0, 0));
    execution->ticket = node_txn_commit(node);
    return true;
}

static void start(struct world *world)
{
    enum log_io mode;
    static struct kv_ops store;
    store = kv_lmdb;
    store.reserve = reserve;
    store.growth = growth;
    cr_assert_eq(disk_open(world->wal, LOG_IO_POSIX, &real_disk, &mode), OK);
    world->io.disk = real_disk;
    world->io.disk.fill = fill;
    struct node_config config = {
        .io = &world->io,
        .kv = &store,
        .kv_folder = world->db,
        .number = 1,
        .starts = {.count = ++world->starts, .boots = {1}},
        .ranges = 4,
        .memory = 64 << 20,
        .log_bytes_max = 64 << 20,
        .slot_size = SLOT_SIZE,
        .create = world->starts == 1,
        .background = true,
        .ctx = world,
        .execute = execute,
    };
    memset(config.store_id, 7, sizeof config.store_id);
    memset(config.cluster_id, 8, sizeof config.cluster_id);
    struct engine_report report = {0};
    cr_assert_eq(node_open(&config, &report, &world->node), OK, "%s", report.detail);
}

static void pass(struct world *world, int ms)
{
    world->monotonic_ns += (uint64_t)ms * 1000000;
    world->wall_ms += ms;
    node_tick(world->node);
}

/* A range of one member elects itself, once its log is durable. Threads work for it meanwhile: time must not run away
 * from them. */
static void lead(struct world *world, struct bytes key)
{
    enum { PATIENCE_MS = 40000 };
    struct node *node = world->node;
    for (int waited_ms = 0; !node_serves(node, node_range_of(node, 0, key)); waited_ms++) {
        cr_assert_eq(node_poll(node), OK);
        cr_assert(waited_ms < PATIENCE_MS, "the node does not serve");
        usleep(waited_ms < 10 ? 0 : 1000);
        pass(world, 1);
        node_turn_end(node, true);
    }
}

static void stop(struct world *world, bool checkpoint)
{
    node_close(world->node, checkpoint);
    disk_close(&world->io.disk);
}

static void world_init(struct world *world)
{
    *world = (struct world){
        .folder = "/tmp/duramen-time-XXXXXX", .monotonic_ns = 5, .wall_ms = 1700000000000};
    cr_assert_not_null(mkdtemp(world->folder));
    snprintf(world->db, sizeof world->db, "%s/db", world->folder);
    snprintf(world->wal, sizeof world->wal, "%s/wal", world->folder);
    cr_assert_eq(mkdir(world->db, 0700), 0);
    cr_assert_eq(mkdir(world->wal, 0700), 0);
    world->io.clock =
        (struct clock){.ctx = world, .monotonic_ns = world_monotonic_ns, .wall_ms = world_wall_ms};
    start(world);
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *walk)
{
    (void)status;
    (void)type;
    (void)walk;
    return remove(path);
}

static void world_deinit(struct world *world)
{
    stop(world, false);
    nftw(world->folder, remove_entry, 16, FTW_DEPTH | FTW_PHYS);
}

static void await(struct world *world, ticket_t ticket)
{
    struct node *node = world->node;
    node_turn_end(node, true);
    while (node_ticket(node, ticket) == TICKET_WAITING) {
        cr_assert_eq(node_poll(node), OK);
        node_turn_end(node, true);
    }
    cr_assert_eq(node_ticket(node, ticket), TICKET_DONE);
}

static void commit(struct world *world)
{
    await(world, node_txn_commit(world->node));
}

static void set(struct world *world, const char *name, int lives_ms)
{
    struct node *node = world->node;
    struct bytes key = bytes_of_text(name);
    lead(world, key);
    node_turn_begin(node);
    cr_assert_eq(node_admit(node, 100), OK);
    node_txn_begin(node);
    uint8_t *at = node_put(node, 0, key, 1, lives_ms == 0 ? 0 : node_now_ms(node) + lives_ms);
    cr_assert_not_null(at);
    *at = 'v';
    commit(world);
}

static enum err get(struct world *world, const char *name)
{
    struct value value;
    lead(world, bytes_of_text(name));
    node_turn_begin(world->node);
    enum err err = node_get(world->node, NODE_COMMITTED, 0, bytes_of_text(name), &value);
    node_turn_end(world->node, true);
    return err;
}

/* The wall clock is an hour ahead when the key is written, then somebody sets it right. */
static void begin_ahead(struct world *world)
{
    world_init(world);
    world->wall_ms += HOUR_MS;
    set(world, "key", 2000);
    world->wall_ms -= HOUR_MS;
}

Test(node_time, a_key_lives_as_long_as_it_should_after_the_clock_is_set_right)
{
    struct world world;
    begin_ahead(&world);
    pass(&world, 1900);
    cr_assert_eq(get(&world, "key"), OK);
    pass(&world, 200);
    cr_assert_eq(get(&world, "key"), ERR_NOT_FOUND);
    world_deinit(&world);
}

Test(node_time, a_restart_that_reads_the_log_counts_on)
{
    struct world world;
    begin_ahead(&world);
    stop(&world, false);
    start(&world);
    cr_assert_eq(get(&world, "key"), OK);
    pass(&world, 2100);
    cr_assert_eq(get(&world, "key"), ERR_NOT_FOUND);
    world_deinit(&world);
}

Test(node_time, a_restart_from_a_checkpoint_counts_on)
{
    struct world world;
    begin_ahead(&world);
    stop(&world, true);
    start(&world);
    cr_assert_eq(get(&world, "key"), OK);
    pass(&world, 2100);
    cr_assert_eq(get(&world, "key"), ERR_NOT_FOUND);
    world_deinit(&world);
}

/* The clock jumps ahead, a client hears that the key has expired, and the clock is set right while the node is down. */
static void gone_for_good(ticket_t (*ask)(struct node *node))
{
    struct world world;
    struct value value;
    world_init(&world);
    set(&world, "key", 2000);
    cr_assert_eq(ask(world.node), 0, "an answer waits for nothing while no key has expired");
    world.wall_ms += HOUR_MS;
    node_turn_begin(world.node);
    cr_assert_eq(
        node_get(world.node, NODE_COMMITTED, 0, bytes_of_text("key"), &value), ERR_NOT_FOUND);
    ticket_t first = ask(world.node), second = ask(world.node);
    cr_assert_neq(first, 0);
    cr_assert_eq(second, first, "the second answer waits for the same entry");
    await(&world, second);
    cr_assert_eq(ask(world.node), 0);
    stop(&world, false);
    world.wall_ms -= HOUR_MS;
    start(&world);
    cr_assert_eq(get(&world, "key"), ERR_NOT_FOUND);
    world_deinit(&world);
}

static ticket_t ask_range(struct node *node)
{
    return node_read_ticket(node, node_range_of(node, 0, bytes_of_text("key")), NODE_COMMITTED);
}

static ticket_t ask_all(struct node *node)
{
    return node_read_ticket(node, NODE_ALL_RANGES, NODE_COMMITTED);
}

Test(node_time, a_key_that_was_called_gone_is_gone_after_a_restart)
{
    gone_for_good(ask_range);
}

Test(node_time, a_key_that_a_command_over_all_ranges_called_gone_is_gone_after_a_restart)
{
    gone_for_good(ask_all);
}

static void expect_reply(
    struct node_request *request, enum node_outcome outcome, struct bytes reply)
{
    (void)reply;
    cr_assert_eq(outcome, NODE_REPLIED);
    *(bool *)request->ctx = true;
}

Test(node_time, a_stall_does_not_use_up_the_deadline)
{
    enum { TICK_MS = 10 };
    struct world world;
    bool written = false, polled = false, retried = false;
    struct node_request writer = {.done = expect_reply, .ctx = &written};
    struct node_request poller = {.done = expect_reply, .ctx = &polled};
    struct node_request retrier = {.done = expect_reply, .ctx = &retried};
    struct bytes key = bytes_of_text("key");
    world_init(&world);
    set(&world, "key", 0);
    uint16_t range = node_range_of(world.node, 0, key);
    cr_assert_eq(node_request_start(world.node, &writer, range, key), OK);
    cr_assert_eq(node_request_start(world.node, &poller, range, bytes_of_text("poll")), OK);
    cr_assert_eq(node_request_start(world.node, &retrier, range, bytes_of_text("retry")), OK);
    pass(&world, 3 * NODE_DEADLINE_MS); /* a paused process */
    for (int ms = 0; ms < 3 * NODE_DEADLINE_MS; ms += TICK_MS)
        pass(&world, TICK_MS); /* a slow disk: no WAL write ends without node_poll() */
    cr_assert_not(written || polled || retried);
    await(&world, node_read_ticket(world.node, range, NODE_PENDING));
    node_turn_end(world.node, true);
    cr_assert(written);
    for (int ms = 0; ms < NODE_DEADLINE_MS; ms += TICK_MS) {
        set(&world, "key", 0);
        pass(&world, TICK_MS);
    }
    cr_assert(polled && retried, "a disk that is busy is not stalled");
    world_deinit(&world);
}

/* The store sends keepalives from within lmdb_reserve(), which holds its writer lock. */
Test(node_time, a_keepalive_does_not_call_the_store)
{
    struct world world;
    bool retried = false;
    struct node_request retrier = {.done = expect_reply, .ctx = &retried};
    world_init(&world);
    set(&world, "key", 0);
    uint16_t range = node_range_of(world.node, 0, bytes_of_text("key"));
    cr_assert_eq(node_request_start(world.node, &retrier, range, bytes_of_text("retry")), OK);
    node_turn_begin(world.node);
    growth_calls = 0;
    node_turn_begin(world.node);
    cr_assert_gt(growth_calls, 0, "a turn with a queued RPC asks the engine for room");

    uint64_t before_ns = node_awake_ns(world.node);
    growth_calls = 0;
    world.monotonic_ns += NODE_KEEPALIVE_MS * UINT64_C(1000000);
    node_keep_alive(world.node);
    cr_assert_gt(node_awake_ns(world.node), before_ns, "the keepalive was due");
    cr_assert_eq(growth_calls, 0);
    node_request_cancel(world.node, &retrier);
    world_deinit(&world);
}

Test(node_full, a_node_starts_and_reads_however_often)
{
    struct world world;
    world_init(&world);
    set(&world, "key", 0);
    disk_full = true;
    for (int run = 0; run < 8; run++) {
        stop(&world, false);
        start(&world);
        cr_assert_eq(get(&world, "key"), OK, "run %d", run);
    }
    world_deinit(&world);
}

/* What the node says once it has had time to look at its disk. */
static enum err admitted(struct world *world, enum err (*admit)(struct node *node, size_t size))
{
    enum err err;
    while ((err = admit(world->node, 100)) == ERR_AGAIN) {
        cr_assert_eq(node_poll(world->node), OK);
        pass(world, 1);
    }
    return err;
}

Test(node_full, what_only_removes_is_taken_and_the_rest_when_there_is_room_again)
{
    struct world world;
    world_init(&world);
    set(&world, "key", 0);
    stop(&world, false);
    disk_full = true;
    start(&world);
    lead(&world, bytes_of_text("key"));
    cr_assert_eq(admitted(&world, node_admit), ERR_FULL);
    cr_assert_eq(admitted(&world, node_admit_removal), OK);
    node_turn_begin(world.node);
    node_txn_begin(world.node);
    cr_assert(node_delete(world.node, 0, bytes_of_text("key")));
    commit(&world);
    cr_assert_eq(get(&world, "key"), ERR_NOT_FOUND);
    disk_full = false;
    while (admitted(&world, node_admit) == ERR_FULL)
        pass(&world, 10);
    set(&world, "key", 0);
    cr_assert_eq(get(&world, "key"), OK);
    world_deinit(&world);
}

/* A collection, whose earlier effects in a transaction are superseded by later ones. */
static void put_hash(struct node *node, const char *key, const char *text)
{
    struct value value = {.bytes = bytes_of_text(text), .flags = TYPE_HASH};
    uint16_t range = node_range_of(node, 0, bytes_of_text(key));
    cr_assert(node_put_value(node, range, 0, bytes_of_text(key), &value));
}

static bool has(struct node *node, enum node_view view, const char *key, const char *text)
{
    struct value value;
    return node_get(node, view, 0, bytes_of_text(key), &value) == OK &&
        bytes_equal(value.bytes, bytes_of_text(text));
}

Test(node_time, what_stands_before_a_savepoint_is_committed_as_it_was)
{
    static char large[100000];
    struct world world;
    world_init(&world);
    struct node *node = world.node;
    memset(large, 'x', sizeof large - 1);
    set(&world, "a", 0);
    set(&world, "b", 0);
    node_txn_begin(node);
    struct node_savepoint empty = node_txn_savepoint(node);
    put_hash(node, "b", "never");
    node_txn_rollback(node, &empty);
    cr_assert_eq(node_txn_effects(node), 0);
    put_hash(node, "a", "kept");
    struct node_savepoint middle = node_txn_savepoint(node);
    put_hash(node, "a", large);
    cr_assert(node_clear(node, 0, node_range_of(node, 0, bytes_of_text("b"))));
    cr_assert_not(has(node, NODE_PENDING, "b", "v"));
    node_txn_rollback(node, &middle);
    cr_assert(has(node, NODE_PENDING, "a", "kept") && has(node, NODE_PENDING, "b", "v"));
    commit(&world);
    cr_assert(has(node, NODE_COMMITTED, "a", "kept") && has(node, NODE_COMMITTED, "b", "v"));
    world_deinit(&world);
}
