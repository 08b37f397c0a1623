#include <inttypes.h>
#include <stdio.h>

#include "base/json_writer.h"
#include "base/output.h"
#include "sim/sim_directory.h"

/* The dashboard goes through such a file as through the history of a key. */

static void put_machine(struct json_writer *json, const char *name, uint32_t vertex)
{
    char machine[16];
    snprintf(machine, sizeof machine, "v%" PRIu32, vertex);
    json_put_text(json, name, machine);
}

static void put_vertex(struct json_writer *json, const struct directory_vertex *vertex)
{
    json_begin_object(json, NULL);
    json_put_uint(json, "group", vertex->self);
    put_machine(json, "machine", vertex->self);
    json_put_text(json, "role", vertex->owns ? "owner" : "idle");
    json_put_uint(json, "link", vertex->parent);
    json_put_bool(json, "held", vertex->held);
    json_put_bool(json, "answered", true);
    json_put_uint(json, "waiting", 0);
    json_end(json);
}

static void put_event(struct json_writer *json, const struct sim_directory_event *event)
{
    json_begin_object(json, NULL);
    json_put_uint(json, "at_ms", event->at_ms);
    if (event->kind == SIM_ASKED) json_put_uint(json, "by", event->number);
    if (event->kind == SIM_GRANTED) {
        json_put_uint(json, "epoch", event->number);
        json_put_uint(json, "group", event->to);
        put_machine(json, "machine", event->to);
    } else {
        json_put_uint(json, "from", event->from);
        json_put_uint(json, "to", event->to);
    }
    json_end(json);
}

bool sim_directory_write_trace(
    const char *path, uint64_t seed, const struct sim_directory_result *result)
{
    static const char *const lists[] = {
        [SIM_ASKED] = "requests", [SIM_GRANTED] = "owners", [SIM_MOVED] = "moves"};
    const struct sim_directory_trace *trace = result->trace;
    const struct directory_vertex *owner = NULL;
    for (size_t i = 0; i < trace->vertices.count; i++) {
        if (trace->vertices.at[i].owns) owner = &trace->vertices.at[i];
    }
    char key[32];
    snprintf(key, sizeof key, "seed %" PRIu64, seed);
    struct buffer out = {0};
    struct json_writer json = json_begin_document(&out);
    json_put_text(&json, "key", key);
    json_put_text(&json, "bucket", "simulation");
    json_put_text(&json, "policy", directory_policy_name(trace->policy));
    json_put_text(&json, "state", "free");
    json_put_uint(&json, "epoch", 0);
    json_put_uint(&json, "ttl_ms", 0);
    if (owner != NULL) put_machine(&json, "owner", owner->self);
    if (owner == NULL) json_put_null(&json, "owner");
    json_begin_array(&json, "queue");
    json_end(&json);
    json_put_uint(&json, "repairs", result->repairs);
    json_put_bool(&json, "repairing", false);
    json_begin_array(&json, "vertices");
    for (size_t i = 0; i < trace->vertices.count; i++)
        put_vertex(&json, &trace->vertices.at[i]);
    json_end(&json);
    json_begin_object(&json, "history");
    for (int kind = SIM_ASKED; kind <= SIM_MOVED; kind++) {
        json_begin_array(&json, lists[kind]);
        for (size_t i = 0; i < trace->events.count; i++) {
            if ((int)trace->events.at[i].kind == kind) put_event(&json, &trace->events.at[i]);
        }
        json_end(&json);
    }
    json_end(&json);
    json_end_document(&json);
    return output_save(path, &out);
}
