#ifndef COMMANDS_SLICED_H
#define COMMANDS_SLICED_H

#include "commands/zset.h"
#include "exec/call/build.h"

/* Walks and sorts that continue from one slice of a build to the next (exec/call/build.h). */

/* The state of such a build. */
struct progress {
    uint32_t stage; /* defined by the command; a slice works on one stage */
    uint32_t input; /* the input that is being walked */
    uint64_t position; /* elements or rows that this stage has passed */
    struct bytes next; /* the member at which a walk by member continues */
    bool paused; /* the walk has not ended, but the slice has */
    struct scored *rows, *spare;
    uint64_t count; /* of rows, or of what the command counts */
    uint64_t width, taken; /* of the runs that are merged; rows taken from the left one */
    struct combination *combination; /* what the first slice has found out about its inputs */
};
static_assert(sizeof(struct progress) <= BUILD_STATE_SIZE, "it is the state of a build");

/* Continues a walk in the order of members, or for a list from its front. */
void progress_walk(struct progress *progress, struct collection *collection);
/* As collection_next(), for that or another walk that was begun at progress->position. */
bool progress_next(struct call *call, struct progress *progress, struct collection *collection,
    struct element *element_out);
/* Adds a row with a copy of the member. `most` is the same in all calls. False: the slice has failed. */
bool progress_add(struct call *call, struct progress *progress, uint64_t most, struct scored row);
/* Continues a stable sort of the rows. True: they are sorted. */
bool progress_sort(
    struct call *call, struct progress *progress, int (*compare)(const void *, const void *));
/* Begins the next stage. */
void progress_advance(struct progress *progress);

/* ---- in commands/zset_combine.c ---- */

enum outcome { ANSWERED, STORED, COUNTED };
/* Redis has sets of up to this many integers sorted, and programs have come to rely on it. */
enum { SORTED_INTEGERS_MAX = 512 };

/* Runs SUNION or a similar command on the `count` sets from argument `first` on. `limit` caps a count; 0: none. */
void combine_sets(
    struct call *call, uint32_t first, uint32_t count, enum outcome outcome, int64_t limit);
/* Replies with the members as a set. It may reorder them. */
void reply_members(struct call *call, struct scored *members, uint64_t count);
/* The stages from 1 on, which store rows of distinct members as a sorted set under argument 1. */
void store_rows_in_slices(struct call *call, struct progress *progress);
/* Stores the finished result under argument 1, and replies with its count. */
void take_stored_rows(struct call *call, const struct progress *progress, uint32_t class);

#endif
