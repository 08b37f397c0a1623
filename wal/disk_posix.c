#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <sched.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/thread.h"
#include "wal/disk_files.h"

/* A folder on a real file system, with a thread that does the durable writes.
 *
 * The write is one pwritev2(RWF_DSYNC) on an O_DIRECT descriptor: the kernel writes and flushes in
 * one call, and since slots are filled beforehand no metadata is touched. On a device without FUA
 * and with busy processors this blocking form keeps several times the rate of io_uring, whose
 * completion waits for a kernel worker of no priority (docs/decisions/0003-log-io.md). A file system that
 * refuses O_DIRECT or RWF_DSYNC gets buffered writes and fdatasync.
 *
 * Handing over costs two wake-ups, which on two processors is what there is to save: the log thread
 * is signalled only when it sleeps, and it calls wake only if poll() has emptied the finished list
 * since the last call. */

/* Files */

static int open_flags(const struct disk_files *files, int flags)
{
    int how = O_CLOEXEC | O_NOFOLLOW;
    how |= (flags & DISK_READ_ONLY) != 0 ? O_RDONLY : O_RDWR;
    if ((flags & DISK_CREATE) != 0) {
        how |= O_CREAT;
    }
    if ((flags & DISK_EXCLUSIVE) != 0) {
        how |= O_EXCL;
    }
    if ((flags & DISK_DIRECT) != 0 && files->direct) {
        how |= O_DIRECT;
    }
    return how;
}

static enum err files_open(void *ctx, const char *name, int flags, disk_file *file_out)
{
    struct disk_files *files = ctx;
    int how = open_flags(files, flags);
    int fd = openat(files->folder, name, how, 0600);
    if (fd < 0 && errno == EINVAL && (how & O_DIRECT) != 0) {
        /* The file may have been created before O_DIRECT was refused. */
        fd = openat(files->folder, name, how & ~(O_DIRECT | O_EXCL), 0600);
    }
    if (fd < 0) return err_from_errno(errno);
    *file_out = fd;
    return OK;
}

static void files_close(void *ctx, disk_file file)
{
    (void)ctx;
    (void)close(file);
}

static enum err files_size(void *ctx, disk_file file, uint64_t *size_out)
{
    (void)ctx;
    struct stat info;
    if (fstat(file, &info) != 0) return err_from_errno(errno);
    *size_out = (uint64_t)info.st_size;
    return OK;
}

static enum err files_read(void *ctx, disk_file file, uint64_t offset, void *at, size_t size)
{
    (void)ctx;
    uint8_t *to = at;
    while (size > 0) {
        ssize_t got = pread(file, to, size, (off_t)offset);
        if (got < 0 && errno == EINTR) continue;
        if (got < 0) return err_from_errno(errno);
        if (got == 0) return ERR_TRUNCATED;
        to += got;
        offset += (uint64_t)got;
        size -= (size_t)got;
    }
    return OK;
}

/* Leaves O_DIRECT on a descriptor whose file system took the flag but not the transfer. */
static bool leave_direct(int file)
{
    int flags = fcntl(file, F_GETFL);
    if (flags < 0 || (flags & O_DIRECT) == 0) return false;
    return fcntl(file, F_SETFL, flags & ~O_DIRECT) == 0;
}

static enum err write_all(
    disk_file file, uint64_t offset, const uint8_t *from, size_t size, int flags, int *errno_out)
{
    *errno_out = 0;
    while (size > 0) {
        struct iovec part = {.iov_base = (void *)(uintptr_t)from, .iov_len = size};
        ssize_t put = pwritev2(file, &part, 1, (off_t)offset, flags);
        if (put < 0) {
            if (errno == EINTR) continue;
            if (errno == EINVAL && leave_direct(file)) continue;
            *errno_out = errno;
            return err_from_errno(errno);
        }
        if (put == 0) return ERR_IO;
        from += put;
        offset += (uint64_t)put;
        size -= (size_t)put;
    }
    return OK;
}

