#include "cluster/node/node_internal.h"

/* Whether anything of LEVEL_COLLECTIONS was ever stored: until then backups keep their older format. */

static const char used_key[] = "level";

/* The buckets of the node's own records are ranges, and range 0 has none. */
static uint16_t used_bucket(const struct node *node, uint16_t range)
{
    return range == node_local_range(node) ? META_RANGE : NUMBERS_BUCKET;
}

static bool says_used(struct node *node, enum node_view view, uint16_t range)
{
    struct value value;
    return node_get_in(node, view, range, used_bucket(node, range), bytes_of_text(used_key),
               &value) != ERR_NOT_FOUND;
}

bool level_note_use(struct node *node, uint16_t range)
{
    if (range == META_RANGE) return true;
    struct lead *lead = lead_of(group_of(&node->host, range));
    if (!lead->level_used) lead->level_used = says_used(node, NODE_COMMITTED, range);
    if (lead->level_used || says_used(node, NODE_PENDING, range)) return true;
    return txn_put_u32(
        node, range, used_bucket(node, range), bytes_of_text(used_key), LEVEL_COLLECTIONS);
}

bool level_is_used(struct node *node, uint16_t range)
{
    uint16_t wholes[NODE_BUCKETS_MAX];
    if (node->membership.prepared < LEVEL_COLLECTIONS) return false;
    if (range == META_RANGE) return node->buckets.closings > 0 || together_ranges(node, wholes) > 0;
    return says_used(node, NODE_COMMITTED, range) ||
        says_used(node, NODE_COMMITTED, node_local_range(node));
}
