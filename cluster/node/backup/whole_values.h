#ifndef CLUSTER_NODE_BACKUP_WHOLE_VALUES_H
#define CLUSTER_NODE_BACKUP_WHOLE_VALUES_H

#include "cluster/node/node.h"

/* A reader of the log that cannot apply deltas marks the key prefixes that it reads, and the leader then logs the whole
 * value of each string under them. A changefeed marks its prefix: those strings stay in pages, and the log gets copies.
 * The continuous backup of 0.8.0 marks all keys, and then strings are stored as one value. That of 0.9.0 marks
 * them only against patches. No mark allows patches of the strings under it.
 *
 * A mark is a record of the range, so every later leader heeds it. It lasts until the WAL has lost the first entry
 * after its last renewal: no reader can resume from there. All functions are for the leader of the range. */

/* Returns whether a write must keep a string out of pages, for the continuous backup of 0.8.0. `version` is that of the
 * value which the write changes; 0: there is none. */
bool node_must_log_whole(struct node *node, uint16_t range, uint16_t bucket, uint64_t version);
/* Returns whether a changefeed may have marked the key. */
bool node_is_watched(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* Returns whether all readers of the log can do with an EFFECT_PATCH_KEY for this value. */
bool node_may_patch_key(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);
/* Adds or renews a mark, which is heeded at once and stored within a tick. Returns whether the mark is
 * committed. Safe within a transaction. */
bool node_mark_prefix(struct node *node, uint16_t range, uint16_t bucket, struct bytes prefix);
/* Proposes the new marks now. Errors as node_admit(). */
enum err node_store_marks(struct node *node, uint16_t range) MUST_CHECK;
/* Marks all keys in each range that this node leads, and proposes the new marks. */
void node_mark_all_keys(struct node *node, bool reads_pages);
/* The key of the record of 0.8.0's mark in NUMBERS_BUCKET. */
#define ALL_KEYS_MARK NUMBERS_WHOLE_PREFIX "\xff\xff"
/* Within a txn: like node_put_value(), but the transaction's previous put of the key is not logged. */
bool node_put_instead(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);

/* Calls node_put_copy() and fills in the string. False: it gets no copy, and what was put is rolled back. */
typedef bool node_copy_fn(void *ctx, const struct effect *header);
/* Makes the open transaction's commit call copy() for each paged string that the transaction leaves. */
void node_txn_want_copies(struct node *node, node_copy_fn *copy, void *ctx);
/* Within a node_copy_fn: returns a buffer for the string. NULL: no room. */
uint8_t *node_put_copy(struct node *node, struct effect header, size_t size);

#endif
