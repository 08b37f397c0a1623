#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/txn/txn.h"
#include "modules/directory/own/internal.h"

/* A step of the trees: something happens to an object at a range, and what follows from it is stored and sent in the
 * same transaction. Messages to other ranges go into the channel; those from the range to itself are taken at once. */

enum {
    COMMANDS_MS = 100, /* whoever has the right for commands that are gone gives it up then */
    UNCLAIMED_MS = 2000, /* a right that its client has not heard of is kept for so long */
    PATIENCE_MS = 1000, /* a repair waits so long for those who do not answer */
    REPAIR_PAUSE_MS = 3000, /* no other repair begins before */
    UNUSED_MS = 10 * 1000, /* a key without a value that nobody has used for so long is forgotten */
    SPARE_MS = 3000, /* so long before they are given up those who wait are looked for */
    ASKED_FOR = 4096,
};

/* ---- records ---- */

static uint16_t vertex_bucket(const struct step *step)
{
    return (uint16_t)(NODE_VERTEX_BUCKETS + step->object.bucket);
}

static uint16_t home_bucket(const struct step *step)
{
    return (uint16_t)(NODE_HOME_BUCKETS + step->object.bucket);
}

void step_fail(struct step *step, enum err err)
{
    if (step->err == OK) step->err = err;
}

void step_put(struct step *step, uint16_t bucket, struct bytes key, const struct value *value)
{
    if (step->err == OK && !node_put_value(step->node, step->range, bucket, key, value))
        step->err = ERR_NOMEM;
}

static enum err get(
    const struct step *step, uint16_t bucket, struct bytes key, struct value *value_out)
{
    return node_get_in(step->node, NODE_PENDING, step->range, bucket, key, value_out);
}

static void remove_key(struct step *step, uint16_t bucket, struct bytes key)
{
    if (!node_delete_in(step->node, step->range, bucket, key)) step_fail(step, ERR_NOMEM);
}

static void clear_vertex(struct own_vertex *vertex)
{
    vertex->holder = vertex->grants = vertex->moves = 0;
    vertex->until_ms = vertex->look_ms = 0;
    vertex->unclaimed = false;
    vertex->waiters.count = 0;
    vertex->name_count = 0;
    buffer_reset(&vertex->names, SIZE_MAX);
}

struct own_vertex *step_vertex(struct step *step)
{
    struct own_vertex *vertex = &step->vertex;
    if (step->has_vertex) return vertex;
    step->wrote_vertex = false;
    struct value value;
    enum err err = get(step, vertex_bucket(step), step->object.tag, &value);
    step->stored = err == OK;
    if (err == OK) err = own_get_vertex(value.bytes, vertex);
    if (err == OK && vertex->cluster != step->own->cluster) vertex->until_ms = 0;
    if (err == ERR_NOT_FOUND) {
        uint32_t home = HOME_BIT | node_range_of(step->node, NODE_SPREAD, step->object.tag);
        clear_vertex(vertex);
        directory_vertex_init(&vertex->core, step->range, home);
        err = OK;
    }
    step_fail(step, err);
    step->has_vertex = err == OK;
    return step->has_vertex ? vertex : NULL;
}

static struct own_home *home_of(struct step *step)
{
    struct own_home *home = &step->home;
    if (step->has_home) return home;
    step->wrote_home = false;
    struct value value;
    enum err err = get(step, home_bucket(step), step->object.tag, &value);
    step->home_stored = err == OK;
    if (err == OK) err = own_get_home(value.bytes, home);
    if (err == ERR_NOT_FOUND) {
        /* seconds: there are fewer repairs */
        uint32_t epoch = (uint32_t)(node_now_ms(step->node) / 1000);
        directory_home_init(&home->core, HOME_BIT | step->range, epoch, home->core.members);
        home->repaired_ms = home->repairs = 0;
        err = OK;
    }
    step_fail(step, err);
    step->has_home = err == OK;
    return step->has_home ? home : NULL;
}

static int64_t later_end(struct step *step, struct bytes name, int64_t end_ms)
{
    struct value value;
    enum err err = get(step, step->object.bucket, name, &value);
    if (err == ERR_NOT_FOUND) return end_ms;
    if (err != OK || value.expires_ms == 0) return INT64_MAX;
    return value.expires_ms > end_ms ? value.expires_ms : end_ms;
}

