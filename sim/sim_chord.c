#include "sim/sim_chord.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "sim/sim_chord_internal.h"

/* One queue of events for all nodes: a wheel with a list for each millisecond, as nothing is further ahead than a few
 * seconds. Memory is touched in a random order, which is what this costs; so a node is small, and messages are kept
 * only while they are under way. */

enum {
    LATENCY_MS = 10,
    RETRY_MS = 250,
    DEADLINE_MS = 2000,
    WHOLE_LOOK_MS = 100,
    ALL_LOOK_MS = 1000, /* how often everybody is judged */
};

enum event_kind { EVENT_TICK, EVENT_MESSAGE, EVENT_RETRY };

/* ---- memory ---- */

static bool pool_grow(struct pool *pool)
{
    uint32_t count = pool->count == 0 ? 4096 : pool->count * 2;
    void *at = realloc(pool->at, count * pool->size);
    if (at == NULL) return false;
    pool->at = at;
    uint32_t *next = realloc(pool->next, count * sizeof *next);
    if (next == NULL) return false;
    pool->next = next;
    pool->count = count;
    return true;
}

/* An index; the world ends without memory. */
static uint32_t pool_take(struct pool *pool)
{
    if (pool->free != 0) {
        uint32_t at = pool->free - 1;
        pool->free = pool->next[at];
        return at;
    }
    if (pool->used == pool->count) ASSERT(pool_grow(pool));
    return pool->used++;
}

static void pool_give(struct pool *pool, uint32_t at)
{
    pool->next[at] = pool->free;
    pool->free = at + 1;
}

/* ---- events ---- */

static void schedule(struct chord_world *world, uint64_t at_ms, enum event_kind kind, uint32_t what)
{
    ASSERT(at_ms > world->now_ms && at_ms < world->now_ms + WHEEL_MS);
    uint32_t index = pool_take(&world->events), slot = (uint32_t)(at_ms % WHEEL_MS);
    struct event *events = world->events.at;
    events[index] = (struct event){.what = what, .kind = (uint8_t)kind};
    if (world->last[slot] == 0)
        world->first[slot] = index + 1;
    else
        events[world->last[slot] - 1].next = index + 1;
    world->last[slot] = index + 1;
}

static bool is_for_client(const struct chord_message *message)
{
    bool upkeep = message->type == CHORD_ASK || message->type >= CHORD_NEIGHBOURS;
    return !upkeep && message->purpose == CHORD_FOR_CLIENT;
}

static void send_all(struct chord_world *world)
{
    for (uint32_t i = 0; i < world->out.count; i++) {
        const struct chord_message *message = &world->out.messages[i];
        if (is_for_client(message))
            world->result->lookup_messages++;
        else
            world->result->upkeep_messages++;
        if (prng_chance(&world->prng, world->options.loss_percent, 100)) continue;
        uint32_t index = pool_take(&world->messages);
        struct chord_message *copy = (struct chord_message *)world->messages.at + index;
        memcpy(copy, message, offsetof(struct chord_message, nodes) + 4 * (size_t)message->count);
        schedule(
            world, world->now_ms + 1 + prng_below(&world->prng, LATENCY_MS), EVENT_MESSAGE, index);
    }
}

/* ---- nodes ---- */

