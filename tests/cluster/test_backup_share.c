#include <criterion/criterion.h>
#include <stdio.h>

#include "base/hash.h"
#include "cluster/node/backup/backup_internal.h"
#include "storage/archive/backup.h"
#include "tests/cluster/driver_world.h"

/* A leader's part in a backup that another node is asked for, which the test plays; and the backup of a node alone. */

TestSuite(backup_share, .fini = end, .timeout = 600);

enum { ASKER = 5 };
static uint64_t backup_id = 77;

static void work(void)
{
    for (int i = 0; i < 12; i++) {
        turn();
        (void)engine_checkpoint_step(node_engine(world.node));
    }
}

static void begin_with_asker(void)
{
    begin_as_leader(false);
    world.node->membership.table.next_number = ASKER + 1;
    peer_of(world.node, ASKER)->addressed = true;
}

static void tell(enum backup_step step, uint32_t attempt)
{
    uint8_t head[BACKUP_HEAD];
    store_u64(head, backup_id);
    store_u32(head + 8, step);
    store_u32(head + 12, attempt);
    buffer_reset(&world.sent[0], SIZE_MAX);
    deliver_to(0, ASKER, WIRE_BACKUP, bytes_of(head, sizeof head), bytes_of(NULL, 0));
    work();
}

/* The last answer; 0: there was none. */
static uint32_t answered(void)
{
    struct bytes rest = buffer_view(&world.sent[0]);
    struct message message;
    uint32_t step = 0;
    while (message_next(&rest, &message) == OK) {
        if (message.type == WIRE_BACKUP && load_u64(message.body.at) == backup_id)
            step = load_u32(message.body.at + 8);
    }
    return step;
}

Test(backup_share, writes_wait_for_the_moment_but_not_for_ever)
{
    begin_with_asker();
    tell(BACKUP_PREPARE, 1);
    cr_assert_eq(answered(), BACKUP_READY);
    cr_assert_eq(node_admit(world.node, 10), OK, "nobody waits for an image");
    tell(BACKUP_HOLD, 2);
    cr_assert_eq(answered(), BACKUP_HELD);
    cr_assert_eq(node_admit(world.node, 10), ERR_AGAIN);
    cr_assert_eq(node_admit_removal(world.node, 10), ERR_AGAIN);
    run(BACKUP_HOLD_MS + 20);
    cr_assert_eq(node_admit(world.node, 10), OK, "whoever asked may be dead");
    tell(BACKUP_FIX, 2);
    cr_assert_eq(answered(), BACKUP_FAILED, "it has not held all the time");
}

Test(backup_share, a_cut_holds_writes_too)
{
    cr_assert(backup_is_cut(++backup_id));
    begin_with_asker();
    tell(BACKUP_PREPARE, 1);
    tell(BACKUP_HOLD, 2);
    cr_assert_eq(answered(), BACKUP_HELD);
    cr_assert_eq(node_admit(world.node, 10), ERR_AGAIN);
    (void)put("a", 3);
    settle();
    tell(BACKUP_FIX, 2);
    cr_assert_eq(answered(), BACKUP_FAILED, "a write has committed within the hold");
}

Test(backup_share, a_write_under_way_ends_before_it_holds)
{
    begin_with_asker();
    tell(BACKUP_PREPARE, 1);
    silence(true);
    ticket_t ticket = put("a", 3);
    tell(BACKUP_HOLD, 2);
    cr_assert_neq(answered(), BACKUP_HELD);
    silence(false);
    run(200); /* the followers are asked again */
    cr_assert_eq(node_ticket(world.node, ticket), TICKET_DONE);
    cr_assert_eq(answered(), BACKUP_HELD);
}

Test(backup_share, a_write_within_the_hold_spoils_the_moment)
{
    begin_with_asker();
    tell(BACKUP_PREPARE, 1);
    tell(BACKUP_HOLD, 2);
    (void)put("a", 3); /* by somebody who did not ask whether he may */
    settle();
    tell(BACKUP_FIX, 2);
    cr_assert_eq(answered(), BACKUP_FAILED);
}

Test(backup_share, the_moment_counts_when_a_majority_confirms_who_led)
{
    begin_with_asker();
    tell(BACKUP_PREPARE, 1);
    tell(BACKUP_HOLD, 2);
    silence(true);
    tell(BACKUP_FIX, 2);
    cr_assert_eq(answered(), 0, "somebody else may lead by now");
    cr_assert_eq(node_admit(world.node, 10), OK, "writes do not wait for that");
    silence(false);
    run(200);
    cr_assert_eq(answered(), BACKUP_FIXED);
}

