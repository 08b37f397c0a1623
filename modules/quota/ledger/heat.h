#ifndef MODULES_QUOTA_LEDGER_HEAT_H
#define MODULES_QUOTA_LEDGER_HEAT_H

#include <stdbool.h>

#include "base/err.h"
#include "base/prng.h"

/* When and how often keys were used, by their hashes, in memory of a fixed size. Pure.
 *
 * It forgets the coldest keys first, and one that it does not know was used once, long ago: so what it has no room for
 * is what would be evicted anyway. It is not told of deletions, so a key that was evicted and comes back is known
 * again. Frequencies are Redis': a counter of 8 bits that grows with the logarithm of the uses, and falls by one for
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
/* `by_frequency`: what decides which key is forgotten for a new one. Returns its frequency if that rises, else 0. */
uint8_t heat_touch(struct heat *heat, uint64_t hash, bool by_frequency, uint64_t now_ns);
/* Its frequency has risen to this on another node. */
void heat_learn(struct heat *heat, uint64_t hash, uint8_t frequency, uint64_t now_ns);
/* Uses before `since_ns` were seen elsewhere: no key has been idle for longer. */
struct heat_use heat_of(const struct heat *heat, uint64_t hash, uint64_t since_ns, uint64_t now_ns);

/* A rank says how much a key deserves to go: the higher, the more; never 0. Those of different nodes compare. */
uint64_t heat_rank(struct heat_use use, bool by_frequency);
uint64_t heat_rank_by_expiry(int64_t left_ms);
/* It is at least so many quarters as cold as the other, which may be 0. */
bool heat_is_as_cold(uint64_t rank, uint64_t other, uint32_t quarters);

#endif
