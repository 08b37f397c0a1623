#ifndef BASE_FILE_H
#define BASE_FILE_H

#include <dirent.h>
#include <sys/stat.h>

#include "base/bytes.h"
#include "base/err.h"

/* Blocking calls on real files, for what is not simulated. After an error errno has the reason. A `path` is relative to
 * the directory `at`, as with openat(2). */

/* Returns a descriptor of the directory, or -1. */
int file_open_folder(int at, const char *path);
/* Opens the directory for readdir(3), with extra `flags` for openat(2); NULL if that fails. */
DIR *file_list_folder(int at, const char *path, int flags);
/* The descriptor of an open listing. */
int file_listing_fd(DIR *listing);
/* Returns a descriptor of a new unnamed file in the directory, which disappears with the process; or -1. */
int file_open_temporary(const char *folder);
/* Makes creations, renames and removals in the directory durable. */
enum err file_sync_folder(int at, const char *path) MUST_CHECK;
/* Like file_sync_folder(), for the directory that contains the file. */
enum err file_sync_folder_of(const char *file) MUST_CHECK;
/* Writes all bytes, without fsync. */
enum err file_write_all(int fd, struct bytes bytes) MUST_CHECK;
/* Reads `capacity` bytes, fewer only at the end of the file. */
enum err file_read_all(int fd, void *at, size_t capacity, size_t *size_out) MUST_CHECK;
/* Returns whether only the file's owner has access. If root owns it, its group may read too, as in Kubernetes
 * secrets. */
bool file_is_private(const struct stat *status);

#endif
