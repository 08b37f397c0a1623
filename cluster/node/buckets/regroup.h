#ifndef CLUSTER_NODE_BUCKETS_REGROUP_H
#define CLUSTER_NODE_BUCKETS_REGROUP_H

#include "cluster/node/buckets/bucket.h"
#include "cluster/node/node.h"

/* Regrouping moves the keys of a bucket into one range (gathering) or back to the ranges of their hash slots
 * (spreading), while the bucket serves. docs/decisions/0079-a-bucket-gathers-itself.md has the reasons.
 *
 * 1. Range 0 begins an *attempt*. Each range notes it, and clears the bucket's staging area (stored_flip()). 2. The
 * leaders of the source ranges copy their keys into the staging areas of the targets, and follow their logs. 3. Range 0
 * closes the bucket. Each range logs a fence, and each source sends what was written before its fence. 4. Range 0
 * switches: in one entry the staging areas become the bucket, and the old keys become the staging areas.
 *
 * Until step 4 the old copy is complete, and range 0 may reopen the bucket or begin another attempt. Each of these
 * changes advances the *layout clock*. A range stores the newest value that it has acted on, and a leader that has not
 * learned that value does not serve the range.
 *
 * A restore replaces a bucket's keys by the same steps: they are copied from another bucket, which the switch drops.
 *
 * This header has the node's part. modules/buckets drives the steps and copies the keys. */

/* ---- range 0 ---- */

/* Within a txn: records the layout that an operator requests, and begins, keeps or cancels an attempt accordingly.
 * `bytes` is the bucket's estimated size. ERR_NOT_FOUND; ERR_MISMATCH: the mode is not leader; ERR_AGAIN: it is closed
 * by an older protocol. */
enum err node_regroup_wish(
    struct node *node, uint16_t bucket, enum layout_wish wish, uint64_t bytes) MUST_CHECK;
/* Within a txn: begins to gather the bucket into `slot`, if node_may_gather() still holds. The attempt is given up when
 * it has copied more than `limit` bytes. 0 is for a join: no limit, and the layout may be TOGETHER. Errors as above. */
enum err node_regroup_gather(
    struct node *node, uint16_t bucket, uint16_t slot, uint64_t bytes, uint64_t limit) MUST_CHECK;
/* Within a txn: begins to spread a bucket that bucket_has_initial_layout(). Its layout stays AUTO. Errors as above. */
enum err node_regroup_spread_initial(struct node *node, uint16_t bucket) MUST_CHECK;

/* Within a txn: clients see only versions above `floor` from now on. Errors as above. */
enum err node_bucket_raise_versions(struct node *node, uint16_t bucket, uint64_t floor) MUST_CHECK;

/* Within a txn: the keys of the named bucket `source` replace the bucket's, and `source` is dropped. If both have the
 * mode leader, this begins an attempt, whose switch also brings the quota and layout of `source`, if it has any. Else
 * the bucket is dropped, and `source` gets its name. ERR_NOT_FOUND; ERR_AGAIN. */
enum err node_bucket_replace(
    struct node *node, uint16_t bucket, uint16_t source, uint64_t bytes) MUST_CHECK;
/* Returns whether that attempt would leave the keys spread, as far as this node knows. */
bool node_replace_spreads(const struct node *node, uint16_t bucket, uint16_t source);

enum regroup_step {
    REGROUP_PROGRESS, /* `number` bytes are copied */
    REGROUP_RESTART, /* a source has lost its state */
    REGROUP_CLOSE,
    REGROUP_REOPEN,
    REGROUP_SWITCH, /* `number` is the highest index of all fences */
    REGROUP_GIVE_UP, /* `number` is an enum regroup_failure */
};
/* Proposes the next step of the attempt that this node knows, in a transaction of its own. False: not now, or another
 * step is proposed already. */
bool node_regroup_step(struct node *node, uint16_t bucket, enum regroup_step step, uint64_t number);

/* ---- what this node knows ---- */

