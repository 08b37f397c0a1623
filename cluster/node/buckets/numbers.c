#include "cluster/node/node_internal.h"

/* Numbers of buckets are given out again when all were used. That begins a new generation of them: what was dropped
 * before it may be another bucket from then on. No node is asked whether it still has something of an old one, which
 * one that is away could not say. Instead whoever has something keeps the generation that it is of:
 *
 * - A range has its generation among its keys. What it has under the number of a newer bucket is not that one's, and
 *   is not shown; it goes in the transaction that writes the new bucket's first key there. That raises the range's
 *   generation, in the order of its log, so it does not matter which replicas are away.
 * - Who has not heard of a range's generation takes its buckets for older ones, and does not serve it.
 * - Requests say in which generation the numbers in them were looked up, and connections know that of their bucket:
 *   node_bucket_state().
 *
 * In range 0 is the present one. */

/* The bucket of clients that keys under this number belong to: also what is hidden of it. 0: none of those
 * that have names. */
static uint16_t owner_of(uint16_t bucket)
{
    uint16_t owner = stored_decode(bucket).owner;
    return owner >= NODE_BUCKETS_NUMBERED && owner != STORED_NO_OWNER ? owner : 0;
}

static bool is_there(const struct named_bucket *bucket)
{
    return bucket->name[0] != '\0';
}

/* ---- what a range has ---- */

static enum err generation_of(
    struct node *node, enum node_view view, uint16_t range, uint32_t *generation_out)
{
    return read_u32(
        node, view, range, NUMBERS_BUCKET, bytes_of_text(NUMBERS_GENERATION_KEY), generation_out);
}

static bool has_numbers(const struct node *node, uint16_t range)
{
    return range != META_RANGE && range <= node->config.ranges &&
        group_of(&node->host, range) != NULL;
}

enum err numbers_look(struct node *node, enum node_view view, uint16_t range, uint16_t bucket)
{
    uint16_t id = owner_of(bucket);
    if (id == 0 || !has_numbers(node, range)) return OK;
    struct group *group = group_of(&node->host, range);
    const struct named_bucket *named = &node->buckets.named[id - NODE_BUCKETS_NUMBERED];
    uint32_t wanted = is_there(named) ? named->generation : 0, found;
    /* a leader knows what the range has; a follower may have keys of buckets that are new to it */
    bool known =
        group->raft.role == RAFT_LEADER && lead_of(group)->numbers_term == group->raft.term;
    if (known && wanted <= lead_of(group)->numbers &&
        lead_of(group)->numbers <= node->buckets.generation)
        return OK;
    TRY(generation_of(node, view, range, &found));
    if (view == NODE_COMMITTED && found > lead_of(group)->numbers && !in_read_phase())
        lead_of(group)->numbers = found;
    return found < wanted || found > node->buckets.generation ? ERR_NOT_FOUND : OK;
}

bool node_has_bucket(struct node *node, uint16_t range, uint16_t bucket)
{
    uint32_t found;
    if (!node_has(node, range)) return false;
    if (!node_serves(node, range) && !together_has_layout(node, range, bucket)) return false;
    if (owner_of(bucket) == 0 || !has_numbers(node, range)) return true;
    return generation_of(node, NODE_COMMITTED, range, &found) == OK &&
        found <= node->buckets.generation;
}

bool numbers_ahead(const struct node *node, struct group *group)
{
    uint32_t found;
    if (!has_numbers(node, group->id)) return false;
    if (lead_of(group)->numbers_term != group->raft.term) {
        if (read_phase_gives_up()) return true;
        /* from now on nobody but this node raises it; who has nobody to be behind goes on without */
        enum err err = generation_of(node_of(group->host), NODE_COMMITTED, group->id, &found);
        if (err != OK && !node->membership.alone) return true;
        lead_of(group)->numbers_term = group->raft.term;
        if (found > lead_of(group)->numbers) lead_of(group)->numbers = found;
    }
    return lead_of(group)->numbers > node->buckets.generation;
}

/* In the open transaction; false: no room. */
static bool clear(struct node *node, uint16_t range, uint16_t id)
{
    bool room = true;
    uint16_t numbers[STORED_NUMBERS_MAX];
    for (size_t i = 0, count = stored_numbers_of(id, numbers); i < count && room; i++) {
        if (node_count(node, NODE_PENDING, range, numbers[i]) > 0)
            room = node_clear(node, numbers[i], range);
    }
    return room;
}

/* In the open transaction: raises the range's generation to the present one, and removes what is no present bucket's.
 * False: no room, or this node does not know the present one. */
static bool renew(struct node *node, uint16_t range)
{
    uint32_t before;
    if (generation_of(node, NODE_PENDING, range, &before) != OK) return false;
    if (before >= node->buckets.generation) return false;
    bool room = txn_put_u32(node, range, NUMBERS_BUCKET, bytes_of_text(NUMBERS_GENERATION_KEY),
        node->buckets.generation);
    for (uint32_t i = 0; i < node->buckets.count && room; i++) {
        const struct named_bucket *named = &node->buckets.named[i];
        if (is_there(named) && named->generation <= before) continue;
        room = clear(node, range, (uint16_t)(i + NODE_BUCKETS_NUMBERED));
    }
    return room;
}

