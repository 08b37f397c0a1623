#define _GNU_SOURCE
#include "base/file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"

int file_open_folder(int at, const char *path)
{
    return openat(at, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

int file_listing_fd(DIR *listing)
{
    int fd = dirfd(listing);
    ASSERT(fd >= 0);
    return fd;
}

int file_open_temporary(const char *folder)
{
    char *path;
    int fd = open(folder, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (fd >= 0 || asprintf(&path, "%s/duramen-XXXXXX", folder) < 0) return fd;
    fd = mkostemp(path, O_CLOEXEC); /* not every file system has O_TMPFILE */
    if (fd >= 0) (void)unlink(path);
    free(path);
    return fd;
}

DIR *file_list_folder(int at, const char *path, int flags)
{
    int fd = openat(at, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | flags);
    DIR *folder = fd < 0 ? NULL : fdopendir(fd);
    if (folder == NULL && fd >= 0) close(fd);
    return folder;
}

enum err file_sync_folder(int at, const char *path)
{
    int fd = file_open_folder(at, path);
    enum err err = fd >= 0 && fsync(fd) == 0 ? OK : err_from_errno(errno);
    if (fd >= 0) close(fd);
    return err;
}

enum err file_sync_folder_of(const char *file)
{
    char *copy = strdup(file);
    enum err err = copy == NULL ? ERR_NOMEM : file_sync_folder(AT_FDCWD, dirname(copy));
    free(copy);
    return err;
}

enum err file_write_all(int fd, struct bytes bytes)
{
    for (size_t done = 0; done < bytes.size;) {
        ssize_t wrote = write(fd, bytes.at + done, bytes.size - done);
        if (wrote < 0 && errno != EINTR) return err_from_errno(errno);
        if (wrote > 0) done += (size_t)wrote;
    }
    return OK;
}

enum err file_read_all(int fd, void *at, size_t capacity, size_t *size_out)
{
    size_t done = 0;
    for (ssize_t got = 1; done < capacity && got != 0;) {
        got = read(fd, (uint8_t *)at + done, capacity - done);
        if (got < 0 && errno != EINTR) return err_from_errno(errno);
        if (got > 0) done += (size_t)got;
    }
    *size_out = done;
    return OK;
}

bool file_is_private(const struct stat *status)
{
    mode_t forbidden = status->st_uid == 0 ? S_IWGRP | S_IXGRP | S_IRWXO : S_IRWXG | S_IRWXO;
    return (status->st_mode & forbidden) == 0;
}
