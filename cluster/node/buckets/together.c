#include "cluster/map/map.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/membership/membership_internal.h"

/* Buckets whose keys have one hash slot. One that is made so is unknown to whoever has not heard of it. One that
 * becomes so is not: a leader that has not heard would go on taking writes where nobody looks for them any more. So:
 *
 * 1. Range 0 closes the bucket, under the next number of a closing. Whoever knows it as closed evaluates nothing in it.
 * 2. Each range that has no key of it vouches for that. Its leader has heard of the closing, and writes the number
 *    among the range's keys: who has not heard of as many does not serve the range. So no leader of it takes a key
 *    again before it has heard how the closing ended.
 * 3. Range 0 ends the closing: the bucket is together if all have vouched, else as it was. Its leader also ends one
 *    that takes too long, as whoever began it may be gone.
 *
 * From LEVEL_REGROUP on, cluster/node/buckets/regroup.h replaces these steps, and closes buckets in the same way. */

static bool is_closed_since(const struct node *node, const struct named_bucket *known, uint64_t ms)
{
    return known->closing != 0 && node->host.now_ns - known->closed_ns >= ms * 1000000;
}

static enum node_access access_to(const struct node *node, const struct named_bucket *known)
{
    if (known->closing == 0) return NODE_ACCESS_OPEN;
    /* a short deadline does not make a switch faster */
    bool is_overdue = is_closed_since(node, known, node->config.deadline_ms) &&
        is_closed_since(node, known, NODE_DEADLINE_MS);
    return is_overdue ? NODE_ACCESS_OVERDUE : NODE_ACCESS_CLOSED;
}

enum node_access node_bucket_access(const struct node *node, uint16_t bucket)
{
    const struct named_bucket *known = bucket_known(node, bucket);
    if (known != NULL) return access_to(node, known);
    enum node_access worst = NODE_ACCESS_OPEN;
    for (uint16_t id = 0; bucket == NODE_ALL_BUCKETS && (known = bucket_known(node, id)); id++) {
        if (access_to(node, known) > worst) worst = access_to(node, known);
    }
    return worst;
}

/* ---- choosing a slot ---- */

/* Neighbours come far apart, however many ranges there are. */
static uint16_t reversed(uint16_t id)
{
    uint16_t slot = 0;
    for (uint32_t bit = 1; bit < MAP_SLOTS; bit <<= 1)
        slot = (uint16_t)(slot << 1 | ((id & bit) != 0));
    return slot;
}

uint16_t together_choose(const struct node *node, uint16_t id)
{
    uint16_t taken[NODE_BUCKETS_MAX], best = 0;
    uint32_t count = together_ranges(node, taken), ranges = node->config.ranges, least = UINT32_MAX;
    for (uint32_t step = 0; step < ranges && least > 0; step++) {
        uint16_t slot = (uint16_t)((reversed(id) + step * (MAP_SLOTS / ranges)) % MAP_SLOTS);
        uint16_t range = map_slot_range(slot, ranges), leader = node_preferred_leader(node, range);
        uint32_t load = 0; /* of its leader above all, then its own */
        for (uint32_t i = 0; i < count; i++) {
            if (node_preferred_leader(node, taken[i]) == leader) load += NODE_BUCKETS_MAX;
            load += taken[i] == range;
        }
        if (load < least) best = slot;
        if (load < least) least = load;
    }
    return best;
}

/* ---- in range 0 ---- */

enum err together_advance_clock(struct node *node, uint32_t *clock_out)
{
    struct bytes key = bytes_of_text(META_CLOSINGS_KEY);
    TRY(read_u32(node, NODE_PENDING, META_RANGE, META_BUCKET, key, clock_out));
    return txn_put_u32(node, META_RANGE, META_BUCKET, key, ++*clock_out) ? OK : ERR_NOMEM;
}

enum err node_bucket_close(struct node *node, uint16_t bucket, uint32_t *closing_out)
{
    struct bucket_record record;
    TRY(bucket_read(node, bucket, &record));
    if (record.settings.mode != BUCKET_LEADER) return ERR_MISMATCH;
    if (record.settings.layout.attempt != 0) return ERR_AGAIN;
    if (!record.settings.together && record.closing == 0) {
        TRY(together_advance_clock(node, &record.closing));
        TRY(bucket_write(node, &record));
    }
    *closing_out = record.closing;
    return OK;
}

enum err node_bucket_open(struct node *node, uint16_t bucket, uint32_t closing, bool together)
{
    struct bucket_record record;
    TRY(bucket_read(node, bucket, &record));
    /* a gathered database is closed too while its id is being taken back */
    if (record.settings.together && record.closing == 0) return OK;
    if (record.closing == 0 || record.closing != closing) return ERR_MISMATCH;
    record.closing = 0;
    record.settings.together |= together;
    if (together) record.settings.slot = together_choose(node, bucket);
    if (together) record.settings.layout.wish = LAYOUT_TOGETHER;
    return bucket_write(node, &record);
}

void together_tend(struct node *node)
{
    enum { RECORD_SIZE = 512, RANGE_MS = 2 };
    uint64_t patience_ms =
        2 * (uint64_t)node->config.deadline_ms + RANGE_MS * (uint64_t)node->config.ranges;
    for (uint32_t id = 0; id < node_bucket_count(node) && node->buckets.closings > 0; id++) {
        const struct named_bucket *known = bucket_known(node, (uint16_t)id);
        if (known->closing != 0 || known->settings.layout.attempt != 0) node_want_layouts(node);
        if (known->settings.layout.attempt != 0 || !is_closed_since(node, known, patience_ms) ||
            !node_serves(node, META_RANGE))
            continue;
        if (node_admit_removal(node, RECORD_SIZE) != OK) return;
        node_txn_begin(node);
        (void)node_txn_end(node, node_bucket_open(node, (uint16_t)id, known->closing, false) == OK);
    }
}

/* ---- in the other ranges ---- */

enum err node_range_vouch(struct node *node, uint16_t range, uint32_t closing)
{
    if (node->buckets.closings < closing) table_copy_want(node);
    if (node->buckets.closings < closing || !node_counted(node)) return ERR_AGAIN;
    return together_note_closing(node, range, closing);
}

enum err node_bucket_vouch(struct node *node, uint16_t range, uint16_t bucket, uint32_t closing)
{
    TRY(node_range_vouch(node, range, closing));
    uint64_t keys = node_count(node, NODE_PENDING, range, bucket);
    uint16_t stored = node_stored_bucket(node, range, bucket);
    if (keys > engine_guesses(node->host.engine, range, stored).all) return ERR_EXISTS;
    if (keys > 0) return node_counted_keys(node, bucket) ? ERR_EXISTS : ERR_AGAIN;
    /* parts that nobody sweeps are of a restore, which brings their keys last */
    if (node_count(node, NODE_PENDING, range, NODE_PART_BUCKETS + bucket) > 0 &&
        node_count(node, NODE_PENDING, range, NODE_CHORE_BUCKETS + bucket) == 0)
        return ERR_EXISTS;
    return OK;
}
