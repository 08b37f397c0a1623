#include <stdio.h>
#include <string.h>

#include "cluster/node/node_internal.h"
#include "tests/cluster/node_world.h"

/* Which start of a member's folder takes part, and how members find each other again. An argument chooses a
 * scenario. */

static void three_voters(void)
{
    world_begin();
    machine_join(&machines[1]);
    machine_join(&machines[2]);
    world_wait_voters(3);
    world_write(0, 20, 3);
}

static uint64_t start_known(const struct machine *by, const struct machine *of)
{
    const struct member *member = members_by_number(&by->node->membership.table, of->number);
    return member == NULL ? 0 : member->incarnation;
}

static void wait_known(const struct machine *by, const struct machine *of)
{
    for (uint64_t end_ns = world_now_ns() + PATIENCE_NS; start_known(by, of) != of->starts.count;) {
        world_turn();
        world_give_up_after(end_ns, "a start is not told");
    }
}

/* An older copy of a member's folder, and one that was down when the rest was written: no majority, and nothing
 * lost. First the copy is started `alone` times, while nobody runs who could refuse it. */
static void older_copy(int alone)
{
    three_voters();
    struct machine *first = &machines[0], *old = &machines[1], *late = &machines[2];
    machine_stop(old);
    machine_copy(old);
    machine_restart(old);
    wait_known(late, old);
    machine_stop(late);
    world_write(20, 40, 2);
    machine_stop(first);
    machine_stop(old);
    machine_roll_back(old);
    for (int i = 0; i < alone; i++) {
        machine_restart(old);
        world_wait(50);
        machine_stop(old);
    }
    old->may_end = true;
    machine_restart(late);
    machine_restart(old);
    for (uint64_t end_ns = world_now_ns() + PATIENCE_NS; old->running;) {
        world_turn();
        for (uint16_t r = 0; r <= RANGES; r++) {
            if (node_serves(late->node, r)) world_fail("it was elected by an older copy");
        }
        world_give_up_after(end_ns, "an older copy goes on");
    }
    if (old->result != ERR_PERMISSION) world_fail("it ended for another reason");
    machine_restart(first);
    world_check(40, 3);
    world_end();
}

static void an_older_copy_has_no_vote(void)
{
    older_copy(0);
}

/* It has as many starts as the others know of, and more: but not the same ones. */
static void an_older_copy_that_started_often_has_no_vote(void)
{
    older_copy(3);
}

/* The newest start, but the log's end is gone: whoever led the range knows what was in it. */
static void a_log_that_is_short_is_caught_up_before_it_votes(void)
{
    three_voters();
    struct machine *first = &machines[0], *old = &machines[1], *late = &machines[2];
    machine_stop(old);
    machine_copy(old);
    machine_restart(old);
    machine_stop(late);
    world_write(20, 40, 2);
    world_write(40, 60, 2);
    machine_stop(old);
    struct start_history starts = old->starts;
    machine_roll_back(old);
    old->starts = starts;
    machine_restart(old);
    bool noticed = false;
    for (uint64_t end_ns = world_now_ns() + PATIENCE_NS; !noticed;) {
        world_turn();
        for (uint16_t r = 0; r <= RANGES; r++)
            noticed = noticed ||
                (old->node->host.groups[r] != NULL && old->node->host.groups[r]->vote_suspended);
        world_give_up_after(end_ns, "nobody says what it had");
    }
    world_check(60, 2);
    machine_restart(late);
    world_write(60, 80, 3);
    machine_stop(first);
    world_check(80, 3);
    world_end();
}

/* All addresses are new, and one of them is told. */
static void members_find_each_other_at_new_addresses(void)
{
    three_voters();
    for (int i = 0; i < 3; i++)
        machine_stop(&machines[i]);
    for (int i = 0; i < 3; i++) {
        machines[i].address[0] = '\0';
        machines[i].joined.peer_count = 0;
        if (i > 0) machines[i].hints[0] = machines[0].address;
        machine_restart(&machines[i]);
    }
    world_write(20, 40, 3);
    world_check(40, 3);
    wait_known(&machines[1], &machines[2]);
    machine_stop(&machines[0]);
    world_write(40, 60, 3);
    world_check(60, 3);
    world_end();
}

int main(int count, char **arguments)
{
    static const struct world_scenario scenarios[] = {{"older", an_older_copy_has_no_vote},
        {"often", an_older_copy_that_started_often_has_no_vote},
        {"short", a_log_that_is_short_is_caught_up_before_it_votes},
        {"moved", members_find_each_other_at_new_addresses}, {0}};
    world_main(scenarios, count > 1 ? arguments[1] : NULL);
    return 0;
}
