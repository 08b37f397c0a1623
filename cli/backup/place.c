#define _GNU_SOURCE
#include "cli/backup/place.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/file.h"
#include "cli/common/cli.h"
#include "storage/archive/encryption.h"

enum { BLOCK = 1 << 20, BLOCK_ALIGNED = 4096 };

const char *place_reason(const char *path)
{
    return s3_is_url(path) ? s3_reason() : strerror(errno);
}

struct object {
    struct s3_download download;
    char *detail;
    size_t detail_size;
    struct place_cache *cache;
};

/* A node may share the disk, so the copy takes at most half of its free space. */
static void copy_bytes(struct place_cache *cache, struct bytes bytes, uint64_t object_size)
{
    struct statvfs disk;
    if (cache->copied == 0) {
        cache->copies = statvfs(cli_temporary_folder(), &disk) == 0 &&
            disk.f_bavail * disk.f_frsize / 2 > object_size &&
            (cache->fd = file_open_temporary(cli_temporary_folder())) >= 0;
    }
    cache->copies = cache->copies && file_write_all(cache->fd, bytes) == OK;
    if (cache->copies) cache->copied += bytes.size;
}

static enum err read_object(void *source, void *to, size_t size, size_t *size_out)
{
    struct object *object = source;
    struct place_cache *cache = object->cache;
    if (cache->is_copied) return file_read_all(cache->fd, to, size, size_out);
    enum err err = s3_read(&object->download, to, size, size_out);
    if (err == OK && cache->copies)
        copy_bytes(cache, bytes_of(to, *size_out), object->download.size);
    if (err == OK) return OK;
    return err_explain(err, object->detail, object->detail_size, "%s cannot be read: %s",
        object->download.url, s3_reason());
}

enum err place_read(const char *path, const struct encryption_key *key, const char *folder,
    struct backup_observer observer, struct backup_info *info_out, char *detail, size_t detail_size)
{
    struct place_cache none = {0}, *cache = observer.source != NULL ? observer.source : &none;
    struct object object = {cache->first, detail, detail_size, cache};
    object.download.url = path;
    cache->first = (struct s3_download){0};
    observer.read = s3_is_url(path) ? read_object : NULL;
    observer.source = &object;
    enum err err = backup_read(path, key, folder, &observer, info_out, detail, detail_size);
    cache->is_copied =
        err == OK && cache->copies && cache->copied > 0 && lseek(cache->fd, 0, SEEK_SET) == 0;
    cache->copies = cache->is_copied;
    buffer_deinit(&object.download.part);
    return err;
}

enum err place_remove(const char *path)
{
    if (s3_is_url(path)) return s3_remove(path);
    return unlink(path) == 0 || errno == ENOENT ? OK : err_from_errno(errno);
}

enum err place_get(const char *path, void *to, size_t capacity, size_t *size_out)
{
    if (s3_is_url(path)) {
        struct s3_download download = {.url = path};
        enum err err = s3_read(&download, to, capacity, size_out);
        buffer_deinit(&download.part);
        return err;
    }
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) return errno == ENOENT ? ERR_NOT_FOUND : ERR_IO;
    enum err err = file_read_all(fd, to, capacity, size_out);
    close(fd);
    return err;
}

enum err place_put(const char *path, struct bytes content)
{
    if (s3_is_url(path)) {
        struct s3_upload upload = {.url = path};
        enum err err = s3_write(&upload, content);
        if (err == OK) err = s3_finish(&upload);
        s3_upload_deinit(&upload);
        return err;
    }
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    bool written = fd >= 0 && file_write_all(fd, content) == OK && fsync(fd) == 0;
    if (fd >= 0) close(fd);
    return written ? file_sync_folder_of(path) : ERR_IO;
}

