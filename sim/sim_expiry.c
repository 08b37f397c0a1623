#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "sim/sim_cluster_internal.h"

/* Whether keys live as long as they should. Each key is written once, so whatever a read shows is explained by that one
 * write and by time; linearizability is judged elsewhere and knows no time.
 *
 * The nodes' clocks run at other rates and jump, and what expires is judged by a clock of the node's own
 * (base/hybrid_clock.h). So the bounds are what that clock promises, taken from the true clocks of the simulation:
 *
 * - Too early: a key is missing although no clock of the cluster has ever reached its expiry. `latest` is never behind
 *   any of them: no node's time is ahead of the newest wall clock there ever was, moved on at the fastest rate.
 * - Too late: a key is shown although the wall clock of the leader says that it has expired, or although this leader
 *   alone has seen more time pass than the key was to live. A later leader counts from when it began to serve at
 *   the latest: it has applied the write by then, and heard its time. After a regrouping it counts from the switch.
 *   A follower reads by a time that its leader has sent since the read began. So there some machine must have had a
 *   turn since then whose wall clock was before the expiry.
 * - Back again: a key is shown after it was missing. */

enum {
    RATE = 100, /* a clock that is ahead runs a hundredth slower */
    MARGIN_MS = 5, /* of rounding */
    RECENT = 48, /* keys that reads choose from */
    MILLION = 1000000,
};

/* What a leader's clocks were when it evaluated a command. */
struct moment {
    uint64_t at_ns; /* true time */
    size_t earlier; /* the number of the one before it of the same key + 1; 0: none */
    bool writes, is_follower_read;
    unsigned machine;
    uint64_t start, term; /* which start of which machine, and which of its leaderships */
    uint32_t switched; /* under which layout of the bucket */
    uint64_t mono_ns, serves_ns;
    /* When its turn began: the node looks at the clocks once a turn, and may have slept since. */
    uint64_t turn_ns;
    int64_t wall_ms;
    int64_t latest_ms;
    int64_t expires_ms; /* of a write */
};

struct lived {
    int64_t lives_ms;
    uint64_t acknowledged; /* its place among all acknowledged writes, from 1; 0: not yet */
    uint64_t missing_ns; /* true time; 0: not yet */
    size_t newest; /* moment + 1; 0: nobody has evaluated a command for it */
    struct moment written;
};

struct expiry {
    struct sim_cluster *cluster;
    int64_t latest_ns; /* since 1970: see above */
    uint64_t latest_at_ns;
    uint64_t acknowledged; /* writes so far */
    struct seen_layout {
        uint64_t start, mono_ns; /* when the machine first evaluated a command under it */
        uint32_t switched;
    } layouts[MACHINES_MAX];
    /* The turns of all machines, but those with a wall clock that a later turn has had too, or an earlier one. */
    ARRAY(struct ended_turn {
        uint64_t at_ns;
        int64_t wall_ms;
    }) turns;
    ARRAY(struct moment) moments;
    ARRAY(struct lived) keys;
};

struct expiry *expiry_new(struct sim_cluster *cluster)
{
    struct expiry *expiry = calloc(1, sizeof *expiry);
    ASSERT(expiry != NULL);
    expiry->cluster = cluster;
    return expiry;
}

void expiry_free(struct expiry *expiry)
{
    if (expiry == NULL) return;
    free(expiry->turns.at);
    free(expiry->moments.at);
    free(expiry->keys.at);
    free(expiry);
}

/* ---- clocks ---- */

void expiry_look_at_clocks(struct expiry *expiry)
{
    struct sim_cluster *cluster = expiry->cluster;
    int64_t fastest = -MILLION;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct sim_clock *clock = &cluster->machines[i].clock;
        /* a new rate must not count for time that is past */
        sim_clock_advance(clock, cluster->now_ns - clock->true_ns);
        if (clock->drift_ppm > fastest) fastest = clock->drift_ppm;
    }
    int64_t passed_ns = (int64_t)(cluster->now_ns - expiry->latest_at_ns);
    expiry->latest_at_ns = cluster->now_ns;
    expiry->latest_ns += passed_ns + passed_ns / 1000 * fastest / 1000 + 1000;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        int64_t wall_ns = cluster->machines[i].clock.wall_ns;
        if (wall_ns > expiry->latest_ns) expiry->latest_ns = wall_ns;
    }
}

