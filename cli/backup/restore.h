#ifndef CLI_BACKUP_RESTORE_H
#define CLI_BACKUP_RESTORE_H

#include "cli/backup/chain.h"
#include "cli/common/operator.h"

/* What the parts of `duramen restore` share. */

struct restore_input {
    struct operator_input operator; /* with --in, --data, --bucket, --key-file and --dry-run */
    const char *at, *before, *cluster, *as;
    bool list, replace, accepts_lost_ranges;
    /* What is restored: a full backup, and if --in names a place, the log of this chain. */
    const char *file;
    const struct encryption_key *key;
    struct chain chain;
};

/* Reads that, as backup_read() does. */
enum err restore_read(const struct restore_input *input, const char *folder,
    struct backup_observer observer, struct backup_info *info_out, char *detail,
    size_t detail_size) MUST_CHECK;
/* Prints the result as JSON, and returns the exit code. */
int restore_print_json(const struct restore_input *input, const char *place,
    const struct backup_info *info, const char *what);
/* Warns if some buckets are older than the chosen point, or the restored cluster is ahead of this machine's clock. */
void restore_note_times(const struct restore_input *input, const struct backup_info *info);

/* fill.c: fills an empty cluster or one bucket, or goes on with that. Says what came of it; returns the exit code. */
int cli_fill(struct restore_input *input);

#endif