bool numbers_enter(struct node *node, uint16_t range, uint16_t bucket)
{
    enum err err = numbers_look(node, NODE_PENDING, range, bucket);
    return err == OK || (err == ERR_NOT_FOUND && renew(node, range));
}

/* Keys of all kinds, whatever bucket they are of. */
static bool has_keys(const struct node *node, uint16_t range, uint16_t id)
{
    uint16_t numbers[STORED_NUMBERS_MAX];
    for (size_t i = 0, count = stored_numbers_of(id, numbers); i < count; i++) {
        if (engine_count_range(node->host.engine, range, numbers[i]) > 0) return true;
    }
    return false;
}

/* What is left of dropped buckets in the range goes. The number of one that was dropped in an earlier generation may
 * have been given to one that this node has not heard of yet: then only what the range had before the present one. */
static void sweep(struct node *node, uint16_t range)
{
    enum { RECORD_SIZE = 4096, CLEARED_MAX = 32 };
    uint32_t before, present = node->buckets.generation, cleared = 0;
    if (generation_of(node, NODE_PENDING, range, &before) != OK ||
        node_admit_removal(node, RECORD_SIZE) != OK)
        return;
    node_txn_begin(node);
    bool room = true, renews = false;
    for (uint32_t i = 0; i < node->buckets.count && room && cleared < CLEARED_MAX; i++) {
        const struct named_bucket *named = &node->buckets.named[i];
        uint16_t id = (uint16_t)(i + NODE_BUCKETS_NUMBERED);
        if ((is_there(named) && named->generation <= before) || !has_keys(node, range, id))
            continue;
        bool is_final = !is_there(named) && named->generation == present;
        if (is_final) room = clear(node, range, id);
        cleared += is_final;
        renews = renews || (!is_final && before < present);
    }
    if (room && renews) room = renew(node, range);
    (void)node_txn_end(node, room);
}

bool numbers_are_clean(struct node *node, uint16_t range)
{
    uint32_t generation;
    if (generation_of(node, NODE_COMMITTED, range, &generation) != OK) return false;
    if (generation == node->buckets.generation) return true;
    for (uint32_t i = 0; i < node->buckets.count; i++) {
        const struct named_bucket *named = &node->buckets.named[i];
        if (!is_there(named) || named->generation <= generation) continue;
        if (!has_keys(node, range, (uint16_t)(i + NODE_BUCKETS_NUMBERED))) continue;
        if (node_serves(node, range)) sweep(node, range);
        return false;
    }
    return true;
}

void buckets_sweep(struct node *node)
{
    for (uint32_t range = 1; range <= node->config.ranges && node->buckets.count > 0; range++) {
        if (node_serves(node, (uint16_t)range)) sweep(node, (uint16_t)range);
    }
}

/* ---- giving them out ---- */

bool numbers_choose(
    const struct node *node, uint16_t *id_out, uint32_t *generation_out, bool *used_out)
{
    const struct node_buckets *buckets = &node->buckets;
    uint32_t all = NODE_BUCKETS_MAX - NODE_BUCKETS_NUMBERED, best = UINT32_MAX;
    if (node->config.bucket_numbers != 0 && node->config.bucket_numbers < all)
        all = node->config.bucket_numbers;
    uint32_t count = buckets->count;
    if (!node->membership.alone && buckets->proposed_count > count) count = buckets->proposed_count;
    *generation_out = buckets->generation;
    *used_out = count >= all;
    if (!*used_out) {
        *id_out = (uint16_t)(count + NODE_BUCKETS_NUMBERED);
        return true;
    }
    if (node_level(node) < LEVEL_NUMBERS) return false; /* an older program would mix them up */
    /* the one that was dropped first: that was in the earliest generation, too */
    for (uint32_t i = 0; i < buckets->count; i++) {
        const struct named_bucket *at = &buckets->named[i];
        if (is_there(at)) continue;
        const struct named_bucket *other = best == UINT32_MAX ? NULL : &buckets->named[best];
        if (other == NULL || at->generation < other->generation ||
            (at->generation == other->generation && at->dropped_ms < other->dropped_ms))
            best = i;
    }
    if (best == UINT32_MAX) return false;
    if (buckets->named[best].generation == buckets->generation) ++*generation_out;
    *id_out = (uint16_t)(best + NODE_BUCKETS_NUMBERED);
    return true;
}

/* ---- what was looked up before ---- */

uint32_t node_bucket_generation(const struct node *node)
{
    return node->buckets.generation;
}

enum node_bucket_state node_bucket_state(
    const struct node *node, uint16_t bucket, uint32_t generation)
{
    uint32_t index = (uint32_t)bucket - NODE_BUCKETS_NUMBERED;
    if (bucket < NODE_BUCKETS_NUMBERED || bucket >= NODE_BUCKETS_MAX) return NODE_BUCKET_THERE;
    if (index >= node->buckets.count || generation > node->buckets.generation)
        return NODE_BUCKET_UNHEARD;
    const struct named_bucket *named = &node->buckets.named[index];
    if (is_there(named))
        return named->generation <= generation ? NODE_BUCKET_THERE : NODE_BUCKET_GONE;
    bool final =
        named->generation == node->buckets.generation || generation < node->buckets.generation;
    return final ? NODE_BUCKET_GONE : NODE_BUCKET_UNHEARD;
}
