#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/prng.h"
#include "base/ring.h"
#include "sim/sim_directory.h"
#include "sim/span.h"

/* One request at a time: so nothing is ever under way but its own messages, one after the other. */

enum { TRIES = 3, SIDE = 1000000 };

struct place {
    uint32_t x, y;
};

struct world {
    uint32_t count;
    struct directory_settings settings;
    struct directory_out out;
    struct directory_vertex *vertices; /* by number, from 1 */
    struct place *places;
    uint32_t *parents; /* of the tree, while it is made; 0: the root */
    uint32_t *asked; /* how often a vertex has asked, as far as another knows; see asked_by() */
    uint64_t *ways; /* of each to the right; UINT64_MAX: not known yet */
    uint32_t owner; /* has the right */
    struct directory_message message; /* under way */
    bool is_under_way;
    uint64_t fence;
    uint64_t hops, way;
};

static uint32_t distance(const struct world *world, uint32_t from, uint32_t to)
{
    const struct place *a = &world->places[from], *b = &world->places[to];
    double x = (double)a->x - b->x, y = (double)a->y - b->y;
    return (uint32_t)sqrt(x * x + y * y);
}

static uint32_t cost(void *ctx, uint32_t from, uint32_t to)
{
    return distance(ctx, from, to);
}

/* Each vertex counts its own requests. Whoever one of them passes learns the count, and nobody else. */
static uint32_t *asked_by(const struct world *world, uint32_t vertex, uint32_t known_to)
{
    return &world->asked[(size_t)known_to * (world->count + 1) + vertex];
}

/* Of two requests one after the other, with this vertex between them. */
static uint32_t hub_cost(void *ctx, uint32_t vertex)
{
    const struct world *world = ctx;
    double sum = 0, all = 0;
    for (uint32_t i = 1; i <= world->count; i++)
        all += *asked_by(world, i, vertex);
    for (uint32_t i = 1; i <= world->count; i++) {
        double asked = *asked_by(world, i, vertex);
        if (asked > 0) sum += asked * (all - asked) * distance(world, vertex, i);
    }
    return all == 0 ? 0 : (uint32_t)(sum / all / all);
}

static void on_send(void *ctx, const struct directory_message *message)
{
    struct world *world = ctx;
    ASSERT(!world->is_under_way);
    world->message = *message;
    world->is_under_way = true;
    if (message->type != DIRECTORY_FIND) return;
    uint32_t asks = message->path[0];
    *asked_by(world, asks, message->to) = *asked_by(world, asks, asks);
    world->hops++;
    world->way += distance(world, message->from, message->to);
}

static void on_granted(void *ctx, uint32_t vertex, uint64_t fence)
{
    struct world *world = ctx;
    (void)vertex;
    ASSERT(fence > world->fence);
    world->fence = fence;
}

/* ---- trees ---- */

static uint32_t nearest(
    const struct world *world, uint32_t to, const uint32_t *among, uint32_t count)
{
    uint32_t best = among[0];
    for (uint32_t i = 1; i < count; i++) {
        if (distance(world, to, among[i]) < distance(world, to, best)) best = among[i];
    }
    return best;
}

static void plant_star(struct world *world, uint32_t hub)
{
    for (uint32_t i = 1; i <= world->count; i++)
        world->parents[i] = i == hub ? 0 : hub;
}

/* The vertex that is nearest to all others. */
static uint32_t middle(const struct world *world)
{
    uint32_t hub = 0;
    uint64_t least = UINT64_MAX;
    for (uint32_t i = 1; i <= world->count; i++) {
        uint64_t sum = 0;
        for (uint32_t k = 1; k <= world->count; k++)
            sum += distance(world, i, k);
        if (sum < least) hub = i;
        if (sum < least) least = sum;
    }
    return hub;
}

/* Four zones: the quarters of the square. */
static uint32_t zone_of(const struct world *world, uint32_t vertex)
{
    const struct place *place = &world->places[vertex];
    return (place->x > SIDE / 2) + 2u * (place->y > SIDE / 2);
}

