#include <stdio.h>

#include "server/http/internal.h"

/* GET /route/{key}: which way the key's requests take from this node. */

enum { WAY_MS = 1000 }; /* then what is known is told */

/* Writes the number of hops, null if the path is not known to its end, and the path. */
static void put_way(struct json_writer *json, const struct node *node, const char *hops_name,
    const char *path_name, const struct node_path *path, bool known)
{
    json_put_uint_or_null(json, hops_name, known, path->count - 1);
    json_begin_array(json, path_name);
    for (uint32_t i = 0; i < path->count; i++)
        report_node_name(json, NULL, node, path->at[i]);
    json_end(json);
}

static void put_route(struct json_writer *json, const struct node *node, struct bytes key,
    const struct node_route *route)
{
    struct node_range range;
    char identifier[17];
    node_range_status(node, route->range, &range);
    snprintf(identifier, sizeof identifier, "%016llx", (unsigned long long)route->identifier);
    bool led = route->leader != 0, ring = led && route->ring_known;
    json_put_string(json, "key", key);
    json_put_text(json, "identifier", identifier);
    json_put_uint(json, "slot", route->slot);
    json_put_uint(json, "range", route->range);
    if (led) report_node_name(json, "leader", node, route->leader);
    if (!led) json_put_null(json, "leader");
    json_begin_array(json, "replicas");
    for (uint32_t i = 0; i < range.replica_count; i++)
        report_node_name(json, NULL, node, range.replicas[i].number);
    json_end(json);
    json_put_text(json, "routing", route->chord ? "chord" : "map");
    put_way(json, node, "hops", "path", route->chord ? &route->ring : &route->map,
        route->chord ? ring : led);
    put_way(json, node, "map_hops", "map_path", &route->map, led);
    put_way(json, node, "chord_hops", "chord_path", &route->ring, ring);
}

void request_tell_way(struct request *request)
{
    struct node *node = request->http->server->node;
    struct bytes key = bytes_of(request->key, request->key_size);
    struct node_route route;
    if (!request_has_bucket(request, NULL)) return;
    bool late = request_is_older(request, WAY_MS);
    if (node_route(node, request->bucket, key, &route) || late) {
        struct json_writer json = json_begin_document(&request->value);
        put_route(&json, node, key, &route);
        request_end_json(request, &json);
    } else {
        request_defer(request);
    }
}
