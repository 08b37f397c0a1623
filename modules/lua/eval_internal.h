#ifndef MODULES_LUA_EVAL_INTERNAL_H
#define MODULES_LUA_EVAL_INTERNAL_H

#include "exec/call/waiter.h"
#include "modules/lua/eval.h"
#include "modules/lua/eval_time.h"

/* What a node keeps for scripts, from the first command about them on. */
struct scripts {
    struct interpreter *interpreter;
    uint64_t library_version; /* of the libraries that it has compiled */
    struct catalog_copy *copy;
    struct catalog_leases leases;
    struct script_time time;
    struct list waiting; /* clients whose commands wait for a reply to the copy */
    struct waiter catalog_alarm, rest_alarm; /* wake executions that wait for time to pass */
    struct eval_figures figures;
};

/* The call reads the catalog itself: copy_is_outdated(). */
bool eval_reads_catalog(const struct call *call);
/* A trial is not enough for the command. True: it comes again after a rest; false: it has waited for long enough. */
bool eval_rest(struct call *call, struct script_use use);
/* As command_hooks.probe(). */
uint16_t eval_probe(struct call *call);

#endif
