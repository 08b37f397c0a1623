#ifndef BASE_FILE_H
#define BASE_FILE_H

#include <dirent.h>
#include <sys/stat.h>

#include "base/bytes.h"
#include "base/err.h"

/* Blocking calls on real files, for what is not simulated. After an error errno has the reason. A `path` is relative to
 * the folder `at`, as with openat(2). */

/* Returns a descriptor of the folder, or -1. */
int file_open_folder(int at, const char *path);
/* Opens it for readdir(3), with `flags` for openat(2) beside the usual ones; NULL if that fails. */
DIR *file_list_folder(int at, const char *path, int flags);
/* Returns a descriptor of a new file in the folder, which has no name and so ends with the process; or -1. */
int file_open_temporary(const char *folder);
/* Makes creations, renames and removals in the folder durable. */
enum err file_sync_folder(int at, const char *path) MUST_CHECK;
/* The same for the folder that the file is in. */
enum err file_sync_folder_of(const char *file) MUST_CHECK;
/* Writes all of it, but not durably. */
enum err file_write_all(int fd, struct bytes bytes) MUST_CHECK;
/* Reads `capacity` bytes, fewer only at the end of the file. */
enum err file_read_all(int fd, void *at, size_t capacity, size_t *size_out) MUST_CHECK;
/* Nobody but its owner can read it, or root's group: so Kubernetes mounts secrets. */
bool file_is_private(const struct stat *status);

#endif