Test(backup_share, a_leader_that_was_deposed_has_no_moment)
{
    begin_with_asker();
    tell(BACKUP_PREPARE, 1);
    tell(BACKUP_HOLD, 2);
    silence(true);
    tell(BACKUP_FIX, 2);
    say(2, (struct raft_message){.type = RAFT_HEARTBEAT, .term = group()->raft.term + 1});
    work();
    cr_assert_eq(answered(), BACKUP_FAILED);
}

Test(backup_share, an_image_is_kept_while_others_are_not_ready)
{
    begin_with_asker();
    for (uint64_t ms = 0; ms < 3 * BACKUP_SILENCE_MS; ms += 500) {
        tell(BACKUP_PREPARE, 1);
        run(500);
    }
    tell(BACKUP_HOLD, 2);
    cr_assert_eq(answered(), BACKUP_HELD);
}

/* This node asks, and the other leader takes its time. */
Test(backup_share, who_asks_lets_nobody_wait_in_silence)
{
    begin(SELF_LEADS, false);
    lead();
    world.node->membership.table.next_number = ASKER + 1;
    peer_of(world.node, ASKER)->addressed = true;
    struct range_report *report = &world.node->host.reports[1];
    struct node_backup *backup;
    cr_assert_eq(node_backup_open(world.node, BACKUP_WHOLE, &backup), OK);
    for (uint64_t ms = 0; ms < 3 * BACKUP_SILENCE_MS; ms += 100) {
        /* it leads range 1 in a later term */
        *report = (struct range_report){
            .leader = ASKER, .term = 1000, .heard_ns = world.node->host.now_ns};
        uint8_t head[BACKUP_HEAD];
        struct bytes rest = buffer_view(&world.sent[0]);
        struct message message;
        while (message_next(&rest, &message) == OK) {
            if (message.type != WIRE_BACKUP) continue;
            memcpy(head, message.body.at, sizeof head);
            store_u32(head + 8, BACKUP_PREPARING);
            deliver_to(0, ASKER, WIRE_BACKUP, bytes_of(head, sizeof head), bytes_of(NULL, 0));
        }
        buffer_reset(&world.sent[0], SIZE_MAX);
        run(100);
        (void)engine_checkpoint_step(node_engine(world.node));
        cr_assert_eq(node_backup_state(backup), ERR_AGAIN, "%s", node_backup_reason(backup));
        if (ms > 1000) cr_assert_neq(world.node->backups.shares[0], NULL, "its own image is kept");
    }
    node_backup_close(backup);
}

Test(backup_share, who_hears_nothing_more_gives_its_image_up)
{
    begin_with_asker();
    tell(BACKUP_PREPARE, 1);
    cr_assert_neq(world.node->backups.shares[0], NULL);
    run(BACKUP_SILENCE_MS + 50);
    cr_assert_eq(world.node->backups.shares[0], NULL);
    tell(BACKUP_FIX, 2);
    cr_assert_eq(answered(), BACKUP_FAILED);
}

Test(backup_share, the_next_backup_does_not_wait_long_for_one_whose_node_has_died)
{
    begin_with_asker();
    run(BACKUP_SILENCE_MS); /* the clock is past its first seconds */
    tell(BACKUP_PREPARE, 1);
    backup_peer_down(world.node, ASKER);
    run(BACKUP_LOST_MS / 2);
    cr_assert_neq(world.node->backups.shares[0], NULL, "perhaps only the connection broke");
    tell(BACKUP_PREPARE, 1);
    run(BACKUP_LOST_MS + 50);
    cr_assert_neq(world.node->backups.shares[0], NULL, "it was heard of again");
    backup_peer_down(world.node, ASKER);
    run(BACKUP_LOST_MS + 50);
    cr_assert_eq(world.node->backups.shares[0], NULL);
}

static void count_checkpoint(void *ctx, enum err err)
{
    uint32_t *count = ctx;
    if (err == OK) ++*count;
}

Test(backup_share, others_that_wait_for_a_checkpoint_only_delay_it)
{
    enum { WAITING = 8 }; /* as many as may */
    uint32_t count = 0;
    begin_with_asker();
    for (int i = 0; i < WAITING; i++)
        engine_checkpoint(node_engine(world.node), count_checkpoint, &count);
    tell(BACKUP_PREPARE, 1);
    cr_assert_eq(answered(), BACKUP_PREPARING);
    work();
    cr_assert_eq(count, WAITING);
    tell(BACKUP_PREPARE, 1);
    cr_assert_eq(answered(), BACKUP_READY);
}

