#ifndef EXEC_CALL_LEAF_HINTS_H
#define EXEC_CALL_LEAF_HINTS_H

#include "exec/call/part_store.h"

/* A node's cache for guessing the leaf of a member (types/collection/hints.h). It takes at most a 64th of --memory, and
 * serves only the ranges that the node leads. */

struct hint_node;

enum { LEAF_BATCH_MAX = 16 };

/* Searches whose leaves are to be prefetched. Only `count` needs to be initialised. */
struct leaf_batch {
    uint32_t count;
    struct leaf_search {
        struct bytes key, member;
        uint64_t scope;
        const struct hint_node *node;
        uint16_t bucket;
    } at[LEAF_BATCH_MAX];
};

/* Lets the collection of this store use the cache. */
void leaf_hints_attach(struct part_store *parts);
/* Notes that a coming command will search the member. False: its key was not searched recently. The strings must stay
 * until the flush, and no command may run before that. */
bool leaf_hints_add(struct op_host *host, struct leaf_batch *batch, uint16_t bucket,
    struct bytes key, struct bytes member);
/* Notes the probable leaves for node_prefetch(), and empties the batch. */
void leaf_hints_flush(struct op_host *host, struct leaf_batch *batch);
/* Empties the cache. A range's leader must call this when it writes older versions of pages. */
void leaf_hints_clear(struct op_host *host);

extern struct module leaf_hints_module;

#endif
