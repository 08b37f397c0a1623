#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "modules/directory/trees/directory.h"

void directory_vertex_init(struct directory_vertex *vertex, uint32_t self, uint32_t home)
{
    *vertex = (struct directory_vertex){.self = self, .home = home};
}

/* ---- links ---- */

const char *directory_policy_name(uint32_t policy)
{
    static const char *const names[] = {
        "arrow", "ivy", "random", "edge-min", "ratio", "pair-min", "dynamic-star"};
    return policy < sizeof names / sizeof *names ? names[policy] : NULL;
}

/* The same for every replica of the vertex, which all compute it. */
static uint32_t any_of(const struct directory_vertex *vertex, const struct directory_message *find)
{
    uint64_t seed[3] = {vertex->self, vertex->epoch, vertex->fence};
    uint64_t hash = hash64(hash64(0, bytes_of(seed, sizeof seed)),
        bytes_of(find->path, find->count * sizeof find->path[0]));
    return find->path[hash % find->count];
}

/* Returns the first of those that cost least: as the hub of all, or as the end of an edge from here. */
static uint32_t cheapest_of(const struct directory_vertex *vertex,
    const struct directory_settings *settings, const struct directory_message *find)
{
    uint32_t best = find->path[0], least = UINT32_MAX;
    for (uint32_t i = 0; i < find->count; i++) {
        uint32_t cost = settings->policy == DIRECTORY_DYNAMIC_STAR
            ? settings->hub_cost(settings->ctx, find->path[i])
            : settings->cost(settings->ctx, vertex->self, find->path[i]);
        if (cost >= least) continue;
        best = find->path[i];
        least = cost;
    }
    return best;
}

/* Local-Pair-Min: of those that were passed each has chosen its link by this rule, so their tree is known. The vertex
 * joins it where the ways from one to another, summed over all pairs, grow least. */
static uint32_t pair_min_of(const struct directory_vertex *vertex,
    const struct directory_settings *settings, const struct directory_message *find)
{
    uint64_t ways[DIRECTORY_PATH_MAX][DIRECTORY_PATH_MAX] = {0};
    uint64_t sums[DIRECTORY_PATH_MAX] = {0}; /* from one to all others */
    for (uint32_t count = 1;; count++) {
        uint32_t joins = count < find->count ? find->path[count] : vertex->self, best = 0;
        uint64_t edge = 0, least = UINT64_MAX;
        for (uint32_t i = 0; i < count; i++) {
            uint64_t cost = settings->cost(settings->ctx, joins, find->path[i]);
            if (sums[i] + count * cost >= least) continue;
            best = i;
            edge = cost;
            least = sums[i] + count * cost;
        }
        if (count == find->count) return find->path[best];
        for (uint32_t i = 0; i < count; i++) {
            ways[i][count] = ways[count][i] = ways[i][best] + edge;
            sums[i] += ways[i][count];
        }
        sums[count] = least;
    }
}

/* Where the link turns when the request passes. */
static uint32_t turned(const struct directory_vertex *vertex,
    const struct directory_settings *settings, const struct directory_message *find)
{
    switch (settings->policy) {
    case DIRECTORY_ARROW:
        return find->path[find->count - 1];
    case DIRECTORY_IVY:
        return find->path[0];
    case DIRECTORY_RANDOM:
        return any_of(vertex, find);
    case DIRECTORY_RATIO:
        return find->path[(find->count - 1) / 2];
    case DIRECTORY_PAIR_MIN:
        return pair_min_of(vertex, settings, find);
    case DIRECTORY_DYNAMIC_STAR:
    case DIRECTORY_EDGE_MIN:
        break;
    }
    return cheapest_of(vertex, settings, find);
}

/* ---- the right ---- */

static void hand_on(struct directory_vertex *vertex, const struct directory_out *out)
{
    struct directory_message token = {.type = DIRECTORY_TOKEN,
        .from = vertex->self,
        .to = vertex->turns[0].next,
        .epoch = vertex->epoch,
        .fence = vertex->fence};
    ASSERT(token.to != vertex->self);
    vertex->sent_to = token.to;
    vertex->sent_fence = vertex->fence;
    vertex->owns = false;
    vertex->turn_count--;
    memmove(&vertex->turns[0], &vertex->turns[1], vertex->turn_count * sizeof vertex->turns[0]);
    out->send(out->ctx, &token);
}

static void tell_home(const struct directory_vertex *vertex, enum directory_type type,
    const struct directory_out *out)
{
    struct directory_message message = {
        .type = (uint8_t)type, .from = vertex->self, .to = vertex->home, .epoch = vertex->epoch};
    out->send(out->ctx, &message);
}