enum err place_mark(const char *place, struct backup_name marker, struct backup_name *previous)
{
    if (previous != NULL && strcmp(previous->text, marker.text) == 0) return OK;
    TRY(place_put(backup_path(place, &marker).text, bytes_of_text("a marker of duramen backup\n")));
    if (previous == NULL) return OK;
    /* one that is left is still true */
    if (previous->text[0] != '\0') (void)!place_remove(backup_path(place, previous).text);
    *previous = marker;
    return OK;
}

bool place_unwritable(const char *path)
{
    bool is_full = !s3_is_url(path) && err_from_errno(errno) == ERR_FULL;
    return cli_complain("%s cannot be written: %s%s", path, place_reason(path),
        is_full ? "; free some space there, or back up to another disk" : "");
}

/* ---- sinks ---- */

void sink_bypass_cache(struct sink *sink)
{
    sink->block = aligned_alloc(BLOCK_ALIGNED, BLOCK);
    if (sink->block != NULL) (void)fcntl(sink->fd, F_SETFL, fcntl(sink->fd, F_GETFL) | O_DIRECT);
}

/* True: the file has bypassed the page cache, and does not any more. */
static bool use_cache(int fd)
{
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && (flags & O_DIRECT) != 0 && fcntl(fd, F_SETFL, flags & ~O_DIRECT) == 0;
}

static bool write_all(struct sink *sink, struct bytes bytes)
{
    if (sink->upload != NULL) return s3_write(sink->upload, bytes) == OK;
    while (bytes.size > 0) {
        ssize_t wrote = write(sink->fd, bytes.at, bytes.size);
        if (wrote < 0 && (errno == EINTR || (errno == EINVAL && use_cache(sink->fd)))) continue;
        if (wrote < 0) return false;
        bytes = bytes_skip(bytes, (size_t)wrote);
    }
    return true;
}

static bool write_blocks(struct sink *sink, struct bytes bytes)
{
    if (sink->block == NULL) return write_all(sink, bytes);
    while (bytes.size > 0) {
        size_t room = BLOCK - sink->block_size, size = bytes.size < room ? bytes.size : room;
        memcpy(sink->block + sink->block_size, bytes_take(&bytes, size).at, size);
        sink->block_size += size;
        if (sink->block_size < BLOCK) continue;
        if (!write_all(sink, bytes_of(sink->block, BLOCK))) return false;
        sink->block_size = 0;
    }
    return true;
}

static bool write_encrypted(struct sink *sink, struct bytes bytes, bool last)
{
    struct buffer *out = &sink->encrypted;
    enum err err = OK;
    if (sink->encryption == NULL) err = encryption_open_writer(sink->key, out, &sink->encryption);
    if (err == OK) err = encryption_write(sink->encryption, bytes, out);
    if (err == OK && last) err = encryption_finish(sink->encryption, out);
    if (err != OK) errno = ENOMEM;
    bool written = err == OK && write_blocks(sink, buffer_view(out));
    buffer_reset(out, SIZE_MAX);
    return written;
}

static bool judge_write(struct sink *sink, bool written)
{
    sink->failed = !written;
    return written || place_unwritable(sink->name);
}

bool sink_write(struct sink *sink, struct bytes bytes)
{
    return judge_write(
        sink, sink->key != NULL ? write_encrypted(sink, bytes, false) : write_blocks(sink, bytes));
}

bool sink_end(struct sink *sink)
{
    if (sink->key != NULL && !write_encrypted(sink, bytes_of(NULL, 0), true))
        return judge_write(sink, false);
    if (sink->upload != NULL) return judge_write(sink, s3_finish(sink->upload) == OK);
    if (sink->block == NULL) return judge_write(sink, true);
    (void)use_cache(sink->fd); /* the last block may have any size */
    return judge_write(sink, write_all(sink, bytes_of(sink->block, sink->block_size)));
}

void sink_deinit(struct sink *sink)
{
    if (sink->upload != NULL) s3_upload_deinit(sink->upload);
    encryption_close(sink->encryption);
    buffer_deinit(&sink->encrypted);
    free(sink->block);
}
