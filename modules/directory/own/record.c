#include "modules/directory/own/record.h"

#include "base/check.h"

enum { RECORD_VERSION = 1 };
enum flag { FLAG_OWNS = 1, FLAG_HELD = 2, FLAG_WANTED = 4, FLAG_CLOSED = 8, FLAG_UNCLAIMED = 16 };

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
        (own_is_wanted(vertex) ? FLAG_WANTED : 0) | (core->closed ? FLAG_CLOSED : 0) |
        (vertex->unclaimed ? FLAG_UNCLAIMED : 0));
}

void own_put_vertex(struct buffer *out, const struct own_vertex *vertex)
{
    const struct directory_vertex *core = &vertex->core;
    ASSERT(core->turn_count <= DIRECTORY_TURNS_MAX);
    codec_put_u8(out, RECORD_VERSION);
    codec_put_u8(out, flags_of(vertex));
    codec_put_u64(out, core->fence);
    codec_put_u64(out, vertex->cluster);
    codec_put_u64(out, vertex->holder);
    codec_put_u64(out, (uint64_t)vertex->until_ms);
    codec_put_u8(out, core->phase);
    codec_put_u32(out, core->self);
    codec_put_u32(out, core->home);
    codec_put_u32(out, core->epoch);
    codec_put_u32(out, core->parent);
    codec_put_u32(out, core->sent_to);
    codec_put_u64(out, core->sent_fence);
    codec_put_u32(out, core->late);
    codec_put_u8(out, core->turn_count);
    for (uint32_t i = 0; i < core->turn_count; i++) {
        codec_put_u32(out, core->turns[i].clients);
        codec_put_u32(out, core->turns[i].next);
    }
    codec_put_u64(out, vertex->grants);
    codec_put_u64(out, vertex->moves);
    codec_put_u64(out, (uint64_t)vertex->look_ms);
    codec_put_u32(out, (uint32_t)vertex->waiters.count);
    for (size_t i = 0; i < vertex->waiters.count; i++) {
        codec_put_u64(out, vertex->waiters.at[i].id);
        codec_put_u64(out, (uint64_t)vertex->waiters.at[i].until_ms);
        codec_put_u32(out, vertex->waiters.at[i].ttl_ms);
    }
    codec_put_u32(out, vertex->name_count);
    codec_put_text(out, buffer_view(&vertex->names));
}

static void get_head(struct codec_reader *reader, struct own_glance *glance)
{
    if (codec_get_u8(reader) != RECORD_VERSION) reader->failed = true;
    uint8_t flags = codec_get_u8(reader);
    *glance = (struct own_glance){.owns = (flags & FLAG_OWNS) != 0,
        .held = (flags & FLAG_HELD) != 0,
        .unclaimed = (flags & FLAG_UNCLAIMED) != 0,
        .wanted = (flags & FLAG_WANTED) != 0,
        .closed = (flags & FLAG_CLOSED) != 0};
    glance->fence = codec_get_u64(reader);
    glance->cluster = codec_get_u64(reader);
    glance->holder = codec_get_u64(reader);
    glance->until_ms = (int64_t)codec_get_u64(reader);
}

enum err own_get_glance(struct bytes record, struct own_glance *glance_out)
{
    struct codec_reader reader = {.rest = record};
    get_head(&reader, glance_out);
    return reader.failed ? ERR_CORRUPT : OK;
}

