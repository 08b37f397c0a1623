#include "modules/directory/own/own.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/membership/membership.h"
#include "modules/directory/own/internal.h"

/* ---- objects, vertices and epochs ---- */

bool own_object_of(uint16_t bucket, struct bytes key, struct own_object *object_out)
{
    *object_out = (struct own_object){.bucket = bucket, .tag = bytes_hash_tag(key)};
    return object_out->tag.at == key.at || object_out->tag.at == key.at + 1;
}

/* The ranges that this node shall lead, anew whenever the placement has changed. */
static void look_for_vertices(struct own *own)
{
    uint64_t version = node_placement_version(own->node);
    if (own->vertices_as_of == version + 1) return;
    own->vertices_as_of = version + 1;
    own->vertex_count = 0;
    for (uint32_t range = 1; range <= node_ranges(own->node); range++) {
        if (node_preferred_leader(own->node, (uint16_t)range) == node_number(own->node))
            own->vertices[own->vertex_count++] = (uint16_t)range;
    }
}

/* The home itself, if this node shall lead it: then a new key costs one transaction. Else the one of this node's ranges
 * that hashes best with the object: so every object has another, and a range that comes or goes changes it for few. */
uint16_t own_vertex_of(struct own *own, const struct own_object *object)
{
    uint16_t home = node_range_of(own->node, NODE_SPREAD, object->tag);
    if (node_preferred_leader(own->node, home) == node_number(own->node)) return home;
    look_for_vertices(own);
    ASSERT(own->vertex_count <= node_ranges(own->node));
    uint16_t best = 0;
    uint64_t most = 0, hash = hash64(object->bucket, object->tag);
    for (uint32_t i = 0; i < own->vertex_count; i++) {
        uint64_t rank = (hash ^ own->vertices[i]) * UINT64_C(0x9e3779b97f4a7c15);
        rank ^= rank >> 32;
        rank *= UINT64_C(0xd6e8feb86659fd93);
        if (best != 0 && rank <= most) continue;
        best = own->vertices[i];
        most = rank;
    }
    return best != 0 ? best : home;
}

/* fence * ranges + range - 1 */
uint64_t own_epoch(const struct node *node, uint16_t range, uint64_t fence)
{
    return fence * node_ranges(node) + range - 1;
}

enum err own_raise_epochs(struct own *own, uint16_t range, uint64_t epoch)
{
    uint64_t fence = epoch / node_ranges(own->node) + 1, now = own_fence_at(node_now_ms(own->node));
    uint64_t lead;
    TRY(channel_get_number(own->node, range, bytes_of_text(OWN_LEAD_KEY), &lead));
    if (fence <= now + lead) return OK;
    return channel_put_number(own->node, range, bytes_of_text(OWN_LEAD_KEY), fence - now);
}

uint16_t own_epoch_range(const struct node *node, uint64_t epoch)
{
    if (epoch < node_ranges(node)) return 0;
    return (uint16_t)(epoch % node_ranges(node) + 1);
}

bool own_is_known(const struct own *own, const struct own_object *object)
{
    struct value value;
    uint16_t home = (uint16_t)(NODE_HOME_BUCKETS + object->bucket);
    uint16_t range = node_range_of(own->node, NODE_SPREAD, object->tag);
    return node_get_in(own->node, NODE_PENDING, range, home, object->tag, &value) != ERR_NOT_FOUND;
}

uint64_t own_object_hash(const struct own_object *object)
{
    return hash64(UINT64_C(0x4f574e) + object->bucket, object->tag) | 1;
}

uint64_t own_awaits(uint16_t range, const struct own_object *object)
{
    return own_object_hash(object) ^ (uint64_t)range << 48;
}

/* ---- what the vertex is ---- */

enum err own_glance(const struct own *own, enum node_view view, uint16_t range,
    const struct own_object *object, struct own_glance *glance_out)
{
    struct value value;
    uint16_t bucket = (uint16_t)(NODE_VERTEX_BUCKETS + object->bucket);
    TRY(node_get_in(own->node, view, range, bucket, object->tag, &value));
    return own_get_glance(value.bytes, glance_out);
}

