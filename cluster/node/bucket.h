#ifndef CLUSTER_NODE_BUCKET_H
#define CLUSTER_NODE_BUCKET_H

#include "cluster/map/bucket_record.h"
#include "cluster/node/node.h"

/* Buckets. 0..15 exist always (Redis databases); named ones and further databases get ids from 16 on demand. */

enum { NODE_BUCKET_NAME_MAX = 64 }; /* bytes */

/* ERR_NOT_FOUND. ERR_INVALID: neither a number below node_databases() nor a legal name (a letter, then letters, digits,
 * '_', '.', '-'). A database that has an id is found whatever that setting is. */
enum err node_bucket_find(struct node *node, struct bytes name, uint16_t *bucket_out) MUST_CHECK;
/* The same at the leader of range 0, which gives a database its id on first use. ERR_AGAIN until that is committed;
 * ERR_FULL. */
enum err node_bucket_find_current(
    struct node *node, struct bytes name, uint16_t *bucket_out) MUST_CHECK;
/* Within a txn: finds or creates. ERR_FULL at NODE_BUCKETS_MAX; ERR_AGAIN, as below. */
enum err node_bucket_make(struct node *node, struct bytes name, uint16_t *bucket_out) MUST_CHECK;
/* Within a txn, of range 0: makes a bucket of this kind; ERR_EXISTS. ERR_AGAIN: another change is under way. With
 * several nodes it is known here when the txn is committed. */
enum err node_bucket_create(struct node *node, struct bytes name,
    const struct bucket_settings *settings, uint16_t *bucket_out) MUST_CHECK;
/* Within a txn, of range 0. What is in it goes a moment later. ERR_NOT_FOUND: none has this id, or a numbered one.
 * ERR_AGAIN, as above. */
enum err node_bucket_drop(struct node *node, uint16_t bucket) MUST_CHECK;
/* Within a txn, of range 0. node_bucket_settings() shows it when it is committed. ERR_NOT_FOUND; ERR_MISMATCH: the
 * bucket is not of mode leader. */
enum err node_quota_change(struct node *node, uint16_t bucket, const struct quota_wish *wish,
    uint32_t *serial_out) MUST_CHECK;
/* Name of a bucket, "3" for numbered ones; NULL if there is none. */
const char *node_bucket_name(const struct node *node, uint16_t bucket);
/* The setting `databases`. */
uint32_t node_databases(const struct node *node);
/* Returns the number of the database with this id; DATABASES_MAX: the bucket is none. */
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
/* What kind it is; all zero if it was dropped. NULL: this node does not know of it yet. */
const struct bucket_settings *node_bucket_settings(const struct node *node, uint16_t bucket);
/* Highest bucket id + 1. */
uint16_t node_bucket_count(const struct node *node);
/* What this node knows of members and buckets: it grows with each change, and is the same number on every node. */
uint64_t node_table_version(const struct node *node);

/* An id is given to another bucket some time after its own was dropped. So whoever keeps one keeps beside it the
 * generation that there was when it was looked up. */
uint32_t node_bucket_generation(const struct node *node);
enum node_bucket_state {
    NODE_BUCKET_THERE,
    NODE_BUCKET_GONE, /* it was dropped, whatever has its id now */
    NODE_BUCKET_UNHEARD, /* this node will know in a moment */
};
enum node_bucket_state node_bucket_state(
    const struct node *node, uint16_t bucket, uint32_t generation);

/* Buckets that are together, and the steps by which an empty one becomes so: cluster/node/together.c. */

/* The range that has all its keys; 0: they are spread. */
uint16_t node_bucket_range(const struct node *node, uint16_t bucket);
/* The range is range 0, or the layout of some bucket puts keys there. */
bool node_range_is_used(const struct node *node, uint16_t range);
/* A command of the bucket has run here for a client of the member `origin` (0: of this node):
 * cluster/node/affinity.c. */
void node_count_command(struct node *node, uint16_t bucket, uint16_t origin);
/* While a bucket is closed nobody knows where its keys belong: none is read, and none can be put. When it opens,
 * executions that await NODE_AWAITS_OPENING are woken, as they are whenever node_layout_clock() advances. */
enum node_access {
    NODE_ACCESS_OPEN,
    NODE_ACCESS_CLOSED,
    NODE_ACCESS_OVERDUE, /* closed for longer than a request waits */
};
enum { NODE_AWAITS_OPENING = 1 };
/* An execution that awaits this has its deadline extended, also at its origin. From LEVEL_BULK on. */
enum { NODE_AWAITS_BUILD = 2 };
enum { NODE_AWAITS_LOOKUP = 3 }; /* modules/buckets/databases.c */
/* NODE_ALL_BUCKETS: the worst of all. */
enum node_access node_bucket_access(const struct node *node, uint16_t bucket);
/* Within a txn, of range 0: closes it, unless it is closed. *closing_out: under which number; 0: it is together.
 * ERR_NOT_FOUND; ERR_MISMATCH: it is not of mode leader. */
enum err node_bucket_close(struct node *node, uint16_t bucket, uint32_t *closing_out) MUST_CHECK;
/* Within a txn: the range has no key of the bucket, and gets none until this closing ends (0: it has none now).
 * ERR_EXISTS: it has some. ERR_AGAIN: this node cannot say yet. */
enum err node_bucket_vouch(
    struct node *node, uint16_t range, uint16_t bucket, uint32_t closing) MUST_CHECK;
/* Within a txn, of range 0: ends the closing; `together` only if all ranges have vouched. OK also if it is together
 * already. ERR_NOT_FOUND; ERR_MISMATCH: the closing was given up. */
enum err node_bucket_open(
    struct node *node, uint16_t bucket, uint32_t closing, bool together) MUST_CHECK;

/* A migration from Redis (modules/migration/record.h) locks numbered buckets that are together in SHARED_RANGE. */
#define MIGRATION_KEY "state"
/* Only a node with a replica of that range sees the lock. NODE_ALL_BUCKETS: that of any bucket. */
enum node_lock node_bucket_lock(struct node *node, uint16_t bucket);
/* The time by which the bucket's keys and fields expire. Those of a locked one wait for their source to delete them. */
static inline int64_t node_expiry_ms(struct node *node, uint16_t bucket)
{
    return node_bucket_lock(node, bucket) == NODE_UNLOCKED ? node_now_ms(node) : 0;
}

#endif
