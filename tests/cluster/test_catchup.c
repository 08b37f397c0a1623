#include <criterion/criterion.h>
#include <stdio.h>

#include "cluster/replica/catchup_internal.h"
#include "cluster/node/level.h"
#include "cluster/node/buckets/regroup.h"
#include "storage/kv/compression.h"
#include "storage/engine/range_chunk.h"
#include "tests/cluster/driver_world.h"

/* How followers that are behind are brought up to date: which way, and that nobody has to wait for another. */

TestSuite(catchup, .fini = end, .timeout = 600);

enum { PLACES = 4, FAR = 4100 };

/* The snapshot of the range that the peer was offered last; 0: none. */
static uint64_t offered(uint16_t peer, uint16_t range)
{
    struct bytes rest = buffer_view(&world.sent[peer]);
    struct message message;
    uint64_t id = 0;
    while (message_next(&rest, &message) == OK) {
        if (message.type == WIRE_SNAPSHOT_BEGIN && message.group == range)
            id = load_u64(message.body.at);
    }
    return id;
}

static void say_three(
    uint16_t range, uint16_t from, uint16_t type, uint64_t a, uint64_t b, uint64_t c)
{
    uint8_t body[24];
    store_u64(body, a);
    store_u64(body + 8, b);
    store_u64(body + 16, c);
    deliver_to(range, from, type, bytes_of(body, sizeof body), bytes_of(NULL, 0));
}

/* This node leads all ranges, alone, and nodes 2 and 3 learn. */
static void begin_with_learners(uint16_t ranges)
{
    world.ranges = ranges;
    begin(SELF_LEADS, false);
    lead();
    silence(true);
    for (uint16_t i = 1; i <= ranges; i++) {
        struct raft_config next = world.node->host.groups[i]->raft.config;
        next.learners[next.learner_count++] = 2;
        next.learners[next.learner_count++] = 3;
        cr_assert(group_propose_config(world.node->host.groups[i], &next));
    }
    settle();
}

Test(catchup, the_next_snapshot_starts_while_the_peer_still_writes_the_last_ones)
{
    begin_with_learners(2 * PLACES);
    checkpoint();
    for (uint16_t i = 1; i <= PLACES + 1; i++) {
        struct raft_append append = {.to = 2, .first = 1, .last = 1, .snapshot = true};
        catchup_start(world.node->host.groups[i], &append);
    }
    turn();
    cr_assert_eq(offered(2, PLACES + 1), 0);
    for (uint16_t i = 1; i <= PLACES; i++)
        say_three(i, 2, WIRE_SNAPSHOT_ACK, offered(2, i), 0, 0);
    settle(); /* these ranges are empty: all of them is there, and no answer says that they are written */
    struct raft_append append = {.to = 2, .first = 1, .last = 1, .snapshot = true};
    catchup_start(world.node->host.groups[PLACES + 1], &append);
    turn();
    cr_assert_neq(offered(2, PLACES + 1), 0);
    uint64_t was = offered(2, 1);
    say_three(1, 2, WIRE_SNAPSHOT_DONE, was, raft_progress_of(&group()->raft, 2)->snapshot, 1);
    cr_assert_gt(raft_progress_of(&group()->raft, 2)->match, 0);
}

/* Sends range 1 to the peer, and returns the kind of its last chunk. */
static uint8_t kind_of_chunk_for(uint16_t peer)
{
    catchup_start(group(), &(struct raft_append){.to = peer, .first = 1, .last = 1, .snapshot = true});
    turn();
    say_three(1, peer, WIRE_SNAPSHOT_ACK, offered(peer, 1), 0, 0);
    settle();
    struct bytes rest = buffer_view(&world.sent[peer]), entries;
    struct message message;
    struct range_chunk_front front = {0};
    while (message_next(&rest, &message) == OK) {
        if (message.type == WIRE_SNAPSHOT_CHUNK)
            cr_assert_eq(range_chunk_open(bytes_skip(message.body, 16), &front, &entries), OK);
    }
    return front.kind;
}

Test(catchup, values_go_as_they_are_stored_only_when_all_members_can_read_that)
{
    begin_with_learners(1);
    compression_enable(sim_kv.compression(engine_kv(world.node->host.engine)));
    (void)put("key", 100);
    settle();
    checkpoint();
    world.node->membership.table.level = LEVEL_STORED_VALUES - 1;
    cr_expect_eq(kind_of_chunk_for(2), RANGE_CHUNK_ENTRIES);
    world.node->membership.table.level = LEVEL_STORED_VALUES;
    cr_expect_eq(kind_of_chunk_for(3), RANGE_CHUNK_STORED);
}

