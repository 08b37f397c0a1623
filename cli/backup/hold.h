#ifndef CLI_BACKUP_HOLD_H
#define CLI_BACKUP_HOLD_H

#include "cli/backup/place.h"

/* A restore holds its full backup, and retention then spares that and all that is newer. In a directory the hold is a
 * file lock, which needs no permission to write. In S3 it is a marker that a thread renews, and that expires. */

struct hold;

/* Returns NULL if retention would not remove this file, or if it cannot be held. A restore goes on without a hold. */
struct hold *hold_take(const char *path);
/* NULL is fine. */
void hold_release(struct hold *hold);
/* OK: the backup is not held. ERR_EXISTS: a restore holds it. After other errors place_reason() says why. */
enum err hold_check(const char *place, const struct backup_name *name) MUST_CHECK;

#endif
