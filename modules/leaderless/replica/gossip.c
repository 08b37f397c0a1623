#include <stdlib.h>

#include "cluster/node/membership/membership.h"
#include "modules/leaderless/replica/internal.h"

/* Buckets of mode gossip: what is read and written is this node's own record of the key, and the other replicas hear of
 * it when it is durable here. So nothing is refused for want of others.
 *
 * Some have to know what others have, and ask first. A node without a copy, or with a new one that may lack anything,
 * asks for whatever its clients want. What they write it keeps until all replicas have it, and answers when the first
 * one has: others ask only these. Who removes something asks all that can be reached, since what it has not seen stays.
 * And a client may want to see everything.
 *
 * Whoever does not answer is not waited for any more until it says something. That nobody has answered does not mean
 * that there is no such key: a node that has no record of it says that it does not know. */

enum { NEXT_MS = 50, PATIENCE_MS = 250, LATE_MS = 2000 };

struct listener {
    uint16_t node;
    bool heard;
};

/* ---- whom it asks ---- */

static void add_listener(
    const struct leaderless *leaderless, struct operation *operation, uint16_t node)
{
    bool known = node == node_number(leaderless->node);
    for (uint32_t i = 0; i < operation->listener_count; i++)
        known = known || operation->listeners[i].node == node;
    if (!known) operation->listeners[operation->listener_count++] = (struct listener){.node = node};
}

/* For NEEDS_ALL they are all members: each may have taken a write that no replica has heard of. Without memory there
 * are none, and it is tried again. */
static void find_listeners(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(operation->listeners == NULL && operation->listener_count == 0);
    struct replica_set set = replica_set_of(leaderless, operation->range);
    if (!set.known) return;
    uint32_t count = operation->needs == NEEDS_ALL ? node_members(leaderless->node, NULL, 0) : 0;
    struct node_member *members = count == 0 ? NULL : calloc(count, sizeof *members);
    if (count > 0 && members == NULL) return;
    if (count > 0) (void)node_members(leaderless->node, members, count);
    operation->listeners = calloc(count + 2 * QUORUM_VOTERS_MAX, sizeof *operation->listeners);
    for (uint32_t i = 0; i < count && operation->listeners != NULL; i++) {
        if (members[i].state != NODE_STATE_LEFT)
            add_listener(leaderless, operation, members[i].number);
    }
    free(members);
    if (operation->listeners == NULL) return;
    for (int i = 0; i < set.config.count + set.config.before_count; i++)
        add_listener(leaderless, operation, quorum_node(&set.config, i));
}

static void look_at(struct leaderless *leaderless, struct operation *operation, uint16_t member)
{
    tell(leaderless, member,
        &(struct telling){.kind = TELL_LOOK,
            .range = operation->range,
            .id = operation->id,
            .key = operation_key(operation)});
}

/* If one is enough, asks the next that can be reached. Members that seem dead may be back, but only a retry asks them:
 * requests queue up during a partition, and each would be answered with a whole record when it heals. */
static void look(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(operation->needs != NEEDS_NOBODY && !operation->decided);
    operation->again_ns = leaderless->now_ns + NEXT_MS * UINT64_C(1000000);
    bool retries = operation->listeners != NULL;
    if (!retries) find_listeners(leaderless, operation);
    bool one = operation->needs == NEEDS_ONE;
    for (uint32_t i = 0; i < operation->listener_count && one; i++) {
        uint16_t member =
            operation->listeners[operation->pause_ms++ % operation->listener_count].node;
        if (!node_reaches(leaderless->node, member)) continue;
        look_at(leaderless, operation, member);
        return;
    }
    for (uint32_t i = 0; i < operation->listener_count; i++) {
        const struct listener *at = &operation->listeners[i];
        if (!at->heard && (retries || node_reaches(leaderless->node, at->node)))
            look_at(leaderless, operation, at->node);
    }
}

/* ---- whether it knows enough ---- */

/* This node's own record says something, or that there is nothing. */
static bool knows_here(struct leaderless *leaderless, const struct operation *operation)
{
    struct bytes record;
    if (operation->votes || (operation->writes && !operation->removes)) return true;
    return local_get(leaderless, operation->range, operation_key(operation), &record) == OK &&
        record.size > 0;
}

static bool is_silent(struct leaderless *leaderless, uint16_t member)
{
    const struct acquaintance *at = acquaintance_of(leaderless, member);
    return at != NULL && at->silent;
}

static bool is_enough(struct leaderless *leaderless, const struct operation *operation)
{
    uint32_t heard = 0, awaited = 0;
    for (uint32_t i = 0; i < operation->listener_count; i++)
        heard += operation->listeners[i].heard;
    if (operation->needs == NEEDS_ALL)
        return operation->listeners != NULL && heard == operation->listener_count;
    /* who speaks and does not answer may not hear this node */
    bool late = has_passed(leaderless, operation->started_ns, PATIENCE_MS);
    for (uint32_t i = 0; i < operation->listener_count && !late; i++) {
        const struct listener *at = &operation->listeners[i];
        bool reached = heard == 0 || node_reaches(leaderless->node, at->node);
        awaited += !at->heard && reached && !is_silent(leaderless, at->node);
    }
    return awaited == 0 && (heard > 0 || knows_here(leaderless, operation));
}

