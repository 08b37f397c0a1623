#ifndef TESTS_CLUSTER_SWIM_VIEW_H
#define TESTS_CLUSTER_SWIM_VIEW_H

#include "cluster/swim/swim.h"

/* Returns what the core knows of a member; all zero for another node. */
static inline struct swim_peer swim_peer_of(const struct swim *swim, uint16_t node)
{
    for (uint32_t i = 0; i < swim->peer_count; i++) {
        if (swim->peers[i].node == node) return swim->peers[i];
    }
    return (struct swim_peer){0};
}

/* Returns the newest incarnation known of a member or of this node; 0: never heard of it. */
static inline uint64_t swim_incarnation(const struct swim *swim, uint16_t node)
{
    return node == swim->self ? swim->incarnation : swim_peer_of(swim, node).incarnation;
}

#endif
