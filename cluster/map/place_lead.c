#include "base/check.h"
#include "cluster/map/place_internal.h"

/* Who leads what. A range keeps its leader as long as that has a copy. Then nodes that lead too much hand on: directly,
 * or through others that hand on something else in turn. When no such way makes it more even, no distribution of the
 * leads is more even (Harvey, Ladner, Lovasz and Tamir 2003). */

/* How much more a node leads than its share. In parts of a range, so that it is a whole number: work->weights of them
 * are one range. */
static int64_t excess(const struct place_work *work, uint32_t node)
{
    const struct place_seat *seat = &work->seats[node];
    return (int64_t)seat->load * (int64_t)work->weights - (int64_t)work->range_count * seat->weight;
}

static int64_t least_excess(const struct place_work *work)
{
    int64_t least = excess(work, 0);
    for (uint32_t i = 1; i < work->count; i++) {
        if (excess(work, i) < least) least = excess(work, i);
    }
    return least;
}

static void fill_in(struct place_work *work, uint32_t id)
{
    struct place_range *range = &work->ranges[id];
    uint32_t start = place_draw(id, 1, range->count);
    for (uint32_t i = 0; i < range->count; i++) {
        uint16_t node = range->nodes[(start + i) % range->count];
        if (range->leader == PLACE_NOBODY || excess(work, node) < excess(work, range->leader))
            range->leader = node;
    }
    work->seats[range->leader].load++;
}

/* From whoever passed the lead on to `to` back to where it began. */
static void hand_on(struct place_work *work, uint16_t to)
{
    work->seats[to].load++;
    while (work->seats[to].from != to) {
        struct place_seat *seat = &work->seats[to];
        ASSERT(work->ranges[seat->via].leader == seat->from);
        work->ranges[seat->via].leader = to;
        to = seat->from;
    }
    work->seats[to].load--;
}

/* Notes who could take the lead of the range over from whom it has now. Returns the one that leads least, or `best`. */
static uint16_t reach(struct place_work *work, uint32_t id, uint16_t best, uint32_t *queued)
{
    const struct place_range *range = &work->ranges[id];
    for (uint32_t i = 0; i < range->count; i++) {
        struct place_seat *seat = &work->seats[range->nodes[i]];
        if (seat->from != PLACE_NOBODY) continue;
        seat->from = range->leader;
        seat->via = (uint16_t)id;
        work->queue[(*queued)++] = range->nodes[i];
        if (excess(work, range->nodes[i]) < excess(work, best)) best = range->nodes[i];
    }
    return best;
}

/* Looks for somebody who leads less, by more than one range, and can take one over. False: there is nobody. */
static bool relieve(struct place_work *work, uint16_t node)
{
    int64_t least = least_excess(work), wanted = excess(work, node) - (int64_t)work->weights;
    if (least >= wanted) return false;
    for (uint32_t i = 0; i < work->count; i++)
        work->seats[i].from = PLACE_NOBODY;
    uint32_t queued = 1;
    uint16_t best = node;
    work->queue[0] = node;
    work->seats[node].from = node;
    for (uint32_t head = 0; head < queued && excess(work, best) > least; head++) {
        uint16_t from = work->queue[head];
        uint32_t start = place_draw(from, work->seats[from].load, work->range_count);
        for (uint32_t step = 0; step < work->range_count && excess(work, best) > least; step++) {
            uint32_t id = 1 + (start + step) % work->range_count;
            if (work->ranges[id].leader == from) best = reach(work, id, best, &queued);
        }
    }
    if (excess(work, best) >= wanted) return false;
    hand_on(work, best);
    return true;
}

void place_leaders(struct place_work *work)
{
    work->weights = 0;
    for (uint32_t i = 0; i < work->count; i++) {
        work->seats[i].load = 0; /* from here on: ranges it leads */
        work->weights += work->seats[i].weight;
    }
    for (uint32_t id = 1; id <= work->range_count; id++) {
        const struct place_range *range = &work->ranges[id];
        if (range->leader != PLACE_NOBODY) work->seats[range->leader].load++;
    }
    for (uint32_t id = 1; id <= work->range_count; id++) {
        if (work->ranges[id].leader == PLACE_NOBODY) fill_in(work, id);
    }
    for (uint32_t i = 0; i < work->count; i++) {
        while (relieve(work, (uint16_t)i))
            continue;
    }
}

/* ---- ranges that have whole buckets ---- */

struct wholes {
    struct place_range *placement;
    uint32_t ranges, count;
    const uint16_t *of_buckets;
};

static uint32_t wholes_led_by(const struct wholes *wholes, uint16_t node)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < wholes->count; i++)
        count += wholes->placement[wholes->of_buckets[i]].leader == node;
    return count;
}

static uint32_t wholes_in(const struct wholes *wholes, uint32_t id)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < wholes->count; i++)
        count += wholes->of_buckets[i] == id;
    return count;
}

/* The range's leader exchanges it for one of `to` with fewer buckets, if the two are more even then. */
static bool exchange(const struct wholes *wholes, uint32_t id, uint16_t to)
{
    uint16_t from = wholes->placement[id].leader;
    uint32_t given = wholes_in(wholes, id);
    uint32_t more = wholes_led_by(wholes, from), fewer = wholes_led_by(wholes, to);
    for (uint32_t other = 1; other <= wholes->ranges && more > fewer + 1; other++) {
        struct place_range *range = &wholes->placement[other];
        if (range->leader != to || !place_has(range, from)) continue;
        uint32_t taken = wholes_in(wholes, other);
        if (taken >= given || more <= fewer + given - taken) continue;
        range->leader = from;
        wholes->placement[id].leader = to;
        return true;
    }
    return false;
}

void place_wholes(
    struct place_range *placement, uint32_t ranges, const uint16_t *of_buckets, uint32_t count)
{
    struct wholes wholes = {placement, ranges, count, of_buckets};
    /* it ends: each exchange lowers the sum of the squares of what nodes lead */
    for (bool exchanged = true; exchanged;) {
        exchanged = false;
        for (uint32_t i = 0; i < count; i++) {
            const struct place_range *range = &placement[of_buckets[i]];
            for (uint32_t k = 0; k < range->count; k++)
                exchanged = exchange(&wholes, of_buckets[i], range->nodes[k]) || exchanged;
        }
    }
}
