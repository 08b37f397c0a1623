#include "base/check.h"
#include "cluster/ring/chord_internal.h"

/* How the ring is kept whole.
 *
 * Stabilise: in each tick the first successor is asked for its neighbours. Its successors, behind itself, become
 * ours. If its predecessor is a node between, that one is asked the same, and only its own answer makes it our first
 * successor; else the successor is notified that we are here.
 *
 * Rectify: who is notified takes the sender for its predecessor if it is nearer than the one it has. If not, it asks
 * the one it has for a sign of life; if none comes, the sender takes its place.
 *
 * Fingers: one is looked at in each tick. It is asked for its neighbours, too: its predecessor may be the owner of
 * the finger's point by now. So that costs two messages; only an empty finger costs a lookup.
 *
 * Nobody is taken for dead but by silence after a question or a lookup, or by chord_lost(). */

enum { UNHEARD_MAX = 3 /* ticks before the predecessor is asked */ };

static void changed(struct chord *chord, uint64_t now_ms)
{
    uint32_t busy_ms = chord->settings->busy_ms;
    chord->period_ms = busy_ms;
    if (chord->next_ms > now_ms + busy_ms) chord->next_ms = now_ms + busy_ms;
}

void chord_expect(struct chord_entry *entry, uint64_t now_ms)
{
    if (entry->asked_ms == 0) entry->asked_ms = (uint32_t)now_ms == 0 ? 1 : (uint32_t)now_ms;
}

static bool is_silent(const struct chord *chord, const struct chord_entry *entry, uint64_t now_ms)
{
    return entry->node != 0 && entry->asked_ms != 0 &&
        (uint32_t)now_ms - entry->asked_ms > chord->settings->answer_ms;
}

static void remove_successor(struct chord *chord, uint32_t at)
{
    ASSERT(at < chord->successor_count);
    chord->successor_count--;
    memmove(&chord->successors[at], &chord->successors[at + 1],
        (chord->successor_count - at) * sizeof chord->successors[0]);
}

/* The list is empty, and others are known: the nearest of them that follows is as good as a successor until the ring
 * has closed again. */
static void rescue(struct chord *chord)
{
    struct chord_entry *best = chord->predecessor.node != 0 ? &chord->predecessor : NULL;
    for (uint32_t i = 0; i < chord->finger_count; i++) {
        struct chord_entry *finger = &chord->fingers[i];
        if (finger->node != 0 && (best == NULL || finger->id - chord->id < best->id - chord->id))
            best = finger;
    }
    if (best == NULL) return;
    chord->successors[0] = *best;
    chord->successor_count = 1;
}

void chord_drop_silent(struct chord *chord, uint64_t now_ms)
{
    bool dropped = false;
    for (uint32_t i = chord->successor_count; i-- > 0;) {
        if (!is_silent(chord, &chord->successors[i], now_ms)) continue;
        remove_successor(chord, i);
        dropped = true;
    }
    if (is_silent(chord, &chord->predecessor, now_ms)) {
        chord->predecessor = chord->candidate;
        chord->candidate = (struct chord_entry){0};
        dropped = true;
    }
    for (uint32_t i = 0; i < chord->finger_count; i++) {
        if (!is_silent(chord, &chord->fingers[i], now_ms)) continue;
        chord->fingers[i] = (struct chord_entry){0};
        dropped = true;
    }
    if (!dropped) return;
    if (chord->successor_count == 0) rescue(chord);
    changed(chord, now_ms);
}

/* In every entry that names the node. */
static void set_asked(struct chord *chord, uint32_t node, uint32_t asked_ms)
{
    for (uint32_t i = 0; i < chord->successor_count; i++) {
        if (chord->successors[i].node == node) chord->successors[i].asked_ms = asked_ms;
    }
    for (uint32_t i = 0; i < chord->finger_count; i++) {
        if (chord->fingers[i].node == node) chord->fingers[i].asked_ms = asked_ms;
    }
    if (chord->predecessor.node == node) chord->predecessor.asked_ms = asked_ms;
}