static enum err files_write(void *ctx, disk_file file, uint64_t offset, const void *at, size_t size)
{
    (void)ctx;
    int number;
    return write_all(file, offset, at, size, 0, &number);
}

static enum err files_sync(void *ctx, disk_file file)
{
    (void)ctx;
    /* EINTR from fsync leaves it open whether it happened: not retried, like any error. */
    return fsync(file) == 0 ? OK : err_from_errno(errno);
}

static enum err files_sync_folder(void *ctx)
{
    enum { NEARLY_FULL = 256 << 20 };
    struct disk_files *files = ctx;
    struct statfs disk;
    if (fsync(files->folder) != 0) return err_from_errno(errno);
    /* Btrfs frees a deleted file's blocks at its next commit, up to 30 s later. A full disk cannot wait for that. */
    if (fstatfs(files->folder, &disk) == 0 && disk.f_type == BTRFS_SUPER_MAGIC &&
        disk.f_bavail * (uint64_t)disk.f_bsize < NEARLY_FULL)
        (void)syncfs(files->folder);
    return OK;
}

enum { FILL_PART = 1 << 20, PACED_PART = 256 << 10, PACED_REST_MAX_NS = 20000000 };

/* An fsync of the WAL waits for the part that the disk is writing. So a paced part is small, and a rest of the same
 * length follows it. */
static enum err write_paced(void *ctx, disk_file file, uint64_t at, const void *zeros, size_t size)
{
    uint64_t start_ns = clock_now_ns();
    TRY(files_write(ctx, file, at, zeros, size));
    uint64_t took_ns = clock_now_ns() - start_ns;
    struct timespec rest = {
        .tv_nsec = took_ns < PACED_REST_MAX_NS ? (long)took_ns : PACED_REST_MAX_NS};
    (void)nanosleep(&rest, NULL);
    return OK;
}

static enum err files_fill(void *ctx, disk_file file, uint64_t size, const atomic_bool *is_paced)
{
    /* First the extents, in one piece and with ENOSPC at once, then zeros, because a write into an
     * unwritten extent costs a metadata update each. */
    if (fallocate(file, 0, 0, (off_t)size) != 0 && errno != EOPNOTSUPP && errno != ENOSYS)
        return err_from_errno(errno);
    uint8_t *zeros = aligned_alloc(DISK_BLOCK, FILL_PART);
    if (zeros == NULL) return ERR_NOMEM;
    memset(zeros, 0, FILL_PART);
    enum err err = OK;
    for (uint64_t at = 0, part = 0; at < size && err == OK; at += part) {
        bool paced = is_paced != NULL && atomic_load(is_paced);
        part = paced ? PACED_PART : FILL_PART;
        if (part > size - at) part = size - at;
        err = (paced ? write_paced : files_write)(ctx, file, at, zeros, (size_t)part);
    }
    free(zeros);
    return err == OK ? files_sync(ctx, file) : err;
}

static enum err files_rename(void *ctx, const char *from, const char *to)
{
    struct disk_files *files = ctx;
    return renameat(files->folder, from, files->folder, to) == 0 ? OK : err_from_errno(errno);
}

static enum err files_remove(void *ctx, const char *name)
{
    struct disk_files *files = ctx;
    return unlinkat(files->folder, name, 0) == 0 ? OK : err_from_errno(errno);
}

static enum err files_list(
    void *ctx, void (*each)(void *each_ctx, const char *name), void *each_ctx)
{
    struct disk_files *files = ctx;
    /* A descriptor of its own: the position in a folder belongs to the open file. */
    DIR *folder = file_list_folder(files->folder, ".", 0);
    if (folder == NULL) return err_from_errno(errno);
    enum err err = OK;
    for (;;) {
        errno = 0;
        const struct dirent *entry = readdir(folder);
        if (entry == NULL) {
            err = errno == 0 ? OK : err_from_errno(errno);
            break;
        }
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) continue;
        each(each_ctx, entry->d_name);
    }
    (void)closedir(folder);
    return err;
}

