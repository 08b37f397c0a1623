#ifndef CLUSTER_NODE_TXN_TXN_H
#define CLUSTER_NODE_TXN_TXN_H

#include "cluster/node/node.h"

/* One transaction at a time; its effects are visible to NODE_PENDING reads at once and are proposed together at commit.
 * Callers call node_admit() first, so that nothing here can fail half way. */

/* Checks whether a write may begin. Returns OK, ERR_FULL, ERR_TOO_LARGE, ERR_POISONED, or ERR_AGAIN: keep the command
 * and retry after the next wake or tick. `size` is about the bytes of the command's keys and values. */
enum err node_admit(struct node *node, size_t size) MUST_CHECK;
/* Like node_admit(), for a transaction that only deletes: a full disk does not refuse it. */
enum err node_admit_removal(struct node *node, size_t size) MUST_CHECK;
/* Returns whether uncommitted entries take too much memory, and some are of this range (0: of any). The range's clients
 * then wait for them. */
bool node_is_congested(const struct node *node, uint16_t range);
/* A write that has not been proposed after so long is refused. */
enum { NODE_PACED_MS_MAX = 30000 };
/* Returns whether client writes to the range (0: to any range) are throttled, so that a replica can catch up. */
bool node_holds_writes(const struct node *node, uint16_t range);
void node_txn_begin(struct node *node);
/* Lets the open transaction share its entry, and so its version and its ticket, with others that write other keys. */
void node_txn_share(struct node *node);
/* Lets the open transaction take several entries and WAL records, up to node_txn_limit(). */
void node_txn_allow_large(struct node *node);
size_t node_txn_limit(const struct node *node);
/* Lets the open transaction exceed that limit by `size` so many times. Returns whether `size` more bytes then fit. */
bool node_txn_overdraw(struct node *node, size_t size, uint32_t times);
/* Call before the commit. False: the transaction is over its limit, and must be aborted. */
bool node_txn_end_overdraft(struct node *node);
/* Returns a message that names the limit which a transaction exceeded, and how to raise it. */
const char *node_txn_refusal(const struct node *node);
/* From now on, the open transaction logs only its last write of each key. */
void node_txn_keep_last(struct node *node);
/* Puts a key. Returns a buffer for value_size bytes, which the caller fills before any other call. NULL: the
 * transaction would become too large or there is no memory, and it must be aborted. Replacing or deleting a large value
 * (VALUE_LARGE) leaves a GC task in its bucket, which is due at once; the task's key is the value's id and 8 zero
 * bytes. */
uint8_t *node_put(
    struct node *node, uint16_t bucket, struct bytes key, size_t value_size, int64_t expires_ms);
/* Like node_put(), into a range that need not be the key's own: for records that belong to other keys. */
uint8_t *node_put_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms);
/* As node_put_in(), without expiry, for a page that changes little: the WAL may get a patch. `old` is the page as the
 * transaction has read it in the pending view. Only for buckets of pages. */
uint8_t *node_rewrite_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, const struct value *old);
/* Like node_put_in(), with the size, expiry and flags of `value`. Its bytes are needed only if it is large. A large
 * value with the same id as the one that it replaces leaves no GC task. */
uint8_t *node_put_as(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);
/* Like node_put_as(), for a client's key that changes little: the WAL may get a patch. Ask node_may_patch_key()
 * first. `old` is the key's value as the transaction has read it in the pending view, and its bytes must not have been
 * released. */
uint8_t *node_rewrite_as(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value, const struct value *old);
/* Returns whether node_renew() can serve for a key that node_may_patch_key() has allowed, and counts the value
 * against the limit of uncommitted renewals. `old` needs no bytes. */
bool node_admit_renewal(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *old);
/* Gives a key another expiry, at a cost that does not grow with its size. `value` is the key's header in the pending
 * view, with that expiry. False: as NULL from node_put(). */
bool node_renew(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);
/* Like node_put_as(), but also copies the value. */
bool node_put_value(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *value);
/* Writes a new id for a large value. It is never reused, in this cluster or in one that is restored from it. */
void node_new_id(struct node *node, uint16_t range, uint16_t slot, uint8_t id_out[VALUE_ID_SIZE]);
/* Gives an id another slot, so that it still differs from all others. */
static inline void node_move_id(uint8_t id[VALUE_ID_SIZE], uint16_t slot)
{
    enum { HIGH_INDEX_AT = 8 }; /* bits that the index of an entry hardly ever uses */
    uint16_t moved = load_u16_be(id) ^ slot;
    store_u16_be(id + HIGH_INDEX_AT, load_u16_be(id + HIGH_INDEX_AT) ^ moved);
    store_u16_be(id, slot);
}
/* Deleting an absent key is allowed, but is logged, so check first. False: as NULL from node_put(). */
bool node_delete(struct node *node, uint16_t bucket, struct bytes key);
bool node_delete_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* Deletes the key of a large value that has moved to another key, so it leaves no GC task. */
bool node_forget_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* How many effects the open transaction has. */
size_t node_txn_effects(const struct node *node);
/* Removes all keys of a bucket, with their pages and GC tasks, in one range; or on a single node in NODE_ALL_RANGES. */
bool node_clear(struct node *node, uint16_t bucket, uint16_t range);
struct node_gc_task {
    uint16_t range, bucket; /* of NODE_CHORE_BUCKETS */
    uint8_t key[VALUE_ID_SIZE + sizeof(uint64_t)];
    size_t new_pages; /* that the transaction has put since the task before */
};
/* A position in the open transaction; its fields are private. Savepoints nest, and need not be released. */
struct node_savepoint {
    size_t effects, bytes, superseded_bytes, entry_bytes;
    size_t compacted, clears; /* superseded_bytes and clears at its last node_txn_compact() */
    const void *scratch;
    size_t scratch_used, marks, marks_taken;
    uint32_t touched, buckets, number;
};
struct node_savepoint node_txn_savepoint(const struct node *node);
/* Drops the effects since the savepoint, which must not have created a bucket; the transaction goes on. Values that
 * were read from those effects, and later savepoints, are no longer valid. */
void node_txn_rollback(struct node *node, const struct node_savepoint *savepoint);
/* Frees the effects since the savepoint that later ones have made needless, if they are many. As after a rollback,
 * values that were read, their versions and later savepoints are no longer valid. */
void node_txn_compact(struct node *node, struct node_savepoint *savepoint);
/* Takes a GC task that may remove pages which the open transaction has put since node_txn_keep_last(). A rollback may
 * have removed the task. False: there is none left. */
bool node_txn_take_gc_task(struct node *node, struct node_gc_task *task_out);
/* Returns whether a large value's id seems to come from the open transaction. Rarely it is wrongly true. */
bool node_txn_has_made(const struct node *node, uint16_t range, const uint8_t id[VALUE_ID_SIZE]);
/* Registers on_end(), which is called once when the open transaction is committed (with its ticket) or aborted. A
 * transaction can have only one such callback. False: no transaction is open. */
bool node_txn_follow(
    struct node *node, void (*on_end)(void *ctx, bool committed, ticket_t ticket), void *ctx);
/* Returns whether the open transaction has put a paged string that a changefeed watches. The feed gets only a
 * transaction's last write of it, so a batch must go on in another. */
bool node_txn_wants_copies(const struct node *node);
/* Proposes the effects, and returns their ticket; 0 if there were none. In a cluster they must all be of one range that
 * this node serves. */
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
