#include <criterion/criterion.h>
#include <stdio.h>

#include "cluster/node/backup/past.h"
#include "tests/cluster/driver_world.h"

/* Writes that share a Raft entry, and entries that share a WAL record. */

TestSuite(proposals, .fini = end, .timeout = 600);

static void begin_put(const char *key, char letter)
{
    node_txn_begin(world.node);
    node_txn_share(world.node);
    uint8_t *at = node_put(world.node, 0, bytes_of_text(key), 1, 0);
    cr_assert_not_null(at);
    *at = (uint8_t)letter;
}

static ticket_t put_shared(const char *key, char letter)
{
    begin_put(key, letter);
    return node_txn_commit(world.node);
}

static struct value value_of(enum node_view view, const char *key)
{
    struct value value;
    cr_assert_eq(node_get(world.node, view, 0, bytes_of_text(key), &value), OK, "%s", key);
    return value;
}

/* An entry gets room for others only after its range has had several writes at once. */
static void begin_busy(void)
{
    begin_as_leader(false);
    for (char key[] = "0"; key[0] < '9'; key[0]++)
        (void)put_shared(key, 'v');
    settle();
}

static lsn_t last_lsn(void)
{
    struct wal_stats stats;
    wal_stats(engine_wal(world.node->host.engine), &stats);
    return stats.last;
}

Test(proposals, writes_of_other_keys_share_an_entry_and_one_key_gets_a_new_version)
{
    begin_busy();
    uint64_t first = group()->raft.last + 1;
    lsn_t lsn = last_lsn();
    ticket_t tickets[] = {
        put_shared("a", '1'), put_shared("b", '1'), put_shared("c", '1'), put_shared("a", '2')};
    cr_assert_eq(group()->raft.last, first + 1);
    cr_assert_eq(value_of(NODE_PENDING, "b").version, first);
    node_turn_end(world.node, false);
    cr_assert_eq(last_lsn(), lsn + 1);
    cr_assert_eq(node_ticket(world.node, tickets[1]), TICKET_WAITING);
    settle();
    for (size_t i = 0; i < sizeof tickets / sizeof *tickets; i++)
        cr_assert_eq(node_ticket(world.node, tickets[i]), TICKET_DONE);
    cr_assert_eq(group()->pending.count, 0);
    cr_assert_eq(value_of(NODE_COMMITTED, "a").bytes.at[0], '2');
    cr_assert_eq(value_of(NODE_COMMITTED, "a").version, first + 1);
    cr_assert_eq(value_of(NODE_COMMITTED, "b").version, first);
    cr_assert_eq(value_of(NODE_COMMITTED, "c").version, first);
}

Test(proposals, writes_that_cannot_share_get_no_room_for_others)
{
    enum { COUNT = 200, ENTRY_BYTES_MAX = 128 };
    char key[16];
    begin_busy();
    size_t before = group()->entries.bytes;
    for (int i = 0; i < COUNT; i++)
        (void)put_shared("hot", 'v');
    for (int i = 0; i < COUNT; i++) {
        snprintf(key, sizeof key, "%d", i);
        (void)(i % 2 == 0 ? put_shared(key, 'v') : put(key, 1));
    }
    node_turn_end(world.node, false);
    cr_assert_lt(group()->entries.bytes - before, (size_t)2 * COUNT * ENTRY_BYTES_MAX);
}

Test(proposals, a_transaction_keeps_the_version_that_it_has_seen)
{
    begin_busy();
    (void)put_shared("a", '1');
    begin_put("b", '1');
    uint64_t seen = value_of(NODE_PENDING, "b").version;
    (void)node_txn_commit(world.node);
    settle();
    cr_assert_eq(value_of(NODE_COMMITTED, "b").version, seen);
}

Test(proposals, signed_writes_clears_and_other_transactions_have_entries_of_their_own)
{
    begin_busy();
    uint64_t before = group()->raft.last;
    (void)put_shared("a", '1');
    begin_put("b", '1');
    node_txn_sign(world.node, 7);
    (void)node_txn_commit(world.node);
    (void)put_shared("c", '1');
    begin_put("d", '1');
    cr_assert(node_clear(world.node, 1, 1));
    (void)node_txn_commit(world.node);
    (void)put_shared("e", '1');
    (void)put("f", 1);
    (void)put_shared("g", '1');
    cr_assert_eq(group()->raft.last, before + 7);
}

Test(proposals, an_entry_has_the_time_of_its_last_write)
{
    begin_busy();
    (void)put_shared("a", '1');
    uint64_t index = group()->raft.last;
    pass(5);
    node_turn_begin(world.node);
    (void)put_shared("b", '1');
    cr_assert_eq(group()->raft.last, index);
    settle();
    cr_assert_eq(group()->told.applied_ms, node_now_ms(world.node));
}

