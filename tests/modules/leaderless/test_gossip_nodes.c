#include <criterion/criterion.h>

#include "base/logger.h"
#include "modules/leaderless/gossip/record.h"
#include "modules/leaderless/replica/internal.h"
#include "tests/modules/leaderless/played_nodes.h"

/* Nodes with buckets of mode gossip, some of which nobody hears for a while. They hear of what they missed
 * (modules/leaderless/replica/hints.c). Deletions are forgotten in the end (tend.c), and no write with them. And some
 * that read by quorum, while voters change and after a loss. */

enum { BUCKET = 16, FORGOTTEN_MS = 8000 };

static struct node *alone, *also_alone; /* nothing comes from them or to them */
static struct node *stalled; /* nothing becomes durable there */
static struct played_message late[32]; /* what was for them, if a test wants that */
static uint32_t late_count, late_max;
static uint32_t sent[PLAYED_NODES][TELL_CLOCK + 1]; /* messages, by receiver and kind */

static void begin(void)
{
    logger_setup(LOG_NONE, false);
    played_begin(3);
    played.mode = BUCKET_GOSSIP;
    alone = also_alone = stalled = NULL;
    late_count = late_max = 0;
}

TestSuite(gossip_nodes, .init = begin, .fini = played_end, .timeout = 600);

static bool is_alone(uint16_t number)
{
    const struct node *node = &played.nodes[number - 1];
    return node == alone || node == also_alone;
}

static void pass(int ms)
{
    for (int i = 0; i < ms; i += 5) {
        for (int k = 0; k < PLAYED_NODES; k++) {
            if (&played.nodes[k] != stalled) played_sync(&played.nodes[k]);
            played_turn(&played.nodes[k], UINT32_MAX, false);
        }
        for (uint32_t count = played.message_count; count > 0; count--) {
            const struct played_message *first = &played.messages[0];
            sent[first->to - 1][first->at[0]]++;
            if (!is_alone(first->to) && !is_alone(first->from)) {
                played_turn(&played.nodes[first->to - 1], 0, false);
                continue;
            }
            if (is_alone(first->to) && late_count < late_max) late[late_count++] = *first;
            memmove(
                &played.messages[0], &played.messages[1], --played.message_count * sizeof *first);
        }
        played.now_ns += 5000000;
    }
}

/* ---- clients ---- */

static void on_done(struct leaderless_request *request, enum node_outcome outcome)
{
    cr_assert_eq(outcome, NODE_REPLIED);
    cr_assert_eq(request->err, OK);
}

static void ask(struct node *node, struct leaderless_request *request, enum leaderless_kind kind,
    const char *key)
{
    request->done = on_done;
    cr_assert_eq(leaderless_start(node->leaderless, request, kind, BUCKET, bytes_of_text(key)), OK);
    for (int i = 0; i < 100 && request->operation != NULL; i++)
        pass(10);
    cr_assert_null(request->operation);
}

static enum err set(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    (void)request;
    return record_write(stored, stamp, bytes_of_text("v"), 0, out);
}

static enum err clear(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    (void)request;
    return record_clear(stored, stamp, out);
}

static enum err add(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    (void)request;
    return counter_add(stored, 0, stamp, 1, out);
}

static void write(struct node *node, const char *key)
{
    struct leaderless_request request = {.change = set};
    ask(node, &request, LEADERLESS_WRITE, key);
}

static bool shows(struct node *node, const char *key)
{
    struct leaderless_request request = {0};
    ask(node, &request, LEADERLESS_READ_LOCAL, key);
    bool found = record_type(buffer_view(&request.record), node_now_ms(node)) == RECORD_VALUE;
    buffer_deinit(&request.record);
    return found;
}

/* ---- what was missed ---- */

Test(gossip_nodes, who_is_back_hears_at_once_of_what_it_missed)
{
    pass(4000); /* they have compared all that they have, and do not so again for a while */
    alone = &played.nodes[2];
    alone->up = false;
    write(&played.nodes[0], "kept");
    pass(1000);
    alone->up = true;
    alone = NULL;
    pass(500);
    cr_assert(shows(&played.nodes[2], "kept"));
}

