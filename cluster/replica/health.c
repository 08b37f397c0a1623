#include "cluster/replica/health.h"

#include "base/check.h"

#define MAY(state) (1u << HEALTH_##state)

/* clang-format off */
static const struct {
    bool faulty, trusts_data, keeps_log;
    unsigned next;
} states[HEALTH_STATES] = {
    [HEALTH_WHOLE] = {false, true, true, MAY(AWAITING_SNAPSHOT) | MAY(INSTALLING)},
    [HEALTH_AWAITING_SNAPSHOT] = {true, false, true, MAY(REPLACING)},
    [HEALTH_INSTALLING] = {false, false, false, MAY(WHOLE) | MAY(AWAITING_LOG) | MAY(EMPTIED)},
    [HEALTH_REPLACING] = {true, false, false, MAY(WHOLE) | MAY(AWAITING_LOG) | MAY(EMPTIED)},
    /* back to awaiting_snapshot: a checkpoint was under way when the data was given up, and has ended */
    [HEALTH_EMPTIED] = {true, false, false, MAY(REPLACING) | MAY(AWAITING_SNAPSHOT)},
    [HEALTH_AWAITING_LOG] = {false, true, false,
        MAY(AWAITING_CHECKPOINT) | MAY(INSTALLING) | MAY(EMPTIED)},
    [HEALTH_AWAITING_CHECKPOINT] = {false, true, false,
        MAY(WHOLE) | MAY(AWAITING_LOG) | MAY(INSTALLING) | MAY(EMPTIED)},
};
/* clang-format on */

bool health_may_follow(enum health from, enum health to)
{
    ASSERT(from < HEALTH_STATES && to < HEALTH_STATES);
    return (states[from].next >> to & 1) != 0;
}

bool health_is_faulty(enum health health)
{
    ASSERT(health < HEALTH_STATES);
    return states[health].faulty;
}

bool health_is_filled(enum health health)
{
    return health == HEALTH_INSTALLING || health == HEALTH_REPLACING;
}

bool health_trusts_data(enum health health)
{
    ASSERT(health < HEALTH_STATES);
    return states[health].trusts_data;
}

bool health_keeps_log(enum health health)
{
    ASSERT(health < HEALTH_STATES);
    return states[health].keeps_log;
}