enum err own_get_vertex(struct bytes record, struct own_vertex *vertex)
{
    struct codec_reader reader = {.rest = record};
    struct own_glance glance;
    struct directory_vertex *core = &vertex->core;
    get_head(&reader, &glance);
    *core = (struct directory_vertex){
        .fence = glance.fence, .owns = glance.owns, .held = glance.held, .closed = glance.closed};
    vertex->cluster = glance.cluster;
    vertex->holder = glance.holder;
    vertex->until_ms = glance.until_ms;
    vertex->unclaimed = glance.unclaimed;
    core->phase = codec_get_u8(&reader);
    core->self = codec_get_u32(&reader);
    core->home = codec_get_u32(&reader);
    core->epoch = codec_get_u32(&reader);
    core->parent = codec_get_u32(&reader);
    core->sent_to = codec_get_u32(&reader);
    core->sent_fence = codec_get_u64(&reader);
    core->late = codec_get_u32(&reader);
    core->turn_count = codec_get_u8(&reader);
    if (core->turn_count > DIRECTORY_TURNS_MAX) return ERR_CORRUPT;
    for (uint32_t i = 0; i < core->turn_count; i++) {
        core->turns[i].clients = codec_get_u32(&reader);
        core->turns[i].next = codec_get_u32(&reader);
    }
    vertex->grants = codec_get_u64(&reader);
    vertex->moves = codec_get_u64(&reader);
    vertex->look_ms = (int64_t)codec_get_u64(&reader);
    uint32_t waiters = codec_get_u32(&reader);
    vertex->waiters.count = 0;
    for (uint32_t i = 0; i < waiters && !reader.failed; i++) {
        struct own_waiter *waiter = ARRAY_ADD(&vertex->waiters);
        if (waiter == NULL) return ERR_NOMEM;
        waiter->id = codec_get_u64(&reader);
        waiter->until_ms = (int64_t)codec_get_u64(&reader);
        waiter->ttl_ms = codec_get_u32(&reader);
    }
    vertex->name_count = codec_get_u32(&reader);
    struct bytes names = codec_get_text(&reader);
    buffer_reset(&vertex->names, SIZE_MAX);
    TRY(buffer_append(&vertex->names, names.at, names.size));
    return codec_at_end(&reader) ? OK : ERR_CORRUPT;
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
    codec_put_u8(out, RECORD_VERSION);
    codec_put_u8(out, core->phase);
    codec_put_u8(out, core->hurries);
    codec_put_u8(out, core->retires);
    codec_put_u32(out, core->self);
    codec_put_u32(out, core->epoch);
    codec_put_u32(out, core->end);
    codec_put_u64(out, (uint64_t)home->repaired_ms);
    codec_put_u32(out, home->repairs);
    codec_put_u32(out, core->count);
    for (uint32_t i = 0; i < core->count; i++) {
        const struct directory_member *member = &core->members[i];
        uint32_t flags = (member->answered ? MEMBER_ANSWERED : 0u) |
            (member->asked ? MEMBER_ASKED : 0u) | (member->done ? MEMBER_DONE : 0u) |
            (member->queued ? MEMBER_QUEUED : 0u) | (member->retires ? MEMBER_RETIRES : 0u);
        codec_put_u32(out, member->vertex);
        codec_put_u8(out, member->role);
        codec_put_u8(out, (uint8_t)flags);
        codec_put_u32(out, member->next);
        codec_put_u32(out, member->sent_to);
        codec_put_u64(out, member->sent_fence);
    }
}

bool own_home_reserve(struct own_home *home)
{
    struct directory_home *core = &home->core;
    if (core->count == home->capacity)
        core->members = array_grow(core->members, &home->capacity, 1, sizeof *core->members);
    return core->count < home->capacity;
}

enum err own_get_home(struct bytes record, struct own_home *home)
{
    struct codec_reader reader = {.rest = record};
    struct directory_home *core = &home->core;
    if (codec_get_u8(&reader) != RECORD_VERSION) return ERR_CORRUPT;
    *core = (struct directory_home){.members = core->members};
    core->phase = codec_get_u8(&reader);
    core->hurries = codec_get_u8(&reader) != 0;
    core->retires = codec_get_u8(&reader) != 0;
    core->self = codec_get_u32(&reader);
    core->epoch = codec_get_u32(&reader);
    core->end = codec_get_u32(&reader);
    home->repaired_ms = (int64_t)codec_get_u64(&reader);
    home->repairs = codec_get_u32(&reader);
    uint32_t count = codec_get_u32(&reader);
    if (count > record.size) return ERR_CORRUPT;
    for (; core->count < count; core->count++) {
        if (!own_home_reserve(home)) return ERR_NOMEM;
        struct directory_member *member = &core->members[core->count];
        *member = (struct directory_member){.vertex = codec_get_u32(&reader)};
        member->role = codec_get_u8(&reader);
        uint8_t flags = codec_get_u8(&reader);
        member->answered = (flags & MEMBER_ANSWERED) != 0;
        member->asked = (flags & MEMBER_ASKED) != 0;
        member->done = (flags & MEMBER_DONE) != 0;
        member->queued = (flags & MEMBER_QUEUED) != 0;
        member->retires = (flags & MEMBER_RETIRES) != 0;
        member->next = codec_get_u32(&reader);
        member->sent_to = codec_get_u32(&reader);
        member->sent_fence = codec_get_u64(&reader);
    }
    return codec_at_end(&reader) ? OK : ERR_CORRUPT;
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
    codec_put_u8(out, core->type);
    codec_put_u8(out, core->role);
    codec_put_u8(out, core->retires);
    codec_put_u32(out, core->from);
    codec_put_u32(out, core->to);
    codec_put_u32(out, core->epoch);
    codec_put_u32(out, core->parent);
    codec_put_u32(out, core->next);
    codec_put_u32(out, core->sent_to);
    codec_put_u64(out, core->sent_fence);
    codec_put_u64(out, core->fence);
    codec_put_u8(out, core->count);
    for (uint32_t i = 0; i < core->count; i++)
        codec_put_u32(out, core->path[i]);
}