/* A hub in each zone; the hubs point to that of the first zone there is. */
static void plant_zonestar(struct world *world)
{
    uint32_t hubs[4] = {0}, root = 0;
    for (uint32_t i = 1; i <= world->count; i++) {
        uint32_t zone = zone_of(world, i);
        bool first = hubs[zone] == 0;
        if (first) hubs[zone] = i;
        if (root == 0) root = i;
        world->parents[i] = !first ? hubs[zone] : i == root ? 0 : root;
    }
}

/* Each attaches to the nearest of so many that are there. */
static void plant_attached(struct world *world, uint32_t tries, struct prng *prng)
{
    for (uint32_t i = 2; i <= world->count; i++) {
        uint32_t tried[TRIES];
        for (uint32_t k = 0; k < tries; k++)
            tried[k] = 1 + (uint32_t)prng_below(prng, i - 1);
        world->parents[i] = nearest(world, i, tried, tries);
    }
}

/* ---- the cheapest tree: found as the vertices find it ---- */

struct spans {
    struct span *at; /* by number, from 1 */
    struct span_edge *edges;
    RING(struct span_message) messages;
};

static void on_span_send(void *ctx, const struct span_message *message)
{
    struct spans *spans = ctx;
    struct span_message *place = RING_ADD(&spans->messages);
    ASSERT(place != NULL);
    *place = *message;
}

static void span_all(const struct world *world, struct spans *spans, uint64_t seed)
{
    uint32_t others = world->count - 1;
    struct span_out out = {.ctx = spans, .send = on_span_send};
    for (uint32_t i = 1; i <= world->count; i++) {
        struct span_edge *edges = &spans->edges[(size_t)(i - 1) * others];
        for (uint32_t k = 0; k < others; k++) {
            uint32_t to = k + 1 + (k + 1 >= i);
            edges[k].to = (uint16_t)to;
            edges[k].weight.cost = distance(world, i, to);
        }
        span_init(&spans->at[i], (uint16_t)i, edges, (uint16_t)others, seed);
    }
    span_begin(&spans->at[1], &out);
    while (spans->messages.count > 0) {
        struct span_message message = *RING_FIRST(&spans->messages);
        RING_DROP(&spans->messages);
        if (!span_step(&spans->at[message.to], &message, &out)) on_span_send(spans, &message);
    }
}

static bool plant_mst(struct world *world, uint64_t seed)
{
    struct spans spans = {.at = calloc(world->count + 1u, sizeof *spans.at),
        .edges = calloc((size_t)world->count * world->count, sizeof *spans.edges)};
    bool done = spans.at != NULL && spans.edges != NULL;
    if (done) span_all(world, &spans, seed);
    for (uint32_t i = 1; done && i <= world->count; i++)
        world->parents[i] = span_parent(&spans.at[i]);
    free(spans.at);
    free(spans.edges);
    free(spans.messages.at);
    return done;
}

static bool plant(struct world *world, enum sim_directory_tree tree, struct prng *prng)
{
    switch (tree) {
    case SIM_TREE_ZONESTAR:
        plant_zonestar(world);
        return true;
    case SIM_TREE_ATTACH3:
        plant_attached(world, TRIES, prng);
        return true;
    case SIM_TREE_RANDOM:
        plant_attached(world, 1, prng);
        return true;
    case SIM_TREE_MST:
        return plant_mst(world, prng_next(prng));
    case SIM_TREE_HOME:
        plant_star(world, 1 + (uint32_t)prng_below(prng, world->count));
        return true;
    case SIM_TREE_STAR:
        break;
    }
    plant_star(world, middle(world));
    return true;
}

/* Vertices as if their home had let them in, with the right at the root. */
static void settle_in(struct world *world)
{
    for (uint32_t i = 1; i <= world->count; i++) {
        struct directory_message attach = {.type = DIRECTORY_ATTACH,
            .epoch = 1,
            .parent = world->parents[i] == 0 ? i : world->parents[i]};
        if (attach.parent == i) world->owner = i;
        directory_vertex_init(&world->vertices[i], i, world->count + 1);
        directory_step(&world->vertices[i], &world->settings, &attach, &world->out);
        world->is_under_way = false; /* the answer to the home */
    }
}

/* ---- requests ---- */

