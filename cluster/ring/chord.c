#include "base/check.h"
#include "base/hash.h"
#include "cluster/ring/chord_internal.h"

/* Lookups and messages; upkeep.c keeps the entries.
 *
 * The step before the last one is the only one that knows it: the node whose first successor is at or after the key. It
 * marks the message (`last`). A receiver that has another node between itself and the key's arc passes it back to its
 * predecessor, still marked, and one that has lost its predecessor takes the key for its own. */

struct chord_settings chord_settings_default(void)
{
    return (struct chord_settings){.answer_ms = 100, .busy_ms = 1000, .idle_ms = 10000};
}

uint64_t chord_key_id(uint16_t slot, uint16_t bucket, struct bytes key)
{
    enum { SLOT_BITS = 14 };
    ASSERT(slot < 1u << SLOT_BITS);
    return (uint64_t)slot << (64 - SLOT_BITS) | hash64(bucket, key) >> SLOT_BITS;
}

uint64_t chord_node_id(uint32_t node)
{
    uint8_t bytes[4];
    store_u32(bytes, node);
    return hash64(0, bytes_of(bytes, sizeof bytes));
}

void chord_init(
    struct chord *chord, uint32_t node, const struct chord_settings *settings, uint64_t now_ms)
{
    ASSERT(node != 0 && settings->busy_ms > 0 && settings->idle_ms >= settings->busy_ms);
    *chord = (struct chord){.settings = settings,
        .id = chord_node_id(node),
        .node = node,
        .joined = true,
        .period_ms = settings->busy_ms,
        .next_ms = now_ms + settings->busy_ms};
}

struct chord_message *chord_send(
    struct chord *chord, struct chord_output *out, uint32_t to, enum chord_type type)
{
    ASSERT(out->count < CHORD_MESSAGES_MAX);
    ASSERT(to != 0 && to != chord->node);
    struct chord_message *message = &out->messages[out->count++];
    *message = (struct chord_message){
        .type = (uint8_t)type, .purpose = CHORD_FOR_CLIENT, .from = chord->node, .to = to};
    return message;
}

/* This node owns the key, as far as it knows. */
static bool chord_owns(const struct chord *chord, uint64_t key)
{
    if (!chord->joined || chord->left) return false;
    if (chord->predecessor.node == 0) return chord->successor_count == 0;
    return chord_between_or_at(chord->predecessor.id, key, chord->id);
}

/* The entry last before the key, nearer than `within` of the way there. */
static struct chord_entry *nearest(
    struct chord_entry *entries, uint32_t count, uint64_t from, uint64_t within)
{
    struct chord_entry *best = NULL;
    for (uint32_t i = 0; i < count; i++) {
        uint64_t way = entries[i].id - from;
        if (entries[i].node == 0 || way == 0 || way >= within) continue;
        if (best == NULL || way > best->id - from) best = &entries[i];
    }
    return best;
}

/* The entry that is the best next step towards the key, which is after the first successor; the one before that for
 * each attempt, as long as there is one. */
static struct chord_entry *preceding(struct chord *chord, uint64_t key, uint32_t attempt)
{
    struct chord_entry *best = NULL;
    uint64_t within = key - chord->id;
    if (within == 0) within = UINT64_MAX;
    for (uint32_t i = 0; i <= attempt; i++) {
        struct chord_entry *finger =
            nearest(chord->fingers, chord->finger_count, chord->id, within);
        struct chord_entry *successor =
            nearest(chord->successors, chord->successor_count, chord->id, within);
        struct chord_entry *next = finger;
        if (finger == NULL ||
            (successor != NULL && successor->id - chord->id > finger->id - chord->id))
            next = successor;
        if (next == NULL) break;
        best = next;
        within = next->id - chord->id;
    }
    ASSERT(best != NULL);
    return best;
}

/* Where a lookup goes from here; NULL: nowhere, this node is the owner. */
static struct chord_entry *next_step(
    struct chord *chord, uint64_t key, uint32_t attempt, bool *last)
{
    if (chord_owns(chord, key) || chord->successor_count == 0) return NULL;
    if (*last) return chord->predecessor.node == 0 ? NULL : &chord->predecessor;
    struct chord_entry *head = &chord->successors[0];
    *last = chord_between_or_at(chord->id, key, head->id);
    return *last ? head : preceding(chord, key, attempt);
}

