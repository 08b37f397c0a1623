#ifndef STORAGE_ARCHIVE_LOG_REPLAY_H
#define STORAGE_ARCHIVE_LOG_REPLAY_H

#include "storage/archive/piece.h"

/* Turns a full backup and the log after it into the backup of a later point. It sorts the log's effects by key, and
 * merges them into the entries of the full backup while that is read. So it reads and writes only in sequence. */

struct log_replay;

/* Sorted effects beyond `memory` bytes go to an unnamed file in the directory `folder`, if one is given. NULL: no
 * memory. */
struct log_replay *log_replay_new(uint32_t ranges, size_t memory, const char *folder);
/* NULL is fine. */
void log_replay_free(struct log_replay *replay);
/* Takes an entry that point_advance() has accepted. ERR_CORRUPT, ERR_NOMEM, or an error of the file. */
enum err log_replay_add(struct log_replay *replay, const struct log_entry *entry) MUST_CHECK;

/* Begins a pass over the full backup. take() gets blocks of entries, as a backup has them. */
enum err log_replay_begin(
    struct log_replay *replay, enum err (*take)(void *ctx, struct bytes raw), void *ctx) MUST_CHECK;
/* Merges the next block of the full backup. ERR_CORRUPT also if a patch does not fit its base. */
enum err log_replay_merge(struct log_replay *replay, struct bytes raw) MUST_CHECK;
/* Passes the remaining entries to take(). */
enum err log_replay_end(struct log_replay *replay) MUST_CHECK;

#endif
