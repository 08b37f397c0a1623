#ifndef MODULES_LEADERLESS_COMMANDS_H
#define MODULES_LEADERLESS_COMMANDS_H

#include "exec/call/call.h"

/* The commands that work on merging counters and sets when their bucket has the mode gossip. */

/* Adds to the key's counter in a bucket of mode gossip. False: the bucket is of another mode. */
bool gossip_adds(struct call *call, struct bytes key, int64_t amount);
/* Likewise these commands, on the key's set. */
bool gossip_sadd(struct call *call);
bool gossip_srem(struct call *call);
bool gossip_scard(struct call *call);
bool gossip_sismember(struct call *call);
bool gossip_smembers(struct call *call);

#endif