static enum err files_write_durable(
    void *ctx, disk_file file, uint64_t offset, const void *at, size_t size)
{
    struct disk_files *files = ctx;
    int number;
    if (atomic_load_explicit(&files->sync_by_write, memory_order_relaxed)) {
        enum err err = write_all(file, offset, at, size, RWF_DSYNC, &number);
        if (number != EOPNOTSUPP && number != ENOSYS) return err;
        atomic_store_explicit(&files->sync_by_write, false, memory_order_relaxed);
    }
    TRY(write_all(file, offset, at, size, 0, &number));
    return fdatasync(file) == 0 ? OK : err_from_errno(errno);
}

static enum err files_init(struct disk_files *files, const char *folder, bool direct)
{
    files->direct = direct;
    atomic_init(&files->sync_by_write, direct);
    bool made = mkdir(folder, 0700) == 0;
    if (!made && errno != EEXIST) return err_from_errno(errno);
    files->folder = file_open_folder(AT_FDCWD, folder);
    if (files->folder < 0) return err_from_errno(errno);
    enum err err = made ? file_sync_folder(files->folder, "..") : OK;
    if (err != OK) {
        (void)close(files->folder);
    }
    return err;
}

enum err disk_files_open(
    const char *folder, const char *name, bool direct, size_t ctx_size, struct disk *disk_out)
{
    struct disk_files *files = calloc(1, ctx_size);
    if (files == NULL) return ERR_NOMEM;
    enum err err = files_init(files, folder, direct);
    if (err != OK) {
        free(files);
        return err;
    }
    *disk_out = (struct disk){
        .ctx = files,
        .name = name,
        .open = files_open,
        .close = files_close,
        .size = files_size,
        .read = files_read,
        .write = files_write,
        .sync = files_sync,
        .sync_folder = files_sync_folder,
        .fill = files_fill,
        .rename = files_rename,
        .remove = files_remove,
        .list = files_list,
        .write_durable = files_write_durable,
    };
    return OK;
}

void disk_files_close(struct disk *disk)
{
    struct disk_files *files = disk->ctx;
    (void)close(files->folder);
    free(files);
    *disk = (struct disk){0};
}

enum err disk_folder_open(const char *folder, struct disk *disk_out)
{
    return disk_files_open(folder, "folder", true, sizeof(struct disk_files), disk_out);
}

/* The log thread */

struct disk_posix {
    struct disk_files files; /* first */
    struct thread thread;
    sem_t woken; /* a condition variable would take a third system call for each write */
    bool asleep; /* all under lock, down to ... */
    struct disk_op *queue;
    struct disk_op *queue_last;
    struct disk_op *finished;
    struct disk_op *finished_last;
    void (*wake)(void *wake_ctx);
    void *wake_ctx; /* ... here */
    atomic_bool any_finished; /* lets poll() look without the lock */
    bool follow; /* the submitter's alone */
    int cpu; /* where the log thread was put; -1: nowhere */
};

static void push(struct disk_op **first, struct disk_op **last, struct disk_op *op)
{
    op->next = NULL;
    if (*first == NULL) {
        *first = op;
    } else {
        (*last)->next = op;
    }
    *last = op;
}

static void nap_us(uint32_t us)
{
    struct timespec left = {.tv_sec = us / 1000000, .tv_nsec = (long)(us % 1000000) * 1000};
    while (nanosleep(&left, &left) != 0 && errno == EINTR) {
    }
}

static void log_main(void *ctx)
{
    struct disk_posix *posix = ctx;
    thread_lock(&posix->thread);
    for (;;) {
        struct disk_op *op = posix->queue;
        if (op == NULL) {
            if (posix->thread.stop) break;
            posix->asleep = true;
            thread_unlock(&posix->thread);
            (void)sem_wait(&posix->woken);
            thread_lock(&posix->thread);
            continue;
        }
        posix->queue = op->next;
        thread_unlock(&posix->thread);
        if (op->delay_us > 0) {
            nap_us(op->delay_us);
        }
        enum err result =
            files_write_durable(&posix->files, op->file, op->offset, op->at, op->size);
        thread_lock(&posix->thread);
        op->result = result;
        bool first = posix->finished == NULL;
        push(&posix->finished, &posix->finished_last, op);
        atomic_store_explicit(&posix->any_finished, true, memory_order_release);
        if (first) thread_notify(&posix->thread, posix->wake, posix->wake_ctx);
    }
    thread_unlock(&posix->thread);
}

