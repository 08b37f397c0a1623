#ifndef CLI_BACKUP_RESTORE_H
#define CLI_BACKUP_RESTORE_H

#include "cli/backup/backup_structure.h"
#include "cli/backup/chain.h"
#include "cli/common/operator.h"

/* What the parts of `duramen restore` share. */

enum deleted { DELETED_AUTO, DELETED_YES, DELETED_NO };

struct restore_input {
    struct operator_input operator; /* with --in, --data, --bucket, --key-file and --dry-run */
    const char *at, *before, *cluster, *as;
    bool list, replace, allow_older, allow_empty, allow_eviction, allow_lost_ranges, allow_partial;
    enum deleted deleted;
    bool shows_deleted, has_lost_latest; /* deleted.h sets them */
    /* What is restored: a full backup, and if --in names a directory or S3 prefix, the log of this chain. */
    const char *file;
    const struct encryption_key *key;
    struct chain chain;
    struct place_cache cache;
    struct backup_bucket buckets[NODE_BUCKETS_MAX]; /* restore_read() fills them */
};

/* choose.c: reads the chain up to the point that the flags ask for, and says which that is. It refuses if that would be
 * a guess. `time_ms` is that of --at, or INT64_MAX. */
enum err restore_choose(struct restore_input *input, int64_t time_ms) MUST_CHECK;

/* Reads what is restored, as backup_read() does. */
enum err restore_read(struct restore_input *input, const char *folder,
    struct backup_observer observer, struct backup_info *info_out, char *detail,
    size_t detail_size) MUST_CHECK;
/* Prints the result as JSON, and returns the exit code. */
int restore_print_json(const struct restore_input *input, const char *place,
    const struct backup_info *info, const char *what);
/* Prints the result of a dry run, or of a restore into a data directory, and returns the exit code. */
int restore_finish(const struct restore_input *flags, const struct backup_info *info,
    const struct backup_structure *structure);
/* Warns if some buckets are older than the chosen point, or the restored cluster is ahead of this machine's clock. */
void restore_note_times(const struct restore_input *input, const struct backup_info *info);

/* fill.c: the online restore into an empty cluster or one bucket, or its continuation. Prints the result, and returns
 * the exit code. */
int cli_fill(struct restore_input *input);

#endif
