#ifndef STORAGE_RUNS_RUN_SET_H
#define STORAGE_RUNS_RUN_SET_H

#include "base/array.h"
#include "base/buffer.h"
#include "storage/runs/run.h"

/* The runs that one snapshot of the store has. A write transaction edits a copy, and stores it in META_RUNS. A set that
 * readers can see never changes.
 *
 * A run's entry is newer than the tree's, and than those of runs with lower ids. So a key may be written to the tree
 * only if no run has it, or by the merge of those runs. */

enum { RUN_STACKS_MAX = 768 }; /* META_RUNS is one value */

struct run_array {
    struct run **at;
    size_t count, capacity;
};

/* The runs and expiry lists of one bucket in one range, oldest first. */
struct run_stack {
    uint16_t range, bucket;
    struct run_array runs, lists;
    uint64_t dropped, lists_dropped; /* those with ids up to here are garbage */

    /* A checkpoint that does not look a key up guesses that it is new. So `keys` may be too high, and never too low. */
    int64_t keys; /* what the runs add to the tree's count */
    uint64_t counted,
        guessed; /* runs with ids above the first and up to the second may have guesses */
    int64_t keys_guessed, keys_since; /* the share of those runs in `keys`, and of the newer ones */
    uint32_t samples,
        samples_old; /* sampled entries of those runs, and the ones that a guess would count twice */

    uint64_t listed_due; /* keys that had expired when the last merge listed them; not stored */
};

/* One merge runs at a time. */
struct run_merge {
    uint64_t through; /* it takes the stack's runs up to this id; 0: there is no merge */
    uint16_t range, bucket;
    bool walks; /* it reads all keys of the tree, and replaces the stack's older lists */
    int64_t keys; /* the share of its runs in the stack's `keys` */
    uint16_t position_size;
    uint8_t position[KEY_SIZE_MAX_STORED]; /* lower keys of its runs are in the tree, and hidden */
};

struct run_set {
    atomic_uint holders;
    uint64_t generation;
    uint64_t next_id;
    ARRAY(struct run_stack) stacks; /* by range and bucket */
    struct run_merge merge;
};

struct run_totals {
    uint64_t generation;
    uint64_t runs, deepest; /* in all stacks, and in one */
    uint64_t entries, bytes; /* of runs, as far as they are not merged yet */
    uint64_t index_bytes; /* of runs and lists, in memory */
    bool is_merging, is_guessed;
};

/* ---- life ---- */

/* Reads the snapshot's set and the indexes of its runs. ERR_CORRUPT: one is lost. *has_garbage_out: the store has
 * blocks of no run. */
enum err run_set_load(
    const struct run_source *source, struct run_set **set_out, bool *has_garbage_out) MUST_CHECK;
/* Returns the generation of the snapshot's set, which is 0 before the first run. */
enum err run_set_generation(
    const struct kv_ops *ops, struct kv_read *read, uint64_t *generation_out) MUST_CHECK;
/* Returns a copy with the next generation; NULL: no memory. */
struct run_set *run_set_copy(const struct run_set *set);
enum err run_set_store(
    const struct run_set *set, const struct kv_ops *ops, struct kv_write *write) MUST_CHECK;
/* Accepts NULL. */
void run_set_release(struct run_set *set);

/* ---- reading; `set` may be NULL ---- */

/* Returns the index of the first stack that is not before this bucket of the range. */
size_t run_set_place(const struct run_set *set, uint32_t range, uint16_t bucket);
/* NULL: there is none. */
struct run_stack *run_set_stack(const struct run_set *set, uint16_t range, uint16_t bucket);
bool run_set_is_merging(const struct run_set *set, const struct run_stack *stack);
struct run_totals run_set_totals(const struct run_set *set);
/* Returns whether the blocks with this id belong to a run or list. */
bool run_set_has(const struct run_set *set, uint64_t id);

static inline struct bytes run_merge_position(const struct run_merge *merge)
{
    return bytes_of(merge->position, merge->position_size);
}

/* Returns the entries of the runs with ids above `after` and up to `through`. */
uint64_t run_array_entries(const struct run_array *array, uint64_t after, uint64_t through);

static inline bool run_stack_is_guessed(const struct run_stack *stack)
{
    return stack->guessed > stack->counted;
}

/* Finds the runs that may have a key, newest first. */
struct run_search {
    const struct run_stack *stack;
    uint64_t hash;
    size_t first, end; /* of the runs that are left */
};
/* The search takes the runs with ids above `after` and up to `through`. */
struct run_search run_search_begin(
    const struct run_set *set, uint16_t range, struct bytes key, uint64_t after, uint64_t through);
/* NULL: no further run has the key. */
const struct run *run_search_next(struct run_search *search);
/* Returns the key's newest entry in the runs up to `through`, as run_get() does. */
enum err run_set_get(const struct run_set *set, const struct run_source *source, uint16_t range,
    struct bytes key, uint64_t through, struct bytes *stored_out) MUST_CHECK;

/* ---- editing a copy ---- */

/* Returns the stack, which it adds if there is none; NULL: no memory. Other stacks may move. */
struct run_stack *run_set_add_stack(struct run_set *set, uint16_t range, uint16_t bucket);
/* Takes over a run or list of a stack that exists. ERR_NOMEM releases it. */
enum err run_set_add(struct run_set *set, struct run *run) MUST_CHECK;
/* Drops the runs and the lists up to these ids. */
void run_stack_drop(struct run_stack *stack, uint64_t runs, uint64_t lists);
/* Drops a stack with its merge. */
void run_set_remove(struct run_set *set, struct run_stack *stack);
/* Notes what the stack's newest run adds to its keys. */
void run_stack_add_keys(struct run_stack *stack, int64_t keys, bool is_guessed);
/* Notes that the runs up to `through` have no guesses any more. */
void run_stack_counted(struct run_stack *stack, uint64_t through);

#endif
