#include "cluster/map/place.h"

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "cluster/map/place_internal.h"

/* From the placement before to the next one, in four steps. Who may hold nothing any more is left out; each node's
 * quota is found; vacancies are filled; then nodes above their quota pass single copies on to nodes below it. If no
 * copy can go there directly, because that node has the range already or its zone has, it goes to a third node,
 * which passes on another one in turn, by the shortest such way. There is one as long as the quotas are not met: the
 * copies are a flow from ranges to nodes, and place_quotas() asks for nothing that has no flow. Copies that are new
 * anyway go first: they are nowhere yet, so to put them elsewhere costs nothing. */

/* What a range shall have. */
struct rule {
    uint32_t replicas, zones;
    bool counted; /* its copies are load */
};

bool place_has(const struct place_range *range, uint16_t node)
{
    return array_has_u16(range->nodes, range->count, node);
}

uint32_t place_draw(uint32_t a, uint32_t b, uint32_t limit)
{
    uint8_t text[8];
    store_u32(text, a);
    store_u32(text + 4, b);
    return (uint32_t)((hash64(0, bytes_of(text, sizeof text)) >> 32) * limit >> 32);
}

size_t place_work_size(void)
{
    return sizeof(struct place_work);
}

/* ---- from numbers to seats and back ---- */

static void take_seats(struct place_work *work, const struct place_node *nodes)
{
    for (uint32_t i = 0; i < work->count; i++) {
        const struct place_node *node = &nodes[i];
        ASSERT(node->number != 0 && node->weight >= PLACE_WEIGHT_LEAST);
        ASSERT(node->weight <= PLACE_WEIGHT_MOST);
        uint32_t at = i;
        for (; at > 0 && work->seats[at - 1].number > node->number; at--)
            work->seats[at] = work->seats[at - 1];
        ASSERT_IF(at > 0, work->seats[at - 1].number != node->number);
        work->seats[at] = (struct place_seat){.number = node->number,
            .replaces = node->replaces,
            .zone = node->zone,
            .weight = node->weight};
    }
    for (uint32_t i = 0; i < work->count; i++) {
        /* queue: what the zones found so far are called */
        uint16_t name = work->seats[i].zone, zone = 0;
        while (zone < work->zones && work->queue[zone] != name)
            zone++;
        if (zone == work->zones) work->queue[work->zones++] = name;
        work->seats[i].zone = zone;
    }
}

static uint16_t seat_of(const struct place_work *work, uint16_t number)
{
    if (number == 0) return PLACE_NOBODY;
    size_t seat = ARRAY_LOWER_BOUND(work->seats, work->count, struct place_seat, number, number);
    if (seat < work->count && work->seats[seat].number == number) return (uint16_t)seat;
    for (uint32_t i = 0; i < work->count; i++) {
        if (work->seats[i].replaces == number) return (uint16_t)i;
    }
    return PLACE_NOBODY;
}

/* Names nodes by seats, and leaves out those that have none any more. */
static void seat_range(const struct place_work *work, struct place_range *range)
{
    struct place_range seated = {.leader = seat_of(work, range->leader)};
    ASSERT(range->count <= PLACE_REPLICAS_MAX);
    for (uint32_t i = 0; i < range->count; i++) {
        uint16_t node = seat_of(work, range->nodes[i]);
        if (node != PLACE_NOBODY && !place_has(&seated, node)) seated.nodes[seated.count++] = node;
    }
    if (!place_has(&seated, seated.leader)) seated.leader = PLACE_NOBODY;
    *range = seated;
}

static void name_range(const struct place_work *work, struct place_range *range)
{
    for (uint32_t i = 0; i < range->count; i++)
        range->nodes[i] = work->seats[range->nodes[i]].number;
    range->leader = range->leader == PLACE_NOBODY ? 0 : work->seats[range->leader].number;
    range->fresh = 0;
}

/* ---- one range ---- */

/* Zones of a range, without one of its copies (count: with all). */
struct zones {
    uint16_t at[PLACE_REPLICAS_MAX];
    uint32_t count;
};

static struct zones zones_without(
    const struct place_work *work, const struct place_range *range, uint32_t without)
{
    struct zones zones = {.count = 0};
    for (uint32_t i = 0; i < range->count; i++) {
        uint16_t zone = work->seats[range->nodes[i]].zone;
        if (i != without && !array_has_u16(zones.at, zones.count, zone))
            zones.at[zones.count++] = zone;
    }
    return zones;
}

