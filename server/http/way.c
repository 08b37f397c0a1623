#include <stdio.h>

#include "server/http/internal.h"

/* GET /route/{key}: which way the key's requests take from this node. */

enum { WAY_MS = 1000 }; /* then what is known is told */

static void put_name(struct buffer *out, const struct node *node, uint16_t number)
{
    char text[16];
    const char *name = node_member_name(node, number);
    snprintf(text, sizeof text, "#%u", (unsigned)number);
    (void)!json_quote(out, bytes_of_text(name == NULL ? text : name)); /* out->failed */
}

static void put_path(struct buffer *out, const struct node *node, const struct node_path *path)
{
    buffer_printf(out, "[");
    for (uint32_t i = 0; i < path->count; i++) {
        if (i > 0) buffer_printf(out, ",");
        put_name(out, node, path->at[i]);
    }
    buffer_printf(out, "]");
}

/* `"hops":N,"path":[...]`; null if it is not known to the end. */
static void put_way(struct buffer *out, const struct node *node, const char *prefix,
    const struct node_path *path, bool known)
{
    buffer_printf(out, ",\"%shops\":", prefix);
    if (known)
        buffer_printf(out, "%u", path->count - 1);
    else
        buffer_printf(out, "null");
    buffer_printf(out, ",\"%spath\":", prefix);
    put_path(out, node, path);
}

static void put_route(
    struct buffer *out, const struct node *node, struct bytes key, const struct node_route *route)
{
    struct node_range range;
    node_range_status(node, route->range, &range);
    bool led = route->leader != 0;
    buffer_printf(out, "{\"key\":");
    (void)!json_quote(out, key); /* out->failed */
    buffer_printf(out, ",\"identifier\":\"%016llx\",\"slot\":%u,\"range\":%u,\"leader\":",
        (unsigned long long)route->identifier, route->slot, route->range);
    if (led)
        put_name(out, node, route->leader);
    else
        buffer_printf(out, "null");
    buffer_printf(out, ",\"replicas\":[");
    for (uint32_t i = 0; i < range.replica_count; i++) {
        if (i > 0) buffer_printf(out, ",");
        put_name(out, node, range.replicas[i].number);
    }
    buffer_printf(out, "],\"routing\":\"%s\"", route->chord ? "chord" : "map");
    bool ring = led && route->ring_known;
    put_way(out, node, "", route->chord ? &route->ring : &route->map, route->chord ? ring : led);
    put_way(out, node, "map_", &route->map, led);
    put_way(out, node, "chord_", &route->ring, ring);
    buffer_printf(out, "}\n");
}

void request_tell_way(struct request *request)
{
    struct node *node = request->http->server->node;
    struct bytes key = bytes_of(request->key, request->key_size);
    struct node_route route;
    if (!request_has_bucket(request, NULL)) return;
    bool late = request_is_older(request, WAY_MS);
    if (node_route(node, request->bucket, key, &route) || late) {
        put_route(&request->value, node, key, &route);
        request->outcome = outcome_page(request);
    } else {
        request_defer(request);
    }
}
