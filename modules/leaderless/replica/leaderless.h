#ifndef MODULES_LEADERLESS_REPLICA_LEADERLESS_H
#define MODULES_LEADERLESS_REPLICA_LEADERLESS_H

#include "cluster/node/node.h"
#include "cluster/node/read/read.h"
#include "cluster/node/rpc/request.h"
#include "modules/leaderless/gossip/record.h"

/* Data without a leader: buckets of mode quorum and gossip.
 *
 * The replicas of a key are the voters of its range, as in any other bucket, but each keeps records of its own, in the
 * node's local range, and merges into them what others tell it (modules/leaderless/gossip/record.h). So any node can
 * write, and what it has written is durable where that says so, whoever else can be reached.
 *
 * All calls belong to the node's thread. */

struct leaderless;

/* What was deleted so long ago may be forgotten, if all members agree: longer than clocks may differ and messages may
 * be under way. */
enum { LEADERLESS_FORGET_AFTER_MS = 10 * 60 * 1000 };
/* Bytes of a value: its record has room for what others add to the key meanwhile. */
enum { LEADERLESS_VALUE_MAX = VALUE_SIZE_MAX - 2 * RECORD_MAX };
/* NULL: no memory. */
struct leaderless *leaderless_new(struct node *node, uint32_t forget_after_ms);
void leaderless_free(struct leaderless *leaderless);

/* ---- for the node: as node_config has them ---- */

/* True: there is to be another turn soon, as this one may be over but for its end. */
bool leaderless_tickets(struct leaderless *leaderless);
void leaderless_told(struct leaderless *leaderless, uint16_t from, struct bytes message);
void leaderless_ending(struct leaderless *leaderless);
bool leaderless_settled(struct leaderless *leaderless, uint16_t range);
bool leaderless_gathered(struct leaderless *leaderless, uint16_t range, uint64_t backup);
/* Goes on with what has become durable, or has waited for long enough; in every turn, after node_poll(). */
void leaderless_turn(struct leaderless *leaderless, uint64_t now_ns);

/* Asserts the invariants between two turns. For the simulator and tests: it trusts peers, and that there is memory. */
void leaderless_check(const struct leaderless *leaderless);

/* All that was written here is known to others, as far as these can be reached: who stops on purpose waits for that. */
bool leaderless_has_spread(const struct leaderless *leaderless);

/* The bucket is of mode quorum or gossip. */
bool leaderless_concerns(const struct node *node, uint16_t bucket);
/* Some bucket is, as far as this node knows. */
bool leaderless_is_used(const struct node *node);

/* ---- one key ---- */

enum leaderless_kind {
    LEADERLESS_READ,
    LEADERLESS_WRITE,
    /* What is removed is what was found, so all replicas that can be reached are asked first. */
    LEADERLESS_READ_TO_REMOVE,
    LEADERLESS_REMOVE,
    LEADERLESS_READ_LOCAL, /* what this node or, if it has no replica, another one has */
    LEADERLESS_READ_ALL, /* what all members have together, each of which must answer */
};

/* Embedded by its owner, who leaves it alone until done() ran or it is cancelled. */
struct leaderless_request {
    /* Comes later, never from within. A read has the key's record then, empty if there never was one. NODE_UNKNOWN: a
     * write may or may not have taken effect, now or later; NODE_UNAVAILABLE: it has not, and never will. */
    void (*done)(struct leaderless_request *request, enum node_outcome outcome);
    void *ctx;
    /* Of a write: appends the record that follows from `stored`, which is empty in buckets of mode quorum: there a
     * write knows nothing of what was before. An error ends the request, with nothing written: `err`. Comes later,
     * too. */
    enum err (*change)(struct leaderless_request *request, struct bytes stored,
        const struct stamp *stamp, struct buffer *out);
    enum err err;
    bool disk_full; /* that is why a write has ended with NODE_UNAVAILABLE */
    /* Of a read: what was found. The owner frees it, or leaves it here for a write, which knows of it then. */
    struct buffer record;
    bool adds; /* of a write: to a counter or set */
    struct operation *operation; /* the module's own; NULL: it is over */
};
/* ERR_NOMEM. `bucket` is of mode quorum or gossip. */
enum err leaderless_start(struct leaderless *leaderless, struct leaderless_request *request,
    enum leaderless_kind kind, uint16_t bucket, struct bytes key) MUST_CHECK;
