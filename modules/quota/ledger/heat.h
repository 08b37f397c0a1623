#ifndef MODULES_QUOTA_LEDGER_HEAT_H
#define MODULES_QUOTA_LEDGER_HEAT_H

#include "base/err.h"
#include "base/prng.h"

/* The LRU/LFU table: when and how often keys were used, by their hashes, in memory of a fixed size. Pure.
 *
 * It forgets the coldest keys first, and an unknown key counts as used once, long ago. So the keys that do not fit are
 * those that would be evicted anyway. Deletions are not recorded, so an evicted key that comes back still has its
 * history. Frequencies are Redis': an 8-bit counter that grows with the logarithm of the uses, and falls by one for
 * each idle minute. */

enum { HEAT_KEYS = 1 << 21 }; /* of 8 bytes each */

struct heat {
    uint64_t *slots;
    uint64_t set_count;
    struct prng random;
};

struct heat_use {
    uint64_t idle_ns;
    uint8_t frequency;
};

/* `keys`: a power of two, from 8. ERR_NOMEM. */
enum err heat_init(struct heat *heat, uint32_t keys, uint64_t seed) MUST_CHECK;
void heat_deinit(struct heat *heat);
/* Records a use. `by_frequency` selects which key is forgotten for a new one. Returns the key's frequency if it has
 * risen, else 0. */
uint8_t heat_touch(struct heat *heat, uint64_t hash, bool by_frequency, uint64_t now_ns);
/* Records that the key's frequency has risen to this on another node. */
void heat_learn(struct heat *heat, uint64_t hash, uint8_t frequency, uint64_t now_ns);
/* Returns a key's use. Another node saw the uses before `since_ns`, so no key counts as idle for longer. */
struct heat_use heat_of(const struct heat *heat, uint64_t hash, uint64_t since_ns, uint64_t now_ns);

/* A rank is a key's priority for eviction: the highest goes first, and it is never 0. Ranks of different nodes are
 * comparable. */
uint64_t heat_rank(struct heat_use use, bool by_frequency);
uint64_t heat_rank_by_expiry(int64_t left_ms);
/* Returns whether `rank` is at least `quarters`/4 as cold as `other`, which may be 0. */
bool heat_is_as_cold(uint64_t rank, uint64_t other, uint32_t quarters);

#endif
