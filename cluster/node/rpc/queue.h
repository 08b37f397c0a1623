#ifndef CLUSTER_NODE_RPC_QUEUE_H
#define CLUSTER_NODE_RPC_QUEUE_H

#include "cluster/node/node.h"
#include "cluster/node/rpc/request.h"

/* For each key, a FIFO queue of the RPCs that are blocked on it. Private to cluster/node.
 *
 * A queue becomes ready when its key is written. It is then served in one pass from its head, as long as the key is
 * what its RPCs wait for, and in another pass if the key was written meanwhile. */

struct key_queue; /* cluster/node/rpc/queue.c */
struct stay; /* cluster/node/rpc/request_internal.h */

/* The position of a blocked RPC in one queue. */
struct queue_place {
    struct list_link link;
    struct key_queue *queue; /* NULL: not queued */
    uint64_t arrival; /* the lowest is first */
    struct stay *stay;
};

/* Zero-initialised is empty and valid. */
struct key_queues {
    struct table by_key;
    struct list ready;
    struct list of_loss; /* queues that wake when their key is deleted or changes its type */
    struct list timed; /* queues with a timer */
    uint64_t seed;
};

/* Adds `place` to the queue of one of the keys, unless the same RPC has just joined that queue. False: no memory. */
bool queue_enter(struct key_queues *queues, const struct node_stay_terms *terms, struct bytes key,
    struct queue_place *place);
void queue_leave(struct key_queues *queues, struct queue_place *place);

/* Returns whether any RPC is blocked on the key. */
bool queues_have_key(const struct key_queues *queues, uint16_t bucket, struct bytes key);
/* Report that the key was put or deleted, or that some bucket was cleared. */
void queues_note_key(struct key_queues *queues, uint16_t bucket, struct bytes key);
void queues_note_clear(struct key_queues *queues);
/* Makes the place's queue ready at this time, unless it has an earlier timer. */
void queue_wake_at(struct key_queues *queues, const struct queue_place *place, uint64_t due_ms);
void queues_note_time(struct key_queues *queues, uint64_t now_ms);

/* Returns the next RPC to serve, judged by the pending view, or NULL. The result stays the same until queue_leave() or
 * queue_pass(). */
struct queue_place *queues_next(struct key_queues *queues, struct node *node);
/* Skips an RPC that has run and stays blocked, and with it the others of its group. */
void queue_pass(struct queue_place *place);
/* Leaves that RPC and those behind it for the first queues_note_time() from `due_ms` on. */
void queue_postpone(struct key_queues *queues, const struct queue_place *place, uint64_t due_ms);

#endif