/* The system sends on what a connection had taken when the network was cut, and it may come before anything else. */
Test(gossip_nodes, who_confirms_what_came_late_hears_of_what_was_written_since)
{
    struct leaderless_request deletion = {.change = clear};
    pass(4000);
    alone = &played.nodes[2];
    late_max = sizeof late / sizeof *late;
    write(&played.nodes[0], "gone");
    late_max = 0;
    alone->up = false;
    pass(1500);
    ask(&played.nodes[0], &deletion, LEADERLESS_WRITE, "gone");
    alone = NULL;
    memcpy(&played.messages[played.message_count], late, late_count * sizeof *late);
    played.message_count += late_count;
    pass(50);
    struct leaderless_stats stats;
    leaderless_stats(played.nodes[0].leaderless, &stats);
    cr_assert(stats.hints > 0 || !shows(&played.nodes[2], "gone"));
}

/* ---- numbers of buckets ---- */

Test(gossip_nodes, who_starts_before_it_has_heard_of_its_buckets_keeps_them)
{
    struct node *node = &played.nodes[2];
    played.generation = 1;
    for (int i = 0; i < PLAYED_NODES; i++)
        played.nodes[i].generation = 1;
    pass(100);
    write(&played.nodes[0], "kept");
    pass(100);
    alone = node;
    played_crash(node);
    node->generation =
        0; /* what is known of range 0 at first may be older than what is stored here */
    played_start(node);
    cr_assert_eq(leaderless_count(node->leaderless, 1, BUCKET), 1);
    pass(500);
    node->generation = 1;
    pass(500);
    cr_assert(shows(node, "kept"));
}

static void on_ended(struct leaderless_request *request, enum node_outcome outcome)
{
    *(enum node_outcome *)request->ctx = outcome;
}

Test(gossip_nodes, who_starts_before_it_has_heard_of_a_bucket_does_not_take_it_for_an_older_one)
{
    struct node *node = &played.nodes[2];
    enum node_outcome read = NODE_REPLIED, written = NODE_REPLIED;
    played.generation = 1;
    for (int i = 0; i < PLAYED_NODES; i++)
        played.nodes[i].generation = 1;
    pass(100);
    write(&played.nodes[0], "new");
    pass(100);
    played_crash(node);
    node->generation = 0;
    played_start(node);
    struct leaderless_request requests[] = {
        {.done = on_ended, .ctx = &read}, {.done = on_ended, .ctx = &written, .change = set}};
    const enum leaderless_kind kinds[] = {LEADERLESS_READ_LOCAL, LEADERLESS_WRITE};
    for (int i = 0; i < 2; i++)
        cr_assert_eq(leaderless_start(node->leaderless, &requests[i], kinds[i], BUCKET,
                         bytes_of_text(i == 0 ? "new" : "old")),
            OK);
    pass(100);
    node->generation = 1;
    pass(100);
    cr_assert_eq(read, NODE_UNAVAILABLE);
    cr_assert_eq(written, NODE_UNAVAILABLE);
    cr_assert(shows(node, "new"));
    cr_assert_not(shows(node, "old"));
}

/* ---- what is forgotten, and what not ---- */

static void delete_and_forget(void)
{
    struct leaderless_request request = {.change = clear};
    write(&played.nodes[0], "gone");
    ask(&played.nodes[0], &request, LEADERLESS_WRITE, "gone");
    pass(FORGOTTEN_MS);
}

static void heal(void)
{
    alone = NULL;
    pass(FORGOTTEN_MS);
    for (int i = 0; i < 3; i++) {
        cr_assert(shows(&played.nodes[i], "kept"), "node %d", i + 1);
        cr_assert_not(shows(&played.nodes[i], "gone"), "node %d", i + 1);
    }
}

Test(gossip_nodes, forgetting_waits_for_who_cannot_be_asked)
{
    pass(1000);
    alone = &played.nodes[3];
    write(alone, "kept");
    delete_and_forget();
    heal();
}

Test(gossip_nodes, forgetting_waits_until_its_keeper_knows_the_others)
{
    pass(1000);
    alone = &played.nodes[3];
    write(alone, "kept");
    delete_and_forget();
    played_crash(&played.nodes[0]);
    played.nodes[0].knows = 0;
    played_start(&played.nodes[0]);
    also_alone = &played.nodes[0];
    pass(1000);
    also_alone = NULL;
    played.nodes[0].knows = PLAYED_NODES;
    heal();
}

Test(gossip_nodes, forgetting_waits_until_its_keeper_knows_who_has_joined)
{
    pass(1000);
    alone = &played.nodes[3];
    write(alone, "kept");
    played.nodes[0].knows = 3;
    delete_and_forget();
    played.nodes[0].knows = PLAYED_NODES;
    heal();
}

static void start_late(struct node *node)
{
    played_crash(node);
    node->ahead_ms -= 2 * FORGOTTEN_MS;
    played_start(node);
    pass(5);
}

