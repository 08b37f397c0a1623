#ifndef STORAGE_FOLDER_GUARD_H
#define STORAGE_FOLDER_GUARD_H

#include <stddef.h>

#include "base/err.h"

/* What others may have done to a data folder, or could do (docs/formats/folder.md). `folder_fd` is the folder at
 * `path`, which may be reached through links. */

/* ERR_MISMATCH, with a sentence: a link, pipe, socket or device stands where a file of ours would. wal/ and db/
 * themselves may be links, if root, this user or the folder's owner has made them. Changes nothing. */
enum err folder_check_links(
    int folder_fd, const char *path, char *detail, size_t detail_size) MUST_CHECK;
/* If others can write to the folder, to wal/ or to db/: gives it mode 0700 if it is this user's, and logs what was
 * found in any case. */
void folder_tighten(int folder_fd, const char *path);

#endif
