#include <criterion/criterion.h>

#include "modules/jobs/language/schedule.h"

/* Which node is to run a job. */

enum { A, B, C, NODES };

static const uint32_t all[] = {A, B, C};

static void add_keys(struct schedule_node *nodes, uint32_t leader, uint32_t count, bool stale)
{
    for (uint32_t i = 0; i < count; i++)
        schedule_add_key(nodes, all, NODES, leader, stale);
}

static uint32_t choose(const struct schedule_node *nodes)
{
    return schedule_choose(nodes, NODES);
}

Test(schedule, the_leader_of_most_keys_is_best)
{
    struct schedule_node nodes[NODES] = {0};
    add_keys(nodes, C, 2, false);
    add_keys(nodes, A, 1, false);
    cr_assert_eq(choose(nodes), C);
    add_keys(nodes, A, 2, false);
    cr_assert_eq(choose(nodes), A);
}

Test(schedule, nobody_without_data_is_chosen)
{
    struct schedule_node nodes[NODES] = {[A] = {.queue = 1000, .suspect = true}};
    cr_assert_eq(choose(nodes), SCHEDULE_NOBODY);
    add_keys(nodes, A, 1, false);
    cr_assert_eq(choose(nodes), A, "a copy is of no use to a job that needs what is new");
    add_keys(nodes, A, 1, true);
    cr_assert_eq(choose(nodes), B, "the first of the copies");
}

Test(schedule, a_copy_is_used_when_the_leader_has_much_to_do)
{
    struct schedule_node nodes[NODES] = {[B] = {.queue = 3}};
    add_keys(nodes, B, 1, true);
    cr_assert_eq(choose(nodes), B);
    nodes[B].queue = 5;
    cr_assert_eq(choose(nodes), A);
    nodes[A].suspect = true;
    cr_assert_eq(choose(nodes), C);
}

Test(schedule, a_full_node_is_skipped)
{
    struct schedule_node nodes[NODES] = {[B] = {.full = true}};
    add_keys(nodes, B, 1, true);
    cr_assert_eq(choose(nodes), A);
    nodes[B].full = false;
    cr_assert_eq(choose(nodes), B);
    nodes[A].full = nodes[B].full = nodes[C].full = true;
    cr_assert_eq(choose(nodes), SCHEDULE_NOBODY);
}
