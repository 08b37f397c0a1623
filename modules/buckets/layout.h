#ifndef MODULES_BUCKETS_LAYOUT_H
#define MODULES_BUCKETS_LAYOUT_H

#include "exec/call/module.h"
#include "modules/buckets/bucket.h"

/* Operations that begin a regrouping (cluster/node/buckets/regroup.h). Any node runs them: it has the ranges measure
 * the buckets, checks limit and disk space, and asks range 0. They are done when this node knows that the regrouping
 * has begun. */

/* "auto", "spread" or "together". */
const char *layout_wish_name(enum layout_wish wish);
/* Ignores case. False: there is no such layout. */
bool layout_wish_named(struct bytes name, enum layout_wish *wish_out);

/* BUCKET SET with a layout, if `slot` is SLOT_SPREAD. With another, for a restore, the layout becomes AUTO and the
 * empty bucket is gathered there. For an empty bucket it waits for the end, too. NULL: no memory. */
struct bucket_op *bucket_place(struct op_client *client, struct bytes name, enum layout_wish wish,
    uint16_t slot, bucket_callback *done);

/* As node_bucket_replace(). NULL: no memory. */
struct bucket_op *bucket_replace(
    struct op_client *client, struct bytes name, uint16_t source, bucket_callback *done);

/* As node_bucket_raise_versions(), from LEVEL_RESTORE_LOCK on. NULL: no memory. */
struct bucket_op *bucket_raise_versions(
    struct op_client *client, struct bytes name, uint64_t floor, bucket_callback *done);

/* As node_regroup_spread_initial(), for an empty bucket. NULL: no memory. */
struct bucket_op *bucket_spread_initial(
    struct op_client *client, struct bytes name, bucket_callback *done);

/* Gathers a bucket into `slot` for commands that wait. It fails with ANSWER_TOO_LARGE if the bucket exceeds
 * op_host.gather_limit, and with ANSWER_NO_ROOM if a disk lacks space. NULL: no memory. */
struct bucket_op *bucket_gather(
    struct op_host *host, uint16_t bucket, uint16_t slot, bucket_callback *done);

/* Returns the range in which the bucket is colocated, or into which it is being gathered; 0: none. */
uint16_t bucket_final_range(const struct node *node, uint16_t bucket);

extern struct module layout_module;

#endif