void chord_heard(struct chord *chord, uint32_t node)
{
    set_asked(chord, node, 0);
    if (chord->predecessor.node != node) return;
    chord->candidate = (struct chord_entry){0};
    chord->unheard = 0;
}

void chord_lost(struct chord *chord, uint32_t node, uint64_t now_ms)
{
    uint32_t long_ago = (uint32_t)now_ms - chord->settings->answer_ms - 1;
    if (long_ago == 0) long_ago--;
    set_asked(chord, node, long_ago);
    if (chord->candidate.node == node) chord->candidate = (struct chord_entry){0};
    chord_drop_silent(chord, now_ms);
    chord_check(chord);
}

/* ---- neighbours ---- */

void chord_ask(struct chord *chord, uint32_t node, uint64_t now_ms, struct chord_output *out)
{
    for (uint32_t i = 0; i < chord->successor_count; i++) {
        if (chord->successors[i].node == node) chord_expect(&chord->successors[i], now_ms);
    }
    for (uint32_t i = 0; i < chord->finger_count; i++) {
        if (chord->fingers[i].node == node) chord_expect(&chord->fingers[i], now_ms);
    }
    if (chord->predecessor.node == node) chord_expect(&chord->predecessor, now_ms);
    chord_send(chord, out, node, CHORD_ASK);
}

static void add_neighbours(const struct chord *chord, struct chord_message *message)
{
    message->nodes[message->count++] = chord->predecessor.node;
    for (uint32_t i = 0; i < chord->successor_count; i++)
        message->nodes[message->count++] = chord->successors[i].node;
}

void chord_tell(struct chord *chord, uint32_t to, struct chord_output *out)
{
    add_neighbours(chord, chord_send(chord, out, to, CHORD_NEIGHBOURS));
}

/* The list is `first` and what that node has behind it, as far as it does not come round to this node. */
static void take_successors(
    struct chord *chord, uint32_t first, const uint32_t *nodes, uint32_t count, uint64_t now_ms)
{
    struct chord_entry list[CHORD_SUCCESSORS];
    uint32_t taken = 0;
    uint64_t last = chord->id;
    for (uint32_t i = 0; i <= count && taken < CHORD_SUCCESSORS; i++) {
        uint32_t node = i == 0 ? first : nodes[i - 1];
        uint64_t id = chord_node_id(node);
        /* another's list in disorder ends where it comes round */
        if (node == 0 || !chord_between(last, id, chord->id)) break;
        list[taken++] = (struct chord_entry){.id = id, .node = node};
        last = id;
    }
    bool same = taken == chord->successor_count;
    for (uint32_t i = 0; i < taken; i++) {
        for (uint32_t k = 0; k < chord->successor_count; k++) {
            if (chord->successors[k].node == list[i].node)
                list[i].asked_ms = chord->successors[k].asked_ms;
        }
        same = same && list[i].node == chord->successors[i].node;
    }
    if (same) return;
    memcpy(chord->successors, list, taken * sizeof list[0]);
    chord->successor_count = (uint8_t)taken;
    changed(chord, now_ms);
}

static uint64_t finger_point(const struct chord *chord, uint32_t finger)
{
    return chord->id + (UINT64_C(1) << (63 - finger));
}

/* A node that a finger points to has a predecessor: if that is still at or after the finger's point, it is the
 * owner. */
static void improve_fingers(
    struct chord *chord, uint32_t node, uint32_t predecessor, uint64_t predecessor_id)
{
    if (predecessor == 0 || predecessor == chord->node) return;
    for (uint32_t i = 0; i < chord->finger_count; i++) {
        struct chord_entry *finger = &chord->fingers[i];
        if (finger->node != node) continue;
        if (chord_between(finger_point(chord, i) - 1, predecessor_id, finger->id))
            *finger = (struct chord_entry){.id = predecessor_id, .node = predecessor};
    }
}

