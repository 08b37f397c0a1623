#include <stdio.h>
#include <stdlib.h>

#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "sim/sim_actor.h"
#include "sim/sim_command.h"

/* An operator who gathers and spreads the buckets that the scenario's clients use. He often waits for the end of a
 * regrouping, and sometimes changes his mind before it. The clients' own checks find what a regrouping loses, repeats
 * or reorders. This file checks:
 *
 * - A bucket's layout never goes back on a running node, and all nodes agree on the layout of each switch.
 * - When the faults have ended, every regrouping ends, and nothing is left of it: no staged record, and no key or page
 *   in a range that it does not belong to. */

enum { SWITCHES_MAX = 4096, BURST_MS = 30 };

struct seen_switch {
    bool is_known;
    uint16_t range;
    uint64_t version_base;
};

struct regrouper {
    bool resting;
    uint16_t bucket; /* of the last command */
    uint32_t clocks[MACHINES_MAX]; /* of each machine, as last seen */
    uint64_t starts[MACHINES_MAX]; /* the seed of its process then */
    uint32_t attempts[NODE_BUCKETS_MAX], closings[NODE_BUCKETS_MAX]; /* the newest that were seen */
    uint64_t closed_ns; /* when a node last had bucket 0 closed */
    struct seen_switch switches[SWITCHES_MAX]; /* by layout clock */
};

static void *open_regrouper(struct sim_cluster *cluster)
{
    struct regrouper *own = calloc(1, sizeof *own);
    ASSERT(own != NULL);
    cluster->regrouper = own;
    return own;
}

/* ---- the operator ---- */

static uint16_t draw_bucket(struct actor *actor, const struct node *node)
{
    uint32_t numbered = actor->cluster->nemesis.scenario.regrouped;
    uint16_t count = node_bucket_count(node);
    for (;;) {
        uint16_t bucket = (uint16_t)prng_below(actor->prng, count);
        if (bucket < NODE_BUCKETS_NUMBERED ? (numbered >> bucket & 1) != 0
                                           : actor->cluster->tenants != NULL)
            return bucket;
    }
}

static const char *draw_layout(struct actor *actor, const struct node *node, uint16_t bucket)
{
    bool is_together = node_bucket_range(node, bucket) != 0;
    bool gathers_itself = actor->cluster->nemesis.scenario.spans && bucket == ACTOR_BUCKET;
    if (prng_chance(actor->prng, 1, 8)) is_together = !is_together;
    if (is_together) return "SPREAD";
    return prng_chance(actor->prng, gathers_itself ? 6 : 1, 8) ? "AUTO" : "TOGETHER";
}

static void act(struct actor *actor)
{
    struct regrouper *own = actor->state;
    const struct node *node = actor->cluster->machines[actor->machine].node;
    const struct bucket_settings *last = node_bucket_settings(node, own->bucket);
    if (own->resting || actor->cluster->nemesis.scenario.grows || node_level(node) < LEVEL_REGROUP)
        return;
    if (last != NULL && last->layout.attempt != 0 && !prng_chance(actor->prng, 1, 6)) return;
    own->bucket = draw_bucket(actor, node);
    const char *name = node_bucket_name(node, own->bucket);
    if (name == NULL) return;
    actor_send(actor,
        (const char *[]){"BUCKET", "SET", name, draw_layout(actor, node, own->bucket), NULL});
}

static void on_reply(struct actor *actor, struct bytes reply)
{
    const struct regrouper *own = actor->state;
    struct bytes rest = reply, text = {0};
    enum answer_error error = command_take_error(&rest, &text);
    bool has_index = actor->cluster->searchers != NULL &&
        bytes_have_prefix(text, bytes_of_text("a bucket with a search index cannot be spread"));
    /* a named bucket may be dropped meanwhile, or have another mode */
    if (error != ANSWER_SOUND && !actor_may_get(error) && !has_index &&
        own->bucket < NODE_BUCKETS_NUMBERED &&
        actor->cluster->result->faults[SIM_FAULT_ROT_STORE] == 0)
        actor_violation(actor, reply, "no fault explains this error");
    if (error != ANSWER_SOUND || prng_chance(actor->prng, 1, 3)) actor_move(actor);
}

static void on_close(struct actor *actor)
{
    (void)actor;
}

/* ---- after each turn ---- */

static void check_bucket(struct regrouper *own, const struct machine *machine, uint16_t bucket)
{
    struct sim_cluster *cluster = machine->cluster;
    uint64_t *counts = cluster->result->seen;
    const struct bucket_layout *layout = &node_bucket_settings(machine->node, bucket)->layout;
    uint32_t closing = node_bucket_closing(machine->node, bucket);
    struct seen_switch now = {true, node_bucket_range(machine->node, bucket), layout->version_base};
    if (layout->attempt > own->attempts[bucket]) {
        own->attempts[bucket] = layout->attempt;
        counts[SIM_SEEN_REGROUPINGS]++;
        counts[SIM_SEEN_SELF_GATHERS] += layout->wish == LAYOUT_AUTO;
        sim_cluster_note(cluster, "bucket %u begins attempt %u", bucket, layout->attempt);
    }
    if (closing > own->closings[bucket]) {
        own->closings[bucket] = closing;
        counts[SIM_SEEN_CLOSINGS]++;
        /* a closing is short, so few faults would meet one by chance */
        if (!cluster->nemesis.scenario.planned && prng_chance(&cluster->nemesis.prng, 1, 3))
            cluster->nemesis.burst_until_ns = cluster->now_ns + BURST_MS * MILLISECOND;
        sim_cluster_note(cluster, "bucket %u is closed at %u", bucket, closing);
    }
    if (layout->switched == 0 || layout->switched >= SWITCHES_MAX) return;
    struct seen_switch *seen = &own->switches[layout->switched];
    if (!seen->is_known) {
        *seen = now;
        counts[now.range != 0 ? SIM_SEEN_GATHERS : SIM_SEEN_SPREADS]++;
        sim_cluster_note(
            cluster, "bucket %u switches at %u to range %u", bucket, layout->switched, now.range);
    }
    if (seen->range != now.range || seen->version_base != now.version_base) {
        sim_cluster_violation(cluster, "m%u has another layout of bucket %u at %u than others",
            machine->index, bucket, layout->switched);
    }
}