static void give_up(
    struct place_work *work, const struct rule *rule, struct place_range *range, uint32_t position)
{
    uint16_t node = range->nodes[position];
    if (rule->counted) work->seats[node].load--;
    if (range->leader == node) range->leader = PLACE_NOBODY;
    range->count--;
    for (uint32_t i = position; i < range->count; i++)
        range->nodes[i] = range->nodes[i + 1];
    range->nodes[range->count] = 0;
}

/* Gives up copies that are too many, or that keep the range from having enough zones. */
static void trim(struct place_work *work, const struct rule *rule, uint32_t id)
{
    struct place_range *range = &work->ranges[id];
    for (;;) {
        uint32_t zones = zones_without(work, range, range->count).count;
        bool surplus = range->count > rule->replicas;
        uint32_t vacant = surplus ? 0 : rule->replicas - range->count;
        bool narrow = zones + vacant < rule->zones && zones < range->count;
        if (!surplus && !narrow) return;
        uint32_t victim = range->count;
        int64_t most = 0;
        for (uint32_t i = 0; i < range->count; i++) {
            const struct place_seat *seat = &work->seats[range->nodes[i]];
            bool doubled = zones_without(work, range, i).count == zones;
            if (!doubled && zones < range->count) continue;
            int64_t over = rule->counted ? (int64_t)seat->load - seat->quota : 0;
            if (range->leader == range->nodes[i]) over -= 1; /* others first */
            if (victim < range->count && over <= most) continue;
            victim = i;
            most = over;
        }
        ASSERT(victim < range->count && range->fresh == 0);
        give_up(work, rule, range, victim);
    }
}

/* How much a node wants another copy: its zone first, because that one has fewer to choose from. 0: not at all. */
static uint64_t appetite(
    const struct place_work *work, const struct rule *rule, const struct place_seat *seat)
{
    if (!rule->counted || seat->load >= seat->quota) return 0;
    uint32_t quota = work->zone_quota[seat->zone], load = work->zone_load[seat->zone];
    uint64_t zone = quota > load ? quota - load : 0;
    return (zone << 32) + (seat->quota - seat->load);
}

static void fill(struct place_work *work, const struct rule *rule, uint32_t id)
{
    struct place_range *range = &work->ranges[id];
    while (range->count < rule->replicas) {
        struct zones zones = zones_without(work, range, range->count);
        bool fresh = zones.count + (rule->replicas - range->count) <= rule->zones;
        uint32_t start = place_draw(id, range->count, work->count);
        uint32_t best = work->count;
        uint64_t most = 0;
        for (uint32_t i = 0; i < work->count; i++) {
            uint32_t node = start + i < work->count ? start + i : start + i - work->count;
            const struct place_seat *seat = &work->seats[node];
            uint64_t wants = appetite(work, rule, seat);
            if (best < work->count && wants <= most) continue;
            if (place_has(range, (uint16_t)node) ||
                (fresh && array_has_u16(zones.at, zones.count, seat->zone)))
                continue;
            best = node;
            most = wants;
        }
        ASSERT(best < work->count);
        range->fresh |= (uint8_t)(1u << range->count);
        range->nodes[range->count++] = (uint16_t)best;
        if (!rule->counted) continue;
        work->seats[best].load++;
        work->zone_load[work->seats[best].zone]++;
    }
}

/* ---- from node to node ---- */

/* How far is looked for somebody to take a copy over. */
enum way { WAY_FRESH, WAY_DIRECT, WAY_ANY, WAYS };

/* Marks whom the copy on `from` could go to. Returns one that wants it; PLACE_NOBODY: none of them. */
static uint16_t reach(struct place_work *work, const struct rule *rule, uint32_t id, uint16_t from,
    enum way way, uint32_t *queued, uint32_t *rest)
{
    const struct place_range *range = &work->ranges[id];
    uint32_t position = 0;
    while (position < range->count && range->nodes[position] != from)
        position++;
    if (position == range->count) return PLACE_NOBODY;
    if (way == WAY_FRESH && (range->fresh >> position & 1) == 0) return PLACE_NOBODY;
    struct zones zones = zones_without(work, range, position);
    for (uint32_t i = 0; i < *rest;) {
        uint16_t node = work->rest[i];
        struct place_seat *seat = &work->seats[node];
        bool narrow = zones.count < rule->zones && array_has_u16(zones.at, zones.count, seat->zone);
        if (narrow || place_has(range, node)) {
            i++;
            continue;
        }
        seat->from = from;
        seat->via = (uint16_t)id;
        if (seat->load < seat->quota) return node;
        work->queue[(*queued)++] = node;
        work->rest[i] = work->rest[--*rest];
    }
    return PLACE_NOBODY;
}

