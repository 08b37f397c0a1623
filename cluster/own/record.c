#include "cluster/own/record.h"

#include <stdlib.h>

#include "base/check.h"

enum { RECORD_VERSION = 1 };
enum flag { FLAG_OWNS = 1, FLAG_HELD = 2, FLAG_WANTED = 4, FLAG_CLOSED = 8 };

bool own_is_wanted(const struct own_vertex *vertex)
{
    const struct directory_vertex *core = &vertex->core;
    bool next = core->turn_count > 0 && core->turns[0].next != 0;
    return next || core->turn_count > 1 || vertex->waiters.count > 0;
}

static uint8_t flags_of(const struct own_vertex *vertex)
{
    const struct directory_vertex *core = &vertex->core;
    return (uint8_t)((core->owns ? FLAG_OWNS : 0) | (core->held ? FLAG_HELD : 0) |
        (own_is_wanted(vertex) ? FLAG_WANTED : 0) | (core->closed ? FLAG_CLOSED : 0));
}

void own_put_vertex(struct buffer *out, const struct own_vertex *vertex)
{
    const struct directory_vertex *core = &vertex->core;
    ASSERT(core->turn_count <= DIRECTORY_TURNS_MAX);
    forward_put_u8(out, RECORD_VERSION);
    forward_put_u8(out, flags_of(vertex));
    forward_put_u64(out, core->fence);
    forward_put_u64(out, vertex->cluster);
    forward_put_u64(out, vertex->holder);
    forward_put_u64(out, (uint64_t)vertex->until_ms);
    forward_put_u8(out, core->phase);
    forward_put_u32(out, core->self);
    forward_put_u32(out, core->home);
    forward_put_u32(out, core->epoch);
    forward_put_u32(out, core->parent);
    forward_put_u32(out, core->sent_to);
    forward_put_u64(out, core->sent_fence);
    forward_put_u32(out, core->late);
    forward_put_u8(out, core->turn_count);
    for (uint32_t i = 0; i < core->turn_count; i++) {
        forward_put_u32(out, core->turns[i].clients);
        forward_put_u32(out, core->turns[i].next);
    }
    forward_put_u64(out, vertex->grants);
    forward_put_u64(out, vertex->moves);
    forward_put_u64(out, (uint64_t)vertex->look_ms);
    forward_put_u32(out, (uint32_t)vertex->waiters.count);
    for (size_t i = 0; i < vertex->waiters.count; i++) {
        forward_put_u64(out, vertex->waiters.at[i].id);
        forward_put_u64(out, (uint64_t)vertex->waiters.at[i].until_ms);
        forward_put_u32(out, vertex->waiters.at[i].ttl_ms);
    }
    forward_put_u32(out, vertex->name_count);
    forward_put_text(out, buffer_view(&vertex->names));
}

static void get_head(struct forward_reader *reader, struct own_glance *glance)
{
    if (forward_get_u8(reader) != RECORD_VERSION) reader->failed = true;
    uint8_t flags = forward_get_u8(reader);
    *glance = (struct own_glance){.owns = (flags & FLAG_OWNS) != 0,
        .held = (flags & FLAG_HELD) != 0,
        .wanted = (flags & FLAG_WANTED) != 0,
        .closed = (flags & FLAG_CLOSED) != 0};
    glance->fence = forward_get_u64(reader);
    glance->cluster = forward_get_u64(reader);
    glance->holder = forward_get_u64(reader);
    glance->until_ms = (int64_t)forward_get_u64(reader);
}

enum err own_get_glance(struct bytes record, struct own_glance *glance_out)
{
    struct forward_reader reader = {.rest = record};
    get_head(&reader, glance_out);
    return reader.failed ? ERR_CORRUPT : OK;
}

