#include <criterion/criterion.h>
#include <stdlib.h>

#include "modules/leaderless/gossip/items_internal.h"
#include "modules/leaderless/gossip/record.h"
#include "tests/modules/leaderless/laws.h"

/* Replicas `a` and `b` of one key, by example; test_gossip_histories.c has all the rest. Node 1 writes to `a`, node 2
 * to `b`, and each write has the next time. */

struct replica {
    struct buffer record;
    uint16_t node;
};

static struct replica a, b;
static uint64_t now;

static void begin(void)
{
    a = (struct replica){.node = 1};
    b = (struct replica){.node = 2};
    now = 0;
}

static void end(void)
{
    buffer_deinit(&a.record);
    buffer_deinit(&b.record);
}

static struct bytes stored(const struct replica *replica)
{
    return buffer_view(&replica->record);
}

static struct stamp stamp_at(const struct replica *replica, uint64_t time)
{
    return (struct stamp){.time = time, .node = replica->node, .start = 1};
}

static enum err replace(struct replica *replica, enum err err, struct buffer *record)
{
    if (err != OK) {
        cr_assert_eq(record->size, 0);
        buffer_deinit(record);
        return err;
    }
    buffer_deinit(&replica->record);
    replica->record = *record;
    return OK;
}

static void put(struct replica *replica, const char *value, int64_t expires_ms)
{
    struct buffer out = {0};
    struct stamp stamp = stamp_at(replica, ++now);
    enum err err = record_write(stored(replica), &stamp, bytes_of_text(value), expires_ms, &out);
    cr_assert_eq(replace(replica, err, &out), OK);
}

static void clear(struct replica *replica)
{
    struct buffer out = {0};
    struct stamp stamp = stamp_at(replica, ++now);
    cr_assert_eq(replace(replica, record_clear(stored(replica), &stamp, &out), &out), OK);
}

static enum err count(struct replica *replica, int64_t change)
{
    struct buffer out = {0};
    struct stamp stamp = stamp_at(replica, ++now);
    return replace(replica, counter_add(stored(replica), 0, &stamp, change, &out), &out);
}

static enum err add(struct replica *replica, struct bytes member, bool expected)
{
    struct buffer out = {0};
    struct stamp stamp = stamp_at(replica, ++now);
    bool added = expected;
    enum err err = set_change(stored(replica), 0, &stamp, SET_ADDS, member, &added, &out);
    cr_assert_eq(added, expected);
    return replace(replica, err, &out);
}

static enum err take_out(struct replica *replica, const char *member, bool expected)
{
    struct buffer out = {0};
    struct stamp stamp = stamp_at(replica, ++now);
    bool removed = expected;
    enum err err =
        set_change(stored(replica), 0, &stamp, SET_REMOVES, bytes_of_text(member), &removed, &out);
    cr_assert_eq(removed, expected);
    return replace(replica, err, &out);
}

static void meet(void)
{
    laws_join(&a.record, stored(&b));
    laws_join(&b.record, stored(&a));
    cr_assert(bytes_equal(stored(&a), stored(&b)));
}

static bool shows_value(const struct replica *replica, const char *value)
{
    struct record record;
    return record_type(stored(replica), 0) == RECORD_VALUE &&
        record_get(stored(replica), &record) == OK &&
        bytes_equal(record.value, bytes_of_text(value));
}

TestSuite(gossip_record, .init = begin, .fini = end);

/* Appends the stored form of a register, whatever was there before. */
static void record_put(struct buffer *out, const struct record *record)
{
    if (record->stamp.time == 0 && record->items.size == 0) return;
    record_end(out, bytes_put(record_begin(out, record, record->items.size), record->items));
}

/* ---- bytes ---- */

