/* The verdict, from facts that the test makes up. */

#include "server/observe/diagnosis.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <string.h>

enum { RANGES = 10, MEMBERS_MOST = 40, STEP_MS = 100 };
#define GIB (UINT64_C(1) << 30)

static struct diagnosis facts;
static struct diagnosis_member members[MEMBERS_MOST], judged[MEMBERS_MOST];
static char names[MEMBERS_MOST][64];
static struct diagnosis_range ranges[RANGES + 1];
static struct diagnosis_memory memories[RANGES + 1];
static struct verdict verdict;

static enum verdict_state judge(void)
{
    struct diagnosis diagnosis = facts;
    memcpy(judged, members, sizeof judged);
    diagnosis.members = judged;
    for (int i = 0; i <= RANGES; i++)
        diagnosis_add(&diagnosis, &ranges[i], &memories[i]);
    diagnosis_conclude(&diagnosis, &verdict);
    cr_assert_eq(verdict.advice[0] == '\0', verdict.state == VERDICT_OK, "%s", verdict.why);
    return verdict.state;
}

/* The verdict is this one now, and all the time. */
static void holds(enum verdict_state state, uint64_t ms)
{
    for (uint64_t end_ms = facts.now_ms + ms;; facts.now_ms += STEP_MS) {
        cr_assert_eq(judge(), state, "%s: %s", verdict_name(verdict.state), verdict.why);
        if (facts.now_ms >= end_ms) return;
    }
}

static void becomes(enum verdict_state state, uint64_t within_ms)
{
    for (uint64_t end_ms = facts.now_ms + within_ms; judge() != state; facts.now_ms += STEP_MS)
        cr_assert_lt(facts.now_ms, end_ms, "%s: %s", verdict_name(verdict.state), verdict.why);
}

#define SAYS(text, words) cr_assert_not_null(strstr(text, words), "%s", text)

/* Range r is on members r, r + 1 and r + 2, and led by the first of them. */
static void begin(uint32_t count)
{
    facts = (struct diagnosis){.now_ms = 1, .member_count = count, .replicas = 3};
    memset(memories, 0, sizeof memories);
    for (uint32_t i = 0; i < count; i++) {
        snprintf(names[i], sizeof names[i], "n%u", i + 1);
        members[i] = (struct diagnosis_member){
            .name = names[i], .disk_free = 50 * GIB, .disk_total = 100 * GIB};
    }
    for (uint32_t r = 0; r <= RANGES; r++) {
        uint32_t copies = count < 3 ? count : 3;
        ranges[r] = (struct diagnosis_range){.meta = r == 0,
            .leader = (uint16_t)(r % count),
            .wanted = copies,
            .copy_count = copies};
        for (uint32_t i = 0; i < copies; i++)
            ranges[r].copies[i] = (struct diagnosis_copy){(uint16_t)((r + i) % count), true, true};
    }
    holds(VERDICT_OK, 0);
}

static void set_whole(uint16_t member, bool whole)
{
    for (int r = 0; r <= RANGES; r++) {
        for (uint32_t i = 0; i < ranges[r].copy_count; i++) {
            if (ranges[r].copies[i].member == member) ranges[r].copies[i].whole = whole;
        }
    }
}

/* Ranges get the first voter that can lead, whether or not they have a majority: that is for the verdict to notice. */
static void elect(void)
{
    for (int r = 0; r <= RANGES; r++) {
        for (uint32_t i = ranges[r].copy_count; i-- > 0;) {
            const struct diagnosis_member *member = &members[ranges[r].copies[i].member];
            if (member->presence == PRESENCE_UP && !member->full)
                ranges[r].leader = ranges[r].copies[i].member;
        }
    }
}

Test(diagnosis, one_and_two_nodes_are_ok_with_a_note)
{
    begin(1);
    SAYS(verdict.notes[0], "loss of its disk");
    begin(2);
    SAYS(verdict.why, "both nodes");
    SAYS(verdict.notes[0], "either");
    begin(3);
    cr_assert_str_eq(verdict.why, "all 3 nodes are up and every range has its 3 copies");
    cr_assert_eq(verdict.note_count, 0);
}

Test(diagnosis, a_dead_member_shows_at_once_and_its_copies_are_missing)
{
    begin(3);
    members[2].presence = PRESENCE_INDIRECT; /* its leaders still call it whole */
    holds(VERDICT_DEGRADED, 900);
    members[2].presence = PRESENCE_DEAD;
    elect();
    set_whole(1, false); /* new leaders do not know yet */
    holds(VERDICT_DEGRADED, 1000);
    cr_assert_str_eq(verdict.why, "n3 is dead or cut off; 10 of 30 copies are missing");
    SAYS(verdict.advice, "`duramen member replace n3`");
    cr_assert(judged[2].whole == 0 && judged[2].missing == RANGES && judged[2].leads == 0);
    cr_assert(judged[1].whole == RANGES && judged[0].leads + judged[1].leads == RANGES);
}