static void offer(uint16_t range)
{
    struct raft_config config = {.voters = {1, 2, 3}, .voter_count = 3};
    struct range_meta meta = {.index = 9, .term = 1, .config_index = 1};
    meta.config_size = (uint16_t)raft_config_encode(meta.config, &config);
    uint8_t body[8 + RANGE_META_BYTES_MAX];
    store_u64(body, range);
    size_t size = 8 + range_meta_encode(body + 8, &meta);
    deliver_to(range, 1, WIRE_SNAPSHOT_BEGIN, bytes_of(body, size), bytes_of(NULL, 0));
}

Test(catchup, snapshots_that_are_complete_take_no_place_of_others)
{
    world.ranges = 2 * PLACES;
    begin(2, false);
    world.silent[1] = true;
    for (uint16_t i = 1; i <= PLACES; i++)
        offer(i);
    offer(PLACES + 1);
    cr_assert(world.node->host.groups[PLACES + 1] == NULL ||
        world.node->host.groups[PLACES + 1]->incoming == NULL);
    for (uint16_t i = 1; i <= PLACES; i++)
        say_three(i, 1, WIRE_SNAPSHOT_END, i, 0, 9);
    for (uint16_t i = 1; i <= PLACES; i++)
        cr_assert_not_null(
            world.node->host.groups[i]->incoming, "the store has not written it yet");
    offer(PLACES + 1);
    cr_assert_not_null(world.node->host.groups[PLACES + 1]->incoming);
    say_three(PLACES + 1, 1, WIRE_SNAPSHOT_END, PLACES + 1, 0, 9);
    settle();
    for (uint16_t i = 1; i <= PLACES + 1; i++) {
        cr_assert_null(world.node->host.groups[i]->incoming);
        cr_assert_eq(world.node->host.groups[i]->applied, 9);
    }
}

/* Whoever has not answered yet since the leader last counted answers is not told its history instead. */
Test(catchup, a_new_replica_far_behind_gets_no_history)
{
    begin_as_leader(false);
    for (int i = 0; i < FAR; i++) {
        (void)put("a", 3);
        if (i % 64 == 0) settle();
    }
    settle();
    silence(true);
    struct raft_progress *peer = raft_progress_of(&group()->raft, 2);
    peer->match = 0;
    peer->active = false;
    struct raft_append append = {.to = 2, .first = 1, .last = group()->raft.last};
    catchup_start(group(), &append);
    cr_assert_null(world.node->host.catchup.feeds.first);
    checkpoint();
    peer->active = true;
    catchup_start(group(), &append);
    turn();
    cr_assert_neq(offered(2, 1), 0);
    cr_assert_null(world.node->host.catchup.feeds.first);
}

/* A second snapshot would end just as far behind. */
Test(catchup, a_replica_that_has_had_its_snapshot_gets_the_log_however_long)
{
    begin_as_leader(false);
    for (int i = 0; i < FAR; i++) {
        (void)put("a", 3);
        if (i % 64 == 0) settle();
    }
    settle();
    silence(true);
    raft_progress_of(&group()->raft, 2)->match = 0; /* for the lower of the two limits */
    throttle_follow(group(), 2);
    struct raft_append append = {.to = 2, .first = 1, .last = group()->raft.last};
    catchup_start(group(), &append);
    cr_assert_not_null(world.node->host.catchup.feeds.first);
}

static const char *key_of(uint16_t range)
{
    static char key[2];
    for (key[0] = 'a'; node_range_of(world.node, 0, bytes_of_text(key)) != range;)
        key[0]++;
    return key;
}

/* Both ranges need the log, and of the second the follower says nothing. */
Test(catchup, a_range_that_a_follower_is_slow_with_hinders_no_other)
{
    enum { ENTRIES = 300 };
    begin_with_learners(2);
    world.node->host.cache.max = 0;
    for (int i = 0; i < ENTRIES; i++) {
        (void)put(key_of(1), 600);
        (void)put(key_of(2), 600);
        settle();
    }
    for (uint16_t range = 1; range <= 2; range++) {
        struct group *behind = world.node->host.groups[range];
        cr_assert_gt(behind->entries.first, ENTRIES / 2, "memory has forgotten the others");
        struct raft_progress *peer = raft_progress_of(&behind->raft, 2);
        peer->next = 1;
        peer->probe_sent = false;
        feed_want(behind, 2);
    }
    buffer_reset(&world.sent[2], 0);
    world.silent[2] = false;
    run(3000);
    cr_assert_eq(raft_progress_of(&group()->raft, 2)->match, group()->raft.last);
    cr_assert_eq(raft_progress_of(&world.node->host.groups[2]->raft, 2)->match, 0);
}

