#ifndef CLUSTER_NODE_RPC_REQUEST_INTERNAL_H
#define CLUSTER_NODE_RPC_REQUEST_INTERNAL_H

#include "cluster/node/node_internal.h"

/* What request.c shares with the files for blocked RPCs (*stays*). */

enum request_flags {
    REQUEST_READ_ONLY = 1,
    REQUEST_ADMIN = 2,
    REQUEST_RECEIPT = 4,
    REQUEST_MAY_STAY = 8,
    REQUEST_OVER = 16, /* the RPC's wait has ended */
    REQUEST_LAYOUTS = 32,
    /* Two bits for offer.h. Either of the first two values also asks for the reply's enum limit. */
    REQUEST_OFFERS = 64 | 128,
    REQUEST_OFFERS_LARGE = 64, /* offer a reply that is far larger than CLIENT_LITTLE */
    REQUEST_OFFERS_MEDIUM = 128, /* offer any reply that is larger */
    REQUEST_NOTE = REQUEST_OFFERS, /* no request, but a message about an offer */
};

enum { REQUEST_HEAD = 16 }; /* bytes that every request and reply begins with */

enum request_state { REQUEST_WAITING = 1, REQUEST_SENT, REQUEST_HERE };

enum reply_how {
    REPLY_DONE = 1,
    REPLY_NOT_LEADER,
    REPLY_UNKNOWN,
    REPLY_REFUSED,
    REPLY_FORGOTTEN, /* the outcome is unknown, and no further attempt will find out */
    REPLY_STAYS, /* interim reply: the RPC is parked, and this is its new body */
    REPLY_WORKING, /* interim reply: the RPC waits here, and its deadline restarts. Needs LEVEL_BULK */
    REPLY_OFFER, /* interim reply: the reply is ready, and has this size */
    REPLY_SEND, /* interim reply: send the request that was offered */
    REPLY_PIECE, /* of the reply that was offered */
    REPLY_LAST_PIECE,
    REPLY_DECLINED, /* like REPLY_NOT_LEADER, for a request that was only offered */
};

enum __attribute__((packed)) offer_state {
    OFFER_NONE,
    OFFER_REQUEST_WAITS, /* the item stands for a request that is still at its origin */
    OFFER_REQUEST_AWAITED, /* the origin was told to send that */
    OFFER_REPLY_WAITS,
    OFFER_REPLY_WANTED,
    OFFER_DROPPED, /* a note may arrive during a command, so the item is freed later */
};

struct execution_item {
    struct list_link link; /* in executions, replies or awaiting; in none while parked */
    struct table_link by_awaits, by_id;
    struct stay *stay; /* NULL: the RPC is not parked */
    bool findable; /* by_id is in stays.by_id */
    bool awaits, awaits_layout, awaits_build, again;
    struct node_reruns reruns;
    bool copy; /* this node need not lead the range */
    uint64_t id;
    uint16_t origin; /* 0: this node */
    uint16_t range;
    uint32_t flags;
    uint32_t generation, layouts;
    uint32_t vouched; /* the origin's Raft term, which confirms this leader for a read; 0: none */
    struct node_receipt receipt;
    uint16_t attempt;
    bool has_stats; /* behind the reply */
    bool forgotten; /* the reply is REPLY_FORGOTTEN */
    uint64_t deadline_ns;
    uint64_t extended_ns; /* added to the deadline while it waited for space or for the disk */
    uint64_t paced_ns; /* since when it waits behind a write_wait; 0: it does not */
    ticket_t ticket;
    struct buffer reply;
    enum write_wait write_wait; /* of its last evaluation */
    enum limit limit;
    enum offer_state offer;
    bool was_offered; /* its request */
    bool is_repeatable; /* its reply may be dropped while it waits */
    struct node_transfer transfer;
    uint32_t reply_number; /* tells the pieces of two evaluations of one attempt apart */
    uint64_t *counted_in, counted_bytes; /* a sum of the pool, or NULL */
    struct pool_entry reply_entry;
    struct bytes body; /* in `short_body`, or in `long_body` until the item has its reply */
    struct buffer long_body;
    uint8_t short_body[];
};

enum {
    ROLL_MS = 1000, /* between keepalives for parked RPCs */
    STAY_TRIES_MAX = 1024, /* evaluations of parked RPCs in a turn */
};

