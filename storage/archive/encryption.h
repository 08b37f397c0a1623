#ifndef STORAGE_ARCHIVE_ENCRYPTION_H
#define STORAGE_ARCHIVE_ENCRYPTION_H

#include "base/buffer.h"
#include "storage/archive/backup_format.h"

/* An encrypted backup (docs/formats/backup.md): a header, then the whole plaintext file in chunks of libsodium's
 * secretstream. No plaintext is returned before its chunk is authenticated, and a file without its last chunk is never
 * accepted as complete. This module does no I/O: the caller passes the bytes. */

enum {
    ENCRYPTION_SECRET_MIN = 16,
    ENCRYPTION_NEW_SECRET_SIZE = 32,
    ENCRYPTION_CHUNK = 64 << 10, /* plaintext bytes in each chunk but the last */
    ENCRYPTION_CHUNK_HEAD = 16,
    ENCRYPTION_CHUNK_EXTRA = ENCRYPTION_CHUNK_HEAD + 17, /* the head, the tag, the authenticator */
};

/* Caches a derived key. Initially zeroed. */
struct encryption_memo {
    bool is_set;
    uint8_t from[32], salt[16], derived[48];
};

/* The key from a key file. Each backup has a key of its own, derived from this one and a salt. */
struct encryption_key {
    uint8_t bytes[32]; /* new backups are encrypted with this */
    /* A reader tries these as well: the same text as an editor may have saved it in another copy of the file. */
    uint8_t variants[3][32];
    uint32_t variant_count;
    /* May be set, for many small files: a writer uses one salt for all, and a reader derives that key only once. */
    struct encryption_memo *memo;
};

/* Derives the key from the content of a key file; trailing line ends of a text are ignored. ERR_INVALID: too short. */
enum err encryption_key_of(struct bytes secret, struct encryption_key *key_out) MUST_CHECK;
enum err encryption_new_secret(uint8_t secret_out[ENCRYPTION_NEW_SECRET_SIZE]) MUST_CHECK;
/* Returns whether the first bytes of a file are the undamaged header of an encrypted backup. */
bool encryption_is_header(const uint8_t header[BACKUP_HEADER_SIZE]);

/* One file that is written, or read. After an error it can only be closed. */
struct encryption;
/* NULL is allowed. */
void encryption_close(struct encryption *stream);

/* These append to `out`: the header; the chunks that are full; the last chunk. ERR_NOMEM. */
enum err encryption_open_writer(const struct encryption_key *key, struct buffer *out,
    struct encryption **stream_out) MUST_CHECK;
enum err encryption_write(
    struct encryption *stream, struct bytes plain, struct buffer *out) MUST_CHECK;
enum err encryption_finish(struct encryption *stream, struct buffer *out) MUST_CHECK;

/* Reads `size` bytes of the file, fewer only at its end. */
typedef enum err (*encryption_source)(void *ctx, void *to, size_t size, size_t *size_out);
/* `source` continues after the header. ERR_PERMISSION: the file was encrypted with another key. ERR_NOMEM. */
enum err encryption_open_reader(const struct encryption_key *key,
    const uint8_t header[BACKUP_HEADER_SIZE], encryption_source source, void *ctx,
    struct encryption **stream_out) MUST_CHECK;
/* Reads plaintext, like an encryption_source. ERR_CORRUPT: see encryption_damage(). Errors of the source pass
 * through. */
enum err encryption_read(
    struct encryption *stream, void *to, size_t size, size_t *size_out) MUST_CHECK;
/* Returns a description of the file's damage, such as "is cut off ..."; "" if there is none. */
const char *encryption_damage(const struct encryption *stream);

#endif
