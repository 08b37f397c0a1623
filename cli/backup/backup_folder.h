#ifndef CLI_BACKUP_BACKUP_FOLDER_H
#define CLI_BACKUP_BACKUP_FOLDER_H

#include <limits.h>
#include <stdint.h>

#include "base/array.h"
#include "base/err.h"

/* The backups in a directory or S3 prefix, by their names: duramen-20261226T104833.123Z-5f3a9c01.backup has the time in
 * UTC and the first digits of the cluster's id. Names sort in the order in which the backups were made. A log segment
 * (*piece*) ends in .FROM-TO.log instead, with its positions; or in .FROM-TO.flush.log, if it may have a flush or a
 * drop. A *marker* ends in .NUMBER.KIND, and has no content. */

#define BACKUP_NAME_START "duramen-"
enum { BACKUP_NAME_SIZE = 96 };

enum marker {
    MARKER_NONE,
    MARKER_IDLE, /* nothing was written from the position NUMBER up to its time */
    MARKER_EXTRA, /* the full backup of its time was not planned, so --keep does not count it */
    MARKER_READING, /* a restore reads the full backup of its time, until the time NUMBER */
    MARKER_SENT, /* --after has processed all files up to its time */
    MARKER_REMOVING, /* retention is removing files from its time up to the time NUMBER */
    MARKER_MADE, /* the full backup of its time was stored, and has the position NUMBER */
    MARKER_END, /* the log has ended on purpose; its last file has the time NUMBER */
    MARKER_UNKEPT, /* retention has removed the .keep file of the full backup of its time */
    MARKER_KEEP, /* the full backup of its time stays (backup_drop.h); the name ends in .backup.keep */
    MARKERS
};

struct backup_name {
    char text[BACKUP_NAME_SIZE];
    char cluster[9];
    bool is_piece, has_events;
    enum marker marker;
    int64_t time_ms;
    uint64_t from, to; /* `to` is also a marker's number */
    uint64_t size; /* if the listing has reported it */
};
typedef ARRAY(struct backup_name) backup_names;

/* The time in the name of a full backup, and its position. */
struct backup_moment {
    int64_t time_ms;
    uint64_t position;
};

struct backup_folder {
    backup_names names; /* of full backups that are regular files, the newest first */
    backup_names pieces, markers; /* the oldest first */
    backup_names removals; /* MARKER_REMOVING, in any order; `markers` has the other kinds */
};

/* Sets the text from the other members. */
void backup_name_print(struct backup_name *name);
/* False: this is not the name of a backup file. */
bool backup_name_parse(const char *text, struct backup_name *name_out);

/* Returns a marker with the time and cluster of another name. */
struct backup_name backup_marker(struct backup_name name, enum marker marker, uint64_t number);

struct backup_path {
    char text[PATH_MAX + BACKUP_NAME_SIZE];
};
struct backup_path backup_path(const char *place, const struct backup_name *name);
/* Returns the length of a directory's path without trailing slashes. */
int backup_folder_length(const char *path);
/* Fills a zeroed `folder`, which needs backup_folder_deinit() also after an error. Then place_reason() says why. */
enum err backup_folder_init(struct backup_folder *folder, const char *path) MUST_CHECK;
void backup_folder_deinit(struct backup_folder *folder);
/* Returns the name for a backup that begins at `now_ms`. It sorts after all existing ones, even if the clock went
 * back. */
struct backup_name backup_folder_next(
    const struct backup_folder *folder, int64_t now_ms, const char *cluster_id);
bool backup_name_is_of(const struct backup_name *name, const char *cluster_id);
/* Whether the log segment reaches the full backup's position, and was not cut before that backup. */
bool backup_piece_has(const struct backup_name *piece, struct backup_moment moment);
/* Whether one of the names has a time from `from_ms` to `to_ms`, both included. */
bool backup_names_have_time(const backup_names *names, int64_t from_ms, int64_t to_ms);
/* Whether a MARKER_REMOVING covers the time of this file. */
bool backup_folder_is_removing(const struct backup_folder *folder, const struct backup_name *name);
/* Whether the full backup `name` has this marker. */
bool backup_folder_has_marker(const struct backup_folder *folder, const struct backup_name *name,
    enum marker kind, uint64_t number);
/* Returns the cluster's newest full backup that was planned; its time is 0 if there is none. */
struct backup_name backup_folder_planned(
    const struct backup_folder *folder, const char *cluster_id);

#endif
