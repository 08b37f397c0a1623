#ifndef CLI_BACKUP_DELETED_H
#define CLI_BACKUP_DELETED_H

#include "cli/backup/restore.h"

/* Reads backups that a versioned S3 bucket keeps behind delete markers. Object Lock does not refuse a DELETE, but only
 * protects the version that it hides. These functions change nothing in the bucket. Unless --deleted is `yes`, they do
 * nothing where the versions cannot be listed. After an error input->chain.detail has the message. */

/* Makes input->file readable, if it names one deleted object. */
enum err deleted_find_file(struct restore_input *input) MUST_CHECK;
/* Opens input->chain. It gets the deleted files too if --deleted says so, if no other full backup is left, or if they
 * have the state of `time_ms`, unless that is INT64_MAX. Sets input->has_lost_latest if no full backup is visible. */
enum err deleted_open_chain(struct restore_input *input, int64_t time_ms) MUST_CHECK;
/* Like restore_choose(), but tries again with the deleted files if the others lack the state. */
enum err deleted_choose(struct restore_input *input, int64_t time_ms) MUST_CHECK;
/* Prints a note if the chain is without deleted files that exist. Unless it `looks_everywhere`, it looks
 * only up to the first log segment. */
void deleted_mention(struct restore_input *input, bool looks_everywhere);

#endif