Test(backup_share, one_backup_at_a_time)
{
    begin_with_asker();
    tell(BACKUP_PREPARE, 1);
    struct node_backup *backup, *second;
    cr_assert_eq(node_backup_open(world.node, BACKUP_WHOLE, &backup), OK);
    cr_assert_eq(node_backup_open(world.node, BACKUP_WHOLE, &second), ERR_BUSY);
    for (int i = 0; i < 400 && node_backup_state(backup) == ERR_AGAIN; i++) {
        run(20);
        tell(BACKUP_PREPARE, 1);
    }
    cr_assert_eq(node_backup_state(backup), ERR_BUSY);
    cr_assert_not_null(strstr(node_backup_reason(backup), "another backup"));
    node_backup_close(backup);
}

/* Reads it to its end; how many entries it has. */
static uint64_t read_all(struct node_backup *backup)
{
    struct backup_check check = {0};
    uint8_t bytes[1000];
    size_t size;
    enum err err;
    while ((err = node_backup_read(backup, bytes, sizeof bytes, &size)) != ERR_NOT_FOUND) {
        cr_assert(err == OK || err == ERR_AGAIN, "%s", node_backup_reason(backup));
        if (err == OK) cr_assert_eq(backup_check_take(&check, bytes_of(bytes, size)), OK);
        pass(1);
        work();
    }
    cr_assert(check.complete);
    cr_assert_eq(check.entries, check.expected);
    backup_check_deinit(&check);
    node_backup_close(backup);
    return check.entries;
}

Test(backup_share, a_node_alone_gives_all_it_has)
{
    begin(SELF_LEADS, false);
    lead();
    (void)put("before", 3);
    struct node_backup *backup;
    cr_assert_eq(node_backup_open(world.node, BACKUP_WHOLE, &backup), OK);
    for (int i = 0; i < 100 && node_backup_state(backup) == ERR_AGAIN; i++) {
        pass(1);
        work();
    }
    cr_assert_eq(node_backup_state(backup), OK);
    (void)put("after", 3);
    cr_assert_gt(read_all(backup), 0);
}

static uint64_t entries_of_backup(void)
{
    struct node_backup *backup;
    cr_assert_eq(node_backup_open(world.node, BACKUP_WHOLE, &backup), OK);
    for (int i = 0; i < 100 && node_backup_state(backup) == ERR_AGAIN; i++) {
        pass(1);
        work();
    }
    cr_assert_eq(node_backup_state(backup), OK);
    return read_all(backup);
}

Test(backup_share, receipts_are_left_out)
{
    begin(SELF_LEADS, false);
    lead();
    uint64_t before = entries_of_backup();
    node_txn_begin(world.node);
    for (uint16_t bucket = RECEIPT_BUCKET - 1; bucket <= RECEIPT_BUCKET + 1; bucket++)
        *node_put_in(world.node, 1, bucket, bytes_of_text("k"), 1, 0) = 'v';
    (void)node_txn_commit(world.node);
    run(100); /* the first one is closed, too */
    cr_assert_eq(entries_of_backup(), before + 2);
}

Test(backup_share, a_survivor_gives_what_it_has_when_that_is_asked_for)
{
    begin_as_leader(false);
    ticket_t ticket = put("a", 3);
    settle();
    cr_assert_eq(node_ticket(world.node, ticket), TICKET_DONE);
    silence(true);
    run(3000);
    cr_assert_not(node_serves(world.node, 1), "the majority is gone");
    struct node_backup *backup;
    cr_assert_eq(node_backup_open(world.node, BACKUP_WHOLE, &backup), OK);
    for (int i = 0; i < 800 && node_backup_state(backup) == ERR_AGAIN; i++) {
        run(20);
        work();
    }
    cr_assert_eq(node_backup_state(backup), ERR_CLOSED);
    cr_assert_str_eq(node_backup_reason(backup),
        "range 1 has no leader; if its majority is lost for good, use `duramen backup --salvage`");
    node_backup_close(backup);
    work();
    cr_assert_eq(node_backup_open(world.node, BACKUP_LOCAL, &backup), OK);
    cr_assert_gt(read_all(backup), 0);
}

