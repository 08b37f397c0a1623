#ifndef CLI_BACKUP_PLACE_H
#define CLI_BACKUP_PLACE_H

#include "cli/backup/backup_folder.h"
#include "cli/backup/s3.h"
#include "storage/archive/backup.h"

/* Files of backups, each named by a path or an s3:// URL. Right after an error, place_reason() says why. */

const char *place_reason(const char *path);

/* A reader's cache of an object in S3. Initially zeroed. */
struct place_cache {
    struct s3_download first; /* may have the first part, which the next read takes */
    /* The owner sets `copies` if it reads the object several times. A temporary file then keeps what was downloaded, if
     * there is ample space, until the process ends. */
    bool copies, is_copied;
    int fd;
    uint64_t copied;
};
/* As backup_read(). `observer.source` may be a struct place_cache. */
enum err place_read(const char *path, const struct encryption_key *key, const char *folder,
    struct backup_observer observer, struct backup_info *info_out, char *detail,
    size_t detail_size) MUST_CHECK;
/* A missing file is not an error. */
enum err place_remove(const char *path) MUST_CHECK;
/* Reads the beginning of a file. */
enum err place_get(const char *path, void *to, size_t capacity, size_t *size_out) MUST_CHECK;
/* Creates a small file, durably. */
enum err place_put(const char *path, struct bytes content) MUST_CHECK;
/* Creates a marker, and then removes *previous, which becomes the new one. `previous` may be NULL, or have no text. */
enum err place_mark(
    const char *place, struct backup_name marker, struct backup_name *previous) MUST_CHECK;

/* Encrypts bytes if it has a key, and writes them to a descriptor or an upload. The owner sets the first four
 * fields. */
struct sink {
    int fd;
    struct s3_upload *upload; /* NULL: `fd` */
    const char *name; /* for error messages */
    const struct encryption_key *key;
    /* private */
    bool failed; /* an error was printed */
    uint8_t *block; /* being filled; NULL: writes are not buffered */
    size_t block_size;
    struct encryption *encryption;
    struct buffer encrypted; /* not yet written */
};
/* Bypasses the page cache, for a large file. The file then does not evict the pages of a node on this machine, and the
 * final fsync does not have to write all of it at once. */
void sink_bypass_cache(struct sink *sink);
/* False: an error was printed. sink_end() completes an upload, and does no fsync. */
bool sink_write(struct sink *sink, struct bytes bytes);
bool sink_end(struct sink *sink);
void sink_deinit(struct sink *sink);
/* Prints the error of a write that has just failed. Returns false. */
bool place_unwritable(const char *path);

#endif
