#include <stdlib.h>

#include "base/logger.h"
#include "base/units.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/txn/txn.h"
#include "modules/leaderless/replica/internal.h"

/* The time in stamps.
 *
 * The last writer wins, so of two writes the later one has to have the newer stamp, whichever nodes take them. Members
 * tell each other what their clocks say. One that is off what most say goes by that instead: a node whose clock is an
 * hour ahead would win for an hour. Otherwise each goes by the clock that is furthest ahead. What it knows of that one
 * is late by a message's way, but so is a client that hears from one node and then asks another.
 *
 * When the wall clock is set, time goes on as it did until the others agree. What this node knows of its clock it keeps
 * for its next start, when it may have to write before it has heard anybody.
 *
 * A stamp that is ahead all the same is followed by later ones for the same key, and for no other. But what a node adds
 * to counters and sets has rising stamps, whatever the key, over its starts too: of what was removed others may
 * remember the stamp where this node does not, and would take an addition with an older one for removed. So the newest
 * are noted with every write, and read before another one is given. */

enum { BELIEVED_MS = 10 * 1000, HEARD_MAX = 64, DRIFT = 4096 };
/* Notes of range 0. */
enum { CORRECTION, STAMPED, STAMPED_MOST, PROMISED };
#define BOUND_NS ((int64_t)CLOCK_BOUND_MS * MILLISECOND)
/* Further off than any clock, with room to calculate. */
#define ANY_NS (INT64_MAX / 4)

/* ---- what time it is ---- */

/* The wall clock was set. What is known of others was measured by it. */
static void leap(struct leaderless *leaderless, int64_t leap_ns)
{
    leaderless->correction_ns -= leap_ns;
    for (size_t i = 0; i < leaderless->acquaintances.count; i++) {
        leaderless->acquaintances.at[i].least_ns -= leap_ns;
        leaderless->acquaintances.at[i].most_ns -= leap_ns;
    }
}

static int64_t wall_ns(struct leaderless *leaderless)
{
    uint64_t monotonic_ns;
    int64_t wall_ns = node_wall_ns(leaderless->node, &monotonic_ns);
    int64_t offset_ns = wall_ns - (int64_t)monotonic_ns;
    int64_t leap_ns = offset_ns - leaderless->wall_offset_ns;
    if (llabs(leap_ns) > BOUND_NS) leap(leaderless, leap_ns);
    leaderless->wall_offset_ns = offset_ns;
    return wall_ns;
}

static int64_t clock_ns(struct leaderless *leaderless)
{
    int64_t now_ns = wall_ns(leaderless); /* which may change the correction */
    return now_ns + leaderless->correction_ns;
}

int64_t clock_ms(struct leaderless *leaderless)
{
    return clock_ns(leaderless) / MILLISECOND;
}

static uint64_t stamp_time(int64_t ns)
{
    uint64_t part = (uint64_t)(ns % MILLISECOND) * (1u << 16) / MILLISECOND;
    return (uint64_t)(ns / MILLISECOND) << 16 | part;
}

uint64_t clock_bound(struct leaderless *leaderless)
{
    return stamp_time(clock_ns(leaderless) + BOUND_NS);
}

/* ---- stamps ---- */

struct stamp stamp_after(struct leaderless *leaderless, const struct stamp *after, bool adds)
{
    ASSERT(leaderless->stamped_most >= leaderless->promised);
    uint64_t now = stamp_time(clock_ns(leaderless));
    uint64_t time = now > after->time ? now : after->time + 1;
    bool ahead = time > clock_bound(leaderless);
    /* two operations at once may have heard of the same stamp */
    uint64_t given = ahead || adds ? leaderless->stamped_most : leaderless->stamped;
    if (time <= given) time = given + 1;
    if (!ahead && !adds) leaderless->stamped = time;
    if (leaderless->stamped_most < time) leaderless->stamped_most = time;
    return (struct stamp){.time = time,
        .node = node_number(leaderless->node),
        .start = (uint32_t)node_starts(leaderless->node)};
}

bool stamps_keep(struct leaderless *leaderless)
{
    return local_set_note(leaderless, 0, STAMPED, leaderless->stamped) &&
        (leaderless->stamped_most <= leaderless->stamped ||
            local_set_note(leaderless, 0, STAMPED_MOST, leaderless->stamped_most));
}

static void stamps_from(struct leaderless *leaderless, uint64_t time)
{
    if (leaderless->stamped < time) leaderless->stamped = time;
    if (leaderless->stamped_most < time) leaderless->stamped_most = time;
}

bool stamps_promise(struct leaderless *leaderless, uint64_t time)
{
    uint64_t kept;
    /* whose clock says so will hear that it is wrong */
    if (time > clock_bound(leaderless)) return false;
    if (local_note(leaderless, 0, PROMISED, &kept) && kept >= time) return true;
    /* enough for those who ask next */
    uint64_t promise = time + ((uint64_t)leaderless->forget_after_ms / 2 << 16);
    if (leaderless->promised < promise) leaderless->promised = promise;
    stamps_from(leaderless, leaderless->promised);
    (void)clock_keep(leaderless);
    return false;
}

