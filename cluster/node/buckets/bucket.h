#ifndef CLUSTER_NODE_BUCKETS_BUCKET_H
#define CLUSTER_NODE_BUCKETS_BUCKET_H

#include "cluster/map/bucket_record.h"
#include "cluster/node/node.h"

/* Buckets. Ids 0..15 always exist (Redis databases). Named buckets and further databases get ids from 16 on demand. */

enum { NODE_BUCKET_NAME_MAX = 64 }; /* bytes */

/* Looks up a bucket's id. ERR_NOT_FOUND. ERR_INVALID: the name is neither a number below node_databases() nor a legal
 * name (a letter, then letters, digits, '_', '.', '-'). A database that has an id is found whatever that setting is. */
enum err node_bucket_find(struct node *node, struct bytes name, uint16_t *bucket_out) MUST_CHECK;
/* Like node_bucket_find() at the leader of range 0, which gives a database its id on first use. ERR_AGAIN until that is
 * committed; ERR_FULL. */
enum err node_bucket_find_current(
    struct node *node, struct bytes name, uint16_t *bucket_out) MUST_CHECK;
/* Within a txn: finds or creates the bucket. ERR_FULL at NODE_BUCKETS_MAX; ERR_AGAIN: another change is in progress. */
enum err node_bucket_make(struct node *node, struct bytes name, uint16_t *bucket_out) MUST_CHECK;
/* Within a txn of range 0: creates a bucket with these settings. ERR_EXISTS. ERR_AGAIN: another change is in progress.
 * In a cluster, this node knows the bucket once the txn is committed. */
enum err node_bucket_create(struct node *node, struct bytes name,
    const struct bucket_settings *settings, uint16_t *bucket_out) MUST_CHECK;
/* Within a txn of range 0: drops the bucket; its data is removed a moment later. ERR_NOT_FOUND: no bucket has this id,
 * or it is a numbered database. ERR_AGAIN: another change is in progress. */
enum err node_bucket_drop(struct node *node, uint16_t bucket) MUST_CHECK;
/* Within a txn of range 0: changes the quota, which node_bucket_settings() shows after the commit. ERR_NOT_FOUND;
 * ERR_MISMATCH: the bucket is not of mode leader. */
enum err node_quota_change(struct node *node, uint16_t bucket, const struct quota_wish *wish,
    uint32_t *serial_out) MUST_CHECK;
/* Name of a bucket, "3" for numbered ones; NULL if there is none. */
const char *node_bucket_name(const struct node *node, uint16_t bucket);
/* The setting `databases`. */
uint32_t node_databases(const struct node *node);
/* Returns the number of the database with this id, or DATABASES_MAX if the bucket is not a database. */
static inline uint16_t node_database_of(const struct node *node, uint16_t bucket)
{
    if (bucket < NODE_BUCKETS_NUMBERED) return bucket;
    uint16_t database = DATABASES_MAX;
    const char *name = node_bucket_name(node, bucket);
    if (name != NULL && name[0] <= '9') (void)database_of_name(bytes_of_text(name), &database);
    return database;
}
static inline bool node_is_database(const struct node *node, uint16_t bucket)
{
    return node_database_of(node, bucket) != DATABASES_MAX;
}
/* Returns the bucket's settings, all zero if it was dropped. NULL: this node does not know the bucket yet. */
const struct bucket_settings *node_bucket_settings(const struct node *node, uint16_t bucket);
/* Highest bucket id + 1. */
uint16_t node_bucket_count(const struct node *node);
/* Returns the version of this node's table of members and buckets: an index of range 0 that grows with each change. */
uint64_t node_table_version(const struct node *node);
/* Returns whether this node's table is at least as new as another node's of that version. Equal tables may have
 * different versions: a copy has the index at which it was made, and the store keeps no index of a deletion. */
bool node_has_table(const struct node *node, uint64_t version);

/* Returns the current generation of bucket ids. An id is reused some time after its bucket was dropped, so code that
 * keeps an id must also keep the generation at which it looked the id up. */
uint32_t node_bucket_generation(const struct node *node);
enum node_bucket_state {
    NODE_BUCKET_THERE,
    NODE_BUCKET_GONE, /* the bucket was dropped; another one may have its id now */
    NODE_BUCKET_UNHEARD, /* this node is behind, and will know in a moment */
};
enum node_bucket_state node_bucket_state(
    const struct node *node, uint16_t bucket, uint32_t generation);

/* Colocated buckets (*together*), and the steps that colocate an empty one: cluster/node/buckets/together.c. */