Test(gossip_nodes, who_was_asked_writes_above_it_though_its_clock_went_back)
{
    pass(1000);
    delete_and_forget();
    alone = &played.nodes[3];
    start_late(alone);
    write(alone, "kept");
    heal();
}

/* It has told the others, and lost its own note of the floor. */
Test(gossip_nodes, the_keeper_writes_above_its_floor_though_its_clock_went_back)
{
    struct node *keeper = &played.nodes[0];
    struct leaderless_request deletion = {.change = clear};
    pass(1000);
    ask(&played.nodes[1], &deletion, LEADERLESS_WRITE, "gone");
    for (int ms = 0; floor_of(played.nodes[1].leaderless, 1) <= 1; ms += 5) {
        cr_assert_lt(ms, 4 * FORGOTTEN_MS);
        pass(5);
    }
    alone = keeper;
    start_late(keeper);
    write(keeper, "kept");
    heal();
}

/* Its stamps would be ahead until then, and win against what others write later. */
Test(gossip_nodes, a_keeper_alone_promises_nothing_by_a_clock_that_is_ahead)
{
    struct node *keeper = &played.nodes[0];
    struct leaderless_request deletion = {.change = clear};
    pass(1000);
    ask(keeper, &deletion, LEADERLESS_WRITE, "gone");
    uint64_t bound = clock_bound(keeper->leaderless);
    alone = keeper;
    played_crash(keeper);
    keeper->ahead_ms += INT64_C(3600000);
    played_start(keeper);
    pass(FORGOTTEN_MS);
    cr_assert_leq(keeper->leaderless->promised, bound);
}

static void configure(struct node_voters voters)
{
    played_configure(&voters);
    for (int i = 0; i < PLAYED_NODES; i++)
        played.nodes[i].config = played.config_count - 1;
    pass(FORGOTTEN_MS);
}

/* It keeps the counter only, and is to say that it lacks the rest, not that the rest was deleted. */
Test(gossip_nodes, who_has_no_vote_any_more_has_forgotten_nothing)
{
    struct leaderless_request addition = {.change = add};
    pass(1000);
    write(&played.nodes[0], "kept");
    ask(&played.nodes[0], &addition, LEADERLESS_WRITE, "counter");
    delete_and_forget();
    configure((struct node_voters){.index = 2, .count = 3, .at = {2, 3, 4}});
    configure((struct node_voters){.index = 3, .count = 3, .at = {1, 2, 3}});
    heal();
}

/* ---- clocks ---- */

static int64_t counted(struct node *node, const char *key)
{
    struct leaderless_request request = {0};
    ask(node, &request, LEADERLESS_READ, key);
    int64_t value = counter_value(buffer_view(&request.record));
    buffer_deinit(&request.record);
    return value;
}

/* Others remember what it had added and removed, and when; it has forgotten that, and its clock is late. */
Test(gossip_nodes, what_is_added_after_a_start_with_a_late_clock_counts)
{
    struct node *guest = &played.nodes[3];
    struct leaderless_request addition = {.change = add, .adds = true},
                              deletion = {.change = clear};
    pass(1000);
    ask(guest, &addition, LEADERLESS_WRITE, "counter");
    ask(guest, &deletion, LEADERLESS_WRITE, "counter");
    pass(2000);
    alone = guest;
    start_late(guest);
    ask(guest, &addition, LEADERLESS_WRITE, "counter");
    alone = NULL;
    pass(2000);
    for (int i = 0; i < 3; i++)
        cr_assert_eq(counted(&played.nodes[i], "counter"), 1, "node %d", i + 1);
}

static enum err set_name(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    return record_write(stored, stamp, bytes_of_text(request->ctx), 0, out);
}

/* Nobody else hears of it meanwhile. */
static void write_at_once(struct node *node, const char *value)
{
    struct leaderless_request request = {
        .done = on_done, .change = set_name, .ctx = (void *)(uintptr_t)value};
    enum err err = leaderless_start(
        node->leaderless, &request, LEADERLESS_WRITE, BUCKET, bytes_of_text("key"));
    cr_assert_eq(err, OK);
    for (int i = 0; i < 5; i++) {
        played_turn(node, UINT32_MAX, false);
        played_sync(node);
    }
    cr_assert_null(request.operation);
    played.now_ns += 100000;
}

static void overwrite(void)
{
    struct record record;
    write_at_once(&played.nodes[2], "older");
    write_at_once(&played.nodes[0], "newer");
    pass(1000);
    for (int i = 0; i < 3; i++) {
        struct leaderless_request request = {0};
        ask(&played.nodes[i], &request, LEADERLESS_READ, "key");
        cr_assert_eq(record_get(buffer_view(&request.record), &record), OK);
        cr_assert(bytes_equal(record.value, bytes_of_text("newer")), "node %d", i + 1);
        buffer_deinit(&request.record);
    }
}

