#ifndef CLI_BACKUP_PREFETCH_H
#define CLI_BACKUP_PREFETCH_H

#include "cli/backup/place.h"

/* Downloads log segments from S3 in parallel, ahead of a reader that takes them in order. */

struct prefetch;

/* Borrows its arguments. `only_events` leaves out segments without a flush or drop. Returns NULL for a local directory,
 * or without memory; the other functions accept that. */
struct prefetch *prefetch_start(
    const char *place, const struct backup_name *pieces, size_t count, bool only_events);
/* Waits for the segment's first part, which the caller then owns, and discards earlier segments. The result is zeroed
 * if the download has failed or was not planned, so the reader tries by itself and reports the error. */
struct s3_download prefetch_take(struct prefetch *self, const struct backup_name *piece);
void prefetch_stop(struct prefetch *self);

#endif