static void get_core(struct codec_reader *reader, struct directory_message *core)
{
    *core = (struct directory_message){.type = codec_get_u8(reader)};
    core->role = codec_get_u8(reader);
    core->retires = codec_get_u8(reader) != 0;
    core->from = codec_get_u32(reader);
    core->to = codec_get_u32(reader);
    core->epoch = codec_get_u32(reader);
    core->parent = codec_get_u32(reader);
    core->next = codec_get_u32(reader);
    core->sent_to = codec_get_u32(reader);
    core->sent_fence = codec_get_u64(reader);
    core->fence = codec_get_u64(reader);
    core->count = codec_get_u8(reader);
    bool known = core->type >= DIRECTORY_FIND && core->type <= DIRECTORY_DROP;
    bool of_nobody = core->type == DIRECTORY_FIND && core->count == 0;
    if (!known || of_nobody || core->count > DIRECTORY_PATH_MAX) {
        core->count = 0;
        reader->failed = true;
    }
    for (uint32_t i = 0; i < core->count; i++)
        core->path[i] = codec_get_u32(reader);
}

void own_put_message(struct buffer *out, const struct own_message *message)
{
    codec_put_u8(out, (uint8_t)message->kind);
    codec_put_u16(out, message->bucket);
    codec_put_text(out, message->tag);
    if (message->kind == OWN_MESSAGE_CORE) put_core(out, &message->core);
    if (message->kind == OWN_MESSAGE_VALUE) {
        codec_put_text(out, message->name);
        codec_put_u64(out, (uint64_t)message->expires_ms);
        codec_put_text(out, message->value);
    }
    /* there are collections only when all nodes look for the type */
    bool typed = message->type != TYPE_STRING;
    if (message->generation != 0 || typed) codec_put_u32(out, message->generation);
    if (typed) codec_put_u8(out, message->type);
}

enum err own_get_message(struct bytes record, struct own_message *message_out)
{
    struct codec_reader reader = {.rest = record};
    *message_out = (struct own_message){.kind = (enum own_message_kind)codec_get_u8(&reader)};
    message_out->bucket = codec_get_u16(&reader);
    message_out->tag = codec_get_text(&reader);
    if (message_out->kind == OWN_MESSAGE_CORE) get_core(&reader, &message_out->core);
    if (message_out->kind == OWN_MESSAGE_VALUE) {
        message_out->name = codec_get_text(&reader);
        message_out->expires_ms = (int64_t)codec_get_u64(&reader);
        message_out->value = codec_get_text(&reader);
    }
    if (!codec_at_end(&reader)) message_out->generation = codec_get_u32(&reader);
    if (!codec_at_end(&reader)) message_out->type = codec_get_u8(&reader);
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
    codec_put_u64(out, (uint64_t)event->at_ms);
    codec_put_u8(out, (uint8_t)event->kind);
    codec_put_u16(out, event->from);
    codec_put_u16(out, event->to);
    codec_put_u64(out, event->number);
}

void own_get_event(struct codec_reader *reader, struct own_event *event_out)
{
    event_out->at_ms = (int64_t)codec_get_u64(reader);
    event_out->kind = (enum own_event_kind)codec_get_u8(reader);
    event_out->from = codec_get_u16(reader);
    event_out->to = codec_get_u16(reader);
    event_out->number = codec_get_u64(reader);
}
