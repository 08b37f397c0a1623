#ifndef CLUSTER_NODE_QUEUE_H
#define CLUSTER_NODE_QUEUE_H

#include "cluster/node/node.h"
#include "cluster/node/request.h"

/* Queues of keys: who waits for which key, in which order, and whose turn it is. For the files of cluster/node.
 *
 * A queue becomes ready when its key is written. Then it is passed through once, from its head, for as long as the key
 * is what they wait for; and once more if the key was written meanwhile. */

struct key_queue; /* cluster/node/queue.c */
struct stay; /* cluster/node/request_internal.h */

/* Somebody's place in one queue. */
struct queue_place {
    struct list_link link;
    struct key_queue *queue; /* NULL: in none */
    uint64_t arrival; /* the lowest is first */
    struct stay *stay;
};

/* Zero-initialised is empty and valid. */
struct key_queues {
    struct table by_key;
    struct list ready;
    struct list of_loss; /* those that notice that a key is lost */
    struct list timed; /* those that become ready at a time */
    uint64_t seed;
    int64_t keys, keys_of_loss; /* that have a queue; that have one in `of_loss` */
};

/* Takes the place in the queue of one of the keys, unless the same stay has just taken one there. False: no memory. */
bool queue_enter(struct key_queues *queues, const struct node_stay_terms *terms, struct bytes key,
    struct queue_place *place);
void queue_leave(struct key_queues *queues, struct queue_place *place);

/* Some request waits for the key. */
bool queues_have_key(const struct key_queues *queues, uint16_t bucket, struct bytes key);
/* The key was put or deleted; some bucket was cleared. */
void queues_note_key(struct key_queues *queues, uint16_t bucket, struct bytes key);
void queues_note_clear(struct key_queues *queues);
/* The place's queue becomes ready at this time, unless it has an earlier one. */
void queue_wake_at(struct key_queues *queues, const struct queue_place *place, uint64_t due_ms);
void queues_note_time(struct key_queues *queues, uint64_t now_ms);

/* Returns whose turn it is, as the pending view has the keys: the same one until it leaves, or passes. NULL: nobody's.
 */
struct queue_place *queues_next(struct key_queues *queues, struct node *node);
/* It has had its turn, and waits on; so do the others of its group. */
void queue_pass(struct queue_place *place);

#endif
