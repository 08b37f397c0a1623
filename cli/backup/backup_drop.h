#ifndef CLI_BACKUP_BACKUP_DROP_H
#define CLI_BACKUP_BACKUP_DROP_H

#include "base/bytes.h"
#include "base/err.h"

/* Finds the backups that `--keep` must not remove, because a bucket shrank sharply after them
 * (docs/decisions/0076-backups-are-removed-only-on-proof.md). The caller goes through the backups of one cluster from
 * the newest to the oldest: backup_drops_begin(), backup_drops_add() for all entries, backup_drops_judge(). */

struct backup_drops;

/* Keys that expire by `now_ms` count in no backup. NULL: no memory. Freed with free(). */
struct backup_drops *backup_drops_new(int64_t now_ms);
void backup_drops_begin(struct backup_drops *drops);
/* `entries`: as backup_read() gives them. */
enum err backup_drops_add(struct backup_drops *drops, struct bytes entries) MUST_CHECK;
/* True: the backup must stay. Writes PATH.keep for a new drop. Warns then, and if the backup is `due` for removal. */
bool backup_drops_judge(struct backup_drops *drops, const char *path, bool due);
/* The backup was removed: removes its PATH.keep, if there is one. */
void backup_drops_forget(const char *path);

#endif
