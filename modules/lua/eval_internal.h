#ifndef MODULES_LUA_EVAL_INTERNAL_H
#define MODULES_LUA_EVAL_INTERNAL_H

#include "exec/call/waiter.h"
#include "modules/lua/eval.h"
#include "modules/lua/eval_time.h"

/* A text that EVAL has brought, with its SHA-1. */
struct known_text {
    struct buffer text;
    struct sha sha;
};
enum { KNOWN_TEXTS = 32 };

/* What a node keeps for scripts, from the first command about them on. */
struct scripts {
    struct interpreter *interpreter;
    uint64_t library_version; /* of the compiled libraries */
    struct catalog_copy *copy;
    struct catalog_leases leases;
    struct script_time time;
    struct list waiting; /* clients whose commands wait for an RPC of the catalog cache */
    struct waiter catalog_alarm, rest_alarm; /* wake RPCs that wait for a timer */
    struct eval_figures figures;
    struct known_text texts[KNOWN_TEXTS];
};

/* Returns the text's SHA-1. Clients send the same few texts again and again, and comparing is cheaper than hashing. */
struct sha eval_sha(struct scripts *scripts, struct bytes text);
/* Returns whether the call must read the catalog itself: see copy_is_outdated(). */
bool eval_reads_catalog(const struct call *call);
/* Call when a probation run was too short for the command. True: it is dispatched again after the throttling ends.
 * False: it has waited long enough. */
bool eval_rest(struct call *call, struct script_use use);
/* As command_hooks.probe(). */
uint16_t eval_probe(struct call *call);

#endif
