#include "modules/quota/ledger/heat.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/units.h"

/* A hash has its place in one set of slots, which is as long as a line of the processor's cache.
 *
 *   slot  u16 tag, never 0 | u8 frequency | u40 when it was last used, in ticks of 16 microseconds; 0: free
 *   rank  u8 rarity, if frequencies count | u40 ticks that it has been idle, and one */

enum {
    WAYS = 8,
    TICK_SHIFT = 14,
    TIME_BITS = 40,
    TAG_SHIFT = 48,
    FIRST_FREQUENCY = 5,
    STEEPNESS = 10
};
#define TIME_MASK ((UINT64_C(1) << TIME_BITS) - 1)

enum err heat_init(struct heat *heat, uint32_t keys, uint64_t seed)
{
    ASSERT(keys >= WAYS && (keys & (keys - 1)) == 0);
    uint64_t *slots = calloc(keys, sizeof *slots);
    if (slots == NULL) return ERR_NOMEM;
    *heat = (struct heat){.slots = slots, .set_count = keys / WAYS};
    prng_init(&heat->random, seed);
    return OK;
}

void heat_deinit(struct heat *heat)
{
    free(heat->slots);
    heat->slots = NULL;
}

static uint64_t tag_of(uint64_t hash)
{
    return hash >> TAG_SHIFT == 0 ? 1 : hash >> TAG_SHIFT;
}

static uint64_t *set_of(const struct heat *heat, uint64_t hash)
{
    return heat->slots + (hash & (heat->set_count - 1)) * WAYS;
}

/* NULL: it is not known. */
static uint64_t *find(const struct heat *heat, uint64_t hash)
{
    uint64_t *set = set_of(heat, hash), tag = tag_of(hash);
    for (int i = 0; i < WAYS; i++) {
        if (set[i] >> TAG_SHIFT == tag) return &set[i];
    }
    return NULL;
}

static struct heat_use use_of(uint64_t ticks, uint8_t frequency)
{
    uint64_t idle_ns = (ticks < TIME_MASK ? ticks : TIME_MASK - 1) << TICK_SHIFT;
    uint64_t minutes = idle_ns / MINUTE;
    return (struct heat_use){idle_ns, minutes < frequency ? (uint8_t)(frequency - minutes) : 0};
}

static struct heat_use use_in(uint64_t slot, uint64_t now_ns)
{
    return use_of(((now_ns >> TICK_SHIFT) - slot) & TIME_MASK, (uint8_t)(slot >> TIME_BITS));
}

struct heat_use heat_of(const struct heat *heat, uint64_t hash, uint64_t since_ns, uint64_t now_ns)
{
    const uint64_t *slot = find(heat, hash);
    struct heat_use unseen =
        use_of((now_ns >> TICK_SHIFT) - (since_ns >> TICK_SHIFT), FIRST_FREQUENCY);
    struct heat_use use = slot != NULL ? use_in(*slot, now_ns) : unseen;
    if (use.idle_ns > unseen.idle_ns) use.idle_ns = unseen.idle_ns;
    return use;
}

static uint64_t *make_room(
    const struct heat *heat, uint64_t hash, bool by_frequency, uint64_t now_ns)
{
    uint64_t *set = set_of(heat, hash), *coldest = set, highest = 0;
    for (int i = 0; i < WAYS; i++) {
        if (set[i] == 0) return &set[i];
        uint64_t rank = heat_rank(use_in(set[i], now_ns), by_frequency);
        if (rank > highest) coldest = &set[i];
        if (rank > highest) highest = rank;
    }
    return coldest;
}

static uint64_t slot_of(uint64_t hash, uint64_t frequency, uint64_t now_ns)
{
    return tag_of(hash) << TAG_SHIFT | frequency << TIME_BITS | (now_ns >> TICK_SHIFT & TIME_MASK);
}

uint8_t heat_touch(struct heat *heat, uint64_t hash, bool by_frequency, uint64_t now_ns)
{
    uint64_t *slot = find(heat, hash);
    if (slot == NULL) {
        *make_room(heat, hash, by_frequency, now_ns) = slot_of(hash, FIRST_FREQUENCY, now_ns);
        return 0;
    }
    uint8_t frequency = use_in(*slot, now_ns).frequency;
    if (frequency < FIRST_FREQUENCY) frequency = FIRST_FREQUENCY - 1; /* as good as a new one */
    uint64_t above = frequency > FIRST_FREQUENCY ? frequency - (uint64_t)FIRST_FREQUENCY : 0;
    bool rises = frequency < UINT8_MAX && prng_below(&heat->random, above * STEEPNESS + 1) == 0;
    *slot = slot_of(hash, frequency + (uint64_t)rises, now_ns);
    return rises ? frequency + 1 : 0;
}

void heat_learn(struct heat *heat, uint64_t hash, uint8_t frequency, uint64_t now_ns)
{
    uint64_t *slot = find(heat, hash);
    if (slot != NULL && use_in(*slot, now_ns).frequency > frequency) return;
    *(slot != NULL ? slot : make_room(heat, hash, true, now_ns)) = slot_of(hash, frequency, now_ns);
}

uint64_t heat_rank(struct heat_use use, bool by_frequency)
{
    uint64_t rarity = by_frequency ? UINT8_MAX - (uint64_t)use.frequency : 0;
    return rarity << TIME_BITS | ((use.idle_ns >> TICK_SHIFT) + 1);
}

uint64_t heat_rank_by_expiry(int64_t left_ms)
{
    return (TIME_MASK - 1) / ((left_ms > 0 ? (uint64_t)left_ms : 0) + 1) + 1;
}

bool heat_is_as_cold(uint64_t rank, uint64_t other, uint32_t quarters)
{
    if (rank >> TIME_BITS != other >> TIME_BITS) return rank > other;
    return (rank & TIME_MASK) * 4 >= (other & TIME_MASK) * quarters;
}
