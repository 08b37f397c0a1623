#include "modules/directory/own_view.h"

#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/membership/membership.h"

struct own_view_request {
    struct op_host *host;
    own_viewed *done;
    void *ctx;
    struct rpc home;
    uint32_t running;
    struct own_view view;
    uint8_t tag[KEY_SIZE_SHORT];
};

const char *own_tree_name(uint32_t tree)
{
    static const char *const names[] = {"zonestar", "star", "attach3", "mst"};
    return tree < sizeof names / sizeof *names ? names[tree] : NULL;
}

const char *own_view_machine(const struct node *node, uint16_t range)
{
    uint16_t machine = node_preferred_leader(node, range);
    if (machine == 0 || !node_reaches(node, machine)) machine = node_range_leader(node, range);
    return machine == 0 ? NULL : node_member_name(node, machine);
}

uint32_t own_view_missing(
    const struct own_view *view, const struct node *node, uint16_t *out, uint32_t max)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < view->count && view->owner == NULL; i++) {
        struct node_range range;
        if (view->vertices[i].answered) continue;
        node_range_status(node, view->vertices[i].range, &range);
        for (uint32_t r = 0; r < range.replica_count && count < max; r++) {
            uint16_t number = range.replicas[r].number;
            if (!node_reaches(node, number) && !array_has_u16(out, count, number))
                out[count++] = number;
        }
    }
    return count;
}

const char *own_view_state(const struct own_view *view)
{
    if (view->count == 0) return "unused";
    if (view->epoch != 0) return "held";
    if (view->owner != NULL) return "free";
    for (uint32_t i = 0; i < view->count; i++) {
        if (!view->vertices[i].answered) return "unavailable";
    }
    return "moving";
}

/* ---- what the answers say together ---- */

static int by_time(const void *a, const void *b)
{
    const struct own_event *first = a, *second = b;
    if (first->at_ms != second->at_ms) return first->at_ms < second->at_ms ? -1 : 1;
    return first->number < second->number ? -1 : first->number > second->number;
}

static struct own_view_vertex *vertex_of(const struct own_view *view, uint32_t range)
{
    for (uint32_t i = 0; i < view->count; i++) {
        if (view->vertices[i].range == range) return &view->vertices[i];
    }
    return NULL;
}

/* Follows the turns from the owner on. */
static void line_up(struct own_view *view)
{
    struct own_view_vertex *vertex = view->owner;
    while (vertex != NULL && vertex->answered && vertex->turns_listed < vertex->core.turn_count) {
        const struct directory_turn *turn = &vertex->core.turns[vertex->turns_listed++];
        for (uint32_t i = 0; i < turn->clients; i++) {
            uint16_t *place = ARRAY_ADD(&view->queue);
            if (place == NULL) break;
            *place = vertex->range;
        }
        vertex = vertex_of(view, turn->next);
    }
}

static void sum_up(struct own_view_request *request)
{
    struct own_view *view = &request->view;
    struct node *node = request->host->node;
    ASSERT(request->running == 0 && request->view.owner == NULL);
    for (uint32_t i = 0; i < view->count; i++) {
        struct own_view_vertex *vertex = &view->vertices[i];
        if (!vertex->core.owns) continue;
        view->owner = vertex;
        if (vertex->core.held && vertex->holder != OWN_COMMANDS && vertex->left_ms > 0)
            view->epoch = own_epoch(node, vertex->range, vertex->core.fence);
    }
    if (view->events.count > 0)
        qsort(view->events.at, view->events.count, sizeof *view->events.at, by_time);
    line_up(view);
    request->done(request->ctx, NULL, view);
}

/* ---- asking ---- */

static void take_vertex(
    struct own_view_request *request, struct own_view_vertex *shown, struct codec_reader *reader)
{
    struct own_vertex vertex = {0};
    struct bytes record = codec_get_text(reader);
    uint32_t events = codec_get_u32(reader);
    for (uint32_t i = 0; i < events && !reader->failed; i++) {
        struct own_event event;
        own_get_event(reader, &event);
        struct own_event *place = reader->failed ? NULL : ARRAY_ADD(&request->view.events);
        if (place != NULL) *place = event;
    }
    shown->answered = !reader->failed;
    if (record.size > 0 && own_get_vertex(record, &vertex) == OK) {
        shown->core = vertex.core;
        shown->holder = vertex.holder;
        shown->left_ms = vertex.until_ms - node_now_ms(request->host->node);
        shown->waiting = vertex.waiters.count;
        shown->grants = vertex.grants;
        shown->moves = vertex.moves;
    }
    free(vertex.waiters.at);
    buffer_deinit(&vertex.names);
}