/* When the last of the object's values here expires; INT64_MAX: never; 0: there is none. */
static int64_t values_end_ms(struct step *step)
{
    ASSERT(step->has_vertex);
    int64_t end_ms = later_end(step, step->object.tag, 0);
    struct codec_reader names = {.rest = buffer_view(&step->vertex.names)};
    for (uint32_t i = 0; i < step->vertex.name_count && end_ms < INT64_MAX; i++)
        end_ms = later_end(step, codec_get_text(&names), end_ms);
    return end_ms;
}

/* The right is here, and nobody waits for it; a client may have it. */
static bool is_calm(const struct own_vertex *vertex)
{
    return vertex->core.owns && !own_is_wanted(vertex);
}

/* When it is worth a look whether a key without a value is still needed. */
static int64_t unused_ms(const struct step *step)
{
    const struct own_vertex *vertex = &step->vertex;
    ASSERT(is_calm(vertex)); /* a key that is wanted is not forgotten */
    int64_t now_ms = node_now_ms(step->node);
    bool leased = vertex->core.held && vertex->holder != OWN_COMMANDS;
    return (leased && vertex->until_ms > now_ms ? vertex->until_ms : now_ms) + UNUSED_MS;
}

/* When the range's leader has to look at the vertex again, whatever happens; 0: never. */
static int64_t vertex_due_ms(const struct step *step)
{
    const struct own_vertex *vertex = &step->vertex;
    if (is_calm(vertex)) return vertex->look_ms;
    int64_t now_ms = node_now_ms(step->node);
    int64_t due_ms = vertex->core.held ? vertex->until_ms : 0;
    for (size_t i = 0; i < vertex->waiters.count; i++) {
        int64_t until_ms = vertex->waiters.at[i].until_ms;
        if (until_ms - SPARE_MS > now_ms) until_ms -= SPARE_MS;
        if (due_ms == 0 || until_ms < due_ms) due_ms = until_ms;
    }
    return due_ms;
}

static void put_record(struct step *step, uint16_t bucket, int64_t due_ms)
{
    ASSERT(step->record.size > 0 || step->record.failed);
    struct value old, record = {.bytes = buffer_view(&step->record), .expires_ms = due_ms};
    bool same = get(step, bucket, step->object.tag, &old) == OK && old.expires_ms == due_ms &&
        bytes_equal(old.bytes, record.bytes);
    if (same) return;
    if (step->record.failed) step_fail(step, ERR_NOMEM);
    step_put(step, bucket, step->object.tag, &record);
}

static void store_vertex(struct step *step)
{
    struct own_vertex *vertex = &step->vertex;
    if (vertex->core.phase == DIRECTORY_OUT) {
        if (step->stored) remove_key(step, vertex_bucket(step), step->object.tag);
        return;
    }
    if (is_calm(vertex) && vertex->look_ms == 0 && values_end_ms(step) == 0)
        vertex->look_ms = unused_ms(step);
    buffer_reset(&step->record, SIZE_MAX);
    own_put_vertex(&step->record, vertex);
    put_record(step, vertex_bucket(step), vertex_due_ms(step));
}

static void store_home(struct step *step)
{
    const struct directory_home *core = &step->home.core;
    if (core->count == 0) {
        if (step->home_stored) remove_key(step, home_bucket(step), step->object.tag);
        return;
    }
    bool waits = core->phase == DIRECTORY_FREEZING && !core->hurries;
    buffer_reset(&step->record, SIZE_MAX);
    own_put_home(&step->record, &step->home);
    put_record(step, home_bucket(step), waits ? step->home.repaired_ms + PATIENCE_MS : 0);
}

/* Writes down what has become of the object. */
static void store(struct step *step)
{
    if (step->has_vertex && step->err == OK) store_vertex(step);
    if (step->has_home && step->err == OK) store_home(step);
    if (step->has_vertex) step->wrote_vertex = step->err == OK;
    if (step->has_home) step->wrote_home = step->err == OK;
    step->has_vertex = step->has_home = false;
}

/* ---- values ---- */