Test(gossip_record, its_bytes_are_those_of_the_document)
{
    static const uint8_t value[] = {1, 0, 2, 0, 7, 0, 0, 0, 0, 0, 0, 0, 3, 0, 0, 0, 9, 0, 0, 0, 0,
        0, 0, 0, 2, 0, 0, 0, 'o', 'k'};
    struct record record = {
        .stamp = {.time = 7, .node = 2, .start = 3}, .expires_ms = 9, .value = bytes_of_text("ok")};
    record_put(&a.record, &record);
    cr_assert(bytes_equal(stored(&a), bytes_of(value, sizeof value)));

    static const uint8_t set[] = {1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0,
        0, 0, 0, 0, 0, 0, /* no register */
        0, 0, /* no cells */
        1, 0, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, /* heard of node 2 */
        1, 0, 0, 0, 'm', 1, 0, 2, 0, 1, 0, 0, 0, 0, 0, 0, 0};
    cr_assert_eq(add(&b, bytes_of_text("m"), true), OK);
    cr_assert(bytes_equal(stored(&b), bytes_of(set, sizeof set)));

    buffer_reset(&b.record, 0);
    static const uint8_t cell[] = {1, 0, 2, 0, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, /* last */
        2, 0, 0, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, /* born, sum */
        0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, /* removed */
        0, 0}; /* no set */
    cr_assert_eq(count(&b, 5), OK);
    cr_assert(
        bytes_equal(bytes_of(b.record.at + 28, b.record.size - 28), bytes_of(cell, sizeof cell)));
}

Test(gossip_record, only_whole_records_are_taken)
{
    cr_assert_eq(count(&a, 5), OK);
    cr_assert_eq(add(&b, bytes_of_text("member"), true), OK);
    meet();
    put(&a, "value", 0);
    struct record record;
    for (size_t size = 1; size < a.record.size; size++) {
        uint8_t *copy = malloc(size); /* AddressSanitizer sees who looks behind it */
        memcpy(copy, a.record.at, size);
        /* without its items it is another record */
        bool whole = size == 28 + strlen("value");
        cr_assert_eq(
            record_get(bytes_of(copy, size), &record), whole ? OK : ERR_CORRUPT, "%zu", size);
        free(copy);
    }
    cr_assert_eq(record_get(stored(&a), &record), OK);
}

Test(gossip_record, a_key_that_was_never_written_has_no_bytes)
{
    struct record record;
    cr_assert_eq(record_get((struct bytes){0}, &record), OK);
    record_put(&a.record, &record);
    cr_assert_eq(a.record.size, 0);
    cr_assert_eq(record_type(stored(&a), 0), RECORD_NOTHING);
    struct stamp newest = record_newest(stored(&a));
    cr_assert_eq(stamp_compare(&newest, &(struct stamp){0}), 0);
}

/* ---- values ---- */

Test(gossip_record, the_newest_value_wins_whole)
{
    put(&a, "old", 0);
    put(&b, "new", 50);
    meet();
    cr_assert(shows_value(&a, "new"));
    cr_assert_eq(record_type(stored(&a), 50), RECORD_NOTHING);
    clear(&a);
    meet();
    cr_assert_eq(record_type(stored(&b), 0), RECORD_NOTHING);
}

Test(gossip_record, who_asks_does_not_decide_between_equal_stamps)
{
    struct record one = {.stamp = stamp_at(&a, 5), .value = bytes_of_text("one")};
    struct record two = {.stamp = stamp_at(&a, 5), .value = bytes_of_text("two")};
    record_put(&a.record, &one);
    record_put(&b.record, &two);
    meet();
}

Test(gossip_record, a_write_counts_although_the_clock_is_behind)
{
    now = 100;
    put(&a, "ahead", 0);
    meet();
    now = 0;
    put(&b, "later", 0);
    cr_assert_eq(record_newest(stored(&b)).time, 102);
    meet();
    cr_assert(shows_value(&a, "later"));
}

Test(gossip_record, after_the_last_time_there_is_none)
{
    now = UINT64_MAX - 1;
    put(&a, "last", 0);
    now = 0;
    cr_assert_eq(add(&a, bytes_of_text("member"), true), ERR_FULL);
    cr_assert(shows_value(&a, "last"));
}

/* ---- counters ---- */

Test(gossip_record, what_nodes_add_is_added_up_once)
{
    cr_assert_eq(count(&a, 5), OK);
    cr_assert_eq(count(&b, 7), OK);
    meet();
    cr_assert_eq(count(&a, 1), OK);
    meet();
    meet();
    cr_assert_eq(counter_value(stored(&a)), 13);
}

