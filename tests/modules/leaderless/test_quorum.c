#include <criterion/criterion.h>

#include "modules/leaderless/quorum/quorum.h"

/* One operation, step by step. What many of them do to a key: tests/modules/leaderless/test_quorum_histories.c */

static struct quorum quorum;
static const struct quorum_config three = {.index = 5, .voters = {1, 2, 3}, .count = 3};
/* 3, 4 and 5 take over from 1, 2 and 3 */
static const struct quorum_config joint = {
    .index = 6, .voters = {3, 4, 5}, .count = 3, .before = {1, 2, 3}, .before_count = 3};

static struct stamp at(uint64_t time)
{
    return (struct stamp){.time = time, .node = time == 0 ? 0 : 9};
}

static bool says(uint16_t node, uint64_t time)
{
    struct stamp stamp = at(time);
    return quorum_on_stamp(&quorum, node, &stamp);
}

static void store(uint64_t time)
{
    struct stamp stamp = at(time);
    quorum_store(&quorum, &stamp);
}

Test(quorum, a_write_asks_a_majority_and_then_stores_with_one)
{
    quorum_begin(&quorum, &three, true);
    cr_assert_not(says(2, 7));
    cr_assert(says(3, 0));
    cr_assert_eq(quorum.newest.time, 7);
    store(8);
    cr_assert(quorum_awaits(&quorum, 2), "it is asked anew");
    cr_assert_not(quorum_on_stored(&quorum, 1));
    cr_assert(quorum_on_stored(&quorum, 2));
    cr_assert_eq(quorum.phase, QUORUM_DONE);
}

Test(quorum, a_read_ends_when_a_majority_has_the_newest)
{
    quorum_begin(&quorum, &three, false);
    cr_assert_not(says(1, 7));
    cr_assert(says(2, 7));
    cr_assert_eq(quorum.phase, QUORUM_DONE);
}

Test(quorum, a_read_stores_what_only_a_minority_has)
{
    quorum_begin(&quorum, &three, false);
    cr_assert_not(says(1, 7));
    cr_assert(says(2, 6));
    cr_assert_eq(quorum.phase, QUORUM_ASKS, "a later read could miss it");
    store(7);
    cr_assert_not(quorum_on_stored(&quorum, 2));
    cr_assert(quorum_on_stored(&quorum, 3));
}

Test(quorum, nobody_counts_twice_or_without_a_vote)
{
    quorum_begin(&quorum, &three, true);
    cr_assert_not(says(1, 7));
    cr_assert_not(says(1, 9), "the first word counts");
    cr_assert_not(says(4, 9));
    cr_assert_eq(quorum.newest.time, 7);
    cr_assert(says(2, 7));
    store(8);
    cr_assert_not(quorum_on_stored(&quorum, 1));
    cr_assert_not(quorum_on_stored(&quorum, 1));
    cr_assert_not(quorum_on_stored(&quorum, 4));
    cr_assert_eq(quorum.phase, QUORUM_STORES);
}

/* It may have lost what it had, and have asked the others before they had it. */
Test(quorum, who_has_started_anew_answers_once_more)
{
    quorum_begin(&quorum, &three, false);
    cr_assert_not(says(1, 7));
    quorum_set_heard(&quorum, 1, false);
    cr_assert_not(says(2, 7), "one has it for sure");
    cr_assert(says(1, 0));
    cr_assert_eq(quorum.phase, QUORUM_ASKS);
    store(7);
    cr_assert_not(quorum_on_stored(&quorum, 1));
    quorum_set_heard(&quorum, 1, false);
    cr_assert_not(quorum_on_stored(&quorum, 2));
    cr_assert(quorum_awaits(&quorum, 1));
    cr_assert(quorum_on_stored(&quorum, 3));
}

Test(quorum, while_voters_change_both_majorities_are_needed)
{
    quorum_begin(&quorum, &joint, true);
    cr_assert_not(says(4, 1));
    cr_assert_not(says(5, 1), "a majority of the new ones only");
    cr_assert_not(says(3, 1), "one of the old ones is not enough");
    cr_assert(says(1, 2));
    store(3);
    cr_assert_not(quorum_on_stored(&quorum, 1));
    cr_assert_not(quorum_on_stored(&quorum, 2));
    cr_assert_not(quorum_on_stored(&quorum, 4));
    cr_assert(quorum_on_stored(&quorum, 3), "it is in both");
}

Test(quorum, a_new_configuration_asks_all_again_for_the_same_stamp)
{
    quorum_begin(&quorum, &three, true);
    cr_assert_not(says(1, 7));
    cr_assert(says(2, 7));
    store(8);
    cr_assert_not(quorum_on_stored(&quorum, 1));
    quorum_reconfigure(&quorum, &joint);
    cr_assert(quorum.phase == QUORUM_STORES && quorum.newest.time == 8);
    cr_assert(quorum_awaits(&quorum, 1) && quorum_awaits(&quorum, 5));
}

Test(quorum, a_read_does_not_forget_what_it_was_shown_under_an_older_configuration)
{
    quorum_begin(&quorum, &three, false);
    cr_assert_not(says(1, 7));
    quorum_reconfigure(&quorum, &joint);
    cr_assert_not(says(2, 6));
    cr_assert_not(says(3, 6));
    cr_assert(says(4, 6));
    cr_assert_eq(quorum.phase, QUORUM_ASKS, "its value is the one with stamp 7");
    cr_assert_eq(quorum.newest.time, 7);
}