/* Sends a value ahead of the token, if the key is there. */
static void send_value(struct step *step, uint16_t to, struct bytes name)
{
    struct value value;
    uint16_t bucket = step->object.bucket;
    enum err err = get(step, bucket, name, &value);
    if (err == ERR_NOT_FOUND) return;
    if (err == OK && value.bytes.size > ASKED_FOR) err = node_admit(step->node, value.bytes.size);
    step_fail(step, err);
    if (err != OK) return;
    channel_send(step, to,
        &(struct own_message){.kind = OWN_MESSAGE_VALUE,
            .bucket = bucket,
            .tag = step->object.tag,
            .name = name,
            .value = value.bytes,
            .expires_ms = value.expires_ms,
            .type = value.flags});
    remove_key(step, bucket, name);
}

static void send_values(struct step *step, uint16_t to)
{
    struct own_vertex *vertex = &step->vertex;
    ASSERT(step->has_vertex && !vertex->core.owns); /* values leave with the right */
    send_value(step, to, step->object.tag);
    struct codec_reader names = {.rest = buffer_view(&vertex->names)};
    for (uint32_t i = 0; i < vertex->name_count && step->err == OK; i++)
        send_value(step, to, codec_get_text(&names));
    vertex->name_count = 0;
    buffer_reset(&vertex->names, SIZE_MAX);
    vertex->moves++;
}

static bool has_name(const struct own_vertex *vertex, struct bytes key)
{
    struct codec_reader names = {.rest = buffer_view(&vertex->names)};
    for (uint32_t i = 0; i < vertex->name_count; i++) {
        if (bytes_equal(codec_get_text(&names), key)) return true;
    }
    return false;
}

/* The key will move with the others of its object. */
static void note_name(struct step *step, struct bytes key)
{
    struct own_vertex *vertex = &step->vertex;
    ASSERT(step->has_vertex);
    if (bytes_equal(key, step->object.tag) || has_name(vertex, key)) return;
    codec_put_text(&vertex->names, key);
    vertex->name_count++;
    if (vertex->names.failed) step_fail(step, ERR_NOMEM);
}

/* Of keys that are gone. */
static void forget_names(struct step *step)
{
    struct own_vertex *vertex = &step->vertex;
    struct codec_reader names = {.rest = buffer_view(&vertex->names)};
    uint32_t count = vertex->name_count;
    vertex->name_count = 0;
    buffer_reset(&step->message, SIZE_MAX);
    for (uint32_t i = 0; i < count; i++) {
        struct bytes name = codec_get_text(&names);
        if (later_end(step, name, 0) == 0) continue;
        codec_put_text(&step->message, name);
        vertex->name_count++;
    }
    struct bytes left = buffer_view(&step->message);
    buffer_reset(&vertex->names, SIZE_MAX);
    if (step->message.failed || buffer_append(&vertex->names, left.at, left.size) != OK)
        step_fail(step, ERR_NOMEM);
}

/* Returns the step, made ready for a transaction in the range, which somebody else may have begun. */
static struct step *step_of(struct own *own, uint16_t range)
{
    struct step *step = &own->step;
    ASSERT(!step->has_vertex && !step->has_home); /* one step at a time */
    step->range = range;
    step->err = OK;
    step->here.count = 0;
    return step;
}

enum err own_note_key(
    struct own *own, uint16_t range, const struct own_object *object, struct bytes key)
{
    struct step *step = step_of(own, range);
    step_turn_to(step, object);
    if (step_vertex(step) == NULL) return step->err;
    bool known = has_name(&step->vertex, key);
    if (!known && step->vertex.name_count >= OWN_KEYS_MAX) forget_names(step);
    if (!known && step->vertex.name_count >= OWN_KEYS_MAX) step_fail(step, ERR_FULL);
    if (!known && step->err == OK) note_name(step, key);
    if (!known) store(step);
    step->has_vertex = false;
    return step->err;
}

enum err own_note_end(
    struct own *own, uint16_t range, const struct own_object *object, int64_t expires_ms)
{
    struct step *step = step_of(own, range);
    step_turn_to(step, object);
    struct own_vertex *vertex = step_vertex(step);
    if (vertex == NULL) return step->err;
    int64_t now_ms = node_now_ms(own->node);
    int64_t look_ms = (expires_ms > now_ms ? expires_ms : now_ms) + UNUSED_MS;
    /* looking too early does no harm, and most often it is planned already */
    if (vertex->look_ms == 0 || look_ms < vertex->look_ms) {
        vertex->look_ms = look_ms;
        store(step);
    }
    step->has_vertex = false;
    return step->err;
}

