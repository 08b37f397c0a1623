#ifndef CLUSTER_NODE_RPC_REQUEST_H
#define CLUSTER_NODE_RPC_REQUEST_H

#include "base/list.h"
#include "base/table.h"
#include "cluster/node/backpressure.h"
#include "cluster/node/node.h"
#include "cluster/node/rpc/client_pool.h"

/* RPCs to a range's leader, as the sender and the leader see them. */

struct stay; /* cluster/node/rpc/request_internal.h */

/* The size limit of an RPC to another node, or of its reply. NODE_REQUEST_SHORT applies before LEVEL_LARGE. */
enum { NODE_REQUEST_MAX = 1 << 30, NODE_REQUEST_SHORT = 40 << 20 };
size_t node_request_max(const struct node *node);

/* Identifies an RPC that runs once however often it is sent, for its dedup record (cluster/node/rpc/receipt.c). */
struct node_receipt {
    uint64_t id;
    uint32_t start; /* the incarnation of the origin */
    uint16_t origin;
    uint16_t number; /* 0: the RPC is not deduplicated */
};

/* The pages of a collection that are read ahead for a command (exec/call/disk_wait.c). */
struct node_window {
    uint64_t first, count;
    uint32_t pages_read; /* by the run that has chosen the window */
    uint32_t waits_left; /* until the command runs again, even if pages are still absent */
    uint16_t bucket;
    uint8_t id[VALUE_ID_SIZE];
};

/* What a command remembers while it starts over after a wait. */
struct node_reruns {
    struct node_window window;
    uint32_t disk_waits;
    uint32_t counted; /* of an EXEC: its commands that are in the statistics already */
    /* of a value that it has found no room for, which its arguments do not show */
    size_t write_size;
    /* A search has waited for the index with this number since then; 0: none has. */
    struct index_wait {
        uint64_t since_ns;
        uint32_t index;
    } index_wait;
    /* A script has needed the exact number of keys of this bucket, or of NODE_ALL_BUCKETS. */
    bool needs_count;
    uint16_t count_bucket;
    /* The RPC has begun to fetch a leaderless bucket's records from the other replicas. */
    bool has_fetched;
    bool needs_leader; /* the command has given up on a follower */
};

/* An RPC as the node that evaluates it sees it. The sender may be this node. */
/* NOLINTNEXTLINE(clang-analyzer-optin.performance.Padding): the fields are grouped by their use */
struct node_execution {
    uint16_t range;
    uint16_t origin; /* the sender; 0: this node */
    uint64_t id; /* unique for its origin, and the same in all attempts */
    bool again; /* the RPC has waited for an event, and is evaluated again */
    struct node_reruns reruns; /* as the last evaluation left it; a new wait extends the deadline */
    bool copy; /* this node need not lead the range: node_request.copy */
    uint64_t came_ns; /* time of arrival, by the monotonic clock */
    bool late; /* the deadline is near: reply now */
    struct bytes body; /* what node_request_start() got */
    uint32_t generation; /* of the bucket ids in `body`: see node_bucket_state() */
    uint32_t layouts; /* node_layout_clock() by which its origin chose the range */
    /* May be set by an evaluation that returns false: the request ends as NODE_MOVED. So does one that is late and
     * awaits NODE_AWAITS_OPENING. */
    bool moved;
    struct node_receipt receipt;
    bool resent; /* an earlier attempt may have been evaluated, without leaving a dedup record */
    bool remembered; /* set by the node: the dedup record is written */
    bool publishes; /* set by the evaluation: it needs that record even without effects */
    struct bytes mark; /* set by the evaluation: the content of a FORWARD_AFTER */
    bool may_stay; /* node_stay() may be called, unless `over` is set */
    bool over; /* the RPC was blocked and its wait has ended: give the empty reply */
    bool stays; /* set by the node: node_stay() was called */
    struct stay *stay; /* set by the node; not NULL: the RPC is in its key queues already */
    struct buffer *reply; /* the evaluation writes its reply here */
    struct buffer stats; /* and here node_request.stats, which are not deduplicated */
    ticket_t ticket; /* set by the evaluation: what the reply waits for */
    /* May be set by an evaluation that cannot reply yet: it is repeated after node_wake() of this value, or when the
     * RPC is `late`. */
    uint64_t awaits;
    /* Set by such an evaluation of a write. The deadline is extended, until `is_paced_too_long` asks for a refusal. */
    enum write_wait write_wait;
    bool is_paced_too_long;
    /* If the evaluation leaves this in the pool's queue, it is repeated in its turn. */
    struct pool_entry *reply_entry;
    enum limit limit; /* set by the evaluation, for node_request.limit */
    /* Set by an evaluation that is short, and has no effect beside its transaction. If that writes nothing, and the
     * origin has no memory for the reply yet, the node drops the reply and evaluates the RPC again later. */
    bool is_repeatable;
    /* Set by an evaluation that does not use `body` after node_remember(), which then frees a large one. */
    bool may_free_body;
    struct buffer *long_body; /* set by the node: the memory of such a body, or NULL */
};

