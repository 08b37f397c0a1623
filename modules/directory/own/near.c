#include "base/check.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/membership/membership.h"
#include "modules/directory/own/internal.h"

/* Which vertices are near each other: by the members that shall lead them. What a message takes within a machine, a
 * zone and between zones is in about these relations. */

enum { COST_MEMBER = 1, COST_ZONE = 2, COST_FAR = 20 };

uint32_t near_cost(void *ctx, uint32_t from, uint32_t to)
{
    const struct step *step = ctx;
    uint16_t a = node_preferred_leader(step->node, (uint16_t)from);
    uint16_t b = node_preferred_leader(step->node, (uint16_t)to);
    if (a == b) return COST_MEMBER;
    return node_share_zone(step->node, a, b) ? COST_ZONE : COST_FAR;
}

uint32_t near_hub_cost(void *ctx, uint32_t vertex)
{
    const struct step *step = ctx;
    uint32_t ranges = node_ranges(step->node), sum = 0;
    for (uint32_t range = 1; range <= ranges; range++)
        sum += near_cost(ctx, vertex, range);
    return sum / ranges;
}

/* Some of the members that take part, by the tree: what a new vertex chooses the nearest from. */
static bool is_eligible(
    const struct step *step, const struct directory_home *home, uint32_t index, enum own_tree tree)
{
    enum { TRIES = 3 };
    ASSERT(index < home->count);
    if (tree == OWN_STAR) return index == 0;
    if (tree == OWN_MST || home->count <= TRIES) return true;
    if (tree == OWN_ZONESTAR) {
        /* the first of each zone is its hub */
        for (uint32_t i = 0; i < index; i++) {
            uint32_t cost =
                near_cost((void *)step, home->members[i].vertex, home->members[index].vertex);
            if (cost < COST_FAR) return false;
        }
        return true;
    }
    uint64_t hash = own_object_hash(&step->object) + home->count;
    for (uint32_t i = 0; i < TRIES; i++, hash = hash * 31 + 7) {
        if (hash % home->count == index) return true;
    }
    return false;
}

uint32_t near_entrance(void *ctx, const struct directory_home *home, uint32_t vertex)
{
    const struct step *step = ctx;
    ASSERT(step->has_home && home == &step->home.core);
    ASSERT(home->phase == DIRECTORY_ACTIVE); /* a repair gives links itself */
    const struct bucket_settings *bucket = node_bucket_settings(step->node, step->object.bucket);
    uint32_t best = home->end, best_cost = UINT32_MAX;
    for (uint32_t i = 0; i < home->count; i++) {
        const struct directory_member *member = &home->members[i];
        if (!member->done || member->vertex == vertex ||
            !is_eligible(step, home, i, (enum own_tree)bucket->tree))
            continue;
        uint32_t cost = near_cost(ctx, vertex, member->vertex);
        if (cost >= best_cost) continue;
        best = member->vertex;
        best_cost = cost;
    }
    return best;
}
