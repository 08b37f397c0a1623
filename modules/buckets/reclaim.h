#ifndef MODULES_BUCKETS_RECLAIM_H
#define MODULES_BUCKETS_RECLAIM_H

#include "exec/call/module.h"

/* An empty database only borrows its id. When a bucket cannot be created for lack of ids, the leader of range 0 takes
 * some back. A client that has selected such a database gets a new id with its next command: databases_refresh(). */

enum { RECLAIMED_MAX = 32 }; /* ids in one round */

extern struct module reclaim_module;

#endif