/* For some seconds a node still has the copy of a range that others hold now. */
Test(catchup, whoever_was_left_out_tells_what_the_others_say)
{
    begin(2, false);
    world.silent[1] = true;
    silence(true);
    uint8_t body[72 + 16] = {0};
    store_u64(body, 2); /* term */
    store_u64(body + 8, 41); /* applied */
    store_u64(body + 16, 41);
    store_u64(body + 24, 40); /* of the configuration */
    store_u64(body + 48, 1);
    store_u64(body + 64, 1);
    store_u64(body + 72, 3 | 1 << 16);
    struct raft_message append = {.type = RAFT_APPEND, .term = 1};
    uint8_t head[WIRE_RAFT_SIZE + 8] = {0}, entry[64];
    wire_encode_raft(head, &append);
    store_u64(head + WIRE_RAFT_SIZE, 1);
    (void)entry_wire_encode(entry, 1, ENTRY_NOOP, 0);
    deliver(1, WIRE_APPEND, bytes_of(head, sizeof head), bytes_of(entry, entry_wire_size(0)));
    cr_assert_eq(group()->raft.last, 1);
    run(2000);
    cr_assert_eq(group()->raft.leader, 0);
    deliver(3, WIRE_REPORT, bytes_of(body, sizeof body), bytes_of(NULL, 0));
    struct node_range range;
    node_range_status(world.node, 1, &range);
    cr_assert_eq(range.leader, 3);
    cr_assert_eq(range.applied, 41);
}

/* ---- catching up under writes ---- */

/* The WAL of this world keeps 4 MiB for replicas. A range of 3 MB takes 15 s at the limit, and the writers would log
 * 30 MB in that time. */
enum { VALUE = 10000, KEYS = 300, LIMIT = 200000, WRITES_PER_TICK = 2, RANGES_MAX = 4 };

/* Node 2, as a learner of every range. */
static struct receiver {
    bool dead, stalled; /* it answers nothing; it answers only heartbeats */
    bool full; /* the node acknowledges chunks, but stores none */
    uint32_t replay_per_s; /* entries; 0: no limit */
    uint32_t offers[RANGES_MAX + 1];
    uint64_t id[RANGES_MAX + 1], index[RANGES_MAX + 1], has[RANGES_MAX + 1];
    uint64_t acked[RANGES_MAX + 1], chunk_bytes;
} receiver;

static struct writers {
    uint16_t first, last; /* ranges */
    uint32_t per_tick;
    size_t size;
    bool insert; /* new keys, after all others; else ten keys are overwritten */
    uint64_t writes, waited_ms, waited_ms_max;
} writers;

static struct group *range_of(uint16_t range)
{
    return world.node->host.groups[range];
}

static void reply(uint16_t range, struct raft_message message)
{
    uint8_t bytes[WIRE_RAFT_SIZE];
    message.term = range_of(range)->raft.term;
    wire_encode_raft(bytes, &message);
    deliver_to(range, 2, WIRE_RAFT, bytes_of(bytes, sizeof bytes), bytes_of(NULL, 0));
}

static void receive_raft(uint16_t range, const struct message *message)
{
    struct raft_message raft;
    cr_assert_eq(wire_decode_raft(message->body, &raft), OK);
    if (raft.type == RAFT_HEARTBEAT) {
        reply(range,
            (struct raft_message){.type = RAFT_HEARTBEAT_REPLY,
                .index = receiver.has[range],
                .log_term = receiver.has[range] == 0 ? 0 : range_of(range)->raft.term});
    } else if (raft.type == RAFT_APPEND && !receiver.stalled && raft.index > receiver.has[range]) {
        reply(range,
            (struct raft_message){.type = RAFT_APPEND_REPLY,
                .reject = true,
                .index = raft.index,
                .hint = receiver.has[range]});
    } else if (raft.type == RAFT_APPEND && !receiver.stalled) {
        uint64_t last = raft.index + load_u32(message->body.at + WIRE_RAFT_SIZE);
        if (receiver.has[range] < last) receiver.has[range] = last;
        if (last <= receiver.acked[range])
            reply(range, (struct raft_message){.type = RAFT_APPEND_REPLY, .index = last});
    }
}

