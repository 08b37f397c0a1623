#ifndef CLI_BACKUP_S3_H
#define CLI_BACKUP_S3_H

#include "base/buffer.h"

/* Objects in S3 or a compatible service, named s3://BUCKET/KEY. s3_account.h has the endpoint and the credentials. Each
 * request is repeated after a timeout or a server's error. Each thread has its own connection and reason.
 *
 * ERR_NOT_FOUND only if the service says that the key does not exist; ERR_BUSY: all attempts have failed;
 * ERR_UNSUPPORTED: the object is archived, or locked against removal. After any error s3_reason() has the message. */

static inline bool s3_is_url(const char *path)
{
    return strncmp(path, "s3://", 5) == 0;
}

const char *s3_reason(void);
/* Sets s3_reason(), and returns `err`. */
enum err s3_fail(enum err err, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Closes this thread's connection, which a child process must not share. */
void s3_disconnect(void);

/* Calls each() with the names and sizes in the directory `url` that begin with `prefix`. Its error ends the listing. */
enum err s3_list(const char *url, const char *prefix,
    enum err (*each)(void *ctx, const char *name, uint64_t size), void *ctx) MUST_CHECK;

struct s3_version {
    const char *name, *id;
    uint64_t size;
    bool is_latest; /* an object without such a version is behind a delete marker */
};
/* Like s3_list(), for the versions of the names that sort behind `after`, which may be empty. Those of one name come
 * newest first. ERR_IO also if the service or the policy does not allow this. */
enum err s3_list_versions(const char *url, const char *prefix, const char *after,
    enum err (*each)(void *ctx, const struct s3_version *version), void *ctx) MUST_CHECK;
/* From now on, this process lists and reads that version as if it were the object. While this function or
 * s3_hide_versions() runs, no other thread may list or read. */
enum err s3_show_version(const char *url, const struct s3_version *version) MUST_CHECK;
/* Undoes all s3_show_version(). */
void s3_hide_versions(void);

/* Aborts the unfinished uploads there whose names is_stale() accepts. */
enum err s3_abort_uploads(const char *url, const char *prefix,
    bool (*is_stale)(void *ctx, const char *name), void *ctx) MUST_CHECK;
/* Fails if the service refuses to list the directory, but not if it is down. */
enum err s3_check(const char *url) MUST_CHECK;
/* Whether the object was uploaded with `is_scheduled`. False also after an error. */
bool s3_is_scheduled(const char *url);
enum err s3_remove(const char *url) MUST_CHECK;
enum { S3_BATCH_MAX = 1000 };
/* Removes objects of the directory `url` with one request, which not every service has. An error may leave some. */
enum err s3_remove_batch(const char *url, const char *const *names, size_t count) MUST_CHECK;

/* Zeroed except for `url`. The owner frees `part`. */
struct s3_download {
    const char *url;
    uint64_t offset, size; /* of the next part; of the object, once a part has come */
    bool has_ended;
    struct buffer part;
};
enum { S3_PART_BYTES = 8 << 20 };
/* Fetches the next part for s3_read(). The first part is small, unless the owner has set the expected `size`. */
enum err s3_read_part(struct s3_download *download) MUST_CHECK;
/* Reads `size` bytes, fewer only at the end. */
enum err s3_read(struct s3_download *download, void *to, size_t size, size_t *size_out) MUST_CHECK;

/* Zeroed except for `url`, whose text may change until there is an `id`. */
struct s3_upload {
    const char *url;
    char *id; /* the query that names a multipart upload */
    uint32_t parts, checksum;
    uint64_t size;
    uint64_t expected; /* the owner may keep an estimate of the final size here */
    size_t part_size;
    bool is_scheduled; /* the owner may set this; it goes into the object's metadata */
    bool must_restart; /* s3_finish() has met a conflict, which a new upload may avoid */
    struct buffer part, listed;
};
enum err s3_write(struct s3_upload *upload, struct bytes bytes) MUST_CHECK;
/* Completes the upload; the object appears atomically. ERR_EXISTS: an object with other content has the name, and
 * stays. */
enum err s3_finish(struct s3_upload *upload) MUST_CHECK;
/* Aborts an upload that has not finished, and frees its memory. */
void s3_upload_deinit(struct s3_upload *upload);

#endif