void leaderless_cancel(struct leaderless *leaderless, struct leaderless_request *request);

/* What clients see of a record at this time: a value, or a counter as its number, which is written to `number`; of a
 * set only that it is one (TYPE_SET). False: nothing. */
bool leaderless_value(
    struct bytes stored, int64_t now_ms, char number[24], struct value *value_out);

/* ---- all keys of a bucket in a range, as this node has them ---- */

/* Since this node votes in the range it has had all that a majority of the others had. Until then it may lack anything
 * that was written before. */
bool leaderless_has_met(struct leaderless *leaderless, uint16_t range);
/* Begins to fetch what a majority of the range's voters has; then this node has all that was acknowledged before this
 * call in buckets of mode quorum. Without `majority`: what all have that answer soon, for those of mode gossip. Whoever
 * awaits the result is woken then (node_wake()). 0: no memory. */
uint64_t leaderless_gather(struct leaderless *leaderless, uint16_t range, bool majority);
/* For a flush: like leaderless_gathered(), but also exchanges records with the reachable members that have no replica.
 * Once it returns true, *all_out says whether every member of the cluster took part. */
bool leaderless_gathered_everywhere(
    struct leaderless *leaderless, uint16_t range, uint64_t id, bool *all_out);
/* As node_walk(), for position->only_range. */
enum err leaderless_walk(struct leaderless *leaderless, uint16_t bucket,
    struct node_position *position, uint64_t limit, bool *done_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx) MUST_CHECK;
/* As node_count(). In a bucket of more than some 130,000 keys, those that have expired count until they are removed. */
uint64_t leaderless_count(struct leaderless *leaderless, uint16_t range, uint16_t bucket);

/* ---- flush marks ---- */

/* A flush of a gossip bucket cannot list the keys that only an absent member has. So it leaves a mark in each range:
 * replicas delete whatever reaches them later with an older stamp, and stamp new writes above the mark.
 *
 * The mark is the tombstone of a fixed key, with a stamp that no client's write can have. Like any tombstone it is
 * replicated, also by older versions, and kept until every member has been checked for older values. */

enum { FLUSH_MARK_KEY_SIZE = 16 };

/* Writes the key of the range's mark to `at`, and returns it. */
struct bytes flush_mark_key(
    struct leaderless *leaderless, uint16_t range, uint8_t at[FLUSH_MARK_KEY_SIZE]);
/* The leaderless_request.change that writes a mark. */
enum err flush_mark_write(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out) MUST_CHECK;
/* Returns the time of the flush; 0: the record is no mark. */
uint64_t flush_mark_time(struct bytes record);

struct leaderless_stats {
    uint64_t reads, writes; /* by quorum, that this node coordinated */
    uint64_t fast_reads; /* of one round */
    uint64_t failed, unknown;
    uint64_t hints; /* records that other replicas have not confirmed yet */
    /* What is added to this node's clock, as most others say another time; 0: it is right. */
    int64_t clock_correction_ms;
    bool knows_time; /* it may write in buckets of mode gossip */
    int64_t correction_ns; /* all that is added: others' clocks may be ahead by less than that */
    uint64_t stamps_ahead; /* records that came with stamps further ahead than clocks may differ */
    uint64_t stamp_returns; /* times its stamps were set back, as most clocks were behind them */
};
void leaderless_stats(const struct leaderless *leaderless, struct leaderless_stats *out);

#endif