static void receive_snapshot(uint16_t range, const struct message *message)
{
    const uint8_t *at = message->body.at;
    uint64_t id = load_u64(at);
    if (message->type == WIRE_SNAPSHOT_BEGIN) {
        struct range_meta meta;
        cr_assert_eq(range_meta_decode(bytes_skip(message->body, 8), &meta), OK);
        receiver.offers[range] += id != receiver.id[range];
        receiver.id[range] = id;
        receiver.index[range] = meta.index;
        say_three(range, 2, WIRE_SNAPSHOT_ACK, id, 0, ACK_GOING);
    } else if (message->type == WIRE_SNAPSHOT_CHUNK && load_u64(at + 8) > 0) {
        receiver.chunk_bytes += message->body.size;
        say_three(range, 2, WIRE_SNAPSHOT_ACK, id, receiver.full ? 0 : load_u64(at + 8), ACK_GOING);
    } else if (message->type == WIRE_SNAPSHOT_END) {
        receiver.has[range] = receiver.acked[range] = receiver.index[range];
        say_three(range, 2, WIRE_SNAPSHOT_DONE, id, receiver.index[range], 1);
    }
}

static void receive(void)
{
    struct buffer sent = world.sent[2];
    world.sent[2] = (struct buffer){0};
    struct bytes rest = buffer_view(&sent);
    struct message message;
    while (!receiver.dead && message_next(&rest, &message) == OK) {
        uint16_t range = (uint16_t)message.group;
        if (range == META_RANGE) continue;
        if (message.type == WIRE_RAFT || message.type == WIRE_APPEND) {
            receive_raft(range, &message);
        } else if (message.type >= WIRE_SNAPSHOT_BEGIN && message.type <= WIRE_SNAPSHOT_END &&
            !receiver.stalled) {
            receive_snapshot(range, &message);
        }
    }
    buffer_deinit(&sent);
    for (uint16_t i = 1; i <= world.ranges && !receiver.dead && !receiver.stalled; i++) {
        uint64_t count = receiver.has[i] - receiver.acked[i], most = receiver.replay_per_s / 100;
        if (count == 0) continue;
        receiver.acked[i] += most != 0 && count > most ? most : count;
        reply(i, (struct raft_message){.type = RAFT_APPEND_REPLY, .index = receiver.acked[i]});
    }
}

static void put_numbered(uint16_t range, uint64_t number, size_t size)
{
    char key[32];
    (void)snprintf(key, sizeof key, "{%s}%llu", key_of(range), (unsigned long long)number);
    (void)put(key, size);
}

/* 10 ms of the whole world. */
static void tick(void)
{
    bool wrote = false;
    for (uint16_t range = writers.first; range <= writers.last; range++) {
        for (uint32_t i = 0; i < writers.per_tick && !node_holds_writes(world.node, range); i++) {
            enum err err = node_admit(world.node, writers.size);
            cr_assert(err == OK || err == ERR_AGAIN, "%s", err_name(err));
            if (err != OK) break;
            uint64_t number = writers.insert ? 9000000 + writers.writes : writers.writes % 10;
            put_numbered(range, number, writers.size);
            writers.writes++;
            wrote = true;
        }
    }
    writers.waited_ms = wrote ? 0 : writers.waited_ms + 10;
    if (writers.waited_ms > writers.waited_ms_max) writers.waited_ms_max = writers.waited_ms;
    run(10);
    (void)engine_checkpoint_step(world.node->host.engine);
    receive();
}

static void tick_for(uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i += 10)
        tick();
}

static void set_moves(const char *change)
{
    char detail[200];
    struct move_settings settings = world.node->host.catchup.moves.settings;
    cr_assert(move_settings_change(&settings, change, detail, sizeof detail), "%s", detail);
    moves_set(&world.node->host, &settings);
}

/* The first `copied` ranges have KEYS values together, and get node 2 as a learner. All ranges are written. */
static void begin_busy(uint16_t ranges, uint16_t copied)
{
    world.ranges = ranges;
    begin(SELF_LEADS, false);
    lead();
    silence(true);
    for (uint64_t i = 0; i < KEYS; i++) {
        put_numbered((uint16_t)(1 + i % copied), i, VALUE);
        run(10);
        end_checkpoint();
    }
    checkpoint();
    world.node->membership.alone = false;
    run(200);
    char limit[32];
    (void)snprintf(limit, sizeof limit, "limit %d", LIMIT);
    set_moves(limit);
    for (uint16_t i = 1; i <= copied; i++) {
        struct raft_config next = range_of(i)->raft.config;
        next.learners[next.learner_count++] = 2;
        cr_assert(group_propose_config(range_of(i), &next));
    }
    writers =
        (struct writers){.first = 1, .last = ranges, .per_tick = WRITES_PER_TICK, .size = VALUE};
}