static void take_value(struct step *step, const struct own_message *message)
{
    struct value value = {
        .bytes = message->value, .expires_ms = message->expires_ms, .flags = message->type};
    if (step_vertex(step) == NULL) return;
    if (value.bytes.size > ASKED_FOR) step_fail(step, node_admit(step->node, value.bytes.size));
    step_put(step, message->bucket, message->name, &value);
    note_name(step, message->name);
}

/* ---- the core's wishes ---- */

static void on_send(void *ctx, const struct directory_message *message)
{
    struct step *step = ctx;
    ASSERT(
        step->has_vertex || step->has_home); /* the state that has sent it will be stored with it */
    uint16_t to = (uint16_t)message->to;
    if (to == step->range) {
        struct directory_message *place = RING_ADD(&step->here);
        if (place == NULL)
            step_fail(step, ERR_NOMEM);
        else
            *place = *message;
        return;
    }
    if (message->type == DIRECTORY_TOKEN) send_values(step, to);
    if (message->type == DIRECTORY_FIND)
        own_note_event(step, OWN_EVENT_ASKED, to, message->path[0]);
    if (message->type == DIRECTORY_TOKEN) own_note_event(step, OWN_EVENT_MOVED, to, message->fence);
    channel_send(step, to,
        &(struct own_message){.kind = OWN_MESSAGE_CORE,
            .bucket = step->object.bucket,
            .tag = step->object.tag,
            .core = *message});
}

static void wake(struct step *step, uint64_t awaits)
{
    uint64_t *place = ARRAY_ADD(&step->wakes);
    if (place != NULL) *place = awaits; /* without memory it comes again when it is late */
}

static void remove_waiter(struct own_vertex *vertex, size_t place)
{
    ASSERT(place < vertex->waiters.count);
    memmove(vertex->waiters.at + place, vertex->waiters.at + place + 1,
        (--vertex->waiters.count - place) * sizeof *vertex->waiters.at);
}

/* The waiter's node cannot ask again, or hear of a grant, before a long command has ended. */
static bool is_delayed(const struct step *step, uint64_t id)
{
    return id != OWN_COMMANDS && node_was_delayed_by(step->node, (uint16_t)id);
}

static void on_granted(void *ctx, uint32_t number, uint64_t fence)
{
    struct step *step = ctx;
    struct own_vertex *vertex = &step->vertex;
    ASSERT(vertex->waiters.count > 0);
    ASSERT(vertex->core.owns && vertex->core.held && vertex->core.fence == fence);
    if (vertex->waiters.at[0].id != OWN_COMMANDS)
        own_note_event(step, OWN_EVENT_GRANTED, (uint16_t)number, fence);
    struct own_waiter first = vertex->waiters.at[0];
    remove_waiter(vertex, 0);
    vertex->cluster = step->own->cluster;
    vertex->holder = first.id;
    /* if it does not ask at this moment it may be gone; when it asks again it gets all of its time */
    bool asks = node_awaited(step->node, own_awaits(step->range, &step->object) + first.id);
    vertex->unclaimed = first.id != OWN_COMMANDS && (!asks || is_delayed(step, first.id));
    uint32_t ttl_ms = vertex->unclaimed && first.ttl_ms > UNCLAIMED_MS ? UNCLAIMED_MS : first.ttl_ms;
    vertex->until_ms = node_now_ms(step->node) + ttl_ms;
    vertex->grants += first.id != OWN_COMMANDS;
    wake(step, own_awaits(step->range, &step->object) + first.id);
}

static uint64_t fence_now(struct step *step)
{
    uint64_t lead = 0;
    step_fail(
        step, channel_get_number(step->node, step->range, bytes_of_text(OWN_LEAD_KEY), &lead));
    return own_fence_at(node_now_ms(step->node)) + lead;
}