Test(gossip_nodes, the_later_one_of_two_writes_within_a_millisecond_stays)
{
    pass(1000);
    overwrite();
}

Test(gossip_nodes, all_go_by_the_clock_that_is_ahead)
{
    played.nodes[2].ahead_ms = 300;
    pass(3000);
    overwrite();
}

Test(gossip_nodes, a_clock_that_is_set_changes_nothing_at_once)
{
    pass(3000);
    played.nodes[2].ahead_ms = 3600 * 1000;
    overwrite();
}

/* ---- nodes without a copy ---- */

static void on_anything(struct leaderless_request *request, enum node_outcome outcome)
{
    *(enum node_outcome *)request->ctx = outcome;
}

Test(gossip_nodes, who_hears_from_nobody_does_not_say_that_there_is_nothing)
{
    enum node_outcome outcome = NODE_REPLIED;
    struct leaderless_request request = {.done = on_anything, .ctx = &outcome};
    struct node *guest = &played.nodes[3];
    pass(1000);
    write(&played.nodes[0], "kept");
    alone = guest;
    cr_assert_eq(leaderless_start(
                     guest->leaderless, &request, LEADERLESS_READ, BUCKET, bytes_of_text("kept")),
        OK);
    pass(3000);
    cr_assert_eq(outcome, NODE_UNAVAILABLE);
    alone = NULL;
    cr_assert(shows(guest, "kept"));
}

/* Whichever replica it asks first: one of them is back, and has not heard of the key yet. */
Test(gossip_nodes, what_a_deletion_has_found_is_gone)
{
    static const char *const keys[] = {"a", "b", "c"};
    struct node *guest = &played.nodes[3], *back = &played.nodes[1];
    pass(4000);
    for (int i = 0; i < 3; i++) {
        struct leaderless_request addition = {.change = add, .adds = true};
        alone = back;
        ask(&played.nodes[0], &addition, LEADERLESS_WRITE, keys[i]);
        alone = NULL;
        struct leaderless_request deletion = {.change = clear};
        ask(guest, &deletion, LEADERLESS_READ_TO_REMOVE, keys[i]);
        cr_assert_eq(record_type(buffer_view(&deletion.record), 0), RECORD_COUNTER);
        ask(guest, &deletion, LEADERLESS_WRITE, keys[i]);
    }
    pass(2000);
    for (int i = 0; i < 3; i++)
        cr_assert_eq(counted(&played.nodes[i], keys[i]), 0, "%s", keys[i]);
}

Test(gossip_nodes, what_is_kept_for_a_replaced_node_goes_to_the_new_one)
{
    struct leaderless_stats stats;
    pass(4000);
    alone = &played.nodes[2];
    alone->up = false;
    write(&played.nodes[0], "kept");
    configure((struct node_voters){.index = 2, .count = 3, .at = {1, 2, 4}});
    leaderless_stats(played.nodes[0].leaderless, &stats);
    cr_assert_eq(stats.hints, 0);
    cr_assert(shows(&played.nodes[3], "kept"));
}

/* ---- while voters change ---- */

/* What was written before may be with a majority of the old voters alone. */
Test(gossip_nodes, who_gathers_while_voters_change_asks_the_old_ones)
{
    enum { BACKUP = 7 };
    struct node *leader = &played.nodes[0];
    played.mode = BUCKET_QUORUM;
    pass(4000);
    alone = leader;
    write(&played.nodes[1], "kept");
    alone = &played.nodes[1];
    also_alone = &played.nodes[2];
    played_configure(&(struct node_voters){
        .index = 2, .count = 3, .at = {1, 2, 4}, .before_count = 3, .before = {1, 2, 3}});
    for (int i = 0; i < PLAYED_NODES; i++)
        played.nodes[i].config = 1;
    for (int i = 0; i < 100; i++, pass(50))
        cr_assert_not(leaderless_gathered(leader->leaderless, 1, BACKUP));
    also_alone = NULL;
    for (int i = 0; !leaderless_gathered(leader->leaderless, 1, BACKUP); i++, pass(50))
        cr_assert_lt(i, 1000);
    cr_assert(shows(leader, "kept"));
}

