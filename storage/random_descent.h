#ifndef STORAGE_RANDOM_DESCENT_H
#define STORAGE_RANDOM_DESCENT_H

#include "base/prng.h"

/* Picks a key of a B-tree uniformly, although its nodes have no counts (Olken and Rotem, 1989). Each node is taken to
 * have `slots` entries, and a descent that draws an empty slot starts over. That may take too long in a deep tree with
 * few keys in a node, so repeated failures lower `slots`, and the pick then favours emptier nodes. */

enum { DESCENTS_PER_HALVING = 256, DESCENTS_MAX = 9 * DESCENTS_PER_HALVING };

/* The caller sets the first field and zeroes the rest. */
struct random_descent {
    struct prng *prng;
    unsigned attempts;
    bool has_forked; /* all descents are the same above the first node with a choice */
};

/* Call before each descent. False: give up. */
static inline bool random_descent_begin(struct random_descent *descent)
{
    descent->has_forked = false;
    return ++descent->attempts < DESCENTS_MAX;
}

/* Picks one of a node's entries from `first` to before `end`. False: start over. */
static inline bool random_descent_pick(struct random_descent *descent, unsigned slots,
    unsigned first, unsigned end, unsigned *index_out)
{
    if (first >= end) return false;
    unsigned count = end - first;
    slots >>= descent->attempts / DESCENTS_PER_HALVING;
    if (!descent->has_forked || slots < count) slots = count;
    descent->has_forked |= count > 1;
    *index_out = first + (unsigned)prng_below(descent->prng, slots);
    return *index_out < end;
}

#endif
