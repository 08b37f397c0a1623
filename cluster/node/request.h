#ifndef CLUSTER_NODE_REQUEST_H
#define CLUSTER_NODE_REQUEST_H

#include "base/list.h"
#include "base/table.h"
#include "cluster/node/node.h"

/* RPCs to a range's leader, as the sender and the leader see them. */

struct stay; /* cluster/node/request_internal.h */

/* Bytes of a request to another node, or of its reply; the second before LEVEL_LARGE. */
enum { NODE_REQUEST_MAX = 1 << 30, NODE_REQUEST_SHORT = 40 << 20 };
size_t node_request_max(const struct node *node);

/* Which request it is, of those that run once however often they are sent: cluster/node/receipt.c. */
struct node_receipt {
    uint64_t id;
    uint32_t start; /* of the origin's folder */
    uint16_t origin;
    uint16_t number; /* 0: it is not one of those */
};

/* What a command remembers while it starts over after disk reads. */
struct node_reruns {
    uint32_t disk_waits;
    uint32_t counted; /* of an EXEC: its commands that are in the statistics already */
};

/* A request that is evaluated here for some node (perhaps this one). */
struct node_execution {
    uint16_t range;
    uint16_t origin; /* where it started; 0: here */
    uint64_t id; /* among the requests of its origin; all attempts have the same */
    bool again; /* it has awaited something */
    struct node_reruns reruns; /* as the last evaluation left it; a new wait extends the deadline */
    bool copy; /* this node need not lead the range: node_request has it */
    uint64_t came_ns; /* by the monotonic clock */
    bool late; /* its time is nearly over: it is to be answered now */
    struct bytes body; /* what node_request_start() got */
    uint32_t
        generation; /* as of which the numbers of buckets in `body` were looked up: node_bucket_state() */
    uint32_t layouts; /* node_layout_clock() by which its origin chose the range */
    /* May be set by an evaluation that returns false: the request ends as NODE_MOVED. So does one that is late and
     * awaits NODE_AWAITS_OPENING. */
    bool moved;
    struct node_receipt receipt;
    bool resent; /* an earlier attempt may have been evaluated, without leaving a receipt */
    bool remembered; /* the node's: its receipt is written */
    bool may_stay; /* node_stay() may be called, unless: */
    bool over; /* it has stayed, and is to say now that there is nothing */
    bool stays; /* the node's: that was called */
    struct stay *stay; /* the node's; not NULL: it is in its queues already */
    struct buffer *reply; /* to be filled */
    ticket_t ticket; /* to be set: what the reply waits for */
    uint64_t
        awaits; /* may be set when it cannot be answered yet: it comes again after node_wake(), or when it is late */
};

/* ---- requests for any node's ranges ---- */

enum node_outcome {
    NODE_REPLIED,
    NODE_UNKNOWN, /* it may or may not have been applied */
    NODE_UNAVAILABLE, /* certainly not applied: no leader could be reached within the deadline */
    NODE_MOVED, /* not applied: a bucket's layout has changed, or is about to; the owner may route it anew */
};

/* Embedded by its owner, who leaves it alone until done() ran or it is cancelled. */
struct node_request {
    void (*done)(struct node_request *request, enum node_outcome outcome, struct bytes reply);
    void *ctx;
    bool read_only; /* set by the owner: it may be evaluated twice */
    /* Set by the owner of a write whose evaluation calls node_remember(): it is sent again when its outcome is not
     * known, until the deadline, and runs once. Not below LEVEL_PROGRAMS. */
    bool once;
    /* Set by the owner of one that may stay at the leader (node_stay()), not below LEVEL_PROGRAMS: called once, when it
     * does; `body` is what the evaluation has made of it. From then on it has no deadline until node_request_end(), and
     * is sent again for as long as it takes. It cancels no request. A write is
     * not started without a number for its receipt: ERR_FULL. */
    void (*stays)(struct node_request *request);
    bool admin; /* the node's own kind */
    /* Set by the owner: so many generations of numbers have begun since those of buckets in the body were looked up. */
    uint32_t generations_old;
    uint32_t
        layouts_old; /* likewise: how far node_layout_clock() has advanced since the range was chosen */
    struct bytes sent; /* the body, during done() */
    bool copy; /* it is evaluated here, if this node has a copy and a vote, whoever leads */
    /* the node's */
    struct list_link link;
    struct table_link by_id;
    uint64_t id;
    uint64_t deadline_ns;
    uint64_t excused_ns; /* for which large transfers have postponed it */
    uint64_t passed_ns; /* another leader than the one asked is known, since */
    uint32_t generation; /* of the numbers in the body */
    uint32_t layouts; /* node_layout_clock() when the range was chosen */
    bool
        moved; /* the leader has said so; `layouts` is its clock, which this node is to reach first */
    uint16_t range, sent_to;
    uint16_t receipt; /* its number; 0: it has none */
    uint16_t attempt; /* 0: it has certainly not run, unless where it is now */
    uint8_t state;
    bool has_stayed, rests, over;
    uint64_t sent_ns;
    struct buffer body;
};
/* Copies `body` (up to node_request_max()). done() comes later, never from within, in order for requests of the
 * same range that were started in order and wait for no election or member table. ERR_TOO_LARGE, ERR_NOMEM. */
