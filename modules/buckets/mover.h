#ifndef MODULES_BUCKETS_MOVER_H
#define MODULES_BUCKETS_MOVER_H

#include "cluster/node/buckets/regroup.h"
#include "exec/call/module.h"

/* A mover copies the records that one source range has of a bucket to the staging areas of the target ranges
 * (cluster/node/buckets/regroup.h). It lives at the source's leader, for one attempt and one term. */

struct mover;

/* A range's progress in an attempt. */
enum range_state {
    RANGE_BUSY,
    RANGE_READY, /* the targets have all its data as of a moment ago; after a fence, all of it */
    RANGE_LOST, /* the attempt cannot succeed, but another one may */
    RANGE_NO_ROOM, /* a target's disk is full */
    RANGE_CANCELLED, /* the keys that are to replace the bucket's are no longer the restored ones */
    RANGE_INDEXED, /* the keys are to be spread, but have a search index */
};

/* Starts the mover of a range that has just proposed to enter the attempt. Does nothing if memory runs out. */
void mover_start(struct op_host *host, uint16_t range, uint16_t bucket);
/* NULL: this node has none for the present attempt and term. */
struct mover *mover_find(struct op_host *host, uint16_t range, uint16_t bucket);
/* Call when the range has just proposed its fence for this freeze (`closing`), or has done so before. */
void mover_fence(struct mover *mover, uint32_t closing);
/* `closing` 0: the bucket is open. *copied_out: the bytes of its first pass so far. */
enum range_state mover_state(const struct mover *mover, uint32_t closing, uint64_t *copied_out);

/* RPCs that await this are woken when the mover is no longer busy, and a few times a second before that. */
static inline uint64_t mover_awaits(uint16_t range, uint16_t bucket)
{
    return UINT64_C(0x6d76) << 48 | (uint32_t)bucket << 16 | range;
}

extern struct module mover_module;

#endif
