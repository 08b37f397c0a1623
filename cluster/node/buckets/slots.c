#include "cluster/map/map.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/node_internal.h"

/* Where keys are: by their hash, or by the slot of a bucket that is together; and whether a range may go by what this
 * node knows of that. together.c has how a bucket becomes so. */

uint16_t node_slot_of(const struct node *node, uint16_t bucket, struct bytes key)
{
    const struct bucket_settings *settings = together_of(node, bucket);
    if (settings != NULL) return settings->slot;
    bool says_it = bucket >= NODE_BUCKETS_MAX && node_is_of_collections(bucket) && key.size >= 2;
    return says_it ? load_u16_be(key.at) % MAP_SLOTS : map_slot(key);
}

uint16_t node_range_of(const struct node *node, uint16_t bucket, struct bytes key)
{
    return map_slot_range(node_slot_of(node, bucket, key), node->config.ranges);
}

uint16_t node_bucket_range(const struct node *node, uint16_t bucket)
{
    return gathered_range(node, bucket);
}

bool node_range_is_used(const struct node *node, uint16_t range)
{
    const struct named_bucket *known;
    for (uint16_t id = 0; (known = bucket_known(node, id)) != NULL; id++) {
        bool uses_all = !known->settings.together || known->settings.layout.attempt != 0;
        if (known->name[0] != '\0' && (uses_all || node_bucket_range(node, id) == range))
            return true;
    }
    return range == META_RANGE;
}

uint16_t node_stored_bucket(const struct node *node, uint16_t range, uint16_t bucket)
{
    return stored_in(layout_of(node, range, bucket), bucket);
}

uint32_t node_layout_clock(const struct node *node)
{
    return node->buckets.closings;
}

uint32_t node_bucket_switched(const struct node *node, uint16_t bucket)
{
    const struct named_bucket *known = bucket_known(node, bucket);
    uint32_t switched = known != NULL ? known->settings.layout.switched : 0;
    for (uint16_t id = 0; bucket == NODE_ALL_BUCKETS && (known = bucket_known(node, id)); id++) {
        if (known->settings.layout.switched > switched) switched = known->settings.layout.switched;
    }
    return switched;
}

bool together_admits(struct node *node, const struct effect *effect)
{
    uint16_t range = effect->range, bucket = stored_decode(effect->bucket).owner;
    const struct named_bucket *known = bucket_known(node, bucket);
    if (known == NULL || (known->closing == 0 && !known->settings.together)) return true;
    if (range == META_RANGE || range > node->config.ranges) return true;
    bool puts_key =
        (effect->kind == EFFECT_PUT || effect_is_patch(effect)) && effect->bucket == bucket;
    if (puts_key && known->settings.together && range != node_bucket_range(node, bucket))
        return false;
    if (known->closing == 0) return true;
    if (known->settings.layout.attempt == 0) return !puts_key;
    bool is_live = stored_is_moved(effect->bucket) && !stored_decode(effect->bucket).staged;
    return !is_live || !node_bucket_is_frozen(node, range, bucket);
}

uint32_t together_ranges(const struct node *node, uint16_t ranges_out[NODE_BUCKETS_MAX])
{
    uint32_t count = 0;
    bool has_initial = false; /* databases with the initial layout count as one: most are empty */
    for (uint16_t id = 0; bucket_known(node, id) != NULL; id++) {
        bool is_initial = bucket_has_initial_layout(&bucket_known(node, id)->settings);
        if (is_initial && has_initial) continue;
        has_initial |= is_initial;
        ranges_out[count] = node_bucket_range(node, id);
        count += ranges_out[count] != 0;
    }
    return count;
}

/* ---- closings that a range has vouched for ---- */

static const char range_key[] = NUMBERS_CLOSINGS_KEY;

static enum err closings_of(
    struct node *node, enum node_view view, uint16_t range, uint32_t *closings_out)
{
    return read_u32(node, view, range, NUMBERS_BUCKET, bytes_of_text(range_key), closings_out);
}

enum err together_note_closing(struct node *node, uint16_t range, uint32_t closing)
{
    uint32_t noted;
    TRY(closings_of(node, NODE_PENDING, range, &noted));
    if (noted >= closing) return OK;
    bool put = txn_put_u32(node, range, NUMBERS_BUCKET, bytes_of_text(range_key), closing);
    return put ? OK : ERR_NOMEM;
}

/* Until its fence a range goes on with expiry, chores and submitted jobs. Only commands wait from the closing on. */
bool node_bucket_is_frozen(struct node *node, uint16_t range, uint16_t bucket)
{
    const struct named_bucket *known = bucket_known(node, bucket);
    uint32_t noted;
    if (known == NULL || known->closing == 0) return false;
    return known->settings.layout.attempt == 0 ||
        closings_of(node, NODE_PENDING, range, &noted) != OK || noted >= known->closing;
}

/* A range stores a clock of a switch or later only behind all the copies that it has got. */
bool together_has_layout(struct node *node, uint16_t range, uint16_t bucket)
{
    const struct group *group = group_of(&node->host, range);
    struct lead *lead = lead_of(group);
    if (range == META_RANGE || range > node->config.ranges) return true;
    if (lead->closings_index != group->applied) {
        if (read_phase_gives_up()) return false;
        if (closings_of(node, NODE_COMMITTED, range, &lead->closings) != OK) return false;
        lead->closings_index = group->applied;
    }
    return lead->closings <= node->buckets.closings &&
        lead->closings >= node_bucket_switched(node, bucket);
}

bool together_ahead(const struct node *node, struct group *group)
{
    uint32_t noted;
    if (lead_of(group)->closings_term == group->raft.term) return false;
    if (group->id == META_RANGE || group->id > node->config.ranges) return false;
    if (read_phase_gives_up()) return true;
    /* who has nobody to be behind goes on without what cannot be read */
    enum err err = closings_of(node_of(group->host), NODE_COMMITTED, group->id, &noted);
    if (err != OK ? !node->membership.alone : noted > node->buckets.closings) return true;
    lead_of(group)->closings_term = group->raft.term; /* from now on only this node raises it */
    return false;
}