/* ---- RPCs to ranges on any node ---- */

enum node_outcome {
    NODE_REPLIED,
    NODE_UNKNOWN, /* it may or may not have been applied */
    NODE_UNAVAILABLE, /* certainly not applied: no leader could be reached within the deadline */
    NODE_MOVED, /* not applied: a bucket's layout has changed, or is about to; the owner may route it anew */
};

/* The sending of a large body or reply: cluster/node/rpc/offer.h. */
struct node_transfer {
    size_t size; /* that was offered */
    size_t offset; /* of the next piece */
    uint64_t sent_ns; /* of the last message; 0: there was none */
};

/* Embedded in its owner, which must not touch it until done() has run or the RPC is cancelled. */
struct node_request {
    void (*done)(struct node_request *request, enum node_outcome outcome, struct bytes reply);
    void *ctx;
    bool read_only; /* set by the owner: the RPC may be evaluated twice */
    /* Set by the owner of a write whose evaluation calls node_remember(): the RPC is resent until the deadline while
     * its outcome is unknown, and runs once. Needs LEVEL_PROGRAMS. */
    bool once;
    /* Set by the owner of an RPC that the leader may park (node_stay()); needs LEVEL_PROGRAMS. Called once, when the
     * RPC is parked; `body` is then the body that the evaluation has produced. From then on the RPC has no deadline
     * until node_request_end(), and is resent for as long as it takes. The callback must not cancel any RPC. Starting
     * such a write fails with ERR_FULL if no number is free for its dedup record. */
    void (*stays)(struct node_request *request);
    bool admin; /* an internal RPC, which the node itself evaluates */
    /* Set by the owner: how far node_bucket_generation() has advanced since the body's bucket ids were looked up. */
    uint32_t generations_old;
    uint32_t layouts_old; /* likewise for node_layout_clock(), since the range was chosen */
    struct bytes sent; /* the body, during done() */
    /* Evaluate it here if this node has a voting replica, even if it is not the leader. */
    bool copy;
    /* Set by the owner: a client's memory holds the body and the reply, so large ones may wait for memory. */
    bool is_for_client;
    bool has_reply_memory; /* during done(): the pool has granted memory for the reply */
    enum limit limit; /* during done(): the reply has a refusal that this setting lifts */
    struct bytes stats; /* during done(): node_execution.stats */
    /* private to the node */
    bool is_offered; /* the leader lacks some of the body */
    struct node_transfer transfer; /* of the body */
    struct list_link in_sending;
    struct pool_entry reply_entry;
    struct buffer reply; /* the pieces so far */
    uint32_t reply_number, reply_size; /* as offered; size 0: no reply is */
    struct list_link link;
    struct table_link by_id;
    uint64_t id;
    uint64_t deadline_ns;
    /* how long large transfers have postponed the deadline since its renewal */
    uint64_t excused_ns;
    uint64_t passed_ns; /* since when a leader other than `sent_to` has been known */
    uint32_t generation; /* of the bucket ids in the body */
    uint32_t layouts; /* node_layout_clock() when the range was chosen */
    bool moved; /* the leader has a newer layout; this node must first reach its clock, `layouts` */
    uint16_t range, sent_to;
    uint16_t receipt; /* the number of its dedup record; 0: none */
    uint16_t attempt; /* 0: no earlier attempt can have run */
    uint8_t state;
    bool has_stayed, rests, over;
    uint64_t sent_ns;
    struct buffer body;
};
/* Starts an RPC with a copy of `body` (up to node_request_max()). done() is called later, never from this function.
 * Writes to one range run in the order of their start, unless they wait for an election, the member table or memory.
 * ERR_TOO_LARGE, ERR_NOMEM. */