static void answer(struct chord *chord, const struct chord_message *find, struct chord_output *out)
{
    bool own = find->origin == chord->node;
    struct chord_message *found =
        own ? &out->answer : chord_send(chord, out, find->origin, CHORD_FOUND);
    *found = (struct chord_message){.type = CHORD_FOUND,
        .purpose = find->purpose,
        .count = find->count,
        .from = chord->node,
        .to = find->origin,
        .request = find->request,
        .key = find->key};
    memcpy(found->nodes, find->nodes, find->count * sizeof find->nodes[0]);
    if (own && find->purpose == CHORD_FOR_CLIENT) out->found = true;
}

static void pass_on(struct chord *chord, const struct chord_message *find, uint32_t attempt,
    uint64_t now_ms, struct chord_output *out)
{
    bool last = find->last;
    chord_drop_silent(chord, now_ms);
    struct chord_entry *next = next_step(chord, find->key, attempt, &last);
    if (next == NULL) {
        answer(chord, find, out);
        return;
    }
    /* a ring in disorder may send it round: whoever asked tries again */
    if (find->count == CHORD_HOPS_MAX) return;
    chord_expect(next, now_ms);
    struct chord_message *message = chord_send(chord, out, next->node, CHORD_FIND);
    message->purpose = find->purpose;
    message->last = last;
    message->origin = find->origin;
    message->request = find->request;
    message->key = find->key;
    memcpy(message->nodes, find->nodes, find->count * sizeof find->nodes[0]);
    message->nodes[find->count] = next->node;
    message->count = (uint8_t)(find->count + 1);
}

void chord_find_for(struct chord *chord, enum chord_purpose purpose, uint64_t key, uint32_t request,
    uint64_t now_ms, struct chord_output *out)
{
    struct chord_message find = {.purpose = (uint8_t)purpose, .request = request, .key = key};
    find.origin = chord->node;
    pass_on(chord, &find, 0, now_ms, out);
}

void chord_find(struct chord *chord, uint64_t key, uint32_t request, uint32_t attempt,
    uint64_t now_ms, struct chord_output *out)
{
    out->count = 0;
    out->found = false;
    if (!chord->joined || chord->left) return;
    struct chord_message find = {.origin = chord->node, .request = request, .key = key};
    pass_on(chord, &find, attempt, now_ms, out);
}

static void on_find(struct chord *chord, const struct chord_message *message, uint64_t now_ms,
    struct chord_output *out)
{
    /* the answer itself is a sign of life */
    bool answered = message->origin == message->from && chord_owns(chord, message->key);
    if (!answered) chord_send(chord, out, message->from, CHORD_HEARD)->purpose = message->purpose;
    /* it came round: whoever asked has no use for itself on the way */
    if (message->origin != chord->node) pass_on(chord, message, 0, now_ms, out);
}

static void on_found(struct chord *chord, const struct chord_message *message, uint64_t now_ms,
    struct chord_output *out)
{
    switch ((enum chord_purpose)message->purpose) {
    case CHORD_FOR_CLIENT:
        out->found = true;
        out->answer = *message;
        break;
    case CHORD_FOR_JOIN:
        if (!chord->joined) chord_ask(chord, message->from, now_ms, out);
        break;
    case CHORD_FOR_FINGER:
        chord_on_finger(chord, message, now_ms, out);
        break;
    }
}

void chord_step(struct chord *chord, const struct chord_message *message, uint64_t now_ms,
    struct chord_output *out)
{
    out->count = 0;
    out->found = false;
    if (chord->left || message->from == chord->node || message->from == 0) return;
    chord_heard(chord, message->from);
    enum chord_type type = (enum chord_type)message->type;
    /* who is not in the ring yet speaks for nothing in it */
    if (!chord->joined && type != CHORD_FOUND && type != CHORD_NEIGHBOURS) return;
    switch (type) {
    case CHORD_FIND:
        on_find(chord, message, now_ms, out);
        break;
    case CHORD_HEARD:
        break;
    case CHORD_FOUND:
        on_found(chord, message, now_ms, out);
        break;
    case CHORD_ASK:
        chord_tell(chord, message->from, out);
        break;
    case CHORD_NEIGHBOURS:
        chord_on_neighbours(chord, message, now_ms, out);
        break;
    case CHORD_NOTIFY:
        chord_on_notify(chord, message->from, now_ms, out);
        break;
    case CHORD_LEAVE:
        chord_on_leave(chord, message, now_ms);
        break;
    }
    chord_check(chord);
}