/* The state of an RPC that is parked on this node. */
struct stay {
    struct execution_item *item;
    struct list_link of_range, untold;
    struct buffer body; /* replaces the item's body */
    ticket_t ticket; /* of its first evaluation */
    uint64_t term;
    uint64_t named_ns; /* when its origin last sent or renewed it */
    uint16_t bucket;
    uint32_t layout; /* node_bucket_layout() when it began */
    uint32_t place_count;
    struct queue_place places[];
};

struct stay_range {
    struct list here; /* RPCs parked on this node, oldest first */
    struct list away; /* this node's own RPCs that are parked at `leader`, oldest first */
    uint16_t leader; /* 0: this node */
    uint32_t unanswered; /* keepalives without a reply */
    uint64_t roll_ns; /* when the next keepalive is due */
};

static inline uint64_t request_deadline_ns(const struct node *node)
{
    return node->host.now_ns + (uint64_t)node->config.deadline_ms * 1000000;
}

/* Call when the leader has shown that it has the RPC. */
static inline void request_renew(const struct node *node, struct node_request *request)
{
    request->deadline_ns = request_deadline_ns(node);
    request->excused_ns = 0;
}

static inline bool item_is_paced_too_long(
    const struct node *node, const struct execution_item *item)
{
    return item->paced_ns != 0 &&
        node->host.now_ns - item->paced_ns >= NODE_PACED_MS_MAX * UINT64_C(1000000);
}

/* request.c */
struct node_request *request_find(struct node *node, uint64_t id);
/* Marks the outcome of the current attempt as unknown. May call done(). */
void request_lose(struct node *node, struct node_request *request);
/* Like node_request_cancel(), but does not notify the leader. */
void request_release(struct node *node, struct node_request *request);
/* Returns whether the member `asked` has been silent for a while, and another member leads the range now. */
bool leader_hangs(const struct node *node, uint16_t range, uint16_t asked);
/* Decodes a REQUEST, and copies its body. NULL: the message is counted as dropped. */
struct execution_item *item_decode(struct node *node, uint16_t from, const struct message *message);
enum evaluation {
    EVALUATION_DONE, /* the item has its reply and ticket */
    EVALUATION_STAYS, /* the item is parked; the first time it also has a ticket, and its new body as the reply */
    EVALUATION_LATER, /* no space now, another change is in progress, or the item waits for *awaits_out (not 0) */
};
enum evaluation item_evaluate(struct node *node, struct execution_item *item, uint64_t *awaits_out);
/* Returns from when the item is `late`. */
uint64_t item_late_ns(const struct node *node, const struct execution_item *item);
/* Returns what an item awaits while the node counts its keys. */
uint64_t item_awaits_count(struct node *node);
/* item_tell() sends a reply to the item's origin. item_answer() sends the final one, and frees the item. */
void item_tell(
    struct node *node, const struct execution_item *item, enum reply_how how, struct bytes reply);
void item_answer(struct node *node, struct execution_item *item, enum reply_how how);
void item_free(struct node *node, struct execution_item *item);

/* request_wake.c */
void item_enqueue(struct node *node, struct execution_item *item);
/* Moves the item from the list in which it waits to that queue. */
void item_wake(struct node *node, struct execution_item *item);

/* stay.c; the origin of this node's own requests is 0 */
/* NULL: no memory. */
struct stay_range *stay_range_of(struct node *node, uint16_t range);
/* Registers a new item that may be parked, in place of earlier attempts. False: drop the item. */
bool stay_admit(struct node *node, struct execution_item *item);
/* Call after the item's first EVALUATION_STAYS. */
void stay_begin(struct node *node, struct execution_item *item);
void stay_forget(struct node *node, struct execution_item *item);
/* Messages from an origin: the wait has ended; the RPC is cancelled; a keepalive (false: the RPC is not here). */
void stay_end(struct node *node, uint16_t origin, uint64_t id);
void stay_withdraw(struct node *node, uint16_t origin, uint64_t id);
bool stay_renew(struct node *node, uint16_t origin, uint64_t id);
/* Sends REPLY_STAYS to the origins of newly parked RPCs whose tickets are done. */
void stays_tell(struct node *node);
void stays_tick(struct node *node);
void stays_peer_down(struct node *node, uint16_t number);
void stays_free(struct node *node);

/* stay_origin.c */
/* Handles REPLY_STAYS: marks the RPC as parked. */
void request_rest(struct node *node, struct node_request *request, struct bytes body);
/* Turns a parked RPC into an ordinary one, with a new deadline. Does nothing to other RPCs. */
void request_rouse(struct node *node, struct node_request *request);
void request_withdraw(struct node *node, const struct node_request *request);
void resting_tick(struct node *node);
void resting_peer_down(struct node *node, uint16_t number);

#endif
