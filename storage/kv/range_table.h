#ifndef STORAGE_KV_RANGE_TABLE_H
#define STORAGE_KV_RANGE_TABLE_H

#include <pthread.h>
#include <stdbool.h>

#include "storage/kv/kv.h"
#include "storage/range_meta.h"

/* The metadata of every range of a replicated node: what is to be written and what is written. The
 * checkpoint, installs of snapshots and removals all write it, in transactions of their own.
 *
 * A writer holds `order` from before its transaction begins until its outcome is noted, so what is
 * stored is known exactly. `wanted` has a latch of its own, so that the owner of the engine can change it without
 * waiting for a transaction. */

struct range_slot {
    struct range_meta wanted; /* under latch */
    /* the rest under order */
    struct range_meta stored;
    struct range_meta written; /* by the transaction under way */
    bool in_store; /* range_table_load() has found a meta */
    bool is_journaled; /* the expiry journal has changes of a merge for the range */
    bool touched; /* `written` is valid */
};

struct range_table {
    pthread_mutex_t order;
    pthread_mutex_t latch;
    uint32_t ranges; /* highest range id + 1 */
    struct range_slot slots[];
};

/* NULL: no memory. */
struct range_table *range_table_new(uint32_t ranges);
void range_table_free(struct range_table *table);
/* Reads what the store has. ERR_CORRUPT. */
enum err range_table_load(
    struct range_table *table, const struct kv_ops *ops, struct kv_read *read) MUST_CHECK;

/* Sets and returns what is to be written for the range. From any thread. */
void range_table_want(struct range_table *table, uint16_t range, const struct range_meta *meta);
struct range_meta range_table_wanted(struct range_table *table, uint16_t range);
/* Both take over only term and vote, if they are newer: a vote that was given must never be lost. */
void range_table_want_hard(
    struct range_table *table, uint16_t range, const struct range_meta *meta);
void range_meta_merge_hard(struct range_meta *meta, const struct range_meta *other);

/* "Order held" below: the caller has locked `order`. */

/* Order held. Adds the range's meta to the transaction, as it is wanted now; nothing if that is stored already. */
enum err range_table_write(struct range_table *table, const struct kv_ops *ops,
    struct kv_write *write, uint16_t range) MUST_CHECK;
/* Order held. The same with a meta of the caller's. */
enum err range_table_write_as(struct range_table *table, const struct kv_ops *ops,
    struct kv_write *write, uint16_t range, const struct range_meta *meta) MUST_CHECK;
/* Order held. For a transaction that writes only a part of the data up to wanted.index: notes that the data is
 * complete only there. */
enum err range_table_write_partial(struct range_table *table, const struct kv_ops *ops,
    struct kv_write *write, uint16_t range) MUST_CHECK;
/* Order held. Notes the outcome of the transaction. */
void range_table_outcome(struct range_table *table, bool committed);

#endif
