#define _GNU_SOURCE
#include "storage/folder/in_place.h"

#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/file.h"
#include "base/logger.h"

enum {
    ZFS_MAGIC = 0x2fc12fc1,
    COPY_MAX = 1 << 30, /* a larger file would delay the start for too long */
    FREE_LEAST = 64 << 20, /* that a copy leaves to others */
    CHUNK_SIZE = 1 << 20,
    SPARE_SIZE = 256 << 10,
};

static const char copy_name[] = "copy.tmp";

static bool is_on(int fd, long magic)
{
    struct statfs disk;
    return fstatfs(fd, &disk) == 0 && disk.f_type == magic;
}

static bool is_nocow(int fd)
{
    int flags = 0;
    return ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_NOCOW_FL) != 0;
}

bool in_place_frees_holes(int fd)
{
    return !is_on(fd, BTRFS_SUPER_MAGIC);
}

void in_place_mark(int folder_fd)
{
    int flags = 0;
    if (!is_on(folder_fd, BTRFS_SUPER_MAGIC) || ioctl(folder_fd, FS_IOC_GETFLAGS, &flags) != 0 ||
        (flags & FS_NOCOW_FL) != 0)
        return;
    flags = (flags & ~(FS_COMPR_FL | FS_NOCOMP_FL)) | FS_NOCOW_FL; /* they exclude each other */
    (void)ioctl(folder_fd, FS_IOC_SETFLAGS, &flags); /* in_place_prepare() warns of a failure */
}

void in_place_release_spare(int folder_fd)
{
    if (unlinkat(folder_fd, IN_PLACE_SPARE, 0) == 0) (void)syncfs(folder_fd);
}

void in_place_take_spare(int folder_fd)
{
    if (!is_on(folder_fd, BTRFS_SUPER_MAGIC)) return;
    int fd = openat(folder_fd, IN_PLACE_SPARE, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0) return;
    off_t size = SPARE_SIZE;
    while (size > 0 && fallocate(fd, 0, 0, size) != 0)
        size /= 2;
    close(fd);
}

/* A copy by the kernel could share the blocks. */
static bool copy_bytes(int from, int to)
{
    uint8_t *chunk = malloc(CHUNK_SIZE);
    bool copied = chunk != NULL;
    for (size_t size = CHUNK_SIZE; copied && size == CHUNK_SIZE;) {
        copied = file_read_all(from, chunk, CHUNK_SIZE, &size) == OK &&
            file_write_all(to, bytes_of(chunk, size)) == OK;
    }
    free(chunk);
    return copied && fsync(to) == 0;
}

static bool replace_by_copy(int folder_fd, const char *name, int from)
{
    struct stat file;
    struct statfs disk;
    if (fstat(from, &file) != 0 || file.st_size > COPY_MAX || fstatfs(from, &disk) != 0)
        return false;
    /* the store has blocks behind its end, for the writes that are only in the WAL */
    off_t space = file.st_blocks * 512 > file.st_size ? file.st_blocks * 512 : file.st_size;
    if (disk.f_bavail * (uint64_t)disk.f_bsize < (uint64_t)space + FREE_LEAST) return false;
    log_info("copying a file once, so that btrfs overwrites it in place", "file=%s", name);
    int to = openat(folder_fd, copy_name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (to < 0) return false;
    bool replaced = fchown(to, file.st_uid, (gid_t)-1) == 0 &&
        (space == 0 || fallocate(to, FALLOC_FL_KEEP_SIZE, 0, space) == 0) && copy_bytes(from, to) &&
        renameat(folder_fd, copy_name, folder_fd, name) == 0 && fsync(folder_fd) == 0;
    close(to);
    if (!replaced) (void)unlinkat(folder_fd, copy_name, 0);
    return replaced;
}

static bool is_overwritten(const char *name)
{
    return (strncmp(name, "slot-", 5) == 0 && strchr(name, '.') == NULL) ||
        strcmp(name, "data.mdb") == 0 || strcmp(name, "lock.mdb") == 0;
}

/* Returns whether all files that the node overwrites have the attribute now. */
static bool convert_files(DIR *folder)
{
    int fd = file_listing_fd(folder);
    bool all = true;
    (void)unlinkat(fd, copy_name, 0);
    for (const struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        if (!is_overwritten(entry->d_name)) continue;
        int file = openat(fd, entry->d_name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
        if (file < 0) continue; /* its user reports that */
        bool copies = !is_nocow(file);
        if (copies && !replace_by_copy(fd, entry->d_name, file)) all = false;
        close(file);
        if (copies) (void)syncfs(fd); /* frees the old file's blocks for the next copy */
    }
    return all;
}

void in_place_prepare(int folder_fd, const char *path)
{
    static const char *const parts[] = {"wal", "db"};
    in_place_mark(folder_fd);
    in_place_take_spare(folder_fd);
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
        DIR *folder = file_list_folder(folder_fd, parts[i], 0);
        if (folder == NULL) continue;
        int fd = file_listing_fd(folder);
        in_place_mark(fd);
        if (is_on(fd, ZFS_MAGIC)) {
            log_warn(
                "ZFS cannot reserve disk space for a file, so a full disk stops the node; give "
                "the dataset a reservation, and watch its free space",
                "path=%s/%s", path, parts[i]);
        } else if (is_on(fd, BTRFS_SUPER_MAGIC) && !(is_nocow(fd) && convert_files(folder))) {
            log_warn("btrfs copies these files on every write, so a full disk can stop the node; "
                     "stop it, run `chattr +C` on the directory, and replace each file in it by a "
                     "copy made with `cp -p --reflink=never`",
                "path=%s/%s", path, parts[i]);
        }
        closedir(folder);
    }
}
