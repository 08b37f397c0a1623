#ifndef STORAGE_RANDOM_DESCENT_H
#define STORAGE_RANDOM_DESCENT_H

#include <stdbool.h>

#include "base/prng.h"

/* Picks a key of a B-tree uniformly, although its nodes have no counts (Olken and Rotem, 1989). Each node is taken to
 * have `slots` entries, and a descent that draws an empty slot starts over. That may take too long in a deep tree with
 * few keys in a node, so repeated failures lower `slots`, and the pick then favours emptier nodes. */

/* The caller sets the first two fields and zeroes the rest. */
struct random_descent {
    struct prng *prng;
    unsigned slots;
    unsigned attempts;
    bool has_forked; /* all descents are the same above the first node with a choice */
};

/* Call before each descent. False: give up. */
static inline bool random_descent_begin(struct random_descent *descent)
{
    enum { ATTEMPTS_PER_SIZE = 256 };
    if (++descent->attempts % ATTEMPTS_PER_SIZE == 0) descent->slots /= 2;
    descent->has_forked = false;
    return descent->slots > 0;
}

/* Picks one of a node's entries from `first` to before `end`. False: start over. */
static inline bool random_descent_pick(
    struct random_descent *descent, unsigned first, unsigned end, unsigned *index_out)
{
    if (first >= end) return false;
    unsigned count = end - first;
    unsigned slots = descent->has_forked && descent->slots > count ? descent->slots : count;
    descent->has_forked |= count > 1;
    *index_out = first + (unsigned)prng_below(descent->prng, slots);
    return *index_out < end;
}

#endif