/* A read by quorum waits for others than those who can be asked now: these do not have the key. */
static void finds_once_all_are_back(struct node *node, const char *key)
{
    enum node_outcome outcome = NODE_UNKNOWN;
    struct leaderless_request read = {.done = on_anything, .ctx = &outcome};
    enum err err =
        leaderless_start(node->leaderless, &read, LEADERLESS_READ, BUCKET, bytes_of_text(key));
    cr_assert_eq(err, OK);
    pass(1000);
    cr_assert_neq(outcome, NODE_REPLIED);
    alone = also_alone = NULL;
    pass(500);
    cr_assert_eq(outcome, NODE_REPLIED);
    cr_assert_eq(record_type(buffer_view(&read.record), 0), RECORD_VALUE);
    buffer_deinit(&read.record);
}

/* Who has lost its vote and not heard of it finds a majority of the old voters, which lacks what was written since. */
Test(gossip_nodes, who_goes_by_old_voters_is_told_of_the_new_ones)
{
    struct node *former = &played.nodes[0];
    played.mode = BUCKET_QUORUM;
    pass(4000);
    played_configure(&(struct node_voters){.index = 2, .count = 3, .at = {2, 3, 4}});
    for (int i = 1; i < PLAYED_NODES; i++)
        played.nodes[i].config = 1;
    alone = former;
    also_alone = &played.nodes[1];
    write(&played.nodes[3], "kept");
    alone = &played.nodes[2];
    also_alone = &played.nodes[3];
    finds_once_all_are_back(former, "kept");
}

Test(gossip_nodes, who_has_just_got_a_vote_knows_that_it_lacks_records)
{
    pass(4000);
    write(&played.nodes[0], "kept");
    played_configure(&(struct node_voters){.index = 2, .count = 3, .at = {1, 2, 4}});
    for (int i = 0; i < PLAYED_NODES; i++)
        played.nodes[i].config = 1;
    cr_assert(shows(&played.nodes[3], "kept"));
}

/* ---- after a loss ---- */

static enum record_type type_by_quorum(struct node *node, const char *key)
{
    struct leaderless_request request = {0};
    ask(node, &request, LEADERLESS_READ, key);
    enum record_type type = record_type(buffer_view(&request.record), 0);
    buffer_deinit(&request.record);
    return type;
}

/* Whoever else has the record cannot be reached. */
Test(gossip_nodes, who_has_read_a_record_tells_the_replica_that_has_lost_it)
{
    struct node *loser = &played.nodes[0], *guest = &played.nodes[3];
    played.mode = BUCKET_QUORUM;
    pass(4000);
    cr_assert_eq(type_by_quorum(guest, "kept"), RECORD_NOTHING); /* now it knows who votes */
    struct played_store before = loser->durable;
    ticket_t tickets = loser->tickets;
    alone = &played.nodes[2];
    write(loser, "kept");
    cr_assert_eq(type_by_quorum(guest, "kept"), RECORD_VALUE);
    played_crash(loser);
    loser->durable = before;
    loser->tickets = tickets;
    played_start(loser);
    alone = &played.nodes[1];
    finds_once_all_are_back(guest, "kept");
}

static bool has_stored(const struct node *node, struct bytes key)
{
    struct bytes record;
    return local_get(node->leaderless, 1, key, &record) == OK && record.size > 0;
}

/* A replica without a record says by its floor that the record was deleted. So it must give up the floor with a damaged
 * record, and not get it back from an exchange that has not brought the record. */
Test(gossip_nodes, a_damaged_record_comes_back_at_whatever_moment_it_is_found)
{
    uint8_t at[16];
    struct bytes key = local_key(at, BUCKET, bytes_of_text("kept"));
    struct node *loser = &played.nodes[1];
    for (int moment_ms = 0; moment_ms < 6000; moment_ms += 175) {
        played_end();
        begin();
        pass(4000);
        write(&played.nodes[0], "kept");
        write(&played.nodes[0], "gone");
        pass(500);
        ask(&played.nodes[0], &(struct leaderless_request){.change = clear}, LEADERLESS_WRITE,
            "gone");
        pass(FORGOTTEN_MS / 2 + moment_ms);
        played_damage(loser, key);
        stalled = loser;
        pass(moment_ms % 2 == 0 ? 60 : 400);
        stalled = NULL;
        pass(FORGOTTEN_MS);
        for (int i = 0; i < 3; i++)
            cr_assert(has_stored(&played.nodes[i], key), "node %d, at %d ms", i + 1, moment_ms);
    }
}

