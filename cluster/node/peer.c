#include <stdlib.h>

#include "cluster/node/node_internal.h"

/* The other nodes by their numbers. A peer stays until the node is closed. */

struct peer *peer_of(struct node *node, uint16_t number)
{
    if (number == 0 || number > NODE_NUMBERS_MAX) return NULL;
    while (node->peers.count < number) {
        if (!ARRAY_ROOM(&node->peers, 1)) return NULL;
        node->peers.at[node->peers.count++] = NULL;
    }
    struct peer **place = &node->peers.at[number - 1];
    if (*place == NULL && (*place = calloc(1, sizeof **place)) != NULL) (*place)->number = number;
    return *place;
}

const struct peer *peer_find(const struct node *node, uint32_t number)
{
    return number == 0 || number > node->peers.count ? NULL : node->peers.at[number - 1];
}

struct peer *peer_after(const struct node *node, uint16_t number)
{
    for (size_t i = number; i < node->peers.count; i++) {
        if (node->peers.at[i] != NULL) return node->peers.at[i];
    }
    return NULL;
}

void peers_flush(struct node *node, bool lazy_too)
{
    PEER_EACH (node, peer) {
        if (peer->addressed) wire_flush(&node->host, peer->number, lazy_too);
    }
}

void peers_free(struct node *node)
{
    for (size_t i = 0; i < node->peers.count; i++) {
        struct peer *peer = node->peers.at[i];
        if (peer == NULL) continue;
        for (int lane = 0; lane < NET_LANES; lane++)
            buffer_deinit(&peer->assembly[lane].body);
        buffer_deinit(&peer->acknowledged);
        buffer_deinit(&peer->question);
        free(peer->moves);
        free(peer->busy);
        free(peer);
    }
    free(node->peers.at);
}