enum err node_request_start(
    struct node *node, struct node_request *request, uint16_t range, struct bytes body) MUST_CHECK;
/* Like node_request_start(), but takes the memory of `body`, which is empty afterwards unless there is an error. */
enum err node_request_adopt(struct node *node, struct node_request *request, uint16_t range,
    struct buffer *body) MUST_CHECK;
void node_request_cancel(struct node *node, struct node_request *request);
/* Adds the RPC's dedup record to the transaction that has its effects. Call it last before the commit, when the reply
 * is complete. From then on any leader returns that reply for the same RPC, without evaluating it. Does nothing for an
 * RPC that is not `once`, or has no effects and publishes nothing. */
void node_remember(struct node *node, struct node_execution *execution);
/* Evaluates again the RPCs that wait for this event, in order of arrival. */
void node_wake(struct node *node, uint64_t awaits);
/* Returns whether any RPC waits for this event, including RPCs already woken. */
bool node_awaited(const struct node *node, uint64_t awaits);
/* Reports an RPC of a kind that only newer programs know. */
void node_unknown(struct node *node, const struct node_execution *execution, uint32_t kind);

/* For an RPC at the range's leader: counts the live voters that have an entry on disk. Index 0 stands for the commit
 * index, and also makes the leader send its entries now to followers that the majority does not need. */
struct node_holders {
    uint64_t index;
    uint32_t count, voters;
};
struct node_holders node_count_holders(struct node *node, uint16_t range, uint64_t index);

/* ---- blocked RPCs (*stays*), which the leader parks until a key is written ---- */

struct node_stay_terms {
    uint16_t bucket;
    const struct bytes *keys; /* all in the RPC's range, except on a single node */
    uint32_t key_count;
    uint8_t type; /* the RPC is evaluated again when a write leaves a key with this type */
    bool notices_loss; /* any change wakes it, also one that leaves no key of that type */
    struct bytes group; /* if one RPC of a group finds nothing, so will the others; empty: none */
    uint64_t variant; /* the rule of `group` applies only among RPCs with an equal variant */
    /* The RPC is evaluated again after this time, even without a write; 0: never. */
    int64_t retry_ms;
    uint64_t arrival; /* orders the RPCs that wait for one key */
    /* In ONCE_BUCKET: a write of this key also wakes the RPC; empty: none. */
    struct bytes reply_key;
};
/* Parks the RPC. Call it last in an evaluation that has found nothing and returns true. The RPC gets no reply, and is
 * evaluated again after each transaction that writes one of the keys. On the first call, `reply` becomes the RPC's new
 * body, and the origin is notified when `ticket` is done. Later calls ignore both, and all terms but `retry_ms`.
 * ERR_NOMEM. */
enum err node_stay(struct node *node, struct node_execution *execution,
    const struct node_stay_terms *terms) MUST_CHECK;
/* Evaluates the parked RPCs whose keys were written, as far as WAL space and the turn's time allow. The node does this
 * around each RPC; code that runs a command in another way must call it first. It calls no done(). */
void node_serve_stays(struct node *node);
bool node_key_is_awaited(const struct node *node, uint16_t bucket, struct bytes key);
/* Returns whether any RPC waits for a key that the open transaction writes, in its effects from `first` on. */
bool node_txn_wakes(const struct node *node, size_t first);
/* Like node_serve_stays(), during an evaluation that has just committed a transaction with its dedup record. True: the
 * evaluation may go on with another transaction, and must return true. False: it must end with the reply so far. */
bool node_serve_stays_within(struct node *node, struct node_execution *execution);
/* Ends the wait of an RPC that may be parked: it is evaluated with `over` set, unless it was served meanwhile. done()
 * is called within the deadline. */
void node_request_end(struct node *node, struct node_request *request);
/* The RPCs of all members that are parked on this node. */
struct node_stay_stats {
    uint64_t requests, queues;
};
void node_stay_stats(const struct node *node, struct node_stay_stats *out);

#endif
