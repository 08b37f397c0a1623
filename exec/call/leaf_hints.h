#ifndef EXEC_CALL_LEAF_HINTS_H
#define EXEC_CALL_LEAF_HINTS_H

#include "exec/call/command.h"
#include "exec/call/part_store.h"

/* A node's cache for guessing the leaf of a member (types/collection/hints.h). It takes at most a 64th of --memory, and
 * serves only the ranges that the node leads. */

/* Lets the collection of this store use the cache. */
void leaf_hints_attach(struct part_store *parts);
/* Notes for node_prefetch() the leaf that a coming command will probably read, if its key was searched recently.
 * False: nothing was noted. */
bool leaf_hints_prefetch(struct op_host *host, uint16_t bucket, const struct command *command,
    uint32_t argc, const struct bytes *argv);
/* Empties the cache. A range's leader must call this when it writes parts that have an older history. */
void leaf_hints_clear(struct op_host *host);

extern struct module leaf_hints_module;

#endif