Test(diagnosis, who_comes_back_has_to_be_whole_first)
{
    begin(3);
    members[2].presence = PRESENCE_DEAD;
    set_whole(2, false);
    elect();
    holds(VERDICT_DEGRADED, 200);
    members[2].presence = PRESENCE_UP;
    holds(VERDICT_DEGRADED, 5000);
    SAYS(verdict.why, "n3 is catching up");
    set_whole(2, true);
    holds(VERDICT_OK, 0);
}

Test(diagnosis, a_third_voter_counts_when_the_old_ones_have_no_say_any_more)
{
    begin(3);
    ranges[4].copies[2].voter = false;
    holds(VERDICT_DEGRADED, 0);
    ranges[4].copies[2].voter = ranges[4].changing = true;
    holds(VERDICT_DEGRADED, 1000);
    ranges[4].changing = false;
    holds(VERDICT_OK, 0);
}

Test(diagnosis, an_election_does_not_show_and_a_long_one_does)
{
    begin(3);
    for (int round = 0; round < 3; round++) {
        ranges[4].leader = DIAGNOSIS_NOBODY;
        holds(VERDICT_OK, 2400);
        elect();
        holds(VERDICT_OK, 100);
    }
    ranges[4].leader = DIAGNOSIS_NOBODY;
    becomes(VERDICT_NO_WRITES, 3000);
    cr_assert_str_eq(verdict.why, "1 of 10 ranges refuses writes (no leader)");
}

Test(diagnosis, a_write_that_no_majority_confirms_shows_whatever_the_cause)
{
    begin(3);
    for (ranges[4].uncommitted = 1; ranges[4].uncommitted < 10; ranges[4].uncommitted++)
        holds(VERDICT_OK, 1000);
    for (ranges[4].age_ms = 0; ranges[4].age_ms < 5000; ranges[4].age_ms += STEP_MS) {
        holds(VERDICT_OK, 0); /* one report, however old, does not say that it waits still */
        facts.now_ms += STEP_MS;
    }
    ranges[4].age_ms = 0;
    becomes(VERDICT_NO_WRITES, 1000);
    SAYS(verdict.why, "1 of 10 ranges refuses writes (too few copies confirm them)");
    ranges[4].uncommitted = 0;
    holds(VERDICT_OK, 0);
}

Test(diagnosis, a_copy_that_stays_behind_shows)
{
    begin(3);
    set_whole(1, false);
    holds(VERDICT_OK, 2000);
    becomes(VERDICT_DEGRADED, 1000);
    cr_assert_eq(verdict.copies_missing, RANGES);
}

Test(diagnosis, the_survivor_of_three_takes_no_writes_although_it_still_leads)
{
    begin(3);
    members[1].presence = members[2].presence = PRESENCE_INDIRECT;
    elect();
    becomes(VERDICT_NO_WRITES, 1000);
    cr_assert_str_eq(
        verdict.why, "all 10 ranges refuse writes (no majority); n2 and n3 do not answer");
    SAYS(verdict.advice, "n1 is cut off");
    cr_assert_eq(judged[0].leads, 0);
}

Test(diagnosis, two_of_five_stop_the_ranges_that_they_share)
{
    begin(5);
    members[3].presence = members[4].presence = PRESENCE_DEAD;
    elect();
    becomes(VERDICT_NO_WRITES, 1000);
    SAYS(verdict.why, "4 of 10 ranges refuse writes (no majority); n4 and n5 are dead");
    cr_assert_eq(verdict.ranges_refusing, 4);
    cr_assert_null(strstr(verdict.advice, "member remove"), "that would be refused");
}

Test(diagnosis, a_write_needs_the_way_to_its_leader_only)
{
    begin(5);
    members[3].presence = members[4].presence = PRESENCE_INDIRECT;
    elect();
    holds(VERDICT_DEGRADED, 0);
    ranges[3].copies[2].member = ranges[3].leader = 1; /* not this node's own */
    ranges[8] = ranges[3];
    holds(VERDICT_DEGRADED, 5000);
}

Test(diagnosis, full_disks)
{
    begin(1);
    members[0].full = true;
    holds(VERDICT_NO_WRITES, 0);
    cr_assert_str_eq(verdict.why, "all 10 ranges refuse writes; the disk of n1 is full");
    begin(3);
    members[1].full = true;
    holds(VERDICT_DEGRADED, 2000);
    becomes(VERDICT_NO_WRITES, 1000); /* it has not handed over */
    cr_assert_eq(verdict.ranges_refusing, 4);
    elect();
    holds(VERDICT_DEGRADED, 5000);
    members[2].stalled = true;
    holds(VERDICT_NO_WRITES, 0);
    SAYS(verdict.why, "disk of n3 hang");
}