/* Moves the log thread to the submitter's processor. The two work in turns: the loop submits and
 * sleeps, the log thread starts the write and sleeps, and so on. On one processor each hand-over is a switch
 * of threads; across two it is an interrupt to a processor that may have to leave its idle state,
 * and the client gets the other processor to itself. */
static void follow(struct disk_posix *posix)
{
    int cpu = sched_getcpu();
    if (cpu < 0 || cpu == posix->cpu || cpu >= CPU_SETSIZE) return;
    cpu_set_t set;
    CPU_ZERO(&set);
    CPU_SET((size_t)cpu, &set);
    /* if it is not allowed, the thread stays where the scheduler puts it */
    (void)pthread_setaffinity_np(posix->thread.id, sizeof set, &set);
    posix->cpu = cpu;
}

static void posix_submit(void *ctx, struct disk_op *op)
{
    struct disk_posix *posix = ctx;
    if (posix->follow) {
        follow(posix);
    }
    thread_lock(&posix->thread);
    push(&posix->queue, &posix->queue_last, op);
    bool asleep = posix->asleep;
    posix->asleep = false;
    thread_unlock(&posix->thread);
    if (asleep) {
        sem_post(&posix->woken);
    }
}

static int posix_poll(void *ctx)
{
    struct disk_posix *posix = ctx;
    if (!atomic_load_explicit(&posix->any_finished, memory_order_acquire)) return 0;
    thread_lock(&posix->thread);
    struct disk_op *op = posix->finished;
    posix->finished = NULL;
    atomic_store_explicit(&posix->any_finished, false, memory_order_relaxed);
    thread_unlock(&posix->thread);
    int count = 0;
    while (op != NULL) {
        struct disk_op *next = op->next;
        op->done(op, op->result);
        op = next;
        count++;
    }
    return count;
}

static void posix_set_wake(void *ctx, void (*wake)(void *wake_ctx), void *wake_ctx)
{
    struct disk_posix *posix = ctx;
    thread_lock(&posix->thread);
    posix->wake = wake;
    posix->wake_ctx = wake_ctx;
    thread_unlock(&posix->thread);
}

enum err disk_posix_open(const char *folder, enum log_io mode, struct disk *disk_out)
{
    ASSERT(mode == LOG_IO_AUTO || mode == LOG_IO_DSYNC || mode == LOG_IO_POSIX);
    struct disk disk;
    TRY(disk_files_open(folder, "posix", mode != LOG_IO_POSIX, sizeof(struct disk_posix), &disk));
    struct disk_posix *posix = disk.ctx;
    sem_init(&posix->woken, 0, 0);
    /* The priority helps most when all processors are busy. Signals are for the threads that expect them. */
    struct thread_config config = {
        .name = "log", .run = log_main, .ctx = posix, .nice = -10, .no_signals = true};
    if (thread_start(&posix->thread, config) != OK) {
        disk_files_close(&disk);
        return ERR_NOMEM;
    }
    posix->cpu = -1;
    disk.submit = posix_submit;
    disk.poll = posix_poll;
    disk.set_wake = posix_set_wake;
    *disk_out = disk;
    return OK;
}

void disk_follow(struct disk *disk)
{
    if (strcmp(disk->name, "posix") != 0) return;
    struct disk_posix *posix = disk->ctx;
    posix->follow = true;
}

void disk_posix_close(struct disk *disk)
{
    struct disk_posix *posix = disk->ctx;
    if (posix == NULL) return;
    thread_ask_stop(&posix->thread);
    sem_post(&posix->woken);
    thread_join(&posix->thread);
    disk_files_close(disk);
}
