#include "base/check.h"
#include "cluster/map/place_internal.h"

/* How many copies each node shall have: shares by weight, as whole numbers. What is left over after rounding down goes
 * first to nodes that have more now, one each, because then nothing moves for it.
 *
 * Zones of unequal size cannot all have the same load. If a range must have its copies in different zones, a zone holds
 * each range at most once; if there are fewer zones than copies, at least once. So the copies are poured in like water:
 * up to a level, the same for all nodes by their weight, at which no more is left. A zone that has reached its limit
 * there shares its own amount, and the others share the rest. */

enum { LEVEL_BITS = 24 }; /* of the fraction: levels are fixed-point numbers */

struct share {
    uint64_t amount, weights; /* what is shared in the pool, and by how much weight */
    uint32_t pool;
    uint32_t zone_least, zone_most; /* of all pools together */
};

/* Earlier ones get a left-over first. 0: not this one. */
static uint64_t claim(
    const struct place_work *work, const struct share *share, const struct place_seat *seat)
{
    uint32_t in_zone = work->zone_quota[seat->zone];
    if (seat->pool != share->pool || seat->quota >= work->range_count ||
        in_zone >= share->zone_most)
        return 0;
    uint64_t part = share->amount * seat->weight, rest = part % share->weights;
    bool first = seat->quota <= part / share->weights;
    uint64_t key = in_zone < share->zone_least ? UINT64_C(1) << 63 : 0;
    if (first && rest > 0) key |= UINT64_C(1) << 62;
    if (first) key |= UINT64_C(1) << 61;
    if (seat->load > seat->quota) key |= UINT64_C(1) << 60;
    key |= (rest << 20) / share->weights << 32;
    return key | (1 + place_draw(seat->number, 0, INT32_MAX));
}

static void share_out(struct place_work *work, struct share *share)
{
    share->weights = 0;
    for (uint32_t i = 0; i < work->count; i++)
        share->weights += work->seats[i].pool == share->pool ? work->seats[i].weight : 0;
    if (share->weights == 0) return;
    uint64_t given = 0;
    for (uint32_t i = 0; i < work->count; i++) {
        struct place_seat *seat = &work->seats[i];
        if (seat->pool != share->pool) continue;
        uint64_t part = share->amount * seat->weight / share->weights;
        seat->quota = part < work->range_count ? (uint32_t)part : work->range_count;
        work->zone_quota[seat->zone] += seat->quota;
        given += seat->quota;
    }
    for (; given < share->amount; given++) {
        struct place_seat *next = NULL;
        uint64_t best = 0;
        for (uint32_t i = 0; i < work->count; i++) {
            uint64_t key = claim(work, share, &work->seats[i]);
            if (key <= best) continue;
            best = key;
            next = &work->seats[i];
        }
        if (next == NULL) return; /* nobody can have more */
        next->quota++;
        work->zone_quota[next->zone]++;
    }
}

/* What all take together at this level; zone_level: of each zone, before its limit. */
static uint64_t taken_at(struct place_work *work, uint64_t level, bool scarce)
{
    uint64_t every = (uint64_t)work->range_count << LEVEL_BITS, sum = 0;
    memset(work->zone_level, 0, work->zones * sizeof *work->zone_level);
    for (uint32_t i = 0; i < work->count; i++) {
        uint64_t part = level * work->seats[i].weight;
        work->zone_level[work->seats[i].zone] += part < every ? part : every;
    }
    for (uint32_t zone = 0; zone < work->zones; zone++) {
        uint64_t taken = work->zone_level[zone];
        bool beyond = scarce ? taken < every : taken > every;
        sum += beyond ? every : taken;
    }
    return sum;
}

/* Who shares with whom: zones at their limit by themselves, everybody else together. Returns what these share. */
static uint64_t make_pools(struct place_work *work, uint64_t level, bool scarce)
{
    uint64_t every = (uint64_t)work->range_count << LEVEL_BITS;
    uint64_t left = (uint64_t)work->range_count * work->replicas;
    for (uint32_t zone = 0; zone < work->zones; zone++) {
        uint64_t taken = work->zone_level[zone];
        bool limited = scarce ? taken <= every : taken >= every;
        work->zone_level[zone] = limited;
        if (limited) left -= work->range_count;
    }
    for (uint32_t i = 0; i < work->count; i++) {
        struct place_seat *seat = &work->seats[i];
        seat->pool = work->zone_level[seat->zone] != 0 ? 1u + seat->zone : 0;
        if (seat->pool != 0 || level * seat->weight < every) continue;
        seat->pool = PLACE_ALONE; /* it has every range, and cannot have more */
        seat->quota = work->range_count;
        work->zone_quota[seat->zone] += seat->quota;
        left -= work->range_count;
    }
    return left;
}

void place_quotas(struct place_work *work)
{
    bool scarce = work->zones < work->replicas; /* then every zone has all ranges */
    uint64_t total = (uint64_t)work->range_count * work->replicas << LEVEL_BITS;
    uint64_t low = 0, high = (uint64_t)work->range_count << LEVEL_BITS;
    while (high - low > 1) {
        uint64_t middle = (low + high) / 2;
        if (taken_at(work, middle, scarce) < total) {
            low = middle;
        } else {
            high = middle;
        }
    }
    ASSERT(taken_at(work, high, scarce) >= total);
    memset(work->zone_quota, 0, work->zones * sizeof *work->zone_quota);
    struct share share = {.zone_least = scarce ? work->range_count : 0,
        .zone_most = scarce ? UINT32_MAX : work->range_count,
        .amount = make_pools(work, high, scarce)};
    share_out(work, &share);
    for (uint32_t zone = 0; zone < work->zones; zone++) {
        if (work->zone_level[zone] == 0) continue;
        share.pool = 1 + zone;
        share.amount = work->range_count;
        share_out(work, &share);
    }
}