Test(gossip_nodes, a_floor_that_was_sent_before_a_loss_is_not_taken_after_it)
{
    uint8_t at[16];
    struct node *loser = &played.nodes[1];
    struct telling floor = {
        .kind = TELL_FLOOR, .range = 1, .index = played.configs[0].index, .stamp.time = 7};
    pass(4000);
    write(&played.nodes[0], "kept");
    pass(500);
    alone = loser;
    played_damage(loser, local_key(at, BUCKET, bytes_of_text("kept")));
    pass(100);
    tell(played.nodes[0].leaderless, loser->number, &floor);
    played_turn(loser, played.message_count - 1, false);
    cr_assert_eq(floor_of(loser->leaderless, 1), 0);
}

/* ---- full disks ---- */

static void fill_disks(void)
{
    for (int i = 0; i < PLAYED_NODES; i++)
        played.nodes[i].disk_full = true;
}

/* Returns what came of it. */
static enum node_outcome try_write(struct node *node, const char *key, bool *disk_full_out)
{
    enum node_outcome outcome = NODE_REPLIED;
    struct leaderless_request request = {.done = on_ended, .ctx = &outcome, .change = set};
    enum err err =
        leaderless_start(node->leaderless, &request, LEADERLESS_WRITE, BUCKET, bytes_of_text(key));
    cr_assert_eq(err, OK);
    pass(2100);
    cr_assert_null(request.operation);
    *disk_full_out = request.disk_full;
    return outcome;
}

/* `certain`: who takes a write knows that nobody has stored it. */
static void delete_on_full_disks(uint32_t voters, enum bucket_mode mode, bool certain)
{
    struct node *node = &played.nodes[0];
    struct leaderless_request deletion = {.change = clear};
    bool disk_full;
    played_end();
    played_begin(voters);
    played.mode = mode;
    pass(4000);
    write(node, "gone");
    pass(100);
    fill_disks();
    cr_assert_eq(try_write(node, "new", &disk_full), certain ? NODE_UNAVAILABLE : NODE_UNKNOWN);
    cr_assert_eq(disk_full, certain);
    ask(node, &deletion, LEADERLESS_WRITE, "gone");
    pass(100);
    for (uint32_t i = 0; i < voters; i++) {
        cr_assert_not(shows(&played.nodes[i], "gone"), "node %u", i + 1);
        cr_assert_not(shows(&played.nodes[i], "new"), "node %u", i + 1);
    }
}

Test(gossip_nodes, full_disks_refuse_writes_and_take_deletions)
{
    delete_on_full_disks(3, BUCKET_GOSSIP, true);
    delete_on_full_disks(1, BUCKET_QUORUM, true);
    delete_on_full_disks(3, BUCKET_QUORUM, false);
}

Test(gossip_nodes, others_store_what_the_full_disk_of_who_asks_them_refuses)
{
    bool disk_full;
    played.mode = BUCKET_QUORUM;
    pass(4000);
    played.nodes[0].disk_full = true;
    cr_assert_eq(try_write(&played.nodes[0], "kept", &disk_full), NODE_REPLIED);
}

Test(gossip_nodes, a_full_disk_takes_no_deletion_of_what_it_does_not_have)
{
    struct node *full = &played.nodes[2];
    struct leaderless_request deletion = {.change = clear};
    pass(4000);
    write(&played.nodes[0], "kept");
    pass(100);
    full->disk_full = true;
    uint32_t before = full->durable.count;
    write(&played.nodes[0], "gone");
    ask(&played.nodes[0], &deletion, LEADERLESS_WRITE, "gone");
    pass(500);
    cr_assert_eq(full->durable.count, before);
}

/* The only voter starts with records and without their sums. */
static struct node *restored(void)
{
    struct node *node = &played.nodes[0];
    played_end();
    played_begin(1);
    played.mode = BUCKET_GOSSIP;
    pass(1000);
    write(node, "kept");
    played_crash(node);
    struct played_store *store = &node->durable;
    for (uint32_t i = store->count; i-- > 0;) {
        if (load_u16_be(store->entries[i].key) != BUCKET)
            store->entries[i] = store->entries[--store->count];
    }
    played_start(node);
    return node;
}

Test(gossip_nodes, a_dropped_bucket_leaves_a_full_disk)
{
    struct node *node = restored();
    node->disk_full = node->drops = true;
    played.generation = 1;
    pass(500);
    for (uint32_t i = 0; i < node->durable.count; i++)
        cr_assert_neq(load_u16_be(node->durable.entries[i].key), BUCKET);
}

/* ---- how many keys ---- */

Test(gossip_nodes, keys_are_counted_before_their_sums_are_durable)
{
    struct node *node = restored();
    for (int i = 0; i < 10; i++) {
        cr_assert_eq(leaderless_count(node->leaderless, 1, BUCKET), 1, "after %d turns", i);
        pass(5);
    }
}