static struct directory_settings settings_of(struct step *step)
{
    const struct bucket_settings *bucket = node_bucket_settings(step->node, step->object.bucket);
    return (struct directory_settings){.policy = (enum directory_policy)bucket->policy,
        .fence_least = fence_now(step),
        .ctx = step,
        .cost = near_cost,
        .hub_cost = near_hub_cost};
}

/* ---- what time has ended ---- */

static bool has_lapsed(const struct step *step)
{
    const struct own_vertex *vertex = &step->vertex;
    ASSERT(vertex->core.held); /* else `holder` is who had it last */
    if (vertex->holder == OWN_COMMANDS)
        return !node_awaited(step->node, own_awaits(step->range, &step->object));
    return vertex->until_ms <= node_now_ms(step->node);
}

static void leave(struct own_vertex *vertex, size_t place)
{
    directory_leave(&vertex->core, (uint32_t)place);
    remove_waiter(vertex, place);
}

/* Who waits at this moment is believed again. All at once: each change writes the whole record. */
static void look_for_waiters(struct step *step)
{
    struct own_vertex *vertex = &step->vertex;
    uint64_t awaits = own_awaits(step->range, &step->object);
    for (size_t i = 0; i < vertex->waiters.count; i++) {
        struct own_waiter *waiter = &vertex->waiters.at[i];
        if (node_awaited(step->node, awaits + waiter->id) || is_delayed(step, waiter->id))
            waiter->until_ms = node_now_ms(step->node) + WAITS_MS;
    }
}

static bool is_nearly_over(const struct step *step, const struct own_waiter *waiter)
{
    return waiter->until_ms - node_now_ms(step->node) <= SPARE_MS;
}

static void lapse(struct step *step)
{
    struct own_vertex *vertex = &step->vertex;
    ASSERT(step->has_vertex);
    int64_t now_ms = node_now_ms(step->node);
    bool look = false;
    for (size_t i = 0; i < vertex->waiters.count && !look; i++)
        look = is_nearly_over(step, &vertex->waiters.at[i]);
    if (look) look_for_waiters(step);
    for (size_t i = vertex->waiters.count; i-- > 0;) {
        if (vertex->waiters.at[i].until_ms <= now_ms) leave(vertex, i);
    }
    if (vertex->core.held && vertex->unclaimed && is_delayed(step, vertex->holder))
        vertex->until_ms = now_ms + UNCLAIMED_MS;
    struct directory_settings settings = settings_of(step);
    while (vertex->core.held && has_lapsed(step))
        directory_release(&vertex->core, &settings, &step->out);
    /* commands that are still at it */
    if (vertex->core.held && vertex->holder == OWN_COMMANDS && vertex->until_ms <= now_ms)
        vertex->until_ms = now_ms + COMMANDS_MS;
}

/* ---- homes ---- */

static void home_repair(struct step *step)
{
    struct own_home *home = home_of(step);
    int64_t now_ms = node_now_ms(step->node);
    if (home == NULL || now_ms - home->repaired_ms < REPAIR_PAUSE_MS) return;
    home->repaired_ms = now_ms;
    home->repairs++;
    directory_home_repair(&home->core, &step->out);
}

/* Whether anybody needs the key any more is asked of all. Fences go by the time then: it must have caught up. */
static void home_retire(struct step *step)
{
    struct own_home *home = home_of(step);
    if (home == NULL || home->core.phase != DIRECTORY_ACTIVE) return;
    home->repaired_ms = node_now_ms(step->node);
    directory_home_retire(&home->core, &step->out);
}

struct found_names {
    struct step *step;
    bool any;
};

static bool find_name(void *ctx, struct bytes key, const struct value *value)
{
    struct found_names *found = ctx;
    (void)value;
    found->any = true;
    if (!found->step->has_vertex) return false; /* that there is one is all that matters */
    note_name(found->step, key);
    return found->step->err == OK;
}

/* Values of the object in its home range, although nobody has the right yet: a restore has put them there. */
static bool find_restored(struct step *step)
{
    struct value value;
    uint8_t at[KEY_SIZE_SHORT + 2];
    struct bytes tag = step->object.tag;
    struct found_names found = {.step = step};
    enum err err = get(step, step->object.bucket, tag, &value);
    found.any = err != ERR_NOT_FOUND;
    if (tag.size + 2 > KEY_SIZE_SHORT) return found.any;
    at[0] = '{';
    if (tag.size > 0) memcpy(at + 1, tag.at, tag.size);
    at[tag.size + 1] = '}';
    bool more;
    err = node_page(step->node, step->range, step->object.bucket, bytes_of(at, tag.size + 2),
        (struct bytes){0}, UINT64_MAX, &more, find_name, &found);
    step_fail(step, err);
    return found.any;
}

