#ifndef CLUSTER_NODE_WHOLE_VALUES_H
#define CLUSTER_NODE_WHOLE_VALUES_H

#include "cluster/node/node.h"

/* A reader of the log that cannot apply deltas marks the key prefixes that it reads, and the leader then logs the whole
 * value of each string under them. A changefeed marks its prefix, and the continuous backup of 0.8.0 marks all keys.
 *
 * A mark is a record of the range, so every later leader heeds it. It lasts until the WAL has lost the first entry
 * after its last renewal: no reader can resume from there. All functions are for the leader of the range. */

/* The one question that a writer asks before it logs only a part of a string. `version` is that of the value which the
 * write changes; 0: there is none. */
bool node_must_log_whole(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, uint64_t version);
/* Adds or renews a mark, which is heeded at once and stored within a tick. Returns whether the mark is
 * committed. Safe within a transaction. */
bool node_mark_prefix(struct node *node, uint16_t range, uint16_t bucket, struct bytes prefix);
/* Proposes the new marks now. Errors as node_admit(). */
enum err node_store_marks(struct node *node, uint16_t range) MUST_CHECK;
/* Marks all keys in each range that this node leads, and proposes the new marks. */
void node_mark_all_keys(struct node *node);
/* The key of that mark's record in NUMBERS_BUCKET. */
#define ALL_KEYS_MARK NUMBERS_WHOLE_PREFIX "\xff\xff"
/* Within a txn: like node_put_value(), but the transaction's previous put of the key is not logged. */
bool node_put_instead(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);

#endif