ticket_t clock_keep(struct leaderless *leaderless)
{
    if (!local_begin(leaderless, NOTES_BYTES)) return 0;
    uint64_t correction = (uint64_t)leaderless->stats.clock_correction_ms;
    bool room = local_set_note(leaderless, 0, CORRECTION, correction) && stamps_keep(leaderless) &&
        local_set_note(leaderless, 0, PROMISED, leaderless->promised);
    return node_txn_end(leaderless->node, room);
}

/* ---- what others' clocks say ---- */

static int by_size(const void *a, const void *b)
{
    int64_t one = *(const int64_t *)a, two = *(const int64_t *)b;
    return (one > two) - (one < two);
}

/* How far it is ahead, for all that is certain: if it can be, it says what this node goes by already. */
static int64_t ahead_ns(const struct leaderless *leaderless, const struct acquaintance *at)
{
    int64_t now_ns = leaderless->correction_ns;
    if (at->least_ns > now_ns) return at->least_ns;
    return at->most_ns < now_ns ? at->most_ns : now_ns;
}

/* Most members say that it is not so late yet. */
static void return_stamps(struct leaderless *leaderless)
{
    uint64_t now = stamp_time(clock_ns(leaderless));
    uint64_t bound = clock_bound(leaderless);
    /* behind a promise that is far ahead the same stamps would be given again and again */
    if (leaderless->stamped <= bound || leaderless->promised > bound) return;
    leaderless->stamped = now > leaderless->promised ? now : leaderless->promised;
    leaderless->stats.stamp_returns++;
    (void)clock_keep(leaderless);
}

static void note_correction(struct leaderless *leaderless, int64_t middle_ns)
{
    int64_t correction = llabs(middle_ns) > BOUND_NS ? middle_ns / MILLISECOND : 0;
    int64_t change = correction - leaderless->stats.clock_correction_ms;
    if (llabs(change) <= CLOCK_BOUND_MS / 2) return;
    leaderless->stats.clock_correction_ms = correction;
    if (correction != 0)
        log_warn("this node's clock differs from those of the other nodes; check its time "
                 "synchronization (NTP)",
            "ms=%lld", (long long)-correction);
    (void)clock_keep(leaderless);
}

/* Of an even number the lower one: to be behind loses a race, to be ahead wins those that come later. */
void clock_turn(struct leaderless *leaderless)
{
    int64_t offsets[HEARD_MAX] = {0};
    uint32_t count = 1;
    (void)wall_ns(leaderless);
    if (!leaderless->noted) leaderless->noted = clock_keep(leaderless) != 0;
    for (size_t i = 0; i < leaderless->acquaintances.count && count < HEARD_MAX; i++) {
        const struct acquaintance *at = &leaderless->acquaintances.at[i];
        if (at->heard_ns != 0 && !has_passed(leaderless, at->heard_ns, BELIEVED_MS))
            offsets[count++] = ahead_ns(leaderless, at);
    }
    if (count == 1) return; /* nobody says anything: what was known before holds */
    qsort(offsets, count, sizeof offsets[0], by_size);
    int64_t middle_ns = offsets[(count - 1) / 2];
    while (offsets[count - 1] - middle_ns > BOUND_NS)
        count--;
    ASSERT(count > 0 && offsets[count - 1] >= middle_ns);
    leaderless->correction_ns = offsets[count - 1];
    return_stamps(leaderless);
    note_correction(leaderless, middle_ns);
}

struct acquaintance *acquaintance_of(struct leaderless *leaderless, uint16_t node)
{
    for (size_t i = 0; i < leaderless->acquaintances.count; i++) {
        if (leaderless->acquaintances.at[i].node == node) return &leaderless->acquaintances.at[i];
    }
    struct acquaintance *at = ARRAY_ADD(&leaderless->acquaintances);
    if (at != NULL)
        *at = (struct acquaintance){.node = node, .least_ns = -ANY_NS, .most_ns = ANY_NS};
    return at;
}

/* Behind it: i64 its wall clock in nanoseconds | i64 how far it finds the other's to be ahead, at least |
 * u64 acquaintance.compares_asked, which versions up to 0.8.0 neither send nor read. */
enum { CLOCKS_SIZE = 16, TOLD_SIZE = CLOCKS_SIZE + 8 };

void clock_tell(struct leaderless *leaderless, uint16_t to, bool asks)
{
    const struct acquaintance *known = acquaintance_of(leaderless, to);
    if (known == NULL) return;
    uint8_t told[TOLD_SIZE];
    int64_t now_ns = wall_ns(leaderless);
    store_u64(told, (uint64_t)now_ns);
    store_u64(told + 8, (uint64_t)known->least_ns);
    store_u64(told + CLOCKS_SIZE, known->compares_asked);
    tell(leaderless, to,
        &(struct telling){.kind = TELL_CLOCK,
            .way = asks,
            .id = node_starts(leaderless->node),
            .index = known->durable,
            .stamp = {.time = (uint64_t)(now_ns / MILLISECOND),
                .start = (uint32_t)known->durable_start},
            .record = bytes_of(told, sizeof told)});
}

