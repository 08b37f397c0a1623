#ifndef CLI_BACKUP_BACKUP_DROP_H
#define CLI_BACKUP_BACKUP_DROP_H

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
 * is `due` for removal. */
bool backup_drops_judge(struct backup_drops *drops, const char *path, bool due);
/* The backup was removed: removes its PATH.keep, if there is one. */
void backup_drops_forget(const char *path);
bool backup_drops_has_mark(const char *path);

#endif
