#ifndef CLUSTER_NODE_BUCKETS_USAGE_H
#define CLUSTER_NODE_BUCKETS_USAGE_H

#include "cluster/map/bucket_record.h"
#include "cluster/node/node.h"
#include "cluster/node/txn/txn.h"

/* A bucket's usage in each data range: its keys, and the bytes of its keys, values, pages, field expiries, stored
 * replies and jobs. A range that counts a bucket stores the figures with its data, and every transaction there keeps
 * them exact (use_record.c). Figures are those of the pending view, for ranges that this node serves. */

/* Gets the usage. False: the count is incomplete, and *use_out has only the part so far. */
bool node_use(struct node *node, uint16_t range, uint16_t bucket, struct quota_amount *use_out);
/* Counts up to `limit` more keys of the bucket in the range, in a transaction of its own. False: try again later. */
bool node_use_count(struct node *node, uint16_t range, uint16_t bucket, uint32_t limit);
/* Makes the ranges stop counting buckets that no longer have a quota. */
void node_use_tidy(struct node *node);
/* What transactions of this process have added to the bucket's figures, the open one included. */
struct quota_amount node_use_drift(const struct node *node, uint16_t bucket);

/* Within a txn that has stored a reply or a job under `key`, in a hidden bucket: counts it for `bucket`, if that has a
 * quota, until it expires or the key is charged again. False: no space. */
bool node_charge(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms);
/* For tests, on any complete replica: adds up the bucket's committed data in the range, and compares that with what the
 * range has counted. Returns what differs; NULL: nothing, or the bucket is not counted or cannot be read. */
const char *node_use_check(struct node *node, uint16_t range, uint16_t bucket);

/* False: no transaction is open. */
bool node_txn_mark(const struct node *node, struct node_savepoint *savepoint_out);
/* Reports what the open transaction has added to each bucket since a savepoint, and returns the number of buckets. Any
 * beyond NODE_GROWTHS_MAX are left out: no command adds to more. */
enum { NODE_GROWTHS_MAX = 2 };
struct node_growth {
    uint16_t bucket;
    struct quota_amount all; /* includes keys that the range has not counted yet */
    struct quota_amount drift;
    bool removed; /* some effect has freed bytes, whatever the sum is */
};
uint32_t node_txn_growth(const struct node *node, const struct node_savepoint *savepoint,
    struct node_growth out[NODE_GROWTHS_MAX]);

#endif