static void on_vertex(void *ctx, struct rpc_reply *reply)
{
    struct own_view_request *request = ctx;
    struct own_view_vertex *vertex = CONTAINER_OF(reply->rpc, struct own_view_vertex, rpc);
    ASSERT(request->running > 0);
    if (rpc_failure(reply) == NULL) take_vertex(request, vertex, &reply->reader);
    if (--request->running == 0) sum_up(request);
}

static bool ask(struct own_view_request *request, struct rpc *rpc, uint16_t range,
    enum own_ask what, rpc_done *done)
{
    struct buffer body = {0};
    struct rpc_options options = {.range = range, .done = done, .ctx = request};
    own_put_ask(&body, what, &request->view.object);
    return rpc_start(rpc, request->host, options, &body) == OK;
}

static void fail(struct own_view_request *request, enum answer_error error, const char *text)
{
    struct answer_failure failure = answer_failure_of(error, text);
    request->done(request->ctx, &failure, NULL);
}

static void ask_vertices(struct own_view_request *request, const struct own_home *home)
{
    struct own_view *view = &request->view;
    uint32_t count = home->core.count;
    view->repairs = home->repairs;
    view->repairing = home->core.phase != DIRECTORY_ACTIVE;
    view->vertices = calloc(count + 1u, sizeof *view->vertices);
    if (view->vertices == NULL) {
        fail(request, ANSWER_FAILED, "out of memory");
        return;
    }
    view->count = count;
    for (uint32_t i = 0; i < count; i++) {
        struct own_view_vertex *vertex = &view->vertices[i];
        vertex->range = (uint16_t)home->core.members[i].vertex;
        if (ask(request, &vertex->rpc, vertex->range, OWN_SHOW, on_vertex)) request->running++;
    }
    if (request->running == 0) sum_up(request);
}

static void on_home(void *ctx, struct rpc_reply *reply)
{
    struct own_view_request *request = ctx;
    struct own_home home = {0};
    const struct answer_failure *failure =
        rpc_failure_saying(reply, NULL, "no majority can be reached in the key's own range");
    ASSERT(request->view.vertices == NULL);
    if (failure != NULL) {
        request->done(request->ctx, failure, NULL);
        return;
    }
    struct bytes record = codec_get_text(&reply->reader);
    if (record.size == 0)
        sum_up(request); /* nobody has used the key yet */
    else if (own_get_home(record, &home) != OK)
        fail(request, ANSWER_DAMAGED, "the stored lease on this key is damaged");
    else
        ask_vertices(request, &home);
    free(home.core.members);
}

struct own_view_request *own_view_start(
    struct op_host *host, const struct own_object *object, own_viewed *done, void *ctx)
{
    struct own_view_request *request = calloc(1, sizeof *request);
    if (request == NULL) return NULL;
    request->host = host;
    request->done = done;
    request->ctx = ctx;
    ASSERT(object->tag.size <= KEY_SIZE_SHORT);
    if (object->tag.size > 0) memcpy(request->tag, object->tag.at, object->tag.size);
    request->view.object =
        (struct own_object){object->bucket, bytes_of(request->tag, object->tag.size)};
    if (ask(request, &request->home, node_range_of(host->node, NODE_SPREAD, object->tag),
            OWN_SHOW_HOME, on_home))
        return request;
    own_view_free(request);
    return NULL;
}

void own_view_free(struct own_view_request *request)
{
    if (request == NULL) return;
    rpc_cancel(&request->home);
    for (uint32_t i = 0; i < request->view.count; i++) {
        rpc_cancel(&request->view.vertices[i].rpc);
    }
    free(request->view.vertices);
    free(request->view.events.at);
    free(request->view.queue.at);
    free(request);
}
