#ifndef SERVER_SECURITY_SECRET_FILE_H
#define SERVER_SECURITY_SECRET_FILE_H

#include "cluster/net/secrets.h"

/* The file with the secrets of a cluster, for nodes and for `duramen secret`. It blocks. After a failure `why` has
 * words that follow the file's name. */

enum { SECRET_WHY_SIZE = 200 };

/* Other users must not be able to read the file. After a failure *out is undefined. */
bool secret_file_read(const char *path, struct secrets *out, char why[SECRET_WHY_SIZE]) MUST_CHECK;
/* Writes the file durably and atomically. A new file has mode 0600. An existing one is replaced only with `replace`; it
 * keeps its owner and mode as far as this user may set them, and a symlink to it stays a symlink. */
bool secret_file_write(const char *path, const struct secrets *secrets, bool replace,
    char why[SECRET_WHY_SIZE]) MUST_CHECK;
/* Returns whether this process can replace the file, and is meant to, as far as that is known without trying. */
bool secret_file_is_writable(const char *path);
/* A pipe can be read only once: a second read is empty, or waits for a writer. */
bool secret_file_is_pipe(const char *path);

#endif
