#ifndef TYPES_COLLECTION_HINTS_H
#define TYPES_COLLECTION_HINTS_H

#include "base/bytes.h"

/* A cache of the inner pages of trees by member, with which a search guesses its leaf and reads only that.
 *
 * The cache may be stale, and writes do not invalidate it. The search accepts a guessed leaf only if the leaf exists
 * and the member lies between its first and its last key: then no other leaf of the tree can have the member.
 *
 * That relies on one fact: a part that was once a leaf of this tree is still one, or is deleted. The numbers of
 * committed parts are never used again, so the cache is filled from committed pages only. The owner must free it, or
 * change its scope (collection_store.hints), if an id may come back with another history, as by a restore. */

struct hint_node;
struct hints;

/* Takes at most about `memory` bytes. NULL: that is too little, or there is no memory. free() frees it. */
struct hints *hints_new(size_t memory);

/* Prefetching takes two steps, so that the cache misses of several members overlap. Neither reads a part. */

/* Prefetches and returns the cached page above the member's leaf, if the collection that was last searched under this
 * scope is still there. NULL: there is no guess. The next search may replace the page. */
const struct hint_node *hints_approach(struct hints *hints, uint64_t scope, struct bytes member);
/* Writes the key (PART_KEY_SIZE bytes) of the leaf that the member is probably in. False: there is no guess. */
bool hints_predict(struct hints *hints, uint64_t scope, const struct hint_node *node,
    struct bytes member, uint8_t *key_out);

#endif
