#ifndef CLI_BACKUP_BACKUP_FOLDER_H
#define CLI_BACKUP_BACKUP_FOLDER_H

#include <stdint.h>

#include "base/array.h"
#include "base/err.h"

/* The backups in a folder or S3 prefix, by their names: duramen-20261226T104833.123Z-5f3a9c01.backup has the time in
 * UTC and the first digits of the cluster's id. Names sort in the order in which the backups were made. A piece of the
 * log ends in .FROM-TO.log instead, with its positions; or in .FROM-TO.flush.log, if it may have a flush or a drop. */

#define BACKUP_NAME_START "duramen-"
enum { BACKUP_NAME_SIZE = 96 };

struct backup_name {
    char text[BACKUP_NAME_SIZE];
    char cluster[9];
    bool is_piece, has_events;
    int64_t time_ms;
    uint64_t from, to;
};
typedef ARRAY(struct backup_name) backup_names;

struct backup_folder {
    backup_names names; /* of full backups that are regular files, the newest first */
    backup_names pieces; /* the oldest first */
};

/* Sets the text from the other members. */
void backup_name_print(struct backup_name *name);
/* False: it is none of ours. */
bool backup_name_parse(const char *text, struct backup_name *name_out);

/* The length of a folder's path without the slashes at its end. */
int backup_folder_length(const char *path);
/* Fills a zeroed `folder`, which needs backup_folder_deinit() also after an error. Then place_reason() says why. */
enum err backup_folder_init(struct backup_folder *folder, const char *path) MUST_CHECK;
void backup_folder_deinit(struct backup_folder *folder);
/* For a backup that begins at `now_ms`: it sorts after all that are there, whatever the clock has done. */
struct backup_name backup_folder_next(
    const struct backup_folder *folder, int64_t now_ms, const char *cluster_id);
bool backup_name_is_of(const struct backup_name *name, const char *cluster_id);

#endif