/* Those without a turn share the last one, if that is here; else they ask for one of their own. */
static void take_turn(struct directory_vertex *vertex, const struct directory_out *out)
{
    if (vertex->parent == vertex->self) {
        ASSERT(vertex->turn_count > 0); /* the queue ends where somebody has or wants the right */
        vertex->turns[vertex->turn_count - 1].clients += vertex->late;
        vertex->late = 0;
        return;
    }
    if (vertex->phase != DIRECTORY_LIVE || vertex->turn_count == DIRECTORY_TURNS_MAX) return;
    struct directory_message find = {.type = DIRECTORY_FIND,
        .from = vertex->self,
        .to = vertex->parent,
        .epoch = vertex->epoch,
        .count = 1,
        .path = {vertex->self}};
    vertex->turns[vertex->turn_count++] = (struct directory_turn){.clients = vertex->late};
    vertex->late = 0;
    vertex->parent = vertex->self;
    out->send(out->ctx, &find);
}

/* Does what can be done now: asks, grants, hands on. */
static void settle(struct directory_vertex *vertex, const struct directory_settings *settings,
    const struct directory_out *out)
{
    for (;;) {
        if (vertex->late > 0 && vertex->phase == DIRECTORY_OUT) {
            vertex->phase = DIRECTORY_FROZEN;
            tell_home(vertex, DIRECTORY_JOIN, out);
        }
        if (vertex->late > 0) take_turn(vertex, out);
        if (!vertex->owns || vertex->held || vertex->closed) return;
        struct directory_turn *turn = &vertex->turns[0];
        if (turn->clients > 0) {
            turn->clients--;
            vertex->held = true;
            vertex->fence++;
            if (vertex->fence < settings->fence_least) vertex->fence = settings->fence_least;
            out->granted(out->ctx, vertex->self, vertex->fence);
            return;
        }
        bool stays = vertex->phase == DIRECTORY_FROZEN;
        if (turn->next == 0 || stays) return;
        hand_on(vertex, out);
    }
}

void directory_ask(struct directory_vertex *vertex, const struct directory_settings *settings,
    const struct directory_out *out)
{
    vertex->late++;
    settle(vertex, settings, out);
}

void directory_leave(struct directory_vertex *vertex, uint32_t before)
{
    for (uint32_t i = 0; i < vertex->turn_count; i++) {
        struct directory_turn *turn = &vertex->turns[i];
        if (before < turn->clients) {
            turn->clients--;
            return;
        }
        before -= turn->clients;
    }
    ASSERT(before < vertex->late);
    vertex->late--;
}

void directory_release(struct directory_vertex *vertex, const struct directory_settings *settings,
    const struct directory_out *out)
{
    ASSERT(vertex->owns && vertex->held);
    vertex->held = false;
    settle(vertex, settings, out);
}

/* ---- messages ---- */

/* A request of an earlier epoch is in the queue that the repair made, or will be made anew. */
static bool is_present(const struct directory_vertex *vertex, const struct directory_message *find)
{
    bool stale = find->epoch != vertex->epoch;
    return !stale && vertex->phase >= DIRECTORY_INSTALLED;
}

static void on_find(struct directory_vertex *vertex, const struct directory_settings *settings,
    const struct directory_message *find, const struct directory_out *out)
{
    if (!is_present(vertex, find)) return;
    uint32_t parent = vertex->parent;
    vertex->parent = turned(vertex, settings, find);
    if (parent == vertex->self) {
        vertex->turns[vertex->turn_count - 1].next = find->path[0];
        settle(vertex, settings, out);
        return;
    }
    struct directory_message on = *find;
    on.from = vertex->self;
    on.to = parent;
    /* of a long way the middle is forgotten */
    if (on.count == DIRECTORY_PATH_MAX)
        memmove(&on.path[1], &on.path[2], (--on.count - 1u) * sizeof on.path[0]);
    on.path[on.count++] = vertex->self;
    out->send(out->ctx, &on);
}

/* Nobody waits here, and nobody has the right. */
static bool is_unused(const struct directory_vertex *vertex)
{
    uint32_t clients = vertex->late + vertex->held;
    for (uint32_t i = 0; i < vertex->turn_count; i++)
        clients += vertex->turns[i].clients + (vertex->turns[i].next != 0);
    return clients == 0 && directory_role(vertex) != DIRECTORY_WAITS;
}

static void on_freeze(struct directory_vertex *vertex, const struct directory_settings *settings,
    const struct directory_message *freeze, const struct directory_out *out)
{
    if (freeze->epoch <= vertex->epoch) return;
    vertex->epoch = freeze->epoch;
    vertex->phase = DIRECTORY_FROZEN;
    vertex->closed = freeze->retires && !settings->needed && is_unused(vertex);
    struct directory_message state = {.type = DIRECTORY_STATE,
        .role = (uint8_t)directory_role(vertex),
        .retires = vertex->closed,
        .from = vertex->self,
        .to = vertex->home,
        .epoch = vertex->epoch,
        .next = vertex->turn_count > 0 ? vertex->turns[0].next : 0,
        .sent_to = vertex->sent_to,
        .sent_fence = vertex->sent_fence};
    out->send(out->ctx, &state);
}