Test(gossip_record, a_deleted_counter_keeps_what_was_added_unseen)
{
    cr_assert_eq(count(&a, 5), OK);
    meet();
    clear(&a);
    cr_assert_eq(record_type(stored(&a), 0), RECORD_NOTHING);
    cr_assert_eq(count(&b, 2), OK);
    cr_assert_eq(count(&b, -2), OK);
    meet();
    /* it is there, with nothing in it */
    cr_assert_eq(record_type(stored(&a), 0), RECORD_COUNTER);
    cr_assert_eq(counter_value(stored(&a)), 0);
}

Test(gossip_record, an_old_deletion_takes_nothing_from_a_new_counter)
{
    cr_assert_eq(count(&a, 50), OK);
    clear(&a);
    meet();
    buffer_reset(&a.record, 0); /* forgotten here, and not yet there */
    cr_assert_eq(count(&a, 1), OK);
    meet();
    cr_assert_eq(counter_value(stored(&b)), 1);
}

Test(gossip_record, a_counter_stays_in_its_range)
{
    cr_assert_eq(count(&a, INT64_MAX), OK);
    cr_assert_eq(count(&a, 1), ERR_FULL);
    cr_assert_eq(count(&b, 10), OK);
    meet();
    cr_assert_eq(counter_value(stored(&a)), INT64_MAX);
    cr_assert_eq(count(&b, 1), ERR_FULL);
    cr_assert_eq(count(&b, -4), OK); /* the way back is open */
    cr_assert_eq(count(&b, -7), OK);
    cr_assert_eq(counter_value(stored(&b)), INT64_MAX - 1);
    clear(&b);
    cr_assert_eq(count(&b, INT64_MIN), OK);
    cr_assert_eq(count(&b, -1), ERR_FULL);
    cr_assert_eq(counter_value(stored(&b)), INT64_MIN);
}

/* ---- sets ---- */

Test(gossip_record, a_node_s_part_of_a_counter_has_no_limit_of_its_own)
{
    cr_assert_eq(count(&a, INT64_MAX), OK);
    for (int i = 1; i <= 2; i++) {
        meet();
        cr_assert_eq(count(&b, -counter_value(stored(&b))), OK);
        meet();
        cr_assert_eq(counter_value(stored(&a)), 0);
        cr_assert_eq(count(&a, 5), OK);
        cr_assert_eq(count(&a, -5), OK);
        if (i < 2) cr_assert_eq(count(&a, INT64_MAX / 2), OK);
    }
    cr_assert_eq(count(&a, 7), OK);
    meet();
    cr_assert_eq(counter_value(stored(&b)), 7);
    clear(&b);
    meet();
    cr_assert_eq(record_type(stored(&a), 0), RECORD_NOTHING);
}

static void trim(struct replica *replica, int64_t now_ms)
{
    struct buffer out = {0};
    enum err err = record_trim(stored(replica), now_ms, &out);
    cr_assert_eq(replace(replica, err, &out), OK);
}

Test(gossip_record, what_nobody_sees_can_go_wherever_it_is_removed_first)
{
    add(&b, bytes_of_text("hidden"), true);
    put(&a, "value", 1000);
    meet();
    trim(&a, 999);
    cr_assert(shows_value(&a, "value"));
    cr_assert_eq(set_count(stored(&a)), 0);
    meet();
    cr_assert_eq(set_count(stored(&b)), 0);
    cr_assert(record_has_expired(stored(&b), 1000));
    trim(&b, 1000);
    meet();
    cr_assert_eq(record_type(stored(&a), 0), RECORD_NOTHING);
}

