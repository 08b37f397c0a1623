#ifndef STORAGE_RUNS_KV_RUNS_H
#define STORAGE_RUNS_KV_RUNS_H

#include <pthread.h>

#include "storage/runs/run_set.h"

/* Sorted runs in front of the trees of a store (docs/decisions/0094-sorted-runs.md). runs->ops is the store's own table
 * of calls, in which reads see runs and tree as one, and in which a flush or reset drops runs too. Its counts may be
 * too high (run_set.h). Its expiry index, sums and writes of keys are those of the tree.
 *
 * Each snapshot holds the set of runs that was committed with it. Transactions that change runs must not overlap, so
 * their callers hold range_table.order. */

struct runs {
    struct kv_ops ops;
    const struct kv_ops *tree;
    struct kv *kv;
    atomic_bool has_garbage; /* blocks of no run */

    /* flags, and the generation of `current`; while the outcome of a commit is open, `commits` instead */
    _Atomic uint64_t state;
    pthread_mutex_t lock; /* for the rest */
    uint64_t commits; /* that have begun */
    struct run_set *current;
    struct run_set *next; /* of that commit */
    struct run_totals totals; /* of `current` */
};

/* Call before the store has a snapshot. After OK, runs->ops.close() closes the store and frees the runs. ERR_CORRUPT: a
 * run is lost. */
enum err runs_open(const struct kv_ops *tree, struct kv *kv, struct runs **runs_out) MUST_CHECK;
/* Any thread may call this. */
struct run_totals runs_totals(struct runs *runs);

/* ---- snapshots ---- */

/* NULL: the snapshot has no runs or lists. */
static inline const struct run_set *runs_of(const struct kv_read *read)
{
    return ((const struct kv_front *)read)->set;
}

/* Its calls are those of the tree alone. The snapshot must be from runs->ops. */
static inline struct run_source runs_source(struct kv_read *read)
{
    const struct runs *runs = ((const struct kv_front *)read)->runs;
    return (struct run_source){.ops = runs->tree, .kv = runs->kv, .read = read};
}

/* False: no run with an id above `after` has the key. It reads nothing from disk. */
bool runs_may_have(const struct kv_read *read, uint16_t range, struct bytes key, uint64_t after);
/* Returns the most by which the counts of a range may be too high. */
uint64_t runs_guesses(const struct kv_read *read, uint16_t range);

/* ---- transactions ---- */

/* Returns the set that the transaction will commit; NULL: no memory. */
struct run_set *runs_edit(struct kv_write *write);

/* In kv_runs_cursor.c: sets the calls for cursors. */
void runs_set_cursor_ops(struct kv_ops *ops);

#endif