void expiry_note_turn(struct expiry *expiry, const struct machine *machine)
{
    if (expiry == NULL) return;
    while (expiry->turns.count > 0 &&
        expiry->turns.at[expiry->turns.count - 1].wall_ms >= machine->turn_wall_ms)
        expiry->turns.count--;
    struct ended_turn *turn = ARRAY_ADD(&expiry->turns);
    ASSERT(turn != NULL);
    *turn = (struct ended_turn){expiry->cluster->now_ns, machine->turn_wall_ms};
}

/* Returns the lowest wall clock of all turns that were still running at that time, or have begun since. */
static int64_t earliest_wall_ms(const struct expiry *expiry, uint64_t since_ns)
{
    int64_t wall_ms = INT64_MAX;
    for (size_t i = expiry->turns.count; i > 0 && expiry->turns.at[i - 1].at_ns >= since_ns; i--)
        wall_ms = expiry->turns.at[i - 1].wall_ms;
    for (unsigned i = 0; i < expiry->cluster->machine_count; i++) {
        const struct machine *machine = &expiry->cluster->machines[i];
        if (machine->in_turn && machine->turn_wall_ms < wall_ms) wall_ms = machine->turn_wall_ms;
    }
    return wall_ms;
}

/* "x12{3}" is number 12. */
static struct lived *lived_of(struct expiry *expiry, struct bytes key)
{
    size_t number = 0, i = 1;
    if (key.size < 2 || key.at[0] != 'x') return NULL;
    for (; i < key.size && key.at[i] >= '0' && key.at[i] <= '9'; i++)
        number = number * 10 + (size_t)(key.at[i] - '0');
    return i > 1 && number < expiry->keys.count ? &expiry->keys.at[number] : NULL;
}

void expiry_evaluated(struct expiry *expiry, struct machine *machine, struct bytes key, bool writes)
{
    struct lived *lived = lived_of(expiry, key);
    if (lived == NULL) return;
    expiry_look_at_clocks(expiry);
    static const struct watched nobody;
    /* by quorum: whoever is asked, and it has not counted with the others */
    const struct watched *watched = expiry->cluster->nemesis.scenario.quorum
        ? &nobody
        : &machine->watched[node_range_of(machine->node, 0, key)];
    struct clock clock = sim_clock_io(&machine->clock);
    uint64_t mono_ns = clock.monotonic_ns(clock.ctx);
    /* it began within this turn */
    uint64_t serves_ns = watched->serves_ns != 0 ? watched->serves_ns : mono_ns;
    struct seen_layout *layout = &expiry->layouts[machine->index];
    uint32_t switched = node_bucket_switched(machine->node, 0);
    if (layout->switched != switched || layout->start != machine->starts.count)
        *layout = (struct seen_layout){machine->starts.count, mono_ns, switched};
    if (switched != 0 && layout->mono_ns > serves_ns) serves_ns = layout->mono_ns;
    struct moment *moment = ARRAY_ADD(&expiry->moments);
    ASSERT(moment != NULL);
    *moment = (struct moment){
        .at_ns = expiry->cluster->now_ns,
        .earlier = lived->newest,
        .writes = writes,
        .is_follower_read = tentative_read.is_running,
        .machine = machine->index,
        .start = machine->starts.count,
        .term = watched->term,
        .mono_ns = mono_ns,
        .switched = switched,
        .serves_ns = serves_ns,
        .turn_ns = machine->turn_ns,
        .wall_ms = machine->turn_wall_ms,
        .latest_ms = expiry->latest_ns / MILLISECOND,
        .expires_ms = writes ? node_now_ms(machine->node) + lived->lives_ms : 0,
    };
    lived->newest = expiry->moments.count;
}

/* ---- keys ---- */

uint32_t expiry_draw_new(struct expiry *expiry, struct prng *prng, int64_t *lives_ms_out)
{
    static const int64_t most_ms[] = {300, 3000, 3000, 10000, 600000};
    *lives_ms_out =
        1 + (int64_t)prng_below(prng, (uint64_t)most_ms[prng_below(prng, sizeof most_ms / 8)]);
    struct lived *lived = ARRAY_ADD(&expiry->keys);
    ASSERT(lived != NULL);
    *lived = (struct lived){.lives_ms = *lives_ms_out};
    return (uint32_t)expiry->keys.count - 1;
}

uint32_t expiry_draw_old(const struct expiry *expiry, struct prng *prng)
{
    uint32_t count = expiry_keys(expiry);
    ASSERT(count > 0);
    uint32_t recent = count < RECENT ? count : RECENT;
    if (prng_chance(prng, 1, 4)) recent = count;
    return count - 1 - (uint32_t)prng_below(prng, recent);
}