static enum err set_briefly(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    return record_write(stored, stamp, bytes_of_text("v"), node_now_ms(request->ctx) + 100, out);
}

Test(gossip_nodes, a_key_is_not_counted_once_it_has_expired)
{
    struct node *node = &played.nodes[0];
    struct leaderless_request request = {.change = set_briefly, .ctx = node};
    pass(1000);
    write(node, "kept");
    cr_assert_eq(leaderless_count(node->leaderless, 1, BUCKET), 1);
    ask(node, &request, LEADERLESS_WRITE, "brief");
    cr_assert_eq(leaderless_count(node->leaderless, 1, BUCKET), 2);
    for (int i = 0; i < 10; i++) { /* before it is removed, and after */
        pass(100);
        cr_assert_eq(leaderless_count(node->leaderless, 1, BUCKET), 1, "after %d00 ms", i + 1);
    }
}

Test(gossip_nodes, nor_is_one_that_was_not_durable_when_keys_were_last_counted)
{
    struct node *node = &played.nodes[0];
    struct leaderless_request request = {.done = on_done, .change = set_briefly, .ctx = node};
    pass(1000);
    write(node, "kept");
    enum err err = leaderless_start(
        node->leaderless, &request, LEADERLESS_WRITE, BUCKET, bytes_of_text("brief"));
    cr_assert_eq(err, OK);
    played_turn(node, UINT32_MAX, false);
    cr_assert_eq(leaderless_count(node->leaderless, 1, BUCKET), 1);
    pass(150);
    cr_assert_null(request.operation);
    cr_assert_eq(leaderless_count(node->leaderless, 1, BUCKET), 1);
}

/* ---- flushes ---- */

/* Looks into the node's store, since a read might repair it. */
static bool holds(const struct node *node, const char *key)
{
    uint8_t at[16];
    struct bytes record;
    cr_assert_eq(
        local_get(node->leaderless, 1, local_key(at, BUCKET, bytes_of_text(key)), &record), OK);
    return local_shows(record);
}

/* Returns whether all members took part. */
static bool gather_everywhere(uint64_t id)
{
    bool all;
    for (int ms = 0; !leaderless_gathered_everywhere(played.nodes[0].leaderless, 1, id, &all);
        ms += 5) {
        cr_assert_lt(ms, 1000);
        pass(5);
    }
    return all;
}

static void write_flush_mark(void)
{
    uint8_t at[FLUSH_MARK_KEY_SIZE];
    struct leaderless *leader = played.nodes[0].leaderless;
    struct leaderless_request request = {.done = on_done, .change = flush_mark_write};
    cr_assert_eq(
        leaderless_start(leader, &request, LEADERLESS_WRITE, BUCKET, flush_mark_key(leader, 1, at)),
        OK);
    pass(50);
    cr_assert_null(request.operation);
}

/* Node 3 has not heard that it has lost its vote, so it hands nothing over. */
Test(gossip_nodes, a_flush_finds_the_keys_of_a_former_replica)
{
    pass(4000);
    alone = &played.nodes[2];
    write(alone, "key");
    hints_free(alone->leaderless);
    played_configure(&(struct node_voters){.index = 2, .count = 3, .at = {1, 2, 4}});
    for (int i = 0; i < PLAYED_NODES; i++)
        played.nodes[i].config = i != 2;
    alone->up = false;
    cr_assert_not(gather_everywhere(1));
    alone->up = true;
    alone = NULL;
    cr_assert(gather_everywhere(2));
    cr_assert(holds(&played.nodes[0], "key"));
}

Test(gossip_nodes, a_flush_mark_deletes_the_older_writes_of_an_absent_node)
{
    for (int absent = 2; absent <= 3; absent++) { /* a replica, and a node without one */
        played_end();
        begin();
        pass(4000);
        alone = &played.nodes[absent];
        write(alone, "gone");
        write_flush_mark();
        write(alone, "kept");
        pass(FORGOTTEN_MS);
        played_crash(alone);
        played_start(alone);
        heal();
        cr_assert_not(shows(&played.nodes[absent], "gone"));
    }
}

Test(gossip_nodes, a_write_after_a_flush_mark_from_a_fast_clock_stays)
{
    pass(4200); /* between two comparisons of clocks */
    played.nodes[0].ahead_ms = 450;
    write_flush_mark();
    played.nodes[0].ahead_ms = 0;
    write(&played.nodes[1], "replica");
    write(&played.nodes[3], "guest");
    pass(100);
    cr_assert(holds(&played.nodes[0], "replica") && holds(&played.nodes[0], "guest"));
}

