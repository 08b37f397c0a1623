#ifndef CLI_BACKUP_BACKUP_FOLDER_H
#define CLI_BACKUP_BACKUP_FOLDER_H

#include <stdint.h>

#include "base/array.h"
#include "base/err.h"

/* The backups in a folder, by their names: duramen-20261226T104833.123Z-5f3a9c01.backup has the time in UTC and the
 * first digits of the cluster's id. Names sort in the order in which the backups were made. */

enum { BACKUP_NAME_SIZE = sizeof "duramen-20261226T104833.123Z-5f3a9c01.backup" };

struct backup_name {
    char text[BACKUP_NAME_SIZE];
    int64_t time_ms;
};

struct backup_folder {
    ARRAY(struct backup_name) names; /* of regular files, the newest first */
};

/* Fills a zeroed `folder`; the caller frees names.at, also after an error. Files with other names are none of ours.
 * After an error errno has the reason. */
enum err backup_folder_init(struct backup_folder *folder, const char *path) MUST_CHECK;
/* For a backup that begins at `now_ms`: it sorts after all that are there, whatever the clock has done. */
struct backup_name backup_folder_next(
    const struct backup_folder *folder, int64_t now_ms, const char *cluster_id);
bool backup_name_is_of(const struct backup_name *name, const char *cluster_id);

#endif