/* One that cannot be would stop the leader, and the next, for as long as it is sent. */
static bool is_expected(
    bool expected, const struct step *step, const struct directory_message *message)
{
    if (!expected)
        log_error(
            "an invalid message about a key's ownership was ignored; please report this as a bug",
            "range=%u from_vertex=%u type=%u", step->range, message->from, message->type);
    return expected;
}

/* The first vertex has the right at once, unless there are values already: then it is the home's own. */
static void home_join(struct step *step, const struct directory_message *join)
{
    struct own_home *home = home_of(step);
    if (home == NULL) return;
    bool restored = home->core.count == 0 && join->from != step->range && find_restored(step);
    if (!own_home_reserve(home)) step_fail(step, ERR_NOMEM);
    if (step->err != OK) return;
    ASSERT(home->core.count < home->capacity);
    if (restored) directory_home_add(&home->core, step->range, &step->out);
    if (!own_home_reserve(home)) step_fail(step, ERR_NOMEM);
    if (step->err == OK) directory_home_step(&home->core, join, &step->out);
}

static void home_take(struct step *step, const struct directory_message *message)
{
    if (message->type == DIRECTORY_JOIN) {
        home_join(step, message);
        return;
    }
    struct own_home *home = home_of(step);
    if (home != NULL && is_expected(directory_home_expects(&home->core, message), step, message))
        directory_home_step(&home->core, message, &step->out);
}

/* ---- steps ---- */

static void vertex_take(struct step *step, const struct directory_message *message)
{
    struct own_vertex *vertex = step_vertex(step);
    if (vertex == NULL) return;
    struct directory_settings settings = settings_of(step);
    bool first = message->type == DIRECTORY_ATTACH && message->parent == step->range;
    settings.needed =
        message->type == DIRECTORY_FREEZE && message->retires && values_end_ms(step) != 0;
    if (first && vertex->core.home == (HOME_BIT | step->range)) (void)find_restored(step);
    if (is_expected(directory_expects(&vertex->core, message), step, message))
        directory_step(&vertex->core, &settings, message, &step->out);
    lapse(step);
}

static void take(struct step *step, const struct directory_message *message)
{
    if ((message->to & HOME_BIT) != 0)
        home_take(step, message);
    else
        vertex_take(step, message);
}

/* Until nothing follows any more. */
static void settle(struct step *step)
{
    while (step->here.count > 0 && step->err == OK) {
        struct directory_message message = *RING_FIRST(&step->here);
        RING_DROP(&step->here);
        take(step, &message);
    }
}

void step_take(struct step *step, const struct own_message *message)
{
    if (message->kind == OWN_MESSAGE_VALUE)
        take_value(step, message);
    else if (message->kind == OWN_MESSAGE_SUSPECT)
        home_repair(step);
    else if (message->kind == OWN_MESSAGE_RETIRE)
        home_retire(step);
    else
        take(step, &message->core);
    settle(step);
}

void step_tell_home(struct step *step, uint16_t home, enum own_message_kind kind)
{
    ASSERT(kind == OWN_MESSAGE_SUSPECT || kind == OWN_MESSAGE_RETIRE);
    struct own_message message = {
        .kind = kind, .bucket = step->object.bucket, .tag = step->object.tag};
    if (home == step->range)
        step_take(step, &message);
    else
        channel_send(step, home, &message);
}

void step_home_due(struct step *step)
{
    struct own_home *home = home_of(step);
    if (home != NULL && home->core.phase == DIRECTORY_FREEZING)
        directory_home_hurry(&home->core, &step->out);
    settle(step);
}