/* All clients that have a turn, which end here. */
static uint32_t end_turns(struct directory_vertex *vertex)
{
    uint32_t clients = 0;
    for (uint32_t i = 0; i < vertex->turn_count; i++)
        clients += vertex->turns[i].clients;
    vertex->turn_count = 0;
    return clients;
}

static bool is_queued(
    const struct directory_vertex *vertex, const struct directory_message *install)
{
    return install->next != 0 || install->parent == vertex->self;
}

/* The new queue has one turn for a vertex that has, or wants, the right. */
static void on_install(struct directory_vertex *vertex, const struct directory_message *message)
{
    bool queued = is_queued(vertex, message);
    vertex->parent = message->parent;
    vertex->phase = DIRECTORY_INSTALLED;
    vertex->closed = false;
    if (!queued) return;
    uint32_t clients = end_turns(vertex);
    vertex->turns[vertex->turn_count++] =
        (struct directory_turn){.clients = clients, .next = message->next};
}

/* The vertex is in no queue any more: what it wants it asks for again. */
static void on_attach(struct directory_vertex *vertex, const struct directory_message *message)
{
    vertex->epoch = message->epoch;
    vertex->parent = message->parent;
    vertex->late += end_turns(vertex);
    vertex->owns = message->parent == vertex->self;
    if (vertex->owns) vertex->turns[vertex->turn_count++] = (struct directory_turn){0};
    vertex->phase = DIRECTORY_LIVE;
    vertex->closed = false;
}

/* Clients that have come since ask anew. */
static void on_drop(struct directory_vertex *vertex)
{
    uint32_t late = vertex->late + end_turns(vertex), epoch = vertex->epoch;
    directory_vertex_init(vertex, vertex->self, vertex->home);
    vertex->late = late;
    vertex->epoch = epoch;
}

static bool is_frozen(const struct directory_vertex *vertex)
{
    return vertex->phase == DIRECTORY_FROZEN || vertex->phase == DIRECTORY_OUT;
}

bool directory_expects(
    const struct directory_vertex *vertex, const struct directory_message *message)
{
    bool present = message->epoch == vertex->epoch;
    switch ((enum directory_type)message->type) {
    case DIRECTORY_FIND:
        /* the queue ends where somebody has or wants the right */
        return !is_present(vertex, message) || vertex->parent != vertex->self ||
            (vertex->turn_count > 0 && vertex->turns[vertex->turn_count - 1].next == 0);
    case DIRECTORY_TOKEN:
        return directory_role(vertex) == DIRECTORY_WAITS && message->fence >= vertex->fence;
    case DIRECTORY_INSTALL:
        return !is_frozen(vertex) || !present ||
            is_queued(vertex, message) == (vertex->turn_count > 0);
    case DIRECTORY_ATTACH:
        return !is_frozen(vertex) || message->epoch < vertex->epoch || !vertex->owns;
    case DIRECTORY_DROP:
        return !present || (vertex->closed && !vertex->held);
    default:
        return true;
    }
}

void directory_step(struct directory_vertex *vertex, const struct directory_settings *settings,
    const struct directory_message *message, const struct directory_out *out)
{
    ASSERT(directory_expects(vertex, message));
    bool frozen = is_frozen(vertex);
    switch ((enum directory_type)message->type) {
    case DIRECTORY_FIND:
        on_find(vertex, settings, message, out);
        return;
    case DIRECTORY_TOKEN:
        /* of whatever epoch: there is no other */
        vertex->owns = true;
        vertex->fence = message->fence + 1;
        break;
    case DIRECTORY_FREEZE:
        on_freeze(vertex, settings, message, out);
        return;
    case DIRECTORY_DROP:
        if (message->epoch != vertex->epoch) return;
        on_drop(vertex);
        break;
    case DIRECTORY_INSTALL:
        if (!frozen || message->epoch != vertex->epoch) return;
        on_install(vertex, message);
        tell_home(vertex, DIRECTORY_DONE, out);
        break;
    case DIRECTORY_ATTACH:
        if (!frozen || message->epoch < vertex->epoch) return;
        on_attach(vertex, message);
        tell_home(vertex, DIRECTORY_DONE, out);
        break;
    case DIRECTORY_THAW:
        if (vertex->phase != DIRECTORY_INSTALLED || message->epoch != vertex->epoch) return;
        vertex->phase = DIRECTORY_LIVE;
        break;
    case DIRECTORY_STATE:
    case DIRECTORY_DONE:
    case DIRECTORY_JOIN:
        return; /* for a home */
    }
    settle(vertex, settings, out);
}