void chord_on_neighbours(struct chord *chord, const struct chord_message *message, uint64_t now_ms,
    struct chord_output *out)
{
    uint32_t from = message->from, before = message->count > 0 ? message->nodes[0] : 0;
    uint64_t id = chord_node_id(from), before_id = before != 0 ? chord_node_id(before) : 0;
    improve_fingers(chord, from, before, before_id);
    bool first = chord->successor_count > 0 && chord->successors[0].node == from;
    bool nearer =
        chord->successor_count == 0 || chord_between(chord->id, id, chord->successors[0].id);
    if (!first && !nearer) return;
    take_successors(
        chord, from, message->nodes + 1, message->count > 0 ? message->count - 1u : 0, now_ms);
    if (!chord->joined) {
        chord->joined = true;
        if (before != 0 && before != chord->node && !chord_between(chord->id, before_id, id))
            chord->predecessor = (struct chord_entry){.id = before_id, .node = before};
    }
    if (before != 0 && before != chord->node && chord_between(chord->id, before_id, id))
        chord_ask(chord, before, now_ms, out);
    if (before != chord->node) chord_send(chord, out, from, CHORD_NOTIFY);
}

void chord_on_notify(struct chord *chord, uint32_t from, uint64_t now_ms, struct chord_output *out)
{
    uint64_t id = chord_node_id(from);
    struct chord_entry *before = &chord->predecessor;
    if (before->node == 0 || chord_between(before->id, id, chord->id)) {
        if (before->node == from) return;
        uint32_t passed = before->node;
        *before = (struct chord_entry){.id = id, .node = from};
        /* the one before learns of the new node at once, and not when it asks the next time */
        if (passed != 0) chord_tell(chord, passed, out);
        chord->unheard = 0;
        changed(chord, now_ms);
    } else if (before->node != from) {
        struct chord_entry *next = &chord->candidate;
        if (next->node == 0 || chord_between(next->id, id, chord->id))
            *next = (struct chord_entry){.id = id, .node = from};
        if (before->asked_ms == 0) chord_ask(chord, before->node, now_ms, out);
    }
    /* a ring of one has got company */
    if (chord->successor_count == 0) chord_ask(chord, from, now_ms, out);
}

void chord_leave(struct chord *chord, struct chord_output *out)
{
    out->count = 0;
    out->found = false;
    if (chord->joined && chord->successor_count > 0) {
        uint32_t next = chord->successors[0].node, before = chord->predecessor.node;
        add_neighbours(chord, chord_send(chord, out, next, CHORD_LEAVE));
        if (before != 0 && before != next)
            add_neighbours(chord, chord_send(chord, out, before, CHORD_LEAVE));
    }
    chord->left = true;
}

void chord_on_leave(struct chord *chord, const struct chord_message *message, uint64_t now_ms)
{
    uint32_t from = message->from, before = message->count > 0 ? message->nodes[0] : 0;
    bool was_first = chord->successor_count > 0 && chord->successors[0].node == from;
    bool was_before = chord->predecessor.node == from;
    if (was_first && message->count > 1 && message->nodes[1] != chord->node)
        take_successors(chord, message->nodes[1], message->nodes + 2, message->count - 2u, now_ms);
    chord_lost(chord, from, now_ms);
    if (was_before && before != 0 && before != chord->node)
        chord->predecessor = (struct chord_entry){.id = chord_node_id(before), .node = before};
}

void chord_meet(struct chord *chord, uint32_t node, uint64_t now_ms, struct chord_output *out)
{
    out->count = 0;
    out->found = false;
    if (chord->left || node == chord->node) return;
    bool nearer = chord->successor_count == 0 ||
        chord_between(chord->id, chord_node_id(node), chord->successors[0].id);
    if (nearer) chord_ask(chord, node, now_ms, out);
}