void step_ask(struct step *step, const struct own_waiter *waiter)
{
    struct own_vertex *vertex = step_vertex(step);
    if (vertex == NULL) return;
    lapse(step);
    for (size_t i = 0; i < vertex->waiters.count; i++) {
        struct own_waiter *known = &vertex->waiters.at[i];
        if (known->id != waiter->id) continue;
        if (is_nearly_over(step, known)) known->until_ms = waiter->until_ms;
        known->ttl_ms = waiter->ttl_ms;
        return;
    }
    if (vertex->core.held && vertex->holder == waiter->id) return;
    struct own_waiter *place = ARRAY_ADD(&vertex->waiters);
    if (place == NULL) {
        step_fail(step, ERR_NOMEM);
        return;
    }
    *place = *waiter;
    struct directory_settings settings = settings_of(step);
    directory_ask(&vertex->core, &settings, &step->out);
    lapse(step);
    settle(step);
}

void step_leave(struct step *step, uint64_t id)
{
    struct own_vertex *vertex = step_vertex(step);
    for (size_t i = 0; vertex != NULL && i < vertex->waiters.count; i++) {
        if (vertex->waiters.at[i].id != id) continue;
        leave(vertex, i);
        break;
    }
    if (vertex != NULL) lapse(step);
    settle(step);
}

/* The vertex has not been used for a while. */
static void look_whether_needed(struct step *step)
{
    struct own_vertex *vertex = &step->vertex;
    ASSERT(is_calm(vertex) && !vertex->core.held);
    int64_t now_ms = node_now_ms(step->node), end_ms = values_end_ms(step);
    vertex->look_ms = end_ms == INT64_MAX ? 0 : (end_ms > now_ms ? end_ms : now_ms) + UNUSED_MS;
    if (end_ms != 0 || vertex->core.fence > fence_now(step)) return;
    step_tell_home(step, (uint16_t)vertex->core.home, OWN_MESSAGE_RETIRE);
}

void step_due(struct step *step)
{
    struct own_vertex *vertex = step_vertex(step);
    if (vertex == NULL) return;
    lapse(step);
    bool looks =
        is_calm(vertex) && vertex->look_ms != 0 && vertex->look_ms <= node_now_ms(step->node);
    if (looks && vertex->core.held)
        vertex->look_ms = unused_ms(step);
    else if (looks)
        look_whether_needed(step);
    settle(step);
}

void step_release(struct step *step)
{
    struct own_vertex *vertex = step_vertex(step);
    if (vertex == NULL) return;
    struct directory_settings settings = settings_of(step);
    if (vertex->core.held) directory_release(&vertex->core, &settings, &step->out);
    lapse(step);
    settle(step);
}

enum err step_begin(struct own *own, uint16_t range, size_t size, struct step **step_out)
{
    if (!node_serves(own->node, range)) return ERR_AGAIN; /* since a moment ago */
    TRY(node_admit(own->node, size + ASKED_FOR));
    own_serve(own, range);
    struct step *step = step_of(own, range);
    step->ends.count = step->wakes.count = 0;
    node_txn_begin(own->node);
    *step_out = step;
    return OK;
}

void step_turn_to(struct step *step, const struct own_object *object)
{
    store(step);
    step->object = *object;
}

enum err step_end(struct step *step, ticket_t *ticket_out)
{
    struct own *own = step->own;
    store(step);
    if (step->err != OK) {
        node_txn_abort(own->node);
        return step->err;
    }
    ticket_t ticket = node_txn_commit(own->node);
    if (ticket_out != NULL) *ticket_out = ticket;
    for (size_t i = 0; i < step->ends.count; i++)
        channel_note(own, step->range, &step->ends.at[i]);
    for (size_t i = 0; i < step->wakes.count; i++)
        node_wake(own->node, step->wakes.at[i]);
    return OK;
}

void step_init(struct step *step, struct own *own)
{
    *step = (struct step){.own = own,
        .node = own->node,
        .out = {.ctx = step, .send = on_send, .granted = on_granted, .entrance = near_entrance}};
}

void step_free(struct step *step)
{
    ASSERT(!step->has_vertex && !step->has_home); /* no change is lost */
    free(step->vertex.waiters.at);
    buffer_deinit(&step->vertex.names);
    free(step->home.core.members);
    free(step->here.at);
    free(step->ends.at);
    free(step->wakes.at);
    buffer_deinit(&step->record);
    buffer_deinit(&step->message);
}
