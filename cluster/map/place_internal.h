#ifndef CLUSTER_MAP_PLACE_INTERNAL_H
#define CLUSTER_MAP_PLACE_INTERNAL_H

#include "cluster/map/place.h"

/* What place.c, place_share.c and place_lead.c share. While a placement is computed its ranges name nodes by their
 * place among the sorted ones, not by number. */

enum { PLACE_NOBODY = UINT16_MAX };

/* A node while a placement is computed. */
struct place_seat {
    uint16_t number, replaces;
    uint16_t zone; /* from 0 */
    uint16_t weight;
    uint32_t load, quota; /* copies that it has and shall have */
    uint32_t pool; /* of nodes that share an amount by weight; PLACE_ALONE: its quota is fixed */
    /* search: which range passes from which node to this one; from == PLACE_NOBODY: not reached */
    uint16_t from, via;
};

enum { PLACE_ALONE = UINT32_MAX };

struct place_work {
    struct place_range *ranges; /* [0 .. range_count] */
    uint32_t range_count, count, zones;
    uint32_t replicas; /* of each range but 0 */
    uint64_t weights; /* of all nodes together */
    struct place_seat seats[PLACE_NODES_MAX];
    uint32_t zone_quota[PLACE_NODES_MAX], zone_load[PLACE_NODES_MAX];
    uint64_t zone_level[PLACE_NODES_MAX];
    uint16_t queue[PLACE_NODES_MAX], rest[PLACE_NODES_MAX];
};

/* A number that looks drawn by lot, below `limit`, but is always the same for the same two. */
uint32_t place_draw(uint32_t a, uint32_t b, uint32_t limit);

/* How many copies each node shall have, from what it has: quota from load; and each zone. */
void place_quotas(struct place_work *work);

/* Chooses the leaders, once the copies are placed. */
void place_leaders(struct place_work *work);

#endif