enum err own_get_vertex(struct bytes record, struct own_vertex *vertex)
{
    struct forward_reader reader = {.rest = record};
    struct own_glance glance;
    struct directory_vertex *core = &vertex->core;
    get_head(&reader, &glance);
    *core = (struct directory_vertex){
        .fence = glance.fence, .owns = glance.owns, .held = glance.held, .closed = glance.closed};
    vertex->cluster = glance.cluster;
    vertex->holder = glance.holder;
    vertex->until_ms = glance.until_ms;
    core->phase = forward_get_u8(&reader);
    core->self = forward_get_u32(&reader);
    core->home = forward_get_u32(&reader);
    core->epoch = forward_get_u32(&reader);
    core->parent = forward_get_u32(&reader);
    core->sent_to = forward_get_u32(&reader);
    core->sent_fence = forward_get_u64(&reader);
    core->late = forward_get_u32(&reader);
    core->turn_count = forward_get_u8(&reader);
    if (core->turn_count > DIRECTORY_TURNS_MAX) return ERR_CORRUPT;
    for (uint32_t i = 0; i < core->turn_count; i++) {
        core->turns[i].clients = forward_get_u32(&reader);
        core->turns[i].next = forward_get_u32(&reader);
    }
    vertex->grants = forward_get_u64(&reader);
    vertex->moves = forward_get_u64(&reader);
    vertex->look_ms = (int64_t)forward_get_u64(&reader);
    uint32_t waiters = forward_get_u32(&reader);
    vertex->waiters.count = 0;
    for (uint32_t i = 0; i < waiters && !reader.failed; i++) {
        struct own_waiter *waiter = ARRAY_ADD(&vertex->waiters);
        if (waiter == NULL) return ERR_NOMEM;
        waiter->id = forward_get_u64(&reader);
        waiter->until_ms = (int64_t)forward_get_u64(&reader);
        waiter->ttl_ms = forward_get_u32(&reader);
    }
    vertex->name_count = forward_get_u32(&reader);
    struct bytes names = forward_get_text(&reader);
    buffer_reset(&vertex->names, SIZE_MAX);
    TRY(buffer_append(&vertex->names, names.at, names.size));
    return forward_at_end(&reader) ? OK : ERR_CORRUPT;
}

/* ---- homes ---- */

enum member_flag {
    MEMBER_ANSWERED = 1,
    MEMBER_ASKED = 2,
    MEMBER_DONE = 4,
    MEMBER_QUEUED = 8,
    MEMBER_RETIRES = 16,
};

void own_put_home(struct buffer *out, const struct own_home *home)
{
    const struct directory_home *core = &home->core;
    ASSERT(core->count <= home->capacity);
    forward_put_u8(out, RECORD_VERSION);
    forward_put_u8(out, core->phase);
    forward_put_u8(out, core->hurries);
    forward_put_u8(out, core->retires);
    forward_put_u32(out, core->self);
    forward_put_u32(out, core->epoch);
    forward_put_u32(out, core->end);
    forward_put_u64(out, (uint64_t)home->repaired_ms);
    forward_put_u32(out, home->repairs);
    forward_put_u32(out, core->count);
    for (uint32_t i = 0; i < core->count; i++) {
        const struct directory_member *member = &core->members[i];
        uint32_t flags = (member->answered ? MEMBER_ANSWERED : 0u) |
            (member->asked ? MEMBER_ASKED : 0u) | (member->done ? MEMBER_DONE : 0u) |
            (member->queued ? MEMBER_QUEUED : 0u) | (member->retires ? MEMBER_RETIRES : 0u);
        forward_put_u32(out, member->vertex);
        forward_put_u8(out, member->role);
        forward_put_u8(out, (uint8_t)flags);
        forward_put_u32(out, member->next);
        forward_put_u32(out, member->sent_to);
        forward_put_u64(out, member->sent_fence);
    }
}

static bool reserve(struct own_home *home, uint32_t count)
{
    if (count <= home->capacity) return true;
    uint32_t capacity = count < 4 ? 4 : 2 * count;
    struct directory_member *members = realloc(home->members, capacity * sizeof *members);
    if (members == NULL) return false;
    home->core.members = home->members = members;
    home->capacity = capacity;
    return true;
}

