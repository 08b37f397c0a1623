#include "sim/span.h"

#include "base/check.h"
#include "base/hash.h"

/* The names of the paper: LN level, FN tree, SN finds, in-branch parent, best-edge best, test-edge tested, find-count
 * awaited. Edges are referred to by their place from 1. */

static const struct span_weight none = {.cost = UINT32_MAX, .hash = UINT32_MAX};

static bool is_none(const struct span_weight *weight)
{
    return weight->high == 0;
}

static int compare(const struct span_weight *a, const struct span_weight *b)
{
    if (is_none(a) || is_none(b)) return is_none(a) - is_none(b);
    if (a->cost != b->cost) return a->cost < b->cost ? -1 : 1;
    if (a->hash != b->hash) return a->hash < b->hash ? -1 : 1;
    if (a->low != b->low) return a->low < b->low ? -1 : 1;
    return (a->high > b->high) - (a->high < b->high);
}

void span_init(
    struct span *span, uint16_t self, struct span_edge *edges, uint16_t count, uint64_t seed)
{
    *span = (struct span){
        .self = self, .count = count, .edges = edges, .tree = none, .best_weight = none};
    for (uint16_t i = 0; i < count; i++) {
        uint16_t to = edges[i].to, ends[2] = {self < to ? self : to, self < to ? to : self};
        ASSERT(to != 0 && to != self);
        edges[i].state = SPAN_OPEN;
        edges[i].weight.hash = (uint32_t)hash64(seed, bytes_of(ends, sizeof ends));
        edges[i].weight.low = ends[0];
        edges[i].weight.high = ends[1];
    }
}

static struct span_edge *edge_at(const struct span *span, uint16_t place)
{
    ASSERT(place >= 1 && place <= span->count);
    return &span->edges[place - 1];
}

static uint16_t edge_to(const struct span *span, uint16_t to)
{
    for (uint16_t i = 1; i <= span->count; i++) {
        if (edge_at(span, i)->to == to) return i;
    }
    return 0;
}

/* 0: there is none */
static uint16_t cheapest_open(const struct span *span)
{
    uint16_t best = 0;
    for (uint16_t i = 1; i <= span->count; i++) {
        const struct span_edge *edge = edge_at(span, i);
        if (edge->state != SPAN_OPEN) continue;
        if (best == 0 || compare(&edge->weight, &edge_at(span, best)->weight) < 0) best = i;
    }
    return best;
}

static void tell(const struct span *span, uint16_t place, struct span_message message,
    const struct span_out *out)
{
    message.from = span->self;
    message.to = edge_at(span, place)->to;
    out->send(out->ctx, &message);
}

void span_begin(struct span *span, const struct span_out *out)
{
    if (span->awake) return;
    span->awake = true;
    if (span->count == 0) {
        span->done = span->root = true;
        return;
    }
    uint16_t cheapest = cheapest_open(span);
    edge_at(span, cheapest)->state = SPAN_BRANCH;
    tell(span, cheapest, (struct span_message){.type = SPAN_CONNECT}, out);
}

/* ---- the cheapest edge that leads out ---- */

static void report(struct span *span, const struct span_out *out)
{
    if (span->awaited > 0 || span->tested != 0) return;
    span->finds = false;
    tell(span, span->parent,
        (struct span_message){.type = SPAN_REPORT, .weight = span->best_weight}, out);
}

static void test(struct span *span, const struct span_out *out)
{
    span->tested = cheapest_open(span);
    if (span->tested == 0)
        report(span, out);
    else
        tell(span, span->tested,
            (struct span_message){.type = SPAN_TEST, .level = span->level, .weight = span->tree},
            out);
}

static void offer(struct span *span, uint16_t place, const struct span_weight *weight)
{
    if (compare(weight, &span->best_weight) >= 0) return;
    span->best = place;
    span->best_weight = *weight;
}

/* ---- growing together ---- */

static void initiate(struct span *span, uint16_t place, uint32_t level,
    const struct span_weight *tree, bool finds, const struct span_out *out)
{
    tell(span, place,
        (struct span_message){
            .type = SPAN_INITIATE, .level = level, .weight = *tree, .finds = finds},
        out);
}

