#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/uio.h>
#include <unistd.h>

/* Loaded into a program (LD_PRELOAD), ends it at one of the steps in which it changes files: STOP_AT=N, counted from 1,
 * before the N-th is done. A step is a call that changes a file or folder; writes to one file in a row are one.
 * STOP_HOW:
 *
 *   kill   the process dies
 *   cut    and with it the power: what the file system of STOP_FOLDER has not synced is gone
 *   full   it goes on, but from this step on there is no room on the disk
 *
 * Files that are written with fopen(), by way of io_uring or of a map are not seen. Zeros behind the end of a file are
 * not written but for its size, as slots of the log have many of them. */

#define EXT4_IOC_SHUTDOWN _IOR('X', 125, uint32_t)

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static unsigned long steps;
static int last_fd = -1; /* that was written to in the step before */
static bool full;

static void cut_power(void)
{
    uint32_t without_journal = 2;
    const char *path = getenv("STOP_FOLDER");
    int folder = open(path == NULL ? "" : path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0 || ioctl(folder, EXT4_IOC_SHUTDOWN, &without_journal) != 0) abort();
}

/* False: there is no room for it. `fd`: of the file that is written to, else -1. */
static bool step(int fd, bool takes_room)
{
    struct stat status;
    const char *at = getenv("STOP_AT"), *how = getenv("STOP_HOW");
    if (at == NULL || how == NULL) return true;
    if (fd >= 0 && (fstat(fd, &status) != 0 || !S_ISREG(status.st_mode))) return true;
    pthread_mutex_lock(&lock);
    if (fd < 0 || fd != last_fd) steps++;
    last_fd = fd;
    if (steps >= strtoul(at, NULL, 10) && !full) {
        if (strcmp(how, "cut") == 0) cut_power();
        if (strcmp(how, "full") != 0) raise(SIGKILL);
        full = true;
    }
    bool room = !full || !takes_room;
    pthread_mutex_unlock(&lock);
    if (!room) errno = ENOSPC;
    return room;
}

/* NOLINTBEGIN(readability-inconsistent-declaration-parameter-name): the system calls them otherwise */

#define REAL(name) ((typeof(&(name)))dlsym(RTLD_NEXT, #name))

static mode_t mode_of(int flags, va_list rest)
{
    return (flags & O_CREAT) != 0 ? va_arg(rest, mode_t) : 0;
}

int open(const char *path, int flags, ...)
{
    va_list rest;
    va_start(rest, flags);
    mode_t mode = mode_of(flags, rest);
    va_end(rest);
    if ((flags & O_CREAT) != 0 && access(path, F_OK) != 0 && !step(-1, true)) return -1;
    return REAL(open)(path, flags, mode);
}

int openat(int folder, const char *path, int flags, ...)
{
    va_list rest;
    va_start(rest, flags);
    mode_t mode = mode_of(flags, rest);
    va_end(rest);
    bool makes = (flags & O_CREAT) != 0 && faccessat(folder, path, F_OK, 0) != 0;
    if (makes && !step(-1, true)) return -1;
    return REAL(openat)(folder, path, flags, mode);
}

ssize_t write(int fd, const void *at, size_t size)
{
    return step(fd, true) ? REAL(write)(fd, at, size) : -1;
}

ssize_t pwrite(int fd, const void *at, size_t size, off_t offset)
{
    return step(fd, true) ? REAL(pwrite)(fd, at, size, offset) : -1;
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
    return step(fd, true) ? REAL(writev)(fd, parts, count) : -1;
}

static bool only_grows(int fd, const struct iovec *part, off_t offset)
{
    static const char zeros[4096];
    struct stat status;
    if (fd < 0 || fstat(fd, &status) != 0 || offset < status.st_size) return false;
    for (size_t i = 0; i < part->iov_len; i += sizeof zeros) {
        size_t left = part->iov_len - i;
        const char *at = (const char *)part->iov_base + i;
        if (memcmp(at, zeros, left < sizeof zeros ? left : sizeof zeros) != 0) return false;
    }
    return true;
}

ssize_t pwritev2(int fd, const struct iovec *parts, int count, off_t offset, int flags)
{
    if (!step(fd, true)) return -1;
    if (count != 1 || !only_grows(fd, parts, offset))
        return REAL(pwritev2)(fd, parts, count, offset, flags);
    off_t size = offset + (off_t)parts->iov_len;
    return REAL(ftruncate)(fd, size) == 0 ? (ssize_t)parts->iov_len : -1;
}

int ftruncate(int fd, off_t size)
{
    return step(fd, false) ? REAL(ftruncate)(fd, size) : -1;
}

int fallocate(int fd, int mode, off_t offset, off_t size)
{
    return step(fd, true) ? REAL(fallocate)(fd, mode, offset, size) : -1;
}

int fsync(int fd)
{
    return step(-1, false) ? REAL(fsync)(fd) : -1;
}

int fdatasync(int fd)
{
    return step(-1, false) ? REAL(fdatasync)(fd) : -1;
}

int mkdir(const char *path, mode_t mode)
{
    return step(-1, true) ? REAL(mkdir)(path, mode) : -1;
}

int mkdirat(int folder, const char *path, mode_t mode)
{
    return step(-1, true) ? REAL(mkdirat)(folder, path, mode) : -1;
}

int rename(const char *from, const char *to)
{
    return step(-1, false) ? REAL(rename)(from, to) : -1;
}

int renameat(int from_folder, const char *from, int to_folder, const char *to)
{
    return step(-1, false) ? REAL(renameat)(from_folder, from, to_folder, to) : -1;
}

int renameat2(int from_folder, const char *from, int to_folder, const char *to, unsigned flags)
{
    return step(-1, false) ? REAL(renameat2)(from_folder, from, to_folder, to, flags) : -1;
}

int unlink(const char *path)
{
    return step(-1, false) ? REAL(unlink)(path) : -1;
}

int unlinkat(int folder, const char *path, int flags)
{
    return step(-1, false) ? REAL(unlinkat)(folder, path, flags) : -1;
}

/* NOLINTEND(readability-inconsistent-declaration-parameter-name) */