uint32_t expiry_keys(const struct expiry *expiry)
{
    return expiry == NULL ? 0 : (uint32_t)expiry->keys.count;
}

uint64_t expiry_acknowledged(const struct expiry *expiry)
{
    return expiry == NULL ? 0 : expiry->acknowledged;
}

void expiry_written(struct expiry *expiry, uint32_t key)
{
    ASSERT(key < expiry->keys.count);
    struct lived *lived = &expiry->keys.at[key];
    size_t at = lived->newest;
    while (at > 0 && !expiry->moments.at[at - 1].writes)
        at = expiry->moments.at[at - 1].earlier;
    if (at == 0) {
        sim_cluster_violation(expiry->cluster, "x%u is said to be written, but nobody has", key);
        return;
    }
    lived->written = expiry->moments.at[at - 1];
    lived->acknowledged = ++expiry->acknowledged;
}

/* How much time the leader that answers has certainly seen pass since the write, in milliseconds. */
static int64_t counted_ms(const struct moment *written, const struct moment *read)
{
    bool same = written->machine == read->machine && written->start == read->start &&
        written->term == read->term && written->switched == read->switched;
    uint64_t since_ns = same ? written->mono_ns : read->serves_ns;
    int64_t passed_ms = (int64_t)(read->turn_ns - since_ns) / MILLISECOND;
    return passed_ms - passed_ms / RATE;
}

/* What a client saw is right if this is when it was evaluated. */
static bool explains(const struct expiry *expiry, const struct lived *lived,
    const struct moment *read, bool shown, uint64_t invoked_ns)
{
    const struct moment *written = &lived->written;
    if (!shown) return read->latest_ms + MARGIN_MS >= written->expires_ms;
    if (read->is_follower_read)
        return earliest_wall_ms(expiry, invoked_ns) <= written->expires_ms + MARGIN_MS;
    return read->wall_ms <= written->expires_ms + MARGIN_MS &&
        counted_ms(written, read) <= lived->lives_ms + MARGIN_MS;
}

/* A read may be evaluated more than once, and at the same time others may read the key: the client has the answer of
 * one of these. NULL: one of them explains it; else the newest. */
static const struct moment *unexplained(
    const struct expiry *expiry, const struct lived *lived, bool shown, uint64_t invoked_ns)
{
    const struct moment *newest = NULL;
    for (size_t at = lived->newest; at > 0; at = expiry->moments.at[at - 1].earlier) {
        const struct moment *read = &expiry->moments.at[at - 1];
        if (read->at_ns < invoked_ns) break;
        if (explains(expiry, lived, read, shown, invoked_ns)) return NULL;
        if (newest == NULL) newest = read;
    }
    ASSERT(newest != NULL);
    return newest;
}

void expiry_read(
    struct expiry *expiry, uint32_t key, bool shown, uint64_t invoked_ns, uint64_t acknowledged)
{
    ASSERT(key < expiry->keys.count);
    struct sim_cluster *cluster = expiry->cluster;
    struct lived *lived = &expiry->keys.at[key];
    const struct moment *written = &lived->written;
    /* of a write without an answer nobody knows when it was, or whether */
    if (lived->acknowledged == 0 || lived->acknowledged > acknowledged) return;
    cluster->result->seen[shown ? SIM_SEEN_ALIVE : SIM_SEEN_EXPIRED]++;
    const struct moment *read = unexplained(expiry, lived, shown, invoked_ns);
    if (!shown && lived->missing_ns == 0) lived->missing_ns = cluster->now_ns;
    if (read != NULL && !shown)
        sim_cluster_violation(cluster,
            "x%u is missing on m%u at least %lld ms before it expires (it was to live %lld ms)",
            key, read->machine, (long long)(written->expires_ms - read->latest_ms),
            (long long)lived->lives_ms);
    if (read != NULL && shown)
        sim_cluster_violation(cluster,
            "x%u is shown by m%u after its expiry: it was to live %lld ms, this leader alone has "
            "counted %lld ms, and its wall clock is %lld ms behind the expiry",
            key, read->machine, (long long)lived->lives_ms, (long long)counted_ms(written, read),
            (long long)(written->expires_ms - read->wall_ms));
    if (shown && lived->missing_ns != 0 && lived->missing_ns < invoked_ns)
        sim_cluster_violation(cluster, "x%u is shown after it had expired", key);
}