static void on_initiate(struct span *span, uint16_t place, const struct span_message *message,
    const struct span_out *out)
{
    span->level = message->level;
    span->tree = message->weight;
    span->finds = message->finds;
    span->parent = place;
    span->best = 0;
    span->best_weight = none;
    for (uint16_t i = 1; i <= span->count; i++) {
        if (i == place || edge_at(span, i)->state != SPAN_BRANCH) continue;
        initiate(span, i, message->level, &message->weight, message->finds, out);
        span->awaited += message->finds;
    }
    if (message->finds) test(span, out);
}

static bool on_connect(struct span *span, uint16_t place, const struct span_message *message,
    const struct span_out *out)
{
    struct span_edge *edge = edge_at(span, place);
    if (message->level < span->level) {
        edge->state = SPAN_BRANCH;
        initiate(span, place, span->level, &span->tree, span->finds, out);
        span->awaited += span->finds;
        return true;
    }
    if (edge->state == SPAN_OPEN) return false;
    initiate(span, place, span->level + 1, &edge->weight, true, out);
    return true;
}

static bool on_test(struct span *span, uint16_t place, const struct span_message *message,
    const struct span_out *out)
{
    struct span_edge *edge = edge_at(span, place);
    if (message->level > span->level) return false;
    if (compare(&message->weight, &span->tree) != 0) {
        tell(span, place, (struct span_message){.type = SPAN_ACCEPT}, out);
        return true;
    }
    if (edge->state == SPAN_OPEN) edge->state = SPAN_REJECTED;
    if (span->tested != place)
        tell(span, place, (struct span_message){.type = SPAN_REJECT}, out);
    else
        test(span, out);
    return true;
}

/* The tree's best edge is behind this vertex, or at it. */
static void change_root(struct span *span, const struct span_out *out)
{
    struct span_edge *edge = edge_at(span, span->best);
    if (edge->state == SPAN_BRANCH) {
        tell(span, span->best, (struct span_message){.type = SPAN_CHANGE_ROOT}, out);
        return;
    }
    edge->state = SPAN_BRANCH;
    tell(span, span->best, (struct span_message){.type = SPAN_CONNECT, .level = span->level}, out);
}

/* No edge leads out any more: all are told, from the two in the middle on. */
static void finish(struct span *span, uint16_t from, const struct span_out *out)
{
    if (span->done) return;
    span->done = true;
    for (uint16_t i = 1; i <= span->count; i++) {
        if (i != from && i != span->parent && edge_at(span, i)->state == SPAN_BRANCH)
            tell(span, i, (struct span_message){.type = SPAN_DONE}, out);
    }
}

static bool on_report(struct span *span, uint16_t place, const struct span_message *message,
    const struct span_out *out)
{
    if (place != span->parent) {
        ASSERT(span->awaited > 0);
        span->awaited--;
        offer(span, place, &message->weight);
        report(span, out);
        return true;
    }
    /* from the other half of a tree that has just grown together */
    if (span->finds) return false;
    int order = compare(&message->weight, &span->best_weight);
    if (order > 0) {
        change_root(span, out);
    } else if (order == 0 && is_none(&message->weight)) {
        span->root = span->self > edge_at(span, place)->to;
        finish(span, place, out);
    }
    return true;
}

bool span_step(struct span *span, const struct span_message *message, const struct span_out *out)
{
    uint16_t place = edge_to(span, message->from);
    if (place == 0) return true; /* nobody we know */
    span_begin(span, out);
    switch ((enum span_type)message->type) {
    case SPAN_CONNECT:
        return on_connect(span, place, message, out);
    case SPAN_INITIATE:
        on_initiate(span, place, message, out);
        return true;
    case SPAN_TEST:
        return on_test(span, place, message, out);
    case SPAN_ACCEPT:
        span->tested = 0;
        offer(span, place, &edge_at(span, place)->weight);
        report(span, out);
        return true;
    case SPAN_REJECT:
        if (edge_at(span, place)->state == SPAN_OPEN) edge_at(span, place)->state = SPAN_REJECTED;
        test(span, out);
        return true;
    case SPAN_REPORT:
        return on_report(span, place, message, out);
    case SPAN_CHANGE_ROOT:
        change_root(span, out);
        return true;
    case SPAN_DONE:
        finish(span, place, out);
        return true;
    }
    return true;
}

uint16_t span_parent(const struct span *span)
{
    ASSERT(span->done);
    return span->root ? 0 : edge_at(span, span->parent)->to;
}