/* ---- joining and fingers ---- */

static void ask_to_join(struct chord *chord, struct chord_output *out)
{
    struct chord_message *find = chord_send(chord, out, chord->contact, CHORD_FIND);
    find->purpose = CHORD_FOR_JOIN;
    find->origin = chord->node;
    find->key = chord->id;
    find->nodes[find->count++] = chord->contact;
}

void chord_join(struct chord *chord, uint32_t contact, uint64_t now_ms, struct chord_output *out)
{
    ASSERT(contact != chord->node && chord->successor_count == 0);
    out->count = 0;
    out->found = false;
    chord->joined = false;
    chord->contact = contact;
    chord->next_ms = now_ms + chord->settings->busy_ms;
    ask_to_join(chord, out);
}

/* The successors cover the finger's point: it and all later ones are not needed. */
static bool is_covered(const struct chord *chord, uint32_t finger)
{
    if (finger == CHORD_FINGERS || chord->successor_count == 0) return true;
    uint64_t end = chord->successors[chord->successor_count - 1].id;
    return chord_between_or_at(chord->id, finger_point(chord, finger), end);
}

static void next_finger(struct chord *chord, uint64_t now_ms, struct chord_output *out)
{
    if (is_covered(chord, chord->finger_at)) {
        chord->finger_count = chord->finger_at;
        chord->built = true;
        chord->finger_at = 0;
        if (is_covered(chord, 0)) return;
    }
    uint32_t at = chord->finger_at++;
    if (at >= chord->finger_count) {
        chord->fingers[at] = (struct chord_entry){0};
        chord->finger_count = (uint8_t)(at + 1);
    }
    if (chord->fingers[at].node != 0)
        chord_ask(chord, chord->fingers[at].node, now_ms, out);
    else
        chord_find_for(chord, CHORD_FOR_FINGER, finger_point(chord, at), at, now_ms, out);
}

void chord_on_finger(struct chord *chord, const struct chord_message *message, uint64_t now_ms,
    struct chord_output *out)
{
    uint32_t at = message->request;
    if (at >= chord->finger_count || message->key != finger_point(chord, at)) return;
    chord->fingers[at] =
        (struct chord_entry){.id = chord_node_id(message->from), .node = message->from};
    /* the first time they are looked up one after the other */
    if (!chord->built) next_finger(chord, now_ms, out);
}

void chord_tick(struct chord *chord, uint64_t now_ms, struct chord_output *out)
{
    out->count = 0;
    out->found = false;
    if (chord->left || now_ms < chord->next_ms) return;
    chord->next_ms = now_ms + chord->period_ms;
    if (!chord->joined) {
        ask_to_join(chord, out);
        return;
    }
    uint32_t idle_ms = chord->settings->idle_ms;
    chord->period_ms = chord->period_ms < idle_ms / 2 ? 2 * chord->period_ms : idle_ms;
    chord_drop_silent(chord, now_ms);
    if (chord->successor_count > 0) chord_ask(chord, chord->successors[0].node, now_ms, out);
    struct chord_entry *before = &chord->predecessor;
    if (before->node != 0 && ++chord->unheard > UNHEARD_MAX)
        chord_ask(chord, before->node, now_ms, out);
    next_finger(chord, now_ms, out);
    chord_check(chord);
}

/* ---- what must hold ---- */

void chord_check(const struct chord *chord)
{
    uint64_t last = chord->id;
    for (uint32_t i = 0; i < chord->successor_count; i++) {
        const struct chord_entry *entry = &chord->successors[i];
        ASSERT(entry->node != 0 && entry->node != chord->node);
        ASSERT(chord_between(last, entry->id, chord->id)); /* in order, none twice */
        last = entry->id;
    }
    ASSERT(chord->predecessor.node != chord->node);
    ASSERT(chord->finger_count <= CHORD_FINGERS);
}