/* Returns the range that has all keys of the bucket; 0: they are spread. */
uint16_t node_bucket_range(const struct node *node, uint16_t bucket);
/* Returns whether the range is range 0, or the layout of some bucket puts keys there. */
bool node_range_is_used(const struct node *node, uint16_t range);
/* Counts a command of the bucket that has run here for a client of the member `origin` (0: this node). See
 * cluster/node/placement/affinity.c. */
void node_count_command(struct node *node, uint16_t bucket, uint16_t origin);
/* While a bucket is closed, the location of its keys is undecided, so they can be neither read nor written. RPCs that
 * await NODE_AWAITS_OPENING are woken when it opens, and whenever node_layout_clock() advances. */
enum node_access {
    NODE_ACCESS_OPEN,
    NODE_ACCESS_CLOSED,
    NODE_ACCESS_OVERDUE, /* closed for longer than the RPC timeout */
};
enum { NODE_AWAITS_OPENING = 1 };
/* An RPC that awaits this has its deadline extended, also at its origin. Needs LEVEL_BULK. */
enum { NODE_AWAITS_BUILD = 2 };
enum { NODE_AWAITS_LOOKUP = 3 }; /* modules/buckets/databases.c */
enum { NODE_AWAITS_ID = 4 }; /* until node_end_reclaim() */
/* For NODE_ALL_BUCKETS, returns the worst state of any bucket. */
enum node_access node_bucket_access(const struct node *node, uint16_t bucket);
/* Within a txn of range 0: closes (freezes) the bucket, unless it is closed. *closing_out is the id of that freeze, or
 * 0 if the bucket is colocated already. ERR_NOT_FOUND; ERR_MISMATCH: it is not of mode leader; ERR_AGAIN: it is being
 * regrouped. */
enum err node_bucket_close(struct node *node, uint16_t bucket, uint32_t *closing_out) MUST_CHECK;
/* Within a txn: the prepare step. Checks that the range has no key of the bucket, and lets it get none until the freeze
 * `closing` ends (0: only checks). ERR_EXISTS: the range has keys. ERR_AGAIN: this node cannot tell yet. */
enum err node_bucket_vouch(
    struct node *node, uint16_t range, uint16_t bucket, uint32_t closing) MUST_CHECK;
/* Like node_bucket_vouch(), for a caller that checks the buckets of the freeze itself. */
enum err node_range_vouch(struct node *node, uint16_t range, uint32_t closing) MUST_CHECK;
/* Within a txn of range 0: ends the freeze. Pass `together` only if node_bucket_vouch() has succeeded in all ranges. OK
 * also if the bucket is colocated already. ERR_NOT_FOUND; ERR_MISMATCH: the freeze was abandoned. */
enum err node_bucket_open(
    struct node *node, uint16_t bucket, uint32_t closing, bool together) MUST_CHECK;

/* For modules/buckets/reclaim.c, which takes the ids of empty databases back. */

/* Returns whether a bucket has waited for an id since the last node_end_reclaim(). */
bool node_lacks_ids(const struct node *node);
/* Unless `may_have_ids`, the waiting creations fail with ERR_FULL. */
void node_end_reclaim(struct node *node, bool may_have_ids);
/* Returns whether the bucket is a database that is defined by its keys alone: it has no quota, and its first layout. */
bool node_database_may_lose_id(const struct node *node, uint16_t bucket);
/* Within a txn of range 0: closes those of the databases that may lose their ids, under one new freeze. */
enum err node_databases_close(
    struct node *node, const struct bucket_set *databases, uint32_t *closing_out) MUST_CHECK;
/* Within a txn of range 0: drops the databases that are still under that freeze, but opens those in `kept`. All ranges
 * must have vouched for the others. */
enum err node_databases_drop(
    struct node *node, uint32_t closing, const struct bucket_set *kept) MUST_CHECK;
/* Adds the buckets in which clients are blocked at this leader of the range. */
void node_stays_add_buckets(const struct node *node, uint16_t range, struct bucket_set *set);

/* A migration from Redis (modules/migration/record.h) locks numbered buckets that are colocated in SHARED_RANGE. */
#define MIGRATION_KEY "state"
/* Only a node with a replica of SHARED_RANGE sees the lock. For NODE_ALL_BUCKETS, returns the lock of any bucket. */
enum node_lock node_bucket_lock(struct node *node, uint16_t bucket);
/* Returns the time up to which the bucket's keys and fields count as expired. In a locked bucket nothing expires: the
 * migration's source deletes the keys. */
static inline int64_t node_expiry_ms(struct node *node, uint16_t bucket)
{
    return node_bucket_lock(node, bucket) == NODE_UNLOCKED ? node_now_ms(node) : 0;
}

#endif