bool own_is_leased(const struct own *own, const struct own_glance *glance)
{
    return glance->owns && glance->held && glance->holder != OWN_COMMANDS &&
        glance->cluster == own->cluster && glance->until_ms > node_now_ms(own->node);
}

enum own_state own_look(struct own *own, enum node_view view, uint16_t range,
    const struct own_object *object, uint64_t epoch)
{
    struct own_glance glance;
    enum err err = own_glance(own, view, range, object, &glance);
    if (err == ERR_NOT_FOUND) return epoch != 0 ? OWN_FENCED : OWN_NEW;
    if (err != OK) return OWN_UNREADABLE;
    if (epoch != 0) {
        bool present = own_epoch(own->node, range, glance.fence) == epoch;
        return present && own_is_leased(own, &glance) ? OWN_HERE : OWN_FENCED;
    }
    /* a lease that is over is ended by a step, which may have to hand the right on */
    bool free = !glance.held || glance.holder == OWN_COMMANDS;
    return glance.owns && free && !glance.closed ? OWN_HERE : OWN_AWAY;
}

enum err own_want(struct own *own, uint16_t range, const struct own_object *object)
{
    struct step *step;
    TRY(step_begin(own, range, 0, &step));
    step_turn_to(step, object);
    step_ask(step,
        &(struct own_waiter){
            .id = OWN_COMMANDS, .until_ms = node_now_ms(own->node) + WAITS_MS, .ttl_ms = 100});
    return step_end(step, NULL);
}

void own_used(struct own *own, uint16_t range, const struct own_object *object)
{
    struct own_glance glance;
    struct step *step;
    if (node_awaited(own->node, own_awaits(range, object)) ||
        own_glance(own, NODE_PENDING, range, object, &glance) != OK)
        return;
    if (!glance.held || glance.holder != OWN_COMMANDS || !glance.wanted) return;
    if (step_begin(own, range, 0, &step) != OK) return; /* it lapses in a moment */
    step_turn_to(step, object);
    step_release(step);
    (void)!step_end(step, NULL);
}

void own_due(struct own *own, uint16_t range, uint16_t bucket, struct bytes key)
{
    struct step *step;
    bool home = stored_decode(bucket).kind == NODE_HOME_BUCKETS;
    struct own_object object = {.bucket = stored_decode(bucket).owner, .tag = key};
    const struct bucket_settings *settings = node_bucket_settings(own->node, object.bucket);
    if (settings == NULL || settings->mode != BUCKET_DIRECTORY) return;
    struct value value;
    if (node_get_in(own->node, NODE_PENDING, range, bucket, key, &value) == ERR_NOT_FOUND)
        return; /* it is of an older bucket that had the number */
    if (step_begin(own, range, 0, &step) != OK) return; /* it is told again */
    step_turn_to(step, &object);
    if (home)
        step_home_due(step);
    else
        step_due(step);
    (void)!step_end(step, NULL);
}

/* ---- what other nodes ask ---- */

void own_put_ask(struct buffer *body, enum own_ask what, const struct own_object *object)
{
    ASSERT(what >= OWN_ACQUIRE && what <= OWN_FIND_HELD);
    forward_put_head(body, FORWARD_OWN);
    codec_put_u8(body, (uint8_t)what);
    codec_put_u16(body, object->bucket);
    codec_put_text(body, object->tag);
}

struct asked {
    enum own_ask what;
    struct own_object object;
    uint64_t id; /* or epoch */
    uint32_t ttl_ms;
};

static void answer(
    struct node_execution *execution, enum own_result result, uint64_t epoch, int64_t left_ms)
{
    ASSERT_IF(result == OWN_WAITS, (execution->late || execution->again) && epoch == 0);
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u8(execution->reply, (uint8_t)result);
    codec_put_u64(execution->reply, epoch);
    codec_put_u64(execution->reply, left_ms < 0 ? 0 : (uint64_t)left_ms);
}

/* Whether the client has the right, and until when. */
static bool has(const struct own *own, const struct own_vertex *vertex, uint64_t id)
{
    return vertex->core.held && vertex->holder == id && vertex->until_ms > node_now_ms(own->node);
}

