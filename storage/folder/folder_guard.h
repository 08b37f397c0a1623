#ifndef STORAGE_FOLDER_FOLDER_GUARD_H
#define STORAGE_FOLDER_FOLDER_GUARD_H

#include <stddef.h>

#include "base/err.h"

/* Checks for what other users may have done to a data directory, or could do (docs/formats/folder.md). `folder_fd` is
 * the directory at `path`, which may be reached through links. */

/* Returns ERR_MISMATCH, with a message in `detail`, if a link, pipe, socket or device has the name of one of the node's
 * files. wal/ and db/ themselves may be links, if root, this user or the directory's owner has made them. Changes
 * nothing. */
enum err folder_check_links(
    int folder_fd, const char *path, char *detail, size_t detail_size) MUST_CHECK;
/* If other users can write to the data directory, to wal/ or to db/: logs that, and sets that directory's mode to 0700
 * if this user owns it. */
void folder_tighten(int folder_fd, const char *path);

#endif
