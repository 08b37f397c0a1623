#ifndef MODULES_LEADERLESS_COMMANDS_H
#define MODULES_LEADERLESS_COMMANDS_H

#include "exec/call/call.h"

/* The commands that work on merging counters and sets when their bucket has the mode gossip. */

/* Adds to the key's counter in a bucket of mode gossip. False: the bucket is of another mode. */
bool gossip_adds(struct call *call, struct bytes key, int64_t amount);

enum gossip_set_command {
    GOSSIP_SADD,
    GOSSIP_SREM,
    GOSSIP_SCARD,
    GOSSIP_SISMEMBER,
    GOSSIP_SMEMBERS
};
/* Runs the command on the set of argument 1. False: the bucket is of another mode. */
bool gossip_run_set(struct call *call, enum gossip_set_command command);

#endif
