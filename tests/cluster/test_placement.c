#include <criterion/criterion.h>
#include <stdio.h>

#include "cluster/node/membership/membership_internal.h"
#include "tests/cluster/driver_world.h"

/* The placement as data of range 0, and what its leader does about members that stay dead. This node leads and is alone
 * in every group; the others are in the table only, and are as alive as the test says. */

enum { MEMBERS = 6 };

static bool dead[MEMBERS + 1];

/* Time passes, and the failure detector says what the test wants. */
static void live(uint64_t ms)
{
    for (uint64_t i = 0; i < ms; i += 10) {
        struct swim *swim = &world.node->membership.swim;
        for (uint32_t p = 0; p < swim->peer_count; p++)
            swim->peers[p].state = dead[swim->peers[p].node] ? SWIM_DEAD : SWIM_ALIVE;
        run(10);
    }
}

static void commit(const struct members_decision *decision)
{
    cr_assert(decision->accepted, "%s", decision->detail);
    node_turn_begin(world.node);
    cr_assert_neq(membership_propose(world.node, decision), 0);
    settle();
}

/* The new member has the name and address of member `place`. */
static void join_as(uint16_t number, uint16_t place)
{
    struct members_identity identity = {.store_id = {(uint8_t)number},
        .starts = {.count = 1, .boots = {number}},
        .program = release_own};
    snprintf(identity.name, sizeof identity.name, "n%u", place);
    snprintf(identity.peer, sizeof identity.peer, "10.0.0.%u:1", place);
    uint16_t numbers[MEMBERS_MAX];
    struct members_alive alive = membership_alive(world.node, numbers);
    struct members_decision decision;
    members_decide_join(
        &world.node->membership.table, &identity, number != place, alive, &decision);
    cr_assert_eq(decision.number, number);
    commit(&decision);
    members_decide_restart(&world.node->membership.table, number, &identity, &decision);
    commit(&decision);
}

static void join(uint16_t number)
{
    join_as(number, number);
}

static void begin_with(uint16_t members, uint16_t ranges)
{
    world.ranges = ranges;
    begin(SELF_LEADS, false);
    silence(true);
    run(1500);
    for (uint16_t number = 2; number <= members; number++)
        join(number);
}

static uint32_t copies_of(uint16_t number)
{
    uint32_t copies = 0;
    for (uint32_t id = 1; id <= world.node->config.ranges; id++) {
        const struct place_range *range = &world.node->membership.placement[id];
        for (uint32_t i = 0; i < range->count; i++)
            copies += range->nodes[i] == number;
    }
    return copies;
}

static uint8_t state_of(uint16_t number)
{
    return members_by_number(&world.node->membership.table, number)->state;
}

static uint64_t version_of(const char *key)
{
    struct value value;
    cr_assert_eq(node_get_in(world.node, NODE_COMMITTED, META_RANGE, MEMBER_BUCKET,
                     bytes_of_text(key), &value),
        OK);
    return value.version;
}

Test(placement, it_changes_in_the_same_entry_as_the_members)
{
    begin_with(1, 8);
    cr_assert(!world.node->membership.placed, "alone there is nothing to place");
    for (uint16_t number = 2; number <= 4; number++) {
        join(number);
        char key[MEMBERS_KEY_MAX];
        members_key(number, key);
        cr_assert_eq(version_of(key), version_of("placement"));
        cr_assert_eq(copies_of(number), 8 * (number < 3 ? number : 3) / number);
    }
    restart();
    cr_assert_eq(copies_of(4), 6, "it is read at a start");
    end();
}

Test(placement, who_gives_a_member_up_is_told_which_ones_a_range_lacks)
{
    begin_with(3, 1);
    silence(false);
    add_voter(2);
    live(1000);
    dead[2] = true;
    silence(true);
    live(8000);
    cr_assert(node_serves(world.node, META_RANGE));
    cr_assert_not(node_serves(world.node, 1));
    uint16_t numbers[MEMBERS_MAX];
    struct members_alive alive = membership_alive(world.node, numbers);
    struct members_decision decision;
    members_decide_replace(&world.node->membership.table, "n2", alive, &decision);
    cr_assert(decision.accepted, "%s", decision.detail);
    reports_spare_copies(world.node, &decision);
    cr_assert_not(decision.accepted);
    cr_assert_not_null(
        strstr(decision.detail, "start one of the range's members that look dead: n2"), "%s",
        decision.detail);
    end();
}