static bool has_caught_up(uint16_t range)
{
    const struct raft_progress *progress = raft_progress_of(&range_of(range)->raft, 2);
    return progress->match > 0 && progress->match + 128 >= range_of(range)->raft.last;
}

static void assert_catches_up(uint16_t ranges, uint32_t seconds, uint32_t offers)
{
    uint32_t ms = 0;
    for (uint16_t i = 1; i <= ranges; i++) {
        for (; !has_caught_up(i); ms += 10) {
            cr_assert_lt(ms, seconds * 1000, "range %u after %u snapshots", i, receiver.offers[i]);
            tick();
        }
        cr_assert_eq(receiver.offers[i], offers);
    }
    cr_assert_lt(writers.waited_ms_max, 1000, "writers waited for %llu ms",
        (unsigned long long)writers.waited_ms_max);
}

Test(catchup, a_busy_range_arrives_although_its_copy_outlasts_the_log)
{
    begin_busy(1, 1);
    assert_catches_up(1, 20, 1);
    cr_assert_gt(writers.writes * VALUE, 2 << 20, "the writers got most of the log");
    tick_for(1000);
    uint64_t before = writers.writes;
    tick_for(1000);
    cr_assert_eq(writers.writes - before, 100 * WRITES_PER_TICK, "they have their speed back");
}

Test(catchup, a_snapshot_does_not_chase_new_keys)
{
    begin_busy(1, 1);
    writers.insert = true;
    while (receiver.offers[1] == 0)
        tick();
    uint64_t size = (KEYS + writers.writes) * VALUE;
    assert_catches_up(1, 25, 1);
    cr_assert_lt(receiver.chunk_bytes, size + size / 50);
}

Test(catchup, several_busy_ranges_arrive)
{
    begin_busy(RANGES_MAX, RANGES_MAX);
    assert_catches_up(RANGES_MAX, 25, 1);
}

Test(catchup, a_quiet_range_arrives_while_another_fills_the_log)
{
    begin_busy(2, 1);
    writers.first = 2;
    for (int i = 0; !has_caught_up(1); i++) {
        cr_assert_lt(i, 100);
        cr_assert_not(i > 10 && node_holds_writes(world.node, 1), "its own writers are not held");
        put_numbered(1, 0, 10);
        tick_for(200);
    }
    cr_assert_eq(receiver.offers[1], 1);
}

/* The receiver replays half as fast as clients would write. */
Test(catchup, a_slow_replay_ends_too)
{
    begin_busy(1, 1);
    set_moves("limit 400000");
    writers.size = 1;
    writers.per_tick = 20;
    receiver.replay_per_s = 1000;
    assert_catches_up(1, 60, 1);
}

/* Range 1 can commit nothing until node 2 has its snapshot, so no checkpoint brings that snapshot nearer to the end of
 * the WAL, which range 2 has filled. */
Test(catchup, a_snapshot_does_not_wait_for_a_checkpoint_that_cannot_help)
{
    begin_with_learners(2);
    struct raft_config next = group()->raft.config;
    next.voters[next.voter_count++] = 2;
    next.learners[0] = next.learners[--next.learner_count];
    cr_assert(group_propose_config(group(), &next));
    settle();
    const struct entry *uncommitted = entries_get(&group()->entries, group()->applied + 1);
    cr_assert_not_null(uncommitted);
    const struct wal *wal = engine_wal(world.node->host.engine);
    while (wal_room_keeping(wal, uncommitted->lsn) > wal_kept_max(wal) / 8) {
        put_numbered(2, 0, VALUE);
        settle();
        end_checkpoint();
    }
    checkpoint();
    catchup_start(group(), &(struct raft_append){.to = 2, .first = 1, .last = 1, .snapshot = true});
    turn();
    cr_assert_neq(offered(2, 1), 0);
}

static void assert_writers_are_free(void)
{
    writers.waited_ms_max = 0;
    tick_for(3500);
    cr_assert_lt(writers.waited_ms_max, 1000);
    for (int i = 0; i < 500; i++) {
        cr_assert_not(node_holds_writes(world.node, 0));
        tick();
    }
}

