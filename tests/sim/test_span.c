#include <criterion/criterion.h>
#include <math.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/ring.h"
#include "sim/span.h"

/* The tree that vertices find by messages is the cheapest one, however late the messages are. */

enum {
    VERTICES_MAX = 40,
    OTHERS_MAX = VERTICES_MAX - 1,
    PAIRS = (VERTICES_MAX + 1) * (VERTICES_MAX + 1)
};

struct world {
    uint32_t count;
    struct span spans[VERTICES_MAX + 1];
    struct span_edge edges[VERTICES_MAX + 1][OTHERS_MAX];
    RING(struct span_message) ways[PAIRS]; /* from each to each, in order */
    uint64_t under_way, sent;
    struct prng prng;
};

static void on_send(void *ctx, const struct span_message *message)
{
    struct world *world = ctx;
    struct span_message *place =
        RING_ADD(&world->ways[message->from * (VERTICES_MAX + 1) + message->to]);
    cr_assert_not_null(place);
    *place = *message;
    world->under_way++;
    world->sent++;
}

static void plant(struct world *world, uint32_t count, uint32_t costs, uint64_t seed)
{
    world->count = count;
    for (uint32_t i = 1; i <= count; i++) {
        for (uint32_t k = 0; k + 1 < count; k++) {
            uint32_t to = k + 1 + (k + 1 >= i);
            world->edges[i][k].to = (uint16_t)to;
            /* both ends know the same; few different costs, so that many are equal */
            struct prng prng;
            prng_init(&prng, seed + (i < to ? i * 1000 + to : to * 1000 + i));
            world->edges[i][k].weight.cost = (uint32_t)prng_below(&prng, costs);
        }
        span_init(&world->spans[i], (uint16_t)i, world->edges[i], (uint16_t)(count - 1), seed);
    }
}

static void run(struct world *world)
{
    struct span_out out = {.ctx = world, .send = on_send};
    for (uint64_t begin = 1 + prng_below(&world->prng, 3); begin > 0; begin--)
        span_begin(&world->spans[1 + prng_below(&world->prng, world->count)], &out);
    for (uint64_t steps = 0; world->under_way > 0; steps++) {
        cr_assert_lt(steps, 1000000, "it does not end");
        uint64_t way = prng_below(&world->prng, PAIRS);
        while (world->ways[way].count == 0)
            way = (way + 1) % PAIRS;
        struct span_message message = *RING_FIRST(&world->ways[way]);
        RING_DROP(&world->ways[way]);
        world->under_way--;
        if (span_step(&world->spans[message.to], &message, &out)) continue;
        on_send(world, &message); /* put off */
        world->sent--;
    }
}

static uint64_t rank(const struct span_weight *weight)
{
    return (uint64_t)weight->cost << 32 | weight->hash;
}

/* Prim's algorithm, which knows everything: the sum over its edges. */
static uint64_t cheapest(const struct world *world)
{
    bool inside[VERTICES_MAX + 1] = {[1] = true};
    uint64_t sum = 0;
    for (uint32_t added = 1; added < world->count; added++) {
        const struct span_edge *best = NULL;
        for (uint32_t i = 1; i <= world->count; i++) {
            for (uint32_t k = 0; inside[i] && k + 1 < world->count; k++) {
                const struct span_edge *edge = &world->edges[i][k];
                if (inside[edge->to]) continue;
                if (best == NULL || rank(&edge->weight) < rank(&best->weight)) best = edge;
            }
        }
        inside[best->to] = true;
        sum += rank(&best->weight) % 1000000007;
    }
    return sum;
}

static void check_tree(const struct world *world)
{
    uint32_t roots = 0;
    uint64_t sum = 0;
    for (uint32_t i = 1; i <= world->count; i++) {
        cr_assert(world->spans[i].done, "%u does not know that the tree is there", i);
        uint16_t at = (uint16_t)i, parent = span_parent(&world->spans[i]);
        for (uint32_t steps = 0; span_parent(&world->spans[at]) != 0; steps++) {
            cr_assert_lt(steps, world->count, "a circle");
            at = span_parent(&world->spans[at]);
        }
        roots += parent == 0;
        for (uint32_t k = 0; parent != 0 && k + 1 < world->count; k++) {
            if (world->edges[i][k].to == parent)
                sum += rank(&world->edges[i][k].weight) % 1000000007;
        }
    }
    cr_assert_eq(roots, 1);
    cr_assert_eq(sum, cheapest(world), "another tree would be cheaper");
}

Test(span, the_tree_is_the_cheapest_one)
{
    for (uint64_t seed = 1; seed <= 400; seed++) {
        struct world *world = calloc(1, sizeof *world);
        prng_init(&world->prng, seed);
        uint32_t count = 1 + (uint32_t)prng_below(&world->prng, VERTICES_MAX);
        plant(world, count, seed % 2 == 0 ? 3 : 1000000, seed);
        run(world);
        check_tree(world);
        double edges = (double)count * (count - 1) / 2;
        /* and one for each vertex to say that it is done */
        double most = 5 * count * log2(count) + 2 * edges + count;
        cr_assert_leq((double)world->sent, most, "%lu messages", (unsigned long)world->sent);
        for (size_t i = 0; i < PAIRS; i++)
            free(world->ways[i].at);
        free(world);
    }
}
