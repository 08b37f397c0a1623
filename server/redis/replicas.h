#ifndef SERVER_REDIS_REPLICAS_H
#define SERVER_REDIS_REPLICAS_H

#include "exec/call/module.h"
#include "server/redis/command.h"

/* Raft's voters, as INFO, ROLE and WAIT show them to a client of Redis. The node that is asked is the master, so a
 * range with three voters has two replicas, whichever node leads it. */

/* Appends connected_slaves and the lines slaveN to an INFO. */
void replicas_put_info(const struct op_client *client, struct buffer *out);
/* Writes the reply of ROLE. */
void replicas_answer_role(struct call *call);
/* Answers WAIT, or with `is_aof` WAITAOF, now or later. A `timeout_ms` of 0 is for ever. */
void replicas_wait(struct call *call, int64_t wanted, int64_t timeout_ms, bool is_aof);

extern struct module replicas_module;

#endif
