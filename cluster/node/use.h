#ifndef CLUSTER_NODE_USE_H
#define CLUSTER_NODE_USE_H

#include "cluster/node/node_internal.h"

/* The records in which ranges count what buckets use; for txn.c and quota.c. Nothing here writes an effect. */

/* Hidden. A key is a bucket's id, big-endian. */
enum { USE_BUCKET = NODE_BUCKETS_MAX + 65, USE_KEY_SIZE = 2, USE_RECORD_HEAD = 25 };

enum use_stage { USE_COUNTS_KEYS, USE_COUNTS_PARTS, USE_COUNTED };

struct use_record {
    enum use_stage stage;
    int64_t keys, bytes, part_bytes;
    struct bytes next; /* in its stage the keys before this one are counted; borrows */
};

static inline struct quota_amount use_amount(const struct use_record *record)
{
    return (struct quota_amount){{record->keys, record->bytes + record->part_bytes}};
}

/* ERR_NOT_FOUND: the range does not count the bucket. Others: the record cannot be read. */
enum err use_read(struct node *node, const struct group *group, uint16_t bucket,
    struct use_record *record_out) MUST_CHECK;
/* Writes USE_RECORD_HEAD bytes, and those of `next`. */
void use_encode(const struct use_record *record, uint8_t *at);
/* Counts further keys; their last one is kept in `room`. */
enum err use_count(struct node *node, const struct group *group, uint16_t bucket, uint32_t limit,
    struct use_record *record, uint8_t room[KEY_SIZE_MAX_STORED]) MUST_CHECK;

/* Finds out which buckets the range counts, once in a term. */
void use_look(struct node *node, const struct group *group);

/* The range may count the bucket, or the one whose parts it has. Cheap: all writes ask. */
static inline bool use_concerns(struct node *node, const struct group *group, uint16_t bucket)
{
    const struct lead *lead = &node->leads[group->id];
    if (lead->use_term != group->raft.term) use_look(node, group);
    uint32_t id = bucket % NODE_BUCKETS_MAX;
    return (lead->counts[id / 64] >> id % 64 & 1) != 0 &&
        (bucket == id || bucket == NODE_PART_BUCKETS + id);
}

static inline void use_set_counts(struct lead *lead, uint16_t bucket, bool counts)
{
    uint64_t bit = UINT64_C(1) << bucket % 64, *word = &lead->counts[bucket / 64];
    *word = counts ? *word | bit : *word & ~bit;
}

/* What becomes of the record by an effect that is not in the transaction yet, and what that adds. ERR_NOT_FOUND: there
 * is no record. Others: nobody can say, and the record is to go. */
enum err use_follow(struct node *node, const struct group *group, const struct effect *effect,
    size_t value_size, struct use_record *record_out, struct use_note *note_out) MUST_CHECK;
/* The open transaction has it now; there is room in use.notes. */
void use_note(struct node *node, const struct use_note *note);
/* It has lost its effects from this one on. */
void use_undo(struct node *node, size_t effects);

#endif
