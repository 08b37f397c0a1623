#ifndef EXEC_DISPATCH_SCATTER_H
#define EXEC_DISPATCH_SCATTER_H

#include "exec/call/mode.h"
#include "exec/call/rpc.h"

/* What concerns all ranges of a cluster: each is asked where it is led, a number of them at a time, and the
 * answers are put together. Nothing is ever answered from a part of them: if one range cannot say, the whole is an
 * error. There is no one moment that all answers hold for. */

enum { SCATTER_SLOTS = 32, SCATTER_REPEATED_MAX = 256 << 10 };

struct scatter;

struct scatter_slot {
    struct rpc rpc;
    struct scatter *scatter;
    uint16_t range;
    struct buffer place; /* the owner's: where the range goes on */
};

/* Embedded by its owner, who fills in the first part; after done() it is over. */
struct scatter {
    struct op_host *host;
    struct op_client *client; /* as in rpc_options */
    uint16_t first, last; /* ranges */
    bool writes; /* each range runs its request once */
    /* Some range may have applied the write. The owner sets this if even a request that fails may change data. */
    bool may_have_run;
    bool first_decides; /* the other ranges are asked only after the first has succeeded */
    /* Of the bucket, or NULL. With MODE_MERGES a read asks this node's own replicas, once they have caught up. */
    const struct mode *mode;
    size_t repeated; /* bytes copied into each request; more means fewer requests at a time */
    /* Whether a range is asked at all; NULL: each is. One at least. */
    bool (*wanted)(const struct scatter *scatter, uint16_t range);
    /* Appends the request to a range; `slot->place` is empty at its first one. */
    void (*ask)(struct scatter_slot *slot, struct buffer *body);
    /* Takes a reply whose result was FORWARD_DONE; false: the range is to be asked again. Sets reader->failed on what
     * does not make sense. */
    bool (*take)(struct scatter_slot *slot, struct codec_reader *reader);
    /* failure: NULL, or what to answer instead. */
    void (*done)(struct scatter *scatter, const struct answer_failure *failure);
    /* its own */
    uint32_t generation; /* of the numbers of buckets that it asks about */
    uint32_t layouts; /* node_layout_clock() by which the ranges were chosen */
    uint32_t next, running;
    bool failed;
    bool moved; /* the failure is NODE_MOVED: the owner may choose the ranges anew */
    struct answer_failure failure; /* of a range; no text: none has said why */
    struct scatter_slot slots[SCATTER_SLOTS];
};

/* The ranges that may have keys of a bucket. */
struct range_run {
    uint16_t first, last;
};
struct range_run scatter_ranges(const struct node *node, uint16_t bucket);

/* done() comes later, never from within. At least one range is to be asked. ERR_NOMEM, and nothing is under way. */
enum err scatter_start(struct scatter *scatter) MUST_CHECK;
/* Does nothing to one that is over, or zero-initialised. */
void scatter_cancel(struct scatter *scatter);

#endif
