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

struct hints;

/* Takes at most about `memory` bytes. NULL: that is too little, or there is no memory. free() frees it. */
struct hints *hints_new(size_t memory);
/* For prefetching: writes the key (PART_KEY_SIZE bytes) of the leaf that the member is probably in, if the collection
 * that was last searched under this scope is still there. Reads no part. False: there is no guess. */
bool hints_predict(struct hints *hints, uint64_t scope, struct bytes member, uint8_t *key_out);

#endif