static void begin_slowed(void)
{
    begin_busy(1, 1);
    tick_for(3000);
    cr_assert(throttle_is_active(&world.node->host, THROTTLE_REPLICA));
}

Test(catchup, a_dead_receiver_holds_no_writer)
{
    begin_slowed();
    receiver.dead = true;
    tick_for(1500); /* until the next chunk is due */
    assert_writers_are_free();
}

Test(catchup, a_stalled_receiver_holds_no_writer)
{
    begin_slowed();
    receiver.stalled = true;
    tick_for(1500);
    assert_writers_are_free();
}

/* Otherwise that receiver would use one of the leader's four snapshot slots for ever. */
Test(catchup, a_receiver_that_takes_no_chunk_is_given_up_after_five_minutes)
{
    begin_busy(1, 1);
    writers.per_tick = 0;
    receiver.full = true;
    while (receiver.offers[1] == 0)
        tick();
    tick_for(295000);
    cr_assert_eq(receiver.offers[1], 1);
    tick_for(15000);
    cr_assert_eq(receiver.offers[1], 2, "the resent chunks have not used up the rate limit");
}

Test(catchup, a_paused_move_holds_no_writer_and_ends_later)
{
    begin_slowed();
    set_moves("pause all");
    assert_writers_are_free();
    set_moves("resume");
    assert_catches_up(1, 20, 2);
}

Test(catchup, a_hold_of_another_node_expires)
{
    world.ranges = 2;
    begin(SELF_LEADS, false);
    lead();
    uint8_t body[12] = {0};
    store_u32(body, UINT32_MAX);
    store_u32(body + 4, 3); /* more than there are */
    store_u16(body + 8, 2);
    store_u16(body + 10, UINT16_MAX);
    deliver_to(0, 2, WIRE_HOLD, bytes_of(body, 8), bytes_of(NULL, 0));
    cr_assert_not(node_holds_writes(world.node, 0));
    store_u32(body + 4, 2);
    deliver_to(0, 2, WIRE_HOLD, bytes_of(body, sizeof body), bytes_of(NULL, 0));
    cr_assert(node_holds_writes(world.node, 2) && !node_holds_writes(world.node, 1));
    run(210);
    cr_assert_not(node_holds_writes(world.node, 0));
}

Test(catchup, a_regrouping_goes_on_slowly_under_holds_that_never_end)
{
    enum { SLICE = 256 << 10 };
    begin(SELF_LEADS, false);
    lead();
    uint8_t body[10] = {0};
    store_u32(body, 200);
    store_u32(body + 4, 1);
    store_u16(body + 8, 1);
    unsigned slices = 0;
    for (int i = 0; i < 200; i++, run(10)) {
        deliver_to(0, 2, WIRE_HOLD, bytes_of(body, sizeof body), bytes_of(NULL, 0));
        if (!node_move_may_send(world.node, false)) continue;
        node_move_sent(world.node, SLICE);
        slices++;
    }
    cr_assert(slices >= 7 && slices <= 9, "%u slices in two seconds", slices);
}

static void ignore_result(void *ctx, enum err err)
{
    (void)ctx, (void)err;
}

/* The entry after a checkpoint lies between two samples, and memory has dropped it. */
Test(catchup, the_log_can_be_read_from_right_after_a_checkpoint)
{
    begin_with_learners(1);
    world.node->host.cache.max = 0;
    for (int i = 0; i < 10; i++)
        (void)put("a", 10);
    settle();
    engine_checkpoint(world.node->host.engine, ignore_result, NULL);
    uint64_t stored = group()->applied;
    for (int i = 0; i < 10; i++) {
        (void)put("a", 10);
        settle();
    }
    struct raft_config alone = group()->raft.config;
    alone.learner_count = 0; /* nobody keeps the log */
    cr_assert(group_propose_config(group(), &alone));
    end_checkpoint();
    run(200);
    cr_assert_eq(group()->raft.first, stored + 1);
}

/* No checkpoint is made here, so the log reaches its budget. The disk has room. */
Test(catchup, a_log_at_its_budget_is_no_full_disk)
{
    begin_as_leader(false);
    while (node_admit(world.node, VALUE) == OK) {
        (void)put("a", VALUE);
        settle();
    }
    for (int i = 0; i < 150; i++) {
        cr_assert_eq(node_admit(world.node, VALUE), ERR_AGAIN);
        cr_assert_not(engine_is_full(world.node->host.engine));
        run(100);
    }
    end_checkpoint();
    checkpoint();
    cr_assert_eq(node_admit(world.node, VALUE), OK);
}
