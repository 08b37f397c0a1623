#ifndef CLUSTER_NODE_REQUEST_INTERNAL_H
#define CLUSTER_NODE_REQUEST_INTERNAL_H

#include "cluster/node/node_internal.h"

/* What request.c shares with the files about requests that stay. */

enum request_flags {
    REQUEST_READ_ONLY = 1,
    REQUEST_ADMIN = 2,
    REQUEST_RECEIPT = 4,
    REQUEST_MAY_STAY = 8,
    REQUEST_OVER = 16, /* it has stayed for long enough */
    REQUEST_LAYOUTS = 32,
};

enum request_state { REQUEST_WAITING = 1, REQUEST_SENT, REQUEST_HERE };

enum reply_how {
    REPLY_DONE = 1,
    REPLY_NOT_LEADER,
    REPLY_UNKNOWN,
    REPLY_REFUSED,
    REPLY_FORGOTTEN, /* not known, and no further attempt will find out */
    REPLY_STAYS, /* not the last: with the body that the request has from now on */
    REPLY_WORKING, /* not the last: the request waits here, and its deadline begins anew. From LEVEL_BULK on */
};

struct execution_item {
    struct list_link link; /* in executions, replies or awaiting; in none while it stays */
    struct table_link by_awaits, by_id;
    struct stay *stay; /* NULL: it does not stay */
    bool findable; /* by_id is in stays.by_id */
    bool awaits, awaits_layout, awaits_build, again;
    struct node_reruns reruns;
    bool copy; /* this node need not lead the range */
    uint64_t id;
    uint16_t origin; /* 0: here */
    uint16_t range;
    uint32_t flags;
    uint32_t generation, layouts;
    uint32_t vouched; /* the origin's term; 0: it does not vouch */
    struct node_receipt receipt;
    uint16_t attempt;
    bool forgotten; /* it is answered so */
    uint64_t deadline_ns;
    uint64_t extended_ns; /* added to the deadline while it waited for space or for the disk */
    ticket_t ticket;
    struct buffer reply;
    size_t size;
    uint8_t body[];
};

enum {
    ROLL_MS = 1000, /* between roll calls */
    STAY_TRIES_MAX = 1024, /* evaluations of stays in a turn */
};

/* Of an item that stays here. */
struct stay {
    struct execution_item *item;
    struct list_link of_range, untold;
    struct buffer body; /* in the place of the item's */
    ticket_t ticket; /* of its first evaluation */
    uint64_t term;
    uint64_t named_ns; /* when its origin last spoke of it */
    uint16_t bucket;
    uint32_t layout; /* node_bucket_layout() when it began */
    uint32_t place_count;
    struct queue_place places[];
};

struct stay_range {
    struct list here; /* stays, oldest first */
    struct list away; /* requests of this node that rest, oldest first, */
    uint16_t leader; /* at this member; 0: here */
    uint32_t unanswered; /* roll calls */
    uint64_t roll_ns; /* when the next one is due */
};

static inline uint64_t request_deadline_ns(const struct node *node)
{
    return node->host.now_ns + (uint64_t)node->config.deadline_ms * 1000000;
}

/* request.c */
struct node_request *request_find(struct node *node, uint64_t id);
/* Nobody knows what became of the attempt. done() may be called. */
void request_lose(struct node *node, struct node_request *request);
/* As node_request_cancel(), and tells nobody. */
void request_release(struct node *node, struct node_request *request);
/* Somebody else leads the range now, and nothing has come for a while from the one that was asked. */
bool leader_hangs(const struct node *node, uint16_t range, uint16_t asked);
void item_enqueue(struct node *node, struct execution_item *item);
enum evaluation {
    EVALUATION_DONE, /* it has its reply and ticket */
    EVALUATION_STAYS, /* it has a stay; the first time also its new body as the reply, and a ticket */
    EVALUATION_LATER, /* no room now, or another change is under way; or it awaits something (*awaits_out not 0) */
};
enum evaluation item_evaluate(struct node *node, struct execution_item *item, uint64_t *awaits_out);
/* Says something to its origin; and the last thing, after which it is freed. */
void item_tell(
    struct node *node, const struct execution_item *item, enum reply_how how, struct bytes reply);
void item_answer(struct node *node, struct execution_item *item, enum reply_how how);
void item_free(struct node *node, struct execution_item *item);

/* stay.c; the origin of this node's own requests is 0 */
/* NULL: no memory. */
struct stay_range *stay_range_of(struct node *node, uint16_t range);
/* An item that may stay has come: it takes the place of earlier attempts. False: it is to be dropped. */
bool stay_admit(struct node *node, struct execution_item *item);
/* After its first EVALUATION_STAYS. */
void stay_begin(struct node *node, struct execution_item *item);
void stay_forget(struct node *node, struct execution_item *item);
/* What origins say: it is over; nobody wants it any more; it is still wanted (false: it is not here). */
void stay_end(struct node *node, uint16_t origin, uint64_t id);
void stay_withdraw(struct node *node, uint16_t origin, uint64_t id);
bool stay_renew(struct node *node, uint16_t origin, uint64_t id);
/* Tells origins of stays whose tickets are done. */
void stays_tell(struct node *node);
void stays_tick(struct node *node);
void stays_peer_down(struct node *node, uint16_t number);
void stays_free(struct node *node);

/* stay_origin.c */
/* REPLY_STAYS has come. */
void request_rest(struct node *node, struct node_request *request, struct bytes body);
/* If it rests, it becomes a request as others are, with a new deadline. */
void request_rouse(struct node *node, struct node_request *request);
void request_withdraw(struct node *node, const struct node_request *request);
void resting_tick(struct node *node);
void resting_peer_down(struct node *node, uint16_t number);

#endif
