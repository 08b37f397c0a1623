#include <criterion/criterion.h>
#include <signal.h>
#include <string.h>

#include "cluster/node/node_internal.h"

static const char *health_name(enum health health)
{
    static const char *const names[HEALTH_STATES] = {
        [HEALTH_WHOLE] = "whole",
        [HEALTH_AWAITING_SNAPSHOT] = "awaiting_snapshot",
        [HEALTH_INSTALLING] = "installing",
        [HEALTH_REPLACING] = "replacing",
        [HEALTH_EMPTIED] = "emptied",
        [HEALTH_AWAITING_LOG] = "awaiting_log",
        [HEALTH_AWAITING_CHECKPOINT] = "awaiting_checkpoint",
    };
    return names[health];
}

/* The table of a replica's states, gone through as a table. */

/* Row: from; column: to; in the order of the enum. */
static const char *const changes[HEALTH_STATES] = {
    [HEALTH_WHOLE] = "-xx----",
    [HEALTH_AWAITING_SNAPSHOT] = "---x---",
    [HEALTH_INSTALLING] = "x---xx-",
    [HEALTH_REPLACING] = "x---xx-",
    [HEALTH_EMPTIED] = "-x-x---",
    [HEALTH_AWAITING_LOG] = "--x-x-x",
    [HEALTH_AWAITING_CHECKPOINT] = "x-x-xx-",
};

Test(health, each_change_is_allowed_or_not)
{
    for (enum health from = 0; from < HEALTH_STATES; from++) {
        for (enum health to = 0; to < HEALTH_STATES; to++)
            cr_expect_eq(health_may_follow(from, to), changes[from][to] == 'x', "%s to %s",
                health_name(from), health_name(to));
    }
}

Test(health, every_replica_can_be_whole_again)
{
    bool reaches[HEALTH_STATES] = {[HEALTH_WHOLE] = true};
    for (int round = 0; round < HEALTH_STATES; round++) {
        for (enum health from = 0; from < HEALTH_STATES; from++) {
            for (enum health to = 0; to < HEALTH_STATES; to++)
                reaches[from] |= reaches[to] && health_may_follow(from, to);
        }
    }
    for (enum health health = 0; health < HEALTH_STATES; health++)
        cr_expect(reaches[health], "%s", health_name(health));
}

/* Data that is not trusted, or that the log does not go on from, is never whole without an install or a checkpoint. */
Test(health, nothing_is_whole_by_itself)
{
    for (enum health from = 0; from < HEALTH_STATES; from++) {
        bool works = health_is_filled(from) || from == HEALTH_AWAITING_CHECKPOINT;
        cr_expect_eq(health_may_follow(from, HEALTH_WHOLE), works, "%s", health_name(from));
        bool whole = health_trusts_data(from) && health_keeps_log(from);
        cr_expect_eq(whole, from == HEALTH_WHOLE, "%s", health_name(from));
        for (enum health other = 0; other < from; other++)
            cr_expect_neq(strcmp(health_name(from), health_name(other)), 0);
    }
}

/* The status calls a copy faulty whose own data was bad or is lost, not one that was only behind. */
Test(health, who_is_only_behind_is_not_faulty)
{
    for (enum health health = 0; health < HEALTH_STATES; health++) {
        bool faulty = health == HEALTH_AWAITING_SNAPSHOT || health == HEALTH_REPLACING ||
            health == HEALTH_EMPTIED;
        cr_expect_eq(health_is_faulty(health), faulty, "%s", health_name(health));
        if (faulty) cr_expect_not(health_trusts_data(health), "%s", health_name(health));
    }
}

Test(health, a_change_that_is_not_allowed_stops_the_process, .signal = SIGABRT)
{
    struct replica_host host = {.opening = true};
    struct group group = {.host = &host, .health = HEALTH_AWAITING_SNAPSHOT};
    group_set_health(&group, HEALTH_WHOLE);
}