Test(gossip_nodes, full_disks_take_a_flush_mark)
{
    pass(4000);
    fill_disks();
    write_flush_mark();
    cr_assert(gather_everywhere(1));
}

/* ---- the cost of healing ---- */

static const char *const four_keys[] = {"a", "b", "c", "d"};

Test(gossip_nodes, a_slow_replica_gets_probes_and_not_all_hints_again)
{
    pass(4000);
    stalled = &played.nodes[2];
    for (int i = 0; i < 4; i++)
        write(&played.nodes[0], four_keys[i]);
    pass(1200);
    stalled = NULL;
    pass(1000);
    cr_assert_eq(hints_count(played.nodes[0].leaderless), 0);
    cr_assert_eq(sent[2][TELL_MERGE], 4 + 2);
}

Test(gossip_nodes, lost_hints_follow_a_confirmed_probe_at_once)
{
    pass(4000);
    alone = &played.nodes[2];
    for (int i = 0; i < 4; i++)
        write(&played.nodes[0], four_keys[i]);
    pass(50);
    alone = NULL;
    pass(600);
    for (int i = 0; i < 4; i++)
        cr_assert(holds(&played.nodes[2], four_keys[i]));
}

Test(gossip_nodes, no_requests_queue_up_for_a_dead_replica)
{
    pass(4000);
    alone = &played.nodes[2];
    alone->up = false;
    write(&played.nodes[3], "key");
    cr_assert(sent[1][TELL_LOOK] == 1 && sent[2][TELL_LOOK] == 0);
}

/* ---- quorum writes that a replica misses ---- */

/* Node 3 loses the messages of one write, and never seems dead. */
static void miss_quorum_write(struct node *coordinator)
{
    played.mode = BUCKET_QUORUM;
    pass(4000);
    alone = &played.nodes[2];
    write(coordinator, "key");
    alone = NULL;
    cr_assert_not(holds(&played.nodes[2], "key"));
}

Test(gossip_nodes, a_missed_quorum_write_comes_as_a_hint)
{
    miss_quorum_write(&played.nodes[0]);
    pass(1100);
    cr_assert(holds(&played.nodes[2], "key"));
}

Test(gossip_nodes, a_coordinator_without_a_replica_makes_the_straggler_compare)
{
    miss_quorum_write(&played.nodes[3]);
    pass(4500);
    cr_assert(holds(&played.nodes[2], "key"));
}

Test(gossip_nodes, replicas_compare_when_a_coordinator_dies)
{
    miss_quorum_write(&played.nodes[3]);
    alone = &played.nodes[3];
    alone->up = false;
    pass(2500);
    cr_assert(holds(&played.nodes[2], "key"));
}

Test(gossip_nodes, replicas_compare_when_a_coordinator_restarts)
{
    miss_quorum_write(&played.nodes[3]);
    played_crash(&played.nodes[3]);
    played_start(&played.nodes[3]);
    pass(2500);
    cr_assert(holds(&played.nodes[2], "key"));
}

Test(gossip_nodes, a_coordinator_gets_the_quorum_write_that_its_disk_refused)
{
    struct node *node = &played.nodes[0];
    played.mode = BUCKET_QUORUM;
    pass(4000);
    node->disk_full = true;
    write(node, "key");
    node->disk_full = false;
    cr_assert_not(holds(node, "key"));
    pass(3500);
    cr_assert(holds(node, "key"));
}

Test(gossip_nodes, a_quorum_write_that_all_confirm_costs_no_further_message)
{
    played.mode = BUCKET_QUORUM;
    pass(4000);
    write(&played.nodes[3], "key"); /* the replicas get to know this node */
    pass(5000);
    memset(sent, 0, sizeof sent);
    write(&played.nodes[0], "key");
    write(&played.nodes[3], "key");
    pass(5000);
    for (int i = 0; i < 3; i++)
        cr_assert_eq(sent[i][TELL_MERGE] + sent[i][TELL_TREE], 0);
}

Test(gossip_nodes, damage_behind_the_row_cache_does_not_block_comparisons)
{
    uint8_t at[16];
    struct node *straggler = &played.nodes[2];
    write(&played.nodes[0], "cached");
    miss_quorum_write(&played.nodes[3]);
    straggler->caches = true;
    played_damage(straggler, local_key(at, BUCKET, bytes_of_text("cached")));
    pass(4500);
    cr_assert(holds(straggler, "key") && holds(straggler, "cached"));
}