enum err node_request_start(
    struct node *node, struct node_request *request, uint16_t range, struct bytes body) MUST_CHECK;
/* The same without a copy: takes the memory of `body`, which is empty afterwards, unless there is an error. */
enum err node_request_adopt(struct node *node, struct node_request *request, uint16_t range,
    struct buffer *body) MUST_CHECK;
void node_request_cancel(struct node *node, struct node_request *request);
/* In the transaction that has the effects of a request, last before the commit, when the reply is whole: from then on
 * whoever leads answers the same request with that reply, and does not evaluate it. Nothing for a request that is not
 * `once`, or has no effects. */
void node_remember(struct node *node, struct node_execution *execution);
/* Executions that await this are tried again, in the order they came. */
void node_wake(struct node *node, uint64_t awaits);
/* What an execution awaits while node_counted() is false. Its deadline is extended meanwhile. */
uint64_t node_awaits_count(struct node *node);
/* There are such, woken or not. */
bool node_awaited(const struct node *node, uint64_t awaits);
/* A request was of a kind that only newer programs know. */
void node_unknown(struct node *node, const struct node_execution *execution, uint32_t kind);

/* ---- requests that stay at the leader until a key is written ---- */

struct node_stay_terms {
    uint16_t bucket;
    const struct bytes *keys; /* of the request's range, except on a single node */
    uint32_t key_count;
    uint8_t type; /* that a key has when it is worth another evaluation; */
    bool notices_loss; /* or any change is, also one that leaves no such key */
    struct bytes
        group; /* if there is nothing for one of it, there is nothing for the others; empty: none */
    uint64_t variant; /* what `group` says holds only among requests where this is equal */
    int64_t retry_ms; /* it is evaluated again after this time, whatever is written; 0: never */
    uint64_t arrival; /* those of one key are evaluated in the order of this */
    struct bytes reply_key; /* in ONCE_BUCKET: a write of this key wakes it too; empty: none */
};
/* Last in an evaluation that returns true, and has found nothing: the request is not answered, but evaluated again
 * behind each transaction that writes one of the keys. The first time `reply` is its body from now on, and its origin
 * is told when `ticket` is done; later both are ignored, as are all terms but `retry_ms`. ERR_NOMEM. */
enum err node_stay(struct node *node, struct node_execution *execution,
    const struct node_stay_terms *terms) MUST_CHECK;
/* Evaluates those whose keys were written, as far as there is room and the turn has time. The node does so around
 * requests; who runs a command by other ways does so before. No done() is called from within. */
void node_serve_stays(struct node *node);
bool node_key_is_awaited(const struct node *node, uint16_t bucket, struct bytes key);
/* Some request waits for a key that the open transaction writes, in its effects from `first` on. */
bool node_txn_wakes(const struct node *node, size_t first);
/* As node_serve_stays(), during an evaluation that has just committed a transaction with its receipt. True: the
 * evaluation may go on with another transaction, and must return true. False: it is to end with the reply so far. */
bool node_serve_stays_within(struct node *node, struct node_execution *execution);
/* Of a request that has stayed: it is evaluated as `over`, unless it has been answered meanwhile; done() comes within
 * the deadline. */
void node_request_end(struct node *node, struct node_request *request);
/* What stays here, for all members. */
struct node_stay_stats {
    uint64_t requests, queues;
    int64_t keys, keys_of_loss; /* that are waited for; by requests that notice their loss */
};
void node_stay_stats(const struct node *node, struct node_stay_stats *out);

#endif