/* False: it waits, and is to be asked again when there is news. */
static bool change(
    struct own *own, struct step *step, const struct asked *asked, struct node_execution *execution)
{
    ASSERT(step->range == execution->range);
    ASSERT(asked->what < OWN_CHECK); /* these need no transaction */
    int64_t now_ms = node_now_ms(own->node);
    struct own_vertex *vertex = step_vertex(step);
    if (vertex == NULL) return true;
    if (asked->what == OWN_ACQUIRE)
        step_ask(step,
            &(struct own_waiter){
                .id = asked->id, .until_ms = now_ms + WAITS_MS, .ttl_ms = asked->ttl_ms});
    if (asked->what == OWN_GIVE_UP) step_leave(step, asked->id);
    if (asked->what == OWN_GIVE_UP && vertex->unclaimed && has(own, vertex, asked->id))
        step_release(step);
    uint64_t epoch = own_epoch(own->node, execution->range, vertex->core.fence);
    if (asked->what == OWN_ACQUIRE || asked->what == OWN_GIVE_UP) {
        /* it has heard of its right only now: see step.c, UNCLAIMED_MS */
        bool claims = asked->what == OWN_ACQUIRE && has(own, vertex, asked->id);
        if (claims) vertex->until_ms = now_ms + asked->ttl_ms;
        if (claims) vertex->unclaimed = false;
        if (has(own, vertex, asked->id))
            answer(execution, OWN_GRANTED, epoch, vertex->until_ms - now_ms);
        else if (asked->what == OWN_GIVE_UP || execution->late)
            answer(execution, asked->what == OWN_GIVE_UP ? OWN_NOT_HELD : OWN_WAITS, 0, 0);
        else
            return false;
        return true;
    }
    bool valid =
        vertex->holder != OWN_COMMANDS && has(own, vertex, vertex->holder) && epoch == asked->id;
    if (valid && asked->what == OWN_RENEW) vertex->until_ms = now_ms + asked->ttl_ms;
    int64_t left_ms = vertex->until_ms - now_ms;
    if (valid && asked->what == OWN_RELEASE) step_release(step);
    answer(
        execution, valid ? OWN_GRANTED : OWN_NOT_HELD, valid ? asked->id : 0, valid ? left_ms : 0);
    return true;
}

/* Who waits looks whether it has the right by now. */
static bool look_again(struct own *own, const struct asked *asked, struct node_execution *execution)
{
    struct own_glance glance = {0};
    enum err err = own_glance(own, NODE_PENDING, execution->range, &asked->object, &glance);
    int64_t left_ms = glance.until_ms - node_now_ms(own->node);
    bool granted = err == OK && own_is_leased(own, &glance) && glance.holder == asked->id;
    if (granted && !glance.unclaimed)
        answer(
            execution, OWN_GRANTED, own_epoch(own->node, execution->range, glance.fence), left_ms);
    else if (granted || execution->late)
        answer(execution, OWN_WAITS, 0, 0);
    else
        execution->awaits = own_awaits(execution->range, &asked->object) + asked->id;
    return granted || execution->late;
}

static bool run_change(struct own *own, const struct asked *asked, struct node_execution *execution)
{
    if (execution->again && asked->what == OWN_ACQUIRE) return look_again(own, asked, execution);
    struct step *step;
    enum err err = step_begin(own, execution->range, 0, &step);
    bool done = true;
    if (err == OK) {
        step_turn_to(step, &asked->object);
        done = change(own, step, asked, execution);
        err = step_end(step, &execution->ticket);
    }
    if (err == ERR_AGAIN) return false;
    if (err != OK) {
        forward_put_failure(
            execution->reply, err == ERR_FULL ? ANSWER_NO_ROOM : ANSWER_FAILED, err_text(err));
        return true;
    }
    execution->awaits = own_awaits(execution->range, &asked->object) + asked->id;
    return done;
}

static void check(struct own *own, const struct asked *asked, struct node_execution *execution)
{
    enum own_state state = own_look(own, NODE_PENDING, execution->range, &asked->object, asked->id);
    answer(execution, state == OWN_HERE ? OWN_GRANTED : OWN_NOT_HELD, asked->id, 0);
}