Test(placement, a_cluster_without_one_gets_it_from_where_its_copies_are)
{
    begin_with(MEMBERS, 1);
    struct members_decision decision = {.accepted = true,
        .cluster_changed = true,
        .next_number = world.node->membership.table.next_number,
        .replicas = 2};
    commit(&decision);
    silence(false);
    for (uint16_t other = 2; other <= 3; other++) {
        /* as an older version left it: nothing in the table, and the copies where its rules had them */
        add_voter(other);
        world.node->membership.placed = false;
        memset(world.node->membership.placement, 0, 2 * sizeof(struct place_range));
        live(2500);
        cr_assert(world.node->membership.placed);
        cr_assert_eq(copies_of(1), 1);
        cr_assert_eq(world.node->membership.placement[1].leader, 1);
        cr_assert_eq(copies_of(2) + copies_of(3), 1);
    }
    end();
}

Test(placement, who_stays_dead_is_replaced_and_gets_copies_again)
{
    begin_with(4, 8);
    live(3000);
    world.node->config.replace_after_s = 6;
    dead[4] = true;
    live(5000);
    cr_assert_eq(state_of(4), MEMBER_MEMBER);
    live(3000);
    cr_assert_eq(state_of(4), MEMBER_DOWN);
    cr_assert(copies_of(4) == 0 && copies_of(1) == 8);
    dead[4] = false;
    live(2000);
    cr_assert_eq(state_of(4), MEMBER_DOWN, "who knows whether it stays");
    live(3000);
    cr_assert_eq(state_of(4), MEMBER_MEMBER);
    cr_assert_eq(copies_of(4), 6);
    /* two of four: it may be this node that is cut off */
    dead[3] = dead[4] = true;
    live(9000);
    cr_assert_eq(state_of(4), MEMBER_MEMBER);
    world.node->config.replace_after_s = 0;
    dead[3] = false;
    live(9000);
    cr_assert_eq(state_of(4), MEMBER_MEMBER, "switched off");
    end();
}

Test(placement, a_replaced_member_goes_although_its_successor_answers_at_its_address)
{
    begin_with(4, 1);
    dead[4] = true;
    live(3000);
    join_as(5, 4);
    cr_assert_eq(state_of(4), MEMBER_LEAVING);
    dead[4] = false;
    live(5000);
    cr_assert_eq(state_of(4), MEMBER_REMOVED);
    end();
}

Test(placement, no_member_goes_by_a_configuration_that_is_not_committed)
{
    begin_with(4, 1);
    dead[4] = true;
    live(3000);
    silence(false);
    add_voter(2);
    silence(true);
    struct raft_config next = group()->raft.config;
    cr_assert(group_propose_config(group(), &next));
    join_as(5, 4);
    live(500);
    cr_assert(node_serves(world.node, 1));
    cr_assert_eq(state_of(4), MEMBER_LEAVING);
    silence(false);
    live(3000);
    cr_assert_eq(state_of(4), MEMBER_REMOVED);
    end();
}

Test(placement, nobody_is_replaced_where_the_others_have_no_room)
{
    begin_with(4, 8);
    world.node->config.replace_after_s = 2;
    struct node_load load = {.disk_total = 1000, .disk_free = 150, .store_bytes = 500};
    node_set_load(world.node, &load);
    dead[4] = true;
    live(6000);
    cr_assert_eq(state_of(4), MEMBER_MEMBER);
    load.disk_free = 700;
    node_set_load(world.node, &load);
    live(2000);
    cr_assert_eq(state_of(4), MEMBER_DOWN);
    end();
}

/* A leader that was none for a while has not watched the members meanwhile. */
Test(placement, what_an_earlier_leadership_saw_does_not_count)
{
    begin_with(4, 8);
    world.node->config.replace_after_s = 10;
    dead[4] = true;
    live(3000);
    uint64_t report_ns = world.node->membership.report_ns;
    world.node->membership.report_ns = UINT64_MAX; /* it does not look */
    live(20000);
    world.node->membership.report_ns = report_ns;
    live(3000);
    cr_assert_eq(state_of(4), MEMBER_MEMBER);
    live(10000);
    cr_assert_eq(state_of(4), MEMBER_DOWN);
    end();
}
