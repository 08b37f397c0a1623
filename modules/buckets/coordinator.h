#ifndef MODULES_BUCKETS_COORDINATOR_H
#define MODULES_BUCKETS_COORDINATOR_H

#include "exec/call/module.h"

/* The leader of range 0 drives each regrouping through the steps of cluster/node/buckets/regroup.h. */

extern struct module coordinator_module;

#endif