/* The slot of the databases that begin gathered or gather by themselves. Its range also has the scripts. */
enum { SHARED_SLOT = 0, SHARED_RANGE = 1 };
/* Returns the slot into which a bucket gathers for its own commands. */
uint16_t node_gather_slot(const struct node *node, uint16_t bucket);
/* Returns whether the bucket may gather automatically, is not in the range of `slot`, and is not being regrouped. */
bool node_may_gather(const struct node *node, uint16_t bucket, uint16_t slot);
/* The bucket whose keys the running attempt copies. */
static inline uint16_t node_regroup_source(const struct node *node, uint16_t bucket)
{
    uint16_t source = node_bucket_settings(node, bucket)->layout.source;
    return source != 0 ? source : bucket;
}
/* Returns the id of the bucket's current freeze (*closing*); 0: the bucket is open. */
uint32_t node_bucket_closing(const struct node *node, uint16_t bucket);
/* Returns why the last attempt was abandoned, if that was in the last few seconds. */
enum regroup_failure node_regroup_recent_failure(const struct node *node, uint16_t bucket);
/* Returns whether all members that report their free disk space can hold a second copy of so many bytes. */
bool node_has_room_to_regroup(const struct node *node, uint64_t bytes);
/* Estimates the bytes of a bucket in a range from its first keys and pages, which may be much larger than the others.
 * `at_least`: returns a lower bound instead. */
uint64_t node_bucket_bytes(struct node *node, uint16_t range, uint16_t bucket, bool at_least);
/* Requests the pages for that estimate. Returns as node_prefetch(). */
uint64_t node_prefetch_bucket_bytes(struct node *node, uint16_t range, uint16_t bucket);
/* Returns the bytes that a record counts for in that estimate, and in the progress of an attempt. */
static inline uint64_t regroup_weight(struct bytes key, const struct value *value)
{
    return EFFECT_HEADER + key.size + value->bytes.size;
}
/* On a single node: notes that a command of this bucket has used keys of several ranges. The bucket is gathered before
 * a second node joins. */
void node_mark_bucket(struct node *node, uint16_t bucket);
const struct bucket_set *node_marked_buckets(const struct node *node);
/* Call when another node knows a newer layout. Requests the table, if this node has no replica of range 0. */
void node_want_layouts(struct node *node);

/* ---- the leader of a data range ---- */

/* Within a txn: adds the range to the bucket's attempt. *is_new_out: the range was not part of it, and its staging area
 * is cleared now. */
enum err node_regroup_enter(
    struct node *node, uint16_t range, uint16_t bucket, bool *is_new_out) MUST_CHECK;
/* Within a txn, while the bucket is closed: logs a fence. The bucket does not change in this range until it reopens. */
enum err node_regroup_fence(struct node *node, uint16_t range, uint16_t bucket) MUST_CHECK;
/* Returns the index of the last fence at which the range was about to get the bucket's keys, as they were in the layout
 * of the switch `switched`. 0: the last one was of another kind, or cannot be read. */
uint64_t node_regroup_fence_index(
    struct node *node, uint16_t range, uint16_t bucket, uint32_t switched);
/* Returns whether the bucket is closed, and its keys in this range may not change. */
bool node_bucket_is_frozen(struct node *node, uint16_t range, uint16_t bucket);
/* The index of the range's last proposed entry. */
uint64_t node_proposed(const struct node *node, uint16_t range);

/* Returns in *bytes_out how many bytes of a source's effects the range has staged in this attempt. */
enum err node_regroup_staged(struct node *node, uint16_t range, uint16_t bucket, uint16_t source,
    uint64_t *bytes_out) MUST_CHECK;
/* Within a txn: stores that number. A transaction that writes to a staging area must begin with this, so that a
 * changefeed can skip its entry: see effects_are_staged(). */
enum err node_regroup_set_staged(
    struct node *node, uint16_t range, uint16_t bucket, uint16_t source, uint64_t bytes) MUST_CHECK;

/* Returns whether the entry with these effects belongs to a regrouping, and so changes nothing that clients see. */
static inline bool effects_are_staged(struct bytes effects)
{
    struct effect first;
    return effect_next(&effects, &first) == OK && first.bucket == REGROUP_BUCKET;
}

/* Returns whether the entry with these effects is a node_regroup_enter() of the bucket. */
static inline bool effects_enter_attempt(struct bytes effects, uint16_t bucket)
{
    struct effect first;
    return effect_next(&effects, &first) == OK && first.bucket == REGROUP_BUCKET &&
        first.kind == EFFECT_PUT && first.key.size == 2 && load_u16_be(first.key.at) == bucket;
}

/* Regrouping shares the rate limit of replica moves, and pauses when they are paused. While writers are slowed or a
 * checkpoint is behind, it sends only 1 MiB a second. `holds_writers`: the regrouping itself has slowed them. */
bool node_move_may_send(const struct node *node, bool holds_writers);
void node_move_sent(struct node *node, uint64_t bytes);

#endif
