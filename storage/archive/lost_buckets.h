#ifndef STORAGE_ARCHIVE_LOST_BUCKETS_H
#define STORAGE_ARCHIVE_LOST_BUCKETS_H

#include "base/stored.h"
#include "storage/archive/backup_format.h"

/* A salvaged file may lack range 0, which says what buckets there are and where their keys are. The keys themselves
 * show enough to reach them again. */

/* Zeroed at first. */
struct lost_buckets {
    struct lost_bucket {
        uint64_t keys;
        uint16_t range; /* of the last key */
        bool is_spread, is_leaderless;
    } at[NODE_BUCKETS_MAX][2]; /* [1]: under the staged number */
};

/* Takes an entry of a data range. */
void lost_buckets_note(struct lost_buckets *buckets, const struct backup_entry *entry);
/* Appends entries of range 0 for all buckets that have keys. A bucket that had a name is called salvaged-ID.
 * ERR_NOMEM. */
enum err lost_buckets_describe(
    const struct lost_buckets *buckets, uint32_t ranges, struct buffer *raw_out) MUST_CHECK;

#endif