bool own_home_reserve(struct own_home *home)
{
    ASSERT(home->core.members == home->members);
    return reserve(home, home->core.count + 1);
}

enum err own_get_home(struct bytes record, struct own_home *home)
{
    struct forward_reader reader = {.rest = record};
    struct directory_home *core = &home->core;
    if (forward_get_u8(&reader) != RECORD_VERSION) return ERR_CORRUPT;
    *core = (struct directory_home){.members = home->members};
    core->phase = forward_get_u8(&reader);
    core->hurries = forward_get_u8(&reader) != 0;
    core->retires = forward_get_u8(&reader) != 0;
    core->self = forward_get_u32(&reader);
    core->epoch = forward_get_u32(&reader);
    core->end = forward_get_u32(&reader);
    home->repaired_ms = (int64_t)forward_get_u64(&reader);
    home->repairs = forward_get_u32(&reader);
    uint32_t count = forward_get_u32(&reader);
    if (count > record.size) return ERR_CORRUPT;
    if (!reserve(home, count)) return ERR_NOMEM;
    for (; core->count < count; core->count++) {
        struct directory_member *member = &core->members[core->count];
        *member = (struct directory_member){.vertex = forward_get_u32(&reader)};
        member->role = forward_get_u8(&reader);
        uint8_t flags = forward_get_u8(&reader);
        member->answered = (flags & MEMBER_ANSWERED) != 0;
        member->asked = (flags & MEMBER_ASKED) != 0;
        member->done = (flags & MEMBER_DONE) != 0;
        member->queued = (flags & MEMBER_QUEUED) != 0;
        member->retires = (flags & MEMBER_RETIRES) != 0;
        member->next = forward_get_u32(&reader);
        member->sent_to = forward_get_u32(&reader);
        member->sent_fence = forward_get_u64(&reader);
    }
    return forward_at_end(&reader) ? OK : ERR_CORRUPT;
}

/* ---- messages ---- */

struct bytes own_lane_key(
    uint8_t at[OWN_LANE_KEY_SIZE], enum own_lane_key kind, uint16_t other, uint64_t number)
{
    ASSERT_IF(kind != OWN_LANE_MESSAGE, number == 0); /* the key would not have it */
    at[0] = (uint8_t)kind;
    store_u16_be(at + 1, other);
    store_u64_be(at + 3, number);
    return bytes_of(at, kind == OWN_LANE_MESSAGE ? OWN_LANE_KEY_SIZE : 3);
}

enum own_lane_key own_lane_key_kind(struct bytes key, uint16_t *other_out, uint64_t *number_out)
{
    bool message = key.size == OWN_LANE_KEY_SIZE && key.at[0] == OWN_LANE_MESSAGE;
    if (!message && key.size != 3) return (enum own_lane_key)0;
    *other_out = load_u16_be(key.at + 1);
    *number_out = message ? load_u64_be(key.at + 3) : 0;
    return (enum own_lane_key)key.at[0];
}

static void put_core(struct buffer *out, const struct directory_message *core)
{
    forward_put_u8(out, core->type);
    forward_put_u8(out, core->role);
    forward_put_u8(out, core->retires);
    forward_put_u32(out, core->from);
    forward_put_u32(out, core->to);
    forward_put_u32(out, core->epoch);
    forward_put_u32(out, core->parent);
    forward_put_u32(out, core->next);
    forward_put_u32(out, core->sent_to);
    forward_put_u64(out, core->sent_fence);
    forward_put_u64(out, core->fence);
    forward_put_u8(out, core->count);
    for (uint32_t i = 0; i < core->count; i++)
        forward_put_u32(out, core->path[i]);
}

