#ifndef CLUSTER_NODE_TXN_TXN_INTERNAL_H
#define CLUSTER_NODE_TXN_TXN_INTERNAL_H

#include "cluster/node/node_internal.h"

/* What the files of a transaction share. */

enum { TIME_BYTES = 8 };

/* Returns whether an effect of this size begins another entry. */
static inline bool txn_must_split(const struct node *node, size_t size)
{
    return node->txn.may_split && node->txn.entry_bytes > TIME_BYTES &&
        node->txn.entry_bytes + size > node->config.entry_bytes;
}

/* txn_admit.c */
/* Checks the limits for one more effect, and begins another entry if it needs one. Space for a dedup record is always
 * reserved. */
bool txn_make_room(struct node *node, size_t size, bool is_receipt);

/* txn.c */
uint8_t *txn_effect_take(struct node *node, size_t size);
void txn_scratch_reset(struct node *node);
uint8_t *txn_append(
    struct node *node, struct group *group, struct effect *effect, size_t value_size);
/* Marks the transaction's earlier effect on the same key as superseded, if it has one. */
void txn_supersede(struct node *node, struct txn_effect *newest);
/* Like node_txn_rollback(), but the dropped effects stay in their array, and the quota notes stay as they are. */
void txn_drop_effects(struct node *node, const struct node_savepoint *savepoint);

/* txn_effects.c */
/* Like txn_append(), with the checks and records that a bucket needs. */
uint8_t *txn_add_effect(struct node *node, struct effect *effect, size_t value_size);

/* txn_marks.c */
/* Marks the key of an effect. False: no memory. */
bool txn_mark(struct node *node, const struct effect *effect);

/* txn_patch.c */
/* Gives the pending view the put that a renewal stands for: it has a size, but the committed state has its bytes. */
void txn_show_renewal(struct pending_entry *entry);

/* txn_gc.c and txn_compact.c; for a transaction that keeps only its last writes */
/* Call for each put or delete in a hidden bucket. */
void txn_note_hidden(struct node *node, uint16_t bucket, const struct txn_effect *added);
/* Call before the commit. Drops the effects that a clear or a GC task has made needless. */
void txn_compact_all(struct node *node);

/* txn_copies.c */
/* Call last before the commit, if node_txn_wants_copies(). */
void txn_add_copies(struct node *node);

/* txn_usage.c */
uint8_t *txn_append_counted(
    struct node *node, struct group *group, struct effect *effect, size_t value_size);

/* txn_commit.c */
void txn_propose_time(struct group *group);

#endif