/* What does not get smaller. */
static void put_noise(uint32_t number, size_t size)
{
    char key[16];
    snprintf(key, sizeof key, "%u", number);
    node_txn_begin(world.node);
    uint8_t *at = node_put(world.node, 0, bytes_of_text(key), size, 0);
    cr_assert_neq(at, NULL);
    for (size_t i = 0; i + 8 <= size; i += 8)
        store_u64(at + i, hash64(number, bytes_of((const uint8_t *)&i, sizeof i)));
    (void)node_txn_commit(world.node);
    pass(1);
    work();
}

Test(backup_share, a_reader_may_take_its_time)
{
    enum { VALUES = 1200, SIZE = 16000 }; /* more than waits for a reader */
    begin(SELF_LEADS, false);
    lead();
    for (uint32_t i = 0; i < VALUES; i++)
        put_noise(i, SIZE);
    struct node_backup *backup;
    cr_assert_eq(node_backup_open(world.node, BACKUP_WHOLE, &backup), OK);
    for (int i = 0; i < 100 && node_backup_state(backup) == ERR_AGAIN; i++) {
        pass(1);
        work();
    }
    run(BACKUP_SILENCE_MS + 1000);
    static uint8_t bytes[1 << 20];
    uint64_t all = 0;
    size_t size;
    enum err err;
    while ((err = node_backup_read(backup, bytes, sizeof bytes, &size)) == OK) {
        all += size;
        turn();
    }
    cr_assert_eq(err, ERR_NOT_FOUND, "%s", node_backup_reason(backup));
    cr_assert_gt(all, (uint64_t)VALUES * SIZE);
    node_backup_close(backup);
}

/* The id of the backup that peer 2 was asked for; 0: it was not. */
static uint64_t asked_of_peer(void)
{
    struct bytes rest = buffer_view(&world.sent[2]);
    struct message message;
    uint64_t id = 0;
    while (message_next(&rest, &message) == OK) {
        if (message.type == WIRE_BACKUP && load_u32(message.body.at + 8) == BACKUP_PREPARE)
            id = load_u64(message.body.at);
    }
    buffer_reset(&world.sent[2], SIZE_MAX);
    return id;
}

/* It leads range 1, and this node range 0; its checkpoint does not get on. */
static void run_behind_peer(uint64_t ms)
{
    uint64_t term = group()->raft.term;
    for (uint64_t i = 0; i < ms; i += 50) {
        say(2, (struct raft_message){.type = RAFT_HEARTBEAT, .term = term});
        run(50);
    }
}

static void say_ready(uint64_t id)
{
    uint8_t head[BACKUP_HEAD] = {0};
    store_u64(head, id);
    store_u32(head + 8, BACKUP_READY);
    deliver_to(0, 2, WIRE_BACKUP, bytes_of(head, sizeof head), bytes_of(NULL, 0));
}

/* Of both; the peer is ready. Returns its id. */
static uint64_t open_with_peer(struct node_backup **backup_out)
{
    begin_as_leader(false);
    silence(true);
    say(2, (struct raft_message){.type = RAFT_HEARTBEAT, .term = group()->raft.term + 1});
    turn();
    cr_assert_eq(node_backup_open(world.node, BACKUP_WHOLE, backup_out), OK);
    run_behind_peer(100);
    uint64_t id = asked_of_peer();
    cr_assert_neq(id, 0);
    say_ready(id);
    return id;
}

Test(backup_share, who_is_ready_hears_that_others_are_not)
{
    struct node_backup *backup;
    uint64_t id = open_with_peer(&backup);
    for (int i = 0; i < 3; i++) {
        say_ready(id);
        run_behind_peer(BACKUP_SILENCE_MS / 2);
        cr_assert_eq(node_backup_state(backup), ERR_AGAIN);
        cr_assert_eq(asked_of_peer(), id, "it would take this node for dead");
    }
    node_backup_close(backup);
}

Test(backup_share, a_leader_whose_writes_do_not_end_holds_others_up_for_a_small_part_of_the_time)
{
    struct node_backup *backup;
    uint32_t held = 0, all = 0;
    (void)open_with_peer(&backup);
    work(); /* this node gets ready, too */
    for (; all < 200; all++) {
        run_behind_peer(50);
        held += node_admit(world.node, 10) == ERR_AGAIN;
    }
    cr_assert_gt(held, 0);
    cr_assert_lt(held, all / 4, "%u of %u", held, all);
    node_backup_close(backup);
}