Test(diagnosis, a_large_disk_with_room_for_long_is_a_note)
{
    begin(3);
    members[1].disk_free = 2 * GIB;
    holds(VERDICT_OK, 0);
    SAYS(verdict.notes[0], "n2");
    members[1].disk_free = GIB / 2;
    holds(VERDICT_DEGRADED, 0);
    SAYS(verdict.why, "n2 is nearly full");
    members[1].disk_total = GIB;
    holds(VERDICT_OK, 0);
}

Test(diagnosis, what_a_new_node_has_reserved_does_not_make_its_small_disk_nearly_full)
{
    begin(3);
    members[1].disk_total = 200 << 20;
    members[1].disk_free = 8 << 20;
    holds(VERDICT_OK, 0);
    members[1].disk_free = 1 << 20; /* somebody else has taken the rest */
    holds(VERDICT_DEGRADED, 0);
    members[1].disk_free = 8 << 20;
    members[1].store_bytes = 40 << 20;
    holds(VERDICT_DEGRADED, 0);
}

Test(diagnosis, damage_counts_until_it_is_repaired)
{
    begin(3);
    members[1].damaged = members[1].was_damaged = true;
    holds(VERDICT_DEGRADED, 0);
    members[1].damaged = false;
    holds(VERDICT_OK, 0);
    SAYS(verdict.notes[0], "n2");
}

Test(diagnosis, joining_moving_and_leaving_are_ok)
{
    begin(3);
    members[facts.member_count++] =
        (struct diagnosis_member){.name = "n4", .presence = PRESENCE_INDIRECT, .joining = true};
    ranges[1].copies[ranges[1].copy_count++] = (struct diagnosis_copy){.member = 3};
    facts.moves = 1;
    holds(VERDICT_OK, 0);
    members[3] = (struct diagnosis_member){.name = "n4"};
    holds(VERDICT_OK, 5000);
    SAYS(verdict.notes[0], "1 replica is being moved");
    cr_assert_eq(judged[3].missing, 0);
    ranges[1].copies[3] = (struct diagnosis_copy){3, true, true};
    ranges[1].changing = true;
    holds(VERDICT_OK, 5000);
    ranges[1].copy_count--;
    members[3].presence = PRESENCE_DEAD;
    holds(VERDICT_DEGRADED, 0);
    SAYS(verdict.advice, "`duramen member remove n4`");
    members[3].leaving = true;
    holds(VERDICT_OK, 0);
}

Test(diagnosis, a_node_that_knows_nothing_yet_is_not_ok)
{
    begin(3);
    memset(memories, 0, sizeof memories);
    for (int r = 0; r <= RANGES; r++) {
        ranges[r] =
            (struct diagnosis_range){.meta = r == 0, .leader = DIAGNOSIS_NOBODY, .wanted = 3};
    }
    facts.starting = true;
    holds(VERDICT_DEGRADED, 2000);
    SAYS(verdict.why, "n1 has just started");
    becomes(VERDICT_NO_WRITES, 1000);
}

Test(diagnosis, a_removal_warns_when_fewer_than_three_run)
{
    char sentence[VERDICT_NOTE_MAX];
    begin(4);
    facts.members = members;
    members[3].leaving = true;
    cr_assert_not(diagnosis_is_fragile(&facts, sentence));
    members[1].presence = PRESENCE_DEAD;
    cr_assert(diagnosis_is_fragile(&facts, sentence));
    SAYS(sentence, "n1 and n3, and the failure of either now stops all writes");
}

Test(diagnosis, everything_at_once_fits)
{
    begin(MEMBERS_MOST);
    facts.moves = facts.replicas = 2;
    facts.stopping = true;
    for (int i = 1; i < MEMBERS_MOST; i++) {
        memset(names[i], 'x', sizeof names[i] - 1);
        members[i] = (struct diagnosis_member){.name = names[i],
            .presence = i % 8 < 2 ? PRESENCE_DEAD : PRESENCE_UP,
            .repair_comes = true,
            .leaving = i % 8 == 2,
            .full = i % 8 == 3,
            .damaged = i % 8 == 4,
            .was_damaged = true,
            .tls_untimely = i % 8 == 6 ? 7 : 0,
            .tls_ending = 7,
            .disk_free = i % 8 == 5 ? 1 : 6 * GIB,
            .disk_total = 100 * GIB};
    }
    becomes(VERDICT_NO_WRITES, 3000);
    /* layout_advice.c adds five, verdict.c three, and ignored.c thirteen */
    cr_assert_eq(verdict.note_count + 5 + 3 + 13, VERDICT_NOTES_MAX);
    SAYS(verdict.why, "and 5 more are dead");
}