static void go_on_here(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(!operation->decided); /* a change is made once */
    operation->decided = true;
    if (operation->writes) {
        list_append(&leaderless->changes, &operation->in_changes);
        return;
    }
    struct bytes record;
    enum err err = local_get(leaderless, operation->range, operation_key(operation), &record);
    if (err == OK) err = operation_learn(operation, record);
    operation_finish(leaderless, operation, err == OK ? NODE_REPLIED : NODE_UNAVAILABLE);
}

/* ---- its way ---- */

void gossip_start(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(operation->gossips && !operation->held);
    struct replica_set set = replica_set_of(leaderless, operation->range);
    operation->votes = set.known && set.votes;
    /* who was left out is told of nothing any more, and may not know it yet */
    operation->member = operation->votes && node_has(leaderless->node, operation->range) &&
        leaderless_has_met(leaderless, operation->range);
    bool knows = operation->member || (operation->writes && operation->record.size > 0);
    if (operation->needs != NEEDS_ALL && !operation->removes)
        operation->needs = knows ? NEEDS_NOBODY : operation->writes ? NEEDS_REACHED : NEEDS_ONE;
    operation->starting = true;
    operation->pause_ms = operation->id; /* not always the same one first */
    bool waits = operation->writes && !clock_is_settled(leaderless);
    if (operation->needs != NEEDS_NOBODY) look(leaderless, operation);
    if (!waits && is_enough(leaderless, operation)) go_on_here(leaderless, operation);
    operation->starting = false;
}

void gossip_on_record(
    struct leaderless *leaderless, struct operation *operation, uint16_t from, struct bytes record)
{
    ASSERT(operation->gossips && !operation->held);
    if (operation->decided) return; /* enough have answered */
    if (operation_learn(operation, record) != OK) return; /* it is asked again */
    for (uint32_t i = 0; i < operation->listener_count; i++) {
        struct listener *at = &operation->listeners[i];
        at->heard = at->heard || at->node == from;
    }
    int64_t now_ms = node_now_ms(leaderless->node);
    bool one = operation->needs == NEEDS_ONE;
    bool shows = record_type(buffer_view(&operation->record), now_ms) != RECORD_NOTHING;
    if ((one && shows) || is_enough(leaderless, operation)) {
        go_on_here(leaderless, operation);
    } else if (one) { /* this replica may be back, and the others know better */
        operation->needs = NEEDS_REACHED;
        look(leaderless, operation);
    }
}

/* A replica has heard of what was written here, or none is expected to soon. */
static bool has_told(struct leaderless *leaderless, const struct operation *operation)
{
    uint32_t awaited = 0;
    if (has_passed(leaderless, operation->stored_ns, PATIENCE_MS)) return true;
    for (uint32_t i = 0; i < operation->listener_count; i++) {
        uint16_t node = operation->listeners[i].node;
        if (!hint_waits(leaderless, node, operation_key(operation))) return true;
        awaited += node_reaches(leaderless->node, node) && !is_silent(leaderless, node);
    }
    return awaited == 0;
}

void gossip_stored(struct leaderless *leaderless, struct operation *operation)
{
    if (operation->request->err == OK)
        hint_written(leaderless, operation->range, operation_key(operation));
    operation->stored_ns = leaderless->now_ns;
    if (!operation->member && operation->listeners == NULL) find_listeners(leaderless, operation);
    if (operation->member || operation->request->err != OK || has_told(leaderless, operation))
        operation_finish(leaderless, operation, NODE_REPLIED);
}

void gossip_turn(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(!operation->starting);
    if (operation->stored_ns != 0) {
        if (has_told(leaderless, operation)) operation_finish(leaderless, operation, NODE_REPLIED);
        return;
    }
    if (operation_is_late(leaderless, operation, LATE_MS)) {
        /* its disk takes so long: what is not given to it yet never will be */
        bool written = operation->decided && !list_is_linked(&operation->in_changes);
        operation_finish(leaderless, operation, written ? NODE_UNKNOWN : NODE_UNAVAILABLE);
        return;
    }
    if (operation->decided) return;
    if (has_passed(leaderless, operation->started_ns, PATIENCE_MS)) {
        clock_settle(leaderless);
        for (uint32_t i = 0; i < operation->listener_count; i++) {
            if (operation->listeners[i].heard) continue;
            struct acquaintance *at = acquaintance_of(leaderless, operation->listeners[i].node);
            if (at != NULL) at->silent = true;
        }
    }
    if ((!operation->writes || clock_is_settled(leaderless)) && is_enough(leaderless, operation))
        go_on_here(leaderless, operation);
    else if (leaderless->now_ns >= operation->again_ns && operation->needs != NEEDS_NOBODY)
        look(leaderless, operation);
}
