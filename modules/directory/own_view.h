#ifndef MODULES_DIRECTORY_OWN_VIEW_H
#define MODULES_DIRECTORY_OWN_VIEW_H

#include "exec/call/rpc.h"
#include "modules/directory/own/own.h"
#include "modules/directory/own/record.h"

/* How the right to a key stands all over the cluster, for people: its home is asked who takes part, and then each
 * vertex. They answer one after the other, so while the right moves it may be seen nowhere. */

struct own_view_vertex {
    uint16_t range;
    bool answered; /* else its range has no majority that can be reached */
    struct directory_vertex core;
    uint64_t holder; /* OWN_COMMANDS: no client, only commands for a moment */
    int64_t left_ms; /* of the holder's lease */
    size_t waiting; /* clients in the queue at this vertex */
    uint64_t grants, moves;
    uint32_t turns_listed; /* in own_view.queue */
    struct rpc rpc;
};

struct own_view {
    struct own_object object;
    uint32_t repairs; /* there have been */
    bool repairing;
    uint32_t count;
    struct own_view_vertex *vertices; /* the first to take part is first */
    struct own_view_vertex *owner; /* NULL: on its way, or it does not answer */
    uint64_t epoch; /* of the holder; 0: no client has the right */
    ARRAY(struct own_event) events; /* the oldest first */
    ARRAY(uint16_t) queue; /* the vertices of those who wait, one for each, in their order */
};

struct own_view_request;
typedef void own_viewed(
    void *ctx, const struct answer_failure *failure, const struct own_view *view);
/* done() comes later, never from within; the view is gone afterwards. NULL: no memory. */
struct own_view_request *own_view_start(
    struct op_host *host, const struct own_object *object, own_viewed *done, void *ctx);
/* Also while it is under way. NULL is fine. */
void own_view_free(struct own_view_request *request);

/* "unused", "free", "held", "moving" or "unavailable": then a vertex that may have the right does not answer. */
const char *own_view_state(const struct own_view *view);
/* The members that must come back before the right can be found: those that do not answer, of the ranges that do not.
 * None while the owner is seen. Fills at most `max`, returns how many; each is there once. */
uint32_t own_view_missing(
    const struct own_view *view, const struct node *node, uint16_t *out, uint32_t max);
/* Whose vertex the range is: the member that shall lead it, or if that cannot be reached, the one that does; NULL:
 * none is known. */
const char *own_view_machine(const struct node *node, uint16_t range);

/* "zonestar", ...; NULL: there is no such number. */
const char *own_tree_name(uint32_t tree);

#endif
