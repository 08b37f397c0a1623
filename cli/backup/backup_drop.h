#ifndef CLI_BACKUP_BACKUP_DROP_H
#define CLI_BACKUP_BACKUP_DROP_H

#include "cli/backup/backup_folder.h"
#include "storage/archive/backup.h"

/* Finds the backups that `--keep` must not remove, because a bucket shrank sharply after them
 * (docs/decisions/0076-backups-are-removed-only-on-proof.md). The caller goes through the backups of one cluster from
 * the newest to the oldest: it reads each into `here`, and calls backup_drops_judge(). */

struct backup_size {
    uint64_t keys, bytes;
};

struct backup_drops {
    int64_t now_ms; /* of the newest backup: keys that expire by then count in no backup */
    struct backup_bucket here[NODE_BUCKETS_MAX]; /* in the current backup */
    struct bucket_history {
        struct backup_size
            least; /* the minimum in newer backups, back to the last one kept for this bucket */
        struct backup_size kept; /* the maximum in the backups kept for this bucket */
        bool dropped; /* the bucket shrank after the current backup */
    } buckets[NODE_BUCKETS_MAX];
};

/* NULL: no memory. Freed with free(). */
struct backup_drops *backup_drops_new(void);
/* Returns true if the backup must be kept. Writes PATH.keep for a new drop. Warns for a new drop, and if a kept backup
 * is `due` for removal. *next is the next newer backup; if PATH.keep names the one that was next at the time of the
 * drop, *next becomes that. */
bool backup_drops_judge(
    struct backup_drops *drops, const char *path, bool due, struct backup_moment *next);
/* Reads which backup a .keep file names as the next. Its time is 0 in a file of 0.9.0 or an older release. */
enum err backup_drops_read_next(const char *mark, struct backup_moment *next_out) MUST_CHECK;

#endif