/* How many live nodes are before the identifier. */
static uint32_t count_before(const struct chord_world *world, uint64_t id)
{
    uint32_t low = 0, high = world->live_count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (world->live[middle].id < id)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

uint32_t world_owner(const struct chord_world *world, uint64_t id)
{
    uint32_t at = count_before(world, id);
    return at == world->live_count ? 0 : at;
}

static void enter(struct chord_world *world, const struct chord *node)
{
    uint32_t at = count_before(world, node->id);
    memmove(
        &world->live[at + 1], &world->live[at], (world->live_count - at) * sizeof world->live[0]);
    world->live[at] = (struct place){.id = node->id, .slot = (uint32_t)(node - world->nodes)};
    world->live_count++;
    world->members[world->live[at].slot] = node->node;
}

/* After each step of a node: what it wants sent goes on its way, and it is judged. */
static void after_step(struct chord_world *world, struct chord *node, bool was_joined)
{
    world->result->steps++;
    if (!was_joined && node->joined) enter(world, node);
    for (uint32_t i = 0; i < world->out.count; i++) {
        struct chord_message *message = &world->out.messages[i];
        /* what a driver would say of the key: here, whether this node is the one to be asked */
        if (message->type == CHORD_FOUND)
            message->value = world->live[world_owner(world, message->key)].id == node->id;
    }
    send_all(world);
    if (node->joined) monitor_node(world, node);
    if (world->live_count <= MONITOR_SMALL) monitor_all(world);
}

static int by_id(const void *a, const void *b)
{
    const struct place *left = a, *right = b;
    return (left->id > right->id) - (left->id < right->id);
}

static void know(struct chord_entry *entry, const struct chord_world *world, uint32_t at)
{
    const struct place *place = &world->live[at % world->live_count];
    *entry = (struct chord_entry){.id = place->id, .node = world->nodes[place->slot].node};
}

/* Everybody knows whom it should. */
static void make_whole(struct chord_world *world)
{
    uint32_t count = world->live_count;
    for (uint32_t at = 0; at < count; at++) {
        struct chord *node = &world->nodes[world->live[at].slot];
        if (count > 1) know(&node->predecessor, world, at + count - 1);
        while (node->successor_count < CHORD_SUCCESSORS && node->successor_count + 1u < count) {
            know(&node->successors[node->successor_count], world, at + 1 + node->successor_count);
            node->successor_count++;
        }
        for (uint32_t i = 0; count > CHORD_SUCCESSORS + 1 && i < CHORD_FINGERS; i++) {
            uint64_t way = UINT64_C(1) << (63 - i);
            if (way <= node->successors[CHORD_SUCCESSORS - 1].id - node->id) break;
            uint32_t owner = world_owner(world, node->id + way);
            if (owner != at) know(&node->fingers[i], world, owner);
            node->finger_count = (uint8_t)(i + 1);
        }
        node->built = true;
    }
}

static bool open_world(struct chord_world *world)
{
    uint32_t count = world->options.nodes;
    world->slots = count + count / 8 + MONITOR_SMALL;
    world->nodes = calloc(world->slots, sizeof *world->nodes);
    world->live = calloc(world->slots, sizeof *world->live);
    world->members = calloc(world->slots, sizeof *world->members);
    world->lookups = calloc(OPEN_LOOKUPS, sizeof *world->lookups);
    if (world->nodes == NULL || world->live == NULL || world->members == NULL ||
        world->lookups == NULL)
        return false;
    for (uint32_t slot = 1; slot <= count; slot++) {
        struct chord *node = &world->nodes[slot];
        chord_init(node, slot, &world->settings, 0);
        node->next_ms = 1 + prng_below(&world->prng, world->settings.busy_ms);
        schedule(world, node->next_ms, EVENT_TICK, slot);
        world->live[world->live_count++] = (struct place){.id = node->id, .slot = slot};
        world->members[slot] = slot;
    }
    qsort(world->live, world->live_count, sizeof world->live[0], by_id);
    make_whole(world);
    return true;
}

static void close_world(struct chord_world *world)
{
    free(world->nodes);
    free(world->live);
    free(world->members);
    free(world->lookups);
    free(world->events.at);
    free(world->events.next);
    free(world->messages.at);
    free(world->messages.next);
}

/* ---- churn ---- */

static struct chord *any_node(struct chord_world *world)
{
    return &world->nodes[world->live[prng_below(&world->prng, world->live_count)].slot];
}

/* A new node takes the place in memory of one that is gone, under a number nobody had. */
static void arrive(struct chord_world *world)
{
    uint32_t slot = 0;
    do {
        slot = (uint32_t)prng_below(&world->prng, world->slots);
    } while (world->nodes[slot].node != 0 && !world->nodes[slot].left);
    uint32_t lives = UINT32_MAX / world->slots - 1;
    uint32_t number = (uint32_t)(1 + prng_below(&world->prng, lives)) * world->slots + slot;
    struct chord *node = &world->nodes[slot];
    chord_init(node, number, &world->settings, world->now_ms);
    chord_join(node, any_node(world)->node, world->now_ms, &world->out);
    after_step(world, node, false);
    schedule(world, node->next_ms, EVENT_TICK, number);
    world->result->joins++;
}

static void depart(struct chord_world *world)
{
    uint32_t at = (uint32_t)prng_below(&world->prng, world->live_count);
    struct chord *node = &world->nodes[world->live[at].slot];
    if (!monitor_may_go(world, at)) return;
    if (prng_chance(&world->prng, 1, 2)) {
        chord_leave(node, &world->out);
        send_all(world);
        world->result->leaves++;
    } else {
        world->result->crashes++;
    }
    node->left = true;
    world->members[world->live[at].slot] = 0;
    memmove(&world->live[at], &world->live[at + 1],
        (world->live_count - at - 1) * sizeof world->live[0]);
    world->live_count--;
    arrive(world);
}

static void churn(struct chord_world *world)
{
    if (world->options.half_life_s == 0) return;
    double each_ms = world->options.half_life_s * 1000.0 / (log(2) * world->options.nodes);
    while (world->next_departure_ms <= (double)world->now_ms) {
        if (world->next_departure_ms > 0) depart(world);
        world->next_departure_ms += -log(1 - prng_double(&world->prng)) * each_ms;
    }
}

/* ---- lookups ---- */

static void end_lookup(
    struct chord_world *world, struct lookup *lookup, const struct chord_message *found)
{
    struct sim_chord_result *result = world->result;
    result->lookups++;
    if (found == NULL) {
        result->late++;
    } else if (found->value == 0 && found->from != lookup->owner) {
        result->wrong++;
    } else {
        result->retried += lookup->attempt > 0;
        result->hops[found->count]++;
    }
    lookup->request = 0;
}

static void take_answer(struct chord_world *world, const struct chord *node)
{
    struct chord_message *answer = &world->out.answer;
    if (!world->out.found) return;
    struct lookup *lookup = &world->lookups[answer->request % OPEN_LOOKUPS];
    if (lookup->request != answer->request || lookup->node != node->node) return;
    if (answer->from == node->node)
        answer->value = world->live[world_owner(world, answer->key)].id == node->id;
    end_lookup(world, lookup, answer);
}

static void try_lookup(struct chord_world *world, struct lookup *lookup)
{
    struct chord *node = world_node(world, lookup->node);
    if (node == NULL || node->left) {
        world->result->abandoned++;
        lookup->request = 0;
        return;
    }
    if (world->now_ms - lookup->began_ms >= DEADLINE_MS) {
        end_lookup(world, lookup, NULL);
        return;
    }
    uint32_t request = lookup->request;
    chord_find(node, lookup->key, request, lookup->attempt, world->now_ms, &world->out);
    after_step(world, node, true);
    take_answer(world, node);
    if (lookup->request == request) schedule(world, world->now_ms + RETRY_MS, EVENT_RETRY, request);
}

static void look_up(struct chord_world *world)
{
    uint64_t due = world->options.lookups * (world->now_ms + 1) / world->options.churn_ms;
    for (; world->looked_up < due; world->looked_up++) {
        uint32_t request = ++world->next_request;
        struct lookup *lookup = &world->lookups[request % OPEN_LOOKUPS];
        ASSERT(lookup->request == 0);
        uint64_t key = prng_next(&world->prng);
        uint32_t owner = world->live[world_owner(world, key)].slot;
        *lookup = (struct lookup){.key = key,
            .began_ms = world->now_ms,
            .request = request,
            .node = any_node(world)->node,
            .owner = world->nodes[owner].node};
        try_lookup(world, lookup);
    }
}

/* ---- time ---- */

static void on_tick(struct chord_world *world, uint32_t number)
{
    struct chord *node = world_node(world, number);
    if (node == NULL || node->left) return;
    bool joined = node->joined;
    chord_tick(node, world->now_ms, &world->out);
    /* the contact may be gone: another one */
    if (!joined) chord_join(node, any_node(world)->node, world->now_ms, &world->out);
    after_step(world, node, joined);
    uint64_t next_ms = node->next_ms > world->now_ms ? node->next_ms : world->now_ms + 1;
    schedule(world, next_ms, EVENT_TICK, number);
}

static void on_message(struct chord_world *world, uint32_t index)
{
    struct chord_message message = ((struct chord_message *)world->messages.at)[index];
    pool_give(&world->messages, index);
    struct chord *node = world_node(world, message.to);
    if (node == NULL || node->left) return;
    bool joined = node->joined;
    chord_step(node, &message, world->now_ms, &world->out);
    after_step(world, node, joined);
    take_answer(world, node);
}

static void run_events(struct chord_world *world)
{
    uint32_t slot = (uint32_t)(world->now_ms % WHEEL_MS);
    uint32_t at = world->first[slot];
    world->first[slot] = world->last[slot] = 0;
    while (at != 0) {
        struct event event = ((struct event *)world->events.at)[at - 1];
        pool_give(&world->events, at - 1);
        at = event.next;
        if (event.kind == EVENT_TICK) {
            on_tick(world, event.what);
        } else if (event.kind == EVENT_MESSAGE) {
            on_message(world, event.what);
        } else {
            struct lookup *lookup = &world->lookups[event.what % OPEN_LOOKUPS];
            if (lookup->request != event.what) continue;
            lookup->attempt++;
            try_lookup(world, lookup);
        }
    }
}

static void pass_time(struct chord_world *world)
{
    world->now_ms++;
    run_events(world);
    if (world->now_ms % ALL_LOOK_MS == 0) monitor_all(world);
}

/* Counts the different nodes that one keeps. */
static uint32_t chord_entries(const struct chord *chord)
{
    uint32_t nodes[1 + CHORD_SUCCESSORS + CHORD_FINGERS], count = 0;
    nodes[count++] = chord->predecessor.node;
    for (uint32_t i = 0; i < chord->successor_count; i++)
        nodes[count++] = chord->successors[i].node;
    for (uint32_t i = 0; i < chord->finger_count; i++)
        nodes[count++] = chord->fingers[i].node;
    uint32_t different = 0;
    for (uint32_t i = 0; i < count; i++) {
        bool seen = nodes[i] == 0;
        for (uint32_t k = 0; k < i && !seen; k++)
            seen = nodes[k] == nodes[i];
        different += !seen;
    }
    return different;
}

static void count_state(struct chord_world *world)
{
    double sum = 0;
    for (uint32_t i = 0; i < world->live_count; i++) {
        uint32_t entries = chord_entries(&world->nodes[world->live[i].slot]);
        if (entries > world->result->state_max) world->result->state_max = entries;
        sum += entries;
    }
    world->result->state_mean = sum / world->live_count;
}

static void run_world(struct chord_world *world)
{
    struct sim_chord_result *result = world->result;
    while (world->now_ms < world->options.churn_ms && result->broken[0] == '\0') {
        pass_time(world);
        churn(world);
        look_up(world);
    }
    count_state(world);
    uint64_t end_ms = world->now_ms;
    result->converged = monitor_is_whole(world);
    while (result->broken[0] == '\0' && world->now_ms - end_ms < CHORD_SIM_WHOLE_MS) {
        /* the last lookups get their time, too */
        if (result->converged && world->now_ms - end_ms > DEADLINE_MS + RETRY_MS) break;
        pass_time(world);
        if (result->converged || world->now_ms % WHOLE_LOOK_MS != 0) continue;
        result->converged = monitor_is_whole(world);
        result->converged_ms = world->now_ms - end_ms;
    }
    result->simulated_ms = world->now_ms;
}

bool sim_chord_run(const struct sim_chord_options *options, struct sim_chord_result *result)
{
    ASSERT(options->nodes >= 1 && options->nodes <= CHORD_SIM_NODES_MAX);
    ASSERT(options->churn_ms >= 1 && options->lookups >= 1);
    *result = (struct sim_chord_result){0};
    struct chord_world *world = calloc(1, sizeof *world);
    if (world == NULL) return false;
    world->options = *options;
    world->result = result;
    world->settings = chord_settings_default();
    /* these nodes have no connections whose end would tell them of a death */
    world->settings.idle_ms = world->settings.busy_ms;
    world->events.size = sizeof(struct event);
    world->messages.size = sizeof(struct chord_message);
    prng_init(&world->prng, options->seed);
    bool opened = open_world(world);
    if (opened) run_world(world);
    close_world(world);
    free(world);
    return opened;
}

double sim_chord_hops_mean(const struct sim_chord_result *result)
{
    double count = 0, sum = 0;
    for (uint32_t hops = 0; hops < CHORD_SIM_HOPS; hops++) {
        count += (double)result->hops[hops];
        sum += (double)result->hops[hops] * hops;
    }
    return count == 0 ? 0 : sum / count;
}

uint32_t sim_chord_hops_p99(const struct sim_chord_result *result)
{
    uint64_t count = 0, seen = 0;
    for (uint32_t hops = 0; hops < CHORD_SIM_HOPS; hops++)
        count += result->hops[hops];
    for (uint32_t hops = 0; hops < CHORD_SIM_HOPS; hops++) {
        seen += result->hops[hops];
        if (seen * 100 >= count * 99) return hops;
    }
    return 0;
}