Test(gossip_record, who_adds_a_member_wins_over_who_removes_it)
{
    cr_assert_eq(add(&a, bytes_of_text("x"), true), OK);
    cr_assert_eq(add(&a, bytes_of_text("y"), true), OK);
    meet();
    cr_assert_eq(add(&b, bytes_of_text("x"), false), OK);
    cr_assert_eq(take_out(&a, "x", true), OK);
    cr_assert_eq(take_out(&a, "y", true), OK);
    cr_assert_eq(take_out(&a, "y", false), OK);
    meet();
    cr_assert(set_has(stored(&a), bytes_of_text("x")));
    cr_assert_not(set_has(stored(&a), bytes_of_text("y")));
    cr_assert_eq(set_count(stored(&a)), 1);
}

Test(gossip_record, removed_members_leave_nothing_behind)
{
    cr_assert_eq(add(&a, bytes_of_text("stays"), true), OK);
    size_t size = a.record.size;
    for (uint32_t i = 0; i < 1000; i++) {
        cr_assert_eq(add(&a, bytes_of(&i, sizeof i), true), OK);
        struct buffer out = {0};
        struct stamp stamp = stamp_at(&a, ++now);
        bool removed;
        enum err err =
            set_change(stored(&a), 0, &stamp, SET_REMOVES, bytes_of(&i, sizeof i), &removed, &out);
        cr_assert_eq(replace(&a, err, &out), OK);
    }
    cr_assert_eq(a.record.size, size);
}

Test(gossip_record, members_come_in_order)
{
    static const char *const members[] = {"d", "b", "", "c", "bb"};
    for (size_t i = 0; i < sizeof members / sizeof members[0]; i++)
        cr_assert_eq(add(i % 2 == 0 ? &a : &b, bytes_of_text(members[i]), true), OK);
    meet();
    cr_assert_eq(set_count(stored(&a)), 5);
    struct buffer seen = {0};
    struct bytes rest = set_members(stored(&a)), member;
    while (set_next(&rest, &member))
        cr_assert_eq(buffer_append(&seen, member.at, member.size), OK);
    cr_assert(bytes_equal(buffer_view(&seen), bytes_of_text("bbbcd")));
    buffer_deinit(&seen);
}

Test(gossip_record, a_set_has_a_largest_size_for_who_adds_and_none_for_merging)
{
    uint8_t *large = calloc(1, RECORD_MAX);
    cr_assert_eq(add(&a, bytes_of(large, RECORD_MAX), true), ERR_FULL);
    cr_assert_eq(add(&a, bytes_of(large, RECORD_MAX - 1000), true), OK);
    cr_assert_eq(add(&a, bytes_of(large, 1000), true), ERR_FULL);
    cr_assert_eq(add(&b, bytes_of(large, RECORD_MAX - 1001), true), OK);
    meet();
    cr_assert_gt(a.record.size, RECORD_MAX);
    cr_assert_eq(add(&a, bytes_of(large, 1), true), ERR_FULL);
    cr_assert_eq(add(&a, bytes_of(large, RECORD_MAX - 1000), false), OK);
    free(large);
}

/* ---- one nature at a time ---- */

Test(gossip_record, a_key_of_another_nature_is_refused)
{
    put(&a, "value", 0);
    cr_assert_eq(count(&a, 1), ERR_INVALID);
    cr_assert_eq(add(&a, bytes_of_text("x"), true), ERR_INVALID);
    clear(&a);
    cr_assert_eq(count(&a, 1), OK);
    cr_assert_eq(take_out(&a, "x", true), ERR_INVALID);
    cr_assert_eq(add(&b, bytes_of_text("x"), true), OK);
    cr_assert_eq(count(&b, 1), ERR_INVALID);
    /* merging loses neither; the counter shows until it is deleted where the set was not seen */
    struct buffer before = {0};
    cr_assert_eq(buffer_append(&before, a.record.at, a.record.size), OK);
    meet();
    cr_assert_eq(record_type(stored(&a), 0), RECORD_COUNTER);
    buffer_deinit(&a.record);
    a.record = before;
    clear(&a);
    meet();
    cr_assert_eq(record_type(stored(&a), 0), RECORD_SET);
}

Test(gossip_record, a_value_takes_the_place_of_what_was_seen)
{
    cr_assert_eq(count(&a, 1), OK);
    cr_assert_eq(add(&b, bytes_of_text("x"), true), OK);
    meet();
    put(&a, "value", 50);
    meet();
    cr_assert(shows_value(&b, "value"));
    cr_assert_eq(record_type(stored(&b), 50), RECORD_NOTHING);
}

