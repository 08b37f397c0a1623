#ifndef CLUSTER_COMMAND_FAMILIES_H
#define CLUSTER_COMMAND_FAMILIES_H

#include "cluster/call/call.h"

/* The families of commands, a file each: docs/ADDING-A-COMMAND.md. */

extern const struct command commands_bucket[];
extern const struct command commands_expire[];
extern const struct command commands_gossip[];
extern const struct command commands_job[];
extern const struct command commands_key[];
extern const struct command commands_keyspace[];
extern const struct command commands_own[];
extern const struct command commands_string[];
extern const struct command commands_versioned[];

/* Adds these to the command table, and transactions and exactly once. A second call does nothing. */
void commands_register(void);

/* Adds to the key's counter in a bucket of mode gossip. False: the bucket is of another mode. */
bool gossip_adds(struct call *call, struct bytes key, int64_t amount);

#endif