static void get_core(struct forward_reader *reader, struct directory_message *core)
{
    *core = (struct directory_message){.type = forward_get_u8(reader)};
    core->role = forward_get_u8(reader);
    core->retires = forward_get_u8(reader) != 0;
    core->from = forward_get_u32(reader);
    core->to = forward_get_u32(reader);
    core->epoch = forward_get_u32(reader);
    core->parent = forward_get_u32(reader);
    core->next = forward_get_u32(reader);
    core->sent_to = forward_get_u32(reader);
    core->sent_fence = forward_get_u64(reader);
    core->fence = forward_get_u64(reader);
    core->count = forward_get_u8(reader);
    bool known = core->type >= DIRECTORY_FIND && core->type <= DIRECTORY_DROP;
    bool of_nobody = core->type == DIRECTORY_FIND && core->count == 0;
    if (!known || of_nobody || core->count > DIRECTORY_PATH_MAX) {
        core->count = 0;
        reader->failed = true;
    }
    for (uint32_t i = 0; i < core->count; i++)
        core->path[i] = forward_get_u32(reader);
}

void own_put_message(struct buffer *out, const struct own_message *message)
{
    forward_put_u8(out, (uint8_t)message->kind);
    forward_put_u16(out, message->bucket);
    forward_put_text(out, message->tag);
    if (message->kind == OWN_MESSAGE_CORE) put_core(out, &message->core);
    if (message->kind == OWN_MESSAGE_VALUE) {
        forward_put_text(out, message->name);
        forward_put_u64(out, (uint64_t)message->expires_ms);
        forward_put_text(out, message->value);
    }
    /* there are collections only when all nodes look for the type */
    bool typed = message->type != TYPE_STRING;
    if (message->generation != 0 || typed) forward_put_u32(out, message->generation);
    if (typed) forward_put_u8(out, message->type);
}

enum err own_get_message(struct bytes record, struct own_message *message_out)
{
    struct forward_reader reader = {.rest = record};
    *message_out = (struct own_message){.kind = (enum own_message_kind)forward_get_u8(&reader)};
    message_out->bucket = forward_get_u16(&reader);
    message_out->tag = forward_get_text(&reader);
    if (message_out->kind == OWN_MESSAGE_CORE) get_core(&reader, &message_out->core);
    if (message_out->kind == OWN_MESSAGE_VALUE) {
        message_out->name = forward_get_text(&reader);
        message_out->expires_ms = (int64_t)forward_get_u64(&reader);
        message_out->value = forward_get_text(&reader);
    }
    if (!forward_at_end(&reader)) message_out->generation = forward_get_u32(&reader);
    if (!forward_at_end(&reader)) message_out->type = forward_get_u8(&reader);
    if (message_out->type != TYPE_STRING && !type_is_collection(message_out->type))
        return ERR_CORRUPT;
    bool known = message_out->kind >= OWN_MESSAGE_CORE && message_out->kind <= OWN_MESSAGE_RETIRE;
    bool fits = message_out->tag.size <= KEY_SIZE_SHORT &&
        message_out->name.size <= KEY_SIZE_SHORT && message_out->value.size <= VALUE_SIZE_MAX &&
        message_out->bucket < NODE_BUCKETS_MAX;
    return known && fits && !reader.failed ? OK : ERR_CORRUPT;
}

/* ---- events ---- */

void own_put_event(struct buffer *out, const struct own_event *event)
{
    forward_put_u64(out, (uint64_t)event->at_ms);
    forward_put_u8(out, (uint8_t)event->kind);
    forward_put_u16(out, event->from);
    forward_put_u16(out, event->to);
    forward_put_u64(out, event->number);
}

void own_get_event(struct forward_reader *reader, struct own_event *event_out)
{
    event_out->at_ms = (int64_t)forward_get_u64(reader);
    event_out->kind = (enum own_event_kind)forward_get_u8(reader);
    event_out->from = forward_get_u16(reader);
    event_out->to = forward_get_u16(reader);
    event_out->number = forward_get_u64(reader);
}
