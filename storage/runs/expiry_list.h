#ifndef STORAGE_RUNS_EXPIRY_LIST_H
#define STORAGE_RUNS_EXPIRY_LIST_H

#include "storage/runs/kv_runs.h"

/* The expiry index has another order than the keys, so a merge that kept it exact would rewrite it all over. A key that
 * goes through a run is in an *expiry list* instead: the keys of one transaction, by time. A list never changes, and so
 * may name keys that are gone or have another expiry. A merge that walks the tree replaces the older lists.
 *
 * Every value with an expiry that is in a run, or is_unindexed, has an entry in a list of its stack. */

struct listed {
    int64_t ms;
    uint32_t offset, size; /* of its key */
};

/* The entries of the next list. Zeroed at first. */
struct expiry_list {
    struct buffer keys;
    ARRAY(struct listed) entries;
};

/* Keys must rise. A value without an expiry adds nothing. */
enum err expiry_list_add(
    struct expiry_list *list, struct bytes key, const struct value *value) MUST_CHECK;
/* Adds the list to its stack, unless it is empty, and empties it. `info` has range, bucket and owner. */
enum err expiry_list_write(struct expiry_list *list, const struct kv_ops *ops,
    struct kv_write *write, uint32_t page_bytes, struct run_info info) MUST_CHECK;
void expiry_list_deinit(struct expiry_list *list);
/* Returns about how many entries of a stack's lists are due. */
uint64_t expiry_lists_due(const struct run_stack *stack, int64_t now_ms);

/* ---- for the engine's owner ---- */

enum { EXPIRED_AGAIN_MS = 10000 }; /* until a key that was handed out is looked at again */

/* What has become of an entry that is due. */
enum due_result {
    DUE_STALE, /* its key is gone, or expires at another time */
    DUE_HANDED_OUT,
    DUE_SKIPPED, /* a newer run seems to have the key, so the walk returns after that run is merged */
    DUE_WAITS, /* for a disk read. The walk goes on only to start more of these */
    DUE_STOPS,
};

struct due_walk {
    struct run_source source;
    int64_t until;
    /* Runs with ids above `owner` are newer than the entry. */
    enum due_result (*visit)(void *ctx, struct kv_expiry entry, uint64_t owner);
    void *ctx;
};

/* Returns whether a walk has work before `until`. */
bool expiry_lists_are_due(const struct run_stack *stack, int64_t until);
/* Visits the due entries that the last calls have left. False: a visit has stopped the walk. */
bool expiry_lists_walk(const struct run_stack *stack, const struct due_walk *walk);

#endif