static void pass_on(struct place_work *work, uint16_t to)
{
    work->seats[to].load++;
    while (work->seats[to].from != to) {
        uint16_t from = work->seats[to].from;
        struct place_range *range = &work->ranges[work->seats[to].via];
        uint32_t position = 0;
        while (range->nodes[position] != from)
            position++;
        ASSERT(position < range->count);
        range->nodes[position] = to;
        range->fresh |= (uint8_t)(1u << position);
        if (range->leader == from) range->leader = PLACE_NOBODY;
        to = from;
    }
    work->seats[to].load--;
}

/* One copy less for `node`. False: there is no way. */
static bool relieve(struct place_work *work, const struct rule *rule, uint16_t node, enum way way)
{
    uint32_t queued = 1, rest = 0;
    work->queue[0] = node;
    work->seats[node].from = node;
    uint32_t first = place_draw(node, work->seats[node].load, work->count);
    for (uint32_t i = 0; i < work->count; i++) {
        uint16_t other = (uint16_t)((first + i) % work->count);
        if (other != node) work->rest[rest++] = other;
    }
    for (uint32_t head = 0; head < queued && (way != WAY_DIRECT || head == 0); head++) {
        uint16_t from = work->queue[head];
        uint32_t start = place_draw(work->seats[from].load, from, work->range_count);
        for (uint32_t step = 0; step < work->range_count && rest > 0; step++) {
            uint32_t id = 1 + (start + step) % work->range_count;
            uint16_t to = reach(work, rule, id, from, way, &queued, &rest);
            if (to == PLACE_NOBODY) continue;
            pass_on(work, to);
            return true;
        }
    }
    return false;
}

static void even_out(struct place_work *work, const struct rule *rule)
{
    for (enum way way = WAY_FRESH; way < WAYS; way++) {
        for (uint32_t i = 0; i < work->count; i++) {
            const struct place_seat *seat = &work->seats[i];
            while (seat->load > seat->quota && relieve(work, rule, (uint16_t)i, way))
                continue;
        }
    }
}

/* ---- all ---- */

static uint32_t smaller(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

/* The group of the member table is small and for all: its load does not count. */
static void place_meta(struct place_work *work)
{
    struct rule rule = {.replicas = smaller(work->zones >= 5 ? 5 : 3, work->count)};
    if (rule.replicas < work->replicas) rule.replicas = work->replicas;
    rule.zones = smaller(work->zones, rule.replicas);
    trim(work, &rule, 0);
    fill(work, &rule, 0);
    struct place_range *range = &work->ranges[0];
    if (range->leader == PLACE_NOBODY) range->leader = range->nodes[0];
}

static void place_copies(struct place_work *work)
{
    struct rule rule = {.replicas = work->replicas, .counted = true};
    rule.zones = smaller(work->zones, rule.replicas);
    for (uint32_t id = 1; id <= work->range_count; id++) {
        for (uint32_t i = 0; i < work->ranges[id].count; i++)
            work->seats[work->ranges[id].nodes[i]].load++;
    }
    place_quotas(work);
    for (uint32_t id = 1; id <= work->range_count; id++)
        trim(work, &rule, id);
    memset(work->zone_load, 0, work->zones * sizeof *work->zone_load);
    for (uint32_t i = 0; i < work->count; i++)
        work->zone_load[work->seats[i].zone] += work->seats[i].load;
    for (uint32_t id = 1; id <= work->range_count; id++)
        fill(work, &rule, id);
    even_out(work, &rule);
}

void place_change(struct place_range *placement, const struct place_node *nodes, uint32_t count,
    uint32_t ranges, uint32_t replicas, struct place_work *work)
{
    ASSERT(count <= PLACE_NODES_MAX);
    ASSERT(ranges >= 1 && ranges <= PLACE_RANGES_MAX);
    ASSERT(replicas >= 1 && replicas <= PLACE_REPLICAS_MAX);
    if (count == 0) {
        memset(placement, 0, (ranges + 1) * sizeof *placement);
        return;
    }
    work->ranges = placement;
    work->range_count = ranges;
    work->count = count;
    work->zones = 0;
    work->replicas = smaller(replicas, count);
    take_seats(work, nodes);
    for (uint32_t id = 0; id <= ranges; id++)
        seat_range(work, &placement[id]);
    place_meta(work);
    place_copies(work);
    place_leaders(work);
    for (uint32_t id = 0; id <= ranges; id++)
        name_range(work, &placement[id]);
}
