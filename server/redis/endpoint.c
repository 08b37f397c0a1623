#include "server/redis/endpoint.h"

#include <stdio.h>
#include <stdlib.h>

bool endpoint_split(const char *address, struct endpoint *out)
{
    const char *colon = strrchr(address, ':');
    if (colon == NULL) return false;
    size_t size = (size_t)(colon - address);
    bool bracket = size >= 2 && address[0] == '[';
    if (bracket) size -= 2;
    if (size >= sizeof out->host) return false;
    memcpy(out->host, address + bracket, size);
    out->host[size] = '\0';
    out->port = (unsigned)strtoul(colon + 1, NULL, 10);
    return true;
}

bool endpoint_find(
    const struct session *session, const char *resp, const char *peer, struct endpoint *out)
{
    struct endpoint other;
    if (!endpoint_split(resp, out)) return false;
    if (strcmp(out->host, "0.0.0.0") != 0 && strcmp(out->host, "::") != 0) return true;
    bool local = !endpoint_split(peer, &other) || strcmp(other.host, "::1") == 0 ||
        strncmp(other.host, "127.", 4) == 0;
    if (local && !endpoint_split(session->local_address, &other)) return false;
    memcpy(out->host, other.host, sizeof out->host);
    return true;
}

void endpoint_id(const struct node *node, uint16_t number, char id_out[NODE_ID_SIZE + 1])
{
    snprintf(id_out, NODE_ID_SIZE + 1, "%08x%s", (unsigned)number, node_cluster_id(node));
}
