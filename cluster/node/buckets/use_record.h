#ifndef CLUSTER_NODE_BUCKETS_USE_RECORD_H
#define CLUSTER_NODE_BUCKETS_USE_RECORD_H

#include "cluster/node/chore.h"
#include "cluster/node/node_internal.h"

/* The records in which ranges count the usage of buckets; for txn.c, usage.c and use_check.c. Nothing here writes an
 * effect. */

/* A key of USE_BUCKET is a bucket's id, big-endian. */
enum { USE_KEY_SIZE = 2 };

/* What counts, in the order in which a walk counts it. Each kind has a bucket of its own: use_bucket_of(). */
enum use_kind { USE_KEYS, USE_PARTS, USE_FIELD_EXPIRIES, USE_CHARGES, USE_KINDS };

struct use_record {
    bool legacy; /* written below LEVEL_USAGE: counts only keys, and all stored pages */
    bool upgrading; /* was legacy, and the walk has not ended */
    enum use_kind stage; /* the kind that the walk is at; USE_KINDS: all is counted */
    int64_t keys, bytes[USE_KINDS];
    int64_t exempt; /* bytes of field expiries from before the upgrade, which the quota ignores */
    struct bytes next; /* in this stage, the keys before this one are counted; borrowed */
};

static inline uint16_t use_bucket_of(enum use_kind kind, uint16_t bucket)
{
    static const uint16_t firsts[USE_KINDS] = {
        0, NODE_PART_BUCKETS, NODE_CHORE_BUCKETS, NODE_CHARGE_BUCKETS};
    return (uint16_t)(firsts[kind] + bucket);
}

/* Returns the kind of the entries in a visible or hidden bucket. USE_KINDS: they do not count. */
static inline enum use_kind use_kind_of(uint16_t bucket)
{
    struct stored_bucket stored = stored_decode(bucket);
    enum use_kind kind = stored.staged ? USE_KINDS : USE_KEYS;
    while (kind < USE_KINDS && use_bucket_of(kind, 0) != stored.kind)
        kind++;
    return kind;
}

struct quota_amount use_amount(const struct use_record *record);
/* The bytes that an entry of this kind counts for. ERR_CORRUPT. */
enum err use_weigh(
    enum use_kind kind, struct bytes key, struct bytes value, int64_t *bytes_out) MUST_CHECK;

/* ERR_NOT_FOUND: the range does not count the bucket. Others: the record cannot be read. */
enum err use_read(struct node *node, const struct group *group, enum node_view view,
    uint16_t bucket, struct use_record *record_out) MUST_CHECK;
size_t use_encoded_size(const struct use_record *record);
void use_encode(const struct use_record *record, uint8_t *at);
/* Reads the size record of the large collection with this id. ERR_NOT_FOUND: none of its pages count. */
enum err use_read_size(struct node *node, const struct group *group, enum node_view view,
    uint16_t bucket, const uint8_t id[VALUE_ID_SIZE], int64_t *bytes_out) MUST_CHECK;

/* The size record of a large collection, to be written. With 0 bytes it is deleted instead. */
struct use_size {
    uint8_t id[VALUE_ID_SIZE];
    int64_t bytes;
};
/* What a step of the walk leaves to its caller. */
enum { USE_FOUND_MAX = 64 };
struct use_found {
    ARRAY(struct use_size) sizes; /* to be written together with the record, and freed */
    uint32_t expiry_count;
    uint8_t expiries[USE_FOUND_MAX][FIELD_EXPIRY_KEY_SIZE]; /* keys of the counted field expiries */
};
/* Counts up to `limit` further entries of each kind; the next key is stored in the buffer `room`. */
enum err use_count(struct node *node, const struct group *group, uint16_t bucket, uint32_t limit,
    struct use_record *record, struct use_found *found,
    uint8_t room[KEY_SIZE_MAX_STORED]) MUST_CHECK;

/* Finds out which buckets the range counts, once in a term. */
void use_look(struct node *node, const struct group *group);

/* Returns whether the range may count the bucket, or the owner of this hidden bucket. Cheap: every write calls it. */
static inline bool use_concerns(struct node *node, const struct group *group, uint16_t bucket)
{
    const struct lead *lead = &node->leads[group->id];
    if (lead->use_term != group->raft.term) use_look(node, group);
    uint32_t id = bucket < NODE_BUCKETS_MAX ? bucket : stored_decode(bucket).owner;
    return id != STORED_NO_OWNER && (lead->counts[id / 64] >> id % 64 & 1) != 0 &&
        use_kind_of(bucket) != USE_KINDS;
}

static inline void use_set_counts(struct lead *lead, uint16_t bucket, bool counts)
{
    uint64_t bit = UINT64_C(1) << bucket % 64, *word = &lead->counts[bucket / 64];
    *word = counts ? *word | bit : *word & ~bit;
}

/* What has to be written together with an effect. */
struct use_change {
    struct use_record record;
    struct use_note note;
    bool rewrites; /* the record must be rewritten */
    bool resizes, clears_sizes; /* write `size`; delete all size records of the bucket */
    struct use_size size;
};
/* Computes the change for an effect that is not in the transaction yet. Its value needs only a size, unless it is a
 * charge. ERR_NOT_FOUND: there is no record. Other errors: the usage is unknown, and the record must be deleted. */
enum err use_follow(struct node *node, const struct group *group, const struct effect *effect,
    struct use_change *change_out) MUST_CHECK;
/* Notes a change that the open transaction now has. use.notes must have spare capacity. */
void use_note(struct node *node, const struct use_note *note);
/* Undoes the notes after the transaction has dropped its effects from number `effects` on. */
void use_undo(struct node *node, size_t effects);

/* ---- txn_usage.c ---- */

/* Writes a size record in the open transaction. False: no space. */
bool txn_put_size(struct node *node, uint16_t range, uint16_t bucket, const struct use_size *size);

#endif