bool own_execute(struct own *own, struct codec_reader *reader, struct node_execution *execution)
{
    struct asked asked = {.what = (enum own_ask)codec_get_u8(reader)};
    asked.object.bucket = codec_get_u16(reader);
    asked.object.tag = codec_get_text(reader);
    enum node_bucket_state state =
        node_bucket_state(own->node, asked.object.bucket, execution->generation);
    if (!reader->failed && state == NODE_BUCKET_UNHEARD) return false;
    const struct bucket_settings *settings = reader->failed || state == NODE_BUCKET_GONE
        ? NULL
        : node_bucket_settings(own->node, asked.object.bucket);
    bool known = settings != NULL && settings->mode == BUCKET_DIRECTORY, done = true;
    if (asked.what < OWN_SHOW) asked.id = codec_get_u64(reader);
    if (asked.what == OWN_ACQUIRE || asked.what == OWN_RENEW) asked.ttl_ms = codec_get_u32(reader);
    enum err err = OK;
    if (!known || reader->failed || asked.object.tag.size > KEY_SIZE_SHORT)
        forward_put_failure(execution->reply, ANSWER_WRONG, "the bucket is not of mode directory");
    else if (asked.what >= OWN_SHOW)
        err = own_show(own, asked.what, &asked.object, execution);
    else if (asked.what == OWN_CHECK)
        check(own, &asked, execution);
    else
        done = run_change(own, &asked, execution);
    if (err != OK) forward_put_failure(execution->reply, ANSWER_DAMAGED, err_text(err));
    if (done && execution->ticket == 0)
        execution->ticket = node_read_ticket(own->node, execution->range, NODE_PENDING);
    return done;
}

/* ---- turns ---- */

void own_serve(struct own *own, uint16_t range)
{
    if (own->terms[range] != 0) return;
    struct node_range status;
    node_range_status(own->node, range, &status);
    own->terms[range] = status.term;
    channel_begin(own, range);
}

static bool has_directories(const struct own *own)
{
    for (uint32_t id = NODE_BUCKETS_NUMBERED; id < node_bucket_count(own->node); id++) {
        if (node_bucket_settings(own->node, (uint16_t)id)->mode == BUCKET_DIRECTORY) return true;
    }
    return false;
}

/* Which ranges are served here, and since when. */
static void look_at_ranges(struct own *own)
{
    for (uint32_t i = 1; i <= node_ranges(own->node); i++) {
        uint16_t range = (uint16_t)i;
        struct node_range status;
        bool serves = node_serves(own->node, range);
        if (serves) node_range_status(own->node, range, &status);
        if (own->terms[range] != 0 && (!serves || status.term != own->terms[range])) {
            own->terms[range] = 0;
            channel_end(own, range);
        }
        if (serves) own_serve(own, range);
    }
}

void own_turn(struct own *own, uint64_t now_ns)
{
    enum { LOOK_MS = 50 };
    ASSERT(now_ns >= own->now_ns);
    own->now_ns = now_ns;
    if (now_ns - own->looked_ns >= LOOK_MS * UINT64_C(1000000)) {
        own->looked_ns = now_ns;
        if (own->lanes.count > 0 || has_directories(own)) look_at_ranges(own);
    }
    if (own->lanes.count > 0) channel_turn(own);
}

struct own *own_new(struct node *node)
{
    struct own *own = calloc(1, sizeof *own);
    if (own == NULL) return NULL;
    own->node = node;
    step_init(&own->step, own);
    own->cluster = hash64(0, bytes_of_text(node_cluster_id(node)));
    own->terms = calloc(node_ranges(node) + 1u, sizeof *own->terms);
    own->vertices = calloc(node_ranges(node) + 1u, sizeof *own->vertices);
    if (own->terms != NULL && own->vertices != NULL) return own;
    own_free(own);
    return NULL;
}

void own_free(struct own *own)
{
    if (own == NULL) return;
    channel_free(own);
    step_free(&own->step);
    free(own->events);
    free(own->terms);
    free(own->vertices);
    free(own);
}