Test(proposals, an_entry_that_was_sent_takes_no_more_writes)
{
    begin_busy();
    silence(true);
    (void)put_shared("a", '1');
    node_turn_end(world.node, false);
    say(2, (struct raft_message){.type = RAFT_APPEND_REPLY, .index = group()->raft.last});
    (void)put_shared("b", '1'); /* the WAL's first write is still in flight */
    node_turn_end(world.node, false);
    uint64_t sent = group()->raft.last;
    cr_assert_eq(raft_progress_of(&group()->raft, 2)->next, sent + 1);
    (void)put_shared("c", '1');
    cr_assert_eq(group()->raft.last, sent + 1);
}

Test(proposals, a_leader_logs_its_entries_before_a_new_leader_replaces_them)
{
    begin_busy();
    struct raft_message append = {.type = RAFT_APPEND,
        .term = group()->raft.term + 1,
        .index = group()->raft.last,
        .log_term = group()->raft.term};
    ticket_t ticket = put_shared("a", '1');
    uint8_t body[WIRE_RAFT_SIZE + 8 + ENTRY_WIRE_HEADER];
    wire_encode_raft(body, &append);
    store_u64(body + WIRE_RAFT_SIZE, 1);
    (void)entry_wire_encode(body + WIRE_RAFT_SIZE + 8, append.term, ENTRY_NOOP, 0);
    deliver(2, WIRE_APPEND, bytes_of(body, sizeof body), bytes_of("", 0));
    cr_assert_eq(node_ticket(world.node, ticket), TICKET_UNKNOWN);
    settle();
    restart();
    cr_assert_eq(group()->raft.last, append.index + 1);
    cr_assert_eq(raft_term_at(&group()->raft, append.index + 1), append.term);
}

Test(proposals, a_leader_that_steps_down_keeps_its_entries)
{
    begin_busy();
    (void)put_shared("a", '1');
    group_step_down(group());
    cr_assert_not_null(entries_get(&group()->entries, group()->raft.last));
}

Test(proposals, a_transaction_over_the_meta_range_and_another_is_one_record)
{
    begin(SELF_LEADS, false);
    lead();
    lsn_t lsn = last_lsn();
    node_txn_begin(world.node);
    cr_assert_not_null(node_put_in(world.node, META_RANGE, 5, bytes_of_text("m"), 0, 0));
    cr_assert_not_null(node_put(world.node, 0, bytes_of_text("a"), 0, 0));
    (void)node_txn_commit(world.node);
    cr_assert_eq(group()->log_lsn, lsn + 1);
    cr_assert_eq(group_of(&world.node->host, META_RANGE)->log_lsn, lsn + 1);
}

Test(proposals, the_writes_of_a_long_turn_fit_the_wal_and_survive_a_restart)
{
    enum { COUNT = 3000 }; /* more than a WAL record holds */
    char key[16];
    begin(SELF_LEADS, false);
    lead();
    for (int i = 0; i < COUNT; i++) {
        snprintf(key, sizeof key, "%d", i);
        (void)put_shared(key, 'v');
    }
    run(200);
    restart();
    run(1500);
    for (int i = 0; i < COUNT; i++) {
        snprintf(key, sizeof key, "%d", i);
        cr_assert_eq(value_of(NODE_COMMITTED, key).bytes.at[0], 'v');
    }
}

Test(proposals, an_entry_that_is_not_logged_does_not_hold_the_checkpoint_back)
{
    begin_busy();
    (void)put_shared("a", '1');
    cr_assert_eq(recovery_low_water(&world.node->host), world.node->host.log.durable);
}

Test(proposals, a_buffered_turn_shares_frame_and_write_with_the_next)
{
    begin_busy();
    struct wal *wal = engine_wal(world.node->host.engine);
    uint64_t frames = world.node->host.stats.frames_sent;
    ticket_t first = put_shared("a", 'v');
    node_turn_end_buffered(world.node);
    cr_assert(wal_waiting(wal) && !has_sent(2, WIRE_APPEND, 0));
    node_turn_begin(world.node);
    ticket_t second = put_shared("b", 'v');
    node_turn_end(world.node, false);
    cr_assert_not(wal_waiting(wal));
    cr_assert_eq(world.node->host.stats.frames_sent, frames + group()->raft.progress_count);
    settle();
    cr_assert_eq(node_ticket(world.node, first), TICKET_DONE);
    cr_assert_eq(node_ticket(world.node, second), TICKET_DONE);
}

Test(proposals, frames_are_packed_only_when_all_members_can_read_them)
{
    begin_as_leader(false);
    for (int level = LEVEL_PACKING - 1; level <= LEVEL_PACKING; level++) {
        world.node->membership.table.level = (uint16_t)level;
        world.packed_frames = 0;
        for (uint64_t i = 0; i < 4; i++)
            wire_send_words(&world.node->host, 2, NET_DATA, WIRE_HASH, 1, &i, 1);
        wire_flush(&world.node->host, 2, false);
        cr_assert_eq(world.packed_frames, level == LEVEL_PACKING);
    }
}
