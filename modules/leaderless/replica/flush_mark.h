#ifndef MODULES_LEADERLESS_REPLICA_FLUSH_MARK_H
#define MODULES_LEADERLESS_REPLICA_FLUSH_MARK_H

#include "modules/leaderless/replica/leaderless.h"

/* A flush of a gossip bucket cannot list the keys that only an absent member has. So it leaves a mark in each range:
 * replicas delete whatever reaches them later with an older stamp, and stamp new writes above the mark.
 *
 * The mark is the tombstone of a fixed key, with a stamp that no client's write can have. Like any tombstone it is
 * replicated, also by older versions, and kept until every member has been checked for older values. */

enum { FLUSH_MARK_KEY_SIZE = 16 };

/* Writes the key of the range's mark to `at`, and returns it. */
struct bytes flush_mark_key(
    struct leaderless *leaderless, uint16_t range, uint8_t at[FLUSH_MARK_KEY_SIZE]);
/* The leaderless_request.change that writes a mark. */
enum err flush_mark_write(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out) MUST_CHECK;
/* Returns the time of the flush; 0: the record is no mark. */
uint64_t flush_mark_time(struct bytes record);

#endif
