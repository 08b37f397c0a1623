#ifndef SERVER_OBSERVE_HITTERS_H
#define SERVER_OBSERVE_HITTERS_H

#include "base/buffer.h"
#include "base/prng.h"

/* The heavy hitters of a stream of names, in bounded memory and for little work: a sampler, and a summary of what it
 * picks. Pure: no clock, no I/O, and chance comes from a seed. */

/* Cuts the stream into blocks and picks one event of each by chance, which then stands for all of them. So every event
 * counts as one on average, whatever period the stream has. A block is 1/SAMPLER_GRAIN of what came before it, or one
 * event: the first thousand are all picked, of a million about 4,600. */
enum { SAMPLER_GRAIN = 512 };

struct sampler {
    uint64_t left; /* events until the next pick, with that one */
    uint64_t pick; /* the pick's number, from 1 */
    uint64_t block_start, block_size; /* events before the pick's block, and in it */
    struct prng random;
};

void sampler_init(struct sampler *sampler, uint64_t seed);
/* Counts an event. True: it is picked, and sampler_take() is due. */
static inline bool sampler_picks(struct sampler *sampler)
{
    return --sampler->left == 0;
}
/* Returns how many events the picked one stands for, and draws the next. */
uint64_t sampler_take(struct sampler *sampler);
/* Returns how many events there were, exactly. */
static inline uint64_t sampler_count(const struct sampler *sampler)
{
    return sampler->pick - sampler->left;
}

/* Space-Saving (Metwally, Agrawal and El Abbadi 2005) in each of some sets, among which names are shared out by their
 * hash, as in a CPU cache. A name with more than 1/HITTERS_WAYS of its set's weight is in the summary. */
enum { HITTERS_SETS = 32, HITTERS_WAYS = 8, HITTERS_MAX = HITTERS_SETS * HITTERS_WAYS };

struct hits {
    uint64_t all, writes;
};

struct hitter {
    uint64_t hash;
    uint64_t rank; /* its weight plus that of the names it has replaced; 0: the slot is free */
    struct hits hits; /* since it got the slot: never too high */
    struct buffer name;
};

/* Zero-initialised is empty and valid. */
struct hitters {
    uint64_t total; /* of all weights */
    struct hitter sets[HITTERS_SETS][HITTERS_WAYS];
};

/* Frees the names; it is empty and usable again. */
void hitters_deinit(struct hitters *hitters);
/* `seed` is of the hash, and the same for all summaries that are read together. Without memory the name is left out. */
void hitters_add(
    struct hitters *hitters, uint64_t seed, struct bytes name, uint64_t weight, bool writes);

struct hitter_sum {
    struct bytes name; /* borrowed until the summary changes */
    struct hits hits;
};

/* Adds up summaries, and returns how many of the heaviest names it has put in `top_out`, in their order. One with less
 * than 1/HITTERS_MAX of all weight is left out: it cannot be told from the others that were lucky. */
size_t hitters_top(
    const struct hitters *parts, size_t count, size_t most, struct hitter_sum *top_out);

#endif
