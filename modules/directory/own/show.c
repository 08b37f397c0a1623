#include <stdlib.h>

#include "base/check.h"
#include "modules/directory/own/internal.h"

/* What people want to know: how vertices and homes stand, and what has happened lately. */

void own_note_event(const struct step *step, enum own_event_kind kind, uint16_t to, uint64_t number)
{
    ASSERT(step->has_vertex); /* homes have no events */
    struct own *own = step->own;
    if (own->events == NULL) own->events = calloc(EVENTS, sizeof *own->events);
    if (own->events == NULL) return;
    own->events[own->event_count++ % EVENTS] =
        (struct noted_event){.object = own_object_hash(&step->object),
            .event = {.at_ms = node_now_ms(step->node),
                .kind = kind,
                .from = step->range,
                .to = to,
                .number = number}};
}

/* The newest of the object at this vertex, the oldest of them first. */
static void put_events(
    const struct own *own, uint16_t range, const struct own_object *object, struct buffer *reply)
{
    enum { SHOWN = 256 };
    const struct own_event *shown[SHOWN];
    uint64_t hash = own_object_hash(object), count = own->event_count;
    uint64_t kept = count < EVENTS ? count : EVENTS;
    ASSERT_IF(kept > 0, own->events != NULL);
    uint32_t found = 0;
    for (uint64_t i = count; i > count - kept && found < SHOWN; i--) {
        const struct noted_event *noted = &own->events[(i - 1) % EVENTS];
        if (noted->object == hash && noted->event.from == range) shown[found++] = &noted->event;
    }
    codec_put_u32(reply, found);
    while (found > 0)
        own_put_event(reply, shown[--found]);
}

struct search {
    const struct own *own;
    bool any; /* the walk has ended at one */
};

static bool find_held(void *ctx, struct bytes key, const struct value *value)
{
    struct search *search = ctx;
    struct own_glance glance;
    (void)key;
    search->any =
        own_get_glance(value->bytes, &glance) == OK && own_is_leased(search->own, &glance);
    return !search->any;
}

static enum err search_held(
    struct own *own, const struct own_object *object, struct node_execution *execution)
{
    enum { LOOKED_AT = 10000 };
    struct search search = {.own = own};
    struct node_position position = {.only_range = execution->range};
    if (object->tag.size > 0) position = node_position_behind(execution->range, object->tag);
    bool done = false;
    TRY(node_walk(own->node, NODE_PENDING, (uint16_t)(NODE_VERTEX_BUCKETS + object->bucket),
        &position, LOOKED_AT, &done, find_held, &search));
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u8(execution->reply, search.any);
    codec_put_u8(execution->reply, done);
    codec_put_text(execution->reply, bytes_of(position.key, position.key_size));
    return OK;
}

enum err own_show(struct own *own, enum own_ask what, const struct own_object *object,
    struct node_execution *execution)
{
    ASSERT(what >= OWN_SHOW);
    if (what == OWN_FIND_HELD) return search_held(own, object, execution);
    struct value value;
    bool home = what == OWN_SHOW_HOME;
    uint16_t bucket = (uint16_t)((home ? NODE_HOME_BUCKETS : NODE_VERTEX_BUCKETS) + object->bucket);
    enum err err =
        node_get_in(own->node, NODE_PENDING, execution->range, bucket, object->tag, &value);
    if (err != OK && err != ERR_NOT_FOUND) return err;
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_text(execution->reply, err == OK ? value.bytes : bytes_of("", 0));
    if (!home) put_events(own, execution->range, object, execution->reply);
    return OK;
}
