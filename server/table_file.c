#define _GNU_SOURCE
#include "server/table_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/file.h"
#include "base/logger.h"
#include "base/thread.h"
#include "cluster/node/membership/membership.h"
#include "storage/folder/folder.h"

/* u64 CRC-32C of the cluster's id and the copy | the copy, as in WIRE_TABLE. The file is replaced as a whole. */

#define NAME "range-0"
#define NEW_NAME NAME ".new"

enum { HEAD = 8, FILE_MAX = 64 << 20, RETRY_S = 5 };

struct table_file {
    const struct folder *folder;
    struct thread thread;
    /* under the lock */
    bool is_writing; /* `content` belongs to the thread */
    bool has_failed;
    uint64_t index; /* of the copy that was read, or last given to the thread */
    uint64_t retry_ns;
    struct buffer content;
};

static uint64_t checksum_of(const struct table_file *file, struct bytes copy)
{
    const struct folder_identity *identity = &file->folder->identity;
    return crc32c(crc32c(0, identity->cluster_id, sizeof identity->cluster_id), copy.at, copy.size);
}

static enum err read_file(struct table_file *file, int fd)
{
    struct stat status;
    if (fstat(fd, &status) != 0) return err_from_errno(errno);
    if (status.st_size < 2 * (off_t)HEAD || status.st_size > FILE_MAX) return ERR_CORRUPT;
    size_t size = (size_t)status.st_size;
    uint8_t *at = buffer_reserve(&file->content, size);
    if (at == NULL) return ERR_NOMEM;
    TRY(file_read_all(fd, at, size, &size));
    if (size < 2 * (size_t)HEAD ||
        load_u64(at) != checksum_of(file, bytes_of(at + HEAD, size - HEAD)))
        return ERR_CORRUPT;
    buffer_wrote(&file->content, size);
    buffer_consume(&file->content, HEAD);
    file->index = load_u64(at + HEAD);
    return OK;
}

struct bytes table_file_open(struct server *server)
{
    struct table_file *file = server->table_file = calloc(1, sizeof *file);
    if (file == NULL) return (struct bytes){0};
    file->folder = server->folder;
    char path[sizeof file->folder->path + sizeof NAME];
    (void)snprintf(path, sizeof path, "%s/" NAME, file->folder->path);
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (fd < 0 && errno == ENOENT) return (struct bytes){0};
    enum err err = fd < 0 ? err_from_errno(errno) : read_file(file, fd);
    if (fd >= 0) close(fd);
    if (err != OK) {
        log_warn("the saved copy of range 0 cannot be read, so this node asks the others for one; "
                 "check the disk",
            "path=%s error=%s", path, err_name(err));
    }
    return buffer_view(&file->content);
}

static bool write_file(const struct table_file *file)
{
    struct bytes copy = buffer_view(&file->content);
    uint8_t head[HEAD];
    store_u64(head, checksum_of(file, copy));
    int folder = file_open_folder(AT_FDCWD, file->folder->path);
    if (folder < 0) return false;
    (void)unlinkat(folder, NEW_NAME, 0);
    int fd = openat(folder, NEW_NAME, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    bool is_written = fd >= 0 && file_write_all(fd, bytes_of(head, sizeof head)) == OK &&
        file_write_all(fd, copy) == OK && fsync(fd) == 0 &&
        renameat(folder, NEW_NAME, folder, NAME) == 0 && fsync(folder) == 0;
    if (!is_written && !file->has_failed) {
        log_warn("the copy of range 0 cannot be saved, so a salvage may find an older one; check "
                 "the disk and its free space",
            "data=%s error=%s", file->folder->path, err_name(err_from_errno(errno)));
    }
    if (fd >= 0) close(fd);
    close(folder);
    return is_written;
}

static bool write_step(void *ctx)
{
    struct table_file *file = ctx;
    if (!file->is_writing) return false;
    thread_unlock(&file->thread);
    bool is_written = write_file(file);
    thread_lock(&file->thread);
    file->has_failed = !is_written;
    file->is_writing = false;
    return true;
}

void table_file_save(struct server *server)
{
    struct table_file *file = server->table_file;
    struct bytes copy = node_table_copy(server->node);
    if (file == NULL || copy.size == 0) return;
    struct thread_config writer = {.name = NAME, .step = write_step, .ctx = file};
    if (!file->thread.started && thread_start(&file->thread, writer) != OK) return;
    thread_lock(&file->thread);
    if (!file->is_writing) {
        bool is_due =
            file->has_failed ? server->now_ns >= file->retry_ns : load_u64(copy.at) != file->index;
        buffer_deinit(&file->content);
        if (is_due && buffer_append(&file->content, copy.at, copy.size) == OK) {
            file->index = load_u64(copy.at);
            file->retry_ns = server->now_ns + RETRY_S * UINT64_C(1000000000);
            file->is_writing = true;
            thread_wake(&file->thread);
        }
    }
    thread_unlock(&file->thread);
}

void table_file_close(struct server *server)
{
    struct table_file *file = server->table_file;
    if (file == NULL) return;
    thread_stop(&file->thread);
    if (file->is_writing) (void)write_file(file);
    buffer_deinit(&file->content);
    free(file);
    server->table_file = NULL;
}
