#ifndef CLUSTER_NODE_READ_READ_H
#define CLUSTER_NODE_READ_READ_H

#include "cluster/node/node.h"

/* Reads and scans of the local replicas. */

/* Returns the ticket that a read-only reply waits for. It confirms that this node led the range at this moment; with
 * NODE_PENDING, that everything proposed so far is committed; and if the reply treats keys as expired, that the next
 * leader will do so too. 0: no wait is needed (a group of one, a valid lease, or NODE_ALL_RANGES in a cluster). */
enum node_view { NODE_COMMITTED, NODE_PENDING };
ticket_t node_read_ticket(struct node *node, uint16_t range, enum node_view view);

/* ERR_NOT_FOUND if absent or expired at node_expiry_ms(); ERR_CORRUPT if its stored bytes are damaged;
 * ERR_TOO_LARGE for a key over KEY_SIZE_MAX (no such key can exist: callers check first). The value
 * is valid until its command ends, or else until the turn ends (txn calls do not disturb it). */
enum err node_get(struct node *node, enum node_view view, uint16_t bucket, struct bytes key,
    struct value *value_out) MUST_CHECK;
/* As engine_values(). */
struct value_arena *node_values(struct node *node);
/* Reads a record that node_put_in() has written. */
enum err node_get_in(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out) MUST_CHECK;
/* The same for a caller that needs only type, expiry, version and size, as engine_get_header(). */
enum err node_get_header(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out) MUST_CHECK;

/* Returns whether the pending view still stores the key, although it has expired. */
bool node_has_expired(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* Notes that the current reply treats something in the range with this expiry as expired, as a read of a key would. */
void node_note_expired(struct node *node, uint16_t range, int64_t expires_ms);

/* The position of a walk over a bucket's keys in (range, key) order; absent and expired keys are left out. In a cluster
 * each range is walked at its leader (only_range). */
struct node_position {
    uint16_t only_range; /* 0: all ranges of this node */
    uint16_t range; /* 0: from the start */
    bool keys_only; /* the visitor uses no bytes of values: see struct engine_keys */
    uint32_t unwanted_types; /* this field and the next are those of struct engine_keys */
    bool *is_listed;
    uint16_t key_size;
    uint8_t key[EFFECT_KEY_MAX]; /* the walk goes on after this key */
};
/* Returns the position after this key of one range. The empty key sorts before all others. */
static inline struct node_position node_position_behind(uint16_t range, struct bytes key)
{
    struct node_position position = {
        .only_range = range, .range = range, .key_size = (uint16_t)key.size};
    if (key.size > 0) memcpy(position.key, key.at, key.size);
    return position;
}
/* Returns the position of a walk over keys only, after a random key of the range, or with 0 of any range; see
 * engine_random_key(). */
struct node_position node_random_position(
    struct node *node, uint16_t only_range, uint16_t bucket, uint64_t seed);
/* Visits up to `limit` entries from *position, which is advanced; *done_out at the end. each() may return
 * false to stop after this entry. With NODE_PENDING, keys that are only pending come with the last page. */
enum err node_walk(struct node *node, enum node_view view, uint16_t bucket,
    struct node_position *position, uint64_t limit, bool *done_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx) MUST_CHECK;
/* Visits committed keys in key order, over all ranges of this node or over `only_range` if that is not 0. The keys have
 * `prefix` and are greater than `after`. If after.at is NULL there is no lower bound; the empty key is a valid
 * bound. */
enum err node_page(struct node *node, uint16_t only_range, uint16_t bucket, struct bytes prefix,
    struct bytes after, uint64_t limit, bool *more_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx) MUST_CHECK;
/* The same for a visitor that uses no bytes of values. */
enum err node_page_keys(struct node *node, uint16_t only_range, uint16_t bucket,
    struct bytes prefix, struct bytes after, uint64_t limit, bool *more_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx) MUST_CHECK;
/* Returns whether node_count() is exact in this turn for hidden buckets. If not, the count has made some progress and
 * the loop is woken: call again in the next turn. An RPC whose evaluation then returns false waits for the count with
 * an extended deadline. Until that deadline is near, it does not block the later RPCs of its origin. */
bool node_counted(struct node *node);
/* The same for a client's bucket too, or for NODE_ALL_BUCKETS. That may take long in a store with sorted runs. */
bool node_counted_keys(struct node *node, uint16_t bucket);
/* For reports: turns the node_count() of a client's bucket into an estimate, which may also be too low but not 0. */
uint64_t node_estimate(struct node *node, uint16_t only_range, uint16_t bucket, uint64_t count);
/* For reports: also true if an exact count needs many disk reads. Overwritten keys then count twice. */
bool node_counted_roughly(struct node *node);
/* Returns the number of keys in a bucket, including expired ones that are not removed yet. It is never too low.
 * `only_range` is as in node_page(). */
uint64_t node_count(struct node *node, enum node_view view, uint16_t only_range, uint16_t bucket);

#endif