static void check(struct machine *machine)
{
    struct regrouper *own = machine->cluster->regrouper;
    unsigned i = machine->index;
    uint32_t clock = node_layout_clock(machine->node);
    if (node_bucket_closing(machine->node, 0) != 0) own->closed_ns = machine->cluster->now_ns;
    bool is_same = own->starts[i] == machine->io.seed;
    if (is_same && clock == own->clocks[i]) return;
    if (is_same && clock < own->clocks[i]) {
        sim_cluster_violation(machine->cluster, "the layout clock of m%u went from %u to %u", i,
            own->clocks[i], clock);
    }
    own->starts[i] = machine->io.seed;
    own->clocks[i] = clock;
    for (uint16_t bucket = 0; bucket < node_bucket_count(machine->node); bucket++)
        check_bucket(own, machine, bucket);
}

bool regrouper_closed_since(const struct sim_cluster *cluster, uint64_t since_ns)
{
    return cluster->regrouper != NULL && cluster->regrouper->closed_ns >= since_ns;
}

/* ---- the end ---- */

struct leftovers {
    const struct machine *machine;
    uint16_t range;
    char *why;
    size_t why_size;
    bool found;
};

static bool is_in_place(void *ctx, struct bytes stored, const struct value *value)
{
    struct leftovers *search = ctx;
    const struct node *node = search->machine->node;
    uint16_t bucket = node_stored_bucket(node, search->range, load_u16_be(stored.at));
    struct bytes key = bytes_skip(stored, sizeof bucket);
    const struct bucket_settings *settings =
        node_bucket_settings(node, stored_decode(bucket).owner);
    (void)value;
    if (bucket == REGROUP_BUCKET || stored_decode(bucket).staged) {
        search->found = true;
    } else if (stored_is_moved(bucket) && settings != NULL && settings->layout.switched != 0) {
        search->found = node_range_of(node, bucket, key) != search->range;
    }
    if (search->found) {
        snprintf(search->why, search->why_size, "m%u has a record of bucket %u in range %u",
            search->machine->index, bucket, search->range);
    }
    return !search->found;
}

static bool has_settled(const struct machine *machine, uint32_t clock, char *why, size_t why_size)
{
    struct node *node = machine->node;
    struct leftovers search = {.machine = machine, .why = why, .why_size = why_size};
    snprintf(why, why_size, "m%u has not heard of layout clock %u", machine->index, clock);
    if (node_layout_clock(node) != clock) return false;
    for (uint16_t bucket = 0; bucket < node_bucket_count(node); bucket++) {
        snprintf(why, why_size, "m%u knows bucket %u as %s", machine->index, bucket,
            node_bucket_closing(node, bucket) != 0 ? "closed" : "regrouping");
        if (node_bucket_closing(node, bucket) != 0 ||
            node_bucket_settings(node, bucket)->layout.attempt != 0)
            return false;
    }
    while (!search.found && ++search.range <= machine->cluster->ranges) {
        if (!node_has(node, search.range)) continue;
        /* damage is monitor_compare()'s to judge */
        (void)!engine_scan(
            node_engine(node), search.range, bytes_of(NULL, 0), false, is_in_place, &search);
        engine_read_done(node_engine(node));
    }
    return !search.found;
}

bool regrouper_rest(struct sim_cluster *cluster, char *why, size_t why_size)
{
    struct node_range meta;
    const struct machine *leader = cluster_leader(cluster, 0, &meta);
    cluster->regrouper->resting = true;
    snprintf(why, why_size, "range 0 has no leader, or the operator waits for a reply");
    if (leader == NULL || actors_wait(cluster, &regrouper_kind)) return false;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        if (machine_serves(machine) && !machine->removal_asked &&
            !has_settled(machine, node_layout_clock(leader->node), why, why_size))
            return false;
    }
    return true;
}

bool regrouper_allows_flush(const struct sim_cluster *cluster)
{
    return cluster->regrouper == NULL || !cluster->regrouper->resting;
}

static bool finish(struct sim_cluster *cluster, void *state)
{
    (void)cluster;
    ((struct regrouper *)state)->resting = true;
    return true; /* the run waits for regrouper_rest() by itself */
}

const struct actor_kind regrouper_kind = {.count = 1,
    .think_ms = 600,
    .open = open_regrouper,
    .close = free,
    .act = act,
    .on_reply = on_reply,
    .on_close = on_close,
    .check = check,
    .finish = finish};
