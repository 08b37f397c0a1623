#ifndef CLUSTER_NODE_USAGE_H
#define CLUSTER_NODE_USAGE_H

#include "cluster/map/bucket_record.h"
#include "cluster/node/node.h"
#include "cluster/node/txn.h"

/* What a bucket uses in each data range: its keys, and their bytes with those of their values, parts, field expiries,
 * stored replies and jobs. A range that counts a bucket has the figures among its data, and every transaction there
 * keeps them exact (use_record.c). Figures are those of the pending view, for ranges that this node serves. */

/* False: that is only what was counted so far. */
bool node_use(struct node *node, uint16_t range, uint16_t bucket, struct quota_amount *use_out);
/* Has the range count the bucket, in a transaction of its own: up to `limit` further keys. False: not now. */
bool node_use_count(struct node *node, uint16_t range, uint16_t bucket, uint32_t limit);
/* Ranges stop counting buckets that have no quota any more. */
void node_use_tidy(struct node *node);
/* What transactions of this process have added to the bucket's figures, the open one included. */
struct quota_amount node_use_drift(const struct node *node, uint16_t bucket);

/* Within a txn that has stored a reply or a job under `key`, in a hidden bucket: counts it for `bucket`, if that has
 * a quota, until it expires or the key is charged again. False: no room. */
bool node_charge(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms);
/* For tests, on any replica that is whole: adds up the bucket's committed data in the range, and compares that with
 * what the range has counted. Returns what differs; NULL: nothing, or the bucket is not counted or cannot be read. */
const char *node_use_check(struct node *node, uint16_t range, uint16_t bucket);

/* False: no transaction is open. */
bool node_txn_mark(const struct node *node, struct node_savepoint *savepoint_out);
/* What the open transaction has added to buckets since a savepoint. Returns their number: of the first ones, as a
 * command that adds has no more. */
enum { NODE_GROWTHS_MAX = 2 };
struct node_growth {
    uint16_t bucket;
    struct quota_amount all; /* also where the range has not counted yet */
    struct quota_amount drift;
    bool removed; /* some effect has freed bytes, whatever the sum is */
};
uint32_t node_txn_growth(const struct node *node, const struct node_savepoint *savepoint,
    struct node_growth out[NODE_GROWTHS_MAX]);

#endif