/* ---- for another cluster ---- */

/* What `b` has becomes that of a new cluster, whose node 2 has just added something of its own. */
static void carry(uint64_t time)
{
    struct buffer out = {0};
    struct stamp stamp = {.time = time, .node = RECORD_NOBODY};
    cr_assert_eq(record_carry(stored(&b), &stamp, &out), OK);
    buffer_deinit(&a.record);
    a.record = out;
}

Test(gossip_record, a_carried_counter_is_whole_beside_what_new_nodes_add)
{
    cr_assert_eq(count(&a, 5), OK);
    cr_assert_eq(count(&b, 7), OK);
    meet();
    carry(now);
    buffer_deinit(&b.record);
    cr_assert_eq(count(&b, 100), OK);
    meet();
    cr_assert_eq(counter_value(stored(&a)), 112);
}

Test(gossip_record, a_carried_set_is_whole_beside_what_new_nodes_add)
{
    cr_assert_eq(add(&a, bytes_of_text("one"), true), OK);
    cr_assert_eq(add(&b, bytes_of_text("two"), true), OK);
    cr_assert_eq(add(&b, bytes_of_text("gone"), true), OK);
    cr_assert_eq(take_out(&b, "gone", true), OK);
    meet();
    carry(now);
    buffer_deinit(&b.record);
    cr_assert_eq(add(&b, bytes_of_text("three"), true), OK);
    meet();
    cr_assert_eq(set_count(stored(&a)), 3);
    cr_assert_eq(take_out(&b, "one", true), OK);
    meet();
    cr_assert_eq(set_count(stored(&a)), 2);
}

Test(gossip_record, what_is_carried_again_counts_once)
{
    cr_assert_eq(count(&b, 7), OK);
    carry(now);
    struct buffer first = a.record;
    a.record = (struct buffer){0};
    carry(now + 1);
    laws_join(&a.record, buffer_view(&first));
    buffer_deinit(&first);
    cr_assert_eq(counter_value(stored(&a)), 7);
}

Test(gossip_record, nothing_is_carried_of_what_was_deleted)
{
    put(&b, "value", 0);
    carry(now);
    cr_assert(shows_value(&a, "value"));
    clear(&b);
    carry(now);
    cr_assert_eq(a.record.size, 0);
    cr_assert_eq(count(&b, 7), OK);
    clear(&b);
    carry(now);
    cr_assert_eq(a.record.size, 0);
}

/* Returns whether the record has changed. */
static bool flush(struct replica *replica, uint64_t time)
{
    struct buffer out = {0};
    cr_assert_eq(record_flush(stored(replica), time, &out), OK);
    bool changed = out.size > 0;
    laws_join(&replica->record, buffer_view(&out));
    cr_assert(
        !changed || bytes_equal(stored(replica), buffer_view(&out)), "the result wins a merge");
    buffer_deinit(&out);
    return changed;
}

Test(gossip_record, a_flush_removes_only_what_is_older, .init = begin, .fini = end)
{
    put(&a, "v", 0);
    cr_assert_not(flush(&a, now - 1));
    cr_assert(flush(&a, now));
    cr_assert_eq(record_type(stored(&a), 0), RECORD_NOTHING);

    cr_assert_eq(count(&a, 5), OK);
    cr_assert_eq(count(&b, 7), OK);
    laws_join(&a.record, stored(&b));
    cr_assert(flush(&a, now - 1));
    cr_assert_eq(counter_value(stored(&a)), 7);
    cr_assert(flush(&a, now));

    cr_assert_eq(add(&a, bytes_of_text("old"), true), OK);
    cr_assert_eq(add(&a, bytes_of_text("new"), true), OK);
    cr_assert(flush(&a, now - 1));
    cr_assert(set_count(stored(&a)) == 1 && set_has(stored(&a), bytes_of_text("new")));
    cr_assert_not(flush(&a, now - 1));
}
