#ifndef CLUSTER_NODE_TXN_H
#define CLUSTER_NODE_TXN_H

#include "cluster/node/node.h"

/* One transaction at a time; its effects are visible to NODE_PENDING reads at once and are proposed
 * together at commit. Callers ask node_admit() first, so that nothing here can fail half way. */

/* OK, ERR_FULL, ERR_TOO_LARGE, ERR_POISONED, or ERR_AGAIN: keep the command and try again after the
 * next wake or tick. `size`: about what keys and values of the command add up to. */
enum err node_admit(struct node *node, size_t size) MUST_CHECK;
/* The same for a transaction that only removes: a full disk does not refuse it. */
enum err node_admit_removal(struct node *node, size_t size) MUST_CHECK;
/* Uncommitted entries take too much memory, and some are of this range (0: of any). Its clients wait for those. */
bool node_is_congested(const struct node *node, uint16_t range);
/* A write that has not been proposed after so long is refused. */
enum { NODE_PACED_MS_MAX = 30000 };
/* Client writes to the range have to wait a moment, so that a replica can catch up. Range 0: to any range. */
bool node_holds_writes(const struct node *node, uint16_t range);
void node_txn_begin(struct node *node);
/* The open transaction may share its entry, and so its version and its ticket, with others that write other keys. */
void node_txn_share(struct node *node);
/* The open transaction may take several entries and WAL records, up to node_txn_limit(). */
void node_txn_allow_large(struct node *node);
size_t node_txn_limit(const struct node *node);
/* Says which limit a transaction was too large for, and what lifts it. */
const char *node_txn_refusal(const struct node *node);
/* From now on, the open transaction logs only its last write of each key. */
void node_txn_keep_last(struct node *node);
/* Returns where to write value_size bytes before anything else is called; NULL: this transaction
 * would become too large or there is no memory, and is to be aborted. A large value (VALUE_LARGE) that is replaced or
 * deleted becomes a chore of its bucket, under its id and 8 zeros, which is due at once. */
uint8_t *node_put(
    struct node *node, uint16_t bucket, struct bytes key, size_t value_size, int64_t expires_ms);
/* The same into a range that is not the key's own: for records that belong to other keys. */
uint8_t *node_put_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms);
/* As node_put_in(), without expiry, for a page that changes little: the log may get a patch. `old` is the page as the
 * transaction has read it in the pending view. Only for buckets of parts, because readers of the log expect patches
 * nowhere else. */
uint8_t *node_rewrite_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, const struct value *old);
/* As node_put_in(), with the size, expiry and flags of `value`, whose bytes must be there only if it is large. One
 * with the id of what it replaces leaves no chore. */
uint8_t *node_put_as(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);
/* And copies its bytes. */
bool node_put_value(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);
/* Writes an id for a large value that never comes again, in this cluster or one that is restored from it. */
void node_new_id(struct node *node, uint16_t range, uint16_t slot, uint8_t id_out[VALUE_ID_SIZE]);
/* Gives an id another slot, so that it still differs from all others. */
static inline void node_move_id(uint8_t id[VALUE_ID_SIZE], uint16_t slot)
{
    enum { HIGH_INDEX_AT = 8 }; /* bits that the index of an entry hardly ever uses */
    uint16_t moved = load_u16_be(id) ^ slot;
    store_u16_be(id + HIGH_INDEX_AT, load_u16_be(id + HIGH_INDEX_AT) ^ moved);
    store_u16_be(id, slot);
}
/* Deleting what is absent is allowed (and logged): look first. False: as NULL above. */
bool node_delete(struct node *node, uint16_t bucket, struct bytes key);
bool node_delete_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* Deletes a large value that another key has now: it leaves no chore. */
bool node_forget_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* How many effects the open transaction has. */
size_t node_txn_effects(const struct node *node);
/* Removes all keys of a bucket, with parts and chores, in one range; or on a single node in NODE_ALL_RANGES. */
bool node_clear(struct node *node, uint16_t bucket, uint16_t range);
/* How far the open transaction has come; its fields are the node's. Savepoints nest, and need not be given back. */
struct node_savepoint {
    size_t effects, bytes, superseded_bytes, entry_bytes;
    size_t compacted; /* superseded_bytes after its last node_txn_compact() */
    const void *scratch;
    size_t scratch_used;
    uint32_t touched, buckets, number;
};
struct node_savepoint node_txn_savepoint(const struct node *node);
/* Drops the effects since then, which have made no bucket; the transaction goes on. Values that were read from them,
 * and later savepoints, are no longer valid. */
void node_txn_rollback(struct node *node, const struct node_savepoint *savepoint);
/* Frees the effects since the savepoint that later ones have superseded, if they are many. As after a rollback, values
 * that were read and later savepoints are no longer valid. */
void node_txn_compact(struct node *node, struct node_savepoint *savepoint);
/* Has on_end() called once, when the open transaction has been committed, with its ticket, or aborted. One may follow
 * it. False: none is open. */
bool node_txn_follow(
    struct node *node, void (*on_end)(void *ctx, bool committed, ticket_t ticket), void *ctx);
/* Proposes the effects; 0 if there were none. They must be of one range that this node serves, unless it is alone. */
ticket_t node_txn_commit(struct node *node);
/* Drops the effects since begin. */
void node_txn_abort(struct node *node);
/* Commits the open transaction if it is complete; else aborts it and returns 0. */
static inline ticket_t node_txn_end(struct node *node, bool complete)
{
    if (complete) return node_txn_commit(node);
    node_txn_abort(node);
    return 0;
}

#endif
