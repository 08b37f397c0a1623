#include "cluster/node/node_internal.h"

/* The highest level whose values a range has ever stored: backups keep the oldest format that can hold them. */

static const char used_key[] = NUMBERS_LEVEL_KEY;

/* The buckets of the node's own records are ranges, and range 0 has none. */
static uint16_t used_bucket(const struct node *node, uint16_t range)
{
    return range == node_local_range(node) ? META_RANGE : NUMBERS_BUCKET;
}

static uint32_t used_in(struct node *node, enum node_view view, uint16_t range)
{
    uint32_t level;
    enum err err =
        read_u32(node, view, range, used_bucket(node, range), bytes_of_text(used_key), &level);
    return err == OK ? level : node_level(node);
}

bool level_note_use(struct node *node, uint16_t range, uint32_t level)
{
    if (range == META_RANGE) return true;
    struct lead *lead = lead_of(group_of(&node->host, range));
    if (lead->level_used < level) lead->level_used = used_in(node, NODE_COMMITTED, range);
    if (lead->level_used >= level || used_in(node, NODE_PENDING, range) >= level) return true;
    return txn_put_u32(node, range, used_bucket(node, range), bytes_of_text(used_key), level);
}

uint32_t level_used(struct node *node, uint16_t range)
{
    uint16_t wholes[NODE_BUCKETS_MAX];
    if (node->membership.prepared < LEVEL_COLLECTIONS) return 0;
    if (range == META_RANGE) {
        return node->buckets.closings > 0 || together_ranges(node, wholes) > 0 ? LEVEL_COLLECTIONS
                                                                               : 0;
    }
    uint32_t level = used_in(node, NODE_COMMITTED, range);
    return level != 0 ? level : used_in(node, NODE_COMMITTED, node_local_range(node));
}