static uint64_t way_of(const struct world *world, uint32_t from)
{
    uint64_t *way = &world->ways[from];
    if (*way == UINT64_MAX) {
        uint32_t next = world->vertices[from].parent;
        *way = distance(world, from, next) + way_of(world, next);
    }
    return *way;
}

static uint32_t worst(const struct world *world)
{
    uint32_t found = world->owner;
    double most = 0;
    memset(world->ways, 0xff, (world->count + 1u) * sizeof *world->ways);
    world->ways[world->owner] = 0;
    for (uint32_t i = 1; i <= world->count; i++) {
        if (i == world->owner) continue;
        double ratio = (double)way_of(world, i) / fmax(1, distance(world, i, world->owner));
        if (ratio > most) found = i;
        if (ratio > most) most = ratio;
    }
    return found;
}

static uint32_t who_asks(const struct world *world, enum sim_directory_load load, struct prng *prng)
{
    if (load == SIM_LOAD_WORST) return worst(world);
    bool local = load == SIM_LOAD_LOCAL && prng_chance(prng, 9, 10);
    uint32_t asks;
    do
        asks = 1 + (uint32_t)prng_below(prng, world->count);
    while (local && zone_of(world, asks) != zone_of(world, world->owner));
    return asks;
}

static void serve(struct world *world, uint32_t asks)
{
    directory_ask(&world->vertices[asks], &world->settings, &world->out);
    while (world->is_under_way) {
        struct directory_message message = world->message;
        world->is_under_way = false;
        directory_step(&world->vertices[message.to], &world->settings, &message, &world->out);
    }
    directory_release(&world->vertices[asks], &world->settings, &world->out);
}

static double mean_distance(const struct world *world)
{
    uint64_t sum = 0;
    for (uint32_t i = 1; i <= world->count; i++) {
        for (uint32_t k = 1; k <= world->count; k++)
            sum += distance(world, i, k);
    }
    return (double)sum / world->count / world->count;
}

static void measure(struct world *world, const struct sim_directory_trial *trial, struct prng *prng,
    struct sim_directory_cost *cost_out)
{
    uint32_t warm_up = trial->requests / 2;
    for (uint32_t i = 0; i < trial->requests; i++) {
        if (i == warm_up) world->hops = world->way = 0;
        uint32_t asks = who_asks(world, trial->load, prng);
        ++*asked_by(world, asks, asks);
        serve(world, asks);
        world->owner = asks;
    }
    double mean = mean_distance(world), measured = trial->requests - warm_up;
    cost_out->hops = (double)world->hops / measured;
    cost_out->way = mean == 0 ? 0 : (double)world->way / measured / mean;
}

bool sim_directory_cost(
    const struct sim_directory_trial *trial, struct sim_directory_cost *cost_out)
{
    struct prng prng, requests;
    prng_init(&prng, trial->seed);
    uint32_t count = trial->vertices;
    struct world world = {.count = count,
        .vertices = calloc(count + 1u, sizeof *world.vertices),
        .places = calloc(count + 1u, sizeof *world.places),
        .parents = calloc(count + 1u, sizeof *world.parents),
        .asked = calloc((size_t)(count + 1) * (count + 1), sizeof *world.asked),
        .ways = calloc(count + 1u, sizeof *world.ways)};
    world.settings = (struct directory_settings){
        .policy = trial->policy, .ctx = &world, .cost = cost, .hub_cost = hub_cost};
    world.out = (struct directory_out){.ctx = &world, .send = on_send, .granted = on_granted};
    bool done = world.vertices != NULL && world.places != NULL && world.parents != NULL &&
        world.asked != NULL && world.ways != NULL;
    for (uint32_t i = 1; done && i <= count; i++)
        world.places[i] =
            (struct place){(uint32_t)prng_below(&prng, SIDE), (uint32_t)prng_below(&prng, SIDE)};
    prng_init(&requests, prng_next(&prng)); /* the same ones, whatever the tree takes */
    done = done && plant(&world, trial->tree, &prng);
    if (done) {
        settle_in(&world);
        measure(&world, trial, &requests, cost_out);
    }
    free(world.vertices);
    free(world.places);
    free(world.parents);
    free(world.asked);
    free(world.ways);
    return done;
}