static int64_t limited(int64_t ns)
{
    if (ns > ANY_NS) return ANY_NS;
    return ns < -ANY_NS ? -ANY_NS : ns;
}

/* By now it is ahead of what it says. The same holds for what this node has told it, so both know how far it can be
 * ahead at most. */
static void compare_clocks(
    struct leaderless *leaderless, struct acquaintance *at, const struct telling *telling)
{
    ASSERT(telling->kind == TELL_CLOCK);
    bool fine = telling->record.size >= CLOCKS_SIZE;
    int64_t theirs_ns = telling->stamp.time < ANY_NS / MILLISECOND
        ? (int64_t)telling->stamp.time * MILLISECOND
        : ANY_NS;
    if (fine) theirs_ns = limited((int64_t)load_u64(telling->record.at));
    int64_t least_ns = limited(theirs_ns - wall_ns(leaderless));
    int64_t known_ns = at->least_ns - (int64_t)(leaderless->now_ns - at->heard_ns) / DRIFT;
    at->most_ns = fine ? -limited((int64_t)load_u64(telling->record.at + 8)) : least_ns;
    /* if that is not possible, one of the clocks was set */
    at->least_ns = known_ns > least_ns && known_ns <= at->most_ns ? known_ns : least_ns;
    at->heard_ns = leaderless->now_ns;
    at->silent = false;
}

void clock_on_told(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    struct acquaintance *at = acquaintance_of(leaderless, from);
    if (at == NULL) return;
    bool is_new = at->start != telling->id;
    at->start = telling->id;
    if (is_new) operations_on_start(leaderless, from);
    uint64_t compares =
        telling->record.size >= TOLD_SIZE ? load_u64(telling->record.at + CLOCKS_SIZE) : 0;
    if (compares > (is_new ? 0 : at->compares_heard)) hints_miss(leaderless);
    at->compares_heard = compares;
    compare_clocks(leaderless, at, telling);
    bool settled = leaderless->settled;
    leaderless->settled = settled || at->most_ns < ANY_NS;
    if (!settled || llabs(ahead_ns(leaderless, at) - leaderless->correction_ns) > BOUND_NS)
        clock_turn(leaderless);
    bool before = telling->stamp.start < (uint32_t)node_starts(leaderless->node);
    if (before && telling->index > leaderless->opened_index)
        doubt_all(leaderless, "other nodes have seen writes that are not in this node's WAL");
    if (is_new || telling->way != 0) clock_tell(leaderless, from, false);
}

bool clock_note_durable(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    struct acquaintance *at = acquaintance_of(leaderless, from);
    if (at == NULL) return true;
    at->silent = false;
    if (telling->durable_start < at->durable_start || telling->durable_start < (uint32_t)at->start)
        return false;
    if (telling->durable_start == at->durable_start && telling->durable < at->durable) return true;
    if (telling->durable_start != at->durable_start) operations_on_start(leaderless, from);
    at->durable = telling->durable;
    at->durable_start = telling->durable_start;
    return true;
}

bool clock_is_settled(const struct leaderless *leaderless)
{
    return leaderless->settled || node_joined(leaderless->node) <= 1;
}

/* One that has just joined has spoken to others a moment ago, and need not rely on its own clock. */
void clock_settle(struct leaderless *leaderless)
{
    const struct node *node = leaderless->node;
    leaderless->settled = leaderless->settled || node_starts(node) > 1 || node_number(node) == 1;
}

void clock_open(struct leaderless *leaderless)
{
    ASSERT(leaderless->stamped_most == 0); /* before any stamp is given */
    struct node *node = leaderless->node;
    uint64_t monotonic_ns, correction, stamped, most, promised;
    leaderless->opened_index = node_local_index(node);
    leaderless->wall_offset_ns = node_wall_ns(node, &monotonic_ns);
    leaderless->wall_offset_ns -= (int64_t)monotonic_ns;
    /* A late clock may have been set right since then. To go by it all the same would be to be ahead, which wins over
     * what is written later; to be behind does no harm. */
    if (local_note(leaderless, 0, CORRECTION, &correction) && (int64_t)correction < 0)
        leaderless->stats.clock_correction_ms = (int64_t)correction;
    leaderless->correction_ns = leaderless->stats.clock_correction_ms * MILLISECOND;
    /* if it cannot be read, or a version without notes has written here, there is the time of the last entry */
    uint64_t last = stamp_time(node_now_ms(node) * MILLISECOND);
    leaderless->noted = local_note(leaderless, 0, STAMPED, &stamped) && stamped > 0;
    if (!leaderless->noted) stamped = node_starts(node) > 1 ? last : 1;
    if (!local_note(leaderless, 0, STAMPED_MOST, &most)) most = last;
    if (!local_note(leaderless, 0, PROMISED, &promised)) promised = last;
    leaderless->promised = promised;
    leaderless->stamped = stamped > promised ? stamped : promised;
    leaderless->stamped_most = most > leaderless->stamped ? most : leaderless->stamped;
    if (node_accepted_loss(node)) doubt_all(leaderless, "a damaged WAL was truncated");
}
