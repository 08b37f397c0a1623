#ifndef MODULES_BUCKETS_AUTO_GATHER_H
#define MODULES_BUCKETS_AUTO_GATHER_H

#include "exec/call/module.h"
#include "exec/call/plan.h"

/* The layout AUTO: a bucket gathers itself when a command needs keys of several ranges, and the command waits. */

/* As exec_hooks.gather(). */
struct plan auto_gather(struct call *call, const struct bucket_set *buckets, struct plan refusal);

/* Returns when a command last got CROSSSLOT here although it was not from a client of Redis Cluster, and in which
 * bucket; 0: none has since a layout last changed. */
uint64_t auto_gather_last_refusal(const struct op_host *host, uint16_t *bucket_out);

extern struct module auto_gather_module;

#endif
